//! Replaces lost drives. The operator requests this with the file `new-drive` in an empty drive folder.
//!
//! 1. A running node checks its folders without an open drive every second. A starting node with requests and no drive first
//!    fetches the bootstrap record from the other nodes, with up to 60 attempts.
//! 2. The node picks the drive to replace: the one named, the only one missing, or any if there are requests for all missing drives.
//! 3. The root group declares that drive lost and issues a new drive id.
//! 4. The node writes its notes, formats the folder, and uses the drive at once.
//! 5. The file `left-to-rebuild` shows the progress until everything is rebuilt. It warns while a volume or group has no spare left.
//!
//! Always holds: no folder is formatted without a request or while it holds data, and no working drive is replaced. The new drive has its
//! own id, so the old one can never be mistaken for it. Every step can be interrupted and repeated.
//!
//! A request is withdrawn by removing it. Before step 3 the node marks it, and then checks that it is still there. So a request that was
//! removed without the [mark](is_begun) has no effect. After step 3 the node goes on, with or without the request.

use crate::drives::addition::{self, AdditionRequest};
use crate::drives::intake::{DriveUsers, Intake, IntakeFailure};
use crate::drives::rebuild_end::RebuildEnd;
use crate::drives::spare_watch::SpareWatch;
use crate::drives::{DriveFolder, DriveTable, OpenFolder, times};
use crate::map_follower::MapFollower;
use crate::notes::founding_note;
use crate::notes::text_notes::{PROGRESS, REPLACES};
use crate::notes::waiting_note::{Causes, WaitingNote, unusable};
use crate::report;
use control::{Bootstrap, Membership, NewDrive};
use drive::{Inspection, REQUEST};
use protocol::{DriveId, NodeId};
use runtime::disk::{self, Disk, Open};
use runtime::note::{self, Note, Reading};
use runtime::rpc::Rpc;
use runtime::time::{now, poll_pause, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

pub use crate::drives::rebuild_end::LOST;

/// How often the folders of drives that are missing are looked at.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for the root group.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// A file on a new drive: how much is left to rebuild, as a line of text. A second line is a warning about missing spares. The file is
/// removed when the rebuild is complete.
pub const LEFT: &str = drive::NOTES[3];
/// The prefix of a refusal, which overwrites the request.
pub const REFUSED: &str = "refused: ";
/// Why an [`OpenFolder`] leaves a folder closed that nothing is wrong with.
pub const NO_REQUEST: &str = "it holds no request";
/// How the cause begins while a request waits for a quorum.
const NO_ROOT_GROUP: &str = "the root group does not answer";
/// Why a request waits in a process that stands aside. A clone has its original's requests, and would put its own disk into the map.
const MAY_BE_A_CLONE: &str =
    "no other node has reached this process at the node's address, so it may be a clone: check the address and the port";
/// A further line of a request, which the node adds before it gives up a drive.
const BEGUN: &str = "begun";
/// Any text counts: a crash while the mark is added may leave other bytes behind a request.
const REQUEST_TEXT: Note<String> = Note::text(REQUEST, |text| Some(text.to_owned()), String::clone, note::first);
/// A request expires after this time.
const REQUEST_LASTS: Duration = Duration::from_hours(24);

/// A replacement request. It may name the drive to replace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Request {
    /// The folder's position in the node file.
    pub place: usize,
    asked_ms: u64,
    replaces: Option<DriveId>,
    /// An earlier attempt may have put a successor of the named drive into the map.
    is_begun: bool,
}

impl Request {
    /// Whether the folder still holds this very request.
    async fn stands(self, disk: &Arc<dyn Disk>) -> bool {
        request(self.place, disk).await.is_some_and(|present| Request { is_begun: self.is_begun, ..present } == self)
    }

    /// The drive to replace, if one is named. An interrupted attempt leaves a successor without a disk, and that is missing now. No
    /// other request follows a succession: its number may be an old one, and the successor may hold data.
    fn named(&self, known: &[NewDrive]) -> Option<DriveId> {
        let named = self.replaces?;
        Some(NewDrive::successor(known, named).filter(|_| self.is_begun).map_or(named, |successor| successor.drive))
    }
}

/// Why a folder did not become a new drive.
enum ReplacementFailure {
    /// The root group does not answer, or heard of the former drive a moment ago.
    Passing(String),
    Refused(String),
}

/// The rebuilds onto this process's drives of which nothing is left, by the former drives.
type Rebuilds = BTreeMap<Vec<DriveId>, RebuildEnd>;

