//! [`FileTree`]: the folder that an export writes.
//!
//! Always holds:
//! - A file gets its name only once it is verified and durable, and never replaces another.
//! - The index lists a file only once its name is durable. A later run keeps a file, listed or not, only if its bytes are right.
//! - A file that cannot be written is skipped. Only a target that takes no files at all ends the run.
//! - The summary exists only if the last run has ended.

use crate::cli::{Failure, output};
use bytes::Bytes;
use consensus::stopped_rows::StoppedRows;
use node_local::plural::count;
use node_local::units::size;
use node_recovery::export::{Destination, ExportProgress, ExportReport, ExportedVersion};
use runtime::disk::Disk;
use runtime::private_folder::{NewFile, PrivateFolder};
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead};
use std::path::Path;
use std::sync::Arc;

// No bucket's name begins with an underscore.
pub(super) const INDEX: &str = "_index.jsonl";
pub(super) const SUMMARY: &str = "_summary.json";
const OTHER: &str = "_other";
const WORK: &str = "_work";
/// The index or the summary, before it takes its name.
const DRAFT: &str = "_work/draft";
/// A batch shares its syncs, and an interruption loses it. It ends with the version that reaches one of these.
const BATCH_VERSIONS: usize = 2048;
const BATCH_BYTES: u64 = 512 << 20;
/// After so many files in a row have failed, the fault is taken to be the target's.
const FAILURES_IN_A_ROW_MAX: u32 = 16;

pub(super) struct FileTree {
    label: String,
    folder: PrivateFolder,
    scratch: Arc<dyn Disk>,
    index: NewFile,
    /// The versions of earlier runs, by [`row_key`], and how many of them this run has not met.
    earlier: StoppedRows,
    unmet: u64,
    /// The draft of each is named by its position, and has this checksum.
    batch: Vec<(ExportedVersion, Result<u64, String>)>,
    batch_bytes: u64,
    draft: Option<NewFile>,
    draft_checksum: u64,
    draft_bytes: u64,
    /// Why the draft could not be written. The rest of its bytes are dropped.
    draft_error: Option<io::Error>,
    failures_in_a_row: u32,
    /// Of the drafts that were given up.
    dropped_bytes: u64,
    skipped: u64,
}

/// A line of the index.
#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    version: &'a ExportedVersion,
    path: Option<&'a str>,
    crc64nvme: Option<String>,
    outcome: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

/// What a later run needs of a line with a file.
#[derive(Deserialize)]
struct EarlierLine {
    key: String,
    hash: String,
    is_current: bool,
    bytes: u64,
    path: String,
    crc64nvme: String,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Exported,
    Skipped,
}

/// The content of [`SUMMARY`].
#[derive(Serialize)]
pub(super) struct Summary<'a> {
    complete: bool,
    #[serde(flatten)]
    report: &'a ExportReport,
}

impl Summary<'_> {
    pub(super) fn of(report: &ExportReport) -> Summary<'_> {
        Summary { complete: report.is_complete(), report }
    }
}

impl FileTree {
    pub(super) fn open(path: &Path, progress: &ExportProgress) -> Result<FileTree, Failure> {
        let folder = PrivateFolder::open(path, INDEX)?;
        [SUMMARY, WORK].iter().try_for_each(|name| folder.remove(name))?;
        let index = folder.create(DRAFT)?;
        let scratch = runtime::disk::open_folder(&path.join(WORK))?;
        let (label, earlier) = (path.display().to_string(), StoppedRows::create(&scratch, "earlier")?);
        let mut tree = FileTree {
            label,
            folder,
            scratch,
            index,
            earlier,
            unmet: 0,
            batch: Vec::new(),
            batch_bytes: 0,
            draft: None,
            draft_checksum: 0,
            draft_bytes: 0,
            draft_error: None,
            failures_in_a_row: 0,
            dropped_bytes: 0,
            skipped: 0,
        };
        tree.resume(progress)?;
        Ok(tree)
    }

    /// For temporary files. It is emptied at the end, and by the next run.
    pub(super) fn scratch(&self) -> Arc<dyn Disk> {
        self.scratch.clone()
    }

