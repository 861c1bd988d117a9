//! The client against a scripted store on loopback.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, Method};
use runtime::fetch::{Pool, SendError, TrustAnchors, Url};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::TcpListener;
use runtime::process::block_on;
use runtime::task::{Task, spawn};
use runtime::tls::{Acceptor, Certificate, Pem};

use crate::{Body, Bucket, Client, Credentials, Endpoint, Error};

async fn listen(scheme: &str) -> (TcpListener, Endpoint) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let credentials = Credentials::parse("access_key=a\nsecret_key=s").unwrap();
    let url = format!("{scheme}://{}", listener.local_addr().unwrap());
    (listener, Endpoint { url, region: "first".into(), credentials, trusted: None })
}

/// Takes one connection only, and answers each head that arrives. Returns all that it received until the client left.
async fn store(answers: &[(u16, &str)]) -> (Bucket, Task<String>) {
    let (listener, endpoint) = listen("http").await;
    let answer = |(status, body): &(u16, &str)| format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let mut answers = answers.iter().map(answer).collect::<Vec<_>>().into_iter();
    let server = spawn(async move {
        let (mut stream, mut received) = (listener.accept().await.unwrap().0, String::new());
        drop(listener);
        while let Ok(byte) = stream.read_u8().await {
            received.push(char::from(byte));
            if received.ends_with("\r\n\r\n") {
                stream.write_all(answers.next().unwrap_or_default().as_bytes()).await.unwrap();
            }
        }
        received
    });
    (Client::new(&endpoint).unwrap().bucket("b"), server)
}

fn page(entries: &[(&str, &str, u32)], next: Option<&str>) -> String {
    let mut page = format!("<ListVersionsResult><EncodingType>url</EncodingType><IsTruncated>{}</IsTruncated>", next.is_some());
    for (kind, key, year) in entries {
        page += &format!("<{kind}><Key>{key}</Key><IsLatest>false</IsLatest><Size>1</Size>");
        page += &format!("<LastModified>{year}-01-01T00:00:00Z</LastModified></{kind}>");
    }
    format!("{page}<NextKeyMarker>{}</NextKeyMarker></ListVersionsResult>", next.unwrap_or(""))
}

async fn list(bucket: Bucket) -> Result<Vec<String>, Error> {
    let (mut listing, mut all) = (bucket.versions(""), Vec::new());
    while let Some(entry) = listing.next().await? {
        all.push(if entry.is_marker { format!("({})", entry.key) } else { entry.key });
    }
    Ok(all)
}

#[test]
fn a_listing_decodes_keys_merges_markers_and_follows_pages_and_the_region_on_one_connection() {
    block_on(async {
        let entries = [("Version", "a+b", 2003), ("Version", "a+b", 2001), ("Version", "a%2B", 2001), ("DeleteMarker", "a+b", 2002)];
        let (first, last) = (page(&entries, Some("a%2B")), page(&[("Version", "%C3%A9", 2001)], None));
        let (bucket, received) = store(&[(400, "<Error><Region>second</Region></Error>"), (200, &first), (503, ""), (200, &last)]).await;
        assert_eq!(list(bucket).await.unwrap(), ["a b", "(a b)", "a b", "a+", "é"]);
        let received = received.await;
        assert_eq!([received.matches("/second/s3/").count(), received.matches("key-marker=a%2B&").count()], [3, 2]);
    });
}

#[test]
fn a_listing_that_goes_back_stands_still_or_names_no_next_page_is_an_error() {
    block_on(async {
        let first = page(&[("Version", "b", 2001)], Some("b"));
        for second in [page(&[("Version", "a", 2001)], None), first.clone(), page(&[], Some("")), "<ListVersionsResult/>".into()] {
            let (bucket, _server) = store(&[(200, &first), (200, &second)]).await;
            assert!(matches!(list(bucket).await, Err(Error::Malformed(_))), "{second}");
        }
    });
}

#[test]
fn an_empty_answer_about_tags_means_none() {
    block_on(async {
        let (bucket, _received) = store(&[(200, "")]).await;
        assert!(bucket.get_tags("k", None).await.unwrap().is_empty());
    });
}

