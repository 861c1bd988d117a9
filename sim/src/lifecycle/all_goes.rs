//! Buckets in which everything expires: few keys that are written all the time, so that young versions hide old ones, and that must be
//! empty in the end.

use super::{LAG, PAUSE, insist, versioning};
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
/// Days that the last version of a key takes to go: one until a marker hides it, one until it goes, one until the marker does,
/// each up to its end; and a walk after each.
const DAYS: u32 = 8;

/// Make the buckets, with their rules, until `deadline`.
pub async fn begin(clients: &[Client], deadline: Instant) -> Result<(), Error> {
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
pub async fn work(clients: &[Client], until: Instant) {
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
pub async fn ends(clients: &[Client], day: Duration) -> Option<Violation> {
    let within = day * DAYS + LAG * 2;
    let deadline = time::now() + within;
    let mut left = String::new();
    for turn in 0.. {
        let client = &clients[turn % clients.len()];
        match standing(client).await {
            Ok(standing) if standing.is_empty() => return None,
            Ok(standing) => left = standing,
            Err(error) => left = format!("unknown: {error}"),
        }
        if time::now() >= deadline {
            break;
        }
        time::sleep(day / 8).await;
    }
    Some(Violation::new("expires-in-the-end", format!("{} s after the last write there is still {left}", within.as_secs())))
}

/// What is left, in words.
async fn standing(client: &Client) -> Result<String, Error> {
    let mut left = Vec::new();
    for bucket in BUCKETS {
        for (setting, rows) in [("versions", &["Version", "DeleteMarker"][..]), ("uploads", &["Upload"][..])] {
            let root = client.call(&Request::bucket("GET", bucket).query(setting, "")).await?.xml().await?;
            let of_rows = root.children.iter().filter(|child| rows.contains(&child.name.as_str()));
            left.extend(of_rows.map(|row| format!("{} {} of {bucket}", row.name, row.text_of("Key"))));
        }
    }
    left.truncate(5);
    Ok(left.join(", "))
}
