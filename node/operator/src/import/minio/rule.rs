//! A translated statement. It means what it does in S3.

use super::actions::{self, Actions};
use super::conditions::USER_NAME;
use super::glob::{self, Patterns};
use access::{Action, IDENTITY_POLICY_BYTES_MAX};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const ARN_PREFIX: &str = "arn:aws:s3:::";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct AccessRule {
    pub allows: bool,
    pub actions: Actions,
    /// Without [`ARN_PREFIX`].
    pub resources: Patterns,
    /// The rule is about all other resources.
    pub is_negated: bool,
    /// By operator and key.
    pub conditions: BTreeMap<(String, String), Patterns>,
}

impl AccessRule {
    pub(super) fn allow_all() -> AccessRule {
        let resources = ["*".to_owned()].into();
        AccessRule { allows: true, actions: actions::all().collect(), resources, is_negated: false, conditions: BTreeMap::new() }
    }

    /// The same rule for all resources.
    pub(super) fn everywhere(self) -> AccessRule {
        AccessRule { resources: ["*".to_owned()].into(), is_negated: false, ..self }
    }

    /// Whether it applies to no request.
    pub(super) fn is_void(&self) -> bool {
        self.actions.is_empty() || self.resources.is_empty() || self.conditions.values().any(Patterns::is_empty)
    }

    /// What it means for `user`, whichever user holds it. `None` if it never applies to `user`.
    pub(super) fn of_user(&self, user: &str) -> Option<AccessRule> {
        let fill = |patterns: &Patterns| Patterns::from_iter(patterns.iter().map(|pattern| pattern.replace(USER_NAME, user)));
        let mut conditions = BTreeMap::new();
        for ((operator, key), values) in &self.conditions {
            let fits = |value: &String| match operator {
                _ if operator.contains("Like") => glob::covers(value, user),
                _ if operator.contains("IgnoreCase") => value.eq_ignore_ascii_case(user),
                _ => value == user,
            };
            if key != "aws:username" {
                conditions.insert((operator.clone(), key.clone()), fill(values));
            } else if fill(values).iter().any(fits) == operator.contains("Not") {
                return None;
            }
        }
        Some(AccessRule { resources: fill(&self.resources), conditions, ..self.clone() })
    }

    pub(super) fn to_statement(&self) -> Value {
        let mut statement = json!({ "Effect": if self.allows { "Allow" } else { "Deny" } });
        let others: Actions = actions::all().filter(|action| !self.actions.contains(action)).collect();
        // `NotAction` also covers IAM and STS. Only a list of S3's resources keeps those out.
        if !self.is_negated && (1..self.actions.len() / 4).contains(&others.len()) {
            statement["NotAction"] = json!(actions::spell(&others));
        } else {
            statement["Action"] = json!(actions::spell(&self.actions));
        }
        let field = if self.is_negated { "NotResource" } else { "Resource" };
        statement[field] = self.resources.iter().map(|pattern| format!("{ARN_PREFIX}{pattern}")).collect();
        for ((operator, key), values) in &self.conditions {
            statement["Condition"][operator][key] = json!(values);
        }
        statement
    }
}

/// Whether `user` can do nothing under `rules`: none allows anything, or a Deny without conditions covers each Allow.
pub(super) fn allow_nothing(rules: &[AccessRule], user: &str) -> bool {
    let rules = Vec::from_iter(rules.iter().filter_map(|rule| rule.of_user(user)));
    let denials = Vec::from_iter(rules.iter().filter(|rule| !rule.allows && !rule.is_negated && rule.conditions.is_empty()));
    let is_denied = |action: &Action, resource: &str| {
        denials.iter().any(|rule| rule.actions.contains(action) && rule.resources.iter().any(|denied| glob::covers(denied, resource)))
    };
    rules.iter().filter(|rule| rule.allows).all(|rule| {
        let mut resources = rule.resources.iter().map(|resource| if rule.is_negated { "*" } else { resource });
        resources.all(|resource| rule.actions.iter().all(|action| is_denied(action, resource)))
    })
}

/// Whether a service account of `user` can do nothing, because its `parent` or its `own` rules allow nothing beside the other's denials.
/// It does not notice Allows that merely have no request in common.
pub(super) fn allow_nothing_together(parent: &[AccessRule], own: &[AccessRule], user: &str) -> bool {
    [(parent, own), (own, parent)].into_iter().any(|(one, other)| {
        let rules = Vec::from_iter(one.iter().chain(other.iter().filter(|rule| !rule.allows)).cloned());
        allow_nothing(&rules, user)
    })
}

pub(super) fn document(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

/// Identity policies that have all `rules` together, named `NAME`, `NAME+2` and so on. MinIO takes longer ones than this store does.
pub(super) fn identity_policies(name: &str, rules: &[AccessRule]) -> BTreeMap<String, String> {
    let mut parts: Vec<Vec<Value>> = Vec::new();
    // Denials sort first, so the first part alone allows no more than all do.
    for statement in std::collections::BTreeSet::from_iter(rules).into_iter().map(AccessRule::to_statement) {
        match parts.last_mut() {
            Some(part) if document(part).len() + statement.to_string().len() < IDENTITY_POLICY_BYTES_MAX => part.push(statement),
            _ => parts.push(vec![statement]),
        }
    }
    let name_of = |number: usize| if number == 1 { name.to_owned() } else { format!("{name}+{number}") };
    parts.iter().zip(1..).map(|(part, number)| (name_of(number), document(part))).collect()
}
