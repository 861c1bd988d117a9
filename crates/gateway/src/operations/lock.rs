//! Object lock: the configuration of a bucket, and the retention and legal hold of a version.

use super::{Operations, soon};
use crate::{lock, version};
use http::HeaderMap;
use metadata::{BucketRef, Client, Extra, Lock, LockChange, Terms};
use runtime::time::wall_ms;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

impl Operations {
    pub(super) async fn put_object_retention(
        &self,
        req: S3Request<PutObjectRetentionInput>,
    ) -> S3Result<S3Response<PutObjectRetentionOutput>> {
        let S3Request { input, headers, .. } = req;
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
        let change = LockChange::Hold(lock::of_hold(input.legal_hold)?);
        let headers = self.set_lock(&input.bucket, &input.key, input.version_id.as_deref(), change, Terms::default()).await?;
        Ok(S3Response::with_headers(PutObjectLegalHoldOutput::default(), headers))
    }

    /// Returns the headers of the reply.
    async fn set_lock(&self, bucket: &str, key: &str, id: Option<&str>, change: LockChange, terms: Terms) -> S3Result<HeaderMap> {
        let set = |metadata: Client, bucket: BucketRef, version, deadline| async move {
            metadata.set_lock(&bucket, key, version, change, deadline).await
        };
        let (id, mut headers) = self.change_version(bucket, key, version::named(id)?, terms, set).await?;
        headers.extend(version::headers(false, id.as_deref()));
        Ok(headers)
    }

    /// The terms of a new version or upload, with the lock that its headers ask for.
    pub(super) async fn terms_of_new(&self, bucket: &str, headers: &HeaderMap) -> S3Result<Terms> {
        let lock = lock::of_headers(headers, wall_ms())?;
        if lock != Lock::default() {
            self.bucket(bucket, soon()).await?;
        }
        Ok(Terms { extra: Extra { lock, ..Extra::default() }, ..Terms::default() })
    }

    /// The terms of a request that may ask to bypass Governance retention.
    pub(super) async fn terms_of_bypass(&self, bucket: &str, key: &str, headers: &HeaderMap) -> S3Result<Terms> {
        Ok(Terms { bypass: lock::asks_bypass(headers) && self.may_bypass(bucket, key).await?, ..Terms::default() })
    }

    async fn may_bypass(&self, _bucket: &str, _key: &str) -> S3Result<bool> {
        Ok(false)
    }

    /// What GET and HEAD show of a lock.
    pub(super) async fn lock_headers(&self, _bucket: &str, _key: &str, lock: Lock) -> S3Result<HeaderMap> {
        Ok(lock::headers(lock))
    }
}
