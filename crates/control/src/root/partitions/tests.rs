use super::*;
use crate::commands::{Command, Query, VERSION_10};
use crate::directory::Writes;
use crate::live_map::Resizing;
use crate::partitions::FollowedTable;
use crate::root::restoring::RootAmendment;
use crate::root::testing::Model;
use crate::{MapEdit, Root};
use ChildState::{Abandoned, Active, Copying, Forking};
use SplitEvidence::{ChildActive, ChildBarred, LearnersReady, ParentDecided, ParentRecovered};
use consensus::StateMachine;
use protocol::{BucketId, NodeId, ROOT, ReplicaId};

const PARENT: GroupId = GroupId(1);
const RECOVERED: u64 = 1_800_000_000;
const READY: SplitEvidence = LearnersReady { recovery_number: 0 };
const HANDED_OVER: SplitEvidence = ParentDecided { recovery_number: 0, is_handed_over: true };
const GIVEN_UP: SplitEvidence = ParentDecided { recovery_number: 0, is_handed_over: false };

fn border(key: &str) -> Border {
    Border::new(BucketId(7), key)
}

/// Five of the drives of the only node. Those from 45 on have no founding voter.
fn drives(first: u16) -> Vec<DriveId> {
    (first..first + 5).map(|ordinal| DriveId::at_bootstrap(NodeId(1), ordinal)).collect()
}

fn splitting(parent: GroupId, low: &str, first_drive: u16) -> Command {
    Command::BeginSplit { parent, recovery_number: 0, low: border(low), drives: drives(first_drive) }
}

impl Model {
    fn at_eighth_level() -> Model {
        let mut model = Model::founded(1, 1, 60);
        model.0.set_version(VERSION_10);
        for command in [Command::EnterEighthLevel, Command::SeedMap { mark: 1 }] {
            model.apply(command).result.unwrap();
        }
        model
    }

    fn child_of(&mut self, command: Command) -> Result<ChildRow, Error> {
        self.apply(command).result.map(|reply| if let Reply::Child(row) = reply { row } else { panic!("{reply:?}") })
    }

    /// The child of a split of [`PARENT`] at `m`, after all of `evidence`.
    fn split_until(&mut self, evidence: &[SplitEvidence]) -> GroupId {
        let child = self.child_of(splitting(PARENT, "m", 50)).unwrap().child;
        evidence.iter().for_each(|evidence| _ = self.tell(child, *evidence).unwrap());
        child
    }

    fn tell(&mut self, child: GroupId, evidence: SplitEvidence) -> Result<ChildState, Error> {
        self.child_of(Command::AdvanceSplit { child, evidence }).map(|row| row.state)
    }

    fn claim_up_to(&mut self, high: Option<&str>) -> Result<Reply, Error> {
        self.apply(Command::ClaimRange { partition: PARENT, recovery_number: RECOVERED, high: high.map(border) }).result
    }

    fn recover_root(&mut self, recovery_number: u64) {
        Root.after_recovery(&mut self.0.rows_mut());
        Root.note_recovery(&mut self.0.rows_mut(), recovery_number);
    }

    /// Recover the root group, and let all nodes and groups answer.
    fn recover_and_gather(&mut self, recovery_number: u64) {
        self.recover_root(recovery_number);
        self.apply(Command::EndGathering { recovery_number }).result.unwrap();
        let all = groups::all(&self.0.rows_mut());
        for row in all {
            let members = Members::founding(&consensus::GroupSpec { group: row.group, voters: row.voters });
            self.apply(Command::NoteMembers { members }).result.unwrap();
        }
    }

    fn listed(&self) -> Vec<GroupId> {
        let Ok(Reply::Groups(groups)) = self.query(Query::Groups { from: ROOT, max: 256 }).result else { panic!("no groups") };
        groups.iter().map(|row| row.group).collect()
    }

    fn states(&self) -> Vec<ChildState> {
        table(&self.0.rows()).rows().map(|row| row.state).collect()
    }

    fn catch_up(&self, followed: &mut FollowedTable) {
        loop {
            let Ok(Reply::Partitions(page)) = self.query(Query::Partitions { after: followed.cursor }).result else { panic!("no page") };
            if !followed.take(page) {
                return;
            }
        }
    }
}

