//! The decision on a call of the IAM API.
//!
//! Always holds: only a policy that was compiled by [`Policy::parse_with_iam`](crate::Policy::parse_with_iam) allows a call. Any other may
//! have been written when `*`, `NotAction` and `iam:*` gave no such right. A Deny counts in every policy.

use crate::action::Action;
use crate::caller::Caller;
use crate::decision::{Decision, Reason, conclude, consent_of_account};
use crate::iam_action::IamAction;
use crate::inquiry::{Ask, IamTarget, Inquiry};
use crate::key::Values;
use crate::principal::Principal;
use crate::resource::Resource;

/// What a call of the IAM API wants to do.
#[derive(Clone, Copy)]
pub struct IamAsk<'a> {
    pub action: IamAction,
    /// Such as `arn:aws:iam::000000000001:user/staff/ann`, with its path. The operator's policies have `aws` in place of an account.
    pub arn: &'a str,
    /// The value of `iam:PolicyARN`: the policy that is attached or detached, with its path.
    pub policy_arn: Option<&'a str>,
    pub values: &'a dyn Values,
}

impl<'a> IamAsk<'a> {
    /// An ask that attaches no policy.
    pub fn new(action: IamAction, arn: &'a str, values: &'a dyn Values) -> IamAsk<'a> {
        IamAsk { action, arn, policy_arn: None, values }
    }
}

/// Whether `caller` may make a call. Nothing of another account is ever allowed. Of temporary credentials only a role's can be: any
/// others could make themselves a key that outlasts them. For the same reason no service account can be.
pub fn decide_iam<'a>(caller: &'a Caller, ask: &IamAsk<'_>) -> Decision<'a> {
    let refused = |reason| Decision { allowed: false, reason, looked_at_object: false };
    if caller.session.is_some() && !matches!(caller.principal, Principal::Role { .. }) {
        return refused(Reason::NotBySession);
    }
    if caller.is_service_account() {
        return refused(Reason::NotByKey);
    }
    let is_own = |owner: &str| caller.account().is_some_and(|account| owner == "aws" || owner == account.to_string());
    let parts = ask.arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':'));
    let Some((owner, path)) = parts.filter(|(owner, _)| is_own(owner)) else { return refused(Reason::NotByOwner) };
    // Statements look at `iam` in place of this action and resource.
    let of_account = Ask { action: Action::ListAllMyBuckets, resource: Resource::All, values: ask.values };
    let mut inquiry = Inquiry::new(caller.requester(), of_account, caller.account(), &[]);
    inquiry.iam = Some(IamTarget { action: ask.action, owner, path, policy_arn: ask.policy_arn });
    conclude(caller, &inquiry, None, || consent_of_account(caller, &inquiry).ok_or(Reason::NotByIdentity))
}
