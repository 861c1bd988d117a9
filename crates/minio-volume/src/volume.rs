//! A [`Volume`] is all drives of one stopped MinIO.

use crate::drives::{DriveReport, Drives, ErasureSet, SYSTEM_BUCKET, SetReport};
use crate::error::{Error, Finding};
use crate::folder::DriveFolder;
use crate::key::{Content, Key};
use crate::listing::{Listing, Step, StepKind};
use crate::master_key::{self, MasterKey};
use crate::object::ObjectName;
use crate::settings::{self, BucketSettings, IAM_PREFIX, IamFile};
use crate::walk::{KeyWalk, PAGE_BYTES_MAX};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zeroize::Zeroizing;

/// MinIO allows 20 KiB for a policy, and 1,000 rules of a lifecycle.
const SYSTEM_FILE_BYTES_MAX: usize = 16 << 20;
/// What lies beside the buckets, and needs no remark.
const EXPECTED_FOLDERS: [&str; 3] = [SYSTEM_BUCKET, ".keepstone", "lost+found"];

/// Cheap to clone. All calls block, and any number may run at once.
#[derive(Clone)]
pub struct Volume {
    pub(crate) drives: Arc<Drives>,
    master_key: Option<MasterKey>,
}

impl Volume {
    /// `folders` are the drives of all pools, in any order. Those without a readable `format.json` count as missing: see [`Self::drives`].
    /// Without `master_key`, only what is encrypted fails.
    pub fn open(folders: Vec<Arc<dyn DriveFolder>>, master_key: Option<MasterKey>) -> Result<Volume, Finding> {
        Volume::on(Drives::open(folders, false)?, master_key)
    }

    /// As [`Self::open`], but it also takes drives that are [marked as moved](crate::mark_moved). They may lack any key, or half of one.
    pub fn open_moved(folders: Vec<Arc<dyn DriveFolder>>, master_key: Option<MasterKey>) -> Result<Volume, Finding> {
        Volume::on(Drives::open(folders, true)?, master_key)
    }

    fn on(drives: Drives, master_key: Option<MasterKey>) -> Result<Volume, Finding> {
        let volume = Volume { drives: Arc::new(drives), master_key };
        // No `format.json` names another pool. Without this check, the objects of a forgotten pool would be missing in silence.
        let found = volume.drives.pool_count;
        volume.read_system_file("pool.bin", |bytes| match settings::decode_pool_count(&bytes)? {
            listed if listed > found => Err(Error::MissingPool { found, listed }),
            _ => Ok(()),
        })?;
        Ok(volume)
    }

    /// All folders in the caller's order, with the damage that reads have met so far.
    pub fn drives(&self) -> Vec<DriveReport> {
        self.drives.all.iter().map(|drive| drive.report().clone()).collect()
    }

    /// How often the file system has failed a read so far. What looked unreadable while this grew may be readable later.
    pub fn read_error_count(&self) -> u64 {
        self.drives.all.iter().map(|drive| drive.read_error_count.load(Ordering::Relaxed)).sum()
    }

    /// The name by which clients ask for the master key with SSE-KMS.
    pub fn master_key_name(&self) -> Option<&str> {
        self.master_key.as_ref().map(MasterKey::name)
    }

    /// The erasure sets of all pools.
    pub fn sets(&self) -> Vec<SetReport> {
        self.drives.sets.iter().map(ErasureSet::report).collect()
    }

    /// The names of the buckets in order, and between them findings about what else lies at the top of the drives.
    pub fn buckets(&self) -> impl Iterator<Item = Result<String, Finding>> + Send + use<> {
        let drives = self.drives.clone();
        let mut listing = Listing::new(String::new());
        let is_wanted =
            |step: &Step| step.kind != StepKind::Subfolder && !EXPECTED_FOLDERS.iter().any(|name| *name.as_bytes() == *step.name);
        std::iter::from_fn(move || {
            loop {
                let step = match listing.next(&drives, PAGE_BYTES_MAX, &is_wanted) {
                    Ok(step) => step?,
                    Err(error) => return Some(Err(error.at("/"))),
                };
                let name = String::from_utf8_lossy(&step.name).into_owned();
                let exists = match step.kind {
                    StepKind::Key if is_bucket_name(&name) => has_bucket(&drives, &name),
                    StepKind::Link => Err(Error::Link),
                    _ => Err(Error::ForeignFile),
                };
                match exists {
                    Ok(true) => return Some(Ok(name)),
                    Ok(false) => {}
                    Err(error) => return Some(Err(error.at(name))),
                }
            }
        })
    }

