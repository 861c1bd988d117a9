//! What each write claims of its [quotas](crate::quotas), and the answer if it does not fit. The bucket's owner pays.

use super::{Operations, REPLY_TIMEOUT, partition_deadline, reference};
use crate::quotas::allowance::{Baseline, PruningFile, is_pack};
use crate::quotas::{Error, Load, Patience, QuotaClaim, QuotaReservation, QuotaScope, halfway_to};
use crate::values::version::RequestedVersion;
use access::AccountId;
use control::directory::tenants::Quota;
use control::{Bucket, BucketView, Directory};
use metadata::usage::weight::{self, WEIGHT_MIN};
use metadata::{BucketRef, FoundVersion};
use protocol::{Revision, UploadId, Version, VersionId, Versioning};
use runtime::sync::OwnedMutexGuard;
use runtime::time::{Instant, now};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use std::time::Duration;

const QUOTA_EXCEEDED: &str = "QuotaExceeded";
/// The longest that a write waits for the end of a baseline, which it does not need itself.
const BASELINE_WAIT: Duration = Duration::from_secs(1);

/// What a write adds under a key. `weight` is that of its [metadata](weight).
#[derive(Clone, Copy)]
pub(super) enum Growth {
    /// A new upload. It replaces nothing: a key can have any number of them.
    Upload {
        weight: u64,
    },
    Object {
        bytes: u64,
        weight: u64,
    },
    Part {
        upload: UploadId,
        number: u16,
        bytes: u64,
    },
    /// A delete marker that replaces nothing.
    Marker,
    /// A version gets so much heavier.
    Tags {
        weight: u64,
    },
}

/// What becomes of a deletion without a version id.
pub(super) enum MarkerRoom {
    /// It goes on. The caller holds this until it has ended.
    Reserved(Vec<QuotaReservation>),
    /// It is done: the key had no object at this revision, and a marker does not fit.
    Needless(Revision),
}

impl Growth {
    fn load(self, key: &str) -> Load {
        match self {
            Growth::Upload { weight } => Load { objects: 1, metadata_bytes: weight, ..Load::default() },
            Growth::Object { bytes, weight } => Load { objects: 1, bytes, metadata_bytes: weight, markers: 0 },
            Growth::Part { bytes, .. } => Load { bytes, metadata_bytes: WEIGHT_MIN, ..Load::default() },
            Growth::Marker => Load { markers: 1, metadata_bytes: weight::of_marker(key), ..Load::default() },
            Growth::Tags { weight } => Load { metadata_bytes: weight, ..Load::default() },
        }
    }

    fn pruning_file(self, key: &str) -> Option<PruningFile> {
        if let Growth::Object { bytes, .. } = self { PruningFile::of(key, bytes) } else { None }
    }
}

impl Operations {
    /// Refuse a write before its body is read.
    pub(super) async fn check_quotas(&self, bucket: &str, key: &str, growth: Growth) -> S3Result<()> {
        self.claim(bucket, key, growth, false, partition_deadline()).await.map(drop)
    }

    /// Make room for a write that must be committed by `deadline`. The caller holds the result until then.
    pub(super) async fn reserve_quotas(
        &self,
        bucket: &str,
        key: &str,
        growth: Growth,
        deadline: Instant,
    ) -> S3Result<Vec<QuotaReservation>> {
        self.claim(bucket, key, growth, true, deadline).await
    }

    /// The same for a new bucket.
    pub(super) async fn reserve_bucket(&self, owner: AccountId, name: &str) -> S3Result<Option<OwnedMutexGuard<()>>> {
        let directory = self.cluster.control.directory_for_limits().await;
        let Some(buckets_max) = directory.and_then(|directory| directory.account_quota(owner).buckets) else { return Ok(None) };
        let reserved = self.quotas.reserve_bucket(owner, name, buckets_max, now() + REPLY_TIMEOUT).await;
        reserved.map(Some).map_err(|error| self.quota_refusal(QuotaScope::Account(owner), None, error))
    }

