//! The index of a slot: a sorted table of the blobs in a prefix of the slot file, in a file of its own. With it, a start need not read
//! every record header, and the catalog need not fit in memory.
//!
//! Invariants:
//! - The prefix was durable and undamaged when the index was written. Later records are not covered.
//! - The index is a cache. If it is missing, damaged or belongs to another file, the slot file is scanned instead.
//! - A block's checksum matches only at its own position in its own index.

mod writer;

pub(crate) use writer::Writer;

use crate::entry::{BlobState, Entry, Totals};
use crate::read_error::ReadErrorPolicy;
use crate::record::Frame;
use crate::slot_header::RECORDS_START;
use crate::{SECTOR_BYTES, crc_holds, crc32c, seal_with_crc};
use bytes::{Buf, BufMut};
use protocol::layout::SlotAddress;
use protocol::{BlobId, Generation, SlotIndex, VolumeId, WriterId};
use runtime::disk::{self, Disk, DiskFile, Open};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

/// Appended to the name of the slot file.
pub(crate) const SUFFIX: &str = ".index";
/// Suffix of an index that is being written.
pub(crate) const UNFINISHED: &str = ".index.new";

const MAGIC: &[u8; 8] = b"KSTNINDX";
const VERSION: u32 = 1;
/// The header takes the first block. Blocks of rows follow, then blocks of borders.
const BLOCK_BYTES: usize = 4096;
/// Bytes for each blob.
pub(crate) const ROW_BYTES: usize = 32;
const ROWS: usize = (BLOCK_BYTES - 4) / ROW_BYTES;
const ID_BYTES: usize = 16;
const IDS: usize = (BLOCK_BYTES - 4) / ID_BYTES;

const LIVING: u8 = 1;
const DEAD: u8 = 2;

/// The name of the slot's file in that of its index, finished or not.
pub(crate) fn slot_name(name: &str) -> Option<&str> {
    name.strip_suffix(UNFINISHED).or(name.strip_suffix(SUFFIX))
}

/// An index in use. It keeps its file from the first lookup on. The drive bounds the descriptors behind such handles.
pub(crate) struct Index {
    disk: Arc<dyn Disk>,
    name: String,
    header: Header,
    /// The first blob of each block of rows, and the last one of all.
    borders: Vec<BlobId>,
    file: OnceLock<Arc<dyn DiskFile>>,
    failed: AtomicBool,
    /// Failed attempts to open the index, plus attempts to scan the slot file instead.
    tries: AtomicU32,
}

/// Errors count as temporary for this many attempts.
const PASSING_TRIES: u32 = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Header {
    /// Of the slot's file.
    salt: u64,
    address: SlotAddress,
    /// Random: what an earlier index left on the drive cannot pass for this one's.
    number: u64,
    /// The index covers the slot file up to this offset.
    end: u64,
    /// CRC-32C of the sector before `end`. Detects a slot file that was restored from an old copy and then diverged.
    before_end: u32,
    /// Live and deleted blobs.
    blobs: u64,
    totals: Totals,
}

