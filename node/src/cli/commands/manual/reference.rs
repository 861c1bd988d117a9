//! `keepstone completions` and `keepstone manual`: both are generated from the definition of the command line.

use crate::cli::Failure;
use std::path::Path;

/// Prints the completion script of `command` for `shell`.
pub(crate) fn completions(mut command: clap::Command, shell: clap_complete::Shell) -> Result<(), Failure> {
    // The generator would panic on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "keepstone", &mut script);
    out!("{}", String::from_utf8(script)?);
    Ok(())
}

/// Prints the page of health checks.
pub(crate) fn checks() -> Result<(), Failure> {
    out!("{}", node_health::overview::check_reference());
    Ok(())
}

/// Writes a man page for `command` and each of its subcommands into `folder`.
pub(crate) fn manual(command: clap::Command, folder: &Path) -> Result<(), Failure> {
    clap_mangen::generate_to(command, folder).map_err(|error| {
        format!("cannot write man pages into {}: {error}. Name a folder that exists and is writable", folder.display()).into()
    })
}
