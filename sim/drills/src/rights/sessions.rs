//! Temporary credentials: which callers get them, for how long, and what ends them.

use control::{KeyUse, SignedApi};
use jepsen_like::s3::{Auth, Request, Tamper, iso_date};
use runtime::side::{Clock, Machine};
use runtime::time;
use serde_json::json;
use sim::rights::asker::{Answer, Asker, DENIED, OK, Outcome, Signer, UNKNOWN_KEY, soon};
use sim::rights::tenant::{Tenant, call, credentials, policy, result, role, session, statement, with};

const INVALID: Outcome = (400, "ValidationError");
/// No clock of a node is further off.
const CLOCK_OFF_MS_MAX: u64 = 15 * 60_000;

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let (home, guest) = (Tenant::create(asker, "home").await?, Tenant::create(asker, "guest").await?);
    let (ann, bob) = (home.user(asker, "ann", &["full"]).await?, home.user(asker, "bob", &[]).await?);
    let (gus, hal) = (guest.user(asker, "gus", &["full"]).await?, guest.user(asker, "hal", &["read-only"]).await?);
    let trusts = |names: &[String]| with(home.trusted(), "Principal", json!({ "AWS": names }));
    let terms = json!({
        "StringEquals": { "sts:ExternalId": "word", "sts:RoleSessionName": "visit" },
        "NumericLessThanEquals": { "sts:DurationSeconds": 3600 },
        "IpAddress": { "aws:SourceIp": "10.2.0.1" },
    });
    home.role(asker, "accounts", &[trusts(&[home.arn("root"), guest.arn("root")])], &["read-only"]).await?;
    home.role(asker, "users", &[trusts(&[home.arn("user/bob"), guest.arn("user/gus"), guest.arn("user/hal")])], &[]).await?;
    let but_gus = with(trusts(&[guest.arn("user/gus")]), "Effect", json!("Deny"));
    home.role(asker, "terms", &[with(trusts(&["*".to_owned()]), "Condition", terms), but_gus], &[]).await?;
    asker.settle().await;

    let with_word = || home.assume("terms").query("ExternalId", "word");
    let lasting = |request: Request, seconds: u32| request.query("DurationSeconds", seconds.to_string());
    let (of_ann, token) = (session(asker, &ann, call("GetSessionToken")).await, || call("GetSessionToken"));
    let of_role = session(asker, &gus, home.assume("accounts")).await;
    let (Signer::Session(keys, _), Signer::Session(_, foreign)) = (&of_ann, &of_role) else { return None };
    let (tokenless, mixed) = (Signer::Key(keys.clone()), Signer::Session(keys.clone(), foreign.clone()));
    let (list, spoilt) = (|| Request::new("GET", "/"), Tamper { signature: true, ..token().tamper });
    let as_form = Request { method: "POST".to_owned(), query: Vec::new(), ..token() }.source("Action=GetSessionToken&Version=2011-06-15");
    let cases = [
        (&home.root, home.assume("accounts"), OK),
        (&ann, home.assume("accounts"), OK),
        (&bob, home.assume("accounts"), DENIED),
        (&hal, home.assume("accounts"), DENIED),
        (&Signer::Node, home.assume("accounts"), DENIED),
        (&home.root, home.assume("users"), DENIED),
        (&ann, home.assume("users"), DENIED),
        (&bob, home.assume("users"), OK),
        (&gus, home.assume("users"), OK),
        (&hal, home.assume("users"), DENIED),
        (&guest.root, guest.assume("accounts"), DENIED),
        (&bob, with_word(), OK),
        (&gus, with_word(), DENIED),
        (&guest.root, with_word(), OK),
        (&bob, home.assume("terms"), DENIED),
        (&bob, lasting(with_word(), 3601), DENIED),
        (&ann, lasting(home.assume("accounts"), 7200), OK),
        (&ann, lasting(home.assume("accounts"), 7201), INVALID),
        (&ann, lasting(token(), 899), INVALID),
        (&ann, lasting(token(), 129_601), INVALID),
        (&ann, home.assume("accounts").query("Policy", "{}"), (400, "MalformedPolicyDocument")),
        (&ann, home.assume("accounts").query("Policy", "x".repeat(2049)), (400, "PackedPolicyTooLarge")),
        (&ann, home.assume("accounts").query("SourceIdentity", "ann"), (501, "NotImplemented")),
        (&ann, as_form.header("content-type", "application/x-www-form-urlencoded"), OK),
        (&ann, token().tamper(spoilt), (403, "SignatureDoesNotMatch")),
        (&ann, token().tamper(Tamper::default()), (403, "SignatureDoesNotMatch")),
        (&ann, token().tamper(Tamper { at_ms: Some(time::wall_ms() - 3_600_000), ..token().tamper }), (403, "SignatureDoesNotMatch")),
        (&Signer::Anonymous, token(), (403, "MissingAuthenticationToken")),
        (&of_ann, token(), DENIED),
        (&of_ann, home.assume("accounts"), OK),
        (&of_role, home.assume("accounts"), DENIED),
        (&of_ann, list().auth(Auth::Query { expires_s: 3600 }), OK),
        (&of_role, Request::bucket("PUT", "sessions-made"), DENIED),
        (&tokenless, list(), UNKNOWN_KEY),
        (&mixed, list(), UNKNOWN_KEY),
        (&mixed, call("GetCallerIdentity"), (403, "InvalidClientTokenId")),
        (&ann, list().header("x-amz-security-token", foreign), (400, "InvalidToken")),
    ];
    for (signer, request, outcome) in asker.some(24, cases) {
        asker.note = format!("Signed by {}", signer.access_key());
        asker.expect(signer, request, outcome).await;
    }
    asker.note.clear();
    for (request, seconds) in [(token(), 43_200), (lasting(token(), 129_600), 129_600), (home.assume("accounts"), 3600)] {
        let began_ms = time::wall_ms();
        let answer = asker.expect(&ann, request, OK).await;
        expires(asker, &answer, began_ms + seconds * 1000);
    }
    let visit = format!("arn:aws:sts::{}:assumed-role/accounts/visit", home.id);
    for (signer, arn) in [(&home.root, home.arn("root")), (&of_ann, home.arn("user/ann")), (&of_role, visit)] {
        let told = asker.expect(signer, call("GetCallerIdentity"), OK).await;
        asker.same(&told, "the caller", [result(&told, &["Arn"]), result(&told, &["Account"])], [&arn, &home.id.to_string()]);
    }
    // A session policy adds no right.
    let widened = session(asker, &bob, home.assume("users").query("Policy", policy(&[statement("Allow", "*", "*")]))).await;
    asker.expect(&widened, list(), DENIED).await;
    uses_are_noted(asker, &home).await?;
    end(asker, &home, &ann, [of_ann, of_role]).await
}

