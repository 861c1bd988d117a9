//! Recovery of a slot file: finds the records, tells torn writes from damage, and cuts a torn tail.
//!
//! Every record states how much of the file was durable before it was written. So does the slot header. The greatest such offset is the
//! *horizon*.
//! - Below the horizon nothing can be torn. A bad range there is damage: it is reported and never cut.
//! - Beyond it lies the last batch, of which any sector may be missing. An unwritten sector reads as zeros. So a bad range there is a torn
//!   write if it has a sector of zeros or runs past the end of the file. Otherwise it is damage too.
//!
//! One case is ambiguous: rot in the last acknowledged batch looks torn if the shard contains a sector of zeros. The shard is then dropped.
//! The opposite choice would report damage after every power cut. A seal, a restart or a later append moves the horizon past the batch, and
//! comparing the slots of a volume finds the remaining cases.
//!
//! Invariant: every record in the catalog was durable or was verified here, and is durable when recovery returns.

use crate::catalog::Catalog;
use crate::entry::{BlobState, Entry};
use crate::index::Index;
use crate::read_error::ReadErrorPolicy;
use crate::record::{self, Content, Frame, HEADER_BYTES_MAX, Record};
use crate::slot_header::RECORDS_START;
use crate::{SECTOR_BYTES, SEEK_BYTES};
use protocol::BlobId;
use protocol::limits::SHARD_BLOCK_BYTES;
use runtime::disk::{self, DiskFile};
use runtime::probe::blocking_waypoint;
use std::ops::Range;
use std::sync::Arc;

/// Bytes read at once while records are small.
const PAGE_BYTES: usize = 128 << 10;
/// The same for a scan of all records, while passing over one is quicker than a seek.
const STREAMED_PAGE_BYTES: usize = 4 << 20;
/// Damaged ranges that are remembered; all are counted.
const RANGES_MAX: usize = 64;
/// Places of one slot that may be unreadable before it is given up: a failing drive takes seconds for each.
const UNREADABLE_MAX: u32 = 64;

/// Parts of a slot file that hold no intact record although they were durable.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Damage {
    /// All of them.
    pub count: u64,
    /// The first ones.
    pub ranges: Vec<DamagedRange>,
}

/// Bytes `from..to` of a slot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DamagedRange {
    pub from: u64,
    pub to: u64,
    pub what: &'static str,
}

impl Damage {
    pub(crate) fn add(&mut self, range: Range<u64>, what: &'static str) {
        self.count += 1;
        if self.ranges.len() < RANGES_MAX {
            self.ranges.push(DamagedRange { from: range.start, to: range.end, what });
        }
    }

    /// Add the damage in `other`.
    pub(crate) fn extend(&mut self, other: Damage) {
        self.count += other.count;
        self.ranges.extend(other.ranges);
        self.ranges.truncate(RANGES_MAX);
    }
}

/// What a slot file holds.
pub(crate) struct RecoveredFile {
    pub catalog: Catalog,
    /// Where the next record goes; all before is durable.
    pub end: u64,
    pub damage: Damage,
    /// Bytes of torn writes that were cut or marked void.
    pub torn: u64,
    /// Records of deleted blobs. Their space may not be reclaimed yet.
    pub deleted: Vec<Entry>,
}

