//! The asynchronous interface of a *slot*: the file on one drive that holds one shard of each blob of a volume.
//!
//! An append is acknowledged only after a sync, and one sync for each append would limit a slot to the drive's rate of syncs. So writes use
//! *group commit*: one task, the *committer*, writes a batch of queued operations with one sync, while new ones queue for the next batch.
//! Reads bypass the queue.
//!
//! Queued shards hold memory, and a slow drive must not take all of the node's. So appends and reads first pass the drive's *admission*.
//!
//! Always holds:
//! - At most one commit per slot is running.
//! - Queued appends are bounded in bytes and in number.
//! - An operation whose caller gave up is dropped before it starts, never in the middle.

use crate::claims::SpaceClaims;
use crate::prefetch_credit::PrefetchCredit;
use crate::record::Shard;
use crate::slot_file::{
    Blocks, Digest, Operation, Page, Positions, Reading, STEP_BYTES_MAX, ScrubStep, SlotFile, Sweep, Verifier, WriteResult,
};
use crate::{Damage, Refusal};
use bytes::Bytes;
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, Epoch, Scheme};
use runtime::disk::{self, Disk};
use runtime::rpc::flow::STALLED_AFTER;
use runtime::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use runtime::task::Task;
use runtime::time::{now, since, sleep, timeout};
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Most entries of one page of [`Slot::list`].
pub const LIST_PAGE_MAX: usize = 1000;
/// Most blobs of one page of [`Slot::ids`].
pub const IDS_PAGE_MAX: usize = 10_000;
/// Most operations and bytes that one sync serves.
const COMMIT_OPERATIONS_MAX: usize = 256;
const COMMIT_BYTES_MAX: usize = 32 << 20;
/// Most bytes of appends that wait for one drive.
const QUEUED_BYTES_MAX: usize = 96 << 20;
/// Of these, the most that wait for over [`STALLED_AFTER`]. They hold memory of the node that its other drives need too.
const ACCEPTED_BYTES_MAX: usize = QUEUED_BYTES_MAX / 2;
/// Most bytes that one drive reads at once.
const READING_BYTES_MAX: usize = 64 << 20;
/// Bytes for which one permit of a semaphore stands. Every request takes at least one, which bounds their number as well.
const PERMIT_BYTES: usize = 4 << 10;

/// Admission of one drive, shared by its slots.
pub(crate) struct Admission {
    queued: Arc<Semaphore>,
    reading: Arc<Semaphore>,
    accepted: Arc<Semaphore>,
    /// One step of background work at a time: two would make a hard disk seek between them.
    streaming: Arc<Semaphore>,
    pub claims: Arc<SpaceClaims>,
}

impl Admission {
    pub(crate) fn new() -> Arc<Admission> {
        Arc::new(Admission {
            queued: Arc::new(Semaphore::new(QUEUED_BYTES_MAX / PERMIT_BYTES)),
            reading: Arc::new(Semaphore::new(READING_BYTES_MAX / PERMIT_BYTES)),
            accepted: Arc::new(Semaphore::new(ACCEPTED_BYTES_MAX / PERMIT_BYTES)),
            streaming: Arc::new(Semaphore::new(1)),
            claims: SpaceClaims::registered(),
        })
    }

    /// Room for an append, unless the drive is too far behind.
    async fn admit(&self, bytes: usize) -> Option<AppendPermit> {
        let bytes = bytes.max(runtime::shrinkable("scarce-drive-queue", 0, ACCEPTED_BYTES_MAX / 2));
        // Beyond the hard limit, refuse at once: the gateway can send the blob to another volume.
        let queued = self.queued.clone().try_acquire_many_owned(permit_count(bytes)).ok()?;
        // Between the two limits, wait briefly. That absorbs a burst, while a hung drive keeps only the smaller amount.
        let accepted = match self.accepted.clone().try_acquire_many_owned(permit_count(bytes)) {
            Ok(accepted) => accepted,
            Err(_) => {
                timeout(STALLED_AFTER, self.accepted.clone().acquire_many_owned(permit_count(bytes))).await.ok()?.expect("never closed")
            }
        };
        Some([queued, accepted])
    }

    /// Wait for the turn of a step of background work. `None` after [`STALLED_AFTER`]: the step then runs without a turn, so that a read
    /// that hangs on bad sectors cannot block the rescue of the other data.
    pub(crate) async fn stream(&self) -> Option<OwnedSemaphorePermit> {
        timeout(STALLED_AFTER, self.streaming.clone().acquire_owned()).await.ok()?.ok()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let free = self.queued.available_permits() + self.reading.available_permits();
        QUEUED_BYTES_MAX + READING_BYTES_MAX - free * PERMIT_BYTES
    }
}

