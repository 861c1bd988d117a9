//! The cluster that is measured. Five founders hold all metadata and no shards. The other nodes hold only shards, each in a rack of its own.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;

use control::Bootstrap;
use control::live_map::DRIVES_MAX;
use protocol::limits::large_slot_bytes;
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, Node, NodeId, Scheme};
use runtime::rpc::{Rpc, Secret, Settings};

use super::{Outcome, require};

pub(super) const VOTERS: u64 = 5;
pub(super) const ZONES: u64 = 3;
pub(super) const DRIVES: u16 = 12;
pub(super) const DRIVE_BYTES: u64 = 20_000_000_000_000;
pub(super) const SCHEME: Scheme = Scheme::ReedSolomon { k: 8, m: 4 };
pub(super) const FOUNDING_MARK: u128 = 1;
const VOTER_DRIVES: u16 = 3;
const PARTITIONS: u64 = 4;
const CLUSTER: ClusterId = ClusterId(1);
const FIRST_PORT: u16 = 20_000;
/// A listener, a connection to each voter and one back, and both ends of two connections of `status`.
const SOCKETS_A_NODE: u64 = 1 + VOTERS + 1 + 4;

#[derive(Clone)]
pub(crate) struct ClusterShape {
    /// Without the founders.
    pub nodes: u64,
    /// A loopback address that only this run uses.
    pub ip: Ipv4Addr,
    pub secret: String,
}

impl ClusterShape {
    pub(crate) fn new(nodes: u64) -> ClusterShape {
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let secret = format!("{:016x}{:016x}", runtime::entropy::u64(), runtime::entropy::u64());
        ClusterShape { nodes, ip: Ipv4Addr::new(127, high + 1, middle, low), secret }
    }

    /// Fails if the product or this machine cannot run so many nodes, and one more.
    pub(crate) fn check_limits(&self) -> Outcome<()> {
        let drives = (self.nodes + 1) * u64::from(DRIVES) + VOTERS * u64::from(VOTER_DRIVES);
        require(drives <= DRIVES_MAX as u64, format!("the map holds {DRIVES_MAX} drives, not {drives}"))?;
        runtime::process::raise_open_files()?;
        let sockets = self.nodes * SOCKETS_A_NODE;
        let fits = runtime::process::open_files_max().is_none_or(|max| sockets < max as u64);
        require(fits, format!("the made-up nodes need {sockets} open files: raise `ulimit -Hn`"))
    }

    /// The volumes that fill the drives so far.
    pub(crate) fn volumes(&self, percent: u64) -> u64 {
        self.nodes * u64::from(DRIVES) * (DRIVE_BYTES / large_slot_bytes(DRIVE_BYTES)) * percent / 100 / SCHEME.total() as u64
    }

    pub(crate) fn made_up(&self) -> RangeInclusive<u64> {
        VOTERS + 1..=VOTERS + self.nodes
    }

    /// The node that joins at the end.
    pub(crate) fn newcomer(&self) -> Node {
        self.node(VOTERS + self.nodes + 1)
    }

    pub(crate) fn node(&self, number: u64) -> Node {
        let id = NodeId(number);
        let drive = |ordinal| Drive {
            id: DriveId::at_bootstrap(id, ordinal),
            state: DriveState::In,
            weight: 100,
            label: format!("/mnt/drive-{ordinal}"),
        };
        Node {
            id,
            zone: format!("zone-{}", number % ZONES),
            rack: format!("node-{number}"),
            address: SocketAddr::from((self.ip, FIRST_PORT + number as u16)),
            drives: (0..if number <= VOTERS { VOTER_DRIVES } else { DRIVES }).map(drive).collect(),
        }
    }

    pub(crate) fn founding(&self) -> Bootstrap {
        let map = ClusterMap { cluster: CLUSTER, version: 1, nodes: (1..=VOTERS).map(|number| self.node(number)).collect() };
        Bootstrap {
            map,
            partitions: (1..=PARTITIONS).map(GroupId).collect(),
            scheme: SCHEME,
            best_effort: true,
            region: "us-east-1".into(),
        }
    }

    pub(crate) fn secret(&self) -> Secret {
        Secret(self.secret.as_bytes().into())
    }

    /// The endpoint of a node. Only voters call made-up nodes.
    pub(crate) fn rpc(&self, node: &Node) -> Rpc {
        let last = if node.id.0 <= VOTERS { self.newcomer().id.0 } else { VOTERS };
        let peers = (1..=last).map(|number| (NodeId(number), self.node(number).address)).collect();
        let rpc = Rpc::new(Settings { node: node.id, cluster: CLUSTER, secret: self.secret(), listen: node.address, peers });
        rpc.set_mark(FOUNDING_MARK, true);
        rpc
    }

    pub(crate) fn groups(&self, rpc: &Rpc) -> consensus::Client {
        consensus::Client::new(rpc.clone(), node_local::raft_groups::groups(&self.founding()))
    }
}

/// A drive's uuid, as long in its encoding as a random one.
pub(super) fn uuid(drive: DriveId) -> u128 {
    !u128::from(drive.0)
}
