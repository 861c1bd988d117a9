//! The drill of drives with copy on write that have no space left. A store must start from its reserves, wait if a snapshot holds those,
//! and open a drive again whose sync has failed.

use super::backup::{repeated, soon};
use super::{BUCKET, Store, on_own_machine, served, until};
use crate::{Verdict, demand, done, same};
use futures::future::{join, join_all};
use jepsen_like::s3::{Client, Content};
use protocol::Scheme;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{CopyOnWrite, SimDrive};
use runtime::time::{Instant, now, sleep};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::collections::BTreeMap;
use std::time::Duration;

/// Machines, the drives of each, and their scheme.
const SHAPES: [(usize, usize, Scheme); 4] = [
    (1, 1, Scheme::Replicas { n: 1 }),
    (1, 2, Scheme::Replicas { n: 2 }),
    (1, 3, Scheme::ReedSolomon { k: 2, m: 1 }),
    (3, 1, Scheme::Replicas { n: 3 }),
];
/// An inline object, and one with shards.
const OBJECT_BYTES: [usize; 2] = [100, 40_000];
const OBJECTS: usize = 12;
const WRITERS: usize = 4;
const WRITING: Duration = Duration::from_secs(120);
/// Enough for many attempts to open a drive.
const WAITING: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    /// The quota is lowered to what the stopped store has.
    Quota,
    /// Another program fills the pool after a snapshot, while the store runs.
    Neighbour,
    /// The same while it is stopped, so the snapshot holds the reserves.
    PinnedReserve,
    FailedSyncs,
    /// A drive goes back to a snapshot while it waits for space.
    Rollback,
}

struct SpaceTrial {
    store: Store,
    objects: BTreeMap<String, Content>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    use Trial::*;
    let trial = [FailedSyncs, Quota, Neighbour, PinnedReserve, FailedSyncs, Rollback][(seed % 6) as usize];
    // Only a group's only replica has no other that would correct it.
    let (zones, drives_per_node, scheme) = if trial == Rollback { SHAPES[0] } else { SHAPES[(seed / 6 % 4) as usize] };
    let kind = if random.random() { CopyOnWrite::Btrfs } else { CopyOnWrite::Zfs };
    let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme };
    let knobs = Knobs { partitions: 1, segment_bytes: 4 << 20, collect_after_ms: 2_000, ..Knobs::usual(&shape) };
    on_own_machine("no-space-drill", Outsider::StoreDrill, async move {
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let mut space = SpaceTrial { store, objects: BTreeMap::new() };
        let verdict = async {
            space.found_store(kind).await?;
            match trial {
                Quota => space.start_at_a_quota().await,
                Neighbour => space.start_beside_a_neighbour().await,
                PinnedReserve => space.wait_for_space().await,
                FailedSyncs => space.write_through_failed_syncs().await,
                Rollback => space.refuse_an_old_copy().await,
            }
        }
        .await;
        space.store.end((trial, kind, zones, drives_per_node), verdict).await
    })
    .await
}

impl SpaceTrial {
    async fn found_store(&mut self, kind: CopyOnWrite) -> Verdict {
        self.drives().iter().for_each(|drive| drive.set_copy_on_write(kind));
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.store.await_level().await?;
        for number in 0..OBJECTS {
            let key = format!("object-{number}");
            let content = self.store.put(&key, OBJECT_BYTES[number % 2]).await?;
            self.objects.insert(key, content);
        }
        Ok(())
    }

    async fn start_at_a_quota(&mut self) -> Verdict {
        self.cut_power();
        self.drives().iter().for_each(|drive| drive.set_hidden_quota(Some(drive.used_bytes())));
        self.restart();
        self.serves_across_a_power_cut().await
    }

    async fn start_beside_a_neighbour(&mut self) -> Verdict {
        self.drives().iter().for_each(SimDrive::take_snapshot);
        for free_mib in [200, 60, 20, 0] {
            self.drives().iter().for_each(|drive| drive.set_free(Some(free_mib << 20)));
            sleep(Duration::from_secs(2)).await;
        }
        self.serves_across_a_power_cut().await
    }

    async fn wait_for_space(&mut self) -> Verdict {
        self.cut_power();
        for drive in self.drives() {
            drive.take_snapshot();
            drive.set_full(true);
        }
        self.restart();
        sleep(WAITING).await;
        demand(self.store.cluster.machines.iter().all(|machine| !machine.is_dead()), || "a node has ended for lack of space".to_owned())?;
        // One after another, so that a node starts with some of its drives and takes in the others.
        for drive in self.drives() {
            drive.drop_snapshots();
            sleep(Duration::from_secs(self.store.random.random_range(0..20))).await;
        }
        self.await_all_drives().await?;
        self.reads_lists_and_deletes().await
    }

