//! What an overview says about partitions: their number and sizes, and the splits that run, wait or are stuck.
//!
//! Always holds: an overview of a small store that never split asks nothing about them, so the metrics of an idle store cost no request.

use super::judging::{Finding, some};
use super::metrics::Gauge;
use super::{ClusterView, Overview, Root};
use crate::check::Subject;
use crate::partition_list::{PartitionRow, SplitProgress};
use control::partitions::measured_from_bytes;
use control::{Error, Group, PartitionTable};
use node_local::plural::count;
use node_local::raft_groups::presume;
use node_local::report::ReportAnswer;
use node_local::units::size;
use protocol::{NodeId, ROOT};
use runtime::time::{Instant, now, wall_ms};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Partitions that the JSON lists by size.
const LARGEST_MAX: usize = 10;
/// The longest wait for the root leader's figures.
const SIZES_WAIT: Duration = Duration::from_secs(3);
/// Cluster time that lags by more is catching up.
const LAG_MS_MAX: u64 = 600_000;

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct PartitionSurvey {
    pub rows: Vec<PartitionRow>,
    /// The root leader has told sizes and waits.
    is_sized: bool,
    /// Why it did not answer, although a split may be waiting.
    pub failure: Option<String>,
}

/// The key `partitions` of the JSON.
#[derive(Serialize)]
pub(super) struct PartitionAnswer<'a> {
    count: usize,
    largest: Vec<&'a PartitionRow>,
    splitting: Vec<&'a PartitionRow>,
}

impl ClusterView {
    /// All groups, and a partition table that is no older. From then on the client finds each group, also one that was split off or has
    /// left its first nodes. Unless it `is_exact`, the table may lack a first split that began in the last seconds.
    #[runtime::boxed]
    pub async fn learn_groups(&self, is_exact: bool, deadline: Instant) -> Result<(Vec<Group>, Arc<PartitionTable>), Error> {
        let groups = self.control.groups(deadline).await?;
        let has_children = groups.iter().any(|row| row.group != ROOT && !self.partitions.contains(&row.group));
        let table = match is_exact || has_children {
            true => self.control.partition_table_now(deadline).await?,
            false => self.control.partition_table(deadline).await?,
        };
        groups.iter().for_each(|row| presume(&self.groups, row));
        Ok((groups, table))
    }

    /// [`PartitionRow::all`], with the ages of open splits.
    #[runtime::boxed]
    pub async fn partition_rows(&self, groups: &[Group], table: &PartitionTable, deadline: Instant) -> Result<Vec<PartitionRow>, Error> {
        let now_ms = if table.open().next().is_some() { self.control.cluster_time_ms(deadline).await? } else { 0 };
        // After a long stop, cluster time catches up much faster than time passes.
        Ok(PartitionRow::all(groups, table, if wall_ms().saturating_sub(now_ms) > LAG_MS_MAX { 0 } else { now_ms }))
    }

    pub(super) async fn survey_partitions(
        &self,
        groups: &[Group],
        table: &PartitionTable,
        nodes: &BTreeMap<NodeId, ReportAnswer>,
        deadline: Instant,
    ) -> Result<PartitionSurvey, Error> {
        let mut survey = PartitionSurvey { rows: self.partition_rows(groups, table, deadline).await?, ..PartitionSurvey::default() };
        let may_have_large = |heard: &ReportAnswer| match heard {
            ReportAnswer::Said(report, _) => report.drives.iter().any(|drive| drive.metadata_bytes >= Some(measured_from_bytes())),
            ReportAnswer::Silent(_) => false,
        };
        if !table.is_empty() || nodes.values().any(may_have_large) {
            survey.failure = self.add_sizes(&mut survey, deadline.min(now() + SIZES_WAIT)).await.err().map(|error| error.to_string());
        }
        Ok(survey)
    }

