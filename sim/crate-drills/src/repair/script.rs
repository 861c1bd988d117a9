//! [`Script`]: what the root group and the partitions answer, which faults the slots show, and what all of them were told.

use super::loss_rows::LossRows;
use control::{DriveRoom, FillFailure, LastCopy, Work};
use metadata::{Cursor, Garbage, StoredEntry, StoredPosition};
use protocol::{BlobId, BucketId, DriveId, GroupId, NodeId, Revision, SlotIndex, SlotPlace, Volume, VolumeId, WriterId};
use runtime::time::{Instant, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The kinds of calls that a case can count, refuse or hold.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Call {
    // To a slot.
    Fence,
    LaterPage,
    Headers,
    Read,
    LaterBlock,
    Batch,
    Digest,
    Ids,
    Held,
    Bury,
    // To the root group.
    Volume,
    Volumes,
    VolumeAndWork,
    Bootstrap,
    LostDrives,
    Seal,
    // To its leader.
    Works,
    Outcome,
    Reading,
    LastCopies,
    LastCopiesOf,
    LeftOn,
    // To a partition.
    Named,
    Stored,
    Garbage,
    /// A query or a command about the lost objects.
    Losses,
    Settle,
    Collect,
    Lifecycles,
    MarkAge,
    /// A look ahead, or a step of expiry.
    Walk,
    Other,
}

/// The rows of a bucket with a lifecycle are numbers.
#[derive(Default)]
pub(super) struct Lifecycle {
    pub cursor: Cursor,
    pub due: BTreeSet<u8>,
    pub is_closed: bool,
}

/// What a node reports when it asks for work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct WorksRequest {
    pub node: NodeId,
    pub damaged: Vec<(DriveId, VolumeId, SlotIndex)>,
    pub reading_ms: u64,
}

#[derive(Default)]
pub(super) struct State {
    // The root group and its leader.
    pub volumes: BTreeMap<VolumeId, Volume>,
    pub works: Vec<Work>,
    pub retired: BTreeSet<VolumeId>,
    pub removed: Vec<VolumeId>,
    pub confirmed: control::rows::recoveries::ConfirmedRecoveries,
    /// Its rows by key.
    pub directory: BTreeMap<String, control::directory::StoredRow>,
    /// The store has yet to rise to the base level.
    pub is_below_base: bool,
    pub partitions: Vec<GroupId>,
    pub lost: Vec<DriveId>,
    pub gone: BTreeSet<DriveId>,
    pub copies: Vec<(SlotIndex, SlotPlace)>,
    /// No group answers a command or query. The root leader still does.
    pub are_groups_silent: bool,
    pub reading_ms: u64,
    pub time_ms: u64,

    // The partitions.
    pub revision: u64,
    pub records: BTreeMap<(GroupId, StoredPosition), StoredEntry>,
    /// All steps of all entries, oldest first.
    pub queue: Vec<(GroupId, Garbage)>,
    pub lifecycles: BTreeMap<(GroupId, BucketId), Lifecycle>,
    pub losses: BTreeMap<GroupId, LossRows>,

    // Faults of slots.
    /// The answer of these drives to everything.
    pub failing: BTreeMap<DriveId, storage::Error>,
    /// Their slots say that they are not intact.
    pub damaged: BTreeSet<DriveId>,
    /// Their shards come with other bytes.
    pub garbled: BTreeSet<DriveId>,
    pub rotten_blocks: BTreeSet<(DriveId, BlobId, u32)>,
    /// No slot has time to read it.
    pub unreadable: Option<BlobId>,

    /// Calls that fail: those to one drive or partition, or all.
    pub refused: BTreeSet<(Call, Option<u64>)>,
    /// These calls wait before they are served.
    pub held: Option<Call>,
    /// The blobs that may be deleted, and from when on.
    pub deletable: BTreeMap<BlobId, Instant>,

    // What they were told.
    pub calls: BTreeMap<(Call, u64), usize>,
    /// The blobs of which a shard was asked for outside a batch.
    pub read: BTreeSet<BlobId>,
    pub outcome: Option<Result<(), FillFailure>>,
    pub report: Option<WorksRequest>,
    pub room: Vec<DriveRoom>,
    pub last_copies: Vec<LastCopy>,
    pub tombstones: BTreeSet<(DriveId, VolumeId, BlobId)>,
    pub floors: BTreeMap<(GroupId, WriterId), u64>,
    pub marks: Vec<(GroupId, Revision, u64)>,
    /// Calls that must never be made.
    pub wrong: Vec<String>,
}

/// Shared by a case and the services.
#[derive(Clone, Default)]
pub(super) struct Script(Arc<Mutex<State>>);

impl Script {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }

    /// Counts a call to the drive or group `to`, and waits while its kind is held. False if it is to fail.
    pub(super) async fn admits(&self, call: Call, to: u64) -> bool {
        *self.state().calls.entry((call, to)).or_default() += 1;
        while self.state().held == Some(call) {
            sleep(Duration::from_millis(20)).await;
        }
        let state = self.state();
        !state.refused.contains(&(call, None)) && !state.refused.contains(&(call, Some(to)))
    }
}

impl State {
    pub(super) fn count(&self, call: Call) -> usize {
        self.calls.range((call, 0)..=(call, u64::MAX)).map(|(_, count)| count).sum()
    }

    pub(super) fn count_at(&self, call: Call, to: u64) -> usize {
        self.calls.get(&(call, to)).copied().unwrap_or(0)
    }

    pub(super) fn work_on(&self, volume: VolumeId) -> Option<Work> {
        self.works.iter().copied().find(|work| work.volume == volume)
    }

    /// Whether all partitions were asked for a search, and none has begun it.
    pub(super) fn is_search_requested(&self) -> bool {
        self.partitions.iter().all(|partition| self.losses.get(partition).is_some_and(|rows| rows.is_requested))
    }

    /// Whether all slots of the volume's present layout have a tombstone for `blob`.
    pub(super) fn is_buried(&self, volume: VolumeId, blob: BlobId) -> bool {
        self.volumes[&volume].slots.iter().all(|place| self.tombstones.contains(&(place.drive, volume, blob)))
    }
}
