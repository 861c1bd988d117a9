//! Storage classes: transitions, restores, overdue uploads, and their stored bytes.

use super::*;
use crate::error::{UNKNOWN_COMMAND, malformed};
use crate::format::command_versions::{VERSION_3, VERSION_4, VERSION_8, VERSION_9};
use crate::format::keys;
use crate::machine::events::{Event, EventKind, EventRule, EventRules};
use crate::{
    AppliedWrite, BucketLock, Cutoff, ExpiredItem, ExpiryStep, Extra, Lock, LockMode, Lookahead, OverduePage, Protection, Retention,
    TaggedVersion, Terms,
};
use protocol::ClassName::{self, *};
use protocol::Versioning;
use protocol::lifecycle::TransitionTime::{self, At, Days, Noncurrent};
use protocol::lifecycle::{Expiration, Filter, Rule, Transition, VARIES_ID};

const LARGE: u32 = 128 << 10;

fn rule(transitions: &[(TransitionTime, ClassName)]) -> Rule {
    Rule { enabled: true, transitions: transitions.iter().map(|&(due, class)| Transition { class, due }).collect(), ..Rule::default() }
}

/// A versioned bucket. Its days last 10 ms.
fn ruled(rules: Vec<Rule>) -> Machine {
    let mut machine = Machine::open_at(VERSION_4);
    machine.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 1, versioning: Versioning::Enabled }).unwrap();
    machine.set_lifecycle(1, rules).unwrap();
    machine
}

fn of_class(class: ClassName) -> Extra {
    Extra { class, ..Extra::default() }
}

fn terms(extra: Extra) -> Terms {
    Terms { extra, origin: Some(Box::default()), ..Terms::default() }
}

fn put(machine: &mut Machine, key: &str, bytes: u32, extra: Extra) -> Result<AppliedWrite, Error> {
    let record = record("e", Body::Blobs(vec![blob(machine.family(keys::BLOBS).len() as u64 + 1, bytes)]));
    machine.apply_with(&terms(extra), &Command::Put { bucket: BUCKET, key: key.into(), record, conditions: Preconditions::default() })
}

/// Of all versions, by key and newest first.
fn extras(machine: &Machine) -> Vec<Extra> {
    machine
        .family(keys::OBJECTS)
        .iter()
        .map(|row| crate::format::rows::extra_of(row, &machine.rows.rows().get(row).unwrap()).unwrap())
        .collect()
}

/// The classes after one step.
fn step(machine: &mut Machine, now_ms: u64) -> Vec<ClassName> {
    let from = machine.cursor().unwrap();
    machine.apply::<ExpiryStep>(&Command::LifecycleStep { bucket: BUCKET, from, at: Vec::new(), now_ms, weaker: vec![OnezoneIa] }).unwrap();
    extras(machine).iter().map(|extra| extra.class).collect()
}

fn restore(machine: &mut Machine, until_ms: u64) -> Result<bool, Error> {
    let command = Command::Restore { bucket: BUCKET, key: "k".into(), version: None, until_ms };
    machine.apply_with::<(TaggedVersion, bool)>(&terms(Extra::default()), &command).map(|(_, was_restored)| was_restored)
}

/// The command that ends what is overdue now.
fn ending(machine: &Machine, now_ms: u64, upload_ms_max: Option<u64>) -> Command {
    let cutoff = Cutoff { now_ms, upload_ms_max };
    Command::EndOverdue { found: machine.ask::<OverduePage>(&Query::Overdue { from: Vec::new(), cutoff }).unwrap().rows, cutoff }
}

fn end(machine: &mut Machine, command: &Command) -> Vec<String> {
    machine.apply::<Vec<(BucketId, ExpiredItem)>>(command).unwrap().into_iter().map(|(_, item)| item.key).collect()
}

#[test]
fn the_coldest_due_class_wins_and_only_the_class_changes() {
    let mut machine = ruled(vec![rule(&[(Days(1), StandardIa), (Days(3), Glacier)]), rule(&[(At(140), GlacierIr)])]);
    put(&mut machine, "a", LARGE, of_class(Standard)).unwrap();
    put(&mut machine, "b", LARGE, of_class(DeepArchive)).unwrap();
    machine.mark(101);
    let record = |machine: &Machine| crate::machine::versions::newest(&machine.rows.rows(), BUCKET, "a").unwrap();
    let before = record(&machine);
    for (now_ms, class) in [(119, Standard), (120, StandardIa), (139, StandardIa), (140, Glacier), (999, Glacier)] {
        assert!(machine.walk(now_ms).is_empty(), "a walker that knows no classes makes no transition");
        assert_eq!(step(&mut machine, now_ms), [class, DeepArchive], "{now_ms}");
    }
    assert_eq!((record(&machine), machine.garbage()), (before, Vec::new()));
}

