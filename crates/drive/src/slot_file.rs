//! A slot's file: an append-only log of records. Synchronous, with one writer at a time. Readers never wait for the writer.
//!
//! After a crash, recovery must tell a torn write, which was never acknowledged and can be dropped, from damage to acknowledged data. So
//! the header and each record carry a *horizon*: the offset up to which the file was synced when they were written.
//!
//! A gateway with an outdated layout must not add shards that a rebuild would miss. So the header holds an *epoch*, and a *fence* seals the
//! slot against appends. The *catalog* maps each blob to its record. A *fill* builds a new file for a slot that is rebuilt or moved.
//!
//! Always holds:
//! - Bytes below `end` never change, except those of deleted shards.
//! - A shard is in the catalog only after its record was synced, unless the file is being filled and so is not served.
//! - No horizon, in a record or in the header, lies beyond what was synced.
//! - A fence or reopening is durable before it is acknowledged.
//! - A shard is accepted only under the slot's own epoch.

mod indexing;
mod remains;
mod resuming;
mod runs;
mod size;
mod space;
mod spans;
mod sweep;
mod upkeep;

pub(crate) use resuming::EarlierShards;
pub(crate) use spans::Reading;
pub use spans::STEP_BYTES_MAX;
pub use sweep::Sweep;
pub(crate) use upkeep::Syncing;

use crate::catalog::Catalog;
use crate::claims::{BatchClaim, SpaceClaims};
use crate::entry::{BlobState, Entry};
use crate::index::Index;
use crate::read_error::ReadErrorPolicy;
use crate::record::{self, Content, Frame, Record, Shard};
use crate::recovery::{self, Damage};
use crate::slot_header::{self, COPY_OFFSETS, HeaderError, RECORDS_START, SlotHeader};
use crate::{Error, Refusal, SECTOR_BYTES};
use bytes::{BufMut, Bytes, BytesMut};
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::limits::{SHARD_BLOCK_BYTES, room_for_rewriting, slot_bytes};
use protocol::{BlobId, Epoch, Scheme};
use runs::Round;
use runtime::disk::{self, Disk, DiskFile, Open};
use runtime::probe::blocking_waypoint;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

/// Shards up to this size are gathered into one write with their neighbours; larger ones are written from where
/// they are.
const GATHERED_BYTES_MAX: usize = 64 << 10;
/// Shards from this size on are written past the page cache. For smaller ones that saves too little to pay for the wait for the device.
const UNCACHED_BYTES_MIN: usize = 384 << 10;
/// Damaged shards of a slot that are remembered: one is enough to have it rebuilt.
const SUSPECTS_MAX: usize = 16;

/// The file of one slot.
pub struct SlotFile {
    disk: Arc<dyn Disk>,
    file: Arc<dyn DiskFile>,
    name: String,
    frame: Frame,
    /// The file size at which it takes no more shards, unless it grows into a large slot.
    limit: u64,
    /// Shared by the slots of a drive.
    claims: Arc<SpaceClaims>,
    /// The size of its drive when it was opened.
    drive_bytes: u64,
    catalog: Catalog,
    /// Held by the writer, never by readers.
    writing: Mutex<()>,
    /// Held while the file is read again because the index is damaged.
    walking: Mutex<()>,
    /// Held for moments, never during I/O.
    state: Mutex<State>,
    /// Dropped after `file`, so that it holds the last reference.
    close: size::DeferredClose,
}

struct State {
    /// Of the file's format.
    version: u32,
    epoch: Epoch,
    sealed: bool,
    /// Of the slot header's newest copy.
    sequence: u64,
    /// Where the next record goes; all before is durable, except from `unsynced_from` on.
    end: u64,
    /// Where the records begin that a fill has written since its last sync.
    unsynced_from: Option<u64>,
    damage: Damage,
    /// Up to `SUSPECTS_MAX` shards that a read found damaged. The error may have been temporary.
    suspects: BTreeSet<BlobId>,
    /// Blobs that other slots have and this one should have. The drive lost a write, or was restored from an old copy.
    lacking: BTreeSet<BlobId>,
    /// These blobs are in neither of the two sets above.
    beyond_repair: remains::BeyondRepair,
    /// The space of a deleted shard could not be reclaimed. The next start tries again.
    holes_missing: bool,
    /// Progress of reclaiming runs of deleted shards.
    round: Round,
    /// Bytes below `end` that take no space, as last measured.
    hole_bytes: u64,
    /// A snapshot of the file system pinned the file at the last look.
    is_pinned: bool,
    /// A failed write may have left bytes behind `end`.
    has_tail: bool,
    /// Another file has taken the slot's name.
    is_replaced: bool,
}

