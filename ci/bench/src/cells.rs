//! [`Cell`]: one kind of request at one size and concurrency, measured.

mod parts;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use jepsen_like::s3::{Client, Content, List, ListKind, Payload, Request, Source};
use jepsen_like::workload::Draws;

use crate::limits::ProcessorTicks;
use crate::servers::{CONNECTIONS, Server, Usage};

pub(crate) const BUCKET: &str = "bench";
const PAGE_KEYS: u32 = 1000;
/// Folders among which the listed keys are spread.
const FOLDERS: u64 = 10;
/// Share of the most requests a second at which the time of one is measured under load.
const LOAD: f64 = 0.8;
/// Before the first cell, a store must answer each PUT within [`PROMPT`] for so long.
const WARM_UP: Duration = Duration::from_secs(1);
const PROMPT: Duration = Duration::from_millis(500);
const WARM_UP_PUTS_MAX: usize = 200;

/// How long, and how much.
pub(crate) struct Plan {
    /// Longest time of a cell.
    pub cell: Duration,
    pub list_keys: u64,
    /// Most bytes that one cell writes.
    pub bytes_max: u64,
    /// How often each cell is measured; at least once.
    pub rounds: usize,
    pub quick: bool,
    /// The series to measure; all if there are none.
    pub series: Vec<Series>,
}

/// Cells that are measured on one start of a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Series {
    /// PUT and GET of `size` bytes, with each of these numbers of requests at once.
    Objects {
        size: u64,
        concurrencies: &'static [usize],
    },
    /// One object at a time, as a multipart upload and in ranges.
    Parts,
    Listings,
}

impl Series {
    pub(crate) const LARGE: Series = Series::Objects { size: 64 << 20, concurrencies: &[1, 4] };

    /// With the names that `--series` takes.
    pub(crate) const ALL: [(&str, Series); 6] = [
        ("4k", Series::Objects { size: 4 << 10, concurrencies: &[1, 16, CONNECTIONS] }),
        ("64k", Series::Objects { size: 64 << 10, concurrencies: &[1, 16] }),
        ("1m", Series::Objects { size: 1 << 20, concurrencies: &[1, 16] }),
        ("64m", Series::LARGE),
        ("parts", Series::Parts),
        ("list", Series::Listings),
    ];
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verb {
    Put,
    Get,
    /// Each large object once, just after it was written. A store that writes past the page cache then reads from its drives.
    FirstGet,
    /// At a steady rate, whether earlier ones were answered or not: 80 % of what the cell before reached.
    GetUnderLoad,
    /// A whole multipart upload.
    PutParts,
    /// All ranges of an object.
    GetRanges,
    /// Pages of 1000.
    List,
    /// One page that shows the folders of all keys.
    ListFolders,
}

/// What was measured.
#[derive(Clone, Debug)]
pub(crate) struct Cell {
    pub verb: Verb,
    /// Of an object; of a listing, its number of keys.
    pub size: u64,
    pub concurrency: usize,
    pub operations: u64,
    pub seconds: f64,
    pub p50: Duration,
    pub p99: Duration,
    /// Of the server, for each operation: user and system time of all its processes.
    pub cpu: Duration,
    /// The same in each round, once the rounds are combined.
    pub cpu_by_round: Vec<Duration>,
    /// Share of the time in which the machine's processors worked, for client, server or kernel. Near 1 they are the limit.
    pub busy: f64,
    /// Bytes on drives for each byte stored, and bytes sent to drives for each byte stored (PUT only).
    pub on_disk: Option<f64>,
    pub written: Option<f64>,
    /// fdatasyncs for each operation, if the server counts them.
    pub syncs: Option<f64>,
}

impl Cell {
    pub(crate) fn operations_per_s(&self) -> f64 {
        self.operations as f64 / self.seconds
    }

    pub(crate) fn mib_per_s(&self) -> f64 {
        match self.verb {
            Verb::List | Verb::ListFolders => 0.0,
            _ => self.operations_per_s() * self.size as f64 / (1 << 20) as f64,
        }
    }

