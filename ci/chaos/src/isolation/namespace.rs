//! A network namespace that this program made. There is no way to get a [`Namespace`] for the machine's own.
//!
//! It has no name, so runs cannot collide. It ends with its last descriptor and process.

use super::error::Error;
use super::system;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;

/// The loopback device of each of our namespaces carries this.
const MARK: &str = "alias keepstone-chaos";
const OF_THREAD: &str = "/proc/thread-self/ns/net";

/// Keeps a network namespace alive.
pub(crate) struct Namespace(Arc<File>);

impl Namespace {
    /// A namespace with a working loopback device and no routes. Needs root and `ip`.
    pub(crate) fn new() -> Result<Namespace, Error> {
        let file = system::unshared(libc::CLONE_NEWNET, || File::open(OF_THREAD));
        let namespace = Namespace(Arc::new(file.map_err(Error::at("create a network namespace, which needs root"))?));
        namespace.ip(&format!("link set lo up {MARK}\n"))?;
        Ok(namespace)
    }

    /// The namespace of the calling thread. Refused unless [`Namespace::new`] made it.
    pub(crate) fn of_run() -> Result<Namespace, Error> {
        if !system::run_tool(Command::new("ip").args(["link", "show", "lo"]), "")?.contains(MARK) {
            return Err(Error::Refused("this network namespace does not belong to a run: call isolation::enter first".to_owned()));
        }
        Ok(Namespace(Arc::new(File::open(OF_THREAD).map_err(Error::at("open the run's network namespace"))?)))
    }

    /// A path by which `ip` finds it.
    pub(crate) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    /// Makes `command` start in it, or fail to start.
    pub(crate) fn place(&self, command: &mut Command) {
        let file = self.0.clone();
        // SAFETY: between fork and exec the closure makes one system call. It neither allocates nor locks.
        unsafe { command.pre_exec(move || join(&file)) };
    }

    /// Runs `work` on a thread in it. Sockets and devices that are opened there stay there.
    pub(crate) fn within<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        system::on_thread(|| join(&self.0).and_then(|()| work()))
    }

    /// Runs a tool in it and returns the output.
    pub(crate) fn run(&self, program: &str, arguments: &[&str], input: &str) -> Result<String, Error> {
        // Unlike `place`, this needs no fork, which is slow in a large process.
        self.within(|| Ok(system::run_tool(Command::new(program).args(arguments), input)))
            .map_err(Error::at("enter a network namespace"))?
    }

    /// Runs commands of `ip`, one a line.
    pub(crate) fn ip(&self, script: &str) -> Result<(), Error> {
        self.run("ip", &["-batch", "-"], script).map(drop)
    }
}

fn join(namespace: &File) -> io::Result<()> {
    // SAFETY: the call takes no pointer.
    system::checked(unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) })
}
