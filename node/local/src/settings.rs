//! Validated settings. Values are checked against each other before anything starts.

use crate::config::{ClusterFile, MetricsAddress};
use crate::discovery::AddressBook;
use crate::drives::{OpenFolder, SecretKeeper};
use crate::secrets::Secrets;
use crate::state_folder::StateOpener;
use crate::stated_settings::StatedSettings;
use consensus::StateMachine;
use control::Bootstrap;
use control::settings::Behaviour;
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, Node, NodeId, Scheme};
use runtime::disk::Disk;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// How often lifecycle rules are applied. The rules count in days.
pub const LIFECYCLE_EVERY: Duration = Duration::from_hours(1);

/// The delay before the slots of an unavailable drive are rebuilt elsewhere. Most reboots take less.
pub const REBUILD_AFTER: Duration = Behaviour::REBUILD_AFTER;

/// Within this time every shard on a drive is read and verified.
pub const SCRUB_WITHIN: Duration = Duration::from_hours(14 * 24);

/// The default of [`Behaviour::collect_after`].
pub const COLLECT_AFTER: Duration = Behaviour::COLLECT_AFTER;

/// An orphan blob is deleted if it is still unreferenced this long after it was found. An upload that takes longer may be refused.
pub const AUDIT_AFTER: Duration = Duration::from_hours(24);

/// Whether the RPC port of a node listens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListenPolicy {
    /// Other nodes need the port. The node does not start without it.
    Always,
    /// Only the operator's commands need the port. The node runs without it if need be.
    IfPossible,
    Never,
}

/// What a node needs to start, apart from its drives.
#[derive(Clone)]
pub struct Settings {
    pub node: NodeId,
    pub secrets: Secrets,
    /// The content of the cluster file. It bootstraps a new cluster; later only its addresses are used.
    pub configured: Bootstrap,
    /// Invalid parts of the cluster file. They prevent a bootstrap; an existing cluster ignores them.
    pub faults: Vec<Error>,
    pub listens: ListenPolicy,
    pub gateway: gateway::Settings,
    pub metrics: MetricsAddress,
    /// Limits of the metadata replicas; the same on every node.
    pub consensus: consensus::Settings,
    /// How often lifecycle rules are applied: [`LIFECYCLE_EVERY`], except in tests.
    pub lifecycle_every: Duration,
    /// What its configuration says about the settings of the cluster. Those in force may differ.
    pub stated: StatedSettings,
    /// Within this time every shard on its drives is read and verified.
    pub scrub_within: Duration,
    /// An orphan blob is deleted if it is still unreferenced this long after it was found.
    pub audit_after: Duration,
    /// Reopens a drive folder, which may hold a replacement request by now.
    pub open_folder: OpenFolder,
    /// Makes the state machine of a group: [`machine`](crate::raft_groups::machine), except in upgrade tests.
    pub machine: fn(GroupId) -> Arc<dyn StateMachine>,
    /// The state folder, which is no drive. A node that has no drive yet needs it for the note `map`.
    pub state: Option<Arc<dyn Disk>>,
    /// They take precedence over the addresses in [`Settings::configured`].
    pub addresses: AddressBook,
    /// Where the RPC port listens. By default that [follows from the node's address](crate::discovery::default_listen).
    pub rpc_listen: Option<SocketAddr>,
    /// The zone that the node moves to, unless another node has joined.
    pub zone: Option<String>,
    /// How many folders [`Settings::open_folder`] can open by now. It is called every second, and never falls.
    pub folder_count: Option<Arc<dyn Fn() -> usize + Send + Sync>>,
    /// The file system of the drive with this label. Drives on the same one share its size. It may block.
    pub device_of: Option<fn(&str) -> Option<u64>>,
    /// A node with both drives of a mirror goes on from one of them by itself, and then serves reads. On by default.
    pub auto_failover: bool,
    /// Keeps the store secret beside the drives. By default no drive gets it.
    pub secret_keeper: Option<SecretKeeper>,
    /// Keeps the cluster from rising above this level, one of [`control::level::HOLD_LEVELS`]. By default the level rises by itself.
    /// A hold below the base level stops the start of a store that has not reached it.
    pub hold_level: Option<u32>,
    /// The store rises to the [base level](control::level::BASE_LEVEL) before it serves. Only tests that play an earlier release lack it.
    pub has_base_level: bool,
    /// Opens [the state folder](Settings::state) again after its disk was replaced. By default that takes a restart.
    pub state_opener: Option<StateOpener>,
    /// What the node's audit stream records, and for how long.
    pub audit: gateway::audit::AuditSettings,
}

