//! [`MinioDrives`]: a volume that a real MinIO has written, in memory.
//!
//! A change is durable only when the folder that holds its name is synced. A power cut undoes any of the others, in no order.

use bytes::Bytes;
use minio_volume::{DriveFile, DriveFolder, EntryKind, MasterKey, Volume, WritableFolder};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read};
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) const ONE_DRIVE: &[u8] = include_bytes!("../../../../../crates/minio-volume/tests/volumes/one-drive.tar.gz");
/// It is encrypted and compressed, and its first drive has missed the last writes to the bucket `changed`.
pub(super) const FOUR_DRIVES: &[u8] = include_bytes!("../../../../../crates/minio-volume/tests/volumes/four-drives.tar.gz");
const MASTER_KEY: &str = "site-key:MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
/// Larger objects would only make the drill slow.
const OBJECT_BYTES_MAX: u64 = 400_000;

/// One drive's files by path. A folder has no bytes.
pub(super) type Entries = BTreeMap<String, Option<Bytes>>;

/// A version with bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ServedObject {
    pub bucket: String,
    pub key: String,
    pub sha256: String,
}

/// Clones share the drives.
#[derive(Clone)]
pub(super) struct MinioDrives(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    drives: Vec<Entries>,
    /// By drive and path: what a power cut may bring back. `None` if nothing had that name.
    undo: BTreeMap<(usize, String), Option<Option<Bytes>>>,
    /// So many changes and syncs succeed. Then the process counts as stopped, and all further ones fail.
    steps_left: Option<u64>,
    has_stopped: bool,
    reads: u64,
    failing_reads: BTreeSet<u64>,
}

struct MemoryFolder {
    drives: MinioDrives,
    drive: usize,
}

struct MemoryFile(Bytes);

