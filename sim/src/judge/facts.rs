//! The cluster's true state, from logs, raw drives and machines, for comparison with `keepstone status` and the metrics.

use super::Judge;
use super::domains::{is_promised, most_in_one};
use super::drives::{Drives, Harm, OutageCause};
use super::logs::Logs;
use super::slots;
use crate::cluster::Cluster;
use control::policy::durability::Domain;
use node::Node;
use node_server::inspect;
use protocol::{DriveId, GroupId, ReplicaId, VolumeState};
use runtime::side::Machine;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What is so, by what it is of.
pub type Facts = BTreeMap<String, String>;

/// Clocks that are no further apart are no trouble.
const CLOCKS_APART_MS_MAX: u64 = 50_000;

/// How a cluster is at one moment.
pub struct Truth {
    pub facts: Facts,
    /// Each volume and each group survives the loss of so many more drives; below 0: some do not serve.
    pub spare: i64,
}

impl Judge {
    /// How the cluster is at this moment.
    pub fn truth(&self) -> Truth {
        let state = self.advanced();
        let drives = self.drives();
        truth(&self.cluster, &drives, &Harm::now(&drives, &self.cluster), &state.logs)
    }

    /// Whether some partition has most of its voters on one machine.
    pub fn has_a_majority(&self, machine: usize) -> bool {
        let (state, drives) = (self.advanced(), self.drives());
        let is_there = |drive: &DriveId| drives.get(*drive).is_some_and(|place| place.machine == machine);
        state.logs.groups().any(|group| {
            let voters: Vec<DriveId> = state.logs.voters(group).collect();
            voters.iter().filter(|drive| is_there(drive)).count() > voters.len() / 2
        })
    }
}

/// What the running nodes make of their drives and replicas.
#[derive(Default)]
struct LiveState {
    /// Drives that are in use, and those of them that can have replicas.
    open: BTreeSet<DriveId>,
    with_replicas: BTreeSet<DriveId>,
    stopped: BTreeSet<(GroupId, ReplicaId)>,
    refused: BTreeSet<DriveId>,
    damaged: bool,
}

impl LiveState {
    fn of(nodes: &[Arc<Node>], drives: &Drives, harm: &Harm) -> LiveState {
        let mut present = LiveState::default();
        for node in nodes {
            let status = node.storage().status();
            present.damaged |= status.iter().any(|drive| drive.damage > 0);
            let open = status.iter().map(|drive| drive.drive).filter(|drive| harm.out(*drive).is_none() && drives.get(*drive).is_some());
            let open: BTreeSet<DriveId> = open.collect();
            let without: BTreeSet<DriveId> = node
                .without_replicas()
                .iter()
                .map(|refused| refused.drive)
                .filter(|drive| !node.host().has_log(*drive))
                .chain(node.host().failed_drives())
                .collect();
            present.with_replicas.extend(open.difference(&without));
            present.open.extend(open);
            let status = node.host().status();
            present.stopped.extend(status.iter().filter(|one| one.trouble.is_some()).map(|one| (one.group, one.replica)));
        }
        // One that was refused at the start may have been taken since.
        let refused = nodes.iter().flat_map(|node| node.refused()).map(|refused| refused.drive);
        present.refused = refused.filter(|drive| !present.open.contains(drive)).collect();
        present
    }
}

/// Things by the parts that they can lose yet; -1: they do not serve.
#[derive(Default)]
struct Spares {
    by_spare: BTreeMap<i64, u64>,
    lacking: bool,
}

impl Spares {
    fn add(&mut self, there: usize, needed: usize, all: usize) {
        let spare = i64::try_from(there).unwrap_or(i64::MAX) - i64::try_from(needed).unwrap_or(i64::MAX);
        *self.by_spare.entry(spare.max(-1)).or_default() += 1;
        self.lacking |= there < all;
    }

    fn least(&self) -> i64 {
        self.by_spare.keys().next().copied().unwrap_or(i64::MAX)
    }
}

