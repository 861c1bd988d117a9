//! Versioning of a bucket: PutBucketVersioning, GetBucketVersioning.

use super::{Operations, REPLY_TIMEOUT, not_implemented};
use crate::error::details::malformed;
use protocol::Versioning;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn put_bucket_versioning(
        &self,
        req: S3Request<PutBucketVersioningInput>,
    ) -> S3Result<S3Response<PutBucketVersioningOutput>> {
        let input = req.input;
        let configuration = input.versioning_configuration;
        match configuration.mfa_delete.as_ref().map(MFADelete::as_str) {
            None | Some(MFADelete::DISABLED) => {}
            Some(MFADelete::ENABLED) => return Err(not_implemented("MfaDelete")),
            Some(_) => return Err(malformed("MfaDelete must be Enabled or Disabled")),
        }
        let versioning = match configuration.status.as_ref().map(BucketVersioningStatus::as_str) {
            Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
            Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
            Some(_) => return Err(malformed("Status must be Enabled or Suspended")),
            None => {
                return Err(s3_error!(
                    IllegalVersioningConfigurationException,
                    "The Versioning element must be specified, with the Status Enabled or Suspended."
                ));
            }
        };
        match self.buckets.set_versioning(&*self.present_bucket(&input.bucket, now() + REPLY_TIMEOUT).await?, Some(versioning)).await {
            // Terraform goes on destroying a bucket only on this text.
            Err(error) if error.message() == crate::error::of_metadata(metadata::Error::LockNeedsVersioning).message() => Err(s3_error!(
                InvalidBucketState,
                "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed."
            )),
            set => set.map(|_| S3Response::new(PutBucketVersioningOutput::default())),
        }
    }

    pub(super) async fn get_bucket_versioning(
        &self,
        req: S3Request<GetBucketVersioningInput>,
    ) -> S3Result<S3Response<GetBucketVersioningOutput>> {
        let name = req.input.bucket;
        let bucket = self.present_bucket(&name, now() + REPLY_TIMEOUT).await?;
        let versioning = match bucket.setting {
            None => bucket.versioning,
            // Some partitions may have it and others not: neither answer would be true before all have it.
            Some(_) => self.buckets.set_versioning(&bucket, None).await?,
        };
        let status = match versioning {
            Versioning::Unversioned => None,
            Versioning::Enabled => Some(BucketVersioningStatus::from_static(BucketVersioningStatus::ENABLED)),
            Versioning::Suspended => Some(BucketVersioningStatus::from_static(BucketVersioningStatus::SUSPENDED)),
        };
        let output = GetBucketVersioningOutput { status, ..GetBucketVersioningOutput::default() };
        Ok(S3Response::with_headers(output, self.answer_probe(&name).await?))
    }
}
