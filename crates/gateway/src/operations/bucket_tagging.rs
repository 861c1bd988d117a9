//! Bucket tags: PutBucketTagging, GetBucketTagging, DeleteBucketTagging, and the tag calls of S3 Control, which arrive as the first two.
//! Tags are stored in the root group and affect nothing.

use super::{Operations, REPLY_TIMEOUT};
use crate::documents::supplement::Supplement;
use crate::documents::tags;
use crate::error;
use access::AccountId;
use protocol::limits::BUCKET_TAGS_MAX;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn put_bucket_tagging(&self, req: S3Request<PutBucketTaggingInput>) -> S3Result<S3Response<PutBucketTaggingOutput>> {
        let input = req.input;
        if let Some(call) = control_call(&req.extensions) {
            return self.change_bucket_tags(&input.bucket, call).await.map(|()| S3Response::new(PutBucketTaggingOutput::default()));
        }
        let tags = tags::of_bucket(input.tagging.tag_set)?;
        let bucket = self.present_bucket(&input.bucket, now() + REPLY_TIMEOUT).await?;
        self.cluster
            .control
            .bound_to(bucket.id)
            .set_bucket_tags(&bucket.name, tags, now() + REPLY_TIMEOUT)
            .await
            .map_err(error::of_control)?;
        Ok(S3Response::new(PutBucketTaggingOutput::default()))
    }

    pub(super) async fn delete_bucket_tagging(
        &self,
        req: S3Request<DeleteBucketTaggingInput>,
    ) -> S3Result<S3Response<DeleteBucketTaggingOutput>> {
        let bucket = self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        self.cluster
            .control
            .bound_to(bucket.id)
            .set_bucket_tags(&bucket.name, Vec::new(), now() + REPLY_TIMEOUT)
            .await
            .map_err(error::of_control)?;
        Ok(S3Response::new(DeleteBucketTaggingOutput::default()))
    }

    pub(super) async fn get_bucket_tagging(&self, req: S3Request<GetBucketTaggingInput>) -> S3Result<S3Response<GetBucketTaggingOutput>> {
        let bucket = self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let call = control_call(&req.extensions);
        if let Some(call) = call {
            self.check_account_id(call, &bucket)?;
        }
        let tags = self.cluster.control.bucket_tags(&req.input.bucket, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        // The tags were read by name. They are this incarnation's only if it still stands.
        if self.present_bucket(&bucket.name, now() + REPLY_TIMEOUT).await?.id != bucket.id {
            return Err(error::no_such_bucket());
        }
        if tags.is_empty() && call.is_none() {
            return Err(s3_error!(NoSuchTagSet, "The TagSet does not exist"));
        }
        let tag_set = tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect();
        Ok(S3Response::new(GetBucketTaggingOutput { tag_set }))
    }

    /// TagResource and UntagResource.
    async fn change_bucket_tags(&self, name: &str, call: &Supplement) -> S3Result<()> {
        let added = tags::of_bucket(call.tags.clone())?;
        let bucket = self.present_bucket(name, now() + REPLY_TIMEOUT).await?;
        self.check_account_id(call, &bucket)?;
        let changed = self.cluster.control.change_bucket_tags(name, bucket.id, added, call.tag_keys.clone(), now() + REPLY_TIMEOUT).await;
        changed.map_err(|error| match error {
            refused if refused.reason() == Some(control::Reason::TooManyTags) => tags::too_many("Bucket", BUCKET_TAGS_MAX),
            other => error::of_control(other),
        })
    }

    fn check_account_id(&self, call: &Supplement, bucket: &control::Bucket) -> S3Result<()> {
        match call.account_id.as_deref().and_then(AccountId::parse) {
            Some(named) if named == AccountId::of_bucket_owner(&bucket.owner) || Some(named) == self.permit.account() => Ok(()),
            _ => Err(s3_error!(AccessDenied, "x-amz-account-id must be the account of the caller or of the bucket.")),
        }
    }
}

fn control_call(extensions: &http::Extensions) -> Option<&Supplement> {
    extensions.get::<Supplement>().filter(|supplement| supplement.account_id.is_some())
}
