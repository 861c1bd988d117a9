//! [`AuditWriter`]: turns what the queue holds into frames, and appends them to the rings' files.
//!
//! Always holds:
//! - A run begins new files, so nothing is written behind the remains of a crash.
//! - A ring's oldest files are removed only after its newest is durable, except to make room on a full drive. Even then it removes no
//!   more until it has filled that room, so a drive that takes nothing cannot empty the ring.
//! - The writer keeps a gap until a frame that names it is durable.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use runtime::disk::Disk;
use runtime::time::{self, Instant, wall_ms};

use super::frame::{AuditFrame, FrameHead, RecordChunk, RunState};
use super::gap::{AuditGap, GapCause};
use super::queue::{AuditQueue, RingBatch};
use super::retention;
use super::ring::AuditRing;
use super::ring_file::{AuditFolder, RingFile, RingFileName, SpaceSource};
use super::settings::AuditSettings;

/// A ring drops whole files, so even an idle one must begin another now and then.
const FILE_AGE: Duration = Duration::from_hours(24);

pub(super) struct AuditWriter {
    rings: [RingWriter; 3],
}

/// How far a ring is written.
#[derive(Clone, Default)]
pub(super) struct RingProgress {
    /// The end of its last durable frame.
    pub end: u64,
    /// The gaps that are on no drive yet.
    pub gaps: Vec<AuditGap>,
}

struct RingWriter {
    ring: AuditRing,
    settings: AuditSettings,
    progress: RingProgress,
    /// The sequence number of the next frame. Those of a failed write are not used again.
    next: u64,
    /// The latest time in the newest file.
    latest_ms: u64,
    open: Option<OpenFile>,
    /// The size at which the ring stays while its drive is short of space.
    short_bytes: Option<u64>,
    /// What the ring has removed from a full drive, and not filled again.
    freed_bytes: u64,
}

struct OpenFile {
    file: RingFile,
    bytes_max: u64,
    source: SpaceSource,
    begun: Instant,
}

/// A frame that is to be written.
struct EncodedFrame {
    head: FrameHead,
    bytes: Vec<u8>,
}

/// What the newest file of a ring tells a start.
#[derive(Default)]
struct RingTail {
    end: u64,
    /// No number below it is free.
    next: u64,
    latest_ms: u64,
    run: Option<RunState>,
}

