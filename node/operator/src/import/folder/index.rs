//! [`ExportIndex`] lists the versions of an export by bucket and key.
//!
//! An export writes one partition after another, so its index consists of *runs*: stretches of one bucket whose keys ascend. One scan finds
//! the runs, and a listing merges those of its bucket. That needs memory for each run, but not for each object.
//!
//! An operator may have edited the index, so it is read as editors save it: with any line ends, blank lines and a byte order mark.
//! It must stay in UTF-8, because runs are read by their place in the file.
//!
//! Always holds: a line that cannot be listed is counted among the flaws.

use crate::import::export_file::IndexLine;
use crate::import::merge::KEY_VERSIONS_MAX;
use bytes::Bytes;
use node_local::plural::count;
use protocol::RankedId;
use runtime::private_folder::{FileReader, FolderReader};
use serde::Deserialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

const INDEX: &str = "_index.jsonl";
const SUMMARY: &str = "_summary.json";
const READ_BYTES: u64 = 64 << 10;
/// The sizes of 10,000 parts take a tenth of it.
const LINE_BYTES_MAX: usize = 1 << 20;
const SUMMARY_BYTES_MAX: u64 = 64 << 20;
/// An export writes a few for each partition of a bucket. An index that was sorted otherwise has one for every few lines.
const RUNS_MAX: usize = 250_000;
/// The runs of a listing share it.
const BUFFERS_BYTES: u64 = 64 << 20;

pub(super) struct ExportIndex {
    file: FileReader,
    pub buckets: BTreeMap<String, IndexedBucket>,
    /// The export's own warnings.
    pub doubts: Vec<String>,
    /// The encryption keys that a Transit engine wrapped in the exported store.
    pub keys_in_transit: Vec<String>,
    /// Why the listings lack versions.
    pub flaws: Vec<String>,
    /// One run of the command wrote all lines, so the versions of a key are in their true order.
    is_ordered: bool,
}

/// An export has no settings, so the versions show which ones they need.
#[derive(Default)]
pub(super) struct IndexedBucket {
    /// In bytes of the index.
    pub runs: Vec<Range<u64>>,
    pub needs_versioning: bool,
    pub needs_lock: bool,
}

#[derive(Deserialize)]
struct ExportSummary {
    files: u64,
    kept: u64,
    skipped: u64,
    buckets: Vec<String>,
    doubts: Vec<String>,
    #[serde(default)]
    keys_in_transit: Vec<String>,
}

/// The keys of one bucket, in the order of their bytes.
pub(super) struct IndexListing {
    runs: Vec<LineReader>,
    /// The next line of each run, by its key and the number of the run.
    heads: BTreeMap<(String, usize), IndexLine>,
    is_ordered: bool,
}

struct LineReader {
    file: FileReader,
    /// What is not returned yet. It begins with `buffer`.
    left: Range<u64>,
    buffer: Bytes,
    read_bytes: u64,
    /// The number, from 1, of the line that was returned last.
    number: u64,
    /// The last byte that was read.
    last_byte: u8,
}

