//! [`Writers`]: clients at all gateways that put inline objects into one bucket.

use crate::cluster::Cluster;
use crate::driver::study::text;
use clap::ValueEnum;
use control::Bucket;
use futures::future::try_join_all;
use jepsen_like::s3::{Client, Content, Error, List, ListKind};
use jepsen_like::workload::Draws;
use protocol::Home;
use runtime::time;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// 2^64 divided by the golden ratio. Any run of its multiples is spread evenly.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
/// Of paced PUTs, which only count as load.
const PACED_BYTES: u64 = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum KeyPattern {
    Random,
    Ascending,
    /// One key
    Hot,
    /// A few of them are spread as evenly as thousands of random ones.
    #[value(skip)]
    Even,
}

pub struct Writers {
    seed: u64,
    bucket: Arc<Bucket>,
    clients: Vec<Client>,
    sent: AtomicU64,
    failed: AtomicU64,
    stored: Mutex<BTreeSet<String>>,
}

impl Writers {
    /// The bucket must exist.
    pub async fn new(cluster: &Cluster, bucket: &str, seed: u64) -> Result<Writers, String> {
        let bucket = cluster.operator().control().bucket_now(bucket, time::now() + Duration::from_secs(30)).await.map_err(text)?;
        let clients = (0..cluster.machines.len()).map(|index| cluster.client(index)).collect();
        Ok(Writers { seed, bucket, clients, sent: AtomicU64::new(0), failed: AtomicU64::new(0), stored: Mutex::default() })
    }

    /// The PUTs that got no answer or a server's error, so far.
    pub fn failed(&self) -> u64 {
        self.failed.load(Relaxed)
    }

    /// Sends `count` PUTs of so many `bytes`, without a pause.
    pub async fn flood(&self, pattern: KeyPattern, count: u64, bytes: u64, at_once: usize) -> Result<(), String> {
        let end = self.sent.load(Relaxed) + count;
        let work = |_: usize| async move {
            while self.sent.load(Relaxed) < end {
                self.put(pattern, bytes).await?;
            }
            Ok::<(), String>(())
        };
        try_join_all((0..at_once).map(work)).await.map(drop)
    }

    /// Sends so many PUTs a second until `end` is ready.
    pub async fn pace<T>(&self, pattern: KeyPattern, per_second: u32, end: impl Future<Output = T>) -> Result<T, String> {
        let (begun, second, has_ended) = (time::now(), Duration::from_secs(1), &std::sync::OnceLock::new());
        let work = |client: u32| async move {
            let mut due = begun + second * client / per_second;
            loop {
                time::sleep_until(due).await;
                if has_ended.get().is_some() {
                    return Ok::<(), String>(());
                }
                self.put(pattern, PACED_BYTES).await?;
                due += second;
            }
        };
        let ending = async { Ok((end.await, has_ended.set(())).0) };
        Ok(futures::try_join!(try_join_all((0..per_second).map(work)), ending)?.1)
    }

    /// Fails unless a listing has every acknowledged key, and no more others than PUTs have failed.
    pub async fn check_listing(&self) -> Result<(), String> {
        let (mut list, mut missing, mut others) = (List::default(), self.stored.lock().map_err(text)?.clone(), 0);
        loop {
            let page = self.clients[0].list(&self.bucket.name, ListKind::V2, &list).await.map_err(text)?;
            others += page.objects.iter().filter(|row| !missing.remove(&row.key)).count() as u64;
            if !page.truncated {
                break;
            }
            list.token = Some(page.next.ok_or("a truncated page has no token")?);
        }
        let is_right = missing.is_empty() && others <= self.failed();
        is_right.ok_or_else(|| format!("a listing lacks {} stored keys, and has {others} others", missing.len()))
    }

    async fn put(&self, pattern: KeyPattern, bytes: u64) -> Result<(), String> {
        let number = self.sent.fetch_add(1, Relaxed);
        let (key, client) = (self.key(pattern, number), &self.clients[number as usize % self.clients.len()]);
        match client.put(&self.bucket.name, &key, Content::repeating(number, bytes)).await {
            Ok(_) => _ = self.stored.lock().map_err(text)?.insert(key),
            Err(Error::Unsent(_) | Error::Unknown(_) | Error::Refused { status: 500.., .. }) => _ = self.failed.fetch_add(1, Relaxed),
            Err(error) => return Err(format!("{key}: {error}")),
        }
        Ok(())
    }

    fn key(&self, pattern: KeyPattern, number: u64) -> String {
        let (drawn, named) = (|number: u64| Draws::new((self.seed << 32) ^ number, "key").number(), |place: u64| format!("{place:016x}"));
        match pattern {
            KeyPattern::Random => named(drawn(number)),
            KeyPattern::Ascending => named(number),
            KeyPattern::Hot => named(0),
            KeyPattern::Even => {
                let lineages = self.bucket.partitions.len() as u64;
                let place = (number / lineages).wrapping_mul(GOLDEN).wrapping_add(drawn(number % lineages));
                let mut near = (0..u64::MAX).map(|step| named(place.wrapping_add(step)));
                near.find(|key| Home::of(self.bucket.id, key).key_hash % lineages == number % lineages).expect("hashes take all values")
            }
        }
    }
}
