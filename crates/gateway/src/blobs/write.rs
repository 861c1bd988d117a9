//! The write path: a body becomes blobs. A blob is *safe* once it is durable on all n slots of one volume.
//!
//! A body may have gigabytes, and many arrive at once. So it is cut into *blobs* of a few MiB, and the next is read while earlier ones are
//! sent. Each is *admitted* first: it reserves its memory from the gateway's budget. Under pressure blobs shrink, and a slow client's blob
//! ends early. A small body gets no blob, and is stored *inline* in its record.
//!
//! Always holds (I2):
//! - A record references a blob only after every slot of one volume has confirmed that its shard is durable.
//! - A blob's memory is admitted before its bytes are read, and held until it is safe. [`BEGINNING_BYTES`] are admitted first, the rest
//!   once those have arrived.
//! - Blobs that no record will reference go to the [`OrphanQueue`]. If that is uncertain, they are left to the audit.

mod blob;
mod laggards;
mod pipeline;
mod repeating;
mod shards;
mod stages;

use super::orphans::{Commit, FailedWrites, OrphanQueue, WrittenBlobs};
use super::space_wait::{SpaceVerdict, SpaceWait};
use super::suspects::Suspects;
use super::throttle::Throttle;
use super::volumes::{self, ClassVolumes};
use crate::Cluster;
use crate::body::buffer::BlobBuffer;
use crate::body::digest::VerifiedDigests;
use crate::body::hashing::HashingThreads;
use crate::body::incoming::IncomingBody;
use crate::memory::admission::{Admission, AdmittedMemory};
use crate::memory::share::Share;
use crate::memory::transfers::{Transfer, Upload};
use crate::tenants::tenant::{Direction, Tenant};
use crate::tenants::turns::Turn;
use erasure::Code;
use laggards::Laggards;
use pipeline::Pipeline;
use protocol::{Body, ClassName, Home};
use runtime::rpc::flow::{ADMISSION_MAX, Budget, STALL_MAX, TICK, WORK_MAX};
use runtime::task::Task;
use runtime::time::{Instant, now};
use stages::BodyWriter;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// How long a body waits for memory between its blobs.
const NEXT_ADMISSION_WAIT: Duration = Duration::from_secs(30);
/// Memory of a blob besides its shards.
const BLOB_OVERHEAD: usize = 16 << 10;
/// Under pressure blobs shrink to a quarter, but not below this.
const BLOB_BYTES_LEAST: usize = 1 << 20;
/// Bytes that a client must send before it gets memory for a whole blob. Also the minimum size of a blob that ends early for a slow client.
const BEGINNING_BYTES: usize = 128 << 10;
/// After this many blobs of one body none may end early, because the record lists them all.
const SHORT_BLOBS_MAX: usize = 1000;

/// Where the memory of a body's blobs is accounted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Memory {
    /// Admitted here, blob by blob.
    PerBlob,
    /// The same for a copy, with room for what is read of its source. Between its blobs a copy holds nothing: however many there are,
    /// all go on, and leave room for others.
    Copy,
}

/// Whether a body is a whole object, or a part of a multipart upload.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BodyKind {
    Object,
    Part,
}

/// Writes bodies.
pub struct WritePath {
    cluster: Cluster,
    admission: Arc<Admission>,
    volumes: ClassVolumes,
    suspects: Arc<Suspects>,
    orphans: OrphanQueue,
    _deleting: Task<()>,
    pub failed_writes: FailedWrites,
    blob_bytes: usize,
    inline_bytes_max: usize,
    /// Blob ids given out so far.
    counter: AtomicU64,
    throttle: Throttle,
    pub(crate) space: SpaceWait,
    laggards: Laggards,
    hedges: Budget,
    hashing_threads: Arc<HashingThreads>,
    /// The code last used in each class. Memory is admitted before a volume is picked, so the code with the most overhead decides.
    codes: Mutex<BTreeMap<ClassName, Code>>,
}

/// A body whose bytes are safe, or lie inline and can be committed.
pub struct StoredBody {
    /// What the record holds: the inline bytes, or references to the blobs.
    pub body: Body,
    /// Bytes of plain text.
    pub bytes: u64,
    /// The ETag and checksum of the plain text.
    pub digested: VerifiedDigests,
    /// The commit's deadline, and the blobs that become orphans without it.
    pub commit: Commit,
    /// For an inline body, the tenant's turn. It is held through the commit, which is all the work that such a body causes.
    _turn: Option<Turn>,
}

