//! POST forms written out in full: each field, each way to lay a form out, each way to write its policy, and the address in the answer.

use super::forms::mac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::Hmac;
use jepsen_like::s3::{Checksum, Request, Tamper};
use serde_json::json;
use sim::cluster::DOMAIN;
use sim::rights::asker::{Asker, DENIED, DONE, INVALID, MALFORMED_XML, OK, Outcome, Signer, UNKNOWN_KEY, UNSUPPORTED};
use sim::rights::tenant::{Tenant, policy, statement, tagging, with};

const FILE: &str = "0123456789";
const FILE_MD5: &str = "eB5eJF1ptWaXm4bijSPyxw==";
const OTHER_MD5: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
const KEY: (&str, &str) = ("key", "open/a");
const TYPE: &str = "multipart/form-data; boundary=border";
const MALFORMED: Outcome = (400, "MalformedPOSTRequest");
const TOO_MUCH: Outcome = (400, "MaxPostPreDataLengthExceededError");
const UNREADABLE: Outcome = (400, "InvalidPolicyDocument");

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    let open = |folder: &str| with(statement("Allow", "s3:*Object*", &home.resource(folder)), "Principal", json!("*"));
    let sender = json!({
        "StringEquals": { "aws:Referer": "page", "aws:UserAgent": "browser" },
        "IpAddress": { "aws:SourceIp": "192.0.2.1" },
        "Bool": { "aws:SecureTransport": "true" },
    });
    asker.pin();
    let opening = policy(&[open("/open/*"), with(open("/page/*"), "Condition", sender)]);
    asker.expect(&home.root, home.setting("PUT", "policy").source(opening), DONE).await;
    stored(asker, &home).await;
    for cases in [options(&home), layouts(&home), policies(&home), signatures(&home)] {
        asker.expect_all(&Signer::Anonymous, cases).await;
    }
    names(asker, &home).await;
    addresses(asker, &home).await;
    let read = asker.expect_for_good(&home.root, home.object("GET", KEY.1), OK).await;
    asker.same(&read, "the file", read.body.as_str(), FILE);
    Some(())
}

/// `more` stands behind the name of the file's part.
fn body(fields: &[(&str, &str)], more: &str) -> String {
    let part = |name: &str, more: &str, value: &str| {
        format!("--border\r\nContent-Disposition: form-data; name=\"{name}\"{more}\r\n\r\n{value}\r\n")
    };
    fields.iter().map(|(name, value)| part(name, "", value)).collect::<String>() + &part("file", more, FILE) + "--border--\r\n"
}

fn post(home: &Tenant, body: String) -> Request {
    home.bucket("POST").header("content-type", TYPE).source(body)
}

/// A form for [`KEY`] with these further fields.
fn form(home: &Tenant, fields: &[(&str, &str)]) -> Request {
    post(home, body(&[&[KEY], fields].concat(), ""))
}

/// Each field is stored as its header would be. Browsers send empty inputs too, and those ask for nothing.
async fn stored(asker: &mut Asker, home: &Tenant) {
    let kind = asker.one(&Checksum::ALL);
    let sum = kind.of(FILE.as_bytes());
    let kept = [
        ("expires", "never"),
        ("content-encoding", "gzip"),
        ("content-language", "de"),
        ("content-disposition", "attachment; filename=\"größe\""),
        ("x-amz-meta-a", "b c"),
        (kind.header(), &sum),
    ];
    let tags = tagging("a b", "1+2=3").replace("</TagSet>", "<Tag><Key>b</Key><Value></Value></Tag></TagSet>");
    let others = [("Content-MD5", FILE_MD5), ("x-amz-checksum-algorithm", kind.name()), ("acl", "private"), ("tagging", &tags)];
    asker.expect(&Signer::Anonymous, form(home, &[&kept[..], &others].concat()), DONE).await;
    let read = asker.expect(&home.root, home.object("GET", KEY.1).header("x-amz-checksum-mode", "ENABLED"), OK).await;
    asker.same(&read, "what is stored", kept.map(|(name, _)| (name, read.header(name))), kept);
    let read = asker.expect(&home.root, home.object("GET", KEY.1).query("tagging", ""), OK).await;
    let shown = read.xml.all("TagSet").flat_map(|set| set.all("Tag")).map(|tag| (tag.text_of("Key"), tag.text_of("Value")));
    asker.same(&read, "the tags", shown.collect(), vec![("a b", "1+2=3"), ("b", "")]);
    let empty = ["Content-Type", "Content-MD5", "acl", "tagging", "If-Match", "success_action_redirect"].map(|name| (name, ""));
    asker.expect(&Signer::Anonymous, form(home, &empty), DONE).await;
}

