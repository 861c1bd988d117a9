//! Requests that must be refused, each with its own status and code: those that do not prove their sender, whose body is not what they say, whose document is
//! none, and what is not there. None of them may change anything.

use std::time::Duration;

use super::ask::Calm;
use super::object::Object;
use crate::s3::{Auth, Checksum, Content, Credentials, Payload, Request, Tamper};

const MINUTE_MS: u64 = 60_000;
/// For how long links are good. Clocks of gateways may be off by nearly a quarter of an hour: what is too late or too early is so by more than two of these.
const LINK_S: u64 = 12 * 60 * 60;
const LATE_MS: u64 = 14 * 60 * MINUTE_MS;
const SKEWED_MS: u64 = 40 * MINUTE_MS;
/// The longest for which a link may be good.
const WEEK_S: u64 = 7 * 24 * 60 * 60;
const CHUNK_BYTES: usize = 8192;
/// Of a body that is not what it says.
const BODY_BYTES: u64 = 40_000;

/// A request, and how it is refused.
type Case = (Request, u16, &'static str);

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("refusals").await;
    let mut object = calm.object(&bucket, "stays", calm.borders.inline_bytes + 40).tagged(&[("a", "b")]);
    calm.put(&mut object).await;
    let now = runtime::time::wall_ms();
    for (request, status, code) in without_proof(&object, now).into_iter().chain(not_there(&object)).chain(documents(&bucket)) {
        calm.refused(request, status, code).await;
    }
    for (request, status, code) in bodies(&object) {
        // A client that is refused before it has sent all may be cut off before it has read why.
        let answer = calm.ask_of(0, &request).await;
        if answer.status != 0 {
            calm.same(&answer, "the refusal", (answer.status, answer.code.as_str()), (status, code));
        }
    }
    let stranger = calm.client().with_credentials(Credentials::new("NOBODY", "secret"));
    for auth in [Auth::Header, Auth::Query { expires_s: LINK_S }, Auth::QueryV2 { expires_s: LINK_S }] {
        let refused = stranger.call_whole(&object.request("GET").auth(auth)).await;
        if refused.as_ref().map_or_else(|error| error.code(), |_| None) != Some("InvalidAccessKeyId") {
            calm.find("right-answer", format!("a stranger who asks for {}/{} is not refused as such", object.bucket, object.key));
        }
    }
    calm.shows_for_good(&object).await;
    let listed = calm.good(Request::bucket("GET", &bucket).query("list-type", "2")).await;
    calm.same(&listed, "the number of keys", listed.xml().text_of("KeyCount"), "1");
}

fn tampered(request: Request, change: impl FnOnce(&mut Tamper)) -> Request {
    let mut tamper = Tamper::default();
    change(&mut tamper);
    request.tamper(tamper)
}

fn without_proof(object: &Object, now: u64) -> Vec<Case> {
    let get = |auth: Auth| object.request("GET").auth(auth);
    let (link, old_link) = (Auth::Query { expires_s: LINK_S }, Auth::QueryV2 { expires_s: LINK_S });
    let at = |auth: Auth, ms: u64| tampered(get(auth), |tamper| tamper.at_ms = Some(ms));
    let spoilt = |auth: Auth| tampered(get(auth), |tamper| tamper.signature = true);
    let unsigned = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    vec![
        (get(Auth::Anonymous), 403, "AccessDenied"),
        (Request::object("DELETE", &object.bucket, &object.key).auth(Auth::Anonymous), 403, "AccessDenied"),
        (Request::object("GET", "calm-nowhere", "key").auth(Auth::Anonymous), 404, "NoSuchBucket"),
        (spoilt(Auth::Header), 403, "SignatureDoesNotMatch"),
        (spoilt(link.clone()), 403, "SignatureDoesNotMatch"),
        (spoilt(old_link.clone()), 403, "SignatureDoesNotMatch"),
        (tampered(get(Auth::Header), |tamper| tamper.region = Some("elsewhere".to_owned())), 400, "AuthorizationHeaderMalformed"),
        (tampered(get(Auth::Header), |tamper| tamper.service = Some("sts".to_owned())), 400, "AuthorizationHeaderMalformed"),
        (at(Auth::Header, now - SKEWED_MS), 403, "RequestTimeTooSkewed"),
        (at(Auth::Header, now + SKEWED_MS), 403, "RequestTimeTooSkewed"),
        (at(link, now - LATE_MS), 403, "AccessDenied"),
        (at(old_link, now - LATE_MS), 403, "AccessDenied"),
        (get(Auth::Query { expires_s: WEEK_S + 1 }), 400, "AuthorizationQueryParametersError"),
        (get(Auth::QueryV2 { expires_s: WEEK_S + LINK_S }), 400, "AuthorizationQueryParametersError"),
        (get(Auth::HeaderV2), 400, "InvalidRequest"),
        (tampered(get(Auth::Header), |tamper| tamper.unsigned_headers = vec![unsigned("x-amz-acl", "private")]), 403, "AccessDenied"),
        (
            tampered(get(Auth::Header).query("response-expires", "0"), |tamper| tamper.unsigned_query = "&partNumber=1".to_owned()),
            403,
            "SignatureDoesNotMatch",
        ),
    ]
}

