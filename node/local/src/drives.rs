//! The drives of a node: which are mounted, which are refused, and when folders may be formatted. Folders may be listed in any order. The
//! map decides which drives exist; the configuration does not.
//!
//! Always holds: [`bootstrap`] formats only while no drive of the node has had replicas or a bootstrap record. A refused drive is reported
//! with its reason, and the node runs with the others.

pub mod addition;
pub mod drive_watch;
pub mod full_drives;
mod gone_drives;
mod intake;
pub mod lost_logs;
pub mod old_copies;
mod rebuild_end;
pub mod replacement;
mod secret_copies;
pub mod spare_watch;
mod test_writes;

pub use secret_copies::SecretKeeper;

use crate::notes::founding_note::FOUNDING;
use crate::notes::loss_note::{self, LossNotes};
use crate::notes::text_notes;
use control::{Bootstrap, DriveHealth};
use drive::{Identity, Inspection};
use futures::future::join_all;
use protocol::{ClusterId, DriveId, NodeId};
use runtime::disk::timed::{self, CallTimes};
use runtime::disk::{Disk, FOLDER_IS_GONE, Space, limit};
use runtime::note::{Note, Reading};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

/// Written durably after a drive's first replicas exist; before it, missing replicas may be created.
const REPLICAS_CREATED: Note<()> = Note::mark(REPLICAS_CREATED_FILE);
/// The last file that a new drive gets before its node uses it.
pub const REPLICAS_CREATED_FILE: &str = "replicas-created";

/// What heartbeats and reports give as the reason why a hung drive is closed. Unlike other closed drives, it comes back by itself.
pub const HANGS: &str = "it hangs";
/// Ends the reason why a drive is closed that [waits for space](full_drives). It too comes back by itself.
const WAITS_FOR_SPACE: &str = "it waits for space";
/// Why a drive that has left the cluster is closed.
pub(crate) const REMOVED: &str = "it was removed from the cluster";
/// Why a drive of the bootstrap record, and one of the map, is refused if the node has no folder for it.
const FOUNDER_WITHOUT_FOLDER: &str = "no folder of the node's file holds it: put its folder back into the file";
pub const WITHOUT_FOLDER: &str = "no folder holds it: mount its disk, or list its folder in the node's file";
/// Begins both texts, in every release.
const NO_FOLDER: &str = "no folder ";

/// What the text means with which a drive is closed. Reports carry only the text, so its words stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClosedReason {
    Hangs,
    WaitsForSpace,
    Removed,
    /// The text itself tells the operator to restart the node.
    NeedsRestart,
    /// None of the node's folders holds the drive.
    NoFolder,
    /// Its folder went away while the node ran. The node looks for it, and needs no restart if the same one comes back.
    FolderGone,
    /// A newer build wrote the drive, which is intact.
    NewerFormat,
}

impl ClosedReason {
    pub fn decode(why: &str) -> Option<ClosedReason> {
        match why {
            HANGS => Some(ClosedReason::Hangs),
            _ if why.contains(WAITS_FOR_SPACE) => Some(ClosedReason::WaitsForSpace),
            _ if why.contains(REMOVED) => Some(ClosedReason::Removed),
            _ if drive::is_newer_format(why) => Some(ClosedReason::NewerFormat),
            _ if why.starts_with(NO_FOLDER) => Some(ClosedReason::NoFolder),
            _ if why.contains(FOLDER_IS_GONE) => Some(ClosedReason::FolderGone),
            _ => why.contains(drive::START_AGAIN).then_some(ClosedReason::NeedsRestart),
        }
    }
}

/// A drive that is not used, and why.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedDrive {
    pub drive: DriveId,
    pub label: String,
    pub reason: String,
}

/// A drive in use.
#[derive(Clone)]
pub struct MountedDrive {
    pub identity: Identity,
    pub disk: Arc<dyn Disk>,
    /// This drive's copy of the bootstrap record.
    pub founding: Option<Bootstrap>,
    /// Its first replicas exist, or did.
    pub has_had_replicas: bool,
    /// The first start of the cluster on this drive: its replicas may be created.
    pub first_start: bool,
}

