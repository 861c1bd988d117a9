//! A node whose slots take very long to read after a start: what does not need them is served at once.

#[path = "../../../crates/storage/tests/gated_disk/mod.rs"]
mod gated_disk;

use gated_disk::{Gate, open_gated};
use jepsen_like::s3::{Client, Content, Credentials};
use node::Node;
use node_local::config::MetricsAddress;
use node_local::drives;
use node_local::settings::{ListenPolicy, Settings};
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, NodeId};
use runtime::process::block_on;
use runtime::rpc::Secret;
use runtime::time::{now, since, sleep};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const THIS: NodeId = NodeId(1);
const CLUSTER: ClusterId = ClusterId(7);
const KEYS: (&str, &str) = ("TESTACCESSKEY", "test-secret-key-0123456789");

pub(crate) fn settings() -> Settings {
    let drive =
        |ordinal| Drive { id: DriveId::at_bootstrap(THIS, ordinal), state: DriveState::In, weight: 100, label: format!("drive {ordinal}") };
    let address = "127.0.0.1:1".parse().unwrap();
    let node = protocol::Node { id: THIS, zone: "here".into(), rack: "here".into(), address, drives: (0..6).map(drive).collect() };
    let secrets = node_local::secrets::Secrets::undivided(Secret(Arc::from(&b"secret"[..])));
    let configured = control::Bootstrap {
        map: ClusterMap { cluster: CLUSTER, version: 1, nodes: vec![node] },
        partitions: (1..=4).map(GroupId).collect(),
        scheme: "rs(4,2)".parse().unwrap(),
        best_effort: true,
        region: "us-east-1".into(),
    };
    let gateway = gateway::Settings::new("127.0.0.1:0".parse().unwrap(), "us-east-1", KEYS.0, KEYS.1);
    let open_folder: drives::OpenFolder = Arc::new(|place| {
        let (label, reason) = (format!("drive {place}"), "it is not opened again".into());
        Err(drives::RefusedDrive { drive: DriveId::at_bootstrap(THIS, 0), label, reason })
    });
    Settings {
        listens: ListenPolicy::Never,
        metrics: MetricsAddress::Nowhere,
        ..Settings::new(THIS, secrets, configured, gateway, open_folder)
    }
}

async fn start(data: &Path, gate: &Gate) -> (Node, Client) {
    let slots: Vec<drives::DriveFolder> = (0..6).map(|ordinal| Ok(open_gated(&data.join(ordinal.to_string()), gate))).collect();
    if drives::is_first_start(&slots) {
        drives::bootstrap(CLUSTER, THIS, &slots).unwrap();
    }
    let node = Node::start(settings(), slots).await.unwrap();
    let address = node.ready().await.unwrap();
    (node, Client::new(address, Credentials::new(KEYS.0, KEYS.1), "us-east-1"))
}

mod slow {
    use super::*;

    #[test]
    fn metadata_is_served_while_slots_are_read_and_objects_as_soon_as_theirs_are() {
        let folder = tempfile::tempdir().unwrap();
        (0..6).for_each(|ordinal| std::fs::create_dir(folder.path().join(ordinal.to_string())).unwrap());
        let (small, large) = (Content::new(1, 100), Content::new(2, 300_000));
        block_on(async {
            let gate = Gate::default();
            gate.open();
            let (node, client) = start(folder.path(), &gate).await;
            client.create_bucket("bucket").await.unwrap();
            client.put("bucket", "small", small).await.unwrap();
            client.put("bucket", "large", large).await.unwrap();
            node.shut_down().await;
        });
        block_on(async {
            let gate = Gate::default();
            // Groups elect their leaders, and S3 is there.
            let (node, client) = start(folder.path(), &gate).await;
            assert!(node.storage().unread_slots() >= 6 && node.refused().is_empty());
            assert_eq!(client.list_buckets().await.unwrap(), ["bucket"]);
            client.get("bucket", "small").await.unwrap();
            client.put("bucket", "another", small).await.unwrap();
            client.get("bucket", "large").await.unwrap_err();
            assert!(node.storage().unread_slots() >= 6, "nobody waited for them");
            gate.open();
            let begun = now();
            while let Err(error) = client.get("bucket", "large").await {
                assert!(since(begun) < Duration::from_secs(60), "{error}");
                sleep(Duration::from_millis(100)).await;
            }
            client.put("bucket", "large too", large).await.unwrap();
            node.shut_down().await;
        });
    }
}
