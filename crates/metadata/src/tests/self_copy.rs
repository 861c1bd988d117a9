//! A copy onto itself beside the mover, walks and losses. The drill `garbage` has a model of its other rules.

use super::golden::hex;
use super::*;
use crate::client::walks::follow;
use crate::format::command_versions::{VERSION_8, VERSION_9};
use crate::format::keys;
use crate::machine::losses::{self, LossCommand};
use crate::machine::short::{self, ShortCommand};
use crate::{AppliedWrite, Extra, RankFacts, Rebind, SelfCopy, StoredPage, StoredPosition, VersionSource};
use protocol::{ClassName, RankedId, Versioning};
use std::ops::ControlFlow;

fn with_objects(version: u32) -> Machine {
    let mut machine = Machine::open_at(version);
    for (key, counter) in [("a", 1), ("k", 2)] {
        machine.put(key, record("e", Body::Blobs(vec![blob(counter, 10)]))).unwrap();
    }
    machine
}

fn with_three_parts() -> Machine {
    let mut machine = with_objects(VERSION_9);
    machine.create_upload("k", 1).unwrap();
    for number in 1..=3 {
        machine.put_part("k", 1, part(number, u64::from(number), &[blob(10 + u64::from(number), 5 << 20)])).unwrap();
    }
    machine.complete("k", 1, vec![named(1, 1), named(2, 2), named(3, 3)]).unwrap();
    machine
}

fn command(source: Revision) -> Command {
    let (headers, conditions) = (Headers::default(), Preconditions::default());
    let copy = SelfCopy { source, headers, tags: tags(&[("a", "1")]), conditions, modified_ms: 6 };
    Command::CopyOntoItself { bucket: BUCKET, key: "k".into(), copy }
}

fn copy(machine: &mut Machine) -> Result<AppliedWrite, Error> {
    let source = crate::machine::versions::newest(&machine.rows.rows(), BUCKET, "k").unwrap().unwrap().revision();
    machine.apply(&command(source))
}

fn page(machine: &Machine, from: StoredPosition, blobs_max: u32) -> StoredPage {
    machine.ask(&Query::Stored { from, blobs_max }).unwrap()
}

fn position(machine: &Machine) -> StoredPosition {
    page(machine, StoredPosition::default(), 9).entries.remove(1).at
}

#[test]
fn the_command_has_its_bytes_and_is_unknown_below_version_9() {
    let encoded = wire::encode(&command(Revision(9)));
    assert_eq!(hex(&encoded), "01 26 07 016b 09 00000000000000 0101610131 0000 06".replace(' ', ""));
    let mut machine = with_objects(VERSION_8);
    let unknown = Partition.apply(&mut machine.rows.rows_mut(), &[1, 127]);
    assert_eq!(Partition.apply(&mut machine.rows.rows_mut(), &encoded), unknown);
}

#[test]
fn a_rebind_after_the_gateways_read_is_not_undone() {
    let mut machine = with_objects(VERSION_9);
    let (read, moved) = (machine.get("k").unwrap(), BlobRef { blob: blob_id(50), ..blob(2, 10) });
    let rebind = Rebind { at: position(&machine), class: ClassName::Standard, swaps: vec![(blob(2, 10), moved)] };
    machine.apply::<()>(&Command::Rebind(rebind)).unwrap();
    let garbage = machine.garbage();
    let revision = machine.apply::<AppliedWrite>(&command(read.revision)).unwrap().revision;
    assert_eq!(machine.apply::<AppliedWrite>(&command(read.revision)), Err(Error::Changed), "its source is gone");
    let expected = Record { revision, modified_ms: 6, tags: tags(&[("a", "1")]), body: Body::Blobs(vec![moved]), ..read };
    assert_eq!((machine.get("k"), machine.garbage()), (Some(expected), garbage));
    machine.delete("k").unwrap();
    assert_eq!(machine.garbage().pop().unwrap().blobs, [moved]);
}

#[test]
fn a_rebind_follows_the_body_to_its_new_row_but_not_to_a_later_write() {
    let mut machine = with_objects(VERSION_9);
    let (at, moved) = (position(&machine), BlobRef { blob: blob_id(50), ..blob(2, 10) });
    let rebind = |old, new| Command::Rebind(Rebind { at: at.clone(), class: ClassName::Standard, swaps: vec![(old, new)] });
    copy(&mut machine).unwrap();
    machine.apply::<()>(&rebind(blob(2, 10), moved)).unwrap();
    assert_eq!(machine.get("k").unwrap().body, Body::Blobs(vec![moved]));
    assert_eq!(machine.garbage().pop().unwrap().blobs, [blob(2, 10)]);
    machine.put("k", record("n", Body::Blobs(vec![blob(3, 10)]))).unwrap();
    assert_eq!(machine.apply::<()>(&rebind(moved, BlobRef { blob: blob_id(51), ..moved })), Err(Error::Changed));
}

