//! CreateBucket: open the partitions, then have the root group make it live.

use super::{REPLY_TIMEOUT, Steps, half_done, reference};
use crate::error;
use access::AccountId;
use control::{Bucket, BucketAccess};
use runtime::probe::waypoint;
use runtime::time::{Instant, now};
use s3s::{S3ErrorCode, S3Result, s3_error};

const WHAT: &str = "the bucket was created";

impl Steps {
    pub(super) async fn create(&self, name: &str, owner: AccountId, settings: &BucketAccess, tags: Vec<(String, String)>) -> S3Result<()> {
        // Once more if another creation of the same name overtook this one: it is then live, and the second attempt says so.
        let bucket = match self.try_create(name, owner, settings, now() + REPLY_TIMEOUT).await {
            Err(error) if error.code() == &S3ErrorCode::OperationAborted => {
                self.try_create(name, owner, settings, now() + REPLY_TIMEOUT).await
            }
            outcome => outcome,
        }?;
        if tags.is_empty() {
            return Ok(());
        }
        self.control.bound_to(bucket.id).set_bucket_tags(name, tags, now() + REPLY_TIMEOUT).await.map_err(|error| {
            tracing::warn!(%error, bucket = name, "a new bucket may lack its tags");
            s3_error!(ServiceUnavailable, "The bucket was created. It is not known whether it has its tags: set them again.")
        })
    }

    async fn try_create(&self, name: &str, owner: AccountId, settings: &BucketAccess, deadline: Instant) -> S3Result<Bucket> {
        let bucket = loop {
            let begun = self.control.begin_bucket(name, owner, runtime::time::wall_ms(), settings.clone(), deadline).await;
            let bucket = match begun {
                Ok(bucket) => bucket,
                Err(control::Error::BucketExists { owner: other }) if AccountId::of_bucket_owner(&other) == owner => {
                    return Err(s3_error!(
                        BucketAlreadyOwnedByYou,
                        "Your previous request to create the named bucket succeeded and you already own it."
                    ));
                }
                Err(other) => return Err(error::of_control(other)),
            };
            waypoint("bucket-creation-begun").await;
            if !self.give_up_used_id(&bucket, deadline).await.map_err(|error| half_done(error, WHAT))? {
                break bucket;
            }
        };
        let opened = self.open_and_name(&bucket, deadline).await;
        if let Err(metadata::Error::StaleAttempt) = opened {
            self.clear(&bucket, deadline).await.map_err(|error| half_done(error, WHAT))?;
        }
        opened.map_err(|error| half_done(error::of_metadata(error), WHAT))?;
        if settings.lock.is_some() {
            self.send_access(&bucket, settings, deadline).await.map_err(|error| half_done(error, WHAT))?;
        }
        waypoint("bucket-creation-open-everywhere").await;
        match self.control.finish_create_bucket(name, bucket.attempt, deadline).await {
            // Another creation overtook this one and what it made was deleted since, or it was taken back.
            Err(control::Error::NoSuchBucket) => return Err(error::of_control(control::Error::StaleAttempt)),
            finished => finished.map_err(|error| half_done(error::of_control(error), WHAT))?,
        }
        waypoint("bucket-creation-live").await;
        Ok(bucket)
    }

    /// A bucket that was being rolled back when this attempt began can no longer be opened. Finish removing it, so that the next attempt
    /// starts clean.
    async fn clear(&self, bucket: &Bucket, deadline: Instant) -> S3Result<()> {
        if !self.is_removed_somewhere(&reference(bucket), deadline).await? {
            return Ok(());
        }
        runtime::probe!("bucket-creation-met-one-that-was-taken-back");
        self.end(bucket).await
    }
}
