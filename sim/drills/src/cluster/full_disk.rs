//! The drill of one disk that another program fills, in stores whose every volume needs all drives.
//!
//! - Objects of all sizes go around that disk with full parity, also after a power cut.
//! - The garbage that the metadata copy holds stays meanwhile, and so do the remains of a cut upload.
//! - Once the other disks are short too, both give way. Large objects are then refused, and small ones still fit.
//! - When the disks have room again, the objects get the scheme of their class.

use super::backup::{repeated, soon};
use super::shards::intact_slots;
use super::{BUCKET, PATIENCE, Store, on_own_machine, served, until_within};
use crate::{Verdict, demand};
use jepsen_like::s3::{Content, Payload, Request, Tamper};
use protocol::limits::{INLINE_BYTES_MAX, SMALL_OBJECT_BYTES_MAX};
use protocol::{BlobId, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive};
use runtime::time::{now, sleep, timeout};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Machines, the drives of each, and their scheme. With one shard less, each scheme keeps its parity.
const STORES: [(usize, usize, Scheme); 3] =
    [(3, 1, Scheme::ReedSolomon { k: 2, m: 1 }), (1, 6, Scheme::ReedSolomon { k: 4, m: 2 }), (1, 4, Scheme::ReedSolomon { k: 2, m: 2 })];
const BLOB_BYTES: usize = 1 << 20;
const SMALL_BYTES: usize = 20_000;
const LARGE_BYTES: usize = SMALL_OBJECT_BYTES_MAX as usize + 1;
/// What the simulated drives have free when they are short of space, but not full.
const SHORT_FREE_BYTES: u64 = 500 << 20;
/// In the names of the files with a copy's rows. Refusing its manifest too would make the old copy unreadable, which then holds nothing.
const COPY_SEGMENTS: &str = ".g1-";
/// Longer than it takes to find and delete garbage and remains that are not held.
const WATCHED_FOR: Duration = Duration::from_secs(240);

struct FullDiskTrial {
    store: Store,
    objects: BTreeMap<String, Content>,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    let (zones, drives_per_node, scheme) = STORES[seed as usize % STORES.len()];
    let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme };
    // Stand-ins with full parity stay for the rebuild delay of a zone, which this makes two minutes.
    let knobs = Knobs { partitions: 1, blob_bytes: BLOB_BYTES, rebuild_after_ms: 20_000, ..Knobs::usual(&shape) };
    on_own_machine("full-disk-drill", Outsider::StoreDrill, async move {
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let mut trial = FullDiskTrial { store, objects: BTreeMap::new() };
        let verdict = trial.go_through().await;
        trial.store.end((zones, drives_per_node), verdict).await
    })
    .await
}

impl FullDiskTrial {
    async fn go_through(&mut self) -> Verdict {
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.store.await_level().await?;
        let garbage = self.store_and_copy().await?;
        let remains = self.cut_an_upload().await?;

        let mut others = self.drives();
        let full = others.swap_remove(self.store.random.random_range(0..others.len()));
        // Either nothing is left, or a part of the margin.
        full.set_free(Some(if self.store.random.random() { 0 } else { 310 << 20 }));
        let before = self.store.blobs();
        self.add_objects(&[1, INLINE_BYTES_MAX, SMALL_BYTES, LARGE_BYTES]).await?;
        self.cut_power();
        self.add_objects(&[1, SMALL_BYTES, LARGE_BYTES]).await?;
        self.delete_behind_the_copy().await?;
        sleep(WATCHED_FOR).await;
        let blobs = self.store.blobs();
        demand(garbage.is_subset(&blobs), || "the metadata copy holds its garbage no longer, although writes go on".to_owned())?;
        demand(remains.is_subset(&blobs), || "the remains of an upload are deleted before their day, although writes go on".to_owned())?;
        let status = self.fetch_status().await;
        demand(status.contains(" is full ") && !status.contains("writes are refused"), || status.clone())?;

        others.iter().for_each(|drive| drive.set_free(Some(SHORT_FREE_BYTES)));
        let kept = &garbage | &remains;
        until_within(2 * PATIENCE, || Ok(self.store.blobs().intersection(&kept).next().map(|blob| format!("{blob} still stays")))).await?;
        // Longer than a write waits for the space of what was just deleted.
        sleep(PATIENCE).await;
        self.demand_refusal().await?;
        self.add_objects(&[1, SMALL_BYTES]).await?;

        let narrow = &self.whole_blobs(self.store.scheme().total() - 1) - &before;
        demand(!narrow.is_empty(), || "no blob has gone around the full disk".to_owned())?;
        for drive in self.drives() {
            drive.set_free(None);
            drive.set_refuses_writes(&[]);
        }
        self.await_usual_scheme(&before).await?;
        for (key, content) in &self.objects {
            self.store.reads_as(key, *content).await?;
        }
        Ok(())
    }

