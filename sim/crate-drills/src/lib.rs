//! The drills of the crates below the gateway, and what all drills share.
//!
//! This package links neither the node nor the gateway. So after an edit of such a crate, `cargo sim drill` builds only a small program.
//! Sweeps run the same code in the program of the package `drills`.
#![cfg(madsim)]

pub mod consensus;
mod drive;
pub mod flaky;
mod metadata;
pub mod methods;
pub mod placement;
mod repair;

use jepsen_like::violation::Violation;
use metadata::rows::{self, Focus};
use protocol::{ClusterId, NodeId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::rpc::{self, Rpc, Secret};
use runtime::side::{self, Link, Machine, stream_for};
use sim_base::driver::drill::Drill;
use sim_base::hazards::take_hazards;
use sim_base::inventory::{LIMITS, SCALE_LIMITS, SCARCE_LIMIT, SPLIT_LIMIT};
use sim_base::outsider::Outsider;
use sim_base::panics::take_panics;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};
use std::net::SocketAddr;
use std::time::Duration;

/// The first wrong answer of a drill.
pub type Verdict = Result<(), String>;

/// The drills of this package.
pub const DRILLS: [Drill; 14] = [
    Drill::Garbage,
    Drill::Fences,
    Drill::Limits,
    Drill::Volumes,
    Drill::Spread,
    Drill::Claims,
    Drill::Superblock,
    Drill::Slot,
    Drill::Group,
    Drill::Rows,
    Drill::Drive,
    Drill::Leader,
    Drill::Repair,
    Drill::Root,
];

/// Carry out one of [`DRILLS`] as `seed` draws it, with links and limits of its own. It needs a simulation to itself.
pub async fn run(drill: Drill, seed: u64) -> Vec<Violation> {
    let random = begin(drill, seed);
    conclude(drill, carry_out(drill, seed, random).await)
}

/// Sets the links and limits that `seed` draws for any drill. Returns the stream from which the drill draws the rest.
pub fn begin(drill: Drill, seed: u64) -> ChaCha12Rng {
    let mut random = stream_for(seed, &format!("drill {drill:?}"), 0, 0);
    side::set_default_link(Link::calm(Duration::from_micros(100)..Duration::from_micros(if random.random() { 500 } else { 5_000 })));
    side::shrink_limits(small_limits(drill, seed));
    random
}

/// The limits that have their small value when `drill` begins.
pub fn small_limits(drill: Drill, seed: u64) -> BTreeSet<String> {
    use Drill::{Backup, Disaster, Failover, MetadataCopy, Mirror, Moves, Rollback, Snapshots, TwoSites};
    if drill == Drill::SmallLife {
        return BTreeSet::new();
    }
    let bears_scale = matches!(drill, Backup | Mirror);
    let limits = LIMITS.iter().map(|(name, _)| *name).filter(|name| bears_scale || !SCALE_LIMITS.contains(name));
    // These drills judge what is kept, and predict no count of calls or refusals.
    let bears_scarcity = matches!(drill, Backup | Disaster | Failover | MetadataCopy | Mirror | Moves | Rollback | Snapshots | TwoSites);
    let limits = limits.filter(|name| (bears_scarcity && seed % 10 == 9) || !name.starts_with(SCARCE_LIMIT));
    let limits = limits.filter(|name| !name.starts_with(SPLIT_LIMIT));
    // A stream for each, so that a new limit changes no other draw.
    limits.filter(|name| stream_for(seed, name, 0, 0).random()).map(str::to_owned).collect()
}

/// The cases of `drill`, between [`begin`] and [`conclude`]. Panics unless it is one of [`DRILLS`].
pub async fn carry_out(drill: Drill, seed: u64, mut random: ChaCha12Rng) -> Vec<Violation> {
    match drill {
        Drill::Garbage => check("garbage-as-modelled", rows::run(Focus::Garbage, random).await),
        Drill::Fences => check("fences-as-modelled", rows::run(Focus::Fences, random).await),
        Drill::Limits => check("partition-keeps-its-limits", metadata::limits::run(&mut random)),
        Drill::Volumes => check("volumes-as-modelled", placement::volumes::run(&mut random)),
        Drill::Spread => check("spread-evenly", placement::spread::run(&mut random)),
        Drill::Claims => check("durability-as-claimed", placement::claims::run(&mut random)),
        Drill::Superblock => check("drive-known-by-its-superblock", drive::superblock::run(random).await),
        Drill::Slot => check("slot-as-modelled", drive::slot::run(random).await),
        Drill::Group => check("group-as-promised", consensus::group::run(random).await),
        Drill::Rows => check("partition-as-modelled", rows::run(Focus::Everything, random).await),
        Drill::Drive => check("drive-as-promised", drive::run(seed, random).await),
        Drill::Leader => check("leader-as-promised", placement::leader::run(seed, random).await),
        Drill::Repair => check("repair-as-promised", repair::run(seed, random).await),
        Drill::Root => placement::root::run(seed),
        other => panic!("the drill {other:?} is in the package `drills`"),
    }
}

