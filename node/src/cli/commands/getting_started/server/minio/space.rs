//! Tells before the first write whether the store fits beside MinIO's files.

use crate::cli::files;
use node_local::units::size;
use node_operator::import::volume::VolumeSurvey;
use protocol::Scheme;
use runtime::disk::{Backing, read_only};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// What an empty drive takes for its Raft logs, its databases and the audit stream.
const DRIVE_BYTES: u64 = 80 << 20;

/// The folders on one file system.
struct SharedSpace {
    first: PathBuf,
    drives: u64,
    /// Free, without the reserves that the store never fills.
    room_bytes: u64,
}

/// What the store will take.
#[derive(Clone, Copy)]
struct SpaceNeed {
    /// On all drives together.
    shard_bytes: u64,
    /// The shards of each object, which lie on different drives.
    width: u64,
    /// On each drive, besides shards.
    drive_bytes: u64,
}

/// Returns the bytes that the store will need in `folders`. Fails if they do not fit, or if the free space cannot be read.
pub(super) fn check(folders: &[PathBuf], survey: &VolumeSurvey, scheme: Scheme) -> Result<u64, String> {
    let need = SpaceNeed {
        shard_bytes: survey.shard_bytes(scheme.total() - scheme.parity(), scheme.parity()),
        width: scheme.total() as u64,
        // Any drive may get a replica of all metadata, and beside it the metadata copy, twice while that is renewed.
        drive_bytes: DRIVE_BYTES + 2 * survey.metadata_bytes(),
    };
    let spaces = measure(folders)?;
    let total_bytes = need.shard_bytes + need.drive_bytes * folders.len() as u64;
    if need.fits(&spaces) {
        return Ok(total_bytes);
    }
    let rooms = Vec::from_iter(spaces.iter().map(|space| format!("{} in {}", size(space.room_bytes), space.first.display())));
    Err(format!(
        "not started, and nothing was written: the store does not fit beside MinIO's files. With {scheme} it needs about {}, spread \
         evenly over the folders. Beyond the reserves there is room for {}. Make room, or start a store on other disks, and copy the \
         stopped drives into it with `keepstone import FOLDER...`",
        size(total_bytes),
        rooms.join(", ")
    ))
}

fn measure(folders: &[PathBuf]) -> Result<Vec<SharedSpace>, String> {
    let mut spaces = BTreeMap::new();
    for (position, folder) in folders.iter().enumerate() {
        // A folder that is missing will be created.
        let existing = folder.ancestors().find(|path| files::exists(path)).unwrap_or(folder);
        let space = read_only::open_folder(existing).and_then(|disk| disk.space());
        let space = space.map_err(|error| format!("cannot tell the free space of {}: {error}", folder.display()))?;
        let room_bytes = protocol::limits::room_for_large_shards(space.free, space.total);
        let file_system = Backing::of(existing).map(|backing| backing.space).ok_or(position);
        spaces.entry(file_system).or_insert_with(|| SharedSpace { first: folder.clone(), drives: 0, room_bytes }).drives += 1;
    }
    Ok(spaces.into_values().collect())
}

impl SpaceNeed {
    fn fits(self, spaces: &[SharedSpace]) -> bool {
        // A drive takes at most one shard of each object, so a large drive cannot make up for every small one.
        let share_bytes = self.shard_bytes.div_ceil(self.width);
        let taken =
            |space: &SharedSpace| Some(space.room_bytes.checked_sub(space.drives * self.drive_bytes)?.min(space.drives * share_bytes));
        spaces.iter().map(taken).sum::<Option<u64>>().is_some_and(|bytes| bytes >= self.shard_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shard_needs_room_on_a_drive_of_its_own() {
        let fits = |spaces: &[(u64, u64)]| {
            let spaces =
                Vec::from_iter(spaces.iter().map(|&(drives, room_bytes)| SharedSpace { first: PathBuf::new(), drives, room_bytes }));
            SpaceNeed { shard_bytes: 200, width: 2, drive_bytes: 10 }.fits(&spaces)
        };
        assert!(fits(&[(1, 110), (1, 110)]) && !fits(&[(1, 109), (1, 9999)]));
        assert!(fits(&[(2, 220)]) && !fits(&[(2, 219)]));
        assert!(fits(&[(1, 110), (1, 60), (1, 60)]) && !fits(&[(1, 110), (1, 110), (1, 9)]));
    }
}
