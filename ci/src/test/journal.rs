//! [`Journal`]: the steps and tests that an unfinished `cargo ci test --full` has passed, so that the same command goes on from there.
//!
//! Always holds: a journal is named after the sources, the compiler, the options and our variables, so it serves no other run.
//! Losing a line only repeats a test.

use std::collections::BTreeSet;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::tree::Tree;
use crate::workspace::{self, Flavour};

/// Ends each line, so that a torn one does not pass for a shorter name.
const END: &str = " passed";

/// The default one has nothing and keeps nothing.
#[derive(Default)]
pub struct Journal {
    file: Option<(PathBuf, File)>,
    /// The lines of earlier runs.
    passed: BTreeSet<String>,
}

/// The part of a journal that belongs to one step.
pub struct StepJournal<'a> {
    journal: &'a Journal,
    step: &'a str,
}

/// The name of the journal for a run with `options` on the sources at `root` as they are now.
pub fn name(root: &Path, options: impl Hash) -> Result<String, String> {
    let mut hasher = DefaultHasher::new();
    // Other files at the root may be the output of this very run.
    let is_source = |path: &str| path.contains('/') || [".toml", ".lock", ".md"].iter().any(|ending| path.ends_with(ending));
    for (path, _) in Tree::read(root)?.files().filter(|(path, _)| is_source(path)) {
        (path, std::fs::read(root.join(path)).ok()).hash(&mut hasher);
    }
    let variables: BTreeSet<_> = std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KEEPSTONE_")).collect();
    (options, variables, workspace::output(workspace::cargo(Flavour::Production).arg("--version"))?).hash(&mut hasher);
    Ok(format!("passed-{:016x}.txt", hasher.finish()))
}

impl Journal {
    /// Creates the file if it is missing.
    pub fn open(path: &Path) -> Result<Journal, String> {
        let fail = |error| format!("{}: {error}", path.display());
        let file = File::options().create(true).read(true).append(true).open(path).map_err(fail)?;
        let passed =
            std::io::read_to_string(&file).map_err(fail)?.lines().filter_map(|line| line.strip_suffix(END)).map(str::to_owned).collect();
        Ok(Journal { file: Some((path.to_owned(), file)), passed })
    }

    pub fn is_resumed(&self) -> bool {
        !self.passed.is_empty()
    }

    pub fn path(&self) -> Option<&Path> {
        self.file.as_ref().map(|(path, _)| path.as_path())
    }

    pub fn of<'a>(&'a self, step: &'a str) -> StepJournal<'a> {
        StepJournal { journal: self, step }
    }

    /// Deletes the file, and keeps nothing from now on.
    pub fn discard(&mut self) -> Result<(), String> {
        let Some((path, _)) = std::mem::take(self).file else { return Ok(()) };
        std::fs::remove_file(&path).map_err(|error| format!("cannot remove {}: {error}", path.display()))
    }
}

impl StepJournal<'_> {
    pub fn has(&self, test: &str) -> bool {
        self.journal.passed.contains(&format!("{} {test}", self.step))
    }

    pub fn add(&self, test: &str) {
        if let Some((_, file)) = &self.journal.file {
            let _ = { file }.write_all(format!("{} {test}{END}\n", self.step).as_bytes());
        }
    }

    /// The number of its tests, if the whole step has passed.
    pub fn finished(&self) -> Option<u64> {
        let head = format!("{} all ", self.step);
        self.journal.passed.iter().find_map(|line| line.strip_prefix(&head)?.parse().ok())
    }

    pub fn finish(&self, tests: u64) {
        self.add(&format!("all {tests}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_sources_or_options_have_another_journal() {
        let root = std::env::temp_dir().join(format!("keepstone-journal-{}", std::process::id()));
        std::fs::create_dir_all(root.join("node")).unwrap();
        let after = |file: &str, text: &str| {
            std::fs::write(root.join(file), text).unwrap();
            name(&root, "").unwrap()
        };
        let first = after("node/page.js", "one");
        assert_eq!(after("nohup.out", "a log"), first);
        assert_ne!(name(&root, "--wall 0").unwrap(), first);
        assert_ne!(after("node/page.js", "two"), first);
        std::fs::remove_dir_all(root).unwrap();
    }
}
