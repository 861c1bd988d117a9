//! [`Victim`]: the drive whose rebuild is measured. It is the last one of the last node.
//!
//! Filling all drives of a large cluster would take too long. So only the volumes of that drive are written, below S3.

use crate::cluster::Cluster;
use crate::driver::study::text;
use crate::judge::slots;
use control::MapEdit;
use control::commands::{Answer, Command, Reply};
use erasure::Code;
use futures::future::try_join_all;
use jepsen_like::s3::Content;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::{BlobId, BucketId, ClusterMap, Home, ROOT, Scheme, SlotIndex, SlotPlace, Volume, VolumeId, WriterId, wire};
use runtime::side::{Machine, SimDrive};
use runtime::time::{self, Instant};
use std::time::Duration;

const LOOK: Duration = Duration::from_millis(500);
const ANSWER_WAIT: Duration = Duration::from_secs(60);
const REBUILD_MAX: Duration = Duration::from_hours(4);
/// Of the appends to one slot that are under way together, unless a single shard is larger.
const APPENDING_BYTES_MAX: usize = 256 << 10;

pub(super) struct Victim {
    control: control::Client,
    volumes: Vec<Volume>,
    content: VolumeContent,
}

/// What each volume of a [`Victim`] holds.
#[derive(Clone, Copy)]
pub(super) struct VolumeContent {
    pub scheme: Scheme,
    pub blobs: u64,
    pub blob_bytes: usize,
}

impl Victim {
    pub(super) fn place(map: &ClusterMap) -> SlotPlace {
        let node = map.nodes.last().expect("a cluster has nodes");
        SlotPlace { node: node.id, drive: node.drives.last().expect("a node has drives").id }
    }

    /// Writes a volume for each of the `layouts`, which all include [`Victim::place`].
    pub(super) async fn write(cluster: &Cluster, layouts: Vec<Vec<SlotPlace>>, content: VolumeContent) -> Result<Victim, String> {
        let (line, groups) = cluster.root_clients()();
        let control = control::Client::new(line.clone(), groups.clone());
        let storage = storage::Client::new(line);
        // The victim is by far the fullest drive. Balance would take slots off it, whose bytes would still count as rebuilt.
        control.edit_map(None, MapEdit::PauseBalance(true), soon()).await.map_err(text)?;
        let mut volumes = Vec::new();
        for batch in layouts.chunks(8) {
            let mut writes = Vec::new();
            for layout in batch {
                let volume = create(&groups, content.scheme, layout.clone()).await?;
                writes.push(content.write(&control, &storage, volume));
            }
            volumes.extend(try_join_all(writes).await?);
        }
        Ok(Victim { control, volumes, content })
    }

    /// Fails the drive, declares it lost, and waits until no layout names it.
    pub(super) async fn rebuild(&self, cluster: &Cluster) -> Result<(), String> {
        let drive = Victim::place(&cluster.bootstrap.map).drive;
        for volume in &self.volumes {
            if self.control.volume_and_work(volume.id, soon()).await.map_err(text)?.0.slots != volume.slots {
                return Err(format!("a slot of volume {} moved before the drive failed, so the rate would be wrong", volume.id));
            }
        }
        let begun = time::now();
        cluster.machines.last().and_then(|machine| machine.drives().last()).expect("a cluster has drives").fail_for_good("it failed");
        self.control.lose_drive(drive, soon()).await.map_err(text)?;
        while !self.control.volumes_on(drive, VolumeId(0), soon()).await.is_ok_and(|left| left.is_empty()) {
            if time::since(begun) > REBUILD_MAX {
                return Err(format!("the drive is not rebuilt after {REBUILD_MAX:?}"));
            }
            time::sleep(LOOK).await;
        }
        Ok(())
    }

    /// Of the shards that were written to the drive.
    pub(super) fn bytes(&self) -> u64 {
        self.volumes.len() as u64 * self.content.blobs * self.content.shard_bytes() as u64
    }

    /// How many of its slots are being written or read back on their new drives. Until then a slot's file has a temporary name.
    pub(super) fn running_fills(&self, cluster: &Cluster) -> usize {
        let is_own = |name: &str| self.volumes.iter().any(|volume| name.starts_with(&format!("slots/{:016x}-", volume.id.0)));
        let files = cluster.machines.iter().flat_map(Machine::drives).flat_map(SimDrive::files);
        files.filter(|file| file.name.ends_with(".target") && is_own(&file.name)).count()
    }

    /// Fails if a slot of its volumes lacks shards. A client may have added some.
    pub(super) async fn verify(&self, cluster: &Cluster) -> Result<(), String> {
        for volume in &self.volumes {
            let volume = self.control.volume_and_work(volume.id, soon()).await.map_err(text)?.0;
            for (place, at) in addresses(&volume) {
                let drives = cluster.machines[place.node.0 as usize - 1].drives().iter().filter(|drive| !drive.has_failed());
                if drives.map(|drive| slots::living_bytes(drive.inspect().as_ref(), at).0).max() < Some(self.content.blobs) {
                    return Err(format!("after the rebuild, {at} lacks shards"));
                }
            }
        }
        Ok(())
    }
}

impl VolumeContent {
    /// Builds a new volume, appends its blobs and seals it.
    async fn write(self, control: &control::Client, storage: &storage::Client, volume: Volume) -> Result<Volume, String> {
        let blob = Content::repeating(volume.id.0, self.blob_bytes as u64).bytes();
        let blob_checksum = erasure::checksum(&blob);
        let shards = erasure::encode(self.code(), &[blob]);
        let shard_checksums = shards.iter().map(|shard| erasure::checksum(shard)).collect();
        let home = Home { bucket: BucketId(1), key_hash: 0 };
        let header = ShardHeader { home, scheme: self.scheme, blob_bytes: self.blob_bytes as u32, blob_checksum, shard_checksums };
        let at_once = (APPENDING_BYTES_MAX / self.shard_bytes()).max(1);
        for (place, at) in addresses(&volume) {
            storage.create_slot(place, at, volume.epoch, self.scheme, soon()).await.map_err(text)?;
            let append = |number| {
                let blob = BlobId { writer: WriterId(u64::MAX), counter: volume.id.0 * self.blobs + number };
                let bytes = shards[usize::from(at.slot.0)].clone();
                storage.append(place, ShardAddress { at, blob }, volume.epoch, header.clone(), bytes, soon())
            };
            for first in (0..self.blobs).step_by(at_once) {
                try_join_all((first..self.blobs.min(first + at_once as u64)).map(&append)).await.map_err(text)?;
            }
        }
        control.seal_volume(volume.id, volume.epoch, soon()).await.map_err(text)?;
        Ok(volume)
    }

    fn code(self) -> Code {
        Code { data: self.scheme.data(), parity: self.scheme.parity() }
    }

    fn shard_bytes(self) -> usize {
        self.blob_bytes.div_ceil(self.scheme.data())
    }
}

async fn create(groups: &consensus::Client, scheme: Scheme, slots: Vec<SlotPlace>) -> Result<Volume, String> {
    let command = wire::encode(&Command::CreateVolume { scheme, slots, at_risk: false });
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
