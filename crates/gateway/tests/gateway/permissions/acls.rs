//! ACLs, ownership and anonymous requests.

use super::*;
use runtime::process::block_on;

fn canned(line: &str, acl: &str) -> Request {
    ask(line).header("x-amz-acl", acl)
}

fn ownership(bucket: &str, mode: &str) -> Request {
    let document = format!("<OwnershipControls><Rule><ObjectOwnership>{mode}</ObjectOwnership></Rule></OwnershipControls>");
    ask(&format!("PUT /{bucket}?ownershipControls")).source(document)
}

#[test]
fn acls_grant_what_they_say() {
    block_on(async {
        let site = Site::start().await;
        bucket_and_object_are_public_apart(&site).await;
        a_bucket_is_not_created_again_with_another_acl(&site).await;
        each_version_and_upload_has_its_own(&site).await;
        a_writer_owns_until_ownership_is_enforced(&site).await;
        a_guest_may_hand_an_object_over_but_not_withhold_it(&site).await;
        blocks_refuse_and_void_public_grants(&site).await;
        an_acl_that_is_read_can_be_put_back_and_no_wrong_one(&site).await;
        anonymous_bodies_are_verified(&site).await;
    });
}

async fn bucket_and_object_are_public_apart(site @ Site { ann, bob, nobody, .. }: &Site) {
    site.bucket("apart", "ObjectWriter").await;
    ann.may(canned("PUT /apart/open", "public-read").header("x-amz-tagging", "a=b")).await;
    ann.may(ask("PUT /apart/copy").header("x-amz-copy-source", "apart/open")).await;
    assert!(!nobody.may(ask("GET /apart/open")).await.contains("tagging-count"));
    nobody.may(ask("HEAD /apart/open")).await;
    nobody.gets(ask("GET /apart/open?response-content-type=text/html"), 400, ">InvalidRequest<").await;
    for line in ["GET /apart", "GET /apart/copy", "GET /apart/missing", "GET /apart/open?acl", "GET /apart/open?tagging", "PUT /apart/open"]
    {
        nobody.may_not(ask(line)).await;
    }
    ann.may(canned("PUT /apart?acl", "public-read")).await;
    nobody.gets(ask("GET /apart"), 200, "<Key>key<").await;
    nobody.gets(ask("GET /apart/missing"), 404, ">NoSuchKey<").await;
    nobody.may_not(ask("GET /apart/key").header("if-none-match", "*")).await;
    ann.may(canned("PUT /apart/key?acl", "authenticated-read")).await;
    bob.may(ask("GET /apart/key")).await;
    nobody.may_not(ask("GET /apart/key")).await;

    ann.may(ask("PUT /apart/key?acl").header("x-amz-grant-write-acp", "emailAddress=\"bob@example.com\"")).await;
    bob.may_not(ask("GET /apart/key")).await;
    bob.may(ask("PUT /apart/key?acl").header("x-amz-grant-read", format!("id={}", bob.canonical_id))).await;
    bob.may(ask("GET /apart/key")).await;
    bob.may_not(canned("PUT /apart/key?acl", "private")).await;
}

async fn a_bucket_is_not_created_again_with_another_acl(site @ Site { ann, nobody, .. }: &Site) {
    let public = || canned("PUT /again", "public-read").header("x-amz-object-ownership", "ObjectWriter");
    site.bucket("again", "BucketOwnerEnforced").await;
    ann.may(canned("PUT /again", "private")).await;
    site.user("creator", &[allow("", "CreateBucket", "*")]).await.may(canned("PUT /again", "private")).await;
    ann.gets(public(), 409, ">BucketAlreadyOwnedByYou<").await;
    ann.may(ownership("again", "ObjectWriter")).await;
    ann.may(canned("PUT /again", "private")).await;
    ann.gets(public(), 409, ">BucketAlreadyOwnedByYou<").await;

    ann.may(canned("PUT /again?acl", "public-read")).await;
    ann.gets(canned("PUT /again", "private"), 409, ">BucketAlreadyOwnedByYou<").await;
    ann.may(public()).await;
    ann.may(ask("PUT /again")).await;
    nobody.may(ask("GET /again")).await;
}

