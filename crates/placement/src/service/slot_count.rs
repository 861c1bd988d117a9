//! The root leader's count of what lies where. It asks all nodes for the sizes of their slots, and walks over all volumes. On the way it
//! retires volumes, corrects `at_risk` flags, and finds the slots to move for spreading, drains and balance.
//! [`slot_moves`](super::slot_moves) begins those moves.
//!
//! Always holds: a change of the map counts as walked only when every volume, and every work on one, has the flag that this map demands.

use super::following::StoredCluster;
use super::healing::STEP;
use super::slot_moves::{DriveCount, MoveReason, SlotCount};
use super::slot_sizes::SlotSizes;
use super::{RootLeader, State, WORK};
use crate::policy::domains::{Spread, SpreadLimits, drives};
use crate::policy::move_choice::{NextMove, Targets};
use crate::policy::shard_balance::{self, DriveFill, Layouts, SAMPLE_MAX};
use bytes::Bytes;
use control::commands::{Command, Query, Reply, unexpected};
use control::messages::leader::INVENTORY;
use control::messages::movement::{DriveFiles, Inventory};
use control::messages::relocation::VolumeUse;
use control::policy::allocator::mix;
use control::root::volumes::PAGE_MAX;
use control::{Error, MapEdit, Plan, Work};
use futures::{StreamExt, stream};
use protocol::{ClassName, DriveId, NodeId, Scheme, SlotPlace, Volume, VolumeId, VolumeState, wire};
use runtime::jobs::{Job, JobPace};
use runtime::rpc::Class;
use runtime::time::{now, since, sleep};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the leader checks whether a count is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const JOB: &str = "count-slots";
/// The least pause after a count: while slots move or drives drain, and otherwise.
const BUSY_PAUSE: Duration = Duration::from_secs(3);
const IDLE_PAUSE: Duration = Duration::from_secs(60);
/// In a large cluster the pause is this many times as long as the count took: while busy, and otherwise.
const BUSY_REST: u32 = 2;
const IDLE_REST: u32 = 50;
/// Nodes that are asked at a time.
pub(super) const NODES_AT_ONCE: usize = 32;
/// Most volumes that one count queues for spreading and drains.
const DUE_MAX: usize = 1024;
/// Drives that differ by less are even. An operator who has added a drive expects it to fill in a small store too.
const IGNORED_BYTES: u64 = 256 << 20;
const IGNORED_BYTES_RESHAPED: u64 = 64 << 10;

/// Count the slots whenever that is due, while leading.
pub(super) async fn count(root_leader: Arc<RootLeader>, job: Job) {
    let round = async move |(): &mut ()| {
        let (Some(term), Ok(cluster)) = (root_leader.lead(), root_leader.cluster()) else { return Ok(()) };
        if !cluster.is_seeded() || !root_leader.state().is_count_due(&cluster) {
            return Ok(());
        }
        match root_leader.count_slots(&cluster).await {
            Ok(counted) if root_leader.lead() == Some(term) => root_leader.state().slot_moves.counted = counted,
            Ok(_) => {}
            Err(error) => {
                sleep(BUSY_PAUSE).await;
                return Err(error.into());
            }
        }
        Ok(())
    };
    job.repeat(JobPace::every(POLL_INTERVAL), round).await;
}

/// A count that is being taken.
struct Walk<'a> {
    cluster: &'a StoredCluster,
    counted: SlotCount,
    files: SlotSizes,
    works: BTreeMap<VolumeId, Work>,
    limits: BTreeMap<(ClassName, Scheme), SpreadLimits>,
    /// Of the page that is being walked.
    uses: BTreeMap<VolumeId, VolumeUse>,
    /// For each drive, the movable volumes with the lowest of some random numbers.
    samples: BTreeMap<DriveId, BTreeMap<u64, Arc<Volume>>>,
    salt: u64,
    /// Some flag or retirement is still wrong.
    is_doubtful: bool,
}