#[test]
fn a_version_written_after_the_look_ahead_is_not_archived() {
    let mut machine = Machine::open_at(VERSION_4);
    machine.set_lifecycle(1, vec![rule(&[(Days(1), Glacier)])]).unwrap();
    put(&mut machine, "k", LARGE, of_class(Standard)).unwrap();
    machine.mark(100);
    assert!(
        machine.ask::<Lookahead>(&Query::LifecycleAhead { bucket: BUCKET, at: Vec::new(), now_ms: 200, weaker: Vec::new() }).unwrap().due
    );
    put(&mut machine, "k", LARGE, of_class(Standard)).unwrap();
    assert_eq!(step(&mut machine, 200), [Standard]);
}

#[test]
fn noncurrent_versions_count_from_their_successor_and_expiry_comes_first() {
    let transitions = [(Noncurrent { days: 1, newer: 1 }, Glacier), (At(300), StandardIa)];
    let mut machine = ruled(vec![Rule { expiration: Some(Expiration::At(300)), ..rule(&transitions) }]);
    for made_ms in [10, 100, 100] {
        put(&mut machine, "k", LARGE, of_class(Standard)).unwrap();
        machine.mark(made_ms);
    }
    assert_eq!(step(&mut machine, 109), [Standard; 3]);
    assert_eq!(step(&mut machine, 110), [Standard, Standard, Glacier]);
    assert_eq!(step(&mut machine, 300), [Standard, Standard, Standard, Glacier], "the first is a delete marker");
}

#[test]
fn small_objects_stay_unless_the_rule_or_the_minimum_says_otherwise() {
    let varies = || Rule { id: VARIES_ID.into(), ..Rule::default() };
    let to = |class| rule(&[(At(0), class)]);
    for (rules, class) in [
        (vec![to(Glacier)], Standard),
        (vec![to(Glacier), varies()], Glacier),
        (vec![to(GlacierIr), varies()], Standard),
        (vec![Rule { filter: Filter { larger_than: Some(1), ..Filter::default() }, ..to(GlacierIr) }], GlacierIr),
    ] {
        let mut machine = ruled(rules);
        put(&mut machine, "k", LARGE - 1, of_class(Standard)).unwrap();
        assert_eq!(step(&mut machine, 1), [class]);
    }
}

#[test]
fn a_locked_version_takes_no_transition_to_a_weaker_class() {
    let mut machine = ruled(vec![rule(&[(At(0), StandardIa), (At(1), OnezoneIa)])]);
    let protection = Protection { lock: Some(BucketLock::default()), must_encrypt: false };
    machine.apply::<()>(&Command::SetProtection { bucket: BUCKET, attempt: 1, protection }).unwrap();
    let retention = Some(Retention { mode: LockMode::Compliance, until_ms: 50 });
    for (key, retention, hold) in [("free", None, None), ("held", None, Some(true)), ("retained", retention, None)] {
        put(&mut machine, key, LARGE, Extra { lock: Lock { retention, hold }, ..Extra::default() }).unwrap();
    }
    assert_eq!(step(&mut machine, 49), [OnezoneIa, StandardIa, StandardIa]);
    assert_eq!(step(&mut machine, 50), [OnezoneIa, StandardIa, OnezoneIa]);
    assert_eq!(extras(&machine)[2].lock.retention, retention);
}

#[test]
fn a_restore_ends_at_its_latest_end_and_each_change_has_its_event() {
    let mut machine = ruled(vec![rule(&[(At(0), Glacier)])]);
    let events = vec!["s3:ObjectRestore:*".into(), "s3:LifecycleTransition".into()];
    let rules = EventRules { bucket_name: "b".into(), rules: vec![EventRule { target: "t".into(), events, ..EventRule::default() }] };
    machine.apply::<()>(&Command::SetEventRules { bucket: BUCKET, attempt: 1, rules }).unwrap();
    put(&mut machine, "k", LARGE, of_class(Standard)).unwrap();
    assert_eq!(restore(&mut machine, 20), Err(Error::NotArchived));
    step(&mut machine, 1);
    assert_eq!(restore(&mut machine, 20), Ok(false));
    let late = ending(&machine, 29, None);
    assert_eq!(restore(&mut machine, 30), Ok(true));
    end(&mut machine, &late);
    assert_eq!(extras(&machine)[0].restored_until_ms, Some(30));
    let due = ending(&machine, 30, None);
    for _ in 0..2 {
        end(&mut machine, &due);
        assert_eq!(extras(&machine), [of_class(Glacier)]);
    }
    let events: Vec<Event> = machine.ask(&Query::Events { target: "t".into() }).unwrap();
    let kinds: Vec<EventKind> = events.iter().map(|event| event.kind).collect();
    assert_eq!(wire::encode(&kinds), [1, 6, 11, 6, 12, 13, 6, 20, 12, 13, 6, 30, 14], "{kinds:?}");
}

