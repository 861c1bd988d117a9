//! The condition operators, the values of condition keys, and variables. Each case is a session policy, which holds at once.

use jepsen_like::s3::{Auth, Request, Tamper, iso_date};
use runtime::time;
use serde_json::{Value, json};
use sim::rights::asker::{Asker, DENIED, OK, Signer};
use sim::rights::matches;
use sim::rights::tenant::{Tenant, result, session, statement, tagging, with};

const OPERATORS_TAKEN: usize = 24;
const KEYS_TAKEN: usize = 30;
const DAY_MS: u64 = 86_400_000;

/// Operator, its negation, the policy's value; behind `+` values that fit, behind `-` those that do not, behind `?` those of another type.
const OPERATORS: &str = "
    StringEquals StringNotEquals a*c + a*c - abc A*C a*cd
    StringEqualsIgnoreCase StringNotEqualsIgnoreCase aBc + abc ABC - ab abcd
    StringLike StringNotLike a*b?c + abxc axxbxc abbbc - abc Abxc abxcd xabxc
    StringLike StringNotLike *ab*b?d*ba + abbcdba xabybbcdzba - abcdba abbcda abbdba
    StringLike StringNotLike a${*}${?}${$}* + a*?$ a*?$x - ab?$ a*x$
    StringLike StringNotLike ${aws:PrincipalType}/* + AssumedRole/x - User/x ${aws:PrincipalType}/x
    StringEquals StringNotEquals ${aws:username,'nobody'} + nobody - visit
    StringLike StringNotLike x${aws:UserAgent} + x* - xy
    ArnLike ArnNotLike arn:aws:*::1?:a/* + arn:aws:iam::12:a/b:c - arn:aws:iam:x::12:a/b arn:aws:iam::1:a/b arn:aws:iam::12:b/a
    ArnEquals ArnNotEquals arn:aws:s3:* + arn:aws:s3:::a - arn:aws:s4:::a
    NumericEquals NumericNotEquals 1.5 + 1.50 01.5 - 15 1.05 -1.5 1 ? one 1.5.0
    NumericLessThan - 10 + 9 -11 9.999 - 10 11 100 ? ten
    NumericLessThanEquals - 10 + 9 10 - 10.001 100
    NumericGreaterThan - 10 + 11 100 - 10 9
    NumericGreaterThanEquals - 10 + 10 100 - 9.5
    DateEquals DateNotEquals 2030-01-01 + 2030 2030-01 1893456000 2030-01-01T01:00+01:00 2030-01-01T00:00:00Z - 2030-01-02 ? soon
    DateLessThan - 2030-01-01T00:00:00Z + 2029-12-31T23:59:59Z - 2030 2031
    DateLessThanEquals - 1893456000 + 2030 2029 - 2030-01-01T00:00:01Z
    DateGreaterThan - 2030 + 2030-01-01T00:00:00.5Z - 2030-01-01 2029
    DateGreaterThanEquals - 2030-02 + 2030-02-01 2031 - 2030-01-31
    Bool - true + true TRUE - false
    BinaryEquals - YWJj + abc - YWJj abd
    IpAddress NotIpAddress 192.0.2.64/26 + 192.0.2.64 192.0.2.127 ::ffff:192.0.2.65 - 192.0.2.63 192.0.2.128 192.0.2.0 2001:db8::1 ? host
    IpAddress NotIpAddress 192.0.2.6 + 192.0.2.6 - 192.0.2.7
    IpAddress NotIpAddress 2001:db8::/33 + 2001:db8:7fff::1 - 2001:db8:8000::1 192.0.2.1";

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    for _ in 0..OPERATORS_TAKEN {
        let (condition, request, holds) = match asker.draws.one_of(8) {
            0 => draw_pattern(asker, &home),
            1 => draw_set(asker, &home),
            _ => draw_operator(asker, &home),
        };
        judge(asker, &home, condition, request, holds).await;
    }
    let assumed = asker.expect(&home.root, home.assume("all"), OK).await;
    let user_id = result(&assumed, &["AssumedRoleUser", "AssumedRoleId"]);
    for (request, operator, key, value) in asker.some(KEYS_TAKEN, keys(&home, user_id)) {
        judge(asker, &home, json!({ operator: { key: value } }), request, Some(true)).await;
    }
    // The older version of the language has no variables.
    let literal = with(statement("Allow", "*", "*"), "Condition", json!({ "StringEquals": { "aws:Referer": "${aws:userid}" } }));
    let old = json!({ "Version": "2008-10-17", "Statement": literal }).to_string();
    let session = session(asker, &home.root, home.assume("all").query("Policy", old)).await;
    asker.expect(&session, home.object("HEAD", "key").header("referer", "${aws:userid}"), OK).await;
    Some(())
}

/// `holds` is `None` if the condition cannot be judged: then a Deny applies, and an Allow does not.
async fn judge(asker: &mut Asker, home: &Tenant, condition: Value, request: Request, holds: Option<bool>) {
    let denies = asker.draws.once_in(2);
    let conditional = with(statement(if denies { "Deny" } else { "Allow" }, "s3:*", "*"), "Condition", condition);
    let statements: Vec<Value> = [conditional].into_iter().chain(denies.then(|| statement("Allow", "*", "*"))).collect();
    let session: Signer = home.confined(asker, &statements).await;
    if holds == Some(!denies) {
        let answer = asker.ask(&session, &request).await;
        if answer.status == 403 || answer.status >= 500 {
            asker.wrong(&answer, "it is allowed");
        }
    } else {
        asker.expect(&session, request, DENIED).await;
    }
}

/// The referer carries values of every type.
fn draw_operator(asker: &mut Asker, home: &Tenant) -> (Value, Request, Option<bool>) {
    let words: Vec<&str> = asker.one(&OPERATORS.trim().lines().collect::<Vec<_>>()).split_whitespace().collect();
    let (mut fits, mut values) = (None, Vec::new());
    for word in &words[3..] {
        match *word {
            "+" | "-" => fits = Some(*word == "+"),
            "?" => fits = None,
            value => values.push((value, fits)),
        }
    }
    let (negated, (value, fits)) = (words[1] != "-" && asker.draws.once_in(2), asker.one(&values));
    let (quantifier, suffix) = asker.one(&[("", ""), ("", ""), ("", "IfExists"), ("ForAnyValue:", ""), ("ForAllValues:", "")]);
    let condition = json!({ format!("{quantifier}{}{suffix}", words[usize::from(negated)]): { "aws:Referer": words[2] } });
    let request = home.object("HEAD", "key").header("user-agent", "*");
    if asker.draws.once_in(6) {
        let holds = if quantifier.is_empty() { negated || !suffix.is_empty() } else { quantifier == "ForAllValues:" };
        return (condition, request, Some(holds));
    }
    (condition, request.header("referer", value), fits.map(|fits| fits != negated))
}

fn draw_pattern(asker: &mut Asker, home: &Tenant) -> (Value, Request, Option<bool>) {
    let mut draw = |letters: &[char]| (0..asker.draws.between(1, 6)).map(|_| asker.one(letters)).collect::<String>();
    let (patterns, text) = ([draw(&['a', 'b', '*', '*', '?']), draw(&['a', 'b', '*', '?'])], draw(&['a', 'b']));
    let (holds, negated) = (patterns.iter().any(|pattern| matches(pattern.as_bytes(), text.as_bytes())), asker.draws.once_in(2));
    let condition = json!({ if negated { "StringNotLike" } else { "StringLike" }: { "aws:Referer": patterns } });
    (condition, home.object("HEAD", "key").header("referer", text), Some(holds != negated))
}

/// A key with several values.
fn draw_set(asker: &mut Asker, home: &Tenant) -> (Value, Request, Option<bool>) {
    let (listed, sent, negated) = (asker.some(2, ["a", "b", "c"]), asker.some(2, ["a", "b", "c", "d"]), asker.draws.once_in(2));
    let fitting = sent.iter().filter(|name| listed.contains(name) != negated).count();
    let (quantifier, holds) = asker.one(&[
        ("ForAnyValue:", Some(fitting > 0)),
        ("ForAllValues:", Some(fitting == 2)),
        ("", (fitting != 1).then_some(fitting == 2)),
    ]);
    let operator = format!("{quantifier}String{}Equals", if negated { "Not" } else { "" });
    let request = home.object("PUT", "new").header("x-amz-tagging", format!("{}=1&{}=1", sent[0], sent[1]));
    (json!({ operator: { "s3:RequestObjectTagKeys": listed } }), request, holds)
}

/// Requests, each with a condition that holds for it.
fn keys(home: &Tenant, user_id: &str) -> Vec<(Request, &'static str, &'static str, String)> {
    let (head, put, list) = (|| home.object("HEAD", "key"), || home.object("PUT", "new"), || home.bucket("GET"));
    let from = |addresses: &str| head().header("x-forwarded-for", addresses);
    let (presigned, now_ms) = (|| head().auth(Auth::Query { expires_s: 7200 }), time::wall_ms());
    let (hour_ago, in_an_hour, in_days) = (iso_date(now_ms - 3_600_000), iso_date(now_ms + 3_600_000), iso_date(now_ms + 5 * DAY_MS / 2));
    let aged = || presigned().tamper(Tamper { at_ms: Some(now_ms - 3_600_000), ..Tamper::default() });
    let locked = || put().header("x-amz-object-lock-mode", "GOVERNANCE").header("x-amz-object-lock-retain-until-date", &in_days);
    let retention = format!("<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>{in_days}</RetainUntilDate></Retention>");
    let retained = || home.object("PUT", "key").query("retention", "").source(retention.clone());
    let held = home.object("PUT", "key").query("legal-hold", "").source("<LegalHold><Status>ON</Status></LegalHold>");
    let copy = put().header("x-amz-copy-source", format!("/{}/%6Bey?versionId=null", home.name));
    let located = "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint></CreateBucketConfiguration>";
    let (account, role, source) = (home.id.to_string(), home.arn("role/all"), format!("{}/key", home.name));
    let seconds = [now_ms / 1000 - 3600, now_ms / 1000 + 3600].map(|at| at.to_string());
    let of_upload = |method: &str| home.object(method, "new").query("uploadId", "none");
    let copy_of = |source: &str| put().header("x-amz-copy-source", format!("{}/{source}", home.name));
    let (old_link, spaced) = (|| head().auth(Auth::QueryV2 { expires_s: 7200 }), format!("{}/a b+", home.name));
    let is = "StringEquals";
    let cases = vec![
        (head(), "IpAddress", "aws:SourceIp", "10.2.0.1"),
        (from("192.0.2.1, 192.0.2.2, 10.2.0.1"), "IpAddress", "aws:SourceIp", "192.0.2.2"),
        (from("unknown"), "IpAddress", "aws:SourceIp", "0.0.0.0"),
        (head(), "Bool", "aws:SecureTransport", "false"),
        (head().header("x-forwarded-proto", "http, https"), "Bool", "aws:SecureTransport", "true"),
        (head().header("x-forwarded-proto", "https, http"), "Bool", "aws:SecureTransport", "false"),
        (head(), "Null", "s3:TlsVersion", "true"),
        (head(), "DateGreaterThan", "aws:CurrentTime", &hour_ago),
        (head(), "DateLessThan", "aws:CurrentTime", &in_an_hour),
        (head(), "NumericGreaterThan", "aws:EpochTime", &seconds[0]),
        (head(), "NumericLessThan", "aws:EpochTime", &seconds[1]),
        (head(), "DateGreaterThan", "aws:TokenIssueTime", &hour_ago),
        (head(), "DateLessThan", "aws:TokenIssueTime", &in_an_hour),
        (head(), "Bool", "aws:MultiFactorAuthPresent", "false"),
        (head(), "Bool", "aws:PrincipalIsAWSService", "false"),
        (head(), is, "aws:RequestedRegion", "us-east-1"),
        (head().header("user-agent", "tool"), is, "AWS:useragent", "tool"),
        (head(), is, "aws:userid", user_id),
        (head(), "Null", "aws:username", "true"),
        (head(), "Null", "aws:userid", "false"),
        (head(), "ArnEquals", "aws:PrincipalArn", &role),
        (head(), is, "aws:PrincipalAccount", &account),
        (head(), is, "aws:ResourceAccount", &account),
        (head(), is, "s3:ResourceAccount", &account),
        (head(), "Null", "aws:SourceVpc", "true"),
        (head(), "Null", "aws:FederatedProvider", "true"),
        (head(), is, "s3:authType", "REST-HEADER"),
        (presigned(), is, "s3:authType", "REST-QUERY-STRING"),
        (head(), is, "s3:signatureversion", "AWS4-HMAC-SHA256"),
        (head(), "NumericLessThan", "s3:signatureAge", "1800000"),
        (aged(), "NumericGreaterThan", "s3:signatureAge", "1800000"),
        (head(), is, "s3:ExistingObjectTag/team", "red"),
        (head(), "Null", "s3:ExistingObjectTag/Team", "true"),
        (home.object("PUT", "key").header("if-none-match", "*"), "Null", "s3:ExistingObjectTag/team", "true"),
        (head().query("versionId", "null"), is, "s3:versionid", "null"),
        (list().query("prefix", "a b/"), is, "s3:prefix", "a b/"),
        (list().query("uploads", "").query("delimiter", "/"), is, "s3:delimiter", "/"),
        (list().query("versions", "").query("max-keys", "07"), is, "s3:max-keys", "7"),
        (list(), "Null", "s3:max-keys", "true"),
        (put().header("if-none-match", "*"), is, "s3:if-none-match", "*"),
        (put().header("if-none-match", "\"other\""), "Null", "s3:if-none-match", "true"),
        (put().header("if-match", "\"other\""), "Null", "s3:if-match", "false"),
        (put().header("x-amz-acl", "PRIVATE"), is, "s3:x-amz-acl", "private"),
        (put().header("x-amz-storage-class", "STANDARD"), is, "s3:x-amz-storage-class", "STANDARD"),
        (put().header("x-amz-grant-write-acp", "id=keepstone"), is, "s3:x-amz-grant-write-acp", "id=keepstone"),
        (put().header("x-amz-tagging", "a=1&b=2"), is, "s3:RequestObjectTag/b", "2"),
        (home.object("PUT", "key").query("tagging", "").source(tagging("team", "red")), is, "s3:RequestObjectTag/team", "red"),
        (put(), "Bool", "s3:ObjectCreationOperation", "true"),
        (home.object("POST", "new").query("uploads", ""), "Bool", "s3:ObjectCreationOperation", "false"),
        (of_upload("PUT").query("partNumber", "1"), "Bool", "s3:ObjectCreationOperation", "false"),
        (of_upload("POST"), "Bool", "s3:ObjectCreationOperation", "true"),
        (copy_of("key"), "Bool", "s3:ObjectCreationOperation", "true"),
        (head(), "Null", "s3:ObjectCreationOperation", "true"),
        (copy_of("a+b%2B"), is, "s3:x-amz-copy-source", &spaced),
        (copy_of("key").header("x-amz-metadata-directive", "replace"), is, "s3:x-amz-metadata-directive", "REPLACE"),
        (put().header("x-amz-storage-class", "standard"), is, "s3:x-amz-storage-class", "STANDARD"),
        (put().header("x-amz-acl", ""), "Null", "s3:x-amz-acl", "true"),
        (put().header("if-match", "\"a\", \"b\""), "Null", "s3:if-match", "false"),
        (head().query("prefix", "ignored"), "Null", "s3:prefix", "true"),
        (list().query("uploads", "").query("max-keys", "1"), "Null", "s3:max-keys", "true"),
        (list().query("list-type", "2").query("max-keys", "7"), is, "s3:max-keys", "7"),
        (list().query("versions", "").query("prefix", "a"), is, "s3:prefix", "a"),
        (head(), "Null", "s3:versionid", "true"),
        (old_link(), is, "s3:signatureversion", "AWS"),
        (old_link(), is, "s3:authType", "REST-QUERY-STRING"),
        (old_link(), "Null", "s3:signatureAge", "true"),
        (presigned(), is, "s3:signatureversion", "AWS4-HMAC-SHA256"),
        (retained(), "DateEquals", "s3:object-lock-retain-until-date", &in_days),
        (copy, is, "s3:x-amz-copy-source", &source),
        (locked(), is, "s3:object-lock-mode", "GOVERNANCE"),
        (locked(), "DateEquals", "s3:object-lock-retain-until-date", &in_days),
        (locked(), "NumericEquals", "s3:object-lock-remaining-retention-days", "3"),
        (put().header("x-amz-object-lock-legal-hold", "ON"), is, "s3:object-lock-legal-hold", "ON"),
        (retained(), is, "s3:object-lock-mode", "COMPLIANCE"),
        (retained(), "NumericEquals", "s3:object-lock-remaining-retention-days", "3"),
        (held, is, "s3:object-lock-legal-hold", "ON"),
        (Request::bucket("PUT", "conditions-elsewhere").source(located), is, "s3:LocationConstraint", "eu-west-1"),
    ];
    cases.into_iter().map(|(request, operator, key, value): (_, _, _, &str)| (request, operator, key, value.to_owned())).collect()
}
