//! [`AuditStream`]: the audit stream of one node, as the rest of the node uses it.
//!
//! Always holds: only [`AuditStream::run`] writes. Readers and a stop ask it for a round and wait, so giving up loses nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use runtime::disk::Disk;
use runtime::sync::{Semaphore, watch};
use runtime::time::{self, Instant, timeout, wall_ms};

use super::gap::{AuditGap, GapCause};
use super::query::{AuditPage, AuditQuery};
use super::queue::{AuditQueue, WriteRound};
use super::reader::read_page;
use super::record::AuditRecord;
use super::ring::AuditRing;
use super::ring_file::AuditFolder;
use super::settings::{AuditMode, AuditSettings};
use super::writer::{AuditWriter, RingProgress};

/// The pause after a round, which bounds the syncs of a busy node.
const WRITE_EVERY: Duration = Duration::from_secs(1);
/// Without new records, the next round comes after this long, or sooner if the last one has failed. Only one a day touches a drive.
const IDLE_PAUSE: Duration = Duration::from_hours(1);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const READ_WAIT: Duration = Duration::from_secs(9);
const STOP_WAIT: Duration = Duration::from_secs(5);
/// How long a stop waits for [pending records](PendingRecord). Their requests were cut, so they need only a turn of their tasks.
const PENDING_WAIT: Duration = Duration::from_secs(1);
const PENDING_PAUSE: Duration = Duration::from_millis(5);
/// Pages that are read at once. Others wait for their turn.
const READERS_MAX: usize = 3;

/// The drives of a node at present.
type Disks = Box<dyn Fn() -> Vec<Arc<dyn Disk>> + Send + Sync>;

/// It takes records from its creation on, and needs no other node.
pub struct AuditStream {
    recording: Mutex<Recording>,
    disks: Disks,
    started_ms: u64,
    has_run_before: bool,
    queue: AuditQueue,
    /// `None` until the first round has ended.
    written: watch::Sender<Option<WrittenRound>>,
    readers: Semaphore,
    /// Each [`PendingRecord`] has a clone.
    pending: Arc<()>,
    failed_posts: AtomicU64,
    /// By the name of a webhook: since when every post to it has failed.
    failing_since: Mutex<BTreeMap<String, Instant>>,
}

/// A request holds this until it has queued its records. A stop that finds one does not count as orderly.
#[must_use]
pub struct PendingRecord {
    _pending: Arc<()>,
}

#[derive(Clone, Copy)]
struct Recording {
    settings: AuditSettings,
    /// Since when the mode has been what it is, in this run.
    since_ms: u64,
}

impl Recording {
    fn off_since_ms(self, ring: AuditRing) -> Option<u64> {
        (!ring.is_recorded(self.settings.mode)).then_some(self.since_ms)
    }
}

#[derive(Clone)]
pub(super) struct WrittenRound {
    ticket: u64,
    pub rings: [RingProgress; 3],
}

impl AuditStream {
    /// The files go to the first of `disks` that has room. Nothing is written unless the stream is [run](Self::run).
    pub fn new(settings: AuditSettings, disks: impl Fn() -> Vec<Arc<dyn Disk>> + Send + Sync + 'static) -> AuditStream {
        let started_ms = wall_ms();
        AuditStream {
            recording: Mutex::new(Recording { settings, since_ms: started_ms }),
            disks: Box::new(disks),
            started_ms,
            has_run_before: false,
            queue: AuditQueue::default(),
            written: watch::channel(None).0,
            readers: Semaphore::new(READERS_MAX),
            pending: runtime::counter::token("requests with pending audit records"),
            failed_posts: AtomicU64::new(0),
            failing_since: Mutex::default(),
        }
    }

    /// Says whether the node has run before. If it has, and no file tells of that, its rings begin as if they had dropped older records:
    /// it ran a release without the stream, or the files are gone.
    pub fn with_earlier_runs(self, has_run_before: bool) -> AuditStream {
        AuditStream { has_run_before, ..self }
    }

    /// What is recorded. Every decision about a record asks here.
    pub fn mode(&self) -> AuditMode {
        self.recording().settings.mode
    }

    /// Records by `mode` from now on, and keeps records for `days`. The time in which a ring was off stays a gap.
    pub fn change(&self, mode: AuditMode, days: u32) {
        let mut recording = self.recording();
        recording.settings.days = days;
        if recording.settings.mode == mode {
            return;
        }
        let now_ms = wall_ms();
        for ring in AuditRing::ALL.into_iter().filter(|ring| ring.is_recorded(mode) != ring.is_recorded(recording.settings.mode)) {
            // For a ring that is turned off the gap is empty. It still makes the writer store that the ring is off, in case of a crash.
            self.queue.push_gap(ring, AuditGap::between(recording.off_since_ms(ring).unwrap_or(now_ms), now_ms, GapCause::Off));
        }
        recording.settings.mode = mode;
        recording.since_ms = now_ms;
    }

    /// Announces a record that comes when its request ends.
    pub fn announce(&self) -> PendingRecord {
        PendingRecord { _pending: self.pending.clone() }
    }

    /// Queues a record, unless its ring is off. Never waits.
    pub fn record(&self, ring: AuditRing, record: AuditRecord) {
        if ring.is_recorded(self.mode()) {
            self.queue.push(ring, &record.bounded());
        }
    }

