//! What a gateway tells its operator: metrics, health, and the log of what clients can cause at will.

use super::bench::{ACCESS_KEY, Bench, FOR_EVER, ask, pause, within};
use super::wire::{Wire, forged};
use crate::methods::QUERY;
use crate::{Verdict, demand, same};
use futures::future::{join, join_all};
use jepsen_like::s3::{Auth, Credentials, Request};
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::rpc::Leg;
use runtime::time;
use sim::cluster::DOMAIN;
use sim::log;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

const LIVE: &str = "/health/live";
const READY: &str = "/health/ready";
/// An answer about health is no longer cached after so many milliseconds.
const STALE: u64 = 1_100;

/// Every request, byte and connection is counted once.
pub(super) async fn requests(mut bench: Bench) -> Verdict {
    bench.elsewhere(bench.put("key", 20_000)).await?;
    let told = Arc::new(Mutex::new(Vec::new()));
    let telling = told.clone();
    bench.gateway.figures().listen(move |is_change, _| telling.lock().expect("nothing panics under this lock").push(is_change));
    let cases = [
        (bench.object("GET", "key"), 0, "GetObject", "200"),
        (bench.object("GET", "missing"), 0, "GetObject", "404 NoSuchKey"),
        (bench.object("PUT", "other"), 9_000, "PutObject", "200"),
        (bench.object("DELETE", "other"), 0, "DeleteObject", "204"),
        (Request::bucket("GET", &bench.bucket), 0, "ListObjects", "200"),
        (bench.object("PUT", "key").query("torrent", ""), 0, "none", "refused"),
    ];
    let (mut wires, mut counts, mut changes) = (Vec::new(), BTreeMap::new(), Vec::new());
    for _ in 0..bench.random.random_range(1..5) {
        let mut wire = Wire::open(&bench).await?;
        for _ in 0..bench.random.random_range(1..6) {
            let (request, bytes, operation, expected) = cases.choose(&mut bench.random).expect("there are some");
            wire.begin(&bench, request.clone(), *bytes).await;
            wire.go_on(*bytes).await;
            let outcome = wire.answer(5_000).await;
            demand(outcome == *expected || *operation == "none", || format!("{operation} is answered {outcome}"))?;
            *counts.entry(format!("s3_requests_total{{operation=\"{operation}\",status=\"{}\"}}", &outcome[..3])).or_insert(0) += 1;
            *counts.entry(format!("s3_request_seconds_count{{operation=\"{operation}\"}}")).or_insert(0) += 1;
            changes.extend(outcome.starts_with('2').then_some(request.method != "GET"));
        }
        wires.push(wire);
    }
    counts.insert("s3_connections".to_owned(), wires.len());
    counts.insert("s3_received_bytes_total".to_owned(), wires.iter().map(|wire| wire.sent_bytes).sum());
    counts.insert("s3_sent_bytes_total".to_owned(), wires.iter().map(|wire| wire.read_bytes).sum());
    // The node paces its background work by these.
    same("whether each success was a change", told.lock().expect("nothing panics under this lock").clone(), changes)?;
    for (name, count) in counts {
        same(&name, bench.figure(&name), count)?;
    }
    let _slow = bench.hold(QUERY, 0..usize::MAX, 1_500);
    bench.expect(bench.object("HEAD", "key"), "200").await?;
    let at_most = |seconds: &str| bench.figure(&format!("s3_request_seconds_bucket{{le=\"{seconds}\",operation=\"HeadObject\"}}"));
    same("requests of 1.5 s that took at most 1 s, and 2.5 s", [at_most("1.0"), at_most("2.5")], [0, 1])
}

