//! The Raft log of one drive, shared by all replicas that live on it.
//!
//! Always holds:
//! - One batch is written and synced before the next begins. A batch is durable when [`Log::write`] returns.
//! - Every segment starts with the terms and votes of all replicas, so only entries pin an old segment.
//! - A start continues in the last segment and needs no free space. It first zeroes the remains of a torn batch, durably, so that they
//!   never mix with a new one.
//! - A batch that finds no room counts as not written.

mod batch;
mod key;
mod leaders;
mod meter;
mod places;
mod recovery;
mod remnant;
mod rescued;
mod room;
mod sector;
mod spares;
mod view;

pub use batch::{Record, Run};
pub(crate) use batch::{is_command, kind_of, runs, type_of};
pub use key::{Hard, Key, Start};
pub(crate) use leaders::read_leaders;
pub use meter::LogMeter;
pub use places::{EntrySector, entry_sectors};
pub use recovery::ReplayedReplica;
pub(crate) use remnant::LogRemnant;
pub use view::{LogView, LoggedEntry, ReplicaLog};

use crate::error::Error;
use batch::{BatchPosition, EncodedBatch, HeadRecord};
use protocol::DriveId;
use recovery::{ReplayedLog, Segment, forget_live, note_live, replay};
use runtime::disk::{self, Disk, DiskFile, Open};
use runtime::probe::blocking_waypoint;
use runtime::time;
use sector::{PAGE_BYTES, SECTOR_BYTES};
use spares::Spares;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Folder of everything that this crate keeps on a drive.
pub(crate) const FOLDER: &str = "raft";
/// Batches of a segment after which a spare is tried to be had again, if there is none.
const SPARE_EVERY: u32 = 64;
/// One part in this many of each segment, its end, is for batches without commands: votes, and what lets go of older segments, find room
/// where nothing else does.
const LIGHT_PARTS: usize = 16;
/// A new segment is filled with zeros in this many steps, ahead of its batches.
const ZEROED_PARTS: u32 = 64;
/// The zeros are written a page at a time. Linux caches a longer write as one unit, and counts all of it for each later write into it.
const ZERO_PAGE: [u8; PAGE_BYTES] = [0; PAGE_BYTES];
/// A step's remaining zeros are left out after this time. The page cache takes a whole step in far less.
const ZEROING_MAX: Duration = Duration::from_millis(50);

/// What every segment's first batch repeats of a replica.
#[derive(Clone, Debug, Default)]
struct ReplicaSummary {
    /// `None` if the vote is lost or was never written. Repeating it must not turn it into "has not voted".
    hard: Option<Hard>,
    start: Start,
    damaged: bool,
    removed: bool,
    /// Index and term of entries that are lost.
    lost: BTreeMap<u64, u64>,
}

/// The log of one drive. Calls block on the drive.
pub struct Log {
    disk: Arc<dyn Disk>,
    drive: DriveId,
    /// Generations of the segments, oldest first; the last one is written to.
    generations: Vec<u64>,
    /// Entries that each of them holds and that may still be needed: first and last.
    live: Vec<BTreeMap<Key, (u64, u64)>>,
    /// The last segment, unless there is none yet, or the drive does not let its end be written to.
    active: Option<ActiveSegment>,
    /// Then: which one it is, and where it ends.
    before: Option<(u64, u32)>,
    table: Vec<HeadRecord>,
    summaries: BTreeMap<Key, ReplicaSummary>,
    spares: Spares,
    next_generation: u64,
    /// Segments in which rot was found.
    rotten: BTreeSet<u64>,
    /// The signatures that were written since the note of them was.
    unnoted_leaders: leaders::Leaders,
    /// Bytes of the batches since [`Log::take_written_bytes`].
    written_bytes: u64,
}

/// The segment that is written to.
struct ActiveSegment {
    file: Arc<dyn DiskFile>,
    sectors: u32,
    next_sector: u32,
    next_batch: u32,
    /// Sectors below this one need no zeros ahead of their batches.
    written: u32,
}

impl ActiveSegment {
    /// Sectors that are free.
    fn left(&self) -> usize {
        self.sectors.saturating_sub(self.next_sector) as usize
    }

    fn left_for_commands(&self) -> usize {
        self.left().saturating_sub(self.sectors as usize / LIGHT_PARTS)
    }

    /// Round `sector` up to a page boundary, or to the segment's end if that comes first: a write must not grow the file.
    fn page_end(&self, sector: u32) -> u32 {
        sector.next_multiple_of((PAGE_BYTES / SECTOR_BYTES) as u32).min(self.sectors)
    }

