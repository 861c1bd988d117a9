//! An operator edits the configuration of a cluster of six real processes, and renews machines: nothing is bootstrapped twice, and
//! everything that was stored stays in reach.

use crate::ports;
use crate::three_zones::Zones;
use jepsen_like::s3::{Client, Content};
use runtime::process::block_on;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

const BUCKET: &str = "kept";
const OBJECTS: u64 = 24;

fn content(number: u64) -> Content {
    Content::new(number, if number.is_multiple_of(2) { 3000 } else { 300_000 })
}

async fn write(client: &Client) {
    client.create_bucket(BUCKET).await.unwrap();
    for number in 0..OBJECTS {
        client.put(BUCKET, &format!("key-{number}"), content(number)).await.unwrap();
    }
}

/// Every object, and a listing of them, through one gateway; a node that starts may need a moment.
async fn read_all(client: &Client) {
    let end = Instant::now() + Duration::from_secs(40);
    let mut number = 0;
    while number < OBJECTS {
        let read = match client.get_stream(BUCKET, &format!("key-{number}")).await {
            Ok(reply) => reply.verify(content(number)).await.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match read {
            Ok(()) => number += 1,
            Err(error) => {
                assert!(Instant::now() < end, "GET key-{number} from {}: {error}", client.endpoint());
                runtime::time::sleep(Duration::from_millis(200)).await;
            }
        }
    }
    assert_eq!(client.list_all(BUCKET, "", 1000).await.unwrap().len() as u64, OBJECTS);
}

impl EditedCluster {
    /// Stop all nodes, and start them with the configuration as it is now.
    fn restart(&self) {
        self.zones.down();
        (1..=6).for_each(|node| self.zones.start(node));
        (1..=6).for_each(|node| self.zones.serves(node));
        let clients = self.zones.clients();
        block_on(async {
            for client in &clients {
                read_all(client).await;
            }
            clients[3].put(BUCKET, "key-0", content(0)).await.unwrap();
        });
    }
}

struct EditedCluster {
    zones: Zones,
    /// The cluster's file as it was made.
    file: String,
}

/// More nodes for a cluster's file.
fn nodes(ids: std::ops::RangeInclusive<u16>, port: u16) -> String {
    let mut text = String::new();
    for id in ids {
        write!(text, "\n[[node]]\nid = {id}\nzone = \"a\"\naddress = \"127.0.0.1:{}\"\ndrives = 2\n", port + id).unwrap();
    }
    text
}

/// The configuration of a node that is like that of the first.
fn node_file(data: &Path, node: u16, cluster_file: &str) {
    let text = fs::read_to_string(data.join("node-1.toml")).unwrap();
    let text = text.replace("node = 1", &format!("node = {node}")).replace("node-1/", &format!("node-{node}/"));
    let text = text.replace("cluster.toml", cluster_file);
    fs::write(data.join(format!("node-{node}.toml")), text).unwrap();
}

mod slow {
    use super::*;

    #[test]
    fn edited_files_found_nothing_and_keep_no_node_from_starting() {
        let folder = tempfile::tempdir().unwrap();
        let zones = Zones::new(folder.path());
        zones.script(&["up"]);
        let clients = zones.clients();
        block_on(write(&clients[0]));
        let cluster_file = zones.data.join("cluster.toml");
        let edited = EditedCluster { file: fs::read_to_string(&cluster_file).unwrap(), zones };
        let zones = &edited.zones;
        let rpc_port = zones.rpc_port;
        // The same file with ports on which no node listens.
        let silent_port = ports::reserve();
        let unreachable = |file: &str| {
            (1..=9)
                .fold(file.to_owned(), |file, node| file.replace(&format!(":{}\"", rpc_port + node), &format!(":{}\"", silent_port + node)))
        };

        // Nodes that are written into the file, made and started.
        let larger = format!("{}{}", edited.file, nodes(7..=9, rpc_port));
        fs::write(&cluster_file, &larger).unwrap();
        node_file(&zones.data, 7, "cluster.toml");
        let said = zones.try_keepstone(7, &["bootstrap"]);
        assert!(
            !said.success && said.stderr.contains("the cluster is already running") && said.stderr.contains("without node 7"),
            "{said:?}"
        );
        assert!(!zones.data.join("node-7").exists(), "nothing was made");
        // Made where no other node could be asked, it is refused when it starts.
        fs::write(zones.data.join("lonely.toml"), unreachable(&larger)).unwrap();
        node_file(&zones.data, 7, "lonely.toml");
        zones.keepstone(7, &["bootstrap"]);
        node_file(&zones.data, 7, "cluster.toml");
        let said = zones.try_keepstone(7, &["node"]);
        assert!(!said.success && said.stderr.contains("bootstrapped without node 7"), "{said:?}");
        edited.restart();

        // Everything else that a file says of the cluster.
        let changed = edited.file.replace("drives = 2", "drives = 3").replace("partitions = 4", "partitions = 7");
        // With a scheme that is none, and a node that was copied and kept its id.
        let changed = changed.replace("zone = \"c\"", "zone = \"a\"").replace("rs(4,2)", "rs42");
        fs::write(&cluster_file, format!("{changed}{}", nodes(4..=4, silent_port))).unwrap();
        let node_two = fs::read_to_string(zones.data.join("node-2.toml")).unwrap();
        let reordered = node_two.replace("\"node-2/drive-1\", \"node-2/drive-2\"", "\"node-2/drive-2\", \"node-2/drive-1\"");
        assert_ne!(node_two, reordered);
        fs::write(zones.data.join("node-2.toml"), reordered).unwrap();
        edited.restart();
        let status = zones.group(4, &["status"]);
        assert_eq!(status.matches("partition ").count(), 4, "{status}");
        assert!(!status.contains("takes its place") && !status.contains("NO LEADER"), "{status}");

        // A file without half of the nodes, this node's own among them.
        let fewer = edited.file.split("\n[[node]]\n").take(3).collect::<Vec<_>>().join("\n[[node]]\n");
        fs::write(&cluster_file, fewer).unwrap();
        edited.restart();
        fs::write(&cluster_file, &edited.file).unwrap();
        edited.restart();

        // A machine that is renewed does not come back as if it had never voted.
        zones.kill(1);
        let said = zones.try_keepstone(1, &["bootstrap"]);
        assert!(!said.success && said.stderr.contains("are intact, it needs no bootstrap"), "{said:?}");
        fs::remove_dir_all(zones.data.join("node-1")).unwrap();
        let said = zones.try_keepstone(1, &["bootstrap"]);
        assert!(!said.success && said.stderr.contains("what they held is missing"), "{said:?}");
        fs::write(zones.data.join("lonely.toml"), unreachable(&edited.file)).unwrap();
        let own = fs::read_to_string(zones.data.join("node-1.toml")).unwrap();
        fs::write(zones.data.join("node-1.toml"), own.replace("cluster.toml", "lonely.toml")).unwrap();
        zones.keepstone(1, &["bootstrap"]);
        fs::write(zones.data.join("node-1.toml"), own).unwrap();
        let said = zones.try_keepstone(1, &["node"]);
        assert!(!said.success && said.stderr.contains("what they held is missing"), "{said:?}");
        block_on(read_all(&clients[1]));
    }

    /// A power cut in the midst of the founding leaves drives formatted, and the note on some of them.
    #[test]
    fn a_founding_that_was_cut_off_is_completed() {
        let folder = tempfile::tempdir().unwrap();
        let zones = Zones::new(folder.path());
        zones.script(&["up"]);
        zones.down();
        for node in 1..=6 {
            for drive in ["drive-1", "drive-2"] {
                let drive_folder = zones.data.join(format!("node-{node}/{drive}"));
                fs::remove_dir_all(drive_folder.join("raft")).unwrap();
                fs::remove_file(drive_folder.join("replicas-created")).unwrap();
                if node > 2 || drive == "drive-2" {
                    fs::remove_file(drive_folder.join("founding")).unwrap();
                }
            }
        }
        (1..=6).for_each(|node| zones.start(node));
        (1..=6).for_each(|node| zones.serves(node));
        block_on(write(&zones.clients()[0]));
        block_on(read_all(&zones.clients()[5]));
        let status = zones.group(1, &["status"]);
        assert!(!status.contains("NO LEADER") && !status.contains("takes its place"), "{status}");
    }
}
