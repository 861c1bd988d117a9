//! Bucket changes that take several steps: create, delete, set versioning, set lifecycle.
//!
//! Each runs under an attempt number from the root group, one at a time (I10). Partitions are opened before the bucket goes live. They are
//! closed and proved empty before it is removed. They all have a setting before it is acknowledged.
//!
//! Each change runs in its own task, so a client that hangs up leaves nothing half done. If the gateway dies or gives up, any gateway
//! resolves the change: see [`abandoned`].

mod abandoned;
mod creation;
mod deletion;
pub(crate) mod lifecycle_cache;
pub(crate) mod logging;
pub mod replication;
pub(crate) mod restoring;
mod setting;
mod spreading;
pub mod takeover;

use crate::{Cluster, error};
use control::{Bucket, BucketAccess};
use metadata::BucketRef;
use protocol::{Lifecycle, Versioning};
use runtime::sync::oneshot;
use runtime::task::{Task, TaskSet};
use runtime::time::now;
use s3s::{S3Error, S3Result, s3_error};
use std::time::Duration;
use tracing::Instrument;

/// Most changes in progress at once, including those whose client hung up.
const UNDER_WAY_MAX: usize = 256;
/// How often a setting may be overtaken by other changes of the bucket. Tools set several things at once.
const TRIES_MAX: usize = 8;
/// The longest wait for a reply from the root group, or for one step of a bucket change.
/// Other gateways take a change for [`abandoned`] after a few times this.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs bucket changes. Dropping it cancels those in progress.
pub(crate) struct Buckets {
    steps: Steps,
    under_way: TaskSet,
    _abandoned: Task<()>,
}

/// The steps of the changes. They are cancelled with the future that awaits them.
#[derive(Clone)]
struct Steps {
    control: control::Client,
    metadata: metadata::Client,
}

impl Buckets {
    pub(crate) fn new(cluster: &Cluster) -> Buckets {
        let steps = Steps { control: cluster.control.clone(), metadata: cluster.metadata.clone() };
        let ending = steps.clone();
        let _abandoned = runtime::task::spawn(cluster.control.job("end-bucket-changes").keep(move || abandoned::end_all(ending.clone())));
        Buckets { steps, under_way: TaskSet::new(UNDER_WAY_MAX), _abandoned }
    }

    /// Create a bucket that is not there. It has `settings` from its first moment, and `tags` before this succeeds.
    pub(crate) async fn create(
        &self,
        name: &str,
        owner: access::AccountId,
        settings: BucketAccess,
        tags: Vec<(String, String)>,
    ) -> S3Result<()> {
        let (steps, name) = (self.steps.clone(), name.to_owned());
        self.to_the_end(async move { steps.create(&name, owner, &settings, tags).await }).await
    }

    /// Delete an empty bucket.
    pub(crate) async fn delete(&self, bucket: &Bucket) -> S3Result<()> {
        let (steps, name) = (self.bound_to(bucket), bucket.name.clone());
        self.to_the_end(async move { steps.delete(&name).await }).await
    }

    /// Set `versioning`, or with `None` finish the pending setting. Returns the resulting setting.
    pub(crate) async fn set_versioning(&self, bucket: &Bucket, versioning: Option<Versioning>) -> S3Result<Versioning> {
        let (steps, name) = (self.bound_to(bucket), bucket.name.clone());
        self.to_the_end(async move { steps.set_versioning(&name, versioning, now() + REPLY_TIMEOUT).await }).await
    }

    /// Set `lifecycle`, or with `None` finish the pending setting. Returns the resulting setting.
    pub(crate) async fn set_lifecycle(&self, bucket: &Bucket, lifecycle: Option<Lifecycle>) -> S3Result<Lifecycle> {
        let (steps, name) = (self.bound_to(bucket), bucket.name.clone());
        self.to_the_end(async move { steps.set_lifecycle(&name, lifecycle, now() + REPLY_TIMEOUT).await }).await
    }

    /// Steps that fail rather than touch a later bucket of the same name, for which no permission was asked.
    fn bound_to(&self, bucket: &Bucket) -> Steps {
        Steps { control: self.steps.control.bound_to(bucket.id), ..self.steps.clone() }
    }

    /// Do `work`, whether or not the caller waits for its end.
    async fn to_the_end<T: Send + 'static>(&self, work: impl Future<Output = S3Result<T>> + Send + 'static) -> S3Result<T> {
        let (answer, answered) = oneshot::channel();
        let work = work.in_current_span();
        let started = self.under_way.spawn(async move {
            if answer.send(work.await).is_err() {
                runtime::probe!("bucket-steps-outlived-their-client");
            }
        });
        if !started {
            return Err(error::slow_down());
        }
        answered.await.unwrap_or_else(|_| Err(s3_error!(InternalError, "We encountered an internal error. Please try again.")))
    }
}

/// The error for a request that is already half done: its 503 must not claim that nothing changed.
fn half_done(error: S3Error, what: &str) -> S3Error {
    if !is_unavailable(&error) {
        return error;
    }
    runtime::probe!("bucket-steps-left-half-done");
    tracing::warn!(%error, what, "a bucket change was interrupted; a gateway will complete or undo it");
    unknown(what)
}

fn unknown(what: &str) -> S3Error {
    s3_error!(ServiceUnavailable, "It is not known whether {what}. Check the current state before you retry.")
}

fn is_unavailable(error: &S3Error) -> bool {
    error.status_code() == Some(http::StatusCode::SERVICE_UNAVAILABLE)
}

/// What the partitions know of the bucket.
pub(crate) fn reference(bucket: &Bucket) -> BucketRef {
    BucketRef { id: bucket.id, partitions: bucket.partitions.clone() }
}
