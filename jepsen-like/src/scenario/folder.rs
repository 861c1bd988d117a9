//! Finds the scenario files in `chaos-scenarios/`, where they lie in folders by subject.
//!
//! A scenario's name is that of its file, whatever the folder. So a file can move, and commands, lists and saved plans still name it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The name of the scenarios' folder in a checkout.
pub const FOLDER: &str = "chaos-scenarios";
/// These hold the clusters of drills, plans of past failures, and findings.
const NO_SUBJECTS: [&str; 3] = ["drills", "regression", "open"];

/// The file of each scenario in `folder` and below it, by name. Fails if a folder cannot be read, or two files have the same name.
pub fn files(folder: &Path) -> Result<BTreeMap<String, PathBuf>, String> {
    let mut files = BTreeMap::new();
    let mut unread = vec![folder.to_owned()];
    while let Some(next) = unread.pop() {
        let unreadable = |error: std::io::Error| format!("{}: {error}", next.display());
        for entry in std::fs::read_dir(&next).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let path = entry.path();
            if entry.file_type().map_err(unreadable)?.is_dir() {
                if !NO_SUBJECTS.iter().any(|name| path == folder.join(name)) {
                    unread.push(path);
                }
            } else if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".toml")
                && let Some(other) = files.insert(name.to_owned(), path.clone())
            {
                return Err(format!("{} and {} are both the scenario `{name}`: rename one", other.display(), path.display()));
            }
        }
    }
    Ok(files)
}

/// The file of the scenario `name`, if `folder` has it. The name may begin with its folder, as in `raft/idle`. Fails as [`files`] does.
pub fn file(folder: &Path, name: &str) -> Result<Option<PathBuf>, String> {
    let direct = folder.join(format!("{name}.toml"));
    Ok(files(folder)?.remove(name).or_else(|| direct.is_file().then_some(direct)))
}
