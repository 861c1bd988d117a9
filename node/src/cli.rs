//! The commands of the `keepstone` binary, and what they share.
//!
//! A command reads its flags and files, calls the library, and prints: results to stdout, remarks to stderr.

// Must come first: only the modules below it see its macros `out!`, `outln!` and `errln!`.
#[macro_use]
pub mod output;

pub mod audit;
pub mod commands;
pub mod endpoint;
pub mod flags;
pub mod help;
pub mod process;
pub mod startup;

mod allocator;
mod author;
mod command_table;
mod files;
mod journal;
mod waiting;

use std::time::Duration;

/// Why a command failed. [`process::run`] prints it.
pub type Failure = Box<dyn std::error::Error>;

/// How long a command waits for the cluster to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// How long a command waits for the nodes to send the bootstrap record.
const FIND_WAIT: Duration = Duration::from_secs(2);
/// Within this many seconds every node applies a change of access keys or permissions.
const IN_FORCE_S: u64 = control::IDENTITY_AGE_MAX.as_secs();
