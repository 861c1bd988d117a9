//! Schedules the rebuild of slots that are damaged or whose drives are gone. The root leader chooses a target drive and records the work.
//! The target's node carries it out (crate `repair`). The next leader continues from the rows.
//!
//! Due volumes are derived from the volume rows, page by page, and queued only in memory. A volume that cannot be rebuilt blocks no other:
//! it is retried with exponential backoff.

mod priority;

use super::{RootLeader, State};
use crate::Error;
use crate::commands::{Command, Query, Reply, unexpected};
use crate::leader::FillFailure;
use crate::move_choice::{NextMove, Targets};
use crate::root::volumes::PAGE_MAX;
use crate::rows::{NewDrive, Plan, Work};
use crate::scheme_choice::Exclusion;
use protocol::limits::{HEARTBEAT, SUSPECT_AFTER};
use protocol::{ClusterMap, DriveId, Epoch, NodeId, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::time::{Backoff, Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Interval between scheduling passes.
const LOOK: Duration = Duration::from_secs(2);
/// The longest wait for the root group.
pub(crate) const STEP: Duration = Duration::from_secs(5);
/// Pages of volumes that one pass reads.
const PAGES_A_LOOK: usize = 8;
/// Between two walks over all volumes.
const ROUND_PAUSE: Duration = Duration::from_secs(10);
/// The same, if the last walk found nothing to do.
const CLEAN_PAUSE: Duration = Duration::from_secs(120);
/// Work is abandoned when its target has been away for this long.
const TARGET_PATIENCE: Duration = Duration::from_secs(60);
/// Reads that last longer are not waited for.
const READS_MAX: Duration = Duration::from_secs(86_400);
/// How long reads may last at a gateway that is not heard.
const UNHEARD_READS: Duration = Duration::from_secs(3600);
/// Damaged slots of a node that are known at a time.
const DAMAGED_MAX: usize = 256;
/// Shortest interval between two seals for damaged slots. A gateway may need this long to find another volume, so sealing all at once would
/// leave writers with none. The volumes can be reopened after the rebuild.
const SEAL_EVERY: Duration = Duration::from_secs(5);
/// Most volumes for which one pass chooses targets.
pub(crate) const CHOSEN_MAX: usize = 64;
/// Volumes that are known to be due at a time: those with the fewest slots left.
const DUE_MAX: usize = 1024;
/// Most concurrent rebuilds onto one drive, and onto one node.
const COMING_TO_DRIVE_MAX: usize = 2;
const COMING_TO_NODE_MAX: usize = 8;
/// The pauses after failed rebuilds of one volume.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(3600));
/// The reason shown for a volume that has no possible target drive.
const NO_DRIVE: &str = "no drive is free (it needs 5% free space and no slot of this volume): bring one back, replace one, or make room";
/// A drive that could not be filled is given nothing else for this long.
const DRIVE_PAUSE: Duration = Duration::from_secs(60);

/// The kinds of work that compete for a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WorkKind {
    LastCopies,
    Move,
    InPlace,
}

/// The leader's soft state about rebuilds.
#[derive(Default)]
pub struct RebuildState {
    /// All work, as it was last read; `None` before that.
    pub(super) works: Option<Vec<Work>>,
    /// When this leader first read the work rows.
    since: Option<Instant>,
    /// Each node's last request for work, with the age of its oldest read. A node that never asks runs an older build and would never do
    /// the work.
    keepers: BTreeMap<NodeId, KeeperReport>,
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
}

#[derive(Clone, Copy)]
struct KeeperReport {
    asked: Instant,
    reading: Duration,
}

/// A walk over all volumes that never ends while something is due.
#[derive(Default)]
struct Survey {
    /// The drives that were gone when the survey began.
    gone: BTreeSet<DriveId>,
    /// Drives from which nothing can be read at present.
    away: BTreeSet<DriveId>,
    /// The last volume that it read.
    at: Option<VolumeId>,
    /// When the next round begins.
    begins: Option<Instant>,
    /// Due volumes, ordered by their number of spare readable slots.
    due: BTreeSet<(usize, VolumeId)>,
    /// The last one for which drives were sought.
    sought: Option<(usize, VolumeId)>,
    /// Slots on each drive that is gone: of this round so far, and of the last one.
    left: BTreeMap<DriveId, u64>,
    left_before: Option<BTreeMap<DriveId, u64>>,
}

impl Survey {
    fn count(&mut self, volume: &Volume) {
        for slot in volume.slots.iter().filter(|slot| self.gone.contains(&slot.drive)) {
            *self.left.entry(slot.drive).or_default() += 1;
        }
    }

    /// The last volume was read.
    fn end_round(&mut self) {
        let left = std::mem::take(&mut self.left);
        // A drive that is gone gets no new slots. So a clean result stays clean, except for work that was already in flight.
        let is_clean = self.due.is_empty() && left.is_empty();
        let pause = if is_clean { CLEAN_PAUSE } else { ROUND_PAUSE };
        self.left_before = Some(left);
        self.begins = Some(now() + pause);
    }

    /// Queue the volume if it is due. The least urgent ones make room.
    fn take(&mut self, volume: &Volume) {
        let is_whole = volume.slots.iter().all(|slot| !self.gone.contains(&slot.drive));
        let is_due = match volume.state {
            VolumeState::Sealed => !is_whole || volume.at_risk,
            // Open volumes on a drive that is gone get sealed anyway. An idle one at risk would never be sealed otherwise.
            VolumeState::Open => is_whole && volume.at_risk,
            VolumeState::Building => false,
        };
        if !is_due {
            return;
        }
        // A drive that was declared lost still serves as a source while it answers.
        let readable = volume.slots.iter().filter(|slot| !self.away.contains(&slot.drive)).count();
        // With fewer than are needed there is nothing to fill a slot from: it is looked at again in the next round.
        let Some(spare) = readable.checked_sub(volume.scheme.data()) else { return };
        self.due.insert((spare, volume.id));
        while self.due.len() > DUE_MAX {
            self.due.pop_last();
        }
    }
}

/// Move slots, while leading.
pub(crate) async fn heal(root_leader: Arc<RootLeader>) {
    loop {
        sleep(LOOK).await;
        if root_leader.term().is_none() {
            continue;
        }
        if let Err(error) = root_leader.look_after_volumes().await {
            tracing::debug!(%error, "the root's leader cannot look after volumes yet");
        }
    }
}

impl RootLeader {
    async fn look_after_volumes(&self) -> Result<(), Error> {
        self.read_drives(now() + STEP).await?;
        let works = match self.read(Query::Works, now() + STEP).await? {
            (_, Reply::Works(works)) => works,
            (_, other) => return Err(unexpected(&other)),
        };
        {
            let healing = &mut self.state().healing;
            healing.works = Some(works.clone());
            healing.since.get_or_insert_with(now);
        }
        for work in works {
            let Plan::Move { to, .. } = work.plan;
            let is_hopeless = self.with_gone(|state, _, gone| {
                let is_away = state.liveness.away_for(to.node, to.drive).is_some_and(|away| away >= TARGET_PATIENCE);
                gone.contains(&to.drive) || is_away || state.healing.is_without_keeper(to.node, TARGET_PATIENCE)
            })?;
            if is_hopeless {
                runtime::probe!("placement: a move was given up as its target is away");
                let refusal = FillFailure { why: "its new drive is away".into(), target: true, seen: Epoch(0) };
                self.not_filled(work.volume, work.attempt, &refusal, now() + STEP).await?;
            }
        }
        self.state().end_late_reopenings();
        self.state().seal_idle_stand_ins(self.stand_ins);
        self.state().watch_outages(self.stand_ins);
        self.end_hindering_vacuums().await?;
        // Last copies go first, because objects are unreadable until then. Where work keeps failing, the kinds take turns at going first:
        // any of them may be the one that can succeed.
        self.mend_damaged(|first| first == WorkKind::InPlace).await?;
        self.bring_slots_back(|first| first != WorkKind::Move).await?;
        self.survey().await?;
        self.abandon_lesser_works().await?;
        self.begin_moves().await?;
        self.bring_slots_back(|first| first == WorkKind::Move).await?;
        self.mend_damaged(|first| first != WorkKind::InPlace).await?;
        self.begin_lesser_moves().await?;
        self.begin_vacuums().await
    }

    /// Continue the walk over the volumes. Restart it if the set of gone drives has changed.
    async fn survey(&self) -> Result<(), Error> {
        let is_idle = self.with_gone(|state, map, gone| {
            let unusable = state.liveness.unusable(map);
            let is_calm = gone.is_empty() && state.volumes.at_risk == 0;
            let survey = &mut state.healing.survey;
            if survey.gone != *gone {
                // A drive that is back may have what rebuilds have lacked. One that has gone brings new and urgent work.
                state.healing.pauses.clear();
                *survey = Survey { gone: gone.clone(), ..Survey::default() };
            }
            survey.away = unusable.into_iter().filter(|(_, why)| !matches!(why, Exclusion::Full(_))).map(|(drive, _)| drive).collect();
            is_calm || survey.begins.is_some_and(|begins| now() < begins)
        })?;
        if is_idle {
            return Ok(());
        }
        for _ in 0..PAGES_A_LOOK {
            let after = self.state().healing.survey.at.unwrap_or(VolumeId(0));
            let page = match self.read(Query::Volumes { after, max: runtime::shrinkable("volume-page", PAGE_MAX, 5) }, now() + STEP).await?
            {
                (_, Reply::Volumes(page)) => page,
                (_, other) => return Err(unexpected(&other)),
            };
            let mut state = self.state();
            let survey = &mut state.healing.survey;
            for volume in &page {
                survey.count(volume);
                survey.take(volume);
            }
            (survey.at, survey.begins) = (page.last().map(|last| last.id), None);
            if page.is_empty() {
                survey.end_round();
                return Ok(());
            }
        }
        Ok(())
    }

    /// Begin work on due volumes, fewest spare slots first, as far as their targets have capacity.
    async fn begin_moves(&self) -> Result<(), Error> {
        let due = self.state().healing.due();
        let cluster = self.cluster()?;
        for id in due {
            let Some((volume, used)) = self.read_volume(id).await? else {
                self.state().healing.survey.due.retain(|(_, due)| *due != id);
                continue;
            };
            let next = self.with_gone(|state, map, gone| {
                let next = cluster.class(used.class).next_repair(map, &volume, &state.targets_for(&volume, map, gone));
                if next != NextMove::Wait {
                    state.healing.survey.due.retain(|(_, due)| *due != id);
                }
                state.healing.note_choice(next);
                if next == NextMove::Nothing && volume.slots.iter().any(|slot| gone.contains(&slot.drive)) {
                    state.healing.note_wait(id, NO_DRIVE);
                }
                next
            })?;
            let NextMove::Move(plan) = next else { continue };
            if volume.state != VolumeState::Sealed {
                self.state().volumes.report(id, Some(volume.epoch), "it is at risk, and better drives are available");
                continue;
            }
            if self.begin_work(&volume, plan).await? {
                let Plan::Move { slot, to, .. } = plan;
                runtime::probe!("placement: a slot is to come to another drive");
                tracing::info!(volume = %id, %slot, drive = %to.drive, "a slot rebuild was scheduled");
            }
        }
        Ok(())
    }

    /// Begin in-place rebuilds of damaged slots. Unsealed volumes are sealed first, one at a time. `chosen` selects volumes by the kind
    /// of work that goes first on them.
    async fn mend_damaged(&self, chosen: fn(WorkKind) -> bool) -> Result<(), Error> {
        // A drain rebuilds its damaged slots elsewhere.
        let shedding = self.cluster()?.shedding.clone();
        let damaged: Vec<_> = {
            let healing = &self.state().healing;
            let all = healing.damaged.iter().flat_map(|(node, slots)| slots.iter().map(|slot| (*node, *slot)));
            let all = all.filter(|(_, (drive, ..))| !shedding.contains(drive));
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
    pub async fn begin_work(&self, volume: &Volume, plan: Plan) -> Result<bool, Error> {
        match self.propose(Command::BeginWork { volume: volume.id, epoch: volume.epoch, plan }, now() + STEP).await {
            Ok((_, Reply::Work(work))) => {
                self.state().moving.note_begun(volume, plan);
                let healing = &mut self.state().healing;
                healing.works.get_or_insert_default().push(work);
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

    /// The work for `node`. Fails until the rows were read in this term, because an empty answer makes the node cancel its work.
    pub fn works_of(&self, node: NodeId, damaged: &[(DriveId, VolumeId, SlotIndex)], reading_ms: u64) -> Result<Vec<Work>, Error> {
        let healing = &mut self.state().healing;
        healing.keepers.insert(node, KeeperReport { asked: now(), reading: Duration::from_millis(reading_ms).min(READS_MAX) });
        healing.damaged.insert(node, damaged.iter().take(DAMAGED_MAX).copied().collect());
        let its = |work: &&Work| matches!(work.plan, Plan::Move { to, .. } if to.node == node);
        let works =
            healing.works.as_ref().ok_or_else(|| Error::Unavailable("the root leader has not loaded the list of work yet".into()))?;
        Ok(works.iter().filter(its).copied().collect())
    }

    /// The age of the oldest object read in progress at any gateway, capped at a day. A silent gateway may still be reading, and counts as
    /// at least an hour.
    ///
    /// `None` until all nodes have had time to report, and while a live node does not report. Such a node runs an older build, which would
    /// also take deleted shards for damage.
    pub fn reading_ms(&self) -> Result<Option<u64>, Error> {
        self.with_gone(|state, map, _| {
            let healing = &state.healing;
            let led = healing.since.map_or(Duration::ZERO, |since| now().saturating_duration_since(since));
            let mut longest = Duration::ZERO;
            for node in &map.nodes {
                let keeper = healing.keepers.get(&node.id).map(|keeper| (keeper, now().saturating_duration_since(keeper.asked)));
                let is_heard = state.liveness.silence(node.id) < SUSPECT_AFTER;
                longest = longest.max(match keeper {
                    Some((keeper, ago)) if ago < SUSPECT_AFTER => keeper.reading + ago,
                    _ if is_heard => return None,
                    // Its reads could last any time, but space must be reclaimed eventually.
                    Some((keeper, _)) => UNHEARD_READS.max(keeper.reading),
                    None => UNHEARD_READS,
                });
            }
            let longest = longest.min(READS_MAX);
            (led >= SUSPECT_AFTER).then(|| u64::try_from(longest.as_millis()).expect("at most a day"))
        })
    }

    /// A slot is complete on its target: switch the layout.
    pub async fn filled(&self, volume: VolumeId, attempt: u64, deadline: Instant) -> Result<(), Error> {
        match self.propose(Command::FinishWork { volume, attempt }, deadline).await? {
            (_, Reply::Volume(volume)) => {
                runtime::probe!("placement: a slot came to another drive");
                tracing::info!(volume = %volume.id, epoch = %volume.epoch, "a slot was rebuilt");
                self.state().moving.note_filled(volume.id);
                let healing = &mut self.state().healing;
                healing.works.iter_mut().for_each(|works| works.retain(|work| work.volume != volume.id));
                healing.pauses.remove(&volume.id);
                // Earlier damage reports are outdated. Nodes repeat those that still apply.
                healing.damaged.values_mut().for_each(|slots| slots.retain(|(_, damaged, _)| *damaged != volume.id));
                // Another slot of it may be due.
                healing.survey.take(&volume);
                Ok(())
            }
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// A fill failed: abandon the work and back off from the volume, and from the target if it was at fault.
    pub async fn not_filled(&self, volume: VolumeId, attempt: u64, refusal: &FillFailure, deadline: Instant) -> Result<(), Error> {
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
    pub async fn replace_drive(&self, drive: DriveId, by_its_node: bool, deadline: Instant) -> Result<NewDrive, Error> {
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
    pub fn targets(&self, map: &ClusterMap, gone: &BTreeSet<DriveId>) -> Targets {
        let (unusable, healing) = (self.unusable(map), &self.healing);
        let mut targets = Targets { gone: gone.clone(), coming: healing.coming(), ..Targets::default() };
        if let Some(cluster) = &self.founded {
            (targets.shedding, targets.fills) = (cluster.shedding.clone(), self.moving.fills(cluster));
        }
        for (node, drive) in map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| (node.id, drive.id))) {
            // No slot waits for a drive that refuses, or is nearly full: it may be so for good.
            let takes_none = self.liveness.lacks_room(node, drive) || healing.is_without_keeper(node, SUSPECT_AFTER);
            if unusable.contains_key(&drive) || takes_none || healing.refuses(drive) {
                targets.barred.insert(drive);
            } else if !healing.takes(node, drive) {
                targets.busy.insert(drive);
            }
        }
        targets
    }
}

impl RebuildState {
    /// The due volumes for this pass, continuing after the last one of the previous pass.
    pub fn due(&mut self) -> Vec<VolumeId> {
        let may_begin = |(_, volume): &&(usize, VolumeId)| self.is_free(*volume);
        let Survey { due, sought, .. } = &self.survey;
        let behind = |one: &&(usize, VolumeId)| sought.is_none_or(|sought| **one > sought);
        let in_turn = due.iter().filter(behind).chain(due.iter().filter(|one| !behind(one)));
        let chosen: Vec<(usize, VolumeId)> = in_turn.filter(may_begin).take(CHOSEN_MAX).copied().collect();
        // If the batch is not full, the next pass begins with the most urgent volume again.
        self.survey.sought = chosen.last().copied().filter(|_| chosen.len() == CHOSEN_MAX);
        chosen.into_iter().map(|(_, volume)| volume).collect()
    }

    /// Whether `node` has not asked for work for so long: it runs an older program, or does nothing.
    pub(super) fn is_without_keeper(&self, node: NodeId, patience: Duration) -> bool {
        let last = self.keepers.get(&node).map(|keeper| keeper.asked).or(self.since);
        last.is_some_and(|last| now().saturating_duration_since(last) >= patience)
    }

    fn is_worked_on(&self, volume: VolumeId) -> bool {
        self.works.iter().flatten().any(|work| work.volume == volume)
    }

    /// Whether a slot of the volume's layout was reported damaged.
    pub fn is_damaged(&self, volume: &Volume) -> bool {
        self.damaged_drives(volume).next().is_some()
    }

    /// Whether work on a volume may begin now.
    pub fn is_free(&self, volume: VolumeId) -> bool {
        !self.is_worked_on(volume) && self.pauses.get(&volume).is_none_or(|backoff| now() >= backoff.until)
    }

    /// The kind of work that goes first on a volume. It changes with each failure.
    pub fn goes_first(&self, volume: VolumeId) -> WorkKind {
        self.pauses.get(&volume).map_or(WorkKind::LastCopies, |backoff| backoff.next)
    }

    /// The last target that failed a work on the volume. It is remembered with the backoff, which may outlast the drive's own pause.
    pub fn refused_by(&self, volume: VolumeId) -> Option<DriveId> {
        self.pauses.get(&volume)?.refused_by
    }

    /// Queue a volume that the survey leaves out, behind all others.
    pub fn write_off(&mut self, volume: VolumeId, epoch: Epoch) {
        if self.written_off.len() >= DUE_MAX {
            self.written_off.pop_first();
        }
        self.written_off.insert(volume, epoch);
        self.survey.due.insert((usize::MAX, volume));
    }

    /// End the volume's backoff, because a retry may succeed now.
    pub fn try_again(&mut self, volume: VolumeId) {
        self.pauses.remove(&volume);
    }

    /// Slots that are still on a drive which is gone; `None` while they are not counted.
    pub fn left_on(&self, drive: DriveId) -> Option<u64> {
        let left = self.survey.left_before.as_ref().filter(|_| self.survey.gone.contains(&drive))?;
        Some(left.get(&drive).copied().unwrap_or(0))
    }

    pub fn note_wait(&mut self, volume: VolumeId, why: &str) {
        if self.waits.len() < DUE_MAX || self.waits.contains_key(&volume) {
            self.waits.insert(volume, why.to_owned());
        }
    }

    /// Blocked volumes, each with the reason.
    pub fn waits(&self) -> Vec<(VolumeId, String)> {
        self.waits.iter().map(|(volume, why)| (*volume, why.clone())).collect()
    }

    pub fn note_failure(&mut self, volume: VolumeId, attempt: u64, of_target: bool) {
        let mut refused_by = self.refused_by(volume);
        let works = self.works.get_or_insert_default();
        if let Some(at) = works.iter().position(|work| (work.volume, work.attempt) == (volume, attempt)) {
            let Plan::Move { to, .. } = works.remove(at).plan;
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
        if self.pauses.len() >= DUE_MAX {
            self.pauses.retain(|_, backoff| now() < backoff.until);
        }
        let pause = BACKOFF.nth_pause(failures);
        self.pauses.insert(volume, VolumeBackoff { failures: failures + 1, until: now() + pause, next, refused_by });
    }

    /// The number of rebuilds in progress onto each drive.
    fn coming(&self) -> BTreeMap<DriveId, usize> {
        let mut coming = BTreeMap::new();
        for Work { plan: Plan::Move { to, .. }, .. } in self.works.iter().flatten() {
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
        let coming = |is_there: &dyn Fn(&Work) -> bool| self.works.iter().flatten().filter(|work| is_there(work)).count();
        let to_drive = coming(&|work| matches!(work.plan, Plan::Move { to, .. } if to.drive == drive));
        let to_node = coming(&|work| matches!(work.plan, Plan::Move { to, .. } if to.node == node));
        self.keepers.contains_key(&node) && !self.refuses(drive) && to_drive < COMING_TO_DRIVE_MAX && to_node < COMING_TO_NODE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root::testing::sealed_volume;

    #[test]
    #[cfg(not(madsim))]
    fn kinds_of_work_that_keep_failing_take_turns() {
        use WorkKind::{InPlace, LastCopies, Move};
        let mut healing = RebuildState::default();
        healing.damaged.insert(NodeId(1), vec![(DriveId(1), VolumeId(1), SlotIndex(0))]);
        let mut turns = |volume| {
            [1, 2, 3, 4].map(|attempt| {
                let first = healing.goes_first(volume);
                healing.note_failure(volume, attempt, false);
                first
            })
        };
        assert_eq!(turns(VolumeId(1)), [LastCopies, Move, InPlace, LastCopies]);
        assert_eq!(turns(VolumeId(2)), [LastCopies, Move, LastCopies, Move], "it has no damaged slot");
    }

    #[test]
    #[cfg(not(madsim))]
    fn a_target_that_refused_is_remembered_through_later_failures_until_the_backoff_ends() {
        let (volume, to) = (VolumeId(1), SlotPlace { node: NodeId(1), drive: DriveId(7) });
        let work = Work { volume, epoch: Epoch(2), attempt: 1, plan: Plan::Move { slot: SlotIndex(0), to, at_risk: false } };
        let mut healing = RebuildState { works: Some(vec![work]), ..RebuildState::default() };
        healing.note_failure(volume, 1, true);
        healing.note_failure(volume, 2, false);
        assert_eq!([volume, VolumeId(2)].map(|volume| healing.refused_by(volume)), [Some(to.drive), None]);
        healing.try_again(volume);
        assert_eq!(healing.refused_by(volume), None);
    }

    #[test]
    fn a_volume_is_due_as_long_as_enough_of_its_drives_can_be_read_also_lost_ones() {
        let volume = sealed_volume(1, [0, 1, 2, 3, 4, 5]);
        let due = |away: &[u64]| {
            let (gone, away) = ((0..3).map(DriveId).collect(), away.iter().copied().map(DriveId).collect());
            let mut survey = Survey { gone, away, ..Survey::default() };
            survey.take(&volume);
            survey.due.into_iter().collect::<Vec<_>>()
        };
        assert_eq!(due(&[]), [(2, VolumeId(1))]);
        assert_eq!(due(&[0, 1]), [(0, VolumeId(1))]);
        assert_eq!(due(&[0, 1, 2]), []);
    }

    #[test]
    fn the_volumes_with_the_fewest_spare_slots_stay_due_and_each_gets_a_turn() {
        let spare = |id: u64| usize::try_from(id % 3).unwrap();
        for count in [10, 100, 1024, 1500] {
            let survey = Survey { gone: [DriveId(0)].into(), away: [DriveId(1), DriveId(2)].into(), ..Survey::default() };
            let (mut healing, mut seen) = (RebuildState { survey, ..RebuildState::default() }, BTreeSet::new());
            for id in 1..=count {
                healing.survey.take(&sealed_volume(id, [[0, 1, 2, 5, 6, 7], [0, 1, 4, 5, 6, 7], [0, 3, 4, 5, 6, 7]][spare(id)]));
            }
            let turns: Vec<usize> = (0..40).flat_map(|_| healing.due()).filter(|id| seen.insert(*id)).map(|id| spare(id.0)).collect();
            let mut urgent: Vec<usize> = (1..=count).map(spare).collect();
            urgent.sort_unstable();
            urgent.truncate(DUE_MAX);
            assert_eq!(turns, urgent);
        }
    }

    #[test]
    #[cfg(not(madsim))]
    fn the_backoff_doubles_up_to_an_hour_and_a_full_table_forgets_only_those_that_have_ended() {
        let (mut healing, first) = (RebuildState::default(), VolumeId(1));
        for failures in 0..40 {
            let (before, pause) = (now(), Duration::from_secs((10 << failures).min(3600)));
            healing.note_failure(first, 0, false);
            assert!((before + pause..=now() + pause).contains(&healing.pauses[&first].until), "after {failures} failures");
        }
        let crowd = || (2..).map(VolumeId).take(DUE_MAX + 8);
        crowd().for_each(|volume| healing.note_failure(volume, 0, false));
        assert!(!crowd().any(|volume| healing.is_free(volume)));
        crowd().for_each(|volume| healing.pauses.get_mut(&volume).unwrap().until = now());
        healing.note_failure(VolumeId(0), 0, false);
        assert_eq!(Vec::from_iter(healing.pauses.into_keys()), [VolumeId(0), first]);
    }

    #[test]
    fn a_full_table_of_blocked_volumes_still_updates_their_reasons() {
        let mut healing = RebuildState::default();
        (1..).take(DUE_MAX + 8).for_each(|id| healing.note_wait(VolumeId(id), "old"));
        healing.note_wait(VolumeId(1), "new");
        assert_eq!((healing.waits().len(), &*healing.waits()[0].1), (DUE_MAX, "new"));
    }
}
