//! Drills: single parts of the product get drawn requests and faults directly, and a model predicts each answer. A cluster meets a stale,
//! repeated or damaged request only in rare races, and its fault budget forbids much. Each drill is a run of its own, and depends on its
//! seed alone.
#![cfg(madsim)]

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
mod rights;

use cluster::tables::{self, Tables};
use jepsen_like::violation::Violation;
use metadata::rows::{self, Focus};
use protocol::{ClusterId, NodeId};
use rand::Rng;
use replication::RemoteKind;
use runtime::rpc::{self, Rpc, Secret};
use runtime::side::{self, Link, stream_for};
use sim::drill::Drill;
use sim::{inventory, judge};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};
use std::net::SocketAddr;
use std::time::Duration;

/// The first wrong answer of a drill.
type Verdict = Result<(), String>;

/// The limits that have their small value when `drill` begins.
fn small_limits(drill: Drill, seed: u64) -> BTreeSet<String> {
    let bears_scale = matches!(drill, Drill::Backup | Drill::Mirror);
    let limits = inventory::LIMITS.iter().map(|(name, _)| *name).filter(|name| bears_scale || !sim::plan::SCALE_LIMITS.contains(name));
    let limits = limits.filter(|name| !name.starts_with(sim::plan::SPLIT_LIMIT));
    // A stream for each, so that a new limit changes no other draw.
    limits.filter(|name| stream_for(seed, name, 0, 0).random()).map(str::to_owned).collect()
}

/// Carry out `drill` as `seed` draws it, with links and limits of its own. It needs a simulation to itself.
pub async fn run(drill: Drill, seed: u64) -> Vec<Violation> {
    let mut random = stream_for(seed, &format!("drill {drill:?}"), 0, 0);
    side::set_default_link(Link::calm(Duration::from_micros(100)..Duration::from_micros(if random.random() { 500 } else { 5_000 })));
    side::shrink_limits(small_limits(drill, seed));
    let found = match drill {
        Drill::Garbage => check("garbage-as-modelled", rows::run(Focus::Garbage, random).await),
        Drill::Fences => check("fences-as-modelled", rows::run(Focus::Fences, random).await),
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
        Drill::Clock => check("ends-by-true-time", cluster::clock::run(seed, random).await),
        Drill::Frozen => check("puts-pass-a-frozen-node", cluster::frozen::run(seed, random).await),
        Drill::Load => check("load-is-spread", cluster::load::run(seed, random).await),
        Drill::Moves => check("moves-lose-nothing", cluster::moves::run(seed, random).await),
        Drill::Backup => check("backup-restores", cluster::backup::run(seed, random).await),
        Drill::MetadataCopy => check("copy-restores", cluster::copy::run(seed, random).await),
        Drill::Mirror => check("mirror-loses-nothing", cluster::mirror::run(false, seed, random).await),
        Drill::Failover => check("mirror-resumes-reads", cluster::mirror::run(true, seed, random).await),
        Drill::TwoSites => check("either-machine-may-fail", cluster::mirror::two_sites::run(seed, random).await),
        Drill::Disaster => check("recovers-what-drives-hold", cluster::disaster::run(seed, random).await),
        Drill::Snapshots => check("diverged-set-aside", cluster::snapshots::run(seed, random).await),
        Drill::Rollback => check("no-silent-rollback", cluster::rollback::run(seed, random).await),
        Drill::Transit => check("keys-stay-outside", cluster::transit::run(seed, random).await),
        Drill::Caches => check("cached-was-true-lately", placement::caches::run(seed, random).await),
        Drill::Rows => check("partition-as-modelled", rows::run(Focus::Everything, random).await),
        Drill::Drive => check("drive-as-promised", drive::run(seed, random).await),
        Drill::Host => check("host-as-promised", consensus::host::run(seed, random).await),
        Drill::Leader => check("leader-as-promised", placement::leader::run(seed, random).await),
        Drill::Repair => check("repair-as-promised", repair::run(seed, random).await),
        Drill::Gateway => check("gateway-as-promised", gateway::run(seed, random).await),
        Drill::Shapes => cluster::shapes::run(seed, random).await,
        Drill::Handover => cluster::handover::run(seed).await,
        Drill::Root => placement::root::run(seed),
        Drill::S3 => tables::run(Tables::S3, seed, random).await,
        Drill::Replication => replication::run(RemoteKind::Keepstone, seed, random).await,
        Drill::ReplicationPlain => replication::run(RemoteKind::Plain, seed, random).await,
        Drill::ReplicationVerdicts => replication::verdicts::run(seed, random).await,
        Drill::Rights => tables::run(Tables::Rights, seed, random).await,
    };
    // These give a cause, and judge which replicas stop.
    let has_cause = matches!(drill, Drill::Snapshots | Drill::Rollback | Drill::Group);
    let is_fair = has_cause || !side::probes().contains_key("consensus-diverged-replica-stopped");
    let needless = check("set-aside-for-a-reason", demand(is_fair, || "a replica was set aside as diverged".to_owned()));
    let goes_back = matches!(drill, Drill::Snapshots | Drill::Rollback | Drill::MetadataCopy);
    let is_quiet = goes_back || !side::probes().contains_key(COPY_AHEAD_PROBE);
    let false_alarm = check("set-aside-for-a-reason", demand(is_quiet, || "a metadata copy counts as ahead".to_owned()));
    // These run whole nodes, and neither set anything back nor delete shards by hand.
    let loses_nothing = matches!(
        drill,
        Drill::Costs
            | Drill::Steps
            | Drill::Flaky
            | Drill::Clock
            | Drill::Frozen
            | Drill::Load
            | Drill::Shapes
            | Drill::Handover
            | Drill::S3
    );
    let is_trusted = !loses_nothing || !side::probes().contains_key("doubt-raised");
    let doubted = check("doubted-for-a-reason", demand(is_trusted, || "a doubt was raised".to_owned()));
    found.into_iter().chain(doubted).chain(needless).chain(false_alarm).chain(judge::take_hazards()).chain(judge::take_panics()).collect()
}

/// Reached when a node finds a metadata copy ahead of its store.
const COPY_AHEAD_PROBE: &str = "metadata-copy-ahead";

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