impl ExportIndex {
    pub(super) async fn scan(folder: &FolderReader) -> io::Result<ExportIndex> {
        let missing = |error| io::Error::other(format!("{INDEX}: {error}. Name a folder that `keepstone export` has written"));
        let file = folder.file(INDEX).await.map_err(missing)?;
        let mut lines = LineReader::new(file.clone(), 0..file.bytes(), READ_BYTES);
        let mut index = ExportIndex {
            file,
            buckets: BTreeMap::new(),
            doubts: Vec::new(),
            keys_in_transit: Vec::new(),
            flaws: Vec::new(),
            is_ordered: false,
        };
        let mut last_key = String::new();
        let mut objects = 0;
        let mut damaged = 0;
        let mut first_damage = None;
        let mut nameless = 0;
        let mut runs = 0;
        while let Some((place, text)) = lines.next().await? {
            let line = match decode_line(&text) {
                Ok(line) => line,
                Err(why) => {
                    damaged += 1;
                    first_damage.get_or_insert_with(|| format!("line {} {why}", lines.number));
                    continue;
                }
            };
            objects += u64::from(!line.is_delete_marker);
            let Some(name) = line.bucket else {
                nameless += 1;
                continue;
            };
            let bucket = index.buckets.entry(name).or_default();
            bucket.needs_lock |= line.headers.keys().any(|name| name.starts_with("x-amz-object-lock-"));
            bucket.needs_versioning |= bucket.needs_lock || line.is_delete_marker || line.version != "null";
            match bucket.runs.last_mut() {
                Some(run) if run.end == place.start && last_key <= line.key => run.end = place.end,
                _ if runs == RUNS_MAX => return Err(io::Error::other(format!("{INDEX}: its lines are not sorted by bucket and key"))),
                _ => {
                    runs += 1;
                    bucket.runs.push(place);
                }
            }
            last_key = line.key;
        }
        if let Some(first) = first_damage {
            let lines = count(damaged, "line");
            let flaw = format!("{lines} of {INDEX} cannot be read ({first}): correct the file, or run the export again");
            // With nothing to import, going on would only create the summary's buckets, without the settings that their versions need.
            if index.buckets.is_empty() && nameless == 0 {
                return Err(io::Error::other(flaw));
            }
            index.flaws.push(flaw);
        }
        if nameless > 0 {
            index.flaws.push(format!("{INDEX} names no bucket for {}: fill in their field `bucket`", count(nameless, "version")));
        }
        match read_summary(folder).await {
            Ok(summary) => index.add_summary(summary, objects),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                index.flaws.push(format!("{SUMMARY} cannot be read ({error}): correct the file, or run the export again"));
            }
            Err(error) => index.flaws.push(format!("the export may not have ended ({SUMMARY}: {error}): run it again")),
        }
        Ok(index)
    }

    fn add_summary(&mut self, summary: ExportSummary, objects: u64) {
        let expected = summary.files.saturating_add(summary.kept).saturating_add(summary.skipped);
        if objects < expected {
            self.flaws.push(format!("{INDEX} lists {objects} of the {expected} objects that {SUMMARY} counts: copy the export again"));
        }
        self.is_ordered = summary.kept == 0 && objects == expected;
        self.doubts = summary.doubts;
        self.keys_in_transit = summary.keys_in_transit;
        for name in summary.buckets {
            if is_plain_name(&name) {
                self.buckets.entry(name).or_default();
            } else {
                self.flaws.push(format!("{SUMMARY} lists {name:?}, which is no bucket's name: run the export again"));
            }
        }
    }

    pub(super) async fn listing(&self, bucket: &IndexedBucket) -> io::Result<IndexListing> {
        let read_bytes = (BUFFERS_BYTES / bucket.runs.len().max(1) as u64).min(READ_BYTES);
        let runs = bucket.runs.iter().map(|run| LineReader::new(self.file.clone(), run.clone(), read_bytes)).collect();
        let mut listing = IndexListing { runs, heads: BTreeMap::new(), is_ordered: self.is_ordered };
        for run in 0..bucket.runs.len() {
            listing.advance(run).await?;
        }
        Ok(listing)
    }
}

/// The error goes on from "line 7". It does not quote the line, whose text could act on a terminal.
fn decode_line(text: &[u8]) -> Result<IndexLine, String> {
    let text = str::from_utf8(text).map_err(|_| "is in another encoding. Save it as UTF-8")?;
    let line: IndexLine = serde_json::from_str(text).map_err(|error| match error.is_data() {
        true => format!("lacks a field, or has a wrong value, at column {}", error.column()),
        false => format!("is not one JSON object: see column {}", error.column()),
    })?;
    // These fields become parts of requests.
    let is_valid = !line.key.is_empty() && !line.etag.contains(char::is_control) && line.bucket.as_deref().is_none_or(is_plain_name);
    if is_valid { Ok(line) } else { Err("has an invalid `bucket`, `key` or `etag`".to_owned()) }
}

