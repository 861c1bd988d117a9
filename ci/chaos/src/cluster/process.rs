//! Child processes: a node over all its starts, and commands with a time limit.
//!
//! Invariant: a signal goes only to a child that was not reaped yet, so its id is no other process's.

use crate::error::{Result, at};
use crate::wait;
use std::fs::File;
use std::io::{Read, Seek, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Between two looks at a process that is to end.
const LOOK: Duration = Duration::from_millis(5);
/// What is kept of each output of a command.
const PRINTED_BYTES_MAX: u64 = 1 << 20;

/// One node. Dropping it kills the process.
pub(crate) struct Process {
    pub log_path: PathBuf,
    log: File,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    child: Option<Child>,
    paused: bool,
    told_to_end: bool,
    own_ends: Vec<ExitStatus>,
}

impl Process {
    pub(crate) fn new(log_path: PathBuf) -> Result<Process> {
        let log = File::options().create(true).append(true).open(&log_path).map_err(at(&log_path))?;
        Ok(Process { log_path, log, state: Mutex::default() })
    }

    pub(crate) fn start(&self, command: &mut Command) -> Result<()> {
        let mut state = self.state();
        if state.child.is_none() {
            self.mark_log("this node starts");
            state.child = Some(spawn(command, &self.log, &self.log)?);
        }
        Ok(())
    }

    pub(crate) fn signal(&self, signal: libc::c_int) {
        let mut state = self.state();
        let Some(child) = &state.child else { return };
        // SAFETY: the call takes two numbers. The child is not reaped while the lock is held.
        unsafe { libc::kill(child.id() as libc::pid_t, signal) };
        match signal {
            libc::SIGSTOP | libc::SIGCONT => state.paused = signal == libc::SIGSTOP,
            _ => state.told_to_end = true,
        }
    }

    pub(crate) fn ends_within(&self, limit: Duration) -> bool {
        wait::until(limit, LOOK, || self.state().child.is_none())
    }

    pub(crate) fn id(&self) -> Option<u32> {
        self.state().child.as_ref().map(Child::id)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state().paused
    }

    pub(crate) fn own_ends(&self) -> Vec<ExitStatus> {
        self.state().own_ends.clone()
    }

    /// Drops the own ends after the first `kept`, except crashes.
    pub(crate) fn forget_exits(&self, kept: usize) {
        self.state().own_ends.extract_if(kept.., |status| matches!(status.code(), Some(0 | 1))).for_each(drop);
    }

    pub(crate) fn mark_log(&self, text: &str) {
        // One write, so that it splits no line of the node. No verdict depends on it.
        let _ = (&self.log).write_all(format!("chaos: {text}\n").as_bytes());
    }

    /// The state, after reaping a child that has ended.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Ok(Some(status))) = state.child.as_mut().map(Child::try_wait) {
            self.mark_log(&format!("this node has ended, {status}"));
            let crashed = status.signal().is_some_and(|signal| !matches!(signal, libc::SIGTERM | libc::SIGKILL));
            if crashed || !state.told_to_end {
                state.own_ends.push(status);
            }
            (state.child, state.paused, state.told_to_end) = (None, false, false);
        }
        state
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(libc::SIGKILL);
        // What outlives this ends with the run's PID namespace.
        self.ends_within(Duration::from_secs(10));
    }
}

/// How a command ended.
pub struct ProcessOutput {
    /// It exited with 0 in time.
    pub succeeded: bool,
    /// Its standard output.
    pub output: String,
    /// Its standard error.
    pub errors: String,
}

/// Run `command`, and kill it after `limit`.
pub(crate) fn run(command: &mut Command, limit: Duration) -> Result<ProcessOutput> {
    let begun = Instant::now();
    run_while(command, || begun.elapsed() < limit)
}

/// Run `command`, and kill it as soon as `may_go_on` is false.
pub(crate) fn run_while(command: &mut Command, mut may_go_on: impl FnMut() -> bool) -> Result<ProcessOutput> {
    let (output, errors) = (tempfile::tempfile()?, tempfile::tempfile()?);
    let begun = Instant::now();
    let mut child = spawn(command, &output, &errors)?;
    while matches!(child.try_wait(), Ok(None)) {
        if !may_go_on() {
            child.kill()?;
            writeln!(&errors, "killed after {} s", begun.elapsed().as_secs())?;
            break;
        }
        std::thread::sleep(LOOK * 4);
    }
    Ok(ProcessOutput { succeeded: child.wait()?.success(), output: text(output)?, errors: text(errors)? })
}

fn spawn(command: &mut Command, output: &File, errors: &File) -> Result<Child> {
    let spawned = command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(errors.try_clone()?).spawn();
    spawned.map_err(at(Path::new(command.get_program())))
}

fn text(mut file: File) -> Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(PRINTED_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_mins(10);

    #[test]
    fn only_an_end_that_was_not_asked_for_is_the_nodes_own() {
        let folder = tempfile::tempdir().unwrap();
        let process = Process::new(folder.path().join("log")).unwrap();
        process.start(Command::new("sleep").arg("3600")).unwrap();
        process.signal(libc::SIGSTOP);
        assert!(process.is_paused());
        process.signal(libc::SIGKILL);
        assert!(process.ends_within(LONG) && !process.is_paused());
        process.start(Command::new("sh").args(["-c", "echo last words >&2; exit 3"])).unwrap();
        assert!(process.ends_within(LONG));
        assert_eq!(process.own_ends().iter().map(ExitStatus::code).collect::<Vec<_>>(), [Some(3)]);
        assert!(std::fs::read_to_string(&process.log_path).unwrap().contains("last words"));
    }

    #[test]
    fn a_crash_after_sigterm_is_the_nodes_own() {
        let folder = tempfile::tempdir().unwrap();
        let process = Process::new(folder.path().join("log")).unwrap();
        let script = "ulimit -c 0; trap 'kill -SEGV $$' TERM; echo ready; while :; do sleep 0.1; done";
        process.start(Command::new("sh").args(["-c", script])).unwrap();
        assert!(wait::until(LONG, LOOK, || std::fs::read_to_string(&process.log_path).unwrap().contains("ready")));
        process.signal(libc::SIGTERM);
        assert!(process.ends_within(LONG));
        assert_eq!(process.own_ends().iter().map(ExitStatus::signal).collect::<Vec<_>>(), [Some(libc::SIGSEGV)]);
    }

    #[test]
    fn a_command_is_killed_at_its_limit() {
        let printed = run(Command::new("sleep").arg("3600"), Duration::ZERO).unwrap();
        assert_eq!((printed.succeeded, printed.errors.as_str()), (false, "killed after 0 s"));
    }
}
