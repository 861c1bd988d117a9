//! Sends commands with their terms. The partition says when a lock makes it need the time, so no cache has to be right about that.

use super::{Operations, REPLY_TIMEOUT, check_key, marker_error, not_on_a_marker, partition_deadline};
use crate::error::details;
use crate::values::revision::ObservedRevision;
use crate::values::version::{self, RequestedVersion};
use http::HeaderMap;
use metadata::client::CommandOutcome;
use metadata::{BucketRef, Client, Error, TaggedVersion, Terms, Time};
use protocol::{Version, VersionId};
use runtime::time::{self, Instant};
use s3s::S3Result;
use std::time::Duration;

/// How often a change is decided and sent, if its version changes each time in between.
pub(super) const GUARDED_TRIES: usize = 3;
/// Pause between two looks at whether a new cluster has a time yet.
const TIME_PAUSE: Duration = Duration::from_millis(200);

impl Operations {
    /// Call `send` with a client that brings `terms`; again with the time or the origin, if the partition asks for it.
    pub(super) async fn send_with<T, F, Fut>(&self, terms: &Terms, deadline: Instant, send: F) -> Result<T, Error>
    where
        F: Fn(Client) -> Fut + Send,
        Fut: Future<Output = Result<T, Error>> + Send,
    {
        let (mut time, mut origin, mut was_in_doubt) = (None, self.expected_origin(), false);
        loop {
            let terms = Terms { time: time.or(terms.time), origin: origin.clone(), replica: self.replica_terms(), ..terms.clone() };
            match send(self.client_with(terms)).await {
                Err(Error::NeedsTime) if time.is_none() => {}
                Err(Error::NeedsOrigin) if origin.is_none() => {
                    origin = Some(Box::new(self.origin()));
                    continue;
                }
                // Only a command that begins a default retention gets this, and that ends no lock. So it need not wait while cluster
                // time catches up.
                Err(Error::TimeInDoubt) if !was_in_doubt => {
                    let status = self
                        .cluster
                        .control
                        .clock_status(deadline.min(time::now() + REPLY_TIMEOUT))
                        .await
                        .map_err(|_| Error::TimeInDoubt)?;
                    // Clocks that have jumped ahead can only make it longer, by under 30 days.
                    let is_usable = matches!(status.doubt, None | Some(control::clock::ClockDoubt::Jumped));
                    let clocks_ms = status.clocks_ms.filter(|_| is_usable).ok_or(Error::TimeInDoubt)?;
                    (time, was_in_doubt) = (Some(beside_own_clock(clocks_ms, clocks_ms)), true);
                    continue;
                }
                result => return result,
            }
            time = Some(self.fetch_time(deadline).await?);
        }
    }

    /// `terms` for a new version, with the time if the cached bucket has a default retention. That saves a refused command.
    pub(super) async fn with_time_for_default(&self, bucket: &str, terms: Terms, deadline: Instant) -> S3Result<Terms> {
        let default =
            self.cluster.control.cached_bucket_view(bucket).and_then(|view| crate::values::lock::of_bucket(&view.access).ok()??.default);
        if default.is_none() || terms.extra.lock.retention.is_some() {
            return Ok(terms);
        }
        Ok(Terms { time: Some(self.fetch_time(deadline).await.map_err(crate::error::of_metadata)?), ..terms })
    }

    /// Cluster time and this node's clock. Waits for a new cluster's first mark of time, while `deadline` leaves room for a command.
    async fn fetch_time(&self, deadline: Instant) -> Result<Time, Error> {
        let deadline = deadline.min(time::now() + REPLY_TIMEOUT);
        loop {
            let status = self.cluster.control.stored_clock_status(deadline).await.map_err(|error| {
                tracing::warn!(%error, "cluster time cannot be read for an object lock");
                Error::NeedsTime
            })?;
            if status.cluster_ms > 0 || time::now() + 5 * TIME_PAUSE >= deadline {
                return Ok(beside_own_clock(status.reached_ms, status.cluster_ms));
            }
            time::sleep(TIME_PAUSE).await;
        }
    }

