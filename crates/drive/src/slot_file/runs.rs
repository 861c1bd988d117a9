//! Reclaims runs of adjacent deleted shards. A deleted shard keeps its header for recovery, so a small one frees no space by itself. Here a
//! whole run becomes one void record, and everything after its first sector is punched out.
//!
//! Invariants:
//! - A run never covers tombstones. Otherwise deleted blobs would reappear when the index is lost.
//! - A run never crosses the end of the index, because the next start begins to read there.
//! - Nothing is reclaimed while the catalog may be incomplete.

use super::{SlotFile, WriteResult};
use crate::entry::BlobState;
use crate::read_error::ReadErrorPolicy;
use crate::record::{self, Content, HEADER_BYTES_MAX, Record};
use crate::recovery::Pages;
use crate::slot_header::{RECORDS_START, TOMBSTONES_VERSION};
use crate::{Refusal, SECTOR_BYTES, index};
use protocol::BlobId;
use runtime::disk;
use runtime::probe::blocking_waypoint;
use std::ops::Range;

/// Space is reclaimed in whole blocks of this size.
const HOLE_BYTES: u64 = 4096;
/// Shorter runs are left alone. So a void header never overwrites the sector before the end of an index, whose checksum the index stores.
const RUN_BYTES_MIN: u64 = 2 * HOLE_BYTES;
/// Entries of the catalog that are read at a time.
const FATES_AT_ONCE: usize = 4096;
/// Limits of one step. The slot's writers wait during a step.
const RUNS_AT_ONCE: usize = 1000;
const BYTES_AT_ONCE: u64 = 64 << 20;
/// A round reads the whole catalog. So it begins only after this many deletions, and after one in `DEAD_SHARE` shards was deleted.
const DEAD_MIN: u64 = 8;
const DEAD_SHARE: u64 = 64;

fn bytes_at_once() -> u64 {
    runtime::shrinkable("hole-bytes", BYTES_AT_ONCE, 32 << 10)
}

/// A round over the runs of a slot.
#[derive(Default)]
pub(super) struct Round {
    /// Shards deleted since the last round began.
    pub dead: u64,
    /// The offset at which the running round continues.
    at: Option<u64>,
    /// A round has begun since the slot was opened.
    was_one: bool,
    /// Punch existing void records again: a crash may have come between writing and punching them.
    repeats: bool,
}

impl Round {
    /// `dead` shards were found deleted when the slot was opened.
    pub(super) fn after(dead: u64) -> Round {
        Round { dead, ..Round::default() }
    }
}

/// A bitmap of the sectors that belong to live shards.
struct LiveSectors {
    words: Vec<u64>,
    shards: u64,
}

/// Deleted records without anything between them.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Run {
    range: Range<u64>,
    records: u32,
    /// The range that contains all space not reclaimed yet.
    fresh: Option<Range<u64>>,
    /// The bytes that reclaiming it frees.
    gained: u64,
}

impl Run {
    fn new(at: u64) -> Run {
        Run { range: at..at, records: 0, fresh: None, gained: 0 }
    }

    fn add(&mut self, record: &Record) {
        assert_eq!(record.offset, self.range.end, "a run has no gaps: a live shard in one would be punched");
        let (at, next) = (record.offset, record.offset + record.total_bytes());
        let data = at + record.header_bytes() as u64..next;
        let fresh = match record.content {
            // Its header is of no use any more.
            Content::Void { .. } if self.records > 0 => Some(at..data.start),
            Content::Void { .. } => None,
            Content::Shard(_) | Content::Tombstones(_) => {
                let hole = hole(data);
                self.gained += next - at - (hole.end - hole.start);
                Some(at..next)
            }
        };
        if let Some(fresh) = fresh {
            self.fresh = Some(self.fresh.take().map_or(fresh.start, |former| former.start)..fresh.end);
        }
        self.range.end = next;
        self.records += 1;
    }

    /// The blocks that can go when the first sector is a void's header.
    fn hole(&self, repeats: bool) -> Range<u64> {
        let inside = self.range.start + SECTOR_BYTES as u64..self.range.end;
        match &self.fresh {
            Some(fresh) if !repeats => {
                let (from, to) = (fresh.start / HOLE_BYTES * HOLE_BYTES, fresh.end.next_multiple_of(HOLE_BYTES));
                hole(from.max(inside.start)..to.min(inside.end))
            }
            _ => hole(inside),
        }
    }
}

/// The blocks of the file system that lie wholly in `range`.
pub(super) fn hole(range: Range<u64>) -> Range<u64> {
    let (from, to) = (range.start.next_multiple_of(HOLE_BYTES), range.end / HOLE_BYTES * HOLE_BYTES);
    from..to.max(from)
}

