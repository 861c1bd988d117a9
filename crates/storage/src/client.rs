//! The client of storage nodes: appends, reads and deletes shards, and creates, fences and lists the slots that hold them.
//!
//! A call names its slot twice: the *place* is the node and drive to ask, and the *address* is the volume, generation and index. The client
//! does not retry, since only its caller knows whether another slot or volume would serve. After [`Error::Unknown`] a call may have taken
//! effect, or may yet do so.
//!
//! Always holds: bytes that it returns were verified on this node, against checksums that cover their address. Only
//! [`Client::leaving_verification`] and [`Client::read_unverified_batch`] go without that promise.

use crate::messages::{
    self, Append, CreateSlot, Delete, Digest, Fence, HeaderQuery, ListedShard, Page, Positions, PresenceQuery, PresenceReply, Read,
    ReadReply, Reopen, SlotQuery,
};
use crate::{DriveStatus, Error};
use bytes::Bytes;
use futures::future::join_all;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, DeletionToken, Epoch, NodeId, Scheme, SlotIndex, SlotPlace, Volume};
use runtime::rpc::flow::Target;
use runtime::rpc::{Class, Method, ReceivedReply, Rpc};
use runtime::time::{Instant, now};
use serde::Serialize;
use std::time::Duration;

/// Most shards that a slot can hold: each takes a header of a sector at least. A longer slot holds fewer.
const LISTED_MAX: usize = (protocol::limits::SLOT_BYTES_MAX / 512) as usize;
/// The longest that a patient client waits for a drive that works.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(120);

/// Talks to slots; cheap to clone.
#[derive(Clone)]
pub struct Client {
    rpc: Rpc,
    append: Method,
    read: Method,
    verifies: bool,
    is_patient: bool,
}

/// Blocks of one shard, each verified against its checksum on this node unless the client leaves that to its caller.
#[derive(Clone, Debug)]
pub struct Blocks {
    /// What the writer stored with the shard.
    pub header: ShardHeader,
    /// The blocks asked for, one after another.
    pub bytes: Bytes,
}

/// What a fenced slot holds.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct List {
    /// Its shards, without deleted ones.
    pub shards: Vec<ListedShard>,
    /// False if the slot is damaged. Then a shard that is not listed may still have been stored.
    pub intact: bool,
}

impl Client {
    /// A client for foreground requests, which verifies what it reads and gives up at the deadline.
    pub fn new(rpc: Rpc) -> Client {
        Client { rpc, append: messages::APPEND, read: messages::READ, verifies: true, is_patient: false }
    }

    /// What carries the calls, and knows which targets are [stalled](runtime::rpc::flow).
    pub fn rpc(&self) -> &Rpc {
        &self.rpc
    }

    /// A client whose appends and reads do not count as foreground load in a [`Pace`](crate::Pace). The caller paces them. Needs level 5.
    pub fn in_background(&self) -> Client {
        Client { append: messages::BACKGROUND_APPEND, read: messages::BACKGROUND_READ, ..self.clone() }
    }

    /// A client whose reads **may return damaged blocks**. The caller must compare the whole blob with its record's checksum. After a
    /// mismatch it must read again with an ordinary client, so that the drive notices the damage.
    pub fn leaving_verification(&self) -> Client {
        Client { verifies: false, ..self.clone() }
    }

    /// A client for work that gains nothing from starting again. The time until a call's deadline only limits how long its drive or
    /// connection may stand still. While they work, the call may take two minutes.
    pub fn patient(&self) -> Client {
        Client { is_patient: true, ..self.clone() }
    }

