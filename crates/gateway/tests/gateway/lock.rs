//! Object lock through all layers.

use crate::cluster::{Cluster, serve};
use crate::unset::expect;
use control::trust::{Basis, Distrust, Purpose};
use control::{Directory, Doubt, Edit};
use jepsen_like::s3::{Checksum, Client, Request};
use protocol::GroupId;
use runtime::process::block_on;

const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const HOLD: &str = "x-amz-object-lock-legal-hold";
const BYPASS: &str = "x-amz-bypass-governance-retention";
const EARLY: &str = "2140-01-01T00:00:00.123Z";
const LATE: &str = "2150-01-01T00:00:00.000Z";

fn object(method: &str, key: &str) -> Request {
    Request::object(method, "locked", key)
}

fn with_body(request: Request, body: &str) -> Request {
    request.header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes())).source(body.to_owned())
}

fn put(key: &str) -> Request {
    with_body(object("PUT", key), "bytes")
}

fn configure(bucket: &str, default: &str) -> Request {
    let rule = if default.is_empty() { String::new() } else { format!("<Rule><DefaultRetention>{default}</DefaultRetention></Rule>") };
    let document = format!("<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>");
    Request::bucket("PUT", bucket).query("object-lock", "").source(document)
}

fn retain(key: &str, mode: &str, until: &str) -> Request {
    let document = format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>");
    object("PUT", key).query("retention", "").source(document)
}

fn hold(key: &str, status: &str) -> Request {
    object("PUT", key).query("legal-hold", "").source(format!("<LegalHold><Status>{status}</Status></LegalHold>"))
}

/// A header of the reply; empty if it has none.
async fn header(client: &Client, request: Request, name: &str) -> String {
    client.call_whole(&request).await.unwrap().0.get(name).map_or("", |value| value.to_str().unwrap()).to_owned()
}

async fn expect_all(client: &Client, cases: Vec<(Request, u16, &str)>) {
    for (request, status, part) in cases {
        expect(client, request, status, part).await;
    }
}

#[test]
fn locks_are_set_shown_and_obeyed() {
    block_on(async {
        let cluster = Cluster::start().await;
        let control = cluster.control.clone();
        let (client, _, _server) = serve(cluster).await;
        configurations(&client).await;
        malformed_locks_store_nothing(&client).await;
        retentions_and_holds(&client).await;
        no_version_goes_while_its_lock_may_be_lost(&client, &control).await;
        defaults_copies_and_uploads(&client).await;
    });
}

async fn configurations(client: &Client) {
    let create = |bucket| Request::bucket("PUT", bucket).header("x-amz-bucket-object-lock-enabled", "true");
    let read = |bucket, name| Request::bucket("GET", bucket).query(name, "");
    let versioning = |status| {
        let document = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
        Request::bucket("PUT", "bucket").query("versioning", "").source(document)
    };
    let governed = |period| configure("bucket", &format!("<Mode>GOVERNANCE</Mode>{period}"));
    let cases = vec![
        (create("locked"), 200, ""),
        (create("locked"), 200, ""),
        (create("bucket"), 409, ">BucketAlreadyOwnedByYou<"),
        (read("locked", "versioning"), 200, ">Enabled<"),
        (read("locked", "object-lock"), 200, "Enabled</ObjectLockEnabled></ObjectLockConfiguration>"),
        (with_body(Request::object("PUT", "bucket", "k"), "x").header(HOLD, "ON"), 400, "missing Object Lock"),
        (configure("bucket", ""), 409, ">InvalidBucketState<"),
        (configure("missing", ""), 404, ">NoSuchBucket<"),
        (versioning("Enabled"), 200, ""),
        (governed("<Days>1</Days><Years>1</Years>"), 400, ">MalformedXML<"),
        (governed(""), 400, ">MalformedXML<"),
        (governed("<Years>1,5</Years>"), 400, ">MalformedXML<"),
        (governed("<Days>0</Days>"), 400, ">InvalidArgument<"),
        (governed("<Years>101</Years>"), 400, ">InvalidArgument<"),
        (configure("bucket", "<Mode>governance</Mode><Days>1</Days>"), 400, ">MalformedXML<"),
        (read("bucket", "object-lock"), 404, ">ObjectLockConfigurationNotFoundError<"),
        (governed("<Years>2</Years>"), 200, ""),
        (read("bucket", "object-lock"), 200, "<Years>2<"),
        (versioning("Suspended"), 409, ">InvalidBucketState<"),
        (versioning("Enabled"), 200, ""),
    ];
    expect_all(client, cases).await;
    futures::future::join_all((0..4).map(|_| expect(client, governed("<Days>3</Days>"), 200, ""))).await;
}

async fn malformed_locks_store_nothing(client: &Client) {
    let until = |date| put("k").header(MODE, "GOVERNANCE").header(UNTIL, date);
    let cases = vec![
        (put("k").header(MODE, "GOVERNANCE"), 400, "both be supplied"),
        (put("k").header(UNTIL, LATE), 400, "both be supplied"),
        (put("k").header(MODE, "OTHER").header(UNTIL, LATE), 400, ">InvalidArgument<"),
        (put("k").header(HOLD, "YES"), 400, ">InvalidArgument<"),
        (until("1960-01-01T00:00:00Z"), 400, "in the future"),
        (until("9999-12-31T23:59:59-10:00"), 400, ">InvalidArgument<"),
        (until("tomorrow"), 400, ">InvalidArgument<"),
        (object("PUT", "k").header(HOLD, "ON").source("x"), 400, "Content-MD5"),
        (hold("k", "YES"), 400, ">MalformedXML<"),
        (retain("k", "governance", LATE), 400, ">MalformedXML<"),
        (hold("k", "ON"), 404, ">NoSuchKey<"),
    ];
    expect_all(client, cases).await;
}

