//! The entries of all folders, twice: as written, and as last synced. Between the two lies a list of changes.

use std::collections::{BTreeMap, BTreeSet};

/// The number of a file or folder. A drive never uses one twice.
pub(super) type Ino = u64;
/// The drive's top folder.
pub(super) const ROOT: Ino = 1;
/// A folder, and a name in it.
pub(super) type Place = (Ino, String);

/// A creation has no `from`, a removal no `to`. A rename has both, and is atomic.
#[derive(Clone)]
pub(super) struct Change {
    pub ino: Ino,
    pub from: Option<Place>,
    pub to: Option<Place>,
    pub is_folder: bool,
}

impl Change {
    /// The entries that it changes.
    pub(super) fn places(&self) -> impl Iterator<Item = &Place> {
        self.from.iter().chain(&self.to)
    }

    fn apply(&self, entries: &mut BTreeMap<Place, Ino>) {
        if let Some(from) = &self.from {
            entries.remove(from);
        }
        entries.extend(self.to.clone().map(|to| (to, self.ino)));
    }
}

/// The names of a drive. There are no hard links.
#[derive(Clone, Default)]
pub(super) struct Names {
    written: BTreeMap<Place, Ino>,
    durable: BTreeMap<Place, Ino>,
    unsynced: Vec<Change>,
}

impl Names {
    /// What lies at `place`.
    pub(super) fn get(&self, place: &Place) -> Option<Ino> {
        self.written.get(place).copied()
    }

    /// The entries of `folder`, by name.
    pub(super) fn list(&self, folder: Ino) -> impl Iterator<Item = (&str, Ino)> {
        self.written.range((folder, String::new())..(folder + 1, String::new())).map(|((_, name), ino)| (name.as_str(), *ino))
    }

    /// Everything that can be reached, with its path. The root's path is empty.
    pub(super) fn paths(&self) -> Vec<(String, Ino)> {
        let (mut found, mut next) = (Vec::new(), vec![(String::new(), ROOT)]);
        while let Some((path, folder)) = next.pop() {
            let slash = if folder == ROOT { "" } else { "/" };
            next.extend(self.list(folder).map(|(name, ino)| (format!("{path}{slash}{name}"), ino)));
            found.push((path, folder));
        }
        found
    }

    /// Whether `ino` may have a name after a power cut.
    pub(super) fn may_return(&self, ino: Ino) -> bool {
        self.unsynced.iter().any(|change| change.ino == ino) || self.durable.values().any(|named| *named == ino)
    }

    /// Make a change, unsynced.
    pub(super) fn change(&mut self, change: Change) {
        change.apply(&mut self.written);
        self.unsynced.push(change);
    }

    /// Make the chosen changes durable, and all that they build on: earlier changes of the same entries.
    /// Moving or removing a folder builds on every earlier change.
    pub(super) fn sync(&mut self, mut is_chosen: impl FnMut(&Change) -> bool) {
        let (mut places, mut all) = (BTreeSet::new(), false);
        let (kept, mut left): (Vec<_>, Vec<_>) = self.unsynced.drain(..).rev().partition(|change| {
            let keep = is_chosen(change) || all || change.places().any(|place| places.contains(place));
            if keep {
                places.extend(change.places().cloned());
                all |= change.is_folder && change.from.is_some();
            }
            keep
        });
        kept.iter().rev().for_each(|change| change.apply(&mut self.durable));
        left.reverse();
        self.unsynced = left;
    }

    /// Forget all unsynced changes.
    pub(super) fn drop_unsynced(&mut self) {
        self.unsynced.clear();
        self.written = self.durable.clone();
    }
}
