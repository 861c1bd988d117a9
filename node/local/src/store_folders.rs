//! Finds the store of `up` or `server` in the folders of a command line.
//!
//! A *spread* store has one founding drive in each of several folders, and the store's files beside each drive. The folders may come in
//! any order, and any of them may be dead, read-only, hung or empty. The *home* is the folder whose state folder the node uses: that of
//! `drive-1`, or else the next one that works.
//!
//! Always holds:
//! - The search writes nothing, so a mount point without its disk stays empty.
//! - A store counts as new only if every folder could be read, and none has a drive or an identity.

mod added_drives;
pub mod address;
mod keeper;
pub mod layout;
mod survey;

pub use added_drives::AddedDrives;
pub use keeper::FolderKeeper;
pub use survey::answering;

use crate::plural::count;
use crate::secrets::Secrets;
use layout::{IDENTITY, Layout};
use protocol::ClusterId;
use runtime::disk::unless_blocked;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use survey::FolderSurvey;

/// A folder that does not answer for this long counts as hung.
pub const FOLDER_WAIT: Duration = Duration::from_secs(5);

/// The id and the secret of a store.
pub type StoreIdentity = (ClusterId, Secrets);
/// Reads an identity file, by the program's rules for files with secrets. The error names the file, and never quotes it.
pub type ReadIdentity = fn(&Path) -> Result<StoreIdentity, String>;

/// The folders lead to no store that may start. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    File(String),
    #[error("{0}. It may hold a store, so no new one was founded. Check its disk, mount and owner")]
    Unreadable(String),
    #[error(
        "{path} is missing, but the drives hold {store}. Nothing was changed. Put the file back: encrypted objects and identities need \
         its secret. If it is lost, run `keepstone node adopt` with the store's folders"
    )]
    NoIdentity { path: PathBuf, store: String },
    #[error("{0} and {1} belong to different stores. Name only the folders of one")]
    TwoStores(PathBuf, PathBuf),
    #[error("{0} and {1} hold the same drive of the store: one is a copy, or a disk that was replaced. Name the store's present folders")]
    SameDrive(PathBuf, PathBuf),
    #[error(
        "the store in {folder} was founded on {}, not {named}. Name all of them, dead ones too. To add one, start it as before and run \
         `keepstone drive add`",
        count(*.founded as u64, "folder")
    )]
    Count { folder: PathBuf, founded: usize, named: usize },
    #[error("one of the store's drives is {0}, and its folder is not named. Name it; if its disk is dead, unmount that")]
    LeftOut(PathBuf),
}

/// Where the parts of a store lie.
pub struct StoreFolders {
    /// It has the state folder in use, and takes new files.
    pub home: PathBuf,
    /// The founding drives, by their numbers.
    pub drives: Vec<PathBuf>,
    /// An intact identity file. `None` if the store is new.
    pub identity_file: Option<PathBuf>,
    /// Whether every folder could be read.
    pub is_complete: bool,
    /// The folders that answered and belong to the store, by their numbers. Those without their drive come last.
    members: Vec<FolderSurvey>,
}

impl StoreFolders {
    /// Looks at `data` and the further folders of `layout`. Blocks: for a folder that hangs only briefly, if another one has the store.
    pub fn find(data: &Path, layout: &Layout, read: ReadIdentity) -> Result<StoreFolders, Error> {
        let named = Vec::from_iter(std::iter::once(data.to_owned()).chain(layout.further().iter().cloned()));
        let surveys = survey::of_all(&named, Some(read));
        if surveys.iter().all(|survey| survey.identity_file.is_none()) {
            return StoreFolders::of_new_store(data, layout, &surveys);
        }
        if named.len() > 1 {
            return StoreFolders::of_spread_store(surveys);
        }
        let drives = layout::read(data)?;
        let miscounted = |named| Error::Count { folder: data.to_owned(), founded: drives.len(), named };
        if let Layout::Within(Some(number)) = *layout
            && usize::from(number) != drives.len()
        {
            return Err(miscounted(number.into()));
        }
        if let Some(folders) = layout::spread_folders(&drives).filter(|folders| layout::is_among(data, folders)) {
            let listed = survey::of_all(&folders, Some(read));
            // Another store may be mounted at the listed paths by now.
            let chosen = elect(&listed)?;
            if surveys[0].is_foreign_to(chosen) {
                return Err(Error::TwoStores(data.to_owned(), chosen.path.clone()));
            }
            // A copy of the first folder lists the other folders of the original, and would take them over.
            let own = listed.iter().filter(|survey| !survey.is_foreign_to(chosen));
            let firsts = BTreeSet::from_iter(own.filter_map(|survey| survey.listed.as_ref()?.first()?.parent()));
            if let Some(original) = firsts.into_iter().find(|first| is_other_first_folder(first, &folders[0])) {
                return Err(Error::SameDrive(folders[0].clone(), original.to_owned()));
            }
            return StoreFolders::of_spread_store(listed);
        }
        if !surveys[0].has(IDENTITY) {
            return Err(miscounted(1));
        }
        Ok(StoreFolders { home: data.to_owned(), drives, identity_file: Some(data.join(IDENTITY)), is_complete: true, members: surveys })
    }