/// Why a body was not stored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It broke off, was not what its headers said, or could not be read from its source.
    #[error("body: {0}")]
    Body(s3s::S3Error),
    /// It was not admitted in time, or its slots worked and did not finish.
    #[error("memory, links or drives are overloaded")]
    Busy,
    /// It waited until its deadline for a slot that had said that it is not ready. Load does not cause that.
    #[error("clients get SlowDown, as a slot stays unready on {waiting}")]
    Unready { waiting: String },
    /// No volume could be had, or the store is full.
    #[error(transparent)]
    Volumes(volumes::Error),
    /// The store is full, and the write has waited as long as it may.
    #[error("{missing}")]
    NoSpace { missing: String, verdict: SpaceVerdict },
    /// No volume had all its slots working.
    #[error("the write timed out, waiting for {waiting}")]
    Late { waiting: String },
}

impl WritePath {
    /// Memory that a gateway must have for the beginning of an upload: 3/2 as with rs(4,2), and more for copies.
    pub const BEGINNING_MEMORY: usize = BEGINNING_BYTES * 3 / 2 + BLOB_OVERHEAD;

    /// A write path that cuts bodies into blobs of `blob_bytes`, clamped to between 1 byte and 32 MiB. Objects of up to `inline_bytes_max`
    /// go into their record. It runs a task that deletes orphan blobs, until it is dropped.
    pub fn new(
        cluster: Cluster,
        admission: Arc<Admission>,
        volumes: ClassVolumes,
        suspects: Arc<Suspects>,
        blob_bytes: usize,
        inline_bytes_max: usize,
    ) -> WritePath {
        let (orphans, deleting, failed_writes) = OrphanQueue::new(cluster.clone());
        WritePath {
            space: SpaceWait::new(admission.large_bytes() / 3 * 2),
            cluster,
            admission,
            volumes,
            suspects,
            orphans,
            _deleting: deleting,
            failed_writes,
            blob_bytes: blob_bytes.clamp(1, protocol::limits::BLOB_BYTES_MAX),
            inline_bytes_max,
            counter: AtomicU64::new(0),
            throttle: Throttle::default(),
            laggards: Laggards::default(),
            hedges: Budget::default(),
            hashing_threads: HashingThreads::new(blob_bytes),
            codes: Mutex::new([(ClassName::Standard, Code { data: 2, parity: 1 })].into()),
        }
    }

    /// Bytes of memory that one blob of a body of `bytes` needs until it is safe.
    pub fn blob_memory(&self, bytes: u64) -> usize {
        let blob = usize::try_from(bytes).unwrap_or(usize::MAX).min(self.blob_bytes);
        self.codes().values().map(|code| blob.saturating_mul(code.total()) / code.data).fold(0, usize::max) + BLOB_OVERHEAD
    }