/// Unsupported S3 features, and requests that S3 does not have either.
fn not_there(object: &Object) -> Vec<Case> {
    let own = |method: &str| Request::object(method, &object.bucket, &object.key);
    let put = |request: Request| request.source("other bytes");
    let bucket = |method: &str| Request::bucket(method, &object.bucket);
    let mut cases = vec![
        (put(own("PUT").query("append", "")), 501, "NotImplemented"),
        (put(own("PUT").query("retention", "")), 400, "MalformedXML"),
        (own("DELETE").query("acl", ""), 501, "NotImplemented"),
        (own("DELETE").query("retention", ""), 501, "NotImplemented"),
        (own("GET").query("torrent", ""), 501, "NotImplemented"),
        (bucket("PUT").query("inventory", ""), 501, "NotImplemented"),
        (bucket("DELETE").query("acl", ""), 501, "NotImplemented"),
        (own("POST"), 405, "MethodNotAllowed"),
        (own("PATCH"), 405, "MethodNotAllowed"),
        (own("GET").query("versionId", "no-such-id"), 400, "InvalidArgument"),
        (own("GET").query("versionId", "0000000000000001000000000000ffff"), 404, "NoSuchVersion"),
        (own("GET").query("uploadId", "no-such-upload"), 404, "NoSuchUpload"),
        (put(Request::object("PUT", &object.bucket, &"k".repeat(1025))), 400, "KeyTooLongError"),
        (put(own("PUT").header("x-amz-meta-much", "m".repeat(3000))), 400, "MetadataTooLarge"),
        (put(own("PUT").header("x-amz-tagging", "a=1&a=2")), 400, "InvalidArgument"),
        (put(own("PUT").header("x-amz-tagging", "aws:a=1")), 400, "InvalidTag"),
        (put(own("PUT").header("x-amz-acl", "public-read")), 400, "AccessControlListNotSupported"),
        (put(own("PUT").header("x-amz-expected-bucket-owner", "123456789012")), 403, "AccessDenied"),
        (put(own("PUT").header("x-amz-object-lock-legal-hold", "ON")), 400, "InvalidRequest"),
    ];
    let refused = [("x-amz-server-side-encryption", "aws:kms:dsse"), ("x-amz-write-offset-bytes", "1"), ("x-amz-checksum-sha512", "AAAA")];
    cases.extend(refused.map(|(name, value)| (put(own("PUT").header(name, value)), 501, "NotImplemented")));
    cases
}

