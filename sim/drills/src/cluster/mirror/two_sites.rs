//! The drill of two data machines and a witness. It grows from one machine by the advice of the status. Then each machine in turn loses
//! power or is cut off, under writes.
//!
//! - Without the witness, no machine goes on alone.
//! - With it, all objects are read without a command. Large writes go on with two drives on each machine, or with `single_copy_writes`.
//! - The witness gets no shard, and the store becomes well by itself.

use super::{BUCKET, MirrorTrial, PATIENCE, PAUSE, Store, on_own_machine, until, write};
use crate::{Verdict, demand, done};
use control::Holds;
use control::policy::durability::Domain;
use jepsen_like::s3::Content;
use node_health::overview::Overview;
use node_local::drives::addition::{self, AdditionRequest};
use node_operator::operator::ClassRequest;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side;
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, MirrorRules, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::TransientFaults;
use sim::plan::{DriveAddress, Plan};
use std::sync::Mutex;
use std::time::Duration;

const WITNESS: usize = 2;

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("two-sites-drill", Outsider::StoreDrill, async move {
        let (drives, single_copy) = [(2, false), (1, true), (1, false)][(seed % 3) as usize];
        let mut plan = Plan::draw("two-sites", &scenario(drives), seed).expect("the drill writes a sound scenario");
        plan.knobs.inline_bytes_max = protocol::limits::INLINE_BYTES_MAX;
        let cluster = Cluster::start_planned_at(Site::Drill, &plan);
        let rules = MirrorRules { single_copy_writes: single_copy, ..MirrorRules::default() };
        (0..=WITNESS).for_each(|index| cluster.set_mirror_rules(index, rules));
        let (keys, client) = (Mutex::default(), cluster.client(random.random_range(0..WITNESS)).with_timeout(PAUSE * 2));
        let writing = write(client, &keys, ChaCha12Rng::seed_from_u64(random.random()));
        let mut store = Store { cluster, random };
        let mut trial = MirrorTrial { store: &mut store, keys: &keys, absent: None, children: 0, shares_a_disk: false, begins_old: false };
        let verdict = runtime::select! {
            verdict = trial.grow_and_lose_machines(drives, single_copy) => verdict,
            never = writing => match never {},
        };
        store.end((drives, single_copy), verdict).await
    })
    .await
}

/// Only its machines count. Its changes say that the first is the only founder.
fn scenario(drives: usize) -> String {
    format!(
        r#"# Claim: either of two machines may fail.
invariants = ["I1"]
runs_on = ["sim"]
cluster = {{ zones = 3, nodes_per_zone = 1, drives_per_node = {drives}, scheme = "replicas({drives})" }}
knobs = {{ partitions = 2 }}
workload = [{{ kind = "put-get-delete", clients = 1, keys = 1, object_bytes = "1..32KiB", until = "8s" }}]
change = [{{ do = ["join zone 2", "join zone 3"] }}]
expect = {{ reads = "linearizable", acknowledged = "never lost" }}
"#
    )
}

