//! Sorts folders into MinIO's *erasure sets*: the groups of drives over which it spreads an object. A *pool* is a list of sets.
//!
//! Each drive's `format.json` names the drive and all sets of its pool, so the order of the folders does not matter.
//!
//! Always holds: all drives belong to one MinIO, no drive counts twice, and at least half of each set of each known pool is usable.

use crate::error::{Error, Finding};
use crate::folder::DriveFolder;
use crate::message_pack::Unpacker;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

pub(crate) const SYSTEM_BUCKET: &str = ".minio.sys";
pub(crate) const FORMAT_PATH: &str = ".minio.sys/format.json";
pub(crate) const HEALING_PATH: &str = ".minio.sys/buckets/.healing.bin";
pub(crate) const FILE_BYTES_MAX: usize = 4 << 20;
/// The `format` of a drive that MinIO may no longer use.
pub(crate) const MOVED_FORMAT: &str = "moved-to-keepstone";

/// All folders of a volume.
pub(crate) struct Drives {
    /// In the caller's order, with those that are not used.
    pub all: Vec<Arc<Drive>>,
    pub sets: Vec<ErasureSet>,
    pub pool_count: usize,
}

pub(crate) struct ErasureSet {
    /// How many drives MinIO had.
    pub width: usize,
    /// Those that are here.
    pub drives: Vec<Arc<Drive>>,
}

pub(crate) struct Drive {
    pub folder: Arc<dyn DriveFolder>,
    /// In its set, from 0. An unused drive has 0.
    pub position: usize,
    /// The faults that were errors of the file system, and may pass.
    pub read_error_count: AtomicU64,
    report: Mutex<DriveReport>,
}

/// What the reader has learned about one folder so far.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DriveReport {
    pub name: String,
    pub state: DriveState,
    /// How often a file or folder was damaged or unreadable. Other drives may have made up for it.
    pub fault_count: u64,
    pub first_fault: Option<Finding>,
}

/// Whether a folder is read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DriveState {
    Used,
    /// MinIO had not finished filling this new drive. It is read, but what it lacks proves nothing.
    Healing,
    /// Its `format.json` has this error.
    Unused(Error),
}

/// One erasure set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetReport {
    /// How many drives MinIO had.
    pub width: usize,
    /// The names of those that are read.
    pub drives: Vec<String>,
}

#[derive(Deserialize)]
struct FormatFile {
    format: String,
    #[serde(default)]
    id: String,
    xl: Option<Membership>,
}

#[derive(Deserialize)]
struct Membership {
    this: String,
    /// Only on a moved drive: what `this` was before.
    #[serde(rename = "formerThis")]
    former_this: Option<String>,
    sets: Vec<Vec<String>>,
}

impl Drives {
    pub(crate) fn open(folders: Vec<Arc<dyn DriveFolder>>, takes_moved: bool) -> Result<Drives, Finding> {
        let mut all = Vec::new();
        let mut first: Option<(String, String)> = None;
        let mut pools: BTreeMap<Vec<Vec<String>>, BTreeMap<String, Arc<Drive>>> = BTreeMap::new();
        for folder in folders {
            let name = folder.name();
            let (deployment, membership) = match read_format(&*folder, takes_moved) {
                Ok(format) => format,
                Err(error @ (Error::FsFormat | Error::Moved | Error::UnknownFormat(_))) => return Err(error.at(name)),
                Err(error) => {
                    all.push(Drive::new(folder, 0, DriveState::Unused(error)));
                    continue;
                }
            };
            let (first_deployment, first_name) = first.get_or_insert_with(|| (deployment.clone(), name.clone()));
            if *first_deployment != deployment {
                return Err(Error::ForeignDrive(first_name.clone()).at(name));
            }
            let state = if is_healing(&*folder) { DriveState::Healing } else { DriveState::Used };
            let drive = Drive::new(folder, membership.position().expect("it was checked"), state);
            if let Some(twin) = pools.entry(membership.sets).or_default().insert(membership.this, drive.clone()) {
                return Err(Error::DuplicateDrive(twin.folder.name()).at(name));
            }
            all.push(drive);
        }
        if pools.is_empty() {
            return Err(why_none_is_used(&all));
        }
        let pool_count = pools.len();
        let mut sets = Vec::new();
        for (members_by_set, mut drives) in pools {
            let any_name = drives.values().next().expect("a drive has named this pool").folder.name();
            for members in members_by_set {
                let set = ErasureSet { width: members.len(), drives: members.iter().filter_map(|id| drives.remove(id)).collect() };
                let usable = set.drives.iter().filter(|drive| !drive.is_healing()).count();
                if usable < set.half() {
                    let place = set.drives.first().map_or_else(|| format!("a set in the pool of {any_name}"), |drive| drive.folder.name());
                    return Err(Error::TooFewDrives { usable, drives: set.width }.at(place));
                }
                sets.push(set);
            }
        }
        Ok(Drives { all, sets, pool_count })
    }
}

