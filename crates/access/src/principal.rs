//! Who makes a request, and how a statement names them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::account::{AccountId, CanonicalId, is_valid_name};
use crate::attributes::{Attributes, without_path};
use crate::document::{DocumentError, Element, Kind};

/// Who makes a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// The request has no signature.
    Anonymous,
    /// The account itself, which needs no policy.
    Root { account: AccountId },
    /// A user, also with credentials from GetSessionToken.
    User { account: AccountId, name: String },
    /// A session of an assumed role.
    Role { account: AccountId, role: String, session: String },
}

impl Principal {
    /// `None` if anonymous.
    pub fn account(&self) -> Option<AccountId> {
        match self {
            Self::Anonymous => None,
            Self::Root { account } | Self::User { account, .. } | Self::Role { account, .. } => Some(*account),
        }
    }

    /// The ARN, or `anonymous`.
    pub fn arn(&self) -> String {
        match self {
            Self::Anonymous => "anonymous".to_owned(),
            Self::Root { account } => format!("arn:aws:iam::{account}:root"),
            Self::User { account, name } => format!("arn:aws:iam::{account}:user/{name}"),
            Self::Role { account, role, session } => format!("arn:aws:sts::{account}:assumed-role/{role}/{session}"),
        }
    }

    /// The value of `aws:userid`: see [`Caller::user_id`](crate::Caller::user_id). For a user or role, this is right only if it has no
    /// incarnation.
    pub fn user_id(&self) -> String {
        self.user_id_with(None)
    }

    pub(crate) fn user_id_with(&self, id: Option<[u8; 8]>) -> String {
        let own = |name: &String| id.map_or_else(|| name.clone(), hex::encode_upper);
        match self {
            Self::Anonymous => "anonymous".to_owned(),
            Self::Root { account } => account.to_string(),
            Self::User { account, name } => format!("AIDA{account}{}", own(name)),
            Self::Role { account, role, session } => format!("AROA{account}{}:{session}", own(role)),
        }
    }

    fn parse(arn: &str) -> Option<Principal> {
        let name = |name: &str| is_valid_name(name).then(|| name.to_owned());
        if let Some(rest) = arn.strip_prefix("arn:aws:sts::") {
            let (account, path) = rest.split_once(":assumed-role/")?;
            let (role, session) = path.split_once('/')?;
            return Some(Self::Role { account: AccountId::parse(account)?, role: name(role)?, session: name(session)? });
        }
        let (account, user) = arn.strip_prefix("arn:aws:iam::")?.split_once(":user/")?;
        Some(Self::User { account: AccountId::parse(account)?, name: name(user)? })
    }
}

/// What a verified token of an OIDC provider said. Session tokens carry it, so its fields never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebIdentity {
    /// The issuer without its scheme.
    pub provider: String,
    pub subject: String,
    /// The audience of the token that the store accepted.
    pub audience: String,
}

/// Everything about a caller that a statement can test.
#[derive(Clone, Copy)]
pub(crate) struct Requester<'a> {
    pub principal: &'a Principal,
    /// The fields of its incarnation; 0 and `None` without one.
    pub since: u64,
    pub id: Option<[u8; 8]>,
    pub canonical_id: Option<&'a CanonicalId>,
    pub token_issued_s: Option<u64>,
    pub web: Option<&'a WebIdentity>,
    pub attributes: Option<&'a Attributes>,
}

/// How closely a statement names a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Naming {
    Not,
    /// Only the caller's account, which must pass the right on by a policy of its own.
    Account,
    Directly,
}

/// What must exist for an entry of `Principal` or `NotPrincipal` to name anybody. Displayed as its ARN or canonical id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamedPrincipal<'a> {
    Account(AccountId),
    Canonical(&'a CanonicalId),
    User(AccountId, &'a str),
    /// Also for one session of the role.
    Role(AccountId, &'a str),
}

impl NamedPrincipal<'_> {
    /// Whether another can take its name later. The ids of an account are random.
    pub fn can_have_namesake(self) -> bool {
        matches!(self, Self::User(..) | Self::Role(..))
    }
}

impl fmt::Display for NamedPrincipal<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(account) => write!(formatter, "arn:aws:iam::{account}:root"),
            Self::Canonical(id) => id.fmt(formatter),
            Self::User(account, name) => write!(formatter, "arn:aws:iam::{account}:user/{name}"),
            Self::Role(account, name) => write!(formatter, "arn:aws:iam::{account}:role/{name}"),
        }
    }
}

/// One entry of `Principal` or `NotPrincipal`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PrincipalPattern {
    Everybody,
    Account(AccountId),
    Canonical(CanonicalId),
    Exactly(Principal),
    /// Every session of a role.
    Role(AccountId, String),
    /// A user or role whose ARN has a path, which it must have. `None`: it may have any.
    WithPath(Option<String>, Box<PrincipalPattern>),
    Provider(String),
    /// A service of AWS, which no caller is.
    Service,
}

