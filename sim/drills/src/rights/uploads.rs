//! Rights on uploads. Conditions on a part and on Complete are judged by what CreateMultipartUpload said.

use jepsen_like::s3::{Request, complete_upload, iso_date};
use runtime::time;
use serde_json::json;
use sim::rights::asker::{Asker, DENIED, DONE, OK, Signer};
use sim::rights::tenant::{CUSTOMER_KEY, Tenant, statement, with};

const BUCKET: &str = "uploads-locked";
const SSE: &str = "x-amz-server-side-encryption";
const TAKEN: usize = 8;

/// The headers of an upload, and a condition key with the value that they give it.
type Marking<'a> = (Vec<(&'a str, &'a str)>, String, &'a str);

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    asker.expect(&home.root, Tenant::versioned_bucket(BUCKET), OK).await;
    let until = iso_date(time::wall_ms() / 1000 * 1000 + 5 * 86_400_000 / 2);
    for marking in asker.some(TAKEN, markings(&until)) {
        continued(asker, &home, marking).await;
    }
    sources(asker, &home).await;
    initiators(asker, &home).await;
    kept_conditions(asker, &home).await;
    Some(())
}

fn markings(until: &str) -> Vec<Marking<'_>> {
    let own = |name: &'static str, value: &'static str| (vec![(name, value)], format!("s3:{name}"), value);
    let retained = || vec![("x-amz-object-lock-mode", "GOVERNANCE"), ("x-amz-object-lock-retain-until-date", until)];
    let key_id = "x-amz-server-side-encryption-aws-kms-key-id";
    let grants = ["x-amz-grant-read", "x-amz-grant-write", "x-amz-grant-read-acp", "x-amz-grant-write-acp", "x-amz-grant-full-control"];
    let mut all: Vec<Marking<'_>> = grants.map(|name| own(name, "id=keepstone")).into();
    all.extend([
        own("x-amz-acl", "private"),
        own("x-amz-storage-class", "STANDARD"),
        own(SSE, "AES256"),
        (vec![(SSE, "aws:kms"), (key_id, "alias/aws/s3")], format!("s3:{key_id}"), "alias/aws/s3"),
        (CUSTOMER_KEY.to_vec(), format!("s3:{SSE}-customer-algorithm"), "AES256"),
        (retained(), "s3:object-lock-mode".to_owned(), "GOVERNANCE"),
        (retained(), "s3:object-lock-remaining-retention-days".to_owned(), "3"),
        (vec![("x-amz-object-lock-legal-hold", "OFF")], "s3:object-lock-legal-hold".to_owned(), "OFF"),
        (vec![("x-amz-tagging", "team=red")], "s3:RequestObjectTag/team".to_owned(), "red"),
    ]);
    all
}

fn object(method: &str) -> Request {
    Request::object(method, BUCKET, "parts")
}

fn of_upload(method: &str, upload: &str) -> Request {
    object(method).query("uploadId", upload)
}

async fn begin(asker: &mut Asker, signer: &Signer, request: Request) -> String {
    asker.expect(signer, request.query("uploads", ""), OK).await.text(&["UploadId"]).to_owned()
}

/// A session may write only under the marking, which an Allow demands or a Deny enforces.
async fn continued(asker: &mut Asker, home: &Tenant, (headers, key, value): Marking<'_>) {
    let only =
        |effect: &str, operator: &str| with(statement(effect, "s3:PutObject", "*"), "Condition", json!({ operator: { &key: value } }));
    let statements = match asker.draws.once_in(2) {
        true => [only("Allow", "StringEquals"), json!({ "Effect": "Allow", "NotAction": "s3:PutObject", "Resource": "*" })],
        false => [only("Deny", "StringNotEquals"), statement("Allow", "*", "*")],
    };
    let session = home.confined(asker, &statements).await;
    let dress = |request: Request, takes: fn(&str) -> bool| {
        headers.iter().filter(|(name, _)| takes(name)).fold(request, |request, (name, value)| request.header(name, *value))
    };
    asker.expect(&session, object("POST").query("uploads", ""), DENIED).await;
    let beginner = asker.one(&[&home.root, &session]);
    let (marked, plain) = (begin(asker, beginner, dress(object("POST"), |_| true)).await, begin(asker, &home.root, object("POST")).await);
    let copies = asker.draws.once_in(2);
    let part = |upload: &str| {
        let part = of_upload("PUT", upload).query("partNumber", "1");
        if copies { part.header("x-amz-copy-source", format!("{}/key", home.name)) } else { part.source("part") }
    };
    // What a part says by itself does not count.
    let repeatable = |name: &str| !name.contains("grant") && !name.contains("lock") && !name.contains("tagging");
    asker.expect(&session, dress(part(&plain), repeatable), DENIED).await;
    let sent = asker.expect(&session, dress(part(&marked), |name| name.contains("customer") || name.contains("proto")), OK).await;
    let complete = complete_upload(&[(1, [sent.header("etag"), sent.text(&["ETag"])].concat())]);
    asker.expect(&session, of_upload("POST", &plain).source(complete.clone()), DENIED).await;
    asker.expect(&session, of_upload("POST", &marked).source(complete), OK).await;
    asker.expect(&session, of_upload("DELETE", &plain), DONE).await;
}