/// Documents that are none, or say what must not be.
fn documents(bucket: &str) -> Vec<Case> {
    let delete = |body: &str| Request::bucket("POST", bucket).query("delete", "").source(body.to_owned());
    let stays = "<Delete><Object><Key>stays</Key></Object></Delete>";
    let tags = |rows: &str| {
        let request = Request::object("PUT", bucket, "stays").query("tagging", "");
        request.source(format!("<Tagging><TagSet>{rows}</TagSet></Tagging>"))
    };
    let tag = |name: &str, value: &str| format!("<Tag><Key>{name}</Key><Value>{value}</Value></Tag>");
    let rules = |rules: &str| {
        let body = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
        let checksum = Checksum::Crc32.of(body.as_bytes());
        Request::bucket("PUT", bucket).query("lifecycle", "").header("x-amz-checksum-crc32", checksum).source(body)
    };
    let rule =
        |id: &str, filter: &str, what: &str| format!("<Rule><ID>{id}</ID><Status>Enabled</Status><Filter>{filter}</Filter>{what}</Rule>");
    let (all, tagged) = ("<Prefix></Prefix>", "<Tag><Key>a</Key><Value>b</Value></Tag>");
    let days = |days: u32| format!("<Expiration><Days>{days}</Days></Expiration>");
    let abort = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
    let noon = "<Expiration><Date>2050-01-01T12:00:00Z</Date></Expiration>";
    let moved = "<Transition><Days>30</Days><StorageClass>COLD</StorageClass></Transition>";
    vec![
        (delete(stays).header("x-amz-checksum-crc32", "AAAAAA=="), 400, "BadDigest"),
        (delete(stays).header("content-md5", "AAAAAAAAAAAAAAAAAAAAAA=="), 400, "BadDigest"),
        (delete(stays).header("content-md5", "AAAA"), 400, "InvalidDigest"),
        (delete(stays).payload(Payload::Unsigned), 400, "InvalidRequest"),
        (delete("<Delete><Object>"), 400, "MalformedXML"),
        (tags(&(0..11).map(|number| tag(&number.to_string(), "")).collect::<String>()), 400, "BadRequest"),
        (tags(&tag("aws:own", "1")), 400, "InvalidTag"),
        (tags(&tag(&"k".repeat(129), "1")), 400, "InvalidTag"),
        (tags(&tag("a", &"v".repeat(257))), 400, "InvalidTag"),
        (tags(&tag("a?", "1")), 400, "InvalidTag"),
        (rules(""), 400, "MalformedXML"),
        (rules(&rule("r", all, &days(0))), 400, "InvalidArgument"),
        (rules(&rule("r", all, noon)), 400, "InvalidArgument"),
        (rules(&(rule("r", all, &days(1)) + &rule("r", all, &days(2)))), 400, "InvalidArgument"),
        (rules(&rule("r", all, "")), 400, "InvalidRequest"),
        (rules(&rule("r", tagged, abort)), 400, "InvalidRequest"),
        (rules(&rule("r", all, moved)), 400, "InvalidStorageClass"),
    ]
}

/// Bodies that are not what their requests say.
fn bodies(object: &Object) -> Vec<Case> {
    let checksum = Checksum::Crc32c;
    let framed = Payload::SignedChunks { chunk_bytes: CHUNK_BYTES };
    let signed_trailer = Payload::SignedChunksTrailer { chunk_bytes: CHUNK_BYTES, checksum };
    let trailer = Payload::UnsignedTrailer { chunk_bytes: CHUNK_BYTES, checksum };
    let put = |payload: &Payload, change: fn(&mut Tamper)| {
        let request = Request::object("PUT", &object.bucket, &object.key).source(Content::repeating(1, BODY_BYTES));
        tampered(request.payload(payload.clone()).timeout(Duration::from_secs(10)), change)
    };
    let mut cases = vec![
        (put(&Payload::Signed, |tamper| tamper.payload_hash = Some("5a".repeat(32))), 400, "XAmzContentSHA256Mismatch"),
        (put(&Payload::Unsigned, |tamper| tamper.content_length = Some(None)), 411, "MissingContentLength"),
    ];
    for payload in [&framed, &signed_trailer] {
        cases.push((put(payload, |tamper| tamper.chunk_signature = Some(0)), 403, "SignatureDoesNotMatch"));
        cases.push((put(payload, |tamper| tamper.chunk_signature = Some(4)), 403, "SignatureDoesNotMatch"));
        cases.push((put(payload, |tamper| tamper.decoded_length = Some(BODY_BYTES - 1)), 400, "IncompleteBody"));
        cases.push((put(payload, |tamper| tamper.decoded_length = Some(BODY_BYTES + 1)), 400, "IncompleteBody"));
    }
    for payload in [&framed, &signed_trailer, &trailer] {
        cases.push((put(payload, |tamper| tamper.omit_last_chunk = true), 400, "IncompleteBody"));
    }
    for payload in [&signed_trailer, &trailer] {
        cases.push((put(payload, |tamper| tamper.omit_trailer = true), 400, "InvalidRequest"));
        cases.push((put(payload, |tamper| tamper.trailer_value = Some(Checksum::Crc32c.of(b"another body"))), 400, "BadDigest"));
    }
    cases
}
