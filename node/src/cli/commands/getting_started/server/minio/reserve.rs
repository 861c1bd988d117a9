//! The freeing must write before it may delete: it closes the drives to MinIO, and notes each batch. On a disk without a free byte it could
//! never begin. So each folder of the store holds a *reserve* while MinIO's files are kept, and gives it up for the freeing.

use crate::cli::files;
use node_local::store_folders::layout::has_identity;
use std::path::PathBuf;

const FILE: &str = "minio-reserve";
/// Several times the note of a batch with the longest keys.
const BYTES: usize = 4 << 20;

/// Writes the reserve into those of MinIO's `folders` that lack it. A disk that is too full for it gets it at a later start.
pub(super) fn keep(folders: &[PathBuf]) {
    for path in paths(folders).filter(|path| !files::exists(path)) {
        // A file system that compresses would store zeros in no space.
        let mut bytes = vec![0; BYTES];
        runtime::entropy::fill(&mut bytes);
        if files::write_durably(&path, &bytes, 0o644).is_err() {
            let _ = files::remove(&path.with_extension("draft"));
        }
    }
}

/// A reserve that stays does no harm: the freeing then says why it cannot write.
pub(super) fn release(folders: &[PathBuf]) {
    paths(folders).for_each(|path| _ = files::remove(&path));
}

fn paths(folders: &[PathBuf]) -> impl Iterator<Item = PathBuf> {
    super::homes(folders).into_iter().filter(|home| has_identity(home)).map(|home| home.join(FILE))
}