    fn of_new_store(data: &Path, layout: &Layout, surveys: &[FolderSurvey]) -> Result<StoreFolders, Error> {
        if let Some(fault) = surveys.iter().find_map(|survey| survey.fault.clone()) {
            return Err(Error::Unreadable(fault));
        }
        let found = surveys.iter().flat_map(|survey| survey.drives.iter().map(|position| layout::drive_in(&survey.path, *position)));
        // A new secret would hide the loss, and a backup would then copy it over the real one.
        if let Some(used) = found.chain(layout::read(data)?).find(|drive| layout::is_formatted(drive)) {
            let store = match runtime::disk::read_only::open_folder(&used).map(|disk| drive::inspect(&disk)) {
                Ok(Ok(drive::Inspection::Formatted(identity))) => format!("the store with the id {}", identity.cluster),
                _ => "a store".to_owned(),
            };
            return Err(Error::NoIdentity { path: data.join(IDENTITY), store });
        }
        Ok(StoreFolders { home: data.to_owned(), drives: layout.drives(data), identity_file: None, is_complete: true, members: Vec::new() })
    }

    fn of_spread_store(surveys: Vec<FolderSurvey>) -> Result<StoreFolders, Error> {
        let chosen = elect(&surveys)?.clone();
        let own = surveys.iter().filter(|survey| !survey.is_foreign_to(&chosen));
        let listed = std::iter::once(&chosen).chain(own).find_map(|survey| survey.listed.clone());
        let listed = listed.map_or_else(|| layout::read(&chosen.path), Ok)?;
        if listed.len() != surveys.len() {
            return Err(Error::Count { folder: chosen.path, founded: listed.len(), named: surveys.len() });
        }
        let mut members = sort(surveys, &chosen, &listed)?;
        let drives = Vec::from_iter(members.iter().enumerate().map(|(position, survey)| layout::drive_in(&survey.path, position)));
        // A folder may be mounted elsewhere now, but a drive must not be left behind by a slip.
        for (position, former) in listed.into_iter().enumerate() {
            let is_missed = former != drives[position] && !members[position].drives.contains(&position);
            let path = former.clone();
            if is_missed && unless_blocked(FOLDER_WAIT, move || layout::is_formatted(&path)) == Some(true) {
                return Err(Error::LeftOut(former));
            }
        }
        let is_complete = members.iter().all(|survey| survey.fault.is_none());
        members.retain(|survey| !survey.is_foreign_to(&chosen) && (survey.identity.is_some() || !survey.drives.is_empty()));
        let home = members.iter().find(|survey| survey.is_writable).unwrap_or(&chosen).path.clone();
        // Release 0.3.0 wrote an identity and new keys into a bare mount point.
        members.sort_by_key(|survey| survey.drives.is_empty());
        Ok(StoreFolders { home, drives, identity_file: chosen.identity_file, is_complete, members })
    }

    /// Whether each of several founding drives has a folder of its own.
    pub fn is_spread(&self) -> bool {
        layout::spread_folders(&self.drives).is_some_and(|folders| folders.contains(&self.home))
    }

    /// Whether the home only stands in for the folder of `drive-1`.
    pub fn has_stand_in_home(&self) -> bool {
        self.is_spread() && self.drives[0].parent() != Some(&self.home)
    }

