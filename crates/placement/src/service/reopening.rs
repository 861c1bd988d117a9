//! Reopens sealed volumes before new ones are created. Records refer to volumes, so two half-empty volumes can never be merged. Without
//! reopening, their number would grow with every brief drive failure.
//!
//! The nodes' reports of room are soft state and may be wrong. The state machine and the slots check each reopening.

use super::{RootLeader, State};
use control::commands::{Command, Query, Reply, unexpected};
use control::messages::leader::{DRIVE_AWAY, DriveRoom, RoomySlot};
use control::messages::relocation::VolumeUse;
use control::policy::scheme_choice::{Exclusion, SchemeChoice};
use control::{Error, Work};
use protocol::{ClassName, DriveId, Epoch, NodeId, Scheme, SlotIndex, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Volumes that are looked at for one writer.
const LOOKED_AT_MAX: usize = 16;
/// Slots of a drive that are known to have room.
const ROOMY_MAX: usize = 256;
/// How long to wait for the first room report of a usable drive. Without it each new leader would create needless volumes.
const PATIENCE: Duration = Duration::from_secs(3);
/// A volume that does not fit is looked at again after this long.
const ASIDE: Duration = Duration::from_secs(10);
/// First backoff for a volume that fails after being reopened. It doubles with each failure within [`COUNTS`].
const WAIT_MIN: Duration = Duration::from_secs(1);
const COUNTS: Duration = Duration::from_hours(1);
/// Most volumes that are remembered as reopened, or as set aside.
const REMEMBERED_MAX: usize = 4096;
/// A volume whose slots are not reopened by then is sealed again.
const REOPENED_WITHIN: Duration = Duration::from_secs(60);

/// The leader's soft state about sealed volumes.
#[derive(Default)]
pub(crate) struct ReopenState {
    /// Nodes whose programs can reopen slots.
    able: BTreeSet<NodeId>,
    /// Slots with room, from each drive's last report. Reports do not expire: a sealed slot gets no fuller, and a missing drive is not used
    /// anyway.
    room: BTreeMap<DriveId, BTreeSet<RoomySlot>>,
    /// Usable drives without a report, and when that was first noticed.
    unsaid: BTreeMap<DriveId, Instant>,
    /// When each volume was reopened last, and how often in vain.
    reopened: BTreeMap<VolumeId, (Instant, u32)>,
    /// Volumes that are not looked at until then.
    aside: BTreeMap<VolumeId, Instant>,
    /// Volumes whose slots are being reopened, and since when that is noticed.
    under_way: BTreeMap<VolumeId, Instant>,
    /// What candidates turned out to be for. Otherwise those of other classes would hide the rest.
    uses: BTreeMap<VolumeId, VolumeUse>,
}

impl ReopenState {
    /// Whether this node can reopen slots.
    pub(crate) fn is_able(&self, node: NodeId) -> bool {
        self.able.contains(&node)
    }

    pub(crate) fn hear(&mut self, node: NodeId, drives: Vec<DriveRoom>) {
        self.able.insert(node);
        for DriveRoom { drive, slots } in drives {
            self.room.insert(drive, slots.into_iter().take(ROOMY_MAX).collect());
        }
    }

    /// A slot of the volume may be full: drop the reports about it.
    pub(crate) fn forget(&mut self, volume: VolumeId) {
        self.room.values_mut().for_each(|slots| slots.retain(|slot| slot.at.volume != volume));
    }

    /// A slot failed for a reason other than its drive. A reopened volume backs off, twice as long for each failure within an hour.
    pub(crate) fn note_failure(&mut self, volume: VolumeId, now: Instant) {
        let Some((at, failures)) = self.reopened.get_mut(&volume) else { return };
        if now.saturating_duration_since(*at) >= COUNTS {
            *failures = 0;
        }
        let wait = WAIT_MIN.saturating_mul(1 << (*failures).min(16)).min(COUNTS);
        *failures += 1;
        self.set_aside(volume, now, wait);
    }

    pub(crate) fn note_use(&mut self, volume: VolumeId, used: VolumeUse) {
        if self.uses.len() >= REMEMBERED_MAX {
            self.uses.pop_first();
        }
        self.uses.insert(volume, used);
    }

    pub(crate) fn note_reopened(&mut self, volume: VolumeId, now: Instant) {
        if self.reopened.len() >= REMEMBERED_MAX {
            self.reopened.retain(|_, (at, _)| now.saturating_duration_since(*at) < COUNTS);
        }
        if self.reopened.len() < REMEMBERED_MAX || self.reopened.contains_key(&volume) {
            self.reopened.entry(volume).or_insert((now, 0)).0 = now;
        }
    }

    pub(crate) fn set_aside(&mut self, volume: VolumeId, now: Instant, wait: Duration) {
        if self.aside.len() >= REMEMBERED_MAX {
            self.aside.retain(|_, until| now < *until);
        }
        if self.aside.len() < REMEMBERED_MAX {
            let until = self.aside.entry(volume).or_insert(now);
            *until = (*until).max(now + wait);
        }
    }

    /// Volumes of which every slot is said to have room, on drives that `takes` lets pass, the emptiest first.
    pub(crate) fn candidates(&self, scheme: Scheme, takes: impl Fn(DriveId) -> bool, now: Instant) -> Vec<VolumeId> {
        let mut known: BTreeMap<VolumeId, (u64, BTreeSet<SlotIndex>)> = BTreeMap::new();
        for slot in self.room.iter().filter(|(drive, _)| takes(**drive)).flat_map(|(_, slots)| slots) {
            if slot.scheme == scheme {
                let (used, slots) = known.entry(slot.at.volume).or_default();
                *used = (*used).max(slot.used_bytes);
                slots.insert(slot.at.slot);
            }
        }
        let is_waiting = |volume: &VolumeId| self.aside.get(volume).is_some_and(|until| now < *until);
        let whole = known.into_iter().filter(|(volume, (_, slots))| slots.len() == scheme.total() && !is_waiting(volume));
        let mut whole: Vec<(u64, VolumeId)> = whole.map(|(volume, (used, _))| (used, volume)).collect();
        whole.sort_unstable();
        whole.into_iter().map(|(_, volume)| volume).collect()
    }

    /// Whether room was reported for exactly the slots of this layout.
    fn has_room(&self, volume: &Volume) -> bool {
        volume.slots.iter().zip(0..).all(|(place, index)| {
            let is_it = |slot: &RoomySlot| {
                (slot.at.volume, slot.at.generation, slot.at.slot) == (volume.id, volume.generation, SlotIndex(index))
                    && slot.scheme == volume.scheme
            };
            self.room.get(&place.drive).is_some_and(|slots| slots.iter().any(is_it))
        })
    }

    /// Whether the first report of one of these drives is still worth waiting for.
    fn is_awaiting(&mut self, usable: impl Iterator<Item = DriveId>, now: Instant) -> bool {
        let unsaid = usable.filter(|drive| !self.room.contains_key(drive));
        self.unsaid = unsaid.map(|drive| (drive, self.unsaid.get(&drive).copied().unwrap_or(now))).collect();
        self.unsaid.values().any(|since| now.saturating_duration_since(*since) < PATIENCE)
    }
}

impl State {
    /// A gateway reported a failed slot. True if a seal was queued.
    pub(crate) fn slot_failed(&mut self, volume: VolumeId, epoch: Option<Epoch>, slot: SlotIndex, reason: &str) -> bool {
        let is_of_drive = reason == DRIVE_AWAY;
        if is_of_drive && self.volumes.is_new(volume) {
            return false;
        }
        let is_news = self.volumes.report(volume, epoch, &format!("slot {slot}: {reason}"));
        // No backoff for a flapping drive: meanwhile new volumes would be created on the same drives, without end.
        if is_news && !is_of_drive {
            self.reopening.note_failure(volume, now());
        }
        is_news
    }

    /// Whether the volume can be reopened for a writer that must not use the `barred` drives.
    fn can_reopen(&self, volume: &Volume, work: Option<&Work>, choice: SchemeChoice, barred: &BTreeSet<DriveId>) -> bool {
        // As with open ones: a volume at risk serves only while nothing better can be made.
        let fits = volume.scheme == choice.scheme && (choice.at_risk || !volume.at_risk);
        let is_idle = volume.state == VolumeState::Sealed && work.is_none() && !self.healing.is_damaged(volume);
        // The room report may have been about a stray slot.
        let is_there = volume.slots.iter().all(|place| !barred.contains(&place.drive));
        fits && is_idle && is_there && self.reopening.has_room(volume)
    }
}

impl State {
    /// Seal volumes whose reopening broke off: nothing compares or moves their slots meanwhile, and other volumes may serve all writers.
    pub(crate) fn end_late_reopenings(&mut self) {
        let State { volumes, reopening, .. } = self;
        let present = volumes.reopening();
        let since = present.iter().map(|(id, _)| (*id, reopening.under_way.get(id).copied().unwrap_or_else(now)));
        reopening.under_way = since.collect();
        for (id, epoch) in present {
            if now().saturating_duration_since(reopening.under_way[&id]) >= REOPENED_WITHIN {
                volumes.report(id, Some(epoch), "its slots were not reopened in time");
            }
        }
    }
}

impl RootLeader {
    /// Record a room report. Only the drives of `node` count.
    pub(crate) fn hear_of_room(&self, node: NodeId, drives: Vec<DriveRoom>) -> Result<(), Error> {
        let mut state = self.state();
        let its = state.drives_of(node)?;
        state.reopening.hear(node, drives.into_iter().filter(|room| its.contains(&room.drive)).collect());
        Ok(())
    }

    /// Begin to reopen a sealed volume for a writer at `node`, if one fits. [`Error::Busy`] while room reports are awaited.
    /// `unusable` replaces the drives that get no new slots at present.
    pub(crate) async fn reopen(
        &self,
        class: ClassName,
        choice: SchemeChoice,
        unusable: Option<BTreeMap<DriveId, Exclusion>>,
        avoid: &BTreeSet<DriveId>,
        node: NodeId,
        deadline: Instant,
    ) -> Result<Option<Volume>, Error> {
        let (cluster, wanted) = (self.cluster()?, VolumeUse { class, retired: None });
        let map = &cluster.class(class).bootstrap.map;
        let (candidates, barred) = self.with_gone(|state, _, gone| {
            if state.volumes.sealed == 0 {
                return Ok((Vec::new(), BTreeSet::new()));
            }
            let unusable = unusable.unwrap_or_else(|| state.unusable(map));
            let takes = |drive: DriveId| !unusable.contains_key(&drive) && !gone.contains(&drive);
            let all = map.nodes.iter().flat_map(|node| &node.drives).map(|drive| drive.id);
            let State { volumes, reopening, .. } = &mut *state;
            let mut candidates = Vec::new();
            if reopening.is_able(node) {
                candidates = reopening.candidates(choice.scheme, |drive| takes(drive) && !avoid.contains(&drive), now());
                candidates.retain(|volume| !volumes.has(*volume) && reopening.uses.get(volume).is_none_or(|used| *used == wanted));
                if !volumes.idle_drives().is_empty() {
                    let on_idle = volumes.idle_drives().iter().filter_map(|drive| reopening.room.get(drive)).flatten();
                    let on_idle: BTreeSet<VolumeId> = on_idle.map(|slot| slot.at.volume).collect();
                    candidates.retain(|volume| on_idle.contains(volume));
                }
                candidates.truncate(LOOKED_AT_MAX);
            }
            // The writer's own node may be among those that have not reported yet.
            if candidates.is_empty() && reopening.is_awaiting(all.filter(|drive| takes(*drive)), now()) {
                runtime::probe!("placement: a writer waited for word of sealed volumes with room");
                return Err(Error::Busy);
            }
            Ok((candidates, unusable.into_keys().chain(gone.iter().copied()).chain(avoid.iter().copied()).collect()))
        })??;
        for id in candidates {
            let (volume, work) = match self.read(Query::VolumeAndWork { volume: id }, deadline).await {
                Ok((_, Reply::VolumeAndWork(volume, work))) => (volume, work),
                Ok((_, other)) => return Err(unexpected(&other)),
                // The volume was never recorded, or its row was lost in a recovery of the root group.
                Err(Error::NoSuchVolume) => {
                    self.state().reopening.set_aside(id, now(), COUNTS);
                    continue;
                }
                Err(error) => return Err(error),
            };
            let used = self.read_use(id, deadline).await?;
            self.state().reopening.note_use(id, used);
            if used != wanted {
                continue;
            }
            let can = self.state().can_reopen(&volume, work.as_ref(), choice, &barred);
            if !can {
                self.state().reopening.set_aside(id, now(), ASIDE);
                continue;
            }
            match self.propose(Command::ReopenVolume { volume: id, epoch: volume.epoch }, deadline).await {
                Ok((revision, Reply::Volume(volume))) => {
                    runtime::probe!("placement: a sealed volume is reopened");
                    tracing::info!(%id, epoch = %volume.epoch, scheme = %volume.scheme, "reopening a sealed volume");
                    let mut state = self.state();
                    state.volumes.enter(revision, volume.clone(), class);
                    state.reopening.note_reopened(id, now());
                    return Ok(Some(volume));
                }
                Ok((_, other)) => return Err(unexpected(&other)),
                Err(Error::Refused(why)) => {
                    tracing::debug!(%id, why, "a volume stays sealed");
                    self.state().reopening.set_aside(id, now(), ASIDE);
                }
                Err(error) => {
                    // It may have been reopened all the same.
                    self.look_again();
                    return Err(error);
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::layout::SlotAddress;
    use protocol::{Generation, SlotPlace};

    const DRIVES: u64 = 6;

    fn scheme() -> Scheme {
        "rs(4,2)".parse().unwrap()
    }

    fn at(volume: u64, slot: u64) -> SlotAddress {
        SlotAddress { volume: VolumeId(volume), generation: Generation(0), slot: SlotIndex(slot as u8) }
    }

    /// Slot i of each volume is on drive i: these volumes, and how much of them is used.
    fn said(reopening: &mut ReopenState, drive: u64, volumes: &[(u64, u64)]) {
        let slots =
            volumes.iter().map(|(volume, used_bytes)| RoomySlot { at: at(*volume, drive), scheme: scheme(), used_bytes: *used_bytes });
        reopening.hear(NodeId(1), vec![DriveRoom { drive: DriveId(drive), slots: slots.collect() }]);
    }

    fn candidates(reopening: &ReopenState, now: Instant) -> Vec<u64> {
        reopening.candidates(scheme(), |_| true, now).into_iter().map(|volume| volume.0).collect()
    }

    #[test]
    fn a_volume_has_room_once_all_its_slots_are_said_to_and_the_emptiest_comes_first() {
        let (mut reopening, now) = (ReopenState::default(), runtime::time::now());
        (0..DRIVES - 1).for_each(|drive| said(&mut reopening, drive, &[(1, 50), (2, 20), (3, 30)]));
        assert!(candidates(&reopening, now).is_empty());
        said(&mut reopening, DRIVES - 1, &[(1, 50), (2, 90)]);
        assert_eq!(candidates(&reopening, now), [1, 2]);
        assert!(reopening.candidates(scheme(), |drive| drive.0 != 3, now).is_empty());
        assert!(reopening.candidates("rs(3,3)".parse().unwrap(), |_| true, now).is_empty());
        let slots = (0..DRIVES).map(|drive| SlotPlace { node: NodeId(1), drive: DriveId(drive) }).collect();
        let (state, epoch, generation) = (VolumeState::Sealed, Epoch(2), Generation(0));
        let mut volume = Volume { id: VolumeId(1), scheme: scheme(), epoch, generation, state, slots, at_risk: false };
        assert!(reopening.has_room(&volume));
        // The slot came to be elsewhere: what was said is of a file that was left behind.
        volume.slots[2].drive = DriveId(77);
        assert!(!reopening.has_room(&volume));
        reopening.forget(VolumeId(1));
        assert_eq!(candidates(&reopening, now), [2]);
    }

    #[test]
    fn a_volume_that_fails_again_after_it_was_reopened_waits_twice_as_long_each_time() {
        let (mut reopening, begun) = (ReopenState::default(), runtime::time::now());
        (0..DRIVES).for_each(|drive| said(&mut reopening, drive, &[(1, 50)]));
        reopening.note_failure(VolumeId(1), begun);
        assert_eq!(candidates(&reopening, begun), [1], "it was not reopened before");
        let mut now = begun;
        for seconds in [1, 2, 4, 8] {
            reopening.note_reopened(VolumeId(1), now);
            reopening.note_failure(VolumeId(1), now);
            assert!(candidates(&reopening, now + Duration::from_millis(seconds * 1000 - 1)).is_empty());
            now += Duration::from_secs(seconds);
            assert_eq!(candidates(&reopening, now), [1]);
        }
        reopening.note_reopened(VolumeId(1), now);
        now += COUNTS;
        reopening.note_failure(VolumeId(1), now);
        assert_eq!(candidates(&reopening, now + WAIT_MIN), [1], "it served for an hour");
    }

    #[test]
    fn a_drive_of_which_nothing_was_said_is_waited_for_but_not_for_long() {
        let (mut reopening, now) = (ReopenState::default(), runtime::time::now());
        let drives = || (0..DRIVES).map(DriveId);
        assert!(reopening.is_awaiting(drives(), now));
        (1..DRIVES).for_each(|drive| said(&mut reopening, drive, &[]));
        assert!(reopening.is_awaiting(drives(), now + PATIENCE / 2));
        assert!(!reopening.is_awaiting(drives(), now + PATIENCE));
        assert!(!reopening.is_awaiting(drives().skip(1), now));
        // It was away meanwhile.
        assert!(reopening.is_awaiting(drives(), now + PATIENCE));
        said(&mut reopening, 0, &[]);
        assert!(!reopening.is_awaiting(drives(), now + PATIENCE));
    }
}
