//! Ranked buckets: ids, order, listings, lifecycles and stored bytes.

use super::*;
use crate::error::{UNKNOWN_COMMAND, malformed};
use crate::format::command_versions::{VERSION_4, VERSION_5};
use crate::format::commands::Page;
use crate::format::keys;
use crate::format::rows::Read;
use crate::machine::usage::UsageCounts;
use crate::{
    AppliedWrite, Cutoff, ExpiredItem, ExpiryStep, Extra, ListedVersion, RankFacts, Replica, TaggedVersion, Terms, VersionQuery,
    VersionSource, alias_of,
};
use protocol::lifecycle::{Expiration, NoncurrentExpiration, Rule, Transition, TransitionTime};
use protocol::{ClassName, RankedId, Versioning};

impl Machine {
    pub(crate) fn versioned() -> Machine {
        let mut machine = Machine::open_at(VERSION_5);
        machine.set_versioning(Versioning::Enabled);
        machine
    }

    pub(crate) fn set_versioning(&mut self, versioning: Versioning) {
        self.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 1, versioning }).unwrap();
    }

    pub(crate) fn ranked(mut self, seed: u64) -> Machine {
        self.apply::<()>(&Command::SetRanked { bucket: BUCKET, attempt: 1, seed, accepts: true }).unwrap();
        self
    }

    pub(crate) fn write_at(&mut self, etag: &str, modified_ms: u64) -> Option<VersionId> {
        self.put("k", Record { modified_ms, ..record(etag, inline("x")) }).unwrap().version
    }

    pub(crate) fn receive(&mut self, replica: Replica) -> Result<AppliedWrite, Error> {
        self.put_with(&sending(replica), record("of the body", inline("x")))
    }

    /// The ETags of all versions, `-` for a marker, listed in pages of one. Also checks that each id finds its version, and the usage.
    pub(crate) fn etags(&self) -> Vec<String> {
        assert_eq!(self.ask::<Vec<UsageCounts>>(&Query::UsageCounts { buckets: vec![BUCKET] }), Ok(vec![usage::scan(self)]));
        let (mut etags, mut after_key, mut after) = (Vec::new(), None, RankedId::default());
        loop {
            let query = VersionQuery { max: 1, after_key, ..VersionQuery::default() };
            let page: Page<ListedVersion> = self.read(&Query::ListVersionsAfter { bucket: BUCKET, query, after });
            let Some((key, id, facts)) = page.entries.first().and_then(|entry| entry.version(BUCKET)) else { return etags };
            assert_eq!(self.ask(&Query::VersionIdAt { row: keys::version(BUCKET, key, facts.id) }), Ok(Some(id)));
            etags.push(self.found(Some(id)).version.unwrap().record().map_or("-".into(), |record| record.etag));
            (after_key, after) = (Some(key.to_owned()), facts.id);
        }
    }

    /// Send the version in `row` to `other`, as a replication worker does.
    fn send(&self, row: &[u8], other: &mut Machine) {
        let (extra, version) = self.rows.rows().row_with::<Version>(row).unwrap().unwrap();
        let (id, modified_ms) = (extra.ranked_id(BUCKET, version.revision()), version.modified_ms());
        let terms = sending(Replica { id, modified_ms, tags_rank: extra.tags_rank(), ..Replica::default() });
        match version {
            Version::Object(record) => other.put_with(&terms, record).unwrap(),
            Version::Marker(_) => other.apply_with(&terms, &deleting(None)).unwrap(),
        };
    }

    fn send_all(&self, other: &mut Machine) {
        self.family(keys::OBJECTS).iter().for_each(|row| self.send(row, other));
    }

    fn expiring(mut self, expiration: Expiration) -> Machine {
        self.set_lifecycle(1, vec![Rule { enabled: true, expiration: Some(expiration), ..Rule::default() }]).unwrap();
        self
    }
}

