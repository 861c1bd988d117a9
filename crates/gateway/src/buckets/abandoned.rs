//! Abandoned bucket changes: a creation, deletion or setting whose gateway died or gave up halfway. Until the change is resolved, the
//! bucket takes no writes, or its partitions have different settings.
//!
//! A gateway that has seen the same attempt for a while resolves it under a new attempt. The root group grants that attempt only if no
//! other has begun meanwhile. A creation is rolled back. So is a deletion, unless a partition has already removed the bucket: then the
//! deletion is finished. A setting is finished.
//!
//! The first gateway may only be slow, and may still answer its client. That answer stays true. A change that was rolled back did not
//! happen, so a refusal is right. Once a gateway has begun to remove or to set, it answers only success or "outcome unknown".

use super::{REPLY_TIMEOUT, Steps, reference};
use crate::error;
use control::{Bucket, BucketState};
use futures::StreamExt;
use metadata::{BucketRef, Partitions, Visit};
use runtime::probe::waypoint;
use runtime::time::{self, Instant};
use s3s::S3Result;
use std::collections::BTreeMap;
use std::time::Duration;

/// A live gateway finishes or starts a new attempt sooner: a deletion retries for 12 s and has 5 s for its last step.
const ABANDONED_AFTER: Duration = REPLY_TIMEOUT.saturating_mul(6);
/// Milliseconds between scans, plus up to as many of jitter so that gateways do not all scan at once.
const LOOK_MS: u64 = 5_000;
/// Changes resolved at once. One whose partitions do not answer must not block the others.
const AT_ONCE: usize = 8;
/// The longest wait for partitions of which some may be out of reach.
const ASK_WAIT: Duration = Duration::from_secs(1);

/// Find and resolve abandoned changes for as long as the gateway runs.
pub(super) async fn end_all(steps: Steps) {
    let mut seen: BTreeMap<String, (u64, Instant)> = BTreeMap::new();
    loop {
        time::sleep(Duration::from_millis(LOOK_MS + runtime::entropy::u64() % LOOK_MS)).await;
        let unfinished = match steps.unfinished().await {
            Ok(unfinished) => unfinished,
            Err(error) => {
                tracing::debug!(%error, "cannot look for buckets that are left half done");
                continue;
            }
        };
        let due = due(&mut seen, &unfinished, time::now());
        let end = |bucket| steps.end_reported(bucket);
        futures::stream::iter(due).for_each_concurrent(AT_ONCE, end).await;
    }
}

/// The buckets of `unfinished` that were seen under the same attempt for [`ABANDONED_AFTER`]. Forgets buckets that are no longer
/// unfinished.
fn due<'a>(seen: &mut BTreeMap<String, (u64, Instant)>, unfinished: &'a [Bucket], now: Instant) -> Vec<&'a Bucket> {
    let before = std::mem::take(seen);
    let since = |bucket: &Bucket| match before.get(&bucket.name) {
        Some((attempt, since)) if *attempt == bucket.attempt => *since,
        _ => now,
    };
    seen.extend(unfinished.iter().map(|bucket| (bucket.name.clone(), (bucket.attempt, since(bucket)))));
    unfinished.iter().filter(|bucket| now.saturating_duration_since(seen[&bucket.name].1) >= ABANDONED_AFTER).collect()
}

