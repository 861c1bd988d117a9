//! Printing for the whole binary. The standard `println!` panics on a closed pipe, as after `head`. These macros ignore a closed pipe, so a
//! server keeps running. Any other failure is reported at exit, because the lost output may be a secret key that is shown only once.

use crate::cli::endpoint::served;
use node_admin::CommandEvent;
use serde::Serialize;
use std::ffi::OsStr;
use std::fmt::Arguments;
use std::io::{ErrorKind, IsTerminal, Write, stderr, stdout};
use std::sync::OnceLock;

static CLOSED: OnceLock<()> = OnceLock::new();
static FAILED: OnceLock<String> = OnceLock::new();

macro_rules! out {
    ($($text:tt)*) => { $crate::cli::output::to_stdout(format_args!($($text)*)) };
}

macro_rules! outln {
    ($($text:tt)*) => { $crate::cli::output::to_stdout(format_args!("{}\n", format_args!($($text)*))) };
}

macro_rules! errln {
    ($($text:tt)*) => { $crate::cli::output::to_stderr(format_args!("{}\n", format_args!($($text)*))) };
}

pub(crate) fn to_stdout(text: Arguments<'_>) {
    if let Some(served) = served::current() {
        return served.print(CommandEvent::Stdout(text.to_string()));
    }
    // One write, so that all lines are out before a reader can close the pipe.
    let written = stdout().lock().write_all(text.to_string().as_bytes()).and_then(|()| stdout().flush());
    if written.is_err() {
        CLOSED.get_or_init(|| ());
    }
    if let Err(error) = written
        && error.kind() != ErrorKind::BrokenPipe
    {
        FAILED.get_or_init(|| format!("cannot write to standard output: {error}"));
    }
}

pub(crate) fn to_stderr(text: Arguments<'_>) {
    if let Some(served) = served::current() {
        return served.print(CommandEvent::Stderr(text.to_string()));
    }
    // There is nowhere left to complain.
    let _ = stderr().lock().write_all(text.to_string().as_bytes());
}

/// An answer as one line of JSON, with its keys in alphabetical order.
pub(crate) fn json(answer: &impl Serialize) -> String {
    serde_json::to_value(answer).expect("an answer has only text and numbers as keys").to_string()
}

/// Whether the output goes to a terminal. A node cannot tell that for a client of `--endpoint`.
pub(crate) fn is_terminal() -> bool {
    served::current().is_none() && stdout().is_terminal()
}

/// Whether a write to stdout has failed, so that a command that only prints can end.
pub(crate) fn is_closed() -> bool {
    served::current().is_none() && CLOSED.get().is_some()
}

/// Fails if a write failed for another reason than a closed pipe.
pub(crate) fn check() -> Result<(), String> {
    FAILED.get().map_or(Ok(()), |reason| Err(reason.clone()))
}

/// Whether a log on stderr may have colours: `no_color` is the variable NO_COLOR.
pub(crate) fn may_colour(no_color: Option<&OsStr>) -> bool {
    colours(stderr().is_terminal(), no_color)
}

fn colours(is_terminal: bool, no_color: Option<&OsStr>) -> bool {
    is_terminal && no_color.is_none_or(OsStr::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_need_a_terminal_and_nobody_who_forbids_them() {
        assert!(colours(true, None) && colours(true, Some(OsStr::new(""))));
        assert!(!colours(true, Some(OsStr::new("1"))) && !colours(false, None));
    }
}
