//! Measures rebuild, scrub, balance, re-encoding and garbage collection, and their effect on clients.

mod balance;
pub(crate) mod rebuild;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures::future::{try_join, try_join_all};
use jepsen_like::s3::{Payload, Request, Source};

use crate::cells::{self, Plan, RequestPacing};
use crate::servers::{self, Server};

const BUCKET: &str = "upkeep";
/// Objects of which slots have shards of a quarter.
const OBJECT_BYTES: u64 = 1 << 20;
/// PUT and GET beside upkeep: of this size, at these rates.
const SMALL_BYTES: u64 = 64 << 10;
const PUTS_PER_S: f64 = 40.0;
const GETS_PER_S: f64 = 120.0;
/// Requests beside upkeep are measured in pieces of this length until it has ended, and so many at most.
const PIECE: Duration = Duration::from_secs(4);
const PIECES_MAX: u32 = 30;
/// Writes that succeed for so long with a new drive go on.
const SETTLED: Duration = Duration::from_secs(2);
/// A round of the scrub beside which requests are measured: drives of 16 TB that are full are read as fast in their 14 days.
const SCRUB_BYTES_PER_S: u64 = 13 << 20;
/// The longest wait for deleted bytes.
const GIVEN_BACK_WAIT: Duration = Duration::from_mins(10);

/// Names of the cells that can be chosen, besides [`rebuild::NAME`].
pub(crate) const NAMES: [&str; 4] = ["beside", "balance", "reencode", "deletes"];

/// One measurement: its name, and figures with their units.
pub(crate) struct Upkeep {
    pub name: String,
    pub figures: Vec<(&'static str, f64)>,
}

impl Upkeep {
    pub(crate) fn new(name: impl Into<String>, figures: Vec<(&'static str, f64)>) -> Upkeep {
        let upkeep = Upkeep { name: name.into(), figures };
        eprintln!("  {upkeep}");
        upkeep
    }
}

impl std::fmt::Display for Upkeep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let figures: Vec<String> = self.figures.iter().map(|(unit, value)| format!("{value:.2} {unit}")).collect();
        write!(f, "{}: {}", self.name, figures.join(", "))
    }
}

/// Measure the cell `name`.
pub(crate) async fn run(name: &str, binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    match name {
        "beside" => beside(binary, folder, plan).await,
        "balance" => balance::run(binary, folder, plan).await,
        "reencode" => reencode(binary, folder, plan).await,
        _ => deletes(binary, folder, plan).await,
    }
}

/// The time of requests at a steady load: alone, while a drive is rebuilt, and while all are scrubbed.
async fn beside(binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let server = servers::keepstone(binary, folder).await?;
    server.client.create_bucket(BUCKET).await.map_err(|error| format!("creating a bucket: {error}"))?;
    let objects = fill(&server, plan.bytes_max).await?;
    let mut found = Vec::new();
    requests(&server, "warm", PIECE).await?;
    found.push(Times::measure(&server, "alone", 5, || false).await?.told("alone"));

    let mut replacing = RunningCommand::replace_drive(binary, &server.drives()[0])?;
    wait_for_writes(&server, &server.drives()[0]).await?;
    let times = Times::measure(&server, "rebuild", PIECES_MAX, || replacing.has_ended()).await?;
    found.push(times.told("while a drive is rebuilt"));
    replacing.wait()?;
    found.push(Times::measure(&server, "again", 5, || false).await?.told("alone once more"));
    drop(server);

    let round = (objects * OBJECT_BYTES / 4 / SCRUB_BYTES_PER_S).max(1);
    let server = servers::keepstone_again(binary, folder, &["--scrub-within", &round.to_string()]).await?;
    requests(&server, "warm-again", PIECE).await?;
    found.push(Times::measure(&server, "scrub", 5, || false).await?.told("while drives are scrubbed, 13 MiB/s each"));
    Ok(found)
}