impl RootLeader {
    async fn count_slots(&self, cluster: &StoredCluster) -> Result<SlotCount, Error> {
        // A volume whose drives were chosen under the previous map is stored before the walk begins.
        drop(self.entering.lock().await);
        let mut files = SlotSizes::default();
        let counted = self.fetch_inventories(cluster, &mut files).await;
        let (salt, Reply::Works(works)) = self.read(Query::Works, now() + STEP).await? else { return Err(unexpected(&Reply::Done)) };
        let mut walk = Walk::new(cluster, counted, files, &works, salt);
        let (begun, head) = (now(), &cluster.live.head);
        self.walk_volumes(&mut walk).await?;
        if head.walked < head.reshaped && !walk.is_doubtful {
            self.propose(Command::EditMap { version: None, edit: MapEdit::Walked { reshaped: head.reshaped } }, now() + STEP).await?;
        }
        let targets = self.with_gone(|state, map, gone| state.targets(map, gone))?;
        let fills = walk.fills(&self.state(), &targets);
        let is_unsettled = walk.is_doubtful || walk.counted.obstacle.is_some() || walk.counted.keeps_strays;
        let mut counted = walk.plan_balance(fills);
        let is_unsettled = is_unsettled || counted.is_plan_deferred;
        let is_draining = cluster.shedding.iter().any(|drive| counted.drives.get(drive).is_some_and(|count| count.slots > 0))
            || cluster.live.drives.values().any(|drive| drive.state == control::Membership::Draining);
        let soon = now() + BUSY_PAUSE.max(since(begun) * BUSY_REST);
        let late = now() + IDLE_PAUSE.max(since(begun) * IDLE_REST);
        counted.next = Some((soon, if is_unsettled && cluster.is_reshaped() || is_draining { soon } else { late }));
        Ok(counted)
    }

    /// A count that has only what the nodes know.
    async fn fetch_inventories(&self, cluster: &StoredCluster, files: &mut SlotSizes) -> SlotCount {
        let mut counted = SlotCount { version: cluster.live.head.version, filled: self.state().slot_moves.filled, ..SlotCount::default() };
        let silent = self.state().liveness.suspected();
        let nodes = cluster.in_service.nodes.iter().filter(|node| !node.drives.is_empty() && !silent.contains_key(&node.id));
        let calls: Vec<_> = nodes.map(|node| self.fetch_inventory(node.id)).collect();
        let mut answers = stream::iter(calls).buffered(NODES_AT_ONCE);
        while let Some((node, inventory)) = answers.next().await {
            counted.take_inventory(cluster, node, inventory, files);
        }
        counted
    }

    /// Empty if the node does not answer.
    async fn fetch_inventory(&self, node: NodeId) -> (NodeId, Inventory) {
        let received = self.rpc.call(node, Class::Control, INVENTORY, 0, Bytes::new(), Vec::new(), now() + WORK * 2).await;
        (node, received.ok().and_then(|received| wire::decode(&received.meta).ok()).unwrap_or_default())
    }

    async fn walk_volumes(&self, walk: &mut Walk<'_>) -> Result<(), Error> {
        let (mut after, mut survived) = (VolumeId(0), BTreeMap::new());
        let (mut targets, mut looked) = (Targets::default(), None);
        loop {
            let query = Query::Volumes { after, max: PAGE_MAX };
            let (_, Reply::Volumes(mut page)) = self.read(query, now() + STEP).await? else { return Err(unexpected(&Reply::Done)) };
            if self.term().is_none() || self.cluster()?.live.head.reshaped != walk.cluster.live.head.reshaped {
                return Err(Error::StaleAttempt);
            }
            let Some(last) = page.last() else { return Ok(()) };
            walk.uses = self.read_uses(after, PAGE_MAX, now() + STEP).await?.uses;
            after = last.id;
            self.rpc.jobs().job(JOB).note_page();
            walk.is_doubtful |=
                !self.retire_volumes(walk.cluster, &walk.counted, &walk.files, &mut survived, &mut page, &mut walk.uses).await?;
            if looked.is_none_or(|at| since(at) >= POLL_INTERVAL) {
                (targets, looked) = (self.with_gone(|state, map, gone| state.targets(map, gone))?, Some(now()));
            }
            for mut volume in page {
                if let Some(at_risk) = walk.correction(&volume) {
                    match self.mark_risk(&volume, at_risk).await? {
                        Some(marked) => volume = marked,
                        None => walk.is_doubtful = true,
                    }
                }
                walk.take(volume, |volume, targets| self.state().obstacle_to_moving(volume, targets), &targets);
            }
        }
    }

