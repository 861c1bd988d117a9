//! Safe forms of the system calls that isolation needs, and running a tool.

use super::error::Error;
use std::ffi::{CStr, CString, c_int, c_short};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::ptr::null;
use std::time::Duration;

/// Turns a negative result into the error of the last system call.
pub(super) fn checked(result: c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Runs `work` on a new thread. Namespaces belong to threads, so the caller's stay as they are.
pub(super) fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs `work` in the new namespaces that `flags` name.
pub(super) fn unshared<T: Send>(flags: c_int, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    // SAFETY: the call takes no pointer.
    on_thread(|| checked(unsafe { libc::unshare(flags) }).and_then(|()| work()))
}

/// Keeps the mounts of a new mount namespace from spreading to the machine, and mounts the `/proc` of the caller's PID namespace.
pub(super) fn own_mounts() -> io::Result<()> {
    // SAFETY: the path is a C string, and a change of propagation reads no other pointer.
    checked(unsafe { libc::mount(null(), c"/".as_ptr(), null(), libc::MS_REC | libc::MS_PRIVATE, null()) })?;
    mount(c"proc", Path::new("/proc"), "")
}

/// Mounts a file system that needs no device.
pub(super) fn mount(kind: &CStr, at: &Path, options: &str) -> io::Result<()> {
    let (at, options) = (CString::new(at.as_os_str().as_bytes())?, CString::new(options)?);
    // SAFETY: all pointers are C strings that outlive the call.
    checked(unsafe { libc::mount(kind.as_ptr(), at.as_ptr(), kind.as_ptr(), libc::MS_NOSUID | libc::MS_NODEV, options.as_ptr().cast()) })
}

/// Detaches a mount and all below it, even if in use.
pub(super) fn detach(at: &Path) -> io::Result<()> {
    let at = CString::new(at.as_os_str().as_bytes())?;
    // SAFETY: the path is a C string that outlives the call.
    checked(unsafe { libc::umount2(at.as_ptr(), libc::MNT_DETACH) })
}

/// Waits for the given events or a hang-up, and says which descriptors have one. A signal ends the wait early.
pub(crate) fn poll<const N: usize>(watched: [(BorrowedFd<'_>, c_short); N], limit: Option<Duration>) -> io::Result<[bool; N]> {
    let mut watched = watched.map(|(fd, events)| libc::pollfd { fd: fd.as_raw_fd(), events, revents: 0 });
    let limit = limit.map(|limit| libc::timespec { tv_sec: limit.as_secs() as _, tv_nsec: limit.subsec_nanos().into() });
    let limit = limit.as_ref().map_or(null(), std::ptr::from_ref);
    // SAFETY: the array has N entries, and the limit is null or outlives the call.
    match checked(unsafe { libc::ppoll(watched.as_mut_ptr(), N as libc::nfds_t, limit, null()) }) {
        Err(error) if error.kind() != io::ErrorKind::Interrupted => Err(error),
        _ => Ok(watched.map(|entry| entry.revents != 0)),
    }
}

/// The exit code as a shell gives it.
pub(super) fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default())
}

/// Feeds `input` to a program and returns its output. If the program fails, the error has its message.
pub(crate) fn run_tool(command: &mut Command, input: &str) -> Result<String, Error> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().and_then(|mut child| {
        let mut stdin = child.stdin.take().expect("it is piped");
        std::thread::scope(|scope| {
            // A program that stops reading says why in its message.
            scope.spawn(move || stdin.write_all(input.as_bytes()));
            child.wait_with_output()
        })
    });
    let reason = match output {
        Ok(output) if output.status.success() => return Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => format!("{} ({})", String::from_utf8_lossy(&output.stderr).trim(), output.status),
        Err(error) => error.to_string(),
    };
    Err(Error::Tool { program, reason })
}
