//! MinIO's admin API on the S3 port of the real binary. `ci/clients` runs MinIO's own clients against it.

use crate::from_minio::{ask, server};
use crate::machines::eventually;
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use crate::three_zones::said;
use control::directory::accounts::KeyOwner;
use jepsen_like::s3::{Client, Credentials, Request, Step, raw_exchange};
use node_admin::minio_bodies::{draw, open, seal};
use node_operator::operator::{NewServiceAccount, Operator};
use runtime::process::block_on;
use runtime::time::{now, sleep};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

type Pair = (&'static str, &'static str);

const ROOT: Pair = (ACCESS_KEY, SECRET_KEY);
const APP: Pair = ("app", "app-secret-1");
const NARROW: Pair = ("app-narrow", "narrow-secret-1");

/// The status and the body of the answer.
fn send(up: &Up, (access_key, secret_key): Pair, region: &str, request: &Request) -> (u16, Vec<u8>) {
    block_on(async {
        let reply = Client::new(up.address, Credentials::new(access_key, secret_key), region).send(request).await.unwrap();
        let status = reply.status;
        (status, reply.bytes(1 << 20).await.unwrap().to_vec())
    })
}

/// Makes the call `METHOD NAME PARAMETER=VALUE ...`. Returns the JSON of its answer, or its error code.
fn call(up: &Up, pair: Pair, line: &str, body: Vec<u8>) -> Result<Value, String> {
    let words = Vec::from_iter(line.split(' '));
    let mut request = Request::new(words[0], format!("/minio/admin/v3/{}", words[1])).source(body);
    for (name, value) in words[2..].iter().map(|word| word.split_once('=').unwrap()) {
        request = request.query(name, value);
    }
    let (status, body) = send(up, pair, "", &request);
    let answer: Value = match serde_json::from_slice(&body) {
        Ok(answer) => answer,
        Err(_) if body.is_empty() => Value::Null,
        Err(_) => serde_json::from_slice(&open(pair.1, &body).unwrap()).unwrap(),
    };
    if status < 300 { Ok(answer) } else { Err(answer["Code"].as_str().unwrap().to_owned()) }
}

