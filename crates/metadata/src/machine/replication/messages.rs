//! Commands, queries and replies of replication. The order of fields and variants is a format.

use protocol::{BucketId, Version, VersionId};
use serde::{Deserialize, Serialize};

use super::rows::{ERA_SHIFT, LinkId, LinkRef, PauseCause, Queue, Task, TaskCounts, VersionPlace};
use super::rules::ReplicationRules;
use crate::Extra;

/// Most versions or tasks in one command, query or page. It decides what commands write: changing it needs a new command version.
pub const BATCH_MAX: usize = 256;

/// What changes rules, links and tasks. The reply is `()` unless a comment names another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplicationCommand {
    /// Set the rules of a ranked bucket. Links that they no longer name are discarded with their tasks.
    SetRules { bucket: BucketId, attempt: u64, rules: ReplicationRules },
    /// Pause or resume a link. Resuming makes its failed tasks due.
    SetPaused { bucket: BucketId, remote: String, is_paused: bool },
    /// Send these versions again, as far as the rules select them. How many they do: `u64`
    Enqueue { bucket: BucketId, remote: String, versions: Vec<(String, VersionId)>, with_replicas: bool },
    /// Advance the link's backfill by up to `rows_max` versions.
    Backfill { link: LinkRef, rows_max: u32 },
    /// Record what became of tasks.
    Report { link: LinkRef, reports: Vec<TaskReport> },
    /// Record what the worker knows of the link.
    Update { link: LinkRef, update: LinkUpdate },
    /// Remove some rows of a discarded link.
    Sweep,
    /// Send the tags and locks of these versions, which the remote has, as far as the rules cover them. How many they do: `u64`
    EnqueueChanges { bucket: BucketId, remote: String, versions: Vec<(String, VersionId)> },
}

/// What can be asked about links and tasks. The comments name the reply.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplicationQuery {
    /// The links of the buckets from `first` to `last`. [`LinkPage`]
    Links { first: BucketId, last: BucketId },
    /// A page of a queue behind the position `after`. `Vec<QueuedTask>`
    Queued { link: LinkRef, queue: Queue, after: u64 },
    /// The same of failed tasks, for operators. `Vec<FailedTask>`
    Failed { link: LinkRef, after: u64 },
    /// The failed task at `retry`, or without it the key's oldest pending task. None on a paused link. `Option<Assignment>`
    Assignment { link: LinkRef, key: String, retry: Option<VersionPlace> },
    /// Whether the version itself is still to be sent now. `bool`
    IsDue { link: LinkRef, place: VersionPlace },
    /// `Vec<VersionState>`
    States { bucket: BucketId, remote: String, versions: Vec<(String, VersionId)> },
    /// [`ReplicationRules`]
    Rules { bucket: BucketId },
    /// The removed versions that lay directly above this one. `Vec<RemovedVersion>`
    Removed { bucket: BucketId, remote: String, key: String, version: VersionId },
    /// Whether the version that a plain remote has under this id is known to have been removed here. `bool`
    WasRemoved { bucket: BucketId, remote: String, key: String, remote_version: Option<String> },
    /// What has asked for the version's task; nothing if it has none. From level 11 on. [`super::TaskCauses`]
    Causes { link: LinkRef, place: VersionPlace },
}

/// What a worker found out about one task. It carries no record, so it cannot undo a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TaskReport {
    pub place: VersionPlace,
    /// The [`Task::change`] that was sent.
    pub change: u64,
    pub result: TaskResult,
}

/// The content of a [`TaskReport`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TaskResult {
    /// The remote acknowledged it; a plain one under this version id.
    Completed(Option<String>),
    /// The remote has removed the version, or it would hide a newer one there.
    Dropped,
    /// At this time, in milliseconds since 1970. The reason is cut to 512 bytes.
    Failed { at_ms: u64, reason: String },
    /// The remote has opened an upload with this id.
    UploadOpened(String),
}

