//! The classes, quota, limit, token, website and paused link that `features.py` stored, checked as `features.py check` does.

use super::rights::{fetch, json_leaves};
use crate::machines::eventually;
use jepsen_like::s3::{Client, Request};
use runtime::process::block_on;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

/// The remote of the stored link.
const REMOTE: &str = "127.0.0.1:59893";

/// A store verifies even a paused link. While the result lives, that reaches a silent port of the tests, and no other program.
pub fn hold_remote(release: &Path) -> Option<Arc<TcpListener>> {
    static HELD: Mutex<Weak<TcpListener>> = Mutex::new(Weak::new());
    if !release.join("features.json").exists() {
        return None;
    }
    let mut held = HELD.lock().unwrap();
    let mut listener = held.upgrade();
    if listener.is_none() {
        eventually(|| {
            TcpListener::bind(REMOTE).map(|bound| listener = Some(Arc::new(bound))).map_err(|error| format!("{REMOTE}: {error}"))
        });
    }
    *held = Arc::downgrade(listener.as_ref().unwrap());
    listener
}

/// Panics at the first difference. `list` returns what `keepstone NOUN list` prints.
pub fn assert_kept(want: &Value, client: &Client, list: impl Fn(&str) -> String) {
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
    for (noun, word) in [("token", "dashboard"), ("remote", "peer"), ("limit", "5000"), ("class", "rs(3,3)")] {
        let listed = list(noun).replace("5,000", "5000");
        assert!(listed.contains(word), "{listed}");
    }
}