/// A key's last use shows at once, whichever gateway saw it. A wrong signature is no use, but a denied request is one.
async fn uses_are_noted(asker: &mut Asker, home: &Tenant) -> Option<()> {
    let idle = home.user(asker, "idle", &[]).await?;
    let operator = asker.operator.clone();
    let control = operator.control();
    asker.settle().await;
    let list = || Request::new("GET", "/");
    let spoilt = list().tamper(Tamper { signature: true, ..Tamper::default() });
    for (request, outcome, expected) in [(spoilt, (403, "SignatureDoesNotMatch"), None), (list(), DENIED, Some(SignedApi::S3))] {
        let answer = asker.expect(&idle, request, outcome).await;
        let uses = asker.done("access-key list", control.last_key_uses(None, soon()).await)?;
        if let Some(uses) = uses.filter(|uses| uses.silent_nodes.is_empty() && answer.is(outcome)) {
            asker.same(&answer, "the last use", uses.by_key.get(idle.access_key()).map(|used| used.api), expected);
        }
    }
    // As the hourly write of a node, which has also seen a key that is removed by now. The model of the root group judges it.
    for access_key in [idle.access_key(), "KSREMOVEDMEANWHILE"] {
        control.note_key_use(access_key, KeyUse { at_ms: time::wall_ms(), api: SignedApi::Sts });
    }
    asker.done("noting the uses of keys", control.write_key_uses(soon()).await)
}

