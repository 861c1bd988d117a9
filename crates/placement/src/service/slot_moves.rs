//! Begins the moves that the last count found: to spread volumes, to drain drives, and to balance them, in this order.
//!
//! Always holds: repair goes first. None of these moves begins while a rebuild waits for a target, they leave half of each target's places
//! free, and one on a volume that comes to need repair is abandoned.

use super::following::StoredCluster;
use super::healing::{CHOSEN_MAX, STEP, WorkKind};
use super::{RootLeader, State};
use crate::policy::domains::drives;
use crate::policy::move_choice::{NextMove, Targets, drain_move, spread_move};
use crate::policy::shard_balance::BalanceMove;
use control::commands::{Command, Reply, unexpected};
use control::messages::movement::{BalanceState, DriveFiles, DriveLoad, Movement};
use control::messages::relocation::VolumeUse;
use control::{Error, Group, MapDrive, Membership, Plan, Work};
use futures::future::try_join_all;
use protocol::{ClassName, DriveId, Epoch, GroupId, ReplicaId, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Most reasons that are given for one drive.
const BLOCKED_MAX: usize = 8;
/// A volume that was sealed for a move is not reopened for this long.
const KEPT_SEALED: Duration = Duration::from_secs(5);

/// Why a slot moves that needs no repair.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MoveReason {
    Spread,
    Drain,
    Balance(BalanceMove),
}

impl MoveReason {
    pub(super) fn next_move(self, cluster: &StoredCluster, class: ClassName, volume: &Volume, targets: &Targets) -> NextMove {
        let map = cluster.class(class).moves();
        let BalanceMove { slot, from, to, .. } = match self {
            MoveReason::Spread => return spread_move(map, &cluster.domains, volume, targets),
            MoveReason::Drain => return drain_move(map, volume, targets),
            MoveReason::Balance(step) => step,
        };
        // The plan may be minutes old, and an earlier step of it may have failed.
        let is_there = volume.slots.get(usize::from(slot.0)).is_some_and(|place| place.drive == from) && !volume.at_risk;
        match is_there && !targets.barred.contains(&to.drive) && cluster.domains.keeps_spread(drives(&volume.slots), from, to.drive) {
            true if targets.busy.contains(&to.drive) => NextMove::Wait,
            true => NextMove::Move(Plan::Move { slot, to, at_risk: false }),
            false => NextMove::Nothing,
        }
    }

    fn is_balance(self) -> bool {
        matches!(self, MoveReason::Balance(_))
    }
}

/// What lay where at the last walk over all volumes.
#[derive(Default)]
pub(super) struct SlotCount {
    /// Of the map; 0 before the first count.
    pub version: u64,
    /// [`SlotMoveState::filled`] when it began.
    pub filled: u64,
    /// The next one is due at the first time if moves have ended, and at the second in any case.
    pub next: Option<(Instant, Instant)>,
    pub drives: BTreeMap<DriveId, DriveCount>,
    /// Living shards in one slot of each volume, in the order of the ids.
    pub sizes: Vec<(VolumeId, u64)>,
    /// The moves that have not begun, the most urgent first.
    pub due: Vec<(VolumeId, MoveReason)>,
    /// The volumes that should move, and for which no drive was found, in the order of the ids.
    pub without_target: Vec<VolumeId>,
    /// Some node removes no stray slots.
    pub keeps_strays: bool,
    /// Why the fill of the drives is unknown.
    pub obstacle: Option<String>,
    /// No balance was planned, because other moves come first.
    pub is_plan_deferred: bool,
}

impl SlotCount {
    /// Living shards in one slot; 0 for a volume that is newer than the count.
    pub(super) fn slot_bytes(&self, volume: VolumeId) -> u64 {
        self.sizes.binary_search_by_key(&volume, |(id, _)| *id).map_or(0, |at| self.sizes[at].1)
    }
}

/// One drive in a [`SlotCount`].
#[derive(Clone, Default)]
pub(super) struct DriveCount {
    pub slots: u64,
    pub shard_bytes: u64,
    /// `shard_bytes` once all moves that have begun are done.
    pub planned_bytes: u64,
    pub files: Option<DriveFiles>,
    pub is_loaded: bool,
    pub replicas: Vec<(GroupId, ReplicaId)>,
    /// Why a slot file stays, according to its node.
    pub kept: Option<String>,
    /// Why slots cannot move away.
    pub blocked: BTreeSet<String>,
}

