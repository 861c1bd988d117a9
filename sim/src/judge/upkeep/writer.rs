//! A slow writer: it stores blobs, and commits some of them while the audit looks at their volume. Each commit is either refused, or its
//! blob stays whole. The other blobs must go.

use super::{BUCKET, STEP};
use crate::judge::Judge;
use bytes::Bytes;
use erasure::Code;
use futures::future::try_join_all;
use metadata::{BucketRef, Preconditions};
use node_server::inspect;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::record::Headers;
use protocol::{BlobId, BlobRef, Body, Home, Record, Revision, SlotIndex, Volume, VolumeId, WriterId};
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;
use runtime::time::{now, sleep};
use std::time::Duration;

const BLOBS: u64 = 24;
const BLOB_BYTES: u32 = 600;
/// So many get a record, one after another: together longer than a round of the audit and its delay.
const COMMITS: usize = 18;
const COMMIT_EVERY: Duration = Duration::from_millis(800);
const ANSWER: Duration = Duration::from_secs(5);

/// Durable blobs that wait for their records.
pub(super) struct LateBlobs {
    pub volume: VolumeId,
    bucket: BucketRef,
    writer: WriterId,
    blobs: Vec<BlobRef>,
}

fn key(blob: BlobId) -> String {
    format!("late-{}", blob.counter)
}

impl Judge {
    /// Store blobs in an open volume. `None` if there is none, or it is sealed meanwhile.
    pub(super) async fn write_without_records(&self, machine: &Machine, random: &mut ChaCha12Rng) -> Option<LateBlobs> {
        let (volume, bucket) = {
            let state = self.advanced();
            let root = state.logs.root().rows();
            (inspect::open_volumes(root).choose(random)?.clone(), inspect::bucket(root, BUCKET)?)
        };
        let (cluster, bucket) = (self.cluster.clone(), BucketRef { id: bucket.id, partitions: bucket.partitions });
        let writing = async move {
            let writer = cluster.operator().control().open_writer(now() + ANSWER).await.ok()?;
            let storage = storage::Client::new(cluster.line());
            let each = (1..=BLOBS).map(|counter| store(&storage, &volume, &bucket, BlobId { writer, counter }));
            let blobs = try_join_all(each).await.ok()?;
            Some(LateBlobs { volume: volume.id, bucket, writer, blobs })
        };
        let mut late = machine.spawn(writing).await?;
        late.blobs.shuffle(random);
        late.blobs.truncate(COMMITS);
        Some(late)
    }

    /// Send the records. The ledger and the check for orphans judge what comes of them.
    pub(super) async fn commit_late(&self, late: Option<LateBlobs>) {
        let Some(LateBlobs { bucket, writer, blobs, .. }) = late else { return };
        let (cluster, deadline) = (self.cluster.clone(), now() + STEP);
        let committing = async move {
            while cluster.node(0).is_none() && now() < deadline {
                sleep(COMMIT_EVERY).await;
            }
            let Some(client) = cluster.node(0).map(|node| metadata::Client::new(node.host().client(), writer)) else { return };
            for blob in blobs {
                let record = Record {
                    revision: Revision(0),
                    null: true,
                    bytes: u64::from(blob.bytes),
                    etag: format!("{:032x}", blob.checksum),
                    checksum: None,
                    headers: Headers::default(),
                    modified_ms: runtime::time::wall_ms(),
                    tags: Vec::new(),
                    body: Body::Blobs(vec![blob]),
                };
                if client.put(&bucket, &key(blob.blob), record, Preconditions::default(), now() + ANSWER).await.result.is_ok() {
                    tracing::debug!(blob = %blob.blob, "a late record was accepted");
                }
                sleep(COMMIT_EVERY).await;
            }
        };
        self.cluster.machines[0].spawn(committing).await;
    }
}

async fn store(storage: &storage::Client, volume: &Volume, bucket: &BucketRef, blob: BlobId) -> Result<BlobRef, storage::Error> {
    let bytes: Bytes = (0..u64::from(BLOB_BYTES)).map(|at| (at * 7 + blob.counter).to_le_bytes()[0]).collect();
    let checksum = erasure::checksum(&bytes);
    let shards = erasure::encode(Code { data: volume.scheme.data(), parity: volume.scheme.parity() }, &[bytes]);
    let header = ShardHeader {
        home: Home::of(bucket.id, &key(blob)),
        scheme: volume.scheme,
        blob_bytes: BLOB_BYTES,
        blob_checksum: checksum,
        shard_checksums: shards.iter().map(|shard| erasure::checksum(shard)).collect(),
    };
    let appends = (0..).zip(&volume.slots).zip(shards).map(|((index, place), shard)| {
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(index) };
        storage.append(*place, ShardAddress { at, blob }, volume.epoch, header.clone(), shard, now() + ANSWER)
    });
    try_join_all(appends).await?;
    Ok(BlobRef { volume: volume.id, blob, bytes: BLOB_BYTES, checksum })
}
