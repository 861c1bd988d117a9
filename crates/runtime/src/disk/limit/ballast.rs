//! [`Ballast`]: space that a drive holds in files without content, so that it can be released when a quota is reached.
//!
//! It consists of many small files, the *pieces*. At its quota btrfs still removes a file, but refuses to shorten one. Nothing reads
//! the pieces, and nothing depends on them: a crash may lose some or bring some back.

use super::has_fitted;
use crate::disk::{Disk, Error, Open, Result};
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) const PIECE_BYTES: u64 = 2 << 20;
const FOLDER: &str = "margin";
/// Exists for a moment. The next trial removes one that a crash has left.
const TRIAL_FILE: &str = "margin/trial";

pub(super) struct Ballast {
    disk: Arc<dyn Disk>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The numbers of the whole pieces. `None` until the folder was listed.
    pieces: Option<Vec<u32>>,
    /// The highest number that was found or used.
    last_number: u32,
    has_folder: bool,
}

impl Ballast {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Ballast {
        Ballast { disk, state: Mutex::default() }
    }

    /// Finds the pieces of earlier processes, once. Blocks.
    pub(super) fn load(&self) -> Result<()> {
        // A drive without a file system hides no quota, and never did.
        if self.state().pieces.is_some() || self.disk.file_system().is_none() {
            return Ok(());
        }
        let mut pieces = Vec::new();
        let mut leftovers = Vec::new();
        for file in self.disk.list(FOLDER)? {
            match file.name.parse::<u32>() {
                Ok(number) if file.bytes == PIECE_BYTES => pieces.push(number),
                Ok(_) => leftovers.push(file.name),
                Err(_) => {}
            }
        }
        {
            let mut state = self.state();
            // Another caller was first, and may be creating a piece that is still short.
            if state.pieces.is_some() {
                return Ok(());
            }
            let numbers = pieces.iter().copied().chain(leftovers.iter().filter_map(|name| name.parse().ok()));
            state.last_number = numbers.max().unwrap_or(0);
            state.has_folder = !pieces.is_empty();
            state.pieces = Some(pieces);
        }
        leftovers.iter().try_for_each(|name| discard(&*self.disk, &format!("{FOLDER}/{name}")))
    }

    /// Does no I/O.
    pub(super) fn bytes(&self) -> u64 {
        self.state().pieces.as_ref().map_or(0, |pieces| pieces.len() as u64 * PIECE_BYTES)
    }

    /// Adds a piece. False if there is no room for it. Blocks.
    pub(super) fn grow(&self) -> Result<bool> {
        self.load()?;
        let number = {
            let mut state = self.state();
            state.last_number = state.last_number.wrapping_add(1);
            state.last_number
        };
        let allocated = self.allocate(&piece_name(number), PIECE_BYTES);
        if allocated.is_ok() {
            self.state().pieces.get_or_insert_default().push(number);
        } else {
            let _ = discard(&*self.disk, &piece_name(number));
        }
        has_fitted(allocated)
    }

    /// Gives a piece back to the file system. False if none is left, or the drive does not let go of it. Blocks.
    pub(super) fn release(&self) -> bool {
        if self.load().is_err() {
            return false;
        }
        let Some(number) = self.state().pieces.as_mut().and_then(Vec::pop) else { return false };
        let is_released = discard(&*self.disk, &piece_name(number)).is_ok();
        if !is_released {
            self.state().pieces.get_or_insert_default().push(number);
        }
        is_released
    }

    /// Whether the drive has room for `bytes` more. For one caller at a time. Blocks.
    pub(super) fn fits(&self, bytes: u64) -> Result<bool> {
        let allocated = self.allocate(TRIAL_FILE, bytes);
        has_fitted(allocated.and(discard(&*self.disk, TRIAL_FILE)))
    }

    fn allocate(&self, name: &str, bytes: u64) -> Result<()> {
        if !self.state().has_folder {
            // No file must appear in a folder that was just emptied for a replacement.
            self.disk.verify()?;
            self.disk.create_folder(FOLDER)?;
            self.state().has_folder = true;
        }
        let opened = self.disk.open(name, Open::OrNew);
        if matches!(opened, Err(Error::NotFound { .. })) {
            // An operator has deleted the folder, and the pieces with it.
            let mut state = self.state();
            state.has_folder = false;
            state.pieces = Some(Vec::new());
        }
        opened?.allocate(bytes)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

fn piece_name(number: u32) -> String {
    format!("{FOLDER}/{number}")
}

/// Removes a file if it exists.
pub(super) fn discard(disk: &dyn Disk, name: &str) -> Result<()> {
    // Some file systems free a removed file only later, but a shortened one at once. If this fails, the removal must do.
    let _ = disk.open(name, Open::Existing).and_then(|file| file.set_len(0));
    match disk.remove(name) {
        Err(Error::NotFound { .. }) => Ok(()),
        outcome => outcome,
    }
}
