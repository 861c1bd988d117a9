//! Continues the file of an interrupted fill.
//!
//! Invariants:
//! - A shard of the earlier fill enters the catalog only if the present fill asks for it, with the same header.
//! - The others become voids. A tombstone would bar a blob for good that the present sources merely fail to list.
//! - Only headers are read here. The fill verifies all shards at its end, whichever attempt wrote them.

use super::{SlotFile, State, WriteResult, file_name};
use crate::catalog::Catalog;
use crate::entry::Entry;
use crate::read_error::ReadErrorPolicy;
use crate::record::{self, Content, Frame, HEADER_BYTES_MAX, Record};
use crate::recovery::{self, Pages};
use crate::slot_header::{self, RECORDS_START};
use crate::{Refusal, SECTOR_BYTES};
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{BlobId, Epoch, Scheme, wire};
use runtime::disk::{Disk, Open};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Records that one job reads or voids. Each may cost a seek.
fn records_at_once() -> usize {
    runtime::shrinkable("resumed-records", 64, 2)
}

/// The shards of an earlier fill that the present one has not asked for yet.
#[derive(Default)]
pub(crate) struct EarlierShards {
    /// Each with the checksum of its header.
    shards: BTreeMap<BlobId, (Entry, u64)>,
    /// Where the scan continues.
    scanned: u64,
    /// The file is known to be durable up to here.
    horizon: u64,
}

impl EarlierShards {
    pub(crate) fn is_empty(&self) -> bool {
        self.shards.is_empty()
    }

    /// Remove as many as one job voids.
    pub(crate) fn take_some(&mut self) -> Vec<Entry> {
        std::iter::from_fn(|| self.shards.pop_first()).take(records_at_once()).map(|(_, (entry, _))| entry).collect()
    }
}

fn checksum(header: &ShardHeader) -> u64 {
    erasure::checksum(&wire::encode(header))
}

impl SlotFile {
    /// Open the file that a fill left under `suffix`. It takes shards once [`scan_earlier`](Self::scan_earlier) has ended.
    pub(crate) fn resume(
        disk: &Arc<dyn Disk>,
        at: SlotAddress,
        epoch: Epoch,
        scheme: Scheme,
        suffix: &str,
    ) -> Result<(SlotFile, EarlierShards), Refusal> {
        let name = file_name(at);
        let file = disk.open(&format!("{name}.{suffix}"), Open::Existing)?;
        let headers =
            slot_header::read(&*file, ReadErrorPolicy::Passing)?.map_err(|error| Refusal::Corrupt { detail: error.to_string() })?;
        let header = headers.newest;
        if headers.damaged || !header.sealed || (header.address, header.scheme) != (at, scheme) || header.epoch > epoch {
            return Err(Refusal::Invalid { detail: "its header is damaged, or of another slot or a later epoch".into() });
        }
        let (frame, state) = (Frame { salt: header.salt, at, scheme }, State { epoch, end: file.len()?, ..State::of(&header) });
        let earlier = EarlierShards { shards: BTreeMap::new(), scanned: RECORDS_START, horizon: header.durable };
        Ok((SlotFile::new::<Refusal>(disk, file, name, frame, Catalog::default(), state)?, earlier))
    }

    /// Read some more record headers. At the first that is missing or unsound, cut off all that may be torn, and return true.
    pub(crate) fn scan_earlier(&self, earlier: &mut EarlierShards) -> Result<bool, Refusal> {
        let len = self.end();
        let mut pages = Pages::new(&*self.file, len, ReadErrorPolicy::Passing);
        for _ in 0..records_at_once() {
            let at = earlier.scanned;
            let bytes = if at < len { pages.at(at, HEADER_BYTES_MAX)? } else { None };
            let found = bytes.and_then(|bytes| record::decode(bytes, at, &self.frame));
            let Some(record) = found.filter(|record| at + record.total_bytes() <= len) else { return self.cut_earlier(earlier) };
            match &record.content {
                // The fill was being installed, and has punched shards that lie before this record.
                Content::Tombstones(_) => return Err(Refusal::Invalid { detail: "it has tombstones".into() }),
                Content::Shard(shard) if earlier.shards.contains_key(&shard.address.blob) => return self.cut_earlier(earlier),
                Content::Shard(shard) => _ = earlier.shards.insert(shard.address.blob, (recovery::entry(&record), checksum(&shard.header))),
                Content::Void { .. } => {}
            }
            (earlier.scanned, earlier.horizon) = (at + record.total_bytes(), earlier.horizon.max(record.durable));
        }
        Ok(false)
    }

    fn cut_earlier(&self, earlier: &mut EarlierShards) -> Result<bool, Refusal> {
        let end = earlier.horizon.min(earlier.scanned);
        earlier.shards.retain(|_, (entry, _)| entry.offset < end);
        self.file.set_len(end)?;
        self.state().end = end;
        self.measure_holes();
        runtime::probe::blocking_waypoint("drive-fill-cut");
        // Makes the cut durable before new records take its place, and replaces a horizon that lies beyond it.
        self.settle().map(|()| true)
    }

    /// Enter the earlier fill's shard of `blob` in the catalog, if there is one with this header. Does no I/O: the file has no index.
    pub(crate) fn reuse(&self, earlier: &mut EarlierShards, blob: BlobId, header: &ShardHeader) -> bool {
        let found = earlier.shards.get(&blob).filter(|(_, known)| *known == checksum(header) && self.find(&blob) == Ok(None));
        let Some(&(entry, _)) = found else { return false };
        earlier.shards.remove(&blob);
        self.catalog.insert(blob, entry);
        true
    }

    /// Turn records that are not in the catalog into voids, and free their space.
    pub(crate) fn void(&self, entries: &[Entry]) -> WriteResult {
        for entry in entries {
            let bytes = (entry.header_bytes + entry.shard_bytes).next_multiple_of(SECTOR_BYTES as u32) - SECTOR_BYTES as u32;
            let void = Record { offset: entry.offset, durable: entry.offset, content: Content::Void { bytes } };
            self.must(self.file.write_at(entry.offset, &void.encode(&self.frame)))?;
        }
        self.must(self.file.sync())?;
        self.count_freed(|| entries.iter().map(|entry| self.reclaim(entry)).sum());
        Ok(())
    }
}