    /// Make room for the marker that a deletion may leave. One that deletes an object always passes, and needs no other partition.
    pub(super) async fn reserve_marker(&self, name: &str, key: &str, deadline: Instant) -> S3Result<MarkerRoom> {
        let unlimited = Ok(MarkerRoom::Reserved(Vec::new()));
        let Some(directory) = self.cluster.control.directory_for_limits().await else { return unlimited };
        let view = self.bucket_access(name, deadline).await?;
        let quotas = quotas_of(&directory, &view);
        if quotas.is_empty() || (view.bucket.versioning == Versioning::Unversioned && view.bucket.setting.is_none()) {
            return unlimited;
        }
        let metadata = &self.cluster.metadata;
        let get = |version| move |bucket: BucketRef| async move { metadata.get_seen(&bucket, key, version, deadline).await };
        let (bucket, (current, seen)) = self.in_bucket(name, deadline, get(None)).await?;
        // A replica may belong behind the current version. There is room for any number of those.
        let is_hidden = |revision| self.permit.replica().is_none_or(|sent| sent.rank > current.extra.ranked_id(bucket.id, revision).rank);
        let mut deletes = matches!(&current.version, Some(Version::Object(record)) if is_hidden(record.revision));
        if !deletes && current.version.is_some() && !view.keeps_versions() && self.permit.replica().is_none() {
            // The marker takes the place of the null version, wherever that is.
            let (_, (null, _)) = self.in_bucket(name, deadline, get(Some(VersionId::Null))).await?;
            deletes = null.version.is_some();
        }
        if deletes {
            return Ok(MarkerRoom::Reserved(quotas.iter().map(|(scope, _)| self.quotas.admit(*scope, Growth::Marker.load(key))).collect()));
        }
        // With replication the marker matters, as the other side may have the key.
        let is_local = view.access.replication.is_none() && self.permit.replica().is_none();
        match self.claim(name, key, Growth::Marker, true, deadline).await {
            Err(error) if is_local && error.code().as_str() == QUOTA_EXCEEDED => Ok(MarkerRoom::Needless(seen)),
            reserved => reserved.map(MarkerRoom::Reserved),
        }
    }

    /// Make room for new tags of a version. The permit sees the version first, so a refusal tells a stranger nothing.
    pub(super) async fn reserve_tags(
        &self,
        name: &str,
        key: &str,
        named: Option<RequestedVersion>,
        tags: &[(String, String)],
    ) -> S3Result<Vec<QuotaReservation>> {
        let Some(directory) = self.cluster.control.directory_for_limits().await else { return Ok(Vec::new()) };
        if tags.is_empty()
            || quotas_of(&directory, &self.bucket_access(name, now() + REPLY_TIMEOUT).await?).iter().all(|(_, quota)| quota.bytes.is_none())
        {
            return Ok(Vec::new());
        }
        let found = self.read_record(name, key, named).await?;
        let [old, new] = [&found.record.tags[..], tags].map(|tags| weight::of(key, &found.record.headers, tags, &found.extra));
        if new <= old {
            Ok(Vec::new())
        } else {
            self.claim(name, key, Growth::Tags { weight: new - old }, true, partition_deadline()).await
        }
    }

    async fn claim(&self, name: &str, key: &str, growth: Growth, commits: bool, deadline: Instant) -> S3Result<Vec<QuotaReservation>> {
        let mut reservations = Vec::new();
        let Some(directory) = self.cluster.control.directory_for_limits().await else { return Ok(reservations) };
        let view = match self.permit.held(name) {
            Some(view) => view,
            None => Box::pin(self.bucket_access(name, deadline)).await?,
        };
        let bucket = &*view.bucket;
        let reserve = |scope: QuotaScope, limits: Load, patience: Patience| {
            let claim = QuotaClaim { bucket, scope, limits, amount: growth.load(key), commits };
            // Boxed, to keep the future of every write small.
            Box::pin(self.quotas.reserve(claim, move |by| self.fetch_replaced(bucket, key, growth, by), patience))
        };
        let mut patience = patience_until(deadline);
        for (scope, quota) in quotas_of(&directory, &view) {
            let limits = Load::limits_of(quota);
            let baseline = Baseline::of(&directory, scope);
            let refusal = |error| self.quota_refusal(scope, Some(key), error);
            let mut reserved = reserve(scope, limits, patience).await;
            if matches!(reserved, Err(Error::Exceeded(_)))
                && let Some(file) = growth.pruning_file(key)
            {
                let by = halfway_to(deadline).min(now() + REPLY_TIMEOUT);
                let load = Box::pin(self.settle_baseline(scope, limits, baseline, by)).await.map_err(refusal)?;
                patience = patience_until(deadline);
                reserved = reserve(scope, file.limits(load), patience).await;
            } else if let Some(baseline) = baseline
                && self.quotas.is_within(scope, limits)
                && self.quotas.take_baseline_turn(scope)
            {
                // Several gateways together may exceed the quota again, by more than the allowance. That then needs a new baseline.
                // If this fails, a later write tries again.
                let _ = Box::pin(baseline.end(&self.cluster.control, scope, halfway_to(deadline).min(now() + BASELINE_WAIT))).await;
                patience = patience_until(deadline);
            }
            reservations.push(reserved.map_err(refusal)?);
        }
        Ok(reservations)
    }