impl PrincipalPattern {
    /// `are_denied`: the path of an ARN is dropped, so that a user or role does not escape by moving to another.
    pub(crate) fn parse_all(kind: Kind<'_>, element: Element, are_denied: bool) -> Result<Vec<Self>, DocumentError> {
        let invalid = |text: &str| DocumentError::quoting("Invalid principal in policy", text);
        if let Element::Text(text) = &element {
            return if text == "*" { Ok(vec![Self::Everybody]) } else { Err(invalid(text)) };
        }
        let mut patterns = Vec::new();
        for (family, names) in element.into_fields("Principal")? {
            for name in names.into_texts(&family)? {
                patterns.push(match Self::parse(kind, &family, &name).ok_or_else(|| invalid(&format!("{family} {name}")))? {
                    Self::WithPath(_, named) if are_denied => Self::WithPath(None, named),
                    pattern => pattern,
                });
            }
        }
        if patterns.is_empty() { Err(invalid("{}")) } else { Ok(patterns) }
    }

    pub(crate) fn parse(kind: Kind<'_>, family: &str, name: &str) -> Option<Self> {
        if let Some(plain) = without_path(name).filter(|_| family == "AWS" && !name.contains('*')) {
            let path = &name[name.find('/')?..=name.rfind('/')?];
            return Some(Self::WithPath(Some(path.to_owned()), Box::new(Self::parse(kind, family, &plain)?)));
        }
        let in_account = name.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':'));
        match (family, in_account.and_then(|(account, path)| Some((AccountId::parse(account)?, path)))) {
            ("AWS", _) if name == "*" => Some(Self::Everybody),
            _ if name.contains('*') => None,
            ("AWS", Some((account, "root"))) => Some(Self::Account(account)),
            ("AWS", Some((account, path))) if path.starts_with("role/") => {
                path.strip_prefix("role/").filter(|role| is_valid_name(role)).map(|role| Self::Role(account, role.to_owned()))
            }
            ("AWS", _) => AccountId::parse(name).map(Self::Account).or_else(|| Principal::parse(name).map(Self::Exactly)),
            ("CanonicalUser", _) => CanonicalId::parse(name).map(Self::Canonical),
            ("Service", _) if name.ends_with(".amazonaws.com") => Some(Self::Service),
            ("Federated", Some((_, path))) if kind == Kind::Trust => Some(Self::Provider(path.strip_prefix("oidc-provider/")?.to_owned())),
            ("Federated", None) if kind == Kind::Trust && !name.starts_with("arn:") && !name.contains("://") => {
                Some(Self::Provider(name.to_owned()))
            }
            _ => None,
        }
    }

    pub(crate) fn named(&self) -> Option<NamedPrincipal<'_>> {
        match self {
            Self::Account(account) | Self::Exactly(Principal::Root { account }) => Some(NamedPrincipal::Account(*account)),
            Self::Canonical(id) => Some(NamedPrincipal::Canonical(id)),
            Self::Exactly(Principal::User { account, name }) => Some(NamedPrincipal::User(*account, name)),
            Self::Role(account, role) | Self::Exactly(Principal::Role { account, role, .. }) => Some(NamedPrincipal::Role(*account, role)),
            Self::WithPath(_, named) => named.named(),
            Self::Everybody | Self::Exactly(Principal::Anonymous) | Self::Provider(_) | Self::Service => None,
        }
    }

    pub(crate) fn naming(&self, requester: Requester<'_>) -> Naming {
        let principal = requester.principal;
        let fits = match self {
            Self::Everybody => true,
            Self::Account(account) => principal.account() == Some(*account),
            Self::Canonical(id) => requester.canonical_id == Some(id),
            Self::Exactly(named) => named == principal,
            Self::Role(owner, name) => matches!(principal, Principal::Role { account, role, .. } if account == owner && role == name),
            Self::Provider(provider) => *principal == Principal::Anonymous && requester.web.is_some_and(|web| web.provider == *provider),
            Self::WithPath(path, named) => {
                named.naming(requester) == Naming::Directly && (path.is_none() || requester.attributes.is_some_and(|own| own.path == *path))
            }
            Self::Service => false,
        };
        match (self, principal) {
            _ if !fits => Naming::Not,
            (Self::Account(_) | Self::Canonical(_), Principal::User { .. } | Principal::Role { .. }) => Naming::Account,
            // `*` in a trust policy opens a role to the store's accounts, never to every customer of a provider.
            (Self::Everybody, Principal::Anonymous) if requester.web.is_some() => Naming::Account,
            _ => Naming::Directly,
        }
    }
}
