//! Requests that S3 serves, and that s3s would refuse or answer with 500 if it were left to its defaults.

use crate::cluster::{noise, served};
use crate::unset::expect;
use jepsen_like::s3::{Auth, Request, Tamper};
use runtime::process::block_on;

const LINK: Auth = Auth::Query { expires_s: 600 };

fn object(method: &str, key: &str) -> Request {
    Request::object(method, "bucket", key)
}

fn setting(method: &str, name: &str) -> Request {
    Request::bucket(method, "bucket").query(name, "")
}

fn with_unsigned(mut request: Request, name: &str, value: &str) -> Request {
    request.tamper.unsigned_headers.push((name.into(), value.into()));
    request
}

#[test]
fn a_request_that_passes_s3s_twice_may_be_large() {
    block_on(async {
        let (client, _server) = served().await;
        // The spelling of the class needs a second pass, and so does every document.
        expect(&client, object("PUT", "key").header("x-amz-storage-class", "standard").source(noise(3 << 19, 1)), 200, "").await;
        let document = format!("<Delete>{}<Object><Key>key</Key></Object></Delete>", " ".repeat(3 << 19));
        expect(&client, setting("POST", "delete").source(document), 200, "<Deleted><Key>key<").await;
    });
}

#[test]
fn the_id_of_an_operation_chooses_nothing() {
    block_on(async {
        let (client, _server) = served().await;
        expect(&client, object("PUT", "key").query("x-id", "Unknown").source("hello"), 200, "").await;
        expect(&client, object("GET", "key").query("x-id", "GetObjectAcl"), 200, "hello").await;
        expect(&client, object("GET", "key").query("annotation", "").query("x-id", "ListObjectAnnotations"), 200, "<AnnotationCount>")
            .await;
    });
}

#[test]
fn headers_that_the_gate_adds_need_no_signature_and_those_of_a_client_do() {
    block_on(async {
        let (client, _server) = served().await;
        let link = || object("PUT", "key").query("x-amz-meta-a", "größe").source("hello").auth(LINK);
        expect(&client, with_unsigned(link(), "x-amz-user-agent", "a tool"), 200, "").await;
        let plain_date = Tamper { plain_date: true, ..Tamper::default() };
        let head = client.call(&object("HEAD", "key").tamper(plain_date)).await.unwrap();
        assert_eq!(head.header("x-amz-meta-a"), "=?UTF-8?B?Z3LDtsOfZQ==?=");
        expect(&client, object("PUT", "copy").query("x-amz-copy-source", "bucket/key").auth(LINK), 200, "<CopyObjectResult").await;

        for (name, value) in [("x-amz-meta-b", "1"), ("x-amz-date", "20130524T000000Z"), ("x-amz-trailer", "x-amz-checksum-crc32")] {
            expect(&client, with_unsigned(link(), name, value), 403, "<HeadersNotSigned>").await;
        }
        let mut widened = link();
        widened.tamper.unsigned_query = "&x-amz-acl=public-read".into();
        expect(&client, widened, 403, ">SignatureDoesNotMatch<").await;
        let wrong_hash = link().query("x-amz-content-sha256", "0".repeat(64));
        expect(&client, wrong_hash, 400, ">XAmzContentSHA256Mismatch<").await;
    });
}

#[test]
fn a_character_that_xml_cannot_carry_is_replaced_in_every_answer() {
    const KEY: &str = "a\u{1}\u{ffff}\rb";
    const SHOWN: &str = ">a\u{fffd}\u{fffd}&#13;b<";
    const WRITTEN: &str = "a&#1;&#xFFFF;&#13;b";
    block_on(async {
        let (client, _server) = served().await;
        expect(&client, object("PUT", KEY), 200, "").await;
        let begun = expect(&client, object("POST", KEY).query("uploads", ""), 200, SHOWN).await;
        let id = begun.split_once("<UploadId>").unwrap().1.split_once('<').unwrap().0;
        let rule = format!(
            "<Rule><Status>Enabled</Status><Filter><Prefix>{WRITTEN}</Prefix></Filter><Expiration><Days>9</Days></Expiration></Rule>"
        );
        expect(&client, setting("PUT", "lifecycle").source(format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>")), 200, "")
            .await;
        for request in [
            Request::bucket("GET", "bucket"),
            Request::bucket("GET", "bucket").query("list-type", "2"),
            Request::new("GET", "/").query("prefix", KEY),
            setting("GET", "versions"),
            setting("GET", "uploads"),
            setting("GET", "lifecycle"),
            object("GET", KEY).query("uploadId", id),
            setting("POST", "delete").source(format!("<Delete><Object><Key>{WRITTEN}</Key></Object></Delete>")),
        ] {
            expect(&client, request, 200, SHOWN).await;
        }
        expect(&client, object("GET", KEY), 404, SHOWN).await;
        let location = "<CreateBucketConfiguration><LocationConstraint>a&#1;-1</LocationConstraint></CreateBucketConfiguration>";
        expect(&client, Request::bucket("PUT", "other").source(location), 400, "The a\u{fffd}-1 location").await;
    });
}

#[test]
fn a_document_that_s3s_refuses_gets_the_message_of_s3() {
    block_on(async {
        let (client, _server) = served().await;
        expect(&client, setting("PUT", "requestPayment"), 400, "<Message>Request Body is empty<").await;
        let empty = "<RequestPaymentConfiguration/>";
        expect(&client, setting("PUT", "requestPayment").source(empty), 400, "<Message>The XML you provided").await;
    });
}
