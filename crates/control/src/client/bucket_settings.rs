//! Client calls for bucket tags and lifecycles. Writes do not depend on these settings, and they are not cached.

use super::Client;
use crate::commands::{Command, Query, Reply, applied_somehow, unexpected};
use crate::{BucketLifecycle, Error};
use protocol::{BucketId, Lifecycle};
use runtime::time::Instant;

impl Client {
    /// Replace the tags of a live bucket; an empty list removes them. Tags must be sorted by key, each key once.
    #[runtime::boxed]
    pub async fn set_bucket_tags(&self, name: &str, tags: Vec<(String, String)>, deadline: Instant) -> Result<(), Error> {
        match self.command(Command::SetBucketTags { name: name.to_string(), tags }, deadline).await? {
            (_, Reply::Done) => Ok(()),
            (_, other) => Err(applied_somehow(&other)),
        }
    }

    /// Atomically remove the keys `removed` from the tags of the live bucket `id`, and add or replace `added`.
    /// Refused with [`TOO_MANY_TAGS`](crate::refusals::TOO_MANY_TAGS) if more than 50 would result.
    #[runtime::boxed]
    pub async fn change_bucket_tags(
        &self,
        name: &str,
        id: BucketId,
        added: Vec<(String, String)>,
        removed: Vec<String>,
        deadline: Instant,
    ) -> Result<(), Error> {
        match self.command(Command::ChangeBucketTags { name: name.to_string(), id, added, removed }, deadline).await? {
            (_, Reply::Done) => Ok(()),
            (_, other) => Err(applied_somehow(&other)),
        }
    }

    /// The tags of a bucket, linearizable, sorted by their keys.
    #[runtime::boxed]
    pub async fn bucket_tags(&self, name: &str, deadline: Instant) -> Result<Vec<(String, String)>, Error> {
        match self.query(Query::BucketTags { name: name.to_string() }, deadline).await? {
            (_, Reply::Tags(tags)) => Ok(tags),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Begin to set the lifecycle of a live bucket, under a new attempt. Empty rules remove it. `None` resumes the pending change; if there
    /// is none, the answer has nothing to set.
    #[runtime::boxed]
    pub async fn begin_set_lifecycle(&self, name: &str, lifecycle: Option<Lifecycle>, deadline: Instant) -> Result<BucketLifecycle, Error> {
        let begun = self.command(Command::BeginSetLifecycle { name: name.to_string(), lifecycle }, deadline).await;
        self.mark_bucket_stale(name);
        lifecycle_of(begun?.1)
    }

    /// Make the pending lifecycle final, once every partition has it under `attempt`.
    #[runtime::boxed]
    pub async fn finish_set_lifecycle(&self, name: &str, attempt: u64, deadline: Instant) -> Result<(), Error> {
        self.done(name, Command::FinishSetLifecycle { name: name.to_string(), attempt }, deadline).await
    }

    /// The lifecycle of a bucket, linearizable.
    #[runtime::boxed]
    pub async fn bucket_lifecycle(&self, name: &str, deadline: Instant) -> Result<BucketLifecycle, Error> {
        lifecycle_of(self.query(Query::BucketLifecycle { name: name.to_string() }, deadline).await?.1)
    }
}

fn lifecycle_of(reply: Reply) -> Result<BucketLifecycle, Error> {
    match reply {
        Reply::Lifecycle(lifecycle) => Ok(*lifecycle),
        other => Err(unexpected(&other)),
    }
}
