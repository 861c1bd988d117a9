//! The gate as a whole: a request in, an operation or a refusal out.

use futures::FutureExt;
use http::Request;
use quickcheck::quickcheck;
use s3s::S3ErrorCode::{self, *};

use super::*;
use crate::auth::identity::Identity;

const NOW_MS: u64 = 1_369_353_600_000; // 20130524T000000Z

fn gate() -> Gate {
    Gate {
        identities: Identity::new("AKIAIOSFODNN7EXAMPLE", "secret").into(),
        region: "us-east-1".into(),
        hosts: Hosts::new(&["s3.test".into()]),
        presigned_v2: true,
    }
}

/// A request that says that everything is signed.
fn head(method: &str, uri: &str, headers: &[(&str, &str)]) -> request::Parts {
    let mut builder = Request::builder().method(method).uri(uri).header("host", "localhost:9000");
    let mut names = vec!["host".to_owned(), "x-amz-content-sha256".into(), "x-amz-date".into()];
    let payload = headers.iter().find(|(name, _)| *name == "x-amz-content-sha256").map_or("UNSIGNED-PAYLOAD", |(_, value)| value);
    builder = builder.header("x-amz-date", "20130524T000000Z").header("x-amz-content-sha256", payload);
    for (name, value) in headers.iter().filter(|(name, _)| *name != "x-amz-content-sha256") {
        names.push((*name).to_owned());
        builder = builder.header(*name, value.as_bytes());
    }
    // A header with several lines is named once.
    names.sort();
    names.dedup();
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,SignedHeaders={},Signature=00",
        names.join(";")
    );
    builder.header("authorization", authorization).body(()).unwrap().into_parts().0
}

fn admit(method: &str, uri: &str, headers: &[(&str, &str)]) -> Result<Operation, S3ErrorCode> {
    gate().admit(&mut head(method, uri, headers), NOW_MS).map(|admitted| admitted.operation).map_err(|refusal| refusal.code)
}

#[test]
fn minios_extensions_are_refused_by_name() {
    for (method, uri, header, name) in [
        ("GET", "/bucket?events=a&events=b&ping=10", "other", "events"),
        ("GET", "/?events=a", "other", "events"),
        ("GET", "/bucket?replication-metrics=2", "other", "replication-metrics"),
        ("GET", "/bucket/key?lambdaArn=a", "other", "lambdaArn"),
        ("GET", "/bucket?list-type=2", "x-minio-extract", "zip"),
        ("PUT", "/bucket/key", "x-amz-meta-snowball-auto-extract", "snowball"),
        ("PUT", "/bucket/key", "x-minio-source-mtime", "mtime"),
        ("DELETE", "/bucket/key", "x-minio-force-delete", "force-delete"),
    ] {
        let refusal = gate().admit(&mut head(method, uri, &[(header, "true")]), NOW_MS).unwrap_err();
        assert!(refusal.code == NotImplemented && refusal.message.contains(name), "{refusal:?}");
    }
    assert_eq!(admit("GET", "/bucket/key?events=mine", &[("x-minio-extract", "false")]), Ok(Operation::GetObject));
    assert_eq!(admit("DELETE", "/bucket", &[("x-minio-force-delete", "true")]), Ok(Operation::DeleteBucket));
}

#[test]
fn only_the_calls_that_precede_knowing_the_region_may_be_signed_for_another() {
    let gate = Gate { region: "eu-central-1".into(), ..gate() };
    for (method, uri, expected) in [
        ("GET", "/bucket?location", [true, true, false]),
        ("GET", "/", [true, false, false]),
        ("PUT", "/bucket", [false; 3]),
        ("HEAD", "/bucket", [false; 3]),
        ("GET", "/bucket/key", [false; 3]),
    ] {
        let is_admitted = |region| {
            let mut head = head(method, uri, &[]);
            let authorization = head.headers["authorization"].to_str().unwrap().replace("us-east-1", region);
            head.headers.insert("authorization", authorization.parse().unwrap());
            gate.admit(&mut head, NOW_MS).is_ok()
        };
        assert_eq!(["us-east-1", "auto", "US"].map(is_admitted), expected, "{method} {uri}");
    }
}

