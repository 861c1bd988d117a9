//! The calls about [service accounts](control::directory::key_terms).
//!
//! Always holds: a user learns and changes nothing of another's service accounts, and cannot update its own. An update could lift the
//! limits that the root has set for one.

use super::fault::{bad, check_keys, denied, invalid, missing, named_like_root, of_error};
use super::{AdmittedCall, deadline, signing_user};
use crate::audit::AuditedChange;
use access::AccountId;
use control::directory::accounts::KeyOwner;
use control::directory::iam::KeyExpiry;
use control::directory::key_terms::OwnPolicy;
use gateway::admin::{MinioFault, MinioRoute};
use gateway::gate::signing::format_iso;
use node_operator::import::translate_key_policy;
use node_operator::minio_admin::{MinioView, parse_expiry};
use node_operator::operator::{Error, ListedServiceAccount, NewServiceAccount, ServiceAccountChange};
use runtime::time::wall_ms;
use serde::Deserialize;
use serde_json::{Map, Value, json};

const NOT_FOUND: &str = "The specified service account is not found";

/// The body of an addition, or with the other names that of an update. Clients send an empty text or null for what they do not state.
#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct AccountRequest {
    target_user: Option<String>,
    access_key: Option<String>,
    #[serde(alias = "newSecretKey")]
    secret_key: Option<String>,
    #[serde(alias = "newName")]
    name: Option<String>,
    #[serde(alias = "newDescription")]
    description: Option<String>,
    #[serde(alias = "newPolicy")]
    policy: Option<Value>,
    #[serde(alias = "newExpiration")]
    expiration: Option<String>,
    #[serde(alias = "newStatus")]
    status: Option<String>,
}

