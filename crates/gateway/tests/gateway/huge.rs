//! The life of an object with many parts and blobs. Three of its parts are stored. The others exist only as metadata, with the lengths
//! of real ones.

use crate::cluster::{Cluster, noise, request, sent};
use consensus::{Rows, RowsMut, StateMachine};
use futures::StreamExt;
use futures::future::try_join_all;
use metadata::{BucketRef, Partition, Rebind};
use protocol::limits::{BLOB_BYTES, PART_BYTES_MIN, PART_NUMBER_MAX};
use protocol::{BlobId, BlobRef, Body, ChecksumKind, GroupId, UploadId, VolumeId, WriterId};
use runtime::process::{block_on, resident_bytes};
use runtime::time::{Instant, now, since};
use s3s::S3;
use s3s::dto::*;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// 10,000 such parts are 5.03 TB.
const PART_BLOBS: u64 = 60;
/// The writer of the blobs that are not stored, and that of their copies.
const PHANTOM: WriterId = WriterId(1 << 30);
const COPIER: WriterId = WriterId(1 << 31);

fn soon() -> Instant {
    now() + Duration::from_secs(120)
}

/// Notes the longest step, and the largest reply in bytes.
#[derive(Default)]
struct MeasuredPartition(Mutex<(Duration, usize)>);

impl MeasuredPartition {
    fn measure(&self, step: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
        let (begun, reply) = (now(), step());
        let mut most = self.0.lock().unwrap();
        *most = (most.0.max(since(begun)), most.1.max(reply.len()));
        reply
    }

    async fn phase<T>(&self, name: &str, reply_bytes_max: usize, work: impl Future<Output = T>) -> T {
        let (begun, outcome) = (now(), work.await);
        let ((step, reply_bytes), resident) = (std::mem::take(&mut *self.0.lock().unwrap()), resident_bytes().unwrap_or(0) >> 20);
        println!("{name}: {:.2?}, longest step {step:.0?}, largest reply {reply_bytes} bytes, {resident} MiB resident", since(begun));
        assert!(reply_bytes <= reply_bytes_max, "{name}: a reply has {reply_bytes} bytes");
        outcome
    }
}

impl StateMachine for MeasuredPartition {
    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Partition.after_recovery(rows);
    }

    fn version(&self) -> u32 {
        Partition.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        self.measure(|| Partition.apply(rows, command))
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.measure(|| Partition.query(rows, query))
    }
}

struct HugeObject {
    cluster: Cluster,
    bucket: BucketRef,
    upload_id: String,
    parts: u16,
}

impl HugeObject {
    async fn begin(cluster: Cluster, parts: u16) -> HugeObject {
        cluster.create_bucket("bucket").await.unwrap();
        let bucket = cluster.control.bucket("bucket", soon()).await.unwrap();
        let create = CreateMultipartUploadInput { bucket: "bucket".into(), key: "key".into(), ..Default::default() };
        let upload_id = cluster.operations.create_multipart_upload(request(create)).await.unwrap().output.upload_id.unwrap();
        HugeObject { cluster, bucket: BucketRef { id: bucket.id, partitions: bucket.partitions.clone() }, upload_id, parts }
    }

    fn upload(&self) -> UploadId {
        UploadId(u128::from_str_radix(&self.upload_id, 16).unwrap())
    }

    fn stored_parts(&self) -> [u16; 3] {
        [1, self.parts / 2, self.parts]
    }

    async fn upload_part(&self, number: u16) -> CompletedPart {
        let e_tag = if self.stored_parts().contains(&number) {
            let input = UploadPartInput {
                bucket: "bucket".into(),
                key: "key".into(),
                upload_id: self.upload_id.clone(),
                part_number: number.into(),
                content_length: Some(PART_BYTES_MIN as i64),
                body: Some(sent(&noise(PART_BYTES_MIN as usize, number.into()))),
                ..Default::default()
            };
            self.cluster.operations.upload_part(request(input)).await.unwrap().output.e_tag
        } else {
            self.cluster.metadata.put_part(&self.bucket, "key", self.upload(), phantom(number), soon()).await.unwrap();
            Some(ETag::Strong(phantom(number).etag))
        };
        CompletedPart { e_tag, part_number: Some(number.into()), ..Default::default() }
    }

    async fn complete(&self, parts: Vec<CompletedPart>) {
        let input = CompleteMultipartUploadInput {
            bucket: "bucket".into(),
            key: "key".into(),
            upload_id: self.upload_id.clone(),
            multipart_upload: Some(CompletedMultipartUpload { parts: Some(parts) }),
            ..Default::default()
        };
        assert!(self.cluster.operations.complete_multipart_upload(request(input)).await.unwrap().output.checksum_crc64nvme.is_some());
    }