    /// Returns the blobs of an object that the metadata copy lists.
    async fn store_and_copy(&mut self) -> Result<BTreeSet<BlobId>, String> {
        self.store.put("deleted", SMALL_BYTES).await?;
        let operator = self.store.cluster.following_operator();
        repeated("a copy", || operator.copy_metadata(|_| ())).await?;
        Ok(self.whole_blobs(self.store.scheme().total()))
    }

    /// Deletes that object, and keeps the copy from being renewed.
    async fn delete_behind_the_copy(&mut self) -> Verdict {
        // After a start the nodes compare their copies with the metadata, which the refusal would prevent too.
        sleep(Duration::from_secs(90)).await;
        self.drives().iter().for_each(|drive| drive.set_refuses_writes(&[COPY_SEGMENTS]));
        let client = self.store.client();
        served("a deletion", || client.delete(BUCKET, "deleted")).await.map(drop)
    }

    async fn cut_an_upload(&mut self) -> Result<BTreeSet<BlobId>, String> {
        let before = self.store.blobs();
        let tamper = Tamper { pace: Some((BLOB_BYTES / 16, Duration::from_millis(60))), ..Tamper::default() };
        let content = Content::repeating(1, 9 * BLOB_BYTES as u64);
        let request = Request::object("PUT", BUCKET, "cut").source(content).payload(Payload::Unsigned).tamper(tamper);
        let client = self.store.client();
        let mut upload = std::pin::pin!(client.put_with(request));
        demand(timeout(Duration::from_secs(5), &mut upload).await.is_err(), || "the upload has ended too early".to_owned())?;
        self.cut_power();
        served("a listing", || client.list_all(BUCKET, "", 10)).await?;
        let remains = &self.whole_blobs(self.store.scheme().total()) - &before;
        demand(!remains.is_empty(), || "the cut upload has left nothing".to_owned())?;
        Ok(remains)
    }

    async fn demand_refusal(&mut self) -> Verdict {
        let client = self.store.client();
        let answer = client.put(BUCKET, "refused", Content::repeating(1, LARGE_BYTES as u64)).await;
        let status = self.fetch_status().await;
        demand(answer.as_ref().is_err_and(|error| error.status() == Some(507)), || format!("a large write gets {answer:?}: {status}"))
    }

    async fn fetch_status(&self) -> String {
        self.store.cluster.operator().overview(now() + Duration::from_secs(5)).await.to_string()
    }

    /// Waits until every object with blobs, all of which are newer than `before`, has them in the scheme of its class.
    async fn await_usual_scheme(&self, before: &BTreeSet<BlobId>) -> Verdict {
        let lengths = self.objects.values().map(|content| content.length as usize).filter(|bytes| *bytes > INLINE_BYTES_MAX);
        let count: usize = lengths.map(|bytes| bytes.div_ceil(BLOB_BYTES)).sum();
        until_within(5 * PATIENCE, || {
            let whole = self.store.blobs_since(before).len();
            Ok((whole < count).then(|| format!("only {whole} of {count} blobs have their usual scheme")))
        })
        .await
    }

    async fn add_objects(&mut self, sizes: &[usize]) -> Verdict {
        for bytes in sizes {
            let key = self.objects.len().to_string();
            let content = self.store.put(&key, *bytes).await?;
            self.objects.insert(key, content);
        }
        Ok(())
    }

    /// The blobs that have exactly so many shards.
    fn whole_blobs(&self, slots: usize) -> BTreeSet<BlobId> {
        let shards = self.store.shards();
        shards.iter().map(|shard| shard.blob).filter(|blob| intact_slots(&shards, *blob) == slots).collect()
    }

    fn cut_power(&mut self) {
        (0..self.store.cluster.machines.len()).for_each(|index| self.store.cluster.cut_power(index, &mut self.store.random));
        self.store.cluster.machines.iter().for_each(Machine::restart);
    }

    fn drives(&self) -> Vec<SimDrive> {
        self.store.cluster.machines.iter().flat_map(Machine::drives).cloned().collect()
    }
}
