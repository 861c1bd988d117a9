//! Where the founding drives of a one-machine store lie: all in its data folder, or one in each of several folders.
//!
//! Always holds: their number never changes. A store on several folders keeps its secret in each, so it survives the loss of the first.

use crate::cli::{Failure, files};
use node::plural::count;
use protocol::ClusterId;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The file with the store's id and secret.
pub const IDENTITY: &str = "cluster.toml";
/// Its copy, in each further folder.
pub const IDENTITY_COPY: &str = "cluster-copy.toml";
/// The file that lists the drives. Without it there are [`FOLDERS`] in the data folder.
pub const LIST: &str = "drives.toml";
const FOLDERS: u16 = 6;
/// Most drives of a new store.
pub const FOLDERS_MAX: u16 = 64;

/// What a command line asks for.
pub enum Layout {
    /// All drives lie in the data folder. The number, if there is one, applies to a new store.
    Within(Option<u16>),
    /// One drive lies in the data folder, and one in each of these, which are absolute.
    Spread(Vec<PathBuf>),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DriveList {
    /// Relative to the data folder.
    drives: Vec<PathBuf>,
}

/// The founding drives of the store in `data`.
pub fn read(data: &Path) -> Result<Vec<PathBuf>, files::Error> {
    let path = data.join(LIST);
    let drives = if files::exists(&path) { files::read_toml::<DriveList>(&path)?.drives } else { Layout::Within(None).drives() };
    if !(1..=FOLDERS_MAX.into()).contains(&drives.len()) {
        return Err(files::Error::Content { path, reason: format!("it must list 1 to {FOLDERS_MAX} drives") });
    }
    Ok(drives.iter().map(|drive| data.join(drive)).collect())
}

/// Records the founding drives, which are relative to `data` or absolute.
pub fn write(data: &Path, drives: Vec<PathBuf>) -> Result<(), Failure> {
    Ok(files::write_durably(&data.join(LIST), &toml::to_string(&DriveList { drives })?, 0o644)?)
}

/// Whether `folder` belongs to a store, as its first folder or a further one.
pub fn has_identity(folder: &Path) -> bool {
    [IDENTITY, IDENTITY_COPY].iter().any(|name| files::exists(&folder.join(name)))
}

/// Whether a folder of this name is a founding drive.
pub fn is_drive(name: &str) -> bool {
    name.strip_prefix("drive-").is_some_and(|number| number.parse::<u16>().is_ok())
}

impl Layout {
    /// Records the drives of a new store, or compares them with those of an existing one.
    pub fn settle(&self, data: &Path) -> Result<(), Failure> {
        self.check_order(data)?;
        self.restore_identity(data)?;
        let (stored, wanted) = (read(data)?, Vec::from_iter(self.drives().iter().map(|drive| data.join(drive))));
        if files::exists(&data.join(IDENTITY)) {
            let founded = format!("the store in {} was founded on {}", data.display(), count(stored.len() as u64, "folder"));
            let advice = "To add one, start it as before and run `keepstone drive add`";
            match self {
                Layout::Spread(further) if further.is_empty() => return Ok(()),
                Layout::Within(None) => return Ok(()),
                _ if stored.len() != wanted.len() => return Err(format!("{founded}, not {}. {advice}", wanted.len()).into()),
                Layout::Within(Some(_)) => return Ok(()),
                Layout::Spread(_) => {}
            }
            // A folder may be mounted elsewhere now, but a drive must not be left behind by a slip.
            if let Some((old, _)) = stored.iter().zip(&wanted).find(|(old, new)| old != new && files::exists(old) && !files::exists(new)) {
                return Err(
                    format!("{founded}, and one of its drives is {}. Name the same folders, in the same order", old.display()).into()
                );
            }
        } else if let Some(cluster) = cluster_on(&stored).or_else(|| cluster_on(&wanted)) {
            // A new secret would hide the loss, and a backup would then copy it over the real one.
            return Err(format!(
                "{} is missing, but the drives hold the store with the id {cluster}. Nothing was changed. Put the file back: encrypted \
                 objects and identities need its secret. If it is lost, run `keepstone node adopt` with the store's folders",
                data.join(IDENTITY).display()
            )
            .into());
        }
        if stored != wanted {
            write(data, self.drives())?;
        }
        Ok(())
    }

    fn restore_identity(&self, data: &Path) -> Result<(), files::Error> {
        let mut copies = self.further().iter().map(|folder| folder.join(IDENTITY_COPY));
        if !files::exists(&data.join(IDENTITY))
            && let Some(found) = copies.find(|copy| files::exists(copy))
        {
            copy(&found, &data.join(IDENTITY))?;
            tracing::warn!("{} had no {IDENTITY}, and got it from {}. Is its disk mounted?", data.display(), found.display());
        }
        Ok(())
    }

    fn check_order(&self, data: &Path) -> Result<(), String> {
        let advice = "Name the store's folders in the order of its first start";
        if files::exists(&data.join(IDENTITY_COPY)) {
            return Err(format!("{} belongs to a store on several folders, and is not the first. {advice}", data.display()));
        }
        let is_first = |folder: &&PathBuf| {
            let path = folder.join(IDENTITY);
            // A store that exists must start beside a folder that hangs. A new one waits for the answer.
            match files::exists(&data.join(IDENTITY)) {
                true => runtime::disk::unless_blocked(files::LOOK_WAIT, move || files::exists(&path)) == Some(true),
                false => files::exists(&path),
            }
        };
        match self.further().iter().find(is_first) {
            Some(folder) => Err(format!("{} is the first folder of a store. {advice}", folder.display())),
            None => Ok(()),
        }
    }

    fn further(&self) -> &[PathBuf] {
        match self {
            Layout::Within(_) => &[],
            Layout::Spread(further) => further,
        }
    }

    /// Relative to the data folder.
    fn drives(&self) -> Vec<PathBuf> {
        let within = match self {
            Layout::Within(number) => number.unwrap_or(FOLDERS),
            Layout::Spread(_) => 1,
        };
        let folders = std::iter::repeat_n(Path::new(""), within.into()).chain(self.further().iter().map(PathBuf::as_path));
        folders.zip(1..).map(|(folder, number)| folder.join(format!("drive-{number}"))).collect()
    }
}

/// Copies an identity, and first the list beside it.
fn copy(from: &Path, to: &Path) -> Result<(), files::Error> {
    files::write_durably(&to.with_file_name(LIST), &files::read_bytes(&from.with_file_name(LIST))?, 0o644)?;
    files::write_secret(to, &files::read_secret_text(from)?)
}

/// The cluster that the first formatted one of these drives belongs to.
fn cluster_on(paths: &[PathBuf]) -> Option<ClusterId> {
    paths.iter().filter(|path| files::exists(path)).find_map(|path| match drive::inspect(&runtime::disk::open_folder(path).ok()?) {
        Ok(drive::Inspection::Formatted(identity)) => Some(identity.cluster),
        Ok(_) | Err(_) => None,
    })
}
