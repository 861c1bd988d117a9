//! [`StoredBucket`] tells whether the store has what one key holds on MinIO's drives. Only then may that key's files be deleted.
//!
//! Always holds: each answer comes from a listing and reads that began after the question. It writes into no bucket.

use super::batches::{BucketCopy, VERIFYING};
use super::finding::VolumeFinding;
use super::key::VolumeKey;
use crate::import::ImportOptions;
use crate::import::destination::{ImportDestination, REPLY_TIMEOUT};
use crate::import::obstacle::ImportObstacle;
use crate::import::pass::PassLog;
use crate::operator::{Error, Operator};
use control::rows::recoveries::RecoveryNumbers;
use metadata::Visit;
use minio_volume::Key;
use protocol::NodeId;
use runtime::time::now;
use std::sync::Arc;

/// One bucket of the store. It holds a temporary access key until [`Self::close`], or else until the bucket is next opened.
pub struct StoredBucket<'a> {
    destination: ImportDestination<'a>,
    copy: Arc<BucketCopy>,
}

impl<'a> StoredBucket<'a> {
    /// `node` must run on this machine. A bucket that the store does not have lacks all versions.
    pub async fn open(operator: &'a Operator, node: NodeId, bucket: &str) -> Result<StoredBucket<'a>, Error> {
        let mut destination = ImportDestination::open(operator, node, None).await?;
        let view = destination.find(bucket).await.map_err(unanswered)?;
        destination.remove_other_keys(bucket, false).await.map_err(unanswered)?;
        destination.issue_key(bucket).await?;
        let options = ImportOptions { dry_run: true, ..VERIFYING };
        let copy = BucketCopy::new(&destination, view.as_ref(), options, Arc::new(PassLog::silent(bucket)));
        Ok(StoredBucket { destination, copy })
    }

    /// Reads each version of `key` on both sides, with all bytes. Returns the findings about those that are unreadable, missing or
    /// different. Other versions in the store do not count, nor do tags that a client has set there. Fails if the store does not answer.
    pub async fn lacks(&self, key: &Key) -> Result<Vec<VolumeFinding>, Error> {
        let mut key = VolumeKey::new(self.copy.pass.destination.name(), key);
        let local = self.copy.listing().within(&key.name, None).versions_of(&key.name).await.map_err(unanswered)?;
        Box::pin(self.copy.compare(&mut key, &local)).await.map_err(unanswered)?;
        Ok(key.findings)
    }

    /// Removes its access key.
    pub async fn close(mut self) -> Result<(), Error> {
        self.destination.remove_own_key().await
    }
}

/// The recoveries and restores that the partitions have been through.
pub(crate) async fn fetch_recoveries(operator: &Operator) -> Result<RecoveryNumbers, String> {
    let partitions = operator.inventory(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?.partitions();
    // Comparisons go through a gateway, but only a client that has itself heard from a partition knows of its recovery.
    let ask = |visit: Visit| async move { visit.walks.holds(visit.partition, now() + REPLY_TIMEOUT).await };
    partitions.try_cover(ask).await.map_err(|error| error.to_string())?;
    Ok(partitions.recoveries())
}

fn unanswered(obstacle: ImportObstacle) -> Error {
    Error::Incomplete(format!("the store cannot be compared with MinIO's files: {obstacle}"))
}
