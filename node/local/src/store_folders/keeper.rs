//! Keeps the store's files in each of its folders. They are written from memory, so no folder depends on another.
//!
//! Always holds:
//! - A folder gets the identity only beside an open founding drive, and nothing without one of the two. So a bare mount point stays empty.
//! - No secret or key is overwritten: one that differs may be the only one of some store.

use super::added_drives::AddedDrives;
use super::layout::{self, IDENTITY, IDENTITY_COPY, LIST, STATE};
use super::{ReadIdentity, StoreFolders, StoreIdentity, address, survey};
use crate::drives::{DriveFolder, SecretKeeper};
use crate::notes::state_memory;
use runtime::disk::{self, Disk};
use std::fs::{self, File, FileTimes};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

/// Writes a file with this mode, durably and as a whole. The error names the file.
type WriteFile = fn(&Path, &[u8], u32) -> Result<(), String>;

/// The files of a running store, and the folders that get them.
pub struct FolderKeeper {
    folders: Vec<KeptFolder>,
    home: PathBuf,
    drives: Vec<PathBuf>,
    identity: StoreIdentity,
    identity_text: String,
    keys: Vec<KeyFile>,
    added: AddedDrives,
    address: OnceLock<SocketAddr>,
    read: ReadIdentity,
    write: WriteFile,
}

struct KeptFolder {
    path: PathBuf,
    identity_name: &'static str,
    /// The label of its drive. `None` for the data folder of `up`, whose drives share it.
    drive: Option<String>,
    /// Held while the folder is written.
    turn: Mutex<()>,
    /// A folder that hangs gets no second thread.
    is_refreshing: AtomicBool,
}

struct KeyFile {
    name: &'static str,
    content: Vec<u8>,
    mode: u32,
    /// Copies get the time of the original, because a start takes the newest file.
    times: FileTimes,
}

impl FolderKeeper {
    /// For the store with this `identity`, whose file has `identity_text`. It shares `added` with the node.
    pub fn new(
        store: &StoreFolders,
        identity: StoreIdentity,
        identity_text: String,
        added: AddedDrives,
        read: ReadIdentity,
        write: WriteFile,
    ) -> FolderKeeper {
        let paths = layout::spread_folders(&store.drives).filter(|_| store.is_spread()).unwrap_or_else(|| vec![store.home.clone()]);
        let has_one_each = paths.len() == store.drives.len();
        let folders = paths.into_iter().zip(&store.drives).enumerate().map(|(position, (path, drive))| KeptFolder {
            identity_name: if position == 0 { IDENTITY } else { IDENTITY_COPY },
            drive: (has_one_each && drive.starts_with(&path)).then(|| drive.display().to_string()),
            path,
            turn: Mutex::default(),
            is_refreshing: AtomicBool::default(),
        });
        FolderKeeper {
            folders: folders.collect(),
            home: store.home.clone(),
            drives: store.drives.clone(),
            identity,
            identity_text,
            keys: Vec::new(),
            added,
            address: OnceLock::new(),
            read,
            write,
        }
    }

    /// Also gives the other folders the file `name` of `folder`, with this mode. Files are written in the order of these calls.
    pub fn add_key_file(&mut self, folder: &Path, name: &'static str, mode: u32) -> Result<(), String> {
        if self.folders.len() > 1 {
            let path = folder.join(name);
            let unreadable = |error: std::io::Error| format!("cannot read {}: {error}", path.display());
            let content = fs::read(&path).map_err(unreadable)?;
            let modified = fs::metadata(&path).and_then(|found| found.modified()).map_err(unreadable)?;
            self.keys.push(KeyFile { name, content, mode, times: FileTimes::new().set_modified(modified) });
        }
        Ok(())
    }

    /// Writes the files before any client is served. Blocks briefly. The node repeats an attempt that fails or hangs, and reports it.
    pub fn keep_at_start(self: &Arc<Self>, drives: &[DriveFolder]) {
        let keeper = self.clone();
        let disks = Vec::from_iter(drives.iter().flatten().filter(|disk| self.folder_of(disk.as_ref()).is_some()).cloned());
        survey::wait_for(&survey::begin_each(disks, move |disk| {
            if matches!(drive::inspect(&disk), Ok(drive::Inspection::Formatted(found)) if found.cluster == keeper.identity.0) {
                let _ = keeper.keep(&*disk);
            }
        }));
    }

    /// What the running node calls; `None` if no drive has a folder of its own.
    pub fn for_node(self: &Arc<Self>) -> Option<SecretKeeper> {
        let keeper = self.clone();
        let labels = Vec::from_iter(self.folders.iter().filter_map(|folder| folder.drive.clone()));
        (!labels.is_empty()).then(|| SecretKeeper::new(labels, move |disk| keeper.keep(disk)))
    }

    /// Leaves the process's `address` in the folders. Blocks briefly. Returns whether any has taken it.
    pub fn announce(self: &Arc<Self>, address: SocketAddr) -> bool {
        self.address.get_or_init(|| address);
        let answers = self.begin_refresh();
        survey::wait_for(&answers);
        answers.iter().any(|answer| answer.get() == Some(&true))
    }

