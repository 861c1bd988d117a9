//! A cluster of real `keepstone` processes, with its network, clocks, drives, files and logs.
//!
//! Nodes and drives are counted from 0 here, and from 1 in files and messages. All methods block, and threads may share a cluster.

pub(crate) mod files;
mod margin;
mod members;
pub(crate) mod process;
pub(crate) mod repair;

pub(crate) use members::Member;
pub(crate) use process::ProcessOutput;

use crate::clock::{self, Clocks};
use crate::drives::{CutEffect, Drive};
use crate::error::Result;
use crate::knobs::Knobs;
use crate::network::{End, Network};
use jepsen_like::plan::{DriveAddress, Shape};
use jepsen_like::s3::{Client, Credentials};
use process::Process;
use rand::RngExt;
use runtime::seeded::stream_for;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Mutex;
use std::time::Duration;

/// A command that should end at once is killed after this time.
const COMMAND_MAX: Duration = Duration::from_secs(120);

/// What a cluster is made from.
pub struct Setup {
    /// The `keepstone` that nodes and commands run.
    pub binary: PathBuf,
    /// A new folder for configuration files and mount points.
    pub scratch: PathBuf,
    /// The folder for `node-N.log`.
    pub logs: PathBuf,
    /// The nodes' `--log`.
    pub log_filter: String,
    /// All hardware, also that which joins later.
    pub shape: Shape,
    pub founders: Vec<Founder>,
    pub knobs: Knobs,
    /// Draws what drives and links do.
    pub seed: u64,
}

/// A machine of the cluster file.
pub struct Founder {
    pub node: usize,
    /// It begins with so many of its drives.
    pub drives: usize,
    pub rack: Option<String>,
}

/// Dropping it kills the nodes, and then removes their drives and network.
pub struct Cluster {
    processes: Vec<Process>,
    drives: BTreeMap<DriveAddress, Drive>,
    members: Mutex<BTreeMap<usize, Member>>,
    pub network: Network,
    pub clocks: Clocks,
    pub setup: Setup,
    /// Further options of `keepstone node`.
    pub node_options: &'static [&'static str],
}

impl Cluster {
    /// Mount empty drives and write the files, with `secret` as the cluster's. Call it after [`crate::isolation::enter`].
    pub fn new(setup: Setup, secret: &str) -> Result<Cluster> {
        let nodes = setup.shape.nodes();
        let mut cluster = Cluster {
            processes: (0..nodes).map(|node| Process::new(setup.logs.join(format!("node-{}.log", node + 1)))).collect::<Result<_>>()?,
            drives: BTreeMap::new(),
            members: Mutex::new(setup.founders.iter().map(|founder| (founder.node, founder.member())).collect()),
            network: Network::new(nodes, setup.seed)?,
            clocks: Clocks::new(&setup.scratch.join("clocks"), nodes)?,
            setup,
            node_options: &[],
        };
        let Setup { shape, seed, .. } = cluster.setup;
        for node in cluster.nodes() {
            files::write(&cluster.folder(node), node, &cluster.setup, secret)?;
            for place in shape.drives_of(node) {
                let seed = stream_for(seed, &place.to_string(), 0, 0).random();
                cluster.drives.insert(place, Drive::mount(&cluster.drive_folder(place), cluster.setup.knobs.drive_bytes, seed)?);
            }
        }
        Ok(cluster)
    }

    /// A [new](Cluster::new) cluster with every founder bootstrapped. None runs yet.
    pub fn bootstrap(setup: Setup) -> Result<Cluster> {
        let secret = process::run(Command::new(&setup.binary).arg("secret"), COMMAND_MAX)?.output;
        let cluster = Cluster::new(setup, &secret)?;
        for &Founder { node, .. } in &cluster.setup.founders {
            let printed = cluster.run(node, &["bootstrap", "--config", files::NODE_FILE], COMMAND_MAX)?;
            if !printed.succeeded {
                return Err(format!("node {} cannot be bootstrapped: {}", node + 1, printed.errors).into());
            }
        }
        Ok(cluster)
    }

    /// Fails if the binary does not load the library through which clock faults reach it.
    pub fn require_clock_shim(&self) -> Result<()> {
        let binary = &self.setup.binary;
        let printed = process::run(self.command(0, binary).arg("--help").env_remove(clock::FILE_VARIABLE), COMMAND_MAX)?;
        if printed.errors.contains(clock::FILE_VARIABLE) {
            return Ok(());
        }
        Err(format!("{} does not load the library for clock faults: give a dynamically linked binary", binary.display()).into())
    }