#[test]
fn served_requests() {
    let length = ("content-length", "5");
    for (method, uri, headers, operation) in [
        ("GET", "/", vec![], Operation::ListBuckets),
        ("GET", "/?x-id=ListBuckets", vec![], Operation::ListBuckets),
        ("PUT", "/bucket", vec![], Operation::CreateBucket),
        ("PUT", "/bucket/", vec![length, ("x-amz-acl", "private")], Operation::CreateBucket),
        ("GET", "/bucket?location=", vec![], Operation::GetBucketLocation),
        ("GET", "/bucket?list-type=2&prefix=a&delimiter=%2F&fetch-owner=true&encoding-type=url", vec![], Operation::ListObjectsV2),
        ("POST", "/bucket?delete", vec![length, ("content-md5", "x")], Operation::DeleteObjects),
        ("PUT", "/bucket/key", vec![length, ("x-amz-meta-a", "b"), ("if-none-match", "*")], Operation::PutObject),
        ("PUT", "/bucket/key?x-id=PutObject", vec![length, ("x-amz-storage-class", "STANDARD")], Operation::PutObject),
        ("PUT", "/bucket/key", vec![("x-amz-copy-source", "/a/b"), ("if-match", "x")], Operation::CopyObject),
        ("GET", "/bucket/key?response-content-type=a", vec![("range", "bytes=0-1")], Operation::GetObject),
        ("DELETE", "/bucket/key", vec![("x-amz-request-payer", "requester")], Operation::DeleteObject),
        ("POST", "/bucket/key?uploads", vec![("x-amz-checksum-algorithm", "CRC64NVME")], Operation::CreateMultipartUpload),
        ("POST", "/bucket/key?uploads", vec![("x-amz-tagging", "a=b")], Operation::CreateMultipartUpload),
        ("PUT", "/bucket/key?tagging&versionId=null", vec![length, ("x-amz-checksum-crc32", "x")], Operation::PutObjectTagging),
        ("DELETE", "/bucket/key?tagging", vec![], Operation::DeleteObjectTagging),
        ("PUT", "/bucket?tagging", vec![length], Operation::PutBucketTagging),
        ("DELETE", "/bucket?tagging", vec![], Operation::DeleteBucketTagging),
        ("PUT", "/bucket?lifecycle", vec![length, ("x-amz-checksum-crc32", "x")], Operation::PutBucketLifecycleConfiguration),
        ("DELETE", "/bucket?lifecycle", vec![], Operation::DeleteBucketLifecycle),
        ("PUT", "/bucket/key?partNumber=1&uploadId=a", vec![length, ("x-amz-checksum-crc32", "x")], Operation::UploadPart),
        ("POST", "/bucket/key?uploadId=a", vec![length, ("x-amz-mp-object-size", "5")], Operation::CompleteMultipartUpload),
        // What S3 ignores, or what asks for what happens anyway.
        ("GET", "/bucket/key", vec![length], Operation::GetObject),
        ("GET", "/bucket/key?x-user=jo&x-user=ann&download", vec![], Operation::GetObject),
        ("PUT", "/bucket/key?x-user=jo", vec![length], Operation::PutObject),
        ("GET", "/bucket?max-keys=", vec![("if-modified-since", "x"), ("if-none-match", "x")], Operation::ListObjects),
        ("GET", "/bucket", vec![("x-amz-optional-object-attributes", "RestoreStatus")], Operation::ListObjects),
        ("DELETE", "/bucket/key", vec![("x-amz-bypass-governance-retention", "TRUE")], Operation::DeleteObject),
        ("POST", "/bucket?delete", vec![length, ("x-amz-bypass-governance-retention", "true")], Operation::DeleteObjects),
        ("PUT", "/bucket/key", vec![length, ("x-amz-meta-a", "1"), ("x-amz-meta-a", "2")], Operation::PutObject),
        ("PUT", "/bucket/key", vec![length, ("x-amz-security-token", ""), ("x-amz-acl", "")], Operation::PutObject),
        ("PUT", "/bucket/key", vec![length, ("x-amz-storage-class", "Standard")], Operation::PutObject),
        ("GET", "/bucket/key?prefix=x&max-keys=no", vec![("x-amz-meta-a", "1"), ("x-amz-acl", "private")], Operation::GetObject),
        ("GET", "/bucket?list-type=2&marker=a&response-expires=0", vec![("x-amz-checksum-mode", "ENABLED")], Operation::ListObjectsV2),
        ("PUT", "/bucket/key?encoding-type=url", vec![length], Operation::PutObject),
        ("GET", "/bucket?list-type=2&fetch-owner=&encoding-type=&delimiter=", vec![], Operation::ListObjectsV2),
        ("GET", "/bucket/key?Location=Berlin&ACL", vec![], Operation::GetObject),
        ("PUT", "/bucket/key?partNumber=1&uploadId=a", vec![length, ("x-amz-meta-a", "1")], Operation::UploadPart),
        (
            "POST",
            "/bucket/key?uploadId=a",
            vec![length, ("x-amz-meta-a", "1"), ("x-amz-storage-class", "STANDARD")],
            Operation::CompleteMultipartUpload,
        ),
    ] {
        assert_eq!(admit(method, uri, &headers), Ok(operation), "{method} {uri} {headers:?}");
    }
}