    /// Adds the sizes of the partitions to `overview`, if it lacks them and they arrive by `deadline`. This costs a request to each node.
    #[runtime::boxed]
    pub async fn size_partitions(&self, overview: &mut Overview, deadline: Instant) {
        if let Some(root) = overview.root.as_mut().ok().filter(|root| !root.splits.is_sized && root.splits.failure.is_none()) {
            // All are too small to split, so the verdict does not depend on their sizes.
            let _ = self.add_sizes(&mut root.splits, deadline).await;
        }
    }

    async fn add_sizes(&self, survey: &mut PartitionSurvey, deadline: Instant) -> Result<(), Error> {
        PartitionRow::add_statuses(&mut survey.rows, &self.control.partition_statuses(deadline).await?);
        survey.is_sized = true;
        Ok(())
    }
}

impl Overview {
    pub(super) fn unread_splits(&self, root: &Root) -> Vec<Finding> {
        let text = "the state of splits could not be read in time: run the command again";
        root.splits.failure.iter().map(|why| Finding::unknown(Subject::Cluster, format!("{text} ({why})"))).collect()
    }

    pub(super) fn stuck_splits(&self, root: &Root) -> Vec<Finding> {
        let silent = &self.silent;
        let trouble = |row: &PartitionRow, split: &SplitProgress| {
            let (partition, text) = (row.partition, &split.text);
            if let Some(child) =
                split.child.filter(|child| split.state == "forking" && (silent.contains(&partition) || silent.contains(child)))
            {
                return Some(format!(
                    "the split of partition {partition} cannot end until it and partition {child} answer: bring back their nodes and drives. \
                     If those are gone for good, run `keepstone recover`"
                ));
            }
            split.stuck.then(|| {
                format!(
                    "the split of partition {partition} is stuck, so it keeps growing: see the log of the node that leads it. It is {text}"
                )
            })
        };
        root.splits.splits().filter_map(|(row, split)| Some(Finding::failed(row.partition, trouble(row, split)?))).collect()
    }
}

impl PartitionSurvey {
    fn splits(&self) -> impl Iterator<Item = (&PartitionRow, &SplitProgress)> {
        self.rows.iter().filter_map(|row| Some((row, row.split.as_ref()?)))
    }

    fn largest_bytes(&self) -> Option<u64> {
        self.rows.iter().filter_map(|row| row.bytes).max()
    }

    /// The summary. A stuck split is among the troubles instead.
    pub(super) fn lines(&self) -> Vec<String> {
        let all = count(self.rows.len() as u64, "partition");
        let sizes = self.largest_bytes().map(|bytes| format!("{all}: the largest has {}", size(bytes)));
        let splits = self.splits().filter(|(_, split)| !split.stuck);
        let splits = splits.map(|(row, split)| format!("splitting partition {}: {}", row.partition, split.text));
        sizes.into_iter().chain(some(splits.collect(), "split")).collect()
    }

    pub(super) fn answer(&self) -> PartitionAnswer<'_> {
        let mut largest = Vec::from_iter(&self.rows);
        largest.sort_by_key(|row| Reverse(row.bytes));
        largest.truncate(LARGEST_MAX);
        PartitionAnswer { count: self.rows.len(), largest, splitting: self.splits().map(|(row, _)| row).collect() }
    }

    pub(super) fn gauges(&self) -> [Gauge; 4] {
        let one = |value: f64| vec![(Vec::new(), value)];
        let in_state = |state: &str| (vec![("state", state.to_owned())], self.splits().filter(|(_, it)| it.state == state).count() as f64);
        let stuck = self.splits().filter(|(_, split)| split.stuck).count();
        [
            ("cluster_partitions", "Partitions that own keys", one(self.rows.len() as f64)),
            ("cluster_largest_partition_bytes", "0 while none can split", one(self.largest_bytes().unwrap_or(0) as f64)),
            ("cluster_splits", "Splits that are wanted or have begun", ["waiting", "starting", "copying", "forking"].map(in_state).into()),
            ("cluster_splits_stuck", "Those of them that have lasted for an hour, and need an operator", one(stuck as f64)),
        ]
    }
}
