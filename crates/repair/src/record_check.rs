//! How far the check of the records has come, and which garbage waits for it. Pure, apart from its lock and the age of a refusal.
//!
//! If slots are set back and the metadata is not, the garbage queue may hold the last readable contents of some keys. Only a walk over all
//! records shows that, and it can take days. So a start *owes* each partition a walk, and the partition's leader keeps the *old* garbage,
//! from before that start, until the walk has ended. Later garbage was replaced by blobs that the present slots have taken.
//!
//! A machine may never run for a whole walk. So a walk goes on after a restart, and at its end frees the garbage from before it began.
//! The restart owes another walk, for the garbage that has come since.
//!
//! Always holds: unless writes are refused, old garbage goes only after a walk that began later has checked every record.

use crate::grace_period::RevisionSample;
use metadata::{GarbageId, StoredPosition};
use protocol::{GroupId, Revision};
use runtime::time::{Instant, now, since};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// How long the collector relies on the news that writes are refused. That is several of its rounds.
const REFUSAL_LASTS: Duration = Duration::from_secs(60);

/// Shared by a node's check and its collector. It keeps no garbage until the first look has turned it on.
#[derive(Default)]
pub struct RecordCheck(Mutex<State>);

#[derive(Default)]
struct State {
    is_on: bool,
    debts: BTreeMap<GroupId, CheckDebt>,
    /// The first sample of each partition in this process, with the partition's recovery number.
    starts: BTreeMap<GroupId, (RevisionSample, Option<u64>)>,
    positions: CheckPositions,
    is_slow: bool,
    /// The collector has met garbage that waits, since the last call of [`RecordCheck::take_has_waiting_garbage`].
    has_waiting_garbage: bool,
    refused: Option<Instant>,
}

#[derive(Clone, Copy)]
struct CheckDebt {
    /// The garbage up to this revision is old.
    old: Revision,
    /// No walk has begun since `old` was set.
    needs_walk: bool,
}

/// What outlasts a restart.
pub(crate) type CheckPositions = BTreeMap<GroupId, CheckPosition>;

/// The order of the fields is a disk format. Of two positions in one partition, the lesser frees less.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct CheckPosition {
    /// The garbage up to this revision has had its walk.
    checked: Revision,
    walk: Option<CheckWalk>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct CheckWalk {
    /// The garbage up to this revision is from before it began.
    frees: Revision,
    /// All records before it are checked.
    next: StoredPosition,
}

const UNCHECKED: CheckPosition = CheckPosition { checked: Revision(0), walk: None };

/// The old garbage of a partition: that up to `last`, of which that up to `checked` has had its walk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OldGarbage {
    pub checked: Revision,
    pub last: Revision,
}

/// Each copy of the positions is as old as the drive that it lies on. If that was set back, so were its slots, and the walk must go back too.
pub(crate) fn least(one: CheckPositions, mut other: CheckPositions) -> CheckPositions {
    one.into_iter().filter_map(|(partition, own)| Some((partition, own.min(other.remove(&partition)?)))).collect()
}

impl RecordCheck {
    pub(crate) fn turn_on(&self) {
        self.state().is_on = true;
    }

    /// The partition is at `revision`. The first call after the start decides which of its garbage is old.
    pub(crate) fn note_revision(&self, partition: GroupId, revision: Revision) {
        self.state().debts.entry(partition).or_insert(CheckDebt { old: revision, needs_walk: true });
    }

    /// The first look has found the partition at `revision`. The collector comes too late to tell what was deleted before the start.
    pub(crate) fn note_start(&self, partition: GroupId, revision: Revision, recovery_number: Option<u64>) {
        self.note_revision(partition, revision);
        self.state().starts.entry(partition).or_insert((RevisionSample { revision, at: now() }, recovery_number));
    }