#[test]
fn a_page_begins_after_the_last_key_whether_or_not_the_store_encodes_its_marker() {
    block_on(async {
        for (key, marker, asked) in [
            ("a%253A%2B", "a%253A%2B", "a%253A%2B"),
            ("a%253A%2B", "a%3A+", "a%253A%2B"),
            ("a%25FF", "a%FF", "a%25FF"),
            ("a+b", "a+b%5Bcache%5D", "a%20b%5Bcache%5D"),
            ("a", "b%3A", "b%253A"),
        ] {
            let (first, last) =
                (page(&[("Version", key, 2001)], Some(marker)), page(&[("Version", key, 2001), ("Version", "c", 2001)], None));
            let (bucket, received) = store(&[(200, &first), (200, &last)]).await;
            assert_eq!(list(bucket).await.unwrap().len(), 2, "the repeated entry is dropped");
            assert!(received.await.contains(&format!("key-marker={asked}&")), "{marker}");
        }
    });
}

#[test]
fn buckets_are_listed_in_pages_unless_the_store_refuses_that() {
    block_on(async {
        let page = |name: &str, token: &str| {
            let content = format!("<Buckets><Bucket><Name>{name}</Name></Bucket></Buckets><ContinuationToken>{token}</ContinuationToken>");
            format!("<ListAllMyBucketsResult>{content}</ListAllMyBucketsResult>")
        };
        let (bucket, received) = store(&[(200, &page("a", "t")), (200, &page("b", "")), (501, ""), (200, &page("c", ""))]).await;
        assert_eq!(bucket.client().list_buckets().await.unwrap(), ["a", "b"]);
        assert_eq!(bucket.client().list_buckets().await.unwrap(), ["c"]);
        drop(bucket);
        assert_eq!(received.await.matches("max-buckets=1000 ").count(), 3);
    });
}

#[test]
fn status_200_alone_is_no_success_and_a_redirect_is_an_error() {
    block_on(async {
        let (bucket, _server) = store(&[(200, "  <Error><Code>InternalError</Code></Error>"), (200, "  "), (200, ""), (307, "")]).await;
        assert!(bucket.complete_upload("k", "u", &[], HeaderMap::new()).await.unwrap_err().is_transient());
        assert!(matches!(bucket.complete_upload("k", "u", &[], HeaderMap::new()).await, Err(Error::Malformed(_))));
        assert!(matches!(bucket.put_object("k", HeaderMap::new(), Body::empty()).await, Err(Error::Malformed(_))));
        assert_eq!(bucket.is_versioned().await.unwrap_err().status(), Some(307));
    });
}

#[test]
fn a_body_whose_source_fails_after_the_last_byte_or_has_another_length_never_arrives_whole() {
    block_on(async {
        for (length, last) in
            [(4, Err(io::Error::other("outdated"))), (4, Ok(Bytes::from("#"))), (3, Ok(Bytes::new())), (5, Ok(Bytes::new()))]
        {
            let (bucket, received) = store(&[]).await;
            let slowly = |chunk| async move {
                runtime::time::sleep(Duration::from_millis(20)).await;
                chunk
            };
            let chunks = futures::StreamExt::then(stream::iter([Ok(Bytes::from("##")), Ok(Bytes::from("##")), last]), slowly);
            assert!(matches!(bucket.put_object("k", HeaderMap::new(), Body::stream(length, chunks)).await, Err(Error::Source(_))));
            assert!((received.await.matches('#').count() as u64) < length);
        }
    });
}

#[test]
fn a_refusal_that_comes_before_the_body_keeps_its_reason() {
    block_on(async {
        let (bucket, received) = store(&[(400, "<Error><Code>EntityTooLarge</Code><Message>a\u{1b}b</Message></Error>")]).await;
        let error = bucket.put_object("a//../+ %", HeaderMap::new(), Body::stream(1 << 40, stream::pending())).await.unwrap_err();
        assert_eq!(error.to_string(), "the store answered 400 EntityTooLarge: ab");
        let received = received.await;
        assert!(received.starts_with("PUT /b/a//../%2B%20%25 ") && received.contains("100-continue"), "{received}");
    });
}

#[test]
fn a_store_that_takes_or_says_nothing_times_out() {
    block_on(async {
        let (_listener, endpoint) = listen("http").await;
        let pool = Pool::new(Url::parse(&endpoint.url).unwrap(), TrustAnchors::System, Duration::from_millis(50));
        for length in [0, 64 << 20] {
            let sent = pool.send(http::Request::put("/").body(()).unwrap(), Bytes::from(vec![0; length]).into()).await;
            assert!(matches!(sent, Err(SendError::Server(error)) if error.kind() == io::ErrorKind::TimedOut));
        }
    });
}