fn options(home: &Tenant) -> Vec<(Request, Outcome)> {
    let (much, reserved) = ("m".repeat(2048), tagging("aws:a", "1"));
    let fields = [
        ("Content-MD5", OTHER_MD5, (400, "BadDigest")),
        ("x-amz-checksum-crc32", "AAAAAA==", (400, "BadDigest")),
        ("If-None-Match", "*", (412, "PreconditionFailed")),
        ("If-Match", "\"other\"", (412, "PreconditionFailed")),
        ("If-Match", "\"other\", \"781e5e245d69b566979b86e28d23f2c7\"", DONE),
        ("acl", "public-read", (400, "AccessControlListNotSupported")),
        ("tagging", "<Tagging>", MALFORMED_XML),
        ("tagging", "<Tagging></Tagging>", DONE),
        ("tagging", "<Other/>", DONE),
        ("tagging", &reserved, (400, "InvalidTag")),
        ("x-amz-meta-a", &much, (400, "MetadataTooLarge")),
        ("x-amz-storage-class", "standard", DONE),
        ("x-amz-storage-class", "COLD", (400, "InvalidStorageClass")),
        ("x-amz-website-redirect-location", "other", (400, "InvalidRedirectLocation")),
        ("x-amz-copy-source", "a/b", DONE),
        ("x-amz-trailer", "x-amz-checksum-crc32", DONE),
        ("x-amz-content-sha256", "UNSIGNED-PAYLOAD", DONE),
        ("x-amz-decoded-content-length", "10", DONE),
        ("x-amz-object-lock-legal-hold", "ON", (400, "InvalidRequest")),
        ("x-amz-server-side-encryption", "AES128", INVALID),
        ("x-amz-security-token", "stray", (400, "InvalidToken")),
        ("bucket", &home.name, DONE),
        ("bucket", "fields-other", DENIED),
        ("submit", "Upload", DONE),
    ];
    let mut cases: Vec<_> = fields.map(|(name, value, outcome)| (form(home, &[(name, value)]), outcome)).into();
    let headers = [("authorization", "AWS a:b"), ("content-md5", FILE_MD5), ("if-none-match", "*")];
    cases.extend(headers.map(|(name, value)| (form(home, &[]).header(name, value), UNSUPPORTED)));
    let of_key = |key: &str| post(home, body(&[("key", key)], ""));
    let sender = [("referer", "page"), ("user-agent", "browser"), ("x-forwarded-for", "192.0.2.1"), ("x-forwarded-proto", "https")];
    cases.extend([
        (form(home, &[]).header("x-amz-user-agent", "a tool").query("own", "1"), DONE),
        (form(home, &[]).query("acl", "1"), UNSUPPORTED),
        (form(home, &[]).query("delete", ""), UNSUPPORTED),
        (Request { path: home.object("POST", KEY.1).path, ..form(home, &[]) }.query("uploads", ""), UNSUPPORTED),
        (form(home, &[]).tamper(Tamper { content_length: Some(None), ..Tamper::default() }), (411, "MissingContentLength")),
        (of_key(""), INVALID),
        (of_key(&format!("open/{}", "k".repeat(1019))), DONE),
        (of_key(&format!("open/{}", "k".repeat(1020))), (400, "KeyTooLongError")),
        // A policy sees the sender of the POST.
        (sender.iter().fold(of_key("page/a"), |request, (name, value)| request.header(name, *value)), DONE),
        (of_key("page/a"), DENIED),
    ]);
    cases
}

