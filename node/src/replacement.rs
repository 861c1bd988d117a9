//! New drives in the place of lost ones, by an operator's word: an empty folder of this node in which the file `new-drive` stands.
//!
//! Always holds: nothing empty is formatted without that word, and no drive is replaced that serves. A new drive has an id of its own, so that the old one,
//! wherever it turns up, never passes for it. Each step may be cut off and done again.

use crate::drives::{DriveFolder, DriveTable, OpenFolder, mark_replicas_created};
use crate::founding_note;
use crate::report::{self, ReportAnswer};
use crate::text_notes::{REPLACES, read, replaced_by, write};
use drive::{Found, REQUEST};
use placement::{Bootstrap, NewDrive, current_map};
use protocol::{DriveId, DriveState, NodeId};
use runtime::disk::{self, Disk};
use runtime::rpc::Rpc;
use runtime::time::{now, sleep, timeout};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

/// How often the folders of drives that are missing are looked at.
const LOOK: Duration = Duration::from_secs(1);
/// The longest wait for the root group.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// On a new drive, while what was on the drive before it is not whole elsewhere: how much is left, for people.
pub const LEFT: &str = drive::NOTES[3];
/// How [`LEFT`] begins where all was done, and something is lost all the same.
pub const LOST: &str = "lost: ";
/// How an answer begins that stands in the place of a request.
pub const REFUSED: &str = "refused: ";
/// A request counts for so long.
const REQUEST_LASTS: Duration = Duration::from_secs(86_400);

/// An operator's word that a folder is to be a new drive, and in the place of which, if that was said.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Request {
    /// Of the folder, in the node's file.
    place: usize,
    replaces: Option<DriveId>,
}

/// Why a folder did not become a new drive.
enum ReplacementFailure {
    /// The root group does not answer, or heard of the former drive a moment ago.
    Passing(String),
    Refused(String),
}

/// What replaces drives in a node that runs.
pub(crate) struct DriveReplacer {
    pub node: NodeId,
    pub founding: Bootstrap,
    pub open: OpenFolder,
    pub drive_table: Arc<DriveTable>,
    pub placement: placement::Client,
    pub storage: Arc<storage::Server>,
    pub host: Arc<consensus::Host>,
    pub rpc: Rpc,
}

impl DriveReplacer {
    /// Take in new drives as they are asked for.
    pub async fn run(self) {
        loop {
            sleep(LOOK).await;
            self.say_what_is_left().await;
            let mut asked = Vec::new();
            for place in self.drive_table.empty_places() {
                let Ok(disk) = (self.open)(place) else { continue };
                if let Some(request) = request(place, &disk).await {
                    asked.push((disk, request));
                }
            }
            let taken = self.drive_table.drives();
            for (place, disk, new) in replace(self.node, &self.founding, &self.placement, &taken, asked).await {
                if let Err(error) = self.take_in(place, &disk, new).await {
                    tracing::error!(drive = disk.label(), error, "a new drive cannot be used yet: start this node again");
                }
            }
        }
    }

    /// Use a new drive from now on.
    async fn take_in(&self, place: usize, disk: &Arc<dyn Disk>, new: DriveId) -> Result<(), String> {
        let (opened, cluster) = (disk.clone(), self.founding.map.cluster);
        disk::run(disk, move || drive::mount(&opened, cluster, new)).await.map_err(|error| error.to_string())?;
        self.storage.add_drive(new, disk.clone()).await.map_err(|error| error.to_string())?;
        let without_replicas = self.host.add_drive(new, disk.clone()).await.map_err(|error| error.to_string());
        if without_replicas.is_ok() {
            let marked = disk.clone();
            disk::run(disk, move || mark_replicas_created(&marked)).await.map_err(|error| error.to_string())?;
        }
        self.drive_table.put(place, new, disk.clone(), without_replicas.is_err());
        runtime::probe!("node: a new drive took the place of a lost one");
        tracing::warn!(drive = disk.label(), id = %new, "a new drive took the place of a lost one");
        without_replicas
    }

    /// On each new drive, as long as something of the drives before it is not whole elsewhere.
    async fn say_what_is_left(&self) {
        for disk in self.drive_table.disks() {
            // One drive that hangs holds up no other.
            let _ = timeout(ANSWER_WAIT, self.say_what_is_left_of(&disk)).await;
        }
    }

