//! Adds drives to a filled store under a steady load: how even they get, how much moves for that, and what clients notice.
//!
//! Slots move whole, and a store of a few GiB has only about four on a drive. That bounds how even it can get.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{BUCKET, PIECE, Times, Upkeep, fill, requests};
use crate::cells::Plan;
use crate::servers::{self, Server};

/// The drives that are added to the six of a new store, in one measurement each.
const ADDED: [usize; 2] = [1, 6];
/// The longest that a balance may take, in pieces.
const PIECES_MAX: u32 = 150;
/// Looks at a root leader that has not counted its slots yet, one a second.
const LOOKS_MAX: usize = 60;

/// What `node list` says.
struct Listing {
    shard_bytes: Vec<f64>,
    moved_bytes: f64,
    balance: String,
}

pub(super) async fn run(binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let mut found = Vec::new();
    for added in ADDED {
        found.extend(measure(binary, folder, plan, added).await?);
    }
    Ok(found)
}

async fn measure(binary: &Path, folder: &Path, plan: &Plan, added: usize) -> Result<[Upkeep; 3], String> {
    let server = servers::keepstone(binary, folder).await?;
    server.client.create_bucket(BUCKET).await.map_err(|error| format!("creating a bucket: {error}"))?;
    fill(&server, plan.bytes_max).await?;
    requests(&server, "warm", PIECE).await?;
    let alone = Times::measure(&server, "alone", if plan.quick { 1 } else { 5 }, || false).await?.told("before drives are added");

    command(binary, &server, &["balance", "pause"])?;
    for number in 1..=added {
        let drive = folder.join(format!("added-{number}"));
        servers::make_empty(&drive)?;
        command(binary, &server, &["drive", "add", &drive.to_string_lossy()])?;
    }
    let (before, begun) = (counted(binary, &server).await?, Instant::now());
    command(binary, &server, &["balance", "resume"])?;
    let is_even = || list(binary, &server).is_some_and(|listing| listing.balance == "even");
    let beside = Times::measure(&server, "balance", PIECES_MAX, is_even).await?.told("while drives are balanced");
    let (seconds, after) = (begun.elapsed().as_secs_f64(), counted(binary, &server).await?);
    let moved = after.moved_bytes - before.moved_bytes;
    if moved <= 0.0 || begun.elapsed() >= PIECE * PIECES_MAX {
        return Err(format!(
            "{moved} bytes moved in {seconds:.0} s, and the balance is: {}. It needs a disk with 10 % free",
            after.balance
        ));
    }

    let mean = |listing: &Listing| listing.shard_bytes.iter().sum::<f64>() / listing.shard_bytes.len() as f64;
    let farthest = after.shard_bytes.iter().map(|bytes| (bytes / mean(&after) - 1.0).abs()).fold(0.0, f64::max);
    let figure = |told: &Upkeep, unit| told.figures.iter().find(|(own, _)| *own == unit).map_or(f64::NAN, |(_, value)| *value);
    let figures = vec![
        ("% from the mean, on the worst drive", farthest * 100.0),
        ("MiB moved", moved / f64::from(1 << 20)),
        ("times the fair share", moved / (mean(&before) * added as f64)),
        ("times the PUT p99", figure(&beside, "ms PUT p99") / figure(&alone, "ms PUT p99")),
        ("times the GET p99", figure(&beside, "ms GET p99") / figure(&alone, "ms GET p99")),
        ("s in all", seconds),
    ];
    Ok([alone, beside, Upkeep::new(format!("6 drives grow to {}", after.shard_bytes.len()), figures)])
}

async fn counted(binary: &Path, server: &Server) -> Result<Listing, String> {
    for _ in 0..LOOKS_MAX {
        match list(binary, server) {
            Some(listing) => return Ok(listing),
            None => runtime::time::sleep(Duration::from_secs(1)).await,
        }
    }
    Err(format!("the slots are not counted: {}", command(binary, server, &["node", "list"])?))
}

/// `None` without a count of all drives.
fn list(binary: &Path, server: &Server) -> Option<Listing> {
    let listed = command(binary, server, &["node", "list"]).ok()?;
    let shard_bytes = listed["nodes"][0]["drives"].as_array()?.iter().map(|drive| drive["shard_bytes"].as_f64()).collect::<Option<_>>()?;
    Some(Listing { shard_bytes, moved_bytes: listed["moved_bytes"].as_f64()?, balance: listed["balance"].as_str()?.to_owned() })
}

fn command(binary: &Path, server: &Server, arguments: &[&str]) -> Result<Value, String> {
    let failed = |why: String| format!("keepstone {}: {why}", arguments.join(" "));
    let output = Command::new(binary).args(arguments).args(["--json", "--data"]).arg(server.data()).output();
    let output = output.map_err(|error| failed(error.to_string()))?;
    serde_json::from_slice(&output.stdout).map_err(|_| failed(String::from_utf8_lossy(&output.stderr).into_owned()))
}