    /// `None` for a listing.
    pub(crate) fn cpu_ms_per_gib(&self) -> Option<f64> {
        (self.mib_per_s() > 0.0).then(|| self.cpu.as_secs_f64() * 1000.0 * f64::from(1 << 30) / self.size as f64)
    }

    pub(crate) fn name(&self) -> String {
        match self.verb {
            Verb::Put => format!("PUT {} x{}", size_name(self.size), self.concurrency),
            Verb::Get => format!("GET {} x{}", size_name(self.size), self.concurrency),
            Verb::FirstGet => format!("first GET {} x{}", size_name(self.size), self.concurrency),
            Verb::GetUnderLoad => format!("GET {} at {:.0} % load", size_name(self.size), LOAD * 100.0),
            Verb::PutParts => format!("PUT {} in {} parts", size_name(self.size), self.concurrency),
            Verb::GetRanges => format!("GET {} in {} ranges", size_name(self.size), self.concurrency),
            Verb::List => format!("LIST 1000 of {}", self.size),
            Verb::ListFolders => format!("LIST {FOLDERS} folders of {}", self.size),
        }
    }
}

fn size_name(bytes: u64) -> String {
    if bytes >= 1 << 20 { format!("{} MiB", bytes >> 20) } else { format!("{} KiB", bytes >> 10) }
}

/// Create the bucket that all cells use.
pub(crate) async fn create_bucket(server: &Server) -> Result<(), String> {
    server.client.create_bucket(BUCKET).await.map(drop).map_err(|error| format!("creating a bucket: {error}"))
}

/// Measure the cells of `series` on a `server` that has just started and has the bucket. Each `round` writes objects of its own.
pub(crate) async fn run(server: &Server, plan: &Plan, series: Series, round: usize) -> Result<Vec<Cell>, String> {
    // Stores make their first volumes with the first object.
    server.client.put(BUCKET, "first", content("first", 0, 1 << 20)).await.map_err(|error| format!("PUT: {error}"))?;
    warm_up(server).await?;
    let cells = match series {
        Series::Objects { size, concurrencies } => object_cells(server, plan, size, concurrencies, round).await?,
        Series::Parts => parts::run(server, plan, round).await?.into(),
        Series::Listings => list_cells(server, plan).await?.into(),
    };
    cells.iter().for_each(note);
    Ok(cells)
}

/// Write until a store has answered promptly for a while. SeaweedFS stops answering for many seconds soon after its start.
async fn warm_up(server: &Server) -> Result<(), String> {
    let mut prompt_since = Instant::now();
    for _ in 0..WARM_UP_PUTS_MAX {
        let asked = Instant::now();
        server.client.put(BUCKET, "warm", content("warm", 0, 64 << 10)).await.map_err(|error| format!("PUT: {error}"))?;
        if asked.elapsed() > PROMPT {
            prompt_since = Instant::now();
        } else if prompt_since.elapsed() > WARM_UP {
            return Ok(());
        }
        runtime::time::sleep(WARM_UP / 20).await;
    }
    Err(format!("the store does not answer within {PROMPT:?} for {WARM_UP:?} on end: is the machine busy?"))
}

async fn object_cells(server: &Server, plan: &Plan, size: u64, concurrencies: &[usize], round: usize) -> Result<Vec<Cell>, String> {
    let mut cells = Vec::new();
    let mut last_write = SystemTime::now();
    for &concurrency in concurrencies {
        let prefix = format!("{size}-{concurrency}-{round}");
        let syncs_before = server.syncs_as_of(last_write).await;
        let (mut put, keys) = put_cell(server, plan, &prefix, size, concurrency).await?;
        last_write = SystemTime::now();
        // The smallest objects lie in their records, so the cache of blobs makes no difference to them.
        let first = if size > 4 << 10 { Some(first_get_cell(server, &prefix, size, keys, concurrency).await?) } else { None };
        let get = get_cell(server, plan, &prefix, size, keys, RequestPacing::AtOnce(concurrency)).await?;
        // GETs make no syncs, and the count is fresh after them without a wait.
        put.syncs = syncs_before.zip(server.syncs_as_of(last_write).await).map(|(before, after)| (after - before) as f64 / keys as f64);
        let rate = get.operations_per_s() * LOAD;
        cells.extend([Some(put), first, Some(get)].into_iter().flatten());
        if size == 4 << 10 && concurrency == 16 {
            cells.push(get_cell(server, plan, &prefix, size, keys, RequestPacing::AtRate(rate)).await?);
        }
    }
    Ok(cells)
}

fn note(cell: &Cell) {
    eprintln!(
        "  {:<22} {:>9.1} op/s {:>8.1} MiB/s  p50 {:>9.2?}  p99 {:>9.2?}  cpu/op {:>9.2?}  busy {:>3.0} %",
        cell.name(),
        cell.operations_per_s(),
        cell.mib_per_s(),
        cell.p50,
        cell.p99,
        cell.cpu,
        cell.busy * 100.0
    );
}

fn key(prefix: &str, index: u64) -> String {
    format!("{prefix}/{index:08}")
}

/// A body is named by its key, so that a reader can check it.
pub(crate) fn content(prefix: &str, index: u64, size: u64) -> Content {
    Content::new(Draws::new(index, prefix).number(), size)
}

async fn put_cell(server: &Server, plan: &Plan, prefix: &str, size: u64, concurrency: usize) -> Result<(Cell, u64), String> {
    let limit = (plan.bytes_max / size).max(concurrency as u64);
    let before = server.usage();
    let (client, name) = (server.client.clone(), prefix.to_owned());
    let measured = measure(plan.cell, concurrency, limit, move |index| {
        let (client, name) = (client.clone(), name.clone());
        async move {
            // Unsigned payload: the signature's SHA-256 would measure the hash, of both sides on shared processors.
            let source = Source::from(content(&name, index, size));
            let request = Request::object("PUT", BUCKET, &key(&name, index)).source(source).payload(Payload::Unsigned);
            client.put_with(request).await.map(|_| ()).map_err(|error| format!("PUT: {error}"))
        }
    })
    .await?;
    let after = server.usage();
    let keys = measured.latencies.len() as u64;
    Ok((cell(Verb::Put, size, concurrency, measured, &before, &after), keys))
}

async fn first_get_cell(server: &Server, prefix: &str, size: u64, keys: u64, concurrency: usize) -> Result<Cell, String> {
    let (before, client, name) = (server.usage(), server.client.clone(), prefix.to_owned());
    let measured = measure(Duration::MAX, concurrency, keys, move |index| {
        let (client, request) = (client.clone(), Request::object("GET", BUCKET, &key(&name, index)));
        async move { download(&client, request, size).await }
    });
    Ok(cell(Verb::FirstGet, size, concurrency, measured.await?, &before, &server.usage()))
}

/// How requests follow each other.
#[derive(Clone, Copy)]
pub(crate) enum RequestPacing {
    /// So many at once, each when one was answered.
    AtOnce(usize),
    /// So many a second.
    AtRate(f64),
}

async fn get_cell(server: &Server, plan: &Plan, prefix: &str, size: u64, keys: u64, asking: RequestPacing) -> Result<Cell, String> {
    let before = server.usage();
    let (client, name) = (server.client.clone(), prefix.to_owned());
    let get = move |index| {
        let (client, name) = (client.clone(), name.clone());
        async move {
            let which = Draws::new(index, "which").below(keys);
            download(&client, Request::object("GET", BUCKET, &key(&name, which)), size).await
        }
    };
    let (verb, concurrency, measured) = match asking {
        RequestPacing::AtOnce(concurrency) => (Verb::Get, concurrency, measure(plan.cell, concurrency, u64::MAX, get).await?),
        RequestPacing::AtRate(rate) => (Verb::GetUnderLoad, CONNECTIONS, measure_at(plan.cell, rate, get).await?),
    };
    let after = server.usage();
    verify_some(server, prefix, size, keys).await?;
    Ok(cell(verb, size, concurrency, measured, &before, &after))
}

/// Read a body of `size` bytes, and only count them.
async fn download(client: &Client, request: Request, size: u64) -> Result<(), String> {
    let mut reply = client.call(&request).await.map_err(|error| format!("GET: {error}"))?;
    let mut bytes = 0;
    while let Some(piece) = reply.next().await.map_err(|error| format!("GET: {error}"))? {
        bytes += piece.len() as u64;
    }
    if bytes == size { Ok(()) } else { Err(format!("GET: {bytes} bytes of {size}")) }
}

/// Outside the measured time: what is fast and wrong does not count.
async fn verify_some(server: &Server, prefix: &str, size: u64, keys: u64) -> Result<(), String> {
    for index in [0, keys / 2, keys - 1] {
        // As an application asks, so that repeated reads may come from a cache.
        let reply =
            server.client.call(&Request::object("GET", BUCKET, &key(prefix, index))).await.map_err(|error| format!("GET: {error}"))?;
        reply.verify(content(prefix, index, size)).await.map_err(|error| format!("GET {}: {error}", key(prefix, index)))?;
    }
    Ok(())
}

async fn list_cells(server: &Server, plan: &Plan) -> Result<[Cell; 2], String> {
    let client = server.client.clone();
    measure(Duration::MAX, 16, plan.list_keys, move |index| {
        let client = client.clone();
        let key = key(&format!("list/{}", index % FOLDERS), index);
        async move { client.put(BUCKET, &key, Source::Empty).await.map(|_| ()).map_err(|error| format!("PUT: {error}")) }
    })
    .await?;
    Ok([pages_cell(server, plan).await?, folders_cell(server, plan).await?])
}

async fn folders_cell(server: &Server, plan: &Plan) -> Result<Cell, String> {
    let before = server.usage();
    let client = server.client.clone();
    let folders = FOLDERS.min(plan.list_keys) as usize;
    let measured = measure(plan.cell, 1, u64::MAX, move |_| {
        let client = client.clone();
        async move {
            let list = List { prefix: "list/".to_owned(), delimiter: "/".to_owned(), ..List::default() };
            let page = client.list(BUCKET, ListKind::V2, &list).await.map_err(|error| format!("LIST: {error}"))?;
            let found = page.prefixes.len();
            if found == folders && !page.truncated { Ok(()) } else { Err(format!("LIST: {found} folders of {folders}")) }
        }
    })
    .await?;
    let after = server.usage();
    Ok(cell(Verb::ListFolders, plan.list_keys, 1, measured, &before, &after))
}

async fn pages_cell(server: &Server, plan: &Plan) -> Result<Cell, String> {
    let before = server.usage();
    let watch @ Stopwatch { begun, .. } = Stopwatch::start();
    let mut latencies = Vec::new();
    let mut listed = 0;
    let mut list = List { prefix: "list/".to_owned(), keys_max: Some(PAGE_KEYS), ..List::default() };
    loop {
        let asked = Instant::now();
        let page = server.client.list(BUCKET, ListKind::V2, &list).await.map_err(|error| format!("LIST: {error}"))?;
        latencies.push(asked.elapsed());
        listed += page.objects.len() as u64;
        match (page.truncated, page.next) {
            (true, Some(next)) => list.token = Some(next),
            _ if listed < plan.list_keys => return Err(format!("LIST: {listed} keys of {}", plan.list_keys)),
            // Round again, so that a small listing is measured as long as any other cell.
            _ if begun.elapsed() < plan.cell => {
                listed = 0;
                list.token = None;
            }
            _ => break,
        }
    }
    let measured = watch.stop(latencies);
    let after = server.usage();
    Ok(cell(Verb::List, plan.list_keys, 1, measured, &before, &after))
}

pub(crate) struct Measurement {
    pub seconds: f64,
    pub latencies: Vec<Duration>,
    /// As [`Cell::busy`].
    busy: f64,
}

/// The beginning of a measurement.
#[derive(Clone, Copy)]
struct Stopwatch {
    begun: Instant,
    ticks: ProcessorTicks,
}

impl Stopwatch {
    fn start() -> Stopwatch {
        Stopwatch { ticks: ProcessorTicks::now(), begun: Instant::now() }
    }

