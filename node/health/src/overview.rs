//! The health of a cluster, combined from the reports of all nodes and from the root group.
//!
//! Always holds: the cluster is well only if every required check in `table.rs` has passed. What could not be fetched is recorded as
//! missing, never as a default.

mod audit_checks;
mod backups;
mod capacity;
mod classes;
mod clock_checks;
mod comparisons;
mod copy_checks;
mod counting;
mod diagnosis;
mod disk_checks;
mod drive_checks;
mod drive_list;
mod emptied;
mod gathering;
mod group_checks;
mod growth;
mod items;
mod jobs;
mod json;
mod judging;
mod loss_checks;
mod metrics;
mod node_checks;
mod note_checks;
mod reach;
mod readability;
mod reference;
mod replication;
mod request_checks;
mod setting_checks;
mod slash_checks;
mod space;
mod spares;
mod splits;
mod starting;
mod state_checks;
mod stopping;
mod summary;
mod table;
mod tenant_checks;
mod text;
mod transit_checks;
mod upgrade;
mod volume_checks;
mod voter_checks;

pub use classes::reencoding_line;
pub use drive_list::{DriveCondition, ListedDrive};
pub use metrics::Labels;
pub use reference::{check_codes, check_reference};
pub use stopping::StopMargin;

use crate::missed_restores::MissedRestore;
use crate::survival::Survival;
use crate::tolerance::Layout;
use consensus::ReplicaPlace;
use control::directory::ClusterStanding;
use control::level::{Obstacle, UpgradeStatus};
use control::policy::durability::{Domain, ToleratedLosses};
use control::policy::scheme_choice::Exclusion;
use control::policy::stand_in::{StandIns, lone_short_drive};
use control::{Error, Health};
use node_backup::BackupSummary;
use node_local::facts::NodeFacts;
use node_local::report::{self, NodeReport, ReportAnswer, StoppedReplica};
use node_local::units::size;
use protocol::{ClusterMap, DriveId, GroupId, Lineages, NodeId, ReplicaId, Scheme, SlotIndex, SlotPlace, Volume, VolumeId};
use runtime::rpc::Rpc;
use spares::Spares;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The clients that an operator's command or a node needs to build an overview.
#[derive(Clone)]
pub struct ClusterView {
    /// The map to go by until the root group has answered.
    pub map: ClusterMap,
    pub partitions: Lineages,
    pub rpc: Rpc,
    pub control: control::Client,
    pub groups: consensus::Client,
}

/// A cluster at one moment.
#[derive(Clone, PartialEq, Debug)]
pub struct Overview {
    /// The map with the current drives.
    map: ClusterMap,
    /// Where each node is dialled, as `HOST:PORT`.
    addresses: BTreeMap<NodeId, String>,
    nodes: BTreeMap<NodeId, ReportAnswer>,
    /// The silent nodes that answered, but with no report.
    unreported: BTreeMap<NodeId, report::NoReport>,
    /// The root group's answer, or why there is none.
    root: Result<Root, String>,
    /// `None` if the root group does not answer.
    garbage: Option<repair::GarbageCount>,
    /// `None` unless they were counted.
    objects: Option<capacity::ObjectCount>,
    /// `None` if the root group does not answer.
    links: Option<Vec<node_replication::LinkSummary>>,
    /// `None` below level 9, and if the root group does not answer.
    losses: Option<repair::LossSurvey>,
    /// Empty if the root group does not answer.
    quotas: tenant_checks::QuotaSurvey,
    /// Tables of the root group with a row that could not be decoded.
    undecodable: BTreeSet<String>,
    /// Problems that the caller found.
    added_troubles: Vec<String>,
    /// Partitions that do not answer, while the root group does.
    silent: Vec<GroupId>,
    /// Ignored configuration values, and the nodes that have them.
    not_in_force: BTreeMap<String, BTreeSet<NodeId>>,
}

