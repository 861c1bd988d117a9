//! What clients take for granted because S3 does it, against a whole cluster in this process.

use crate::cluster::{BLOB_BYTES, Cluster, noise, request, sent, served, with_headers};
use jepsen_like::s3::{Auth, Client, Element, Payload, Request, Step, raw_exchange};
use runtime::process::block_on;
use runtime::time::{now, sleep};
use s3s::dto::*;
use s3s::{S3, S3Result};
use std::time::Duration;

fn code<T>(result: S3Result<T>) -> String {
    match result {
        Ok(_) => "no error".into(),
        Err(error) => error.code().as_str().to_string(),
    }
}

impl Cluster {
    /// As it comes over the wire: s3s has read the header in its own way.
    async fn copy(&self, source: &str, key: &str) -> S3Result<CopyObjectOutput> {
        let input = CopyObjectInput::builder().bucket("bucket".into()).key(key.into()).copy_source(CopySource::parse(source).unwrap());
        let request = with_headers(input.build().unwrap(), &[("x-amz-copy-source", source)]);
        Ok(self.operations.copy_object(request).await?.output)
    }

    async fn head(&self, key: &str) -> HeadObjectOutput {
        let checksum_mode = Some(ChecksumMode::from_static(ChecksumMode::ENABLED));
        let input = HeadObjectInput { bucket: "bucket".into(), key: key.into(), checksum_mode, ..Default::default() };
        self.operations.head_object(request(input)).await.unwrap().output
    }

    async fn begin_upload(&self, key: &str) -> String {
        let input = CreateMultipartUploadInput { bucket: "bucket".into(), key: key.into(), ..Default::default() };
        self.operations.create_multipart_upload(request(input)).await.unwrap().output.upload_id.unwrap()
    }

    async fn upload_part(&self, key: &str, upload: &str, number: i32, body: &[u8], headers: &[(&str, &str)]) -> UploadPartOutput {
        let input = UploadPartInput {
            bucket: "bucket".into(),
            key: key.into(),
            upload_id: upload.into(),
            part_number: number,
            content_length: Some(body.len() as i64),
            body: Some(sent(body)),
            ..Default::default()
        };
        self.operations.upload_part(with_headers(input, headers)).await.unwrap().output
    }

    async fn complete(&self, key: &str, upload: &str, parts: Vec<CompletedPart>) -> CompleteMultipartUploadOutput {
        let input = CompleteMultipartUploadInput {
            bucket: "bucket".into(),
            key: key.into(),
            upload_id: upload.into(),
            multipart_upload: Some(CompletedMultipartUpload { parts: Some(parts) }),
            ..Default::default()
        };
        self.operations.complete_multipart_upload(request(input)).await.unwrap().output
    }

    async fn suspend_versioning(&self) {
        let status = Some(BucketVersioningStatus::from_static(BucketVersioningStatus::SUSPENDED));
        let configuration = VersioningConfiguration { status, ..Default::default() };
        let set = PutBucketVersioningInput::builder().bucket("bucket".into()).versioning_configuration(configuration).build().unwrap();
        self.operations.put_bucket_versioning(request(set)).await.unwrap();
    }
}

fn crc64(body: &[u8]) -> Option<String> {
    use base64::Engine;
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, body);
    Some(base64::engine::general_purpose::STANDARD.encode(crc.to_be_bytes()))
}

#[test]
fn the_plus_of_a_copy_source_is_a_space() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        cluster.put("bucket", "my file", b"with a space").await.unwrap();
        cluster.put("bucket", "my+file", b"with a plus").await.unwrap();
        for (source, body) in [
            ("/bucket/my+file", "with a space"),
            ("bucket/my+file", "with a space"),
            ("bucket/my%20file", "with a space"),
            ("bucket/my file", "with a space"),
            ("/bucket/my%2Bfile", "with a plus"),
            ("bucket%2Fmy%2Bfile?versionId=null", "with a plus"),
        ] {
            cluster.copy(source, "copy").await.unwrap();
            assert_eq!(cluster.get("bucket", "copy").await.unwrap(), body.as_bytes(), "{source}");
        }
        let upload = cluster.begin_upload("parts").await;
        let input = UploadPartCopyInput::builder().bucket("bucket".into()).key("parts".into()).upload_id(upload.clone()).part_number(1);
        let input = input.copy_source(CopySource::parse("bucket/my+file").unwrap()).build().unwrap();
        let request = with_headers(input, &[("x-amz-copy-source", "bucket/my+file")]);
        let e_tag = cluster.operations.upload_part_copy(request).await.unwrap().output.copy_part_result.unwrap().e_tag;
        cluster.complete("parts", &upload, vec![CompletedPart { e_tag, part_number: Some(1), ..Default::default() }]).await;
        assert_eq!(cluster.get("bucket", "parts").await.unwrap(), b"with a space");
    });
}

