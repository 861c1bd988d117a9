//! The zip of `mc admin cluster iam export`.
//!
//! Always holds: no error quotes the archive, which has secret keys. One that lacks a file is refused, as that file may hold a Deny.

use super::zip;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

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
#[derive(Deserialize)]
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
    /// The policy that narrows its parent's rights, if it has one.
    pub fn own_policy(&self) -> Option<&Value> {
        (!self.session_policy.is_null() || self.claims["sa-policy"] != "inherited-policy").then_some(&self.session_policy)
    }

    /// Whether its parent signed in elsewhere, and so is not MinIO's own user of that name.
    pub fn is_external(&self) -> bool {
        ["ldapUser", "roleArn", "sub"].into_iter().any(|claim| self.claims.get(claim).is_some())
    }

    /// Milliseconds since 1970. MinIO writes the start of that year, or of year 1, for never.
    pub fn expiry_ms(&self) -> Result<Option<u64>, &'static str> {
        let at_ms = self.expiration.as_deref().map_or(Some(0), remote::parse_time).ok_or("its expiry cannot be read")?;
        Ok((at_ms > 0).then_some(at_ms))
    }
}

impl PolicyMappings {
    pub fn of<'a>(&'a self, holder: &str) -> Vec<&'a str> {
        self.0.get(holder).map(|mapping| mapping.policy.split(',').map(str::trim).collect()).unwrap_or_default()
    }

    pub fn holders(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|(_, mapping)| !mapping.policy.is_empty()).map(|(holder, _)| holder)
    }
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
