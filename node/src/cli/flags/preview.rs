//! The flags of a command that previews by default, and acts only with `--apply`.
//!
//! Every command that has a preview takes `--dry-run`, so an operator need not remember which of them act by default.
//!
//! An argument that `requires = "apply"` must also have `conflicts_with = "preview"`: clap waives a requirement for an argument that
//! conflicts with a given one.

use clap::{Arg, Args};

// The audit log tells a preview by the id `apply`. Whether it logs one stands in the row of the command.
#[derive(Args)]
pub(crate) struct PreviewFlags {
    /// Make the changes
    #[arg(long)]
    pub apply: bool,
    /// Check and say what would happen, but change nothing. This is the default
    #[arg(long = "dry-run", conflicts_with = "apply")]
    preview: bool,
}

/// Gives `--apply` the `help` of one command. It is for `mut_args`, which unlike `mut_arg` keeps the order of the arguments.
pub(crate) fn apply_help(help: &'static str) -> impl Fn(Arg) -> Arg {
    move |argument| if argument.get_id() == "apply" { argument.help(help) } else { argument }
}

/// The same for `--dry-run`, in a command whose preview may change something.
pub(crate) fn preview_help(help: &'static str) -> impl Fn(Arg) -> Arg {
    move |argument| if argument.get_id() == "preview" { argument.help(help) } else { argument }
}
