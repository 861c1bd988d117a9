//! The verdict on one action, by the rules of `docs/s3/permissions.md`. Accounts are numbered: the bucket's is [`HOME`].

use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const HOME: usize = 0;
pub(super) const GUEST: usize = 1;
pub(super) const FIRST: usize = 2;

/// Values of condition keys.
pub(super) type Values = BTreeMap<&'static str, String>;
pub(super) const EXISTING_TAG: &str = "s3:ExistingObjectTag/team";
pub(super) const REQUEST_TAG: &str = "s3:RequestObjectTag/team";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Grantee {
    Account(usize),
    AllUsers,
    AuthenticatedUsers,
    LogDelivery,
}

/// With S3's name of the permission.
pub(super) type Grant = (Grantee, &'static str);
pub(super) const FULL_CONTROL: &str = "FULL_CONTROL";

pub(super) fn private(owner: usize) -> Vec<Grant> {
    vec![(Grantee::Account(owner), FULL_CONTROL)]
}

#[derive(Clone, Debug)]
pub(super) struct Object {
    pub owner: usize,
    pub grants: Vec<Grant>,
    /// The value of its only tag, `team`.
    pub team: Option<&'static str>,
}

/// An element of a statement, or its `Not` form.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    pub negated: bool,
    pub entries: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Statement {
    pub denies: bool,
    /// `*`, ARNs, account numbers and canonical ids. `None` in a policy that is attached to a caller.
    pub principals: Option<Listed>,
    pub actions: Listed,
    pub resources: Listed,
    /// Operator, key and value.
    pub conditions: Vec<(&'static str, &'static str, String)>,
}

#[derive(Clone, Default, Debug)]
pub(super) struct Caller {
    /// `None`: anonymous.
    pub account: Option<usize>,
    pub is_root: bool,
    /// The entries of `Principal` that name the caller itself, its own ARN first; and those that name its account.
    pub names: Vec<String>,
    pub account_names: Vec<String>,
    pub policies: Vec<Statement>,
    pub is_session: bool,
    pub session_policy: Option<Vec<Statement>>,
    pub values: Values,
}

#[derive(Clone, Debug)]
pub(super) struct Bucket {
    pub arn: String,
    /// `None`: the controls were deleted.
    pub ownership: Option<&'static str>,
    pub grants: Vec<Grant>,
    pub policy: Vec<Statement>,
    /// The switches that are on for the bucket or its account.
    pub blocks: Vec<&'static str>,
    pub account_blocks: Vec<&'static str>,
}

/// One decision.
#[derive(Clone, Copy)]
pub(super) struct Question<'a> {
    pub caller: &'a Caller,
    /// Without `s3:`.
    pub action: &'a str,
    pub key: Option<&'a str>,
    pub object: Option<&'a Object>,
    pub values: &'a Values,
}

impl Bucket {
    pub(super) fn acls_count(&self) -> bool {
        self.ownership != Some("BucketOwnerEnforced")
    }

    pub(super) fn allows(&self, question: Question<'_>) -> bool {
        let by_session = question.caller.session_policy.as_ref().is_none_or(|policy| self.says(policy, false, false, question));
        !self.denies(question) && by_session && self.is_granted(question)
    }

    pub(super) fn denies(&self, question: Question<'_>) -> bool {
        let caller = question.caller;
        let repairs = question.action.ends_with("BucketPolicy") && caller.is_root && caller.account == Some(HOME);
        let mut own = [&caller.policies].into_iter().chain(&caller.session_policy);
        own.any(|policy| self.says(policy, true, true, question)) || (!repairs && self.says(&self.policy, true, true, question))
    }

    /// Whether a Deny of the other delete action refuses this deletion of an unversioned object.
    pub(super) fn keeps_unversioned(&self, question: Question<'_>) -> bool {
        if question.action == "DeleteObjectVersion" {
            return self.denies(Question { action: "DeleteObject", ..question });
        }
        let by_name: Vec<Statement> = self.policy.iter().filter(|statement| !statement.actions.negated).cloned().collect();
        self.says(&by_name, true, true, Question { action: "DeleteObjectVersion", ..question })
    }

    /// A writer by the bucket's ACL may give the new object its ACL and tags.
    pub(super) fn allows_on_new(&self, question: Question<'_>) -> bool {
        let grantee = question.caller.account.map_or(Grantee::AllUsers, Grantee::Account);
        let own = Object { owner: question.caller.account.unwrap_or(HOME), grants: vec![(grantee, FULL_CONTROL)], team: None };
        let writes = || Bucket { policy: Vec::new(), ..self.clone() }.allows(Question { action: "PutObject", ..question });
        self.allows(question) || (self.acls_count() && writes() && self.allows(Question { object: Some(&own), ..question }))
    }

