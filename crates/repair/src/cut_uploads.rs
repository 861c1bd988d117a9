//! Deletes the *remains* of cut uploads: the orphan blobs of writers that have ended.
//!
//! A gateway that is killed leaves the blobs of its running uploads behind. The [audit](crate::auditing) alone would free them late or
//! never: it searches only sealed volumes, one an hour, and forgets its findings at a restart. On a small disk the repeated upload then
//! finds no room. So this job [searches](search) open volumes too, and keeps its dates in a [note](note) on the drives.
//!
//! Each start of a gateway is a new *writer*. That a writer has ended does not show that its blobs were never acknowledged: after an
//! unnoticed loss of metadata, they are all that is left of some objects.
//!
//! Always holds: a blob is deleted here only if all of these are true.
//!
//! 1. As in the audit, its writer's floor was raised in every partition, and a second query has found no reference.
//! 2. All nodes answer with all their drives, and have compared the notes and metadata copies on them with the metadata. `trust` permits
//!    the deletion, so none of those has shown a loss.
//! 3. A complete pass over this node's volumes has stayed within the [bulk limit](crate::bulk_limit). Otherwise a large loss would be
//!    deleted volume by volume.
//! 4. A drive of its volume refuses writes, or an operator's confirmation [covers](CountedOrphans::covers) the blob, or its writer's
//!    remains were found a day ago. A full drive that writes go around refuses none.
//!
//! The day leaves an operator time to notice a loss that no note shows, such as that of the last half minute before a snapshot.

mod note;
mod remains;
mod search;

use crate::auditing::{Auditor, VolumeAccess};
use crate::losses::Losses;
use crate::references::trust;
use control::CountedOrphans;
use control::trust::Purpose;
use futures::future::BoxFuture;
use note::AuditNote;
use protocol::{DriveId, WriterId};
use remains::Remains;
use runtime::disk::Disk;
use runtime::jobs::Job;
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, poll_pause, since, since_boot, sleep, wall_ms};
use search::{Obstacle, Scope};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often the job looks whether a drive of its node refuses writes. A PUT may be waiting for the space.
const TICK: Duration = Duration::from_secs(2);
/// How often it looks at what it must ask other nodes for: confirmations, the date, and their drives.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// How long one request to the root group may wait for its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a search is at least this multiple of the time that the search took.
const REST_FACTOR: u32 = 4;
/// The least pause after a search has met an outage. All nodes meet it, and their searches would add to the load of the repair.
const OUTAGE_PAUSE: Duration = Duration::from_secs(30);
/// The longest pause before a search or a deletion that has failed is tried again.
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(10);
/// Searches may fail for this long, as they do right after a start, before refused PUTs stop waiting for their result.
const COUNTING_PATIENCE: Duration = Duration::from_secs(120);
/// A drive that has just returned is reported as open before its node begins to compare its notes, which it does within a second. So a
/// deletion needs two roll calls that are this far apart.
const ROLL_CALL_GAP: Duration = Duration::from_secs(3);
/// Cluster time may be this far ahead of a clock that is right. A clock that steps by more was wrong before.
const CLOCK_SLACK_MS: u64 = 2 * 60_000;

/// What all nodes of the cluster have just said, each with all its drives open and compared.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct RollCall {
    /// The writers of their gateways.
    pub writers: BTreeSet<WriterId>,
    /// Their drives that refuse writes for lack of space.
    pub full_drives: BTreeSet<DriveId>,
    /// A drive that writes go around once it is full. It is not among the `full_drives`.
    pub bypassed_drive: Option<DriveId>,
}

/// What [`Auditor::delete_cut_uploads`] needs from the node that it runs on.
pub struct NodeAccess {
    call_roll: Box<dyn Fn() -> BoxFuture<'static, Result<RollCall, String>> + Send + Sync>,
    full_drives: Box<dyn Fn() -> BTreeSet<DriveId> + Send + Sync>,
    disks: Box<dyn Fn() -> Vec<Arc<dyn Disk>> + Send + Sync>,
}

