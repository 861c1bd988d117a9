//! Changes of a bucket's replication setting. They [spread](super::spreading) like object lock: the root group stores them first, and any
//! gateway finishes one whose caller died.
//!
//! Always holds: a partition is versioned and ranked before it gets rules.

use super::{REPLY_TIMEOUT, Steps, reference};
use crate::error;
use crate::replication::configuration::rules_of;
use control::rows::replication::{AcceptedSender, ReplicationChange, SenderKind};
use control::{AccessPart, Bucket, BucketAccess};
use runtime::time::{Instant, now};
use s3s::S3Result;

/// Why a bucket's accepted keys were not changed, or may not be.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    #[error(transparent)]
    Root(#[from] control::Error),
    #[error(
        "the change is stored, but has not reached all partitions of the bucket. A gateway will complete it; repeat the command to be sure"
    )]
    Unfinished,
}

/// Let `access_key` write replicas or imported versions into `bucket`, where policies allow it to write. The bucket is ranked from then on.
/// Safe to repeat. Refused for replicas unless versioning is enabled, and for imports after [`finish_import`].
pub async fn accept(
    control: &control::Client,
    metadata: &metadata::Client,
    bucket: &str,
    access_key: &str,
    kind: SenderKind,
) -> Result<(), SettingError> {
    let sender = AcceptedSender { access_key: access_key.to_owned(), kind };
    apply(control, metadata, &*control.bucket_now(bucket, now() + REPLY_TIMEOUT).await?, ReplicationChange::Accept(sender)).await
}

/// Undo [`accept`]. Returns whether the key was accepted. Its versions stay.
pub async fn withdraw(
    control: &control::Client,
    metadata: &metadata::Client,
    bucket: &str,
    access_key: &str,
) -> Result<bool, SettingError> {
    let view = control.bucket_view_now(bucket, now() + REPLY_TIMEOUT).await?;
    let Some(replication) = &view.access.replication else { return Ok(false) };
    apply(control, metadata, &view.bucket, ReplicationChange::Withdraw { access_key: access_key.to_owned() }).await?;
    Ok(replication.senders.iter().any(|sender| sender.access_key == access_key))
}

/// End the import into `bucket` for good. Safe to repeat.
pub async fn finish_import(control: &control::Client, metadata: &metadata::Client, bucket: &str) -> Result<(), SettingError> {
    apply(control, metadata, &*control.bucket_now(bucket, now() + REPLY_TIMEOUT).await?, ReplicationChange::FinishImport).await
}

async fn apply(
    control: &control::Client,
    metadata: &metadata::Client,
    bucket: &Bucket,
    change: ReplicationChange,
) -> Result<(), SettingError> {
    let view = control.set_bucket_access(&bucket.name, bucket.id, part_of(change), now() + REPLY_TIMEOUT).await?;
    let steps = Steps { control: control.clone(), metadata: metadata.clone() };
    steps.finish_spreading(view).await.map_err(|_| SettingError::Unfinished)
}

/// `change`, with a seed in case it is the bucket's first.
pub(crate) fn part_of(change: ReplicationChange) -> AccessPart {
    AccessPart::Replication { seed: runtime::entropy::u64(), change }
}

impl Steps {
    /// Give every partition its ranking and its rules, under the attempt of `bucket`.
    pub(super) async fn send_replication(&self, bucket: &Bucket, access: &BucketAccess, deadline: Instant) -> S3Result<()> {
        let Some(replication) = &access.replication else { return Ok(()) };
        let (partitions, attempt, rules) = (reference(bucket), bucket.attempt, rules_of(access)?);
        if replication.needs_versioning() {
            // A suspension that was overtaken may have reached some of them.
            self.metadata.set_versioning(&partitions, attempt, bucket.versioning, deadline).await.map_err(error::of_metadata)?;
        }
        let accepts = !replication.senders.is_empty();
        self.metadata.set_ranked(&partitions, attempt, replication.seed, accepts, deadline).await.map_err(error::of_metadata)?;
        self.metadata.set_replication_rules(&partitions, attempt, &rules, deadline).await.map_err(error::of_metadata)
    }
}