fn is_plain_name(bucket: &str) -> bool {
    bucket.len() >= 3 && bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

async fn read_summary(folder: &FolderReader) -> io::Result<ExportSummary> {
    let file = folder.file(SUMMARY).await?;
    let bytes = file.read(0, file.bytes().min(SUMMARY_BYTES_MAX) as usize).await?;
    let decoded = runtime::text::decode(&bytes);
    let summary: ExportSummary = serde_json::from_str(runtime::text::trim(&decoded.text))?;
    if summary.buckets.iter().chain(&summary.doubts).chain(&summary.keys_in_transit).any(|value| decoded.is_damaged(value)) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text"));
    }
    Ok(summary)
}

impl IndexListing {
    /// The versions of the next key, newest first. Empty at the end.
    pub(super) async fn next(&mut self) -> io::Result<Vec<IndexLine>> {
        let mut lines: Vec<IndexLine> = Vec::new();
        while let Some(head) = self.heads.first_entry().filter(|head| lines.first().is_none_or(|line| line.key == head.key().0)) {
            let ((_, run), line) = head.remove_entry();
            if lines.len() == KEY_VERSIONS_MAX {
                return Err(io::Error::other(format!("the key {:?} has more than {KEY_VERSIONS_MAX} versions", line.key)));
            }
            lines.push(line);
            self.advance(run).await?;
        }
        if !self.is_ordered {
            lines.sort_by_key(|line| Reverse((line.modified_ms, RankedId::parse(&line.version))));
        }
        lines.sort_by_key(|line| !line.is_current);
        // If the store changed between two runs of the export, both may have written a version.
        let mut seen = BTreeSet::new();
        lines.retain(|line| seen.insert(line.version.clone()));
        Ok(lines)
    }

    async fn advance(&mut self, run: usize) -> io::Result<()> {
        if let Some((_, text)) = self.runs[run].next().await? {
            let line: IndexLine = serde_json::from_slice(&text)?;
            self.heads.insert((line.key.clone(), run), line);
        }
        Ok(())
    }
}

impl LineReader {
    fn new(file: FileReader, place: Range<u64>, read_bytes: u64) -> LineReader {
        LineReader { file, left: place, buffer: Bytes::new(), read_bytes, number: 0, last_byte: b'\n' }
    }

    /// The next line that is not blank, and its place in the file. The place includes the blank lines before it, so those end no run.
    async fn next(&mut self) -> io::Result<Option<(Range<u64>, Vec<u8>)>> {
        let start = self.left.start;
        while !self.left.is_empty() {
            let piece = self.next_piece().await?;
            // The LF of a CRLF comes on its own, and begins no line.
            self.number += u64::from(self.last_byte == b'\n' || (self.last_byte == b'\r' && piece != b"\n"));
            self.last_byte = *piece.last().expect("bytes were left");
            // A line that is not UTF-8 stays as it is, for `decode_line` to refuse.
            let line = str::from_utf8(&piece).map_or(&piece[..], |text| runtime::text::trim(text).as_bytes());
            if !line.is_empty() {
                return Ok(Some((start..self.left.start, line.to_vec())));
            }
        }
        Ok(None)
    }

    /// The bytes up to and including the next CR or LF, which JSON escapes within strings. A line that is too long comes in pieces.
    async fn next_piece(&mut self) -> io::Result<Vec<u8>> {
        let is_line_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let mut line = Vec::new();
        while !self.left.is_empty() && !line.last().is_some_and(is_line_end) && line.len() < LINE_BYTES_MAX {
            if self.buffer.is_empty() {
                self.buffer = self.file.read(self.left.start, (self.left.end - self.left.start).min(self.read_bytes) as usize).await?;
            }
            let bytes = self.buffer.iter().position(is_line_end).map_or(self.buffer.len(), |end| end + 1);
            line.extend_from_slice(&self.buffer.split_to(bytes));
            self.left.start += bytes as u64;
        }
        Ok(line)
    }
}