    /// Write zeros behind the batch of `sectors` that was just written, if it is small and has reached new blocks.
    ///
    /// The first write to a reserved block changes the file system's own tables, and its sync takes about twice as long. One such sync
    /// then serves many small batches. Zeros behind the last batch are unwritten sectors, whichever of them a power cut keeps.
    fn zero_behind(&mut self, sectors: u32) -> disk::Result<()> {
        let end = self.page_end(self.next_sector + sectors);
        let step = self.sectors / ZEROED_PARTS;
        if sectors >= step / 4 || end <= self.written || end >= self.sectors {
            return Ok(());
        }
        self.written = self.page_end(end + step);
        let (from, to) = (end as usize * SECTOR_BYTES, self.written as usize * SECTOR_BYTES);
        let zero = |at: usize| self.file.write_at(at as u64, &ZERO_PAGE[..ZERO_PAGE.len().min(to - at)]);
        // Where writes wait for the drive, each page queues behind those of checkpoints, and a step would hold up entries and votes for
        // seconds. Recovery does not need the zeros: a reserved block reads as zeros too.
        let begun = time::now();
        match (from..to).step_by(ZERO_PAGE.len()).take_while(|_| time::since(begun) < ZEROING_MAX).try_for_each(zero) {
            // Some file systems ignore reservations. The batch is whole and must count, so this is no lack of room for it.
            Err(disk::Error::Full { .. }) => {
                self.written = self.sectors;
                Ok(())
            }
            written => written,
        }
    }
}

fn sectors_of(file: &dyn DiskFile) -> disk::Result<u32> {
    Ok(u32::try_from(file.len()? / SECTOR_BYTES as u64).expect("segments are bounded"))
}

fn segment_name(generation: u64) -> String {
    format!("{FOLDER}/log-{generation:016x}.seg")
}

fn generation_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_circumfix("log-", ".seg")?, 16).ok()
}

/// The generation that a spare is named after.
fn generation_in(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_suffix(".seg")?.rsplit('-').next()?, 16).ok()
}

impl Log {
    /// Open the log of a drive, or create it if `create` and there is none.
    ///
    /// `replicas` are those that live on the drive. Each gets a summary in the log if it has none.
    pub fn open(
        disk: Arc<dyn Disk>,
        drive: DriveId,
        segment_bytes: u64,
        create: bool,
        replicas: &[Key],
    ) -> Result<(Log, BTreeMap<Key, ReplayedReplica>), Error> {
        disk.create_folder(FOLDER)?;
        let files = disk.list(FOLDER)?;
        let mut generations: Vec<u64> = files.iter().filter_map(|entry| generation_of(&entry.name)).collect();
        generations.sort_unstable();
        let mut segments = Vec::with_capacity(generations.len());
        for generation in &generations {
            let file = disk.open(&segment_name(*generation), Open::Existing)?;
            segments.push(Segment::read(file.as_ref(), *generation)?);
        }
        let ReplayedLog { replicas: mut recovered, chain, live, table, next_batch } = replay(disk.label(), &segments)?;
        let rotten = segments.iter().filter(|segment| segment.has_rot()).map(|segment| segment.generation).collect();
        if chain.is_empty() && !create {
            return Err(Error::Damaged {
                drive: disk.label().to_owned(),
                what: "Raft log".to_owned(),
                detail: "this drive took part in groups before, and its log is gone".to_owned(),
            });
        }
        let before = chain.last().copied();
        let mut active = None;
        if let Some((last, end)) = before {
            let file = disk.open(&segment_name(last), Open::Existing)?;
            // The process may have been killed before it synced the last batch, which counts as acknowledged from now on. All earlier
            // batches are synced already.
            file.sync()?;
            let segment = segments.iter().find(|segment| segment.generation == last).expect("the chain is of these");
            match segment.clear(file.as_ref(), end as usize) {
                Ok(()) => {
                    active = Some(ActiveSegment { sectors: sectors_of(file.as_ref())?, file, next_sector: end, next_batch, written: end })
                }
                Err(error @ disk::Error::Closed { .. }) => return Err(error.into()),
                Err(error) => tracing::warn!(drive = disk.label(), %error, "cannot clear the Raft log's tail; using a new segment"),
            }
        }
        for key in replicas {
            recovered.entry(*key).or_default();
        }
        let summaries = recovered
            .iter()
            .map(|(key, one)| {
                let ReplayedReplica { start, damaged, removed, .. } = *one;
                (*key, ReplicaSummary { hard: one.hard, start, damaged, removed, lost: one.lost.clone() })
            })
            .collect();
        let spares = Spares::found(disk.clone(), segment_bytes, &files);
        let next_generation = generations.last().copied().max(spares.last_generation()).map_or(1, |last| last + 1);
        let mut log = Log {
            active,
            disk,
            drive,
            generations: chain.iter().map(|(generation, _)| *generation).collect(),
            live,
            before,
            table,
            summaries,
            spares,
            next_generation,
            rotten,
            unnoted_leaders: BTreeMap::new(),
            written_bytes: 0,
        };
        // Torn beginnings of segments, and old ones whose removal was not durable.
        for segment in &segments {
            if !log.generations.contains(&segment.generation) {
                log.retire_superfluous(segment)?;
            }
        }
        drop(segments);
        if log.generations.last().is_none_or(|last| log.rotten.contains(last)) {
            // Where rot was found there may come to be more: nothing is added to it, if there is room elsewhere.
            match log.roll(&[]) {
                Err(error) if error.is_full() && log.before.is_some() => {}
                begun => begun?,
            }
        }
        log.cut()?;
        log.look_for_room()?;
        Ok((log, recovered))
    }

