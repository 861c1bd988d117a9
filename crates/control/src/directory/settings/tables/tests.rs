use super::*;
use quickcheck::quickcheck;

const KEY: SettingKey = SettingKey::MetricsBuckets;

fn tables(level: u32) -> SettingsTables {
    SettingsTables { level, next_revision: 1, ..SettingsTables::default() }
}

/// Few values, so that nodes often agree. 0 is the default.
fn count(drawn: u8) -> SettingValue {
    SettingValue::Count(u32::from(drawn % 3))
}

fn statement(line: Option<u8>) -> Statement {
    Statement { values: line.map(|drawn| (KEY, count(drawn))).into_iter().collect(), ..Statement::default() }
}

fn value(tables: &SettingsTables) -> Option<SettingValue> {
    tables.row.values.get(&KEY).map(|stored| stored.value.clone())
}

fn start(tables: &mut SettingsTables, node: u64, line: Option<u8>) {
    let previous = tables.statements.get(&NodeId(node)).cloned();
    tables.state(NodeId(node), previous.as_deref(), statement(line));
    tables.next_revision += 1;
}

/// A step is a command if its number is a multiple of 4, and otherwise a start of one of three nodes.
fn play(tables: &mut SettingsTables, steps: &[(u8, Option<u8>)]) {
    for (actor, line) in steps {
        if actor.is_multiple_of(4) {
            assert_eq!(tables.command(&[(KEY, line.map(count))]).is_ok(), tables.is_open());
            tables.next_revision += 1;
        } else {
            start(tables, u64::from(actor % 4), *line);
        }
        tables.settle(&(1..=3).map(NodeId).collect());
    }
}

fn after(steps: &[(u8, Option<u8>)]) -> SettingsTables {
    let mut tables = tables(feature::CLUSTER_SETTINGS);
    play(&mut tables, steps);
    tables
}

quickcheck! {
    fn below_the_level_nothing_writes_the_row(steps: Vec<(u8, Option<u8>)>) -> bool {
        let mut held = tables(feature::CLUSTER_SETTINGS - 1);
        play(&mut held, &steps);
        held.take_newer(&after(&steps).row);
        held.row == SettingsRow::default()
    }

    fn neither_an_unchanged_file_nor_a_new_node_changes_a_value(steps: Vec<(u8, Option<u8>)>, line: Option<u8>) -> bool {
        let mut tables = after(&steps);
        let before = tables.clone();
        for (node, stated) in &before.statements {
            tables.state(*node, Some(&**stated), Statement::clone(stated));
        }
        start(&mut tables, 4, line);
        tables.row == before.row
    }

    fn a_changed_line_counts_whatever_came_before(steps: Vec<(u8, Option<u8>)>) -> bool {
        let mut tables = after(&steps);
        start(&mut tables, 1, Some(1));
        start(&mut tables, 1, Some(0));
        value(&tables) == Some(count(0))
    }

    fn a_key_settles_only_if_all_nodes_state_the_same(lines: (Option<u8>, Option<u8>, Option<u8>)) -> bool {
        let mut tables = after(&[(1, lines.0), (2, lines.1)]);
        let waits = value(&tables).is_none();
        play(&mut tables, &[(3, lines.2)]);
        let [one, two, three] = [lines.0, lines.1, lines.2].map(|line| count(line.unwrap_or(0)));
        let agree = one == two && two == three;
        waits && value(&tables) == agree.then_some(one) && tables.unsettled().len() == usize::from(!agree)
    }

    fn a_note_undoes_a_restore_but_no_later_command(kept: Vec<(u8, Option<u8>)>, lost: Vec<(u8, Option<u8>)>, later: u8) -> bool {
        let mut restored = after(&kept);
        let mut noted = restored.clone();
        play(&mut noted, &lost);
        restored.next_revision = noted.next_revision;
        restored.command(&[(SettingKey::AuditDays, Some(count(later)))]).unwrap();
        restored.take_newer(&noted.row);
        value(&restored) == value(&noted) && restored.row.values[&SettingKey::AuditDays].value == count(later)
    }
}

#[test]
fn a_removed_line_restores_the_default_unless_a_command_or_another_node_holds_the_key() {
    let mut tables = after(&[(1, Some(1)), (2, Some(1)), (3, None), (3, Some(1)), (1, None), (2, None)]);
    assert_eq!(value(&tables), Some(count(1)));
    play(&mut tables, &[(3, None)]);
    assert_eq!(value(&tables), Some(count(0)));
    play(&mut tables, &[(1, Some(1)), (0, Some(2))]);
    assert_eq!(tables.overridden(NodeId(1)), [KEY]);
    play(&mut tables, &[(1, None)]);
    assert_eq!(value(&tables), Some(count(2)));
}

#[test]
fn a_command_with_one_wrong_value_changes_nothing() {
    let mut tables = after(&[]);
    let short = SettingValue::Delay(Some(std::time::Duration::from_secs(60)));
    for wrong in
        [(SettingKey::RebuildZoneAfter, short), (SettingKey::TrustedProxies, SettingValue::list(&["a"])), (SettingKey::Audit, count(1))]
    {
        assert!(tables.command(&[(KEY, Some(count(1))), (wrong.0, Some(wrong.1))]).is_err());
        assert_eq!(tables.row, SettingsRow::default());
    }
}

#[test]
fn only_a_node_that_begins_to_serve_plain_http_beside_a_certificate_is_refused() {
    let (plain, certified) = (statement(None), Statement { has_certificate: true, ..statement(None) });
    let mut tables = after(&[]);
    tables.state(NodeId(1), None, certified.clone());
    let refuses = |node, previous: Option<&Statement>, next: &Statement| tables.certified_peer(NodeId(node), previous, next).is_some();
    assert!(refuses(2, None, &plain) && refuses(2, Some(&certified), &plain));
    assert!(!refuses(2, Some(&plain), &plain) && !refuses(2, None, &certified) && !refuses(1, Some(&certified), &plain));
    assert!(!refuses(2, None, &Statement { is_plain: true, ..plain.clone() }));
    tables.level -= 1;
    assert_eq!(tables.certified_peer(NodeId(2), None, &plain), None);
}

#[test]
fn a_node_without_a_website_port_does_not_keep_the_domains_of_websites_unsettled() {
    let (key, domains) = (SettingKey::WebsiteDomains, SettingValue::list(&["web.test"]));
    for serves_websites in [false, true] {
        let mut tables = after(&[]);
        tables.state(NodeId(1), None, Statement { values: [(key, domains.clone())].into(), serves_websites: true, ..Statement::default() });
        tables.state(NodeId(2), None, Statement { serves_websites, ..Statement::default() });
        tables.settle(&[NodeId(1), NodeId(2)].into());
        assert_eq!(tables.row.values.get(&key).map(|stored| &stored.value), (!serves_websites).then_some(&domains));
    }
}