/// New drives that wait for space, each with its cause, by their folders' positions.
type FullDrives = BTreeMap<usize, (Intake, String)>;

/// Replaces and adds drives while the node runs.
pub struct DriveReplacer {
    pub node: NodeId,
    pub founding: Bootstrap,
    pub open: OpenFolder,
    pub drive_table: Arc<DriveTable>,
    pub control: control::Client,
    pub storage: Arc<storage::Server>,
    pub host: Arc<consensus::Host>,
    pub rpc: Rpc,
    pub follower: Arc<MapFollower>,
    pub spares: SpareWatch,
    pub repairer: Arc<repair::SlotRepairer>,
}

impl DriveReplacer {
    /// Replaces drives and reports on their rebuilds, until it is dropped.
    pub async fn run(self) {
        futures::future::join(self.serve_requests(), self.spares.run()).await;
    }

    /// Polls for replacement requests and carries them out.
    async fn serve_requests(&self) {
        let mut waiting = WaitingNote::default();
        let mut rebuilds = Rebuilds::default();
        let mut full = FullDrives::new();
        loop {
            poll_pause(POLL_INTERVAL).await;
            self.say_what_is_left(&mut rebuilds).await;
            let (mut asked, mut causes) = (Vec::new(), Causes::new());
            self.drive_table.extend_places(self.follower.folder_count.as_ref().map_or(0, |count| count()));
            for place in self.drive_table.empty_places() {
                if let Some((intake, _)) = full.remove(&place) {
                    self.resume(place, intake, &mut full).await;
                    continue;
                }
                let disk = match (self.open)(place) {
                    Ok(disk) => disk,
                    Err(refused) => {
                        causes.extend((refused.reason != NO_REQUEST).then(|| (place, unusable(&refused.reason))));
                        continue;
                    }
                };
                if let Some(request) = request(place, &disk).await {
                    asked.push((disk, request));
                } else if let Some(request) = addition::requested(&disk).await {
                    causes.extend(self.add(place, &disk, &request, &mut full).await.map(|why| (place, why)));
                } else {
                    causes.extend(unreadable_request(&disk).await.map(|why| (place, why)));
                }
            }
            causes.extend(full.iter().map(|(place, (_, why))| (*place, why.clone())));
            // A drive that waits for space is not missing, so no request may replace it.
            let mut taken = self.drive_table.drives();
            taken.extend(full.values().map(|(intake, _)| intake.id));
            let replaced = replace(self.node, &self.founding, &self.control, &taken, asked, &mut causes).await;
            if self.follower.note().is_some_and(|note| note.map.head.voters == 2) {
                let stopped = causes.values_mut().filter(|why| why.starts_with(NO_ROOT_GROUP));
                stopped.for_each(|why| why.push_str(". The metadata is on two drives: first run `keepstone drive failover`"));
            }
            waiting.tell(self.follower.state_folder.disk(), causes).await;
            for (place, disk, new) in replaced {
                if self.take_in(place, Intake::new(new, disk.clone()), &mut full).await {
                    runtime::probe!("node: a new drive took the place of a lost one");
                    tracing::warn!(drive = disk.label(), id = %new, "a new drive replaced a lost one; the rebuild begins");
                }
            }
        }
    }

    /// Returns the cause if the request must wait.
    async fn add(&self, place: usize, disk: &Arc<dyn Disk>, request: &AdditionRequest, full: &mut FullDrives) -> Option<String> {
        if self.rpc.stands_aside() {
            return Some(MAY_BE_A_CLONE.to_owned());
        }
        match addition::add(&self.follower, place, disk, request).await {
            Ok(intake) => {
                let id = intake.id;
                if self.take_in(place, intake, full).await {
                    tracing::info!(drive = disk.label(), %id, "a drive was added");
                }
            }
            Err(control::Error::Refused(why)) => {
                tracing::error!(drive = disk.label(), why, "the drive was not added");
                let _ = REQUEST_TEXT.keep(disk, format!("{REFUSED}{why}\n")).await;
            }
            Err(why) => return Some(why.to_string()),
        }
        None
    }

