//! Cluster time against the clocks that make it: it never goes back, it is never later than most root voters' clocks ever
//! showed, and once all is well it goes on with them if most agree, and stands if they do not.
//!
//! Wrong first clocks excuse nothing once they are corrected: locks and expiry are then judged by the true ones. Cluster time from them
//! may go back, and the model of the root group checks that an acceptance does that.

use super::expiry::TimeReading;
use super::logs::Logs;
use crate::cluster::Cluster;
use crate::violation::Violation;
use consensus::Members;
use jepsen_like::scenario::Fault;
use protocol::{GroupId, NodeId, ROOT};
use std::time::Duration;

/// In which simulated time cluster time must have come as far as the clocks were, when all is well.
pub(super) const GOES_ON_WITHIN: Duration = Duration::from_secs(60);

/// In which simulated time the last mark by clocks that were set since is made.
pub(super) const LAST_MARK_WITHIN: Duration = Duration::from_secs(30);

/// For so long it is watched whether it stands: a few marks.
pub(super) const STANDS_FOR: Duration = Duration::from_secs(35);

/// How far readings may be from what the clocks show, in milliseconds: they are of a moment ago.
const READING_MS: u64 = 20_000;

/// While cluster time lags after a long stop, new objects are dated by the clocks, and so much later.
const AGE_MARGIN_MS: u64 = 30 * 60_000;

/// Cluster time as it was seen so far.
#[derive(Default)]
pub(super) struct ClusterTime {
    seen_ms: u64,
    /// The most that any clock has shown since wrong first clocks were corrected.
    fastest_ms: Option<u64>,
    /// The most that `seen_ms` and `fastest_ms` have both reached.
    reached_ms: u64,
}

impl ClusterTime {
    /// It is `now_ms` by the root group's log; most clocks of voters never showed more than `most_ms`.
    pub(super) fn judge(&mut self, now_ms: u64, most_ms: impl FnOnce() -> u64) -> Option<Violation> {
        let may_go_back = self.is_of_first_clocks();
        let before = std::mem::replace(&mut self.seen_ms, now_ms);
        self.reached_ms = self.reached_ms.max(now_ms.min(self.bound_ms()));
        if now_ms < before && !may_go_back {
            return Some(Violation::new("cluster-time-rises", format!("cluster time went back from {before} to {now_ms} ms")));
        }
        if now_ms == before {
            return None;
        }
        let most = most_ms();
        (now_ms > most).then(|| {
            let text = format!("cluster time is {now_ms} ms, and most root voters' clocks never showed more than {most} ms");
            Violation::new("cluster-time-of-most", text)
        })
    }

    pub(super) fn forget_first_clocks(&mut self) {
        (self.fastest_ms, self.reached_ms) = (Some(0), 0);
    }

    /// Looks at the clocks. Returns a time before which nothing was made that is seen from now on.
    pub(super) fn follow_clocks(&mut self, cluster: &Cluster) -> u64 {
        if let Some(fastest_ms) = &mut self.fastest_ms {
            *fastest_ms =
                cluster.machines.iter().map(|machine| machine.wall_ms().0).fold(runtime::time::wall_ms().max(*fastest_ms), u64::max);
        }
        if self.is_of_first_clocks() { cluster.slowest_wall_ms() - control::root::time::AGREE_MS } else { self.seen_ms }
    }

    fn is_of_first_clocks(&self) -> bool {
        self.seen_ms.saturating_sub(self.bound_ms()) > protocol::lifecycle::DAY_MS
    }

    /// Nothing may end by a later time, whatever the first clocks showed.
    pub(super) fn bound_ms(&self) -> u64 {
        self.fastest_ms.unwrap_or(u64::MAX)
    }

    /// The latest time by which a lock may have ended.
    pub(super) fn reached_ms(&self) -> u64 {
        self.reached_ms
    }

    pub(super) fn seen_ms(&self) -> u64 {
        self.seen_ms
    }
}

/// What expires is judged by readings of cluster time, which is never later than what most root voters' clocks ever showed, `most`.
pub(super) fn judge_readings(readings: &[(GroupId, TimeReading)], most: u64, has_stops: bool) -> Vec<Violation> {
    let is_ahead = |reading: TimeReading| match reading {
        TimeReading::OfAge(at_ms) if has_stops => at_ms > most + AGE_MARGIN_MS,
        TimeReading::OfAge(at_ms) | TimeReading::OfEnd(at_ms) => at_ms > most,
    };
    let text = |(group, reading): &(GroupId, TimeReading)| {
        format!("group {group} was told the time {reading:?}, and most root voters' clocks never showed more than {most} ms")
    };
    readings.iter().filter(|(_, reading)| is_ahead(*reading)).map(|one| Violation::new("expiry-by-cluster-time", text(one))).collect()
}

