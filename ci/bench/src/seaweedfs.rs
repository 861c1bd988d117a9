//! SeaweedFS as a peer: one process with one copy of each object, or a cluster with three.
//!
//! It reports statistics by default, and only its S3 port asks for a key. So it runs only in a network namespace without a way out.

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;

use crate::servers::{self, ACCESS_KEY, SECRET_KEY, Server};

const BINARY: &str = "weed";
/// As in our cluster.
const NODES: u16 = 6;
const ZONES: u16 = 3;
/// How often a starting cluster is asked for its volume servers.
const POLLS_MAX: usize = 100;

/// How it is run. Each setup has an address and ports of its own, so all can be up at once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setup {
    Default,
    /// It is asked to sync each object before it answers.
    Fsync,
    /// The same with six volume servers, and a copy in each of three zones. The first process has the only master and filer.
    Cluster,
}

impl Setup {
    /// The name of its columns, from the result of [`find`].
    pub(crate) fn name(self, found: &str) -> String {
        match self {
            Setup::Default => found.to_owned(),
            Setup::Fsync => format!("{found} with fsync"),
            Setup::Cluster => format!("{found} cluster"),
        }
    }

    /// Ports need not be drawn in a namespace of our own. They differ too, because it names Unix sockets after them.
    fn address(self, default_port: u16) -> SocketAddr {
        ([127, 0, 0, 1 + self as u8], default_port + 10 * self as u16).into()
    }
}

/// Its name and version, if it is installed.
pub(crate) fn find() -> Option<String> {
    let output = Command::new(BINARY).arg("version").output().ok()?;
    // "version 30GB 4.18 linux amd64"
    Some(format!("SeaweedFS {}", String::from_utf8_lossy(&output.stdout).split_whitespace().nth(2)?))
}

/// Start it in `folder`. It stalls writes for its first 15 s.
pub(crate) async fn start(folder: PathBuf, setup: Setup) -> Result<Server, String> {
    let (data, identities) = (folder.join("data"), folder.join("s3.json"));
    servers::make_empty(&data)?;
    let key = json!({ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY });
    let text = json!({ "identities": [{ "name": "bench", "credentials": [key], "actions": ["Admin", "Read", "Write", "List"] }] });
    std::fs::write(&identities, text.to_string()).map_err(|error| format!("{}: {error}", identities.display()))?;
    let [master, volume, filer, s3] = [9333, 8080, 8888, 8333].map(|port| setup.address(port));
    let process = |role: &str, node: u16| {
        servers::make_empty(&data.join(node.to_string()))?;
        let mut command = Command::new(BINARY);
        command.current_dir(&folder).arg(role).args([format!("-dir=data/{node}"), format!("-dataCenter=zone-{}", node % ZONES)]);
        command.args(["ip", "ip.bind"].map(|flag| format!("-{flag}={}", master.ip())));
        Ok::<Command, String>(command)
    };
    let mut first = process("server", 0)?;
    first.args(["-master.telemetry=false", "-master.volumeSizeLimitMB=1024", "-volume.max=200", "-s3", "-s3.config=s3.json"]);
    first.arg(format!("-s3.ip.bind={}", s3.ip()));
    let parts = [("master", master), ("volume", volume), ("filer", filer), ("s3", s3)];
    first.args(parts.map(|(part, address)| format!("-{part}.port={}", address.port())));
    let mut commands = vec![first];
    if setup == Setup::Cluster {
        commands[0].arg("-master.defaultReplication=200");
        for node in 1..NODES {
            let mut command = process("volume", node)?;
            command.arg("-max=200").args([format!("-master={master}"), format!("-port={}", volume.port() + node)]);
            commands.push(command);
        }
    }
    let server = servers::start(commands, &folder, data, s3, None).await?;
    if setup == Setup::Cluster {
        wait_for_volume_servers(master, volume).await?;
    }
    if setup != Setup::Default {
        let said = shell(master, "fs.configure -locationPrefix=/buckets/ -fsync -apply")?;
        if !said.replace(' ', "").contains("\"fsync\":true") {
            return Err(format!("SeaweedFS did not turn fsync on: {said}"));
        }
    }
    Ok(server)
}

/// Wait until the master has all volume servers, whose ports follow that of the `first`.
async fn wait_for_volume_servers(master: SocketAddr, first: SocketAddr) -> Result<(), String> {
    let mut said = String::new();
    for _ in 0..POLLS_MAX {
        said = shell(master, "cluster.check")?;
        if (0..NODES).all(|node| said.contains(&format!("{}:{}", first.ip(), first.port() + node))) {
            return Ok(());
        }
        runtime::time::sleep(Duration::from_millis(300)).await;
    }
    Err(format!("SeaweedFS has fewer than {NODES} volume servers: {said}"))
}

/// What its administration shell answers to one line. Its log is included only if there is no answer.
fn shell(master: SocketAddr, line: &str) -> Result<String, String> {
    let fail = |error: std::io::Error| format!("{BINARY} shell: {error}");
    let mut command = Command::new(BINARY);
    command.arg("shell").arg(format!("-master={master}")).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(fail)?;
    writeln!(child.stdin.take().expect("it is piped"), "{line}").map_err(fail)?;
    let output = child.wait_with_output().map_err(fail)?;
    Ok(String::from_utf8_lossy(if output.stdout.is_empty() { &output.stderr } else { &output.stdout }).into_owned())
}