    /// The load from which the [allowance](crate::quotas::allowance) is measured, for a write that `limits` have just refused.
    async fn settle_baseline(&self, scope: QuotaScope, limits: Load, stored: Option<Baseline>, deadline: Instant) -> Result<Load, Error> {
        let control = &self.cluster.control;
        let present = self.quotas.last_sum(scope).ok_or(Error::Unknown)?.combine(limits, u64::max);
        let Some(stored) = stored.map(Baseline::load) else {
            // It must be durable before the first write that relies on it, or the next baseline would include that write.
            return Baseline::lower(control, scope, present, deadline).await.map_err(|_| Error::Unknown);
        };
        if stored.is_within(present) || !self.quotas.take_baseline_turn(scope) {
            return Ok(stored);
        }
        // Otherwise all that was deleted since could be filled again with such files.
        Ok(Baseline::lower(control, scope, present, deadline).await.unwrap_or(stored))
    }

    /// What the write would remove; `None` if its partition does not say.
    async fn fetch_replaced(&self, bucket: &Bucket, key: &str, growth: Growth, deadline: Instant) -> Option<Load> {
        let (metadata, at) = (&self.cluster.metadata, reference(bucket));
        let replaced = match growth {
            Growth::Upload { .. } | Growth::Marker | Growth::Tags { .. } => None,
            Growth::Object { .. } if [Some(bucket.versioning), bucket.setting].contains(&Some(Versioning::Enabled)) => None,
            Growth::Object { .. } => {
                let (FoundVersion { version, extra, .. }, _) = metadata.get_seen(&at, key, Some(VersionId::Null), deadline).await.ok()?;
                version.map(|version| match &version {
                    Version::Object(record) => Growth::Object { bytes: record.bytes, weight: weight::of_version(key, &version, &extra) },
                    Version::Marker(_) => Growth::Marker,
                })
            }
            Growth::Part { upload, number, .. } => {
                let (_, parts, _) = metadata.list_parts(&at, key, upload, number - 1, 1, deadline).await.ok()?;
                parts.first().filter(|part| part.number == number).map(|part| Growth::Part { upload, number, bytes: part.bytes })
            }
        };
        Some(replaced.map(|replaced| replaced.load(key)).unwrap_or_default())
    }

    /// It names no figure, as the caller may be a stranger to the owner.
    fn quota_refusal(&self, scope: QuotaScope, key: Option<&str>, error: Error) -> S3Error {
        let Error::Exceeded(measure) = error else {
            return s3_error!(ServiceUnavailable, "Nothing was stored: the quota cannot be checked at this moment. Please try again.");
        };
        if let Some(tenant) = self.permit.tenant() {
            tenant.counters.over_quota.inc();
        }
        let whose = if let QuotaScope::Bucket(_) = scope { "bucket" } else { "account" };
        let what = match measure {
            "buckets" => "a bucket",
            "delete markers" => "markers by their version ids",
            "metadata" => "objects, old versions, delete markers or unfinished uploads",
            _ => "objects, old versions or unfinished uploads",
        };
        let mut message =
            format!("Nothing was stored: the {whose}'s quota on {measure} would be exceeded. Delete {what}, or ask for a higher quota.");
        if key.is_some_and(is_pack) {
            message += " restic can still prune, with --max-repack-size 0.";
        }
        let mut error = S3Error::with_message(S3ErrorCode::Custom(QUOTA_EXCEEDED.into()), message);
        error.set_status_code(http::StatusCode::FORBIDDEN);
        error
    }
}

/// Leaves at least half of the time until `deadline` to the commit.
fn patience_until(deadline: Instant) -> Patience {
    Patience { usual: halfway_to(deadline.min(now() + REPLY_TIMEOUT)), latest: halfway_to(deadline) }
}

/// The quotas of a bucket and of its owner that limit its contents.
fn quotas_of(directory: &Directory, view: &BucketView) -> Vec<(QuotaScope, Quota)> {
    let (bucket, owner) = (view.bucket.id, view.owner());
    let both = [(QuotaScope::Bucket(bucket), directory.bucket_quota(bucket)), (QuotaScope::Account(owner), directory.account_quota(owner))];
    both.into_iter().filter(|(_, quota)| quota.bytes.is_some() || quota.objects.is_some()).collect()
}
