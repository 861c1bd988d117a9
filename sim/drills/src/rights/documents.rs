//! Which policies and ACLs are valid, which policies are public, and what a new bucket gets.

use jepsen_like::s3::Request;
use serde_json::{Value, json};
use sim::rights::asker::{Asker, DENIED, DONE, OK, Outcome, Signer};
use sim::rights::tenant::{Tenant, policy, statement, with};

const MALFORMED: Outcome = (400, "MalformedPolicy");

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    let open = with(statement("Allow", "s3:GetObject", &home.resource("/*")), "Principal", json!("*"));
    asker.pin();
    for text in asker.some(20, malformed(&home, &open)) {
        asker.note = text.chars().take(500).collect();
        asker.expect(&home.root, home.setting("PUT", "policy").source(text), MALFORMED).await;
    }
    for (name, element, is_public) in asker.some(8, publicity(&home)) {
        asker.note = policy(&[with(open.clone(), name, element)]);
        asker.expect(&home.root, home.setting("PUT", "policy").source(asker.note.clone()), DONE).await;
        let status = asker.expect(&home.root, home.setting("GET", "policyStatus"), OK).await;
        asker.same(&status, "IsPublic", status.text(&["IsPublic"]), if is_public { "true" } else { "false" });
    }
    asker.note.clear();
    asker.expect(&home.root, home.setting("PUT", "policy").source(policy(&[open])), DONE).await;
    let shown = asker.expect(&home.root, home.setting("GET", "policy"), OK).await;
    asker.same(&shown, "the type", shown.header("content-type"), "application/json");
    for (signer, request, outcome) in requests(&home) {
        asker.expect(&signer, request, outcome).await;
    }
    // Nothing outlives its bucket.
    asker.expect(&home.root, home.object("DELETE", "key"), DONE).await;
    asker.expect(&home.root, home.bucket("DELETE"), DONE).await;
    let shared = home.bucket("PUT").header("x-amz-object-ownership", "ObjectWriter").header("x-amz-acl", "authenticated-read");
    asker.expect(&Signer::Node, shared, OK).await;
    asker.settle().await;
    asker.expect_for_good(&Signer::Node, home.setting("GET", "policy"), (404, "NoSuchBucketPolicy")).await;
    asker.expect_for_good(&home.root, home.bucket("GET"), OK).await;
    asker.expect_for_good(&Signer::Anonymous, home.bucket("GET"), DENIED).await;
    asker.expect(&home.root, home.object("PUT", "key"), DENIED).await;
    asker.expect(&home.root, home.bucket("PUT"), (409, "BucketAlreadyExists")).await;
    let listed = asker.expect(&home.root, Request::new("GET", "/"), OK).await;
    asker.same(&listed, "the number of buckets", listed.xml.child("Buckets").map_or(0, |all| all.children.len()), 0);
    Some(())
}

fn malformed(home: &Tenant, open: &Value) -> Vec<String> {
    let condition = |operator: &str, key: &str, value: &str| ("Condition", json!({ operator: { key: value } }));
    let changes = [
        ("Effect", json!("allow")),
        ("Action", json!("s3:GetObjects")),
        ("Action", json!("sts:AssumeRole")),
        ("Action", json!("ec2:*")),
        ("Action", json!([])),
        ("Action", json!("s3:ListBucket")),
        ("NotAction", json!("s3:PutObject")),
        ("Resource", json!(home.resource(""))),
        ("Resource", json!(home.resource("-other/*"))),
        ("Resource", json!([home.resource("/*"), "arn:aws:s3:::other/*"])),
        ("Resource", json!(format!("{}/*", home.name))),
        ("Resource", json!(home.resource("/${aws:username"))),
        ("Resource", json!(home.resource("/${aws:unknown}"))),
        ("Principal", json!("ann")),
        ("Principal", json!({})),
        ("Principal", json!({ "AWS": "1234" })),
        ("Principal", json!({ "AWS": home.arn("user/*") })),
        ("Principal", json!({ "Federated": "issuer.test" })),
        ("Principal", json!({ "CanonicalUser": "abc" })),
        ("Unknown", json!("x")),
        condition("StringEqual", "aws:Referer", "x"),
        condition("ForSomeValues:StringEquals", "aws:Referer", "x"),
        condition("NullIfExists", "aws:Referer", "true"),
        condition("StringEquals", "aws:Referrer", "x"),
        condition("NumericEquals", "s3:max-keys", "many"),
        condition("DateEquals", "aws:CurrentTime", "soon"),
        condition("Bool", "aws:SecureTransport", "yes"),
        condition("IpAddress", "aws:SourceIp", "10.0.0.0/33"),
        condition("ArnLike", "aws:PrincipalArn", "ann"),
    ];
    let mut all: Vec<String> = changes.into_iter().map(|(name, element)| policy(&[with(open.clone(), name, element)])).collect();
    let text = policy(std::slice::from_ref(open));
    let (name, on_tags) = condition("StringEquals", "s3:ExistingObjectTag/a", "b");
    all.extend(["Effect", "Action", "Resource", "Principal"].map(|name| {
        let mut without = open.clone();
        without.as_object_mut().expect("a statement is an object").remove(name);
        policy(&[without])
    }));
    all.extend([
        policy(&[]),
        policy(&[with(with(open.clone(), "Action", json!("s3:DeleteObject")), name, on_tags)]),
        text.replace("2012-10-17", "2012-10-18"),
        text.replace("\"Principal\"", "\"NotPrincipal\""),
        text.replace("\"Effect\"", "\"Effect\":\"Deny\",\"Effect\""),
        text.replace("\"Version\"", "\"Edition\""),
        policy(&[with(open.clone(), "Sid", json!("x".repeat(20 << 10)))]),
    ]);
    all
}

