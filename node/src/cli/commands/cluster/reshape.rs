//! The commands that show and change the cluster's map, except those that add to it.

use crate::cli::commands::cluster::class::ClassCommand;
use crate::cli::commands::cluster::drain::{ChangeFlags, DrainFlags, RemoveFlags, step_end, tell};
use crate::cli::flags::list::{ListFlags, optional, print_table};
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::{ArgGroup, Subcommand};
use control::live_map::survives_word;
use control::messages::movement::DriveLoad;
use control::{Holds, LiveMap, MapDrive, MapEdit, MapNode, Membership, StorageClass};
use node_local::units::size;
use node_operator::answers::NodeRow;
use node_operator::operator::Hardware;
use protocol::{DriveId, NodeId};
use runtime::time::now;
use serde::Serialize;

#[derive(Subcommand)]
pub(crate) enum DriveChange {
    /// Move all data and metadata off a drive, and wait until it is empty
    Drain {
        /// The drive's number, as `drive list` shows it
        drive: u64,
        #[command(flatten)]
        flags: DrainFlags,
    },
    /// Remove a drained or lost drive from the cluster, and say whether it is safe to wipe
    Remove {
        /// The drive's number, as `drive list` shows it
        drive: u64,
        #[command(flatten)]
        flags: RemoveFlags,
    },
    /// Change what drives store, or their label. Data that no longer belongs there is moved
    #[command(group(ArgGroup::new("values").required(true).multiple(true)))]
    Set {
        /// The drives' numbers, as `drive list` shows them
        #[arg(value_name = "DRIVE", required = true)]
        drives: Vec<u64>,
        /// What the drives store: `shards` (object data), `metadata` or `both`
        #[arg(long, group = "values")]
        holds: Option<Holds>,
        /// A label such as hdd or ssd. Drives with the same label are filled evenly, and a class can be limited to them
        #[arg(long, group = "values")]
        media: Option<String>,
        #[command(flatten)]
        flags: ChangeFlags,
    },
}

#[derive(Subcommand)]
pub(crate) enum NodeChange {
    /// List the nodes with their zones, addresses and drives
    List(ListFlags),
    /// Move all data and metadata off a node, and wait until it is empty
    Drain {
        /// The node's id
        node: u64,
        #[command(flatten)]
        flags: DrainFlags,
    },
    /// Remove a drained or lost node from the cluster, and say whether it is safe to wipe
    Remove {
        /// The node's id
        node: u64,
        #[command(flatten)]
        flags: RemoveFlags,
    },
    /// Give a node another address, or correct its zone or rack
    #[command(group(ArgGroup::new("values").required(true).multiple(true)))]
    Set {
        /// The node's id
        node: u64,
        /// Where other nodes reach it. Stop the node first
        #[arg(long, value_name = "HOST:PORT", group = "values")]
        address: Option<String>,
        /// Its availability zone
        #[arg(long, group = "values")]
        zone: Option<String>,
        /// Its rack within the zone
        #[arg(long, group = "values")]
        rack: Option<String>,
        #[command(flatten)]
        flags: ChangeFlags,
    },
}

#[derive(Subcommand)]
pub(crate) enum ClusterChange {
    /// Drain and remove whole zones
    #[command(subcommand)]
    Zone(ZoneChange),
    /// List the storage classes, or change how one is stored
    #[command(subcommand)]
    Class(ClassCommand),
    /// Pause or resume the balancing of data across drives
    #[command(subcommand)]
    Balance(BalanceChange),
}

#[derive(Subcommand)]
pub(crate) enum ZoneChange {
    /// Move all data and metadata out of a zone, and wait until it is empty
    Drain {
        /// The zone's name
        zone: String,
        #[command(flatten)]
        flags: DrainFlags,
    },
    /// Remove the nodes of a drained or lost zone from the cluster, and say whether they are safe to wipe
    Remove {
        /// The zone's name
        zone: String,
        #[command(flatten)]
        flags: RemoveFlags,
    },
}

#[derive(Subcommand)]
pub(crate) enum BalanceChange {
    /// Pause balancing. Repairs, drains, and moves that make data safer continue
    Pause(ChangeFlags),
    /// Resume balancing
    Resume(ChangeFlags),
}

