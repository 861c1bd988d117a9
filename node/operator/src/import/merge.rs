//! Walks the listings of both sides in step, one key at a time. This side is read from its partitions, which know what was imported.

use super::obstacle::{Attempt, ImportObstacle, retry};
use super::plan::{DestinationVersion, KeyPlan};
use super::source::SourceBucket;
use metadata::{BucketRef, ListedVersion, VersionQuery};
use protocol::VersionId;
use remote::Listing;
use runtime::time::{now, wall_ms};
use std::collections::VecDeque;
use std::time::Duration;

/// The versions of one key are held in memory.
pub(super) const KEY_VERSIONS_MAX: usize = 1_000_000;
const PAGE_WAIT: Duration = Duration::from_secs(10);

pub(super) struct MergedListing {
    source: Listing,
    local: LocalListing,
}

/// The versions here, by key and newest first.
pub(super) struct LocalListing {
    metadata: metadata::Client,
    /// `None` after the last page, or if the bucket does not exist here.
    bucket: Option<BucketRef>,
    page: VecDeque<(String, DestinationVersion)>,
    prefix: String,
    /// Without a version: after all versions of the key.
    after: Option<(String, Option<VersionId>)>,
}

impl MergedListing {
    pub(super) fn new(source: Listing, metadata: metadata::Client, bucket: Option<BucketRef>) -> MergedListing {
        MergedListing { source, local: LocalListing::new(metadata, bucket) }
    }

    /// The next key that either side has. Both listings have passed it, so writing it does not change what follows.
    pub(super) async fn next(&mut self, from: &SourceBucket) -> Attempt<Option<KeyPlan>> {
        let of_source = self.source.peek().await.map_err(ImportObstacle::Source)?.map(|entry| entry.key.clone());
        let Some(key) = of_source.into_iter().chain(self.local.peek().await?.cloned()).min() else { return Ok(None) };
        let (mut source, mut local) = (Vec::new(), Vec::new());
        while source.len().max(local.len()) <= KEY_VERSIONS_MAX {
            if self.source.peek().await.map_err(ImportObstacle::Source)?.is_some_and(|entry| entry.key == key) {
                let entry = self.source.next().await.map_err(ImportObstacle::Source)?.expect("it was peeked");
                source.push(from.with_etag(entry).await?);
            } else if self.local.peek().await? == Some(&key) {
                local.extend(self.local.page.pop_front().map(|(_, version)| version));
            } else {
                return Ok(Some(KeyPlan::new(key, source, &local, wall_ms())));
            }
        }
        Err(ImportObstacle::Failed(format!("the key {key:?} has more than {KEY_VERSIONS_MAX} versions: delete some at the source")))
    }
}

impl LocalListing {
    pub(super) fn new(metadata: metadata::Client, bucket: Option<BucketRef>) -> LocalListing {
        LocalListing { metadata, bucket, page: VecDeque::new(), prefix: String::new(), after: None }
    }

    /// Lists only the keys that begin with `prefix`, and sort after `after`.
    pub(super) fn within(self, prefix: &str, after: Option<String>) -> LocalListing {
        LocalListing { prefix: prefix.to_owned(), after: after.map(|key| (key, None)), ..self }
    }

    /// Whether it has a version that no import wrote.
    pub(super) async fn has_own_versions(mut self) -> Attempt<bool> {
        while self.peek().await?.is_some() {
            if self.page.drain(..).any(|(_, version)| !version.is_imported()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// How many of its versions an import wrote.
    pub(super) async fn count_imported(mut self) -> Attempt<u64> {
        let mut count = 0;
        while self.peek().await?.is_some() {
            count += self.page.drain(..).filter(|(_, version)| version.is_imported()).count() as u64;
        }
        Ok(count)
    }

    /// Skips the keys before `key`, and returns its versions.
    pub(super) async fn versions_of(&mut self, key: &str) -> Attempt<Vec<DestinationVersion>> {
        let mut versions = Vec::new();
        while self.peek().await?.is_some_and(|next| next.as_str() <= key) {
            versions.extend(self.page.pop_front().filter(|(next, _)| next == key).map(|(_, version)| version));
            if versions.len() > KEY_VERSIONS_MAX {
                return Err(ImportObstacle::Failed(format!("the key {key:?} has more than {KEY_VERSIONS_MAX} versions here: delete some")));
            }
        }
        Ok(versions)
    }

    async fn peek(&mut self) -> Attempt<Option<&String>> {
        if let Some(bucket) = self.bucket.clone().filter(|_| self.page.is_empty()) {
            let (after_key, after) = self.after.take().unzip();
            let query = VersionQuery { prefix: self.prefix.clone(), after_key, max: u32::MAX, ..VersionQuery::default() };
            let page = retry(|| async {
                let page = self.metadata.list_versions_after(&bucket, query.clone(), after.flatten(), now() + PAGE_WAIT).await;
                page.map_err(|error| ImportObstacle::Here(remote::Error::Unreachable(format!("the listing failed: {error}"))))
            })
            .await?;
            self.page = page.entries.iter().filter_map(|entry| local_version(entry, &bucket)).collect();
            self.after = self.page.back().map(|(key, last)| (key.clone(), Some(VersionId::Ranked(last.facts.id))));
            self.bucket = page.truncated.then_some(bucket);
        }
        Ok(self.page.front().map(|(key, _)| key))
    }
}

fn local_version(entry: &ListedVersion, bucket: &BucketRef) -> Option<(String, DestinationVersion)> {
    let (key, id, facts) = entry.version(bucket.id)?;
    let (content, modified_ms) = match entry {
        ListedVersion::Object { bytes, etag, modified_ms, .. } => (Some((*bytes, etag.clone())), *modified_ms),
        ListedVersion::Marker { marker, .. } | ListedVersion::RankedMarker { marker, .. } => (None, marker.modified_ms),
        ListedVersion::Prefix(_) => return None,
    };
    Some((key.to_owned(), DestinationVersion { facts, is_null: id == VersionId::Null, content, modified_ms }))
}
