//! The health of a cluster, combined from the reports of all nodes and from the root group.
//!
//! Always holds: the cluster is well only if no problem is listed, and each problem comes with advice. A part that does not answer is a
//! problem too, and hides no other.

mod backups;
mod capacity;
mod classes;
mod comparisons;
mod counting;
mod drive_list;
mod growth;
mod jobs;
mod json;
mod metrics;
mod reach;
mod replication;
mod spares;
mod splits;
mod stopping;
mod text;
mod trouble;

pub use classes::reencoding_line;
pub use drive_list::{DriveCondition, ListedDrive};
pub(crate) use metrics::Labels;
pub use stopping::StopMargin;
pub use text::{lasting, size};

use crate::backup::{BackupList, BackupSummary};
use crate::health::missed_restores::MissedRestore;
use crate::health::partition_list::unlisted_owners;
use crate::health::report::{self, LostObject, Report, ReportAnswer, StoppedReplica};
use crate::health::survival::Survival;
use crate::health::tolerance::Layout;
use consensus::ReplicaPlace;
use futures::future::try_join_all;
use placement::directory::ClusterStanding;
use placement::durability::{Domain, ToleratedLosses};
use placement::level::{LEVEL, Obstacle};
use placement::scheme_choice::Exclusion;
use placement::stand_in::StandIns;
use placement::{Error, Health};
use protocol::{ClusterMap, DriveId, DriveState, GroupId, NodeId, ReplicaId, Scheme, SlotIndex, VolumeId};
use runtime::rpc::Rpc;
use runtime::time::{Instant, now};
use spares::Spares;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest wait for the partitions. It leaves time for an election.
const DELETED_WAIT: Duration = Duration::from_secs(3);
/// The most entries read from a partition's garbage queue. A longer queue is reported as "or more".
const DELETED_MAX: u32 = 256;
/// With more nodes than this, some node is often away. Those that the root leader suspects then get only a short wait.
const FEW_NODES_MAX: usize = 64;
const SUSPECT_WAIT: Duration = Duration::from_millis(500);
/// Drives that the root leader is asked about at a time.
const DRIVES_AT_ONCE: usize = 256;

/// The clients that an operator's command or a node needs to build an overview.
#[derive(Clone)]
pub struct ClusterView {
    /// The map to go by until the root group has answered.
    pub map: ClusterMap,
    pub partitions: Vec<GroupId>,
    pub rpc: Rpc,
    pub placement: placement::Client,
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
    addenda: report::Addenda,
    /// The root group's answer, or why there is none.
    root: Result<Root, String>,
    /// `None` if some partition does not answer.
    deleted: Option<PendingGarbage>,
    /// `None` unless they were counted.
    objects: Option<capacity::ObjectCount>,
    /// `None` if the root group does not answer.
    links: Option<Vec<crate::replication::LinkSummary>>,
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
    reach: placement::Reachability,
    standing: ClusterStanding,
    /// Groups whose recovery is not confirmed. Empty below level 4, where none can be: an upgrade must not wait for that.
    recovered: Vec<GroupId>,
    missed_restores: Vec<MissedRestore>,
    /// What keeps the level from rising.
    obstacle: Option<Obstacle>,
    /// What is left to rebuild of each lost or closed drive: volumes (`None`: not counted yet) and replicas.
    leaving: BTreeMap<DriveId, (Option<u64>, usize)>,
    /// Slots that are being rebuilt.
    rebuilding: usize,
    /// Groups with fewer voters than they should have.
    short: usize,
    groups: Spares,
    /// Stopped voters on working drives.
    stopped: BTreeSet<(GroupId, ReplicaId)>,
    /// Voters that run.
    running: BTreeSet<(GroupId, ReplicaId)>,
    volumes: Spares,
    /// The number of damaged slots of each drive.
    damaged: BTreeMap<DriveId, u64>,
    declared_lost: Vec<DriveId>,
    /// Encryption keys that may have objects under a lost store secret.
    keys_of_lost_secrets: Vec<String>,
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
    splits: splits::PartitionSurvey,
}