    /// What was noted by [`note_start`](Self::note_start), unless the partition has gone back or was recovered since.
    pub(crate) fn start_sample(&self, partition: GroupId, revision: Revision, recovery_number: Option<u64>) -> Option<RevisionSample> {
        let (sample, noted_number) = *self.state().starts.get(&partition)?;
        (sample.revision <= revision && noted_number == recovery_number).then_some(sample)
    }

    /// Another node may have started on slots that were set back. All garbage up to `revision` is then old.
    pub(crate) fn owe_walk(&self, partition: GroupId, revision: Revision) {
        self.state().debts.insert(partition, CheckDebt { old: revision, needs_walk: true });
    }

    /// Whether a walk is owed or under way.
    pub(crate) fn is_due(&self, partition: GroupId) -> bool {
        let state = self.state();
        let is_under_way = state.positions.get(&partition).is_some_and(|position| position.walk.is_some());
        is_under_way || state.debts.get(&partition).is_none_or(|debt| debt.needs_walk)
    }

    /// Where the walk goes on. It begins one if none is under way. `None` until the partition's revision was noted.
    pub(crate) fn next_page(&self, partition: GroupId) -> Option<StoredPosition> {
        let mut state = self.state();
        let (debt, position) = state.of(partition)?;
        let walk = position.walk.get_or_insert_with(|| {
            debt.needs_walk = false;
            CheckWalk { frees: debt.old, next: StoredPosition::default() }
        });
        Some(walk.next.clone())
    }

    /// The records from [`next_page`](Self::next_page) up to `next`, or to the end, are checked.
    pub(crate) fn advance(&self, partition: GroupId, next: Option<StoredPosition>) {
        let mut state = self.state();
        let Some((_, position)) = state.of(partition) else { return };
        let Some(walk) = position.walk.take() else { return };
        match next {
            Some(next) => position.walk = Some(CheckWalk { next, ..walk }),
            None => position.checked = walk.frees,
        }
    }

    /// One walk of this process, which began at `revision`, has checked all records.
    pub(crate) fn note_checked(&self, partition: GroupId, revision: Revision) {
        let mut state = self.state();
        if let Some((debt, position)) = state.of(partition).filter(|(debt, _)| debt.old <= revision) {
            debt.needs_walk = false;
            *position = CheckPosition { checked: debt.old, walk: None };
        }
    }

    /// There is evidence of a rollback, so what was checked before may be lost by now. The walks that are due begin anew.
    pub(crate) fn discard_positions(&self) {
        let State { debts, positions, .. } = &mut *self.state();
        positions.retain(|partition, position| {
            let Some(debt) = debts.get_mut(partition) else { return false };
            debt.needs_walk |= position.walk.is_some();
            !debt.needs_walk
        });
    }

    pub(crate) fn positions(&self) -> CheckPositions {
        self.state().positions.clone()
    }

    /// Goes on from the `saved` positions of an earlier process, in the partitions that this one has not checked itself.
    pub(crate) fn resume(&self, mut saved: CheckPositions) {
        let mut state = self.state();
        saved.extend(std::mem::take(&mut state.positions).into_iter().filter(|(_, own)| *own != UNCHECKED));
        state.positions = saved;
    }

    /// `None` if the check is off.
    pub(crate) fn old_garbage(&self, partition: GroupId) -> Option<OldGarbage> {
        let mut state = self.state();
        let is_on = state.is_on;
        state.of(partition).filter(|_| is_on).map(|(debt, position)| OldGarbage { checked: position.checked, last: debt.old })
    }

    /// The end of the garbage that waits for a walk, if any does.
    pub(crate) fn last_waiting(&self, partition: GroupId) -> Option<GarbageId> {
        let old = self.old_garbage(partition).filter(|old| old.checked < old.last)?;
        Some(GarbageId { revision: old.last, ordinal: u8::MAX })
    }