impl Index {
    /// Open the index of the slot file `slot`, named `name`, if there is a usable one. `unreadable` says whether a failure to open it
    /// counts as temporary.
    pub(crate) fn open(
        disk: &Arc<dyn Disk>,
        slot: &dyn DiskFile,
        name: &str,
        frame: &Frame,
        unreadable: ReadErrorPolicy,
    ) -> disk::Result<Option<Index>> {
        let name = format!("{name}{SUFFIX}");
        let file = match disk.open(&name, Open::Existing) {
            Ok(file) => file,
            Err(disk::Error::NotFound { .. }) => return Ok(None),
            Err(error @ disk::Error::Closed { .. }) => return Err(error),
            Err(error) if unreadable == ReadErrorPolicy::Lost => {
                tracing::warn!(%error, "cannot open a slot index; scanning the slot file instead");
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        match Index::read(disk, &*file, &name, slot, frame) {
            Ok(index) => Ok(Some(index)),
            Err(error @ disk::Error::Closed { .. }) => Err(error),
            Err(error) => {
                runtime::probe!("index of a slot not usable");
                tracing::warn!(%error, "slot index is unusable; scanning the slot file instead");
                // Remove it, or it could look valid once the slot file has grown. If removal fails, so do writes to the slot.
                let _ = disk.remove(&name).and_then(|()| disk.sync_dir("slots"));
                Ok(None)
            }
        }
    }

    fn read(disk: &Arc<dyn Disk>, file: &dyn DiskFile, name: &str, slot: &dyn DiskFile, frame: &Frame) -> disk::Result<Index> {
        let refuse = |reason: &str| Err(unusable(&**disk, name, 0, reason));
        let (len, slot_len) = (file.len()?, slot.len()?);
        if len < BLOCK_BYTES as u64 {
            return refuse("the file is too short");
        }
        let mut sector = [0; SECTOR_BYTES];
        file.read_at(0, &mut sector)?;
        let header = match decode(&sector) {
            Ok(header) => header,
            Err(reason) => return refuse(reason),
        };
        if (header.salt, header.address) != (frame.salt, frame.at) {
            return refuse("it is of another file");
        }
        if !(RECORDS_START + SECTOR_BYTES as u64..=slot_len).contains(&header.end) || !header.speaks_of(slot)? {
            return refuse("the slot's file is not what it was");
        }
        let blocks = header.blobs.div_ceil(ROWS as u64);
        let listing = (blocks + 1).div_ceil(IDS as u64);
        if header.blobs == 0 || len != (1 + blocks + listing) * BLOCK_BYTES as u64 {
            return refuse("its length is not what its header says");
        }
        let mut index = Index::new(disk, name.to_string(), header, Vec::new());
        for block in 0..listing {
            let bytes = index.block(file, 1 + blocks + block)?;
            let left = (blocks + 1) as usize - index.borders.len();
            index.borders.extend(bytes.as_chunks::<ID_BYTES>().0.iter().take(left.min(IDS)).map(|id| get_id(&mut id.as_slice())));
        }
        Ok(index)
    }

    fn new(disk: &Arc<dyn Disk>, name: String, header: Header, borders: Vec<BlobId>) -> Index {
        Index {
            disk: disk.clone(),
            name,
            header,
            borders,
            file: OnceLock::new(),
            failed: AtomicBool::default(),
            tries: AtomicU32::default(),
        }
    }

    /// Hold the file open, so that reads continue after a new index takes its name.
    pub(crate) fn keep(&self) {
        // If this fails, a later lookup finds the checksums of another index, and the slot file is scanned.
        let _ = self.file();
    }

    fn file(&self) -> disk::Result<&dyn DiskFile> {
        if let Some(file) = self.file.get() {
            return Ok(&**file);
        }
        let opened = self.disk.open(&self.name, Open::Existing)?;
        // This may be a new index that has just taken the name. Then `keep` came first, and its handle stays.
        Ok(&**self.file.get_or_init(|| opened))
    }

    /// The offset up to which it covers the slot file.
    pub(crate) fn end(&self) -> u64 {
        self.header.end
    }

    /// The number of rows.
    pub(crate) fn blobs(&self) -> u64 {
        self.header.blobs
    }

    pub(crate) fn totals(&self) -> Totals {
        self.header.totals
    }

    /// Whether a part of it could not be read, or was not what was written.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Relaxed)
    }

    /// Count one attempt to scan the slot file in place of this index, and return how that attempt treats read errors.
    pub(crate) fn unreadable(&self) -> ReadErrorPolicy {
        if self.tries.fetch_add(1, Ordering::Relaxed) < PASSING_TRIES { ReadErrorPolicy::Passing } else { ReadErrorPolicy::Lost }
    }

    /// Look up a blob.
    pub(crate) fn find(&self, blob: &BlobId) -> disk::Result<Option<BlobState>> {
        // New blobs come behind all others: no block is read for these.
        if self.borders.last() < Some(blob) {
            return Ok(None);
        }
        let Some(block) = self.firsts().partition_point(|first| first <= blob).checked_sub(1) else { return Ok(None) };
        self.look(|file| {
            let bytes = self.rows(file, block)?;
            let (rows, _) = bytes.as_chunks::<ROW_BYTES>();
            let Ok(at) = rows.binary_search_by_key(blob, |row| get_id(&mut row.as_slice())) else { return Ok(None) };
            Ok(Some(self.decode_row(&rows[at])?.1))
        })
    }

    /// At most `limit` rows after `after`, in order.
    pub(crate) fn page(&self, after: Option<BlobId>, limit: usize) -> disk::Result<Vec<(BlobId, BlobState)>> {
        let first = after.map_or(0, |after| self.firsts().partition_point(|first| *first <= after).saturating_sub(1));
        self.look(|file| {
            let mut page = Vec::new();
            for block in first..self.firsts().len() {
                if page.len() >= limit {
                    break;
                }
                for row in self.rows(file, block)?.as_chunks::<ROW_BYTES>().0 {
                    let (blob, state) = self.decode_row(row)?;
                    if Some(blob) > after {
                        page.push((blob, state));
                    }
                }
            }
            page.truncate(limit);
            Ok(page)
        })
    }

    /// Run `read` on the index file. Repeated failure marks the index as failed.
    fn look<T>(&self, read: impl Fn(&dyn DiskFile) -> disk::Result<T>) -> disk::Result<T> {
        let mut failures = 0;
        loop {
            let file = match self.file() {
                // Perhaps too many open files, which is not damage. But an index that never opens must not block its slot.
                Err(error) if !matches!(error, disk::Error::NotFound { .. }) => {
                    if disk::files_left() > 0 && self.tries.fetch_add(1, Ordering::Relaxed) >= PASSING_TRIES {
                        self.failed.store(true, Ordering::Relaxed);
                    }
                    return Err(error);
                }
                opened => opened,
            };
            match file.and_then(&read) {
                Err(error @ disk::Error::Closed { .. }) => return Err(error),
                // Its descriptor was evicted, and none is free now. That is neither damage nor a full drive.
                Err(disk::Error::Full { .. }) => return Err(unusable(&*self.disk, &self.name, 0, "too many open files")),
                // The drive may have failed for a moment.
                Err(_) if failures == 0 => failures += 1,
                Err(error) => {
                    self.failed.store(true, Ordering::Relaxed);
                    return Err(unusable(&*self.disk, &self.name, 0, &error.to_string()));
                }
                Ok(read) => return Ok(read),
            }
        }
    }

    fn firsts(&self) -> &[BlobId] {
        &self.borders[..self.borders.len() - 1]
    }

    /// The encoded rows of a block.
    fn rows(&self, file: &dyn DiskFile, block: usize) -> disk::Result<Vec<u8>> {
        let mut bytes = self.block(file, 1 + block as u64)?;
        bytes.truncate((self.header.blobs as usize - block * ROWS).min(ROWS) * ROW_BYTES);
        Ok(bytes)
    }

    fn decode_row(&self, row: &[u8]) -> disk::Result<(BlobId, BlobState)> {
        decode_row(row).ok_or_else(|| unusable(&*self.disk, &self.name, 0, "a row of an unknown kind"))
    }

    /// A block without its checksum.
    fn block(&self, file: &dyn DiskFile, number: u64) -> disk::Result<Vec<u8>> {
        let (mut block, offset) = (vec![0; BLOCK_BYTES], number * BLOCK_BYTES as u64);
        file.read_at(offset, &mut block)?;
        let written = block.split_off(BLOCK_BYTES - 4);
        if written != checksum(self.header.number, number, &block).to_le_bytes() {
            return Err(unusable(&*self.disk, &self.name, offset, "its checksum does not match"));
        }
        Ok(block)
    }
}

fn unusable(disk: &dyn Disk, name: &str, offset: u64, reason: &str) -> disk::Error {
    disk::Error::Io { drive: disk.label().to_string(), name: name.to_string(), offset, reason: reason.to_string() }
}

impl Header {
    /// Whether the slot file still has the sector with which it ended when the index was written.
    fn speaks_of(&self, slot: &dyn DiskFile) -> disk::Result<bool> {
        let sector = sector_before(slot, self.end)?;
        // The sector reads as zeros if its shard was deleted and reclaimed.
        Ok(crc32c(&sector) == self.before_end || sector == [0; SECTOR_BYTES])
    }
}

fn sector_before(slot: &dyn DiskFile, end: u64) -> disk::Result<[u8; SECTOR_BYTES]> {
    let mut sector = [0; SECTOR_BYTES];
    slot.read_at(end - SECTOR_BYTES as u64, &mut sector)?;
    Ok(sector)
}

/// Checksum of block `number` of the index with the random id `index`.
fn checksum(index: u64, number: u64, block: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    digest.update(&index.to_le_bytes());
    digest.update(&number.to_le_bytes());
    digest.update(block);
    u32::try_from(digest.finalize()).expect("a CRC-32 has 32 bits")
}

fn encode(header: &Header) -> Vec<u8> {
    let mut sector = Vec::with_capacity(SECTOR_BYTES);
    sector.put_slice(MAGIC);
    sector.put_u32_le(VERSION);
    sector.put_u32_le(header.before_end);
    sector.put_u64_le(header.salt);
    sector.put_u64_le(header.address.volume.0);
    sector.put_u32_le(header.address.generation.0);
    sector.put_u8(header.address.slot.0);
    sector.put_bytes(0, 3);
    sector.put_u64_le(header.number);
    sector.put_u64_le(header.end);
    sector.put_u64_le(header.blobs);
    sector.put_u64_le(header.totals.shards);
    sector.put_u64_le(header.totals.bytes);
    sector.put_u64_le(header.totals.digest);
    sector.resize(SECTOR_BYTES, 0);
    seal_with_crc(&mut sector);
    sector
}

fn decode(sector: &[u8; SECTOR_BYTES]) -> Result<Header, &'static str> {
    let mut fields = &sector[..];
    if fields[..8] != MAGIC[..] {
        return Err("not an index");
    }
    if !crc_holds(sector) {
        return Err("the checksum of its header does not match");
    }
    fields.advance(8);
    if fields.get_u32_le() != VERSION {
        return Err("it is of another format version");
    }
    let before_end = fields.get_u32_le();
    let salt = fields.get_u64_le();
    let (volume, generation, slot) = (VolumeId(fields.get_u64_le()), Generation(fields.get_u32_le()), SlotIndex(fields.get_u8()));
    fields.advance(3);
    let (number, end, blobs) = (fields.get_u64_le(), fields.get_u64_le(), fields.get_u64_le());
    let totals = Totals { shards: fields.get_u64_le(), bytes: fields.get_u64_le(), digest: fields.get_u64_le() };
    Ok(Header { salt, address: SlotAddress { volume, generation, slot }, number, end, before_end, blobs, totals })
}

