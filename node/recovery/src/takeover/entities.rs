//! Plans what tenants made through the IAM API: their policies and groups, and the profiles of all entities.

use super::plan::{NO_ACCOUNT, Planner, RowWrite, Step};
use control::directory::accounts::StoredPolicy;
use control::directory::iam::{AccountPolicy, Attachment, Entity, EntityKind, Profile, UserGroup};
use protocol::wire;

impl Planner<'_> {
    /// Comes after the operator's policies, and before users and roles.
    pub(super) fn plan_policies_and_groups(&mut self) {
        let (saved, here) = (self.saved.directory.clone(), self.here.directory.clone());
        for (row, policy) in saved.all::<AccountPolicy>() {
            let what = self.label("policy", &row);
            let Some(name) = self.translation.row(&row) else {
                self.refuse_row::<AccountPolicy>(what, &row, NO_ACCOUNT);
                continue;
            };
            let mut policy = AccountPolicy::clone(&policy);
            policy.versions.values_mut().for_each(|(_, text)| *text = self.translation.policy(text));
            let present = here.get::<AccountPolicy>(&name);
            let is_same = present
                .map(|present| present.marked_text().zip(policy.marked_text()).is_some_and(|(one, other)| self.is_same_json(one, other)));
            let is_same = is_same.map(|is_same| is_same && self.has_same_profile(EntityKind::Policy, &row));
            let write = self.with_profile(RowWrite::new(name, policy, None), EntityKind::Policy, &row);
            if !self.offer(what, is_same, Step::Row(write)) {
                self.leave_out::<AccountPolicy>(&row);
            }
        }
        for (row, group) in saved.all::<UserGroup>() {
            let what = self.label("group", &row);
            let name = match self.holder_row(&row, &group.policies) {
                Ok(name) => name,
                Err(why) => {
                    self.refuse_row::<UserGroup>(what, &row, &why);
                    continue;
                }
            };
            let present = here.get::<UserGroup>(&name);
            let is_same = present.map(|present| present.policies == group.policies && self.has_same_profile(EntityKind::Group, &row));
            let write = self.with_profile(RowWrite::new(name, UserGroup::clone(&group), None), EntityKind::Group, &row);
            if !self.offer(what, is_same, Step::Row(write)) {
                self.leave_out::<UserGroup>(&row);
            }
        }
    }

    /// The name here of the row of a user, group or role with these attachments, or why it is left out.
    pub(super) fn holder_row(&self, saved: &str, attachments: &[String]) -> Result<String, String> {
        let beside = |name: &str| format!("{}/{name}", saved.split('/').next().unwrap_or_default());
        let is_left_out = |entry: &&String| match Attachment::parse(entry) {
            Attachment::Account(name) => self.is_left_out::<AccountPolicy>(&beside(name)),
            Attachment::Group(name) => self.is_left_out::<UserGroup>(&beside(name)),
            _ => self.is_left_out::<StoredPolicy>(entry),
        };
        match attachments.iter().find(is_left_out) {
            Some(name) => Err(format!("its policy {name} is left out")),
            None => self.translation.row(saved).ok_or_else(|| NO_ACCOUNT.to_owned()),
        }
    }

    /// `write`, and in the same edit the profile of the backup's entity in the row `saved`.
    pub(super) fn with_profile(&self, mut write: RowWrite, kind: EntityKind, saved: &str) -> RowWrite {
        let Some((entity, profile)) = self.profile_here(kind, saved).filter(|(_, profile)| *profile != Profile::default()) else {
            return write;
        };
        write.bytes += wire::encode(&profile).len();
        write.and(move |edit| edit.put(&entity.profile_row(), &profile))
    }

    /// Whether the namesake here of the backup's entity has the same inline policies, path and tags: decisions depend on them.
    pub(super) fn has_same_profile(&self, kind: EntityKind, saved: &str) -> bool {
        self.profile_here(kind, saved).is_some_and(|(entity, wanted)| {
            let present = self.here.directory.profile(&entity);
            present.path.trim_end_matches('/') == wanted.path.trim_end_matches('/')
                && (present.tags == wanted.tags || kind == EntityKind::Policy)
                && present.inline.keys().eq(wanted.inline.keys())
                && present.inline.values().zip(wanted.inline.values()).all(|(one, other)| self.is_same_json(one, other))
        })
    }

    /// The backup's entity and its profile, in this cluster's terms.
    fn profile_here(&self, kind: EntityKind, saved: &str) -> Option<(Entity, Profile)> {
        let mut profile = Profile::clone(&self.saved.directory.profile(&Entity::of_row(kind, saved)?));
        profile.inline.values_mut().for_each(|text| *text = self.translation.policy(text));
        Some((Entity::of_row(kind, &self.translation.row(saved)?)?, profile))
    }
}
