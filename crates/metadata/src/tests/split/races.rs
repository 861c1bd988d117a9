//! The fences of a split. Each test is a race that loses, doubles or hides data without its fence.

use super::*;
use crate::error::{UNKNOWN_COMMAND, malformed};
use crate::format::command_versions::VERSION_5;
use crate::format::commands::Page;
use crate::format::keys;
use crate::machine::catalog::CatalogEntry;
use crate::machine::hold::{HoldChange, Holds};
use crate::machine::replication::{
    Assignment, LinkPage, Queue, QueuedTask, ReplicationCommand, ReplicationQuery, ReplicationRule, ReplicationRules, TaskReport,
    TaskResult,
};
use crate::machine::split::{Ownership, SplitPhase, await_range};
use crate::machine::staging::PartitionAmendment;
use crate::{AppliedWrite, Cutoff, ExpiredItem, ExpiryStep, Garbage, OverduePage, Rebind, StoredPosition};
use protocol::lifecycle::{Expiration, Rule};
use protocol::{ClassName, Home, Versioning};

const CHILD: GroupId = GroupId(2);

/// With the keys `a` and `z`, of the blobs 1 and 2.
fn parent() -> Machine {
    let mut machine = Machine::open_at(VERSION_6);
    [("a", 1), ("z", 2)]
        .into_iter()
        .for_each(|(key, number)| _ = machine.put(key, record("e", Body::Blobs(vec![blob(number, 9)]))).unwrap());
    machine
}

fn middle() -> Median {
    Median::uncounted(at("m"))
}

fn lower() -> Ownership {
    Ownership::new(Range::new(None, Some(at("m"))), Some(child(2)))
}

fn upper() -> Ownership {
    Ownership::new(Range::new(Some(at("m")), None), None)
}

fn getting(key: &str) -> Query {
    Query::Get { bucket: BUCKET, key: key.into(), version: None }
}

fn deleting(key: &str) -> Command {
    Command::Delete { bucket: BUCKET, key: key.into(), version: None, conditions: Preconditions::default(), modified_ms: 1 }
}

impl Machine {
    fn write(&mut self, key: &str) -> Result<(), ReplyHead> {
        self.tell::<AppliedWrite>(&putting(BUCKET, key, inline("x"))).map(|applied| _ = applied.unwrap())
    }

    fn has(&self, key: &str) -> Result<bool, ReplyHead> {
        self.query_at::<FoundVersion>(None, &getting(key)).map(|found| found.unwrap().version.is_some())
    }

    /// The blobs of each listed entry.
    fn condemned(&self) -> Vec<Vec<u64>> {
        let listed: Vec<Garbage> = self.query(&Query::Garbage { after: None, max: 100 });
        listed.iter().map(|entry| entry.blobs.iter().map(|blob| blob.blob.counter).collect()).collect()
    }

    fn recover(&mut self, number: u64) {
        Partition.after_recovery(&mut self.rows.rows_mut());
        Partition.note_recovery(&mut self.rows.rows_mut(), number);
    }

    fn set_range(&mut self, recovery_number: u64, ownership: Ownership) -> Result<(), Error> {
        self.step(SplitCommand::SetRange { recovery_number, ownership })
    }

    fn hand_over(&mut self, hash: u64) -> Result<SplitOutcome, Error> {
        self.step(SplitCommand::HandOver { child: CHILD, hash })
    }

    fn abandon(&mut self) -> Result<SplitOutcome, Error> {
        self.step(SplitCommand::Abandon { child: CHILD })
    }

    fn freeze(&mut self, group: u64) -> Result<FreezeStamp, Error> {
        self.step(freezing(group, middle()))
    }
}

#[test]
fn a_frozen_parent_answers_queries_and_takes_no_floor_hold_setting_or_write() {
    let mut parent = parent();
    let frozen = parent.freeze(2).unwrap();
    let hash = parent.rows.state_hash();
    for command in [
        Command::Settle { writer: WriterId(3), up_to: 9, asked: Vec::new() },
        Command::Hold(HoldChange::Place { backup: 1, until_ms: 9 }),
        Command::SetVersioning { bucket: BUCKET, attempt: 2, versioning: Versioning::Enabled },
        deleting("a"),
    ] {
        assert_eq!(parent.tell::<()>(&command), Err(ReplyHead::Frozen));
    }
    assert_eq!((parent.has("z"), parent.freeze(2)), (Ok(true), Ok(frozen)));
    assert_eq!(parent.step(SplitCommand::Prune { range: Range::WHOLE }), Ok(true));
    assert_eq!(parent.rows.state_hash(), hash);
}

