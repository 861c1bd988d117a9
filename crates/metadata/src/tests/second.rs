//! What command version 2 changed. Version 1 must behave like the first release, which some replicas may still run.

use super::*;
use crate::{AppliedWrite, Etags};
use protocol::Versioning;

fn delete_if(machine: &mut Machine, version: VersionId, tag: &str) -> Result<AppliedWrite, Error> {
    let conditions = Preconditions { if_match: Some(Etags::Of(vec![tag.into()])), if_none_match: None };
    machine.apply(&Command::Delete { bucket: BUCKET, key: "k".into(), version: Some(version), conditions, modified_ms: 1 })
}

#[test]
fn a_deletion_that_names_a_version_is_judged_on_the_current_one() {
    for version in [1, 2] {
        let mut machine = Machine::open_at(version);
        machine.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 2, versioning: Versioning::Enabled }).unwrap();
        let old = machine.put("k", record("old", inline("1"))).unwrap().version.unwrap();
        machine.put("k", record("new", inline("2"))).unwrap();
        let (right, wrong) = if version == 1 { ("old", "new") } else { ("new", "old") };
        assert_eq!(delete_if(&mut machine, old, wrong), Err(Error::Precondition));
        assert!(delete_if(&mut machine, old, right).unwrap().replaced);
        // Repeated, as the answer was lost.
        let again = delete_if(&mut machine, old, right);
        assert_eq!(again.map(|applied| applied.replaced), if version == 1 { Err(Error::NoSuchKey) } else { Ok(false) });
    }
}

#[test]
fn times_of_a_key_do_not_go_backwards_unless_a_clock_was_far_off() {
    const HOUR: u64 = 3_600_000;
    let at = |machine: &mut Machine, modified_ms| {
        machine.put("k", Record { modified_ms, ..record("e", inline("x")) }).unwrap();
        machine.get("k").unwrap().modified_ms
    };
    let mut machine = Machine::open_at(2);
    assert_eq!(at(&mut machine, 10 * HOUR), 10 * HOUR);
    assert_eq!(at(&mut machine, 10 * HOUR - 60_000), 10 * HOUR, "another gateway, a minute behind");
    assert_eq!(at(&mut machine, 10 * HOUR + 1), 10 * HOUR + 1);
    assert_eq!(at(&mut machine, 9 * HOUR), 9 * HOUR, "the one before was an hour ahead");
    assert_eq!(at(&mut Machine::open_at(1), 5), 5);
    let mut first = Machine::open_at(1);
    assert_eq!((at(&mut first, 7), at(&mut first, 6)), (7, 6));
}

#[test]
fn an_object_of_all_the_parts_that_s3_knows_is_completed() {
    const PART: u64 = protocol::limits::PUT_BYTES_MAX;
    for version in [1, 2] {
        let mut machine = Machine::open_at(version);
        machine.create_upload("k", 1).unwrap();
        let count = if version == 1 { 1025 } else { protocol::limits::PART_NUMBER_MAX };
        for number in 1..=count {
            let blobs = [blob(2 * u64::from(number), 5 << 29), blob(2 * u64::from(number) + 1, 5 << 29)];
            machine.put_part("k", 1, part(number, 1, &blobs)).unwrap();
        }
        let made = machine.complete("k", 1, (1..=count).map(|number| named(number, 1)).collect());
        match version {
            1 => assert!(matches!(made, Err(Error::Malformed(_)))),
            _ => assert_eq!(made.unwrap().bytes, 10_000 * PART),
        }
    }
}

#[test]
fn uploads_go_with_their_closed_bucket_in_steps_and_their_parts_are_garbage() {
    let discard = |attempt, max| Command::DiscardUploads { bucket: BUCKET, attempt, max };
    let mut machine = Machine::open_at(2);
    for upload in 1..=300 {
        machine.create_upload(&format!("key {}", upload % 7), upload).unwrap();
    }
    machine.put_part("key 1", 1, part(1, 1, &[blob(1, 5)])).unwrap();
    assert_eq!(machine.apply::<bool>(&discard(1, 9)), Err(Error::StaleAttempt), "it is open");
    assert!(!machine.apply::<bool>(&Command::CloseBucket { bucket: BUCKET, attempt: 2, share: WHOLE }).unwrap());
    assert_eq!(machine.apply::<bool>(&discard(1, 9)), Err(Error::StaleAttempt));
    assert!(matches!(machine.apply::<bool>(&discard(3, 9)), Err(Error::Malformed(_))));
    assert_eq!(machine.apply::<bool>(&discard(2, 0)), Ok(false), "only asked");
    assert_eq!(machine.apply::<bool>(&discard(2, u32::MAX)), Ok(false), "one command does a bounded amount of work");
    assert_eq!(machine.apply::<bool>(&discard(2, u32::MAX)), Ok(true));
    machine.apply::<()>(&Command::RemoveBucket { bucket: BUCKET, attempt: 2 }).unwrap();
    assert_eq!(machine.apply::<bool>(&discard(2, 1)), Ok(true));
    let garbage = machine.garbage();
    assert_eq!(garbage.iter().flat_map(|entry| &entry.blobs).collect::<Vec<_>>(), [&blob(1, 5)]);
    assert!(machine.apply::<bool>(&Command::Collect { entry: garbage[0].id, through: garbage[0].through }).unwrap());
    assert!(machine.family(crate::format::keys::PARTS).is_empty() && machine.family(crate::format::keys::BLOBS).is_empty());
}

#[test]
fn before_it_a_new_command_gets_the_answer_of_programs_that_do_not_know_it() {
    let mut machine = Machine::open_at(1);
    let command = wire::encode(&Command::DiscardUploads { bucket: BUCKET, attempt: 1, max: 1 });
    let unknown = Partition.apply(&mut machine.rows.rows_mut(), b"\x01\xff\xff");
    assert_eq!(Partition.apply(&mut machine.rows.rows_mut(), &command), unknown);
}
