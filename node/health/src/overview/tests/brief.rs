//! The status on a terminal.

use super::*;

pub(super) const READABLE: &str = "all objects can be read";

fn with_dead_drive() -> Overview {
    let mut seen = well(6);
    report(&mut seen, 2).drives[0].closed = Some("it is gone".into());
    let root = root(&mut seen);
    root.standing.level = 10;
    root.leaving.insert(DriveId(20), (None, 1));
    root.volumes.add(5, 4, 6);
    root.groups.add(4, 3, 5);
    seen
}

#[test]
fn a_store_that_is_well_takes_three_lines() {
    let text = well(6).brief_text();
    assert!(
        text.starts_with("all is well: all objects can be read\nprotection  the store survives") && text.lines().count() == 3,
        "{text}"
    );
}

#[test]
fn a_dead_drive_is_one_item_with_one_command() {
    let mut seen = with_dead_drive();
    let text = seen.brief_text();
    assert!(text.starts_with("degraded: all objects can be read\n"), "{text}");
    assert_eq!(["\n* ", "\n    - ", "keepstone "].map(|part| text.matches(part).count()), [1, 3, 1], "{text}");
    assert!(text.ends_with("  clients   reads and writes go on\n  run       keepstone recover\n"), "{text}");
    report(&mut seen, 3).drives[0].closed = Some("it is gone too".into());
    root(&mut seen).backups.failure = Some("refused".into());
    let text = seen.brief_text();
    assert_eq!(["\n* ", "with the other faults"].map(|part| text.matches(part).count()), [3, 2], "{text}");
}

#[test]
fn a_failed_state_folder_stands_below_the_dead_drive_only_if_it_lies_beside_it() {
    for (path, items) in [("/data/state", 1), ("/var/lib/keepstone", 2)] {
        let mut seen = with_dead_drive();
        let state = report(&mut seen, 2).facts.state_folder.get_or_insert_default();
        state.path = Some(path.to_owned());
        state.failure = Some("it is gone".to_owned());
        let text = seen.brief_text();
        assert!(text.matches("\n* ").count() == items && text.contains(path), "{text}");
    }
}

#[test]
fn a_rollback_of_all_groups_is_one_item() {
    let mut seen = well(6);
    for node in [1, 2] {
        root(&mut seen).doubts.extend((0..5).map(|group| control::Doubt::went_back(GroupId(group), NodeId(node), 0, 7)));
    }
    let text = seen.brief_text();
    assert!(text.matches("\n* ").count() == 1 && text.contains("metadata groups 0, 1, 2, 3, 4 have gone back"), "{text}");
}

#[test]
fn a_search_for_lost_objects_stands_below_the_dead_drive() {
    let mut seen = with_dead_drive();
    seen.losses.as_mut().unwrap().owing.push(GroupId(1));
    let text = seen.brief_text();
    assert_eq!(["\n* ", "\n    - objects may be unreadable"].map(|part| text.matches(part).count()), [1, 1], "{text}");
}

#[test]
fn objects_are_called_readable_only_on_complete_evidence() {
    let changes: [fn(&mut Overview); 8] = [
        |seen| root(seen).volumes.add(3, 4, 6),
        |seen| root(seen).standing.level = 9,
        |seen| root(seen).recovered.push(GroupId(1)),
        |seen| root(seen).keys_of_lost_secrets.push("old".into()),
        |seen| seen.losses = None,
        |seen| seen.losses.as_mut().unwrap().owing.push(GroupId(1)),
        |seen| report(seen, 3).drives[0].unread = 1,
        |seen| report(seen, 3).drives[0].damage = 1,
    ];
    for change in changes {
        let mut seen = with_dead_drive();
        change(&mut seen);
        let text = seen.brief_text();
        assert!(!text.contains(READABLE) && !text.contains("reads and writes go on"), "{text}");
    }
}

#[test]
fn a_large_store_that_still_checks_its_records_is_well_but_does_not_vouch_for_all_objects() {
    let mut seen = well(6);
    report(&mut seen, 2).facts.is_checking_records = Some(true);
    let text = seen.brief_text();
    assert!(seen.is_well() && !text.contains(READABLE) && text.contains("\nnotice: the check after a start"), "{text}");
}

#[test]
fn folders_on_one_disk_are_lost_together() {
    for (nodes, said) in [(1, "none against a disk failure: 2 folders share one disk"), (6, "1 drive (folders that share a disk")] {
        let mut seen = well(nodes);
        report(&mut seen, 1).drives.iter_mut().for_each(|drive| drive.device = Some(1));
        assert!(seen.brief_text().contains(said), "{}", seen.brief_text());
    }
}
