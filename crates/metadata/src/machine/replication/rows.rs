//! The rows of links and tasks. The order of fields and variants is a disk format.
//!
//! Always holds: a version has at most one task for each link. The task lies in one [`Queue`], has one row in that queue's index, and is
//! counted in its link. Only `Link::insert` and `Link::remove` change any of that.

use std::ops::Range;

use consensus::RowsMut;
use protocol::{BucketId, Version};
use serde::{Deserialize, Serialize};

use super::rules::ReplicationRules;
use crate::format::command_versions::VERSION_9;
use crate::format::rows::{Read, TaskCauses, decode_task, unreadable, write};
use crate::format::{keys, prefixed};
use crate::{Error, Extra};

/// Bytes of a row key's family and first number.
const HEAD_BYTES: usize = 9;
/// The bits of a link's numbers above these are their *era*. It is 0 until a recovery, and tells the tasks that came back with one.
pub(super) const ERA_SHIFT: u32 = 40;

/// A link within its partition: the revision that made it. It is never used again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct LinkId(pub u64);

/// How commands name a link. Once the link is gone they fail with [`Error::StaleAttempt`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LinkRef {
    pub bucket: BucketId,
    pub id: LinkId,
}

/// A version within its bucket: the key of its row, without family and incarnation. Newer versions of a key sort first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct VersionPlace(pub Vec<u8>);

/// One bucket with one remote. A bucket's links share a row.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Link {
    pub id: LinkId,
    /// This and the next are those of its rules.
    pub remote: String,
    pub is_plain: bool,
    pub paused: Option<PauseCause>,
    /// The last number given to a change or to a position in a queue.
    pub sequence: u64,
    pub pending: TaskCounts,
    pub failed: TaskCounts,
    /// Objects and markers that the remote has acknowledged.
    pub sent: TaskCounts,
    /// Where a running backfill goes on.
    pub backfill: Option<VersionPlace>,
    /// No backfilled task has a later position, nor one that a change took out of the failed queue.
    pub backfilled_through: u64,
    /// Failed tasks up to this position are retried at once.
    pub retry_through: u64,
    /// Tasks up to this position existed at this time, in milliseconds since 1970. It dates those without a time of their own.
    pub seen: (u64, u64),
    /// Why the worker backs off.
    pub problem: Option<String>,
}

/// Why a link sends nothing until it is resumed. It still gets tasks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PauseCause {
    Operator,
    /// The partition was recovered or restored, so the remote may be newer.
    Recovery,
}

/// A number of tasks, and the object bytes that they send.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TaskCounts {
    pub versions: u64,
    pub bytes: u64,
}

/// What the remote of one link lacks of one version.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Task {
    /// Its position in its queue.
    pub sequence: u64,
    /// The number of its last change.
    pub change: u64,
    /// The change that asked for the version itself. `None`: only tags and lock are sent, and nothing is created.
    pub body_since: Option<u64>,
    /// Object bytes to send.
    pub bytes: u64,
    /// The time of the client's write that made it, in milliseconds since 1970.
    pub written_ms: Option<u64>,
    /// When it last failed, in milliseconds since 1970, and why.
    pub failure: Option<(u64, String)>,
    pub upload: Option<RemoteUpload>,
    /// The prefix of its row. It does not travel with the task, because workers of level 10 could not read that.
    #[serde(skip)]
    pub(crate) causes: TaskCauses,
}

/// A multipart upload that is open at the remote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemoteUpload {
    pub id: String,
    /// The change whose tags and lock it was created with.
    pub change: u64,
}

/// How a version's last task ended. It stays as long as the version and the link.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// With the version id that a plain remote gave.
    Completed(Option<String>),
    /// The remote lacks the version, and only a resync sends it.
    Dropped,
}

/// Failed tasks lie apart, so that no number of them slows the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Queue {
    Pending,
    Failed,
}

impl Queue {
    /// The row family of its tasks.
    pub fn tasks(self) -> u8 {
        match self {
            Queue::Pending => keys::PENDING_TASKS,
            Queue::Failed => keys::FAILED_TASKS,
        }
    }

