//! [`Drawer`]: draws requests that mean something to buckets as they are: keys that hold something, ids and ETags that exist or once did,
//! ranges that end where something ends.

mod objects;
mod uploads;
mod ways;

use time::OffsetDateTime;

use super::super::Borders;
use super::ask::{After, Ask, Conditions, List, Listing, ObjectHeaders, RequestKind, Since, Versioning, When};
use super::date;
use super::model::{Bucket, Model, Version};
use crate::s3::{Checksum, Content, part_bytes_min};
use crate::workload::Draws;

/// Keys whose names must be escaped somewhere, one of which is a folder of others.
const KEYS: [&str; 5] = ["a b+c", "a/1%2F?x=1#y", "a/", "a/ü&<\"'>", "b//~;=@:"];
/// An ETag that nothing has.
const NOBODYS_ETAG: &str = "\"00000000000000000000000000000000\"";
/// The form of an id, and no version has it.
const NOBODYS_ID: &str = "00000000000000000000000000000001";
const LONG_AGO: &str = "Thu, 01 Jan 1998 00:00:00 GMT";
const FAR_AHEAD: &str = "Thu, 01 Jan 2099 00:00:00 GMT";
/// Bytes of a stripe of a shard.
const BLOCK_BYTES: u64 = 64 << 10;
/// Bytes that a run sends in parts which are large enough to stand before others: they cost more than all else.
const LARGE_PARTS_BYTES: u64 = 15 << 20;

/// Draws one request after another.
pub(super) struct Drawer {
    draws: Draws,
    borders: Borders,
    /// Contents that were made.
    contents: u64,
    large_parts: u64,
}

impl Drawer {
    pub(super) fn new(seed: u64, borders: Borders) -> Drawer {
        Drawer { draws: Draws::new(seed, "calm, drawn"), borders, contents: 0, large_parts: LARGE_PARTS_BYTES / part_bytes_min() }
    }

    pub(super) fn gateway(&mut self, gateways: usize) -> usize {
        self.draws.one_of(gateways)
    }

    /// A request of a bucket of `model`. `clock` is what the gateway that is asked takes for the time, or a little earlier.
    pub(super) fn next(&mut self, model: &Model, clock: Option<OffsetDateTime>) -> Ask {
        let bucket = &model.buckets[self.draws.one_of(model.buckets.len())];
        let key = self.key();
        let what = match self.draws.below(100) {
            0..17 => RequestKind::Put(self.put(bucket, &key)),
            17..47 => RequestKind::Read(self.read(bucket, &key, clock)),
            47..53 => self.delete(bucket, &key),
            53..56 => self.delete_many(bucket),
            56..68 => RequestKind::Copy(self.copy(model, bucket, &key, clock)),
            68..76 => self.tags(bucket, &key),
            76..90 => return self.upload(model, bucket, key, clock),
            90..98 => RequestKind::List(self.list(bucket)),
            _ => RequestKind::Versioning(if self.draws.once_in(2) { Versioning::Enabled } else { Versioning::Suspended }),
        };
        Ask { bucket: bucket.name.clone(), key, what }
    }

    fn key(&mut self) -> String {
        self.one(&KEYS).to_string()
    }

