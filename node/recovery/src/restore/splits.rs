//! Decides how each open split ends in a restore, and what each partition owns afterwards. Pure.
//!
//! Always holds:
//! - A child that may have taken a write is active, unless its recovered parent has served its keys since.
//! - While the parent runs under the recovery number of the split, only its log abandons the child.

use super::sources::RowCopy;
use control::PartitionTable;
use control::partitions::{Border, ChildRow, ChildState};
use metadata::split::{Child, Ownership, SplitPhase, SplitState};
use metadata::{Position, Range};
use protocol::GroupId;
use std::collections::BTreeMap;

/// Row `B` and the recovery number of each partition that answers, in the lineages that have begun a split.
pub(crate) type RunningRanges = BTreeMap<GroupId, (SplitState, u64)>;

/// How an open split ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SplitVerdict {
    Active,
    /// The running parent will never hand over.
    Abandoned,
    /// Abandoned, once the running parent has agreed.
    AskParent,
    /// Abandoned, once the running child has been barred.
    BarChild,
    /// Abandoned, as neither answers, and no copy of the child was activated. So the parent has not pruned.
    NeverActivated,
}

impl SplitVerdict {
    /// `copies` are those of all groups. `table` has `row`.
    pub(crate) fn of(row: &ChildRow, table: &PartitionTable, running: &RunningRanges, copies: &[RowCopy]) -> SplitVerdict {
        let holds_border = |range: &Range| range.split_at(&position(&row.low)).is_some();
        let (parent, child) = (running.get(&row.parent).filter(|(state, _)| !state.awaits_range), running.get(&row.child));
        let was_activated = child.is_some_and(|(state, _)| !matches!(state.phase, SplitPhase::Inactive { .. }))
            || copies.iter().any(|copy| copy.group == row.child && !copy.range.is_inactive)
            // Only an active child splits, or lets its parent prune.
            || table.rows().any(|other| other.parent == row.child)
            || copies.iter().any(|copy| copy.group == row.parent && !holds_border(&copy.range.complete));
        match parent {
            Some((state, _)) if !holds_border(&state.ownership.range) => SplitVerdict::Active,
            Some((_, number)) if *number != row.recovery_number => SplitVerdict::Abandoned,
            _ if was_activated => SplitVerdict::Active,
            Some((state, _)) if state.last_child >= row.child => SplitVerdict::Abandoned,
            Some(_) => SplitVerdict::AskParent,
            None if child.is_some() => SplitVerdict::BarChild,
            None => SplitVerdict::NeverActivated,
        }
    }

    pub(crate) fn state(self) -> ChildState {
        if self == SplitVerdict::Active { ChildState::Active } else { ChildState::Abandoned }
    }
}

/// `table` once these splits have ended.
pub(crate) fn settled(table: &PartitionTable, verdicts: &[(ChildRow, SplitVerdict)]) -> PartitionTable {
    let end = |row: &ChildRow| {
        let mut row = row.clone();
        row.state = verdicts.iter().find(|(open, _)| open.child == row.child).map_or(row.state, |(_, verdict)| verdict.state());
        row
    };
    let mut settled = table.clone();
    settled.merge(&table.rows().map(end).collect());
    settled
}

/// Whether the lineage of `group` has begun a split. The other partitions own their whole lineage, and need no range.
pub(crate) fn may_have_split(table: &PartitionTable, group: GroupId) -> bool {
    let lineage = table.lineage(group);
    table.rows().any(|row| row.lineage == lineage)
}

/// What `table` gives to a founding partition or an active child.
pub(crate) fn ownership(table: &PartitionTable, group: GroupId) -> Ownership {
    let next = table.next(group);
    let range = Range::new(table.low(group).map(position), next.map(|next| position(&next.low)));
    Ownership::new(range, next.map(|next| Child::new(next.child, next.voters())))
}