    /// Whether the caller's account and the resource's owner both agree.
    fn is_granted(&self, question: Question<'_>) -> bool {
        let Question { caller, object, .. } = question;
        let (of_object, its_grants) = object.map_or((HOME, &[][..]), |object| (object.owner, &object.grants[..]));
        let (owner, grants, needed) = match question.action.replace("ObjectVersion", "Object").as_str() {
            _ if !self.acls_count() => (HOME, &[][..], ""),
            "ListBucket" | "ListBucketVersions" | "ListBucketMultipartUploads" => (HOME, &self.grants[..], "READ"),
            "PutObject" | "DeleteObject" if question.action != "DeleteObjectVersion" => (HOME, &self.grants[..], "WRITE"),
            "GetBucketAcl" => (HOME, &self.grants[..], "READ_ACP"),
            "PutBucketAcl" => (HOME, &self.grants[..], "WRITE_ACP"),
            "GetObject" | "GetObjectAttributes" => (of_object, its_grants, "READ"),
            "GetObjectAcl" => (of_object, its_grants, "READ_ACP"),
            "PutObjectAcl" => (of_object, its_grants, "WRITE_ACP"),
            action if action.ends_with("ObjectTagging") && caller.account == Some(of_object) => (of_object, &[][..], ""),
            _ => (HOME, &[][..], ""),
        };
        let is_own = caller.account == Some(owner);
        let by_account = caller.is_root || self.says(&caller.policies, false, false, question);
        let is_restricted = !is_own && self.blocks.contains(&"RestrictPublicBuckets") && is_public(&self.policy);
        let by_policy = owner == HOME && !is_restricted && self.says(&self.policy, false, by_account, question);
        let to_groups = !self.blocks.contains(&"IgnorePublicAcls");
        let by_acl =
            grants.iter().filter(|(_, permission)| [needed, FULL_CONTROL].contains(permission)).any(|(grantee, _)| match grantee {
                Grantee::Account(account) => by_account && caller.account == Some(*account),
                Grantee::AllUsers => to_groups,
                Grantee::AuthenticatedUsers => to_groups && caller.account.is_some(),
                Grantee::LogDelivery => false,
            });
        match caller.account {
            None => by_policy || by_acl,
            Some(_) if is_own => by_account || by_policy || by_acl,
            Some(_) => by_account && (by_policy || by_acl),
        }
    }

    /// Whether a statement of this effect applies. With `by_account` it is enough that it names the caller's account.
    fn says(&self, policy: &[Statement], denies: bool, by_account: bool, question: Question<'_>) -> bool {
        let Question { caller, action, key, .. } = question;
        let resource = key.map_or(self.arn.clone(), |key| format!("{}/{key}", self.arn));
        let names = |Listed { negated, entries }: &Listed| {
            let directly = entries.iter().any(|entry| entry == "*" || caller.names.contains(entry));
            let account = entries.iter().any(|entry| caller.account_names.contains(entry));
            if *negated { !(directly || (account && caller.is_root)) } else { directly || (account && by_account) }
        };
        policy.iter().any(|statement| {
            statement.denies == denies
                && statement.principals.as_ref().is_none_or(names)
                && statement.actions.covers(&format!("s3:{action}"))
                && statement.resources.covers(&resource)
                && statement.conditions.iter().all(|(operator, key, operand)| holds(operator, value(key, question), operand))
        })
    }
}

fn value<'a>(key: &str, question: Question<'a>) -> Option<&'a str> {
    if key == EXISTING_TAG {
        return question.object.and_then(|object| object.team);
    }
    question.values.get(key).or(question.caller.values.get(key)).map(String::as_str)
}

fn holds(operator: &str, value: Option<&str>, operand: &str) -> bool {
    match operator {
        "StringEquals" => value == Some(operand),
        "StringNotEquals" => value != Some(operand),
        _ => value.is_none_or(|value| value == operand),
    }
}

/// Whether it allows anything to everybody, without a condition that demands a fixed caller.
pub(super) fn is_public(policy: &[Statement]) -> bool {
    policy.iter().filter(|statement| !statement.denies).any(|statement| {
        let confines = |(operator, key, _): &(&str, &str, String)| *operator == "StringEquals" && *key == "aws:PrincipalAccount";
        statement.principals.iter().flat_map(|listed| &listed.entries).any(|entry| entry == "*")
            && !statement.conditions.iter().any(confines)
    })
}

impl Listed {
    pub(super) fn covers(&self, text: &str) -> bool {
        self.entries.iter().any(|pattern| matches(pattern.as_bytes(), text.as_bytes())) != self.negated
    }

    fn name(&self, plain: &str) -> String {
        format!("{}{plain}", if self.negated { "Not" } else { "" })
    }
}

/// With `*` and `?`, for ASCII.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some((b'*', rest)) => (0..=text.len()).any(|skipped| matches(rest, &text[skipped..])),
        Some((first, rest)) => text.first().is_some_and(|own| own == first || *first == b'?') && matches(rest, &text[1..]),
    }
}

impl Statement {
    pub(super) fn to_json(&self) -> Value {
        let mut written = json!({ "Effect": if self.denies { "Deny" } else { "Allow" } });
        written[self.actions.name("Action")] = json!(self.actions.entries);
        written[self.resources.name("Resource")] = json!(self.resources.entries);
        if let Some(principals) = &self.principals {
            let is_canonical = |entry: &&String| entry.len() == 64 && !entry.contains(':');
            let (canonical, others): (Vec<&String>, Vec<&String>) = principals.entries.iter().partition(is_canonical);
            for (family, entries) in [("CanonicalUser", canonical), ("AWS", others)].into_iter().filter(|(_, entries)| !entries.is_empty())
            {
                written[principals.name("Principal")][family] = json!(entries);
            }
        }
        for (operator, key, value) in &self.conditions {
            written["Condition"][operator][key] = json!(value);
        }
        written
    }
}
