//! The folders of a node: its drives, and the state folder. That holds the note `map`, the nonce of a join, and the list of added drives.
//!
//! Always holds: the list only grows, so a folder keeps its position while the node runs.

use crate::cli::files::{self, Error, NodeConfig};
use crate::cli::startup;
use control::Bootstrap;
use node_health::survival::{shared_disks, unknown_disks};
use node_local::discovery::{AddressBook, Contacts};
use node_local::drives::replacement::NO_REQUEST;
use node_local::drives::{OpenFolder, RefusedDrive};
use node_local::notes::founding_note::FOUNDING;
use node_local::notes::map_note::{self, MAP, MapNote};
use node_local::secrets::Secrets;
use node_local::settings::{self, Settings};
use node_local::state_folder::StateOpener;
use node_local::store_folders::AddedDrives;
use protocol::{ClusterId, DriveId, NodeId, Scheme};
use runtime::disk::{Backing, Disk, unless_blocked};
use runtime::note::Reading;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::panic::RefUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A process goes on without a state folder that stands still for this long, as a start does without a drive.
const STATE_WAIT: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub(crate) struct NodeFolders {
    pub node: NodeId,
    pub state: PathBuf,
    /// The drives in the node file.
    pub listed: Vec<PathBuf>,
    /// The added drives, if a keeper gathers them from several state folders.
    pub gathered: Option<AddedDrives>,
    /// All drives that the running node has known, for a state folder that is opened again.
    pub known: AddedDrives,
}

impl NodeConfig {
    pub(crate) fn folders(&self) -> NodeFolders {
        NodeFolders::new(NodeId(self.file.node), self.state.clone(), self.drives.clone())
    }

    /// How to reach the cluster, and the invalid parts of the cluster file.
    pub(crate) fn contacts(&self) -> Result<(Contacts, Vec<settings::Error>), settings::Error> {
        let (configured, mut faults) = settings::configured(&self.cluster)?;
        let rpc = &self.file.rpc;
        faults.retain(|fault| *fault != settings::Error::NoNodes || rpc.seeds.is_empty());
        let hints = rpc.seeds.clone().into_iter().chain(self.host_names.clone()).collect();
        let addresses = AddressBook { hints, overrides: rpc.peers.clone() }.or_from(&configured.map);
        let note = self.folders().read_note(configured.map.cluster);
        Ok((Contacts { configured, secrets: self.secrets.clone(), addresses, note }, faults))
    }
}

impl NodeFolders {
    pub(crate) fn new(node: NodeId, state: PathBuf, listed: Vec<PathBuf>) -> NodeFolders {
        NodeFolders { node, state, listed, gathered: None, known: AddedDrives::default() }
    }

    /// The state folder, unless it hung when this process first read it.
    fn answering_state(&self) -> Result<&Path, String> {
        static ANSWERS: Mutex<BTreeMap<PathBuf, bool>> = Mutex::new(BTreeMap::new());
        let state = self.state.clone();
        let read = move || _ = [AddedDrives::FILE, MAP.name()].map(|name| fs::read(state.join(name)));
        let mut answers = ANSWERS.lock().expect("nothing panics under this lock");
        match *answers.entry(self.state.clone()).or_insert_with(|| unless_blocked(STATE_WAIT, read).is_some()) {
            true => Ok(&self.state),
            false => Err(format!("the state folder {} does not answer", self.state.display())),
        }
    }

    /// Those of the node file, and then the added ones.
    pub(crate) fn drives(&self) -> Vec<PathBuf> {
        let mut drives = self.listed.clone();
        let read = || self.answering_state().map(AddedDrives::read).unwrap_or_default();
        for path in self.gathered.as_ref().map_or_else(read, AddedDrives::all) {
            if !drives.iter().any(|drive| std::path::absolute(drive).is_ok_and(|drive| drive == path)) {
                drives.push(path);
            }
        }
        drives
    }

    /// The name under which the node knows `folder`, if it does.
    pub(crate) fn find(&self, folder: &Path) -> Option<PathBuf> {
        self.drives().into_iter().find(|drive| resolved(drive) == resolved(folder))
    }

