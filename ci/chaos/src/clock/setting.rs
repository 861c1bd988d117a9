//! How a clock is wrong, and what the preloaded library is told about it. Pure. Ranges and bounds are those of the simulator.

use rand::RngExt;

/// Keeps signatures within S3's window of 15 minutes.
const OFFSET_MS_MAX: i64 = 13 * 60 * 1000;
const DRIFT_PPM_MAX: i32 = 500;
const MILLION: i64 = 1_000_000;

/// How a wall clock is wrong. The default is a true clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// Ahead by so much, or behind if negative. A node's sum is capped at 13 minutes.
    pub offset_ms: i64,
    /// Fast by so many millionths, or slow if negative. A node's sum is capped at 500. What has drifted stays after healing.
    pub drift_ppm: i32,
    /// Stands still, and catches up when healed.
    pub frozen: bool,
}

impl Clock {
    /// The fault `clock-freeze`.
    pub const FROZEN: Clock = Clock { offset_ms: 0, drift_ppm: 0, frozen: true };

    /// Draws a `clock-skew` or `clock-jump`: from 1 ms to 10 minutes either way, uniform in the logarithm.
    pub fn skew(random: &mut impl RngExt) -> Clock {
        let ms = 600_000f64.powf(random.random()) as i64;
        Clock { offset_ms: if random.random() { ms } else { -ms }, ..Clock::default() }
    }

    /// Draws a `clock-drift`.
    pub fn drift(random: &mut impl RngExt) -> Clock {
        let ppm = random.random_range(1..=DRIFT_PPM_MAX);
        Clock { drift_ppm: if random.random() { ppm } else { -ppm }, ..Clock::default() }
    }

    pub(super) fn sum<'a>(clocks: impl Iterator<Item = &'a Clock> + Clone) -> Clock {
        Clock {
            offset_ms: clocks.clone().map(|clock| clock.offset_ms).fold(0, i64::saturating_add).clamp(-OFFSET_MS_MAX, OFFSET_MS_MAX),
            drift_ppm: clocks.clone().map(|clock| clock.drift_ppm).fold(0, i32::saturating_add).clamp(-DRIFT_PPM_MAX, DRIFT_PPM_MAX),
            frozen: clocks.clone().any(|clock| clock.frozen),
        }
    }
}

/// A clock since its last change. Times are nanoseconds since 1970.
#[derive(Clone, Copy, Default)]
pub(super) struct Setting {
    clock: Clock,
    since_ns: i64,
    /// What the clock had gained by `since_ns`.
    drifted_ns: i64,
    stands_at_ns: Option<i64>,
}

impl Setting {
    /// The length of its encoding.
    pub(super) const BYTES: u64 = 32;

    /// The setting after a change to `clock` at the true time `now_ns`. A frozen clock that jumps stands at the new time.
    pub(super) fn then(self, clock: Clock, now_ns: i64) -> Setting {
        let drifted_ns = self.drifted_ns + (now_ns - self.since_ns) / 1000 * i64::from(self.clock.drift_ppm) / 1000;
        let stood_at_ns = self.stands_at_ns.filter(|_| clock.offset_ms == self.clock.offset_ms);
        let stands_at_ns = clock.frozen.then_some(stood_at_ns.unwrap_or(now_ns + drifted_ns + clock.offset_ms * MILLION));
        Setting { clock, since_ns: now_ns, drifted_ns, stands_at_ns }
    }

    /// As `struct setting` in `shim.c`.
    pub(super) fn encode(&self) -> Vec<u8> {
        let ahead_ns = self.drifted_ns + self.clock.offset_ms * MILLION;
        [self.since_ns, ahead_ns, self.clock.drift_ppm.into(), self.stands_at_ns.unwrap_or(0)].map(i64::to_ne_bytes).concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_add_up_within_bounds() {
        let wrong = Clock { offset_ms: -600_000, drift_ppm: 300, frozen: false };
        assert_eq!(Clock::sum([wrong, Clock::FROZEN, wrong].iter()), Clock { offset_ms: -780_000, drift_ppm: 500, frozen: true });
    }

    #[test]
    fn what_has_drifted_stays() {
        let slow = Setting::default().then(Clock { drift_ppm: -500, ..Clock::default() }, 1000 * MILLION);
        assert_eq!(slow.then(Clock::default(), 3000 * MILLION).then(Clock::default(), 9000 * MILLION).drifted_ns, -MILLION);
    }

    #[test]
    fn a_frozen_clock_moves_only_by_a_jump() {
        let frozen = Setting::default().then(Clock::FROZEN, 5).then(Clock::FROZEN, 7);
        assert_eq!(frozen.stands_at_ns, Some(5));
        assert_eq!(frozen.then(Clock { offset_ms: 1, ..Clock::FROZEN }, 9).stands_at_ns, Some(MILLION + 9));
    }
}