/// A configured folder: its open disk, or the reason why it could not be opened.
pub type DriveFolder = Result<Arc<dyn Disk>, RefusedDrive>;

/// Opens the folder at this position in the node file.
pub type OpenFolder = Arc<dyn Fn(usize) -> DriveFolder + Send + Sync>;

/// Drives may not be formatted.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("{label}: {reason}")]
    Refused { label: String, reason: String },
    #[error("{label} belongs to cluster {found} already; nothing was formatted")]
    InUse { label: String, found: ClusterId },
}

/// Two folders hold the same drive. Running on the older copy would undo acknowledged writes and votes, so the operator must choose.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0} and {1} hold the same drive, one of them as a copy{hint}. Take the copy out of the node's file, then start again", .folders.0, .folders.1)]
pub struct DuplicateDrive {
    folders: (String, String),
    hint: String,
}

impl Error {
    fn refused(label: &str, error: &dyn std::fmt::Display) -> Error {
        Error::Refused { label: label.to_string(), reason: without_label(label, &error.to_string()).to_string() }
    }
}

/// Strips the drive's label from the start of `reason`, so that a message names the drive only once.
pub fn without_label<'a>(label: &str, reason: &'a str) -> &'a str {
    reason.strip_prefix(label).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(reason)
}

/// Whether a formatted drive has neither replicas nor a bootstrap record.
fn is_unused(disk: &Arc<dyn Disk>) -> bool {
    matches!(has_had_replicas(disk), Ok(false)) && FOUNDING.read_blocking(disk) == Reading::Absent
}

/// Whether [`bootstrap`] would format anything: no drive was ever used, and at least one is empty.
pub fn is_first_start(drives: &[DriveFolder]) -> bool {
    let mut has_empty = false;
    let unused = drives.iter().all(|disk| {
        let Ok(disk) = disk else { return false };
        match drive::inspect(disk) {
            Ok(Inspection::Empty) => {
                has_empty = true;
                true
            }
            Ok(Inspection::Formatted(_)) => is_unused(disk),
            Ok(Inspection::Foreign { .. } | Inspection::Corrupt { .. } | Inspection::NewerFormat { .. }) | Err(_) => false,
        }
    });
    unused && has_empty
}

/// Format the node's empty drives as first members of `cluster`. Refuses as a whole if any drive was used before,
/// belongs elsewhere, or cannot be read. Repeatable: a crash on the way is mended by calling it again.
pub fn bootstrap(cluster: ClusterId, node: NodeId, drives: &[DriveFolder]) -> Result<(), Error> {
    let mut empty = Vec::new();
    for (disk, id) in drives.iter().zip(ids(node)) {
        let disk = disk.as_ref().map_err(|refused| Error::Refused { label: refused.label.clone(), reason: refused.reason.clone() })?;
        let label = disk.label().to_string();
        match drive::inspect(disk).map_err(|error| Error::refused(&label, &error))? {
            Inspection::Empty => empty.push((disk, id)),
            Inspection::Formatted(identity) if identity.cluster == cluster && identity.drive == id && is_unused(disk) => {}
            Inspection::Formatted(identity) => return Err(Error::InUse { label, found: identity.cluster }),
            Inspection::Foreign { example } => {
                return Err(Error::Refused { label, reason: format!("holds files that Keepstone did not write, such as {example}") });
            }
            Inspection::NewerFormat { detail } => return Err(Error::Refused { label, reason: detail }),
            Inspection::Corrupt { detail } => return Err(Error::Refused { label, reason: format!("superblock damaged: {detail}") }),
        }
    }
    for (disk, id) in empty {
        drive::format(disk, cluster, id).map_err(|error| Error::refused(disk.label(), &error))?;
    }
    Ok(())
}

