//! Client calls for buckets that replicate. [`Client::set_bucket_access`] changes their setting.

use super::Client;
use crate::commands::{Query, Reply, unexpected};
use crate::messages::leader::RateClaim;
use crate::messages::leader::{LeaderReply, LeaderRequest};
use crate::rows::replication::BucketReplication;
use crate::{Bucket, Error};
use protocol::{BucketId, GroupId};
use runtime::time::Instant;

impl Client {
    /// All buckets that have remotes or accepted keys, by name. Their encoded rules are left out.
    #[runtime::boxed]
    pub async fn replicated_buckets(&self, deadline: Instant) -> Result<Vec<(Bucket, BucketReplication)>, Error> {
        let mut all: Vec<(Bucket, BucketReplication)> = Vec::new();
        loop {
            let after = all.last().map(|(bucket, _)| bucket.name.clone()).unwrap_or_default();
            match self.query(Query::ReplicatedBuckets { after }, deadline).await?.1 {
                Reply::ReplicatedBuckets(page) if !page.is_empty() => all.extend(page),
                Reply::ReplicatedBuckets(_) => return Ok(all),
                other => return Err(unexpected(&other)),
            }
        }
    }

    /// The part of `link_rate` that `partition` may use on the `link` of a bucket to a remote, for the next 4 s, and at most `wanted`. All are
    /// in bytes a second.
    #[runtime::boxed]
    pub async fn claim_link_rate(
        &self,
        link: (BucketId, String),
        partition: GroupId,
        link_rate: u64,
        wanted: u64,
        deadline: Instant,
    ) -> Result<u64, Error> {
        match self.inner.leader.ask(&LeaderRequest::LinkRate(RateClaim { link, partition, link_rate, wanted }), deadline).await? {
            LeaderReply::LinkRate(granted) => Ok(granted),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// A number that rises whenever some bucket may have changed. `None` without a live [watch](Self::watch). Never asks the root.
    pub fn bucket_changes(&self) -> Option<u64> {
        let caches = self.caches();
        caches.is_live(runtime::time::now()).then_some(caches.bucket_changes)
    }

    /// A time that the clocks of most root voters have reached, in milliseconds since 1970; 0 unless most were heard lately. Unlike cluster
    /// time it does not lag after an outage, and it may go back.
    #[runtime::boxed]
    pub async fn majority_clock_ms(&self, deadline: Instant) -> Result<u64, Error> {
        match self.inner.leader.ask(&LeaderRequest::MajorityClock, deadline).await? {
            LeaderReply::MajorityClock(clock_ms) => Ok(clock_ms),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }
}
