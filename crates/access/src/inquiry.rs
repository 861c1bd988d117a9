//! One decision in progress: its resource, and the values of its condition keys.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::account::AccountId;
use crate::action::Action;
use crate::attributes::{Reading, without_path};
use crate::budget::{Budget, STEP_WORK};
use crate::iam_action::IamAction;
use crate::key::{Key, RequestKey, Values};
use crate::principal::{Principal, Requester};
use crate::resource::Resource;

/// What a request wants to do.
#[derive(Clone, Copy)]
pub struct Ask<'a> {
    pub action: Action,
    pub resource: Resource<'a>,
    pub values: &'a dyn Values,
}

/// Three-valued logic, ordered so that "and" is the minimum and "or" the maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Truth {
    No,
    /// A value is not known, has the wrong type or is ambiguous, or the work is used up.
    Unknown,
    Yes,
}

impl Truth {
    pub(crate) fn of(known: Option<bool>) -> Truth {
        known.map_or(Truth::Unknown, |yes| if yes { Truth::Yes } else { Truth::No })
    }

    pub(crate) fn negated_if(self, negated: bool) -> Truth {
        match self {
            Truth::No if negated => Truth::Yes,
            Truth::Yes if negated => Truth::No,
            same => same,
        }
    }

    pub(crate) fn any(truths: impl Iterator<Item = Truth>) -> Truth {
        let mut best = Truth::No;
        for truth in truths {
            best = best.max(truth);
            if best == Truth::Yes {
                break;
            }
        }
        best
    }

    pub(crate) fn all(truths: impl Iterator<Item = Truth>) -> Truth {
        Truth::any(truths.map(|truth| truth.negated_if(true))).negated_if(true)
    }
}

/// What a call of the IAM API asks for.
#[derive(Clone, Copy)]
pub(crate) struct IamTarget<'a> {
    pub action: IamAction,
    /// The last two parts of the resource's ARN.
    pub owner: &'a str,
    pub path: &'a str,
    pub policy_arn: Option<&'a str>,
}

pub(crate) struct Inquiry<'a> {
    pub requester: Requester<'a>,
    pub ask: Ask<'a>,
    pub budget: Budget,
    /// Whether the verdict may be another for another object.
    pub looked_at_object: Cell<bool>,
    /// The resource stands for all objects whose path begins with its own.
    pub is_of_prefix: bool,
    /// If set, it takes the place of the action and the resource in `ask`.
    pub iam: Option<IamTarget<'a>>,
    pub reading: Cell<Reading>,
    /// A path or a tag was looked at, so the other reading may give another result.
    pub looked_at_attributes: Cell<bool>,
    resource_account: Option<AccountId>,
    tags: &'a [(String, String)],
    /// The last part of the resource's ARN, and the same with its IAM path if it has one.
    path: OnceCell<(String, Option<String>)>,
}

impl<'a> Inquiry<'a> {
    pub(crate) fn new(requester: Requester<'a>, ask: Ask<'a>, resource_account: Option<AccountId>, tags: &'a [(String, String)]) -> Self {
        Inquiry {
            requester,
            ask,
            budget: Budget::full(),
            looked_at_object: Cell::new(false),
            is_of_prefix: false,
            iam: None,
            reading: Cell::new(Reading::Full),
            looked_at_attributes: Cell::new(false),
            resource_account,
            tags,
            path: OnceCell::new(),
        }
    }

    /// Each spelling of the last part of the resource's ARN.
    pub(crate) fn resource_paths(&self) -> impl Iterator<Item = &str> {
        let (plain, with_path) = self.path.get_or_init(|| {
            let given = self.iam.map_or_else(|| self.ask.resource.path(), |iam| iam.path.to_owned());
            let is_of_iam = self.iam.is_some() || matches!(self.ask.resource, Resource::Role(..));
            match is_of_iam.then(|| without_path(&given)).flatten() {
                Some(plain) => (plain, Some(given)),
                None => (given, None),
            }
        });
        [plain.as_str()].into_iter().chain(self.attribute(with_path.as_deref()))
    }

    /// The other spelling of the `value` of `key`, if that is the ARN of something with a path.
    pub(crate) fn with_path(&self, key: &Key, value: &str) -> Option<String> {
        match key {
            Key::PrincipalArn => self.attribute(self.requester.attributes?.path.as_deref()).map(|path| value.replacen('/', path, 1)),
            Key::PolicyArn => self.attribute(self.iam?.policy_arn.filter(|given| *given != value)).map(str::to_owned),
            _ => None,
        }
    }