/// Only exact health checks are answered as such. They cost one round of queries a second, and need the root group and one partition.
pub(super) async fn health(bench: Bench) -> Verdict {
    let check = |method, path| Request::new(method, path).auth(Auth::Anonymous);
    bench.elsewhere(Request::bucket("PUT", "health")).await?;
    bench.elsewhere(Request::new("PUT", LIVE).source("an object")).await?;
    for request in ["GET", "HEAD"].into_iter().flat_map(|method| [check(method, LIVE), check(method, READY)]) {
        same("the body of a health check", bench.expect(request, "200").await?.text().as_str(), "")?;
    }
    for auth in [Auth::Header, Auth::Query { expires_s: 60 }] {
        same("a signed read of that path", bench.expect(Request::new("GET", LIVE).auth(auth), "200").await?.text().as_str(), "an object")?;
    }
    let of_bucket = check("GET", LIVE).header("host", format!("health.{DOMAIN}"));
    for request in [check("DELETE", LIVE), check("GET", "/health/live/"), check("GET", READY).query("acl", ""), of_bucket] {
        bench.expect(request, "403 AccessDenied").await?;
    }

    let (queries, counting) = bench.count(QUERY);
    let begun = time::now();
    while time::since(begun).as_secs() < 3 {
        let answers = join_all([(); 4].map(|()| bench.ask(check("GET", READY)))).await;
        answers.into_iter().try_for_each(|answer| answer.is("one of many checks", "200").map(drop))?;
        pause(200).await;
    }
    drop(counting);
    // Two partitions, the root group, and a look for abandoned changes.
    let queries = queries.load(Ordering::Relaxed);
    demand(queries <= 3 * 4 + 2, || format!("three seconds of health checks cost {queries} queries"))?;

    for (among, ms) in [(0..usize::MAX, 700), (0..1, FOR_EVER)] {
        pause(STALE).await;
        let _slow = bench.hold(QUERY, among.clone(), ms);
        bench.ask(check("GET", READY)).await.came_within(&format!("a check while the queries {among:?} are slow"), "200", 0..1_000)?;
    }
    pause(STALE).await;
    let rootless = bench.lose(QUERY, Leg::Request, 2);
    bench.ask(check("GET", READY)).await.came_within("a check that only the two partitions answer", "503", 0..2_500)?;
    drop(rootless);
    pause(STALE).await;
    let lost = bench.lose(QUERY, Leg::Request, 0);
    bench.ask(check("GET", READY)).await.came_within("a check while no query is answered", "503", 0..2_500)?;
    bench.expect(check("GET", LIVE), "200").await?;
    drop(lost);
    pause(STALE).await;
    bench.expect(check("GET", READY), "200").await.map(drop)
}

/// Of several failures at once, the first is logged at once, and the others are counted in one line 10 s later.
pub(super) async fn failures(mut bench: Bench) -> Verdict {
    let client = bench.secure_client();
    let (count, kind) = (bench.random.random_range(2..9), bench.random.random_range(0..4));
    let _lost = bench.lose(QUERY, Leg::Request, if kind == 3 { 0 } else { usize::MAX });
    let unknown = client.with_credentials(Credentials::new("UNKNOWN", "secret"));
    let (client, request, outcome, named) = match kind {
        0 => (client, forged(bench.object("GET", "key")), "403 SignatureDoesNotMatch", ACCESS_KEY),
        1 => (unknown, bench.object("GET", "key").auth(Auth::Query { expires_s: 60 }), "403 InvalidAccessKeyId", "UNKNOWN"),
        2 => (bench.client(), bench.object("GET", "key"), "400 InvalidRequest", "TLS"),
        _ => (client, bench.object("GET", "key"), "503 ServiceUnavailable", "503"),
    };
    let (lines, answers) = join(reports(named), join_all((0..count).map(|_| ask(client.clone(), request.clone())))).await;
    answers.into_iter().try_for_each(|answer| answer.is("a request that must fail", outcome).map(drop))?;
    let Some(lines) = lines else { return Ok(()) };
    let counted = |line: &str| line.split_once(" count=").and_then(|(_, rest)| rest.split(' ').next()?.parse::<usize>().ok());
    let counts: Vec<_> = lines.iter().map(|(_, line)| counted(line)).collect();
    same(&format!("the counts of {named} in {lines:?}"), counts, vec![Some(1), Some(count - 1)])?;
    within("the second line", lines[1].0.saturating_duration_since(lines[0].0), 9_900..10_100)
}

/// The reports that contain `named` in the log of the next 21 s. The node's own gateway writes to that log too. `None`: another warning
/// may have hidden one.
async fn reports(named: &str) -> Option<Vec<(time::Instant, String)>> {
    let (mut lines, mut seen, begun) = (Vec::new(), log::warnings().count, time::now());
    while time::since(begun).as_secs() < 21 {
        pause(10).await;
        let warnings = log::warnings();
        match warnings.count - std::mem::replace(&mut seen, warnings.count) {
            0 => {}
            _ if warnings.last.starts_with("gateway::log_limit") && warnings.last.contains(named) => {
                lines.push((time::now(), warnings.last))
            }
            1 => {}
            _ => return None,
        }
    }
    Some(lines)
}
