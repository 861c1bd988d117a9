//! What each write claims of its [quotas](crate::quota), and the answer if it does not fit. The bucket's owner pays.

use super::{Operations, reference, soon};
use crate::quota::{Error, QuotaClaim, QuotaReservation, QuotaScope, halfway_to};
use access::AccountId;
use metadata::usage::Amount;
use placement::Bucket;
use protocol::{UploadId, Version, VersionId, Versioning};
use runtime::sync::OwnedMutexGuard;
use runtime::time::Instant;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

/// What a write adds under a key.
#[derive(Clone, Copy)]
pub(super) enum Growth {
    /// A new upload. It replaces nothing: a key can have any number of them.
    Upload,
    Object {
        bytes: u64,
    },
    Part {
        upload: UploadId,
        number: u16,
        bytes: u64,
    },
}

impl Operations {
    /// Refuse a write before its body is read.
    pub(super) async fn check_quotas(&self, bucket: &str, key: &str, growth: Growth) -> S3Result<()> {
        self.claim(bucket, key, growth, false, soon()).await.map(drop)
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
        let directory = self.cluster.placement.directory_for_limits().await;
        let Some(buckets_max) = directory.and_then(|directory| directory.account_quota(owner).buckets) else { return Ok(None) };
        let reserved = self.quotas.reserve_bucket(owner, name, buckets_max, soon()).await;
        reserved.map(Some).map_err(|error| self.quota_refusal(QuotaScope::Account(owner), error))
    }

    async fn claim(&self, name: &str, key: &str, growth: Growth, commits: bool, deadline: Instant) -> S3Result<Vec<QuotaReservation>> {
        let mut reservations = Vec::new();
        let Some(directory) = self.cluster.placement.directory_for_limits().await else { return Ok(reservations) };
        let view = match self.permit.held(name) {
            Some(view) => view,
            None => Box::pin(self.bucket_access(name, deadline)).await?,
        };
        let (bucket, owner, deadline) = (&*view.bucket, view.owner(), halfway_to(deadline));
        let amount = match growth {
            Growth::Upload => Amount { objects: 1, bytes: 0 },
            Growth::Object { bytes } => Amount { objects: 1, bytes },
            Growth::Part { bytes, .. } => Amount { objects: 0, bytes },
        };
        let quotas = [
            (QuotaScope::Bucket(bucket.id), directory.bucket_quota(bucket.id)),
            (QuotaScope::Account(owner), directory.account_quota(owner)),
        ];
        for (scope, quota) in quotas {
            if quota.bytes.is_some() || quota.objects.is_some() {
                let claim = QuotaClaim { bucket, scope, quota, amount, commits };
                // Boxed, to keep the future of every write small.
                let reserved = Box::pin(self.quotas.reserve(claim, self.fetch_replaced(bucket, key, growth, deadline), deadline)).await;
                reservations.push(reserved.map_err(|error| self.quota_refusal(scope, error))?);
            }
        }
        Ok(reservations)
    }

    /// What the write would remove; `None` if its partition does not say.
    async fn fetch_replaced(&self, bucket: &Bucket, key: &str, growth: Growth, deadline: Instant) -> Option<Amount> {
        let (metadata, at) = (&self.cluster.metadata, reference(bucket));
        let replaced = match growth {
            Growth::Upload => None,
            Growth::Object { .. } if [Some(bucket.versioning), bucket.setting].contains(&Some(Versioning::Enabled)) => None,
            Growth::Object { .. } => {
                let (found, _) = metadata.get_seen(&at, key, Some(VersionId::Null), deadline).await.ok()?;
                found.version.and_then(Version::record).map(|record| Amount { objects: 1, bytes: record.bytes })
            }
            Growth::Part { upload, number, .. } => {
                let (_, parts, _) = metadata.list_parts(&at, key, upload, number - 1, 1, deadline).await.ok()?;
                parts.first().filter(|part| part.number == number).map(|part| Amount { objects: 0, bytes: part.bytes })
            }
        };
        Some(replaced.unwrap_or_default())
    }

    /// It names no figure, as the caller may be a stranger to the owner.
    fn quota_refusal(&self, scope: QuotaScope, error: Error) -> S3Error {
        let Error::Exceeded(measure) = error else {
            return s3_error!(ServiceUnavailable, "Nothing was stored: the quota cannot be checked at this moment. Please try again.");
        };
        if let Some(tenant) = self.permit.tenant() {
            tenant.counters.over_quota.inc();
        }
        let whose = if let QuotaScope::Bucket(_) = scope { "bucket" } else { "account" };
        let what = if measure == "buckets" { "a bucket" } else { "objects, old versions or unfinished uploads" };
        let message =
            format!("Nothing was stored: the {whose}'s quota on {measure} would be exceeded. Delete {what}, or ask for a higher quota.");
        let mut error = S3Error::with_message(S3ErrorCode::Custom("QuotaExceeded".into()), message);
        error.set_status_code(http::StatusCode::FORBIDDEN);
        error
    }
}
