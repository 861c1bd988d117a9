//! Plans what the directory holds: accounts, policies, users, roles, providers, keys, quotas and encryption keys.

use super::plan::{DIFFERS, NO_ACCOUNT, Planner, RowWrite, Step, UNREADABLE};
use access::AccountId;
use control::directory::accounts::{KeyOwner, StoredPolicy, User};
use control::directory::iam::EntityKind;
use control::directory::imported_keys::{GENERATION, ImportedKey, ImportedSecret, KeyDetails};
use control::directory::key_terms::KeyTerms;
use control::directory::minio_policy::MinioPolicy;
use control::directory::roles::{Role, SessionMark};
use control::directory::tenants::{Quota, RateLimit};
use control::settings::SettingsRow;
use control::{Account, Directory, Holder, Identity, KeyDescription, RingKey, Row};
use keys::imported_keys;
use keys::oidc::{Provider, SessionNames, SignOn, TokenFile};
use keys::secret_keys::SecretKeys;
use node_local::plural::count;
use std::collections::{BTreeMap, BTreeSet};

/// The tables that are taken over, and those that mean something only in their own cluster, as do all that begin with `link-`.
const KNOWN_TABLES: &str = "account admin-token backup import-source imported-secret incarnation key-mark key-owner lost-secret \
    missed-restore oidc oidc-token policy quota rate-limit remote remote-options ring role store-secret taken-bucket takeover target \
    trust-binding upload-expiry user account-policy group key-description key-expiry key-terms profile minio-conversion \
    counted-orphans declared-key diverged-replica doubt first-login metadata-copy moving-key operator session-names sign-on sign-out \
    acknowledged-loss clock-readings declared-policies declared-secret key-obstacle minio-policy quota-baseline settings stated";