    fn stop(self, latencies: Vec<Duration>) -> Measurement {
        Measurement { seconds: self.begun.elapsed().as_secs_f64(), latencies, busy: self.ticks.busy_since() }
    }
}

/// Call `operation` with 0, 1, 2, ... from `concurrency` tasks until `time` or `limit` is reached; each task does at
/// least one.
pub(crate) async fn measure<F, O>(time: Duration, concurrency: usize, limit: u64, operation: F) -> Result<Measurement, String>
where
    F: Fn(u64) -> O + Clone + Send + 'static,
    O: Future<Output = Result<(), String>> + Send + 'static,
{
    let next = Arc::new(AtomicU64::new(0));
    let watch @ Stopwatch { begun, .. } = Stopwatch::start();
    let mut workers = Vec::new();
    for _ in 0..concurrency {
        let (next, operation) = (next.clone(), operation.clone());
        workers.push(runtime::task::spawn(async move {
            let mut latencies = Vec::new();
            while latencies.is_empty() || begun.elapsed() < time {
                let index = next.fetch_add(1, Ordering::Relaxed);
                if index >= limit {
                    break;
                }
                let asked = Instant::now();
                operation(index).await?;
                latencies.push(asked.elapsed());
            }
            Ok::<Vec<Duration>, String>(latencies)
        }));
    }
    let mut latencies = Vec::new();
    for worker in workers {
        latencies.extend(worker.await?);
    }
    Ok(watch.stop(latencies))
}

/// Call `operation` `rate` times a second for `time`. The time of one counts from when its turn was, so one that had to wait
/// because the server was behind is as slow as a client found it.
pub(crate) async fn measure_at<F, O>(time: Duration, rate: f64, operation: F) -> Result<Measurement, String>
where
    F: Fn(u64) -> O + Clone + Send + 'static,
    O: Future<Output = Result<(), String>> + Send + 'static,
{
    let next = Arc::new(AtomicU64::new(0));
    let watch @ Stopwatch { begun, .. } = Stopwatch::start();
    let total = (time.as_secs_f64() * rate).ceil().max(1.0) as u64;
    let mut workers = Vec::new();
    for _ in 0..CONNECTIONS {
        let (next, operation) = (next.clone(), operation.clone());
        workers.push(runtime::task::spawn(async move {
            let mut latencies = Vec::new();
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                if index >= total {
                    return Ok::<Vec<Duration>, String>(latencies);
                }
                let turn = begun + Duration::from_secs_f64(index as f64 / rate);
                runtime::time::sleep(turn.saturating_duration_since(Instant::now())).await;
                operation(index).await?;
                latencies.push(turn.elapsed());
            }
        }));
    }
    let mut latencies = Vec::new();
    for worker in workers {
        latencies.extend(worker.await?);
    }
    Ok(watch.stop(latencies))
}

fn cell(verb: Verb, size: u64, concurrency: usize, mut measured: Measurement, before: &Usage, after: &Usage) -> Cell {
    measured.latencies.sort_unstable();
    let operations = measured.latencies.len() as u64;
    let at = |share: f64| measured.latencies[((operations - 1) as f64 * share) as usize];
    let stored = (operations * size) as f64;
    let per_byte = |bytes: u64| matches!(verb, Verb::Put | Verb::PutParts).then(|| bytes as f64 / stored);
    Cell {
        verb,
        size,
        concurrency,
        operations,
        seconds: measured.seconds,
        p50: at(0.50),
        p99: at(0.99),
        cpu: (after.cpu.saturating_sub(before.cpu)).div_f64(operations as f64),
        cpu_by_round: Vec::new(),
        busy: measured.busy,
        on_disk: per_byte(after.on_disk.saturating_sub(before.on_disk)),
        written: match (before.written, after.written) {
            (Some(before), Some(after)) => per_byte(after - before),
            _ => None,
        },
        syncs: None,
    }
}
