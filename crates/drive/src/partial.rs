//! The files of interrupted fills, kept for the next attempt at the same slot.
//!
//! Invariants:
//! - A file has one owner: a fill together with its running job, or the drive's list. A cancelled fill's job may still write.
//! - A kept file is never served, and nothing depends on it. It goes when it is not resumed in time, or the drive is short of space.

use crate::slot_file::file_name;
use crate::slot_header::RECORDS_START;
use protocol::layout::SlotAddress;
use protocol::limits::left_by_rebuilding;
use runtime::disk::{self, Disk, Lane};
use runtime::time::sleep;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Ends the name of a file that may be resumed. An older build removes it at its start, like any `.target`.
pub(crate) const SUFFIX: &str = ".partial.target";
/// Most kept files of a drive. The shortest go first.
const KEPT_MAX: usize = 8;
/// A file is kept for this long, and a second more for so many bytes: about as long as a slow fill took to write it.
const KEPT_MIN: Duration = Duration::from_secs(30);
const BYTES_A_SECOND: u64 = 8 << 20;
/// Interval between checks of age and space.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The kept files of one drive.
pub(crate) struct PartialFiles {
    disk: Arc<dyn Disk>,
    /// The longest first.
    kept: Mutex<Vec<KeptFile>>,
}

struct KeptFile {
    at: SlotAddress,
    suffix: String,
    bytes: u64,
    age: Duration,
}

/// Owns the file of a running fill. Dropping it keeps or removes the file.
pub(crate) struct FileClaim {
    files: Arc<PartialFiles>,
    pub at: SlotAddress,
    /// Follows the slot's file name and a dot.
    pub suffix: String,
    useful_bytes: AtomicU64,
}

impl PartialFiles {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Arc<PartialFiles> {
        Arc::new(PartialFiles { disk, kept: Mutex::default() })
    }

    /// Claim a new name with this ending. It is random, so the late removal of an abandoned file cannot hit another.
    pub(crate) fn claim_new(self: &Arc<PartialFiles>, at: SlotAddress, ending: &str) -> FileClaim {
        FileClaim { files: self.clone(), at, suffix: format!("{:016x}{ending}", runtime::entropy::u64()), useful_bytes: 0.into() }
    }

    /// Claim the longest kept file of a slot.
    pub(crate) fn claim_kept(self: &Arc<PartialFiles>, at: SlotAddress) -> Option<FileClaim> {
        let KeptFile { suffix, bytes, .. } = self.kept().extract_if(.., |file| file.at == at).next()?;
        Some(FileClaim { files: self.clone(), at, suffix, useful_bytes: bytes.into() })
    }

    /// Take over a file of so many bytes. One without records is removed.
    pub(crate) fn keep(&self, at: SlotAddress, suffix: String, bytes: u64) {
        let file = KeptFile { at, suffix, bytes, age: Duration::ZERO };
        if bytes <= RECORDS_START || !file.suffix.ends_with(SUFFIX) {
            return self.remove(file);
        }
        let surplus = {
            let mut kept = self.kept();
            let position = kept.partition_point(|other| other.bytes > bytes);
            kept.insert(position, file);
            if kept.len() > KEPT_MAX { kept.pop() } else { None }
        };
        surplus.into_iter().for_each(|file| self.remove(file));
    }

    /// Remove all kept files, for the sake of their space. Blocks.
    pub(crate) fn clear(&self) {
        let kept = std::mem::take(&mut *self.kept());
        kept.iter().for_each(|file| _ = self.disk.remove(&file.name()));
    }

    /// Remove files that are too old or in the way, until the drive is closed.
    pub(crate) async fn expire(&self) {
        while self.disk.closed().is_none() {
            sleep(CHECK_INTERVAL).await;
            if self.kept().is_empty() {
                continue;
            }
            let disk = self.disk.clone();
            let is_short =
                disk::run(&self.disk, move || disk.space()).await.is_ok_and(|space| space.free < left_by_rebuilding(space.total));
            let is_due = |file: &mut KeptFile| {
                file.age += CHECK_INTERVAL;
                is_short || file.age > KEPT_MIN + Duration::from_secs(file.bytes / BYTES_A_SECOND)
            };
            let due: Vec<KeptFile> = self.kept().extract_if(.., is_due).collect();
            due.into_iter().for_each(|file| self.remove(file));
        }
    }

    /// The next start finds a file whose removal fails.
    fn remove(&self, file: KeptFile) {
        let disk = self.disk.clone();
        self.disk.submit(Lane::Work, Box::new(move || _ = disk.remove(&file.name())));
    }

    fn kept(&self) -> MutexGuard<'_, Vec<KeptFile>> {
        self.kept.lock().expect("nothing panics under this lock")
    }
}

impl KeptFile {
    fn name(&self) -> String {
        format!("{}.{}", file_name(self.at), self.suffix)
    }
}

impl FileClaim {
    /// Note the length of the file, or 0 if it is not to be resumed.
    pub(crate) fn note_useful(&self, bytes: u64) {
        self.useful_bytes.store(bytes, Ordering::Relaxed);
    }
}

impl Drop for FileClaim {
    fn drop(&mut self) {
        self.files.keep(self.at, std::mem::take(&mut self.suffix), *self.useful_bytes.get_mut());
    }
}