impl DriveCount {
    pub(super) fn block(&mut self, why: &str) {
        if self.blocked.len() < BLOCKED_MAX {
            self.blocked.insert(why.to_owned());
        }
    }
}

/// The leader's soft state about moves.
#[derive(Default)]
pub(super) struct SlotMoveState {
    pub counted: SlotCount,
    /// The moves that began here, by volume and epoch. Those of a former leader count as repair, unless a drive of theirs is gone.
    begun: BTreeMap<(VolumeId, Epoch), MoveReason>,
    /// The bytes of each work under way that takes a slot to another drive.
    carried: BTreeMap<VolumeId, u64>,
    /// The volumes of works that may have to give way, by attempt. A layout does not change while it is worked on.
    layouts: BTreeMap<u64, (Volume, VolumeUse)>,
    /// Works that brought shards to another drive, and their bytes.
    pub filled: u64,
    moved_bytes: u64,
    /// Why voters cannot leave each drive.
    pub stuck_voters: BTreeMap<DriveId, String>,
    /// Voters are leaving drives that drain. Slots follow afterwards: metadata is small, and all objects depend on it.
    pub are_voters_leaving: bool,
    /// A replacement was begun that the task which carries them out has not seen yet.
    pub has_new_replacement: bool,
}

impl SlotMoveState {
    /// Count a slot at its target from now on, so that the next choice does not overshoot.
    pub(super) fn note_begun(&mut self, volume: &Volume, Plan::Move { slot, to, .. }: Plan) {
        let from = volume.slots[usize::from(slot.0)].drive;
        let bytes = if from == to.drive { 0 } else { self.counted.slot_bytes(volume.id) };
        self.counted.drives.entry(from).and_modify(|count| count.planned_bytes = count.planned_bytes.saturating_sub(bytes));
        self.counted.drives.entry(to.drive).and_modify(|count| count.planned_bytes += bytes);
        self.carried.insert(volume.id, bytes);
        self.begun.remove(&(volume.id, volume.epoch));
    }

    pub(super) fn note_filled(&mut self, volume: VolumeId) {
        let bytes = self.carried.remove(&volume);
        self.filled += u64::from(bytes != Some(0));
        self.moved_bytes += bytes.unwrap_or(0);
    }

    /// The fill of each drive that takes slots, in percent of the cluster's. Empty while that is unknown or zero.
    pub(super) fn fills(&self, cluster: &StoredCluster) -> BTreeMap<DriveId, u64> {
        let sized = cluster.live.drives.values().filter(|drive| drive.takes_shards() && drive.bytes > 0);
        let counted = sized.map(|drive| (drive, self.counted.drives.get(&drive.id).map_or(0.0, |count| count.planned_bytes as f64)));
        let mean = counted.clone().map(|(_, bytes)| bytes).sum::<f64>() / counted.clone().map(|(drive, _)| drive.bytes as f64).sum::<f64>();
        counted.filter(|_| mean > 0.0).map(|(drive, bytes)| (drive.id, (100.0 * bytes / drive.bytes as f64 / mean) as u64)).collect()
    }
}

impl State {
    pub(super) fn is_count_due(&self, cluster: &StoredCluster) -> bool {
        let counted = &self.slot_moves.counted;
        let is_balancing = counted.due.iter().any(|(_, reason)| reason.is_balance()) && !self.slot_moves.begun.is_empty();
        let is_outdated = counted.filled != self.slot_moves.filled && cluster.is_reshaped();
        let is_time = counted.next.is_none_or(|(soon, late)| !is_balancing && now() >= if is_outdated { soon } else { late });
        self.followed_in == self.term && (is_time || counted.version != cluster.live.head.version)
    }

    /// Whether the volume has a slot on a gone drive, last copies, or damage that its drain would not mend.
    fn needs_repair(&self, volume: &Volume, targets: &Targets) -> bool {
        let is_damaged = self.healing.damaged_drives(volume).any(|drive| !targets.shedding.contains(&drive));
        is_damaged || drives(&volume.slots).any(|drive| targets.gone.contains(&drive)) || !self.last_copies.of(volume.id).is_empty()
    }