fn put_id(target: &mut Vec<u8>, blob: BlobId) {
    target.put_u64_le(blob.writer.0);
    target.put_u64_le(blob.counter);
}

fn get_id(fields: &mut &[u8]) -> BlobId {
    BlobId { writer: WriterId(fields.get_u64_le()), counter: fields.get_u64_le() }
}

fn encode_row(target: &mut Vec<u8>, blob: BlobId, fate: BlobState) {
    put_id(target, blob);
    let (kind, Entry { offset, header_bytes, shard_bytes }) = match fate {
        BlobState::Living(entry) => (LIVING, entry),
        BlobState::Dead => (DEAD, Entry { offset: 0, header_bytes: 0, shard_bytes: 0 }),
    };
    target.put_u64_le(offset);
    target.put_u32_le(shard_bytes);
    target.put_u16_le(u16::try_from(header_bytes).expect("a header has some sectors"));
    target.put_u8(kind);
    target.put_u8(0);
}

fn decode_row(mut fields: &[u8]) -> Option<(BlobId, BlobState)> {
    let blob = get_id(&mut fields);
    let offset = fields.get_u64_le();
    let shard_bytes = fields.get_u32_le();
    let header_bytes = u32::from(fields.get_u16_le());
    match fields.get_u8() {
        LIVING => Some((blob, BlobState::Living(Entry { offset, header_bytes, shard_bytes }))),
        DEAD => Some((blob, BlobState::Dead)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;

    fn header() -> Header {
        Header {
            salt: 0x1122_3344_5566_7788,
            address: SlotAddress { volume: VolumeId(0xaa), generation: Generation(2), slot: SlotIndex(5) },
            number: 0x99,
            end: 0x2200,
            before_end: 0x0a0b_0c0d,
            blobs: 3,
            totals: Totals { shards: 2, bytes: 0x0100, digest: 0xfeed },
        }
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// A disk that must never be called.
    struct UnusedDisk;

    impl Disk for UnusedDisk {
        fn label(&self) -> &str {
            "untouched"
        }
        fn open(&self, _: &str, _: Open) -> disk::Result<Arc<dyn DiskFile>> {
            unreachable!()
        }
        fn list(&self, _: &str) -> disk::Result<Vec<disk::Entry>> {
            unreachable!()
        }
        fn create_folder(&self, _: &str) -> disk::Result<()> {
            unreachable!()
        }
        fn rename(&self, _: &str, _: &str) -> disk::Result<()> {
            unreachable!()
        }
        fn remove(&self, _: &str) -> disk::Result<()> {
            unreachable!()
        }
        fn sync_dir(&self, _: &str) -> disk::Result<()> {
            unreachable!()
        }
        fn space(&self) -> disk::Result<disk::Space> {
            unreachable!()
        }
        fn watch(&self, _: &str) -> disk::Result<()> {
            unreachable!()
        }
        fn verify(&self) -> disk::Result<()> {
            unreachable!()
        }
        fn close(&self, _: &str) {
            unreachable!()
        }
        fn closed(&self) -> Option<String> {
            unreachable!()
        }
        fn submit(&self, _: disk::Lane, _: Box<dyn FnOnce() + Send>) {
            unreachable!()
        }
    }

    #[test]
    fn an_index_that_came_while_the_former_one_was_done_without_stands() {
        let disk: Arc<dyn Disk> = Arc::new(UnusedDisk);
        let index = |totals| Index::new(&disk, "index".into(), Header { totals, ..header() }, vec![]);
        let former = Arc::new(index(Totals::default()));
        let catalog = Catalog::over(Some(former.clone()));
        catalog.insert(BlobId { writer: WriterId(1), counter: 1 }, Entry { offset: 0x2200, header_bytes: 512, shard_bytes: 7 });
        // The scan that replaces the old index covers only that index's prefix, and finishes late.
        catalog.rest_on(index(catalog.totals()));
        catalog.do_without_index(&former, Catalog::default());
        assert_eq!((catalog.totals().shards, catalog.totals().bytes), (1, 7));
        assert_eq!(catalog.spread(), (0, header().blobs));
    }

    #[test]
    fn bytes_of_an_index_never_change() {
        let sector = encode(&header());
        let expected = "4b53544e494e4458010000000d0c0b0a8877665544332211aa00000000000000020000000500000099000000000000000022000000000000\
                        030000000000000002000000000000000001000000000000edfe000000000000";
        assert_eq!(hex(&sector[..88]), expected);
        assert!(sector[88..508].iter().all(|&byte| byte == 0));
        assert_eq!(decode(&sector.try_into().unwrap()), Ok(header()));

        let blob = BlobId { writer: WriterId(3), counter: 4 };
        let living = BlobState::Living(Entry { offset: 0x2000, header_bytes: 512, shard_bytes: 0x0102 });
        for (fate, expected) in [
            (living, "0300000000000000040000000000000000200000000000000201000000020100"),
            (BlobState::Dead, "0300000000000000040000000000000000000000000000000000000000000200"),
        ] {
            let mut row = Vec::new();
            encode_row(&mut row, blob, fate);
            assert_eq!(hex(&row), expected);
            assert_eq!(decode_row(&row), Some((blob, fate)));
        }
        assert_eq!(checksum(0x99, 1, &[7; BLOCK_BYTES - 4]), 0xb702_f870);
    }
}
