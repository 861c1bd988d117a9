//! Reads and changes the [entities](Entity) of an account, whichever table holds them, and finds the policies that they have.
//!
//! Always holds: an attachment names something of its holder's own account, or of the operator. One that is missing denies everything.

use crate::Error;
use crate::directory::accounts::{ATTACHED_MAX, User};
use crate::directory::binding::TrustBinding;
use crate::directory::iam::{AccountPolicy, Attachment, Entity, EntityKind, KeyExpiry, Profile, UserGroup};
use crate::directory::roles::Role;
use crate::directory::{Directory, Edit, LoadedRow, Row, key};
use access::{AccountId, Caller, Incarnation, Policy, Principal};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The kinds that have attachments.
const HOLDERS: [EntityKind; 3] = [EntityKind::User, EntityKind::Group, EntityKind::Role];

fn table_of(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => User::TABLE,
        EntityKind::Group => UserGroup::TABLE,
        EntityKind::Role => Role::TABLE,
        EntityKind::Policy => AccountPolicy::TABLE,
    }
}

impl Directory {
    /// All entities of one kind in an account, by name.
    pub fn entities(&self, account: AccountId, kind: EntityKind) -> Vec<Entity> {
        let own = format!("{}/{account}", table_of(kind));
        self.table(&own).map(|(name, _)| Entity::new(account, kind, name)).collect()
    }

    /// Whether it has a row.
    pub fn has(&self, entity: &Entity) -> bool {
        self.rows.contains_key(&format!("{}/{}", table_of(entity.kind), entity.row()))
    }

    /// The profile of an entity; the default if it has none.
    pub fn profile(&self, entity: &Entity) -> Arc<Profile> {
        self.get(&entity.profile_row()).unwrap_or_default()
    }

    /// When an access key stops working.
    pub fn key_expiry(&self, access_key: &str) -> KeyExpiry {
        self.get::<KeyExpiry>(access_key).map(|row| *row).unwrap_or_default()
    }

    /// The [`Attachment`]s of a user, group or role, in order; `None` if there is no such holder.
    pub fn attachments(&self, holder: &Entity) -> Option<Vec<String>> {
        match holder.kind {
            EntityKind::User => self.get::<User>(&holder.row()).map(|user| user.policies.clone()),
            EntityKind::Group => self.get::<UserGroup>(&holder.row()).map(|group| group.policies.clone()),
            EntityKind::Role => self.get::<Role>(&holder.row()).map(|role| role.policies.clone()),
            EntityKind::Policy => None,
        }
    }

    /// The users, groups and roles of an account that have each attachment.
    pub fn holders(&self, account: AccountId) -> BTreeMap<String, Vec<Entity>> {
        let mut holders = BTreeMap::<_, Vec<_>>::new();
        for holder in HOLDERS.into_iter().flat_map(|kind| self.entities(account, kind)) {
            for entry in self.attachments(&holder).unwrap_or_default() {
                holders.entry(entry).or_default().push(holder.clone());
            }
        }
        holders
    }

    /// The users, groups and roles of all accounts that have the stored or ready-made policy `name`.
    pub fn holders_of_policy(&self, name: &str) -> Vec<Entity> {
        let all = HOLDERS.into_iter().flat_map(|kind| self.table(table_of(kind)).filter_map(move |(row, _)| Entity::of_row(kind, row)));
        all.filter(|holder| self.attachments(holder).is_some_and(|entries| entries.iter().any(|entry| entry == name))).collect()
    }

    /// [`Error::Refused`] unless `holder` can have all these attachments, and they are at most [`ATTACHED_MAX`].
    pub(crate) fn check_attachments(&self, holder: &Entity, entries: &[String]) -> Result<(), Error> {
        check_count(entries)?;
        for entry in entries {
            let has = |kind, name: &str| self.has(&Entity::new(holder.account, kind, name));
            let exists = match Attachment::parse(entry) {
                Attachment::Operator(_) => self.check_policies(std::slice::from_ref(entry)).map(|()| true)?,
                Attachment::Account(name) => has(EntityKind::Policy, name),
                Attachment::Group(name) => holder.kind == EntityKind::User && has(EntityKind::Group, name),
                Attachment::Inline(name) => self.profile(holder).inline.contains_key(name),
            };
            if !exists {
                return Err(Error::Refused(format!("there is no {entry:?} for the {holder} of account {}", holder.account)));
            }
        }
        Ok(())
    }

