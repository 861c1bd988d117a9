//! Translates the policy of a service account, for the import and for the admin API.
//!
//! Always holds: the result says nothing of the parent's rights. The gateway applies those anew to each request.

use super::iam_export::is_empty_policy;
use super::policy::TranslatedPolicy;
use super::rule::identity_policies;
use super::stored_policy::check_statements;
use crate::operator::Error;
use control::directory::key_terms::OwnPolicy;
use serde_json::Value;

/// The policy that a client of the admin API has sent. `None` if MinIO takes `text` for no policy.
/// Fails with [`Error::Invalid`] unless it keeps its whole meaning here, because that API cannot warn.
pub fn translate_key_policy(text: &str) -> Result<Option<OwnPolicy>, Error> {
    if text.trim().is_empty() {
        return Ok(None);
    }
    let document: Value = serde_json::from_str(text).map_err(|error| Error::Invalid(format!("the policy is not JSON: {error}")))?;
    if is_empty_policy(&document) {
        return Ok(None);
    }
    check_statements(&document).map_err(|why| Error::Invalid(format!("the policy is refused: {why}")))?;
    let (policy, translated) = translate(&document).map_err(|why| Error::Invalid(format!("the policy is refused: {why}")))?;
    if !translated.losses.is_empty() {
        return Err(Error::Invalid(format!("the policy is refused: {}", Vec::from_iter(translated.losses).join("; "))));
    }
    Ok(Some(policy))
}

/// What is stored for `document`, and the translation that it stems from. Fails with the reason.
pub(super) fn translate(document: &Value) -> Result<(OwnPolicy, TranslatedPolicy), String> {
    let translated = TranslatedPolicy::new(document, None)?;
    let policy = OwnPolicy { original: document.to_string(), parts: identity_policies("key", &translated.rules).into_values().collect() };
    policy.check()?;
    Ok((policy, translated))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The number of parts; `None` if the key inherits.
    fn parts(text: &str) -> Result<Option<usize>, String> {
        translate_key_policy(text).map(|policy| policy.map(|policy| policy.parts.len())).map_err(|error| error.to_string())
    }

    fn reading(effect: &str, resource: &str) -> String {
        let statement = json!({ "Effect": effect, "Action": ["s3:GetObject"], "Resource": [format!("arn:aws:s3:::{resource}")] });
        json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
    }

    #[test]
    fn only_an_empty_policy_inherits_and_one_without_statements_allows_nothing() {
        for text in ["", "null", "{}", r#"{"Version":"","Statement":null}"#] {
            assert_eq!(parts(text), Ok(None), "{text}");
        }
        assert_eq!(parts(r#"{"Version":"2012-10-17","Statement":[]}"#), Ok(Some(0)));
        assert_eq!(parts(&reading("Allow", "pay/*")), Ok(Some(1)));
    }

    #[test]
    fn a_policy_that_would_lose_meaning_is_refused_with_the_reason() {
        for (text, reason) in [
            ("{".to_owned(), "not JSON"),
            (reading("allow", "pay/*"), "Effect"),
            (reading("Allow", "pay/${jwt:sub}/*"), "no equivalent"),
            (reading("Allow", &format!("pay/{}", "a".repeat(30_000))), "at most"),
        ] {
            assert!(parts(&text).unwrap_err().contains(reason), "{reason}");
        }
    }
}
