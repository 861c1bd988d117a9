//! What an operator does about clocks: correct those of the first start, accept them, and synchronize those that have jumped.
//! After a long stop it does nothing, because cluster time must catch up by itself.

use crate::cluster::Cluster;
use crate::judge::Judge;
use crate::plan::Plan;
use crate::violation::Violation;
use control::clock::ClockDoubt;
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

/// Clocks that are no further apart certainly agree, however old their readings are.
const AGREE_WITHIN_MS: u64 = 55_000;
/// Clocks confirm a gap in two minutes. A new root voter must watch them anew, and the balance may bring one.
const CATCHES_UP_WITHIN: Duration = Duration::from_mins(5);
/// Cluster time is current if it lags by no more than one mark can close.
const CURRENT_MS: u64 = control::root::time::STEP_MS_MAX;
/// What a lag must shrink by in [`CATCHES_UP_WITHIN`] if it is too long to be confirmed: two minutes at 30 times real speed.
const UNHURRIED_MS: u64 = 30 * 120_000;

/// The longest gap that the store closes after two minutes of running, as the manual says.
pub fn confirmed_gap_ms_max(has_time_service: bool) -> u64 {
    if has_time_service { 8 * DAY_MS } else { DAY_MS }
}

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

/// The long stops and all faults are over. The store must not doubt its clocks, and cluster time must catch up as fast as the manual says.
/// Call it on the operator's machine. `were_set`: faults have set clocks, which may rightly delay the time that ends locks by a day.
pub async fn catches_up(cluster: Arc<Cluster>, has_time_service: bool, were_set: bool) -> Option<Violation> {
    let slowest_ms = cluster.slowest_wall_ms();
    // Cluster time stands still under clocks that disagree, which `cluster-time-held` judges.
    if cluster.machines.iter().any(|machine| machine.wall_ms().0 > slowest_ms + AGREE_WITHIN_MS) {
        return None;
    }
    crate::armed::note("cluster-time-catches-up");
    let operator = cluster.following_operator();
    let deadline = time::now() + CATCHES_UP_WITHIN;
    let mut goal_ms = None;
    loop {
        let answer = operator.control().clock_status(time::now() + Duration::from_secs(5)).await;
        if let Ok(status) = &answer {
            if matches!(status.doubt, Some(ClockDoubt::Behind | ClockDoubt::Jumped)) {
                return Some(Violation::new("cluster-time-catches-up", format!("a stop of under 30 days needs an acceptance: {status:?}")));
            }
            let reached_ms = if were_set { status.cluster_ms } else { status.reached_ms };
            let is_confirmed = slowest_ms.saturating_sub(reached_ms) + UNHURRIED_MS < confirmed_gap_ms_max(has_time_service);
            if reached_ms >= *goal_ms.get_or_insert(if is_confirmed { slowest_ms - CURRENT_MS } else { reached_ms + UNHURRIED_MS }) {
                return None;
            }
        }
        if time::now() >= deadline {
            let text = format!("{CATCHES_UP_WITHIN:?} after the faults, cluster time has not reached {goal_ms:?} ms: {answer:?}");
            return Some(Violation::new("cluster-time-catches-up", text));
        }
        time::sleep(Duration::from_secs(2)).await;
    }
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