    /// Whether damage on a draining drive should no longer wait for the drain of `volume`: that has no target, or keeps failing. The drive
    /// itself may be failing, so a rebuild in place only takes turns with the drain.
    pub(super) fn is_drain_stuck(&self, volume: VolumeId) -> bool {
        self.healing.goes_first(volume) == WorkKind::InPlace || self.slot_moves.counted.without_target.binary_search(&volume).is_ok()
    }

    /// Why only repair may move a slot of the volume now.
    pub(super) fn obstacle_to_moving(&self, volume: &Volume, targets: &Targets) -> Option<String> {
        match self.healing.last_failure(volume.id) {
            Some(why) => Some(format!("a move in volume {} failed and will be retried: {why}", volume.id)),
            None => self.needs_repair(volume, targets).then(|| "some of its volumes must be repaired first: see `keepstone status`".into()),
        }
    }

    /// Whether `work` must be abandoned.
    fn gives_way(&self, cluster: &StoredCluster, volume: &Volume, work: &Work, targets: &Targets) -> bool {
        let Plan::Move { slot, to, .. } = work.plan;
        let from = volume.slots[usize::from(slot.0)].drive;
        // The root group would refuse to finish it.
        if cluster.live.drives.get(&to.drive).is_some_and(|drive| if from == to.drive { drive.lost } else { !drive.takes_shards() }) {
            return true;
        }
        if from == to.drive || targets.gone.contains(&from) {
            return false;
        }
        match self.slot_moves.begun.get(&(work.volume, work.epoch)) {
            Some(MoveReason::Balance(_)) if cluster.live.head.balance_paused => true,
            Some(MoveReason::Drain) if !targets.shedding.contains(&from) => true,
            Some(_) => self.needs_repair(volume, targets),
            None => drives(&volume.slots).any(|drive| targets.gone.contains(&drive)) && self.last_copies.of(volume.id).is_empty(),
        }
    }

    /// Why no balance of shards, voters or leaders may begin.
    pub(super) fn obstacle_to_balance(&self, cluster: &StoredCluster, gone: &BTreeSet<DriveId>) -> Option<BalanceState> {
        let (head, counted) = (&cluster.live.head, &self.slot_moves.counted);
        if head.balance_paused {
            return Some(BalanceState::Paused);
        }
        let mut used = cluster.live.drives.values().filter(|drive| drive.state == Membership::In && !gone.contains(&drive.id));
        let why = if counted.keeps_strays {
            "a group was recovered or does not answer, so moved slots would not be freed. See `keepstone status`".to_owned()
        } else if let Some(drive) = used.find(|drive| self.liveness.away_for(drive.node, drive.id).is_some()) {
            format!("{drive} is away")
        } else if counted.version != head.version || head.walked < head.reshaped {
            "the slots are being counted".to_owned()
        } else if self.healing.is_waiting_for_targets() || counted.due.iter().any(|(_, reason)| !reason.is_balance()) {
            "repair, spreading and drains go first".to_owned()
        } else {
            counted.obstacle.clone()?
        };
        Some(BalanceState::Waiting(why))
    }

    /// The due moves that may begin now, one a volume.
    fn next_moves(&self, cluster: &StoredCluster, targets: &Targets) -> Vec<(VolumeId, MoveReason)> {
        if self.healing.is_waiting_for_targets() {
            return Vec::new();
        }
        let (may_balance, mut seen) = (self.obstacle_to_balance(cluster, &targets.gone).is_none(), BTreeSet::new());
        let firsts =
            self.slot_moves.counted.due.iter().copied().filter(|(volume, _)| seen.insert(*volume) && self.healing.is_free(*volume));
        let allowed = firsts.filter(|(_, reason)| match reason {
            MoveReason::Spread => !self.slot_moves.counted.keeps_strays,
            MoveReason::Drain => !self.slot_moves.are_voters_leaving,
            MoveReason::Balance(step) => may_balance && !targets.busy.contains(&step.to.drive),
        });
        allowed.take(CHOSEN_MAX).collect()
    }

