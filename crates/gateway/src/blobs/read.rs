//! The read path: from a record to a stream of bytes, for any range.
//!
//! Always holds (I4):
//! - Decoded blocks come from one generation of one volume, and have a header that identifies this blob.
//! - A whole blob matches the checksum in its record. The blocks of a part of a blob have passed their own checksums.
//!   A blob at the start of a response may leave in such parts, and is then compared before the last (see `slow_start`).
//! - An encrypted chunk must also match its tag.
//! - Bytes that fail are never returned. Before the first byte the request fails. Later the stream is cut (see `pieces`).

mod cursor;
mod extents;
mod loads;
mod shards;
mod slow_start;

pub(crate) use cursor::Cursor;

use super::cache::BlobCache;
use super::reads::{ActiveRead, Reads};
use super::suspects::Suspects;
use super::throttle::{Throttle, Ticket};
use crate::Cluster;
use crate::memory::admission::Admission;
use crate::memory::share::Share;
use bytes::Bytes;
use keys::object_keys::ObjectKey;
use loads::DriveLoads;
use metadata::BucketRef;
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobRef, Body, Home, Volume};
use runtime::counter::Tally;
use runtime::rpc::flow::{ADMISSION_MAX, Budget, STALL_MAX, TICK, WORK_MAX};
use runtime::time::{Instant, now};
use slow_start::MismatchedBlobs;
use std::ops::Range;
use std::sync::Arc;

/// Reads bodies.
pub(crate) struct ReadPath {
    cluster: Cluster,
    /// For the first read of a whole blob.
    unverified: storage::Client,
    admission: Arc<Admission>,
    suspects: Arc<Suspects>,
    throttle: Throttle,
    loads: DriveLoads,
    mismatched: MismatchedBlobs,
    /// Memory of the share of reads whose bytes are being fetched.
    fetching_bytes: Tally,
    /// Held by the response that is next to get the memory for a whole blob.
    whole_blobs: runtime::sync::Mutex<()>,
    hedges: Budget,
    under_way: Arc<Reads>,
    /// Only for cursors that ask for it. [`ReadPath::fetch`] always reads shards.
    pub(crate) cache: BlobCache,
}

/// Where a version's bytes are.
#[derive(Clone)]
pub(crate) struct Source {
    pub bucket: BucketRef,
    pub key: String,
    pub body: Body,
    /// Of an encrypted body.
    pub object_key: Option<ObjectKey>,
    /// Begun before the record was asked for, so that its blobs stay however late the answer came. A reader without one must be ready to
    /// find them gone, and to ask again.
    pub(crate) reading: Option<Arc<ActiveRead>>,
}

/// The fetch of one blob, across layouts and stripes.
struct Flight<'a> {
    deadline: Instant,
    /// Its place in the window, until it is stuck.
    ticket: Option<Ticket<'a>>,
}

/// Why bytes could not be read.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Error {
    /// The version was replaced or deleted meanwhile.
    #[error("gone")]
    Gone,
    #[error("{have} of {need} shards, missing: {missing}")]
    TooFew {
        have: usize,
        need: usize,
        missing: String,
        /// The missing ones are lost or damaged rather than out of reach.
        lost: bool,
        /// Some slot has the shard, with a bad block among those asked for.
        met_rot: bool,
    },
    /// Enough shards, all with right checksums of their own, and they do not make the blob of the record.
    #[error("the blob fails its checksum")]
    Damaged,
    /// It was not admitted in time, or its slots worked and did not finish.
    #[error("memory, links or drives are overloaded")]
    Busy,
    #[error(transparent)]
    Metadata(metadata::Error),
    #[error(transparent)]
    Placement(control::Error),
}

impl ReadPath {
    pub(crate) fn new(cluster: Cluster, admission: Arc<Admission>, suspects: Arc<Suspects>) -> Arc<ReadPath> {
        ReadPath::with_cache(cluster, admission, suspects, BlobCache::new(0))
    }

    pub(crate) fn with_cache(cluster: Cluster, admission: Arc<Admission>, suspects: Arc<Suspects>, cache: BlobCache) -> Arc<ReadPath> {
        let unverified = cluster.storage.leaving_verification();
        Arc::new(ReadPath {
            cluster,
            unverified,
            admission,
            suspects,
            throttle: Throttle::default(),
            loads: DriveLoads::default(),
            mismatched: MismatchedBlobs::default(),
            fetching_bytes: Tally::new("bytes that reads are fetching"),
            whole_blobs: Default::default(),
            hedges: Budget::default(),
            under_way: Arc::default(),
            cache,
        })
    }