    /// Makes everything durable, and adds to `report` what went wrong here.
    pub(super) fn close(mut self, mut report: ExportReport) -> Result<ExportReport, String> {
        self.end_batch().map_err(|error| self.failed(&error))?;
        (report.files, report.skipped) = (report.files - (self.skipped - report.skipped), self.skipped);
        report.bytes -= self.dropped_bytes;
        if self.unmet > 0 {
            report.doubts.insert(format!(
                "{} has {} that an earlier run wrote and this one did not find, perhaps in the place of newer ones. Give the same drives \
                 and flags, or export to a new folder",
                self.label,
                count(self.unmet, "file")
            ));
        }
        let FileTree { label, folder, scratch, earlier, .. } = self;
        // A network file system removes no folder with open files.
        drop((earlier, scratch));
        let end = || {
            report.buckets.iter().try_for_each(|bucket| folder.create_folder(bucket))?;
            let mut summary = folder.create(DRAFT)?;
            summary.append(&[output::json(&Summary::of(&report)) + "\n"])?;
            summary.finish(runtime::time::wall_ms())?;
            folder.sync()?;
            folder.replace(DRAFT, SUMMARY)?;
            folder.remove(WORK)?;
            folder.sync()
        };
        end().map_err(|error| format!("cannot write to {label}: {error}"))?;
        Ok(report)
    }

    /// Begins the index anew with the lines whose files are still there. Fails if one of those has changed: it may be somebody's work.
    fn resume(&mut self, progress: &ExportProgress) -> Result<(), Failure> {
        let (mut rows, mut checked_bytes, mut changed) = (Vec::new(), 0, 0);
        for text in self.folder.read(INDEX)?.split(b'\n') {
            let text = text?;
            if let Ok(line) = serde_json::from_slice::<EarlierLine>(&text)
                && self.folder.bytes_of(&line.path).is_some()
            {
                checked_bytes += line.bytes;
                progress.begin(format!("verifying file {} of an earlier run ({} so far)", self.unmet + 1, size(checked_bytes)));
                if let Err(why) = self.verify(&line) {
                    errln!("{:?}: {why}", line.path);
                    changed += 1;
                }
                self.index.append(&[&text[..], b"\n"])?;
                self.unmet += 1;
                rows.push((row_key(&line.key, &line.hash, line.is_current), Bytes::new()));
            }
            if rows.len() >= BATCH_VERSIONS {
                self.earlier.insert(&std::mem::take(&mut rows))?;
            }
        }
        if changed > 0 {
            return Err(format!("move away the {} above, and run this again", count(changed, "file")).into());
        }
        self.earlier.insert(&rows)?;
        self.index.flush()?;
        self.folder.sync()?;
        Ok(self.folder.replace(DRAFT, INDEX)?)
    }

    fn verify(&self, line: &EarlierLine) -> io::Result<()> {
        let (mut file, mut checksum) = (self.folder.read(&line.path)?, 0);
        while let piece @ [_, ..] = file.fill_buf()? {
            let bytes = piece.len();
            checksum = erasure::extend_checksum(checksum, piece);
            file.consume(bytes);
        }
        if in_hex(checksum) == line.crc64nvme { Ok(()) } else { Err(io::Error::other("it has changed since it was exported")) }
    }

    fn take_draft(&mut self) -> io::Result<NewFile> {
        self.draft.take().map_or_else(|| self.folder.create(&draft_name(self.batch.len())), Ok)
    }

    fn add(&mut self, version: ExportedVersion, outcome: Result<(), String>) -> io::Result<()> {
        let has_file = outcome.is_ok() && !version.is_delete_marker;
        let mut error = self.draft_error.take();
        if has_file && error.is_none() {
            error = self.take_draft().and_then(|draft| draft.finish(version.modified_ms)).err();
        }
        let outcome = outcome.and(error.as_ref().map_or(Ok(()), |error| Err(unwritable(error))));
        let bytes = std::mem::take(&mut self.draft_bytes);
        if outcome.is_err() {
            self.draft = None;
            self.dropped_bytes += bytes;
            self.folder.remove(&draft_name(self.batch.len()))?;
        } else if bytes > 0 {
            // An empty file fits even on a full disk, so it proves nothing.
            self.failures_in_a_row = 0;
            self.batch_bytes += bytes;
        }
        self.batch.push((version, outcome.and(Ok(std::mem::take(&mut self.draft_checksum)))));
        if let Some(error) = error.filter(|error| error.kind() != io::ErrorKind::FileTooLarge) {
            self.failures_in_a_row += 1;
            if self.failures_in_a_row >= FAILURES_IN_A_ROW_MAX {
                // The files before them still get their names.
                return self.end_batch().and(Err(error));
            }
        }
        if self.batch.len() >= BATCH_VERSIONS || self.batch_bytes >= BATCH_BYTES { self.end_batch() } else { Ok(()) }
    }

