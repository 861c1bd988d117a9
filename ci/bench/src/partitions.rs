//! One bucket with the same keys in more and more partitions: its PUTs, GETs and listings, and the pauses of the first splits.
//!
//! Every answer is checked. The node has 20 drives: the replicas of four partitions use them all, so every stage has as many logs.
//! And four splits can run at once. Each takes two seconds, mostly of waiting.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use control::level::LEVEL;
use jepsen_like::s3::{Client, List, ListKind, Payload, Request};
use jepsen_like::workload::Draws;

use crate::cells::{self, BUCKET, Plan};
use crate::servers::{self, Server};
use crate::tenants::{command, percentile_ms, printed};
use crate::upkeep::Upkeep;

pub(crate) const NAME: &str = "partitions";
const DRIVES: usize = 20;
const OBJECT_BYTES: u64 = 1 << 10;
const PAGE_KEYS: u64 = 1000;
const AT_ONCE: usize = 16;
/// Up to so many partitions, one splits at a time, beside PUTs. Those are the pauses that count.
const PAUSED_UP_TO: usize = 16;
/// Later splits that are requested at once. The root leader runs as many as the drives allow.
const REQUESTED_AT_ONCE: usize = 8;
/// The longest wait for the new node's level, and for its metrics.
const WAIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Operation {
    /// Of a key that exists, so that all stages have the same rows.
    Put,
    Get,
    /// The page after the key.
    List,
}

/// Where the commands find the node.
#[derive(Clone)]
struct NodeCommands {
    binary: PathBuf,
    folder: PathBuf,
}

pub(crate) async fn run(binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let (stages, keys) = if plan.quick { (vec![4, PAUSED_UP_TO], 2000) } else { (vec![4, 64, 256], 25_600) };
    let (node, metrics) = (NodeCommands { binary: binary.to_owned(), folder: folder.to_owned() }, servers::free_address()?);
    let server = node.start(metrics).await?;
    cells::create_bucket(&server).await?;
    eprintln!("writing {keys} objects");
    let client = server.client.clone();
    cells::measure(Duration::MAX, AT_ONCE, keys, move |index| send(client.clone(), Operation::Put, index, keys)).await?;

    let mut results = Vec::new();
    for count in stages {
        if count >= PAUSED_UP_TO && node.partitions()?.len() < PAUSED_UP_TO {
            results.push(measure_pauses(&node, &server.client, keys, metrics).await?);
        }
        node.split_into(count, REQUESTED_AT_ONCE)?;
        eprintln!("reading and listing all keys of {count} partitions");
        check_all(&server.client, keys).await?;
        for (operation, name) in [(Operation::Put, "PUT 1 KiB"), (Operation::Get, "GET 1 KiB"), (Operation::List, "LIST 1000")] {
            let before = server.cpu();
            let mut measured = measure(&server.client, operation, plan.cell, keys).await?;
            let requests = measured.latencies.len() as f64;
            let figures = vec![
                ("op/s", requests / measured.seconds),
                ("ms p50", percentile_ms(&mut measured.latencies, 50)),
                ("ms p99", percentile_ms(&mut measured.latencies, 99)),
                ("CPU ms/op", 1000.0 * server.cpu().saturating_sub(before).as_secs_f64() / requests),
            ];
            results.push(Upkeep::new(format!("{name} x{AT_ONCE}, {keys} keys in {count} partitions"), figures));
        }
    }
    Ok(results)
}

