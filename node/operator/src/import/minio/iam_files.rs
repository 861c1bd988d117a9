//! Builds an [`IamExport`] from the files on MinIO's drives. It does no I/O.
//!
//! Always holds: no error quotes a file, which may have a secret key.

use super::built_in_policies::{BUILT_IN, built_in};
use super::iam_export::{IamExport, MinioGroup, MinioUser, NAME_RULE, PolicyMappings, ServiceAccount};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use hmac::{Hmac, KeyInit, Mac};
use keys::imported_keys;
use minio_volume::{IamFile, IamKind};
use node_local::plural::count;
use serde::Deserialize;
use serde_json::Value;
use sha2::Sha512;
use std::collections::{BTreeMap, BTreeSet};

const UNKNOWN_FORM: &str = "its file has an unknown form";

impl IamExport {
    /// That of a MinIO without files.
    pub(in crate::import) fn built_in() -> IamExport {
        IamExport {
            policies: BUILT_IN.into_iter().filter_map(|(name, _)| Some((name.to_owned(), built_in(name)?))).collect(),
            users: BTreeMap::new(),
            groups: BTreeMap::new(),
            service_accounts: BTreeMap::new(),
            user_policies: PolicyMappings::default(),
            group_policies: PolicyMappings::default(),
            external_policies: PolicyMappings::default(),
        }
    }

    /// Fails with the reason if the file cannot be used. `root_password` is that of MinIO's last start.
    pub(in crate::import) fn add_file(&mut self, file: &IamFile, root_password: Option<&str>) -> Result<(), &'static str> {
        if file.kind == IamKind::ServiceAccount {
            let document: Value = serde_json::from_slice(&file.json).map_err(|_| UNKNOWN_FORM)?;
            check_token(&document["credentials"], root_password)?;
        }
        self.add_document(file).ok_or(UNKNOWN_FORM)
    }

    /// `None` if the file has an unknown form.
    fn add_document(&mut self, file: &IamFile) -> Option<()> {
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

    /// Those of [`Self::access_keys`] that no store takes, each with the reason.
    pub(in crate::import) fn unfit_keys(&self) -> BTreeMap<String, &'static str> {
        let of_user = |name: &str| {
            let user = self.users.get(name)?;
            imported_keys::check(name, &user.secret_key).err().or((!access::is_valid_name(name)).then_some(NAME_RULE))
        };
        let of_service_account = |name: &str| {
            let account = self.service_accounts.get(name)?;
            imported_keys::check(name, &account.secret_key).err().or(of_user(&account.parent).map(|_| "its parent is left out"))
        };
        let judge = |name: String| of_user(&name).or_else(|| of_service_account(&name)).map(|why| (name, why));
        self.access_keys().into_iter().filter_map(judge).collect()
    }

    /// The most that an import can bring, in words. A service account needs a parent: a user, or `root_user`.
    pub(in crate::import) fn describe_counts(&self, root_user: Option<&str>) -> String {
        let unfit = self.unfit_keys();
        let users = self.users.keys().filter(|name| !unfit.contains_key(*name)).count();
        let has_parent = |account: &ServiceAccount| self.users.contains_key(&account.parent) || root_user == Some(account.parent.as_str());
        let is_fit = |name: &String, account: &ServiceAccount| !account.is_external() && !unfit.contains_key(name) && has_parent(account);
        let accounts = self.service_accounts.iter().filter(|&(name, account)| is_fit(name, account)).count();
        format!(
            "{users} of {}, {accounts} of {} and {}",
            count(self.users.len() as u64, "user"),
            count(self.service_accounts.len() as u64, "service account"),
            count(self.groups.len() as u64, "group")
        )
    }
}