/// Deleted objects whose space is not reclaimed yet.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct PendingGarbage {
    /// Object bytes, without parity.
    bytes: u64,
    more: bool,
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
}

impl ClusterView {
    /// Builds an overview from the layouts of all volumes. It may overrun `deadline` by a few seconds.
    #[runtime::boxed]
    pub async fn overview(&self, deadline: Instant) -> Overview {
        self.look(None, deadline).await
    }

    /// The same overview without fetching the volumes: the root leader counts them. [`Overview::ok_to_stop`] can then judge only the
    /// nodes `stopping`, and refuses others.
    #[runtime::boxed]
    pub async fn brief_overview(&self, stopping: &[NodeId], deadline: Instant) -> Overview {
        self.look(Some(stopping), deadline).await
    }

    async fn look(&self, stopping: Option<&[NodeId]>, deadline: Instant) -> Overview {
        let (mut nodes, mut addenda) = self.ask_nodes(deadline).await;
        self.await_comparisons(&mut nodes, &mut addenda, deadline).await;
        let (mut map, root) = match self.root(&mut nodes, &mut addenda, stopping, deadline).await {
            Ok((map, root)) => (map, Ok(root)),
            Err(error) => (self.last_map(), Err(error.to_string())),
        };
        map.nodes.iter_mut().for_each(|node| node.drives.retain(|drive| drive.state == DriveState::In));
        // Only the root group knows where the partitions are. They get their own time limit, even if it used up the deadline.
        let (deleted, silent) = if root.is_ok() { self.deleted(now() + DELETED_WAIT).await } else { (None, Vec::new()) };
        let links = if root.is_ok() { self.links(now() + DELETED_WAIT).await } else { None };
        let mut overview = Overview {
            addresses: self.addresses(&map),
            map,
            nodes,
            addenda,
            root,
            deleted,
            objects: None,
            links,
            added_troubles: Vec::new(),
            silent,
            not_in_force: BTreeMap::new(),
        };
        let said: Vec<(NodeId, Vec<String>)> = overview.reports().map(|(node, report, _)| (node, report.not_in_force.clone())).collect();
        said.into_iter().for_each(|(node, said)| overview.add_not_in_force(node, said));
        overview
    }

    /// A warning if some volumes or groups survive no further loss. They are counted as for an overview.
    pub(crate) async fn spare_warning(&self, deadline: Instant) -> Result<Option<String>, Error> {
        let (mut nodes, mut addenda) = self.ask_nodes(deadline).await;
        let (_, root) = self.root(&mut nodes, &mut addenda, Some(&[]), deadline).await?;
        match spares::warning(&root.volumes, &root.groups, root.uncounted) {
            None if root.uncounted => Err(Error::Unavailable("the volumes could not all be counted in time".into())),
            warning => Ok(warning),
        }
    }

    fn last_map(&self) -> ClusterMap {
        self.placement.known_map().map_or_else(|| self.map.clone(), |live| self.in_service(&live))
    }

    /// A founder may have its address only in the cluster file.
    fn in_service(&self, live: &placement::LiveMap) -> ClusterMap {
        let mut map = live.in_service();
        for node in map.nodes.iter_mut().filter(|node| live.nodes[&node.id].address.is_none()) {
            node.address = self.map.node(node.id).map_or(node.address, |known| known.address);
        }
        map
    }

    async fn ask_nodes(&self, deadline: Instant) -> (BTreeMap<NodeId, ReportAnswer>, report::Addenda) {
        let all: Vec<NodeId> = self.last_map().nodes.iter().map(|node| node.id).collect();
        let soon = || deadline.min(now() + SUSPECT_WAIT);
        let health =
            if all.len() > runtime::shrinkable("many-nodes", FEW_NODES_MAX, 1) { self.placement.health(soon()).await.ok() } else { None };
        let (suspects, others): (Vec<NodeId>, Vec<NodeId>) =
            all.into_iter().partition(|node| health.as_ref().is_some_and(|health| health.suspected_nodes.contains(node)));
        let (suspects, others) =
            futures::join!(report::ask_with_addenda(&self.rpc, &suspects, soon()), report::ask_with_addenda(&self.rpc, &others, deadline));
        (suspects.0.into_iter().chain(others.0).collect(), suspects.1.into_iter().chain(others.1).collect())
    }