    fn load_of(&self, drive: &MapDrive, groups: &[Group], voters: u64) -> DriveLoad {
        let DriveCount { slots, shard_bytes, files, kept, blocked, .. } =
            self.slot_moves.counted.drives.get(&drive.id).cloned().unwrap_or_default();
        let of_files = match files {
            _ if drive.state != Membership::Draining => None,
            None => Some("it does not answer, so its files cannot be checked".to_owned()),
            Some(files) if slots == 0 && files.slots > 0 => kept,
            Some(_) if slots > 0 && self.healing.is_waiting_for_targets() => Some("repair and spreading go first".to_owned()),
            Some(files) => (voters == 0 && files.replicas > 0 && groups.iter().any(|row| row.era > 0))
                .then(|| "replicas from before a group recovery are never deleted".to_owned()),
        };
        let blocked =
            self.slot_moves.stuck_voters.get(&drive.id).cloned().into_iter().chain(of_files).chain(blocked).take(BLOCKED_MAX).collect();
        let (free_bytes, total_bytes) = self.liveness.space(drive.node, drive.id);
        DriveLoad { drive: drive.id, slots, shard_bytes, free_bytes, total_bytes, voters, blocked, files }
    }
}

impl RootLeader {
    /// Abandon the works that are in the way of repair, or no longer wanted.
    pub(super) async fn abandon_lesser_works(&self) -> Result<(), Error> {
        let cluster = self.cluster()?;
        let suspects = self.with_gone(|state, map, gone| {
            let works = &state.healing.works;
            state.slot_moves.begun.retain(|(volume, epoch), _| works.of(*volume).is_some_and(|work| work.epoch == *epoch));
            state.slot_moves.carried.retain(|volume, _| works.of(*volume).is_some());
            state.slot_moves.layouts.retain(|attempt, (volume, _)| works.of(volume.id).is_some_and(|work| work.attempt == *attempt));
            let targets = (cluster.is_seeded() && works.all().len() > 0).then(|| state.targets(map, gone))?;
            let is_suspect = |Work { volume, epoch, plan: Plan::Move { to, .. }, .. }: &Work| {
                state.slot_moves.begun.contains_key(&(*volume, *epoch))
                    || state.healing.is_due(*volume)
                    || targets.barred.contains(&to.drive)
            };
            Some((works.all().copied().filter(is_suspect).collect::<Vec<_>>(), targets))
        })?;
        let Some((works, targets)) = suspects else { return Ok(()) };
        let mut layouts = Vec::new();
        for batch in works.chunks(cluster.batch_size()) {
            layouts.extend(try_join_all(batch.iter().map(|work| self.layout_of(*work))).await?);
        }
        for (work, layout) in works.into_iter().zip(layouts) {
            let Some((volume, used)) = layout else { continue };
            let targets = cluster.class(used.class).targets(&targets, &volume, used);
            if volume.epoch == work.epoch && self.state().gives_way(&cluster, &volume, &work, &targets) {
                self.propose(Command::AbandonWork { volume: volume.id, attempt: work.attempt, seen: Epoch(0) }, now() + STEP).await?;
                tracing::info!(volume = %volume.id, "abandoned a move that is in the way of repair or no longer wanted");
                self.state().healing.note_abandoned(&volume);
            }
        }
        Ok(())
    }

    /// The volume of a work. It is read once.
    async fn layout_of(&self, work: Work) -> Result<Option<(Volume, VolumeUse)>, Error> {
        if let Some(known) = self.state().slot_moves.layouts.get(&work.attempt) {
            return Ok(Some(known.clone()));
        }
        let read = self.read_volume(work.volume).await?;
        self.state().slot_moves.layouts.extend(read.clone().map(|read| (work.attempt, read)));
        Ok(read)
    }