    /// The row family of its index.
    pub fn index(self) -> u8 {
        match self {
            Queue::Pending => keys::PENDING_INDEX,
            Queue::Failed => keys::FAILED_INDEX,
        }
    }
}

/// The key of any of these rows. `number` is an incarnation or a link's id.
pub fn row_key(family: u8, number: u64, rest: &[u8]) -> Vec<u8> {
    [&[family], &number.to_be_bytes()[..], rest].concat()
}

impl LinkId {
    /// The key of a version's task or outcome.
    pub fn row(self, family: u8, place: &VersionPlace) -> Vec<u8> {
        row_key(family, self.0, &place.0)
    }

    /// The key of a position in a queue.
    pub fn index_row(self, queue: Queue, sequence: u64) -> Vec<u8> {
        row_key(queue.index(), self.0, &sequence.to_be_bytes())
    }

    /// The link's rows of a family.
    pub fn rows(self, family: u8) -> Range<Vec<u8>> {
        let start = row_key(family, self.0, &[]);
        let end = keys::successor(&start);
        start..end
    }

    /// The link's tasks or outcomes for the versions of `key`, newest first.
    pub(super) fn rows_of_key(self, family: u8, key: &str) -> Range<Vec<u8>> {
        let versions = keys::versions(BucketId(0), key);
        self.row(family, &VersionPlace::of(&versions.start))..self.row(family, &VersionPlace::of(&versions.end))
    }
}

impl VersionPlace {
    /// From the row key of a version, a task or an outcome.
    pub fn of(row: &[u8]) -> VersionPlace {
        VersionPlace(row.get(HEAD_BYTES..).unwrap_or_default().to_vec())
    }

    /// The key of the version's own row.
    pub fn object_row(&self, bucket: BucketId) -> Vec<u8> {
        row_key(keys::OBJECTS, bucket.0, &self.0)
    }

    /// The object key. Only for a place that some row has.
    pub(crate) fn key(&self) -> Result<String, Error> {
        let row = self.object_row(BucketId(0));
        keys::split(&row).map(|(key, _)| key).ok_or_else(|| unreadable(&row, "its key is no key"))
    }
}

/// A version with all that rules and tasks ask about it.
pub(super) struct PlacedVersion {
    pub bucket: BucketId,
    pub place: VersionPlace,
    pub key: String,
    pub extra: Extra,
    pub version: Version,
}

impl PlacedVersion {
    /// Read a version that exists.
    pub(super) fn read(rows: &impl Read, bucket: BucketId, place: VersionPlace) -> Result<PlacedVersion, Error> {
        let row = place.object_row(bucket);
        let (extra, version) = rows.row_with(&row)?.ok_or_else(|| unreadable(&row, "a replication task has no version"))?;
        Ok(PlacedVersion { bucket, key: place.key()?, place, extra, version })
    }

    /// `None` for a delete marker.
    pub(super) fn tags(&self) -> Option<&[(String, String)]> {
        match &self.version {
            Version::Object(record) => Some(&record.tags),
            Version::Marker(_) => None,
        }
    }

    pub(super) fn is_current(&self, rows: &impl Read) -> bool {
        rows.first_in(&keys::versions(self.bucket, &self.key).start, &self.place.object_row(self.bucket)).is_none()
    }
}

impl Task {
    /// The queue that it lies in.
    pub fn queue(&self) -> Queue {
        if self.failure.is_some() { Queue::Failed } else { Queue::Pending }
    }
}

impl TaskCounts {
    pub(super) fn count(&mut self, bytes: u64) {
        *self = TaskCounts { versions: self.versions + 1, bytes: self.bytes.saturating_add(bytes) };
    }
}

impl Link {
    pub(super) fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// All later numbers are of a later era, unless the eras are used up.
    pub(super) fn begin_era(&mut self) {
        let next = ((self.sequence >> ERA_SHIFT) + 1).min(u64::MAX >> (ERA_SHIFT + 1));
        self.sequence = self.sequence.max(next << ERA_SHIFT);
    }

