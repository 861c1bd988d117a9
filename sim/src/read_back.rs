//! [`ReadBack`]: what clients read when a run's faults were over, kept to compare it with what they read after a later fault.
//!
//! A read warms caches and makes the store repair what it meets. So nothing is read again just before the later fault.

use crate::judge::{Judge, LivingSizes};
use jepsen_like::history::{Outcome, Recorder};
use jepsen_like::workload::{BucketContents, READER, Work};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The time for reading everything.
const PATIENCE: Duration = Duration::from_secs(180);

/// Use its async methods on the clients' machine.
pub(crate) struct ReadBack {
    work: Arc<Work>,
    recorder: Arc<Recorder>,
    /// A line for each listing, key, version and set of tags of the workloads.
    lines: BTreeSet<String>,
    /// A request of unknown outcome took effect after the clients had begun to read.
    is_outdated: bool,
}

impl ReadBack {
    /// `read` is the only result of [`Work::read_all`] so far, and `living` the judge's account from just before it.
    pub(crate) fn new(
        work: Arc<Work>,
        recorder: Arc<Recorder>,
        read: &BTreeMap<String, BucketContents>,
        living: LivingSizes,
        judge: &Judge,
    ) -> ReadBack {
        let of_workloads = |sizes: LivingSizes| sizes.into_iter().filter(|((bucket, _), _)| read.contains_key(bucket));
        let is_outdated = !of_workloads(living).eq(of_workloads(judge.living_sizes()));
        ReadBack { lines: lines(read, &recorder, 0), work, recorder, is_outdated }
    }

    /// Call it before the later fault. It reads only if a late write has changed the answers.
    pub(crate) async fn renewed(mut self) -> ReadBack {
        if self.is_outdated {
            (self.lines, self.is_outdated) = (self.read_all().await, false);
        }
        self
    }

    /// Reads everything through the gateways that are not `avoided`. Fails with some of the differences.
    pub(crate) async fn is_unchanged(&self, avoided: &BTreeSet<usize>) -> Result<(), String> {
        self.work.avoid_gateways(avoided.clone());
        let after = self.read_all().await;
        let changed = Vec::from_iter(self.lines.symmetric_difference(&after).take(4));
        changed.is_empty().ok_or_else(|| format!("clients read these only before or only after: {changed:?}"))
    }

    async fn read_all(&self) -> BTreeSet<String> {
        let earlier = self.recorder.history().operations.len();
        let read = self.work.read_all(PATIENCE).await;
        lines(&read, &self.recorder, earlier)
    }
}

/// Only the history has versions and tags. Its first operations, as many as `earlier`, belong to other reads.
fn lines(read: &BTreeMap<String, BucketContents>, recorder: &Recorder, earlier: usize) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for (bucket, contents) in read {
        lines.insert(format!("{bucket}: {:?}", contents.listed));
        lines.extend(contents.finals.iter().map(|(key, read)| format!("{bucket}/{key}: {read:?}")));
    }
    let reads = recorder.history().operations.into_iter().skip(earlier).filter(|read| read.client == READER);
    let versions = reads.filter(|read| matches!(read.outcome, Outcome::Found { .. } | Outcome::Tags { .. }));
    lines.extend(versions.map(|read| format!("{}/{} {:?}: {:?}", read.bucket, read.key, read.action, read.outcome)));
    lines
}
