//! Checks that the space of all deleted data is reclaimed soon after the last fault.

use super::logs::Logs;
use super::{Judge, redundancy};
use crate::plan::Plan;
use crate::violation::Violation;
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::scenario::{Fault, Scenario};
use metadata::keys;
use protocol::GroupId;
use runtime::side::Machine;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Between two looks, and the longest wait for an answer.
const LOOK: Duration = Duration::from_secs(2);
const ANSWER: Duration = Duration::from_secs(5);

/// Between two questions for the interval of the metadata copies. An interval lasts at least a minute, so none is missed.
const INTERVAL_LOOK: Duration = Duration::from_secs(30);

/// These faults can cost a slot its tombstones, and only the audit deletes those shards again.
const LEAVE_GARBAGE: [Fault; 5] = [Fault::OldDriveCopy, Fault::LostWrite, Fault::MisdirectedWrite, Fault::BitRot, Fault::SectorError];

/// Whether the queues must be empty at the end of a run of `plan`: the scenario says so, or every slot comes back.
pub(super) fn is_expected(scenario: &Scenario, plan: &Plan) -> bool {
    scenario.expect.queues_empty || (loses_no_tombstones(plan) && redundancy::expected(scenario, plan).is_some())
}

/// For how long deleted data rightly stays: its grace period, and with the default one also until the metadata copies are renewed.
async fn fetch_delay(judge: &Judge, machine: &Machine, plan: &Plan) -> Duration {
    let grace_period = Duration::from_millis(plan.knobs.collect_after_ms);
    if grace_period < node_local::settings::COLLECT_AFTER {
        return grace_period;
    }
    let cluster = judge.cluster.clone();
    let status = machine.spawn(async move { cluster.operator().brief_overview(&[], now() + ANSWER).await }).await;
    grace_period + Duration::from_secs(status.metadata_copies().iter().map(|copy| copy.every_s).max().unwrap_or(0))
}

/// Whether all that is deleted in a run of `plan` can be collected, and stays deleted.
pub(super) fn loses_no_tombstones(plan: &Plan) -> bool {
    plan.faults.iter().all(|planned| !planned.beyond && !LEAVE_GARBAGE.contains(&planned.fault))
}

/// How many entries all queues have.
fn entries(logs: &Logs) -> usize {
    let queue = keys::family(keys::GARBAGE);
    let mut entries = 0;
    for partition in logs.partitions() {
        partition.rows().rows().scan(&queue.start, &queue.end, &mut |_, _| {
            entries += 1;
            true
        });
    }
    entries
}

/// As [`judge`], with a deadline that is `within` after the time for which deleted data rightly stays.
///
/// A partition's new leader does not know how long the garbage has waited, and begins that wait anew. The balance of leaders can cause
/// that minutes after the last fault, so the check then waits once more. Leaders that keep changing get no third chance.
pub(super) async fn judge_after_delay(judge: &Judge, machine: &Machine, plan: &Plan, within: Duration) -> Vec<Violation> {
    let terms = partition_terms(judge);
    let found = judge_after_one_delay(judge, machine, plan, within).await;
    if found.is_empty() || partition_terms(judge) == terms { found } else { judge_after_one_delay(judge, machine, plan, within).await }
}

/// The highest term that each partition has on any running node.
fn partition_terms(judge: &Judge) -> BTreeMap<GroupId, u64> {
    let nodes = judge.cluster.members().filter_map(|index| judge.cluster.node(index));
    let mut terms = BTreeMap::new();
    for replica in nodes.flat_map(|node| node.host().status()).filter(|replica| replica.group != protocol::ROOT) {
        let term = terms.entry(replica.group).or_insert(0);
        *term = replica.term.max(*term);
    }
    terms
}

/// A copy that begins within the grace period of a deletion does not release it. The deletion then waits for the interval of that new
/// copy, which may be longer than the one before. So the longest interval that the store announces during the wait counts.
async fn judge_after_one_delay(judge: &Judge, machine: &Machine, plan: &Plan, within: Duration) -> Vec<Violation> {
    let fetch_delay_ms = async || fetch_delay(judge, machine, plan).await.as_millis() as u64;
    let longest_ms = AtomicU64::new(fetch_delay_ms().await);
    let begun = now();
    let watching = async {
        loop {
            sleep(INTERVAL_LOOK).await;
            longest_ms.fetch_max(fetch_delay_ms().await, Ordering::Relaxed);
        }
    };
    let judging = async {
        loop {
            let delay_ms = longest_ms.load(Ordering::Relaxed);
            let found = self::judge(judge, machine, begun + Duration::from_millis(delay_ms) + within).await;
            if found.is_empty() || longest_ms.load(Ordering::Relaxed) == delay_ms {
                return found;
            }
        }
    };
    runtime::select! {
        found = judging => found,
        never = watching => never,
    }
}

/// Wait until the queues of all partitions are empty: until `deadline`, or longer while they shrink. Asks as an operator on `machine`.
pub(super) async fn judge(judge: &Judge, machine: &Machine, deadline: Instant) -> Vec<Violation> {
    crate::armed::note("space-returns");
    let partitions = judge.partitions();
    let mut deadline = ProgressDeadline::new(deadline);
    loop {
        let (cluster, partitions) = (judge.cluster.clone(), partitions.clone());
        let full: Vec<GroupId> = machine
            .spawn(async move {
                let operator = cluster.operator();
                let mut full = Vec::new();
                for spec in partitions {
                    let partition = spec.group;
                    let has_garbage = if cluster.bootstrap.partitions.contains(&partition) {
                        operator.has_garbage(partition, now() + ANSWER).await.unwrap_or(true)
                    } else {
                        // The operator's client may know only the founding groups.
                        let walks = metadata::Walks::new(consensus::Client::new(cluster.line(), vec![spec]));
                        !walks.garbage(partition, None, 1, now() + ANSWER).await.is_ok_and(|queued| queued.is_empty())
                    };
                    if has_garbage {
                        full.push(partition);
                    }
                }
                full
            })
            .await;
        if full.is_empty() {
            return Vec::new();
        }
        let queued = entries(&judge.advanced().logs);
        if deadline.has_passed_with(queued, now()) {
            let text = |partition: &GroupId| {
                Violation::new("space-returns", format!("what was deleted in partition {partition} has its bytes still, and {deadline}"))
            };
            return full.iter().map(text).collect();
        }
        sleep(LOOK).await;
    }
}
