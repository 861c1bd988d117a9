//! The partitions as an operator sees them: their sizes, their splits, and what a split waits for.
//!
//! Always holds: a row has no border between ranges. Those are users' keys, and tokens of the scope `view` see these rows.

use control::partitions::{ChildRow, ChildState, PartitionStatus, SplitCause, SplitWait};
use control::{Group, PartitionTable};
use node_local::plural::count;
use protocol::{GroupId, NodeId, ROOT};
use serde::Serialize;
use std::time::Duration;

/// A split that has waited or run for this long is stuck. A copy of 4 GiB takes minutes.
const STUCK_AFTER: Duration = Duration::from_hours(1);
/// So is one that was abandoned this often. The pauses between the attempts add up to over an hour.
const ABANDONED_MAX: u32 = 10;

/// A partition that owns keys: a founding one, or an active child.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct PartitionRow {
    pub partition: GroupId,
    /// The founding partition that it is, or descends from.
    pub lineage: GroupId,
    /// `None` for a founding partition.
    pub parent: Option<GroupId>,
    /// The child of its last completed split.
    pub last_child: Option<GroupId>,
    /// The node that leads it. `None` if none has reported, and then its size is unknown too.
    pub leader_node: Option<NodeId>,
    /// The size of its rows if they were `measured`, or else that of its file, which is larger.
    pub bytes: Option<u64>,
    pub measured: bool,
    /// `None` unless it is being split, or should be.
    pub split: Option<SplitProgress>,
}

/// A split that is wanted or has begun.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct SplitProgress {
    /// `waiting`, `starting`, `copying` or `forking`.
    pub state: &'static str,
    /// Once it has begun. An abandoned attempt is repeated with another child.
    pub child: Option<GroupId>,
    /// `size`, `load`, `spread` or `requested`.
    pub cause: Option<String>,
    /// The name of what it waits for.
    pub waits_for: Option<&'static str>,
    /// Attempts in a row that were given up.
    pub abandoned: u32,
    /// Since this attempt began, or else since it waits under the present root leader.
    pub lasted_s: u64,
    /// It has lasted so long that it needs an operator.
    pub stuck: bool,
    /// For people: what happens now, and what to do.
    pub text: String,
}

/// The children that have replicas, or are getting them, although `groups` does not list them: those of open splits, and those that
/// became active since. `table` must not be older than `groups`.
pub fn unlisted_children<'a>(groups: &[Group], table: &'a PartitionTable) -> Vec<&'a ChildRow> {
    let is_listed = |child: GroupId| groups.binary_search_by_key(&child, |row| row.group).is_ok();
    table.rows().filter(|row| row.state != ChildState::Abandoned && !is_listed(row.child)).collect()
}

/// Those of the [`unlisted_children`] that may own keys already. The root group learns of a handover only afterwards.
pub fn unlisted_owners<'a>(groups: &[Group], table: &'a PartitionTable) -> Vec<&'a ChildRow> {
    unlisted_children(groups, table).into_iter().filter(|row| row.state != ChildState::Copying).collect()
}

impl PartitionRow {
    /// By id, without what only the root leader knows. `table` must not be older than `groups`. `now_ms` is cluster time,
    /// or 0 if that is not known.
    pub fn all(groups: &[Group], table: &PartitionTable, now_ms: u64) -> Vec<PartitionRow> {
        let founders = groups.iter().map(|row| row.group).filter(|group| *group != ROOT && table.row(*group).is_none());
        founders.chain(table.active().map(|row| row.child)).map(|partition| PartitionRow::new(partition, table, now_ms)).collect()
    }

    /// One row of [`PartitionRow::all`].
    pub fn new(partition: GroupId, table: &PartitionTable, now_ms: u64) -> PartitionRow {
        // Cluster time is 0 at first, and then jumps to the present.
        let age = |row: &ChildRow| Duration::from_millis(if row.begun_ms == 0 { 0 } else { now_ms.saturating_sub(row.begun_ms) });
        PartitionRow {
            partition,
            lineage: table.lineage(partition),
            parent: table.row(partition).map(|row| row.parent),
            last_child: table.last_active_child(partition),
            leader_node: None,
            bytes: None,
            measured: false,
            split: table.open_split(partition).map(|row| SplitProgress::begun(row.child, row.state, age(row))),
        }
    }

    /// Adds to each of `rows`, which are sorted by id, what the root leader says of it.
    pub fn add_statuses(rows: &mut [PartitionRow], statuses: &[PartitionStatus]) {
        for status in statuses {
            if let Ok(at) = rows.binary_search_by_key(&status.partition, |row| row.partition) {
                rows[at].add_status(status);
            }
        }
    }