    /// Goes on with a drive that was full, unless it has left the map meanwhile.
    async fn resume(&self, place: usize, intake: Intake, full: &mut FullDrives) {
        let (id, disk) = (intake.id, intake.disk.clone());
        if self.follower.note().is_some_and(|note| note.map.drives.get(&id).is_some_and(|drive| drive.state == Membership::Removed)) {
            return disk.close(super::REMOVED);
        }
        // Emptying the folder frees space too. No file may then be written into it, or it would take no further request.
        let verified = disk.clone();
        if let Err(error) = disk::run(&disk, move || verified.verify()).await {
            tracing::error!(drive = disk.label(), %id, %error, "a new drive that waited for space is gone: run `keepstone drive replace`");
        } else if self.take_in(place, intake, full).await {
            tracing::info!(drive = disk.label(), %id, "a new drive has space again, and is in use");
        }
    }

    /// Returns whether the new drive is in use from now on. If it lacks space, it joins `full`.
    async fn take_in(&self, place: usize, mut intake: Intake, full: &mut FullDrives) -> bool {
        let cluster = self.founding.map.cluster;
        match intake.advance(place, DriveUsers { cluster, drive_table: &self.drive_table, storage: &self.storage, host: &self.host }).await
        {
            Ok(()) => return true,
            Err(IntakeFailure::Full(error)) if intake.disk.closed().is_none() => {
                full.insert(place, (intake, format!("{error}. The node uses the drive as soon as its file system has space")));
            }
            // A sync that finds no space closes the drive.
            Err(IntakeFailure::Full(error) | IntakeFailure::Lasting(error)) => {
                tracing::error!(drive = intake.disk.label(), error, "a new drive cannot be used yet: restart this node");
            }
        }
        false
    }

    /// Updates [`LEFT`] on each new drive whose rebuild is not complete.
    async fn say_what_is_left(&self, rebuilds: &mut Rebuilds) {
        for (id, disk) in self.drive_table.open_disks() {
            if times(&disk).is_hung() {
                continue;
            }
            // One drive that hangs holds up no other.
            let _ = timeout(ANSWER_WAIT, self.say_what_is_left_of(id, &disk, rebuilds)).await;
        }
    }

    async fn say_what_is_left_of(&self, id: DriveId, disk: &Arc<dyn Disk>, rebuilds: &mut Rebuilds) {
        let Ok(said) = PROGRESS.try_read(disk).await else { return };
        if said == Reading::Absent || matches!(&said, Reading::Present(left) if left.starts_with(LOST)) {
            return;
        }
        // The request was carried out; a crash may have left the file behind.
        let tidied = disk.clone();
        let _ = disk::run(disk, move || tidied.remove(REQUEST)).await;
        let Some(former) = self.former_drives(id, disk).await else { return };
        // Asked first, so that the count runs while the root leader still counts what is left.
        let warning = self.spares.warning().map_or(String::new(), |warning| format!("{warning}\n"));
        let until = now() + ANSWER_WAIT;
        let Ok(groups) = self.control.groups(until).await else { return };
        // After a failover the former drive has no voter, and the mirror is still to be restored.
        let lacks_its_mirror = |group: &control::Group| group.wanted == 2 && group.is_short();
        let is_left = |group: &&control::Group| lacks_its_mirror(group) || group.voters.iter().any(|voter| former.contains(&voter.drive));
        let replicas = groups.iter().filter(is_left).count();
        let mut volumes = 0;
        for drive in &former {
            let Ok(Some(left)) = self.control.left_on(*drive, until).await else { return };
            volumes += left;
        }
        let left = match (volumes, replicas) {
            (0, 0) => {
                let end = rebuilds.entry(former).or_insert_with(RebuildEnd::new);
                let nodes: Vec<NodeId> = self.rpc.known_peers().into_iter().chain([self.node]).collect();
                end.note(&report::ask(&self.rpc, &nodes, now() + ANSWER_WAIT).await, &self.repairer).await
            }
            _ => Some(format!("{volumes} volumes, {replicas} replicas\n{warning}")),
        };
        // Without the secret, this disk alone would give no encrypted object.
        let left = left.or_else(|| match self.drive_table.missing_secret_copies().remove(&id.0)? {
            Some(why) => Some(format!("{LOST}files of the store missing beside the new drive: {why}\n")),
            None => Some("the store's files\n".to_owned()),
        });
        let written = disk.clone();
        let _ = disk::run(disk, move || match left {
            None => PROGRESS.remove_blocking(&written),
            Some(left) if said.intact().as_ref() == Some(&left) => Ok(()),
            Some(left) => PROGRESS.keep_blocking(&written, &left),
        })
        .await;
    }

