//! [`Server`]: a store that is measured, in a fresh folder, ended when dropped.

use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use jepsen_like::s3::{Auth, Client, Credentials, Request};

use crate::certificate::CertificateFiles;

/// Most requests under way, in any cell. Under a fixed load, more would only time out.
pub(crate) const CONNECTIONS: usize = 256;

/// The interval at which a starting server is asked. It bounds the error of a measured start.
pub(crate) const START_POLL: Duration = Duration::from_millis(10);

const STATUS_FILE: &str = "status.json";
const REGION: &str = "us-east-1";
/// Garage takes keys of this form only.
pub(crate) const ACCESS_KEY: &str = "GK0123456789abcdef01234567";
pub(crate) const SECRET_KEY: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
/// Starts and stops six nodes.
const THREE_ZONES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/examples/three-zones/start.sh");
/// Where that script lets its first node serve S3.
const THREE_ZONES_ENDPOINT: ([u8; 4], u16) = ([127, 0, 0, 1], 9001);

pub(crate) struct Server {
    pub client: Client,
    /// When its first process was started.
    pub started: Instant,
    owners: Vec<Owner>,
    /// The ids of its processes.
    processes: Vec<u32>,
    data: PathBuf,
    /// Keepstone writes its figures here every second.
    status: Option<PathBuf>,
}

/// Ends the processes of a server when it is dropped.
enum Owner {
    Child(Child),
    /// The command that stops them.
    Script(Command),
}

/// What a server used so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub cpu: Duration,
    /// Bytes that the kernel was made to send to the drive.
    pub written: Option<u64>,
    /// Bytes of all blocks of its files.
    pub on_disk: u64,
}

/// Start `keepstone up`.
pub(crate) async fn keepstone(binary: &Path, folder: &Path) -> Result<Server, String> {
    make_empty(folder)?;
    keepstone_again(binary, folder, &[]).await
}

/// Start `keepstone up` on what the last one left, with more arguments.
pub(crate) async fn keepstone_again(binary: &Path, folder: &Path, more: &[&str]) -> Result<Server, String> {
    up(binary, folder, more, Some(folder.join(STATUS_FILE)), None).await
}

/// Start `keepstone up` without the status file, which it would write every second.
pub(crate) async fn keepstone_without_status(binary: &Path, folder: &Path) -> Result<Server, String> {
    make_empty(folder)?;
    up(binary, folder, &[], None, None).await
}

/// Start `keepstone up` with HTTPS.
pub(crate) async fn keepstone_with_tls(binary: &Path, folder: &Path) -> Result<Server, String> {
    make_empty(folder)?;
    up(binary, folder, &[], Some(folder.join(STATUS_FILE)), Some(&CertificateFiles::write(folder)?)).await
}