#[test]
fn what_s3_ignores_must_be_signed_and_is_then_hidden() {
    for (method, uri, name) in [
        ("PUT", "/bucket/key?x-id=Other&x-amz-foo=1", "x-amz-metadata-directive"),
        ("PUT", "/bucket/key", "x-amz-foo"),
        ("PUT", "/bucket/key?tagging", "x-amz-copy-source"),
        ("PUT", "/bucket/key?partNumber=1&uploadId=a", "x-amz-storage-class"),
        ("GET", "/bucket/key?Expires=1&position=top&part=1", "x-amz-tagging-directive"),
        ("GET", "/bucket/key", "x-amz-cf-id"),
        ("GET", "/bucket?own", "x-amz-mfa"),
        ("GET", "/bucket", "x-amz-trailer"),
        ("POST", "/bucket/key?uploads", "x-amz-sdk-checksum-algorithm"),
        ("DELETE", "/bucket/key", "x-amz-server-side-encryption"),
    ] {
        let length = ("content-length", "0");
        let mut signed = head(method, uri, &[length, (name, "a"), (name, "b")]);
        let restated = gate().admit(&mut signed, NOW_MS).unwrap().restated;
        restated.restate(&mut signed.headers);
        restated.restore(&mut signed.headers);
        assert!(!signed.headers.contains_key(name), "{name}");

        let mut added = head(method, uri, &[length]);
        added.headers.insert(name, HeaderValue::from_static("a"));
        assert_eq!(gate().admit(&mut added, NOW_MS).unwrap_err().code, AccessDenied, "{name}");
        added.headers.remove("authorization");
        assert!(gate().admit(&mut added, NOW_MS).is_ok() && !added.headers.contains_key(name), "{name}");
    }
}

#[test]
fn a_call_of_s3_control_names_its_bucket_by_arn_on_any_host() {
    let uri = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Abucket?tagKeys=b&tagKeys=a";
    let mut call = head("DELETE", uri, &[("x-amz-account-id", "000000000001")]);
    call.headers.insert("host", HeaderValue::from_static("000000000001.s3.test"));
    let admitted = gate().admit(&mut call, NOW_MS).unwrap();
    assert_eq!((admitted.operation, &*admitted.path), (Operation::UntagResource, &S3Path::bucket("bucket")));
    assert_eq!(admit("GET", uri, &[]), Ok(Operation::GetObject));
    assert_eq!(admit("GET", "/v20180820/tags/arn:aws:s3:::bucket/key", &[("x-amz-account-id", "1")]), Err(InvalidURI));
}