    /// The keys of `bucket` that sort after `after`. A conversion that was interrupted passes the last key that it has finished.
    pub fn keys(&self, bucket: &str, after: Option<&str>) -> KeyWalk {
        KeyWalk::new(self.drives.clone(), self.master_key.clone(), bucket, "", after)
    }

    /// `None` if the drives prove that the key has no files.
    pub fn key(&self, bucket: &str, key: &str) -> Result<Option<Key>, Finding> {
        Key::read(&self.drives, self.master_key.as_ref(), &ObjectName { bucket, key }).map_err(|error| error.at(format!("{bucket}/{key}")))
    }

    /// `None` if MinIO has stored none, as for a bucket that was made with `mkdir`.
    pub fn bucket_settings(&self, bucket: &str) -> Result<Option<BucketSettings>, Finding> {
        self.read_system_file(&format!("buckets/{bucket}/.metadata.bin"), |bytes| BucketSettings::decode(&bytes))
    }

    /// The JSON of `config.json`, which holds what `mc admin config set` has set.
    pub fn server_settings(&self) -> Result<Option<Zeroizing<Vec<u8>>>, Finding> {
        const KEY: &str = "config/config.json";
        self.read_system_file(KEY, |bytes| self.unseal(KEY, bytes))
    }

    /// All files about users, groups and policies. A finding may stand for a file with a Deny, so the others may then grant too much.
    pub fn iam_files(&self) -> impl Iterator<Item = Result<IamFile, Finding>> + Send + use<> {
        let volume = self.clone();
        let keys = KeyWalk::new(self.drives.clone(), self.master_key.clone(), SYSTEM_BUCKET, IAM_PREFIX, None);
        let read = move |key: Key| decode_current(&key, |bytes| Ok(IamFile::new(&key.name, volume.unseal(&key.name, bytes)?)));
        keys.filter_map(move |key| key.and_then(&read).transpose())
    }

    fn read_system_file<T>(&self, key: &str, decode: impl FnOnce(Zeroizing<Vec<u8>>) -> Result<T, Error>) -> Result<Option<T>, Finding> {
        self.key(SYSTEM_BUCKET, key)?.map_or(Ok(None), |key| decode_current(&key, decode))
    }

    fn unseal(&self, key: &str, bytes: Zeroizing<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, Error> {
        master_key::open_file(self.master_key.as_ref(), &format!("{SYSTEM_BUCKET}/{key}"), bytes)
    }
}

/// Reads the current version of a key of the system bucket, if it has one.
fn decode_current<T>(key: &Key, decode: impl FnOnce(Zeroizing<Vec<u8>>) -> Result<T, Error>) -> Result<Option<T>, Finding> {
    let read = || {
        let object = match key.versions.first().map(|version| &version.content) {
            None | Some(Content::Marker) => return Ok(None),
            Some(Content::Unreadable(error)) => return Err(error.clone()),
            Some(Content::Object(object)) => object,
        };
        if object.bytes > SYSTEM_FILE_BYTES_MAX as u64 {
            return Err(Error::TooLarge { what: "the length of the file", limit: SYSTEM_FILE_BYTES_MAX });
        }
        let mut bytes = Zeroizing::new(Vec::with_capacity(object.bytes as usize));
        for chunk in object.read(0..object.bytes) {
            bytes.extend_from_slice(&chunk?);
        }
        decode(bytes).map(Some)
    };
    read().map_err(|error| error.at(format!("{SYSTEM_BUCKET}/{}", key.name)))
}

/// Wider than the rule of S3: a name such as `Old_Files` may be a bucket, and the caller decides what becomes of it.
fn is_bucket_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric()) && name.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:".contains(c))
}

/// Whether at least half of some set has the folder. Fails if only silent drives could tell.
fn has_bucket(drives: &Drives, name: &str) -> Result<bool, Error> {
    let mut outcome = Ok(false);
    for set in &drives.sets {
        let mut copies = 0;
        let mut silent = set.missing();
        for drive in &set.drives {
            // Listing the folder would read all its entries.
            match drive.folder.open(name).map(drop).map_err(|error| error.kind()) {
                Err(std::io::ErrorKind::IsADirectory) => copies += 1,
                Ok(()) | Err(std::io::ErrorKind::NotFound) => silent += usize::from(drive.is_healing()),
                Err(_) => silent += 1,
            }
        }
        if copies >= set.half() {
            return Ok(true);
        }
        if copies + silent >= set.half() {
            outcome = Err(Error::NoQuorum { copies, needed: set.half() });
        }
    }
    outcome
}