impl NodeCommands {
    /// Founds and starts the node, and waits until it can split.
    async fn start(&self, metrics: SocketAddr) -> Result<Server, String> {
        servers::make_empty(&self.folder)?;
        let (data, address, endpoint) = (self.folder.join("data"), servers::free_address()?, servers::free_address()?);
        let mut init = self.command(&format!("init --address {address} --listen {endpoint} --metrics {metrics} --admin off"));
        init.args((1..=DRIVES).map(|number| data.join(format!("drive-{number}"))));
        printed(init)?;
        let credentials = servers::credentials(Command::new("cat").arg(data.join("credentials.toml")))?;
        let mut node = Command::new(&self.binary);
        node.args(["node", "--config"]).arg(data.join("node.toml"));
        let mut server = servers::start(vec![node], &self.folder, data, endpoint, None).await?;
        server.client = servers::client_of(endpoint, credentials);
        eprintln!("waiting for a new node with {DRIVES} drives to reach level {LEVEL}");
        let begun = Instant::now();
        loop {
            let output = self.command("status").output().map_err(|error| format!("cannot start `keepstone status`: {error}"))?;
            let status = String::from_utf8_lossy(&output.stdout).into_owned();
            if status.contains(&format!("\nlevel {LEVEL}\n")) {
                return Ok(server);
            }
            if begun.elapsed() > WAIT {
                return Err(format!("the node is below level {LEVEL} after {WAIT:?}:\n{status}"));
            }
            runtime::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Splits all partitions, again and again, until there are `count`: four times a power of two. It blocks.
    fn split_into(&self, count: usize, at_once: usize) -> Result<(), String> {
        loop {
            let parents = self.partitions()?;
            let present = parents.len();
            if present >= count {
                return if present == count { Ok(()) } else { Err(format!("there are {present} partitions instead of {count}")) };
            }
            eprintln!("waiting for {present} partitions to split");
            let parents = Mutex::new(parents);
            let next = || parents.lock().expect("nothing panics under this lock").pop();
            let work = || -> Result<(), String> {
                while let Some(parent) = next() {
                    printed(self.command(&format!("partition split {parent} --wait 5m")))?;
                }
                Ok(())
            };
            std::thread::scope(|scope| {
                let workers: Vec<_> = (0..at_once).map(|_| scope.spawn(work)).collect();
                workers.into_iter().try_for_each(|worker| worker.join().expect("it returns its errors"))
            })?;
        }
    }

    fn partitions(&self) -> Result<Vec<u64>, String> {
        let json = printed(self.command("partition list --json"))?;
        let list: serde_json::Value = serde_json::from_slice(&json).map_err(|error| format!("the list of partitions: {error}"))?;
        let ids: Option<Vec<u64>> =
            list["partitions"].as_array().and_then(|rows| rows.iter().map(|row| row["partition"].as_u64()).collect());
        ids.filter(|ids| !ids.is_empty()).ok_or_else(|| format!("no list of partitions: {list}"))
    }

    fn command(&self, line: &str) -> Command {
        command(&self.binary, &self.folder, line)
    }
}

/// The pauses as the node has measured them, and the slowest PUT meanwhile.
async fn measure_pauses(node: &NodeCommands, client: &Client, keys: u64, metrics: SocketAddr) -> Result<Upkeep, String> {
    let node = node.clone();
    let splitting = std::thread::spawn(move || node.split_into(PAUSED_UP_TO, 1));
    let mut slowest = Duration::ZERO;
    while !splitting.is_finished() {
        slowest = measure(client, Operation::Put, Duration::from_secs(2), keys).await?.latencies.into_iter().fold(slowest, Duration::max);
    }
    splitting.join().expect("it returns its errors")?;

    let mut page = String::new();
    let fetched = TcpStream::connect(metrics).and_then(|mut stream| {
        stream.set_read_timeout(Some(WAIT))?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page)
    });
    fetched.map_err(|error| format!("the metrics: {error}"))?;
    let value = |name: &str| {
        let found = page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok());
        found.ok_or_else(|| format!("the metrics lack {name}"))
    };
    let splits = |outcome: &str| value(&format!("keepstone_splits_total{{outcome=\"{outcome}\"}}"));
    let done = splits("handed_over")?;
    let figures = vec![
        ("ms on average", 1000.0 * value("keepstone_split_pause_seconds_total")? / done),
        ("ms at most", 1000.0 * value("keepstone_split_pause_max_seconds")?),
        ("ms for the slowest PUT", 1000.0 * slowest.as_secs_f64()),
        ("attempts abandoned", splits("abandoned")?),
    ];
    Ok(Upkeep::new(format!("the pauses of {done} splits, beside {AT_ONCE} PUTs"), figures))
}

async fn check_all(client: &Client, keys: u64) -> Result<(), String> {
    let reader = client.clone();
    cells::measure(Duration::MAX, AT_ONCE, keys, move |index| send(reader.clone(), Operation::Get, index, keys)).await?;
    for first in (0..keys).step_by(PAGE_KEYS as usize) {
        check_page(client, first, keys).await?;
    }
    Ok(())
}

/// Of drawn keys. A whole page follows the key of each listing.
async fn measure(client: &Client, operation: Operation, time: Duration, keys: u64) -> Result<cells::Measurement, String> {
    let (client, below) = (client.clone(), if matches!(operation, Operation::List) { keys - PAGE_KEYS } else { keys });
    cells::measure(time, AT_ONCE, u64::MAX, move |index| send(client.clone(), operation, Draws::new(index, "which").below(below), keys))
        .await
}

async fn send(client: Client, operation: Operation, index: u64, keys: u64) -> Result<(), String> {
    let (key, content) = (key(index), cells::content(NAME, index, OBJECT_BYTES));
    match operation {
        Operation::Put => {
            let request = Request::object("PUT", BUCKET, &key).source(content).payload(Payload::Unsigned);
            client.put_with(request).await.map(drop).map_err(|error| format!("PUT {key}: {error}"))
        }
        Operation::Get => {
            let reply = client.get_stream(BUCKET, &key).await.map_err(|error| format!("GET {key}: {error}"))?;
            reply.verify(content).await.map_err(|error| format!("GET {key}: {error}"))
        }
        Operation::List => check_page(&client, index + 1, keys).await,
    }
}

/// Lists the page that begins with the key `first`, which must have exactly the next keys.
async fn check_page(client: &Client, first: u64, keys: u64) -> Result<(), String> {
    let list = List { after: first.checked_sub(1).map(key).unwrap_or_default(), ..List::default() };
    let page = client.list(BUCKET, ListKind::V2, &list).await.map_err(|error| format!("LIST: {error}"))?;
    let is_right = page.objects.iter().map(|row| row.key.parse::<u64>().ok()).eq((first..keys.min(first + PAGE_KEYS)).map(Some));
    is_right.ok_or_else(|| format!("LIST from {}: its {} keys are not the next ones", key(first), page.objects.len()))
}

fn key(index: u64) -> String {
    format!("{index:012}")
}
