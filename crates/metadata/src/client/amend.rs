//! The client's methods that change a version without giving it a new body.
//!
//! Each but the copy acts on the current version, or on the one that is named. It fails with [`crate::Error::NoSuchKey`],
//! [`crate::Error::NoSuchVersion`] or [`crate::Error::Marked`] if that is no object.

use protocol::VersionId;
use runtime::time::Instant;
use serde::de::DeserializeOwned;

use super::{Client, CommandOutcome, Wait, owner_of};
use crate::format::commands::Command;
use crate::{AppliedWrite, BucketRef, LockChange, SelfCopy, TaggedVersion};

impl Client {
    /// Replace the key's null version by one that takes over its body. Needs level 11. It fails as [`Client::put`] does. After
    /// [`crate::Error::Changed`] nothing was applied, and the caller must copy the bytes instead.
    #[runtime::boxed]
    pub async fn copy_onto_itself(&self, bucket: &BucketRef, key: &str, copy: SelfCopy, wait: Wait) -> CommandOutcome<AppliedWrite> {
        match owner_of(bucket, key) {
            Ok(owner) => self.command_seen(owner, &Command::CopyOntoItself { bucket: bucket.id, key: key.to_string(), copy }, wait).await,
            Err(error) => CommandOutcome::without_answer(error),
        }
    }

    /// Replace the tags of a version.
    #[runtime::boxed]
    pub async fn set_tags(
        &self,
        bucket: &BucketRef,
        key: &str,
        version: Option<VersionId>,
        tags: Vec<(String, String)>,
        deadline: Instant,
    ) -> CommandOutcome<TaggedVersion> {
        self.amend(bucket, key, &Command::SetTags { bucket: bucket.id, key: key.to_string(), version, tags }, deadline).await
    }

    /// Replace owner and grants of a version.
    #[runtime::boxed]
    pub async fn set_acl(
        &self,
        bucket: &BucketRef,
        key: &str,
        version: Option<VersionId>,
        acl: access::Acl,
        deadline: Instant,
    ) -> CommandOutcome<TaggedVersion> {
        self.amend(bucket, key, &Command::SetAcl { bucket: bucket.id, key: key.to_string(), version, acl }, deadline).await
    }

    /// Change the lock of a version. [`crate::Error::Locked`] if its retention forbids that.
    #[runtime::boxed]
    pub async fn set_lock(
        &self,
        bucket: &BucketRef,
        key: &str,
        version: Option<VersionId>,
        change: LockChange,
        deadline: Instant,
    ) -> CommandOutcome<TaggedVersion> {
        self.amend(bucket, key, &Command::SetLock { bucket: bucket.id, key: key.to_string(), version, change }, deadline).await
    }

    /// Make a version readable until `until_ms` of cluster time. Also returns whether it was restored before.
    /// [`crate::Error::NotArchived`] unless it has an archive class.
    #[runtime::boxed]
    pub async fn restore(
        &self,
        bucket: &BucketRef,
        key: &str,
        version: Option<VersionId>,
        until_ms: u64,
        deadline: Instant,
    ) -> CommandOutcome<(TaggedVersion, bool)> {
        self.amend(bucket, key, &Command::Restore { bucket: bucket.id, key: key.to_string(), version, until_ms }, deadline).await
    }

    pub(super) async fn amend<T: DeserializeOwned>(
        &self,
        bucket: &BucketRef,
        key: &str,
        command: &Command,
        deadline: Instant,
    ) -> CommandOutcome<T> {
        match owner_of(bucket, key) {
            Ok(owner) => self.command_seen(owner, command, deadline.into()).await,
            Err(error) => CommandOutcome::without_answer(error),
        }
    }
}
