//! PutBucketWebsite, GetBucketWebsite, DeleteBucketWebsite, and the redirect of a new object.

use super::{Operations, REPLY_TIMEOUT};
use crate::documents::xml_text;
use crate::error;
use crate::error::details;
use crate::website::configuration::Website;
use crate::website::object_redirect;
use control::AccessPart;
use protocol::record::Headers;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

impl Operations {
    pub(super) async fn put_bucket_website(&self, req: S3Request<PutBucketWebsiteInput>) -> S3Result<S3Response<PutBucketWebsiteOutput>> {
        self.set_website(&req.input.bucket, Some(Website::encode(req.input.website_configuration)?)).await?;
        Ok(S3Response::new(PutBucketWebsiteOutput::default()))
    }

    pub(super) async fn delete_bucket_website(
        &self,
        req: S3Request<DeleteBucketWebsiteInput>,
    ) -> S3Result<S3Response<DeleteBucketWebsiteOutput>> {
        self.set_website(&req.input.bucket, None).await?;
        Ok(S3Response::new(DeleteBucketWebsiteOutput::default()))
    }

    pub(super) async fn get_bucket_website(&self, req: S3Request<GetBucketWebsiteInput>) -> S3Result<S3Response<GetBucketWebsiteOutput>> {
        match &self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?.access.website {
            Some(stored) => Ok(S3Response::new(xml_text::fit_element(Website::decode(stored)?.into_document()))),
            None => Err(details::with(error::no_such_website(), &[("BucketName", &req.input.bucket)])),
        }
    }

    async fn set_website(&self, name: &str, stored: Option<Vec<u8>>) -> S3Result<()> {
        let view = self.present_access(name, now() + REPLY_TIMEOUT).await?;
        if view.access.website == stored {
            return Ok(());
        }
        self.set_access(&view, AccessPart::Website(stored)).await
    }
}

/// `content` with the redirect that the request asks for. As in S3, a copy never inherits that of its source.
pub(super) fn with_redirect(mut content: Headers, location: Option<String>) -> S3Result<Headers> {
    object_redirect::set(&mut content, location.filter(|location| !location.is_empty()))?;
    Ok(content)
}