/// Adds the checks that hold for every drill to what this one has `found`.
pub fn conclude(drill: Drill, found: Vec<Violation>) -> Vec<Violation> {
    // These give a cause, and judge which replicas stop.
    let has_cause = matches!(drill, Drill::Snapshots | Drill::Rollback | Drill::Group);
    let is_fair = has_cause || !side::probes().contains_key("consensus-diverged-replica-stopped");
    let needless = check("set-aside-for-a-reason", demand(is_fair, || "a replica was set aside as diverged".to_owned()));
    let goes_back =
        matches!(drill, Drill::Snapshots | Drill::Rollback | Drill::MetadataCopy | Drill::BadBlock | Drill::ReplicationVerdicts);
    let is_quiet = goes_back || side::probes().contains_key(COPY_LEFT_OUT_PROBE) || !side::probes().contains_key(COPY_AHEAD_PROBE);
    let false_alarm = check("set-aside-for-a-reason", demand(is_quiet, || "a metadata copy counts as ahead".to_owned()));
    // These run whole nodes, and neither set anything back nor delete shards by hand.
    let loses_nothing = matches!(
        drill,
        Drill::Costs
            | Drill::Steps
            | Drill::Flaky
            | Drill::Clock
            | Drill::Frozen
            | Drill::GarbageHolds
            | Drill::Unwritable
            | Drill::FullDisk
            | Drill::HiddenQuota
            | Drill::NoSpace
            | Drill::Load
            | Drill::Shapes
            | Drill::Handover
            | Drill::S3
            | Drill::SmallLife
    );
    let is_trusted = !loses_nothing || !side::probes().contains_key("doubt-raised");
    let doubted = check("doubted-for-a-reason", demand(is_trusted, || "a doubt was raised".to_owned()));
    found.into_iter().chain(doubted).chain(needless).chain(false_alarm).chain(take_hazards()).chain(take_panics()).collect()
}

/// Reached when a node finds a metadata copy ahead of its store.
pub const COPY_AHEAD_PROBE: &str = "metadata-copy-ahead";
/// Reached when a drill goes on with a recovery whose plan has named a metadata copy that it leaves out.
pub const COPY_LEFT_OUT_PROBE: &str = "metadata-copy-left-out";

/// A wrong answer as a violation of the check `name`.
pub fn check(name: &'static str, verdict: Verdict) -> Vec<Violation> {
    verdict.err().map(|text| Violation::new(name, text)).into_iter().collect()
}

/// Runs the clients of a trial on a machine that ends with them.
pub async fn on_own_machine(name: &str, place: Outsider, trial: impl Future<Output = Verdict> + Send + 'static) -> Verdict {
    let machine = Machine::start(name, place.address(), Vec::new(), std::future::pending::<()>);
    let verdict = machine.spawn(trial).await;
    end_machines(&[machine], verdict).await
}

/// Kills the `machines` of a trial, and passes its `verdict` on. If that is good, their counters must balance first.
pub async fn end_machines<E>(machines: &[Machine], verdict: Result<(), E>) -> Result<(), E> {
    if verdict.is_ok() {
        sim_base::counters::before_kill(machines).await;
    }
    machines.iter().for_each(Machine::kill);
    verdict
}

/// The RPC of a node that a drill plays.
pub fn played_rpc(node: NodeId, cluster: ClusterId, listen: SocketAddr, peers: BTreeMap<NodeId, SocketAddr>) -> Rpc {
    Rpc::new(rpc::Settings { node, cluster, secret: Secret(b"the secret of the drill".as_slice().into()), listen, peers })
}

/// The result of a call that must succeed.
pub fn done<T>(what: &str, outcome: Result<T, impl Display>) -> Result<T, String> {
    outcome.map_err(|error| format!("{what} fails: {error}"))
}

pub fn same<T: PartialEq + Debug>(what: &str, got: T, expected: T) -> Verdict {
    demand(got == expected, || format!("{what}: {got:?}, and {expected:?} is right"))
}

pub fn demand(holds: bool, text: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(text()) }
}

/// For a drill that deletes by itself, in place of a job that would ask first.
#[expect(clippy::disallowed_methods, reason = "a drill needs no trust")]
pub fn deletion_token() -> protocol::DeletionToken {
    protocol::DeletionToken::unchecked()
}
