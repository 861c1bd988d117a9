//! The note `map`: a node's copy of the live map, on each drive and in its state folder. By it the node finds its peers at a start, also
//! after all founders have left. It has the form of the note `founding`.

use control::{Bootstrap, LiveMap, MapDrive, MapEdit};
use drive::Identity;
use protocol::NodeId;
use runtime::disk::{self, Disk};
use runtime::note::{Note, Reading};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name of the file.
pub const NOTE: &str = "map";
/// The copy with the highest version counts.
pub const MAP: Note<MapNote> = Note::framed(NOTE, |one, other| std::cmp::max_by_key(one, other, |note| note.map.head.version));

/// The cluster as it was founded, and as a node last saw it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MapNote {
    pub founding: Bootstrap,
    pub map: LiveMap,
}

impl MapNote {
    /// `None` if these bytes of the file are damaged.
    pub fn decode(content: &[u8]) -> Option<MapNote> {
        MAP.decode(content).intact()
    }

    /// Writes the note durably, unless it is there already.
    pub async fn keep(&self, disk: &Arc<dyn Disk>) -> disk::Result<()> {
        if MAP.read(disk).await.intact().as_ref() == Some(self) {
            return Ok(());
        }
        MAP.keep(disk, self.clone()).await
    }

    /// The one with the highest version.
    pub fn newest(notes: impl IntoIterator<Item = MapNote>) -> Option<MapNote> {
        MAP.merge(notes.into_iter().map(Reading::Present)).intact()
    }

    /// Whether a node has joined. The founders' files then no longer describe the whole cluster.
    pub fn has_grown(&self) -> bool {
        self.map.nodes.values().any(|node| node.nonce.is_some())
    }

    /// Fails if the cluster has got nodes or drives: a second bootstrap would serve an empty store under the id and secret of the real one.
    pub fn permit_founding(&self) -> Result<(), String> {
        // After a drain all data may lie on added drives, while the first folders are rightly empty.
        let has_added_drives = self.map.head.reshaped > 0 && self.map.drives.keys().any(|drive| drive.is_replacement());
        if !self.has_grown() && !has_added_drives {
            return Ok(());
        }
        Err(format!(
            "nodes or drives were added to cluster {}, so it is not founded again. If this node's drives are missing, bring them back, or \
             mount them. If they are gone for good, run `keepstone drive replace FOLDER` for each emptied folder, and start the node",
            self.map.head.cluster
        ))
    }

    /// Whether one of these drives has a founding drive's id but another uuid: a second bootstrap made it.
    pub fn disowns(&self, drives: &[Identity]) -> bool {
        let known = |drive: &Identity| self.map.drives.get(&drive.drive)?.uuid;
        drives.iter().any(|drive| !drive.drive.is_replacement() && known(drive).is_some_and(|uuid| uuid != drive.uuid))
    }

    /// Whether the map lists `node` as removed. An unknown node is not.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.map.nodes.get(&node).is_some_and(|node| node.removed)
    }

    /// The edit that restores the rows of `node`, if `newer` lacks any. A recovered root group may, and so does one that a gateway left.
    pub fn readmission(&self, node: NodeId, newer: &LiveMap) -> Option<MapEdit> {
        let row = self.map.nodes.get(&node).filter(|row| !row.removed)?;
        let drives: Vec<MapDrive> = self.map.drives_of(node).filter(|drive| !newer.drives.contains_key(&drive.id)).cloned().collect();
        let is_needed = newer.nodes.get(&node).is_none_or(|known| !known.removed && !drives.is_empty());
        is_needed.then(|| MapEdit::Readmit { node: row.clone(), drives })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, Node, Scheme, wire};

    /// Of one node with one drive, in the folder `d`.
    fn note() -> MapNote {
        let drives = vec![Drive { id: DriveId(65_536), state: DriveState::In, weight: 100, label: "d".into() }];
        let node = Node { id: NodeId(1), zone: "a".into(), rack: "r".into(), address: ([127, 0, 0, 1], 1).into(), drives };
        let (map, scheme) = (ClusterMap { cluster: ClusterId(5), version: 1, nodes: vec![node] }, Scheme::Replicas { n: 1 });
        let founding = Bootstrap { map, partitions: Default::default(), scheme, best_effort: true, region: "r".into() };
        MapNote { map: LiveMap::founded(&founding, &[], &[]), founding }
    }

    /// The bytes of each part are tested where it is stored alone.
    #[test]
    fn the_bytes_of_the_note_stay_as_documented() {
        let MapNote { founding, map } = note();
        let (head, node, drive) =
            (wire::encode(&map.head), wire::encode(&map.nodes[&NodeId(1)]), wire::encode(&map.drives[&DriveId(65_536)]));
        let parts = [&wire::encode(&founding)[..], &head[1..], &[1, 1], &node[1..], &[1, 0x80, 0x80, 4], &drive[1..]].concat();
        assert_eq!(wire::encode(&note()), parts);
    }

    #[test]
    fn a_single_node_with_an_added_drive_is_not_founded_again() {
        let (label, media, holds) = Default::default();
        let add = MapEdit::AddDrive { node: NodeId(1), uuid: 1, label, bytes: 1, media, holds, best_effort: false };
        assert_eq!(note().permit_founding(), Ok(()));
        assert!(MapNote { map: note().map.edited(&add).unwrap(), ..note() }.permit_founding().is_err());
    }
}