#[test]
fn a_stale_route_neither_reads_nor_writes_a_moved_key() {
    let mut parent = parent();
    parent.create_upload("z", 1).unwrap();
    parent.put_part("z", 1, part(1, 1, &[blob(3, 9)])).unwrap();
    parent.complete("z", 1, vec![named(1, 1)]).unwrap();
    let mut child = parent.split_at("m");
    assert_eq!((parent.has("z"), parent.write("z")), (Err(ReplyHead::Moved(lower())), Err(ReplyHead::Moved(lower()))));
    assert_eq!((child.has("m"), child.write("m")), (Err(ReplyHead::Moved(upper())), Err(ReplyHead::Moved(upper()))));
    assert_eq!((parent.write("m"), child.write("m\0"), child.has("z")), (Ok(()), Ok(()), Ok(true)));

    let parts = Query::CompletedParts { upload: UploadId(1), first_number: 1, max: 9 };
    for position in [None, Some(at("z"))] {
        assert_eq!(parent.query_at::<Page<Part>>(position, &parts), Err(ReplyHead::Moved(lower())));
    }
    assert_eq!(child.query_at::<Page<Part>>(Some(at("z")), &parts).unwrap().unwrap().entries.len(), 1);
}

#[test]
fn an_older_release_cannot_take_a_narrowed_partition_for_its_whole_lineage() {
    let mut parent = parent();
    parent.split_at("m");
    parent.prune();
    let reply = Partition.query(&parent.rows.rows(), &wire::encode(&Query::Named { asked: vec![blob_id(2)] }));
    assert_eq!(opened(&reply), Err(ReplyHead::Moved(lower())));
    assert!(matches!(crate::client::replies::reply_of::<Vec<BlobId>>(&reply, wire::decode), Err(Error::Unavailable(_))));
}

#[test]
fn rows_that_know_of_no_split_refuse_a_client_that_does() {
    let (mut old_copy, head) = (parent(), RequestHead { position: Some(at("z")) });
    let reply = Partition.apply(&mut old_copy.rows.rows_mut(), &envelope::wrap(&head, &wire::encode(&deleting("z"))));
    assert_eq!((decoded::<()>(&reply), old_copy.has("z")), (Ok(Err(malformed(UNKNOWN_COMMAND))), Ok(true)));
    let mut empty = Machine::open_at(VERSION_6);
    assert!(empty.step::<()>(SplitCommand::ActivateByTable).is_err() && empty.step::<bool>(SplitCommand::Bar).is_err());
    assert!(empty.set_range(0, upper()).is_err(), "an empty replica became the owner");
}

#[test]
fn a_narrowed_partition_denies_no_blob_by_its_hash() {
    let mut parent = parent();
    parent.split_at("m");
    parent.prune();
    let settle = |asked| Command::Settle { writer: WriterId(3), up_to: 9, asked };
    assert_eq!(parent.tell::<Vec<BlobId>>(&settle(vec![(Home::of(BUCKET, "z"), blob_id(2))])), Ok(Err(Error::NotOpen)));
    assert_eq!(parent.tell::<Vec<BlobId>>(&settle(Vec::new())), Ok(Ok(Vec::new())));
}

#[test]
fn garbage_follows_its_key_and_pruning_makes_none() {
    let mut parent = parent();
    parent.put("y", record("e", Body::Blobs(vec![blob(3, 9)]))).unwrap();
    parent.apply::<()>(&Command::Hold(HoldChange::Place { backup: 1, until_ms: 9 })).unwrap();
    ["a", "z"].into_iter().for_each(|key| _ = parent.delete(key).unwrap());
    let mut child = parent.split_at("m");
    let held = |machine: &Machine| machine.query::<Holds>(&Query::Holds)[&1].bytes;
    assert_eq!((held(&parent), held(&child), child.condemned()), (18, 0, vec![]), "the child has inherited the hold");
    let release = Command::Hold(HoldChange::Release { backup: 1 });
    for (machine, own) in [(&mut parent, 1), (&mut child, 2)] {
        machine.tell::<()>(&release).unwrap().unwrap();
        assert_eq!(machine.condemned(), [[own]]);
        machine.prune();
        assert_eq!(machine.condemned(), [[own]]);
    }
    let named = |machine: &Machine| machine.query::<Vec<BlobId>>(&Query::Named { asked: (1..=3).map(blob_id).collect() });
    assert_eq!((named(&parent), named(&child)), (vec![blob_id(1)], vec![blob_id(2), blob_id(3)]));
}

