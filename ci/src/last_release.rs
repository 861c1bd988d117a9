//! The binary of the last release, from which upgrades begin.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::workspace::{self, Flavour};

const RELEASED: &str = "be7d72de";
/// How its `--version` begins and ends.
const VERSION: (&str, &str) = ("keepstone 0.5.0 (commit ", ", level 10)");

/// The binary of [`RELEASED`]. It is built from git once. Fails if a file that was put in its place names another release or commit.
pub fn released() -> Result<PathBuf, String> {
    let folder = workspace::root().join("target/ci/release");
    let binary = folder.join(format!("keepstone-{RELEASED}"));
    let _lock = workspace::lock(&folder, RELEASED)?;
    if !binary.exists() {
        build(&folder.join(RELEASED), &binary)?;
    }
    let version = workspace::output(Command::new(&binary).arg("--version"))?;
    if !is_released(&version) {
        return Err(format!("{} says `{version}`, so it is no build of {RELEASED}: delete it, and it is built from git", binary.display()));
    }
    Ok(binary)
}

/// A build from an archive, as ours is, does not know its commit.
fn is_released(version: &str) -> bool {
    let commit = version.strip_circumfix(VERSION.0, VERSION.1);
    commit.is_some_and(|commit| commit == "unknown" || (commit.starts_with(RELEASED) && !commit.contains('+')))
}

/// Works in the folder `sources`, and removes it.
fn build(sources: &Path, binary: &Path) -> Result<(), String> {
    let fail = |error: std::io::Error| format!("{}: {error}", sources.display());
    std::fs::create_dir_all(sources).map_err(fail)?;
    // Its files get the time of the commit, so an interrupted build goes on.
    let (archive, mut git) = (sources.join("sources.tar"), Command::new("git"));
    git.current_dir(workspace::root()).args(["archive", RELEASED, "--output"]).arg(&archive);
    workspace::must(&format!("reading commit {RELEASED}, which a shallow clone lacks,"), &mut git)?;
    workspace::must("tar", Command::new("tar").current_dir(sources).arg("-xf").arg(&archive))?;
    let mut build = workspace::cargo(Flavour::Production);
    build.current_dir(sources).env("CARGO_TARGET_DIR", sources.join("target"));
    workspace::must(&format!("building {RELEASED}"), build.args(["build", "--release", "--locked", "--bin", "keepstone"]))?;
    std::fs::rename(sources.join("target/release/keepstone"), binary).map_err(fail)?;
    std::fs::remove_dir_all(sources).map_err(fail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_build_with_the_same_version_is_not_the_release() {
        let says = |commit: &str| is_released(&[VERSION.0, commit, VERSION.1].concat());
        assert!(says("unknown") && says(RELEASED));
        assert!(!says("0123456789ab") && !says(&format!("{RELEASED}+changes")));
        assert!(!is_released(&format!("{}unknown, level 99)", VERSION.0)));
    }
}
