//! A drive that is only read. Opening a slot or a database may repair it, so each open file takes writes and keeps them to itself. They
//! end with that handle. No file can be created, renamed or removed.
//!
//! Always holds: no call that changes or syncs anything reaches the drive below.

use super::{Disk, DiskFile, Entry, Error, Lane, Open, Result, Space};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// As [`super::open_folder`], but it needs no right to write. Other readers may have the folder open too; a node may not.
pub fn open_folder(path: &std::path::Path) -> Result<Arc<dyn Disk>> {
    crate::side::open_folder_to_read(path).map(wrap)
}

/// `disk`, with all writes kept in memory.
pub fn wrap(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    Arc::new(ReadOnlyDisk { below: disk, spill: None })
}

/// `disk`, with all writes appended to `spill`, an empty file elsewhere.
pub fn wrap_with_spill(disk: Arc<dyn Disk>, spill: Arc<dyn DiskFile>) -> Arc<dyn Disk> {
    Arc::new(ReadOnlyDisk { below: disk, spill: Some(Arc::new(Spill { file: spill, end: AtomicU64::new(0) })) })
}

/// One file, as [`wrap`] would open it.
pub fn open_file(disk: &dyn Disk, name: &str) -> Result<Arc<dyn DiskFile>> {
    PatchedFile::open(disk, name, None)
}

struct ReadOnlyDisk {
    below: Arc<dyn Disk>,
    spill: Option<Arc<Spill>>,
}

struct Spill {
    file: Arc<dyn DiskFile>,
    end: AtomicU64,
}

impl ReadOnlyDisk {
    fn refuse<T>(&self, name: &str) -> Result<T> {
        let reason = std::io::Error::from_raw_os_error(libc::EROFS).to_string();
        Err(Error::Io { drive: self.label().to_owned(), name: name.to_owned(), offset: 0, reason })
    }
}

impl Disk for ReadOnlyDisk {
    fn label(&self) -> &str {
        self.below.label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        if how == Open::Existing { PatchedFile::open(self.below.as_ref(), name, self.spill.clone()) } else { self.refuse(name) }
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.below.list(folder)
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.refuse(folder)
    }

    fn rename(&self, from: &str, _to: &str) -> Result<()> {
        self.refuse(from)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.refuse(name)
    }

    fn sync_dir(&self, _folder: &str) -> Result<()> {
        Ok(())
    }

    fn space(&self) -> Result<Space> {
        self.below.space()
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.below.watch(name)
    }

    fn verify(&self) -> Result<()> {
        self.below.verify()
    }

    fn close(&self, reason: &str) {
        self.below.close(reason);
    }

    fn closed(&self) -> Option<String> {
        self.below.closed()
    }

    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.below.submit(lane, job);
    }
}

struct PatchedFile {
    drive: String,
    name: String,
    spill: Option<Arc<Spill>>,
    /// Never held during I/O.
    extents: Mutex<Extents>,
}

/// Each extent reaches to the next one. One begins at 0, and all from `len` on is zeros.
struct Extents {
    starts: BTreeMap<u64, Extent>,
    len: u64,
}

#[derive(Clone)]
enum Extent {
    Zeros,
    Memory(Bytes),
    /// From this offset of the file below, or of the spill.
    File(Arc<dyn DiskFile>, u64),
}

impl Extents {
    /// The rest of the extent that holds `offset`.
    fn at(&self, offset: u64) -> Extent {
        match self.starts.range(..=offset).next_back().expect("one begins at 0") {
            (_, Extent::Zeros) => Extent::Zeros,
            (start, Extent::Memory(bytes)) => Extent::Memory(bytes.slice((offset - start) as usize..)),
            (start, Extent::File(file, from)) => Extent::File(file.clone(), from + (offset - start)),
        }
    }

    fn replace(&mut self, range: Range<u64>, extent: Extent) {
        if range.is_empty() {
            return;
        }
        let behind = self.at(range.end);
        while let Some((&start, _)) = self.starts.range(range.clone()).next() {
            self.starts.remove(&start);
        }
        self.starts.extend([(range.start, extent), (range.end, behind)]);
    }
}

impl PatchedFile {
    fn open(disk: &dyn Disk, name: &str, spill: Option<Arc<Spill>>) -> Result<Arc<dyn DiskFile>> {
        let below = disk.open(name, Open::Existing)?;
        let mut extents = Extents { starts: [(0, Extent::Zeros)].into(), len: below.len()? };
        extents.replace(0..extents.len, Extent::File(below, 0));
        Ok(Arc::new(PatchedFile { drive: disk.label().to_owned(), name: name.to_owned(), spill, extents: Mutex::new(extents) }))
    }