/// The source of a part must be readable, but its tags need not be.
async fn sources(asker: &mut Asker, home: &Tenant) {
    let upload = begin(asker, &home.root, object("POST")).await;
    let copy = || of_upload("PUT", &upload).query("partNumber", "1").header("x-amz-copy-source", format!("{}/key", home.name));
    let (writing, reading) = (statement("Allow", "s3:PutObject", "*"), statement("Allow", "s3:GetObject", &home.resource("/key")));
    for (statements, outcome) in [(vec![writing.clone()], DENIED), (vec![reading.clone()], DENIED), (vec![writing, reading], OK)] {
        let session = home.confined(asker, &statements).await;
        asker.expect(&session, copy(), outcome).await;
    }
    let owned = |owner: &str| copy().header("x-amz-source-expected-bucket-owner", owner);
    asker.expect_all(&home.root, vec![(owned(&home.id.to_string()), OK), (owned("000000000001"), DENIED)]).await;
    asker.expect(&home.root, of_upload("DELETE", &upload), DONE).await;
}

/// Both listings name the caller that began an upload, and the account that will own its object.
async fn initiators(asker: &mut Asker, home: &Tenant) {
    asker.expect(&home.root, Request::bucket("PUT", BUCKET).query("acl", "").header("x-amz-grant-write", "id=keepstone"), OK).await;
    asker.settle().await;
    let session = home.confined(asker, &[statement("Allow", "*", "*")]).await;
    let mut ids = Vec::new();
    for root in [&home.root, &Signer::Node] {
        ids.push(asker.expect(root, Request::new("GET", "/").query("prefix", BUCKET), OK).await.text(&["Owner", "ID"]).to_owned());
    }
    let visit = format!("arn:aws:sts::{}:assumed-role/all/visit", home.id);
    for (signer, initiator, owner) in [(&home.root, &ids[0], &ids[0]), (&session, &visit, &ids[0]), (&Signer::Node, &ids[1], &ids[1])] {
        let upload = begin(asker, signer, object("POST")).await;
        let parts = asker.expect(&home.root, of_upload("GET", &upload), OK).await;
        let uploads = asker.expect(&home.root, Request::bucket("GET", BUCKET).query("uploads", ""), OK).await;
        let names = ["Initiator", "Owner"];
        asker.same(&parts, "initiator and owner", names.map(|name| parts.text(&[name, "ID"])), [initiator, owner]);
        asker.same(&uploads, "initiator and owner", names.map(|name| uploads.text(&["Upload", name, "ID"])), [initiator, owner]);
        asker.expect(signer, of_upload("DELETE", &upload), DONE).await;
    }
}

/// The conditions of CreateMultipartUpload hold for Complete beside its own, at any gateway, and satisfy a policy that demands one.
async fn kept_conditions(asker: &mut Asker, home: &Tenant) {
    let etag = asker.expect(&home.root, home.object("HEAD", "key"), OK).await.header("etag").to_owned();
    let only_new = with(statement("Allow", "s3:PutObject", "*"), "Condition", json!({ "Null": { "s3:if-none-match": false } }));
    let (session, root, failed) = (&home.confined(asker, &[only_new]).await, &home.root, (412, "PreconditionFailed"));
    let (absent, same, other) = (("if-none-match", "*"), ("if-match", etag.as_str()), ("if-match", "other"));
    for value in ["\"open".to_owned(), "x".repeat(1024)] {
        asker.expect(root, object("POST").query("uploads", "").header("if-match", value), (400, "InvalidArgument")).await;
    }
    let cases = [
        (session, false, absent, None, OK),
        (session, true, absent, None, failed),
        (root, true, absent, Some(("if-none-match", "other")), failed),
        (root, false, same, None, (404, "NoSuchKey")),
        (root, true, same, Some(("if-match", "*")), OK),
        (root, true, same, Some(other), failed),
        (root, true, other, Some(same), failed),
    ];
    for (row, (signer, is_written, (name, value), own, outcome)) in cases.into_iter().enumerate() {
        let object = |method| home.object(method, &format!("conditional-{row}"));
        let upload = begin(asker, signer, object("POST").header(name, value)).await;
        let part = asker.expect(signer, object("PUT").query("uploadId", &upload).query("partNumber", "1").source("part"), OK).await;
        if is_written {
            asker.expect(root, object("PUT").source("content"), OK).await;
        }
        let complete = object("POST").query("uploadId", &upload).source(complete_upload(&[(1, part.header("etag").to_owned())]));
        let complete = own.into_iter().fold(complete, |request, (name, value)| request.header(name, value));
        let answer = asker.expect(signer, complete.clone(), outcome).await;
        if outcome != OK {
            asker.lasts(signer, complete, &answer);
        }
    }
}
