//! [`DeadDrive`]: a drive with the same content at every cluster size fails, is declared lost, and is rebuilt without clients.
//!
//! Filling all drives of a large cluster would take too long. So only the volumes of that drive exist. They are written below S3,
//! with two slots on drawn nodes of each zone.

use super::hardware::{BLOB_BYTES, Hardware, Measurement, SCHEME, Stopwatch, ZONES};
use crate::cluster::Cluster;
use crate::judge::slots;
use crate::study::text;
use clap::{Args, value_parser};
use erasure::Code;
use futures::future::try_join_all;
use jepsen_like::s3::Content;
use placement::commands::{Answer, Command, Reply};
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::{BlobId, BucketId, ClusterMap, Home, ROOT, SlotIndex, SlotPlace, Volume, VolumeId, WriterId, wire};
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{self, Instant};
use std::time::Duration;

const LOOK: Duration = Duration::from_millis(500);
const ANSWER_WAIT: Duration = Duration::from_secs(60);
const REBUILD_MAX: Duration = Duration::from_secs(4 * 3600);

/// What the drive holds. It is the last one of the last node.
#[derive(Args, Clone, Copy)]
pub struct DeadDrive {
    /// Slots of the drive that is rebuilt
    #[arg(long, value_name = "N", default_value_t = 120, value_parser = value_parser!(u64).range(1..=2000))]
    slots: u64,
    /// Shards in each of them
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u64).range(1..=2000))]
    shards: u64,
}

impl DeadDrive {
    /// The time from the failure until no layout names the drive. Fails if a shard is missing then.
    pub async fn measure(self, seed: u64, hardware: Hardware, nodes: usize) -> Result<Vec<Measurement>, String> {
        let cluster = hardware.start(seed, nodes, vec!["bucket".to_owned()]).await?;
        let (line, groups) = cluster.root_clients()();
        let (placement, storage) = (placement::Client::new(line.clone(), groups.clone()), storage::Client::new(line));
        let (map, mut random) = (&cluster.bootstrap.map, stream_for(seed, "layouts", 0, 0));
        let (node, drives) = (&map.nodes[nodes - 1], cluster.machines[nodes - 1].drives());
        let victim = SlotPlace { node: node.id, drive: node.drives[drives.len() - 1].id };
        let mut volumes = Vec::new();
        for _ in 0..self.slots {
            volumes.push(create(&groups, draw_layout(map, victim, &mut random)).await?);
        }
        for batch in volumes.chunks(8) {
            let mut fills = Vec::new();
            batch.iter().for_each(|volume| fills.push(self.fill(&placement, &storage, volume)));
            try_join_all(fills).await?;
        }

        hardware.throttle(&cluster);
        let (stopwatch, begun) = (Stopwatch::start(&cluster), time::now());
        drives[drives.len() - 1].fail_for_good("it failed");
        placement.lose_drive(victim.drive, soon()).await.map_err(text)?;
        while !placement.volumes_on(victim.drive, VolumeId(0), soon()).await.is_ok_and(|left| left.is_empty()) {
            if time::since(begun) > REBUILD_MAX {
                return Err(format!("the drive is not rebuilt after {REBUILD_MAX:?}"));
            }
            time::sleep(LOOK).await;
        }
        let measurement = stopwatch.stop("rebuild", self.slots * self.shards * (BLOB_BYTES / SCHEME.data()) as u64, 0);
        for volume in volumes {
            self.verify(&cluster, &placement.volume_and_work(volume.id, soon()).await.map_err(text)?.0)?;
        }
        Ok(vec![measurement])
    }

    /// Builds a new volume, appends its blobs and seals it.
    async fn fill(self, placement: &placement::Client, storage: &storage::Client, volume: &Volume) -> Result<(), String> {
        let blob = Content::repeating(volume.id.0, BLOB_BYTES as u64).bytes();
        let blob_checksum = erasure::checksum(&blob);
        let shards = erasure::encode(Code { data: SCHEME.data(), parity: SCHEME.parity() }, &[blob]);
        let shard_checksums = shards.iter().map(|shard| erasure::checksum(shard)).collect();
        let home = Home { bucket: BucketId(1), key_hash: 0 };
        let header = ShardHeader { home, scheme: SCHEME, blob_bytes: BLOB_BYTES as u32, blob_checksum, shard_checksums };
        for (place, at) in addresses(volume) {
            storage.create_slot(place, at, volume.epoch, SCHEME, soon()).await.map_err(text)?;
            let append = |number| {
                let blob = BlobId { writer: WriterId(u64::MAX), counter: volume.id.0 * self.shards + number };
                let bytes = shards[usize::from(at.slot.0)].clone();
                storage.append(place, ShardAddress { at, blob }, volume.epoch, header.clone(), bytes, soon())
            };
            for first in (0..self.shards).step_by(8) {
                try_join_all((first..self.shards.min(first + 8)).map(&append)).await.map_err(text)?;
            }
        }
        placement.seal_volume(volume.id, volume.epoch, soon()).await.map(drop).map_err(text)
    }

    fn verify(self, cluster: &Cluster, volume: &Volume) -> Result<(), String> {
        for (place, at) in addresses(volume) {
            let drives = cluster.machines[place.node.0 as usize - 1].drives().iter().filter(|drive| !drive.has_failed());
            if drives.map(|drive| slots::living_bytes(drive.inspect().as_ref(), at).0).max() != Some(self.shards) {
                return Err(format!("after the rebuild, {at} lacks shards"));
            }
        }
        Ok(())
    }
}

fn draw_layout(map: &ClusterMap, victim: SlotPlace, random: &mut ChaCha12Rng) -> Vec<SlotPlace> {
    let mut slots = vec![victim];
    for zone in map.nodes.chunks(map.nodes.len() / ZONES) {
        let others: Vec<_> = zone.iter().filter(|node| node.id != victim.node).collect();
        let wanted = SCHEME.total() / ZONES - (zone.len() - others.len());
        for node in others.choose_multiple(random, wanted) {
            slots.push(SlotPlace { node: node.id, drive: node.drives.choose(random).expect("a node has drives").id });
        }
    }
    slots.shuffle(random);
    slots
}

async fn create(groups: &consensus::Client, slots: Vec<SlotPlace>) -> Result<Volume, String> {
    let command = wire::encode(&Command::CreateVolume { scheme: SCHEME, slots, at_risk: false });
    let answer = groups.propose(ROOT, None, command.into(), soon()).await.map_err(text)?;
    match wire::decode::<Answer>(&answer).map_err(text)?.result {
        Ok(Reply::Volume(volume)) => Ok(volume),
        other => Err(format!("no volume is created: {other:?}")),
    }
}

fn addresses(volume: &Volume) -> Vec<(SlotPlace, SlotAddress)> {
    let address = |slot| SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
    volume.slots.iter().copied().zip((0..).map(address)).collect()
}

fn soon() -> Instant {
    time::now() + ANSWER_WAIT
}