impl AuditWriter {
    /// Finds where the rings end on `disks`, and what the last run has lost.
    pub(super) async fn recover(
        settings: AuditSettings,
        disks: &[Arc<dyn Disk>],
        queue: &AuditQueue,
        started_ms: u64,
        has_run_before: bool,
    ) -> AuditWriter {
        let folders = AuditFolder::list_all(disks).await;
        let mut tails = Vec::new();
        for ring in AuditRing::ALL {
            tails.push(RingTail::read(RingFile::all_of(&folders, ring).pop()).await);
        }
        let runs = Vec::from_iter(tails.iter().filter_map(|tail| tail.run));
        // The marked run has given each ring at least one frame, or has lost it. So has an earlier run that left no mark.
        let marked_end = folders.iter().filter_map(AuditFolder::run_mark).max().map_or(u64::from(has_run_before), |first| first + 1);
        let ends = AuditRing::ALL
            .map(|ring| runs.iter().map(|run| run.ends[ring as usize]).fold(marked_end.max(tails[ring as usize].end), u64::max));
        // The clock keeps the numbers rising even if the drive with the newest files is away.
        let next = tails.iter().map(|tail| tail.next).chain(ends).fold(started_ms.saturating_mul(1000).max(1), u64::max);
        let settled_ms = runs.iter().map(|run| run.settled_ms).max();

        let mut marks = Vec::new();
        for folder in &folders {
            marks.push(folder.write_run_mark(next));
        }
        for error in join_all(marks).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "a drive takes no run mark of the audit stream");
        }
        let rings = AuditRing::ALL.map(|ring| {
            let tail = &tails[ring as usize];
            let gap = tail.gap(settled_ms, started_ms).inspect(|gap| queue.count_gap(*gap));
            let progress = RingProgress { end: ends[ring as usize], gaps: Vec::from_iter(gap) };
            RingWriter { ring, settings, progress, next, latest_ms: tail.latest_ms, open: None, short_bytes: None, freed_bytes: 0 }
        });
        AuditWriter { rings }
    }

    /// Makes `batches` durable, or counts them in gaps. Touches no drive if there is nothing to write.
    /// `off_since_ms` gives, for each ring that is off, the time since when.
    pub(super) async fn write(
        &mut self,
        disks: &[Arc<dyn Disk>],
        queue: &AuditQueue,
        batches: [RingBatch; 3],
        off_since_ms: [Option<u64>; 3],
        is_last: bool,
    ) {
        let mut settled_ms = wall_ms();
        for (writer, batch) in self.rings.iter_mut().zip(&batches) {
            batch.gaps.iter().for_each(|gap| gap.merge_into(&mut writer.progress.gaps));
            let waiting = batch.chunks.iter().map(|chunk| chunk.from_ms).chain(writer.progress.gaps.iter().map(|gap| gap.from_ms));
            settled_ms = waiting.fold(settled_ms, u64::min);
        }
        let ends = self.rings.each_ref().map(|writer| writer.progress.end);
        let mut writes = Vec::new();
        for (writer, batch) in self.rings.iter_mut().zip(batches) {
            let run = RunState { settled_ms, ends, off_since_ms: off_since_ms[writer.ring as usize], has_stopped: is_last };
            writes.push(writer.write(disks, queue, batch.chunks, run));
        }
        join_all(writes).await;
    }

    /// It counts when a ring begins its next file, which is within a day.
    pub(super) fn keep_days(&mut self, days: u32) {
        self.rings.iter_mut().for_each(|writer| writer.settings.days = days);
    }

    pub(super) fn progress(&self) -> [RingProgress; 3] {
        self.rings.each_ref().map(|writer| writer.progress.clone())
    }

    /// Whether a ring's last write has failed.
    pub(super) fn is_behind(&self) -> bool {
        self.rings.iter().any(|writer| writer.open.is_none())
    }
}

impl RingTail {
    async fn read(newest: Option<RingFile>) -> RingTail {
        let Some(file) = newest else { return RingTail::default() };
        let bytes = file.read().await;
        let frames = AuditFrame::decode_all(&bytes);
        let last = frames.last().map(|frame| &frame.head);
        RingTail {
            end: last.map_or(file.name.previous_end, FrameHead::end),
            next: file.name.first + 1,
            latest_ms: frames.iter().map(|frame| frame.head.latest_ms()).max().unwrap_or(0),
            run: last.map(|head| head.run),
        }
    }

    /// What the ring lacks of the time before this start. `settled_ms` is the latest that any ring has stored.
    fn gap(&self, settled_ms: Option<u64>, started_ms: u64) -> Option<AuditGap> {
        match self.run {
            Some(RunState { off_since_ms: Some(since_ms), .. }) => Some(AuditGap::between(since_ms, started_ms, GapCause::Off)),
            Some(RunState { has_stopped: true, .. }) => None,
            // No ring has a frame, and this one has no file.
            None if settled_ms.is_none() && self.next == 0 => None,
            _ => Some(AuditGap::between(settled_ms.unwrap_or(0), started_ms, GapCause::Crash)),
        }
    }
}

