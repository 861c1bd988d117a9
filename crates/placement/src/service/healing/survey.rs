//! Finds the volumes that are due for a rebuild or to be spread, by scanning the leader's table of all volumes.
//!
//! Always holds: the queue has the most urgent volumes of the whole cluster, as of the last scan. Each is in it once.

use super::{CHOSEN_MAX, RebuildState};
use crate::policy::domains::drives;
use crate::service::RootLeader;
use crate::service::scanning::scan;
use control::Error;
use control::policy::scheme_choice::Exclusion;
use control::root::volumes::works::LEVEL_7_WORKS_MAX;
use control::volume_table::VolumeTable;
use protocol::{DriveId, Scheme, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Between two scans.
const ROUND_PAUSE: Duration = Duration::from_secs(10);
/// The same, if the last scan found nothing to do.
const CLEAN_PAUSE: Duration = Duration::from_secs(120);
/// Most volumes in the queue. Those that are worked on count too.
const DUE_MAX: usize = 4 * LEVEL_7_WORKS_MAX;
/// The rank of a volume that is written off.
const LAST: usize = usize::MAX;

/// What is due while one set of drives is gone.
#[derive(Default)]
pub(super) struct Survey {
    gone: BTreeSet<DriveId>,
    /// Drives from which nothing can be read at present.
    away: BTreeSet<DriveId>,
    /// Drives that can take slots, as of the last pass.
    takers: BTreeSet<DriveId>,
    /// When the next round begins.
    pub begins: Option<Instant>,
    /// Due volumes, ordered by their number of spare readable slots; and the same by volume.
    due: BTreeSet<(usize, VolumeId)>,
    spares: BTreeMap<VolumeId, usize>,
    /// The last one for which drives were sought.
    sought: Option<(usize, VolumeId)>,
    /// Slots on each drive that is gone, at the last scan.
    left: Option<BTreeMap<DriveId, u64>>,
}

/// What the survey knows of a slot's drive.
#[derive(Clone, Copy)]
struct DrivePresence {
    is_gone: bool,
    is_away: bool,
}

/// The spare readable slots of a volume, if it is due.
fn urgency(scheme: Scheme, state: VolumeState, at_risk: bool, slots: impl Iterator<Item = DrivePresence> + Clone) -> Option<usize> {
    let is_whole = slots.clone().all(|slot| !slot.is_gone);
    let is_due = match state {
        VolumeState::Sealed => !is_whole || at_risk,
        // Open volumes on a drive that is gone get sealed anyway. An idle one at risk would never be sealed otherwise.
        VolumeState::Open => is_whole && at_risk,
        VolumeState::Building => false,
    };
    // A drive that was declared lost still serves as a source while it answers. With too few sources the volume waits for the next round.
    is_due.then(|| slots.filter(|slot| !slot.is_away).count())?.checked_sub(scheme.data())
}

impl RootLeader {
    /// Scan the volumes if it is time, the set of gone drives has changed, or another drive can take their slots.
    pub(super) async fn survey(&self) -> Result<(), Error> {
        let round = self.with_gone(|state, map, gone| {
            let unusable = state.liveness.unusable(map);
            let is_calm = gone.is_empty() && state.volumes.at_risk == 0;
            let barred = state.targets(map, gone).barred;
            let takers = map.nodes.iter().flat_map(|node| &node.drives).map(|drive| drive.id).filter(|drive| !barred.contains(drive));
            let survey = &mut state.healing.survey;
            if survey.gone != *gone {
                // A drive that is back may have what rebuilds have lacked. One that has gone brings new and urgent work.
                state.healing.pauses.clear();
                *survey = Survey { gone: gone.clone(), ..Survey::default() };
            }
            survey.away = unusable.into_iter().filter(|(_, why)| !matches!(why, Exclusion::Full(_))).map(|(drive, _)| drive).collect();
            survey.note_takers(takers.collect());
            let is_idle = is_calm || survey.begins.is_some_and(|begins| now() < begins);
            (!is_idle).then(|| Survey { gone: survey.gone.clone(), away: survey.away.clone(), ..Survey::default() })
        })?;
        let Some(mut round) = round else { return Ok(()) };
        let left = round.take_all(&self.current_table().await?.table).await;
        let volumes_at_risk = self.state().volumes.at_risk;
        self.state().healing.survey.end_round(round.due, left, volumes_at_risk);
        Ok(())
    }
}

impl Survey {
    /// Queue the due volumes, and return the number of slots on each gone drive that has any.
    async fn take_all(&mut self, table: &VolumeTable) -> BTreeMap<DriveId, u64> {
        let presences: Vec<DrivePresence> = table.drives.iter().map(|drive| self.presence(*drive)).collect();
        let mut slots = vec![0; presences.len()];
        scan(table, |id, row| {
            row.drives().for_each(|number| slots[number] += 1);
            if let Some(spare) = urgency(row.scheme, row.state, row.at_risk, row.drives().map(|number| presences[number])) {
                self.queue(spare, id);
            }
        })
        .await;
        table.drives.iter().copied().zip(slots).filter(|(drive, slots)| *slots > 0 && self.gone.contains(drive)).collect()
    }

    /// A volume that has found no free drive has left the queue. So a drive that becomes free ends the pause: until the next scan, the
    /// rebuild would wait, and the status would go on saying that no drive is free.
    fn note_takers(&mut self, takers: BTreeSet<DriveId>) {
        if !takers.is_subset(&self.takers) && self.left.as_ref().is_some_and(|left| !left.is_empty()) {
            self.begins = None;
        }
        self.takers = takers;
    }

    fn end_round(&mut self, found: BTreeSet<(usize, VolumeId)>, left: BTreeMap<DriveId, u64>, volumes_at_risk: u64) {
        found.into_iter().for_each(|(spare, volume)| self.queue(spare, volume));
        // A drive that is gone gets no new slots. So a clean result stays clean, except for work that was already in flight.
        // A volume at risk that is still being built is due in a moment.
        let is_clean = self.due.is_empty() && left.is_empty() && volumes_at_risk == 0;
        self.begins = Some(now() + if is_clean { CLEAN_PAUSE } else { ROUND_PAUSE });
        self.left = Some(left);
    }

    /// Give a volume that has changed its place in the queue.
    pub(super) fn take(&mut self, volume: &Volume) {
        match urgency(volume.scheme, volume.state, volume.at_risk, drives(&volume.slots).map(|drive| self.presence(drive))) {
            Some(spare) => self.queue(spare, volume.id),
            None if self.spares.get(&volume.id) == Some(&LAST) => {}
            None => self.remove(volume.id),
        }
    }

    /// [`take`](Self::take) a volume with a slot that was just filled. If that empties the queue, the next pass scans: a replacement or
    /// removal is complete only when a scan has found the drive empty.
    pub(super) fn take_filled(&mut self, volume: &Volume) {
        self.take(volume);
        if self.due.is_empty() && self.left.as_ref().is_some_and(|left| !left.is_empty()) {
            self.begins = None;
        }
    }

    /// Queue a volume behind all others, unless it is queued.
    pub(super) fn queue_last(&mut self, volume: VolumeId) {
        self.queue(self.spares.get(&volume).copied().unwrap_or(LAST), volume);
    }

    pub(super) fn remove(&mut self, volume: VolumeId) {
        if let Some(spare) = self.spares.remove(&volume) {
            self.due.remove(&(spare, volume));
        }
    }

    /// The least urgent volume makes room.
    pub(super) fn queue(&mut self, spare: usize, volume: VolumeId) {
        self.remove(volume);
        match self.due.last().copied().filter(|_| self.due.len() >= DUE_MAX) {
            Some(last) if last < (spare, volume) => return,
            Some((_, last)) => self.remove(last),
            None => {}
        }
        self.due.insert((spare, volume));
        self.spares.insert(volume, spare);
    }

    fn presence(&self, drive: DriveId) -> DrivePresence {
        DrivePresence { is_gone: self.gone.contains(&drive), is_away: self.away.contains(&drive) }
    }
}

impl RebuildState {
    /// All due volumes on which work may begin, the most urgent first.
    pub(crate) fn all_due(&self) -> Vec<VolumeId> {
        self.survey.due.iter().map(|(_, volume)| *volume).filter(|volume| self.is_free(*volume)).collect()
    }

    /// Whether work may begin on any due volume.
    pub(super) fn has_waiting_volumes(&self) -> bool {
        self.survey.due.iter().any(|(_, volume)| self.is_free(*volume))
    }

    /// The due volumes for this pass: the most urgent ones, and then those after the last one of the previous pass.
    pub(crate) fn due(&mut self) -> Vec<VolumeId> {
        let may_begin = |(_, volume): &&(usize, VolumeId)| self.is_free(*volume);
        let Survey { due, sought, .. } = &self.survey;
        let behind = |one: &&(usize, VolumeId)| sought.is_none_or(|sought| **one > sought);
        let in_turn = due.iter().filter(behind).chain(due.iter().filter(|one| !behind(one)));
        let chosen: Vec<(usize, VolumeId)> = in_turn.filter(may_begin).take(CHOSEN_MAX).copied().collect();
        // Otherwise the most urgent ones would get no more of the targets than the rest of a long queue.
        let with_head: BTreeSet<(usize, VolumeId)> = due.iter().filter(may_begin).take(CHOSEN_MAX).chain(&chosen).copied().collect();
        // If the batch is not full, the next pass begins with the most urgent volume again.
        self.survey.sought = chosen.last().copied().filter(|_| chosen.len() == CHOSEN_MAX);
        with_head.into_iter().map(|(_, volume)| volume).collect()
    }

    /// Whether the volume is queued for a rebuild, or to be spread.
    pub(crate) fn is_due(&self, volume: VolumeId) -> bool {
        self.survey.spares.contains_key(&volume)
    }

    /// The spare readable slots of a volume that is due. It stays due while it is worked on.
    pub(super) fn spare_slots(&self, volume: VolumeId) -> Option<usize> {
        self.survey.spares.get(&volume).copied()
    }

    /// Slots that are still on a drive which is gone; `None` while they are not counted.
    pub(crate) fn left_on(&self, drive: DriveId) -> Option<u64> {
        let left = self.survey.left.as_ref().filter(|_| self.survey.gone.contains(&drive))?;
        Some(left.get(&drive).copied().unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::testing::sealed_volume;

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
        for count in [10, 100, DUE_MAX as u64 + 500] {
            let survey = Survey { gone: [DriveId(0)].into(), away: [DriveId(1), DriveId(2)].into(), ..Survey::default() };
            let (mut healing, mut seen) = (RebuildState { survey, ..RebuildState::default() }, BTreeSet::new());
            for id in 1..=count {
                healing.survey.take(&sealed_volume(id, [[0, 1, 2, 5, 6, 7], [0, 1, 4, 5, 6, 7], [0, 3, 4, 5, 6, 7]][spare(id)]));
            }
            let turns: Vec<usize> = (0..300).flat_map(|_| healing.due()).filter(|id| seen.insert(*id)).map(|id| spare(id.0)).collect();
            let mut urgent: Vec<usize> = (1..=count).map(spare).collect();
            urgent.sort_unstable();
            urgent.truncate(DUE_MAX);
            assert_eq!(turns, urgent);
            assert_eq!([healing.due()[0], healing.due()[0]], [VolumeId(3); 2], "the most urgent one leads every pass");
        }
    }

    #[test]
    fn the_last_rebuilt_slot_ends_the_pause_between_scans() {
        let mut survey = Survey { gone: [DriveId(0)].into(), ..Survey::default() };
        survey.end_round([(1, VolumeId(1)), (1, VolumeId(2))].into(), [(DriveId(0), 2)].into(), 0);
        for (id, pauses) in [(1, true), (2, false)] {
            survey.take_filled(&sealed_volume(id, [6, 1, 2, 3, 4, 5]));
            assert_eq!(survey.begins.is_some(), pauses, "after volume {id}");
        }
        survey.end_round(BTreeSet::new(), BTreeMap::new(), 0);
        survey.take_filled(&sealed_volume(1, [7, 1, 2, 3, 4, 5]));
        assert!(survey.begins.is_some(), "a move needs no scan once the drive is known to be empty");
    }

    #[test]
    fn a_new_drive_ends_the_pause_while_slots_wait_for_one() {
        let mut survey = Survey { gone: [DriveId(0)].into(), takers: [DriveId(1), DriveId(2)].into(), ..Survey::default() };
        survey.end_round(BTreeSet::new(), [(DriveId(0), 2)].into(), 0);
        survey.note_takers([DriveId(1)].into());
        assert!(survey.begins.is_some());
        survey.note_takers([DriveId(1), DriveId(6)].into());
        assert!(survey.begins.is_none());
    }

    #[test]
    fn a_scan_that_misses_a_volume_at_risk_is_soon_repeated() {
        let mut survey = Survey::default();
        survey.end_round(BTreeSet::new(), BTreeMap::new(), 1);
        assert!(survey.begins <= Some(now() + ROUND_PAUSE));
    }

    #[test]
    fn a_volume_moves_back_in_the_queue_with_each_rebuilt_slot() {
        let gone = BTreeSet::from([DriveId(0), DriveId(1)]);
        let mut survey = Survey { away: gone.clone(), gone, ..Survey::default() };
        for (first, second, spare) in [(0, 1, Some(0)), (6, 1, Some(1)), (6, 7, None)] {
            survey.take(&sealed_volume(1, [first, second, 2, 3, 4, 5]));
            assert_eq!(survey.due, spare.map(|spare| (spare, VolumeId(1))).into_iter().collect());
        }
    }
}
