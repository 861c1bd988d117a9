use super::*;
use crate::stated_settings::StatedSettings;
use control::settings::SettingValue;

fn keeper(node: u64, buckets: u16, note: Option<SettingsNote>, has_new_files: bool) -> SettingsKeeper {
    let values = Behaviour { metrics_buckets: buckets, ..Behaviour::default() };
    let stated = StatedSettings { values: values.clone(), ..StatedSettings::default() };
    SettingsKeeper::new(NodeId(node), stated.statement(false), values, note, has_new_files)
}

fn members(nodes: &[u64]) -> MemberList {
    MemberList { nodes: nodes.iter().copied().map(NodeId).collect(), last_node: NodeId(2) }
}

/// One round whose edit is committed. Returns the value in force.
fn round(keeper: &mut SettingsKeeper, tables: &mut SettingsTables, nodes: &[u64]) -> u16 {
    keeper.learn(tables);
    let decision = keeper.decide(tables.clone(), &members(nodes));
    keeper.learn(&decision.tables);
    keeper.is_stated |= decision.certified_peer.is_none();
    keeper.publish(&decision);
    *tables = SettingsTables { next_revision: decision.tables.next_revision + 1, ..decision.tables };
    keeper.live.behaviour().metrics_buckets
}

/// Node 1 alone, which has stated 5.
fn settled() -> (SettingsKeeper, SettingsTables) {
    let mut tables = SettingsTables { level: feature::CLUSTER_SETTINGS, next_revision: 1, ..SettingsTables::default() };
    let mut first = keeper(1, 5, None, false);
    assert_eq!(round(&mut first, &mut tables, &[1]), 5);
    (first, tables)
}

#[test]
fn an_edit_counts_before_any_quorum_but_the_files_of_an_adoption_do_not() {
    let (first, mut tables) = settled();
    assert_eq!(keeper(1, 6, Some(first.note(0)), false).live.behaviour().metrics_buckets, 6);
    let mut adopted = keeper(1, 6, Some(first.note(0)), true);
    assert_eq!(adopted.live.behaviour().metrics_buckets, 5);
    assert_eq!(round(&mut adopted, &mut tables, &[1]), 5);
    assert_eq!(round(&mut keeper(1, 7, Some(adopted.note(0)), false), &mut tables, &[1]), 7);
}

#[test]
fn an_edit_that_the_root_group_has_not_stored_counts_only_for_single_copy_writes() {
    for is_settled in [true, false] {
        let (_, mut tables) = settled();
        tables.row.values.retain(|_, _| is_settled);
        let values = Behaviour { metrics_buckets: 6, single_copy_writes: true, ..Behaviour::default() };
        let stated = StatedSettings { values: values.clone(), ..StatedSettings::default() };
        let mut edited = SettingsKeeper::new(NodeId(1), stated.statement(false), values, None, false);
        edited.learn(&tables);
        let decision = edited.decide(tables.clone(), &members(&[1]));
        edited.publish(&decision.uncommitted(tables.clone()));
        let behaviour = edited.live.behaviour();
        assert_eq!((behaviour.metrics_buckets, behaviour.single_copy_writes), (5, true));
        assert_eq!(round(&mut edited, &mut tables, &[1]), 6);
    }
}

#[test]
fn after_a_restore_an_old_edit_is_not_obeyed_again() {
    let (first, mut tables) = settled();
    let backup = tables.clone();
    let mut edited = keeper(1, 6, Some(first.note(0)), false);
    round(&mut edited, &mut tables, &[1]);
    tables.command(&[(SettingKey::MetricsBuckets, Some(SettingValue::Count(7)))]).unwrap();
    round(&mut edited, &mut tables, &[1]);
    let mut restored = SettingsTables { next_revision: 1000, ..backup };
    assert_eq!(round(&mut keeper(1, 6, Some(edited.note(0)), false), &mut restored, &[1]), 7);
    assert_eq!(restored.row.values, tables.row.values);
}

#[test]
fn a_refused_plain_node_is_refused_again_until_the_node_with_the_certificate_has_left() {
    let (_, mut tables) = settled();
    tables.state(NodeId(1), None, Statement { has_certificate: true, ..Statement::default() });
    for _ in 0..2 {
        let mut joined = keeper(2, 0, None, false);
        assert_eq!(round(&mut joined, &mut tables, &[1, 2]), 5);
        assert!(joined.live.in_force().plain_refusal.is_some());
    }
    let mut joined = keeper(2, 0, None, false);
    round(&mut joined, &mut tables, &[2]);
    assert_eq!(joined.live.in_force().plain_refusal, None);
    assert!(tables.statements.keys().eq([&NodeId(2)]));
}

#[test]
fn a_gateway_that_was_stopped_while_a_key_settled_keeps_its_line_until_the_operator_chooses() {
    let mut tables = SettingsTables { level: feature::CLUSTER_SETTINGS, next_revision: 1, ..SettingsTables::default() };
    let mut first = keeper(1, 0, None, false);
    round(&mut first, &mut tables, &[1]);
    assert_eq!(round(&mut keeper(2, 6, None, true), &mut tables.clone(), &[1, 2]), 0, "a node that has just joined");
    let mut gateway = keeper(2, 6, None, false);
    assert_eq!(round(&mut gateway, &mut tables, &[1, 2]), 6);
    assert_eq!(round(&mut first, &mut tables, &[1]), 0);
    let mut restarted = keeper(2, 6, Some(gateway.note(0)), false);
    assert_eq!(restarted.live.behaviour().metrics_buckets, 6);
    assert_eq!(round(&mut restarted, &mut tables, &[1, 2]), 6);
    assert_eq!(Vec::from_iter(tables.unsettled().remove(0).values.into_values()), [0, 6].map(SettingValue::Count));
    tables.command(&[(SettingKey::MetricsBuckets, None)]).unwrap();
    assert_eq!(round(&mut restarted, &mut tables, &[1, 2]), 0);
    assert!(tables.unsettled().is_empty());
}

#[test]
fn a_removed_node_that_still_runs_does_not_bring_its_statement_back() {
    let (mut first, mut tables) = settled();
    let mut second = keeper(2, 5, None, true);
    round(&mut second, &mut tables, &[1, 2]);
    round(&mut first, &mut tables, &[1]);
    round(&mut second, &mut tables, &[1]);
    assert!(tables.statements.keys().eq([&NodeId(1)]));
}

#[test]
fn a_restore_from_before_the_certificate_opens_no_plain_port() {
    let (_, mut tables) = settled();
    let mut restored = tables.clone();
    tables.state(NodeId(1), None, Statement { has_certificate: true, ..Statement::default() });
    let mut joined = keeper(2, 0, None, true);
    round(&mut joined, &mut tables, &[1, 2]);
    for _ in 0..2 {
        round(&mut joined, &mut restored, &[1, 2]);
        assert!(joined.live.in_force().plain_refusal.is_some());
    }
    restored.state(NodeId(1), None, Statement::default());
    round(&mut joined, &mut restored, &[1, 2]);
    assert_eq!(joined.live.in_force().plain_refusal, None);
}