/// An element of a statement that is public without it, and whether it still is.
fn publicity(home: &Tenant) -> Vec<(&'static str, Value, bool)> {
    let condition = |operator: &str, key: &str, value: Value, is_public| ("Condition", json!({ operator: { key: value } }), is_public);
    vec![
        ("Effect", json!("Deny"), false),
        ("Principal", json!({ "AWS": [home.arn("root"), "*"] }), true),
        ("Principal", json!({ "Service": "logging.s3.amazonaws.com" }), false),
        ("Action", json!(["S3:getobject", "s3:RestoreObject"]), true),
        condition("IpAddress", "aws:SourceIp", json!("10.0.0.0/8"), false),
        condition("IpAddress", "aws:SourceIp", json!(["10.0.0.0/8", "12.0.0.0/7"]), true),
        condition("IpAddress", "aws:SourceIp", json!("2001:db8::/32"), false),
        condition("IpAddress", "aws:SourceIp", json!("2001:db8::/31"), true),
        condition("NotIpAddress", "aws:SourceIp", json!("10.0.0.0/24"), true),
        condition("IpAddressIfExists", "aws:SourceIp", json!("10.0.0.0/24"), true),
        condition("StringEquals", "aws:SourceVpc", json!("vpc-1"), false),
        condition("ForAllValues:StringEquals", "aws:SourceVpc", json!("vpc-1"), true),
        condition("StringLike", "aws:SourceVpc", json!("vpc-*"), true),
        condition("StringEquals", "aws:userid", json!("anonymous"), true),
        condition("StringEquals", "aws:userid", json!(home.id.to_string()), false),
        condition("ArnEquals", "aws:PrincipalArn", json!(home.arn("root")), false),
        condition("StringEquals", "aws:Referer", json!("page"), true),
    ]
}

/// While everybody may read the objects.
fn requests(home: &Tenant) -> Vec<(Signer, Request, Outcome)> {
    let (root, get, acl) = (|| home.root.clone(), || home.object("GET", "key"), || home.object("PUT", "key").query("acl", ""));
    let copy = || home.object("PUT", "copy").header("x-amz-copy-source", format!("{}/key", home.name));
    let of_first = "<AccessControlPolicy><Owner><ID>keepstone</ID></Owner><AccessControlList></AccessControlList></AccessControlPolicy>";
    let (invalid, other) = ((400, "InvalidArgument"), || Request::bucket("PUT", "documents-other"));
    vec![
        (Signer::Anonymous, get(), OK),
        (Signer::Anonymous, get().query("response-content-type", "text/html"), (400, "InvalidRequest")),
        (Signer::Node, get().query("response-content-type", "text/html"), OK),
        (Signer::Anonymous, get().header("x-amz-security-token", "stray"), (400, "InvalidToken")),
        (Signer::Anonymous, Request::new("GET", "/"), DENIED),
        (Signer::Anonymous, other(), DENIED),
        (Signer::Anonymous, home.object("HEAD", "key").query("response-expires", "0"), (400, "InvalidRequest")),
        (Signer::Anonymous, get().query("response-expires", "0"), (400, "InvalidRequest")),
        (Signer::Anonymous, Request::bucket("POST", "documents-nowhere").query("delete", ""), (404, "NoSuchBucket")),
        (Signer::Anonymous, Request::object("PUT", "documents-nowhere", "key"), (404, "NoSuchBucket")),
        (root(), get().header("x-amz-expected-bucket-owner", &home.name), (400, "InvalidBucketOwnerAWSAccountID")),
        (root(), copy().header("x-amz-source-expected-bucket-owner", home.id.to_string()).header("if-match", "*"), (404, "NoSuchKey")),
        (root(), get().header("x-amz-expected-bucket-owner", home.id.to_string()), OK),
        (root(), get().header("x-amz-expected-bucket-owner", "000000000001"), DENIED),
        (root(), copy().header("x-amz-source-expected-bucket-owner", "000000000001"), DENIED),
        (root(), acl(), (400, "MissingSecurityHeader")),
        (root(), acl().header("x-amz-acl", "secret"), invalid),
        (root(), acl().header("x-amz-acl", "private").header("x-amz-grant-read", "id=keepstone"), (400, "InvalidRequest")),
        (root(), acl().header("x-amz-acl", "private").source(of_first), (400, "UnexpectedContent")),
        (root(), acl().source(of_first), DENIED),
        (root(), acl().header("x-amz-grant-read", format!("id={}", "0".repeat(64))), invalid),
        (root(), acl().header("x-amz-grant-read", "uri=http://example.test/group"), invalid),
        (root(), acl().header("x-amz-grant-read", "emailAddress=nobody@example.test"), (400, "UnresolvableGrantByEmailAddress")),
        (root(), acl().header("x-amz-grant-read", ["id=keepstone"; 100].join(",")), (400, "AccessControlListNotSupported")),
        (root(), acl().header("x-amz-grant-read", ["id=keepstone"; 101].join(",")), (400, "MalformedACLError")),
        (root(), other().header("x-amz-acl", "public-read"), (400, "InvalidBucketAclWithObjectOwnership")),
        (root(), other().header("x-amz-object-ownership", "Nobody"), invalid),
    ]
}
