//! Tells before the first write whether the store fits beside MinIO's files. The first start and `import --dry-run` both ask here.

use super::homes;
use crate::cli::commands::getting_started::server::environment::Environment;
use crate::cli::commands::getting_started::server::parity;
use crate::cli::files;
use crate::cli::startup::default_scheme;
use node_local::store_folders::layout::has_identity;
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

/// The store that a conversion founds.
pub(super) struct StorePlan {
    /// The one that is asked for, or else MinIO's.
    pub parity: Option<u8>,
    pub scheme: Scheme,
    /// What it needs, and how much room there is. `None` if its conversion has begun.
    pub space_line: Option<String>,
}

/// Plans the store in all of MinIO's `folders`. Fails if they allow no such parity, if it does not fit, or if the free space is unknown.
pub(super) fn plan(folders: &[PathBuf], survey: &VolumeSurvey, asked_parity: Option<u8>) -> Result<StorePlan, String> {
    let parity = asked_parity.or_else(|| survey.parity.and_then(|parity| u8::try_from(parity).ok()));
    let scheme = parity.map_or(Ok(default_scheme(folders.len())), |parity| parity::scheme(parity, folders.len()))?;
    // A conversion that goes on was checked when it began, and has taken a part of the space since.
    let has_begun = homes(folders).iter().any(|home| has_identity(home));
    let space_line = if has_begun { None } else { Some(check(folders, survey, scheme)?) };
    Ok(StorePlan { parity, scheme, space_line })
}

/// What the first start on `folders` would say about their space now, with the variables of this process. It only reads.
pub(crate) fn forecast_space(folders: &[PathBuf], survey: &VolumeSurvey) -> Option<String> {
    let asked_parity = Environment::of_process().and_then(|mut environment| environment.take(&[parity::VARIABLE], parity::parse));
    match asked_parity.and_then(|asked| plan(folders, survey, asked)) {
        Ok(planned) => planned.space_line.map(|line| format!("`keepstone server` would have room on these folders: {line}.")),
        Err(why) => Some(format!("`keepstone server` would not start on these folders: {why}.")),
    }
}

/// Says what the store will need in `folders`, and how much room they have.
fn check(folders: &[PathBuf], survey: &VolumeSurvey, scheme: Scheme) -> Result<String, String> {
    let need = SpaceNeed {
        shard_bytes: survey.shard_bytes(scheme.total() - scheme.parity(), scheme.parity()),
        width: scheme.total() as u64,
        // Any drive may get a replica of all metadata, and beside it the metadata copy. That is there twice while it is renewed, but
        // a drive gets no new copy that would make it short of space.
        drive_bytes: DRIVE_BYTES + survey.metadata_bytes() + survey.metadata_copy_bytes(),
    };
    let spaces = measure(folders)?;
    let rooms = Vec::from_iter(spaces.iter().map(|space| format!("{} in {}", size(space.room_bytes), space.first.display())));
    let line = format!(
        "with {scheme}, the store needs about {} beside MinIO's files, spread evenly over the folders. Beyond the reserves there is room \
         for {}",
        size(need.shard_bytes + need.drive_bytes * folders.len() as u64),
        rooms.join(", ")
    );
    if need.fits(&spaces) {
        return Ok(line);
    }
    Err(format!(
        "a second copy does not fit: {line}. Make room, or start a store on other disks, and copy the stopped drives into it with \
         `keepstone import FOLDER...`"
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