    /// Whether garbage that would have to wait may go, because a full store keeps refusing writes.
    pub(crate) fn must_yield(&self) -> bool {
        let mut state = self.state();
        state.has_waiting_garbage = true;
        state.refused.is_some_and(|at| since(at) < REFUSAL_LASTS)
    }

    /// Only then is it worth asking all nodes whether they refuse writes.
    pub(crate) fn take_has_waiting_garbage(&self) -> bool {
        std::mem::take(&mut self.state().has_waiting_garbage)
    }

    pub(crate) fn note_refusals(&self, are_some: bool) {
        self.state().refused = are_some.then(now);
    }

    pub(crate) fn note_slow(&self, is_slow: bool) {
        self.state().is_slow = is_slow;
    }

    /// Whether the check has outlasted the time that the status waits for it after a start.
    pub fn is_slow(&self) -> bool {
        self.state().is_slow
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn of(&mut self, partition: GroupId) -> Option<(&mut CheckDebt, &mut CheckPosition)> {
        let debt = self.debts.get_mut(&partition)?;
        let position = self.positions.entry(partition).or_insert(UNCHECKED);
        // The partition has gone back, so the position would free garbage that it has never seen.
        if position.checked > debt.old || position.walk.as_ref().is_some_and(|walk| walk.frees > debt.old) {
            *position = UNCHECKED;
        }
        Some((debt, position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: GroupId = GroupId(1);

    fn at(row: u8) -> Option<StoredPosition> {
        Some(StoredPosition { row: vec![row], part: 0 })
    }

    fn start(saved: CheckPositions, revision: u64) -> RecordCheck {
        let check = RecordCheck::default();
        check.turn_on();
        check.note_revision(PARTITION, Revision(revision));
        check.resume(saved);
        check
    }

    /// Returns where the page began.
    fn step(check: &RecordCheck, next: Option<StoredPosition>) -> Option<StoredPosition> {
        let from = check.next_page(PARTITION);
        check.advance(PARTITION, next);
        from
    }

    fn waiting(check: &RecordCheck) -> (u64, u64) {
        check.old_garbage(PARTITION).map(|old| (old.checked.0, old.last.0)).unwrap()
    }

    fn half_way() -> CheckPositions {
        let check = start(CheckPositions::new(), 10);
        step(&check, at(5));
        check.positions()
    }

    #[test]
    fn a_walk_goes_on_after_a_restart_and_frees_only_the_garbage_from_before_it_began() {
        let check = start(half_way(), 20);
        check.note_revision(PARTITION, Revision(30));
        assert_eq!(waiting(&check), (0, 20));
        assert_eq!((step(&check, None), waiting(&check), check.is_due(PARTITION)), (at(5), (10, 20), true));
        assert_eq!(check.last_waiting(PARTITION).map(|id| id.revision), Some(Revision(20)));
        step(&check, None);
        assert_eq!((waiting(&check), check.is_due(PARTITION)), ((20, 20), false));
        assert_eq!(check.last_waiting(PARTITION), None);
        check.owe_walk(PARTITION, Revision(40));
        assert_eq!((waiting(&check), check.is_due(PARTITION)), ((20, 40), true));
    }

    #[test]
    fn each_sign_of_a_rollback_discards_the_position() {
        let beginning = Some(StoredPosition::default());
        let doubted = start(half_way(), 20);
        doubted.discard_positions();
        let gone_back = start(half_way(), 9);
        let beside_an_old_drive = start(least(half_way(), CheckPositions::new()), 20);
        for check in [doubted, gone_back, beside_an_old_drive] {
            assert_eq!(check.next_page(PARTITION), beginning);
        }
        let further = start(half_way(), 20);
        step(&further, None);
        assert_eq!(least(further.positions(), half_way()), half_way());
    }

    #[test]
    fn the_bytes_of_the_positions_stay_as_documented() {
        assert_eq!(protocol::wire::encode(&half_way()), [1, 1, 1, 0, 1, 10, 1, 5, 0]);
    }
}
