use super::*;
use ChildState::{Abandoned, Active, Copying, Forking};
use consensus::members::Change;
use consensus::{GroupSpec, ReplicaPlace};
use metadata::Position;
use metadata::split::FreezeStamp;
use node_local::table_follower::border;
use protocol::{BucketId, DriveId, NodeId, ReplicaId, wire};

const PARENT: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(5);
/// The parent's recovery number when the split begins, and after a recovery.
const BEGUN: u64 = 0;
const RECOVERED: u64 = 7;

fn place(replica: u64) -> ReplicaPlace {
    ReplicaPlace { replica: ReplicaId(replica), node: NodeId(1), drive: DriveId(1) }
}

fn middle() -> Position {
    Position::new(BucketId(1), "m")
}

fn row(state: ChildState) -> ChildRow {
    let mut row = ChildRow::new(CHILD, PARENT, PARENT, border(&middle()), vec![place(2)], BEGUN);
    row.state = state;
    row
}

fn table(state: ChildState) -> PartitionTable {
    [row(state)].into_iter().collect()
}

fn lower() -> Ownership {
    Ownership::new(Range::new(None, Some(middle())), Some(child(&row(Active))))
}

/// Only `metadata` builds these values.
fn from_fields<T: serde::de::DeserializeOwned>(fields: impl serde::Serialize) -> T {
    wire::decode(&wire::encode(&fields)).unwrap()
}

fn stamp() -> FreezeStamp {
    from_fields((9u64, 6u32))
}

fn changed(mut state: SplitState, change: impl FnOnce(&mut SplitState)) -> SplitState {
    change(&mut state);
    state
}

fn whole() -> SplitState {
    SplitState::default()
}

fn frozen() -> SplitState {
    changed(whole(), |state| state.phase = SplitPhase::Frozen { child: child(&row(Forking)), at: middle(), copy: stamp() })
}

fn abandoned() -> SplitState {
    changed(whole(), |state| (state.last_child, state.outcome) = (CHILD, Some(SplitOutcome::Abandoned)))
}

fn handed_over() -> SplitState {
    changed(whole(), |state| {
        (state.last_child, state.outcome) = (CHILD, Some(SplitOutcome::HandedOver));
        (state.ownership, state.pruning) = (lower(), Some(from_fields((0u64, 0u32))));
    })
}

fn pruned() -> SplitState {
    changed(handed_over(), |state| (state.complete, state.pruning) = (lower().range, None))
}

fn recovered(state: SplitState) -> SplitState {
    changed(state, |state| state.awaits_range = true)
}

/// The parent's, after these changes.
fn members(changes: &[Change]) -> Members {
    let mut members = Members::founding(&GroupSpec { group: PARENT, voters: vec![place(1)] });
    changes.iter().for_each(|change| _ = members.take(*change).unwrap());
    members
}

fn step_with<'a>(partition: GroupId, state: &'a SplitState, members: &'a Members, table: &'a PartitionTable) -> SplitStep<'a> {
    next_step(&PartitionFacts { partition, state, recovery_number: if state.awaits_range { RECOVERED } else { BEGUN }, members, table })
}

/// Checks the step of a parent without learners, and whether other jobs may work on it.
#[track_caller]
fn check(state: SplitState, table: PartitionTable, expected: SplitStep<'_>, confirms_range: bool) {
    let members = members(&[Change::RemoveLearner(ReplicaId(2))]);
    let step = step_with(PARENT, &state, &members, &table);
    assert_eq!((step.confirms_range(&state), step), (confirms_range, expected));
}

fn decided(is_handed_over: bool) -> SplitStep<'static> {
    let evidence = SplitEvidence::ParentDecided { recovery_number: BEGUN, is_handed_over };
    // Old copies of the parent's drives abandon a split that it had handed over.
    if is_handed_over { SplitStep::Record(CHILD, evidence) } else { SplitStep::RecordUnlessActive(CHILD, evidence) }
}

#[test]
fn any_leader_continues_a_split_from_its_rows() {
    check(whole(), PartitionTable::default(), SplitStep::Rest, true);
    check(whole(), table(Copying), SplitStep::Copy(&row(Copying)), true);
    check(whole(), table(Forking), SplitStep::Copy(&row(Forking)), true);
    check(abandoned(), table(Forking), decided(false), true);
    check(abandoned(), table(Abandoned), SplitStep::Rest, true);
    check(handed_over(), table(Forking), decided(true), true);
    check(handed_over(), table(Active), SplitStep::Prune, true);
    check(pruned(), table(Active), SplitStep::Rest, true);
}

#[test]
fn a_freeze_ends_and_a_child_is_activated_without_the_root_group() {
    for noted in [PartitionTable::default(), table(Copying), table(Forking)] {
        assert_eq!(urgent_step(&frozen(), &noted), Some(UrgentStep::Abandon(CHILD)));
        assert_eq!(urgent_step(&handed_over(), &noted), Some(UrgentStep::Activate(child(&row(Forking)))));
        assert_eq!([whole(), abandoned()].map(|state| urgent_step(&state, &noted)), [None, None]);
    }
    assert_eq!([Active, Abandoned].map(|state| urgent_step(&handed_over(), &table(state))), [None, None]);
}

