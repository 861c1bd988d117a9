//! Tells a jump of the clocks from downtime and from a suspension.
//!
//! No downtime passes within one process, and the machine's boot clock counts a suspension too. So right clocks keep the same *offset* from
//! the boot clock for as long as the process runs, and clocks that are set do not. Every root voter hears all heartbeats and keeps this
//! watch, so a change of leader hides no jump.
//!
//! Always holds: clocks that are set forward while the process runs raise neither [`WatchedClocks::woke_ms`] nor
//! [`WatchedClocks::steady_ms`], until their jump is stored in the root group.

use control::catch_up::WatchedClocks;
use control::clock::{JUMP_MS_MAX, WITHHELD_STEP_MS_MIN};
use control::root::time::AGREE_MS;
use protocol::limits::SUSPECT_AFTER;
use runtime::time::Instant;
use std::time::Duration;

/// The boot clock must gain this much on the monotonic clock to count as a suspension. The two are not read at the same instant.
const SUSPENSION_MIN: Duration = Duration::from_secs(60);
/// For this long after a resume, a reading may still date from before the suspension. A heartbeat may have been on its way, too.
const STALE_FOR: Duration = SUSPECT_AFTER.saturating_add(Duration::from_secs(5));
/// Clocks count as steady once they have agreed for this long without being set.
const STEADY_AFTER: Duration = Duration::from_secs(120);

/// One moment on the two clocks of this machine that cannot be set.
#[derive(Clone, Copy)]
pub(crate) struct Uptime {
    /// It stands still during a suspension.
    pub monotonic: Instant,
    pub since_boot: Duration,
}

/// Compares the median of the voters' clocks with this machine's boot clock.
#[derive(Default)]
pub(crate) struct ClockWatch {
    /// The lowest offset so far, so that several small jumps add up.
    baseline_offset_ms: Option<i128>,
    /// The offset before the step that is not stored yet, or else the last one. So each step is judged alone.
    step_offset_ms: Option<i128>,
    /// The offset before the last jump. Clocks that come back to within a day of it have made a step from there.
    unjumped_offset_ms: Option<i128>,
    /// The last reading and its time. `None` while no majority of the clocks agrees.
    last: Option<(u64, Uptime)>,
    /// The last reading that there was.
    last_ms: u64,
    looked: Option<Uptime>,
    /// The first look after the start or the last resume.
    woke: Option<Uptime>,
    stale_until: Option<Instant>,
    /// The offset that the clocks have kept, and since when.
    steady: Option<(i128, Instant)>,
}

/// A reading of the clocks, and by how much a step that is not stored yet has raised it.
#[derive(Clone, Copy)]
pub(crate) struct SteppedReading {
    pub shown_ms: u64,
    /// 0 without such a step.
    pub step_ms: u64,
}

impl Uptime {
    pub(crate) fn now() -> Uptime {
        Uptime { monotonic: runtime::time::now(), since_boot: runtime::time::since_boot() }
    }

    fn offset_ms(self, shown_ms: u64) -> i128 {
        i128::from(shown_ms) - self.since_boot.as_millis() as i128
    }

    /// What clocks with this offset show at this moment.
    fn shown_ms(self, offset_ms: i128) -> u64 {
        u64::try_from((offset_ms + self.since_boot.as_millis() as i128).max(0)).unwrap_or(u64::MAX)
    }
}

impl ClockWatch {
    /// Take in a reading, or `None` if no majority of the clocks agrees.
    pub(crate) fn observe(&mut self, shown_ms: Option<u64>, at: Uptime) {
        self.notice_resume(at);
        self.last = shown_ms.map(|shown_ms| (shown_ms, at));
        let Some(shown_ms) = shown_ms else {
            self.steady = None;
            return;
        };
        let offset_ms = at.offset_ms(shown_ms);
        if self.steady.is_none_or(|(steady_ms, _)| steady_ms.abs_diff(offset_ms) > u128::from(AGREE_MS)) {
            self.steady = Some((offset_ms, at.monotonic));
        }
        // A process that was paused or suspended still has its last readings. They must not lower the baseline, or the next ones would look
        // like a jump.
        let is_new = std::mem::replace(&mut self.last_ms, shown_ms) != shown_ms;
        let is_fresh = is_new && self.stale_until.is_none_or(|until| at.monotonic >= until);
        if is_fresh && self.baseline_offset_ms.is_none_or(|baseline_ms| offset_ms < baseline_ms) {
            self.baseline_offset_ms = Some(offset_ms);
        }
        if let Some(before_ms) = self.unjumped_offset_ms.take_if(|before_ms| is_fresh && offset_ms - *before_ms <= i128::from(JUMP_MS_MAX))
        {
            self.step_offset_ms = Some(before_ms);
        }
        if is_fresh && self.step_offset_ms.is_none_or(|before_ms| offset_ms - before_ms < i128::from(WITHHELD_STEP_MS_MIN)) {
            self.step_offset_ms = Some(offset_ms);
        }
    }