#[test]
fn a_walk_ends_although_a_copy_follows_each_of_its_pages() {
    let mut machine = with_three_parts();
    let (mut met, mut next) = (Vec::new(), Some(StoredPosition::default()));
    for _ in 0..9 {
        let Some(from) = next else { break };
        let page = page(&machine, from, 1);
        met.extend(page.entries.iter().map(|entry| entry.at.part));
        next = page.next;
        copy(&mut machine).unwrap();
    }
    assert_eq!(met, [0, 1, 2, 3]);
}

#[test]
fn the_blobs_of_an_entry_are_found_in_their_new_row_at_the_first_look() {
    // So no series of copies can keep the search from ending.
    for mut machine in [with_objects(VERSION_9), with_three_parts()] {
        let met = page(&machine, StoredPosition::default(), 9).entries.pop().unwrap();
        let look = |machine: &Machine| follow(&met.at, page(machine, met.at.clone(), 1));
        assert_eq!(look(&machine), ControlFlow::Break(Some(met.clone())));
        copy(&mut machine).unwrap();
        let moved = page(&machine, StoredPosition::default(), 9).entries.pop().unwrap();
        assert!(moved.at != met.at && moved.blobs == met.blobs);
        assert_eq!(look(&machine), ControlFlow::Break(Some(moved)));
        machine.delete("k").unwrap();
        machine.put("z", record("n", Body::Blobs(vec![blob(30, 10)]))).unwrap();
        assert_eq!(look(&machine), ControlFlow::Break(None), "the next key does not stand in for it");
    }
}

#[test]
fn with_suspended_versioning_a_later_part_is_found_at_the_second_look() {
    let mut machine = with_three_parts();
    for (attempt, versioning) in [(2, Versioning::Enabled), (3, Versioning::Suspended)] {
        machine.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt, versioning }).unwrap();
    }
    let met = page(&machine, StoredPosition::default(), 9).entries.pop().unwrap();
    let look = |machine: &Machine, at: &StoredPosition| follow(at, page(machine, at.clone(), 1));
    copy(&mut machine).unwrap();
    let next = look(&machine, &met.at).continue_value().unwrap();
    assert_eq!(look(&machine, &next).break_value().flatten().unwrap().blobs, [blob(13, 5 << 20)]);
    machine.put("k", record("n", Body::Blobs(vec![blob(30, 10)]))).unwrap();
    assert_eq!(look(&machine, &next), ControlFlow::Break(None), "an object without parts has replaced it");
}

#[test]
fn a_walk_meets_a_null_version_that_becomes_current_and_is_copied() {
    let mut machine = with_objects(VERSION_9);
    let set = |attempt, versioning| Command::SetVersioning { bucket: BUCKET, attempt, versioning };
    machine.apply::<()>(&set(2, Versioning::Enabled)).unwrap();
    assert_eq!(copy(&mut machine), Err(Error::Changed), "the source would stay");
    let newer = machine.put("k", record("n", Body::Blobs(vec![blob(3, 10)]))).unwrap().version;
    let paused = page(&machine, StoredPosition::default(), 2).next.unwrap();
    machine.delete_version("k", newer).unwrap();
    machine.apply::<()>(&set(3, Versioning::Suspended)).unwrap();
    copy(&mut machine).unwrap();
    assert_eq!(page(&machine, paused, 9).entries.remove(0).blobs, [blob(2, 10)]);
}

#[test]
fn a_finding_follows_the_body_to_its_new_row_and_then_bars_such_copies() {
    for is_lost in [true, false] {
        let mut machine = with_objects(VERSION_9);
        let at = position(&machine);
        copy(&mut machine).unwrap();
        if is_lost {
            let proof = LossCommand::Record { at, blob: blob(2, 10), drives: Default::default() };
            assert_eq!(losses::apply(&mut machine.rows.rows_mut(), proof, 9), Ok(true));
        } else {
            short::apply(&mut machine.rows.rows_mut(), ShortCommand::Record { at, blobs: [blob_id(2)].into() }, 9).unwrap();
        }
        assert_eq!(machine.family(if is_lost { keys::LOSSES } else { keys::SHORT }).len(), 1);
        assert_eq!(copy(&mut machine), Err(Error::Changed));
    }
}

#[test]
fn a_version_from_another_store_keeps_no_body() {
    let record = with_objects(VERSION_9).get("k").unwrap();
    for source in [VersionSource::Client, VersionSource::Import, VersionSource::Replication] {
        let facts = RankFacts::new(RankedId::of_revision(BUCKET, record.revision), source);
        let old = Extra { ranked: Some(Box::new(facts)), ..Extra::default() };
        assert_eq!(SelfCopy::can_keep_body(&record, &old, &Extra::default()), source == VersionSource::Client);
    }
}
