//! The two ways in which a process ends without an error before it serves.

use crate::cli::Failure;
use runtime::task::{Task, spawn};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Until it is dropped, SIGTERM and SIGINT end the process at once. The first process of a container would otherwise ignore them.
/// Nothing needs an orderly stop yet: no client is served, and each step of a start or a conversion survives a kill.
pub(crate) struct EarlyStop {
    _task: Task<()>,
}

impl EarlyStop {
    pub(crate) fn begin() -> EarlyStop {
        let task = spawn(async {
            if runtime::process::stop_requested().await.is_ok() {
                errln!("keepstone: stopped. The next start goes on from here");
                std::process::exit(0);
            }
        });
        EarlyStop { _task: task }
    }
}

/// Runs the same command line again under the same process id. So the usual start inherits no lock, port or memory of the conversion.
/// Returns only if that fails.
pub(super) fn start_anew() -> Failure {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program).arg0(name).args(arguments).exec(),
        Err(error) => error,
    };
    format!("the conversion has finished, but the process cannot start itself anew: {error}. Start it again").into()
}
