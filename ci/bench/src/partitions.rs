//! One bucket with the same keys in more and more partitions: its PUTs, GETs and listings, and the pauses of the splits in between.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use jepsen_like::s3::{Client, List, ListKind, Payload, Request};
use jepsen_like::workload::Draws;

use crate::cells::{self, BUCKET, Plan};
use crate::servers;
use crate::tenants::{command, percentile_ms, printed};
use crate::upkeep::Upkeep;

pub const NAME: &str = "partitions";
const OBJECT_BYTES: u64 = 1 << 10;
const AT_ONCE: usize = 16;
/// With fewer keys in each, a partition may be impossible to split.
const PARTITION_KEYS_MIN: u64 = 40;

#[derive(Clone, Copy)]
enum Operation {
    /// Of a key that exists, so that all stages have the same rows.
    Put,
    Get,
    /// One page, from some key on.
    List,
}

pub async fn run(binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let stages: &[usize] = if plan.quick { &[4, 8] } else { &[4, 64, 256] };
    let keys = plan.list_keys.max(PARTITION_KEYS_MIN * stages[stages.len() - 1] as u64);
    let metrics = servers::free_address()?;
    servers::make_empty(folder)?;
    let server = servers::keepstone_again(binary, folder, &["--metrics", &metrics.to_string()]).await?;
    cells::create_bucket(&server).await?;
    let client = server.client.clone();
    cells::measure(Duration::MAX, AT_ONCE, keys, move |index| send(client.clone(), Operation::Put, index)).await?;

    let (mut results, mut queue) = (Vec::new(), VecDeque::from_iter(1..=4));
    for &count in stages {
        let (binary, folder) = (binary.to_owned(), folder.to_owned());
        let splitting = std::thread::spawn(move || split_into(count, queue, &binary, &folder));
        while !splitting.is_finished() {
            measure(&server.client, Operation::Put, Duration::from_secs(1), keys).await?;
        }
        queue = splitting.join().expect("it returns its errors")?;
        for (operation, name) in [(Operation::Put, "PUT 1 KiB"), (Operation::Get, "GET 1 KiB"), (Operation::List, "LIST 1000")] {
            let mut measured = measure(&server.client, operation, plan.cell, keys).await?;
            let figures = vec![
                ("op/s", measured.latencies.len() as f64 / measured.seconds),
                ("ms p50", percentile_ms(&mut measured.latencies, 50)),
                ("ms p99", percentile_ms(&mut measured.latencies, 99)),
            ];
            results.push(Upkeep::new(format!("{name} x{AT_ONCE}, {keys} keys in {count} partitions"), figures));
        }
    }
    results.push(pauses(metrics)?);
    Ok(results)
}

/// Splits the partition at the head of `queue`, until there are `count`.
fn split_into(count: usize, mut queue: VecDeque<u64>, binary: &Path, folder: &Path) -> Result<VecDeque<u64>, String> {
    while queue.len() < count {
        let parent = queue.pop_front().expect("a store has partitions");
        let json = printed(command(binary, folder, &format!("partition split {parent} --json")))?;
        let answer: serde_json::Value = serde_json::from_slice(&json).map_err(|error| error.to_string())?;
        queue.extend([parent, answer["child"].as_u64().ok_or("the split names no child")?]);
    }
    Ok(queue)
}

async fn measure(client: &Client, operation: Operation, time: Duration, keys: u64) -> Result<cells::Measurement, String> {
    let client = client.clone();
    cells::measure(time, AT_ONCE, u64::MAX, move |index| send(client.clone(), operation, Draws::new(index, "which").below(keys))).await
}

async fn send(client: Client, operation: Operation, index: u64) -> Result<(), String> {
    let key = format!("{index:012}");
    let outcome = match operation {
        Operation::Put => {
            let request = Request::object("PUT", BUCKET, &key).source(cells::content(&key, index, OBJECT_BYTES));
            client.put_with(request.payload(Payload::Unsigned)).await.map(drop)
        }
        Operation::Get => client.get(BUCKET, &key).await.map(drop),
        Operation::List => client.list(BUCKET, ListKind::V2, &List { after: key, ..List::default() }).await.map(drop),
    };
    outcome.map_err(|error| error.to_string())
}

/// As the node has measured them.
fn pauses(metrics: SocketAddr) -> Result<Upkeep, String> {
    let mut page = String::new();
    let fetched = TcpStream::connect(metrics).and_then(|mut stream| {
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page)
    });
    fetched.map_err(|error| format!("the metrics: {error}"))?;
    let value = |name: &str| {
        let found = page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok());
        found.ok_or_else(|| format!("the metrics lack {name}"))
    };
    let splits = |outcome: &str| value(&format!("keepstone_splits_total{{outcome=\"{outcome}\"}}"));
    let (done, abandoned) = (splits("handed_over")?, splits("abandoned")?);
    let figures = vec![
        ("ms on average", 1000.0 * value("keepstone_split_pause_seconds_total")? / (done + abandoned)),
        ("ms at most", 1000.0 * value("keepstone_split_pause_max_seconds")?),
        ("abandoned", abandoned),
    ];
    Ok(Upkeep::new(format!("the pauses of {done} splits, beside {AT_ONCE} PUTs"), figures))
}
