//! Versions: each is there under its id until that id is deleted, whatever is written, hidden or brought back above it.

use super::ask::Calm;
use super::object::{Object, decoded};
use super::objects::{delete_objects, entry};
use crate::s3::{Element, Request};

/// A row of ListObjectVersions.
type Row = (String, String, bool, bool);

impl Calm {
    /// PutBucketVersioning, which GetBucketVersioning then tells.
    pub(super) async fn set_versioning(&mut self, bucket: &str, status: &str) {
        let body = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
        self.good(Request::bucket("PUT", bucket).query("versioning", "").source(body)).await;
        let answer = self.good(Request::bucket("GET", bucket).query("versioning", "")).await;
        self.same(&answer, "the status", answer.xml().text_of("Status"), status);
    }
}

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("versions").await;
    let key = "with versions";
    // Written before versioning was ever set: the null version.
    let mut first = calm.object(&bucket, key, 99).with("x-amz-meta-number", "0");
    calm.put(&mut first).await;
    calm.set_versioning(&bucket, "Enabled").await;
    let mut versions = vec![Object { version: Some("null".to_owned()), ..first }];
    for bytes in [5, calm.borders.inline_bytes + 1, calm.borders.blob_bytes + 1] {
        let mut object = calm.object(&bucket, key, bytes).with("x-amz-meta-number", &bytes.to_string()).tagged(&[("bytes", "some")]);
        calm.put(&mut object).await;
        versions.push(object);
    }
    // Refused: it would close the bucket, and open it again.
    calm.refused(Request::bucket("DELETE", &bucket), 409, "BucketNotEmpty").await;
    for object in &versions {
        calm.shows(object).await;
    }
    calm.shows(&Object { version: None, ..versions[3].clone() }).await;
    let marker = hidden(calm, &bucket, key).await;
    let mut rows: Vec<Row> = vec![(key.to_owned(), marker.clone(), true, true)];
    rows.extend(versions.iter().rev().map(|object| (key.to_owned(), object.version.clone().unwrap_or_default(), false, false)));
    listed(calm, &bucket, &rows).await;

    // Without its marker the newest version is there again; without that, the one below.
    calm.good(Request::object("DELETE", &bucket, key).query("versionId", &marker)).await;
    calm.shows(&Object { version: None, ..versions[3].clone() }).await;
    let newest = versions.remove(3);
    let answer = calm.good(newest.request("DELETE")).await;
    calm.same(&answer, "the version id", answer.header("x-amz-version-id"), newest.version.as_deref().unwrap_or_default());
    calm.refused(newest.request("GET"), 404, "NoSuchVersion").await;
    calm.shows(&Object { version: None, ..versions[2].clone() }).await;
    suspended(calm, &bucket, &mut versions).await;
    deleted_together(calm, &bucket).await;
    in_folders(calm).await;
    for object in &versions {
        calm.shows_for_good(object).await;
    }
    calm.lasts(Request::bucket("GET", &bucket).query("versions", ""));
    calm.lasts(Request::bucket("GET", &bucket).query("versioning", ""));
}

/// A plain DELETE hides the key and loses nothing. Tells the marker's id.
async fn hidden(calm: &mut Calm, bucket: &str, key: &str) -> String {
    let answer = calm.good(Request::object("DELETE", bucket, key)).await;
    calm.same(&answer, "whether it is a marker", answer.header("x-amz-delete-marker"), "true");
    let marker = answer.header("x-amz-version-id").to_owned();
    let get = calm.refused(Request::object("GET", bucket, key), 404, "NoSuchKey").await;
    calm.same(&get, "whether it is a marker", get.header("x-amz-delete-marker"), "true");
    calm.same(&get, "the marker's id", get.header("x-amz-version-id"), &marker);
    calm.refused(Request::object("GET", bucket, key).query("versionId", &marker), 405, "MethodNotAllowed").await;
    calm.refused(Request::object("HEAD", bucket, key), 404, "").await;
    let keys = calm.good(Request::bucket("GET", bucket).query("list-type", "2").query("prefix", key)).await;
    calm.same(&keys, "the number of keys", keys.xml().text_of("KeyCount"), "0");
    marker
}

/// All pages, of all lengths, show `rows`: key, id, whether it is the latest, whether it is a marker.
async fn listed(calm: &mut Calm, bucket: &str, rows: &[Row]) {
    for step in [1000, 2, 1] {
        let (mut behind, mut found) = (None::<(String, String)>, Vec::new());
        for _ in 0..=rows.len() {
            let mut request = Request::bucket("GET", bucket).query("versions", "").query("max-keys", step.to_string());
            if let Some((key, id)) = &behind {
                request = request.query("key-marker", key).query("version-id-marker", id);
            }
            let answer = calm.good(request).await;
            let root = answer.xml();
            let shown = root.children.iter().filter(|row| row.name == "Version" || row.name == "DeleteMarker");
            found.extend(shown.map(|row| {
                (
                    row.text_of("Key").to_owned(),
                    row.text_of("VersionId").to_owned(),
                    row.text_of("IsLatest") == "true",
                    row.name == "DeleteMarker",
                )
            }));
            if root.text_of("IsTruncated") != "true" {
                calm.same(&answer, "what all pages show", found.as_slice(), rows);
                break;
            }
            behind = Some((root.text_of("NextKeyMarker").to_owned(), root.text_of("NextVersionIdMarker").to_owned()));
            calm.pause(8).await;
        }
    }
}

