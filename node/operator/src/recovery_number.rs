//! The number of a restore, failover or recovery. It is its time in seconds, but never falls.

use placement::clock::FLOOR_MS;
use protocol::lifecycle::DAY_MS;

/// An operator can wait this long for the clock to pass a number.
const WAIT_S_MAX: u64 = 15 * 60;

/// The number that follows `past` when the clock shows `now_s`. `None`: the clock must be set, or waited for.
///
/// Clocks that were ahead leave numbers in the future. Only the root group, which may be lost, knows whether today's were accepted. So
/// any plausible clock counts past those: by a day for the ids that were used since, and by more the later it is, so that the later of two
/// independent recoveries still wins.
pub(crate) fn after(past: u64, now_s: u64) -> Option<u64> {
    match past.checked_sub(now_s) {
        None => Some(now_s),
        Some(..=WAIT_S_MAX) => None,
        Some(_) => Some(past + DAY_MS / 1000 + now_s.checked_sub(FLOOR_MS / 1000)? / 60),
    }
}
