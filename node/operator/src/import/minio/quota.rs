//! The quota of a bucket, which MinIO's admin API and its drives tell, but not S3.

use crate::import::obstacle::{Attempt, ImportObstacle, retry};
use http::Method;
use remote::{Client, Request};
use serde::Deserialize;

const ANSWER_BYTES_MAX: usize = 4096;

/// Clients fill one of the two numbers, in bytes. Zero means none.
#[derive(Deserialize, Default)]
#[serde(default)]
struct MinioQuota {
    size: u64,
    quota: u64,
}

/// In bytes; `None` if the bucket has none.
pub(in crate::import) async fn fetch(source: &Client, bucket: &str) -> Attempt<Option<u64>> {
    let answer = retry(|| async {
        let request = Request::new(Method::GET, "minio", "admin/v3/get-bucket-quota").query("bucket", bucket);
        source.send(request).await.map_err(ImportObstacle::Source)?.bytes(ANSWER_BYTES_MAX).await.map_err(ImportObstacle::Source)
    });
    match answer.await {
        Err(ImportObstacle::Source(error)) if error.status() == Some(404) => Ok(None),
        bytes => decode(&bytes?).map_err(|_| ImportObstacle::failed("the answer has an unknown form")),
    }
}

/// The same from MinIO's document.
pub(in crate::import) fn decode(json: &[u8]) -> serde_json::Result<Option<u64>> {
    let MinioQuota { size, quota } = serde_json::from_slice(json)?;
    Ok([size, quota].into_iter().find(|bytes| *bytes > 0))
}
