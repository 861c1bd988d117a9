//! Reads the `MINIO_` variables of the process, and of the file that `MINIO_CONFIG_ENV_FILE` names.
//!
//! Always holds: each file is read once, so the values outlast the rights of root. No error quotes a value.

use crate::cli::files;
use crate::cli::flags::variables;
use minio_volume::MasterKey;
use runtime::rpc::Secret;
use runtime::text::{is_blank, trim};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

const FILE: &str = "MINIO_CONFIG_ENV_FILE";
pub(crate) const MASTER_KEY: &str = "MINIO_KMS_SECRET_KEY";
pub(crate) const MASTER_KEY_FILE: &str = "MINIO_KMS_SECRET_KEY_FILE";

/// The variables that are not empty. As at MinIO, the file wins over the process. Fails if it cannot be read.
pub(crate) fn all() -> Result<&'static BTreeMap<String, String>, String> {
    static ALL: LazyLock<Result<BTreeMap<String, String>, String>> = LazyLock::new(|| {
        let mut found = variables::with_prefix("MINIO_");
        if let Some(text) = read_named_file(&found, FILE)? {
            found.extend(parse_file(&text).map_err(|why| format!("{FILE}: {why}"))?);
            // A file that systemd loads too may name itself.
            found.remove(FILE);
        }
        found.retain(|_, value| !value.is_empty());
        Ok(found)
    });
    ALL.as_ref().map_err(Clone::clone)
}

/// The key under which MinIO has encrypted objects and settings, if one is set. Fails if it is invalid.
pub(crate) fn master_key() -> Result<Option<MasterKey>, String> {
    master_key_text()?.map(|text| MasterKey::parse(text).map_err(|error| format!("{MASTER_KEY}: {error}"))).transpose()
}

/// The same key without its name, to derive others from.
pub(crate) fn master_secret() -> Result<Option<Secret>, String> {
    master_key()?;
    // The parser has accepted the text, and it takes only one spelling of each key.
    Ok(master_key_text()?.and_then(|text| text.split_once(':')).map(|(_, encoded)| Secret(encoded.as_bytes().into())))
}

fn master_key_text() -> Result<Option<&'static str>, String> {
    static TEXT: LazyLock<Result<Option<String>, String>> = LazyLock::new(|| read_secret(all()?, MASTER_KEY));
    TEXT.as_ref().map(Option::as_deref).map_err(Clone::clone)
}

/// The secret in the file that the variable `NAME_FILE` names, or else in the variable `name`.
pub(crate) fn read_secret(found: &BTreeMap<String, String>, name: &str) -> Result<Option<String>, String> {
    let in_file = read_named_file(found, &format!("{name}_FILE"))?;
    Ok(in_file.map(|text| text.trim_matches(is_blank).to_owned()).or_else(|| found.get(name).cloned()))
}

/// The text of the file that a variable names. Its mode is not checked: engines mount secrets for all users of the container.
pub(crate) fn read_named_file(found: &BTreeMap<String, String>, name: &str) -> Result<Option<String>, String> {
    let Some(path) = found.get(name).and_then(|file| find_file(file)) else { return Ok(None) };
    let content = files::read_bytes(&path).map_err(|error| format!("{name}: {error}"))?;
    Ok(Some(runtime::text::decode(&content).text))
}

/// Where the file of a `_FILE` variable lies. `None` for a bare name without a file: MinIO's image sets such names, in case that secrets
/// are mounted. A path was written on purpose, so its file must not be missed in silence.
pub(crate) fn find_file(name: &str) -> Option<PathBuf> {
    let places = [PathBuf::from(name), Path::new(files::MOUNTED_SECRETS).join(name)];
    places.into_iter().find(|path| files::exists(path)).or_else(|| name.contains('/').then(|| PathBuf::from(name)))
}

/// Lines of `[export] NAME=VALUE`. As at MinIO, one pair of quotes is removed, and nothing is expanded.
pub(crate) fn parse_file(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut found = BTreeMap::new();
    // A lone carriage return ends a line too. Otherwise one comment would hide the keys and the master key.
    for (index, line) in text.lines().flat_map(|line| line.split('\r')).map(trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let assignment = line.trim_prefix("export").split_once('=');
        let (name, value) = assignment.ok_or_else(|| format!("line {} must have the form NAME=VALUE", index + 1))?;
        let name = name.trim();
        let value = value.trim();
        let value = ['"', '\''].into_iter().find_map(|quote| value.strip_circumfix(quote, quote)).unwrap_or(value);
        // Keepstone's own variables count only in the process. Those that it lacks are kept, to be named as ignored.
        if name.starts_with("MINIO_") || name.starts_with("KEEPSTONE_") && variables::get(name).is_none() {
            found.insert(name.to_owned(), value.trim().to_owned());
        }
    }
    Ok(found)
}
