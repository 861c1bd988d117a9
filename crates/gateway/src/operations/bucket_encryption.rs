//! A bucket's default encryption: Put, Get, Delete.
//!
//! Always holds: once a default is acknowledged, every partition refuses new plain versions and uploads, whatever a gateway has cached.

use super::unset::not_set;
use super::{Operations, REPLY_TIMEOUT};
use crate::documents::xml_text;
use crate::encryption::blocked;
use crate::encryption::headers::{self, AES256, KMS};
use crate::error::details::malformed;
use control::AccessPart;
use protocol::encryption::BucketEncryption;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result};

impl Operations {
    pub(super) async fn put_bucket_encryption(
        &self,
        req: S3Request<PutBucketEncryptionInput>,
    ) -> S3Result<S3Response<PutBucketEncryptionOutput>> {
        let bucket = self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let [rule] = &req.input.server_side_encryption_configuration.rules[..] else {
            return Err(malformed("there must be exactly one Rule"));
        };
        let types = rule.blocked_encryption_types.iter().filter_map(|blocked| blocked.encryption_type.as_ref()).flatten();
        let types: Vec<String> = types.map(|blocked| blocked.as_str().to_owned()).collect();
        let default = blocked::join(read_rule(rule, !types.is_empty())?, &types)?;
        self.buckets.spread(&bucket.name, bucket.id, AccessPart::Encryption(Some(default))).await?;
        Ok(S3Response::new(PutBucketEncryptionOutput::default()))
    }

    pub(super) async fn get_bucket_encryption(
        &self,
        req: S3Request<GetBucketEncryptionInput>,
    ) -> S3Result<S3Response<GetBucketEncryptionOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        self.buckets.finish_spreading(view.clone()).await?;
        let Some((default, blocked)) = view.access.encryption.as_ref().map(blocked::split) else {
            let message = "The server side encryption configuration was not found";
            return Err(not_set(&req.input.bucket, "ServerSideEncryptionConfigurationNotFoundError", message));
        };
        let sse_algorithm = ServerSideEncryption::from_static(if default.kms { KMS } else { AES256 });
        let applied = ServerSideEncryptionByDefault { sse_algorithm, kms_master_key_id: default.key_id.as_deref().map(xml_text::fit) };
        let rule = ServerSideEncryptionRule {
            apply_server_side_encryption_by_default: Some(applied),
            blocked_encryption_types: blocked
                .map(|name| BlockedEncryptionTypes { encryption_type: Some(vec![EncryptionType::from_static(name)]) }),
            bucket_key_enabled: Some(default.bucket_key),
        };
        let configuration = ServerSideEncryptionConfiguration { rules: vec![rule] };
        Ok(S3Response::new(GetBucketEncryptionOutput { server_side_encryption_configuration: Some(configuration) }))
    }

    pub(super) async fn delete_bucket_encryption(
        &self,
        req: S3Request<DeleteBucketEncryptionInput>,
    ) -> S3Result<S3Response<DeleteBucketEncryptionOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        if view.access.encryption.is_some() || view.access.spreading {
            self.buckets.spread(&view.bucket.name, view.bucket.id, AccessPart::Encryption(None)).await?;
        }
        Ok(S3Response::new(DeleteBucketEncryptionOutput::default()))
    }
}

/// As in S3, the key need not exist yet, and a rule that has only blocked types means SSE-S3.
fn read_rule(rule: &ServerSideEncryptionRule, has_blocked_types: bool) -> S3Result<BucketEncryption> {
    let bucket_key = rule.bucket_key_enabled.unwrap_or(false);
    let applied = match &rule.apply_server_side_encryption_by_default {
        Some(applied) => applied,
        None if has_blocked_types => return Ok(BucketEncryption { kms: false, key_id: None, bucket_key }),
        None => return Err(malformed("the Rule needs ApplyServerSideEncryptionByDefault or BlockedEncryptionTypes")),
    };
    let unknown = || malformed("SSEAlgorithm must be AES256 or aws:kms");
    let kms = headers::is_kms(applied.sse_algorithm.as_str());
    let kms = kms.map_err(|error| if *error.code() == S3ErrorCode::NotImplemented { error } else { unknown() })?;
    let key_id = applied.kms_master_key_id.clone().filter(|id| !id.is_empty());
    if key_id.is_some() && !kms {
        let message = "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms";
        return Err(headers::invalid("ApplyServerSideEncryptionByDefault", message));
    }
    headers::key_name(key_id.as_deref())?;
    Ok(BucketEncryption { kms, key_id, bucket_key })
}
