//! Events: which commands queue one, the bounds of queues, and their stored bytes.

use super::*;
use crate::format::command_versions::VERSION_3;
use crate::format::commands;
use crate::format::keys;
use crate::machine::events::{Backlog, Event, EventKind, EventRule, EventRules, KeyEnd, Origin, QueueSize};
use crate::{AppliedWrite, Cursor, ExpiryStep, Terms};
use protocol::Versioning;
use protocol::lifecycle::{Expiration, Lifecycle, Rule};

fn rule(target: &str, event: &str, prefix: &str, suffix: &str) -> EventRule {
    let end = |text: &str| (!text.is_empty()).then(|| KeyEnd { plain: text.into(), written: text.into() });
    let events = vec![format!("s3:{event}")];
    EventRule { id: "r".into(), target: target.into(), is_topic: false, events, prefix: end(prefix), suffix: end(suffix) }
}

fn set(machine: &mut Machine, attempt: u64, rules: Vec<EventRule>) -> Result<(), Error> {
    machine.apply(&Command::SetEventRules { bucket: BUCKET, attempt, rules: EventRules { bucket_name: "b".into(), rules } })
}

fn with_rules(rules: Vec<EventRule>) -> Machine {
    let mut machine = Machine::open_at(VERSION_3);
    set(&mut machine, 2, rules).unwrap();
    machine
}

fn send(machine: &mut Machine, command: &Command) {
    let source = Some([1, 2, 3, 4].into());
    let origin = Origin { kind: None, time_ms: 9, requester: "u".into(), source, request_id: "i".into() };
    let encoded = commands::encode(&Terms { origin: Some(Box::new(origin)), ..Terms::default() }, command);
    wire::decode::<Reply<AppliedWrite>>(&Partition.apply(&mut machine.rows.rows_mut(), &encoded)).unwrap().result.unwrap();
}

fn put(machine: &mut Machine, key: &str) {
    let record = record("e", inline("xyz"));
    send(machine, &Command::Put { bucket: BUCKET, key: key.into(), record, conditions: Preconditions::default() });
}

fn delete(machine: &mut Machine, key: &str, version: Option<VersionId>) {
    send(machine, &Command::Delete { bucket: BUCKET, key: key.into(), version, conditions: Preconditions::default(), modified_ms: 1 });
}

fn queued<T>(machine: &Machine, target: &str, part: fn(Event) -> T) -> Vec<T> {
    machine.ask::<Vec<Event>>(&Query::Events { target: target.into() }).unwrap().into_iter().map(part).collect()
}

#[test]
fn a_matching_change_waits_in_its_targets_queue_until_it_is_removed() {
    let mut machine = with_rules(vec![rule("t", "ObjectCreated:*", "a", "z"), rule("tt", "ObjectRemoved:Delete", "", "")]);
    assert_eq!(machine.put("az", record("e", inline(""))), Err(Error::NeedsOrigin));
    ["az", "ay", "bz", "a-z"].into_iter().for_each(|key| put(&mut machine, key));
    ["ay", "missing"].into_iter().for_each(|key| delete(&mut machine, key, None));
    assert_eq!(queued(&machine, "t", |event| event.key), ["az", "a-z"]);
    for (through, left) in [(1, 1), (1, 1), (99, 0)] {
        machine.apply::<()>(&Command::RemoveEvents { target: "t".into(), through: Revision(through) }).unwrap();
        assert_eq!(queued(&machine, "t", drop).len(), left);
    }
    assert_eq!(machine.ask::<Backlog>(&Query::Backlog).unwrap().queues.into_keys().collect::<Vec<_>>(), ["tt"]);
    assert_eq!(set(&mut machine, 1, Vec::new()), Err(Error::StaleAttempt));
    set(&mut machine, 3, Vec::new()).unwrap();
    machine.delete("az").unwrap();
    assert_eq!(queued(&machine, "tt", |event| event.key), ["ay"]);
    assert!(matches!(set(&mut Machine::open_at(2), 2, Vec::new()), Err(Error::Malformed(_))));
}

#[test]
fn removals_tell_whether_they_made_a_marker_and_whether_a_lifecycle_did_them() {
    let mut machine = with_rules(vec![rule("t", "ObjectRemoved:*", "", ""), rule("t", "LifecycleExpiration:*", "", "")]);
    let numbered = |revision| Some(VersionId::Numbered(Revision(revision)));
    machine.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 3, versioning: Versioning::Enabled }).unwrap();
    put(&mut machine, "k");
    delete(&mut machine, "k", None);
    delete(&mut machine, "k", numbered(2));
    let rules = vec![Rule { id: "r".into(), enabled: true, expiration: Some(Expiration::Days(1)), ..Rule::default() }];
    machine.apply::<()>(&Command::SetLifecycle { bucket: BUCKET, attempt: 4, lifecycle: Lifecycle { day_ms: 10, rules } }).unwrap();
    machine.apply::<()>(&Command::MarkAge { revision: Revision(3), now_ms: 10 }).unwrap();
    let from = Cursor { attempt: 4, walk: 0, at: Vec::new() };
    machine.apply::<ExpiryStep>(&Command::Expire { bucket: BUCKET, from, at: Vec::new(), now_ms: 1_000_000 }).unwrap();
    let expected = [(EventKind::DeletedBehindMarker, 2), (EventKind::Deleted, 2), (EventKind::ExpiredBehindMarker, 4)];
    assert_eq!(queued(&machine, "t", |event| (event.kind, event.version)), expected.map(|(kind, revision)| (kind, numbered(revision))));
}

#[test]
fn a_full_queue_drops_and_counts_but_stops_no_write_and_no_other_target() {
    for nearly_full in [QueueSize { events: 99_999, bytes: 1 }, QueueSize { events: 1, bytes: (64 << 20) - 1 }] {
        let mut machine = with_rules(vec![rule("dead", "ObjectCreated:*", "d", ""), rule("live", "ObjectCreated:*", "l", "")]);
        let backlog = Backlog { queues: [("dead".into(), nearly_full)].into(), dropped: 0 };
        machine.rows.rows_mut().put(&keys::backlog(), &wire::encode(&backlog));
        ["d1", "d2", "l"].into_iter().for_each(|key| put(&mut machine, key));
        assert_eq!(["dead", "live"].map(|target| queued(&machine, target, |event| event.key)), [["d1"], ["l"]]);
        assert_eq!(machine.ask::<Backlog>(&Query::Backlog).unwrap().dropped, 1);
        assert!(machine.get("d2").is_some());
    }
}

#[test]
fn the_rows_of_events_keep_their_bytes() {
    let mut machine = with_rules(vec![rule("t", "ObjectCreated:*", "k", "")]);
    put(&mut machine, "k");
    let rows: [(&[u8], &[u8]); 3] = [
        (b"et\0\0\0\0\0\0\0\0\x01", b"\x01\x01\0\x01r\x07\x01b\x01k\0\x01\x03\x01e\0\x09\x01u\x01\0\x01\x02\x03\x04\x01i"),
        (b"f\0\0\0\0\0\0\0\x07", b"\x01\x01b\x01\x01r\x01t\0\x01\x12s3:ObjectCreated:*\x01\x01k\x01k\0"),
        (b"q", b"\x01\x01\x01t\x01\x1b\0"),
    ];
    for (key, value) in rows {
        assert_eq!(machine.rows.rows().get(key).as_deref(), Some(value));
    }
}
