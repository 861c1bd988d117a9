//! [`Remover`] takes the files of keys off MinIO's drives, a batch at a time. All its calls block.
//!
//! A key has files on several drives, so a power cut can leave half of it. That half can no longer be compared with the store, and would
//! stay for ever. A *note* on each drive therefore lists the keys that are *begun*, before any of their files goes.
//!
//! Always holds:
//! - Nothing is removed before all drives are durably closed to MinIO.
//! - Only files that an `xl.meta` names are removed, and only while all copies of it have the bytes that the caller has judged.
//! - Parts are durably gone before their `xl.meta` goes, and a key is durably gone before it leaves the note.
//! - A folder is removed only if it is empty. The key `a/b` lies in the folder of `a`.

use minio_volume::{
    Content, DriveFolder, DriveState, Error, Finding, Key, KeyFiles, MasterKey, Version, Volume, WritableFolder, is_moved, mark_moved,
};
use node_local::store_folders::layout::{BESIDE_MINIO, IDENTITY, IDENTITY_COPY};
use protocol::DeletionToken;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard};

const NOTE_FOLDER: &str = ".minio.sys";
const NOTE_PATH: &str = ".minio.sys/keepstone-freeing.json";
const NOTE_FORMAT_VERSION: u32 = 1;
/// Room for many batches that were cut short.
const NOTE_BYTES_MAX: usize = 64 << 20;

/// By bucket and key: the digests that the copies of `xl.meta` had, in hex.
type BegunKeys = BTreeMap<String, BTreeMap<String, BTreeSet<String>>>;
/// Folders with removals that are not yet durable, each with the position of its drive.
type Unsynced<'a> = BTreeSet<(usize, &'a str)>;

/// All drives of one MinIO.
pub struct Remover {
    volume: Volume,
    folders: Vec<Arc<dyn WritableFolder>>,
    /// The positions of the folders that are MinIO's drives.
    drives: Vec<usize>,
    was_closed: bool,
    begun: Mutex<BegunKeys>,
}

#[derive(Serialize, Deserialize)]
struct FreeingNote {
    format_version: u32,
    begun: BegunKeys,
}

impl Remover {
    /// Changes nothing. Fails if one of MinIO's drives is away, because it would come back without the mark, and with all its files.
    pub fn open(folders: Vec<Arc<dyn WritableFolder>>, master_key: Option<MasterKey>) -> Result<Remover, String> {
        let readable = Vec::from_iter(folders.iter().map(|folder| folder.clone() as Arc<dyn DriveFolder>));
        let volume = Volume::open_moved(readable.clone(), master_key).map_err(|finding| finding.to_string())?;
        let mut drives = Vec::new();
        let mut replaced = 0;
        for (position, report) in volume.drives().into_iter().enumerate() {
            match report.state {
                DriveState::Used | DriveState::Healing => drives.push(position),
                DriveState::Unused(Error::Missing) => replaced += usize::from(is_replaced(&*readable[position])),
                DriveState::Unused(error) => return Err(format!("MinIO's format.json in {:?}: {error}", report.name)),
            }
        }
        let expected: usize = volume.sets().iter().map(|set| set.width).sum();
        if drives.len() + replaced < expected {
            return Err(format!("only {} of MinIO's {expected} drives are here: mount the others", drives.len() + replaced));
        }
        let mut begun = BegunKeys::new();
        for position in &drives {
            for (bucket, keys) in read_note(&*readable[*position])? {
                for (key, digests) in keys {
                    add_begun(&mut begun, &bucket, &key, digests);
                }
            }
        }
        let was_closed = drives.iter().all(|position| is_moved(std::slice::from_ref(&readable[*position])));
        Ok(Remover { volume, folders, drives, was_closed, begun: Mutex::new(begun) })
    }

    /// It reads what is left.
    pub fn volume(&self) -> &Volume {
        &self.volume
    }

    /// Whether all drives had the mark when they were opened.
    pub fn was_closed(&self) -> bool {
        self.was_closed
    }

    /// Closes all drives to MinIO for good. Call it before each first removal, also if they [were closed](Self::was_closed).
    pub fn close(&self, _token: DeletionToken) -> Result<(), Finding> {
        self.drives.iter().try_for_each(|drive| mark_moved(&*self.folders[*drive]))
    }

    /// The buckets and keys of which some files may be gone.
    pub fn begun_keys(&self) -> Vec<(String, String)> {
        self.begun().iter().flat_map(|(bucket, keys)| keys.keys().map(move |key| (bucket.clone(), key.clone()))).collect()
    }

    /// Whether these files are the rest of a key that had been found fit to go.
    pub fn is_begun(&self, files: &KeyFiles) -> bool {
        let begun = self.begun();
        begun.get(&files.bucket).and_then(|keys| keys.get(&files.key)).is_some_and(|noted| digests(files).is_subset(noted))
    }