async fn each_version_and_upload_has_its_own(site @ Site { ann, nobody, .. }: &Site) {
    site.bucket("each", "ObjectWriter").await;
    ann.may(versioning("each")).await;
    ann.may(ask("PUT /each/key")).await;
    ann.may(canned("PUT /each/key?acl&versionId=null", "public-read")).await;
    nobody.gets(ask("GET /each/key?versionId=null"), 200, "the bytes").await;
    nobody.may_not(ask("GET /each/key")).await;
    ann.may(ask("DELETE /each/key")).await;
    nobody.may_not(ask("GET /each/key")).await;

    let upload = ann.begin(canned("POST /each/parts", "public-read")).await;
    ann.may(ownership("each", "BucketOwnerEnforced")).await;
    ann.finish(&upload).await;
    nobody.may_not(ask("GET /each/parts")).await;
    ann.may(ask("DELETE /each?ownershipControls")).await;
    ann.gets(ask("GET /each?ownershipControls"), 404, ">OwnershipControlsNotFoundError<").await;
    nobody.may(ask("GET /each/parts")).await;
}

async fn a_writer_owns_until_ownership_is_enforced(site @ Site { ann, bob, .. }: &Site) {
    site.bucket("guest", "BucketOwnerPreferred").await;
    ann.may(ask("PUT /guest?acl").header("x-amz-grant-write", format!("id={}", bob.canonical_id))).await;
    bob.may(ask("PUT /guest/his")).await;
    bob.may(canned("PUT /guest/lent", "bucket-owner-read").header("x-amz-tagging", "a=b")).await;
    bob.may(canned("PUT /guest/given", "bucket-owner-full-control")).await;
    ann.may_not(ask("GET /guest/his")).await;
    ann.may_not(ask("PUT /guest/copy").header("x-amz-copy-source", "guest/his")).await;
    ann.may(ask("GET /guest/lent")).await;
    ann.may(ask("DELETE /guest/lent")).await;
    bob.may_not(ask("GET /guest/given")).await;
    ann.gets(ask("GET /guest?prefix=his"), 200, &bob.canonical_id).await;

    ann.gets(ownership("guest", "BucketOwnerEnforced"), 400, ">InvalidBucketAclWithObjectOwnership<").await;
    ann.may(canned("PUT /guest?acl", "private")).await;
    ann.may(ownership("guest", "BucketOwnerEnforced")).await;
    ann.gets(ask("GET /guest/his?acl"), 200, &ann.canonical_id).await;
    bob.may_not(ask("GET /guest/his")).await;
    for line in ["PUT /guest/new", "PUT /guest?acl", "PUT /guest/key?acl", "POST /guest/new?uploads"] {
        ann.gets(canned(line, "public-read"), 400, ">AccessControlListNotSupported<").await;
        ann.gets(canned(line, "private"), if line == "PUT /guest?acl" { 400 } else { 200 }, "").await;
    }
    ann.gets(canned("PUT /another", "public-read"), 400, ">InvalidBucketAclWithObjectOwnership<").await;
    ann.gets(ownership("guest", "Unknown"), 400, ">MalformedXML<").await;
    ann.may(ownership("guest", "ObjectWriter")).await;
    bob.may(ask("GET /guest/his")).await;
}

async fn a_guest_may_hand_an_object_over_but_not_withhold_it(site @ Site { ann, bob, .. }: &Site) {
    for (bucket, mode, private) in [("inbox", "BucketOwnerEnforced", 400), ("shared", "ObjectWriter", 200)] {
        site.bucket(bucket, mode).await;
        let rule = |effect, action| statement(effect, &bob.account.to_string(), action, &format!("{bucket}/*"), "");
        site.set_policy(bucket, &[rule("Allow", "PutObject"), rule("Allow", "GetObject")]).await;
        let (hers, his) = (format!("id={}", ann.canonical_id), format!("id={}", bob.canonical_id));
        let to = |request: &Request, grantees: &str| request.clone().header("x-amz-grant-full-control", grantees);
        let put = ask(&format!("PUT /{bucket}/new"));
        for write in
            [put.clone(), put.clone().header("x-amz-copy-source", format!("{bucket}/key")), ask(&format!("POST /{bucket}/new?uploads"))]
        {
            bob.may(write.clone()).await;
            bob.gets(write.clone().header("x-amz-acl", "private"), private, "").await;
            bob.may(to(&write, &hers)).await;
            bob.may_not(to(&write, &format!("{hers},{his}"))).await;
            bob.may_not(to(&write, &hers).header("x-amz-grant-read", &his)).await;
        }
        ann.may(ask(&format!("GET /{bucket}/new"))).await;
        bob.may_not(to(&ask(&format!("PUT /{bucket}/key?acl")), &hers)).await;
        site.set_policy(bucket, &[rule("Allow", "PutObject"), rule("Deny", "PutObjectAcl")]).await;
        bob.may_not(to(&put, &hers)).await;
    }
}

