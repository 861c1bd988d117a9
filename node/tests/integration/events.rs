//! Event notifications and access logs, against the real binary.

use crate::server::Up;
use crate::three_zones::{CommandOutput, said};
use crate::webhook::{SILENCE, Webhook};
use jepsen_like::s3::{Auth, Client, Credentials, Element, Request};
use runtime::process::block_on;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

const ARN: &str = "arn:aws:sqs:us-east-1:000000000001";

fn run(data: &Path, arguments: &[&str]) -> CommandOutput {
    said(&[arguments, &["--data", data.to_str().unwrap()]].concat())
}

pub(crate) fn done(data: &Path, arguments: &[&str]) -> String {
    let output = run(data, arguments);
    assert!(output.success, "{output:?}");
    output.stdout
}

pub(crate) async fn ok(client: &Client, request: Request) -> String {
    String::from_utf8(client.call_whole(&request).await.unwrap().1.to_vec()).unwrap()
}

async fn refused(client: &Client, request: Request) -> String {
    client.call_whole(&request).await.unwrap_err().code().unwrap().to_owned()
}

pub(crate) fn object(method: &str, key: &str) -> Request {
    Request::object(method, "bucket", key)
}

fn until_metric(up: &Up, name: &str, is_so: impl Fn(f64) -> bool) {
    let end = Instant::now() + Duration::from_secs(90);
    loop {
        let (_, page) = crate::watched::get(up.metrics(), "/metrics");
        let value = page.lines().find_map(|line| line.strip_prefix(&format!("keepstone_{name} "))).expect(name).parse().unwrap();
        if is_so(value) {
            return;
        }
        assert!(Instant::now() < end, "{name} is {value}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

pub(crate) fn rule(target: &str, events: &[&str], prefix: &str) -> String {
    let events: String = events.iter().map(|event| format!("<Event>s3:{event}</Event>")).collect();
    let filter = format!("<Filter><S3Key><FilterRule><Name>prefix</Name><Value>{prefix}</Value></FilterRule></S3Key></Filter>");
    format!("<QueueConfiguration><Queue>{ARN}:{target}</Queue>{events}{filter}</QueueConfiguration>")
}

pub(crate) fn notify(rules: &str) -> Request {
    let document = format!("<NotificationConfiguration>{rules}</NotificationConfiguration>");
    Request::bucket("PUT", "bucket").query("notification", "").source(document)
}

/// The next `count` records, without repeats.
pub(crate) fn records(webhook: &Webhook, count: usize) -> Vec<Value> {
    let mut seen = BTreeSet::new();
    let all = std::iter::repeat_with(|| webhook.next().body["Records"][0].clone());
    all.filter(|record| seen.insert(record.to_string())).take(count).collect()
}

#[test]
fn events_reach_their_target_in_order_through_failures_and_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    let (data, token) = (folder.path().join("data"), folder.path().join("token"));
    let (up, live, dead) = (Up::start(&data), Webhook::start(500), Webhook::start(SILENCE));
    std::fs::write(&token, "hidden-token\n").unwrap();
    assert_eq!(done(&data, &["webhook", "add", "live", &live.url, "--token-file", token.to_str().unwrap()]), format!("{ARN}:live\n"));
    done(&data, &["webhook", "add", "dead", &dead.url]);
    done(&data, &["account", "create", "other"]);
    let foreign = done(&data, &["webhook", "add", "foreign", &dead.url, "--account", "other"]);
    for wrong in [&["add", "live", &dead.url][..], &["add", "a:b", &dead.url], &["add", "new", "no-url"], &["remove", "foreign"]] {
        assert!(!run(&data, &[&["target"], wrong].concat()).success, "{wrong:?}");
    }
    let listed = done(&data, &["webhook", "list"]);
    assert!(listed.contains(foreign.trim()) && !listed.contains("hidden"), "{listed}");

    block_on(async {
        let client = up.client();
        client.create_bucket("bucket").await.unwrap();
        configure(&client, &live, foreign.trim()).await;
        change_one_key(&client).await;
    });
    let all = records(&live, 5);
    let names: Vec<_> = all.iter().map(|record| record["eventName"].as_str().unwrap()).collect();
    let expected = "ObjectCreated:Put ObjectCreated:Copy ObjectTagging:Delete ObjectCreated:CompleteMultipartUpload ObjectTagging:Put";
    assert_eq!(names.join(" "), expected);
    assert!(all.is_sorted_by(|a, b| a["s3"]["object"]["sequencer"].as_str() < b["s3"]["object"]["sequencer"].as_str()));
    for (pointer, expected) in [
        ("/s3/object/key", Value::from("a+b/%C3%A9%2B")),
        ("/s3/object/size", 5.into()),
        ("/s3/object/eTag", "5d41402abc4b2a76b9719d911017c592".into()),
        ("/s3/bucket/name", "bucket".into()),
        ("/userIdentity/principalId", "arn:aws:iam::000000000001:root".into()),
        ("/requestParameters/sourceIPAddress", "127.0.0.1".into()),
    ] {
        assert_eq!(all[0].pointer(pointer), Some(&expected), "{pointer}");
    }

    // The deletion came first, in the same partition. It was posted but never accepted.
    let unanswered = records(&dead, 1);
    assert_eq!(unanswered[0]["eventName"], "ObjectRemoved:Delete");
    until_metric(&up, "events_waiting", |waiting| waiting == 1.0);
    let listed: Value = serde_json::from_str(&done(&data, &["webhook", "list", "--json"])).unwrap();
    let queue = listed["webhooks"].as_array().unwrap().iter().find(|row| row["arn"] == format!("{ARN}:dead")).map(|row| &row["queue"]);
    assert_eq!(queue, Some(&serde_json::json!({ "waiting": 1, "full": false })), "{listed}");
    live.answer(503);
    block_on(async { ok(&up.client(), object("PUT", "a b/last").source("x")).await });
    up.kill();
    dead.answer(200);
    let up = Up::start(&data);
    assert_eq!(records(&dead, 1), unanswered);
    until_metric(&up, "event_posts_failed_total", |failed| failed >= 2.0);
    let moved = Webhook::start(204);
    done(&data, &["webhook", "add", "live", &moved.url, "--replace"]);
    assert_eq!(records(&moved, 1)[0]["s3"]["object"]["key"], "a+b/last");
    until_metric(&up, "events_waiting", |waiting| waiting == 0.0);

    moved.answer(503);
    block_on(async { ok(&up.client(), object("PUT", "a b/unwanted").source("x")).await });
    done(&data, &["webhook", "remove", "live"]);
    until_metric(&up, "events_discarded_total", |discarded| discarded == 1.0);
}

async fn configure(client: &Client, live: &Webhook, foreign_arn: &str) {
    let get = || Request::bucket("GET", "bucket").query("notification", "");
    let untested = |rules: &str| notify(rules).header("x-amz-skip-destination-validation", "true");
    let good = rule("live", &["ObjectCreated:*", "ObjectTagging:*"], "a+b/");
    assert_eq!(refused(client, notify(&good)).await, "InvalidArgument", "the test event failed");
    for (rules, code) in [
        (good.replace(":live", ":foreign"), "InvalidArgument"),
        (good.replace(&format!("{ARN}:live"), foreign_arn), "InvalidArgument"),
        (good.replace("prefix", "infix"), "InvalidArgument"),
        (good.clone() + &rule("dead", &["ObjectCreated:Copy"], "a"), "InvalidArgument"),
        (rule("live", &["ObjectCreated:P*"], ""), "InvalidArgument"),
        (rule("live", &["Replication:*"], ""), "NotImplemented"),
        (rule("live", &[], ""), "MalformedXML"),
    ] {
        assert_eq!(refused(client, untested(&rules)).await, code, "{rules}");
    }
    assert!(!ok(client, get()).await.contains("Queue"));
    live.answer(200);
    ok(client, notify(&good)).await;
    let test = live.next();
    assert_eq!(test.body["Event"], "s3:TestEvent");
    assert!(test.head.starts_with("POST /hidden-path ") && test.head.contains("authorization: Bearer hidden-token\r\n"));
    ok(client, untested(&(good + &rule("dead", &["ObjectRemoved:*"], "")))).await;
    let shown = ok(client, get()).await;
    assert!(shown.contains("<Name>Prefix</Name><Value>a+b/</Value>") && shown.contains(&format!("{ARN}:dead")), "{shown}");
}

async fn change_one_key(client: &Client) {
    let key = |method| object(method, "a b/é+");
    let text = |body: String, name: &str| Element::parse(body.as_bytes()).unwrap().text_of(name).to_owned();
    ok(client, object("PUT", "unmatched").source("source")).await;
    ok(client, key("PUT").source("hello")).await;
    assert_eq!(refused(client, key("PUT").header("if-none-match", "*").source("no")).await, "PreconditionFailed");
    ok(client, key("DELETE")).await;
    ok(client, key("PUT").header("x-amz-copy-source", "bucket/unmatched")).await;
    ok(client, key("DELETE").query("tagging", "")).await;
    let upload = text(ok(client, key("POST").query("uploads", "")).await, "UploadId");
    ok(client, key("PUT").query("uploadId", &upload).query("partNumber", "1").source("hello")).await;
    let part = "<Part><PartNumber>1</PartNumber><ETag>\"5d41402abc4b2a76b9719d911017c592\"</ETag></Part>";
    for _ in 0..2 {
        ok(client, key("POST").query("uploadId", &upload).source(format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>")))
            .await;
    }
    ok(client, key("PUT").query("tagging", "").source("<Tagging><TagSet></TagSet></Tagging>")).await;
}

fn log_into(bucket: &str, target: &str, prefix: &str) -> Request {
    let enabled = format!("<LoggingEnabled><TargetBucket>{target}</TargetBucket><TargetPrefix>{prefix}</TargetPrefix></LoggingEnabled>");
    Request::bucket("PUT", bucket).query("logging", "").source(format!("<BucketLoggingStatus>{enabled}</BucketLoggingStatus>"))
}

fn identity(data: &Path, flags: &[&str]) -> Credentials {
    let printed = done(data, &[&["access-key", "create"], flags].concat());
    let words: Vec<&str> = printed.split('"').collect();
    Credentials::new(words[1], words[3])
}

/// The contents of all objects of a bucket.
async fn contents(client: &Client, bucket: &str) -> String {
    let listing = Element::parse(ok(client, Request::bucket("GET", bucket)).await.as_bytes()).unwrap();
    let mut all = String::new();
    for entry in listing.all("Contents") {
        all += &ok(client, Request::object("GET", bucket, entry.text_of("Key"))).await;
    }
    all
}

#[test]
fn access_logs_go_only_where_the_caller_may_write_and_outlive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let up = Up::start(&data);
    done(&data, &["account", "create", "other"]);
    let (limited, stranger) = (identity(&data, &["--policy", "bucket:bucket"]), identity(&data, &["--account", "other"]));
    block_on(async {
        let client = up.client();
        let limited = client.with_credentials(limited);
        client.with_credentials(stranger).create_bucket("foreign").await.unwrap();
        for bucket in ["bucket", "logs", "orphan", "gone"] {
            client.create_bucket(bucket).await.unwrap();
        }
        assert_eq!(refused(&limited, log_into("bucket", "logs", "")).await, "AccessDenied");
        for target in ["foreign", "missing"] {
            assert_eq!(refused(&client, log_into("bucket", target, "")).await, "InvalidTargetBucketForLogging");
        }
        assert_eq!(refused(&client, log_into("bucket", "logs", &"p".repeat(1000))).await, "InvalidArgument");
        ok(&limited, log_into("bucket", "bucket", "own/")).await;
        ok(&client, log_into("bucket", "logs", "p/")).await;
        assert!(ok(&client, Request::bucket("GET", "bucket").query("logging", "")).await.contains("<TargetPrefix>p/<"));
        ok(&client, log_into("orphan", "gone", "")).await;
        ok(&client, Request::bucket("GET", "orphan")).await;
        client.delete_bucket("gone").await.unwrap();
        client.create_bucket("gone").await.unwrap();

        ok(&client, object("PUT", "a\nb").source("hello")).await;
        ok(&client, object("GET", "a\nb").auth(Auth::Query { expires_s: 600 }).header("range", "bytes=0-1")).await;
        ok(&client, Request::object("PUT", "orphan", "copy").header("x-amz-copy-source", "bucket/a%0Ab")).await;
        refused(&client.with_credentials(Credentials::new("NOBODY", "nothing")), object("GET", "x")).await;
        ok(&client, Request::bucket("POST", "bucket").query("delete", "").source("<Delete><Object><Key>k</Key></Object></Delete>")).await;
    });
    up.stop();
    let up = Up::start(&data);
    until_metric(&up, "access_log_lines_dropped_total", |dropped| dropped > 0.0);
    crate::machines::eventually(|| {
        let status = run(&data, &["status"]);
        if status.success && status.stdout.contains("because their target bucket gone was deleted") { Ok(()) } else { Err(status.stdout) }
    });
    until_metric(&up, "access_log_spooled_bytes", |bytes| bytes == 0.0);
    block_on(async {
        let logs = contents(&up.client(), "logs").await;
        for expected in [
            " REST.GET.LOGGING_STATUS - ",
            " REST.PUT.OBJECT a%0Ab \"PUT /bucket/a%0Ab HTTP/1.1\" 200 - - 5 ",
            "X-Amz-Signature=XXXX",
            "\" 206 - 2 5 ",
            " REST.COPY.OBJECT_GET a%0Ab ",
            "\" 403 InvalidAccessKeyId ",
            " BATCH.DELETE.OBJECT k ",
        ] {
            assert_eq!(logs.matches(expected).count(), 1, "{expected} in\n{logs}");
        }
        assert!(logs.contains("] 127.0.0.1 arn:aws:iam::000000000001:root ") && logs.contains("] 127.0.0.1 - "), "{logs}");
        assert_eq!(contents(&up.client(), "gone").await, "");
        // The first request to the bucket since the start, and the last that is logged.
        ok(&up.client(), Request::bucket("PUT", "bucket").query("logging", "").source("<BucketLoggingStatus/>")).await;
    });
    until_metric(&up, "access_log_spooled_bytes", |bytes| bytes > 0.0);
    up.kill();
    let up = Up::start(&data);
    until_metric(&up, "access_log_lines_stored_total", |stored| stored == 1.0);
    let logs = block_on(async { contents(&up.client(), "logs").await });
    assert!(logs.contains(" REST.PUT.LOGGING_STATUS ") && logs.matches(" REST.PUT.OBJECT ").count() == 1, "{logs}");
}

mod slow {
    use super::*;
    use crate::server::{ACCESS_KEY, SECRET_KEY, folders, wait_until_unlocked};
    use node::Node;
    use node_local::drives;
    use runtime::time::{sleep, timeout};

    const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration>\
        <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>\
        </LifecycleConfiguration>";

    /// A node in this process, whose days last a second.
    async fn start(data: &Path) -> (Node, Client) {
        let mut settings = crate::slow_slots::settings();
        (settings.gateway.day_ms, settings.lifecycle_every) = (1000, Duration::from_secs(1));
        let slots: Vec<_> = folders(data).iter().map(|folder| Ok(runtime::disk::open_folder(folder).unwrap())).collect();
        if drives::is_first_start(&slots) {
            drives::bootstrap(settings.configured.map.cluster, settings.node, &slots).unwrap();
        }
        let node = Node::start(settings, slots).await.unwrap();
        let client = Client::new(node.ready().await.unwrap(), Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1");
        (node, client)
    }

    #[test]
    fn what_a_lifecycle_expires_is_in_the_access_log() {
        let folder = tempfile::tempdir().unwrap();
        folders(folder.path()).iter().for_each(|drive| std::fs::create_dir(drive).unwrap());
        block_on(async {
            let (node, client) = start(folder.path()).await;
            client.create_bucket("logs").await.unwrap();
            for (bucket, has_lock) in [("plain", "false"), ("versioned", "true")] {
                ok(&client, Request::bucket("PUT", bucket).header("x-amz-bucket-object-lock-enabled", has_lock)).await;
                ok(&client, Request::object("POST", bucket, bucket).query("uploads", "")).await;
                ok(&client, Request::object("PUT", bucket, bucket).source("x")).await;
                ok(&client, log_into(bucket, "logs", "")).await;
                ok(&client, Request::bucket("PUT", bucket).query("lifecycle", "").source(LIFECYCLE)).await;
            }
            let expired = async {
                for bucket in ["plain", "versioned"] {
                    while ok(&client, Request::bucket("GET", bucket)).await.contains("<Key>") {
                        sleep(Duration::from_secs(1)).await;
                    }
                }
            };
            timeout(Duration::from_secs(240), expired).await.unwrap();
            sleep(Duration::from_secs(5)).await;
            node.shut_down().await;
        });
        folders(folder.path()).iter().for_each(|drive| wait_until_unlocked(drive));
        block_on(async {
            let (node, client) = start(folder.path()).await;
            for expected in [" - AmazonS3 ", " S3.EXPIRE.OBJECT plain ", " S3.CREATE.DELETEMARKER versioned ", " S3.DELETE.UPLOAD plain "] {
                let logged = async {
                    while !contents(&client, "logs").await.contains(expected) {
                        sleep(Duration::from_millis(200)).await;
                    }
                };
                timeout(Duration::from_secs(30), logged).await.expect(expected);
            }
            node.shut_down().await;
        });
    }

    #[test]
    fn events_of_different_keys_are_posted_side_by_side_and_a_refused_one_is_not_overtaken() {
        const KEYS: usize = 100;
        let [under_way, most, posts] = [(); 3].map(|()| Arc::new(AtomicUsize::new(0)));
        let most_seen = most.clone();
        let slow = Webhook::start_with(200, move |_, status| {
            most.fetch_max(under_way.fetch_add(1, SeqCst) + 1, SeqCst);
            std::thread::sleep(Duration::from_millis(100));
            under_way.fetch_sub(1, SeqCst);
            if [0, 40, 150].contains(&posts.fetch_add(1, SeqCst)) { 503 } else { status }
        });
        let folder = tempfile::tempdir().unwrap();
        let (up, dead) = (Up::start(folder.path()), Webhook::start(503));
        done(folder.path(), &["webhook", "add", "hook", &dead.url]);
        block_on(async {
            let client = &up.client();
            client.create_bucket("bucket").await.unwrap();
            ok(client, notify(&rule("hook", &["ObjectCreated:*"], "")).header("x-amz-skip-destination-validation", "true")).await;
            for key in 0..KEYS {
                futures::future::join_all((0..3).map(|_| ok(client, object("PUT", &key.to_string()).source("x")))).await;
            }
        });
        done(folder.path(), &["webhook", "add", "hook", &slow.url, "--replace"]);
        let mut last = BTreeMap::new();
        for record in records(&slow, 3 * KEYS) {
            let [key, sequencer] = ["key", "sequencer"].map(|name| record["s3"]["object"][name].to_string());
            assert!(last.insert(key, sequencer.clone()) < Some(sequencer), "{record}");
        }
        until_metric(&up, "events_waiting", |waiting| waiting == 0.0);
        assert!((9..=64).contains(&most_seen.load(SeqCst)), "{most_seen:?} posts at once from four partitions");
    }
}
