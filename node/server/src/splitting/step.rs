//! What the leader of a partition does next. Pure: it follows from the partition's rows and the partition table, so any successor continues.
//!
//! Always holds:
//! - Under the recovery number of its beginning, only the parent's log or an active child ends a split. After a recovery only the child can tell.
//! - A range is set only after the open split has ended, and widened only over rows that are complete.
//! - Pruning waits until the table shows the partition and its neighbour as active.

use consensus::members::ID_STEP_MAX;
use consensus::{Members, ReplicaPlace};
use control::PartitionTable;
use control::partitions::{ChildRow, ChildState, SplitEvidence};
use metadata::Range;
use metadata::split::{Child, Ownership, SplitOutcome, SplitPhase, SplitState};
use node_local::table_follower::{child, position};
use protocol::GroupId;
use std::time::Duration;

/// How long the first try may keep a parent frozen before it decides.
const FREEZE_FIRST: Duration = Duration::from_secs(1);
/// The same for any try. With the decision and the activation it stays below the 4 s that a write waits for a split.
const FREEZE_MAX: Duration = Duration::from_secs(3);

/// What the leader has read: first the rows, then the root group's table.
pub(super) struct PartitionFacts<'a> {
    pub partition: GroupId,
    pub state: &'a SplitState,
    pub recovery_number: u64,
    pub members: &'a Members,
    pub table: &'a PartitionTable,
}

/// What lets clients write again. It does not wait for the root group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum UrgentStep {
    /// A handover runs from freeze to decision in one go. A freeze that a leader finds is left over.
    Abandon(GroupId),
    Activate(Child),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum SplitStep<'a> {
    /// It is an inactive child whose split is open, or an abandoned one.
    AwaitParent,
    /// It is a child that serves, and the table does not show that yet.
    ReportActive,
    ActivateByTable,
    /// The first range after a recovery or restore. The root group must know it first.
    ClaimRange(Ownership),
    /// Its rows have forgotten a split.
    Narrow(Ownership),
    /// Bring the learners on, and hand over once they are ready.
    Copy(&'a ChildRow),
    /// Tell the root group how the split has ended.
    Record(GroupId, SplitEvidence),
    /// The same for an abandonment, unless the child answers as active. All drives of the parent may be old copies from before the handover.
    RecordUnlessActive(GroupId, SplitEvidence),
    /// Only the child can tell how the split has ended. If it is not active, the evidence holds.
    Bar(&'a ChildRow, SplitEvidence),
    RemoveLearners(&'a ChildRow),
    Prune,
    /// Rows and table contradict each other. A recovered root group may yet get what it lacks.
    Disagree(&'static str),
    /// It has given keys to this child, which the table does not show as active.
    MissChild(GroupId),
    Rest,
}

/// `noted` is the node's table.
pub(super) fn urgent_step(state: &SplitState, noted: &PartitionTable) -> Option<UrgentStep> {
    let noted_as = |child: &Child| noted.row(child.group).map(|row| row.state);
    match &state.phase {
        _ if state.awaits_range => None,
        // Old copies of frozen rows must not take writes for the child's keys.
        SplitPhase::Frozen { child, .. } if noted_as(child) != Some(ChildState::Active) => Some(UrgentStep::Abandon(child.group)),
        SplitPhase::Serving if state.outcome == Some(SplitOutcome::HandedOver) => {
            let is_open = |next: &Child| next.group == state.last_child && noted_as(next).is_none_or(|state| state.is_open());
            state.ownership.next.clone().filter(is_open).map(UrgentStep::Activate)
        }
        _ => None,
    }
}

pub(super) fn next_step<'a>(facts: &PartitionFacts<'a>) -> SplitStep<'a> {
    let PartitionFacts { partition, state, members, table, .. } = *facts;
    let (own, listed) = (&state.ownership, listed_ownership(table, partition));
    if let Some(row) = table.row(partition).filter(|row| row.state != ChildState::Active) {
        // Its parent may fail before it tells the root group.
        return if row.state.is_open() && was_activated(state, row) { SplitStep::ReportActive } else { SplitStep::AwaitParent };
    }
    if own.range.low != listed.range.low {
        return SplitStep::Disagree("its range does not begin where the partition table says");
    }
    if matches!(state.phase, SplitPhase::Inactive { .. }) {
        return SplitStep::ActivateByTable;
    }
    if !state.awaits_range && !listed.range.includes(&own.range) {
        return SplitStep::Narrow(listed);
    }
    if let Some(row) = table.open_split(partition) {
        return step_of_split(facts, row);
    }
    if state.awaits_range {
        let is_forgotten = own.next.as_ref().is_some_and(|next| table.row(next.group).is_none());
        let stays = !own.range.includes(&listed.range) && (is_forgotten || !state.complete.includes(&listed.range));
        return SplitStep::ClaimRange(if stays { own.clone() } else { listed });
    }
    let has_learners = |row: &&ChildRow| row.parent == partition && row.learners.iter().any(|learner| may_learn(members, learner));
    match (table.rows().find(has_learners), &own.next) {
        _ if state.phase != SplitPhase::Serving => SplitStep::Disagree("it is frozen for a split that the partition table lacks"),
        (Some(row), _) => SplitStep::RemoveLearners(row),
        (None, Some(next)) if own.range != listed.range => SplitStep::MissChild(next.group),
        _ if state.pruning.is_some() => SplitStep::Prune,
        _ => SplitStep::Rest,
    }
}

fn step_of_split<'a>(facts: &PartitionFacts<'a>, row: &'a ChildRow) -> SplitStep<'a> {
    let PartitionFacts { state, recovery_number, .. } = *facts;
    let reaches_child = |range: &Range| range.high.as_ref().is_none_or(|high| *high > position(&row.low));
    let decided = |is_handed_over| SplitEvidence::ParentDecided { recovery_number, is_handed_over };
    let record = |evidence| SplitStep::Record(row.child, evidence);
    if state.awaits_range || recovery_number != row.recovery_number {
        return match row.state {
            // Pruning had waited for the child, so the table has gone back.
            _ if !reaches_child(&state.complete) && state.last_child == row.child && state.outcome == Some(SplitOutcome::HandedOver) => {
                record(SplitEvidence::ChildActive)
            }
            ChildState::Copying => record(SplitEvidence::ParentRecovered { recovery_number }),
            _ => SplitStep::Bar(row, SplitEvidence::ChildBarred { recovery_number }),
        };
    }
    match state.outcome {
        _ if state.last_child < row.child && state.phase == SplitPhase::Serving => SplitStep::Copy(row),
        _ if state.last_child < row.child => SplitStep::Disagree("it is frozen, although this node knows its child to be active"),
        Some(SplitOutcome::HandedOver) if state.last_child == row.child => record(decided(true)),
        Some(_) if state.last_child == row.child => SplitStep::RecordUnlessActive(row.child, decided(false)),
        _ if reaches_child(&state.ownership.range) => SplitStep::RecordUnlessActive(row.child, decided(false)),
        _ => SplitStep::Bar(row, decided(false)),
    }
}

impl SplitStep<'_> {
    /// Whether the partition that has this step to take owns no key that the table gives to another.
    pub(super) fn confirms_range(&self, state: &SplitState) -> bool {
        let is_about_range =
            matches!(self, Self::AwaitParent | Self::ReportActive | Self::ActivateByTable | Self::Narrow(_) | Self::Disagree(_));
        !is_about_range && !state.awaits_range
    }
}