    async fn read_ranges(&self) {
        for (stored_before, number) in (0..).zip(self.stored_parts().map(u64::from)) {
            let first = stored_before * PART_BYTES_MIN + (number - 1 - stored_before) * PART_BLOBS * BLOB_BYTES as u64;
            let read = self.cluster.get_range("bucket", "key", Some(Range::Int { first, last: Some(first + 99_999) })).await.unwrap();
            assert!(read == noise(100_000, number), "part {number}");
        }
    }

    /// Walks over all blobs as the mover does. Moves those that are stored, and exchanges the others a part at a time. Returns the
    /// number of blobs.
    async fn re_encode(&self, partition: GroupId) -> usize {
        let Cluster { operations, control, metadata, server, .. } = &self.cluster;
        let (copier, relocation) = (operations.copier(server.pace().clone()), control.relocation(soon()).await.unwrap());
        let (mut blobs, mut next) = (0, Some(Default::default()));
        while let Some(from) = next {
            let page = metadata.walks().classed(partition, from, 512, soon()).await.unwrap();
            let mut exchanges = Vec::new();
            for (entry, class) in page.entries {
                blobs += entry.blobs.len();
                if entry.blobs[0].blob.writer != PHANTOM {
                    assert_eq!(copier.relocate(partition, &entry, class, &relocation, &[]).await.moved_bytes, PART_BYTES_MIN);
                } else {
                    let swap = |old: &BlobRef| (*old, BlobRef { blob: BlobId { writer: COPIER, ..old.blob }, ..*old });
                    let swaps = entry.blobs.iter().map(swap).collect();
                    exchanges.push(metadata.rebind(partition, Rebind { at: entry.at, class, swaps }, soon()));
                }
            }
            try_join_all(exchanges).await.unwrap();
            next = page.next;
        }
        blobs
    }

    /// Deletes the object, and empties the garbage queue. Returns the number of its blobs.
    async fn delete(&self, partition: GroupId) -> usize {
        let input = DeleteObjectInput { bucket: "bucket".into(), key: "key".into(), ..Default::default() };
        self.cluster.operations.delete_object(request(input)).await.unwrap();
        let (metadata, mut blobs) = (&self.cluster.metadata, 0);
        while let steps @ [_, ..] = &metadata.garbage(partition, None, 16, soon()).await.unwrap()[..] {
            blobs += steps.iter().map(|step| step.blobs.len()).sum::<usize>();
            try_join_all(steps.iter().map(|step| metadata.collect(partition, step.id, step.through, soon()))).await.unwrap();
        }
        assert_eq!(metadata.completed_parts(&self.bucket, "key", self.upload(), 1, 1, soon()).await.unwrap(), []);
        blobs
    }
}

fn phantom(number: u16) -> metadata::Part {
    let counters = (0..PART_BLOBS).map(|index| u64::from(number) * PART_BLOBS + index);
    let blob = |counter| BlobRef {
        volume: VolumeId(9999),
        blob: BlobId { writer: PHANTOM, counter },
        bytes: BLOB_BYTES as u32,
        checksum: !counter,
    };
    metadata::Part {
        number,
        bytes: PART_BLOBS * BLOB_BYTES as u64,
        etag: format!("{number:032x}"),
        checksum: Some(protocol::Checksum { kind: ChecksumKind::Crc64Nvme, value: noise(8, number.into()), composite: false }),
        modified_ms: 1,
        body: Body::Blobs(counters.map(blob).collect()),
        extra: Default::default(),
    }
}

async fn live(parts: u16) {
    let machine = Arc::new(MeasuredPartition::default());
    let object = HugeObject::begin(Cluster::start_with(machine.clone()).await, parts).await;
    let partition = object.bucket.lineage_of("key").unwrap();
    let record_bytes = 4096 + 8 * usize::from(parts);

    let uploads = futures::stream::iter(1..=parts).map(|number| object.upload_part(number)).buffered(16).collect();
    let named = machine.phase("upload", 4096, uploads).await;
    machine.phase("complete", 1 << 20, object.complete(named)).await;
    machine.phase("read ranges", record_bytes, object.read_ranges()).await;
    // A follower may apply Complete only now, and its reply has the record.
    let blobs = machine.phase("re-encode", record_bytes.max(32 << 10), object.re_encode(partition)).await;
    assert!(blobs > (usize::from(parts) - 3) * PART_BLOBS as usize);
    machine.phase("read the copies", record_bytes, object.read_ranges()).await;
    assert_eq!(machine.phase("delete", 160 << 10, object.delete(partition)).await, 2 * blobs, "each blob and its copy");
}

#[test]
fn an_object_of_100_gb_is_completed_read_moved_and_deleted_in_bounded_steps() {
    block_on(live(200));
}

#[test]
#[ignore = "a measurement"]
fn an_object_of_5_tb() {
    block_on(live(PART_NUMBER_MAX));
}
