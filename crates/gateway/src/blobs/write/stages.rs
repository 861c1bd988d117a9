//! The stages through which each blob of a body passes: await the rate limit, make room, read its beginning, read the rest, send.
//!
//! Always holds: earlier blobs go on being sent while a stage waits, and a failure of one of them ends the wait. The last blob is sent only
//! after the length and signatures of the body were verified. No body is returned for a commit before its digests were.

use super::pipeline::Pipeline;
use super::shards::Shards;
use super::{BEGINNING_BYTES, Error, Memory, StoredBody, WritePath, admission_deadline, fill, pace};
use crate::blobs::orphans::{Commit, WrittenBlobs};
use crate::blobs::throttle::Ticket;
use crate::blobs::volumes::Destination;
use crate::body::buffer::{BlobBuffer, BlobBytes};
use crate::body::incoming::IncomingBody;
use crate::memory::admission::{Admission, AdmittedMemory};
use crate::memory::share::Share;
use crate::memory::transfers::Upload;
use crate::tenants::tenant::Tenant;
use protocol::{Body, ClassName, Home};
use runtime::probe::waypoint;
use runtime::rpc::flow::{ADMISSION_MAX, COMMIT_RESERVE, TICK, WORK_MAX};
use runtime::time::{Instant, now, since, timeout};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// One body on its way into blobs. If it is dropped before its end, the blobs that it has written go to the orphan queue.
pub(super) struct BodyWriter<'a> {
    path: &'a WritePath,
    home: Home,
    to: Destination<'a>,
    incoming: &'a mut IncomingBody,
    memory: Memory,
    admission: Admission,
    tenant: Option<Arc<Tenant>>,
    pipeline: Pipeline<'a>,
    written: Arc<WrittenBlobs>,
    blob_bytes_max: u64,
    /// What the tenant's rate limit has let in, and no blob has taken yet. A blob may turn out shorter than what was paid for.
    paid_bytes: usize,
    /// By when the first blob must be admitted. `None` for later ones.
    first_deadline: Option<Instant>,
    /// The body is a whole object that may use the [margin](protocol::limits::takes_slots) of a full store.
    pub is_small_object: bool,
}

/// The first bytes of a blob, and their memory. Empty if the blob needs no beginning.
#[derive(Default)]
pub(super) struct Beginning {
    admitted: Option<AdmittedMemory>,
    buffer: BlobBuffer,
}

/// A blob that is read whole, and its memory.
pub(super) struct FilledBlob<'a> {
    backlog: Ticket<'a>,
    upload: Arc<Upload>,
    admitted: AdmittedMemory,
    blob: BlobBytes,
}

