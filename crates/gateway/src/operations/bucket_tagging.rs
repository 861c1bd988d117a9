//! Bucket tags: PutBucketTagging, GetBucketTagging, DeleteBucketTagging. They are stored in the root group and affect nothing.

use super::{Operations, soon};
use crate::{error, tags};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn put_bucket_tagging(&self, req: S3Request<PutBucketTaggingInput>) -> S3Result<S3Response<PutBucketTaggingOutput>> {
        let input = req.input;
        let tags = tags::of_bucket(input.tagging.tag_set)?;
        let bucket = self.present_bucket(&input.bucket, soon()).await?;
        self.cluster.placement.bound_to(bucket.id).set_bucket_tags(&bucket.name, tags, soon()).await.map_err(error::of_placement)?;
        Ok(S3Response::new(PutBucketTaggingOutput::default()))
    }

    pub(super) async fn delete_bucket_tagging(
        &self,
        req: S3Request<DeleteBucketTaggingInput>,
    ) -> S3Result<S3Response<DeleteBucketTaggingOutput>> {
        let bucket = self.present_bucket(&req.input.bucket, soon()).await?;
        self.cluster.placement.bound_to(bucket.id).set_bucket_tags(&bucket.name, Vec::new(), soon()).await.map_err(error::of_placement)?;
        Ok(S3Response::new(DeleteBucketTaggingOutput::default()))
    }

    pub(super) async fn get_bucket_tagging(&self, req: S3Request<GetBucketTaggingInput>) -> S3Result<S3Response<GetBucketTaggingOutput>> {
        let bucket = self.present_bucket(&req.input.bucket, soon()).await?;
        let tags = self.cluster.placement.bucket_tags(&req.input.bucket, soon()).await.map_err(error::of_placement)?;
        // The tags were read by name. They are this incarnation's only if it still stands.
        if self.present_bucket(&bucket.name, soon()).await?.id != bucket.id {
            return Err(error::no_such_bucket());
        }
        if tags.is_empty() {
            return Err(s3_error!(NoSuchTagSet, "The TagSet does not exist"));
        }
        let tag_set = tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect();
        Ok(S3Response::new(GetBucketTaggingOutput { tag_set }))
    }
}
