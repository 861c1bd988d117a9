//! The rise and the fall of the voters.

use super::*;
use crate::commands::VERSION_10;

fn at_level_8(zones: u64, drives: u16, scheme: &str) -> Model {
    let mut model = seeded(zones, drives, scheme);
    model.0.set_version(VERSION_10);
    model.must(Command::EnterEighthLevel);
    model
}

fn drain_node(map: &LiveMap, node: u64) -> MapEdit {
    MapEdit::Drain { drives: map.drives_of(NodeId(node)).map(|drive| drive.id).collect(), cancel: false }
}

impl Model {
    /// Makes an operator's edit, or with `None` the rise that is due. Returns the voters that all groups are then to have.
    fn resize(&mut self, edit: Option<MapEdit>) -> u8 {
        let map = self.live();
        let resizing = edit.as_ref().map_or_else(|| map.due_rise(), |edit| map.resizing_for(edit).unwrap());
        if let Some(resizing) = resizing {
            self.must(Command::ResizeMap { version: map.head.version, resizing, edit });
        }
        let voters = self.live().head.voters;
        assert!(groups::all(&self.0.rows_mut()).iter().all(|group| group.wanted == voters));
        voters
    }
}

#[test]
fn voters_rise_with_each_drive_that_allows_it() {
    let mut model = at_level_8(1, 1, "replicas(1)");
    let voters = [1, 2, 3, 4, 5].map(|uuid| {
        model.add_drive(NodeId(1), uuid);
        model.resize(None)
    });
    assert_eq!(voters, [2, 3, 3, 5, 5]);
}

#[test]
fn voters_do_not_rise_to_a_majority_in_one_zone() {
    let mut model = at_level_8(3, 1, "replicas(3)");
    (1..=3).for_each(|uuid| _ = model.add_drive(NodeId(1), uuid));
    assert_eq!(model.resize(None), 3);
    model.add_drive(NodeId(2), 4);
    assert_eq!(model.resize(None), 5);
}

#[test]
fn a_lost_drive_neither_raises_nor_lowers_the_voters() {
    let mut model = at_level_8(1, 4, "replicas(3)");
    model.must(Command::LoseDrive { drive: first(1) });
    model.add_drive(NodeId(1), 1);
    assert_eq!(model.resize(None), 3);
    let last = model.add_drive(NodeId(1), 2);
    assert_eq!(model.resize(None), 5);
    model.must(Command::LoseDrive { drive: last });
    assert_eq!(model.resize(None), 5);
}

#[test]
fn a_mirror_lets_a_second_machine_wait_and_keeps_no_promise_of_a_zone() {
    let mut model = at_level_8(1, 2, "replicas(2)");
    assert_eq!(model.resize(None), 2);
    model.add_machine(1, "b", 2);
    assert_eq!(model.live().in_state(Membership::Waiting).len(), 2);
    assert_eq!(model.resize(Some(drain_node(&model.live(), 1))), 2);
    let map = at_level_8(3, 1, "replicas(2)").live();
    assert!(map.resizing_for(&drain_node(&map, 1)).unwrap_err().contains("1 of its 2 voters in one zone"));
}

#[test]
fn a_drain_takes_an_equal_server_in_and_undoes_a_rise() {
    for is_taken_in in [false, true] {
        let mut model = at_level_8(1, 4, "rs(2,2)");
        model.add_machine(1, "z0", 4);
        assert!(model.live().waiting_advice().unwrap().ends_with("`keepstone node drain 1`"));
        if is_taken_in {
            model.must(change(MapEdit::SetClass { class: model.live().head.class, best_effort: true }));
            assert_eq!(model.resize(None), 5);
        }
        assert_eq!(model.resize(Some(drain_node(&model.live(), 1))), 3);
        assert_eq!((model.live().in_state(Membership::In).len(), model.live().due_rise()), (4, None));
    }
}

#[test]
fn a_drain_neither_adds_a_risk_nor_shrinks_groups_against_the_promise() {
    let mut model = at_level_8(1, 4, "rs(2,2)");
    model.add_machine(1, "z0", 4);
    let one = MapEdit::Drain { drives: vec![first(1)], cancel: false };
    assert!(model.live().resizing_for(&one).unwrap_err().contains("needs 4 drives"));
    let map = at_level_8(3, 2, "replicas(2)").live();
    assert!(map.resizing_for(&drain_node(&map, 1)).unwrap_err().contains("2 of its 3 voters in one zone"));
}

#[test]
fn a_group_dismisses_voters_down_to_its_size_and_no_further() {
    let mut model = at_level_8(1, 5, "rs(2,2)");
    let dismissal = |leaves| Command::BeginDismiss { group: ROOT, leaves: ReplicaId(leaves) };
    model.refuses(dismissal(1), "cannot do without");
    assert_eq!(model.resize(Some(MapEdit::Drain { drives: vec![first(1)], cancel: false })), 3);
    for leaves in [1, 2] {
        let Reply::Group(begun) = model.must(dismissal(leaves)) else { panic!() };
        assert_eq!(model.must(dismissal(leaves)), Reply::Group(begun.clone()));
        model.refuses(dismissal(3), "cannot do without");
        model.must(Command::FinishReplace { group: ROOT, attempt: begun.replacing.unwrap().attempt });
    }
    model.refuses(dismissal(3), "cannot do without");
    assert_eq!(groups::all(&model.0.rows_mut())[0].voters.iter().map(|voter| voter.replica.0).collect::<Vec<_>>(), [3, 4, 5]);
}

#[test]
fn no_voter_is_dismissed_below_level_8() {
    let mut model = seeded(1, 5, "rs(2,2)");
    model.0.set_version(VERSION_10);
    groups::want_exactly(&mut model.0.rows_mut(), 3);
    model.refuses(Command::BeginDismiss { group: ROOT, leaves: ReplicaId(1) }, "cannot do without");
}

#[test]
fn a_resizing_needs_level_8_and_the_version_that_it_was_made_for() {
    let mut model = seeded(1, 2, "replicas(2)");
    let (version, resizing) = (model.live().head.version, model.live().due_rise().unwrap());
    assert_eq!(wire::encode(&resizing), [1, 2, 0]);
    let rise = |version| Command::ResizeMap { version, resizing: resizing.clone(), edit: None };
    model.refuses(rise(version), "cannot read");
    model.0.set_version(VERSION_10);
    model.refuses(rise(version), "before level 8");
    model.must(Command::EnterEighthLevel);
    model.refuses(rise(version - 1), "stale");
    model.must(rise(version));
}