fn layouts(home: &Tenant) -> Vec<(Request, Outcome)> {
    let plain = body(&[KEY], "");
    let typed = |kind: &str, body: &str| home.bucket("POST").header("content-type", kind).source(body.to_owned());
    let changed = |from: &str, to: &str| post(home, plain.replacen(from, to, 1));
    let (longest, large) = ("b".repeat(70), |kib: usize| "x".repeat(kib << 10));
    let swelling = body(&[KEY, ("x-ignore-name", &"${filename}".repeat(700))], &format!("; filename=\"{}\"", "n".repeat(100)));
    let latin = plain.bytes().map(|byte| if byte == b'/' { 0xff } else { byte }).collect::<Vec<u8>>();
    vec![
        (post(home, format!("a preamble\r\n{plain}an epilogue")), DONE),
        (post(home, plain.trim_end().to_owned()), DONE),
        (typed("Multipart/Form-Data ; charset=utf-8; Boundary=\"border\"", &plain), DONE),
        (typed(&format!("multipart/form-data; boundary={longest}; charset=utf-8"), &plain.replace("border", &longest)), DONE),
        (
            changed("Content-Disposition: form-data; name=\"key\"", "Content-Type: text/plain\r\ncontent-disposition:form-data;NAME=key"),
            DONE,
        ),
        (changed("\"file\"", "\"File\""), DONE),
        (form(home, &[("x-ignore-many", ""); 99]), DONE),
        (form(home, &[("x-ignore-many", ""); 100]), TOO_MUCH),
        (form(home, &[("x-ignore-a", &large(31)), ("x-ignore-b", &large(32))]), DONE),
        (post(home, format!("{}\r\n{}", large(32), body(&[KEY, ("x-ignore-b", &large(32))], ""))), TOO_MUCH),
        (post(home, large(65)), TOO_MUCH),
        (post(home, swelling), TOO_MUCH),
        (typed("multipart/form-data", &plain), MALFORMED),
        (typed("multipart/form-data; boundary=other", &plain), MALFORMED),
        // The file would be cut short at the boundary within it.
        (changed(FILE, "01\r\n--borderline\r\n23"), MALFORMED),
        (changed("; name=\"key\"", ""), MALFORMED),
        (changed("\r\n--border--\r\n", ""), MALFORMED),
        (changed("\"file\"", "\"other\""), INVALID),
        (home.bucket("POST").header("content-type", TYPE).source(latin), INVALID),
    ]
}