fn truth(cluster: &Cluster, drives: &Drives, harm: &Harm, logs: &Logs) -> Truth {
    let root = logs.root().rows();
    let nodes: Vec<Arc<Node>> = (0..cluster.machines.len()).filter_map(|index| cluster.node(index)).collect();
    let present = LiveState::of(&nodes, drives, harm);
    let lost: BTreeSet<DriveId> = inspect::lost_drives(root).into_iter().collect();
    let dead = cluster.members().filter(|index| cluster.machines[*index].is_dead());
    let mut away: Vec<u64> = dead.filter_map(|index| Some(cluster.id(index)?.0)).collect();
    away.sort_unstable();
    let failed = harm.outs().filter(|drive| harm.out(*drive) == Some(OutageCause::Drive));
    let closed: BTreeSet<DriveId> = failed.chain(present.refused.iter().copied()).filter(|drive| !lost.contains(drive)).collect();
    let closed: Vec<u64> = closed.into_iter().map(|drive| drive.0).collect();
    let all = inspect::volumes(root);
    let (mut volumes, mut groups) = (Spares::default(), Spares::default());
    let vacated = super::mover::vacated(logs);
    let built = all.iter().filter(|volume| volume.state != VolumeState::Building || volume.epoch.0 > 1);
    for volume in built.filter(|volume| !vacated.contains(&volume.id)) {
        let there = volume.slots.iter().filter(|place| present.open.contains(&place.drive)).count();
        volumes.add(there, volume.scheme.data(), volume.slots.len());
    }
    let (mut is_short, mut is_uneven) = (false, false);
    let wanted = inspect::live_map(logs.root().rows()).map(|map| usize::from(map.due_rise().map_or(map.head.voters, |rise| rise.voters)));
    let zones: BTreeSet<&str> = drives.iter().map(|(_, place)| place.zone.as_str()).collect();
    for spec in logs.first_voters() {
        let voters = &logs.members(spec.group).voters;
        let runs = |drive: &DriveId, replica| present.with_replicas.contains(drive) && !present.stopped.contains(&(spec.group, replica));
        let there = voters.iter().filter(|voter| runs(&voter.drive, voter.replica)).count();
        groups.add(there, voters.len() / 2 + 1, voters.len());
        let outside = |zone: &str| voters.iter().filter(|voter| drives.get(voter.drive).is_some_and(|place| place.zone != zone)).count();
        is_uneven |= zones.len() > 2 && lost.is_empty() && zones.iter().any(|zone| outside(zone) <= voters.len() / 2);
        // In a single zone the widest domain is the rack, which by default is one node.
        let spare = voters.len().saturating_sub(1) / 2;
        let needs_a_rack = most_in_one(voters.iter().map(|voter| voter.drive), drives, Domain::Rack) > spare;
        is_uneven |= zones.len() == 1 && lost.is_empty() && needs_a_rack && is_promised(voters.len(), spare, drives, Domain::Rack);
        is_short |= voters.len() < wanted.unwrap_or(spec.voters.len());
    }
    let at_risk = all.iter().filter(|volume| volume.at_risk).count();
    let in_state = |state: VolumeState| all.iter().filter(|volume| volume.state == state).count();
    let mut facts: Facts = [
        ("nodes that are away", format!("{away:?}")),
        ("the number of closed drives", closed.len().to_string()),
        ("closed drives", format!("{closed:?}")),
        ("open volumes", in_state(VolumeState::Open).to_string()),
        ("sealed volumes", in_state(VolumeState::Sealed).to_string()),
        ("volumes at risk", at_risk.to_string()),
        ("groups by spare", format!("{:?}", groups.by_spare)),
    ]
    .map(|(of, is)| (of.to_owned(), is))
    .into();
    // Which slots are damaged is known soon after reads and scrubs met them, and not before.
    if !present.damaged {
        facts.insert("volumes by spare".to_owned(), format!("{:?}", volumes.by_spare));
    }
    let is_unwell = !away.is_empty() || !closed.is_empty() || volumes.lacking || groups.lacking || is_short || is_uneven || at_risk > 0;
    let is_idle = !present.damaged && lost.is_empty() && inspect::chosen(root).is_empty() && clocks_agree(&cluster.machines);
    let is_ahead = inspect::cluster_time_ms(root) > cluster.slowest_wall_ms() + control::root::time::AGREE_MS;
    if is_unwell || (is_idle && !is_ahead && !super::mover::has_weak_volumes(logs)) {
        facts.insert("whether all is well".to_owned(), (!is_unwell).to_string());
    }
    // What rotted there is counted until a read finds it.
    let struck: BTreeSet<DriveId> = harm.marked().map(|(drive, _)| *drive).collect();
    facts.extend(present.open.difference(&struck).map(|drive| (format!("drive {drive}"), held(drives, *drive))));
    Truth { facts, spare: volumes.least().min(groups.least()) }
}

fn clocks_agree(machines: &[Machine]) -> bool {
    let shown = || machines.iter().map(|machine| machine.wall_ms().0);
    shown().max().unwrap_or_default() - shown().min().unwrap_or_default() <= CLOCKS_APART_MS_MAX
}

/// Slots, living shards and their bytes, as people are told them.
pub fn words(slots: u64, shards: u64, bytes: u64) -> String {
    format!("{slots} slots with {shards} shards of {bytes} bytes")
}

/// What a drive has, by its files.
fn held(drives: &Drives, drive: DriveId) -> String {
    let disk = drives.durable(drive);
    let files = slots::files(disk.as_ref()).unwrap_or_default();
    let (mut shards, mut bytes) = (0, 0);
    for (count, length) in files.iter().map(|at| slots::living_bytes(disk.as_ref(), *at)) {
        (shards, bytes) = (shards + count, bytes + length);
    }
    words(files.len() as u64, shards, bytes)
}
