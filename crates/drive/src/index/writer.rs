//! Writes an index row by row to a temporary file, and renames the file when it is complete and durable.

use super::{BLOCK_BYTES, Header, IDS, Index, ROWS, SUFFIX, UNFINISHED, checksum, encode, encode_row, put_id, sector_before};
use crate::crc32c;
use crate::entry::{BlobState, Totals};
use crate::record::Frame;
use protocol::BlobId;
use runtime::disk::{self, Disk, DiskFile, Open};
use runtime::probe::blocking_waypoint;
use std::sync::Arc;

/// Bytes that are gathered for one write.
const GATHERED_BYTES: usize = 1 << 20;

/// An index that is being written. Dropped before its end, it is removed.
pub(crate) struct Writer<'a> {
    disk: &'a Arc<dyn Disk>,
    /// Of the slot's file.
    name: &'a str,
    file: Arc<dyn DiskFile>,
    number: u64,
    /// Rows of a block that is not full yet.
    rows: Vec<u8>,
    /// Whole blocks that were not written yet, and how many were.
    gathered: Vec<u8>,
    written: u64,
    borders: Vec<BlobId>,
    last: Option<BlobId>,
    blobs: u64,
    totals: Totals,
    is_whole: bool,
}

impl<'a> Writer<'a> {
    /// Begin an index of the slot whose file is called `name`.
    pub(crate) fn begin(disk: &'a Arc<dyn Disk>, name: &'a str) -> disk::Result<Writer<'a>> {
        let unfinished = format!("{name}{UNFINISHED}");
        match disk.remove(&unfinished) {
            Ok(()) | Err(disk::Error::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(Writer {
            disk,
            name,
            file: disk.open(&unfinished, Open::New)?,
            number: runtime::entropy::u64(),
            rows: Vec::with_capacity(BLOCK_BYTES),
            gathered: Vec::with_capacity(GATHERED_BYTES),
            // The header comes last.
            written: 1,
            borders: Vec::new(),
            last: None,
            blobs: 0,
            totals: Totals::default(),
            is_whole: false,
        })
    }

    /// Add a row. `blob` must be greater than all earlier ones.
    pub(crate) fn add(&mut self, blob: BlobId, fate: BlobState) -> disk::Result<()> {
        assert!(self.last < Some(blob), "rows are sorted");
        if self.blobs.is_multiple_of(ROWS as u64) {
            self.end_block()?;
            self.borders.push(blob);
        }
        encode_row(&mut self.rows, blob, fate);
        if let BlobState::Living(entry) = fate {
            self.totals.add(blob, &entry);
        }
        self.last = Some(blob);
        self.blobs += 1;
        Ok(())
    }

    /// Complete the index. Its rows must describe all of `slot` up to `end`, and those bytes must be durable.
    pub(crate) fn finish(mut self, slot: &dyn DiskFile, frame: &Frame, end: u64) -> disk::Result<Index> {
        self.end_block()?;
        self.borders.extend(self.last);
        let borders = std::mem::take(&mut self.borders);
        for ids in borders.chunks(IDS) {
            ids.iter().for_each(|blob| put_id(&mut self.rows, *blob));
            self.end_block()?;
        }
        self.write_gathered()?;
        let header = Header {
            salt: frame.salt,
            address: frame.at,
            number: self.number,
            end,
            before_end: crc32c(&sector_before(slot, end)?),
            blobs: self.blobs,
            totals: self.totals,
        };
        let mut block = encode(&header);
        block.resize(BLOCK_BYTES, 0);
        self.file.write_at(0, &block)?;
        self.file.sync()?;
        let name = format!("{}{SUFFIX}", self.name);
        self.disk.rename(&format!("{}{UNFINISHED}", self.name), &name)?;
        self.is_whole = true;
        blocking_waypoint("drive-index-renamed");
        self.disk.sync_dir("slots")?;
        Ok(Index::new(self.disk, name, header, borders))
    }

    /// Close the current block, if it has any rows.
    fn end_block(&mut self) -> disk::Result<()> {
        if self.rows.is_empty() {
            return Ok(());
        }
        assert!(self.rows.len() <= BLOCK_BYTES - 4, "the rows of a block end before its checksum");
        self.rows.resize(BLOCK_BYTES - 4, 0);
        let number = self.written + (self.gathered.len() / BLOCK_BYTES) as u64;
        let checksum = checksum(self.number, number, &self.rows);
        self.gathered.append(&mut self.rows);
        self.gathered.extend(checksum.to_le_bytes());
        if self.gathered.len() >= GATHERED_BYTES { self.write_gathered() } else { Ok(()) }
    }

    fn write_gathered(&mut self) -> disk::Result<()> {
        assert!(self.gathered.len().is_multiple_of(BLOCK_BYTES), "only whole blocks are gathered");
        self.file.write_at(self.written * BLOCK_BYTES as u64, &self.gathered)?;
        self.written += (self.gathered.len() / BLOCK_BYTES) as u64;
        self.gathered.clear();
        Ok(())
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        if !self.is_whole {
            // What stays is removed at the next start.
            let _ = self.disk.remove(&format!("{}{UNFINISHED}", self.name));
        }
    }
}