pub(super) fn replica(etag: &str, modified_ms: u64) -> Replica {
    let id = RankedId { rank: RankedId::rank_at(modified_ms), name: alias_of(etag) };
    Replica { id, modified_ms, etag: Some(etag.into()), ..Replica::default() }
}

pub(super) fn old_replica(etag: &str, name: u64, rank: u64) -> Replica {
    Replica { id: RankedId { rank, name }, ..replica(etag, 1) }
}

pub(super) fn sending(replica: Replica) -> Terms {
    Terms { replica: Some(Box::new(replica)), origin: Some(Box::default()), ..Terms::default() }
}

pub(super) fn deleting(version: Option<VersionId>) -> Command {
    Command::Delete { bucket: BUCKET, key: "k".into(), version, conditions: Preconditions::default(), modified_ms: 1 }
}

quickcheck::quickcheck! {
    fn partitions_that_exchange_versions_in_any_order_end_with_the_same_listing(steps: Vec<(bool, u8, u8)>) -> () {
        let mut first = Machine::open_at(VERSION_5);
        first.write_at("null", 9);
        first.set_versioning(Versioning::Enabled);
        first.write_at("old", 9);
        let (mut first, mut second, mut made) = (first.ranked(1), Machine::versioned().ranked(2), 2);
        for (step, (is_first, action, number)) in steps.into_iter().enumerate() {
            let (own, other) = if is_first { (&mut first, &mut second) } else { (&mut second, &mut first) };
            let all = own.family(keys::OBJECTS);
            match (action % 6, all.get(usize::from(number) % all.len().max(1))) {
                (0..3, Some(row)) => own.send(row, other),
                (3, Some(row)) => {
                    let id = own.ask(&Query::VersionIdAt { row: row.clone() }).unwrap();
                    assert!(matches!(own.set_tags("k", id, tags(&[("t", &number.to_string())])), Ok(_) | Err(Error::RankedMarked(..))));
                }
                _ => {
                    let id = if number % 5 == 0 { own.delete("k").unwrap().version } else { own.write_at(&step.to_string(), u64::from(number % 16)) };
                    assert_eq!(own.found(None), own.found(id), "a write outranks all that its partition has seen");
                    made += 1;
                }
            }
        }
        first.send_all(&mut second);
        second.send_all(&mut first);
        let content = |machine: &Machine| {
            let read = |row: Vec<u8>| {
                let version: Version = machine.rows.rows().row(&row).unwrap().unwrap();
                (row, version.modified_ms(), version.record().map(|record| record.tags))
            };
            (machine.etags(), machine.family(keys::OBJECTS).into_iter().map(read).collect::<Vec<_>>())
        };
        assert_eq!(content(&first), content(&second));
        assert_eq!(first.etags().len(), made);
    }

    fn rows_sort_as_their_ids(ids: ((bool, u8, u8), (bool, u8, u8))) -> bool {
        let [left, right] = [ids.0, ids.1].map(|(is_new, rank, name)| RankedId {
            rank: u64::from(is_new) * RankedId::rank_at(0) + u64::from(rank % 2),
            name: if name % 2 == 0 { BUCKET.0 } else { RankedId::name_of_hash(name.into()) },
        });
        keys::version(BUCKET, "k", left).cmp(&keys::version(BUCKET, "k", right)) == right.cmp(&left)
    }
}

#[test]
fn ranking_rewrites_no_row_and_tells_whether_there_are_old_ones() {
    let has_old_rows = |machine: &Machine| machine.ask::<bool>(&Query::HasOldRows { bucket: BUCKET }).unwrap();
    let mut machine = Machine::versioned();
    let old = machine.write_at("old", 99);
    let before = machine.found(old);
    let (mut machine, mut empty, mut plain) = (machine.ranked(1), Machine::versioned().ranked(1), Machine::open_at(VERSION_5).ranked(1));
    for (machine, expected) in [(&mut machine, true), (&mut empty, false), (&mut plain, true)] {
        machine.write_at("new", 1);
        assert_eq!([has_old_rows(machine), has_old_rows(&machine.clone().ranked(2))], [expected; 2]);
    }
    assert_eq!(machine.etags(), ["new", "old"]);
    assert_eq!(machine.found(old), before);
    assert_eq!(machine.found(Some(VersionId::Ranked(RankedId { rank: 1, name: 6 }))).version, None, "of a former bucket");
    assert_eq!(machine.clone().ranked(2).write_at("next", 1), machine.write_at("next", 1), "seed and last rank stay");
}

