//! A gateway that drops the slash before a key, beside one that takes keys literally.

use super::iam::iam;
use super::sessions::call;
use super::*;
use consensus::{Rows, RowsMut, StateMachine};
use control::settings::{
    Behaviour, LiveSettings, SettingKey, SettingSource, SettingValue, SettingsInForce, SettingsRow, SlashCheck, StoredSetting,
};
use gateway::{Gateway, SlashScan};
use jepsen_like::s3::{Payload, Rewording, Tamper};
use metadata::Partition;
use remote::replica::{HEADER, ReplicaHeader};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::process::block_on;
use std::sync::atomic::{AtomicBool, Ordering};

type Parts = (gateway::Settings, gateway::Cluster);

/// A gateway with the rule, once its scan has ended or failed, and a client with the node's own key.
async fn start_dropping((settings, cluster): &Parts) -> (Gateway, Client, SlashScan) {
    let mut settings = settings.clone();
    settings.live = LiveSettings::fixed(Behaviour { drop_leading_slash: true, ..crate::cluster::behaviour() });
    let gateway = Gateway::start(settings, cluster.clone()).await.unwrap();
    let client = Client::new(gateway.address(), Credentials::new("key", "secret"), "us-east-1").with_timeout(Duration::from_secs(90));
    let scan = scan_once(&gateway, |scan| *scan != SlashScan::default()).await;
    (gateway, client, scan)
}

async fn scan_once(gateway: &Gateway, holds: fn(&SlashScan) -> bool) -> SlashScan {
    let deadline = later();
    loop {
        let scan = gateway.slash_rule().scan();
        if holds(&scan) {
            return scan;
        }
        assert!(now() < deadline, "{scan:?}");
        runtime::time::sleep(Duration::from_millis(10)).await;
    }
}

fn person(client: Client) -> Person {
    Person { client, auth: Auth::Header, account: AccountId::FIRST, canonical_id: String::new() }
}

fn copy(target: &str, source: &str) -> Request {
    ask(&format!("PUT {target}")).header("x-amz-copy-source", source)
}

fn logging(bucket: &str, prefix: &str) -> Request {
    let target = format!("<TargetBucket>{bucket}</TargetBucket><TargetPrefix>{prefix}</TargetPrefix>");
    ask(&format!("PUT /{bucket}?logging"))
        .source(format!("<BucketLoggingStatus><LoggingEnabled>{target}</LoggingEnabled></BucketLoggingStatus>"))
}

#[test]
fn a_key_loses_its_slash_after_the_signature_and_before_permissions() {
    block_on(async {
        let cluster = Cluster::start().await;
        let parts = cluster.parts.clone();
        let mut site = Site::on(cluster).await;
        let (gateway, client, _) = start_dropping(&parts).await;
        let ann = Person::new(&site.control, &client, "root", site.ann.account, Holder::Root(site.ann.account)).await;
        let literal = std::mem::replace(&mut site.ann, ann);
        site.nobody.client = client;
        Box::pin(every_place_of_a_key_is_rewritten(&site, &literal)).await;
        Box::pin(dots_and_bare_slashes_are_refused(&site)).await;
        Box::pin(policies_judge_the_rewritten_key(&site)).await;
        Box::pin(senders_of_exact_keys_are_refused(&site, &gateway)).await;
        Box::pin(websites_stay_literal(&site, &gateway)).await;
        Box::pin(later_policies_with_a_slash_are_not_passed_by(&site)).await;
    });
}

