//! Settings and users come out as the administrator entered them, whether or not they are sealed.

use super::fixture::Fixture;
use crate::{Error, IamKind, master_key};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const VOLUMES: [&str; 3] = ["one-drive", "sealed-2023", "four-drives"];

fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap()
}

#[test]
fn bucket_settings_are_those_that_minio_showed() {
    for fixture in VOLUMES.map(Fixture::load) {
        let volume = fixture.open();
        let settings = |bucket: &str| volume.bucket_settings(bucket).unwrap().unwrap();
        for (bucket, status) in fixture.answers["versioning"].as_object().unwrap() {
            let document = settings(bucket).documents.remove("VersioningConfigXML").map(|xml| String::from_utf8(xml).unwrap());
            let stored = document.as_ref().map(|xml| xml.split_once("<Status>").unwrap().1.split_once('<').unwrap().0);
            assert_eq!(stored, status.as_str(), "{bucket}");
        }
        // MinIO keeps the actions of a statement in no order.
        let words = |policy: &Value| BTreeSet::from_iter(policy.to_string().split('"').map(str::to_owned));
        assert_eq!(words(&parse(&settings("nothing").documents["PolicyConfigJSON"])), words(&fixture.answers["policy"]));
        assert!(settings("vault").documents.keys().eq(["ObjectLockConfigXML", "VersioningConfigXML"]));
        assert!(settings("history").documents.keys().eq(["LifecycleConfigXML", "VersioningConfigXML"]));
        let first_write_ms = fixture.expected("files", "size/0")[0]["modified_ms"].as_u64().unwrap();
        assert!((first_write_ms - 60_000..=first_write_ms).contains(&settings("files").created_ms.unwrap()));
        assert!(volume.bucket_settings("no-bucket").unwrap().is_none());
    }
}

#[test]
fn users_come_with_their_groups_and_all_policies() {
    for fixture in VOLUMES.map(Fixture::load) {
        let volume = fixture.open();
        let files = BTreeMap::from_iter(volume.iam_files().map(Result::unwrap).map(|file| ((file.kind, file.name), parse(&file.json))));
        let file = |kind, name: &str| &files[&(kind, name.to_owned())];
        assert_eq!(file(IamKind::User, "ann")["credentials"]["secretKey"], "ann-secret-123");
        assert_eq!(file(IamKind::UserPolicies, "ann")["policy"], "readwrite");
        assert_eq!(file(IamKind::Group, "team")["members"], json!(["ann"]));
        assert_eq!(file(IamKind::GroupPolicies, "team")["policy"], "sizes");
        assert!(file(IamKind::Policy, "sizes").to_string().contains("files/size/*"));
        assert!(file(IamKind::Policy, "long").to_string().contains(&"long/".repeat(3400)));
        assert_eq!(file(IamKind::Other, "format.json")["version"], 1);
        let token = file(IamKind::ServiceAccount, "annnarrow")["credentials"]["sessionToken"].as_str().unwrap();
        let claims = parse(&BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap()).unwrap());
        assert!(parse(&BASE64_STANDARD.decode(claims["sessionPolicy"].as_str().unwrap()).unwrap()).to_string().contains("vault/*"));
        assert_eq!(files.len(), 8);
        assert!(parse(&volume.server_settings().unwrap().unwrap())["api"].is_object());
    }
}

#[test]
fn a_file_that_is_neither_json_nor_sealed_under_a_key_is_refused() {
    for bytes in [&b""[..], b"{ salt", b"\x01\xff\xff\xff\xff{}"] {
        assert_eq!(master_key::open_file(None, "path", bytes.to_vec().into()).unwrap_err(), Error::SealedUnderPassword);
    }
}
