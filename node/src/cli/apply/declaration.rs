//! The file of `keepstone apply`, with the policies and secret keys that it names.
//!
//! Always holds: no error quotes a line of the file, which may hold a secret by mistake.

use super::bucket::DeclaredBucket;
use super::inputs::{Inputs, require};
use super::quota::DeclaredQuota;
use crate::cli::Failure;
use crate::cli::files::syntax;
use access::{Kind, Policy};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Most tables of a file.
const TABLES_MAX: usize = 10_000;

/// What a store is to have. It has no `Debug`, because it holds secret keys.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub struct Declaration {
    pub(super) account: Vec<DeclaredAccount>,
    pub(super) policy: Vec<DeclaredPolicy>,
    pub(super) user: Vec<DeclaredUser>,
    pub(super) key: Vec<DeclaredKey>,
    pub(super) bucket: Vec<DeclaredBucket>,
    /// All that was read, by path or as `$VARIABLE`. A client of `--endpoint` sends it.
    #[serde(skip)]
    pub inputs: BTreeMap<String, Vec<u8>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredAccount {
    pub name: String,
    #[serde(default)]
    pub quota: DeclaredQuota,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredPolicy {
    pub name: String,
    /// Once the declaration is read, it also stands for `file`.
    #[serde(default)]
    pub document: String,
    file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredUser {
    pub name: String,
    pub account: Option<String>,
    #[serde(default)]
    pub policies: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredKey {
    pub access_key: String,
    pub account: Option<String>,
    /// `None` for a key of the account's root.
    pub user: Option<String>,
    #[serde(default)]
    root: bool,
    secret_key_file: Option<PathBuf>,
    secret_key_variable: Option<String>,
    #[serde(skip)]
    pub secret_key: String,
}

impl Declaration {
    /// Reads the file and all that it names, and checks what can be checked without the store.
    pub fn read(path: &Path) -> Result<Declaration, Failure> {
        let mut inputs = Inputs { path, read: BTreeMap::new() };
        let text = inputs.text(path)?;
        let mut declaration: Declaration = toml::from_str(&text).map_err(|error| {
            format!("{}, line {}: {}", path.display(), syntax::line_at(&text, error.span().map_or(0, |span| span.start)), error.message())
        })?;
        declaration.resolve(&mut inputs).map_err(|why| format!("{}: {why}", path.display()))?;
        Ok(Declaration { inputs: inputs.read, ..declaration })
    }

    /// Adds those of `buckets` that it does not declare yet.
    pub fn add_buckets(&mut self, buckets: Vec<DeclaredBucket>) {
        let mut names = BTreeSet::from_iter(self.bucket.iter().map(|bucket| bucket.name.clone()));
        self.bucket.extend(buckets.into_iter().filter(|bucket| names.insert(bucket.name.clone())));
    }

    pub fn is_empty(&self) -> bool {
        self.tables() == 0
    }

    fn tables(&self) -> usize {
        self.account.len() + self.policy.len() + self.user.len() + self.key.len() + self.bucket.len()
    }

    fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), String> {
        if self.tables() > TABLES_MAX {
            return Err(format!("it declares more than {TABLES_MAX} things: divide it"));
        }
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
        self.bucket.iter_mut().try_for_each(|bucket| once(format!("bucket {}", bucket.name), bucket.resolve(inputs)))
    }
}

impl DeclaredPolicy {
    fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), Failure> {
        require(self.document.is_empty() == self.file.is_some(), "give either `document` or `file`")?;
        let is_reserved = access::ready_made(&self.name).is_some() && access::level_of_ready_made(&self.name).is_none();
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
    pub fn subject(&self) -> String {
        format!("user {}{}", self.name, in_account(self.account.as_deref()))
    }
}

impl DeclaredKey {
    fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), Failure> {
        require(self.root == self.user.is_none(), "give either `user` or `root = true`")?;
        let secret = match (&self.secret_key_file, &self.secret_key_variable) {
            (Some(file), None) => inputs.secret(file)?,
            (None, Some(name)) => inputs.variable(name)?,
            _ => return Err("give either `secret_key_file` or `secret_key_variable`".into()),
        };
        String::from_utf8_lossy(&secret).trim_matches(runtime::text::is_blank).clone_into(&mut self.secret_key);
        Ok(gateway::imported_keys::check(&self.access_key, &self.secret_key)?)
    }
}

/// The words that follow the name of a thing in `account`.
pub(super) fn in_account(account: Option<&str>) -> String {
    account.map(|account| format!(" in account {account}")).unwrap_or_default()
}

fn check_name(name: &str) -> Result<(), Failure> {
    require(access::is_valid_name(name), "a name has 1 to 64 letters, digits and characters of +=,.@_-")
}
