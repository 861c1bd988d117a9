//! Gives a new store on ten or more separate disks `rs(6,3)`, which survives one more loss than `rs(4,2)` in the same space.
//!
//! Folders on a shared disk fail together, so there a wider scheme would only cost seeks.
//!
//! Always holds: an existing store keeps its scheme, and gets only a notice.

use crate::cli::files;
use control::policy::durability::{WIDE_DRIVES_MIN, WIDE_SCHEME, nines};
use node_local::notes::map_note::MapNote;
use protocol::Scheme;
use runtime::disk::{Backing, unless_blocked};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The wide scheme, if `folders` lie on enough separate disks. `None` also if one of them hangs.
pub(crate) fn for_folders(folders: &[PathBuf]) -> Option<Scheme> {
    if folders.len() < WIDE_DRIVES_MIN {
        return None;
    }
    let folders = folders.to_vec();
    unless_blocked(files::LOOK_WAIT, move || for_disks(folders.iter().filter_map(|folder| disks_of(folder))))?
}

/// Logs a notice if a store of one machine still has the `rs(4,2)` of its founding, and a new one on its `folders` would get more.
pub(crate) fn suggest(note: Option<&MapNote>, folders: &[PathBuf]) {
    let narrow = Scheme::ReedSolomon { k: 4, m: 2 };
    // After a change of its drives or nodes, `status` suggests a scheme.
    let is_as_founded = |note: &MapNote| !note.has_grown() && note.founding.map.nodes.len() == 1 && note.founding.scheme == narrow;
    if note.is_some_and(|note| is_as_founded(note) && note.map.head.class.scheme == narrow)
        && let Some(wide) = for_folders(folders)
    {
        errln!(
            "keepstone: notice: this store keeps {narrow}, with {} nines for objects. Its disks allow {wide}, with {} in the same space \
             and more seeks. To re-encode all objects, run `keepstone class set STANDARD '{wide}'`",
            nines(narrow),
            nines(wide)
        );
    }
}

/// A folder that is yet to be created will lie on the disks of its parent.
fn disks_of(folder: &Path) -> Option<BTreeSet<String>> {
    let folder = std::path::absolute(folder).ok()?;
    folder.ancestors().find_map(Backing::of).map(|backing| backing.disks)
}

/// `folders` has the disks of each folder. A folder counts unless it is known to share a disk with an earlier one.
fn for_disks(folders: impl Iterator<Item = BTreeSet<String>>) -> Option<Scheme> {
    let mut used = BTreeSet::new();
    let mut separate = 0;
    for disks in folders {
        separate += usize::from(disks.is_disjoint(&used));
        used.extend(disks);
    }
    (separate >= WIDE_DRIVES_MIN).then_some(WIDE_SCHEME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ten_separate_disks_get_eleven_nines() {
        // Each word is a folder, and each letter a disk.
        let nines_on = |folders: &str| for_disks(folders.split(' ').map(|disks| disks.chars().map(String::from).collect())).map(nines);
        assert_eq!(nines_on("a b c d e f g h i j"), Some(11));
        assert_eq!(nines_on("a a b c d e f g h i jk"), Some(11));
        assert_eq!(nines_on("a b c d e f g h i"), None);
        assert_eq!(nines_on("a b c d e f g h i ij"), None);
        assert_eq!(nines_on(&["abcdefghijkl"; 12].join(" ")), None, "folders on one array");
    }

    #[test]
    fn folders_that_will_be_created_on_one_disk_are_not_separate() {
        let disk = tempfile::tempdir().unwrap();
        let folders = Vec::from_iter((0..12).map(|number| disk.path().join(format!("{number}/drive"))));
        assert_eq!(disks_of(&folders[0]), disks_of(disk.path()));
        assert_eq!(for_folders(&folders), None);
    }
}
