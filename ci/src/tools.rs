//! Installs the programs of others that checks need, from Debian, PyPI and conda-forge.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::workspace;

/// A Python environment with `packages`; made once, and again when the list changes.
pub fn python_environment(venv: PathBuf, packages: &[&str]) -> Result<PathBuf, String> {
    let stamp = venv.with_extension("packages");
    let wanted = packages.join(" ");
    if std::fs::read_to_string(&stamp).is_ok_and(|made| made == wanted) {
        return Ok(venv);
    }
    println!("making a Python environment with {wanted} (PyPI) in {}", venv.display());
    let say = "needs python3 with venv (Debian: apt-get install python3-venv) and PyPI";
    workspace::must(say, Command::new("python3").args(["-m", "venv", "--clear"]).arg(&venv))?;
    let mut install = Command::new(venv.join("bin/python"));
    workspace::must(say, install.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]).args(packages))?;
    std::fs::write(&stamp, wanted).map_err(|error| format!("{}: {error}", stamp.display()))?;
    Ok(venv)
}

/// An environment with `packages` of conda-forge; made once, and again when the list changes.
pub fn conda_environment(prefix: &Path, packages: &[&str]) -> Result<(), String> {
    let stamp = prefix.join("packages");
    let wanted = packages.join(" ");
    if std::fs::read_to_string(&stamp).is_ok_and(|made| made == wanted) {
        return Ok(());
    }
    let ask = || format!("micromamba is missing: install it to get {wanted}, or choose other checks with --only");
    let mut create = Command::new(find_program("micromamba").ok_or_else(ask)?);
    println!("installing {wanted} (conda-forge) in {}", prefix.display());
    create.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"]).arg(prefix).args(packages);
    workspace::must("micromamba create", &mut create)?;
    std::fs::write(&stamp, wanted).map_err(|error| format!("{}: {error}", stamp.display()))
}

/// A program of the Debian package of the same name, which is installed if we may.
pub fn debian(program: &str) -> Result<PathBuf, String> {
    debian_file(program, program)
}

/// The same for a program, or an absolute path, in a package of another name.
pub fn debian_file(program: &str, package: &str) -> Result<PathBuf, String> {
    if let Some(found) = find_program(program) {
        return Ok(found);
    }
    let ask = format!("{program} is missing: install it (Debian: apt-get install {package}), or choose checks without it with --only");
    if !is_root() {
        return Err(ask);
    }
    println!("installing {package} from Debian");
    workspace::must("apt-get update", Command::new("apt-get").args(["update", "-qq"])).map_err(|error| format!("{ask}: {error}"))?;
    let mut install = Command::new("apt-get");
    let install =
        install.args(["install", "-y", "-qq", "--no-install-recommends", "--no-remove", package]).env("DEBIAN_FRONTEND", "noninteractive");
    workspace::must("apt-get install", install).map_err(|error| format!("{ask}: {error}"))?;
    find_program(program).ok_or(ask)
}

/// Search `PATH`, and then the folder of Debian's daemons, which only root has in its `PATH`.
fn find_program(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).chain(["/usr/sbin".into()]).map(|folder| folder.join(program)).find(|file| file.is_file())
}

pub fn is_root() -> bool {
    Command::new("id").arg("-u").output().is_ok_and(|output| output.stdout.starts_with(b"0\n"))
}
