//! Which access tier a version of INTELLIGENT_TIERING is due for. Pure.

use protocol::ClassName;
use serde::{Deserialize, Serialize};

use crate::machine::lock::{Lock, Time};

/// The class of each cold tier, and the days without a read that lead there.
const COLD_TIERS: [(ClassName, u64); 2] = [(ClassName::StandardIa, 30), (ClassName::GlacierIr, 90)];

/// The tier of one version. A disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TierRow {
    /// The class that it is stored like. `None`: it is in the frequent tier.
    pub cold: Option<ClassName>,
    /// That class promised less than STANDARD at the last walk.
    pub is_weaker: bool,
    /// The end of the day on which it was last read, or on which its days began to count. Milliseconds of cluster time.
    pub idle_from_ms: u64,
}

/// A day of cluster time. Part of commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TierClock {
    now_ms: u64,
    day_ms: u64,
}

/// What a walk knows and partitions do not. Part of commands.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TierRules {
    clock: TierClock,
    cold: Vec<ClassName>,
    weaker: Vec<ClassName>,
}

impl TierClock {
    /// At `now_ms` of cluster time, where a day lasts `day_ms`.
    pub fn new(now_ms: u64, day_ms: u64) -> TierClock {
        TierClock { now_ms, day_ms }
    }

    /// The row of a version that is read now. Later reads of this day are not noted, so its days count from midnight.
    pub(crate) fn read(self) -> TierRow {
        let idle_from_ms = (self.now_ms - self.now_ms % self.day_ms.max(1)).saturating_add(self.day_ms);
        TierRow { cold: None, is_weaker: false, idle_from_ms }
    }
}

impl TierRules {
    /// Versions go only to the classes in `cold`, and locked ones not to those in `weaker`. An empty `cold` ends tiering: all versions
    /// return to the frequent tier, and their days are forgotten.
    pub fn new(clock: TierClock, cold: Vec<ClassName>, weaker: Vec<ClassName>) -> TierRules {
        TierRules { clock, cold, weaker }
    }

    pub(crate) fn is_off(&self) -> bool {
        self.cold.is_empty()
    }

    /// The row that a version should have. An earlier time never warms it, so two walkers do not undo each other's work.
    pub(crate) fn judge(&self, present: Option<TierRow>, lock: Lock) -> Option<TierRow> {
        if self.is_off() {
            return None;
        }
        let (TierClock { now_ms, day_ms }, row) = (self.clock, present.unwrap_or(self.clock.read()));
        let is_locked = lock.check_removal(Some(Time::of_cluster(now_ms)), false).is_err();
        let is_due = |class, days: u64| Some(class) <= row.cold || row.idle_from_ms.saturating_add(days.saturating_mul(day_ms)) <= now_ms;
        let is_open = |class| self.cold.contains(&class) && !(is_locked && self.weaker.contains(&class));
        let cold = COLD_TIERS.into_iter().filter(|(class, days)| is_due(*class, *days) && is_open(*class)).map(|(class, _)| class).max();
        Some(TierRow { cold, is_weaker: cold.is_some_and(|class| self.weaker.contains(&class)), ..row })
    }
}
