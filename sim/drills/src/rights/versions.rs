//! Rights on versions: each has an ACL, tags and a lock of its own, and a delete marker is told only to a caller that may list.

use jepsen_like::s3::{Checksum, Payload, Request};
use serde_json::{Value, json};
use sim::rights::asker::{Asker, DENIED, DONE, INVALID, MALFORMED_XML, OK, Outcome, Signer};
use sim::rights::tenant::{Tenant, statement, tagging, with};

const BUCKET: &str = "versions-locked";
const VERSION: &str = "x-amz-version-id";
const HOLD: &str = "x-amz-object-lock-legal-hold";
const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
/// The last date that a retention can have.
const LAST: &str = "9999-12-31T23:59:59.999Z";

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    asker.expect(&home.root, Tenant::versioned_bucket(BUCKET), OK).await;
    let mut ids = Vec::new();
    for team in ["red", "blue"] {
        let put = object("PUT").header("x-amz-tagging", format!("team={team}")).header(HOLD, "OFF").header(MODE, "GOVERNANCE");
        let put = put.header(UNTIL, LAST).header("x-amz-checksum-sha256", Checksum::Sha256.of(b""));
        ids.push(asker.expect(&home.root, put, OK).await.header(VERSION).to_owned());
    }
    let (red, blue) = (ids[0].as_str(), ids[1].as_str());
    acls(asker, &home, red, blue).await;
    by_tags(asker, &home, red, blue).await;
    by_ids(asker, &home, red, blue).await;
    restricted(asker, &home, red).await;
    hidden(asker, &home).await;
    asker.expect_all(&home.root, locks()).await;
    Some(())
}

fn object(method: &str) -> Request {
    Request::object(method, BUCKET, "key")
}

fn named(request: Request, id: &str) -> Request {
    request.query("versionId", id)
}

fn copy(id: &str) -> Request {
    Request::object("PUT", BUCKET, "copy").header("x-amz-copy-source", format!("{BUCKET}/key?versionId={id}"))
}

fn only(action: &str, key: &str, value: &str) -> Value {
    with(statement("Allow", action, "*"), "Condition", json!({ "StringEquals": { key: value } }))
}

/// Requests about a version that exists. The changes ask for what the version `red` has.
fn requests() -> Vec<(Request, Outcome)> {
    let set = |name: &str, document: String| (object("PUT").query(name, "").source(document), OK);
    let mut all: Vec<_> = ["tagging", "acl", "retention", "legal-hold"].map(|name| (object("GET").query(name, ""), OK)).into();
    all.extend([
        (object("GET"), OK),
        (object("HEAD"), OK),
        (object("GET").query("attributes", "").header("x-amz-object-attributes", "ETag"), OK),
        (object("PUT").query("acl", "").header("x-amz-acl", "public-read"), OK),
        set("tagging", tagging("team", "red")),
        set("legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>".to_owned()),
        set("retention", format!("<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{LAST}</RetainUntilDate></Retention>")),
    ]);
    all
}

/// An ACL opens one version, and not its copy.
async fn acls(asker: &mut Asker, home: &Tenant, red: &str, blue: &str) {
    let set = asker.expect(&home.root, named(object("PUT"), red).query("acl", "").header("x-amz-acl", "Public-Read"), OK).await;
    asker.same(&set, "the version", set.header(VERSION), red);
    for (request, id, grants) in [(named(object("GET"), red), red, 2), (object("GET"), blue, 1)] {
        let shown = asker.expect(&home.root, request.query("acl", ""), OK).await;
        let types = ["xsi:type=\"CanonicalUser\"", "xsi:type=\"Group\""].map(|kind| shown.body.matches(kind).count());
        asker.same(&shown, "the version, and its accounts and groups", (shown.header(VERSION), types), (id, [1, grants - 1]));
    }
    asker.expect(&home.root, copy(red), OK).await;
    asker.expect_for_good(&Signer::Anonymous, named(object("GET"), red), OK).await;
    for request in [object("GET"), named(object("GET"), blue), Request::object("GET", BUCKET, "copy")] {
        asker.expect(&Signer::Anonymous, request, DENIED).await;
    }
}

/// A condition sees the tags of the version that is named.
async fn by_tags(asker: &mut Asker, home: &Tenant, red: &str, blue: &str) {
    let session = home.confined(asker, &[only("s3:*", "s3:ExistingObjectTag/team", "red")]).await;
    for (request, outcome) in requests() {
        let answer = asker.expect(&session, named(request.clone(), red), outcome).await;
        if request.method == "PUT" {
            asker.same(&answer, "the version", answer.header(VERSION), red);
        }
        let other = if asker.draws.once_in(2) { named(request, blue) } else { request };
        asker.expect(&session, other, DENIED).await;
    }
}

