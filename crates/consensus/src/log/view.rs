//! [`LogView`] reads the log of a drive without changing it and without a driver. The judge of raw drives uses it. It continues where it
//! stopped, so frequent reads are cheap.
//!
//! It shares only the decoding of sectors, batches and entries with recovery, and decides independently what is durable. A batch counts
//! when all its sectors were written and a copy of its head is left; entries in rotten sectors are lost. Any other batch that others
//! follow is lost, and the next batch's head repeats its records.

use super::batch::{Head, HeadRecord, StoredBatch, kind_of};
use super::sector::{SECTOR_BYTES, SectorCondition, judge};
use super::{FOLDER, generation_of, segment_name};
use bytes::Bytes;
use protocol::{GroupId, ReplicaId};
use runtime::disk::{self, Disk, DiskFile, Open};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Sectors behind an unreadable batch in which the next one is looked for.
const AHEAD_SECTORS: u32 = 64;
/// Sectors that are read at once where only their conditions matter: 256 KiB, which stay in the processor's cache.
pub(super) const SCAN_SECTORS: u32 = 512;

/// An entry of a replica's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoggedEntry {
    pub term: u64,
    /// A change of the group's members, not a command.
    pub change: bool,
    /// See [`crate::inspect::decode_command`].
    pub data: Bytes,
}

/// What the log of a drive says of one replica.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicaLog {
    pub term: u64,
    pub vote: u64,
    /// Raft's commit index as it was last written: the true one may be higher.
    pub commit: u64,
    /// It left its group.
    pub removed: bool,
    /// It must never run again: its state differed from the others', or what it had acknowledged was missing.
    pub damaged: bool,
    /// Entries up to this are gone from the log, as a checkpoint or a snapshot holds them.
    pub start: u64,
    /// By index; gaps are entries that the drive lost. Those up to `start` stay until [`LogView::forget`]: they may have been
    /// written and cut between two looks.
    pub entries: BTreeMap<u64, LoggedEntry>,
    /// The term of each entry after `start` that was written and is lost, by index; 0 if it is not known. The last entry may be one.
    pub lost: BTreeMap<u64, u64>,
}

impl ReplicaLog {
    /// Whether it holds the entry `index` of `term`, or a checkpoint or snapshot that it was cut behind does.
    pub fn holds(&self, index: u64, term: u64) -> bool {
        self.start >= index || self.entries.get(&index).is_some_and(|entry| entry.term == term)
    }
}

/// The log of one drive.
#[derive(Clone, Default)]
pub struct LogView {
    at: Option<ReadCursor>,
    replicas: BTreeMap<(GroupId, ReplicaId), ReplicaLog>,
    lost_batches: u64,
}

/// Where reading goes on.
#[derive(Clone, Copy)]
struct ReadCursor {
    generation: u64,
    sector: u32,
    /// Number of the next batch.
    batch: u32,
    /// The first good sector of the batch before, and its CRC.
    last: (u32, [u8; 4]),
}

impl ReadCursor {
    /// Whether the last batch that was read is still there.
    fn stands(&self, disk: &dyn Disk) -> disk::Result<bool> {
        let file = disk.open(&segment_name(self.generation), Open::Existing)?;
        let (bytes, found) = sectors(&file, self.generation, self.last.0, self.last.0 + 1)?;
        Ok(matches!(found.first(), Some(SectorCondition::Good(_))) && bytes.first_chunk() == Some(&self.last.1))
    }
}

/// A batch of which every sector was written. Some may have rotted since.
struct WholeBatch {
    head: Head,
    bytes: Vec<u8>,
    found: Vec<SectorCondition>,
    head_sectors: usize,
}

impl WholeBatch {
    fn read(&self) -> StoredBatch<'_> {
        StoredBatch { bytes: &self.bytes, found: &self.found, head: self.head_sectors }
    }
}

impl LogView {
    /// Take in what was written since the last call; whether there was anything.
    pub fn advance(&mut self, disk: &dyn Disk) -> disk::Result<bool> {
        let mut generations: Vec<u64> = disk.list(FOLDER)?.iter().filter_map(|entry| generation_of(&entry.name)).collect();
        generations.sort_unstable();
        let gone = match self.at {
            None => false,
            Some(at) => !generations.contains(&at.generation) || !at.stands(disk)?,
        };
        if gone {
            // Cut away before it was read to its end: what is still needed stands in the segments that are left. Or another
            // drive, or an older copy, lies here now.
            *self = LogView { lost_batches: self.lost_batches, ..LogView::default() };
        }
        let mut changed = false;
        if let Some(at) = self.at {
            changed |= self.read_on(disk, at.generation, None)?;
        }
        for generation in generations {
            if self.at.is_some_and(|at| generation <= at.generation) {
                continue;
            }
            let file = disk.open(&segment_name(generation), Open::Existing)?;
            // A segment whose first batch is not there was never begun.
            let Some(first) = whole_batch(&file, generation, 0, 0)? else { continue };
            if let Some(at) = self.at {
                if first.head.previous_generation != at.generation {
                    continue;
                }
                self.read_on(disk, at.generation, Some(first.head.previous_sectors))?;
                if self.at.is_some_and(|at| at.sector < first.head.previous_sectors) {
                    self.lose(&first.head);
                }
            }
            self.take(generation, 0, 0, &first);
            self.read_on(disk, generation, None)?;
            changed = true;
        }
        Ok(changed)
    }