    /// The folder with the newest intact file `name`, or else the first that has one, or else the home. Blocks.
    ///
    /// A disk that was away or read-only while keys were replaced still has the former ones, and such disks may be the majority.
    pub fn folder_with(&self, name: &str, is_intact: impl Fn(&Path) -> bool) -> &Path {
        let holders = Vec::from_iter(self.members.iter().filter(|survey| survey.has(name)));
        let intact = holders.iter().copied().filter(|survey| holders.len() > 1 && is_intact(&survey.path.join(name)));
        let chosen = survey::with_newest(intact, name).or(holders.first().copied());
        chosen.map_or(self.home.as_path(), |survey| survey.path.as_path())
    }

    /// The added drives that any folder knows of.
    pub fn added_drives(&self) -> AddedDrives {
        let added = AddedDrives::default();
        self.members.iter().for_each(|survey| added.extend(&survey.added));
        added
    }
}

/// The first of `folders` with the identity that [`StoreFolders::find`] chooses; `None` if it can choose none. Blocks as that does.
pub fn first_member(folders: &[PathBuf], read: ReadIdentity) -> Option<PathBuf> {
    let surveys = survey::of_all(folders, Some(read));
    let chosen = elect(&surveys).ok()?;
    surveys.iter().find(|survey| survey.identity == chosen.identity).map(|survey| survey.path.clone())
}

/// Whether `folder` holds `drive-1`, and is not `first` under any name. One that hangs does not count.
fn is_other_first_folder(folder: &Path, first: &Path) -> bool {
    if folder == first {
        return false;
    }
    let folder = folder.to_owned();
    let first = first.to_owned();
    let look =
        move || layout::is_formatted(&layout::drive_in(&folder, 0)) && address::mark_of(&folder).ok() != address::mark_of(&first).ok();
    unless_blocked(FOLDER_WAIT, look) == Some(true)
}

/// A folder with the identity that most folders have, so that one damaged file or one wrong disk decides nothing.
fn elect(surveys: &[FolderSurvey]) -> Result<&FolderSurvey, Error> {
    let votes = |survey: &FolderSurvey| {
        let voters = surveys.iter().filter(|other| other.identity == survey.identity);
        (voters.clone().filter(|voter| !voter.drives.is_empty()).count(), voters.count())
    };
    let mut candidates = surveys.iter().filter(|survey| survey.identity.is_some());
    // Between two secrets of one store, the node's check of the fingerprint has the last word.
    let Some(chosen) = candidates.clone().max_by_key(|survey| (votes(survey), survey.is_writable, survey.has(IDENTITY))) else {
        return Err(Error::File(Vec::from_iter(surveys.iter().filter_map(|survey| survey.fault.clone())).join("\n")));
    };
    match candidates.find(|other| other.is_foreign_to(chosen) && votes(other) == votes(chosen)) {
        Some(rival) => Err(Error::TwoStores(rival.path.clone(), chosen.path.clone())),
        None => Ok(chosen),
    }
}

/// Puts the folders in the order of their drives. `listed` has the drives' paths at an earlier start, one for each folder.
fn sort(surveys: Vec<FolderSurvey>, chosen: &FolderSurvey, listed: &[PathBuf]) -> Result<Vec<FolderSurvey>, Error> {
    let holds = |survey: &FolderSurvey, position: usize| !survey.is_foreign_to(chosen) && survey.drives.contains(&position);
    for position in 0..listed.len() {
        if let [one, other, ..] = Vec::from_iter(surveys.iter().filter(|survey| holds(survey, position)))[..] {
            return Err(Error::SameDrive(one.path.clone(), other.path.clone()));
        }
    }
    let mut claims = Vec::new();
    for (named, survey) in surveys.iter().enumerate() {
        for (position, former) in listed.iter().enumerate() {
            // The strongest evidence comes first.
            let evidence = [
                holds(survey, position),
                survey.drives.contains(&position),
                former.parent() == Some(&survey.path),
                survey.has(&layout::drive_name(position)),
                named == position,
            ];
            claims.push((std::cmp::Reverse(evidence), named, position));
        }
    }
    claims.sort_unstable();
    let mut unsorted = Vec::from_iter(surveys.into_iter().map(Some));
    let mut sorted = vec![None; listed.len()];
    for (_, named, position) in claims {
        if sorted[position].is_none() {
            sorted[position] = unsorted[named].take();
        }
    }
    Ok(sorted.into_iter().flatten().collect())
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
