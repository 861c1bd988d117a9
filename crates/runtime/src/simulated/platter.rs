//! The content of a simulated drive: files, their names, and the space that they take.
//!
//! Invariants:
//! - Durable names change only by a sync of their folder or by a power cut. A power cut keeps or drops each unsynced change separately.
//! - A file is kept while it is open, has a name, or could have one after a power cut.

mod space;

use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};

use super::content::{Content, Cut, PendingSync, SECTOR_BYTES, View};
use super::extents::{CopyOnWrite, Extents};
use super::fault::{Corruption, Fault, FaultMark};
use super::hazards::{self, Hazard};
use super::pages::PAGE_BYTES;
use crate::disk::{Entry, Open};

#[derive(Clone)]
pub(super) struct Platter {
    files: BTreeMap<u64, File>,
    last_file: u64,
    /// Names as the process sees them.
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    /// Changes of folders since their last sync, in order.
    changes: Vec<Change>,
    last_change: u64,
    /// The changes up to this one are of processes that have ended.
    last_inherited: u64,
    folders: BTreeSet<String>,
    capacity_pages: u64,
    used_pages: u64,
    /// Pages that may still be taken, if fewer than there are.
    pub free_max: Option<u64>,
    /// Pages that files may take in all. The reported space does not show it.
    pub quota_pages: Option<u64>,
    copy_on_write: Option<CopyOnWrite>,
    has_snapshots: bool,
    /// Pages that only snapshots hold.
    pinned_pages: u64,
}

#[derive(Clone, Default)]
struct File {
    content: Content,
    /// `None` on a drive that overwrites in place.
    extents: Option<Extents>,
    /// Writes so far, and how many of them are durable or lost. A new length or a hole is no write.
    writes: u64,
    settled_writes: u64,
    /// How often each mount has it open.
    handles: BTreeMap<u64, u64>,
}

impl File {
    fn is_dirty(&self) -> bool {
        self.settled_writes < self.writes
    }
}

#[derive(Clone)]
struct Change {
    number: u64,
    /// The folder whose sync makes it durable: of a rename, the one that it leads to.
    folder: String,
    file: u64,
    what: ChangeKind,
    /// The system wrote it by itself.
    written: bool,
}

#[derive(Clone)]
enum ChangeKind {
    Create(String),
    Remove(String),
    Rename { from: String, to: String },
}

impl Change {
    fn names(&self) -> impl Iterator<Item = &str> {
        let (one, other) = match &self.what {
            ChangeKind::Create(name) | ChangeKind::Remove(name) => (name, None),
            ChangeKind::Rename { from, to } => (from, Some(to)),
        };
        std::iter::once(one).chain(other).map(String::as_str)
    }
}

fn folder_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// Whether a file lies in `folder` or in a folder of it; "" is the whole drive.
pub(super) fn is_within(name: &str, folder: &str) -> bool {
    folder.is_empty() || name.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
}

impl Platter {
    pub(super) fn new(capacity: u64) -> Platter {
        Platter {
            files: BTreeMap::new(),
            last_file: 0,
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            changes: Vec::new(),
            last_change: 0,
            last_inherited: 0,
            folders: BTreeSet::from([String::new()]),
            capacity_pages: capacity / PAGE_BYTES,
            used_pages: 0,
            free_max: None,
            quota_pages: None,
            copy_on_write: None,
            has_snapshots: false,
            pinned_pages: 0,
        }
    }

    pub(super) fn open(&mut self, name: &str, how: Open, mount: u64) -> Result<u64, Fault> {
        if !self.folders.contains(folder_of(name)) || self.folders.contains(name) {
            return Err(Fault::NotFound);
        }
        let file = match (self.names.get(name), how) {
            (Some(_), Open::New) => return Err(Fault::Exists),
            (None, Open::Existing) => return Err(Fault::NotFound),
            (Some(file), _) => *file,
            (None, _) => {
                self.last_file += 1;
                let file = self.last_file;
                self.files.insert(file, File { extents: self.copy_on_write.map(Extents::new), ..File::default() });
                self.names.insert(name.to_string(), file);
                self.changed(folder_of(name).to_string(), file, ChangeKind::Create(name.to_string()));
                file
            }
        };
        *self.file(file).handles.entry(mount).or_default() += 1;
        Ok(file)
    }

