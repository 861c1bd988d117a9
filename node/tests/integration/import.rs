//! `keepstone import` from another Keepstone, and `keepstone access-key import`. `ci/clients/minio-server.py` imports from MinIO.

mod drives;
mod exports;
mod quirks;
mod rate_limit;

use crate::identities::{holding, printed, until};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up, keepstone};
use http::HeaderMap;
use jepsen_like::s3::{Content, Credentials, Request};
use runtime::process::block_on;
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

const BUCKET: &str = "moved";
const EXPIRY: &str = "<LifecycleConfiguration><Rule><ID>a</ID><Filter/><Status>Enabled</Status>\
    <Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>";
const PUBLIC: &str = r#"{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::moved/*"}]}"#;

struct Site {
    up: Up,
    folder: TempDir,
}

impl Site {
    fn start() -> Site {
        let folder = tempfile::tempdir().unwrap();
        let site = Site { up: Up::start(&folder.path().join("data")), folder };
        site.write("keys", &format!("access_key = \"{ACCESS_KEY}\"\nsecret_key = \"{SECRET_KEY}\"\n"));
        site
    }

    fn write(&self, name: &str, text: &(impl AsRef<[u8]> + ?Sized)) {
        std::fs::write(self.folder.path().join(name), text).unwrap();
        std::fs::set_permissions(self.folder.path().join(name), PermissionsExt::from_mode(0o600)).unwrap();
    }

    /// Runs a command that must exit with `code` and print `expected`. Returns its stdout.
    #[track_caller]
    fn run(&self, line: &str, code: i32, expected: &str) -> String {
        let output = keepstone().current_dir(&self.folder).args(line.split_whitespace()).args(["--data", "data"]).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert!(output.status.code() == Some(code) && (stdout.contains(expected) || stderr.contains(expected)), "{line}: {stdout}{stderr}");
        assert!(code == 0 || !stderr.contains("erase the source"), "{line}: {stderr}");
        stdout
    }

    #[track_caller]
    fn import(&self, from: &Site, flags: &str, code: i32, expected: &str) -> String {
        self.run(&format!("import http://{} --credentials-file keys {flags}", from.up.address), code, expected)
    }

    /// Without the headers that differ between stores. An error is its status.
    fn ask(&self, request: &Request) -> Result<(HeaderMap, bytes::Bytes), Option<u16>> {
        let (mut headers, body) = block_on(async { self.up.client().call_whole(request).await }).map_err(|error| error.status())?;
        for name in ["date", "x-amz-request-id", "x-amz-id-2", "x-keepstone-revision", "x-amz-version-id", "x-amz-expiration"] {
            headers.remove(name);
        }
        Ok((headers, body))
    }

    /// Returns the version id.
    #[track_caller]
    fn change(&self, request: Request) -> String {
        let (headers, _) = block_on(async { self.up.client().call_whole(&request).await }).unwrap();
        headers.get("x-amz-version-id").map_or("null", |id| id.to_str().unwrap()).to_owned()
    }

    #[track_caller]
    fn set(&self, key: &str, name: &str, document: &str) {
        let request = if key.is_empty() { Request::bucket("PUT", BUCKET) } else { object("PUT", key) };
        self.change(request.query(name, "").source(document.to_owned()));
    }

    #[track_caller]
    fn serves_like(&self, other: &Site, request: Request) {
        let (ours, theirs) = (self.ask(&request).unwrap(), other.ask(&request).unwrap());
        assert_eq!(ours.0, theirs.0);
        assert!(ours.1 == theirs.1, "the bodies differ");
    }
}

fn object(method: &str, key: &str) -> Request {
    Request::object(method, BUCKET, key)
}

fn put(key: &str, seed: u64) -> Request {
    object("PUT", key).source(Content::new(seed, 20_000))
}

fn setting(name: &str) -> Request {
    Request::bucket("GET", BUCKET).query(name, "")
}

#[test]
fn an_import_replaces_and_deletes_only_its_own_objects() {
    let (old, new) = (Site::start(), Site::start());
    old.change(Request::bucket("PUT", BUCKET));
    ["changed", "contested", "deleted"].into_iter().for_each(|key| drop(old.change(put(key, 1))));
    new.import(&old, "", 0, "copied 3 versions");
    new.run("account create other", 0, "");
    new.import(&old, "--account other", 1, "it exists here in account");

    ["contested", "own"].into_iter().for_each(|key| drop(new.change(put(key, 2))));
    [put("changed", 3), put("contested", 3), object("DELETE", "deleted")].into_iter().for_each(|request| drop(old.change(request)));
    new.import(&old, "--delete", 1, "give --max-delete 1");
    new.import(&old, "--delete --dry-run", 1, "1 to delete");
    assert!(new.ask(&object("GET", "deleted")).is_ok());
    new.import(&old, "--delete", 1, "\"contested\": it would replace or hide");
    assert_eq!(new.ask(&object("GET", "deleted")), Err(Some(404)));
    for (key, seed) in [("changed", 3), ("contested", 2), ("own", 2)] {
        assert!(new.ask(&object("GET", key)).unwrap().1 == Content::new(seed, 20_000).bytes(), "{key}");
    }

    new.change(Request::bucket("DELETE", BUCKET).query("publicAccessBlock", ""));
    new.set("", "policy", PUBLIC);
    new.import(&old, "", 1, "it exists here with a public policy");

    old.set("", "lifecycle", EXPIRY);
    new.import(&old, "--bucket moved --finish", 1, "would also apply to the objects that clients have written here");
    new.import(&old, "--bucket moved --finish --force", 1, "its import is finished");
}