    fn extents(&self) -> MutexGuard<'_, Extents> {
        self.extents.lock().expect("nothing panics under this lock")
    }

    /// What lies at `offset`, and how many of the next `bytes` it holds.
    fn find(&self, offset: u64, bytes: usize) -> Result<(Extent, usize)> {
        let extents = self.extents();
        let Some(end) = offset.checked_add(bytes as u64).filter(|end| *end <= extents.len) else {
            return Err(Error::Io {
                drive: self.drive.clone(),
                name: self.name.clone(),
                offset,
                reason: "past the end of the file".into(),
            });
        };
        let next = extents.starts.range(offset + 1..).next().map_or(end, |(start, _)| end.min(*start));
        Ok((extents.at(offset), (next - offset) as usize))
    }
}

impl DiskFile for PatchedFile {
    fn read_at(&self, mut offset: u64, mut target: &mut [u8]) -> Result<()> {
        while !target.is_empty() {
            let (extent, bytes) = self.find(offset, target.len())?;
            let (piece, rest) = target.split_at_mut(bytes);
            match extent {
                Extent::Zeros => piece.fill(0),
                Extent::Memory(written) => piece.copy_from_slice(&written[..bytes]),
                Extent::File(file, from) => file.read_at(from, piece)?,
            }
            offset += bytes as u64;
            target = rest;
        }
        Ok(())
    }

    fn read_new(&self, offset: u64, bytes: usize) -> Result<Bytes> {
        match self.find(offset, bytes)? {
            (Extent::File(file, from), held) if held == bytes => file.read_new(from, bytes),
            _ => {
                let mut target = vec![0; bytes];
                self.read_at(offset, &mut target)?;
                Ok(target.into())
            }
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let extent = match &self.spill {
            _ if bytes.is_empty() => return Ok(()),
            None => Extent::Memory(Bytes::copy_from_slice(bytes)),
            Some(spill) => {
                let from = spill.end.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                spill.file.write_at(from, bytes)?;
                Extent::File(spill.file.clone(), from)
            }
        };
        let (mut extents, end) = (self.extents(), offset + bytes.len() as u64);
        extents.replace(offset..end, extent);
        extents.len = extents.len.max(end);
        Ok(())
    }

    fn len(&self) -> Result<u64> {
        Ok(self.extents().len)
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        let mut extents = self.extents();
        extents.replace(bytes..u64::MAX, Extent::Zeros);
        extents.len = bytes;
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn allocate(&self, bytes: u64) -> Result<()> {
        self.set_len(bytes.max(self.len()?))
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.extents().replace(offset..offset.saturating_add(bytes), Extent::Zeros);
        Ok(())
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    quickcheck::quickcheck! {
        fn a_file_reads_like_one_that_took_the_changes_and_the_drive_takes_none(first: Vec<u8>, changes: Vec<(u8, u8, u8)>, spills: bool) -> bool {
            let folder = tempfile::tempdir().unwrap();
            let disk = crate::disk::open_folder(folder.path()).unwrap();
            let [below, model, spill] = ["below", "model", "spill"].map(|name| disk.open(name, Open::New).unwrap());
            below.write_at(0, &first).and(model.write_at(0, &first)).unwrap();
            let file = if spills { wrap_with_spill(disk, spill) } else { wrap(disk) }.open("below", Open::Existing).unwrap();
            let whole = |file: &Arc<dyn DiskFile>| file.read_new(0, file.len().unwrap() as usize).unwrap();
            changes.into_iter().all(|(kind, at, bytes)| {
                let [got, expected] = [&file, &model].map(|file| {
                    match kind % 5 {
                        0 => file.set_len(at.into()).unwrap(),
                        1 => file.punch(at.into(), bytes.into()).unwrap(),
                        2 => file.allocate(at.into()).unwrap(),
                        _ => file.write_at(at.into(), &Vec::from_iter(0..bytes)).unwrap(),
                    }
                    (whole(file), file.read_new(bytes.into(), usize::from(kind) + 1).ok())
                });
                got == expected && whole(&below) == first
            })
        }
    }

    #[test]
    fn readers_and_a_node_keep_each_other_out() {
        let folder = tempfile::tempdir().unwrap();
        assert!(open_folder(folder.path()).unwrap().open("new", Open::OrNew).is_err());
        assert!(folder.path().read_dir().unwrap().next().is_none(), "not even a lock file is made");
        let node = crate::disk::open_folder(folder.path()).unwrap();
        assert!(open_folder(folder.path()).is_err());
        drop(node);
        let _readers = [open_folder(folder.path()).unwrap(), open_folder(folder.path()).unwrap()];
        assert!(crate::disk::open_folder(folder.path()).is_err());
    }
}
