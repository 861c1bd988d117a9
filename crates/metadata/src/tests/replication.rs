//! Replication tasks: what makes and ends them, and their stored bytes.

use super::*;
use crate::format::command_versions::{VERSION_5, VERSION_6, VERSION_8, VERSION_9};
use crate::format::keys;
use crate::machine::replication::*;
use crate::{AppliedWrite, Cursor, ExpiryStep, Replica, Terms};
use ReplicationStatus::{Completed, Failed, Pending};
use protocol::lifecycle::{Expiration, Lifecycle, Rule};
use protocol::{RankedId, Versioning};

const DONE: TaskResult = TaskResult::Completed(None);

fn rule() -> ReplicationRule {
    ReplicationRule { remote: "r".into(), is_enabled: true, delete_markers: true, replica_modifications: true, ..Default::default() }
}

fn plain() -> ReplicationRule {
    ReplicationRule { is_plain: true, ..rule() }
}

fn failure() -> TaskResult {
    TaskResult::Failed { at_ms: 9, reason: "no".into() }
}

/// A ranked bucket. Its methods concern the first link.
struct Source(Machine);

impl Source {
    fn with(rules: &[ReplicationRule]) -> Source {
        Source::at(VERSION_6, rules)
    }

    fn at(version: u32, rules: &[ReplicationRule]) -> Source {
        let mut source = Source(Machine::open_at(version));
        source.set_rules(rules);
        source
    }

    fn set_rules(&mut self, rules: &[ReplicationRule]) {
        self.0.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 2, versioning: Versioning::Enabled }).unwrap();
        self.0.apply::<()>(&Command::SetRanked { bucket: BUCKET, attempt: 2, seed: 1, accepts: true }).unwrap();
        self.apply(ReplicationCommand::SetRules { bucket: BUCKET, attempt: 2, rules: ReplicationRules { rules: rules.to_vec() } });
    }

    fn apply(&mut self, command: ReplicationCommand) {
        self.0.apply::<()>(&Command::Replication(command)).unwrap();
    }

    fn ask<T: DeserializeOwned>(&self, query: ReplicationQuery) -> T {
        self.0.ask(&Query::Replication(query)).unwrap()
    }

    fn link(&self) -> LinkStatus {
        self.ask::<LinkPage>(ReplicationQuery::Links { first: BUCKET, last: BUCKET }).links.remove(0)
    }

    fn put(&mut self, key: &str) -> VersionId {
        self.0.put(key, record("e", inline("xyz"))).unwrap().version.unwrap()
    }

    fn receive(&mut self, key: &str) -> VersionId {
        let replica = Replica { id: RankedId { rank: RankedId::rank_at(1), name: 1 }, etag: Some("e".into()), ..Replica::default() };
        let put = Command::Put { bucket: BUCKET, key: key.into(), record: record("e", inline("x")), conditions: Preconditions::default() };
        self.0.apply_with::<AppliedWrite>(&Terms { replica: Some(Box::new(replica)), ..Terms::default() }, &put).unwrap().version.unwrap()
    }

    fn tag(&mut self, key: &str) {
        let terms = Terms { time: Some(crate::Time::of_cluster(7)), ..Terms::default() };
        let set = Command::SetTags { bucket: BUCKET, key: key.into(), version: None, tags: tags(&[("a", "1")]) };
        let _ = self.0.apply_with::<crate::TaggedVersion>(&terms, &set);
    }

    fn next(&self, key: &str) -> Option<Assignment> {
        self.ask(ReplicationQuery::Assignment { link: self.link().link(), key: key.into(), retry: None })
    }

    fn report(&mut self, sent: &Assignment, result: TaskResult) {
        let reports = vec![TaskReport { place: sent.place.clone(), change: sent.task.change, result }];
        self.apply(ReplicationCommand::Report { link: self.link().link(), reports });
    }

    fn send(&mut self, key: &str, result: TaskResult) -> Assignment {
        let sent = self.next(key).unwrap();
        self.report(&sent, result);
        sent
    }

    fn resync(&mut self, key: &str, id: VersionId, with_replicas: bool) -> u64 {
        let command = ReplicationCommand::Enqueue { bucket: BUCKET, remote: "r".into(), versions: vec![(key.into(), id)], with_replicas };
        self.0.apply(&Command::Replication(command)).unwrap()
    }

    fn backfill(&mut self) {
        while self.link().is_backfilling {
            self.apply(ReplicationCommand::Backfill { link: self.link().link(), rows_max: 1 });
        }
    }

    fn status(&self, key: &str, id: VersionId) -> Option<ReplicationStatus> {
        crate::machine::object::get(&self.0.rows.rows(), BUCKET, key, Some(id)).unwrap().extra.replication_status
    }
}

