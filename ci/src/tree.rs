//! The files of the repository, read once, so that the checks of `cargo ci edges` are pure functions.

use std::collections::BTreeMap;
use std::path::Path;

/// The folders that are read, besides the files at the root. Others may hold builds, or the drives of a `keepstone up`.
const FOLDERS: [&str; 10] = [".cargo", ".ci", ".github", "chaos-scenarios", "ci", "crates", "docs", "jepsen-like", "node", "sim"];

/// Endings of the files whose text is read. Of other files only the path is kept.
const TEXTS: [&str; 4] = [".rs", ".md", ".toml", ".txt"];

/// Path from the root -> text.
pub struct Tree(BTreeMap<String, String>);

impl Tree {
    pub fn read(root: &Path) -> Result<Tree, String> {
        let mut tree = Tree(BTreeMap::new());
        tree.read_folder(root, "")?;
        Ok(tree)
    }

    fn read_folder(&mut self, folder: &Path, prefix: &str) -> Result<(), String> {
        let unreadable = |error| format!("{}: {error}", folder.display());
        for entry in std::fs::read_dir(folder).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                if FOLDERS.contains(&path.as_str())
                    || (!prefix.is_empty() && !path.ends_with("/target") && !path.ends_with("/node_modules"))
                {
                    self.read_folder(&entry.path(), &format!("{path}/"))?;
                }
            } else if TEXTS.iter().any(|ending| path.ends_with(ending)) {
                let bytes = std::fs::read(entry.path()).map_err(|error| format!("{path}: {error}"))?;
                self.0.insert(path, String::from_utf8_lossy(&bytes).into_owned());
            } else {
                self.0.insert(path, String::new());
            }
        }
        Ok(())
    }

    #[cfg(test)]
    pub fn of(files: &[(&str, &str)]) -> Tree {
        Tree(files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect())
    }

    /// (path, text), ordered by path.
    pub fn files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Whether `path` is a file or a folder.
    pub fn contains(&self, path: &str) -> bool {
        let folder = format!("{}/", path.trim_end_matches('/'));
        self.0.contains_key(path) || self.0.keys().any(|file| file.starts_with(&folder))
    }

    pub fn text(&self, path: &str) -> Option<&str> {
        self.0.get(path).map(String::as_str)
    }
}
