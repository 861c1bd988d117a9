//! What the tests of several modules start from.

use control::{Bootstrap, LiveMap};
use node_local::notes::map_note::MapNote;
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, Node, NodeId, Scheme};

/// Of one node with one drive, in the folder `d`.
pub(crate) fn note() -> MapNote {
    let drives = vec![Drive { id: DriveId(65_536), state: DriveState::In, weight: 100, label: "d".into() }];
    let node = Node { id: NodeId(1), zone: "a".into(), rack: "r".into(), address: ([127, 0, 0, 1], 1).into(), drives };
    let (map, scheme) = (ClusterMap { cluster: ClusterId(5), version: 1, nodes: vec![node] }, Scheme::Replicas { n: 1 });
    let founding = Bootstrap { map, partitions: Default::default(), scheme, best_effort: true, region: "r".into() };
    MapNote { map: LiveMap::founded(&founding, &[], &[]), founding }
}
