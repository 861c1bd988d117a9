//! How an election moves a state machine's counters. Pure.
//!
//! Ids come from counters, and a counter goes back with the drives that hold it. Restored drives always force an election. So counters
//! *jump* at each one, by the clock and the random number in the new leader's [signature](crate::history). That entry precedes all
//! commands of its term, so replicas jump alike, and no request waits for it.
//!
//! Always holds:
//! - A jump raises the counter, whatever the clock says.
//! - If the clock is 20 s past all values of a lost branch, the counter lands above them. Otherwise chance keeps the branches apart.
//! - A counter that is behind the clock passes it by less than a second. A restore continues at the clock, and must not take it back.

/// A signature's id has 63 bits: the clock in seconds, and these.
const RANDOM_BITS: u32 = 31;
/// A counter is first brought this close to the clock, which leaves room for the random step.
const LAG_MS: u64 = 20_000;
/// Bounds of the range from which the step is drawn. Even at the upper one, 2^52 ids last for billions of elections.
const SPAN_MS_MIN: u64 = 1 << 8;
const SPAN_MS_MAX: u64 = 1 << 21;

/// What a new leader has written into the first entry of its term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Election {
    /// Its signature's id. That of an older release is all random, and acts as a wrong clock does.
    pub(crate) id: u64,
}

impl Election {
    /// Of a leader whose clock shows `clock_ms` since 1970. Later times than the year 2106 count as that year.
    pub fn new(clock_ms: u64, random: u64) -> Election {
        let clock_s = (clock_ms / 1000).min(u32::MAX.into());
        Election { id: (clock_s << RANDOM_BITS) | (random >> (u64::BITS - RANDOM_BITS)) }
    }

    /// Where a counter at `value` continues, at least `per_ms` higher. On average it gives out fewer than `per_ms` values a millisecond,
    /// which is from 1 to 1024. The arithmetic is part of the log's format.
    pub fn jump(self, value: u64, per_ms: u64) -> u64 {
        let clock_s = self.id >> RANDOM_BITS;
        let random = self.id % (1 << RANDOM_BITS);
        // A restore counts time from 1970. Until the first one, it counts from 2025: so a fast clock takes no counter past that restore.
        let was_restored = time_ms(value / per_ms / 1000) > 0;
        let clock = per_ms * if was_restored { clock_s * 1000 } else { time_ms(clock_s) };
        let from = value.max(clock.saturating_sub(LAG_MS * per_ms));
        // Behind the clock, half the room stays for the next election. The further ahead, the longer only chance tells branches apart.
        let distance = if clock == 0 { u64::MAX } else { clock.abs_diff(from) };
        let span = (distance / 2).clamp(SPAN_MS_MIN * per_ms, SPAN_MS_MAX * per_ms);
        from + per_ms + random % span
    }
}

/// The time of a recovery in milliseconds since 2025; below 2^42. Counters that advance by it leave room for all that an earlier recovery
/// of the same rows has handed out since. It is added to them, so a wrong clock never takes one back.
pub fn time_ms(recovery_number: u64) -> u64 {
    const START_OF_2025_S: u64 = 1_735_689_600;
    recovery_number.min(u32::MAX.into()).saturating_sub(START_OF_2025_S) * 1000
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::restarted_counter;

    const NOW_MS: u64 = 1_800_000_000_000;
    const YEAR_MS: u64 = 365 * 86_400_000;

    #[test]
    fn the_arithmetic_stays_as_documented() {
        let election = Election::new(NOW_MS, 12_345 << 33);
        assert_eq!(election.id, (1_800_000_000 << 31) + 12_345);
        assert_eq!([7, NOW_MS, 2 * NOW_MS].map(|value| election.jump(value, 1)), [64_310_382_346, NOW_MS + 58, 2 * NOW_MS + 12_346]);
    }

    #[test]
    fn a_later_branch_and_a_later_restore_continue_above_a_lost_branch() {
        fn holds(lost_random: u64, random: u64, was_restored: bool) -> bool {
            let value = if was_restored { NOW_MS } else { 7 };
            let lost = Election::new(NOW_MS, lost_random).jump(value, 1);
            Election::new(NOW_MS + 21_000, random).jump(value, 1) > lost && restarted_counter(lost, NOW_MS / 1000 + 1, 1).is_some()
        }
        quickcheck::quickcheck(holds as fn(u64, u64, bool) -> bool);
    }

    #[test]
    fn under_a_wrong_clock_counters_rise_differ_and_keep_their_width() {
        for clock_ms in [0, NOW_MS - YEAR_MS, NOW_MS + 10 * YEAR_MS, u64::MAX] {
            for value in [0, time_ms(NOW_MS / 1000), NOW_MS] {
                let [one, other] = [0, 5000 << 33].map(|random| Election::new(clock_ms, random).jump(value, 1));
                assert!(value < one && other == one + 5000 && other < 1 << 43, "{value} at {clock_ms}: {one} and {other}");
            }
        }
    }
}
