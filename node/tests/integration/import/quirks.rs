//! Imports from a scripted store that behaves as Ceph, MinIO, SeaweedFS or AWS do.

use super::{BUCKET, Site, object, setting};
use crate::process::Process;
use crate::server::keepstone;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Of `x`, which every object holds.
const ETAG: &str = "9dd4e461268c8034f5c8564e155c67a6";
const PAGE_KEYS: usize = 2;

struct Question {
    /// Decoded.
    path: String,
    query: BTreeMap<String, String>,
}

/// Status, header lines and body.
type Answer = (u16, String, String);

impl Question {
    fn has(&self, name: &str) -> bool {
        self.query.contains_key(name)
    }

    fn key(&self) -> &str {
        self.path.splitn(3, '/').nth(2).unwrap_or("")
    }
}

/// Returns the command that imports from it.
fn start(answer: impl Fn(&Question) -> Answer + Send + Sync + 'static) -> String {
    let (listener, answer) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(answer));
    let command = format!("import http://{}/{BUCKET} --credentials-file keys", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let answer = answer.clone();
            std::thread::spawn(move || serve(stream, &*answer));
        }
    });
    command
}

fn serve(stream: TcpStream, answer: &dyn Fn(&Question) -> Answer) -> Option<()> {
    let (mut reader, decode) =
        (BufReader::new(stream), |text: &str| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned());
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            reader.read_line(&mut head).ok().filter(|read| *read > 0)?;
        }
        let target = head.split(' ').nth(1)?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = query.split('&').filter_map(|pair| pair.split_once('=')).map(|(name, value)| (decode(name), decode(value))).collect();
        let (status, headers, body) = answer(&Question { path: decode(path), query });
        let sent = if head.starts_with("HEAD") { "" } else { &body };
        let whole = format!("HTTP/1.1 {status} X\r\n{headers}content-length: {}\r\n\r\n{sent}", body.len());
        reader.get_mut().write_all(whole.as_bytes()).ok()?;
    }
}

fn document(text: &str) -> Answer {
    (200, String::new(), text.to_owned())
}

/// A bucket that lists `keys` in this order. Like Ceph, it encodes keys but not markers.
fn usual(question: &Question, keys: &[&str], is_versioned: bool) -> Answer {
    let missing = (404, String::new(), "<Error><Code>NoSuchConfiguration</Code></Error>".to_owned());
    if question.has("versioning") {
        return document(&format!(
            "<VersioningConfiguration><Status>{}</Status></VersioningConfiguration>",
            if is_versioned { "Enabled" } else { "" }
        ));
    }
    if !question.has("max-keys") {
        let is_object = keys.contains(&question.key()) && question.query.keys().all(|name| name == "versionId");
        return if is_object { (200, format!("etag: \"{ETAG}\"\r\n"), "x".to_owned()) } else { missing };
    }
    let marker = ["key-marker", "continuation-token", "marker"].iter().find_map(|name| question.query.get(*name));
    let first = marker.map_or(0, |marker| match keys.iter().position(|key| *key == marker.as_str()) {
        Some(index) => index + 1,
        None => keys.partition_point(|key| *key < marker.as_str()),
    });
    let (root, entry) = if question.has("versions") { ("ListVersionsResult", "Version") } else { ("ListBucketResult", "Contents") };
    let (page, mut text) = (&keys[first..keys.len().min(first + PAGE_KEYS)], format!("<{root}><EncodingType>url</EncodingType>"));
    for key in page {
        text += &format!("<{entry}><Key>{}</Key><VersionId>v</VersionId><IsLatest>true</IsLatest>", remote::encode(key));
        text += &format!("<LastModified>2026-01-01T00:00:00Z</LastModified><ETag>{ETAG}</ETag><Size>1</Size></{entry}>");
    }
    let last = page.last().unwrap_or(&"");
    text += &format!("<NextKeyMarker>{last}</NextKeyMarker><NextContinuationToken>{last}</NextContinuationToken>");
    document(&format!("{text}<IsTruncated>{}</IsTruncated></{root}>", first + PAGE_KEYS < keys.len()))
}

#[track_caller]
fn assert_serves(site: &Site, keys: &[&str]) {
    keys.iter().for_each(|key| assert!(site.ask(&object("GET", key)).is_ok(), "{key}"));
}

#[test]
fn from_ceph_every_key_and_the_public_access_block_arrive_and_its_count_must_agree() {
    const KEYS: [&str; 6] = ["0%3A0", "0%3A1", "0%3A2", "1+0", "1+1", "1+2"];
    let (site, counted) = (Site::start(), Arc::new(AtomicU64::new(7)));
    let count = counted.clone();
    let import = start(move |question| match question {
        _ if question.has("read-stats") => (200, format!("x-rgw-object-count: {}\r\n", count.load(Ordering::SeqCst)), String::new()),
        _ if question.has("publicAccessBlock") => document(
            "<BlockPublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></BlockPublicAccessBlockConfiguration>",
        ),
        // As after a change of tags.
        _ if question.has("max-keys") => document(&usual(question, &KEYS, true).2.replacen(ETAG, "", 1)),
        _ => usual(question, &KEYS, true),
    });
    site.run(&format!("{import} --finish"), 1, "Ceph counts 7 versions and lists 6");
    counted.store(6, Ordering::SeqCst);
    site.run(&format!("{import} --verify --finish"), 0, "6 compared; its import is finished");
    assert_serves(&site, &KEYS);
    assert!(String::from_utf8_lossy(&site.ask(&setting("publicAccessBlock")).unwrap().1).contains("<BlockPublicPolicy>true<"));
    counted.store(7, Ordering::SeqCst);
    site.run(&format!("{import} --finish"), 1, "Ceph counts 7 versions and lists 6");
}

