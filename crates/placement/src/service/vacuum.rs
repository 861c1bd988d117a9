//! Schedules vacuums. A vacuum is a move of a slot onto its own drive, which rewrites the file without its deleted shards.
//!
//! Always holds: a vacuum begins only on a volume whose slots are all intact, and onto a drive without other work. It is abandoned when its
//! volume needs repair, and its failure delays no repair. The old file serves until the new one is verified.

use super::healing::work_list::target;
use super::healing::{CHOSEN_MAX, STEP};
use super::{RootLeader, State};
use control::Error;
use control::commands::{Query, Reply, unexpected};
use control::messages::leader::{FillFailure, WastefulSlot};
use control::policy::scheme_choice::Exclusion;
use control::rows::{Plan, Work};
use protocol::{DriveId, Epoch, NodeId, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::time::{Backoff, Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a report counts. For as long, a slot that was vacuumed is left alone: a report may be older than its new file.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
/// Most slots of a node that are known at a time.
const REPORTED_MAX: usize = 1024;
/// Most vacuums at a time, in the cluster and on one node. The rest of their limits on work is left to repair.
const RUNNING_MAX: usize = 64;
const RUNNING_ON_NODE_MAX: usize = 6;
/// Shortest interval between two seals. Writers need time to find other volumes.
const SEAL_EVERY: Duration = Duration::from_secs(4);
/// The pauses after the failed vacuums of one slot.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_hours(6));

/// The leader's soft state about vacuums.
#[derive(Default)]
pub(super) struct VacuumState {
    reports: BTreeMap<NodeId, (Instant, Vec<WastefulSlot>)>,
    /// By attempt: the volume, and the drive of the slot.
    running: BTreeMap<u64, (Volume, DriveId)>,
    /// Slots that are left alone: until when, and their failures so far.
    pauses: BTreeMap<(VolumeId, DriveId), (Instant, u32)>,
    sealed: Option<Instant>,
}

impl VacuumState {
    /// The slots that are reported and not paused, the cheapest first.
    fn due(&mut self) -> Vec<(WastefulSlot, SlotPlace)> {
        self.reports.retain(|_, (at, _)| since(*at) < REPORT_AGE_MAX);
        let all = self.reports.iter().flat_map(|(node, (_, slots))| slots.iter().map(|slot| (*slot, *node)));
        let all: BTreeSet<(WastefulSlot, NodeId)> = all.collect();
        let reported: BTreeSet<_> = all.iter().map(|(slot, _)| (slot.at.volume, slot.drive)).collect();
        self.pauses.retain(|slot, (until, _)| now() < *until || reported.contains(slot));
        let is_due = |slot: &WastefulSlot| self.pauses.get(&(slot.at.volume, slot.drive)).is_none_or(|(until, _)| now() >= *until);
        all.into_iter().filter(|(slot, _)| is_due(slot)).map(|(slot, node)| (slot, SlotPlace { node, drive: slot.drive })).collect()
    }

    fn pause(&mut self, volume: VolumeId, drive: DriveId) {
        self.pauses.entry((volume, drive)).or_insert((now(), 0)).0 = now() + REPORT_AGE_MAX;
    }
}

impl State {
    /// Whether all slots of the volume can be read, as far as is known.
    fn is_intact(&self, volume: &Volume, unusable: &BTreeMap<DriveId, Exclusion>) -> bool {
        let serves = |slot: &SlotPlace| matches!(unusable.get(&slot.drive), None | Some(Exclusion::Full(_)));
        volume.slots.iter().all(serves) && !self.healing.is_damaged(volume) && self.last_copies.of(volume.id).is_empty()
    }

    /// Whether the drive has room for the new file, and it and the volume are idle.
    fn takes_vacuum(&self, slot: &WastefulSlot, to: SlotPlace) -> bool {
        let on_node: Vec<SlotPlace> = self.healing.works.onto(to.node).iter().map(target).collect();
        let is_idle = !on_node.contains(&to) && on_node.len() < RUNNING_ON_NODE_MAX && self.vacuum.running.len() < RUNNING_MAX;
        let fits = slot.needed_bytes <= self.liveness.room_for_rewriting(to.node, to.drive);
        // A drain frees the whole file.
        let is_put_off =
            self.founded.as_ref().is_some_and(|cluster| cluster.live.head.balance_paused || cluster.shedding.contains(&to.drive));
        !is_put_off && is_idle && fits && self.healing.is_free(slot.at.volume) && self.healing.takes(to.node, to.drive)
    }

    /// The attempt of a work on this slot that is not known as a vacuum. An earlier leader may have begun it.
    fn unknown_work(&self, volume: VolumeId, to: SlotPlace) -> Option<u64> {
        let work = self.healing.works.of(volume).filter(|work| target(work) == to)?;
        Some(work.attempt).filter(|attempt| !self.vacuum.running.contains_key(attempt))
    }

    /// All work but vacuums. Refused until the rows were read in this term.
    pub(super) fn rebuilds(&self) -> Result<Vec<Work>, Error> {
        self.healing.since.ok_or_else(|| Error::Refused("the list of work is not loaded yet".into()))?;
        Ok(self.healing.works.all().filter(|work| !self.vacuum.running.contains_key(&work.attempt)).copied().collect())
    }

    /// Note that a work was abandoned. False if it was no vacuum.
    pub(super) fn vacuum_failed(&mut self, volume: VolumeId, attempt: u64, why: &str) -> bool {
        let Some((_, drive)) = self.vacuum.running.remove(&attempt) else { return false };
        tracing::warn!(%volume, %drive, why, "a vacuum was abandoned; the space of deleted shards stays in use until it is retried");
        self.healing.works.remove_attempt(volume, attempt);
        let (until, failures) = self.vacuum.pauses.entry((volume, drive)).or_insert((now(), 0));
        (*until, *failures) = (now() + BACKOFF.nth_pause(*failures), *failures + 1);
        true
    }

    /// Forget the vacuums that have finished.
    fn note_finished_vacuums(&mut self) {
        let listed: BTreeSet<u64> = self.healing.works.all().map(|work| work.attempt).collect();
        let finished: Vec<_> = self.vacuum.running.extract_if(.., |attempt, _| !listed.contains(attempt)).collect();
        finished.into_iter().for_each(|(_, (volume, drive))| self.vacuum.pause(volume.id, drive));
    }

    /// Queue the seal of an open volume that needs a vacuum.
    fn seal_for_vacuum(&mut self, volume: &Volume) {
        if volume.state == VolumeState::Open && self.vacuum.sealed.is_none_or(|at| since(at) >= SEAL_EVERY) {
            self.vacuum.sealed = Some(now());
            self.volumes.report(volume.id, Some(volume.epoch), "a vacuum will free the space of its deleted shards");
        }
    }
}

impl RootLeader {
    /// Record a node's report. Each slot is checked against its layout before it is used.
    pub(super) fn hear_of_waste(&self, node: NodeId, mut slots: Vec<WastefulSlot>) -> Result<(), Error> {
        let mut state = self.state();
        let its = state.drives_of(node)?;
        slots.retain(|slot| its.contains(&slot.drive));
        slots.truncate(REPORTED_MAX);
        state.vacuum.reports.insert(node, (now(), slots));
        Ok(())
    }

    /// Abandon the vacuums of volumes that are no longer intact. A volume has one work at a time, and repair goes first.
    pub(super) async fn end_hindering_vacuums(&self) -> Result<(), Error> {
        let hindering: Vec<(VolumeId, u64)> = self.with_gone(|state, map, _| {
            state.note_finished_vacuums();
            let unusable = state.unusable(map);
            let hindering = state.vacuum.running.iter().filter(|(_, (volume, _))| !state.is_intact(volume, &unusable));
            hindering.map(|(attempt, (volume, _))| (volume.id, *attempt)).collect()
        })?;
        for (volume, attempt) in hindering {
            runtime::probe!("placement: a vacuum gave way to repair");
            let failure = FillFailure { why: "a slot of its volume is away or damaged".into(), target: false, seen: Epoch(0) };
            self.not_filled(volume, attempt, &failure, now() + STEP).await?;
        }
        Ok(())
    }

    /// Begin vacuums of the reported slots. Open volumes are sealed first, one at a time.
    pub(super) async fn begin_vacuums(&self) -> Result<(), Error> {
        let due = self.with_gone(|state, _, _| {
            state.note_finished_vacuums();
            // A volume that was reopened between the vacuums of two slots would have to be sealed again.
            state.vacuum.running.values().for_each(|(volume, _)| state.reopening.set_aside(volume.id, now(), REPORT_AGE_MAX));
            state.vacuum.due()
        })?;
        let mut reads = 0;
        for (slot, to) in due {
            let is_begun = self.state().unknown_work(slot.at.volume, to).is_some();
            if reads < CHOSEN_MAX && (is_begun || self.state().takes_vacuum(&slot, to)) {
                reads += 1;
                if !self.vacuum(slot, to, is_begun).await? {
                    self.state().vacuum.pause(slot.at.volume, to.drive);
                }
            }
        }
        Ok(())
    }

    /// Take the next step towards the vacuum of a slot. False if it is a stray, or its volume is not intact.
    async fn vacuum(&self, WastefulSlot { at, .. }: WastefulSlot, to: SlotPlace, is_begun: bool) -> Result<bool, Error> {
        let volume = match self.read(Query::Volume { volume: at.volume }, now() + STEP).await {
            Ok((_, Reply::Volume(volume))) => volume,
            Ok((_, other)) => return Err(unexpected(&other)),
            Err(Error::NoSuchVolume) => return Ok(false),
            Err(error) => return Err(error),
        };
        let is_in_layout = volume.generation == at.generation && volume.slots.get(usize::from(at.slot.0)) == Some(&to);
        if !is_in_layout || !self.with_gone(|state, map, _| state.is_intact(&volume, &state.unusable(map)))? {
            return Ok(false);
        }
        self.state().reopening.set_aside(volume.id, now(), REPORT_AGE_MAX);
        if volume.state != VolumeState::Sealed {
            self.state().seal_for_vacuum(&volume);
        } else if is_begun || self.begin_work(&volume, Plan::Move { slot: at.slot, to, at_risk: volume.at_risk }).await? {
            runtime::probe!("placement: a slot is vacuumed");
            tracing::info!(slot = %at, drive = %to.drive, "a vacuum was scheduled");
            let mut state = self.state();
            let attempt = state.unknown_work(volume.id, to);
            state.vacuum.running.extend(attempt.map(|attempt| (attempt, (volume, to.drive))));
        }
        Ok(true)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use control::testing::{map, sealed_volume};
    use protocol::{Generation, SlotIndex, layout::SlotAddress};

    #[test]
    fn a_failed_vacuum_pauses_its_slot_and_no_repair() {
        let (mut state, volume) = (State::default(), sealed_volume(1, [0, 1, 2, 3, 4, 5]));
        let (to, at) = (volume.slots[0], SlotAddress { volume: volume.id, generation: Generation(0), slot: SlotIndex(0) });
        let plan = Plan::Move { slot: at.slot, to, at_risk: false };
        state.healing.since = Some(now());
        state.healing.works.insert(Work { volume: volume.id, epoch: volume.epoch, attempt: 7, plan });
        state.vacuum.reports.insert(to.node, (now(), vec![WastefulSlot { needed_bytes: 1, at, drive: to.drive }]));
        assert_eq!((state.vacuum.due().len(), state.unknown_work(at.volume, to)), (1, Some(7)));
        state.vacuum.running.insert(7, (volume, to.drive));
        assert_eq!(state.rebuilds(), Ok(Vec::new()));
        assert_eq!([6, 7].map(|attempt| state.vacuum_failed(at.volume, attempt, "")), [false, true]);
        assert!(state.vacuum.due().is_empty() && state.healing.is_free(at.volume) && state.healing.waits().is_empty());
    }

    #[test]
    fn a_volume_with_a_lost_drive_is_not_vacuumed() {
        let state = State { lost: [DriveId(6)].into(), ..State::default() };
        assert_eq!(
            [5, 6].map(|last| state.is_intact(&sealed_volume(1, [0, 1, 2, 3, 4, last]), &state.unusable(&map(1, 1, 6)))),
            [true, false]
        );
    }
}
