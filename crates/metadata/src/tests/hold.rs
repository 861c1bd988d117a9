//! Holds beside the garbage queue.

use super::*;
use crate::format::command_versions::{VERSION_4, VERSION_5};
use crate::machine::hold::{HoldChange, Holds};

fn place(machine: &mut Machine, backup: u64) -> Result<(), Error> {
    machine.apply(&Command::Hold(HoldChange::Place { backup, until_ms: 300 }))
}

fn overwrite(machine: &mut Machine, counter: u64) {
    machine.put("k", record("e", Body::Blobs(vec![blob(counter, 10)]))).unwrap();
}

#[test]
fn garbage_from_after_the_oldest_hold_is_referenced_and_not_listed() {
    let listed = |machine: &Machine| Vec::from_iter(machine.garbage().iter().map(|entry| entry.blobs[0].blob.counter));
    let mut machine = Machine::open_at(VERSION_5);
    (1..=2).for_each(|counter| overwrite(&mut machine, counter));
    for (backup, counter) in [(7, 3), (8, 4), (7, 5)] {
        place(&mut machine, backup).unwrap();
        overwrite(&mut machine, counter);
    }
    assert_eq!(listed(&machine), [1]);
    assert_eq!(machine.ask(&Query::Named { asked: vec![blob_id(2)] }), Ok(vec![blob_id(2)]));
    assert_eq!(machine.rows.rows().get(b"h").unwrap()[..], [1, 2, 7, 2, 0xac, 2, 30, 8, 3, 0xac, 2, 20], "as documented");
    let after = Some(crate::GarbageId { revision: Revision(4), ordinal: 0 });
    assert_eq!(machine.ask(&Query::Garbage { after, max: 9 }), Ok(Vec::<crate::Garbage>::new()));
    for (backup, left) in [(7, &[1, 2][..]), (7, &[1, 2]), (8, &[1, 2, 3, 4])] {
        machine.apply::<()>(&Command::Hold(HoldChange::Release { backup })).unwrap();
        assert_eq!(listed(&machine), left);
    }
    assert!(machine.family(crate::format::keys::HOLDS).is_empty());
}

#[test]
fn parts_count_as_held_however_they_end() {
    let mut machine = Machine::open_at(VERSION_5);
    place(&mut machine, 7).unwrap();
    (1..=2).for_each(|upload| machine.create_upload("k", upload).unwrap());
    for (upload, number, bytes) in [(1, 1, 1), (1, 1, 10), (1, 2, 100), (2, 1, 1000)] {
        machine.put_part("k", upload, part(number, 5, &[blob(bytes.into(), bytes)])).unwrap();
    }
    machine.complete("k", 1, vec![named(1, 5)]).unwrap();
    machine.apply::<()>(&Command::AbortUpload { bucket: BUCKET, key: "k".into(), upload: UploadId(2) }).unwrap();
    machine.delete("k").unwrap();
    assert_eq!((machine.ask::<Holds>(&Query::Holds).unwrap()[&7].bytes, machine.garbage().len()), (1111, 0));
}

#[test]
fn a_group_with_older_replicas_takes_no_hold() {
    assert!(place(&mut Machine::open_at(VERSION_4), 7).is_err());
}