/// What the root group and its leader say.
#[derive(Clone, PartialEq, Debug)]
struct Root {
    health: Health,
    clock: control::clock::ClockStatus,
    reach: control::Reachability,
    /// The addresses that the nodes agree on, where the map has others.
    unrecorded_addresses: BTreeMap<NodeId, String>,
    standing: ClusterStanding,
    /// Groups whose recovery is not confirmed.
    recovered: Vec<GroupId>,
    missed_restores: Vec<MissedRestore>,
    /// Those that are not confirmed.
    doubts: Vec<control::Doubt>,
    /// Confirmed ones too.
    diverged: Vec<control::DivergedReplica>,
    followers: voter_checks::FollowerSurvey,
    /// What keeps the level from rising, apart from holds: those excuse no failure.
    obstacle: Option<Obstacle>,
    /// `None` at the highest level.
    upgrade: Option<UpgradeStatus>,
    /// What is left to rebuild of each lost or closed drive: volumes (`None`: not counted yet) and replicas.
    leaving: BTreeMap<DriveId, (Option<u64>, usize)>,
    /// Slots that are being rebuilt.
    rebuilding: usize,
    /// Groups with fewer voters than they should have.
    short: usize,
    groups: Spares,
    /// Stopped voters on working drives.
    stopped: BTreeSet<(GroupId, ReplicaId)>,
    /// Voters that count.
    running: BTreeSet<(GroupId, ReplicaId)>,
    volumes: Spares,
    /// The number of damaged slots of each drive.
    damaged: BTreeMap<DriveId, u64>,
    declared_lost: Vec<DriveId>,
    /// Encryption keys that may have objects under a lost store secret.
    keys_of_lost_secrets: Vec<String>,
    /// Encryption keys whose move to the Transit engine, or back, is unfinished.
    moving_keys: Vec<String>,
    /// What the last walk over each encryption key has left behind.
    key_obstacles: Vec<(String, control::KeyObstacle)>,
    /// Locked versions that cannot be decrypted, and that an operator has acknowledged.
    acknowledged_undecryptable: u64,
    /// The rule of each sign-on, by its name.
    session_names: Vec<(String, keys::oidc::SessionNames)>,
    /// The number of volumes that wait for a rebuild, by reason.
    waits: BTreeMap<String, u64>,
    /// There are more volumes than could be counted in time.
    uncounted: bool,
    /// The voters of some group are being replaced, or may differ from those in the root group.
    voters_move: bool,
    layout: Layout,
    growth: growth::Growth,
    classes: classes::ClassSurvey,
    backups: BackupSummary,
    /// The metadata copy is turned off.
    is_copy_off: bool,
    splits: splits::PartitionSurvey,
    settings: control::settings::SettingsTables,
}

/// The drives that can be read now, and what is wrong on them.
#[derive(Default)]
struct Availability {
    drives: BTreeSet<DriveId>,
    without_replicas: BTreeSet<DriveId>,
    stopped: BTreeSet<(GroupId, ReplicaId)>,
    /// Damaged slots, including stray ones.
    damaged: BTreeSet<(DriveId, VolumeId, SlotIndex)>,
    unopenable: BTreeSet<(DriveId, VolumeId, SlotIndex)>,
    /// Drives without space for new slots, and their free bytes.
    full: BTreeMap<DriveId, u64>,
    /// The free and the total bytes of the open drives.
    spaces: Vec<(DriveId, u64, u64)>,
}

impl Availability {
    fn new(map: &ClusterMap, nodes: &BTreeMap<NodeId, ReportAnswer>) -> Availability {
        let mut present = Availability::default();
        for node in &map.nodes {
            if let Some(ReportAnswer::Said(report, _)) = nodes.get(&node.id) {
                let open = report.drives.iter().filter(|drive| drive.closed.is_none());
                present.drives.extend(open.clone().map(|drive| DriveId(drive.drive)));
                present.spaces.extend(open.clone().map(|drive| (DriveId(drive.drive), drive.free_bytes, drive.total_bytes)));
                present.without_replicas.extend(open.filter(|drive| drive.without_replicas).map(|drive| DriveId(drive.drive)));
                for drive in &report.drives {
                    let id = DriveId(drive.drive);
                    present.unopenable.extend(drive.unopenable.iter().map(|(volume, slot)| (id, *volume, *slot)));
                    present.full.extend(drive_checks::is_full(drive).then_some((id, drive.free_bytes)));
                }
                present.damaged.extend(&report.damaged_slots);
                present.stopped.extend(report.stopped_replicas.iter().map(StoppedReplica::id));
            }
        }
        present
    }

