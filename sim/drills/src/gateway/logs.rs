//! Access logs: the lines of unusual requests, spool files that are harmed or find no room, and what the metrics say about both.

use super::bench::{Bench, pause, text};
use crate::methods::{COMMAND, QUERY};
use crate::{Verdict, demand, same};
use access::Network;
use jepsen_like::s3::{Auth, Request};
use rand::RngExt;
use runtime::disk::{self, Open};
use runtime::rpc::Leg;
use runtime::side::SimDrive;
use runtime::task::Task;
use sim::cluster::Outsider;

/// A line is stored after so many milliseconds, where spool files are small.
const STORED_MS: u64 = 9_000;
/// It is on a drive after so many.
const SPOOLED_MS: u64 = 1_400;
const DAY_MS: u64 = 86_400_000;
const FOLDER: &str = "access-logs";
const DROPPED: &str = "access_log_lines_dropped_total";
/// Places of fields, where the time counts as two.
const SOURCE: usize = 4;
const REQUESTER: usize = 5;
const ID: usize = 6;
const OPERATION: usize = 7;
const KEY: usize = 8;
const STATUS: usize = 10;
const ERROR: usize = 11;
const SENT: usize = 12;
const SIZE: usize = 13;
const TOTAL_MS: usize = 14;
const TURNAROUND_MS: usize = 15;
const AGENT: usize = 17;
const SIGNATURE: usize = 20;
const AUTHENTICATION: usize = 22;
/// The lines of `X-Forwarded-For`, and the client that a trusted proxy names by them.
const FORWARDED: [(&[&str], &str); 7] = [
    (&["192.0.2.1, 192.0.2.2"], "192.0.2.2"),
    (&["192.0.2.1", "192.0.2.2,10.16.200.1", "10.16.200.2"], "192.0.2.2"),
    (&["192.0.2.1:4711"], "192.0.2.1"),
    (&["[2001:db8::1]:4711"], "2001:db8::1"),
    (&["::ffff:192.0.2.1"], "192.0.2.1"),
    (&["192.0.2.1, unknown"], "0.0.0.0"),
    (&["10.16.200.1, 10.16.200.2"], "10.16.200.1"),
];

/// The drill's machine, and a network of further proxies that only headers name.
pub(super) fn proxies() -> Vec<Network> {
    [&Outsider::GatewayDrill.address().to_string(), "10.16.200.0/24"].map(|text| Network::parse(text).expect("it is a network")).to_vec()
}

