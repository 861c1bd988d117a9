//! The decision: denials first, then the consent of the caller's account and of the resource's owner, then the policies of session and key.

use std::fmt;

use crate::account::AccountId;
use crate::acl::{Acl, Grant, Grantee, Ownership, Permission, PublicAccessBlock};
use crate::action::Action;
use crate::caller::Caller;
use crate::inquiry::{Ask, Inquiry};
use crate::policy::{Citation, Policy};
use crate::principal::{Naming, Principal};
use crate::resource::Resource;

/// What is stored about the resource.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts<'a> {
    /// `None` for ListBuckets and CreateBucket: the resource then counts as the caller's account's.
    pub bucket: Option<BucketFacts<'a>>,
    /// `None` if it was not read or does not exist: it then counts as private, untagged and the bucket owner's.
    pub object: Option<ObjectFacts<'a>>,
}

/// What is stored about a bucket.
#[derive(Clone, Copy, Debug)]
pub struct BucketFacts<'a> {
    pub owner: AccountId,
    pub policy: Option<&'a Policy>,
    pub acl: &'a Acl,
    pub ownership: Ownership,
    /// The stricter of the bucket's and its account's.
    pub block: PublicAccessBlock,
}

/// What is stored about a version.
#[derive(Clone, Copy, Debug)]
pub struct ObjectFacts<'a> {
    pub acl: &'a Acl,
    /// Names and values.
    pub tags: &'a [(String, String)],
}

/// A verdict and its ground.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Decision<'a> {
    pub allowed: bool,
    pub reason: Reason<'a>,
    /// If false, the verdict is the same for every [`Facts::object`], and the object need not be read.
    pub looked_at_object: bool,
}

impl Decision<'_> {
    /// Whether a Deny applies, which no other right outweighs.
    pub fn is_explicit_deny(&self) -> bool {
        matches!(self.reason, Reason::Denied(_))
    }
}

/// Why a request is allowed or not. For operators: it tells of policies that the caller may not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason<'a> {
    /// The caller is the root of the account that owns the resource.
    Owner,
    /// This Allow applies.
    Allowed(Citation<'a>),
    /// An ACL grants it.
    Granted(Grant),
    /// This Deny applies, or the decision takes too much work.
    Denied(Citation<'a>),
    /// No policy of the user or role allows it.
    NotByIdentity,
    /// The resource is another account's, which does not allow it.
    NotByOwner,
    /// It would be allowed but for the session policy.
    NotBySession,
    /// The parent may do it, but not this service account.
    NotByKey,
}

impl fmt::Display for Reason<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Owner => formatter.write_str("the caller is the root of the account that owns the resource"),
            Reason::Allowed(citation) => write!(formatter, "{citation} allows it"),
            Reason::Granted(grant) => write!(formatter, "an ACL grants {}", grant.permission.name()),
            Reason::Denied(citation) => write!(formatter, "{citation} denies it"),
            Reason::NotByIdentity => formatter.write_str("no policy of the caller allows it"),
            Reason::NotByOwner => formatter.write_str("no policy or ACL that is in effect for the resource allows it"),
            Reason::NotBySession => formatter.write_str("the session policy does not allow it"),
            Reason::NotByKey => formatter.write_str("the key is a service account, and its own policy does not allow it"),
        }
    }
}

/// Whether `caller` may do an action of S3. The work is bounded, whatever the policies and the request hold.
pub fn decide<'a>(caller: &'a Caller, ask: &Ask<'_>, facts: &Facts<'a>) -> Decision<'a> {
    let account = facts.bucket.map_or(caller.account(), |bucket| Some(bucket.owner));
    let inquiry = Inquiry::new(caller.requester(), *ask, account, facts.object.map_or(&[], |object| object.tags));
    // No policy can lock an account out of repairing that policy.
    let is_repair = matches!(ask.action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy)
        && account.is_some_and(|account| caller.is_root_of(account));
    let binding = facts.bucket.and_then(|bucket| bucket.policy).filter(|_| !is_repair);
    conclude(caller, &inquiry, binding, || match facts.bucket {
        Some(bucket) => consent_in_bucket(caller, &inquiry, bucket, facts.object),
        None => consent_of_account(caller, &inquiry).ok_or(Reason::NotByIdentity),
    })
}

