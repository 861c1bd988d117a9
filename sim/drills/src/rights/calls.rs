//! The calls of STS: both sides of each limit of their parameters, what their signature covers, what a trust policy sees of them, and
//! every field of their answers.

use jepsen_like::s3::{Auth, Credentials, Payload, Request, Rewording, Tamper, iso_date};
use runtime::time;
use serde_json::json;
use sim::cluster::DOMAIN;
use sim::rights::asker::{Answer, Asker, DENIED, OK, Outcome, Signer, UNSUPPORTED, soon};
use sim::rights::tenant::{Tenant, call, credentials, policy, result, role, session, statement, with};

const INVALID: Outcome = (400, "ValidationError");
const MISMATCH: Outcome = (403, "SignatureDoesNotMatch");
const INCOMPLETE: Outcome = (400, "IncompleteSignature");
const UNKNOWN: Outcome = (403, "InvalidClientTokenId");
const CALLER: &str = "GetCallerIdentity";
const DAY_S: u64 = 86_400;
/// No answer takes longer.
const ANSWERED_WITHIN_S: u64 = 16;

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let (home, now_ms) = (Tenant::create(asker, "home").await?, time::wall_ms());
    let sender = json!({
        "StringEquals": { "aws:Referer": "page", "aws:UserAgent": "tool", "aws:RequestedRegion": "us-east-1" },
        "Bool": { "aws:SecureTransport": "true" },
        "IpAddress": { "aws:SourceIp": "192.0.2.1" },
        "Null": { "s3:TlsVersion": "true", "sts:ExternalId": "true" },
        "NumericEquals": { "sts:DurationSeconds": 3600 },
        "DateGreaterThan": { "aws:CurrentTime": iso_date(now_ms - 3_600_000) },
        "DateLessThan": { "aws:CurrentTime": iso_date(now_ms + 3_600_000) },
    });
    home.role(asker, "page", &[with(home.trusted(), "Condition", sender)], &[]).await?;
    home.role(asker, "all", &[home.trusted()], &["full"]).await?;
    let put = asker.operator.control().put_role(home.id, "short", &role(policy(&[home.trusted()]), &[], 900), soon()).await;
    asker.done("role put", put)?;
    asker.settle().await;
    asker.expect(&home.root, home.bucket("PUT"), OK).await;
    for cases in [parameters(&home), layouts(&home), signatures(), senders(&home)] {
        asker.expect_all(&home.root, cases).await;
    }
    answers(asker, &home).await;
    tokens(asker, &home).await;
    Some(())
}

/// A call with these parameters in its form.
fn posted(form: String) -> Request {
    let request = Request { method: "POST".to_owned(), query: Vec::new(), ..call("") };
    request.header("content-type", "application/x-www-form-urlencoded; charset=utf-8").source(form)
}

fn parameters(home: &Tenant) -> Vec<(Request, Outcome)> {
    let text = |count: usize| "a".repeat(count);
    let changes = [
        ("RoleArn", String::new(), OK),
        ("RoleArn", "arn:xxx:xxx:xxx:xxxx".to_owned(), OK),
        ("RoleArn", "all".to_owned(), INVALID),
        ("RoleArn", home.arn("user/all"), INVALID),
        ("RoleArn", home.arn("role/unknown"), DENIED),
        ("RoleSessionName", String::new(), INVALID),
        ("RoleSessionName", text(1), INVALID),
        ("RoleSessionName", text(2), OK),
        ("RoleSessionName", text(64), OK),
        ("RoleSessionName", text(65), INVALID),
        ("RoleSessionName", "a/b".to_owned(), INVALID),
        ("ExternalId", text(1), INVALID),
        ("ExternalId", text(2), OK),
        ("ExternalId", text(1224), OK),
        ("ExternalId", text(1225), INVALID),
        ("DurationSeconds", "899".to_owned(), INVALID),
        ("DurationSeconds", "900".to_owned(), OK),
        ("DurationSeconds", "soon".to_owned(), INVALID),
        // An empty policy must not pass for none, which would allow everything.
        ("Policy", String::new(), (400, "MalformedPolicyDocument")),
        ("PolicyArns", String::new(), OK),
        ("PolicyArns.member.1.arn", "arn:aws:iam::aws:policy/a".to_owned(), UNSUPPORTED),
        ("SerialNumber", text(9), UNSUPPORTED),
        ("WebIdentityToken", text(9), UNSUPPORTED),
        ("Version", "2011-06-15".to_owned(), OK),
        ("Version", "2010-05-08".to_owned(), (400, "InvalidAction")),
        ("Action", "ListUsers".to_owned(), (400, "InvalidAction")),
        ("Action", String::new(), (400, "MissingAction")),
        ("Action", "AssumeRoleWithWebIdentity".to_owned(), INVALID),
    ];
    let changed = |(name, value, outcome): (&str, String, Outcome)| {
        let mut request = home.assume("all");
        request.query.retain(|(other, _)| other != name);
        (request.query(name, value), outcome)
    };
    let mut cases: Vec<_> = changes.map(changed).into();
    cases.extend([
        (call("GetSessionToken").query("DurationSeconds", "900"), OK),
        (call("GetSessionToken").query("Policy", policy(&[statement("Deny", "*", "*")])), UNSUPPORTED),
        (call(CALLER).query("DurationSeconds", "900"), UNSUPPORTED),
        (home.assume("short").query("DurationSeconds", "901"), INVALID),
    ]);
    cases
}