    /// Lines for people if listed folders share a disk, or may.
    pub(crate) fn disk_warnings(&self) -> Vec<String> {
        let traced = Vec::from_iter(self.listed.iter().filter_map(|folder| Some((Backing::of(folder)?, folder.display().to_string()))));
        let shared = shared_disks(traced.iter().flat_map(|(backing, name)| backing.disks.iter().map(|disk| (disk, name.clone()))));
        let folders =
            Vec::from_iter(traced.into_iter().map(|(backing, name)| (name, backing.is_complete.then(|| Vec::from_iter(backing.disks)))));
        shared.into_iter().chain(unknown_disks(&folders).filter(|_| folders.len() > 1)).collect()
    }

    /// A warning if the new drive `folder` seems to lack a disk of its own.
    pub(crate) fn missing_mount(&self, folder: &Path) -> Option<String> {
        let (own, mut others) = (Backing::of(folder)?, self.drives());
        others.retain(|other| resolved(other) != resolved(folder));
        let is_on_root = !others.is_empty() && Backing::of(Path::new("/")).is_some_and(|root| root.space == own.space);
        others.retain(|other| Backing::of(other).is_some_and(|other| other.shares_a_disk(&own)));
        let shared =
            shared_disks([folder].into_iter().chain(others.iter().map(PathBuf::as_path)).map(|one| ((), one.display().to_string())));
        let on_root = || is_on_root.then(|| format!("{} lies on the root file system, unlike the other drives", folder.display()));
        shared.or_else(on_root).map(|what| format!("{what}. Is its own disk mounted?"))
    }

    /// Adds an absolute path without line breaks to the list, durably.
    pub(crate) fn remember(&self, folder: &Path) -> Result<(), Error> {
        let path = self.state.join(AddedDrives::FILE);
        AddedDrives::append(&self.state, folder).map_err(|error| Error::Write { path, reason: error.to_string() })
    }

    /// The note of `cluster`. Drives are read only if the state folder has none, because one of them may hang.
    pub(crate) fn read_note(&self, cluster: ClusterId) -> Option<MapNote> {
        self.answering_state().ok().and_then(|state| read_map(state, cluster).intact()).or_else(|| {
            let mut drives = self.drives();
            // One beside the state folder is the least likely to hang.
            drives.sort_by_key(|drive| drive.parent() != self.state.parent());
            drives.into_iter().find_map(|drive| unless_blocked(STATE_WAIT, move || read_map(&drive, cluster))?.intact())
        })
    }

    /// The scheme with which `cluster` was founded. Without its map `note`, the bootstrap record on a drive tells.
    pub(crate) fn founding_scheme(&self, cluster: ClusterId, note: Option<&MapNote>) -> Option<Scheme> {
        let on_drive = |drive: PathBuf| {
            let content = unless_blocked(files::LOOK_WAIT, move || fs::read(drive.join(FOUNDING.name())))?;
            let founding = FOUNDING.decode_file(content).intact()?;
            (founding.map.cluster == cluster).then_some(founding.scheme)
        };
        note.map(|note| note.founding.scheme).or_else(|| self.drives().into_iter().find_map(on_drive))
    }

    /// Fails if `cluster` has grown, or may have, and must not be founded again.
    pub(crate) fn permit_founding(&self, cluster: ClusterId) -> Result<(), String> {
        let folders = [self.answering_state()?.to_owned()].into_iter().chain(self.drives());
        let permitted = match MAP.merge(folders.map(|folder| read_map(&folder, cluster))) {
            Reading::Present(note) => note.permit_founding(),
            Reading::Absent => Ok(()),
            Reading::Damaged(why) => {
                Err(format!("{why}. A store may have run here: mount its drives. To found a new one, delete that file"))
            }
        };
        permitted.map_err(|why| format!("nothing was formatted: {why}"))
    }