    fn notice_resume(&mut self, at: Uptime) {
        let Some(before) = self.looked.replace(at) else {
            self.woke = Some(at);
            return;
        };
        let awake = at.monotonic.saturating_duration_since(before.monotonic);
        if at.since_boot.saturating_sub(before.since_boot) >= awake + SUSPENSION_MIN {
            self.woke = Some(at);
            self.stale_until = Some(at.monotonic + STALE_FOR);
            self.steady = None;
        }
    }

    /// If the last reading has jumped ahead by over [`JUMP_MS_MAX`], what the clocks would have shown otherwise.
    pub(crate) fn jumped_from_ms(&self) -> Option<u64> {
        let (shown_ms, at) = self.last?;
        let expected_ms = at.shown_ms(self.baseline_offset_ms?);
        (shown_ms.saturating_sub(expected_ms) > JUMP_MS_MAX).then_some(expected_ms)
    }

    /// `None` while no majority of the clocks agrees.
    pub(crate) fn stepped_reading(&self) -> Option<SteppedReading> {
        let (shown_ms, at) = self.last?;
        let step_ms = shown_ms.saturating_sub(at.shown_ms(self.step_offset_ms?));
        Some(SteppedReading { shown_ms, step_ms: if step_ms < WITHHELD_STEP_MS_MIN { 0 } else { step_ms } })
    }

    /// The root group knows of this step. Unless it is a jump by itself, it no longer adds up to one, and cluster time may hurry across it.
    pub(crate) fn pass_step(&mut self, step_ms: u64) {
        if step_ms <= JUMP_MS_MAX {
            self.baseline_offset_ms = self.baseline_offset_ms.map(|offset_ms| offset_ms + i128::from(step_ms));
        } else {
            self.unjumped_offset_ms = self.step_offset_ms;
        }
        self.step_offset_ms = self.step_offset_ms.map(|offset_ms| offset_ms + i128::from(step_ms));
    }

    /// The jump of the last reading is stored: watch for the next one.
    pub(crate) fn restart(&mut self) {
        if let Some((shown_ms, at)) = self.last {
            self.baseline_offset_ms = Some(at.offset_ms(shown_ms));
        }
    }

