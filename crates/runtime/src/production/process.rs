//! The process: its executor, its limits and the signals that ask it to stop.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::future::Future;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Run `future` on a new multi-threaded executor; everything that it started ends with it.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    #[cfg(target_env = "gnu")]
    super::heaps::configure(cores(), memory_bytes().unwrap_or(0).min(memory_limit_bytes().unwrap_or(u64::MAX)));
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("the system gives threads");
    let output = executor.block_on(future);
    executor.shutdown_timeout(std::time::Duration::from_secs(1));
    output
}

/// Let the process hold as many files open as the system grants it: slots, segments and connections are a descriptor
/// each, and the usual soft limit of 1024 was made for programs that call `select`.
pub fn raise_open_files() -> std::io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// How many files the process may hold open; none: any number.
pub fn open_files_max() -> Option<usize> {
    getrlimit(Resource::Nofile).current.map(|current| usize::try_from(current).unwrap_or(usize::MAX))
}

/// Memory of this process that is not swapped out; none if the system does not say.
pub fn resident_bytes() -> Option<u64> {
    read_size("/proc/self/status", "VmRSS:")
}

/// The memory of the machine, whatever [limit](memory_limit_bytes) the process has; none if the system does not say.
pub fn memory_bytes() -> Option<u64> {
    read_size("/proc/meminfo", "MemTotal:")
}

/// The processors that this process may use, within its affinity and the quota of its control group. At least 1, and read only once.
pub fn cores() -> usize {
    static CORES: std::sync::OnceLock<usize> = std::sync::OnceLock::new();
    *CORES.get_or_init(|| std::thread::available_parallelism().map_or(1, usize::from))
}

/// The bytes that the line `label` of a file in `/proc` states.
fn read_size(path: &str, label: &str) -> Option<u64> {
    let text = std::fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kib| kib << 10)
}

/// The memory that this process's control groups allow it and their other members; none if there is no limit, or the system does not say.
pub fn memory_limit_bytes() -> Option<u64> {
    super::cgroup::memory_limit_bytes(std::path::Path::new("/"))
}

/// Disable core dumps, and access to this process's memory by other processes of the same user. The memory holds every secret.
pub fn forbid_core_dumps() -> std::io::Result<()> {
    Ok(rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?)
}

/// Tells systemd that the process serves, if `NOTIFY_SOCKET` asks for that: see sd_notify(3). Fails if the socket takes no message.
pub fn notify_ready() -> std::io::Result<()> {
    notify("READY=1")
}

/// Asks systemd to wait at least this long, from now, for [`notify_ready`].
pub fn extend_start(wait: std::time::Duration) -> std::io::Result<()> {
    notify(&format!("EXTEND_TIMEOUT_USEC={}", wait.as_micros()))
}

fn notify(message: &str) -> std::io::Result<()> {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return Ok(()) };
    let address = match name.as_encoded_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(&name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(std::time::Duration::from_secs(5)))?;
    socket.send_to_addr(message.as_bytes(), &address).map(drop)
}

/// Wait for SIGINT or SIGTERM.
pub async fn stop_requested() -> std::io::Result<()> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    crate::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted,
        _ = terminate.recv() => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_says_how_much_memory_is_used() {
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20));
        assert!(memory_bytes() > resident_bytes());
    }

    #[test]
    fn open_files_are_raised_to_the_hard_limit() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: Some(512), maximum }).unwrap();
        raise_open_files().unwrap();
        assert_eq!(getrlimit(Resource::Nofile), Rlimit { current: maximum, maximum });
    }
}
