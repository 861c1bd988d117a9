//! Uploads by POST form, through all layers.

use crate::cluster::{BLOB_BYTES, Cluster, INLINE_BYTES, noise, served};
use crate::unset::expect;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use control::settings::{Behaviour, LiveSettings};
use hmac::{Hmac, KeyInit, Mac};
use jepsen_like::s3::{Auth, Checksum, Client, Credentials, Request};
use runtime::process::block_on;
use serde_json::{Value, json};

/// The fields before the file, and those behind it.
#[derive(Clone, Default)]
struct Form(Vec<(&'static str, String)>, Vec<(&'static str, String)>);

impl Form {
    /// Signed for any values of `fields` that meet `conditions`.
    fn signed(fields: &[(&'static str, &str)], conditions: &[Value]) -> Form {
        let mut all = [conditions, &[json!({"bucket": "bucket"})]].concat();
        all.extend(fields.iter().map(|(name, _)| json!(["starts-with", format!("${name}"), ""])));
        let policy = BASE64.encode(json!({"expiration": "2200-01-01T00:00:00Z", "conditions": all}).to_string());
        let mac = Hmac::<sha1::Sha1>::new_from_slice(b"secret").unwrap().chain_update(&policy).finalize().into_bytes();
        let form = fields.iter().fold(Form::default(), |form, (name, value)| form.with(name, value));
        form.with("AWSAccessKeyId", "key").with("policy", &policy).with("signature", &BASE64.encode(mac))
    }

    fn with(self, name: &'static str, value: &str) -> Form {
        let mut form = self.without(name);
        form.0.push((name, value.to_owned()));
        form
    }

    fn without(mut self, name: &str) -> Form {
        self.0.retain(|(other, _)| *other != name);
        self
    }

    fn bytes(&self, file: &[u8]) -> Vec<u8> {
        let head = |name: &str| format!("--boundary\r\nContent-Disposition: form-data; name=\"{name}\"; filename=\"é &.txt\"\r\n\r\n");
        let parts = |fields: &[(&str, String)]| fields.iter().map(|(name, value)| head(name) + value + "\r\n").collect::<String>();
        [parts(&self.0).as_bytes(), head("file").as_bytes(), file, b"\r\n", parts(&self.1).as_bytes(), b"--boundary--\r\n"].concat()
    }

    fn post(&self, file: &[u8]) -> Request {
        post("bucket", self.bytes(file))
    }
}

fn post(bucket: &str, body: Vec<u8>) -> Request {
    Request::bucket("POST", bucket).auth(Auth::Anonymous).header("content-type", "multipart/form-data; boundary=boundary").source(body)
}

fn get(key: &str) -> Request {
    Request::object("GET", "bucket", key)
}

async fn code(client: &Client, request: Request) -> String {
    client.call(&request).await.map_or_else(|error| error.code().map_or(error.to_string(), str::to_owned), |reply| reply.status.to_string())
}

#[test]
fn a_form_stores_exactly_its_file_or_nothing() {
    block_on(async {
        let (client, _server) = served().await;
        refused_forms_leave_nothing(&client).await;
        files_end_at_their_boundary(&client).await;
        fields_describe_the_object(&client).await;
        metadata_is_any_text(&client).await;
        client.call(&Form::signed(&[("key", "moved"), ("x-amz-website-redirect-location", "/new")], &[]).post(b"")).await.unwrap();
        assert_eq!(client.call(&get("moved")).await.unwrap().header("x-amz-website-redirect-location"), "/new");
        success_is_told_as_asked(&client).await;
    });
}

#[test]
fn the_policy_of_a_form_sees_the_slash_that_its_key_then_loses() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        let mut settings = cluster.parts.0.clone();
        settings.live = LiveSettings::fixed(Behaviour { drop_leading_slash: true, ..crate::cluster::behaviour() });
        let gateway = gateway::Gateway::start(settings, cluster.parts.1.clone()).await.unwrap();
        let client = Client::new(gateway.address(), Credentials::new("key", "secret"), "us-east-1");
        let form = |key, start| Form::signed(&[("key", key), ("success_action_status", "201")], &[json!(["starts-with", "$key", start])]);
        assert_eq!(code(&client, form("/up/a", "up/").post(b"")).await, "AccessDenied");
        assert_eq!(code(&client, form("/up/../a", "/up/").post(b"")).await, "InvalidArgument");
        let file = noise(INLINE_BYTES + 1, 1);
        let answer = client.call(&form("/up//a", "/up/").post(&file)).await.unwrap().bytes(1 << 20).await.unwrap();
        assert!(String::from_utf8_lossy(&answer).contains("/bucket/up%2Fa</Location><Bucket>bucket</Bucket><Key>up/a<"), "{answer:?}");
        assert_eq!(cluster.get("bucket", "up/a").await.unwrap(), file);
    });
}

