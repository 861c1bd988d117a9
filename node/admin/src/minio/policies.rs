//! The calls about policies, and about the users and groups that hold them.

use super::fault::{invalid, of_error};
use super::{AdmittedCall, deadline};
use control::directory::iam::{Entity, EntityKind};
use gateway::admin::MinioFault;
use gateway::gate::signing::format_iso;
use node_operator::minio_admin::{MinioError, MinioView, PolicyChange};
use runtime::time::wall_ms;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

#[derive(Deserialize, Default)]
#[serde(default)]
struct PolicyRequest {
    policies: Vec<String>,
    user: String,
    group: String,
}

impl AdmittedCall<'_> {
    pub(super) async fn add_policy(&self) -> Result<Value, MinioFault> {
        // `mc` sends the file as an editor has saved it.
        let decoded = runtime::text::decode(self.body);
        if decoded.is_lossy {
            return Err(of_error(MinioError::MalformedPolicy("it is not UTF-8".to_owned())));
        }
        self.state.operator.add_minio_policy(self.parameter("name"), &decoded.text, deadline()).await.map_err(of_error)?;
        Ok(Value::Null)
    }

    pub(super) async fn remove_policy(&self) -> Result<Value, MinioFault> {
        self.state.operator.remove_minio_policy(self.parameter("name"), deadline()).await.map_err(of_error)?;
        Ok(Value::Null)
    }

    pub(super) async fn list_policies(&self) -> Result<Value, MinioFault> {
        self.refuse_bucket_filter()?;
        let directory = self.directory().await?;
        let view = MinioView(&directory);
        let documents = view.policy_names().into_iter().filter_map(|name| view.policy(&name).ok().map(|policy| (name, policy.document)));
        Ok(Value::Object(documents.collect()))
    }

    pub(super) async fn get_policy(&self) -> Result<Value, MinioFault> {
        let name = self.parameter("name");
        let directory = self.directory().await?;
        let policy = MinioView(&directory).policy(name).map_err(of_error)?;
        if self.parameter("v") != "2" {
            return Ok(policy.document);
        }
        let mut shown = json!({ "PolicyName": name, "Policy": policy.document });
        if policy.updated_ms > 0 {
            shown["CreateDate"] = format_iso(policy.created_ms).into();
            shown["UpdateDate"] = format_iso(policy.updated_ms).into();
        }
        Ok(shown)
    }

    /// Attaches or detaches. The answer names the policies that it has changed under `field`.
    pub(super) async fn change_policies(&self, change: PolicyChange, field: &str) -> Result<Value, MinioFault> {
        let PolicyRequest { policies, user, group } = self.json()?;
        if policies.is_empty() || user.is_empty() == group.is_empty() {
            return Err(invalid("name at least one policy, and either a user or a group"));
        }
        let (kind, holder) = if user.is_empty() { (EntityKind::Group, group) } else { (EntityKind::User, user) };
        let changed = self.state.operator.change_minio_policies(kind, &holder, change, &policies, deadline()).await.map_err(of_error)?;
        Ok(json!({ field: changed, "updatedAt": format_iso(wall_ms()) }))
    }

    pub(super) async fn set_policies(&self) -> Result<Value, MinioFault> {
        let kind = if self.parameter("isGroup") == "true" { EntityKind::Group } else { EntityKind::User };
        let names = self.parameter("policyName").split(',').map(str::trim).filter(|name| !name.is_empty());
        let names = Vec::from_iter(names.map(str::to_owned));
        let holder = self.parameter("userOrGroup");
        self.state.operator.change_minio_policies(kind, holder, PolicyChange::Replace, &names, deadline()).await.map_err(of_error)?;
        Ok(Value::Null)
    }

    /// The policies of the named users and groups, and the holders of the named policies. Without any name, the holders of all policies.
    pub(super) async fn list_policy_holders(&self) -> Result<Value, MinioFault> {
        let directory = self.directory().await?;
        let view = MinioView(&directory);
        let [users, groups, policies] = ["user", "group", "policy"].map(|name| self.parameters(name));
        let mut answer = Map::new();
        let mut put = |name: &str, mappings: Vec<Value>| {
            if !mappings.is_empty() {
                answer.insert(name.to_owned(), mappings.into());
            }
        };
        let of_user = |user: Entity| {
            let groups = group_mappings(view, view.groups_of(&user));
            let policies = view.policies_of(&user);
            (!policies.is_empty() || !groups.is_empty())
                .then(|| json!({ "user": user.name, "policies": policies, "memberOfMappings": groups }))
        };
        put("userMappings", users.iter().filter_map(|name| view.user(name).ok()).filter_map(of_user).collect());
        put("groupMappings", group_mappings(view, groups.iter().filter_map(|name| view.group(name).ok()).collect()));
        let is_for_all = users.is_empty() && groups.is_empty() && policies.is_empty();
        let mut holders = BTreeMap::<String, (Vec<String>, Vec<String>)>::new();
        for holder in view.users().into_iter().chain(view.groups()) {
            for policy in view.policies_of(&holder).into_iter().filter(|policy| is_for_all || policies.contains(&policy.as_str())) {
                let (users, groups) = holders.entry(policy).or_default();
                let names = if holder.kind == EntityKind::User { users } else { groups };
                names.push(holder.name.clone());
            }
        }
        let of_policy = holders.into_iter().map(|(policy, (users, groups))| json!({ "policy": policy, "users": users, "groups": groups }));
        put("policyMappings", of_policy.collect());
        answer.insert("timestamp".to_owned(), format_iso(wall_ms()).into());
        Ok(Value::Object(answer))
    }
}

/// Those of `groups` that have a policy.
fn group_mappings(view: MinioView<'_>, groups: Vec<Entity>) -> Vec<Value> {
    let mapping = |group: Entity| {
        let policies = view.policies_of(&group);
        (!policies.is_empty()).then(|| json!({ "group": group.name, "policies": policies }))
    };
    groups.into_iter().filter_map(mapping).collect()
}
