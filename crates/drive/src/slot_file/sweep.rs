//! Verifies all shards of a slot in the order of its file, for a scrub or at the end of a fill. The order of ids would pass over the file
//! once for each writer.
//!
//! Invariant: a sweep reads from the device every shard that is in the catalog from its first step to its last.

use super::spans::{Reading, STEP_BYTES_MAX, Sorted};
use super::{ScrubStep, SlotFile};
use crate::entry::Entry;
use crate::{Refusal, metrics, record};
use bytes::Bytes;
use protocol::BlobId;

/// Shards that one pass over the catalog selects. Each takes 32 bytes.
const WINDOW_SHARDS: usize = 16_384;

/// The position of a scrub within a slot. The default is the beginning.
#[derive(Default)]
pub struct Sweep {
    last: Option<BlobId>,
    window: Option<Window>,
}

/// The next shards of one file.
struct Window {
    /// Of the file. A rebuild replaces that, and all offsets with it.
    salt: u64,
    shards: Sorted,
    /// The offset of the next window, if there is one.
    next: Option<u64>,
}

impl Sweep {
    /// Continue behind [`ScrubStep::next`] of an earlier sweep. If that shard is gone, the slot is read from its beginning.
    pub fn after(last: Option<BlobId>) -> Sweep {
        Sweep { last, window: None }
    }
}

impl SlotFile {
    /// Verify about `bytes` more, and remember the shards that are damaged.
    pub(crate) fn scrub(&self, sweep: &mut Sweep, bytes: usize) -> Result<ScrubStep, Refusal> {
        let step = self.sweep(sweep, bytes, |blob, detail| {
            runtime::probe!("a scrub found a damaged shard");
            metrics::FOUND_DAMAGED.add(1);
            tracing::error!(drive = self.disk.label(), slot = self.name, detail, "a scrub found a damaged shard");
            self.suspect(blob);
            Ok(())
        })?;
        metrics::SCRUBBED.add(step.bytes);
        Ok(step)
    }

    /// Verify about `bytes` more, and fail at a damaged shard other than remains. True at the end of the file.
    pub(crate) fn prove(&self, sweep: &mut Sweep, bytes: usize) -> Result<bool, Refusal> {
        // Unsynced pages cannot leave the cache, so reading them would prove nothing about the drive.
        self.sync_filled()?;
        let damaged =
            |blob, detail| if self.state().beyond_repair.remains.contains(&blob) { Ok(()) } else { Err(Refusal::Corrupt { detail }) };
        Ok(self.sweep(sweep, bytes, damaged)?.next.is_none())
    }

    fn sweep(
        &self,
        sweep: &mut Sweep,
        bytes: usize,
        damaged: impl Fn(BlobId, String) -> Result<(), Refusal>,
    ) -> Result<ScrubStep, Refusal> {
        let mut window = match (sweep.window.take(), sweep.last) {
            (Some(window), _) if window.salt == self.frame.salt => window,
            (None, Some(last)) => self.window(self.get(&last)?.map_or(0, |entry| entry.record().end))?,
            (Some(_), _) | (None, None) => self.window(0)?,
        };
        let (mut step, bytes) = (Vec::new(), bytes.min(runtime::shrinkable("sweep-step", STEP_BYTES_MAX, 256 << 10)));
        while step.is_empty() && !window.shards.is_empty() {
            // A window may be hours old, so some of it may be deleted.
            step = self.locate(Reading::Record.take_step(&mut window.shards, bytes).into_iter().map(|(blob, _)| blob))?.into();
            if let Some(from) = window.next.filter(|_| window.shards.is_empty()) {
                window = self.window(from)?;
            }
        }
        // All at once: neighbouring spans share a page, and reading that again would cost a turn of the disk.
        self.forget_spans(&step)?;
        self.read_spans(&step, Reading::Record, |blob, entry, record| {
            if record.is_some_and(|record| self.check_record(blob, entry, &record).is_ok()) {
                return Ok(());
            }
            match self.verify(blob) {
                // It may have been deleted meanwhile.
                Ok(()) | Err(Refusal::NotFound) => Ok(()),
                Err(Refusal::Corrupt { detail }) => damaged(blob, detail),
                Err(refusal) => Err(refusal),
            }
        })?;
        let next = step.last().filter(|_| !window.shards.is_empty()).map(|(blob, _)| *blob);
        *sweep = Sweep { last: next, window: next.map(|_| window) };
        Ok(ScrubStep { bytes: step.iter().map(|(_, entry)| u64::from(entry.header_bytes + entry.shard_bytes)).sum(), next })
    }

    /// The first shards at or behind the offset `from`.
    fn window(&self, from: u64) -> Result<Window, Refusal> {
        let count = runtime::shrinkable("sweep-window", WINDOW_SHARDS, 12);
        let (mut shards, mut after, mut next) = (Vec::new(), None, None);
        loop {
            let page = self.page(after, count)?;
            after = page.last().filter(|_| page.len() == count).map(|(blob, _)| *blob);
            shards.extend(page.into_iter().filter(|(_, entry)| (from..next.unwrap_or(u64::MAX)).contains(&entry.offset)));
            shards.sort_by_key(|(_, entry)| entry.offset);
            next = shards.get(count).map(|(_, entry)| entry.offset).or(next);
            shards.truncate(count);
            if after.is_none() {
                shards.shrink_to_fit();
                return Ok(Window { salt: self.frame.salt, shards: shards.into(), next });
            }
        }
    }

    /// Check a record's header, its blocks, and its writer's checksum.
    fn check_record(&self, blob: BlobId, entry: Entry, record: &Bytes) -> Result<(), Refusal> {
        let header_bytes = entry.header_bytes as usize;
        let shard = self.decode_shard(blob, entry.offset, &record[..header_bytes])?;
        let bytes = record.slice(header_bytes..header_bytes + entry.shard_bytes as usize);
        record::verify_blocks(&shard.address, 0, &shard.block_checksums, &bytes)?;
        record::check(self.frame.at.slot, self.frame.scheme, &shard.header, &bytes)
    }
}
