//! All files and folders of a drive, and what a power cut leaves of them.

use super::content::Content;
use super::faults::CutEffect;
use super::names::{Change, Ino, Names, Place, ROOT};
use rand::RngExt;
use std::collections::BTreeMap;

/// The error is an `errno`.
pub(super) type Outcome<T> = Result<T, i32>;
/// The longest name in a folder.
pub(super) const NAME_BYTES_MAX: usize = 255;

/// A file or a folder.
#[derive(Clone, Default)]
pub(super) struct Inode {
    pub is_folder: bool,
    /// Durable at once.
    pub permissions: u16,
    pub content: Content,
    pub is_removed: bool,
    /// How often the kernel was told of it and has not forgotten. An open file has at least one.
    pub references: u64,
}

/// The content of a drive. The default is an empty drive.
#[derive(Clone)]
pub struct Image {
    pub(super) names: Names,
    inodes: BTreeMap<Ino, Inode>,
    latest: Ino,
}

impl Default for Image {
    fn default() -> Self {
        let root = Inode { is_folder: true, permissions: 0o755, ..Inode::default() };
        Self { names: Names::default(), inodes: BTreeMap::from([(ROOT, root)]), latest: ROOT }
    }
}

impl Image {
    /// `ESTALE` for a number from before a power cut. It makes the kernel look the path up again.
    pub(super) fn inode(&mut self, ino: Ino) -> Outcome<&mut Inode> {
        self.inodes.get_mut(&ino).ok_or(libc::ESTALE)
    }

    pub(super) fn find(&mut self, place: &Place) -> Outcome<Ino> {
        self.inode(place.0)?;
        self.names.get(place).ok_or(libc::ENOENT)
    }

    pub(super) fn used_pages(&self) -> u64 {
        self.inodes.values().filter(|inode| !inode.is_removed || inode.references > 0).map(|inode| inode.content.pages()).sum()
    }

    pub(super) fn create(&mut self, place: Place, is_folder: bool, permissions: u16) -> Outcome<Ino> {
        self.inode(place.0)?;
        if self.names.get(&place).is_some() {
            return Err(libc::EEXIST);
        }
        Ok(self.add(place, Inode { is_folder, permissions, ..Inode::default() }))
    }

    fn add(&mut self, place: Place, inode: Inode) -> Ino {
        self.latest += 1;
        self.names.change(Change { ino: self.latest, from: None, to: Some(place), is_folder: inode.is_folder });
        self.inodes.insert(self.latest, inode);
        self.latest
    }

    /// Rename, or remove if there is no `to`. The kernel has checked that the kinds fit.
    pub(super) fn relink(&mut self, from: Place, to: Option<Place>) -> Outcome<()> {
        let ino = self.find(&from)?;
        let removed = match &to {
            Some(to) => {
                self.inode(to.0)?;
                self.names.get(to).filter(|replaced| *replaced != ino)
            }
            None => Some(ino),
        };
        if let Some(removed) = removed {
            if self.names.list(removed).next().is_some() {
                return Err(libc::ENOTEMPTY);
            }
            self.inode(removed)?.is_removed = true;
        }
        let is_folder = self.inode(ino)?.is_folder;
        self.names.change(Change { ino, from: Some(from), to, is_folder });
        Ok(())
    }

    /// Sync a file's content or a folder's entries. Neither syncs its own name.
    pub(super) fn sync(&mut self, ino: Ino) -> Outcome<()> {
        let inode = self.inode(ino)?;
        if inode.is_folder {
            self.names.sync(|change| change.places().any(|place| place.0 == ino));
            self.inodes.retain(|ino, inode| !inode.is_removed || inode.references > 0 || self.names.may_return(*ino));
        } else {
            inode.content.sync();
        }
        Ok(())
    }

    /// Returns how many files and changes of names were not synced.
    pub(super) fn cut_power(&mut self, unsynced: CutEffect, random: &mut impl RngExt) -> usize {
        let mut count = 0;
        let of_names = share_kept(unsynced, random);
        self.names.sync(|_| {
            count += 1;
            random.random_bool(of_names)
        });
        self.names.drop_unsynced();
        for inode in self.inodes.values_mut().filter(|inode| inode.content.is_dirty()) {
            count += 1;
            inode.content.tear(share_kept(unsynced, random), random);
        }
        let left = Self { names: std::mem::take(&mut self.names), inodes: std::mem::take(&mut self.inodes), latest: self.latest };
        self.replace(left);
        count
    }

    /// Take over all that has a path in `other`, as durable. It gets new numbers, so nothing that the kernel has cached applies to it.
    pub(super) fn replace(&mut self, mut other: Self) {
        *self = Self { latest: self.latest, ..Self::default() };
        self.inodes.extend(other.inodes.remove_entry(&ROOT));
        let mut next = vec![(ROOT, ROOT)];
        while let Some((theirs, ours)) = next.pop() {
            for (name, ino) in other.names.list(theirs) {
                let mut inode = other.inodes.remove(&ino).expect("each name has an inode of its own");
                inode.content.sync();
                next.push((ino, self.add((ours, name.to_string()), Inode { is_removed: false, references: 0, ..inode })));
            }
        }
        self.names.sync(|_| true);
    }
}

fn share_kept(unsynced: CutEffect, random: &mut impl RngExt) -> f64 {
    match (unsynced, random.random_range(0..4)) {
        (CutEffect::Dropped, _) | (CutEffect::Torn, 0) => 0.0,
        (CutEffect::Kept, _) | (CutEffect::Torn, 1) => 1.0,
        (CutEffect::Torn, _) => random.random(),
    }
}
