//! The drill of a quota that the free space does not show, on one machine with one drive or with three.
//!
//! On btrfs the drives hold their margins ahead of time. A drive without copy on write does not expect a quota, and only notices it.

use super::backup::{repeated, soon};
use super::{BUCKET, Store, on_own_machine, served};
use crate::{Verdict, demand};
use futures::future::join_all;
use jepsen_like::s3::Content;
use protocol::Scheme;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{CopyOnWrite, Habits, SimDrive, shrink_limits};
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const LARGE_BYTES: usize = 5 << 20;
/// Its shards are too large to pass as notes or headers do.
const SMALL_BYTES: usize = 300 << 10;
/// Together they have more under way than a margin holds.
const UPLOADERS: usize = 6;
const UPLOADS_MAX: usize = 40;
const PAUSE: Duration = Duration::from_secs(5);

struct QuotaTrial {
    store: Store,
    objects: BTreeMap<String, Content>,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    // A shrunk slot is smaller than a large object's shard.
    shrink_limits(BTreeSet::new());
    let (drives_per_node, scheme) = [(1, Scheme::Replicas { n: 1 }), (3, Scheme::ReedSolomon { k: 2, m: 1 })][seed as usize % 2];
    let is_btrfs = seed % 5 != 4;
    let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node, scheme };
    let knobs = Knobs { partitions: 1, drives: Habits::default(), collect_after_ms: 2_000, ..Knobs::usual(&shape) };
    on_own_machine("hidden-quota-drill", Outsider::StoreDrill, async move {
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let mut trial = QuotaTrial { store, objects: BTreeMap::new() };
        let verdict = trial.go_through(is_btrfs).await;
        trial.store.end((drives_per_node, is_btrfs), verdict).await
    })
    .await
}

impl QuotaTrial {
    async fn go_through(&mut self, is_btrfs: bool) -> Verdict {
        self.drives().iter().filter(|_| is_btrfs).for_each(|drive| drive.set_copy_on_write(CopyOnWrite::Btrfs));
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.store.await_level().await?;
        // The margin of a much smaller drive is only a few pieces of its ballast.
        self.raise_quota(150 << 20);
        self.fill("first").await?;
        self.stays_usable("at-first", is_btrfs).await?;

        self.store.cluster.machines[0].kill();
        self.store.cluster.machines[0].restart();
        if is_btrfs {
            self.stays_usable("after-a-start", is_btrfs).await?;
        }

        self.raise_quota(50 << 20);
        self.await_room("raised").await?;
        self.fill("second").await?;
        // The ballast is not synced, so this may cost a part of the margin. Reads and deletions must not depend on it.
        self.store.cluster.cut_power(0, &mut self.store.random);
        self.store.cluster.machines[0].restart();
        for (key, content) in std::mem::take(&mut self.objects) {
            self.store.reads_as(&key, content).await?;
            let client = self.store.client();
            served("a deletion", || client.delete(BUCKET, &key)).await?;
        }
        self.await_room("freed").await
    }

    fn raise_quota(&mut self, room_bytes_min: u64) {
        let room_bytes = room_bytes_min + self.store.random.random_range(0..20 << 20);
        self.drives().iter().for_each(|drive| drive.set_hidden_quota(Some(drive.used_bytes() + room_bytes)));
    }

    /// Each uploader stores large objects until one gets 507.
    async fn fill(&mut self, prefix: &str) -> Verdict {
        let client = &self.store.cluster.client(0).with_timeout(Duration::from_secs(120));
        let upload = |uploader: usize| async move {
            let mut stored = Vec::new();
            for number in 0..UPLOADS_MAX {
                let key = format!("{prefix}-{uploader}-{number}");
                let content = Content::repeating((uploader * UPLOADS_MAX + number) as u64, LARGE_BYTES as u64);
                match client.put(BUCKET, &key, content).await {
                    Ok(_) => stored.push((key, content)),
                    Err(error) if error.status() == Some(507) => return Ok(stored),
                    Err(_) => sleep(PAUSE).await,
                }
            }
            Err(format!("none of {UPLOADS_MAX} uploads got 507, and {} were stored", stored.len()))
        };
        for stored in join_all((0..UPLOADERS).map(upload)).await {
            self.objects.extend(stored?);
        }
        Ok(())
    }

    async fn stays_usable(&mut self, key: &str, has_margin: bool) -> Verdict {
        let operator = self.store.cluster.following_operator();
        repeated("the status at the quota", || async {
            let status = operator.overview(now() + PAUSE).await;
            let text = status.to_string();
            let overstates = has_margin && text.contains("writes are refused");
            demand(!status.is_well() && text.contains("as at a quota") && !overstates, || text.clone())
        })
        .await?;
        if has_margin {
            let content = self.store.put(key, SMALL_BYTES).await?;
            self.store.reads_as(key, content).await?;
        }
        let client = self.store.client();
        served("a deletion", || client.delete(BUCKET, key)).await.map(drop)
    }

    async fn await_room(&mut self, key: &str) -> Verdict {
        let operator = self.store.cluster.following_operator();
        repeated("the status with room", || async {
            let status = operator.overview(now() + PAUSE).await;
            demand(status.is_well(), || format!("{key}: {status}"))
        })
        .await?;
        // The root leader learns of the room from the next heartbeat.
        sleep(PAUSE).await;
        let content = self.store.put(key, LARGE_BYTES).await?;
        self.objects.insert(key.to_owned(), content);
        Ok(())
    }

    fn drives(&self) -> Vec<SimDrive> {
        self.store.cluster.machines[0].drives().to_vec()
    }
}