impl LiveSectors {
    fn new(end: u64) -> LiveSectors {
        let sectors = end.div_ceil(SECTOR_BYTES as u64);
        LiveSectors { words: vec![0; usize::try_from(sectors.div_ceil(64)).expect("a slot has some GiB")], shards: 0 }
    }

    fn add(&mut self, range: Range<u64>) {
        self.shards += 1;
        for sector in range.start / SECTOR_BYTES as u64..range.end.div_ceil(SECTOR_BYTES as u64) {
            self.words[(sector / 64) as usize] |= 1 << (sector % 64);
        }
    }

    /// The ranges between them from `start` to `end`, in order.
    fn gaps(&self, start: u64, end: u64) -> Vec<Range<u64>> {
        let mut gaps: Vec<Range<u64>> = Vec::new();
        let mut sector = start / SECTOR_BYTES as u64;
        while sector * (SECTOR_BYTES as u64) < end {
            let (word, bit) = (self.words[(sector / 64) as usize], sector % 64);
            let at = sector * SECTOR_BYTES as u64;
            // Many sectors at once where all are alike.
            let step = if bit == 0 && (word == 0 || word == u64::MAX) { 64 } else { 1 };
            sector += step;
            if word >> bit & 1 == 0 {
                let to = (sector * SECTOR_BYTES as u64).min(end);
                match gaps.last_mut() {
                    Some(gap) if gap.end == at => gap.end = to,
                    _ => gaps.push(at..to),
                }
            }
        }
        gaps
    }
}

impl SlotFile {
    /// Whether a round is due or running. The hourly pass has a lower threshold.
    pub(crate) fn owes_space(&self, is_hourly: bool) -> bool {
        let shards = self.catalog.totals().shards;
        let state = self.state();
        let round = &state.round;
        let many = round.dead >= DEAD_MIN.max((shards + round.dead) / DEAD_SHARE);
        let some = round.dead > 0 || (!round.was_one && state.version >= TOMBSTONES_VERSION);
        state.damage.count == 0 && !state.holes_missing && (round.at.is_some() || many || (is_hourly && some))
    }

    /// Whether a round is under way.
    pub(crate) fn is_giving_back(&self) -> bool {
        self.state().round.at.is_some()
    }

    /// Do one step of a round: find runs and reclaim them, headers included. The caller holds the write lock. A later round repeats what
    /// fails.
    pub(super) fn reclaim_runs(&self) -> WriteResult {
        let (start, repeats) = {
            let round = &mut self.state().round;
            if round.at.is_none() {
                *round = Round { dead: 0, at: None, repeats: !round.was_one, was_one: true };
            }
            // Until this is done, another round is due.
            round.dead += 1;
            (round.at.take().unwrap_or(RECORDS_START), round.repeats)
        };
        let end = self.fixed_end()?;
        let living = self.living()?;
        // A reader that scans the file must not see a half-reclaimed run.
        let Ok(_walking) = self.walking.try_lock() else { return Ok(()) };
        if !self.may_be_indexed() || living.shards != self.catalog.totals().shards {
            // A shard that is missing from the catalog would be destroyed.
            return Ok(());
        }
        let (mut runs, mut bytes, mut next) = (Vec::new(), 0, None);
        let mut pages = Pages::new(&*self.file, end, ReadErrorPolicy::Passing);
        for gap in living.gaps(start, end) {
            if gap.end - gap.start < RUN_BYTES_MIN {
                continue;
            }
            if runs.len() >= runtime::shrinkable("hole-batch", RUNS_AT_ONCE, 2) || bytes >= bytes_at_once() {
                next = Some(gap.start);
                break;
            }
            match self.runs(&mut pages, gap, &mut bytes) {
                Ok((found, rest)) => {
                    // A single shard was punched when it was deleted, and a single void in an earlier round.
                    runs.extend(found.into_iter().filter(|run| run.records > 1 || (repeats && run.fresh.is_none())));
                    if rest.is_some() {
                        next = rest;
                        break;
                    }
                }
                Err(error @ disk::Error::Closed { .. }) => return Err(error.into()),
                Err(error) => tracing::warn!(slot = self.name, %error, "cannot scan deleted shards; their space stays in use for now"),
            }
        }
        self.reclaim_all(&runs, repeats)?;
        let round = &mut self.state().round;
        (round.at, round.dead) = (next, round.dead - 1);
        Ok(())
    }

