//! Draws requests on single objects.

use time::OffsetDateTime;

use super::super::super::object::payload;
use super::super::ask::{Conditions, Copy, Digest, Entry, Put, Read, RequestKind, Source, Tags};
use super::super::model::{Bucket, Model};
use super::{BLOCK_BYTES, Drawer, KEYS, NOBODYS_ETAG};
use crate::s3::Payload;

/// Headers that a reader may wish.
const SHAPES: [(&str, &str); 6] = [
    ("content-type", "image/png"),
    ("cache-control", "no-store"),
    ("content-disposition", "inline"),
    ("content-encoding", "br"),
    ("content-language", "fr"),
    ("expires", "Fri, 02 Dec 2044 16:00:00 GMT"),
];

impl Drawer {
    pub(super) fn put(&mut self, bucket: &Bucket, key: &str) -> Put {
        let length = self.length();
        let payload = payload(self.draws.one_of(25));
        let trailer = matches!(payload, Payload::UnsignedTrailer { .. } | Payload::SignedChunksTrailer { .. });
        Put {
            content: self.content(length),
            dress: self.dress(),
            payload,
            digest: self.digest(!trailer),
            conditions: self.conditions_of_write(bucket, key),
        }
    }

    /// Digests in headers. A body that has a checksum behind it has no other.
    pub(super) fn digest(&mut self, with_checksum: bool) -> Digest {
        let kind = if with_checksum && self.draws.once_in(2) { Some(self.checksum()) } else { None };
        let md5 = self.draws.once_in(6);
        Digest { kind, md5, spoilt: (kind.is_some() || md5) && self.draws.once_in(10) }
    }

    pub(super) fn read(&mut self, bucket: &Bucket, key: &str, clock: Option<OffsetDateTime>) -> Read {
        let version = self.version(bucket, key);
        let found = bucket.shown(key, &version);
        let object = found.and_then(|version| version.object.as_ref());
        let conditions = self.conditions_of_read(bucket, key, found, clock);
        let parts = object.map_or(0, |object| object.parts.len());
        // Of an empty object no part can be named as a range.
        let part = if object.is_some_and(|object| object.bytes() > 0) && self.draws.once_in(if parts > 0 { 3 } else { 16 }) {
            Some(*self.one(&[1, 1, 2, 2, 3, 0, 10_001]))
        } else {
            None
        };
        let range = if self.draws.once_in(if part.is_some() { 8 } else { 2 }) {
            Some(self.range(object.map_or(10, |object| object.bytes())))
        } else {
            None
        };
        let if_range = if range.is_some() && self.draws.once_in(4) {
            let etag = object.map_or(NOBODYS_ETAG, |object| object.etag.as_str());
            Some((*self.one(&[etag, NOBODYS_ETAG])).to_owned())
        } else {
            None
        };
        let shapes = SHAPES.into_iter().filter(|_| self.draws.once_in(20)).collect();
        Read { head: self.draws.once_in(3), version, range, if_range, part, conditions, shapes, checksums: self.draws.once_in(2) }
    }

    /// A range of an object of `length` bytes, in any form.
    fn range(&mut self, length: u64) -> String {
        let blob = self.borders.blob_bytes;
        let border = *self.one(&[0, 0, 1, BLOCK_BYTES, blob, 2 * blob, length / 2, length.saturating_sub(1), length]);
        let first = (border + self.draws.below(3)).saturating_sub(1);
        let other = *self.one(&[first, first + 1, length.saturating_sub(1), length, length + 7, BLOCK_BYTES, blob]);
        match self.draws.below(10) {
            0..2 => format!("bytes={first}-"),
            2 => format!("bytes=-{first}"),
            3 => (*self.one(&["bytes=5-2", "bytes=0-0,2-3", "lines=1-2", "bytes=-", "bytes=a-b", "bytes=0-", "bytes=-0"])).to_owned(),
            4 => format!("bytes=0-{}", length.saturating_sub(1)),
            _ => format!("bytes={first}-{}", first.max(other)),
        }
    }