/// Mounts the node's drives. The superblock identifies a drive, so the order of the folders does not matter. Blocks.
pub fn mount(cluster: ClusterId, node: NodeId, drives: Vec<DriveFolder>) -> Result<(Vec<MountedDrive>, Vec<RefusedDrive>), DuplicateDrive> {
    let identities = drives.iter().map(read_identity).collect();
    let seats = seats(cluster, node, &drives, identities)?;
    let mounts = Mounts::of(drives.iter().zip(seats).map(|(folder, drive)| mount_one(folder, cluster, drive)).collect());
    Ok((mounts.mounted, mounts.refused))
}

/// What a node found in its folders.
#[derive(Default)]
pub struct Mounts {
    pub mounted: Vec<MountedDrive>,
    pub refused: Vec<RefusedDrive>,
    pub loss_notes: LossNotes,
}

impl Mounts {
    fn of(outcomes: Vec<MountOutcome>) -> Mounts {
        let mut mounts = Mounts::default();
        for outcome in outcomes {
            match outcome {
                Ok((drive, has_loss_note)) => {
                    if has_loss_note {
                        mounts.loss_notes.add_found(drive.identity.drive);
                    }
                    mounts.mounted.push(drive);
                }
                Err(refused) => mounts.refused.push(refused),
            }
        }
        mounts
    }
}

/// As [`mount`], but each drive on its own threads, so that one that hangs holds on to no other.
pub async fn mount_each(cluster: ClusterId, node: NodeId, drives: Vec<DriveFolder>) -> Result<Mounts, DuplicateDrive> {
    let identities = join_all(drives.iter().map(|folder| run_on(folder.clone(), read_identity))).await;
    let seats = seats(cluster, node, &drives, identities)?;
    let mounting = drives.into_iter().zip(seats).map(|(folder, drive)| run_on(folder, move |folder| mount_one(folder, cluster, drive)));
    Ok(Mounts::of(join_all(mounting).await))
}

/// The disks of those `folders` that hold a drive of `node`. Writes nothing.
pub async fn own_disks(cluster: ClusterId, node: NodeId, folders: &[DriveFolder]) -> Vec<Arc<dyn Disk>> {
    let identities = join_all(folders.iter().map(|folder| run_on(folder.clone(), read_identity))).await;
    let is_own = |identity: Identity| identity.cluster == cluster && identity.drive.is_of(node);
    folders.iter().zip(identities).filter_map(|(folder, identity)| folder.clone().ok().filter(|_| identity.is_some_and(is_own))).collect()
}

/// Runs `work` on the folder's drive, or in place if it has none.
async fn run_on<T: Send + 'static>(folder: DriveFolder, work: impl FnOnce(&DriveFolder) -> T + Send + 'static) -> T {
    match folder.clone() {
        Ok(disk) => runtime::disk::run(&disk, move || work(&folder)).await,
        Err(_) => work(&folder),
    }
}

fn read_identity(folder: &DriveFolder) -> Option<Identity> {
    let Ok(Inspection::Formatted(identity)) = drive::inspect(folder.as_ref().ok()?) else { return None };
    Some(identity)
}

/// The drive id of each folder. A superblock of this node decides it. Any other folder gets an unused id, if possible the one that matches
/// its position in the list.
fn seats(
    cluster: ClusterId,
    node: NodeId,
    drives: &[DriveFolder],
    identities: Vec<Option<Identity>>,
) -> Result<Vec<DriveId>, DuplicateDrive> {
    let mut named: BTreeMap<usize, Identity> = BTreeMap::new();
    for (ordinal, identity) in identities.into_iter().enumerate() {
        let Some(identity) = identity else { continue };
        if identity.cluster != cluster || !identity.drive.is_of(node) {
            continue;
        }
        if let Some((twin, other)) = named.iter().find(|(_, other)| other.drive == identity.drive) {
            let label =
                |ordinal: usize| drives[ordinal].as_ref().map_or_else(|refused| refused.label.clone(), |disk| disk.label().to_owned());
            let folders = (label(*twin), label(ordinal));
            let hint = match other.mounts.cmp(&identity.mounts) {
                Ordering::Equal => String::new(),
                Ordering::Less => format!("; {} was used last", folders.1),
                Ordering::Greater => format!("; {} was used last", folders.0),
            };
            return Err(DuplicateDrive { folders, hint });
        }
        named.insert(ordinal, identity);
    }
    let mut taken: BTreeSet<DriveId> = named.values().map(|identity| identity.drive).collect();
    let own = ids(node).take(drives.len());
    let seat = |(ordinal, own): (usize, DriveId)| match named.get(&ordinal) {
        Some(identity) => identity.drive,
        None => {
            let drive = [own].into_iter().chain(ids(node)).find(|drive| !taken.contains(drive)).unwrap_or(own);
            taken.insert(drive);
            drive
        }
    };
    Ok(own.enumerate().map(seat).collect())
}

