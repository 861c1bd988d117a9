//! Identity providers that publish their keys under a URL. The tokens are those of the calm, each signed with one of two keys.

use super::bench::{Bench, certificate, pause, soon, text};
use super::server::Server;
use crate::{Verdict, demand, same};
use access::AccountId;
use control::directory::roles::{Role, SessionMark};
use futures::future::{try_join, try_join_all};
use jepsen_like::s3::{Auth, Request};
use keys::oidc::jwt::{Jwt, Rejection};
use keys::oidc::{KeySet, KeySource, Provider};
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

const ISSUER: &str = "https://issuer.test";
const KEYS: &str = include_str!("../rights/web/keys.json");
const TOKENS: &str = include_str!("../rights/web/tokens.txt");
const PATH: &str = "/keys";
const UNREACHED: &str = "400 IDPCommunicationError";
const INVALID: &str = "400 InvalidIdentityToken";

/// The key `rsa` or `curve`.
pub(super) fn key(id: &str) -> Value {
    let all: Value = serde_json::from_str(KEYS).expect("it is JSON");
    all["keys"].as_array().into_iter().flatten().find(|key| key["kid"] == id).expect("it is in the file").clone()
}

pub(super) fn provider(id: &str, source: Option<KeySource>) -> Provider {
    let keys = KeySet::parse(set_of(id).as_bytes()).expect("the key is valid");
    Provider { issuer: ISSUER.to_owned(), audiences: vec!["store".to_owned()], keys, source, mark: SessionMark::default() }
}

