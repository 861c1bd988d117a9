//! Creates what an [`IamExport`] has: policies, then groups, users and service accounts.
//!
//! Always holds:
//! - A key works only once all its policies and its expiry are stored. The holders of what is left out are left out too: it may deny.
//! - Nothing that exists is changed, so the import can be repeated. What differs from the export is named.

use super::iam_export::{IamExport, MinioUser, ServiceAccount, is_enabled};
use super::policy::TranslatedPolicy;
use super::rule::{AccessRule, allow_nothing, identity_policies};
use crate::import::destination::REPLY_TIMEOUT;
use crate::operator::{Error, ExistingKeys, Operator, RequestedOwner};
use access::{AccountId, Kind, Policy};
use control::directory::accounts::KeyOwner;
use control::directory::iam::{Attachment, Entity, EntityKind, KeyExpiry, Profile};
use control::{Directory, Edit, KeyDescription};
use runtime::time::now;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const LABEL_BYTES_MAX: usize = 64;

/// What became of one policy, group, user or service account.
#[derive(Debug)]
pub struct IamOutcome {
    /// For the operator. It has no secret and no control character.
    pub line: String,
    /// False if it is left out, or has lost rights in S3.
    pub is_whole: bool,
    /// The access key that exists for it.
    pub access_key: Option<String>,
    /// That key may do nothing in S3, whether or not it could at MinIO.
    pub has_no_rights: bool,
}

/// What a holder gets from policies and groups.
#[derive(Clone, Default)]
struct ImportedRights {
    attachments: BTreeSet<String>,
    rules: Vec<AccessRule>,
}

/// An item that exists here.
#[derive(Default)]
struct ImportedItem {
    rights: ImportedRights,
    /// Goes on from "is imported".
    remark: String,
    losses: BTreeSet<String>,
    access_key: Option<String>,
    has_no_rights: bool,
}

struct IamImport<'a> {
    export: &'a IamExport,
    operator: &'a Operator,
    account: AccountId,
    minio_root: Option<&'a str>,
    node_key: Option<&'a str>,
    /// Whether each access key that existed before is enabled.
    earlier_keys: BTreeMap<String, bool>,
    /// By kind and name at MinIO. It lacks what is left out.
    imported: BTreeMap<(&'static str, String), ImportedRights>,
    observer: &'a (dyn Fn(IamOutcome) + Sync),
}

impl IamExport {
    /// Imports into `account`, by default the first, and tells `observer` of each item. `minio_root` is MinIO's root user, which the
    /// export does not name. `node_key` is an access key that the directory does not have, but that is taken.
    /// Fails with [`Error::Incomplete`] if the store stops answering.
    #[runtime::boxed]
    pub async fn import(
        &self,
        operator: &Operator,
        account: Option<&str>,
        minio_root: Option<&str>,
        node_key: Option<&str>,
        observer: &(dyn Fn(IamOutcome) + Sync),
    ) -> Result<(), Error> {
        let account = operator.account_id(account, now() + REPLY_TIMEOUT).await?;
        let identities = operator.control().identities(now() + REPLY_TIMEOUT).await?;
        let earlier_keys = identities.into_iter().map(|identity| (identity.access_key, identity.enabled)).collect();
        let mut import =
            IamImport { export: self, operator, account, minio_root, node_key, earlier_keys, imported: BTreeMap::new(), observer };
        for (name, document) in &self.policies {
            let result = import.policy(name, document).await;
            import.report("policy", name, result)?;
        }
        for (name, group) in &self.groups {
            let result = import.group(name, is_enabled(&group.status)).await;
            import.report("group", name, result)?;
        }
        for (name, user) in &self.users {
            let result = import.user(name, user).await;
            import.report("user", name, result)?;
        }
        for (name, service_account) in &self.service_accounts {
            let result = import.service_account(name, service_account).await;
            import.report("service account", name, result)?;
        }
        let users = self.user_policies.holders().chain(self.external_policies.holders()).filter(|name| !self.users.contains_key(*name));
        for name in users.chain(self.group_policies.holders().filter(|name| !self.groups.contains_key(*name))) {
            let why = "it comes from LDAP or OpenID Connect. Give its policies to a role: see `keepstone oidc --help`";
            import.report("external identity", name, Err(invalid(why)))?;
        }
        Ok(())
    }
}

