//! The admin port, `keepstone trace` and the audit log. A debug build also checks each answer against its route's schema.

mod audit_stream;
pub(crate) mod port;
mod tenants;

use crate::machines::{Machines, eventually};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use port::{Port, becomes};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs;

fn start() -> (Port, (Up, tempfile::TempDir)) {
    let folder = tempfile::tempdir().unwrap();
    let up = Up::try_start_with(folder.path(), &["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY, "--admin", "0"], &[]).unwrap();
    (Port::of(&up.printed), (up, folder))
}

fn names(page: &Value) -> Vec<&str> {
    page["items"].as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap()).collect()
}

#[test]
fn the_committed_document_is_that_of_the_routes() {
    let committed = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/openapi.json")).unwrap();
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    assert!(parse(&committed) == parse(&node_admin::openapi()), "save a node's /admin/v1/openapi.json as docs/openapi.json");
}

#[test]
fn answers_have_the_described_fields_and_no_others() {
    let (admin, _up) = start();
    assert_eq!(admin.send("PUT /s3/site", &[], "").status, 200);
    let account = admin.ok("POST accounts", json!({ "name": "acme" }))["account"].clone();
    let policy = |statement: Value| json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
    let trust = policy(json!({ "Effect": "Allow", "Principal": { "AWS": account }, "Action": "sts:AssumeRole" }));
    let hook = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for (line, body) in [
        ("POST tokens", json!({ "name": "view", "scope": "view" })),
        ("PUT policies/reader", json!({ "document": policy(json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" })) })),
        ("PUT accounts/acme/roles/reader", json!({ "trust": trust, "policies": ["reader"] })),
        ("PUT accounts/acme/targets/hook", json!({ "url": format!("http://{}/", hook.local_addr().unwrap()) })),
        ("PUT keys/files", json!({})),
        ("POST policy-tests", json!({ "action": "s3:ListBucket", "resource": "arn:aws:s3:::site" })),
        ("POST scrubs", json!({})),
    ] {
        admin.ok(line, body);
    }
    // Only a key that expires has all fields.
    let pair = admin.ok("POST identities", json!({ "account": "acme", "user": "ann", "policies": ["iam-admin"] }));
    let expire = format!("UpdateAccessKey&AccessKeyId={}&Expiration=2020-01-01T00:00:00Z", pair["access_key"].as_str().unwrap());
    assert_eq!(admin.with("").obtain("POST session", pair).status(&format!("POST /iam?Action={expire}")), 200);
    eventually(|| if names(&admin.get("operators")) == ["admin"] { Ok(()) } else { Err("no first operator".to_owned()) });
    let document = admin.get("openapi.json");
    for (path, methods) in document["paths"].as_object().unwrap().iter().filter(|(path, _)| !path.contains('{')) {
        let path = path.trim_start_matches("/admin/v1/");
        // Only commands add providers and remotes.
        if methods["get"].is_null() || ["sign-ons", "providers", "remotes", "replication"].contains(&path) {
            continue;
        }
        let (mut schema, mut answer) = (&methods["get"]["responses"]["200"]["content"]["application/json"]["schema"], admin.get(path));
        if answer["items"].is_array() {
            (schema, answer) = (&schema["properties"]["items"]["items"], answer["items"][0].clone());
        }
        let Some(described) = schema["properties"].as_object() else { continue };
        let given = answer.as_object().unwrap_or_else(|| panic!("{path} lists nothing"));
        // An operator's session has no key holder.
        assert!(given.keys().eq(described.keys()) || path == "session", "{path}: {answer}");
    }
}

#[test]
fn each_route_refuses_a_missing_or_lesser_token() {
    let (admin, _up) = start();
    let view = admin.obtain("POST tokens", json!({ "name": "view", "scope": "view" }));
    let brief = admin.obtain("POST tokens", json!({ "name": "brief", "scope": "admin", "expires_s": 1 }));
    let root = admin.with("").obtain("POST session", json!({ "access_key": ACCESS_KEY, "secret_key": SECRET_KEY }));
    becomes(401, || brief.status("GET /admin/v1/session"));
    let mut lines = vec!["GET /s3/none".to_owned()];
    for (path, methods) in admin.with("").get("openapi.json")["paths"].as_object().unwrap() {
        lines.extend(
            methods.as_object().unwrap().keys().map(|method| format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""))),
        );
    }
    for line in &lines {
        // Stated apart from the table, so that a wrong row fails.
        let (for_user, for_view) = match line.replace("/admin/v1/", "").as_str() {
            "POST session" | "POST session/password" | "GET session/sign-ons" => continue,
            "POST session/sign-ons/sign_on" | "POST session/sign-ons/sign_on/code" => continue,
            // It would end the callers.
            "DELETE session" => {
                assert_eq!(admin.with("").status(line), 401);
                continue;
            }
            "GET audit" => (false, false),
            "POST session/token" | "PUT session/password" => (false, true),
            "GET session" | "GET buckets" | "GET buckets/bucket" => (true, true),
            "POST tickets" | "POST shares" | "GET /s3/none" => (true, false),
            other => (false, other.starts_with("GET") || other == "POST policy-tests"),
        };
        for token in ["", "kst_unknown", SECRET_KEY, &brief.token, &admin.token[1..]] {
            assert_eq!(admin.with(token).status(line), 401, "{line}");
        }
        for (caller, may) in [(&root, for_user), (&view, for_view), (&admin, true)] {
            let (answer, expected) = (caller.send(line, &[], ""), if may { &[200, 400, 404, 409][..] } else { &[403] });
            assert!(expected.contains(&answer.status), "{line}: {answer:?}");
        }
    }
    // A typing error must not make a key with all rights.
    for body in [json!({ "policy": ["read-only"] }), json!({ "policies": "read-only" }), json!([])] {
        assert_eq!(admin.call("POST identities", body).status, 400);
    }
    assert_eq!(admin.call("POST identities?policies=read-only", json!({})).status, 400);
    let wrong = || admin.with("").call("POST session", json!({ "access_key": ACCESS_KEY, "secret_key": "mistyped" })).status;
    assert_eq!((0..25).map(|_| wrong()).find(|status| *status != 403), Some(429));
}

#[test]
fn a_new_key_gets_the_lifetime_that_is_asked_for() {
    let (admin, _up) = start();
    assert_eq!(admin.call("POST identities", json!({ "expires_s": 0 })).status, 400);
    let before_ms = runtime::time::wall_ms();
    let pair = admin.ok("POST identities", json!({ "expires_s": 3600 }));
    let listed = admin.get("identities");
    let key = listed["items"].as_array().unwrap().iter().find(|key| key["access_key"] == pair["access_key"]).unwrap();
    assert!((before_ms..=runtime::time::wall_ms()).contains(&(key["expires_ms"].as_u64().unwrap() - 3_600_000)), "{key}");
}

#[test]
fn a_user_sees_only_what_its_key_may_see_and_only_while_the_key_lasts() {
    let (admin, _up) = start();
    admin.ok("POST accounts", json!({ "name": "acme" }));
    assert_eq!(admin.status("PUT /s3/foreign"), 200);
    for bucket in ["allowed", "hidden"] {
        assert_eq!(admin.send(&format!("PUT /s3/{bucket}"), &["x-keepstone-account: acme"], "").status, 200);
    }
    for bucket in ["allowed", "hidden", "foreign"] {
        assert_eq!(admin.send(&format!("PUT /s3/{bucket}?key=k"), &[], "bytes").status, 200);
    }
    assert_eq!((&admin.get("buckets?limit=2")["next"], names(&admin.get("buckets?after=foreign"))), (&json!("foreign"), vec!["hidden"]));
    let keys = admin.ok("POST identities", json!({ "account": "acme", "user": "ann", "policies": ["bucket:allowed:read-only"] }));
    let ann = admin.with("").obtain("POST session", keys.clone());
    let page = ann.get("buckets?limit=1");
    assert_eq!((names(&page), &page["next"], &page["items"][0]["usage"]["bytes"]), (vec!["allowed"], &Value::Null, &json!(5)));
    assert_eq!((ann.status("GET /s3/allowed?key=k"), ann.status("DELETE /s3/allowed?key=k")), (200, 403));
    for bucket in ["hidden", "foreign"] {
        assert_eq!(ann.status(&format!("GET /admin/v1/buckets/{bucket}")), 403);
        assert_eq!(ann.status(&format!("GET /s3/{bucket}?key=k")), 403);
        assert_eq!(ann.send(&format!("GET /s3/{bucket}"), &["x-keepstone-account: acme"], "").status, 403);
        assert_eq!(ann.call("POST tickets", json!({ "bucket": bucket, "key": "k" })).status, 403);
    }
    assert_eq!(ann.status("GET /s3/?Action=GetSessionToken"), 400);

    let local = json!({ "IpAddress": { "aws:SourceIp": "127.0.0.0/8" } });
    let statements = json!([
        { "Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*" },
        { "Effect": "Deny", "Action": "s3:ListBucket", "Resource": "*", "Condition": local },
    ]);
    admin.ok("PUT policies/names", json!({ "document": json!({ "Version": "2012-10-17", "Statement": statements }).to_string() }));
    admin.ok("PUT accounts/acme/users/ann/policies/names", json!({}));
    becomes(403, || ann.status("GET /s3/allowed"));
    let page = ann.get("buckets");
    assert_eq!(names(&page), ["allowed", "hidden"]);
    assert!(
        page["items"][0]["usage"].is_null()
            && ["usage", "quota", "public", "versioning"].iter().all(|fact| page["items"][1][fact].is_null())
    );

    let key = keys["access_key"].as_str().unwrap();
    for end in [format!("DELETE identities/{key}/sessions"), format!("POST identities/{key}/rotate")] {
        let ann = admin.with("").obtain("POST session", keys.clone());
        let ticket = ann.ok("POST tickets", json!({ "bucket": "allowed", "key": "k" }));
        admin.ok(&end, json!({}));
        becomes(401, || ann.status("GET /s3/allowed?key=k"));
        assert_eq!(ann.follow(&ticket).status, 401);
    }
}

#[test]
fn objects_leave_only_as_attachments_and_links_end_with_their_token() {
    let (link, _up) = start();
    let admin = link.obtain("POST tokens", json!({ "name": "ops", "scope": "admin" }));
    let (key, path, page) = ("a/../<b> +é.html", "/s3/site?key=a/../%3Cb%3E+%2B%C3%A9.html", "<script>1</script>");
    assert_eq!((admin.status("PUT /s3/site"), admin.status("DELETE /s3/site?key=")), (200, 400));
    let stored = ["content-type: text/html", "content-disposition: inline", "cache-control: public"];
    assert_eq!(admin.send(&format!("PUT {path}"), &stored, page).status, 200);
    let ticket = admin.ok("POST tickets", json!({ "bucket": "site", "key": key }));
    for answer in [admin.follow(&ticket), admin.send(&format!("GET {path}&response-content-type=text/html"), &[], "")] {
        assert_eq!(answer.body, page);
        for header in ["type: application/octet-stream", "disposition: attachment", "security-policy: sandbox"] {
            assert!(answer.head.contains(&format!("\ncontent-{header}")), "{answer:?}");
        }
        assert!(answer.head.contains("nosniff") && answer.head.contains("\ncache-control: no-store"), "{answer:?}");
    }
    assert!(admin.with("").send("GET /", &[], "").head.contains("default-src 'self'"));
    assert_eq!(admin.with(ticket["url"].as_str().unwrap().split_once('=').unwrap().1).status("GET /admin/v1/session"), 401);
    assert_eq!(admin.status(&format!("GET /download?ticket={}", link.token)), 401);
    let share = admin.ok("POST shares", json!({ "bucket": "site", "key": key, "expires_s": 600 }));
    assert_eq!(admin.follow(&share).body, page);
    link.ok("DELETE tokens/ops", json!({}));
    becomes(403, || admin.follow(&share).status);
    assert_eq!((admin.follow(&ticket).status, admin.status("GET /s3/site")), (401, 401));
}

#[test]
fn a_bucket_tells_whether_the_public_may_write_and_what_its_block_suspends() {
    let (admin, _up) = start();
    let partner = admin.ok("POST accounts", json!({ "name": "partner" }))["account"].clone();
    assert_eq!(admin.send("PUT /s3/site", &["x-amz-object-ownership: ObjectWriter"], "").status, 200);
    let facts = || ["public", "public_write", "open_statements"].map(|fact| admin.get("buckets/site")[fact].clone());
    let put = |setting: &str, body: &str| assert_eq!(admin.send(&format!("PUT /s3/site?{setting}"), &[], body).status / 100, 2);
    let statement = |effect: &str, principal: Value, action: &str| json!({ "Effect": effect, "Principal": { "AWS": principal }, "Action": action, "Resource": "arn:aws:s3:::site/*" });
    let policy = |public: &str| {
        let (own, all) = (json!(access::AccountId::FIRST.to_string()), json!("*"));
        let others = [statement("Allow", partner.clone(), "s3:*"), statement("Allow", own, "s3:*")];
        let public = [statement("Deny", all.clone(), "s3:RestoreObject"), statement("Allow", all, public)];
        json!({ "Statement": ([others, public].concat()) }).to_string()
    };
    admin.status("DELETE /s3/site?publicAccessBlock");
    put("policy", &policy("s3:Get*"));
    assert_eq!(facts(), [json!(true), json!(false), json!([3])]);
    put("policy", &policy("s3:DeleteObject"));
    assert_eq!(facts(), [json!(true), json!(true), json!([3])]);
    let block = "<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>";
    put("publicAccessBlock", block);
    assert_eq!(facts(), [json!(false), json!(false), json!([0, 3])]);
    for (acl, writes) in [("public-read", false), ("public-read-write", true)] {
        assert_eq!(admin.send("PUT /s3/site?acl", &[&format!("x-amz-acl: {acl}")], "").status, 200);
        assert_eq!(facts()[..2], [json!(true), json!(writes)]);
    }
}

#[test]
fn the_audit_log_names_deleted_keys_documents_and_refused_attempts() {
    let mut machines = Machines::new();
    machines.serve("a1", "keepstone up --data /up --admin 0");
    let admin = Port::of(&machines.run("a1", "keepstone console --data /up"));
    assert_eq!(admin.status("PUT /s3/records"), 200);
    let policy = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::records/kept"}}"#;
    assert_eq!(admin.send("PUT /s3/records?policy=", &[], policy).status / 100, 2);
    machines.logs("a1", &format!("change={:?} outcome=\"done\"", format!("PUT /s3/records with policy= document {policy}")));
    assert_eq!(admin.send("PUT /s3/records?key=secret", &[], "hush").status, 200);

    let keys: Vec<String> = (0..100).map(|number| format!("{number:0>1000}")).chain(["a\"\nforged".into(), "kept".into()]).collect();
    let objects: String = keys.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
    let body = format!("<Delete><Quiet>true</Quiet>{objects}<Object><Key>secret</Key><VersionId>null</VersionId></Object></Delete>");
    let digest = format!("x-amz-checksum-sha256: {}", STANDARD.encode(Sha256::digest(&body)));
    assert_eq!(admin.send("POST /s3/records?delete=", &[&digest], &body).status, 200);
    machines.logs("a1", r#"change="DELETE /s3/records key \"kept\"" outcome="failed with AccessDenied""#);

    let view = admin.obtain("POST tokens", json!({ "name": "view", "scope": "view" }));
    assert_eq!((view.call("POST accounts", json!({ "name": "hush" })).status, view.status("GET /s3/records")), (403, 403));
    assert_eq!(admin.with("hush").status("DELETE /admin/v1/tokens/view"), 401);
    assert_eq!(admin.call("POST identities", json!({ "hush": 1 })).status, 400);
    for line in [
        r#"author="token view" source="127.0.0.1" change="POST /admin/v1/accounts" outcome="failed with 403""#,
        r#"author="token view" source="127.0.0.1" change="GET /s3/records" outcome="failed with 403""#,
        r#"author="unknown" source="127.0.0.1" change="DELETE /admin/v1/tokens/view" outcome="failed with 401""#,
        r#"change="POST /admin/v1/identities" outcome="failed with 400""#,
        r#"key \"secret\" version \"null\"" outcome="done""#,
    ] {
        machines.logs("a1", line);
    }
    let log = fs::read_to_string(machines.path("a1", "log")).unwrap();
    assert!(keys[..100].iter().all(|key| log.contains(key)) && log.contains("forged") && !log.contains("hush"));
    assert!(log.lines().all(|line| line.len() < 10_000 && !line.starts_with("forged")));
}

#[test]
fn an_exposed_port_needs_tls() {
    let machines = Machines::new();
    machines.refuses("a1", "keepstone up --data /up --admin :0", "--admin-plain");
    machines.refuses("a1", "keepstone init --zone a --address a1.example.com:7100 --admin :0 /disks/1", "--admin-plain");
}

mod slow {
    use super::*;

    #[test]
    fn three_machines_are_traced_and_audited_and_one_shows_its_status_alone() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --zone a --address a1.example.com:7100 --admin 0 /disks/1");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone node invite --uses 2 > invitation", "");
        for (name, port) in [("b1", "0"), ("c1", "off")] {
            let place = format!("--zone {name:.1} --address {name}.example.com:7100");
            machines.serve(name, &format!("keepstone node join --token-file invitation {place} --admin {port} /disks/1"));
        }
        machines.until("a1", "keepstone class set STANDARD --survives zone --scheme 'replicas(3)'", "");
        machines.until("a1", "keepstone status", "");
        machines.refuses("c1", "keepstone console", "is off");
        let token = machines.run("c1", "env KEEPSTONE_AUTHOR=ann keepstone token create ops --scope admin");
        let (a, b) = (Port::of(&machines.run("a1", "keepstone console")), Port::of(&machines.run("b1", "keepstone console")));
        let b = b.with(token.lines().next().unwrap());
        b.ok("POST accounts", json!({ "name": "acme" }));
        b.ok("PUT accounts/acme/targets/one", json!({ "url": format!("http://{}/hush", a.address), "token": "hush" }));
        machines.run("b1", &format!("keepstone webhook add two http://{}/hush", a.address));
        machines.logs("b1", b.ok("POST identities", json!({}))["access_key"].as_str().unwrap());
        machines.logs("c1", "audit: author=\"ann@");
        machines.logs("c1", r#"change="keepstone token create ops --scope admin" outcome="done""#);
        machines.logs("b1", r#"author="token ops" source="127.0.0.1" change="POST /admin/v1/accounts {\"name\":\"acme\"}" outcome="done""#);
        let log = fs::read_to_string(machines.path("b1", "log")).unwrap();
        assert!(log.contains("webhook add two") && !log.contains("hush") && !log.contains(&b.token), "{log}");

        assert_eq!(b.send("PUT /s3/traced", &["x-keepstone-account: acme"], "").status, 200);
        machines.start("g1", "keepstone trace --data c1/etc/keepstone --bucket traced --account acme --status 4xx --count 2 --json");
        (1..=3).for_each(|node| machines.logs("g1", &format!("tracing node {node}")));
        b.status("GET /s3/traced");
        b.send("GET /s3/other", &["x-keepstone-account: acme"], "");
        b.send("GET /s3/traced", &[&format!("x-keepstone-account: {}", access::AccountId::FIRST)], "");
        for (port, key) in [(&b, "at-b"), (&a, "at-a")] {
            assert_eq!(port.status(&format!("GET /s3/traced?key={key}")), 404);
            machines.logs("g1", key);
        }
        eventually(|| {
            let traffic = a.get("traffic");
            let rates = traffic["samples"].as_array().unwrap().iter().filter(|sample| sample["p99_ms"].is_number());
            let requests: f64 = rates.map(|sample| sample["requests_per_s"].as_f64().unwrap() * 10.0).sum();
            if requests > 5.5 && traffic["silent_nodes"] == json!([]) { Ok(()) } else { Err(traffic.to_string()) }
        });

        ["a1", "b1", "c1"].iter().for_each(|name| machines.stop(name, "KILL"));
        machines.start("b1", "keepstone node");
        machines.logs("b1", "waiting for a quorum");
        let alone = Port::of(&machines.run("b1", "keepstone console --scope view"));
        assert_eq!(alone.get("status")["metadata_answers"], false);
        assert_eq!(alone.get("hardware")["drives"].as_array().unwrap().len(), 3);
    }
}