    async fn root(
        &self,
        nodes: &mut BTreeMap<NodeId, ReportAnswer>,
        addenda: &mut report::Addenda,
        stopping: Option<&[NodeId]>,
        deadline: Instant,
    ) -> Result<(ClusterMap, Root), Error> {
        let mut health = self.placement.health(deadline).await?;
        let live = self.placement.live_map_now(deadline).await?;
        let mut map = self.in_service(&live);
        nodes.retain(|node, _| map.node(*node).is_some());
        let joined: Vec<NodeId> = live.members().map(|node| node.id).filter(|node| !nodes.contains_key(node)).collect();
        let (answers, their_addenda) = report::ask_with_addenda(&self.rpc, &joined, deadline).await;
        nodes.extend(answers);
        addenda.extend(their_addenda);
        let mut reach = self.placement.reachability(deadline).await?;
        reach::discount_one_way_nodes(&mut reach, nodes);
        let lost = self.placement.lost_drives(deadline).await?;
        let growth = growth::Growth::new(&live);
        let present = Availability::new(&map, nodes, &health, &lost);
        let layout = present.layout(&map, live.head.class.scheme, nodes, &lost).writing_to(&live);
        let is_silent = |node: NodeId| !matches!(nodes.get(&node), Some(ReportAnswer::Said(..)));
        let is_given_up = |node: &protocol::Node| {
            is_silent(node.id) && !node.drives.is_empty() && node.drives.iter().all(|drive| lost.contains(&drive.id))
        };
        map.nodes.retain(|node| !is_given_up(node));
        let (groups, table) = self.learn_groups(stopping != Some(&[]), deadline).await?;
        // A drive that was declared lost or removed is not expected back.
        health.closed_drives.retain(|(drive, _)| !lost.contains(drive) && !growth::is_removed(&live, *drive));
        let away = health.closed_drives.iter().map(|(drive, _)| *drive);
        let is_of_member = |drive: &DriveId| live.drives.get(drive).is_none_or(|drive| !live.nodes[&drive.node].removed);
        let leaving = self.leaving(lost.iter().copied().filter(is_of_member).chain(away).collect(), &groups, deadline).await?;
        let rebuilding = self.placement.rebuilds(deadline).await?.len();
        let standing = self.placement.standing(deadline).await?;
        let obstacle = if standing.level < LEVEL { self.placement.level_obstacle(deadline).await? } else { None };
        let can_confirm = standing.level >= placement::level::LEVEL_4;
        let directory = self.placement.directory(deadline).await?;
        let mut root = Root {
            missed_restores: MissedRestore::unconfirmed(&directory),
            recovered: if can_confirm { self.placement.unconfirmed_recoveries(deadline).await? } else { Vec::new() },
            standing,
            obstacle,
            health,
            reach,
            leaving,
            rebuilding,
            short: groups.iter().filter(|group| group.is_short()).count(),
            groups: Spares::default(),
            stopped: BTreeSet::new(),
            running: BTreeSet::new(),
            volumes: Spares::default(),
            damaged: BTreeMap::new(),
            declared_lost: lost.clone(),
            keys_of_lost_secrets: directory.keys_of_lost_secrets(),
            waits: BTreeMap::new(),
            uncounted: false,
            voters_move: groups.iter().any(|group| group.replacing.is_some() || group.doubtful),
            layout,
            growth: growth.with_groups(&live, &groups, obstacle),
            classes: classes::ClassSurvey::fetch(&self.placement, &live, deadline).await?,
            backups: BackupSummary::default(),
            splits: self.survey_partitions(&groups, &table, nodes, deadline).await?,
        };
        groups.iter().for_each(|group| root.add_group(group.group, &group.voters, &present));
        unlisted_owners(&groups, &table).iter().for_each(|row| root.add_group(row.child, &row.learners, &present));
        let unreliable =
            stopping.map(|stopping| stopping::unreliable_drives(&map, nodes, addenda, &[stopping, &root.health.suspected_nodes].concat()));
        root.uncounted = !self.count_volumes(&present, unreliable, &mut root, deadline).await?;
        root.backups = BackupList::fetch(&self.placement, &self.groups, &self.partitions, now() + DELETED_WAIT).await?.summary;
        Ok((map, root))
    }

