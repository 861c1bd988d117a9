//! [`PutBurst`]: the rate of PUTs into one bucket, once its partitions have split and moved by their load.
//!
//! Minutes of full load would take hours to simulate. So a light, steady load comes first, under [`LOAD_LIMIT`]. When nothing has split or
//! moved for a while, the full load is measured on that layout.
//!
//! The objects are stored inline, so no shard is written. Only the Raft logs and states are slow. Their timers are the product's.
//! A majority commits, so the replicas on the busiest drives may fall behind. Only the rate at which all replicas follow can last.

use super::hardware::{Hardware, Measurement, Stopwatch};
use super::writers::{KeyPattern, Writers};
use crate::cluster::Cluster;
use crate::driver::study;
use crate::plan::{Knobs, LOAD_LIMIT};
use clap::{Args, value_parser};
use protocol::{GroupId, ROOT};
use runtime::{side, time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const BUCKET: &str = "bucket";
const OBJECT_BYTES: u64 = 1 << 10;
/// PUTs a second of the light load, for each drive.
const PACED_A_DRIVE: usize = 4;
/// What the root leader does for load: splits, moves of voters, and moves of leaders.
const STEPS: [&str; 3] = ["split-begun-for-load", "voter-moved-for-load", "leader-moved-for-load"];
/// The usual speed of a simulated drive.
const FULL_SPEED: u64 = 1_000_000_000;
/// The longest wait for the splits, and for replicas that lag.
const WAIT: Duration = Duration::from_mins(5);
/// The layout counts as settled after this time without a split or a move of a voter.
const SETTLED: Duration = Duration::from_secs(15);
/// With less use of the busiest drive, something else was the bottleneck.
const BUSY_MIN: f64 = 0.8;

#[derive(Args, Clone, Copy)]
pub(super) struct PutBurst {
    /// For `--only metadata`: measured PUTs for each node
    #[arg(long, value_name = "N", default_value_t = 300, value_parser = value_parser!(u64).range(10..=1000))]
    puts: u64,
    /// For `--only metadata`: PUTs at once for each node
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = value_parser!(u16).range(1..=256))]
    puts_at_once: u16,
    /// For `--only metadata`: KiB of Raft logs and states that a drive writes in a second
    #[arg(long, value_name = "KIB", default_value_t = 1024, value_parser = value_parser!(u64).range(16..=1 << 20))]
    log_speed: u64,
    /// For `--only metadata`: the keys of the objects
    #[arg(long, value_enum, default_value_t = KeyPattern::Random)]
    keys: KeyPattern,
    /// For `--only metadata`: partitions at the start
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u16).range(1..=64))]
    partitions: u16,
    /// For `--only metadata`: the time between a replica's checkpoints. A long one shows the rate without them
    #[arg(long, value_name = "SECONDS", default_value_t = consensus::Settings::default().checkpoint_after.as_secs())]
    #[arg(value_parser = value_parser!(u64).range(1..=3600))]
    checkpoint_after: u64,
}

/// One row of the result.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct PutRate {
    /// Until all replicas have applied the PUTs.
    replicated: Measurement,
    /// Until the clients have their answers.
    acknowledged_seconds: f64,
    puts: u64,
    partitions: usize,
    /// The busiest partition's share of the commands.
    busiest_share: f64,
    /// The counts of [`STEPS`].
    steps: [u64; 3],
}

impl PutBurst {
    /// Fails if a listing lacks objects in the end.
    pub(super) async fn measure(self, seed: u64, hardware: Hardware, nodes: usize) -> Result<PutRate, String> {
        let (shape, usual, at_once) = (hardware.shape(nodes), consensus::Settings::default(), usize::from(self.puts_at_once));
        let knobs = Knobs {
            partitions: self.partitions,
            checkpoint_after_ms: self.checkpoint_after * 1000,
            segment_bytes: usual.segment_bytes,
            cache_bytes: usual.cache_bytes,
            ..Knobs::usual(&shape)
        };
        let cluster = &study::start_cluster(seed, &shape, &knobs, vec!["first".to_owned()]).await?;
        // At the highest level, so that it may be wide.
        cluster.client(0).create_bucket(BUCKET).await.map_err(study::text)?;
        let writers = Writers::new(cluster, BUCKET, seed).await?;
        side::shrink_limits([LOAD_LIMIT.to_owned()].into());
        let light = if self.keys == KeyPattern::Random { KeyPattern::Even } else { self.keys };
        let steps = writers.pace(light, (PACED_A_DRIVE * nodes * shape.drives_per_node) as u32, settle()).await??;

        let before = catch_up(cluster).await?;
        set_log_speed(cluster, self.log_speed << 10);
        let (stopwatch, begun, sent, failed) = (Stopwatch::start(cluster), time::now(), self.puts * nodes as u64, writers.failed());
        runtime::select! {
            flooded = writers.flood(self.keys, sent, OBJECT_BYTES, at_once * nodes) => flooded?,
            () = log_profile(cluster) => {}
        }
        let (acknowledged_seconds, puts) = (time::since(begun).as_secs_f64(), sent - (writers.failed() - failed));
        let after = catch_up(cluster).await?;
        let replicated = stopwatch.stop("PUT", puts * OBJECT_BYTES, writers.failed());
        set_log_speed(cluster, FULL_SPEED);
        writers.check_listing().await?;
        let commands = || after.iter().map(|(group, last)| last.saturating_sub(before.get(group).copied().unwrap_or(0)));
        let busiest_share = commands().max().unwrap_or(0) as f64 / commands().sum::<u64>().max(1) as f64;
        Ok(PutRate { replicated, acknowledged_seconds, puts, partitions: after.len(), busiest_share, steps })
    }
}