async fn refused_forms_leave_nothing(client: &Client) {
    let good = || Form::signed(&[("key", "k")], &[]);
    let also = |name, value| Form::signed(&[("key", "k"), (name, value)], &[]);
    let within = |least: usize, most: usize| Form::signed(&[("key", "k")], &[json!(["content-length-range", least, most])]);
    for (form, expected) in [
        (good().with("acl", "private"), "AccessDenied"),
        (good().with("bucket", "other"), "AccessDenied"),
        (Form::default().with("key", "k"), "AccessDenied"),
        (good().without("policy"), "InvalidArgument"),
        (good().without("signature"), "InvalidArgument"),
        (good().with("signature", "AAAA"), "SignatureDoesNotMatch"),
        (good().with("AWSAccessKeyId", "nobody"), "InvalidAccessKeyId"),
        (good().with("key", ""), "InvalidArgument"),
        (good().with("key", &"k".repeat(1025)), "KeyTooLongError"),
        (Form(good().without("key").0, good().0), "InvalidArgument"),
        (also("x-amz-website-redirect-location", "other"), "InvalidRedirectLocation"),
        (also("content-language", "b\r\nc: d"), "InvalidArgument"),
        (also("x-amz-checksum-crc32", "AAAAAA=="), "BadDigest"),
        (also("tagging", "a=b"), "MalformedXML"),
        (within(0, 0), "EntityTooLarge"),
        (within(0, 4), "EntityTooLarge"),
        (within(6, 9), "EntityTooSmall"),
    ] {
        assert_eq!(code(client, form.post(b"hello")).await, expected, "{:?}", form.0);
    }
    let wrong = |form: Form| form.with("signature", "AAAA").post(b"");
    expect(client, wrong(good()), 403, "<StringToSign>eyJ").await;
    expect(client, wrong(also("x-amz-security-token", "a")), 403, "<StringToSign>REDACTED<").await;
    let large = noise(BLOB_BYTES + 1, 1);
    assert_eq!(code(client, within(0, BLOB_BYTES).post(&large)).await, "EntityTooLarge");
    assert_eq!(code(client, within(1, 9).post(b"")).await, "EntityTooSmall");
    assert_eq!(code(client, post("bucket", good().bytes(&large)[..BLOB_BYTES].to_vec())).await, "MalformedPOSTRequest");
    assert_eq!(code(client, good().post(b"").header("if-none-match", "*")).await, "NotImplemented");
    client.create_bucket("other").await.unwrap();
    for form in [good(), good().with("bucket", "bucket")] {
        assert_eq!(code(client, post("other", form.bytes(b"hello"))).await, "AccessDenied");
    }
    assert_eq!(code(client, get("k")).await, "NoSuchKey");
}

async fn files_end_at_their_boundary(client: &Client) {
    for bytes in [0, 1, INLINE_BYTES, 65_520, 128 << 10, BLOB_BYTES, BLOB_BYTES + 1] {
        let encrypted = ("x-amz-server-side-encryption", "AES256");
        for (most, option) in [(bytes, ("acl", "private")), (usize::MAX, ("acl", "")), (bytes, encrypted), (usize::MAX, encrypted)] {
            let file = noise(bytes, most as u64);
            let mut form = Form::signed(&[("key", "k"), option], &[json!(["content-length-range", bytes, most])]);
            form.1.push(("key", "ignored".repeat(3000)));
            assert_eq!(code(client, form.post(&file)).await, "204", "{bytes} {option:?}");
            assert!(client.call_whole(&get("k")).await.unwrap().1 == file, "{bytes} {option:?}");
        }
    }
}