#[test]
fn a_conditional_write_that_is_repeated_is_not_refused_for_what_it_made() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let lock = |call: &'static str| {
            let headers = [("if-none-match", "*"), ("amz-sdk-invocation-id", call)];
            async move |cluster: &Cluster| cluster.put_with("bucket", "lock", b"locked", &headers).await
        };
        let first = lock("one")(&cluster).await.unwrap();
        // The answer was lost on its way: the SDK sends it again.
        assert_eq!(lock("one")(&cluster).await.unwrap().e_tag, first.e_tag);
        assert_eq!(code(lock("two")(&cluster).await), "PreconditionFailed", "another client, with the same bytes");
        // Hung up on at any moment, it comes to its end, and is known.
        for round in 0..30 {
            let (key, call) = (format!("lock-{round}"), format!("call-{round}"));
            let headers = [("if-none-match", "*"), ("amz-sdk-invocation-id", call.as_str())];
            let patience = Duration::from_micros(200 * round);
            let _ = runtime::time::timeout(patience, cluster.put_with("bucket", &key, b"locked", &headers)).await;
            cluster.put_with("bucket", &key, b"locked", &headers).await.unwrap();
        }
        let unlock = |call: &'static str| {
            let input = DeleteObjectInput { bucket: "bucket".into(), key: "lock".into(), ..Default::default() };
            cluster.operations.delete_object(with_headers(input, &[("if-match", "*"), ("amz-sdk-invocation-id", call)]))
        };
        unlock("three").await.unwrap();
        unlock("three").await.unwrap();
        assert_eq!(code(unlock("four").await), "NoSuchKey");
    });
}

#[test]
fn objects_that_came_without_a_checksum_have_one() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        for (key, body) in [("small", noise(10, 1)), ("large", noise(BLOB_BYTES + 1, 2))] {
            let put = cluster.put("bucket", key, &body).await.unwrap();
            let head = cluster.head(key).await;
            assert_eq!((&put.checksum_crc64nvme, &head.checksum_crc64nvme), (&crc64(&body), &crc64(&body)));
            assert_eq!(head.checksum_type.unwrap().as_str(), "FULL_OBJECT");
            let copied = cluster.copy(&format!("bucket/{key}"), "copy").await.unwrap().copy_object_result.unwrap();
            assert_eq!(copied.checksum_crc64nvme, crc64(&body));
        }
        // Parts with a checksum of their own, and without.
        let upload = cluster.begin_upload("parts").await;
        let bodies = [noise(5 << 20, 3), b"123456789".to_vec()];
        let first = cluster.upload_part("parts", &upload, 1, &bodies[0], &[]).await;
        let second = cluster.upload_part("parts", &upload, 2, &bodies[1], &[("x-amz-checksum-crc32", "y/Q5Jg==")]).await;
        assert_eq!((first.checksum_crc64nvme, first.checksum_crc32), (None, None));
        assert_eq!((second.checksum_crc64nvme, second.checksum_crc32.as_deref()), (None, Some("y/Q5Jg==")));
        let list = ListPartsInput { bucket: "bucket".into(), key: "parts".into(), upload_id: upload.clone(), ..Default::default() };
        let listed = cluster.operations.list_parts(request(list)).await.unwrap().output;
        assert!(listed.parts.unwrap().iter().all(|part| part.checksum_crc32.is_none() && part.checksum_crc64nvme.is_none()));
        let named = [
            CompletedPart { e_tag: first.e_tag, part_number: Some(1), ..Default::default() },
            // Clients send back the checksums that they received.
            CompletedPart { e_tag: second.e_tag, part_number: Some(2), checksum_crc32: second.checksum_crc32, ..Default::default() },
        ];
        let completed = cluster.complete("parts", &upload, named.to_vec()).await;
        assert_eq!(completed.checksum_crc64nvme, crc64(&bodies.concat()));
        let head = cluster.head("parts").await;
        assert_eq!((head.checksum_crc64nvme, head.checksum_type.unwrap().as_str()), (crc64(&bodies.concat()), "FULL_OBJECT"));
    });
}

