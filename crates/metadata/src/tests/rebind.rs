//! Rebind beside the commands of clients, and the walk that feeds it.

use super::*;
use crate::format::command_versions::{VERSION_3, VERSION_4};
use crate::format::keys;
use crate::{AppliedWrite, ClassedPage, Extra, Rebind, StoredEntry, StoredPosition, Terms};
use protocol::ClassName;

fn page(machine: &Machine, from: StoredPosition) -> ClassedPage {
    machine.ask(&Query::Classed { from, blobs_max: 1 }).unwrap()
}

fn walk(machine: &Machine) -> Vec<(StoredEntry, ClassName)> {
    let pages = std::iter::successors(Some(page(machine, StoredPosition::default())), |last| Some(page(machine, last.next.clone()?)));
    pages.flat_map(|page| page.entries).collect()
}

fn copy(old: BlobRef) -> BlobRef {
    BlobRef { volume: VolumeId(2), blob: blob_id(old.blob.counter + 100), ..old }
}

/// For the first blob of each entry.
fn planned(machine: &Machine) -> Vec<Rebind> {
    let of = |(entry, class): (StoredEntry, _)| Rebind { at: entry.at, class, swaps: vec![(entry.blobs[0], copy(entry.blobs[0]))] };
    walk(machine).into_iter().map(of).collect()
}

fn rebind(machine: &mut Machine, rebind: &Rebind) -> Result<(), Error> {
    machine.apply(&Command::Rebind(rebind.clone()))
}

fn with_object() -> (Machine, Rebind) {
    let mut machine = Machine::open_at(VERSION_4);
    let terms = Terms { extra: Extra { class: ClassName::StandardIa, ..Extra::default() }, ..Terms::default() };
    let record = record("e", Body::Blobs(vec![blob(1, 10), blob(2, 10)]));
    let put = Command::Put { bucket: BUCKET, key: "k".into(), record, conditions: Preconditions::default() };
    machine.apply_with::<AppliedWrite>(&terms, &put).unwrap();
    let plan = planned(&machine).remove(0);
    (machine, plan)
}

#[test]
fn only_the_reference_changes_and_the_old_blob_waits_as_new_garbage() {
    let (mut machine, plan) = with_object();
    machine.set_tags("k", None, tags(&[("set", "meanwhile")])).unwrap();
    let stored =
        |machine: &Machine| crate::machine::versions::newest(&machine.rows.rows(), BUCKET, "k").unwrap().unwrap().record().unwrap();
    let before = stored(&machine);
    rebind(&mut machine, &plan).unwrap();
    assert_eq!(stored(&machine), Record { body: Body::Blobs(vec![copy(blob(1, 10)), blob(2, 10)]), ..before });
    assert_eq!((walk(&machine)[0].1, machine.family(keys::BLOBS).len()), (ClassName::StandardIa, 3));
    let queued: Vec<_> = machine.garbage().into_iter().map(|entry| (entry.id.revision, entry.blobs)).collect();
    assert_eq!(queued, [(Revision(3), vec![blob(1, 10)])], "under an earlier revision its grace period might be over");
}

#[test]
fn it_undoes_no_overwrite_and_no_deletion() {
    let (mut machine, plan) = with_object();
    machine.put("k", record("new", inline("new"))).unwrap();
    assert_eq!(rebind(&mut machine, &plan), Err(Error::Changed));
    machine.create_upload("k", 1).unwrap();
    (1..=2).for_each(|number| machine.put_part("k", 1, part(number, 1, &[blob(10 + u64::from(number), 10)])).unwrap());
    let plans = planned(&machine);
    machine.put_part("k", 1, part(1, 2, &[blob(13, 10)])).unwrap();
    assert_eq!(rebind(&mut machine, &plans[0]), Err(Error::Changed), "the part was uploaded again");
    let again = planned(&machine).remove(0);
    rebind(&mut machine, &again).unwrap();
    machine.complete("k", 1, vec![named(1, 2)]).unwrap();
    let completed = planned(&machine).remove(0);
    let left_out = Rebind { at: StoredPosition { part: 2, ..completed.at.clone() }, ..plans[1].clone() };
    assert_eq!([&plans[1], &left_out].map(|plan| rebind(&mut machine, plan)), [Err(Error::Changed), Err(Error::Changed)]);
    rebind(&mut machine.clone(), &completed).unwrap();
    machine.delete("k").unwrap();
    assert_eq!(rebind(&mut machine, &completed), Err(Error::Changed), "its part rows are garbage");
}

#[test]
fn a_transition_refuses_copies_for_the_former_class_and_is_counted() {
    let (mut machine, plan) = with_object();
    crate::machine::versions::set_class(
        &mut machine.rows.rows_mut(),
        BUCKET,
        "k",
        protocol::RankedId::of_revision(BUCKET, Revision(1)),
        ClassName::Glacier,
    )
    .unwrap();
    assert_eq!(rebind(&mut machine, &plan), Err(Error::Changed));
    assert_eq!(machine.ask(&Query::Transitions), Ok(1u64));
    assert_eq!(machine.rows.rows().get(b"T").unwrap()[..], [1, 1]);
}

#[test]
fn only_new_and_equal_copies_are_taken_and_only_from_version_4_on() {
    let (mut machine, plan) = with_object();
    let (old, new) = plan.swaps[0];
    let unfit = [BlobRef { bytes: 9, ..new }, BlobRef { checksum: 9, ..new }, BlobRef { blob: blob_id(2), ..new }];
    for swaps in unfit.map(|new| vec![(old, new)]).into_iter().chain([vec![], vec![(old, new), (old, copy(new))]]) {
        assert!(matches!(rebind(&mut machine, &Rebind { swaps, ..plan.clone() }), Err(Error::Malformed(_))));
    }
    assert!(matches!(rebind(&mut Machine::open_at(VERSION_3), &plan), Err(Error::Malformed(_))));
    machine.apply::<Vec<BlobId>>(&Command::Settle { writer: new.blob.writer, up_to: new.blob.counter, asked: Vec::new() }).unwrap();
    assert_eq!(rebind(&mut machine, &plan), Err(Error::Settled));
}

#[test]
fn a_walk_meets_an_upload_whenever_it_completes() {
    for pages_before in 0..4 {
        let (mut machine, _) = with_object();
        machine.create_upload("a", 1).unwrap();
        machine.put_part("a", 1, part(1, 1, &[blob(3, 10)])).unwrap();
        let (mut next, mut met) = (Some(StoredPosition::default()), Vec::new());
        for number in 0.. {
            let Some(from) = next else { break };
            if number == pages_before {
                machine.complete("a", 1, vec![named(1, 1)]).unwrap();
            }
            let page = page(&machine, from);
            met.extend(page.entries.into_iter().flat_map(|(entry, _)| entry.blobs));
            next = page.next;
        }
        assert!(met.contains(&blob(3, 10)), "after {pages_before} pages");
    }
}

#[test]
fn its_bytes_stay_as_documented() {
    let command = Command::Rebind(Rebind { at: StoredPosition { row: vec![b'o'], part: 7 }, ..with_object().1 });
    assert_eq!(wire::encode(&command), [1, 26, 1, b'o', 7, 2, 1, 1, 3, 1, 10, 1, 2, 3, 101, 10, 1]);
}
