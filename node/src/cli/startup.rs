//! What the commands share that set up or run a node: its folders, its first files, and what is watched while it runs.
//!
//! This file has what `keepstone up`, `node` and `bootstrap` hand to the library: open drive folders, and the default scheme.

pub(crate) mod certificate;
pub(crate) mod credentials_watch;
pub(crate) mod data_folder;
pub(crate) mod first_login;
pub(crate) mod level_hold;
pub(crate) mod minio_drives;
pub(crate) mod minio_variables;
pub(crate) mod new_mirror;
pub(crate) mod node_folders;
pub(crate) mod run_as;
pub(crate) mod running;
pub(crate) mod secret_watch;
pub(crate) mod setup;
pub(crate) mod start_obstacles;
pub(crate) mod wide_scheme;

use crate::cli::files;
use node_local::drives::{self, DriveFolder, OpenFolder, RefusedDrive};
use protocol::{NodeId, Scheme};
use std::path::PathBuf;
use std::sync::Arc;

/// The scheme of a new store on this many drives of one machine, unless its disks allow that of `wide_scheme.rs`.
pub(crate) fn default_scheme(drives: usize) -> Scheme {
    match u8::try_from(drives) {
        Ok(n @ ..=3) => Scheme::Replicas { n },
        Ok(4 | 5) => Scheme::ReedSolomon { k: 2, m: 2 },
        _ => Scheme::ReedSolomon { k: 4, m: 2 },
    }
}

/// Opens each folder as a drive. A folder that cannot be opened yields its reason.
pub(crate) fn open_folders(node: NodeId, paths: &[PathBuf]) -> Vec<DriveFolder> {
    let open = folders(node, paths);
    (0..paths.len()).map(|place| open(place)).collect()
}

/// Opens one of these folders as a drive.
pub(crate) fn folders(node: NodeId, paths: &[PathBuf]) -> OpenFolder {
    let paths = paths.to_vec();
    Arc::new(move |place| {
        let (path, drive) = (&paths[place], drives::ids(node).nth(place).expect("a node has few drives"));
        let label = path.display().to_string();
        let refuse =
            |reason: String| RefusedDrive { drive, reason: drives::without_label(&label, &reason).to_string(), label: label.clone() };
        runtime::disk::open_folder_within(path, files::LOOK_WAIT).map_err(|error| match path.try_exists() {
            Ok(false) => refuse("the folder is missing; bring it back, or mount its disk, and start again".to_string()),
            // A dead disk, or one that this user may not enter, fails the look too. Mounting mends neither.
            Ok(true) | Err(_) => refuse(error.to_string()),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use node_health::cause::CauseKind;

    #[test]
    fn a_folder_that_fails_is_not_called_missing() {
        let disk = tempfile::tempdir().unwrap();
        // Every call on a name of this length fails.
        let paths = [disk.path().join("absent"), disk.path().join("x".repeat(300))];
        let refused = open_folders(NodeId(1), &paths).into_iter().filter_map(Result::err);
        let kinds = Vec::from_iter(refused.map(|drive| CauseKind::of_drive(&drive.reason)));
        assert_eq!(kinds, [CauseKind::DriveMissing, CauseKind::DriveFailed]);
    }
}