#[derive(Serialize)]
struct EditAnswer<T> {
    #[serde(flatten)]
    shown: T,
    changed: bool,
}

#[derive(Serialize)]
struct NodeList {
    version: u64,
    nodes: Vec<NodeRow<DriveRow>>,
    class: StandardClass,
    balance: String,
    balance_paused: bool,
    moved_bytes: Option<u64>,
}

#[derive(Serialize)]
struct DriveRows {
    drives: Vec<DriveRow>,
}

#[derive(Serialize)]
struct DriveRow {
    drive: DriveId,
    state: String,
    bytes: u64,
    shard_bytes: Option<u64>,
    media: String,
    holds: String,
    folder: String,
}

#[derive(Serialize)]
struct StandardClass {
    scheme: String,
    survives: String,
    voters: u8,
}

#[derive(Serialize)]
struct BalanceAnswer {
    balance_paused: bool,
}

impl DriveChange {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            DriveChange::Drain { drive, flags } => flags.run(Hardware::Drive(DriveId(drive))).await,
            DriveChange::Remove { drive, flags } => flags.run(Hardware::Drive(DriveId(drive))).await,
            DriveChange::Set { drives, holds, media, flags } => {
                let ids: Vec<DriveId> = drives.into_iter().map(DriveId).collect();
                let show = |map: &LiveMap| {
                    let (lines, drives): (Vec<_>, Vec<_>) = ids.iter().map(|id| show_drive(&map.drives[id], &[])).unzip();
                    (lines.join("\n"), DriveRows { drives })
                };
                change(&flags, MapEdit::SetDrives { drives: ids.clone(), holds, media }, show).await
            }
        }
    }
}

impl NodeChange {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            NodeChange::List(flags) => list(flags).await,
            NodeChange::Drain { node, flags } => flags.run(Hardware::Node(NodeId(node))).await,
            NodeChange::Remove { node, flags } => flags.run(Hardware::Node(NodeId(node))).await,
            NodeChange::Set { node, address, zone, rack, flags } => {
                let node = NodeId(node);
                if address.is_some() {
                    errln!("keepstone: unless `[rpc] peers` has the address, node {node} must be stopped for 5 s, and leave a quorum");
                }
                change(&flags, MapEdit::SetNode { node, address, zone, rack }, |map| show_node(map, &map.nodes[&node], &[])).await
            }
        }
    }
}

impl ClusterChange {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            ClusterChange::Zone(ZoneChange::Drain { zone, flags }) => flags.run(Hardware::Zone(zone)).await,
            ClusterChange::Zone(ZoneChange::Remove { zone, flags }) => flags.run(Hardware::Zone(zone)).await,
            ClusterChange::Class(class) => class.run().await,
            ClusterChange::Balance(BalanceChange::Pause(flags)) => change(&flags, MapEdit::PauseBalance(true), show_balance).await,
            ClusterChange::Balance(BalanceChange::Resume(flags)) => change(&flags, MapEdit::PauseBalance(false), show_balance).await,
        }
    }
}

async fn change<T: Serialize>(flags: &ChangeFlags, edit: MapEdit, show: impl FnOnce(&LiveMap) -> (String, T)) -> Result<(), Failure> {
    let change = flags.store.connect()?.change_map(&edit, flags.dry_run, step_end()).await?;
    tell(&change.side_effects());
    let (text, shown) = show(&change.after);
    flags.print(&text, EditAnswer { shown, changed: change.before != change.after });
    Ok(())
}

async fn list(ListFlags { store, json: is_json }: ListFlags) -> Result<(), Failure> {
    let operator = store.connect()?;
    let map = operator.control().live_map_now(now() + ANSWER_WAIT).await?;
    // A leader that is new, or of an older release, has no count.
    let movement = operator.control().movement(now() + ANSWER_WAIT).await.ok().filter(|movement| movement.counted);
    let moved_bytes = movement.as_ref().map(|movement| movement.moved_bytes);
    let (balance, loads) = movement.map_or(("not counted yet".to_owned(), Vec::new()), |count| (count.balance.to_string(), count.drives));
    let (class_line, class) = show_class(&map);
    if !is_json {
        let header = ["NODE", "ZONE", "RACK", "ADDRESS", "DRIVE", "STATE", "SIZE", "MEDIA", "HOLDS", "SHARDS", "FOLDER"];
        print_table(&header, map.members().flat_map(|node| rows(&map, node, &loads)).collect(), "There are no nodes.");
        [class_line, format!("balance: {balance}")].into_iter().chain(map.waiting_advice()).for_each(|line| outln!("{line}"));
        return Ok(());
    }
    let nodes = map.members().map(|node| show_node(&map, node, &loads).1).collect();
    let (version, balance_paused) = (map.head.version, map.head.balance_paused);
    outln!("{}", json(&NodeList { version, nodes, class, balance, balance_paused, moved_bytes }));
    Ok(())
}

