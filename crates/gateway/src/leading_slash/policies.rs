//! Finds the policies that name a key with a leading slash. Such a Deny would not apply to the rewritten key.
//!
//! A policy names keys in `Resource`, in `NotResource`, and in a condition on `s3:x-amz-copy-source`. A condition on `s3:prefix` does not
//! count, because the prefixes of listings are not rewritten.
//!
//! Always holds: a document that cannot be read is never taken for one without such a key.

use access::AccountId;
use control::directory::accounts::StoredPolicy;
use control::directory::iam::{AccountPolicy, Profile};
use control::{Directory, Row};
use serde_json::Value;

/// How much of a policy's text a finding repeats.
const QUOTED_CHARS_MAX: usize = 200;

/// A policy of users, groups or roles that the rule cannot be used with.
pub(crate) struct SlashedPolicy {
    /// The only account whose callers can hold it. `None`: those of any account can.
    pub account: Option<AccountId>,
    /// The policy and its fault, for the operator.
    pub finding: String,
}

/// All such policies in `directory`, whether or not they are attached.
pub(crate) fn in_directory(directory: &Directory) -> Vec<SlashedPolicy> {
    let account_of = |row: &str| AccountId::parse(row.split_once('/')?.0);
    let mut found = Vec::new();
    let mut judge = |account, title: std::fmt::Arguments<'_>, text: &str| {
        found.extend(fault(text).map(|fault| SlashedPolicy { account, finding: format!("{title} {fault}") }));
    };
    for (name, policy) in directory.all::<StoredPolicy>() {
        judge(None, format_args!("the policy {name}"), &policy.text);
    }
    for (row, policy) in directory.all::<AccountPolicy>() {
        judge(account_of(&row), format_args!("the IAM policy {row}"), policy.text().unwrap_or_default());
    }
    for (row, profile) in directory.all::<Profile>() {
        for (name, text) in &profile.inline {
            judge(account_of(&row), format_args!("the inline policy {name} of {row}"), text);
        }
    }
    // `all` has skipped the rows that do not decode.
    let undecodable = directory.undecodable_tables();
    for table in [StoredPolicy::TABLE, AccountPolicy::TABLE, Profile::TABLE].into_iter().filter(|table| undecodable.contains(*table)) {
        found.push(SlashedPolicy { account: None, finding: format!("a row of the root group's table {table} cannot be read") });
    }
    found
}

/// Why the rule cannot be used with the policy `text`, as the end of a sentence about that policy.
pub(crate) fn fault(text: &str) -> Option<String> {
    let text = access::unmarked(text);
    // This runs for requests too, and most policies need no parsing. JSON may escape a slash.
    if text.trim_start().starts_with('{') && !text.contains("//") && !text.contains('\\') {
        return None;
    }
    let Ok(document) = serde_json::from_str::<Value>(text) else { return Some("cannot be read".to_owned()) };
    let named = one_or_many(&document["Statement"]).iter().find_map(slashed_name)?;
    Some(format!("names {:?}", String::from_iter(named.chars().take(QUOTED_CHARS_MAX))))
}

/// The first resource or copy source of `statement` whose key begins with a slash.
fn slashed_name(statement: &Value) -> Option<&str> {
    let mut resources = texts(&statement["Resource"]).chain(texts(&statement["NotResource"]));
    let conditions = statement["Condition"].as_object().into_iter().flatten().filter_map(|(_, keys)| keys.as_object()).flatten();
    let mut sources = conditions.filter(|(key, _)| key.eq_ignore_ascii_case("s3:x-amz-copy-source")).flat_map(|(_, values)| texts(values));
    resources.find(|arn| has_slashed_key(arn)).or_else(|| sources.find(|source| has_slashed_key(source.trim_prefix('/'))))
}

/// Whether the first slash of `pattern`, which ends the bucket's name, is followed by another.
fn has_slashed_key(mut pattern: &str) -> bool {
    // The slash in a variable such as `${aws:PrincipalTag/team}` does not end the name.
    while let Some((_, variable)) = pattern.split_once("${").filter(|(before, _)| !before.contains('/')) {
        pattern = variable.split_once('}').map_or(variable, |(_, after)| after);
    }
    pattern.split_once('/').is_some_and(|(_, key)| key.starts_with('/'))
}

fn one_or_many(element: &Value) -> &[Value] {
    element.as_array().map_or(std::slice::from_ref(element), Vec::as_slice)
}

fn texts(element: &Value) -> impl Iterator<Item = &str> {
    one_or_many(element).iter().filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_found_wherever_it_names_a_key_with_a_leading_slash() {
        let policies =
            |element: &str| [format!(r#"{{"Statement":{{{element}}}}}"#), format!("\u{feff}{{\"Statement\":[{{}},{{{element}}}]}}")];
        for element in [
            r#""Resource":"arn:aws:s3:::b//a/*""#,
            r#""NotResource":["arn:aws:s3:::b/*","arn:aws:s3:::*//a"]"#,
            r#""Resource":"arn:aws:s3:::b\/\u002fa""#,
            r#""Resource":"arn:aws:s3:::${aws:PrincipalTag/team}//a""#,
            r#""Condition":{"Bool":{},"StringLike":{"S3:X-Amz-Copy-Source":["b/a","b//a*"]}}"#,
        ] {
            assert!(policies(element).iter().all(|text| fault(text).is_some_and(|fault| fault.starts_with("names"))), "{element}");
        }
        for element in [
            r#""Resource":"arn:aws:s3:::b/a//c""#,
            r#""Resource":"arn:aws:s3:::b/${aws:username}/*","Sid":"b//a""#,
            r#""Condition":{"StringLike":{"aws:Referer":"https://a.test/*","s3:prefix":["/","//a"],"s3:x-amz-copy-source":"/b/a"}}"#,
        ] {
            assert_eq!(policies(element).map(|text| fault(&text)), [None, None], "{element}");
        }
        for text in ["", r#"{"Statement":{"Resource":"arn:aws:s3:::b//"#] {
            assert_eq!(fault(text).as_deref(), Some("cannot be read"));
        }
    }
}
