//! Buckets: Create, Head, Delete, List, GetBucketLocation.

use super::{Operations, REPLY_TIMEOUT, not_implemented, timestamp};
use crate::documents::grants::StatedAcl;
use crate::documents::tags;
use crate::documents::xml_text;
use crate::error;
use crate::error::details::invalid_argument;
use crate::gate::coverage::FIRST_REGION;
use crate::permission::LateValues;
use access::{Acl, Action, Ownership};
use control::BucketAccess;
use futures::{StreamExt, TryStreamExt, stream};
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

/// Most buckets in one answer, as S3 has it.
const BUCKETS_MAX: i32 = 10_000;
/// Buckets whose policies one ListBuckets looks up at a time.
const CONCURRENT_LOOKUPS_MAX: usize = 16;

impl Operations {
    pub(super) async fn create_bucket(&self, req: S3Request<CreateBucketInput>) -> S3Result<S3Response<CreateBucketOutput>> {
        let input = req.input;
        let constraint = input.create_bucket_configuration.as_ref().and_then(|configuration| configuration.location_constraint.as_ref());
        self.permit.learn(LateValues { location: constraint.map(|constraint| constraint.as_str().to_owned()), ..LateValues::default() });
        let owner = self.permit.check_account()?;
        check_name(&input.bucket)?;
        let tags = input.create_bucket_configuration.as_ref().and_then(|configuration| configuration.tags.clone());
        let tags = tags::of_bucket(tags.unwrap_or_default())?;
        let is_tagged = !tags.is_empty();
        if is_tagged && !self.permit.allows_on_new_bucket(Action::TagResource) {
            return Err(error::not_authorized("TagResource"));
        }
        let locks = input.object_lock_enabled_for_bucket == Some(true);
        if let Some(configuration) = &input.create_bucket_configuration {
            if configuration.bucket.is_some() || configuration.location.is_some() {
                return Err(not_implemented("directory buckets"));
            }
            let any_region = self.permit.has_setting(|behaviour| behaviour.any_region);
            let constraint =
                configuration.location_constraint.as_ref().filter(|_| !any_region).map_or("", |constraint| constraint.as_str());
            // Only S3's first region knows the others.
            let is_like_a_region =
                constraint == "EU" || constraint.rsplit_once('-').is_some_and(|(_, number)| number.parse::<u8>().is_ok());
            if !constraint.is_empty() && !is_like_a_region && self.region == FIRST_REGION {
                return Err(s3_error!(InvalidLocationConstraint, "The specified location-constraint is not valid. Use {FIRST_REGION}."));
            }
            if !constraint.is_empty() && constraint != self.region {
                return Err(s3_error!(
                    IllegalLocationConstraintException,
                    "The {constraint} location constraint is incompatible with the region of this endpoint, {}.",
                    self.region
                ));
            }
        }
        let settings = BucketAccess {
            lock: locks.then(|| crate::values::lock::encode(metadata::BucketLock::default())),
            ..self.access_of_new(owner, &req.headers).await?
        };
        let stated = StatedAcl::of_headers(&req.headers)?;
        let accepted_acl = (!self.ignores_acls(&settings)).then(|| settings.acl.clone());
        let _reserved = self.reserve_bucket(owner, &input.bucket).await?;
        match self.buckets.create(&input.bucket, owner, settings, tags).await {
            // S3's first region answers as if it had just been created: scripts count on it.
            Err(error) if error.code() == &S3ErrorCode::BucketAlreadyOwnedByYou && self.region == FIRST_REGION && !is_tagged => {
                // Nothing changes, so a client that asked for object lock or an ACL must not believe that it has it.
                if locks || stated.is_some() {
                    let existing = self.present_access(&input.bucket, now() + REPLY_TIMEOUT).await?;
                    let acl = match (stated, accepted_acl) {
                        (None, _) => None,
                        (Some(_), Some(accepted)) => Some(accepted),
                        (Some(_), None) if self.ignores_acls(&existing.access) => None,
                        // A new bucket would ignore the ACL, but this one has ACLs turned on.
                        (Some(stated), None) => Some(Acl::new(owner, stated.resolve(&self.owners().await?, owner, owner)?, owner)),
                    };
                    if !has_settings(&existing.access, locks, acl.as_ref()) {
                        return Err(error);
                    }
                }
            }
            created => created?,
        }
        Ok(S3Response::new(CreateBucketOutput { bucket_arn: Some(arn(&input.bucket)), location: Some(format!("/{}", input.bucket)) }))
    }

