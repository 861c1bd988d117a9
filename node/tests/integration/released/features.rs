//! The classes, quota, limit, token, website and paused link that `features.py` stored, checked as `features.py check` does.

use super::rights::{fetch, json_leaves};
use crate::machines::eventually;
use jepsen_like::s3::{Client, Request};
use runtime::process::block_on;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Once;

/// The remotes of the stored links, and the receiver of the stored audit webhook.
const REMOTES: [&str; 7] =
    ["127.0.0.1:59411", "127.0.0.1:59412", "127.0.0.1:59893", "127.0.0.1:59917", "127.0.0.1:36233", "127.0.0.1:50467", "127.0.0.1:38675"];

/// A store verifies even a paused link. Until this process ends, that reaches a silent port of the tests, and no other program.
/// Of several test processes, the one with the lock listens, and the others wait in the background to take over.
pub(super) fn hold_remote(release: &Path) {
    static HELD: Once = Once::new();
    if !release.join("features.json").exists() && !release.ends_with("level-11") {
        return;
    }
    HELD.call_once(|| {
        let lock = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join("released-remote")).unwrap();
        let listen = |lock: File| {
            for remote in REMOTES {
                eventually(|| TcpListener::bind(remote).map(std::mem::forget).map_err(|error| format!("{remote}: {error}")));
            }
            std::mem::forget(lock);
        };
        match lock.try_lock() {
            Ok(()) => listen(lock),
            Err(_) => drop(std::thread::spawn(move || lock.lock().map(|()| listen(lock)))),
        }
    });
}

/// Panics at the first difference. `list` returns what `keepstone NOUN list` prints.
pub(super) fn assert_kept(want: &Value, client: &Client, list: impl Fn(&str) -> String) {
    for (name, bucket, query) in [("website", "tiers", "website"), ("lifecycle", "tiers", "lifecycle"), ("rules", "copied", "replication")]
    {
        let text = String::from_utf8(fetch(client, &Request::bucket("GET", bucket).query(query, ""), 200)).unwrap();
        for (element, value) in json_leaves("", &want[name]).into_iter().filter(|(_, value)| !value.is_empty()) {
            assert!(text.contains(&format!("<{element}>{value}<")), "{element}: {text}");
        }
    }
    let assert_read = |request: Request, key: &str, header: &str, value: &Value| {
        let (headers, body) = block_on(client.call_whole(&request)).unwrap();
        assert_eq!(headers[header].to_str().ok(), value.as_str(), "{key}");
        assert!(body == Sha256::digest(key).repeat(7000), "{key} differs");
    };
    for class in ["STANDARD_IA", "GLACIER"] {
        assert_read(Request::object("GET", "tiers", class), class, "x-amz-storage-class", &want[class][0]);
    }
    let versions = Vec::from_iter(want.as_object().unwrap().iter().filter_map(|(name, facts)| Some((name.split_once(' ')?, facts))));
    assert!(!versions.is_empty());
    for ((key, id), facts) in versions {
        assert_read(Request::object("GET", "copied", key).query("versionId", id), key, "x-amz-replication-status", &facts[0]);
    }
    let copy = |from: &str, to: &str| block_on(client.copy("tiers", from, "tiers", to)).map(drop);
    assert_eq!(copy("DEEP_ARCHIVE", "archived").unwrap_err().code(), Some("InvalidObjectState"));
    copy("STANDARD_IA", "fits").unwrap();
    assert_eq!(copy("STANDARD_IA", "too-much").unwrap_err().code(), Some("QuotaExceeded"));
    for (noun, word) in [("token", "dashboard"), ("remote", "peer"), ("rate-limit", "5000"), ("class", "rs(3,3)")] {
        let listed = list(noun).replace("5,000", "5000");
        assert!(listed.contains(word), "{listed}");
    }
}
