//! A run has network, mount and PID namespaces of its own. So runs go side by side, and all that a run starts ends with it.
//!
//! [`enter`] makes three processes of one program:
//!
//! | process | job |
//! |---|---|
//! | the launcher | The user started it. It holds a pipe to init open, and passes the exit code on. |
//! | init | PID 1 of the namespaces. It clears up when the run ends or the pipe closes. |
//! | the run | Does the work. |
//!
//! Init has a session of its own. So it outlives Ctrl-C and `kill -9` of the launcher or its process group, long enough to clear up.

mod error;
mod fuse;
mod init;
mod namespace;
mod needs;
mod system;
#[cfg(test)]
mod tests;

pub(crate) use error::Error;
pub(crate) use namespace::Namespace;
pub(crate) use needs::lacks;
#[cfg(test)]
pub(crate) use needs::{report_skipped, skipped};
pub(crate) use system::{poll, run_tool};

use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};

/// Set for init only.
const INIT_VARIABLE: &str = "KEEPSTONE_CHAOS_INIT";
/// Init tells the run its scratch folder in this.
const SCRATCH_VARIABLE: &str = "KEEPSTONE_CHAOS_SCRATCH";

/// Proof that this process is an isolated run.
#[derive(Debug)]
pub(crate) struct Isolation {
    scratch: PathBuf,
}

impl Isolation {
    /// An empty folder in memory (tmpfs), for drives and mount points. It vanishes with the run, so reports belong elsewhere.
    pub(crate) fn scratch(&self) -> &Path {
        &self.scratch
    }
}

/// Starts this program again in new namespaces, with the same arguments, and returns `Ok` only there.
///
/// The calling process exits with the run's code, or 128 plus its signal. All code before this call runs three times: call it before
/// printing or drawing anything. The run has a loopback device, no route out and no standard input. When interrupted it is killed
/// without notice. A child of the run that calls this gets namespaces of its own. After an error, [`lacks`] names what is missing.
pub(crate) fn enter() -> Result<Isolation, Error> {
    if process::id() == 1 && std::env::var_os(INIT_VARIABLE).is_some() {
        process::exit(init::supervise(this_program()?.env_remove(INIT_VARIABLE))?);
    }
    match std::env::var_os(SCRATCH_VARIABLE) {
        Some(scratch) if parent_id() == 1 => Ok(Isolation { scratch: scratch.into() }),
        _ => process::exit(launch()?),
    }
}

fn launch() -> Result<i32, Error> {
    let mut command = this_program()?;
    Namespace::new()?.place(command.env(INIT_VARIABLE, "1").stdin(Stdio::piped()));
    let started = system::unshared(libc::CLONE_NEWPID | libc::CLONE_NEWNS, || command.spawn());
    let mut init = started.map_err(Error::at("start a process in new PID and mount namespaces"))?;
    // `wait` would close the pipe.
    let _pipe = init.stdin.take();
    init.wait().map(system::exit_code).map_err(Error::at("wait for the run"))
}

fn this_program() -> Result<Command, Error> {
    let mut command = Command::new(std::env::current_exe().map_err(Error::at("find this program"))?);
    command.args(std::env::args_os().skip(1));
    Ok(command)
}

/// Whether this machine lacks something that runs need. That is an error, unless the command `may_skip` them.
pub(crate) fn is_skipped(may_skip: bool) -> crate::error::Result<bool> {
    let lacks = lacks().join(", ");
    match (lacks.is_empty(), may_skip) {
        (true, _) => Ok(false),
        (false, false) => Err(format!("this machine lacks {lacks}").into()),
        (false, true) => {
            println!("SKIPPED: this machine lacks {lacks}");
            Ok(true)
        }
    }
}