    /// Forgets a former node of this machine.
    pub(crate) fn clear_state(&self) -> Result<(), Error> {
        for path in [AddedDrives::FILE, map_note::NOTE, node_server::start::joining::NONCE_NOTE].map(|name| self.state.join(name)) {
            match fs::remove_file(&path).and_then(|()| File::open(&self.state)?.sync_all()) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(Error::Write { path, reason: error.to_string() }),
                _ => {}
            }
        }
        Ok(())
    }

    /// Creates the state folder if need be, and locks it.
    pub(crate) fn open_state(&self) -> Result<Arc<dyn Disk>, String> {
        files::create_folder(&self.state).map_err(|error| error.to_string())?;
        runtime::disk::open_folder(&self.state).map_err(|error| error.to_string())
    }

    /// A node runs without its state folder: the files of an earlier release may lie in a read-only place.
    pub(crate) fn state_for_node(&self) -> Option<Arc<dyn Disk>> {
        let warn = |error: &String| tracing::warn!(error, "no state folder: set `state` in the node's file before you add nodes or drives");
        let opener = self.clone();
        let opened = self.answering_state().ok().and_then(|_| unless_blocked(STATE_WAIT, move || opener.open_state()));
        if opened.is_none() {
            let state = self.state.display();
            tracing::error!(
                "the state folder {state} hangs, so the node runs without it and may lack added drives. Restart once it answers"
            );
        }
        opened.and_then(|opened| opened.inspect_err(warn).ok())
    }

    /// The default settings of a node on these folders. The caller adds the [state folder](Self::state_for_node).
    pub(crate) fn node_settings(&self, secrets: Secrets, configured: Bootstrap, gateway: gateway::Settings) -> Settings {
        let folders = self.clone();
        Settings {
            folder_count: Some(Arc::new(move || folders.count_drives())),
            device_of: Some(|label| Some(fs::metadata(label).ok()?.dev())),
            state_opener: Some(self.state_opener(configured.map.cluster)),
            ..Settings::new(self.node, secrets, configured, gateway, self.opener())
        }
    }

    fn count_drives(&self) -> usize {
        let drives = self.drives();
        self.known.extend(&drives);
        drives.len()
    }

    /// Opens the state folder of a running node of `cluster` again, and gives it back the list of added drives. It creates no folder:
    /// one on a bare mount point would be hidden when the disk comes back, and the outdated notes on that disk would be believed.
    pub(crate) fn state_opener(&self, cluster: ClusterId) -> StateOpener {
        StateOpener::new(self.open_state_later(cluster))
    }

    /// Notes whether the state folder is a mount point now, and returns the function that opens it later.
    fn open_state_later(&self, cluster: ClusterId) -> impl Fn() -> Result<Arc<dyn Disk>, String> + Send + Sync + RefUnwindSafe + use<> {
        let folders = self.clone();
        let path = self.state.clone();
        let was_mount_point = self.answering_state().ok().and_then(|_| unless_blocked(STATE_WAIT, move || is_mount_point(&path)));
        move || {
            let state = &folders.state;
            // If the folder itself is the mount point, it exists without its disk too.
            if was_mount_point != Some(false) && !is_mount_point(state) {
                return Err("Mount its disk, or restart the node if the folder is to stay where it is now".to_owned());
            }
            if MAP.decode_file(fs::read(state.join(MAP.name()))).intact().is_some_and(|note| note.map.head.cluster != cluster) {
                return Err("It now holds the notes of another store: mount the right disk".to_owned());
            }
            let disk = runtime::disk::open_folder(state).map_err(|error| match error {
                runtime::disk::Error::NotFound { .. } => "Mount its disk, or create the folder anew for the node's user".to_owned(),
                other => format!("The node cannot open it again ({other}): check its disk, and its owner"),
            })?;
            let listed = folders.drives();
            let mut forgotten = folders.known.all().into_iter().filter(|drive| !listed.contains(drive));
            forgotten.try_for_each(|drive| folders.remember(&drive)).map_err(|error| format!("The node {error}"))?;
            Ok(disk)
        }
    }

    /// Opens a folder only while it holds a request. Any other may be in the middle of being wiped or unmounted.
    pub(crate) fn opener(&self) -> OpenFolder {
        let folders = self.clone();
        Arc::new(move |place| {
            let drives = folders.drives();
            // A folder that the node may not enter could hold one, and the attempt yields the error.
            let may_ask = |folder: &PathBuf| {
                folder.join(drive::REQUEST).try_exists().unwrap_or_else(|error| error.kind() == io::ErrorKind::PermissionDenied)
            };
            if drives.get(place).is_some_and(may_ask) {
                return startup::folders(folders.node, &drives)(place);
            }
            Err(RefusedDrive { drive: DriveId(0), label: format!("folder {}", place + 1), reason: NO_REQUEST.to_owned() })
        })
    }
}

