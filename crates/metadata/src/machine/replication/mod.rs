//! Bucket replication in a partition: the rules of buckets, and one task for each version that a remote still lacks.
//! `docs/internals/replication.md` describes the whole.
//!
//! Always holds (I13):
//! - **No write without its task.** One command makes both, by this partition's own rules. A task holds no object data and is removed
//!   with its version, so the queue needs no limit and refuses no write.
//! - **Only a report completes a task**, and only if it names the link and the task's last change.
//! - Every command here is safe to repeat, so workers need no session.

mod changes;
mod links;
mod messages;
mod notes;
mod pruning;
mod queries;
mod reports;
mod resync;
pub mod rows;
mod rules;
mod status;

pub use crate::format::rows::TaskCauses;
pub use crate::machine::recovery_mark::predates_recovery;
pub(crate) use changes::{VersionChange, backfill, note};
pub(crate) use links::{forget, pause_after_recovery, set_paused, set_rules, sweep, update};
pub use messages::{
    Assignment, BATCH_MAX, FailedTask, LinkPage, LinkStatus, LinkUpdate, QueuedTask, ReplicationCommand, ReplicationQuery, TaskReport,
    TaskResult, VersionState,
};
pub use notes::RemovedVersion;
pub(crate) use pruning::{forget_sent, prune_discarded, prune_one, prune_outcome};
pub(crate) use queries::{assignment, failed_tasks, has_task, is_due, link_page, queued_tasks, status_of, task_causes};
pub(crate) use reports::report;
pub(crate) use resync::{enqueue, enqueue_changes, removed_over, version_states, was_removed};
pub use rows::{LinkId, LinkRef, PauseCause, Queue, RemoteUpload, TaskCounts, VersionPlace};
pub use rules::{LINKS_MAX, RULES_MAX, ReplicationRule, ReplicationRules};
pub use status::ReplicationStatus;