#[test]
fn while_versioning_is_suspended_only_a_copy_is_told_its_version_id() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        cluster.suspend_versioning().await;
        assert_eq!(cluster.put("bucket", "key", b"x").await.unwrap().version_id, None);
        assert_eq!(cluster.copy("bucket/key", "copy").await.unwrap().version_id.as_deref(), Some("null"));
        let upload = cluster.begin_upload("parts").await;
        let e_tag = cluster.upload_part("parts", &upload, 1, b"x", &[]).await.e_tag;
        let completed = cluster.complete("parts", &upload, vec![CompletedPart { e_tag, part_number: Some(1), ..Default::default() }]).await;
        assert_eq!(completed.version_id, None);
        assert_eq!(cluster.head("key").await.version_id.as_deref(), Some("null"), "reads tell it");
    });
}

#[test]
fn times_are_whole_seconds_and_the_same_everywhere() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        cluster.put("bucket", "key", b"x").await.unwrap();
        let copied = cluster.copy("bucket/key", "copy").await.unwrap().copy_object_result.unwrap().last_modified.unwrap();
        let listed = cluster.list(ListObjectsV2Input { bucket: "bucket".into(), ..Default::default() }).await.unwrap();
        for object in listed.contents.unwrap() {
            let listed = object.last_modified.unwrap();
            assert_eq!(time::OffsetDateTime::from(listed.clone()).nanosecond(), 0);
            assert_eq!(cluster.head(object.key.as_deref().unwrap()).await.last_modified, Some(listed.clone()));
            if object.key.as_deref() == Some("copy") {
                assert_eq!(listed, copied);
            }
        }
    });
}

#[test]
fn a_bucket_with_nothing_but_unfinished_uploads_is_deleted_with_them() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let first = cluster.begin_upload("key").await;
        let second = cluster.begin_upload("key").await;
        assert!(first.starts_with(|letter: char| letter.is_ascii_lowercase()), "{first}: some clients take digits for a number");
        let list = ListMultipartUploadsInput { bucket: "bucket".into(), ..Default::default() };
        let listed = cluster.operations.list_multipart_uploads(request(list)).await.unwrap().output.uploads.unwrap();
        assert_eq!(listed.into_iter().filter_map(|upload| upload.upload_id).collect::<Vec<_>>(), [first, second.clone()]);
        for number in 0..20 {
            cluster.begin_upload(&format!("in any partition {number}")).await;
        }
        cluster.upload_part("key", &second, 1, &noise(BLOB_BYTES, 1), &[]).await;
        cluster.put("bucket", "object", b"x").await.unwrap();
        assert_eq!(code(cluster.delete_bucket("bucket").await), "BucketNotEmpty");
        cluster.upload_part("key", &second, 2, b"the uploads are still there", &[]).await;
        let delete = DeleteObjectInput { bucket: "bucket".into(), key: "object".into(), ..Default::default() };
        cluster.operations.delete_object(request(delete)).await.unwrap();
        // The groups agree on what their programs know in the first seconds.
        let end = now() + Duration::from_secs(30);
        while let Err(error) = cluster.delete_bucket("bucket").await {
            assert!(now() < end, "{error}");
            sleep(Duration::from_millis(100)).await;
        }
        cluster.create_bucket("bucket").await.unwrap();
        let list = ListMultipartUploadsInput { bucket: "bucket".into(), ..Default::default() };
        assert!(cluster.operations.list_multipart_uploads(request(list)).await.unwrap().output.uploads.unwrap().is_empty());
    });
}

/// The document of a reply, whatever its status, and its text.
async fn document(client: &Client, request: Request) -> (Element, String) {
    let body = client.send(&request).await.unwrap().bytes(1 << 20).await.unwrap();
    (Element::parse(&body).unwrap(), String::from_utf8(body.to_vec()).unwrap())
}