impl AdmittedCall<'_> {
    pub(super) async fn add_service_account(&self, audited: &mut Option<AuditedChange>) -> Result<Value, MinioFault> {
        let request: AccountRequest = self.json()?;
        let parent = self.parent(request.target_user.as_deref().unwrap_or_default())?;
        let directory = self.directory().await?;
        let view = MinioView(&directory);
        // The user is judged again, because the body may have waited long for its key. At MinIO, it also needs some policy.
        if !self.call.is_root_key && view.all_policies_of(&signing_user(self.state, self.call, &directory)?).is_empty() {
            return Err(denied());
        }
        if let Some(name) = &parent.user {
            let no_parent = || missing("XMinioAdminNoSuchUser", format!("Specified target user {name} does not exist"));
            let user = view.user(name).map_err(|_| no_parent())?;
            if !view.is_enabled(&user) || !self.has_enabled_key(&user).await? {
                return Err(no_parent());
            }
        }
        let change = request.to_change()?;
        let access_key = stated(&request.access_key);
        if let Some(access_key) = &access_key {
            if self.is_root_name(&directory, access_key) {
                return Err(named_like_root());
            }
            // A secret that is drawn is valid.
            check_keys(access_key, change.secret_key.as_deref().unwrap_or("a-drawn-secret"))?;
            if directory.get::<KeyOwner>(access_key).is_some() {
                let message = "Specified service account action is not allowed: the service account access key already taken";
                return Err(bad("XMinioIAMServiceAccountNotAllowed", message));
            }
        }
        let new = NewServiceAccount {
            parent,
            access_key,
            secret_key: change.secret_key,
            name: change.name.unwrap_or_default(),
            description: change.description.unwrap_or_default(),
            policy: change.policy.flatten(),
            expiry: change.expiry.unwrap_or_default(),
            enabled: change.enabled.unwrap_or(true),
            is_by_parent: !self.call.is_root_key,
        };
        let parent_secret = new.is_by_parent.then_some(self.call.secret_key.as_str());
        let (access_key, secret_key) =
            self.state.operator.add_service_account_for(&new, parent_secret, deadline()).await.map_err(of_error)?;
        // After a leak, the keys that were made with the leaked one must be found.
        if let Some(audited) = audited {
            audited.change = format!("{:.8000} gave {access_key}", audited.change);
        }
        Ok(json!({ "credentials": { "accessKey": access_key, "secretKey": secret_key, "expiration": expiration(new.expiry) } }))
    }

    pub(super) async fn update_service_account(&self) -> Result<Value, MinioFault> {
        let account = self.named_service_account().await?.ok_or_else(no_service_account)?;
        let change = self.json::<AccountRequest>()?.to_change()?;
        if let Some(secret_key) = &change.secret_key {
            check_keys(&account.access_key, secret_key)?;
        }
        match self.state.operator.update_service_account(&account.access_key, &change, deadline()).await {
            Err(Error::NotFound(_)) => Err(no_service_account()),
            other => other.map(|()| Value::Null).map_err(of_error),
        }
    }

    pub(super) async fn delete_service_account(&self) -> Result<Value, MinioFault> {
        let not_found = || missing("XMinioInvalidIAMCredentials", NOT_FOUND);
        let account = self.named_service_account().await?.filter(|account| self.may_see(account)).ok_or_else(not_found)?;
        match self.state.operator.remove_service_account(&account.access_key, &account.parent, deadline()).await {
            Err(Error::NotFound(_)) => Err(not_found()),
            other => other.map(|()| Value::Null).map_err(of_error),
        }
    }

    pub(super) async fn get_service_account(&self) -> Result<Value, MinioFault> {
        let account = self.named_service_account().await?.ok_or_else(no_service_account)?;
        if !self.may_see(&account) {
            return Err(denied());
        }
        let directory = self.directory().await?;
        let mut shown = self.account_json(&account);
        shown["policy"] = match &account.policy {
            Some(policy) => policy.original.clone().into(),
            None => MinioView(&directory).combined_policy(account.parent.user.as_deref()).to_string().into(),
        };
        // Here `mc` would take the start of 1970 for a date.
        if account.expiry.at_ms.is_none() {
            shown["expiration"] = Value::Null;
        }
        if self.call.route == MinioRoute::GetAccessKey {
            shown["accessKey"] = account.access_key.as_str().into();
            shown["userType"] = "Service Account".into();
            shown["userProvider"] = "builtin".into();
        }
        Ok(shown)
    }

    pub(super) async fn list_service_accounts(&self) -> Result<Value, MinioFault> {
        let parent = self.parent(self.parameter("user"))?;
        let all = self.state.operator.service_accounts(deadline()).await.map_err(of_error)?;
        Ok(json!({ "accounts": self.accounts_json(&all, &parent) }))
    }

    /// The service accounts of several users. Sessions are stored nowhere, so they cannot be listed.
    pub(super) async fn list_access_keys(&self) -> Result<Value, MinioFault> {
        let kind = self.parameter("listType");
        if !matches!(kind, "all" | "users-only" | "svcacc-only") {
            return Err(MinioFault::unsupported("listings of temporary keys", "The store keeps no list of them"));
        }
        let directory = self.directory().await?;
        let view = MinioView(&directory);
        let mut names = Vec::from_iter(self.parameters("users").into_iter().map(str::to_owned));
        if self.parameter("all") == "true" {
            if !self.call.is_root_key {
                return Err(denied());
            }
            names.extend(view.users().into_iter().map(|user| user.name).chain([self.call.access_key.clone()]));
        } else if names.is_empty() {
            names.push(self.call.access_key.clone());
        }
        let all = self.state.operator.service_accounts(deadline()).await.map_err(of_error)?;
        let mut listing = Map::new();
        for name in names {
            let parent = self.parent(&name)?;
            let accounts = if kind == "users-only" { Vec::new() } else { self.accounts_json(&all, &parent) };
            let exists = parent.user.is_none() || view.user(&name).is_ok();
            if exists && (kind != "svcacc-only" || !accounts.is_empty()) {
                listing.insert(name, json!({ "serviceAccounts": accounts, "stsKeys": null }));
            }
        }
        Ok(Value::Object(listing))
    }

    /// The parent that the call means by `name`. Without a name that is the caller, and a user can name no other.
    fn parent(&self, name: &str) -> Result<KeyOwner, MinioFault> {
        let user = match (name.is_empty() || name == self.call.access_key, self.call.is_root_key) {
            (true, true) => None,
            (true, false) => Some(self.call.access_key.clone()),
            (false, true) => Some(name.to_owned()),
            (false, false) => return Err(denied()),
        };
        Ok(KeyOwner { account: AccountId::FIRST, user })
    }

    fn may_see(&self, account: &ListedServiceAccount) -> bool {
        self.call.is_root_key || account.parent.user.as_ref() == Some(&self.call.access_key)
    }

    /// The service account of the parameter `accessKey`, if the first account has it.
    async fn named_service_account(&self) -> Result<Option<ListedServiceAccount>, MinioFault> {
        match self.state.operator.service_account(self.parameter("accessKey"), deadline()).await {
            Ok(account) => Ok((account.parent.account == AccountId::FIRST).then_some(account)),
            Err(Error::NotFound(_)) => Ok(None),
            Err(error) => Err(of_error(error)),
        }
    }

    fn accounts_json(&self, all: &[ListedServiceAccount], parent: &KeyOwner) -> Vec<Value> {
        let listed = |account: &ListedServiceAccount| {
            let mut shown = self.account_json(account);
            shown["accessKey"] = account.access_key.as_str().into();
            shown
        };
        all.iter().filter(|account| account.parent == *parent).map(listed).collect()
    }

    fn account_json(&self, account: &ListedServiceAccount) -> Value {
        // Only the root key is shown the root's service accounts.
        let parent = account.parent.user.as_ref().unwrap_or(&self.call.access_key);
        let status = if account.enabled { "on" } else { "off" };
        json!({
            "parentUser": parent,
            "accountStatus": status,
            "impliedPolicy": account.policy.is_none(),
            "name": account.name,
            "description": account.description,
            "expiration": expiration(account.expiry),
        })
    }
}

impl AccountRequest {
    /// What it states. In particular, an update without a policy keeps the present one.
    fn to_change(&self) -> Result<ServiceAccountChange, MinioFault> {
        let enabled = match self.status.as_deref().unwrap_or_default() {
            "" => None,
            "on" | "enabled" => Some(true),
            "off" | "disabled" => Some(false),
            _ => return Err(invalid("a status is on or off")),
        };
        let expiry = stated(&self.expiration).map(|text| parse_expiry(&text, wall_ms())).transpose().map_err(of_error)?;
        Ok(ServiceAccountChange {
            secret_key: stated(&self.secret_key),
            enabled,
            name: stated(&self.name),
            description: stated(&self.description),
            policy: self.policy.as_ref().map(translate).transpose()?,
            expiry,
        })
    }
}

/// `None` for the empty policy, with which a key has all the rights of its parent.
fn translate(document: &Value) -> Result<Option<OwnPolicy>, MinioFault> {
    translate_key_policy(&document.to_string()).map_err(|error| bad("XMinioMalformedIAMPolicy", error.to_string()))
}

fn stated(text: &Option<String>) -> Option<String> {
    text.clone().filter(|text| !text.is_empty())
}

/// MinIO writes the start of 1970 for never.
fn expiration(expiry: KeyExpiry) -> String {
    format_iso(expiry.at_ms.unwrap_or_default())
}

fn no_service_account() -> MinioFault {
    missing("XMinioInvalidIAMCredentials", format!("{NOT_FOUND} (Specified service account does not exist)"))
}