/// Find the records of `file` and make them durable. `durable` comes from the slot header. Records covered by `index` are skipped. All
/// reads happen before the first write.
pub(crate) fn recover(
    file: &dyn DiskFile,
    frame: &Frame,
    durable: u64,
    index: Option<Arc<Index>>,
    unreadable: ReadErrorPolicy,
) -> disk::Result<RecoveredFile> {
    let start = index.as_ref().map_or(RECORDS_START, |index| index.end());
    let is_indexed = index.is_some();
    let mut scan = Scan::run(file, frame, start..file.len()?, Catalog::over(index), unreadable)?;
    if is_indexed && scan.gaps.first().is_some_and(|gap| gap.start == start) {
        // An old copy of an index may end inside a run that has since become one void record.
        return recover(file, frame, durable, None, unreadable);
    }
    let horizon = scan.horizon.max(durable).max(start);
    let mut end = scan.len;

    let mut torn: Vec<Range<u64>> = Vec::new();
    for gap in std::mem::take(&mut scan.gaps) {
        let below = gap.start..gap.end.min(horizon);
        if !below.is_empty() {
            scan.damage.add(below, "no intact record");
        }
        let beyond = gap.start.max(horizon)..gap.end;
        if !beyond.is_empty() {
            if is_torn(file, frame, beyond.clone(), scan.len, unreadable)? {
                torn.push(beyond);
            } else {
                scan.damage.add(beyond, "no intact record in the last batch");
            }
        }
    }
    scan.verify_last_batch(horizon, &mut torn)?;
    if scan.len < horizon {
        // The hole that this leaves is reported again by each later recovery.
        scan.damage.add(scan.len..horizon, "the file is shorter than it was");
        end = horizon;
    }

    torn.sort_unstable_by_key(|range| range.start);
    let torn_bytes = torn.iter().map(|range| range.end - range.start).sum();
    while let Some(last) = torn.pop() {
        runtime::probe!("torn tail cut");
        if last.end == end {
            end = last.start;
        } else {
            // Intact records of the same batch follow: they stay, and framing must find them again.
            let bytes = u32::try_from(last.end - last.start - SECTOR_BYTES as u64).expect("a batch has at most some MiB");
            let void = Record { offset: last.start, durable: horizon, content: Content::Void { bytes } };
            file.write_at(last.start, &void.encode(frame))?;
        }
    }
    end = end.next_multiple_of(SECTOR_BYTES as u64);
    if end != scan.len {
        file.set_len(end)?;
    }
    blocking_waypoint("drive-slot-read");
    // Always: after a mere restart of the process, what was read may not have reached the drive yet.
    file.sync()?;
    Ok(RecoveredFile { catalog: scan.catalog, end, damage: scan.damage, torn: torn_bytes, deleted: scan.deleted })
}

/// Scan the records below `end`. All of them were durable, so every gap is damage.
pub(crate) fn walk(file: &dyn DiskFile, frame: &Frame, end: u64, unreadable: ReadErrorPolicy) -> disk::Result<(Catalog, Damage)> {
    let mut scan = Scan::run(file, frame, RECORDS_START..end, Catalog::default(), unreadable)?;
    std::mem::take(&mut scan.gaps).into_iter().for_each(|gap| scan.damage.add(gap, "no intact record"));
    Ok((scan.catalog, scan.damage))
}

/// Whether a range beyond the horizon that holds no intact record was torn by a crash.
fn is_torn(file: &dyn DiskFile, frame: &Frame, range: Range<u64>, len: u64, unreadable: ReadErrorPolicy) -> disk::Result<bool> {
    if range.end == len {
        if !len.is_multiple_of(SECTOR_BYTES as u64) {
            return Ok(true);
        }
        // A header that promises more than the file has.
        let mut pages = Pages::new(file, len, unreadable);
        if let Some(bytes) = pages.at(range.start, HEADER_BYTES_MAX)?
            && record::decode(bytes, range.start, frame).is_some_and(|record| range.start + record.total_bytes() > len)
        {
            return Ok(true);
        }
    }
    has_zero_sector(file, range, unreadable)
}

/// Whether `range` is fully readable and has a sector of zeros. An unreadable sector might hide the header of a complete record.
fn has_zero_sector(file: &dyn DiskFile, range: Range<u64>, unreadable: ReadErrorPolicy) -> disk::Result<bool> {
    let mut zeros = false;
    let mut start = range.start;
    let mut page = vec![0; PAGE_BYTES];
    while start < range.end {
        let bytes = usize::try_from(range.end - start).unwrap_or(usize::MAX).min(PAGE_BYTES);
        match file.read_at(start, &mut page[..bytes]) {
            Ok(()) => zeros = zeros || page[..bytes].chunks(SECTOR_BYTES).any(|sector| sector.iter().all(|&byte| byte == 0)),
            Err(error) if unreadable.puts_up_with(&error) => return Ok(false),
            Err(error) => return Err(error),
        }
        start += bytes as u64;
    }
    Ok(zeros)
}

/// One walk over all headers.
struct Scan<'a> {
    file: &'a dyn DiskFile,
    frame: &'a Frame,
    unreadable: ReadErrorPolicy,
    len: u64,
    catalog: Catalog,
    /// Ranges without an intact record, in order.
    gaps: Vec<Range<u64>>,
    damage: Damage,
    horizon: u64,
    /// Blobs with tombstones.
    dead: Vec<BlobId>,
    /// Records of deleted blobs.
    deleted: Vec<Entry>,
}