type AppendPermit = [OwnedSemaphorePermit; 2];

fn permit_count(bytes: usize) -> u32 {
    u32::try_from(bytes / PERMIT_BYTES + 1).expect("no request has 4 KiB * 4 Gi")
}

/// One slot of one drive.
pub struct Slot {
    disk: Arc<dyn Disk>,
    file: Arc<SlotFile>,
    admission: Arc<Admission>,
    queue: Mutex<Queue>,
    /// The volume's layout is known to place this slot on another drive.
    is_stray: AtomicBool,
    prefetched: PrefetchCredit,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<QueuedOperation>,
    /// Runs while something waits, and no longer.
    committer: Option<Task<()>>,
    is_committing: bool,
}

struct QueuedOperation {
    operation: Operation,
    answer: oneshot::Sender<WriteResult>,
    /// Held until the operation ends, even if the caller gives up.
    permit: Option<AppendPermit>,
}

impl Slot {
    pub(crate) fn new(disk: Arc<dyn Disk>, file: SlotFile, admission: Arc<Admission>) -> Arc<Slot> {
        let file = file.sharing(admission.claims.clone());
        let prefetched = PrefetchCredit::default();
        Arc::new(Slot { disk, file: Arc::new(file), admission, queue: Mutex::default(), is_stray: AtomicBool::default(), prefetched })
    }

    /// Append one shard, and return when it is durable. Appending the same shard again succeeds. If the future is dropped, the shard may
    /// still be written.
    ///
    /// # Errors
    /// - [`Refusal::Sealed`] if the slot is fenced, or else [`Refusal::StaleEpoch`] if `epoch` is not the slot's.
    /// - [`Refusal::Invalid`] if `bytes` do not match `header`, or the blob was deleted, or is here with other content.
    /// - [`Refusal::Busy`] if too many bytes wait for the drive, and [`Refusal::Full`] if the slot or the drive has no room.
    /// - [`Refusal::Closed`] if the drive has failed.
    pub async fn append(self: &Arc<Slot>, blob: BlobId, epoch: Epoch, header: ShardHeader, bytes: Bytes) -> WriteResult {
        let Some(permit) = self.admission.admit(bytes.len()).await else {
            runtime::probe!("drive busy");
            return Err(Refusal::Busy);
        };
        self.submit(Some(permit), Operation::Append { blob, epoch, header, bytes }).await
    }

    /// Seal the slot at `epoch`: appends queued earlier finish first, and later ones are refused. Durable on return, and idempotent.
    /// [`Refusal::StaleEpoch`] if the slot is at a later epoch.
    pub async fn fence(self: &Arc<Slot>, epoch: Epoch) -> WriteResult {
        // Takes no permit: the appends that a fence must stop cannot make it fail as busy.
        self.submit(None, Operation::Fence { epoch }).await
    }

    /// Take shards again under `epoch`. Durable on return, and idempotent. [`Refusal::StaleEpoch`] if the slot is at a later epoch, or is
    /// sealed at this one.
    pub async fn reopen(self: &Arc<Slot>, epoch: Epoch) -> WriteResult {
        self.submit(None, Operation::Reopen { epoch }).await
    }

    /// Delete these blobs permanently, whether or not they have shards here. Later appends of them are refused. Durable on return.
    pub async fn delete(self: &Arc<Slot>, blobs: Vec<BlobId>) -> WriteResult {
        self.submit(None, Operation::Bury { blobs }).await
    }

    /// Write the slot's index if it is due. Writers wait meanwhile.
    pub(crate) async fn keep_index(self: &Arc<Slot>) {
        if self.file.lacks_index() {
            self.write_index().await;
        }
    }

    /// See [`SlotFile::avoidable_scan`].
    pub(crate) fn avoidable_scan(&self) -> Option<u64> {
        self.file.avoidable_scan()
    }

    pub(crate) async fn write_index(self: &Arc<Slot>) {
        match self.submit(None, Operation::Index).await {
            // Without space it waits until there is some.
            Ok(()) | Err(Refusal::Full) => {}
            // It is tried again, and the next start can do without.
            Err(refusal) => tracing::warn!(slot = %self.address(), %refusal, "cannot write a slot index; the next start may take longer"),
        }
    }