    /// Begin due moves, as far as their targets have capacity. One volume is sealed in a pass, so that writers keep the others.
    pub(super) async fn begin_lesser_moves(&self) -> Result<(), Error> {
        if self.state().slot_moves.counted.due.is_empty() {
            return Ok(());
        }
        let (cluster, mut has_sealed, works_max) = (self.cluster()?, false, self.works_max());
        let mut targets = self.with_gone(|state, map, gone| state.lesser_targets(map, gone))?;
        let (due, places) = {
            let state = self.state();
            (state.next_moves(&cluster, &targets), state.healing.lesser_places(works_max))
        };
        for (nth, (id, reason)) in due.into_iter().take(places).enumerate() {
            let Some((volume, used)) = self.read_volume(id).await? else {
                self.state().slot_moves.counted.due.retain(|(due, _)| *due != id);
                continue;
            };
            let is_open = volume.state != VolumeState::Sealed;
            if nth.is_multiple_of(cluster.batch_size()) {
                targets = self.with_gone(|state, map, gone| state.lesser_targets(map, gone))?;
            }
            let next = {
                let mut state = self.state();
                targets.large_slot = state.large_slot(id);
                let targets = cluster.class(used.class).targets(&targets, &volume, used);
                let next = match state.obstacle_to_moving(&volume, &targets) {
                    Some(_) => NextMove::Nothing,
                    None if is_open && has_sealed => NextMove::Wait,
                    None => reason.next_move(&cluster, used.class, &volume, &targets),
                };
                // A volume may have more slots to drain or to spread.
                if next == NextMove::Nothing || reason.is_balance() && next != NextMove::Wait {
                    state.slot_moves.counted.due.retain(|due| *due != (id, reason));
                }
                next
            };
            let NextMove::Move(plan) = next else { continue };
            has_sealed |= is_open;
            let Some(sealed) = self.seal_for_work(&volume).await? else { continue };
            if self.begin_work(&sealed, plan).await? {
                targets.add_lesser(cluster.moves(), plan);
                let Plan::Move { slot, to, .. } = plan;
                let why = if reason.is_balance() {
                    "balance"
                } else if reason == MoveReason::Drain {
                    "drain"
                } else {
                    "spread"
                };
                tracing::info!(volume = %id, %slot, drive = %to.drive, why, "a slot move was scheduled");
                self.state().slot_moves.begun.insert((id, sealed.epoch), reason);
            }
        }
        Ok(())
    }

