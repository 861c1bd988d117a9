//! `cargo ci python`: formatting, lints and types of the drivers that are written in typed Python.

use std::process::{Command, ExitCode};

use crate::tools;
use crate::workspace::{self, Flavour};

/// From `ci/`.
const FOLDERS: [&str; 6] =
    ["book", "features", "hardware", "platforms", "../node/tests/released/make", "../crates/minio-volume/tests/volumes"];
/// The files of `ci/clients` that have types. They are checked apart, or mypy would take the driver `boto3.py` beside them for the library.
const CLIENT_FILES: [&str; 9] = [
    "clients/admin_calls.py",
    "clients/drawn_policies.py",
    "clients/minio-admin.py",
    "clients/minio-volume.py",
    "clients/minio_programs.py",
    "clients/late-failure.py",
    "clients/report.py",
    "clients/samtools.py",
    "clients/stricter_requests.py",
];
const LINTERS: [&str; 2] = ["mypy==2.5.0", "ruff==0.17.9"];
/// boto3 and PyYAML come without types.
const LINTS: [&str; 3] =
    ["ruff format --check", "ruff check", "mypy --strict --ignore-missing-imports --disable-error-code import-untyped"];

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    if !arguments.is_empty() {
        return Err("python takes no options".to_owned());
    }
    let venv = tools::python_environment(workspace::target(Flavour::Production).join("ci/linters"), &LINTERS)?;
    for lint in LINTS {
        for paths in [&FOLDERS[..], &CLIENT_FILES] {
            let mut python = Command::new(venv.join("bin/python"));
            python.current_dir(workspace::root().join("ci")).arg("-m").args(lint.split(' '));
            workspace::must(lint, python.arg("--cache-dir").arg(venv.join("cache")).args(paths))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
