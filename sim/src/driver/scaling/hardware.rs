//! [`Hardware`]: a cluster at the scale 1 to 64. Blobs and rebuild chunks have a 64th of their bytes, and drives and networks are
//! as much slower. So a shard takes its real time, and meets the product's real timeouts.
//!
//! Metadata cannot be scaled down. It keeps the usual speed of a simulated drive, but waits in one queue with the shards.

use crate::cluster::Cluster;
use crate::driver::study;
use crate::plan::{Knobs, Shape};
use clap::{Args, value_parser};
use protocol::Scheme;
use runtime::side::{self, Machine, SimDrive};
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

pub(super) const ZONES: usize = 3;
pub(super) const SCHEME: Scheme = Scheme::ReedSolomon { k: 4, m: 2 };
pub(super) const BLOB_BYTES: usize = protocol::limits::BLOB_BYTES / 64;

/// What each node has.
#[derive(Args, Clone, Copy)]
pub(super) struct Hardware {
    /// Drives of a node
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u8).range(2..=24))]
    drives: u8,
    /// KiB of shards that a drive reads or writes in a second
    #[arg(long, value_name = "KIB", default_value_t = 1024, value_parser = value_parser!(u64).range(64..=1 << 20))]
    drive_speed: u64,
    /// KiB that a node sends in a second, and that it receives
    #[arg(long, value_name = "KIB", default_value_t = 16_384, value_parser = value_parser!(u64).range(64..=1 << 20))]
    network_speed: u64,
}

impl Hardware {
    /// Starts a cluster with one partition for every three nodes. It runs at full speed until [`Hardware::throttle`].
    pub(super) async fn start(self, seed: u64, nodes: usize, buckets: Vec<String>) -> Result<Arc<Cluster>, String> {
        side::shrink_limits(["chunk-bytes".to_owned(), "fill-sync".to_owned()].into());
        let shape = self.shape(nodes);
        let knobs = Knobs { partitions: shape.nodes_per_zone as u16, ..Knobs::usual(&shape) };
        study::start_cluster(seed, &shape, &knobs, buckets).await
    }

    pub(super) fn shape(self, nodes: usize) -> Shape {
        Shape { zones: ZONES, nodes_per_zone: nodes / ZONES, drives_per_node: self.drives.into(), scheme: SCHEME }
    }

    /// Slows all drives and nodes' networks to their speeds.
    pub(super) fn throttle(self, cluster: &Cluster) {
        for machine in &cluster.machines {
            side::set_bandwidth(machine, self.network_speed << 10);
            machine.drives().iter().for_each(|drive| drive.set_bandwidth("slots", self.drive_speed << 10));
        }
    }
}

/// One row of the result, in simulated time.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Measurement {
    pub what: String,
    pub nodes: usize,
    /// Of all nodes.
    pub drives: usize,
    pub seconds: f64,
    pub mib_per_second: f64,
    /// The share of the time for which drives worked.
    pub busy_mean: f64,
    pub busy_most: f64,
    /// Requests that got an error.
    pub failed: u64,
    /// Leaders that left a drive because it seemed slow. All drives are equal, so there should be about none.
    pub handovers: u64,
}

/// The start of a [`Measurement`].
pub(super) struct Stopwatch {
    begun: Instant,
    nodes: usize,
    busy: Vec<(SimDrive, Duration)>,
    handovers: u64,
}

impl Stopwatch {
    pub(super) fn start(cluster: &Cluster) -> Stopwatch {
        let busy = cluster.machines.iter().flat_map(Machine::drives).map(|drive| (drive.clone(), busy_time(drive))).collect();
        Stopwatch { begun: time::now(), nodes: cluster.machines.len(), busy, handovers: handovers() }
    }

    /// The measurement until now, during which `bytes` were moved.
    pub(super) fn stop(&self, what: &str, bytes: u64, failed: u64) -> Measurement {
        let seconds = time::since(self.begun).as_secs_f64();
        let busy = || self.busy.iter().map(|(drive, before)| busy_time(drive).saturating_sub(*before).as_secs_f64() / seconds);
        let (busy_mean, busy_most) = (busy().sum::<f64>() / self.busy.len() as f64, busy().fold(0.0, f64::max));
        let mib_per_second = bytes as f64 / f64::from(1 << 20) / seconds;
        Measurement {
            what: what.to_owned(),
            nodes: self.nodes,
            drives: self.busy.len(),
            seconds,
            mib_per_second,
            busy_mean,
            busy_most,
            failed,
            handovers: handovers() - self.handovers,
        }
    }
}

fn handovers() -> u64 {
    side::probes().get("consensus-leader-left-its-slow-drive").copied().unwrap_or(0)
}

/// A hard disk is as busy as its head.
fn busy_time(drive: &SimDrive) -> Duration {
    drive.head_time().unwrap_or_else(|| drive.busy_time())
}
