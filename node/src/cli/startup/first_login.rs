//! The first operator's name and password. `up` and `init` write them to a file, and the node stores them in the cluster once.
//!
//! Always holds: the password is never printed, because the output of a server often goes to a log.

use crate::cli::files;
use keys::operators::PasswordHash;
use node_admin::Settings;
use serde::Deserialize;
use std::path::Path;

/// In the data folder of `up`, or beside the node file.
pub(crate) const FILE: &str = "first-login.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FirstLoginFile {
    name: String,
    password: String,
}

/// Writes the file with a random password. One that is left from an earlier cluster may have been retired, so it is replaced.
pub(crate) fn make(path: &Path) -> Result<(), files::Error> {
    let remark =
        "# The console's first operator. The first start stores it. After that, edits have no effect, and you may delete this file.";
    files::write_secret(path, &format!("{remark}\nname = \"admin\"\npassword = \"{}\"\n", PasswordHash::draw_password()))
}

/// `settings` with the login in the file, if that exists. A faulty file does not stop a start.
pub(crate) fn add_to(settings: Settings, path: &Path) -> Settings {
    match files::exists(path).then(|| files::read_secret_toml::<FirstLoginFile>(path)) {
        Some(Ok(FirstLoginFile { name, password })) => settings.with_first_login(name, password),
        Some(Err(error)) => {
            tracing::warn!(%error, "ignoring the file with the first operator");
            settings
        }
        None => settings,
    }
}

/// For people: where the password is, or how to get one.
pub(crate) fn describe(path: &Path) -> String {
    match files::read_secret_toml::<FirstLoginFile>(path) {
        Ok(login) => format!("{}, with its first password in {}", login.name, path.display()),
        Err(_) => "`keepstone operator` manages names and passwords that last".to_owned(),
    }
}