    /// The replicas that the log knows.
    pub fn replicas(&self) -> &BTreeMap<(GroupId, ReplicaId), ReplicaLog> {
        &self.replicas
    }

    /// What the log says of one of them.
    pub fn replica(&self, group: GroupId, replica: ReplicaId) -> Option<&ReplicaLog> {
        self.replicas.get(&(group, replica))
    }

    /// Entries of `group` up to `index` are no longer asked for.
    pub fn forget(&mut self, group: GroupId, index: u64) {
        for ((_, _), replica) in self.replicas.iter_mut().filter(|((of, _), _)| *of == group) {
            replica.entries = replica.entries.split_off(&(replica.start.min(index) + 1));
        }
    }

    /// Batches that were written once and are lost, wholly or in part.
    pub fn lost_batches(&self) -> u64 {
        self.lost_batches
    }

    /// Whether there are batches or rotten sectors after the point where reading ended. They are lost, and it is unknown which terms, votes
    /// and entries they held. A torn last batch is no such loss: its sectors are intact or unwritten.
    pub fn is_cut_short(&self, disk: &dyn Disk) -> disk::Result<bool> {
        let mut buffer = vec![0; SCAN_SECTORS as usize * SECTOR_BYTES];
        for entry in disk.list(FOLDER)? {
            let Some(generation) = generation_of(&entry.name) else { continue };
            if self.at.is_some_and(|at| generation < at.generation) {
                continue;
            }
            let file = disk.open(&segment_name(generation), Open::Existing)?;
            let (from, after) = match self.at {
                Some(at) if generation == at.generation => (at.sector, Some(at.batch)),
                // The torn batch may be the first of a new segment.
                _ => (0, whole_batch(&file, generation, 0, 0)?.is_none().then_some(0)),
            };
            let lost = |found: &SectorCondition| match found {
                SectorCondition::Good(header) => after.is_none_or(|after| header.batch > after),
                SectorCondition::Rotten => true,
                SectorCondition::Unwritten => false,
            };
            // Unwritten sectors do not end the search: a drive may have lost a stretch in the middle of the log.
            let end = sector_count(&file)?;
            for first in (from..end).step_by(SCAN_SECTORS as usize) {
                let chunk = &mut buffer[..SCAN_SECTORS.min(end - first) as usize * SECTOR_BYTES];
                if read_and_judge(&file, generation, first, chunk)?.iter().any(lost) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Read the batches of segment `generation` that follow, at most to sector `end`.
    fn read_on(&mut self, disk: &dyn Disk, generation: u64, end: Option<u32>) -> disk::Result<bool> {
        let file = disk.open(&segment_name(generation), Open::Existing)?;
        let mut changed = false;
        while let Some(ReadCursor { sector, batch, .. }) = self.at {
            if end.is_some_and(|end| sector >= end) {
                break;
            }
            if let Some(whole) = whole_batch(&file, generation, sector, batch)? {
                self.take(generation, sector, batch, &whole);
                changed = true;
                continue;
            }
            // Not written yet, or lost: then the one after it is there.
            let Some(next) = find_batch(&file, generation, sector + 1, batch + 1, end)? else { break };
            let Some(whole) = whole_batch(&file, generation, next, batch + 1)? else { break };
            self.lose(&whole.head);
            self.take(generation, next, batch + 1, &whole);
            changed = true;
        }
        Ok(changed)
    }

    /// The batch before that of `head` is lost.
    fn lose(&mut self, head: &Head) {
        self.lost_batches += 1;
        for record in &head.previous {
            self.note(record);
        }
    }

    /// Take in all of a record but the data of its entries, which count as lost until they are read.
    fn note(&mut self, record: &HeadRecord) -> &mut ReplicaLog {
        let replica = self.replicas.entry((record.key.group, record.key.replica)).or_default();
        if let Some(hard) = record.hard {
            (replica.term, replica.vote, replica.commit) = (hard.term, hard.vote, hard.commit);
        }
        replica.removed |= record.removed;
        replica.damaged |= record.damaged;
        if let Some(start) = record.start {
            replica.start = start.index;
            if record.reset {
                replica.entries.clear();
                replica.lost.clear();
            }
        }
        for (index, term) in record.lost.iter().flat_map(|run| run.names()) {
            replica.entries.remove(&index);
            replica.lost.insert(index, term);
        }
        if !record.entries.is_empty() {
            replica.entries.split_off(&record.first());
            replica.lost.split_off(&record.first());
            replica.lost.extend(record.names());
        }
        replica.lost = replica.lost.split_off(&(replica.start + 1));
        replica
    }

    fn take(&mut self, generation: u64, sector: u32, batch: u32, whole: &WholeBatch) {
        self.lost_batches += u64::from(whole.found.contains(&SectorCondition::Rotten));
        for record in &whole.head.records {
            let replica = self.note(record);
            for entry in whole.read().decode_entries(record).unwrap_or_default() {
                replica.lost.remove(&entry.index);
                replica.entries.insert(entry.index, LoggedEntry { term: entry.term, change: kind_of(&entry) == 1, data: entry.data });
            }
        }
        let count = u32::try_from(whole.found.len()).expect("batches are bounded");
        let good = whole.found.iter().position(|found| *found != SectorCondition::Rotten).expect("its head was read");
        let crc: [u8; 4] = *whole.bytes[good * SECTOR_BYTES..].first_chunk().expect("a batch has sectors");
        self.at = Some(ReadCursor { generation, sector: sector + count, batch: batch + 1, last: (sector + good as u32, crc) });
    }
}

fn sector_count(file: &Arc<dyn DiskFile>) -> disk::Result<u32> {
    Ok(u32::try_from(file.len()? / SECTOR_BYTES as u64).expect("segments are bounded"))
}

/// Sectors `from..to` of a segment, fewer at its end.
fn sectors(file: &Arc<dyn DiskFile>, generation: u64, from: u32, to: u32) -> disk::Result<(Vec<u8>, Vec<SectorCondition>)> {
    let count = sector_count(file)?.min(to).saturating_sub(from) as usize;
    if count == 0 {
        // A batch may end where its file does.
        return Ok((Vec::new(), Vec::new()));
    }
    let mut bytes = vec![0; count * SECTOR_BYTES];
    let found = read_and_judge(file, generation, from, &mut bytes)?;
    Ok((bytes, found))
}

/// Fill `bytes` with the sectors from `from` on, and judge them. Those that cannot be read are rotten.
fn read_and_judge(file: &Arc<dyn DiskFile>, generation: u64, from: u32, bytes: &mut [u8]) -> disk::Result<Vec<SectorCondition>> {
    let mut readable = vec![true; bytes.len() / SECTOR_BYTES];
    let start = u64::from(from) * SECTOR_BYTES as u64;
    match file.read_at(start, bytes) {
        Ok(()) => {}
        Err(disk::Error::Io { .. }) => {
            for (nth, sector) in bytes.chunks_mut(SECTOR_BYTES).enumerate() {
                readable[nth] = file.read_at(start + (nth * SECTOR_BYTES) as u64, sector).is_ok();
            }
        }
        Err(error) => return Err(error),
    }
    let judged = bytes.chunks(SECTOR_BYTES).zip(from..).zip(&readable);
    Ok(judged.map(|((sector, at), readable)| if *readable { judge(sector, generation, at) } else { SectorCondition::Rotten }).collect())
}

/// The batch that begins at `sector`, if it is number `batch`, all of it was written, and its head can be read.
fn whole_batch(file: &Arc<dyn DiskFile>, generation: u64, sector: u32, batch: u32) -> disk::Result<Option<WholeBatch>> {
    let (_, mut ahead) = sectors(file, generation, sector, sector + 1)?;
    if ahead.contains(&SectorCondition::Rotten) {
        ahead = sectors(file, generation, sector, sector.saturating_add(AHEAD_SECTORS))?.1;
    }
    // Each good sector tells the shape of its batch.
    let first = (0_u32..).zip(ahead).find(|(_, found)| *found != SectorCondition::Rotten);
    let Some((index, SectorCondition::Good(first))) = first else { return Ok(None) };
    if first.index != index || first.batch != batch {
        return Ok(None);
    }
    let (bytes, found) = sectors(file, generation, sector, sector.saturating_add(first.count))?;
    let there = |found: &SectorCondition| match found {
        SectorCondition::Good(header) => header.batch == batch,
        SectorCondition::Rotten => true,
        SectorCondition::Unwritten => false,
    };
    if found.len() < first.count as usize || !found.iter().all(there) {
        return Ok(None);
    }
    let head_sectors = usize::from(first.head);
    let head = StoredBatch { bytes: &bytes, found: &found, head: head_sectors }.decode_head();
    Ok(head.map(|head| WholeBatch { head, bytes, found, head_sectors }))
}

/// Where batch number `batch` begins, not far behind `from`.
fn find_batch(file: &Arc<dyn DiskFile>, generation: u64, from: u32, batch: u32, end: Option<u32>) -> disk::Result<Option<u32>> {
    let to = end.unwrap_or(u32::MAX).min(from.saturating_add(AHEAD_SECTORS));
    let (_, found) = sectors(file, generation, from, to)?;
    Ok((from..).zip(&found).find_map(|(at, found)| match found {
        SectorCondition::Good(header) if header.batch == batch => at.checked_sub(header.index),
        _ => None,
    }))
}
