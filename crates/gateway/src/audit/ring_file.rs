//! The folder `audit-records` of a drive, and the files of the rings in it.
//!
//! A ring's files may lie on several drives, any of which may be missing. So each file's name says where the ring ended before it. A
//! reader that finds less there knows of a gap. The next name cannot tell of a ring's newest files. For those, each start leaves an empty
//! *run mark* with its first sequence number on every drive.
//!
//! Always holds: no call waits for a drive that stands still. A write that was given up may still land, so its file is never used again.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use runtime::disk::{self, Disk, Entry, FileSystem, Open, Space};

use super::frame::SEQUENCE_MAX;
use super::retention::occupied_bytes;
use super::ring::AuditRing;

/// Not `audit`, which is the name of a note at the root of each drive.
const FOLDER: &str = "audit-records";
const RUN_MARK: &str = "run-";
/// More than any file that was written.
const READ_BYTES_MAX: u64 = 2 << 20;
/// With less, a sync may fail for lack of space, which closes the drive.
const SYNC_FREE_BYTES_MIN: u64 = 1 << 20;

/// The folder on one drive, as it was listed.
pub(super) struct AuditFolder {
    pub disk: Arc<dyn Disk>,
    pub space: Space,
    entries: Vec<Entry>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RingFileName {
    pub ring: AuditRing,
    /// The sequence number of its first frame.
    pub first: u64,
    /// The end of the ring's frames before it. 0: there were none.
    pub previous_end: u64,
    /// Nothing in the file before it is later.
    pub begun_ms: u64,
}

/// Where the space of a write comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SpaceSource {
    Free,
    /// The drive is full, and the ring has removed files of its own for it.
    Reused,
}

/// Holds no descriptor.
#[derive(Clone)]
pub(super) struct RingFile {
    pub disk: Arc<dyn Disk>,
    pub name: RingFileName,
    pub bytes: u64,
}

impl AuditFolder {
    /// The folders of those `disks` that answer, in their order.
    pub(super) async fn list_all(disks: &[Arc<dyn Disk>]) -> Vec<AuditFolder> {
        let mut listings = Vec::new();
        for disk in disks {
            let own = disk.clone();
            listings.push(run(disk, move || Ok(AuditFolder { space: own.space()?, entries: own.list(FOLDER)?, disk: own })));
        }
        join_all(listings).await.into_iter().flatten().collect()
    }

    pub(super) fn files(&self, ring: AuditRing) -> Vec<RingFile> {
        let file = |entry: &Entry| Some(RingFile { disk: self.disk.clone(), name: RingFileName::parse(&entry.name)?, bytes: entry.bytes });
        self.entries.iter().filter_map(file).filter(|file| file.name.ring == ring).collect()
    }

    /// Whether the drive is full, and a removed file would give room at once. On a file system that copies on write, it does not.
    pub(super) fn can_only_reuse(&self) -> bool {
        !takes_syncs(self.space) && !self.disk.file_system().is_some_and(FileSystem::has_snapshots)
    }

    /// The first sequence number of the last run that had this drive.
    pub(super) fn run_mark(&self) -> Option<u64> {
        self.entries.iter().filter_map(|entry| parse_number(entry.name.strip_prefix(RUN_MARK)?)).max()
    }

    pub(super) async fn write_run_mark(&self, first: u64) -> disk::Result<()> {
        let path = |number: u64| format!("{FOLDER}/{RUN_MARK}{number:016x}");
        let (old, new) = (self.run_mark().map(path), path(first));
        let may_sync = takes_syncs(self.space);
        let disk = self.disk.clone();
        let write = move || {
            disk.verify()?;
            // Also on a full drive: the mark is then the only sign of a run whose records were all dropped.
            match old {
                Some(old) => disk.rename(&old, &new)?,
                None if may_sync => disk.create_folder(FOLDER).and_then(|()| disk.open(&new, Open::OrNew)).map(drop)?,
                None => {}
            }
            if may_sync { disk.sync_dir(FOLDER) } else { Ok(()) }
        };
        run(&self.disk, write).await
    }
}

impl SpaceSource {
    /// Fails unless `disk` has room for a write that takes `bytes` of new blocks.
    fn check(self, disk: &dyn Disk, bytes: u64) -> disk::Result<()> {
        if self == SpaceSource::Reused && disk.space()?.free >= bytes { Ok(()) } else { check_room(disk) }
    }
}

impl RingFileName {
    fn parse(text: &str) -> Option<RingFileName> {
        let mut parts = text.strip_suffix(".audit")?.split('-');
        let ring = parts.next().and_then(|name| AuditRing::ALL.into_iter().find(|ring| ring.name() == name))?;
        let mut number = || parts.next().and_then(parse_number);
        let name = RingFileName { ring, first: number()?, previous_end: number()?, begun_ms: number()? };
        parts.next().is_none().then_some(name)
    }
}