    /// The drives that this one replaces. The root group knows them too.
    async fn former_drives(&self, id: DriveId, disk: &Arc<dyn Disk>) -> Option<Vec<DriveId>> {
        if let Some(noted) = REPLACES.read(disk).await.intact() {
            return Some(noted);
        }
        let known = self.control.new_drives(now() + ANSWER_WAIT).await.ok()?;
        Some(with_predecessors(id, &known).split_off(1)).filter(|former| !former.is_empty())
    }
}

/// Gets a new drive id for each request in `asked`, and formats its folder. `taken` lists the drives that the node has. A refusal is
/// written into the folder. For a request that must wait, the cause is added to `causes`.
pub async fn replace(
    node: NodeId,
    founding: &Bootstrap,
    control: &control::Client,
    taken: &BTreeSet<DriveId>,
    asked: Vec<(Arc<dyn Disk>, Request)>,
    causes: &mut Causes,
) -> Vec<(usize, Arc<dyn Disk>, DriveId)> {
    let mut ready = Vec::new();
    if asked.is_empty() {
        return ready;
    }
    let known = futures::future::try_join(control.new_drives(now() + ANSWER_WAIT), control.live_map_now(now() + ANSWER_WAIT)).await;
    let (known, map) = match known {
        Ok(known) => known,
        Err(why) => {
            causes.extend(asked.iter().map(|(_, request)| (request.place, format!("{NO_ROOT_GROUP} ({why})"))));
            return ready;
        }
    };
    if control.stands_aside() {
        causes.extend(asked.iter().map(|(_, request)| (request.place, MAY_BE_A_CLONE.to_owned())));
        return ready;
    }
    // The root group may have taken long.
    let mut standing = Vec::new();
    for (disk, request) in asked {
        standing.extend(request.stands(&disk).await.then_some((disk, request)));
    }
    let mut missing: Vec<_> =
        map.drives_of(node).filter(|drive| !taken.contains(&drive.id)).map(|drive| (drive.id, drive.label.clone())).collect();
    // Where all that are missing are replaced, any folder can take any. But an added drive's role belongs to its folder.
    let is_clear = standing.len() >= missing.len();
    for (disk, request) in standing {
        let (place, replaces) = (request.place, request.named(&known));
        let found = match replaces {
            Some(drive) => missing.iter().position(|(missing, _)| *missing == drive),
            None if is_clear || missing.len() == 1 => {
                missing.iter().position(|(_, label)| label == disk.label()).or((!missing.is_empty()).then_some(0))
            }
            None => None,
        };
        let outcome = match found {
            Some(at) => {
                let (former, _) = missing.remove(at);
                match mark_begun(&disk, request).await {
                    Ok(true) => make(&disk, founding, control, former, &known).await,
                    Ok(false) | Err(disk::Error::NotFound { .. }) => continue,
                    Err(error) => Err(ReplacementFailure::Passing(unusable(&error.to_string()))),
                }
            }
            None => Err(ReplacementFailure::Refused(unclear(replaces, &missing))),
        };
        match outcome {
            Ok(new) => ready.push((place, disk, new)),
            // The request stays, and is tried again.
            Err(ReplacementFailure::Passing(why)) => _ = causes.insert(place, why),
            Err(ReplacementFailure::Refused(why)) => {
                tracing::warn!(drive = disk.label(), why, "drive replacement refused");
                let _ = REQUEST_TEXT.keep(&disk, format!("{REFUSED}{why}\n")).await;
            }
        }
    }
    ready
}

/// Adds [`BEGUN`] to a request, and returns whether it stands afterwards. Appends, so that a crash cannot destroy the request, and none
/// that was withdrawn comes back.
async fn mark_begun(disk: &Arc<dyn Disk>, request: Request) -> disk::Result<bool> {
    if !request.stands(disk).await {
        return Ok(false);
    }
    let marked = disk.clone();
    disk::run(disk, move || {
        let file = marked.open(REQUEST, Open::Existing)?;
        if !request.is_begun {
            file.write_at(file.len()?, format!("\n{BEGUN}\n").as_bytes())?;
        }
        file.sync()
    })
    .await?;
    Ok(request.stands(disk).await)
}

/// Whether a node has begun to carry out the request with this text. Removing it may then be too late.
pub fn is_begun(text: &str) -> bool {
    text.lines().any(|line| line == BEGUN)
}

/// Whether this text is a request that has not expired.
pub fn is_pending(text: &str) -> bool {
    parse(text).is_some_and(|(asked_ms, _)| Duration::from_millis(runtime::time::wall_ms().abs_diff(asked_ms)) <= REQUEST_LASTS)
}

