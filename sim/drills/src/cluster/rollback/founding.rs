//! The small stores that are set back, and how each is founded.

use super::PAUSE;
use crate::cluster::backup::{repeated, soon};
use crate::cluster::{Store, until};
use crate::{Verdict, demand, done};
use control::{Holds, MapEdit};
use node_local::drives::addition::{self, AdditionRequest};
use node_operator::operator::ClassRequest;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::now;
use sim::cluster::{Cluster, Site};
use sim::plan::{DriveAddress, Knobs, Plan, Shape};

#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub machines: usize,
    /// Of each machine.
    pub drives: usize,
    scheme: &'static str,
    /// The first drive holds only metadata, and the others only shards.
    pub has_system_disk: bool,
}

pub(super) const LAYOUTS: [Layout; 6] = [
    Layout { machines: 1, drives: 1, scheme: "replicas(1)", has_system_disk: false },
    Layout { machines: 3, drives: 2, scheme: "rs(4,2)", has_system_disk: false },
    Layout { machines: 1, drives: 2, scheme: "replicas(2)", has_system_disk: false },
    Layout { machines: 1, drives: 3, scheme: "replicas(2)", has_system_disk: true },
    Layout { machines: 1, drives: 4, scheme: "rs(2,2)", has_system_disk: false },
    Layout { machines: 3, drives: 1, scheme: "replicas(3)", has_system_disk: false },
];

/// Only its machine counts. Its changes say that the store is founded on the first drive.
const SYSTEM_DISK: &str = r#"# Claim: metadata and shards may lie on different drives.
invariants = ["I1"]
runs_on = ["sim"]
cluster = { zones = 1, nodes_per_zone = 1, drives_per_node = 3, scheme = "replicas(1)" }
workload = [{ kind = "put-get-delete", clients = 1, keys = 1, object_bytes = "1..32KiB", until = "8s" }]
change = [{ do = ["add node 1 drive 2", "add node 1 drive 3"] }]
expect = { reads = "linearizable", acknowledged = "never lost" }
"#;

impl Layout {
    pub(super) fn start(self, seed: u64, mut random: ChaCha12Rng) -> Store {
        let scheme = self.scheme.parse().expect("the table has schemes");
        let shape = Shape { zones: self.machines, nodes_per_zone: 1, drives_per_node: self.drives, scheme };
        let knobs = Knobs {
            partitions: 2,
            // Images then differ in their tombstones, or have garbage queued.
            collect_after_ms: if random.random() { 500 } else { 30_000 },
            checkpoint_after_ms: if random.random() { 5_000 } else { 60_000 },
            scrub_within_ms: 40_000,
            audit_after_ms: 40_000,
            ..Knobs::usual(&shape)
        };
        if self.has_system_disk {
            let mut plan = Plan::draw("rollback", SYSTEM_DISK, seed).expect("the drill writes a sound scenario");
            plan.knobs = knobs;
            let mut cluster = Cluster::start_planned_at(Site::Drill, &plan);
            // For `Store::scheme`: no object is written before the class has this one.
            cluster.bootstrap.scheme = scheme;
            return Store { cluster, random };
        }
        let cluster = Cluster::start_at(Site::Drill, seed, &shape, &knobs);
        (0..self.machines).for_each(|index| cluster.give_state_folder(index));
        Store { cluster, random }
    }

    /// Waits until the new store has this layout, and is well.
    pub(super) async fn prepare(self, store: &mut Store) -> Verdict {
        store.await_level().await?;
        if self.has_system_disk {
            self.add_data_drives(store).await?;
        }
        let operator = store.cluster.following_operator();
        repeated("the first status", || async {
            let status = operator.overview(now() + PAUSE).await;
            demand(status.is_well(), || status.to_string())
        })
        .await
    }

    async fn add_data_drives(self, store: &mut Store) -> Verdict {
        let cluster = &store.cluster;
        let machine = &cluster.machines[0];
        for drive in 1..self.drives {
            let uuid = store.random.random();
            let asked_ms = machine.wall_ms().0;
            let request = AdditionRequest { uuid, asked_ms, media: String::new(), holds: Holds::Shards, best_effort: false };
            done("drive add", addition::request(&machine.drives()[drive].mount_again(), &request))?;
            cluster.list_folder(DriveAddress { node: 0, drive });
        }
        let in_use = || cluster.node(0).map_or(0, |node| node.storage().status().len());
        until(|| Ok((in_use() < self.drives).then(|| "a data drive is not in use".to_owned()))).await?;
        let operator = cluster.following_operator();
        let class = ClassRequest { scheme: Some(store.scheme()), best_effort: true, ..ClassRequest::default() };
        repeated("class set", || operator.set_class(&class, false, soon())).await?;
        let drives = vec![cluster.bootstrap.map.nodes[0].drives[0].id];
        let edit = MapEdit::SetDrives { drives, holds: Some(Holds::Metadata), media: None };
        repeated("drive set", || operator.change_map(&edit, false, soon())).await.map(drop)
    }
}