async fn no_version_goes_while_its_lock_may_be_lost(client: &Client, control: &control::Client) {
    let id = header(client, put("doubted"), "x-amz-version-id").await;
    let went_back: fn(GroupId) -> Doubt = |partition| Doubt::went_back(partition, protocol::NodeId(1), 0, 1);
    control.set_uncompared_groups([protocol::ROOT].into());
    let soon = runtime::time::now() + std::time::Duration::from_millis(200);
    assert_eq!(control.trust(Purpose::LockedVersion(GroupId(1)), Basis::default(), soon).await.err(), Some(Distrust::Deferred));
    control.set_uncompared_groups([].into());
    for (doubt, status, part) in [(went_back, 403, "keepstone recover"), (Doubt::missing_shards as fn(GroupId) -> Doubt, 204, "")] {
        let store = |_: &Directory, edit: &mut Edit| {
            for partition in (1..=3).map(GroupId) {
                edit.put(&partition.to_string(), &doubt(partition));
            }
            Ok(())
        };
        let deadline = runtime::time::now() + std::time::Duration::from_secs(60);
        control.edit(deadline, store).await.unwrap();
        control.directory_now(deadline).await.unwrap();
        expect(client, object("DELETE", "doubted").query("versionId", &id), status, part).await;
    }
}

async fn retentions_and_holds(client: &Client) {
    let id = header(client, put("k"), "x-amz-version-id").await;
    let other = header(client, put("other").header(MODE, "GOVERNANCE").header(UNTIL, EARLY).header(HOLD, "ON"), "x-amz-version-id").await;
    for (name, value) in [(MODE, "GOVERNANCE"), (UNTIL, EARLY), (HOLD, "ON")] {
        assert_eq!(header(client, object("HEAD", "other"), name).await, value);
        assert_eq!(header(client, object("GET", "other"), name).await, value);
    }
    let named = |method| object(method, "k").query("versionId", &id);
    let release = || object("PUT", "k").query("retention", "").source("<Retention/>");
    let both = [("k", &id), ("other", &other)].map(|(key, id)| format!("<Object><Key>{key}</Key><VersionId>{id}</VersionId></Object>"));
    let delete_both = with_body(Request::bucket("POST", "locked").query("delete", ""), &format!("<Delete>{}</Delete>", both.concat()));
    let cases = vec![
        (named("GET").query("retention", ""), 404, ">NoSuchObjectLockConfiguration<"),
        (named("GET").query("legal-hold", ""), 404, ">NoSuchObjectLockConfiguration<"),
        (retain("k", "GOVERNANCE", EARLY), 200, ""),
        (retain("k", "GOVERNANCE", LATE), 200, ""),
        (retain("k", "GOVERNANCE", EARLY), 403, "object lock"),
        (retain("k", "COMPLIANCE", LATE), 403, "object lock"),
        (named("DELETE").header(BYPASS, "false"), 403, "object lock"),
        (release(), 403, "object lock"),
        (release().header(BYPASS, "true"), 200, ""),
        (retain("k", "COMPLIANCE", EARLY), 200, ""),
        (retain("k", "GOVERNANCE", LATE).header(BYPASS, "true"), 403, "object lock"),
        (named("DELETE").header(BYPASS, "true"), 403, "object lock"),
        (object("DELETE", "k"), 204, ""),
        (named("GET").query("retention", ""), 200, EARLY),
        (object("DELETE", "other").query("versionId", &other).header(BYPASS, "true"), 403, "object lock"),
        (hold("other", "OFF"), 200, ""),
        (delete_both.clone(), 200, ">AccessDenied<"),
        (object("GET", "other").query("legal-hold", ""), 200, ">OFF<"),
        (delete_both.header(BYPASS, "true"), 200, ">AccessDenied<"),
        (object("GET", "other"), 404, ">NoSuchKey<"),
        (named("GET"), 200, "bytes"),
        (Request::bucket("DELETE", "locked"), 409, ">BucketNotEmpty<"),
    ];
    expect_all(client, cases).await;
}

async fn defaults_copies_and_uploads(client: &Client) {
    let shown = async |key, name| header(client, object("HEAD", key), name).await;
    let begun = expect(client, object("POST", "parts").query("uploads", "").header(HOLD, "ON"), 200, "").await;
    let upload = &begun.split_once("<UploadId>").unwrap().1[..32];
    let etag = header(client, object("PUT", "parts").query("uploadId", upload).query("partNumber", "1").source("x"), "etag").await;
    expect(client, configure("locked", "<Mode>COMPLIANCE</Mode><Days>1</Days>"), 200, "").await;
    let parts = format!("<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>");
    expect(client, object("POST", "parts").query("uploadId", upload).source(parts), 200, "<ETag>").await;
    assert_eq!([shown("parts", MODE).await, shown("parts", HOLD).await], ["COMPLIANCE", "ON"]);
    expect(client, put("new").header("if-none-match", "*"), 200, "").await;
    assert_eq!(shown("new", MODE).await, "COMPLIANCE");

    let copy = || object("PUT", "copy").header("x-amz-copy-source", "locked/parts");
    expect(client, copy().header(MODE, "GOVERNANCE").header(UNTIL, LATE), 200, "").await;
    assert_eq!(shown("copy", UNTIL).await, LATE);
    expect(client, configure("locked", ""), 200, "").await;
    expect(client, copy(), 200, "").await;
    assert_eq!([shown("copy", MODE).await, shown("copy", HOLD).await], ["", ""], "a copy never has the lock of its source");
}
