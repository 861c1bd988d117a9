//! Moves lines from the queue into spool files, and stores the files as objects.
//!
//! Always holds: a file is removed only when its object is stored, or never can be. A target that fails delays no spooling.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ::time::{Date, OffsetDateTime};
use runtime::disk::Disk;
use runtime::sync::{Mutex, Notify};
use runtime::time::{self, Instant};
use s3s::S3ErrorCode;

use super::queue::Queue;
use super::spool_file::SpoolFile;
use crate::buckets::logging::Log;
use crate::operations::Operations;

const SPOOL_EVERY: Duration = Duration::from_secs(1);
/// A file becomes an object at this age or size.
const FILE_AGE: Duration = Duration::from_mins(5);
const FILE_BYTES: u64 = 4 << 20;
/// Bounds of all files of a node.
const BYTES_MAX: u64 = 1 << 30;
const FILES_MAX: usize = 10_000;
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The drives of a node at present.
type Disks = Box<dyn Fn() -> Vec<Arc<dyn Disk>> + Send + Sync>;

/// The access logs of one gateway, on their way to their buckets.
pub struct Spool {
    queue: Arc<Queue>,
    operations: Operations,
    region: String,
    disks: Disks,
    files: Mutex<Files>,
    closed: Notify,
    bytes_max: u64,
    files_max: usize,
}

#[derive(Default)]
struct Files {
    /// With the time at which each was begun.
    open: BTreeMap<(Log, Date), (Instant, SpoolFile)>,
    closed: VecDeque<SpoolFile>,
}

impl Spool {
    pub(crate) fn new(queue: Arc<Queue>, operations: Operations, region: String, disks: Disks) -> Spool {
        Spool {
            queue,
            operations,
            region,
            disks,
            files: Mutex::default(),
            closed: Notify::new(),
            bytes_max: BYTES_MAX,
            files_max: FILES_MAX,
        }
    }

    /// With other bounds for all files together, for drills.
    pub fn with_room(self, bytes_max: u64, files_max: usize) -> Spool {
        Spool { bytes_max, files_max, ..self }
    }

    /// Store the files that an earlier run left, and go on for ever.
    pub async fn run(&self) {
        for disk in self.open_disks() {
            match SpoolFile::list(&disk).await {
                Ok(found) => self.files.lock().await.closed.extend(found),
                Err(error) => tracing::warn!(%error, "cannot list the spooled access logs on a drive; the next start tries again"),
            }
        }
        self.show(&*self.files.lock().await);
        futures::future::join(self.keep_spooling(), self.keep_storing()).await;
    }

    /// Make the queued lines durable. A node calls it before it stops. Waits as long as its drive does.
    pub async fn flush(&self) {
        let mut files = self.files.lock().await;
        let is_full = files.bytes() >= self.bytes_max || files.open.len() + files.closed.len() >= self.files_max;
        for (batch, (begun, lines)) in self.queue.take() {
            if is_full || !self.spool(&mut files, batch, begun, &lines).await {
                let cause = if is_full { "its spool was full" } else { "none of its drives took them" };
                self.queue.figures.dropped.add(count(lines.as_bytes()), cause);
            }
        }
        let Files { open, closed } = &mut *files;
        let (age, bytes) = runtime::shrinkable("spool-file", (FILE_AGE, FILE_BYTES), (Duration::from_secs(6), 8 << 10));
        let due = open.extract_if(.., |_, (begun, file)| file.bytes >= bytes || time::since(*begun) >= age);
        closed.extend(due.map(|(_, (_, file))| file));
        self.show(&files);
        self.closed.notify_one();
    }

    async fn keep_spooling(&self) {
        loop {
            if self.files.lock().await.open.is_empty() {
                self.queue.filled.notified().await;
            }
            self.flush().await;
            time::sleep(SPOOL_EVERY).await;
        }
    }

    /// Whether a drive took the lines.
    async fn spool(&self, files: &mut Files, batch: (Log, Date), begun: OffsetDateTime, lines: &str) -> bool {
        if let Some((_, file)) = files.open.get_mut(&batch)
            && file.append(lines).await.is_ok()
        {
            return true;
        }
        files.closed.extend(files.open.remove(&batch).map(|(_, file)| file));
        let object = batch.0.object(&self.region, begun);
        for disk in self.open_disks() {
            match SpoolFile::create(disk, &object, lines).await {
                Ok(file) => {
                    files.open.insert(batch, (time::now(), file));
                    return true;
                }
                Err(error) => tracing::debug!(%error, "a drive takes no access logs"),
            }
        }
        false
    }

    async fn keep_storing(&self) {
        loop {
            let round = self.files.lock().await.closed.len();
            let mut has_failed = false;
            for _ in 0..round {
                let file = self.files.lock().await.closed.pop_front().expect("only this loop takes files");
                let is_done = self.store(&file).await;
                has_failed |= !is_done;
                let mut files = self.files.lock().await;
                files.closed.extend((!is_done).then_some(file));
                self.show(&files);
            }
            if has_failed {
                time::sleep(RETRY_PAUSE).await;
            } else {
                self.closed.notified().await;
            }
        }
    }

    /// Returns false if the file is to be tried again.
    async fn store(&self, file: &SpoolFile) -> bool {
        let figures = &self.queue.figures;
        let (content, is_sound) = match file.read().await {
            Ok(read) => read,
            Err(error) => {
                tracing::warn!(%error, "spooled access logs cannot be read; the next start tries again");
                figures.damaged_files.inc();
                return true;
            }
        };
        if let Some((object, lines)) = content.filter(|(_, lines)| !lines.is_empty()) {
            let count = count(&lines);
            match self.operations.store_log(&object, lines).await {
                Ok(()) => _ = figures.stored.inc_by(count),
                Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => {
                    tracing::warn!(bucket = object.bucket, count, "dropping lines of access logs: their target bucket was deleted");
                    figures.dropped.add(count, &format!("their target bucket {} was deleted", object.bucket));
                }
                // Kept, they would fill the spool that all accounts share.
                Err(error) if error.code().as_str() == "QuotaExceeded" => {
                    tracing::warn!(bucket = object.bucket, count, "dropping lines of access logs: their target bucket is at its quota");
                    figures.dropped.add(count, &format!("their target bucket {} or its account was at its quota", object.bucket));
                }
                Err(error) => {
                    tracing::warn!(bucket = object.bucket, code = error.code().as_str(), "cannot store access logs; will retry");
                    return false;
                }
            }
        }
        figures.damaged_files.inc_by(u64::from(!is_sound));
        if let Err(error) = file.remove().await {
            tracing::warn!(%error, "cannot remove a spool file of access logs");
        }
        true
    }

    fn open_disks(&self) -> Vec<Arc<dyn Disk>> {
        (self.disks)().into_iter().filter(|disk| disk.closed().is_none()).collect()
    }

    fn show(&self, files: &Files) {
        self.queue.figures.spooled_bytes.set(i64::try_from(files.bytes()).unwrap_or(i64::MAX));
    }
}

impl Files {
    fn bytes(&self) -> u64 {
        self.open.values().map(|(_, file)| file).chain(&self.closed).map(|file| file.bytes).sum()
    }
}

fn count(lines: &[u8]) -> u64 {
    lines.iter().filter(|byte| **byte == b'\n').count() as u64
}
