//! Asks a gateway whether the setting `s3.domains` has a certain domain. That one setting stands for all others.
//!
//! A gateway that has the domain reads the bucket of a GET from its host, and any other reads it from the path. Both readings name an
//! object, so the body tells which it was.

use crate::first_buckets::create_buckets;
use jepsen_like::s3::{Client, Error};
use runtime::time::{Instant, now, sleep};
use std::time::Duration;

const HOST_BUCKET: &str = "by-host";
const PATH_BUCKET: &str = "by-path";
const KEY: &str = "object";
const BY_HOST: &str = "the host names the bucket";
const BY_PATH: &str = "the path names the bucket";
const PAUSE: Duration = Duration::from_millis(200);

pub fn domain_name(number: usize) -> String {
    format!("domain-{number}.test")
}

/// Stores the two objects that questions read.
pub async fn store_objects(client: &Client, deadline: Instant) -> Result<(), String> {
    create_buckets(client.clone(), vec![HOST_BUCKET.to_owned(), PATH_BUCKET.to_owned()], deadline).await?;
    let whole_path = format!("{PATH_BUCKET}/{KEY}");
    for (bucket, key, body) in [(HOST_BUCKET, whole_path.as_str(), BY_HOST), (PATH_BUCKET, KEY, BY_PATH)] {
        while let Err(error) = client.put(bucket, key, body).await {
            if now() >= deadline {
                return Err(error.to_string());
            }
            sleep(PAUSE).await;
        }
    }
    Ok(())
}

/// Whether the gateway of `client` has the domain with this `number`.
pub async fn has_domain(client: &Client, number: usize) -> Result<bool, Error> {
    let client = client.with_host(format!("{HOST_BUCKET}.{}", domain_name(number)));
    match client.get(PATH_BUCKET, KEY).await? {
        (_, body) if body == BY_HOST => Ok(true),
        (_, body) if body == BY_PATH => Ok(false),
        (_, body) => Err(Error::BadReply(format!("{body:?} is neither of the two objects"))),
    }
}