    /// Reads that are under way.
    pub(crate) fn under_way(&self) -> &Arc<Reads> {
        &self.under_way
    }

    /// Walk over `range` of the source, in memory that the caller has.
    pub(crate) fn cursor(self: &Arc<Self>, source: Source, range: Range<u64>) -> Cursor {
        Cursor::new(self.clone(), source, range)
    }

    /// The share of memory that a read of `bytes` draws on.
    pub(crate) fn share(&self, bytes: u64) -> Share {
        self.admission.share_of_read(bytes)
    }

    /// `range` of one blob, as pieces that follow one another. [`Error::Busy`] if the window has no room for it by `launch_by`.
    pub(crate) async fn fetch(&self, home: Home, blob: &BlobRef, range: Range<usize>, launch_by: Instant) -> Result<Vec<Bytes>, Error> {
        let layout = self.cluster.control.volume(blob.volume, now() + STALL_MAX).await.map_err(Error::Placement)?;
        let ticket = self.throttle.launch(range.len(), launch_by).await.ok_or(Error::Busy)?;
        self.hedges.earn();
        let mut flight = Flight { deadline: (now() + WORK_MAX).min(launch_by + (WORK_MAX - ADMISSION_MAX)), ticket: Some(ticket) };
        let fetched = self.gather_anywhere(home, &layout, blob, range, &mut flight).await;
        match (flight.ticket, &fetched) {
            (Some(ticket), Ok(_)) => ticket.finish(),
            (Some(ticket), Err(Error::Busy)) => ticket.expire(),
            _ => {}
        }
        fetched
    }

    /// Read `range` by the cached `layout`, or else by the present one.
    async fn gather_anywhere(
        &self,
        home: Home,
        layout: &Volume,
        blob: &BlobRef,
        range: Range<usize>,
        flight: &mut Flight<'_>,
    ) -> Result<Vec<Bytes>, Error> {
        let begun = now();
        let error = match self.gather(home, layout, blob, range.clone(), flight).await {
            Err(error) if !matches!(error, Error::Busy) => error,
            outcome => return outcome,
        };
        flight.ticket = None;
        // The layout may have changed since it was cached: then the shards are elsewhere.
        runtime::probe!("layout-fetched-again-for-a-read");
        let fresh = match self.cluster.control.refresh_volume(blob.volume, (begun + STALL_MAX).max(now() + TICK)).await {
            Ok(fresh) => fresh,
            Err(_) => return Err(error),
        };
        if fresh.generation == layout.generation && fresh.slots == layout.slots {
            return Err(error);
        }
        self.gather(home, &fresh, blob, range, flight).await
    }

    /// Read `range` from the slots of one layout.
    async fn gather(
        &self,
        home: Home,
        layout: &Volume,
        blob: &BlobRef,
        range: Range<usize>,
        flight: &mut Flight<'_>,
    ) -> Result<Vec<Bytes>, Error> {
        let stripe_bytes = layout.scheme.data() * SHARD_BLOCK_BYTES;
        let stripes = range.start / stripe_bytes..range.end.div_ceil(stripe_bytes);
        match self.gather_at_once(home, layout, blob, range.clone(), flight).await {
            Err(Error::TooFew { met_rot: true, .. }) if stripes.len() > 1 => {}
            outcome => return outcome,
        }
        // A slot refuses all blocks for one that is rotten. Each stripe may still have k intact ones.
        runtime::probe!("read-stripe-by-stripe");
        let mut pieces = Vec::new();
        for start in stripes.map(|stripe| stripe * stripe_bytes) {
            let part = start.max(range.start)..(start + stripe_bytes).min(range.end);
            pieces.extend(Box::pin(self.gather_at_once(home, layout, blob, part, flight)).await?);
        }
        if range.len() == blob.bytes as usize && erasure::verify(&pieces, blob.checksum).is_err() {
            tracing::error!(volume = %layout.id, blob = ?blob.blob, "a decoded blob fails its checksum");
            return Err(Error::Damaged);
        }
        Ok(pieces)
    }
}