impl<'a> BodyWriter<'a> {
    pub(super) fn new(path: &'a WritePath, home: Home, class: ClassName, incoming: &'a mut IncomingBody, memory: Memory) -> BodyWriter<'a> {
        incoming.offload_hashing(&path.hashing_threads);
        let written = path.orphans.body();
        let to = Destination { volumes: &path.volumes[&class], limits: None };
        let tenant = incoming.tenant.clone();
        let admission = path.admission.for_tenant(tenant.clone());
        let blob_bytes_max = path.paced_blob_bytes(tenant.as_deref(), memory);
        let pipeline = Pipeline::default();
        BodyWriter {
            path,
            home,
            to,
            incoming,
            memory,
            admission,
            tenant,
            pipeline,
            written,
            blob_bytes_max,
            paid_bytes: 0,
            first_deadline: None,
            is_small_object: false,
        }
    }

    /// Wait until the tenant's rate limit lets the next blob in.
    pub(super) async fn await_rate_limit(&mut self) -> Result<(), Error> {
        let due_bytes = self.path.next_size(self.incoming.remaining_stored().min(self.blob_bytes_max)).saturating_sub(self.paid_bytes);
        self.pipeline.alongside(pace(self.tenant.as_deref(), due_bytes, self.incoming.taken().0 == 0)).await??;
        self.paid_bytes += due_bytes;
        Ok(())
    }

    /// Wait until the earlier blobs of this body leave room for another.
    pub(super) async fn make_room(&mut self) -> Result<(), Error> {
        let (throttle, bytes) = (&self.path.throttle, self.path.next_size(self.incoming.remaining_stored()));
        self.first_deadline = (self.pipeline.blob_count() == 0).then(|| now() + ADMISSION_MAX);
        self.pipeline.make_room(|| throttle.has_room(bytes)).await
    }

    /// Read the first [`BEGINNING_BYTES`] of a large blob, so that a client that sends nothing holds little memory.
    pub(super) async fn read_beginning(&mut self) -> Result<Beginning, Error> {
        let path = self.path;
        let is_needed = self.memory == Memory::PerBlob
            && path.admission.has_beginnings()
            && path.next_size(self.incoming.remaining_stored()) > BEGINNING_BYTES
            // New requests hold their beginnings while they wait for this one.
            && (self.first_deadline.is_some() || !path.throttle.is_crowded());
        if !is_needed {
            return Ok(Beginning::default());
        }
        let cost = path.blob_memory(BEGINNING_BYTES as u64);
        let begun = async { self.admission.begin(cost, admission_deadline(self.first_deadline)).await.ok() };
        let begun = self.admission.unless_stopping(self.first_deadline.is_some(), begun);
        let admitted = self.pipeline.alongside(begun).await?.ok_or(Error::Busy)?;
        let clients_turn = now();
        let upload = path.upload(self.memory, Share::Beginnings, cost, self.incoming);
        let mut buffer = BlobBuffer::default();
        if let Err(error) = fill(&upload, self.incoming, &mut buffer, BEGINNING_BYTES, &mut self.pipeline).await {
            // Before `upload`, which counts the memory as owed to waiting requests.
            drop(admitted);
            return Err(error);
        }
        self.first_deadline = self.first_deadline.map(|deadline| deadline + since(clients_turn));
        Ok(Beginning { admitted: Some(admitted), buffer })
    }

    /// Join the backlog, get the memory of the whole blob, and read the rest of it. It ends early if other requests need that memory.
    pub(super) async fn read_blob(&mut self, beginning: Beginning) -> Result<FilledBlob<'a>, Error> {
        let (path, mut buffer) = (self.path, beginning.buffer);
        let wanted = self.blob_bytes_max.min(buffer.bytes() as u64 + self.incoming.remaining_stored());
        let backlog = match self.first_deadline.filter(|_| !self.admission.is_favoured()) {
            Some(deadline) => {
                self.admission.unless_stopping(true, path.throttle.admit(path.next_size(wanted), deadline)).await.ok_or(Error::Busy)?
            }
            None => path.throttle.admit_at_once(path.next_size(wanted)),
        };
        let (size, mut admitted) = path.admit(&self.admission, wanted, self.memory, &mut self.pipeline, self.first_deadline).await?;
        let size = self.incoming.blob_size(buffer.bytes(), size);
        drop(beginning.admitted);
        let cost = path.blob_memory(size as u64);
        let upload = path.upload(self.memory, path.admission.share(cost), cost, self.incoming);
        let (filled, backlog) = {
            let mut filling = pin!(fill(&upload, self.incoming, &mut buffer, size, &mut self.pipeline));
            match timeout(TICK, &mut filling).await {
                Ok(filled) => (filled, backlog),
                // A slow client is no load on the cluster, and must not keep others out.
                Err(_) => {
                    drop(backlog);
                    (filling.await, path.throttle.admit_at_once(size))
                }
            }
        };
        if let Err(error) = filled {
            drop(admitted);
            return Err(error);
        }
        let mut blob = self.pipeline.alongside(self.incoming.end_blob(buffer)).await?;
        blob.is_of_small_object = self.is_small_object;
        self.paid_bytes = self.paid_bytes.saturating_sub(blob.bytes);
        if blob.bytes < size {
            runtime::probe!("blob-ended-early");
            admitted.shrink_to(path.blob_memory(blob.bytes as u64));
        }
        upload.filled(path.blob_memory(blob.bytes as u64));
        Ok(FilledBlob { backlog, upload, admitted, blob })
    }

    pub(super) fn has_read_all(&self) -> bool {
        self.incoming.remaining() == 0
    }

    /// Begin to store a blob, once the tenant has its turn. Returns when the client's patience began to count.
    pub(super) async fn send(&mut self, filled: FilledBlob<'a>) -> Result<Instant, Error> {
        let ready = now();
        if self.pipeline.is_sending() {
            self.pipeline.alongside(waypoint("gateway-between-blobs")).await?;
        }
        let turn = self.pipeline.alongside(Tenant::turn(self.tenant.as_deref(), "write", filled.blob.bytes)).await?;
        let ready = ready + turn.as_ref().map_or(Duration::ZERO, |turn| turn.waited);
        let FilledBlob { backlog, upload, admitted, blob } = filled;
        let BodyWriter { path, home, to, .. } = *self;
        let written = self.written.clone();
        let body_bytes = self.incoming.taken().1 + self.incoming.remaining_stored();
        let mut shards = Shards::new(blob);
        self.pipeline.send(async move {
            let _held_until_safe = (admitted, upload);
            let placed = path.place_shards(home, to, &mut shards, ready + WORK_MAX - COMMIT_RESERVE, &written).await;
            // A blob that waits for space is no load on the drives, and must not keep out smaller objects that still fit.
            drop((turn, backlog));
            match placed {
                Err(refusal) if refusal.lack_of_space().is_some() => {
                    Box::pin(path.place_once_space_returns(refusal, (home, to), &mut shards, body_bytes, &written)).await
                }
                placed => placed,
            }
        });
        Ok(ready)
    }

    /// Verify the body, send its `last` blob, and wait until all blobs are safe.
    pub(super) async fn finish(mut self, last: FilledBlob<'a>) -> Result<StoredBody, Error> {
        self.pipeline.alongside(self.incoming.end()).await?.map_err(Error::Body)?;
        let (ready, digested);
        if self.incoming.is_hashed_elsewhere() {
            ready = self.send(last).await?;
            // While the drives work, other bodies may come to be hashed with this one.
            while self.pipeline.is_sending() && self.incoming.is_hashed_in_crowd() {
                self.pipeline.await_oldest().await?;
            }
            digested = self.pipeline.alongside(self.incoming.verify()).await?.map_err(Error::Body)?;
        } else {
            digested = self.incoming.verify().await.map_err(Error::Body)?;
            ready = self.send(last).await?;
        }
        let safe = self.pipeline.finish().await?;
        let safe_bytes: u64 = safe.iter().map(|blob| u64::from(blob.bytes)).sum();
        let (bytes, stored_bytes) = self.incoming.taken();
        assert_eq!(safe_bytes, stored_bytes, "every byte taken from the body went into exactly one durable blob");
        // A wait for space may have taken longer than a write otherwise has.
        let deadline = (ready + WORK_MAX).max(now() + COMMIT_RESERVE);
        let commit = Commit { deadline, written: self.written };
        Ok(StoredBody { body: Body::Blobs(safe), bytes, digested, commit, _turn: None })
    }
}