/// The elements of a refusal that are named.
async fn told(client: &Client, request: Request, names: &str) -> String {
    let (document, text) = document(client, request).await;
    assert_eq!(document.name, "Error", "{text}");
    names.split(' ').map(|name| document.text_of(name)).collect::<Vec<_>>().join(" ")
}

fn object(method: &str, key: &str) -> Request {
    Request::object(method, "bucket", key)
}

#[test]
fn refusals_have_the_elements_that_clients_read() {
    block_on(async {
        let (client, _server) = served().await;
        let etag = client.put("bucket", "key", b"12345678".to_vec()).await.unwrap().etag;
        let put = || object("PUT", "key").source(b"x".to_vec());
        let copy = || object("PUT", "copy").header("x-amz-copy-source", "/bucket/key");
        let other = "\"00000000000000000000000000000000\"";
        let md5 = "1B2M2Y8AsgTpgAmY7PhCfg==";
        for (request, names, expected) in [
            (put().header("if-none-match", "*"), "Code Condition", "PreconditionFailed If-None-Match"),
            (put().header("if-match", other), "Code Condition", "PreconditionFailed If-Match"),
            (object("GET", "key").header("if-match", other), "Condition", "If-Match"),
            (object("DELETE", "key").header("if-match", other), "Condition", "If-Match"),
            (copy().header("x-amz-copy-source-if-none-match", &*etag), "Condition", "x-amz-copy-source-If-None-Match"),
            (object("GET", "key").header("range", "bytes=9-20"), "ActualObjectSize RangeRequested", "8 bytes=9-20"),
            (object("GET", "none"), "Code Key", "NoSuchKey none"),
            (Request::object("GET", "nobody", "key"), "Code BucketName", "NoSuchBucket nobody"),
            (object("GET", "key").query("versionId", "x"), "ArgumentName ArgumentValue", "versionId x"),
            (Request::bucket("GET", "bucket").query("max-keys", "-1"), "ArgumentName ArgumentValue", "max-keys -1"),
            (put().header("content-md5", md5), "ExpectedDigest CalculatedDigest", "1B2M2Y8AsgTpgAmY7PhCfg== ndTkYSaMgDT1yFZOFVxnpg=="),
            (object("POST", "key"), "Code Method ResourceType", "MethodNotAllowed POST OBJECT"),
        ] {
            let shown = format!("{request:?}");
            assert_eq!(told(&client, request, names).await, expected, "{shown}");
        }

        let upload = client.create_upload("bucket", "parts").await.unwrap();
        let mut parts = Vec::new();
        for number in [1, 2] {
            parts.push((number, client.upload_part("bucket", "parts", &upload, number, b"small".to_vec()).await.unwrap()));
        }
        let complete = |parts: &[(u16, String)]| {
            let part = |(number, etag): &(u16, String)| format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
            let parts: String = parts.iter().map(part).collect();
            let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
            object("POST", "parts").query("uploadId", &*upload).source(document.into_bytes())
        };
        let names = "Code PartNumber ETag ProposedSize MinSizeAllowed";
        let plain = parts[0].1.trim_matches('"').to_owned();
        assert_eq!(told(&client, complete(&parts), names).await, format!("EntityTooSmall 1 {plain} 5 5242880"));
        let wrong = told(&client, complete(&[(7, "abc".into())]), "Code UploadId PartNumber ETag").await;
        assert_eq!(wrong, format!("InvalidPart {upload} 7 abc"));
    });
}

