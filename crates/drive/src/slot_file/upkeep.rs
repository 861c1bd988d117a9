//! Maintenance of a slot file: filling it with rebuilt shards, keeping track of damage, and deleting.

use super::{Batch, SUSPECTS_MAX, SlotFile, WriteResult, runs, size};
use crate::Refusal;
use crate::entry::{BlobState, Entry};
use crate::record::{self, Content, Record, Shard, TOMBSTONES_MAX};
use crate::slot_header::TOMBSTONES_VERSION;
use bytes::Bytes;
use protocol::BlobId;
use protocol::layout::{ShardAddress, ShardHeader};
use protocol::limits::left_by_rebuilding;
use runtime::probe::blocking_waypoint;
use std::collections::{BTreeMap, BTreeSet};

/// Shards that are compared with another file's at a time.
const LACKING_AT_ONCE: usize = 4096;
/// Entries of another file that are searched for tombstones at a time. Each batch costs a sync.
const DEAD_AT_ONCE: usize = 100_000;
/// A fill syncs after so many bytes. A sync costs a hard disk as much as writing 3 MiB.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;

/// When the shards of a fill become durable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syncing {
    Now,
    /// After [`UNSYNCED_BYTES_MAX`], or before anything relies on them.
    Deferred,
}

impl SlotFile {
    /// Add rebuilt shards, even to a sealed slot. Leaves free space for clients' writes, unless the file
    /// `replaces` one of this drive or its predecessor: then the drive ends up no fuller than before.
    pub(crate) fn fill(&self, shards: Vec<(BlobId, ShardHeader, Bytes)>, replaces: bool, syncing: Syncing) -> WriteResult {
        let _writing = self.writing.lock().expect("a panic here ends the process");
        let space = self.disk.space()?;
        if !replaces && space.free < left_by_rebuilding(space.total) {
            return Err(Refusal::Full);
        }
        let (end, epoch) = {
            let state = self.state();
            (state.end, state.epoch)
        };
        let mut batch = Batch::new(end, size::FILLED_BYTES_MAX);
        batch.is_fill = true;
        let horizon = self.state().unsynced_from.unwrap_or(end);
        match syncing {
            Syncing::Now => self.sync_filled()?,
            Syncing::Deferred => batch.unsynced_from = Some(horizon),
        }
        let mut outcomes: Vec<WriteResult> = Vec::with_capacity(shards.len());
        for (blob, header, bytes) in shards {
            record::check(self.frame.at.slot, self.frame.scheme, &header, &bytes)?;
            let shard = Shard { address: ShardAddress { at: self.frame.at, blob }, epoch, header, block_checksums: Vec::new() };
            outcomes.push(self.enter(&mut batch, outcomes.len(), shard, bytes));
        }
        self.flush(&mut batch, &mut outcomes);
        outcomes.into_iter().collect::<WriteResult>()?;
        if self.end() - horizon >= runtime::shrinkable("fill-sync", UNSYNCED_BYTES_MAX, 128 << 10) { self.sync_filled() } else { Ok(()) }
    }

    /// Make durable what was filled in with [`Syncing::Deferred`]. Does no I/O if there is nothing.
    pub(super) fn sync_filled(&self) -> WriteResult {
        if self.state().unsynced_from.is_some() {
            self.file.sync().map_err(Refusal::of_closing)?;
            self.state().unsynced_from = None;
        }
        Ok(())
    }

    /// Note in the header that all is durable: from here on, nothing of it can be taken for torn.
    pub(crate) fn settle(&self) -> WriteResult {
        let (epoch, sealed) = self.fence_state();
        self.change(epoch, sealed)
    }

    /// Replace this file by `other`, which was begun under `suffix` and must have every shard except those in `given_up`. It gets the
    /// tombstones.
    ///
    /// The work may have been abandoned meanwhile, and the volume reopened. So writers wait during the checks, and are refused afterwards:
    /// what they wrote to this file would be lost.
    pub(crate) fn hand_over_to(&self, other: &SlotFile, suffix: &str, given_up: &BTreeSet<BlobId>) -> WriteResult {
        let _writing = self.writing.lock().expect("a panic here ends the process");
        let (slot, _) = self.fence_state();
        if slot > other.fence_state().0 {
            return Err(Refusal::StaleEpoch { slot });
        }
        if self.state().is_replaced {
            return Err(Refusal::Busy);
        }
        if let Some(blob) = self.lacking_in(other, given_up)? {
            return Err(Refusal::Invalid { detail: format!("{blob:?} is in the file that would be replaced, and not in the new one") });
        }
        other.copy_tombstones_of(self)?;
        self.disk.rename(&format!("{}.{suffix}", self.name), &self.name)?;
        self.state().is_replaced = true;
        blocking_waypoint("drive-slot-renamed");
        self.disk.sync_dir("slots").map_err(|error| {
            // A restart may find either file, so neither can take a write.
            self.disk.close(&format!("replacing {} failed: {error}", self.name));
            Refusal::of_closing(error)
        })
    }

