//! The folders of `drive add`. A state folder lists them, one absolute path on each line. Damage costs only the lines that it touches.
//!
//! Always holds: [`AddedDrives`] only grows, so a drive keeps its position when a state folder dies.

use runtime::note::{self, Note};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

const ADDED: Note<String> = Note::text(AddedDrives::FILE, |text| Some(text.to_owned()), String::clone, note::first);

/// The added drives that this process knows of. Its clones share them.
#[derive(Clone, Default)]
pub struct AddedDrives(Arc<Mutex<Vec<PathBuf>>>);

impl AddedDrives {
    /// The name of the list in a state folder.
    pub const FILE: &str = "added-drives";

    /// The list in the folder `state`; empty if it cannot be read.
    pub fn read(state: &Path) -> Vec<PathBuf> {
        let text = ADDED.decode_file(fs::read(state.join(Self::FILE))).intact().unwrap_or_default();
        text.lines().map(PathBuf::from).filter(|path| path.is_absolute()).collect()
    }

    /// Adds an absolute path without line breaks to the list in `state`, durably.
    pub fn append(state: &Path, drive: &Path) -> io::Result<()> {
        let mut file = OpenOptions::new().append(true).create(true).open(state.join(Self::FILE))?;
        // The first line break ends a line that a crash has cut.
        file.write_all(format!("\n{}\n", drive.display()).as_bytes())?;
        file.sync_all()?;
        File::open(state)?.sync_all()
    }

    /// Learns of `drives`.
    pub fn extend(&self, drives: &[PathBuf]) {
        let mut known = self.lock();
        for drive in drives {
            if !known.contains(drive) {
                known.push(drive.clone());
            }
        }
    }

    /// In the order in which they were learnt.
    pub fn all(&self) -> Vec<PathBuf> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