/// A node's copy, after [`PARENT`] has split at `m`, and its child at `t`.
fn noted_after_two_splits() -> PartitionTable {
    let mut model = Model::at_eighth_level();
    let child = model.split_until(&[READY, HANDED_OVER]);
    let grandchild = model.child_of(splitting(child, "t", 50)).unwrap().child;
    model.tell(grandchild, HANDED_OVER).unwrap();
    table(&model.0.rows())
}

#[test]
fn a_child_takes_the_next_replica_ids_of_its_parent_and_is_listed_once_it_is_active() {
    let mut model = Model::at_eighth_level();
    let last = groups::find(&model.0.rows_mut(), PARENT).unwrap().last.0;
    let row = model.child_of(splitting(PARENT, "m", 50)).unwrap();
    assert_eq!((row.child, row.lineage, row.state), (GroupId(9), PARENT, Copying));
    assert!(row.learners.iter().map(|place| place.replica.0).eq(last + 1..=last + 5));
    assert_eq!(groups::find(&model.0.rows_mut(), PARENT).unwrap().last.0, last + 5);
    assert_eq!(model.child_of(splitting(PARENT, "f", 55)), Ok(row.clone()), "one at a time");
    assert_eq!(model.tell(row.child, READY), Ok(Forking));
    assert!(!model.listed().contains(&row.child));
    assert_eq!(model.tell(row.child, HANDED_OVER), Ok(Active));
    assert!(model.listed().contains(&row.child));
    assert_eq!([model.tell(row.child, GIVEN_UP), model.tell(row.child, READY)], [Ok(Active), Ok(Active)]);
}

#[test]
fn a_split_that_cannot_be_is_refused_and_changes_no_row() {
    let mut below = Model::founded(1, 1, 60);
    below.0.set_version(VERSION_10);
    assert!(below.child_of(splitting(PARENT, "m", 50)).is_err());

    let mut model = Model::at_eighth_level();
    let child = model.split_until(&[HANDED_OVER]);
    let open = model.child_of(splitting(GroupId(2), "m", 45)).unwrap().child;
    model.apply(Command::LoseDrive { drive: drives(55)[4] }).result.unwrap();
    let on = |drives| Command::BeginSplit { parent: PARENT, recovery_number: 0, low: border("f"), drives };
    let hash = model.0.rows_mut().state_hash();
    for (case, command) in [
        ("the root group", splitting(ROOT, "f", 50)),
        ("an inactive parent", splitting(open, "t", 50)),
        ("above the range", splitting(PARENT, "m", 50)),
        ("below the range", splitting(child, "m", 50)),
        ("a busy drive", splitting(PARENT, "f", 49)),
        ("a lost drive", splitting(PARENT, "f", 55)),
        ("too few drives", on(drives(50)[1..].to_vec())),
        ("one drive five times", on(vec![drives(50)[0]; 5])),
    ] {
        assert!(model.child_of(command).is_err(), "{case}");
        assert_eq!(model.0.rows_mut().state_hash(), hash, "{case}");
    }
    model.child_of(on(drives(0))).unwrap();
}

#[test]
fn the_drive_of_a_future_voter_is_not_removed_until_the_split_is_abandoned() {
    let mut model = Model::at_eighth_level();
    let (child, drives) = (model.split_until(&[]), drives(54)[..1].to_vec());
    model.apply(Command::EditMap { version: None, edit: MapEdit::Drain { drives: drives.clone(), cancel: false } }).result.unwrap();
    let remove = Command::EditMap { version: None, edit: MapEdit::Remove { drives, nodes: Vec::new() } };
    let refusal = model.apply(remove.clone()).result.unwrap_err().to_string();
    assert!(refusal.contains(&format!("group {child} may have a replica")), "{refusal}");
    model.tell(child, GIVEN_UP).unwrap();
    model.apply(remove).result.unwrap();
}

#[test]
fn the_log_of_a_recovered_parent_decides_nothing() {
    for is_handed_over in [false, true] {
        let mut model = Model::at_eighth_level();
        let child = model.split_until(&[READY]);
        assert_eq!(model.tell(child, ParentDecided { recovery_number: RECOVERED, is_handed_over }), Err(Error::StaleAttempt));
        assert_eq!(model.tell(child, ChildBarred { recovery_number: RECOVERED }), Ok(Abandoned));
    }
}

