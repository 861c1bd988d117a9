//! [`Minio`] as a peer, and as the source of imports.
//!
//! It looks for updates by default. That is turned off, and it runs only in a network namespace without a way out.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use jepsen_like::s3::{Request, Source};

use crate::certificate::{self, CertificateFiles};
use crate::namespace;
use crate::servers::{self, ACCESS_KEY, SECRET_KEY, Server};

/// Of an object: four of data and two of parity, as with `rs(4,2)`.
const SHARDS: usize = 6;
/// As in our cluster of three zones.
const NODES: u16 = 6;
const DRIVES_PER_NODE: usize = 2;
/// Of a single process. Ports need not be drawn in a namespace of our own.
const ENDPOINT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9100);
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// A name, and 32 bytes in Base64. MinIO refuses SSE-S3 without one.
const KMS_KEY: &str = "bench:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// An installed MinIO. There is a value only inside the namespace.
#[derive(Clone)]
pub(crate) struct Minio {
    binary: PathBuf,
    /// With the date of its release.
    pub name: String,
    /// Whether it serves HTTPS. A cluster has one port for clients and nodes, so this is about both.
    pub has_tls: bool,
    pub has_kms_key: bool,
}

impl Minio {
    /// Look on `PATH`, and say why if it cannot be used. May start this program again, isolated.
    pub(crate) fn find(is_isolated: bool) -> Option<Minio> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        match std::env::split_paths(&path).map(|folder| folder.join("minio")).find(|file| file.is_file()) {
            None => eprintln!("MinIO is left out: `minio` is not on PATH (conda-forge: minio-server)"),
            Some(_) if !is_isolated => eprintln!("MinIO is left out: {}", namespace::isolate()),
            Some(binary) => {
                let name = release_date(&binary).map_or("MinIO".to_owned(), |date| format!("MinIO {date}"));
                return Some(Minio { binary, name, has_tls: false, has_kms_key: false });
            }
        }
        None
    }

    pub(crate) fn with_tls(&self) -> Minio {
        Minio { has_tls: true, ..self.clone() }
    }

    pub(crate) fn with_kms_key(&self) -> Minio {
        Minio { has_kms_key: true, ..self.clone() }
    }

    /// One process with one drive, so without parity.
    pub(crate) async fn start_one_drive(&self, folder: &Path) -> Result<Server, String> {
        let data = empty_data(folder)?;
        let mut command = self.command(folder, ENDPOINT);
        command.arg(&data);
        self.start(vec![command], folder, data, ENDPOINT).await
    }

    /// One process with six drives, like `keepstone up`.
    pub(crate) async fn start_six_drives(&self, folder: &Path) -> Result<Server, String> {
        let data = empty_data(folder)?;
        let drives: Vec<OsString> = (1..=SHARDS).map(|drive| data.join(format!("drive-{drive}")).into()).collect();
        self.start(vec![self.command_with_parity(folder, ENDPOINT, &drives)], folder, data, ENDPOINT).await
    }

    /// Six processes with two drives each, asked through the first.
    pub(crate) async fn start_cluster(&self, folder: &Path) -> Result<Server, String> {
        let data = empty_data(folder)?;
        let address = |node| SocketAddr::from((namespace::SECOND_ADDRESS, ENDPOINT.port() + node));
        // Nothing is sent to the address unless it is ours.
        TcpListener::bind(address(1)).map_err(|error| format!("MinIO's cluster cannot listen on {}: {error}", address(1)))?;
        let scheme = if self.has_tls { "https" } else { "http" };
        let (mut drives, mut urls) = (Vec::new(), Vec::new());
        // Six drives in a row make an erasure set, so this order gives each node one shard of an object.
        for drive in 1..=DRIVES_PER_NODE {
            for node in 1..=NODES {
                let path = data.join(format!("node-{node}/drive-{drive}"));
                urls.push(format!("{scheme}://{}{}", address(node), path.display()).into());
                drives.push(path);
            }
        }
        let commands = (1..=NODES).map(|node| self.command_with_parity(folder, address(node), &urls)).collect();
        let server = self.start(commands, folder, data, address(1)).await?;
        wait_until(folder, Duration::from_millis(250), async || writes_all_shards(&server, &drives).await).await?;
        Ok(server)
    }

    async fn start(&self, commands: Vec<Command>, folder: &Path, data: PathBuf, endpoint: SocketAddr) -> Result<Server, String> {
        let tls = self.has_tls.then(|| CertificateFiles::write(folder)).transpose()?;
        let server = servers::start_with(commands, folder, data, endpoint, None, tls.as_ref()).await?;
        // It answers before it serves.
        let serves = async || server.client.call(&Request::new("GET", "/")).await.map(drop).map_err(|error| error.to_string());
        wait_until(folder, servers::START_POLL, serves).await?;
        Ok(server)
    }

    fn command(&self, folder: &Path, address: SocketAddr) -> Command {
        let mut command = Command::new(&self.binary);
        // The caller's own `MINIO_*` settings would change what is measured.
        command.env_clear().env("HOME", folder).args(["server", "--address", &address.to_string()]);
        if self.has_tls {
            command.arg("--certs-dir").arg(folder.join(certificate::FOLDER));
        }
        command.envs(self.has_kms_key.then_some(("MINIO_KMS_SECRET_KEY", KMS_KEY)));
        command.envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", SECRET_KEY)]);
        command.envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
        command
    }

    fn command_with_parity(&self, folder: &Path, address: SocketAddr, drives: &[OsString]) -> Command {
        let mut command = self.command(folder, address);
        command.args(drives).env("MINIO_ERASURE_SET_DRIVE_COUNT", SHARDS.to_string()).env("MINIO_STORAGE_CLASS_STANDARD", "EC:2");
        // Otherwise it refuses folders on the root device.
        command.env("MINIO_CI_CD", "1");
        command
    }
}

