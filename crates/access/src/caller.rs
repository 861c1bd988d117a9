//! A principal with the policies that it has at this moment.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::account::{AccountId, CanonicalId};
use crate::attributes::Attributes;
use crate::incarnation::Incarnation;
use crate::policy::Policy;
use crate::principal::{Principal, Requester, WebIdentity};

/// Who asks, after the signature was verified. Holds no secret.
#[derive(Clone, Debug)]
pub struct Caller {
    pub principal: Principal,
    /// Of the principal's account; `None` if anonymous.
    pub canonical_id: Option<CanonicalId>,
    /// Of the user or role; `None` if it is older than cluster level 3.
    pub incarnation: Option<Incarnation>,
    /// Attached to the user or role. One more, without statements, carries its [path and tags](Caller::with_attributes) if it has any.
    pub policies: Vec<Arc<Policy>>,
    /// Set if the credentials are temporary.
    pub session: Option<Session>,
    /// Set if the key is a service account. The principal is then its parent.
    pub key_policy: Option<KeyPolicy>,
}

/// How much of its parent's rights a service account has.
#[derive(Clone, Debug)]
pub enum KeyPolicy {
    /// All of them.
    Inherited,
    /// One of these policies must allow a request, too, and none may deny it. They grant nothing by themselves.
    Own(Vec<Arc<Policy>>),
}

/// What temporary credentials add to a caller.
#[derive(Clone, Debug, Default)]
pub struct Session {
    /// Must allow a request, too. It grants nothing by itself.
    pub policy: Option<Arc<Policy>>,
    /// Seconds since 1970.
    pub issued_s: u64,
    /// Set if the token of an OIDC provider began the session.
    pub web: Option<WebIdentity>,
}

impl Caller {
    /// The caller of a request without a signature.
    pub fn anonymous() -> Caller {
        Caller {
            principal: Principal::Anonymous,
            canonical_id: None,
            incarnation: None,
            policies: Vec::new(),
            session: None,
            key_policy: None,
        }
    }

    /// A caller without a session, in the cluster with this id.
    pub fn new(principal: Principal, cluster: &[u8; 16], policies: Vec<Arc<Policy>>) -> Caller {
        let canonical_id = principal.account().map(|account| CanonicalId::of(cluster, account));
        Caller { principal, canonical_id, incarnation: None, policies, session: None, key_policy: None }
    }

    /// The same user or role with this IAM path, such as `/staff/`, and these tags. An empty path is `/`.
    pub fn with_attributes(mut self, path: &str, tags: &BTreeMap<String, String>) -> Caller {
        let path = (path.len() > 1).then(|| path.to_owned());
        self.policies.retain(|policy| policy.attributes.is_none());
        if path.is_some() || !tags.is_empty() {
            let tags = tags.iter().map(|(name, value)| (name.to_lowercase(), value.clone())).collect();
            self.policies.push(Arc::new(Policy::carrying(Attributes { path, tags })));
        }
        self
    }

    /// `None` if anonymous.
    pub fn account(&self) -> Option<AccountId> {
        self.principal.account()
    }

    /// The value of `aws:userid`, shaped like AWS's. No other user or role has it, not even a later one of the same name.
    pub fn user_id(&self) -> String {
        self.principal.user_id_with(self.requester().id)
    }

    /// Whether this is `account` itself, not one of its users or roles.
    pub fn is_root_of(&self, account: AccountId) -> bool {
        self.principal == Principal::Root { account }
    }

    /// Whether the key is a service account. Those are only for S3: a key or a session that one made would escape its policy.
    pub fn is_service_account(&self) -> bool {
        self.key_policy.is_some()
    }

    /// Whether a policy of its session or key narrows what the principal may do.
    pub fn is_limited(&self) -> bool {
        self.session_policy().is_some() || self.own_policies().is_some()
    }

    pub(crate) fn own_policies(&self) -> Option<&[Arc<Policy>]> {
        match &self.key_policy {
            Some(KeyPolicy::Own(policies)) => Some(policies),
            Some(KeyPolicy::Inherited) | None => None,
        }
    }

    pub(crate) fn session_policy(&self) -> Option<&Policy> {
        self.session.as_ref()?.policy.as_deref()
    }

    pub(crate) fn requester(&self) -> Requester<'_> {
        Requester {
            principal: &self.principal,
            since: self.incarnation.map_or(0, |own| own.since),
            id: self.incarnation.map(|own| own.id),
            canonical_id: self.canonical_id.as_ref(),
            token_issued_s: self.session.as_ref().map(|session| session.issued_s),
            web: self.session.as_ref().and_then(|session| session.web.as_ref()),
            attributes: self.policies.iter().find_map(|policy| policy.attributes.as_ref()),
        }
    }
}
