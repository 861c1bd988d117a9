//! Judges what the clients saw with the checkers of `jepsen_like`, and excuses what faults beyond the budget have cost.

use super::drives::Harm;
use super::ledger::{self, Ledger};
use super::{Judge, outages, refusals, shadow};
use crate::violation::Violation;
use jepsen_like::check;
use jepsen_like::history::{History, Operation};
use jepsen_like::workload::{self, BucketContents};
use std::collections::{BTreeMap, BTreeSet};

/// The version of partitions' commands from which on no version of a key shows an earlier time than the one before it.
const TIMES_KEPT_FROM: u32 = 2;

impl Judge {
    /// From `at_us` on, the next read of a slot fails on each of so many `drives`.
    pub fn reads_fail(&self, drives: usize, at_us: u64) {
        if drives > self.cluster.bootstrap.scheme.parity() {
            self.state.lock().expect("nothing panics under this lock").failed_reads_us.push(at_us);
        }
    }

    /// Keys of a bucket that faults beyond the budget have cost.
    fn lost_keys<'a>(&self, bucket: &str, ledger: &'a Ledger) -> BTreeSet<&'a str> {
        if !self.beyond_budget() {
            return BTreeSet::new();
        }
        let state = self.state.lock().expect("nothing panics under this lock");
        let id = node_server::inspect::bucket(state.logs.root().rows(), bucket).map(|bucket| bucket.id);
        ledger.lost().filter(|line| Some(line.bucket) == id).map(|line| line.key.as_str()).collect()
    }

    /// Which of `keys` are unavailable because faults beyond the budget cost their group its quorum. Includes absent keys.
    fn out_of_reach<'a>(&self, bucket: &str, keys: impl Iterator<Item = &'a String>) -> BTreeSet<&'a str> {
        if !self.beyond_budget() {
            return BTreeSet::new();
        }
        let state = self.state.lock().expect("nothing panics under this lock");
        let lacking = ledger::without_quorum(&Harm::now(&self.drives(), &self.cluster), &state.logs);
        let Some(bucket) = node_server::inspect::bucket(state.logs.root().rows(), bucket) else { return BTreeSet::new() };
        let lineage = |key: &str| bucket.partitions.of_hash(protocol::key_hash(bucket.id, key)).expect("a bucket has partitions");
        let is_silent = |key: &&str| state.logs.owner(lineage(key), bucket.id, key).is_some_and(|owner| lacking.contains(&owner));
        keys.map(String::as_str).filter(is_silent).collect()
    }

    /// Whether a write was applied at a version of commands that holds its time back behind that of what it replaces.
    fn keeps_times(&self, operation: &Operation) -> bool {
        // Revisions of two partitions may be the same: values are not.
        let Some(name) = operation.writes().map(|value| format!("{}:{}", value.id, value.bytes)) else { return false };
        let state = self.state.lock().expect("nothing panics under this lock");
        let is_named = |version: &shadow::Version| version.value.as_ref() == Some(&name);
        let written = state.logs.find(&operation.key, |written| written.version.as_ref().is_some_and(is_named));
        written.is_some_and(|(_, written)| written.applied_at >= TIMES_KEPT_FROM)
    }

    /// What the clients saw. Beyond the budget, keys may be unreadable that the ledger calls lost or that are out of reach, and no others.
    pub(super) fn judge_history(&self, history: &History, read_back: &BTreeMap<String, BucketContents>, ledger: &Ledger) -> Vec<Violation> {
        let (mut violations, mut found): (Vec<check::Violation>, Vec<Violation>) = (Vec::new(), Vec::new());
        let rollback = self.state.lock().expect("nothing panics under this lock").rollback.clone();
        let readings = rollback.map(|rollback| [rollback.before(history), rollback.after(history)]);
        let readings = readings.as_ref().map_or(std::slice::from_ref(history), |both| &both[..]);
        for (bucket, BucketContents { finals, listed }) in read_back {
            let lost = self.lost_keys(bucket, ledger);
            let mut unsound = check::read_back(&readings[readings.len() - 1], bucket, finals);
            let silent = self.out_of_reach(bucket, finals.keys());
            let excused = |key: &str| lost.contains(key) || silent.contains(key);
            unsound.retain(|violation| !matches!(violation, check::Violation::Unreadable { key, .. } if excused(key)));
            violations.extend(unsound);
            found.extend(ledger::readable_though_lost(&lost, finals));
            match listed {
                Ok(listed) => violations.extend(check::listing(finals, listed)),
                Err(_) if !silent.is_empty() || (self.beyond_budget() && ledger.0.iter().any(|line| line.without_quorum)) => {}
                Err(error) => found.push(Violation::new("listable-at-the-end", format!("no listing of {bucket}: {error}"))),
            }
        }
        if !self.beyond_budget() {
            found.extend(refusals::judge(history, &self.state.lock().expect("nothing panics under this lock").failed_reads_us));
        }
        if let Some(most) = self.scenario.expect.outages_max {
            found.extend(outages::judge(history, most));
        }
        violations.extend(readings.iter().flat_map(|history| self.judge_answers(history)));
        found.extend(violations.iter().map(|violation| Violation::new(violation.check(), violation.to_string())));
        found
    }

    /// Whether the answers agree with each other, and with the models.
    fn judge_answers(&self, history: &History) -> Vec<check::Violation> {
        let mut violations = check::answers(history);
        violations.extend(check::times(history, |operation| self.keeps_times(operation)));
        if self.scenario.expect.linearizable {
            violations.extend(check::linearizable(history));
            violations.extend(check::model::uploads(history));
            violations.extend(check::model::versions(history));
            let founded = workload::buckets(&self.scenario);
            violations.extend(check::model::buckets(history, &founded.iter().map(String::as_str).collect::<Vec<_>>()));
        }
        if self.scenario.expect.listings_complete {
            violations.extend(check::listings(history));
        }
        violations
    }
}
