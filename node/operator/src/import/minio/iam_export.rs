//! The zip of `mc admin cluster iam export`.
//!
//! Always holds: no error quotes the archive, which has secret keys. One that lacks a file is refused, as that file may hold a Deny.

use super::zip;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const NAME_RULE: &str = "a name has 1 to 64 letters, digits and characters of +=,.@_- here: rename it at MinIO";

/// MinIO's users, groups, service accounts and policies. It has no `Debug`, because it holds secret keys.
pub struct IamExport {
    pub(super) policies: BTreeMap<String, Value>,
    pub(super) users: BTreeMap<String, MinioUser>,
    pub(super) groups: BTreeMap<String, MinioGroup>,
    pub(super) service_accounts: BTreeMap<String, ServiceAccount>,
    pub(super) user_policies: PolicyMappings,
    pub(super) group_policies: PolicyMappings,
    /// Of users that sign in through LDAP or OpenID Connect.
    pub(super) external_policies: PolicyMappings,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MinioUser {
    pub secret_key: String,
    pub status: String,
}

#[derive(Deserialize)]
pub(super) struct MinioGroup {
    pub status: String,
    members: Option<BTreeSet<String>>,
}

/// A further key of its parent.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServiceAccount {
    pub parent: String,
    pub secret_key: String,
    pub status: String,
    pub groups: Option<Vec<String>>,
    pub name: Option<String>,
    pub description: Option<String>,
    claims: Value,
    session_policy: Value,
    expiration: Option<String>,
}

/// By the name of the holder.
#[derive(Default, Deserialize)]
pub(super) struct PolicyMappings(BTreeMap<String, PolicyMapping>);

#[derive(Deserialize)]
struct PolicyMapping {
    /// Names with commas between them.
    policy: String,
}

impl IamExport {
    /// `None` if `bytes` are no zip archive. Fails with the reason if it is damaged, or no such export.
    pub fn parse(bytes: &[u8]) -> Result<Option<IamExport>, String> {
        if !bytes.starts_with(b"PK\x03\x04") {
            return Ok(None);
        }
        Ok(Some(IamExport {
            policies: decode(bytes, "policies")?,
            users: decode(bytes, "users")?,
            groups: decode(bytes, "groups")?,
            service_accounts: decode(bytes, "svcaccts")?,
            user_policies: decode(bytes, "user_mappings")?,
            group_policies: decode(bytes, "group_mappings")?,
            external_policies: decode(bytes, "stsuser_mappings")?,
        }))
    }

    pub(super) fn groups_of<'a>(&'a self, user: &'a str) -> impl Iterator<Item = (&'a String, &'a MinioGroup)> {
        self.groups.iter().filter(move |(_, group)| group.members.as_ref().is_some_and(|members| members.contains(user)))
    }
}

impl ServiceAccount {
    /// The policy that narrows its parent's rights. `None` if it inherits them all. Fails if MinIO could not tell either.
    ///
    /// MinIO judges requests by the claims. The export's field is a copy of the policy in them, but some releases leave it empty if that
    /// policy cannot be read. So a key inherits only if both agree.
    pub(super) fn own_policy(&self) -> Result<Option<&Value>, &'static str> {
        let kind = self.claims["sa-policy"].as_str().ok_or("its claims lack `sa-policy`, so MinIO refuses its requests too")?;
        if !is_empty_policy(&self.session_policy) {
            return Ok(Some(&self.session_policy));
        }
        if kind == "inherited-policy" {
            return Ok(None);
        }
        let text = match (self.claims.get("sessionPolicy"), self.claims.get("sessionPolicy-extracted")) {
            (Some(encoded), _) => encoded.as_str().and_then(|encoded| BASE64_STANDARD.decode(encoded).ok()),
            (None, Some(plain)) => plain.as_str().map(Vec::from),
            (None, None) => return Ok(None),
        };
        let claimed = text.and_then(|text| serde_json::from_slice::<Value>(&text).ok());
        if claimed.as_ref().is_some_and(is_empty_policy) {
            return Ok(None);
        }
        Err("the export lacks its policy, or that cannot be read. Set the policy again at MinIO, and make a new export")
    }

    /// Whether its parent signed in elsewhere, and so is not MinIO's own user of that name.
    pub(super) fn is_external(&self) -> bool {
        ["ldapUser", "roleArn", "sub"].into_iter().any(|claim| self.claims.get(claim).is_some())
    }

    /// Milliseconds since 1970. MinIO writes the start of that year, or of year 1, for never.
    pub(super) fn expiry_ms(&self) -> Result<Option<u64>, &'static str> {
        let at_ms = self.expiration.as_deref().map_or(Some(0), remote::parse_time).ok_or("its expiry cannot be read")?;
        // The token may end sooner. There only 0 means never.
        let claimed_s = self.claims.get("exp").map_or(Some(0), Value::as_i64).ok_or("the expiry of its token cannot be read")?;
        let claimed_ms = u64::try_from(claimed_s).map_or(1, |seconds| seconds.saturating_mul(1000));
        Ok([at_ms, claimed_ms].into_iter().filter(|at_ms| *at_ms > 0).min())
    }
}

