//! Builds an [`IamExport`] from the files on MinIO's drives. It does no I/O.
//!
//! Always holds: no error quotes a file, which may have a secret key.

use super::iam_export::{IamExport, MinioGroup, MinioUser, PolicyMappings, ServiceAccount};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use minio_volume::{IamFile, IamKind};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// MinIO has these policies without a file, each with the actions that it allows on all buckets.
const BUILT_IN: [(&str, &str); 5] = [
    ("consoleAdmin", "admin:* kms:* s3:*"),
    (
        "diagnostics",
        "admin:BandwidthMonitor admin:ConsoleLog admin:OBDInfo admin:Profiling admin:Prometheus admin:ServerInfo admin:ServerTrace \
         admin:TopLocksInfo",
    ),
    ("readonly", "s3:GetBucketLocation s3:GetObject"),
    ("readwrite", "s3:*"),
    ("writeonly", "s3:PutObject"),
];

impl IamExport {
    /// That of a MinIO without files.
    pub(in crate::import) fn built_in() -> IamExport {
        let policy = |(name, actions): (&str, &str)| {
            let statement = |action: &str| json!({ "Effect": "Allow", "Action": [action], "Resource": ["arn:aws:s3:::*"] });
            (name.to_owned(), json!({ "Version": "2012-10-17", "Statement": Vec::from_iter(actions.split(' ').map(statement)) }))
        };
        IamExport {
            policies: BUILT_IN.into_iter().map(policy).collect(),
            users: BTreeMap::new(),
            groups: BTreeMap::new(),
            service_accounts: BTreeMap::new(),
            user_policies: PolicyMappings::default(),
            group_policies: PolicyMappings::default(),
            external_policies: PolicyMappings::default(),
        }
    }

    /// `None` if the file has an unknown form.
    pub(in crate::import) fn add_file(&mut self, file: &IamFile) -> Option<()> {
        let name = file.name.clone();
        let document = || serde_json::from_slice::<Value>(&file.json).ok();
        match file.kind {
            // A token would narrow the key, and users have none.
            IamKind::User => {
                let document = document()?;
                let credentials = document.get("credentials").filter(|found| found["sessionToken"].as_str().is_none_or(str::is_empty))?;
                self.users.insert(name, MinioUser::deserialize(credentials).ok()?);
            }
            IamKind::ServiceAccount => _ = self.service_accounts.insert(name, decode_service_account(&document()?["credentials"])?),
            IamKind::Group => _ = self.groups.insert(name, MinioGroup::deserialize(document()?).ok()?),
            IamKind::Policy => {
                let document = document()?;
                // Early releases store the policy alone.
                self.policies.insert(name, document.get("Policy").unwrap_or(&document).clone());
            }
            IamKind::UserPolicies => self.user_policies.add(name, document()?)?,
            IamKind::GroupPolicies => self.group_policies.add(name, document()?)?,
            IamKind::Other => {
                if let Some(holder) = name.strip_prefix("policydb/sts-users/").and_then(|rest| rest.strip_suffix(".json")) {
                    // The import only names these users, so their files grant and deny nothing.
                    let _ = document().and_then(|mapping| self.external_policies.add(holder.to_owned(), mapping));
                }
            }
        }
        Some(())
    }

    /// Those of MinIO's own users and of their service accounts.
    pub(in crate::import) fn access_keys(&self) -> BTreeSet<String> {
        let own_accounts = self.service_accounts.iter().filter(|(_, account)| !account.is_external()).map(|(name, _)| name);
        self.users.keys().chain(own_accounts).cloned().collect()
    }
}

/// The policy of a service account is only in the claims of its token, a JWT. Without it, the key would get all rights of its parent.
fn decode_service_account(credentials: &Value) -> Option<ServiceAccount> {
    let payload = credentials["sessionToken"].as_str()?.split('.').nth(1)?;
    let claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?).ok()?;
    // If this cannot be decoded, `ServiceAccount::own_policy` still finds the claim, and refuses the key.
    let text = claims["sessionPolicy"].as_str().and_then(|encoded| BASE64_STANDARD.decode(encoded).ok());
    let session_policy = text.and_then(|text| serde_json::from_slice::<Value>(&text).ok());
    let mut fields = credentials.as_object()?.clone();
    fields.insert("parent".into(), credentials["parentUser"].clone());
    fields.insert("sessionPolicy".into(), session_policy.unwrap_or_default());
    fields.insert("claims".into(), claims);
    ServiceAccount::deserialize(Value::Object(fields)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(claims: &Value) -> Option<ServiceAccount> {
        let token = format!("header.{}.signature", BASE64_URL_SAFE_NO_PAD.encode(claims.to_string()));
        decode_service_account(&json!({ "secretKey": "secret", "sessionToken": token, "status": "on", "parentUser": "ann" }))
    }

    #[test]
    fn a_service_account_gets_the_policy_of_its_token_or_is_refused() {
        let policy = json!({ "Version": "2012-10-17", "Statement": [] });
        let embedding = |encoded: String| account(&json!({ "sa-policy": "embedded-policy", "sessionPolicy": encoded })).unwrap();
        assert_eq!(embedding(BASE64_STANDARD.encode(policy.to_string())).own_policy(), Ok(Some(&policy)));
        assert!(embedding("not Base64".into()).own_policy().is_err());
        assert_eq!(account(&json!({ "sa-policy": "inherited-policy" })).unwrap().own_policy(), Ok(None));
        assert!(decode_service_account(&json!({ "secretKey": "secret", "status": "on", "parentUser": "ann" })).is_none());
    }
}
