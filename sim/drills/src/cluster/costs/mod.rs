//! The drill of costs. A right answer can still take needless round trips, syncs or waits, and a retry can lose its pause. So a small store
//! with production's settings is metered: while it is healthy, during its upkeep, or under one fault. The bounds count work and simulated time: they do not
//! depend on the machine.
//!
//! - 21 kinds of requests. One round trip, command or shard too many in each is found. Background work can hide a sync or two.
//! - Scrub, audit, lifecycles and garbage collection, in rounds of 20 s.
//! - One of nine faults of a node, a drive or the quorum. Waits, retries and the rebuild are bounded, and the store must come to rest
//!   again.
//!
//! A healthy store may log no warning. The budgets of requests are exact. Those of background work are three times what was measured, so
//! that they catch storms and not jitter. If a change needs more on purpose, raise the number that the violation names, and try a few
//! hundred seeds.

mod faults;
mod meter;
mod requests;
mod upkeep;

use super::shards::BLOB_BYTES;
use super::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine};
use crate::Verdict;
use faults::Fault;
use protocol::Scheme;
use protocol::limits::SHARD_BLOCK_BYTES;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Link};
use runtime::time;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::collections::BTreeSet;
use std::time::Duration;

/// One way between two machines.
const LATENCY: Duration = Duration::from_millis(2);
const STRIPE_BYTES: usize = DATA as usize * SHARD_BLOCK_BYTES;
const REBUILD_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    Requests,
    Upkeep,
    Under(Fault),
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let trial = match random.random_range(0..10) {
        0..2 => Trial::Requests,
        2..4 => Trial::Upkeep,
        _ => Trial::Under(*Fault::ALL.choose(&mut random).expect("there are some")),
    };
    side::shrink_limits(BTreeSet::new());
    side::set_default_link(Link::calm(LATENCY..LATENCY + Duration::from_micros(100)));
    let shape = Shape { zones: 3, nodes_per_zone: 2, drives_per_node: 2, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
    let rebuild_after_ms = REBUILD_AFTER.as_millis() as u64;
    let knobs = Knobs { partitions: 2, blob_bytes: BLOB_BYTES, rebuild_after_ms, ..Knobs::usual(&shape) };
    let knobs = if trial == Trial::Upkeep { upkeep::hurried(knobs) } else { knobs };
    on_own_machine("cost-drill", Outsider::CostDrill, async move {
        let mut store = Store { cluster: Cluster::start_at(Site::CostDrill, seed, &shape, &knobs), random };
        let verdict = store.be_metered(trial).await;
        store.end(trial, verdict).await
    })
    .await
}

impl Store {
    async fn be_metered(&mut self, trial: Trial) -> Verdict {
        let begun = time::now();
        create_buckets(self.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        meter::waited("the first bucket of a new cluster", begun, 7_000)?;
        let begun = time::now();
        self.await_level().await?;
        meter::waited("the newest commands in a cluster that serves", begun, 1_000)?;
        match trial {
            Trial::Requests => self.requests_cost_little().await,
            Trial::Upkeep => self.upkeep_costs_little().await,
            Trial::Under(fault) => self.fault_costs_little(fault).await,
        }?;
        self.root_leader_hands_over().await
    }

    /// A node that is stopped ends as soon as its groups have other leaders, and does not wait for a timeout.
    async fn root_leader_hands_over(&self) -> Verdict {
        let leads = |index: &usize| self.cluster.node(*index).is_some_and(|node| node.host().leads(protocol::ROOT).is_some());
        let (leader, begun) = ((0..self.cluster.machines.len()).find(leads).ok_or("the root group has no leader")?, time::now());
        self.cluster.stop(leader);
        while !self.cluster.machines[leader].is_dead() {
            meter::waited("the stop of the root group's leader", begun, 1_000)?;
            time::sleep(LATENCY).await;
        }
        Ok(())
    }
}