fn layouts(home: &Tenant) -> Vec<(Request, Outcome)> {
    let action = format!("Action={CALLER}");
    let padded = |bytes: usize| posted(format!("{action:&<bytes$}"));
    let divided = |bytes: usize| posted("&".repeat(bytes - action.len())).query("Action", CALLER);
    let on_host = Request::new("GET", "/").header("host", format!("{}.{DOMAIN}", home.name));
    vec![
        (padded(32 << 10), OK),
        (padded((32 << 10) + 1), INVALID),
        (divided(32 << 10), OK),
        (divided((32 << 10) + 1), INVALID),
        (Request { method: "POST".to_owned(), ..call(CALLER) }, OK),
        (posted(action.clone()).query("Action", CALLER), INVALID),
        (call(CALLER).query("Action", CALLER), INVALID),
        // These are requests of S3, with a parameter of their own.
        (home.bucket("GET").query("Action", CALLER), OK),
        (on_host.query("Action", CALLER), OK),
        (Request::new("GET", "/").query("OwnAction", CALLER), OK),
    ]
}

fn authorization(headers: &mut [(String, String)], from: &str, to: &str) {
    headers.iter_mut().filter(|(name, _)| name == "authorization").for_each(|(_, value)| *value = value.replacen(from, to, 1));
}

fn signatures() -> Vec<(Request, Outcome)> {
    let (token, sound) = (|| call("GetSessionToken"), || call("").tamper);
    let reworded = |reword: Rewording| token().tamper(Tamper { reword: Some(reword), ..sound() });
    vec![
        (token().tamper(Tamper { region: Some("elsewhere".to_owned()), ..sound() }), OK),
        (token().tamper(Tamper { plain_date: true, ..sound() }), OK),
        (token().header("own", "a  b").header("own", "c"), OK),
        (
            token()
                .query("Version", "2011-06-15")
                .tamper(Tamper { reword: Some(|target, _| *target = "/?Version=2011-06-15&Action=GetSessionToken".to_owned()), ..sound() }),
            OK,
        ),
        (token().tamper(Tamper { unsigned_query: "&DurationSeconds=900".to_owned(), ..sound() }), MISMATCH),
        (token().tamper(Tamper { at_ms: Some(time::wall_ms() + 3_600_000), ..sound() }), MISMATCH),
        (token().tamper(Tamper { unsigned_headers: vec![("x-amz-own".to_owned(), "1".to_owned())], ..sound() }), DENIED),
        (posted("Action=GetSessionToken".to_owned()).payload(Payload::Unsigned), MISMATCH),
        (reworded(|_, headers| authorization(headers, "host;", "")), DENIED),
        (reworded(|_, headers| authorization(headers, "host;", "host;host;")), INCOMPLETE),
        (reworded(|_, headers| authorization(headers, "Signature=", "Other=")), INCOMPLETE),
        (reworded(|_, headers| authorization(headers, "/aws4_request", "")), INCOMPLETE),
        (reworded(|_, headers| authorization(headers, "/20", "/19")), INCOMPLETE),
        (reworded(|_, headers| headers.retain(|(name, _)| name != "x-amz-date")), INCOMPLETE),
    ]
}

/// The role `page` demands all of these headers, and the default duration.
fn senders(home: &Tenant) -> Vec<(Request, Outcome)> {
    let headers = [("referer", "page"), ("user-agent", "tool"), ("x-forwarded-for", "192.0.2.1"), ("x-forwarded-proto", "https")];
    let without = |left: &str| {
        headers.iter().filter(|(name, _)| *name != left).fold(home.assume("page"), |request, (name, value)| request.header(name, *value))
    };
    let mut cases: Vec<_> = headers.map(|(name, _)| (without(name), DENIED)).into();
    cases.extend([(without(""), OK), (without("").query("DurationSeconds", "900"), DENIED)]);
    cases
}

