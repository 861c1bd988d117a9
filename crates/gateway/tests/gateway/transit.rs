//! Master keys that a Transit engine wraps, through all layers of the gateway. The engine is a mock on loopback.

use crate::cluster::{Cluster, secret_keys, serve, with_headers};
use crate::unset::expect;
use bytes::Bytes;
use control::TransitEngine;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use jepsen_like::s3::Request;
use keys::masters::MasterKeys;
use keys::object_keys::{ObjectName, StoreKey};
use keys::transit::{Error, draw_master};
use protocol::GroupId;
use protocol::encryption::MasterKey;
use runtime::net::TcpListener;
use runtime::process::block_on;
use runtime::sync::oneshot;
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now};
use s3s::S3;
use s3s::dto::{PutObjectInput, StreamingBlob};
use serde_json::{Value, json};
use std::time::Duration;
use tempfile::NamedTempFile;

const METHOD: &str = "x-amz-server-side-encryption";

fn deadline() -> Instant {
    now() + Duration::from_secs(30)
}

async fn answer(request: http::Request<Incoming>) -> http::Result<http::Response<String>> {
    let (head, body) = request.into_parts();
    let body: Value = serde_json::from_slice(&body.collect().await.unwrap().to_bytes()).unwrap();
    let reversed = |field: &str| String::from_iter(body[field].as_str().unwrap().chars().rev());
    let (status, answer) = match head.uri.path() {
        _ if head.headers["x-vault-token"] != "valid" => (403, json!({ "errors": ["permission denied"] })),
        "/v1/transit/encrypt/k" | "/v1/transit/encrypt/lying" => (200, json!({ "data": { "ciphertext": reversed("plaintext") } })),
        "/v1/transit/decrypt/k" => (200, json!({ "data": { "plaintext": reversed("ciphertext") } })),
        _ => (200, json!({ "data": { "plaintext": "A".repeat(43) + "=" } })),
    };
    http::Response::builder().status(status).header("connection", "close").body(answer.to_string())
}

async fn mock_engine(control: &control::Client) -> (TransitEngine, NamedTempFile, Task<()>) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let token = NamedTempFile::new().unwrap();
    std::fs::write(&token, "valid\n").unwrap();
    let engine = TransitEngine::new(&format!("http://{}", listener.local_addr().unwrap()), token.path().to_str().unwrap());
    control.set_transit_engine(&engine, deadline()).await.unwrap();
    let serving = spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = hyper::service::service_fn(answer);
            let _ = hyper::server::conn::http1::Builder::new().serve_connection(runtime::http::Io::new(stream), service).await;
        }
    });
    (engine, token, serving)
}

/// Makes `next` the current generation, and returns how many versions and uploads had to be rewrapped.
async fn move_to(parts: &gateway::Cluster, next: &MasterKey) -> u32 {
    parts.control.begin_key_move(next, StoreKey::new(&parts.secret_keys).fingerprint(), deadline()).await.unwrap();
    parts.control.directory_now(deadline()).await.unwrap();
    let keys = MasterKeys::new(&parts.secret_keys, &parts.control);
    let walks = parts.metadata.walks();
    let mut rewrapped = 0;
    for partition in (1..=3).map(GroupId) {
        let mut at = Some(Vec::new());
        while let Some(from) = at {
            let page = walks.former_envelopes(partition, next.clone(), from, deadline()).await.unwrap();
            for entry in page.entries {
                let name = ObjectName { bucket: "bucket", key: &entry.key };
                let new = keys.rewrap(&entry.envelope, name, next).await.unwrap();
                let opens_by_secret = keys::plain::VersionKey::open(&StoreKey::new(&parts.secret_keys), &new, name).is_ok();
                assert_eq!(opens_by_secret, next.transit_key().is_none());
                let change = metadata::Rewrap { row: entry.row, old: entry.envelope.object_key, new };
                rewrapped += walks.rewrap(partition, vec![change], deadline()).await.unwrap();
            }
            at = page.next;
        }
    }
    rewrapped
}

