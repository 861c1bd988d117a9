//! A `keepstone up` for tests, and its folders.

pub(crate) use crate::process::keepstone;

use crate::ports;
use crate::process::Process;
use jepsen_like::s3::{Client, Credentials};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(crate) const ACCESS_KEY: &str = "TESTACCESSKEY";
pub(crate) const SECRET_KEY: &str = "test-secret-key-0123456789";

/// A running `keepstone up`; killed with SIGKILL when dropped.
pub(crate) struct Up {
    pub process: Process,
    pub address: SocketAddr,
    /// Its output until it was ready.
    pub printed: String,
}

impl Up {
    /// Start on `data` and wait until S3 is served.
    pub(crate) fn start(data: &Path) -> Up {
        Up::try_start(data).unwrap_or_else(|printed| panic!("keepstone up did not start:\n{printed}"))
    }

    /// Start, or what it said when it ended.
    pub(crate) fn try_start(data: &Path) -> Result<Up, String> {
        Up::try_start_with(data, &["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY], &[])
    }

    /// The same with these flags and environment variables, which must give it its keys.
    pub(crate) fn try_start_with(data: &Path, flags: &[&str], variables: &[(&str, &str)]) -> Result<Up, String> {
        let address = SocketAddr::from(([127, 0, 0, 1], ports::reserve()));
        let mut command = keepstone();
        command.arg("up").arg("--data").arg(data).arg("--listen").arg(address.to_string());
        command.args(["--metrics", "127.0.0.1:0"]).args(flags).envs(variables.iter().copied());
        let (process, printed) = Process::start_until(command, "Ctrl-C")?;
        Ok(Up { process, address, printed })
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(self.address, Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1")
    }

    /// Where it serves metrics.
    pub(crate) fn metrics(&self) -> SocketAddr {
        address_of_metrics(&self.printed)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// SIGKILL, and wait until it is gone.
    pub(crate) fn kill(self) {
        drop(self.process);
    }

    /// SIGTERM; panics if it does not stop by itself.
    pub(crate) fn stop(self) {
        self.process.stop("TERM");
    }
}

/// The address of the metrics in what a process printed.
pub(crate) fn address_of_metrics(printed: &str) -> SocketAddr {
    let url = printed.split_whitespace().rfind(|word| word.ends_with("/metrics")).unwrap_or_else(|| panic!("{printed}"));
    url.trim_start_matches("http://").trim_end_matches("/metrics").parse().unwrap()
}

/// The six folders of a data folder.
pub(crate) fn folders(data: &Path) -> Vec<PathBuf> {
    (1..=6).map(|number| data.join(format!("drive-{number}"))).collect()
}

/// Deletes a drive's folder, also under a running node, which may create files in it until it notices.
pub(crate) fn remove_drive(folder: &Path) {
    while let Err(error) = std::fs::remove_dir_all(folder) {
        assert_eq!(error.kind(), std::io::ErrorKind::DirectoryNotEmpty);
    }
}

/// Waits until a drive that this process has closed can be opened again. A child process that another test is just starting holds
/// copies of all our descriptors, and so the drive's lock, until it calls `exec`.
pub(crate) fn wait_until_unlocked(drive: &Path) {
    let lock = std::fs::File::open(drive.join("lock")).unwrap();
    let deadline = Instant::now() + Duration::from_secs(10);
    while lock.try_lock().is_err() {
        assert!(Instant::now() < deadline, "{} stays locked", drive.display());
        std::thread::sleep(Duration::from_millis(10));
    }
    lock.unlock().unwrap();
}