impl MinioDrives {
    /// Also returns the versions that MinIO served from them.
    pub(super) fn load(archive: &[u8]) -> (MinioDrives, BTreeSet<ServedObject>) {
        let mut drives: BTreeMap<String, Entries> = BTreeMap::new();
        let mut answers = Value::Null;
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(archive));
        for entry in archive.entries().expect("it is an archive") {
            let mut entry = entry.expect("the archive is whole");
            let path = String::from_utf8_lossy(&entry.path_bytes()).trim_start_matches("./").trim_end_matches('/').to_owned();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).expect("the archive is whole");
            if let Some((drive, path)) = path.split_once('/') {
                let content = entry.header().entry_type().is_file().then(|| Bytes::from(bytes));
                drives.entry(drive.to_owned()).or_default().insert(path.to_owned(), content);
            } else if path == "answers.json" {
                answers = serde_json::from_slice(&bytes).expect("it is JSON");
            }
        }
        let mut served = BTreeSet::new();
        for (bucket, versions) in answers["buckets"].as_object().expect("the answers have buckets") {
            for version in versions.as_array().into_iter().flatten() {
                let key = version["key"].as_str().expect("a version has a key");
                // The drill's client lists keys in plain XML, which has no control characters.
                if version["object"]["bytes"].as_u64() > Some(OBJECT_BYTES_MAX) || key.contains(char::is_control) {
                    let folder = format!("{bucket}/{key}/");
                    drives.values_mut().for_each(|entries| entries.retain(|path, _| !format!("{path}/").starts_with(&folder)));
                } else if let Some(sha256) = version["object"]["sha256"].as_str() {
                    served.insert(ServedObject { bucket: bucket.clone(), key: key.to_owned(), sha256: sha256.to_owned() });
                }
            }
        }
        (MinioDrives::of(drives.into_values().collect()), served)
    }

    pub(super) fn of(drives: Vec<Entries>) -> MinioDrives {
        MinioDrives(Arc::new(Mutex::new(State { drives, ..State::default() })))
    }

    pub(super) fn entries(&self) -> Vec<Entries> {
        self.lock().drives.clone()
    }

    pub(super) fn folders(&self) -> Vec<Arc<dyn WritableFolder>> {
        let count = self.lock().drives.len();
        (0..count).map(|drive| Arc::new(MemoryFolder { drives: self.clone(), drive }) as Arc<dyn WritableFolder>).collect()
    }

    pub(super) fn volume(&self) -> Result<Volume, String> {
        let folders = self.folders().into_iter().map(|folder| folder as Arc<dyn DriveFolder>).collect();
        Volume::open_moved(folders, Some(master_key())).map_err(|finding| format!("the volume does not open: {finding}"))
    }

    /// Durably writes a file into a folder that exists.
    pub(super) fn put(&self, drive: usize, path: &str, bytes: Bytes) {
        self.lock().drives[drive].insert(path.to_owned(), Some(bytes));
    }

    pub(super) fn stop_after(&self, steps: u64) {
        self.lock().steps_left = Some(steps);
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.lock().has_stopped
    }

    /// Each number counts the reads from now on.
    pub(super) fn fail_reads(&self, numbers: &[u64]) {
        let mut state = self.lock();
        let reads = state.reads;
        state.failing_reads = numbers.iter().map(|number| reads + number).collect();
    }

    /// Ends all faults, as for the next process. Unless the power was cut, what is not durable stays so.
    pub(super) fn restart(&self, is_power_cut: bool, random: &mut ChaCha12Rng) {
        let mut state = self.lock();
        state.steps_left = None;
        state.has_stopped = false;
        state.failing_reads.clear();
        if !is_power_cut {
            return;
        }
        // A folder sorts before its entries, which can come back only if it has.
        for ((drive, path), former) in std::mem::take(&mut state.undo) {
            let entries = &mut state.drives[drive];
            let has_parent = parent_of(&path).is_empty() || entries.contains_key(parent_of(&path));
            if has_parent && random.random::<bool>() {
                match former {
                    Some(content) => entries.insert(path, content),
                    None => entries.remove(&path),
                };
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn find(&self, drive: usize, path: &str) -> io::Result<Option<Bytes>> {
        if path.is_empty() { Ok(None) } else { self.drives[drive].get(path).cloned().ok_or(ErrorKind::NotFound.into()) }
    }

    fn read(&mut self, drive: usize, path: &str) -> io::Result<Option<Bytes>> {
        self.reads += 1;
        if self.failing_reads.contains(&self.reads) { Err(io::Error::other("a read error")) } else { self.find(drive, path) }
    }

    fn names_in(&self, drive: usize, path: &str) -> Vec<(String, EntryKind)> {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let below = self.drives[drive].range(prefix.clone()..).map_while(|(path, bytes)| Some((path.strip_prefix(&prefix)?, bytes)));
        let own = below.filter(|(name, _)| !name.contains('/'));
        own.map(|(name, bytes)| (name.to_owned(), if bytes.is_some() { EntryKind::File } else { EntryKind::Folder })).collect()
    }

    fn step(&mut self) -> io::Result<()> {
        self.has_stopped |= self.steps_left == Some(0);
        self.steps_left = self.steps_left.map(|left| left.saturating_sub(1));
        if self.has_stopped { Err(io::Error::other("the process has stopped")) } else { Ok(()) }
    }

    /// Writes a file, or without `bytes` removes the name.
    fn change(&mut self, drive: usize, path: &str, bytes: Option<Bytes>) {
        let former = match bytes {
            Some(bytes) => self.drives[drive].insert(path.to_owned(), Some(bytes)),
            None => self.drives[drive].remove(path),
        };
        self.undo.entry((drive, path.to_owned())).or_insert(former);
    }
}

impl DriveFolder for MemoryFolder {
    fn name(&self) -> String {
        format!("drive{}", self.drive + 1)
    }

    fn list(&self, path: &str, visit: &mut dyn FnMut(&[u8], EntryKind)) -> io::Result<()> {
        let mut state = self.drives.lock();
        state.read(self.drive, path)?;
        state.names_in(self.drive, path).into_iter().rev().for_each(|(name, kind)| visit(name.as_bytes(), kind));
        Ok(())
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn DriveFile>> {
        let bytes = self.drives.lock().read(self.drive, path)?.ok_or(ErrorKind::IsADirectory)?;
        Ok(Box::new(MemoryFile(bytes)))
    }
}

impl WritableFolder for MemoryFolder {
    fn replace(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.drives.lock();
        state.step()?;
        state.find(self.drive, parent_of(path))?;
        state.change(self.drive, path, Some(Bytes::copy_from_slice(bytes)));
        Ok(())
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        let mut state = self.drives.lock();
        state.step()?;
        state.find(self.drive, path)?.ok_or(ErrorKind::IsADirectory)?;
        state.change(self.drive, path, None);
        Ok(())
    }

    fn remove_empty_folder(&self, path: &str) -> io::Result<()> {
        let mut state = self.drives.lock();
        state.step()?;
        // The first drive's own folder belongs to root, as in a container.
        if self.drive == 0 && parent_of(path).is_empty() {
            return Err(ErrorKind::PermissionDenied.into());
        }
        if state.find(self.drive, path)?.is_some() {
            return Err(ErrorKind::NotADirectory.into());
        }
        if !state.names_in(self.drive, path).is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        state.change(self.drive, path, None);
        Ok(())
    }

    fn sync(&self, path: &str) -> io::Result<()> {
        let mut state = self.drives.lock();
        state.step()?;
        state.find(self.drive, path)?;
        state.undo.retain(|(drive, changed), _| *drive != self.drive || parent_of(changed) != path);
        Ok(())
    }
}

impl DriveFile for MemoryFile {
    fn bytes(&self) -> u64 {
        self.0.len() as u64
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut rest: &[u8] = self.0.get(offset as usize..).unwrap_or_default();
        rest.read_exact(buffer)
    }
}

pub(super) fn master_key() -> MasterKey {
    MasterKey::parse(MASTER_KEY).expect("it is well formed")
}

fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}
