//! What must be read back of the data of a release, as `fill.py` wrote it down.

use crate::export::Exported;
use jepsen_like::s3::{Checksum, Client, Element, Request};
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::Path;

#[derive(Deserialize)]
pub(crate) struct ExpectedContent {
    objects: Vec<Object>,
    versions: Vec<Object>,
    uploads: Vec<Upload>,
    buckets: BTreeMap<String, Rows>,
}

#[derive(Deserialize)]
struct Object {
    bucket: String,
    key: String,
    bytes: usize,
    sha256: String,
    etag: String,
    version: Option<String>,
    modified: Option<String>,
    metadata: BTreeMap<String, String>,
    #[serde(rename = "type")]
    content_type: String,
    tags: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Upload {
    bucket: String,
    key: String,
    upload: String,
    parts: Vec<Part>,
}

#[derive(Deserialize)]
struct Part {
    number: u16,
    bytes: u64,
    sha256: String,
    etag: String,
}

/// Key, version, size, whether it is the latest; markers have no size.
#[derive(Deserialize)]
struct Rows {
    versions: Vec<(String, String, u64, bool)>,
    markers: Vec<(String, String, bool)>,
}

/// Collects what is not as it should be, so that one run shows all of it.
#[derive(Default)]
struct Wrong(Vec<String>);

impl Wrong {
    fn same<T: PartialEq + Debug>(&mut self, what: &str, got: T, want: T) {
        if got != want {
            self.0.push(format!("{what}: {got:?} instead of {want:?}"));
        }
    }
}

impl ExpectedContent {
    pub(crate) fn read(path: &Path) -> ExpectedContent {
        serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
    }

    /// Delete all objects that have no versions. How many bytes they had.
    pub(crate) async fn delete_objects(&self, client: &Client) -> u64 {
        for object in &self.objects {
            client.delete(&object.bucket, &object.key).await.unwrap();
        }
        self.objects.iter().map(|object| object.bytes as u64).sum()
    }

    /// Delete one object that has no versions, and expect it no longer.
    pub(crate) async fn delete_object(&mut self, client: &Client, bucket: &str, key: &str) {
        client.delete(bucket, key).await.unwrap();
        self.objects.retain(|object| object.bucket != bucket || object.key != key);
        self.buckets.get_mut(bucket).unwrap().versions.retain(|(listed, ..)| listed != key);
    }

    /// Read back everything but the uploads; says what is wrong.
    pub(crate) async fn check(&self, client: &Client) -> Vec<String> {
        let mut wrong = Wrong::default();
        for object in self.objects.iter().chain(&self.versions) {
            object.check(client, &mut wrong).await;
        }
        for (bucket, rows) in &self.buckets {
            rows.check(client, bucket, &mut wrong).await;
        }
        let statuses = [("plain", ""), ("versioned", "Enabled"), ("suspended", "Suspended")];
        for (bucket, status) in statuses {
            let root = document(client, Request::bucket("GET", bucket).query("versioning", "")).await;
            wrong.same(bucket, root.text_of("Status"), status);
        }
        let tags = tags(&document(client, Request::bucket("GET", "plain").query("tagging", "")).await);
        wrong.same("tags of the bucket", tags, BTreeMap::from([("team".to_string(), "ops".to_string())]));
        let lifecycle = document(client, Request::bucket("GET", "plain").query("lifecycle", "")).await;
        let rule = lifecycle.child("Rule").cloned().unwrap_or_default();
        let days = |action: &str, days: &str| rule.child(action).map_or("", |action| action.text_of(days)).to_string();
        wrong.same("lifecycle", (rule.text_of("ID"), rule.text_of("Status")), ("old", "Enabled"));
        wrong.same(
            "days to live",
            (days("Expiration", "Days"), days("AbortIncompleteMultipartUpload", "DaysAfterInitiation")),
            ("3650".into(), "3650".into()),
        );
        wrong.same("whom it is for", rule.child("Filter").map_or("", |filter| filter.text_of("Prefix")), "tmp/");
        wrong.0
    }

    /// Panics unless an export of all versions has exactly this content in these buckets.
    pub(crate) fn assert_exported(&self, exported: &Exported) {
        for object in self.objects.iter().chain(&self.versions) {
            let line = exported.line(&object.bucket, &object.key, object.version.as_deref()).expect(&object.key);
            assert_eq!((exported.sha256(line).as_ref(), &line["etag"].to_string()), (Some(&object.sha256), &object.etag));
            assert!(object.metadata.iter().all(|(name, value)| line["headers"][format!("x-amz-meta-{name}")] == *value), "{line}");
            assert!(object.tags.iter().flatten().all(|(name, value)| line["tags"][name] == *value), "{line}");
        }
        for (bucket, Rows { versions, markers }) in &self.buckets {
            assert_eq!(exported.lines.iter().filter(|line| line["bucket"] == *bucket).count(), versions.len() + markers.len());
            let versions = versions.iter().map(|(key, id, _, is_latest)| (key, id, is_latest));
            for (key, id, is_latest) in versions.chain(markers.iter().map(|(key, id, is_latest)| (key, id, is_latest))) {
                assert_eq!(exported.line(bucket, key, Some(id)).expect(key)["is_current"], *is_latest);
            }
        }
    }