impl Steps {
    async fn unfinished(&self) -> Result<Vec<Bucket>, control::Error> {
        let mut all: Vec<Bucket> = Vec::new();
        loop {
            let after = all.last().map_or("", |bucket| bucket.name.as_str());
            let page = self.control.unfinished_buckets(after, time::now() + REPLY_TIMEOUT).await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    async fn end_reported(&self, bucket: &Bucket) {
        runtime::probe!("bucket-abandoned-ended");
        tracing::warn!(bucket = %bucket.name, state = ?bucket.state, "resolving an abandoned bucket change");
        if let Err(error) = self.end(bucket).await {
            tracing::info!(bucket = %bucket.name, %error, "the bucket change cannot be resolved yet, or another gateway is resolving it");
        }
    }

    /// Resolve the change under the attempt of `bucket`, if that attempt is still the latest.
    pub(super) async fn end(&self, bucket: &Bucket) -> S3Result<()> {
        let deadline = time::now() + REPLY_TIMEOUT;
        let taken = self.control.take_over_bucket(&bucket.name, bucket.attempt, deadline).await.map_err(error::of_control)?;
        waypoint("bucket-taken-over").await;
        if taken.state == BucketState::Live {
            let versioning = self.set_versioning(&bucket.name, None, deadline).await;
            self.set_lifecycle(&bucket.name, None, time::now() + REPLY_TIMEOUT).await?;
            self.finish_spreading(
                self.control.bucket_view_now(&bucket.name, time::now() + REPLY_TIMEOUT).await.map_err(error::of_control)?,
            )
            .await?;
            return versioning.map(drop);
        }
        if taken.state == BucketState::Creating && self.give_up_used_id(&taken, deadline).await? {
            return Ok(());
        }
        let partitions = reference(&taken);
        if taken.state == BucketState::Deleting && self.was_reopened_somewhere(bucket, deadline).await {
            // It was found not to be empty: writers need not wait again for partitions that are out of reach.
            return self.reopen(&taken, deadline).await;
        }
        // After this no partition accepts the abandoned attempt.
        let empty = self.metadata.close_bucket(&partitions, taken.attempt, deadline).await.map_err(error::of_metadata)?;
        if taken.state == BucketState::Creating || (empty && self.is_removed_somewhere(&partitions, deadline).await?) {
            // Either the bucket never took writes, or it was proved empty and not reopened since.
            return self.remove(&taken, time::now() + REPLY_TIMEOUT).await;
        }
        self.reopen(&taken, time::now() + REPLY_TIMEOUT).await
    }

    /// If the partitions have another bucket under the id of `creating`, end that creation in the root group alone, and return true.
    /// A root group that was set back further than a partition gives ids out again. The other bucket's rows stay as they are.
    #[runtime::boxed]
    pub(super) async fn give_up_used_id(&self, creating: &Bucket, deadline: Instant) -> S3Result<bool> {
        if !self.is_id_used(creating, deadline).await.map_err(error::of_metadata)? {
            return Ok(false);
        }
        // The root group refuses if the rows were those of a later attempt at the same bucket.
        match self.control.finish_delete_bucket(&creating.name, creating.attempt, true, deadline).await {
            Err(control::Error::NoSuchBucket) => return Err(error::of_control(control::Error::StaleAttempt)),
            finished => finished.map_err(error::of_control)?,
        }
        tracing::error!(id = %creating.id, "partitions hold a bucket that the root group has forgotten; its rows stay, and its id is skipped");
        Ok(true)
    }

    async fn is_id_used(&self, creating: &Bucket, deadline: Instant) -> Result<bool, metadata::Error> {
        let (walks, id, mut has_keys) = (self.metadata.walks(), creating.id, false);
        let ask =
            |visit: Visit| async move { Ok(visit.walks.usage(visit.partition, id, deadline).await?.map(|usage| (visit.partition, usage))) };
        let rows = Partitions::of_bucket(&walks, &reference(creating)).try_cover(ask).await?;
        if rows.iter().flatten().any(|(_, usage)| usage.attempt > creating.attempt) {
            return Ok(true);
        }
        for row in rows {
            let Some((partition, usage)) = row else { continue };
            if let Some(stored) = walks.bucket_name(partition, id, deadline).await? {
                let account = access::AccountId::of_bucket_owner;
                return Ok(stored.name != creating.name || account(&stored.owner) != account(&creating.owner));
            }
            has_keys |= usage.objects > 0 || usage.uploads > 0;
        }
        Ok(has_keys)
    }

    /// Whether the deletion under the attempt of `bucket` got as far as reopening. If so, the bucket was not empty, and no partition
    /// removes it under that attempt. Waits only briefly for silent partitions.
    async fn was_reopened_somewhere(&self, bucket: &Bucket, deadline: Instant) -> bool {
        let deadline = deadline.min(time::now() + ASK_WAIT);
        let ask = |visit: Visit| async move { visit.walks.usage(visit.partition, bucket.id, deadline).await };
        let known = Partitions::of_bucket(&self.metadata.walks(), &reference(bucket)).cover(ask).await;
        known.into_iter().flat_map(|outcome| outcome.result).flatten().any(|usage| usage.open && usage.attempt == bucket.attempt)
    }

    pub(super) async fn is_removed_somewhere(&self, bucket: &BucketRef, deadline: Instant) -> S3Result<bool> {
        let ask = |visit: Visit| async move { visit.walks.usage(visit.partition, bucket.id, deadline).await };
        let known = Partitions::of_bucket(&self.metadata.walks(), bucket).try_cover(ask).await.map_err(error::of_metadata)?;
        Ok(known.into_iter().flatten().any(|usage| usage.removed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{BucketId, Versioning};

    #[test]
    fn a_bucket_is_due_once_it_stood_under_one_attempt_for_long() {
        let bucket = |name: &str, attempt| Bucket {
            name: name.into(),
            id: BucketId(1),
            owner: "o".into(),
            created_ms: 0,
            state: BucketState::Deleting,
            attempt,
            partitions: Default::default(),
            versioning: Versioning::Unversioned,
            setting: None,
        };
        let (mut seen, start) = (BTreeMap::new(), time::now());
        let mut due_at = |seconds: u64, unfinished: &[(&str, u64)]| {
            let unfinished: Vec<_> = unfinished.iter().map(|(name, attempt)| bucket(name, *attempt)).collect();
            let due = due(&mut seen, &unfinished, start + Duration::from_secs(seconds));
            due.into_iter().map(|bucket| bucket.name.clone()).collect::<Vec<_>>()
        };
        assert_eq!(due_at(0, &[("a", 1), ("b", 2)]), [""; 0]);
        assert_eq!(due_at(29, &[("a", 1), ("b", 3)]), [""; 0]);
        assert_eq!(due_at(30, &[("a", 1), ("b", 3)]), ["a"]);
        // It was finished in between, and begun again.
        assert_eq!(due_at(40, &[("b", 3)]), [""; 0]);
        assert_eq!(due_at(59, &[("a", 1), ("b", 3)]), ["b"]);
        assert_eq!(due_at(80, &[("a", 1)]), [""; 0]);
    }
}
