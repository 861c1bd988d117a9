//! Command version 6: unique ids, foreign ids, and ranks under wrong clocks.

use super::ranks::{deleting, replica, sending};
use super::*;
use crate::error::{UNKNOWN_COMMAND, malformed};
use crate::format::command_versions::{VERSION_5, VERSION_6};
use crate::format::commands::{Page, encode_named};
use crate::format::extra::Naming;
use crate::format::keys;
use crate::machine::events::{Event, EventRule, EventRules};
use crate::machine::replication::{Assignment, LinkPage, ReplicationCommand, ReplicationQuery, ReplicationRule, ReplicationRules};
use crate::{AppliedWrite, ExpiryStep, ListedVersion, Replica, Terms, VersionQuery, alias_of};
use protocol::lifecycle::{DAY_MS, Expiration, NoncurrentExpiration, Rule};
use protocol::{RankedId, Versioning};
use std::collections::BTreeSet;

const NOW_MS: u64 = 1_800_000_000_000;

impl Machine {
    fn upgraded(mut self) -> Machine {
        self.rows.set_version(VERSION_6);
        self
    }

    /// As a gateway of level 8 sends it.
    fn apply_named<T: DeserializeOwned>(&mut self, terms: &Terms, foreign_id: Option<&str>, command: &Command) -> Result<T, Error> {
        let encoded = encode_named(terms, &Naming { is_keyed: true, foreign_id: foreign_id.map(str::to_owned) }, command);
        wire::decode::<Reply<T>>(&Partition.apply(&mut self.rows.rows_mut(), &encoded)).unwrap().result
    }

    fn write_key(&mut self, key: &str, etag: &str, modified_ms: u64) -> VersionId {
        self.apply_named::<AppliedWrite>(&Terms::default(), None, &putting(key, etag, modified_ms)).unwrap().version.unwrap()
    }

    fn import(&mut self, foreign_id: &str, modified_ms: u64, is_shown: bool) -> Result<AppliedWrite, Error> {
        let terms = sending(Replica { is_import: true, has_alias: true, ..replica(foreign_id, modified_ms) });
        self.apply_named(&terms, is_shown.then_some(foreign_id), &putting("k", "e", 0))
    }

    fn shown(&self, id: VersionId) -> Option<String> {
        self.read::<(FoundVersion, Option<String>)>(&Query::GetWithForeignId { bucket: BUCKET, key: "k".into(), version: Some(id) }).1
    }

    fn expire_all(&mut self, rule: Rule) -> ExpiryStep {
        self.set_lifecycle(1, vec![Rule { enabled: true, ..rule }]).unwrap();
        self.mark(100);
        let step = Command::Expire { bucket: BUCKET, from: self.cursor().unwrap(), at: Vec::new(), now_ms: 900 };
        self.apply_named(&Terms::default(), None, &step).unwrap()
    }

    fn listed(&self) -> Vec<ListedVersion> {
        let query = VersionQuery { max: 1000, ..VersionQuery::default() };
        self.read::<Page<ListedVersion>>(&Query::ListVersions { bucket: BUCKET, query }).entries
    }

    /// Send all versions to `other` under the ids that the listing gives.
    fn replicate(&self, other: &mut Machine) {
        for entry in self.listed() {
            let ListedVersion::Object { key, etag, modified_ms, .. } = &entry else { continue };
            let id = entry.version(BUCKET).unwrap().2.id;
            let terms = sending(Replica { id, modified_ms: *modified_ms, ..Replica::default() });
            other.apply_named::<AppliedWrite>(&terms, None, &putting(key, etag, 0)).unwrap();
        }
    }
}

fn putting(key: &str, etag: &str, modified_ms: u64) -> Command {
    let record = Record { modified_ms, ..record(etag, inline("x")) };
    Command::Put { bucket: BUCKET, key: key.into(), record, conditions: Preconditions::default() }
}

fn own(id: VersionId) -> RankedId {
    match id {
        VersionId::Ranked(id) => id,
        other => panic!("{other} is not unique"),
    }
}

