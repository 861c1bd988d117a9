//! Access tiers: what cools and warms a version, and their stored bytes. Days last 10 ms.

use super::*;
use crate::error::{UNKNOWN_COMMAND, malformed};
use crate::format::command_versions::{VERSION_5, VERSION_6};
use crate::format::keys;
use crate::machine::tiers::{ColdAmounts, DueTiers, TierClock, TierRules};
use crate::{
    AppliedWrite, BucketLock, ClassedPage, ExpiryStep, Extra, LockChange, Protection, Rebind, StoredPosition, TaggedVersion, Terms,
};
use protocol::ClassName::{self, Glacier, GlacierIr, IntelligentTiering, Standard, StandardIa};
use protocol::Versioning;
use protocol::lifecycle::{Rule, Transition, TransitionTime};

const LARGE: u32 = 128 << 10;
const BOTH: [ClassName; 2] = [StandardIa, GlacierIr];

fn put(machine: &mut Machine, key: &str, class: ClassName, bytes: u32) {
    let record = record("e", Body::Blobs(vec![blob(machine.family(keys::BLOBS).len() as u64 + 1, bytes)]));
    let terms = Terms { extra: Extra { class, ..Extra::default() }, ..Terms::default() };
    let put = Command::Put { bucket: BUCKET, key: key.into(), record, conditions: Preconditions::default() };
    machine.apply_with::<AppliedWrite>(&terms, &put).unwrap();
}

fn with_version() -> Machine {
    let mut machine = Machine::open_at(VERSION_6);
    put(&mut machine, "k", IntelligentTiering, LARGE);
    machine
}

/// The commands of one walk. GLACIER_IR promises less than STANDARD.
fn planned(machine: &Machine, now_ms: u64, cold: &[ClassName]) -> Vec<Command> {
    let rules = TierRules::new(TierClock::new(now_ms, 10), cold.to_vec(), vec![GlacierIr]);
    let page = |from| machine.ask::<DueTiers>(&Query::TiersDue { from, rules: rules.clone() }).unwrap();
    let pages = std::iter::successors(Some(page(Vec::new())), |last| last.next.clone().map(page));
    pages.filter(|page| !page.rows.is_empty()).map(|page| Command::Retier { found: page.rows, rules: rules.clone() }).collect()
}

fn stored(machine: &Machine, weaker: &[ClassName]) -> ClassedPage {
    let from = StoredPosition { row: vec![keys::OBJECTS], part: 0 };
    machine.ask(&Query::Tiered { from, blobs_max: 1000, weaker: weaker.to_vec() }).unwrap()
}

/// Where the mover is to keep each version.
fn places(machine: &Machine) -> Vec<ClassName> {
    stored(machine, &[GlacierIr]).entries.into_iter().map(|(_, class)| class).collect()
}

fn walk(machine: &mut Machine, now_ms: u64, cold: &[ClassName]) -> Vec<ClassName> {
    planned(machine, now_ms, cold).iter().for_each(|command| machine.apply::<()>(command).unwrap());
    places(machine)
}

/// Reads all versions. Returns how many needed a note.
fn read(machine: &mut Machine, now_ms: u64) -> usize {
    let clock = TierClock::new(now_ms, 10);
    let read: Vec<Vec<u8>> = machine.ask(&Query::UnnotedReads { read: machine.family(keys::OBJECTS), clock }).unwrap();
    machine.apply::<()>(&Command::NoteReads { read: read.clone(), clock }).unwrap();
    read.len()
}

fn counted(machine: &Machine) -> [u64; 2] {
    let amounts = machine.ask::<Vec<ColdAmounts>>(&Query::ColdAmounts { buckets: vec![BUCKET] }).unwrap()[0];
    [amounts.infrequent.bytes, amounts.archive_instant.bytes].map(|bytes| bytes / u64::from(LARGE))
}

#[test]
fn a_large_version_cools_after_30_and_90_whole_days_from_the_first_walk_and_its_record_stays() {
    let mut machine = with_version();
    put(&mut machine, "small", IntelligentTiering, LARGE - 1);
    put(&mut machine, "standard", Standard, LARGE);
    let records = |machine: &Machine| machine.family(keys::OBJECTS).iter().map(|row| machine.rows.rows().get(row)).collect::<Vec<_>>();
    let before = records(&machine);
    let steps = [(5005, IntelligentTiering, [0, 0]), (5309, IntelligentTiering, [0, 0]), (5310, StandardIa, [1, 0])];
    for (now_ms, class, counts) in steps.into_iter().chain([(5909, StandardIa, [1, 0]), (5910, GlacierIr, [0, 1]), (1, GlacierIr, [0, 1])])
    {
        assert_eq!((walk(&mut machine, now_ms, &BOTH), counted(&machine)), (vec![class, IntelligentTiering, Standard], counts), "{now_ms}");
    }
    assert_eq!((records(&machine), machine.ask(&Query::Transitions)), (before, Ok(2_u64)));
}

