//! Translates MinIO's policies. They look like S3's, but the same text means something else:
//!
//! - In a user's policy, a bucket is matched as `BUCKET/`. So `payroll/*` covers the bucket too, and `*-logs` covers none.
//! - A bucket policy applies only to unsigned requests.
//! - [Actions](super::actions) and [conditions](super::conditions) differ.
//!
//! Always holds: where the meaning cannot be kept, an Allow shrinks and a Deny grows. `ci/clients/minio-move.py` asks both stores.

use super::actions::{self, Actions};
use super::conditions;
use super::glob::{Patterns, WILDCARDS, covers};
use super::rule::{self, ARN_PREFIX, AccessRule};
use access::Action;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(in crate::import) struct TranslatedPolicy {
    pub(super) rules: Vec<AccessRule>,
    /// Why it allows less than the original.
    pub losses: BTreeSet<String>,
    /// The original allows some of MinIO's administration.
    pub(super) administers: bool,
}

/// An unknown field may restrict the statement, so it is refused.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
struct MinioStatement {
    #[serde(rename = "Sid")]
    _sid: Value,
    effect: String,
    principal: Value,
    action: TextSet,
    not_action: TextSet,
    resource: TextSet,
    not_resource: TextSet,
    condition: BTreeMap<String, BTreeMap<String, TextSet>>,
}

/// One value, or a list.
#[derive(Default)]
struct TextSet(Patterns);

impl TranslatedPolicy {
    /// `bucket` has the policy; `None` for that of a user. Fails with the reason if the document has an unknown form.
    pub(crate) fn new(document: &Value, bucket: Option<&str>) -> Result<TranslatedPolicy, String> {
        let statements = document.get("Statement").ok_or("it is no policy of MinIO")?;
        let statements = Option::<Vec<MinioStatement>>::deserialize(statements).map_err(|error| format!("it cannot be read: {error}"))?;
        let mut policy = TranslatedPolicy::default();
        for (statement, number) in statements.iter().flatten().zip(1..) {
            if bucket.is_none() || statement.names_anonymous() {
                policy.add(statement, number, bucket);
            }
        }
        // No bucket policy can grant it, and this store refuses a statement without an effect.
        policy.rules.retain(|rule| bucket.is_none() || rule.actions != Actions::from([Action::ListAllMyBuckets]));
        Ok(policy)
    }

    /// `None` if it has no statement.
    pub(crate) fn to_bucket_policy(&self) -> Option<String> {
        let mut statements = Vec::from_iter(self.rules.iter().map(AccessRule::to_statement));
        for statement in &mut statements {
            statement["Principal"] = "*".into();
            statement["Condition"]["StringEquals"]["aws:PrincipalType"] = "Anonymous".into();
        }
        (!statements.is_empty()).then(|| rule::document(&statements))
    }

    fn add(&mut self, statement: &MinioStatement, number: usize, bucket: Option<&str>) {
        let allows = statement.effect == "Allow";
        let actions = actions::translate(&statement.action.0, &statement.not_action.0, !allows);
        let is_administrative = statement.action.0.iter().any(|name| !name.starts_with("s3:"));
        self.administers |= allows && is_administrative;
        if actions.is_empty() {
            return;
        }
        let mut lose = |what: String| {
            let effect = if allows { "allows less" } else { "denies more" };
            self.losses.insert(format!("statement {number} {effect} than at MinIO, because {what} has no equivalent here"));
        };
        let mut rule = AccessRule { allows, actions, ..AccessRule::allow_all() };
        for (operator, keys) in &statement.condition {
            for (key, values) in keys {
                let translated = conditions::translate(operator, key, &values.0, &rule.actions, bucket.is_none());
                // Two of MinIO's keys can become one.
                match translated.filter(|(own, _)| own == key || !keys.contains_key(own)) {
                    Some((own, values)) => _ = rule.conditions.insert((operator.clone(), own), values),
                    None if allows => return lose(format!("its condition {operator} on {key}")),
                    None => lose(format!("its condition {operator} on {key}")),
                }
            }
        }
        // MinIO ignores the resources of a user's statement that may be about its administration, as one with the action `*` is.
        if !allows && is_administrative && bucket.is_none() {
            return self.rules.push(rule);
        }
        let listed = &statement.resource.0;
        let excepted = &statement.not_resource.0;
        if listed.is_empty() == excepted.is_empty() {
            lose("having both or neither of Resource and NotResource".to_owned());
            return self.rules.extend((!allows).then_some(rule));
        }
        rule.is_negated = listed.is_empty();
        rule.resources.clear();
        for arn in listed.union(excepted) {
            let pattern = arn.strip_prefix(ARN_PREFIX).or((arn == "*").then_some("*"));
            // The stores spell the resource of ListBuckets differently, which only such a pattern can tell.
            let comparable = pattern.filter(|pattern| !pattern.contains('?') || !pattern.trim_matches(['*', '?', '/']).is_empty());
            let translated = comparable.and_then(|pattern| conditions::translate_variables(pattern, bucket.is_none()));
            if translated.is_none() {
                lose(format!("its resource {arn}"));
            }
            let certain_start = pattern.and_then(|pattern| pattern.split(['$', '?']).next()).unwrap_or_default();
            let takes_rights = allows == rule.is_negated;
            rule.resources.extend(translated.or_else(|| takes_rights.then(|| format!("{certain_start}*"))));
        }
        let rules = split_by_target(&rule, bucket).into_iter();
        let rules = rules.map(|rule| if rule.is_negated && rule.resources.is_empty() { rule.everywhere() } else { rule });
        self.rules.extend(rules.filter(|rule| !rule.is_void()).flat_map(narrow_reads_by_tag));
    }
}

