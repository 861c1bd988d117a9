//! ACLs of buckets and objects. There is one ACL, and it is not stored: the owner has full control. Setting it again succeeds.

use super::{OWNER, Operations, check_key, not_implemented, soon};
use crate::version;
use http::HeaderMap;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn get_bucket_acl(&self, req: S3Request<GetBucketAclInput>) -> S3Result<S3Response<GetBucketAclOutput>> {
        self.present_bucket(&req.input.bucket, soon()).await?;
        let AccessControlPolicy { grants, owner } = private();
        Ok(S3Response::new(GetBucketAclOutput { grants, owner }))
    }

    pub(super) async fn put_bucket_acl(&self, req: S3Request<PutBucketAclInput>) -> S3Result<S3Response<PutBucketAclOutput>> {
        let input = req.input;
        self.present_bucket(&input.bucket, soon()).await?;
        check_private(input.acl.as_ref().map(BucketCannedACL::as_str), input.access_control_policy)?;
        Ok(S3Response::new(PutBucketAclOutput::default()))
    }

    pub(super) async fn get_object_acl(&self, req: S3Request<GetObjectAclInput>) -> S3Result<S3Response<GetObjectAclOutput>> {
        let input = req.input;
        let headers = self.present_version(&input.bucket, &input.key, input.version_id.as_deref()).await?;
        let AccessControlPolicy { grants, owner } = private();
        Ok(S3Response::with_headers(GetObjectAclOutput { grants, owner, request_charged: None }, headers))
    }

    pub(super) async fn put_object_acl(&self, req: S3Request<PutObjectAclInput>) -> S3Result<S3Response<PutObjectAclOutput>> {
        let input = req.input;
        let headers = self.present_version(&input.bucket, &input.key, input.version_id.as_deref()).await?;
        check_private(input.acl.as_ref().map(ObjectCannedACL::as_str), input.access_control_policy)?;
        Ok(S3Response::with_headers(PutObjectAclOutput::default(), headers))
    }

    /// The header that names the version. Fails as a GET of it would.
    async fn present_version(&self, bucket: &str, key: &str, version_id: Option<&str>) -> S3Result<HeaderMap> {
        check_key(key)?;
        let found = self.read_record(bucket, key, version::named(version_id)?).await?;
        Ok(version::headers(false, found.version.as_deref()))
    }
}

fn private() -> AccessControlPolicy {
    let name = || Some(OWNER.to_owned());
    let type_ = Type::from_static(Type::CANONICAL_USER);
    let grantee = Grantee { type_, id: name(), display_name: name(), email_address: None, uri: None };
    let grant = Grant { grantee: Some(grantee), permission: Some(Permission::from_static(Permission::FULL_CONTROL)) };
    AccessControlPolicy { grants: Some(vec![grant]), owner: Some(Owner { id: name(), display_name: name() }) }
}

/// Fails unless the request asks for [`private`], by either a canned ACL or a document.
fn check_private(canned: Option<&str>, document: Option<AccessControlPolicy>) -> S3Result<()> {
    match (canned, document) {
        (None, None) => Err(s3_error!(MissingSecurityHeader, "The request needs the header x-amz-acl or an AccessControlPolicy document.")),
        (Some(_), Some(_)) => Err(s3_error!(UnexpectedContent, "Send the header x-amz-acl or a document, not both.")),
        (Some(ObjectCannedACL::PRIVATE | ObjectCannedACL::BUCKET_OWNER_FULL_CONTROL), None) => Ok(()),
        (Some(_), None) => Err(not_implemented("x-amz-acl")),
        (None, Some(AccessControlPolicy { grants: Some(grants), owner: Some(Owner { id: Some(owner), .. }) })) => {
            if owner == OWNER && !grants.is_empty() && grants.iter().all(is_full_control_of_the_owner) {
                return Ok(());
            }
            Err(not_implemented(&format!("an ACL other than FULL_CONTROL for the owner {OWNER}")))
        }
        (None, Some(_)) => Err(s3_error!(MalformedACLError, "The document needs an Owner with an ID, and an AccessControlList.")),
    }
}

fn is_full_control_of_the_owner(grant: &Grant) -> bool {
    let Some(Grantee { type_, id: Some(id), email_address: None, uri: None, .. }) = &grant.grantee else { return false };
    let permission = grant.permission.as_ref().map(Permission::as_str);
    type_.as_str() == Type::CANONICAL_USER && id == OWNER && permission == Some(Permission::FULL_CONTROL)
}
