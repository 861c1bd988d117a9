//! `cargo ci exports CHECKOUT`: generates a program that uses all that the libraries of a release export.
//!
//! The program goes into the crate `ci/exports`, and stops compiling when a library breaks its callers. Only generating it needs
//! rustdoc's JSON output, which is unstable.

mod libraries;
mod program;
mod rustdoc;
mod syntax;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::process::{Command, ExitCode};

use crate::workspace::{self, Flavour};
use libraries::Libraries;

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let [checkout] = arguments else { return Err("exports takes one argument: the folder of a checkout of the release".to_owned()) };
    let checkout = Path::new(checkout).canonicalize().map_err(|error| format!("{checkout}: {error}"))?;
    let git = |arguments: &[&str]| workspace::output(Command::new("git").current_dir(&checkout).args(arguments));
    if !git(&["status", "--porcelain"])?.is_empty() {
        return Err(format!("{} has uncommitted changes, so it is not a release", checkout.display()));
    }
    let commit = &git(&["rev-parse", "HEAD"])?[..8];
    let documents = rustdoc::describe(&checkout, &workspace::target(Flavour::Production).join("exports").join(commit))?;
    let file = workspace::root().join(format!("ci/exports/src/released/{commit}.rs"));
    let program = program::generate(&Libraries::new(&documents), commit);
    std::fs::write(&file, program).map_err(|error| format!("{}: {error}", file.display()))?;
    println!("wrote {}", file.display());
    Ok(ExitCode::SUCCESS)
}
