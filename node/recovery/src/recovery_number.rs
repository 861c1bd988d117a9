//! The number of a restore, failover or recovery. It is its time in seconds, but never falls.

use control::clock::FLOOR_MS;
use protocol::lifecycle::DAY_MS;

/// An operator can wait this long for the clock to pass a number.
pub(crate) const OPERATOR_WAIT_S: u64 = 15 * 60;
/// A checked failover has seen every earlier number, so it needs no clock for their order, and may have no operator to set one.
pub(crate) const CHECKED_FAILOVER_WAIT_S: u64 = 2;

/// The number that follows `past` when the clock shows `now_s`. `None`: the clock must be set, or waited for up to `wait_s`.
///
/// Clocks that were ahead leave numbers in the future. Only the root group, which may be lost, knows whether today's were accepted. So
/// any plausible clock counts past those: by a day for the ids that were used since, and by more the later it is, so that the later of two
/// independent recoveries still wins.
pub(crate) fn after(past: u64, now_s: u64, wait_s: u64) -> Option<u64> {
    match past.checked_sub(now_s) {
        None => Some(now_s),
        Some(behind_s) if behind_s <= wait_s => None,
        Some(_) => Some(past + DAY_MS / 1000 + now_s.checked_sub(FLOOR_MS / 1000)? / 60),
    }
}