    /// Go on with the uploads that were begun, and complete them.
    pub(crate) async fn complete_uploads(&self, client: &Client) -> Vec<String> {
        let mut wrong = Wrong::default();
        for Upload { bucket, key, upload, parts } in &self.uploads {
            let (listed, _) = client.list_parts(bucket, key, upload, 0, 1000).await.unwrap();
            let listed: Vec<_> = listed.into_iter().map(|part| (part.number, part.bytes, part.etag)).collect();
            wrong.same("parts", listed, parts.iter().map(|part| (part.number, part.bytes, part.etag.clone())).collect());
            let mut all: Vec<(u16, String)> = parts.iter().map(|part| (part.number, part.etag.clone())).collect();
            all.push((9, client.upload_part(bucket, key, upload, 9, "the end").await.unwrap()));
            client.complete_upload(bucket, key, upload, &all).await.unwrap();
            let (_, body) = client.get(bucket, key).await.unwrap();
            let mut rest = &body[..];
            for part in parts {
                let (bytes, after) = rest.split_at(part.bytes as usize);
                wrong.same("a part's bytes", sha256(bytes), part.sha256.clone());
                rest = after;
            }
            wrong.same("the last part", rest, b"the end");
        }
        wrong.0
    }
}

impl Object {
    async fn check(&self, client: &Client, wrong: &mut Wrong) {
        let name = |what: &str| format!("{}/{:.40} {}: {what}", self.bucket, self.key, self.version.as_deref().unwrap_or(""));
        let of_version = |request: Request| self.version.iter().fold(request, |request, id| request.query("versionId", id));
        let get = of_version(Request::object("GET", &self.bucket, &self.key)).header("x-amz-checksum-mode", "ENABLED");
        let (headers, body) = match client.call_whole(&get).await {
            Ok(answer) => answer,
            Err(error) => return wrong.0.push(name(&error.to_string())),
        };
        let header = |name: &str| headers.get(name).map_or("", |value| value.to_str().unwrap()).to_string();
        wrong.same(&name("bytes"), (body.len(), sha256(&body)), (self.bytes, self.sha256.clone()));
        wrong.same(&name("ETag"), header("etag"), self.etag.clone());
        wrong.same(&name("type"), header("content-type"), self.content_type.clone());
        let metadata =
            headers.iter().filter_map(|(name, value)| Some((name.as_str().strip_prefix("x-amz-meta-")?, value.to_str().unwrap())));
        let metadata: BTreeMap<String, String> = metadata.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        wrong.same(&name("metadata"), &metadata, &self.metadata);
        if let Some(modified) = &self.modified {
            wrong.same(&name("modified"), iso(&header("last-modified")), modified.clone());
        }
        if self.key.starts_with("sizes/") {
            wrong.same(&name("cache-control"), header("cache-control"), "max-age=60".to_string());
        }
        if let Some(checksum) = Checksum::ALL.into_iter().find(|checksum| self.key == format!("checksum/{}", checksum.name())) {
            wrong.same(&name("checksum"), header(checksum.header()), checksum.of(&body));
        }
        if let Some(want) = &self.tags {
            let got = document(client, of_version(Request::object("GET", &self.bucket, &self.key).query("tagging", ""))).await;
            wrong.same(&name("tags"), &tags(&got), want);
        }
    }
}

impl Rows {
    async fn check(&self, client: &Client, bucket: &str, wrong: &mut Wrong) {
        let root = document(client, Request::bucket("GET", bucket).query("versions", "")).await;
        let text = |row: &Element, name: &str| row.text_of(name).to_string();
        // What a test completed since then.
        let rows = |kind| root.all(kind).filter(|row| row.text_of("Key") != "begun");
        let latest = |row: &Element| row.text_of("IsLatest") == "true";
        let versions: Vec<_> = rows("Version")
            .map(|row| (text(row, "Key"), text(row, "VersionId"), row.text_of("Size").parse().unwrap(), latest(row)))
            .collect();
        let markers: Vec<_> = rows("DeleteMarker").map(|row| (text(row, "Key"), text(row, "VersionId"), latest(row))).collect();
        wrong.same(&format!("versions of {bucket}"), &versions, &self.versions);
        wrong.same(&format!("markers of {bucket}"), &markers, &self.markers);
    }
}

async fn document(client: &Client, request: Request) -> Element {
    match client.call(&request).await {
        Ok(reply) => reply.xml().await.unwrap(),
        Err(error) => panic!("{request:?}: {error}"),
    }
}

fn tags(root: &Element) -> BTreeMap<String, String> {
    let rows = root.child("TagSet").into_iter().flat_map(|set| set.all("Tag"));
    rows.map(|tag| (tag.text_of("Key").to_string(), tag.text_of("Value").to_string())).collect()
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// `Fri, 18 Dec 2026 21:43:46 GMT` as `2026-12-18T21:43:46+00:00`.
fn iso(date: &str) -> String {
    const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let words: Vec<&str> = date.split_whitespace().collect();
    let [_, day, month, year, time, _] = words[..] else { return date.to_string() };
    let month = MONTHS.iter().position(|name| *name == month).map_or(0, |at| at + 1);
    format!("{year}-{month:02}-{day}T{time}+00:00")
}