    /// What the last reading tells. `None` without one, and while its jump is not stored.
    pub(crate) fn watched(&self) -> Option<WatchedClocks> {
        let (shown_ms, at) = self.last.filter(|_| self.jumped_from_ms().is_none())?;
        let baseline_offset_ms = self.baseline_offset_ms?;
        let is_steady = self.steady.is_some_and(|(_, since)| at.monotonic.saturating_duration_since(since) >= STEADY_AFTER);
        Some(WatchedClocks {
            shown_ms,
            woke_ms: self.woke?.shown_ms(baseline_offset_ms),
            steady_ms: is_steady.then(|| at.shown_ms(baseline_offset_ms).min(shown_ms)),
            is_synchronised: false,
        })
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    const DAY: u64 = JUMP_MS_MAX;
    const HOUR: u64 = DAY / 24;
    const START: u64 = 100 * DAY;

    /// A watch on a machine whose clocks the test moves.
    struct Machine {
        watch: ClockWatch,
        at: Uptime,
        wall_ms: u64,
    }

    impl Machine {
        fn start() -> Machine {
            let at = Uptime { monotonic: runtime::time::now(), since_boot: Duration::from_secs(7) };
            let mut machine = Machine { watch: ClockWatch::default(), at, wall_ms: START };
            machine.watch.observe(Some(START), at);
            machine
        }

        fn suspend(&mut self, ms: u64) {
            self.at.since_boot += Duration::from_millis(ms);
            self.wall_ms += ms;
        }

        fn run_unheard(&mut self, ms: u64) {
            self.at.monotonic += Duration::from_millis(ms);
            self.suspend(ms);
        }

        /// Takes a reading each second.
        fn run(&mut self, seconds: u64) {
            for _ in 0..seconds {
                self.run_unheard(1000);
                self.watch.observe(Some(self.wall_ms), self.at);
            }
        }

        fn steady_ms(&self) -> Option<u64> {
            self.watch.watched().unwrap().steady_ms
        }
    }

    #[test]
    fn jumps_add_up_and_the_return_of_silent_nodes_is_none() {
        let mut machine = Machine::start();
        machine.run_unheard(3 * DAY);
        machine.watch.observe(Some(START), machine.at);
        for (jump_ms, is_jump) in [(0, false), (DAY, false), (1, true)] {
            machine.wall_ms += jump_ms;
            machine.run(1);
            assert_eq!(machine.watch.jumped_from_ms().is_some(), is_jump);
        }
        assert_eq!(machine.watch.jumped_from_ms(), Some(START + 3 * DAY + 3000));
        assert!(machine.watch.watched().is_none());
        machine.watch.restart();
        assert_eq!(machine.watch.jumped_from_ms(), None);
    }

    #[test]
    fn each_step_is_judged_alone_and_a_stored_one_adds_up_to_no_jump() {
        let mut machine = Machine::start();
        machine.suspend(9 * HOUR);
        machine.run(30);
        for (set_ms, step_ms) in
            [(0, 0), (HOUR / 6, 0), (HOUR / 6, 0), (HOUR / 4, HOUR / 4), (14 * HOUR, 14 * HOUR), (14 * HOUR, 14 * HOUR)]
        {
            machine.wall_ms += set_ms;
            machine.run(2);
            assert_eq!(machine.watch.stepped_reading().unwrap().step_ms, step_ms);
            machine.watch.pass_step(step_ms);
            assert_eq!(machine.watch.jumped_from_ms(), None);
        }
        machine.wall_ms += 2 * DAY;
        machine.run(1);
        machine.watch.pass_step(2 * DAY);
        assert!(machine.watch.jumped_from_ms().is_some());
        machine.watch.restart();
        machine.wall_ms -= 2 * DAY - 9 * HOUR;
        machine.run(1);
        assert_eq!(machine.watch.stepped_reading().unwrap().step_ms, 9 * HOUR, "what a correction leaves of a jump is a step");
    }

    #[test]
    fn a_suspension_is_no_jump_even_if_an_older_reading_arrives_after_it() {
        let mut machine = Machine::start();
        machine.run(200);
        let unheard_ms = machine.wall_ms + 400;
        machine.suspend(63 * HOUR);
        let resumed_ms = machine.wall_ms;
        machine.watch.observe(Some(unheard_ms), machine.at);
        machine.run(120);
        assert_eq!(machine.watch.watched().unwrap().woke_ms, resumed_ms);
        assert_eq!(machine.steady_ms(), None, "the two minutes begin again");
        machine.run(1);
        assert_eq!(machine.steady_ms(), Some(machine.wall_ms));
    }

    #[test]
    fn a_jump_during_a_suspension_is_seen_at_once() {
        let mut machine = Machine::start();
        machine.suspend(HOUR);
        machine.wall_ms += 2 * DAY;
        machine.run(1);
        assert_eq!(machine.watch.jumped_from_ms(), Some(START + HOUR + 1000));
    }

    #[test]
    fn a_small_jump_is_never_confirmed_by_running_or_by_a_resume() {
        let mut machine = Machine::start();
        machine.run(120);
        assert_eq!(machine.steady_ms(), Some(machine.wall_ms));
        machine.wall_ms += 20 * HOUR;
        machine.run(120);
        assert_eq!(machine.steady_ms(), None);
        machine.run(1);
        assert_eq!(machine.steady_ms(), Some(machine.wall_ms - 20 * HOUR));
        machine.suspend(2 * HOUR);
        machine.run(121);
        assert_eq!(machine.steady_ms(), Some(machine.wall_ms - 20 * HOUR));
        assert_eq!(machine.watch.watched().unwrap().woke_ms, machine.wall_ms - 20 * HOUR - 120_000);
    }

    #[test]
    fn clocks_that_disagree_or_go_back_begin_the_two_minutes_again() {
        let mut machine = Machine::start();
        machine.run(100);
        machine.watch.observe(None, machine.at);
        assert!(machine.watch.watched().is_none());
        machine.run(100);
        assert_eq!(machine.steady_ms(), None);
        machine.wall_ms -= HOUR;
        machine.run(120);
        assert_eq!(machine.steady_ms(), None);
        machine.run(1);
        assert_eq!(machine.steady_ms(), Some(machine.wall_ms));
        assert_eq!(machine.watch.watched().unwrap().woke_ms, START - HOUR);
    }
}
