//! A planned cluster of equal zones, racks, nodes and drives, and the losses that a scheme survives on it.

use super::{PARTITION_BYTES, require};
use control::policy::durability::{Domain, ToleratedLosses};
use control::policy::stand_in::StandIns;
use control::{Bootstrap, durability};
use node_health::survival::{Survival, settled_map};
use node_health::tolerance::{Layout, Tolerance};
use protocol::limits::SLOTS_MAX;
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, Node, NodeId, Scheme};
use serde::Serialize;
use std::collections::BTreeMap;

/// What a node of six drives and two cores rebuilds with `rs(4,2)` and large objects: at most half the rate of
/// `cargo ci bench --only rebuild`. `docs/operating/sizing.md` and `docs/scale.md` have figures that follow from it.
const SMALL_NODE_BYTES_PER_S: u64 = 170 << 20;
const SMALL_NODE_DRIVES: u64 = 6;
/// A node's processors are taken to grow with its drives, up to so many drives.
const LARGE_NODE_DRIVES: u64 = 24;

/// The machines of a plan: up to a million nodes, and 16 EiB in all.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Hardware {
    pub zones: u64,
    /// Divides `nodes_per_zone`.
    pub racks_per_zone: u64,
    pub nodes_per_zone: u64,
    /// From 1 to 64.
    pub drives_per_node: u64,
    /// At least 1 GB.
    pub drive_bytes: u64,
}

impl Hardware {
    pub(super) fn check(&self) -> Result<(), String> {
        let nodes = self.zones.saturating_mul(self.nodes_per_zone);
        require((1..=1_000_000).contains(&nodes), "--zones times --nodes-per-zone must be from 1 to 1000000")?;
        let is_even = self.nodes_per_zone.checked_rem(self.racks_per_zone) == Some(0);
        require(is_even, "--racks-per-zone must divide --nodes-per-zone, because a plan has equal racks")?;
        require((1..=64).contains(&self.drives_per_node), "--drives-per-node must be from 1 to 64, the limit of a node")?;
        require(self.drive_bytes >= 1_000_000_000, "--drive-size must be at least 1GB; give a unit, as in 20TB")?;
        require(self.drive_bytes.checked_mul(self.drives()).is_some(), "--drive-size times all drives must be under 16EiB")
    }

    pub(super) fn nodes(&self) -> u64 {
        self.zones * self.nodes_per_zone
    }

    pub(super) fn drives(&self) -> u64 {
        self.nodes() * self.drives_per_node
    }

    /// The advised size of a partition. Each replica lies on one drive.
    pub(super) fn partition_bytes(&self) -> u64 {
        PARTITION_BYTES.min(self.drive_bytes / 4)
    }

    /// The share of a zone that remains without one node, or without one drive if it has a single node.
    pub(super) fn share_left_after_loss(&self) -> f64 {
        let members = [self.nodes_per_zone, self.drives_per_node, self.zones].into_iter().find(|count| *count > 1);
        members.map_or(1.0, |count| (count - 1) as f64 / count as f64)
    }

    /// The default of [`rebuild_bytes_per_s`](super::Assumptions::rebuild_bytes_per_s): from 170 to 680 MiB, by the drives of a node.
    pub fn usual_rebuild_bytes_per_s(&self) -> u64 {
        SMALL_NODE_BYTES_PER_S * self.drives_per_node.clamp(SMALL_NODE_DRIVES, LARGE_NODE_DRIVES) / SMALL_NODE_DRIVES
    }

    /// The nodes that share the rebuild of a drive. Repair keeps a volume even, so a slot may have to stay in its node, rack or zone if
    /// each of those has one.
    pub(super) fn rebuilding_nodes(&self, slots: u64) -> u64 {
        let domains = [self.nodes(), self.zones * self.racks_per_zone, self.zones].into_iter().find(|count| *count <= slots);
        (self.nodes() / domains.unwrap_or(1) - u64::from(self.drives_per_node == 1)).max(1)
    }

    /// A map of a few hundred nodes at most, on which every scheme survives what it does on the whole cluster. Once a kind has twice
    /// as many domains as a volume can have slots, each holds at most one, even after an outage. Further ones change nothing.
    pub(super) fn sample_map(&self) -> ClusterMap {
        let mut domains = 1;
        let mut sample = |count: u64, least: u64| {
            let kept = count.min((2 * SLOTS_MAX as u64).div_ceil(domains).max(least));
            domains *= kept;
            kept
        };
        // Racks of one node would not count as racks.
        let nodes_per_rack = self.nodes_per_zone / self.racks_per_zone;
        uniform_map([sample(self.zones, 1), sample(self.racks_per_zone, 1), sample(nodes_per_rack, 2), sample(self.drives_per_node, 1)])
    }
}

/// Each count is for one of the domains before it. Drives are numbered from 0, domain by domain.
pub(super) fn uniform_map([zones, racks, nodes, drives]: [u64; 4]) -> ClusterMap {
    let drive = |id| Drive { id: DriveId(id), state: DriveState::In, weight: 100, label: String::new() };
    let node = |index: u64| Node {
        id: NodeId(index + 1),
        zone: (index / nodes / racks).to_string(),
        rack: (index / nodes).to_string(),
        address: ([0, 0, 0, 0], 0).into(),
        drives: (index * drives..(index + 1) * drives).map(drive).collect(),
    };
    ClusterMap { cluster: ClusterId(0), version: 1, nodes: (0..zones * racks * nodes).map(node).collect() }
}

/// The losses that a new cluster survives.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct SurvivedLosses {
    pub shards_survive: ToleratedLosses,
    pub metadata_survives: ToleratedLosses,
    pub metadata_replicas: usize,
    /// The widest kind of domain of which any one may be lost, for shards and metadata together.
    pub reads_survive: Option<String>,
    pub writes_survive: Option<String>,
    /// The scheme of new objects while one domain of `writes_survive` is out.
    pub outage_scheme: Option<String>,
    /// `bootstrap` accepts the scheme only with `best_effort`.
    pub needs_best_effort: bool,
}

impl SurvivedLosses {
    /// What shards and metadata survive together.
    pub fn survival(&self) -> Survival {
        Survival::new(self.shards_survive, self.metadata_survives, self.metadata_replicas == 2)
    }

    /// `None` if the scheme does not fit. `map` comes from [`uniform_map`].
    pub(super) fn of(map: &ClusterMap, scheme: Scheme) -> Option<SurvivedLosses> {
        let found = Some(durability(map, scheme)).filter(|found| found.fits)?;
        let region = node_local::config::default_region();
        let cluster = Bootstrap { map: map.clone(), partitions: [GroupId(1)].into(), scheme, best_effort: false, region };
        let Tolerance { reads, writes } = Tolerance::at_bootstrap(&cluster, StandIns::Any);
        let layout = Layout::new(map.clone(), scheme, Some(StandIns::Any), BTreeMap::new());
        let without_one = |kind: Domain| layout.scheme_without(node_health::tolerance::domains(map, kind).values().next()?).ok();
        let settled = settled_map(&cluster);
        Some(SurvivedLosses {
            shards_survive: found.losses,
            metadata_survives: settled.metadata_losses(),
            metadata_replicas: settled.head.voters.into(),
            reads_survive: reads.map(|kind| kind.to_string()),
            writes_survive: writes.map(|kind| kind.to_string()),
            outage_scheme: writes.and_then(without_one).map(|scheme| scheme.to_string()),
            needs_best_effort: cluster.check().is_err(),
        })
    }
}
