//! A drive's operations under its faults. Offsets and lengths are in bytes.

use super::content::PAGE_BYTES;
use super::damage::{at_rest, elsewhere};
use super::faults::{Condition, CutEffect, Damage};
use super::image::{Image, Outcome};
use super::names::Ino;
use rand::SeedableRng;
use rand_chacha::ChaCha12Rng;
use std::ops::Range;

/// The same seed and the same calls give the same outcomes.
pub(super) struct Model {
    /// The content, past all conditions.
    pub image: Image,
    /// The size of the drive.
    pub pages: u64,
    /// Each with the number of pages that may be in use while it lasts.
    conditions: Vec<(Condition, u64)>,
    /// Damage that waits for an operation on a path with this prefix.
    armed: Vec<(Damage, String)>,
    random: ChaCha12Rng,
}

impl Model {
    /// An empty drive of `bytes`.
    pub(super) fn new(bytes: u64, seed: u64) -> Self {
        let random = ChaCha12Rng::seed_from_u64(seed);
        Self { image: Image::default(), pages: bytes / PAGE_BYTES, conditions: Vec::new(), armed: Vec::new(), random }
    }

    /// Returns how many files and changes of names were not synced.
    pub(super) fn cut_power(&mut self, unsynced: CutEffect) -> usize {
        self.image.cut_power(unsynced, &mut self.random)
    }

    /// Add a condition.
    pub(super) fn begin(&mut self, condition: Condition) {
        let pages = match condition {
            Condition::Full { free } => self.image.used_pages() + free / PAGE_BYTES,
            _ => self.pages,
        };
        self.conditions.push((condition, pages));
    }

    /// Remove the oldest equal condition, if any.
    pub(super) fn end(&mut self, condition: Condition) {
        if let Some(index) = self.conditions.iter().position(|(begun, _)| *begun == condition) {
            self.conditions.remove(index);
        }
    }

    /// Whether `condition` holds.
    pub(super) fn is(&self, condition: Condition) -> bool {
        self.conditions.iter().any(|(begun, _)| *begun == condition)
    }

    /// The largest factor of a slow drive.
    pub(super) fn slowness(&self) -> Option<u32> {
        self.conditions.iter().filter_map(|(begun, _)| if let Condition::Slow { factor } = begun { Some(*factor) } else { None }).max()
    }

    /// How many more pages fit.
    pub(super) fn free_pages(&self) -> u64 {
        self.conditions.iter().map(|(_, pages)| *pages).fold(self.pages, u64::min).saturating_sub(self.image.used_pages())
    }

    /// Do damage, or arm it. Returns what it hits, or `None` if no file fits.
    pub(super) fn damage(&mut self, damage: Damage, prefix: &str) -> Option<String> {
        let operation = match damage {
            Damage::BitRot | Damage::StateRot | Damage::Ruin | Damage::SectorError => {
                return at_rest(&mut self.image, damage, prefix, &mut self.random);
            }
            Damage::ReadError | Damage::MisdirectedRead => "read",
            Damage::LostWrite | Damage::MisdirectedWrite => "write",
            Damage::SyncError => "sync",
        };
        self.armed.push((damage, prefix.to_string()));
        Some(format!("the next {operation} of {prefix}*"))
    }

    /// The damage that has not struck yet, each with its prefix.
    pub(super) fn armed(&self) -> &[(Damage, String)] {
        &self.armed
    }

    fn lies_under(&self, ino: Ino, prefix: &str) -> bool {
        self.image.names.paths().iter().any(|(path, found)| *found == ino && path.starts_with(prefix))
    }

    /// Whether `damage` waited for this file. It is then used up.
    fn strikes(&mut self, damage: Damage, ino: Ino) -> bool {
        let index = self.armed.iter().position(|(armed, prefix)| *armed == damage && self.lies_under(ino, prefix));
        index.map(|index| self.armed.remove(index)).is_some()
    }

    /// The content, unless the drive is gone.
    pub(super) fn readable(&mut self) -> Outcome<&mut Image> {
        if self.is(Condition::Gone) { Err(libc::EIO) } else { Ok(&mut self.image) }
    }

    /// The content, if it may be changed.
    pub(super) fn writable(&mut self) -> Outcome<&mut Image> {
        self.readable()?;
        if self.is(Condition::ReadOnly) { Err(libc::EROFS) } else { Ok(&mut self.image) }
    }

    /// Check that a file may be opened.
    pub(super) fn open(&mut self, ino: Ino, for_writing: bool) -> Outcome<()> {
        let image = if for_writing { self.writable() } else { self.readable() };
        image?.inode(ino)?;
        let refuses = |(begun, _): &(Condition, u64)| matches!(begun, Condition::OpensFail { prefix } if self.lies_under(ino, prefix));
        if self.conditions.iter().any(refuses) { Err(libc::EMFILE) } else { Ok(()) }
    }

    /// Fewer than `count` bytes only at the end of the file.
    pub(super) fn read(&mut self, ino: Ino, offset: u64, count: u64) -> Outcome<Vec<u8>> {
        if self.is(Condition::Gone) || self.strikes(Damage::ReadError, ino) {
            return Err(libc::EIO);
        }
        let is_misdirected = self.strikes(Damage::MisdirectedRead, ino);
        let content = &self.image.inode(ino)?.content;
        let count = count.min(content.length().saturating_sub(offset));
        let place = if is_misdirected { elsewhere(content, offset, count, &mut self.random) } else { None };
        content.read(place.unwrap_or(offset), count).ok_or(libc::EIO)
    }

    /// Returns how many bytes fitted. `data` is not empty.
    pub(super) fn write(&mut self, ino: Ino, offset: u64, data: &[u8]) -> Outcome<u64> {
        let free = self.free_pages();
        let count = self.writable()?.inode(ino)?.content.fitting(offset..offset + data.len() as u64, free);
        if self.is(Condition::WritesFail) {
            return Err(libc::EIO);
        }
        if count == 0 {
            return Err(libc::ENOSPC);
        }
        let is_misdirected = self.strikes(Damage::MisdirectedWrite, ino);
        let is_lost = is_misdirected || self.strikes(Damage::LostWrite, ino);
        let (content, data) = (&mut self.image.inode(ino)?.content, &data[..count as usize]);
        if is_misdirected && let Some(place) = elsewhere(content, offset, count, &mut self.random) {
            content.write(place, data);
        }
        if is_lost {
            content.allocate(offset..offset + count);
        } else {
            content.write(offset, data);
        }
        Ok(count)
    }

    /// Take space for all of `bytes`, or for none.
    pub(super) fn allocate(&mut self, ino: Ino, bytes: Range<u64>) -> Outcome<()> {
        let free = self.free_pages();
        let content = &mut self.writable()?.inode(ino)?.content;
        if content.fitting(bytes.clone(), free) < bytes.end - bytes.start {
            return Err(libc::ENOSPC);
        }
        content.allocate(bytes);
        Ok(())
    }

    /// Sync a file or a folder.
    pub(super) fn sync(&mut self, ino: Ino) -> Outcome<()> {
        if !self.readable()?.inode(ino)?.is_folder && self.strikes(Damage::SyncError, ino) {
            let content = &mut self.image.inode(ino)?.content;
            // The kernel drops pages, but does not forget the length.
            let length = content.length();
            content.tear(0.5, &mut self.random);
            content.resize(length);
            return Err(libc::EIO);
        }
        if self.is(Condition::SyncsLie) { Ok(()) } else { self.image.sync(ino) }
    }
}