/// A change of the scheme without clients, for two numbers of small objects and for large ones. Then requests beside the way back.
async fn reencode(binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let (large, mut found) = ((plan.bytes_max / OBJECT_BYTES).max(256), Vec::new());
    for (objects, size) in [(large * 8, 16 << 10), (large * 32, 16 << 10), (large, OBJECT_BYTES)] {
        let server = servers::keepstone(binary, folder).await?;
        server.client.create_bucket(BUCKET).await.map_err(|error| format!("creating a bucket: {error}"))?;
        put(&server, "filled", size, Duration::MAX, RequestPacing::AtOnce(16), objects).await?;
        // The peak of a new process is not that of the uploads.
        drop(server);
        let server = servers::keepstone_again(binary, folder, &[]).await?;
        let (resident, begun) = (server.resident_peak(), Instant::now());
        RunningCommand::set_scheme(binary, server.data(), "rs(3,3)")?.wait()?;
        let (seconds, mib) = (begun.elapsed().as_secs_f64(), |bytes: u64| bytes as f64 / f64::from(1 << 20));
        let figures = vec![
            ("MiB/s", mib(objects * size) / seconds),
            ("objects/s", objects as f64 / seconds),
            ("s in all", seconds),
            ("MiB resident before", mib(resident)),
            ("MiB resident at most", mib(server.resident_peak())),
        ];
        found.push(Upkeep::new(format!("{objects} objects of {} KiB go from rs(4,2) to rs(3,3)", size >> 10), figures));
        if size == OBJECT_BYTES {
            // The baseline is taken after the old copies were reclaimed.
            runtime::time::sleep(Duration::from_secs(100)).await;
            found.push(Times::measure(&server, "alone", 5, || false).await?.told("before re-encoding"));
            let (mut setting, begun) = (RunningCommand::set_scheme(binary, server.data(), "rs(4,2)")?, Instant::now());
            found.push(Times::measure(&server, "beside", u32::MAX, || setting.has_ended()).await?.told("while all is re-encoded"));
            setting.wait()?;
            found.push(Upkeep::new(
                "re-encoding beside these requests",
                vec![("MiB/s", mib(objects * size) / begun.elapsed().as_secs_f64())],
            ));
        }
    }
    Ok(found)
}

/// Deletions, until the drives have given back what the objects took.
async fn deletes(binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let server = servers::keepstone(binary, folder).await?;
    server.client.create_bucket(BUCKET).await.map_err(|error| format!("creating a bucket: {error}"))?;
    let empty = server.on_disk();
    let objects = fill(&server, plan.bytes_max).await?;
    let full = server.on_disk();
    let begun = Instant::now();
    let client = server.client.clone();
    let measured = cells::measure(Duration::MAX, 16, objects, move |index| {
        let client = client.clone();
        async move { client.delete(BUCKET, &key("filled", index)).await.map(|_| ()).map_err(|error| format!("DELETE: {error}")) }
    })
    .await?;
    let came_back = |share: f64| full - ((full - empty) as f64 * share) as u64;
    let mut first = None;
    while server.on_disk() > came_back(0.95) {
        if begun.elapsed() > GIVEN_BACK_WAIT {
            return Err(format!("{} MiB are taken after {GIVEN_BACK_WAIT:?}, {} were", server.on_disk() >> 20, full >> 20));
        }
        if server.on_disk() > came_back(0.02) {
            first = Some(Instant::now());
        }
        runtime::time::sleep(Duration::from_millis(200)).await;
    }
    let giving = first.unwrap_or(begun).elapsed().as_secs_f64().max(0.2);
    let figures = vec![
        ("DELETE/s", objects as f64 / measured.seconds),
        ("objects/s given back, once that began", objects as f64 * 0.93 / giving),
        ("s until 95 % were", begun.elapsed().as_secs_f64()),
    ];
    Ok(vec![Upkeep::new(format!("{objects} objects of 1 MiB are deleted"), figures)])
}

/// Put so many bytes; returns the number of objects.
async fn fill(server: &Server, bytes: u64) -> Result<u64, String> {
    let objects = (bytes / OBJECT_BYTES).max(1);
    put(server, "filled", OBJECT_BYTES, Duration::MAX, RequestPacing::AtOnce(8), objects).await?;
    Ok(objects)
}

async fn put(server: &Server, prefix: &str, size: u64, time: Duration, asking: RequestPacing, limit: u64) -> Result<Vec<Duration>, String> {
    let (client, name) = (server.client.clone(), prefix.to_owned());
    let put = move |index| {
        let (client, name) = (client.clone(), name.clone());
        async move {
            let source = Source::from(cells::content(&name, index, size));
            let request = Request::object("PUT", BUCKET, &key(&name, index)).source(source).payload(Payload::Unsigned);
            client.put_with(request).await.map(|_| ()).map_err(|error| format!("PUT: {error}"))
        }
    };
    match asking {
        RequestPacing::AtOnce(concurrency) => cells::measure(time, concurrency, limit, put).await,
        RequestPacing::AtRate(rate) => cells::measure_at(time, rate, put).await,
    }
    .map(|measured| measured.latencies)
}