    /// A blob that is here and neither in `other` nor among `given_up`.
    pub(crate) fn lacking_in(&self, other: &SlotFile, given_up: &BTreeSet<BlobId>) -> Result<Option<BlobId>, Refusal> {
        let mut after = None;
        loop {
            let page = self.page(after, runtime::shrinkable("lacking-page", LACKING_AT_ONCE, 7))?;
            let Some((last, _)) = page.last() else { return Ok(None) };
            after = Some(*last);
            for (blob, _) in page {
                if other.get(&blob)?.is_none() && !given_up.contains(&blob) {
                    return Ok(Some(blob));
                }
            }
        }
    }

    /// Whether something was found damaged at some time.
    pub(crate) fn may_be_damaged(&self) -> bool {
        let state = self.state();
        !state.is_whole() || !state.suspects.is_empty() || !state.beyond_repair.remains.is_empty()
    }

    /// Whether the slot is known to have lost data that is not beyond repair. Suspect shards are read again first.
    pub(crate) fn is_damaged(&self) -> bool {
        let suspects = {
            // Some may have been deleted since.
            let lacking: Vec<BlobId> = self.state().lacking.iter().copied().collect();
            let settled: Vec<BlobId> = lacking.into_iter().filter(|blob| matches!(self.find(blob), Ok(Some(_)))).collect();
            let mut state = self.state();
            state.lacking.retain(|blob| !settled.contains(blob));
            if !state.is_whole() {
                return true;
            }
            // They stay suspects during the reads, so that the slot is not reported as intact meanwhile.
            state.suspects.clone()
        };
        let mut is_damaged = false;
        for blob in suspects {
            match self.verify(blob) {
                Ok(()) | Err(Refusal::NotFound) => _ = self.state().suspects.remove(&blob),
                // What cannot be read at present is looked at again.
                Err(refusal) => is_damaged |= matches!(refusal, Refusal::Corrupt { .. }),
            }
        }
        is_damaged
    }