/// What a worker tells about its link.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LinkUpdate {
    /// Why it backs off, cut to 512 bytes; or that it no longer does.
    Problem(Option<String>),
    /// All present tasks existed at this time, in milliseconds since 1970.
    SeenAt(u64),
}

/// A link in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LinkStatus {
    pub bucket: BucketId,
    /// The name of the remote's row in the directory.
    pub remote: String,
    pub id: LinkId,
    pub paused: Option<PauseCause>,
    /// All its rules are disabled, so no write is queued.
    pub is_disabled: bool,
    /// Some existing versions may have no task yet, and are not counted.
    pub is_backfilling: bool,
    pub pending: TaskCounts,
    pub failed: TaskCounts,
    /// Objects and markers that the remote has acknowledged since the link was made.
    pub sent: TaskCounts,
    /// Since when the oldest pending task waits, in milliseconds since 1970. Unless a write made it, a worker must have seen it first.
    pub oldest_ms: Option<u64>,
    /// Why the worker backs off.
    pub problem: Option<String>,
    /// The position of the oldest pending task.
    pub first_pending: Option<u64>,
    /// The position of the task that failed first, and when it did.
    pub first_failed: Option<(u64, u64)>,
    /// This and the next two are those of [`super::rows::Link`].
    pub sequence: u64,
    pub backfilled_through: u64,
    pub retry_through: u64,
}

impl LinkStatus {
    /// How commands name the link.
    pub fn link(&self) -> LinkRef {
        LinkRef { bucket: self.bucket, id: self.id }
    }

    /// Whether a task of a plain link with this last change may be older than what the remote has: it came back with a recovery, or a
    /// backfill of recovered rows may have made it. A later change by a client or a resync ends that.
    pub fn may_be_outdated(&self, change: u64) -> bool {
        let era = self.sequence >> ERA_SHIFT;
        change >> ERA_SHIFT < era || (era > 0 && self.is_backfilling)
    }

    /// Whether the backfill and all that was pending in `earlier` have ended, perhaps by failing. Never true if the link was discarded
    /// and made again in between: its tasks were not sent.
    pub fn has_caught_up_with(&self, earlier: &LinkStatus) -> bool {
        let awaited = earlier.sequence.max(self.backfilled_through);
        self.id == earlier.id && !self.is_backfilling && self.first_pending.is_none_or(|first| first > awaited)
    }
}

/// Links in the order of their buckets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LinkPage {
    pub links: Vec<LinkStatus>,
    /// The first bucket of the next page.
    pub next: Option<BucketId>,
    /// [`ReplicationCommand::Sweep`] has work.
    pub has_discarded: bool,
}

/// One entry of a queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QueuedTask {
    /// Its position.
    pub sequence: u64,
    pub key: String,
    /// Of a failed task: its version, and when it failed in milliseconds since 1970.
    pub failure: Option<(VersionPlace, u64)>,
}

/// A version that could not be sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailedTask {
    pub key: String,
    pub version: VersionId,
    /// Its position among the failed tasks.
    pub sequence: u64,
    /// Of the last try, in milliseconds since 1970.
    pub failed_ms: u64,
    pub reason: String,
}

/// A task and its version, read at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Assignment {
    pub place: VersionPlace,
    pub task: Task,
    pub version: Version,
    pub extra: Extra,
    /// The storage class that the rule asks for.
    pub class: Option<String>,
    /// The id under which a plain remote has the version.
    pub remote_version: Option<String>,
    /// A plain remote has a newer version of the key.
    pub is_superseded: bool,
    /// A newer version of the key is pending.
    pub has_next: bool,
}

/// A version on one link.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum VersionState {
    /// It is gone, no rule selects it, or it is older than its rule.
    Excluded,
    /// A rule selects it, but it came by replication.
    Replica,
    /// It has a task, or awaits the backfill.
    Pending,
    Failed,
    /// See [`super::rows::Outcome::Dropped`].
    Dropped,
    /// A plain remote has it as `remote_version`.
    Completed {
        remote_version: Option<String>,
    },
}
