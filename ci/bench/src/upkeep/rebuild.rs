//! One of six drive folders is wiped while no client asks for anything: the rate and processor time of its rebuild.
//!
//! The steady figures cover the time in which the folder grows from 1 % (MinIO: from its creating the bucket) to 99 % of its shards.
//! A result counts only if every object can be read afterwards without the shards of two other drives, which takes the rebuilt ones.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::{BUCKET, OBJECT_BYTES, RunningCommand, Upkeep, key, put};
use crate::cells::{self, Plan, RequestPacing};
use crate::limits::Limits;
use crate::servers::{self, Server};
use crate::store::Store;

pub(crate) const NAME: &str = "rebuild";
const PREFIX: &str = "filled";
const LARGE_BYTES: u64 = 64 << 20;
const POLL: Duration = Duration::from_millis(25);
const WAIT_MAX: Duration = Duration::from_mins(15);

/// The state of a rebuild at one time.
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    cpu: Duration,
    shard_bytes: u64,
    has_begun: bool,
}

pub(crate) async fn run(stores: &[Store<'_>], folder: &Path, plan: &Plan, limits: &Limits) -> Result<Vec<Upkeep>, String> {
    let mut found = Vec::new();
    for (size, of_what) in [(OBJECT_BYTES, ""), (LARGE_BYTES, " of large objects")] {
        let objects = (plan.bytes_max / size).max(4);
        for store in stores {
            let name = store.label(&format!("a drive with {} MiB{of_what} is rebuilt", (objects * size / 4) >> 20));
            let measured = measure(*store, folder, objects, size).await;
            let samples = measured.map_err(|error| format!("{name}: {error}"))?;
            found.push(Upkeep::new(name, figures(&samples, objects * size / 4, limits)?));
        }
    }
    Ok(found)
}

/// The first sample is from before the wipe, and the last one from the end of the rebuild.
async fn measure(store: Store<'_>, folder: &Path, objects: u64, size: u64) -> Result<Vec<Sample>, String> {
    let server = store.start(folder).await?;
    server.client.create_bucket(BUCKET).await.map_err(|error| format!("creating a bucket: {error}"))?;
    put(&server, PREFIX, size, Duration::MAX, RequestPacing::AtOnce(4), objects).await?;
    // What the stores before it left unwritten must not slow this one.
    Command::new("sync").status().map_err(|error| format!("cannot start sync: {error}"))?;
    let drive = server.drives().swap_remove(0);
    let shards = shard_folder(store, &drive);
    let mut samples = vec![Sample { at: Instant::now(), cpu: server.cpu(), shard_bytes: 0, has_begun: false }];
    let mut replacing = match store {
        Store::Ours(binary) | Store::Base(binary) => Some(RunningCommand::replace_drive(binary, &drive)?),
        // It heals an empty folder unasked.
        Store::Minio(_) => servers::make_empty(&drive).map(|()| None)?,
    };
    loop {
        let has_command_ended = replacing.as_mut().map(RunningCommand::has_ended);
        let shard_bytes = match store {
            // A healed object appears whole. Adding up all files would take processor time from the healing.
            Store::Minio(_) => std::fs::read_dir(&shards).map_or(0, Iterator::count) as u64 * size / 4,
            Store::Ours(_) | Store::Base(_) => servers::blocks(&shards),
        };
        // MinIO works on several objects before the first one appears.
        let has_begun = shard_bytes > objects * size / 400 || drive.join(BUCKET).exists();
        samples.push(Sample { at: Instant::now(), cpu: server.cpu(), shard_bytes, has_begun });
        if has_command_ended.unwrap_or(shard_bytes >= objects * size / 4) {
            break;
        }
        if samples[0].at.elapsed() > WAIT_MAX {
            return Err(format!("only {} MiB are rebuilt after {WAIT_MAX:?}", shard_bytes >> 20));
        }
        runtime::time::sleep(POLL).await;
    }
    replacing.as_mut().map(RunningCommand::wait).transpose()?;
    verify(store, server, folder, objects, size).await?;
    Ok(samples)
}

async fn verify(store: Store<'_>, server: Server, folder: &Path, objects: u64, size: u64) -> Result<(), String> {
    let drives = server.drives();
    let remove_others = || drives[1..3].iter().try_for_each(|drive| remove_shards(&shard_folder(store, drive)));
    let server = match store {
        Store::Ours(binary) | Store::Base(binary) => {
            // A running node could still read the files that it has open.
            drop(server);
            remove_others()?;
            servers::keepstone_again(binary, folder, &[]).await?
        }
        Store::Minio(_) => {
            // It creates the folder of an object just before it moves the shard there.
            runtime::time::sleep(Duration::from_secs(1)).await;
            remove_others()?;
            server
        }
    };
    let client = server.client.clone();
    let reading = cells::measure(Duration::MAX, 4, objects, move |index| {
        let (client, key) = (client.clone(), key(PREFIX, index));
        async move {
            let fail = |error: jepsen_like::s3::Error| format!("{key} cannot be read with the rebuilt drive and three others: {error}");
            let reply = client.get_stream(BUCKET, &key).await.map_err(fail)?;
            reply.verify(cells::content(PREFIX, index, size)).await.map_err(fail)
        }
    });
    reading.await.map(drop)
}

fn shard_folder(store: Store<'_>, drive: &Path) -> PathBuf {
    match store {
        Store::Ours(_) | Store::Base(_) => drive.join("slots"),
        Store::Minio(_) => drive.join(BUCKET).join(PREFIX),
    }
}

fn remove_shards(folder: &Path) -> Result<(), String> {
    if servers::blocks(folder) == 0 {
        return Err(format!("{} has no shards, so the rebuild cannot be verified", folder.display()));
    }
    servers::make_empty(folder)
}

fn figures(samples: &[Sample], shard_bytes: u64, limits: &Limits) -> Result<Vec<(&'static str, f64)>, String> {
    let (first, last) = (samples[0], samples[samples.len() - 1]);
    let end = samples.iter().position(|sample| sample.shard_bytes >= shard_bytes / 100 * 99);
    let end = end.ok_or_else(|| format!("the rebuilt drive has {} bytes of shards instead of {shard_bytes}", last.shard_bytes))?;
    let from = samples[..end].iter().rfind(|sample| !sample.has_begun).copied().unwrap_or(first);
    let (to, mib) = (samples[end], |bytes: u64| bytes as f64 / f64::from(1 << 20));
    let (seconds, steady_mib) = ((last.at - first.at).as_secs_f64(), mib(to.shard_bytes - from.shard_bytes));
    // Of each shard four others are read, and it is written; all drives are one here.
    Ok(vec![
        ("MiB/s steady", steady_mib / (to.at - from.at).as_secs_f64()),
        ("CPU ms/GiB steady", to.cpu.saturating_sub(from.cpu).as_secs_f64() * 1000.0 / (steady_mib / 1024.0)),
        ("s until it began", (from.at - first.at).as_secs_f64()),
        ("MiB/s rebuilt", mib(shard_bytes) / seconds),
        ("MiB for each second of a processor", mib(shard_bytes) / last.cpu.saturating_sub(first.cpu).as_secs_f64()),
        ("% of a sequential write", mib(shard_bytes) / seconds / limits.sequential_write_mib_per_s * 100.0),
        ("s in all", seconds),
    ])
}