/// The current drives of a running node.
pub struct DriveTable {
    state: Mutex<State>,
    secret_keeper: OnceLock<SecretKeeper>,
}

#[derive(Default)]
struct State {
    /// The drive in each folder, in the order of the node file.
    places: Vec<Option<Weak<dyn Disk>>>,
    disks: BTreeMap<DriveId, Arc<dyn Disk>>,
    /// Drives that were refused at the start, and why.
    refused: BTreeMap<DriveId, String>,
    /// The positions of folders that hung at the start or lack space, and are still waited for. Each has its drive, if that is known.
    skipped: BTreeMap<usize, Option<DriveId>>,
    /// Those of them that are to be [opened again](DriveTable::take_full).
    full: BTreeMap<usize, Arc<dyn Disk>>,
    /// The [gone drives](gone_drives) with their closed disks, by their places.
    gone: BTreeMap<usize, (DriveId, Arc<dyn Disk>)>,
    /// Drives without their replicas.
    logless: BTreeSet<DriveId>,
    /// Free and total bytes of each file system, as they were last found.
    spaces: BTreeMap<DriveId, (u64, u64)>,
    facts: BTreeMap<DriveId, DriveFacts>,
}

/// What was last found out about a drive, for reports.
#[derive(Clone, Default)]
pub(crate) struct DriveFacts {
    /// The label of a drive that was refused at the start.
    pub label: String,
    /// The drives whose place it took.
    pub replaces: Vec<DriveId>,
    pub metadata_bytes: Option<u64>,
    pub write_error: Option<String>,
    /// Test writes that have failed in a row, for a reason that lies in the drive.
    pub failed_test_writes: u32,
    /// The last outcome of the [`SecretKeeper`].
    pub secret_copy: Option<Result<(), String>>,
}

impl DriveTable {
    /// The table after startup. `places` has one entry for each configured folder.
    pub fn new(
        places: Vec<Option<Weak<dyn Disk>>>,
        mounted: &[MountedDrive],
        refused: &[RefusedDrive],
        without_replicas: &[RefusedDrive],
    ) -> Arc<DriveTable> {
        let disks = mounted.iter().map(|drive| (drive.identity.drive, drive.disk.clone())).collect();
        let facts = refused.iter().map(|one| (one.drive, DriveFacts { label: one.label.clone(), ..DriveFacts::default() })).collect();
        let reasons = refused.iter().map(|refused| (refused.drive, refused.reason.clone())).collect();
        let logless = without_replicas.iter().map(|drive| drive.drive).collect();
        let mut state = State { places, disks, refused: reasons, logless, facts, ..State::default() };
        state.set_full_aside(refused);
        Arc::new(DriveTable { state: Mutex::new(state), secret_keeper: OnceLock::new() })
    }

    /// The positions of folders that hold no open drive.
    pub fn empty_places(&self) -> Vec<usize> {
        let mut state = self.state();
        state.set_closed_aside();
        let is_open = |disk: &Weak<dyn Disk>| {
            disk.upgrade().is_some_and(|disk| disk.closed().is_none() && state.disks.values().any(|known| Arc::ptr_eq(known, &disk)))
        };
        let is_empty = |disk: &Option<Weak<dyn Disk>>| !disk.as_ref().is_some_and(is_open);
        state
            .places
            .iter()
            .enumerate()
            .filter(|(place, disk)| is_empty(disk) && !state.skipped.contains_key(place))
            .map(|(place, _)| place)
            .collect()
    }

