//! Tests lifecycles under faults. Requests are not recorded, because history checkers would take expiry for loss. `judge/expiry.rs` checks
//! that nothing expires early. This module checks the final state through S3.

mod all_goes;
mod long;
mod model;
mod ruled;
mod rules;

use crate::judge::Judge;
use crate::violation::Violation;
use jepsen_like::s3::{Client, Error, Request};
use ruled::RuledBuckets;
use runtime::time::{self, Instant};
use std::time::Duration;

/// Between two tries of a setting.
const PAUSE: Duration = Duration::from_millis(600);
/// Cluster time lags by so much, and walks wait for it.
const LAG: Duration = Duration::from_secs(60);
/// Days that the last version of a key takes to go: one until a marker hides it, one until it goes, one until the marker does,
/// each up to its end; and a walk after each.
const EMPTY_WITHIN_DAYS: u32 = 8;

/// The buckets of one run, and what was done in them.
#[derive(Clone)]
pub(crate) struct Lifecycles {
    day: Duration,
    /// Metadata partitions.
    partitions: usize,
    ruled: RuledBuckets,
}

impl Lifecycles {
    /// As `seed` draws them, with days of this length.
    pub(crate) fn draw(seed: u64, day: Duration, partitions: u16) -> Lifecycles {
        Lifecycles { day, partitions: usize::from(partitions), ruled: RuledBuckets::draw(seed) }
    }

    /// Make the buckets, with their rules, until `deadline`.
    pub(crate) async fn begin(&self, clients: &[Client], deadline: Instant) -> Result<(), Error> {
        all_goes::begin(clients, deadline).await?;
        if long::is_made(self.partitions) {
            long::begin(clients, self.partitions, deadline).await?;
        }
        self.ruled.begin(clients, deadline).await
    }

    /// Write, delete and begin uploads until `until`. What fails is no loss.
    pub(crate) async fn work(&mut self, clients: &[Client], until: Instant) {
        let long = async {
            if long::is_made(self.partitions) {
                long::work(clients, until).await;
            }
        };
        futures::future::join3(all_goes::work(clients, until), long, self.ruled.work(clients, until)).await;
    }

    /// Drops what is known from requests that a metadata restore may have undone.
    pub(crate) fn forget(&mut self, judge: &Judge) {
        self.ruled.forget(judge);
    }

    /// No client writes any more: what goes by itself, and what stays.
    pub(crate) async fn end(&mut self, clients: &[Client]) -> Vec<Violation> {
        let (day, is_made) = (self.day, long::is_made(self.partitions));
        let long = async { if is_made { long::ends(clients, day).await } else { None } };
        let (all_goes, long, ruled) = futures::future::join3(all_goes::ends(clients, day), long, self.ruled.end(clients, day)).await;
        all_goes.into_iter().chain(long).chain(ruled).collect()
    }

    /// How much of it could be judged.
    pub(crate) fn tally(&self) -> [(String, usize); 2] {
        self.ruled.tally()
    }
}

/// Demands that `listings`, each with its bucket, come to show nothing.
async fn become_empty(clients: &[Client], listings: &[(&str, Request)], day: Duration) -> Option<Violation> {
    let within = day * EMPTY_WITHIN_DAYS + LAG * 2;
    let deadline = time::now() + within;
    for client in clients.iter().cycle() {
        let left = first_row(client, listings).await.unwrap_or_else(|error| Some(format!("a listing that fails: {error}")))?;
        if time::now() >= deadline {
            return Some(Violation::new("expires-in-the-end", format!("{within:?} after the last write there is still {left}")));
        }
        time::sleep(day / 8).await;
    }
    None
}

async fn first_row(client: &Client, listings: &[(&str, Request)]) -> Result<Option<String>, Error> {
    for (bucket, listing) in listings {
        let root = client.call(listing).await?.xml().await?;
        if let Some(row) = root.children.iter().find(|row| matches!(row.name.as_str(), "Version" | "DeleteMarker" | "Upload")) {
            return Ok(Some(format!("{} {} of {bucket}", row.name, row.text_of("Key"))));
        }
    }
    Ok(None)
}

/// Send `request` through one gateway after another until it is done.
async fn insist(clients: &[Client], request: &Request, deadline: Instant) -> Result<(), Error> {
    for turn in 0.. {
        match clients[turn % clients.len()].call_whole(request).await {
            Ok(_) => break,
            // An earlier attempt's reply was lost.
            Err(error) if error.code() == Some("BucketAlreadyOwnedByYou") => break,
            Err(error) if time::now() >= deadline => return Err(error),
            Err(_) => time::sleep(PAUSE).await,
        }
    }
    Ok(())
}

/// Versioning of a bucket as a request.
fn versioning(bucket: &str, status: &str) -> Request {
    let document = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    Request::bucket("PUT", bucket).query("versioning", "").source(document)
}
