//! Parameters of listings: their limits, what a page repeats of them, owners, and markers that name a null version.

use super::super::ask::Calm;
use super::case::{Case, KEY, Place, answered, bad_argument, good, refused, texts};
use crate::s3::Request;

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "options").await;
    calm.case(good(place.put("l m", "1"))).await;
    let upload = place.begin(calm, "l m").await;
    calm.cases(limits(&place)).await;
    calm.cases(repeated(&place, &upload)).await;
    owners(calm, &place, &upload).await;
    buckets(calm, &place).await;
    null_versions(calm, &place).await;
}

fn limits(place: &Place) -> Vec<Case> {
    let kinds = [
        (place.bucket("GET"), "max-keys", "MaxKeys", "Contents/Key", "k|l m"),
        (place.bucket("GET").query("list-type", "2"), "max-keys", "MaxKeys", "Contents/Key", "k|l m"),
        (place.setting("GET", "versions"), "max-keys", "MaxKeys", "Version/Key", "k|l m"),
        (place.setting("GET", "uploads"), "max-uploads", "MaxUploads", "Upload/Key", "l m"),
    ];
    let mut cases = Vec::new();
    for (request, max, element, rows, keys) in kinds {
        let with = |name: &str, value: &str| request.clone().query(name, value);
        cases.extend([
            good(with(max, "").query("encoding-type", "")).text(element, 1000).text(rows, keys),
            good(with(max, "2147483647").query("encoding-type", "URL")).text(element, 1000).text(rows, keys.replace(' ', "%20")),
            good(with(max, "0")).text(rows, "").text("IsTruncated", false),
            good(with("prefix", &"k".repeat(1025))).text(rows, "").text("IsTruncated", false),
            bad_argument(with(max, "-1")).argument(max, "-1"),
            bad_argument(with(max, "2147483648")).argument(max, "2147483648"),
            bad_argument(with("encoding-type", "base64")),
            refused(Request { path: "/calm-nowhere".to_owned(), ..with(max, "0") }, 404, "NoSuchBucket"),
        ]);
    }
    cases
}

fn repeated(place: &Place, upload: &str) -> Vec<Case> {
    let uploads = || place.setting("GET", "uploads");
    let versions = || place.setting("GET", "versions");
    vec![
        good(place.bucket("GET").query("max-keys", "1")).text("IsTruncated", true).text("NextMarker", ""),
        good(place.bucket("GET").query("max-keys", "2")).text("IsTruncated", false),
        bad_argument(place.bucket("GET").query("list-type", "2").query("continuation-token", "no token")),
        bad_argument(versions().query("version-id-marker", "null")),
        bad_argument(versions().query("key-marker", KEY).query("version-id-marker", "x")).argument("version-id-marker", "x"),
        bad_argument(uploads().query("key-marker", KEY).query("upload-id-marker", "x")),
        // It means nothing without its key.
        good(uploads().query("upload-id-marker", "x")).text("Upload/UploadId", upload),
        good(uploads().query("key-marker", "l m")).text("Upload/UploadId", ""),
        good(uploads().query("key-marker", "l m").query("upload-id-marker", upload).query("encoding-type", "url"))
            .text("Upload/UploadId", "")
            .text("KeyMarker", "l%20m")
            .text("UploadIdMarker", upload)
            .text("EncodingType", "url")
            .text("Bucket", &place.name),
    ]
}

/// One caller owns everything here.
async fn owners(calm: &mut Calm, place: &Place, upload: &str) {
    let listed = calm.case(good(Request::new("GET", "/").query("prefix", &place.name))).await;
    let owner = texts(&listed.xml(), "Owner/ID");
    calm.same(&listed, "whether it names the owner", owner.is_empty(), false);
    let (first, second) =
        (|| place.bucket("GET").query("max-keys", "1"), || place.bucket("GET").query("list-type", "2").query("max-keys", "1"));
    let token = calm.case(good(second()).text("Contents/Owner/ID", "")).await.xml().text_of("NextContinuationToken").to_owned();
    let cases = vec![
        good(first()).text("Contents/Owner/ID", &owner),
        good(second().query("fetch-owner", "True")).text("Contents/Owner/ID", &owner),
        good(second().query("fetch-owner", "false")).text("Contents/Owner/ID", ""),
        good(second().query("continuation-token", &token)).text("ContinuationToken", &token).text("NextContinuationToken", ""),
        good(place.setting("GET", "versions").query("prefix", KEY)).text("Version/Owner/ID", &owner),
        good(place.setting("GET", "uploads")).text("Upload/Owner/ID", &owner),
        good(place.get("l m").query("uploadId", upload)).text("Owner/ID", &owner),
    ];
    calm.cases(cases).await;
}

async fn buckets(calm: &mut Calm, place: &Place) {
    let list = |name: &str, value: &str| Request::new("GET", "/").query("prefix", &place.name).query(name, value);
    let cases = vec![
        good(list("max-buckets", "1"))
            .text("Buckets/Bucket/Name", &place.name)
            .text("Buckets/Bucket/BucketRegion", "us-east-1")
            .text("Prefix", &place.name)
            .text("ContinuationToken", ""),
        good(list("bucket-region", "us-east-1")).text("Buckets/Bucket/Name", &place.name),
        good(list("bucket-region", "elsewhere")).text("Buckets/Bucket/Name", ""),
        bad_argument(list("max-buckets", "0")),
        bad_argument(list("max-buckets", "10001")),
        bad_argument(list("continuation-token", "no token")),
    ];
    calm.cases(cases).await;
}

/// A null version between two others. The marker of a page that ends with it stays good when another version becomes the null version.
async fn null_versions(calm: &mut Calm, place: &Place) {
    let mut ids = Vec::new();
    for status in ["Enabled", "Suspended", "Enabled"] {
        calm.set_versioning(&place.name, status).await;
        ids.push(calm.case(good(place.put("v", status))).await.header("x-amz-version-id").to_owned());
    }
    let list = || place.setting("GET", "versions").query("prefix", "v");
    let after = |id: &str| list().query("key-marker", "v").query("version-id-marker", id);
    let rest = |id: &str, is_latest: bool| good(after(id)).text("Version/VersionId", &ids[0]).text("Version/IsLatest", is_latest);
    let page = calm.case(good(list().query("max-keys", "2")).text("Version/VersionId", format!("{}|null", ids[2]))).await.xml();
    let marker = page.text_of("NextVersionIdMarker");
    calm.case(rest("null", false).text("VersionIdMarker", "null")).await;
    // A null version has one name only.
    calm.case(refused(place.get("v").query("versionId", marker), 404, "NoSuchVersion")).await;
    calm.set_versioning(&place.name, "Suspended").await;
    let remove = |id: &str| answered(place.object("DELETE", "v").query("versionId", id), 204);
    let cases = vec![
        good(place.put("v", "newest")),
        rest(marker, false),
        remove("null"),
        // Where it stood is no longer known, so nothing is skipped.
        good(after("null")).text("Version/VersionId", format!("{}|{}", ids[2], ids[0])),
        remove(&ids[2]),
        rest(&ids[2], true),
    ];
    calm.cases(cases).await;
}