    fn readable_slots(&self, volume: &Volume) -> impl Iterator<Item = (SlotIndex, SlotPlace)> {
        let slots = (0..).map(SlotIndex).zip(volume.slots.iter().copied());
        slots.filter(|(slot, place)| {
            let at = (place.drive, volume.id, *slot);
            self.drives.contains(&place.drive) && !self.damaged.contains(&at) && !self.unopenable.contains(&at)
        })
    }

    fn has_log(&self, drive: DriveId) -> bool {
        self.drives.contains(&drive) && !self.without_replicas.contains(&drive)
    }

    fn running(&self, group: GroupId, voters: &[ReplicaPlace]) -> Vec<ReplicaPlace> {
        voters.iter().copied().filter(|voter| self.has_log(voter.drive) && !self.stopped.contains(&(group, voter.replica))).collect()
    }

    /// Where new volumes can go, as a layout without volumes and groups.
    fn layout(&self, map: &ClusterMap, class: Scheme, nodes: &BTreeMap<NodeId, ReportAnswer>, lost: &[DriveId]) -> Layout {
        let exclusion = |drive: DriveId| match self.drives.contains(&drive) && !lost.contains(&drive) {
            true => self.full.get(&drive).map(|free| Exclusion::Full(format!("{} free", size(*free)))),
            false => Some(Exclusion::Drive("offline".to_owned())),
        };
        let unusable = map.nodes.iter().flat_map(|node| &node.drives).filter_map(|drive| Some((drive.id, exclusion(drive.id)?)));
        let mut layout = Layout::new(map.clone(), class, strictest(nodes.values()), unusable.collect());
        let reports = Vec::from_iter(nodes.values().filter_map(ReportAnswer::report));
        layout.single_copy = !reports.is_empty() && reports.iter().all(|report| report.facts.allows_single_copy == Some(true));
        layout.lone_short_drive = lone_short_drive(self.spaces.iter().copied());
        layout
    }
}

/// The stand-in schemes that all of these nodes allow, if they answer. `None` if none does.
fn strictest<'a>(nodes: impl Iterator<Item = &'a ReportAnswer>) -> Option<StandIns> {
    nodes.filter_map(|heard| heard.report()?.stand_ins).max()
}

impl Overview {
    /// Adds a problem that the cluster cannot know of, as one line with its effect and advice.
    pub fn add_trouble(&mut self, line: String) {
        self.added_troubles.push(line);
    }

    /// Records ignored configuration values of `node`.
    pub fn add_not_in_force(&mut self, node: NodeId, said: Vec<String>) {
        for what in said {
            self.not_in_force.entry(what).or_default().insert(node);
        }
    }

    fn report_of(&self, node: NodeId) -> Option<&NodeReport> {
        self.nodes.get(&node)?.report()
    }

    /// Each node that sent a report, the report, and how many milliseconds its clock is ahead.
    fn reports(&self) -> impl Iterator<Item = (NodeId, &NodeReport, i64)> {
        self.nodes.iter().filter_map(|(node, heard)| match heard {
            ReportAnswer::Said(report, ahead) => Some((*node, &**report, *ahead)),
            ReportAnswer::Silent(_) => None,
        })
    }

    /// Each node that sent a report, with the facts in it.
    fn facts(&self) -> impl Iterator<Item = (&NodeId, &NodeFacts)> {
        self.nodes.iter().filter_map(|(node, heard)| Some((node, &heard.report()?.facts)))
    }

    /// Shard bytes in stand-in schemes that are not being re-encoded yet, by the scheme's name.
    fn stand_in_bytes(&self, root: &Root) -> BTreeMap<&str, u64> {
        let (mut sums, class) = (BTreeMap::new(), root.layout.class.to_string());
        let stored = self.reports().flat_map(|(_, report, _)| &report.drives).flat_map(|drive| &drive.shard_bytes_by_scheme);
        for (scheme, bytes) in stored.filter(|(scheme, bytes)| **scheme != class && **bytes > 0) {
            *sums.entry(scheme.as_str()).or_default() += bytes;
        }
        sums.retain(|scheme, _| !scheme.parse().is_ok_and(|scheme| root.classes.accounts_for(scheme)));
        sums
    }

    /// Nodes that do not answer here, or that the root's leader does not hear.
    fn away(&self) -> BTreeSet<NodeId> {
        let silent =
            self.map.nodes.iter().map(|node| node.id).filter(|node| matches!(self.nodes.get(node), Some(ReportAnswer::Silent(_)) | None));
        let suspected = self.root.iter().flat_map(|root| root.health.suspected_nodes.iter().copied());
        // The map omits a silent node whose drives were all declared lost.
        silent.chain(suspected).filter(|node| self.map.node(*node).is_some()).collect()
    }