#[test]
fn garbage_without_a_key_in_a_divided_bucket_is_left_to_the_audit() {
    let (mut parent, later) = (Machine::open_at(VERSION_5), BucketId(8));
    parent.apply::<()>(&Command::OpenBucket { bucket: later, attempt: 1, share: WHOLE }).unwrap();
    for (bucket, number) in [(BUCKET, 1), (BUCKET, 2), (later, 3), (later, 4)] {
        parent.apply::<AppliedWrite>(&putting(bucket, "z", Body::Blobs(vec![blob(number, 9)]))).unwrap();
    }
    parent.rows.set_version(VERSION_6);
    let mut child = parent.split_at("m");
    [&mut parent, &mut child].into_iter().for_each(Machine::prune);
    assert_eq!((parent.condemned(), child.condemned()), (vec![vec![]], vec![vec![], vec![3]]));
    let entry = parent.query::<Vec<Garbage>>(&Query::Garbage { after: None, max: 1 })[0].id;
    assert_eq!(parent.family(keys::BLOBS), [keys::blob(blob_id(1))]);
    assert_eq!(parent.tell(&Command::Collect { entry, through: 0 }), Ok(Ok(true)));
    assert!(parent.family(keys::BLOBS).is_empty());
}

#[test]
fn a_queue_full_of_foreign_garbage_does_not_pass_for_empty() {
    let (mut parent, key) = (Machine::open_at(VERSION_6), "z".repeat(1024));
    (1..2200).for_each(|number| _ = parent.put(&key, record("e", Body::Blobs(vec![blob(number, 9)]))).unwrap());
    parent.split_at("m");
    assert!(matches!(parent.query_at::<Vec<Garbage>>(None, &Query::Garbage { after: None, max: 9 }), Ok(Err(Error::Unavailable(_)))));
}

#[test]
fn foreign_rows_do_not_expire_end_move_or_keep_a_bucket() {
    let mut parent = parent();
    parent.create_upload("y", 1).unwrap();
    parent.set_lifecycle(1, vec![Rule { enabled: true, expiration: Some(Expiration::At(0)), ..Rule::default() }]).unwrap();
    parent.mark(1);
    let (from, foreign_rows) = (parent.cursor().unwrap(), [parent.family(keys::OBJECTS).remove(1), parent.family(keys::UPLOADS).remove(0)]);
    parent.split_at("m");

    let step: ExpiryStep = parent.tell(&Command::Expire { bucket: BUCKET, from, at: Vec::new(), now_ms: 900 }).unwrap().unwrap();
    assert_eq!(step.gone.iter().map(|item| item.key.as_str()).collect::<Vec<_>>(), ["a"]);
    let cutoff = Cutoff { now_ms: 900, upload_ms_max: Some(1) };
    assert_eq!(parent.query::<OverduePage>(&Query::Overdue { from: Vec::new(), cutoff }), OverduePage::default());
    let end = Command::EndOverdue { found: vec![foreign_rows[1].clone()], cutoff };
    assert_eq!(parent.tell::<Vec<(BucketId, ExpiredItem)>>(&end), Ok(Ok(Vec::new())));
    let (at, swaps) =
        (StoredPosition { row: foreign_rows[0].clone(), part: 0 }, vec![(blob(2, 9), BlobRef { blob: blob_id(5), ..blob(2, 9) })]);
    assert_eq!(parent.tell::<()>(&Command::Rebind(Rebind { at, class: ClassName::Standard, swaps })), Ok(Err(Error::Changed)));
    assert_eq!(parent.tell::<bool>(&Command::ConfirmRestore { recovery_number: 1 }), Err(ReplyHead::Unpruned));

    assert_eq!(parent.tell(&Command::CloseBucket { bucket: BUCKET, attempt: 2, share: WHOLE }), Ok(Ok(true)));
    assert_eq!(parent.tell(&Command::DiscardUploads { bucket: BUCKET, attempt: 2, max: 9 }), Ok(Ok(true)));
    assert_eq!(parent.tell(&Command::RemoveBucket { bucket: BUCKET, attempt: 2 }), Ok(Ok(())));
    assert!(foreign_rows.iter().all(|row| parent.rows.rows().get(row).is_some()));
    parent.prune();
    assert_eq!((parent.family(keys::OBJECTS).len(), parent.family(keys::UPLOADS).len(), parent.condemned()), (0, 0, vec![vec![1]]));
}