fn release_date(binary: &Path) -> Option<String> {
    let output = Command::new(binary).arg("--version").output().ok()?;
    // "minio version RELEASE.2025-01-20T14-49-07Z (commit-id=...)"
    Some(String::from_utf8_lossy(&output.stdout).split_once("RELEASE.")?.1.split_once('T')?.0.to_owned())
}

/// The path is absolute, because a cluster's drives are URLs.
fn empty_data(folder: &Path) -> Result<PathBuf, String> {
    let data = folder.join("data");
    servers::make_empty(&data)?;
    data.canonicalize().map_err(|error| format!("{}: {error}", data.display()))
}

/// A cluster serves as soon as it has a quorum. Until all drives are connected it writes fewer shards, which must not be measured.
async fn writes_all_shards(server: &Server, drives: &[PathBuf]) -> Result<(), String> {
    let bucket = format!("probe-{}", runtime::time::wall_ms());
    server.client.create_bucket(&bucket).await.map_err(|error| format!("creating a bucket: {error}"))?;
    // Enough keys to meet both erasure sets.
    for key in (0..20).map(|number: u32| number.to_string()) {
        server.client.put(&bucket, &key, Source::Empty).await.map_err(|error| format!("PUT: {error}"))?;
        let shards = drives.iter().filter(|drive| drive.join(&bucket).join(&key).exists()).count();
        if shards != SHARDS {
            return Err(format!("an object is on {shards} drives instead of {SHARDS}"));
        }
    }
    Ok(())
}

async fn wait_until(folder: &Path, interval: Duration, check: impl AsyncFn() -> Result<(), String>) -> Result<(), String> {
    let begun = Instant::now();
    while let Err(reason) = check().await {
        if begun.elapsed() > START_TIMEOUT {
            return Err(format!("MinIO is not ready after {START_TIMEOUT:?}: {reason}. Its log is in {}", folder.display()));
        }
        runtime::time::sleep(interval).await;
    }
    Ok(())
}
