//! [`OwnBucket`]: a bucket with a random name, which this run created and removes again.
//!
//! Always holds: the store said that the name was free. Success of CreateBucket alone proves nothing, because S3 also answers 200 for
//! a bucket that the caller already has.

use std::time::Duration;

use jepsen_like::s3::{Client, Error, List, ListKind, Request, escape};
use jepsen_like::workload::bucket_name;
use runtime::time;

use super::endpoint::DEFAULT_REGION;

/// A workload's number names its bucket. A history has room for 1000 clients of each, in 32 bits.
const WORKLOADS: std::ops::Range<u32> = 100_000..4_000_000;
const NAMES_TRIED_MAX: usize = 5;
/// How long a store may take to show a new bucket, or to let one be removed.
const PATIENCE: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(500);

/// A bucket of this run.
pub(super) struct OwnBucket {
    client: Client,
    workload: u32,
}

impl OwnBucket {
    /// Creates an empty bucket. The name does not depend on the seed, so that runs can share a store.
    pub(super) async fn create(client: &Client, region: &str) -> Result<OwnBucket, String> {
        for _ in 0..NAMES_TRIED_MAX {
            let offset = runtime::entropy::u64() % u64::from(WORKLOADS.end - WORKLOADS.start);
            let bucket = OwnBucket { client: client.clone(), workload: WORKLOADS.start + u32::try_from(offset).expect("below the end") };
            let name = bucket.name();
            match client.head_bucket(&name).await {
                Ok(()) => continue,
                Err(error) if error.status() == Some(404) => {}
                Err(error @ Error::Unsent(_)) => {
                    return Err(format!("HeadBucket {name}: {error}; check the endpoint, and with HTTPS also --ca-file"));
                }
                Err(error) => return Err(format!("HeadBucket {name}: {error}; check the endpoint, the keys and AWS_REGION")),
            }
            let mut request = Request::bucket("PUT", &name);
            if region != DEFAULT_REGION {
                let location = format!("<LocationConstraint>{}</LocationConstraint>", escape(region));
                request = request.source(format!("<CreateBucketConfiguration>{location}</CreateBucketConfiguration>"));
            }
            return match client.call_whole(&request).await {
                Ok(_) => Ok(bucket),
                Err(error) if error.is_certainly_not_done() => {
                    Err(format!("CreateBucket {name}: {error}; use keys that may create buckets"))
                }
                Err(error) => Err(format!("CreateBucket {name}: {error}; remove that bucket if it exists now")),
            };
        }
        Err(format!("the store says that {NAMES_TRIED_MAX} random buckets exist already: is this an S3 endpoint?"))
    }

    /// Its name in the store.
    pub(super) fn name(&self) -> String {
        bucket_name(self.workload, 0)
    }

    /// The number of the workload whose steps use this bucket.
    pub(super) fn workload(&self) -> u32 {
        self.workload
    }

    /// Waits up to two minutes until every gateway shows the bucket.
    pub(super) async fn wait_until_served(&self, clients: &[Client]) -> Result<(), String> {
        let deadline = time::now() + PATIENCE;
        for client in clients {
            while let Err(error) = client.head_bucket(&self.name()).await {
                if time::now() >= deadline {
                    return Err(format!("{} does not serve bucket {} after {PATIENCE:?}: {error}", client.endpoint(), self.name()));
                }
                time::sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    /// Removes the bucket with its uploads, versions and objects. After two minutes, the error names the bucket.
    pub(super) async fn remove(self) -> Result<(), String> {
        let (name, deadline) = (self.name(), time::now() + PATIENCE);
        loop {
            // A store may lack uploads or versions. DeleteBucket shows whether anything is left.
            let _ = self.abort_uploads(&name).await;
            let _ = self.delete_objects(&name).await;
            let _ = self.delete_versions(&name).await;
            match self.client.delete_bucket(&name).await {
                Ok(()) => return Ok(()),
                Err(error) if error.code() == Some("NoSuchBucket") => return Ok(()),
                Err(error) if time::now() >= deadline => return Err(format!("bucket {name} is left behind, remove it yourself: {error}")),
                Err(_) => time::sleep(PAUSE).await,
            }
        }
    }

    async fn abort_uploads(&self, name: &str) -> Result<(), Error> {
        for (key, upload) in self.client.list_uploads(name, "").await? {
            self.client.abort_upload(name, &key, &upload).await?;
        }
        Ok(())
    }

    async fn delete_objects(&self, name: &str) -> Result<(), Error> {
        for row in self.client.list(name, ListKind::V1, &List { plain: true, ..List::default() }).await?.objects {
            self.client.delete(name, &row.key).await?;
        }
        Ok(())
    }

    async fn delete_versions(&self, name: &str) -> Result<(), Error> {
        let page = self.client.call(&Request::bucket("GET", name).query("versions", "")).await?.xml().await?;
        for row in page.all("Version").chain(page.all("DeleteMarker")) {
            let request = Request::object("DELETE", name, row.text_of("Key")).query("versionId", row.text_of("VersionId"));
            self.client.call_whole(&request).await?;
        }
        Ok(())
    }
}
