//! Roles and providers, as an operator makes them for a running `keepstone up` and as temporary credentials then obey them.

use crate::accounts::{Commands, becomes};
use crate::identities::printed;
use crate::server::Up;
use jepsen_like::s3::{Auth, Client, Credentials, Request, Tamper};
use runtime::process::block_on;
use serde_json::json;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

pub(crate) const KEYS: &str = include_str!("../../../crates/keys/tests/oidc/keys.json");
const TOKEN: &str = include_str!("../../../crates/keys/tests/oidc/rs256.jwt");
const TRUST: &str = r#"{"Statement": {"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
  "Principal": {"Federated": "PROVIDER"}, "Condition": {"StringLike": {"cluster.test:sub": "system:serviceaccount:shop:*"}}}}"#;

/// The keys and the token that `call` is answered with, as soon as it is.
pub(crate) fn session(client: &Client, call: &Request) -> (Credentials, String) {
    becomes(client, call, 200);
    let answer = String::from_utf8(block_on(client.call_whole(call)).unwrap().1.to_vec()).unwrap();
    let text = |element: &str| answer.split_once(element).unwrap().1.split_once('<').unwrap().0;
    (Credentials::new(text("<AccessKeyId>"), text("<SecretAccessKey>")), text("<SessionToken>").to_owned())
}

fn holder(up: &Up, (keys, token): &(Credentials, String)) -> Client {
    up.client().with_credentials(keys.clone()).with_header("x-amz-security-token", token)
}

#[test]
fn sessions_outlast_a_kill_and_end_when_the_operator_says() {
    let folder = tempfile::tempdir().unwrap();
    let [data, keys, trust, policy] = ["data", "keys", "trust", "policy"].map(|name| folder.path().join(name));
    let (up, commands) = (Up::start(&data), Commands(&data));
    std::fs::write(&keys, KEYS).unwrap();
    let put_provider = "oidc put https://cluster.test --audience keepstone";
    commands.fails(&format!("{put_provider} --keys-url ftp://127.0.0.1/keys"), "must look like");
    let provider = commands.ok(&format!("{put_provider} --keys-file {}", keys.display()));
    assert_eq!(provider, "arn:aws:iam::000000000001:oidc-provider/cluster.test\n");
    assert!(commands.ok("oidc list").contains("2, from a file"));

    std::fs::write(&trust, TRUST.replace("PROVIDER", provider.trim())).unwrap();
    std::fs::write(&policy, commands.ok("policy get read-only")).unwrap();
    let put_role = format!("role put pod {} --policy reader", trust.display());
    commands.fails(&put_role, "no policy \"reader\"");
    commands.ok(&format!("policy put reader {}", policy.display()));
    commands.fails(&format!("role put pod {} --no-policy", policy.display()), "invalid action");
    commands.fails(&format!("{put_role} --max-duration 60"), "900 to 43200");
    let role = commands.ok(&put_role);
    assert_eq!(commands.rows("role list"), [format!("{} 1h reader", role.trim())]);
    assert!(commands.ok("role get pod").contains(provider.trim()));
    commands.fails("policy remove reader", "the role");

    let action = |name| Request::new("POST", "/").query("Action", name);
    let by_token = action("AssumeRoleWithWebIdentity").query("RoleArn", role.trim()).query("RoleSessionName", "job");
    let by_token = by_token.query("WebIdentityToken", TOKEN).auth(Auth::Anonymous);
    let by_key = action("GetSessionToken").tamper(Tamper { service: Some("sts".into()), ..Tamper::default() });
    let parent = printed(&commands.ok("access-key create"));
    let (of_role, of_own_key) = (session(&up.client(), &by_token), session(&up.client(), &by_key));
    let of_key = session(&up.client().with_credentials(parent.clone()), &by_key);

    drop(up);
    let (up, list) = (Up::start(&data), Request::new("GET", "/"));
    for session in [&of_role, &of_own_key, &of_key] {
        becomes(&holder(&up, session), &list, 200);
    }
    becomes(&holder(&up, &of_role), &Request::bucket("PUT", "bucket"), 403);
    commands.fails("access-key end-sessions KSAAAAAAAAAAAAAAAA", "no such access key");
    for (command, session) in
        [(format!("access-key end-sessions {}", parent.access_key), of_key), ("role end-sessions pod".into(), of_role)]
    {
        commands.ok(&command);
        becomes(&holder(&up, &session), &list, 403);
    }
    let of_role = session(&up.client(), &by_token);
    commands.ok("oidc remove https://cluster.test");
    becomes(&holder(&up, &of_role), &list, 403);
    commands.ok("role remove pod");
    commands.fails("role remove pod", "has no role");
}

/// The URL of a server on loopback. `answer` gets that URL, a request's path and its bearer token, and returns a document or refuses.
pub(crate) fn publish(answer: impl Fn(&str, &str, Option<&str>) -> Option<String> + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let own = url.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head: Vec<String> = BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            let token = head.iter().find_map(|line| line.strip_prefix("authorization: Bearer "));
            let (status, body) = answer(&own, head[0].split(' ').nth(1).unwrap(), token).map_or((401, String::new()), |body| (200, body));
            stream.write_all(format!("HTTP/1.1 {status} So\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).unwrap();
        }
    });
    url
}

#[test]
fn keys_are_discovered_and_fetched_with_a_token_that_rotates_and_stays_with_its_host() {
    let folder = tempfile::tempdir().unwrap();
    let [data, token, trust] = ["data", "token", "trust"].map(|name| folder.path().join(name));
    let (up, commands) = (Up::start(&data), Commands(&data));
    let elsewhere = publish(|_, _, token| token.map(|_| KEYS.to_owned()));
    let url = publish(move |own, path, token| {
        let discovery = |issuer: &str, host: &str| json!({ "issuer": issuer, "jwks_uri": format!("{host}/keys") }).to_string();
        Some(match (path, token?) {
            ("/.well-known/openid-configuration", _) => discovery(own, own),
            ("/here", _) => discovery("https://cluster.test", own),
            ("/away", _) => discovery("https://cluster.test", &elsewhere),
            (_, "second") => KEYS.to_owned(),
            _ => include_str!("../../../crates/keys/tests/oidc/sizes.json").to_owned(),
        })
    });
    let put = |rest: &str| format!("oidc put {rest} --audience keepstone --token-file {}", token.display());
    commands.fails(&put(&url), "the token file");
    std::fs::write(&token, "first\n").unwrap();
    commands.ok(&put(&url));
    assert!(commands.ok("oidc list").contains(&format!("5, from {url}/keys")));
    commands.fails(&put(&format!("https://other.test --keys-url {url}/here")), "is of the issuer \"https://cluster.test\"");
    commands.fails(&put(&format!("https://cluster.test --keys-url {url}/away")), "401; the token is not sent");
    let provider = commands.ok(&put(&format!("https://cluster.test --keys-url {url}/here")));

    std::fs::write(&trust, TRUST.replace("PROVIDER", provider.trim())).unwrap();
    let role = commands.ok(&format!("role put pod {} --no-policy", trust.display()));
    std::fs::write(&token, "second").unwrap();
    let call = Request::new("POST", "/").query("Action", "AssumeRoleWithWebIdentity").query("RoleArn", role.trim());
    session(&up.client(), &call.query("RoleSessionName", "job").query("WebIdentityToken", TOKEN).auth(Auth::Anonymous));

    // A row that is left behind would keep the account.
    for line in ["account create shop", &put(&format!("{url} --account shop")), &format!("oidc remove {url} --account shop")] {
        commands.ok(line);
    }
    commands.ok("account remove shop");
}
