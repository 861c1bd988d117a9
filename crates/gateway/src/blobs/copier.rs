//! Moves blobs of one version or part: reads them, writes copies to a volume of their class, reads those back, and commits a Rebind.
//!
//! Always holds:
//! - A copy has the same stored bytes, so no encryption key is needed.
//! - A copy is committed only after all n shards were read back, and a decoding that uses its parity gave the record's checksum.
//! - It deletes nothing. Old blobs leave through the garbage queue, and refused copies through [`orphans`](super::orphans).

use super::orphans::WrittenBlobs;
use super::read::ReadPath;
use super::reads::Reads;
use super::volumes::{ClassVolumes, Destination, Volumes, code_of, slot_index};
use super::write::WritePath;
use crate::Cluster;
use crate::body::buffer::BlobBytes;
use crate::memory::admission::Admission;
use control::messages::relocation::Relocation;
use erasure::Stripes;
use futures::future::try_join_all;
use metadata::{Rebind, StoredEntry};
use protocol::layout::{ShardAddress, SlotAddress};
use protocol::{BlobRef, ClassName, DriveId, GroupId, Home};
use runtime::probe;
use runtime::rpc::flow::WORK_MAX;
use runtime::time::now;
use std::sync::Arc;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Moves blobs. Each call holds one blob and its shards at a time.
pub struct Copier {
    cluster: Cluster,
    write: Arc<WritePath>,
    read: Arc<ReadPath>,
    /// Not those of clients, which may be stand-ins.
    volumes: ClassVolumes,
    reads: Arc<Reads>,
    pace: Arc<storage::Pace>,
}

/// What became of some blobs. The default means that a client or a transition changed their row first.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct MoveOutcome {
    /// Without parity.
    pub moved_bytes: u64,
    /// Why some may have stayed, for operators.
    pub problem: Option<String>,
}

impl Copier {
    pub(crate) fn new(
        cluster: &Cluster,
        write: Arc<WritePath>,
        admission: Arc<Admission>,
        reads: Arc<Reads>,
        pace: Arc<storage::Pace>,
    ) -> Copier {
        let (cluster, suspects) = (Cluster { storage: cluster.storage.in_background(), ..cluster.clone() }, Arc::default());
        let volumes = Volumes::of_each_class(&cluster, &suspects);
        Copier { read: ReadPath::new(cluster.clone(), admission, suspects), cluster, write, volumes, reads, pace }
    }

    /// Move the blobs that `entry` lists, at most 64, to targets of `relocation` without the drives in `avoid`. Unreadable blobs stay.
    pub async fn relocate(
        &self,
        partition: GroupId,
        entry: &StoredEntry,
        class: ClassName,
        relocation: &Relocation,
        avoid: &[DriveId],
    ) -> MoveOutcome {
        let to = Destination { volumes: &self.volumes[&class], limits: Some((relocation, avoid)) };
        let (home, written) = (Home::of(entry.bucket, &entry.key), self.write.begin_blobs());
        let (mut swaps, mut outcome) = (Vec::new(), MoveOutcome::default());
        for old in &entry.blobs {
            match self.fetch(home, old).await {
                Ok(bytes) => match self.store(home, to, bytes, &written).await {
                    Ok(new) => swaps.push((*old, new)),
                    Err(error) => return MoveOutcome { moved_bytes: 0, problem: Some(format!("a write to {class} failed: {error}")) },
                },
                Err(_) if self.is_gone(partition, entry, old).await => return MoveOutcome::default(),
                Err(error) => outcome.problem = Some(format!("some data cannot be read ({error}). See `keepstone lost-objects list`")),
            }
        }
        if swaps.is_empty() {
            return outcome;
        }
        let bytes = swaps.iter().map(|(old, _)| u64::from(old.bytes)).sum();
        runtime::probe::waypoint("gateway-before-commit").await;
        runtime::probe::waypoint("mover-before-rebind").await;
        let command = self.cluster.metadata.rebind(partition, Rebind { at: entry.at.clone(), class, swaps }, now() + WORK_MAX);
        match written.send(command, |result| result.as_ref().err()).await {
            Ok(()) => {
                probe!("blobs-rebound");
                outcome.moved_bytes = bytes;
            }
            Err(metadata::Error::Changed) => probe!("rebind-of-a-changed-row"),
            Err(error) => outcome.problem = Some(format!("partition {partition} did not confirm a move: {error}")),
        }
        outcome
    }

    async fn fetch(&self, home: Home, blob: &BlobRef) -> Result<BlobBytes, Failure> {
        let _turn = self.pace.turn().await;
        let reading = self.reads.begin();
        reading.name(home);
        Ok(BlobBytes::of(self.read.fetch(home, blob, 0..blob.bytes as usize, now() + WORK_MAX).await?))
    }

    async fn store(&self, home: Home, to: Destination<'_>, bytes: BlobBytes, written: &Arc<WrittenBlobs>) -> Result<BlobRef, Failure> {
        let turn = self.pace.turn().await;
        let copy = self.write.place(home, to, bytes, now() + WORK_MAX, written.clone()).await?;
        drop(turn);
        runtime::probe::waypoint("mover-copy-written").await;
        self.read_back(&copy).await?;
        Ok(copy)
    }

    /// The target nodes pace these reads, so a busy one slows the mover down.
    async fn read_back(&self, copy: &BlobRef) -> Result<(), Failure> {
        let volume = self.cluster.control.volume(copy.volume, now() + WORK_MAX).await?;
        let (code, bytes) = (code_of(volume.scheme), copy.bytes as usize);
        let stripes = Stripes::all(code, bytes);
        let reads = (0..volume.slots.len()).map(|slot| {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: slot_index(slot) };
            self.cluster.storage.read_to_repair(
                volume.slots[slot],
                ShardAddress { at, blob: copy.blob },
                0,
                stripes.count,
                now() + WORK_MAX,
            )
        });
        let mut shards = Vec::new();
        for (slot, read) in try_join_all(reads).await?.into_iter().enumerate() {
            if read.header.blob_checksum != copy.checksum || read.header.shard_checksums.get(slot) != Some(&erasure::checksum(&read.bytes))
            {
                return Err(format!("drive {} returns another shard than it was given", volume.slots[slot].drive).into());
            }
            shards.push((slot >= code.parity).then_some(read.bytes));
        }
        Ok(erasure::verify(&erasure::decode_pieces(code, bytes, stripes, &shards)?, copy.checksum)?)
    }

    /// Whether the object or part is known not to reference `blob` any more.
    async fn is_gone(&self, partition: GroupId, entry: &StoredEntry, blob: &BlobRef) -> bool {
        let present = self.cluster.metadata.walks().stored_now(partition, entry.at.clone(), now() + WORK_MAX).await;
        present.is_ok_and(|present| present.is_none_or(|present| !present.blobs.contains(blob)))
    }
}
