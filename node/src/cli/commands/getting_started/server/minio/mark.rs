//! The *mark* of a finished conversion. The root group has a row for that too, but a restore of the metadata can take the row back.
//!
//! The mark lies in `.keepstone` of each folder. Its first form also lies among MinIO's files, as the *id file*, so that the drives
//! remember their store even if `.keepstone` is lost.

use crate::cli::files;
use crate::cli::startup::minio_drives::{MARK, SYSTEM};
use node_local::store_folders::layout::{BESIDE_MINIO, has_identity};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The name of the id file in `.minio.sys`.
pub(super) const ID_FILE: &str = "keepstone.toml";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ConversionMark {
    /// The id of the store.
    pub store: String,
    /// Of copies that differ, the one with the highest revision counts.
    pub revision: u64,
    /// The digest of MinIO's drives: as they were converted, or as the operator has accepted them since.
    pub digest: String,
    /// The times of `.minio.sys/tmp` from before the walk that gave the digest, in nanoseconds since 1970.
    pub minio_times: Vec<i64>,
    /// About what MinIO's files held then.
    pub minio_bytes: u64,
    /// The freeing has ended, and has left nothing in the buckets.
    pub is_freed: bool,
}

impl ConversionMark {
    /// The marks and id files in MinIO's `folders`, and the errors of those that exist but cannot be read.
    pub(super) fn read_all(folders: &[PathBuf]) -> (Vec<ConversionMark>, Vec<files::Error>) {
        let paths = folders.iter().flat_map(|folder| [folder.join(BESIDE_MINIO).join(MARK), folder.join(SYSTEM).join(ID_FILE)]);
        let (mut marks, mut faults) = (Vec::new(), Vec::new());
        for path in paths.filter(|path| files::exists(path)) {
            match files::read_toml(&path) {
                Ok(mark) => marks.push(mark),
                Err(fault) => faults.push(fault),
            }
        }
        (marks, faults)
    }

    /// Writes the id file into each folder that has MinIO's files. Fails if none takes it.
    pub(super) fn write_id_files(&self, folders: &[PathBuf]) -> Result<(), String> {
        let systems = folders.iter().map(|folder| folder.join(SYSTEM)).filter(|system| files::exists(system));
        self.write_to(systems.map(|system| system.join(ID_FILE)))
    }

    /// Brings the mark up to date in each folder of the store, with a new revision if it `has_changed`. Fails if none takes it.
    pub(super) fn write(&mut self, folders: &[PathBuf], has_changed: bool) -> Result<(), String> {
        self.revision += u64::from(has_changed);
        let homes = super::homes(folders).into_iter().filter(|home| has_identity(home));
        self.write_to(homes.map(|home| home.join(MARK)))
    }

    fn write_to(&self, paths: impl Iterator<Item = PathBuf>) -> Result<(), String> {
        let text = toml::to_string(self).map_err(|error| error.to_string())?;
        let mut has_copy = false;
        for path in paths {
            let is_current = files::read_toml::<ConversionMark>(&path).is_ok_and(|found| found == *self);
            has_copy |= is_current || files::write_durably(&path, &text, 0o644).inspect_err(|error| tracing::warn!("{error}")).is_ok();
        }
        has_copy.ok_or_else(|| "no folder takes the note that the conversion has finished. Check their free space and owners".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_mark_stays_readable() {
        let text =
            "store = \"ab\"\nrevision = 2\ndigest = \"cd\"\nminio_times = [1800000000123456789, 0]\nminio_bytes = 5\nis_freed = false\n";
        let mark: ConversionMark = toml::from_str(text).unwrap();
        assert_eq!(toml::to_string(&mark).unwrap(), text);
    }
}
