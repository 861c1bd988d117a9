//! What keeps accounts apart when nothing is shared.

use super::*;
use gateway::gate::operation::{Level, Operation, Row, TABLE};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::TcpStream;
use runtime::process::block_on;

const QUERY: &str = "<SelectRequest><Expression>SELECT * FROM S3Object</Expression><ExpressionType>SQL</ExpressionType>\
    <InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization></SelectRequest>";

/// A request of this row. Those that are judged only after their document is read have a valid one.
fn request_of(row: &Row, bucket: &str, key: &str, upload_id: &str) -> Request {
    let mut request = match row.level {
        Level::Service => Request::new(row.method, "/"),
        Level::Bucket => Request::bucket(row.method, bucket),
        Level::Object => Request::object(row.method, bucket, key),
    };
    for name in row.selectors {
        request = request.query(name, if *name == "uploadId" { upload_id } else { "2" });
    }
    match row.operation {
        Operation::DeleteObjects => deletion(bucket, &[key]),
        Operation::PutObjectTagging => tagging(&request.path, "red"),
        Operation::PutObjectAcl => request.header("x-amz-acl", "public-read"),
        Operation::GetObjectAttributes => request.header("x-amz-object-attributes", "ETag"),
        Operation::SelectObjectContent => request.source(QUERY),
        _ if row.copies => request.header("x-amz-copy-source", format!("{bucket}/key")),
        _ => request,
    }
}

#[test]
fn no_operation_serves_a_caller_without_rights() {
    block_on(async {
        let site = Site::start().await;
        let (Site { ann, bob, nobody, .. }, user) = (&site, site.user("idle", &[]).await);
        for (bucket, ownership) in [("enforced", "BucketOwnerEnforced"), ("writer", "ObjectWriter")] {
            site.bucket(bucket, ownership).await;
            let upload = ann.begin(ask(&format!("POST /{bucket}/key"))).await;
            for (row, key) in TABLE.iter().flat_map(|row| [(row, "key"), (row, "missing")]) {
                if key == "missing" && row.level != Level::Object {
                    continue;
                }
                let request = |bucket| request_of(row, bucket, key, upload.split_once('=').unwrap().1);
                nobody.may_not(request(bucket)).await;
                let needs_no_bucket = matches!(row.operation, Operation::ListBuckets | Operation::CreateBucket);
                nobody.gets(request("missing"), if needs_no_bucket { 403 } else { 404 }, "").await;
                for (person, is_root) in [(&user, false), (bob, true)] {
                    match row.operation {
                        Operation::ListBuckets if is_root => assert!(!person.may(request(bucket)).await.contains("<Name>")),
                        Operation::CreateBucket if is_root => drop(person.gets(request(bucket), 409, ">BucketAlreadyExists<").await),
                        Operation::DeleteObjects => drop(person.gets(request(bucket), 200, ">AccessDenied<").await),
                        _ => person.may_not(request(bucket)).await,
                    }
                }
            }
            assert!(!ann.gets(ask(&format!("GET /{bucket}/key")), 200, "the bytes").await.contains("tagging-count"));
            ann.may(ask(&format!("GET {upload}"))).await;
        }
    });
}

#[test]
fn a_query_has_the_rights_of_a_get() {
    block_on(async {
        let site = Site::start().await;
        site.bucket("queried", "ObjectWriter").await;
        let query = || ask("POST /queried/key?select&select-type=2").source(QUERY);
        site.ann.gets(query(), 200, "the bytes\n").await;
        site.nobody.may_not(query()).await;
        site.ann.may(ask("PUT /queried/key?acl").header("x-amz-acl", "public-read")).await;
        site.nobody.gets(query(), 200, "the bytes\n").await;
    });
}

#[test]
fn accounts_are_kept_apart() {
    block_on(async {
        let site = Site::start().await;
        owners_are_shown_and_can_be_expected(&site).await;
        a_write_does_not_follow_its_buckets_name_to_another_account(&site).await;
        a_repeated_call_is_one_callers_alone(&site).await;
        a_slow_request_does_not_outlive_its_rights(&site).await;
        one_of_two_accounts_gets_a_name(&site).await;
    });
}