    fn codes(&self) -> MutexGuard<'_, BTreeMap<ClassName, Code>> {
        self.codes.lock().expect("nothing panics under this lock")
    }

    /// For the blobs that a caller [places](Self::place) for one command.
    pub fn begin_blobs(&self) -> Arc<WrittenBlobs> {
        self.orphans.body()
    }

    /// Most bytes of a blob.
    pub fn blob_bytes(&self) -> usize {
        self.blob_bytes
    }

    /// Memory that one blob of a copy needs: with the piece of the source that it is read from and the shards of that, or with its own.
    fn copy_memory(&self, bytes: usize) -> usize {
        self.blob_memory(bytes as u64).max(3 * bytes)
    }

    /// Read and verify all of `incoming`, and make it safe in volumes of `class`. Each shard carries `home`, by which the audit finds its
    /// record. On success only the commit is left to do. After an error, or if the future is dropped, the blobs written so far are queued
    /// for deletion.
    pub async fn store(&self, home: Home, class: ClassName, incoming: &mut IncomingBody, memory: Memory) -> Result<StoredBody, Error> {
        self.store_body(BodyKind::Object, home, class, incoming, memory).await
    }

    /// The same for a part. Parts are never inline, because the partition reads all part rows of an upload at once.
    pub async fn store_part(&self, home: Home, class: ClassName, incoming: &mut IncomingBody, memory: Memory) -> Result<StoredBody, Error> {
        self.store_body(BodyKind::Part, home, class, incoming, memory).await
    }

    /// A short body goes into its record. A longer one passes the [`stages`], blob by blob.
    async fn store_body(
        &self,
        kind: BodyKind,
        home: Home,
        class: ClassName,
        incoming: &mut IncomingBody,
        memory: Memory,
    ) -> Result<StoredBody, Error> {
        let inline_max = if kind == BodyKind::Object { self.inline_bytes_max as u64 } else { 0 };
        if incoming.remaining() <= inline_max {
            return self.store_inline(incoming, memory).await;
        }
        let is_small_object = kind == BodyKind::Object && incoming.remaining_stored() <= protocol::limits::SMALL_OBJECT_BYTES_MAX;
        if !is_small_object && self.is_wait_crowded(class, incoming.remaining_stored()) {
            Box::pin(self.await_place_in_wait(class, incoming.remaining_stored())).await;
        }
        let mut writer = BodyWriter::new(self, home, class, incoming, memory);
        writer.is_small_object = is_small_object;
        loop {
            writer.await_rate_limit().await?;
            writer.make_room().await?;
            let beginning = writer.read_beginning().await?;
            let blob = writer.read_blob(beginning).await?;
            if writer.has_read_all() {
                return writer.finish(blob).await;
            }
            writer.send(blob).await?;
            // A fast client's bytes are always ready, so without this its upload could keep other tasks from running.
            runtime::task::yield_now().await;
        }
    }

    /// Small objects go into their record, unless the store is full.
    async fn store_inline(&self, incoming: &mut IncomingBody, memory: Memory) -> Result<StoredBody, Error> {
        let size = usize::try_from(incoming.remaining_stored()).map_err(|_| Error::Busy)?;
        let bytes_held = if memory == Memory::Copy { self.copy_memory(size) } else { size + BLOB_OVERHEAD };
        let tenant = incoming.tenant.clone();
        pace(tenant.as_deref(), size, true).await?;
        let admission = self.admission.for_tenant(tenant.clone());
        let admitting = async { admission.write(bytes_held, now() + ADMISSION_MAX).await.ok() };
        let _admitted = admission.unless_stopping(true, admitting).await.ok_or(Error::Busy)?;
        let mut whole = BlobBuffer::default();
        let upload = self.upload(memory, Share::Small, bytes_held, incoming);
        fill(&upload, incoming, &mut whole, size, &mut Pipeline::default()).await?;
        let (bytes, _) = incoming.taken();
        let whole = incoming.end_blob(whole).await.pieces.concat();
        incoming.end().await.map_err(Error::Body)?;
        let digested = incoming.verify().await.map_err(Error::Body)?;
        let mut _turn = Tenant::turn(tenant.as_deref(), "commit", 0).await;
        let mut ready = now();
        let written = self.orphans.body();
        match self.admit_inline(size, ready).await {
            Err(refusal) if refusal.lack_of_space().is_some() => {
                _turn = None;
                Box::pin(self.admit_inline_once_space_returns(refusal, size, bytes_held, &written)).await?;
                ready = now();
            }
            outcome => outcome?,
        }
        let body = Body::Inline(protocol::record::run::Bytes(whole.into()));
        let commit = Commit { deadline: ready + WORK_MAX, written };
        Ok(StoredBody { body, bytes, digested, commit, _turn })
    }

    /// An inline body needs no volume, but on a full store it would take the space that deletions need.
    async fn admit_inline(&self, bytes: usize, begun: Instant) -> Result<(), Error> {
        self.volumes[&ClassName::Standard].admit_inline(bytes, begun + STALL_MAX - TICK).await.map_err(Error::Volumes)
    }

    /// Under a low rate limit a client's blobs shrink, and so do the pauses between them.
    fn paced_blob_bytes(&self, tenant: Option<&Tenant>, memory: Memory) -> u64 {
        let step = tenant.filter(|_| memory == Memory::PerBlob).map_or(usize::MAX, |tenant| tenant.step_bytes(Direction::Write));
        step.max(self.blob_bytes / 4).max(BLOB_BYTES_LEAST) as u64
    }

    /// Bytes of the next blob of a body of which `remaining` are left.
    fn next_size(&self, remaining: u64) -> usize {
        usize::try_from(remaining).unwrap_or(usize::MAX).min(self.blob_bytes)
    }

    /// Track that `bytes` are being filled. If a client sets the pace, waiting requests may call for that memory.
    fn upload(&self, memory: Memory, share: Share, bytes: usize, incoming: &IncomingBody) -> Arc<Upload> {
        let upload = Arc::new(Upload::new(share, bytes, incoming.arrival()));
        if memory == Memory::PerBlob {
            let transfer: Arc<dyn Transfer> = upload.clone();
            self.admission.transfers().enter(Arc::downgrade(&transfer));
        }
        upload
    }

    /// The size of the next blob, and its memory. Never waits for memory while an earlier blob still holds some.
    async fn admit(
        &self,
        admission: &Admission,
        remaining: u64,
        memory: Memory,
        pipeline: &mut Pipeline<'_>,
        first_deadline: Option<Instant>,
    ) -> Result<(usize, AdmittedMemory), Error> {
        let full_bytes = self.next_size(remaining);
        let memory_bytes = self.blob_memory(full_bytes as u64);
        // Wait for this body's own blobs, not for the budget: bodies that hold memory while they wait for more could deadlock.
        while pipeline.is_sending() {
            // A further blob of a body leaves room for the first of another.
            if memory == Memory::PerBlob
                && let Some(admitted) = admission.try_write(memory_bytes, memory_bytes)
            {
                return Ok((full_bytes, admitted));
            }
            pipeline.await_oldest().await?;
        }
        let deadline = admission_deadline(first_deadline);
        let admitting = async {
            if memory == Memory::Copy {
                return Some((full_bytes, admission.copy(self.copy_memory(full_bytes), deadline).await.ok()?));
            }
            if let Some(admitted) = admission.try_write(memory_bytes, 0) {
                return Some((full_bytes, admitted));
            }
            // Memory is short. A smaller blob is admitted sooner, and lets more uploads proceed.
            runtime::probe!("blob-shrunk-under-pressure");
            let size = full_bytes.min((self.blob_bytes / 4).max(BLOB_BYTES_LEAST));
            Some((size, admission.write(self.blob_memory(size as u64), deadline).await.ok()?))
        };
        admission.unless_stopping(first_deadline.is_some(), admitting).await.ok_or(Error::Busy)
    }
}