#[test]
fn partitions_that_count_the_same_revisions_give_different_ids() {
    // Two partitions of a bucket, or the halves of one that has split, have the same rows and different keys.
    for parent in [Machine::versioned(), Machine::versioned().ranked(1)] {
        let mut ids = BTreeSet::new();
        for key in ["a", "b"] {
            let (mut half, terms, conditions) = (parent.clone().upgraded(), Terms::default(), Preconditions::default);
            let delete = Command::Delete { bucket: BUCKET, key: key.into(), version: None, conditions: conditions(), modified_ms: 5 };
            ids.insert(own(half.write_key(key, "e", 5)));
            ids.insert(own(half.apply_named::<AppliedWrite>(&terms, None, &delete).unwrap().version.unwrap()));
            half.create_upload(key, 1).unwrap();
            half.put_part(key, 1, part(1, 1, &[blob(1, 9)])).unwrap();
            let (key, upload, parts) = (key.into(), UploadId(1), vec![named(1, 1)]);
            let complete =
                Command::CompleteUpload { bucket: BUCKET, key, upload, parts, conditions: conditions(), checksum: None, modified_ms: 5 };
            ids.insert(own(half.apply_named::<CompletedUpload>(&terms, None, &complete).unwrap().version_id()));
            let expired = half.expire_all(Rule { expiration: Some(Expiration::At(0)), ..Rule::default() });
            ids.insert(own(expired.gone[0].marker.unwrap()));
        }
        assert_eq!(ids.len(), 8);
    }
}

#[test]
fn stored_ids_work_beside_keyed_ones_here_and_at_a_remote() {
    let mut machine = Machine::open_at(VERSION_5);
    machine.write_at("null", 1);
    machine.set_versioning(Versioning::Enabled);
    let old = machine.write_at("old", 2);
    assert_eq!(machine.apply_named::<AppliedWrite>(&Terms::default(), None, &putting("k", "e", 3)), Err(malformed(UNKNOWN_COMMAND)));
    let mut machine = machine.upgraded();
    let keyed = machine.write_key("k", "keyed", 3);
    assert_eq!(machine.write_at("by an older gateway", 4), Some(VersionId::Numbered(Revision(4))));
    let all = ["by an older gateway", "keyed", "old", "null"];
    assert_eq!(machine.etags(), all);
    assert!(machine.found(old).version.is_some() && machine.found(Some(VersionId::Numbered(Revision(3)))).version.is_none());

    let mut remote = Machine::versioned().upgraded().ranked(2);
    (0..2).for_each(|_| machine.clone().ranked(1).replicate(&mut remote));
    assert_eq!(remote.etags(), all);
    assert_eq!(remote.found(Some(keyed)).version.unwrap().record().unwrap().etag, "keyed");
    let of_another_bucket = Replica { id: crate::machine::naming::keyed(BucketId(8), "k", Revision(9)), ..replica("e", 1) };
    assert_eq!(remote.receive(of_another_bucket), Err(Error::ReplicaConflict));

    machine.delete_version("k", Some(keyed)).unwrap();
    let query = VersionQuery { after_key: Some("k".into()), max: 9, ..VersionQuery::default() };
    let rest: Page<ListedVersion> = machine.read(&Query::ListVersionsAfter { bucket: BUCKET, query, after: own(keyed) });
    assert_eq!(rest.entries.len(), 2, "a listing continues behind a version that is gone");
}