fn read_map(folder: &Path, cluster: ClusterId) -> Reading<MapNote> {
    let path = folder.join(MAP.name());
    match MAP.decode_file(fs::read(&path)) {
        Reading::Present(note) if note.map.head.cluster != cluster => Reading::Absent,
        // A node runs without a state folder that it may not enter.
        Reading::Damaged(_) if !path.exists() => Reading::Absent,
        Reading::Damaged(why) => Reading::Damaged(format!("{}: {why}", folder.display())),
        copy => copy,
    }
}

/// `path` from the root, without links if it exists.
pub(crate) fn resolved(path: &Path) -> PathBuf {
    fs::canonicalize(path).or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_owned())
}

/// The absolute name of a new drive's folder. Fails if it is, holds or lies in one of `drives`, or holds one of `others`.
pub(crate) fn name_apart(folder: &Path, drives: &[PathBuf], others: &[&Path]) -> Result<PathBuf, String> {
    let own = resolved(folder);
    let around = drives.iter().map(PathBuf::as_path).find(|drive| own.starts_with(resolved(drive)));
    let within = drives.iter().map(PathBuf::as_path).chain(others.iter().copied()).find(|path| resolved(path).starts_with(&own));
    if let Some(other) = around.or(within) {
        return Err(format!("{} overlaps with {}: a drive needs a folder of its own", folder.display(), other.display()));
    }
    let name = std::path::absolute(folder).ok().filter(|path| path.to_str().is_some_and(|text| !text.contains(char::is_control)));
    Ok(name.ok_or_else(|| format!("{folder:?}: the name of a drive's folder must be printable text"))?.components().collect())
}

/// Fails if the node, which owns its state folder, could not open a file that this process has made.
pub(crate) fn check_owner(made: &Path, state: &Path) -> Result<(), String> {
    let owner = |path: &Path| fs::metadata(path).map(|found| found.uid()).ok();
    match owner(&state.join("lock")) {
        Some(user) if user != 0 && owner(made) != Some(user) => {
            let _ = fs::remove_file(made);
            Err(format!("the node runs as user {user}: run this command as that user, who must own the folder"))
        }
        _ => Ok(()),
    }
}

/// Whether `folder` lies on another file system than its parent.
fn is_mount_point(folder: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    device(folder).zip(device(&folder.join(".."))).is_some_and(|(own, parents)| own != parents)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn an_empty_state_folder_is_opened_again_unless_it_was_a_mount_point() {
        let root = tempfile::tempdir().unwrap();
        let empty = root.path().join("empty");
        fs::create_dir(&empty).unwrap();
        // Mounting needs root. So the state folder is a link, which first leads to a mount point that every system has.
        for (name, first_target, is_refused) in [("mounted", Path::new("/dev"), true), ("plain", empty.as_path(), false)] {
            let state = root.path().join(name);
            symlink(first_target, &state).unwrap();
            let open = NodeFolders::new(NodeId(1), state.clone(), Vec::new()).open_state_later(ClusterId(1));
            fs::remove_file(&state).unwrap();
            symlink(&empty, &state).unwrap();
            let refusal = open().err();
            assert_eq!(
                refusal.as_ref().map(|text| text.starts_with("Mount its disk, or restart")),
                is_refused.then_some(true),
                "{refusal:?}"
            );
        }
    }
}
