//! The cache of blobs, as a client meets it.

use crate::cluster::{BLOB_BYTES, Cluster, noise, with_headers};
use runtime::process::block_on;
use s3s::S3;
use s3s::dto::{GetObjectInput, Range};

#[test]
fn repeated_reads_need_no_drive_but_a_read_that_asks_for_the_shards_shows_their_loss_to_all() {
    block_on(async {
        let mut cluster = Cluster::start().await;
        cluster.parts.0.cache_bytes = 16 << 20;
        cluster.restart_as_the_same_writer().await;
        cluster.create_bucket("bucket").await.unwrap();
        let body = noise(2 * BLOB_BYTES + 100_000, 5);
        cluster.put("bucket", "key", &body).await.unwrap();
        for _ in 0..2 {
            assert!(cluster.get("bucket", "key").await.unwrap() == body);
        }
        for path in (0..6).flat_map(|ordinal| cluster.slot_files(ordinal)) {
            let mut bytes = std::fs::read(&path).unwrap();
            // The header of the slot stays.
            bytes.iter_mut().skip(8192).for_each(|byte| *byte ^= 0x5a);
            std::fs::write(&path, bytes).unwrap();
        }
        assert!(cluster.get("bucket", "key").await.unwrap() == body);
        let range = Range::Int { first: 70_000, last: Some(BLOB_BYTES as u64 + 9) };
        assert!(cluster.get_range("bucket", "key", Some(range)).await.unwrap() == body[70_000..BLOB_BYTES + 10]);

        let input = GetObjectInput { bucket: "bucket".into(), key: "key".into(), ..GetObjectInput::default() };
        assert!(cluster.operations.get_object(with_headers(input, &[("cache-control", "max-age=0, No-Cache")])).await.is_err());
        assert!(cluster.get("bucket", "key").await.is_err());
    });
}