    /// Change tags, ACL or lock of the current version, or of the one that is named, by the command that `change` sends. Returns the id of
    /// that version, if clients see one, and the other headers of the reply.
    pub(super) async fn change_version<F, Fut>(
        &self,
        bucket: &str,
        key: &str,
        named: Option<RequestedVersion>,
        mut terms: Terms,
        change: F,
    ) -> S3Result<(Option<String>, HeaderMap)>
    where
        F: Fn(Client, BucketRef, Option<VersionId>, Instant) -> Fut + Send + Sync,
        Fut: Future<Output = CommandOutcome<TaggedVersion>> + Send,
    {
        check_key(key)?;
        for _ in 0..GUARDED_TRIES {
            let mut view = self.bucket_access(bucket, time::now() + REPLY_TIMEOUT).await?;
            if self.permit.needs_version(&view) {
                let found = self.read_record(bucket, key, named).await.map_err(not_on_a_marker)?;
                (terms.guard, view) = (Some(metadata::Guard::of(&found.record, &found.extra)), found.view);
            }
            if let Some(changed) = self.try_change(&view, key, named, &terms, &change).await? {
                return Ok(changed);
            }
        }
        Err(crate::error::of_metadata(Error::Changed))
    }

    /// One try of a change that was decided in `view`. `None`: the version is no longer what the guard of `terms` saw.
    pub(super) async fn try_change<F, Fut>(
        &self,
        view: &control::BucketView,
        key: &str,
        named: Option<RequestedVersion>,
        terms: &Terms,
        change: &F,
    ) -> S3Result<Option<(Option<String>, HeaderMap)>>
    where
        F: Fn(Client, BucketRef, Option<VersionId>, Instant) -> Fut + Send + Sync,
        Fut: Future<Output = CommandOutcome<TaggedVersion>> + Send,
    {
        self.permit.rely_on(view);
        let (observed, deadline) = (&ObservedRevision::default(), partition_deadline());
        let set = |bucket: BucketRef| async move {
            let (bucket, version) = (&bucket, named.map(|named| named.within(bucket.id)));
            let send = |metadata: Client| async move { observed.of(change(metadata, bucket.clone(), version, deadline).await) };
            match self.send_with(terms, deadline, send).await {
                Err(error @ (Error::Changed | Error::Marked(_) | Error::RankedMarked(..) | Error::NoSuchKey | Error::NoSuchVersion)) => {
                    Ok(Err(error))
                }
                other => other.map(Ok),
            }
        };
        let refused = |error| observed.tell(version::explain(error, "versionId", named));
        let (bucket, set) = self.in_bucket(&view.bucket.name, deadline, set).await.map_err(refused)?;
        let (marker, id) = match set {
            Ok(TaggedVersion { version: None, .. }) => return Ok(Some((None, observed.headers()))),
            Ok(TaggedVersion { version: Some(id), .. }) => {
                let id = self.fetch_shown_id(&bucket, key, id).await?;
                return Ok(Some((Some(id), observed.headers())));
            }
            Err(Error::Changed) => return Ok(None),
            Err(Error::Marked(marker)) => (marker, Version::Marker(marker).id()),
            Err(Error::RankedMarked(marker, id)) => (marker, VersionId::Ranked(id)),
            Err(other) => return self.permit.check_version(view, None).and(Err(observed.tell(crate::error::of_metadata(other)))),
        };
        self.permit.check_version(view, None)?;
        let id = self.fetch_shown_id(&bucket, key, id).await?;
        Err(details::with_headers(not_on_a_marker(marker_error(marker, Some(&id), named)), observed.headers()))
    }
}

/// A partition ends locks by the first time, and begins default retentions at the later of both. So with the lesser time first, a lock
/// needs both to end, in partitions of every release, and a slow clock shortens no retention. A time before the floor is none.
fn beside_own_clock(reached_ms: u64, cluster_ms: u64) -> Time {
    let clock_ms = time::wall_ms();
    let (lesser_ms, greater_ms) = (reached_ms.min(clock_ms), cluster_ms.max(clock_ms));
    Time { cluster_ms: if lesser_ms < control::clock::FLOOR_MS { 0 } else { lesser_ms }, clock_ms: greater_ms }
}
