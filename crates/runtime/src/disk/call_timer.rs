//! [`CallTimer`]: times the calls to a drive, which gives its latency and errors, and shows when it hangs.
//!
//! Always holds: the age of a call is counted in ticks, never as a difference of two times. So a paused process finds no drive hung.

use super::stall::{Pace, PendingCalls};
use super::{Error, Result};
use crate::ticks::TICK;
use crate::time::{now, since, sleep};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// A drive hangs if a call is this many seconds old, and no sync has ended meanwhile.
const HUNG_S: u64 = 20;
/// The stall after which a drive hangs.
pub const HUNG_AFTER: Duration = Duration::from_secs(HUNG_S);
/// The same although other syncs end. A sound drive may need long for a large file.
const HUNG_BESIDE_SYNCS_S: u64 = 50;
/// About so many of the latest calls make up a latency.
const AVERAGED_CALLS: u32 = 16;
/// Why a drive is closed after [`CallTimer::revoke`].
pub(super) const REVOKED: &str = "the start begins again without a drive that hangs";

/// What is known of a drive's calls since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct CallTimes {
    /// The moving average of reads, including those from the page cache. `None` before the first.
    pub read: Option<Duration>,
    /// The same for syncs of files.
    pub sync: Option<Duration>,
    /// Calls that failed with [`Error::Io`].
    pub errors: u64,
    /// The age of the oldest call that has not returned, in seconds; 0 if there is none.
    pub pending_s: u64,
    /// Seconds since a sync of a file last succeeded.
    pub unsynced_s: u64,
}

impl CallTimes {
    /// For how many seconds a call has waited while no sync ended.
    pub fn stalled_s(&self) -> u64 {
        self.pending_s.min(self.unsynced_s)
    }

    /// Whether the drive should count as away until its calls return.
    pub fn is_hung(&self) -> bool {
        self.stalled_s() >= HUNG_S || self.pending_s >= HUNG_BESIDE_SYNCS_S
    }
}

/// The timer of a drive that [`wrap`](super::timed::wrap) made. Its methods never wait for the drive.
#[derive(Default)]
pub struct CallTimer(Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    pub pending: PendingCalls,
    times: CallTimes,
    ended_calls: u64,
    pub pace: Pace,
    /// The latest syncs, each without the time that the drive's load explains.
    pub idle_syncs: [Duration; AVERAGED_CALLS as usize],
    pub label: String,
    pub is_revoked: bool,
}

impl CallTimer {
    /// The drive's owner calls this once a second.
    pub fn tick(&self) {
        let mut state = self.state();
        state.pending.count_second();
        state.times.unsynced_s += 1;
    }

    /// The figures at this moment.
    pub fn times(&self) -> CallTimes {
        let state = self.state();
        CallTimes { pending_s: state.pending.oldest_s(), ..state.times }
    }

    /// How many calls have returned, with or without success. While it stays the same, this process has not used the drive.
    pub fn ended_calls(&self) -> u64 {
        self.state().ended_calls
    }

    /// The least that any of the last 16 syncs took beyond what its bytes and the drive's other calls explain. Zero before the 16th.
    /// Unlike an average, it rises neither with load nor after a single stall.
    pub fn least_sync(&self) -> Duration {
        self.state().idle_syncs.iter().copied().min().unwrap_or_default()
    }

    /// Ends once the drive has stood still for `limit`. It counts the ticks itself, so it is for a drive that nothing else watches.
    pub async fn count_until_stalled(&self, limit: Duration) {
        let mut counted = Duration::ZERO;
        while self.stall() < limit {
            sleep(TICK).await;
            self.tick_stall();
            counted += TICK;
            if counted.subsec_nanos() == 0 {
                self.tick();
            }
        }
    }

    /// Closes this wrapper and its files, but not the wrapped drive. Once it is [idle](Self::until_idle), that drive is as a killed
    /// process would leave it, and may be wrapped again.
    pub fn revoke(&self) {
        self.state().is_revoked = true;
    }

    /// Whether all calls have returned.
    pub fn is_idle(&self) -> bool {
        self.state().pending.count() == 0
    }

    /// Ends when all calls have returned.
    pub async fn until_idle(&self) {
        while !self.is_idle() {
            sleep(TICK).await;
        }
    }

    /// Called once in each [`TICK`].
    pub(crate) fn tick_stall(&self) {
        self.state().pending.count_tick();
    }

    /// For how long the drive has stood still.
    pub(super) fn stall(&self) -> Duration {
        let times = self.times();
        if times.is_hung() { Duration::from_secs(times.pending_s) } else { self.state().pending.stall() }
    }

    pub(super) fn transfer_time(&self, bytes: usize) -> Duration {
        self.state().pace.transfer_time(bytes as u64)
    }

    pub(super) fn track<T>(&self, call: impl FnOnce() -> Result<T>) -> Result<T> {
        self.measure(Duration::ZERO, call, |_, _| {})
    }

    /// Makes the call, and gives its duration to `record` if it succeeds. `allowance` is the time that its bytes and seeks may take.
    pub(super) fn measure<T>(
        &self,
        allowance: Duration,
        call: impl FnOnce() -> Result<T>,
        record: impl FnOnce(&mut State, Duration),
    ) -> Result<T> {
        let id = {
            let mut state = self.state();
            if state.is_revoked {
                return Err(Error::Closed { drive: state.label.clone(), reason: REVOKED.to_owned() });
            }
            state.pending.begin(allowance)
        };
        let begun = now();
        let outcome = call();
        let (took, mut state) = (since(begun), self.state());
        state.pending.end(id, took);
        state.ended_calls += 1;
        match &outcome {
            Ok(_) => record(&mut state, took),
            Err(error) => state.times.errors += u64::from(matches!(error, Error::Io { .. })),
        }
        outcome
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

pub(super) fn record_read(State { times, .. }: &mut State, took: Duration) {
    times.read = Some(average(times.read, took));
}

pub(super) fn record_sync(State { times, pending, .. }: &mut State, took: Duration) {
    pending.note_progress();
    (times.sync, times.unsynced_s) = (Some(average(times.sync, took)), 0);
}

fn average(former: Option<Duration>, took: Duration) -> Duration {
    former.map_or(took, |former| (former * (AVERAGED_CALLS - 1) + took) / AVERAGED_CALLS)
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_drive_hangs_until_its_call_returns_and_gets_longer_while_other_syncs_end() {
        for (syncs, limit_s) in [(false, HUNG_S), (true, HUNG_BESIDE_SYNCS_S)] {
            let timer = CallTimer::default();
            (0..100).for_each(|_| timer.tick());
            let failed = timer.track::<()>(|| {
                for _ in 0..limit_s {
                    assert!(!timer.times().is_hung());
                    timer.measure(Duration::ZERO, || Ok(()), if syncs { record_sync } else { record_read })?;
                    timer.tick();
                }
                assert!(timer.times().is_hung() && timer.stall().as_secs() == limit_s);
                Err(Error::Io { drive: String::new(), name: String::new(), offset: 0, reason: String::new() })
            });
            assert!(failed.is_err() && !timer.times().is_hung() && timer.times().errors == 1);
            assert_eq!(timer.ended_calls(), limit_s + 1);
        }
    }
}