#[test]
fn a_keys_versions_go_oldest_first_and_a_failed_one_blocks_none() {
    let mut source = Source::with(&[ReplicationRule { prefix: "k".into(), ..rule() }]);
    let [first, second, other] = ["k", "k", "other"].map(|key| source.put(key));
    let before = source.link();
    assert_eq!((before.pending, before.oldest_ms), (TaskCounts { versions: 2, bytes: 6 }, Some(5)));
    assert_eq!([source.status("k", first), source.status("other", other)], [Some(Pending), None]);
    source.0.delete("k").unwrap();
    source.send("k", failure());
    assert!(!source.link().has_caught_up_with(&before));
    source.send("k", DONE);
    assert!(source.link().has_caught_up_with(&before));
    assert_eq!([first, second].map(|id| source.status("k", id)), [Some(Failed), Some(Completed)]);
    assert!(matches!(source.send("k", DONE), Assignment { version: Version::Marker(_), has_next: false, .. }));
    assert_eq!(source.ask::<Vec<FailedTask>>(ReplicationQuery::Failed { link: before.link(), after: 0 })[0].version, first);
}

#[test]
fn a_failed_version_that_is_queued_again_is_still_awaited() {
    let mut source = Source::with(&[rule()]);
    source.put("k");
    let before = source.link();
    source.send("k", failure());
    source.tag("k");
    assert!(source.link().failed.versions == 0 && !source.link().has_caught_up_with(&before));
    source.send("k", DONE);
    assert!(source.link().has_caught_up_with(&before));
}

#[test]
fn the_selecting_rule_of_the_highest_priority_applies() {
    let narrow = ReplicationRule { priority: 1, prefix: "a".into(), delete_markers: false, ..rule() };
    let tagged = ReplicationRule { priority: 2, tags: tags(&[("a", "1")]), ..rule() };
    let rules =
        ReplicationRules { rules: vec![tagged.clone(), narrow, rule(), ReplicationRule { priority: 3, is_enabled: false, ..rule() }] };
    let cases = [("a", Some(&tagged.tags[..])), ("a", Some(&[])), ("a", None), ("b", None)];
    assert_eq!(cases.map(|(key, tags)| rules.matching("r", key, tags).map(|rule| rule.priority)), [Some(2), Some(1), None, Some(0)]);
    let mut source = Source::with(&[tagged]);
    source.put("k");
    assert_eq!(source.next("k"), None);
    source.tag("k");
    assert!(source.next("k").unwrap().task.body_since.is_some());
}

#[test]
fn a_lifecycle_expires_nothing_that_is_still_to_be_sent_and_its_markers_stay_here() {
    let mut source = Source::with(&[]);
    source.put("existing");
    source.set_rules(&[ReplicationRule { existing_objects: true, ..rule() }]);
    let _ = ["pending", "failed", "sent"].map(|key| source.put(key));
    source.send("failed", failure());
    source.send("sent", DONE);
    let lifecycle = Lifecycle { day_ms: 1, rules: vec![Rule { enabled: true, expiration: Some(Expiration::At(1)), ..Rule::default() }] };
    source.0.apply::<()>(&Command::SetLifecycle { bucket: BUCKET, attempt: 2, lifecycle }).unwrap();
    let expire = Command::Expire { bucket: BUCKET, from: Cursor { attempt: 2, ..Cursor::default() }, at: Vec::new(), now_ms: 99 };
    let gone = source.0.apply::<ExpiryStep>(&expire).unwrap().gone;
    assert_eq!(gone.iter().map(|item| &item.key).collect::<Vec<_>>(), ["sent"]);
    source.backfill();
    assert_eq!(source.next("sent"), None);
}

