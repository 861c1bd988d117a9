//! `keepstone apply`, with the examples of its page.

use crate::admin::port::Port;
use crate::from_minio::{anonymous, ask, preflight};
use crate::ports;
use crate::process::{Process, keepstone};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use jepsen_like::s3::{Client, Credentials, Request};
use runtime::process::block_on;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

const SECRET: &str = "secret-of-the-app";

/// A folder with `store.toml`, which has all examples, and the files that they name.
fn examples() -> tempfile::TempDir {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operating/apply.md")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let text: String = page.split("```toml").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    fs::write(folder.path().join("store.toml"), text).unwrap();
    fs::write(folder.path().join("auditor.key"), format!("{SECRET}\r\n")).unwrap();
    fs::set_permissions(folder.path().join("auditor.key"), fs::Permissions::from_mode(0o600)).unwrap();
    folder
}

/// Whether the command succeeded, and all that it printed.
fn run(folder: &Path, line: &str, variables: &[(&str, &str)]) -> (bool, String) {
    let mut command = keepstone();
    let output =
        command.args(line.split(' ')).current_dir(folder).env("APP_SECRET", SECRET).envs(variables.iter().copied()).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!printed.contains(SECRET), "{printed}");
    (output.status.success(), printed)
}

#[test]
fn a_file_is_planned_applied_and_repeated_and_deletes_nothing() {
    let examples = examples();
    let folder = examples.path();
    let flags = ["--folders", "1", "--cors-origin", "*", "--admin", "0", "--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY];
    let up = Up::try_start_with(&folder.join("keepstone-data"), &flags, &[("APP_SECRET", "secret-of-the-node")]).unwrap();
    let expect = |line: &str, variables: &[(&str, &str)], success: bool, words: &str| {
        let (succeeded, printed) = run(folder, line, variables);
        assert!(succeeded == success && printed.contains(words), "{line}: {words}: {printed}");
        printed
    };
    let plan = expect("apply store.toml --dry-run", &[], true, "objects are DELETED after 7 days");
    let url = format!("http://{}", Port::of(&expect("console", &[], true, "")).address);
    let token = expect("token create laptop --scope admin", &[], true, "");
    let remote = [("KEEPSTONE_ADMIN_ENDPOINT", url.as_str()), ("KEEPSTONE_ADMIN_TOKEN", token.lines().next().unwrap())];
    expect("apply store.toml", &remote, true, plan.split("nothing was changed").next().unwrap());
    expect("apply store.toml --json", &[], true, r#"{"changed":false,"plan":[],"remarks":[]}"#);

    let (_, headers) = ask(&up, "us-east-1", Request::object("PUT", "photos", "key").source("content".to_owned()));
    assert!(headers.contains("AES256") && headers.contains("x-amz-version-id"), "{headers}");
    assert_eq!(["/photos/key", "/site", "/records"].map(|path| anonymous(&up, "GET", path).0), [403, 200, 403]);
    assert_eq!(["https://www.example.com", "https://a.test"].map(|origin| preflight(&up, "/site/key", origin)), [200, 403]);

    expect("apply store.toml", &[("APP_SECRET", "another-secret")], false, "another secret key");
    let deny = r#"{"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::photos/*"}]}"#;
    fs::write(folder.join("deny.json"), deny).unwrap();
    for (text, success, words) in [
        ("[[user]]\nname='app'\npolicies=['read-only']", true, "keeps the policy bucket:photos:read-write"),
        ("[[bucket]]\nname='photos'\npolicy_file='deny.json'\nquota.objects=9", true, "made 2 changes"),
        ("[[bucket]]\nname='site'\npublic=['read']", true, "replace policy"),
        ("[[bucket]]\nname='photos'\npublic=['read']", false, "a policy of its own"),
        ("[[bucket]]\nname='site'\npublic=[]", false, "it is public"),
        ("[[bucket]]\nname='records'", false, "belongs to account"),
        ("[[user]]\nname='new'\npolicies=['readwrite']", false, "no policy \"readwrite\""),
        (&format!("[[key]]\nsecret_key='{SECRET}'"), false, "line 2"),
    ] {
        fs::write(folder.join("edit.toml"), format!("{text}\n{}", if success { "" } else { "[[account]]\nname='never'" })).unwrap();
        expect("apply edit.toml", &[], success, words);
    }
    assert!(!expect("account list", &[], true, "finance").contains("never"));
    expect("apply store.toml", &[], true, "made 1 change\n");
}

#[test]
fn the_first_client_of_a_start_finds_all_that_is_declared() {
    let folder = examples();
    let address = SocketAddr::from(([127, 0, 0, 1], ports::reserve()));
    let mut command = keepstone();
    command.args(["up", "--folders", "2", "--metrics", "0", "--apply", "store.toml", "--listen", &address.to_string()]);
    let mut process = Process::start(command.current_dir(folder.path()).env("APP_SECRET", SECRET).stdout(std::process::Stdio::null()));
    while TcpStream::connect(address).is_err() {
        assert!(!process.has_ended());
        std::thread::sleep(Duration::from_millis(1));
    }
    block_on(async {
        let client = Client::new(address, Credentials::new("auditor-key", SECRET), "us-east-1").with_timeout(Duration::from_secs(300));
        assert!(client.list_all("records", "", 10).await.unwrap().is_empty());
    });
}
