//! Six real processes in three zones, through the example's own script.

use crate::ports;
use crate::process::{BINARY, keepstone};
use jepsen_like::s3::{Client, Credentials};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The example's cluster in a folder; all of it is killed when dropped.
pub(crate) struct Zones {
    pub data: PathBuf,
    /// Node n listens for other nodes on this port plus n.
    pub rpc_port: u16,
    /// Node n serves S3 on this port plus n.
    pub s3_port: u16,
}

impl Zones {
    pub(crate) fn new(folder: &Path) -> Zones {
        Zones { data: folder.join("zones"), rpc_port: ports::reserve(), s3_port: ports::reserve() }
    }

    /// Run the script.
    pub(crate) fn script(&self, arguments: &[&str]) -> String {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/three-zones/start.sh");
        let output = Command::new("bash")
            .arg(script)
            .args(arguments)
            .env("KEEPSTONE", BINARY)
            .env("KEEPSTONE_DATA", &self.data)
            .env("S3_PORT", self.s3_port.to_string())
            .env("METRICS_PORT", "0")
            .env("RPC_PORT", self.rpc_port.to_string())
            .output()
            .unwrap();
        let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "{arguments:?}: {text}");
        text
    }

    /// A client of each node's gateway.
    pub(crate) fn clients(&self) -> Vec<Client> {
        let text = std::fs::read_to_string(self.data.join("credentials.toml")).unwrap();
        let value = |name: &str| {
            let line = text.lines().find(|line| line.starts_with(name)).unwrap();
            line.split('"').nth(1).unwrap().to_string()
        };
        (1..=6u16)
            .map(|node| {
                let address = SocketAddr::from(([127, 0, 0, 1], self.s3_port + node));
                Client::new(address, Credentials::new(value("access_key"), value("secret_key")), "us-east-1")
            })
            .collect()
    }

    /// Start one node.
    pub(crate) fn start(&self, node: u16) {
        let path = |what: &str| self.data.join(format!("node-{node}.{what}"));
        let log = std::fs::File::create(path("log")).unwrap();
        let mut command = keepstone();
        command.arg("node").arg("--config").arg(path("toml")).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        std::fs::write(path("pid"), command.spawn().unwrap().id().to_string()).unwrap();
    }

    /// The folder of a node's drive, from 1 on.
    pub(crate) fn drive(&self, node: u16, drive: u16) -> PathBuf {
        self.data.join(format!("node-{node}/drive-{drive}"))
    }

    /// Wait until a node that was started says that it serves S3.
    pub(crate) fn serves(&self, node: u16) {
        let log = || std::fs::read_to_string(self.data.join(format!("node-{node}.log"))).unwrap();
        let end = Instant::now() + Duration::from_secs(40);
        while !log().contains("serves S3") {
            assert!(Instant::now() < end, "{}", log());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Tell all nodes to end, and wait until they have.
    pub(crate) fn down(&self) {
        let pid = |node: u16| std::fs::read_to_string(self.data.join(format!("node-{node}.pid"))).ok();
        let processes: Vec<String> = (1..=6).filter_map(pid).collect();
        self.script(&["down"]);
        let end = Instant::now() + Duration::from_secs(40);
        // What has ended and was not waited for has no command line any more.
        let runs = |pid: &String| std::fs::read(format!("/proc/{}/cmdline", pid.trim())).is_ok_and(|line| !line.is_empty());
        while processes.iter().any(runs) {
            assert!(Instant::now() < end, "nodes do not stop");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// SIGKILL to one node. Waits until it has let go of its files and ports.
    pub(crate) fn kill(&self, node: u16) {
        self.kill_together(&[node]);
    }

    /// The same for several nodes at one moment.
    pub(crate) fn kill_together(&self, nodes: &[u16]) {
        let mut pids = Vec::new();
        for node in nodes {
            let file = self.data.join(format!("node-{node}.pid"));
            let Ok(pid) = std::fs::read_to_string(&file) else { continue };
            // Another process may get the number later.
            let _ = std::fs::remove_file(file);
            pids.push(pid.trim().to_owned());
        }
        if pids.is_empty() {
            return;
        }
        let _ = Command::new("kill").arg("-9").args(&pids).status();
        let end = Instant::now() + Duration::from_secs(40);
        while pids.iter().any(|pid| has_threads(pid)) && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// What `keepstone metadata-group` prints, asked through the configuration of `node`.
    pub(crate) fn group(&self, node: u16, arguments: &[&str]) -> String {
        let said = self.keepstone(node, &[&["metadata-group"], arguments].concat());
        format!("{}{}", said.stdout, said.stderr)
    }

    /// What `keepstone` says to these arguments, asked through the configuration of `node`; panics if it fails.
    pub(crate) fn keepstone(&self, node: u16, arguments: &[&str]) -> CommandOutput {
        let said = self.try_keepstone(node, arguments);
        assert!(said.success, "{arguments:?}: {said:?}");
        said
    }

    /// The same, whatever comes of it.
    pub(crate) fn try_keepstone(&self, node: u16, arguments: &[&str]) -> CommandOutput {
        let config = self.data.join(format!("node-{node}.toml"));
        said(&[arguments, &["--config", config.to_str().unwrap()]].concat())
    }
}

/// Whether a thread of the process has not ended. The first one stays as a zombie until somebody waits for it.
fn has_threads(pid: &str) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok()).any(|stat| !stat.contains(") Z "))
}

/// What `keepstone` says to these arguments, whatever comes of it.
pub(crate) fn said(arguments: &[&str]) -> CommandOutput {
    let output = keepstone().args(arguments).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    CommandOutput { success: output.status.success(), stdout: text(&output.stdout), stderr: text(&output.stderr) }
}

/// What a command said.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub success: bool,
    pub stdout: String,
    pub stderr: String,
}

impl Drop for Zones {
    fn drop(&mut self) {
        (1..=6).for_each(|node| self.kill(node));
    }
}
