//! The receiving side of replication and imports. A replica takes the path of any write, so its digests are verified, it is encrypted with
//! this cluster's keys, and it counts against quotas. Only its terms differ.
//!
//! Always holds: an answer echoes the replica header only if the request succeeded under it.

use super::{Operations, REPLY_TIMEOUT, check_key, reference};
use crate::error;
use crate::replication::clock::OWN_LEAD_MS_MAX;
use crate::values::lock;
use crate::values::version::RequestedVersion;
use access::{Acl, ObjectFacts};
use http::{HeaderMap, StatusCode};
use metadata::{BucketRef, Client, Lock, Replica, Terms};
use protocol::RankedId;
use remote::replica::{ProbeAnswer, REPLICA_LEAD_MS_MAX, codes};
use runtime::time::{now, wall_ms};
use s3s::{S3Response, S3Result, s3_error};

impl Operations {
    /// Refuse a replica from the future, before its body is read.
    pub(super) async fn check_replica_time(&self) -> S3Result<()> {
        let Some(replica) = self.permit.replica() else { return Ok(()) };
        // A rank that is ahead passes to all later versions of its key, whose times may be right. It harms no other key.
        let rank = replica.rank.max(replica.tags_rank);
        let rank = if rank < RankedId::rank_at(u64::MAX) { 0 } else { rank };
        let latest_ms = RankedId { rank, name: 0 }.time_ms().max(replica.modified_ms);
        if self.clock.has_reached(latest_ms.saturating_sub(REPLICA_LEAD_MS_MAX), &self.cluster.control, now() + REPLY_TIMEOUT).await? {
            return Ok(());
        }
        let message = "The version is dated over a day ahead of this cluster, and was not stored. Check the clocks of both sides. \
            If it was written under a wrong clock, copy the object onto itself, and delete this version.";
        Err(error::of_replica(codes::AHEAD, StatusCode::BAD_REQUEST, message))
    }

    /// Refuse a change that would take its rank from `time_ms` of this node's clock, if that runs ahead.
    pub(super) async fn check_own_time(&self, bucket: &str, time_ms: u64) -> S3Result<()> {
        let control = &self.cluster.control;
        // The bucket may have been ranked while the body arrived.
        let view = control.cached_bucket_view(bucket).or_else(|| self.permit.held(bucket));
        let takes_rank = self.permit.replica().is_none() && view.is_some_and(|view| view.access.replication.is_some());
        if !takes_rank || self.clock.has_reached(time_ms.saturating_sub(OWN_LEAD_MS_MAX), control, now() + REPLY_TIMEOUT).await? {
            return Ok(());
        }
        Err(s3_error!(
            ServiceUnavailable,
            "This node's clock is over 15 minutes ahead of its cluster's, so nothing was changed. Correct the clock, or use another node."
        ))
    }

    /// What the partition is told of the request's replica header.
    pub(super) fn replica_terms(&self) -> Option<Box<Replica>> {
        let header = self.permit.replica()?;
        Some(Box::new(Replica {
            id: RankedId { rank: header.rank, name: header.name },
            modified_ms: header.modified_ms,
            etag: header.etag.clone(),
            tags_rank: header.tags_rank,
            is_import: header.import,
            is_null: header.null,
            has_alias: header.alias,
        }))
    }

    /// The lock that `headers` ask for. A replica's retention may have ended on its way. It is kept all the same, so that this node's clock
    /// cannot weaken a copy.
    pub(super) fn lock_of_request(&self, headers: &HeaderMap) -> S3Result<Lock> {
        lock::of_headers(headers, if self.permit.replica().is_some() { 0 } else { wall_ms() })
    }

    /// Merge the sender's tags and lock into a version that exists. Returns its id and the other headers of the reply.
    pub(super) async fn merge_replica(
        &self,
        bucket: &str,
        key: &str,
        named: Option<RequestedVersion>,
        tags: &[(String, String)],
        headers: &HeaderMap,
    ) -> S3Result<(Option<String>, HeaderMap)> {
        check_key(key)?;
        let (lock, view) = (self.lock_of_request(headers)?, self.bucket_access(bucket, now() + REPLY_TIMEOUT).await?);
        // Judged as on a new version, since a repeated PUT has the same effect.
        self.permit.check_version(&view, Some(ObjectFacts { acl: &Acl::default(), tags: &[] }))?;
        let merge = |metadata: Client, bucket: BucketRef, _, deadline| async move {
            metadata.merge_replica(&bucket, key, tags.to_vec(), lock, deadline).await
        };
        self.try_change(&view, key, named, &Terms::default(), &merge).await?.ok_or_else(|| error::of_metadata(metadata::Error::Changed))
    }

    /// The header that answers a probe; none for an ordinary request.
    pub(super) async fn answer_probe(&self, bucket: &str) -> S3Result<HeaderMap> {
        let Some(sender) = self.permit.sender() else { return Ok(HeaderMap::new()) };
        let view = self.bucket_access(bucket, now() + REPLY_TIMEOUT).await?;
        let has_old_rows =
            self.cluster.metadata.has_old_rows(&reference(&view.bucket), now() + REPLY_TIMEOUT).await.map_err(error::of_metadata)?;
        let (cluster, accepted, has_lock) = (self.cluster.secret_keys.cluster().0, sender.is_accepted(&view), view.access.lock.is_some());
        Ok(ProbeAnswer { cluster, bucket: view.bucket.id.0, accepted, has_old_rows, has_lock }.to_headers())
    }

    /// A successful answer, with the request's replica header.
    pub(super) fn with_echo<T>(&self, mut response: S3Response<T>) -> S3Response<T> {
        if let Some(replica) = self.permit.replica() {
            response.headers.extend(replica.to_headers());
        }
        response
    }
}