    /// See [`SlotFile::has_long_tail`].
    pub(crate) fn has_long_tail(&self) -> bool {
        self.file.has_long_tail()
    }

    /// Reclaim runs of deleted shards if many were deleted. The hourly pass does so for any number.
    pub(crate) async fn reclaim(self: &Arc<Slot>, is_hourly: bool) {
        if !self.file.owes_space(is_hourly) {
            return;
        }
        loop {
            let begun = now();
            match self.submit(None, Operation::GiveBack).await {
                Ok(()) if self.file.is_giving_back() => {}
                Ok(()) => return,
                Err(refusal) => {
                    return tracing::warn!(slot = %self.address(), %refusal, "cannot reclaim the space of deleted shards; will retry");
                }
            }
            // Writers had to wait for this step. Give them time.
            sleep(since(begun) * 2).await;
        }
    }

    /// Blocks `first .. first + count` of a shard, each verified. A block has up to [`SHARD_BLOCK_BYTES`]. Waits while too much is being
    /// read from the drive.
    ///
    /// # Errors
    /// [`Refusal::NotFound`] if the shard is absent or deleted, [`Refusal::Corrupt`] if it is damaged or may have been lost, and
    /// [`Refusal::Invalid`] if it has fewer blocks.
    pub async fn read(&self, blob: BlobId, first: u32, count: u32) -> Result<Blocks, Refusal> {
        self.read_for(Verifier::Drive, blob, first, count).await
    }

    /// As [`read`](Self::read), but `verifier` verifies the blocks.
    pub async fn read_for(&self, verifier: Verifier, blob: BlobId, first: u32, count: u32) -> Result<Blocks, Refusal> {
        self.read_admitted(count, move |file| file.read_for(verifier, blob, first, count)).await
    }

    /// As [`read_for`](Self::read_for), with the time for which the read was [blocked on I/O](disk::blocked_during).
    pub async fn read_timed(&self, verifier: Verifier, blob: BlobId, first: u32, count: u32) -> Result<(Blocks, Duration), Refusal> {
        let timed = move |file: &SlotFile| {
            let (read, blocked) = disk::blocked_during(|| file.read_for(verifier, blob, first, count));
            read.map(|blocks| (blocks, blocked))
        };
        self.read_admitted(count, timed).await
    }

