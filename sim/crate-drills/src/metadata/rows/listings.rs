//! Listings of objects, versions and uploads, page by page from drawn markers, and the counts of a bucket.

use super::draw::{KEYS, PREFIXES};
use super::host::soon;
use super::model::{Model, StoredVersion, must};
use crate::{Verdict, demand, same};
use access::Acl;
use metadata::usage::{Amount, UsageCounts};
use metadata::{BucketUsage, Extra, Initiator, ListEntry, ListQuery, ListedVersion, Upload, UploadQuery, VersionQuery};
use protocol::{Revision, UploadId, Version};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Listing {
    Objects,
    Versions,
    Uploads,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Line {
    Object(ListEntry),
    Version(ListedVersion),
    Upload(Box<Upload>),
    Prefix(String),
}

/// A name, and a rank among the lines of that name. [`BEHIND`] is that of objects and common prefixes.
type Place = (String, u128);
const BEHIND: u128 = u128::MAX;

impl Line {
    fn place(&self) -> Place {
        match self {
            Line::Version(ListedVersion::Object { key, revision, .. }) => (key.clone(), u128::from(u64::MAX - revision.0)),
            Line::Version(ListedVersion::RankedMarker { key, facts, .. }) => (key.clone(), u128::from(u64::MAX - facts.id.rank)),
            Line::Version(ListedVersion::Marker { key, marker, .. }) => (key.clone(), u128::from(u64::MAX - marker.revision.0)),
            Line::Upload(upload) => (upload.key.clone(), upload.id.0),
            Line::Object(ListEntry::Object { key: name, .. } | ListEntry::Prefix(name))
            | Line::Version(ListedVersion::Prefix(name))
            | Line::Prefix(name) => (name.clone(), BEHIND),
        }
    }
}

/// A listing shows only owner, initiator, class and restore.
fn listed(extra: &Extra) -> Extra {
    let initiator =
        extra.initiator.as_ref().map(|one| Box::new(Initiator { account: one.account, arn: one.arn.clone(), headers: Vec::new() }));
    Extra {
        acl: Acl { owner: extra.acl.owner, grants: None },
        initiator,
        class: extra.class,
        restored_until_ms: extra.restored_until_ms,
        ..Extra::default()
    }
}

fn line_of(listing: Listing, key: &str, stored: &StoredVersion, latest: bool) -> Option<Line> {
    let (key, extra) = (key.to_owned(), listed(&stored.extra));
    let record = match &stored.version {
        Version::Object(record) => record,
        Version::Marker(marker) => {
            return (listing == Listing::Versions).then_some(Line::Version(ListedVersion::Marker { key, latest, marker: *marker }));
        }
    };
    let (revision, null, bytes, etag, modified_ms) = (record.revision, record.null, record.bytes, record.etag.clone(), record.modified_ms);
    let checksum = record.checksum.as_ref().map(|checksum| (checksum.kind, checksum.composite));
    match listing {
        Listing::Versions => {
            Some(Line::Version(ListedVersion::Object { key, revision, null, latest, bytes, etag, modified_ms, checksum, extra }))
        }
        _ => latest.then_some(Line::Object(ListEntry::Object { key, bytes, etag, modified_ms, checksum, extra })),
    }
}

impl Model {
    pub(super) async fn list(&mut self) -> Verdict {
        let listing = self.draw.one(&[Listing::Objects, Listing::Objects, Listing::Versions, Listing::Versions, Listing::Uploads]);
        let places: Vec<Place> = self.lines(listing).iter().map(Line::place).collect();
        let draw = &mut self.draw;
        let after = match draw.below(5) {
            0 | 1 if !places.is_empty() => Some(draw.one(&places)).map(|(name, rank)| (name, rank.saturating_add(draw.one(&[0, 0, 1])))),
            2 => Some((draw.one(&[&KEYS[..], &PREFIXES[1..]].concat()).to_owned(), BEHIND)),
            _ => None,
        };
        let prefix = draw.maybe(0.5, |draw| draw.one(&PREFIXES)).unwrap_or_default().to_owned();
        let delimiter = draw.one(&[None, None, Some("/"), Some("/"), Some("--"), Some("\0"), Some("")]).map(str::to_owned);
        let query = ListQuery { prefix, delimiter, max: draw.one(&[0, 1, 2, 3, 7, 30, 1000]), ..ListQuery::default() };
        let what = format!("a listing of {listing:?} by {query:?} after {after:?}");
        self.list_as(listing, query, after).await.map_err(|text| format!("{what}: {text}"))?;
        self.count().await
    }

    pub(super) async fn list_all(&mut self) -> Verdict {
        for listing in [Listing::Objects, Listing::Versions, Listing::Uploads] {
            let query = ListQuery { max: self.draw.one(&[90, 1000, 1001, u32::MAX]), ..ListQuery::default() };
            self.list_as(listing, query, None).await.map_err(|text| format!("a listing of all {listing:?}: {text}"))?;
        }
        self.count().await
    }

    fn lines(&self, listing: Listing) -> Vec<Line> {
        if listing == Listing::Uploads {
            let shown =
                |upload: &Upload| Upload { headers: Default::default(), tags: Vec::new(), extra: listed(&upload.extra), ..upload.clone() };
            return self.bucket.uploads.values().map(|begun| Line::Upload(Box::new(shown(&begun.upload)))).collect();
        }
        let all =
            self.bucket.keys.iter().flat_map(|(key, versions)| versions.iter().enumerate().map(move |(nth, stored)| (key, nth, stored)));
        all.filter_map(|(key, nth, stored)| line_of(listing, key, stored, nth == 0)).collect()
    }

    async fn list_as(&self, listing: Listing, mut query: ListQuery, mut after: Option<Place>) -> Verdict {
        let mut expected = BTreeMap::new();
        for line in self.lines(listing) {
            let key = line.place().0;
            let Some(rest) = key.strip_prefix(&query.prefix) else { continue };
            let delimiter = query.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty());
            let rolled = delimiter.and_then(|delimiter| Some(format!("{}{}{delimiter}", query.prefix, rest.split_once(delimiter)?.0)));
            let line = rolled.map_or(line, Line::Prefix);
            // A marker inside a common prefix, or equal to it, skips it.
            if after
                .as_ref()
                .is_none_or(|after| if matches!(line, Line::Prefix(_)) { line.place().0 > after.0 } else { line.place() > *after })
            {
                expected.insert(line.place(), line);
            }
        }
        let (max, is_hurried) = (query.max.min(1000) as usize, self.small_limits.contains("listing-time"));
        // A partition that runs out of work may not know that nothing follows. It seeks past the older versions of each key.
        let seeks = self.bucket.keys.values().filter(|versions| versions.len() > 1).count();
        let may_tire = self.small_limits.contains("listing-work") || seeks > 200;
        let mut left: Vec<Line> = expected.into_values().filter(|_| max > 0).collect();
        for _ in 0..left.len() + self.bucket.keys.len() + 2 {
            let (lines, truncated, passed) = self.page(listing, &query, &after).await?;
            let wanted = max.min(left.len());
            demand(lines.len() == wanted || (is_hurried && lines.len() < wanted), || {
                format!("a page has {} lines of {wanted}", lines.len())
            })?;
            lines.iter().zip(left.drain(..lines.len())).try_for_each(|(got, expected)| same("a line", got, &expected))?;
            if !left.is_empty() || !may_tire {
                same("whether a page is truncated", truncated, !left.is_empty())?;
            }
            same("whether a page says how far it came", passed.is_some(), truncated && lines.is_empty())?;
            if !truncated {
                return Ok(());
            }
            (after, query.passed) = (lines.last().map(Line::place).or(after), passed);
        }
        Err("it does not end".to_owned())
    }

    /// The lines, whether there may be more, and how far an empty page came.
    async fn page(&self, listing: Listing, query: &ListQuery, after: &Option<Place>) -> Result<(Vec<Line>, bool, Option<String>), String> {
        let (at, ListQuery { prefix, delimiter, max, .. }) = (&self.bucket.at, query.clone());
        let (after_key, rank) = after.clone().unzip();
        let rank = rank.filter(|rank| *rank != BEHIND);
        Ok(match listing {
            Listing::Objects => {
                let page = must("a page", self.client.list(at, ListQuery { after: after_key, ..query.clone() }, soon()).await)?;
                demand(page.read as usize >= page.entries.len(), || "a page shows more than was read for it".to_owned())?;
                let line = |entry| if let ListEntry::Prefix(name) = entry { Line::Prefix(name) } else { Line::Object(entry) };
                (page.entries.into_iter().map(line).collect(), page.truncated, page.passed)
            }
            Listing::Versions => {
                let query =
                    VersionQuery { prefix, delimiter, after_key, after_version: rank.map(|rank| Revision(u64::MAX - rank as u64)), max };
                let page = must("a page", self.client.list_versions(at, query, soon()).await)?;
                let line = |entry| if let ListedVersion::Prefix(name) = entry { Line::Prefix(name) } else { Line::Version(entry) };
                (page.entries.into_iter().map(line).collect(), page.truncated, None)
            }
            Listing::Uploads => {
                let query = UploadQuery { prefix, delimiter, after_key, after_upload: rank.map(UploadId), max };
                let page = must("a page", self.client.list_uploads(at, query, soon()).await)?;
                let mut lines: Vec<Line> = page.uploads.into_iter().map(|upload| Line::Upload(Box::new(upload))).collect();
                demand(lines.is_sorted_by_key(Line::place) && page.prefixes.is_sorted(), || "a page is out of order".to_owned())?;
                lines.extend(page.prefixes.into_iter().map(Line::Prefix));
                lines.sort_by_cached_key(Line::place);
                (lines, page.truncated, None)
            }
        })
    }

    async fn count(&self) -> Verdict {
        let bucket = &self.bucket;
        for &group in bucket.at.partitions.clone().without_children() {
            let here = bucket.keys.iter().filter(|(key, _)| bucket.group(key) == group).flat_map(|(_, versions)| versions);
            let sizes: Vec<u64> = here.filter_map(|stored| Some(stored.record()?.bytes)).collect();
            let uploads = bucket.uploads.keys().filter(|(key, _)| bucket.group(key) == group).count() as u64;
            let (attempt, versioning, objects, bytes) = (bucket.attempt, bucket.versioning, sizes.len() as u64, sizes.iter().sum());
            let expected = BucketUsage { open: true, removed: false, attempt, versioning, objects, bytes, uploads };
            same("the counts of a bucket", self.client.usage(group, bucket.at.id, soon()).await, Ok(Some(expected)))?;
        }
        let usage = self.walks.usage_of_buckets(std::slice::from_ref(&bucket.at), soon()).await;
        same("the usage of a bucket", usage, vec![Ok(self.usage())])
    }

    fn usage(&self) -> UsageCounts {
        let mut usage = UsageCounts { uploads: self.bucket.uploads.len() as u64, ..UsageCounts::default() };
        for (newer, stored) in self.bucket.keys.values().flat_map(|versions| versions.iter().enumerate()) {
            let Some(record) = stored.record() else {
                usage.breakdown.delete_markers += 1;
                continue;
            };
            let amount = Amount { objects: 1, bytes: record.bytes };
            usage.versions += amount;
            usage.breakdown.noncurrent += if newer > 0 { amount } else { Amount::default() };
            *usage.breakdown.classes.entry(stored.extra.class).or_default() += amount;
        }
        usage.breakdown.classes.remove(&protocol::ClassName::Standard);
        usage.breakdown.part_bytes = self.bucket.uploads.values().flat_map(|begun| begun.parts.values()).map(|part| part.bytes).sum();
        usage
    }
}
