//! Operators' passwords, and the life of sessions. `ci/console/sign_in.test.js` signs in through a real OpenID Connect provider.

use crate::accounts::Commands;
use crate::admin::port::{Port, becomes};
use crate::identities::holding;
use crate::machines::{Machines, eventually};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up, folders};
use keys::admin_token::AdminScope;
use keys::oidc::SignOn;
use keys::operators::OperatorLogin;
use keys::secret_keys::SecretKeys;
use protocol::{ClusterId, wire};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const WHO: &str = "GET /admin/v1/session";

/// The port has the token of a console link.
fn start(data: &Path) -> (Port, Up) {
    let up = Up::try_start_with(data, &["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY, "--admin", "0"], &[]).unwrap();
    (Port::of(&up.printed), up)
}

fn pair(name: &str, password: &str) -> Value {
    json!({ "name": name, "password": password })
}

fn sign_in(port: &Port, name: &str, password: &str) -> Port {
    port.with("").obtain("POST session/password", pair(name, password))
}

fn first_password(file: &Path) -> String {
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    fs::read_to_string(file).unwrap().parse::<toml::Table>().unwrap()["password"].as_str().unwrap().to_owned()
}

#[test]
fn a_session_outlasts_a_restart_and_a_sign_out_ends_it_for_good() {
    let folder = tempfile::tempdir().unwrap();
    let ((link, up), file) = (start(folder.path()), folder.path().join("first-login.toml"));
    let password = first_password(&file);
    assert!(up.printed.contains("first-login.toml") && !up.printed.contains(&password), "{}", up.printed);
    let kept = sign_in(&link, "admin", &password);
    assert_eq!((kept.status("PUT /s3/site"), kept.send("PUT /s3/site?key=k", &[], "bytes").status), (200, 200));
    let stored = kept.obtain("POST tokens", json!({ "name": "ops", "scope": "admin" }));
    let ended = [
        sign_in(&link, "admin", &password),
        link.with("").obtain("POST session", json!({ "access_key": ACCESS_KEY, "secret_key": SECRET_KEY })),
        stored.obtain("POST session/token", json!({})),
        link.clone(),
    ];
    for (session, method) in ended.iter().zip(["password", "key", "token", "link"]) {
        assert_eq!(session.get("session")["method"], method);
        assert!([400, 403].contains(&session.status("POST /admin/v1/session/token")), "a session cannot prolong itself");
        let ticket = session.ok("POST tickets", json!({ "bucket": "site", "key": "k" }));
        session.ok("DELETE session", json!({}));
        becomes(401, || session.status(WHO));
        becomes(401, || session.follow(&ticket).status);
    }
    assert_eq!((stored.status("DELETE /admin/v1/session"), stored.status(WHO)), (400, 200));

    up.kill();
    assert_eq!(holding(folder.path(), &password), [file.display().to_string()]);
    let (link, up) = start(folder.path());
    assert_eq!(link.with(&kept.token).get("session")["name"], "admin");
    ended.iter().for_each(|session| becomes(401, || link.with(&session.token).status(WHO)));
    link.ok("DELETE operators/admin", json!({}));
    becomes(401, || link.with(&kept.token).status(WHO));

    up.kill();
    let (link, up) = start(folder.path());
    assert_eq!(link.with("").call("POST session/password", pair("admin", &password)).status, 403, "the file makes no second one");

    up.kill();
    folders(folder.path()).iter().for_each(|drive| fs::remove_dir_all(drive).unwrap());
    let _founded_anew = start(folder.path());
    assert_ne!(first_password(&file), password);
}

#[test]
fn a_login_has_its_scope_and_its_sessions_and_links_end_with_its_password() {
    let folder = tempfile::tempdir().unwrap();
    let (data, chosen) = (folder.path().join("data"), folder.path().join("chosen"));
    let ((link, _up), commands) = (start(&data), Commands(&data));
    let first = commands.ok("operator create ann --scope admin").trim().to_owned();
    let create = format!("operator create bob --scope view --password-file {}", chosen.display());
    fs::write(&chosen, "too short\n").unwrap();
    fs::set_permissions(&chosen, fs::Permissions::from_mode(0o644)).unwrap();
    commands.fails(&create, "chmod 600");
    fs::set_permissions(&chosen, fs::Permissions::from_mode(0o600)).unwrap();
    commands.fails(&create, "12 to 256 characters");
    fs::write(&chosen, "passwordpassword").unwrap();
    commands.fails(&create, "easy to guess");
    fs::write(&chosen, " su\u{308}ß and\u{a0}long \r\n \r\n").unwrap();
    assert_eq!(commands.ok(&create), "");
    let keys = link.ok("POST identities", json!({}));
    let [access_key, secret_key] = ["access_key", "secret_key"].map(|name| keys[name].as_str().unwrap());
    for (line, why) in [
        ("operator create ann --scope view", "exists"),
        ("operator create a/b --scope view", "1 to 64 letters"),
        (&format!("operator create {access_key} --scope admin"), "is an access key"),
        ("operator reset nobody", "no operator"),
        ("operator remove nobody", "no operator"),
        ("sign-on put corp --issuer https://localhost:1 --client-id c --console-url http://localhost", "keepstone oidc put"),
        ("sign-on put corp --issuer i --client-id c --console-url http://console.test", "must be https"),
        ("sign-on put corp --issuer i --client-id c --console-url http://localhost --admin-claim groups", "CLAIM=VALUE"),
    ] {
        commands.fails(line, why);
    }
    for (name, password) in [(access_key, secret_key), (ACCESS_KEY, SECRET_KEY), ("bob", &first)] {
        assert_eq!(link.with("").call("POST session/password", pair(name, password)).status, 403, "{name}");
    }
    let bob = sign_in(&link, "bob", "süß and long");
    assert_eq!((bob.status("GET /admin/v1/operators"), bob.status("DELETE /admin/v1/operators/ann")), (200, 403));
    let rows = commands.rows("operator list");
    assert!(rows.len() == 3 && rows[1].starts_with("ann admin 20") && rows[2].starts_with("bob view 20"), "{rows:?}");

    let change = |present: &str, new: &str| json!({ "password": present, "new_password": new });
    assert_eq!(bob.call("PUT session/password", change("not the password", "long enough, really")).status, 403);
    assert_eq!(bob.call("PUT session/password", change(" süß and long ", "short")).status, 400);
    assert_eq!(link.call("PUT session/password", change(&first, "long enough, really")).status, 400);
    let renewed = bob.obtain("PUT session/password", change(" süß and long ", "long enough, really"));
    becomes(401, || bob.status(WHO));
    for session in [renewed, sign_in(&link, "bob", "long enough, really")] {
        assert_eq!(session.get("session")["scope"], "view");
    }

    assert_eq!((link.status("PUT /s3/site"), link.send("PUT /s3/site?key=k", &[], "bytes").status), (200, 200));
    let mut password = first;
    for end in ["operator reset ann", "operator remove ann"] {
        let ann = sign_in(&link, "ann", &password);
        let share = ann.ok("POST shares", json!({ "bucket": "site", "key": "k", "expires_s": 600 }));
        assert_eq!(ann.follow(&share).body, "bytes");
        let printed = commands.ok(end).trim().to_owned();
        becomes(401, || ann.status(WHO));
        becomes(403, || ann.follow(&share).status);
        assert_eq!(link.with("").call("POST session/password", pair("ann", &password)).status, 403);
        password = printed;
    }
}

#[test]
fn a_bucket_that_demands_tls_admits_a_command_but_not_an_operators_plain_session_or_link() {
    let folder = tempfile::tempdir().unwrap();
    let ((link, _up), commands) = (start(folder.path()), Commands(folder.path()));
    assert_eq!(link.status("PUT /s3/site"), 200);
    commands.ok("bucket set site --versioning enabled");
    assert_eq!(link.send("PUT /s3/site?key=k", &[], "bytes").status, 200);
    let share = link.ok("POST shares", json!({ "bucket": "site", "key": "k", "expires_s": 600 }));
    let (resources, plain) = (["arn:aws:s3:::site", "arn:aws:s3:::site/*"], json!({ "Bool": { "aws:SecureTransport": "false" } }));
    let deny = json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": resources, "Condition": plain });
    let mut by_version = deny.clone();
    by_version["Condition"] = json!({ "NumericLessThan": { "s3:TlsVersion": "1.3" } });
    assert_eq!(link.send("PUT /s3/site?policy", &[], &json!({ "Statement": [deny, by_version] }).to_string()).status, 204);
    becomes(403, || link.status("GET /s3/site?key=k"));
    assert_eq!(link.follow(&share).status, 403);
    assert!(commands.ok("bucket restore site --time 1971-01-01T00:00:00Z --apply").contains("1 hidden"));
}

#[test]
fn guesses_are_slowed_and_tell_no_name_and_no_log_has_a_password() {
    let mut machines = Machines::new();
    let made: Value = serde_json::from_str(
        machines.run("a1", "keepstone init --address a1.example.com:7100 --admin 0 --json /disks/1").lines().next().unwrap(),
    )
    .unwrap();
    let password = first_password(Path::new(made["first_login_file"].as_str().unwrap()));
    machines.serve("a1", "keepstone node");
    machines.until("a1", "keepstone operator list", "admin");
    let stranger = Port::of(&machines.run("a1", "keepstone console")).with("");
    sign_in(&stranger, "admin", &password).ok("DELETE session", json!({}));
    let try_as = |name: &str, password: &str| stranger.call("POST session/password", pair(name, password));
    let (known, unknown) = (try_as("admin", "hush hush hush"), try_as("hush", &password));
    assert_eq!((known.status, known.body), (403, unknown.body));
    // The count begins anew each minute, so an attempt may straddle two.
    eventually(|| {
        assert_eq!((0..25).map(|_| try_as("admin", "hush hush hush").status).find(|status| *status != 403), Some(429));
        Some(try_as("admin", &password).status).filter(|status| *status != 429).map_or(Ok(()), |status| Err(status.to_string()))
    });
    machines.logs("a1", r#"author="operator admin" source="127.0.0.1" change="logout" outcome="done""#);
    machines.logs("a1", r#"author="unknown" source="127.0.0.1" change="login" outcome="failed with 403""#);
    let log = fs::read_to_string(machines.path("a1", "log")).unwrap();
    assert!(!log.contains(&password) && !log.contains("hush") && !made.to_string().contains(&password));
}

#[test]
fn the_stored_rows_keep_their_bytes() {
    // Python's hmac and hashlib.pbkdf2_hmac gave the hash.
    let hash = "20aa680362373fc104147af80004f6d00f51ffb17dde406d18dcf8d7ae1eae03";
    let bytes = hex::decode(["010105", "e807", &"07".repeat(16), hash, &"09".repeat(8)].concat()).unwrap();
    let login: OperatorLogin = wire::decode(&bytes).unwrap();
    assert_eq!((login.scope, login.password_set_ms, wire::encode(&login)), (AdminScope::Admin, 5, bytes));
    assert_eq!(login.voucher("ann"), "operator/ann/010909090909090909");
    let keys = |secret: &str| SecretKeys::new(&runtime::rpc::Secret(secret.as_bytes().into()), ClusterId(1));
    assert!(login.password.fits(&keys("store"), "correct horse"));
    assert!(!login.password.fits(&keys("store"), "correct house") && !login.password.fits(&keys("other"), "correct horse"));

    let secret = ["01", &"07".repeat(12), "0108"].concat();
    let parts = ["0102", "0169", "0163", "010175", "010173", "01010167016f", "016101740001", &secret, &"09".repeat(8)];
    let bytes = hex::decode(parts.concat()).unwrap();
    let sign_on: SignOn = wire::decode(&bytes).unwrap();
    let texts = [&sign_on.issuer, &sign_on.client_id, &sign_on.consoles[0], &sign_on.scopes[0], &sign_on.operators[0].value];
    assert_eq!((texts.map(String::as_str), sign_on.account.0, wire::encode(&sign_on)), (["i", "c", "u", "s", "o"], 2, bytes));
}

mod slow {
    use super::*;

    #[test]
    fn a_session_and_its_end_hold_at_every_node() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --zone a --address a1.example.com:7100 --admin 0 /disks/1");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone node invite > invitation", "");
        machines.serve("b1", "keepstone node join --token-file invitation --zone b --address b1.example.com:7100 --admin 0 /disks/1");
        let [a, b] = ["a1", "b1"].map(|machine| Port::of(&machines.run(machine, "keepstone console")));
        machines.until("b1", "keepstone operator list", "admin");
        let at_b = sign_in(&b, "admin", &first_password(&machines.path("a1", "etc/keepstone/first-login.toml")));
        a.with(&at_b.token).ok("DELETE session", json!({}));
        becomes(401, || at_b.status(WHO));
    }
}