#[test]
fn a_recovery_of_the_parent_ends_a_copying_split_but_a_forking_child_may_have_taken_writes() {
    let (mut model, recovered) = (Model::at_eighth_level(), ParentRecovered { recovery_number: RECOVERED });
    let copying = model.split_until(&[]);
    assert_eq!(model.tell(copying, LearnersReady { recovery_number: RECOVERED }), Err(Error::StaleAttempt));
    assert_eq!(model.tell(copying, recovered), Ok(Abandoned));
    let forking = model.split_until(&[READY]);
    assert_eq!(model.tell(forking, recovered), Err(Error::StaleAttempt));
    assert_eq!(model.claim_up_to(None), Err(Error::StaleAttempt));
    assert_eq!(model.tell(forking, ChildActive), Ok(Active));
    assert_eq!([model.claim_up_to(None), model.claim_up_to(Some("n"))], [Err(Error::StaleAttempt), Err(Error::StaleAttempt)]);
    assert_eq!(model.claim_up_to(Some("m")), Ok(Reply::Done));
    assert_eq!(model.states(), [Abandoned, Active]);
}

#[test]
fn only_its_log_abandons_the_split_of_a_parent_that_still_runs() {
    let mut model = Model::at_eighth_level();
    let child = model.split_until(&[]);
    model.recover_and_gather(RECOVERED);
    for evidence in [ParentRecovered { recovery_number: 0 }, ChildBarred { recovery_number: 0 }] {
        assert_eq!(model.tell(child, evidence), Err(Error::StaleAttempt));
    }
    assert_eq!(model.tell(child, HANDED_OVER), Ok(Active), "the root group has forgotten that it was forking");
}

#[test]
fn a_recovered_root_group_abandons_and_grants_nothing_until_it_has_the_copies_of_the_nodes() {
    let mut model = Model::at_eighth_level();
    let child = model.split_until(&[]);
    model.recover_root(RECOVERED);
    model.apply(Command::EndGathering { recovery_number: RECOVERED - 1 }).result.unwrap();
    for command in [
        Command::AdvanceSplit { child, evidence: ParentRecovered { recovery_number: RECOVERED } },
        Command::AdvanceSplit { child, evidence: ChildBarred { recovery_number: RECOVERED } },
        Command::ClaimRange { partition: GroupId(2), recovery_number: RECOVERED, high: None },
        splitting(GroupId(2), "m", 55),
    ] {
        assert!(matches!(model.apply(command.clone()).result, Err(Error::Unavailable(_))), "{command:?}");
    }
    model.apply(Command::MergePartitions(noted_after_two_splits())).result.unwrap();
    assert_eq!(model.states(), [Active, Active]);
    assert!(groups::find(&model.0.rows_mut(), GroupId(10)).unwrap().doubtful);
}

#[test]
fn a_late_child_is_abandoned_if_its_recovered_parent_has_claimed_its_range() {
    for (high, state) in [(None, Abandoned), (Some("n"), Abandoned), (Some("m"), Active)] {
        let mut model = Model::at_eighth_level();
        model.recover_and_gather(RECOVERED);
        model.claim_up_to(high).unwrap();
        assert_eq!(model.child_of(splitting(PARENT, "f", 50)), Err(Error::StaleAttempt), "rows from before the recovery");
        model.apply(Command::MergePartitions(noted_after_two_splits())).result.unwrap();
        assert_eq!(model.states(), [state; 2], "{high:?}");
        assert_eq!(groups::all(&model.0.rows_mut()).len(), if state == Active { 11 } else { 9 });
    }
}

#[test]
fn a_copy_from_another_cluster_is_refused() {
    let (mut model, noted) = (Model::at_eighth_level(), noted_after_two_splits());
    let row = || noted.rows().next().unwrap().clone();
    let strangers =
        [ChildRow { child: GroupId(2), ..row() }, ChildRow { lineage: GroupId(99), ..row() }, ChildRow { learners: Vec::new(), ..row() }];
    for stranger in strangers {
        assert!(model.apply(Command::MergePartitions([stranger].into_iter().collect())).result.is_err());
    }
}

#[test]
fn recoveries_of_the_same_rows_give_different_group_ids() {
    let ids = [1, RECOVERED, RECOVERED + 1].map(|number| {
        let mut model = Model::at_eighth_level();
        model.recover_and_gather(number);
        model.split_until(&[]).0
    });
    assert_eq!(ids, [SKIPPED_IDS + 1, RECOVERED * 1000 + 1, RECOVERED * 1000 + 1001]);
}

