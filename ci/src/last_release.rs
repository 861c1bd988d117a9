//! The binary of the last release, from which upgrades begin.

use std::path::PathBuf;
use std::process::Command;

use crate::workspace::{self, Flavour};

const RELEASED: &str = "c0f28a3";

/// The binary of [`RELEASED`]. It is built from git once.
pub fn released() -> Result<PathBuf, String> {
    let folder = workspace::root().join("target/ci/release");
    let (binary, sources) = (folder.join(format!("keepstone-{RELEASED}")), folder.join(RELEASED));
    let _lock = workspace::lock(&folder, RELEASED)?;
    if binary.exists() {
        return Ok(binary);
    }
    let fail = |error: std::io::Error| format!("{}: {error}", sources.display());
    std::fs::create_dir_all(&sources).map_err(fail)?;
    // Its files get the time of the commit, so an interrupted build goes on.
    let (archive, mut git) = (sources.join("sources.tar"), Command::new("git"));
    git.current_dir(workspace::root()).args(["archive", RELEASED, "--output"]).arg(&archive);
    workspace::must(&format!("reading commit {RELEASED}, which a shallow clone lacks,"), &mut git)?;
    workspace::must("tar", Command::new("tar").current_dir(&sources).arg("-xf").arg(&archive))?;
    let mut build = workspace::cargo(Flavour::Production);
    build.current_dir(&sources).env("CARGO_TARGET_DIR", sources.join("target"));
    workspace::must(&format!("building {RELEASED}"), build.args(["build", "--release", "--locked", "--bin", "keepstone"]))?;
    std::fs::rename(sources.join("target/release/keepstone"), &binary).map_err(fail)?;
    std::fs::remove_dir_all(&sources).map_err(fail)?;
    Ok(binary)
}
