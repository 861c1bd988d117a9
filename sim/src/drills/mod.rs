//! Drills: single parts of the product get drawn requests and faults directly, and a model predicts each answer. A cluster meets a stale,
//! repeated or damaged request only in rare races, and its fault budget forbids much. Each drill is a run of its own, and depends on its
//! seed alone.

mod cluster;
mod consensus;
mod drive;
mod flaky;
mod gateway;
mod metadata;
mod methods;
mod placement;
mod repair;
mod replication;

use crate::violation::Violation;
use crate::{inventory, judge, root};
use clap::ValueEnum;
use cluster::tables::{self, Tables};
use protocol::{ClusterId, NodeId};
use rand::Rng;
use replication::RemoteKind;
use runtime::rpc::{self, Rpc, Secret};
use runtime::side::{self, Link, stream_for};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::net::SocketAddr;
use std::time::Duration;

/// Simulated time for a drill. Beyond it the drill is taken to hang.
pub const TIME_MAX: Duration = Duration::from_secs(3 * 3600);

/// The first wrong answer of a drill.
type Verdict = Result<(), String>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Drill {
    /// The garbage queue of a partition
    Garbage,
    /// The states and settings of a bucket in a partition
    Fences,
    /// What a partition refuses, and what it keeps only a few of
    Limits,
    /// Volumes and works in the root group
    Volumes,
    /// Where new volumes are put
    Spread,
    /// The losses that a cluster says it survives
    Claims,
    /// The superblocks of a drive
    Superblock,
    /// One slot file
    Slot,
    /// Two Raft groups on machines of their own
    Group,
    /// A small store that loses objects or runs short of something
    Store,
    /// What requests, idle time and single faults cost a small store
    Costs,
    /// S3 requests that are overtaken, or fail, at one of their steps
    Steps,
    /// Repair and garbage collection while single calls fail
    Flaky,
    /// PUTs that begin as a node freezes
    Frozen,
    /// Drives that leave and return, more than there is parity
    Moves,
    /// A drawn small shape, founded or grown, loses the drives that its commands call safe to lose
    Shapes,
    /// What a client of the root group caches, while all of it changes
    Caches,
    /// All commands and queries of partitions in memory, through their client
    Rows,
    /// A whole drive and the server of its slots
    Drive,
    /// The logs, states and tools of a Raft host
    Host,
    /// What the root leader decides from the reports of nodes
    Leader,
    /// Rebuilds, comparisons, audits and proofs of loss, case by case
    Repair,
    /// The paths of a gateway that only trouble opens
    Gateway,
    /// Commands, maps, membership changes and heartbeats for a root group in memory
    Root,
    /// All fixed tables of S3 requests, on a small healthy store
    S3,
    /// All fixed tables of permissions, on a small healthy store
    Rights,
    /// Two clusters that replicate a bucket, with faults in both and between them
    Replication,
    /// A cluster that replicates a bucket to an unreliable S3 store
    ReplicationPlain,
    /// A small store that is backed up, loses its metadata, and is restored
    Backup,
    /// What `replication wait`, `verify` and `status` say after a drawn history, against a client that reads both sides
    ReplicationVerdicts,
    /// One node with two drives, of which either fails
    Mirror,
}

impl Drill {
    /// Its relative number of turns in a sweep, at least 1. A drill gets more if it is cheap, or tries few of its cases for each seed.
    pub fn weight(self) -> u32 {
        use Drill::*;
        match self {
            S3 | Rights => 1,
            Replication | ReplicationPlain | ReplicationVerdicts => 2,
            Steps | Flaky | Frozen | Moves | Backup | Mirror | Caches => 3,
            Group | Costs | Repair | Shapes => 4,
            Store | Rows | Drive | Host | Leader | Gateway => 6,
            Garbage | Fences | Limits | Volumes | Spread | Claims | Superblock | Slot | Root => 8,
        }
    }