    pub(super) fn close(&mut self, file: u64, mount: u64) {
        let handles = &mut self.file(file).handles;
        let open = handles.get_mut(&mount).expect("closed as often as opened");
        *open -= 1;
        if *open == 0 {
            handles.remove(&mount);
            self.forget_if_lost([file]);
        }
    }

    /// What a mount had open is closed: its process is no more.
    pub(super) fn close_all(&mut self, mount: u64) {
        self.last_inherited = self.last_change;
        let opened: Vec<u64> = self.files.iter_mut().filter_map(|(number, file)| file.handles.remove(&mount).map(|_| *number)).collect();
        self.forget_if_lost(opened);
    }

    /// Close all handles, because other processes use the drive from now on.
    pub(super) fn close_everything(&mut self) {
        let files: Vec<u64> = self.files.keys().copied().collect();
        for file in self.files.values_mut() {
            file.handles.clear();
        }
        self.forget_if_lost(files);
    }

    pub(super) fn list(&self, folder: &str, view: View) -> Vec<Entry> {
        let files = self.names_of(view).iter().filter(|(name, _)| folder_of(name) == folder);
        let entry = |name: &str, file| Entry { name: name.to_string(), bytes: self.length(file, view) };
        files.map(|(name, file)| entry(&name[name.rfind('/').map_or(0, |at| at + 1)..], *file)).collect()
    }

    /// All names and lengths, of all folders.
    pub(super) fn entries(&self) -> Vec<Entry> {
        self.names.iter().map(|(name, file)| Entry { name: name.clone(), bytes: self.length(*file, View::Truth) }).collect()
    }

    /// The files with a name or bytes that are not durable.
    pub(super) fn unsynced(&self) -> Vec<String> {
        let is_durable = |name: &String, file: &u64| self.durable_names.get(name) == Some(file) && !self.files[file].is_dirty();
        self.names.iter().filter(|(name, file)| !is_durable(name, file)).map(|(name, _)| name.clone()).collect()
    }

    fn names_of(&self, view: View) -> &BTreeMap<String, u64> {
        if view == View::Durable { &self.durable_names } else { &self.names }
    }

    /// The file that `name` shows.
    pub(super) fn find(&self, name: &str, view: View) -> Result<u64, Fault> {
        self.names_of(view).get(name).copied().ok_or(Fault::NotFound)
    }