/// As [`decide`], for all versions of all keys that begin with the key in `ask`, whatever their tags. An Allow counts only if it covers
/// them all, and a Deny if it may cover one. They are taken to be private and the bucket owner's.
pub fn decide_for_prefix<'a>(caller: &'a Caller, ask: &Ask<'_>, bucket: BucketFacts<'a>) -> Decision<'a> {
    let mut inquiry = Inquiry::new(caller.requester(), *ask, Some(bucket.owner), &[]);
    inquiry.is_of_prefix = true;
    conclude(caller, &inquiry, bucket.policy, || consent_in_bucket(caller, &inquiry, bucket, None))
}

/// Whether `caller` may assume the role that `ask` names. Its `trust` policy must allow it, even to the role's own account.
///
/// The bearer of an OIDC token is an anonymous caller whose session has a web identity.
pub fn decide_trust<'a>(caller: &'a Caller, ask: &Ask<'_>, trust: &'a Policy) -> Decision<'a> {
    let account = if let Resource::Role(account, _) = ask.resource { Some(account) } else { None };
    let inquiry = Inquiry::new(caller.requester(), *ask, account, &[]);
    conclude(caller, &inquiry, Some(trust), || {
        let may_be_named = caller.account().map_or(inquiry.requester.web.is_some(), |own| Some(own) == account);
        let naming = match consent_of_account(caller, &inquiry) {
            Some(_) => Naming::Account,
            None if may_be_named => Naming::Directly,
            None => return Err(Reason::NotByIdentity),
        };
        trust.allowance(&inquiry, naming).map(Reason::Allowed).ok_or(Reason::NotByOwner)
    })
}

/// `Ok` allows.
type Verdict<'a> = Result<Reason<'a>, Reason<'a>>;

pub(crate) fn conclude<'a>(
    caller: &'a Caller,
    inquiry: &Inquiry<'_>,
    of_resource: Option<&'a Policy>,
    consent: impl FnOnce() -> Verdict<'a>,
) -> Decision<'a> {
    let of_key = caller.own_policies();
    let own = caller.policies.iter().chain(of_key.into_iter().flatten());
    let allows = |policy: &Policy| policy.allowance(inquiry, Naming::Directly).is_some();
    let mut policies = own.map(|policy| &**policy).chain(caller.session_policy()).chain(of_resource);
    let verdict = match policies.find_map(|policy| policy.denial(inquiry)) {
        Some(denial) => Err(Reason::Denied(denial)),
        None => consent().and_then(|reason| match caller.session_policy() {
            Some(policy) if !allows(policy) => Err(Reason::NotBySession),
            _ if of_key.is_some_and(|parts| !parts.iter().any(|part| allows(part))) => Err(Reason::NotByKey),
            _ => Ok(reason),
        }),
    };
    let verdict = verdict.map_err(|reason| if inquiry.budget.is_used_up() { Reason::Denied(Citation::WORK_LIMIT) } else { reason });
    let (Ok(reason) | Err(reason)) = verdict;
    Decision { allowed: verdict.is_ok(), reason, looked_at_object: inquiry.looked_at_object.get() }
}

/// Whether the caller's own account lets the caller do it.
pub(crate) fn consent_of_account<'a>(caller: &'a Caller, inquiry: &Inquiry<'_>) -> Option<Reason<'a>> {
    match caller.principal {
        Principal::Anonymous => None,
        Principal::Root { .. } => Some(Reason::Owner),
        Principal::User { .. } | Principal::Role { .. } => {
            caller.policies.iter().find_map(|policy| policy.allowance(inquiry, Naming::Directly)).map(Reason::Allowed)
        }
    }
}