    /// Lifecycle rules may have removed objects since `since_ms` that are in no record.
    pub fn note_missed_expiries(&self, since_ms: u64) {
        if AuditRing::Deletions.is_recorded(self.mode()) {
            self.queue.push_gap(AuditRing::Deletions, AuditGap::between(since_ms, wall_ms(), GapCause::ExpiriesMissed));
        }
    }

    /// Writes the records until the stream is [stopped](Self::stop). Call it once.
    #[runtime::boxed]
    pub async fn run(&self) {
        let settings = self.recording().settings;
        let mut writer = AuditWriter::recover(settings, &self.open_disks(), &self.queue, self.started_ms, self.has_run_before).await;
        loop {
            // Under one lock, so that a change of the mode and its gap get into the same round.
            let (WriteRound { batches, ticket, is_last }, recording) = {
                let recording = self.recording();
                (self.queue.take(), *recording)
            };
            let off_since_ms = AuditRing::ALL.map(|ring| recording.off_since_ms(ring));
            writer.keep_days(recording.settings.days);
            writer.write(&self.open_disks(), &self.queue, batches, off_since_ms, is_last).await;
            // After the last round, no caller has anything to wait for.
            self.written.send_replace(Some(WrittenRound { ticket: if is_last { u64::MAX } else { ticket }, rings: writer.progress() }));
            if is_last {
                return;
            }
            let _ = timeout(WRITE_EVERY, self.queue.urgent.notified()).await;
            let _ = timeout(if writer.is_behind() { RETRY_PAUSE } else { IDLE_PAUSE }, self.queue.filled.notified()).await;
        }
    }

    /// Writes what waits, and notes that the node stops in order. Without this, its next start reports a gap.
    /// Call it when no request can begin any more, because later records are not kept.
    pub async fn stop(&self) {
        let deadline = time::now() + PENDING_WAIT;
        let is_quiet = || Arc::strong_count(&self.pending) == 1;
        while !is_quiet() && time::now() < deadline {
            time::sleep(PENDING_PAUSE).await;
        }
        let is_orderly = is_quiet();
        if !is_orderly {
            tracing::warn!("a request has not ended, so the next start will report a gap in the audit stream");
        }
        if timeout(STOP_WAIT, self.round(self.queue.ask_for_round(is_orderly))).await.is_err() {
            tracing::warn!("the last audit records may be lost: their drive does not answer");
        }
    }

    /// One page. A first page waits for the writer, so that it knows every request that has ended. The error is a text for the operator.
    #[runtime::boxed]
    pub async fn read(&self, query: &AuditQuery) -> Result<AuditPage, String> {
        let read = async {
            let ticket = if query.cursor.is_none() { self.queue.ask_for_round(false) } else { 0 };
            let mut progress = self.round(ticket).await.rings[query.ring as usize].clone();
            let off_since_ms = self.recording().off_since_ms(query.ring);
            progress.gaps.extend(off_since_ms.map(|since_ms| AuditGap::between(since_ms, wall_ms(), GapCause::Off)));
            let _turn = self.readers.acquire().await.expect("the semaphore is never closed");
            let mode = self.mode();
            let folders = AuditFolder::list_all(&self.open_disks()).await;
            AuditPage { mode, ..read_page(&folders, query, progress).await }
        };
        timeout(READ_WAIT, read).await.map_err(|_| "its audit records cannot be read now: a drive is slow, or has many readers".to_owned())
    }

    /// When this run last lost a record, or found at its start that the last run has. In milliseconds since 1970.
    pub fn last_gap_ms(&self) -> Option<u64> {
        self.queue.last_gap_ms()
    }

    /// The records that this run has dropped.
    pub fn dropped(&self) -> u64 {
        self.queue.dropped()
    }

    /// The posts to audit webhooks that have failed in this run.
    pub fn failed_posts(&self) -> u64 {
        self.failed_posts.load(Ordering::Relaxed)
    }

    /// The webhooks whose last post has failed, with the seconds since the first failure in a row.
    pub fn failing_webhooks(&self) -> BTreeMap<String, u64> {
        self.failing_since().iter().map(|(name, since)| (name.clone(), time::since(*since).as_secs())).collect()
    }

    pub(super) fn count_failed_post(&self, webhook: &str) {
        self.failed_posts.fetch_add(1, Ordering::Relaxed);
        self.failing_since().entry(webhook.to_owned()).or_insert_with(time::now);
    }

    /// The webhook has taken a post, or is owed none any more.
    pub(super) fn clear_failures(&self, webhook: &str) {
        self.failing_since().remove(webhook);
    }

    fn failing_since(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.failing_since.lock().expect("nothing panics under this lock")
    }

    /// Shows the last round, and wakes after each.
    pub(super) fn rounds(&self) -> watch::Receiver<Option<WrittenRound>> {
        self.written.subscribe()
    }

    /// Waits for the end of a round that has at least this ticket.
    async fn round(&self, ticket: u64) -> WrittenRound {
        let mut rounds = self.written.subscribe();
        let round = rounds.wait_for(|round| round.as_ref().is_some_and(|round| round.ticket >= ticket)).await;
        round.expect("the sender is held here").clone().expect("waited for")
    }

    fn recording(&self) -> MutexGuard<'_, Recording> {
        self.recording.lock().expect("nothing panics under this lock")
    }

    pub(super) fn open_disks(&self) -> Vec<Arc<dyn Disk>> {
        (self.disks)().into_iter().filter(|disk| disk.closed().is_none()).collect()
    }
}