impl RingWriter {
    async fn write(&mut self, disks: &[Arc<dyn Disk>], queue: &AuditQueue, chunks: Vec<RecordChunk>, run: RunState) {
        // Readers look only at `disks`, so a file elsewhere is of no use.
        self.open.take_if(|open| time::since(open.begun) >= FILE_AGE || !disks.iter().any(|disk| Arc::ptr_eq(disk, &open.file.disk)));
        if self.open.is_some() && chunks.is_empty() && self.progress.gaps.is_empty() && !run.has_stopped {
            return;
        }
        let frames = self.encode(chunks, run).await;
        let mut rest = frames.as_slice();
        while let Some(frame) = rest.first() {
            let count = match self.append(rest).await {
                0 => usize::from(self.begin_file(disks, frame).await),
                count => count,
            };
            if count == 0 {
                // All the rest is given up: a later frame could tell of an orderly stop while this gap is still in memory.
                return self.give_up(queue, rest);
            }
            let (written, behind) = rest.split_at(count);
            self.latest_ms = written.iter().map(|frame| frame.head.latest_ms()).fold(self.latest_ms, u64::max);
            self.progress = RingProgress { end: written[count - 1].head.end(), gaps: Vec::new() };
            rest = behind;
        }
    }

    /// At least one frame. The first names the gaps, and only the last may tell of a stop.
    async fn encode(&mut self, mut chunks: Vec<RecordChunk>, run: RunState) -> Vec<EncodedFrame> {
        if chunks.is_empty() {
            chunks.push(RecordChunk::default());
        }
        let mut heads = Vec::new();
        for (index, chunk) in chunks.iter().enumerate() {
            let head = chunk.head(self.next, wall_ms(), RunState { has_stopped: run.has_stopped && index + 1 == chunks.len(), ..run });
            self.next = head.end();
            heads.push(head);
        }
        heads[0].gaps.clone_from(&self.progress.gaps);
        let deflate =
            move || Vec::from_iter(chunks.iter().zip(heads).map(|(chunk, head)| EncodedFrame { bytes: chunk.encode(&head), head }));
        runtime::task::compute(deflate).await
    }

    /// How many of `frames` the open file has taken. If none, it is closed.
    async fn append(&mut self, frames: &[EncodedFrame]) -> usize {
        let Some(mut open) = self.open.take() else { return 0 };
        let mut bytes = Vec::new();
        let mut count = 0;
        for frame in frames {
            if open.file.bytes + (bytes.len() + frame.bytes.len()) as u64 > open.bytes_max {
                break;
            }
            bytes.extend_from_slice(&frame.bytes);
            count += 1;
        }
        if count == 0 {
            return 0;
        }
        let held_bytes = retention::occupied_bytes(open.file.bytes);
        if let Err(error) = open.file.append(bytes, open.source).await {
            tracing::debug!(%error, "a file takes no more audit records");
            return 0;
        }
        self.freed_bytes = self.freed_bytes.saturating_sub(retention::occupied_bytes(open.file.bytes) - held_bytes);
        self.open = Some(open);
        count
    }

    /// Whether a drive has taken a new file with `frame`.
    async fn begin_file(&mut self, disks: &[Arc<dyn Disk>], frame: &EncodedFrame) -> bool {
        let mut folders = AuditFolder::list_all(disks).await;
        // The sort is stable, so the ring stays on one drive. If it were spread, the loss of any drive would tear gaps into it.
        folders.sort_by_key(|folder| retention::is_short(folder.space));
        let begun_ms = wall_ms().max(self.latest_ms);
        let name = RingFileName { ring: self.ring, first: frame.head.first, previous_end: self.progress.end, begun_ms };
        for folder in &folders {
            match RingFile::create(folder.disk.clone(), name, frame.bytes.clone(), SpaceSource::Free).await {
                Ok(file) => {
                    let bytes_max = self.make_room(&folders, folder, &file).await;
                    self.open = Some(OpenFile { file, bytes_max, source: SpaceSource::Free, begun: time::now() });
                    self.latest_ms = 0;
                    self.freed_bytes = 0;
                    return true;
                }
                Err(error) => tracing::debug!(%error, "a drive takes no audit records"),
            }
        }
        // A frame without records is not worth older ones.
        frame.head.count > 0 && self.reuse_oldest(&folders, name, frame).await
    }