async fn up(
    binary: &Path,
    folder: &Path,
    more: &[&str],
    status: Option<PathBuf>,
    tls: Option<&CertificateFiles>,
) -> Result<Server, String> {
    let endpoint = free_address()?;
    let data = folder.join("data");
    let mut command = Command::new(binary);
    command.arg("up").arg("--data").arg(&data).args(["--listen", &endpoint.to_string()]);
    command.args(["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY]).args(more);
    if let Some(status) = &status {
        command.arg("--status-file").arg(status);
    }
    if let Some(tls) = tls {
        command.arg("--tls-certificate").arg(&tls.chain).arg("--tls-key").arg(&tls.key);
    }
    start_with(vec![command], folder, data, endpoint, status, tls).await
}

/// Start the example cluster of three zones. Its nodes always use TLS among themselves; `has_tls` is about the client.
pub(crate) fn three_zones(binary: &Path, folder: &Path, has_tls: bool) -> Result<Server, String> {
    make_empty(folder)?;
    let data = folder.join("data");
    let script = |arguments: &[&str]| {
        let mut command = Command::new(THREE_ZONES);
        command.args(arguments).env("KEEPSTONE", binary).env("KEEPSTONE_DATA", &data).env("METRICS_PORT", "0").env_remove("S3_PORT");
        command
    };
    let owners = ["a", "b", "c"].map(|zone| Owner::Script(script(&["kill-zone", zone]))).into();
    let started = Instant::now();
    let mut client = client_of(THREE_ZONES_ENDPOINT.into(), credentials(&mut script(&["up"]))?);
    if has_tls {
        // All nodes stop, so that the others do not take the first for lost.
        script(&["down"]).status().map_err(|error| format!("{THREE_ZONES}: {error}"))?;
        let (tls, file) = (CertificateFiles::write(folder)?, data.join("node-1.toml"));
        let section = format!("[s3]\ntls_certificate = '{}'\ntls_key = '{}'", tls.chain.display(), tls.key.display());
        let edited = std::fs::read_to_string(&file).and_then(|text| std::fs::write(&file, text.replace("[s3]", &section)));
        edited.map_err(|error| format!("{}: {error}", file.display()))?;
        credentials(&mut script(&["up"]))?;
        client = tls.secure(&client);
    }
    let process = |node| std::fs::read_to_string(data.join(format!("node-{node}.pid"))).ok()?.trim().parse().ok();
    let processes = (1..=6).map(process).collect::<Option<_>>().ok_or("a node of the three zones has no process id")?;
    Ok(Server { client, started, owners, processes, data, status: None })
}

/// Run `command`, which prints keys in the format of `credentials.toml`.
pub(crate) fn credentials(command: &mut Command) -> Result<Credentials, String> {
    let output = command.output().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let value = |name: &str| printed.lines().find(|line| line.starts_with(name))?.split('"').nth(1);
    match (value("access_key"), value("secret_key")) {
        (Some(access_key), Some(secret_key)) => Ok(Credentials::new(access_key, secret_key)),
        _ => Err(format!("{command:?} printed no keys: {}", String::from_utf8_lossy(&output.stderr))),
    }
}

pub(crate) fn client_of(endpoint: SocketAddr, credentials: Credentials) -> Client {
    Client::with_connections(endpoint, credentials, REGION, CONNECTIONS).with_timeout(Duration::from_secs(120))
}

/// Garage's binary and version, if it is installed.
pub(crate) fn find_garage() -> Option<(PathBuf, String)> {
    let output = Command::new("garage").arg("--version").output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    output.status.success().then(|| (PathBuf::from("garage"), text.split_whitespace().take(2).collect::<Vec<_>>().join(" ")))
}

/// Start a single Garage node that syncs as Keepstone does, and give it a layout and our key.
pub(crate) async fn garage(binary: &Path, folder: &Path) -> Result<Server, String> {
    make_empty(folder)?;
    let (endpoint, rpc) = (free_address()?, free_address()?);
    let data = folder.join("data");
    let config = folder.join("garage.toml");
    let text = format!(
        "metadata_dir = \"{data}/meta\"\ndata_dir = \"{data}/data\"\ndb_engine = \"lmdb\"\nmetadata_fsync = true\ndata_fsync = true\n\
         replication_factor = 1\nrpc_bind_addr = \"{rpc}\"\nrpc_public_addr = \"{rpc}\"\nrpc_secret = \"{SECRET_KEY}\"\n\
         [s3_api]\ns3_region = \"{REGION}\"\napi_bind_addr = \"{endpoint}\"\nroot_domain = \".s3.localhost\"\n",
        data = data.display()
    );
    std::fs::write(&config, text).map_err(|error| format!("{}: {error}", config.display()))?;
    let mut command = Command::new(binary);
    command.arg("-c").arg(&config).arg("server").env("RUST_LOG", "garage=warn");
    let server = start(vec![command], folder, data, endpoint, None).await?;
    let ask = |arguments: &[&str]| -> Result<String, String> {
        let output = Command::new(binary).arg("-c").arg(&config).args(arguments).output().map_err(|error| format!("garage: {error}"))?;
        let said = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        if output.status.success() { Ok(said) } else { Err(format!("garage {}: {said}", arguments.join(" "))) }
    };
    let id = ask(&["node", "id", "-q"])?;
    let id = id.split('@').next().unwrap_or("").trim().to_owned();
    ask(&["layout", "assign", "-z", "dc1", "-c", "1T", &id])?;
    ask(&["layout", "apply", "--version", "1"])?;
    ask(&["key", "import", "--yes", ACCESS_KEY, SECRET_KEY])?;
    ask(&["key", "allow", "--create-bucket", ACCESS_KEY])?;
    Ok(server)
}

/// Run `commands` with one log in `folder`, and wait until `endpoint` answers.
pub(crate) async fn start(
    commands: Vec<Command>,
    folder: &Path,
    data: PathBuf,
    endpoint: SocketAddr,
    status: Option<PathBuf>,
) -> Result<Server, String> {
    start_with(commands, folder, data, endpoint, status, None).await
}

/// As [`start`], over HTTPS if there is a certificate.
pub(crate) async fn start_with(
    commands: Vec<Command>,
    folder: &Path,
    data: PathBuf,
    endpoint: SocketAddr,
    status: Option<PathBuf>,
    tls: Option<&CertificateFiles>,
) -> Result<Server, String> {
    let log = folder.join("server.log");
    let output = std::fs::File::create(&log).map_err(|error| format!("{}: {error}", log.display()))?;
    let client = client_of(endpoint, Credentials::new(ACCESS_KEY, SECRET_KEY));
    let client = tls.map_or_else(|| client.clone(), |tls| tls.secure(&client));
    let mut server = Server { client, started: Instant::now(), processes: Vec::new(), owners: Vec::new(), data, status };
    for mut command in commands {
        let output = || output.try_clone().map_err(|error| format!("{}: {error}", log.display()));
        command.stdin(Stdio::null()).stdout(output()?).stderr(output()?);
        let child = command.spawn().map_err(|error| format!("cannot start {}: {error}", command.get_program().to_string_lossy()))?;
        server.processes.push(child.id());
        server.owners.push(Owner::Child(child));
    }
    // Any HTTP reply will do: Garage refuses everything before it has a layout.
    while let Err(error) = server.client.send(&Request::new("GET", "/").auth(Auth::Anonymous)).await {
        let tail = || std::fs::read_to_string(&log).unwrap_or_default();
        for owner in &mut server.owners {
            if let Owner::Child(child) = owner
                && let Ok(Some(status)) = child.try_wait()
            {
                return Err(format!("the server ended at once ({status}):\n{}", tail()));
            }
        }
        if server.started.elapsed() > Duration::from_mins(10) {
            return Err(format!("the server does not answer after 600 s ({error}):\n{}", tail()));
        }
        runtime::time::sleep(START_POLL).await;
    }
    Ok(server)
}

impl Server {
    /// What it used so far.
    pub(crate) fn usage(&self) -> Usage {
        Usage { cpu: self.cpu(), written: self.written(), on_disk: blocks(&self.data) }
    }

    /// Its syncs so far, if it counts them. Waits up to 5 s for a status file that was written after `time`.
    pub(crate) async fn syncs_as_of(&self, time: SystemTime) -> Option<u64> {
        let path = self.status.as_ref()?;
        for _ in 0..100 {
            if std::fs::metadata(path).and_then(|file| file.modified()).is_ok_and(|written| written > time) {
                return serde_json::from_slice::<serde_json::Value>(&std::fs::read(path).ok()?).ok()?["syncs"].as_u64();
            }
            runtime::time::sleep(Duration::from_millis(50)).await;
        }
        None
    }

    /// The folder of all its files.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    /// The drive folders of a `keepstone up`, or of one process of MinIO.
    pub(crate) fn drives(&self) -> Vec<PathBuf> {
        (1..=6).map(|number| self.data.join(format!("drive-{number}"))).collect()
    }

    /// Bytes of all blocks of its files.
    pub(crate) fn on_disk(&self) -> u64 {
        blocks(&self.data)
    }

    /// Processor time of all its threads.
    pub(crate) fn cpu(&self) -> Duration {
        cpu_of(&self.processes)
    }

    fn written(&self) -> Option<u64> {
        sum(&self.processes, "io", |io| io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.trim().parse().ok()))
    }

    /// Most bytes that were ever resident, added over its processes.
    pub(crate) fn resident_peak(&self) -> u64 {
        resident_peak_of(&self.processes)
    }
}

/// Processor time of all their threads.
pub(crate) fn cpu_of(processes: &[u32]) -> Duration {
    // The name in parentheses may hold spaces; utime and stime are fields 14 and 15, in hundredths of a second.
    let ticks = |stat: &str| stat.rsplit(')').next()?.split_whitespace().skip(11).take(2).map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(sum(processes, "stat", ticks).unwrap_or(0) * 10)
}

/// Most bytes that were ever resident, added up.
pub(crate) fn resident_peak_of(processes: &[u32]) -> u64 {
    let kib = |status: &str| status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok());
    sum(processes, "status", kib).unwrap_or(0) << 10
}

/// The sum of a number that stands in `file` of each process under `/proc`.
fn sum(processes: &[u32], file: &str, number: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    processes.iter().map(|id| number(&std::fs::read_to_string(format!("/proc/{id}/{file}")).ok()?)).sum()
}

impl Drop for Owner {
    fn drop(&mut self) {
        match self {
            Owner::Child(child) => {
                let _ = child.kill();
                let _ = child.wait();
            }
            Owner::Script(stop) => _ = stop.status(),
        }
    }
}

/// Create `folder`, without what it held.
pub(crate) fn make_empty(folder: &Path) -> Result<(), String> {
    let fail = |error: std::io::Error| format!("{}: {error}", folder.display());
    if folder.exists() {
        std::fs::remove_dir_all(folder).map_err(fail)?;
    }
    std::fs::create_dir_all(folder).map_err(fail)
}

pub(crate) fn free_address() -> Result<SocketAddr, String> {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).map_err(|error| format!("no free port: {error}"))
}

/// Bytes of all blocks of the files below `folder`.
pub(crate) fn blocks(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let mut total = 0;
    for entry in entries.flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        total += if metadata.is_dir() { blocks(&entry.path()) } else { metadata.blocks() * 512 };
    }
    total
}
