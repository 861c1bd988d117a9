//! The cluster secret of six real processes is changed while they serve, first in wrong ways and then as the manual says.

use crate::three_zones::{Zones, said};
use jepsen_like::s3::{Client, Content, Credentials};
use runtime::process::block_on;
use std::fs;
use std::time::{Duration, Instant};

const STORE_LINE: &str = "store_secret_file = \"store.secret\"\n";
const APPLIED: &str = "the secret files changed";

fn read(zones: &Zones, name: &str) -> String {
    fs::read_to_string(zones.data.join(name)).unwrap()
}

fn wait_for(zones: &Zones, node: u16, text: &str, times: usize) {
    let (log, end) = (format!("node-{node}.log"), Instant::now() + Duration::from_secs(90));
    while read(zones, &log).matches(text).count() < times {
        assert!(Instant::now() < end, "node {node} does not say `{text}`: {}", read(zones, &log));
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Writes a file that all nodes share, and waits until each has said `text` once more.
fn edit(zones: &Zones, name: &str, content: &str, text: &str) {
    let before = [1, 2, 3, 4, 5, 6].map(|node| (node, read(zones, &format!("node-{node}.log")).matches(text).count()));
    fs::write(zones.data.join(name), content).unwrap();
    before.into_iter().for_each(|(node, times)| wait_for(zones, node, text, times + 1));
}

fn all_serve(clients: &[Client]) {
    block_on(async {
        for client in clients {
            client.get_stream("secrets", "first").await.unwrap().verify(Content::new(1, 70_000)).await.unwrap();
            client.put("secrets", "later", Content::new(2, 70_000)).await.unwrap();
        }
    });
}

mod slow {
    use super::*;

    #[test]
    fn the_cluster_secret_changes_while_it_serves_and_the_store_secret_never() {
        let folder = tempfile::tempdir().unwrap();
        let zones = Zones::new(folder.path());
        zones.script(&["up"]);
        let made = zones.keepstone(1, &["access-key", "create"]).stdout;
        let keys = Credentials::new(made.split('"').nth(1).unwrap(), made.split('"').nth(3).unwrap());
        let clients = || zones.clients().iter().map(|client| client.with_credentials(keys.clone())).collect::<Vec<_>>();
        block_on(async {
            let client = clients().remove(0);
            client.create_bucket("secrets").await.unwrap();
            client.with_header("x-amz-server-side-encryption", "AES256").put("secrets", "first", Content::new(1, 70_000)).await.unwrap();
        });
        let [old, store, cluster] = ["cluster.secret", "store.secret", "cluster.toml"].map(|name| read(&zones, name));
        let new = said(&["secret"]).stdout;

        edit(&zones, "cluster.toml", &cluster.replace(STORE_LINE, ""), "would change the store secret");
        edit(&zones, "cluster.secret", &format!("{old}\n{new}"), "must hold only one");
        assert!(zones.try_keepstone(1, &["status"]).stderr.contains("store_secret_file"));
        all_serve(&clients());

        edit(&zones, "cluster.toml", &cluster, APPLIED);
        for content in [format!("{new}{old}"), new.clone()] {
            all_serve(&clients());
            edit(&zones, "cluster.secret", &content, APPLIED);
        }
        all_serve(&clients());

        // Files that still have the old secret.
        fs::copy(zones.data.join("store.secret"), zones.data.join("old.secret")).unwrap();
        fs::write(zones.data.join("old.secret"), &old).unwrap();
        fs::write(zones.data.join("old.toml"), cluster.replace("cluster.secret", "old.secret")).unwrap();
        fs::write(zones.data.join("node-9.toml"), read(&zones, "node-1.toml").replace("cluster.toml", "old.toml")).unwrap();
        assert!(!zones.try_keepstone(9, &["status"]).success);
        wait_for(&zones, 1, "another cluster secret", 1);

        edit(&zones, "store.secret", &new, "would change the store secret");
        let refused = zones.try_keepstone(1, &["access-key", "create"]);
        assert!(!refused.success && refused.stderr.contains("store secret"), "{refused:?}");
        zones.script(&["kill-zone", "c"]);
        zones.start(6);
        wait_for(&zones, 6, "store secret", 1);
        assert!(!read(&zones, "node-6.log").contains("serves S3 at"));
        zones.script(&["kill-zone", "c"]);
        fs::write(zones.data.join("store.secret"), &store).unwrap();
        zones.script(&["start-zone", "c"]);
        all_serve(&clients());

        for log in (1..=6).map(|node| read(&zones, &format!("node-{node}.log"))) {
            assert!([&old, &new, &store].iter().all(|secret| !log.contains(secret.trim())));
        }
    }
}