#[test]
fn foreign_versions_are_not_listed_walked_or_enqueued() {
    let mut parent = Machine::open_at(VERSION_6).ranked(1);
    parent.set_versioning(Versioning::Enabled);
    let rules = ReplicationRules { rules: vec![ReplicationRule { remote: "r".into(), is_enabled: true, ..Default::default() }] };
    parent.apply::<()>(&Command::Replication(ReplicationCommand::SetRules { bucket: BUCKET, attempt: 1, rules })).unwrap();
    let versions = [("a", 1), ("z", 2)]
        .map(|(key, number)| (key.to_owned(), parent.put(key, record("e", Body::Blobs(vec![blob(number, 9)]))).unwrap().version.unwrap()));
    let seen = |machine: &mut Machine| {
        let from = || StoredPosition { row: vec![keys::OBJECTS], part: 0 };
        let query = crate::ListQuery { max: 9, ..Default::default() };
        let listed = machine.query::<Page<crate::ListEntry>>(&Query::List { bucket: BUCKET, query }).entries.len();
        let stored = machine.query::<crate::StoredPage>(&Query::Stored { from: from(), blobs_max: 9 }).entries.len();
        let classed = machine.query::<crate::ClassedPage>(&Query::Classed { from: from(), blobs_max: 9 }).entries.len();
        let enqueue = ReplicationCommand::Enqueue { bucket: BUCKET, remote: "r".into(), versions: versions.to_vec(), with_replicas: false };
        ([listed, stored, classed], machine.tell::<u64>(&Command::Replication(enqueue)).unwrap().unwrap())
    };
    assert_eq!(seen(&mut parent), ([2; 3], 2));
    parent.split_at("m");
    assert_eq!(seen(&mut parent), ([1; 3], 1));
}

#[test]
fn a_bucket_beyond_the_range_gets_no_row() {
    let mut parent = parent();
    parent.split_at("m");
    assert_eq!(parent.tell::<()>(&Command::OpenBucket { bucket: BucketId(8), attempt: 1, share: WHOLE }), Ok(Err(Error::NotOpen)));
}

#[test]
fn only_the_owner_of_a_key_sends_it_to_a_remote() {
    let mut parent = Machine::open_at(VERSION_6).ranked(1);
    parent.set_versioning(Versioning::Enabled);
    let rules =
        ReplicationRules { rules: vec![ReplicationRule { remote: "r".into(), is_plain: true, is_enabled: true, ..Default::default() }] };
    parent.apply::<()>(&Command::Replication(ReplicationCommand::SetRules { bucket: BUCKET, attempt: 1, rules })).unwrap();
    ["z", "a"].into_iter().for_each(|key| parent.write(key).unwrap());
    let links = Query::Replication(ReplicationQuery::Links { first: BUCKET, last: BUCKET });
    let link = parent.query::<LinkPage>(&links).links[0].link();
    let assignment = Query::Replication(ReplicationQuery::Assignment { link, key: "z".into(), retry: None });
    let Assignment { place, task, .. } = parent.query::<Option<Assignment>>(&assignment).unwrap();
    let (mut child, is_due) = (parent.split_at("m"), Query::Replication(ReplicationQuery::IsDue { link, place: place.clone() }));

    assert_eq!((parent.query(&is_due), child.query(&is_due)), (false, true));
    assert_eq!(parent.query::<Option<Assignment>>(&assignment), None);
    let reports = vec![TaskReport { place, change: task.change, result: TaskResult::Completed(None) }];
    parent.tell::<()>(&Command::Replication(ReplicationCommand::Report { link, reports })).unwrap().unwrap();
    assert_eq!(parent.query::<LinkPage>(&links).links[0].sent.versions, 0, "it would count twice");
    let queued = Query::Replication(ReplicationQuery::Queued { link, queue: Queue::Pending, after: 0 });
    for (machine, own) in [(&mut parent, ("a", 2)), (&mut child, ("z", 1))] {
        assert_eq!(machine.query_at::<Vec<QueuedTask>>(None, &queued), Err(ReplyHead::Unpruned));
        assert_eq!(machine.tell::<()>(&Command::Replication(ReplicationCommand::Backfill { link, rows_max: 9 })), Err(ReplyHead::Unpruned));
        machine.prune();
        assert_eq!(
            machine.query::<Vec<QueuedTask>>(&queued).iter().map(|task| (task.key.as_str(), task.sequence)).collect::<Vec<_>>(),
            [own]
        );
    }
}