    /// All nodes.
    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.processes.len()
    }

    /// The folder in which a node and its commands run. It has its own `node.toml` and `cluster.toml`.
    pub fn folder(&self, node: usize) -> PathBuf {
        self.setup.scratch.join(format!("node-{}", node + 1))
    }

    /// Where a drive is mounted.
    pub fn drive_folder(&self, place: DriveAddress) -> PathBuf {
        self.folder(place.node).join(files::drive_name(place.drive))
    }

    /// The file system under that folder.
    pub fn drive(&self, place: DriveAddress) -> &Drive {
        &self.drives[&place]
    }

    /// The drives of a node.
    pub fn drives_of(&self, node: usize) -> impl Iterator<Item = &Drive> {
        self.setup.shape.drives_of(node).map(|place| self.drive(place))
    }

    /// A client with new connections for each gateway.
    pub fn clients(&self) -> Vec<Client> {
        let credentials = || Credentials::new(files::ACCESS_KEY, files::SECRET_KEY);
        self.nodes().map(|node| Client::new((End::Node(node).address(), files::S3_PORT).into(), credentials(), files::REGION)).collect()
    }

    /// Where a node serves its metrics.
    pub fn metrics_address(&self, node: usize) -> SocketAddr {
        (End::Node(node).address(), files::METRICS_PORT).into()
    }

    /// `binary` on the machine of `node`: in its folder and network, with its clock.
    pub fn command(&self, node: usize, binary: &Path) -> Command {
        let mut command = Command::new(binary);
        command.env_clear().env("RUST_BACKTRACE", "1").env("NO_COLOR", "1").current_dir(self.folder(node));
        self.network.place(node, &mut command);
        self.clocks.place(node, &mut command);
        command
    }

    /// Run `keepstone ARGUMENTS` on the machine of `node`. It is killed after `limit`, and has not succeeded then.
    pub fn run(&self, node: usize, arguments: &[&str], limit: Duration) -> Result<ProcessOutput> {
        process::run(self.command(node, &self.setup.binary).args(arguments), limit)
    }

    /// What `keepstone status --json` prints on the machine of `node`. If that is no JSON, its error message as a string.
    pub fn status(&self, node: usize) -> Result<serde_json::Value> {
        let printed = self.run(node, &["status", "--json", "--config", files::NODE_FILE], COMMAND_MAX)?;
        Ok(serde_json::from_str(&printed.output).unwrap_or_else(|_| printed.errors.into()))
    }

    /// Start a node, unless it runs or is no member. Does not wait for it to serve.
    pub fn start(&self, node: usize) -> Result<()> {
        self.start_binary(node, &self.setup.binary)
    }

    /// The same with another release, for this start only.
    pub fn start_binary(&self, node: usize, binary: &Path) -> Result<()> {
        let members = self.members();
        if !members.contains_key(&node) {
            return Ok(());
        }
        self.processes[node].start(
            self.command(node, binary)
                .args(["node", "--config", files::NODE_FILE, "--log", &self.setup.log_filter])
                .args(self.node_options),
        )
    }

    /// Send SIGKILL to all of `nodes`, and then wait for their ends.
    pub fn kill(&self, nodes: &[usize]) -> Result<()> {
        nodes.iter().for_each(|node| self.processes[*node].signal(libc::SIGKILL));
        match nodes.iter().find(|node| !self.processes[**node].ends_within(COMMAND_MAX)) {
            Some(node) => Err(format!("node {} outlives SIGKILL: one of its drives does not answer the kernel", node + 1).into()),
            None => Ok(()),
        }
    }

    /// Kill `nodes`, and do this to what their drives have not synced. Returns how many files and changes of names that was.
    pub fn cut_power(&self, nodes: &[usize], unsynced: CutEffect) -> Result<usize> {
        self.kill(nodes)?;
        Ok(nodes.iter().flat_map(|node| self.drives_of(*node)).map(|drive| drive.cut_power(unsynced)).sum())
    }

    /// Send SIGTERM, and SIGKILL after `limit`. Returns whether the first was enough.
    pub fn stop(&self, node: usize, limit: Duration) -> Result<bool> {
        self.processes[node].signal(libc::SIGTERM);
        let ended = self.processes[node].ends_within(limit);
        self.kill(&[node]).map(|()| ended)
    }

    /// Send SIGSTOP or SIGCONT, if the node runs.
    pub fn set_paused(&self, node: usize, paused: bool) {
        self.processes[node].signal(if paused { libc::SIGSTOP } else { libc::SIGCONT });
    }

    /// Whether the process exists. It may be starting or paused.
    pub fn is_running(&self, node: usize) -> bool {
        !self.processes[node].ends_within(Duration::ZERO)
    }

    /// `None` unless it runs.
    pub fn process_id(&self, node: usize) -> Option<u32> {
        self.processes[node].id()
    }

    /// Whether the process stands still after SIGSTOP.
    pub fn is_paused(&self, node: usize) -> bool {
        self.processes[node].is_paused()
    }

    /// How the node ended each time that it crashed, or was neither killed nor stopped.
    pub fn own_ends(&self, node: usize) -> Vec<ExitStatus> {
        self.processes[node].own_ends()
    }

    /// Its exits after the first `own_ends` were due to a change of the map. Crashes still count.
    pub fn forget_exits(&self, node: usize, own_ends: usize) {
        self.processes[node].forget_exits(own_ends);
    }

    /// The file with all that the node has printed, over all its starts.
    pub fn log(&self, node: usize) -> &Path {
        &self.processes[node].log_path
    }

    /// Add a line to the logs of all nodes. Their own times may be wrong, so this is what puts them in order.
    pub fn mark_logs(&self, text: &str) {
        self.processes.iter().for_each(|process| process.mark_log(text));
    }
}