    /// [`Root::leaving`] for these drives.
    async fn leaving(
        &self,
        drives: Vec<DriveId>,
        groups: &[placement::Group],
        deadline: Instant,
    ) -> Result<BTreeMap<DriveId, (Option<u64>, usize)>, Error> {
        let mut volumes = Vec::new();
        for batch in drives.chunks(DRIVES_AT_ONCE) {
            volumes.extend(try_join_all(batch.iter().map(|drive| self.placement.left_on(*drive, deadline))).await?);
        }
        let replicas = |drive| groups.iter().filter(|group| group.voters.iter().any(|voter| voter.drive == drive)).count();
        let left = drives.into_iter().zip(volumes).map(|(drive, volumes)| (drive, (volumes, replicas(drive))));
        Ok(left.filter(|(_, left)| *left != (Some(0), 0)).collect())
    }

    /// The pending garbage of all partitions, and the partitions that do not answer.
    async fn deleted(&self, deadline: Instant) -> (Option<PendingGarbage>, Vec<GroupId>) {
        let walks = metadata::Walks::new(self.groups.clone());
        let ask = |visit: metadata::Visit| async move { visit.walks.garbage(visit.partition, None, DELETED_MAX, deadline).await };
        let outcomes = metadata::Partitions::new(&walks, &self.partitions).cover(ask).await;
        let (mut deleted, mut silent) = (PendingGarbage::default(), Vec::new());
        for outcome in outcomes {
            let Ok(queued) = outcome.result else {
                silent.push(outcome.partition);
                continue;
            };
            deleted.more |= queued.len() >= DELETED_MAX as usize || queued.iter().any(|entry| entry.more);
            deleted.bytes += queued.iter().flat_map(|entry| &entry.blobs).map(|blob| u64::from(blob.bytes)).sum::<u64>();
        }
        (silent.is_empty().then_some(deleted), silent)
    }
}

impl Availability {
    fn new(map: &ClusterMap, nodes: &BTreeMap<NodeId, ReportAnswer>, health: &Health, lost: &[DriveId]) -> Availability {
        let mut present = Availability::default();
        for node in &map.nodes {
            match nodes.get(&node.id) {
                Some(ReportAnswer::Said(report, _)) => {
                    let open = report.drives.iter().filter(|drive| drive.closed.is_none());
                    present.drives.extend(open.clone().map(|drive| DriveId(drive.drive)));
                    present.without_replicas.extend(open.filter(|drive| drive.without_replicas).map(|drive| DriveId(drive.drive)));
                    for drive in &report.drives {
                        let id = DriveId(drive.drive);
                        present.unopenable.extend(drive.unopenable.iter().map(|(volume, slot)| (id, *volume, *slot)));
                        present.full.extend(trouble::is_full(drive).then_some((id, drive.free_bytes)));
                    }
                    present.damaged.extend(&report.damaged_slots);
                    present.stopped.extend(report.stopped_replicas.iter().map(StoppedReplica::id));
                }
                // Fall back on what the root group's leader knows from heartbeats.
                Some(ReportAnswer::Older) => {
                    let is_away = |drive: DriveId| lost.contains(&drive) || health.closed_drives.iter().any(|(closed, _)| *closed == drive);
                    present.drives.extend(node.drives.iter().map(|drive| drive.id).filter(|drive| !is_away(*drive)));
                }
                Some(ReportAnswer::Silent(_)) | None => {}
            }
        }
        present
    }

    /// Where new volumes can go, as a layout without volumes and groups.
    fn layout(&self, map: &ClusterMap, class: Scheme, nodes: &BTreeMap<NodeId, ReportAnswer>, lost: &[DriveId]) -> Layout {
        let exclusion = |drive: DriveId| match self.drives.contains(&drive) && !lost.contains(&drive) {
            true => self.full.get(&drive).map(|free| Exclusion::Full(format!("{} free", text::size(*free)))),
            false => Some(Exclusion::Drive("offline".to_owned())),
        };
        let unusable = map.nodes.iter().flat_map(|node| &node.drives).filter_map(|drive| Some((drive.id, exclusion(drive.id)?)));
        Layout::new(map.clone(), class, strictest(nodes.values()), unusable.collect())
    }
}

