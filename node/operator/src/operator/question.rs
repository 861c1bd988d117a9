//! The gateways' decision on an imagined request, from what the root group holds now. No object is read.

use super::{Error, Operator};
use access::{AccountId, Acl, Action, Ask, BucketFacts, Caller, Facts, GivenValues, ObjectFacts, Principal, RequestKey, Resource, Values};
use control::Directory;
use control::Error::{NoSuchBucket, NoSuchIdentity};
use runtime::time::{Instant, wall_ms};

/// An imagined S3 request.
#[derive(Clone, Debug)]
pub struct AccessQuestion<'a> {
    action: Action,
    resource: Resource<'a>,
    given: GivenValues,
}

/// The key that signs an [`AccessQuestion`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SigningIdentity<'a> {
    Anonymous,
    /// The key in a node's credentials file, which is a root of the first account.
    NodeKey,
    /// The access key of a stored identity.
    Stored(&'a str),
    /// Any working key of the user with this name in this account. The user need not have one.
    User(AccountId, &'a str),
}

/// The decision on an [`AccessQuestion`], and what it assumed.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
pub struct AccessAnswer {
    pub allowed: bool,
    /// The statement, grant or rule that decides, as text for people.
    pub reason: String,
    /// The bucket does not exist. It was taken to be a new one of the caller's account.
    pub bucket_is_missing: bool,
    /// The object matters. It was taken to be private, of the bucket's owner, and tagged only as the question says.
    pub depends_on_object: bool,
}

impl<'a> AccessQuestion<'a> {
    /// Parses an action such as `s3:GetObject`, the ARN of a bucket or object or `*`, and condition keys with their values. The time is
    /// now, unless it is given. Fails with [`Error::Invalid`].
    pub fn parse(action: &str, resource: &'a str, values: &[(&str, &str)]) -> Result<AccessQuestion<'a>, Error> {
        let Some(action) = Action::parse(action).filter(|action| action.name().starts_with("s3:")) else {
            let meant = access::suggest_action(action).unwrap_or("a name such as s3:GetObject");
            return Err(Error::Invalid(format!("\"{action:.120}\" is not an S3 action of this store: use {meant}")));
        };
        let Some(resource) = Resource::parse(resource).filter(|resource| !matches!(resource, Resource::Role(..))) else {
            return Err(Error::Invalid("a resource is arn:aws:s3:::BUCKET, arn:aws:s3:::BUCKET/KEY, or *".to_owned()));
        };
        let mut given = GivenValues::default();
        for (key, value) in values {
            given.add(key, value).map_err(|error| Error::Invalid(error.to_string()))?;
        }
        if given.get(&RequestKey::EpochTime).is_empty() {
            given.add("aws:EpochTime", &(wall_ms() / 1000).to_string()).map_err(|error| Error::Invalid(error.to_string()))?;
        }
        Ok(AccessQuestion { action, resource, given })
    }

    /// The bucket whose settings take part in the decision.
    fn bucket(&self) -> Option<&'a str> {
        match self.resource {
            Resource::Bucket(name) | Resource::Object(name, _) if self.action != Action::CreateBucket => Some(name),
            _ => None,
        }
    }
}

impl Operator {
    /// Decides as a gateway would. A denial is an answer. An unknown identity is [`NoSuchIdentity`], a disabled or expired one [`Error::Invalid`].
    pub async fn test_access(
        &self,
        signer: SigningIdentity<'_>,
        question: &AccessQuestion<'_>,
        deadline: Instant,
    ) -> Result<AccessAnswer, Error> {
        let directory = self.control.directory_now(deadline).await?;
        let caller = self.caller(signer, &directory, deadline).await?;
        let view = match question.bucket() {
            Some(name) => match self.control.bucket_view_now(name, deadline).await {
                Err(NoSuchBucket) => None,
                found => Some(found?),
            },
            None => None,
        };
        let bucket = view.as_ref().map(|view| bucket_facts(view, &directory));
        let AccessQuestion { action, resource, ref given } = *question;
        let private = Acl::default();
        let object = matches!(resource, Resource::Object(..)).then(|| ObjectFacts { acl: &private, tags: given.tags() });
        let keeps_versions = view.as_ref().is_some_and(control::BucketView::keeps_versions);
        let decision =
            access::decide_with_versioning(&caller, &Ask { action, resource, values: given }, &Facts { bucket, object }, keeps_versions);
        Ok(AccessAnswer {
            allowed: decision.allowed,
            reason: decision.reason.to_string(),
            bucket_is_missing: question.bucket().is_some() && view.is_none(),
            depends_on_object: decision.looked_at_object,
        })
    }

    async fn caller(&self, signer: SigningIdentity<'_>, directory: &Directory, deadline: Instant) -> Result<Caller, Error> {
        match signer {
            SigningIdentity::Anonymous => Ok(Caller::anonymous()),
            SigningIdentity::NodeKey => Ok(Caller::new(Principal::Root { account: AccountId::FIRST }, directory.cluster(), Vec::new())),
            SigningIdentity::User(account, name) => directory
                .user_caller(account, name)
                .ok_or_else(|| Error::NotFound(format!("account {account} has no user {name:?}: see `keepstone user list`"))),
            SigningIdentity::Stored(access_key) => {
                let caller = directory.caller(access_key).ok_or(NoSuchIdentity)?;
                let mut keys = vec![(access_key, "the access key")];
                if let Principal::User { name, .. } = &caller.principal
                    && caller.is_service_account()
                {
                    keys.push((name.as_str(), "the key of this service account's parent"));
                }
                for (key, subject) in keys {
                    let state = match self.control.identity_even_if_new(key, deadline).await? {
                        None if key == access_key => return Err(NoSuchIdentity.into()),
                        None => "was removed",
                        Some(identity) if !identity.enabled => "is disabled",
                        Some(_) if directory.key_expiry(key).has_passed(wall_ms()) => "has expired",
                        Some(_) => continue,
                    };
                    return Err(Error::Invalid(format!("{subject} {state}, so all of its requests are refused")));
                }
                Ok(Caller::clone(&caller))
            }
        }
    }
}

/// What a decision needs of a bucket, with its account's public access block.
pub fn bucket_facts<'a>(view: &'a control::BucketView, directory: &Directory) -> BucketFacts<'a> {
    let (owner, access) = (view.owner(), &view.access);
    let block = access.block.unwrap_or_default().stricter(directory.account(owner).map(|owner| owner.block).unwrap_or_default());
    BucketFacts { owner, policy: view.policy.as_deref(), acl: &access.acl, ownership: access.ownership_in_force(), block }
}
