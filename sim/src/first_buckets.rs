//! The first requests to a new cluster.

use jepsen_like::s3::Client;
use runtime::time::{self, Instant};
use std::time::Duration;

/// Make `buckets` in a new cluster, as soon as it serves.
pub async fn create_buckets(client: Client, buckets: Vec<String>, deadline: Instant) -> Result<(), String> {
    for bucket in buckets {
        loop {
            match client.create_bucket(&bucket).await {
                Ok(()) => break,
                // An earlier attempt's reply was lost.
                Err(error) if error.code() == Some("BucketAlreadyOwnedByYou") => break,
                Err(error) if time::now() >= deadline => return Err(error.to_string()),
                Err(_) => time::sleep(Duration::from_millis(200)).await,
            }
        }
    }
    Ok(())
}