    pub(super) fn create_folder(&mut self, folder: &str) -> Result<(), Fault> {
        if !self.folders.contains(folder_of(folder)) {
            return Err(Fault::NotFound);
        }
        if self.names.contains_key(folder) {
            return Err(Fault::Exists);
        }
        self.folders.insert(folder.to_string());
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> Result<(), Fault> {
        if !self.folders.contains(folder_of(to)) {
            return Err(Fault::NotFound);
        }
        let file = self.names.remove(from).ok_or(Fault::NotFound)?;
        if self.files[&file].is_dirty() {
            hazards::note(Hazard::RenamedUnsynced { to: to.to_string() });
        }
        self.names.insert(to.to_string(), file);
        self.changed(folder_of(to).to_string(), file, ChangeKind::Rename { from: from.to_string(), to: to.to_string() });
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> Result<(), Fault> {
        let file = self.names.remove(name).ok_or(Fault::NotFound)?;
        for change in self.changes.iter().filter(|change| change.number <= self.last_inherited && change.folder == folder_of(name)) {
            if let ChangeKind::Rename { to, .. } = &change.what {
                hazards::note(Hazard::RemovedAfterUnsyncedRename { removed: name.to_string(), renamed: to.clone() });
            }
        }
        self.changed(folder_of(name).to_string(), file, ChangeKind::Remove(name.to_string()));
        Ok(())
    }

    fn changed(&mut self, folder: String, file: u64, what: ChangeKind) {
        self.last_change += 1;
        self.changes.push(Change { number: self.last_change, folder, file, what, written: false });
    }

    /// Begin a sync of a folder: returns the last change that it covers.
    pub(super) fn begin_sync_dir(&self, folder: &str) -> Result<u64, Fault> {
        if self.folders.contains(folder) { Ok(self.last_change) } else { Err(Fault::NotFound) }
    }

    pub(super) fn end_sync_dir(&mut self, folder: &str, last: u64) {
        self.make_durable_if(|change| change.folder == folder && change.number <= last);
    }

    /// Make the changes that `wanted` names durable, and the earlier ones of the same files and names, without which they could
    /// not have happened: a file that was renamed away cannot be lost because another took its name.
    fn make_durable_if(&mut self, mut wanted: impl FnMut(&Change) -> bool) {
        let wanted: Vec<bool> = self.changes.iter().map(&mut wanted).collect();
        let (mut files, mut names) = (BTreeSet::new(), BTreeSet::new());
        let (mut durable, mut left) = (Vec::new(), Vec::new());
        for (change, wanted) in std::mem::take(&mut self.changes).into_iter().zip(wanted).rev() {
            let needed = files.contains(&change.file) || change.names().any(|name| names.contains(name));
            if wanted || needed {
                files.insert(change.file);
                names.extend(change.names().map(str::to_string));
                durable.push(change);
            } else {
                left.push(change);
            }
        }
        left.reverse();
        durable.reverse();
        self.changes = left;
        self.make_durable(durable);
    }

    fn make_durable(&mut self, changes: Vec<Change>) {
        let mut touched = Vec::new();
        for Change { file, what, .. } in changes {
            touched.push(file);
            match what {
                ChangeKind::Create(name) => touched.extend(self.durable_names.insert(name, file)),
                ChangeKind::Remove(name) => {
                    if self.durable_names.get(&name) == Some(&file) {
                        self.durable_names.remove(&name);
                    }
                }
                ChangeKind::Rename { from, to } => {
                    if self.durable_names.get(&from) == Some(&file) {
                        self.durable_names.remove(&from);
                    }
                    touched.extend(self.durable_names.insert(to, file));
                }
            }
        }
        self.forget_if_lost(touched);
    }

    pub(super) fn length(&self, file: u64, view: View) -> u64 {
        self.files[&file].content.length(view)
    }

    pub(super) fn read(&self, file: u64, offset: u64, target: &mut [u8], view: View) -> Result<(), Fault> {
        self.files[&file].content.read(offset, target, view)
    }

    /// Write `bytes`, or, if space runs out on the way, as many of them as there is room for.
    pub(super) fn write(&mut self, file: u64, offset: u64, bytes: &[u8]) -> Result<(), Fault> {
        self.write_as(file, offset, bytes, Content::write)
    }

    /// A write that is reported as done and never reaches the medium.
    pub(super) fn lose_write(&mut self, file: u64, offset: u64, bytes: &[u8]) -> Result<(), Fault> {
        self.write_as(file, offset, bytes, Content::lose_write)
    }

    /// A write that is reported as done and lands elsewhere in `folder`, if there is a place for it.
    pub(super) fn misdirect_write(
        &mut self,
        file: u64,
        offset: u64,
        bytes: &[u8],
        folder: &str,
        random: &mut ChaCha12Rng,
    ) -> Result<(), Fault> {
        let place = self.other_place(file, offset, bytes.len() as u64, folder, random);
        self.lose_write(file, offset, bytes)?;
        if let Some((victim, at)) = place {
            self.file(victim).content.overlay(at, bytes, Corruption::Overwritten);
        }
        Ok(())
    }

    /// A place of `bytes` bytes, in sectors, in a file of `folder`, that is not the one given.
    pub(super) fn other_place(&self, file: u64, offset: u64, bytes: u64, folder: &str, random: &mut ChaCha12Rng) -> Option<(u64, u64)> {
        let fits = |number: &u64| self.length(*number, View::Truth) >= bytes;
        let files: Vec<u64> =
            self.names.iter().filter(|(name, file)| is_within(name, folder) && fits(file)).map(|(_, file)| *file).collect();
        if files.is_empty() {
            return None;
        }
        // A drive whose only file is hardly longer than the write may have no other place.
        for _ in 0..16 {
            let place = files[random.random_range(0..files.len())];
            let sectors = (self.length(place, View::Truth) - bytes) / SECTOR_BYTES;
            let at = random.random_range(0..=sectors) * SECTOR_BYTES;
            if place != file || at + bytes <= offset || offset + bytes <= at {
                return Some((place, at));
            }
        }
        None
    }

    pub(super) fn set_length(&mut self, file: u64, length: u64) {
        self.recount(file, |content| content.set_length(length));
    }

    /// Zero the range; whole pages of it are given back.
    pub(super) fn punch(&mut self, file: u64, offset: u64, bytes: u64) {
        self.recount(file, |content| content.punch(offset, bytes));
    }

    /// Returns what the sync covers, and the writes so far.
    pub(super) fn begin_sync(&mut self, file: u64) -> (PendingSync, u64) {
        (self.file(file).content.begin_sync(), self.file(file).writes)
    }

    pub(super) fn end_sync(&mut self, file: u64, (syncing, writes): (PendingSync, u64)) -> Result<(), Fault> {
        // The file may have lost its name and its handles while the sync was under way.
        if !self.files.contains_key(&file) {
            return Ok(());
        }
        self.free_superseded(file);
        let file = self.file(file);
        file.settled_writes = file.settled_writes.max(writes);
        file.content.end_sync(syncing)
    }

    /// A sync that failed: the file holds from now on what of it reached the drive.
    pub(super) fn fail_sync(&mut self, file: u64, random: &mut ChaCha12Rng) {
        if self.files.contains_key(&file) {
            self.recount(file, |content| content.cut(Cut::draw(random), random));
            self.free_superseded(file);
        }
    }

    /// The system writes some of what was not synced by itself, in any order: see [`Content::write_back`].
    pub(super) fn write_back(&mut self, random: &mut ChaCha12Rng) {
        self.files.values_mut().filter(|file| !file.content.is_synced()).for_each(|file| file.content.write_back(random));
        // File systems log changes of folders one after another.
        if random.random() {
            self.changes.iter_mut().for_each(|change| change.written = true);
        }
    }

    /// As [`Platter::write_back`], of one file.
    pub(super) fn write_back_file(&mut self, file: u64, random: &mut ChaCha12Rng) {
        self.file(file).content.write_back(random);
    }

    /// Power is lost: of what was not synced there is now what `cut` says, or each file's own draw.
    pub(super) fn cut_power(&mut self, cut: Option<Cut>, random: &mut ChaCha12Rng) {
        let files: Vec<u64> = self.files.keys().copied().collect();
        for file in &files {
            let cut = cut.unwrap_or_else(|| Cut::draw(random));
            if !self.files[file].content.is_synced() {
                self.recount(*file, |content| content.cut(cut, random));
            }
            self.free_superseded(*file);
            self.file(*file).settled_writes = self.file(*file).writes;
            self.file(*file).handles.clear();
        }
        let cut = cut.unwrap_or_else(|| Cut::draw(random));
        self.make_durable_if(|change| change.written || cut.keeps(random));
        self.changes.clear();
        self.names = self.durable_names.clone();
        self.forget_if_lost(files);
    }

    /// Flip a bit in each of `bytes` bytes as they are shown.
    pub(super) fn rot(&mut self, name: &str, offset: u64, bytes: u64, random: &mut ChaCha12Rng) -> Result<(), Fault> {
        let file = self.find(name, View::Truth)?;
        self.file(file).content.rot(offset..offset.saturating_add(bytes), random);
        Ok(())
    }

    /// Make the sectors of the range unreadable.
    pub(super) fn damage(&mut self, name: &str, offset: u64, bytes: u64) -> Result<(), Fault> {
        let file = self.find(name, View::Truth)?;
        self.file(file).content.damage(offset..offset.saturating_add(bytes));
        Ok(())
    }

    pub(super) fn fault_marks(&self) -> Vec<FaultMark> {
        let mut marks = Vec::new();
        for (name, file) in &self.names {
            let wrongs = self.files[file].content.wrongs().into_iter();
            marks.extend(wrongs.map(|(bytes, wrong)| FaultMark { file: name.clone(), bytes, wrong }));
        }
        marks
    }

    fn file(&mut self, file: u64) -> &mut File {
        self.files.get_mut(&file).expect("files with a name or a handle are kept")
    }

    /// Drop those of `files` that are not open, have no name, and cannot get one back by a power cut.
    fn forget_if_lost(&mut self, files: impl IntoIterator<Item = u64>) {
        for number in files {
            let Some(file) = self.files.get(&number) else { continue };
            let named = |names: &BTreeMap<String, u64>| names.values().any(|named| *named == number);
            let kept = !file.handles.is_empty()
                || named(&self.names)
                || named(&self.durable_names)
                || self.changes.iter().any(|change| change.file == number);
            if !kept {
                self.forget(number);
            }
        }
    }
}
