//! DeleteBucket. Close the partitions. If all are empty, remove the bucket from them and then from the root group. Otherwise reopen them.
//!
//! Incomplete uploads do not keep a bucket. They are discarded once it is closed everywhere and proved to hold no version.

use super::{REPLY_TIMEOUT, Steps, half_done, is_unavailable, reference, unknown};
use crate::error;
use control::Bucket;
use metadata::{Partitions, Visit};
use runtime::probe::waypoint;
use runtime::time::{self, Instant};
use s3s::{S3Error, S3Result, s3_error};
use std::time::Duration;

/// A deletion makes new attempts for so long: one that is given up leaves the bucket closed to writers until it counts as abandoned.
const PATIENCE: Duration = Duration::from_secs(12);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(250);
const WHAT: &str = "the bucket was deleted";

impl Steps {
    pub(super) async fn delete(&self, name: &str) -> S3Result<()> {
        let patience = time::now() + PATIENCE;
        let mut begun = false;
        // Whatever a failed attempt left half closed, the next one closes again, and then removes or reopens. Nothing is opened
        // in between: another attempt may have proved the bucket empty and be removing it.
        let empty = loop {
            let error = match self.try_close(name, &mut begun).await {
                Ok(Some(empty)) => break empty,
                Ok(None) => return Err(s3_error!(BucketNotEmpty, "The bucket you tried to delete is not empty")),
                Err(error) => error,
            };
            pause(patience, error).await.map_err(|error| if begun { half_done(error, WHAT) } else { error })?;
        };
        self.remove(&empty, patience).await
    }

    /// Close everywhere under a new attempt, and reopen unless that proved it empty. Returns the bucket under the attempt that did.
    async fn try_close(&self, name: &str, begun: &mut bool) -> S3Result<Option<Bucket>> {
        let deadline = time::now() + REPLY_TIMEOUT;
        let bucket = self.control.begin_delete_bucket(name, deadline).await;
        *begun |= matches!(bucket, Ok(_) | Err(control::Error::Unknown(_)));
        let bucket = bucket.map_err(error::of_control)?;
        waypoint("bucket-deletion-begun").await;
        let empty = self.metadata.close_bucket(&reference(&bucket), bucket.attempt, deadline).await.map_err(error::of_metadata)?;
        waypoint("bucket-deletion-closed-everywhere").await;
        if empty || self.discard_uploads(&bucket, deadline).await? {
            return Ok(Some(bucket));
        }
        // Even if reopening fails, the answer holds: this request has not deleted the bucket and will not.
        if let Err(error) = self.reopen(&bucket, time::now() + REPLY_TIMEOUT).await {
            runtime::probe!("bucket-left-closed-that-is-not-empty");
            tracing::warn!(bucket = name, %error, "cannot reopen a bucket after a refused deletion; writes may fail until it is reopened");
        }
        Ok(None)
    }

    /// If the bucket closed under this attempt holds only uploads, discard them and return true.
    async fn discard_uploads(&self, bucket: &Bucket, deadline: Instant) -> S3Result<bool> {
        let partitions = reference(bucket);
        // One that holds a version decides, whether or not the others answer.
        let ask = |visit| self.holds_versions(bucket, visit, deadline);
        let held = Partitions::of_bucket(&self.metadata.walks(), &partitions).cover(ask).await;
        if held.iter().any(|held| held.result == Ok(true)) {
            return Ok(false);
        }
        for held in held {
            held.result.map_err(error::of_metadata)?;
        }
        match self.metadata.discard_uploads(&partitions, bucket.attempt, deadline).await {
            Ok(()) => {
                waypoint("bucket-deletion-uploads-discarded").await;
                Ok(true)
            }
            Err(error) if error.reason() == Some(metadata::Reason::RestoreUnconfirmed) => {
                self.reopen(bucket, time::now() + REPLY_TIMEOUT).await?;
                Err(s3_error!(
                    BucketNotEmpty,
                    "The bucket may only look empty after a restore. An operator must run `keepstone recover --finish` first"
                ))
            }
            Err(error) => Err(error::of_metadata(error)),
        }
    }

    /// Whether a partition holds a version or a delete marker. The answer stays true, as the partition is closed under the attempt of
    /// `bucket`.
    async fn holds_versions(&self, bucket: &Bucket, visit: Visit, deadline: Instant) -> Result<bool, metadata::Error> {
        let usage = visit.walks.usage(visit.partition, bucket.id, deadline).await?;
        if usage.is_none_or(|usage| usage.open || usage.attempt != bucket.attempt) {
            // It did not answer when it was to be closed, or another attempt is at work.
            return Err(metadata::Error::Unavailable("a partition was not closed".into()));
        }
        self.metadata.owns_versions(&visit, bucket.id, deadline).await
    }

    /// Undo the close under the attempt of `bucket`. Requires that no partition has removed the bucket.
    pub(super) async fn reopen(&self, bucket: &Bucket, deadline: Instant) -> S3Result<()> {
        match self.metadata.open_bucket(&reference(bucket), bucket.attempt, deadline).await {
            // A later attempt is running, and is responsible for reopening.
            Err(metadata::Error::StaleAttempt) => return Ok(()),
            opened => opened.map_err(error::of_metadata)?,
        }
        waypoint("bucket-deletion-reopened-everywhere").await;
        match self.control.finish_delete_bucket(&bucket.name, bucket.attempt, false, deadline).await {
            Ok(()) | Err(control::Error::StaleAttempt) => Ok(()),
            Err(error) => Err(error::of_control(error)),
        }
    }

    /// Remove a bucket that this attempt closed everywhere and proved empty: from the partitions, then from the root group. Never starts a
    /// new attempt. That might find no bucket, or a new one of the same name, and could not tell which request removed this one.
    pub(super) async fn remove(&self, empty: &Bucket, patience: Instant) -> S3Result<()> {
        loop {
            let Err(error) = self.try_remove(empty).await else { return Ok(()) };
            if pause(patience, error).await.is_err() {
                // The attempt that overtook this one may be finishing the same deletion, with no client to answer.
                runtime::probe!("bucket-removed-by-whom-is-unknown");
                return Err(unknown(WHAT));
            }
        }
    }

    async fn try_remove(&self, empty: &Bucket) -> S3Result<()> {
        let deadline = time::now() + REPLY_TIMEOUT;
        self.metadata.remove_bucket(&reference(empty), empty.attempt, deadline).await.map_err(error::of_metadata)?;
        waypoint("bucket-deletion-removed-everywhere").await;
        self.control.finish_delete_bucket(&empty.name, empty.attempt, true, deadline).await.map_err(error::of_control)?;
        waypoint("bucket-deletion-done").await;
        Ok(())
    }
}

/// Wait before a deletion goes on; fail with `error` if that makes no sense, or took too long.
async fn pause(patience: Instant, error: S3Error) -> S3Result<()> {
    if !is_unavailable(&error) {
        return Err(error);
    }
    if time::now() >= patience {
        runtime::probe!("bucket-left-closed");
        return Err(error);
    }
    time::sleep(PAUSE).await;
    Ok(())
}
