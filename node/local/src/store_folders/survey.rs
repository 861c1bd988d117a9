//! [`FolderSurvey`]: what one folder of a store holds. Each folder is read on its own thread, because a call to a dying disk may never
//! return.

use super::added_drives::AddedDrives;
use super::layout::{self, LIST, STATE};
use super::{FOLDER_WAIT, ReadIdentity, StoreIdentity};
use runtime::disk::unless_blocked;
use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

#[derive(Clone, Default)]
pub(super) struct FolderSurvey {
    pub path: PathBuf,
    /// Why the folder or its identity cannot be read. A missing folder is an empty one.
    pub fault: Option<String>,
    pub identity_file: Option<PathBuf>,
    pub identity: Option<StoreIdentity>,
    /// The positions of the formatted drives in it.
    pub drives: BTreeSet<usize>,
    /// Its list of founding drives, if that is intact.
    pub listed: Option<Vec<PathBuf>>,
    pub added: Vec<PathBuf>,
    /// A full disk counts as writable.
    pub is_writable: bool,
    is_hung: bool,
    names: BTreeSet<String>,
}

impl FolderSurvey {
    /// Blocks. Without `read`, the identity file is only looked for.
    pub(super) fn of(path: &Path, read: Option<ReadIdentity>) -> FolderSurvey {
        let mut survey = FolderSurvey { path: path.to_owned(), ..FolderSurvey::default() };
        match read_names(path) {
            Ok(names) => survey.names = names,
            Err(error) if error.kind() == ErrorKind::NotFound => return survey,
            Err(error) => return FolderSurvey { fault: Some(format!("cannot read {}: {error}", path.display())), ..survey },
        }
        survey.identity_file = [layout::IDENTITY, layout::IDENTITY_COPY].iter().find(|name| survey.has(name)).map(|name| path.join(name));
        match read.zip(survey.identity_file.as_ref()).map(|(read, file)| read(file)).transpose() {
            Ok(identity) => survey.identity = identity,
            Err(why) => survey.fault = Some(why),
        }
        survey.listed = layout::read(path).ok().filter(|_| survey.has(LIST));
        survey.drives = survey.names.iter().filter_map(|name| layout::position_of(name)).collect();
        // The drives of `up` may be disks of their own, and one that hangs must not hold up their data folder.
        let has_several = survey.identity_file.is_some() && survey.drives.len() > 1;
        if has_several && survey.listed.as_deref().and_then(layout::spread_folders).is_none() && survey.has(layout::IDENTITY) {
            return FolderSurvey { is_writable: true, ..survey };
        }
        survey.drives.retain(|position| layout::is_formatted(&layout::drive_in(path, *position)));
        survey.added = AddedDrives::read(&path.join(STATE));
        let locked = std::iter::once(path.join(STATE)).chain(survey.drives.iter().map(|position| layout::drive_in(path, *position)));
        // Opening an existing file to write tells of a read-only or dead file system, and changes nothing.
        let mut attempts = locked.map(|folder| OpenOptions::new().write(true).open(folder.join("lock")).map_err(|error| error.kind()));
        survey.is_writable = attempts.find(|opened| !matches!(opened, Err(ErrorKind::NotFound))).is_none_or(|opened| opened.is_ok());
        survey
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Whether the two name different stores.
    pub(super) fn is_foreign_to(&self, other: &FolderSurvey) -> bool {
        self.identity.as_ref().zip(other.identity.as_ref()).is_some_and(|(own, its)| own.0 != its.0)
    }
}

/// Those of `folders` that do not hang, and at least one. Blocks: until all have answered, unless one of them has a store.
pub fn answering(folders: &[PathBuf]) -> Vec<PathBuf> {
    of_all(folders, None).into_iter().filter(|survey| !survey.is_hung).map(|survey| survey.path).collect()
}

pub(super) fn of_all(folders: &[PathBuf], read: Option<ReadIdentity>) -> Vec<FolderSurvey> {
    let answers = begin_each(folders.to_vec(), move |folder| FolderSurvey::of(&folder, read));
    wait_for(&answers);
    // A folder that is silent may be the only one with the store.
    while !answers.iter().filter_map(|answer| answer.get()).any(|survey| survey.identity_file.is_some() || survey.has(layout::BESIDE_MINIO))
    {
        let Some(silent) = answers.iter().position(|answer| answer.get().is_none()) else { break };
        tracing::warn!("waiting for {}, which does not answer. Check its disk", folders[silent].display());
        answers[silent].wait();
    }
    let hung = |path: &PathBuf| FolderSurvey {
        path: path.clone(),
        fault: Some(format!("{} does not answer", path.display())),
        is_hung: true,
        ..FolderSurvey::default()
    };
    answers.iter().zip(folders).map(|(answer, path)| answer.get().cloned().unwrap_or_else(|| hung(path))).collect()
}

/// The first of `holders` whose file `name` has the newest content. Folders without their drive come last. Blocks.
pub(super) fn with_newest<'a>(holders: impl Iterator<Item = &'a FolderSurvey>, name: &str) -> Option<&'a FolderSurvey> {
    let copies = Vec::from_iter(holders.filter_map(|survey| {
        let path = survey.path.join(name);
        Some((survey, fs::read(&path).ok()?, fs::metadata(&path).ok()?.modified().ok()?))
    }));
    let newest = copies.iter().min_by_key(|(survey, content, _)| {
        let times = copies.iter().filter(|(_, other, _)| other == content).map(|(_, _, modified)| *modified);
        // Keys are as old as their first copy. One that has rotted has the time of the others, and is outvoted.
        std::cmp::Reverse((!survey.drives.is_empty(), times.clone().min(), times.count()))
    });
    newest.map(|(survey, ..)| *survey)
}

/// Runs `work` for each input on a thread of its own, and returns at once.
pub(super) fn begin_each<I: Send + 'static, T: Send + Sync + 'static>(
    inputs: Vec<I>,
    work: impl Fn(I) -> T + Clone + Send + 'static,
) -> Arc<[OnceLock<T>]> {
    let answers: Arc<[OnceLock<T>]> = inputs.iter().map(|_| OnceLock::new()).collect();
    for (position, input) in inputs.into_iter().enumerate() {
        let answers = answers.clone();
        let work = work.clone();
        unless_blocked(Duration::ZERO, move || _ = answers[position].set(work(input)));
    }
    answers
}

/// Blocks until all answers are there, for at most [`FOLDER_WAIT`].
pub(super) fn wait_for<T: Send + Sync + 'static>(answers: &Arc<[OnceLock<T>]>) {
    let answers = answers.clone();
    unless_blocked(FOLDER_WAIT, move || answers.iter().for_each(|answer| _ = answer.wait()));
}

fn read_names(folder: &Path) -> io::Result<BTreeSet<String>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}
