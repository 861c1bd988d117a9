//! Sessions that the token of an OpenID Connect provider begins. `web/make.py` has signed the tokens.

use control::directory::roles::SessionMark;
use jepsen_like::s3::Request;
use keys::oidc::{KeySet, Provider};
use serde_json::{Value, json};
use sim::rights::asker::{Asker, DENIED, OK, Outcome, Signer, UNKNOWN_KEY, soon};
use sim::rights::tenant::{Tenant, call, credentials, names, policy, result, statement, with};

const ISSUER: &str = "https://issuer.test";
const KEYS: &str = include_str!("web/keys.json");
/// A name and a token on each line.
const TOKENS: &str = include_str!("web/tokens.txt");
const INVALID: Outcome = (400, "InvalidIdentityToken");

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let (home, guest) = (Tenant::create(asker, "home").await?, Tenant::create(asker, "guest").await?);
    let provider = home.arn("oidc-provider/issuer.test");
    let open = json!({ "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity", "Principal": { "Federated": provider } });
    let only = |key: &str, value: &str| with(open.clone(), "Condition", json!({ "StringEquals": { key: value } }));
    put(asker, &home, &["store", "vault"]).await?;
    home.role(asker, "job", &[only("issuer.test:sub", "job")], &["read-only"]).await?;
    home.role(asker, "vault", &[only("issuer.test:aud", "vault")], &[]).await?;
    home.role(asker, "no-vault", &[open.clone(), with(only("issuer.test:aud", "vault"), "Effect", json!("Deny"))], &[]).await?;
    home.role(asker, "everybody", &[with(open.clone(), "Principal", json!("*"))], &[]).await?;
    guest.role(asker, "job", std::slice::from_ref(&open), &[]).await?;
    asker.settle().await;

    let cases = [
        (&home, "job", "rsa", OK),
        (&home, "job", "both-audiences", OK),
        (&home, "job", "other-subject", DENIED),
        (&home, "vault", "curve", DENIED),
        (&home, "vault", "both-audiences", OK),
        (&home, "no-vault", "other-subject", OK),
        (&home, "no-vault", "both-audiences", DENIED),
        (&home, "everybody", "curve", DENIED),
        (&guest, "job", "curve", INVALID),
        (&home, "job", "expired", (400, "ExpiredTokenException")),
        (&home, "job", "early", INVALID),
        (&home, "job", "other-audience", INVALID),
        (&home, "job", "other-scheme", INVALID),
        (&home, "job", "other-key", INVALID),
        (&home, "job", "other-key-id", INVALID),
        (&home, "job", "other-algorithm", INVALID),
        (&home, "job", "critical", INVALID),
        (&home, "no-vault", "no-key-id", OK),
        (&home, "no-vault", "no-start", OK),
        (&home, "no-vault", "fractions", OK),
        (&home, "no-vault", "longest-subject", OK),
        (&home, "no-vault", "one-known-audience", OK),
        (&home, "no-vault", "long-subject", INVALID),
        (&home, "no-vault", "empty-subject", INVALID),
        (&home, "no-vault", "no-end", INVALID),
        (&home, "no-vault", "no-audience", INVALID),
        (&home, "no-vault", "other-issuer", INVALID),
        (&home, "no-vault", "no-algorithm", INVALID),
        (&home, "no-vault", "no-signature", INVALID),
        (&home, "no-vault", "changed-claims", INVALID),
        (&home, "no-vault", "two-parts", INVALID),
    ];
    for (tenant, role, token, outcome) in cases {
        asker.note = format!("The token is {token}");
        asker.expect(&Signer::Anonymous, assume(tenant, role, token), outcome).await;
    }
    // Files with tokens end in a newline, and some SDKs sign the call.
    let mut from_file = assume(&home, "job", "curve");
    from_file.query.iter_mut().filter(|(name, _)| name == "WebIdentityToken").for_each(|(_, token)| token.push('\n'));
    asker.expect(&guest.root, from_file, OK).await;
    let lasting = |seconds: &str| assume(&home, "job", "curve").query("DurationSeconds", seconds);
    asker.expect_all(&Signer::Anonymous, vec![(lasting("7200"), OK), (lasting("7201"), (400, "ValidationError"))]).await;
    let facts: Value =
        json!({ "StringEquals": { "issuer.test:sub": "job", "issuer.test:aud": "store", "aws:FederatedProvider": provider } });
    let confined = assume(&home, "job", "curve").query("Policy", policy(&[with(statement("Allow", "*", "*"), "Condition", facts)]));
    let begun = asker.expect(&Signer::Anonymous, confined, OK).await;
    let told = ["SubjectFromWebIdentityToken", "Audience", "Provider"].map(|name| result(&begun, &[name]));
    asker.same(&begun, "the identity", told, ["job", "store", ISSUER]);
    asker.expect(&credentials(&begun), Request::new("GET", "/"), OK).await;
    let visit = format!("arn:aws:sts::{}:assumed-role/job/visit", home.id);
    asker.same(&begun, "the session", result(&begun, &["AssumedRoleUser", "Arn"]), &visit);
    let denying = assume(&home, "job", "curve").query("Policy", policy(&[statement("Deny", "*", "*")]));
    let denied = credentials(&asker.expect(&Signer::Anonymous, denying, OK).await);
    asker.expect_all(&denied, vec![(Request::new("GET", "/"), DENIED), (call("GetSessionToken"), DENIED)]).await;

    let (audience, removes, outcome) = asker.one(&[("store", false, OK), ("vault", false, UNKNOWN_KEY), ("store", true, UNKNOWN_KEY)]);
    if removes {
        let row = Provider::row_name(home.id, ISSUER);
        let remove = |_: &control::Directory, edit: &mut control::Edit| {
            edit.remove::<Provider>(&row);
            Ok(())
        };
        let removed = asker.operator.control().edit(soon(), remove).await;
        asker.done("oidc remove", removed)?;
    }
    put(asker, &home, &[audience]).await?;
    asker.settle().await;
    asker.note = format!("The provider now has the audience {audience}; removed before: {removes}");
    asker.expect_for_good(&credentials(&begun), Request::new("GET", "/"), outcome).await;
    Some(())
}

async fn put(asker: &mut Asker, home: &Tenant, audiences: &[&str]) -> Option<()> {
    let keys = KeySet::parse(KEYS.as_bytes()).expect("the key set is valid");
    let provider = Provider { issuer: ISSUER.to_owned(), audiences: names(audiences), keys, source: None, mark: SessionMark::default() };
    let put = provider.put(None, asker.operator.control(), home.id, soon()).await;
    asker.done("oidc put", put)
}

fn assume(tenant: &Tenant, role: &str, token: &str) -> Request {
    let token = TOKENS.lines().find_map(|line| line.strip_prefix(token)?.strip_prefix(' ')).expect("every token is in the file");
    let request = call("AssumeRoleWithWebIdentity").query("RoleArn", tenant.arn(&format!("role/{role}")));
    request.query("RoleSessionName", "visit").query("WebIdentityToken", token)
}