    /// The volume, sealed and kept from writers for a moment. `None` if it has changed since it was read.
    pub(super) async fn seal_for_work(&self, volume: &Volume) -> Result<Option<Volume>, Error> {
        if volume.state == VolumeState::Sealed {
            return Ok(Some(volume.clone()));
        }
        self.state().reopening.set_aside(volume.id, now(), KEPT_SEALED);
        match self.propose(Command::SealVolume { volume: volume.id, epoch: volume.epoch }, now() + STEP).await? {
            (revision, Reply::Volume(sealed)) => {
                self.state().volumes.update(revision, sealed.clone());
                runtime::probe::waypoint("placement-sealed-for-work").await;
                Ok(Some(sealed).filter(|sealed| sealed.state == VolumeState::Sealed && sealed.slots == volume.slots))
            }
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// The last count, if it was taken under the present map: a drive that was empty under an earlier one may have been used since.
    pub(super) async fn movement(&self, deadline: Instant) -> Result<Movement, Error> {
        self.read_drives(deadline).await?;
        // The table first, so that a child that becomes active meanwhile is in one of them.
        let (cluster, table, groups) = (self.cluster()?, self.read_table(deadline).await?.table, self.groups_of_root().await?);
        let mut voters = BTreeMap::<DriveId, u64>::new();
        let future = table.open().flat_map(|row| &row.learners).map(|place| place.drive);
        let present = groups.iter().flat_map(|row| BTreeSet::from_iter(row.drives()));
        present.chain(future).for_each(|drive| *voters.entry(drive).or_default() += 1);
        self.with_gone(|state, _, gone| {
            let SlotMoveState { counted, moved_bytes, filled, begun, .. } = &state.slot_moves;
            let (is_current, moves) = (counted.version == cluster.live.head.version, state.healing.works.all().len() as u64);
            let present = cluster.live.drives.values().filter(|drive| is_current && drive.state != Membership::Removed);
            let is_even = counted.due.is_empty() && !counted.is_plan_deferred && begun.is_empty() && counted.filled == *filled;
            let balance =
                state.obstacle_to_balance(&cluster, gone).unwrap_or(if is_even { BalanceState::Even } else { BalanceState::Moving });
            Movement {
                counted: is_current,
                drives: present.map(|drive| state.load_of(drive, &groups, voters.get(&drive.id).copied().unwrap_or(0))).collect(),
                moves,
                moved_bytes: *moved_bytes,
                balance,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::LiveMap;
    use control::testing::{bootstrap, sealed_volume};
    use protocol::{NodeId, SlotIndex, SlotPlace};
    use std::sync::Arc;

    const TO: SlotPlace = SlotPlace { node: NodeId(1), drive: DriveId(65_542) };
    const BALANCE: MoveReason = MoveReason::Balance(BalanceMove { volume: VolumeId(1), slot: SlotIndex(0), from: DriveId(65_536), to: TO });

    fn drive(ordinal: u16) -> DriveId {
        DriveId::at_bootstrap(NodeId(1), ordinal)
    }

    /// A leader of one machine with eight drives, after a count.
    fn leading(draining: &[u16], is_paused: bool) -> (State, Arc<StoredCluster>) {
        let founding = bootstrap(1, 1, 8);
        let mut live = LiveMap::founded(&founding, &[], &[]);
        draining.iter().for_each(|ordinal| live.drives.get_mut(&drive(*ordinal)).unwrap().state = Membership::Draining);
        live.head.balance_paused = is_paused;
        let cluster = Arc::new(StoredCluster::new(founding, live));
        let mut state = State { founded: Some(cluster.clone()), ..State::default() };
        state.liveness.begin_term(&cluster.in_service);
        state.slot_moves.counted.version = cluster.live.head.version;
        (state, cluster)
    }

    #[test]
    fn a_draining_drive_takes_nothing_and_is_gone_only_once_it_stays_away() {
        let (mut state, cluster) = leading(&[0], false);
        let is_gone = |state: &State| state.gone(&cluster, Duration::from_secs(60).into()).contains(&drive(0));
        assert!(!is_gone(&state) && state.unusable(&cluster.bootstrap.map).contains_key(&drive(0)));
        (0..60).for_each(|_| state.liveness.tick(Duration::from_secs(1)));
        assert!(is_gone(&state));
    }

    #[test]
    fn a_move_gives_way_to_repair_to_a_pause_and_to_a_changed_drain() {
        let volume = sealed_volume(1, std::array::from_fn(|slot| drive(slot as u16).0));
        let work =
            Work { volume: volume.id, epoch: volume.epoch, attempt: 1, plan: Plan::Move { slot: SlotIndex(0), to: TO, at_risk: false } };
        for (case, reason, draining, is_paused, gone, gives_way) in [
            ("all is well", Some(BALANCE), None, false, None, false),
            ("paused", Some(BALANCE), None, true, None, true),
            ("a pause stops no drain", Some(MoveReason::Drain), Some(0), true, None, false),
            ("the drain is cancelled", Some(MoveReason::Drain), None, false, None, true),
            ("another slot is gone", Some(MoveReason::Drain), Some(0), false, Some(1), true),
            ("begun by a former leader", None, None, false, Some(1), true),
            ("it has become the repair", Some(BALANCE), None, true, Some(0), false),
            ("its target drains", None, Some(6), false, Some(0), true),
        ] {
            let (mut state, cluster) = leading(draining.as_slice(), is_paused);
            state.slot_moves.begun.extend(reason.map(|reason| ((volume.id, volume.epoch), reason)));
            let targets = state.targets(&cluster.bootstrap.map, &gone.map(drive).into_iter().collect());
            assert_eq!(state.gives_way(&cluster, &volume, &work, &targets), gives_way, "{case}");
        }
    }

    #[test]
    #[cfg(not(madsim))]
    fn balance_waits_for_a_pause_a_recovery_a_drain_and_a_rebuild() {
        use control::messages::movement::Inventory;
        let next = |is_paused, keeps_strays, due: &[MoveReason], is_rebuilding| {
            let (mut state, cluster) = leading(&[], is_paused);
            state.slot_moves.counted.take_inventory(
                &cluster,
                NodeId(1),
                Inventory { keeps_strays, drives: Vec::new() },
                &mut Default::default(),
            );
            state.slot_moves.counted.due = (1..).map(VolumeId).zip(due.iter().copied()).collect();
            state.healing.note_choice(if is_rebuilding { NextMove::Wait } else { NextMove::Nothing });
            Vec::from_iter(state.next_moves(&cluster, &Targets::default()).into_iter().map(|(_, reason)| reason))
        };
        assert_eq!(next(false, false, &[BALANCE], false), [BALANCE]);
        assert_eq!(next(true, false, &[BALANCE], false), []);
        assert_eq!(next(false, true, &[BALANCE], false), []);
        assert_eq!(next(false, false, &[MoveReason::Drain, BALANCE], false), [MoveReason::Drain]);
        assert_eq!(next(false, false, &[MoveReason::Drain, BALANCE], true), []);
    }
}
