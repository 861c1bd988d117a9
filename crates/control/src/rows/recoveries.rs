//! Which group recoveries an operator has confirmed. A recovered group may have lost commands, so what it no longer references may be
//! the only trace of an acknowledged write. Background work deletes none of that until the recovery is confirmed.

use protocol::GroupId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// [Recovery numbers](consensus::Members::recovery_number) by group. Groups that were never recovered are left out.
pub type RecoveryNumbers = BTreeMap<GroupId, u64>;

/// What operators have confirmed. It is a row of the root group, so the order of fields never changes.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConfirmedRecoveries {
    pub numbers: RecoveryNumbers,
    /// The number of orphan blobs that the last confirmation gave up.
    pub orphans: u64,
    /// Its cluster time, in milliseconds since 1970.
    pub at_ms: u64,
}

impl ConfirmedRecoveries {
    /// Those of `recoveries` that are not confirmed.
    pub fn unconfirmed(&self, recoveries: impl IntoIterator<Item = (GroupId, u64)>) -> RecoveryNumbers {
        recoveries.into_iter().filter(|(group, number)| *number > self.numbers.get(group).copied().unwrap_or(0)).collect()
    }
}
