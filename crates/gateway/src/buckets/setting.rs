//! PutBucketVersioning, PutBucketLifecycleConfiguration, DeleteBucketLifecycle. A setting reaches every partition before it is
//! acknowledged. From then on it governs every write and expiry, whatever a gateway has cached.
//!
//! Each request proposes its setting once only. Proposing it again could bring it back after a newer one replaced it.

use super::{Steps, TRIES_MAX, reference};
use crate::error;
use protocol::{Lifecycle, Versioning};
use runtime::probe::waypoint;
use runtime::time::{Instant, now, sleep};
use s3s::{S3Error, S3Result, s3_error};

const VERSIONING: &str = "versioning";
const LIFECYCLE: &str = "the lifecycle";

impl Steps {
    pub(super) async fn set_versioning(&self, name: &str, versioning: Option<Versioning>, deadline: Instant) -> S3Result<Versioning> {
        settle(VERSIONING, versioning, deadline, |versioning| self.try_versioning(name, versioning, deadline)).await
    }

    pub(super) async fn set_lifecycle(&self, name: &str, lifecycle: Option<Lifecycle>, deadline: Instant) -> S3Result<Lifecycle> {
        settle(LIFECYCLE, lifecycle, deadline, |lifecycle| self.try_lifecycle(name, lifecycle, deadline)).await
    }

    async fn try_versioning(&self, name: &str, versioning: Option<Versioning>, deadline: Instant) -> S3Result<Option<Versioning>> {
        let begun = self.control.begin_set_versioning(name, versioning, deadline).await.map_err(error::of_control)?;
        let Some(setting) = begun.setting else { return Ok(Some(begun.versioning)) };
        waypoint("versioning-begun").await;
        match self.metadata.set_versioning(&reference(&begun), begun.attempt, setting, deadline).await {
            Err(metadata::Error::StaleAttempt) => return Ok(None),
            everywhere => everywhere.map_err(|error| half_set(&error, VERSIONING))?,
        }
        waypoint("versioning-set-everywhere").await;
        match self.control.finish_set_versioning(name, begun.attempt, deadline).await {
            Err(control::Error::StaleAttempt) => return Ok(None),
            finished => finished.map_err(|error| half_set(&error, VERSIONING))?,
        }
        waypoint("versioning-done").await;
        Ok(Some(setting))
    }

    async fn try_lifecycle(&self, name: &str, lifecycle: Option<Lifecycle>, deadline: Instant) -> S3Result<Option<Lifecycle>> {
        let begun = self.control.begin_set_lifecycle(name, lifecycle, deadline).await.map_err(error::of_control)?;
        let Some(setting) = begun.setting else { return Ok(Some(begun.set)) };
        let attempt = begun.bucket.attempt;
        waypoint("lifecycle-begun").await;
        match self.metadata.set_lifecycle(&reference(&begun.bucket), attempt, &setting, deadline).await {
            Err(metadata::Error::StaleAttempt) => return Ok(None),
            everywhere => everywhere.map_err(|error| half_set(&error, LIFECYCLE))?,
        }
        waypoint("lifecycle-set-everywhere").await;
        match self.control.finish_set_lifecycle(name, attempt, deadline).await {
            Err(control::Error::StaleAttempt) => return Ok(None),
            finished => finished.map_err(|error| half_set(&error, LIFECYCLE))?,
        }
        waypoint("lifecycle-done").await;
        Ok(Some(setting))
    }
}

/// Proposes `wanted` through `attempt`, which returns `None` if another change of the bucket overtook it. Further attempts only finish
/// the setting that is pending, and fail if that is no longer the wanted one.
async fn settle<T, F>(what: &str, wanted: Option<T>, deadline: Instant, attempt: impl Fn(Option<T>) -> F) -> S3Result<T>
where
    T: Clone + PartialEq,
    F: Future<Output = S3Result<Option<T>>>,
{
    let begun = now();
    if let Some(set) = attempt(wanted.clone()).await? {
        return Ok(set);
    }
    for _ in 1..TRIES_MAX {
        // Each attempt overtakes the other change in turn, so the pauses grow, and differ.
        let pause = (now() - begun) * (50 + (runtime::entropy::u64() % 100) as u32) / 100;
        if now() + pause >= deadline {
            break;
        }
        sleep(pause).await;
        match attempt(None).await.map_err(|error| half_set(&error, what))? {
            Some(set) if wanted.as_ref().is_none_or(|wanted| *wanted == set) => return Ok(set),
            Some(_) => break,
            None => {}
        }
    }
    Err(half_set(&control::Error::StaleAttempt, what))
}

/// Some partitions may have the setting, so the error must not claim that nothing changed.
pub(super) fn half_set(error: &dyn std::error::Error, what: &str) -> S3Error {
    runtime::probe!("bucket-setting-left-half-done");
    tracing::warn!(%error, what, "a bucket setting may have reached only some partitions; a gateway will complete it");
    s3_error!(ServiceUnavailable, "It is not known whether {what} was set for all keys. Set it again.")
}
