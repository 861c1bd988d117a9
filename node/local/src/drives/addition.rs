//! Adds drives to a running node. As for a [replacement](crate::drives::replacement), the request is the file `new-drive` in an empty folder.
//!
//! Always holds: a request's uuid gives the same drive id however often it is carried out. The request is durably gone before the drive
//! stores anything, so an id that has held data is never given to an empty folder.

use crate::drives::intake::Intake;
use crate::map_follower::MapFollower;
use crate::notes::founding_note;
use crate::notes::map_note::{MAP, MapNote};
use control::{Error, Holds, LiveMap, MapEdit, Membership};
use drive::{Inspection, REQUEST};
use protocol::DriveId;
use runtime::disk::{self, Disk};
use runtime::note::Note;
use runtime::time::{now, wall_ms};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

pub use crate::drives::intake::finish;

/// A damaged request is not carried out.
pub(crate) const REQUEST_NOTE: Note<String> = Note::plain(REQUEST);
/// A forgotten request may lie hidden under a mounted disk. It must not take effect when that mount fails one day.
const LASTS_MS: u64 = 86_400_000;
/// The longest wait for the root group.
const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// The wish that a folder become a further drive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AdditionRequest {
    /// Random. It identifies the folder in the map.
    pub uuid: u128,
    /// Milliseconds since 1970. The request expires a day later.
    pub asked_ms: u64,
    /// A label such as `hdd`; may be empty.
    pub media: String,
    pub holds: Holds,
    /// Use the drive even if the cluster would then depend on one more machine or zone.
    pub best_effort: bool,
}

impl AdditionRequest {
    /// The text of the file: JSON, which no release takes for a replacement request.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("plain data always encodes")
    }

    /// `None` for any other text.
    pub fn decode(text: &str) -> Option<AdditionRequest> {
        serde_json::from_str(text).ok()
    }

    /// The edit that adds the folder `label` with a capacity of `bytes`.
    pub fn edit(&self, node: protocol::NodeId, label: String, bytes: u64) -> MapEdit {
        let AdditionRequest { uuid, media, holds, best_effort, .. } = self.clone();
        MapEdit::AddDrive { node, uuid, label, bytes, media, holds, best_effort }
    }
}

/// Writes `request` durably into a folder that no running node lists yet. Blocks.
pub fn request(disk: &Arc<dyn Disk>, request: &AdditionRequest) -> disk::Result<()> {
    REQUEST_NOTE.keep_blocking(disk, &request.encode())
}

/// The unexpired request in a folder that holds nothing else.
pub async fn requested(disk: &Arc<dyn Disk>) -> Option<AdditionRequest> {
    let looked = disk.clone();
    disk::run(disk, move || {
        let request = AdditionRequest::decode(&REQUEST_NOTE.read_blocking(&looked).intact()?)?;
        (matches!(drive::inspect(&looked), Ok(Inspection::Empty)) && wall_ms().abs_diff(request.asked_ms) <= LASTS_MS).then_some(request)
    })
    .await
}

async fn is_formatted_as(disk: &Arc<dyn Disk>, id: DriveId) -> bool {
    let looked = disk.clone();
    matches!(disk::run(disk, move || drive::inspect(&looked)).await, Ok(Inspection::Formatted(identity)) if identity.drive == id)
}

/// Enters the folder at position `place` into the map, and formats it. After any error but `Refused` the request is tried again.
pub(crate) async fn add(follower: &MapFollower, place: usize, disk: &Arc<dyn Disk>, request: &AdditionRequest) -> Result<Intake, Error> {
    let (node, label, open) = (follower.rpc.node(), disk.label(), follower.drive_table.drives());
    let map = follower.control.live_map_now(now() + ANSWER_WAIT).await?;
    if !follower.adopt(&map).await {
        return Err(Error::Unavailable("this node is not in the map yet".to_owned()));
    }
    let founded_here = crate::drives::ids(node).nth(place);
    let is_here = |drive: &&control::MapDrive| drive.label == label || Some(drive.id) == founded_here;
    if let Some(missing) = map.drives_of(node).filter(is_here).find(|drive| !open.contains(&drive.id) && drive.uuid != Some(request.uuid)) {
        let advice = format!("Mount its disk. If it is gone for good, run `keepstone drive replace {label}`");
        return Err(Error::Refused(format!("{missing} should be in this folder. {advice}")));
    }
    let bytes = follower.share_of(disk).await.ok_or_else(|| Error::Unavailable("its file system does not answer".to_owned()))?;
    // The root group may have taken long.
    if requested(disk).await.as_ref() != Some(request) {
        return Err(Error::Unavailable("the request was withdrawn".to_owned()));
    }
    let map = follower.control.edit_map(None, request.edit(node, label.to_owned(), bytes), now() + ANSWER_WAIT).await?;
    let added = map.drive_by_uuid(request.uuid).filter(|drive| drive.state != Membership::Removed && label.starts_with(&drive.label));
    let added = added.filter(|drive| drive.node == node && !open.contains(&drive.id));
    let id = added.ok_or_else(|| Error::Refused("this request was used before: run `keepstone drive add` again".to_owned()))?.id;
    follower.adopt(&map).await;
    runtime::probe::waypoint("new-drive-mapped").await;
    let map_note = Arc::new(MapNote { founding: follower.founding.clone(), map: LiveMap::clone(&map) });
    let (formatted, note) = (disk.clone(), map_note.clone());
    let made = disk::run(disk, move || -> Result<(), drive::Error> {
        founding_note::keep(&formatted, &note.founding)?;
        drive::format(&formatted, note.map.head.cluster, id)?;
        MAP.keep_blocking(&formatted, &note)?;
        runtime::probe::blocking_waypoint("new-drive-formatted");
        Ok(finish(&formatted)?)
    });
    match made.await {
        Ok(()) => Ok(Intake::new(id, disk.clone())),
        // A refusal would overwrite the request, and leave a drive in the map that no folder holds.
        Err(error @ drive::Error::Disk(disk::Error::Full { .. })) if requested(disk).await.is_some() => {
            Err(Error::Unavailable(error.to_string()))
        }
        Err(drive::Error::Disk(disk::Error::Full { .. })) if is_formatted_as(disk, id).await => {
            Ok(Intake::before_note(id, disk.clone(), map_note))
        }
        Err(error) => {
            Err(Error::Refused(format!("{error}. It is in the map as drive {id}: empty it, and run `keepstone drive replace {label}`")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_request_stays_as_it_is() {
        let text = r#"{"uuid":18446744073709551616,"asked_ms":5,"media":"hdd","holds":"Shards","best_effort":false}"#;
        assert_eq!(AdditionRequest::decode(text).unwrap().encode(), text);
    }
}