#[test]
fn a_change_made_while_the_version_travels_is_sent_afterwards() {
    let mut source = Source::with(&[plain()]);
    let id = source.put("k");
    let sent = source.next("k").unwrap();
    source.tag("k");
    for late in [failure(), TaskResult::Dropped, TaskResult::Completed(Some("theirs".into())), DONE] {
        source.report(&sent, late);
        assert_eq!(source.status("k", id), Some(Pending));
    }
    let rest = source.send("k", DONE);
    assert_eq!((rest.task.body_since, rest.remote_version, source.status("k", id)), (None, Some("theirs".into()), Some(Completed)));
}

#[test]
fn a_late_report_completes_neither_a_resync_nor_the_task_of_a_new_link() {
    let existing = [ReplicationRule { existing_objects: true, ..rule() }];
    let mut source = Source::with(&existing);
    let (id, link) = (source.put("k"), source.link().link());
    let sent = source.send("k", DONE);
    assert_eq!(source.resync("k", id, false), 1);
    source.report(&sent, DONE);
    assert!(source.next("k").unwrap().task.body_since.is_some());
    source.set_rules(&[]);
    assert_eq!(source.status("k", id), None);
    source.set_rules(&existing);
    source.backfill();
    let late = ReplicationCommand::Report { link, reports: vec![TaskReport { place: sent.place, change: sent.task.change, result: DONE }] };
    assert_eq!(source.0.apply::<()>(&Command::Replication(late)), Err(Error::StaleAttempt));
    (0..2).for_each(|_| source.apply(ReplicationCommand::Sweep));
    assert_eq!(b"DJjz".map(|family| source.0.family(family).len()), [0, 0, 1, 1]);
}

#[test]
fn a_plain_remote_gets_no_version_after_a_newer_one() {
    let mut source = Source::with(&[plain()]);
    let ids: Vec<VersionId> = (0..BATCH_MAX + 2).map(|_| source.put("k")).collect();
    let failed: Vec<Assignment> = (0..=BATCH_MAX).map(|_| source.send("k", failure())).collect();
    let oldest = ReplicationQuery::IsDue { link: source.link().link(), place: failed[0].place.clone() };
    assert!(source.ask::<bool>(oldest.clone()));
    source.send("k", DONE);
    assert_eq!((source.link().failed.versions, source.ask(oldest)), (1, false));
    assert_eq!((source.status("k", ids[1]), source.resync("k", ids[1], false)), (Some(Failed), 0));
}

#[test]
fn a_backfill_runs_once_and_gives_a_plain_remote_only_current_objects() {
    for (rule, tasks) in [(rule(), 4), (plain(), 1)] {
        let mut source = Source(Machine::open_at(VERSION_5));
        source.0.put("k", record("null", inline(""))).unwrap();
        source.set_rules(&[]);
        let _ = (source.put("k"), source.put("deleted"), source.0.delete("deleted"), source.receive("replica"));
        let rules = [ReplicationRule { existing_objects: true, ..rule }];
        source.set_rules(&rules);
        let before = source.link();
        source.backfill();
        source.set_rules(&rules);
        source.apply(ReplicationCommand::Update { link: before.link(), update: LinkUpdate::SeenAt(70) });
        let link = source.link();
        assert_eq!((link.pending.versions, link.is_backfilling, link.oldest_ms), (tasks, false, Some(70)));
        assert!(!link.has_caught_up_with(&before));
    }
}