impl NodeAccess {
    /// `call_roll` fails if a node does not name its writers, or lacks a drive. `full_drives` are the node's own that are full.
    /// `disks` are those of its drives that can take a note.
    pub fn new(
        call_roll: impl Fn() -> BoxFuture<'static, Result<RollCall, String>> + Send + Sync + 'static,
        full_drives: impl Fn() -> BTreeSet<DriveId> + Send + Sync + 'static,
        disks: impl Fn() -> Vec<Arc<dyn Disk>> + Send + Sync + 'static,
    ) -> NodeAccess {
        NodeAccess { call_roll: Box::new(call_roll), full_drives: Box::new(full_drives), disks: Box::new(disks) }
    }
}

impl Auditor {
    /// Delete the blobs of uploads whose gateway has ended, until the task is dropped, and keep [`Losses::returning_orphan_bytes`]
    /// current.
    pub fn delete_cut_uploads(self, losses: Arc<Losses>, node: NodeAccess) -> Task<()> {
        spawn(async move {
            let job = self.control.job("delete-cut-uploads");
            job.clone().keep(|| CutUploads::new(&self, &node, &losses).run(&job)).await;
        })
    }
}

/// The state of the job.
struct CutUploads<'a> {
    auditor: &'a Auditor,
    node: &'a NodeAccess,
    losses: &'a Losses,
    started: Instant,
    note: AuditNote,
    /// The note as this process has found it.
    first_note: AuditNote,
    /// When the machine booted, by the wall clock. It changes only if that clock is set.
    boot_date_ms: u64,
    /// What the last complete pass has found, less what was deleted since. `None` before the first pass of this process.
    remains: Option<Remains>,
    /// The search that is to be made next.
    owed: Option<Scope>,
    searches: Attempts,
    last_search: Instant,
    deletions: Attempts,
    next_poll: Instant,
    /// The orphans that the last confirmation has counted. `None` until the root group has answered.
    counted: Option<Arc<CountedOrphans>>,
    /// The writers whose remains had had their day at the last poll.
    expired: BTreeSet<WriterId>,
    /// The last roll call that has succeeded.
    roll: RollCall,
}