/// The stand-in schemes that all of these nodes allow, if they answer. `None` if one runs a release without them.
fn strictest<'a>(nodes: impl Iterator<Item = &'a ReportAnswer>) -> Option<StandIns> {
    let settings = nodes.filter_map(|heard| match heard {
        ReportAnswer::Said(report, _) => Some(report.stand_ins),
        ReportAnswer::Older => Some(None),
        ReportAnswer::Silent(_) => None,
    });
    settings.reduce(|a, b| Some(a?.max(b?))).flatten()
}

impl Overview {
    /// Nothing is missing, away, or being rebuilt.
    pub fn is_well(&self) -> bool {
        self.troubles().is_empty()
    }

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

    /// Each node that sent a report, the report, and how many milliseconds its clock is ahead.
    fn reports(&self) -> impl Iterator<Item = (NodeId, &Report, i64)> {
        self.nodes.iter().filter_map(|(node, heard)| match heard {
            ReportAnswer::Said(report, ahead) => Some((*node, &**report, *ahead)),
            ReportAnswer::Older | ReportAnswer::Silent(_) => None,
        })
    }

    /// Objects that cannot be read: how many, as far as is known, and some of them. Several nodes may have found the same ones.
    fn lost(&self) -> (u64, BTreeSet<&LostObject>) {
        let (mut numbers, mut some): (BTreeMap<u64, u64>, BTreeSet<&LostObject>) = Default::default();
        for lost in self.reports().flat_map(|(_, report, _)| &report.lost) {
            let most = numbers.entry(lost.partition).or_default();
            *most = lost.objects.max(*most);
            some.extend(&lost.some);
        }
        (numbers.values().sum(), some)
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
        let silent = self.nodes.iter().filter(|(_, heard)| matches!(heard, ReportAnswer::Silent(_))).map(|(node, _)| *node);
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

    /// The cluster's rebuild rate in bytes a second, and the estimated time left.
    fn rebuilding(&self) -> (u64, Option<Duration>) {
        let speed: u64 = self.reports().map(|(_, report, _)| report.rebuilt_bytes_per_s).sum();
        let drives = || self.reports().flat_map(|(_, report, _)| &report.drives);
        let (slots, bytes) = drives().fold((0, 0), |(slots, bytes), drive| (slots + drive.slots - drive.unread, bytes + drive.shard_bytes));
        let left = self.root.as_ref().map_or(0, |root| root.slots_left());
        let lasts = (speed > 0 && slots > 0).then(|| Duration::from_secs_f64(left as f64 * (bytes as f64 / slots as f64) / speed as f64));
        (speed, lasts)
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

    /// Counts only running voters: an open drive is not enough.
    fn add_group(&mut self, group: GroupId, voters: &[ReplicaPlace], present: &Availability) {
        let has_log = |drive: &DriveId| present.drives.contains(drive) && !present.without_replicas.contains(drive);
        let (stopped, there): (Vec<&ReplicaPlace>, Vec<&ReplicaPlace>) =
            voters.iter().filter(|voter| has_log(&voter.drive)).partition(|voter| present.stopped.contains(&(group, voter.replica)));
        self.groups.add(there.len(), voters.len() / 2 + 1, voters.len());
        self.layout.groups.add(there.iter().map(|voter| voter.drive), voters.len() / 2 + 1);
        self.running.extend(there.iter().map(|voter| (group, voter.replica)));
        self.stopped.extend(stopped.into_iter().map(|voter| (group, voter.replica)));
    }

    /// Slots that are to be rebuilt, with those that are already under way.
    fn slots_left(&self) -> u64 {
        let leaving: u64 = self.leaving.values().filter_map(|(volumes, _)| *volumes).sum();
        leaving.max(self.rebuilding as u64)
    }
}

#[cfg(test)]
mod tests;
