//! The commands of the `keepstone` binary, and what they share.
//!
//! A command reads its flags and files, calls the library, and prints: results to stdout, remarks to stderr.

// Must come first: only the modules below it see its macros `out!`, `outln!` and `errln!`.
#[macro_use]
pub(crate) mod output;

pub(crate) mod audit;
pub(crate) mod commands;
pub(crate) mod endpoint;
pub(crate) mod flags;
pub(crate) mod help;
pub(crate) mod process;
pub(crate) mod startup;

mod allocator;
mod author;
mod command_table;
mod files;
mod journal;
mod waiting;

use std::time::Duration;

/// Why a command failed. [`process::run`] prints it.
pub(crate) type Failure = Box<dyn std::error::Error>;

/// How long a command waits for the cluster to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// How long a command waits for the nodes to send the bootstrap record.
const FIND_WAIT: Duration = Duration::from_secs(2);
/// Within this many seconds every node applies a change of access keys or permissions.
const IN_FORCE_S: u64 = control::IDENTITY_AGE_MAX.as_secs();
