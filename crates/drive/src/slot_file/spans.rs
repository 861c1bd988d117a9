//! Reads many records of a slot with few seeks: in the order of the file, and neighbours as one *span*.
//!
//! Invariant: a span that cannot be read condemns none of its records. Each is then read alone.

use super::{Page, SlotFile};
use crate::entry::{BlobState, Entry};
use crate::{Refusal, SEEK_BYTES};
use bytes::Bytes;
use protocol::BlobId;
use std::collections::VecDeque;
use std::ops::Range;

/// Most bytes of one step of background reading. Others wait for the drive meanwhile.
pub const STEP_BYTES_MAX: usize = 8 << 20;
/// Most bytes of a span with several records. It is held in memory.
const SPAN_BYTES_MAX: u64 = 2 << 20;
/// Headers further apart are read singly: an SSD gains by that, and a hard disk loses little.
const HEADER_GAP_MAX: u64 = 64 << 10;
/// A slice keeps its whole span in memory. So shards are sliced only if the span's headers and gaps add at most one byte to so many of
/// theirs. Otherwise they are copied, and the span is freed.
const SHARD_BYTES_PER_SPARE_BYTE: u64 = 8;

/// Shards in the order of their file.
pub(crate) type Sorted = VecDeque<(BlobId, Entry)>;

/// What is read of each record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    Header,
    Record,
}

impl Reading {
    fn range(self, entry: &Entry) -> Range<u64> {
        if self == Reading::Header { entry.header() } else { entry.record() }
    }

    /// Remove the first of `shards`, as many as take a hard disk about as long as `bytes` in a row. At least one, if there is any.
    pub(crate) fn take_step(self, shards: &mut Sorted, bytes: usize) -> Vec<(BlobId, Entry)> {
        let (mut step, mut cost, mut end) = (Vec::new(), 0, u64::MAX);
        while cost < bytes.clamp(1, STEP_BYTES_MAX) as u64
            && let Some((blob, entry)) = shards.pop_front()
        {
            let range = self.range(&entry);
            cost += range.start.saturating_sub(end).min(SEEK_BYTES) + (range.end - range.start);
            end = range.end;
            step.push((blob, entry));
        }
        step
    }

    /// The span that begins with the first of `shards`, and the number of its records.
    fn first_span(self, shards: &[(BlobId, Entry)]) -> Option<(Range<u64>, usize)> {
        let gap_max = if self == Reading::Header { HEADER_GAP_MAX } else { SEEK_BYTES };
        let mut ranges = shards.iter().map(|(_, entry)| self.range(entry));
        let (mut span, mut count) = (ranges.next()?, 1);
        for next in ranges {
            if !(span.end..=span.end + gap_max).contains(&next.start) || next.end - span.start > SPAN_BYTES_MAX {
                break;
            }
            (span.end, count) = (next.end, count + 1);
        }
        Some((span, count))
    }
}

impl SlotFile {
    /// Drop the records of `shards`, which are sorted by offset, from the page cache. Only these: clients may be reading the rest.
    pub(super) fn forget_spans(&self, mut shards: &[(BlobId, Entry)]) -> Result<(), Refusal> {
        while let Some((span, count)) = Reading::Record.first_span(shards) {
            self.file.forget_cached(span)?;
            shards = &shards[count..];
        }
        Ok(())
    }

    /// Give `visit` the unverified bytes of each of `shards`, which are sorted by offset; `None` if its span is unreadable.
    pub(super) fn read_spans(
        &self,
        mut shards: &[(BlobId, Entry)],
        reading: Reading,
        mut visit: impl FnMut(BlobId, Entry, Option<Bytes>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        while let Some((span, count)) = reading.first_span(shards) {
            let bytes = match self.read_bytes(span.start, (span.end - span.start) as usize) {
                Ok(bytes) => Some(bytes),
                Err(Refusal::Corrupt { .. }) => None,
                Err(refusal) => return Err(refusal),
            };
            for (blob, entry) in &shards[..count] {
                let range = reading.range(entry);
                let within = (range.start - span.start) as usize..(range.end - span.start) as usize;
                visit(*blob, *entry, bytes.as_ref().map(|bytes| bytes.slice(within)))?;
            }
            shards = &shards[count..];
        }
        Ok(())
    }

    /// Where those of `blobs` lie that have a shard here.
    pub(crate) fn locate(&self, blobs: impl IntoIterator<Item = BlobId>) -> Result<Sorted, Refusal> {
        let mut shards = Vec::new();
        for blob in blobs {
            shards.extend(self.get(&blob)?.map(|entry| (blob, entry)));
        }
        shards.sort_unstable_by_key(|(_, entry)| entry.offset);
        Ok(shards.into())
    }

    /// The unverified bytes of `shards`, which are sorted by offset. Those of an unreadable span are left out.
    pub(crate) fn read_shards(&self, mut shards: &[(BlobId, Entry)]) -> Result<Vec<(BlobId, Bytes)>, Refusal> {
        let mut read = Vec::with_capacity(shards.len());
        while let Some((span, count)) = Reading::Record.first_span(shards) {
            let (in_span, rest) = shards.split_at(count);
            let shard_bytes: u64 = in_span.iter().map(|(_, entry)| u64::from(entry.shard_bytes)).sum();
            let is_dense = span.end - span.start <= shard_bytes + shard_bytes / SHARD_BYTES_PER_SPARE_BYTE;
            self.read_spans(in_span, Reading::Record, |blob, entry, record| {
                if let Some(record) = record {
                    let shard = record.slice(entry.header_bytes as usize..entry.header_bytes as usize + entry.shard_bytes as usize);
                    read.push((blob, if is_dense { shard } else { Bytes::copy_from_slice(&shard) }));
                }
                Ok(())
            })?;
            shards = rest;
        }
        Ok(read)
    }

    /// The headers of `shards`, which are sorted by offset, as a last page.
    pub(crate) fn read_headers(&self, shards: &[(BlobId, Entry)], reading: Reading) -> Result<Page, Refusal> {
        let mut page = Page { shards: Vec::with_capacity(shards.len()), intact: self.is_whole(), next: None };
        self.read_spans(shards, reading, |blob, entry, bytes| {
            let head = bytes.map_or_else(|| self.read_bytes(entry.offset, entry.header_bytes as usize), Ok);
            match head.and_then(|head| self.decode_shard(blob, entry.offset, &head[..entry.header_bytes as usize])) {
                Ok(shard) => page.shards.push((blob, shard.header)),
                // It was deleted since it was looked up.
                Err(Refusal::Corrupt { .. }) if self.find(&blob)? == Some(BlobState::Dead) => {}
                Err(Refusal::Corrupt { .. }) => page.intact = false,
                Err(refusal) => return Err(refusal),
            }
            Ok(())
        })?;
        page.shards.sort_unstable_by_key(|(blob, _)| *blob);
        Ok(page)
    }
}
