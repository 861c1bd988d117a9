//! A bucket's default encryption: Put, Get, Delete.
//!
//! Always holds: once a default is acknowledged, every partition refuses new plain versions and uploads, whatever a gateway has cached.

use super::unset::not_set;
use super::{Operations, soon};
use crate::encryption::headers::{self, AES256, KMS};
use placement::AccessPart;
use protocol::encryption::BucketEncryption;
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn put_bucket_encryption(
        &self,
        req: S3Request<PutBucketEncryptionInput>,
    ) -> S3Result<S3Response<PutBucketEncryptionOutput>> {
        let bucket = self.present_bucket(&req.input.bucket, soon()).await?;
        let default = read_rules(&req.input.server_side_encryption_configuration.rules)?;
        self.buckets.spread(&bucket.name, bucket.id, AccessPart::Encryption(Some(default))).await?;
        Ok(S3Response::new(PutBucketEncryptionOutput::default()))
    }

    pub(super) async fn get_bucket_encryption(
        &self,
        req: S3Request<GetBucketEncryptionInput>,
    ) -> S3Result<S3Response<GetBucketEncryptionOutput>> {
        let view = self.present_access(&req.input.bucket, soon()).await?;
        self.buckets.finish_spreading(view.clone()).await?;
        let Some(default) = &view.access.encryption else {
            let message = "The server side encryption configuration was not found";
            return Err(not_set(&req.input.bucket, "ServerSideEncryptionConfigurationNotFoundError", message));
        };
        let sse_algorithm = ServerSideEncryption::from_static(if default.kms { KMS } else { AES256 });
        let applied = ServerSideEncryptionByDefault { sse_algorithm, kms_master_key_id: default.key_id.clone() };
        let rule = ServerSideEncryptionRule {
            apply_server_side_encryption_by_default: Some(applied),
            bucket_key_enabled: Some(default.bucket_key),
        };
        let configuration = ServerSideEncryptionConfiguration { rules: vec![rule] };
        Ok(S3Response::new(GetBucketEncryptionOutput { server_side_encryption_configuration: Some(configuration) }))
    }

    pub(super) async fn delete_bucket_encryption(
        &self,
        req: S3Request<DeleteBucketEncryptionInput>,
    ) -> S3Result<S3Response<DeleteBucketEncryptionOutput>> {
        let view = self.present_access(&req.input.bucket, soon()).await?;
        if view.access.encryption.is_some() || view.access.spreading {
            self.buckets.spread(&view.bucket.name, view.bucket.id, AccessPart::Encryption(None)).await?;
        }
        Ok(S3Response::new(DeleteBucketEncryptionOutput::default()))
    }
}

/// As in S3, the key need not exist yet.
fn read_rules(rules: &[ServerSideEncryptionRule]) -> S3Result<BucketEncryption> {
    let malformed = || s3_error!(MalformedXML, "The XML you provided was not well-formed or did not validate against our published schema");
    let [rule] = rules else { return Err(malformed()) };
    let applied = rule.apply_server_side_encryption_by_default.as_ref().ok_or_else(malformed)?;
    let kms = headers::is_kms(applied.sse_algorithm.as_str());
    let kms = kms.map_err(|error| if *error.code() == S3ErrorCode::NotImplemented { error } else { malformed() })?;
    let key_id = applied.kms_master_key_id.clone().filter(|id| !id.is_empty());
    if key_id.is_some() && !kms {
        let message = "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms";
        return Err(headers::invalid("ApplyServerSideEncryptionByDefault", message));
    }
    headers::key_name(key_id.as_deref())?;
    Ok(BucketEncryption { kms, key_id, bucket_key: rule.bucket_key_enabled.unwrap_or(false) })
}
