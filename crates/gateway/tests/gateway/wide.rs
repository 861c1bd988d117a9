//! A node with many drives.

use crate::cluster::{Cluster, noise};
use runtime::process::block_on;
use runtime::time::now;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn concurrent_uploads_reach_all_drives() {
    block_on(async {
        let cluster = Cluster::start_on(18, Arc::new(metadata::Partition)).await;
        cluster.create_bucket("bucket").await.unwrap();
        let body = noise(256 << 10, 1);
        let has_shards = |drive| cluster.slot_files(drive).iter().any(|file| file.metadata().is_ok_and(|found| found.len() > 64 << 10));
        // After 30 s a gateway takes other volumes anyway.
        let deadline = now() + Duration::from_secs(29);
        while !(0..18).all(has_shards) {
            assert!(now() < deadline, "some drives stay idle");
            futures::future::try_join_all((0..12).map(|_| cluster.put("bucket", "key", &body))).await.unwrap();
        }
    });
}