#[test]
fn a_suspended_bucket_keeps_one_null_version() {
    let mut machine = Machine::versioned().ranked(1);
    for (null, numbered) in [("null 1", "a"), ("null 2", "b")] {
        machine.set_versioning(Versioning::Suspended);
        assert_eq!(machine.write_at(null, 5), Some(VersionId::Null));
        machine.set_versioning(Versioning::Enabled);
        machine.write_at(numbered, 5);
    }
    assert_eq!(machine.etags(), ["b", "null 2", "a"]);
}

#[test]
fn a_repeated_complete_gives_the_ranked_id_again() {
    let mut machine = Machine::versioned().ranked(1);
    let complete = replicas::uploaded(&mut machine, 1);
    let made: CompletedUpload = machine.apply(&complete).unwrap();
    machine.write_at("later", 20);
    assert_eq!(machine.found(Some(made.version_id())).version, Some(Version::Object(made.record.clone())));
    assert_eq!(machine.apply(&complete), Ok(made));
}

#[test]
fn an_expiry_marker_hides_no_write_that_it_did_not_see() {
    let (mut own, mut other) = (Machine::versioned().ranked(1).expiring(Expiration::Days(1)), Machine::versioned().ranked(2));
    own.write_at("seen", 5);
    own.send_all(&mut other);
    other.write_at("unseen", 1);
    own.mark(100);
    assert_eq!((own.walk(109).len(), own.walk(110).len()), (0, 1));
    other.send_all(&mut own);
    assert_eq!(own.etags(), ["unseen", "-", "seen"]);

    let mut own = Machine::versioned().ranked(1).expiring(Expiration::At(0));
    own.receive(old_replica("seen", 3, 8)).unwrap();
    own.walk(100);
    own.receive(old_replica("unseen", 3, 9)).unwrap();
    assert_eq!(own.etags(), ["unseen", "-", "seen"]);
}

#[test]
fn a_late_version_is_noncurrent_from_its_arrival() {
    let mut machine = Machine::versioned().ranked(1);
    let noncurrent = Some(NoncurrentExpiration { days: 2, newer: 0 });
    machine.set_lifecycle(1, vec![Rule { enabled: true, noncurrent, ..Rule::default() }]).unwrap();
    machine.write_at("current", 50);
    machine.mark(100);
    machine.receive(replica("late", 5)).unwrap();
    machine.mark(200);
    assert_eq!((machine.walk(219).len(), machine.walk(220).len()), (0, 1));
    assert_eq!(machine.etags(), ["current"]);
}

#[test]
fn a_bucket_that_accepts_keeps_a_lone_marker_for_thirty_days() {
    let mut machine = Machine::versioned().ranked(1).expiring(Expiration::Markers(true));
    machine.apply_with::<AppliedWrite>(&sending(replica("marker", 9)), &deleting(None)).unwrap();
    machine.mark(100);
    assert_eq!((machine.walk(399).len(), machine.clone().walk(400).len()), (0, 1));
    machine.apply::<()>(&Command::SetRanked { bucket: BUCKET, attempt: 1, seed: 1, accepts: false }).unwrap();
    assert_eq!(machine.walk(399).len(), 1);
}

