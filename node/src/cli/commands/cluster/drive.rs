//! `keepstone drive replace`: writes a replacement request into an empty folder, and reports progress. The node does the rest. So the
//! command needs no port, and works whether the node runs now or starts later.

use crate::cli::files;
use crate::cli::flags::duration;
use crate::cli::startup::data_folder;
use crate::cli::startup::node_folders::{NodeFolders, resolved};
use crate::cli::waiting::RequestWatch;
use clap::Subcommand;
use control::Membership;
use drive::Inspection;
use node_local::drives::REPLICAS_CREATED_FILE;
use node_local::drives::replacement::{LEFT, LOST, REFUSED, is_begun, print};
use node_local::notes::map_note::{MAP, MapNote};
use node_local::store_folders::layout::is_on_empty_disk;
use protocol::DriveId;
use runtime::time::{now, sleep};
use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often the folder is looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A node that has begun a replacement waits 10 s for the root group, and then formats the folder.
const BEGUN_WAIT: Duration = Duration::from_secs(15);
const CONTINUES: &str = "the drive is replaced, but the rebuild is not complete; it continues in the background";
const REMOVED: &str =
    "the new drive was removed from the cluster before its rebuild ended. `keepstone status` shows what is left to rebuild";
/// What [`awaits_use`] means for a command that has waited long enough.
pub(crate) const AWAITS_USE: &str = "the drive is formatted and in the map, but its node does not use it yet. If its file system is full, free space there; the node's log shows other causes";
/// Created by the file system; it does not count as content.
const LOST_AND_FOUND: &str = "lost+found";

#[derive(Subcommand)]
pub(crate) enum Drive {
    /// Replace a permanently lost drive with an empty folder, and wait until its data is rebuilt
    ///
    /// Swap the disk or empty the folder first. The node may be running or stopped. For `up` and `server` the folder is DIR/drive-N. The old
    /// drive counts as lost from then on, even if it comes back. To replace a machine, run this for each of its folders, then start the
    /// node. While it waits, the command warns if some data survives no further loss
    Replace {
        /// The folder, as listed in the node's configuration file
        #[arg(value_name = "FOLDER")]
        folder: PathBuf,
        /// The number of the lost drive. Needed if the node is missing more than one
        #[arg(long, value_name = "NUMBER")]
        drive: Option<u64>,
        /// Stop waiting after this time; a rebuild that has started continues
        #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = duration::or_seconds)]
        wait: Duration,
    },
}

/// The lines of the progress note that were printed last.
#[derive(Default)]
struct Progress {
    left: String,
    warning: String,
}

pub(crate) async fn run(command: Drive) -> Result<(), String> {
    match command {
        Drive::Replace { folder, drive, wait } => replace(folder, drive, wait).await,
    }
}

async fn replace(folder: PathBuf, drive: Option<u64>, wait: Duration) -> Result<(), String> {
    let device = request(&folder, drive.map(DriveId))?;
    let outcome = wait_for(&folder, device, wait).await;
    if outcome.is_err() {
        // A request that is left behind could take effect unexpectedly.
        let _ = fs::remove_file(folder.join(drive::REQUEST));
    }
    outcome
}

/// Checks the folder, and writes the request into it. Returns the folder's device.
pub(crate) fn request(folder: &Path, lost: Option<DriveId>) -> Result<u64, String> {
    if is_on_empty_disk(folder) {
        create_for_owner(folder).map_err(|error| told(folder, &error))?;
    }
    check(folder)?;
    let (found, path) = (fs::metadata(folder).map_err(|error| told(folder, &error))?, folder.join(drive::REQUEST));
    write_request(&path, &print(runtime::time::wall_ms(), lost), &found).map_err(|error| told(&path, &error))?;
    Ok(found.dev())
}

/// Creates `folder` for the owner of its parent, durably.
fn create_for_owner(folder: &Path) -> std::io::Result<()> {
    let parent = fs::File::open(folder.with_file_name("."))?;
    let owner = parent.metadata()?;
    fs::create_dir(folder)?;
    // Only root may, and only root needs to.
    let _ = lchown(folder, Some(owner.uid()), Some(owner.gid()));
    parent.sync_all()
}

