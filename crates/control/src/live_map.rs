//! The cluster's nodes and drives as they are now. The root group stores them from level 5 on. Before that they follow from the bootstrap.
//!
//! Always holds: every change raises the version, and no id is given out twice. The order of fields and variants is a disk format
//! (`docs/internals/formats/placement.md`).

mod classes;
mod edit;
mod promise;
mod voters;
mod waiting;

use crate::policy::durability::Domain;
use crate::rows::{Bootstrap, NewDrive};
use protocol::{ClassName, ClusterId, ClusterMap, Drive, DriveId, DriveState, Node, NodeId, Scheme};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

pub use classes::ClassDefinition;
pub(crate) use edit::MapLimits;
pub use edit::{DRIVES_MAX, DriveFacts, Invitation, MapEdit, NODES_MAX, Newcomer, check_name};
pub use promise::{code_instead_of_copies, survived_by, survives_word};
pub use voters::Resizing;

/// The first ordinal of a drive that is added or replaces another. Bootstrap drives count from 0.
pub const FIRST_ORDINAL: u16 = 1 << 15;
/// The weight of a drive of average size.
const WEIGHT: u32 = 100;

/// Nodes, drives, and what the cluster is to survive. Removed nodes and drives keep their rows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LiveMap {
    pub head: MapHead,
    pub nodes: BTreeMap<NodeId, MapNode>,
    pub drives: BTreeMap<DriveId, MapDrive>,
}

/// The rows of the map that changed after some revision of the root group, as they are now.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MapDelta {
    pub head: MapHead,
    /// `None` for a gateway that has left.
    pub nodes: Vec<(NodeId, Option<MapNode>)>,
    pub drives: Vec<MapDrive>,
}

/// What the map says about the whole cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MapHead {
    pub cluster: ClusterId,
    /// Rises with every change of a stored map, and with a recovery of the root group.
    pub version: u64,
    /// The founding mark: a random number that tells two bootstraps from the same files apart. `None` until the map is stored.
    pub mark: Option<u128>,
    /// The class STANDARD.
    pub class: StorageClass,
    /// How many voters each group is to have: 1, 2, 3 or 5. It falls only by an operator's edit.
    pub voters: u8,
    /// Optional moves wait. Repair, spreading and draining go on.
    pub balance_paused: bool,
    /// The version at which the failure domains or a class last changed.
    pub reshaped: u64,
    /// The last `reshaped` against which all volumes were checked. While it is lower, their `at_risk` flags may be wrong.
    pub walked: u64,
    /// The index from drives to volumes is complete.
    pub indexed: bool,
    /// The greatest node id that was given out.
    pub last_node: NodeId,
    /// The [media](ClassDefinition::media) of STANDARD.
    pub media: String,
    /// The other classes that have volumes of their own.
    pub classes: BTreeMap<ClassName, ClassDefinition>,
    /// The version at which a class last changed its scheme, or gained or lost volumes of its own.
    pub redefined: u64,
}

/// How new objects are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StorageClass {
    pub scheme: Scheme,
    /// The promise: data and metadata survive the loss of any one such domain. No edit of the map may break it.
    pub survives: Option<Domain>,
}

/// A node. One without drives is a gateway.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MapNode {
    pub id: NodeId,
    pub zone: String,
    pub rack: String,
    /// `HOST:PORT` of its RPC port. `None` for a founder that has not announced one: the cluster file applies.
    pub address: Option<String>,
    /// What it joined with; `None` for a founder.
    pub nonce: Option<u128>,
    /// The ordinal in the id of its next drive.
    pub next_ordinal: u16,
    /// The version at which its address changed, until it has fenced its volumes against a copy at the former address.
    pub unfenced: Option<u64>,
    /// It has left for good, and other nodes refuse it.
    pub removed: bool,
}

/// A drive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MapDrive {
    pub id: DriveId,
    pub node: NodeId,
    /// Identifies its folder; `None` until its node announces one.
    pub uuid: Option<u128>,
    /// Its folder, for messages.
    pub label: String,
    /// Its share of its file system; 0 until its node announces it.
    pub bytes: u64,
    /// A percentage that scales the weight which follows from its size.
    pub weight: u32,
    /// A label such as `hdd`; may be empty. Drives are balanced against those with the same label.
    pub media: String,
    pub holds: Holds,
    pub state: Membership,
    /// It was declared lost. Even if it is Removed, volumes may still name it, and it may hold last copies.
    pub lost: bool,
}

