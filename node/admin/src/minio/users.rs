//! The calls about users and groups.

use super::fault::{check_keys, invalid, named_like_root, of_error};
use super::{AdmittedCall, deadline};
use access::AccountId;
use control::directory::iam::Entity;
use gateway::admin::MinioFault;
use node_operator::minio_admin::MinioView;
use serde::Deserialize;
use serde_json::{Map, Value, json};

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct NewUser {
    secret_key: String,
    status: String,
    policy: String,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct MemberChange {
    group: String,
    members: Option<Vec<String>>,
    group_status: String,
    is_remove: bool,
}

impl AdmittedCall<'_> {
    pub(super) async fn add_user(&self) -> Result<Value, MinioFault> {
        let name = self.parameter("accessKey");
        let user: NewUser = self.json()?;
        let directory = self.directory().await?;
        if self.is_root_name(&directory, name) {
            return Err(named_like_root());
        }
        if directory.is_service_account(name) {
            return Err(MinioFault { message: "A service account has this access key".to_owned(), ..named_like_root() });
        }
        check_keys(name, &user.secret_key)?;
        if !user.policy.is_empty() {
            return Err(MinioFault::unsupported("a policy for a new user", "Attach it with a call of its own"));
        }
        // At MinIO, any other status disables the user, even none.
        let enabled = user.status == "enabled";
        self.state.operator.put_minio_user(name, &user.secret_key, enabled, deadline()).await.map_err(of_error)?;
        Ok(Value::Null)
    }

    pub(super) async fn set_user_status(&self) -> Result<Value, MinioFault> {
        let name = self.parameter("accessKey");
        let enabled = self.status()?;
        let directory = self.directory().await?;
        if self.is_root_name(&directory, name) {
            return Err(invalid("the root key cannot be enabled or disabled"));
        }
        MinioView(&directory).user(name).map_err(of_error)?;
        self.state.operator.set_user_enabled(AccountId::FIRST, name, enabled, deadline()).await.map_err(of_error)?;
        Ok(Value::Null)
    }

    pub(super) async fn remove_user(&self) -> Result<Value, MinioFault> {
        self.state.operator.remove_minio_user(self.parameter("accessKey"), deadline()).await.map_err(of_error)?;
        Ok(Value::Null)
    }

    pub(super) async fn list_users(&self) -> Result<Value, MinioFault> {
        self.refuse_bucket_filter()?;
        let identities = self.state.operator.identities(deadline()).await.map_err(of_error)?;
        let directory = self.directory().await?;
        let view = MinioView(&directory);
        let mut users = Map::new();
        for identity in identities.0 {
            if let Ok(user) = view.user(&identity.access_key) {
                users.insert(identity.access_key, user_json(view, &user, identity.enabled));
            }
        }
        Ok(Value::Object(users))
    }

    pub(super) async fn get_user(&self) -> Result<Value, MinioFault> {
        let directory = self.directory().await?;
        let user = MinioView(&directory).user(self.parameter("accessKey")).map_err(of_error)?;
        Ok(user_json(MinioView(&directory), &user, self.has_enabled_key(&user).await?))
    }

    /// Read anew, because the cache of identities may not have the last change yet.
    pub(super) async fn has_enabled_key(&self, user: &Entity) -> Result<bool, MinioFault> {
        let identities = self.state.operator.identities(deadline()).await.map_err(of_error)?;
        Ok(identities.0.iter().any(|identity| identity.access_key == user.name && identity.enabled))
    }

    pub(super) async fn update_group_members(&self) -> Result<Value, MinioFault> {
        let MemberChange { group, members, group_status, is_remove } = self.json()?;
        if !matches!(group_status.as_str(), "" | "enabled") {
            return Err(disabled_group());
        }
        let members = members.unwrap_or_default();
        let operator = &self.state.operator;
        let outcome = if is_remove {
            operator.remove_minio_members(&group, &members, deadline()).await
        } else {
            operator.add_minio_members(&group, &members, deadline()).await
        };
        outcome.map(|()| Value::Null).map_err(of_error)
    }

    /// Every group is enabled.
    pub(super) async fn set_group_status(&self) -> Result<Value, MinioFault> {
        let directory = self.directory().await?;
        MinioView(&directory).group(self.parameter("group")).map_err(of_error)?;
        if self.status()? { Ok(Value::Null) } else { Err(disabled_group()) }
    }

    pub(super) async fn list_groups(&self) -> Result<Value, MinioFault> {
        let directory = self.directory().await?;
        Ok(MinioView(&directory).groups().into_iter().map(|group| group.name).collect())
    }

    pub(super) async fn get_group(&self) -> Result<Value, MinioFault> {
        let directory = self.directory().await?;
        let view = MinioView(&directory);
        let group = view.group(self.parameter("group")).map_err(of_error)?;
        Ok(json!({ "name": group.name, "status": "enabled", "members": view.members(&group.name), "policy": policy_list(view, &group) }))
    }

    /// Whether the parameter `status` says enabled.
    fn status(&self) -> Result<bool, MinioFault> {
        match self.parameter("status") {
            "enabled" => Ok(true),
            "disabled" => Ok(false),
            _ => Err(invalid("a status is enabled or disabled")),
        }
    }
}

fn user_json(view: MinioView<'_>, user: &Entity, has_enabled_key: bool) -> Value {
    let status = if has_enabled_key && view.is_enabled(user) { "enabled" } else { "disabled" };
    let groups = Vec::from_iter(view.groups_of(user).into_iter().map(|group| group.name));
    let mut shown = json!({ "status": status });
    // MinIO leaves out what is empty, and scripts search the answer for these names.
    let policies = policy_list(view, user);
    if !policies.is_empty() {
        shown["policyName"] = policies.into();
    }
    if !groups.is_empty() {
        shown["memberOf"] = groups.into();
    }
    shown
}

fn policy_list(view: MinioView<'_>, holder: &Entity) -> String {
    Vec::from_iter(view.policies_of(holder)).join(",")
}

fn disabled_group() -> MinioFault {
    MinioFault::unsupported("disabled groups", "Nothing was changed. Disable the group's users, or detach its policies")
}