/// MinIO judges the source of a copy, and a read of attributes, as if the object had no tags. So tags must open neither here.
fn narrow_reads_by_tag(mut rule: AccessRule) -> Vec<AccessRule> {
    let is_of_tag = |key: &str| key.starts_with("s3:ExistingObjectTag/");
    let mut denial = AccessRule { allows: false, ..rule.clone() };
    denial.conditions.retain(|(_, key), _| !is_of_tag(key));
    let holds_untagged = rule.conditions.keys().all(|(operator, key)| !is_of_tag(key) || operator.contains("Not"));
    if denial.conditions == rule.conditions || rule.allows == holds_untagged || !rule.actions.contains(&Action::GetObject) {
        return vec![rule];
    }
    let of_attributes = AccessRule { actions: [Action::GetObjectAttributes, Action::GetObjectVersionAttributes].into(), ..denial.clone() };
    let is_no_copy = ("Null".to_owned(), "s3:x-amz-copy-source".to_owned());
    if rule.allows {
        rule.conditions.insert(is_no_copy, ["true".to_owned()].into());
        return vec![rule, of_attributes];
    }
    denial.conditions.insert(is_no_copy, ["false".to_owned()].into());
    vec![rule, of_attributes, denial]
}

/// Restates a rule whose resources are MinIO's, which match buckets and objects in different ways.
fn split_by_target(rule: &AccessRule, bucket: Option<&str>) -> Vec<AccessRule> {
    let buckets: Patterns = match bucket {
        Some(name) => rule.resources.iter().filter(|pattern| covers(pattern, name)).cloned().collect(),
        None => rule.resources.iter().flat_map(|pattern| buckets_of(pattern)).map(str::to_owned).collect(),
    };
    let mut objects: Patterns = rule.resources.iter().filter(|pattern| pattern.contains(['/', '*', '?'])).cloned().collect();
    if rule.allows == rule.is_negated {
        // At MinIO a fixed key also names the folder of that name.
        let fixed = objects.iter().filter(|pattern| !pattern.contains(WILDCARDS) && !pattern.ends_with('/'));
        objects = &objects | &fixed.map(|key| format!("{key}/")).collect();
    }
    let part = |actions: Actions, resources: Patterns| AccessRule { actions, resources, ..rule.clone() };
    let mut rules = Vec::new();
    let mut actions = rule.actions.clone();

    // MinIO judges an object's ACL by its bucket. That is the same only if the rule is about whole buckets.
    let is_whole = |name: &str| {
        let has_objects = objects.contains(name) || objects.contains(&format!("{name}/*"));
        buckets.contains(name) && has_objects && !name.trim_end_matches('*').contains(WILDCARDS)
    };
    if !buckets.union(&objects).all(|pattern| is_whole(pattern.trim_suffix("/*"))) {
        let of_acls: Actions = actions.iter().copied().filter(|action| actions::is_of_object_acl(*action)).collect();
        match (rule.allows, rule.is_negated) {
            (true, _) => actions = &actions - &of_acls,
            (false, true) => rules.push(part(of_acls, Patterns::new())),
            (false, false) => rules.push(part(of_acls, buckets.iter().map(|name| format!("{name}/*")).collect())),
        }
    }

    // One statement will do if the patterns for buckets match no further object, and those for objects no further bucket.
    let adds_objects = buckets.difference(&objects).any(|name| name.contains(WILDCARDS) && !is_whole(name));
    let adds_buckets = objects.difference(&buckets).any(|pattern| !pattern.contains('/'));
    let (of_objects, of_buckets): (Actions, Actions) = actions.iter().partition(|action| actions::is_of_object(**action));
    if adds_objects || adds_buckets || of_objects.is_empty() || of_buckets.is_empty() {
        rules.extend([part(of_buckets, buckets), part(of_objects, objects)]);
    } else {
        rules.push(part(actions, &buckets | &objects));
    }
    rules
}