    /// Keep the file of a segment that is not of the log, or remove it.
    fn retire_superfluous(&mut self, segment: &Segment) -> Result<(), Error> {
        let generation = segment.generation;
        if self.generations.last().is_none_or(|last| generation > *last) {
            // A later start may give out its generation again, and this very file with it.
            let file = self.disk.open(&segment_name(generation), Open::Existing)?;
            match segment.clear(file.as_ref(), 0) {
                Ok(()) => _ = self.rotten.remove(&generation),
                Err(error @ disk::Error::Closed { .. }) => return Err(error.into()),
                Err(_) => _ = self.rotten.insert(generation),
            }
        }
        self.retire(generation)
    }

    /// Whether the oldest segment is wanted back, as there is little or no room for others.
    pub fn is_short(&self) -> bool {
        self.generations.len() > 1 && (self.spares.are_short() || self.spares.drive_tight)
    }

    /// Make `records` durable: one write, one sync. Then let go of what they made superfluous.
    ///
    /// If there is no room (`Error::is_full`) nothing was written that counts. After any other error nothing is known of the records, and
    /// the drive is closed.
    pub(crate) fn write(&mut self, records: &[Record]) -> Result<(), Error> {
        let encoded = EncodedBatch::new(self.drive, self.table.clone(), None, records);
        let light = !records.iter().any(Record::has_commands);
        let fits = |active: &ActiveSegment| encoded.sectors() <= if light { active.left() } else { active.left_for_commands() };
        if self.active.as_ref().is_some_and(fits) {
            let put = self.put(&encoded, records);
            if put.as_ref().is_err_and(Error::is_full) {
                // Its blocks were reserved, but some file systems write elsewhere. What there is of it is left behind, as a torn batch.
                let end = self.active.take().map(|active| active.next_sector);
                self.before = self.generations.last().copied().zip(end);
            }
            put?;
        } else {
            self.roll(records)?;
            self.note_leaders();
        }
        self.cut()?;
        self.make_ahead()
    }