/// How far a drive has entered or left the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Membership {
    /// It takes nothing yet, because using it would make the cluster less safe.
    Waiting,
    In,
    /// It takes nothing, and what it holds moves away.
    Draining,
    /// It was emptied, replaced or given up, for good.
    Removed,
}

/// What a drive is used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Holds {
    #[default]
    Both,
    Shards,
    Metadata,
}

impl LiveMap {
    /// The map of a cluster that stores none yet: its bootstrap, with the drives that were replaced or lost since.
    pub fn founded(bootstrap: &Bootstrap, new: &[NewDrive], lost: &[DriveId]) -> LiveMap {
        let founders = &bootstrap.map.nodes;
        let node = |node: &Node| {
            let (id, zone, rack) = (node.id, node.zone.clone(), node.rack.clone());
            (id, MapNode { id, zone, rack, address: None, nonce: None, next_ordinal: FIRST_ORDINAL, unfenced: None, removed: false })
        };
        let replaced: BTreeSet<DriveId> = new.iter().map(|new| new.replaces).collect();
        let drive = |(node, drive): (NodeId, &Drive)| {
            let Drive { id, state, weight, label } = drive.clone();
            let state = match state {
                _ if replaced.contains(&id) => Membership::Removed,
                DriveState::In => Membership::In,
                DriveState::Out => Membership::Draining,
            };
            let lost = lost.contains(&id) || replaced.contains(&id);
            (id, MapDrive { id, node, uuid: None, label, bytes: 0, weight, media: String::new(), holds: Holds::Both, state, lost })
        };
        let first = founders.iter().flat_map(|node| node.drives.iter().map(|drive| (node.id, drive)));
        let taking = first.clone().filter(|(_, drive)| drive.state == DriveState::In).count();
        let head = MapHead {
            cluster: bootstrap.map.cluster,
            version: bootstrap.map.version + new.len() as u64,
            mark: None,
            class: StorageClass { scheme: bootstrap.scheme, survives: None },
            voters: promise::VOTERS.into_iter().find(|voters| usize::from(*voters) <= taking).unwrap_or(1),
            balance_paused: false,
            reshaped: 0,
            walked: 0,
            indexed: false,
            last_node: founders.iter().map(|node| node.id).max().unwrap_or(NodeId(0)),
            media: String::new(),
            classes: BTreeMap::new(),
            redefined: 0,
        };
        let drives = first.chain(new.iter().map(|new| (new.node, &new.drive))).map(drive).collect();
        let mut map = LiveMap { head, nodes: founders.iter().map(node).collect(), drives };
        map.head.class.survives = map.survives();
        map
    }

    /// The map after `delta`, which must start at a revision at which this was the map.
    pub fn updated(&self, delta: MapDelta) -> LiveMap {
        let mut map = LiveMap { head: delta.head, ..self.clone() };
        for (id, node) in delta.nodes {
            map.nodes.remove(&id);
            map.nodes.extend(node.map(|node| (id, node)));
        }
        map.drives.extend(delta.drives.into_iter().map(|drive| (drive.id, drive)));
        map
    }

    /// The map for placing slots: only drives that take them are In. A lost drive stays In until it is replaced or removed.
    ///
    /// Removed nodes and emptied drives are left out. An address that is unknown or a host name is `0.0.0.0:0`.
    pub fn for_shards(&self) -> ClusterMap {
        self.project(MapDrive::takes_shards)
    }

    /// As [`for_shards`](Self::for_shards), for placing the replicas of groups.
    pub fn for_replicas(&self) -> ClusterMap {
        self.project(MapDrive::takes_replicas)
    }

    /// As [`for_shards`](Self::for_shards), for watching over drives: all that are not Removed are In.
    pub fn in_service(&self) -> ClusterMap {
        self.project(|drive| drive.state != Membership::Removed)
    }

