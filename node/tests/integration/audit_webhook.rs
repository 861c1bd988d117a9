//! The audit stream goes to a receiver on loopback, by MinIO's variables and by `keepstone webhook --audit`.

use crate::from_minio::{ask, server};
use crate::server::ACCESS_KEY;
use crate::three_zones::said;
use crate::webhook::{Post, Webhook};
use jepsen_like::s3::Request;
use serde_json::{Value, json};

/// The next accepted post about `operation`.
fn next_of(receiver: &Webhook, operation: &str) -> Post {
    loop {
        let post = receiver.next();
        if post.body["api"]["name"] == operation {
            return post;
        }
    }
}

#[test]
fn a_receiver_that_was_down_gets_the_records_from_before_a_restart_and_no_bucket_can_name_it() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let run = |words: &[&str]| said(&[words, &["--data", data.to_str().unwrap()][..]].concat());
    let receiver = Webhook::start(503);
    let variables = [
        ("MINIO_AUDIT_WEBHOOK_ENABLE_siem", "on"),
        ("MINIO_AUDIT_WEBHOOK_ENDPOINT_siem", receiver.url.as_str()),
        ("MINIO_AUDIT_WEBHOOK_AUTH_TOKEN_siem", "Splunk hidden-word"),
    ];
    let refusal = server(folder.path(), "data", &variables[..1]).err().unwrap();
    assert!(refusal.contains("MINIO_AUDIT_WEBHOOK_ENDPOINT_siem is not set"), "{refusal}");

    let up = server(folder.path(), "data --bucket work", &variables).unwrap();
    let key = "a \"b\"\nc";
    assert_eq!(ask(&up, "us-east-1", Request::object("DELETE", "work", key).header("user-agent", "an \"agent\"")).0, 204);
    assert_eq!(ask(&up, "us-east-1", Request::object("GET", "work", key)).0, 404);
    let rule = "<Queue>arn:aws:sqs:us-east-1:000000000001:minio+siem</Queue><Event>s3:ObjectCreated:*</Event>";
    let rules = format!("<NotificationConfiguration><QueueConfiguration>{rule}</QueueConfiguration></NotificationConfiguration>");
    assert_eq!(ask(&up, "us-east-1", Request::bucket("PUT", "work").query("notification", "").source(rules)).0, 400);
    assert!(!up.printed.contains("hidden"), "{}", up.printed);
    up.stop();

    receiver.answer(200);
    let up = server(folder.path(), "data", &variables).unwrap();
    let Post { head, body, .. } = next_of(&receiver, "DeleteObject");
    assert!(head.starts_with("POST /hidden-path ") && head.contains("authorization: Splunk hidden-word\r\n"), "{head}");
    assert_eq!([&body["api"]["object"], &body["accessKey"], &body["userAgent"]], [key, ACCESS_KEY, "an \"agent\""]);
    assert_eq!(next_of(&receiver, "GetObject").body["api"]["statusCode"], 404, "the variables ask for all requests");

    let other = Webhook::start(200);
    assert!(!run(&["webhook", "add", "--audit", "minio+siem", &other.url]).success, "the name is taken");
    assert!(!run(&["webhook", "add", "--audit", "other", &other.url, "--batch-size", "0"]).success);
    assert!(run(&["webhook", "add", "--audit", "other", &other.url]).success);
    assert!(run(&["webhook", "remove", "--audit", "minio+siem"]).success);
    let listed: Value = serde_json::from_str(&run(&["webhook", "list", "--audit", "--json"]).stdout).unwrap();
    assert_eq!(listed["audit_webhooks"].as_array().unwrap().len(), 1);
    assert_eq!((&listed["audit_webhooks"][0]["name"], &listed["audit_webhooks"][0]["batch_size"]), (&json!("other"), &json!(1)));
    assert_eq!(ask(&up, "us-east-1", Request::object("PUT", "work", "new").source("bytes".to_owned())).0, 200);
    assert_eq!(next_of(&other, "PutObject").body["api"]["object"], "new");
    let records = run(&["audit", "--json"]).stdout;
    assert!(records.contains("webhook add") && !(records + &listed.to_string()).contains("hidden"));
}

mod slow {
    use super::*;
    use runtime::process::block_on;
    use std::collections::BTreeSet;

    #[test]
    fn a_receiver_that_is_more_than_a_page_behind_gets_every_record() {
        let folder = tempfile::tempdir().unwrap();
        let receiver = Webhook::start(503);
        let variables = [("MINIO_AUDIT_WEBHOOK_ENABLE_siem", "on"), ("MINIO_AUDIT_WEBHOOK_ENDPOINT_siem", receiver.url.as_str())];
        let up = server(folder.path(), "data --bucket work", &variables).unwrap();
        // Each key has a record of its own, and a page holds 1000.
        let keys = Vec::from_iter((0..1010).map(|number| number.to_string()));
        for batch in keys.chunks(505) {
            assert!(block_on(async { up.client().delete_objects("work", batch).await.unwrap() }).is_empty());
        }
        // The stop writes all records, so the first page after it is a full one.
        up.stop();

        receiver.answer(200);
        let up = server(folder.path(), "data", &variables).unwrap();
        assert_eq!(ask(&up, "us-east-1", Request::object("DELETE", "work", "last")).0, 204);
        let objects = std::iter::repeat_with(|| receiver.next().body["api"]["object"].as_str().unwrap_or_default().to_owned());
        let posted = BTreeSet::from_iter(objects.take_while(|key| key != "last"));
        let missing = Vec::from_iter(keys.iter().filter(|key| !posted.contains(*key)));
        assert!(missing.is_empty(), "{missing:?}");
    }
}