    async fn write_through_failed_syncs(&mut self) -> Verdict {
        let end = now() + WRITING;
        let writers = Vec::from_iter((0..WRITERS).map(|writer| write_until(self.store.client(), writer, end)));
        let (written, ()) = join(join_all(writers), self.fail_syncs_until(end)).await;
        self.await_all_drives().await?;
        // So far, restarts may have brought all drives back.
        let reopenings = || runtime::side::probes().get("node: a drive that waited for space is in service").copied();
        let before = reopenings();
        self.drives()[0].fail_next_sync_for_space(&mut self.store.random);
        until(|| Ok((reopenings() == before).then(|| "no drive was opened again".to_owned()))).await?;
        self.await_all_drives().await?;
        let content = self.store.put("after-the-faults", OBJECT_BYTES[1]).await?;
        // What a reopened drive has served or acknowledged must be durable.
        self.cut_power();
        self.restart();
        self.store.reads_as("after-the-faults", content).await?;
        for (key, content) in written.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter().flatten() {
            self.store.reads_as(&key, content).await?;
        }
        self.reads_lists_and_deletes().await
    }

    /// Also while a drive is being opened again. Now and then the power of a machine fails too.
    async fn fail_syncs_until(&mut self, end: Instant) {
        let drives = self.drives();
        let Store { cluster, random } = &mut self.store;
        while now() < end {
            let drive = drives.choose(random).expect("there are some");
            drive.fail_next_sync_for_space(random);
            sleep(Duration::from_millis(random.random_range(0..16_000))).await;
            if random.random_ratio(1, 8) {
                let index = random.random_range(0..cluster.machines.len());
                cluster.cut_power(index, random);
                cluster.machines[index].restart();
            }
        }
        drives.iter().for_each(SimDrive::disarm);
    }

    async fn refuse_an_old_copy(&mut self) -> Verdict {
        let drive = self.drives().remove(0);
        let snapshot = drive.copy("snapshot");
        let client = self.store.client();
        served("the deletion", || client.delete(BUCKET, "object-0")).await?;
        drive.fail_next_sync_for_space(&mut self.store.random);
        let node = self.store.cluster.node(0).ok_or("the node has ended")?;
        // The first attempt to open it comes a second later at the earliest.
        until(|| Ok(node.report().drives[0].closed.is_none().then(|| "the drive is open".to_owned()))).await?;
        drive.bring_back(&snapshot);
        let end = now() + WAITING;
        while now() < end {
            demand(client.head(BUCKET, "object-0").await.is_err(), || "a deleted object is served from an old copy".to_owned())?;
            sleep(Duration::from_millis(200)).await;
        }
        let closed = node.report().drives.remove(0).closed;
        demand(closed.as_ref().is_some_and(|why| why.contains("snapshot")), || format!("the old copy is reported as {closed:?}"))
    }

    async fn serves_across_a_power_cut(&mut self) -> Verdict {
        self.reads_lists_and_deletes().await?;
        self.cut_power();
        self.restart();
        self.reads_lists_and_deletes().await
    }

    /// Deletes a few of the objects.
    async fn reads_lists_and_deletes(&mut self) -> Verdict {
        for (key, content) in &self.objects {
            self.store.reads_as(key, *content).await?;
        }
        let client = self.store.client();
        for _ in 0..4 {
            let (key, _) = self.objects.pop_first().expect("no trial deletes all");
            served("a deletion", || client.delete(BUCKET, &key)).await?;
        }
        let listed = repeated("the listing", || client.list_all(BUCKET, "object", 1000)).await?;
        same("the number of listed objects", listed.len(), self.objects.len())
    }

    async fn await_all_drives(&self) -> Verdict {
        let machines = self.store.cluster.machines.len();
        until(|| Ok((0..machines).find_map(|index| self.store.lacks_for_full_service(index)))).await
    }

    fn cut_power(&mut self) {
        let Store { cluster, random } = &mut self.store;
        (0..cluster.machines.len()).for_each(|index| cluster.cut_power(index, random));
    }

    fn restart(&self) {
        self.store.cluster.machines.iter().for_each(|machine| machine.restart());
    }

    fn drives(&self) -> Vec<SimDrive> {
        self.store.cluster.machines.iter().flat_map(|machine| machine.drives().to_vec()).collect()
    }
}

/// Stores new objects until `end`, and returns those that were acknowledged. A read may fail meanwhile, but must not miss one of them.
async fn write_until(client: Client, writer: usize, end: Instant) -> Result<Vec<(String, Content)>, String> {
    let mut written: Vec<(String, Content)> = Vec::new();
    for number in (0..usize::MAX).take_while(|_| now() < end) {
        let key = format!("written-{writer}-{number}");
        let content = Content::repeating((number * WRITERS + writer) as u64, OBJECT_BYTES[number % 2] as u64);
        if let Some((last, _)) = written.last()
            && let Err(error) = client.head(BUCKET, last).await
            && error.status() == Some(404)
        {
            return done(last, Err(error));
        }
        if client.put(BUCKET, &key, content).await.is_ok() {
            written.push((key, content));
        }
        sleep(Duration::from_millis(500)).await;
    }
    Ok(written)
}
