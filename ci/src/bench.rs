//! `cargo ci bench`: build the product and the driver in `ci/bench` as they ship, and run the driver. With `--hardware` the driver
//! is `ci/hardware`, and with `--only features` it is `ci/features`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::workspace::{self, Flavour};
use crate::{server, tools};

const HARDWARE: &str = "--hardware";

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let mut passed: Vec<OsString> = arguments.iter().map(OsString::from).collect();
    if let Some(at) = arguments.iter().position(|argument| argument == "--against") {
        let base = arguments.get(at + 1).ok_or("--against needs a commit, or the path of a binary")?;
        passed[at + 1] = base_binary(base)?.into();
    }
    passed.retain(|argument| argument != HARDWARE);
    let binary = if workspace::wants_help(arguments) { PathBuf::new() } else { server::build("dist", "keepstone")? };
    let target = workspace::target(Flavour::Production);
    let mut driver = if arguments.iter().any(|argument| argument == HARDWARE) {
        let mut python = Command::new("python3");
        python.args(["-B", "ci/hardware/main.py"]);
        python
    } else if arguments.windows(2).any(|pair| pair[0] == "--only" && pair[1] == "features") {
        let venv = tools::python_environment(target.join("ci/features"), &["boto3"])?;
        let mut python = Command::new(venv.join("bin/python"));
        python.args(["-B", "ci/features/timing.py"]);
        python
    } else {
        Command::new(server::build("dist", "bench")?)
    };
    driver.current_dir(workspace::root()).arg("--keepstone").arg(binary).arg("--out").arg(target.join("bench")).args(passed);
    Ok(workspace::exit_code(workspace::run(&mut driver)?))
}

/// The binary at the path `base`, or the commit `base` as it ships. That is built in a clone, which stays for the next time.
fn base_binary(base: &str) -> Result<PathBuf, String> {
    if Path::new(base).is_file() {
        return std::path::absolute(base).map_err(|error| format!("{base}: {error}"));
    }
    let git = |folder: &Path| {
        let mut command = Command::new("git");
        command.current_dir(folder);
        command
    };
    let found = git(workspace::root()).args(["rev-parse", "--verify", "--end-of-options", &format!("{base}^{{commit}}")]).output();
    let found = found.ok().filter(|found| found.status.success()).ok_or_else(|| format!("\"{base}\" is neither a file nor a commit"))?;
    let clone = workspace::target(Flavour::Production).join("bench/base");
    if !clone.join(".git").exists() {
        workspace::must("cloning for the base", git(workspace::root()).args(["clone", "--quiet", "--shared", "."]).arg(&clone))?;
    }
    let commit = String::from_utf8_lossy(&found.stdout);
    workspace::must("checking out the base", git(&clone).args(["checkout", "--quiet", "--detach", commit.trim()]))?;
    let mut build = workspace::cargo(Flavour::Production);
    build.current_dir(&clone).env("CARGO_TARGET_DIR", clone.join("target"));
    // Commits without the profile `dist` have its optimisation in `release`.
    let has_dist = std::fs::read_to_string(clone.join("Cargo.toml")).is_ok_and(|manifest| manifest.contains("[profile.dist]"));
    let profile = if has_dist { "dist" } else { "release" };
    workspace::must("building the base", build.args(["build", "--profile", profile, "--bin", "keepstone"]))?;
    Ok(clone.join("target").join(profile).join("keepstone"))
}