    /// The folder at `place` hung at the start. It does not count as empty, because a look into it would hang too.
    pub fn note_skipped(&self, place: usize) {
        self.state().skipped.insert(place, None);
    }

    /// The skipped folder `label` has answered. `refusal` says why it is not used, if so.
    pub fn note_answered(&self, place: usize, label: &str, refusal: Option<&str>) {
        let mut state = self.state();
        // It has run out of space again already.
        if state.full.contains_key(&place) {
            return;
        }
        let drive = state.skipped_drive(place, label);
        state.skipped.remove(&place);
        let Some(drive) = drive else { return };
        match refusal {
            Some(reason) => _ = state.refused.insert(drive, reason.to_owned()),
            None => _ = state.refused.remove(&drive),
        }
    }

    /// The node has at least `count` folders from now on.
    pub(crate) fn extend_places(&self, count: usize) {
        let places = &mut self.state().places;
        places.resize(count.max(places.len()), None);
    }

    /// Closes and forgets a drive that has left the cluster.
    pub(crate) fn release(&self, drive: DriveId) {
        let released = self.state().disks.remove(&drive);
        self.state().refused.remove(&drive);
        self.state().gone.retain(|_, (gone, _)| *gone != drive);
        if let Some(disk) = released {
            disk.close(REMOVED);
        }
    }

    /// The open drives with their disks.
    pub fn open(&self) -> Vec<(DriveId, Arc<dyn Disk>)> {
        self.state().disks.iter().filter(|(_, disk)| disk.closed().is_none()).map(|(drive, disk)| (*drive, disk.clone())).collect()
    }

    /// Adds a new drive.
    pub fn put(&self, place: usize, drive: DriveId, disk: Arc<dyn Disk>, without_replicas: bool) {
        let space = space(&disk);
        let mut state = self.state();
        state.spaces.insert(drive, space);
        state.refused.remove(&drive);
        state.gone.remove(&place);
        state.places[place] = Some(Arc::downgrade(&disk));
        state.disks.insert(drive, disk);
        if without_replicas {
            state.logless.insert(drive);
        }
    }

    /// The drive can host replicas again.
    pub fn note_new_log(&self, drive: DriveId) {
        self.state().logless.remove(&drive);
    }

    /// Drives that are open.
    pub fn drives(&self) -> BTreeSet<DriveId> {
        self.state().disks.iter().filter(|(_, disk)| disk.closed().is_none()).map(|(drive, _)| *drive).collect()
    }

    /// The drives that do not hang.
    pub fn disks(&self) -> Vec<Arc<dyn Disk>> {
        self.state().disks.values().filter(|disk| !times(disk).is_hung()).cloned().collect()
    }

    /// The open drives that do not hang, and have room for a note.
    pub fn disks_for_notes(&self) -> Vec<Arc<dyn Disk>> {
        let state = self.state();
        let has_room = |drive: &DriveId| state.spaces.get(drive).is_some_and(|(free, _)| *free >= drive_watch::SYNC_FREE_BYTES_MIN);
        let usable = state.disks.iter().filter(|(drive, disk)| disk.closed().is_none() && !times(disk).is_hung() && has_room(drive));
        usable.map(|(_, disk)| disk.clone()).collect()
    }

    /// The drives that are open, hung ones included.
    pub fn open_disks(&self) -> BTreeMap<DriveId, Arc<dyn Disk>> {
        self.state().disks.iter().filter(|(_, disk)| disk.closed().is_none()).map(|(drive, disk)| (*drive, disk.clone())).collect()
    }

    pub(crate) fn facts(&self) -> BTreeMap<DriveId, DriveFacts> {
        self.state().facts.clone()
    }