    /// Run a `job` that reads `count` blocks, once the drive has room for them.
    async fn read_admitted<T: Send + 'static>(
        &self,
        count: u32,
        job: impl FnOnce(&SlotFile) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        // `count` is not validated yet. Without the cap, a request for more permits than exist would wait for ever.
        let bytes = (count as usize).saturating_mul(SHARD_BLOCK_BYTES).min(READING_BYTES_MAX / 2);
        let permit = self.admission.reading.clone().acquire_many_owned(permit_count(bytes)).await.expect("never closed");
        self.check_open()?;
        let file = self.file.clone();
        // The job holds the permit even if the caller gives up. This bounds the drive's queue.
        let read = move || {
            let _permit = permit;
            job(&file)
        };
        disk::run_if_awaited(&self.disk, read).await
    }

    /// A page of at most [`LIST_PAGE_MAX`] shards after `after`. Only while the slot is fenced at `epoch`: then no shard
    /// can be added between two pages.
    pub async fn list(&self, epoch: Epoch, after: Option<BlobId>) -> Result<Page, Refusal> {
        let page = self.run_read(move |file| file.list(after, runtime::shrinkable("shard-page", LIST_PAGE_MAX, 7))).await?;
        self.check_fence(epoch).map(|()| page)
    }

    /// As [`list`](Self::list), but of up to [`IDS_PAGE_MAX`] shards, and without reading a record.
    pub async fn positions(&self, epoch: Epoch, after: Option<BlobId>) -> Result<Positions, Refusal> {
        let page = self.run_read(move |file| file.positions(after, runtime::shrinkable("shard-page", IDS_PAGE_MAX, 7))).await?;
        self.check_fence(epoch).map(|()| page)
    }

    /// The lines of the [`list`](Self::list) for these blobs. `prefetch` reads their shards too, which leaves them in the page cache.
    /// Awaits `turn` before each step. That gives something to hold during the step, and about how many bytes to read.
    pub async fn headers<T, F: Future<Output = (T, usize)>>(
        &self,
        epoch: Epoch,
        blobs: BTreeSet<BlobId>,
        prefetch: bool,
        turn: impl Fn() -> F,
    ) -> Result<Page, Refusal> {
        let reading = if prefetch { Reading::Record } else { Reading::Header };
        let mut unread = self.run_read(move |file| file.locate(blobs)).await?;
        let mut page = Page { shards: Vec::new(), intact: self.file.is_whole(), next: None };
        while !unread.is_empty() {
            let (_turn, bytes) = turn().await;
            let step = reading.take_step(&mut unread, bytes);
            if prefetch {
                self.prefetched.add(&step);
            }
            let read = self.run_background_read(move |file| file.read_headers(&step, reading)).await?;
            page.shards.extend(read.shards);
            page.intact &= read.intact;
        }
        page.shards.sort_by_key(|(blob, _)| *blob);
        self.check_fence(epoch).map(|()| page)
    }

    /// The shards of `blobs` in the order of the file, until they have `bytes_max` or more. Absent and unreadable ones are left out.
    /// They are **not verified**. Neighbours share the buffer that they were read into, which is at most an eighth larger than they are.
    ///
    /// Awaits `turn` before each step that no prefetch by [`headers`](Self::headers) covers, and holds its result during the step.
    pub async fn read_shards<F: Future>(
        &self,
        blobs: BTreeSet<BlobId>,
        bytes_max: usize,
        turn: impl Fn() -> F,
    ) -> Result<Vec<(BlobId, Bytes)>, Refusal> {
        let mut unread = self.run_read(move |file| file.locate(blobs)).await?;
        let mut room = bytes_max;
        unread.retain(|(_, entry)| {
            let has_room = room > 0;
            room = room.saturating_sub(entry.shard_bytes as usize);
            has_room
        });
        let mut batch = Vec::with_capacity(unread.len());
        while !unread.is_empty() {
            let step = Reading::Record.take_step(&mut unread, STEP_BYTES_MAX);
            let _turn = if self.prefetched.spend(&step) { None } else { Some(turn().await) };
            batch.extend(self.run_read(move |file| file.read_shards(&step)).await?);
        }
        Ok(batch)
    }

    /// Fails unless the slot is fenced at `epoch`. Call it after reading a list: epochs never repeat, so a slot that was fenced at `epoch`
    /// before the read was fenced throughout.
    fn check_fence(&self, epoch: Epoch) -> Result<(), Refusal> {
        match self.fence_state() {
            (slot, true) if slot == epoch => Ok(()),
            (slot, _) => Err(Refusal::StaleEpoch { slot }),
        }
    }

    /// A summary of its content, for comparison with other slots.
    pub fn digest(&self) -> Digest {
        self.file.digest()
    }

    /// At most [`IDS_PAGE_MAX`] blobs after `after` of which it has shards, in order; also of a slot that takes shards meanwhile.
    pub async fn ids(&self, after: Option<BlobId>) -> Result<Vec<BlobId>, Refusal> {
        self.run_read(move |file| file.ids(after, runtime::shrinkable("id-page", IDS_PAGE_MAX, 7))).await
    }

    /// Which of `blobs` are neither here, nor deleted, nor beyond repair.
    pub async fn lacks(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, Refusal> {
        self.run_read(move |file| file.lacks(blobs)).await
    }

    /// Which of `blobs` have no shard here, including deleted ones.
    pub async fn without(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, Refusal> {
        self.run_read(move |file| file.without(blobs)).await
    }

    /// Record that these blobs are missing, although they are referenced and other slots have them. The slot then needs a rebuild.
    pub fn note_lacking(&self, blobs: &[BlobId]) {
        self.file.note_lacking(blobs);
    }

    /// Record that no rebuild can supply the shards of `blobs`, until they are deleted or the node restarts.
    pub(crate) async fn note_beyond_repair(&self, blobs: BTreeSet<BlobId>) -> WriteResult {
        self.run_read(move |file| file.note_beyond_repair(&blobs)).await
    }

    /// The first blob after `after` whose shard a rebuild in place had to leave damaged or absent. Does no I/O.
    pub fn next_beyond_repair(&self, after: Option<BlobId>) -> Option<BlobId> {
        self.file.next_beyond_repair(after)
    }

    /// Such a blob is no longer beyond repair. The slot needs a rebuild, unless its shard proves intact.
    pub fn note_repairable(&self, blob: BlobId) {
        self.file.note_repairable(blob);
    }

    /// The record of `blob` with all its damage; `None` without an intact header. Each block is a job: a bad sector takes seconds.
    pub(crate) async fn read_damaged(&self, blob: BlobId) -> Result<Option<(Shard, Bytes)>, Refusal> {
        let Some((entry, shard)) = self.run_read(move |file| file.read_record_header(blob)).await? else { return Ok(None) };
        let mut bytes = Vec::with_capacity(shard.bytes());
        for index in 0..shard.block_checksums.len() {
            let shard = shard.clone();
            bytes.extend_from_slice(&self.run_read(move |file| file.read_raw_block(entry, &shard, index)).await?);
        }
        Ok(Some((shard, bytes.into())))
    }

    /// Whether `blob` has a record here whose header can be read.
    pub(crate) async fn has_header(&self, blob: BlobId) -> Result<bool, Refusal> {
        self.run_read(move |file| Ok(file.read_record_header(blob)?.is_some())).await
    }

    /// Record whether this is a stray slot: one that the layout places on another drive. Writers cannot use it.
    pub fn note_stray(&self, is_stray: bool) {
        self.is_stray.store(is_stray, Ordering::Relaxed);
    }

    /// The last value given to [`note_stray`](Self::note_stray).
    pub fn is_stray(&self) -> bool {
        self.is_stray.load(Ordering::Relaxed)
    }

    /// Its volume, generation and index.
    pub fn address(&self) -> SlotAddress {
        self.file.address()
    }

    /// The erasure scheme of its volume.
    pub fn scheme(&self) -> Scheme {
        self.file.scheme()
    }

    /// The slot's epoch, and whether it was fenced at it.
    pub fn fence_state(&self) -> (Epoch, bool) {
        self.file.fence_state()
    }

    /// Shards, and their bytes without headers.
    pub fn usage(&self) -> (u64, u64) {
        self.file.usage()
    }

    /// Whether it is less than half full.
    pub(crate) fn is_roomy(&self) -> bool {
        self.file.is_roomy()
    }

    /// Bytes of its file that are used, deleted shards included.
    pub fn used_bytes(&self) -> u64 {
        self.file.end()
    }

    /// The sizes of its file. Does no I/O.
    pub fn space(&self) -> crate::SlotSpace {
        self.file.space()
    }

    /// Ask the file system whether a snapshot pins its file. Blocks.
    pub(crate) fn note_pinning(&self) {
        self.file.note_pinning();
    }

    /// Give this slot's name to `other`, which was begun under `suffix`. See [`SlotFile::hand_over_to`].
    pub(crate) fn hand_over_to(&self, other: &SlotFile, suffix: &str, given_up: &BTreeSet<BlobId>) -> WriteResult {
        self.file.hand_over_to(other, suffix, given_up)
    }

    /// Whether something was found damaged at some time.
    pub(crate) fn may_be_damaged(&self) -> bool {
        self.file.may_be_damaged()
    }

    /// Whether the slot is known to have lost data that is not beyond repair. Suspect shards are read again first.
    pub(crate) async fn is_damaged(&self) -> bool {
        let file = self.file.clone();
        disk::run(&self.disk, move || file.is_damaged()).await
    }

    /// One step of [`scrub_on`](Self::scrub_on) from [`Sweep::after`]. Each call passes over the whole catalog.
    pub async fn scrub(&self, after: Option<BlobId>) -> Result<ScrubStep, Refusal> {
        self.scrub_on(&mut Sweep::after(after), STEP_BYTES_MAX).await
    }

    /// Read the next shards from the drive itself, about `bytes` up to [`STEP_BYTES_MAX`], and remember those that are damaged. After the
    /// last step, and after one that fails or is dropped, `sweep` is at the beginning.
    pub async fn scrub_on(&self, sweep: &mut Sweep, bytes: usize) -> Result<ScrubStep, Refusal> {
        let mut taken = std::mem::take(sweep);
        let (step, advanced) = self.run_background_read(move |file| Ok((file.scrub(&mut taken, bytes)?, taken))).await?;
        *sweep = advanced;
        Ok(step)
    }

    /// The drive that it is on.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// What recovery found damaged.
    pub fn damage(&self) -> Damage {
        self.file.damage()
    }

    /// Read from the file on a thread of the drive.
    async fn run_read<T: Send + 'static>(&self, job: impl FnOnce(&SlotFile) -> Result<T, Refusal> + Send + 'static) -> Result<T, Refusal> {
        self.check_open()?;
        let file = self.file.clone();
        disk::run_if_awaited(&self.disk, move || job(&file)).await
    }

    /// [`run_read`](Self::run_read) for a step of background reading.
    async fn run_background_read<T: Send + 'static>(
        &self,
        job: impl FnOnce(&SlotFile) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let _streaming = self.admission.stream().await;
        self.run_read(job).await
    }

    /// Check that the drive is open.
    fn check_open(&self) -> Result<(), Refusal> {
        match self.disk.closed() {
            None => Ok(()),
            Some(reason) => Err(Refusal::Closed { detail: format!("{}: {reason}", self.disk.label()) }),
        }
    }

    /// Queue `operation`, start the committer if none runs, and wait for the outcome.
    async fn submit(self: &Arc<Slot>, permit: Option<AppendPermit>, operation: Operation) -> WriteResult {
        self.check_open()?;
        let (answer, outcome) = oneshot::channel();
        {
            let mut queue = self.queue();
            queue.waiting.push_back(QueuedOperation { operation, answer, permit });
            // The committer clears this flag under the same lock, so it cannot end and leave this operation behind.
            if !queue.is_committing {
                queue.is_committing = true;
                queue.committer = Some(runtime::task::spawn(commit_all(self.clone())));
            }
        }
        // The committer goes only with the drive or the process.
        outcome.await.unwrap_or_else(|_| Err(Refusal::Closed { detail: format!("{}: shut down", self.disk.label()) }))
    }

    /// The next batch; `None`, and the committer must end, if nothing waits.
    fn take_batch(&self) -> Option<Vec<QueuedOperation>> {
        let mut queue = self.queue();
        let mut batch: Vec<QueuedOperation> = Vec::new();
        let mut bytes = 0;
        while let Some(next) = queue.waiting.front() {
            let size = match &next.operation {
                Operation::Append { bytes, .. } => bytes.len(),
                Operation::Fence { .. } | Operation::Reopen { .. } | Operation::Bury { .. } | Operation::Index | Operation::GiveBack => 0,
            };
            // The first operation is taken whatever its size, or an oversized one would block the queue.
            if !batch.is_empty()
                && (batch.len() == runtime::shrinkable("group-commit", COMMIT_OPERATIONS_MAX, 2) || bytes + size > COMMIT_BYTES_MAX)
            {
                break;
            }
            let next = queue.waiting.pop_front().expect("looked at above");
            // Skip an operation whose caller gave up: nothing has been done for it yet.
            if !next.answer.is_closed() {
                bytes += size;
                batch.push(next);
            }
        }
        if batch.is_empty() {
            queue.is_committing = false;
            return None;
        }
        Some(batch)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("nothing panics under this lock")
    }
}

