//! Changes MinIO's users, groups and policies.

use super::MinioError;
use super::view::MinioView;
use crate::import::StorablePolicy;
use crate::import::built_in;
use crate::operator::{Error, ExistingKeys, Operator, RequestedOwner};
use access::AccountId;
use control::directory::accounts::{KeyOwner, StoredPolicy};
use control::directory::iam::{Attachment, Entity, EntityKind};
use control::directory::minio_policy::MinioPolicy;
use control::{Directory, Edit, feature};
use runtime::time::Instant;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What happens to the MinIO policies of a user or group. Its other attachments stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PolicyChange {
    Attach,
    Detach,
    Replace,
}

impl Operator {
    /// The directory as it is now, for a [`MinioView`]. Fails below level 11, and while permissions are unconfirmed.
    #[runtime::boxed]
    pub async fn minio_directory(&self, deadline: Instant) -> Result<Arc<Directory>, control::Error> {
        self.control().require_level_of(feature::MINIO_ADMIN, deadline).await?;
        let directory = self.control().directory_now(deadline).await?;
        directory.trusted()?;
        Ok(directory)
    }

    /// Creates a user without policies, or gives an existing one this secret and status.
    #[runtime::boxed]
    pub async fn put_minio_user(&self, name: &str, secret_key: &str, enabled: bool, deadline: Instant) -> Result<(), MinioError> {
        let directory = self.minio_directory(deadline).await?;
        let is_new = matches!(MinioView(&directory).user(name), Err(MinioError::NoSuchUser));
        if is_new {
            let owner = RequestedOwner { policies: Some(Vec::new()), ..RequestedOwner::default() };
            let keys =
                ExistingKeys { access_key: name.to_owned(), secret_key: secret_key.to_owned(), label: String::new(), enabled, owner };
            match self.import_identity(&keys, deadline).await {
                Ok(true) if enabled => return Ok(()),
                Ok(_) => {}
                // Another node may have created the user meanwhile. This call then counts as the later one.
                Err(error) => {
                    let directory = self.minio_directory(deadline).await?;
                    MinioView(&directory).user(name).map_err(|_| error)?;
                }
            }
        } else {
            MinioView(&directory).user(name)?;
        }
        // In this order, an interruption neither revives the old secret nor lets the new one work for a disabled user.
        if !enabled {
            self.set_user_enabled(AccountId::FIRST, name, false, deadline).await?;
        }
        let owner = KeyOwner { account: AccountId::FIRST, user: Some(name.to_owned()) };
        self.replace_secret(name, &owner, secret_key, deadline).await?;
        if enabled {
            self.set_user_enabled(AccountId::FIRST, name, true, deadline).await?;
        }
        Ok(())
    }

    /// Removes a user with its service accounts, policies and memberships. Refused while it has a further key, which would go on working.
    #[runtime::boxed]
    pub async fn remove_minio_user(&self, name: &str, deadline: Instant) -> Result<(), MinioError> {
        let directory = self.minio_directory(deadline).await?;
        let user = MinioView(&directory).user(name)?;
        let keys = directory.keys_of_users().remove(&user.row()).unwrap_or_default();
        if let Some(other) = keys.iter().find(|key| *key != name && !directory.is_service_account(key)) {
            return Err(invalid(format!("the user also has the access key {other}: run `keepstone access-key remove {other}` first")));
        }
        match self.remove_identity(name, deadline).await {
            Ok(()) | Err(control::Error::NoSuchIdentity) => {}
            Err(error) => return Err(error.into()),
        }
        // A service account that another node has added meanwhile does not work without its parent's key, but it keeps the name taken.
        let directory = self.minio_directory(deadline).await?;
        if directory.get::<KeyOwner>(name).is_some() || !directory.has(&user) {
            return Ok(());
        }
        let parent = KeyOwner { account: AccountId::FIRST, user: Some(name.to_owned()) };
        for access_key in directory.service_accounts_of(&parent) {
            match self.remove_service_account(&access_key, &parent, deadline).await {
                Ok(()) | Err(Error::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let remove_user = |view: MinioView<'_>, edit: &mut Edit| -> Result<(), MinioError> {
            if view.0.has(&user) && !view.0.keys_of_users().contains_key(&user.row()) {
                edit.remove_entity(&user);
            }
            Ok(())
        };
        self.edit_minio(deadline, remove_user).await
    }

    /// Adds users to a group, which is created if it is missing.
    #[runtime::boxed]
    pub async fn add_minio_members(&self, group: &str, members: &[String], deadline: Instant) -> Result<(), MinioError> {
        let add = |view: MinioView<'_>, edit: &mut Edit| -> Result<(), MinioError> {
            if view.group(group).is_err() {
                if !access::is_valid_name(group) || view.groups().iter().any(|other| other.name.eq_ignore_ascii_case(group)) {
                    let rule =
                        "a group's name has 1 to 64 letters, digits and characters of +=,.@_-, and differs from others in more than case";
                    return Err(invalid(rule.to_owned()));
                }
                edit.set_attachments(view.0, &Entity::new(AccountId::FIRST, EntityKind::Group, group), Vec::new())?;
            }
            set_members(view, edit, group, members, true)
        };
        self.edit_minio(deadline, add).await
    }

    /// Removes users from a group. Without `members` it removes the group, which must be empty.
    #[runtime::boxed]
    pub async fn remove_minio_members(&self, group: &str, members: &[String], deadline: Instant) -> Result<(), MinioError> {
        let remove = |view: MinioView<'_>, edit: &mut Edit| -> Result<(), MinioError> {
            set_members(view, edit, group, members, false)?;
            let entity = view.group(group)?;
            if !members.is_empty() {
                return Ok(());
            }
            if !view.members(group).is_empty() {
                return Err(MinioError::GroupNotEmpty);
            }
            edit.remove_entity(&entity);
            Ok(())
        };
        self.edit_minio(deadline, remove).await
    }

