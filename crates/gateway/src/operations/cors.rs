//! PutBucketCors, GetBucketCors, DeleteBucketCors. The rules are a part of the bucket's access row in the root group.

use super::{Operations, REPLY_TIMEOUT};
use crate::cors::rules::{self, Rule};
use crate::documents::xml_text;
use crate::error::details;
use control::AccessPart;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn put_bucket_cors(&self, req: S3Request<PutBucketCorsInput>) -> S3Result<S3Response<PutBucketCorsOutput>> {
        self.set_cors(&req.input.bucket, Some(rules::encode(&req.input.cors_configuration.cors_rules)?)).await?;
        Ok(S3Response::new(PutBucketCorsOutput::default()))
    }

    pub(super) async fn delete_bucket_cors(&self, req: S3Request<DeleteBucketCorsInput>) -> S3Result<S3Response<DeleteBucketCorsOutput>> {
        self.set_cors(&req.input.bucket, None).await?;
        Ok(S3Response::new(DeleteBucketCorsOutput::default()))
    }

    pub(super) async fn get_bucket_cors(&self, req: S3Request<GetBucketCorsInput>) -> S3Result<S3Response<GetBucketCorsOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let Some(stored) = &view.access.cors else {
            let error = s3_error!(NoSuchCORSConfiguration, "The CORS configuration does not exist");
            return Err(details::with(error, &[("BucketName", &req.input.bucket)]));
        };
        let cors_rules = Some(rules::decode(stored)?.iter().map(Rule::to_document).collect());
        Ok(S3Response::new(xml_text::fit_element(GetBucketCorsOutput { cors_rules })))
    }

    async fn set_cors(&self, name: &str, stored: Option<Vec<u8>>) -> S3Result<()> {
        let view = self.present_access(name, now() + REPLY_TIMEOUT).await?;
        if view.access.cors == stored {
            return Ok(());
        }
        self.set_access(&view, AccessPart::Cors(stored)).await
    }
}