    /// The offset that no run may cross, because a start may begin to read there.
    fn fixed_end(&self) -> Result<u64, Refusal> {
        if let Some(end) = self.catalog.index_end() {
            return Ok(end);
        }
        // Remove an index file that is not in use, or the next start might use it.
        match self.disk.remove(&format!("{}{}", self.name, index::SUFFIX)) {
            Ok(()) => self.disk.sync_dir("slots")?,
            Err(disk::Error::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(self.end())
    }

    fn living(&self) -> Result<LiveSectors, Refusal> {
        let (mut living, mut after) = (LiveSectors::new(self.end()), None::<BlobId>);
        loop {
            let page_max = runtime::shrinkable("hole-page", FATES_AT_ONCE, 7);
            let fates = self.fates(after, page_max)?;
            for (_, fate) in &fates {
                if let BlobState::Living(entry) = fate {
                    living.add(entry.offset..entry.offset + u64::from(entry.header_bytes) + u64::from(entry.shard_bytes));
                }
            }
            after = fates.last().filter(|_| fates.len() == page_max).map(|(blob, _)| *blob);
            if after.is_none() {
                return Ok(living);
            }
        }
    }

    /// Find the runs in `gap`, which starts at a record and has no live shard. Also returns where to continue if the gap is too large for
    /// one step. `bytes` counts the bytes examined.
    fn runs(&self, pages: &mut Pages<'_>, gap: Range<u64>, bytes: &mut u64) -> disk::Result<(Vec<Run>, Option<u64>)> {
        let (mut runs, mut run, mut rest) = (Vec::new(), Run::new(gap.start), None);
        while run.range.end < gap.end {
            let at = run.range.end;
            let found = pages.at(at, HEADER_BYTES_MAX)?.and_then(|bytes| record::decode(bytes, at, &self.frame));
            // An undamaged slot consists of records only. Leave anything else alone.
            let Some(record) = found.filter(|record| at + record.total_bytes() <= gap.end) else { break };
            if matches!(record.content, Content::Tombstones(_)) {
                runs.push(std::mem::replace(&mut run, Run::new(at + record.total_bytes())));
                continue;
            }
            run.add(&record);
            if matches!(record.content, Content::Shard(_)) {
                *bytes += record.total_bytes();
            }
            if *bytes >= bytes_at_once() {
                rest = Some(run.range.end).filter(|at| *at < gap.end);
                break;
            }
        }
        runs.push(run);
        runs.retain(|run| run.range.end - run.range.start >= RUN_BYTES_MIN);
        Ok((runs, rest))
    }

    fn reclaim_all(&self, runs: &[Run], repeats: bool) -> WriteResult {
        if runs.is_empty() {
            return Ok(());
        }
        for Run { range, .. } in runs.iter().filter(|run| run.records > 1) {
            let bytes = u32::try_from(range.end - range.start - SECTOR_BYTES as u64).expect("a slot has less than 4 GiB");
            let void = Record { offset: range.start, durable: range.start, content: Content::Void { bytes } };
            self.must(self.file.write_at(range.start, &void.encode(&self.frame)))?;
        }
        blocking_waypoint("drive-void-written");
        // Sync before punching: until the void is durable, recovery needs every header of the run.
        self.must(self.file.sync())?;
        for run in runs {
            let hole = run.hole(repeats);
            assert!(hole.is_empty() || (run.range.start < hole.start && hole.end <= run.range.end), "a hole stays inside its run");
            self.count_freed(|| match self.file.punch(hole.start, hole.end - hole.start) {
                Ok(()) => run.gained,
                // The sync below reports it.
                Err(disk::Error::Closed { .. }) => 0,
                Err(error) => {
                    tracing::warn!(slot = self.name, %error, "cannot punch a hole; the space of deleted shards stays in use");
                    0
                }
            });
        }
        runtime::probe!("a run of deleted shards was given back");
        self.must(self.file.sync())
    }

    /// Close the drive after a failed write or sync, because its content is then unknown. Lack of space is the exception.
    fn must(&self, written: disk::Result<()>) -> WriteResult {
        written.map_err(|error| {
            if !matches!(error, disk::Error::Full { .. }) {
                self.disk.close(&format!("writing {} failed: {error}", self.name));
            }
            Refusal::of_closing(error)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_what_no_living_shard_covers() {
        fn holds(shards: Vec<(u8, u8)>) -> bool {
            let sector = SECTOR_BYTES as u64;
            let end = 600 * sector;
            let (mut living, mut covered) = (LiveSectors::new(end), vec![false; 600]);
            for (from, sectors) in shards {
                let range = u64::from(from) * 2..(u64::from(from) * 2 + u64::from(sectors) % 90).min(600);
                range.clone().for_each(|at| covered[at as usize] = true);
                living.add(range.start * sector..range.end * sector);
            }
            let gaps = living.gaps(RECORDS_START, end);
            let inside = |at: u64| gaps.iter().any(|gap| gap.contains(&(at * sector)));
            gaps.windows(2).all(|pair| pair[0].end < pair[1].start)
                && (RECORDS_START / sector..600).all(|at| inside(at) != covered[at as usize])
        }
        quickcheck::quickcheck(holds as fn(Vec<(u8, u8)>) -> bool);
    }
}