    fn one<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.draws.one_of(all.len())]
    }

    fn content(&mut self, bytes: u64) -> Content {
        self.contents += 1;
        // Apart from those of the fixed requests.
        Content::repeating((1 << 61) + self.contents, bytes)
    }

    fn checksum(&mut self) -> Checksum {
        *self.one(&Checksum::ALL)
    }

    /// A length around which the server keeps objects in another way, or any.
    fn length(&mut self) -> u64 {
        let Borders { inline_bytes, blob_bytes, .. } = self.borders;
        let border = *self.one(&[0, inline_bytes, BLOCK_BYTES, 2 * BLOCK_BYTES, blob_bytes, 2 * blob_bytes]);
        match self.draws.below(4) {
            0 => self.draws.below(5_000),
            1 => border,
            2 => border + 1,
            _ => border.saturating_sub(1),
        }
    }

    fn dress(&mut self) -> ObjectHeaders {
        let mut dress = ObjectHeaders::default();
        let headers = [
            ("content-type", "text/plain; charset=utf-8"),
            ("content-type", "image/png"),
            ("cache-control", "max-age=60, private"),
            ("content-disposition", "attachment; filename=\"a b.txt\""),
            ("content-encoding", "gzip"),
            ("content-language", "de-CH, en"),
            ("expires", "Thu, 01 Dec 2044 16:00:00 GMT"),
            ("x-amz-meta-name", "a value; with = and, commas"),
            ("x-amz-meta-other", "2"),
        ];
        for _ in 0..self.draws.below(4) {
            let (name, value) = *self.one(&headers);
            dress.headers.insert(name.to_owned(), value.to_owned());
        }
        dress.tags = self.some_tags();
        dress
    }

    /// No tags, or a few.
    fn some_tags(&mut self) -> Vec<(String, String)> {
        let tags = [("a key", "x=1+y"), ("b", ""), ("ü", "ä@b.c:d_e-f")];
        let from = self.draws.one_of(2 * tags.len()).min(tags.len());
        let number = self.draws.below(1 << 20);
        tags[from..].iter().map(|(name, value)| ((*name).to_owned(), format!("{value}{number}"))).collect()
    }

    /// Mostly no version; else one of the key's, or one that does not exist, or what is no id.
    fn version(&mut self, bucket: &Bucket, key: &str) -> Option<String> {
        match self.draws.below(16) {
            0..8 => None,
            8..13 => self.id_of(bucket, key),
            13 => Some("null".to_owned()),
            // Of another key, perhaps. Versions of two keys may have the same id: it must not be that of one here which was never told.
            14 => {
                let other = self.key();
                let is_told =
                    bucket.keys.get(key).is_none_or(|versions| versions.iter().all(|version| !bucket.id(key, version).is_empty()));
                self.id_of(bucket, &other).filter(|_| is_told).or(Some(NOBODYS_ID.to_owned()))
            }
            _ => Some((*self.one(&[NOBODYS_ID, "no-id", "123"])).to_owned()),
        }
    }

    /// A version of this key that was told.
    fn id_of(&mut self, bucket: &Bucket, key: &str) -> Option<String> {
        let versions = bucket.keys.get(key)?;
        Some(bucket.id(key, self.one(versions))).filter(|id| !id.is_empty())
    }

    /// A list of ETags that has `etag` in it, or has not.
    fn etags(&mut self, bucket: &Bucket, key: &str, etag: Option<&str>) -> String {
        let etag = etag.unwrap_or(NOBODYS_ETAG);
        match self.draws.below(8) {
            0..3 => etag.to_owned(),
            3 => etag.trim_matches('"').to_owned(),
            4 => format!("{NOBODYS_ETAG}, {etag}"),
            5 => NOBODYS_ETAG.to_owned(),
            _ => {
                let objects: Vec<&str> =
                    bucket.keys.get(key).into_iter().flatten().filter_map(|version| Some(version.object.as_ref()?.etag.as_str())).collect();
                if objects.is_empty() { NOBODYS_ETAG.to_owned() } else { (*self.one(&objects)).to_owned() }
            }
        }
    }

    /// Conditions on a version that is read, seldom all at once.
    fn conditions_of_read(&mut self, bucket: &Bucket, key: &str, version: Option<&Version>, clock: Option<OffsetDateTime>) -> Conditions {
        let mut conditions = Conditions::default();
        if !self.draws.once_in(3) {
            return conditions;
        }
        let etag = version.and_then(|version| Some(version.object.as_ref()?.etag.as_str()));
        let of_etags = |drawer: &mut Drawer| {
            let any = drawer.draws.once_in(6);
            drawer.draws.once_in(2).then(|| if any { "*".to_owned() } else { drawer.etags(bucket, key, etag) })
        };
        conditions.matches = of_etags(self);
        conditions.differs = of_etags(self);
        // A gateway whose clock is behind takes the time of a version that another one made for one that is yet to come.
        let modified =
            version.map(|version| version.modified.clone()).filter(|modified| date(modified).is_some_and(|date| clock >= Some(date)));
        conditions.modified = self.since(modified.clone());
        conditions.unmodified = self.since(modified);
        conditions
    }

    fn since(&mut self, modified: Option<String>) -> Option<Since> {
        let (date, when) = match self.draws.below(8) {
            0 => (LONG_AGO.to_owned(), When::Before),
            1 => (FAR_AHEAD.to_owned(), When::Ahead),
            2..4 => (modified?, When::Then),
            _ => return None,
        };
        Some(Since { date, when })
    }

    /// Conditions on what a write replaces.
    fn conditions_of_write(&mut self, bucket: &Bucket, key: &str) -> Conditions {
        let mut conditions = Conditions::default();
        let etag = bucket.current(key).map(|object| object.etag.as_str());
        match self.draws.below(12) {
            0..2 => conditions.matches = Some(self.etags(bucket, key, etag)),
            2 => conditions.differs = Some("*".to_owned()),
            3 => conditions.differs = Some(self.etags(bucket, key, etag)),
            _ => {}
        }
        conditions
    }

    fn list(&mut self, bucket: &Bucket) -> List {
        if let Some(next) = bucket.next_page.clone()
            && self.draws.once_in(2)
        {
            return next;
        }
        let listing = *self.one(&[Listing::First, Listing::Second, Listing::Versions, Listing::Versions]);
        let delimiter = *self.one(&["", "", "/", "/", "b", "//"]);
        let after = match self.draws.below(6) {
            0 => After::Entry(self.key()),
            1 => After::Entry((*self.one(&["a", "a/1", "b/", "zz"])).to_owned()),
            2 if listing == Listing::Versions && delimiter.is_empty() => self.after_a_version(bucket),
            _ => After::Nothing,
        };
        List {
            listing,
            prefix: (*self.one(&["", "", "", "a", "a/", "b/", "nothing"])).to_owned(),
            delimiter: delimiter.to_owned(),
            after,
            max: *self.one(&[None, Some(0), Some(1), Some(1), Some(2), Some(2), Some(3), Some(1001)]),
            escaped: self.draws.once_in(2),
        }
    }

    fn after_a_version(&mut self, bucket: &Bucket) -> After {
        let key = self.key();
        let Some(versions) = bucket.keys.get(&key) else { return After::Entry(key) };
        let version = self.one(versions);
        match bucket.id(&key, version) {
            id if id.is_empty() => After::Entry(key),
            id => After::Version { key, id, number: version.number },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::ask::shown;
    use super::*;
    use crate::s3::Element;

    const BORDERS: Borders = Borders { inline_bytes: 512, blob_bytes: 65_536, memory_bytes: 1 << 30 };

    /// What a seed asks, with the right answers' statuses and codes, if each answer is as the model has it.
    fn asked(seed: u64) -> Vec<(String, Vec<(u16, &'static str)>)> {
        // Without large parts, whose sums would take most of the time.
        let mut drawer = Drawer { large_parts: 0, ..Drawer::new(seed, BORDERS) };
        let mut model = Model { buckets: vec![Bucket::new("never"), Bucket::new("other")] };
        let mut all = Vec::new();
        for number in 0..600 {
            let ask = drawer.next(&model, date(FAR_AHEAD));
            let Some(right) = model.answer(&ask) else { continue };
            let id = format!("{number:032x}");
            let headers = [("x-amz-version-id", id.as_str()), ("last-modified", "Thu, 24 Dec 2026 10:00:00 GMT")];
            let headers = headers.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            let root = Element::parse(format!("<R><UploadId>{id}</UploadId></R>").as_bytes()).unwrap();
            model.learn(&ask, &headers, &root).unwrap();
            all.push((shown(&ask.request()), right.ends));
        }
        all
    }

    #[test]
    fn a_seed_always_asks_the_same() {
        assert_eq!(asked(7), asked(7));
        assert_ne!(asked(7), asked(8));
    }

    #[test]
    fn requests_of_all_kinds_are_drawn_and_some_succeed() {
        let all: Vec<_> = (1..5).flat_map(asked).collect();
        let kinds = [
            "PUT /",
            "GET /",
            "HEAD /",
            "DELETE /",
            "?delete=",
            "copy-source:",
            "tagging=",
            "uploads=",
            "<Part>",
            "versions=",
            "list-type=2",
        ];
        for kind in kinds {
            let of_kind: Vec<_> = all.iter().filter(|(text, _)| text.contains(kind)).collect();
            let good = of_kind.iter().filter(|(_, ends)| ends.iter().all(|(status, _)| *status < 300)).count();
            assert!(good > 0, "none of {} with {kind} succeeds", of_kind.len());
        }
        let ends: BTreeSet<u16> = all.iter().flat_map(|(_, ends)| ends).map(|(status, _)| *status).collect();
        assert_eq!(ends, BTreeSet::from([200, 204, 206, 304, 400, 404, 405, 412, 416]));
    }
}