/// A gateway fetches the keys when none verifies a token, at most once in 10 s. A fetch that fails or is overtaken changes nothing.
pub(super) async fn on_demand(mut bench: Bench) -> Verdict {
    let server = Server::start().await?;
    let (source, curve) = (source(&server), set_of("curve"));
    let padded = |bytes: usize| format!("{curve}{}", " ".repeat(bytes - curve.len()));
    let failures =
        [(500, 0, curve.clone()), (200, 6_000, curve.clone()), (200, 0, padded((256 << 10) + 1)), (200, 0, r#"{"keys":[]}"#.into())];
    let (status, delay_ms, document) = failures.choose(&mut bench.random).expect("there are some");
    let bench = &bench;
    sources(&server).await?;
    put(bench, AccountId::FIRST, provider("rsa", Some(source.clone()))).await?;
    let trust = json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": { "Federated": "arn:aws:iam::000000000001:oidc-provider/issuer.test" } }] });
    let role = Role { trust: trust.to_string(), policies: Vec::new(), duration_s_max: 3600, mark: SessionMark::default() };
    bench.operator.control().put_role(AccountId::FIRST, "job", &role, soon()).await.map_err(text)?;
    pause(1_000).await;
    let fetched = |count: usize| same("the number of fetches", server.visits(PATH).len(), count);

    server.set(PATH, &[*status], *delay_ms, document);
    assume(bench, "rsa", "200").await.and(fetched(0))?;
    assume(bench, "curve", UNREACHED).await.and(fetched(1))?;
    assume(bench, "rsa", "200").await?;
    server.set(PATH, &[200], 3_000, &padded(256 << 10));
    pause(9_000).await;
    assume(bench, "curve", UNREACHED).await.and(fetched(1))?;
    pause(1_100).await;
    try_join_all([(); 3].map(|()| assume(bench, "curve", "200"))).await.and(fetched(2))?;
    assume(bench, "rsa", INVALID).await.and(fetched(2))?;

    server.set(PATH, &[200], 2_000, &set_of("rsa"));
    pause(10_100).await;
    let replacing = async {
        pause(1_000).await;
        put(bench, AccountId::FIRST, provider("curve", None)).await
    };
    try_join(assume(bench, "rsa", INVALID), replacing).await.and(fetched(3))?;
    same("a provider that was replaced during a fetch", stored(bench, AccountId::FIRST).await?, Some((provider("curve", None).keys, None)))
}

/// The root group's leader fetches the keys every ten minutes, so that a withdrawn one goes.
pub(super) async fn regularly(bench: &Bench) -> Verdict {
    let (server, account) = (Server::start().await?, bench.operator.control().create_account("regular", None, soon()).await.map_err(text)?);
    server.set(PATH, &[200], 0, &set_of("curve"));
    put(bench, account.id, provider("rsa", Some(source(&server)))).await?;
    pause(605_000).await;
    same("the fetches in ten minutes", server.visits(PATH).len(), 1)?;
    same("the provider after them", stored(bench, account.id).await?, Some((provider("curve", None).keys, Some(source(&server)))))
}

/// A token is valid from 60 s before its start, and until its end. A key without an id verifies a token that names one.
pub(super) fn tokens_are_timed() -> Verdict {
    let mut nameless = key("curve");
    nameless["kid"] = Value::Null;
    let keys = KeySet::parse(json!({ "keys": [key("rsa"), nameless] }).to_string().as_bytes()).map_err(text)?;
    let (provider, early, expired) = (Provider { keys, ..provider("rsa", None) }, Some(Rejection::Early), Some(Rejection::Expired));
    // The first is valid from 1000 to 2000, and the second from 1000.5.
    let times = [(939, early), (940, None), (1_999, None), (2_000, expired)].map(|(now_s, rejection)| ("expired", now_s, rejection));
    for (name, now_s, rejection) in times.into_iter().chain([("fractions", 940, early), ("fractions", 941, None), ("no-start", 0, None)]) {
        let verified = Jwt::parse(&format!("{}\n", signed(name))).and_then(|token| token.verify(&provider, now_s));
        same(&format!("the rejection of the token {name} at second {now_s}"), verified.err(), rejection)?;
    }
    Ok(())
}

fn signed(token: &str) -> &'static str {
    TOKENS.lines().find_map(|line| line.strip_prefix(token)?.strip_prefix(' ')).expect("it is in the file")
}

/// Keys are taken only over TLS with a trusted certificate, or from loopback. Each URL leads to the trial's own server.
async fn sources(server: &Server) -> Verdict {
    server.set("/other", &[200], 0, &set_of("rsa"));
    let (url, trusted) = (server.url("/other"), Some(certificate()));
    let loopback = format!("http://127.0.0.1:{}", url.rsplit(':').next().expect("it has a port"));
    for (url, trusted, is_taken) in [
        (url.clone(), trusted.clone(), true),
        (url.clone(), Some(certificate().replacen('7', "8", 1)), false),
        (url.replace("https", "http"), trusted, false),
        (loopback, None, true),
    ] {
        let source = KeySource { url, trusted };
        let fetched = source.fetch_keys().await;
        demand(fetched.is_ok() == is_taken, || format!("{source:?} gives {fetched:?}"))?;
    }
    Ok(())
}

async fn assume(bench: &Bench, token: &str, outcome: &str) -> Verdict {
    let call = Request::new("GET", "/")
        .auth(Auth::Anonymous)
        .query("Action", "AssumeRoleWithWebIdentity")
        .query("WebIdentityToken", signed(token));
    let call = call.query("RoleArn", "arn:aws:iam::000000000001:role/job").query("RoleSessionName", "visit");
    bench.ask(call).await.is(&format!("a token of the key {token}"), outcome).map(drop)
}

async fn put(bench: &Bench, account: AccountId, provider: Provider) -> Verdict {
    provider.put(None, bench.operator.control(), account, soon()).await.map_err(text)
}

async fn stored(bench: &Bench, account: AccountId) -> Result<Option<(KeySet, Option<KeySource>)>, String> {
    let directory = bench.operator.control().directory_now(soon()).await.map_err(text)?;
    Ok(directory.get::<Provider>(&Provider::row_name(account, ISSUER)).map(|provider| (provider.keys.clone(), provider.source.clone())))
}

fn source(server: &Server) -> KeySource {
    KeySource { url: server.url(PATH), trusted: Some(certificate()) }
}

fn set_of(id: &str) -> String {
    json!({ "keys": [key(id)] }).to_string()
}