    /// Creates or replaces a policy, also a built-in one. Refused unless `text` keeps its whole meaning here.
    #[runtime::boxed]
    pub async fn add_minio_policy(&self, name: &str, text: &str, deadline: Instant) -> Result<(), MinioError> {
        let policy = StorablePolicy::parse(text).map_err(MinioError::MalformedPolicy)?;
        let write = |view: MinioView<'_>, edit: &mut Edit| -> Result<(), MinioError> {
            policy.write(name, view.0, edit)?;
            Ok(())
        };
        self.edit_minio(deadline, write).await
    }

    /// Removes a policy that nothing holds. As at MinIO, a missing one is no error.
    #[runtime::boxed]
    pub async fn remove_minio_policy(&self, name: &str, deadline: Instant) -> Result<(), MinioError> {
        if built_in(name).is_some() {
            return Err(invalid(format!("the built-in policy {name} cannot be removed")));
        }
        let remove = |view: MinioView<'_>, edit: &mut Edit| -> Result<(), MinioError> {
            for part in view.0.minio_parts(name) {
                if !view.0.holders_of_policy(&part).is_empty() {
                    return Err(MinioError::PolicyInUse);
                }
                edit.remove::<StoredPolicy>(&part);
                edit.remove::<MinioPolicy>(name);
            }
            Ok(())
        };
        self.edit_minio(deadline, remove).await
    }

    /// Changes the policies of the user or group `holder`, and returns the names of those that it has gained or lost.
    /// [`MinioError::AlreadyApplied`] if attaching or detaching changes nothing.
    #[runtime::boxed]
    pub async fn change_minio_policies(
        &self,
        kind: EntityKind,
        holder: &str,
        change: PolicyChange,
        names: &[String],
        deadline: Instant,
    ) -> Result<Vec<String>, MinioError> {
        let apply = |view: MinioView<'_>, edit: &mut Edit| -> Result<Vec<String>, MinioError> {
            let holder = if kind == EntityKind::Group { view.group(holder)? } else { view.user(holder)? };
            // MinIO does not find a disabled user here. The user would otherwise have more rights than there, once it is enabled.
            if !view.is_enabled(&holder) {
                return Err(MinioError::NoSuchUser);
            }
            let before = BTreeSet::from_iter(view.0.attachments(&holder).unwrap_or_default());
            let mut after = before.clone();
            after.retain(|entry| match (change, MinioPolicy::name_of_part(entry)) {
                (PolicyChange::Attach, _) | (_, None) => true,
                (PolicyChange::Detach, Some(name)) => !names.iter().any(|detached| detached == name),
                (PolicyChange::Replace, Some(_)) => false,
            });
            for name in names.iter().filter(|_| change != PolicyChange::Detach) {
                after.extend(parts_to_attach(view, edit, name)?);
            }
            let changed = BTreeSet::from_iter(before.symmetric_difference(&after).filter_map(|entry| MinioPolicy::name_of_part(entry)));
            if !changed.is_empty() {
                edit.set_attachments(view.0, &holder, after.iter().cloned().collect())?;
            } else if change != PolicyChange::Replace {
                return Err(MinioError::AlreadyApplied);
            }
            Ok(changed.into_iter().map(str::to_owned).collect())
        };
        self.edit_minio(deadline, apply).await
    }

    /// One edit. If `change` fails, nothing is written.
    async fn edit_minio<T>(
        &self,
        deadline: Instant,
        change: impl Fn(MinioView<'_>, &mut Edit) -> Result<T, MinioError>,
    ) -> Result<T, MinioError> {
        self.control().require_level_of(feature::MINIO_ADMIN, deadline).await?;
        let edit = move |directory: &Directory, edit: &mut Edit| -> Result<Result<T, MinioError>, control::Error> {
            directory.trusted()?;
            let outcome = change(MinioView(directory), edit);
            if outcome.is_err() {
                *edit = Edit::default();
            }
            Ok(outcome)
        };
        self.control().edit(deadline, edit).await?
    }
}

fn set_members(view: MinioView<'_>, edit: &mut Edit, group: &str, members: &[String], is_member: bool) -> Result<(), MinioError> {
    let membership = Attachment::Group(group).to_string();
    for member in members {
        let user = view.user(member)?;
        let mut entries = view.0.attachments(&user).unwrap_or_default();
        if entries.contains(&membership) != is_member {
            entries.retain(|entry| *entry != membership);
            entries.extend(is_member.then(|| membership.clone()));
            edit.set_attachments(view.0, &user, entries)?;
        }
    }
    Ok(())
}

/// The parts of a policy. A built-in one is stored now, if this is its first use.
fn parts_to_attach(view: MinioView<'_>, edit: &mut Edit, name: &str) -> Result<Vec<String>, MinioError> {
    if view.is_stored(name) {
        return Ok(view.0.minio_parts(name));
    }
    let text = built_in(name).ok_or(MinioError::NoSuchPolicy)?.to_string();
    Ok(StorablePolicy::parse(&text).map_err(MinioError::MalformedPolicy)?.write(name, view.0, edit)?)
}

fn invalid(why: String) -> MinioError {
    Error::Invalid(why).into()
}