impl PutRate {
    pub(super) const HEADER: &str = "| nodes | partitions | splits, voters and leaders moved | PUT/s acknowledged, of linear | PUT/s on all replicas, of linear \
        | busiest partition's PUTs | drives busy: mean, most | failed requests | leaders that left a slow drive |\n|---|---|---|---|---|---|---|---|---|";

    /// Its line under [`PutRate::HEADER`], compared with the smaller cluster `base`.
    pub(super) fn row(&self, base: &PutRate) -> String {
        let Measurement { nodes, busy_mean, busy_most, failed, handovers, .. } = &self.replicated;
        let growth = *nodes as f64 / base.replicated.nodes as f64;
        let cell = |rate: f64, first: f64| format!("{rate:.0}, {:.0} %", 100.0 * rate / first / growth);
        let (rates, firsts) = (self.rates(), base.rates());
        let (acknowledged, replicated) = (cell(rates[0], firsts[0]), cell(rates[1], firsts[1]));
        let [busiest, mean, most] = [self.busiest_share, *busy_mean, *busy_most].map(|share| format!("{:.0} %", 100.0 * share));
        let steps = self.steps.map(|count| count.to_string()).join(", ");
        let partitions = self.partitions;
        format!(
            "| {nodes} | {partitions} | {steps} | {acknowledged} | {replicated} | {busiest} | {mean}, {most} | {failed} | {handovers} |"
        )
    }

    /// Whether a drive was the bottleneck, and so the metadata.
    pub(super) fn is_bound_by_logs(&self) -> bool {
        self.replicated.busy_most >= BUSY_MIN
    }

    fn rates(&self) -> [f64; 2] {
        [self.acknowledged_seconds, self.replicated.seconds].map(|seconds| self.puts as f64 / seconds)
    }
}

/// Logs each second's probes, and its busiest drive with that drive's Raft files. Never ends.
async fn log_profile(cluster: &Cluster) {
    let drives = Vec::from_iter(cluster.machines.iter().flat_map(|machine| machine.drives()));
    loop {
        let (before, busy) =
            (side::probes(), Vec::from_iter(drives.iter().map(|drive| (drive.busy_time(), drive.operations(), drive.syncs()))));
        time::sleep(Duration::from_secs(1)).await;
        let probes = side::probes().into_iter().map(|(name, count)| (name, count - before.get(name).copied().unwrap_or(0)));
        let probes = BTreeMap::from_iter(probes.filter(|(_, count)| *count > 0));
        let Some((drive, (_, operations, syncs))) = drives.iter().zip(busy).max_by_key(|(drive, busy)| drive.busy_time() - busy.0) else {
            continue;
        };
        let files = drive.files().into_iter().filter(|file| file.name.starts_with("raft/"));
        let files = BTreeMap::from_iter(files.map(|file| (file.name, file.bytes)));
        let (operations, syncs) = (drive.operations() - operations, drive.syncs() - syncs);
        tracing::info!(?probes, busiest = drive.label(), operations, syncs, ?files, "a second of the full load");
    }
}

/// Waits until the layout has settled, and keeps it so. Returns the counts of [`STEPS`].
async fn settle() -> Result<[u64; 3], String> {
    let (mut steps, mut changed, deadline) = ([0; 3], time::now(), time::now() + WAIT);
    while time::since(changed) < SETTLED {
        if time::now() >= deadline {
            return Err(format!("partitions still split or move after {WAIT:?}: {steps:?}"));
        }
        time::sleep(Duration::from_secs(1)).await;
        let probes = side::probes();
        let before = std::mem::replace(&mut steps, STEPS.map(|name| probes.get(name).copied().unwrap_or(0)));
        if before[..2] != steps[..2] {
            changed = time::now();
        }
    }
    side::shrink_limits(BTreeSet::new());
    Ok(steps)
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
