//! Reads one page of a ring.
//!
//! Always holds: the reader has one file and the records of one frame in memory, beside its page. Each page moves the cursor on. A
//! page that passes numbers which were written and cannot be read has a gap for them.

use std::ops::Range;

use runtime::time::wall_ms;

use super::frame::AuditFrame;
use super::gap::{AuditGap, GapCause};
use super::query::{AuditPage, AuditQuery, PAGE_RECORDS_MAX};
use super::ring_file::{AuditFolder, RingFile};
use super::writer::RingProgress;

/// A page ends when it holds about this much,
const PAGE_BYTES: usize = 1 << 20;
/// or when it has cost as much as the decoding of so many records.
const PAGE_COST: usize = 100_000;
/// What the reading of a file counts for.
const FILE_COST: usize = 2000;
/// By how much the first records of a file may precede its beginning. The writer gives a drive up much sooner.
const QUEUED_MS_MAX: u64 = 60_000;

/// A file, and what the next file's name says about it.
struct FileSpan {
    file: RingFile,
    /// The sequence numbers for which this file counts.
    numbers: Range<u64>,
    /// The end that its last frame must have.
    written_end: u64,
    /// Nothing in it is later. `None` for the newest file.
    until_ms: Option<u64>,
}

/// A page that is being filled. Its `next` is the cursor.
struct PageScan {
    query: AuditQuery,
    page: AuditPage,
    bytes: usize,
    cost: usize,
}

/// `progress` must have been taken before `folders` were listed, so that the files have all that it tells of.
pub(super) async fn read_page(folders: &[AuditFolder], query: &AuditQuery, progress: RingProgress) -> AuditPage {
    let mut files = RingFile::all_of(folders, query.ring);
    files.retain(|file| file.name.first < progress.end);
    let page = AuditPage {
        next: query.cursor.unwrap_or(if query.newest_first { progress.end } else { 0 }),
        reaches_ms: files.first().map(|file| file.name.begun_ms),
        has_wrapped: files.first().map_or(progress.end, |file| file.name.previous_end) > 0,
        ..AuditPage::default()
    };
    let mut scan = PageScan { query: query.clone(), page, bytes: 0, cost: 0 };
    scan.add_gaps(&progress.gaps);
    if files.is_empty() && progress.end > 0 {
        scan.add_gaps(&[AuditGap::between(0, wall_ms(), GapCause::Unreadable)]);
    }
    for span in spans(&files, progress.end, query.newest_first) {
        if !scan.is_ahead(&span.numbers) {
            continue;
        }
        if span.until_ms.is_some_and(|until_ms| !query.filter.overlaps(0, until_ms)) {
            scan.pass(&span.numbers);
            continue;
        }
        if scan.is_done() {
            return scan.page;
        }
        let bytes = span.file.read().await;
        let numbers = span.numbers.clone();
        let now_ms = wall_ms();
        scan = runtime::task::compute(move || scan.with_file(&span, &bytes, now_ms)).await;
        if scan.is_ahead(&numbers) {
            return scan.page;
        }
    }
    AuditPage { is_last: true, ..scan.page }
}

/// In the order in which they are read. `end` is that of the ring.
fn spans(files: &[RingFile], end: u64, newest_first: bool) -> Vec<FileSpan> {
    let mut spans = Vec::new();
    for (index, file) in files.iter().enumerate() {
        let next = files.get(index + 1).map(|next| next.name);
        spans.push(FileSpan {
            file: file.clone(),
            numbers: file.name.first..next.map_or(end, |next| next.first),
            written_end: next.map_or(end, |next| next.previous_end),
            until_ms: next.map(|next| next.begun_ms),
        });
    }
    if newest_first {
        spans.reverse();
    }
    spans
}

impl PageScan {
    /// Goes on in the file that has these `bytes`, until that ends or the page is done.
    fn with_file(mut self, span: &FileSpan, bytes: &[u8], now_ms: u64) -> PageScan {
        let mut frames = AuditFrame::decode_all(bytes);
        // A later frame is still being written, or was given up here and written again in the next file.
        frames.retain(|frame| span.numbers.contains(&frame.head.first));
        let last = frames.last().map(|frame| &frame.head);
        if last.map_or(span.file.name.previous_end, |head| head.end()) < span.written_end {
            let from_ms = last.map_or(span.file.name.begun_ms.saturating_sub(QUEUED_MS_MAX), |head| head.run.settled_ms);
            self.add_gaps(&[AuditGap::between(from_ms, span.until_ms.unwrap_or(now_ms), GapCause::Unreadable)]);
        }
        if self.query.newest_first {
            frames.reverse();
        }
        for frame in &frames {
            let numbers = frame.head.first..frame.head.end();
            if self.is_ahead(&numbers) {
                self.add_frame(frame);
                if self.is_done() {
                    return self;
                }
            }
        }
        self.cost += FILE_COST;
        self.pass(&span.numbers);
        self
    }

    /// Passes the frame, unless the page fills before its end.
    fn add_frame(&mut self, frame: &AuditFrame<'_>) {
        let head = &frame.head;
        if head.count > 0 && self.query.filter.overlaps(head.from_ms, head.until_ms) {
            let mut records = frame.decode_records().unwrap_or_else(|| {
                self.add_gaps(&[AuditGap::between(head.from_ms, head.until_ms, GapCause::Unreadable)]);
                Vec::new()
            });
            self.cost += records.len();
            if self.query.newest_first {
                records.reverse();
            }
            for record in records {
                let numbers = record.sequence..record.sequence + 1;
                if self.is_ahead(&numbers) && self.query.filter.matches(self.query.ring, &record) {
                    if self.is_full() {
                        return self.add_gaps(&head.gaps);
                    }
                    self.pass(&numbers);
                    self.bytes += record.bytes();
                    self.page.records.push(record);
                }
            }
        }
        self.add_gaps(&head.gaps);
        self.pass(&(head.first..head.end()));
    }

    fn add_gaps(&mut self, gaps: &[AuditGap]) {
        self.page.gaps.extend(gaps.iter().filter(|gap| self.query.filter.overlaps(gap.from_ms, gap.until_ms)));
    }

    /// Whether the cursor has yet to pass some of `numbers`.
    fn is_ahead(&self, numbers: &Range<u64>) -> bool {
        !numbers.is_empty() && if self.query.newest_first { numbers.start < self.page.next } else { numbers.end > self.page.next }
    }

    fn pass(&mut self, numbers: &Range<u64>) {
        self.page.next = if self.query.newest_first { self.page.next.min(numbers.start) } else { self.page.next.max(numbers.end) };
    }

    fn is_full(&self) -> bool {
        self.page.records.len() >= self.query.records_max.clamp(1, PAGE_RECORDS_MAX) || self.bytes >= PAGE_BYTES
    }

    fn is_done(&self) -> bool {
        self.is_full() || self.cost >= PAGE_COST || self.page.gaps.len() >= PAGE_RECORDS_MAX
    }
}