impl Planner<'_> {
    /// Decides which account here each of the backup's becomes. Fails if a name in `same_accounts` is not in both clusters.
    pub(super) fn plan_accounts(&mut self, same_accounts: &BTreeSet<String>) -> Result<(), String> {
        let (saved, here) = (self.saved.directory.clone(), self.here.directory.clone());
        let own = here.accounts();
        let (theirs, named) = (saved.accounts(), |name: &str| own.iter().find(|account| account.name == name));
        if let Some(name) = same_accounts.iter().find(|name| named(name).is_none() || theirs.iter().all(|account| account.name != **name)) {
            return Err(format!("nothing was changed: --same-account needs an account named {name:?} in both clusters"));
        }
        for account in theirs {
            let (what, namesake) = (format!("account {}", account.name), named(&account.name));
            let chosen = namesake.filter(|other| same_accounts.contains(&account.name) && saved.account(other.id).is_none());
            let present = here.account(account.id).or_else(|| chosen.cloned());
            let id = present.as_ref().map_or(account.id, |present| present.id);
            let has_email = |other: &Account| other.email.iter().zip(&account.email).any(|(one, other)| one.eq_ignore_ascii_case(other));
            let obstacle = if namesake.is_some_and(|other| other.id != id) {
                Some(format!("another account has this name here. If both are the same tenant, add --same-account {}", account.name))
            } else {
                own.iter()
                    .find(|other| other.id != id && has_email(other))
                    .map(|other| format!("the account {} has its email address", other.name))
            };
            let wanted = match &present {
                None => Some(Account::clone(&account)),
                Some(present) => merged(present, &account),
            };
            let result = match (obstacle, wanted) {
                (None, Some(wanted)) if present.as_deref() == Some(&wanted) => {
                    self.same(what);
                    Some(wanted.block)
                }
                (None, Some(wanted)) => {
                    let (block, before) = (wanted.block, here.get::<Account>(&id.to_string()));
                    let what = if present.is_some() { format!("settings of {what}") } else { what };
                    self.add(what, Step::Row(RowWrite::new(id.to_string(), wanted, before.as_deref())));
                    Some(block)
                }
                (obstacle, _) => {
                    let differs =
                        "the account with its number has another name or other settings here. If it is the same tenant, make them equal";
                    self.conflict(what, obstacle.as_deref().unwrap_or(differs));
                    if here.account(account.id).is_some() {
                        self.translation.bar(account.id);
                    }
                    None
                }
            };
            if let Some(block) = result {
                self.translation.add((saved.cluster(), account.id), (here.cluster(), id));
                self.blocks.insert(id, block);
            }
        }
        Ok(())
    }

    /// All of the directory but accounts and access keys.
    pub(super) fn plan_rights(&mut self) {
        // A name that is stored in one cluster and ready-made in the other must not change its meaning for a holder.
        for name in access::iam_ready_made() {
            let (saved, here) = (&*self.saved.directory, &*self.here.directory);
            let is_stored = |directory: &Directory| directory.get::<StoredPolicy>(name).is_some();
            if [(saved, here), (here, saved)]
                .iter()
                .any(|(one, other)| is_stored(one) && !is_stored(other) && !other.holders_of_policy(name).is_empty())
            {
                self.refuse_row::<StoredPolicy>(format!("policy {name}"), name, "it is stored in one cluster, and ready-made in the other");
            }
        }
        for (name, policy) in self.saved.directory.all::<StoredPolicy>() {
            if self.is_left_out::<StoredPolicy>(&name) {
                continue;
            }
            let row = StoredPolicy { text: self.translation.policy(&policy.text) };
            let is_same = self.here.directory.get::<StoredPolicy>(&name).is_some_and(|present| self.is_same_json(&present.text, &row.text));
            self.offer_row(format!("policy {name}"), (&name, name.clone()), row, |_, _| is_same);
        }
        // An original text goes along only if its translation does. Beside the same translation, this cluster's text is as good.
        for (name, original) in self.saved.directory.all::<MinioPolicy>() {
            let parts = self.saved.directory.minio_parts(&name);
            let has_further_parts = self.here.directory.minio_parts(&name).iter().any(|part| !parts.contains(part));
            if !has_further_parts && !parts.iter().any(|part| self.is_left_out::<StoredPolicy>(part)) {
                self.offer_row(format!("MinIO's text of policy {name}"), (&name, name.clone()), MinioPolicy::clone(&original), |_, _| true);
            }
        }
        self.plan_policies_and_groups();
        self.plan_users();
        self.plan_providers();
        self.plan_roles();
        self.plan_limits::<Quota>("quota of account");
        self.plan_limits::<RateLimit>("rate limit of account");
        // Objects here are under this cluster's generations, so only the names matter.
        for (name, key) in self.saved.directory.all::<RingKey>() {
            let present = self.here.directory.get::<RingKey>(&name);
            let is_there = present.is_some();
            if key.current.transit_key().is_some() && present.is_none_or(|present| present.current.transit_key().is_none()) {
                self.note(format!(
                    "a Transit engine wrapped encryption key {name}, but here the store secret does: see `keepstone encryption-key move`"
                ));
            }
            self.offer(format!("encryption key {name}"), is_there.then_some(true), Step::EncryptionKey(name));
        }
    }

    fn plan_users(&mut self) {
        let (saved, here) = (self.saved.directory.clone(), self.here.directory.clone());
        let (saved_keys, own_keys) = (saved.keys_of_users(), here.keys_of_users());
        for (row, user) in saved.all::<User>() {
            let (what, id) = (self.label("user", &row), saved.incarnation::<User>(&row).map(|own| own.id));
            let name = match self.holder_row(&row, &user.policies) {
                Ok(name) => name,
                Err(why) => {
                    self.refuse_row::<User>(what, &row, &why);
                    continue;
                }
            };
            // The keys of a mere namesake must not get what policies grant to this user.
            let is_ours = (id.is_some() && here.incarnation::<User>(&name).map(|own| own.id) == id)
                || own_keys.get(&name).into_iter().flatten().all(|key| saved_keys.get(&row).is_some_and(|keys| keys.contains(key)));
            let is_same =
                here.get::<User>(&name).map(|present| present == user && is_ours && self.has_same_profile(EntityKind::User, &row));
            let takeover = self.takeover.clone();
            let write = RowWrite::new(name.clone(), User::clone(&user), None).and(move |edit| takeover.incarnate::<User>(edit, &name, id));
            let write = self.with_profile(write, EntityKind::User, &row);
            if !self.offer(what, is_same, Step::Row(write)) {
                self.leave_out::<User>(&row);
            }
        }
    }

    fn plan_providers(&mut self) {
        for (row, provider) in self.saved.directory.all::<Provider>() {
            let what = self.label("provider", &row);
            let Some(name) = self.translation.row(&row) else {
                self.refuse_row::<Provider>(what, &row, NO_ACCOUNT);
                continue;
            };
            // Each cluster refreshes published keys by itself.
            let terms =
                |it: &Provider| (it.issuer.clone(), it.audiences.clone(), it.source.clone(), it.source.is_none().then(|| it.keys.clone()));
            let is_same = self.here.directory.get::<Provider>(&name).map(|present| terms(&present) == terms(&provider));
            let token_file = self.saved.directory.get::<TokenFile>(&row);
            if let Some(file) = &token_file {
                self.note(format!("{what} needs its token in {:?} on every node", file.0));
            }
            let write = RowWrite::new(name.clone(), Provider { mark: SessionMark::draw(), ..Provider::clone(&provider) }, None);
            let write = write.and(move |edit| token_file.iter().for_each(|file| edit.put(&name, &**file)));
            if !self.offer(what, is_same, Step::Row(write)) {
                self.leave_out::<Provider>(&row);
            }
        }
    }

    fn plan_roles(&mut self) {
        let roles = self.saved.directory.all::<Role>();
        let providers = self.saved.directory.all::<Provider>().into_iter().filter(|(row, _)| self.is_left_out::<Provider>(row));
        let barred: Vec<String> = providers.map(|(row, _)| Provider::arn(&row)).collect();
        // A role that is left out changes the trust policies that name it, which may make more conflicts.
        let mut reasons = BTreeMap::new();
        loop {
            let known = reasons.len();
            for (row, role) in &roles {
                if let Err(why) = self.role_here(row, role, &barred)
                    && self.leave_out::<Role>(row)
                {
                    reasons.insert(row, why);
                }
            }
            if reasons.len() == known {
                break;
            }
        }
        for (row, role) in &roles {
            let (what, takeover) = (self.label("role", row), self.takeover.clone());
            match reasons.get(row).cloned().map_or_else(|| self.role_here(row, role, &barred), Err) {
                Err(why) => self.conflict(what, &why),
                Ok((name, _)) if self.here.directory.get::<Role>(&name).is_some() => self.same(what),
                Ok((name, role)) => {
                    let id = self.saved.directory.incarnation::<Role>(row).map(|own| own.id);
                    let write = RowWrite::new(name.clone(), role, None).and(move |edit| {
                        takeover.incarnate::<Role>(edit, &name, id);
                        takeover.bind_trust(edit, &name);
                    });
                    let write = self.with_profile(write, EntityKind::Role, row);
                    self.add(what, Step::Row(write));
                }
            }
        }
    }

    /// The role's row in this cluster's terms, or why it is left out. `barred` are the ARNs of the providers that are.
    fn role_here(&self, row: &str, role: &Role, barred: &[String]) -> Result<(String, Role), String> {
        let name = self.holder_row(row, &role.policies)?;
        // JSON may escape the slashes of an ARN.
        let plain = role.trust.replace("\\/", "/");
        if barred.iter().any(|arn| plain.contains(arn)) {
            return Err("a provider that it trusts is left out".into());
        }
        let trust = self.bound_policy(&role.trust, trust_bound(&self.saved.directory, row));
        let here = &self.here.directory;
        let is_same = |present: &Role| {
            (&present.policies, present.duration_s_max) == (&role.policies, role.duration_s_max)
                && self.has_same_profile(EntityKind::Role, row)
                && self.is_same_policy(&present.trust, trust_bound(here, &name), &trust)
        };
        if here.get::<Role>(&name).is_some_and(|present| !is_same(&present)) {
            return Err(DIFFERS.into());
        }
        Ok((name, Role { trust, mark: SessionMark::draw(), ..role.clone() }))
    }

    fn plan_limits<R: Row + Copy + PartialEq>(&mut self, kind: &str) {
        for (row, limit) in self.saved.directory.all::<R>() {
            if let Some(name) = self.translation.row(&row) {
                self.offer_row(self.label(kind, &row), (&row, name), *limit, R::eq);
            }
        }
    }

    /// Access keys come last: by then, all that restricts them is in place.
    pub(super) fn plan_keys(&mut self) {
        let (saved, here) = (self.saved, self.here);
        let own: BTreeMap<_, _> = here.identities.iter().map(|identity| (&identity.access_key, identity)).collect();
        for identity in &saved.identities {
            // A key without an owner grants nothing.
            let Some(owner) = saved.directory.get::<KeyOwner>(&identity.access_key) else { continue };
            let whose =
                owner.user_row().map_or_else(|| self.label("the root of", &owner.account.to_string()), |row| self.label("user", &row));
            let what = format!("{}key {} of {whose}", if identity.enabled { "" } else { "disabled " }, identity.access_key);
            let Some(account) = self.translation.account(owner.account) else {
                self.conflict(what, NO_ACCOUNT);
                continue;
            };
            let holder = match owner.user.clone().zip(owner.user_row()) {
                None => Holder::Root(account),
                Some((name, row)) => match saved.directory.get::<User>(&row).filter(|_| !self.is_left_out::<User>(&row)) {
                    Some(user) => Holder::User { account, name, policies: Some(user.policies.clone()) },
                    None => {
                        self.conflict(what, "its user is left out");
                        continue;
                    }
                },
            };
            let Some(secret_key) = secret_of(&saved.directory, self.saved_keys, identity) else {
                self.conflict(what, UNREADABLE);
                continue;
            };
            let Identity { access_key, name: label, enabled, .. } = identity.clone();
            let expiry = saved.directory.key_expiry(&access_key);
            // Without its terms, a service account would have all the rights of its parent.
            let mut terms = saved.directory.get::<KeyTerms>(&access_key).as_deref().cloned();
            if saved.directory.is_service_account(&access_key) && terms.is_none() {
                self.conflict(what, "it is a service account, and its policy cannot be read");
                continue;
            }
            if terms.is_some() && here.directory.level() < control::feature::SERVICE_ACCOUNTS {
                self.conflict(what, "it is a service account, which needs cluster level 11");
                continue;
            }
            for part in terms.iter_mut().filter_map(|terms| terms.policy.as_mut()).flat_map(|policy| &mut policy.parts) {
                *part = self.translation.policy(part);
            }
            let is_same = own.get(&access_key).map(|present| {
                here.directory.get::<KeyOwner>(&access_key).as_deref() == Some(&KeyOwner { account, user: owner.user.clone() })
                    && present.enabled == enabled
                    && here.directory.key_expiry(&access_key) == expiry
                    && here.directory.get::<KeyTerms>(&access_key).as_deref() == terms.as_ref()
                    && secret_of(&here.directory, self.keys, present).as_ref() == Some(&secret_key)
            });
            let details = KeyDetails { description: KeyDescription::of(&saved.directory, &access_key), expiry, terms };
            let secret = imported_keys::encrypt(self.keys, &access_key, &secret_key);
            self.offer(what, is_same, Step::Key(ImportedKey { access_key, label, enabled, secret, holder, details }));
        }
    }

    /// Names what is not taken over, and the buckets that only this cluster has but the backup's callers will reach.
    pub(super) fn note_the_rest(&mut self) {
        let (saved, here) = (self.saved, self.here);
        for (name, bucket) in &here.buckets {
            let owner = bucket.view.owner();
            if self.blocks.contains_key(&owner) && self.pair(name).is_err() {
                self.note(format!(
                    "the backup's keys and roles can also reach bucket {name}, as far as their policies allow: its account has them now"
                ));
            }
        }
        if self.has_other_reading.get() {
            let cause =
                "a policy in conflict has the same text here, but only one was put at level 9, and can give rights by paths and tags";
            self.note(format!("{cause}. Remove the one here, or the user, group or role that contains it"));
        }
        let tokens = saved.directory.all::<keys::admin_token::AdminToken>().len() as u64;
        if tokens > 0 {
            self.note(format!("not taken over: {}. `keepstone token create` makes new ones", count(tokens, "admin token")));
        }
        let logins = saved.directory.all::<keys::operators::OperatorLogin>().len() as u64;
        if logins > 0 {
            self.note(format!("not taken over: {}. `keepstone operator create` makes new ones", count(logins, "operator login")));
        }
        for (name, _) in saved.directory.all::<SignOn>() {
            let rule = if SessionNames::of(&saved.directory, &name) == SessionNames::Sub { "sub" } else { "user-name" };
            self.note(format!(
                "not taken over: the sign-on {name}. Its `keepstone sign-on put` needs `--session-names {rule}` to keep each aws:userid"
            ));
        }
        // Settings belong to a site: its domains and proxies need not be this one's.
        let own = SettingsRow::of(&self.here.directory);
        for (key, theirs) in SettingsRow::of(&saved.directory).values {
            if own.values.get(&key).map_or_else(|| key.default_value(), |own| own.value.clone()) != theirs.value {
                self.note(format!(
                    "not taken over: a setting. To have it here, run `keepstone settings set '{key}={}'`",
                    key.print(&theirs.value)
                ));
            }
        }
        let is_known = |table: &str| table.starts_with("link-") || KNOWN_TABLES.split(' ').any(|known| known == table);
        for table in saved.directory.tables().into_iter().filter(|table| !is_known(table)) {
            self.note(format!("not taken over: the entries of type `{table}`"));
        }
        self.note("the other cluster's root key is not copied: if clients use it, add it with `keepstone access-key import`".into());
    }
}

