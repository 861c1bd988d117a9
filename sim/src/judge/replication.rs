//! What the judge knows of replication: whether tasks agree with their indexes, counts and versions, and what another cluster has sent.

use super::Judge;
use super::usage::scan;
use consensus::rows::MemoryRows;
use metadata::keys;
use metadata::replication::rows::{Link, Outcome, Queue, Task, TaskCounts, VersionPlace};
use std::collections::BTreeSet;

impl Judge {
    /// Whether a quorum has ever synced a version of `key` with this `x-amz-meta-value` and unquoted ETag.
    pub fn has_committed(&self, key: &str, value: &str, etag: &str) -> bool {
        let is_it = |version: &super::shadow::Version| version.value.as_deref() == Some(value) && version.etag == etag;
        self.advanced().logs.find(key, |written| written.version.as_ref().is_some_and(is_it)).is_some()
    }

    /// Whether a worker has ever given up the version of `key` with this `x-amz-meta-value`, in doubt whether the remote has it.
    pub fn has_given_up(&self, key: &str, value: &str) -> bool {
        let state = self.advanced();
        let is_it = |written: &super::shadow::ShadowWrite| {
            written.version.as_ref().is_some_and(|version| version.value.as_deref() == Some(value))
                && state.logs.partitions().any(|shadow| shadow.given_up.contains(&written.row))
        };
        state.logs.find(key, is_it).is_some()
    }

    /// How many writes of another cluster reached a log, also repeated and refused ones.
    pub fn replicas_received(&self) -> usize {
        self.advanced().logs.partitions().map(|shadow| shadow.replicas_received).sum()
    }

    /// Where the replication rows of any partition disagree now. At the end of a run no task is left to judge.
    pub fn task_differences(&self) -> Vec<String> {
        self.advanced().logs.partitions().flat_map(|shadow| differences(shadow.rows())).collect()
    }
}

/// Where the replication rows of one partition disagree.
pub(super) fn differences(rows: &MemoryRows) -> Vec<String> {
    let mut found = Vec::new();
    for (row, _, links) in scan::<Vec<Link>>(rows, keys::family(keys::LINKS)) {
        let bucket = keys::bucket_in(&row).expect("a row of links names its bucket");
        for link in links {
            let mut places = BTreeSet::new();
            let mut wrong = |what: String| found.push(format!("the link of bucket {bucket} to {} has {what}", link.remote));
            for (queue, said) in [(Queue::Pending, link.pending), (Queue::Failed, link.failed)] {
                let (mut counted, mut index) = (TaskCounts::default(), BTreeSet::new());
                for (row, _, task) in scan::<Task>(rows, link.id.rows(queue.tasks())) {
                    counted = TaskCounts { versions: counted.versions + 1, bytes: counted.bytes + task.bytes };
                    index.insert((link.id.index_row(task.queue(), task.sequence), VersionPlace::of(&row)));
                    if !places.insert(VersionPlace::of(&row)) {
                        wrong("two tasks for one version".to_owned());
                    }
                }
                if counted != said {
                    wrong(format!("{counted:?} {queue:?}, and counts {said:?}"));
                }
                if !scan::<VersionPlace>(rows, link.id.rows(queue.index())).map(|(row, _, place)| (row, place)).eq(index) {
                    wrong(format!("an index that differs from its {queue:?} tasks"));
                }
            }
            places.extend(scan::<Outcome>(rows, link.id.rows(keys::OUTCOMES)).map(|(row, ..)| VersionPlace::of(&row)));
            if places.iter().any(|place| rows.rows().get(&place.object_row(bucket)).is_none()) {
                wrong("a task or an outcome without its version".to_owned());
            }
        }
    }
    found
}