#[test]
fn a_read_is_noted_once_a_day_and_wins_over_a_late_walk_and_a_move_under_way() {
    let mut machine = with_version();
    assert_eq!([read(&mut machine, 0), read(&mut machine, 9), read(&mut machine, 10), read(&mut machine, 5)], [1, 0, 1, 0]);
    assert_eq!(walk(&mut machine, 320, &BOTH), [StandardIa]);
    let (late, (entry, class)) = (planned(&machine, 920, &BOTH), stored(&machine, &[]).entries.remove(0));
    let swaps = vec![(entry.blobs[0], BlobRef { blob: blob_id(99), ..entry.blobs[0] })];
    let rebind = Command::Rebind(Rebind { at: entry.at, class, swaps });
    assert_eq!(machine.clone().apply::<()>(&rebind), Ok(()));
    assert_eq!(read(&mut machine, 920), 1);
    machine.apply::<()>(&late[0]).unwrap();
    assert_eq!((places(&machine), counted(&machine)), (vec![IntelligentTiering], [0, 0]));
    assert_eq!(machine.apply::<()>(&rebind), Err(Error::Changed));
    assert_eq!([1229, 1230].map(|now_ms| walk(&mut machine, now_ms, &BOTH)[0]), [IntelligentTiering, StandardIa]);
}

#[test]
fn a_tier_without_storage_is_skipped_and_the_end_of_tiering_forgets_the_days() {
    let mut machine = with_version();
    walk(&mut machine, 0, &BOTH);
    assert_eq!(walk(&mut machine, 310, &[GlacierIr]), [IntelligentTiering]);
    assert_eq!(walk(&mut machine, 910, &BOTH), [GlacierIr]);
    assert_eq!(walk(&mut machine, 910, &[StandardIa]), [StandardIa]);
    assert_eq!(walk(&mut machine, 910, &[]), [IntelligentTiering]);
    assert!(machine.family(keys::TIERS).is_empty() && machine.family(keys::COLD_AMOUNTS).is_empty());
    assert!(planned(&machine, 5000, &[]).is_empty());
    assert_eq!(walk(&mut machine, 5000, &BOTH), [IntelligentTiering]);
}

#[test]
fn a_lock_takes_a_version_out_of_a_weaker_tier_at_once_and_keeps_it_out() {
    let mut machine = with_version();
    machine.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 1, versioning: Versioning::Enabled }).unwrap();
    machine.protect(2, Protection { lock: Some(BucketLock { default: None }), must_encrypt: false }).unwrap();
    let hold = |machine: &mut Machine, is_on| {
        let command = Command::SetLock { bucket: BUCKET, key: "k".into(), version: None, change: LockChange::Hold(is_on) };
        machine.apply::<TaggedVersion>(&command).unwrap();
        places(machine)[0]
    };
    walk(&mut machine, 0, &BOTH);
    walk(&mut machine, 310, &BOTH);
    let late = planned(&machine, 910, &BOTH);
    assert_eq!(hold(&mut machine, true), StandardIa, "this tier promises enough");
    assert_eq!(stored(&machine, &BOTH).entries[0].1, IntelligentTiering, "once it does not, the mover waits for no walk");
    machine.apply::<()>(&late[0]).unwrap();
    assert_eq!(hold(&mut machine, false), StandardIa);
    assert_eq!(walk(&mut machine, 910, &BOTH), [GlacierIr]);
    assert_eq!(hold(&mut machine, true), IntelligentTiering);
    assert_eq!(walk(&mut machine, 920, &BOTH), [StandardIa]);
}

#[test]
fn a_walk_takes_many_pages_and_tiers_go_with_their_versions_and_classes() {
    let mut machine = with_version();
    (0..600).for_each(|number| put(&mut machine, &number.to_string(), IntelligentTiering, LARGE));
    assert_eq!(planned(&machine, 0, &BOTH).len(), 3);
    walk(&mut machine, 0, &BOTH);
    walk(&mut machine, 310, &BOTH);
    machine.delete("k").unwrap();
    put(&mut machine, "0", IntelligentTiering, LARGE);
    assert_eq!((counted(&machine), machine.family(keys::TIERS).len()), ([599, 0], 599));
    let transitions = vec![Transition { class: Glacier, due: TransitionTime::At(0) }];
    machine.set_lifecycle(1, vec![Rule { enabled: true, transitions, ..Rule::default() }]).unwrap();
    for _ in 0..3 {
        let from = machine.cursor().unwrap();
        let step = Command::LifecycleStep { bucket: BUCKET, at: from.at.clone(), from, now_ms: 310, weaker: Vec::new() };
        machine.apply::<ExpiryStep>(&step).unwrap();
    }
    assert!(machine.family(keys::TIERS).is_empty() && machine.family(keys::COLD_AMOUNTS).is_empty());
}

#[test]
fn the_bytes_stay_as_documented_and_need_version_6() {
    let mut machine = with_version();
    walk(&mut machine, 0, &BOTH);
    walk(&mut machine, 910, &BOTH);
    let value = |key: &[u8]| machine.rows.rows().get(key).unwrap().to_vec();
    assert_eq!(value(b"I\0\0\0\0\0\0\0\x07k\0\0\xff\xff\xff\xff\xff\xff\xff\xfe"), [1, 1, 5, 1, 10]);
    assert_eq!(value(b"C\0\0\0\0\0\0\0\x07"), [1, 0, 0, 1, 0x80, 0x80, 8]);
    let (rows, clock) = (vec![b"o".to_vec()], TierClock::new(300, 10));
    let note = Command::NoteReads { read: rows.clone(), clock };
    let retier = Command::Retier { found: rows, rules: TierRules::new(clock, BOTH.to_vec(), vec![GlacierIr]) };
    assert_eq!(wire::encode(&note), [1, 35, 1, 1, b'o', 0xac, 2, 10]);
    assert_eq!(wire::encode(&retier), [1, 36, 1, 1, b'o', 0xac, 2, 10, 2, 2, 5, 1, 5]);
    for command in [note, retier] {
        assert_eq!(Machine::open_at(VERSION_5).apply::<()>(&command), Err(malformed(UNKNOWN_COMMAND)));
    }
}