/// `present` with the values of `saved` where it has the default, and the stricter block. `None` if both have different values.
fn merged(present: &Account, saved: &Account) -> Option<Account> {
    fn pick<T: PartialEq + Clone>(default: &T, present: &T, saved: &T) -> Option<T> {
        if present == default { Some(saved.clone()) } else { (saved == default || saved == present).then(|| present.clone()) }
    }
    let default = Account::first();
    Some(Account {
        id: present.id,
        name: (present.name == default.name || present.name == saved.name).then(|| saved.name.clone())?,
        email: pick(&default.email, &present.email, &saved.email)?,
        new_buckets: pick(&default.new_buckets, &present.new_buckets, &saved.new_buckets)?,
        block: present.block.stricter(saved.block),
    })
}

fn trust_bound(directory: &Directory, row: &str) -> u64 {
    let parts = row.split_once('/').and_then(|(account, name)| Some((AccountId::parse(account)?, name)));
    parts.map_or(0, |(account, name)| directory.trust_bound(account, name))
}

fn secret_of(directory: &Directory, keys: &SecretKeys, identity: &Identity) -> Option<String> {
    if identity.generation != GENERATION {
        return Some(keys.of(identity));
    }
    imported_keys::decrypt(keys, &identity.access_key, &*directory.get::<ImportedSecret>(&identity.access_key)?)
}