    pub(super) fn task(&self, rows: &impl Read, place: &VersionPlace) -> Result<Option<Task>, Error> {
        for (queue, counts) in [(Queue::Pending, self.pending), (Queue::Failed, self.failed)] {
            if counts.versions == 0 {
                continue;
            }
            let row = self.id.row(queue.tasks(), place);
            if let Some(value) = rows.bytes(&row) {
                let (causes, task) = decode_task::<Task>(&row, &value)?;
                return Ok(Some(Task { causes, ..task }));
            }
        }
        Ok(None)
    }

    /// Record the last change of the version's task, if it has one, as the cause that `which` selects.
    pub(super) fn note_cause(
        &mut self,
        rows: &mut RowsMut<'_>,
        place: &VersionPlace,
        which: fn(&mut TaskCauses) -> &mut Option<u64>,
    ) -> Result<(), Error> {
        if rows.version() >= VERSION_9
            && let Some(mut task) = self.remove(rows, place)?
        {
            *which(&mut task.causes) = Some(task.change);
            self.insert(rows, place, &task);
        }
        Ok(())
    }

    pub(super) fn outcome(&self, rows: &impl Read, place: &VersionPlace) -> Result<Option<Outcome>, Error> {
        rows.row(&self.id.row(keys::OUTCOMES, place))
    }

    pub(super) fn set_outcome(&self, rows: &mut RowsMut<'_>, place: &VersionPlace, outcome: &Outcome) {
        write(rows, &self.id.row(keys::OUTCOMES, place), outcome);
    }

    /// Store the task of a version that has none.
    pub(super) fn insert(&mut self, rows: &mut RowsMut<'_>, place: &VersionPlace, task: &Task) {
        rows.put(&self.id.row(task.queue().tasks(), place), &prefixed::encode(&task.causes, task));
        write(rows, &self.id.index_row(task.queue(), task.sequence), place);
        self.counts(task.queue()).count(task.bytes);
    }

    /// Take out the version's task, if it has one.
    pub(super) fn remove(&mut self, rows: &mut RowsMut<'_>, place: &VersionPlace) -> Result<Option<Task>, Error> {
        let Some(task) = self.task(rows, place)? else { return Ok(None) };
        rows.remove(&self.id.row(task.queue().tasks(), place));
        rows.remove(&self.id.index_row(task.queue(), task.sequence));
        let counts = self.counts(task.queue());
        *counts = TaskCounts { versions: counts.versions - 1, bytes: counts.bytes.saturating_sub(task.bytes) };
        Ok(Some(task))
    }

    fn counts(&mut self, queue: Queue) -> &mut TaskCounts {
        match queue {
            Queue::Pending => &mut self.pending,
            Queue::Failed => &mut self.failed,
        }
    }
}

pub(crate) fn rules_of(rows: &impl Read, bucket: BucketId) -> Result<ReplicationRules, Error> {
    Ok(rows.row(&row_key(keys::REPLICATION_RULES, bucket.0, &[]))?.unwrap_or_default())
}

pub(super) fn links_of(rows: &impl Read, bucket: BucketId) -> Result<Vec<Link>, Error> {
    Ok(rows.row(&row_key(keys::LINKS, bucket.0, &[]))?.unwrap_or_default())
}

pub(super) fn store_links(rows: &mut RowsMut<'_>, bucket: BucketId, links: &[Link]) {
    write(rows, &row_key(keys::LINKS, bucket.0, &[]), &links);
}

/// The first number in a row's key.
pub(super) fn number_in(row: &[u8]) -> Result<u64, Error> {
    keys::bucket_in(row).map(|bucket| bucket.0).ok_or_else(|| unreadable(row, "its key is too short"))
}

/// The keys of the first rows in `range`: up to `max`, which is at least 1, and those of about 1 MiB.
pub(super) fn first_keys(rows: &impl Read, range: &Range<Vec<u8>>, max: usize) -> Vec<Vec<u8>> {
    let (mut found, mut bytes) = (Vec::new(), 0);
    rows.visit(&range.start, &range.end, &mut |key, value| {
        found.push(key.to_vec());
        bytes += key.len() + value.len();
        found.len() < max && bytes < 1 << 20
    });
    found
}
