//! The cluster map, indexed so that choosing the target of a move need not look at every drive. Pure.

use crate::policy::allocator::mix;
use crate::policy::durability::Domain;
use crate::policy::scheme_choice::promise;
use protocol::{ClusterMap, DriveId, Node, Scheme, SlotPlace};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// [`MoveMap::excess`] for a single volume.
pub fn excess(map: &ClusterMap, scheme: Scheme, slots: &[SlotPlace]) -> usize {
    MoveMap::new(map.clone()).excess(scheme, slots)
}

/// Numbers for a node's zone, its rack and the node itself.
pub type DomainPath = [usize; 3];

pub struct MoveMap {
    map: ClusterMap,
    /// In a fixed random order, so that any stretch is a fair sample. A node's number is its position in `map`.
    shuffled: Vec<DomainPath>,
    paths: BTreeMap<DriveId, DomainPath>,
    /// A cache: each takes a pass over the map.
    promises: Mutex<BTreeMap<Scheme, Option<Domain>>>,
}

impl MoveMap {
    pub fn new(map: ClusterMap) -> MoveMap {
        let (mut numbers, mut shuffled, mut paths) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
        for (position, node) in map.nodes.iter().enumerate().filter(|(_, node)| !node.drives.is_empty()) {
            let [zone, rack] = [None, Some(&node.rack)].map(|rack| *numbers.entry((&node.zone, rack)).or_insert(position));
            shuffled.push([zone, rack, position]);
            paths.extend(node.drives.iter().map(|drive| (drive.id, [zone, rack, position])));
        }
        shuffled.sort_by_key(|path| mix(map.nodes[path[2]].id.0));
        MoveMap { map, shuffled, paths, promises: Mutex::default() }
    }

    /// The number of nodes that have drives.
    pub fn node_count(&self) -> usize {
        self.shuffled.len()
    }

    /// All nodes that have drives, from a place that `salt` picks.
    pub fn nodes(&self, salt: u64) -> impl Iterator<Item = (DomainPath, &Node)> {
        let (before, behind) = self.shuffled.split_at((mix(salt) % self.node_count().max(1) as u64) as usize);
        behind.iter().chain(before).map(|path| (*path, &self.map.nodes[path[2]]))
    }

    pub fn node_of(&self, drive: DriveId) -> Option<(DomainPath, &Node)> {
        self.paths.get(&drive).map(|path| (*path, &self.map.nodes[path[2]]))
    }

    /// The number of slots beyond the parity count, summed over failure domains. The domains are the widest whose loss the scheme survives
    /// on the whole map. Above zero the volume is [at risk](protocol::Volume::at_risk).
    pub fn excess(&self, scheme: Scheme, slots: &[SlotPlace]) -> usize {
        let mut promises = self.promises.lock().expect("nothing panics under this lock");
        let level = match promises.entry(scheme).or_insert_with(|| promise(&self.map, scheme)) {
            Some(Domain::Zone) => 0,
            Some(Domain::Rack) => 1,
            Some(Domain::Node) => 2,
            Some(Domain::Drive) | None => return 0,
        };
        let mut domains: Vec<usize> = slots.iter().filter_map(|slot| Some(self.paths.get(&slot.drive)?[level])).collect();
        domains.sort_unstable();
        domains.chunk_by(|a, b| a == b).map(|slots| slots.len().saturating_sub(scheme.parity())).sum()
    }
}
