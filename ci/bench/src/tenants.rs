//! A quiet account beside a flooding one, and `keepstone usage` of many buckets.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use jepsen_like::s3::{Client, Payload, Request};

use crate::cells::{self, Plan};
use crate::servers;
use crate::upkeep::Upkeep;

/// Of the cells.
pub(crate) const NAMES: [&str; 2] = ["fairness", "usage"];
const FLOOD_CONNECTIONS: usize = 64;
/// Between two requests of the quiet account.
const QUIET_PAUSE: Duration = Duration::from_millis(10);

pub(crate) async fn run(name: &str, binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    match name {
        "fairness" => Ok(vec![fairness(binary, folder, plan, 4 << 10).await?, fairness(binary, folder, plan, 4 << 20).await?]),
        _ => Ok(vec![usage(binary, folder, plan).await?]),
    }
}

/// Both accounts put objects of `size`. Any error of the quiet one fails the cell.
async fn fairness(binary: &Path, folder: &Path, plan: &Plan, size: u64) -> Result<Upkeep, String> {
    let (mut alone, mut beside, mut flood_alone, mut flood_beside) = (Vec::new(), Vec::new(), 0.0, 0.0);
    for _ in 0..plan.rounds {
        let server = servers::keepstone(binary, folder).await?;
        printed(command(binary, folder, "account create quiet"))?;
        let keys = servers::credentials(&mut command(binary, folder, "access-key create --account quiet --root"))?;
        let endpoint = server.client.endpoint();
        cells::create_bucket(&server).await?;
        flood_alone += flood(server.client.clone(), plan.cell, plan.bytes_max, size).await?;
        servers::client_of(endpoint, keys.clone()).create_bucket("quiet").await.map_err(|error| error.to_string())?;
        // An executor of its own, or the quiet account's requests would queue behind the flood's before they reach the server.
        let quietly = |is_over: Box<dyn Fn() -> bool + Send>| {
            let (keys, (sender, receiver)) = (keys.clone(), runtime::sync::oneshot::channel());
            std::thread::spawn(move || {
                sender.send(runtime::process::block_on(put_quietly(servers::client_of(endpoint, keys), size, is_over)))
            });
            async move { receiver.await.expect("the thread ends with a result") }
        };
        let end = Instant::now() + plan.cell;
        alone.extend(quietly(Box::new(move || Instant::now() >= end)).await?);
        let (client, is_flooding) = (server.client.clone(), Arc::new(AtomicBool::new(true)));
        let flooding = async {
            let rate = flood(client, plan.cell, plan.bytes_max, size).await;
            is_flooding.store(false, Ordering::Relaxed);
            rate
        };
        let watched = is_flooding.clone();
        let (rate, latencies) = futures::future::join(flooding, quietly(Box::new(move || !watched.load(Ordering::Relaxed)))).await;
        beside.extend(latencies?);
        flood_beside += rate?;
    }
    let (p99_alone, p99_beside) = (percentile_ms(&mut alone, 99), percentile_ms(&mut beside, 99));
    let figures = vec![
        ("ms p50 alone", percentile_ms(&mut alone, 50)),
        ("ms p50 beside", percentile_ms(&mut beside, 50)),
        ("ms p99 alone", p99_alone),
        ("ms p99 beside", p99_beside),
        ("times its p99", p99_beside / p99_alone),
        ("of its own rate left to the flood", flood_beside / flood_alone),
    ];
    Ok(Upkeep::new(format!("PUT of {} KiB beside {FLOOD_CONNECTIONS} of another account", size >> 10), figures))
}

/// Requests a second. One that gets 503 is repeated, as by an SDK.
async fn flood(client: Client, time: Duration, bytes_max: u64, size: u64) -> Result<f64, String> {
    let measured = cells::measure(time, FLOOD_CONNECTIONS, bytes_max / size, move |index| {
        let (client, begun) = (client.clone(), Instant::now());
        async move {
            loop {
                match client.put_with(put(cells::BUCKET, index, size)).await {
                    Err(error) if error.status() == Some(503) && begun.elapsed() < Duration::from_secs(120) => {}
                    answer => return answer.map(drop).map_err(|error| format!("the flooding account: {error}")),
                }
            }
        }
    });
    measured.await.map(|measured| measured.latencies.len() as f64 / measured.seconds)
}

async fn put_quietly(client: Client, size: u64, is_over: impl Fn() -> bool) -> Result<Vec<Duration>, String> {
    let mut latencies = Vec::new();
    while latencies.is_empty() || !is_over() {
        runtime::time::sleep(QUIET_PAUSE).await;
        let begun = Instant::now();
        client.put_with(put("quiet", latencies.len() as u64, size)).await.map_err(|error| format!("the quiet account: {error}"))?;
        latencies.push(begun.elapsed());
    }
    Ok(latencies)
}

/// The whole command, from the start of its process.
async fn usage(binary: &Path, folder: &Path, plan: &Plan) -> Result<Upkeep, String> {
    let server = servers::keepstone(binary, folder).await?;
    let (client, buckets) = (server.client.clone(), if plan.quick { 1100 } else { 10_000 });
    let filled = cells::measure(Duration::MAX, 16, buckets, move |index| {
        let (client, bucket) = (client.clone(), format!("bucket-{index}"));
        async move {
            client.create_bucket(&bucket).await.map_err(|error| error.to_string())?;
            client.put_with(put(&bucket, index, 100)).await.map(drop).map_err(|error| error.to_string())
        }
    });
    filled.await?;
    let mut times = Vec::new();
    for _ in 0..plan.rounds {
        let begun = Instant::now();
        let json = printed(command(binary, folder, "usage --json"))?;
        times.push(begun.elapsed());
        let report: serde_json::Value = serde_json::from_slice(&json).map_err(|error| error.to_string())?;
        if report["accounts"][0]["usage"]["bytes"] != 100 * buckets {
            return Err(format!("a wrong usage: {}", report["accounts"]));
        }
    }
    Ok(Upkeep::new(format!("usage of {buckets} buckets"), vec![("ms", percentile_ms(&mut times, 50))]))
}

/// Of a new key.
pub(crate) fn put(bucket: &str, index: u64, size: u64) -> Request {
    // A replacement would add garbage collection to the load.
    let key = format!("{}-{index}", runtime::time::wall_ms());
    Request::object("PUT", bucket, &key).source(cells::content(&key, index, size)).payload(Payload::Unsigned)
}

/// A command for the `keepstone up` in `folder`.
pub(crate) fn command(binary: &Path, folder: &Path, line: &str) -> Command {
    let mut command = Command::new(binary);
    command.args(line.split(' ')).arg("--data").arg(folder.join("data"));
    command
}

/// The output of a command that must succeed.
pub(crate) fn printed(mut command: Command) -> Result<Vec<u8>, String> {
    let output = command.output().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    if output.status.success() { Ok(output.stdout) } else { Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr))) }
}

pub(crate) fn percentile_ms(times: &mut [Duration], percent: usize) -> f64 {
    times.sort();
    times[times.len() * percent / 100].as_secs_f64() * 1000.0
}
