//! Configurations that cannot be changed: what reads say, and which changes are accepted.

use crate::cluster::served;
use jepsen_like::s3::{Auth, Client, Request};
use runtime::process::block_on;

/// Asserts the status and a part of the body, and returns the body.
pub(crate) async fn expect(client: &Client, request: Request, status: u16, part: &str) -> String {
    let reply = client.send(&request).await.unwrap();
    let answered = reply.status;
    let body = String::from_utf8(reply.bytes(1 << 20).await.unwrap().to_vec()).unwrap();
    assert!(answered == status && body.contains(part), "{request:?}: {answered} {body}");
    body
}

#[test]
fn reads_and_deletions_find_nothing_set_and_leave_the_bucket() {
    let mut cases = vec![
        ("GET", "acl", 200, "<Permission>FULL_CONTROL<"),
        ("GET", "ownershipControls", 200, "<ObjectOwnership>BucketOwnerEnforced<"),
        ("GET", "requestPayment", 200, "<Payer>BucketOwner<"),
        ("GET", "accelerate", 200, "\"></AccelerateConfiguration>"),
        ("GET", "logging", 200, "\"></BucketLoggingStatus>"),
        ("GET", "notification", 200, "\"></NotificationConfiguration>"),
        ("GET", "policy", 404, ">NoSuchBucketPolicy<"),
        ("GET", "policy", 404, "<BucketName>bucket<"),
        ("GET", "policyStatus", 404, ">NoSuchBucketPolicy<"),
        ("GET", "cors", 404, ">NoSuchCORSConfiguration<"),
        ("GET", "website", 404, ">NoSuchWebsiteConfiguration<"),
        ("GET", "replication", 404, ">ReplicationConfigurationNotFoundError<"),
        ("GET", "encryption", 404, ">ServerSideEncryptionConfigurationNotFoundError<"),
        ("GET", "publicAccessBlock", 404, ">NoSuchPublicAccessBlockConfiguration<"),
        ("GET", "object-lock", 404, ">ObjectLockConfigurationNotFoundError<"),
        ("GET", "abac", 200, "\"><Status>Disabled</Status></AbacStatus>"),
        ("GET", "default-storage-class", 200, "<DefaultStorageClass>STANDARD<"),
        ("GET", "metadataConfiguration", 404, ">MetadataConfigurationNotFound<"),
        ("GET", "metadataTable", 404, ">MetadataTableConfigurationNotFound<"),
    ];
    cases.extend(["policy", "cors", "website", "replication", "encryption", "publicAccessBlock"].map(|name| ("DELETE", name, 204, "")));
    let lists = ["analytics", "intelligent-tiering", "inventory", "metrics"];
    cases.extend(lists.map(|name| ("GET", name, 200, "\"><IsTruncated>false</IsTruncated></List")));
    block_on(async {
        let (client, _server) = served().await;
        for (method, name, status, part) in cases {
            let request = |bucket| Request::bucket(method, bucket).query(name, "");
            expect(&client, request("bucket"), status, part).await;
            expect(&client, request("missing"), 404, ">NoSuchBucket<").await;
            expect(&client, request("bucket").auth(Auth::Anonymous), 403, ">AccessDenied<").await;
        }
        for (method, name) in lists.into_iter().flat_map(|name| [("GET", name), ("DELETE", name)]) {
            expect(&client, Request::bucket(method, "bucket").query(name, "").query("id", "a"), 404, ">NoSuchConfiguration<").await;
        }
        let annotations = || Request::object("GET", "bucket", "a<b").query("annotation", "");
        expect(&client, annotations(), 404, ">NoSuchKey<").await;
        expect(&client, Request::object("PUT", "bucket", "a<b"), 200, "").await;
        expect(&client, annotations(), 200, "<Key>a&lt;b</Key><AnnotationCount>0<").await;
        expect(&client, annotations().query("annotationName", "a"), 404, ">NoSuchAnnotation<").await;
        expect(&client, annotations().auth(Auth::Anonymous), 403, ">AccessDenied<").await;
        for name in ["retention", "legal-hold"] {
            expect(&client, Request::object("GET", "bucket", "key").query(name, ""), 400, "missing Object Lock").await;
        }
    });
}

#[test]
fn only_what_holds_anyway_can_be_put() {
    block_on(async {
        let (client, _server) = served().await;
        for (name, root, holds, other, named) in [
            ("requestPayment", "RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>", "<Payer>Requester</Payer>", "Requester"),
            ("accelerate", "AccelerateConfiguration", "<Status>Suspended</Status>", "<Status>Enabled</Status>", "Enabled"),
            ("logging", "BucketLoggingStatus", "", "<LoggingEnabled><TargetGrants/></LoggingEnabled>", "TargetGrants"),
            ("notification", "NotificationConfiguration", "", "<EventBridgeConfiguration/>", "EventBridge"),
        ] {
            let put = |bucket, inner: &str| Request::bucket("PUT", bucket).query(name, "").source(format!("<{root}>{inner}</{root}>"));
            expect(&client, put("bucket", holds), 200, "").await;
            expect(&client, put("bucket", other), 501, named).await;
            expect(&client, put("missing", holds), 404, ">NoSuchBucket<").await;
            expect(&client, Request::bucket("PUT", "bucket").query(name, ""), 400, "").await;
            if !holds.is_empty() {
                expect(&client, put("bucket", &other.replace(named, "Unknown")), 400, ">MalformedXML<").await;
                expect(&client, put("bucket", &format!("{holds}{other}")), 400, ">MalformedXML<").await;
            }
        }
        for name in ["inventory", "metrics"] {
            expect(&client, Request::bucket("PUT", "bucket").query(name, "").source("<A/>"), 501, name).await;
        }
    });
}