/// Forms that are signed by version 2, which adds no field that needs a condition.
fn policies(home: &Tenant) -> Vec<(Request, Outcome)> {
    let Signer::Key(keys) = &home.root else { return Vec::new() };
    let signed = |encoded: &str, fields: &[(&str, &str)]| {
        let signature = BASE64.encode(mac::<Hmac<sha1::Sha1>>(keys.secret_key.as_bytes(), encoded));
        form(home, &[fields, &[("AWSAccessKeyId", &keys.access_key), ("policy", encoded), ("signature", &signature)]].concat())
    };
    let bucket = format!(r#"{{"bucket":"{}"}},"#, home.name);
    let text =
        |more: &str| format!(r#"{{"expiration":"2999-01-01T00:00:00.000Z","conditions":[{bucket}["starts-with","$key",""],{more}]}}"#);
    let conditions = [
        (r#"["eq","$x-amz-meta-a","\$5"] , "#, ("x-amz-meta-a", "$5"), DONE),
        (r#"["EQ","$X-Amz-Meta-A","a\",]"]"#, ("x-amz-meta-a", "a\",]"), DONE),
        (r#"{"x-amz-meta-a":"a,}",}"#, ("x-amz-meta-a", "a,}"), DONE),
        (r#"["eq","$x-ignore-a","\v"]"#, ("x-ignore-a", "\u{b}"), DONE),
        (r#"["eq","$success_action_status",200]"#, ("success_action_status", "200"), OK),
        (r#"["starts-with","$content-type",""]"#, ("Content-Type", "a/b, c/d"), DONE),
        (r#"["starts-with","$content-type","text/"]"#, ("Content-Type", "text/a, text/b"), DONE),
        (r#"["starts-with","$content-type","text/"]"#, ("Content-Type", "a/b, text/b"), DENIED),
        (r#"["starts-with","$x-amz-meta-a","b"]"#, ("x-amz-meta-a", "ab"), DENIED),
        (r#"["eq","$x-amz-meta-a","a"]"#, ("x-amz-meta-a", "A"), DENIED),
        (r#"["eq","$x-amz-meta-a","a"]"#, ("x-amz-meta-a", "ab"), DENIED),
        (r#"["eq","x-amz-meta-a","a"]"#, ("x-ignore-a", ""), DENIED),
        (r#"["starts-with","$x-amz-meta-a",""]"#, ("x-amz-meta-ab", "1"), DENIED),
        (r#"["content-length-range","10","10"]"#, ("x-ignore-a", ""), DONE),
        (r#"["content-length-range",0,9],["content-length-range",0,99]"#, ("x-ignore-a", ""), (400, "EntityTooLarge")),
        (r#"["content-length-range",0,99],["content-length-range",11,99]"#, ("x-ignore-a", ""), (400, "EntityTooSmall")),
        (r#"["content-length-range",-1,99]"#, ("x-ignore-a", ""), UNREADABLE),
        (r#"["eq","$Content-Length",10]"#, ("x-ignore-a", ""), DONE),
        (r#"["eq","$Content-Length",9]"#, ("x-ignore-a", ""), (400, "EntityTooLarge")),
        (r#"["eq","$Content-Length",11]"#, ("x-ignore-a", ""), (400, "EntityTooSmall")),
    ];
    let mut cases: Vec<_> = conditions.map(|(more, field, outcome)| (signed(&BASE64.encode(text(more)), &[field]), outcome)).into();
    let changes = [
        (bucket.as_str(), "", DENIED),
        ("\"expiration\"", "\"expires\"", UNREADABLE),
        ("\"conditions\"", "\"other\":1,\"conditions\"", UNREADABLE),
        ("T00:00:00.000Z", "", UNREADABLE),
    ];
    cases.extend(changes.map(|(from, to, outcome)| (signed(&BASE64.encode(text("").replace(from, to)), &[]), outcome)));
    let mut broken = BASE64.encode(text(""));
    broken.insert_str(76, "\r\n");
    cases.extend([(signed(&broken, &[]), DONE), (signed("no base64", &[]), UNREADABLE)]);
    cases
}

/// A part of a signature must not pass for none: everybody may write here.
fn signatures(home: &Tenant) -> Vec<(Request, Outcome)> {
    let credential = format!("{}/20300131/us-east-1/s3/aws4_request", home.root.access_key());
    let newer = [
        ("x-amz-algorithm", "AWS4-HMAC-SHA256"),
        ("x-amz-credential", &credential),
        ("x-amz-signature", "00"),
        ("x-amz-date", "20300131T000000Z"),
        ("policy", "e30="),
    ];
    let older = [("AWSAccessKeyId", home.root.access_key()), ("signature", "AA=="), ("policy", "e30=")];
    let mut cases = Vec::new();
    for (all, telling) in [(&newer[..], 3), (&older[..], 2)] {
        cases.push((form(home, all), (403, "SignatureDoesNotMatch")));
        cases.extend((0..all.len()).map(|at| (form(home, &[&all[..at], &all[at + 1..]].concat()), INVALID)));
        cases.extend((0..telling).map(|at| (form(home, &all[at..=at]), INVALID)));
    }
    let changes = [
        ("SHA256", "SHA512", INVALID),
        ("us-east-1", "elsewhere", INVALID),
        ("/s3/", "/sts/", INVALID),
        ("/aws4_request", "", INVALID),
        ("20300131T", "20300130T", INVALID),
        ("T000000Z", "T250000Z", INVALID),
        (home.root.access_key(), "NOBODY", UNKNOWN_KEY),
    ];
    cases.extend(changes.map(|(from, to, outcome)| (post(home, body(&[&[KEY], &newer[..]].concat(), "").replace(from, to)), outcome)));
    cases
}

async fn names(asker: &mut Asker, home: &Tenant) {
    let names = [(r#""a;b \"c\".txt""#, r#"a;b "c".txt"#), ("plain.txt", "plain.txt"), (r#""x/y\ü+%41?#&<""#, "ü+%41?#&<")];
    for (written, name) in names {
        let fields = [("key", "open/${filename}/${filename}"), ("success_action_status", "201")];
        let answer = asker.expect(&Signer::Anonymous, post(home, body(&fields, &format!("; filename={written}"))), (201, "")).await;
        let key = format!("open/{name}/{name}");
        asker.same(&answer, "the key", answer.text(&["Key"]), &key);
        asker.expect(&home.root, home.object("HEAD", &key), OK).await;
    }
}

async fn addresses(asker: &mut Asker, home: &Tenant) {
    let (created, host) = (|| form(home, &[("success_action_status", "201")]), format!("{}.{DOMAIN}", home.name));
    let direct = [
        (created().header("host", "gateway.test"), format!("http://gateway.test/{}/open/a", home.name)),
        (
            Request { path: "/".to_owned(), ..created() }.header("host", &host).header("x-forwarded-proto", "https"),
            format!("https://{host}/open/a"),
        ),
    ];
    for (request, address) in direct {
        let answer = asker.expect(&Signer::Anonymous, request, (201, "")).await;
        let told = [answer.header("location"), answer.text(&["Location"])].map(|told| told.replace("%2F", "/"));
        asker.same(&answer, "the location", told, [address.clone(), address]);
    }
    let redirected = form(home, &[("redirect", "http://page.test/a b"), ("success_action_status", "200")]);
    let answer = asker.expect(&Signer::Anonymous, redirected, (303, "")).await;
    let (page, query) = answer.header("location").split_once('?').unwrap_or_default();
    asker.same(&answer, "the page, and whether the bucket follows", (page, query.starts_with("bucket=")), ("http://page.test/a%20b", true));
    // A refusal is never redirected.
    let damaged = form(home, &[("success_action_redirect", "http://page.test/"), ("Content-MD5", OTHER_MD5)]);
    asker.expect(&Signer::Anonymous, damaged, (400, "BadDigest")).await;
}