    /// The ownership and ACL of a bucket that is created with these headers.
    async fn access_of_new(&self, owner: access::AccountId, headers: &http::HeaderMap) -> S3Result<BucketAccess> {
        const HEADER: &str = "x-amz-object-ownership";
        let ownership = match headers.get(HEADER).filter(|name| !name.is_empty()).map(|name| String::from_utf8_lossy(name.as_bytes())) {
            Some(name) => {
                Ownership::parse(&name).ok_or_else(|| invalid_argument(HEADER, &name, format!("Invalid {HEADER} header: {name}")))?
            }
            None => self
                .cluster
                .control
                .directory(now() + REPLY_TIMEOUT)
                .await
                .map_err(error::of_control)?
                .account(owner)
                .map(|account| account.new_buckets)
                .unwrap_or_default(),
        };
        let mut access = BucketAccess { ownership: Some(ownership), ..Default::default() };
        if let Some(stated) = StatedAcl::of_headers(headers)?.filter(|_| !self.ignores_acls(&access)) {
            access.acl = self.accept_acl(&stated, owner, owner, &access).await.map_err(|error| match error.code() {
                S3ErrorCode::AccessControlListNotSupported => error::acl_against_ownership(),
                _ => error,
            })?;
        }
        Ok(access)
    }

    pub(super) async fn head_bucket(&self, req: S3Request<HeadBucketInput>) -> S3Result<S3Response<HeadBucketOutput>> {
        self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        Ok(S3Response::new(HeadBucketOutput {
            bucket_arn: Some(arn(&req.input.bucket)),
            bucket_region: Some(self.region.clone()),
            access_point_alias: Some(false),
            ..HeadBucketOutput::default()
        }))
    }

    pub(super) async fn get_bucket_location(
        &self,
        req: S3Request<GetBucketLocationInput>,
    ) -> S3Result<S3Response<GetBucketLocationOutput>> {
        self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        // The first region of S3 has no name here.
        let location = (self.region != FIRST_REGION).then(|| BucketLocationConstraint::from(self.region.clone()));
        Ok(S3Response::new(GetBucketLocationOutput { location_constraint: location }))
    }

