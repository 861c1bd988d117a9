//! One decision in progress: the values of its condition keys, and the work that it may still do.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::account::AccountId;
use crate::action::Action;
use crate::iam_action::IamAction;
use crate::key::{Key, RequestKey, Values};
use crate::principal::{Principal, Requester};
use crate::resource::Resource;

/// The work of one decision, in bytes looked at. A tenant writes both the patterns and the text, whose product has no useful bound.
const WORK_MAX: usize = 1 << 19;
/// What a step costs besides its bytes.
const STEP_WORK: usize = 16;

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
    /// A value has the wrong type or is ambiguous, or the work is used up.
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

/// What is left of [`WORK_MAX`].
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    pub(crate) fn full() -> Budget {
        Budget(Cell::new(WORK_MAX))
    }

    /// Pays for one step over `bytes`. `None` from the first step that is too much.
    pub(crate) fn spend(&self, bytes: usize) -> Option<()> {
        self.0.set(self.0.get().saturating_sub(bytes + STEP_WORK));
        (self.0.get() > 0).then_some(())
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
    resource_account: Option<AccountId>,
    tags: &'a [(String, String)],
    path: OnceCell<String>,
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
            resource_account,
            tags,
            path: OnceCell::new(),
        }
    }

    pub(crate) fn resource_path(&self) -> &str {
        self.path.get_or_init(|| self.iam.map_or_else(|| self.ask.resource.path(), |iam| iam.path.to_owned()))
    }

    /// `None` if the work is used up, or the objects of a prefix may differ in it.
    pub(crate) fn values(&self, key: &Key) -> Option<Vec<Cow<'a, str>>> {
        self.budget.spend(0)?;
        if self.is_of_prefix && matches!(key, Key::ExistingTag(_) | Key::Request(RequestKey::Query("versionId"))) {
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
            (Key::PolicyArn, _) => self.iam.and_then(|iam| iam.policy_arn).map(Cow::from),
            (Key::UserName | Key::PrincipalTag | Key::Claim { .. } | Key::ExistingTag(_) | Key::Origin | Key::Absent, _) => None,
        };
        value.into_iter().collect()
    }
}

fn date(seconds: u64) -> Option<Cow<'static, str>> {
    OffsetDateTime::from_unix_timestamp(i64::try_from(seconds).ok()?).ok()?.format(&Rfc3339).ok().map(Cow::Owned)
}
