//! `keepstone drive add`: writes a request into an empty folder, lists the folder for the node, and waits until the node has added it.

use crate::cli::commands::cluster::drive::{AWAITS_USE, awaits_use, read_note};
use crate::cli::commands::cluster::reshape::state_word;
use crate::cli::flags::duration;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::startup::node_folders::{NodeFolders, check_owner, name_apart, resolved};
use crate::cli::waiting::RequestWatch;
use crate::cli::{ANSWER_WAIT, Failure, files};
use control::{Holds, LiveMap, MapDrive};
use node_local::drives::addition::AdditionRequest;
use node_local::drives::replacement::REFUSED;
use protocol::{DriveId, NodeId};
use runtime::time::{now, since, sleep, wall_ms};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often the folder is looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Add an empty folder as a new drive of this machine's node. Data then moves to it automatically
///
/// Run it as the node's user, while the node runs. The node remembers the folder. The command can be interrupted and repeated
#[derive(clap::Args)]
pub(crate) struct Add {
    /// An empty folder on a disk of its own
    #[arg(value_name = "FOLDER")]
    folder: PathBuf,
    #[command(flatten)]
    drive: DriveFlags,
    /// Stop waiting for the node after this time; the request stays valid for a day
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::or_seconds)]
    wait: Duration,
    /// Check and say what would happen, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(clap::Args)]
pub(crate) struct DriveFlags {
    /// A label such as `hdd` or `ssd`. Drives are balanced against those with the same label
    #[arg(long, value_name = "LABEL", value_parser = crate::cli::flags::label::parse)]
    media: Option<String>,
    /// What the drive stores: `shards` (object data), `metadata` or `both`
    #[arg(long, value_name = "WHAT", default_value = "both")]
    holds: Holds,
    /// Use the drive at once, even if the loss of any one of several machines or zones would then lose data
    #[arg(long)]
    best_effort: bool,
}

#[derive(Serialize)]
struct AdditionAnswer {
    changed: bool,
    drive: AddedDrive,
    waiting: Option<String>,
}

#[derive(Serialize)]
struct AddedDrive {
    id: DriveId,
    node: NodeId,
    state: String,
    holds: String,
    media: String,
}

impl DriveFlags {
    /// A request under a new uuid, or under that of an `earlier` one, which may be in the map already.
    pub(crate) fn request(&self, earlier: Option<AdditionRequest>) -> AdditionRequest {
        let uuid = earlier.map_or_else(node_server::start::joining::new_nonce, |earlier| earlier.uuid);
        AdditionRequest {
            uuid,
            asked_ms: wall_ms(),
            media: self.media.clone().unwrap_or_default(),
            holds: self.holds,
            best_effort: self.best_effort,
        }
    }
}

impl Add {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (folders, operator) = (self.store.folders()?, self.store.connect()?);
        let known = folders.find(&self.folder);
        let folder = known.clone().map_or_else(|| name_apart(&self.folder, &folders.drives(), &[&folders.state]), Ok)?;
        let is_drive = known.is_some() && crate::cli::commands::cluster::drive::has_superblock(&folder);
        if !is_drive {
            crate::cli::commands::cluster::drive::check(&folder)?;
        }
        operator.control().seeded_map(now() + ANSWER_WAIT).await?;
        let map = operator.control().live_map_now(now() + ANSWER_WAIT).await?;
        if is_drive {
            let drive = map.drives_of(folders.node).find(|drive| resolved(drive.label.as_ref()) == resolved(&folder));
            let used = || format!("{} holds a drive already. If that was removed, empty the folder first", folder.display());
            let drive = drive.ok_or_else(used)?;
            if !self.dry_run && awaits_use(&folder) {
                self.wait_for(&folder, &folders).await?;
            }
            self.report(&map, drive, "was added before", false);
            return Ok(());
        }
        let path = folder.join(drive::REQUEST);
        let request = self.drive.request(files::read_line(&path).ok().and_then(|text| AdditionRequest::decode(&text)));
        // The node measures the size.
        let mut map = map.edited(&request.edit(folders.node, folder.display().to_string(), 0))?;
        if !files::exists(&folders.state) {
            let state = folders.state.display();
            return Err(format!(
                "the state folder {state} is missing: set `state` in the node's file to a writable folder, and restart it"
            )
            .into());
        }
        if let Some(warning) = folders.missing_mount(&folder) {
            errln!("keepstone: {warning}");
        }
        if !self.dry_run {
            files::write_synced(&path, &request.encode())?;
            check_owner(&path, &folders.state)?;
            if known.is_none() {
                folders.remember(&folder)?;
            }
            self.wait_for(&folder, &folders).await?;
            map = LiveMap::clone(&*operator.control().live_map_now(now() + ANSWER_WAIT).await?);
        }
        let drive = map.drive_by_uuid(request.uuid).ok_or("the request is gone, but no drive was added. Is the disk still mounted?")?;
        self.report(&map, drive, if self.dry_run { "would be added" } else { "was added" }, !self.dry_run);
        Ok(())
    }

    async fn wait_for(&self, folder: &Path, folders: &NodeFolders) -> Result<(), String> {
        let (begun, request, mut watch) = (now(), &folder.join(drive::REQUEST), RequestWatch::new(folder, Some(folders)));
        loop {
            match read_note(request)?.as_deref().map(|text| text.strip_prefix(REFUSED)) {
                Some(Some(why)) => return Err(why.trim().to_owned()),
                None if !awaits_use(folder) => return Ok(()),
                _ => {}
            }
            if let Some(line) = watch.news() {
                errln!("{line}");
            }
            if since(begun) >= self.wait {
                if awaits_use(folder) {
                    return Err(format!("{}: {AWAITS_USE}", folder.display()));
                }
                let (node, request) = (folders.node, request.display());
                return Err(format!(
                    "node {node} has not added the drive yet. The request stays valid for a day. To cancel, delete {request}"
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn report(&self, map: &LiveMap, drive: &MapDrive, what: &str, changed: bool) {
        let (state, holds, waiting) = (drive.state.to_string(), drive.holds.to_string(), map.waiting_advice());
        if self.json {
            let drive = AddedDrive { id: drive.id, node: drive.node, state, holds, media: drive.media.clone() };
            outln!("{}", json(&AdditionAnswer { changed, drive, waiting }));
        } else {
            outln!("{drive} {what} (state: {}, holds: {holds})", state_word(drive));
            waiting.into_iter().for_each(|advice| outln!("{advice}"));
        }
    }
}
