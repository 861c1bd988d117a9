//! Writes of blobs whose time is up.

use crate::cluster::{BLOB_BYTES, Cluster, INLINE_BYTES};
use gateway::inspect::{Admission, Destination, Suspects, Volumes, WritePath};
use protocol::{BucketId, ClassName, Home};
use runtime::process::block_on;
use runtime::time::now;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn a_volume_that_is_picked_too_late_gets_no_blame() {
    block_on(async {
        let cluster = Cluster::start().await;
        let (clients, suspects) = (cluster.parts.1.clone(), Arc::<Suspects>::default());
        let (volumes, admission) = (Volumes::of_each_class(&clients, &suspects), Arc::new(Admission::new(64 << 20, BLOB_BYTES)));
        let path = WritePath::new(clients, admission, volumes.clone(), suspects.clone(), BLOB_BYTES, INLINE_BYTES);
        let to = Destination { volumes: &volumes[&ClassName::Standard], limits: None };
        // Once a volume is open, picking it takes no time.
        to.pick(0, Default::default(), now() + Duration::from_secs(20)).await.unwrap();
        let error = path.place(Home::of(BucketId(1), "key"), to, Default::default(), now(), path.begin_blobs()).await.unwrap_err();
        assert_eq!(suspects.present(), (vec![], vec![]), "{error:?}");
    });
}