/// One row for each drive of the node, or one without a drive.
fn rows(map: &LiveMap, node: &MapNode, loads: &[DriveLoad]) -> Vec<Vec<String>> {
    let of_node = [node.id.to_string(), node.zone.clone(), node.rack.clone(), optional(node.address.as_ref())];
    let of_drive = |drive: &MapDrive| {
        let bytes = optional((drive.bytes > 0).then(|| size(drive.bytes)));
        let shards = optional(loads.iter().find(|load| load.drive == drive.id).map(|load| size(load.shard_bytes)));
        [drive.id.to_string(), state_word(drive), bytes, drive.media.clone(), drive.holds.to_string(), shards, drive.label.clone()]
    };
    let mut drives: Vec<[String; 7]> = map.drives_of(node.id).map(of_drive).collect();
    if drives.is_empty() {
        drives.push(Default::default());
    }
    drives.into_iter().map(|drive| of_node.iter().cloned().chain(drive).collect()).collect()
}

/// A drive's state for people. JSON says `in` for `active`.
pub(crate) fn state_word(drive: &MapDrive) -> String {
    match drive.state {
        _ if drive.lost => "lost".to_owned(),
        Membership::In => "active".to_owned(),
        other => other.to_string(),
    }
}

fn show_node(map: &LiveMap, node: &MapNode, loads: &[DriveLoad]) -> (String, NodeRow<DriveRow>) {
    let MapNode { id, zone, rack, address, .. } = node;
    let (lines, drives): (Vec<_>, Vec<_>) = map.drives_of(*id).map(|drive| show_drive(drive, loads)).unzip();
    let lines = if lines.is_empty() { "no drives".to_owned() } else { lines.join("\n  ") };
    let text = format!("node {id}: zone {zone}, rack {rack}, {}\n  {lines}", address.as_deref().unwrap_or("address as configured"));
    (text, NodeRow::new(node, drives))
}

fn show_drive(drive: &MapDrive, loads: &[DriveLoad]) -> (String, DriveRow) {
    let MapDrive { id, label, bytes, media, holds, state, lost, .. } = drive;
    let (state, holds) = (if *lost { "lost".to_owned() } else { state.to_string() }, holds.to_string());
    let kind = format!("{} {media}", if *bytes > 0 { size(*bytes) } else { "size unknown".to_owned() });
    let used = loads.iter().find(|load| load.drive == *id).map(|load| load.shard_bytes);
    let shards = used.map_or(String::new(), |bytes| format!("{} of shards, ", size(bytes)));
    let text = format!("drive {id}: {}, {}, holds {holds}, {shards}{label}", state_word(drive), kind.trim_end());
    (text, DriveRow { drive: *id, state, bytes: *bytes, shard_bytes: used, media: media.clone(), holds, folder: label.clone() })
}

fn show_class(map: &LiveMap) -> (String, StandardClass) {
    let (StorageClass { scheme, survives }, voters) = (map.head.class, map.head.voters);
    let promise = survives.map_or("need not survive any loss".to_owned(), |domain| format!("must survive the loss of any one {domain}"));
    let text = format!("STANDARD {promise}; scheme of new objects: {scheme}; voters in each metadata group: {voters}");
    (text, StandardClass { scheme: scheme.to_string(), survives: survives_word(survives), voters })
}

fn show_balance(map: &LiveMap) -> (String, BalanceAnswer) {
    let paused = map.head.balance_paused;
    (format!("balancing is {}", if paused { "paused" } else { "on" }), BalanceAnswer { balance_paused: paused })
}
