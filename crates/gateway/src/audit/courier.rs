//! Posts a node's audit records to the cluster's audit webhooks.
//!
//! The rings are the queue: a webhook has only a cursor in each of them. So a dead receiver takes no space and holds up no request, and
//! it loses nothing until a ring drops files that the cursor has not reached. Each webhook has a task of its own, its *courier*.
//!
//! Always holds: a cursor passes a record only after the webhook has answered 2xx to that record, or to a gap that stands for it.
//! Without a webhook, or without new records, no drive is touched and no node is asked.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use control::Directory;
use keys::event_target::{AuditTarget, Poster};
use keys::secret_keys::SecretKeys;
use protocol::NodeId;
use runtime::jobs::Job;
use runtime::task::{self, Task};
use runtime::time::{self, Backoff, Instant};

use super::cursors::{CursorNote, RingCursor, WebhookId};
use super::gap::{AuditGap, GapCause};
use super::message::MessageOrigin;
use super::query::{AuditFilter, AuditQuery, PAGE_RECORDS_MAX};
use super::reader::read_page;
use super::ring::AuditRing;
use super::ring_file::{AuditFolder, RingFile};
use super::stream::AuditStream;
use super::writer::RingProgress;

const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));
/// A new webhook also gets the records of so long before it was added, because another machine's clock has dated it.
const CLOCK_MARGIN_MS: u64 = 15 * 60_000;
/// For so long a courier waits for a file that cannot be read, whose drive may only be slow. Then it posts a gap.
const UNREADABLE_WAIT: Duration = Duration::from_mins(1);

/// What the couriers of one node share.
#[derive(Clone)]
pub struct AuditDelivery {
    pub stream: Arc<AuditStream>,
    pub control: control::Client,
    pub keys: SecretKeys,
    pub node: NodeId,
}

struct Courier {
    delivery: AuditDelivery,
    note: Arc<CursorNote>,
    id: WebhookId,
    target: Arc<AuditTarget>,
    poster: Option<Poster>,
    backoff: Backoff,
    /// By ring: the gaps that were posted while they were on no drive yet.
    posted_gaps: [Vec<AuditGap>; 3],
    /// By ring: since when its next page has lacked a file.
    unreadable_since: [Option<Instant>; 3],
}

impl AuditDelivery {
    /// Keeps a courier running for each webhook in the directory, for ever.
    pub async fn run(self, job: Job) {
        let mut directories = self.control.directories();
        while targets(directories.borrow_and_update().as_deref()).is_empty() {
            directories.changed().await.expect("the client is held here");
        }
        let note = Arc::new(CursorNote::read(&self.stream.open_disks()).await);
        let keeping = async {
            loop {
                note.keep_next(|| self.stream.open_disks()).await;
            }
        };
        let following = async {
            let mut couriers: BTreeMap<WebhookId, (Arc<AuditTarget>, Task<()>)> = BTreeMap::new();
            loop {
                let targets = targets(directories.borrow_and_update().as_deref());
                couriers.retain(|id, (target, _)| targets.get(id) == Some(&*target));
                note.retain(|id| targets.contains_key(id));
                for (id, target) in targets {
                    couriers.entry(id.clone()).or_insert_with(|| (target.clone(), self.spawn_courier(&job, note.clone(), id, target)));
                }
                directories.changed().await.expect("the client is held here");
            }
        };
        futures::future::join(keeping, following).await;
    }

    fn spawn_courier(&self, job: &Job, note: Arc<CursorNote>, id: WebhookId, target: Arc<AuditTarget>) -> Task<()> {
        let delivery = self.clone();
        task::spawn(job.clone().keep(move || {
            let courier = Courier {
                delivery: delivery.clone(),
                note: note.clone(),
                id: id.clone(),
                target: target.clone(),
                poster: None,
                backoff: RETRY_PAUSES,
                posted_gaps: Default::default(),
                unreadable_since: [None; 3],
            };
            courier.run()
        }))
    }
}

fn targets(directory: Option<&Directory>) -> BTreeMap<WebhookId, Arc<AuditTarget>> {
    let rows = directory.map(Directory::all::<AuditTarget>).unwrap_or_default();
    rows.into_iter().map(|(name, target)| ((name, target.added_ms), target)).collect()
}

impl Drop for Courier {
    fn drop(&mut self) {
        self.delivery.stream.clear_failures(&self.id.0);
    }
}

impl Courier {
    async fn run(mut self) {
        let mut rounds = self.delivery.stream.rounds();
        loop {
            // Before the rings are read, so that a round which ends meanwhile wakes the courier again.
            drop(rounds.borrow_and_update());
            match self.post_rings().await {
                Ok(true) => {}
                Ok(false) => {
                    self.delivery.stream.clear_failures(&self.id.0);
                    rounds.changed().await.expect("the stream is held here");
                }
                Err(error) => {
                    let pause = self.backoff.next_pause();
                    tracing::warn!(name = self.id.0, %error, ?pause, "cannot post audit records; will retry");
                    time::sleep(pause).await;
                }
            }
        }
    }