    fn project(&self, is_in: impl Fn(&MapDrive) -> bool) -> ClusterMap {
        let sizes = self.drives.values().filter(|drive| is_in(drive) && drive.bytes > 0).map(|drive| u128::from(drive.bytes));
        let mean = sizes.clone().sum::<u128>().checked_div(sizes.count() as u128);
        let mut drives: BTreeMap<NodeId, Vec<Drive>> = BTreeMap::new();
        for drive in self.drives.values().filter(|drive| drive.state != Membership::Removed || drive.lost) {
            let scaled = |mean| (u128::from(drive.weight) * u128::from(drive.bytes)).div_ceil(mean).try_into().unwrap_or(u32::MAX);
            let weight = mean.filter(|_| drive.bytes > 0).map_or(drive.weight, scaled);
            let state = if is_in(drive) { DriveState::In } else { DriveState::Out };
            drives.entry(drive.node).or_default().push(Drive { id: drive.id, state, weight, label: drive.label.clone() });
        }
        let node = |node: &MapNode| Node {
            id: node.id,
            zone: node.zone.clone(),
            rack: node.rack.clone(),
            address: node.address.as_ref().and_then(|address| address.parse().ok()).unwrap_or(SocketAddr::from(([0; 4], 0))),
            drives: drives.remove(&node.id).unwrap_or_default(),
        };
        ClusterMap { cluster: self.head.cluster, version: self.head.version, nodes: self.members().map(node).collect() }
    }

    /// The nodes that are not removed.
    pub fn members(&self) -> impl Iterator<Item = &MapNode> {
        self.nodes.values().filter(|node| !node.removed)
    }

    /// The drives of `node` that are not Removed.
    pub fn drives_of(&self, node: NodeId) -> impl Iterator<Item = &MapDrive> {
        self.drives.values().filter(move |drive| drive.node == node && drive.state != Membership::Removed)
    }

    /// The drive with this uuid, in whatever state.
    pub fn drive_by_uuid(&self, uuid: u128) -> Option<&MapDrive> {
        self.drives.values().find(|drive| drive.uuid == Some(uuid))
    }

    /// The node that joined with this nonce, also if it is removed.
    pub fn node_by_nonce(&self, nonce: u128) -> Option<&MapNode> {
        self.nodes.values().find(|node| node.nonce == Some(nonce))
    }

    /// Drives whose slots are to move away, and which still serve them.
    pub fn shedding_shards(&self) -> BTreeSet<DriveId> {
        self.ids(|drive| drive.is_in_use() && !drive.takes_shards())
    }

    /// Drives whose replicas are to move away, and which still serve them.
    pub fn shedding_replicas(&self) -> BTreeSet<DriveId> {
        self.ids(|drive| drive.is_in_use() && !drive.takes_replicas())
    }

    /// Drives that were declared lost.
    pub fn lost(&self) -> BTreeSet<DriveId> {
        self.ids(|drive| drive.lost)
    }

    /// The drives in one state.
    pub fn in_state(&self, state: Membership) -> BTreeSet<DriveId> {
        self.ids(|drive| drive.state == state)
    }

    fn ids(&self, is_wanted: impl Fn(&MapDrive) -> bool) -> BTreeSet<DriveId> {
        self.drives.values().filter(|drive| is_wanted(drive)).map(|drive| drive.id).collect()
    }
}

impl MapDrive {
    /// Whether it may be given slots, unless it is lost.
    pub fn takes_shards(&self) -> bool {
        self.state == Membership::In && self.holds != Holds::Metadata
    }

    /// Whether it may be given replicas, unless it is lost.
    pub fn takes_replicas(&self) -> bool {
        self.state == Membership::In && self.holds != Holds::Shards
    }

    fn is_in_use(&self) -> bool {
        !self.lost && matches!(self.state, Membership::In | Membership::Draining)
    }
}

impl fmt::Display for MapDrive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "drive {} ({} on node {})", self.id, self.label, self.node)
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Membership::Waiting => "waiting",
            Membership::In => "in",
            Membership::Draining => "draining",
            Membership::Removed => "removed",
        })
    }
}

impl fmt::Display for Holds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Holds::Both => "both",
            Holds::Shards => "shards",
            Holds::Metadata => "metadata",
        })
    }
}

impl std::str::FromStr for Holds {
    type Err = String;

    fn from_str(text: &str) -> Result<Holds, String> {
        let all = [Holds::Both, Holds::Shards, Holds::Metadata];
        all.into_iter().find(|holds| holds.to_string() == text).ok_or_else(|| "a drive holds `shards`, `metadata` or `both`".into())
    }
}