async fn blocks_refuse_and_void_public_grants(site @ Site { ann, nobody, .. }: &Site) {
    ann.may(canned("PUT /blocked", "public-read").header("x-amz-object-ownership", "ObjectWriter")).await;
    ann.may(block("blocked", "BlockPublicAcls")).await;
    ann.may_not(canned("PUT /blocked/new", "authenticated-read")).await;
    nobody.may(ask("GET /blocked")).await;
    ann.may(block("blocked", "IgnorePublicAcls")).await;
    ann.gets(ask("GET /blocked?publicAccessBlock"), 200, "<IgnorePublicAcls>true<").await;
    nobody.may_not(ask("GET /blocked")).await;
    ann.may(ask("DELETE /blocked?publicAccessBlock")).await;
    let user = site.user("idle", &[]).await;
    for (ignores, status) in [(true, 403), (false, 200)] {
        site.control.change_account(ann.account, |account| account.block.ignore_public_acls = ignores, later()).await.unwrap();
        nobody.gets(ask("GET /blocked"), status, "").await;
        user.gets(ask("GET /blocked"), status, "").await;
    }
}

async fn an_acl_that_is_read_can_be_put_back_and_no_wrong_one(site @ Site { ann, bob, .. }: &Site) {
    site.bucket("back", "ObjectWriter").await;
    for path in ["/back", "/back/key"] {
        let acl = |method| Request::new(method, path).query("acl", "");
        ann.may(acl("PUT").header("x-amz-acl", "public-read")).await;
        let read = ann.gets(acl("GET"), 200, "xsi:type=\"Group\"").await.split_once('\n').unwrap().1.to_owned();
        let changed = |from: &str, to: &str| acl("PUT").source(read.replace(from, to));
        let grants = between(&read, "<AccessControlList>", "</AccessControlList>");
        for (request, status, part) in [
            (changed(grants, ""), 200, ""),
            (acl("GET"), 200, "<AccessControlList></"),
            (acl("PUT").source(read.clone()), 200, ""),
            (changed(&ann.canonical_id, &bob.canonical_id), 403, ">AccessDenied<"),
            (changed("AllUsers", "Others"), 400, ">InvalidArgument<"),
            (changed("FULL_CONTROL", "ALL"), 400, ">MalformedACLError<"),
            (changed(grants, &grants.repeat(51)), 400, ">MalformedACLError<"),
            (acl("PUT").header("x-amz-acl", "open"), 400, ">InvalidArgument<"),
            (acl("PUT").header("x-amz-grant-read", "id=other"), 400, ">InvalidArgument<"),
            (acl("PUT").header("x-amz-grant-read", "emailAddress=no@example.com"), 400, ">UnresolvableGrantByEmailAddress<"),
            (acl("PUT").header("x-amz-grant-read", "id=other").header("x-amz-acl", "private"), 400, ">InvalidRequest<"),
            (acl("PUT"), 400, ">MissingSecurityHeader<"),
            (acl("PUT").header("x-amz-acl", "private").source(read.clone()), 400, ">UnexpectedContent<"),
            (acl("PUT").source("<AccessControlPolicy/>"), 400, ">MalformedACLError<"),
            (acl("PUT").source("other bytes"), 400, ">MalformedACLError<"),
            (acl("GET"), 200, &read),
        ] {
            ann.gets(request, status, part).await;
        }
    }
    for method in ["GET", "PUT"] {
        ann.gets(canned(&format!("{method} /back/missing?acl"), "private"), 404, ">NoSuchKey<").await;
        ann.gets(canned(&format!("{method} /back/key?acl&versionId={:032}", 1), "private"), 404, ">NoSuchVersion<").await;
    }
    ann.gets(ask("GET /back/key"), 200, "the bytes").await;
}

async fn anonymous_bodies_are_verified(Site { ann, nobody, .. }: &Site) {
    ann.may(canned("PUT /drop", "public-read-write").header("x-amz-object-ownership", "ObjectWriter")).await;
    let hashed = |body: &'static str| {
        ask("PUT /drop/key").header("x-amz-content-sha256", "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824").source(body)
    };
    let chunked = |body: &str| {
        let request = ask("PUT /drop/key").header("x-amz-trailer", "x-amz-checksum-crc32").header("x-amz-decoded-content-length", "5");
        request.source(format!("5\r\n{body}\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n"))
    };
    nobody.may(hashed("hello")).await;
    nobody.gets(chunked("hello"), 200, "NhCmhg==").await;
    nobody.gets(hashed("jello"), 400, ">XAmzContentSHA256Mismatch<").await;
    nobody.gets(chunked("jello"), 400, ">BadDigest<").await;
    assert!(ann.may(ask("GET /drop/key")).await.ends_with("}\nhello"));
    nobody.gets(deletion("drop", &["key"]), 200, "<Deleted>").await;
}
