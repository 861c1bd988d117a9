//! [`DriveLag`]: tells a leader's slow drive from one that is only as busy as the others. Knows neither Raft nor a clock.
//!
//! A leader cannot answer before its own drive has synced an entry. The drive *lags* while it lacks an entry that a majority of the others
//! has. On busy disks that is normal: one sync takes milliseconds, and the next waits seconds for shards or a checkpoint. A handover would
//! not help there, and its election needs several such syncs in a row. So the lag is compared with the longest time that the majority
//! itself has needed lately.
//!
//! Always holds: a drive is slow once it lags by [`WORKING_LAG_MAX`], or by [`STALLED_LAG_MAX`] if it stands still.

use runtime::rpc::flow::lag_after;
use runtime::time::Instant;
use std::time::Duration;

/// The lag that is always tolerated. A checkpoint delays a healthy drive for less.
pub(super) const LAG_MIN: Duration = Duration::from_millis(500);
/// Where the majority is slow too, a drive may lag by a multiple of their time, up to this.
const WORKING_LAG_MAX: Duration = Duration::from_secs(10);
/// The same for a drive that stands still.
const STALLED_LAG_MAX: Duration = Duration::from_secs(3);
/// "Lately" is between one and two such periods. In its first one a leader knows too little of the others to leave a working drive.
pub(super) const PERIOD: Duration = Duration::from_secs(10);

/// The indexes of a leader's log at a tick.
#[derive(Clone, Copy)]
pub(super) struct LogIndexes {
    pub last: u64,
    pub committed: u64,
    /// Durable on the leader's own drive.
    pub persisted: u64,
}

/// What a leader has measured in one term.
pub(super) struct DriveLag {
    pub term: u64,
    leads_since: Instant,
    /// An entry that a majority has and the own drive lacks, and since when.
    lacking: Option<(u64, Instant)>,
    /// An entry that no majority has yet, and since when.
    timed: Option<(u64, Instant)>,
    /// The longest time that a majority needed for an entry, in the previous period and in this one.
    majority_times: [Duration; 2],
    period_end: Instant,
}

impl DriveLag {
    pub(super) fn new(term: u64, now: Instant) -> DriveLag {
        DriveLag { term, leads_since: now, lacking: None, timed: None, majority_times: [Duration::ZERO; 2], period_end: now + PERIOD }
    }

    /// Count a tick. Returns the drive's lag if that makes it slow. `is_stalled` says whether it stands still.
    pub(super) fn tick(&mut self, log: LogIndexes, is_stalled: bool, now: Instant) -> Option<Duration> {
        let tolerated = lag_after(self.time_majority(log, now), LAG_MIN);
        self.lacking.take_if(|(index, _)| *index <= log.persisted);
        if log.committed <= log.persisted {
            return None;
        }
        let (_, since) = *self.lacking.get_or_insert((log.committed, now));
        let lag = now.saturating_duration_since(since);
        let is_slow = if is_stalled {
            lag >= tolerated.min(STALLED_LAG_MAX)
        } else {
            lag >= tolerated.min(WORKING_LAG_MAX) && now >= self.leads_since + PERIOD
        };
        is_slow.then_some(lag)
    }

    /// Returns the longest time that a majority has needed lately, to about a tick.
    fn time_majority(&mut self, log: LogIndexes, now: Instant) -> Duration {
        if now >= self.period_end {
            self.majority_times = [self.majority_times[1], Duration::ZERO];
            self.period_end = now + PERIOD;
        }
        if let Some((_, since)) = self.timed {
            self.majority_times[1] = self.majority_times[1].max(now.saturating_duration_since(since));
        }
        self.timed.take_if(|(index, _)| *index <= log.committed);
        if log.committed < log.last {
            self.timed.get_or_insert((log.last, now));
        }
        self.majority_times[0].max(self.majority_times[1])
    }
}

// A simulation build has no clock outside a simulation.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    const TICK_MS: u64 = 100;

    /// When a new leader first finds its drive slow, in ms. Each entry has three times: when it is logged, when a majority has it, and when
    /// the own drive has.
    fn slow_at(entries: &[[u64; 3]], is_stalled: bool) -> Option<u64> {
        let start = runtime::time::now();
        let mut lag = DriveLag::new(1, start);
        (0..600).map(|tick| tick * TICK_MS).find(|ms| {
            let [last, committed, persisted] = [0, 1, 2].map(|nth| entries.iter().filter(|times| times[nth] <= *ms).count() as u64);
            lag.tick(LogIndexes { last, committed, persisted }, is_stalled, start + Duration::from_millis(*ms)).is_some()
        })
    }

    #[test]
    fn a_drive_may_lag_by_half_a_second_behind_a_quick_majority() {
        assert_eq!(slow_at(&[[20_000, 20_000, 20_500], [20_400, 20_400, 20_900]], false), None);
        assert_eq!(slow_at(&[[20_000, 20_000, 20_600]], false), Some(20_500));
    }

    #[test]
    fn a_quick_commit_does_not_hide_that_the_majority_was_slow_lately() {
        let lags_at = |ms| slow_at(&[[12_000, 13_000, 13_000], [14_000, 14_100, 14_100], [ms, ms, ms + 3000]], false);
        assert_eq!([15_000, 23_000, 33_000].map(lags_at), [None, None, Some(33_500)]);
    }

    #[test]
    fn the_tolerance_has_a_limit_which_is_lower_for_a_drive_that_stands_still() {
        let entries = [[10_000, 15_000, u64::MAX]];
        assert_eq!([false, true].map(|is_stalled| slow_at(&entries, is_stalled)), [Some(25_000), Some(18_000)]);
    }

    #[test]
    fn a_new_leader_leaves_only_a_drive_that_stands_still() {
        let entries = [[1000, 1000, u64::MAX]];
        assert_eq!([false, true].map(|is_stalled| slow_at(&entries, is_stalled)), [Some(10_000), Some(1500)]);
    }
}
