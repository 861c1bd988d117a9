//! `keepstone completions` and `keepstone manual`: both are generated from the definition of the command line.

use crate::cli::Failure;
use std::path::Path;

/// Prints the completion script of `command` for `shell`. It also completes former names.
pub fn completions(command: clap::Command, shell: clap_complete::Shell) -> Result<(), Failure> {
    let mut command = command.mut_subcommands(|inner| {
        let former: Vec<&'static str> = inner.get_all_aliases().map(|alias| &*alias.to_owned().leak()).collect();
        inner.alias(None::<&'static str>).visible_aliases(former)
    });
    // The generator would panic on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "keepstone", &mut script);
    out!("{}", String::from_utf8(script)?);
    Ok(())
}

/// Prints the page of health checks.
pub fn checks() -> Result<(), Failure> {
    out!("{}", node::overview::check_reference());
    Ok(())
}

/// Writes a man page for `command` and each of its subcommands into `folder`.
pub fn manual(command: clap::Command, folder: &Path) -> Result<(), Failure> {
    clap_mangen::generate_to(command, folder).map_err(|error| {
        format!("cannot write man pages into {}: {error}. Name a folder that exists and is writable", folder.display()).into()
    })
}