    async fn say_what_is_left_of(&self, disk: &Arc<dyn Disk>) {
        let looked = disk.clone();
        let former = disk::run(disk, move || unfinished(&looked)).await;
        if former.is_empty() {
            return;
        }
        let until = now() + ANSWER_WAIT;
        let Ok(groups) = self.placement.groups(until).await else { return };
        let replicas = groups.iter().filter(|group| group.voters.iter().any(|voter| former.contains(&voter.drive))).count();
        let mut volumes = 0;
        for drive in former {
            let Ok(Some(left)) = self.placement.left_on(drive, until).await else { return };
            volumes += left;
        }
        let left = match (volumes, replicas) {
            (0, 0) => self.lost().await,
            _ => Some(format!("{volumes} volumes, {replicas} replicas\n")),
        };
        let written = disk.clone();
        let _ = disk::run(disk, move || match left {
            None => written.remove(LEFT),
            Some(left) => write(&written, LEFT, &left),
        })
        .await;
    }

    /// What nodes know to be lost now that nothing is left to be rebuilt, or that one of them still looks for it.
    async fn lost(&self) -> Option<String> {
        let nodes: Vec<NodeId> = self.founding.map.nodes.iter().map(|node| node.id).collect();
        let heard = report::ask(&self.rpc, &nodes, now() + ANSWER_WAIT).await;
        let reports = || {
            heard.values().filter_map(|heard| match heard {
                ReportAnswer::Said(report, _) => Some(report),
                ReportAnswer::Older | ReportAnswer::Silent(_) => None,
            })
        };
        if reports().any(|report| report.seeks_lost) {
            return Some("it is being found out which objects are lost\n".to_owned());
        }
        reports().any(|report| !report.lost.is_empty()).then(|| format!("{LOST}objects that cannot be read, see `keepstone status`\n"))
    }
}

/// Have the root group give new drives to folders for which that was `asked`, and format them. `taken` are the drives that the node has. What is refused
/// is said in the folder.
pub(crate) async fn replace(
    node: NodeId,
    founding: &Bootstrap,
    placement: &placement::Client,
    taken: &BTreeSet<DriveId>,
    asked: Vec<(Arc<dyn Disk>, Request)>,
) -> Vec<(usize, Arc<dyn Disk>, DriveId)> {
    let mut ready = Vec::new();
    if asked.is_empty() {
        return ready;
    }
    let Ok(known) = placement.new_drives(now() + ANSWER_WAIT).await else { return ready };
    let mut missing = missing(node, founding, &known, taken);
    // Where all that are missing are replaced it does not matter which folder gets which.
    let is_clear = asked.len() >= missing.len();
    for (disk, Request { place, replaces }) in asked {
        let found = match replaces {
            Some(drive) => missing.iter().position(|(missing, _)| *missing == drive),
            None if is_clear || missing.len() == 1 || runtime::planted("unclear-word-replaces-the-first-missing-drive") => {
                (!missing.is_empty()).then_some(0)
            }
            None => None,
        };
        let outcome = match found {
            Some(at) => {
                let (former, _) = missing.remove(at);
                make(&disk, founding, placement, former, &known).await
            }
            None => Err(ReplacementFailure::Refused(unclear(replaces, &missing))),
        };
        match outcome {
            Ok(new) => ready.push((place, disk, new)),
            // The word stands, and is taken again.
            Err(ReplacementFailure::Passing(why)) => tracing::debug!(drive = disk.label(), why, "a folder does not become a new drive yet"),
            Err(ReplacementFailure::Refused(why)) => {
                tracing::warn!(drive = disk.label(), why, "a folder does not become a new drive");
                let told = disk.clone();
                let _ = disk::run(&disk, move || write(&told, REQUEST, &format!("{REFUSED}{why}\n"))).await;
            }
        }
    }
    ready
}

/// A new drive in this folder, in the place of `former`.
async fn make(
    disk: &Arc<dyn Disk>,
    founding: &Bootstrap,
    placement: &placement::Client,
    former: DriveId,
    known: &[NewDrive],
) -> Result<DriveId, ReplacementFailure> {
    let new = placement.replace_drive(former, true, now() + ANSWER_WAIT).await.map_err(|error| match error {
        placement::Error::Refused(_) => ReplacementFailure::Refused(error.to_string()),
        error => ReplacementFailure::Passing(error.to_string()),
    })?;
    let mut replaces = vec![former];
    while let Some(earlier) = known.iter().find(|known| Some(&known.drive.id) == replaces.last()) {
        replaces.push(earlier.replaces);
    }
    let id = if runtime::planted("new-drive-takes-the-number-of-the-former") { former } else { new.drive.id };
    let (formatted, cluster, note) = (disk.clone(), founding.map.cluster, founding.clone());
    let made = disk::run(disk, move || {
        // The notes first: a drive that is formatted has them, whatever was cut off.
        let lines = replaces.iter().fold(String::new(), |lines, drive| format!("{lines}{drive}\n"));
        let noted = founding_note::keep(&formatted, &note)
            .and_then(|()| write(&formatted, REPLACES, &lines))
            .and_then(|()| write(&formatted, LEFT, "not counted yet\n"))
            .and_then(|()| formatted.sync_dir(""));
        noted.map_err(|error| error.to_string())?;
        drive::format(&formatted, cluster, id).map_err(|error| error.to_string())?;
        formatted.remove(REQUEST).map_err(|error| error.to_string())
    });
    made.await.map(|()| id).map_err(ReplacementFailure::Refused)
}

