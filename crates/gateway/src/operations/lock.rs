//! Object lock: the configuration of a bucket, and the retention and legal hold of a version.

use super::unset::not_set;
use super::{Operations, REPLY_TIMEOUT, check_key};
use crate::error;
use crate::permission::LateValues;
use crate::values::lock;
use crate::values::version::{self, RequestedVersion};
use access::Action;
use control::AccessPart;
use control::trust::{Basis, Distrust, Purpose};
use http::HeaderMap;
use metadata::{BucketRef, Client, Extra, Lock, LockChange, Terms};
use runtime::time::{now, wall_ms};
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result};

impl Operations {
    pub(super) async fn put_object_lock_configuration(
        &self,
        req: S3Request<PutObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<PutObjectLockConfigurationOutput>> {
        let input = req.input;
        let bucket = self.present_bucket(&input.bucket, now() + REPLY_TIMEOUT).await?;
        let setting = lock::of_configuration(input.object_lock_configuration)?;
        self.buckets.spread(&input.bucket, bucket.id, AccessPart::Lock(lock::encode(setting))).await?;
        Ok(S3Response::new(PutObjectLockConfigurationOutput::default()))
    }

    pub(super) async fn get_object_lock_configuration(
        &self,
        req: S3Request<GetObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<GetObjectLockConfigurationOutput>> {
        let name = &req.input.bucket;
        let view = self.present_access(name, now() + REPLY_TIMEOUT).await?;
        let Some(setting) = lock::of_bucket(&view.access)? else {
            return Err(not_set(name, "ObjectLockConfigurationNotFoundError", "Object Lock configuration does not exist for this bucket"));
        };
        self.buckets.finish_spreading(view).await?;
        Ok(S3Response::new(GetObjectLockConfigurationOutput { object_lock_configuration: Some(lock::configuration(setting)) }))
    }

    /// Refuses a deletion by version id in a bucket with Object Lock, while a partition that went back may have lost the version's lock.
    pub(super) async fn check_locks_trusted(&self, bucket: &str, key: &str, deadline: runtime::time::Instant) -> S3Result<()> {
        let view = self.bucket_access(bucket, deadline).await?;
        if lock::of_bucket(&view.access)?.is_none() {
            return Ok(());
        }
        let bucket = crate::buckets::reference(&view.bucket);
        let Some(lineage) = bucket.lineage_of(key) else { return Ok(()) };
        let trust = self.cluster.control.trust(Purpose::LockedVersion(lineage), Basis::default(), deadline).await;
        let Err(why) = trust else { return Ok(()) };
        Err(match why {
            Distrust::Unknown(error) => crate::error::of_control(error),
            Distrust::Deferred => {
                s3s::s3_error!(ServiceUnavailable, "This node is still checking its drives; nothing was deleted. Try again.")
            }
            _ => s3s::s3_error!(
                AccessDenied,
                "The store has lost recent changes, which may include a lock of this version; nothing was deleted. The operator should run \
                 `keepstone recover`."
            ),
        })
    }

    /// `refusal`, with the reason added if only the lag of cluster time keeps the version locked. After a stop that can last for hours, and
    /// the client sees a retention whose date has passed.
    pub(super) async fn explain_late_lock(&self, refusal: S3Error, bucket: &str, key: &str, named: Option<RequestedVersion>) -> S3Error {
        if refusal.message() != Some(error::LOCKED) {
            return refusal;
        }
        let deadline = now() + REPLY_TIMEOUT;
        let fetch = |bucket: BucketRef| async move {
            let version = named.map(|named| named.within(bucket.id));
            self.fetch_version(&bucket, key, version, deadline).await
        };
        let Ok((_, ((found, _), _))) = self.in_bucket(bucket, deadline, fetch).await else { return refusal };
        let Lock { retention, hold } = found.extra.lock;
        if hold == Some(true) || retention.is_none_or(|retention| retention.until_ms > wall_ms()) {
            return refusal;
        }
        let mut explained = refusal;
        explained.set_message(format!(
            "{} Its retention has ended by this node's clock, but the store's cluster time has not reached that date yet. Cluster time lags \
             by some seconds, and by more after a stop. Try again later; if this lasts, the operator should run `keepstone status`.",
            error::LOCKED
        ));
        explained
    }

    pub(super) async fn get_object_retention(
        &self,
        req: S3Request<GetObjectRetentionInput>,
    ) -> S3Result<S3Response<GetObjectRetentionOutput>> {
        let input = req.input;
        let found = self.read_lock(&input.bucket, &input.key, input.version_id.as_deref()).await?;
        let found = found.retention.ok_or_else(|| never_set(&input.bucket))?;
        let mode = Some(ObjectLockRetentionMode::from_static(lock::mode_name(found.mode)));
        let retention = Some(ObjectLockRetention { mode, retain_until_date: Some(lock::date(found.until_ms)) });
        Ok(S3Response::new(GetObjectRetentionOutput { retention }))
    }

    pub(super) async fn get_object_legal_hold(
        &self,
        req: S3Request<GetObjectLegalHoldInput>,
    ) -> S3Result<S3Response<GetObjectLegalHoldOutput>> {
        let input = req.input;
        let found = self.read_lock(&input.bucket, &input.key, input.version_id.as_deref()).await?;
        let on = found.hold.ok_or_else(|| never_set(&input.bucket))?;
        let status = Some(ObjectLockLegalHoldStatus::from_static(lock::hold_name(on)));
        Ok(S3Response::new(GetObjectLegalHoldOutput { legal_hold: Some(ObjectLockLegalHold { status }) }))
    }

    async fn read_lock(&self, bucket: &str, key: &str, id: Option<&str>) -> S3Result<Lock> {
        check_key(key)?;
        self.check_lock_enabled(bucket).await?;
        Ok(self.read_record(bucket, key, version::named(id)?).await?.extra.lock)
    }

    /// Object lock is never turned off, so only a "no" of the cache is doubted.
    async fn check_lock_enabled(&self, bucket: &str) -> S3Result<()> {
        if self.bucket_access(bucket, now() + REPLY_TIMEOUT).await?.access.lock.is_some()
            || self.present_access(bucket, now() + REPLY_TIMEOUT).await?.access.lock.is_some()
        {
            return Ok(());
        }
        Err(error::of_metadata(metadata::Error::LockNotEnabled))
    }

    pub(super) async fn put_object_retention(
        &self,
        req: S3Request<PutObjectRetentionInput>,
    ) -> S3Result<S3Response<PutObjectRetentionOutput>> {
        let S3Request { input, headers, .. } = req;
        let stated = input.retention.clone().unwrap_or_default();
        self.permit.learn(LateValues::of_lock(stated.mode.as_ref().map(|mode| mode.as_str()), stated.retain_until_date.as_ref(), None));
        let change = LockChange::Retention(lock::of_retention(input.retention, wall_ms())?);
        let terms = self.terms_of_bypass(&input.bucket, &input.key, &headers).await?;
        let headers = self.set_lock(&input.bucket, &input.key, input.version_id.as_deref(), change, terms).await?;
        Ok(S3Response::with_headers(PutObjectRetentionOutput::default(), headers))
    }

    pub(super) async fn put_object_legal_hold(
        &self,
        req: S3Request<PutObjectLegalHoldInput>,
    ) -> S3Result<S3Response<PutObjectLegalHoldOutput>> {
        let input = req.input;
        self.permit.learn(LateValues::of_lock(None, None, input.legal_hold.as_ref().and_then(|hold| Some(hold.status.as_ref()?.as_str()))));
        let change = LockChange::Hold(lock::of_hold(input.legal_hold)?);
        let headers = self.set_lock(&input.bucket, &input.key, input.version_id.as_deref(), change, Terms::default()).await?;
        Ok(S3Response::with_headers(PutObjectLegalHoldOutput::default(), headers))
    }

    /// Returns the headers of the reply.
    async fn set_lock(&self, bucket: &str, key: &str, id: Option<&str>, change: LockChange, terms: Terms) -> S3Result<HeaderMap> {
        self.check_lock_enabled(bucket).await?;
        let set = |metadata: Client, bucket: BucketRef, version, deadline| async move {
            metadata.set_lock(&bucket, key, version, change, deadline).await
        };
        let named = version::named(id)?;
        let (id, mut headers) = match self.change_version(bucket, key, named, terms, set).await {
            Ok(changed) => changed,
            Err(error) => return Err(Box::pin(self.explain_late_lock(error, bucket, key, named)).await),
        };
        headers.extend(version::headers(false, id.as_deref()));
        Ok(headers)
    }

    /// The terms of a new version or upload, with the lock and the ACL that its headers ask for.
    pub(super) async fn terms_of_new(&self, bucket: &str, headers: &HeaderMap) -> S3Result<Terms> {
        let lock = self.lock_of_request(headers)?;
        if lock != Lock::default() {
            // The partition would refuse it too, but only after the whole body was received.
            self.check_lock_enabled(bucket).await?;
        }
        let class = super::class::of_new(headers)?;
        Ok(Terms { extra: Extra { lock, class, acl: self.acl_of_new(bucket, headers).await?, ..Extra::default() }, ..Terms::default() })
    }

    /// The terms of a request that may ask to bypass Governance retention.
    pub(super) async fn terms_of_bypass(&self, bucket: &str, key: &str, headers: &HeaderMap) -> S3Result<Terms> {
        Ok(Terms { bypass: lock::asks_bypass(headers) && self.may_bypass(bucket, key).await?, ..Terms::default() })
    }

    async fn may_bypass(&self, bucket: &str, key: &str) -> S3Result<bool> {
        let view = self.bucket_access(bucket, now() + REPLY_TIMEOUT).await?;
        self.permit.rely_on(&view);
        Ok(self.permit.allows(&view, Action::BypassGovernanceRetention, key, None))
    }
}

fn never_set(bucket: &str) -> S3Error {
    not_set(bucket, "NoSuchObjectLockConfiguration", "The specified object does not have a ObjectLock configuration")
}