impl ErasureSet {
    /// Rounded up.
    pub(crate) fn half(&self) -> usize {
        self.width.div_ceil(2)
    }

    pub(crate) fn missing(&self) -> usize {
        self.width - self.drives.len()
    }

    pub(crate) fn report(&self) -> SetReport {
        SetReport { width: self.width, drives: self.drives.iter().map(|drive| drive.folder.name()).collect() }
    }
}

impl Drive {
    fn new(folder: Arc<dyn DriveFolder>, position: usize, state: DriveState) -> Arc<Drive> {
        let report = DriveReport { name: folder.name(), state, fault_count: 0, first_fault: None };
        Arc::new(Drive { folder, position, read_error_count: AtomicU64::new(0), report: Mutex::new(report) })
    }

    pub(crate) fn is_healing(&self) -> bool {
        self.report().state == DriveState::Healing
    }

    pub(crate) fn note_fault(&self, path: &str, error: &Error) {
        self.read_error_count.fetch_add(u64::from(matches!(error, Error::Io(_))), Ordering::Relaxed);
        let mut report = self.report();
        report.fault_count += 1;
        report.first_fault.get_or_insert_with(|| error.clone().at(path));
    }

    pub(crate) fn report(&self) -> MutexGuard<'_, DriveReport> {
        self.report.lock().expect("nothing panics under this lock")
    }
}

impl Membership {
    fn position(&self) -> Option<usize> {
        self.sets.iter().find_map(|set| set.iter().position(|id| *id == self.this))
    }
}

/// Whether the `format.json` of `folder` can be read, and says that its objects have moved.
pub(crate) fn has_moved_format(folder: &dyn DriveFolder) -> bool {
    matches!(read_format(folder, false), Err(Error::Moved))
}

/// Returns the id of the deployment, and the drive's place in it.
fn read_format(folder: &dyn DriveFolder, takes_moved: bool) -> Result<(String, Membership), Error> {
    const MALFORMED: Error = Error::Damaged("format.json is malformed");
    let text = folder.open(FORMAT_PATH)?.read_whole(FILE_BYTES_MAX)?;
    let mut file: FormatFile = serde_json::from_slice(&text).map_err(|_| MALFORMED)?;
    match file.format.as_str() {
        "xl" | "xl-single" => {}
        "fs" => return Err(Error::FsFormat),
        MOVED_FORMAT if takes_moved => {
            let xl = file.xl.as_mut().ok_or(MALFORMED)?;
            xl.this = xl.former_this.take().ok_or(MALFORMED)?;
        }
        MOVED_FORMAT => return Err(Error::Moved),
        other => return Err(Error::unknown_format(other)),
    }
    let is_whole = |xl: &Membership| xl.sets.iter().all(|set| !set.is_empty()) && xl.position().is_some();
    Ok((file.id, file.xl.filter(is_whole).ok_or(MALFORMED)?))
}

/// Newer releases keep the file when they are done, and note that in it.
fn is_healing(folder: &dyn DriveFolder) -> bool {
    let is_finished = || -> Result<bool, Error> {
        let bytes = folder.open(HEALING_PATH)?.read_whole(FILE_BYTES_MAX)?;
        let mut input = Unpacker::new(&bytes);
        for _ in 0..input.map()? {
            if input.bytes()? == b"Finished" {
                return input.boolean();
            }
            input.skip()?;
        }
        Ok(false)
    };
    !matches!(is_finished(), Ok(true) | Err(Error::Missing))
}

/// A folder that cannot be read may well be a drive, so its error comes first.
fn why_none_is_used(all: &[Arc<Drive>]) -> Finding {
    let fault = all.iter().find_map(|drive| match &drive.report().state {
        DriveState::Unused(error) if *error != Error::Missing => Some(error.clone().at(format!("{}/{FORMAT_PATH}", drive.folder.name()))),
        _ => None,
    });
    fault.unwrap_or_else(|| Error::NoDrives.at(all.first().map(|drive| drive.folder.name()).unwrap_or_default()))
}
