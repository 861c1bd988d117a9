//! Parameters and headers that an operation does not have. S3 ignores some. The others must be refused, or the plain operation would run.

use super::super::ask::Calm;
use super::super::manner::{OLD_LINK, on_host};
use super::case::{Case, DIGITS, ETAG, KEY, Place, answered, bad_argument, bad_request, good, refused, reworded, unsupported};
use crate::s3::{Checksum, Request};

/// Subresources of S3 that a DELETE of an object does not have.
const SUBRESOURCES: &str = "accelerate acl analytics append attributes cors delete encryption intelligent-tiering inventory legal-hold \
    lifecycle list-type location logging metrics notification object-lock ownershipControls partNumber policy policyStatus \
    publicAccessBlock renameObject replication requestPayment restore retention select select-type session torrent uploads versioning \
    versions website X-Amz-Mfa abac annotation annotations event-hold metadataConfiguration metadataInventoryTable \
    metadataJournalTable metadataTable storageClass default-storage-class metadataAnnotationTable";
/// Parameters that shape other answers.
const IDLE: &str = "prefix delimiter marker max-keys max-parts max-uploads start-after continuation-token encoding-type fetch-owner \
    key-marker version-id-marker upload-id-marker part-number-marker response-content-type response-expires bucket-region max-buckets \
    max-directory-buckets response-cache-control response-content-disposition response-content-encoding response-content-language";
const LONG_AGO: &str = "Thu, 01 Jan 1998 00:00:00 GMT";

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "gate").await;
    let known = SUBRESOURCES.split(' ').filter(|_| calm.draws.once_in(2));
    let known = known.map(|name| unsupported(place.object("DELETE", KEY).query(name, "1")).text("ArgumentName", name)).collect();
    calm.cases(known).await;
    calm.cases(parameters(&place)).await;
    calm.cases(headers(&place)).await;
    if let Some(domain) = calm.site.domain {
        calm.cases(hosts(&place, domain)).await;
    }
    calm.case(place.untouched()).await;
}

fn parameters(place: &Place) -> Vec<Case> {
    let (get, put) = (|| place.get(KEY), || place.put(KEY, "other"));
    let many = |count: usize| (0..count).fold(get(), |request, number| request.query(&format!("own-{number}"), "1"));
    let reversed = |target: &mut String, _: &mut Vec<(String, String)>| *target = target.replace("own=a&own=b", "own=b&own=a");
    vec![
        good(IDLE.split(' ').fold(place.put("idle", DIGITS), |request, name| request.query(name, "x"))).header("etag", ETAG),
        good(get().query("own", "")).body(DIGITS),
        good(place.object("HEAD", KEY).query("own", "")),
        good(get().query("VersionId", "names are case-sensitive")).body(DIGITS),
        good(reworded(get().query("own", "a").query("own", "b"), reversed)).body(DIGITS),
        unsupported(put().query("own", "")),
        unsupported(place.object("DELETE", KEY).query("own", "")),
        good(place.setting("GET", "own")),
        unsupported(place.bucket("GET").query("list-type", "3")),
        unsupported(put().query("versionId", "null")),
        unsupported(put().query("partNumber", "1")),
        unsupported(put().query("uploadId", "1")),
        refused(place.object("POST", KEY).query("restore", ""), 400, "MalformedXML"),
        good(get().query("x-id", "GetObject")),
        good(get().query("x-id", "CopyObject").query("X-Amz-Unknown", "1")),
        bad_argument(get().query("versionId", "null").query("versionId", "null")).text("ArgumentName", "versionId"),
        bad_argument(get().query("partNumber", "one")).argument("partNumber", "one"),
        bad_argument(get().query("versionId", "0000000000000001000000000000FFFF")),
        bad_argument(get().query("versionId", "0000000000000001000000000000fff")),
        bad_argument(get().query("versionId", "<&>\r\u{1}")).argument("versionId", "<&>\r\u{fffd}"),
        bad_argument(get().query("partNumber", "<&>\r\u{1}")).argument("partNumber", "<&>\r\u{fffd}"),
        bad_argument(get().query("versionId", "")),
        bad_argument(place.bucket("GET").query("prefix", "a").query("prefix", "b")),
        bad_argument(place.bucket("GET").query("list-type", "2").query("fetch-owner", "yes")),
        good(get().query("own", "x".repeat(16_000))),
        good(many(64)),
        bad_argument(many(65)),
        refused(get().query("own", "x".repeat(17_000)), 400, "InvalidURI"),
        refused(place.bucket("POST"), 405, "MethodNotAllowed").text("ResourceType", "BUCKET"),
        refused(place.object("POST", KEY).query("prefix", "x"), 405, "MethodNotAllowed").text("ResourceType", "OBJECT"),
        refused(Request::new("DELETE", "/"), 405, "MethodNotAllowed").text("ResourceType", "SERVICE"),
    ]
}