/// `s3:versionid` is that of a copy's source, and of each key of DeleteObjects.
async fn by_ids(asker: &mut Asker, home: &Tenant, red: &str, blue: &str) {
    let session = home.confined(asker, &[only("s3:GetObjectVersion*", "s3:versionid", red), statement("Allow", "s3:Put*", "*")]).await;
    asker.expect_all(&session, vec![(copy(red), OK), (copy(blue), DENIED)]).await;
    let mut markers = Vec::new();
    for _ in 0..2 {
        markers.push(asker.expect(&home.root, Request::object("DELETE", BUCKET, "marked"), DONE).await.header(VERSION).to_owned());
    }
    let entries: Vec<String> = markers.iter().map(|id| format!("<Object><Key>marked</Key><VersionId>{id}</VersionId></Object>")).collect();
    let delete = Request::bucket("POST", BUCKET).query("delete", "").source(format!("<Delete>{}</Delete>", entries.concat()));
    asker.expect(&home.root, delete.clone().header("x-amz-expected-bucket-owner", "000000000001"), DENIED).await;
    let session = home.confined(asker, &[only("s3:DeleteObjectVersion", "s3:versionid", &markers[0])]).await;
    let answer = asker.expect(&session, delete.header("x-amz-expected-bucket-owner", home.id.to_string()), OK).await;
    let deleted = ["VersionId", "DeleteMarker", "DeleteMarkerVersionId"].map(|name| answer.text(&["Deleted", name]));
    asker.same(&answer, "what went", deleted, [&markers[0], "true", &markers[0]]);
    asker.same(&answer, "what stays", ["VersionId", "Code"].map(|name| answer.text(&["Error", name])), [&markers[1], DENIED.1]);
}

/// A read shows the number of tags, the retention and the legal hold each only with its own right.
async fn restricted(asker: &mut Asker, home: &Tenant, red: &str) {
    let rights = [
        ("s3:GetObjectVersionTagging", ["1", "", "", ""]),
        ("s3:GetObjectTagging", [""; 4]),
        ("s3:GetObjectRetention", ["", "GOVERNANCE", LAST, ""]),
        ("s3:GetObjectLegalHold", ["", "", "", "OFF"]),
    ];
    for (action, shown) in rights {
        let session = home.confined(asker, &[statement("Allow", "s3:GetObjectVersion", "*"), statement("Allow", action, "*")]).await;
        for method in ["GET", "HEAD"] {
            let read = asker.expect(&session, named(object(method), red), OK).await;
            asker.same(&read, "what is shown", ["x-amz-tagging-count", MODE, UNTIL, HOLD].map(|name| read.header(name)), shown);
        }
    }
}

async fn hidden(asker: &mut Asker, home: &Tenant) {
    let marker = asker.expect(&home.root, object("DELETE"), DONE).await.header(VERSION).to_owned();
    let session = home.confined(asker, &[statement("Allow", "s3:*Object*", "*")]).await;
    for (request, _) in requests().into_iter().chain([(object("DELETE").query("tagging", ""), DONE)]) {
        let is_refused = request.method == "PUT" || request.query.iter().any(|(name, _)| name == "tagging");
        let (request, outcome) = asker.one(&[
            (request.clone(), if is_refused { (405, "MethodNotAllowed") } else { (404, "NoSuchKey") }),
            (named(request.clone(), &marker), (405, "MethodNotAllowed")),
            (named(request, &"1".repeat(32)), (404, "NoSuchVersion")),
        ]);
        let told = asker.expect(&home.root, request.clone(), outcome).await;
        let is_marked = outcome.1 != "NoSuchVersion";
        asker.same(&told, "the marker", told.header(VERSION), if is_marked { &marker } else { "" });
        asker.same(&told, "what is allowed", told.header("allow"), if outcome.0 == 405 { "DELETE" } else { "" });
        let refused = asker.expect(&session, request, DENIED).await;
        asker.same(&refused, "what it tells", [VERSION, "x-amz-delete-marker"].map(|name| refused.header(name)), [""; 2]);
    }
}

/// Every kind of digest is good enough for a write with a lock. Empty headers ask for none.
fn locks() -> Vec<(Request, Outcome)> {
    let put = || Request::object("PUT", BUCKET, "locked");
    let held = || put().header(HOLD, "OFF");
    let set = |inner: &str| {
        Request::bucket("PUT", BUCKET)
            .query("object-lock", "")
            .source(format!("<ObjectLockConfiguration>{inner}</ObjectLockConfiguration>"))
    };
    let ruled = |inner: &str| set(&format!("<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>{inner}</Rule>"));
    let mut cases: Vec<_> = Checksum::ALL.map(|kind| (held().header(kind.header(), kind.of(b"")), OK)).into();
    cases.extend([
        (held().header("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="), OK),
        (held().payload(Payload::UnsignedTrailer { chunk_bytes: 8192, checksum: Checksum::Crc32 }), OK),
        (put().header(HOLD, "").header(MODE, "").header(UNTIL, ""), OK),
        (put().header(MODE, "GOVERNANCE").header(UNTIL, "9999-12-31T23:59:59-01:00"), INVALID),
        (put().query("retention", "").source(format!("<Retention><RetainUntilDate>{LAST}</RetainUntilDate></Retention>")), MALFORMED_XML),
        (put().query("legal-hold", "").source("<LegalHold/>"), MALFORMED_XML),
        (put().query("legal-hold", ""), MALFORMED_XML),
        (put().query("retention", ""), MALFORMED_XML),
        (set(""), MALFORMED_XML),
        (ruled(""), MALFORMED_XML),
        (ruled("<DefaultRetention><Days>1</Days></DefaultRetention>"), MALFORMED_XML),
        (ruled("<DefaultRetention><Mode>GOVERNANCE</Mode></DefaultRetention>"), MALFORMED_XML),
        (ruled("<DefaultRetention><Mode>GOVERNANCE</Mode><Years>1.5</Years></DefaultRetention>"), MALFORMED_XML),
    ]);
    cases
}