/// A recovery may have applied an outcome that was never committed.
#[test]
fn the_outcome_in_recovered_rows_does_not_count() {
    let barred = SplitEvidence::ChildBarred { recovery_number: RECOVERED };
    for state in [whole(), frozen(), abandoned(), handed_over()].map(recovered) {
        assert_eq!(urgent_step(&state, &table(Forking)), None);
        check(state.clone(), table(Forking), SplitStep::Bar(&row(Forking), barred), false);
        check(state, table(Copying), SplitStep::Record(CHILD, SplitEvidence::ParentRecovered { recovery_number: RECOVERED }), false);
    }
}

#[test]
fn a_child_whose_rows_the_parent_has_pruned_is_never_abandoned() {
    for state in [Copying, Forking] {
        check(recovered(pruned()), table(state), SplitStep::Record(CHILD, SplitEvidence::ChildActive), false);
    }
    let split_again = changed(pruned(), |state| state.last_child = GroupId(6));
    check(
        split_again,
        table(Forking),
        SplitStep::Bar(&row(Forking), SplitEvidence::ParentDecided { recovery_number: BEGUN, is_handed_over: false }),
        true,
    );
    check(changed(abandoned(), |state| state.last_child = GroupId(6)), table(Forking), decided(false), true);
}

#[test]
fn a_recovered_partition_takes_its_range_from_the_table_but_only_over_complete_rows() {
    let claims = |state, table, ownership| check(recovered(state), table, SplitStep::ClaimRange(ownership), false);
    claims(whole(), PartitionTable::default(), Ownership::WHOLE);
    claims(whole(), table(Active), lower());
    claims(frozen(), table(Abandoned), Ownership::WHOLE);
    claims(handed_over(), table(Abandoned), Ownership::WHOLE);
    claims(pruned(), table(Abandoned), lower());
    claims(handed_over(), PartitionTable::default(), lower());
}

#[test]
fn old_copies_of_a_parent_are_narrowed_before_any_job_works_on_them() {
    for state in [whole(), frozen()] {
        assert_eq!(urgent_step(&state, &table(Active)), None);
        check(state, table(Active), SplitStep::Narrow(lower()), false);
    }
}

#[test]
fn a_parent_keeps_the_rows_of_a_child_that_the_table_does_not_show_as_active() {
    for table in [PartitionTable::default(), table(Abandoned)] {
        check(handed_over(), table, SplitStep::MissChild(CHILD), true);
    }
}

#[test]
fn a_child_waits_for_the_table_and_an_empty_replica_never_passes_for_it() {
    let serving = changed(handed_over(), |state| state.ownership = Ownership::new(Range::new(Some(middle()), None), None));
    let inactive = changed(serving.clone(), |state| state.phase = SplitPhase::Inactive { copy: stamp(), is_barred: true });
    let (members, active) = (members(&[]), table(Active));
    for table in [Copying, Forking, Abandoned].map(table) {
        assert_eq!(step_with(CHILD, &inactive, &members, &table), SplitStep::AwaitParent);
        assert_eq!(step_with(CHILD, &whole(), &members, &table), SplitStep::AwaitParent);
        let if_serving = if table.open_split(PARENT).is_some() { SplitStep::ReportActive } else { SplitStep::AwaitParent };
        assert_eq!(step_with(CHILD, &serving, &members, &table), if_serving);
    }
    assert_eq!(step_with(CHILD, &inactive, &members, &active), SplitStep::ActivateByTable);
    assert_eq!(step_with(CHILD, &serving, &members, &active), SplitStep::Prune);
    assert!(matches!(step_with(CHILD, &whole(), &members, &active), SplitStep::Disagree(_)));
}

#[test]
fn learners_are_removed_or_barred_once_their_split_has_ended() {
    let (state, table) = (abandoned(), table(Abandoned));
    let removes = |changes: &[Change]| matches!(step_with(PARENT, &state, &members(changes), &table), SplitStep::RemoveLearners(_));
    assert!(removes(&[]) && removes(&[Change::AddLearner(place(2))]));
    assert!(!removes(&[Change::AddLearner(place(2)), Change::Enter(ReplicaId(2))]), "a recovered root group gave the id to a voter");
}

#[test]
fn each_abandonment_in_a_row_doubles_the_time_of_the_next_freeze() {
    let states = [Abandoned, Abandoned, Abandoned, Active, Abandoned, Copying];
    let numbered = |(state, id)| {
        let mut row = row(state);
        row.child = GroupId(id);
        row
    };
    let table: PartitionTable = states.into_iter().zip(5..).map(numbered).collect();
    assert_eq!(table.rows().map(|row| freeze_time(&table, row).as_secs()).collect::<Vec<_>>(), [1, 2, 3, 3, 1, 2]);
}
