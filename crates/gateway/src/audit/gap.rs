//! [`AuditGap`]: a time in which a ring may lack records.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Both times are inclusive, in milliseconds since 1970. The order of the fields is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct AuditGap {
    pub from_ms: u64,
    pub until_ms: u64,
    pub cause: GapCause,
    /// The records that are known to be lost. 0: their number is not known.
    pub dropped: u64,
}

/// The order of the variants is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GapCause {
    Crash,
    QueueFull,
    NoDrive,
    ExpiriesMissed,
    /// Never stored. A reader finds it, so it closes when a missing drive returns.
    Unreadable,
    Off,
}

impl AuditGap {
    /// The time between two readings of a clock, which may have stepped back meanwhile.
    pub(super) fn between(one_ms: u64, other_ms: u64, cause: GapCause) -> AuditGap {
        AuditGap { from_ms: one_ms.min(other_ms), until_ms: one_ms.max(other_ms), cause, dropped: 0 }
    }

    /// Widens the gap of the same cause, if `gaps` has one. So they stay few, however long no drive takes them.
    pub(super) fn merge_into(self, gaps: &mut Vec<AuditGap>) {
        match gaps.iter_mut().find(|gap| gap.cause == self.cause) {
            Some(gap) => {
                gap.from_ms = gap.from_ms.min(self.from_ms);
                gap.until_ms = gap.until_ms.max(self.until_ms);
                gap.dropped += self.dropped;
            }
            None => gaps.push(self),
        }
    }
}

impl fmt::Display for GapCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            GapCause::Crash => "the node did not stop in order",
            GapCause::QueueFull => "records came faster than the drive took them",
            GapCause::NoDrive => "no drive took the records",
            GapCause::ExpiriesMissed => "the node did not learn what a lifecycle rule removed",
            GapCause::Unreadable => "a file of records is missing or damaged",
            GapCause::Off => "the setting `audit` was off",
        })
    }
}