async fn every_place_of_a_key_is_rewritten(Site { ann, .. }: &Site, literal: &Person) {
    ann.may(ask("PUT /app")).await;
    ann.may(Request::object("PUT", "app", "//media//é +%41").source("odd")).await;
    literal.gets(Request::object("GET", "app", "media/é +%41"), 200, "odd").await;
    ann.may(ask("PUT /app//a").source("chunks").payload(Payload::SignedChunks { chunk_bytes: 8192 })).await;
    ann.may(ask("PUT /app/inner//slash")).await;
    literal.gets(ask("GET /app//a"), 404, "NoSuchKey").await;
    for auth in [Auth::Header, Auth::Query { expires_s: 600 }, Auth::QueryV2 { expires_s: 600 }] {
        let reply = ann.client.call(&ask("GET /app//a").auth(auth)).await.unwrap();
        assert_eq!(&reply.bytes(100).await.unwrap()[..], b"chunks");
    }
    person(ann.client.with_host("app.s3.test")).gets(ask("GET //a"), 200, "chunks").await;
    let add_slash: Rewording = |path, _| *path = "/app//a".to_owned();
    ann.gets(ask("GET /app/a").tamper(Tamper { reword: Some(add_slash), ..Tamper::default() }), 403, "SignatureDoesNotMatch").await;

    ann.may(copy("/app//b", "app//a")).await;
    ann.may(copy("/app/c", "http://app.s3.test//media/%C3%A9+%2B%2541")).await;
    ann.gets(copy("/app/a", "/app//a"), 400, "to itself").await;
    let upload = ann.begin(ask("POST /app//parts")).await;
    ann.may(copy(&format!("{upload}&partNumber=2"), "app%2F%2Fb")).await;
    ann.finish(&upload).await;
    ann.may(tagging("/app//parts", "red")).await;
    literal.gets(ask("GET /app/parts?tagging"), 200, "red").await;
    literal.gets(ask("GET /app/c"), 200, "odd").await;
    ann.gets(ask("GET /app?list-type=2&prefix=/"), 200, "<KeyCount>0<").await;

    ann.may(ask("DELETE /app//parts")).await;
    ann.gets(deletion("app", &["/b", "c", "/media//é +%41"]), 200, "<Deleted><Key>b<").await;
    let listing = literal.gets(ask("GET /app?list-type=2"), 200, "<KeyCount>2<").await;
    assert!(listing.contains("<Key>a<") && listing.contains("<Key>inner//slash<"), "{listing}");
}

async fn dots_and_bare_slashes_are_refused(Site { ann, .. }: &Site) {
    for request in [
        ask("PUT /app//x/../a"),
        ask("DELETE /app//"),
        ask("GET /app//./a"),
        copy("/app/b", "app//x/%2E%2E/a"),
        deletion("app", &["a", "/x/../a"]),
        logging("app", "/logs/"),
    ] {
        ann.gets(request, 400, "drops the slash").await;
    }
    ann.gets(ask("GET /app/a"), 200, "chunks").await;
}

async fn policies_judge_the_rewritten_key(site: &Site) {
    site.ann.may(ask("PUT /ruled")).await;
    for key in ["open/a", "open/secret/a", "open/original", "closed"] {
        site.ann.may(ask(&format!("PUT /ruled/{key}"))).await;
    }
    let original = r#""StringEquals":{"s3:x-amz-copy-source":"ruled/open/original"}"#;
    let denials = [statement("Deny", "*", "*Object", "ruled/open/secret/*", ""), statement("Deny", "*", "PutObject", "ruled/*", original)];
    site.set_policy("ruled", &[&denials[..], &[allow("*", "GetObject", "ruled/open/*")]].concat()).await;
    let user = site.user("user", &[allow("", "*Object", "ruled/*")]).await;
    site.nobody.may(ask("GET /ruled//open/a")).await;
    site.nobody.may_not(ask("GET /ruled//closed")).await;
    user.may(copy("/ruled//b", "ruled//open/a")).await;
    for request in [
        ask("GET /ruled//open/secret/a"),
        ask("PUT /ruled//open//secret/a"),
        ask("DELETE /ruled///open/secret/a"),
        ask("POST /ruled//open/secret/a?uploads"),
        copy("/ruled/b", "ruled//open//secret/a"),
        copy("/ruled/b", "ruled//open/original"),
    ] {
        user.may_not(request).await;
    }
    let answer = user.gets(deletion("ruled", &["/open/secret/a", "/b"]), 200, "<Deleted><Key>b<").await;
    let error = between(&answer, "<Error>", "</Error>");
    assert!(error.contains("AccessDenied") && error.contains("<Key>open/secret/a<"), "{answer}");
}

async fn senders_of_exact_keys_are_refused(site: &Site, gateway: &Gateway) {
    site.destination("copy", &format!("{:0>20}", "root")).await;
    let replica = ReplicaHeader { name: 1, rank: protocol::RankedId::rank_at(1 << 40), modified_ms: 1 << 40, ..ReplicaHeader::default() };
    let replica = ReplicaHeader { etag: Some("0".repeat(32)), ..replica }.to_string();
    site.ann.gets(ask("PUT /copy//a").header(HEADER, &replica), 400, "from replication").await;
    site.ann.may(ask("PUT /copy/a").header(HEADER, &replica)).await;

    let command = gateway::admin::operator_credentials(&secret_keys(), site.ann.account, 600);
    let client = Client::new(gateway.address(), Credentials::new(&command.access_key, &command.secret_key), "us-east-1");
    let command = person(client.with_header("x-amz-security-token", command.session_token.unwrap()));
    command.gets(ask("GET /copy//a"), 400, "a command").await;
    command.gets(deletion("copy", &["/a"]), 400, "a command").await;
    command.may(ask("GET /copy/a")).await;
}

