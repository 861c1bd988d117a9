//! What the leader of a partition reports of its requests, and the numbers by which that is judged.

use protocol::GroupId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The recent requests for single keys of one partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct PartitionLoad {
    pub partition: GroupId,
    /// The mean over its windows. A read counts 1, and a write [`LoadLimits::WRITE_WEIGHT`].
    pub per_minute: u64,
    /// It has all [`LoadLimits::windows`], and none has less than half of the mean.
    pub is_steady: bool,
    /// It is steady, and one position has about halved the load of each window.
    pub is_divisible: bool,
}

impl PartitionLoad {
    /// A load that may be a burst.
    pub fn new(partition: GroupId, per_minute: u64) -> PartitionLoad {
        PartitionLoad { partition, per_minute, is_steady: false, is_divisible: false }
    }
}

/// How load is measured, and how much of it matters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LoadLimits {
    pub window: Duration,
    /// For so many windows a load must last before anything splits or moves.
    pub windows: u32,
    /// No partition splits for less, and no drive or node is relieved of less.
    pub busy_per_minute: u64,
}

impl LoadLimits {
    /// A write counts as so many reads: each voter logs and applies it.
    pub const WRITE_WEIGHT: u64 = 4;
    pub(crate) const USUAL: LoadLimits =
        LoadLimits { window: Duration::from_secs(30), windows: 4, busy_per_minute: 200 * 60 * Self::WRITE_WEIGHT };

    /// Constant, except in a simulation.
    pub fn present() -> LoadLimits {
        let small = LoadLimits { window: Duration::from_secs(2), windows: 3, busy_per_minute: 2 * 60 * Self::WRITE_WEIGHT };
        runtime::shrinkable("split-size-load", LoadLimits::USUAL, small)
    }

    /// A lesser load counts as none, and is not reported.
    pub fn noticed_per_minute(&self) -> u64 {
        self.busy_per_minute / 8
    }

    /// The time of all windows.
    pub fn span(&self) -> Duration {
        self.window * self.windows
    }
}