#[test]
fn what_is_not_built_is_refused_by_name() {
    let length = ("content-length", "5");
    for (method, uri, headers, named) in [
        ("PUT", "/bucket/key?append", vec![length], "append"),
        ("PUT", "/bucket/key?renameObject", vec![length], "renameObject"),
        ("PUT", "/bucket/key?encryption", vec![length], "encryption"),
        ("HEAD", "/bucket?tagging", vec![], "tagging"),
        ("HEAD", "/bucket/key?tagging", vec![], "tagging"),
        ("PUT", "/bucket/key?partNumber=1", vec![length], "partNumber"),
        ("DELETE", "/bucket/key?acl", vec![], "acl"),
        ("DELETE", "/bucket/key?retention", vec![], "retention"),
        ("DELETE", "/bucket/key?tagging", vec![("if-match", "x")], "if-match"),
        ("DELETE", "/bucket?metrics", vec![], "metrics"),
        ("DELETE", "/bucket?unknown", vec![], "unknown"),
        ("DELETE", "/bucket?versioning", vec![], "versioning"),
        ("PUT", "/bucket?versioning", vec![length, ("x-amz-mfa", "1 2")], "x-amz-mfa"),
        ("PUT", "/bucket?unknown", vec![], "unknown"),
        ("GET", "/bucket?versions&list-type=2", vec![], "list-type"),
        ("DELETE", "/bucket?acl", vec![], "acl"),
        ("GET", "/bucket?session", vec![], "session"),
        ("DELETE", "/bucket/key?attributes", vec![], "attributes"),
        ("PUT", "/bucket/key?versionId=1", vec![length], "versionId"),
        ("GET", "/bucket/key?torrent", vec![], "torrent"),
        ("GET", "/?x-id=ListDirectoryBuckets", vec![], "x-id"),
        ("PUT", "/bucket/key", vec![length, ("x-amz-object-lock-event-hold", "ON")], "x-amz-object-lock-event-hold"),
        ("PUT", "/bucket/key", vec![length, ("x-amz-checksum-sha512", "x")], "x-amz-checksum-sha512"),
        ("PUT", "/bucket/key", vec![length, ("x-amz-checksum-xxhash128", "x")], "x-amz-checksum-xxhash128"),
        ("PUT", "/bucket/key", vec![length, ("x-amz-write-offset-bytes", "1")], "x-amz-write-offset-bytes"),
        ("PUT", "/bucket/key", vec![length, ("x-amz-meta-", "1")], "x-amz-meta-"),
        ("PUT", "/bucket/key", vec![length, ("if-modified-since", "x")], "if-modified-since"),
        ("PUT", "/bucket/key", vec![length, ("content-range", "bytes 0-4/5")], "content-range"),
        ("DELETE", "/bucket/key", vec![("if-none-match", "x")], "if-none-match"),
        ("DELETE", "/bucket", vec![("if-match", "x")], "if-match"),
        ("DELETE", "/bucket/key", vec![("x-amz-if-match-size", "1")], "x-amz-if-match-size"),
        ("DELETE", "/bucket/key", vec![("x-amz-mfa", "1")], "x-amz-mfa"),
        ("GET", "/bucket", vec![("x-amz-optional-object-attributes", "Other")], "x-amz-optional-object-attributes"),
        ("PUT", "/bucket/key?tomorrow", vec![length], "tomorrow"),
        ("PUT", "/bucket", vec![("x-amz-bucket-namespace", "x")], "x-amz-bucket-namespace"),
        ("POST", "/bucket", vec![("x-amz-request-route", "x"), ("x-amz-request-token", "x")], ""),
        ("PUT", "/bucket?default-storage-class", vec![], "default-storage-class"),
        ("GET", "/bucket?abac&acl", vec![], "abac"),
        ("POST", "/bucket/key?uploads", vec![("x-amz-checksum-algorithm", "SHA512")], "x-amz-checksum-algorithm"),
        ("GET", "/bucket/key?part&uploadId=a", vec![], "part"),
        ("PUT", "/bucket/key?x-amz-acl=public-read", vec![length], "x-amz-acl"),
        ("DELETE", "/bucket/key?uploadId=a", vec![("x-amz-if-match-initiated-time", "1")], "x-amz-if-match-initiated-time"),
        ("PUT", "/v20180820/accesspoint/a", vec![length, ("x-amz-account-id", "1")], "S3 Control"),
    ] {
        let refusal = gate().admit(&mut head(method, uri, &headers), NOW_MS).unwrap_err();
        let code = if named.is_empty() { MethodNotAllowed } else { NotImplemented };
        assert_eq!(refusal.code, code, "{method} {uri} {headers:?}: {}", refusal.message);
        assert!(refusal.message.contains(named), "{method} {uri} {headers:?}: {}", refusal.message);
    }
}

#[test]
fn malformed_requests() {
    let length = ("content-length", "5");
    for (method, uri, headers, code) in [
        ("GET", "/bucket?prefix=a&prefix=b", vec![], InvalidArgument),
        ("GET", "/bucket?encoding-type=base64", vec![], InvalidArgument),
        ("GET", "/bucket?max-keys=many", vec![], InvalidArgument),
        ("GET", "/bucket?max-keys=3000000000", vec![], InvalidArgument),
        ("GET", "/bucket/key?response-content-disposition=%E6%97%A5", vec![], InvalidArgument),
        ("PUT", "/bucket/key", vec![length, ("x-amz-tagging", "a=1"), ("x-amz-tagging", "b=2")], InvalidArgument),
        ("PUT", "/bucket/key", vec![], MissingContentLength),
        ("PUT", "/bucket/key", vec![("x-amz-copy-source", "/a/b"), ("x-amz-tagging-directive", "MERGE")], InvalidArgument),
        ("POST", "/bucket/key?uploads", vec![("x-amz-checksum-algorithm", "CRC16")], InvalidRequest),
        ("PUT", "/bucket?lifecycle", vec![length, ("x-amz-transition-default-minimum-object-size", "some")], InvalidRequest),
        ("PUT", "/Bad_Bucket/key", vec![length], InvalidBucketName),
        ("PUT", "/bucket/key", vec![length, ("x-amz-copy-source", "/a/b")], InvalidRequest),
        ("POST", "/bucket", vec![("content-type", "multipart/form-data; boundary=x"), length], NotImplemented),
        ("POST", "/bucket?delete", vec![("content-type", "Multipart/Form-Data"), length], NotImplemented),
    ] {
        assert_eq!(admit(method, uri, &headers), Err(code), "{method} {uri} {headers:?}");
    }
    let long = "k".repeat(1025);
    assert_eq!(admit("GET", &format!("/bucket/{long}"), &[]), Err(KeyTooLongError));
    let huge = "k".repeat(URI_BYTES_MAX);
    assert_eq!(admit("GET", &format!("/bucket/{huge}"), &[]), Err(InvalidURI));
    let value = "v".repeat(1024);
    assert_eq!(admit("PUT", "/bucket/key", &[length, ("x-amz-meta-a", &value), ("x-amz-meta-b", &value)]), Err(MetadataTooLarge));
    assert_eq!(admit("GET", "/", &[("cookie", &"c".repeat(HEADER_BYTES_MAX))]), Err(RequestHeaderSectionTooLarge));
}