async fn websites_stay_literal(site: &Site, gateway: &Gateway) {
    let index = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>";
    site.ann.may(ask("PUT /ruled?website").source(index)).await;
    let port = gateway.websites().open("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let visitor = person(Client::new(port, Credentials::new("key", "secret"), "us-east-1").with_host("ruled.localhost"));
    visitor.may(ask("GET /open/a")).await;
    visitor.gets(ask("GET //open/a"), 403, "").await;
}

async fn later_policies_with_a_slash_are_not_passed_by(site: &Site) {
    let Site { ann, .. } = site;
    site.bucket("later", "BucketOwnerEnforced").await;
    let denial = |principal| statement("Deny", principal, "*Object", "later//key", "");
    let requests = || [ask("GET /later//key"), copy("/app/b", "later//key"), deletion("later", &["/key"])];
    let is_refused = async |caller: &Person, policy: &str| {
        for request in requests() {
            caller.gets(request, 403, policy).await;
        }
        caller.may(ask("GET /later/key")).await;
    };

    let policy = document(&[allow("", "*", "*"), denial("")]);
    let session = ann.session(call(&[("Action", "AssumeRole"), ("Version", "2011-06-15"), ("Policy", &policy)])).await;
    is_refused(&session.holder, "the session policy").await;

    let user = site.user("late", &[allow("", "*", "*")]).await;
    user.may(ask("GET /later//key")).await;
    ann.may(iam(&format!("PutUserPolicy UserName=late PolicyName=p PolicyDocument={}", document(&[denial("")])))).await;
    is_refused(&user, "a policy for users").await;

    ann.may(ask("GET /later//key")).await;
    site.set_policy("later", &[denial("*")]).await;
    is_refused(ann, "the bucket policy").await;
}

#[test]
fn the_scan_names_whatever_the_rule_would_hide_or_pass_by() {
    block_on(async {
        let cluster = Cluster::start().await;
        let parts = cluster.parts.clone();
        let site = Site::on(cluster).await;
        let ann = &site.ann;
        let finds = async |words: &str| {
            let (_gateway, client, scan) = start_dropping(&parts).await;
            assert!(!scan.is_clean && scan.found.as_ref().is_some_and(|found| found.contains(words)), "{words}: {scan:?}");
            // The caller is of another account, and must not learn the name.
            let caller = person(client);
            assert!(!caller.gets(ask("GET /other//a"), 400, "keepstone status").await.contains(words));
            caller.gets(ask("GET /other/a"), 404, "NoSuchBucket").await;
        };
        site.bucket("first", "BucketOwnerEnforced").await;
        ann.may(ask("PUT /old")).await;
        ann.may(versioning("old")).await;

        let upload = ann.begin(ask("POST /old//parts")).await;
        finds(r#"bucket old has an unfinished upload of "/parts""#).await;
        ann.may(ask(&format!("DELETE {upload}"))).await;

        let mut versions = Vec::new();
        for (line, words) in [("PUT /old//a", r#"bucket old has the key "/a""#), ("DELETE /old//a", r#"a delete marker of "/a""#)] {
            versions.push(ann.client.call(&ask(line)).await.unwrap().header("x-amz-version-id").to_owned());
            finds(words).await;
        }
        // The marker alone is found too.
        for version in versions {
            finds("\"/a\"").await;
            ann.may(ask("DELETE /old//a").query("versionId", version)).await;
        }

        site.set_policy("old", &[statement("Deny", "*", "GetObject", "old//a", "")]).await;
        finds(r#"the policy of bucket old names "arn:aws:s3:::old//a""#).await;
        ann.may(ask("DELETE /old?policy")).await;

        ann.may(logging("first", "/logs/")).await;
        finds("bucket first writes its access log").await;
        ann.may(ask("PUT /first?logging").source("<BucketLoggingStatus/>")).await;
        assert!(start_dropping(&parts).await.2.is_clean);

        // In the reverse of the order in which they are searched.
        let policy = document(&[allow("", "GetObject", "old//a")]);
        site.user("u", &[]).await;
        ann.may(iam(&format!("PutUserPolicy UserName=u PolicyName=own PolicyDocument={policy}"))).await;
        finds("the inline policy own of").await;
        ann.may(iam(&format!("CreatePolicy PolicyName=managed PolicyDocument={policy}"))).await;
        finds("/managed names").await;
        site.control.put_policy("stored", &policy, later()).await.unwrap();
        finds("the policy stored names").await;
    });
}

/// A partition whose answers cannot be read while it is set.
struct GarbledPartition(AtomicBool);

impl StateMachine for GarbledPartition {
    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Partition.after_recovery(rows);
    }

    fn version(&self) -> u32 {
        Partition.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        Partition.apply(rows, command)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        if self.0.load(Ordering::Relaxed) { Vec::new() } else { Partition.query(rows, query) }
    }
}

#[test]
fn a_scan_that_cannot_read_a_bucket_is_not_clean_and_tries_again() {
    block_on(async {
        let machine = Arc::new(GarbledPartition(AtomicBool::new(false)));
        let cluster = Cluster::start_with(machine.clone()).await;
        cluster.create_bucket("bucket").await.unwrap();
        cluster.put("bucket", "a", b"bytes").await.unwrap();
        machine.0.store(true, Ordering::Relaxed);
        let (gateway, client, scan) = start_dropping(&cluster.parts).await;
        assert!(!scan.is_clean && scan.failure.as_ref().is_some_and(|failure| failure.contains("bucket bucket")), "{scan:?}");
        let caller = person(client);
        caller.gets(ask("GET /bucket//a"), 503, "has not finished").await;
        machine.0.store(false, Ordering::Relaxed);
        scan_once(&gateway, |scan| scan.is_clean).await;
        caller.gets(ask("GET /bucket//a"), 200, "bytes").await;
    });
}

/// The settings of a node for which a command has set `drop_leading_slash`.
fn commanded(is_on: bool, slash_check: SlashCheck) -> SettingsInForce {
    let stored = StoredSetting { value: SettingValue::Flag(is_on), source: SettingSource::Command, changed: 1 };
    let row = SettingsRow { revision: 1, values: [(SettingKey::DropLeadingSlash, stored)].into(), slash_check, ..SettingsRow::default() };
    SettingsInForce {
        behaviour: Arc::new(row.over(&Behaviour::default())),
        row: Arc::new(row),
        ..(*LiveSettings::default().in_force()).clone()
    }
}

#[test]
fn a_setting_of_the_cluster_follows_the_stored_scan_and_reports_the_writes_from_before_it() {
    block_on(async {
        let cluster = Cluster::start().await;
        cluster.create_bucket("bucket").await.unwrap();
        cluster.put("bucket", "a", b"bytes").await.unwrap();
        let live = cluster.parts.0.live.clone();
        let gateway = Gateway::start(cluster.parts.0.clone(), cluster.parts.1.clone()).await.unwrap();
        let caller = person(Client::new(gateway.address(), Credentials::new("key", "secret"), "us-east-1"));
        let public = document(&[allow("*", "PutObject", "bucket/*")]);
        caller.may(ask("DELETE /bucket?publicAccessBlock")).await;
        caller.may(ask("PUT /bucket?policy").source(public)).await;

        // The gateway asks for the body only after it has admitted the upload.
        let mut upload = runtime::net::TcpStream::connect(gateway.address()).await.unwrap();
        upload.write_all(b"PUT /bucket//late HTTP/1.1\r\nhost: here\r\ncontent-length: 1\r\nexpect: 100-continue\r\n\r\n").await.unwrap();
        let mut status = [0; 12];
        upload.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 100");
        live.publish(commanded(true, SlashCheck::Checking));
        assert!(gateway.slash_rule().scan().takes_literal_keys);
        upload.write_all(b"x").await.unwrap();
        assert!(!scan_once(&gateway, |scan| !scan.takes_literal_keys).await.is_clean);
        assert_eq!(cluster.get("bucket", "/late").await.unwrap(), b"x");

        live.publish(commanded(true, SlashCheck::Found("a key".to_owned())));
        caller.gets(ask("GET /bucket//a"), 400, "keepstone status").await;
        live.publish(commanded(true, SlashCheck::Passed));
        caller.gets(ask("GET /bucket//a"), 200, "bytes").await;
        live.publish(commanded(false, SlashCheck::Checking));
        caller.gets(ask("GET /bucket//a"), 404, "NoSuchKey").await;
    });
}