/// Whether a fault makes clocks wrong.
pub(super) fn is_of_clocks(fault: Fault) -> bool {
    matches!(fault, Fault::ClockSkew | Fault::ClockDrift | Fault::ClockJump | Fault::ClockFreeze)
}

/// For each voter of `root` what the wall clock of its machine shows, and the latest that it or a copy ever showed.
fn clocks<'a>(cluster: &'a Cluster, root: &'a Members) -> impl Iterator<Item = (u64, u64)> + 'a {
    let machine = |node: NodeId| cluster.machine_of(node).expect("voters live on nodes of the map");
    root.voters
        .iter()
        .map(move |voter| machine(voter.node))
        .map(move |index| (cluster.machines[index].wall_ms().0, cluster.latest_wall_ms(index)))
}

/// What most clocks of the root voters show now, as `root` has them.
pub(super) fn most_show(cluster: &Cluster, root: &Members) -> u64 {
    middle(clocks(cluster, root).map(|(shows, _)| shows).collect())
}

/// Whether most clocks of the root voters agree at present; `None` where that depends on how old their readings are.
pub(super) fn most_agree(cluster: &Cluster, root: &Members) -> Option<bool> {
    agree(clocks(cluster, root).map(|(shows, _)| shows).collect())
}

fn agree(mut shown: Vec<u64>) -> Option<bool> {
    shown.sort_unstable();
    let majority = shown.len() / 2 + 1;
    let apart = shown.windows(majority).map(|some| some[majority - 1] - some[0]).min()?;
    let bound = control::root::time::AGREE_MS;
    let near = apart.abs_diff(bound) < READING_MS;
    (!near).then_some(apart < bound)
}

/// What most clocks of the root voters never showed more than, as any configuration of the root group so far has them.
pub(super) fn most_showed(cluster: &Cluster, logs: &Logs) -> u64 {
    let latest = |root| middle(clocks(cluster, root).map(|(_, latest)| latest).collect());
    logs.configurations(ROOT, 0, u64::MAX).map(latest).max().expect("the founding one stays")
}

/// The one in the middle, the lower one of two: a minority lies on either side of it.
fn middle(mut shown: Vec<u64>) -> u64 {
    shown.sort_unstable();
    shown[(shown.len() - 1) / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_agree_if_most_are_close_together() {
        let now = 1_700_000_000_000;
        let of = |offsets: [u64; 5]| agree(offsets.map(|seconds| now + seconds * 1000).to_vec());
        assert_eq!(of([0, 900, 50, 600, 10]), Some(true));
        assert_eq!(of([0, 900, 100, 600, 10]), Some(false));
        assert_eq!(of([0, 900, 75, 600, 10]), None);
    }

    #[test]
    fn a_time_that_goes_back_or_runs_ahead_of_most_clocks_is_found() {
        let mut time = ClusterTime::default();
        let clocks = || middle(vec![500, 100, 300]);
        assert_eq!(time.judge(0, || unreachable!("it does not move")), None);
        assert_eq!(time.judge(300, clocks), None);
        assert_eq!(time.judge(300, || unreachable!("it does not move")), None);
        assert_eq!(time.judge(301, clocks).map(|found| found.check), Some("cluster-time-of-most".to_owned()));
        assert_eq!(time.judge(300, clocks).map(|found| found.check), Some("cluster-time-rises".to_owned()));
    }

    #[test]
    fn only_an_age_may_be_dated_ahead_of_the_clocks_and_only_after_a_stop() {
        let is_found = |reading, has_stops| !judge_readings(&[(GroupId(1), reading)], 300, has_stops).is_empty();
        assert!(!is_found(TimeReading::OfEnd(300), false) && is_found(TimeReading::OfEnd(301), true));
        assert!(is_found(TimeReading::OfAge(301), false) && !is_found(TimeReading::OfAge(300 + AGE_MARGIN_MS), true));
        assert!(is_found(TimeReading::OfAge(301 + AGE_MARGIN_MS), true));
    }
}