    /// Posts one page of each ring, so that a flood of uploads does not hold up rarer records. Returns whether more waits.
    async fn post_rings(&mut self) -> io::Result<bool> {
        let mut has_more = false;
        for ring in AuditRing::ALL {
            let progress = self.delivery.stream.rounds().borrow().as_ref().map(|round| round.rings[ring as usize].clone());
            let Some(RingProgress { end, gaps }) = progress else { return Ok(false) };
            let origin = MessageOrigin { cluster: self.delivery.keys.cluster(), node: self.delivery.node, ring };
            // No drive may ever take these.
            if gaps != self.posted_gaps[ring as usize] {
                let messages = Vec::from_iter(gaps.iter().map(|gap| origin.of_gap(gap)));
                self.post(&messages).await?;
                self.posted_gaps[ring as usize] = gaps;
            }
            has_more |= self.post_page(&origin, end).await?;
        }
        Ok(has_more)
    }

    /// Posts the next page of a ring that is written up to `end`. Returns whether more waits.
    async fn post_page(&mut self, origin: &MessageOrigin, end: u64) -> io::Result<bool> {
        let ring = origin.ring;
        // A cursor beyond the end is of files that are lost, and would hide the new ones.
        let mut cursor = Some(self.note.get(&self.id, ring)).filter(|cursor| cursor.next <= end).unwrap_or_default();
        if cursor.next == end {
            return Ok(false);
        }
        let since_ms = self.target.added_ms.saturating_sub(CLOCK_MARGIN_MS);
        // Times only find the beginning. Later on, a step of the clock must not hide a record.
        let filter = AuditFilter { since_ms: (cursor.next == 0).then_some(since_ms), ..AuditFilter::default() };
        let query = AuditQuery { ring, filter, newest_first: false, cursor: Some(cursor.next), records_max: PAGE_RECORDS_MAX };
        let disks = self.delivery.stream.open_disks();
        let folders = AuditFolder::list_all(&disks).await;
        let oldest = RingFile::all_of(&folders, ring).first().map(|file| file.name);
        let wrapped = oldest.filter(|oldest| oldest.previous_end > cursor.next && query.filter.overlaps(0, oldest.begun_ms));
        let page = read_page(&folders, &query, RingProgress { end, gaps: Vec::new() }).await;
        let lacks_drive = wrapped.is_some() && folders.len() < disks.len();
        self.check_readable(ring, lacks_drive || page.gaps.iter().any(|gap| gap.cause == GapCause::Unreadable))?;

        // The gaps go first, because the cursor passes them with the records.
        let wrap = wrapped.map(|oldest| origin.of_wrap(cursor.time_ms.max(since_ms).min(oldest.begun_ms), oldest.begun_ms));
        let gaps = Vec::from_iter(wrap.into_iter().chain(page.gaps.iter().map(|gap| origin.of_gap(gap))));
        self.post(&gaps).await?;
        for batch in page.records.chunks(self.batch_size()) {
            let messages = Vec::from_iter(batch.iter().map(|record| origin.of_record(record)));
            self.post(&messages).await?;
            let last = batch.last().expect("no chunk is empty");
            cursor = RingCursor { next: last.sequence + 1, time_ms: last.time_ms };
            self.note.set(&self.id, ring, cursor);
        }
        self.note.set(&self.id, ring, RingCursor { next: if page.is_last { end } else { page.next }, ..cursor });
        Ok(!page.is_last)
    }

    /// Fails while it is too early to give up a file that the page lacks.
    fn check_readable(&mut self, ring: AuditRing, lacks_file: bool) -> io::Result<()> {
        let since = &mut self.unreadable_since[ring as usize];
        *since = lacks_file.then(|| since.unwrap_or_else(time::now));
        if since.is_some_and(|since| time::since(since) < UNREADABLE_WAIT) {
            return Err(io::Error::other("a file of records cannot be read"));
        }
        Ok(())
    }

    async fn post(&mut self, messages: &[String]) -> io::Result<()> {
        for batch in messages.chunks(self.batch_size()) {
            let outcome = self.post_batch(batch).await;
            outcome.inspect_err(|_| self.delivery.stream.count_failed_post(&self.id.0))?;
            self.delivery.stream.clear_failures(&self.id.0);
            self.backoff.reset();
        }
        Ok(())
    }

    async fn post_batch(&mut self, batch: &[String]) -> io::Result<()> {
        let is_single = self.batch_size() == 1;
        let poster = match &mut self.poster {
            Some(poster) => poster,
            closed => closed.insert(self.target.target.open(&self.delivery.keys)?),
        };
        // The form follows from the setting alone, so that a receiver meets only one.
        if is_single { poster.post(&batch[0]).await } else { poster.post_lines(batch).await }
    }

    fn batch_size(&self) -> usize {
        usize::from(self.target.batch_size.max(1))
    }
}