fn plain(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

fn sealed(pair: Pair, value: Value) -> Vec<u8> {
    seal(pair.1, draw(), &plain(&value))
}

fn allowing(actions: &[&str], resource: &str) -> Value {
    let statement = json!({ "Effect": "Allow", "Action": actions, "Resource": [format!("arn:aws:s3:::{resource}")] });
    json!({ "Version": "2012-10-17", "Statement": [statement] })
}

fn await_status(up: &Up, pair: Pair, method: &str, status: u16) {
    let request = Request::object(method, "photos", "a");
    eventually(|| match send(up, pair, "us-east-1", &request).0 {
        got if got == status => Ok(()),
        got => Err(format!("{method} by {} gets {got}, not {status}", pair.0)),
    });
}

#[test]
fn an_admin_call_stores_no_object_in_a_bucket_named_minio_and_gets_advice() {
    let folder = tempfile::tempdir().unwrap();
    let up = Up::start(folder.path());
    assert_eq!(ask(&up, "us-east-1", Request::bucket("PUT", "minio")).0, 200);
    let put = || Request::object("PUT", "minio", "admin/v3/add-canned-policy").source("{}".to_owned());
    let get = || Request::object("GET", "minio", "admin/v3/add-canned-policy");
    let (status, text) = ask(&up, "", put());
    assert!(status == 501 && text.contains("like_minio") && text.contains("keepstone policy"), "{text}");
    assert_eq!([get(), put(), get()].map(|request| ask(&up, "us-east-1", request).0), [404, 200, 200]);
    assert_eq!(ask(&up, "", Request::new("GET", "/minio/admin/v4/info")).0, 426);

    let exchange = |names: &[&str]| {
        let request = |name: &&str| format!("GET /minio/admin/v3/{name} HTTP/1.1\r\nHost: a\r\nUser-Agent: madmin-go/3\r\n\r\n");
        let steps = [Step::Send(String::from_iter(names.iter().map(request)).into())];
        let (answer, is_closed) = block_on(async { raw_exchange(up.address, &steps, Duration::from_secs(60), 4096).await.unwrap() });
        (String::from_utf8_lossy(&answer).into_owned(), is_closed)
    };
    let (both, _) = exchange(&["heal", "trace"]);
    assert!(both.contains("keepstone scrub") && both.contains("keepstone trace") && !both.contains("chunked"), "{both}");
    let (answer, is_closed) = exchange(&["trace"]);
    let (head, trailer) = answer.split_once("\r\n0\r\n").unwrap();
    assert!(is_closed && head.starts_with("HTTP/1.1 501 ") && trailer.contains("keepstone trace") && !trailer.contains(':'), "{answer}");
}

#[test]
fn the_root_key_sets_up_a_user_whose_service_account_follows_its_rights() {
    let folder = tempfile::tempdir().unwrap();
    let up = server(folder.path(), "data --bucket photos", &[]).unwrap();
    let data = folder.path().join("data");
    let command = |words: &[&str]| said(&[words, &["--data", data.to_str().unwrap()]].concat());
    let root = |line: &str, body: Vec<u8>| call(&up, ROOT, line, body);
    let code = |outcome: Result<Value, String>| outcome.unwrap_err();
    eventually(|| root("GET groups", Vec::new()).map(drop));

    let photos = allowing(&["s3:GetObject", "s3:PutObject"], "photos/*");
    let attachment = || json!({ "policies": ["photos"], "user": "app" });
    // The repeat has the byte order mark that Windows puts before a file.
    for mark in ["", "\u{feff}"] {
        root("PUT add-canned-policy name=photos", format!("{mark}{photos}").into_bytes()).unwrap();
        root("PUT add-user accessKey=app", sealed(ROOT, json!({ "secretKey": APP.1, "status": "enabled" }))).unwrap();
    }
    assert_eq!(root("GET info-canned-policy name=photos v=2", Vec::new()).unwrap()["Policy"], photos);
    let lossy = allowing(&["s3:GetObject"], "photos/${jwt:sub}/*");
    assert_eq!(code(root("PUT add-canned-policy name=lossy", plain(&lossy))), "XMinioMalformedIAMPolicy");
    let narrow = || sealed(APP, json!({ "accessKey": NARROW.0, "secretKey": NARROW.1, "policy": allowing(&["s3:GetObject"], "*") }));
    assert_eq!(code(call(&up, APP, "PUT add-service-account", narrow())), "AccessDenied", "it has no policy yet");
    root("POST idp/builtin/policy/attach", sealed(ROOT, attachment())).unwrap();
    assert_eq!(code(root("POST idp/builtin/policy/attach", sealed(ROOT, attachment()))), "XMinioAdminPolicyChangeAlreadyApplied");
    assert_eq!(code(root("DELETE remove-canned-policy name=photos", Vec::new())), "XMinioIAMPolicyInUse");
    assert_eq!(root("GET list-users", Vec::new()), Ok(json!({ "app": { "policyName": "photos", "status": "enabled" } })));
    call(&up, APP, "PUT add-service-account", narrow()).unwrap();
    assert!(command(&["user", "list"]).stdout.contains("app app-narrow (service account)"));
    await_status(&up, APP, "PUT", 200);
    await_status(&up, NARROW, "GET", 200);
    await_status(&up, NARROW, "PUT", 403);

    // Rights in S3 are no rights to administer. A body that is not even encrypted shows that the refusal comes first.
    for (pair, line) in [(APP, "PUT add-user accessKey=other"), (APP, "POST update-service-account"), (NARROW, "PUT add-service-account")] {
        assert_eq!(code(call(&up, pair, line, b"{}".to_vec())), "AccessDenied", "{line}");
    }
    assert_eq!(code(call(&up, (ACCESS_KEY, "a-wrong-secret"), "GET info", Vec::new())), "SignatureDoesNotMatch");
    root("POST update-service-account accessKey=app-narrow", sealed(ROOT, json!({ "newName": "renamed" }))).unwrap();
    assert_eq!(root("GET info-service-account accessKey=app-narrow", Vec::new()).unwrap()["impliedPolicy"], false);

    // MinIO reads the names of fields in any case.
    let capitals = json!({ "AccessKey": "app-other", "TargetUser": "app", "Policy": allowing(&["s3:GetObject"], "*") });
    root("PUT add-service-account", sealed(ROOT, capitals)).unwrap();
    let other = root("GET info-service-account accessKey=app-other", Vec::new()).unwrap();
    assert!(other["parentUser"] == "app" && other["impliedPolicy"] == false, "{other}");

    let declared = folder.path().join("store.toml");
    std::fs::write(&declared, "enforce = true\n[[key]]\naccess_key = 'app-narrow'\nuser = 'app'\nsecret_key_file = 'narrow.key'").unwrap();
    let secret_file = folder.path().join("narrow.key");
    std::fs::write(&secret_file, "a-declared-secret").unwrap();
    std::fs::set_permissions(&secret_file, std::fs::Permissions::from_mode(0o600)).unwrap();
    let applied = command(&["apply", declared.to_str().unwrap()]);
    assert!(!applied.success && format!("{applied:?}").contains("it is a service account"), "{applied:?}");

    // A Deny outside S3 is only in the original text.
    let denial = json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Deny", "Action": ["admin:CreateServiceAccount"] }] });
    root("PUT add-canned-policy name=denial", plain(&denial)).unwrap();
    root("PUT update-group-members", plain(&json!({ "group": "staff", "members": ["app"] }))).unwrap();
    root("PUT set-user-or-group-policy policyName=denial userOrGroup=staff isGroup=true", Vec::new()).unwrap();
    assert_eq!(code(call(&up, APP, "PUT add-service-account", sealed(APP, json!({})))), "AccessDenied");

    root("PUT set-bucket-quota bucket=photos", plain(&json!({ "size": 1000 }))).unwrap();
    assert_eq!(root("GET get-bucket-quota bucket=photos", Vec::new()).unwrap()["quota"], 1000);
    assert_eq!(root("GET datausageinfo", Vec::new()).unwrap()["bucketsUsageInfo"]["photos"]["objectsCount"], 1);
    assert_eq!(root("GET info", Vec::new()).unwrap()["servers"][0]["state"], "online");

    // The original text must not outlive its translation.
    let file = folder.path().join("other.json");
    let other = allowing(&["s3:GetObject"], "other/*");
    std::fs::write(&file, plain(&other)).unwrap();
    let replaced = command(&["policy", "put", "minio-photos", file.to_str().unwrap()]);
    assert!(replaced.success, "{replaced:?}");
    assert_eq!(root("GET info-canned-policy name=photos", Vec::new()), Ok(other));
    await_status(&up, NARROW, "GET", 403);

    root("DELETE remove-user accessKey=app", Vec::new()).unwrap();
    assert_eq!(code(root("GET user-info accessKey=app", Vec::new())), "XMinioAdminNoSuchUser");
    assert_eq!(code(root("GET info-service-account accessKey=app-narrow", Vec::new())), "XMinioInvalidIAMCredentials");
    let mut records = String::new();
    eventually(|| {
        records = command(&["audit", "--json"]).stdout;
        if records.contains("minio:RemoveUser") { Ok(()) } else { Err(format!("the removal has no record: {records}")) }
    });
    assert!(records.contains("gave app-narrow") && [ROOT, APP, NARROW].iter().all(|pair| !records.contains(pair.1)), "{records}");
}

/// Each call here is the last step of one that has judged the name `app` before it passed to another holder.
#[test]
fn a_change_for_the_former_holder_of_a_name_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut settings = crate::slow_slots::settings();
    settings.configured.map.nodes[0].address.set_port(crate::ports::reserve());
    settings.listens = node_local::settings::ListenPolicy::Always;
    let open_drive = |ordinal: u32| {
        let path = folder.path().join(ordinal.to_string());
        std::fs::create_dir(&path).unwrap();
        Ok(runtime::disk::open_folder(&path).unwrap())
    };
    let drives: Vec<_> = (0..6).map(open_drive).collect();
    node_local::drives::bootstrap(settings.configured.map.cluster, settings.node, &drives).unwrap();
    block_on(async {
        let operator = Operator::new(&settings.configured, settings.secrets.clone());
        let node = node::Node::start(settings, drives).await.unwrap();
        node.ready().await.unwrap();
        crate::jobs::until_overview(&operator, node_health::overview::Overview::is_well).await;
        let deadline = now() + Duration::from_secs(120);
        while operator.minio_directory(deadline).await.is_err() {
            assert!(now() < deadline, "the cluster does not reach level 11");
            sleep(Duration::from_millis(200)).await;
        }
        let user = KeyOwner { user: Some(APP.0.to_owned()), ..KeyOwner::FIRST_ROOT };
        let new = |parent: KeyOwner, access_key: &str| NewServiceAccount {
            parent,
            access_key: Some(access_key.to_owned()),
            secret_key: None,
            name: String::new(),
            description: String::new(),
            policy: None,
            expiry: Default::default(),
            enabled: true,
            is_by_parent: false,
        };
        operator.add_service_account(&new(KeyOwner::FIRST_ROOT, APP.0), deadline).await.unwrap();
        for owner in [&user, &KeyOwner::FIRST_ROOT] {
            assert!(operator.replace_secret(APP.0, owner, APP.1, deadline).await.is_err(), "{owner:?}");
        }
        operator.remove_identity(APP.0, deadline).await.unwrap();

        operator.put_minio_user(APP.0, "of-the-new-holder", true, deadline).await.unwrap();
        let own = new(user.clone(), NARROW.0);
        assert!(operator.add_service_account_for(&own, Some(APP.1), deadline).await.is_err());
        assert!(operator.replace_secret(APP.0, &KeyOwner::FIRST_ROOT, APP.1, deadline).await.is_err());
        assert!(operator.replace_secret(APP.0, &user, APP.1, deadline).await.unwrap());
        operator.add_service_account_for(&own, Some(APP.1), deadline).await.unwrap();
        node.shut_down().await;
    });
}