    /// Create the slot, file and directory durable. Idempotent for the same epoch and scheme.
    #[runtime::boxed]
    pub async fn create_slot(
        &self,
        place: SlotPlace,
        at: SlotAddress,
        epoch: Epoch,
        scheme: Scheme,
        deadline: Instant,
    ) -> Result<(), Error> {
        let message = CreateSlot { drive: place.drive, at, scheme };
        let reply = self.call(place, Class::Control, messages::CREATE_SLOT, epoch, &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// As [`create_slot`](Self::create_slot), but also on a full drive that still has [room for small objects](protocol::limits::takes_slots).
    /// [`Error::Invalid`] from a node of release 0.4.0 or older.
    #[runtime::boxed]
    pub async fn create_slot_in_margin(
        &self,
        place: SlotPlace,
        at: SlotAddress,
        epoch: Epoch,
        scheme: Scheme,
        deadline: Instant,
    ) -> Result<(), Error> {
        let message = CreateSlot { drive: place.drive, at, scheme };
        let reply = self.call(place, Class::Control, messages::CREATE_SLOT_IN_MARGIN, epoch, &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// Append one shard under `epoch`; returns when its bytes are durable. Appending the same shard again succeeds.
    ///
    /// # Errors
    /// - [`Error::StaleEpoch`], [`Error::Sealed`]: the slot is not open at `epoch`.
    /// - [`Error::Full`], [`Error::Busy`], [`Error::NotReady`], [`Error::Drive`], [`Error::Unreachable`]: try another volume.
    /// - [`Error::Invalid`]: `bytes` do not match `header`, or the blob was deleted, or is there with other content.
    /// - [`Error::Unknown`]: the shard may be stored, but must not be counted as durable.
    #[runtime::boxed]
    pub async fn append(
        &self,
        place: SlotPlace,
        shard: ShardAddress,
        epoch: Epoch,
        header: ShardHeader,
        bytes: Bytes,
        deadline: Instant,
    ) -> Result<(), Error> {
        let message = Append { drive: place.drive, shard, header };
        let reply = self.call(place, Class::Bulk, self.append, epoch, &message, vec![bytes], deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// Read blocks `first .. first + count` of a shard, under any epoch. Verified on the drive's node, and again after a network.
    ///
    /// A block has up to [`SHARD_BLOCK_BYTES`]. Fails with [`Error::NotFound`] if the slot or shard is absent, [`Error::Corrupt`] if it is
    /// damaged, and [`Error::Invalid`] if it has fewer blocks.
    #[runtime::boxed]
    pub async fn read(&self, place: SlotPlace, shard: ShardAddress, first: u32, count: u32, deadline: Instant) -> Result<Blocks, Error> {
        self.read_by(self.read, false, place, shard, first, count, deadline).await.map(|(blocks, _)| blocks)
    }

    /// [`Client::read`], with the time for which the drive's thread was [blocked on I/O](runtime::disk::blocked_during). That is `None`
    /// from an older build.
    #[runtime::boxed]
    pub async fn read_timed(
        &self,
        place: SlotPlace,
        shard: ShardAddress,
        first: u32,
        count: u32,
        deadline: Instant,
    ) -> Result<(Blocks, Option<Duration>), Error> {
        self.read_by(self.read, true, place, shard, first, count, deadline).await
    }

    /// [`Client::read`] for background work. The serving node paces it.
    #[runtime::boxed]
    pub async fn read_to_repair(
        &self,
        place: SlotPlace,
        shard: ShardAddress,
        first: u32,
        count: u32,
        deadline: Instant,
    ) -> Result<Blocks, Error> {
        self.read_by(messages::READ_TO_REPAIR, false, place, shard, first, count, deadline).await.map(|(blocks, _)| blocks)
    }

    async fn read_by(
        &self,
        method: Method,
        wants_time: bool,
        place: SlotPlace,
        shard: ShardAddress,
        first: u32,
        count: u32,
        deadline: Instant,
    ) -> Result<(Blocks, Option<Duration>), Error> {
        let message = Read { drive: place.drive, shard, first, count };
        // Flags travel in the body, so that the message keeps the encoding that older builds know.
        let body = match (self.verifies, wants_time) {
            (true, false) => Vec::new(),
            (true, true) => vec![Bytes::from_static(&[messages::WANTS_TIME])],
            (false, false) => vec![Bytes::from_static(&[messages::CALLER_VERIFIES])],
            (false, true) => vec![Bytes::from_static(&[messages::CALLER_VERIFIES | messages::WANTS_TIME])],
        };
        let reply = self.call(place, Class::Bulk, method, Epoch(0), &message, body, deadline).await?;
        let (ReadReply { header, checksums }, blocked) = messages::decode_read_reply(&reply.meta, wants_time)?;
        if checksums.len() != count as usize || reply.body.len() > count as usize * SHARD_BLOCK_BYTES {
            return Err(Error::Corrupt { detail: format!("{} blocks came, {count} were asked for", checksums.len()) });
        }
        // A local read crosses no network: it returns the very memory that the drive has just verified.
        if self.verifies && place.node != self.rpc.node() {
            drive::verify_blocks(&shard, first, &checksums, &reply.body)?;
        }
        Ok((Blocks { header, bytes: reply.body }, blocked))
    }

    /// The whole shards of at most [`messages::SOUGHT_MAX`] blobs, up to [`messages::BATCH_BYTES_MAX`], for a fill. Needs level 10.
    ///
    /// They **may be damaged**: the caller must compare each with its writer's checksum. Any may be left out, which says nothing about it.
    #[runtime::boxed]
    pub async fn read_unverified_batch(
        &self,
        place: SlotPlace,
        at: SlotAddress,
        blobs: Vec<BlobId>,
        deadline: Instant,
    ) -> Result<Vec<(BlobId, Bytes)>, Error> {
        let meta = messages::encode(&messages::BatchQuery { drive: place.drive, at, blobs });
        let call = self.rpc.call_in_parts(place.node, Class::Bulk, messages::READ_BATCH, 0, meta, Vec::new(), self.call_deadline(deadline));
        let reply = if self.is_patient { self.unless_stalled(place, Class::Bulk, deadline, call).await? } else { call.await? };
        messages::decode_batch(reply)
    }

    /// Seal the slot durably at `epoch`, and return its list. No append succeeds afterwards until it is reopened. All pages share
    /// `deadline`. [`Error::StaleEpoch`] if the slot is at a later epoch.
    #[runtime::boxed]
    pub async fn fence(&self, place: SlotPlace, at: SlotAddress, epoch: Epoch, deadline: Instant) -> Result<List, Error> {
        let mut list = List { shards: Vec::new(), intact: true };
        let mut after: Option<BlobId> = None;
        loop {
            let Page { shards, intact, next } = self.fence_page(place, at, epoch, after, deadline).await?;
            list.intact &= intact;
            list.shards.extend(shards);
            if next.is_none() {
                return Ok(list);
            }
            // A faulty peer must not keep this loop running, or grow the list without limit.
            if next <= after || list.shards.len() > LISTED_MAX {
                return Err(Error::Invalid { detail: "the pages of a slot's list do not go on".to_string() });
            }
            after = next;
        }
    }

    /// [`Client::fence`] with the page of the list that begins after `after`.
    #[runtime::boxed]
    pub async fn fence_page(
        &self,
        place: SlotPlace,
        at: SlotAddress,
        epoch: Epoch,
        after: Option<BlobId>,
        deadline: Instant,
    ) -> Result<Page, Error> {
        let message = Fence { drive: place.drive, at, after };
        let reply = self.call(place, Class::Control, messages::FENCE, epoch, &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// As [`Client::fence_page`], but the slot reads only its catalog.
    #[runtime::boxed]
    pub async fn positions(
        &self,
        place: SlotPlace,
        at: SlotAddress,
        epoch: Epoch,
        after: Option<BlobId>,
        deadline: Instant,
    ) -> Result<Positions, Error> {
        let message = Fence { drive: place.drive, at, after };
        let reply = self.call(place, Class::Control, messages::POSITIONS, epoch, &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// The list entries of at most [`messages::SOUGHT_MAX`] blobs, from a slot that is fenced at `epoch`. With `prefetch`, its node reads
    /// their shards into its cache.
    #[runtime::boxed]
    pub async fn headers(
        &self,
        place: SlotPlace,
        at: SlotAddress,
        epoch: Epoch,
        blobs: Vec<BlobId>,
        prefetch: bool,
        deadline: Instant,
    ) -> Result<Page, Error> {
        let message = HeaderQuery { drive: place.drive, at, blobs, prefetch };
        let reply = self.call(place, Class::Control, messages::HEADERS, epoch, &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// Delete at most [`messages::DELETED_MAX`] blobs permanently, whether or not the slot has their shards. Durable on return.
    #[runtime::boxed]
    pub async fn delete(&self, place: SlotPlace, at: SlotAddress, blobs: Vec<BlobId>, deadline: Instant) -> Result<(), Error> {
        let message = Delete { drive: place.drive, at, blobs };
        let reply = self.call(place, Class::Control, messages::DELETE, Epoch(0), &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// A summary of the slot's content.
    #[runtime::boxed]
    pub async fn digest(&self, place: SlotPlace, at: SlotAddress, deadline: Instant) -> Result<Digest, Error> {
        let message = SlotQuery { drive: place.drive, at, after: None };
        let reply = self.call(place, Class::Control, messages::DIGEST, Epoch(0), &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// About the bytes that a copy of the slot takes: its live shards with their headers.
    #[runtime::boxed]
    pub async fn size(&self, place: SlotPlace, at: SlotAddress, deadline: Instant) -> Result<u64, Error> {
        let message = SlotQuery { drive: place.drive, at, after: None };
        let reply = self.call(place, Class::Control, messages::SIZE, Epoch(0), &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// Blobs after `after` of which the slot has shards, in order; [`IDS_PAGE_MAX`](drive::IDS_PAGE_MAX) at most, and fewer only at the
    /// end.
    #[runtime::boxed]
    pub async fn ids(&self, place: SlotPlace, at: SlotAddress, after: Option<BlobId>, deadline: Instant) -> Result<Vec<BlobId>, Error> {
        let message = SlotQuery { drive: place.drive, at, after };
        let reply = self.call(place, Class::Control, messages::IDS, Epoch(0), &message, Vec::new(), deadline).await?;
        let ids: Vec<BlobId> = messages::decode_reply(&reply.meta)?;
        // Callers continue after the last id. A page that does not advance in order would make them loop or skip blobs.
        let advances = ids.first().copied() > after || ids.is_empty();
        let is_sorted = ids.is_sorted_by(|one, next| one < next);
        if !advances || !is_sorted || ids.len() > drive::IDS_PAGE_MAX {
            return Err(Error::Invalid { detail: "the pages of a slot's blobs do not go on".to_string() });
        }
        Ok(ids)
    }

    /// Ask which of at most [`messages::SOUGHT_MAX`] blobs the slot has. `must_be` says that they are referenced and that other slots have
    /// them, so the slot needs a rebuild if it lacks one.
    #[runtime::boxed]
    pub async fn held(
        &self,
        place: SlotPlace,
        at: SlotAddress,
        blobs: Vec<BlobId>,
        must_be: bool,
        deadline: Instant,
    ) -> Result<PresenceReply, Error> {
        let message = PresenceQuery { drive: place.drive, at, blobs, must_be };
        let reply = self.call(place, Class::Control, messages::HELD, Epoch(0), &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// [`Client::delete`] on all slots of `volume`, for any number of blobs. The timeout applies to each message. If a slot fails, the
    /// others are still tried and one error is returned. A blob left on only some slots would hold up a rebuild.
    #[runtime::boxed]
    pub async fn delete_everywhere(
        &self,
        _token: DeletionToken,
        volume: &Volume,
        blobs: &[BlobId],
        wait: Duration,
    ) -> Result<(), (SlotIndex, Error)> {
        let slots = volume.slots.iter().zip(0..).map(async |(place, slot)| {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
            for blobs in blobs.chunks(runtime::shrinkable("tombstone-batch", messages::DELETED_MAX, 3)) {
                self.delete(*place, at, blobs.to_vec(), now() + wait).await.map_err(|error| (at.slot, error))?;
            }
            Ok(())
        });
        join_all(slots).await.into_iter().collect()
    }

    /// Let the slot take shards again under `epoch` (greater than its present one). Used when a volume reopens.
    #[runtime::boxed]
    pub async fn reopen(&self, place: SlotPlace, at: SlotAddress, epoch: Epoch, deadline: Instant) -> Result<(), Error> {
        let message = Reopen { drive: place.drive, at };
        let reply = self.call(place, Class::Control, messages::REOPEN, epoch, &message, Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// A page of a drive's readable slots after `after`; empty at the end. [`Error::NotReady`] until the drive has read them all.
    #[runtime::boxed]
    pub async fn slots(
        &self,
        place: SlotPlace,
        after: Option<SlotAddress>,
        deadline: Instant,
    ) -> Result<Vec<messages::SlotSummary>, Error> {
        let reply = self.call(place, Class::Control, messages::SLOTS, Epoch(0), &(place.drive, after), Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    /// All drives of a node.
    #[runtime::boxed]
    pub async fn status(&self, node: NodeId, deadline: Instant) -> Result<Vec<DriveStatus>, Error> {
        let reply = self.rpc.call(node, Class::Control, messages::STATUS, 0, messages::encode(&()), Vec::new(), deadline).await?;
        messages::decode_reply(&reply.meta)
    }

    #[allow(clippy::too_many_arguments)] // They are the fields of a request.
    async fn call<T: Serialize>(
        &self,
        place: SlotPlace,
        class: Class,
        method: Method,
        epoch: Epoch,
        message: &T,
        body: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<ReceivedReply, Error> {
        let call = self.rpc.call(place.node, class, method, epoch.0, messages::encode(message), body, self.call_deadline(deadline));
        if !self.is_patient {
            return Ok(call.await?);
        }
        // Boxed, so that the calls of other clients stay small.
        Box::pin(self.unless_stalled(place, class, deadline, call)).await
    }

    fn call_deadline(&self, deadline: Instant) -> Instant {
        if self.is_patient { deadline.max(now() + PATIENT_TIMEOUT) } else { deadline }
    }

    /// Await the call of a patient client. It fails if the drive stands still for as long as is left until `deadline`.
    async fn unless_stalled<R>(
        &self,
        SlotPlace { node, drive }: SlotPlace,
        class: Class,
        deadline: Instant,
        call: impl Future<Output = Result<R, runtime::rpc::Error>>,
    ) -> Result<R, Error> {
        let limit = deadline.saturating_duration_since(now());
        let reply = self.rpc.unless_stalled(Target::drive(node, class, drive), limit, call).await;
        Ok(reply.ok_or_else(|| Error::Unknown { detail: format!("drive {drive} of node {node} stood still for {limit:.0?}") })??)
    }
}