#[test]
fn null_versions_travel_under_keyed_ids_unless_the_bucket_may_have_sent_them_before() {
    let sent_as = |key: &str, version: u32| {
        let mut machine = Machine::open_at(version);
        machine.put(key, record("e", inline("x"))).unwrap();
        machine.set_versioning(Versioning::Enabled);
        let mut machine = machine.ranked(1).upgraded().ranked(1);
        let rule = ReplicationRule { remote: "r".into(), is_enabled: true, existing_objects: true, ..ReplicationRule::default() };
        let mut replication = |command| machine.apply::<()>(&Command::Replication(command)).unwrap();
        replication(ReplicationCommand::SetRules { bucket: BUCKET, attempt: 1, rules: ReplicationRules { rules: vec![rule] } });
        let links: LinkPage = machine.ask(&Query::Replication(ReplicationQuery::Links { first: BUCKET, last: BUCKET })).unwrap();
        let link = links.links[0].link();
        machine.apply::<()>(&Command::Replication(ReplicationCommand::Backfill { link, rows_max: 9 })).unwrap();
        machine.set_tags(key, None, tags(&[("a", "b")])).unwrap();
        let query = Query::Replication(ReplicationQuery::Assignment { link, key: key.into(), retry: None });
        let Assignment { version, extra, .. } = machine.ask::<Option<Assignment>>(&query).unwrap().unwrap();
        let id = extra.ranked_id(BUCKET, version.revision());
        assert_eq!(machine.listed()[0].version(BUCKET).map(|(_, id, facts)| (id, facts.id)), Some((VersionId::Null, id)));
        let back = machine.apply_named::<AppliedWrite>(&sending(Replica { id, ..Replica::default() }), None, &putting(key, "e", 0));
        assert_eq!(back.unwrap().version, Some(VersionId::Null), "it comes back as itself");
        id
    };
    assert_ne!(sent_as("a", VERSION_6), sent_as("b", VERSION_6));
    assert_eq!(sent_as("a", VERSION_5), RankedId::of_revision(BUCKET, Revision(1)));
}

#[test]
fn a_wrong_clock_hides_no_later_write_of_another_cluster() {
    for (ahead_ms, is_spoiled_before) in [60_000, 10 * 3_600_000, 30 * DAY_MS].into_iter().flat_map(|ms| [(ms, false), (ms, true)]) {
        let (mut here, mut there) = (Machine::versioned().ranked(1), Machine::versioned().upgraded().ranked(2));
        if is_spoiled_before {
            here.put("wild", Record { modified_ms: NOW_MS + ahead_ms, ..record("wild", inline("x")) }).unwrap();
            here.write_at("spoiled", NOW_MS);
        }
        let mut here = here.upgraded();
        here.write_key("wild", "wild", NOW_MS + ahead_ms);
        here.replicate(&mut there);
        // A lead of up to 15 minutes is a clock that gateways accept. Such a rank from an older release, or time of one key, still counts.
        let keys: &[&str] = match (ahead_ms > 900_000, is_spoiled_before) {
            (true, _) => &["other", "k", "wild"],
            (false, false) => &["other"],
            (false, true) => &[],
        };
        for key in keys {
            (1..4).for_each(|step| _ = here.write_key(key, "older", NOW_MS + step));
            there.write_key(key, "newer", NOW_MS + 2000);
        }
        here.replicate(&mut there);
        for key in keys {
            let current: FoundVersion = there.read(&Query::Get { bucket: BUCKET, key: (*key).into(), version: None });
            assert_eq!(current.version.and_then(Version::record).unwrap().etag, "newer", "{key}, {ahead_ms} ms ahead");
        }
        if !keys.is_empty() {
            assert_eq!(own(there.write_key("new", "e", NOW_MS + 3000)).time_ms(), NOW_MS + 3000);
            assert_eq!(own(here.write_key("new", "e", NOW_MS + 3000)).time_ms(), NOW_MS + 3000);
        }
    }
}

#[test]
fn a_write_outranks_its_key_and_removed_versions_unless_those_were_far_ahead() {
    let mut machine = Machine::versioned().upgraded().ranked(1);
    machine.receive(replica("received", NOW_MS + DAY_MS)).unwrap();
    machine.write_key("k", "written", NOW_MS);
    assert_eq!(machine.etags(), ["written", "received"]);
    for (key, ahead_ms, counts) in [("near", 60_000, true), ("far", DAY_MS, false)] {
        let removed = machine.write_key(key, "e", NOW_MS + ahead_ms);
        machine.delete_version(key, Some(removed)).unwrap();
        assert_eq!(own(machine.write_key(key, "e", NOW_MS)) > own(removed), counts);
    }
    let shortly_before_ms = NOW_MS + DAY_MS - 60_000;
    assert_eq!(own(machine.write_key("later", "e", shortly_before_ms)).time_ms(), shortly_before_ms);
}

