//! Monitoring: `keepstone status`, `/health` and `/metrics`.

use crate::process::Process;
use crate::server::{ACCESS_KEY, SECRET_KEY, Up, address_of_metrics, folders, keepstone};
use crate::three_zones::{CommandOutput, Zones, said};
use jepsen_like::s3::Content;
use runtime::process::block_on;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

pub(crate) fn status_of(data: &Path, more: &[&str]) -> CommandOutput {
    said(&[&["status", "--data", data.to_str().unwrap()], more].concat())
}

/// Ask until `is_so`; the last answer.
pub(crate) fn until(ask: impl Fn() -> CommandOutput, is_so: impl Fn(&CommandOutput) -> bool) -> CommandOutput {
    let end = Instant::now() + Duration::from_secs(60);
    loop {
        let said = ask();
        if is_so(&said) {
            return said;
        }
        assert!(Instant::now() < end, "{said:?}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Has the metadata copy renewed every few seconds, until the result is dropped. Deleted and moved bytes stay on their drives until the
/// next copy. Writing copies may take only 2% of the time, so on a busy machine the store would put that one off for many minutes.
#[must_use]
pub(crate) fn keep_renewing_copies(data: &Path) -> SyncSender<()> {
    let (guard, dropped) = sync_channel(0);
    let data = data.to_owned();
    std::thread::spawn(move || {
        while dropped.recv_timeout(Duration::from_secs(10)) == Err(RecvTimeoutError::Timeout) {
            said(&["backup", "copy", "--data", data.to_str().unwrap()]);
        }
    });
    guard
}

/// What comes back for these bytes: the status, and all behind the head. 0 if the connection is closed without an answer.
fn exchange(address: SocketAddr, request: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    // A server that refuses a long head may close before all of it came.
    let _ = stream.write_all(request.as_bytes());
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8(answer).unwrap();
    let Some((head, body)) = answer.split_once("\r\n\r\n") else { return (0, String::new()) };
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_string())
}

pub(crate) fn get(address: SocketAddr, path: &str) -> (u16, String) {
    exchange(address, &format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"))
}

#[test]
fn every_metric_is_documented_and_there_and_tells_nobody_what_is_stored() {
    let folder = tempfile::tempdir().unwrap();
    let up = Up::start(&folder.path().join("data"));
    let client = up.client();
    block_on(async {
        client.create_bucket("confidential-bucket").await.unwrap();
        client.put("confidential-bucket", "confidential-key", Content::new(1, 3_000_000)).await.unwrap();
    });
    let backups = tempfile::tempdir().unwrap();
    crate::events::done(&folder.path().join("data"), &["backup", "create", backups.path().to_str().unwrap()]);
    let end = Instant::now() + Duration::from_secs(60);
    // The node that leads the root group looks at the cluster now and then; and a round of the scrub begins some seconds after the start.
    let page = loop {
        let (status, page) = get(up.metrics(), "/metrics");
        assert_eq!(status, 200);
        if ["cluster_volumes{", "drive_scrubbed_ratio{", "cluster_backup_age_seconds"].iter().all(|name| page.contains(name)) {
            break page;
        }
        assert!(Instant::now() < end, "{page}");
        std::thread::sleep(Duration::from_millis(500));
    };
    let there: BTreeSet<&str> = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    let manual = include_str!("../../../docs/reference/metrics.md");
    let documented: BTreeSet<&str> = manual
        .lines()
        .filter_map(|line| line.strip_prefix("| `keepstone_"))
        .map(|line| line.split(['`', '{', ' ']).next().unwrap())
        .collect();
    // Only a cluster with links has the others, and the test of the reference looks for those.
    let documented = documented.into_iter().filter(|name| !name.starts_with("replication_"));
    let documented: BTreeSet<String> = documented.map(|name| format!("keepstone_{name}")).collect();
    let by_default = documented.iter().map(String::as_str).filter(|name| !name.starts_with("keepstone_bucket_"));
    assert_eq!(there, by_default.collect::<BTreeSet<_>>());
    assert!(page.contains("keepstone_s3_requests_total{operation=\"PutObject\",status=\"200\"} 1\n"), "{page}");
    assert!(page.contains("keepstone_cluster_volumes{spare=\"2\"} "), "{page}");
    for secret in ["confidential", ACCESS_KEY, SECRET_KEY] {
        assert!(!page.contains(secret), "{page}");
    }
    let dashboard: serde_json::Value = serde_json::from_str(include_str!("../../../docs/operating/grafana-dashboard.json")).unwrap();
    let mut asked = 0;
    for target in dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap()) {
        let words = target["expr"].as_str().unwrap().split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        for name in words.filter(|word| word.starts_with("keepstone_")) {
            let family = name.trim_end_matches("_bucket").trim_end_matches("_sum").trim_end_matches("_count");
            assert!(documented.contains(family), "the dashboard asks for {name}");
            asked += 1;
        }
    }
    assert!(asked > 10);
}

#[test]
fn the_largest_buckets_have_metrics_and_the_others_a_sum() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let up = Up::try_start_with(&data, &["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY, "--metrics-buckets", "1"], &[]).unwrap();
    let client = up.client();
    block_on(async {
        client.get("invented", "a").await.unwrap_err();
        for (bucket, bytes) in [("small", 95), ("large", 5000), ("medium", 200)] {
            client.create_bucket(bucket).await.unwrap();
            client.put(bucket, "a", Content::new(1, bytes)).await.unwrap();
        }
    });
    crate::events::done(&data, &["quota", "set", "--bucket", "small", "--bytes", "1MB", "--objects", "2"]);
    let page_with = |expected: &[&str]| {
        let end = Instant::now() + Duration::from_secs(60);
        loop {
            let page = get(up.metrics(), "/metrics").1.replace(".0\n", "\n").replace('"', "");
            if expected.iter().all(|line| page.contains(&format!("keepstone_bucket_{line}\n"))) {
                return page;
            }
            assert!(Instant::now() < end, "{expected:?}: {page}");
            std::thread::sleep(Duration::from_millis(200));
        }
    };
    page_with(&["bytes{bucket=large} 5000", "bytes{bucket=_other} 295", "objects{bucket=_other} 2", "quota_used_ratio{bucket=_other} 0.5"]);
    block_on(async {
        client.put("large", "b", Content::new(1, 70)).await.unwrap();
        client.get("large", "a").await.unwrap();
    });
    page_with(&["received_bytes_total{bucket=large} 70", "sent_bytes_total{bucket=large} 5000"]);
    block_on(client.get("large", "missing")).unwrap_err();
    let page = page_with(&["requests_total{bucket=large} 3", "errors_total{bucket=large,class=4xx} 1"]);
    assert!(["=invented", "=small", "=medium"].iter().all(|label| !page.contains(label)), "{page}");
    let there = page.lines().filter_map(|line| line.strip_prefix("# TYPE keepstone_bucket_")?.split(' ').next());
    let manual = include_str!("../../../docs/reference/metrics.md");
    let documented = manual.lines().filter_map(|line| line.strip_prefix("| `keepstone_bucket_")?.split('{').next());
    assert_eq!(BTreeSet::from_iter(there), BTreeSet::from_iter(documented));
}

#[test]
fn bad_input_at_the_port_of_the_metrics_harms_nobody() {
    let folder = tempfile::tempdir().unwrap();
    let up = Up::start(&folder.path().join("data"));
    let metrics = up.metrics();
    assert_eq!((get(metrics, "/").0, get(metrics, "/metrics/x").0), (404, 404));
    assert_eq!(exchange(metrics, "POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello").0, 405);
    let huge = format!("GET /metrics HTTP/1.1\r\nHost: x\r\nX: {}\r\n\r\n", "x".repeat(1 << 20));
    assert!([0, 400, 431].contains(&exchange(metrics, &huge).0));
    assert!([0, 400].contains(&exchange(metrics, "\u{1}\u{2}\r\n\r\n").0));
    // Each try would wait if silent connections kept their places. A stall of the machine delays only one.
    assert!((0..5).any(|_| {
        let _silent: Vec<TcpStream> = (0..300).map(|_| TcpStream::connect(metrics).unwrap()).collect();
        let begun = Instant::now();
        assert_eq!(get(metrics, "/metrics").0, 200);
        begun.elapsed() < Duration::from_secs(3)
    }));
    block_on(async { up.client().create_bucket("bucket").await.unwrap() });
}

#[test]
fn health_is_a_yes_or_no_and_takes_no_object_away() {
    let folder = tempfile::tempdir().unwrap();
    let up = Up::start(&folder.path().join("data"));
    for address in [up.address, up.metrics()] {
        for path in ["/health/live", "/health/ready"] {
            assert_eq!(get(address, path), (200, String::new()), "{address}{path}");
        }
    }
    let client = up.client();
    block_on(async {
        client.create_bucket("health").await.unwrap();
        client.put("health", "live", "an object").await.unwrap();
        assert_eq!(client.get("health", "live").await.unwrap().1, "an object");
    });
    assert_eq!((get(up.address, "/health/live?versionId=null").0, get(up.address, "/health/other").0), (403, 403));
}

#[test]
fn a_store_serves_where_it_cannot_say_how_to_watch_it() {
    // Another program may have the usual address of the metrics already: it is the same.
    let _other = TcpListener::bind("127.0.0.1:9180");
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    // Nothing can be written there, as on a full disk.
    std::fs::create_dir_all(data.join("rpc-address")).unwrap();
    let mut command = keepstone();
    command.args(["up", "--listen", "127.0.0.1:0", "--data"]).arg(&data);
    let (server, printed) = Process::start_until(command, "Ctrl-C").unwrap_or_else(|printed| panic!("{printed}"));
    drop(server);
    assert!(!printed.contains("/metrics"), "{printed}");
    let status = status_of(&data, &[]);
    assert!(!status.success && status.stderr.contains("has no address file"), "{status:?}");
}

mod slow {
    use super::*;

    #[test]
    fn a_cluster_says_who_is_away_also_without_a_majority() {
        let folder = tempfile::tempdir().unwrap();
        let zones = Zones::new(folder.path());
        zones.script(&["up"]);
        let status = || zones.try_keepstone(1, &["status"]);
        let well = until(status, |said| said.success);
        assert!(well.stdout.starts_with("all is well\n3 zones, 6 nodes, 12 drives: "), "{well:?}");
        zones.script(&["kill-zone", "c"]);
        let broken = status();
        assert!(!broken.success && broken.stdout.contains("zone c: none of its 2 nodes answers"), "{broken:?}");
        let s3: SocketAddr = zones.clients()[0].endpoint();
        let metrics = address_of_metrics(&std::fs::read_to_string(zones.data.join("node-1.log")).unwrap());
        let health = |address| (get(address, "/health/live").0, get(address, "/health/ready").0);
        assert_eq!([health(s3), health(metrics)], [(200, 200); 2], "a zone may go");
        zones.script(&["kill-zone", "b"]);
        std::thread::sleep(Duration::from_secs(1));
        assert_eq!([health(s3), health(metrics)], [(200, 503); 2], "nothing can be read");
        let lost = status();
        assert!(!lost.success && lost.stdout.contains("the metadata has no majority"), "{lost:?}");
        assert!(lost.stdout.contains("zone b: none") && lost.stdout.contains("zone c: none"), "{lost:?}");
    }

    #[test]
    fn the_store_of_one_machine_says_how_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let nothing = status_of(&data, &[]);
        assert!(!nothing.success && nothing.stderr.contains("no `keepstone up` runs on"), "{nothing:?}");
        let up = Up::start(&data);
        let client = up.client();
        block_on(async {
            client.create_bucket("bucket").await.unwrap();
            client.put("bucket", "key", Content::new(1, 3_000_000)).await.unwrap();
        });
        let well = until(|| status_of(&data, &[]), |said| said.success);
        assert!(well.stdout.starts_with("all is well\n1 zone, 1 node, 6 drives: "), "{well:?}");
        assert!(well.stdout.contains(": each survives the loss of 2 more drives\n"), "{well:?}");
        let json: serde_json::Value = serde_json::from_str(&status_of(&data, &["--json"]).stdout).unwrap();
        assert_eq!((json["well"].as_bool(), json["nodes"][0]["drives"].as_array().unwrap().len()), (Some(true), 6));
        assert!(json["stored_bytes"].as_u64().unwrap() >= 4_500_000, "{json}");

        std::fs::rename(&folders(&data)[2], folder.path().join("pulled")).unwrap();
        let is_told =
            |said: &CommandOutput| said.stdout.contains("is offline") && said.stdout.contains("each survives the loss of 1 more drive");
        let broken = until(|| status_of(&data, &[]), is_told);
        assert!(!broken.success && broken.stdout.starts_with("degraded\n"), "{broken:?}");
        assert!(broken.stdout.contains("drive-3") && broken.stdout.contains("swap it and run `keepstone recover`"), "{broken:?}");
        up.kill();
        let ended = status_of(&data, &[]);
        assert!(!ended.success && ended.stdout.contains("does not answer"), "{ended:?}");

        // With four folders missing no S3 is served, and it is said why.
        for number in [0, 1, 3] {
            std::fs::rename(&folders(&data)[number], folder.path().join(number.to_string())).unwrap();
        }
        let mut starting = keepstone();
        starting
            .args(["up", "--listen", "127.0.0.1:0", "--metrics", "off", "--data"])
            .arg(&data)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let starting = Process::start(&mut starting);
        let stuck = until(|| status_of(&data, &[]), |said| said.stdout.matches("is offline").count() >= 4);
        drop(starting);
        assert!(!stuck.success && stuck.stdout.contains("no majority") && stuck.stdout.matches("is offline").count() == 4, "{stuck:?}");
    }
}