impl<'a> CutUploads<'a> {
    fn new(auditor: &'a Auditor, node: &'a NodeAccess, losses: &'a Losses) -> CutUploads<'a> {
        CutUploads {
            auditor,
            node,
            losses,
            started: now(),
            note: AuditNote::default(),
            first_note: AuditNote::default(),
            boot_date_ms: boot_date_ms(),
            remains: None,
            owed: Some(Scope::AfterStart),
            searches: Attempts::new(),
            last_search: now(),
            deletions: Attempts::new(),
            next_poll: now(),
            counted: None,
            expired: BTreeSet::new(),
            roll: RollCall::default(),
        }
    }

    async fn run(mut self, job: &Job) {
        self.losses.note_counting_orphans(true);
        self.note = AuditNote::read((self.node.disks)()).await;
        self.first_note = self.note.clone();
        if self.note.has_writers() {
            self.owed = Some(Scope::AllVolumes);
        }
        let mut was_full = false;
        loop {
            poll_pause(TICK).await;
            let own_full_drives = (self.node.full_drives)();
            // Uploads through another node may have been cut since the last search, and now their space is needed.
            if !was_full && !own_full_drives.is_empty() {
                self.owed = Some(Scope::AllVolumes);
                self.next_poll = now();
            }
            was_full = !own_full_drives.is_empty();
            if now() >= self.next_poll {
                self.poll(was_full).await;
            }
            // Before the search, which can take hours in a large store.
            if self.deletions.is_due() {
                let outcome = self.delete_due(own_full_drives).await;
                self.deletions.note(outcome.is_ok(), Duration::ZERO);
                outcome.unwrap_or_else(|error| tracing::debug!(error, "the remains of cut uploads cannot be deleted yet"));
            }
            if let Some(scope) = self.owed.filter(|_| self.searches.is_due()) {
                self.search(scope, job).await;
            }
            self.report_bytes();
        }
    }

    /// Learns of confirmations, of the date and of other nodes' full drives, and decides whether a search is owed.
    async fn poll(&mut self, is_full: bool) {
        let mut pause = POLL_INTERVAL.min(self.auditor.after);
        if let Ok(directory) = self.auditor.control.directory(now() + REPLY_TIMEOUT).await {
            let counted = CountedOrphans::of(&directory);
            // The operator has just given up orphans that this job may not have found yet.
            if self.counted.replace(counted.clone()).is_some_and(|before| before != counted) {
                self.owed = Some(Scope::AllVolumes);
            }
        }
        if !self.note.has_pass() {
            self.change_note(|note| note.record_pass(wall_ms())).await;
        }
        // A process that has run for a whole round needs no pass of this job: the audit has searched all its sealed volumes.
        if since(self.started) < self.auditor.round && self.note.is_pass_older_than(self.auditor.round, wall_ms()) {
            self.owed = Some(Scope::AllVolumes);
        }
        let has_remains = self.remains.as_ref().is_some_and(|remains| !remains.is_empty());
        if since(self.last_search) >= self.auditor.after.max(POLL_INTERVAL) {
            self.owed = self.owed.max(Some(if has_remains { Scope::AllVolumes } else { Scope::OpenVolumes }));
        }
        if has_remains {
            self.date_remains().await;
        }
        if has_remains || is_full {
            if let Err(error) = self.call_roll().await {
                tracing::debug!(error, "cannot learn which writers run, and which drives are full");
            }
            // A roll call costs a request to each node. In a large cluster, keep that to one request a second.
            let nodes = self.auditor.control.known_map().map_or(0, |map| map.members().count());
            pause = pause.max(Duration::from_secs(nodes as u64));
        }
        self.next_poll = now() + pause;
    }

    async fn call_roll(&mut self) -> Result<(), String> {
        let roll = (self.node.call_roll)().await?;
        // The upload that has filled a drive may have been cut after the search that followed.
        let may_have_missed = !self.roll.writers.is_subset(&roll.writers) || self.roll.bypassed_drive.is_some();
        if !roll.full_drives.is_empty() && may_have_missed {
            self.owed = Some(Scope::AllVolumes);
        }
        self.roll = roll;
        Ok(())
    }

    /// Brings the note in line with the remains, and finds the writers whose day is over.
    async fn date_remains(&mut self) {
        let Some(blobs) = self.remains.as_ref().map(Remains::blobs_by_writer) else { return };
        let cluster_ms = self.auditor.control.cluster_time_ms(now() + REPLY_TIMEOUT).await.ok();
        let own_ms = wall_ms();
        // Cluster time lags after a stop, and a date from it would shorten the day. So the date is that of the own clock, unless
        // cluster time shows that this clock is behind.
        let date_ms = cluster_ms.filter(|cluster_ms| *cluster_ms <= own_ms.saturating_add(CLOCK_SLACK_MS)).map(|_| own_ms);
        // A machine without a battery may boot with the time of its last stop, and get the right one minutes later.
        let has_stepped = std::mem::replace(&mut self.boot_date_ms, boot_date_ms()).abs_diff(self.boot_date_ms) > CLOCK_SLACK_MS;
        let first_note = has_stepped.then(|| self.first_note.clone());
        self.change_note(|note| {
            first_note.iter().for_each(|first_note| note.forget_dates_since(first_note));
            note.record_remains(&blobs, date_ms);
        })
        .await;
        // The day ends only when both agree, so that one fast clock cannot end it.
        self.expired = self.note.expired_writers(self.auditor.after, cluster_ms.unwrap_or(0).min(own_ms));
    }

    async fn change_note(&mut self, change: impl FnOnce(&mut AuditNote)) {
        let before = self.note.clone();
        change(&mut self.note);
        if self.note != before {
            self.note.keep((self.node.disks)()).await;
        }
    }

    /// Makes the search that is owed. It stays owed if it fails.
    async fn search(&mut self, scope: Scope, job: &Job) {
        let begun = now();
        self.losses.note_counting_orphans(self.searches.failing_for() < COUNTING_PATIENCE);
        let ended = self.remains.as_ref().map(|remains| remains.blobs_by_writer().into_keys().collect()).unwrap_or_default();
        // What has stopped the last search may still be there. A roll call finds most of that at less cost than the listing of all volumes.
        let is_ready = if self.searches.failing_for() > COUNTING_PATIENCE { self.call_roll().await } else { Ok(()) };
        let outcome = match is_ready {
            Ok(()) => search::find_remains(self.auditor, self.node, self.losses, scope, &ended).await,
            Err(reason) => Err(Obstacle::Outage(reason)),
        };
        let pause_min = if matches!(outcome, Err(Obstacle::Outage(_))) { OUTAGE_PAUSE } else { Duration::ZERO };
        self.searches.note(outcome.is_ok(), pause_min.max(since(begun) * REST_FACTOR));
        match outcome {
            Ok(found) => {
                job.note(Ok::<(), String>(()));
                self.owed = None;
                self.last_search = now();
                if let Some(remains) = found {
                    self.remains = Some(remains);
                    // The audit's own round is a complete pass too, so a date that is a little old saves a write and loses nothing.
                    if self.note.is_pass_older_than(self.auditor.round / 2, wall_ms()) {
                        self.change_note(|note| note.record_pass(wall_ms())).await;
                    }
                    self.date_remains().await;
                    self.next_poll = now();
                    self.report_bytes();
                }
                self.losses.note_counting_orphans(false);
            }
            // No failure of the job: the status names these causes by checks of their own.
            Err(Obstacle::Distrust(reason) | Obstacle::Outage(reason)) => tracing::debug!(reason, "the search for cut uploads waits"),
            Err(Obstacle::Failed(error)) => job.note(Err(error)),
        }
    }

    /// Deletes the remains that meet all four conditions. After an error, the rest stays for another attempt.
    async fn delete_due(&mut self, mut full_drives: BTreeSet<DriveId>) -> Result<(), String> {
        let counted = self.counted.clone().unwrap_or_default();
        // Otherwise each tick would make two roll calls for as long as that drive is full. The next poll finds out when writes need it.
        full_drives.retain(|drive| Some(*drive) != self.roll.bypassed_drive);
        full_drives.extend(&self.roll.full_drives);
        if self.remains.as_ref().is_none_or(|remains| remains.due(&full_drives, &counted, &self.expired).is_empty()) {
            return Ok(());
        }
        self.confirm_presence().await?;
        // The deletion asks again. Asking here too keeps a job that must wait from raising the same floors at each attempt.
        let auditor = self.auditor;
        trust(&auditor.control, Purpose::Unreferenced, &auditor.partitions(), self.losses.held_orphans())
            .await
            .map_err(|why| why.to_string())?;
        let Some(remains) = &mut self.remains else { return Ok(()) };
        let mut outcome = Ok(());
        // By the new roll call, because a drive that was full may have room again.
        for (volume, blobs) in remains.due(&self.roll.full_drives, &counted, &self.expired) {
            match auditor.delete_shards(volume, &blobs, VolumeAccess::Unfenced).await {
                Ok(()) => remains.forget(volume, &blobs),
                // Its slots are gone, and the blobs with them.
                Err(_) if auditor.control.is_removed(volume, now() + REPLY_TIMEOUT).await => remains.forget(volume, &blobs),
                Err(error) => outcome = Err(format!("volume {volume}: {error}")),
            }
        }
        self.date_remains().await;
        outcome
    }

    /// Fails unless all nodes and drives are present, and compared with the metadata.
    async fn confirm_presence(&mut self) -> Result<(), String> {
        self.call_roll().await?;
        sleep(ROLL_CALL_GAP).await;
        self.call_roll().await
    }

    fn report_bytes(&self) {
        let Some(remains) = &self.remains else { return };
        if remains.is_over_limit(&self.counted.clone().unwrap_or_default()) {
            self.losses.note_remains(0, remains.bytes());
        } else {
            self.losses.note_remains(remains.bytes(), 0);
        }
    }
}

fn boot_date_ms() -> u64 {
    wall_ms().saturating_sub(u64::try_from(since_boot().as_millis()).unwrap_or(u64::MAX))
}

/// When to try something again. The pause grows with the time for which it has been failing, so that a short obstacle costs little delay,
/// and a long one little work.
struct Attempts {
    next: Instant,
    failing_since: Option<Instant>,
}

impl Attempts {
    fn new() -> Attempts {
        Attempts { next: now(), failing_since: None }
    }

    fn is_due(&self) -> bool {
        now() >= self.next
    }

    fn failing_for(&self) -> Duration {
        self.failing_since.map(since).unwrap_or_default()
    }

    /// The next attempt waits for at least `rest`.
    fn note(&mut self, has_succeeded: bool, rest: Duration) {
        self.failing_since = if has_succeeded { None } else { self.failing_since.or(Some(now())) };
        self.next = now() + rest.max((self.failing_for() / 8).min(RETRY_PAUSE_MAX));
    }
}