#[test]
fn replies_have_the_elements_and_headers_that_clients_read() {
    block_on(async {
        let (client, _server) = served().await;
        client.put("bucket", "key", noise(100, 1)).await.unwrap();
        let namespace = " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"";
        let in_seconds = |time: &str| time.len() == 24 && time.ends_with(".000Z");

        let (copied, text) = document(&client, object("PUT", "copy").header("x-amz-copy-source", "/bucket/key")).await;
        assert!(text.contains(&format!("<CopyObjectResult{namespace}>")) && in_seconds(copied.text_of("LastModified")), "{text}");
        let upload = client.create_upload("bucket", "parts").await.unwrap();
        let list = || object("GET", "parts").query("uploadId", &*upload);
        let (_, text) = document(&client, list()).await;
        assert!(text.contains("<NextPartNumberMarker>0</NextPartNumberMarker>"), "{text}");
        let part = object("PUT", "parts").query("partNumber", "3").query("uploadId", &*upload);
        let (copied, text) = document(&client, part.header("x-amz-copy-source", "/bucket/key")).await;
        assert!(text.contains(&format!("<CopyPartResult{namespace}>")) && in_seconds(copied.text_of("LastModified")), "{text}");
        assert_eq!(document(&client, list()).await.0.text_of("NextPartNumberMarker"), "3");
        let uploads = || Request::bucket("GET", "bucket").query("uploads", "");
        let (listed, _) = document(&client, uploads()).await;
        assert_eq!((listed.text_of("NextKeyMarker"), listed.text_of("NextUploadIdMarker")), ("parts", &*upload));
        let (_, text) = document(&client, uploads().query("prefix", "none")).await;
        assert!(text.contains("<NextKeyMarker></NextKeyMarker>") || text.contains("<NextKeyMarker/>"), "{text}");

        // Also where a client asks for the whole object by its range.
        for (range, has_checksum) in [("bytes=0-", true), ("bytes=0-98", false)] {
            let get = object("GET", "key").header("x-amz-checksum-mode", "ENABLED").header("range", range);
            let (headers, _) = client.call_whole(&get).await.unwrap();
            assert_eq!(headers.contains_key("x-amz-checksum-crc64nvme"), has_checksum, "{range}");
        }

        // A null version is not named by a copy of it.
        let enable = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_vec();
        client.call(&Request::bucket("PUT", "bucket").query("versioning", "").source(enable)).await.unwrap();
        let copy = async |key: &str, from: &str| {
            let copy = object("PUT", key).header("x-amz-copy-source", format!("/bucket/{from}"));
            client.call_whole(&copy).await.unwrap().0
        };
        let first = copy("first", "key").await;
        assert!(first.contains_key("x-amz-version-id") && !first.contains_key("x-amz-copy-source-version-id"), "{first:?}");
        assert_eq!(copy("second", "first").await["x-amz-copy-source-version-id"], first["x-amz-version-id"]);

        let rules = "<LifecycleConfiguration><Rule><ID>a</ID><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>\
                     </LifecycleConfiguration>";
        for minimum in ["varies_by_storage_class", "all_storage_classes_128K"] {
            let set = Request::bucket("PUT", "bucket").query("lifecycle", "").source(rules.as_bytes().to_vec());
            client.call(&set.header("x-amz-transition-default-minimum-object-size", minimum)).await.unwrap();
            let (headers, _) = client.call_whole(&Request::bucket("GET", "bucket").query("lifecycle", "")).await.unwrap();
            assert_eq!(headers["x-amz-transition-default-minimum-object-size"], minimum);
        }
    });
}