    pub(super) async fn delete_bucket(&self, req: S3Request<DeleteBucketInput>) -> S3Result<S3Response<DeleteBucketOutput>> {
        self.buckets.delete(&*self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?).await?;
        Ok(S3Response::with_status(DeleteBucketOutput::default(), http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn list_buckets(&self, req: S3Request<ListBucketsInput>) -> S3Result<S3Response<ListBucketsOutput>> {
        let input = req.input;
        let is_filtered = self.permit.lists_some_buckets();
        let account = if is_filtered { self.permit.account().ok_or_else(error::access_denied)? } else { self.permit.check_account()? };
        let owner = self.owners().await?.shown(account);
        let max = input.max_buckets.unwrap_or(BUCKETS_MAX);
        if !(1..=BUCKETS_MAX).contains(&max) {
            return Err(invalid_argument("max-buckets", &max.to_string(), format!("max-buckets must be between 1 and {BUCKETS_MAX}")));
        }
        let max = usize::try_from(max).unwrap_or(1);
        let prefix = input.prefix.clone().unwrap_or_default();
        let mut after = super::list::token_key(input.continuation_token.as_deref())?.unwrap_or_default().max(just_before(&prefix));
        let here = input.bucket_region.as_ref().is_none_or(|region| *region == self.region);
        let mut found = Vec::new();
        let mut more = here;
        while more && found.len() <= max {
            let page = self.cluster.control.buckets_of(account, &after, 1000, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
            // Names are in order: past the prefix there are no more.
            more = page.last().is_some_and(|last| last.name.starts_with(&prefix) || last.name.as_str() < prefix.as_str());
            if let Some(last) = page.last() {
                after = last.name.clone();
            }
            // One that is being deleted is there until it is removed.
            let page: Vec<control::Bucket> = page.into_iter().filter(|bucket| bucket.name.starts_with(&prefix)).collect();
            found.extend(if is_filtered { self.listable_buckets(page).await? } else { page });
        }
        // As at MinIO. An empty list would tell a caller without any rights that the store is empty.
        if is_filtered && found.is_empty() && input.continuation_token.is_none() {
            return Err(error::access_denied());
        }
        let truncated = found.len() > max;
        found.truncate(max);
        let token = found.last().filter(|_| truncated).map(|last| super::list::token(&last.name));
        let region =
            input.max_buckets.is_some() || input.bucket_region.is_some() || input.prefix.is_some() || input.continuation_token.is_some();
        let buckets = found
            .into_iter()
            .map(|bucket| Bucket {
                bucket_arn: Some(arn(&bucket.name)),
                name: Some(bucket.name),
                creation_date: Some(timestamp(bucket.created_ms)),
                bucket_region: region.then(|| self.region.clone()),
            })
            .collect();
        Ok(S3Response::new(ListBucketsOutput {
            buckets: Some(buckets),
            owner: Some(owner),
            continuation_token: token,
            prefix: input.prefix.as_deref().map(xml_text::fit),
        }))
    }

    /// Those of `buckets` that the caller may list.
    async fn listable_buckets(&self, buckets: Vec<control::Bucket>) -> S3Result<Vec<control::Bucket>> {
        let judge = |bucket: control::Bucket| async move {
            match self.cluster.control.bucket_view(&bucket.name, now() + REPLY_TIMEOUT).await {
                Ok(view) => self.permit.may_list(&view).await.map(|may| may.then_some(bucket)),
                Err(control::Error::NoSuchBucket) => Ok(None),
                Err(other) => Err(error::of_control(other)),
            }
        };
        let judged: Vec<_> = stream::iter(buckets).map(judge).buffered(CONCURRENT_LOOKUPS_MAX).try_collect().await?;
        Ok(judged.into_iter().flatten().collect())
    }
}

fn arn(bucket: &str) -> String {
    format!("arn:aws:s3:::{bucket}")
}

/// Whether a bucket has object lock if `locks`, and `acl` if one is stated. While ACLs do not count, it is private.
fn has_settings(bucket: &BucketAccess, locks: bool, acl: Option<&Acl>) -> bool {
    let has_acl = |acl: &Acl| if bucket.ownership_in_force().acls_count() { *acl == bucket.acl } else { acl.is_default() };
    (!locks || bucket.lock.is_some()) && acl.is_none_or(has_acl)
}

/// S3's rules for new names, and the endings that it keeps to itself.
fn check_name(name: &str) -> S3Result<()> {
    let reserved = ["-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"];
    let kept = ["sthree-", "amzn-s3-demo-"];
    if !s3s::path::check_bucket_name(name)
        || reserved.iter().any(|ending| name.ends_with(ending))
        || kept.iter().any(|start| name.starts_with(start))
    {
        return Err(s3_error!(InvalidBucketName, "The specified bucket is not valid."));
    }
    Ok(())
}

/// Whether CreateBucket accepts this name.
pub fn is_bucket_name(name: &str) -> bool {
    check_name(name).is_ok()
}

/// A text that sorts before every name with this prefix and after every smaller name. Names have only `a-z0-9.-`.
fn just_before(prefix: &str) -> String {
    match prefix.char_indices().next_back() {
        Some((at, last)) if last.is_ascii_graphic() => format!("{}{}~", &prefix[..at], char::from(u8::try_from(last).unwrap_or(b'!') - 1)),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_rules_of_s3() {
        for name in ["abc", "a.b-c.1", "123", &"a".repeat(63)] {
            assert!(check_name(name).is_ok(), "{name}");
        }
        for name in ["ab", "Abc", "a_b", "-abc", "abc-", "a..b", "10.0.0.1", "xn--abc", "abc-s3alias", &"a".repeat(64)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }

    #[test]
    fn just_before_a_prefix_lies_between_smaller_names_and_those_that_have_it() {
        for prefix in ["abc", "a", "b-", "x.0", "a1"] {
            let bound = just_before(prefix);
            assert!(bound.as_str() < prefix, "{bound}");
            for smaller in ["0zz", "-", "a--", "ab"].into_iter().filter(|name| *name < prefix) {
                assert!(smaller <= bound.as_str(), "{smaller} {bound}");
            }
        }
        assert_eq!(just_before(""), "");
    }
}