/// One drawn change. `ann` began the first session, and another key the second, which is of the role `accounts`.
async fn end(asker: &mut Asker, home: &Tenant, ann: &Signer, [of_ann, of_role]: [Signer; 2]) -> Option<()> {
    let by_ann = session(asker, ann, home.assume("accounts")).await;
    let (operator, key, trust) = (asker.operator.clone(), ann.access_key(), policy(&[home.trusted()]));
    let control = operator.control();
    let (of_key, of_roles) = ([UNKNOWN_KEY, UNKNOWN_KEY, OK], [OK, UNKNOWN_KEY, UNKNOWN_KEY]);
    let (change, done, outcomes) = match asker.draws.one_of(8) {
        0 => ("identity end-sessions", control.end_key_sessions(key, false, soon()).await, of_key),
        1 => ("identity rotate", operator.rotate_identity(key, soon()).await.map(drop), of_key),
        2 => ("identity disable", operator.set_identity_enabled(key, false, soon()).await.map(drop), of_key),
        3 => ("identity remove", operator.remove_identity(key, soon()).await, of_key),
        4 => ("role end-sessions", control.end_role_sessions(home.id, "accounts", soon()).await, of_roles),
        5 => {
            asker.done("role remove", control.remove_role(home.id, "accounts", soon()).await)?;
            ("role remove and put", control.put_role(home.id, "accounts", &role(trust, &["full"], 3600), soon()).await, of_roles)
        }
        6 => ("role put", control.put_role(home.id, "accounts", &role(trust, &[], 3600), soon()).await, [OK, DENIED, DENIED]),
        _ => ("policy detach", control.set_attached(home.id, "ann", "full", false, soon()).await, [DENIED, OK, OK]),
    };
    asker.done(change, done)?;
    asker.settle().await;
    asker.note = format!("After {change}");
    for (signer, outcome) in [of_ann, by_ann, of_role].iter().zip(outcomes) {
        asker.expect_for_good(signer, Request::new("GET", "/"), outcome).await;
    }
    let fresh = session(asker, &home.root, home.assume("accounts")).await;
    asker.expect(&fresh, call("GetCallerIdentity"), OK).await;
    Some(())
}

fn expires(asker: &mut Asker, answer: &Answer, at_ms: u64) {
    let (earliest, latest) = (iso_date(at_ms - CLOCK_OFF_MS_MAX), iso_date(at_ms + CLOCK_OFF_MS_MAX));
    if !(earliest.as_str()..latest.as_str()).contains(&result(answer, &["Credentials", "Expiration"])) {
        asker.wrong(answer, &format!("the session must expire about {}", iso_date(at_ms)));
    }
}

/// No run is as long as a session. So a node issues two while its clock is set back, of which one has expired when it is right again.
pub(super) async fn expire(asker: &mut Asker, machines: &[Machine]) {
    const BACK_MS: u32 = 1_200_000;
    asker.note = "The session began 1200 s ago".to_owned();
    let machine = &machines[asker.pin()];
    asker.expect(&Signer::Node, call("GetCallerIdentity"), OK).await;
    let (clock, mut sessions) = (machine.clock(), Vec::new());
    machine.set_clock(Clock { offset_ms: clock.offset_ms - i64::from(BACK_MS), ..clock });
    for (seconds, outcome) in [("1199", (400, "ExpiredToken")), ("1400", OK)] {
        let request = call("GetSessionToken").query("DurationSeconds", seconds);
        let tamper = Tamper { at_ms: Some(machine.wall_ms().0), ..request.tamper.clone() };
        sessions.push((credentials(&asker.expect(&Signer::Node, request.tamper(tamper), OK).await), outcome));
    }
    machine.set_clock(clock);
    for (session, outcome) in sessions {
        asker.expect(&session, Request::new("GET", "/").query("prefix", "sessions"), outcome).await;
        asker.expect(&session, call("GetCallerIdentity"), if outcome == OK { OK } else { (403, outcome.1) }).await;
    }
}
