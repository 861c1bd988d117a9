//! What tenants do for themselves: through the admin port, and by drawn calls of the IAM API.

use super::port::{Port, becomes};
use super::start;
use crate::machines::Machines;
use jepsen_like::s3::{Credentials, Request, Tamper};
use jepsen_like::tenants::{FULL_USER, Tenant, Tenants};
use serde_json::{Value, json};
use std::time::Duration;

fn iam(caller: &Port, call: &str) -> (u16, String) {
    let answer = caller.send(&format!("POST /iam?Action={call}"), &[], "");
    (answer.status, answer.body)
}

#[test]
fn a_tenant_reaches_the_users_and_the_quota_of_its_own_account_only() {
    let (admin, _up) = start();
    let [acme, other] = ["acme", "other"].map(|name| admin.ok("POST accounts", json!({ "name": name }))["account"].clone());
    let log_in = |holder: Value| admin.with("").obtain("POST session", admin.ok("POST identities", holder));
    let [root, stranger] = [&acme, &other].map(|account| log_in(json!({ "account": account, "root": true })));
    let [keeper, full] = ["iam-admin", "full"].map(|policy| log_in(json!({ "account": acme, "user": policy, "policies": [policy] })));
    let view = admin.obtain("POST tokens", json!({ "name": "view", "scope": "view" }));

    assert_eq!(iam(&root, "CreateUser&UserName=ann").0, 200);
    let (status, made) = iam(&keeper, "CreateAccessKey&UserName=ann");
    assert_eq!(status, 200, "{made}");
    let key = made.split_once("<AccessKeyId>").unwrap().1.split_once('<').unwrap().0;
    let removal = format!("DeleteAccessKey&UserName=ann&AccessKeyId={key}");
    for (caller, expected) in [(&admin.with(""), 401), (&admin, 403), (&view, 403), (&full, 403), (&stranger, 404)] {
        for call in ["ListAccessKeys&UserName=ann", "CreateAccessKey&UserName=ann", &removal] {
            assert_eq!(iam(caller, call).0, expected, "{call}");
        }
    }
    assert_eq!(iam(&root, "ListAccessKeys&UserName=ann").1.matches("<AccessKeyId>").count(), 1);
    // Neither a key of the root, nor temporary credentials, nor S3.
    for call in ["CreateAccessKey", "GetSessionToken", "GetSessionToken&Version=2011-06-15", "AssumeRole", ""] {
        assert!((400..500).contains(&iam(&root, call).0), "{call}");
    }
    assert_eq!((root.status("POST /iam"), root.status("GET /iam?Action=ListUsers")), (400, 400));
    assert_eq!(root.send("POST /iam?Action=CreateUser", &[], "UserName=unaudited").status, 400);

    admin.ok("PUT accounts/acme/quota", json!({ "bytes": 1000 }));
    assert_eq!((root.status("PUT /s3/own"), root.send("PUT /s3/own?key=k", &[], "bytes").status), (200, 200));
    assert_eq!((stranger.status("PUT /s3/foreign"), stranger.send("PUT /s3/foreign?key=k", &[], "more bytes").status), (200, 200));
    for caller in [&root, &keeper, &view] {
        let told = caller.get("accounts/acme");
        let figures = json!([told["account"], told["buckets"], told["usage"]["bytes"], told["quota"]["bytes"]]);
        assert_eq!(figures, json!([acme, 1, 5, 1000]));
    }
    let refusal =
        |caller: &Port, account: &str| Some(caller.call(&format!("GET accounts/{account}"), json!({}))).filter(|told| told.status == 403);
    assert!(refusal(&full, "acme").unwrap().body.contains("iam:ListUsers"));
    for account in ["acme", acme.as_str().unwrap()] {
        assert_eq!(refusal(&stranger, account).unwrap().body, refusal(&stranger, "absent").unwrap().body);
    }

    admin.ok("DELETE accounts/acme/users/iam-admin/policies/iam-admin", json!({}));
    becomes(403, || keeper.status("GET /admin/v1/accounts/acme"));
    assert_eq!(iam(&keeper, &removal).0, 403);
}

#[test]
fn an_iam_change_on_the_s3_port_is_audited_and_traced_with_its_caller() {
    let mut machines = Machines::new();
    machines.run("a1", "keepstone init --address a1.example.com:7100 --admin 0 /disks/1");
    machines.serve("a1", "keepstone node");
    machines.until("a1", "keepstone operator list", "admin");
    machines.start("g1", "keepstone trace --data a1/etc/keepstone --account 000000000001");
    machines.logs("g1", "tracing node 1");
    let made = runtime::process::block_on(async {
        let client = machines.client("a1");
        let call = async |action: &str| {
            let request = Request::new("POST", "/").query("Action", action).query("UserName", "ann");
            client.call_whole(&request.tamper(Tamper { service: Some("iam".to_owned()), ..Tamper::default() })).await.unwrap().1
        };
        call("CreateUser").await;
        call("GetUser").await;
        String::from_utf8(call("CreateAccessKey").await.to_vec()).unwrap()
    });
    let [key, secret] = ["<AccessKeyId>", "<SecretAccessKey>"].map(|tag| made.split_once(tag).unwrap().1.split_once('<').unwrap().0);
    let change = format!(r#"iam:CreateAccessKey {{"UserName":"ann"}} gave {key}"#);
    machines.logs("a1", &format!(r#" of arn:aws:iam::000000000001:root" source="127.0.0.1" change={change:?} outcome="done""#));
    machines.logs("g1", "CreateAccessKey");
    let log = std::fs::read_to_string(machines.path("a1", "log")).unwrap();
    assert!(log.contains("iam:CreateUser") && !log.contains("GetUser") && !log.contains(secret), "{log}");
}

mod slow {
    use super::*;

    #[test]
    fn drawn_iam_calls_get_the_answers_and_rights_of_their_model() {
        let (admin, (up, _folder)) = start();
        let keys = |holder: Value| {
            let pair = admin.ok("POST identities", holder);
            Credentials::new(pair["access_key"].as_str().unwrap(), pair["secret_key"].as_str().unwrap())
        };
        let tenants = ["one", "two"].map(|name| Tenant {
            account: admin.ok("POST accounts", json!({ "name": name }))["account"].as_str().unwrap().to_owned(),
            root: keys(json!({ "account": name, "root": true })),
            full: keys(json!({ "account": name, "user": FULL_USER, "policies": ["full"] })),
        });
        // Other seeds, and runs that are long enough for former rights to end, are for a search by hand.
        let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
        let findings = runtime::process::block_on(async {
            let mut workload = Tenants::begin(&[up.client()], tenants.into(), number("TENANTS_SEED", 7)).await;
            workload.work(runtime::time::now() + Duration::from_secs(number("TENANTS_SECONDS", 2))).await;
            workload.end().await
        });
        assert_eq!(findings.violations, []);
        println!("{:?}", findings.tally);
        assert!(findings.tally["IAM calls done"] > 50 && findings.tally["IAM calls refused"] > 0, "{:?}", findings.tally);
    }
}
