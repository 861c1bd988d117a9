//! `keepstone import FOLDER...` on the drives of real MinIO servers, judged by the answers that those servers gave.

use crate::import::Site;
use crate::machines::eventually;
use crate::minio_drives::{MASTER_KEY, unpack_into};
use crate::process::keepstone;
use jepsen_like::s3::{Credentials, Request};
use runtime::process::block_on;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::fs;
use std::path::Path;

/// Runs `keepstone import` in `folder`, with the master key of all volumes. It must exit with `code`. Returns all that it printed.
#[track_caller]
fn import(folder: &Path, line: &str, code: i32) -> String {
    let mut command = keepstone();
    command.current_dir(folder).envs([MASTER_KEY]).arg("import").args(line.split_whitespace()).args(["--data", "data"]);
    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {printed}");
    printed
}

#[track_caller]
fn assert_has(printed: &str, expected: &str) {
    assert!(printed.contains(expected), "no {expected:?} in {printed}");
}

fn text(site: &Site, request: Request) -> String {
    String::from_utf8(site.ask(&request).unwrap().1.to_vec()).unwrap()
}

fn assert_serves_the_answers(site: &Site) {
    let answers: Value = serde_json::from_slice(&fs::read(site.folder.path().join("answers.json")).unwrap()).unwrap();
    for (bucket, versions) in answers["buckets"].as_object().unwrap() {
        let versions = versions.as_array().unwrap();
        let listing = text(site, Request::bucket("GET", bucket).query("versions", "").query("encoding-type", "url"));
        assert_eq!(listing.matches("<VersionId>").count(), versions.len(), "{listing}");
        for of_key in versions.chunk_by(|one, next| one["key"] == next["key"]) {
            let current = site.ask(&Request::object("HEAD", bucket, of_key[0]["key"].as_str().unwrap())).ok();
            let etag = current.map(|(headers, _)| headers["etag"].to_str().unwrap().replace('"', ""));
            assert_eq!(etag.as_deref(), of_key[0]["object"]["etag"].as_str(), "{}", of_key[0]);
        }
        for version in versions {
            assert_has(&listing, &format!("<VersionId>{}</VersionId>", version["id"].as_str().unwrap()));
            if !version["object"].is_null() {
                assert_serves_version(site, bucket, version);
            }
        }
    }
}

fn assert_serves_version(site: &Site, bucket: &str, version: &Value) {
    let object = &version["object"];
    let get = || Request::object("GET", bucket, version["key"].as_str().unwrap()).query("versionId", version["id"].as_str().unwrap());
    let (headers, body) = site.ask(&get().header("x-amz-checksum-mode", "ENABLED")).unwrap();
    let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap());
    assert_eq!(object["sha256"], hex::encode(Sha256::digest(&body)), "{version}");
    assert_eq!(header("x-amz-server-side-encryption"), object["encryption"].as_str(), "{version}");
    for (name, value) in object["headers"].as_object().unwrap().iter().chain(object["checksums"].as_object().unwrap()) {
        match name.as_str() {
            "x-amz-storage-class" => {}
            "x-amz-object-lock-retain-until-date" => {
                assert_eq!(header(name).and_then(remote::parse_time), value.as_str().and_then(remote::parse_time), "{version}");
            }
            _ => assert_eq!(header(name), value.as_str(), "{name} of {version}"),
        }
    }
    let tags: usize = header("x-amz-tagging-count").map_or(0, |count| count.parse().unwrap());
    assert_eq!(tags, object["tags"].as_object().unwrap().len(), "{version}");
}

#[test]
fn a_dry_run_needs_no_store_and_names_what_would_be_left_out() {
    let folder = tempfile::tempdir().unwrap();
    unpack_into("refused", folder.path());
    let printed = import(folder.path(), "drive --dry-run", 1);
    for expected in ["(SSE-C)", "this older one would pass for it", "in a remote tier"] {
        assert_has(&printed, expected);
    }

    let format = folder.path().join("drive/.minio.sys/format.json");
    fs::write(&format, fs::read_to_string(&format).unwrap().replace("xl-single", "moved-to-keepstone")).unwrap();
    assert_has(&import(folder.path(), "drive --dry-run", 1), "its objects have moved to Keepstone");
}

mod slow {
    use super::*;

    #[test]
    fn stale_and_encrypted_drives_give_the_objects_settings_and_rights_of_minio() {
        const DRIVES: &str = "drive1 drive2 drive3 drive4";
        let site = Site::start();
        let folder = site.folder.path();
        unpack_into("four-drives", folder);
        site.run(&format!("import {DRIVES}"), 1, "set MINIO_KMS_SECRET_KEY");
        assert_has(&import(folder, &format!("{DRIVES} --users --dry-run"), 0), "vault: would copy 2 versions");
        assert_has(&import(folder, &format!("{DRIVES} --bucket history"), 0), "history: copied 10 versions");
        assert_has(&import(folder, &format!("{DRIVES} --users --verify --finish"), 0), "history: nothing copied, 10 already here");
        assert_serves_the_answers(&site);

        for (bucket, name, expected) in [
            ("history", "lifecycle", "tmp/"),
            ("files", "tagging", "red"),
            ("sealed", "encryption", "AES256"),
            ("nothing", "policy", "Anonymous"),
        ] {
            assert_has(&text(&site, Request::bucket("GET", bucket).query(name, "")), expected);
        }
        let reads = |access_key: &str, secret_key: &str, bucket: &str, key: &str| {
            let client = site.up.client().with_credentials(Credentials::new(access_key, secret_key));
            block_on(async { client.call_whole(&Request::object("GET", bucket, key)).await })
                .map(drop)
                .map_err(|error| format!("{error:?}"))
        };
        eventually(|| reads("ann", "ann-secret-123", "files", "described"));
        eventually(|| reads("annnarrow", "narrow-secret-123", "vault", "kept"));
        assert!(reads("annnarrow", "narrow-secret-123", "files", "described").is_err(), "its own policy is lost");
        assert_has(&import(folder, DRIVES, 1), "its import is finished");
    }

    #[test]
    fn rot_is_named_uncovers_no_older_version_and_can_be_mended() {
        let site = Site::start();
        let folder = site.folder.path();
        unpack_into("old-containers", folder);
        // In the oldest container, every version has a file. That of the current one is the shortest.
        let parts = fs::read_dir(folder.join("drive/container-0/doc")).unwrap().map(|entry| entry.unwrap().path().join("part.1"));
        let part = parts.filter(|part| part.exists()).min_by_key(|part| part.metadata().unwrap().len()).unwrap();
        let intact = fs::read(&part).unwrap();
        fs::write(&part, vec![0; intact.len()]).unwrap();

        let printed = import(folder, "drive --finish", 1);
        for expected in ["are intact", "this older one would pass for it", "the import is not finished"] {
            assert_has(&printed, expected);
        }
        assert!(!text(&site, Request::bucket("GET", "container-0").query("versions", "")).contains("<VersionId>"));

        fs::write(&part, intact).unwrap();
        import(folder, "drive --verify --finish", 0);
        assert_serves_the_answers(&site);
    }
}