impl<'a> Scan<'a> {
    /// Walk over `range`, which begins with a record. `catalog` knows what comes before.
    fn run(
        file: &'a dyn DiskFile,
        frame: &'a Frame,
        range: Range<u64>,
        catalog: Catalog,
        unreadable: ReadErrorPolicy,
    ) -> disk::Result<Scan<'a>> {
        let len = range.end;
        let (gaps, damage, dead, deleted) = (Vec::new(), Damage::default(), Vec::new(), Vec::new());
        let mut scan = Scan { file, frame, unreadable, len, catalog, gaps, damage, horizon: 0, dead, deleted };
        let mut pages = Pages { page_bytes: STREAMED_PAGE_BYTES, near_bytes: SEEK_BYTES, ..Pages::new(file, len, unreadable) };
        let mut offset = range.start;
        let mut gap: Option<u64> = None;
        while offset < len {
            let record = match pages.at(offset, HEADER_BYTES_MAX)? {
                Some(bytes) => record::decode(bytes, offset, frame),
                None => None,
            };
            match record.filter(|record| offset + record.total_bytes() <= len) {
                Some(record) => {
                    if let Some(start) = gap.take() {
                        runtime::probe!("resynchronised after a header without sense");
                        scan.gaps.push(start..offset);
                    }
                    offset += record.total_bytes();
                    scan.horizon = scan.horizon.max(record.durable);
                    scan.enter(record)?;
                }
                None => {
                    gap.get_or_insert(offset);
                    offset += SECTOR_BYTES as u64;
                }
            }
        }
        if let Some(start) = gap {
            scan.gaps.push(start..len);
        }
        scan.delete()?;
        Ok(scan)
    }

    /// Apply the tombstones, wherever they lie in the file.
    fn delete(&mut self) -> disk::Result<()> {
        let mut dead = std::mem::take(&mut self.dead);
        // Sorted, so that consecutive lookups hit the same index block.
        dead.sort_unstable();
        for blob in dead {
            let entry = match self.catalog.find(&blob)? {
                Some(BlobState::Dead) => continue,
                Some(BlobState::Living(entry)) => Some(entry),
                None => None,
            };
            self.deleted.extend(entry);
            self.catalog.delete(blob, entry);
        }
        Ok(())
    }

    fn enter(&mut self, record: Record) -> disk::Result<()> {
        if let Content::Tombstones(blobs) = &record.content {
            self.dead.extend(blobs);
        }
        let Content::Shard(shard) = &record.content else { return Ok(()) };
        let entry = entry(&record);
        match self.catalog.find(&shard.address.blob)? {
            None => self.catalog.insert(shard.address.blob, entry),
            Some(BlobState::Dead) => self.deleted.push(entry),
            // Appends refuse duplicates, so we did not write this. The first record counts.
            Some(BlobState::Living(_)) => self.damage.add(record.offset..record.offset + record.total_bytes(), "a blob's second record"),
        }
        Ok(())
    }

    /// Verify the shards beyond the horizon block by block: their headers may have reached the drive alone.
    fn verify_last_batch(&mut self, horizon: u64, torn: &mut Vec<Range<u64>>) -> disk::Result<()> {
        for (blob, entry) in self.catalog.beyond(horizon) {
            let Some(record) = self.read_record(entry)? else { continue };
            let Content::Shard(shard) = &record.content else { continue };
            let data = entry.offset + u64::from(entry.header_bytes);
            let mut bad: Option<Range<u64>> = None;
            let mut block = vec![0; SHARD_BLOCK_BYTES];
            for (index, &expected) in (0u32..).zip(&shard.block_checksums) {
                let from = u64::from(index) * SHARD_BLOCK_BYTES as u64;
                let bytes = (u64::from(entry.shard_bytes) - from).min(SHARD_BLOCK_BYTES as u64) as usize;
                let intact = match self.file.read_at(data + from, &mut block[..bytes]) {
                    Ok(()) => record::block_checksum(&shard.address, index, &block[..bytes]) == expected,
                    Err(error) if self.unreadable.puts_up_with(&error) => false,
                    Err(error) => return Err(error),
                };
                if !intact {
                    let to = (data + from + bytes as u64).next_multiple_of(SECTOR_BYTES as u64);
                    bad = Some(bad.map_or(data + from, |bad| bad.start)..to);
                }
            }
            let Some(bad) = bad else { continue };
            if has_zero_sector(self.file, bad.clone(), self.unreadable)? {
                self.catalog.remove(&blob);
                torn.push(entry.offset..entry.offset + record.total_bytes());
            } else {
                // Reads will find the bad blocks and refuse them; the others are served.
                self.damage.add(bad, "a shard's bytes in the last batch");
            }
        }
        Ok(())
    }

    fn read_record(&self, entry: Entry) -> disk::Result<Option<Record>> {
        let mut bytes = vec![0; entry.header_bytes as usize];
        match self.file.read_at(entry.offset, &mut bytes) {
            Ok(()) => Ok(record::decode(&bytes, entry.offset, self.frame)),
            Err(error) if self.unreadable.puts_up_with(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// The catalog entry of a shard's record.
pub(crate) fn entry(record: &Record) -> Entry {
    let shard_bytes = match &record.content {
        Content::Shard(shard) => shard.bytes(),
        Content::Void { .. } | Content::Tombstones(_) => 0,
    };
    Entry { offset: record.offset, header_bytes: record.header_bytes() as u32, shard_bytes: shard_bytes as u32 }
}

/// Reads a file forwards in bounded memory: whole pages while records are small, headers alone while they are large.
pub(crate) struct Pages<'a> {
    file: &'a dyn DiskFile,
    len: u64,
    page: Vec<u8>,
    start: u64,
    former: u64,
    page_bytes: usize,
    /// Records below this size count as small.
    near_bytes: u64,
    /// The end of the last page that was unreadable. No other is tried before it: a failing drive takes seconds for each.
    failed_end: u64,
    unreadable: ReadErrorPolicy,
    /// Places that could not be read.
    lost: u32,
}

impl<'a> Pages<'a> {
    pub(crate) fn new(file: &'a dyn DiskFile, len: u64, unreadable: ReadErrorPolicy) -> Pages<'a> {
        let (page_bytes, near_bytes) = (PAGE_BYTES, PAGE_BYTES as u64 / 4);
        Pages { file, len, page: Vec::new(), start: 0, former: 0, page_bytes, near_bytes, failed_end: 0, unreadable, lost: 0 }
    }

    /// `want` bytes from `offset`, fewer at the file's end; `None` where the drive cannot read.
    pub(crate) fn at(&mut self, offset: u64, want: usize) -> disk::Result<Option<&[u8]>> {
        let rest = usize::try_from(self.len - offset).unwrap_or(usize::MAX);
        let want = want.min(rest);
        let stride = offset.saturating_sub(self.former);
        self.former = offset;
        let inside = offset >= self.start && offset + want as u64 <= self.start + self.page.len() as u64;
        if !inside {
            // Pages grow, so that a few small records among large ones cost little.
            let page_bytes = (4 * self.page.len()).clamp(PAGE_BYTES, self.page_bytes);
            let bytes = if stride < self.near_bytes && offset >= self.failed_end { page_bytes.max(want).min(rest) } else { want };
            if let Err(error) = self.fill(offset, bytes)?
                && self.fill(offset, want)?.is_err()
                && self.fill(offset, want.min(SECTOR_BYTES))?.is_err()
            {
                self.lost += 1;
                return if self.lost > UNREADABLE_MAX { Err(error) } else { Ok(None) };
            }
        }
        let from = (offset - self.start) as usize;
        Ok(Some(&self.page[from..(from + want).min(self.page.len())]))
    }

    /// The inner error: the drive cannot read these bytes, but may read others.
    fn fill(&mut self, offset: u64, bytes: usize) -> disk::Result<disk::Result<()>> {
        self.page.resize(bytes, 0);
        self.start = offset;
        match self.file.read_at(offset, &mut self.page) {
            Ok(()) => Ok(Ok(())),
            Err(error) if self.unreadable.puts_up_with(&error) => {
                self.page.clear();
                self.failed_end = self.failed_end.max(offset + bytes as u64);
                Ok(Err(error))
            }
            Err(error) => Err(error),
        }
    }
}