/// Writes the request for the owner of its `folder`, in the place of any earlier one: the node cannot open a file of root.
fn write_request(path: &Path, text: &str, folder: &fs::Metadata) -> std::io::Result<()> {
    // If it cannot be removed, the creation fails.
    let _ = fs::remove_file(path);
    let mut file = fs::File::create_new(path)?;
    // Only root may, and only root needs to.
    let _ = fchown(&file, Some(folder.uid()), Some(folder.gid()));
    file.write_all(text.as_bytes())
}

/// The folders of the node that lists `folder`, if it has this machine's default node file, or is a `keepstone up`.
fn node_of(folder: &Path) -> Option<NodeFolders> {
    let file = files::named_by_environment().unwrap_or_else(|| files::STANDARD_NODE_FILE.into());
    let configured = files::read_node_config_to_watch(&file).ok().map(|config| config.folders());
    configured
        .into_iter()
        .chain(resolved(folder).parent().and_then(|data| data_folder::node_folders(data).ok()))
        .find(|folders| folders.find(folder).is_some())
}

/// The text of a file; `None` only if it does not exist.
pub(crate) fn read_note(path: &Path) -> Result<Option<String>, String> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{}. The state of the request is unknown: see `keepstone status`", told(path, &error))),
    }
}

/// What is left to rebuild on the new drive, which lies on `device`; `None` if the rebuild is complete.
fn left_to_rebuild(folder: &Path, device: u64) -> Result<Option<String>, String> {
    let left = read_note(&folder.join(LEFT))?;
    // Checked after the read: the note is also missing when the whole disk is.
    if !has_superblock(folder) || !fs::metadata(folder).is_ok_and(|found| found.dev() == device) {
        let folder = folder.display();
        return Err(format!("{folder} holds neither the request nor the new drive. Is its disk still mounted? See `keepstone status`"));
    }
    // No node updates the note of a removed drive, so the wait would never end.
    if left.as_ref().is_some_and(|left| !left.starts_with(LOST)) && is_removed(folder) {
        return Err(format!("{}: {REMOVED}", folder.display()));
    }
    Ok(left)
}

/// Whether the drive in `folder` has left the cluster. Its node notes that on the drive before it lets go of it.
fn is_removed(folder: &Path) -> bool {
    let inspection = runtime::disk::read_only::open_folder(folder).and_then(|disk| drive::inspect(&disk));
    let Ok(Inspection::Formatted(identity)) = inspection else { return false };
    let note = fs::read(folder.join(MAP.name())).ok().and_then(|content| MapNote::decode(&content));
    note.is_some_and(|note| note.map.drives.get(&identity.drive).is_some_and(|drive| drive.state == Membership::Removed))
}

pub(crate) fn has_superblock(folder: &Path) -> bool {
    folder.join("superblock-a").exists() || folder.join("superblock-b").exists()
}

/// Whether a node has formatted `folder`, but does not use it yet, as when its file system is full.
pub(crate) fn awaits_use(folder: &Path) -> bool {
    has_superblock(folder) && !folder.join(REPLICAS_CREATED_FILE).exists()
}

