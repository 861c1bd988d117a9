//! Replication and imports: the cost of a rule, the lag, the memory of a backlog, and an import beside `rclone copy`.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use jepsen_like::s3::{Client, Payload, Request};

use crate::cells::{self, BUCKET, Plan};
use crate::minio::Minio;
use crate::servers::{self, ACCESS_KEY, SECRET_KEY, Server};
use crate::tenants::{command, percentile_ms, printed, put};
use crate::upkeep::Upkeep;

/// Of the cells.
pub(crate) const NAMES: [&str; 4] = ["paused", "lag", "backlog", IMPORT];
pub(crate) const IMPORT: &str = "import";
const CONNECTIONS: usize = 64;
/// PUTs a second.
const LIGHT_LOAD: f64 = 20.0;
const RULE: &str = "<ReplicationConfiguration><Role>arn:aws:iam::000000000000:role/bench</Role><Rule><Status>Enabled</Status>\
    <Prefix></Prefix><Destination><Bucket>arn:aws:s3:::far</Bucket></Destination></Rule></ReplicationConfiguration>";

/// What the flags say. Without them each cell is short.
#[derive(Default)]
pub(crate) struct CopySizes {
    pub pending: Option<u64>,
    pub import_keys: Option<u64>,
}

/// How the bucket of a measured store replicates.
#[derive(Clone, Copy, PartialEq)]
enum LinkSetup {
    NoRule,
    Paused,
    Running,
}

pub(crate) async fn run(
    name: &str,
    binary: &Path,
    minio: Option<&Minio>,
    folder: &Path,
    plan: &Plan,
    sizes: &CopySizes,
) -> Result<Vec<Upkeep>, String> {
    let shorter = if plan.quick { 10 } else { 1 };
    match (name, minio) {
        ("paused", _) => Ok(vec![paused(binary, folder, plan, 1).await?, paused(binary, folder, plan, CONNECTIONS).await?]),
        ("lag", _) => Ok(vec![lag(binary, folder, plan).await?]),
        ("backlog", _) => backlog(binary, folder, sizes.pending.unwrap_or(50_000 / shorter)).await,
        (_, Some(minio)) => {
            let small = import(binary, minio, folder, plan, sizes.import_keys.unwrap_or(5000 / shorter), 4 << 10).await?;
            Ok(vec![small, import(binary, minio, folder, plan, ((plan.bytes_max / 8) >> 24).max(1), 1 << 24).await?])
        }
        (_, None) => Ok(Vec::new()),
    }
}

async fn paused(binary: &Path, folder: &Path, plan: &Plan, connections: usize) -> Result<Upkeep, String> {
    let mut each = [Vec::new(), Vec::new()];
    for side in (0..plan.rounds).flat_map(|round| [round % 2, 1 - round % 2]) {
        let [near, _far] = pair(binary, folder, [LinkSetup::NoRule, LinkSetup::Paused][side]).await?;
        let measured = fill(&near.client, plan.cell, connections, u64::MAX, 4 << 10).await?;
        each[side].push(Duration::from_secs_f64(measured.seconds / measured.latencies.len() as f64));
    }
    let [without, with] = each.map(|mut times| 1000.0 / percentile_ms(&mut times, 50));
    let figures = vec![("PUT/s without a rule", without), ("PUT/s with a paused link", with), ("% slower", 100.0 * (1.0 - with / without))];
    Ok(Upkeep::new(format!("versioned PUT of 4 KiB x{connections}"), figures))
}

/// From the start of a PUT until the other store serves the object.
async fn lag(binary: &Path, folder: &Path, plan: &Plan) -> Result<Upkeep, String> {
    let stores = pair(binary, folder, LinkSetup::Running).await?;
    let clients = stores.each_ref().map(|store| store.client.clone());
    let measured = cells::measure_at(plan.cell, LIGHT_LOAD, move |index| {
        let ([near, far], key, begun) = (clients.clone(), index.to_string(), Instant::now());
        async move {
            call(&near, Request::object("PUT", BUCKET, &key).source(cells::content(&key, index, 64 << 10)).payload(Payload::Unsigned))
                .await?;
            while let Err(error) = far.head(BUCKET, &key).await {
                if error.status() != Some(404) || begun.elapsed() > Duration::from_secs(60) {
                    return Err(format!("object {key} has not arrived: {error}"));
                }
                runtime::time::sleep(Duration::from_millis(20)).await;
            }
            Ok(())
        }
    });
    let mut lags = measured.await?.latencies;
    let figures = vec![("ms p50", percentile_ms(&mut lags, 50)), ("ms p99", percentile_ms(&mut lags, 99))];
    Ok(Upkeep::new(format!("replication lag at {LIGHT_LOAD} PUTs of 64 KiB a second"), figures))
}

/// The remote is away. The metadata cache grows up to its limit in any case, so a store without a rule is measured too.
async fn backlog(binary: &Path, folder: &Path, pending: u64) -> Result<Vec<Upkeep>, String> {
    let mut found = Vec::new();
    for (setup, what) in [(LinkSetup::NoRule, "versions without a rule"), (LinkSetup::Running, "pending versions")] {
        let [near, far] = pair(binary, folder, setup).await?;
        drop(far);
        for (added, total) in [(pending / 10, pending / 10), (pending - pending / 10, pending)] {
            let rate = added as f64 / fill(&near.client, Duration::MAX, CONNECTIONS, added, 16).await?.seconds;
            let figures = vec![("MiB resident at the most", (near.resident_peak() >> 20) as f64), ("PUT/s", rate)];
            found.push(Upkeep::new(format!("{total} {what}"), figures));
        }
    }
    Ok(found)
}

