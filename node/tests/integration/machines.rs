//! Machines on which an operator types the manual's commands. Each has its own disks, files and loopback ports. They share a working
//! folder, which carries invitations.

use crate::ports;
use crate::process::{BINARY, Process};
use jepsen_like::s3::{Client, Credentials};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const NAMES: [&str; 7] = ["a1", "b1", "c1", "a2", "g1", "b2", "c2"];
/// Shifts the wall clock of a process into which it is preloaded.
const SHIM: &str = "#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
int clock_gettime(clockid_t id, struct timespec *now) {
    static int (*true_clock)(clockid_t, struct timespec *);
    if (!true_clock) true_clock = dlsym(RTLD_NEXT, \"clock_gettime\");
    int result = true_clock(id, now);
    if (id == CLOCK_REALTIME) now->tv_sec += DAYS * 86400L;
    return result;
}";

/// All servers are killed when it is dropped.
pub(crate) struct Machines {
    root: tempfile::TempDir,
    /// The first port of each block. A block serves five machines.
    port_blocks: [u16; 2],
    servers: BTreeMap<String, Process>,
    clock_shim: Option<PathBuf>,
}

impl Machines {
    pub(crate) fn new() -> Machines {
        let machines = Machines {
            root: roomy_folder(),
            port_blocks: [ports::reserve(), ports::reserve()],
            servers: BTreeMap::new(),
            clock_shim: None,
        };
        NAMES.iter().for_each(|name| (1..=4).for_each(|disk| fs::create_dir_all(machines.path(name, &format!("disks/{disk}"))).unwrap()));
        machines
    }

    pub(crate) fn path(&self, machine: &str, path: &str) -> PathBuf {
        self.root.path().join(machine).join(path)
    }

    /// The RPC port. S3 has the next one.
    pub(crate) fn port(&self, machine: &str) -> u16 {
        let nth = NAMES.iter().zip(0_u16..).find(|(name, _)| **name == machine).unwrap().1;
        self.port_blocks[usize::from(nth / 5)] + 2 * (nth % 5)
    }

    /// Shifts the wall clock of all that starts from now on. With 0 it is true again.
    pub(crate) fn shift_clocks(&mut self, days: i64) {
        self.clock_shim = (days != 0).then(|| {
            fs::write(self.path("a1", "shim.c"), SHIM).unwrap();
            self.run("a1", &format!("cc -shared -fPIC -DDAYS={days} -o /shim{days}.so /shim.c -ldl"));
            self.path("a1", &format!("shim{days}.so"))
        });
    }

    /// `line` with the machine's paths, and with local ports for all hosts.
    fn command(&self, machine: &str, line: &str) -> Command {
        let rooted = line.replace(" /", &format!(" {}", self.path(machine, "").display()));
        let local =
            |line: String, name: &&str| line.replace(&format!("{name}.example.com:7100"), &format!("localhost:{}", self.port(name)));
        let mut line = NAMES.iter().fold(rooted, local);
        assert!(!line.contains("example.com"), "{line}");
        if ["keepstone init", "keepstone node join", "keepstone up"].iter().any(|command| line.starts_with(command)) {
            line += &format!(" --listen {} --metrics off", self.port(machine) + 1);
        }
        let binaries = Path::new(BINARY).parent().unwrap();
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("exec {line}")).current_dir(self.root.path()).stdin(Stdio::null());
        command.env("PATH", format!("{}:/usr/bin:/bin", binaries.display()));
        command.env("KEEPSTONE_CONFIG", self.path(machine, "etc/keepstone/node.toml"));
        command.envs(self.clock_shim.iter().map(|shim| ("LD_PRELOAD", shim)));
        command
    }

    /// What a command prints, as an error if it fails.
    pub(crate) fn attempt(&self, machine: &str, line: &str) -> Result<String, String> {
        let output = self.command(machine, line).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    pub(crate) fn run(&self, machine: &str, line: &str) -> String {
        self.attempt(machine, line).unwrap_or_else(|text| panic!("{machine}: {line}\n{text}"))
    }

    pub(crate) fn refuses(&self, machine: &str, line: &str, reason: &str) {
        let outcome = self.attempt(machine, line);
        assert!(outcome.as_ref().is_err_and(|text| text.contains(reason)), "{machine}: {line}\n{outcome:?}");
    }

    /// Repeats a command until it succeeds and prints `wanted`.
    pub(crate) fn until(&self, machine: &str, line: &str, wanted: &str) {
        eventually(|| self.attempt(machine, line).and_then(|text| if text.contains(wanted) { Ok(()) } else { Err(text) }));
    }

    pub(crate) fn start(&mut self, machine: &str, line: &str) {
        let log = File::create(self.path(machine, "log")).unwrap();
        let server = Process::start(self.command(machine, line).stdout(log.try_clone().unwrap()).stderr(log));
        assert!(self.servers.insert(machine.to_owned(), server).is_none());
    }

    /// Waits until the machine's server has printed `wanted`.
    pub(crate) fn logs(&mut self, machine: &str, wanted: &str) {
        eventually(|| {
            let ended = self.servers.get_mut(machine).unwrap().has_ended();
            let log = fs::read_to_string(self.path(machine, "log")).unwrap();
            assert!(!ended || log.contains(wanted), "{machine} has ended");
            log.contains(wanted).ok_or_else(|| format!("{machine} does not say {wanted:?}"))
        });
    }

    pub(crate) fn serve(&mut self, machine: &str, line: &str) {
        self.start(machine, line);
        self.logs(machine, "serves S3");
    }

    /// Sends `signal` to the machine's server.
    pub(crate) fn signal(&self, machine: &str, signal: &str) {
        self.servers[machine].signal(signal);
    }

    /// Sends `signal` to the machine's server, and waits for its end.
    pub(crate) fn stop(&mut self, machine: &str, signal: &str) {
        self.servers.remove(machine).unwrap().stop(signal);
    }

    /// A client with the keys in the machine's own file.
    pub(crate) fn client(&self, machine: &str) -> Client {
        self.client_with(machine, self.root_key(machine))
    }

    pub(crate) fn client_with(&self, machine: &str, credentials: Credentials) -> Client {
        Client::new(([127, 0, 0, 1], self.port(machine) + 1).into(), credentials, "us-east-1")
    }

    /// The keys in the machine's own file.
    pub(crate) fn root_key(&self, machine: &str) -> Credentials {
        let text = fs::read_to_string(self.path(machine, "etc/keepstone/credentials.toml")).unwrap();
        let keys: node_local::config::Credentials = toml::from_str(&text).unwrap();
        Credentials::new(keys.access_key, keys.secret_key)
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for (machine, server) in std::mem::take(&mut self.servers) {
            drop(server);
            eprintln!("log of {machine}:\n{}", fs::read_to_string(self.path(&machine, "log")).unwrap_or_default());
        }
    }
}

/// Each block of commands in `page`, with its machine: the last that the text before it names, as in "on `a1`".
pub(crate) fn documented_blocks(page: &str) -> impl Iterator<Item = (&'static str, &str)> {
    page.split("```").zip(page.split("```").skip(1)).filter_map(|(text, block)| {
        let lines = block.strip_prefix("sh\n")?;
        let text = text.to_lowercase();
        let named = NAMES.into_iter().filter_map(|name| Some((text.rfind(&format!("on `{name}`"))?, name)));
        let (_, machine) = named.max().unwrap_or_else(|| panic!("no machine is named for:\n{lines}"));
        Some((machine, lines))
    })
}

/// A temporary folder on a file system with room to spare: drains, the balance and the movers leave a tenth of theirs free.
pub(crate) fn roomy_folder() -> tempfile::TempDir {
    let has_room = |parent: &PathBuf| {
        let space = tempfile::tempdir_in(parent).ok().and_then(|probe| runtime::disk::open_folder(probe.path()).ok()?.space().ok());
        space.is_some_and(|space| space.free > space.total / 10 + (2 << 30))
    };
    let parent = [std::env::temp_dir(), "/dev/shm".into()].into_iter().find(has_room);
    tempfile::tempdir_in(parent.expect("set TMPDIR to a file system with 10% and 2 GiB free")).unwrap()
}

/// Panics with the last error if `check` does not pass within three minutes.
pub(crate) fn eventually(mut check: impl FnMut() -> Result<(), String>) {
    let end = Instant::now() + Duration::from_secs(180);
    while let Err(why) = check() {
        assert!(Instant::now() < end, "{why}");
        std::thread::sleep(Duration::from_millis(500));
    }
}