async fn wait_for(folder: &Path, device: u64, wait: Duration) -> Result<(), String> {
    let begun = now();
    let (mut silent, mut watch, mut progress) = (true, RequestWatch::new(folder, node_of(folder).as_ref()), Progress::default());
    while now().saturating_duration_since(begun) < wait {
        let answer = read_note(&folder.join(drive::REQUEST))?;
        if let Some(answer) = &answer
            && let Some(why) = answer.strip_prefix(REFUSED)
        {
            return Err(format!("{}: {}", folder.display(), why.trim()));
        }
        if answer.is_none() && !awaits_use(folder) {
            let left = left_to_rebuild(folder, device)?;
            if std::mem::take(&mut silent) {
                outln!("{}: the drive is replaced", folder.display());
            }
            let Some(left) = left else {
                outln!("the rebuild is complete");
                return Ok(());
            };
            if let Some(lost) = left.strip_prefix(LOST) {
                let _ = fs::remove_file(folder.join(LEFT));
                return Err(format!("the rebuild has ended, but there are {}", lost.trim()));
            }
            for line in progress.news(&left) {
                outln!("{line}");
            }
        } else if let Some(line) = watch.news() {
            outln!("{line}");
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(if silent { withdraw(folder).await } else { CONTINUES.to_owned() })
}

/// Removes the request, and says what has become of it. The node's mark is read after the removal, so none can follow unseen.
async fn withdraw(folder: &Path) -> String {
    let request = folder.join(drive::REQUEST);
    let text = fs::File::open(&request).and_then(|file| fs::remove_file(&request).and_then(|()| std::io::read_to_string(file)));
    let until = now() + if text.as_deref().is_ok_and(is_begun) { BEGUN_WAIT } else { Duration::ZERO };
    while !has_superblock(folder) && now() < until {
        sleep(POLL_INTERVAL).await;
    }
    let what = match &text {
        _ if awaits_use(folder) => AWAITS_USE,
        _ if has_superblock(folder) => return CONTINUES.to_owned(),
        Err(error) => return format!("{}. The state of the request is unknown: see `keepstone status`", told(&request, error)),
        Ok(text) if is_begun(text) => {
            "the request was withdrawn after the node had begun it. The old drive may count as lost already: see `keepstone status`, and repeat this command if the folder stays empty"
        }
        Ok(text) => text.strip_prefix(REFUSED).unwrap_or("no node accepted the replacement request, so it was withdrawn"),
    };
    format!("{}: {}", folder.display(), what.trim())
}

impl Progress {
    /// The lines to print for this text of the note: those that changed. The note is empty for a moment while the node rewrites it.
    fn news(&mut self, note: &str) -> Vec<String> {
        let mut news = Vec::new();
        for (line, (said, label)) in note.lines().zip([(&mut self.left, "left to rebuild"), (&mut self.warning, "WARNING")]) {
            if line != said.as_str() {
                // The note has plurals for every number.
                news.push(format!("{label}: {line}").replace(" 1 volumes", " 1 volume").replace(" 1 replicas", " 1 replica"));
                line.clone_into(said);
            }
        }
        news
    }
}

/// Checks that the folder is empty, and is not a mount point without its disk.
pub(crate) fn check(folder: &Path) -> Result<(), String> {
    let entries = fs::read_dir(folder).map_err(|error| told(folder, &error))?;
    for entry in entries {
        let name = entry.map_err(|error| told(folder, &error))?.file_name();
        let is_note = drive::NOTES.iter().any(|note| name == *note);
        if name != LOST_AND_FOUND && name != drive::REQUEST && name != "lock" && !is_note {
            let advice = match has_superblock(folder) {
                true => {
                    "it holds a Keepstone drive. Use an empty disk. Empty this one only if no store uses it: see `keepstone drive list`"
                }
                false => "use an empty disk, or move its contents away if they are no longer needed",
            };
            return Err(format!("{} is not empty (`{}`): {advice}", folder.display(), name.to_string_lossy()));
        }
    }
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    let Some(parent) = fs::canonicalize(folder).ok().and_then(|path| path.parent().map(Path::to_path_buf)) else { return Ok(()) };
    let siblings = fs::read_dir(&parent).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut drives = siblings.filter(|path| has_superblock(path)).peekable();
    let all_are_mounted = drives.peek().is_some() && drives.all(|path| device(&path) != device(&parent));
    if all_are_mounted && device(folder) == device(&parent) {
        return Err(format!(
            "{} has no file system of its own, unlike the drives beside it: mount the new disk there first",
            folder.display()
        ));
    }
    Ok(())
}

fn told(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::{Bootstrap, LiveMap};
    use protocol::{ClusterId, ClusterMap, DriveState, NodeId, Scheme};

    #[test]
    fn progress_and_its_warning_are_printed_when_they_change() {
        let mut progress = Progress::default();
        assert_eq!(progress.news("3 volumes\n"), ["left to rebuild: 3 volumes"]);
        assert_eq!(progress.news("3 volumes\nno spare\n"), ["WARNING: no spare"]);
        assert!(progress.news("").is_empty(), "a note that is being rewritten");
        assert_eq!(progress.news("2 volumes\nno spare\n"), ["left to rebuild: 2 volumes"]);
        assert_eq!(progress.news("1 volumes\nstill none\n"), ["left to rebuild: 1 volume", "WARNING: still none"]);
        assert!(progress.news("1 volumes\n").is_empty());
    }

    #[test]
    fn a_request_of_root_belongs_to_the_owner_of_its_folder() {
        let folder = tempfile::tempdir().unwrap();
        if std::os::unix::fs::chown(folder.path(), Some(65_534), None).is_err() {
            return errln!("SKIPPED TEST a_request_of_root_belongs_to_the_owner_of_its_folder: it needs root");
        }
        let request = folder.path().join(drive::REQUEST);
        fs::write(&request, "an earlier one").unwrap();
        write_request(&request, "5\n", &fs::metadata(folder.path()).unwrap()).unwrap();
        assert_eq!((fs::metadata(&request).unwrap().uid(), fs::read_to_string(&request).unwrap().as_str()), (65_534, "5\n"));
    }

    #[test]
    fn a_rebuild_is_complete_only_if_the_drive_is_there_without_its_note() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let device = fs::metadata(folder).unwrap().dev();
        assert!(left_to_rebuild(&folder.join("vanished"), device).is_err());
        assert!(left_to_rebuild(folder, device).is_err(), "an empty mount point");
        fs::write(folder.join("superblock-a"), "").unwrap();
        assert_eq!(left_to_rebuild(folder, device), Ok(None));
        assert!(left_to_rebuild(folder, device + 1).is_err(), "a drive that was hidden under the mount");
        fs::write(folder.join(LEFT), "3 volumes").unwrap();
        assert_eq!(left_to_rebuild(folder, device), Ok(Some("3 volumes".to_owned())));
        fs::write(folder.join(LEFT), [0xff]).unwrap();
        assert!(left_to_rebuild(folder, device).is_err(), "an unreadable note");
    }

    #[test]
    fn the_wait_for_a_rebuild_ends_when_the_new_drive_is_removed() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let (cluster, id) = (ClusterId(5), DriveId(65_536));
        drive::format(&runtime::disk::open_folder(folder).unwrap(), cluster, id).unwrap();
        fs::write(folder.join(LEFT), "3 volumes").unwrap();
        let drives = [id, DriveId(65_537)].map(|id| protocol::Drive { id, state: DriveState::In, weight: 100, label: "d".into() });
        let address = ([127, 0, 0, 1], 1).into();
        let node = protocol::Node { id: NodeId(1), zone: "a".into(), rack: "r".into(), address, drives: drives.into() };
        let (map, scheme) = (ClusterMap { cluster, version: 1, nodes: vec![node] }, Scheme::Replicas { n: 1 });
        let founding = Bootstrap { map, partitions: Default::default(), scheme, best_effort: true, region: "r".into() };
        let mut note = MapNote { map: LiveMap::founded(&founding, &[], &[]), founding };
        let mut left_after_removing = |drive: DriveId| {
            note.map.drives.get_mut(&drive).unwrap().state = Membership::Removed;
            MAP.keep_blocking(&runtime::disk::open_folder(folder).unwrap(), &note).unwrap();
            left_to_rebuild(folder, fs::metadata(folder).unwrap().dev())
        };
        assert_eq!(left_after_removing(DriveId(65_537)), Ok(Some("3 volumes".to_owned())));
        assert!(left_after_removing(id).is_err_and(|error| error.contains(REMOVED)));
    }
}
