//! Edge, s3s, operations and a whole cluster together: what only their seams can get wrong.

use std::sync::Arc;

use crate::cluster::{Cluster, noise, secret_keys, served};
use bytes::Bytes;
use gateway::gate::Gate;
use gateway::gate::target::Hosts;
use gateway::http::{Edge, Limits};
use gateway::identity::{Identities, Identity};
use jepsen_like::s3::{Auth, Checksum, Client, Credentials, Element, Payload, Request, Tamper};
use runtime::net::TcpListener;
use runtime::process::block_on;
use runtime::task;
use runtime::time::{Instant, now};
use std::time::Duration;

fn object(method: &str, key: &str) -> Request {
    Request::object(method, "bucket", key)
}

async fn code(client: &Client, request: Request) -> String {
    match client.call(&request).await {
        Ok(reply) => reply.status.to_string(),
        Err(error) => error.code().map_or_else(|| error.to_string(), str::to_owned),
    }
}

#[test]
fn a_signed_header_that_a_proxy_dropped_counts_with_its_usual_value() {
    block_on(async {
        let (client, _server) = served().await;
        let proxied = Tamper {
            reword: Some(|_, headers| headers.retain(|(name, _)| name == "host" || name == "authorization" || name.starts_with("x-amz-"))),
            ..Tamper::default()
        };
        for auth in [Auth::Header, Auth::Query { expires_s: 60 }] {
            let signing = |method, name, value: &str| object(method, "key").auth(auth.clone()).header(name, value).tamper(proxied.clone());
            assert_eq!(code(&client, object("PUT", "key")).await, "200");
            for (name, value) in [("content-length", "0"), ("expect", "100-continue"), ("transfer-encoding", "chunked")] {
                assert_eq!(code(&client, signing("GET", name, value)).await, "200", "{name}");
                assert_eq!(code(&client, signing("GET", name, "1")).await, "SignatureDoesNotMatch", "{name}");
            }
            let longer = signing("PUT", "content-length", "0").source("<Tagging><TagSet/></Tagging>");
            assert_eq!(code(&client, longer.clone()).await, "MissingContentLength");
            assert_eq!(code(&client, longer.query("tagging", "")).await, "InvalidRequest");
        }
    });
}

#[test]
fn a_body_in_http_chunks_is_verified_and_bounded() {
    block_on(async {
        let (client, _server) = served().await;
        let chunked = Tamper { content_length: Some(None), ..Tamper::default() };
        let tagging = || object("PUT", "key").query("tagging", "").source("<Tagging><TagSet/></Tagging>").tamper(chunked.clone());
        let copy = || object("PUT", "copy").header("x-amz-copy-source", "bucket/key").header("transfer-encoding", "chunked");
        for (request, expected) in [
            (object("PUT", "key"), "200"),
            (tagging(), "200"),
            (tagging().payload(Payload::Unsigned), "200"),
            (tagging().auth(Auth::Query { expires_s: 60 }), "200"),
            (tagging().auth(Auth::Anonymous), "AccessDenied"),
            (tagging().tamper(Tamper { signature: true, ..chunked.clone() }), "SignatureDoesNotMatch"),
            (tagging().tamper(Tamper { payload_hash: Some("0".repeat(64)), ..chunked.clone() }), "XAmzContentSHA256Mismatch"),
            (tagging().source(vec![b' '; (2 << 20) + 1]), "MaxMessageLengthExceeded"),
            (copy().tamper(chunked.clone()), "200"),
            (copy().source("lost").tamper(chunked.clone()), "InvalidRequest"),
            (object("DELETE", "key").source("ignored").tamper(chunked.clone()), "204"),
        ] {
            assert_eq!(code(&client, request.clone()).await, expected, "{:?} {:?}", request.query, request.tamper);
        }
    });
}

#[test]
fn an_upload_takes_the_type_of_a_form_and_an_etag_in_more_quotes() {
    const TYPE: &str = "multipart/form-data; boundary=b";
    block_on(async {
        let (client, _server) = served().await;
        for auth in [Auth::Header, Auth::Query { expires_s: 60 }] {
            let post = |name, value: &str| object("POST", "key").auth(auth.clone()).header("content-type", TYPE).query(name, value);
            assert_eq!(code(&client, post("uploads", "").source("--b--")).await, "NotImplemented");
            let created = Element::parse(&client.call_whole(&post("uploads", "")).await.unwrap().1).unwrap();
            let part = object("PUT", "key").query("uploadId", created.text_of("UploadId")).query("partNumber", "1").source("x");
            let (headers, _) = client.call_whole(&part).await.unwrap();
            let named = format!("<Part><PartNumber>1</PartNumber><ETag>\"{}\"</ETag></Part>", headers["etag"].to_str().unwrap());
            let document = format!("<CompleteMultipartUpload>{named}</CompleteMultipartUpload>");
            client.call_whole(&post("uploadId", created.text_of("UploadId")).source(document)).await.unwrap();
            assert_eq!(client.call_whole(&object("GET", "key")).await.unwrap().0["content-type"], TYPE);
        }
    });
}

fn soon() -> Instant {
    now() + Duration::from_secs(20)
}

