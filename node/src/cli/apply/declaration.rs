//! The file of `keepstone apply`, with the policies and secret keys that it names.
//!
//! Always holds: no error quotes a line of the file, which may hold a secret by mistake. A served command reads no variable of its node.

use super::bucket::DeclaredBucket;
use crate::cli::files::{self, syntax};
use crate::cli::maximum::{Maximum, changed};
use crate::cli::{Failure, served, variables};
use access::{Kind, Policy};
use node::operator::Quota;
use serde::{Deserialize, Deserializer};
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

/// A limit that is not named stays.
#[derive(Deserialize, Default, Clone, Copy)]
#[serde(deny_unknown_fields, default)]
pub(super) struct DeclaredQuota {
    #[serde(deserialize_with = "bytes")]
    bytes: Option<Maximum>,
    #[serde(deserialize_with = "number")]
    objects: Option<Maximum>,
    #[serde(deserialize_with = "number")]
    pub buckets: Option<Maximum>,
}

/// Reads what the declaration at `path` names, each once: it may be a pipe.
pub(super) struct Inputs<'a> {
    path: &'a Path,
    read: BTreeMap<String, Vec<u8>>,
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

impl DeclaredQuota {
    /// `old` with the limits that are declared.
    pub fn over(self, old: Quota) -> Quota {
        Quota {
            bytes: changed(self.bytes, old.bytes),
            objects: changed(self.objects, old.objects),
            buckets: changed(self.buckets, old.buckets),
        }
    }
}

impl Inputs<'_> {
    /// The text of a file that the declaration names.
    pub fn document(&mut self, file: &Path) -> Result<String, Failure> {
        self.text(&files::beside(self.path, file))
    }

    fn secret(&mut self, file: &Path) -> Result<Vec<u8>, Failure> {
        let path = files::beside(self.path, file);
        if !path.starts_with(files::MOUNTED_SECRETS) {
            files::check_private(&path)?;
        }
        self.bytes(&path)
    }

    fn variable(&mut self, name: &str) -> Result<Vec<u8>, Failure> {
        let sent_as = format!("${name}");
        if served::current().is_none() {
            // The name is not repeated: it may be the secret itself.
            let value = variables::get(name).ok_or("the variable that `secret_key_variable` names is not set")?;
            self.read.insert(sent_as.clone(), value.into_bytes());
        }
        self.bytes(Path::new(&sent_as))
    }

    fn text(&mut self, path: &Path) -> Result<String, Failure> {
        Ok(syntax::decode(&self.bytes(path)?).map_err(|why| format!("{}: {why}", path.display()))?)
    }

    fn bytes(&mut self, path: &Path) -> Result<Vec<u8>, Failure> {
        let name = path.to_string_lossy().into_owned();
        let content = self.read.remove(&name).map_or_else(|| files::read_bytes(path), Ok)?;
        self.read.insert(name, content.clone());
        Ok(content)
    }
}

/// The words that follow the name of a thing in `account`.
pub(super) fn in_account(account: Option<&str>) -> String {
    account.map(|account| format!(" in account {account}")).unwrap_or_default()
}

/// Fails with `rule` unless it holds.
pub(super) fn require(holds: bool, rule: &str) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(rule.into()) }
}

fn check_name(name: &str) -> Result<(), Failure> {
    require(access::is_valid_name(name), "a name has 1 to 64 letters, digits and characters of +=,.@_-")
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Maximum>, D::Error> {
    Maximum::bytes(&spelling(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Maximum>, D::Error> {
    Maximum::count(&spelling(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

/// A value as a flag would have it.
fn spelling<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    toml::Value::deserialize(deserializer).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}