/// MinIO takes a service account only if its token is signed with its own secret key, or with the root's present password. So a change
/// of that password revokes those of the second kind, while their files stay.
fn check_token(credentials: &Value, root_password: Option<&str>) -> Result<(), &'static str> {
    let (signed, signature) = credentials["sessionToken"].as_str().and_then(|token| token.rsplit_once('.')).ok_or(UNKNOWN_FORM)?;
    let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).map_err(|_| UNKNOWN_FORM)?;
    let mut secrets = credentials["secretKey"].as_str().into_iter().chain(root_password);
    if secrets.any(|secret| mac_of(secret, signed).verify_slice(&signature).is_ok()) {
        return Ok(());
    }
    Err("its token is signed neither with its secret key nor with MINIO_ROOT_PASSWORD, so MinIO refuses it too under that password")
}

fn mac_of(secret: &str, signed: &str) -> Hmac<Sha512> {
    Hmac::<Sha512>::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length").chain_update(signed)
}

/// The policy of a service account is only in the claims of its token, a JWT. Without it, the key would get all rights of its parent.
fn decode_service_account(credentials: &Value) -> Option<ServiceAccount> {
    let payload = credentials["sessionToken"].as_str()?.split('.').nth(1)?;
    let claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?).ok()?;
    // If this cannot be decoded, `ServiceAccount::own_policy` still finds the claim, and refuses the key.
    let text = claims["sessionPolicy"].as_str().and_then(|encoded| BASE64_STANDARD.decode(encoded).ok());
    let session_policy = text.and_then(|text| serde_json::from_slice::<Value>(&text).ok());
    // MinIO refuses all requests of a key whose token names another parent.
    if claims.get("parent").is_some_and(|parent| *parent != credentials["parentUser"]) {
        return None;
    }
    let mut fields = credentials.as_object()?.clone();
    fields.insert("parent".into(), credentials["parentUser"].clone());
    fields.insert("sessionPolicy".into(), session_policy.unwrap_or_default());
    fields.insert("claims".into(), claims);
    ServiceAccount::deserialize(Value::Object(fields)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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

    #[test]
    fn a_token_counts_only_with_the_signature_of_its_own_key_or_of_the_present_root() {
        let is_taken = |signer: &str, root_password: Option<&str>| {
            let signature = BASE64_URL_SAFE_NO_PAD.encode(mac_of(signer, "header.claims").finalize().into_bytes());
            check_token(&json!({ "secretKey": "own", "sessionToken": format!("header.claims.{signature}") }), root_password).is_ok()
        };
        assert!(is_taken("own", None) && is_taken("own", Some("new")) && is_taken("new", Some("new")));
        assert!(!is_taken("old", Some("new")) && !is_taken("old", None));
    }

    #[test]
    fn a_token_limits_the_life_of_its_key_and_names_the_same_parent() {
        let expiry = |exp: Value| account(&json!({ "exp": exp })).unwrap().expiry_ms();
        assert_eq!([json!(0), json!(7), json!(-7)].map(expiry), [Ok(None), Ok(Some(7000)), Ok(Some(1))]);
        assert!(expiry(json!("soon")).is_err());
        assert!(account(&json!({ "parent": "ann" })).is_some() && account(&json!({ "parent": "root" })).is_none());
    }

    #[test]
    fn a_key_pair_that_no_store_takes_is_known_beforehand() {
        let mut export = IamExport::built_in();
        for (name, secret_key) in [("ann", "with a space"), ("bob", "a-long-secret"), ("c d", "a-long-secret")] {
            export.users.insert(name.into(), MinioUser { secret_key: secret_key.into(), status: "on".into() });
        }
        let mut of_ann = account(&json!({})).unwrap();
        of_ann.secret_key = "a-long-secret".into();
        export.service_accounts.insert("annsown".into(), of_ann);
        assert_eq!(Vec::from_iter(export.unfit_keys().into_keys()), ["ann", "annsown", "c d"]);

        let mut of_root = account(&json!({})).unwrap();
        of_root.secret_key = "a-long-secret".into();
        of_root.parent = "root".into();
        export.service_accounts.insert("rootsown".into(), of_root);
        assert_eq!(export.describe_counts(None), "1 of 3 users, 0 of 2 service accounts and 0 groups");
        assert_eq!(export.describe_counts(Some("root")), "1 of 3 users, 1 of 2 service accounts and 0 groups");
    }
}
