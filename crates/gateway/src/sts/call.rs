//! The parameters of a call, from its query and its form.
//!
//! Always holds: a parameter is honoured or refused, and has one value. No fault quotes a value other than the session policy.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use access::{AccountId, Kind, Policy, Resource};
use control::directory::roles::ROLE_DURATIONS_S;

use super::answer::Fault;
use crate::gate::query::Query;

const VERSION: &str = "2011-06-15";
const KEY_DURATIONS_S: RangeInclusive<u32> = 900..=129_600;
const KEY_DURATION_S: u32 = 43_200;
/// Unless the call says otherwise, or the role's limit is lower.
pub(super) const ROLE_DURATION_S: u32 = 3600;
const EXTERNAL_ID_BYTES: RangeInclusive<usize> = 2..=1224;
const TOKEN_BYTES_MAX: usize = 20_000;
/// How much of an unknown name a fault repeats.
const QUOTED_CHARACTERS_MAX: usize = 32;

/// It has no `Debug`, because it can hold a provider's token.
pub(super) enum Call {
    GetCallerIdentity,
    GetSessionToken {
        duration_s: u32,
    },
    AssumeRole(RoleWish),
    /// AssumeRole without a role, as MinIO has it: the caller's own rights, cut by the session policy.
    AssumeSelf(Terms),
    AssumeRoleWithWebIdentity {
        wish: RoleWish,
        token: String,
    },
}

/// The session of a role that a caller asks for.
pub(super) struct RoleWish {
    pub account: AccountId,
    pub role: String,
    pub terms: Terms,
}

/// What a caller says about the session that it asks for.
#[derive(Default)]
pub(super) struct Terms {
    /// Empty only without a role.
    pub session_name: String,
    pub duration_s: Option<u32>,
    /// A valid session policy.
    pub policy: Option<String>,
    pub external_id: Option<String>,
}

/// Those that were not taken yet.
struct Parameters(BTreeMap<String, String>);

impl Call {
    pub(super) fn parse(query: &Query, form: &Query) -> Result<Call, Fault> {
        let mut given = Parameters(BTreeMap::new());
        // SDKs send an empty list as a name without a value.
        for (name, value) in query.iter().chain(form.iter()).filter(|(name, value)| !value.is_empty() || *name == "Policy") {
            if given.0.insert(name.to_owned(), value.to_owned()).is_some() {
                return Err(Fault::invalid(format!("The parameter {} occurs more than once.", shortened(name))));
            }
        }
        let action = given.0.remove("Action").ok_or_else(|| Fault::bad("MissingAction", "The request names no Action."))?;
        if given.0.remove("Version").is_some_and(|version| version != VERSION) {
            return Err(Fault::bad(
                "InvalidAction",
                format!("Only STS of version {VERSION} is implemented. A call of IAM must be signed for the service iam."),
            ));
        }
        let call = match action.as_str() {
            "GetCallerIdentity" => Call::GetCallerIdentity,
            "GetSessionToken" => Call::GetSessionToken { duration_s: given.duration_s(KEY_DURATIONS_S)?.unwrap_or(KEY_DURATION_S) },
            "AssumeRole" => {
                let external_id = given.external_id()?;
                match given.0.remove("RoleArn").filter(|arn| !is_placeholder(arn)) {
                    Some(arn) => Call::AssumeRole(given.wish(&arn, external_id)?),
                    None => Call::AssumeSelf(given.terms(KEY_DURATIONS_S, external_id)?),
                }
            }
            "AssumeRoleWithWebIdentity" => {
                let (arn, token) = (given.required("RoleArn")?, given.required("WebIdentityToken")?);
                if token.trim().len() > TOKEN_BYTES_MAX {
                    return Err(Fault::invalid(format!("WebIdentityToken must have at most {TOKEN_BYTES_MAX} characters.")));
                }
                Call::AssumeRoleWithWebIdentity { wish: given.wish(&arn, None)?, token }
            }
            other => return Err(Fault::bad("InvalidAction", format!("The action {} is not implemented.", shortened(other)))),
        };
        match given.0.keys().next() {
            Some(name) => Err(Fault::not_implemented(format!("The parameter {} is not implemented for {action}.", shortened(name)))),
            None => Ok(call),
        }
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Call::GetCallerIdentity => "GetCallerIdentity",
            Call::GetSessionToken { .. } => "GetSessionToken",
            Call::AssumeRole(_) | Call::AssumeSelf(_) => "AssumeRole",
            Call::AssumeRoleWithWebIdentity { .. } => "AssumeRoleWithWebIdentity",
        }
    }
}

impl RoleWish {
    /// Whether it brings a session policy, and has an account number that examples use. Programs for MinIO send that as a placeholder too.
    pub(super) fn may_be_placeholder(&self) -> bool {
        self.terms.policy.is_some() && matches!(self.account, AccountId(0 | 123_456_789_012))
    }
}

impl Parameters {
    fn required(&mut self, name: &str) -> Result<String, Fault> {
        self.0.remove(name).ok_or_else(|| Fault::invalid(format!("The parameter {name} is required.")))
    }

