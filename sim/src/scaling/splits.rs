//! [`PutBurst`]: PUTs of random keys into one bucket, before and after its four partitions have split by themselves.
//!
//! The objects are stored inline, so no shard is written. Only the Raft logs and states are slow, and no checkpoint falls into a measurement.
//! A majority commits, so the replicas on the busiest drives may fall behind. Only the rate at which all replicas follow can last.

use super::hardware::{Hardware, Measurement, Stopwatch};
use crate::cluster::Cluster;
use crate::plan::{Knobs, SPREAD_LIMIT};
use crate::study::{self, text};
use clap::{Args, value_parser};
use futures::future::try_join_all;
use jepsen_like::s3::{Client, Content, Error, List, ListKind};
use jepsen_like::workload::Draws;
use node::settings::ConsensusSettings;
use protocol::{GroupId, ROOT};
use runtime::{side, time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const BUCKET: &str = "bucket";
const OBJECT_BYTES: u64 = 1 << 10;
const FOUNDERS: u16 = 4;
const VOTERS: usize = 5;
/// So while there are fewer partitions than nodes, one of them is above the size of [`SPREAD_LIMIT`].
const FIRST_OBJECTS_A_NODE: u64 = 128;
/// The usual speed of a simulated drive.
const FULL_SPEED: u64 = 1_000_000_000;
/// The longest wait for the splits, and for replicas that lag.
const WAIT: Duration = Duration::from_secs(180);
/// For which partitions prune after the last split.
const PRUNING: Duration = Duration::from_secs(5);
/// With less use of the busiest drive, something else was the bottleneck.
const BUSY_MIN: f64 = 0.8;

#[derive(Args, Clone, Copy)]
pub struct PutBurst {
    /// For `--only metadata`: measured PUTs for each node
    #[arg(long, value_name = "N", default_value_t = 300, value_parser = value_parser!(u64).range(10..=1000))]
    puts: u64,
    /// For `--only metadata`: PUTs at once for each node
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = value_parser!(u16).range(1..=256))]
    puts_at_once: u16,
    /// For `--only metadata`: KiB of Raft logs and states that a drive writes in a second
    #[arg(long, value_name = "KIB", default_value_t = 1024, value_parser = value_parser!(u64).range(16..=1 << 20))]
    log_speed: u64,
}

/// One row of the result.
#[derive(Clone, Serialize, Deserialize)]
pub struct PutRate {
    /// Until all replicas have applied the PUTs.
    replicated: Measurement,
    /// Until the clients have their answers.
    acknowledged_seconds: f64,
    puts: u64,
    partitions: usize,
    /// The busiest partition's share of the commands.
    busiest_share: f64,
}

/// What the clients share.
struct PutCounts {
    seed: u64,
    clients: Vec<Client>,
    sent: AtomicU64,
    stored: AtomicU64,
}

impl PutBurst {
    /// The rates before and after the splits. Fails if a listing then lacks objects.
    pub async fn measure(self, seed: u64, hardware: Hardware, nodes: usize) -> Result<Vec<PutRate>, String> {
        let (shape, usual, at_once) = (hardware.shape(nodes), ConsensusSettings::default(), usize::from(self.puts_at_once));
        let knobs = Knobs {
            partitions: FOUNDERS,
            checkpoint_after_ms: 3_600_000,
            segment_bytes: usual.segment_bytes,
            cache_bytes: usual.cache_bytes,
            ..Knobs::usual(&shape)
        };
        let cluster = study::start_cluster(seed, &shape, &knobs, vec![BUCKET.to_owned()]).await?;
        let clients: Vec<Client> = (0..nodes).map(|index| cluster.client(index)).collect();
        let counts = PutCounts { seed, clients, sent: AtomicU64::new(0), stored: AtomicU64::new(0) };
        counts.write(FIRST_OBJECTS_A_NODE * nodes as u64, at_once * nodes).await?;

        // Four partitions fill the drives of only so many nodes. The clients of further ones would only lengthen the queues.
        let used_nodes = nodes.min((usize::from(FOUNDERS) * VOTERS).div_ceil(shape.drives_per_node));
        let whole = self.saturate(&cluster, &counts, "before splits", at_once, used_nodes).await?;
        let_split(&cluster).await?;
        let split = self.saturate(&cluster, &counts, "after splits", at_once, nodes).await?;
        counts.check_listing().await?;
        Ok(vec![whole, split])
    }

    /// Sends the PUTs of `nodes` while the logs are slow.
    async fn saturate(self, cluster: &Cluster, counts: &PutCounts, what: &str, at_once: usize, nodes: usize) -> Result<PutRate, String> {
        let before = catch_up(cluster).await?;
        set_log_speed(cluster, self.log_speed << 10);
        let (stopwatch, begun, sent) = (Stopwatch::start(cluster), time::now(), self.puts * nodes as u64);
        let puts = counts.write(sent, at_once * nodes).await?;
        let acknowledged_seconds = time::since(begun).as_secs_f64();
        let after = catch_up(cluster).await?;
        let replicated = stopwatch.stop(what, puts * OBJECT_BYTES, sent - puts);
        set_log_speed(cluster, FULL_SPEED);
        let commands = || after.iter().map(|(group, last)| last.saturating_sub(before.get(group).copied().unwrap_or(0)));
        let busiest_share = commands().max().unwrap_or(0) as f64 / commands().sum::<u64>().max(1) as f64;
        Ok(PutRate { replicated, acknowledged_seconds, puts, partitions: after.len(), busiest_share })
    }
}

impl PutRate {
    pub const HEADER: &str = "| when | nodes | partitions | PUT/s acknowledged, of linear | PUT/s on all replicas, of linear \
        | busiest partition's PUTs | drives busy: mean, most | failed requests |\n|---|---|---|---|---|---|---|---|";