    /// How far each clock is ahead of the median, in milliseconds.
    fn clocks(&self) -> BTreeMap<NodeId, i64> {
        let mut ahead: Vec<i64> = self.reports().map(|(_, _, ahead)| ahead).collect();
        ahead.sort_unstable();
        let Some(middle) = ahead.get(ahead.len().saturating_sub(1) / 2).copied() else { return BTreeMap::new() };
        self.reports().map(|(node, _, ahead)| (node, ahead.saturating_sub(middle))).collect()
    }

    /// The cluster's measured rebuild rate in bytes a second, and the time left at it if each slot gets the mean size of the whole ones.
    fn rebuilding(&self) -> (u64, Option<Duration>) {
        let speed: u64 = self.reports().map(|(_, report, _)| report.facts.filled_bytes_per_s.unwrap_or(report.rebuilt_bytes_per_s)).sum();
        let drives = || self.reports().flat_map(|(_, report, _)| &report.drives);
        let (slots, bytes) = drives().fold((0, 0), |(slots, bytes), drive| (slots + drive.slots - drive.unread, bytes + drive.shard_bytes));
        let begun = Vec::from_iter(self.facts().flat_map(|(_, facts)| facts.fills.iter().flatten()).map(|(_, bytes)| *bytes));
        let mean = u64::checked_div(bytes, slots).unwrap_or(0);
        let waiting = self.root.as_ref().map_or(0, |root| root.slots_left()).saturating_sub(begun.len() as u64);
        let left = waiting.saturating_mul(mean).saturating_add(begun.iter().map(|bytes| mean.saturating_sub(*bytes)).sum());
        // Nothing shows when slots end that have outgrown the mean.
        let is_known = mean > 0 && (left > 0 || begun.is_empty());
        (speed, left.checked_div(speed).filter(|_| is_known).map(Duration::from_secs))
    }
}

impl Root {
    /// The scheme that new volumes get, or why there is none.
    fn write_scheme(&self) -> Result<Scheme, Error> {
        self.layout.scheme_without(&BTreeSet::new())
    }

    /// What is survived now, by where slots and voters are. Of zones, racks and nodes it claims at most one. `None` unless all was counted.
    fn survival(&self) -> Option<Survival> {
        let widest = self.layout.tolerance().reads;
        let [nodes, racks, zones] = [Domain::Node, Domain::Rack, Domain::Zone].map(|kind| usize::from(widest >= Some(kind)));
        let losses = |drives| ToleratedLosses { drives, nodes, racks, zones };
        let parity = self.layout.class.parity();
        let is_mirror = self.growth.voters == 2 && self.short == 0 && self.groups.lacking == 0;
        let (shards, metadata) = (self.volumes.fewest().unwrap_or(parity).min(parity), if is_mirror { 1 } else { self.groups.fewest()? });
        (!self.uncounted).then(|| Survival::new(losses(shards), losses(metadata), is_mirror))
    }

    /// Counts only voters that run and follow their leader: an open drive is not enough.
    fn add_group(&mut self, group: GroupId, voters: &[ReplicaPlace], present: &Availability) {
        let stopped = voters.iter().filter(|voter| present.has_log(voter.drive) && present.stopped.contains(&(group, voter.replica)));
        let mut there = present.running(group, voters);
        there.retain(|voter| self.followers.lagging.get(&group).is_none_or(|lagging| !lagging.contains(voter)));
        self.groups.add(there.len(), voters.len() / 2 + 1, voters.len());
        self.layout.groups.add(there.iter().map(|voter| voter.drive), voters.len() / 2 + 1);
        self.running.extend(there.iter().map(|voter| (group, voter.replica)));
        self.stopped.extend(stopped.map(|voter| (group, voter.replica)));
    }

    /// Slots that are to be rebuilt, with those that are already under way.
    fn slots_left(&self) -> u64 {
        let leaving: u64 = self.leaving.values().filter_map(|(volumes, _)| *volumes).sum();
        leaving.max(self.rebuilding as u64)
    }
}

#[cfg(test)]
mod tests;