#[test]
fn a_text_that_is_not_utf8_stands_as_it_was_signed_and_is_kept_as_it_came() {
    let mut head = head("PUT", "/bucket/key", &[("content-length", "5"), ("x-amz-meta-a", "1"), ("content-disposition", "1")]);
    let latin = HeaderValue::from_bytes(b"\xe9").unwrap();
    head.headers.insert("x-amz-meta-a", latin.clone());
    head.headers.insert("content-disposition", latin.clone());
    let admitted = gate().admit(&mut head, NOW_MS).unwrap();
    assert_eq!((head.headers["x-amz-meta-a"].as_bytes(), head.headers["content-disposition"].as_bytes()), ("é".as_bytes(), "é".as_bytes()));
    assert_eq!((admitted.restated.kept().len(), &admitted.restated.kept()["content-disposition"]), (1, &latin));
}

#[test]
fn values_are_restated_for_a_literal_reader() {
    let seen = |method: &str, uri: &str, headers: &[(&str, &str)]| {
        let mut head = head(method, uri, headers);
        let admitted = gate().admit(&mut head, NOW_MS).unwrap();
        admitted.restated.restate(&mut head.headers);
        (head.headers, admitted.restated.query(head.uri.query().unwrap_or_default(), |_| false))
    };
    let (headers, _) = seen("GET", "/bucket/key", &[("x-amz-checksum-mode", "enabled")]);
    assert_eq!(headers["x-amz-checksum-mode"], "ENABLED");
    let (headers, _) = seen("POST", "/bucket/key?uploads", &[("x-amz-checksum-algorithm", "crc64nvme")]);
    assert_eq!(headers["x-amz-checksum-algorithm"], "CRC64NVME");
    let (headers, _) = seen("PUT", "/bucket/key", &[("x-amz-copy-source", "/bucket/é b")]);
    assert_eq!(headers["x-amz-copy-source"], "/bucket/%C3%A9 b");
    let (_, query) = seen("GET", "/bucket?list-type=2&fetch-owner=True&max-keys=&encoding-type=URL", &[]);
    assert_eq!(query, "list-type=2&fetch-owner=true&encoding-type=url");
}

#[test]
fn anonymous_requests_are_held_to_the_same_table() {
    for (method, uri, expected) in [
        ("GET", "/bucket/key", Ok(Mechanism::Anonymous)),
        ("PUT", "/bucket/key", Err(MissingContentLength)),
        ("DELETE", "/bucket/key?acl", Err(NotImplemented)),
        ("GET", "/No_Bucket", Err(InvalidBucketName)),
        ("PATCH", "/bucket", Err(MethodNotAllowed)),
    ] {
        let request = Request::builder().method(method).uri(uri).header("host", "localhost").body(()).unwrap();
        let admitted = gate().admit(&mut request.into_parts().0, NOW_MS);
        assert_eq!(admitted.map(|admitted| admitted.mechanism).map_err(|refusal| refusal.code), expected, "{method} {uri}");
    }
}

const PRESIGNED: &str = "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=key%2F20130524%2Fus-east-1%2Fs3%2Faws4_request\
     &X-Amz-Date=20130524T000000Z&X-Amz-Expires=60&X-Amz-SignedHeaders=host&X-Amz-Signature=00";

