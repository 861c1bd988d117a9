//! The file of `keepstone apply`, with the policies and secret keys that it names.
//!
//! Always holds: no error quotes a line of the file, which may hold a secret by mistake.

use super::bucket::DeclaredBucket;
use super::events::DeclaredWebhook;
use super::inputs::{Inputs, require};
use super::quota::DeclaredQuota;
use super::settings;
use crate::cli::Failure;
use crate::cli::files::syntax;
use access::{Kind, Policy};
use control::settings::{SettingKey, SettingValue};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Most tables of a file.
const TABLES_MAX: usize = 10_000;

/// What a store is to have. It has no `Debug`, because it holds secret keys.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Declaration {
    /// Declared keys get a changed secret, and declared users lose the policies that they no longer list.
    pub(super) enforce: bool,
    pub(super) account: Vec<DeclaredAccount>,
    pub(super) policy: Vec<DeclaredPolicy>,
    pub(super) user: Vec<DeclaredUser>,
    pub(super) key: Vec<DeclaredKey>,
    pub(super) bucket: Vec<DeclaredBucket>,
    pub(super) webhook: Vec<DeclaredWebhook>,
    #[serde(rename = "settings")]
    settings_table: toml::Table,
    /// What `settings_table` says.
    #[serde(skip)]
    pub(super) settings: BTreeMap<SettingKey, SettingValue>,
    /// `None` if flags and variables alone have made it.
    #[serde(skip)]
    pub(super) file: Option<PathBuf>,
    /// All that was read, by path or as `$VARIABLE`. A client of `--endpoint` sends it.
    #[serde(skip)]
    pub inputs: BTreeMap<String, Vec<u8>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `name`")]
pub(super) struct DeclaredAccount {
    pub name: String,
    #[serde(default)]
    pub quota: DeclaredQuota,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `name`")]
pub(super) struct DeclaredPolicy {
    pub name: String,
    /// Once the declaration is read, it also stands for `file`.
    #[serde(default)]
    pub document: String,
    file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `name`")]
pub(super) struct DeclaredUser {
    pub name: String,
    pub account: Option<String>,
    #[serde(default)]
    pub policies: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `access_key`")]
pub(super) struct DeclaredKey {
    pub access_key: String,
    pub account: Option<String>,
    /// `None` for a key of the account's root.
    pub user: Option<String>,
    /// `None` leaves the present one.
    pub description: Option<String>,
    #[serde(default)]
    root: bool,
    secret_key_file: Option<PathBuf>,
    secret_key_variable: Option<String>,
    #[serde(skip)]
    pub secret_key: String,
}

impl Declaration {
    /// Reads the file and all that it names, and checks what can be checked without the store.
    pub(crate) fn read(path: &Path) -> Result<Declaration, Failure> {
        let mut inputs = Inputs { path, read: BTreeMap::new() };
        let text = inputs.text(path)?;
        let mut declaration: Declaration = toml::from_str(&text).map_err(|error| {
            let message = in_toml_terms(error.message());
            format!("{}, line {}: {}", path.display(), syntax::line_at(&text, error.span().map_or(0, |span| span.start)), message)
        })?;
        declaration.resolve(&mut inputs).map_err(|why| format!("{}: {why}", path.display()))?;
        Ok(Declaration { file: Some(path.to_owned()), inputs: inputs.read, ..declaration })
    }

    /// Takes up edits of its files. It stays as it is if they cannot be read, as after the process has left root.
    pub(super) fn read_again(&mut self) {
        // A pipe would block, or seem to declare nothing.
        let is_repeatable = self.inputs.keys().all(|name| name.starts_with('$') || Path::new(name).is_file());
        let Some(Ok(mut edited)) = self.file.as_deref().filter(|_| is_repeatable).map(Declaration::read) else { return };
        edited.add_buckets(self.bucket.drain(..).filter(|bucket| bucket.is_only_if_missing).collect());
        edited.add_webhooks(self.webhook.drain(..).filter(|webhook| webhook.variables.is_some()).collect());
        *self = edited;
    }

    /// Adds those of `webhooks` that it does not declare yet.
    pub(crate) fn add_webhooks(&mut self, mut webhooks: Vec<DeclaredWebhook>) {
        webhooks.retain(|new| !self.webhook.iter().any(|old| old.name == new.name && old.account == new.account));
        self.webhook.extend(webhooks);
    }