/// Until when a blob may wait for memory. Only the first of a body has a `first_deadline`.
fn admission_deadline(first_deadline: Option<Instant>) -> Instant {
    first_deadline.unwrap_or_else(|| now() + NEXT_ADMISSION_WAIT)
}

/// Wait until the tenant's rate limit lets `bytes` in.
async fn pace(tenant: Option<&Tenant>, bytes: usize, is_first: bool) -> Result<(), Error> {
    let Some(tenant) = tenant else { return Ok(()) };
    tenant.pace(Direction::Write, bytes, is_first).await.map_err(|_| Error::Busy)
}

/// Read until `blob` has `size` bytes or the body ends. If other requests need the memory first, the blob ends early or the upload fails.
async fn fill(
    upload: &Upload,
    incoming: &mut IncomingBody,
    blob: &mut BlobBuffer,
    size: usize,
    pipeline: &mut Pipeline<'_>,
) -> Result<(), Error> {
    let can_stop = |bytes: usize, blobs: usize| bytes >= BEGINNING_BYTES && blobs < SHORT_BLOBS_MAX;
    upload.set_can_stop(can_stop(blob.bytes(), pipeline.blob_count()));
    while blob.bytes() < size && incoming.remaining() > 0 {
        let next = async {
            runtime::select! {
                appended = incoming.append_to(blob, size) => Some(appended),
                () = upload.asked() => None,
            }
        };
        // Earlier blobs make progress only while the pipeline is polled. `None` means that waiting requests have asked for this memory.
        match pipeline.alongside(next).await? {
            Some(appended) => {
                appended.map_err(Error::Body)?;
                assert!(blob.bytes() <= size, "a blob stays within the memory that was admitted for it");
                upload.set_can_stop(can_stop(blob.bytes(), pipeline.blob_count()));
            }
            None if can_stop(blob.bytes(), pipeline.blob_count()) => return Ok(()),
            None => {
                let message = "The upload was too slow while the gateway was at its memory limit. Please try again.";
                return Err(Error::Body(s3s::S3Error::with_message(s3s::S3ErrorCode::SlowDown, message)));
            }
        }
    }
    Ok(())
}