impl PolicyMappings {
    /// `None` if `mapping` has an unknown form.
    pub(super) fn add(&mut self, holder: String, mapping: Value) -> Option<()> {
        self.0.insert(holder, PolicyMapping::deserialize(mapping).ok()?);
        Some(())
    }

    pub(super) fn of<'a>(&'a self, holder: &str) -> Vec<&'a str> {
        self.0.get(holder).map(|mapping| mapping.policy.split(',').map(str::trim).collect()).unwrap_or_default()
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|(_, mapping)| !mapping.policy.is_empty()).map(|(holder, _)| holder)
    }
}

/// Whether a service account's `policy` has no id, no version and no list of statements. MinIO takes that for no policy, and until 2024 its
/// console stored one for every key that was to inherit. An empty list of statements is a policy, which allows nothing.
pub(super) fn is_empty_policy(policy: &Value) -> bool {
    let is_unset = |(name, value): (&String, &Value)| match name.to_ascii_lowercase().as_str() {
        "id" | "version" => value.is_null() || value == "",
        "statement" => value.is_null(),
        _ => false,
    };
    policy.is_null() || policy.as_object().is_some_and(|fields| fields.iter().all(is_unset))
}

pub(super) fn is_enabled(status: &str) -> bool {
    matches!(status, "enabled" | "on")
}

fn decode<T: DeserializeOwned>(archive: &[u8], name: &str) -> Result<T, String> {
    let path = format!("iam-assets/{name}.json");
    let bytes = zip::extract(archive, &path)
        .ok_or_else(|| format!("{path} is missing from the zip, or damaged: make a new one with `mc admin cluster iam export`"))?;
    serde_json::from_slice(&bytes)
        .map_err(|error| format!("{path} has an unknown form at line {}, column {}", error.line(), error.column()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// `None` if the service account is left out.
    fn inherits(claims: Value, exported: &str) -> Option<bool> {
        let policy: Value = serde_json::from_str(exported).unwrap();
        let account = json!({ "parent": "ann", "secretKey": "", "status": "on", "claims": claims, "sessionPolicy": policy });
        ServiceAccount::deserialize(account).unwrap().own_policy().ok().map(|own| own.is_none())
    }

    fn embedding(policy: &str) -> Value {
        json!({ "sa-policy": "embedded-policy", "sessionPolicy": BASE64_STANDARD.encode(policy) })
    }

    #[test]
    fn only_a_policy_without_id_version_and_statements_inherits() {
        for policy in ["null", "{}", r#"{"Statement":null}"#, r#"{"Version":"","Statement":null}"#, r#"{"ID":"","Version":""}"#] {
            assert_eq!(inherits(embedding(policy), policy), Some(true), "{policy}");
        }
        for policy in [r#"{"Version":"","Statement":[]}"#, r#"{"Version":"2012-10-17","Statement":null}"#, r#"{"ID":"a"}"#, "[]", "\"\""] {
            assert_eq!(inherits(embedding(policy), policy), Some(false), "{policy}");
        }
        for kind in ["inherited-policy", "embedded-policy"] {
            assert_eq!(inherits(json!({ "sa-policy": kind }), "null"), Some(true), "{kind}");
        }
    }

    #[test]
    fn a_policy_that_the_export_has_lost_or_cannot_read_never_inherits() {
        let broken =
            [json!("not Base64"), json!(7), Value::Null].map(|claim| json!({ "sa-policy": "embedded-policy", "sessionPolicy": claim }));
        let unread = ["", "{", r#"{"Statement":[]}"#, r#"{"Statements":[{"Effect":"Deny"}]}"#].map(embedding);
        for claims in broken.into_iter().chain(unread).chain([json!({}), Value::Null]) {
            for exported in ["null", r#"{"Version":"","Statement":null}"#] {
                assert_eq!(inherits(claims.clone(), exported), None, "{claims}");
            }
        }
    }
}
