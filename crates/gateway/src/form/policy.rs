//! The policy of a form: until when it may be sent, and what its fields and the length of its file may be.
//!
//! Always holds:
//! - A form passes only if every condition holds and every field has one. What is not understood refuses the form.
//! - The work grows with the sum of conditions and fields, not with their product: an anonymous form can bring a policy too.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use s3s::S3ErrorCode;
use serde::Deserialize;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::fields::Fields;
use crate::gate::refusal::Refusal;

/// Fields that need no condition, besides `x-ignore-*`.
const FREE: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    expiration: String,
    conditions: Vec<Value>,
}

#[derive(Clone, Copy)]
enum Operator {
    Equals,
    StartsWith,
    LengthRange,
}

/// One condition, with its operands as they were written.
struct Condition(Operator, String, String);

/// Judge `fields`, which include `bucket`, by the base64 `policy` at `now_ms`. Returns the lengths that the file may have.
/// Fails with `InvalidPolicyDocument` if the policy cannot be read, else with `AccessDenied`.
pub(super) fn judge(policy: &str, fields: &Fields, now_ms: u64) -> Result<RangeInclusive<u64>, Refusal> {
    // Some encoders break their lines.
    let text = BASE64.decode(policy.replace(['\r', '\n'], "")).map_err(|_| malformed("Invalid 'Base64' encoding."))?;
    let document: Document = serde_json::from_slice(&strict(&text))
        .map_err(|_| malformed("It must be JSON with one 'expiration', one list of 'conditions' and nothing else."))?;
    let expiration = OffsetDateTime::parse(&document.expiration, &Rfc3339).ok().filter(|_| document.expiration.contains('T'));
    let expiration = expiration.ok_or_else(|| malformed("Invalid 'expiration' value: write it as 2030-01-31T12:00:00Z."))?;
    let conditions = document.conditions.iter().map(Condition::parse).collect::<Result<Vec<_>, _>>()?;
    if i128::from(now_ms) * 1_000_000 > expiration.unix_timestamp_nanos() {
        return Err(denied("Policy expired."));
    }
    let (mut least, mut most) = (0, u64::MAX);
    let start_of_types = common_start(fields.get("content-type").unwrap_or_default());
    for condition in &conditions {
        let lengths = condition.lengths(fields, start_of_types).ok_or_else(|| condition.failed())?;
        (least, most) = (least.max(*lengths.start()), most.min(*lengths.end()));
    }
    let covered: BTreeSet<String> = conditions.iter().filter_map(Condition::field).collect();
    let is_extra = |name: &&str| !FREE.contains(name) && !name.starts_with("x-ignore-") && !covered.contains(*name);
    match fields.names().find(is_extra) {
        Some(name) => Err(denied(&format!("Extra input fields: {name}"))),
        None => Ok(least..=most),
    }
}

impl Condition {
    fn parse(value: &Value) -> Result<Condition, Refusal> {
        if let Value::Object(members) = value {
            return match (members.iter().next(), members.len()) {
                (Some((name, Value::String(text))), 1) => Ok(Condition(Operator::Equals, format!("${name}"), text.clone())),
                (_, 1) => Err(malformed("Invalid Simple-Condition: value must be a string.")),
                _ => Err(malformed("Invalid Simple-Condition: Simple-Conditions must have exactly one property specified.")),
            };
        }
        let Some([Value::String(operator), first, second]) = value.as_array().map(Vec::as_slice) else {
            return Err(malformed("Invalid Condition: it needs an operation and two arguments."));
        };
        let operator = match operator.to_ascii_lowercase().as_str() {
            "eq" => Operator::Equals,
            "starts-with" => Operator::StartsWith,
            "content-length-range" => Operator::LengthRange,
            _ => return Err(malformed("Invalid Condition: the operations are eq, starts-with and content-length-range.")),
        };
        let operand = |value: &Value| {
            let text = value.as_str().map(str::to_owned).or_else(|| value.as_u64().map(|number| number.to_string()));
            text.ok_or_else(|| malformed("Invalid Condition: arguments are strings, or whole numbers from 0."))
        };
        Ok(Condition(operator, operand(first)?, operand(second)?))
    }

    /// The field that it is about, in lower case.
    fn field(&self) -> Option<String> {
        self.1.strip_prefix('$').map(str::to_ascii_lowercase)
    }

    /// The lengths of the file for which it holds. `None`: it fails. A field that was not sent is empty.
    fn lengths(&self, fields: &Fields, start_of_types: &[u8]) -> Option<RangeInclusive<u64>> {
        let Condition(operator, first, second) = self;
        let value = |name: &str| fields.get(name).unwrap_or_default();
        let holds = match (operator, self.field().as_deref()) {
            (Operator::LengthRange, _) => return Some(first.parse().ok()?..=second.parse().ok()?),
            (Operator::Equals, Some("content-length")) => return second.parse().ok().map(|bytes| bytes..=bytes),
            (Operator::Equals, Some(name)) => value(name) == second,
            // Browsers obey the last type of a list, so the condition must hold for each.
            (Operator::StartsWith, Some("content-type")) => start_of_types.starts_with(second.as_bytes()),
            (Operator::StartsWith, Some(name)) => value(name).starts_with(second),
            (_, None) => false,
        };
        holds.then_some(0..=u64::MAX)
    }

