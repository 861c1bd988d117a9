//! Schedules the rebuild of slots that are damaged or whose drives are gone. The root leader chooses a target drive and records the work.
//! The target's node carries it out (crate `repair`). The next leader continues from the rows.
//!
//! Due volumes are derived from the volume rows, and queued only in memory. A volume that cannot be rebuilt blocks no other:
//! it is retried with exponential backoff.

mod batch;
mod priority;
pub(super) mod reads;
mod survey;
pub(super) mod work_list;

use super::{RootLeader, State};
use crate::policy::move_choice::Targets;
use control::Error;
use control::commands::{Command, Query, Reply, unexpected};
use control::messages::garbage_holds::ReadReport;
use control::messages::leader::FillFailure;
use control::rows::{NewDrive, Plan, Work};
use protocol::limits::{HEARTBEAT, LARGE_SLOT_BYTES_MAX, SUSPECT_AFTER, left_by_rebuilding};
use protocol::{ClusterMap, DriveId, Epoch, NodeId, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use reads::READS_MAX;
use runtime::jobs::{Job, JobPace};
use runtime::time::{Backoff, Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use survey::Survey;
use work_list::{WorkList, target};

/// Interval between scheduling passes. The end of a fill brings the next one forward, if due volumes are waiting.
const PASS_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for the root group.
pub(crate) const STEP: Duration = Duration::from_secs(5);
/// Work is abandoned when its target has been away for this long.
const TARGET_PATIENCE: Duration = Duration::from_secs(60);
/// Damaged slots of a node that are known at a time.
const DAMAGED_MAX: usize = 256;
/// Shortest interval between two seals for damaged slots. A gateway may need this long to find another volume, so sealing all at once would
/// leave writers with none. The volumes can be reopened after the rebuild.
const SEAL_EVERY: Duration = Duration::from_secs(5);
/// Most volumes in one turn of a kind of work.
pub(crate) const CHOSEN_MAX: usize = 64;
/// Most volumes that are remembered as blocked, or as written off.
const REMEMBERED_MAX: usize = 1024;
/// A drain, spread or balance begins a move onto a node only while it has fewer works than half of this. Repair has no limit for a node,
/// which itself begins no more fills than its memory admits.
pub const COMING_TO_NODE_MAX: usize = 8;
/// The pauses after failed rebuilds of one volume.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_hours(1));
/// A drive that could not be filled is given nothing else for this long.
const DRIVE_PAUSE: Duration = Duration::from_secs(60);

/// The kinds of work that compete for a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WorkKind {
    LastCopies,
    Move,
    InPlace,
}

/// The leader's soft state about rebuilds.
#[derive(Default)]
pub(crate) struct RebuildState {
    /// All work, as it was last read.
    pub(super) works: WorkList,
    /// When this leader first read the work rows.
    pub(super) since: Option<Instant>,
    /// Each node's last request for work, with the age of its oldest read. A node that never asks runs an older build and would never do
    /// the work.
    repairers: BTreeMap<NodeId, RepairerReport>,
    /// Each node's last report of its reads, and when it came.
    read_reports: BTreeMap<NodeId, (Instant, ReadReport)>,
    /// The backoff of each volume after a failed rebuild.
    pauses: BTreeMap<VolumeId, VolumeBackoff>,
    /// Drives that could not be filled, and until when they are left alone.
    refused: BTreeMap<DriveId, Instant>,
    /// Volumes with too few slots that no object needs, each with the epoch at which that was found.
    pub written_off: BTreeMap<VolumeId, Epoch>,
    /// Why the rebuild of each volume is blocked.
    waits: BTreeMap<VolumeId, String>,
    /// Damaged slots, from each node's last report.
    damaged: BTreeMap<NodeId, Vec<(DriveId, VolumeId, SlotIndex)>>,
    /// When a volume was last sealed because of a damaged slot.
    sealed: Option<Instant>,
    survey: Survey,
    /// When a due volume last had a target, free or busy.
    progressed: Option<Instant>,
}

#[derive(Clone, Copy)]
struct VolumeBackoff {
    failures: u32,
    until: Instant,
    /// What is tried first after that.
    next: WorkKind,
    /// The last target that was to blame for one of these failures.
    refused_by: Option<DriveId>,
    /// The target of the last failure, if it was not to blame.
    begun_on: Option<DriveId>,
}

#[derive(Clone, Copy)]
struct RepairerReport {
    asked: Instant,
    reading: Duration,
    defers_deletions: bool,
}

/// Move slots, while leading.
pub(crate) async fn heal(root_leader: Arc<RootLeader>, job: Job) {
    let waker = root_leader.clone();
    let round = async move |lesser_begun: &mut Option<Instant>| {
        if root_leader.term().is_none() {
            return Ok(());
        }
        root_leader.schedule_rebuilds().await?;
        // These may seal a volume in each pass. Early passes must not make them take volumes from writers any faster.
        if lesser_begun.is_none_or(|begun| since(begun) >= PASS_INTERVAL) {
            *lesser_begun = Some(now());
            root_leader.begin_lesser_moves().await?;
            root_leader.begin_vacuums().await?;
        }
        Ok(())
    };
    job.repeat_with_wake(JobPace::every(PASS_INTERVAL), Some(&waker.place_freed), round).await;
}

impl RootLeader {
    async fn schedule_rebuilds(&self) -> Result<(), Error> {
        self.read_drives(now() + STEP).await?;
        let works = match self.read(Query::Works, now() + STEP).await? {
            (_, Reply::Works(works)) => works,
            (_, other) => return Err(unexpected(&other)),
        };
        let hopeless: Vec<&Work> = self.with_gone(|state, _, gone| {
            state.healing.works = WorkList::new(&works);
            state.healing.since.get_or_insert_with(now);
            let is_hopeless = |to: SlotPlace| {
                let is_away = state.liveness.away_for(to.node, to.drive).is_some_and(|away| away >= TARGET_PATIENCE);
                gone.contains(&to.drive) || is_away || state.healing.is_without_repairer(to.node, TARGET_PATIENCE)
            };
            works.iter().filter(|work| is_hopeless(target(work))).collect()
        })?;
        for work in hopeless {
            runtime::probe!("placement: a move was given up as its target is away");
            let refusal = FillFailure { why: "its new drive is away".into(), target: true, seen: Epoch(0) };
            self.not_filled(work.volume, work.attempt, &refusal, now() + STEP).await?;
        }
        self.state().end_late_reopenings();
        let stand_ins = self.live.behaviour().stand_in_rules();
        self.state().seal_idle_stand_ins(stand_ins);
        self.state().watch_outages(stand_ins);
        self.end_hindering_vacuums().await?;
        // Last copies go first, because objects are unreadable until then. Where work keeps failing, the kinds take turns at going first:
        // any of them may be the one that can succeed.
        self.mend_damaged(|first| first == WorkKind::InPlace).await?;
        self.bring_slots_back(|first| first != WorkKind::Move).await?;
        self.survey().await?;
        self.abandon_lesser_works().await?;
        self.begin_moves().await?;
        self.bring_slots_back(|first| first == WorkKind::Move).await?;
        self.mend_damaged(|first| first != WorkKind::InPlace).await
    }

    /// Begin in-place rebuilds of damaged slots. Unsealed volumes are sealed first, one at a time. `chosen` selects volumes by the kind
    /// of work that goes first on them.
    async fn mend_damaged(&self, chosen: fn(WorkKind) -> bool) -> Result<(), Error> {
        let shedding = self.cluster()?.shedding.clone();
        let damaged: Vec<_> = {
            let state = self.state();
            let healing = &state.healing;
            let all = healing.damaged.iter().flat_map(|(node, slots)| slots.iter().map(|slot| (*node, *slot)));
            // A drain rebuilds its damaged slots elsewhere, if it can.
            let all = all.filter(|(_, (drive, volume, _))| !shedding.contains(drive) || state.is_drain_stuck(*volume));
            let is_due = |volume: VolumeId| chosen(healing.goes_first(volume)) && healing.is_free(volume);
            all.filter(|(node, (drive, volume, _))| is_due(*volume) && healing.takes(*node, *drive)).take(CHOSEN_MAX).collect()
        };
        for (node, (drive, id, slot)) in damaged {
            let to = SlotPlace { node, drive };
            let volume = match self.read(Query::Volume { volume: id }, now() + STEP).await {
                Ok((_, Reply::Volume(volume))) => volume,
                Ok((_, other)) => return Err(unexpected(&other)),
                Err(Error::NoSuchVolume) => continue,
                Err(error) => return Err(error),
            };
            // If the slot has moved meanwhile, the damaged file is a stray slot.
            if volume.slots.get(usize::from(slot.0)) != Some(&to) || !self.state().healing.takes(node, drive) {
                continue;
            }
            // The damage has taken one of the volume's spare slots.
            if self.state().healing.reserved_drives(volume.scheme.parity().saturating_sub(1)).any(|reserved| reserved == drive) {
                continue;
            }
            if volume.state != VolumeState::Sealed {
                let mut state = self.state();
                if state.healing.sealed.is_none_or(|sealed| now().saturating_duration_since(sealed) >= SEAL_EVERY) {
                    state.healing.sealed = Some(now());
                    state.volumes.report(id, Some(volume.epoch), &format!("slot {slot} is damaged"));
                }
                continue;
            }
            let plan = Plan::Move { slot, to, at_risk: volume.at_risk };
            if self.begin_work(&volume, plan).await? {
                runtime::probe!("placement: a damaged slot is to be made anew");
                tracing::warn!(volume = %id, %slot, %drive, "a slot is damaged: rebuilding it from the other slots");
            }
        }
        Ok(())
    }

    /// Record work on a volume. False if the state has changed since it was read; the next pass sees the change.
    pub(crate) async fn begin_work(&self, volume: &Volume, plan: Plan) -> Result<bool, Error> {
        match self.propose(Command::BeginWork { volume: volume.id, epoch: volume.epoch, plan }, now() + STEP).await {
            Ok((_, Reply::Work(work))) => {
                self.state().slot_moves.note_begun(volume, plan);
                let healing = &mut self.state().healing;
                healing.works.insert(work);
                healing.waits.remove(&volume.id);
                Ok(true)
            }
            Ok((_, other)) => Err(unexpected(&other)),
            Err(Error::Refused(why)) => {
                tracing::debug!(volume = %volume.id, why, "no work on a volume");
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// The work for `node`, in the order in which it should begin. Fails until the rows were read in this term, because an empty answer
    /// makes the node cancel its work.
    pub(crate) fn works_of(&self, node: NodeId, damaged: &[(DriveId, VolumeId, SlotIndex)], reading_ms: u64) -> Result<Vec<Work>, Error> {
        let state = &mut *self.state();
        let healing = &mut state.healing;
        let defers_deletions = reading_ms == control::messages::leader::DEFERRING;
        let reading = match defers_deletions {
            // If the node falls silent now, it must hold garbage no longer than any other silent node.
            true => healing.repairers.get(&node).map_or(Duration::ZERO, |last| last.reading),
            false => Duration::from_millis(reading_ms).min(READS_MAX),
        };
        healing.repairers.insert(node, RepairerReport { asked: now(), reading, defers_deletions });
        match damaged {
            [] => healing.damaged.remove(&node),
            _ => healing.damaged.insert(node, damaged.iter().take(DAMAGED_MAX).copied().collect()),
        };
        healing.since.ok_or_else(|| Error::Unavailable("the root leader has not loaded the list of work yet".into()))?;
        Ok(healing.works_in_order(node, || state.last_copies.volumes()))
    }

    /// A slot is complete on its target: switch the layout.
    pub(crate) async fn filled(&self, volume: VolumeId, attempt: u64, deadline: Instant) -> Result<(), Error> {
        match self.propose(Command::FinishWork { volume, attempt }, deadline).await? {
            (_, Reply::Volume(volume)) => {
                runtime::probe!("placement: a slot came to another drive");
                tracing::info!(volume = %volume.id, epoch = %volume.epoch, "a slot was rebuilt");
                if volume.at_risk {
                    // The status must count it as soon as it no longer lacks a slot.
                    self.look_again();
                }
                self.state().slot_moves.note_filled(volume.id);
                let healing = &mut self.state().healing;
                healing.works.remove(volume.id);
                healing.pauses.remove(&volume.id);
                // Earlier damage reports are outdated. Nodes repeat those that still apply.
                healing.damaged.values_mut().for_each(|slots| slots.retain(|(_, damaged, _)| *damaged != volume.id));
                // Another slot of it may be due.
                healing.survey.take_filled(&volume);
                if healing.has_waiting_volumes() {
                    self.place_freed.notify_one();
                }
                Ok(())
            }
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// A fill failed: abandon the work and back off from the volume, and from the target if it was at fault.
    pub(crate) async fn not_filled(&self, volume: VolumeId, attempt: u64, refusal: &FillFailure, deadline: Instant) -> Result<(), Error> {
        let FillFailure { why, target, seen } = refusal;
        self.propose(Command::AbandonWork { volume, attempt, seen: *seen }, deadline).await?;
        if self.state().vacuum_failed(volume, attempt, why) {
            return Ok(());
        }
        tracing::warn!(%volume, why, "a slot rebuild failed; it will be retried");
        let healing = &mut self.state().healing;
        healing.note_failure(volume, attempt, *target);
        healing.note_wait(volume, why);
        Ok(())
    }

    /// Replace `drive`, which must be gone. Repeating the call returns the same new drive.
    pub(crate) async fn replace_drive(&self, drive: DriveId, by_its_node: bool, deadline: Instant) -> Result<NewDrive, Error> {
        self.prepare(deadline).await?;
        // A node that starts again is silent for a while, too: only it knows whether its drive is there.
        let patience = if by_its_node { HEARTBEAT * 5 } else { TARGET_PATIENCE };
        let is_gone = self.with_gone(|state, map, _| {
            let Some((node, _)) = map.drive(drive) else { return true };
            state.lost.contains(&drive) || state.liveness.is_closed(node.id, drive) || state.liveness.unheard(node.id) >= patience
        })?;
        if !is_gone {
            return Err(Error::Unavailable(format!("drive {drive} is in use, or was a moment ago: nothing replaces a drive that serves")));
        }
        let replace = Command::ReplaceDrive { drive };
        // Check before the drive is declared lost for good: otherwise nothing could replace it.
        if self.version() < Some(replace.since()) {
            let why = "not all replicas of the root group have confirmed that their build can replace drives; an unreachable one is ignored after 70 minutes";
            return Err(Error::Unavailable(why.into()));
        }
        self.propose(Command::LoseDrive { drive }, deadline).await?;
        let new = match self.propose(replace, deadline).await? {
            (_, Reply::NewDrive(new)) => new,
            (_, other) => return Err(unexpected(&other)),
        };
        self.read_drives(deadline).await?;
        Ok(new)
    }
}

impl State {
    /// Which drives can be targets of moves, according to the soft state.
    pub(crate) fn targets(&self, map: &ClusterMap, gone: &BTreeSet<DriveId>) -> Targets {
        let (unusable, healing) = (self.unusable(map), &self.healing);
        let mut targets = Targets { gone: gone.clone(), coming: healing.coming(), ..Targets::default() };
        if let Some(cluster) = &self.founded {
            (targets.shedding, targets.fills) = (cluster.shedding.clone(), self.slot_moves.fills(cluster));
        }
        for (node, drive) in map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| (node.id, drive.id))) {
            // No slot waits for a drive that refuses, or is nearly full: it may be so for good.
            let takes_none = self.liveness.lacks_room(node, drive) || healing.is_without_repairer(node, SUSPECT_AFTER);
            if unusable.contains_key(&drive) || takes_none || healing.refuses(drive) {
                targets.barred.insert(drive);
            } else if !healing.takes(node, drive) {
                targets.busy.insert(drive);
            }
            let (free, total) = self.liveness.space(node, drive);
            // Any slot fits on the others.
            let room = Some(free.saturating_sub(left_by_rebuilding(total))).filter(|room| total > 0 && *room < LARGE_SLOT_BYTES_MAX);
            targets.rooms.extend(room.map(|room| (drive, room)));
        }
        targets
    }
}

impl RebuildState {
    /// Whether `node` has not asked for work for so long: it runs an older program, or does nothing.
    pub(super) fn is_without_repairer(&self, node: NodeId, patience: Duration) -> bool {
        let last = self.repairers.get(&node).map(|repairer| repairer.asked).or(self.since);
        last.is_some_and(|last| now().saturating_duration_since(last) >= patience)
    }

    fn is_worked_on(&self, volume: VolumeId) -> bool {
        self.works.of(volume).is_some()
    }

    /// Whether a slot of the volume's layout was reported damaged.
    pub(crate) fn is_damaged(&self, volume: &Volume) -> bool {
        self.damaged_drives(volume).next().is_some()
    }

    /// Whether work on a volume may begin now.
    pub(crate) fn is_free(&self, volume: VolumeId) -> bool {
        !self.is_worked_on(volume) && self.pauses.get(&volume).is_none_or(|backoff| now() >= backoff.until)
    }

    /// The kind of work that goes first on a volume. It changes with each failure.
    pub(crate) fn goes_first(&self, volume: VolumeId) -> WorkKind {
        self.pauses.get(&volume).map_or(WorkKind::LastCopies, |backoff| backoff.next)
    }

    /// The last target that failed a work on the volume. It is remembered with the backoff, which may outlast the drive's own pause.
    pub(crate) fn refused_by(&self, volume: VolumeId) -> Option<DriveId> {
        self.pauses.get(&volume)?.refused_by
    }

    /// Queue a volume that the survey leaves out, behind all others.
    pub(crate) fn write_off(&mut self, volume: VolumeId, epoch: Epoch) {
        if self.written_off.len() >= REMEMBERED_MAX {
            self.written_off.pop_first();
        }
        self.written_off.insert(volume, epoch);
        self.survey.queue_last(volume);
    }

    /// End the volume's backoff, because a retry may succeed now.
    pub(crate) fn try_again(&mut self, volume: VolumeId) {
        self.pauses.remove(&volume);
    }

    /// A drive was declared lost. The rebuilds that have waited for it, with pauses of up to an hour, may succeed now.
    pub(super) fn try_all_again(&mut self) {
        self.pauses.values_mut().for_each(|backoff| (backoff.failures, backoff.until) = (0, now()));
    }

    pub(crate) fn note_wait(&mut self, volume: VolumeId, why: &str) {
        if self.waits.len() < REMEMBERED_MAX || self.waits.contains_key(&volume) {
            self.waits.insert(volume, why.to_owned());
        }
    }

    /// Blocked volumes, each with the reason.
    pub(crate) fn waits(&self) -> Vec<(VolumeId, String)> {
        self.waits.iter().map(|(volume, why)| (*volume, why.clone())).collect()
    }

    pub(crate) fn note_failure(&mut self, volume: VolumeId, attempt: u64, of_target: bool) {
        let (mut refused_by, mut begun_on) = (self.refused_by(volume), None);
        if let Some(Work { plan: Plan::Move { to, .. }, .. }) = self.works.remove_attempt(volume, attempt) {
            begun_on = (!of_target).then_some(to.drive);
            self.refused.retain(|_, until| now() < *until);
            if of_target {
                self.refused.insert(to.drive, now() + DRIVE_PAUSE);
                refused_by = Some(to.drive);
            }
        }
        let failures = self.pauses.get(&volume).map_or(0, |backoff| backoff.failures);
        let next = match self.goes_first(volume) {
            WorkKind::LastCopies => WorkKind::Move,
            WorkKind::Move if self.damaged.values().flatten().any(|(_, damaged, _)| *damaged == volume) => WorkKind::InPlace,
            WorkKind::Move | WorkKind::InPlace => WorkKind::LastCopies,
        };
        if self.pauses.len() >= REMEMBERED_MAX {
            self.pauses.retain(|_, backoff| now() < backoff.until);
        }
        let pause = BACKOFF.nth_pause(failures);
        self.pauses.insert(volume, VolumeBackoff { failures: failures + 1, until: now() + pause, next, refused_by, begun_on });
    }

    /// The number of rebuilds in progress onto each drive.
    fn coming(&self) -> BTreeMap<DriveId, usize> {
        let mut coming = BTreeMap::new();
        for Work { plan: Plan::Move { to, .. }, .. } in self.works.all() {
            *coming.entry(to.drive).or_default() += 1;
        }
        coming
    }

    /// Whether a drive could not be filled a moment ago.
    pub(super) fn refuses(&self, drive: DriveId) -> bool {
        self.refused.get(&drive).is_some_and(|until| now() < *until)
    }

    /// Whether a drive of `node` can be given a slot now.
    pub(super) fn takes(&self, node: NodeId, drive: DriveId) -> bool {
        let to_drive = self.works.onto(node).iter().filter(|work| target(work).drive == drive).count();
        self.repairers.contains_key(&node) && !self.refuses(drive) && priority::takes_repair(to_drive)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
