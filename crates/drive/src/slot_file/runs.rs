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
use std::collections::BTreeMap;
use std::ops::Range;

/// Space is reclaimed in whole blocks of this size.
const HOLE_BYTES: u64 = 4096;
/// Shorter runs are left alone. So a void header never overwrites the sector before the end of an index, whose checksum the index stores.
const RUN_BYTES_MIN: u64 = 2 * HOLE_BYTES;
/// Longer runs are split: a void has 32 bits for the bytes after its header.
const RUN_BYTES_MAX: u64 = 4 << 30;
/// Entries of the catalog that are read at a time.
const FATES_AT_ONCE: usize = 4096;
/// Limits of one step. The slot's writers wait during a step.
const RUNS_AT_ONCE: usize = 1000;
const BYTES_AT_ONCE: u64 = 64 << 20;
/// A shard counts for at most this much of a step. Its bytes were punched when it was deleted, so a longer one costs no more.
const COUNTED_BYTES_MAX: u64 = 256 << 10;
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

/// The sectors that belong to live shards, and those between them that are too few for a run.
#[derive(Default)]
struct LiveSectors {
    /// From start to end, in bytes. At least [`RUN_BYTES_MIN`] lie between two.
    ranges: BTreeMap<u64, u64>,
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
    fn add(&mut self, range: Range<u64>) {
        self.shards += 1;
        let (mut start, mut end) = (range.start, range.end.next_multiple_of(SECTOR_BYTES as u64));
        while let Some((&from, &to)) = self.ranges.range(..end + RUN_BYTES_MIN).next_back().filter(|(_, to)| **to + RUN_BYTES_MIN > start) {
            self.ranges.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        self.ranges.insert(start, end);
    }

    /// The ranges between them from `start` to `end` that are long enough for a run, in order.
    fn gaps(&self, start: u64, end: u64) -> impl Iterator<Item = Range<u64>> {
        let (froms, tos) = ([start].into_iter().chain(self.ranges.values().copied()), self.ranges.keys().copied().chain([end]));
        froms.zip(tos).map(move |(from, to)| from.max(start)..to.min(end)).filter(|gap| gap.start + RUN_BYTES_MIN <= gap.end)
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
            let is_far = gap.start - start >= super::size::ordinary_bytes_max();
            if runs.len() >= runtime::shrinkable("hole-batch", RUNS_AT_ONCE, 2) || bytes >= bytes_at_once() || is_far {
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
        let (mut living, mut after) = (LiveSectors::default(), None::<BlobId>);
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
            if at + record.total_bytes() - run.range.start > runtime::shrinkable("large-slot", RUN_BYTES_MAX, 64 << 10) {
                runs.push(std::mem::replace(&mut run, Run::new(at)));
            }
            run.add(&record);
            if matches!(record.content, Content::Shard(_)) {
                *bytes += record.total_bytes().min(COUNTED_BYTES_MAX);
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
            let bytes = u32::try_from(range.end - range.start - SECTOR_BYTES as u64).expect("longer runs were split");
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
    pub(super) fn must(&self, written: disk::Result<()>) -> WriteResult {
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
        fn holds(shards: Vec<(u16, u8)>, start: u8, end: u16) -> bool {
            let (sector, start, end) = (SECTOR_BYTES as u64, u64::from(start), u64::from(end % 3000));
            let shards: Vec<_> =
                shards.iter().map(|(at, more)| u64::from(at % 3000)..u64::from(at % 3000) + 1 + u64::from(more % 40)).collect();
            let mut living = LiveSectors::default();
            shards.iter().for_each(|shard| living.add(shard.start * sector..shard.end * sector - 7));
            let free: Vec<u64> = (start..end).filter(|at| !shards.iter().any(|shard| shard.contains(at))).collect();
            let gaps = free.chunk_by(|one, next| one + 1 == *next).map(|gap| gap[0] * sector..(gap[0] + gap.len() as u64) * sector);
            living.gaps(start * sector, end * sector).eq(gaps.filter(|gap| gap.end - gap.start >= RUN_BYTES_MIN))
        }
        quickcheck::quickcheck(holds as fn(Vec<(u16, u8)>, u8, u16) -> bool);
    }
}