    fn failed(&self) -> Refusal {
        let Condition(operator, first, second) = self;
        let operator = match operator {
            Operator::Equals => "eq",
            Operator::StartsWith => "starts-with",
            Operator::LengthRange => "content-length-range",
        };
        let is_secret = ["-customer-key", "-security-token"].iter().any(|end| first.to_ascii_lowercase().ends_with(end));
        let second = if is_secret { "..." } else { second };
        denied(&format!("Policy Condition failed: [\"{operator}\", {}, {}]", json!(first), json!(second)))
    }
}

/// The longest text with which every entry of a comma-separated `list` begins.
fn common_start(list: &str) -> &[u8] {
    let entries = list.split(',').map(|entry| entry.trim_start().as_bytes());
    let common = entries.reduce(|start, entry| &start[..start.iter().zip(entry).take_while(|(one, other)| one == other).count()]);
    common.unwrap_or_default()
}

/// Plain JSON of what S3's manual also uses: the escapes `\$` and `\v`, and a comma behind the last element.
fn strict(text: &[u8]) -> Vec<u8> {
    let (mut json, mut rest, mut is_quoted) = (Vec::with_capacity(text.len()), text.iter(), false);
    while let Some(&byte) = rest.next() {
        is_quoted ^= byte == b'"';
        match byte {
            b'\\' if is_quoted => match rest.next() {
                Some(b'$') => json.push(b'$'),
                Some(b'v') => json.extend(b"\\u000b"),
                other => json.extend([&byte].into_iter().chain(other)),
            },
            b',' if !is_quoted && matches!(rest.as_slice().trim_ascii_start().first(), Some(b']' | b'}')) => {}
            _ => json.push(byte),
        }
    }
    json
}

fn malformed(why: &str) -> Refusal {
    Refusal::new(S3ErrorCode::InvalidPolicyDocument, format!("Invalid Policy: {why}"))
}

fn denied(why: &str) -> Refusal {
    Refusal::new(S3ErrorCode::AccessDenied, format!("Invalid according to Policy: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use S3ErrorCode::{AccessDenied, InvalidPolicyDocument};

    fn judged(policy: &str, name: &str, value: &str) -> Result<RangeInclusive<u64>, Refusal> {
        judge(&BASE64.encode(policy), &Fields::new(vec![(name.into(), value.into())], None)?, 1000)
    }

    fn with(conditions: &str) -> String {
        format!(r#"{{"expiration": "1970-01-01T00:00:01Z", "conditions": [{conditions}]}}"#)
    }

    #[test]
    fn every_condition_holds_and_every_field_has_one() {
        const ANY: Result<RangeInclusive<u64>, S3ErrorCode> = Ok(0..=u64::MAX);
        let image = r#"["starts-with", "$Content-Type", "image/"]"#;
        for (conditions, name, value, expected) in [
            (r#"{"KEY": "a"}, ["Starts-With", "$kEy", ""]"#, "Key", "a", ANY),
            (r#"{"key": "a"}"#, "key", "A", Err(AccessDenied)),
            (r#"{"key": "a"}"#, "key", "ab", Err(AccessDenied)),
            (r#"{"key": "a"}, {"key": "b"}"#, "key", "a", Err(AccessDenied)),
            (r#"{"key": "a"}, {"acl": "private"}"#, "key", "a", Err(AccessDenied)),
            (r#"{"key": "a"}, ["eq", "key", "a"]"#, "key", "a", Err(AccessDenied)),
            (r#"["eq", "$key", "\$\\$\v\",]"], "#, "key", "$\\$\x0b\",]", ANY),
            ("", "acl", "", Err(AccessDenied)),
            (r#"["starts-with", "$acl", ""]"#, "X-Ignore-Me", "a", ANY),
            (image, "content-type", "image/png, image/gif", ANY),
            (image, "content-type", "image/png,text/plain", Err(AccessDenied)),
            (r#"["starts-with", "$key", "a"]"#, "key", "a,b", ANY),
            (r#"["content-length-range", 5, 10], ["content-length-range", "1", "20"]"#, "policy", "", Ok(5..=10)),
            (r#"{"Content-Length": "7"}"#, "policy", "", Ok(7..=7)),
            (r#"["content-length-range", "a", 10]"#, "policy", "", Err(AccessDenied)),
            (r#"["content-length-range", -1, 10]"#, "policy", "", Err(InvalidPolicyDocument)),
            (r#"["content-length-range", 1]"#, "policy", "", Err(InvalidPolicyDocument)),
            (r#"["ends-with", "$key", "a"]"#, "key", "a", Err(InvalidPolicyDocument)),
            (r#"{"key": "a", "acl": ""}"#, "key", "a", Err(InvalidPolicyDocument)),
            ("{}", "policy", "", Err(InvalidPolicyDocument)),
        ] {
            assert_eq!(judged(&with(conditions), name, value).map_err(|refusal| refusal.code), expected, "{conditions} {name}={value}");
        }
    }

    #[test]
    fn a_policy_expires_needs_both_members_and_shows_no_secret() {
        for (from, to, code) in [
            ("01Z", "00.999Z", AccessDenied),
            ("T", " ", InvalidPolicyDocument),
            ("expiration", "Expiration", InvalidPolicyDocument),
            (r#", "conditions": []"#, "", InvalidPolicyDocument),
            ("[]", r#"[], "conditions": []"#, InvalidPolicyDocument),
        ] {
            assert_eq!(judged(&with("").replace(from, to), "policy", "").unwrap_err().code, code, "{to}");
        }
        assert!(!judged(&with(r#"{"X-Amz-Security-Token": "hush"}"#), "policy", "").unwrap_err().message.contains("hush"));
    }
}
