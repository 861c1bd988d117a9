//! What replicas and imports may write, and what they never destroy.

use super::ranks::{deleting, old_replica, replica, sending};
use super::*;
use crate::format::command_versions::VERSION_5;
use crate::format::keys;
use crate::machine::events::{Event, EventRule, EventRules};
use crate::{AppliedWrite, BucketLock, Extra, Lock, LockMode, Protection, Replica, Retention, TaggedVersion, Terms, Time, alias_of};
use protocol::{RankedId, Versioning};

const CONFLICT: Result<AppliedWrite, Error> = Err(Error::ReplicaConflict);

fn imported(foreign_id: &str, modified_ms: u64) -> Replica {
    Replica { is_import: true, has_alias: true, ..replica(foreign_id, modified_ms) }
}

fn imported_null(etag: &str, modified_ms: u64) -> Replica {
    Replica { is_import: true, is_null: true, ..replica(etag, modified_ms) }
}

fn merge(machine: &mut Machine, terms: &Terms, tag: &str, lock: Lock) -> Result<(), Error> {
    let command = Command::MergeReplica { bucket: BUCKET, key: "k".into(), tags: tags(&[("t", tag)]), lock };
    machine.apply_with::<TaggedVersion>(terms, &command).map(drop)
}

fn lockable() -> Machine {
    let mut machine = Machine::versioned().ranked(1);
    machine.protect(1, Protection { lock: Some(BucketLock::default()), must_encrypt: false }).unwrap();
    machine
}

/// Begin an upload with the one blob `number`. Returns the command that completes it.
pub(super) fn uploaded(machine: &mut Machine, number: u64) -> Command {
    machine.create_upload("k", number.into()).unwrap();
    machine.put_part("k", number.into(), part(1, 1, &[blob(number, 9)])).unwrap();
    let (upload, parts, conditions) = (UploadId(number.into()), vec![named(1, 1)], Preconditions::default());
    Command::CompleteUpload { bucket: BUCKET, key: "k".into(), upload, parts, conditions, checksum: None, modified_ms: 11 }
}

#[test]
fn only_a_versioned_bucket_that_accepts_takes_a_sound_replica() {
    let [mut open, mut withdrawn, mut suspended] = [1, 2, 3].map(|seed| Machine::versioned().ranked(seed));
    withdrawn.apply::<()>(&Command::SetRanked { bucket: BUCKET, attempt: 1, seed: 1, accepts: false }).unwrap();
    suspended.set_versioning(Versioning::Suspended);
    for mut machine in [Machine::versioned(), Machine::open_at(VERSION_5).ranked(1), withdrawn, suspended] {
        assert_eq!(machine.receive(replica("e", 1)), Err(Error::NotAccepting));
    }
    let unsound = [
        replica("e", u64::MAX),
        replica("e\n", 1),
        old_replica("e", 1, 0),
        old_replica("e", u64::MAX, 1),
        Replica { tags_rank: u64::MAX, ..replica("e", 1) },
        Replica { is_null: true, ..replica("e", 1) },
    ];
    for sent in unsound {
        assert!(matches!(open.receive(sent.clone()), Err(Error::Malformed(_))), "{sent:?}");
    }
    let id = open.receive(imported("e", 1)).unwrap().version;
    for command in [deleting(id), Command::SetTags { bucket: BUCKET, key: "k".into(), version: id, tags: Vec::new() }] {
        assert!(matches!(open.apply_with::<()>(&sending(replica("e", 1)), &command), Err(Error::Malformed(_))));
    }
}

#[test]
fn a_repeat_keeps_the_first_body_and_gives_up_its_own() {
    let (mut machine, terms) = (Machine::versioned().ranked(1), sending(replica("kept-1", 3)));
    let first = uploaded(&mut machine, 1);
    let made: CompletedUpload = machine.apply_with(&terms, &first).unwrap();
    assert_eq!((made.ranked, made.record.modified_ms), (Some(replica("kept-1", 3).id), 3));
    for again in [first, uploaded(&mut machine, 2)] {
        assert_eq!(machine.apply_with(&terms, &again), Ok(made.clone()));
    }
    machine.put_with(&terms, record("e", Body::Blobs(vec![blob(3, 9)]))).unwrap();
    assert_eq!((machine.stored_blobs(), machine.garbage_blobs()), (vec![1], vec![2, 3]));
    assert_eq!(machine.etags(), ["kept-1"]);
}

#[test]
fn an_id_or_an_old_rank_that_names_other_bytes_is_refused() {
    let (mut machine, sent) = (Machine::versioned().ranked(1), replica("e", 1));
    machine.receive(sent.clone()).unwrap();
    assert_eq!(machine.receive(Replica { etag: Some("other".into()), ..sent.clone() }), CONFLICT);
    assert_eq!(machine.put_with(&sending(sent.clone()), record("e", inline("longer"))), CONFLICT);
    assert_eq!(machine.apply_with(&sending(sent), &deleting(None)), CONFLICT);
    assert_eq!(machine.receive(imported_null("e", 1)), CONFLICT);
    machine.receive(old_replica("e", 3, 8)).unwrap();
    assert_eq!([8, 9].map(|rank| machine.receive(old_replica("e", 4, rank))), [CONFLICT, CONFLICT]);
}