    /// How much of its segments the batches since the last call have used up.
    pub(crate) fn take_written_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.written_bytes)
    }

    /// Segments on the drive.
    pub fn segments(&self) -> usize {
        self.generations.len()
    }

    /// Replicas whose entries keep the oldest segment, if it is not the one that is written to. They are in order.
    pub fn pinned_by(&self) -> Vec<Key> {
        if self.generations.len() < 2 { Vec::new() } else { self.live[0].keys().copied().collect() }
    }

    /// Write one encoded batch at the end of the active segment and sync it.
    fn put(&mut self, encoded: &EncodedBatch, records: &[Record]) -> Result<(), Error> {
        let generation = *self.generations.last().expect("the active one is the last");
        let active = self.active.as_mut().expect("one was begun");
        let mut bytes = encoded.place(BatchPosition { generation, sector: active.next_sector, batch: active.next_batch });
        let sectors = u32::try_from(encoded.sectors()).expect("batches are bounded");
        // The kernel reads an uncached page before it changes a part of it, so the write is padded to its page's end. The zeros replace
        // only unwritten sectors, and count as such. The next batch overwrites them: recovery looks for it right behind this one.
        let end = active.next_sector + sectors;
        let padding = active.page_end(end).saturating_sub(end);
        bytes.resize((sectors + padding) as usize * SECTOR_BYTES, 0);
        let written = match active.file.write_at(u64::from(active.next_sector) * SECTOR_BYTES as u64, &bytes) {
            Err(error @ disk::Error::Full { .. }) => return Err(error.into()),
            Err(error) => Err(error),
            Ok(()) => active.zero_behind(sectors).and_then(|()| {
                blocking_waypoint("consensus-batch-written");
                active.file.sync()
            }),
        };
        if let Err(error) = written {
            // Whether the bytes are there is unknown, and the next batch would claim that they are.
            self.disk.close(&format!("Raft log: {error}"));
            return Err(error.into());
        }
        active.next_sector += sectors;
        active.next_batch += 1;
        self.written_bytes += u64::from(sectors) * SECTOR_BYTES as u64;
        assert_eq!(encoded.head.records.len(), records.len(), "the records that are noted are those that were written");
        self.table.clone_from(&encoded.head.records);
        for record in records {
            self.remember_leaders(record);
            let summary = self.summaries.entry(record.key).or_default();
            summary.hard = record.hard.or(summary.hard);
            if let Some(start) = record.start {
                summary.start = start;
                summary.lost = if record.reset { BTreeMap::new() } else { summary.lost.split_off(&(start.index + 1)) };
                forget_live(&mut self.live, record.key, start.index, record.reset);
            }
            summary.damaged |= record.damaged;
            summary.lost.extend(record.lost.iter().flat_map(|run| run.names()));
            summary.removed |= record.removed;
            if let Some(first) = record.entries.first() {
                summary.lost.split_off(&first.index);
                note_live(&mut self.live, record.key, first.index, record.entries.len() as u64);
            }
        }
        Ok(())
    }

    /// Begin a new segment: its first batch holds the summary of every replica, and `records`.
    fn roll(&mut self, records: &[Record]) -> Result<(), Error> {
        let last = self.active.as_ref().map(|active| active.next_sector).zip(self.generations.last().copied());
        let before = last.map(|(end, generation)| (generation, end)).or(self.before);
        let mut all: Vec<Record> = self
            .summaries
            .iter()
            .map(|(key, one)| Record {
                key: *key,
                hard: one.hard,
                start: Some(one.start),
                damaged: one.damaged,
                removed: one.removed,
                lost: runs(one.lost.iter().map(|(index, term)| (*index, *term))),
                ..Record::default()
            })
            .collect();
        all.extend_from_slice(records);
        let encoded = EncodedBatch::new(self.drive, self.table.clone(), before, &all);
        let bytes_min = (encoded.sectors() * SECTOR_BYTES) as u64;
        let generation = self.next_generation;
        assert!(self.generations.last().is_none_or(|last| *last < generation), "old sectors must not pass for new ones");
        let (file, is_reused) = self.spares.begin(generation, bytes_min)?;
        self.next_generation += 1;
        self.disk.sync_dir(FOLDER)?;
        let sectors = sectors_of(file.as_ref())?;
        let active = ActiveSegment { sectors, file, next_sector: 0, next_batch: 0, written: if is_reused { sectors } else { 0 } };
        let former = self.active.replace(active);
        self.generations.push(generation);
        self.live.push(BTreeMap::new());
        let begun = self.put(&encoded, &all);
        if begun.as_ref().is_err_and(Error::is_full) {
            // It was not begun after all: the next batch goes behind the one before, or begins another one.
            self.active = former;
            self.generations.pop();
            self.live.pop();
            self.disk.remove(&segment_name(generation))?;
            self.disk.sync_dir(FOLDER)?;
        }
        begun
    }

    /// Let go of the oldest segments while nothing in them is needed.
    fn cut(&mut self) -> Result<(), Error> {
        assert_eq!(self.generations.len(), self.live.len(), "each segment has its list of needed entries");
        while self.generations.len() > 1 && self.live[0].is_empty() {
            runtime::probe!("consensus-log-segment-cut");
            match self.retire(self.generations[0]) {
                // Even that takes room on some file systems. It is tried again behind the next batch.
                Err(error) if error.is_full() => return Ok(()),
                retired => retired?,
            }
            self.generations.remove(0);
            self.live.remove(0);
        }
        Ok(())
    }

    /// Keep a segment's file for reuse, or remove it. Durable one by one: a later one must not go before an older.
    fn retire(&mut self, generation: u64) -> Result<(), Error> {
        self.spares.keep(generation, self.rotten.contains(&generation))?;
        self.rotten.remove(&generation);
        self.disk.sync_dir(FOLDER)?;
        Ok(())
    }

    /// Have a file ready for the next segment.
    fn make_ahead(&mut self) -> Result<(), Error> {
        let due = self.active.as_ref().is_some_and(|active| active.next_batch % SPARE_EVERY == 1);
        // On a tight drive the segment before is about to become the spare. Another file would take the clients' space meanwhile.
        let has_time = self.active.as_ref().is_some_and(|active| active.next_sector < active.sectors / 2);
        let is_coming = self.spares.drive_tight && self.spares.are_short() && self.generations.len() > 1 && has_time;
        if due && !is_coming { self.look_for_room() } else { Ok(()) }
    }
}

#[cfg(test)]
pub(crate) mod tests;
