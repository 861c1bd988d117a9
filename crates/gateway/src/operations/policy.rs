//! The settings that say who may use a bucket, other than its ACL: policy, public access block and ownership controls.

use super::unset::not_set;
use super::{Operations, REPLY_TIMEOUT};
use crate::error;
use access::{Kind, Ownership, PublicAccessBlock};
use control::AccessPart;
use http::{HeaderMap, HeaderValue, header};
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

impl Operations {
    pub(super) async fn put_bucket_policy(&self, req: S3Request<PutBucketPolicyInput>) -> S3Result<S3Response<PutBucketPolicyOutput>> {
        let input = req.input;
        let view = self.present_access(&input.bucket, now() + REPLY_TIMEOUT).await?;
        let policy =
            access::Policy::parse(Kind::Bucket(&input.bucket), &input.policy).map_err(|why| s3_error!(MalformedPolicy, "{why}"))?;
        if policy.is_public() && self.block(view.owner(), &view.access).await?.block_public_policy {
            return Err(s3_error!(AccessDenied, "The policy is public, and BlockPublicPolicy is set."));
        }
        let text = Kind::Bucket(&input.bucket).stored_form(&input.policy).into_owned();
        self.set_access(&view, AccessPart::Policy(Some(text))).await.map(|()| S3Response::new(Default::default()))
    }

    pub(super) async fn get_bucket_policy(&self, req: S3Request<GetBucketPolicyInput>) -> S3Result<S3Response<GetBucketPolicyOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let shown = self.cluster.control.shown_policy(&view, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        let policy = shown.ok_or_else(|| no_policy(&req.input.bucket))?;
        let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        Ok(S3Response::with_headers(GetBucketPolicyOutput { policy: Some(policy) }, headers))
    }