#[test]
fn a_change_creates_nothing_and_the_tags_of_the_higher_rank_win() {
    let mut machine = Machine::versioned().ranked(1);
    let at = |time_ms| sending(Replica { tags_rank: RankedId::rank_at(time_ms), ..replica("e", 1) });
    assert_eq!(merge(&mut machine, &at(1), "a", Lock::default()), Err(Error::NoSuchVersion));
    machine.receive(replica("e", 1)).unwrap();
    let set = Command::SetTags { bucket: BUCKET, key: "k".into(), version: None, tags: tags(&[("t", "local")]) };
    machine.apply_with::<TaggedVersion>(&Terms { time: Some(Time::of_cluster(5)), ..Terms::default() }, &set).unwrap();
    for (time_ms, sent, kept) in [(4, "z", "local"), (6, "b", "b"), (6, "a", "b"), (6, "c", "c")] {
        merge(&mut machine, &at(time_ms), sent, Lock::default()).unwrap();
        assert_eq!(machine.found(None).version.unwrap().record().unwrap().tags, tags(&[("t", kept)]));
    }
    assert_eq!(merge(&mut machine, &at(9), "a", Lock { retention: None, hold: Some(true) }), Err(Error::LockNotEnabled));
}

#[test]
fn locks_only_tighten_whichever_arrives_first() {
    let [governed, compliant] = [LockMode::Governance, LockMode::Compliance]
        .map(|mode| move |until_ms| Lock { retention: Some(Retention { mode, until_ms }), hold: None });
    let hold = |on| Lock { retention: None, hold: Some(on) };
    let cases = [
        (hold(true), hold(false), Ok(hold(true))),
        (hold(true), governed(20), Ok(Lock { hold: Some(true), ..governed(20) })),
        (compliant(20), compliant(30), Ok(compliant(30))),
        (governed(20), compliant(20), Ok(compliant(20))),
        (governed(30), compliant(20), Err(Error::Locked)),
        (governed(30), compliant(10), Ok(governed(30))),
    ];
    let terms = Terms { time: Some(Time::of_cluster(10)), ..sending(replica("e", 1)) };
    for (one, other, expected) in cases {
        for (lock, sent) in [(one, other), (other, one)] {
            let mut machine = lockable();
            machine.put_with(&Terms { extra: Extra { lock, ..Extra::default() }, ..terms.clone() }, record("e", inline("x"))).unwrap();
            assert_eq!(merge(&mut machine, &terms, "a", sent).map(|()| machine.found(None).extra.lock), expected);
        }
    }
}

#[test]
fn an_import_replaces_and_removes_only_what_an_import_wrote() {
    let mut suspended = Machine::versioned().ranked(1);
    suspended.set_versioning(Versioning::Suspended);
    let remove = |machine: &mut Machine| machine.apply_with(&sending(imported_null("e", 1)), &deleting(Some(VersionId::Null)));
    for mut machine in [Machine::open_at(VERSION_5).ranked(1), suspended] {
        for etag in ["first", "second", "second"] {
            machine.receive(imported_null(etag, 5)).unwrap();
            assert_eq!(machine.etags(), [etag]);
        }
        assert!(remove(&mut machine.clone()).is_ok_and(|applied: AppliedWrite| applied.replaced));
        machine.write_at("client", 1);
        assert_eq!([machine.receive(imported_null("third", 9)), remove(&mut machine)], [CONFLICT, CONFLICT]);
    }

    let mut machine = lockable();
    machine.write_at("newer", 9);
    machine.receive(imported_null("held", 5)).unwrap();
    merge(&mut machine, &sending(imported_null("held", 5)), "a", Lock { retention: None, hold: Some(true) }).unwrap();
    assert_eq!([machine.receive(imported_null("other", 6)), remove(&mut machine)], [Err(Error::Locked), Err(Error::Locked)]);
    assert_eq!(machine.etags(), ["newer", "held"]);
}

#[test]
fn a_foreign_id_finds_its_version_and_goes_with_it() {
    let like_ours = RankedId { rank: 5, name: 3 };
    let forms = [
        ("a-uuid".to_owned(), VersionId::Alias(alias_of("a-uuid"))),
        (like_ours.to_string(), VersionId::Ranked(like_ours)),
        (RankedId::of_revision(BUCKET, Revision(1)).to_string(), VersionId::Numbered(Revision(1))),
    ];
    for (text, foreign) in forms {
        let mut machine = Machine::versioned().ranked(1);
        let own = machine.receive(imported(&text, 5)).unwrap().version;
        assert_eq!(machine.receive(imported(&text, 6)).unwrap().version, own, "a repeat under another rank");
        assert_eq!(machine.set_tags("k", Some(foreign), Vec::new()).unwrap().version, own);
        assert_eq!(machine.delete_version("k", Some(foreign)).unwrap().version, own);
        assert!(machine.found(Some(foreign)).version.is_none() && machine.family(keys::ALIASES).is_empty());
    }
    assert_eq!(Machine::versioned().delete_version("k", Some(VersionId::Alias(1))), Err(Error::InvalidVersionId));
}

#[test]
fn only_a_new_replica_has_an_event_and_it_names_that_version() {
    let mut machine = Machine::versioned().ranked(1);
    let rule = EventRule { target: "t".into(), events: vec!["s3:ObjectCreated:*".into()], ..EventRule::default() };
    let rules = EventRules { bucket_name: "b".into(), rules: vec![rule] };
    machine.apply::<()>(&Command::SetEventRules { bucket: BUCKET, attempt: 1, rules }).unwrap();
    let [_, late, _] = [imported("newer", 9), replica("late", 5), replica("late", 5)].map(|sent| machine.receive(sent).unwrap());
    let events: Vec<Event> = machine.ask(&Query::Events { target: "t".into() }).unwrap();
    assert!(events.iter().map(|event| (event.revision, event.version)).eq([(late.revision, late.version)]));
}