    /// Its line under [`PutRate::HEADER`], compared with the smaller cluster `base`.
    pub fn row(&self, base: &PutRate) -> String {
        let Measurement { what, nodes, busy_mean, busy_most, failed, .. } = &self.replicated;
        let growth = *nodes as f64 / base.replicated.nodes as f64;
        let cell = |rate: f64, first: f64| format!("{rate:.0}, {:.0} %", 100.0 * rate / first / growth);
        let (rates, firsts) = (self.rates(), base.rates());
        let (acknowledged, replicated) = (cell(rates[0], firsts[0]), cell(rates[1], firsts[1]));
        let [busiest, mean, most] = [self.busiest_share, *busy_mean, *busy_most].map(|share| format!("{:.0} %", 100.0 * share));
        format!("| {what} | {nodes} | {} | {acknowledged} | {replicated} | {busiest} | {mean}, {most} | {failed} |", self.partitions)
    }

    /// Whether a drive was the bottleneck, and so the metadata.
    pub fn is_bound_by_logs(&self) -> bool {
        self.replicated.busy_most >= BUSY_MIN
    }

    fn rates(&self) -> [f64; 2] {
        [self.acknowledged_seconds, self.replicated.seconds].map(|seconds| self.puts as f64 / seconds)
    }
}

impl PutCounts {
    /// Sends `count` PUTs of new keys, to the gateways in turn. Returns how many were acknowledged.
    async fn write(&self, count: u64, at_once: usize) -> Result<u64, String> {
        let (end, stored_before) = (self.sent.load(Relaxed) + count, self.stored.load(Relaxed));
        let work = |_: usize| async move {
            while self.sent.load(Relaxed) < end {
                self.put(self.sent.fetch_add(1, Relaxed)).await?;
            }
            Ok::<(), String>(())
        };
        try_join_all((0..at_once).map(work)).await?;
        Ok(self.stored.load(Relaxed) - stored_before)
    }

    async fn put(&self, number: u64) -> Result<(), String> {
        let key = format!("{:016x}", Draws::new((self.seed << 32) ^ number, "key").number());
        let client = &self.clients[number as usize % self.clients.len()];
        match client.put(BUCKET, &key, Content::repeating(number, OBJECT_BYTES)).await {
            Ok(_) => _ = self.stored.fetch_add(1, Relaxed),
            Err(Error::Unsent(_) | Error::Unknown(_) | Error::Refused { status: 500.., .. }) => {}
            Err(error) => return Err(format!("{key}: {error}")),
        }
        Ok(())
    }

    async fn check_listing(&self) -> Result<(), String> {
        let (mut list, mut listed) = (List::default(), 0);
        loop {
            let page = self.clients[0].list(BUCKET, ListKind::V2, &list).await.map_err(text)?;
            listed += page.objects.len() as u64;
            if !page.truncated {
                break;
            }
            list.token = Some(page.next.ok_or("a truncated page has no token")?);
        }
        let (stored, sent) = (self.stored.load(Relaxed), self.sent.load(Relaxed));
        if (stored..=sent).contains(&listed) { Ok(()) } else { Err(format!("{listed} objects are listed, and {stored} were stored")) }
    }
}

/// Lowers the size at which partitions split for the sake of nodes, until each node has one.
async fn let_split(cluster: &Cluster) -> Result<(), String> {
    let (operator, deadline, nodes) = (cluster.operator(), time::now() + WAIT, cluster.machines.len());
    side::shrink_limits([SPREAD_LIMIT.to_owned()].into());
    loop {
        let table = operator.placement().partition_table_now(deadline + WAIT).await.map_err(text)?;
        let partitions = usize::from(FOUNDERS) + table.active().count();
        if partitions >= nodes {
            break;
        }
        if time::now() >= deadline {
            return Err(format!("{nodes} nodes have only {partitions} partitions after {WAIT:?}"));
        }
        time::sleep(Duration::from_secs(1)).await;
    }
    side::shrink_limits(BTreeSet::new());
    time::sleep(PRUNING).await;
    Ok(())
}

/// Waits until all replicas of each partition have applied what one of them has now, and returns those indexes.
async fn catch_up(cluster: &Cluster) -> Result<BTreeMap<GroupId, u64>, String> {
    let (mut last, deadline) = (BTreeMap::<GroupId, u64>::new(), time::now() + WAIT);
    for (group, index) in applied_indexes(cluster) {
        let highest = last.entry(group).or_default();
        *highest = index.max(*highest);
    }
    while let Some(group) = lagging_partition(cluster, &last) {
        if time::now() >= deadline {
            return Err(format!("a replica of partition {group} still lags after {WAIT:?}"));
        }
        time::sleep(Duration::from_millis(50)).await;
    }
    Ok(last)
}

fn lagging_partition(cluster: &Cluster, last: &BTreeMap<GroupId, u64>) -> Option<GroupId> {
    applied_indexes(cluster).into_iter().find(|(group, index)| last.get(group).is_some_and(|last| index < last)).map(|(group, _)| group)
}

/// Of each running replica of a partition.
fn applied_indexes(cluster: &Cluster) -> Vec<(GroupId, u64)> {
    let all = (0..cluster.machines.len()).filter_map(|index| cluster.node(index)).flat_map(|node| node.host().status());
    all.filter(|status| status.group != ROOT && status.members.is_some()).map(|status| (status.group, status.applied)).collect()
}

fn set_log_speed(cluster: &Cluster, bytes_per_second: u64) {
    for machine in &cluster.machines {
        machine.drives().iter().for_each(|drive| drive.set_bandwidth("raft", bytes_per_second));
    }
}