#[test]
fn a_restore_goes_with_its_version() {
    let mut machine = Machine::open_at(VERSION_4);
    put(&mut machine, "k", 1, of_class(Glacier)).unwrap();
    restore(&mut machine, 20).unwrap();
    let row = b"v\0\0\0\0\0\0\0\x07k\0\0\xff\xff\xff\xff\xff\xff\xff\xfe";
    assert_eq!(machine.rows.rows().get(row).unwrap()[..], [1, 20]);
    let late = ending(&machine, 20, None);
    put(&mut machine, "k", 1, of_class(Glacier)).unwrap();
    assert!(machine.family(keys::RESTORES).is_empty() && extras(&machine)[0].needs_restore());
    end(&mut machine, &late);
}

#[test]
fn an_old_upload_ends_unless_a_rule_covers_it_when_the_command_applies() {
    let mut machine = Machine::open_at(VERSION_4);
    (1..).zip(["completed", "covered", "disabled", "plain"]).for_each(|(id, key)| machine.create_upload(key, id).unwrap());
    machine.mark(100);
    machine.create_upload("young", 9).unwrap();
    for early in [ending(&machine, 169, Some(70)), ending(&machine, 999, None)] {
        assert!(end(&mut machine, &early).is_empty());
    }
    let due = ending(&machine, 170, Some(70));
    let abort = |prefix: &str, enabled| Rule {
        enabled,
        filter: Filter { prefix: Some(prefix.into()), ..Filter::default() },
        abort_days: Some(30),
        ..Rule::default()
    };
    machine.set_lifecycle(1, vec![abort("covered", true), abort("disabled", false), rule(&[(Days(1), Glacier)])]).unwrap();
    machine.put_part("completed", 1, part(1, 1, &[blob(1, 5)])).unwrap();
    machine.complete("completed", 1, vec![named(1, 1)]).unwrap();
    assert_eq!(end(&mut machine, &due), ["disabled", "plain"]);
    assert!(machine.garbage().is_empty());
}

#[test]
fn the_age_of_an_upload_counts_from_its_last_part_whatever_its_number() {
    let mut machine = Machine::open_at(VERSION_4);
    for (id, key) in (1..).zip(["added", "idle", "replaced"]) {
        machine.create_upload(key, id).unwrap();
        (2..4).for_each(|number| machine.put_part(key, id, part(number, 1, &[])).unwrap());
    }
    machine.mark(100);
    machine.put_part("added", 1, part(4, 1, &[])).unwrap();
    machine.put_part("replaced", 3, part(2, 2, &[])).unwrap();
    let mut end_at = |now_ms, marked_ms| {
        let command = ending(&machine, now_ms, Some(70));
        machine.mark(marked_ms);
        end(&mut machine, &command)
    };
    assert_eq!(end_at(170, 200), ["idle"], "the new parts have no age yet");
    assert!(end_at(269, 269).is_empty());
    assert_eq!(end_at(270, 270), ["added", "replaced"]);
}

#[test]
fn from_command_version_9_a_part_that_commits_after_the_query_saves_its_upload() {
    for (version, ended) in [(VERSION_8, &["idle", "resumed"][..]), (VERSION_9, &["idle"][..])] {
        let mut machine = Machine::open_at(version);
        (1..).zip(["idle", "resumed"]).for_each(|(id, key)| machine.create_upload(key, id).unwrap());
        machine.mark(100);
        let due = ending(&machine, 170, Some(70));
        machine.put_part("resumed", 2, part(1, 1, &[])).unwrap();
        assert_eq!(end(&mut machine, &due), ended);
    }
}

#[test]
fn beside_an_older_replica_classes_are_refused_as_that_replica_refuses_them() {
    let (mut machine, unknown) = (Machine::open_at(VERSION_3), Some(malformed(UNKNOWN_COMMAND)));
    assert_eq!(put(&mut machine, "k", 1, of_class(Glacier)).err(), unknown);
    assert_eq!(machine.set_lifecycle(1, vec![rule(&[(Days(1), Glacier)])]).err(), unknown);
    assert_eq!(restore(&mut machine, 1).err(), unknown);
}

#[test]
fn the_bytes_of_classes_and_transitions_stay_as_documented() {
    assert_eq!(wire::encode(&ClassName::ALL), [1, 0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(wire::encode(&Extra { restored_until_ms: Some(9), ..of_class(Glacier) }), [1, 0, 0, 0, 0, 0, 0, 2, 0, 6, 1, 9]);
    let rule = rule(&[(Days(30), StandardIa), (At(40), Glacier), (Noncurrent { days: 5, newer: 3 }, DeepArchive)]);
    let bytes = [1, 0, 1, 0, 0, 0, 0, 2, 0, 2, 0, 30, 2, 6, 1, 40, 7, 2, 5, 3, 0, 0, 0];
    assert_eq!((wire::encode(&rule), wire::decode::<Rule>(&bytes).unwrap()), (bytes.to_vec(), rule));
}