/// Whether rows with `state` are those of the child of `row`, and serve.
pub(super) fn was_activated(state: &SplitState, row: &ChildRow) -> bool {
    state.phase == SplitPhase::Serving && state.ownership.range.low == Some(position(&row.low))
}

/// Whether it is a learner, or a late command of a former leader could still make it one.
fn may_learn(members: &Members, learner: &ReplicaPlace) -> bool {
    members.learners.contains(learner) || (1..=ID_STEP_MAX).contains(&learner.replica.0.saturating_sub(members.last.0))
}

fn listed_ownership(table: &PartitionTable, partition: GroupId) -> Ownership {
    let next = table.next(partition);
    Ownership::new(Range::new(table.low(partition).map(position), next.map(|next| position(&next.low))), next.map(child))
}

/// All that the steps of `partition` take from `table`.
pub(super) fn concerning(table: &PartitionTable, partition: GroupId) -> Vec<(GroupId, ChildState)> {
    let own = table.rows().filter(|row| row.child == partition || row.parent == partition);
    own.chain(table.next(partition)).map(|row| (row.child, row.state)).collect()
}

/// How long the parent of `row` may stay frozen before it abandons the split. It doubles with each abandonment in a row.
pub(super) fn freeze_time(table: &PartitionTable, row: &ChildRow) -> Duration {
    let earlier = table.rows().filter(|other| other.parent == row.parent && other.child < row.child);
    earlier.fold(FREEZE_FIRST, |time, other| if other.state == ChildState::Active { FREEZE_FIRST } else { FREEZE_MAX.min(time * 2) })
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