#[test]
fn a_queue_does_not_wait_for_the_outcomes_of_foreign_keys_and_pruning_leaves_none() {
    let mut parent = Machine::open_at(VERSION_6).ranked(1);
    parent.set_versioning(Versioning::Enabled);
    let rules = ReplicationRules { rules: vec![ReplicationRule { remote: "r".into(), is_enabled: true, ..Default::default() }] };
    parent.apply::<()>(&Command::Replication(ReplicationCommand::SetRules { bucket: BUCKET, attempt: 1, rules })).unwrap();
    let link = parent.query::<LinkPage>(&Query::Replication(ReplicationQuery::Links { first: BUCKET, last: BUCKET })).links[0].link();
    for key in ["x", "y", "z"] {
        parent.write(key).unwrap();
        let assignment = Query::Replication(ReplicationQuery::Assignment { link, key: key.into(), retry: None });
        let Assignment { place, task, .. } = parent.query::<Option<Assignment>>(&assignment).unwrap();
        let reports = vec![TaskReport { place, change: task.change, result: TaskResult::Completed(None) }];
        parent.apply::<()>(&Command::Replication(ReplicationCommand::Report { link, reports })).unwrap();
    }
    parent.write("a").unwrap();
    let mut without_links = parent.clone().split(2, Median::uncounted(Position::new(BucketId(BUCKET.0 + 1), "")));
    parent.split_at("m");

    let range = parent.range();
    crate::machine::split::prune::step_of(&mut parent.rows.rows_mut(), &range, 1).unwrap();
    let queued = Query::Replication(ReplicationQuery::Queued { link, queue: Queue::Pending, after: 0 });
    assert_eq!(parent.query::<Vec<QueuedTask>>(&queued).len(), 1);
    for machine in [&mut parent, &mut without_links] {
        assert!(machine.family(keys::OUTCOMES).len() >= 2 && machine.family(keys::OBJECTS).len() == 4);
        machine.prune();
        assert!(machine.family(keys::OUTCOMES).is_empty() && machine.family(keys::DISCARDED_LINKS).is_empty());
    }
}

#[test]
fn parent_and_child_give_different_ids_at_the_same_revision() {
    for mut parent in [parent(), parent().ranked(1)] {
        parent.set_versioning(Versioning::Enabled);
        let mut child = parent.split_at("m");
        let [lower, upper] = [(&mut parent, "a"), (&mut child, "z")]
            .map(|(machine, key)| machine.tell::<AppliedWrite>(&putting(BUCKET, key, inline("x"))).unwrap().unwrap());
        assert!(lower.revision == upper.revision && lower.version != upper.version);
    }
}

#[test]
fn only_the_frozen_rows_become_a_child_and_it_serves_nothing_before_its_activation() {
    let (mut parent, mut diverged) = (parent(), parent());
    diverged.write("only here").unwrap();
    diverged.freeze(2).unwrap();
    let (behind, (mut child, hash)) = (parent.clone(), parent.fork(2, middle()));
    let mut abandoned = parent.clone();
    abandoned.abandon().unwrap();
    for (mut copy, group) in [(behind, CHILD), (diverged, CHILD), (abandoned, CHILD), (parent.clone(), GroupId(3))] {
        let before = copy.rows.state_hash();
        assert_eq!(convert(&mut copy.rows.rows_mut(), group, hash), Err(Error::StaleAttempt));
        assert_eq!(copy.rows.state_hash(), before);
    }
    assert_eq!((child.has("z"), child.write("z")), (Err(ReplyHead::Inactive), Err(ReplyHead::Inactive)));
    assert_eq!(child.step::<bool>(SplitCommand::Prune { range: child.range() }), Err(Error::StaleAttempt));
    assert_eq!(child.step::<()>(SplitCommand::Activate { hash: !hash }), Err(Error::StaleAttempt));
    assert_eq!(parent.hand_over(!hash), Err(Error::StaleAttempt));
}

