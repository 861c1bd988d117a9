use super::*;
use node_local::facts::DriveCopy;

const MIB: u64 = 1 << 20;

/// One drive of 1000 MiB, which its objects and 50 MiB of metadata have filled.
struct FullStore {
    garbage: GarbageCount,
    drive: DriveReport,
    facts: NodeFacts,
    backups: BackupSummary,
    has_absence: bool,
}

fn account(change: impl FnOnce(&mut FullStore)) -> SpaceAccount {
    let drive = DriveReport {
        drive: 1,
        free_bytes: 70 * MIB,
        total_bytes: 1000 * MIB,
        shard_bytes: 880 * MIB,
        metadata_bytes: Some(50 * MIB),
        ..DriveReport::default()
    };
    let backups = BackupSummary { held_bytes: Some(0), ..BackupSummary::default() };
    let mut store = FullStore { garbage: GarbageCount::default(), drive, facts: NodeFacts::default(), backups, has_absence: false };
    change(&mut store);
    let report = NodeReport { drives: vec![store.drive], facts: store.facts, ..NodeReport::default() };
    SpaceAccount::new(&SpaceEvidence {
        garbage: &store.garbage,
        reports: vec![&report],
        backups: &store.backups,
        scheme: Scheme::Replicas { n: 1 },
        has_absence: store.has_absence,
        bypassed_drive: None,
        unfinished_bytes: 0,
    })
}

fn add_copy(store: &mut FullStore, bytes: u64) {
    let copy = DriveCopy { drive: 1, bytes, every_s: 600, ..DriveCopy::default() };
    store.facts.metadata_copies = Some([(1, Some(copy))].into());
}

#[test]
fn a_store_that_is_full_of_live_objects_has_no_other_obstacle() {
    let full = account(|_| {});
    assert!(full.all_counted && full.sums().is_empty());
    let outlook = full.outlook();
    assert_eq!((outlook.is_returning, outlook.obstacle, outlook.blob_bytes), (false, None, Some(880 * MIB)));
}

#[test]
fn a_write_waits_for_what_returns_unaided_or_is_not_counted_yet() {
    let changes: [fn(&mut FullStore); 8] = [
        |store| store.garbage.bytes = 1,
        |store| store.garbage.has_more = true,
        |store| store.garbage.silent.push(protocol::GroupId(1)),
        |store| store.facts.returning_orphan_bytes = Some(1),
        |store| store.facts.is_counting_orphans = Some(true),
        |store| store.facts.vacuum_due_bytes = Some(1),
        |store| store.facts.returning_page_bytes = Some([(1, 1)].into()),
        |store| add_copy(store, 30 * MIB),
    ];
    assert_eq!(changes.map(|change| account(change).outlook().is_returning), [true; 8]);
}

#[test]
fn no_write_waits_for_what_needs_an_operator_and_the_obstacle_names_the_command() {
    let obstacle = |change: fn(&mut FullStore)| {
        let account = account(change);
        assert!(!account.outlook.is_returning && account.returning_bytes == 0);
        account.outlook().obstacle.unwrap()
    };
    assert!(obstacle(|store| store.backups.held_bytes = Some(MIB)).contains("`keepstone backup release`"));
    assert!(obstacle(|store| store.facts.kept_orphan_bytes = Some(MIB)).contains("`keepstone metadata-group confirm`"));
    assert!(obstacle(|store| store.facts.unknown_slot_bytes = Some(MIB)).contains("its metadata does not know"));
    assert!(obstacle(|store| store.drive.shard_bytes = 0).starts_with("Other files take more"));
    let doubted = obstacle(|store| {
        store.garbage.bytes = 9 * MIB;
        store.garbage.doubted_bytes = 9 * MIB;
        store.garbage.is_loss_unconfirmed = true;
        add_copy(store, MIB);
    });
    assert!(!doubted.contains("MiB") && doubted.contains("`keepstone recover`"), "{doubted}");
}

#[test]
fn deleted_objects_say_what_they_wait_for() {
    let line = |change: fn(&mut FullStore)| {
        let account = account(|store| {
            store.garbage.bytes = 400 * MIB;
            add_copy(store, 1000);
            change(store);
        });
        assert!(account.outlook.is_returning);
        account.lines().remove(0)
    };
    assert_eq!(line(|_| {}), "returning: 400 MiB of deleted objects, within 2 minutes");
    assert!(line(|store| store.drive.free_bytes = 500 * MIB).contains("within 12 minutes, after the next metadata copy"));
    assert_eq!(
        line(|store| store.facts.oldest_read_s = Some(600)),
        "held: 400 MiB of deleted objects, until a read ends that has run for 10 minutes"
    );
    assert!(line(|store| store.has_absence = true).starts_with("held: 400 MiB of deleted objects, until the absent"));
}

#[test]
fn a_long_read_holds_the_garbage_of_its_own_key_unless_a_node_names_no_keys() {
    let held_and_returning_mib = |names_read_keys| {
        let account = account(|store| {
            store.garbage.bytes = 400 * MIB;
            store.garbage.long_read_bytes = Some(30 * MIB);
            store.facts.oldest_read_s = Some(600);
            store.facts.names_read_keys = names_read_keys;
        });
        [account.held_bytes / MIB, account.returning_bytes / MIB]
    };
    assert_eq!([Some(true), None].map(held_and_returning_mib), [[30, 370], [400, 0]]);
}

#[test]
fn no_write_waits_for_free_pages_that_stay_or_that_lie_on_a_drive_with_room() {
    let kept = account(|store| store.facts.kept_page_bytes = Some([(1, 5 * MIB)].into()));
    assert_eq!((kept.held_bytes, kept.outlook.is_returning, kept.outlook.obstacle), (5 * MIB, false, None));
    let with_room = account(|store| {
        store.drive.free_bytes = 500 * MIB;
        store.facts.returning_page_bytes = Some([(1, 5 * MIB)].into());
    });
    assert!(!with_room.outlook.is_returning);
}

#[test]
fn what_a_snapshot_may_keep_is_held_and_the_snapshot_is_named() {
    let pinned = account(|store| {
        store.facts.snapshotted_drives = Some(vec![protocol::DriveId(1)]);
        store.facts.pinned_waste_bytes = Some(20 * MIB);
        store.garbage.bytes = 10 * MIB;
    });
    assert_eq!((pinned.returning_bytes, pinned.held_bytes), (0, 30 * MIB));
    let bare = account(|store| store.facts.snapshotted_drives = Some(vec![protocol::DriveId(1)]));
    assert!(bare.lines()[0].starts_with("snapshots of the file system keep what is deleted on 1 drive;"));
    assert_eq!((bare.outlook.is_returning, bare.outlook.obstacle.as_deref()), (false, Some(SNAPSHOTS_OBSTACLE)));
}

#[test]
fn no_write_waits_for_a_copy_that_its_drive_keeps() {
    let with_copy = |bytes| {
        account(|store| {
            store.drive.free_bytes = 120 * MIB;
            add_copy(store, bytes);
        })
    };
    assert_eq!([9 * MIB, 50 * MIB].map(|bytes| with_copy(bytes).outlook().is_returning), [false, true]);
}