    pub(super) async fn delete_bucket_policy(
        &self,
        req: S3Request<DeleteBucketPolicyInput>,
    ) -> S3Result<S3Response<DeleteBucketPolicyOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        if view.access.policy.is_some() {
            self.set_access(&view, AccessPart::Policy(None)).await?;
        }
        Ok(S3Response::new(Default::default()))
    }

    pub(super) async fn get_bucket_policy_status(
        &self,
        req: S3Request<GetBucketPolicyStatusInput>,
    ) -> S3Result<S3Response<GetBucketPolicyStatusOutput>> {
        let policy =
            self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?.policy.ok_or_else(|| no_policy(&req.input.bucket))?;
        Ok(S3Response::new(GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public: Some(policy.is_public()) }) }))
    }

    pub(super) async fn put_public_access_block(
        &self,
        req: S3Request<PutPublicAccessBlockInput>,
    ) -> S3Result<S3Response<PutPublicAccessBlockOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let stated = req.input.public_access_block_configuration;
        let block = PublicAccessBlock {
            block_public_acls: stated.block_public_acls == Some(true),
            ignore_public_acls: stated.ignore_public_acls == Some(true),
            block_public_policy: stated.block_public_policy == Some(true),
            restrict_public_buckets: stated.restrict_public_buckets == Some(true),
        };
        self.set_access(&view, AccessPart::Block(Some(block))).await.map(|()| S3Response::new(Default::default()))
    }

    pub(super) async fn get_public_access_block(
        &self,
        req: S3Request<GetPublicAccessBlockInput>,
    ) -> S3Result<S3Response<GetPublicAccessBlockOutput>> {
        let name = &req.input.bucket;
        let none = || not_set(name, "NoSuchPublicAccessBlockConfiguration", "The public access block configuration was not found");
        let block = self.present_access(name, now() + REPLY_TIMEOUT).await?.access.block.ok_or_else(none)?;
        let shown = PublicAccessBlockConfiguration {
            block_public_acls: Some(block.block_public_acls),
            ignore_public_acls: Some(block.ignore_public_acls),
            block_public_policy: Some(block.block_public_policy),
            restrict_public_buckets: Some(block.restrict_public_buckets),
        };
        Ok(S3Response::new(GetPublicAccessBlockOutput { public_access_block_configuration: Some(shown) }))
    }

    pub(super) async fn delete_public_access_block(
        &self,
        req: S3Request<DeletePublicAccessBlockInput>,
    ) -> S3Result<S3Response<DeletePublicAccessBlockOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        if view.access.block.is_some() {
            self.set_access(&view, AccessPart::Block(None)).await?;
        }
        Ok(S3Response::new(Default::default()))
    }

    pub(super) async fn put_bucket_ownership_controls(
        &self,
        req: S3Request<PutBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<PutBucketOwnershipControlsOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let malformed = || s3_error!(MalformedXML, "OwnershipControls must have exactly one Rule, with a known ObjectOwnership.");
        let [rule] = &req.input.ownership_controls.rules[..] else { return Err(malformed()) };
        let ownership = Some(Ownership::parse(rule.object_ownership.as_str()).ok_or_else(malformed)?);
        if ownership != view.access.ownership {
            self.set_access(&view, AccessPart::Ownership(ownership)).await?;
        }
        Ok(S3Response::new(Default::default()))
    }

    pub(super) async fn get_bucket_ownership_controls(
        &self,
        req: S3Request<GetBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<GetBucketOwnershipControlsOutput>> {
        let name = &req.input.bucket;
        let none = || not_set(name, "OwnershipControlsNotFoundError", "The bucket ownership controls were not found");
        let ownership = self.present_access(name, now() + REPLY_TIMEOUT).await?.access.ownership.ok_or_else(none)?;
        let rules = vec![OwnershipControlsRule { object_ownership: ObjectOwnership::from_static(ownership.name()) }];
        Ok(S3Response::new(GetBucketOwnershipControlsOutput { ownership_controls: Some(OwnershipControls { rules }) }))
    }

    pub(super) async fn delete_bucket_ownership_controls(
        &self,
        req: S3Request<DeleteBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<DeleteBucketOwnershipControlsOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        self.set_access(&view, AccessPart::Ownership(None)).await.map(|()| S3Response::new(Default::default()))
    }

    /// Refreshes the cached bucket and decides again, if its policy permits deletions only while they add markers. Another gateway may
    /// just have suspended versioning. Object lock rules that out.
    pub(super) async fn confirm_versioning(&self, bucket: &str) -> S3Result<()> {
        let view = self.bucket_access(bucket, now() + REPLY_TIMEOUT).await?;
        if view.keeps_versions() && view.access.lock.is_none() && view.policy.is_some_and(|policy| policy.guards_versions()) {
            self.present_access(bucket, now() + REPLY_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Change one setting of the incarnation in `view`.
    pub(super) async fn set_access(&self, view: &control::BucketView, part: AccessPart) -> S3Result<()> {
        let conflict = if matches!(part, AccessPart::Acl(_)) { error::acls_disabled } else { error::acl_against_ownership };
        match self.cluster.control.set_bucket_access(&view.bucket.name, view.bucket.id, part, now() + REPLY_TIMEOUT).await {
            Err(refused) if refused.reason() == Some(control::Reason::AclsDisabled) => Err(conflict()),
            Err(ref refused @ control::Error::Refused(ref why)) if refused.reason() == Some(control::Reason::InvalidPrincipal) => {
                Err(s3_error!(MalformedPolicy, "{why}."))
            }
            set => set.map(|_| ()).map_err(error::of_control),
        }
    }

    /// The public access block of a bucket and that of its account together.
    pub(super) async fn block(&self, owner: access::AccountId, bucket: &control::BucketAccess) -> S3Result<PublicAccessBlock> {
        let account = self.cluster.control.directory(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?.account(owner);
        Ok(bucket.block.unwrap_or_default().stricter(account.map(|account| account.block).unwrap_or_default()))
    }
}

fn no_policy(bucket: &str) -> S3Error {
    not_set(bucket, "NoSuchBucketPolicy", "The bucket policy does not exist")
}