    pub(super) fn delete(&mut self, bucket: &Bucket, key: &str) -> RequestKind {
        let version = self.version(bucket, key);
        let mut conditions = Conditions::default();
        if self.draws.once_in(3) {
            let etag = bucket.current(key).map(|object| object.etag.as_str());
            conditions.matches = Some(if self.draws.once_in(4) { "*".to_owned() } else { self.etags(bucket, key, etag) });
        }
        RequestKind::Delete { version, conditions }
    }

    /// Of each key either itself or some of its versions: in which order those of one key go, is unspecified.
    pub(super) fn delete_many(&mut self, bucket: &Bucket) -> RequestKind {
        let mut entries = Vec::new();
        for key in KEYS {
            let key = key.to_owned();
            match self.draws.below(8) {
                0 => {
                    let current = bucket.current(&key).map(|object| object.etag.clone());
                    // One that stands there, or another: an element takes no list.
                    let other = self.draws.once_in(3);
                    let etag =
                        current.filter(|_| self.draws.once_in(2)).map(|etag| if other { super::NOBODYS_ETAG.to_owned() } else { etag });
                    entries.push(Entry { key, version: None, etag });
                }
                1..4 => {
                    for version in bucket.keys.get(&key).into_iter().flatten() {
                        let id = bucket.id(&key, version);
                        if !id.is_empty() && self.draws.once_in(2) {
                            entries.push(Entry { key: key.clone(), version: Some(id), etag: None });
                        }
                    }
                }
                _ => {}
            }
        }
        if entries.is_empty() {
            entries.push(Entry { key: "never there".to_owned(), version: Some(super::NOBODYS_ID.to_owned()), etag: None });
        }
        RequestKind::DeleteMany { entries, quiet: self.draws.once_in(3) }
    }

    /// What a copy takes from, mostly something that is there.
    pub(super) fn source(&mut self, model: &Model, clock: Option<OffsetDateTime>) -> Source {
        let bucket = self.one(&model.buckets);
        let mut key = self.key();
        for _ in 0..2 {
            if bucket.current(&key).is_none() {
                key = self.key();
            }
        }
        let version = self.version(bucket, &key);
        let conditions = self.conditions_of_read(bucket, &key, bucket.shown(&key, &version), clock);
        Source { bucket: bucket.name.clone(), key, version, conditions }
    }

    pub(super) fn copy(&mut self, model: &Model, bucket: &Bucket, key: &str, clock: Option<OffsetDateTime>) -> Copy {
        let mut source = self.source(model, clock);
        if self.draws.once_in(5) {
            let version = self.version(bucket, key);
            let conditions = self.conditions_of_read(bucket, key, bucket.shown(key, &version), clock);
            source = Source { bucket: bucket.name.clone(), key: key.to_owned(), version, conditions };
        }
        Copy {
            source,
            conditions: self.conditions_of_write(bucket, key),
            metadata: *self.one(&[None, Some(false), Some(true), Some(true)]),
            tagging: *self.one(&[None, Some(false), Some(true)]),
            dress: self.dress(),
            kind: if self.draws.once_in(4) { Some(self.checksum()) } else { None },
        }
    }

    pub(super) fn tags(&mut self, bucket: &Bucket, key: &str) -> RequestKind {
        let version = self.version(bucket, key);
        let change = match self.draws.below(8) {
            0..3 => Tags::Get,
            3..5 => Tags::Delete,
            5 => {
                // One too many, or a name twice.
                let names: Vec<u32> = if self.draws.once_in(2) { (0..11).collect() } else { vec![1, 1] };
                Tags::Put(names.into_iter().map(|number| (format!("key {number}"), "x".to_owned())).collect())
            }
            _ => Tags::Put(self.some_tags()),
        };
        RequestKind::Tags { change, version }
    }
}