    /// Adds what the root leader says of this partition.
    pub fn add_status(&mut self, status: &PartitionStatus) {
        (self.leader_node, self.bytes, self.measured) = (status.leader, status.bytes, status.is_measured);
        let begun = self.split.take().or_else(|| status.split.map(|(child, state)| SplitProgress::begun(child, state, Duration::ZERO)));
        let wanted = || status.cause.as_ref().map(|cause| SplitProgress::wanted(cause, status.waits_for.as_ref(), status.waited));
        self.split = begun.or_else(wanted).map(|split| split.after(status.cause.as_ref(), status.abandoned));
    }
}

impl SplitProgress {
    fn new(state: &'static str, lasted: Duration, text: String) -> SplitProgress {
        SplitProgress { state, child: None, cause: None, waits_for: None, abandoned: 0, lasted_s: lasted.as_secs(), stuck: false, text }
    }

    fn begun(child: GroupId, state: ChildState, lasted: Duration) -> SplitProgress {
        let (state, text) = match state {
            ChildState::Copying => ("copying", format!("copying its rows to the replicas of partition {child}")),
            _ => ("forking", format!("handing its upper keys over to partition {child}")),
        };
        SplitProgress { child: Some(child), stuck: lasted >= STUCK_AFTER, ..SplitProgress::new(state, lasted, text) }
    }

    /// Only a partition that is too large suffers from waiting. A final obstacle is nothing that an operator could remove.
    fn wanted(cause: &SplitCause, wait: Option<&SplitWait>, lasted: Duration) -> SplitProgress {
        let stuck = matches!(cause, SplitCause::Size) && lasted >= STUCK_AFTER && !wait.is_some_and(SplitWait::is_final);
        let progress = match wait {
            Some(wait) => SplitProgress::new("waiting", lasted, format!("waiting: {wait}")),
            None => SplitProgress::new("starting", lasted, "looking for the middle of its keys".to_owned()),
        };
        SplitProgress { waits_for: wait.map(SplitWait::name), stuck, ..progress }
    }

    fn after(mut self, cause: Option<&SplitCause>, abandoned: u32) -> SplitProgress {
        self.stuck |= abandoned >= ABANDONED_MAX && cause == Some(&SplitCause::Size) && self.waits_for == Some("back_off");
        if abandoned > 0 {
            self.text += &format!(" ({} abandoned so far)", count(abandoned.into(), "attempt"));
        }
        SplitProgress { cause: cause.map(|cause| format!("{cause:?}").to_lowercase()), abandoned, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::partitions::Border;

    #[test]
    fn a_child_needs_its_drives_from_the_start_and_may_own_keys_once_it_is_forking() {
        let states = [ChildState::Copying, ChildState::Forking, ChildState::Active, ChildState::Abandoned];
        let rows = states.into_iter().zip(1..).map(|(state, id)| {
            let mut row = ChildRow::new(GroupId(4 + id), GroupId(id), GroupId(id), Border::new(protocol::BucketId(1), "m"), Vec::new(), 0);
            row.state = state;
            row
        });
        let (table, ids) = (rows.collect(), |rows: Vec<&ChildRow>| Vec::from_iter(rows.iter().map(|row| row.child.0)));
        assert_eq!((ids(unlisted_children(&[], &table)), ids(unlisted_owners(&[], &table))), (vec![5, 6, 7], vec![6, 7]));
    }

    #[test]
    fn a_wait_is_stuck_only_if_it_is_long_harms_the_partition_and_can_end() {
        let is_stuck = |cause, wait, lasted| SplitProgress::wanted(&cause, Some(&wait), lasted).stuck;
        assert!(is_stuck(SplitCause::Size, SplitWait::Repair, STUCK_AFTER));
        assert!(!is_stuck(SplitCause::Size, SplitWait::Repair, STUCK_AFTER / 2));
        assert!(!is_stuck(SplitCause::Spread, SplitWait::Repair, STUCK_AFTER));
        assert!(!is_stuck(SplitCause::Size, SplitWait::Level, STUCK_AFTER));
        let paused = || SplitProgress::wanted(&SplitCause::Size, Some(&SplitWait::BackOff { seconds: 1 }), Duration::ZERO);
        assert_eq!([1, ABANDONED_MAX].map(|abandoned| paused().after(Some(&SplitCause::Size), abandoned).stuck), [false, true]);
    }
}