    /// [`Error::Refused`] if `entity` is new, and its name differs only in case from another's. Twins that earlier releases made stay usable.
    pub(crate) fn check_case(&self, entity: &Entity) -> Result<(), Error> {
        let others = if self.has(entity) { Vec::new() } else { self.entities(entity.account, entity.kind) };
        match others.iter().find(|other| other.name.eq_ignore_ascii_case(&entity.name)) {
            Some(twin) => {
                Err(Error::Refused(format!("the {twin} exists, and names cannot differ only in case: use that name, or another")))
            }
            None => Ok(()),
        }
    }

    /// The user or role `holder` with these attachments, its path and its tags.
    pub(crate) fn caller_of(&self, principal: Principal, holder: &Entity, entries: &[String]) -> Caller {
        let caller = Caller::new(principal, self.cluster(), self.policies_of(holder, entries));
        match self.rows.get(&key::<Profile>(&holder.profile_row())).map(|row| row.decode::<Profile>()) {
            None => caller,
            Some(Some(profile)) => caller.with_attributes(&profile.path, &profile.tags),
            // A Deny may select what cannot be read.
            Some(None) => Caller { policies: vec![Arc::new(Policy::deny_all())], ..caller },
        }
    }

    /// The compiled policies that `holder` has by these attachments, with those of its groups.
    fn policies_of(&self, holder: &Entity, entries: &[String]) -> Vec<Arc<Policy>> {
        let mut policies = Vec::new();
        for entry in entries {
            let found = match Attachment::parse(entry) {
                Attachment::Operator(_) => Some(self.policies(std::slice::from_ref(entry))),
                Attachment::Account(name) => {
                    self.account_policy(&Entity::new(holder.account, EntityKind::Policy, name)).map(|policy| vec![policy])
                }
                Attachment::Inline(name) => self.inline_policy(holder, name).map(|policy| vec![policy]),
                Attachment::Group(name) if holder.kind == EntityKind::User => {
                    let group = Entity::new(holder.account, EntityKind::Group, name);
                    self.attachments(&group).map(|entries| self.policies_of(&group, &entries))
                }
                Attachment::Group(_) => None,
            };
            policies.extend(found.unwrap_or_else(|| vec![Arc::new(Policy::deny_all().named(entry))]));
        }
        // A policy that several groups have would spend the budget of a decision several times.
        let mut seen = BTreeSet::new();
        policies.retain(|policy| seen.insert(Arc::as_ptr(policy)));
        policies
    }

    fn account_policy(&self, policy: &Entity) -> Option<Arc<Policy>> {
        let row: &LoadedRow = self.rows.get(&key::<AccountPolicy>(&policy.row()))?;
        let stored = row.decode::<AccountPolicy>()?;
        let text = stored.marked_text()?;
        Some(row.compiled.get_or_init(|| compile(text, &Attachment::Account(&policy.name).to_string())).clone())
    }

    fn inline_policy(&self, holder: &Entity, name: &str) -> Option<Arc<Policy>> {
        let row: &LoadedRow = self.rows.get(&key::<Profile>(&holder.profile_row()))?;
        let profile = row.decode::<Profile>()?;
        let one = |(name, text): (&String, &String)| (name.clone(), compile(text, &format!("{} of {holder}", Attachment::Inline(name))));
        row.inline.get_or_init(|| profile.inline.iter().map(one).collect()).get(name).cloned()
    }
}

fn compile(text: &str, title: &str) -> Arc<Policy> {
    Arc::new(Policy::parse_with_iam(text).unwrap_or_else(|_| Policy::deny_all()).stored_as(text).named(title))
}

fn check_count(entries: &[String]) -> Result<(), Error> {
    if entries.len() > ATTACHED_MAX {
        return Err(Error::Refused(format!("at most {ATTACHED_MAX} policies can be attached, counting groups and inline policies")));
    }
    Ok(())
}