    pub(crate) fn note(&self, drive: DriveId, change: impl FnOnce(&mut DriveFacts)) {
        change(self.state().facts.entry(drive).or_default());
    }

    /// Records the space that a drive was just found to have.
    pub fn note_space(&self, drive: DriveId, space: Space) {
        self.state().spaces.insert(drive, (space.free, space.total));
    }

    /// The health of each drive. `failed` lists those whose replicas have stopped. Queries the file systems, and hangs if one does.
    pub fn health(&self, failed: &BTreeSet<DriveId>) -> Vec<DriveHealth> {
        // Outside the lock, so that a hanging file system blocks no other caller.
        let disks = self.state().disks.clone();
        let spaces = disks.into_iter().filter(|(_, disk)| disk.closed().is_none()).map(|(drive, disk)| (drive, space(&disk))).collect();
        self.state().spaces = spaces;
        self.last_health(failed)
    }

    /// Like [`Self::health`], with the free space that was last found. Never waits for a file system.
    pub fn last_health(&self, failed: &BTreeSet<DriveId>) -> Vec<DriveHealth> {
        let mut state = self.state();
        state.set_closed_aside();
        let of_disk = |(drive, disk): (&DriveId, &Arc<dyn Disk>)| {
            let closed = state.refused.get(drive).cloned().or_else(|| disk.closed());
            let closed = closed.or_else(|| times(disk).is_hung().then(|| HANGS.to_owned()));
            let (free_bytes, total_bytes) = state.spaces.get(drive).copied().unwrap_or_default();
            let without_replicas = state.logless.contains(drive) || failed.contains(drive);
            DriveHealth { drive: *drive, closed, without_replicas, free_bytes, total_bytes }
        };
        let absent = state.refused.iter().filter(|(drive, _)| !state.disks.contains_key(drive));
        let absent = absent.map(|(drive, reason)| {
            let closed = Some(reason.clone());
            DriveHealth { drive: *drive, closed, without_replicas: false, free_bytes: 0, total_bytes: 0 }
        });
        state.disks.iter().map(of_disk).chain(absent).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl State {
    /// The id under which the skipped folder `label` is reported, if it still is.
    fn skipped_drive(&self, place: usize, label: &str) -> Option<DriveId> {
        match self.skipped.get(&place).copied().flatten() {
            Some(drive) => self.refused.contains_key(&drive).then_some(drive),
            // By its label: without the superblock, the start could only guess its id.
            None => self.refused.keys().copied().find(|id| self.facts.get(id).is_some_and(|facts| facts.label == label)),
        }
    }
}

/// A folder as a node uses it: its calls are timed, and its space is what can really be used.
pub fn instrument(folder: Arc<dyn Disk>) -> Arc<dyn Disk> {
    // In this order, so that the limit's own calls are timed and revoked like all others.
    limit::wrap(timed::wrap(folder))
}

/// All zero for a drive without a timer.
pub fn times(disk: &Arc<dyn Disk>) -> CallTimes {
    disk.timer().map(|timer| timer.times()).unwrap_or_default()
}

/// Free and total bytes; 0 if they cannot be known.
fn space(disk: &Arc<dyn Disk>) -> (u64, u64) {
    disk.space().map_or((0, 0), |space| (space.free, space.total))
}

/// A mounted drive, and whether it has the [note of lost objects](loss_note).
type MountOutcome = Result<(MountedDrive, bool), RefusedDrive>;

fn mount_one(folder: &DriveFolder, cluster: ClusterId, id: DriveId) -> MountOutcome {
    let disk = folder.clone().map_err(|why| RefusedDrive { drive: id, ..why })?;
    // Where released space comes late, the drive waits for it, and is mounted by a later attempt.
    let makes_room = || consensus::release_reserve(disk.as_ref()) && consensus::release_delay(disk.as_ref()).is_zero();
    let mount = || loop {
        // With copy on write, even the superblock needs new space. It is written only after the drive has proved to be this one.
        match drive::mount(&disk, cluster, id) {
            Err(drive::Error::Disk(runtime::disk::Error::Full { .. })) if makes_room() => {}
            outcome => return outcome,
        }
    };
    let read = || Ok::<_, drive::Error>((mount()?, FOUNDING.try_read_blocking(&disk)?.intact(), disk.list("")?));
    let (identity, founding, files) = read().map_err(|error| {
        let reason = without_label(disk.label(), &error.to_string()).to_owned();
        RefusedDrive { drive: id, label: disk.label().to_owned(), reason }
    })?;
    let has = |name: &str| files.iter().any(|file| file.name == name);
    let drive = MountedDrive { identity, disk, founding, has_had_replicas: has(REPLICAS_CREATED.name()), first_start: false };
    Ok((drive, has(loss_note::NOTE.name())))
}

/// The drives whose place these have taken.
pub async fn read_replaced(mounted: &[MountedDrive]) -> BTreeSet<DriveId> {
    let mut replaced = BTreeSet::new();
    for drive in mounted {
        replaced.extend(text_notes::REPLACES.read(&drive.disk).await.intact().unwrap_or_default());
    }
    replaced
}

/// Refuses drives that the bootstrap record does not list, and reports listed drives of `node` that no folder holds.
/// `replaced` comes from [`read_replaced`].
pub fn judge_founding_drives(
    founding: &Bootstrap,
    node: NodeId,
    replaced: &BTreeSet<DriveId>,
    mounted: &mut Vec<MountedDrive>,
    refused: &mut Vec<RefusedDrive>,
) {
    let Some(known) = founding.map.node(node) else { return };
    let is_known = |drive: DriveId| known.drives.iter().any(|known| known.id == drive) || drive.is_replacement();
    let unknown =
        mounted.extract_if(.., |drive| !is_known(drive.identity.drive)).map(|drive| (drive.identity.drive, drive.disk.label().to_owned()));
    let count = known.drives.len();
    let reason = format!("it is none of the {count} drives of this node: to add it, run `keepstone drive add FOLDER`");
    let unknown: Vec<RefusedDrive> = unknown.map(|(drive, label)| RefusedDrive { drive, label, reason: reason.clone() }).collect();
    for refused in refused.iter_mut().filter(|refused| !is_known(refused.drive)) {
        refused.reason = reason.clone();
    }
    refused.extend(unknown);
    for drive in known.drives.iter().filter(|drive| !replaced.contains(&drive.id)) {
        let found =
            mounted.iter().any(|mounted| mounted.identity.drive == drive.id) || refused.iter().any(|refused| refused.drive == drive.id);
        if !found {
            let reason = FOUNDER_WITHOUT_FOLDER.to_owned();
            refused.push(RefusedDrive { drive: drive.id, label: drive.label.clone(), reason });
        }
    }
}

/// Whether the drive's first replicas exist, or did.
pub fn has_had_replicas(disk: &Arc<dyn Disk>) -> runtime::disk::Result<bool> {
    Ok(disk.list("")?.iter().any(|entry| entry.name == REPLICAS_CREATED.name()))
}

/// Note durably that the drive's first replicas exist: from now on a missing one is a loss, never created again,
/// as it may have voted.
pub fn mark_replicas_created(disk: &Arc<dyn Disk>) -> runtime::disk::Result<()> {
    REPLICAS_CREATED.keep_blocking(disk, &())
}

/// The drive ids of a node, by the ordinal of its folders.
pub fn ids(node: NodeId) -> impl Iterator<Item = DriveId> {
    (0..u16::MAX).map(move |ordinal| DriveId::at_bootstrap(node, ordinal))
}

#[cfg(test)]
#[cfg(not(madsim))]
#[allow(clippy::disallowed_methods, reason = "real folders")]
mod tests {
    use super::*;
    use std::assert_matches;
    use std::path::Path;

    const CLUSTER: ClusterId = ClusterId(7);
    const NODE: NodeId = NodeId(3);

    fn slots(folder: &Path, names: &[&str]) -> Vec<DriveFolder> {
        names
            .iter()
            .map(|name| {
                std::fs::create_dir_all(folder.join(name)).unwrap();
                Ok(runtime::disk::open_folder(&folder.join(name)).unwrap())
            })
            .collect()
    }

    #[test]
    fn drives_that_never_held_anything_may_get_others_beside_them() {
        let folder = tempfile::tempdir().unwrap();
        bootstrap(CLUSTER, NODE, &slots(folder.path(), &["a", "b"])).unwrap();
        let (mounted, refused) = mount(CLUSTER, NODE, slots(folder.path(), &["a", "b", "c"])).unwrap();
        assert!(mounted.len() == 2 && refused.len() == 1, "the third was never formatted");
        drop(mounted);
        bootstrap(CLUSTER, NODE, &slots(folder.path(), &["a", "b", "c"])).unwrap();
        let (mounted, _) = mount(CLUSTER, NODE, slots(folder.path(), &["a", "b", "c"])).unwrap();
        assert_eq!(mounted.len(), 3);
        mark_replicas_created(&mounted[1].disk).unwrap();
        drop(mounted);
        let refused = bootstrap(CLUSTER, NODE, &slots(folder.path(), &["a", "b", "c", "d"]));
        assert_matches!(refused, Err(Error::InUse { .. }));
    }

    #[test]
    fn the_released_texts_keep_their_reasons() {
        let reasons = ["it hangs", "it was removed from the cluster", "Bring it back and start again"].map(ClosedReason::decode);
        assert_eq!(reasons, [ClosedReason::Hangs, ClosedReason::Removed, ClosedReason::NeedsRestart].map(Some));
    }

    #[test]
    fn a_drive_without_a_folder_is_decoded_from_the_refusals_and_from_the_released_texts() {
        let released = [
            "no folder of the node's file holds it: put its folder back into the file",
            "no folder holds it: mount its disk, or list its folder in the node's file",
        ];
        for why in [FOUNDER_WITHOUT_FOLDER, WITHOUT_FOLDER].into_iter().chain(released) {
            assert_eq!(ClosedReason::decode(why), Some(ClosedReason::NoFolder), "{why}");
        }
    }

    #[test]
    fn the_last_health_asks_no_file_system_as_that_may_hang() {
        let folder = tempfile::tempdir().unwrap();
        bootstrap(CLUSTER, NODE, &slots(folder.path(), &["a"])).unwrap();
        let (mounted, _) = mount(CLUSTER, NODE, slots(folder.path(), &["a"])).unwrap();
        let drive_table = DriveTable::new(Vec::new(), &mounted, &[], &[]);
        let nobody = BTreeSet::new();
        assert_eq!(drive_table.last_health(&nobody)[0].total_bytes, 0, "nobody asked yet");
        let said = drive_table.health(&nobody);
        assert!(said[0].total_bytes > 0, "{said:?}");
        assert_eq!(drive_table.last_health(&nobody), said);
    }

    #[test]
    fn a_drive_and_its_copy_start_nothing() {
        let folder = tempfile::tempdir().unwrap();
        bootstrap(CLUSTER, NODE, &slots(folder.path(), &["a", "b"])).unwrap();
        std::fs::create_dir(folder.path().join("old")).unwrap();
        for file in std::fs::read_dir(folder.path().join("a")).unwrap().map(|file| file.unwrap().path()).filter(|file| file.is_file()) {
            std::fs::copy(&file, folder.path().join("old").join(file.file_name().unwrap())).unwrap();
        }
        assert_eq!(mount(CLUSTER, NODE, slots(folder.path(), &["a", "b"])).unwrap().0.len(), 2);
        let Err(copied) = mount(CLUSTER, NODE, slots(folder.path(), &["old", "b", "a"])) else { panic!("it chose one") };
        let said = copied.to_string();
        assert!(said.contains("old and ") && said.contains("/a hold the same drive") && said.contains("/a was used last"), "{said}");
    }
}