    /// Brings the address and the lists up to date in folders without an open drive too, such as one that was mounted late. It does not
    /// block. Call it every few seconds.
    pub fn refresh(self: &Arc<Self>) {
        self.begin_refresh();
    }

    /// Each answer says whether that folder has the address.
    fn begin_refresh(self: &Arc<Self>) -> Arc<[OnceLock<bool>]> {
        let keeper = self.clone();
        survey::begin_each((0..self.folders.len()).collect(), move |position: usize| {
            let folder = &keeper.folders[position];
            if folder.is_refreshing.swap(true, Ordering::SeqCst) {
                return false;
            }
            let _turn = folder.turn.lock().expect("nothing panics under this lock");
            let is_own = keeper.compare_identity(folder).is_ok();
            if is_own && keeper.folders.len() > 1 {
                // The node reports a failure, by the folder's drive.
                let _ = keeper.keep_list(folder).and_then(|()| keeper.keep_state(folder));
            }
            let has_address = is_own && keeper.leave_address(folder);
            folder.is_refreshing.store(false, Ordering::SeqCst);
            has_address
        })
    }

    fn folder_of(&self, disk: &dyn Disk) -> Option<&KeptFolder> {
        self.folders.iter().find(|folder| folder.drive.as_deref() == Some(disk.label()))
    }

    /// Writes what is missing beside this drive of the store, durably, and compares the rest. Blocks.
    fn keep(&self, disk: &dyn Disk) -> Result<(), String> {
        let Some(folder) = self.folder_of(disk) else { return Ok(()) };
        let _turn = folder.turn.lock().expect("nothing panics under this lock");
        let identity = folder.path.join(folder.identity_name);
        if read_if_present(&identity)?.is_none() {
            // The file also seems to be missing if its disk was just unmounted.
            disk.verify().map_err(with_advice)?;
            // The list goes first: an identity without one stands for the six drives of `up`.
            self.keep_list(folder)?;
            (self.write)(&identity, self.identity_text.as_bytes(), 0o600).map_err(with_advice)?;
        }
        self.compare_identity(folder)?;
        self.leave_address(folder);
        self.keep_list(folder)?;
        if self.folders.len() > 1 {
            self.keep_state(folder)?;
        }
        self.keys.iter().try_for_each(|file| self.keep_key(folder, file))
    }

    fn compare_identity(&self, folder: &KeptFolder) -> Result<(), String> {
        let path = folder.path.join(folder.identity_name);
        let fault = match (self.read)(&path) {
            Ok(found) if found == self.identity => return Ok(()),
            Ok(_) => format!("{} holds another id or secret than those in use", path.display()),
            Err(why) => why,
        };
        Err(format!("{fault}. If you move it to a safe place, the store writes a new one"))
    }

    fn leave_address(&self, folder: &KeptFolder) -> bool {
        self.address.get().is_some_and(|address| address::leave(&folder.path, *address).is_ok())
    }

    fn keep_list(&self, folder: &KeptFolder) -> Result<(), String> {
        if layout::read(&folder.path).is_ok_and(|listed| listed == self.drives) {
            return Ok(());
        }
        let text = layout::encode(&folder.path, folder.identity_name, &self.drives)?;
        (self.write)(&folder.path.join(LIST), text.as_bytes(), 0o644).map_err(with_advice)
    }

    /// Exchanges the added drives with the folder's state folder: `drive add` may write to any.
    fn keep_state(&self, folder: &KeptFolder) -> Result<(), String> {
        let state = folder.path.join(STATE);
        let failed = |error: std::io::Error| with_advice(format!("cannot write {}: {error}", state.display()));
        if !state.exists() {
            fs::create_dir(&state).and_then(|()| File::open(&folder.path)?.sync_all()).map_err(failed)?;
        }
        // Opening it also makes the file `lock`, whose owner tells commands the node's user.
        if folder.path != self.home && (!state.join("lock").exists() || state_memory::names().iter().any(|name| state.join(name).exists()))
        {
            disk::open_folder(&state).and_then(|unused| state_memory::forget(&unused)).map_err(with_advice)?;
        }
        let listed = AddedDrives::read(&state);
        self.added.extend(&listed);
        self.added
            .all()
            .iter()
            .filter(|drive| !listed.contains(drive))
            .try_for_each(|drive| AddedDrives::append(&state, drive))
            .map_err(failed)
    }

    fn keep_key(&self, folder: &KeptFolder, file: &KeyFile) -> Result<(), String> {
        let path = folder.path.join(file.name);
        match read_if_present(&path)? {
            None => {
                (self.write)(&path, &file.content, file.mode).map_err(with_advice)?;
                // A mount with a fixed owner refuses this. The copy is still good.
                let _ = File::open(&path).and_then(|copy| copy.set_times(file.times));
                Ok(())
            }
            Some(found) if found == file.content => Ok(()),
            Some(_) => Err(format!(
                "{} differs from the one in use. If you move it away, the store writes a new one. To use it, copy it to all folders and \
                 restart",
                path.display()
            )),
        }
    }
}

fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>, String> {
    match fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(with_advice(format!("cannot read {}: {error}", path.display()))),
    }
}

fn with_advice(error: impl std::fmt::Display) -> String {
    format!("{error}. Check the folder's owner, mount and free space; the store keeps trying")
}