#[test]
fn the_nodes_own_identity_wins_over_a_row_and_rows_are_taken_as_they_stand() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let control = &cluster.control;
        let (own, other) = ("KEYOFTHENODEITSELF", "KEYOFSOMEBODYELSE0");
        let shadow = control.create_identity(own, "shadow", [1; 16], soon()).await.unwrap();
        let row = control.create_identity(other, "", [2; 16], soon()).await.unwrap();
        let identities = Identities::new(Identity::new(own, "secret of the file"), control.clone(), secret_keys());
        let gate = Gate { identities, region: "us-east-1".into(), hosts: Hosts::default(), presigned_v2: true };
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let _server = task::spawn(Arc::new(Edge::new(gate, NoOperations, Limits::default())).serve(listener));
        let ask = async |access_key: &str, secret_key: &str| {
            let client = Client::new(address, Credentials::new(access_key, secret_key), "us-east-1");
            let link = object("GET", "key").auth(Auth::QueryV2 { expires_s: 60 });
            let (header, link) = (code(&client, object("GET", "key")).await, code(&client, link).await);
            assert_eq!(header, link, "{access_key}");
            header
        };
        // What the operation itself says, which implements nothing.
        const TAKEN: &str = "NotImplemented";
        assert_eq!(ask(own, "secret of the file").await, TAKEN);
        assert_eq!(ask(own, &secret_keys().of(&shadow)).await, "SignatureDoesNotMatch");
        assert_eq!(ask(other, &secret_keys().of(&row)).await, TAKEN);
        assert_eq!(ask(other, "secret of the file").await, "SignatureDoesNotMatch");
        assert_eq!(ask("KEYOFNOBODY", "secret of the file").await, "InvalidAccessKeyId");

        // This client gets no notifications, so its cache expires by age.
        control.set_identity_enabled(own, false, soon()).await.unwrap();
        control.set_identity_enabled(other, false, soon()).await.unwrap();
        let began = now();
        // One request at a time: it may expire between the two of `ask`.
        let client = Client::new(address, Credentials::new(other, secret_keys().of(&row)), "us-east-1");
        while code(&client, object("GET", "key")).await == TAKEN {
            assert!(now() < began + control::IDENTITY_AGE_MAX, "it is still taken");
            runtime::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(ask(other, &secret_keys().of(&row)).await, "InvalidAccessKeyId");
        assert_eq!(ask(own, "secret of the file").await, TAKEN);
    });
}

/// Operations that do nothing. A request that reaches them was authenticated.
#[derive(Clone)]
struct NoOperations;

impl s3s::S3 for NoOperations {}

mod slow {
    use super::*;

    #[test]
    fn trailing_checksums_documents_and_verdicts_pass_all_layers() {
        block_on(async {
            let cluster = Cluster::start().await;
            let identities = Identity::new("key", "secret").into();
            let gate = Gate { identities, region: "us-east-1".into(), hosts: Hosts::default(), presigned_v2: true };
            let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
            let address = listener.local_addr().unwrap();
            let _server = task::spawn(Arc::new(Edge::new(gate, cluster.operations, Limits::default())).serve(listener));
            let client = Client::new(address, Credentials::new("key", "secret"), "us-east-1");

            assert_eq!(code(&client, Request::bucket("PUT", "bucket")).await, "200");
            let chunk_bytes = 65536;
            for checksum in Checksum::ALL {
                for length in [0, 100, 3 << 20] {
                    let body = Bytes::from(noise(length, 7));
                    for payload in
                        [Payload::UnsignedTrailer { chunk_bytes, checksum }, Payload::SignedChunksTrailer { chunk_bytes, checksum }]
                    {
                        let put = object("PUT", "key").source(body.clone()).payload(payload);
                        let wrong = Tamper { trailer_value: Some(checksum.of(b"something else")), ..Tamper::default() };
                        assert_eq!(code(&client, put.clone().tamper(wrong)).await, "BadDigest", "{checksum:?} {length}");
                        let cut = Tamper { omit_last_chunk: true, ..Tamper::default() };
                        assert_eq!(code(&client, put.clone().tamper(cut)).await, "IncompleteBody", "{checksum:?} {length}");
                        assert_eq!(code(&client, object("GET", "key")).await, "NoSuchKey", "{checksum:?} {length}");

                        assert_eq!(code(&client, put).await, "200");
                        let get = object("GET", "key").header("x-amz-checksum-mode", "ENABLED");
                        let (headers, read) = client.call_whole(&get).await.unwrap();
                        assert!(read == body, "{checksum:?} {length}");
                        assert_eq!(headers[checksum.header()].to_str().unwrap(), checksum.of(&body));
                        assert!(!headers.contains_key("content-encoding"));

                        let document = "<Delete><Object><Key>key</Key></Object></Delete>".as_bytes();
                        let delete = Request::bucket("POST", "bucket").query("delete", "").source(document.to_vec());
                        let delete = delete.payload(Payload::UnsignedTrailer { chunk_bytes, checksum });
                        assert_eq!(code(&client, delete).await, "200");
                    }
                }
            }

            let body = noise(100, 1);
            assert_eq!(code(&client, object("PUT", "key").source(body.clone())).await, "200");
            for (range, expected) in [("bytes=10-19", &body[10..20]), ("bytes=1-2,5-6", &body[..]), ("rubbish", &body[..])] {
                let (_, read) = client.call_whole(&object("GET", "key").header("range", range)).await.unwrap();
                assert_eq!(read, expected, "{range}");
            }
            for auth in [Auth::Query { expires_s: 60 }, Auth::QueryV2 { expires_s: 60 }] {
                assert_eq!(client.call_whole(&object("GET", "key").auth(auth)).await.unwrap().1, body);
            }
            assert_eq!(code(&client, object("PUT", "key").header("if-none-match", "*").source(body)).await, "PreconditionFailed");
            let onto_itself = object("PUT", "key").header("x-amz-copy-source", "bucket/key");
            assert_eq!(code(&client, onto_itself.header("x-amz-storage-class", "STANDARD")).await, "200");
            assert_eq!(code(&client, object("DELETE", "key").query("acl", "")).await, "NotImplemented");
            assert_eq!(code(&client, object("DELETE", "key").auth(Auth::Anonymous)).await, "AccessDenied");
            assert_eq!(code(&client, object("GET", "key")).await, "200");
        });
    }
}