#[test]
fn a_foreign_id_comes_and_goes_with_its_version_and_stays_in_its_events() {
    let mut machine = Machine::versioned().upgraded().ranked(1);
    let events = ["s3:ObjectRemoved:*", "s3:ObjectTagging:*", "s3:LifecycleExpiration:*"].map(str::to_owned).into();
    let rule = EventRule { id: "r".into(), target: "t".into(), is_topic: false, events, prefix: None, suffix: None };
    let rules = EventRules { bucket_name: "b".into(), rules: vec![rule] };
    machine.apply::<()>(&Command::SetEventRules { bucket: BUCKET, attempt: 1, rules }).unwrap();
    let [expiring, deleted, earlier] = [("expiring", 1, true), ("deleted", 2, true), ("earlier", 3, false)]
        .map(|(id, modified_ms, is_shown)| machine.import(id, modified_ms, is_shown).unwrap().version.unwrap());
    machine.import("earlier", 3, true).unwrap();
    assert_eq!([deleted, earlier].map(|id| machine.shown(id)), [Some("deleted".into()), None]);
    let wrong = machine.apply_named::<AppliedWrite>(&sending(replica("a", 4)), Some("a"), &putting("k", "e", 0));
    assert!(matches!(wrong, Err(Error::Malformed(_))));

    let terms = Terms { origin: Some(Box::default()), ..Terms::default() };
    let tag = Command::SetTags { bucket: BUCKET, key: "k".into(), version: Some(expiring), tags: Vec::new() };
    machine.apply_with::<crate::TaggedVersion>(&terms, &tag).unwrap();
    machine.apply_with::<AppliedWrite>(&terms, &deleting(Some(VersionId::Alias(alias_of("deleted"))))).unwrap();
    machine.expire_all(Rule { noncurrent: Some(NoncurrentExpiration { days: 1, newer: 0 }), ..Rule::default() });
    machine.apply_with::<AppliedWrite>(&terms, &deleting(Some(earlier))).unwrap();
    let events: Vec<(Option<String>, Event)> = machine.ask(&Query::EventsWithForeignIds { target: "t".into() }).unwrap();
    let ids: Vec<Option<&str>> = events.iter().map(|(id, _)| id.as_deref()).collect();
    assert_eq!(ids, [Some("expiring"), Some("deleted"), Some("expiring"), None]);
    assert_eq!(machine.ask::<Vec<Event>>(&Query::Events { target: "t".into() }).unwrap().len(), 4);
    assert!(machine.family(keys::ALIASES).is_empty());
    assert_eq!(machine.rows.rows().get(&keys::event("t", events[1].1.revision)).unwrap()[..10], *b"\x02\x01\x07deleted");
}

#[test]
fn a_group_with_an_older_replica_judges_a_keyed_id_as_that_replica_does() {
    let mut machine = Machine::open_at(VERSION_5);
    machine.write_at("null", 1);
    machine.set_versioning(Versioning::Enabled);
    let machine = machine.ranked(1);
    for (etag, revision) in [("null", 1), ("later", 9)] {
        let keyed = Replica { id: crate::machine::naming::keyed(BUCKET, "k", Revision(revision)), ..replica(etag, 1) };
        assert_eq!(machine.clone().receive(keyed.clone()), Err(Error::ReplicaConflict));
        machine.clone().upgraded().receive(keyed).unwrap();
    }
}

#[test]
fn ids_and_their_rows_keep_their_bytes() {
    let mut machine = Machine::versioned().upgraded();
    assert_eq!(machine.write_key("k", "e", 5).to_string(), "63392c5ac8ad62220000000000000001");
    assert_eq!(machine.family(keys::OBJECTS), [keys::object(BUCKET, "k", Revision(1))]);
    let mut machine = machine.ranked(3);
    assert_eq!(machine.write_key("k", "e", 5).to_string(), "c84bf005f21392b78000000000050000");
    machine.import("a", 1, true).unwrap();
    let rows = machine.rows.rows();
    assert_eq!(rows.get(b"m\0\0\0\0\0\0\0\x07\0").unwrap()[..], [1, 1]);
    assert_eq!(rows.get(b"a\0\0\0\0\0\0\0\x07k\0\0\x8c\xc1\x75\xb9\xc0\xf1\xb6\xa8\0").unwrap()[..], [1, 1, b'a']);
    let naming = Naming { is_keyed: true, foreign_id: Some("a".into()) };
    assert_eq!(encode_named(&Terms::default(), &naming, &deleting(None))[11..18], [3, 0, 0, 1, 1, 1, b'a']);
}