#[test]
fn versions_copies_and_open_uploads_move_there_and_back_and_only_they_need_the_engine() {
    block_on(async {
        let cluster = Cluster::start().await;
        let parts = cluster.parts.1.clone();
        let (engine, token, _serving) = mock_engine(&parts.control).await;
        let (client, _, _server) = serve(cluster).await;
        let to = |method: &str, key: &str| Request::object(method, "bucket", key);
        let making = |method: &str, key: &str| to(method, key).header(METHOD, "aws:kms");
        let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        expect(&client, Request::bucket("PUT", "bucket").query("versioning", "").source(versioning), 200, "").await;
        let first = client.call(&making("PUT", "key").source("first")).await.unwrap().header("x-amz-version-id").to_owned();
        expect(&client, to("PUT", "key").header(METHOD, "AES256").source("second"), 200, "").await;
        let upload = client.call(&making("POST", "parts").query("uploads", "")).await.unwrap().xml().await.unwrap();
        let of_upload = |method: &str| to(method, "parts").query("uploadId", upload.text_of("UploadId"));

        assert!(matches!(draw_master(&engine, "s3", "lying").await, Err(Error::Unexpected(_))));
        let there = draw_master(&engine, "s3", "k").await.unwrap();
        assert_eq!(move_to(&parts, &there).await, 3);
        let back = StoreKey::new(&secret_keys()).draw_master("s3");
        assert!(parts.control.rotate_ring_key(&back, deadline()).await.is_err(), "a rotation moves no key");

        std::fs::write(&token, "expired").unwrap();
        expect(&client, to("GET", "key"), 503, "key service").await;
        expect(&client, making("PUT", "refused").source("x"), 503, "key service").await;
        expect(&client, to("GET", "refused"), 404, "NoSuchKey").await;
        expect(&client, to("PUT", "plain").source("x"), 200, "").await;
        let cache = parts.secret_keys.transit_keys();
        assert_eq!(cache.failures(&[]).pop_first().unwrap().cause, Error::Denied.to_string());

        std::fs::write(&token, "valid").unwrap();
        cache.prove(Some(&engine), &there).await.unwrap();
        // The key is held now.
        std::fs::write(&token, "expired").unwrap();
        expect(&client, making("PUT", "copy").header("x-amz-copy-source", "bucket/key"), 200, "<ETag>").await;
        let part = client.call(&of_upload("PUT").query("partNumber", "1").source("part")).await.unwrap();
        assert!(part.header("x-amz-server-side-encryption-aws-kms-key-id").ends_with(":key/s3"));

        std::fs::write(&token, "valid").unwrap();
        assert_eq!(move_to(&parts, &back).await, 4);
        assert!(parts.control.finish_key_move(&there, deadline()).await.is_err());
        assert!(parts.control.remove_transit_engine(deadline()).await.is_err(), "the move is unfinished");
        parts.control.finish_key_move(&back, deadline()).await.unwrap();
        parts.control.remove_transit_engine(deadline()).await.unwrap();
        let listed = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag"));
        expect(&client, of_upload("POST").source(format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>")), 200, "").await;
        expect(&client, to("GET", "key").query("versionId", &first), 200, "first").await;
        for (key, body) in [("key", "second"), ("copy", "second"), ("parts", "part")] {
            expect(&client, to("GET", key), 200, body).await;
        }
    });
}

#[test]
fn a_put_that_outlasts_a_move_commits_under_the_new_generation() {
    block_on(async {
        let cluster = Cluster::start().await;
        let parts = &cluster.parts.1;
        let (engine, _token, _serving) = mock_engine(&parts.control).await;
        cluster.create_bucket("bucket").await.unwrap();
        move_to(parts, &draw_master(&engine, "s3", "k").await.unwrap()).await;
        let back = StoreKey::new(&secret_keys()).draw_master("s3");
        let (begin, begun) = oneshot::channel();
        let (send, sent) = oneshot::channel();
        // The gateway draws the object's key before it asks for the body.
        let body = StreamingBlob::wrap(Box::pin(futures::stream::once(async move {
            begin.send(()).unwrap();
            sent.await
        })));
        let input =
            PutObjectInput { bucket: "bucket".into(), key: "key".into(), content_length: Some(4), body: Some(body), ..Default::default() };
        let moving = async {
            begun.await.unwrap();
            move_to(parts, &back).await;
            send.send(Bytes::from("slow")).unwrap();
        };
        futures::join!(cluster.operations.put_object(with_headers(input, &[(METHOD, "AES256")])), moving).0.unwrap();
        assert_eq!(move_to(parts, &back).await, 0);
        assert_eq!(cluster.get("bucket", "key").await.unwrap(), b"slow");
    });
}