#[test]
fn a_key_that_only_a_second_listing_shows_is_named() {
    let site = Site::start();
    let import = start(|question| usual(question, if question.has("versions") { &["a", "c"] } else { &["a", "b", "c", "d"] }, true));
    let findings = site.run(&format!("{import} --finish"), 1, "the import is not finished");
    assert!(["b", "d"].iter().all(|key| findings.contains(&format!("\"{key}\": two listings of the source disagree"))), "{findings}");
    site.run(&format!("{import} --verify --accept uncounted"), 1, "give --accept unlisted");
    site.run(&format!("{import} --verify --accept unlisted"), 0, "accepted as unlisted: moved \"b\"");
    site.run(&format!("{import} --accept unlisted"), 1, "add --verify or --finish");

    let import =
        start(|question| if question.has("list-type") { (501, String::new(), String::new()) } else { usual(question, &["a"], true) });
    site.run(&format!("{import} --same-source --verify"), 1, "give --accept uncounted");
}

#[test]
fn the_settings_of_minio_keep_their_meaning_and_every_pass_compares_them() {
    let site = Site::start();
    let import = start(|question| match question {
        _ if question.path.ends_with("get-bucket-quota") => document(r#"{"quota":1000000,"size":0,"quotatype":"hard"}"#),
        _ if question.has("policy") => document(&super::PUBLIC.replace("Allow", "Deny")),
        _ if question.has("lifecycle") => document(
            "<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>\
             <NoncurrentVersionExpiration><NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration>\
             </Rule></LifecycleConfiguration>",
        ),
        _ => {
            let (status, headers, body) = usual(question, &["a"], true);
            (status, headers + "server: MinIO\r\n", body)
        }
    });
    site.run(&import, 0, "--finish will set its lifecycle, policy, quota");
    site.run(&import, 0, "--drop-leading-slash");
    let finish = format!("{import} --finish --accept uncounted");
    site.run(&format!("{finish} --count-later"), 0, "Keep MinIO");
    assert_serves(&site, &["a"]);
    site.run(&finish, 0, "after one day");
    site.change(super::Request::bucket("DELETE", BUCKET).query("lifecycle", ""));
    site.run(&finish, 1, "its `lifecycle` setting: it is missing here");
    site.run(&format!("{finish} --accept settings"), 0, "accepted as settings");
}

#[test]
fn an_import_of_a_whole_store_names_the_buckets_that_minio_counts_and_does_not_list() {
    let site = Site::start();
    let one = start(|question| match question.path.trim_end_matches('/') {
        "" => document("<ListAllMyBucketsResult><Buckets><Bucket><Name>moved</Name></Bucket></Buckets></ListAllMyBucketsResult>"),
        "/minio/admin/v3/datausageinfo" => {
            let buckets = [BUCKET, "denied", "removed"].map(|name| format!(r#""{name}":{{"objectsCount":1}}"#)).join(",");
            document(&format!(r#"{{"lastUpdate":"2026-01-02T00:00:00Z","bucketsUsageInfo":{{{buckets}}}}}"#))
        }
        "/denied" | "/minio/admin/v3/get-bucket-quota" => (403, String::new(), String::new()),
        _ => {
            let (status, headers, body) = usual(question, &["a"], true);
            (status, headers + "server: MinIO\r\n", body)
        }
    });
    let whole = one.replace(&format!("/{BUCKET}"), "");
    site.run(&whole, 0, "denied: MinIO counts this bucket");
    let findings = site.run(&format!("{whole} --verify --accept uncounted"), 1, "failed: denied: MinIO counts this bucket");
    assert!(!findings.contains("removed"), "{findings}");
    site.run(&format!("{whole} --verify --accept uncounted --accept hidden"), 0, "Check that it has no others");
    site.run(&format!("{one} --finish --accept uncounted"), 0, "its import is finished");
}

#[test]
fn a_store_that_lists_by_folders_is_imported_whole() {
    const KEYS: [&str; 5] = ["a", "docs/readme", "docs.txt", "e/f", "e-f"];
    let site = Site::start();
    site.run(&format!("{} --delete --verify --finish", start(|question| usual(question, &KEYS, false))), 0, "5 compared");
    assert_serves(&site, &KEYS);
}

#[test]
fn what_only_aws_has_is_kept_as_far_as_possible_and_named() {
    let site = Site::start();
    let import = start(|question| {
        let (status, headers, body) = usual(question, &["annotated", "damaged", "held", "summed", "wordy"], true);
        let tags = "<Tag><Key>aws:stack</Key><Value>a</Value></Tag><Tag><Key>team</Key><Value>b</Value></Tag>";
        let more = match question.key() {
            "" if question.has("object-lock") => {
                return document("<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>");
            }
            "" if question.has("tagging") => return document(&format!("<Tagging><TagSet>{tags}</TagSet></Tagging>")),
            "annotated" if question.has("annotation") => return document("<Output><Annotations><AnnotationEntry/></Annotations></Output>"),
            "damaged" if status == 200 => return (status, headers + "x-amz-server-side-encryption: AES256\r\n", "y".to_owned()),
            "held" => "x-amz-object-lock-mode: COMPLIANCE\r\nx-amz-object-lock-event-hold: ON\r\nx-amz-object-lock-later: a\r\n".to_owned(),
            "summed" => "x-amz-checksum-sha512: AAAA\r\n".to_owned(),
            "wordy" => format!("x-amz-meta-a: =?UTF-8?Q?{}?=\r\n", "=C3=A4".repeat(800)),
            _ => String::new(),
        };
        (status, headers + &more + "server: AmazonS3\r\n", body)
    });
    let findings = site.run(&format!("{import} --finish --force"), 1, "copied 4 versions");
    for expected in ["its annotations", "do not match its ETag", "its event hold", "lock-later", "its sha512 checksum", "begin with `aws:`"]
    {
        assert_eq!(findings.matches(expected).count(), 1, "{expected}: {findings}");
    }
    assert_eq!(site.ask(&object("GET", "held")).unwrap().0["x-amz-object-lock-legal-hold"], "ON");
    assert!(site.ask(&object("GET", "wordy")).unwrap().0["x-amz-meta-a"].to_str().unwrap().contains("w6TDpMOk"));
    assert!(String::from_utf8_lossy(&site.ask(&setting("tagging")).unwrap().1).contains("<Key>team</Key>"));
}

#[test]
fn a_pass_removes_the_keys_of_killed_ones_that_had_not_yet_taken_the_bucket() {
    let (site, (arrived, arrivals)) = (Site::start(), mpsc::channel());
    let stalling = start(move |question| {
        if question.has("cors") {
            arrived.send(()).unwrap();
            std::thread::sleep(Duration::from_hours(1));
        }
        usual(question, &["a"], true)
    });
    for flags in ["", "--dry-run --verify"] {
        let killed =
            Process::start(keepstone().current_dir(&site.folder).args(format!("{stalling} {flags} --data data").split_whitespace()));
        let arrival = arrivals.recv_timeout(Duration::from_secs(120));
        drop(killed);
        arrival.unwrap();
    }
    assert_eq!(site.run("access-key list", 0, "").matches("(temporary) moved").count(), 2);
    site.run(&format!("{} --finish", start(|question| usual(question, &["a"], true))), 0, "its import is finished");
    assert_eq!(site.run("access-key list", 0, ""), "");
}

mod slow {
    use super::*;

    #[test]
    fn only_a_count_after_a_full_scan_confirms_the_listing_of_minio() {
        let site = Site::start();
        // Each answer has a newer time and five more scans, long after the listed write. Only the 17th scan finds the hidden keys.
        let minio = |status: u16, scanned_keys: u64| {
            let (scans, time) =
                (AtomicU64::new(0), |minute: u64| format!("\"2026-01-02T{:02}:{:02}:00.5+02:00\"", minute / 60, minute % 60));
            let import = start(move |question| match question.path.as_str() {
                "/minio/admin/v3/metrics" => {
                    let ended = scans.fetch_add(5, Ordering::SeqCst);
                    let (now, ends) = (time(ended), Vec::from_iter((ended.saturating_sub(15)..=ended).map(time)).join(","));
                    (
                        status,
                        String::new(),
                        format!(r#"{{"aggregated":{{"scanner":{{"collected":{now},"cycle_complete_times":[{ends}]}}}}}}"#),
                    )
                }
                "/minio/admin/v3/datausageinfo" => {
                    let ended = scans.load(Ordering::SeqCst) - 5;
                    let (now, keys) = (time(ended), if ended < 17 { 1 } else { scanned_keys });
                    document(&format!(r#"{{"lastUpdate":{now},"bucketsUsageInfo":{{"moved":{{"objectsCount":{keys}}}}}}}"#))
                }
                _ => {
                    let (status, headers, body) = usual(question, &["docs"], true);
                    (status, headers + "server: MinIO\r\n", body)
                }
            });
            import + " --same-source --verify"
        };
        site.run(&format!("{} --finish", minio(200, 3)), 1, "MinIO counts 3 keys and lists 1");
        site.run(&minio(403, 1), 1, "admin:ServerInfo");
        site.run(&format!("{} --accept uncounted", minio(200, 1)), 0, "hidden keys are not ruled out");
        let findings = site.run(&format!("{} --finish --count-later", minio(200, 3)), 1, "The writers may switch");
        assert!(findings.contains("MinIO counts 3 keys") && findings.contains("1 failed; its import is finished"), "{findings}");
        site.run(&format!("{} --finish", minio(200, 1)), 0, "Waiting for MinIO");
    }
}