/// Commit batch after batch until nothing waits.
async fn commit_all(slot: Arc<Slot>) {
    let guard = CommitterGuard(&slot);
    // Before each batch, the tasks that are ready get to queue their appends for the same sync.
    runtime::task::yield_now().await;
    while let Some(batch) = slot.take_batch() {
        let mut operations = Vec::with_capacity(batch.len());
        let mut waiting = Vec::with_capacity(batch.len());
        for QueuedOperation { operation, answer, permit } in batch {
            operations.push(operation);
            waiting.push((answer, permit));
        }
        let file = slot.file.clone();
        let former_end = slot.file.end();
        let outcomes = disk::run(&slot.disk, move || file.write(operations)).await;
        for ((answer, permit), outcome) in waiting.into_iter().zip(outcomes) {
            drop(permit);
            // The caller may be gone. The shard is durable anyway.
            let _ = answer.send(outcome);
        }
        // The index only speeds up the next start, so the callers get their answers first.
        if slot.file.has_outgrown_index(former_end) {
            let file = slot.file.clone();
            // After a failure the background task tries again, and reports.
            disk::run(&slot.disk, move || file.write(vec![Operation::Index])).await;
        }
        if !slot.queue().waiting.is_empty() {
            runtime::task::yield_now().await;
        }
    }
    // `take_batch` has cleared the flag, so another committer may run already. The guard would fail its operations.
    std::mem::forget(guard);
}

/// Fails the queued operations if the committer panics or is killed, so that their callers do not wait for ever.
struct CommitterGuard<'a>(&'a Slot);

impl Drop for CommitterGuard<'_> {
    fn drop(&mut self) {
        let waiting = {
            let mut queue = self.0.queue();
            queue.is_committing = false;
            std::mem::take(&mut queue.waiting)
        };
        drop(waiting);
    }
}