impl fmt::Display for RingFileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}-{:016x}-{:016x}.audit", self.ring.name(), self.first, self.previous_end, self.begun_ms)
    }
}

impl RingFile {
    /// The files of `ring` in all `folders`, oldest first.
    pub(super) fn all_of(folders: &[AuditFolder], ring: AuditRing) -> Vec<RingFile> {
        let mut files = Vec::from_iter(folders.iter().flat_map(|folder| folder.files(ring)));
        // A file that was given up on one drive is begun again on another, with the same number. The longer one counts.
        files.sort_by_key(|file| (file.name.first, file.bytes));
        files
    }

    /// A new file with its first frame, durable.
    pub(super) async fn create(disk: Arc<dyn Disk>, name: RingFileName, frame: Vec<u8>, source: SpaceSource) -> disk::Result<RingFile> {
        let file = RingFile { disk, name, bytes: frame.len() as u64 };
        let create = move |disk: &dyn Disk, path: &str| {
            // No file must appear in a folder that was just emptied for a replacement.
            disk.verify()?;
            source.check(disk, occupied_bytes(frame.len() as u64))?;
            disk.create_folder(FOLDER)?;
            write(disk, path, Open::New, 0, &frame).inspect_err(|_| drop(disk.remove(path)))?;
            disk.sync_dir(FOLDER)
        };
        file.run(create).await?;
        Ok(file)
    }

    /// Adds frames, durably.
    pub(super) async fn append(&mut self, frames: Vec<u8>, source: SpaceSource) -> disk::Result<()> {
        let offset = self.bytes;
        let bytes = offset + frames.len() as u64;
        let growth = occupied_bytes(bytes) - occupied_bytes(offset);
        self.run(move |disk, path| source.check(disk, growth).and_then(|()| write(disk, path, Open::Existing, offset, &frames))).await?;
        self.bytes = bytes;
        Ok(())
    }

    /// No bytes if the drive does not give them. The caller then finds frames missing, as in a damaged file.
    pub(super) async fn read(&self) -> Bytes {
        let bytes = usize::try_from(self.bytes.min(READ_BYTES_MAX)).expect("at most 2 MiB");
        let read = self.run(move |disk, path| disk.open(path, Open::Existing)?.read_new(0, bytes)).await;
        read.inspect_err(|error| tracing::debug!(%error, "cannot read a file of audit records")).unwrap_or_default()
    }

    /// Not synced: a file that comes back after a crash is removed again.
    pub(super) async fn remove(&self) -> disk::Result<()> {
        self.run(|disk, path| disk.remove(path)).await
    }

    async fn run<T: Send + 'static>(&self, work: impl FnOnce(&dyn Disk, &str) -> disk::Result<T> + Send + 'static) -> disk::Result<T> {
        let disk = self.disk.clone();
        let path = format!("{FOLDER}/{}", self.name);
        run(&self.disk, move || work(&*disk, &path)).await
    }
}

/// Runs `work` on a thread of the drive, and gives up if the drive stands still.
pub(super) async fn run<T: Send + 'static>(
    disk: &Arc<dyn Disk>,
    work: impl FnOnce() -> disk::Result<T> + Send + 'static,
) -> disk::Result<T> {
    let outcome = disk::unless_stalled(disk, disk::run_if_awaited(disk, work)).await;
    outcome.unwrap_or_else(|| Err(disk::Error::Closed { drive: disk.label().to_owned(), reason: "it does not answer".to_owned() }))
}

fn write(disk: &dyn Disk, path: &str, how: Open, offset: u64, bytes: &[u8]) -> disk::Result<()> {
    let file = disk.open(path, how)?;
    file.write_at(offset, bytes)?;
    file.sync()
}

pub(super) fn check_room(disk: &dyn Disk) -> disk::Result<()> {
    if takes_syncs(disk.space()?) { Ok(()) } else { Err(disk::Error::Full { drive: disk.label().to_owned() }) }
}

fn takes_syncs(space: Space) -> bool {
    space.total == 0 || space.free >= SYNC_FREE_BYTES_MIN
}

/// Only the spelling that is written, so that a parsed name leads back to its file.
fn parse_number(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok().filter(|number| *number <= SEQUENCE_MAX && format!("{number:016x}") == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_spelling() {
        let name = RingFileName { ring: AuditRing::Deletions, first: 0xab, previous_end: 2, begun_ms: 3 };
        let text = "deletions-00000000000000ab-0000000000000002-0000000000000003.audit";
        assert_eq!((name.to_string().as_str(), RingFileName::parse(text)), (text, Some(name)));
        for (part, other) in [("ab", "AB"), ("0ab", "ab"), ("deletions", "other"), (".audit", "-0.audit"), ("-00", "-ff")] {
            assert_eq!(RingFileName::parse(&text.replace(part, other)), None, "{other}");
        }
    }
}