#[test]
fn only_a_resync_sends_the_body_of_a_replica_or_of_a_completed_version() {
    let mut source = Source::with(&[rule()]);
    let (own, replica) = (source.put("own"), source.receive("replica"));
    source.send("own", DONE);
    for key in ["own", "replica"] {
        assert_eq!(source.next(key), None);
        source.tag(key);
        assert_eq!(source.send(key, TaskResult::Dropped).task.body_since, None);
    }
    assert_eq!([source.status("own", own), source.status("replica", replica)], [Some(Failed), Some(ReplicationStatus::Replica)]);
    source.set_rules(&[ReplicationRule { replica_modifications: false, ..rule() }]);
    source.tag("replica");
    assert_eq!(source.next("replica"), None);
    assert_eq!([false, true].map(|with_replicas| source.resync("replica", replica, with_replicas)), [0, 1]);
}

#[test]
fn a_rule_that_is_enabled_again_sends_missed_tags_and_with_a_backfill_missed_deletions() {
    for (version, existing_objects, tasks) in [(VERSION_6, false, 1), (VERSION_6, true, 2), (VERSION_5, true, 0)] {
        let mut source = Source::at(version, &[plain()]);
        for key in ["tagged", "deleted", "untouched"] {
            source.put(key);
            source.send(key, TaskResult::Completed(Some("v".into())));
        }
        source.set_rules(&[ReplicationRule { is_enabled: false, ..plain() }]);
        source.tag("tagged");
        source.put("never sent");
        let _ = ["deleted", "never sent"].map(|key| source.0.delete(key).unwrap());
        assert_eq!(source.link().pending.versions, 0);
        source.set_rules(&[ReplicationRule { existing_objects, ..plain() }]);
        source.backfill();
        assert_eq!((source.link().pending, source.0.family(keys::LINK_NOTES).len()), (TaskCounts { versions: tasks, bytes: 0 }, 0));
        assert_eq!(source.next("tagged").map(|next| next.task.body_since), (tasks > 0).then_some(None));
    }
}

#[test]
fn the_version_that_a_deletion_by_id_uncovers_remembers_it() {
    let mut source = Source::with(&[plain()]);
    let ids = ["1", "2", "3"].map(|theirs| (source.put("k"), source.send("k", TaskResult::Completed(Some(theirs.into())))));
    [2, 1].into_iter().for_each(|index| _ = source.0.delete_version("k", Some(ids[index].0)).unwrap());
    let query = ReplicationQuery::Removed { bucket: BUCKET, remote: "r".into(), key: "k".into(), version: ids[0].0 };
    let removed: Vec<RemovedVersion> = source.ask(query);
    assert_eq!(removed.iter().map(|it| it.remote_version.as_deref().unwrap()).collect::<Vec<_>>(), ["3", "2"]);
    assert!(matches!(ids[2].0, VersionId::Ranked(id) if removed[0].had_id("k", id) && !removed[1].had_id("k", id)));
    let stored = source.0.rows.rows().get(&source.link().id.row(b'Q', &ids[0].1.place)).unwrap().to_vec();
    assert_eq!(stored, [b"\x01\0\x02\x13", &ids[2].1.place.0[..], b"\x01\x013\x13", &ids[1].1.place.0[..], b"\x01\x012"].concat());
    source.0.delete_version("k", Some(ids[0].0)).unwrap();
    let asked =
        |id: &str| ReplicationQuery::WasRemoved { bucket: BUCKET, remote: "r".into(), key: "k".into(), remote_version: Some(id.into()) };
    assert_eq!(["3", "4"].map(|id| source.ask::<bool>(asked(id))), [true, false]);
    let hash = protocol::key_hash(protocol::BucketId(0), "k\x003");
    let stored = source.0.rows.rows().get(&rows::row_key(b'V', source.link().id.0, &hash.to_be_bytes()[..2])).unwrap().to_vec();
    assert_eq!(stored, protocol::wire::encode(&vec![hash]));
    source.set_rules(&[]);
    source.apply(ReplicationCommand::Sweep);
    assert_eq!(b"QV".map(|family| source.0.family(family).len()), [0, 0]);
}