/// Whole commands, each into a new store.
async fn import(binary: &Path, minio: &Minio, folder: &Path, plan: &Plan, objects: u64, size: u64) -> Result<Upkeep, String> {
    let source = minio.start_one_drive(&folder.join("minio")).await?;
    cells::create_bucket(&source).await?;
    fill(&source.client, Duration::MAX, objects.min(8) as usize, objects, size).await?;
    let mut tools = vec![("objects/s", None)];
    match Command::new("rclone").arg("version").output() {
        Ok(_) => tools.extend([("objects/s by rclone with its 4 transfers", Some("4")), ("objects/s by rclone with 64", Some("64"))]),
        Err(_) => eprintln!("rclone is left out: it is not on PATH"),
    }
    let (here, mut times) = (folder.join("keepstone"), vec![Vec::new(); tools.len()]);
    let keys = format!("access_key = \"{ACCESS_KEY}\"\nsecret_key = \"{SECRET_KEY}\"\n").into_bytes();
    for turn in 0..plan.rounds * tools.len() {
        let (tool, store) = ((turn + turn / tools.len()) % tools.len(), servers::keepstone(binary, &here).await?);
        // It returns once the new store is ready for an import.
        printed(with_keys(binary, &here, &keys, &format!("import http://{} --dry-run", source.client.endpoint()))?)?;
        let copy = match tools[tool].1 {
            None => with_keys(binary, &here, &keys, &format!("import http://{}", source.client.endpoint()))?,
            Some(transfers) => rclone(&source, &store, transfers),
        };
        let begun = Instant::now();
        printed(copy)?;
        times[tool].push(begun.elapsed());
        let copied = store.client.list_all(BUCKET, "", usize::MAX).await.map_err(|error| error.to_string())?.len();
        if copied as u64 != objects {
            return Err(format!("{copied} of {objects} objects were copied"));
        }
    }
    let figures = tools.iter().zip(&mut times).map(|((name, _), times)| (*name, 1000.0 * objects as f64 / percentile_ms(times, 50)));
    Ok(Upkeep::new(format!("import of {objects} objects of {} KiB from MinIO", size >> 10), figures.collect()))
}

fn rclone(from: &Server, to: &Server, transfers: &str) -> Command {
    let path = |server: &Server| format!(":s3,provider=Minio,endpoint='http://{}':{BUCKET}", server.client.endpoint());
    let mut command = Command::new("rclone");
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path))).env("AWS_EC2_METADATA_DISABLED", "true");
    command.args(["copy", "--config=", "--s3-access-key-id", ACCESS_KEY, "--s3-secret-access-key", SECRET_KEY, "--transfers", transfers]);
    command.args([path(from), path(to)]);
    command
}

/// Two stores with a versioned bucket each. The first sends to the second.
async fn pair(binary: &Path, folder: &Path, setup: LinkSetup) -> Result<[Server; 2], String> {
    let [near, far]: [PathBuf; 2] = ["near", "far"].map(|name| folder.join(name));
    let stores = [servers::keepstone(binary, &near).await?, servers::keepstone(binary, &far).await?];
    for store in &stores {
        cells::create_bucket(store).await?;
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_owned();
        call(&store.client, Request::bucket("PUT", BUCKET).query("versioning", "").source(enabled)).await?;
    }
    let keys = printed(command(binary, &far, &format!("access-key create --name near --policy bucket:{BUCKET}:replica")))?;
    printed(command(binary, &far, &format!("replication accept {BUCKET} --access-key near")))?;
    printed(with_keys(binary, &near, &keys, &format!("remote add far http://{}/{BUCKET}", stores[1].client.endpoint()))?)?;
    if setup != LinkSetup::NoRule {
        call(&stores[0].client, Request::bucket("PUT", BUCKET).query("replication", "").source(RULE.to_owned())).await?;
    }
    if setup == LinkSetup::Paused {
        printed(command(binary, &near, &format!("replication pause {BUCKET}")))?;
    }
    Ok(stores)
}

fn with_keys(binary: &Path, folder: &Path, keys: &[u8], line: &str) -> Result<Command, String> {
    let (file, mut command) = (folder.join("keys.toml"), command(binary, folder, line));
    std::fs::write(&file, keys)
        .and_then(|()| std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)))
        .map_err(|error| format!("{}: {error}", file.display()))?;
    command.arg("--credentials-file").arg(file);
    Ok(command)
}

async fn fill(client: &Client, time: Duration, connections: usize, objects: u64, size: u64) -> Result<cells::Measurement, String> {
    let client = client.clone();
    let measured = cells::measure(time, connections, objects, move |index| {
        let client = client.clone();
        async move { call(&client, put(BUCKET, index, size)).await }
    });
    measured.await
}

async fn call(client: &Client, request: Request) -> Result<(), String> {
    client.call_whole(&request).await.map(drop).map_err(|error| error.to_string())
}