    fn end_batch(&mut self) -> io::Result<()> {
        self.folder.sync()?;
        let mut lines = Vec::new();
        for (position, (version, outcome)) in std::mem::take(&mut self.batch).into_iter().enumerate() {
            let placed = match outcome {
                Ok(checksum) if !version.is_delete_marker => {
                    self.place(&draft_name(position), &version)?.map(|path| Some((path, checksum)))
                }
                outcome => outcome.map(|_| None),
            };
            let line = match &placed {
                Ok(file) => {
                    let (path, crc64nvme) = file.as_ref().map(|(path, checksum)| (path.as_str(), in_hex(*checksum))).unzip();
                    Line { version: &version, path, crc64nvme, outcome: Outcome::Exported, reason: None }
                }
                Err(why) => {
                    self.skipped += 1;
                    if self.skipped <= super::PRINTED_MAX as u64 {
                        errln!("skipped {} {:?}: {why}", version.bucket.as_deref().unwrap_or("?"), version.key);
                    }
                    Line { version: &version, path: None, crc64nvme: None, outcome: Outcome::Skipped, reason: Some(why) }
                }
            };
            serde_json::to_writer(&mut lines, &line)?;
            lines.push(b'\n');
        }
        self.batch_bytes = 0;
        self.folder.sync()?;
        self.index.append(&[lines])?;
        self.index.flush()
    }

    /// The path that the draft has got, or why it has none.
    fn place(&self, draft: &str, version: &ExportedVersion) -> io::Result<Result<String, String>> {
        let bucket = version.bucket.as_ref().filter(|bucket| version.is_current && !bucket.starts_with('_'));
        let other = format!("{OTHER}/{}", version.file_name());
        let mut why = format!("{other} exists with other bytes: remove it, and run the export again");
        for path in bucket.map(|bucket| format!("{bucket}/{}", version.key)).into_iter().chain([other]) {
            match self.folder.place(draft, &path) {
                Ok(true) => return Ok(Ok(path)),
                Ok(false) => {}
                Err(error) => why = unwritable(&error),
            }
        }
        self.folder.remove(draft)?;
        Ok(Err(why))
    }

    fn failed(&self, error: &dyn std::fmt::Display) -> String {
        format!("cannot write to {}: {error}. Once that is mended, the same command goes on", self.label)
    }
}

impl Destination for FileTree {
    fn has(&mut self, version: &ExportedVersion) -> Result<bool, String> {
        let key = row_key(&version.key, &version.hash, version.is_current);
        let has = self.unmet > 0 && self.earlier.read(|rows| rows.get(&key).is_some()).map_err(|error| self.failed(&error))?;
        self.unmet -= u64::from(has);
        Ok(has)
    }

    fn append(&mut self, pieces: &[Bytes], checksum: u64) -> Result<(), String> {
        let bytes: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
        self.draft_checksum = erasure::Polynomial::CRC64_NVME.join(self.draft_checksum, checksum, bytes);
        self.draft_bytes += bytes;
        if self.draft_error.is_none() {
            self.draft_error = self.take_draft().and_then(|draft| self.draft.insert(draft).append(pieces)).err();
        }
        Ok(())
    }

    fn finish(&mut self, version: ExportedVersion, outcome: Result<(), String>) -> Result<(), String> {
        self.add(version, outcome).map_err(|error| self.failed(&error))
    }
}

fn unwritable(error: &io::Error) -> String {
    format!("its file cannot be written: {error}. Mend that and run this again, or export it elsewhere with --bucket and --prefix")
}

fn in_hex(checksum: u64) -> String {
    format!("{checksum:016x}")
}

fn draft_name(position: usize) -> String {
    format!("{WORK}/{position}")
}

/// Versions come in the order of their keys, so lookups stay within a few pages.
fn row_key(key: &str, hash: &str, is_current: bool) -> Bytes {
    format!("{key}\0{hash}{}", u8::from(is_current)).into()
}
