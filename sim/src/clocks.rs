//! What an operator does about clocks: correct those of the first start, accept them, and synchronize those that have jumped.

use crate::cluster::Cluster;
use crate::judge::Judge;
use crate::plan::Plan;
use crate::violation::Violation;
use jepsen_like::scenario::{Fault, Protection};
use protocol::lifecycle::DAY_MS;
use runtime::side::Clock;
use runtime::time::{self, Instant};
use std::sync::Arc;
use std::time::Duration;

/// Time for cluster time and the first marks of age.
const WRONG_FOR: Duration = Duration::from_secs(35);
/// After this no reading of the wrong clocks counts.
const READINGS_LAST: Duration = Duration::from_secs(25);
/// Faults set no two clocks further apart.
const APART_MAX: Duration = Duration::from_mins(30);

/// Sets all clocks so many days from the true time.
pub fn set_all(cluster: &Cluster, days: i64) {
    cluster.machines.iter().for_each(|machine| machine.set_clock(Clock { offset_ms: days * DAY_MS as i64, ..Clock::default() }));
}

/// Lets the cluster run with its first clocks, and corrects them.
pub async fn correct_first(cluster: &Cluster, judge: &Judge) {
    time::sleep(WRONG_FOR).await;
    set_all(cluster, 0);
    time::sleep(READINGS_LAST).await;
    judge.forget_first_clocks();
}

/// From `from` on, repeats `clock accept --apply` until cluster time is not in doubt.
pub async fn accept(cluster: Arc<Cluster>, from: Instant) -> Option<Violation> {
    time::sleep_until(from).await;
    let (operator, soon) = (cluster.following_operator(), || time::now() + Duration::from_secs(5));
    for _ in 0..120 {
        match operator.control().clock_status(soon()).await {
            Ok(status) if status.doubt.is_some() => _ = operator.control().accept_clock(&status, soon()).await,
            Ok(status) if status.clocks_ms.is_some() => return None,
            _ => {}
        }
        time::sleep(Duration::from_secs(1)).await;
    }
    Some(Violation::new("cluster-time-goes-on", "the clocks are right, and cannot be accepted"))
}

/// Undoes the jumps, and waits until the slowest clock has reached the present cluster time: until then it delays locks and expiry.
pub async fn synchronize(cluster: &Cluster, judge: &Judge, plan: &Plan) {
    if plan.faults.iter().any(|planned| planned.fault == Fault::ClockJump) {
        set_all(cluster, 0);
        time::sleep(READINGS_LAST).await;
    }
    // An archive restore counts from its gateway's clock, if that is ahead.
    let has_restores = plan.scenario().is_ok_and(|scenario| scenario.has_protection(Protection::Classes));
    let shown = (0..cluster.machines.len()).filter(|_| has_restores).map(|index| cluster.latest_wall_ms(index));
    let ahead = Duration::from_millis(shown.fold(judge.cluster_time_ms(), u64::max).saturating_sub(cluster.slowest_wall_ms()));
    if !ahead.is_zero() {
        time::sleep(ahead.min(APART_MAX)).await;
    }
}