impl Edit {
    /// The id of an entity after this edit, shaped like AWS's. A user's is its `aws:userid`, and a role's begins that of its sessions.
    pub fn id_of(&self, directory: &Directory, entity: &Entity) -> String {
        let row = entity.row();
        let (prefix, id) = match entity.kind {
            EntityKind::User => ("AIDA", self.after::<Incarnation>(directory, &key::<User>(&row)).map(|own| own.id)),
            EntityKind::Role => ("AROA", self.after::<Incarnation>(directory, &key::<Role>(&row)).map(|own| own.id)),
            EntityKind::Group => ("AGPA", self.after::<UserGroup>(directory, &row).map(|group| group.id)),
            EntityKind::Policy => ("ANPA", self.after::<AccountPolicy>(directory, &row).map(|policy| policy.id)),
        };
        format!("{prefix}{}{}", entity.account, id.map_or_else(|| entity.name.clone(), |id| format!("{:016X}", u64::from_be_bytes(id))))
    }

    /// The row of this name as it is after this edit of `directory`.
    pub fn after<R: Row>(&self, directory: &Directory, name: &str) -> Option<Arc<R>> {
        match self.rows.get(&key::<R>(name)) {
            Some(written) => protocol::wire::decode::<R>(&written.as_ref()?.0).ok().map(Arc::new),
            None => directory.get(name),
        }
    }

    /// Give `holder` exactly these [`Attachment`]s, which must exist after the edit. A user or group that is missing is created.
    /// The inline policies that it loses are removed. [`Error::Refused`] for more than [`ATTACHED_MAX`].
    pub fn set_attachments(&mut self, directory: &Directory, holder: &Entity, mut policies: Vec<String>) -> Result<(), Error> {
        policies.sort();
        policies.dedup();
        check_count(&policies)?;
        self.keep_inline(directory, holder, &policies);
        let row = holder.row();
        match (holder.kind, directory.get::<Role>(&row)) {
            (EntityKind::User, _) => self.put_principal(directory, &row, &User { policies }),
            (EntityKind::Group, _) => {
                let id = directory.get::<UserGroup>(&row).map_or_else(|| runtime::entropy::u64().to_be_bytes(), |group| group.id);
                self.put(&row, &UserGroup { id, policies });
            }
            (EntityKind::Role, Some(role)) => self.put(&row, &Role { policies, ..Role::clone(&role) }),
            (EntityKind::Role | EntityKind::Policy, _) => return Err(Error::Refused(format!("the {holder} cannot have policies"))),
        }
        Ok(())
    }

    /// Remove the inline policies of `holder` that are not among `entries`.
    pub(crate) fn keep_inline(&mut self, directory: &Directory, holder: &Entity, entries: &[String]) {
        let before = directory.profile(holder);
        let mut profile = Profile::clone(&before);
        profile.inline.retain(|name, _| entries.contains(&Attachment::Inline(name).to_string()));
        if profile != *before {
            self.put(&holder.profile_row(), &profile);
        }
    }

    /// Create or replace the role in `row`, whose compiled trust policy is `trust`. [`Error::Refused`] if that names a principal that does
    /// not exist.
    pub fn put_trusting_role(&mut self, directory: &Directory, row: &str, role: &Role, trust: &Policy) -> Result<(), Error> {
        let text = trust.text_to_store(&role.trust);
        match directory.bind(trust)? {
            Some(bound) => self.put(row, &TrustBinding(bound)),
            None => self.remove::<TrustBinding>(row),
        }
        self.put_principal(directory, row, &Role { trust: text, ..role.clone() });
        Ok(())
    }

    /// Remove an entity with all rows that belong to it. Nothing may have it as an attachment, and a user must have no key.
    pub fn remove_entity(&mut self, entity: &Entity) {
        let row = entity.row();
        match entity.kind {
            EntityKind::User => self.remove_principal::<User>(&row),
            EntityKind::Group => self.remove::<UserGroup>(&row),
            EntityKind::Policy => self.remove::<AccountPolicy>(&row),
            EntityKind::Role => {
                self.remove_principal::<Role>(&row);
                self.remove::<TrustBinding>(&row);
            }
        }
        self.remove::<Profile>(&entity.profile_row());
    }
}