impl IamImport<'_> {
    fn report(&mut self, kind: &'static str, name: &str, result: Result<ImportedItem, Error>) -> Result<(), Error> {
        let outcome = match result {
            Ok(ImportedItem { rights, remark, losses, access_key, has_no_rights }) => {
                self.imported.insert((kind, name.to_owned()), rights);
                let is_whole = losses.is_empty();
                let losses = if is_whole { String::new() } else { format!(", but narrowed: {}", Vec::from_iter(losses).join("; ")) };
                let warning = if has_no_rights { ". It has NO RIGHTS in S3" } else { "" };
                IamOutcome { line: format!("{kind} {name} is imported{remark}{losses}{warning}"), is_whole, access_key, has_no_rights }
            }
            Err(Error::Store(error @ (control::Error::Unknown(_) | control::Error::Unavailable(_) | control::Error::Busy))) => {
                return Err(Error::Incomplete(format!("{error}. The import stopped at the {kind} {name:?}: run the command again")));
            }
            Err(error) => {
                IamOutcome { line: format!("{kind} {name} is left out: {error}"), is_whole: false, access_key: None, has_no_rights: false }
            }
        };
        (self.observer)(IamOutcome { line: outcome.line.replace(char::is_control, " "), ..outcome });
        Ok(())
    }

    async fn policy(&self, name: &str, document: &Value) -> Result<ImportedItem, Error> {
        let policy = TranslatedPolicy::new(document, None).map_err(invalid)?;
        // The prefix keeps it apart from ready-made policies, and from a copy that was put without translation.
        let parts = identity_policies(&format!("minio-{name}"), &policy.rules);
        let directory = self.operator.control().directory_now(now() + REPLY_TIMEOUT).await?;
        for (part, text) in &parts {
            match directory.policy_text(part) {
                None => self.operator.put_policy(part, text, now() + REPLY_TIMEOUT).await?,
                Some(present) if access::is_same_document(&present, text) => {}
                Some(_) => return Err(invalid(format!("{part} exists here with other statements, and stays. MinIO's now means {text}"))),
            }
        }
        let names = Vec::from_iter(parts.into_keys());
        let remark = match (names.is_empty(), policy.administers) {
            (true, _) => " as no policy, because it gives no right in S3".to_owned(),
            (false, true) => format!(" as {}, without its rights to administer MinIO", names.join(" and ")),
            (false, false) => format!(" as {}", names.join(" and ")),
        };
        let rights = ImportedRights { attachments: names.into_iter().collect(), rules: policy.rules };
        Ok(ImportedItem { rights, remark, losses: policy.losses, ..ImportedItem::default() })
    }

    async fn group(&self, name: &str, enabled: bool) -> Result<ImportedItem, Error> {
        let policies = if enabled { self.export.group_policies.of(name) } else { Vec::new() };
        let ImportedRights { attachments, rules } = self.rights_of(&policies, &[])?;
        self.create_holder(EntityKind::Group, name, &attachments, &BTreeMap::new()).await?;
        let rights = ImportedRights { attachments: [Attachment::Group(name).to_string()].into(), rules };
        let remark = if enabled { "" } else { " without policies, because it is disabled" };
        Ok(ImportedItem { rights, remark: remark.to_owned(), ..ImportedItem::default() })
    }

    async fn user(&self, name: &str, user: &MinioUser) -> Result<ImportedItem, Error> {
        let groups = Vec::from_iter(self.export.groups_of(name).map(|(group, _)| group.as_str()));
        let rights = self.rights_of(&self.export.user_policies.of(name), &groups)?;
        let suspension = self.suspension_of(name);
        let keys = self.keys(name, &user.secret_key, name, suspension.is_none())?;
        self.create_holder(EntityKind::User, name, &rights.attachments, &BTreeMap::new()).await?;
        self.create_key(keys, None).await?;
        let has_no_rights = allow_nothing(&rights.rules, name);
        let remark = suspension.unwrap_or_default();
        Ok(ImportedItem { rights, remark, losses: BTreeSet::new(), access_key: Some(name.to_owned()), has_no_rights })
    }

    async fn service_account(&self, name: &str, account: &ServiceAccount) -> Result<ImportedItem, Error> {
        let parent = account.parent.as_str();
        let inherited = self.rules_of_parent(account)?;
        // Rights belong to users here, so a key with rights of its own needs a user of its own.
        let policy = match account.own_policy().map_err(invalid)? {
            Some(document) => {
                let session = TranslatedPolicy::new(document, None).map_err(|why| invalid(format!("its policy: {why}")))?;
                Some(TranslatedPolicy::of_service_account(parent, &inherited, session))
            }
            None if self.export.users.contains_key(parent) => None,
            None => Some(TranslatedPolicy { rules: inherited.clone(), ..TranslatedPolicy::default() }),
        };
        let user = if policy.is_some() { name } else { parent };
        let has_no_rights = allow_nothing(policy.as_ref().map_or(&inherited, |policy| &policy.rules), user);
        let suspension = if is_enabled(&account.status) { self.suspension_of(parent) } else { Some(", disabled".to_owned()) };
        let label = account.name.clone().filter(|label| label.len() <= LABEL_BYTES_MAX).unwrap_or_default();
        let keys = ExistingKeys { label, ..self.keys(name, &account.secret_key, user, suspension.is_none())? };
        let expiry_ms = account.expiry_ms().map_err(invalid)?;
        if let Some(policy) = &policy {
            let inline = identity_policies("minio", &policy.rules);
            let attachments = inline.keys().map(|part| Attachment::Inline(part).to_string()).collect();
            self.create_holder(EntityKind::User, name, &attachments, &inline).await?;
        }
        self.create_key(keys, expiry_ms).await?;
        let is_described = self.describe_key(name, account.description.as_deref().unwrap_or_default()).await?;
        let omission = if is_described { "" } else { ", without its description" };
        let owner = if policy.is_some() { "a user of its own".to_owned() } else { format!("a key of {parent}") };
        let remark = format!(" as {owner}{}{omission}", suspension.unwrap_or_default());
        let losses = policy.unwrap_or_default().losses;
        Ok(ImportedItem { remark, losses, access_key: Some(name.to_owned()), has_no_rights, ..ImportedItem::default() })
    }

    fn rules_of_parent(&self, account: &ServiceAccount) -> Result<Vec<AccessRule>, Error> {
        let parent = account.parent.as_str();
        let is_parents = |group: &String| self.export.groups_of(parent).any(|(own, _)| own == group);
        if account.is_external() || !account.groups.iter().flatten().all(is_parents) {
            Err(invalid("its rights come from LDAP, OpenID Connect or groups of its own. Import it from a CSV file, with a policy"))
        } else if self.export.users.contains_key(parent) {
            Ok(self.find("user", parent)?.rules.clone())
        } else if self.minio_root == Some(parent) && access::is_valid_name(parent) {
            Ok(vec![AccessRule::allow_all()])
        } else {
            Err(invalid(format!("its parent {parent} is no user in the export. If that is MinIO's root, give --minio-root {parent}")))
        }
    }

    /// A remark on why MinIO refuses all keys of this user. It does so even if just one of the user's groups is disabled.
    fn suspension_of(&self, user: &str) -> Option<String> {
        if !is_enabled(&self.export.users.get(user)?.status) {
            return Some(", disabled".to_owned());
        }
        let (group, _) = self.export.groups_of(user).find(|(_, group)| !is_enabled(&group.status))?;
        Some(format!(", disabled like the group {group}"))
    }

    fn rights_of(&self, policies: &[&str], groups: &[&str]) -> Result<ImportedRights, Error> {
        // A mapping can outlive its policy. MinIO then skips it.
        let policies = policies.iter().filter(|name| self.export.policies.contains_key(**name)).map(|name| self.find("policy", name));
        let mut all = ImportedRights::default();
        for rights in policies.chain(groups.iter().map(|name| self.find("group", name))) {
            let ImportedRights { attachments, rules } = rights?.clone();
            all.attachments.extend(attachments);
            all.rules.extend(rules);
        }
        Ok(all)
    }

    fn find(&self, kind: &'static str, name: &str) -> Result<&ImportedRights, Error> {
        self.imported.get(&(kind, name.to_owned())).ok_or_else(|| invalid(format!("it needs the {kind} {name}, which is left out")))
    }

    /// Checks a key pair before its user is created.
    fn keys(&self, access_key: &str, secret_key: &str, user: &str, enabled: bool) -> Result<ExistingKeys, Error> {
        keys::imported_keys::check(access_key, secret_key).map_err(invalid)?;
        if self.node_key == Some(access_key) {
            return Err(invalid("the root key has this access key"));
        }
        let owner = RequestedOwner { account: Some(self.account.to_string()), root: false, user: Some(user.to_owned()), policies: None };
        Ok(ExistingKeys { access_key: access_key.to_owned(), secret_key: secret_key.to_owned(), label: String::new(), enabled, owner })
    }

    /// Creates a user or group in one edit, or finds it with exactly these rights.
    async fn create_holder(
        &self,
        kind: EntityKind,
        name: &str,
        attachments: &BTreeSet<String>,
        inline: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        if !access::is_valid_name(name) {
            return Err(invalid("a name has 1 to 64 letters, digits and characters of +=,.@_- here: rename it at MinIO"));
        }
        if inline.values().map(String::len).sum::<usize>() > Profile::INLINE_BYTES_MAX {
            return Err(invalid("its policy is too long when combined with its parent's. Import it from a CSV file, with a policy"));
        }
        inline.values().try_for_each(|text| Policy::parse(Kind::Identity, text).map(drop)).map_err(invalid)?;
        let holder = Entity::new(self.account, kind, name);
        let attachments = Vec::from_iter(attachments.clone());
        let create = |directory: &Directory, edit: &mut Edit| {
            if directory.attachments(&holder).as_ref() == Some(&attachments) && directory.profile(&holder).inline == *inline {
                return Ok(());
            }
            if let Some(present) = directory.entities(self.account, kind).iter().find(|other| other.name.eq_ignore_ascii_case(name)) {
                let why = format!("the {present} exists here and differs, and stays so. At MinIO it has [{}]", attachments.join(", "));
                return Err(control::Error::Refused(why));
            }
            let mut profile = Profile::default();
            profile.inline.clone_from(inline);
            edit.set_attachments(directory, &holder, attachments.clone())?;
            edit.put_unless_default(directory, &holder.profile_row(), &profile);
            Ok(())
        };
        Ok(self.operator.control().edit(now() + REPLY_TIMEOUT, create).await?)
    }

    /// A description that the key has here stays. Returns false if `text` is too long, which keeps no key out.
    async fn describe_key(&self, access_key: &str, text: &str) -> Result<bool, Error> {
        if text.is_empty() {
            return Ok(true);
        }
        let Ok(description) = KeyDescription::new(&text.replace(char::is_control, " ")) else { return Ok(false) };
        let control = self.operator.control();
        let directory = control.directory_now(now() + REPLY_TIMEOUT).await?;
        if directory.get::<KeyDescription>(access_key).is_none() {
            control.describe_key(access_key, &description, now() + REPLY_TIMEOUT).await?;
        }
        Ok(true)
    }

    async fn create_key(&self, keys: ExistingKeys, expiry_ms: Option<u64>) -> Result<(), Error> {
        let control = self.operator.control();
        let access_key = keys.access_key.as_str();
        let expiry = KeyExpiry { at_ms: expiry_ms };
        // An interruption must not leave a working key that never expires.
        let at_first = ExistingKeys { enabled: keys.enabled && expiry_ms.is_none(), ..keys.clone() };
        if !self.operator.import_identity(&at_first, now() + REPLY_TIMEOUT).await? {
            let directory = control.directory_now(now() + REPLY_TIMEOUT).await?;
            let has_user = directory.get::<KeyOwner>(access_key).is_some_and(|owner| owner.user == keys.owner.user);
            if !has_user || directory.key_expiry(access_key) != expiry || self.earlier_keys.get(access_key) != Some(&keys.enabled) {
                return Err(invalid("its key exists here with another user, status or expiry: run `keepstone access-key remove` first"));
            }
        } else if expiry_ms.is_some() {
            let limit = |_: &Directory, edit: &mut Edit| {
                edit.put(access_key, &expiry);
                Ok(())
            };
            control.edit(now() + REPLY_TIMEOUT, limit).await?;
            self.operator.set_identity_enabled(access_key, keys.enabled, now() + REPLY_TIMEOUT).await?;
        }
        Ok(())
    }
}

fn invalid(why: impl ToString) -> Error {
    Error::Invalid(why.to_string())
}