/// While versioning is suspended, writes and deletions replace the null version and no other.
async fn suspended(calm: &mut Calm, bucket: &str, versions: &mut Vec<Object>) {
    calm.set_versioning(bucket, "Suspended").await;
    let key = versions[0].key.clone();
    for bytes in [70, calm.borders.inline_bytes + 70] {
        let mut object = calm.object(bucket, &key, bytes);
        calm.put(&mut object).await;
        object.version = Some("null".to_owned());
        calm.shows(&Object { version: None, ..object.clone() }).await;
        versions[0] = object;
        for object in versions.iter() {
            calm.shows(object).await;
        }
    }
    let answer = calm.good(Request::object("DELETE", bucket, &key)).await;
    calm.same(&answer, "the marker's id", answer.header("x-amz-version-id"), "null");
    versions.remove(0);
    calm.refused(Request::object("GET", bucket, &key), 404, "NoSuchKey").await;
    calm.good(Request::object("DELETE", bucket, &key).query("versionId", "null")).await;
    // The newest that is left stands again.
    if let Some(newest) = versions.last() {
        calm.shows(&Object { version: None, ..newest.clone() }).await;
    }
    calm.set_versioning(bucket, "Enabled").await;
}

/// Keys whose names must be escaped, in pages that end at any of them, as they are and by folders.
async fn in_folders(calm: &mut Calm) {
    let bucket = calm.bucket("versions-folders").await;
    calm.set_versioning(&bucket, "Enabled").await;
    let keys = ["a b+c", "a/1%2F", "a/ü", "b/ 1", "b/2&3", "c"];
    let mut rows = Vec::new();
    for key in keys {
        let mut ids = Vec::new();
        for bytes in [3, 4] {
            let mut object = calm.object(&bucket, key, bytes);
            calm.put(&mut object).await;
            calm.shows_for_good(&object).await;
            ids.push(object.version.unwrap_or_default());
        }
        rows.extend(ids.into_iter().rev().map(|id| format!("{key} {id}")));
    }
    let folders = vec![keys[0].to_owned(), keys[0].to_owned(), "a/".to_owned(), "b/".to_owned(), "c".to_owned(), "c".to_owned()];
    for (delimiter, escaped) in [("", true), ("", false), ("/", true), ("/", false)] {
        let (mut next, mut found) = (None::<(String, String)>, Vec::new());
        for _ in 0..=rows.len() {
            let mut request = Request::bucket("GET", &bucket).query("versions", "").query("max-keys", "1").query("delimiter", delimiter);
            if escaped {
                request = request.query("encoding-type", "url");
            }
            if let Some((key, id)) = &next {
                request = request.query("key-marker", key);
                request = if id.is_empty() { request } else { request.query("version-id-marker", id) };
            }
            let answer = calm.good(request).await;
            let root = answer.xml();
            let name = |row: &Element, name: &str| if escaped { decoded(row.text_of(name)) } else { row.text_of(name).to_owned() };
            for row in &root.children {
                match row.name.as_str() {
                    "Version" if delimiter.is_empty() => found.push(format!("{} {}", name(row, "Key"), row.text_of("VersionId"))),
                    "Version" => found.push(name(row, "Key")),
                    "CommonPrefixes" => found.push(name(row, "Prefix")),
                    _ => {}
                }
            }
            if root.text_of("IsTruncated") != "true" {
                calm.same(&answer, "what all pages show", &found, if delimiter.is_empty() { &rows } else { &folders });
                break;
            }
            next = Some((name(&root, "NextKeyMarker"), root.text_of("NextVersionIdMarker").to_owned()));
        }
    }
}

/// DeleteObjects with and without ids.
async fn deleted_together(calm: &mut Calm, bucket: &str) {
    let (mut below, mut above) = (calm.object(bucket, "together", 9), calm.object(bucket, "together", 10));
    let mut other = calm.object(bucket, "together too", 11);
    for object in [&mut below, &mut above, &mut other] {
        calm.put(object).await;
    }
    // Noncurrent ones, each on condition that the current one is still that of this ETag.
    let (mut oldest, mut old, mut current) =
        (calm.object(bucket, "conditional", 3), calm.object(bucket, "conditional", 4), calm.object(bucket, "conditional", 5));
    for object in [&mut oldest, &mut old, &mut current] {
        calm.put(object).await;
    }
    let condition = |object: &Object| {
        format!("<VersionId>{}</VersionId><ETag>{}</ETag>", object.version.as_deref().unwrap_or_default(), current.etag.trim_matches('"'))
    };
    let entries = [entry("conditional", &condition(&oldest)), entry("conditional", &condition(&old))];
    let answer = calm.good(delete_objects(bucket, &entries, false)).await;
    calm.same(&answer, "the number of those deleted", answer.xml().all("Deleted").count(), 2);
    for object in [&oldest, &old] {
        calm.refused(object.request("GET"), 404, "NoSuchVersion").await;
    }
    calm.shows_for_good(&current).await;
    let id = above.version.clone().unwrap_or_default();
    let entries = [entry("together", &format!("<VersionId>{id}</VersionId>")), entry("together too", "")];
    let answer = calm.good(delete_objects(bucket, &entries, false)).await;
    let root = answer.xml();
    let markers: Vec<bool> = root.all("Deleted").map(|row| row.text_of("DeleteMarker") == "true").collect();
    calm.same(&answer, "which became markers", markers, vec![false, true]);
    calm.refused(above.request("GET"), 404, "NoSuchVersion").await;
    calm.shows_for_good(&Object { version: None, ..below }).await;
    calm.shows_for_good(&other).await;
    calm.shows_nothing(bucket, "together too").await;
}
