//! The header `x-amz-expiration`, through all layers.

use crate::cluster::served;
use jepsen_like::s3::Request;
use runtime::process::block_on;
use runtime::time;
use std::time::Duration;

#[test]
fn reads_and_writes_tell_the_expiry_under_the_latest_rules() {
    block_on(async {
        let (client, _server) = served().await;
        let object = |method| Request::object(method, "bucket", "logs/1");
        let lifecycle = |method| Request::bucket(method, "bucket").query("lifecycle", "");
        let told = async |request: Request| client.call(&request).await.unwrap().header("x-amz-expiration").to_owned();
        assert_eq!(told(object("PUT").source("hello")).await, "");
        for id in ["first", "second"] {
            let action = "<Status>Enabled</Status><Expiration><Date>2100-01-01T00:00:00Z</Date></Expiration>";
            let rules =
                format!("<LifecycleConfiguration><Rule><ID>{id}</ID><Prefix>logs/</Prefix>{action}</Rule></LifecycleConfiguration>");
            client.call(&lifecycle("PUT").source(rules)).await.unwrap();
            // On a slow machine the first answers do not wait for the rules.
            let begun = time::now();
            while told(object("HEAD")).await.is_empty() {
                assert!(time::since(begun) < Duration::from_secs(120), "the rules never come");
                time::sleep(Duration::from_millis(50)).await;
            }
            let created = client.call(&object("POST").query("uploads", "")).await.unwrap().xml().await.unwrap();
            let of_upload = |method| object(method).query("uploadId", created.text_of("UploadId"));
            let part = client.call(&of_upload("PUT").query("partNumber", "1").source("hello")).await.unwrap();
            let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag"));
            let complete = of_upload("POST").source(format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"));
            let copy = |key| Request::object("PUT", "bucket", key).header("x-amz-copy-source", "/bucket/logs/1");
            for request in [complete, object("PUT").source("hello"), object("GET"), object("HEAD"), copy("logs/2")] {
                assert_eq!(told(request).await, format!("expiry-date=\"Fri, 01 Jan 2100 00:00:00 GMT\", rule-id=\"{id}\""));
            }
            for request in [copy("other"), object("GET").query("versionId", "null"), object("HEAD").query("versionId", "null")] {
                assert_eq!(told(request).await, "");
            }
        }
        client.call(&lifecycle("DELETE")).await.unwrap();
        assert_eq!(told(object("HEAD")).await, "");
    });
}
