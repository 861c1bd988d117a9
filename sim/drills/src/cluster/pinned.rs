//! The drill of a store whose file system has a snapshot. Odd seeds run on btrfs, and even ones on ZFS.
//!
//! - No slot is vacuumed while the snapshot pins it, also after a power cut. Nothing counts as reclaimed or returning.
//! - The status names the snapshot, also when all that it has of the slots is deleted.
//! - Once the snapshot is gone, the vacuums follow without a command.

use super::backup::soon;
use super::{BUCKET, Store, on_own_machine, served, until};
use crate::{Verdict, demand, same};
use protocol::Scheme;
use rand_chacha::ChaCha12Rng;
use runtime::side::{CopyOnWrite, SimDrive};
use runtime::time::sleep;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::time::Duration;

const OBJECTS: usize = 300;
/// Too large to be inline.
const OBJECT_BYTES: usize = 20_000;
/// Longer than it takes to collect garbage, and then to vacuum a slot.
const SETTLING: Duration = Duration::from_secs(90);

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("pinned-drill", Outsider::StoreDrill, async move {
        let kind = if seed % 2 == 1 { CopyOnWrite::Btrfs } else { CopyOnWrite::Zfs };
        let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 1, scheme: Scheme::Replicas { n: 1 } };
        let knobs = Knobs { partitions: 1, collect_after_ms: 500, copy_on_write: Some(kind), ..Knobs::usual(&shape) };
        let mut store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let verdict = store.delete_under_snapshots().await;
        store.end(kind, verdict).await
    })
    .await
}

fn slot_bytes(drive: &SimDrive) -> u64 {
    drive.files().iter().filter(|file| file.name.ends_with(".slot")).map(|file| file.bytes).sum()
}

impl Store {
    async fn delete_under_snapshots(&mut self) -> Verdict {
        create_buckets(self.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.await_level().await?;
        let drive = self.cluster.machines[0].drives()[0].clone();
        drive.tell_allocation();
        let mut objects = Vec::new();
        for key in (0..OBJECTS).map(|number| number.to_string()) {
            objects.push((self.put(&key, OBJECT_BYTES).await?, key));
        }
        let (kept, deleted): (Vec<_>, Vec<_>) = objects.iter().enumerate().partition(|(number, _)| number % 3 == 0);

        drive.take_snapshot();
        let (full_bytes, client) = (slot_bytes(&drive), self.client());
        for (_, (_, key)) in deleted {
            served(key, || client.delete(BUCKET, key)).await?;
        }
        for _ in 0..2 {
            sleep(SETTLING).await;
            demand(slot_bytes(&drive) >= full_bytes, || "a slot was vacuumed while a snapshot pins it".to_owned())?;
            self.status_names_snapshots(true).await?;
            same("the bytes that count as reclaimed", drive::metrics::figures().given_back_bytes, 0)?;
            self.cluster.cut_power(0, &mut self.random);
            self.cluster.machines[0].restart();
        }

        drive.drop_snapshots();
        until(|| Ok((slot_bytes(&drive) > full_bytes * 2 / 3).then(|| "no vacuum follows the snapshot's removal".to_owned()))).await?;
        sleep(SETTLING).await;
        self.status_names_snapshots(false).await?;
        for (_, (content, key)) in &kept {
            self.reads_as(key, *content).await?;
        }

        drive.take_snapshot();
        let client = self.client();
        for (_, (_, key)) in kept {
            served(key, || client.delete(BUCKET, key)).await?;
        }
        sleep(SETTLING * 2).await;
        self.status_names_snapshots(true).await
    }

    async fn status_names_snapshots(&self, exist: bool) -> Verdict {
        let status = self.cluster.operator().overview(soon()).await.to_string();
        let is_right = status.contains("snapshots of the file system") == exist && !(exist && status.contains("returning: "));
        demand(is_right, || format!("snapshots exist: {exist}, and the status says: {status}"))
    }
}
