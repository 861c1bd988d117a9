//! Requests that S3 accepts and a strict parser would not: values in another case, other encodings, custom parameters, chunks of any size.

use super::*;

/// What came back on a bare connection that the request closes.
async fn raw_bytes(site: &Site, request: Vec<u8>) -> Vec<u8> {
    raw_exchange(site.address, &[Step::Send(request.into())], Duration::from_secs(20), 1 << 20).await.unwrap().0.to_vec()
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

#[test]
fn values_are_understood_in_any_case() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        for mode in ["ENABLED", "enabled", "Enabled"] {
            for auth in [Auth::Header, Auth::Query { expires_s: 60 }] {
                let read = get("key").auth(auth).header("x-amz-checksum-mode", mode);
                assert_eq!(site.served(read).await, ["GetObject key None Some(ChecksumMode(\"ENABLED\"))"]);
            }
        }
        let body = b"hello".to_vec();
        let put = put("key").header("x-amz-storage-class", "standard").header("x-amz-sdk-checksum-algorithm", "crc32");
        let put = put.header("x-amz-checksum-crc32", Checksum::Crc32.of(&body)).header("x-amz-acl", "Private").source(body);
        assert_eq!(site.served(put).await.len(), 1);
        let trailer = Payload::UnsignedTrailer { chunk_bytes: 2, checksum: Checksum::Crc32 };
        let put = super::put("key").header("x-amz-storage-class", "standard").payload(trailer).source(b"hello".to_vec());
        // The body is framed again and keeps its trailer.
        assert_eq!(site.served(put).await, ["PutObject bucket key 1 [None, None] None"]);
        assert_eq!(site.seen.object("key").unwrap(), "hello");
        let list = get("key").header("if-none-match", "\"a\", \"b\"").header("if-modified-since", "yesterday");
        assert_eq!(site.served(list).await.len(), 1);
    });
}

#[test]
fn unsigned_chunks_may_have_any_size() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        let patient = Duration::from_mins(5);
        let put = |payload| put("key").source(Source::Content(Content::new(1, 20 << 20))).payload(payload).timeout(patient);
        assert_eq!(site.served(put(Payload::UnsignedTrailer { chunk_bytes: 20 << 20, checksum: Checksum::Crc32 })).await.len(), 1);
        assert!(site.seen.object("key").unwrap() == Content::new(1, 20 << 20).bytes());
        // Signed ones are held until they are verified.
        assert_eq!(site.refusal(put(Payload::SignedChunks { chunk_bytes: 17 << 20 })).await, "400 InvalidRequest");
    });
}

#[test]
fn links_may_have_parameters_of_one_s_own() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        for auth in [Auth::Header, Auth::Query { expires_s: 60 }, Auth::QueryV2 { expires_s: 60 }] {
            assert_eq!(
                site.served(get("key").auth(auth.clone()).query("x-user", "jo").query("download", "")).await,
                ["GetObject key None None"]
            );
            assert_eq!(site.refusal(get("key").auth(auth.clone()).query("torrent", "")).await, "501 NotImplemented");
            let put = put("key").auth(auth).payload(Payload::Unsigned).query("x-user", "jo").source(b"x".to_vec());
            assert_eq!(site.served(put).await.len(), 1);
        }
        let link = || put("key").auth(Auth::Query { expires_s: 60 }).payload(Payload::Unsigned).source(b"hello".to_vec());
        // Of an empty body, as an SDK puts it there that knows no other yet.
        let early = link().query("x-amz-checksum-crc32", "AAAAAA==").query("x-amz-sdk-checksum-algorithm", "CRC32");
        assert_eq!(site.served(early).await.len(), 1);
        assert_eq!(site.refusal(link().query("x-amz-storage-class", "COLD")).await, "400 InvalidStorageClass");
        let unsigned = Tamper { unsigned_query: "&x-user=jo".into(), ..Tamper::default() };
        assert_eq!(site.refusal(link().tamper(unsigned)).await, "403 SignatureDoesNotMatch");
        // Repeated ones are signed in the order of their values.
        let url = site.client.presigned_url(&get("key").auth(Auth::Query { expires_s: 60 }).query("tag", "a").query("tag", "b"));
        let target = url[url.find("/bucket").unwrap()..].replace("tag=a&tag=b", "tag=b&tag=a");
        assert!(target.contains("tag=b&tag=a"));
        let head = format!("GET {target} HTTP/1.1\r\nconnection: close\r\nhost: {}\r\n\r\n", site.address);
        assert!(raw_bytes(&site, head.into()).await.starts_with(b"HTTP/1.1 200 "));
        assert_eq!(site.seen.take().len(), 1);
        // The hash of a body need not be signed, but must be right.
        let hash = |hash: &str| Tamper { unsigned_headers: vec![("x-amz-content-sha256".into(), hash.into())], ..Tamper::default() };
        assert_eq!(site.served(link().tamper(hash("UNSIGNED-PAYLOAD"))).await.len(), 1);
        let of_nothing = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(site.refusal(link().tamper(hash(of_nothing))).await, "400 XAmzContentSHA256Mismatch");
    });
}