fn position(border: &Border) -> Position {
    Position::new(border.bucket, border.key.clone())
}

#[cfg(test)]
mod tests {
    use super::SplitVerdict::*;
    use super::*;
    use crate::restore::testing::{CHILD, PARENT, above, below, copy, row};

    fn runs(group: GroupId, number: u64, change: impl FnOnce(&mut SplitState)) -> RunningRanges {
        let mut state = SplitState::default();
        change(&mut state);
        [(group, (state, number))].into()
    }

    fn verdict(running: RunningRanges, copies: &[RowCopy]) -> SplitVerdict {
        let open = row(CHILD, PARENT, "m", ChildState::Forking);
        SplitVerdict::of(&open, &[open.clone()].into_iter().collect(), &running, copies)
    }

    fn of_child(is_inactive: bool) -> RowCopy {
        let mut copy = copy(CHILD, 1, Range::WHOLE);
        copy.range.is_inactive = is_inactive;
        copy
    }

    #[test]
    fn a_child_that_may_have_taken_writes_stays_although_the_table_says_forking() {
        assert_eq!(verdict(RunningRanges::new(), &[of_child(true), copy(PARENT, 9, Range::WHOLE)]), NeverActivated);
        assert_eq!(verdict(RunningRanges::new(), &[of_child(true), of_child(false)]), Active);
        assert_eq!(verdict(runs(CHILD, 0, |state| state.ownership.range = above("m")), &[]), Active);
        assert_eq!(verdict(runs(PARENT, 0, |state| state.ownership.range = below("m")), &[of_child(true)]), Active);
        assert_eq!(verdict(RunningRanges::new(), &[copy(PARENT, 9, below("m"))]), Active, "the parent has pruned");
        assert_eq!(verdict(runs(PARENT, 0, |_| {}), &[of_child(false)]), Active, "the parent runs from old copies of its drives");
        assert_eq!(verdict(runs(PARENT, 5, |state| state.awaits_range = true), &[of_child(false)]), Active);

        let table = [row(CHILD, PARENT, "m", ChildState::Forking), row(GroupId(9), CHILD, "t", ChildState::Copying)].into_iter().collect();
        assert_eq!(SplitVerdict::of(&row(CHILD, PARENT, "m", ChildState::Forking), &table, &RunningRanges::new(), &[]), Active);
    }

    #[test]
    fn a_parent_that_could_still_hand_over_must_agree_to_an_abandonment() {
        assert_eq!(verdict(runs(PARENT, 0, |_| {}), &[of_child(true)]), AskParent);
        assert_eq!(verdict(runs(PARENT, 0, |state| state.last_child = CHILD), &[of_child(true)]), Abandoned);
        let uncommitted = runs(PARENT, 5, |state| (state.awaits_range, state.ownership.range) = (true, below("m")));
        assert_eq!(verdict(uncommitted, &[of_child(true)]), NeverActivated, "a recovered parent's handover counts for nothing");
    }

    #[test]
    fn a_recovered_parent_that_serves_the_keys_keeps_them() {
        assert_eq!(verdict(runs(PARENT, 5, |_| {}), &[of_child(false)]), Abandoned);
    }

    #[test]
    fn the_ranges_follow_the_verdicts() {
        let open = row(CHILD, PARENT, "m", ChildState::Forking);
        let table: PartitionTable = [open.clone()].into_iter().collect();
        assert_eq!(ownership(&settled(&table, &[(open.clone(), BarChild)]), PARENT), Ownership::WHOLE);
        let active = settled(&table, &[(open.clone(), Active)]);
        assert_eq!(ownership(&active, PARENT), Ownership::new(below("m"), Some(Child::new(CHILD, open.voters()))));
        assert_eq!(ownership(&active, CHILD), Ownership::new(above("m"), None));
        assert_eq!([PARENT, CHILD, GroupId(2)].map(|group| may_have_split(&table, group)), [true, true, false]);
    }
}
