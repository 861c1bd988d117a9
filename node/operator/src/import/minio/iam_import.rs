//! Creates what an [`IamExport`] has: policies, then groups, users and service accounts.
//!
//! Always holds:
//! - A key works only once all its policies and its expiry are stored. The holders of what is left out are left out too: it may deny.
//! - Nothing that exists is changed, so the import can be repeated. What differs from the export is named.

use super::iam_export::{IamExport, MinioUser, NAME_RULE, ServiceAccount, is_enabled};
use super::key_policy;
use super::policy::TranslatedPolicy;
use super::rule::{AccessRule, allow_nothing, allow_nothing_together, identity_policies};
use super::stored_policy::denies_administration;
use crate::import::destination::REPLY_TIMEOUT;
use crate::operator::{Error, ExistingKeys, NewServiceAccount, Operator, RequestedOwner};
use access::AccountId;
use control::directory::accounts::KeyOwner;
use control::directory::iam::{Attachment, Entity, EntityKind, KeyExpiry};
use control::directory::key_terms::{self, KeyTerms};
use control::directory::minio_policy::MinioPolicy;
use control::{Directory, Edit, KeyDescription, feature};
use runtime::time::now;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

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
        // The original decides whether a user may make its own service accounts, so a Deny outside S3 must be kept even if it stands alone.
        let original = document.to_string();
        let keeps_original = directory.level() >= feature::MINIO_ADMIN && (!parts.is_empty() || denies_administration(&original));
        let is_absent = directory.minio_parts(name).is_empty();
        let has_original = directory.get::<MinioPolicy>(name).is_some_and(|present| present.text == original);
        let names = if keeps_original && (is_absent || has_original) {
            self.operator.put_minio_policy(name, &original, &policy, now() + REPLY_TIMEOUT).await?
        } else if keeps_original && parts.is_empty() {
            return Err(invalid(format!("minio-{name} exists here with other statements, and stays")));
        } else {
            for (part, text) in &parts {
                match directory.policy_text(part) {
                    None => self.operator.put_policy(part, text, now() + REPLY_TIMEOUT).await?,
                    Some(present) if access::is_same_document(&present, text) => {}
                    Some(_) => {
                        return Err(invalid(format!("{part} exists here with other statements, and stays. MinIO's now means {text}")));
                    }
                }
            }
            Vec::from_iter(parts.into_keys())
        };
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
        self.create_holder(EntityKind::Group, name, &attachments).await?;
        let rights = ImportedRights { attachments: [Attachment::Group(name).to_string()].into(), rules };
        let remark = if enabled { "" } else { " without policies, because it is disabled" };
        Ok(ImportedItem { rights, remark: remark.to_owned(), ..ImportedItem::default() })
    }

    async fn user(&self, name: &str, user: &MinioUser) -> Result<ImportedItem, Error> {
        let groups = Vec::from_iter(self.export.groups_of(name).map(|(group, _)| group.as_str()));
        let rights = self.rights_of(&self.export.user_policies.of(name), &groups)?;
        let suspension = self.suspension_of(name);
        // Before the user is created.
        self.check_keys(name, &user.secret_key)?;
        self.create_holder(EntityKind::User, name, &rights.attachments).await?;
        self.create_key(name, &user.secret_key, suspension.is_none()).await?;
        let has_no_rights = allow_nothing(&rights.rules, name);
        let remark = suspension.unwrap_or_default();
        Ok(ImportedItem { rights, remark, losses: BTreeSet::new(), access_key: Some(name.to_owned()), has_no_rights })
    }

    async fn service_account(&self, name: &str, account: &ServiceAccount) -> Result<ImportedItem, Error> {
        let parent = account.parent.as_str();
        let inherited = self.rules_of_parent(account)?;
        let own = account.own_policy().map_err(invalid)?.map(key_policy::translate).transpose();
        let (policy, translated) = own.map_err(|why| invalid(format!("its policy: {why}")))?.unzip();
        let own_rules = translated.as_ref().map_or(&inherited, |translated| &translated.rules);
        let has_no_rights = allow_nothing_together(&inherited, own_rules, parent);
        self.check_keys(name, &account.secret_key)?;
        // A text that is too long keeps no key out.
        let one_line = |text: &Option<String>| text.as_deref().unwrap_or_default().replace(char::is_control, " ");
        let description = Some(one_line(&account.description)).filter(|text| KeyDescription::new(text).is_ok());
        let omission = if description.is_some() { "" } else { ", without its description" };
        let new = NewServiceAccount {
            parent: KeyOwner { account: self.account, user: self.export.users.contains_key(parent).then(|| parent.to_owned()) },
            access_key: Some(name.to_owned()),
            secret_key: Some(account.secret_key.clone()),
            name: Some(one_line(&account.name)).filter(|label| label.len() <= key_terms::NAME_BYTES_MAX).unwrap_or_default(),
            description: description.unwrap_or_default(),
            policy,
            expiry: KeyExpiry { at_ms: account.expiry_ms().map_err(invalid)? },
            enabled: is_enabled(&account.status),
            is_by_parent: false,
        };
        self.create_service_account(name, &account.secret_key, &new).await?;
        let kind = if new.policy.is_some() { "a limited key" } else { "a key" };
        let owner = new.parent.user.as_deref().unwrap_or("the root");
        let state = match (new.enabled, self.suspension_of(parent)) {
            (false, _) => ", disabled",
            (true, Some(_)) => ", and works once that user is enabled",
            (true, None) => "",
        };
        let remark = format!(" as {kind} of {owner}{state}{omission}");
        let losses = translated.unwrap_or_default().losses;
        Ok(ImportedItem { remark, losses, access_key: Some(name.to_owned()), has_no_rights, ..ImportedItem::default() })
    }

    fn rules_of_parent(&self, account: &ServiceAccount) -> Result<Vec<AccessRule>, Error> {
        let parent = account.parent.as_str();
        let is_parents = |group: &String| self.export.groups_of(parent).any(|(own, _)| own == group);
        if account.is_external() || !account.groups.iter().flatten().all(is_parents) {
            Err(invalid("its rights come from LDAP, OpenID Connect or groups of its own. Import it from a CSV file, with a policy"))
        } else if self.export.users.contains_key(parent) {
            Ok(self.find("user", parent)?.rules.clone())
        } else if self.minio_root == Some(parent) {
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

    fn check_keys(&self, access_key: &str, secret_key: &str) -> Result<(), Error> {
        keys::imported_keys::check(access_key, secret_key).map_err(invalid)?;
        if self.node_key == Some(access_key) {
            return Err(invalid("the root key has this access key"));
        }
        Ok(())
    }

    /// Creates a user or group in one edit, or finds it with exactly these rights.
    async fn create_holder(&self, kind: EntityKind, name: &str, attachments: &BTreeSet<String>) -> Result<(), Error> {
        if !access::is_valid_name(name) {
            return Err(invalid(NAME_RULE));
        }
        let holder = Entity::new(self.account, kind, name);
        let attachments = Vec::from_iter(attachments.clone());
        let create = |directory: &Directory, edit: &mut Edit| {
            if directory.attachments(&holder).as_ref() == Some(&attachments) {
                return Ok(());
            }
            if let Some(present) = directory.entities(self.account, kind).iter().find(|other| other.name.eq_ignore_ascii_case(name)) {
                let why = format!("the {present} exists here and differs, and stays so. At MinIO it has [{}]", attachments.join(", "));
                return Err(control::Error::Refused(why));
            }
            edit.set_attachments(directory, &holder, attachments.clone())
        };
        Ok(self.operator.control().edit(now() + REPLY_TIMEOUT, create).await?)
    }

    /// Creates the key of the user `name`, or finds it as it would be created.
    async fn create_key(&self, name: &str, secret_key: &str, enabled: bool) -> Result<(), Error> {
        let owner = RequestedOwner { account: Some(self.account.to_string()), root: false, user: Some(name.to_owned()), policies: None };
        let keys = ExistingKeys { access_key: name.to_owned(), secret_key: secret_key.to_owned(), label: String::new(), enabled, owner };
        if self.operator.import_identity(&keys, now() + REPLY_TIMEOUT).await? {
            return Ok(());
        }
        let directory = self.operator.control().directory_now(now() + REPLY_TIMEOUT).await?;
        let owner = KeyOwner { account: self.account, user: keys.owner.user };
        if !self.is_alike(&directory, name, &owner, enabled, KeyExpiry::default()) {
            return Err(invalid("its key exists here with another user, status or expiry: run `keepstone access-key remove` first"));
        }
        Ok(())
    }

    /// Creates a service account, or finds it with exactly these rights.
    async fn create_service_account(&self, access_key: &str, secret_key: &str, new: &NewServiceAccount) -> Result<(), Error> {
        let directory = self.operator.control().directory_now(now() + REPLY_TIMEOUT).await?;
        if directory.get::<KeyOwner>(access_key).is_none() {
            return self.operator.add_service_account(new, now() + REPLY_TIMEOUT).await.map(drop);
        }
        let is_same = directory.get::<KeyTerms>(access_key).is_some_and(|terms| terms.policy == new.policy)
            && self.operator.is_imported(&directory, access_key, secret_key)
            && self.is_alike(&directory, access_key, &new.parent, new.enabled, new.expiry);
        if !is_same {
            return Err(invalid(
                "its key exists here and differs, or is from an import by release 0.5.0 or older: run `keepstone access-key remove` first",
            ));
        }
        Ok(())
    }

    /// Whether a key that existed before the import has these properties.
    fn is_alike(&self, directory: &Directory, access_key: &str, owner: &KeyOwner, enabled: bool, expiry: KeyExpiry) -> bool {
        directory.get::<KeyOwner>(access_key).as_deref() == Some(owner)
            && directory.key_expiry(access_key) == expiry
            && self.earlier_keys.get(access_key) == Some(&enabled)
    }
}

fn invalid(why: impl ToString) -> Error {
    Error::Invalid(why.to_string())
}
