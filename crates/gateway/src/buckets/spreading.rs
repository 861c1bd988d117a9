//! Settings that the root group holds and every partition keeps a copy of, such as object lock and default encryption.
//!
//! Always holds: such a setting is acknowledged only when every partition has it, or a later one. Each change takes a new attempt, so all
//! that is sent under one attempt is the same, and any gateway may send it.

use super::setting::half_set;
use super::{Buckets, REPLY_TIMEOUT, Steps, TRIES_MAX, reference};
use crate::error;
use crate::events::configuration;
use crate::values::lock;
use control::{AccessPart, Bucket, BucketAccess, BucketState, BucketView};
use metadata::Protection;
use protocol::BucketId;
use runtime::time::{Instant, now};
use s3s::{S3ErrorCode, S3Result};

impl Buckets {
    /// Set a part of the bucket `id` that partitions keep.
    pub(crate) async fn spread(&self, name: &str, id: BucketId, part: AccessPart) -> S3Result<()> {
        let (steps, name) = (self.steps.clone(), name.to_owned());
        self.to_the_end(async move {
            let view = steps.control.set_bucket_access(&name, id, part, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
            steps.finish_spreading(view).await
        })
        .await
    }

    /// Wait until every partition has the settings of `view`, or later ones. A read calls this before it shows them.
    pub(crate) async fn finish_spreading(&self, view: BucketView) -> S3Result<()> {
        self.steps.finish_spreading(view).await
    }
}

impl Steps {
    pub(super) async fn finish_spreading(&self, mut view: BucketView) -> S3Result<()> {
        let (id, deadline) = (view.bucket.id, now() + REPLY_TIMEOUT);
        let unknown = |error: &dyn std::error::Error| half_set(error, "the configuration");
        for _ in 0..TRIES_MAX {
            if view.bucket.id != id || !view.access.spreading {
                return Ok(());
            }
            if view.bucket.state != BucketState::Live {
                break;
            }
            match self.spread_once(&view, deadline).await {
                Err(error) if error.code() == &S3ErrorCode::OperationAborted => {}
                outcome => return outcome.map_err(|error| unknown(&error)),
            }
            view = self.control.bucket_view_now(&view.bucket.name, deadline).await.map_err(|error| unknown(&error))?;
        }
        Err(unknown(&control::Error::StaleAttempt))
    }

    async fn spread_once(&self, view: &BucketView, deadline: Instant) -> S3Result<()> {
        runtime::probe::waypoint("bucket-spreading-begun").await;
        self.send_access(&view.bucket, &view.access, deadline).await?;
        runtime::probe::waypoint("bucket-spreading-everywhere").await;
        self.control.finish_spreading(&view.bucket.name, view.bucket.attempt, deadline).await.map_err(error::of_control)
    }

    /// Give every partition what it keeps of `access`, under the attempt of `bucket`.
    pub(super) async fn send_access(&self, bucket: &Bucket, access: &BucketAccess, deadline: Instant) -> S3Result<()> {
        let partitions = reference(bucket);
        let protection = Protection { lock: lock::of_bucket(access)?, must_encrypt: access.encryption.is_some() };
        if protection.lock.is_some() {
            // The root group has it enabled. A new bucket's partitions, or one that was recovered, may not know yet.
            self.metadata.set_versioning(&partitions, bucket.attempt, bucket.versioning, deadline).await.map_err(error::of_metadata)?;
        }
        if access.notification.is_some() {
            let rules = configuration::stored(access)?;
            self.metadata.set_event_rules(&partitions, bucket.attempt, &rules, deadline).await.map_err(error::of_metadata)?;
        }
        self.send_replication(bucket, access, deadline).await?;
        self.metadata.set_protection(&partitions, bucket.attempt, protection, deadline).await.map_err(error::of_metadata)
    }
}