fn headers(place: &Place) -> Vec<Case> {
    let (get, put, delete) = (|| place.get(KEY), || place.put(KEY, "other"), || place.object("DELETE", KEY));
    let idle = [
        ("x-amz-acl", "private"),
        ("x-amz-storage-class", "STANDARD"),
        ("x-amz-checksum-mode", "ENABLED"),
        ("x-amz-te", "append-md5"),
        ("x-amz-bypass-governance-retention", "false"),
        ("x-amz-optional-object-attributes", "RestoreStatus"),
        ("x-amz-meta-ignored", "1"),
        ("x-amz-unknown", "1"),
        ("x-amz-tagging", "a=b"),
        ("if-match", ETAG),
        ("if-none-match", "*"),
        ("if-modified-since", LONG_AGO),
    ];
    let refusals = [
        (put(), "if-unmodified-since", LONG_AGO),
        (put(), "if-modified-since", LONG_AGO),
        (put(), "content-range", "bytes 0-4/10"),
        (put(), "x-amz-write-offset-bytes", "10"),
        (put(), "x-amz-meta-", "no name"),
        (delete(), "if-none-match", "*"),
        (delete(), "if-unmodified-since", LONG_AGO),
        (delete(), "x-amz-mfa", "1 2"),
        (delete(), "x-amz-if-match-size", "3"),
        (delete().query("tagging", ""), "if-match", ETAG),
        (place.object("POST", KEY).query("uploads", ""), "if-unmodified-since", LONG_AGO),
        (get(), "x-amz-checksum-mode", "DISABLED"),
    ];
    let mut cases: Vec<Case> = refusals.map(|(request, name, value)| unsupported(request.header(name, value)).text("Header", name)).into();
    cases.extend([
        good(idle.iter().fold(place.setting("GET", "location"), |request, (name, value)| request.header(name, *value))),
        good(get().header("x-amz-checksum-mode", "enabled")).header("x-amz-checksum-crc64nvme", Checksum::Crc64Nvme.of(DIGITS.as_bytes())),
        good(get().header("range", "bytes=-")).body(DIGITS),
        good(place.object("HEAD", KEY).header("range", "lines=1-2")).header("content-length", 10),
        good(
            ["x-amz-acl", "x-amz-tagging", "x-amz-storage-class", "x-amz-grant-read"]
                .iter()
                .fold(place.put("idle", DIGITS), |request, name| request.header(name, "")),
        ),
        good(place.put("idle", DIGITS).header("x-amz-unknown", "1").header("x-amz-metadata-directive", "REPLACE")).header("etag", ETAG),
        good(get().header("x-amz-meta-much", "m".repeat(3000))),
        good(get().header("x-amz-website-redirect-location", "")),
        good(get().header("range", "bytes=0-1").header("range", "bytes=2-3")).body(DIGITS),
        good(get().source("a body that is dropped")).body(DIGITS),
        answered(place.object("DELETE", "idle").source("a body that is dropped"), 204),
        refused(place.get("idle"), 404, "NoSuchKey"),
        bad_argument(place.copy_to("copy").header("x-amz-metadata-directive", "MERGE")),
        bad_request(place.copy_to("copy").source("a body that would be lost")),
        bad_argument(put().header("x-amz-tagging", "a=1").header("x-amz-tagging", "b=2")),
        refused(get().header("own", "x".repeat(33_000)), 400, "RequestHeaderSectionTooLarge"),
        good(get().header("own", "x".repeat(30_000))),
    ]);
    cases
}

/// Only subdomains of the configured domain name buckets.
fn hosts(place: &Place, domain: &str) -> Vec<Case> {
    let get = || place.get(KEY);
    // Version 2 signs the bucket as a part of the path, wherever it stands.
    let old_link = reworded(get().auth(OLD_LINK).header("host", format!("{}.{domain}", place.name)), |target, _| {
        *target = format!("/{}", target[1..].split_once('/').map_or("", |(_, rest)| rest));
    });
    let requests = [
        on_host(get(), domain),
        on_host(get(), &format!("{domain}:9000")),
        on_host(get(), &domain.to_uppercase()),
        get().header("host", domain),
        get().header("host", format!("{domain}:9000")),
        get().header("host", format!("not{domain}")),
        get().header("host", "bucket.elsewhere.test"),
        old_link,
    ];
    let mut cases: Vec<Case> = requests.map(|request| good(request).body(DIGITS)).into();
    let too_long = on_host(place.get(&format!("a/{}", "k".repeat(1023))), domain);
    cases.push(refused(too_long, 400, "KeyTooLongError").text("Size", 1025));
    cases.push(good(on_host(place.bucket("GET"), domain)).text("Name", &place.name));
    cases
}
