//! Checks that every split comes to its end and leaves nothing behind, and that the ranges are then those of the root group's table (I14).

use super::Judge;
use super::logs::Logs;
use super::refoundings::RecoveredGroup;
use super::shadow::ShadowReplica;
use crate::plan::{Plan, SPLIT_LIMIT, may_stay_full};
use crate::violation::Violation;
use consensus::{GroupSpec, ReplicaStatus};
use control::PartitionTable;
use control::partitions::ChildState;
use jepsen_like::history::{History, Outcome};
use jepsen_like::scenario::When;
use metadata::split::SplitPhase;
use metadata::{Position, keys};
use protocol::{GroupId, ROOT};
use runtime::time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A learner may be silent for a minute, and a voter on a closed drive is replaced after another.
const SETTLED_WITHIN: Duration = Duration::from_secs(240);
const LOOK: Duration = Duration::from_millis(200);
/// A run without faults must complete so many splits.
const SPLITS_MIN: usize = 3;
/// The families whose rows begin with a position.
const OF_KEYS: [u8; 8] = [keys::OBJECTS, keys::UPLOADS, keys::ALIASES, keys::NULLS, keys::RESTORES, keys::TIERS, keys::LOSSES, keys::SHORT];

/// The partition table by the root group's log.
pub(super) fn table(logs: &Logs) -> PartitionTable {
    control::root::partitions::table(&logs.root().rows().rows())
}

/// The groups that were recovered. The former replicas of an abandoned child need not be kept: its parent has their rows.
pub(super) fn recovered_groups(logs: &Logs) -> BTreeMap<GroupId, RecoveredGroup> {
    let (table, mut recovered) = (table(logs), logs.founded_anew().clone());
    for row in table.rows().filter(|row| row.state == ChildState::Abandoned) {
        if let Some(child) = recovered.get_mut(&row.child) {
            child.former.clear();
        }
    }
    recovered
}

impl Judge {
    /// Whether the scenario asks for splits.
    pub fn has_splits(&self) -> bool {
        self.scenario.has_splits()
    }

    /// The partitions that own keys, each with its lineage.
    pub fn lineages(&self) -> BTreeMap<GroupId, GroupId> {
        self.advanced().logs.partitions().map(|shadow| (shadow.group, shadow.lineage())).collect()
    }

    /// The same, each with its present voters.
    pub(super) fn partitions(&self) -> Vec<GroupSpec> {
        let state = self.advanced();
        let partitions = state.logs.groups().filter(|group| *group != ROOT);
        partitions.map(|group| GroupSpec { group, voters: state.logs.members(group).voters.clone() }).collect()
    }

    /// All faults are healed, and no split begins any more. Waits until those that have begun are over.
    pub async fn splits_settle(&self, plan: &Plan) -> Vec<Violation> {
        if plan.faults.iter().any(|planned| planned.beyond) || may_stay_full(plan) || !self.advanced().logs.sees_all() {
            return Vec::new();
        }
        let deadline = time::now() + SETTLED_WITHIN;
        loop {
            let left = unfinished(&self.advanced().logs, &self.status());
            if left.is_empty() {
                break;
            }
            if time::now() >= deadline {
                let text = format!("{}; {}", left.join("; "), described(&self.advanced().logs));
                return vec![Violation::new("splits-end", text)];
            }
            time::sleep(LOOK).await;
        }
        let state = self.advanced();
        let misplaced =
            misplaced(&state.logs).map(|why| Violation::new("ranges-divide", format!("I14: {why}; {}", described(&state.logs))));
        let foreign = state.logs.partitions().filter_map(foreign_row).chain(shared_blob(&state.logs));
        misplaced.into_iter().chain(foreign.map(|text| Violation::new("foreign-rows-go", text))).collect()
    }

    /// A scenario whose only faults are at waypoints must split.
    fn must_split(&self, plan: &Plan) -> bool {
        let is_plain = self.scenario.changes.is_empty() && self.scenario.chores == Default::default();
        let has_only_waypoints = self.scenario.nemeses.iter().all(|one| matches!(one.when, When::On { .. }));
        plan.knobs.small_limits.contains(SPLIT_LIMIT) && is_plain && has_only_waypoints
    }

    /// Whether the scenario must split, has begun to, and has not completed a split yet.
    pub fn owes_a_split(&self, plan: &Plan) -> bool {
        self.must_split(plan) && {
            let table = table(&self.advanced().logs);
            table.rows().next().is_some() && table.active().next().is_none()
        }
    }

    /// Checks that a scenario that must split has done so. Without faults, its clients must have seen no error.
    pub fn has_split_unnoticed(&self, plan: &Plan, history: &History) -> Vec<Violation> {
        if !self.must_split(plan) {
            return Vec::new();
        }
        let (state, mut found, is_calm) = (self.advanced(), Vec::new(), self.scenario.nemeses.is_empty());
        let (made, least) = (table(&state.logs).active().count(), if is_calm { SPLITS_MIN } else { 1 });
        if made < least {
            found.push(Violation::new("partitions-split", format!("{made} splits were made, not {least}; {}", described(&state.logs))));
        }
        let mut failed =
            history.operations.iter().filter(|one| is_calm && matches!(one.outcome, Outcome::NotDone(_) | Outcome::Unknown(_)));
        found.extend(failed.next().map(|one| Violation::new("splits-go-unnoticed", format!("without any fault: {one:?}"))));
        found
    }