/// The time of day in a text that has it as its first `hh:mm:ss`.
fn second_of_day(text: &str) -> Option<u64> {
    let start = text.find(':')?.checked_sub(2)?;
    text.get(start..start + 8)?.split(':').try_fold(0, |seconds, digits| Some(60 * seconds + digits.parse::<u64>().ok()?))
}

/// By the clock of the gateway that gave the answer.
fn lasts(asker: &mut Asker, answer: &Answer, seconds: u64) {
    let times = second_of_day(answer.header("date")).zip(second_of_day(result(answer, &["Credentials", "Expiration"])));
    if times.is_none_or(|(now, end)| (now + seconds + DAY_S - end) % DAY_S > ANSWERED_WITHIN_S) {
        asker.wrong(answer, &format!("the session must last {seconds} s from {}", answer.header("date")));
    }
}

async fn answers(asker: &mut Asker, home: &Tenant) {
    let seconds = asker.draws.between(900, 7200);
    let durations = [
        (home.assume("short"), 900),
        (home.assume("all"), 3600),
        (home.assume("all").query("DurationSeconds", seconds.to_string()), seconds),
        (call("GetSessionToken"), 43_200),
    ];
    for (request, seconds) in durations {
        let name = format!("{}Response", request.query[0].1);
        let answer = asker.expect(&home.root, request, OK).await;
        lasts(asker, &answer, seconds);
        let told = (answer.xml.name.as_str(), answer.text(&["ResponseMetadata", "RequestId"]), answer.header("cache-control"));
        asker.same(&answer, "the envelope", told, (&name, answer.header("x-amz-request-id"), "no-store"));
    }
    let refused = asker.expect(&home.root, home.assume("unknown"), DENIED).await;
    let told = (refused.xml.name.as_str(), refused.text(&["Error", "Type"]), refused.text(&["RequestId"]));
    asker.same(&refused, "the envelope", told, ("ErrorResponse", "Sender", refused.header("x-amz-request-id")));
    let assumed = asker.expect(&home.root, home.assume("all"), OK).await;
    let caller = asker.expect(&credentials(&assumed), call(CALLER), OK).await;
    let named = ["Arn", "AssumedRoleId"].map(|name| result(&assumed, &["AssumedRoleUser", name]));
    asker.same(&assumed, "the session's names", named, ["Arn", "UserId"].map(|name| result(&caller, &[name])));
    let caller = asker.expect(&home.root, call(CALLER), OK).await;
    asker.same(&caller, "the id of a root", result(&caller, &["UserId"]), &home.id.to_string());
}

/// The longest token works wherever a token can stand, and no other does.
async fn tokens(asker: &mut Asker, home: &Tenant) {
    let longest = format!("{:<2048}", policy(&[statement("Allow", "s3:*Object", "*")]));
    let of_role = session(asker, &home.root, home.assume("all").query("Policy", longest)).await;
    let (Signer::Session(keys, token), Signer::Key(own)) = (&of_role, &home.root) else { return };
    let put = || home.object("PUT", "key");
    asker.expect_all(&of_role, vec![(put(), OK), (put().auth(Auth::Query { expires_s: 3600 }), OK), (home.bucket("GET"), DENIED)]).await;
    // Version 2 signs the token as a header, and a link carries it in its query.
    let link = put().header("x-amz-security-token", token).query("x-amz-security-token", token).auth(Auth::QueryV2 { expires_s: 3600 });
    let reword: Rewording = |_, headers| headers.retain(|(name, _)| name != "x-amz-security-token");
    asker.expect(&Signer::Key(keys.clone()), link.tamper(Tamper { reword: Some(reword), ..Tamper::default() }), OK).await;
    asker.expect(&home.root, put().header("x-amz-security-token", ""), OK).await;
    let strangers = [
        (Signer::Session(keys.clone(), token.chars().take(20).collect()), UNKNOWN),
        (Signer::Session(keys.clone(), token.replacen('A', "B", 1)), UNKNOWN),
        (Signer::Session(own.clone(), token.clone()), UNKNOWN),
        (Signer::Key(keys.clone()), UNKNOWN),
        (Signer::Key(Credentials::new("NOBODY", "secret")), UNKNOWN),
        (Signer::Session(Credentials::new(keys.access_key.clone(), own.secret_key.clone()), token.clone()), MISMATCH),
    ];
    for (signer, outcome) in strangers {
        asker.expect(&signer, call(CALLER), outcome).await;
    }
    // Each session has a secret of its own.
    if let Signer::Session(next, token) = session(asker, &home.root, home.assume("all")).await {
        asker.expect(&Signer::Session(Credentials::new(next.access_key, keys.secret_key.clone()), token), call(CALLER), MISMATCH).await;
    }
}
