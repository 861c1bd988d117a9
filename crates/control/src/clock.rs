//! How cluster time stands to the clocks, and what an operator has accepted. `docs/internals/time-and-expiry.md` has the rules.

use protocol::lifecycle::DAY_MS;
use serde::{Deserialize, Serialize};

/// 1 January 2025. No right clock shows less.
pub const FLOOR_MS: u64 = 1_735_689_600_000;
/// Clocks that are further ahead of cluster time are not taken for downtime.
pub(crate) const BEHIND_MS_MAX: u64 = 30 * DAY_MS;
/// Cluster time that is further ahead of the clocks came from other clocks than these.
pub const AHEAD_MS_MAX: u64 = 2 * 60_000;
/// See [`crate::root::time::STEP_MS_MAX`].
pub(crate) const STEP_MS_MAX: u64 = 5 * 60_000;
/// Clocks that jump further ahead while the voters run are not followed.
pub const JUMP_MS_MAX: u64 = DAY_MS;
/// A shorter jump of at least this much is a *step*. Cluster time follows it, but it ends no lock for a day of running.
pub const WITHHELD_STEP_MS_MIN: u64 = 15 * 60_000;

/// Why cluster time stands still although most clocks agree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClockDoubt {
    /// The clocks are before [`FLOOR_MS`]. This cannot be accepted.
    BeforeFloor,
    /// Cluster time is over two minutes ahead of the clocks.
    Ahead,
    /// Cluster time is over 30 days behind the clocks, and catching up could end locks or holds, or expire objects.
    Behind,
    /// The clocks have jumped over a day ahead while the voters ran, in such a store. From level 10 on.
    Jumped,
}

/// Cluster time beside the clocks. All times are in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ClockStatus {
    /// 0 before the first mark.
    pub cluster_ms: u64,
    /// What may end a lock, a hold or an object: cluster time, unless the clocks have shown less since. From level 10 on it then
    /// rises by the rules of cluster time. From level 11 on it also lacks the recent steps of the clocks.
    pub reached_ms: u64,
    /// The median of the root voters' clocks, if most of them agree. Without it there is no `doubt`.
    pub clocks_ms: Option<u64>,
    pub doubt: Option<ClockDoubt>,
    /// The time by the accepted clocks, while cluster time catches up with them. It ends nothing.
    pub(crate) accepted_ms: Option<u64>,
    /// The last one.
    pub acceptance: Option<ClockAcceptance>,
}

/// An operator's statement that the clocks are right, or the end of a long gap in a store that needs none. The order of fields is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClockAcceptance {
    /// The root group's revision then. Unlike a count, it rises across recoveries.
    pub number: u64,
    /// The number of the acceptance before, or 0.
    previous: u64,
    /// Where cluster time went back to, or 0 if it was behind.
    back_to_ms: u64,
}

impl ClockAcceptance {
    pub(crate) fn new(number: u64, previous: Option<ClockAcceptance>, back_to_ms: u64) -> ClockAcceptance {
        ClockAcceptance { number, previous: previous.map_or(0, |previous| previous.number), back_to_ms }
    }

    /// The latest age mark that a partition may keep, if it last followed the acceptance `followed`. One that missed another keeps none.
    pub fn kept_ms_max(&self, followed: u64) -> u64 {
        if followed == self.previous { self.back_to_ms } else { 0 }
    }
}

impl ClockStatus {
    /// With the doubt that the times raise. `jumped_from_ms` is what the clocks would have shown at their last jump. `has_deadlines` is
    /// asked only if it matters.
    pub(crate) fn judged(self, jumped_from_ms: Option<u64>, has_deadlines: impl FnOnce() -> bool) -> ClockStatus {
        let doubt = match self.clocks_ms {
            Some(..FLOOR_MS) => Some(ClockDoubt::BeforeFloor),
            Some(shown) if self.cluster_ms.saturating_sub(shown) > AHEAD_MS_MAX => Some(ClockDoubt::Ahead),
            _ => self.leap(jumped_from_ms).filter(|_| has_deadlines()),
        };
        ClockStatus { doubt, ..self }
    }

    /// Why a store with deadlines does not follow the clocks forward.
    pub(crate) fn leap(&self, jumped_from_ms: Option<u64>) -> Option<ClockDoubt> {
        let trusted_ms = self.accepted_ms.unwrap_or(self.reached_ms);
        let shown = self.clocks_ms.filter(|_| trusted_ms > 0)?;
        if shown.saturating_sub(trusted_ms) > BEHIND_MS_MAX {
            return Some(ClockDoubt::Behind);
        }
        // A new leader may report a jump that was accepted long ago.
        (shown.saturating_sub(jumped_from_ms?.max(trusted_ms)) > JUMP_MS_MAX).then_some(ClockDoubt::Jumped)
    }

    /// As the rules below level 10 see it: they measure every gap from cluster time.
    pub(crate) fn by_cluster_time(self) -> ClockStatus {
        ClockStatus { reached_ms: self.cluster_ms, ..self }
    }

    /// Cluster time right after an acceptance. `None` if there is nothing that can be accepted.
    pub fn after_acceptance_ms(&self) -> Option<u64> {
        match self.doubt? {
            ClockDoubt::BeforeFloor => None,
            ClockDoubt::Ahead => self.clocks_ms.map(|shown| shown.min(self.reached_ms.saturating_add(STEP_MS_MAX))),
            ClockDoubt::Behind | ClockDoubt::Jumped => Some(self.reached_ms.max(FLOOR_MS)),
        }
    }
}
