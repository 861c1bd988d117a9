//! Client calls that change roles and end sessions. All explain a broken rule in an [`Error::Refused`].

use super::Client;
use super::owners::{check_name, existing, refuse, sorted};
use crate::Error;
use crate::directory::Directory;
use crate::directory::accounts::KeyOwner;
use crate::directory::iam::{Entity, EntityKind};
use crate::directory::roles::{KeyMark, ROLE_DURATIONS_S, Role, SessionMark};
use access::{AccountId, Kind, Policy};
use runtime::time::Instant;

impl Client {
    /// Create or replace a role. A role that exists keeps its mark, and so its sessions. The principals that it trusts must exist.
    /// A new trust policy must not be [open](Policy::open_trust).
    #[runtime::boxed]
    pub async fn put_role(&self, account: AccountId, name: &str, role: &Role, deadline: Instant) -> Result<(), Error> {
        check_name(name)?;
        let trust = Policy::parse(Kind::Trust, &role.trust).map_err(|error| Error::Refused(error.to_string()))?;
        let role = &Role { trust: Kind::Trust.stored_form(&role.trust).into_owned(), ..role.clone() };
        if !ROLE_DURATIONS_S.contains(&role.duration_s_max) {
            return refuse(format!(
                "the session duration of a role must be {} to {} seconds",
                ROLE_DURATIONS_S.start(),
                ROLE_DURATIONS_S.end()
            ));
        }
        let (row, policies) = (Role::row_name(account, name), sorted(role.policies.clone()));
        let holder = Entity::new(account, EntityKind::Role, name);
        self.edit(deadline, |directory, edit| {
            existing(directory, account)?;
            directory.check_case(&holder)?;
            directory.check_attachments(&holder, &policies)?;
            let compact = |role: &Role| access::unmarked(&role.trust).replace(char::is_whitespace, "");
            if let Some(open) = trust.open_trust()
                && directory.get::<Role>(&row).is_none_or(|present| compact(&present) != compact(role))
            {
                return refuse(open.to_string());
            }
            let mark = directory.get::<Role>(&row).map_or_else(SessionMark::draw, |present| present.mark);
            // A put that only changes the role's rights must not widen its trust, as to a namesake, nor fail because a trusted user is gone.
            let trusting_alike = directory.get::<Role>(&row).filter(|present| {
                access::is_same_document(&present.trust, &role.trust)
                    && (present.policies != policies || present.duration_s_max != role.duration_s_max)
            });
            edit.keep_inline(directory, &holder, &policies);
            let role = Role { policies: policies.clone(), mark, ..role.clone() };
            let Some(present) = trusting_alike else { return edit.put_trusting_role(directory, &row, &role, &trust) };
            edit.put(&row, &Role { trust: present.trust.clone(), ..role });
            Ok(())
        })
        .await
    }

    /// Remove a role. Its sessions end for good.
    #[runtime::boxed]
    pub async fn remove_role(&self, account: AccountId, name: &str, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            existing_role(directory, account, name)?;
            edit.remove_entity(&Entity::new(account, EntityKind::Role, name));
            Ok(())
        })
        .await
    }

    /// End the present sessions of a role.
    #[runtime::boxed]
    pub async fn end_role_sessions(&self, account: AccountId, name: &str, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            edit.put(&Role::row_name(account, name), &Role { mark: SessionMark::draw(), ..existing_role(directory, account, name)? });
            Ok(())
        })
        .await
    }

    /// End the present sessions that an access key began, those of roles too. The root group does not know the key in a node's own file:
    /// `is_own` says that it is one.
    #[runtime::boxed]
    pub async fn end_key_sessions(&self, access_key: &str, is_own: bool, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            if !is_own && directory.get::<KeyOwner>(access_key).is_none() {
                return Err(Error::NoSuchIdentity);
            }
            edit.put(access_key, &KeyMark(SessionMark::draw()));
            Ok(())
        })
        .await
    }
}

fn existing_role(directory: &Directory, account: AccountId, name: &str) -> Result<Role, Error> {
    let role = directory.get::<Role>(&Role::row_name(account, name)).as_deref().cloned();
    role.ok_or_else(|| Error::Refused(format!("account {account} has no role {name:?}: see `keepstone role list`")))
}