    /// The versions that the store must have before `files` may go. The remains on a stale drive are none: MinIO did not serve them.
    pub fn read_versions(&self, files: &KeyFiles) -> Result<Key, Finding> {
        let read_errors = self.volume.read_error_count();
        let found = self.volume.key(&files.bucket, &files.key)?;
        let mut key = found.unwrap_or_else(|| Key { name: files.key.clone(), versions: Vec::new(), remains: 0 });
        if self.is_begun(files) {
            // What is still whole is compared again, because the store may have lost it since the removal began.
            key.versions.retain(|version| !is_broken(version));
        }
        // The drives that have failed may be all that have some version. It would then go without a comparison.
        if self.volume.read_error_count() != read_errors {
            return Err(Finding { place: files.folder.clone(), error: Error::Io("a drive has failed while it was read".to_owned()) });
        }
        Ok(key)
    }

    /// Durably removes the keys of `batch`, except those that have changed or cannot be read now. Returns for each whether it is gone.
    pub fn remove(&self, batch: &[KeyFiles], _token: DeletionToken) -> Result<Vec<bool>, Finding> {
        let was_begun = Vec::from_iter(batch.iter().map(|files| self.is_begun(files)));
        for files in batch {
            add_begun(&mut self.begun(), &files.bucket, &files.key, digests(files));
        }
        self.write_note()?;

        let mut unsynced = Unsynced::new();
        let mut goes = Vec::new();
        for (files, was_begun) in batch.iter().zip(&was_begun) {
            let is_unchanged = self.is_unchanged(files);
            if is_unchanged {
                self.remove_parts(files, *was_begun, &mut unsynced)?;
            }
            goes.push(is_unchanged);
        }
        // Otherwise a power cut could bring parts back whose `xl.meta` is gone, and nothing would name them.
        self.sync(std::mem::take(&mut unsynced))?;

        for ((files, was_begun), goes) in batch.iter().zip(&was_begun).zip(&mut goes) {
            *goes = *goes && self.is_unchanged(files);
            if *goes {
                self.remove_containers(files, *was_begun, &mut unsynced)?;
            }
        }
        self.sync(unsynced)?;

        let mut begun = self.begun();
        for (files, _) in batch.iter().zip(&goes).filter(|(_, goes)| **goes) {
            begun.entry(files.bucket.clone()).or_default().remove(&files.key);
        }
        begun.retain(|_, keys| !keys.is_empty());
        Ok(goes)
    }

    /// Removes the bucket's folder where it is empty. Call it only if nothing stays: no walk finds a bucket that most drives lack.
    pub fn remove_empty_bucket(&self, bucket: &str, _token: DeletionToken) -> Result<(), Finding> {
        for drive in &self.drives {
            self.remove_if_empty(*drive, bucket)?;
        }
        self.sync(self.drives.iter().map(|drive| (*drive, "")).collect())
    }

    /// Durably writes which keys are begun. Without this call, the note still has the last batch.
    pub fn write_note(&self) -> Result<(), Finding> {
        let note = encode_note(self.begun().clone());
        for drive in &self.drives {
            self.folders[*drive].replace(NOTE_PATH, &note).map_err(|error| self.failure(*drive, NOTE_PATH, error))?;
        }
        self.sync(self.drives.iter().map(|drive| (*drive, NOTE_FOLDER)).collect())
    }

    fn is_unchanged(&self, judged: &KeyFiles) -> bool {
        let state = |files: &KeyFiles| Vec::from_iter(files.drives.iter().map(|own| (own.drive, own.digest)));
        self.volume.key_files(&judged.bucket, &judged.key).is_ok_and(|found| state(&found) == state(judged))
    }