    /// Adds those of `buckets` that it does not declare yet.
    pub(crate) fn add_buckets(&mut self, buckets: Vec<DeclaredBucket>) {
        let mut names = BTreeSet::from_iter(self.bucket.iter().map(|bucket| bucket.name.clone()));
        self.bucket.extend(buckets.into_iter().filter(|bucket| names.insert(bucket.name.clone())));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tables() == 0 && self.settings.is_empty()
    }

    fn tables(&self) -> usize {
        self.account.len() + self.policy.len() + self.user.len() + self.key.len() + self.bucket.len() + self.webhook.len()
    }

    fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), String> {
        if self.tables() > TABLES_MAX {
            return Err(format!("it declares more than {TABLES_MAX} things: divide it"));
        }
        self.settings = settings::resolve(&self.settings_table).map_err(|why| format!("[settings]: {why}"))?;
        let mut seen = BTreeSet::new();
        let mut once = |subject: String, checked: Result<(), Failure>| match checked {
            Ok(()) if seen.insert(subject.clone()) => Ok(()),
            Ok(()) => Err(format!("{subject} is declared twice")),
            Err(why) => Err(format!("{subject}: {why}")),
        };
        self.account.iter().try_for_each(|account| once(format!("account {}", account.name), check_name(&account.name)))?;
        self.policy.iter_mut().try_for_each(|policy| once(format!("policy {}", policy.name), policy.resolve(inputs)))?;
        self.user.iter().try_for_each(|user| once(user.subject(), check_name(&user.name)))?;
        self.key.iter_mut().try_for_each(|key| once(format!("key {}", key.access_key), key.resolve(inputs)))?;
        for webhook in &mut self.webhook {
            let subject = format!("webhook {}{}", webhook.name, in_account(webhook.account.as_deref()));
            once(subject, check_name(&webhook.name).and_then(|()| webhook.resolve(inputs)))?;
        }
        self.bucket.iter_mut().try_for_each(|bucket| once(format!("bucket {}", bucket.name), bucket.resolve(inputs)))
    }
}

impl DeclaredPolicy {
    fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), Failure> {
        require(self.document.is_empty() == self.file.is_some(), "give either `document` or `file`")?;
        let is_reserved = access::ready_made(&self.name).is_some() && !access::is_iam_ready_made(&self.name);
        require(!is_reserved, "that is a ready-made policy: choose another name")?;
        if let Some(file) = &self.file {
            self.document = inputs.document(file)?;
        }
        Policy::parse(Kind::Identity, &self.document)?;
        check_name(&self.name)
    }
}

impl DeclaredUser {
    /// How messages name it.
    pub(super) fn subject(&self) -> String {
        format!("user {}{}", self.name, in_account(self.account.as_deref()))
    }
}

impl DeclaredKey {
    fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), Failure> {
        require(self.root == self.user.is_none(), "give either `user` or `root = true`")?;
        control::KeyDescription::new(self.description.as_deref().unwrap_or_default())?;
        let secret = inputs.secret_text("secret_key", self.secret_key_file.as_deref(), self.secret_key_variable.as_deref())?;
        self.secret_key = secret.ok_or("give either `secret_key_file` or `secret_key_variable`")?;
        Ok(keys::imported_keys::check(&self.access_key, &self.secret_key)?)
    }
}

/// The words that follow the name of a thing in `account`.
pub(super) fn in_account(account: Option<&str>) -> String {
    account.map(|account| format!(" in account {account}")).unwrap_or_default()
}

/// The parser's message, without Rust's names for types.
fn in_toml_terms(message: &str) -> String {
    let terms = [
        ("type: map, expected a sequence", "type: one table, expected a list of them, as in [[bucket]] or [{ ... }]"),
        ("a sequence", "a list"),
        ("type: sequence", "type: list"),
        ("a map", "a table"),
        ("type: map", "type: table"),
        ("expected a nonzero u16", "expected a number from 1 to 65535"),
        ("expected u16", "expected a number from 0 to 65535"),
        ("expected u32", "expected a number from 0 to 4294967295"),
        ("unknown variant", "unknown value"),
    ];
    // The parser quotes a value that it did not expect, and a webhook's URL is a secret.
    let words = message.split(' ').map(|word| if word.contains("://") { "(a URL)" } else { word });
    terms.iter().fold(Vec::from_iter(words).join(" "), |message, (rust, toml)| message.replace(rust, toml))
}

fn check_name(name: &str) -> Result<(), Failure> {
    require(access::is_valid_name(name), "a name has 1 to 64 letters, digits and characters of +=,.@_-")
}