#[test]
fn from_command_version_9_a_task_keeps_the_changes_of_tags_and_resyncs_that_asked_for_it() {
    for (version, expected, head) in
        [(VERSION_8, TaskCauses::default(), &[1][..]), (VERSION_9, TaskCauses { tags: Some(2), resync: Some(3) }, &[2, 1, 2, 1, 3][..])]
    {
        let mut source = Source::at(version, &[plain()]);
        let id = source.put("k");
        let place = source.next("k").unwrap().place;
        let causes =
            |source: &Source| source.ask::<TaskCauses>(ReplicationQuery::Causes { link: source.link().link(), place: place.clone() });
        assert_eq!(causes(&source), TaskCauses::default());
        source.tag("k");
        source.resync("k", id, false);
        let row = source.link().id.row(keys::PENDING_TASKS, &place);
        assert!(source.0.rows.rows().get(&row).unwrap().starts_with(head), "the stored bytes");
        source.send("k", failure());
        assert_eq!(causes(&source), expected);
        source.resync("k", id, false);
        source.send("k", DONE);
        assert_eq!(causes(&source), TaskCauses::default());
    }
}

#[test]
fn a_resync_of_tags_and_lock_sends_no_body_and_needs_command_version_6() {
    for version in [VERSION_5, VERSION_6] {
        let mut source = Source::at(version, &[ReplicationRule { replica_modifications: false, ..rule() }]);
        let versions = vec![("k".into(), source.receive("k"))];
        let queued = source.0.apply::<u64>(&Command::Replication(ReplicationCommand::EnqueueChanges {
            bucket: BUCKET,
            remote: "r".into(),
            versions,
        }));
        assert_eq!((queued.ok(), source.next("k").map(|next| next.task.body_since)), (version == VERSION_6).then_some((1, None)).unzip());
    }
}

#[test]
fn a_version_is_completed_only_on_all_its_links() {
    let mut source = Source::with(&[rule(), ReplicationRule { remote: "s".into(), ..rule() }]);
    let id = source.put("k");
    source.send("k", DONE);
    assert_eq!(source.status("k", id), Some(Pending));
}

#[test]
fn a_recovered_partition_hands_out_no_task_until_the_link_is_resumed() {
    let mut source = Source::with(&[rule()]);
    source.put("k");
    Partition.note_recovery(&mut source.0.rows.rows_mut(), 1);
    source.set_rules(&[rule()]);
    assert_eq!((source.link().paused, source.next("k")), (Some(PauseCause::Recovery), None));
    source.apply(ReplicationCommand::SetPaused { bucket: BUCKET, remote: "r".into(), is_paused: false });
    assert!(source.next("k").is_some());
}

#[test]
fn a_plain_link_tells_the_tasks_of_a_recovery_and_of_later_backfills_from_those_that_are_asked_for() {
    let is_outdated = |source: &Source, key: &str| source.link().may_be_outdated(source.next(key).unwrap().task.change);
    let mut source = Source::with(&[ReplicationRule { prefix: "q".into(), ..plain() }]);
    let (queued, existing) = (source.put("queued"), source.put("existing"));
    assert!(!is_outdated(&source, "queued"));
    Partition.note_recovery(&mut source.0.rows.rows_mut(), 1);
    source.apply(ReplicationCommand::SetPaused { bucket: BUCKET, remote: "r".into(), is_paused: false });
    assert!(is_outdated(&source, "queued"));
    source.resync("queued", queued, false);
    assert!(!is_outdated(&source, "queued"));
    source.set_rules(&[ReplicationRule { existing_objects: true, ..plain() }]);
    source.backfill();
    assert!(is_outdated(&source, "existing"));
    source.resync("existing", existing, false);
    assert!(!is_outdated(&source, "existing"));
}

