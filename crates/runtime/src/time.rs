//! Monotonic time for waiting, wall time for showing. No invariant may depend on either.
//!
//! Both are the machine's own: in a simulation they may run too fast or too slow, and the wall clock may jump or stand still.

use std::future::Future;
use std::sync::LazyLock;
use std::time::Duration;

pub use tokio::time::{Instant, error::Elapsed};

/// Loops with longer periods meet the others at whole seconds.
const COMMON_STEP_MAX: Duration = Duration::from_secs(1);

/// Monotonic now.
pub fn now() -> Instant {
    crate::side::now()
}

/// Time since `begun` on this machine's clock, or zero if `begun` is in the future. Do not use `Instant::elapsed`: in a simulation it reads
/// the true time, so its error grows as the machine's clock drifts.
pub fn since(begun: Instant) -> Duration {
    now().saturating_duration_since(begun)
}

/// Wait for `duration`. A function of our own: the linter bans the one that it calls, by path, everywhere else.
pub async fn sleep(duration: Duration) {
    crate::side::sleep(duration).await;
}

/// The pause of a loop that polls for ever. All such loops drift to common moments, so an idle process wakes once for many of them.
/// A single pause differs from `period` by up to a tenth: use it for no timeout, and for no election.
pub async fn poll_pause(period: Duration) {
    sleep(poll_length(period)).await;
}

/// The length of a [`poll_pause`] that begins now.
pub(crate) fn poll_length(period: Duration) -> Duration {
    let begun = now();
    let common = common_moment(begun + period, period.min(COMMON_STEP_MAX));
    common.saturating_duration_since(begun).clamp(period - period / 10, period + period / 10)
}

/// The moment nearest to `due` among those, `step` apart, at which the periodic work of this process wakes. Waking a thread costs more
/// than most of that work does.
pub fn common_moment(due: Instant, step: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(now);
    // A wake-up costs a simulation nothing, and loops that keep apart meet in more orders there.
    if cfg!(madsim) { due } else { *ORIGIN + nearest_multiple(due.saturating_duration_since(*ORIGIN), step) }
}

fn nearest_multiple(span: Duration, step: Duration) -> Duration {
    let Some(past_ns) = span.as_nanos().checked_rem(step.as_nanos()) else { return span };
    let past = Duration::from_nanos(past_ns as u64);
    if past < step / 2 { span - past } else { span - past + step }
}

/// Wait until `deadline`.
pub async fn sleep_until(deadline: Instant) {
    crate::side::sleep_until(deadline).await;
}

/// Wait for `future`, at most for `limit`.
pub async fn timeout<F: Future>(limit: Duration, future: F) -> Result<F::Output, Elapsed> {
    crate::side::timeout(limit, future).await
}

/// Wait for `future`, at most until `deadline`.
pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Result<F::Output, Elapsed> {
    crate::side::timeout(deadline.saturating_duration_since(now()), future).await
}

/// Milliseconds since 1970 by this node's clock, which may be wrong. Used for display, for S3's signature window, and as one of several
/// inputs to cluster time.
pub fn wall_ms() -> u64 {
    crate::side::wall_ms()
}

/// Time since the machine booted, including the time for which it was suspended. [`now`] stands still during a suspension, so only this
/// clock can tell a machine that slept from a wall clock that was set. Do not use it for timeouts: a suspended request has not ended.
pub fn since_boot() -> Duration {
    crate::side::since_boot()
}

/// Whether a time service keeps the kernel's bound on the error of its wall clock low. False if the kernel refuses to say, as in some
/// sandboxes. A simulated machine reports what the simulator has set, whatever its clock shows.
pub fn is_wall_clock_synchronised() -> bool {
    crate::side::is_wall_clock_synchronised()
}

/// Ticks that are `period` apart, the first at once. Ticks that were missed are skipped.
pub fn interval(period: Duration) -> Interval {
    assert!(!period.is_zero(), "ticks are some time apart");
    Interval { next: now(), period }
}

/// See [`interval`].
#[derive(Debug)]
pub struct Interval {
    next: Instant,
    period: Duration,
}

impl Interval {
    /// Wait for the next tick; returns when it was due. Nothing is lost when the wait is given up.
    pub async fn tick(&mut self) -> Instant {
        let now = now();
        if self.next > now {
            sleep_until(self.next).await;
        }
        let due = self.next;
        let missed = now.saturating_duration_since(due).as_nanos() / self.period.as_nanos();
        self.next = due + self.period * (u32::try_from(missed).unwrap_or(u32::MAX - 1) + 1);
        due
    }
}

/// Pauses between retries, which double up to a limit. It reads no clock and adds no jitter: the caller does the waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    taken: u32,
}

impl Backoff {
    /// Pauses of `first`, twice that, four times that and so on, none longer than `max`.
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, taken: 0 }
    }

    /// Take the next pause of the sequence.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.nth_pause(self.taken);
        self.taken = self.taken.saturating_add(1);
        pause
    }

    /// Pause `n` of the sequence, counted from 0, however many were taken. For a caller that counts its own failures.
    pub fn nth_pause(&self, n: u32) -> Duration {
        1u32.checked_shl(n).map_or(self.max, |factor| self.first.saturating_mul(factor).min(self.max))
    }

    /// Start again at the first pause.
    pub fn reset(&mut self) {
        self.taken = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(250));

    #[test]
    fn pauses_double_up_to_the_limit_and_start_again_after_a_reset() {
        let mut backoff = BACKOFF;
        assert_eq!([(); 6].map(|()| backoff.next_pause().as_millis()), [20, 40, 80, 160, 250, 250]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_millis(), 20);
    }

    #[test]
    fn no_count_of_failures_overflows_a_pause() {
        assert_eq!([0, 3, 31, 32, u32::MAX].map(|n| BACKOFF.nth_pause(n).as_millis()), [20, 160, 250, 250, 250]);
        assert_eq!(Backoff::new(Duration::MAX, Duration::MAX).nth_pause(1), Duration::MAX);
    }

    #[test]
    fn a_span_is_rounded_to_the_nearest_step() {
        let rounded_ms = |span_ms, step_ms| nearest_multiple(Duration::from_millis(span_ms), Duration::from_millis(step_ms)).as_millis();
        assert_eq!([1000, 1003, 1099, 1100, 1199].map(|span_ms| rounded_ms(span_ms, 200)), [1000, 1000, 1000, 1200, 1200]);
        assert_eq!(rounded_ms(7, 0), 7);
    }

    #[test]
    #[cfg(not(madsim))]
    fn work_that_is_due_at_any_time_wakes_at_few_moments() {
        let (first, step) = (now() + Duration::from_secs(60), Duration::from_millis(100));
        let moments = (0..=1000).map(|ms| common_moment(first + Duration::from_millis(ms), step));
        assert_eq!(std::collections::BTreeSet::from_iter(moments).len(), 11);
    }
}
