//! The first S3 identity of `keepstone up`: from its flags, else from the environment, else from the data folder.
//!
//! Always holds: keys that were given are written to no file.

use crate::cli::files;
use crate::cli::startup::setup::CREDENTIALS;
use clap::Args;
use keys::root_key::RootKey;
use node_local::config::Credentials;
use protocol::ClusterId;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};

/// Not AWS's variables: those often hold the keys of a real AWS account.
const ACCESS_KEY: &str = "KEEPSTONE_ACCESS_KEY";
const SECRET_KEY: &str = "KEEPSTONE_SECRET_KEY";

// No doc comment: clap would show it as the description of `up`.
#[derive(Args, Clone)]
pub(crate) struct KeyFlags {
    /// Access key: 3 to 128 letters, digits and characters of `.@_-`. Needs --secret-key. Default: generated at the first start and kept in
    /// DIR/credentials.toml [env: KEEPSTONE_ACCESS_KEY]
    #[arg(long, requires = "secret_key", value_name = "KEY")]
    access_key: Option<String>,
    /// Secret key: 8 to 128 characters. Other users can see this flag in the process list [env: KEEPSTONE_SECRET_KEY]
    #[arg(long, requires = "access_key", value_name = "SECRET")]
    secret_key: Option<String>,
    /// Read both keys from this private TOML file, which sets `access_key` and `secret_key`
    #[arg(long, conflicts_with_all = ["access_key", "secret_key"], value_name = "FILE")]
    pub credentials_file: Option<PathBuf>,
    /// Keys that were read already, and what to print in place of the secret key.
    #[arg(skip)]
    pub known: Option<(Credentials, Option<HiddenSecret>)>,
}

/// What is printed in place of a secret key that must stay out of the output.
#[derive(Clone)]
pub(crate) struct HiddenSecret {
    /// Where the key is, for people.
    pub place: String,
    /// The environment variable from which pasted lines read it.
    pub variable: &'static str,
}

impl HiddenSecret {
    pub(crate) fn in_variable(variable: &'static str) -> HiddenSecret {
        HiddenSecret { place: variable.to_owned(), variable }
    }

    /// The file may be in a container, so pasted lines do not read it. They ask for a variable.
    pub(crate) fn in_file(place: impl std::fmt::Display) -> HiddenSecret {
        HiddenSecret { place: place.to_string(), variable: SECRET_KEY }
    }
}

/// The keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Files(#[from] files::Error),
    #[error("{0}")]
    Flag(&'static str),
    #[error("{ACCESS_KEY} and {SECRET_KEY}: {0}")]
    Environment(&'static str),
}

impl KeyFlags {
    /// The keys, and what to print in place of a secret key that was given privately. Makes keys in `data` if there are no others.
    pub(crate) fn credentials(&self, data: &Path, cluster: ClusterId) -> Result<(Credentials, Option<HiddenSecret>), Error> {
        self.given()?.map_or_else(|| Ok((read_or_make(&data.join(CREDENTIALS), cluster)?, None)), Ok)
    }

    /// The same, without a look at the data folder. `None`: no keys were given.
    pub(crate) fn given(&self) -> Result<Option<(Credentials, Option<HiddenSecret>)>, Error> {
        if self.known.is_some() {
            return Ok(self.known.clone());
        }
        if let (Some(access_key), Some(secret_key)) = (self.access_key.clone(), self.secret_key.clone()) {
            return Ok(Some((checked(Credentials { access_key, secret_key }).map_err(Error::Flag)?, None)));
        }
        if let Some(file) = &self.credentials_file {
            return Ok(Some((read(file)?, Some(HiddenSecret::in_file(file.display())))));
        }
        // A value that comes from a file often ends in a line feed.
        let variable = |name| std::env::var_os(name).map(|value| value.to_string_lossy().trim_matches(runtime::text::is_blank).to_owned());
        match (variable(ACCESS_KEY), variable(SECRET_KEY)) {
            (Some(access_key), Some(secret_key)) => {
                let credentials = checked(Credentials { access_key, secret_key }).map_err(Error::Environment)?;
                Ok(Some((credentials, Some(HiddenSecret::in_variable(SECRET_KEY)))))
            }
            (None, None) => Ok(None),
            _ => Err(Error::Environment("set both, or neither")),
        }
    }
}

/// What the banner may show. If the cluster refuses the node's `own` pair, that is the cluster's access key, and no secret key.
pub(super) fn in_force(root_key: &RootKey, own: Credentials, hidden: Option<HiddenSecret>) -> (Credentials, Option<HiddenSecret>) {
    if root_key.in_force() == Some(root_key.stated()) {
        return (own, hidden);
    }
    let access_key = root_key.access_key();
    let place = format!("the store only: the one of this start is not valid. `keepstone access-key rotate {access_key}` prints a new one");
    (Credentials { access_key, secret_key: String::new() }, Some(HiddenSecret::in_file(place)))
}

fn checked(credentials: Credentials) -> Result<Credentials, &'static str> {
    credentials.fault().map_or(Ok(credentials), |(_, rule)| Err(rule))
}

fn read(path: &Path) -> Result<Credentials, files::Error> {
    let (credentials, fault) = files::read_credentials(path)?;
    fault.map_or(Ok(credentials), Err)
}

/// Whether this store has generated the `credentials` that were read from `path`, in this run or an earlier one. Such a pair is no edit.
pub(super) fn is_generated(path: &Path, cluster: ClusterId, credentials: &Credentials) -> Result<bool, files::Error> {
    Ok(files::read_secret_text(path)?.text.contains(&generated_mark(cluster, credentials)))
}

/// A comment in the file, so that it is written and copied with the pair. It no longer fits after an edit, or in another store.
fn generated_mark(cluster: ClusterId, credentials: &Credentials) -> String {
    let digest = Sha256::digest(format!("{} {} {}", cluster.0, credentials.access_key, credentials.secret_key));
    format!("# generated {}", hex::encode(&digest[..8]))
}

fn read_or_make(path: &Path, cluster: ClusterId) -> Result<Credentials, files::Error> {
    if !files::exists(path) {
        let text = files::new_credentials();
        let credentials: Credentials = toml::from_str(&text).expect("generated keys are valid TOML");
        files::write_secret(path, &format!("{text}{}\n", generated_mark(cluster, &credentials)))?;
    }
    read(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_counts_as_generated_until_it_is_edited_and_only_in_its_store() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(CREDENTIALS);
        let start = |cluster| is_generated(&path, ClusterId(cluster), &read_or_make(&path, ClusterId(cluster)).unwrap()).unwrap();
        assert_eq!([1, 1, 2].map(start), [true, true, false]);
        let edited = std::fs::read_to_string(&path).unwrap().replace("secret_key = \"", "secret_key = \"new");
        files::write_secret(&path, &edited).unwrap();
        assert!(!start(1));
    }
}