    /// Whether a full drive has taken the file `name` with `frame`, in place of the ring's oldest. The newest stays, for the next start.
    async fn reuse_oldest(&mut self, folders: &[AuditFolder], name: RingFileName, frame: &EncodedFrame) -> bool {
        let mut files = RingFile::all_of(folders, self.ring);
        let Some(disk) = files.first().map(|oldest| oldest.disk.clone()) else { return false };
        files.pop();
        let spare = Vec::from_iter(files.into_iter().take_while(|file| Arc::ptr_eq(&file.disk, &disk)));
        let spare_bytes: u64 = spare.iter().map(|file| retention::occupied_bytes(file.bytes)).sum();
        let needed_bytes = retention::occupied_bytes(frame.bytes.len() as u64);
        let is_full = folders.iter().any(|folder| Arc::ptr_eq(&folder.disk, &disk) && folder.can_only_reuse());
        if !is_full || self.freed_bytes + spare_bytes < needed_bytes {
            return false;
        }
        for file in &spare {
            if self.freed_bytes >= needed_bytes {
                break;
            }
            if file.remove().await.is_err() {
                return false;
            }
            self.freed_bytes += retention::occupied_bytes(file.bytes);
        }
        let Ok(file) = RingFile::create(disk, name, frame.bytes.clone(), SpaceSource::Reused).await else { return false };
        self.open = Some(OpenFile { file, bytes_max: self.freed_bytes, source: SpaceSource::Reused, begun: time::now() });
        self.latest_ms = 0;
        self.freed_bytes -= needed_bytes;
        true
    }

    /// Removes the oldest files in `folders`, which were listed before `new` was made in `chosen`. Returns the size that `new` may reach.
    async fn make_room(&mut self, folders: &[AuditFolder], chosen: &AuditFolder, new: &RingFile) -> u64 {
        let files = RingFile::all_of(folders, self.ring);
        let sizes = Vec::from_iter(files.iter().map(|file| (file.name.begun_ms, file.bytes)));
        let held_bytes: u64 = files.iter().map(|file| retention::occupied_bytes(file.bytes)).sum();
        // A move to a smaller drive must not shorten the ring.
        let holders = folders.iter().filter(|folder| !folder.files(self.ring).is_empty());
        let drive_bytes = holders.map(|folder| folder.space.total).fold(chosen.space.total, u64::max);
        self.short_bytes = retention::is_short(chosen.space)
            .then(|| self.short_bytes.unwrap_or_else(|| retention::short_ring_bytes(self.ring, chosen.space, held_bytes)));
        let ring_bytes = retention::ring_bytes(&self.settings, self.ring, drive_bytes).min(self.short_bytes.unwrap_or(u64::MAX));
        let bytes_max = retention::file_bytes(ring_bytes);
        let room_bytes = ring_bytes.saturating_sub(bytes_max.max(new.bytes));
        for file in &files[..retention::excess(&sizes, new.name.begun_ms, room_bytes, self.settings.days)] {
            if let Err(error) = file.remove().await {
                tracing::warn!(%error, "cannot remove an old file of audit records");
            }
        }
        bytes_max
    }

    fn give_up(&mut self, queue: &AuditQueue, frames: &[EncodedFrame]) {
        for EncodedFrame { head, .. } in frames.iter().filter(|frame| frame.head.count > 0) {
            if !self.progress.gaps.iter().any(|gap| gap.cause == GapCause::NoDrive) {
                tracing::warn!(ring = self.ring.name(), "dropping audit records: no drive takes them. See `keepstone status`");
            }
            let gap = AuditGap { dropped: head.count.into(), ..AuditGap::between(head.from_ms, head.until_ms, GapCause::NoDrive) };
            gap.merge_into(&mut self.progress.gaps);
            queue.count_gap(gap);
        }
    }
}