async fn owners_are_shown_and_can_be_expected(site @ Site { ann, bob, .. }: &Site) {
    site.bucket("shown", "BucketOwnerEnforced").await;
    let upload = ann.begin(ask("POST /shown/key")).await;
    for target in ["/", "/shown", "/shown?list-type=2&fetch-owner=true", "/shown?versions", "/shown?uploads", "/shown?acl", &upload] {
        ann.gets(ask(&format!("GET {target}")), 200, &format!("<DisplayName>ann</DisplayName><ID>{}<", ann.canonical_id)).await;
    }
    for name in ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"] {
        let copy = |owner: &Person| ask("PUT /shown/copy").header("x-amz-copy-source", "shown/key").header(name, owner.account.to_string());
        ann.may(copy(ann)).await;
        ann.may_not(copy(bob)).await;
    }
    bob.gets(ask("GET /missing"), 404, ">NoSuchBucket<").await;
}

async fn a_write_does_not_follow_its_buckets_name_to_another_account(Site { ann, bob, .. }: &Site) {
    ann.may(ask("PUT /moved")).await;
    let (address, url) = (ann.client.endpoint(), ann.client.presigned_url(&ask("PUT /moved/late").auth(Auth::Query { expires_s: 600 })));
    let target = &url[url.find("/moved").unwrap()..];
    let mut stream = TcpStream::connect(address).await.unwrap();
    let head = format!("PUT {target} HTTP/1.1\r\nhost: {address}\r\ncontent-length: 1\r\nexpect: 100-continue\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut answer = [0; 25];
    stream.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"HTTP/1.1 100 Continue\r\n\r\n");
    ann.may(ask("DELETE /moved")).await;
    bob.may(ask("PUT /moved")).await;
    stream.write_all(b"x").await.unwrap();
    stream.read_exact(&mut answer).await.unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 403"), "{}", String::from_utf8_lossy(&answer));
    bob.gets(ask("GET /moved/late"), 404, ">NoSuchKey<").await;
}

async fn a_slow_request_does_not_outlive_its_rights(site @ Site { ann, control, .. }: &Site) {
    site.bucket("slow", "BucketOwnerEnforced").await;
    let body = document(&[allow("*", "*", "slow/*")]);
    for (name, line) in [("detached", "PUT /slow?policy"), ("rotated", "PUT /slow?policy"), ("disabled", "GET /slow/key")] {
        let (user, request) = (site.user(name, &[allow("", "*", "*")]).await, ask(line).auth(Auth::Query { expires_s: 600 }));
        let (address, url) = (user.client.endpoint(), user.client.presigned_url(&request));
        let (method, target, length) = (&request.method, &url[url.find("/slow").unwrap()..], body.len());
        let mut stream = TcpStream::connect(address).await.unwrap();
        let head = format!("{method} {target} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {length}\r\nexpect: 100-continue\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut answer = [0; 25];
        stream.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 100 Continue\r\n\r\n", "{name}");
        let (access_key, deadline) = (format!("{name:0>20}"), later());
        match name {
            "detached" => control.set_attached(user.account, name, name, false, deadline).await.unwrap(),
            "rotated" => drop(control.rotate_identity(&access_key, [1; _], deadline).await.unwrap()),
            _ => drop(control.set_identity_enabled(&access_key, false, deadline).await.unwrap()),
        }
        while user.send(&ask("GET /slow/key")).await.0 != 403 {
            assert!(now() < deadline);
        }
        stream.write_all(body.as_bytes()).await.unwrap();
        stream.read_exact(&mut answer).await.unwrap();
        assert!(answer.starts_with(b"HTTP/1.1 403"), "{name}: {}", String::from_utf8_lossy(&answer));
    }
    ann.gets(ask("GET /slow?policy"), 404, ">NoSuchBucketPolicy<").await;
}

async fn a_repeated_call_is_one_callers_alone(site @ Site { ann, bob, .. }: &Site) {
    site.bucket("repeat", "BucketOwnerEnforced").await;
    site.set_policy("repeat", &[allow("*", "PutObject", "repeat/*")]).await;
    let lock = || ask("PUT /repeat/lock").header("if-none-match", "*").header("amz-sdk-invocation-id", "same");
    ann.may(lock()).await;
    bob.gets(lock(), 412, "").await;
    ann.may(lock()).await;
}

async fn one_of_two_accounts_gets_a_name(Site { ann, bob, .. }: &Site) {
    let create = ask("PUT /wanted");
    let ((first, _), (second, _)) = futures::future::join(ann.send(&create), bob.send(&create)).await;
    assert_eq!((first.min(second), first.max(second)), (200, 409));
    let (winner, loser) = if first == 200 { (ann, bob) } else { (bob, ann) };
    winner.may(ask("GET /wanted")).await;
    loser.may_not(ask("GET /wanted")).await;
}