/// Drives that the node should have and has not, with their names.
fn missing(node: NodeId, founding: &Bootstrap, known: &[NewDrive], taken: &BTreeSet<DriveId>) -> Vec<(DriveId, String)> {
    let map = current_map(&founding.map, known);
    let drives = map.node(node).map_or(Vec::new(), |node| node.drives.clone());
    let missing = drives.into_iter().filter(|drive| drive.state == DriveState::In && !taken.contains(&drive.id));
    missing.map(|drive| (drive.id, drive.label)).collect()
}

fn unclear(said: Option<DriveId>, missing: &[(DriveId, String)]) -> String {
    if missing.is_empty() {
        return "this node has all of its drives: nothing is to be replaced".to_owned();
    }
    let mut text = match said {
        Some(drive) => format!("drive {drive} is not missing here. Missing are:"),
        None => "more than one drive is missing here. Say which one is gone for good, with --drive:".to_owned(),
    };
    for (drive, label) in missing {
        let _ = write!(text, " {drive} ({label})");
    }
    text
}

/// The request in a folder that holds nothing else.
async fn request(place: usize, disk: &Arc<dyn Disk>) -> Option<Request> {
    let looked = disk.clone();
    disk::run(disk, move || {
        let text = read(&looked, REQUEST)?;
        let is_empty = matches!(drive::inspect(&looked), Ok(Found::Empty));
        let (asked_ms, replaces) = parse(&text)?;
        // A word that was forgotten beneath a mounted disk must not count when that is missing one day.
        let is_old = runtime::time::wall_ms().abs_diff(asked_ms) > u64::try_from(REQUEST_LASTS.as_millis()).expect("less than a year");
        (is_empty && !is_old).then_some(Request { place, replaces })
    })
    .await
}

/// A request: when it was made, in milliseconds since 1970, and the drive that is gone for good, if that was said.
pub fn print(asked_ms: u64, replaces: Option<DriveId>) -> String {
    format!("{asked_ms}\n{}", replaces.map_or(String::new(), |drive| format!("{drive}\n")))
}

/// `None` where an answer stands.
fn parse(text: &str) -> Option<(u64, Option<DriveId>)> {
    let mut lines = text.lines();
    Some((lines.next()?.parse().ok()?, lines.next().and_then(|drive| drive.parse().ok()).map(DriveId)))
}

/// The drives that lie in these folders.
pub(crate) async fn formatted(slots: &[DriveFolder]) -> BTreeSet<DriveId> {
    let mut found = BTreeSet::new();
    for disk in slots.iter().flatten() {
        let looked = disk.clone();
        if let Ok(Found::Formatted(identity)) = disk::run(disk, move || drive::inspect(&looked)).await {
            found.insert(identity.drive);
        }
    }
    found
}

/// Requests in all of these folders.
pub(crate) async fn requests(slots: &[DriveFolder]) -> Vec<(Arc<dyn Disk>, Request)> {
    let mut found = Vec::new();
    for (place, disk) in slots.iter().enumerate() {
        if let Ok(disk) = disk {
            found.extend(request(place, disk).await.map(|request| (disk.clone(), request)));
        }
    }
    found
}

/// The drives before this one, if not all of them is whole elsewhere yet.
fn unfinished(disk: &Arc<dyn Disk>) -> Vec<DriveId> {
    if read(disk, LEFT).is_none_or(|left| left.starts_with(LOST)) {
        return Vec::new();
    }
    // Its word was taken; a crash may have left it here.
    let _ = disk.remove(REQUEST);
    replaced_by(disk)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_comes_back_and_an_answer_is_none() {
        assert_eq!(parse(&print(5, None)), Some((5, None)));
        assert_eq!(parse(&print(5, Some(DriveId(9)))), Some((5, Some(DriveId(9)))));
        assert_eq!(parse(&format!("{REFUSED}why")), None);
        assert_eq!(parse(""), None);
    }
}