fn admit_presigned(method: &str, uri: &str, length: Option<&str>) -> Result<(Operation, HeaderMap), S3ErrorCode> {
    let mut builder = Request::builder().method(method).uri(uri).header("host", "localhost");
    if let Some(length) = length {
        builder = builder.header("content-length", length);
    }
    let mut head = builder.body(()).unwrap().into_parts().0;
    let admitted = verified(&mut head).map_err(|refusal| refusal.code)?;
    Ok((admitted.operation, head.headers))
}

/// Admitted, and verified as far as the gate does that.
fn verified(head: &mut request::Parts) -> Result<AdmittedRequest, Refusal> {
    let admitted = gate().admit(head, NOW_MS)?;
    gate().verify(&admitted).now_or_never().expect("its own identity needs nobody").map(|()| admitted)
}

#[test]
fn headers_in_a_presigned_query_are_headers() {
    let (operation, headers) =
        admit_presigned("GET", &format!("/b-1/k?{PRESIGNED}&x-id=GetObject&x-amz-checksum-mode=ENABLED"), None).unwrap();
    assert_eq!(operation, Operation::GetObject);
    assert_eq!(headers["x-amz-checksum-mode"], "ENABLED");
    let (_, headers) = admit_presigned("PUT", &format!("/b-1/k?{PRESIGNED}&X-Amz-Meta-Owner=me"), Some("1")).unwrap();
    assert_eq!(headers["x-amz-meta-owner"], "me");
    let (_, headers) = admit_presigned("PUT", &format!("/b-1/k?{PRESIGNED}&X-Amz-Content-Sha256=UNSIGNED-PAYLOAD"), Some("1")).unwrap();
    assert_eq!(headers["x-amz-content-sha256"], "UNSIGNED-PAYLOAD");
    // The checksum of an empty body predates the real one. It counts only if signed as a header.
    let early = "x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32&x-amz-checksum-xxhash3=LQaABTjTlMI%3D";
    let (_, headers) = admit_presigned("PUT", &format!("/b-1/k?{PRESIGNED}&{early}"), Some("1")).unwrap();
    assert!(!headers.keys().any(|name| name.as_str().contains("checksum")), "{headers:?}");
    let signed = PRESIGNED.replace("SignedHeaders=host", "SignedHeaders=host%3Bx-amz-checksum-crc32");
    let (_, headers) = admit_presigned("PUT", &format!("/b-1/k?{signed}&{early}"), Some("1")).unwrap();
    assert_eq!(headers["x-amz-checksum-crc32"], "AAAAAA==");
    for extra in ["x-amz-write-offset-bytes=1", "x-amz-%00=a", "x-amz-checksum-sha512=x"] {
        assert_eq!(admit_presigned("PUT", &format!("/b-1/k?{PRESIGNED}&{extra}"), Some("1")).unwrap_err(), NotImplemented, "{extra}");
    }
}

#[test]
fn version_2_serves_only_what_it_signs_wholly() {
    let query = "AWSAccessKeyId=AKIAIOSFODNN7EXAMPLE&Signature=x&Expires=1369353700";
    for (method, path, code) in [
        ("GET", "/bucket/key?", SignatureDoesNotMatch),
        ("GET", "/bucket?prefix=a&", InvalidRequest),
        ("GET", "/?", InvalidRequest),
        ("DELETE", "/bucket?", InvalidRequest),
        ("GET", "/bucket/key?acl&", InvalidRequest),
        ("GET", "/bucket/key?torrent&", NotImplemented),
        ("GET", "/bucket/key?x-amz-checksum-mode=ENABLED&", SignatureDoesNotMatch),
        ("GET", "/bucket/key?uploadId=a&", SignatureDoesNotMatch),
        ("GET", "/bucket/key?uploadId=a&max-parts=1&", InvalidRequest),
        ("GET", "/bucket?uploads&", InvalidRequest),
        ("GET", "/bucket/key?response-expires=0%26versionId%3Dnull&", InvalidRequest),
    ] {
        assert_eq!(admit_presigned(method, &format!("{path}{query}"), None).unwrap_err(), code, "{method} {path}");
    }
    let off = Gate { presigned_v2: false, ..gate() };
    let request = Request::builder().uri(format!("/bucket/key?{query}")).header("host", "h").body(()).unwrap();
    assert_eq!(off.admit(&mut request.into_parts().0, NOW_MS).unwrap_err().code, InvalidRequest);
    let other = query.replace("AKIAIOSFODNN7EXAMPLE", "AKIA");
    assert_eq!(admit_presigned("GET", &format!("/bucket/key?{other}"), None).unwrap_err(), InvalidAccessKeyId);
}