/// What a writer asks for.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Store the shard `bytes` of `blob`, if the slot is open at `epoch`.
    Append { blob: BlobId, epoch: Epoch, header: ShardHeader, bytes: Bytes },
    /// Take no more shards, under this epoch.
    Fence { epoch: Epoch },
    /// Take shards again under this epoch, greater than the present one.
    Reopen { epoch: Epoch },
    /// Delete these blobs. Deletion is permanent, so it needs no epoch.
    Bury { blobs: Vec<BlobId> },
    /// Rewrite the index, so that the next start can skip all records written so far.
    Index,
    /// Reclaim some runs of deleted shards.
    GiveBack,
}

/// The outcome of an [`Operation`]: what was asked for is durable, or nothing was changed.
pub type WriteResult = Result<(), Refusal>;

/// Who verifies the blocks of a read. The record's header is verified either way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verifier {
    /// The drive, by their checksums. Damage is refused, and gets the slot rebuilt.
    Drive,
    /// The caller, by the checksum of the whole blob. After a mismatch it must read again with [`Verifier::Drive`].
    Caller,
}

/// Blocks of a shard as they were read.
#[derive(Clone, Debug)]
pub struct Blocks {
    /// What the writer stored with the shard.
    pub header: ShardHeader,
    /// One for each block that was asked for.
    pub checksums: Vec<u32>,
    /// Those blocks, one after another.
    pub bytes: Bytes,
}

/// What a slot holds, for comparing it with the others of its volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Digest {
    /// The number of shards, without deleted ones.
    pub shards: u64,
    /// Equal for two slots that hold shards of the same blobs.
    pub hash: u64,
    /// Nothing is known to be missing or damaged.
    pub intact: bool,
}

/// A page of a slot's list.
#[derive(Clone, Debug)]
pub struct Page {
    /// The blob and header of each shard.
    pub shards: Vec<(BlobId, ShardHeader)>,
    /// Nothing is known to be missing: only then does an absence count.
    pub intact: bool,
    /// Where the next page goes on, if there may be one.
    pub next: Option<BlobId>,
}

/// A [`Page`] with the bytes of the file that each record takes, in place of its header.
#[derive(Clone, Debug)]
pub struct Positions {
    /// Each blob, and its record's byte offsets in the file.
    pub records: Vec<(BlobId, std::ops::Range<u64>)>,
    /// See [`Page::intact`].
    pub intact: bool,
    /// See [`Page::next`].
    pub next: Option<BlobId>,
}

/// The bytes that one scrub step read, and where the next step continues in this slot.
#[derive(Clone, Copy, Debug)]
pub struct ScrubStep {
    pub bytes: u64,
    pub next: Option<BlobId>,
}

/// Name of a slot's file on its drive.
pub fn file_name(at: SlotAddress) -> String {
    format!("slots/{:016x}-{:08x}-{:02x}.slot", at.volume.0, at.generation.0, at.slot.0)
}