impl Settings {
    /// The defaults, which suit a founder with IP addresses and fixed folders, and without a state folder.
    pub fn new(node: NodeId, secrets: Secrets, configured: Bootstrap, gateway: gateway::Settings, open_folder: OpenFolder) -> Settings {
        Settings {
            node,
            secrets,
            configured,
            faults: Vec::new(),
            listens: ListenPolicy::Always,
            gateway,
            metrics: MetricsAddress::default(),
            consensus: consensus::Settings::default(),
            lifecycle_every: LIFECYCLE_EVERY,
            stated: StatedSettings::default(),
            scrub_within: SCRUB_WITHIN,
            audit_after: AUDIT_AFTER,
            open_folder,
            machine: crate::raft_groups::machine,
            state: None,
            addresses: AddressBook::default(),
            rpc_listen: None,
            zone: None,
            folder_count: None,
            device_of: None,
            auto_failover: true,
            secret_keeper: None,
            hold_level: None,
            has_base_level: true,
            state_opener: None,
            audit: Default::default(),
        }
    }
}

/// Settings contradict each other or a limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("cluster id `{0}` is not 32 hex digits")]
    ClusterId(String),
    #[error("{0}")]
    Scheme(String),
    #[error("node {0} is listed twice")]
    NodeTwice(u64),
    #[error("nodes {0} and {1} have the same address")]
    AddressTwice(u64, u64),
    #[error("node {0}: id must be between 1 and 2^40, with 1 to 64 drives")]
    Node(u64),
    #[error("no nodes are listed")]
    NoNodes,
    #[error("partitions must be between 1 and 8192, not {0}")]
    Partitions(u16),
    #[error("the scheme {scheme} needs {needs} drives, the cluster has {has}")]
    TooFewDrives { scheme: Scheme, needs: usize, has: usize },
    #[error("{0}")]
    Unsound(String),
}

/// Parse a cluster id of 32 hex digits.
pub fn cluster_id(text: &str) -> Result<ClusterId, Error> {
    if text.len() != 32 {
        return Err(Error::ClusterId(text.to_string()));
    }
    u128::from_str_radix(text, 16).map(ClusterId).map_err(|_| Error::ClusterId(text.to_string()))
}

/// Validates a cluster file for the bootstrap of a new cluster.
pub fn bootstrap(file: &ClusterFile) -> Result<Bootstrap, Error> {
    let (bootstrap, faults) = configured(file)?;
    if let Some(fault) = faults.into_iter().next() {
        return Err(fault);
    }
    if file.partitions == 0 || usize::from(file.partitions) > control::partitions::PARTITIONS_MAX {
        return Err(Error::Partitions(file.partitions));
    }
    if let Some(node) = file.node.iter().find(|node| node.drives == 0 || node.drives > 64) {
        return Err(Error::Node(node.id));
    }
    let has: usize = bootstrap.map.nodes.iter().map(|node| node.drives.len()).sum();
    let scheme = bootstrap.scheme;
    if has < scheme.total() {
        return Err(Error::TooFewDrives { scheme, needs: scheme.total(), has });
    }
    crate::look_alikes::check(&bootstrap.map).map_err(Error::Unsound)?;
    // The root group makes the same check at bootstrap. If it failed only there, every node would wait for ever.
    bootstrap.check().map_err(Error::Unsound)?;
    Ok(bootstrap)
}