    /// How many splits were made and abandoned, if any was begun.
    pub fn split_tally(&self) -> Vec<(String, usize)> {
        let table = table(&self.advanced().logs);
        let count = |state| table.rows().filter(|row| row.state == state).count();
        let tally = [("splits", count(ChildState::Active)), ("splits abandoned", count(ChildState::Abandoned))];
        tally.into_iter().filter(|(_, count)| *count > 0).map(|(name, count)| (name.to_owned(), count)).collect()
    }
}

/// What is left to do of splits.
fn unfinished(logs: &Logs, status: &[ReplicaStatus]) -> Vec<String> {
    let (table, mut left) = (table(logs), Vec::new());
    let is_owner = |group: GroupId| logs.groups().any(|owner| owner == group);
    for row in table.rows() {
        let (child, parent) = (row.child, row.parent);
        if row.state.is_open() {
            left.push(format!("the split of {parent} to {child} is {}", row.state));
        }
        if is_owner(parent) && logs.members(parent).learners.iter().any(|learner| row.learners.contains(learner)) {
            left.push(format!("partition {parent} keeps a learner for {child}"));
        }
    }
    for shadow in logs.partitions() {
        let state = shadow.split();
        if state.phase != SplitPhase::Serving || state.awaits_range || state.pruning.is_some() {
            left.push(format!("partition {} is in {state:?}", shadow.group));
        }
    }
    for ReplicaStatus { group, replica, drive, .. } in status.iter().filter(|one| one.trouble.is_none()) {
        let was_learner = table.rows().any(|row| row.parent == *group && row.learners.iter().any(|learner| learner.replica == *replica));
        if !is_owner(*group) || (was_learner && !logs.members(*group).has_vote(*replica)) {
            left.push(format!("replica {replica} of group {group} still runs on {}", super::drives::name(*drive)));
        }
    }
    left
}

/// Where the ranges of a lineage leave a gap, overlap, or differ from the table's.
fn misplaced(logs: &Logs) -> Option<String> {
    let table = table(logs);
    if let Some(row) = table.active().find(|row| logs.groups().all(|owner| owner != row.child)) {
        return Some(format!("the table shows {} as active, and no partition leads to it", row.child));
    }
    logs.partitions().find_map(|shadow| {
        let (group, lineage, own) = (shadow.group, shadow.lineage(), &shadow.split().ownership);
        let active = || table.active().filter(|row| row.lineage == lineage);
        let mut borders: Vec<(Position, GroupId)> =
            active().map(|row| (Position::new(row.low.bucket, row.low.key.clone()), row.child)).collect();
        borders.sort();
        let place = borders.iter().position(|(_, child)| *child == group);
        let (low, next) = (place.map(|place| &borders[place].0), borders.get(place.map_or(0, |place| place + 1)));
        let due = (low, next.map(|(high, _)| high), next.map(|(_, next)| *next));
        let is = (own.range.low.as_ref(), own.range.high.as_ref(), own.next.as_ref().map(|next| next.group));
        (is != due || own.range.is_empty())
            .then(|| format!("partition {group} has the ends and successor {is:?}, and by the table {due:?}"))
    })
}

/// A row of a key that a pruned partition does not own.
fn foreign_row(shadow: &ShadowReplica) -> Option<String> {
    let mut found = None;
    for range in OF_KEYS.map(keys::family) {
        shadow.rows().rows().scan(&range.start, &range.end, &mut |row, _| {
            if keys::bucket_in(row).zip(keys::split(row)).is_some_and(|(bucket, (key, _))| !shadow.owns(bucket, &key)) {
                found = Some(format!("partition {} keeps the row {} in {:?}", shadow.group, row.escape_ascii(), shadow.split()));
            }
            found.is_none()
        });
    }
    found
}

/// A blob that two partitions reference. Either could collect it.
fn shared_blob(logs: &Logs) -> Option<String> {
    let (range, mut named, mut found) = (keys::family(keys::BLOBS), BTreeMap::new(), None);
    let audited: BTreeSet<Vec<u8>> = logs.left_to_the_audit().into_iter().map(keys::blob).collect();
    for shadow in logs.partitions() {
        shadow.rows().rows().scan(&range.start, &range.end, &mut |row, _| {
            if let Some(other) = named.insert(row.to_vec(), shadow.group).filter(|_| !audited.contains(row)) {
                found = Some(format!("partitions {other} and {} both have {} in their index of blobs", shadow.group, row.escape_ascii()));
            }
            found.is_none()
        });
    }
    found
}

/// The table and the partitions' ranges, for people.
fn described(logs: &Logs) -> String {
    let table = table(logs);
    let rows = table.rows().map(|row| format!("{} of {} above {}/{} is {}", row.child, row.parent, row.low.bucket, row.low.key, row.state));
    let end = |end: &Option<Position>| end.as_ref().map_or_else(String::new, |end| format!("{}/{}", end.bucket, end.key));
    let ranges = logs.partitions().map(|shadow| {
        let range = &shadow.split().ownership.range;
        format!("{} owns ({}, {}]", shadow.group, end(&range.low), end(&range.high))
    });
    format!("in the table {}; by the logs {}", rows.collect::<Vec<_>>().join(", "), ranges.collect::<Vec<_>>().join(", "))
}