pub(super) async fn lines(bench: Bench) -> Verdict {
    bench.elsewhere(bench.put("key", 100)).await?;
    let _spooling = begin(&bench).await?;
    let (get, peer) = (|| bench.object("GET", "key"), Outsider::GatewayDrill.address().to_string());
    let of_bucket = |name| Request::bucket("GET", &bench.bucket).query(name, if name == "list-type" { "2" } else { "" });
    let secret = |name| get().auth(Auth::Anonymous).query(name, "hidden").query("shown", "1");
    let long = "x".repeat(5_000);
    let mut cases: Vec<(Request, Vec<(usize, &str)>)> = vec![
        (get().auth(Auth::Anonymous), vec![(REQUESTER, "-"), (STATUS, "403"), (ERROR, "AccessDenied"), (SIZE, "-"), (SIGNATURE, "-")]),
        (get().auth(Auth::QueryV2 { expires_s: 60 }), vec![(SIGNATURE, "SigV2"), (AUTHENTICATION, "QueryString"), (SENT, "100")]),
        (get().header("range", "bytes=10-19"), vec![(STATUS, "206"), (SENT, "10"), (SIZE, "100")]),
        (get().header("if-none-match", "*"), vec![(STATUS, "304"), (SENT, "-"), (ERROR, "-")]),
        (get().header("user-agent", &long), vec![(AGENT, &long[..4096])]),
        (get().header("user-agent", "a \"b\" \\ ü"), vec![(AGENT, "a %22b%22 %5C %C3%BC")]),
        (bench.object("HEAD", "key"), vec![(OPERATION, "REST.HEAD.OBJECT"), (SENT, "-"), (SIZE, "100")]),
        (bench.put("a b%+\"\\ü\n", 7), vec![(KEY, "a%20b%25%2B%22%5C%C3%BC%0A"), (SIZE, "7")]),
        (bench.object("PUT", "key").query("torrent", ""), vec![(KEY, "key")]),
        (of_bucket("list-type"), vec![(OPERATION, "REST.GET.BUCKET"), (KEY, "-"), (SIZE, "-")]),
        (of_bucket("policy"), vec![(OPERATION, "REST.GET.BUCKETPOLICY"), (ERROR, "NoSuchBucketPolicy")]),
        (of_bucket("tagging"), vec![(OPERATION, "REST.GET.TAGGING")]),
        (of_bucket("versions"), vec![(OPERATION, "REST.GET.BUCKETVERSIONS")]),
        (bench.object("OPTIONS", "key").auth(Auth::Anonymous).header("origin", "null"), vec![(OPERATION, "REST.OPTIONS.PREFLIGHT")]),
    ];
    let secrets = ["X-Amz-Signature", "Signature", "X-Amz-Security-Token", "WebIdentityToken", "x-amz-server-side-encryption-customer-key"];
    cases.extend(secrets.map(|name| (secret(name), vec![(KEY, "key")])));
    for (entries, client) in FORWARDED {
        let request = entries.iter().fold(get().auth(Auth::Anonymous), |request, line| request.header("x-forwarded-for", *line));
        cases.push((request, vec![(SOURCE, if bench.settings.live.behaviour().trusted_proxies.is_empty() { &peer } else { client })]));
    }
    let mut ids = Vec::new();
    for (request, _) in &cases {
        ids.push(bench.ask(request.clone()).await.header("x-amz-request-id").to_owned());
    }
    let slow = bench.hold(QUERY, 0..usize::MAX, 1_000);
    let late = visit(&bench, 1).await?;
    drop(slow);
    pause(STORED_MS).await;

    let lines = stored(&bench).await?;
    let line_of = |id: &str| lines.iter().find(|fields| fields[ID] == id).ok_or_else(|| format!("the request {id:?} has no line"));
    for ((request, fields), id) in cases.iter().zip(&ids) {
        let line = line_of(id).map_err(|error| format!("{error}: {} {:?}", request.method, request.query))?;
        demand(fields.iter().all(|(place, value)| line[*place] == *value), || format!("{line:?} lacks one of {fields:?}"))?;
        demand(!line.concat().contains("hidden"), || format!("{line:?} shows a secret"))?;
    }
    let line = line_of(&late[0])?;
    let is_right = |place: usize| line[place].parse().is_ok_and(|ms: u64| (950..1_500).contains(&ms));
    demand(is_right(TOTAL_MS) && is_right(TURNAROUND_MS), || format!("a request of a second has the line {line:?}"))?;
    is_at_rest(&bench, lines.len(), 0, 0)
}

