//! [`Machines`]: what the operator has hands on. Each machine has its own files, drive folders and installed binary.
//!
//! Nodes are counted from 1 here, and from 0 in the [`Cluster`] below. All methods block.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use jepsen_like::plan::Shape;
use jepsen_like::s3::Client;

use super::edit::{Files, NODE_FILE, drive_name};
use super::sequence::{Edit, MACHINES};
use crate::cluster::{Cluster, ProcessOutput, Setup, process};
use crate::error::{Result, at};
use crate::knobs::Knobs;
use crate::wait;

/// A command is killed after this time.
const COMMAND_MAX: Duration = Duration::from_mins(5);
const STOP_MAX: Duration = Duration::from_secs(30);
const LOOK: Duration = Duration::from_millis(50);

/// Absolute paths of `keepstone`.
#[derive(Clone)]
pub(super) struct Binaries {
    pub tested: PathBuf,
    pub released: Option<PathBuf>,
}

impl Binaries {
    /// By default, the tested one lies beside this program. Fails if a path leads nowhere.
    pub(super) fn find(tested: Option<&Path>, released: Option<&Path>) -> Result<Binaries> {
        // Nodes run in their own folders.
        let absolute = |path: &Path| path.canonicalize().map_err(at(path));
        let beside = std::env::current_exe()?.with_file_name("keepstone");
        Ok(Binaries { tested: absolute(tested.unwrap_or(&beside))?, released: released.map(absolute).transpose()? })
    }

    /// Whether the released binary has the tested one's level, and so can run whatever that has written. Fails if one does not start.
    pub(super) fn have_same_level(&self) -> Result<bool> {
        let Some(released) = &self.released else { return Ok(false) };
        let level = |binary: &Path| -> Result<Option<u32>> {
            Ok(level_in(&process::run(Command::new(binary).arg("--version"), COMMAND_MAX)?.output))
        };
        let tested = level(&self.tested)?;
        Ok(tested.is_some() && tested == level(released)?)
    }

    /// The flags that choose them again.
    pub(super) fn flags(&self) -> String {
        let released = self.released.as_ref().map(|path| format!(" --released {}", path.display()));
        format!("--binary {}{}", self.tested.display(), released.unwrap_or_default())
    }
}

/// Dropping it kills all nodes.
pub(super) struct Machines {
    cluster: Cluster,
    files: Vec<Files>,
    binaries: Binaries,
    installed: Vec<PathBuf>,
    /// Started, and not stopped by the operator since.
    started: BTreeSet<usize>,
}

impl Machines {
    /// Machines with files and the tested binary, in `scratch`. None is bootstrapped. Nodes log into the folder `logs`.
    pub(super) fn new(scratch: &Path, logs: &Path, binaries: Binaries) -> Result<Machines> {
        // The sequence does the bootstrap, with its own binary and on plain folders. So the cluster mounts and formats nothing.
        let setup = Setup {
            binary: binaries.tested.clone(),
            scratch: scratch.to_owned(),
            logs: logs.to_owned(),
            log_filter: "info".to_owned(),
            shape: Shape { zones: MACHINES, nodes_per_zone: 1, drives_per_node: 0, scheme: "rs(4,2)".parse().expect("a scheme") },
            founders: (0..MACHINES).map(|node| crate::cluster::Founder { node, drives: 0, rack: None }).collect(),
            knobs: Knobs::default(),
            seed: 0,
        };
        // The first release has no `keepstone secret`.
        let secret = [(); 4].map(|()| format!("{:016x}", runtime::entropy::u64())).concat();
        let cluster = Cluster::new(setup, &secret)?;
        let files = cluster.nodes().map(|index| Files::adopt(&cluster.folder(index))).collect::<Result<_>>()?;
        Ok(Machines { cluster, files, installed: vec![binaries.tested.clone(); MACHINES], binaries, started: BTreeSet::new() })
    }

    /// A client for each machine, in order.
    pub(super) fn clients(&self) -> Vec<Client> {
        self.cluster.clients()
    }

    /// Changes the files of `node`.
    pub(super) fn edit(&mut self, node: usize, edit: &Edit) -> Result<()> {
        self.files[node - 1].apply(edit)
    }

    /// Chooses the binary for later starts and commands.
    pub(super) fn install(&mut self, node: usize, released: bool) {
        let binary = if released { self.binaries.released.as_ref().expect("checked before the run") } else { &self.binaries.tested };
        self.installed[node - 1].clone_from(binary);
    }

    /// Starts `node` unless it runs. Does not wait.
    pub(super) fn start(&mut self, node: usize) -> Result<()> {
        self.started.insert(node);
        self.cluster.start_binary(node - 1, &self.installed[node - 1])
    }

