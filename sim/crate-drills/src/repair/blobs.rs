//! Puts blobs into chosen files of the bench's volume, and records that reference them into its partitions.

use super::bench::{Bench, EPOCH, EncodedBlob, File};
use super::groups::BUCKETS;
use erasure::Code;
use metadata::{Garbage, GarbageId, StoredEntry, StoredPosition};
use protocol::layout::ShardHeader;
use protocol::{BlobId, BlobRef, BucketId, Epoch, GroupId, Home, Revision, WriterId};
use rand::RngExt;

pub(super) type RecordKey = (GroupId, StoredPosition);

impl Bench {
    /// Ids are drawn, so a blob may stand anywhere in the pages of a list.
    pub(super) fn new_blob(&mut self) -> BlobId {
        BlobId { writer: WriterId(self.random.random_range(1..=3)), counter: self.random.random_range(1..u64::MAX) }
    }

    pub(super) fn encode(&mut self, shard_bytes: usize) -> EncodedBlob {
        let mut blob = self.random.random::<[u8; 31]>().repeat((shard_bytes * self.k).div_ceil(31));
        blob.truncate(shard_bytes * self.k - self.random.random_range(0..self.k));
        let (blob_bytes, blob_checksum) = (blob.len() as u32, erasure::checksum(&blob));
        let shards = erasure::encode(Code { data: self.k, parity: self.m }, &[blob.into()]);
        let (home, shard_checksums) =
            (Home { bucket: BucketId(1), key_hash: 1 }, shards.iter().map(|shard| erasure::checksum(shard)).collect());
        EncodedBlob { header: ShardHeader { home, scheme: self.scheme, blob_bytes, blob_checksum, shard_checksums }, shards }
    }

    pub(super) async fn write(&self, blob: BlobId, encoded: &EncodedBlob, files: &[File]) {
        for file in files {
            let (slot, shard) = (self.file(*file).await, encoded.shards[usize::from(file.1.0)].clone());
            slot.append(blob, Epoch(EPOCH.0 - 1), encoded.header.clone(), shard).await.expect("it is not fenced yet");
        }
    }

    /// A new blob in these files, which nothing references.
    pub(super) async fn put_sized(&mut self, shard_bytes: usize, files: &[File]) -> BlobId {
        let (blob, encoded) = (self.new_blob(), self.encode(shard_bytes));
        self.write(blob, &encoded, files).await;
        self.blobs.insert(blob, encoded);
        blob
    }

    pub(super) async fn put(&mut self, files: &[File]) -> BlobId {
        let shard_bytes = self.random.random_range(2..300);
        self.put_sized(shard_bytes, files).await
    }

    /// A new blob in these files, which a record references.
    pub(super) async fn store(&mut self, files: &[File]) -> BlobId {
        let blob = self.put(files).await;
        self.reference(blob);
        blob
    }

    /// Creates these files, with so many referenced blobs.
    pub(super) async fn stock_with(&mut self, count: usize, files: &[File]) {
        for file in files {
            self.file(*file).await;
        }
        for _ in 0..count {
            self.store(files).await;
        }
    }

    /// Creates the layout, with a few referenced blobs or with several small pages of them.
    pub(super) async fn stock(&mut self) {
        let count = self.pick(&[1, 2, 3, 7, 15]);
        self.stock_with(count, &self.layout()).await;
    }

    pub(super) fn blob_ref(&self, blob: BlobId) -> BlobRef {
        let checksum = self.blobs.get(&blob).map_or(0, |encoded| encoded.header.blob_checksum);
        BlobRef { volume: self.volume, blob, bytes: self.blobs.get(&blob).map_or(1, |encoded| encoded.header.blob_bytes), checksum }
    }

    pub(super) fn reference(&mut self, blob: BlobId) -> RecordKey {
        let partition = self.some_partition();
        self.record(partition, &[blob])
    }

    /// A garbage entry of one step.
    pub(super) fn queue_blob(&self, partition: GroupId, ordinal: u8, blob: BlobId) {
        let (id, home) = (GarbageId { revision: Revision(1), ordinal }, Home { bucket: BucketId(1), key_hash: 1 });
        let entry = Garbage { id, home, blobs: vec![self.blob_ref(blob)], through: 0, more: false };
        self.state().queue.push((partition, entry));
    }

    /// A new object of these blobs.
    pub(super) fn record(&mut self, partition: GroupId, blobs: &[BlobId]) -> RecordKey {
        let (row, bucket): (u64, _) = (self.random.random(), BucketId(self.random.random_range(1..=BUCKETS)));
        let (at, blobs) =
            (StoredPosition { row: row.to_be_bytes().to_vec(), part: 0 }, blobs.iter().map(|blob| self.blob_ref(*blob)).collect());
        self.state().records.insert((partition, at.clone()), StoredEntry { at: at.clone(), bucket, key: format!("key-{row}"), blobs });
        (partition, at)
    }
}
