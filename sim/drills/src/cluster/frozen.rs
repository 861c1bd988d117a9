//! The drill of a frozen node. Each of three machines freezes in turn, so the root leader does too. Every volume needs all three, and the
//! first freezes before any volume is built. PUTs on the other two must succeed at their first attempt, whenever they begin.
//! Afterwards [one drive hangs](super::hung_drive), there and in a store of one machine.

use super::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine};
use crate::Verdict;
use futures::future::try_join_all;
use jepsen_like::s3::Content;
use protocol::Scheme;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::time::Duration;

const NODES: usize = 3;
/// The PUTs of one freeze, and the time between their beginnings.
const PUTS: u32 = 20;
const PUT_EVERY: Duration = Duration::from_millis(300);
/// One size is stored in a blob, the other inline.
const OBJECT_BYTES: [u64; 3] = [40_000, 40_000, 100];
/// After so long, no gateway suspects a node that has returned, and none uses a stand-in.
const FORGOTTEN: Duration = Duration::from_secs(45);

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let (drives_per_node, scheme) =
        if random.random() { (2, Scheme::ReedSolomon { k: DATA, m: PARITY }) } else { (1, "replicas(3)".parse().expect("it is a scheme")) };
    let shape = Shape { zones: NODES, nodes_per_zone: 1, drives_per_node, scheme };
    let knobs = Knobs { partitions: 2, ..Knobs::usual(&shape) };
    on_own_machine("frozen-drill", Outsider::StoreDrill, async move {
        let mut store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let verdict = async {
            store.freeze_each().await?;
            store.hang_a_drive().await
        }
        .await;
        store.end(scheme, verdict).await?;

        let shape = Shape { zones: 1, drives_per_node: 6, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY }, ..shape };
        store.cluster = Cluster::start_at(Site::Peer, store.random.random(), &shape, &Knobs { partitions: 1, ..Knobs::usual(&shape) });
        let verdict = store.hang_a_needed_drive().await;
        store.end("one machine", verdict).await
    })
    .await
}

impl Store {
    async fn freeze_each(&mut self) -> Verdict {
        create_buckets(self.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        self.await_level().await?;
        let first = self.random.random_range(0..NODES);
        for turn in 0..NODES {
            time::sleep(FORGOTTEN + Duration::from_millis(self.random.random_range(0..1000))).await;
            for nth in 0..turn * 4 {
                self.put(&format!("before-{nth}"), 40_000).await?;
            }
            let leads = |index: &usize| self.cluster.node(*index).is_some_and(|node| node.host().leads(protocol::ROOT).is_some());
            let leader = (0..NODES).find(leads);
            let frozen = leader.filter(|_| turn == NODES - 1).unwrap_or((first + turn) % NODES);
            self.cluster.machines[frozen].pause();
            let outcome = self.put_without(frozen).await;
            self.cluster.machines[frozen].resume();
            outcome.map_err(|why| format!("in turn {turn}, machine {frozen} froze while {leader:?} led the root group: {why}"))?;
        }
        Ok(())
    }

    async fn put_without(&self, frozen: usize) -> Verdict {
        let put = |nth: u32| {
            let client = self.cluster.client((frozen + 1 + nth as usize % 2) % NODES);
            let content = Content::repeating(nth.into(), OBJECT_BYTES[nth as usize % OBJECT_BYTES.len()]);
            async move {
                time::sleep(PUT_EVERY * nth).await;
                let outcome = client.put(BUCKET, &format!("key-{nth}"), content).await;
                outcome.map(drop).map_err(|error| format!("the PUT after {:?} failed: {error}", PUT_EVERY * nth))
            }
        };
        try_join_all((0..PUTS).map(put)).await.map(drop)
    }
}
