//! The cache of blobs, as a client meets it.

use crate::cluster::{BLOB_BYTES, Cluster, noise, serve, with_headers};
use jepsen_like::s3::Request;
use runtime::process::block_on;
use s3s::S3;
use s3s::dto::{GetObjectInput, Range};
use std::path::{Path, PathBuf};

/// A cluster whose gateway has a cache, and the folders of its slots.
async fn with_cache() -> (Cluster, Vec<PathBuf>) {
    let mut cluster = Cluster::start().await;
    cluster.parts.0.cache_bytes = 16 << 20;
    cluster.restart_as_the_same_writer().await;
    let folders = (0..6).map(|ordinal| cluster.folder(ordinal).join("slots")).collect();
    (cluster, folders)
}

fn spoil_shards(folder: &Path) {
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let mut bytes = std::fs::read(&path).unwrap();
        // The header of the slot stays.
        bytes.iter_mut().skip(8192).for_each(|byte| *byte ^= 0x5a);
        std::fs::write(&path, bytes).unwrap();
    }
}

#[test]
fn repeated_reads_need_no_drive_but_a_read_that_asks_for_the_shards_shows_their_loss_to_all() {
    block_on(async {
        let (cluster, folders) = with_cache().await;
        cluster.create_bucket("bucket").await.unwrap();
        let body = noise(2 * BLOB_BYTES + 100_000, 5);
        cluster.put("bucket", "key", &body).await.unwrap();
        for _ in 0..2 {
            assert!(cluster.get("bucket", "key").await.unwrap() == body);
        }
        folders.iter().for_each(|folder| spoil_shards(folder));
        assert!(cluster.get("bucket", "key").await.unwrap() == body);
        let range = Range::Int { first: 70_000, last: Some(BLOB_BYTES as u64 + 9) };
        assert!(cluster.get_range("bucket", "key", Some(range)).await.unwrap() == body[70_000..BLOB_BYTES + 10]);

        let input = GetObjectInput { bucket: "bucket".into(), key: "key".into(), ..GetObjectInput::default() };
        assert!(cluster.operations.get_object(with_headers(input, &[("cache-control", "max-age=0, No-Cache")])).await.is_err());
        assert!(cluster.get("bucket", "key").await.is_err());
    });
}

#[test]
fn an_encrypted_object_is_served_from_the_cache_but_never_copied_from_it() {
    block_on(async {
        let (cluster, folders) = with_cache().await;
        let (client, _, _server) = serve(cluster).await;
        let body = noise(BLOB_BYTES + 100_000, 6);
        let put = Request::object("PUT", "bucket", "key").header("x-amz-server-side-encryption", "AES256").source(body.clone());
        client.call_whole(&put).await.unwrap();
        let get = || Request::object("GET", "bucket", "key");
        for _ in 0..2 {
            assert!(client.call_whole(&get()).await.unwrap().1 == body);
        }
        folders.iter().for_each(|folder| spoil_shards(folder));
        assert!(client.call_whole(&get()).await.unwrap().1 == body);
        let last = BLOB_BYTES + 9;
        assert!(client.call_whole(&get().header("range", format!("bytes=70000-{last}"))).await.unwrap().1 == body[70_000..=last]);
        assert!(client.copy("bucket", "key", "bucket", "copy").await.is_err());
    });
}