/// A new drive in this folder, in the place of `former`.
async fn make(
    disk: &Arc<dyn Disk>,
    founding: &Bootstrap,
    control: &control::Client,
    former: DriveId,
    known: &[NewDrive],
) -> Result<DriveId, ReplacementFailure> {
    let new = control.replace_drive(former, true, now() + ANSWER_WAIT).await.map_err(|error| match error {
        control::Error::Refused(why) => ReplacementFailure::Refused(why),
        error => ReplacementFailure::Passing(error.to_string()),
    })?;
    runtime::probe::waypoint("new-drive-mapped").await;
    let (id, replaces) = (new.drive.id, with_predecessors(former, known));
    let (formatted, cluster, note) = (disk.clone(), founding.map.cluster, founding.clone());
    let made = disk::run(disk, move || {
        // Write the notes first, so that a formatted drive has them even after a crash.
        let noted = founding_note::keep(&formatted, &note)
            .and_then(|()| REPLACES.keep_blocking(&formatted, &replaces))
            .and_then(|()| PROGRESS.keep_blocking(&formatted, &"not counted yet\n".to_owned()));
        noted.map_err(|error| error.to_string())?;
        drive::format(&formatted, cluster, id).map_err(|error| error.to_string())?;
        runtime::probe::blocking_waypoint("new-drive-formatted");
        REQUEST_TEXT.remove_blocking(&formatted).map_err(|error| error.to_string())
    });
    made.await.map(|()| id).map_err(ReplacementFailure::Refused)
}

fn unclear(said: Option<DriveId>, missing: &[(DriveId, String)]) -> String {
    if missing.is_empty() {
        return "this node has all of its drives: nothing is to be replaced. `keepstone drive add` adds one".to_owned();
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
        let text = REQUEST_TEXT.read_blocking(&looked).intact()?;
        let is_empty = matches!(drive::inspect(&looked), Ok(Inspection::Empty));
        let (asked_ms, replaces) = parse(&text)?;
        // A forgotten request may lie hidden under a mounted disk. It must not take effect when that mount fails one day.
        (is_empty && is_pending(&text)).then_some(Request { place, asked_ms, replaces, is_begun: is_begun(&text) })
    })
    .await
}

/// Why the request in a folder cannot be opened, if there is one. A drive that has failed is reported elsewhere.
async fn unreadable_request(disk: &Arc<dyn Disk>) -> Option<String> {
    let looked = disk.clone();
    match disk::run(disk, move || looked.open(REQUEST, Open::Existing).err()).await? {
        error @ disk::Error::Io { .. } => Some(unusable(&error.to_string())),
        _ => None,
    }
}

/// The text of a request: its time in milliseconds since 1970, and optionally the drive to replace.
pub fn print(asked_ms: u64, replaces: Option<DriveId>) -> String {
    format!("{asked_ms}\n{}", replaces.map_or(String::new(), |drive| format!("{drive}\n")))
}

/// `None` if the text is not a request, for example a refusal.
fn parse(text: &str) -> Option<(u64, Option<DriveId>)> {
    let mut lines = text.lines();
    Some((lines.next()?.parse().ok()?, lines.next().and_then(|drive| drive.parse().ok()).map(DriveId)))
}

/// The drives that lie in these folders.
pub async fn formatted(slots: &[DriveFolder]) -> BTreeSet<DriveId> {
    let mut found = BTreeSet::new();
    for disk in slots.iter().flatten() {
        let looked = disk.clone();
        if let Ok(Inspection::Formatted(identity)) = disk::run(disk, move || drive::inspect(&looked)).await {
            found.insert(identity.drive);
        }
    }
    found
}

/// Requests in all of these folders.
pub async fn requests(slots: &[DriveFolder]) -> Vec<(Arc<dyn Disk>, Request)> {
    let mut found = Vec::new();
    for (place, disk) in slots.iter().enumerate() {
        if let Ok(disk) = disk {
            found.extend(request(place, disk).await.map(|request| (disk.clone(), request)));
        }
    }
    found
}

/// `drive`, then the one that it replaces, and so on.
fn with_predecessors(drive: DriveId, known: &[NewDrive]) -> Vec<DriveId> {
    std::iter::successors(Some(drive), |drive| known.iter().find(|new| new.drive.id == *drive).map(|new| new.replaces)).collect()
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
        assert_eq!(parse(&format!("{}\n{BEGUN}\n", print(5, Some(DriveId(9))))), Some((5, Some(DriveId(9)))));
    }
}
