//! ACLs of buckets and versions: reading and setting them, and those that new buckets and versions get.
//!
//! Always holds: setting an ACL changes no owner while ACLs count. While they do not, a bucket's ACL cannot be set, and an object's
//! only to "the bucket's owner has full control". A gateway that follows MinIO refuses fewer ACLs then, but stores none of them.

use super::terms::GUARDED_TRIES;
use super::{Operations, REPLY_TIMEOUT, check_key, not_on_a_marker};
use crate::documents::grants::{StatedAcl, to_element};
use crate::documents::owners::{Owners, owner_of};
use crate::error;
use crate::values::version;
use access::{AccountId, Acl, CannedAcl};
use control::{AccessPart, BucketAccess, BucketView};
use http::HeaderMap;
use metadata::{BucketRef, Client, Guard, Terms};
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn get_bucket_acl(&self, req: S3Request<GetBucketAclInput>) -> S3Result<S3Response<GetBucketAclOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let AccessControlPolicy { grants, owner } = self.show_acl(&view, &view.access.acl).await?;
        Ok(S3Response::new(GetBucketAclOutput { grants, owner }))
    }

    pub(super) async fn put_bucket_acl(&self, req: S3Request<PutBucketAclInput>) -> S3Result<S3Response<PutBucketAclOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let stated = StatedAcl::of_request(&req.headers, req.input.access_control_policy)?;
        let acl = self.accept_acl(&stated, view.owner(), view.owner(), &view.access).await?;
        // Only a private ACL gets here while ACLs are off. MinIO accepts that one, and refuses the others too.
        if self.ignores_acls(&view.access) {
            return Ok(S3Response::new(PutBucketAclOutput::default()));
        }
        if !view.access.ownership_in_force().acls_count() {
            return Err(error::acls_disabled());
        }
        if acl != view.access.acl {
            self.set_access(&view, AccessPart::Acl(acl)).await?;
        }
        Ok(S3Response::new(PutBucketAclOutput::default()))
    }

    pub(super) async fn get_object_acl(&self, req: S3Request<GetObjectAclInput>) -> S3Result<S3Response<GetObjectAclOutput>> {
        let input = req.input;
        check_key(&input.key)?;
        let found = self.read_record(&input.bucket, &input.key, version::named(input.version_id.as_deref())?).await?;
        let AccessControlPolicy { grants, owner } = self.show_acl(&found.view, &found.extra.acl).await?;
        let headers = version::headers(false, found.version.as_deref());
        Ok(S3Response::with_headers(GetObjectAclOutput { grants, owner, request_charged: None }, headers))
    }

    pub(super) async fn put_object_acl(&self, req: S3Request<PutObjectAclInput>) -> S3Result<S3Response<PutObjectAclOutput>> {
        let input = req.input;
        let (key, named) = (input.key.as_str(), version::named(input.version_id.as_deref())?);
        check_key(key)?;
        let stated = StatedAcl::of_request(&req.headers, input.access_control_policy)?;
        for _ in 0..GUARDED_TRIES {
            let found = self.read_record(&input.bucket, key, named).await.map_err(not_on_a_marker)?;
            let view = &found.view;
            let acl = &self.accept_acl(&stated, owner_of(view, &found.extra.acl), view.owner(), &view.access).await?;
            let terms = Terms { guard: Some(Guard::of(&found.record, &found.extra)), ..Terms::default() };
            let set = |metadata: Client, bucket: BucketRef, version, deadline| async move {
                metadata.set_acl(&bucket, key, version, acl.clone(), deadline).await
            };
            if *acl == found.extra.acl || self.try_change(view, key, named, &terms, &set).await?.is_some() {
                return Ok(S3Response::with_headers(PutObjectAclOutput::default(), version::headers(false, found.version.as_deref())));
            }
        }
        Err(error::of_metadata(metadata::Error::Changed))
    }

    /// Owner and grants of the version or upload that a request with these headers makes.
    pub(super) async fn acl_of_new(&self, bucket: &str, headers: &HeaderMap) -> S3Result<Acl> {
        let view = self.bucket_access(bucket, now() + REPLY_TIMEOUT).await?;
        self.permit.rely_on(&view);
        let default = if view.access.ownership_in_force().acls_count() { CannedAcl::Private } else { CannedAcl::BucketOwnerFullControl };
        let stated = StatedAcl::of_headers(headers)?.unwrap_or(StatedAcl::Canned(default));
        if self.ignores_acls(&view.access) {
            return Ok(Acl::default());
        }
        let owner = view.access.ownership_in_force().owner_of_new(self.permit.account(), view.owner(), stated.canned());
        self.accept_acl(&stated, owner, view.owner(), &view.access).await
    }

    /// Whether the ACL of a new bucket or object is accepted and dropped. Applications that were written for MinIO send `public-read` to
    /// no effect. If it were stored, it would open their data as soon as ACLs are turned on.
    pub(super) fn ignores_acls(&self, bucket: &BucketAccess) -> bool {
        self.permit.is_like_minio() && !bucket.ownership_in_force().acls_count()
    }

    /// What to store for something of `owner`. 400 if the bucket has ACLs turned off; 403 if it blocks this one.
    pub(super) async fn accept_acl(
        &self,
        stated: &StatedAcl,
        owner: AccountId,
        bucket_owner: AccountId,
        bucket: &BucketAccess,
    ) -> S3Result<Acl> {
        let grants = match stated.canned() {
            Some(canned) => canned.grants(owner, bucket_owner),
            None => {
                let owners = Owners(self.cluster.control.directory(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?);
                stated.resolve(&owners, owner, bucket_owner)?
            }
        };
        if !bucket.ownership_in_force().acls_count() {
            let holds = !grants.is_empty() && grants.iter().all(|grant| *grant == access::Grant::full_control(bucket_owner));
            // From another account, `private` and its like ask to keep control from the bucket's owner.
            let withholds = self.permit.account().is_some_and(|account| account != bucket_owner)
                && stated.canned().is_some_and(|canned| canned != CannedAcl::BucketOwnerFullControl);
            return if holds && !withholds { Ok(Acl::default()) } else { Err(error::acls_disabled()) };
        }
        let acl = Acl::new(owner, grants, bucket_owner);
        if acl.is_public() && self.block(bucket_owner, bucket).await?.block_public_acls {
            return Err(s3_error!(AccessDenied, "The ACL is public, and BlockPublicAcls is set."));
        }
        Ok(acl)
    }

    async fn show_acl(&self, view: &BucketView, stored: &Acl) -> S3Result<AccessControlPolicy> {
        let owners = self.owners().await?;
        let acl = if view.access.ownership_in_force().acls_count() { stored } else { &Acl::default() };
        let grants = acl.listed(view.owner()).into_iter().map(|grant| to_element(grant, &owners)).collect();
        Ok(AccessControlPolicy { grants: Some(grants), owner: Some(owners.of_object(view, acl)) })
    }

    /// The accounts that a listing names. `None`: the caller is anonymous, and learns of none.
    pub(super) async fn listed_owners(&self) -> S3Result<Option<Owners>> {
        if self.permit.account().is_some() { self.owners().await.map(Some) } else { Ok(None) }
    }

    /// The accounts as last heard of. Names decide nothing, so a root group without quorum fails no listing.
    pub(super) async fn owners(&self) -> S3Result<Owners> {
        match self.cluster.control.last_directory() {
            Some(directory) => Ok(Owners(directory)),
            None => self.cluster.control.directory(now() + REPLY_TIMEOUT).await.map(Owners).map_err(error::of_control),
        }
    }
}