/// Exactly the lines before a harmed frame are stored. Lines without room or without a target are dropped, and all is counted.
pub(super) async fn spools(mut bench: Bench) -> Verdict {
    let spooling = begin(&bench).await?;
    // Each day has a file of its own, and the three batches must share one.
    let until_midnight = DAY_MS - runtime::time::wall_ms() % DAY_MS;
    if until_midnight < 5 * SPOOLED_MS {
        pause(until_midnight + 100).await;
    }
    let (mut batches, mut ends) = (Vec::new(), vec![0]);
    for _ in 0..3 {
        let count = bench.random.random_range(1..4);
        batches.push(visit(&bench, count).await?);
        pause(SPOOLED_MS).await;
        ends.push(files(&bench).iter().map(|(_, _, bytes)| bytes).sum());
        same("the spooled bytes", Some(&(bench.figure("access_log_spooled_bytes") as u64)), ends.last())?;
    }
    drop(spooling);
    let (drive, name, _) = files(&bench).pop().ok_or("no line is spooled")?;
    demand(!drive.unsynced().iter().any(|file| file.starts_with(FOLDER)), || "spooled lines are not synced".to_owned())?;
    let sound = bench.random.random_range(0..=batches.len());
    // In the length, the checksum or the payload of a frame.
    let offset = ends[sound] + bench.random.random_range(1..30);
    if sound < batches.len() && bench.random.random() {
        drive.rot(&name, offset, 1, &mut bench.random).map_err(text)?;
    } else if sound < batches.len() {
        let disk = drive.mount();
        disk::run(&disk.clone(), move || disk.open(&name, Open::Existing)?.set_len(offset)).await.map_err(text)?;
    }
    let (_spooling, mut kept) = (spool(&bench), batches[..sound].concat());

    let mut dropped = 0;
    for (free, has_room) in [([255, 255], false), ([257, 255], true), ([255, 257], true)] {
        bench.machine.drives().iter().zip(free).for_each(|(drive, mib)| drive.set_free(Some(mib << 20)));
        let ids = visit(&bench, 3).await?;
        pause(SPOOLED_MS).await;
        if has_room { kept.extend(ids) } else { dropped += ids.len() }
    }
    // A file waits for as long as its target cannot be reached.
    let method = if bench.random.random() { QUERY } else { COMMAND };
    let lost = bench.lose(method, Leg::Request, 0);
    pause(bench.random.random_range(0..12_000)).await;
    drop(lost);
    pause(STORED_MS + 3_000).await;
    same(
        "the lines that are stored",
        sorted(stored(&bench).await?.iter().map(|fields| fields[ID].clone()).collect()),
        sorted(kept.clone()),
    )?;
    is_at_rest(&bench, kept.len(), dropped, usize::from(sound < batches.len()))?;

    // The request that changes the target still goes to the former one.
    let gone = format!("{}-gone", bench.bucket);
    log_to(&bench, &gone).await?;
    bench.elsewhere(Request::bucket("DELETE", &gone)).await?;
    visit(&bench, 2).await?;
    pause(STORED_MS).await;
    is_at_rest(&bench, kept.len() + 1, dropped + 2, usize::from(sound < batches.len()))
}

/// At most 16 MiB of lines wait in memory for a spool that does not run.
pub(super) async fn flood(bench: Bench) -> Verdict {
    log_to(&bench, &target(&bench)).await?;
    // Each key is too long to be deleted, and gets a line of a little over 4,096 bytes.
    let document =
        format!("<Delete><Quiet>true</Quiet>{}</Delete>", format!("<Object><Key>{}</Key></Object>", "%".repeat(1_400)).repeat(1_000));
    let request = Request::bucket("POST", &bench.bucket).query("delete", "").source(document);
    for dropped in [0..1, 0..1, 0..1, 1..400] {
        bench.expect(request.clone(), "200").await?;
        pause(100).await;
        demand(dropped.contains(&bench.figure(DROPPED)), || format!("{} lines are dropped, not {dropped:?}", bench.figure(DROPPED)))?;
    }
    Ok(())
}

/// New lines are dropped and counted once the spool has its most files or bytes, and not before. Each line here fills a small file.
pub(super) async fn spool_fills(mut bench: Bench) -> Verdict {
    log_to(&bench, &target(&bench)).await?;
    let (bytes_max, files_max) = (bench.random.random_range(1..50_000), bench.random.random_range(1..6));
    let disks: Vec<_> = bench.machine.drives().iter().map(SimDrive::mount).collect();
    let spool = bench.gateway.spool(move || disks.clone()).with_room(bytes_max, files_max);
    let spooled = || (files(&bench).len(), files(&bench).iter().map(|(_, _, bytes)| bytes).sum::<u64>(), bench.figure(DROPPED));
    for _ in 0..8 {
        let (before, long) = (spooled(), "x".repeat(4_000));
        bench.expect(bench.object("HEAD", "missing").header("user-agent", &long).header("referer", &long), "404").await?;
        pause(100).await;
        spool.flush().await;
        let (after, is_full) = (spooled(), before.0 >= files_max || before.1 >= bytes_max);
        let what = format!("files and dropped lines after {before:?}, with room for {files_max} files and {bytes_max} bytes");
        same(&what, (after.0, after.2), if is_full { (before.0, before.2 + 1) } else { (before.0 + 1, before.2) })?;
    }
    Ok(())
}

