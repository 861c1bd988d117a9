//! Object tags: PutObjectTagging, GetObjectTagging, DeleteObjectTagging.
//!
//! The partition chooses the version and changes its tags in one command. A concurrent write comes before or after that command, and is
//! never undone by it.

use super::{Operations, ResolvedVersion, check_key, not_on_a_marker};
use crate::documents::tags;
use crate::permission::LateValues;
use crate::values::revision;
use crate::values::version::{self, RequestedVersion};
use http::{HeaderMap, StatusCode};
use metadata::{BucketRef, Client, Terms, Time};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

impl Operations {
    pub(super) async fn put_object_tagging(&self, req: S3Request<PutObjectTaggingInput>) -> S3Result<S3Response<PutObjectTaggingOutput>> {
        let input = req.input;
        let named = version::named(input.version_id.as_deref())?;
        let tags = tags::of_document(input.tagging.tag_set)?;
        self.permit.learn(LateValues { tags: tags.clone(), ..LateValues::default() });
        let (version_id, headers) = match self.permit.replica() {
            Some(_) => self.merge_replica(&input.bucket, &input.key, named, &tags, &req.headers).await?,
            None => self.set_tags(&input.bucket, &input.key, named, tags).await?,
        };
        Ok(S3Response::with_headers(PutObjectTaggingOutput { version_id }, headers))
    }

    pub(super) async fn delete_object_tagging(
        &self,
        req: S3Request<DeleteObjectTaggingInput>,
    ) -> S3Result<S3Response<DeleteObjectTaggingOutput>> {
        let input = req.input;
        let named = version::named(input.version_id.as_deref())?;
        let (version_id, headers) = self.set_tags(&input.bucket, &input.key, named, Vec::new()).await?;
        let mut response = S3Response::with_status(DeleteObjectTaggingOutput { version_id }, StatusCode::NO_CONTENT);
        response.headers = headers;
        Ok(response)
    }

    pub(super) async fn get_object_tagging(&self, req: S3Request<GetObjectTaggingInput>) -> S3Result<S3Response<GetObjectTaggingOutput>> {
        let input = req.input;
        check_key(&input.key)?;
        let named = version::named(input.version_id.as_deref())?;
        let ResolvedVersion { record, seen, version, .. } =
            self.read_record(&input.bucket, &input.key, named).await.map_err(not_on_a_marker)?;
        let tag_set = record.tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect();
        Ok(S3Response::with_headers(GetObjectTaggingOutput { tag_set, version_id: version }, revision::headers(seen)))
    }

    /// Returns the id of the tagged version, if clients see one, and the other headers of the reply.
    async fn set_tags(
        &self,
        bucket: &str,
        key: &str,
        named: Option<RequestedVersion>,
        tags: Vec<(String, String)>,
    ) -> S3Result<(Option<String>, HeaderMap)> {
        let clock_ms = runtime::time::wall_ms();
        self.check_own_time(bucket, clock_ms).await?;
        check_key(key)?;
        let _reserved = Box::pin(self.reserve_tags(bucket, key, named, &tags)).await?;
        let tags = &tags;
        let set = |metadata: Client, bucket: BucketRef, version, deadline| async move {
            metadata.set_tags(&bucket, key, version, tags.clone(), deadline).await
        };
        // In a ranked bucket the clock orders this change against those in other clusters.
        let time = Some(Time { cluster_ms: 0, clock_ms });
        self.change_version(bucket, key, named, Terms { time, ..Terms::default() }, set).await
    }
}

/// How many tags the object has, for GET and HEAD; nothing if it has none.
pub(super) fn count(tags: &[(String, String)]) -> HeaderMap {
    let name = http::HeaderName::from_static("x-amz-tagging-count");
    HeaderMap::from_iter((!tags.is_empty()).then(|| (name, http::HeaderValue::from(tags.len()))))
}