#[test]
fn a_reader_follows_the_table_over_pages_and_back_through_a_restore() {
    let (mut model, mut followed) = (Model::at_eighth_level(), FollowedTable::default());
    let child = model.split_until(&[]);
    model.catch_up(&mut followed);
    let first = followed.table.row(child).unwrap().clone();
    let many = (10..600).map(|id| ChildRow { child: GroupId(id), state: Abandoned, ..first.clone() });
    model.apply(Command::MergePartitions(many.collect())).result.unwrap();
    model.tell(child, READY).unwrap();
    model.catch_up(&mut followed);
    assert_eq!((followed.table.rows().count(), &*followed.table), (591, &table(&model.0.rows())));

    let (mut restored, noted) = (Model::at_eighth_level(), noted_after_two_splits());
    restored.recover_root(RECOVERED);
    RootAmendment::Partitions(noted.clone()).apply(&mut restored.0.rows_mut(), RECOVERED).unwrap();
    followed.cursor.sequence = 1;
    restored.catch_up(&mut followed);
    assert_eq!((&*followed.table, followed.is_gathering), (&noted, true));
}

#[test]
fn the_bytes_of_the_rows_stay_as_documented() {
    let mut model = Model::at_eighth_level();
    model.apply(Command::ClaimRange { partition: GroupId(2), recovery_number: 3, high: None }).result.unwrap();
    let child = model.split_until(&[READY]);
    let row = |key: &[u8]| model.0.rows().get(key).unwrap().to_vec();
    assert_eq!(row(b"partitions"), [1, 0, 3, 9, 0]);
    assert_eq!(row(&numbered(b"partition/claims/", 2)), [1, 1, 1, 1, 2, 3, 0]);
    let encoded = wire::encode(table(&model.0.rows()).row(child).unwrap());
    assert_eq!(row(&numbered(b"partition/child/", 9)), [&[1, 3, 0], &encoded[1..]].concat());
}

#[test]
fn the_commands_of_level_8_keep_their_bytes() {
    let pinned = |command: Command, bytes: &[u8]| assert_eq!(wire::encode(&command)[1..], *bytes, "{command:?}");
    pinned(Command::EnterEighthLevel, &[59]);
    pinned(Command::SuspendPermissions, &[60]);
    let resizing = Resizing { voters: 3, admitted: vec![DriveId(4)] };
    pinned(Command::ResizeMap { version: 2, resizing, edit: None }, &[61, 2, 3, 1, 4, 0]);
    pinned(Command::BeginDismiss { group: PARENT, leaves: ReplicaId(2) }, &[62, 1, 2]);
    let writes = Writes { seen: 2, rows: [("r".to_owned(), None)].into() };
    pinned(Command::SwitchKey { access_key: "a".into(), enabled: true, writes }, &[63, 1, b'a', 1, 2, 1, 1, b'r', 0]);
    pinned(Command::WithdrawKey { access_key: "a".into(), seen: 2 }, &[64, 1, b'a', 2]);
    let begin = Command::BeginSplit { parent: PARENT, recovery_number: 2, low: border("m"), drives: vec![DriveId(4)] };
    pinned(begin, &[65, 1, 2, 7, 1, b'm', 1, 4]);
    let advance = |evidence| Command::AdvanceSplit { child: GroupId(9), evidence };
    pinned(advance(READY), &[66, 9, 0, 0]);
    pinned(advance(HANDED_OVER), &[66, 9, 1, 0, 1]);
    pinned(advance(ParentRecovered { recovery_number: 5 }), &[66, 9, 2, 5]);
    pinned(advance(ChildBarred { recovery_number: 5 }), &[66, 9, 3, 5]);
    pinned(advance(ChildActive), &[66, 9, 4]);
    pinned(Command::MergePartitions(PartitionTable::default()), &[67, 0, 0]);
    pinned(Command::ClaimRange { partition: PARENT, recovery_number: 2, high: Some(border("m")) }, &[68, 1, 2, 1, 7, 1, b'm']);
    pinned(Command::EndGathering { recovery_number: 2 }, &[69, 2]);
}

#[test]
fn the_other_drive_of_a_paused_mirror_repeats_no_child_id() {
    let [mut one, mut other] = [(); 2].map(|()| Model::at_eighth_level());
    crate::root::pause::skip_paused_numbers(&mut other.0.rows_mut(), RECOVERED);
    assert!(one.split_until(&[]) < other.split_until(&[]));
}