/// MinIO 2025-01-20 wrote the zip. Its group `team` may do all but `payroll/*`, and has `ann` and the disabled `bob`.
/// The service account `ann-pub` expires, and may only read `*/pub/*`.
#[test]
fn the_zip_of_minio_brings_each_key_with_the_rights_that_it_had() {
    let site = Site::start();
    site.write("iam.zip", include_bytes!("import/minio-iam.zip"));
    ["identities", "payroll"].into_iter().for_each(|bucket| drop(site.change(Request::bucket("PUT", bucket))));
    site.run("access-key import iam.zip", 1, "give --minio-root rootkey");
    site.run("access-key import iam.zip --minio-root rootkey", 0, "ann-pub is imported as a limited key of ann");
    let keys = |name: &str| Credentials::new(name, format!("{name}-secret"));
    for (name, answer) in [("ann", "served"), ("ann-app", "served"), ("root-app", "served"), ("bob-app", "403 AccessDenied")] {
        block_on(async { until(&[site.up.client()], &keys(name), answer).await });
    }
    let listing =
        block_on(async { site.up.client().with_credentials(keys("ann-app")).call_whole(&Request::bucket("GET", "payroll")).await });
    assert_eq!(listing.unwrap_err().status(), Some(403));
    site.run("access-key list", 0, "service account, limited within: group:team");
    site.run("access-key enable bob", 0, "");
    block_on(async { until(&[site.up.client()], &keys("bob-app"), "served").await });
    site.run("access-key import iam.zip --minio-root rootkey", 1, "user bob is left out: its key exists here with another");
    site.run("policy detach group:team --user bob", 0, "");
    block_on(async { until(&[site.up.client()], &keys("bob-app"), "403 AccessDenied").await });
    site.run("access-key remove ann", 0, "");
    assert!(!site.run("access-key list", 0, "bob-app").contains("ann-"), "service accounts go with their parent");
}

/// MinIO 2025-01-20 wrote the zip. Its user `alice` may write, and `nobody` has no policy. Each `key-NAME` is a service account of `alice`,
/// made through MinIO's console with an empty policy of another form. The answers are those that MinIO gave.
#[test]
fn a_key_with_minios_empty_policy_inherits_and_each_key_without_rights_is_named() {
    let site = Site::start();
    site.write("iam.zip", include_bytes!("import/minio-iam-empty.zip"));
    site.change(Request::bucket("PUT", "identities"));
    let printed = site.run("access-key import iam.zip", 0, "5 keys with NO RIGHTS");
    let inheriting = ["key-null", "key-braces", "key-nullstmt"].map(|name| (name, "served"));
    let without_rights = ["key-emptylist", "key-version", "key-both", "key-onlyid", "nobody"].map(|name| (name, "403 AccessDenied"));
    for (name, answer) in inheriting.into_iter().chain(without_rights) {
        block_on(async { until(&[site.up.client()], &Credentials::new(name, format!("{name}-secret")), answer).await });
        let line = printed.lines().find(|line| line.contains(&format!(" {name} is imported"))).unwrap();
        assert_eq!(line.contains("NO RIGHTS"), answer != "served", "{line}");
    }
}

#[test]
fn imported_keys_sign_with_the_stated_rights_until_they_are_rotated() {
    const SECRET: &str = "an/imported+secret=";
    let site = Site::start();
    let expect = |keys: &Credentials, answer| block_on(async { until(&[site.up.client()], keys, answer).await });
    let [ann, bob, eve] = ["ann@example.com", "bob", "eve"].map(|access_key| Credentials::new(access_key, SECRET));
    site.change(Request::bucket("PUT", "identities"));
    site.write(
        "users",
        &format!("access_key,secret_key,policy,status\nann@example.com,{SECRET},full\nbob,{SECRET},full,off\neve,{SECRET}\n"),
    );
    site.run("access-key import users", 1, "line 4 is left out: its rights are not stated");
    site.run("access-key import users --no-policy", 0, "bob was imported before");
    for (keys, answer) in [(&ann, "served"), (&bob, "403 InvalidAccessKeyId"), (&eve, "403 AccessDenied")] {
        expect(keys, answer);
    }
    site.run("access-key list", 0, ", imported");

    expect(&printed(&site.run("access-key rotate ann@example.com", 0, "")), "served");
    expect(&ann, "403 SignatureDoesNotMatch");
    site.run("access-key remove eve", 0, "");
    site.run("access-key create --user eve", 0, "");
    let refusals = site.run("access-key import users --policy full", 1, "line 2 is left out: it exists with another secret key");
    assert!(refusals.contains("line 4 is left out: a user of this name exists"), "{refusals}");
    site.up.stop();
    assert_eq!(holding(&site.folder.path().join("data"), SECRET), [""; 0]);
}