#[test]
fn texts_of_headers_come_back_as_they_came() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        for name in ["é".as_bytes(), b"\xe9", "日本".as_bytes(), b"plain"] {
            // Signed as text, sent in whatever encoding the HTTP library has.
            let text = std::str::from_utf8(name).unwrap_or("é");
            let disposition = |name: &[u8]| [b"attachment; filename=\"", name, b".pdf\""].concat();
            let signed = put("texts").payload(Payload::Unsigned).auth(Auth::Query { expires_s: 60 });
            let signed = signed.header("content-disposition", format!("attachment; filename=\"{text}.pdf\""));
            let signed = signed.header("content-encoding", "deflate, gzip").header("expires", "0").header("x-amz-meta-name", text);
            let url = site.client.presigned_url(&signed);
            let head = format!("PUT {} HTTP/1.1\r\nconnection: close\r\nhost: {}\r\n", &url[url.find("/bucket").unwrap()..], site.address);
            let mut request = [head.as_bytes(), b"content-disposition: ", &disposition(name), b"\r\nx-amz-meta-name: ", name].concat();
            request.extend_from_slice(b"\r\ncontent-encoding: deflate, gzip\r\nexpires: 0\r\ncache-control: ");
            request.extend_from_slice(&[name, b"\r\ncontent-length: 1\r\n\r\nx"].concat());
            let answer = raw_bytes(&site, request).await;
            assert!(answer.starts_with(b"HTTP/1.1 200 "), "{}", String::from_utf8_lossy(&answer));

            let read = site.client.presigned_url(&get("texts").auth(Auth::Query { expires_s: 60 }));
            let head =
                format!("GET {} HTTP/1.1\r\nconnection: close\r\nhost: {}\r\n\r\n", &read[read.find("/bucket").unwrap()..], site.address);
            let answer = raw_bytes(&site, head.into()).await;
            let shown = String::from_utf8_lossy(&answer);
            assert!(contains(&answer, &[b"Content-Disposition: ", &disposition(name)[..], b"\r\n"].concat()), "{shown}");
            assert!(contains(&answer, &[b"Cache-Control: ", name, b"\r\n"].concat()), "{shown}");
            assert!(contains(&answer, b"Content-Encoding: deflate, gzip\r\n"), "{shown}");
            // As S3 shows metadata that is no ASCII.
            let metadata = if text == "é" {
                "=?UTF-8?B?w6k=?="
            } else if text == "plain" {
                "plain"
            } else {
                "=?UTF-8?B?5pel5pys?="
            };
            assert!(contains(&answer, format!("x-amz-meta-name: {metadata}\r\n").as_bytes()), "{shown}");
        }
    });
}

#[test]
fn metadata_is_limited_by_its_bytes_and_not_by_its_number() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        let with = |count: usize| {
            (0..count).fold(put("key").source(b"x".to_vec()), |put, index| put.header(&format!("x-amz-meta-{index:03}"), "v"))
        };
        assert_eq!(site.served(with(95)).await.len(), 1);
        assert_eq!(site.served(with(500)).await.len(), 1);
        assert_eq!(site.refusal(with(600)).await, "400 MetadataTooLarge");
    });
}

#[test]
fn bodies_that_no_operation_takes_are_read_and_dropped() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        for payload in [Payload::Signed, Payload::Unsigned] {
            let delete = Request::object("DELETE", "bucket", "key").source(vec![1; 20_000]).payload(payload);
            assert_eq!(site.served(delete).await, ["DeleteObject key"]);
        }
        let copy = put("key").header("x-amz-copy-source", "/a/b").source(b"x".to_vec());
        assert_eq!(site.refusal(copy).await, "400 InvalidRequest");
    });
}

#[test]
fn a_malformed_document_stops_nobody() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        for piece in ["<", "<a", "&", "<!--"] {
            let body = piece.repeat((2 << 20) / piece.len()).into_bytes();
            let refused = site.refusal(Request::bucket("POST", "bucket").query("delete", "").source(body)).await;
            assert_eq!(refused, "400 MalformedXML", "{piece}");
        }
    });
}