#[test]
fn only_a_pinned_certificate_may_be_for_another_name() {
    block_on(async {
        let (listener, endpoint) = listen("https").await;
        let [own, other] = ["a.test", "127.0.0.1"].map(|name| Pem::self_signed(&[name.to_owned()], 0..4_000_000_000_000).unwrap());
        let acceptor = Acceptor::new(Certificate::parse(&own).unwrap());
        let _server = spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok((mut stream, _)) = acceptor.accept(Box::new(stream)).await else { continue };
                let _ = (stream.read_u8().await, stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await, stream.flush().await);
                let _ = stream.read_to_end(&mut Vec::new()).await;
            }
        });
        let [own, other] = [own, other].map(|pem| Endpoint { trusted: Some(pem.chain), ..endpoint.clone() });
        for (client, is_trusted) in [(Client::new(&own), false), (Client::pinned(&other), false), (Client::pinned(&own), true)] {
            assert_eq!(client.unwrap().bucket("b").head_object("k", None).await.is_ok(), is_trusted);
        }
    });
}

/// Answers one PUT with `answer` after `delay`, and closes its connection. It answers each HEAD at once if it `is_alive`.
async fn slow_store(answer: String, delay: Duration, is_alive: bool) -> (Client, Task<()>) {
    let (listener, endpoint) = listen("http").await;
    let server = spawn(async move {
        let mut connections = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let answer = answer.clone();
            connections.push(spawn(async move {
                let mut head = String::new();
                while let Ok(byte) = stream.read_u8().await {
                    head.push(char::from(byte));
                    if !head.ends_with("\r\n\r\n") {
                        continue;
                    }
                    if std::mem::take(&mut head).starts_with("PUT") {
                        runtime::time::sleep(delay).await;
                        return stream.write_all(answer.as_bytes()).await.unwrap();
                    } else if is_alive {
                        let _ = stream.write_all(b"HTTP/1.1 503 X\r\ncontent-length: 0\r\n\r\n").await;
                    }
                }
            }));
        }
    });
    (Client::new(&endpoint).unwrap(), server)
}

fn chunked(body: &str, is_complete: bool) -> String {
    let end = if is_complete { "0\r\n\r\n" } else { "" };
    format!("HTTP/1.1 200 X\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n{end}", body.len())
}

async fn copy(client: &Client) -> Result<(), Error> {
    client.copy(client.bucket("b").request(Method::PUT, "k"), "CopyObjectResult").await.map(drop)
}

#[test]
fn a_copy_that_fails_or_is_cut_after_its_200_is_no_success() {
    block_on(async {
        let late = "<?xml version=\"1.0\"?>  <Error><Code>InternalError</Code>";
        for (body, is_complete, expected) in [
            ("  <CopyObjectResult/>", true, Ok(())),
            ("  <CopyObjectResult/>", false, Err(None)),
            ("  ", false, Err(None)),
            ("  ", true, Err(None)),
            (late, false, Err(Some("InternalError"))),
            (late, true, Err(Some("InternalError"))),
            ("<Error><Code>QuotaExceeded</Code></Error>", true, Err(Some("QuotaExceeded"))),
        ] {
            let (client, _server) = slow_store(chunked(body, is_complete), Duration::ZERO, true).await;
            assert_eq!(copy(&client).await.as_ref().copied().map_err(Error::code), expected, "{body} {is_complete}");
        }
    });
}

#[test]
fn a_patient_client_waits_for_a_silent_write_only_while_the_store_answers_other_requests() {
    block_on(async {
        let stall_max = Duration::from_secs(1);
        let outcomes = [(true, true), (true, false), (false, true)].map(|(is_patient, is_alive)| async move {
            let (client, _server) = slow_store(chunked("<CopyObjectResult/>", true), 4 * stall_max, is_alive).await;
            let client = client.with_stall_max(stall_max);
            copy(&if is_patient { client.patient() } else { client }).await
        });
        let outcomes = futures::future::join_all(outcomes).await;
        assert!(matches!(outcomes[..], [Ok(()), Err(Error::Unreachable(_)), Err(Error::Unreachable(_))]), "{outcomes:?}");
    });
}

mod slow {
    use super::*;

    #[test]
    fn a_completion_may_be_silent_for_longer_than_other_requests() {
        block_on(async {
            let (listener, endpoint) = listen("http").await;
            let _server = spawn(async move {
                let (mut stream, body) = (listener.accept().await.unwrap().0, "<CompleteMultipartUploadResult/>");
                runtime::time::sleep(Duration::from_secs(32)).await;
                stream.write_all(format!("HTTP/1.1 200 X\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).await.unwrap();
                while stream.read_u8().await.is_ok() {}
            });
            let completed = Client::new(&endpoint).unwrap().bucket("b").complete_upload("k", "u", &[], HeaderMap::new()).await;
            assert_eq!(completed.unwrap().etag, None);
        });
    }
}
