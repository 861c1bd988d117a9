//! The operator's commands for partitions: listing them, and splitting one.
//!
//! Always holds: a split is done only when the root group has the child as active, and the child has said that it serves.

use super::{Error, Operator};
use control::partitions::ChildRow;
use control::{Group, PartitionTable};
use metadata::split::{Child, SplitPhase};
use metadata::{ActiveChild, Position, Walks};
use node_health::partition_list::PartitionRow;
use protocol::{GroupId, ROOT};
use runtime::time::{Instant, now, since, sleep};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two questions about a split, and the longest wait for one.
const POLL_EVERY: Duration = Duration::from_millis(500);
const POLL_WAIT: Duration = Duration::from_secs(4);
/// The longest wait for a new child's answer, and the time after which unchanged progress is reported again.
const CHILD_WAIT: Duration = Duration::from_secs(2);
const REMIND_EVERY: Duration = Duration::from_secs(30);

/// How far a requested split has come.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct SplitStep {
    pub partition: GroupId,
    /// The partition's last child before this split, or 0. A request that repeats it follows the same split.
    pub last_child: GroupId,
    /// The new partition, once it serves its keys. Then the split is done.
    pub child: Option<GroupId>,
    /// `waiting`, `starting`, `copying`, `forking`, `activating` or `done`.
    pub state: &'static str,
    /// The name of what it waits for.
    pub waits_for: Option<&'static str>,
    /// For people.
    pub text: String,
}

impl Operator {
    /// The partitions that own keys, by id, and the table with the borders between them.
    #[runtime::boxed]
    pub async fn list_partitions(&self, deadline: Instant) -> Result<(Vec<PartitionRow>, Arc<PartitionTable>), control::Error> {
        let (groups, table) = self.learn_groups(deadline).await?;
        let mut rows = self.view.partition_rows(&groups, &table, deadline).await?;
        PartitionRow::add_statuses(&mut rows, &self.control.partition_statuses(deadline).await?);
        Ok((rows, table))
    }

    /// Has `partition` split whatever its size, and returns at once. Repeat it with the answer's `last_child` until that has a `child`:
    /// a request that has not begun is forgotten after some minutes. Without `last_child` it asks for a new split, unless one is open.
    /// [`control::Error::Refused`] if no waiting would help.
    #[runtime::boxed]
    pub async fn request_split(&self, partition: GroupId, last_child: Option<GroupId>, deadline: Instant) -> Result<SplitStep, Error> {
        let (last_child, table) = self.check_split(partition, last_child, deadline).await?;
        let step = |state, text| SplitStep { partition, last_child, child: None, state, waits_for: None, text };
        if let Some(child) = table.active().find(|row| row.parent == partition && row.child > last_child).map(|row| row.child) {
            return Ok(match self.serves(child, deadline.min(now() + CHILD_WAIT)).await {
                true => SplitStep { child: Some(child), ..step("done", format!("partition {child} serves its upper keys now")) },
                false => step("activating", format!("waiting: partition {child} does not serve its keys yet; see `keepstone status`")),
            });
        }
        let status = self.control.request_split(partition, Some(last_child).filter(|child| *child != ROOT), deadline).await?;
        // The split may have ended since the table was read. Then the obstacle is that of a further one.
        if let Some(wait) = status.waits_for.as_ref().filter(|wait| wait.is_final())
            && self.control.partition_table_now(deadline).await?.last_active_child(partition).unwrap_or(ROOT) == last_child
        {
            return Err(control::Error::Refused(format!("partition {partition} was not split, as {wait}")).into());
        }
        let mut row = PartitionRow::new(partition, &table, 0);
        row.add_status(&status);
        Ok(match row.split {
            Some(split) => SplitStep { waits_for: split.waits_for, ..step(split.state, split.text) },
            None => step("starting", "the root leader has the request".to_owned()),
        })
    }

    /// Splits `partition` once, and returns the last step. `progress` gets each new state, and an unchanged one every half minute.
    /// Fails as [`Operator::request_split`], and with [`Error::Incomplete`] after `deadline`, which the last question may overrun.
    pub async fn split_partition(&self, partition: GroupId, mut progress: impl FnMut(&str), deadline: Instant) -> Result<SplitStep, Error> {
        let (mut last_child, mut reported, mut reported_at) = (None, None, now());
        loop {
            let (state, text) = match self.advance_split(partition, &mut last_child).await {
                Ok(step) if step.child.is_some() => return Ok(step),
                Ok(step) => ((step.state, step.waits_for), step.text),
                Err(Error::Store(control::Error::Refused(why))) => return Err(control::Error::Refused(why).into()),
                Err(Error::Store(error)) => (("asking", None), format!("waiting: {error}")),
                Err(error) => return Err(error),
            };
            if now() >= deadline {
                return Err(Error::Incomplete(format!(
                    "partition {partition} is not split yet ({text}). It may still be: see `keepstone partition list` before you ask again"
                )));
            }
            if reported.replace(state) != Some(state) || since(reported_at) >= REMIND_EVERY {
                progress(&text);
                reported_at = now();
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// `last_child` is fixed before the first request, whose answer may be lost although it has effect.
    async fn advance_split(&self, partition: GroupId, last_child: &mut Option<GroupId>) -> Result<SplitStep, Error> {
        if last_child.is_none() {
            *last_child = Some(self.check_split(partition, None, now() + POLL_WAIT).await?.0);
        }
        self.request_split(partition, *last_child, now() + POLL_WAIT).await
    }

    /// The partition's child before the split that is meant, and the present table.
    async fn check_split(
        &self,
        partition: GroupId,
        last_child: Option<GroupId>,
        deadline: Instant,
    ) -> Result<(GroupId, Arc<PartitionTable>), Error> {
        if partition == ROOT {
            return Err(Error::Invalid("group 0 is the root group, which cannot be split: see `keepstone partition list`".to_owned()));
        }
        let table = self.control.partition_table_now(deadline).await?;
        let is_known = table.active().any(|row| row.child == partition) || self.founded.partitions.contains(&partition);
        if !is_known && !self.control.founding(deadline).await?.partitions.contains(&partition) {
            return Err(Error::NotFound(format!("there is no partition {partition}: see `keepstone partition list`")));
        }
        match last_child.unwrap_or_else(|| table.last_active_child(partition).unwrap_or(ROOT)) {
            child if child == ROOT || table.active().any(|row| (row.parent, row.child) == (partition, child)) => Ok((child, table)),
            other => Err(Error::Invalid(format!("partition {other} is no child of partition {partition}: ask for the split again"))),
        }
    }

    async fn serves(&self, child: GroupId, deadline: Instant) -> bool {
        let answer = Walks::new(self.groups.clone()).split_state(child, deadline).await;
        answer.is_ok_and(|(state, _)| !state.awaits_range && !matches!(state.phase, SplitPhase::Inactive { .. }))
    }

    /// All groups, and the partition table. From then on this client asks children at once, and not only when their predecessors name them.
    pub(super) async fn learn_groups(&self, deadline: Instant) -> Result<(Vec<Group>, Arc<PartitionTable>), control::Error> {
        let (groups, table) = self.view.learn_groups(true, deadline).await?;
        let route = |row: &ChildRow| {
            let low = Position::new(row.low.bucket, row.low.key.as_str());
            (ActiveChild::new(row.lineage, row.child, low), Child::new(row.child, row.voters()))
        };
        metadata::split::follow_table(&self.groups, table.active().map(route).collect());
        Ok((groups, table))
    }
}