#[test]
fn answers_have_the_texts_that_were_asked_for() {
    for (query, name, text) in [
        ("response-expires=0", "expires", &b"0"[..]),
        (
            "response-content-disposition=attachment%3B%20filename%3D%22%C3%A9%22",
            "content-disposition",
            &b"attachment; filename=\"\xe9\""[..],
        ),
    ] {
        let mut head = head("GET", &format!("/bucket/key?{query}&versionId=null"), &[]);
        let restated = gate().admit(&mut head, NOW_MS).unwrap().restated;
        assert_eq!(restated.answered()[name].as_bytes(), text);
        assert_eq!(restated.query(head.uri.query().unwrap(), |_| false), "versionId=null");
    }
    let plain = "/bucket/key?response-expires=Thu%2C%2001%20Jan%202026%2000%3A00%3A00%20GMT&response-content-type=text%2Fplain";
    assert!(!gate().admit(&mut head("GET", plain, &[]), NOW_MS).unwrap().restated.is_any());
}

#[test]
fn refusals_say_what_they_are_about() {
    let details = |method: &str, uri: &str| {
        let refusal = gate().admit(&mut head(method, uri, &[]), NOW_MS).unwrap_err();
        refusal.details.into_iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(details("POST", "/bucket/key"), "Method=POST ResourceType=OBJECT");
    assert_eq!(details("PATCH", "/bucket?prefix=x"), "Method=PATCH ResourceType=BUCKET");
    assert_eq!(details("GET", "/Bad_Bucket/key"), "BucketName=Bad_Bucket");
    assert_eq!(details("GET", &format!("/bucket/{}", "k".repeat(1025))), "Size=1025 MaxSizeAllowed=1024");
    assert_eq!(details("GET", "/bucket?max-keys=a"), "ArgumentName=max-keys ArgumentValue=a");
}

#[test]
fn useless_ranges_are_marked() {
    for (range, useless) in [
        ("bytes=0-0", false),
        ("bytes=5-", false),
        ("bytes=-5", false),
        ("bytes=0-1,3-4", true),
        ("bytes=4-1", true),
        ("bytes=a-b", true),
        ("items=0-1", true),
        ("bytes=99999999999999999999-", true),
        ("", true),
    ] {
        let mut head = head("GET", "/bucket/key", &[("range", range)]);
        assert_eq!(gate().admit(&mut head, NOW_MS).unwrap().restated.hides(&header::RANGE), useless, "{range}");
    }
}

/// The table of `docs/s3/operations.md`, made from the rows.
fn table_as_markdown() -> String {
    use super::operation::{Content, TABLE};
    use super::permitted::{PermittedField, Rule};
    let permitted = |list: &[PermittedField]| {
        let one = |(name, rule): &PermittedField| match rule {
            Rule::Any => format!("`{name}`"),
            Rule::Values(values) => format!("`{name}` ({})", values.join(", ")),
        };
        list.iter().map(one).collect::<Vec<_>>().join(", ")
    };
    let mut text = String::from("| request | operation | body | parameters | headers |\n|---|---|---|---|---|\n");
    for row in &TABLE {
        let path = match row.level {
            Level::Service => "/",
            Level::Bucket => "/bucket",
            Level::Object => "/bucket/key",
        };
        let selectors: Vec<String> =
            row.selectors.iter().map(|name| if name.ends_with("-type") { format!("{name}=2") } else { (*name).to_owned() }).collect();
        let selectors = if selectors.is_empty() { String::new() } else { format!("?{}", selectors.join("&")) };
        let copies = if row.copies { " with `x-amz-copy-source`" } else { "" };
        let v2 = if row.presigned_v2 { " (V2)" } else { "" };
        let body = match row.content {
            Content::Nothing => "none",
            Content::Xml => "document",
            Content::Bytes => "bytes",
        };
        let mut headers = vec![permitted(row.headers)];
        headers.push(row.conditions.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", "));
        headers.push(if row.metadata { "`x-amz-meta-*`".to_owned() } else { String::new() });
        headers.retain(|list| !list.is_empty());
        text.push_str(&format!(
            "| `{} {path}{selectors}`{copies} | {}{v2} | {body} | {} | {} |\n",
            row.method,
            row.operation.name(),
            permitted(row.parameters),
            headers.join(", ")
        ));
    }
    // The page defines these abbreviations above the table.
    let checksums =
        "`x-amz-checksum-crc32`, `x-amz-checksum-crc32c`, `x-amz-checksum-crc64nvme`, `x-amz-checksum-sha1`, `x-amz-checksum-sha256`";
    let digests = "`x-amz-decoded-content-length`, `x-amz-trailer`, `x-amz-sdk-checksum-algorithm` (*algorithm*), *checksum headers*";
    text.replace("CRC32, CRC32C, CRC64NVME, SHA1, SHA256", "*algorithm*")
        .replace(&protocol::ClassName::ALL.map(protocol::ClassName::as_str).join(", "), "*class*")
        .replace(checksums, "*checksum headers*")
        .replace(digests, "*body digests*")
}