    /// At most `limit` blobs after `after` of which there are shards, in order.
    pub(crate) fn ids(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<BlobId>, Refusal> {
        Ok(self.page(after, limit)?.into_iter().map(|(blob, _)| blob).collect())
    }

    /// Which of `blobs` are neither here, nor deleted, nor beyond repair.
    pub(crate) fn lacks(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, Refusal> {
        let mut lacking = Vec::new();
        for blob in blobs {
            if self.find(&blob)?.is_none() && !self.state().beyond_repair.absent.contains(&blob) {
                lacking.push(blob);
            }
        }
        Ok(lacking)
    }

    /// Which of `blobs` have no shard here.
    pub(crate) fn without(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, Refusal> {
        let mut absent = Vec::new();
        for blob in blobs {
            if self.get(&blob)?.is_none() {
                absent.push(blob);
            }
        }
        Ok(absent)
    }

    /// Record that these blobs are missing. The slot counts as damaged until it is rebuilt or they are deleted.
    pub(crate) fn note_lacking(&self, blobs: &[BlobId]) {
        let mut state = self.state();
        let room = runtime::shrinkable("scarce-suspects", SUSPECTS_MAX, 1).saturating_sub(state.lacking.len());
        state.lacking.extend(blobs.iter().take(room));
    }

    pub(super) fn suspect(&self, blob: BlobId) {
        let mut state = self.state();
        if state.suspects.len() < runtime::shrinkable("scarce-suspects", SUSPECTS_MAX, 1) && !state.beyond_repair.remains.contains(&blob) {
            state.suspects.insert(blob);
        }
    }

    /// Check a shard against its writer's checksum.
    pub(super) fn verify(&self, blob: BlobId) -> Result<(), Refusal> {
        let Some(entry) = self.get(&blob)? else { return Err(Refusal::NotFound) };
        let read = self.read(blob, 0, record::block_count(entry.shard_bytes as usize) as u32)?;
        record::check(self.frame.at.slot, self.frame.scheme, &read.header, &read.bytes)
            .map_err(|error| Refusal::Corrupt { detail: format!("{blob:?} does not match its writer's checksum: {error}") })
    }

    /// Write durable tombstones, also for blobs that have no shard here. Then reclaim the whole file system blocks of the deleted shards.
    /// The caller holds the write lock.
    pub(super) fn delete(&self, blobs: &[BlobId]) -> WriteResult {
        let (mut new, start) = (BTreeMap::new(), self.end());
        for blob in blobs {
            match self.find(blob)? {
                Some(BlobState::Dead) => {}
                Some(BlobState::Living(entry)) => _ = new.insert(*blob, Some(entry)),
                None => _ = new.insert(*blob, None),
            }
        }
        if new.is_empty() {
            return Ok(());
        }
        let ids: Vec<BlobId> = new.keys().copied().collect();
        self.cut_tail()?;
        self.raise_version(TOMBSTONES_VERSION)?;
        let (mut end, mut bytes) = (start, Vec::new());
        for blobs in ids.chunks(TOMBSTONES_MAX) {
            let record = Record { offset: end, durable: start, content: Content::Tombstones(blobs.to_vec()) };
            bytes.extend(record.encode(&self.frame));
            end += record.total_bytes();
        }
        // Allowed in a slot or on a drive that takes no more shards, because deleting frees space.
        let written = self.file.write_at(start, &bytes).and_then(|()| self.file.sync());
        if let Err(error) = written {
            self.undo(start, &error);
            return Err(Refusal::of_closing(error));
        }
        {
            let mut state = self.state();
            state.end = end;
            ids.iter().for_each(|blob| state.beyond_repair.remove(blob));
            state.round.dead += new.values().flatten().count() as u64;
        }
        new.iter().for_each(|(blob, entry)| self.catalog.delete(*blob, *entry));
        blocking_waypoint("drive-tombstones-durable");
        self.count_freed(|| new.values().flatten().map(|entry| self.reclaim(entry)).sum());
        Ok(())
    }

    /// Copy the tombstones of the file that this one replaces.
    pub(crate) fn copy_tombstones_of(&self, former: &SlotFile) -> WriteResult {
        assert_eq!(self.address(), former.address(), "tombstones are copied only between files of one slot");
        let _writing = self.writing.lock().expect("a panic here ends the process");
        let mut after = None;
        loop {
            let page_max = runtime::shrinkable("tombstone-page", DEAD_AT_ONCE, 7);
            let fates = former.fates(after, page_max)?;
            let dead: Vec<BlobId> = fates.iter().filter(|(_, fate)| *fate == BlobState::Dead).map(|(blob, _)| *blob).collect();
            self.delete(&dead)?;
            after = fates.last().filter(|_| fates.len() == page_max).map(|(blob, _)| *blob);
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Reclaim a deleted shard's space and return the bytes freed. The header stays, so that a scan finds the next record. The next start
    /// repeats a failed attempt.
    pub(crate) fn reclaim(&self, entry: &Entry) -> u64 {
        let data = entry.offset + u64::from(entry.header_bytes);
        let hole = runs::hole(data..data + u64::from(entry.shard_bytes));
        if hole.is_empty() {
            return 0;
        }
        match self.file.punch(hole.start, hole.end - hole.start) {
            Ok(()) => hole.end - hole.start,
            Err(error) => {
                tracing::warn!(slot = self.name, %error, "cannot reclaim the space of a deleted shard; retrying at the next start");
                self.state().holes_missing = true;
                0
            }
        }
    }

    /// Give both copies of the header at least this format version. It precedes the first record that needs it.
    pub(super) fn raise_version(&self, version: u32) -> WriteResult {
        if self.state().version >= version {
            return Ok(());
        }
        let former = std::mem::replace(&mut self.state().version, version);
        for _ in 0..2 {
            let (epoch, sealed) = self.fence_state();
            if let Err(refusal) = self.change(epoch, sealed) {
                self.state().version = former;
                return Err(refusal);
            }
        }
        Ok(())
    }
}
