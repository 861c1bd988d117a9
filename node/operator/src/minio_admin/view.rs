//! Reads the directory as MinIO's users, groups and policies.

use super::MinioError;
use crate::import::{BUILT_IN, built_in, denies_administration};
use access::AccountId;
use control::Directory;
use control::directory::accounts::{KeyOwner, StoredPolicy};
use control::directory::iam::{Attachment, Entity, EntityKind};
use control::directory::key_terms::SUSPENSION;
use control::directory::minio_policy::MinioPolicy;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The first account at one moment.
#[derive(Clone, Copy)]
pub struct MinioView<'a>(pub &'a Directory);

/// A policy as the admin API shows it.
pub struct ShownPolicy {
    pub document: Value,
    /// Milliseconds since 1970; 0 if it is not known.
    pub created_ms: u64,
    pub updated_ms: u64,
}

impl MinioView<'_> {
    /// The user that has the access key `name`.
    pub fn user(self, name: &str) -> Result<Entity, MinioError> {
        let owner = self.0.get::<KeyOwner>(name).ok_or(MinioError::NoSuchUser)?;
        if owner.account != AccountId::FIRST || owner.user.as_deref() != Some(name) || self.0.is_service_account(name) {
            return Err(MinioError::NotAUser);
        }
        Ok(Entity::new(AccountId::FIRST, EntityKind::User, name))
    }

    /// By name.
    pub fn users(self) -> Vec<Entity> {
        self.0.entities(AccountId::FIRST, EntityKind::User).into_iter().filter(|user| self.user(&user.name).is_ok()).collect()
    }

    /// False while the admin API has disabled the user. An operator can also disable its key alone.
    pub fn is_enabled(self, user: &Entity) -> bool {
        self.0.attachments(user).is_some_and(|entries| !entries.contains(&Attachment::Inline(SUSPENSION).to_string()))
    }

    pub fn group(self, name: &str) -> Result<Entity, MinioError> {
        let group = Entity::new(AccountId::FIRST, EntityKind::Group, name);
        if self.0.has(&group) { Ok(group) } else { Err(MinioError::NoSuchGroup) }
    }

    /// By name.
    pub fn groups(self) -> Vec<Entity> {
        self.0.entities(AccountId::FIRST, EntityKind::Group)
    }

    /// The names of all members of a group, including those that the IAM API has added.
    pub fn members(self, group: &str) -> Vec<String> {
        let members = self.0.holders(AccountId::FIRST).remove(&Attachment::Group(group).to_string()).unwrap_or_default();
        members.into_iter().map(|member| member.name).collect()
    }

    pub fn groups_of(self, user: &Entity) -> Vec<Entity> {
        let group = |entry: &String| match Attachment::parse(entry) {
            Attachment::Group(name) => Some(Entity::new(AccountId::FIRST, EntityKind::Group, name)),
            _ => None,
        };
        self.0.attachments(user).unwrap_or_default().iter().filter_map(group).collect()
    }

    /// The policies that are attached to a user or group itself. One that is not MinIO's appears as `keepstone:NAME`, so that no right
    /// is hidden.
    pub fn policies_of(self, holder: &Entity) -> BTreeSet<String> {
        let name = |entry: &String| match Attachment::parse(entry) {
            Attachment::Group(_) | Attachment::Inline(SUSPENSION) => None,
            _ => Some(MinioPolicy::name_of_part(entry).map_or_else(|| format!("keepstone:{entry}"), str::to_owned)),
        };
        self.0.attachments(holder).unwrap_or_default().iter().filter_map(name).collect()
    }

    /// The same for a user together with its groups.
    pub fn all_policies_of(self, user: &Entity) -> BTreeSet<String> {
        self.groups_of(user).iter().chain([user]).flat_map(|holder| self.policies_of(holder)).collect()
    }

    /// Whether the original text of each of a user's policies is known, and none denies an action outside S3.
    pub fn may_have_own_service_accounts(self, user: &Entity) -> bool {
        let is_harmless = |name: &String| self.0.get::<MinioPolicy>(name).is_some_and(|policy| !denies_administration(&policy.text));
        self.all_policies_of(user).iter().all(is_harmless)
    }

    /// Those that are stored, and the built-in ones.
    pub fn policy_names(self) -> BTreeSet<String> {
        let stored = self.0.all::<StoredPolicy>();
        let stored = stored.iter().filter_map(|(part, _)| MinioPolicy::name_of_part(part)).filter(|name| self.is_stored(name));
        stored.map(str::to_owned).chain(BUILT_IN.map(|(name, _)| name.to_owned())).collect()
    }

    /// A policy that has no original text, as after `keepstone policy put`, is shown with the statements of its parts.
    pub fn policy(self, name: &str) -> Result<ShownPolicy, MinioError> {
        let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
        if let Some(row) = self.0.get::<MinioPolicy>(name) {
            return Ok(ShownPolicy { document: parse(&row.text), created_ms: row.created_ms, updated_ms: row.updated_ms });
        }
        let document = if self.is_stored(name) {
            merge(self.0.minio_parts(name).iter().filter_map(|part| self.0.policy_text(part)).map(|text| parse(&text)))
        } else {
            built_in(name).ok_or(MinioError::NoSuchPolicy)?
        };
        Ok(ShownPolicy { document, created_ms: 0, updated_ms: 0 })
    }

    /// One document with the statements of all MinIO policies of `user`, or with those of the root.
    pub fn combined_policy(self, user: Option<&str>) -> Value {
        let Some(user) = user else { return built_in("consoleAdmin").expect("it is in the table") };
        let names = self.all_policies_of(&Entity::new(AccountId::FIRST, EntityKind::User, user));
        merge(names.iter().filter_map(|name| self.policy(name).ok()).map(|policy| policy.document))
    }

    /// The first part has the Denies, so the others are no policy without it.
    pub(super) fn is_stored(self, name: &str) -> bool {
        let first = MinioPolicy::first_part(name);
        MinioPolicy::name_of_part(&first) == Some(name) && self.0.revision_of::<StoredPolicy>(&first).is_some()
    }
}

fn merge(documents: impl Iterator<Item = Value>) -> Value {
    let statements = |document: Value| match &document["Statement"] {
        Value::Array(statements) => statements.clone(),
        Value::Null => Vec::new(),
        statement => vec![statement.clone()],
    };
    let statements = Vec::from_iter(documents.flat_map(statements));
    json!({ "Version": "2012-10-17", "Statement": statements })
}
