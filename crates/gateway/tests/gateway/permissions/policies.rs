//! Policies, and the values that the gateway gives to their conditions.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use runtime::process::block_on;

#[test]
fn policies_decide_by_what_the_request_does() {
    block_on(async {
        let site = Site::start().await;
        a_policy_is_its_accounts_alone(&site).await;
        only_who_may_list_learns_what_is_missing(&site).await;
        a_key_is_missing_for_callers_that_may_list_it_as_a_prefix(&site).await;
        no_token_or_marker_looks_into_a_folder(&site).await;
        sources_and_deleted_keys_are_judged_each(&site).await;
        a_deny_of_either_deletion_keeps_an_unversioned_object(&site).await;
        policies_that_exempt_plain_deletions_permit_them(&site).await;
        layout_and_repeated_sids_do_not_make_a_policy_invalid(&site).await;
        a_public_policy_does_not_open_what_kms_protects(&site).await;
        dates_are_compared_as_moments(&site).await;
        conditions_see_the_request(&site).await;
        conditions_see_tags(&site).await;
        parts_are_judged_by_their_upload(&site).await;
        only_a_reader_may_guess_an_etag(&site).await;
        locks_need_rights_of_their_own(&site).await;
    });
}

async fn a_policy_is_its_accounts_alone(site @ Site { ann, bob, nobody, .. }: &Site) {
    site.bucket("own", "BucketOwnerEnforced").await;
    let public = [allow("*", "*", "own")];
    site.set_policy("own", &public).await;
    ann.gets(ask("PUT /own?policy").source("{<"), 400, ">MalformedPolicy<").await;
    ann.gets(ask("GET /own?policyStatus"), 200, "<IsPublic>true<").await;
    bob.gets(ask("DELETE /own?policy"), 405, ">MethodNotAllowed<").await;
    nobody.may(ask("GET /own")).await;
    site.user("denied", &[statement("Deny", "", "ListBucket", "own", "")]).await.may_not(ask("GET /own")).await;
    ann.may(block("own", "RestrictPublicBuckets")).await;
    bob.may_not(ask("GET /own")).await;
    ann.may(block("own", "BlockPublicPolicy")).await;
    ann.may_not(ask("PUT /own?policy").source(document(&public))).await;

    let text = document(&[statement("Deny", "*", "*", "own", r#""StringNotEquals":{"aws:Referer":"<a>"}"#)]).replace(',', ",\r\n");
    ann.may(ask("PUT /own?policy").source(text.clone())).await;
    ann.gets(ask("GET /own?policy"), 200, &text).await;
    ann.may_not(ask("GET /own")).await;
    ann.may(ask("DELETE /own?policy")).await;
    ann.may(ask("GET /own")).await;
}

async fn only_who_may_list_learns_what_is_missing(site: &Site) {
    site.bucket("missing", "BucketOwnerEnforced").await;
    let user = site.user("named", &[]).await;
    let arn = format!("arn:aws:iam::{}:user/named", user.account);
    for (condition, status) in [("", 404), (r#""StringLike":{"s3:prefix":"home/*"}"#, 403)] {
        site.set_policy("missing", &[allow(&arn, "*", "missing/*"), statement("Allow", &arn, "ListBucket", "missing", condition)]).await;
        let copy = ask("PUT /missing/copy").header("x-amz-copy-source", "missing/no");
        for request in [ask("GET /missing/no?prefix=home/"), ask("HEAD /missing/no"), tagging("/missing/no", "red"), copy] {
            user.gets(request, status, "").await;
        }
        for line in ["GET /missing/key", "DELETE /missing/no", "GET /missing?prefix=home/a"] {
            user.may(ask(line)).await;
        }
    }
    user.may_not(ask("GET /missing")).await;
}

async fn a_key_is_missing_for_callers_that_may_list_it_as_a_prefix(site @ Site { bob, .. }: &Site) {
    site.bucket("prefixed", "BucketOwnerEnforced").await;
    let account = bob.account.to_string();
    let list = |effect, condition| statement(effect, &account, "ListBucket", "prefixed", condition);
    for (mut statements, is_public_listed) in [
        (vec![list("Allow", r#""StringLike":{"s3:prefix":"public/*"}"#)], true),
        (vec![list("Allow", r#""StringNotLike":{"s3:prefix":"secret/*"}"#)], true),
        (vec![list("Allow", ""), list("Deny", r#""StringLike":{"s3:prefix":"secret/*"}"#)], true),
        (vec![list("Allow", ""), list("Deny", r#""StringNotLike":{"s3:prefix":"public/*"}"#)], true),
        (vec![list("Allow", r#""StringEquals":{"s3:delimiter":"/"}"#)], false),
    ] {
        statements.push(allow(&account, "*", "prefixed/*"));
        site.set_policy("prefixed", &statements).await;
        for (key, is_listed) in [("public/no", is_public_listed), ("secret/no", false)] {
            bob.gets(ask(&format!("GET /prefixed?prefix={key}")), if is_listed { 200 } else { 403 }, "").await;
            let copy = ask("PUT /prefixed/public/copy").header("x-amz-copy-source", format!("prefixed/{key}"));
            for request in [ask(&format!("HEAD /prefixed/{key}")), ask(&format!("GET /prefixed/{key}?prefix=public/&delimiter=/")), copy] {
                bob.gets(request, if is_listed { 404 } else { 403 }, "").await;
            }
        }
    }
}

async fn no_token_or_marker_looks_into_a_folder(site @ Site { ann, bob, .. }: &Site) {
    site.bucket("homes", "BucketOwnerEnforced").await;
    ann.may(ask("PUT /homes/home/eve/notes")).await;
    ann.begin(ask("POST /homes/home/eve/notes")).await;
    let top = r#""StringEquals":{"s3:prefix":"home/","s3:delimiter":"/"}"#;
    site.set_policy("homes", &[statement("Allow", &bob.account.to_string(), "ListBucket*", "homes", top)]).await;
    let list = |more: &str| ask(&format!("GET /homes?prefix=home/&delimiter=/&{more}"));
    let folder = "<Prefix>home/eve/<";
    bob.gets(list("list-type=2"), 200, folder).await;

    let token = URL_SAFE_NO_PAD.encode(b"\x02home/eve/m");
    for inside in [format!("list-type=2&continuation-token={token}"), format!("marker={:.<1025}0010", "home/eve/m")] {
        bob.gets(list(&inside), 400, ">InvalidArgument<").await;
        // As older releases gave it to the root.
        ann.gets(list(&inside), 200, folder).await;
    }
    for marker in
        ["marker", "list-type=2&start-after", "versions&key-marker", "versions&version-id-marker=null&key-marker", "uploads&key-marker"]
    {
        bob.gets(list(&format!("{marker}=home/a")), 200, folder).await;
        assert!(!bob.may(list(&format!("{marker}=home/eve/m"))).await.contains(folder), "{marker}");
    }
}

async fn sources_and_deleted_keys_are_judged_each(site @ Site { ann, bob, .. }: &Site) {
    site.bucket("source", "BucketOwnerEnforced").await;
    bob.may(ask("PUT /target")).await;
    ann.may(ask("PUT /source/open").header("x-amz-tagging", "a=b")).await;
    let account = bob.account.to_string();
    site.set_policy("source", &[allow(&account, "GetObject", "source/open"), allow(&account, "DeleteObject", "source/open")]).await;
    let part = format!("PUT {}&partNumber=1", bob.begin(ask("POST /target/copy")).await);
    for copy in [ask("PUT /target/copy").header("x-amz-tagging-directive", "REPLACE"), ask(&part)] {
        bob.may(copy.clone().header("x-amz-copy-source", "source/open")).await;
        bob.may_not(copy.clone().header("x-amz-copy-source", "source/open?versionId=null")).await;
        bob.may_not(copy.header("x-amz-copy-source", "source/key")).await;
    }
    bob.may_not(ask("PUT /target/copy").header("x-amz-copy-source", "source/open")).await;
    bob.may_not(ask("DELETE /source/open?versionId=null")).await;
    bob.gets(deletion("source", &["key", "open"]), 200, "<Key>key</Key><Code>AccessDenied<").await;
    ann.may(ask("GET /source/key")).await;
    ann.gets(ask("GET /source/open"), 404, "").await;
}

async fn a_deny_of_either_deletion_keeps_an_unversioned_object(site @ Site { ann, .. }: &Site) {
    site.bucket("kept", "BucketOwnerEnforced").await;
    let deny = async |action: &str| site.set_policy("kept", &[statement("Deny", "*", action, "kept/*", "")]).await;
    let versioning = |status| {
        ask("PUT /kept?versioning").source(format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"))
    };
    let listed = "<Delete><Object><Key>key</Key><VersionId>null</VersionId></Object></Delete>";
    let checksum = jepsen_like::s3::Checksum::Crc32.of(listed.as_bytes());
    let by_version = ask("POST /kept?delete").header("x-amz-checksum-crc32", checksum).source(listed);
    for action in ["DeleteObject", "DeleteObjectVersion"] {
        deny(action).await;
        ann.may_not(ask("DELETE /kept/key")).await;
        ann.may_not(ask("DELETE /kept/key?versionId=null")).await;
        ann.gets(deletion("kept", &["key"]), 200, "<Code>AccessDenied<").await;
        ann.gets(by_version.clone(), 200, "<Code>AccessDenied<").await;
    }
    ann.may(versioning("Suspended")).await;
    ann.may_not(ask("DELETE /kept/key")).await;

    // Adding a marker and removing it again destroys no object.
    ann.may(versioning("Enabled")).await;
    let marked = ann.may(ask("DELETE /kept/key")).await;
    deny("DeleteObject").await;
    ann.may_not(ask("DELETE /kept/key?versionId=null")).await;
    ann.may(ask("DELETE /kept/key").query("versionId", between(&marked, "x-amz-version-id\": \"", "\""))).await;
    ann.gets(ask("GET /kept/key"), 200, "the bytes").await;

    // Some partitions may already have a suspension that has only begun.
    deny("DeleteObjectVersion").await;
    ann.may(ask("DELETE /kept/other")).await;
    site.control.begin_set_versioning("kept", Some(protocol::Versioning::Suspended), later()).await.unwrap();
    ann.gets(deletion("kept", &["key"]), 200, "<Code>AccessDenied<").await;
    ann.may_not(ask("DELETE /kept/key")).await;
}

async fn policies_that_exempt_plain_deletions_permit_them(site @ Site { ann, .. }: &Site) {
    site.bucket("exempt", "BucketOwnerEnforced").await;
    let denied = async |action: &str| site.user(action, &[allow("", "*", "*"), statement("Deny", "", action, "*", "")]).await;
    denied("DeleteObject").await.may_not(ask("DELETE /exempt/key?versionId=null")).await;
    denied("DeleteObjectVersion").await.may(ask("DELETE /exempt/key")).await;
    for denial in [
        statement("Deny", "*", "DeleteObject", "exempt/*", "").replace("Action", "NotAction"),
        statement("Deny", "*", "DeleteObjectVersion", "exempt/*", r#""StringNotEquals":{"s3:versionid":"null"}"#),
    ] {
        site.set_policy("exempt", &[denial]).await;
        ann.may(ask("DELETE /exempt/key")).await;
    }
}

async fn layout_and_repeated_sids_do_not_make_a_policy_invalid(site @ Site { ann, .. }: &Site) {
    site.bucket("layout", "BucketOwnerEnforced").await;
    let text = document(&vec![allow("*", "GetObject", "layout/a b").replacen('{', r#"{"Sid":"same","#, 1); 70]);
    ann.may(ask("PUT /layout?policy").source(format!("\u{feff}{}", text.replace(',', &format!(",\r\n{:200}", ""))))).await;
    ann.gets(ask("GET /layout?policy"), 200, &format!("\n{text}")).await;
}

async fn a_public_policy_does_not_open_what_kms_protects(site @ Site { ann, bob, nobody, .. }: &Site) {
    site.bucket("kms", "BucketOwnerEnforced").await;
    site.set_policy("kms", &[allow("*", "*", "kms/*")]).await;
    let target = nobody.begin(ask("POST /kms/copy")).await;
    for (method, status) in [("AES256", 200), ("aws:kms", 400)] {
        ann.may(ask("PUT /kms/key").header("x-amz-server-side-encryption", method).source("the bytes")).await;
        let upload = ann.begin(ask("POST /kms/parts").header("x-amz-server-side-encryption", method)).await;
        for request in [
            ask("GET /kms/key"),
            ask("HEAD /kms/key?versionId=null"),
            ask("GET /kms/key?attributes").header("x-amz-object-attributes", "Checksum"),
            ask("PUT /kms/copy").header("x-amz-copy-source", "kms/key"),
            ask(&format!("PUT {target}&partNumber=1")).header("x-amz-copy-source", "kms/key"),
            ask(&format!("GET {upload}")),
        ] {
            nobody.gets(request.clone(), status, "").await;
            bob.may(request).await;
        }
    }
    nobody.gets(ask("GET /kms/key?partNumber=1").header("if-none-match", "*"), 400, "Signature Version 4").await;
}

async fn dates_are_compared_as_moments(site @ Site { ann, .. }: &Site) {
    ann.may(ask("PUT /dates").header("x-amz-bucket-object-lock-enabled", "true")).await;
    ann.may(ask("PUT /dates/key")).await;
    let beyond = r#""DateGreaterThan":{"s3:object-lock-retain-until-date":"2099-01-01T14:00:00+01:00"}"#;
    site.set_policy("dates", &[statement("Deny", "*", "PutObjectRetention", "dates/*", beyond)]).await;
    for (date, status) in [("2099-01-01T12:00:00-08:00", 403), ("2099-01-01T20:00:00+08:00", 200)] {
        let document = format!("<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>");
        ann.gets(ask("PUT /dates/key?retention").source(document), status, "").await;
        let begin = ask("POST /dates/key?uploads").header("x-amz-object-lock-mode", "GOVERNANCE");
        ann.gets(begin.header("x-amz-object-lock-retain-until-date", date), status, "").await;
    }
}

async fn conditions_see_the_request(site @ Site { bob, .. }: &Site) {
    site.bucket("seen", "BucketOwnerEnforced").await;
    let request = ask("PUT /seen/copy").header("x-amz-copy-source", "/seen/%6bey").header("x-amz-metadata-directive", "replace");
    let request = request.header("x-forwarded-for", "192.0.2.1").header("x-forwarded-proto", "https").header("if-none-match", "\"other\"");
    for (condition, status) in [
        (r#""IpAddress":{"aws:SourceIp":"127.0.0.0/8"}"#, 200),
        (r#""IpAddress":{"aws:SourceIp":"192.0.2.1"}"#, 403),
        (r#""Null":{"s3:if-none-match":"false"}"#, 403),
        (r#""Bool":{"aws:SecureTransport":"true"}"#, 403),
        (r#""DateGreaterThan":{"aws:CurrentTime":"2020-01-01T00:00:00Z"}"#, 200),
        (r#""NumericLessThan":{"s3:signatureAge":"600000"}"#, 200),
        (r#""StringEquals":{"s3:authType":"REST-HEADER","aws:RequestedRegion":"us-east-1"}"#, 200),
        (r#""StringEquals":{"s3:x-amz-copy-source":"seen/key","s3:x-amz-metadata-directive":"REPLACE"}"#, 200),
    ] {
        site.set_policy("seen", &[allow("*", "GetObject", "seen/*"), statement("Allow", "*", "PutObject", "seen/*", condition)]).await;
        assert_eq!(bob.send(&request).await.0, status, "{condition}");
    }
    let denial = statement("Deny", "*", "PutObject", "seen/*", r#""StringEquals":{"s3:x-amz-copy-source":"seen/key"}"#);
    site.set_policy("seen", &[allow("*", "*", "seen/*"), denial]).await;
    bob.may(ask("PUT /seen/other").header("x-amz-copy-source", "seen/copy?versionId=null")).await;
    bob.may_not(ask("PUT /seen/other").header("x-amz-copy-source", "seen/key?versionId=null")).await;
}

async fn conditions_see_tags(site @ Site { ann, bob, .. }: &Site) {
    site.bucket("tags", "BucketOwnerEnforced").await;
    let (is_red, to_blue) = (r#""s3:ExistingObjectTag/colour":"red""#, r#""s3:RequestObjectTag/colour":"blue""#);
    let when = |action, resource, keys: &str| statement("Allow", "*", action, resource, &format!(r#""StringEquals":{{{keys}}}"#));
    let both = format!("{is_red},{to_blue}");
    site.set_policy(
        "tags",
        &[when("Get*", "tags/*", is_red), when("PutObjectTagging", "tags/key", &both), when("Put*", "tags/new", to_blue)],
    )
    .await;
    bob.may_not(tagging("/tags/key", "blue")).await;
    ann.may(tagging("/tags/key", "red")).await;
    bob.may(ask("GET /tags/key")).await;
    let copy = || ask("PUT /tags/new").header("x-amz-copy-source", "tags/key").header("x-amz-tagging", "colour=blue");
    bob.may_not(copy()).await;
    bob.may(copy().header("x-amz-tagging-directive", "REPLACE")).await;
    bob.may_not(tagging("/tags/key", "green")).await;
    bob.may(tagging("/tags/key", "blue")).await;
    bob.may_not(ask("GET /tags/key")).await;
}

async fn parts_are_judged_by_their_upload(site @ Site { ann, .. }: &Site) {
    site.bucket("parts", "ObjectWriter").await;
    let user = site.user("writer", &[allow("", "PutObject", "parts/*")]).await;
    for (name, value) in [("x-amz-acl", "public-read"), ("x-amz-tagging", "a=b"), ("if-match", "\"guess\"")] {
        user.may_not(ask("PUT /parts/key").header(name, value)).await;
    }
    let hers = ann.begin(ask("POST /parts/key")).await;
    site.set_policy("parts", &[statement("Deny", "*", "PutObject", "parts/*", r#""StringNotEquals":{"s3:x-amz-acl":"private"}"#)]).await;
    user.may_not(ask("POST /parts/key?uploads")).await;
    user.may_not(ask(&format!("PUT {hers}&partNumber=1")).header("x-amz-acl", "private")).await;
    let begin = || user.begin(ask("POST /parts/key").header("x-amz-acl", "private"));
    user.finish(&begin().await).await;
    let own = begin().await;
    user.gets(ask(&format!("GET {own}")), 200, ":user/writer<").await;
    user.may(ask(&format!("DELETE {own}"))).await;
    user.may_not(ask(&format!("DELETE {hers}"))).await;
}

async fn only_a_reader_may_guess_an_etag(site @ Site { ann, .. }: &Site) {
    site.bucket("guess", "BucketOwnerEnforced").await;
    ann.may(ask("PUT /guess/open")).await;
    let user = site.user("guesser", &[allow("", "PutObject", "guess/*"), allow("", "GetObject", "guess/open")]).await;
    let upload = user.begin(ask("POST /guess/key")).await;
    user.may(ask(&format!("PUT {upload}&partNumber=1"))).await;
    let part = "<Part><PartNumber>1</PartNumber><ETag>d41d8cd98f00b204e9800998ecf8427e</ETag></Part>";
    let complete = ask(&format!("POST {upload}")).source(format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"));
    for write in [ask("PUT /guess/key"), ask("PUT /guess/key").header("x-amz-copy-source", "guess/open"), complete] {
        user.may_not(write.clone().header("if-none-match", "\"guess\"")).await;
        let (_, text) = user.send(&write.header("if-none-match", "*")).await;
        assert!(text.contains(">PreconditionFailed<"), "{text}");
    }
    user.may(ask("PUT /guess/open").header("if-none-match", "\"guess\"")).await;
}

async fn locks_need_rights_of_their_own(site @ Site { ann, .. }: &Site) {
    let governs = statement("Allow", "", "PutObjectRetention", "*", r#""StringEquals":{"s3:object-lock-mode":"GOVERNANCE"}"#);
    let mut rights = ["CreateBucket", "PutObject", "GetObject", "DeleteObjectVersion"].map(|action| allow("", action, "*")).to_vec();
    rights.push(governs);
    let user = site.user("locker", &rights).await;
    let create = || ask("PUT /locks").header("x-amz-bucket-object-lock-enabled", "true");
    user.may_not(create()).await;
    ann.may(create()).await;
    user.may_not(ask("PUT /locks/key").header("x-amz-object-lock-legal-hold", "ON")).await;
    for name in ["mode", "retain-until-date", "legal-hold"] {
        user.may(ask("PUT /locks/empty").header(&format!("x-amz-object-lock-{name}"), "")).await;
    }
    let put = user.may(ask("PUT /locks/key")).await;
    for (mode, status) in [("COMPLIANCE", 403), ("GOVERNANCE", 200)] {
        let document = format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>");
        user.gets(ask("PUT /locks/key?retention").source(document), status, "").await;
    }
    assert!(!user.may(ask("HEAD /locks/key")).await.contains("GOVERNANCE"));
    let delete = ask("DELETE /locks/key").query("versionId", between(&put, "x-amz-version-id\": \"", "\""));
    let delete = delete.header("x-amz-bypass-governance-retention", "true");
    user.gets(delete.clone(), 403, "object lock").await;
    ann.may(delete).await;
}

#[test]
fn an_ignored_header_satisfies_no_condition() {
    block_on(async {
        let site = Site::start().await;
        site.bucket("bucket", "BucketOwnerEnforced").await;
        let replaces = statement("Allow", "*", "PutObject", "bucket/*", r#""StringEquals":{"s3:x-amz-metadata-directive":"REPLACE"}"#);
        site.set_policy("bucket", &[replaces, allow("*", "GetObject", "bucket/*")]).await;
        let put = || ask("PUT /bucket/new").header("x-amz-metadata-directive", "REPLACE");
        site.ann.may(put()).await;
        site.bob.may(put().header("x-amz-copy-source", "bucket/key")).await;
        site.bob.may_not(put()).await;
        site.nobody.may_not(put()).await;
    });
}
