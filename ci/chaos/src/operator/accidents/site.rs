//! [`Site`]: the machines of one store, and the transcript of all that is done to them.
//!
//! Each disk is a file system in memory that is bound to its folder, so it can be unmounted and come back. Machines are counted from 0
//! here, and from 1 in paths and as nodes. All methods block.
//!
//! Always holds: mounts and addresses change only in the namespaces of a run.

use std::fs::{self, File};
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use jepsen_like::s3::{Client, Credentials};

use super::draw::StoreShape;
use crate::cluster::process::{self, Process, ProcessOutput};
use crate::error::{Result, at};
use crate::isolation::{Namespace, run_tool};
use crate::operator::failure::{Failure, violation};
use crate::operator::machines::Binaries;
use crate::wait;

pub(super) const TRANSCRIPT: &str = "transcript.txt";
/// The longest wait for a command, or for what the store does by itself.
pub(super) const PATIENCE: Duration = Duration::from_secs(180);
/// Between two tries.
pub(super) const PAUSE: Duration = Duration::from_secs(2);
/// A node without a quorum does not listen for S3. It counts as started after this time.
const START_MAX: Duration = Duration::from_secs(8);
const STOP_MAX: Duration = Duration::from_secs(60);
const ROOT_USER: &str = "admin";
const ROOT_PASSWORD: &str = "a-long-secret";
/// The last lines of a node's log that the transcript shows.
const LOG_LINES: usize = 8;

/// Dropping it kills all nodes.
pub(super) struct Site {
    pub shape: StoreShape,
    pub machines: Vec<Machine>,
    /// The folder of all machines and disks. It has no spaces, so command lines are split at those.
    pub root: String,
    /// The third byte of the machines' addresses, and that in the nodes' files.
    pub subnet: u8,
    pub configured_subnet: u8,
    binaries: Binaries,
    /// The earlier release has the same level, so a node runs well on it and no plan asks for an upgrade.
    is_release_harmless: bool,
    transcript: File,
    begun: Instant,
    /// As it was first read. The cluster keeps it, whatever an adoption writes into the files.
    root_key: OnceLock<Credentials>,
}

pub(super) struct Machine {
    pub home: String,
    /// In the order of the command line.
    pub disks: Vec<MountedDisk>,
    pub release: InstalledRelease,
    /// Its node does not start by itself.
    pub is_off: bool,
    /// Until the store is well again, its node is not stopped for a new disk.
    pub swaps_disks_running: bool,
    process: Process,
}

