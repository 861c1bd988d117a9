//! [`DeadDrive`]: a drive with the same content at every cluster size fails, is declared lost, and is rebuilt without clients.
//!
//! Each of its volumes has two slots on drawn nodes of each zone.

use super::hardware::{BLOB_BYTES, Hardware, Measurement, SCHEME, Stopwatch, ZONES};
use super::victim::{Victim, VolumeContent};
use clap::{Args, value_parser};
use protocol::{ClusterMap, SlotPlace};
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;

/// What the drive holds.
#[derive(Args, Clone, Copy)]
pub(super) struct DeadDrive {
    /// Slots of the drive that is rebuilt
    #[arg(long, value_name = "N", default_value_t = 120, value_parser = value_parser!(u64).range(1..=2000))]
    slots: u64,
    /// Shards in each of them
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u64).range(1..=2000))]
    shards: u64,
}

impl DeadDrive {
    /// The time from the failure until no layout names the drive. Fails if a shard is missing then.
    pub(super) async fn measure(self, seed: u64, hardware: Hardware, nodes: usize) -> Result<Vec<Measurement>, String> {
        let cluster = hardware.start(seed, nodes, vec!["bucket".to_owned()]).await?;
        let mut random = stream_for(seed, "layouts", 0, 0);
        let layouts = (0..self.slots).map(|_| draw_layout(&cluster.bootstrap.map, &mut random)).collect();
        let content = VolumeContent { scheme: SCHEME, blobs: self.shards, blob_bytes: BLOB_BYTES };
        let victim = Victim::write(&cluster, layouts, content).await?;

        hardware.throttle(&cluster);
        let stopwatch = Stopwatch::start(&cluster);
        victim.rebuild(&cluster).await?;
        let measurement = stopwatch.stop("rebuild", victim.bytes(), 0);
        victim.verify(&cluster).await?;
        Ok(vec![measurement])
    }
}

fn draw_layout(map: &ClusterMap, random: &mut ChaCha12Rng) -> Vec<SlotPlace> {
    let victim = Victim::place(map);
    let mut slots = vec![victim];
    for zone in map.nodes.chunks(map.nodes.len() / ZONES) {
        let others: Vec<_> = zone.iter().filter(|node| node.id != victim.node).collect();
        let wanted = SCHEME.total() / ZONES - (zone.len() - others.len());
        for node in others.sample(random, wanted) {
            slots.push(SlotPlace { node: node.id, drive: node.drives.choose(random).expect("a node has drives").id });
        }
    }
    slots.shuffle(random);
    slots
}
