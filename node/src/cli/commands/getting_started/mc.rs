//! Under the name `mc`, the binary stands in for MinIO's client, as far as health checks and the usual init job need it.
//!
//! The stand-in is a script around curl. It is part of the binary, because an image can be built from the binary alone.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

/// Whether the process was started through a link named `mc`.
pub(crate) fn is_called() -> bool {
    std::env::args_os().next().is_some_and(|program| Path::new(&program).ends_with("mc"))
}

/// Replaces the process by the script. Returns only if that fails.
pub(crate) fn run() -> ExitCode {
    let error = Command::new("/bin/sh").args(["-c", include_str!("mc.sh"), "mc"]).args(std::env::args_os().skip(1)).exec();
    errln!("mc: cannot run /bin/sh: {error}. Use `keepstone health`");
    ExitCode::FAILURE
}
