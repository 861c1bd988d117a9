//! `keepstone apply`, with the examples of its page.

use crate::admin::port::Port;
use crate::from_minio::{anonymous, ask, preflight, server};
use crate::machines::eventually;
use crate::ports;
use crate::process::{Process, keepstone};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use crate::webhook::{Post, Webhook};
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
    examples_posting_to(&format!("http://127.0.0.1:{}/", ports::reserve()))
}

fn examples_posting_to(url: &str) -> tempfile::TempDir {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operating/apply.md")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let text: String = page.split("```toml").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    fs::write(folder.path().join("store.toml"), text.replace("https://hooks.example.com/s3", url)).unwrap();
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
fn a_file_is_planned_applied_repeated_and_pruned() {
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
        ("[[bucket]]\nname='site'\npublic=[]", true, "remove policy of bucket site"),
        ("[[bucket]]\nname='photos'", true, "bucket photos keeps a lifecycle of 2 rules"),
        ("[[user]]\nname='app'\npolicies=['bucket:fotos']", true, "there is no bucket fotos"),
        ("[[bucket]]\nname='photos'\nquota='1GB'", false, "expected a table such as"),
        ("webhook=['https://user:password@hooks.test/']", false, "invalid type: string (a URL) expected a table"),
        ("[[bucket]]\nname='records'", false, "belongs to account"),
        ("[[user]]\nname='new'\npolicies=['readwrite']", false, "no policy \"readwrite\""),
        (&format!("[[key]]\nsecret_key='{SECRET}'"), false, "line 2"),
    ] {
        fs::write(folder.join("edit.toml"), format!("{text}\n{}", if success { "" } else { "[[account]]\nname='never'" })).unwrap();
        expect("apply edit.toml", &[], success, words);
    }
    assert!(!expect("account list", &[], true, "finance").contains("never"));
    expect("apply store.toml", &[], true, "made 1 change\n");

    let guard = r#"{"Statement": [{"Effect": "Deny", "Action": "s3:DeleteBucket", "Resource": "*"}]}"#;
    let named = "[[bucket]]\nname='site'\n[[bucket]]\nname='photos'\n[[user]]\nname='app'\n";
    fs::write(folder.join("edit.toml"), format!("{named}policies=['guard']\n[[policy]]\nname='guard'\ndocument='{guard}'")).unwrap();
    expect("apply edit.toml", &[], true, "The bucket is PUBLIC");
    fs::write(folder.join("edit.toml"), format!("{named}policies=['read-only']")).unwrap();
    // The policy of `site`, the lifecycle of `photos`, and the key and two policies of `app`.
    expect("apply edit.toml --prune", &remote, true, "made 5 changes");
    let rest = expect("apply edit.toml --prune", &[], true, "nothing to change, but see");
    for kept in ["photos keeps a policy", "keeps the policy guard", "records keeps a lifecycle", "key auditor-key", "with list-records"] {
        assert!(rest.contains(kept), "{kept}: {rest}");
    }
    eventually(|| if anonymous(&up, "GET", "/site").0 == 403 && !is_accepted(&up, "app-key") { Ok(()) } else { Err(rest.clone()) });
}

#[test]
fn each_setting_that_leaves_the_file_is_named_and_stays() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _up = Up::start(&folder.join("keepstone-data"));
    let policy = r#"{"Statement": [{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "*"}]}"#;
    let policy = format!("[[policy]]\nname='lists'\ndocument='{policy}'");
    // Each piece of the file, and what is said once it is left out. A piece without words is never left out.
    let pieces = [
        ("[[account]]\nname='spare'", "account spare is not declared"),
        ("[[account]]\nname='shop'", ""),
        ("quota.buckets=3", "account shop keeps what is not declared: a quota of 3 buckets"),
        (&policy, "policy lists is not declared"),
        (
            "[[webhook]]\nname='hook'\naccount='shop'\nurl='http://127.0.0.1:1/'",
            "webhook hook in account shop (at http://127.0.0.1:1) is not",
        ),
        ("[[key]]\naccess_key='app'\nroot=true\nsecret_key_variable='APP_SECRET'", ""),
        ("description='nightly'", "key app keeps what is not declared: the description \"nightly\""),
        ("[[bucket]]\nname='bare'", "bucket bare is not declared"),
        ("[[bucket]]\nname='vault'\nobject_lock=true", ""),
        ("retention={mode='compliance',days=365}", "LOCKED for 365 days in COMPLIANCE mode"),
        ("[[bucket]]\nname='locked'", ""),
        ("object_lock=true", "bucket locked keeps what is not declared: Object Lock; versioning"),
        ("[[bucket]]\nname='plain'\nquota.bytes='1GB'", ""),
        ("quota.objects=9", "bucket plain keeps what is not declared: a quota of 9 objects"),
        ("versioning=true", "bucket plain keeps what is not declared: versioning"),
        ("encryption=true", "bucket plain keeps what is not declared: default encryption"),
        ("tags={a='b',c='d'}", "bucket plain keeps what is not declared: 2 tags"),
    ];
    let apply = |left_out: &str, flags: &str| {
        let text = Vec::from_iter(pieces.iter().filter(|(_, words)| left_out.is_empty() || *words != left_out).map(|(piece, _)| *piece));
        fs::write(folder.join("store.toml"), text.join("\n")).unwrap();
        let (succeeded, printed) = run(folder, &format!("apply store.toml{flags}"), &[]);
        assert!(succeeded, "{printed}");
        printed
    };
    apply("", "");
    for (_, words) in pieces.iter().filter(|(_, words)| !words.is_empty()) {
        let printed = apply(words, " --prune");
        // The other remark is about the caller's own access.
        assert!(printed.contains(words) && printed.contains("nothing to change, but see 2 remarks"), "{words}: {printed}");
    }
    assert_eq!(apply("", ""), "nothing to change\n");

    for (added, success) in [(99, true), (100, false)] {
        let webhooks = (0..added).map(|number| format!("[[webhook]]\nname='w{number}'\nurl='http://127.0.0.1:1/'\n"));
        fs::write(folder.join("many.toml"), String::from_iter(webhooks)).unwrap();
        let (succeeded, printed) = run(folder, "apply many.toml --dry-run", &[]);
        assert!(succeeded == success && printed.contains("can have 100 webhooks") != success, "{printed}");
    }
}

#[test]
fn the_first_client_of_a_start_finds_all_that_is_declared() {
    let folder = examples();
    let address = SocketAddr::from(([127, 0, 0, 1], ports::reserve()));
    let mut command = keepstone();
    command.args(["up", "--folders", "3", "--metrics", "0", "--apply", "store.toml", "--listen", &address.to_string()]);
    let mut process = Process::start(command.current_dir(folder.path()).env("APP_SECRET", SECRET).stdout(std::process::Stdio::null()));
    while TcpStream::connect(address).is_err() {
        assert!(!process.has_ended());
        std::thread::sleep(Duration::from_millis(1));
    }
    block_on(async {
        let client = Client::new(address, Credentials::new("auditor-key", SECRET), "us-east-1").with_timeout(Duration::from_mins(5));
        assert!(client.list_all("records", "", 10).await.unwrap().is_empty());
    });
}

#[test]
fn events_reach_the_webhooks_of_the_file_and_of_minios_variables() {
    let declared = Webhook::start(200);
    let minios = Webhook::start(200);
    let folder = examples_posting_to(&declared.url.replace("://", "://user:hidden%2Fword@"));
    let variables = [
        ("APP_SECRET", SECRET),
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY", "on"),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY", minios.url.as_str()),
        ("MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_PRIMARY", "Splunk hidden-word"),
    ];
    let up = server(folder.path(), "data --apply store.toml", &variables).unwrap();
    assert!(!up.printed.contains("hidden") && !up.printed.contains("MINIO_NOTIFY"), "{}", up.printed);
    for (line, words) in [("webhook list --data data", "thumbnails"), ("apply store.toml --data data", "nothing to change")] {
        let (_, printed) = run(folder.path(), line, &[]);
        assert!(printed.contains(words) && !printed.contains("hidden") && !printed.contains("user:"), "{printed}");
    }
    let queue = "<Queue>arn:minio:sqs::PRIMARY:webhook</Queue>";
    let notification = |method: &str| Request::bucket(method, "photos").query("notification", "");
    for (family, status) in [("ObjectAccessed", 501), ("ObjectCreated", 200)] {
        let rule = format!("<QueueConfiguration>{queue}<Event>s3:{family}:*</Event></QueueConfiguration>");
        let put = notification("PUT").source(format!("<NotificationConfiguration>{rule}</NotificationConfiguration>"));
        assert_eq!(ask(&up, "us-east-1", put).0, status);
    }
    assert!(ask(&up, "us-east-1", notification("GET")).1.contains(queue));
    for bucket in ["photos", "uploads"] {
        assert_eq!(ask(&up, "us-east-1", Request::object("PUT", bucket, "d/a.jpg").source("content".to_owned())).0, 200);
    }
    let Post { head, body, .. } = declared.next();
    assert!(head.contains("authorization: Basic dXNlcjpoaWRkZW4vd29yZA==\r\n") && !head.contains('@'), "{head}");
    assert_eq!(body["Records"][0]["eventName"], "ObjectCreated:Put");
    let Post { head, body, .. } = minios.next();
    assert!(
        head.contains("authorization: Splunk hidden-word\r\n")
            && body["Key"] == "photos/d/a.jpg"
            && body["EventName"] == "s3:ObjectCreated:Put",
        "{head}{body}"
    );
    assert_eq!(body["Records"][0]["s3"]["object"]["key"], "d%2Fa.jpg");

    let wrong = [variables[1], variables[2], (variables[3].0, "hidden in three")];
    let printed = server(folder.path(), "other", &wrong).err().unwrap();
    assert!(printed.contains(variables[3].0) && !printed.contains("hidden"), "{printed}");
}

fn is_accepted(up: &Up, access_key: &str) -> bool {
    block_on(async { Client::new(up.address, Credentials::new(access_key, SECRET), "us-east-1").list_buckets().await.is_ok() })
}

mod slow {
    use super::*;

    #[test]
    fn a_start_enforces_changed_secrets_and_policies_but_undoes_no_remedy() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let deny = r#"{"Statement": [{"Effect": "Deny", "Action": "s3:DeleteBucket", "Resource": "*"}]}"#;
        let declared = ["given", "manual"].map(|name| format!("[[policy]]\nname='{name}'\ndocument='{deny}'\n")).concat();
        let user = "[[key]]\naccess_key='app'\nuser='app'\nsecret_key_variable='APP_SECRET'\n[[user]]\nname='app'";
        let start = |secret: &str, policies: &str| {
            fs::write(folder.join("store.toml"), format!("enforce=true\n{declared}{user}\npolicies={policies}")).unwrap();
            server(folder, "keepstone-data --apply store.toml", &[("APP_SECRET", secret)]).unwrap()
        };
        let up = start("the-first-secret", "['full', 'given']");
        fs::write(folder.join("other.toml"), "[[user]]\nname='app'\npolicies=['manual', 'read-write']").unwrap();
        assert!(run(folder, "apply other.toml", &[]).0);
        up.kill();

        let up = start(SECRET, "['read-only']");
        assert!(is_accepted(&up, "app"), "{}", up.printed);
        let detached = ["full", "given", "read-write", "manual"].map(|name| up.printed.contains(&format!("detach policy {name} from")));
        assert_eq!(detached, [true, true, true, false], "{}", up.printed);
        assert!(run(folder, "access-key rotate app", &[]).0);
        up.kill();

        let up = start(SECRET, "['read-only']");
        assert!(!is_accepted(&up, "app") && up.printed.contains("key app: its secret was replaced"), "{}", up.printed);
        up.kill();
        let up = start("the-third-secret", "['read-only']");
        assert!(up.printed.contains("replace the secret of key app"), "{}", up.printed);
    }

    #[test]
    fn a_later_start_serves_despite_differences_and_revives_no_key() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let deny = r#"{"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::office"}]}"#;
        let keys =
            ["gone", "app"].map(|name| format!("[[key]]\naccess_key='{name}'\nuser='app'\nsecret_key_variable='APP_SECRET'\n")).concat();
        let start = |more: &str| {
            let text =
                format!("[[user]]\nname='app'\npolicies=['full']\n{keys}[[bucket]]\nname='office'\nencryption=true\npolicy='{deny}'\n");
            fs::write(folder.join("store.toml"), text + more).unwrap();
            server(folder, "keepstone-data --apply store.toml", &[("APP_SECRET", SECRET)])
        };
        let up = start("").unwrap();
        for line in ["access-key remove gone", "access-key rotate app"] {
            assert!(run(folder, line, &[]).0, "{line}");
        }
        up.kill();

        let up = start("tags.team='a'\nversioning=true").unwrap();
        assert!(up.printed.contains("set tagging of bucket office") && !up.printed.contains("Access Denied"), "{}", up.printed);
        assert!(!is_accepted(&up, "gone") && !is_accepted(&up, "app"));
        let (is_well, status) = run(folder, "status", &[]);
        assert!(!is_well && status.contains("key gone: it was removed") && status.contains("key app: it was rotated"), "{status}");
        let (succeeded, printed) = run(folder, "apply store.toml", &[]);
        assert!(succeeded && printed.contains("made 3 changes"), "{printed}");
        eventually(|| {
            let (_, status) = run(folder, "status", &[]);
            if !status.contains("not applied") && is_accepted(&up, "gone") && is_accepted(&up, "app") { Ok(()) } else { Err(status) }
        });
        up.kill();

        let printed = start("object_lock=true\naccount='other'\n[[account]]\nname='other'").err().unwrap();
        assert!(printed.contains("belongs to account") && printed.contains("has stopped"), "{printed}");
    }
}