#[test]
fn a_ranked_version_is_archived_moved_and_restored_in_its_row() {
    let (mut machine, class, bucket) = (Machine::versioned().ranked(1), ClassName::Glacier, BUCKET);
    let transitions = vec![Transition { class, due: TransitionTime::At(0) }];
    machine.set_lifecycle(1, vec![Rule { enabled: true, transitions, ..Rule::default() }]).unwrap();
    let old = blob(1, 1 << 20);
    let version = machine.put("k", record("e", Body::Blobs(vec![old]))).unwrap().version;
    let from = machine.cursor().unwrap();
    machine.apply::<ExpiryStep>(&Command::LifecycleStep { bucket, from, at: Vec::new(), now_ms: 9, weaker: Vec::new() }).unwrap();
    let at = machine.ask::<crate::StoredPage>(&Query::Stored { from: Default::default(), blobs_max: 9 }).unwrap().entries.remove(0).at;
    machine.apply::<()>(&Command::Rebind(crate::Rebind { at, class, swaps: vec![(old, BlobRef { blob: blob_id(2), ..old })] })).unwrap();
    let restore = Command::Restore { bucket, key: "k".into(), version, until_ms: 20 };
    machine.apply::<(TaggedVersion, bool)>(&restore).unwrap();
    let end = Command::EndOverdue { found: machine.family(keys::RESTORES), cutoff: Cutoff { now_ms: 20, upload_ms_max: None } };
    assert_eq!(machine.apply::<Vec<(BucketId, ExpiredItem)>>(&end), Ok(Vec::new()));
    assert!(machine.found(version).extra.needs_restore() && machine.etags() == ["e"]);
    machine.apply::<(TaggedVersion, bool)>(&restore).unwrap();
    machine.delete_version("k", version).unwrap();
    assert!(machine.family(keys::RESTORES).is_empty() && machine.etags().is_empty());
}

#[test]
fn a_group_with_an_older_replica_applies_nothing_of_ranks() {
    let (mut machine, unknown) = (Machine::open_at(VERSION_4), Err(malformed(UNKNOWN_COMMAND)));
    assert_eq!(machine.receive(replica("e", 1)), unknown);
    assert_eq!(machine.apply(&Command::SetRanked { bucket: BUCKET, attempt: 1, seed: 1, accepts: true }), unknown);
    for id in [VersionId::Alias(1), VersionId::Ranked(RankedId::default())] {
        assert_eq!(machine.delete_version("k", Some(id)), unknown);
    }
}

#[test]
fn ranks_keep_their_bytes() {
    let mut machine = Machine::versioned().ranked(3);
    assert_eq!(machine.rows.rows().get(b"m\0\0\0\0\0\0\0\x07").unwrap()[..], [1, 3, 0, 1, 0]);
    assert_eq!(machine.write_at("e", 5).unwrap().to_string(), "b0d568a067b6395c8000000000050000");
    assert_eq!(alias_of("a"), 0x8cc1_75b9_c0f1_b6a8);
    let id = RankedId { rank: RankedId::rank_at(5), name: 9 };
    assert_eq!(keys::version(BUCKET, "k", id), b"o\0\0\0\0\0\0\0\x07k\0\0\x7f\xff\xff\xff\xff\xfa\xff\xff\0\0\0\0\0\0\0\x09");
    assert_eq!(keys::alias(BUCKET, "k", 9), b"a\0\0\0\0\0\0\0\x07k\0\0\0\0\0\0\0\0\0\x09");
    let id = RankedId { rank: 8, name: 9 };
    let ranked = Some(Box::new(RankFacts { id, source: VersionSource::Import, has_alias: true, tags_rank: 6 }));
    assert_eq!(wire::encode(&Extra { ranked, ..Extra::default() }), [1, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 1, 8, 9, 3, 1, 6, 0]);
    let terms = Terms { origin: None, ..sending(Replica { id, tags_rank: 6, is_import: true, ..replica("e", 5) }) };
    assert_eq!(wire::encode(&terms)[11..], [2, 0, 8, 9, 5, 1, 1, b'e', 6, 1, 0, 0]);
}