/// Reads a cluster file leniently, and returns its invalid parts too. An edited file must not keep the nodes of an existing cluster from
/// starting. Only the cluster id must be valid.
pub fn configured(file: &ClusterFile) -> Result<(Bootstrap, Vec<Error>), Error> {
    let cluster = cluster_id(&file.id)?;
    let mut faults = Vec::new();
    let scheme = file.scheme.parse().unwrap_or_else(|error: protocol::layout::NotAScheme| {
        faults.push(Error::Scheme(error.to_string()));
        Scheme::Replicas { n: 1 }
    });
    if file.node.is_empty() {
        faults.push(Error::NoNodes);
    }
    let mut seen = BTreeSet::new();
    let mut nodes: Vec<Node> = Vec::new();
    for node in &file.node {
        let fault = if !seen.insert(node.id) {
            Some(Error::NodeTwice(node.id))
        } else if node.id == 0 || node.id >= 1 << 40 {
            Some(Error::Node(node.id))
        } else {
            // All host names have the unspecified address here.
            nodes
                .iter()
                .find(|other| other.address == node.address && !node.address.ip().is_unspecified())
                .map(|other| Error::AddressTwice(other.id.0, node.id))
        };
        if let Some(fault) = fault {
            faults.push(fault);
            continue;
        }
        let id = NodeId(node.id);
        let drives = (0..node.drives)
            .map(|ordinal| Drive {
                id: DriveId::at_bootstrap(id, ordinal),
                state: DriveState::In,
                weight: 100,
                label: format!("node {} drive {}", node.id, ordinal + 1),
            })
            .collect();
        let rack = node.rack.clone().unwrap_or_else(|| format!("{}-{}", node.zone, node.id));
        nodes.push(Node { id, zone: node.zone.clone(), rack, address: node.address, drives });
    }
    let bootstrap = Bootstrap {
        map: ClusterMap { cluster, version: 1, nodes },
        partitions: (1..=u64::from(file.partitions)).map(GroupId).collect(),
        scheme,
        best_effort: file.best_effort,
        region: file.region.clone(),
    };
    Ok((bootstrap, faults))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ClusterNode;

    fn file() -> ClusterFile {
        ClusterFile {
            id: "00112233445566778899aabbccddeeff".to_string(),
            secret_file: "s".into(),
            store_secret_file: None,
            encryption: Default::default(),
            stand_ins: Default::default(),
            scheme: "rs(4,2)".to_string(),
            best_effort: true,
            partitions: 4,
            region: "us-east-1".to_string(),
            node: (1..=6u16)
                .map(|id| ClusterNode {
                    id: u64::from(id),
                    zone: format!("z{}", (id - 1) / 2),
                    rack: None,
                    address: std::net::SocketAddr::from(([127, 0, 0, 1], 7000 + id)),
                    drives: 2,
                })
                .collect(),
        }
    }

    #[test]
    fn a_sound_file_is_proved() {
        let bootstrap = bootstrap(&file()).unwrap();
        assert_eq!(bootstrap.map.nodes.len(), 6);
        assert_eq!(bootstrap.partitions.len(), 4);
    }

    #[test]
    fn names_that_look_alike_found_no_cluster_and_stop_none() {
        for (one, other, is_alike) in [
            ("north", "North", true),
            ("north", "north ", true),
            ("north", "\u{200b}north\u{a0}", true),
            ("eu-1", "EU_1", true),
            ("dc 1", "ｄｃ１", true),
            ("north", "north", false),
            ("r1-11", "r11-1", false),
        ] {
            let (mut zones, mut racks) = (file(), file());
            (zones.node[0].zone, zones.node[1].zone) = (one.into(), other.into());
            (racks.node[0].rack, racks.node[1].rack) = (Some(one.into()), Some(other.into()));
            for file in [zones, racks] {
                assert_eq!(bootstrap(&file).is_err_and(|error| error.to_string().contains("of node 2 look alike")), is_alike, "{other:?}");
                assert_eq!(configured(&file).unwrap().1, []);
            }
        }
    }

    #[test]
    fn each_contradiction_is_named() {
        let mut twice = file();
        twice.node[1].id = 1;
        assert_eq!(bootstrap(&twice).unwrap_err(), Error::NodeTwice(1));
        let mut address = file();
        address.node[1].address = address.node[0].address;
        assert_eq!(bootstrap(&address).unwrap_err(), Error::AddressTwice(1, 2));
        let mut few = file();
        few.node.truncate(2);
        assert!(matches!(bootstrap(&few).unwrap_err(), Error::TooFewDrives { needs: 6, has: 4, .. }));
        let mut id = file();
        id.id = "xyz".to_string();
        assert!(matches!(bootstrap(&id).unwrap_err(), Error::ClusterId(_)));
        let mut scheme = file();
        scheme.scheme = "raid5".to_string();
        assert!(matches!(bootstrap(&scheme).unwrap_err(), Error::Scheme(_)));
    }

    #[test]
    fn what_is_wrong_in_a_file_founds_nothing_and_stops_no_cluster() {
        let mut edited = file();
        edited.scheme = "raid5".to_string();
        edited.node[1].id = 1;
        edited.node[2].address = edited.node[0].address;
        let (founding, faults) = configured(&edited).unwrap();
        assert_eq!(founding.map.nodes.iter().map(|node| node.id.0).collect::<Vec<_>>(), [1, 4, 5, 6]);
        assert!(matches!(faults[..], [Error::Scheme(_), Error::NodeTwice(1), Error::AddressTwice(1, 3)]), "{faults:?}");
        assert_eq!(bootstrap(&edited).unwrap_err(), faults[0]);
    }

    #[test]
    fn what_the_root_group_would_refuse_is_refused_before_anything_starts() {
        let mut strict = file();
        strict.best_effort = false;
        let Err(Error::Unsound(reason)) = bootstrap(&strict) else { panic!("rs(4,2) over three zones has no spare after one") };
        assert!(reason.contains("zone"), "{reason}");
        strict.scheme = "rs(3,3)".to_string();
        assert!(bootstrap(&strict).is_ok());
        strict.region = "EU 1".to_string();
        assert!(matches!(bootstrap(&strict), Err(Error::Unsound(reason)) if reason.contains("region")));
    }
}
