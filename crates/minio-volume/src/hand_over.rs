//! Lets another user free the files of a MinIO that ran as root. The server leaves root before it serves, and frees them later.
//!
//! Always holds: only the files of keys, the folders above them and the drive's own descriptions change hands, and only if root owns them.

use crate::drives::{FORMAT_PATH, HEALING_PATH, SYSTEM_BUCKET};
use crate::error::{Error, Finding};
use crate::folder::{DriveFolder, RealFolder};
use crate::volume::Volume;
use crate::walk::KeyWalk;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

/// Gives `user` what the freeing reads and removes in `folders`. The first call walks all keys, and later ones return at once.
/// What cannot be read is passed over, because the freeing will name it.
pub fn hand_over(folders: &[PathBuf], user: u32, group: u32) -> Result<(), Finding> {
    let drives = Vec::from_iter(folders.iter().map(|path| Arc::new(RealFolder::new(path))));
    if !drives.iter().any(|drive| drive.belongs_to_root(SYSTEM_BUCKET)) {
        return Ok(());
    }
    let volume = Volume::open_moved(drives.iter().map(|drive| drive.clone() as Arc<dyn DriveFolder>).collect(), None)?;
    let give = |drive: &RealFolder, path: &str| unless_absent(drive, path, drive.give(path, user, group));
    let give_key = |bucket: &str, key: &str| -> Result<(), Finding> {
        let Ok(files) = volume.key_files(bucket, key) else { return Ok(()) };
        let container = files.container();
        for own in &files.drives {
            let above = container.match_indices('/').map(|(end, _)| &container[..end]).filter(|path| *path != SYSTEM_BUCKET);
            let below = own.part_folders.iter().chain(&own.parts).chain([&container]).map(String::as_str);
            above.chain(below).try_for_each(|path| give(&drives[own.drive], path))?;
        }
        Ok(())
    };
    for bucket in volume.buckets().flatten() {
        // Any folder at the top passes for a bucket. One of which MinIO has no settings changes hands only with a key in it.
        if !matches!(volume.bucket_settings(&bucket), Ok(None)) {
            drives.iter().try_for_each(|drive| give(drive, &bucket))?;
        }
        volume.keys(&bucket, None).flatten().try_for_each(|key| give_key(&bucket, &key.name))?;
    }
    // Settings and users are never removed. But the freeing compares them first, and a strict umask hides them from other users.
    for prefix in ["buckets/", "config/"] {
        let keys = KeyWalk::new(volume.drives.clone(), None, SYSTEM_BUCKET, prefix, None);
        keys.flatten().try_for_each(|key| give_key(SYSTEM_BUCKET, &key.name))?;
    }
    give_key(SYSTEM_BUCKET, "pool.bin")?;
    for drive in &drives {
        give(drive, FORMAT_PATH)?;
        give(drive, HEALING_PATH)?;
        // The owner of this folder tells later starts that all is done, so it changes last, also across a power cut.
        unless_absent(drive, "", drive.sync_file_system())?;
        give(drive, SYSTEM_BUCKET)?;
    }
    Ok(())
}

fn unless_absent(drive: &RealFolder, path: &str, outcome: io::Result<()>) -> Result<(), Finding> {
    match outcome {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::unwritable(error).at(format!("{}/{path}", drive.name()))),
        _ => Ok(()),
    }
}