/// Lines become one object after five minutes.
pub(super) async fn file_ages(bench: &Bench) -> Verdict {
    let _spooling = begin(bench).await?;
    let id = visit(bench, 1).await?.concat();
    for (ms, is_stored) in [(295_000, false), (10_000, true)] {
        pause(ms).await;
        same(&format!("whether a line is stored after {ms} ms more"), stored(bench).await?.iter().any(|line| line[ID] == id), is_stored)?;
    }
    Ok(())
}

fn target(bench: &Bench) -> String {
    format!("{}-logs", bench.bucket)
}

async fn begin(bench: &Bench) -> Result<Task<()>, String> {
    log_to(bench, &target(bench)).await.map(|()| spool(bench))
}

async fn log_to(bench: &Bench, target: &str) -> Verdict {
    bench.elsewhere(Request::bucket("PUT", target)).await?;
    let enabled = format!("<LoggingEnabled><TargetBucket>{target}</TargetBucket><TargetPrefix></TargetPrefix></LoggingEnabled>");
    let request = Request::bucket("PUT", &bench.bucket).query("logging", "");
    bench.expect(request.source(format!("<BucketLoggingStatus>{enabled}</BucketLoggingStatus>")), "200").await.map(drop)
}

/// Runs a new spool on the gateway's drives, as a start of a node does.
fn spool(bench: &Bench) -> Task<()> {
    let disks: Vec<_> = bench.machine.drives().iter().map(SimDrive::mount).collect();
    let spool = bench.gateway.spool(move || disks.clone());
    bench.machine.spawn(async move { spool.run().await })
}

/// Makes some requests, and returns their ids.
async fn visit(bench: &Bench, count: usize) -> Result<Vec<String>, String> {
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.push(bench.expect(bench.object("HEAD", "missing"), "404").await?.header("x-amz-request-id").to_owned());
    }
    Ok(ids)
}

/// The spool files, each with its drive and length.
fn files(bench: &Bench) -> Vec<(SimDrive, String, u64)> {
    let of = |drive: &SimDrive| drive.files().into_iter().map(|file| (drive.clone(), file.name, file.bytes)).collect::<Vec<_>>();
    bench.machine.drives().iter().flat_map(of).collect()
}

/// Nothing is spooled any more, and so many lines were stored and dropped, and files were damaged.
fn is_at_rest(bench: &Bench, stored: usize, dropped: usize, damaged: usize) -> Verdict {
    let names = ["access_log_lines_stored_total", DROPPED, "access_log_damaged_files_total", "access_log_spooled_bytes"];
    same(&format!("{names:?}"), names.map(|name| bench.figure(name)), [stored, dropped, damaged, 0])?;
    same("the spool files that are left", files(bench).len(), 0)
}

/// The fields of all stored lines, without their quotes.
async fn stored(bench: &Bench) -> Result<Vec<Vec<String>>, String> {
    let (target, mut lines) = (target(bench), Vec::new());
    let listing = bench.elsewhere(Request::bucket("GET", &target)).await?.xml();
    for row in &listing.all("Contents").cloned().collect::<Vec<_>>() {
        for line in bench.elsewhere(Request::object("GET", &target, row.text_of("Key"))).await?.text().lines() {
            let mut fields = Vec::new();
            for (number, part) in line.split('"').enumerate() {
                if number % 2 == 1 { fields.push(part.to_owned()) } else { fields.extend(part.split_whitespace().map(str::to_owned)) }
            }
            demand(fields.len() == 27 && line.is_ascii(), || format!("{line:?} is not 26 fields of ASCII"))?;
            lines.push(fields);
        }
    }
    Ok(lines)
}

fn sorted(mut ids: Vec<String>) -> Vec<String> {
    ids.sort_unstable();
    ids
}
