//! Lifecycle of a bucket: PutBucketLifecycleConfiguration, GetBucketLifecycleConfiguration, DeleteBucketLifecycle.
//!
//! After a DeleteBucketLifecycle that was acknowledged nothing expires any more.

use super::{Operations, REPLY_TIMEOUT};
use crate::documents::lifecycle;
use crate::documents::xml_text;
use crate::error;
use protocol::Lifecycle;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn put_bucket_lifecycle_configuration(
        &self,
        req: S3Request<PutBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketLifecycleConfigurationOutput>> {
        let input = req.input;
        let rules = input.lifecycle_configuration.map(|configuration| configuration.rules).unwrap_or_default();
        let mut lifecycle = lifecycle::of_document(rules, self.day_ms, || format!("{:016x}", runtime::entropy::u64()))?;
        lifecycle::keep_minimum(&mut lifecycle, input.transition_default_minimum_object_size.as_ref());
        let bucket = self.present_bucket(&input.bucket, now() + REPLY_TIMEOUT).await?;
        let mut set = self.buckets.set_lifecycle(&bucket, Some(lifecycle)).await?;
        let transition_default_minimum_object_size = Some(lifecycle::take_minimum(&mut set));
        Ok(S3Response::new(PutBucketLifecycleConfigurationOutput { transition_default_minimum_object_size }))
    }

    pub(super) async fn delete_bucket_lifecycle(
        &self,
        req: S3Request<DeleteBucketLifecycleInput>,
    ) -> S3Result<S3Response<DeleteBucketLifecycleOutput>> {
        self.buckets
            .set_lifecycle(&*self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?, Some(Lifecycle::default()))
            .await?;
        Ok(S3Response::new(DeleteBucketLifecycleOutput::default()))
    }

    pub(super) async fn get_bucket_lifecycle_configuration(
        &self,
        req: S3Request<GetBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketLifecycleConfigurationOutput>> {
        let name = req.input.bucket;
        let bucket = self.present_bucket(&name, now() + REPLY_TIMEOUT).await?;
        let known = self.cluster.control.bucket_lifecycle(&name, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        if known.bucket.id != bucket.id {
            return Err(error::no_such_bucket());
        }
        let mut lifecycle = match known.setting {
            None => known.set,
            // Some partitions may have it and others not: neither answer would be true before all have it.
            Some(_) => self.buckets.set_lifecycle(&bucket, None).await?,
        };
        if lifecycle.rules.is_empty() {
            return Err(s3_error!(NoSuchLifecycleConfiguration, "The lifecycle configuration does not exist"));
        }
        let transition_default_minimum_object_size = Some(lifecycle::take_minimum(&mut lifecycle));
        let rules = Some(lifecycle::to_document(lifecycle).into_iter().map(xml_text::fit_element).collect());
        Ok(S3Response::new(GetBucketLifecycleConfigurationOutput { rules, transition_default_minimum_object_size }))
    }
}
