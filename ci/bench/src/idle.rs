//! The cost of a store without clients: the time of its first start, its space, and what it writes.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::cells::{self, BUCKET, Plan};
use crate::servers::{self, Server};
use crate::store::Store;
use crate::tenants::percentile_ms;
use crate::upkeep::Upkeep;

pub(crate) const NAME: &str = "idle";
/// Too large to be kept in the metadata, so the first PUT needs the whole data path.
const OBJECT_BYTES: u64 = 64 << 10;
const START_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn run(stores: &[Store<'_>], folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let mut starts = vec![Vec::new(); stores.len()];
    for _ in 0..plan.rounds {
        for (store, times) in stores.iter().zip(&mut starts) {
            let server = start(*store, &folder.join("start")).await?;
            times.push(server.started.elapsed());
        }
    }
    // The counts are those of each process, so all stores can rest at once.
    let mut running = Vec::new();
    for (index, store) in stores.iter().enumerate() {
        running.push(start(*store, &folder.join(index.to_string())).await?);
    }
    // The first PUT reaches the metadata files after 30 s. An idle store's own checkpoints come every five minutes.
    let (settling_s, resting_s) = if plan.quick { (5, 10) } else { (45, 300) };
    eprintln!("the stores settle for {settling_s} s, and rest for {resting_s} s");
    runtime::time::sleep(Duration::from_secs(settling_s)).await;
    let before: Vec<_> = running.iter().map(|server| (Instant::now(), server.usage())).collect();
    runtime::time::sleep(Duration::from_secs(resting_s)).await;

    let mut found = Vec::new();
    for (index, (begun, before)) in before.into_iter().enumerate() {
        let (seconds, after) = (begun.elapsed().as_secs_f64(), running[index].usage());
        let name = stores[index].label("an idle store");
        let (Some(first), Some(last), Ok(_)) = (before.written, after.written, running[index].client.head(BUCKET, NAME).await) else {
            return Err(format!("{name}: it no longer serves its object, or the kernel does not count its writes"));
        };
        let figures = vec![
            ("KiB/s written", (last - first) as f64 / 1024.0 / seconds),
            ("CPU ms/s", after.cpu.saturating_sub(before.cpu).as_secs_f64() * 1000.0 / seconds),
            ("MiB on the drives", after.on_disk as f64 / f64::from(1 << 20)),
            ("s from exec to the first PUT", percentile_ms(&mut starts[index], 50) / 1000.0),
        ];
        found.push(Upkeep::new(name, figures));
    }
    Ok(found)
}

/// Returns as soon as the new store has acknowledged a PUT.
async fn start(store: Store<'_>, folder: &Path) -> Result<Server, String> {
    let server = store.start(folder).await?;
    let mut has_bucket = false;
    loop {
        let outcome = if has_bucket {
            server.client.put(BUCKET, NAME, cells::content(NAME, 0, OBJECT_BYTES)).await.map(drop)
        } else {
            server.client.create_bucket(BUCKET).await
        };
        match outcome {
            Ok(()) if has_bucket => return Ok(server),
            Ok(()) => has_bucket = true,
            Err(error) if error.code() == Some("BucketAlreadyOwnedByYou") => has_bucket = true,
            Err(error) if server.started.elapsed() > START_TIMEOUT => return Err(format!("{}: {error}", store.label("the first PUT"))),
            Err(_) => runtime::time::sleep(servers::START_POLL).await,
        }
    }
}