    fn remove_parts<'a>(&self, files: &'a KeyFiles, was_begun: bool, unsynced: &mut Unsynced<'a>) -> Result<(), Finding> {
        for own in &files.drives {
            for part in &own.parts {
                self.remove_file(own.drive, part)?;
            }
            for folder in &own.part_folders {
                if !self.remove_if_empty(own.drive, folder)? {
                    unsynced.insert((own.drive, folder.as_str()));
                }
            }
            // An earlier process may have removed parts, and ended before its sync.
            if was_begun || !own.part_folders.is_empty() {
                unsynced.insert((own.drive, files.folder.as_str()));
            }
        }
        Ok(())
    }

    fn remove_containers<'a>(&self, files: &'a KeyFiles, was_begun: bool, unsynced: &mut Unsynced<'a>) -> Result<(), Finding> {
        for drive in &self.drives {
            let has_container = files.drives.iter().any(|own| own.drive == *drive);
            if has_container {
                self.remove_file(*drive, &files.container())?;
            }
            // A drive that has lost its `xl.meta` to an earlier process may still have the folders.
            if has_container || was_begun {
                unsynced.insert((*drive, self.prune(*drive, &files.folder)?));
            }
        }
        Ok(())
    }

    /// Removes `folder` and those above it while they are empty, but not that of the bucket. Returns the first that stays.
    fn prune<'a>(&self, drive: usize, mut folder: &'a str) -> Result<&'a str, Finding> {
        while let Some((parent, _)) = folder.rsplit_once('/')
            && self.remove_if_empty(drive, folder)?
        {
            folder = parent;
        }
        Ok(folder)
    }

    fn remove_file(&self, drive: usize, path: &str) -> Result<(), Finding> {
        match self.folders[drive].remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.failure(drive, path, error)),
            _ => Ok(()),
        }
    }

    /// Returns whether the folder is gone.
    fn remove_if_empty(&self, drive: usize, path: &str) -> Result<bool, Finding> {
        match self.folders[drive].remove_empty_folder(path) {
            Err(error) if matches!(error.kind(), ErrorKind::DirectoryNotEmpty | ErrorKind::NotADirectory) => Ok(false),
            // The drive's own folder often stays root's. The empty folder of a bucket in it must not stop the freeing of later buckets.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(false),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.failure(drive, path, error)),
            _ => Ok(true),
        }
    }

    fn sync(&self, unsynced: Unsynced<'_>) -> Result<(), Finding> {
        for (drive, folder) in unsynced {
            match self.folders[drive].sync(folder) {
                // A later key has emptied and removed it, and has listed a folder above it.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                outcome => outcome.map_err(|error| self.failure(drive, folder, error))?,
            }
        }
        Ok(())
    }

    fn failure(&self, drive: usize, path: &str, error: io::Error) -> Finding {
        Finding { place: format!("{}/{path}", self.folders[drive].name()), error: Error::unwritable(error) }
    }

    fn begun(&self) -> MutexGuard<'_, BegunKeys> {
        self.begun.lock().expect("nothing panics under this lock")
    }
}

/// Whether a folder without MinIO's files is a new disk. Each start creates the store's folder even in a bare mount point, but the
/// identity is written only beside one of the store's first drives.
fn is_replaced(folder: &dyn DriveFolder) -> bool {
    [IDENTITY, IDENTITY_COPY].iter().any(|name| folder.open(&format!("{BESIDE_MINIO}/{name}")).is_ok())
}

/// Whether too few drives have it. Other obstacles, such as a missing master key, are not the work of a removal.
fn is_broken(version: &Version) -> bool {
    let error = match &version.content {
        Content::Object(object) => object.read(0..object.bytes).find_map(Result::err),
        Content::Unreadable(error) => Some(error.clone()),
        Content::Marker => None,
    };
    matches!(error, Some(Error::TooFewShards { .. } | Error::NoQuorum { .. } | Error::Disputed))
}

/// Earlier digests of the key stay. A killed process may have removed a copy of `xl.meta` that a later power cut brings back.
fn add_begun(begun: &mut BegunKeys, bucket: &str, key: &str, digests: BTreeSet<String>) {
    begun.entry(bucket.to_owned()).or_default().entry(key.to_owned()).or_default().extend(digests);
}

fn digests(files: &KeyFiles) -> BTreeSet<String> {
    files.drives.iter().map(|own| hex::encode(own.digest)).collect()
}

fn read_note(folder: &dyn DriveFolder) -> Result<BegunKeys, String> {
    match folder.open(NOTE_PATH).map_err(Error::from).and_then(|file| file.read_whole(NOTE_BYTES_MAX)) {
        Ok(bytes) => Ok(decode_note(&bytes)),
        Err(Error::Missing) => Ok(BegunKeys::new()),
        Err(error) => Err(format!("{NOTE_PATH} in {:?}: {error}", folder.name())),
    }
}

fn encode_note(begun: BegunKeys) -> Vec<u8> {
    serde_json::to_vec(&FreeingNote { format_version: NOTE_FORMAT_VERSION, begun }).expect("maps of texts are JSON")
}

/// A damaged note is an empty one. At worst, half of a key then stays until the operator accepts its loss.
fn decode_note(bytes: &[u8]) -> BegunKeys {
    let note = serde_json::from_slice::<FreeingNote>(bytes).ok();
    note.filter(|note| note.format_version == NOTE_FORMAT_VERSION).map(|note| note.begun).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_keeps_its_bytes_and_a_damaged_one_names_no_key() {
        const GOLDEN: &str = r#"{"format_version":1,"begun":{"photos":{"a/\"b":["00ff","11ee"]}}}"#;
        let digests = BTreeSet::from(["00ff".to_owned(), "11ee".to_owned()]);
        let begun = BegunKeys::from([("photos".to_owned(), BTreeMap::from([("a/\"b".to_owned(), digests)]))]);
        assert_eq!(decode_note(GOLDEN.as_bytes()), begun);
        assert_eq!(encode_note(begun), GOLDEN.as_bytes());
        assert!((0..GOLDEN.len()).all(|end| decode_note(&GOLDEN.as_bytes()[..end]).is_empty()));
        assert!(decode_note(GOLDEN.replace(":1,", ":2,").as_bytes()).is_empty());
    }
}