async fn fields_describe_the_object(client: &Client) {
    let sum = Checksum::Sha256.of(b"hello");
    let kept = [("content-type", "text/x"), ("expires", "0"), ("x-amz-meta-a", "b"), ("x-amz-checksum-sha256", &sum)];
    let tagging = "<Tagging><TagSet><Tag><Key>a b</Key><Value>c+=</Value></Tag></TagSet></Tagging>";
    let other = [("key", "/in/${filename}"), ("tagging", tagging), ("x-amz-checksum-algorithm", "sha256"), ("If-None-Match", "*")];
    let form = Form::signed(&[kept, other].concat(), &[json!({"key": "/in/é &.txt"})]);
    assert_eq!(code(client, form.post(b"hello").header("cache-control", "no-cache")).await, "204");
    assert_eq!(code(client, form.post(b"hello")).await, "PreconditionFailed");
    let reply = client.call(&get("/in/é &.txt").header("x-amz-checksum-mode", "ENABLED")).await.unwrap();
    assert_eq!(kept.map(|(name, _)| (name, reply.header(name))), kept);
    assert_eq!(reply.header("cache-control"), "", "no policy covers the headers of the POST");
    let (_, tags) = client.call_whole(&get("/in/é &.txt").query("tagging", "")).await.unwrap();
    assert!(String::from_utf8_lossy(&tags).contains("<Key>a b</Key><Value>c+=</Value>"));
}

async fn metadata_is_any_text(client: &Client) {
    let mut fields = vec![("key", "k"), ("x-amz-meta-lines", "a\r\nb"), ("x-amz-meta-größe", "1"), ("x-amz-copy-source", "a/b")];
    fields.push(("x-amz-meta-city", " tokyo\u{3000} "));
    fields.extend((0..120).map(|number| (&*format!("x-amz-meta-{number}").leak(), "v")));
    assert_eq!(code(client, Form::signed(&fields, &[]).post(b"hello").header("x-amz-cf-id", "a")).await, "204");
    fields.truncate(5);
    assert_eq!(code(client, Form::signed(&fields, &[]).post(b"hello")).await, "204");
    let reply = client.call(&get("k")).await.unwrap();
    assert_eq!((reply.header("x-amz-meta-lines"), reply.header("x-amz-missing-meta")), ("=?UTF-8?B?YQ0KYg==?=", "1"));
    assert_eq!(reply.header("x-amz-meta-city"), "=?UTF-8?B?dG9reW/jgIA=?=", "only the ASCII blanks are dropped");
}

async fn success_is_told_as_asked(client: &Client) {
    let object = format!("http://{}/bucket/a%26b", client.endpoint());
    let page = "https://page.test/?a=1&bucket=bucket&key=a%26b&etag=%225d41402abc4b2a76b9719d911017c592%22#end";
    for (name, value, status, location) in [
        ("success_action_status", "200", 200, object.as_str()),
        ("success_action_status", "201", 201, &object),
        ("success_action_status", "404", 204, &object),
        ("success_action_redirect", "https://page.test/?a=1#end", 303, page),
        ("redirect", "https://page.test/?a=1#end", 303, page),
        ("success_action_redirect", "javascript://page.test/", 204, &object),
        ("success_action_redirect", "/relative", 204, &object),
    ] {
        let reply = client.send(&Form::signed(&[("key", "a&b"), (name, value)], &[]).post(b"hello")).await.unwrap();
        assert_eq!((reply.status, reply.header("location")), (status, location), "{value}");
        if status == 201 {
            assert_eq!(reply.xml().await.unwrap().text_of("Key"), "a&b");
        }
    }
}

#[test]
fn a_form_chooses_the_storage_class() {
    block_on(async {
        let (client, _server) = served().await;
        let form = |class| Form::signed(&[("key", "key"), ("x-amz-storage-class", class)], &[]).post(b"hello");
        expect(&client, form("COLD"), 400, ">InvalidStorageClass<").await;
        expect(&client, form("ONEZONE_IA"), 204, "").await;
        expect(&client, Request::bucket("GET", "bucket"), 200, "<StorageClass>ONEZONE_IA<").await;
    });
}
