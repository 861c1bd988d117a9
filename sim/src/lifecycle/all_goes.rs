//! Buckets in which everything expires: few keys that are written all the time, so that young versions hide old ones, and that must be
//! empty in the end.

use super::{PAUSE, become_empty, insist, versioning};
use crate::violation::Violation;
use jepsen_like::s3::{Client, Content, Error, Request};
use runtime::time::{self, Instant};
use std::time::Duration;

/// One whose versioning was never set, and one where it is enabled.
const BUCKETS: [&str; 2] = ["expiring", "expiring-versions"];
/// Everything goes after a day.
const RULES: &str = "<LifecycleConfiguration><Rule><ID>all</ID><Status>Enabled</Status><Filter/>\
    <Expiration><Days>1</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
    <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>\
    </Rule></LifecycleConfiguration>";
/// Few, so that young versions hide old ones.
const KEYS: u64 = 5;

/// Make the buckets, with their rules, until `deadline`.
pub(super) async fn begin(clients: &[Client], deadline: Instant) -> Result<(), Error> {
    for (number, bucket) in BUCKETS.into_iter().enumerate() {
        insist(clients, &Request::bucket("PUT", bucket), deadline).await?;
        if number == 1 {
            insist(clients, &versioning(bucket, "Enabled"), deadline).await?;
        }
        insist(clients, &Request::bucket("PUT", bucket).query("lifecycle", "").source(RULES.to_string()), deadline).await?;
    }
    Ok(())
}

/// Write, delete, begin uploads and set the rules until `until`. What fails is no loss.
pub(super) async fn work(clients: &[Client], until: Instant) {
    for step in 0_u64.. {
        if time::now() >= until {
            return;
        }
        let client = &clients[usize::try_from(step).unwrap_or(0) % clients.len()];
        let (bucket, key) = (BUCKETS[usize::from(step % 2 == 1)], format!("expiring-{}", step / 2 % KEYS));
        match step % 11 {
            7 => drop(client.delete(bucket, &key).await),
            8 => drop(client.create_upload(bucket, &key).await),
            // Set again as it is, so that gateways may die in the midst of it.
            9 => drop(client.call_whole(&Request::bucket("PUT", bucket).query("lifecycle", "").source(RULES.to_string())).await),
            _ => drop(client.put(bucket, &key, Content::new(step, 100 + 700 * step % 20_000)).await),
        }
        time::sleep(PAUSE).await;
    }
}

/// All of it goes by itself, if no client writes any more.
pub(super) async fn ends(clients: &[Client], day: Duration) -> Option<Violation> {
    let listings = BUCKETS.map(|bucket| ["versions", "uploads"].map(|kind| (bucket, Request::bucket("GET", bucket).query(kind, ""))));
    become_empty(clients, listings.as_flattened(), day).await
}