/// It reads raw bytes, since HTTP libraries hide the case of names, and a new hyper could lose the spelling without an error.
#[test]
fn standard_headers_are_spelled_as_s3_does_and_the_others_in_lower_case() {
    block_on(async {
        let (client, _server) = served().await;
        // Compares all names of the response. Of those that begin with `x-`, `expected` lists only some.
        let demand = async |request: Request, headers: &str, expected: &str| {
            let method = request.method.clone();
            let url = client.presigned_url(&request.auth(Auth::Query { expires_s: 60 }).payload(Payload::Unsigned));
            let (address, target) = (client.endpoint(), &url[url.find("/bucket").unwrap()..]);
            let text = format!("{method} {target} HTTP/1.1\r\nCONNECTION: close\r\nhost: {address}\r\n{headers}");
            let (answer, _) = raw_exchange(address, &[Step::Send(text.into())], Duration::from_secs(20), 1 << 20).await.unwrap();
            let answer = String::from_utf8_lossy(&answer);
            let lines = answer.lines().skip(1).take_while(|line| !line.is_empty());
            let mut names = Vec::from_iter(lines.map(|line| line.split_once(':').unwrap().0));
            let mut expected = Vec::from_iter(expected.split(' ').chain(["Connection", "Date", "Server", "x-amz-request-id"]));
            names.retain(|name| expected.contains(name) || !name.starts_with("x-") || name.contains(char::is_uppercase));
            names.sort_unstable();
            expected.sort_unstable();
            assert_eq!(names, expected, "{answer}");
        };
        let content = "cache-control: a\r\ncontent-disposition: b\r\ncontent-encoding: c\r\ncontent-language: d\r\nexpires: 0\r\nX-Amz-Meta-City: e\r\n";
        let put = object("PUT", "key").header("x-amz-meta-city", "e");
        demand(put, &format!("{content}content-length: 2\r\n\r\nxy"), "Content-Length ETag").await;
        let stored = "Accept-Ranges Cache-Control Content-Disposition Content-Encoding Content-Language Content-Length Content-Range \
                      Content-Type ETag Expires Last-Modified x-amz-meta-city";
        for method in ["GET", "HEAD"] {
            demand(object(method, "key"), "range: bytes=0-0\r\n\r\n", stored).await;
        }
        demand(object("GET", "missing"), "\r\n", "Content-Length Content-Type").await;
        demand(Request::bucket("PUT", "bucket-2"), "content-length: 0\r\n\r\n", "Content-Length Location").await;

        let rule = "<CORSConfiguration><CORSRule><AllowedOrigin>http://a.test</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
                    <AllowedHeader>*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>1</MaxAgeSeconds></CORSRule>\
                    </CORSConfiguration>";
        client.call_whole(&Request::bucket("PUT", "bucket").query("cors", "").source(rule.to_owned())).await.unwrap();
        let preflight = "origin: http://a.test\r\naccess-control-request-method: PUT\r\naccess-control-request-headers: a\r\n\r\n";
        let allowed = "Access-Control-Allow-Credentials Access-Control-Allow-Headers Access-Control-Allow-Methods \
                       Access-Control-Allow-Origin Access-Control-Expose-Headers Access-Control-Max-Age Content-Length Vary";
        demand(object("OPTIONS", "key"), preflight, allowed).await;
    });
}

#[test]
fn texts_of_headers_are_stored_as_they_came() {
    block_on(async {
        let (client, _server) = served().await;
        let exchange = async |request: &Request, headers: &[u8], body: &[u8]| {
            let url = client.presigned_url(request);
            let (address, target) = (client.endpoint(), &url[url.find("/bucket").unwrap()..]);
            let head = format!("{} {target} HTTP/1.1\r\nconnection: close\r\nhost: {address}\r\n", request.method);
            let bytes = [head.as_bytes(), headers, format!("content-length: {}\r\n\r\n", body.len()).as_bytes(), body].concat();
            let (answer, _) = raw_exchange(address, &[Step::Send(bytes.into())], Duration::from_secs(20), 1 << 20).await.unwrap();
            assert!(answer.starts_with(b"HTTP/1.1 200 "), "{}", String::from_utf8_lossy(&answer));
            answer
        };
        let link = Auth::Query { expires_s: 60 };
        for name in ["é".as_bytes(), b"\xe9", "日本".as_bytes()] {
            let disposition = [b"Content-Disposition: attachment; filename=\"", name, b".pdf\"\r\n"].concat();
            let others = b"content-encoding: deflate, gzip\r\nexpires: 0\r\ncache-control: No-Cache ,max-age=5\r\n";
            let put = object("PUT", "key").auth(link.clone()).payload(Payload::Unsigned);
            exchange(&put, &[&disposition[..], others].concat(), b"x").await;
            client.copy("bucket", "key", "bucket", "copy").await.unwrap();
            for key in ["key", "copy"] {
                let answer = exchange(&object("GET", key).auth(link.clone()), b"", b"").await;
                for header in
                    [&disposition[..], b"Content-Encoding: deflate, gzip\r\n", b"Expires: 0\r\n", b"Cache-Control: No-Cache ,max-age=5\r\n"]
                {
                    let has = answer.windows(header.len()).any(|window| window == header);
                    assert!(has, "{key}: {} in {}", String::from_utf8_lossy(header), String::from_utf8_lossy(&answer));
                }
            }
        }
        // What a link asks the answer to say instead.
        let get =
            object("GET", "key").auth(link).query("response-expires", "0").query("response-content-disposition", "inline; filename=\"é\"");
        let answer = exchange(&get, b"", b"").await;
        let shown = b"Content-Disposition: inline; filename=\"\xe9\"\r\n";
        assert!(answer.windows(shown.len()).any(|window| window == shown), "{}", String::from_utf8_lossy(&answer));
    });
}