    /// Carry it out as `seed` draws it, with links and limits of its own. It needs a simulation to itself.
    pub async fn run(self, seed: u64) -> Vec<Violation> {
        let mut random = stream_for(seed, &format!("drill {self:?}"), 0, 0);
        side::set_default_link(Link::calm(Duration::from_micros(100)..Duration::from_micros(if random.random() { 500 } else { 5_000 })));
        side::shrink_limits(inventory::LIMITS.iter().map(|(name, _)| (*name).to_owned()).filter(|_| random.random()).collect());
        let found = match self {
            Drill::Garbage => check("garbage-as-modelled", metadata::garbage::run(&mut random)),
            Drill::Fences => check("fences-as-modelled", metadata::fences::run(&mut random)),
            Drill::Limits => check("partition-keeps-its-limits", metadata::limits::run(&mut random)),
            Drill::Volumes => check("volumes-as-modelled", placement::volumes::run(&mut random)),
            Drill::Spread => check("spread-evenly", placement::spread::run(&mut random)),
            Drill::Claims => check("durability-as-claimed", placement::claims::run(&mut random)),
            Drill::Superblock => check("drive-known-by-its-superblock", drive::superblock::run(random).await),
            Drill::Slot => check("slot-as-modelled", drive::slot::run(random).await),
            Drill::Group => check("group-as-promised", consensus::group::run(random).await),
            Drill::Store => check("store-as-promised", cluster::store::run(seed, random).await),
            Drill::Costs => check("costs-in-bounds", cluster::costs::run(seed, random).await),
            Drill::Steps => check("same-as-in-some-order", cluster::steps::run(seed, random).await),
            Drill::Flaky => check("upkeep-bears-failed-calls", cluster::flaky::run(seed, random).await),
            Drill::Frozen => check("puts-pass-a-frozen-node", cluster::frozen::run(seed, random).await),
            Drill::Moves => check("moves-lose-nothing", cluster::moves::run(seed, random).await),
            Drill::Backup => check("backup-restores", cluster::backup::run(seed, random).await),
            Drill::Mirror => check("mirror-loses-nothing", cluster::mirror::run(seed, random).await),
            Drill::Caches => check("cached-was-true-lately", placement::caches::run(seed, random).await),
            Drill::Rows => check("partition-as-modelled", metadata::rows::run(random).await),
            Drill::Drive => check("drive-as-promised", drive::run(seed, random).await),
            Drill::Host => check("host-as-promised", consensus::host::run(seed, random).await),
            Drill::Leader => check("leader-as-promised", placement::leader::run(seed, random).await),
            Drill::Repair => check("repair-as-promised", repair::run(seed, random).await),
            Drill::Gateway => check("gateway-as-promised", gateway::run(seed, random).await),
            Drill::Shapes => cluster::shapes::run(seed, random).await,
            Drill::Root => root::judge_drawn(seed),
            Drill::S3 => tables::run(Tables::S3, seed, random).await,
            Drill::Replication => replication::run(RemoteKind::Keepstone, seed, random).await,
            Drill::ReplicationPlain => replication::run(RemoteKind::Plain, seed, random).await,
            Drill::ReplicationVerdicts => replication::verdicts::run(seed, random).await,
            Drill::Rights => tables::run(Tables::Rights, seed, random).await,
        };
        found.into_iter().chain(judge::take_hazards()).chain(judge::take_panics()).collect()
    }
}

/// A wrong answer as a violation of the check `name`.
fn check(name: &'static str, verdict: Verdict) -> Vec<Violation> {
    verdict.err().map(|text| Violation::new(name, text)).into_iter().collect()
}

/// The RPC of a node that a drill plays.
fn played_rpc(node: NodeId, cluster: ClusterId, listen: SocketAddr, peers: BTreeMap<NodeId, SocketAddr>) -> Rpc {
    Rpc::new(rpc::Settings { node, cluster, secret: Secret(b"the secret of the drill".as_slice().into()), listen, peers })
}

/// The result of a call that must succeed.
fn done<T>(what: &str, outcome: Result<T, impl Display>) -> Result<T, String> {
    outcome.map_err(|error| format!("{what} fails: {error}"))
}

fn same<T: PartialEq + Debug>(what: &str, got: T, expected: T) -> Verdict {
    demand(got == expected, || format!("{what}: {got:?}, and {expected:?} is right"))
}

fn demand(holds: bool, text: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(text()) }
}