    /// Every path and tag passes through here.
    fn attribute<'t>(&self, value: Option<&'t str>) -> Option<&'t str> {
        value.filter(|_| self.reading.get() == Reading::Full).inspect(|_| self.looked_at_attributes.set(true))
    }

    /// For a key without a value: those that it may have unseen. `None`: any.
    pub(crate) fn unseen_values(&self, key: &Key) -> Option<&'static [&'static str]> {
        let has = |key, wanted: &str| self.ask.values.get(&key).iter().any(|value| value == wanted);
        match key {
            // A signature of version 2 does not say when it was made.
            Key::Request(RequestKey::SignatureAgeMs) if has(RequestKey::SignatureVersion, "AWS") => None,
            // A proxy has ended TLS. It is trusted to accept no older version than a node does.
            Key::Request(RequestKey::TlsVersion) if has(RequestKey::SecureTransport, "true") => Some(&["1.2", "1.3"]),
            _ => Some(&[]),
        }
    }

    /// `None` if the work is used up, the key is a claim that could not be read, or the objects of a prefix may differ in it.
    pub(crate) fn values(&self, key: &Key) -> Option<Vec<Cow<'a, str>>> {
        self.budget.spend(0)?;
        if self.is_of_prefix && matches!(key, Key::ExistingTag(_) | Key::Request(RequestKey::Query("versionId"))) {
            return None;
        }
        if let Key::Claim { provider, name } = key
            && self.requester.web.is_some_and(|web| web.provider == *provider)
            && self.ask.values.is_claim_unknown(name)
        {
            return None;
        }
        let values = self.look_up(key);
        self.budget.spend(values.iter().map(|value| value.len() + STEP_WORK).sum()).map(|()| values)
    }

    fn look_up(&self, key: &Key) -> Vec<Cow<'a, str>> {
        let Requester { principal, token_issued_s, web, .. } = self.requester;
        let value: Option<Cow<'a, str>> = match (key, principal) {
            (Key::Request(key), _) => return self.ask.values.get(key),
            (Key::CurrentTime, _) => self.ask.values.get(&RequestKey::EpochTime).first().and_then(|now| date(now.parse().ok()?)),
            (Key::UserName, Principal::User { name, .. }) => Some(name.into()),
            (Key::UserId, _) | (Key::PrincipalAccount, Principal::Anonymous) => Some(principal.user_id_with(self.requester.id).into()),
            (Key::PrincipalAccount, _) => principal.account().map(|account| account.to_string().into()),
            (Key::PrincipalArn | Key::IsService, Principal::Anonymous) => None,
            (Key::PrincipalArn, Principal::Role { account, role, .. }) => Some(Resource::Role(*account, role).to_string().into()),
            (Key::PrincipalArn, _) => Some(principal.arn().into()),
            (Key::PrincipalType, Principal::Anonymous) => Some("Anonymous".into()),
            (Key::PrincipalType, Principal::Root { .. }) => Some("Account".into()),
            (Key::PrincipalType, Principal::User { .. }) => Some("User".into()),
            (Key::PrincipalType, Principal::Role { .. }) => Some("AssumedRole".into()),
            (Key::IsService, _) => Some("false".into()),
            (Key::ResourceAccount, _) => self.resource_account.map(|account| account.to_string().into()),
            (Key::TokenIssueTime, _) => token_issued_s.and_then(date),
            (Key::MultiFactorAuthPresent, _) => token_issued_s.map(|_| "false".into()),
            (Key::FederatedProvider, _) => {
                web.zip(principal.account()).map(|(web, account)| format!("arn:aws:iam::{account}:oidc-provider/{}", web.provider).into())
            }
            (Key::Subject(provider), _) => web.filter(|web| web.provider == *provider).map(|web| web.subject.as_str().into()),
            (Key::Audience(provider), _) => web.filter(|web| web.provider == *provider).map(|web| web.audience.as_str().into()),
            (Key::Claim { provider, name }, _) if web.is_some_and(|web| web.provider == *provider) => return self.ask.values.claim(name),
            (Key::ExistingTag(tag), _) if self.ask.action.sees_tags() => {
                self.looked_at_object.set(true);
                self.tags.iter().find(|(name, _)| name == tag).map(|(_, value)| value.into())
            }
            (Key::PolicyArn, _) => self.iam.and_then(|iam| iam.policy_arn).map(|arn| without_path(arn).map_or(arn.into(), Cow::from)),
            (Key::PrincipalTag(name), _) => {
                self.attribute(self.requester.attributes.and_then(|own| own.tags.get(name)).map(String::as_str)).map(Cow::from)
            }
            (Key::UserName | Key::Claim { .. } | Key::ExistingTag(_) | Key::Origin | Key::Absent, _) => None,
        };
        value.into_iter().collect()
    }
}

fn date(seconds: u64) -> Option<Cow<'static, str>> {
    OffsetDateTime::from_unix_timestamp(i64::try_from(seconds).ok()?).ok()?.format(&Rfc3339).ok().map(Cow::Owned)
}
