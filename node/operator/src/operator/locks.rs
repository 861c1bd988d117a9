//! Counts the object locks that end within a span of time, for an operator who is about to accept the clocks.

use super::{Error, Operator};
use futures::{StreamExt, TryStreamExt, stream};
use metadata::{BucketRef, LockMode, VersionQuery};
use protocol::{VersionId, WriterId};
use runtime::time::now;
use std::ops::RangeInclusive;
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Listings carry no locks, so each version is read; this many at once.
const READS_AT_ONCE: usize = 64;

/// Retentions that end within a span of time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct EndingLocks {
    pub compliance: u64,
    pub governance: u64,
    /// The versions that were read so far.
    pub checked: u64,
}

impl Operator {
    /// Counts the retentions whose dates lie in `span_ms`, in milliseconds since 1970. It reads every version of every lock bucket, calls
    /// `progress` after each page, and fails if a group does not answer.
    #[runtime::boxed]
    pub async fn count_ending_locks(
        &self,
        span_ms: RangeInclusive<u64>,
        progress: &mut (dyn FnMut(EndingLocks) + Send),
    ) -> Result<EndingLocks, Error> {
        // Reads need no session.
        let metadata = metadata::Client::new(self.groups.clone(), WriterId(0));
        let mut count = EndingLocks::default();
        for control::Bucket { id, partitions, name, .. } in self.buckets(REPLY_TIMEOUT).await? {
            let unread = |error: metadata::Error| Error::Incomplete(format!("cannot read bucket {name}: {error}"));
            let bucket = BucketRef { id, partitions };
            let mut has_more = self.control.bucket_view(&name, now() + REPLY_TIMEOUT).await?.access.lock.is_some();
            let mut last = None;
            while has_more {
                let (after_key, after) = last.take().unzip();
                let query = VersionQuery { after_key, max: u32::MAX, ..VersionQuery::default() };
                let page = metadata.list_versions_after(&bucket, query, after, now() + REPLY_TIMEOUT).await.map_err(unread)?;
                let mut reads = Vec::new();
                for (key, version, facts) in page.entries.iter().filter_map(|entry| entry.version(id)) {
                    last = Some((key.to_owned(), VersionId::Ranked(facts.id)));
                    reads.push(retention_of(&metadata, &bucket, key, version));
                }
                let retentions: Vec<_> = stream::iter(reads).buffer_unordered(READS_AT_ONCE).try_collect().await.map_err(unread)?;
                count.checked += retentions.len() as u64;
                for retention in retentions.into_iter().flatten().filter(|retention| span_ms.contains(&retention.until_ms)) {
                    match retention.mode {
                        LockMode::Compliance => count.compliance += 1,
                        LockMode::Governance => count.governance += 1,
                    }
                }
                progress(count);
                has_more = page.truncated;
            }
        }
        Ok(count)
    }
}

async fn retention_of(
    metadata: &metadata::Client,
    bucket: &BucketRef,
    key: &str,
    version: VersionId,
) -> Result<Option<metadata::Retention>, metadata::Error> {
    let (found, _) = metadata.get_seen(bucket, key, Some(version), now() + REPLY_TIMEOUT).await?;
    Ok(found.extra.lock.retention)
}