mod slow {
    use super::*;

    #[test]
    fn a_bucket_or_account_of_another_store_is_not_taken_for_its_namesake() {
        let (old, second, new) = (Site::start(), Site::start(), Site::start());
        for (site, seed) in [(&old, 1), (&second, 2)] {
            site.change(Request::bucket("PUT", BUCKET));
            site.change(put("key", seed));
        }
        new.import(&old, "", 0, "copied 1 version");
        new.import(&second, "--same-source --dry-run", 0, "would copy 1 version");
        new.import(&second, "--delete", 1, "give --same-source");
        new.serves_like(&old, object("GET", "key"));
        new.import(&second, "--same-source", 0, "copied 1 version");
        new.import(&old, "--dry-run", 1, "give --same-source");

        new.change(object("DELETE", "key"));
        new.change(Request::bucket("DELETE", BUCKET));
        new.run("account create other", 0, "");
        old.set("", "policy", &PUBLIC.replace(r#""*""#, r#"{"AWS":"000000000001"}"#));
        new.import(&old, "--bucket moved --account other --finish", 1, "it names account 000000000001");
        assert_eq!(new.ask(&object("GET", "key")), Err(Some(403)));
    }

    #[test]
    fn an_import_keeps_versions_and_finishes_only_once_both_sides_serve_the_same() {
        let (old, new) = (Site::start(), Site::start());
        old.change(Request::bucket("PUT", BUCKET));
        let key = "a//../b +%?\u{1}ü";
        let mut ids = vec![old.change(put(key, 1))];
        old.set("", "versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
        old.set("", "object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>");
        old.set("", "lifecycle", EXPIRY);
        let described = put(key, 2).header("content-encoding", "gzip").header("x-amz-meta-a", "b").header("x-amz-tagging", "a%20b=c%2B");
        ids.push(old.change(described.header("x-amz-server-side-encryption", "aws:kms")));
        let marker = old.change(object("DELETE", key));
        block_on(async {
            let (client, mut parts) = (old.up.client(), Vec::new());
            let upload = client.create_upload(BUCKET, "parts").await.unwrap();
            for (number, bytes) in [(2, (5 << 20) + 1), (7, 10)] {
                let part = object("PUT", "parts").query("uploadId", &upload).query("partNumber", number.to_string());
                let (headers, _) = client.call_whole(&part.source(Content::new(3, bytes))).await.unwrap();
                parts.push((number, headers["etag"].to_str().unwrap().to_owned()));
            }
            client.complete_upload(BUCKET, "parts", &upload, &parts).await.unwrap();
        });

        new.import(&old, "--dry-run", 0, "would copy 4 versions");
        assert_eq!(new.ask(&setting("versioning")), Err(Some(404)));
        new.import(&old, "--verify", 0, "4 compared");
        new.import(&new, "", 1, "leads to this cluster");
        for id in ids {
            new.serves_like(&old, object("GET", key).query("versionId", &id).header("x-amz-checksum-mode", "ENABLED"));
            new.serves_like(&old, object("GET", key).query("versionId", id).query("tagging", ""));
        }
        new.serves_like(&old, object("GET", "parts").query("partNumber", "2"));
        assert_eq!(new.ask(&object("GET", key)), Err(Some(404)));

        old.change(object("DELETE", key).query("versionId", marker));
        old.set("parts", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>");
        old.set(key, "tagging", "<Tagging><TagSet/></Tagging>");
        new.import(&old, "--finish", 1, "its current version here is not the source's");
        assert_eq!(new.ask(&setting("lifecycle")), Err(Some(404)));
        let report: serde_json::Value = serde_json::from_str(&new.import(&old, "--finish --delete --json", 0, "")).unwrap();
        assert!(report["buckets"][0]["finished"] == true && report["findings"][0]["key"] == key, "{report}");
        for request in [object("GET", key), object("GET", "parts"), setting("lifecycle")] {
            new.serves_like(&old, request);
        }

        new.import(&old, "--finish --delete --verify", 0, "3 compared");
        let newer = new.change(put("parts", 4));
        new.import(&old, "--finish", 1, "\"parts\": a client has written or deleted it here");
        new.import(&old, "--verify --accept written-here", 0, "accepted as written-here");
        new.change(object("DELETE", "parts").query("versionId", newer));
        new.change(object("DELETE", key).query("versionId", "null"));
        new.import(&old, "--finish", 1, "version null: it is missing here");
        new.import(&old, "", 1, "another pass would bring deleted keys back");
        new.import(&old, "--verify", 1, "version null: it is missing here");
        assert_eq!(new.run("access-key list", 0, ""), "");
    }
}