#[test]
fn all_voters_of_a_child_start_with_the_same_rows_and_version_although_the_parent_was_raised() {
    let mut parent = parent();
    let (child, hash) = parent.fork(2, middle());
    parent.rows.set_version(VERSION_6 + 1);
    assert_eq!(convert(&mut parent.rows.rows_mut(), CHILD, hash), Ok(VERSION_6));
    assert_eq!(parent.all_rows(), child.all_rows());
}

#[test]
fn the_first_decision_wins_and_bars_the_child() {
    let (mut early, mut abandoned, mut handed) = (parent(), parent(), parent());
    assert_eq!((early.abandon(), early.freeze(2)), (Ok(SplitOutcome::Abandoned), Err(Error::StaleAttempt)));

    let hash = abandoned.freeze(2).unwrap().hash;
    assert_eq!([abandoned.abandon(), abandoned.hand_over(hash)], [Ok(SplitOutcome::Abandoned), Ok(SplitOutcome::Abandoned)]);
    assert_eq!((abandoned.freeze(2), abandoned.write("z")), (Err(Error::StaleAttempt), Ok(())));
    abandoned.freeze(3).unwrap();
    assert_eq!(
        (abandoned.abandon(), abandoned.write("z")),
        (Ok(SplitOutcome::Abandoned), Err(ReplyHead::Frozen)),
        "it ended a later freeze"
    );

    let hash = handed.freeze(2).unwrap().hash;
    assert_eq!([handed.hand_over(hash), handed.abandon()], [Ok(SplitOutcome::HandedOver), Ok(SplitOutcome::HandedOver)]);
    assert!(handed.step::<FreezeStamp>(freezing(3, Median::uncounted(at("c")))).is_err(), "it is not pruned");
    handed.prune();
    assert!(handed.freeze(3).is_err(), "the child would own nothing");
    handed.step::<SplitOutcome>(SplitCommand::Abandon { child: GroupId(3) }).unwrap();
    assert_eq!(handed.abandon(), Err(Error::StaleAttempt), "an active child was called abandoned");
}

#[test]
fn a_late_set_range_that_ends_a_freeze_bars_its_child() {
    let mut parent = parent();
    let hash = parent.freeze(2).unwrap().hash;
    assert_eq!((parent.set_range(0, Ownership::WHOLE), parent.write("z")), (Ok(()), Ok(())));
    assert_eq!((parent.freeze(2), parent.hand_over(hash)), (Err(Error::StaleAttempt), Ok(SplitOutcome::Abandoned)));
}

#[test]
fn a_barred_or_recovered_child_is_activated_only_by_the_table() {
    let (mut barred, hash) = parent().fork(2, middle());
    let mut recovered = barred.clone();
    assert_eq!(barred.step(SplitCommand::Bar), Ok(false));
    recovered.recover(5);
    recovered.set_range(5, upper()).unwrap();
    for mut child in [barred, recovered] {
        assert_eq!(
            (child.step::<()>(SplitCommand::Activate { hash }), child.has("z")),
            (Err(Error::StaleAttempt), Err(ReplyHead::Inactive))
        );
        child.step::<()>(SplitCommand::ActivateByTable).unwrap();
        assert_eq!((child.step(SplitCommand::Bar), child.has("z")), (Ok(true), Ok(true)));
    }
}