    fn wish(&mut self, arn: &str, external_id: Option<String>) -> Result<RoleWish, Fault> {
        let Some(Resource::Role(account, role)) = Resource::parse(arn) else {
            return Err(Fault::invalid("RoleArn must look like arn:aws:iam::ACCOUNT:role/NAME, with an account of 12 digits."));
        };
        let terms = self.terms(ROLE_DURATIONS_S, external_id)?;
        if terms.session_name.len() < 2 || !access::is_valid_name(&terms.session_name) {
            return Err(Fault::invalid("RoleSessionName must have 2 to 64 letters, digits and characters of +=,.@_-"));
        }
        Ok(RoleWish { account, role: role.to_owned(), terms })
    }

    fn terms(&mut self, durations_s: RangeInclusive<u32>, external_id: Option<String>) -> Result<Terms, Fault> {
        let checked = |text: String| {
            let stored = Kind::Session.stored_form(&text).into_owned();
            let code = if stored.len() > access::SESSION_POLICY_BYTES_MAX { "PackedPolicyTooLarge" } else { "MalformedPolicyDocument" };
            Policy::parse(Kind::Session, &text).map(|_| stored).map_err(|malformed| Fault::bad(code, malformed.to_string()))
        };
        let policy = self.0.remove("Policy").map(checked).transpose()?;
        let session_name = self.0.remove("RoleSessionName").unwrap_or_default();
        Ok(Terms { session_name, duration_s: self.duration_s(durations_s)?, policy, external_id })
    }

    fn duration_s(&mut self, range: RangeInclusive<u32>) -> Result<Option<u32>, Fault> {
        let Some(text) = self.0.remove("DurationSeconds") else { return Ok(None) };
        let duration_s = text.parse().ok().filter(|duration_s| range.contains(duration_s));
        duration_s.map(Some).ok_or_else(|| Fault::invalid(format!("DurationSeconds must be from {} to {}.", range.start(), range.end())))
    }

    fn external_id(&mut self) -> Result<Option<String>, Fault> {
        match self.0.remove("ExternalId") {
            Some(id) if !EXTERNAL_ID_BYTES.contains(&id.len()) => Err(Fault::invalid("ExternalId must have 2 to 1224 characters.")),
            id => Ok(id),
        }
    }
}

/// Whether `arn` only satisfies an SDK that demands one, like `arn:xxx:xxx:xxx:xxxx`. It names no account. A role's ARN with a slip in it
/// must not pass: the session would get the caller's rights in place of the role's.
fn is_placeholder(arn: &str) -> bool {
    arn.starts_with("arn:") && !arn.starts_with("arn:aws") && !arn.split(':').any(|field| field.parse::<u64>().is_ok())
}

fn shortened(text: &str) -> String {
    text.chars().take(QUOTED_CHARACTERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_honoured_or_refused() {
        let role = "Action=AssumeRole&RoleArn=arn:aws:iam::000000000001:role/r&RoleSessionName=ab";
        let long_policy = format!("Policy={}", "x".repeat(2049));
        for (query, form, expected) in [
            ("", "Action=GetCallerIdentity&Version=2011-06-15", "GetCallerIdentity"),
            ("Action=GetSessionToken", "DurationSeconds=129600", "GetSessionToken"),
            ("Action=GetSessionToken", "DurationSeconds=899", "ValidationError"),
            ("Action=GetSessionToken", "TokenCode=123456", "NotImplemented"),
            ("Action=GetSessionToken", "Policy={}", "NotImplemented"),
            ("Action=GetSessionToken", "Action=GetCallerIdentity", "ValidationError"),
            ("", "Action=CreateAccessKey&Version=2010-05-08", "InvalidAction"),
            ("", "Action=GetFederationToken", "InvalidAction"),
            ("", "", "MissingAction"),
            (role, "Tags=&ExternalId=ab&DurationSeconds=43200", "AssumeRole"),
            (role, "DurationSeconds=43201", "ValidationError"),
            ("Action=AssumeRole", "DurationSeconds=129600", "AssumeRole"),
            ("Action=AssumeRole", "DurationSeconds=129601", "ValidationError"),
            ("Action=AssumeRole", "Policy=", "MalformedPolicyDocument"),
            ("Action=AssumeRole&RoleSessionName=ab", "RoleArn=reader", "ValidationError"),
            (&role.replace("::", ":"), "", "ValidationError"),
            (&role.replace("000000000001", "1"), "", "ValidationError"),
            (&role.replace("000000000001", "shop"), "", "ValidationError"),
            (role, "ExternalId=a", "ValidationError"),
            (role, "PolicyArns.member.1.arn=a", "NotImplemented"),
            (role, "Policy=", "MalformedPolicyDocument"),
            (role, &long_policy, "PackedPolicyTooLarge"),
            (&role.replace("=ab", "=a/b"), "", "ValidationError"),
            (&role.replace("role/r", "user/r"), "", "ValidationError"),
            (&role.replace("=AssumeRole", "=AssumeRoleWithWebIdentity"), "", "ValidationError"),
        ] {
            let call = Call::parse(&Query::parse(Some(query)).unwrap(), &Query::parse(Some(form)).unwrap());
            assert_eq!(call.map_or_else(|fault| fault.code, |call| call.name()), expected, "{query} {form}");
        }
    }
}