fn consent_in_bucket<'a>(
    caller: &'a Caller,
    inquiry: &Inquiry<'_>,
    bucket: BucketFacts<'a>,
    object: Option<ObjectFacts<'a>>,
) -> Verdict<'a> {
    let rule = if bucket.ownership.acls_count() { AclRule::of(inquiry.ask.action) } else { AclRule::None };
    if matches!(rule, AclRule::Object(_) | AclRule::EitherOwner) {
        inquiry.looked_at_object.set(true);
    }
    let object_owner = object.map_or(bucket.owner, |object| object.acl.owner_or(bucket.owner));
    let (owner, acl) = match rule {
        AclRule::Bucket(needed) => (bucket.owner, Some((bucket.acl, needed))),
        AclRule::Object(needed) => (object_owner, object.map(|object| (object.acl, needed))),
        AclRule::EitherOwner if caller.account() == Some(object_owner) => (object_owner, None),
        AclRule::EitherOwner | AclRule::None => (bucket.owner, None),
    };
    let is_own = caller.account() == Some(owner);
    let is_restricted = bucket.block.restrict_public_buckets && !is_own;
    let policy = bucket.policy.filter(|policy| owner == bucket.owner && !(is_restricted && policy.is_public()));
    let consent_of_owner = |naming| {
        let by_policy = policy.and_then(|policy| policy.allowance(inquiry, naming)).map(Reason::Allowed);
        by_policy.or_else(|| acl.and_then(|(acl, needed)| find_grant(acl, needed, caller, naming, bucket.block)).map(Reason::Granted))
    };
    match consent_of_account(caller, inquiry) {
        Some(reason) if is_own => Ok(reason),
        Some(_) => consent_of_owner(Naming::Account).ok_or(Reason::NotByOwner),
        None if is_own => consent_of_owner(Naming::Directly).ok_or(Reason::NotByIdentity),
        None if caller.account().is_none() => consent_of_owner(Naming::Directly).ok_or(Reason::NotByOwner),
        None => Err(Reason::NotByIdentity),
    }
}

fn find_grant(acl: &Acl, needed: Permission, caller: &Caller, naming: Naming, block: PublicAccessBlock) -> Option<Grant> {
    let mut sufficient = acl.grants.iter().flatten().copied().filter(|grant| [needed, Permission::FullControl].contains(&grant.permission));
    sufficient.find(|grant| match grant.grantee {
        Grantee::Account(account) => naming == Naming::Account && caller.account() == Some(account),
        Grantee::AllUsers => !block.ignore_public_acls,
        Grantee::AuthenticatedUsers => !block.ignore_public_acls && caller.account().is_some(),
        Grantee::LogDelivery => false,
    })
}

/// Whose an action is to allow, where ACLs count.
#[derive(Clone, Copy)]
enum AclRule {
    /// The bucket owner's, also by this permission in the bucket's ACL.
    Bucket(Permission),
    /// The object owner's, also by this permission in the object's ACL.
    Object(Permission),
    /// The bucket owner's and the object owner's, by no ACL.
    EitherOwner,
    /// The bucket owner's, by no ACL. Locks are here: a guest must not be able to make an object undeletable.
    None,
}

impl AclRule {
    fn of(action: Action) -> AclRule {
        use Action::*;
        match action {
            ListBucket | ListBucketVersions | ListBucketMultipartUploads => AclRule::Bucket(Permission::Read),
            PutObject | DeleteObject => AclRule::Bucket(Permission::Write),
            GetBucketAcl => AclRule::Bucket(Permission::ReadAcp),
            PutBucketAcl => AclRule::Bucket(Permission::WriteAcp),
            GetObject | GetObjectVersion | GetObjectAttributes | GetObjectVersionAttributes => AclRule::Object(Permission::Read),
            GetObjectAcl | GetObjectVersionAcl => AclRule::Object(Permission::ReadAcp),
            PutObjectAcl | PutObjectVersionAcl => AclRule::Object(Permission::WriteAcp),
            GetObjectTagging | PutObjectTagging | DeleteObjectTagging => AclRule::EitherOwner,
            GetObjectVersionTagging | PutObjectVersionTagging | DeleteObjectVersionTagging => AclRule::EitherOwner,
            _ => AclRule::None,
        }
    }
}