#[test]
fn a_recovered_parent_serves_no_key_and_decides_nothing_before_its_range_is_set() {
    let (mut unaware, mut frozen) = (parent(), parent());
    let hash = frozen.freeze(2).unwrap().hash;
    [&mut unaware, &mut frozen].into_iter().for_each(|machine| machine.recover(5));
    assert_eq!(unaware.has("z"), Ok(true), "a partition that never split needs no range");
    await_range(&mut unaware.rows.rows_mut()).unwrap();
    for mut parent in [unaware, frozen] {
        assert_eq!((parent.has("z"), parent.write("z")), (Err(ReplyHead::Inactive), Err(ReplyHead::Inactive)));
        assert_eq!(parent.query::<Vec<CatalogEntry>>(&Query::Catalog { from: BucketId(0) }).len(), 1);
        assert_eq!([parent.hand_over(hash), parent.abandon()], [Err(Error::StaleAttempt), Err(Error::StaleAttempt)]);
        assert_eq!(convert(&mut parent.clone().rows.rows_mut(), CHILD, hash), Err(Error::StaleAttempt));
        assert_eq!(parent.set_range(0, Ownership::WHOLE), Err(Error::StaleAttempt), "it was sent before the recovery");
        parent.set_range(5, lower()).unwrap();
        assert_eq!((parent.has("a"), parent.has("z")), (Ok(true), Err(ReplyHead::Moved(lower()))));
        parent.prune();
        assert_eq!(parent.step::<FreezeStamp>(freezing(3, Median::uncounted(at("c")))), Err(Error::StaleAttempt), "so was this");
    }
}

#[test]
fn a_range_widens_only_after_a_recovery_and_only_over_complete_rows() {
    let mut parent = parent();
    parent.split_at("m");
    assert_eq!(parent.set_range(0, Ownership::WHOLE), Err(Error::StaleAttempt));
    let mut pruning = parent.clone();
    crate::machine::split::prune::step_of(&mut pruning.rows.rows_mut(), &lower().range, 1).unwrap();
    [&mut parent, &mut pruning].into_iter().for_each(|machine| machine.recover(5));
    assert_eq!(parent.step::<bool>(SplitCommand::Prune { range: lower().range }), Err(Error::StaleAttempt));
    assert!(pruning.set_range(5, Ownership::WHOLE).is_err());
    assert_eq!((parent.set_range(5, Ownership::WHOLE), parent.has("z")), (Ok(()), Ok(true)));
    assert_eq!(parent.hand_over(0), Err(Error::StaleAttempt), "it still claims the handover");
}

#[test]
fn pruning_drops_only_the_range_whose_owners_were_seen() {
    let mut parent = parent();
    parent.split_at("m");
    parent.set_range(0, Ownership::new(Range::new(None, Some(at("0"))), Some(child(3)))).unwrap();
    assert_eq!(parent.step::<bool>(SplitCommand::Prune { range: lower().range }), Err(Error::StaleAttempt));
    assert_eq!(parent.state().complete, Range::WHOLE);
}

#[test]
fn a_lost_child_is_restored_from_its_parent_until_that_prunes() {
    let (mut parent, later) = (parent(), BucketId(8));
    parent.apply::<()>(&Command::OpenBucket { bucket: later, attempt: 1, share: WHOLE }).unwrap();
    parent.split_at("m");
    let (mut staged, owned) = (parent.clone(), Ownership::new(Range::new(Some(at("m")), Some(at("zz"))), Some(child(3))));
    let set = |bucket| Command::SetVersioning { bucket, attempt: 2, versioning: Versioning::Enabled };
    let finish = PartitionAmendment::Finish { deleted: Vec::new(), backup_ms: None };
    for amendment in [PartitionAmendment::Range(owned.clone()), PartitionAmendment::Settings(vec![set(BUCKET), set(later)]), finish] {
        amendment.apply(&mut staged.rows.rows_mut(), 5).unwrap();
    }
    let catalog: Vec<CatalogEntry> = staged.ask(&Query::Split(SplitQuery::Catalog { from: BucketId(0) })).unwrap();
    assert_eq!(catalog.iter().map(|entry| (entry.id, entry.row.versioning)).collect::<Vec<_>>(), [(BUCKET, Versioning::Enabled)]);
    assert_eq!((staged.state().phase, staged.has("z")), (SplitPhase::Serving, Err(ReplyHead::Inactive)));
    staged.set_range(5, owned.clone()).unwrap();
    assert_eq!((staged.has("z"), staged.has("a")), (Ok(true), Err(ReplyHead::Moved(owned.clone()))));

    parent.prune();
    assert!(PartitionAmendment::Range(owned).apply(&mut parent.rows.rows_mut(), 5).is_err());
}

#[test]
fn nothing_splits_below_command_version_6() {
    assert_eq!(Machine::open_at(VERSION_5).freeze(2), Err(malformed(UNKNOWN_COMMAND)));
}