#[test]
fn the_table_in_the_docs_is_the_table_of_the_gate() {
    let table = table_as_markdown();
    assert!(include_str!("../../../../docs/s3/operations.md").contains(&table), "docs/s3/operations.md must contain:\n{table}");
}

quickcheck! {
    fn no_request_panics(method: u8, path: String, query: String, headers: Vec<(u8, Vec<u8>)>) -> bool {
        const METHODS: [&str; 8] = ["GET", "PUT", "POST", "DELETE", "HEAD", "PATCH", "OPTIONS", "TRACE"];
        const NAMES: [&str; 16] = [
            "authorization", "host", "x-amz-date", "x-amz-content-sha256", "content-length", "transfer-encoding", "range", "content-type",
            "x-amz-trailer", "x-amz-decoded-content-length", "x-amz-meta-\u{61}", "x-amz-copy-source", "if-match", "x-amz-acl", "expect",
            "x-amz-sdk-checksum-algorithm",
        ];
        let encode = |text: &str| percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string();
        for uri in [
            format!("/{}?{}", encode(&path), encode(&query)),
            format!("/{}?{}=1", path.escape_default(), query.escape_default()),
            format!("/bucket/key?{PRESIGNED}&{}", encode(&query)),
        ] {
            let mut builder = Request::builder().method(METHODS[usize::from(method) % 8]).uri(uri);
            for (name, value) in &headers {
                if let Ok(value) = HeaderValue::from_bytes(value) {
                    builder = builder.header(NAMES[usize::from(*name) % 16], value);
                }
            }
            if let Ok(request) = builder.body(()) {
                let _ = gate().admit(&mut request.into_parts().0, NOW_MS);
            }
        }
        true
    }

    fn no_authorization_panics(fields: String, date: String, payload: String) -> bool {
        for authorization in [format!("AWS4-HMAC-SHA256 {fields}"), format!("AWS4-HMAC-SHA256 Credential={fields},SignedHeaders=host")] {
            let mut head = head("PUT", "/bucket/key", &[]);
            for (name, value) in [("authorization", &authorization), ("x-amz-date", &date), ("x-amz-content-sha256", &payload)] {
                if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
                    head.headers.insert(name, value);
                }
            }
            let _ = gate().admit(&mut head, NOW_MS);
        }
        true
    }
}

#[test]
fn links_of_version_2_may_repeat_the_headers_that_they_sign() {
    let judge = |parameters: &str, headers: &[(&str, &str)]| {
        let mut builder = Request::builder().method("PUT").header("host", "h").header("content-length", "5");
        for (name, value) in headers {
            builder = builder.header(*name, value.as_bytes());
        }
        let uri = format!("/bucket/key?AWSAccessKeyId=AKIAIOSFODNN7EXAMPLE&Expires=1369353660&Signature=x{parameters}");
        let mut parts = builder.uri(uri).body(()).unwrap().into_parts().0;
        verified(&mut parts).unwrap_err().message
    };
    let agreed = "The request signature we calculated does not match the signature you provided. Check your key and signing method.";
    let kind = ("content-type", "text/plain");
    assert_eq!(judge("&content-type=text%2Fplain", &[kind]), agreed);
    assert_eq!(judge("&x-amz-meta-a=b&Content-MD5=c", &[("x-amz-meta-a", "b"), ("content-md5", "c")]), agreed);
    for (parameters, headers) in [("&content-type=text%2Fhtml", vec![kind]), ("&x-amz-meta-a=b", vec![("x-amz-meta-a", "c")])] {
        assert!(judge(parameters, &headers).starts_with("The URL was signed with the header"), "{parameters}");
    }
}

#[test]
fn a_range_without_digits_is_no_range() {
    for (range, dropped) in [("bytes=-", true), ("bytes=-0", false), ("bytes=0-", false), ("bytes=a-b", true)] {
        let admitted = gate().admit(&mut head("GET", "/bucket/key", &[("range", range)]), NOW_MS).unwrap();
        assert_eq!(admitted.restated.hides(&header::RANGE), dropped, "{range}");
    }
}