/// PUT and GET beside each other for `time`, each at its rate; GETs are of what was filled.
async fn requests(server: &Server, prefix: &str, time: Duration) -> Result<[Vec<Duration>; 2], String> {
    let client = server.client.clone();
    let gets = cells::measure_at(time, GETS_PER_S, move |index| {
        let client = client.clone();
        async move {
            let range = (index * 7 % 16) * SMALL_BYTES;
            let request = Request::object("GET", BUCKET, &key("filled", index * 31 % 256))
                .header("range", format!("bytes={range}-{}", range + SMALL_BYTES - 1));
            let (_, bytes) = client.call_whole(&request).await.map_err(|error| format!("GET: {error}"))?;
            if bytes.len() as u64 == SMALL_BYTES { Ok(()) } else { Err(format!("GET: {} bytes", bytes.len())) }
        }
    });
    let gets = async { gets.await.map(|measured| measured.latencies) };
    let (puts, gets) = try_join(put(server, prefix, SMALL_BYTES, time, RequestPacing::AtRate(PUTS_PER_S), u64::MAX), gets).await?;
    Ok([puts, gets])
}

/// What requests took, PUT and GET.
#[derive(Default)]
struct Times([Vec<Duration>; 2]);

impl Times {
    /// In at most so many pieces, until `has_ended`.
    async fn measure(server: &Server, prefix: &str, pieces: u32, mut has_ended: impl FnMut() -> bool) -> Result<Times, String> {
        let mut times = Times::default();
        for piece in 0..pieces {
            for (all, more) in times.0.iter_mut().zip(requests(server, &format!("{prefix}-{piece}"), PIECE).await?) {
                all.extend(more);
            }
            if has_ended() {
                break;
            }
        }
        times.0.iter_mut().for_each(|times| times.sort_unstable());
        Ok(times)
    }

    fn told(&self, when: &str) -> Upkeep {
        let at = |times: &[Duration], share: f64| times[((times.len() - 1) as f64 * share) as usize].as_secs_f64() * 1000.0;
        let [puts, gets] = &self.0;
        let name = format!("PUT and GET of 64 KiB, {PUTS_PER_S} and {GETS_PER_S} a second, {when}");
        let figures = vec![
            ("ms PUT p50", at(puts, 0.5)),
            ("ms PUT p99", at(puts, 0.99)),
            ("ms GET p50", at(gets, 0.5)),
            ("ms GET p99", at(gets, 0.99)),
            ("s", (puts.len() as f64 / PUTS_PER_S).round()),
        ];
        Upkeep::new(name, figures)
    }
}

/// With a folder missing no volume takes shards: until the new drive in `folder` is used, writes are refused. Those that go on for a while are of new volumes.
async fn wait_for_writes(server: &Server, folder: &Path) -> Result<(), String> {
    let begun = Instant::now();
    let mut succeed_since = None;
    while succeed_since.is_none_or(|since: Instant| since.elapsed() < SETTLED) {
        let puts = (0..4).map(async |index| {
            let content = cells::content("again", index, SMALL_BYTES);
            server.client.put(BUCKET, &format!("again/{index}"), content).await
        });
        match try_join_all(puts).await {
            Ok(_) if folder.join("superblock-a").exists() => _ = succeed_since.get_or_insert_with(Instant::now),
            Err(error) if begun.elapsed() > Duration::from_secs(60) => return Err(format!("no writes with a new drive: {error}")),
            Ok(_) | Err(_) => succeed_since = None,
        }
        runtime::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// An operator's command on a folder; ended when dropped.
struct RunningCommand {
    child: Child,
    folder: PathBuf,
}

impl RunningCommand {
    fn set_scheme(binary: &Path, data: &Path, scheme: &str) -> Result<RunningCommand, String> {
        let mut command = Command::new(binary);
        command.args(["class", "set", "STANDARD", scheme, "--weaken", "--wait=3600", "--data"]).arg(data);
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().map_err(|error| format!("{command:?}: {error}"))?;
        Ok(RunningCommand { child, folder: data.to_owned() })
    }

    /// Empties `folder` first.
    fn replace_drive(binary: &Path, folder: &Path) -> Result<RunningCommand, String> {
        let fail = |error: std::io::Error| format!("{}: {error}", folder.display());
        std::fs::remove_dir_all(folder).map_err(fail)?;
        std::fs::create_dir(folder).map_err(fail)?;
        let child = Command::new(binary).args(["drive", "replace"]).arg(folder).stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        Ok(RunningCommand { child: child.map_err(fail)?, folder: folder.to_owned() })
    }

    fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    fn wait(&mut self) -> Result<(), String> {
        let status = self.child.wait().map_err(|error| format!("{}: {error}", self.folder.display()))?;
        status.success().ok_or_else(|| format!("the command on {} failed ({status})", self.folder.display()))
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn key(prefix: &str, index: u64) -> String {
    format!("{prefix}/{index:08}")
}