    /// Sends SIGTERM, and SIGKILL after 30 s.
    pub(super) fn stop(&mut self, node: usize) -> Result<()> {
        self.started.remove(&node);
        self.cluster.stop(node - 1, STOP_MAX).map(drop)
    }

    /// Sends SIGKILL to all of `nodes` at once.
    pub(super) fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        self.started.retain(|node| !nodes.contains(node));
        self.cluster.kill(&nodes.iter().map(|node| node - 1).collect::<Vec<_>>())
    }

    /// The nodes whose processes exist.
    pub(super) fn running(&self) -> Vec<usize> {
        self.started.iter().copied().filter(|node| self.cluster.is_running(node - 1)).collect()
    }

    /// The last message of `node`, if it was started and has ended by itself.
    pub(super) fn refusal(&self, node: usize) -> Option<String> {
        let has_ended = self.started.contains(&node) && !self.cluster.is_running(node - 1);
        has_ended.then(|| self.log(node).lines().rfind(|line| !line.starts_with("chaos: ")).unwrap_or_default().trim().to_owned())
    }

    /// The first panic in any log.
    pub(super) fn first_panic(&self) -> Option<String> {
        (1..=MACHINES).find_map(|node| Some(format!("node {node}: {}", self.log(node).lines().find(|line| line.contains("panicked at"))?)))
    }

    /// Prints `text`, and adds it to all logs.
    pub(super) fn note(&self, text: &str) {
        println!("{text}");
        self.cluster.mark_logs(text);
    }

    /// Leaves these drive folders empty, like swapped disks.
    pub(super) fn wipe(&self, node: usize, drives: &[usize]) -> Result<()> {
        for folder in drives.iter().map(|drive| self.drive_folder(node, *drive)) {
            // Moved first, because a running node may still add files.
            let bin = tempfile::tempdir_in(&self.cluster.setup.scratch)?;
            fs::rename(&folder, bin.path().join("drive")).and_then(|()| fs::create_dir(&folder)).map_err(at(&folder))?;
        }
        Ok(())
    }

    /// Runs `keepstone WORDS --config FILE` on the machine of `node`.
    pub(super) fn keepstone(&mut self, node: usize, words: &[&str]) -> Result<ProcessOutput> {
        self.cluster.setup.binary.clone_from(&self.installed[node - 1]);
        self.cluster.run(node - 1, &[words, &["--config", NODE_FILE]].concat(), COMMAND_MAX)
    }

    /// Runs `keepstone metadata-group replace` for the drive with this `id`, on the machine of `node`.
    pub(super) fn replace_voters(&mut self, node: usize, id: usize) -> Result<ProcessOutput> {
        self.cluster.setup.binary.clone_from(&self.installed[node - 1]);
        self.cluster.run_until_repaired(node - 1, &["metadata-group", "replace", "--drive", &id.to_string(), "--config", NODE_FILE])
    }

    /// Runs `keepstone drive replace` for all `drives` side by side, and starts the node once the requests lie in their folders.
    pub(super) fn replace_drives(&mut self, node: usize, drives: &[usize]) -> Result<Vec<ProcessOutput>> {
        self.cluster.setup.binary.clone_from(&self.installed[node - 1]);
        self.started.insert(node);
        let cluster = &self.cluster;
        std::thread::scope(|scope| {
            let mut commands = Vec::new();
            for &drive in drives {
                let replace = move || cluster.run_until_repaired(node - 1, &["drive", "replace", &drive_name(drive)]);
                let (command, request) = (scope.spawn(replace), self.drive_folder(node, drive).join("new-drive"));
                let is_written = || request.metadata().is_ok_and(|file| file.len() > 0);
                wait::until(COMMAND_MAX, LOOK, || cluster.is_running(node - 1) || command.is_finished() || is_written());
                commands.push(command);
            }
            cluster.start(node - 1)?;
            commands.into_iter().map(|command| command.join().expect("running a command does not panic")).collect()
        })
    }

    fn drive_folder(&self, node: usize, drive: usize) -> PathBuf {
        self.cluster.folder(node - 1).join(drive_name(drive))
    }

    fn log(&self, node: usize) -> String {
        String::from_utf8_lossy(&fs::read(self.cluster.log(node - 1)).unwrap_or_default()).into_owned()
    }
}

/// The level in what `keepstone --version` prints, if it names one.
fn level_in(version: &str) -> Option<u32> {
    version.split_once("level ")?.1.split_once(')')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_is_read_from_the_version() {
        assert_eq!(["keepstone 0.4.0 (commit fb6b55a, level 10)\n", "keepstone 0.1.0\n"].map(level_in), [Some(10), None]);
    }
}
