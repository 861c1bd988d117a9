//! [`WideNodes`]: a few storage servers, each with many hard disks and the memory that the product takes there by default.
//!
//! This is no scale model. What holds a wide node back are limits in bytes, and smaller blobs would never meet them. Real sizes take
//! long to simulate, so each measurement is short, and leaves out its own start and end.

mod rebuild;
mod requests;

pub(super) use rebuild::RebuildRate;

use crate::cluster::Cluster;
use crate::driver::study;
use crate::plan::{Knobs, Shape};
use clap::{Args, value_parser};
use node_local::memory::DefaultMemory;
use protocol::Scheme;
use runtime::side::{self, Link};
use std::sync::Arc;
use std::time::Duration;

const CORES: usize = 32;
const MEMORY_BYTES: u64 = 128 << 30;
/// The page cache of each disk.
const CACHE_BYTES: u64 = 256 << 20;
const BUCKET: &str = "bucket";
const WARM_UP_BUCKET: &str = "warm-up";

#[derive(Args, Clone, Copy)]
#[command(next_help_heading = "Wide nodes")]
pub(super) struct WideNodes {
    /// Nodes, each in a zone of its own [default: 1 for `wide`, 3 for `wide-rebuild`]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=3))]
    servers: Option<u8>,
    /// Gbit that a node sends in a second, and that it receives [default: 100 for `wide`, 25 for `wide-rebuild`]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=1000))]
    gbit: Option<u64>,
    /// The scheme of all volumes
    #[arg(long, default_value = "rs(4,2)")]
    scheme: Scheme,
    /// For `wide`: measured PUTs for each disk, and as many GETs
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = value_parser!(u16).range(1..=200))]
    rounds: u16,
    /// For `wide-rebuild`: slots of the dead disk for each other disk of its node
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = value_parser!(u16).range(1..=20))]
    slots_per_disk: u16,
    /// For `wide-rebuild`: blobs in each volume of the dead disk
    #[arg(long, value_name = "N", default_value_t = 48, value_parser = value_parser!(u64).range(1..=1000))]
    blobs: u64,
    /// For `wide-rebuild`: KiB of each of these blobs
    #[arg(long, value_name = "N", default_value_t = 8192, value_parser = value_parser!(u16).range(64..=8192))]
    blob_kib: u16,
}

impl WideNodes {
    fn shape(self, default_servers: u8, disks: usize) -> Shape {
        Shape { zones: self.servers.unwrap_or(default_servers).into(), nodes_per_zone: 1, drives_per_node: disks, scheme: self.scheme }
    }

    /// From now on all drives are hard disks with an empty cache, and the networks have their speed.
    fn slow_down(self, cluster: &Cluster, default_gbit: u64) {
        for machine in &cluster.machines {
            side::set_bandwidth(machine, self.gbit.unwrap_or(default_gbit) * 1_000_000_000 / 8);
            machine.drives().iter().for_each(|drive| drive.set_hard_disk(Some(CACHE_BYTES)));
        }
    }
}

/// Starts a cluster on fast drives. Fails unless each node has `spare_disks` beyond its slots of one volume.
async fn start(seed: u64, shape: Shape, spare_disks: usize) -> Result<Arc<Cluster>, String> {
    let disks_min = shape.scheme.total().div_ceil(shape.nodes()) + spare_disks;
    if shape.drives_per_node < disks_min {
        return Err(format!("with {} each node needs {disks_min} disks here: raise --disks", shape.scheme));
    }
    // A simulated connection has a fixed window. At this latency it carries about 1 GiB/s, as a real one does on one core.
    side::set_default_link(Link::calm(Duration::from_micros(100)..Duration::from_micros(120)));
    let mut knobs = Knobs { partitions: 4, ..Knobs::usual(&shape) };
    knobs.set_memory(DefaultMemory::of_machine(shape.drives_per_node, CORES, MEMORY_BYTES));
    study::start_cluster(seed, &shape, &knobs, vec![BUCKET.to_owned(), WARM_UP_BUCKET.to_owned()]).await
}