impl SlotFile {
    /// Create an empty slot that is open at `epoch`. File and directory are durable on return. The folder `slots` must exist.
    /// [`Refusal::Invalid`] if `scheme` is invalid or has no such slot.
    pub fn create(disk: &Arc<dyn Disk>, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<SlotFile, Refusal> {
        // Write under a temporary name first, so that a file with the final name always has its headers.
        let file = SlotFile::begin(disk, at, epoch, scheme, false, "new")?;
        file.rename_into_place("new")?;
        Ok(file)
    }

    /// Begin a slot file under its name plus `.suffix`. The headers are durable, the name is not.
    pub(crate) fn begin(
        disk: &Arc<dyn Disk>,
        at: SlotAddress,
        epoch: Epoch,
        scheme: Scheme,
        sealed: bool,
        suffix: &str,
    ) -> Result<SlotFile, Refusal> {
        if !slot_header::is_sound(scheme) || usize::from(at.slot.0) >= scheme.total() {
            return Err(Refusal::Invalid { detail: format!("slot {} of {scheme}", at.slot) });
        }
        let frame = Frame { salt: runtime::entropy::u64(), at, scheme };
        let name = file_name(at);
        let unfinished = format!("{name}.{suffix}");
        // An earlier attempt may have left its file behind.
        match disk.remove(&unfinished) {
            Ok(()) | Err(disk::Error::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let file = disk.open(&unfinished, Open::New)?;
        space::advise_extents(&**disk, &*file)?;
        let version = slot_header::FIRST_VERSION;
        let mut header = SlotHeader { version, sequence: 0, salt: frame.salt, address: at, scheme, epoch, sealed, durable: RECORDS_START };
        slot_header::write(&*file, &header)?;
        // Successive sequence numbers go to alternate copies of the header. Write both, or recovery would take one for damaged.
        header.sequence = 1;
        slot_header::write(&*file, &header)?;
        file.set_len(RECORDS_START)?;
        file.sync()?;
        SlotFile::new(disk, file, name, frame, Catalog::default(), State::of(&header))
    }

    fn new<E: From<disk::Error>>(
        disk: &Arc<dyn Disk>,
        file: Arc<dyn DiskFile>,
        name: String,
        frame: Frame,
        catalog: Catalog,
        state: State,
    ) -> Result<SlotFile, E> {
        // A hidden limit may end long before this file does.
        let drive_bytes = disk.limit().map_or_else(|| disk.space(), |limit| limit.shown_space())?.total;
        let disk = disk.clone();
        let limit = runtime::shrinkable("slot-bytes", slot_bytes(drive_bytes), 4 << 20);
        let writing = Mutex::default();
        let walking = Mutex::default();
        let state = Mutex::new(state);
        let claims = Arc::default();
        let close = size::DeferredClose::default();
        Ok(SlotFile { disk, file, name, frame, limit, claims, drive_bytes, catalog, writing, walking, state, close })
    }

    /// Give a slot that was begun under `suffix` its name, durably. A file that has it is replaced.
    pub(crate) fn rename_into_place(&self, suffix: &str) -> Result<(), Refusal> {
        self.disk.rename(&format!("{}.{suffix}", self.name), &self.name)?;
        blocking_waypoint("drive-slot-renamed");
        self.disk.sync_dir("slots")?;
        Ok(())
    }

    /// [`recover`](Self::recover), treating unreadable ranges as lost.
    pub fn open(disk: &Arc<dyn Disk>, at: SlotAddress) -> Result<SlotFile, Error> {
        SlotFile::recover(disk, at, ReadErrorPolicy::Lost)
    }

    /// Recover the slot file of `at`. [`Error::Refused`] means that the file is damaged or is not this slot. [`Error::NewerFormat`] means
    /// that a newer build wrote it. A disk error may be temporary.
    pub fn recover(disk: &Arc<dyn Disk>, at: SlotAddress, unreadable: ReadErrorPolicy) -> Result<SlotFile, Error> {
        let name = file_name(at);
        let refuse = |detail: String| Err(Error::Refused { drive: disk.label().to_string(), detail: format!("{name}: {detail}") });
        let file = disk.open(&name, Open::Existing)?;
        let headers = match slot_header::read(&*file, unreadable)? {
            Ok(headers) => headers,
            Err(HeaderError::Damaged(reason)) => return refuse(reason),
            Err(HeaderError::NewerFormat(reason)) => {
                return Err(Error::NewerFormat { drive: disk.label().to_string(), detail: format!("{name}: {reason}") });
            }
        };
        let mut header = headers.newest;
        if header.address != at {
            return refuse(format!("it is the file of {:?}", header.address));
        }
        let frame = Frame { salt: header.salt, at, scheme: header.scheme };
        let index = Index::open(disk, &*file, &name, &frame, unreadable)?.map(Arc::new);
        let recovered = match recovery::recover(&*file, &frame, header.durable, index.clone(), unreadable) {
            // The index proved damaged. Nothing was written yet, so start over without it.
            Err(_) if index.is_some_and(|index| index.has_failed()) => recovery::recover(&*file, &frame, header.durable, None, unreadable)?,
            recovered => recovered?,
        };
        if headers.damaged {
            // The lost copy may have been a fence: without it the slot must not take shards.
            runtime::probe!("slot header copy lost");
            tracing::warn!(drive = disk.label(), slot = name, "a copy of the slot's header was damaged; the slot is sealed");
            header.sealed = true;
            // Sync each copy before the next is written, so that a crash cannot tear both.
            for _ in COPY_OFFSETS {
                header.sequence += 1;
                slot_header::write(&*file, &header)?;
                file.sync()?;
            }
        } else if header.durable < recovered.end {
            // What was found is durable now: from here on, nothing of it can be taken for torn.
            header.durable = recovered.end;
            header.sequence += 1;
            slot_header::write(&*file, &header)?;
            file.sync()?;
        }
        if recovered.torn > 0 {
            tracing::info!(drive = disk.label(), slot = name, bytes = recovered.torn, "writes that a crash had torn were dropped");
        }
        for range in &recovered.damage.ranges {
            tracing::error!(drive = disk.label(), slot = name, from = range.from, to = range.to, what = range.what, "slot is damaged");
        }
        let round = Round::after(recovered.deleted.len() as u64);
        let state = State { end: recovered.end, damage: recovered.damage, round, ..State::of(&header) };
        let slot = SlotFile::new::<Error>(disk, file, name, frame, recovered.catalog, state)?;
        // A crash may have come after a tombstone was written and before its hole was punched.
        for entry in &recovered.deleted {
            slot.reclaim(entry);
        }
        slot.measure_holes();
        Ok(slot)
    }

    /// Its volume, generation and index.
    pub fn address(&self) -> SlotAddress {
        self.frame.at
    }

    /// The erasure scheme of its volume.
    pub fn scheme(&self) -> Scheme {
        self.frame.scheme
    }

    /// The slot's epoch, and whether it was fenced at it.
    pub fn fence_state(&self) -> (Epoch, bool) {
        let state = self.state();
        (state.epoch, state.sealed)
    }

    /// Shards, and their bytes without headers.
    pub fn usage(&self) -> (u64, u64) {
        let totals = self.catalog.totals();
        (totals.shards, totals.bytes)
    }

    /// The offset of the next record. Reclaiming space does not lower it.
    pub fn end(&self) -> u64 {
        self.state().end
    }

    /// Whether it is less than half full.
    pub(crate) fn is_roomy(&self) -> bool {
        self.end() < self.present_limit() / 2
    }

    /// What recovery found damaged.
    pub fn damage(&self) -> Damage {
        self.state().damage.clone()
    }

    /// A summary of its content, for comparison with other slots.
    pub(crate) fn digest(&self) -> Digest {
        let totals = self.catalog.totals();
        Digest { shards: totals.shards, hash: totals.digest, intact: !self.may_be_damaged() }
    }

    /// Perform `operations` in order, and return one outcome for each. Consecutive appends share one sync. Blocks until all have ended. All
    /// get [`Refusal::Busy`] if another file has replaced this one.
    pub fn write(&self, operations: Vec<Operation>) -> Vec<WriteResult> {
        let _writing = self.writing.lock().expect("a panic here ends the process");
        if self.state().is_replaced {
            return vec![Err(Refusal::Busy); operations.len()];
        }
        let mut outcomes: Vec<WriteResult> = Vec::with_capacity(operations.len());
        let mut batch = Batch::new(self.end(), self.present_limit());
        for operation in operations {
            // An append's `Ok` is provisional until `flush`. Every other operation flushes first, so that it covers the appends before it:
            // a shard must not appear behind a fence or its own tombstone.
            let outcome = match operation {
                Operation::Append { blob, epoch, header, bytes } => self.admit(&mut batch, outcomes.len(), blob, epoch, header, bytes),
                Operation::Fence { epoch } => {
                    self.flush(&mut batch, &mut outcomes);
                    self.fence(epoch)
                }
                Operation::Reopen { epoch } => {
                    self.flush(&mut batch, &mut outcomes);
                    self.reopen(epoch)
                }
                Operation::Bury { blobs } => {
                    self.flush(&mut batch, &mut outcomes);
                    let deleted = self.delete(&blobs);
                    // Tombstones have moved the end of the file.
                    batch = Batch::new(self.end(), self.present_limit());
                    deleted
                }
                Operation::Index => {
                    self.flush(&mut batch, &mut outcomes);
                    self.write_index()
                }
                Operation::GiveBack => {
                    self.flush(&mut batch, &mut outcomes);
                    self.reclaim_runs()
                }
            };
            outcomes.push(outcome);
        }
        self.flush(&mut batch, &mut outcomes);
        outcomes
    }

    /// Validate an append and add it to the batch. It then shares the batch's outcome.
    fn admit(&self, batch: &mut Batch, position: usize, blob: BlobId, epoch: Epoch, header: ShardHeader, bytes: Bytes) -> WriteResult {
        record::check(self.frame.at.slot, self.frame.scheme, &header, &bytes)?;
        let address = ShardAddress { at: self.frame.at, blob };
        {
            let state = self.state();
            if state.sealed {
                runtime::probe!("append to a sealed slot refused");
                return Err(Refusal::Sealed { slot: state.epoch });
            }
            if epoch != state.epoch {
                runtime::probe!("stale epoch refused");
                return Err(Refusal::StaleEpoch { slot: state.epoch });
            }
        }
        self.enter(batch, position, Shard { address, epoch, header, block_checksums: Vec::new() }, bytes)
    }

    /// Put a shard in the batch, unless it is there already.
    fn enter(&self, batch: &mut Batch, position: usize, shard: Shard, bytes: Bytes) -> WriteResult {
        let Shard { address, epoch, header, .. } = shard;
        let blob = address.blob;
        let conflict = || Refusal::Invalid { detail: format!("{blob:?} is here already with other content") };
        match self.find(&blob)? {
            Some(BlobState::Dead) => {
                runtime::probe!("append of a deleted blob refused");
                return Err(Refusal::Invalid { detail: format!("{blob:?} was deleted") });
            }
            Some(BlobState::Living(entry)) => {
                // A retry. Verify the stored shard before acknowledging: it may have rotted since.
                let stored = self.read(blob, 0, record::block_count(entry.shard_bytes as usize) as u32)?;
                return if stored.header == header { Ok(()) } else { Err(conflict()) };
            }
            None => {}
        }
        // A retry can meet its original in the same batch, before the catalog has it. Both then wait for the one record.
        if let Some(first) = batch.records.iter().find(|queued| queued.shard.address.blob == blob) {
            if first.shard.header != header {
                return Err(conflict());
            }
            batch.waiting.push(position);
            return Ok(());
        }
        let block_checksums = record::block_checksums(&address, &bytes);
        let shard = Shard { address, epoch, header, block_checksums };
        if !batch.is_fill {
            self.claim_space(batch, bytes.len(), shard.header.blob_bytes)?;
        }
        self.prepare_for(batch)?;
        batch.push(&self.frame, shard, bytes)?;
        batch.waiting.push(position);
        Ok(())
    }

    /// Write and sync the batch, enter its shards in the catalog, and set the outcomes of its operations.
    fn flush(&self, next: &mut Batch, outcomes: &mut [WriteResult]) {
        let end = next.end;
        let mut batch = std::mem::replace(next, Batch::new(end, self.present_limit()));
        if batch.records.is_empty() {
            return;
        }
        assert_eq!(batch.start, self.end(), "a batch starts at the end of the file, or it would overwrite durable records");
        batch.finish_gathering(end);
        match self.write_batch(&mut batch) {
            Ok(()) => {
                // Readers find shards through the catalog, so they cannot see one whose write may still fail.
                for queued in &batch.records {
                    self.catalog.insert(queued.shard.address.blob, queued.entry);
                }
                let mut state = self.state();
                state.end = batch.end;
                state.unsynced_from = batch.unsynced_from;
            }
            Err(error) => {
                // The end of the file has not moved, so the next batch starts where this one did.
                *next = Batch::new(batch.start, self.present_limit());
                self.undo(batch.start, &error);
                let refusal = Refusal::of_closing(error);
                for position in batch.waiting {
                    outcomes[position] = Err(refusal.clone());
                }
            }
        }
    }

    fn write_batch(&self, batch: &mut Batch) -> disk::Result<()> {
        let claim = batch.claim.take();
        let space = claim.as_ref().map_or_else(|| self.disk.space(), |claim| Ok(claim.space))?;
        // Even a fill must leave a reserve free: metadata and deletions need space on a full drive too.
        if room_for_rewriting(space.free, space.total) < batch.end - batch.start {
            return Err(disk::Error::Full { drive: self.disk.label().to_string() });
        }
        if let Some(limit) = self.disk.limit() {
            limit.prepare_for_shards(space, batch.end - batch.start)?;
        }
        self.cut_tail()?;
        for Write { offset, bytes, is_uncached } in &batch.writes {
            if *is_uncached { self.file.write_uncached(*offset, bytes)? } else { self.file.write_at(*offset, bytes)? }
        }
        // The file system counts these bytes now. During a long sync other slots would count them twice.
        drop(claim);
        self.trim_preallocation(batch.end, space.free)?;
        blocking_waypoint("drive-shards-written");
        // A fill syncs several pieces at once. That is safe because its file is not served yet.
        if batch.unsynced_from.is_some() { Ok(()) } else { self.file.sync() }
    }

    fn fence(&self, epoch: Epoch) -> WriteResult {
        let (slot, sealed) = self.fence_state();
        if epoch < slot {
            runtime::probe!("stale fence refused");
            return Err(Refusal::StaleEpoch { slot });
        }
        if epoch == slot && sealed {
            return Ok(());
        }
        self.change(epoch, true)
    }

    fn reopen(&self, epoch: Epoch) -> WriteResult {
        let (slot, sealed) = self.fence_state();
        if epoch == slot && !sealed {
            return Ok(());
        }
        if epoch <= slot {
            return Err(Refusal::StaleEpoch { slot });
        }
        self.change(epoch, false)
    }

    /// Make the new fence durable, then apply it in memory.
    fn change(&self, epoch: Epoch, sealed: bool) -> WriteResult {
        assert!(epoch >= self.fence_state().0, "the epoch of a slot never falls: stale requests were refused before");
        // The header calls all records durable, and could reach the drive before them.
        self.sync_filled()?;
        self.cut_tail()?;
        if sealed {
            self.release_preallocation();
        }
        let header = {
            let state = self.state();
            let Frame { salt, at, scheme } = self.frame;
            SlotHeader {
                version: state.version,
                sequence: state.sequence + 1,
                salt,
                address: at,
                scheme,
                epoch,
                sealed,
                durable: state.end,
            }
        };
        let written = match slot_header::write(&*self.file, &header) {
            // The other copy stands, and this one is written over by the next change.
            Err(error @ disk::Error::Full { .. }) => return Err(error.into()),
            written => written.and_then(|()| {
                blocking_waypoint("drive-fence-written");
                self.file.sync()
            }),
        };
        if let Err(error) = written {
            // The drive may now hold either epoch, and a second sync could report success for data that the kernel has dropped.
            self.disk.close(&format!("writing the header of {} failed: {error}", self.name));
            return Err(Refusal::of_closing(error));
        }
        blocking_waypoint("drive-fence-durable");
        let mut state = self.state();
        state.epoch = epoch;
        state.sealed = sealed;
        state.sequence = header.sequence;
        Ok(())
    }

    /// Read and verify blocks `first .. first + count` of a shard. With no blocks, as for an empty shard, only the header is read.
    ///
    /// # Errors
    /// [`Refusal::NotFound`] if the shard is absent or deleted, [`Refusal::Corrupt`] if it is damaged or may have been lost, and
    /// [`Refusal::Invalid`] if it has fewer blocks.
    pub fn read(&self, blob: BlobId, first: u32, count: u32) -> Result<Blocks, Refusal> {
        self.read_for(Verifier::Drive, blob, first, count)
    }

    pub(crate) fn read_for(&self, verifier: Verifier, blob: BlobId, first: u32, count: u32) -> Result<Blocks, Refusal> {
        let read = self.read_blocks(verifier, blob, first, count);
        if let Err(Refusal::Corrupt { .. }) = read {
            match self.find(&blob)? {
                // It was deleted while it was read.
                Some(BlobState::Dead) => return Err(Refusal::NotFound),
                Some(BlobState::Living(_)) => self.suspect(blob),
                None => {}
            }
        }
        read
    }

    fn read_blocks(&self, verifier: Verifier, blob: BlobId, first: u32, count: u32) -> Result<Blocks, Refusal> {
        let entry = match self.find(&blob)? {
            Some(BlobState::Living(entry)) => entry,
            Some(BlobState::Dead) => return Err(Refusal::NotFound),
            // It may have been there: absence can only be claimed by a slot that is whole.
            None if !self.state().is_whole() => {
                return Err(Refusal::Corrupt { detail: format!("{blob:?} is not found, and parts of its slot are damaged") });
            }
            None => return Err(Refusal::NotFound),
        };
        let blocks = record::block_count(entry.shard_bytes as usize) as u32;
        if first.checked_add(count).is_none_or(|end| end > blocks) {
            return Err(Refusal::Invalid { detail: format!("blocks {first} + {count} of a shard of {blocks}") });
        }
        let block_bytes = SHARD_BLOCK_BYTES as u64;
        let from = u64::from(first) * block_bytes;
        let to = (from + u64::from(count) * block_bytes).min(u64::from(entry.shard_bytes)).max(from);
        let header_bytes = entry.header_bytes as usize;
        let (head, bytes) = if first == 0 {
            // The header lies right before: one read for both.
            let mut head = self.read_bytes(entry.offset, header_bytes + to as usize)?;
            let bytes = head.split_off(header_bytes);
            (head, bytes)
        } else {
            let data = entry.offset + u64::from(entry.header_bytes);
            (self.read_bytes(entry.offset, header_bytes)?, self.read_bytes(data + from, (to - from) as usize)?)
        };
        let shard = self.decode_shard(blob, entry.offset, &head)?;
        let checksums = shard.block_checksums[first as usize..(first + count) as usize].to_vec();
        if verifier == Verifier::Drive {
            record::verify_blocks(&shard.address, first, &checksums, &bytes)?;
        }
        Ok(Blocks { header: shard.header, checksums, bytes })
    }

    /// At most `limit` shards after `after`, in order.
    pub fn list(&self, after: Option<BlobId>, limit: usize) -> Result<Page, Refusal> {
        let mut entries = self.page(after, limit)?;
        let next = entries.last().filter(|_| entries.len() == limit).map(|(blob, _)| *blob);
        // Read the headers in the order of the file, to save seeks.
        entries.sort_unstable_by_key(|(_, entry)| entry.offset);
        Ok(Page { next, ..self.read_headers(&entries, Reading::Header)? })
    }

    /// As [`list`](Self::list), from the catalog alone.
    pub(crate) fn positions(&self, after: Option<BlobId>, limit: usize) -> Result<Positions, Refusal> {
        let entries = self.page(after, limit)?;
        let next = entries.last().filter(|_| entries.len() == limit).map(|(blob, _)| *blob);
        Ok(Positions { records: entries.into_iter().map(|(blob, entry)| (blob, entry.record())).collect(), intact: self.is_whole(), next })
    }

    /// See [`Page::intact`].
    pub(crate) fn is_whole(&self) -> bool {
        self.state().is_whole()
    }

    fn read_bytes(&self, offset: u64, bytes: usize) -> Result<Bytes, Refusal> {
        match self.file.read_new(offset, bytes) {
            Ok(read) => Ok(read),
            // These bytes are lost, others may be fine.
            Err(error @ disk::Error::Io { .. }) => Err(Refusal::Corrupt { detail: error.to_string() }),
            Err(error) => Err(error.into()),
        }
    }

    fn decode_shard(&self, blob: BlobId, offset: u64, head: &[u8]) -> Result<Shard, Refusal> {
        match record::decode(head, offset, &self.frame).map(|record| record.content) {
            Some(Content::Shard(shard)) if shard.address.blob == blob => Ok(shard),
            _ => Err(Refusal::Corrupt { detail: format!("the header of {blob:?} at byte {offset} of {}", self.name) }),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl State {
    /// Of a file with this header and no records.
    fn of(header: &SlotHeader) -> State {
        State {
            version: header.version,
            epoch: header.epoch,
            sealed: header.sealed,
            sequence: header.sequence,
            end: RECORDS_START,
            unsynced_from: None,
            damage: Damage::default(),
            suspects: BTreeSet::new(),
            lacking: BTreeSet::new(),
            beyond_repair: remains::BeyondRepair::default(),
            holes_missing: false,
            round: Round::default(),
            hole_bytes: 0,
            is_pinned: false,
            has_tail: false,
            is_replaced: false,
        }
    }

    /// Nothing is known to be missing: only then does an absence count.
    fn is_whole(&self) -> bool {
        self.damage.count == 0 && self.lacking.is_empty()
    }
}

/// Shards that one sync will serve, laid out one after another from `start`.
struct Batch {
    start: u64,
    end: u64,
    /// Bytes that the file may have.
    limit: u64,
    /// Its shards are rebuilt or rewritten. Unlike those of clients, they may use the drive's margin.
    is_fill: bool,
    /// The space that the shards of clients have claimed.
    claim: Option<BatchClaim>,
    /// Set for a piece of a fill that gets no sync of its own: the end of the file at its last sync.
    unsynced_from: Option<u64>,
    records: Vec<BatchedShard>,
    /// Positions of the operations whose outcome is the batch's.
    waiting: Vec<usize>,
    /// In order and without holes.
    writes: Vec<Write>,
    /// Bytes that follow the last of `writes`: headers, small shards, padding.
    gathered: BytesMut,
}

struct Write {
    offset: u64,
    bytes: Bytes,
    is_uncached: bool,
}

struct BatchedShard {
    shard: Shard,
    entry: Entry,
}

impl Batch {
    fn new(start: u64, limit: u64) -> Batch {
        Batch {
            start,
            end: start,
            limit,
            is_fill: false,
            claim: None,
            unsynced_from: None,
            records: Vec::new(),
            waiting: Vec::new(),
            writes: Vec::new(),
            gathered: BytesMut::new(),
        }
    }

    /// Lay out the record of `shard` at the end of the batch. [`Refusal::Full`] if the file would exceed its limit.
    fn push(&mut self, frame: &Frame, shard: Shard, bytes: Bytes) -> Result<(), Refusal> {
        assert_eq!(bytes.len(), shard.bytes(), "`record::check` compared the shard with its header");
        // The horizon excludes the batch's own records: until their sync they may reach the drive in any order.
        let record = Record { offset: self.end, durable: self.unsynced_from.unwrap_or(self.start), content: Content::Shard(shard) };
        let end = self.end + record.total_bytes();
        if end > self.limit {
            return Err(Refusal::Full);
        }
        self.gathered.extend_from_slice(&record.encode(frame));
        let padding_bytes = bytes.len().next_multiple_of(SECTOR_BYTES) - bytes.len();
        // A piece without a sync goes past the cache, so that it takes the drive's time now and not in one long sync.
        let gathered_bytes_max = if self.unsynced_from.is_some() { UNCACHED_BYTES_MIN } else { GATHERED_BYTES_MAX };
        if bytes.len() <= gathered_bytes_max {
            self.gathered.extend_from_slice(&bytes);
        } else {
            let offset = record.offset + record.header_bytes() as u64;
            self.finish_gathering(offset);
            self.writes.push(Write { offset, is_uncached: bytes.len() >= UNCACHED_BYTES_MIN, bytes });
        }
        self.gathered.put_bytes(0, padding_bytes);
        let entry = recovery::entry(&record);
        let Content::Shard(shard) = record.content else { unreachable!("made above") };
        self.records.push(BatchedShard { shard, entry });
        self.end = end;
        Ok(())
    }

    /// What was gathered becomes a write that ends at `end`.
    fn finish_gathering(&mut self, end: u64) {
        if !self.gathered.is_empty() {
            let bytes = self.gathered.split().freeze();
            let is_uncached = self.unsynced_from.is_some() && bytes.len() >= UNCACHED_BYTES_MIN;
            self.writes.push(Write { offset: end - bytes.len() as u64, bytes, is_uncached });
        }
    }
}
