//! Records the commit that `keepstone --version` shows.
//!
//! Always holds: it is the commit of the sources, with `+changes` if they differ from it, or else `unknown`. Only a release build asks
//! git, so that a new commit rebuilds neither the tests nor the simulator.

use std::path::{Path, PathBuf};
use std::process::Command;

/// What the binary is built from.
const SOURCES: [&str; 15] = [
    "Cargo.toml",
    "Cargo.lock",
    "crates",
    "node/Cargo.toml",
    "node/build.rs",
    "node/src",
    "node/admin",
    "node/backup",
    "node/console",
    "node/health",
    "node/local",
    "node/operator",
    "node/recovery",
    "node/replication",
    "node/server",
];

fn main() {
    let variable = |name| std::env::var_os(name).expect("cargo sets it");
    let root = PathBuf::from(variable("CARGO_MANIFEST_DIR")).join("..");
    let found = if variable("PROFILE") == "release" { commit(&root) } else { None };
    let (commit, watched) = found.unwrap_or_else(|| ("unknown".to_owned(), vec!["build.rs".into()]));
    watched.iter().for_each(|path| println!("cargo::rerun-if-changed={}", path.display()));
    println!("cargo::rustc-env=KEEPSTONE_COMMIT={commit}");
}

/// The commit of the checkout at `root`, and the files and folders of which one changes when it does.
pub fn commit(root: &Path) -> Option<(String, Vec<PathBuf>)> {
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        // A hook sets these for its own repository.
        git.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
        let output = git.current_dir(root).arg("--no-optional-locks").args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    // A tarball may lie inside another repository.
    if !git(&["rev-parse", "--show-prefix"])?.is_empty() {
        return None;
    }
    let head = git(&["rev-parse", "HEAD"])?;
    let changes = git(&[&["status", "--porcelain", "--untracked-files=normal", "--"][..], &SOURCES].concat())?;
    // Cargo takes a missing file for a changed one.
    let existing = |name: &str| Some(root.join(git(&["rev-parse", "--git-path", name])?)).filter(|path| path.exists());
    // A packed branch gets its file with the next commit.
    let branch = git(&["symbolic-ref", "HEAD"]).and_then(|branch| existing(&branch).or_else(|| existing("refs/heads")));
    let watched = [existing("HEAD"), existing("reftable"), branch].into_iter().flatten().chain(SOURCES.map(|path| root.join(path)));
    Some((format!("{}{}", head.get(..12)?, if changes.is_empty() { "" } else { "+changes" }), watched.collect()))
}
