//! The three zones that a release stored: nodes 1 and 2 are zone `a`, 3 and 4 are `b`, and 5 and 6 are `c`.

use super::rights::{ExpectedRights, fetch};
use super::want::ExpectedContent;
use super::{archive, export, features, nothing_wrong, optional, people, status};
use crate::accounts::becomes;
use crate::machines::eventually;
use crate::three_zones::Zones;
use jepsen_like::s3::{Client, Content, Credentials, Request};
use node_local::config;
use runtime::process::block_on;
use std::fs;
use std::path::Path;

/// Takes the writes while a zone is absent.
const BUCKET: &str = "meanwhile";
/// The key and size of each of them: one is inline, and one has shards.
const WRITTEN: [(&str, u64); 2] = [("small", 3000), ("large", 700_000)];
/// The bucket and key of the stored object that is deleted then.
const DELETED: (&str, &str) = ("plain", "sizes/300000");

/// Unpacks the zones of `release` into `folder`, and gives them free ports. No node runs yet.
pub(super) fn unpack(release: &Path, folder: &Path) -> Zones {
    features::hold_remote(release);
    archive::unpack(&release.join("three-zones-stopped.tar.zst"), folder);
    let zones = Zones::new(folder);
    for entry in fs::read_dir(&zones.data).unwrap().map(Result::unwrap) {
        if entry.path().extension().is_some_and(|extension| extension == "toml") {
            let text = fs::read_to_string(entry.path()).unwrap();
            let moved = (1..=6).fold(text, |text, node| {
                text.replace(&format!(":{}\"", 7440 + node), &format!(":{}\"", zones.rpc_port + node))
                    .replace(&format!(":{}\"", 9440 + node), &format!(":{}\"", zones.s3_port + node))
            });
            let mut config: toml::Table = toml::from_str(&moved).unwrap();
            if config.contains_key("s3") {
                // No test may take a fixed metrics port, the default included.
                config.extend(toml::from_str::<toml::Table>("[metrics]\nlisten = \"127.0.0.1:0\"").unwrap());
                // One store rebuilds after a minute. On a busy machine, it would move an absent zone's slots into the other two.
                config.remove("repair");
            }
            fs::write(entry.path(), toml::to_string(&config).unwrap()).unwrap();
        }
    }
    zones
}

/// Zone `a` misses the upgrade and some changes. After its return it must serve all of that without zone `b`.
pub(super) fn read_back(release: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let zones = unpack(release, folder.path());
    let mut want = ExpectedContent::read(&release.join("want-zones.json"));
    let two_zones = Vec::from_iter((3..=6).map(|node| zones.data.join(format!("node-{node}"))));
    let secret = ["store.secret", "cluster.secret"].map(|name| zones.data.join(name)).into_iter().find(|file| file.exists()).unwrap();
    want.assert_exported(&export(&two_zones, folder.path(), &["--store-secret-file", secret.to_str().unwrap()]));

    let clients = zones.clients();
    (3..=6).for_each(|node| zones.start(node));
    (3..=6).for_each(|node| zones.serves(node));
    status::assert_has_risen(|| zones.try_keepstone(3, &["status", "--json"]).stdout);
    nothing_wrong(release, &block_on(want.check(&clients[2])));
    write(&clients[3]);
    block_on(want.delete_object(&clients[4], DELETED.0, DELETED.1));
    if let Some(text) = optional(release, "access-zones.json") {
        serde_json::from_str::<ExpectedRights>(&text).unwrap().assert_kept(&clients[5]);
    }
    if let Some(text) = optional(release, "people-zones.json") {
        people::assert_kept(&text.parse().unwrap(), &clients[2], &zones.keepstone(3, &["operator", "list"]).stdout);
    }

    zones.script(&["start-zone", "a"]);
    status::assert_no_doubt(|| zones.try_keepstone(1, &["status", "--json"]).stdout);
    nothing_wrong(release, &block_on(want.complete_uploads(&clients[4])));
    if let Some(text) = optional(release, "features-zones.json") {
        features::assert_kept(&text.parse().unwrap(), &clients[3], |noun| zones.keepstone(1, &[noun, "list"]).stdout);
    }

    // From here on, each group's quorum and each object need the zone that has returned.
    eventually(|| {
        let said = zones.try_keepstone(1, &["node", "ok-to-stop", "3", "4"]);
        if said.success { Ok(()) } else { Err(format!("{said:?}")) }
    });
    zones.script(&["kill-zone", "b"]);
    nothing_wrong(release, &block_on(want.check(&clients[0])));
    assert_written(&clients[1]);
    fetch(&clients[1], &Request::object("GET", DELETED.0, DELETED.1), 404);
    if let Some(text) = optional(release, "zones-identity.toml") {
        assert_root_until_restricted(&zones, &config::parse(Path::new("zones-identity.toml"), &text).unwrap());
    }
}

/// Stores new objects in a new bucket. It retries as a client would, because the first volumes may still be opening.
pub(super) fn write(client: &Client) {
    becomes(client, &Request::bucket("PUT", BUCKET), 200);
    for (key, bytes) in WRITTEN {
        eventually(|| block_on(client.put(BUCKET, key, Content::new(bytes, bytes))).map(drop).map_err(|error| error.to_string()));
    }
}

/// Panics unless the objects of [`write`] have their bytes.
pub(super) fn assert_written(client: &Client) {
    for (key, bytes) in WRITTEN {
        block_on(async { client.get_stream(BUCKET, key).await.unwrap().verify(Content::new(bytes, bytes)).await.unwrap() });
    }
}

/// An access key from before accounts may still do everything, until it is restricted.
fn assert_root_until_restricted(zones: &Zones, identity: &config::Credentials) {
    let made = zones.clients()[0].with_credentials(Credentials::new(&identity.access_key, &identity.secret_key));
    assert_eq!(block_on(made.get("plain", "sizes/1")).unwrap().1.len(), 1);
    let listed = zones.keepstone(1, &["access-key", "list"]).stdout;
    assert!(listed.lines().any(|row| row.starts_with(&identity.access_key) && row.contains("(root)")), "{listed}");
    let put = Request::object("PUT", "plain", "later").source("x".to_string());
    becomes(&made, &Request::bucket("PUT", "later"), 200);
    becomes(&made, &put, 200);
    zones.keepstone(1, &["access-key", "restrict", &identity.access_key, "--policy", "read-only"]);
    becomes(&made, &put, 403);
    becomes(&made, &Request::object("GET", "plain", "later"), 200);
}