    /// `None` if the volume has changed since it was read.
    async fn mark_risk(&self, volume: &Volume, at_risk: bool) -> Result<Option<Volume>, Error> {
        let Some(sealed) = self.seal_for_work(volume).await? else { return Ok(None) };
        match self.propose(Command::MarkRisk { volume: sealed.id, epoch: sealed.epoch, at_risk }, now() + STEP).await {
            Ok((_, Reply::Volume(marked))) => {
                self.look_again();
                self.state().healing.queue(&marked);
                Ok(Some(marked).filter(|marked| marked.at_risk == at_risk))
            }
            Ok((_, other)) => Err(unexpected(&other)),
            Err(Error::Refused(_) | Error::StaleAttempt | Error::NoSuchVolume) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl SlotCount {
    pub(super) fn take_inventory(&mut self, cluster: &StoredCluster, node: NodeId, inventory: Inventory, sizes: &mut SlotSizes) {
        self.keeps_strays |= inventory.keeps_strays;
        for listed in inventory.drives {
            if cluster.live.drives.get(&listed.drive).is_none_or(|drive| drive.node != node) {
                continue;
            }
            sizes.insert(listed.drive, listed.shard_bytes);
            let files = Some(DriveFiles { slots: listed.slot_files, replicas: listed.replicas.len() as u64 });
            let (replicas, kept, is_loaded) = (listed.replicas, listed.kept, !listed.is_loading);
            self.drives.insert(listed.drive, DriveCount { files, replicas, kept, is_loaded, ..DriveCount::default() });
        }
    }
}

impl<'a> Walk<'a> {
    fn new(cluster: &'a StoredCluster, counted: SlotCount, files: SlotSizes, works: &[Work], salt: u64) -> Walk<'a> {
        let works = works.iter().map(|work| (work.volume, *work)).collect();
        let (limits, uses, samples) = Default::default();
        Walk { cluster, counted, files, works, limits, uses, samples, salt, is_doubtful: false }
    }

    fn use_of(&self, volume: &Volume) -> VolumeUse {
        self.uses.get(&volume.id).copied().unwrap_or_default()
    }

    fn spread(&mut self, volume: &Volume, slots: &[SlotPlace]) -> Spread {
        let (class, scheme) = (self.use_of(volume).class, volume.scheme);
        let limits =
            self.limits.entry((class, scheme)).or_insert_with(|| SpreadLimits::new(&self.cluster.class(class).bootstrap.map, scheme));
        limits.judge(&self.cluster.domains, slots)
    }

    /// The layout and the flag that the volume will have after its work, if it has any.
    fn planned(&self, volume: &Volume) -> Option<(Vec<SlotPlace>, bool)> {
        let Plan::Move { slot, to, at_risk } = self.works.get(&volume.id).filter(|work| work.epoch == volume.epoch)?.plan;
        let mut slots = volume.slots.clone();
        *slots.get_mut(usize::from(slot.0))? = to;
        Some((slots, at_risk))
    }

    /// The flag to give the volume, if its own is wrong. Every walk raises flags, because a command of a former leader may apply late.
    fn correction(&mut self, volume: &Volume) -> Option<bool> {
        let head = &self.cluster.live.head;
        let is_wrong = |flag: bool, spread: Spread| if spread == Spread::AtRisk { !flag } else { flag && head.walked < head.reshaped };
        let needs_mark = self.cluster.is_reshaped() && is_wrong(volume.at_risk, self.spread(volume, &volume.slots));
        let Some((slots, at_risk)) = self.planned(volume) else {
            // A new volume is marked by the worst layout that its outage allows. If it got a better one, no move would end the mark.
            let is_needless =
                volume.at_risk && volume.state != VolumeState::Building && self.spread(volume, &volume.slots) != Spread::AtRisk;
            return (needs_mark || is_needless).then_some(!volume.at_risk);
        };
        self.is_doubtful |= needs_mark || is_wrong(at_risk, self.spread(volume, &slots));
        None
    }

    /// Count the volume, and queue or sample it if it may move.
    fn take(&mut self, volume: Volume, obstacle: impl Fn(&Volume, &Targets) -> Option<String>, targets: &Targets) {
        let (cluster, bytes) = (self.cluster, self.files.slot_bytes(&volume));
        self.counted.sizes.push((volume.id, bytes));
        let planned = self.planned(&volume).map(|(slots, _)| slots);
        for (drive, next) in drives(&volume.slots).zip(drives(planned.as_ref().unwrap_or(&volume.slots))) {
            let count = self.counted.drives.entry(drive).or_default();
            (count.slots, count.shard_bytes) = (count.slots + 1, count.shard_bytes + bytes);
            self.counted.drives.entry(next).or_default().planned_bytes += bytes;
        }
        let used = self.use_of(&volume);
        let targets = &*cluster.class(used.class).targets(targets, &volume, used);
        let shed: Vec<DriveId> = drives(&volume.slots).filter(|drive| targets.shedding.contains(drive)).collect();
        let spread = self.spread(&volume, &volume.slots);
        // A volume of a former, weaker scheme stays together. Each further machine that it reached could take its data along.
        let may_scatter =
            used.retired.is_none() && self.limits[&(used.class, volume.scheme)].promised >= cluster.class(used.class).survives;
        let is_uneven = may_scatter && cluster.is_reshaped() && spread == Spread::Uneven;
        let mut obstacle = obstacle(&volume, targets);
        if (is_uneven || !shed.is_empty()) && obstacle.is_none() && self.counted.due.len() < DUE_MAX {
            let reason = if shed.is_empty() { MoveReason::Spread } else { MoveReason::Drain };
            match reason.next_move(cluster, used.class, &volume, targets) {
                NextMove::Nothing if planned.is_none() => {
                    self.counted.without_target.push(volume.id);
                    obstacle = Some(no_drive(volume.scheme));
                }
                _ => self.counted.due.push((volume.id, reason)),
            }
        }
        if let Some(why) = obstacle {
            shed.into_iter().for_each(|drive| self.counted.drives.entry(drive).or_default().block(&why));
        } else if may_scatter && planned.is_none() && bytes > 0 && !volume.at_risk {
            let volume = Arc::new(volume);
            for drive in drives(&volume.slots) {
                let sample = self.samples.entry(drive).or_default();
                let number = mix(volume.id.0 ^ mix(self.salt ^ drive.0));
                if sample.len() < SAMPLE_MAX || sample.last_key_value().is_some_and(|(last, _)| number < *last) {
                    sample.insert(number, volume.clone());
                }
                if sample.len() > SAMPLE_MAX {
                    sample.pop_last();
                }
            }
        }
    }

    /// The drives that take part in the balance, by media. A balance leaves a tenth of each free.
    fn fills(&mut self, state: &State, targets: &Targets) -> Vec<Vec<DriveFill>> {
        let mut by_media: BTreeMap<&str, Vec<DriveFill>> = BTreeMap::new();
        for drive in self.cluster.live.drives.values().filter(|drive| drive.takes_shards() && !targets.gone.contains(&drive.id)) {
            let Some(count) = self.counted.drives.get(&drive.id).filter(|count| count.is_loaded && drive.bytes > 0) else {
                self.counted.obstacle = Some(format!("{drive} has not reported its slots"));
                return Vec::new();
            };
            let (free, total) = state.liveness.space(drive.node, drive.id);
            let room_bytes = free.saturating_sub(total / 10 + count.planned_bytes.saturating_sub(count.shard_bytes));
            by_media.entry(&drive.media).or_default().push(DriveFill {
                place: SlotPlace { node: drive.node, drive: drive.id },
                shard_bytes: count.planned_bytes,
                size: drive.bytes.saturating_mul(drive.weight.into()).max(1),
                room_bytes: if targets.barred.contains(&drive.id) { 0 } else { room_bytes },
                sample: self.samples.get(&drive.id).into_iter().flatten().map(|(_, volume)| volume.id).collect(),
            });
        }
        by_media.into_values().collect()
    }

    fn plan_balance(self, fills: Vec<Vec<DriveFill>>) -> SlotCount {
        let Walk { cluster, mut counted, samples, .. } = self;
        counted.due.sort_by_key(|(_, reason)| *reason == MoveReason::Drain);
        // Volumes that are moving are in no sample. A plan without them would take slots from the wrong drives.
        if counted.drives.values().any(|count| count.planned_bytes != count.shard_bytes) || !counted.due.is_empty() {
            counted.is_plan_deferred = true;
            return counted;
        }
        let sampled = samples.into_values().flat_map(BTreeMap::into_values);
        // A volume is in the samples of several drives.
        let mut layouts: Layouts =
            sampled.filter_map(Arc::into_inner).map(|volume| (volume.id, (counted.slot_bytes(volume.id), volume.slots))).collect();
        let ignored_bytes = if cluster.is_reshaped() { IGNORED_BYTES_RESHAPED } else { IGNORED_BYTES };
        let moves = fills.into_iter().flat_map(|fills| shard_balance::plan(&cluster.domains, fills, &mut layouts, ignored_bytes));
        counted.due.extend(moves.map(|step| (step.volume, MoveReason::Balance(step))));
        counted
    }
}

fn no_drive(scheme: Scheme) -> String {
    format!(
        "no drive can take a slot of a volume of {scheme}: it needs the media of its class, 5% free space and no slot of that volume, \
         and must keep the volume as safe as it is. Bring a drive back, make room, or add one"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::LiveMap;
    use control::testing::{bootstrap, sealed_volume};
    use protocol::SlotIndex;

    #[test]
    fn a_volume_from_before_the_zones_is_marked_and_a_work_with_an_old_flag_holds_the_walk() {
        let founding = bootstrap(3, 1, 7);
        let mut live = LiveMap::founded(&founding, &[], &[]);
        live.head.reshaped = 1;
        let old = sealed_volume(1, std::array::from_fn(|slot| founding.map.nodes[0].drives[slot].id.0));
        let cluster = &StoredCluster::new(founding, live);
        let walk = |volume: &Volume, works: &[Work]| {
            let mut walk = Walk::new(cluster, SlotCount::default(), SlotSizes::default(), works, 0);
            (walk.correction(volume), walk.is_doubtful)
        };
        let marked = Volume { at_risk: true, ..old.clone() };
        let work = |at_risk| Work {
            volume: old.id,
            epoch: old.epoch,
            attempt: 1,
            plan: Plan::Move { slot: SlotIndex(0), to: old.slots[0], at_risk },
        };
        assert_eq!([walk(&old, &[]), walk(&marked, &[])], [(Some(true), false), (None, false)]);
        assert_eq!([walk(&old, &[work(true)]), walk(&marked, &[work(false)])], [(None, true); 2]);
        assert_eq!(walk(&marked, &[work(true)]), (None, false));
    }

    #[test]
    fn a_well_spread_volume_loses_its_mark_without_a_change_of_the_map() {
        let founding = bootstrap(3, 1, 2);
        let spread = sealed_volume(1, std::array::from_fn(|slot| founding.map.nodes[slot / 2].drives[slot % 2].id.0));
        let live = LiveMap::founded(&founding, &[], &[]);
        let cluster = &StoredCluster::new(founding, live);
        let mut walk = Walk::new(cluster, SlotCount::default(), SlotSizes::default(), &[], 0);
        assert_eq!([false, true].map(|at_risk| walk.correction(&Volume { at_risk, ..spread.clone() })), [None, Some(false)]);
    }

    #[test]
    fn a_drain_is_stuck_for_a_volume_without_a_target() {
        let are_stuck = [6, 7].map(|drives| {
            let founding = bootstrap(1, 1, drives);
            let volume = sealed_volume(1, std::array::from_fn(|slot| founding.map.nodes[0].drives[slot].id.0));
            let targets = Targets { shedding: [volume.slots[0].drive].into(), ..Targets::default() };
            let live = LiveMap::founded(&founding, &[], &[]);
            let cluster = &StoredCluster::new(founding, live);
            let mut walk = Walk::new(cluster, SlotCount::default(), SlotSizes::default(), &[], 0);
            walk.take(volume.clone(), |_, _| None, &targets);
            let mut state = crate::service::State::default();
            state.slot_moves.counted = walk.counted;
            state.is_drain_stuck(volume.id)
        });
        assert_eq!(are_stuck, [true, false]);
    }

    #[test]
    fn a_volume_that_cannot_keep_the_promise_is_neither_spread_nor_balanced() {
        let founding = bootstrap(3, 1, 6);
        let mut live = LiveMap::founded(&founding, &[], &[]);
        live.head.reshaped = 1;
        let old = sealed_volume(1, std::array::from_fn(|slot| founding.map.nodes[slot / 3].drives[slot].id.0));
        let cluster = &StoredCluster::new(founding, live);
        let moves = ["rs(3,3)", "rs(5,1)"].map(|scheme| {
            let mut walk = Walk::new(cluster, SlotCount::default(), SlotSizes::default(), &[], 0);
            walk.files.insert(old.slots[0].drive, vec![(old.id, 1)]);
            walk.take(Volume { scheme: scheme.parse().unwrap(), ..old.clone() }, |_, _| None, &Targets::default());
            (walk.counted.due.len(), walk.samples.len())
        });
        assert_eq!(moves, [(1, 6), (0, 0)]);
    }
}