impl MirrorTrial<'_> {
    async fn grow_and_lose_machines(&mut self, drives: usize, single_copy: bool) -> Verdict {
        let first = self.store.cluster.client(0);
        create_buckets(first.clone(), vec![BUCKET.to_owned()], now() + PATIENCE).await?;
        self.store.await_level().await?;
        self.put_large(&first).await?;
        self.join(1, drives, Holds::Both).await?;
        if self.store.random.random() {
            self.follow_advice("--witness").await?;
            self.cut_off(1);
            sleep(Duration::from_secs(80)).await;
            let fences: Vec<_> = (0..2).filter_map(|index| self.store.cluster.node(index)).flat_map(|node| node.host().fences()).collect();
            demand(fences.is_empty(), || "a machine has gone on alone".to_owned())?;
            side::heal_all();
        }
        self.join(WITNESS, 1, Holds::Metadata).await?;
        self.follow_advice("--survives zone").await?;
        let mut victims = [0, 1, WITNESS];
        victims.shuffle(&mut self.store.random);
        for victim in victims {
            let takes_large = drives > 1 || single_copy || victim == WITNESS;
            self.lose_machine(victim, takes_large).await.map_err(|text| format!("without machine {victim}: {text}"))?;
        }
        let slots = self.store.cluster.machines[WITNESS].drives()[0].inspect().list("slots").unwrap_or_default();
        demand(slots.is_empty(), || "the witness has shards".to_owned())?;
        self.read_all().await
    }

    async fn join(&mut self, node: usize, drives: usize, holds: Holds) -> Verdict {
        let Store { cluster, random } = &mut *self.store;
        let token = done("inviting", cluster.operator().invite(Some(cluster.zone_of(node)), 1, PATIENCE * 30, now() + PATIENCE).await)?;
        for drive in 0..drives {
            let (uuid, asked_ms) = (random.random(), cluster.machines[node].wall_ms().0);
            let request = AdditionRequest { uuid, asked_ms, media: String::new(), holds, best_effort: false };
            done("the request", addition::request(&cluster.machines[node].drives()[drive].mount_again(), &request))?;
            cluster.list_folder(DriveAddress { node, drive });
        }
        cluster.hand_invitation(node, token, None);
        TransientFaults::drawn(cluster).during(sleep(PAUSE)).await;
        let added = || cluster.node(node).map_or(0, |node| node.storage().status().len());
        until(|| Ok((added() < drives).then(|| format!("machine {node} has not joined: {:?}", cluster.join_failure(node))))).await
    }

    /// Runs the advised `class set`. The advice must contain `wanted`.
    async fn follow_advice(&mut self, wanted: &str) -> Verdict {
        let operator = self.store.cluster.operator();
        let map = done("reading the map", operator.control().live_map_now(now() + PATIENCE).await)?;
        // A witness that joins a mirror may be taken in at once.
        if map.waiting_advice().is_none() && map.survives() == Some(Domain::Zone) {
            return self.until_status("the status is not well", Overview::is_well).await;
        }
        let advice = map.waiting_advice().unwrap_or_default();
        demand(advice.contains(wanted), || format!("the advice is {advice:?}"))?;
        let request = ClassRequest {
            scheme: advice.split('\'').nth(1).and_then(|scheme| scheme.parse().ok()),
            survives: Some([Domain::Zone, Domain::Drive].into_iter().find(|domain| advice.contains(&format!("--survives {domain}")))),
            best_effort: advice.contains("--best-effort"),
            ..ClassRequest::default()
        };
        done("the advised command", self.store.command(|| operator.set_class(&request, false, now() + PATIENCE)).await)?;
        self.until_status("the status is not well", Overview::is_well).await
    }

    async fn lose_machine(&mut self, victim: usize, takes_large: bool) -> Verdict {
        let loses_power = self.store.random.random();
        tracing::info!(victim, loses_power, "a machine fails");
        if loses_power {
            self.store.cluster.cut_power(victim, &mut self.store.random);
        } else {
            self.cut_off(victim);
        }
        let client = self.store.cluster.client(usize::from(victim == 0));
        sleep(PAUSE * self.store.random.random_range(8..30)).await;
        self.read_all_by(&client).await?;
        if takes_large {
            self.put_large(&client).await?;
        } else {
            crate::cluster::served("a small PUT", || client.put(BUCKET, "small", Content::repeating(0, 100))).await?;
            let put = client.put(BUCKET, "refused", Content::repeating(0, 20_000)).await;
            demand(put.is_err(), || "a large object was stored on one drive".to_owned())?;
        }
        if loses_power {
            self.store.cluster.machines[victim].restart();
        }
        side::heal_all();
        // The next incident comes before the machine has caught up.
        self.store.faults().during(sleep(PAUSE)).await;
        self.until_status("the status is not well", Overview::is_well).await
    }

    fn cut_off(&self, index: usize) {
        let mut others = self.store.cluster.machines.clone();
        side::partition(&[others.remove(index)], &others);
    }
}
