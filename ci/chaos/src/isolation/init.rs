//! PID 1 of a run's namespaces: starts the run, reaps orphans, and ends all.
//!
//! It never touches a FUSE mount, so nothing that the run does can block it.

use super::error::Error;
use super::fuse::{Connections, MOUNT_TABLE};
use super::{SCRATCH_VARIABLE, system};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// How often init looks at the run. No event tells of a process that is stuck in dying.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Runs `command` until it ends or standard input closes, and returns its exit code. When init exits, the kernel kills the rest.
pub(super) fn supervise(command: &mut Command) -> Result<i32, Error> {
    // SAFETY: the call has no arguments.
    system::checked(unsafe { libc::setsid() }).map_err(Error::at("start a session"))?;
    system::own_mounts().map_err(Error::at("give the run mounts of its own"))?;
    let mut connections = Connections::new().map_err(Error::at("mount fusectl"))?;
    let scratch = tempfile::Builder::new().prefix("keepstone-chaos-").tempdir().map_err(Error::at("create the scratch folder"))?;
    system::mount(c"tmpfs", scratch.path(), "mode=700").map_err(Error::at("mount the scratch folder"))?;
    let code = command.env(SCRATCH_VARIABLE, scratch.path()).stdin(Stdio::null()).spawn().and_then(|child| {
        let mut run = Run { pid: child.id().cast_signed(), status: None };
        let watched = run.watch(&mut connections);
        let code = run.end(&mut connections);
        watched.map(|()| code)
    });
    system::detach(scratch.path()).map_err(Error::at("unmount the scratch folder"))?;
    code.map_err(Error::at("supervise the run"))
}

struct Run {
    pid: libc::pid_t,
    status: Option<ExitStatus>,
}

impl Run {
    fn watch(&mut self, connections: &mut Connections) -> io::Result<()> {
        let (launcher, mounts) = (io::stdin(), File::open(MOUNT_TABLE)?);
        connections.note()?;
        loop {
            let [abandoned, mounted] = system::poll([(launcher.as_fd(), libc::POLLIN), (mounts.as_fd(), libc::POLLPRI)], Some(LOOK_EVERY))?;
            if mounted {
                connections.note()?;
            }
            while self.reap(libc::WNOHANG) {}
            if abandoned || self.status.is_some() || is_dying(&fs::read_to_string(format!("/proc/{}/stat", self.pid))?) {
                return Ok(());
            }
        }
    }

    fn end(mut self, connections: &mut Connections) -> i32 {
        if self.status.is_none() {
            // SAFETY: the call takes no pointer.
            unsafe { libc::kill(self.pid, libc::SIGKILL) };
        }
        // Even if this fails, the connections that are known must be aborted.
        let _ = connections.note();
        connections.abort();
        while self.status.is_none() && self.reap(0) {}
        system::exit_code(self.status.expect("the run is a child, so waiting finds it"))
    }

    /// Whether a child had ended.
    fn reap(&mut self, flags: libc::c_int) -> bool {
        let mut status = 0;
        // SAFETY: `status` outlives the call.
        let pid = unsafe { libc::waitpid(-1, &raw mut status, flags) };
        if pid == self.pid {
            self.status = Some(ExitStatus::from_raw(status));
        }
        pid > 0
    }
}

/// Whether a line of `/proc/PID/stat` shows a main thread that is exiting, or has SIGKILL pending.
fn is_dying(stat: &str) -> bool {
    const FLAGS: usize = 9;
    const PENDING_SIGNALS: usize = 31;
    /// `PF_EXITING` and `PF_SIGNALED`.
    const ENDING: u64 = 0x4 | 0x400;
    // The second field is the program's name, which may hold anything.
    let from_third = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    let field = |number: usize| from_third.split(' ').nth(number - 3).and_then(|field| field.parse::<u64>().ok()).unwrap_or(0);
    field(FLAGS) & ENDING != 0 || field(PENDING_SIGNALS) & (1 << (libc::SIGKILL - 1)) != 0
}