#[test]
fn counts_and_indexes_follow_the_tasks_and_all_go_with_their_versions() {
    fn holds(is_plain: bool, steps: Vec<(u8, usize)>) {
        let mut source = Source::with(&[ReplicationRule { is_plain, ..rule() }]);
        let (mut ids, mut handed) = (vec![source.put("k")], vec![source.next("k").unwrap()]);
        for (step, pick) in steps {
            let (id, sent) = (ids[pick % ids.len()], handed[pick % handed.len()].clone());
            match step % 9 {
                0 => ids.push(source.put("k")),
                1 => ids.extend(source.0.delete("k").unwrap().version),
                2 => _ = source.0.delete_version("k", Some(id)).unwrap(),
                3 => source.tag("k"),
                4 => _ = source.resync("k", id, false),
                5 => handed.extend(source.next("k")),
                step => source.report(&sent, [DONE, failure(), TaskResult::Dropped][usize::from(step - 6)].clone()),
            }
            let LinkStatus { pending, failed, .. } = source.link();
            assert_eq!(
                b"jziZ".map(|family| source.0.family(family).len() as u64),
                [pending, pending, failed, failed].map(|it| it.versions)
            );
        }
        ids.into_iter().for_each(|id| _ = source.0.delete_version("k", Some(id)).unwrap());
        assert_eq!(b"jziZJQ".map(|family| source.0.family(family).len()), [0; 6]);
        assert_eq!([source.link().pending, source.link().failed], [TaskCounts::default(); 2]);
    }
    quickcheck::quickcheck(holds as fn(bool, Vec<(u8, usize)>));
}

#[test]
fn the_stored_bytes_stay_as_documented() {
    let mut source = Source(Machine::open_at(VERSION_5));
    source.0.put("k", record("e", inline("xyz"))).unwrap();
    source.set_rules(&[ReplicationRule { existing_objects: true, prefix: "k".into(), class: Some("C".into()), ..plain() }]);
    source.backfill();
    source.send("k", TaskResult::Completed(Some("v".into())));
    source.resync("k", VersionId::Null, false);
    source.send("k", TaskResult::UploadOpened("u".into()));
    source.send("k", failure());
    let place = b"k\0\0\xff\xff\xff\xff\xff\xff\xff\xfe";
    let value = |family, number, rest: &[u8]| source.0.rows.rows().get(&rows::row_key(family, number, rest)).unwrap().to_vec();
    assert_eq!(value(b'F', 7, b""), b"\x01\x01\x01r\x01\x01\0\x01k\0\x01\x01\x01\x01\x01C");
    assert_eq!(value(b'L', 7, b""), b"\x01\x01\x02\x01r\x01\0\x03\0\0\x01\x03\x01\x03\0\x01\0\0\0\0");
    assert_eq!(value(b'i', 2, place), b"\x01\x03\x02\x01\x02\x03\0\x01\x09\x02no\x01\x01u\x02");
    assert_eq!(value(b'Z', 2, &3u64.to_be_bytes()), [b"\x01\x0b", &place[..]].concat());
    assert_eq!(value(b'J', 2, place), b"\x01\0\x01\x01v");
    source.set_rules(&[]);
    assert_eq!(source.0.family(keys::DISCARDED_LINKS), [b"D\0\0\0\0\0\0\0\x02"]);
    let changes = ReplicationCommand::EnqueueChanges { bucket: BUCKET, remote: "r".into(), versions: vec![("k".into(), VersionId::Null)] };
    assert_eq!(wire::encode(&Command::Replication(changes)), [1, 29, 7, 7, 1, b'r', 1, 1, b'k', 0]);
    assert!(matches!(Machine::open_at(4).apply::<()>(&Command::Replication(ReplicationCommand::Sweep)), Err(Error::Malformed(_))));
}