/// Patterns for the buckets whose `NAME/` matches `pattern`, or whose name equals it.
fn buckets_of(pattern: &str) -> impl Iterator<Item = &str> {
    let unchanged = (pattern.ends_with('*') || !pattern.contains(WILDCARDS)).then_some(pattern);
    let before_slash = pattern.trim_end_matches('*').strip_suffix(['/', '?']);
    unchanged.into_iter().chain(before_slash).filter(|name| !name.is_empty() && !name.contains('/'))
}

impl MinioStatement {
    /// Any other statement of a bucket policy has no effect at MinIO.
    fn names_anonymous(&self) -> bool {
        let names = TextSet::of(self.principal.get("AWS").unwrap_or(&self.principal)).0;
        names.contains("*") || (self.effect != "Allow" && names.iter().any(|name| name.trim_matches(WILDCARDS).is_empty()))
    }
}

impl TextSet {
    fn of(value: &Value) -> TextSet {
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter(|value| !value.is_null());
        TextSet(values.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned)).collect())
    }
}

impl<'de> Deserialize<'de> for TextSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TextSet, D::Error> {
        Ok(TextSet::of(&Value::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn translate(effect: &str, action: &str, resource: &str, condition: Value) -> TranslatedPolicy {
        let statement =
            json!({ "Effect": effect, "Action": action, "Resource": format!("{ARN_PREFIX}{resource}"), "Condition": condition });
        TranslatedPolicy::new(&json!({ "Statement": [statement] }), None).unwrap()
    }

    fn resources(policy: &TranslatedPolicy, action: Action) -> String {
        let rules = policy.rules.iter().filter(|rule| rule.actions.contains(&action));
        Vec::from_iter(rules.flat_map(|rule| rule.resources.clone())).join(" ")
    }

    #[test]
    fn a_bucket_is_matched_with_a_slash_behind_it() {
        for (pattern, buckets) in [("pay/*", "pay"), ("pay", "pay"), ("pay*", "pay*"), ("*-log", ""), ("*-log/*", "*-log"), ("pay/a*", "")]
        {
            assert_eq!(resources(&translate("Allow", "s3:ListBucket", pattern, json!({})), Action::ListBucket), buckets);
        }
        assert_eq!(resources(&translate("Allow", "s3:*", "*-log/*", json!({})), Action::GetObject), "*-log/*");
    }

    #[test]
    fn a_deny_of_objects_covers_their_versions() {
        assert_eq!(resources(&translate("Deny", "s3:GetObject", "pay/*", json!({})), Action::GetObjectVersion), "pay/*");
    }

    #[test]
    fn what_has_no_equivalent_shrinks_an_allow_and_widens_a_deny() {
        for (resource, condition) in [("pay/${jwt:sub}/*", json!({})), ("pay/*", json!({ "StringEquals": { "aws:groups": "a" } }))] {
            for (effect, expected) in [("Allow", ""), ("Deny", "pay/*")] {
                let policy = translate(effect, "s3:PutObject", resource, condition.clone());
                assert_eq!(resources(&policy, Action::PutObject), expected);
                assert!(policy.losses.len() == 1 && policy.rules.iter().all(|rule| rule.conditions.is_empty()));
            }
        }
    }

    #[test]
    fn a_tag_opens_no_copy_and_no_attributes() {
        for (effect, operator, is_no_copy) in [("Allow", "StringEquals", "true"), ("Deny", "StringNotEquals", "false")] {
            let policy = translate(effect, "s3:GetObject", "pay/*", json!({ operator: { "s3:ExistingObjectTag/a": "b" } }));
            assert!(policy.rules.iter().any(|rule| rule.to_statement()["Condition"]["Null"]["s3:x-amz-copy-source"][0] == is_no_copy));
            assert!(policy.rules.iter().any(|rule| !rule.allows && rule.actions.contains(&Action::GetObjectAttributes)));
        }
    }

    #[test]
    fn a_key_has_no_rights_if_its_parent_lacks_or_denies_all_that_it_is_allowed() {
        let own = || translate("Allow", "s3:PutObject", "pay/a/*", json!({}));
        let all = translate("Allow", "s3:*", "*", json!({})).rules;
        let but = |resource, condition| [all.clone(), translate("Deny", "s3:PutObject", resource, condition).rules].concat();
        for (parent, has_none) in [
            (all.clone(), false),
            (Vec::new(), true),
            (but("pay/*", json!({})), true),
            (but("pay/a/b/*", json!({})), false),
            (but("pay/*", json!({ "Bool": { "aws:SecureTransport": "false" } })), false),
        ] {
            assert_eq!(rule::allow_nothing_together(&parent, &own().rules, "ann"), has_none, "{parent:?}");
        }
    }
}