pub(super) struct MountedDisk {
    pub folder: String,
    pub state: DiskState,
    /// Where its file system stays while it is not mounted at `folder`.
    shelf: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DiskState {
    Sound,
    Unmounted,
    ReadOnly,
    /// Every call fails.
    Dead,
    /// It was empty when it was mounted, and the store has not been well since.
    New,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum InstalledRelease {
    Tested,
    /// The earlier release, for the node and for commands.
    NotUpgraded,
    /// The earlier release for the node, by mistake.
    Stale,
}

impl Site {
    /// Machines with empty disks in the new folder `root`. Transcript and logs go to the folder `logs`.
    pub(super) fn new(shape: StoreShape, root: &Path, logs: &Path, binaries: &Binaries) -> Result<Site> {
        Namespace::of_run()?;
        let name = root.file_name().unwrap_or_default().display();
        let is_plain = |path: &&str| path.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-".contains(letter));
        let root = root.to_str().filter(is_plain).ok_or("set TMPDIR to a path of letters and digits")?.to_owned();
        let mut machines = Vec::new();
        for (disks, number) in shape.disks().into_iter().zip(1..) {
            let home = format!("{root}/m{number}");
            let disk = |disk| MountedDisk {
                folder: format!("{home}/d{disk}"),
                state: DiskState::Unmounted,
                shelf: format!("{root}/shelf/{number}-{disk}"),
            };
            let disks = (1..=disks).map(disk).collect();
            let process = Process::new(logs.join(format!("{name}-m{number}.log")))?;
            fs::create_dir_all(format!("{home}/etc"))?;
            machines.push(Machine { home, disks, release: InstalledRelease::Tested, is_off: false, swaps_disks_running: false, process });
        }
        let transcript = File::options().create(true).append(true).open(logs.join(TRANSCRIPT)).map_err(at(logs))?;
        let mut site = Site {
            root_key: OnceLock::new(),
            shape,
            machines,
            root,
            subnet: 0,
            configured_subnet: 0,
            binaries: binaries.clone(),
            is_release_harmless: binaries.have_same_level()?,
            transcript,
            begun: Instant::now(),
        };
        for machine in site.all() {
            (0..site.machines[machine].disks.len()).try_for_each(|disk| site.set_disk(machine, disk, DiskState::New))?;
        }
        Ok(site)
    }

    /// Sets the store up as the manual does, and waits until it is well.
    pub(super) fn bootstrap(&mut self, with_release: bool) -> std::result::Result<(), Failure> {
        for machine in self.all() {
            if with_release {
                self.machines[machine].release = InstalledRelease::NotUpgraded;
            }
            if self.shape.is_cluster() {
                self.configure(machine)?;
            }
            self.start(&[machine])?;
        }
        if self.shape.is_cluster() {
            let copies = if self.shape == StoreShape::ThreeMachines { 3 } else { 2 };
            self.insist(0, &format!("class set STANDARD replicas({copies}) --survives zone --no-wait"))?;
        }
        self.insist(0, "status")?;
        self.note_well();
        Ok(())
    }

    fn configure(&self, machine: usize) -> std::result::Result<(), Failure> {
        let number = machine + 1;
        let address = self.address(machine);
        self.shell(&format!("ip address add {address}/32 dev lo"))?;
        let zone =
            if self.shape == StoreShape::TwoAndWitness && number == 3 { "--witness".to_owned() } else { format!("--zone z{number}") };
        let flags = format!("{zone} --address {address}:7100 --listen 127.0.0.1{number}:9000 --metrics off --admin off");
        let verb = match machine {
            0 => "init".to_owned(),
            _ => format!("node join --no-serve --token-file {}", self.save_invitation(&self.insist(0, "node invite")?)?),
        };
        self.insist(machine, &format!("{verb} {flags} {}", self.folders(machine))).map(drop)
    }

    /// Returns the file's path.
    pub(super) fn save_invitation(&self, invitation: &str) -> Result<String> {
        let path = format!("{}/invitation", self.root);
        fs::write(&path, invitation)?;
        Ok(path)
    }

    pub(super) fn all(&self) -> Range<usize> {
        0..self.machines.len()
    }

    /// The IP address for other nodes.
    pub(super) fn address(&self, machine: usize) -> String {
        format!("10.0.{}.{}", self.subnet, machine + 1)
    }

    /// The machine's drive folders, as words of a command line.
    pub(super) fn folders(&self, machine: usize) -> String {
        Vec::from_iter(self.machines[machine].disks.iter().map(|disk| disk.folder.as_str())).join(" ")
    }

    /// The same for all machines.
    pub(super) fn all_folders(&self) -> String {
        Vec::from_iter(self.all().map(|machine| self.folders(machine))).join(" ")
    }

    pub(super) fn node_file(&self, machine: usize) -> String {
        format!("{}/etc/node.toml", self.machines[machine].home)
    }

    pub(super) fn is_configured(&self, machine: usize) -> bool {
        !self.shape.is_cluster() || Path::new(&self.node_file(machine)).exists()
    }

    pub(super) fn runs(&self, machine: usize) -> bool {
        self.machines[machine].process.id().is_some()
    }

    /// What an operator could still put right without a loss, for people.
    pub(super) fn mendable_faults(&self) -> Vec<String> {
        let mut faults = Vec::from_iter((self.subnet != self.configured_subnet).then(|| "the addresses have changed".to_owned()));
        for (index, Machine { home, disks, release, is_off, .. }) in self.machines.iter().enumerate() {
            faults.extend(is_off.then(|| format!("{home} is off")));
            // No binary starts on such disks, so the right one would save nothing yet.
            let is_wiped = !self.runs(index) && disks.iter().all(|disk| matches!(disk.state, DiskState::Dead | DiskState::New));
            let is_too_old = *release == InstalledRelease::Stale && !self.is_release_harmless;
            faults.extend((is_too_old && !is_wiped).then(|| format!("{home} has an old binary")));
            faults.extend((!self.is_configured(index)).then(|| format!("{home} has no node file")));
            let intact = disks.iter().filter(|disk| matches!(disk.state, DiskState::Unmounted | DiskState::ReadOnly));
            faults.extend(intact.map(|disk| format!("{} is {:?}", disk.folder, disk.state)));
        }
        faults
    }

    /// New disks now hold drives.
    pub(super) fn note_well(&mut self) {
        self.machines.iter_mut().for_each(|machine| machine.swaps_disks_running = false);
        let disks = self.machines.iter_mut().flat_map(|machine| &mut machine.disks);
        disks.filter(|disk| disk.state == DiskState::New).for_each(|disk| disk.state = DiskState::Sound);
    }

    /// Changes what is mounted at a folder. A node that runs then closes its drive there.
    pub(super) fn set_disk(&mut self, machine: usize, disk: usize, wanted: DiskState) -> Result<()> {
        let MountedDisk { folder, state, shelf } = &self.machines[machine].disks[disk];
        let clear = if *state == DiskState::Unmounted { format!("mkdir -p {folder} {shelf}") } else { format!("umount -c -l {folder}") };
        let bind = format!("mount --bind {shelf} {folder}");
        let mount = match wanted {
            DiskState::Sound => bind,
            DiskState::Unmounted => String::new(),
            DiskState::ReadOnly => format!("{bind}; mount -o remount,bind,ro {folder}"),
            // No process serves this mount.
            DiskState::Dead => format!("mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 dead {folder} 3<>/dev/fuse"),
            DiskState::New => format!("mount -t tmpfs -o size=8g,mode=755 disk {shelf}; {bind}"),
        };
        self.shell(&format!("{clear}; {mount}"))?;
        self.machines[machine].disks[disk].state = wanted;
        Ok(())
    }

    /// Starts those of `machines` that do not run, and waits until each listens or has ended.
    pub(super) fn start(&mut self, machines: &[usize]) -> Result<()> {
        let machines = Vec::from_iter(machines.iter().copied().filter(|machine| !self.runs(*machine) && self.is_configured(*machine)));
        let mut endpoints = Vec::new();
        for &machine in &machines {
            let (endpoint, _) = self.s3_settings(machine)?;
            let server = format!("server {} --address {endpoint} --console-address off --metrics off", self.folders(machine));
            let line = if self.shape.is_cluster() { "node" } else { &server };
            let Machine { release, process, disks, .. } = &self.machines[machine];
            self.note(&format!("m{}$ keepstone {line} &  # {release:?}", machine + 1));
            // As in the image, whatever has become of that folder.
            process.start(&mut self.command(machine, *release != InstalledRelease::Tested, &disks[0], line))?;
            self.machines[machine].is_off = false;
            endpoints.push((machine, endpoint));
        }
        let have_settled = || endpoints.iter().all(|(machine, endpoint)| !self.runs(*machine) || TcpStream::connect(endpoint).is_ok());
        wait::until(START_MAX, PAUSE / 10, have_settled);
        for machine in machines.into_iter().filter(|machine| !self.runs(*machine)) {
            self.note(&format!("m{} does not start:\n{}", machine + 1, self.end_of_log(machine)));
        }
        Ok(())
    }

    /// Starts all nodes that are not off.
    pub(super) fn boot(&mut self) -> Result<()> {
        self.start(&Vec::from_iter(self.all().filter(|machine| !self.machines[*machine].is_off)))
    }

    /// Sends `signal` to all of `machines` at once, and waits for their ends.
    pub(super) fn stop(&self, machines: impl IntoIterator<Item = usize>, signal: libc::c_int) -> Result<()> {
        let machines = Vec::from_iter(machines.into_iter().filter(|machine| self.runs(*machine)));
        for &machine in &machines {
            self.note(&format!("m{} gets signal {signal}", machine + 1));
            self.machines[machine].process.signal(signal);
        }
        let have_ended = machines.iter().all(|machine| self.machines[*machine].process.ends_within(STOP_MAX));
        have_ended.ok_or_else(|| "a node does not stop".into())
    }

    /// Runs `keepstone LINE` on `machine`.
    pub(super) fn run(&self, machine: usize, line: &str) -> Result<ProcessOutput> {
        let Machine { disks, release, .. } = &self.machines[machine];
        let data = disks.iter().find(|disk| matches!(disk.state, DiskState::Sound | DiskState::ReadOnly)).unwrap_or(&disks[0]);
        self.note(&format!("m{}$ keepstone {line}", machine + 1));
        let ran = process::run(&mut self.command(machine, *release == InstalledRelease::NotUpgraded, data, line), PATIENCE)?;
        let output = serde_json::from_str::<serde_json::Value>(&ran.output).map_or_else(|_| ran.output.clone(), |json| json.to_string());
        self.note(&format!("{}\n{}\n{output}", if ran.succeeded { "succeeded" } else { "failed" }, ran.errors));
        Ok(ran)
    }

    /// Repeats the command until it succeeds, and returns its output.
    pub(super) fn insist(&self, machine: usize, line: &str) -> std::result::Result<String, Failure> {
        let begun = Instant::now();
        loop {
            let ran = self.run(machine, line)?;
            if ran.succeeded {
                return Ok(ran.output);
            }
            if begun.elapsed() > PATIENCE {
                return violation("command-succeeds", format!("`keepstone {line}` still fails after {PATIENCE:?}: {}", ran.errors));
            }
            std::thread::sleep(PAUSE.max(begun.elapsed() / 5));
        }
    }

    fn command(&self, machine: usize, is_old: bool, data: &MountedDisk, line: &str) -> Command {
        let home = &self.machines[machine].home;
        let mut command = Command::new(self.binaries.released.as_ref().filter(|_| is_old).unwrap_or(&self.binaries.tested));
        command.args(line.split_whitespace()).current_dir(home).env_clear().env("HOME", home);
        if self.shape.is_cluster() {
            command.env("KEEPSTONE_CONFIG", self.node_file(machine));
        } else {
            command.env("KEEPSTONE_UP_DATA", &data.folder).env("MINIO_ROOT_USER", ROOT_USER).env("MINIO_ROOT_PASSWORD", ROOT_PASSWORD);
        }
        command
    }

    pub(super) fn shell(&self, script: &str) -> Result<()> {
        self.note(&format!("$ {script}"));
        run_tool(Command::new("sh").args(["-ec", script]).current_dir(&self.root), "")?;
        Ok(())
    }

    /// Its connections belong to the first executor that uses it.
    pub(super) fn client(&self, machine: usize) -> Result<Client> {
        let (endpoint, credentials) = self.s3_settings(machine)?;
        Ok(Client::new(endpoint, credentials, "us-east-1"))
    }

    /// The address is read anew each time, because an adoption changes it.
    fn s3_settings(&self, machine: usize) -> Result<(SocketAddr, Credentials)> {
        if !self.shape.is_cluster() {
            return Ok((([127, 0, 0, 1], 9000).into(), Credentials::new(ROOT_USER, ROOT_PASSWORD)));
        }
        let node: toml::Table = fs::read_to_string(self.node_file(machine))?.parse()?;
        let keys: toml::Table = fs::read_to_string(format!("{}/etc/credentials.toml", self.machines[machine].home))?.parse()?;
        let listen = node.get("s3").and_then(|s3| s3.get("listen")?.as_str()).ok_or("the node file has no address for S3")?;
        let key = |name: &str| keys.get(name).and_then(toml::Value::as_str).ok_or("credentials.toml lacks a key");
        let in_file = Credentials::new(key("access_key")?, key("secret_key")?);
        Ok((listen.parse()?, self.root_key.get_or_init(|| in_file).clone()))
    }

    /// Adds `text` to the transcript.
    pub(super) fn note(&self, text: &str) {
        let lines = Vec::from_iter(text.lines().filter(|line| !line.is_empty())).join("\n        | ");
        // No verdict depends on it.
        let _ = writeln!(&self.transcript, "{:4} s  {}", self.begun.elapsed().as_secs(), lines.replace(&self.root, ""));
    }

    /// Ends the transcript with the status, the end of each log, and `verdict`.
    pub(super) fn note_failure(&self, verdict: &str) {
        if let Some(machine) = self.all().find(|machine| self.runs(*machine)) {
            let _ = self.run(machine, "status");
        }
        self.all().for_each(|machine| self.note(&format!("the log of m{} ends:\n{}", machine + 1, self.end_of_log(machine))));
        self.note(verdict);
    }

    pub(super) fn end_of_log(&self, machine: usize) -> String {
        let log = self.log(machine);
        let lines = Vec::from_iter(log.lines());
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    }

    pub(super) fn first_panic(&self) -> Option<String> {
        self.all().find_map(|machine| self.log(machine).lines().find(|line| line.contains("panicked at")).map(str::to_owned))
    }

    fn log(&self, machine: usize) -> String {
        String::from_utf8_lossy(&fs::read(&self.machines[machine].process.log_path).unwrap_or_default()).into_owned()
    }
}
