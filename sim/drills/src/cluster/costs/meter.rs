//! Counts what all nodes of a store do, and compares it with a budget.

use crate::{Verdict, demand};
use runtime::side::{self, Machine, SimDrive};
use runtime::time::{self, Instant};
use sim::cluster::Cluster;
use sim::log;
use storage::messages::{APPEND, READ};

/// What is counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unit {
    /// Attempts to propose a command to a group.
    Commands,
    /// Attempts to query a group.
    Queries,
    /// Shards that are sent to slots.
    Appends,
    /// Reads of shards for clients.
    ShardReads,
    /// What those return, in KiB.
    ShardKib,
    /// Other calls to slots: upkeep and repair.
    SlotCalls,
    /// Heartbeats, watches and requests to the root's leader.
    LeaderCalls,
    /// Batches of Raft messages.
    RaftCasts,
    /// The check that no other process has a node's identity. It costs the same whatever happens.
    IdentityCalls,
    /// Orders to renew a metadata copy.
    CopyCalls,
    OtherCalls,
    Syncs,
    DiskOperations,
    /// Lines in the log at the level `warn` or `error`.
    Warnings,
}

use Unit::*;

const UNITS: [Unit; 14] = [
    Commands,
    Queries,
    Appends,
    ShardReads,
    ShardKib,
    SlotCalls,
    LeaderCalls,
    RaftCasts,
    IdentityCalls,
    CopyCalls,
    OtherCalls,
    Syncs,
    DiskOperations,
    Warnings,
];

/// The most of some units. A unit that is not listed may not occur.
pub(super) type Budget<'a> = &'a [(Unit, u64)];

/// What a store does by itself, as measured. A budget allows [`MARGIN`] times as much.
#[derive(Clone, Copy)]
pub(super) struct Background {
    pub in_ten_seconds: Budget<'static>,
    /// Besides, at any moment: a round of upkeep, a checkpoint, a new volume.
    pub at_once: Budget<'static>,
}

/// The [`OtherCalls`] of six healthy nodes in ten seconds: 24 for map notes, 6 for reports, and 11 for milestones. Every 15 s each node
/// checks the root's milestone, and the five voters of both partitions check theirs if the log has grown.
pub(super) const PERIODIC_CALLS: u64 = 24 + 6 + 11;

/// Background work may take so many times what was measured. The rounds of different jobs can meet, and a fault can strike at a bad
/// moment. A retry that has lost its pause costs far more than either.
pub(super) const MARGIN: u64 = 3;

/// Of a healthy store.
pub(super) const IDLE: Background = Background {
    in_ten_seconds: &[
        (Commands, 1),
        (Queries, 88),
        (LeaderCalls, 420),
        (RaftCasts, 1540),
        (OtherCalls, PERIODIC_CALLS),
        (Syncs, 6),
        (DiskOperations, 2700),
    ],
    at_once: &[
        (Commands, 8),
        (Queries, 40),
        (Appends, 6),
        (ShardReads, 8),
        (ShardKib, 512),
        (SlotCalls, 150),
        (LeaderCalls, 60),
        (RaftCasts, 380),
        (OtherCalls, 24),
        (Syncs, 90),
        (DiskOperations, 600),
    ],
};

/// What a round of the metadata copy adds, at most once a minute. It is granted only where a round was seen.
const COPY: Budget = &[(CopyCalls, 6), (Queries, 110), (RaftCasts, 700), (OtherCalls, 110), (Syncs, 60), (DiskOperations, 400)];

/// The counts at one moment.
pub(super) struct Meter {
    at: Instant,
    counts: [u64; UNITS.len()],
}

impl Meter {
    pub(super) fn read(cluster: &Cluster) -> Meter {
        let mut counts = [0; UNITS.len()];
        for (method, calls) in side::calls() {
            counts[unit_of(method) as usize] += calls.count;
        }
        counts[ShardKib as usize] = side::calls().get(&READ.0).map_or(0, |calls| calls.reply_bytes >> 10);
        let drives = || cluster.machines.iter().flat_map(Machine::drives);
        counts[Syncs as usize] = drives().map(SimDrive::syncs).sum();
        counts[DiskOperations as usize] = drives().map(SimDrive::operations).sum();
        counts[Warnings as usize] = log::warnings().count;
        Meter { at: time::now(), counts }
    }

    /// How much of `unit` was used since this reading.
    pub(super) fn used(&self, cluster: &Cluster, unit: Unit) -> u64 {
        Meter::read(cluster).counts[unit as usize] - self.counts[unit as usize]
    }

    /// Demands that no more was done since this reading than the `background`, and `each` for so many `requests`.
    ///
    /// Units that the requests use get no [`MARGIN`], because it would hide one more shard or sync in each request. Queries are the
    /// exception: periodic jobs make many, so the trial of requests counts those of its cheapest request separately.
    /// Warnings get no margin beside requests either: they are the only sign of a read that asks a closed drive again and again.
    pub(super) fn demand(&self, cluster: &Cluster, what: &str, requests: u64, each: Budget, background: Background) -> Verdict {
        let (later, ms) = (Meter::read(cluster), time::since(self.at).as_millis() as u64);
        let copies = if self.used(cluster, CopyCalls) > 0 { 1 + ms / 60_000 } else { 0 };
        let mut excesses = Vec::new();
        for unit in UNITS {
            let of = |budget: Budget| budget.iter().find(|(listed, _)| *listed == unit).map_or(0, |(_, most)| *most);
            let upkeep = ms * of(background.in_ten_seconds) / 10_000 + of(background.at_once) + copies * of(COPY);
            let is_of_requests = match unit {
                Queries => false,
                Warnings => requests > 0,
                _ => each.iter().any(|(listed, _)| *listed == unit),
            };
            let most = requests * of(each) + if is_of_requests { upkeep } else { MARGIN * upkeep };
            let most = if unit == IdentityCalls { cluster.machines.len() as u64 * (ms / 1000 + 30) } else { most };
            let used = later.counts[unit as usize] - self.counts[unit as usize];
            if used > most {
                let example = if unit == Warnings { format!("; the last: {}", log::warnings().last) } else { String::new() };
                excesses.push(format!("{used} {unit:?}, and {most} are enough{example}"));
            }
        }
        demand(excesses.is_empty(), || format!("{what}, {requests} requests and {copies} copies in {ms} ms: {}", excesses.join("; ")))
    }
}

/// Demands that `what` has taken at most `most_ms` since `begun`.
pub(super) fn waited(what: &str, begun: Instant, most_ms: u64) -> Verdict {
    let took = time::since(begun);
    demand(took.as_millis() <= u128::from(most_ms), || format!("{what} took {took:?}, and {most_ms} ms are enough"))
}

/// The numbers of methods are part of the format on the wire, so they do not change.
fn unit_of(method: u16) -> Unit {
    match method {
        _ if method == APPEND.0 => Appends,
        _ if method == READ.0 => ShardReads,
        0x0100..=0x01ff => SlotCalls,
        0x0201 => RaftCasts,
        0x0202 => Commands,
        0x0203 => Queries,
        0x0300..=0x03ff | 0x0801 => LeaderCalls,
        0x0d00..=0x0dff => IdentityCalls,
        0x0e01 => CopyCalls,
        _ => OtherCalls,
    }
}
