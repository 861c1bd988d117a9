//! When partitions split, what their leaders report, and what an operator is told. Variants are only appended: nodes exchange them.

use super::{ChildState, PARTITIONS_MAX};
use protocol::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A partition splits above this size.
pub const SPLIT_BYTES: u64 = 4 << 30;

/// The numbers that decide on splits.
#[derive(Clone, Copy, Debug)]
pub struct SplitLimits {
    /// A partition splits above this size.
    pub large_bytes: u64,
    /// The same while there are fewer partitions than nodes that hold metadata.
    pub spread_bytes: u64,
    pub count_max: usize,
    /// The pause after the first abandoned split.
    pub pause_min: Duration,
    /// How often a node reports a large or busy partition that does not split.
    pub report_every: Duration,
}

impl SplitLimits {
    pub const USUAL: SplitLimits = SplitLimits {
        large_bytes: SPLIT_BYTES,
        spread_bytes: 256 << 20,
        count_max: PARTITIONS_MAX,
        pause_min: Duration::from_secs(10),
        report_every: Duration::from_secs(5),
    };

    /// Those of a cluster that was founded with `founders` partitions.
    pub fn of(founders: usize) -> SplitLimits {
        let (second, count_max) = (Duration::from_secs(1), (founders + 4).max(12));
        let kib: u64 = runtime::shrinkable("split-size-zero", 64, 0);
        let large_bytes =
            kib * runtime::shrinkable("split-size-double", 1024_u64, 2048) / runtime::shrinkable("split-size-quarter", 1_u64, 4);
        let small = SplitLimits { large_bytes, spread_bytes: large_bytes / 4, count_max, pause_min: second, report_every: second };
        let usual =
            runtime::shrinkable("split-size-load", SplitLimits::USUAL, SplitLimits { report_every: second / 2, ..SplitLimits::USUAL });
        runtime::shrinkable("split-size", usual, small)
    }
}

/// No smaller partition splits by itself, so a smaller file is not worth measuring.
pub fn measured_from_bytes() -> u64 {
    SplitLimits::of(0).spread_bytes
}

/// What the leader of a partition knows of it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct PartitionReport {
    pub partition: GroupId,
    /// The size of the leader's state file, with its free pages.
    pub file_bytes: u64,
    /// The pages that hold rows, if they were measured since the last pruning. Only this size causes a split.
    pub used_bytes: Option<u64>,
    pub obstacle: Option<SplitObstacle>,
    /// The leader drives an open split.
    pub is_splitting: bool,
}

impl PartitionReport {
    pub fn new(partition: GroupId, file_bytes: u64) -> PartitionReport {
        PartitionReport { partition, file_bytes, used_bytes: None, obstacle: None, is_splitting: false }
    }

    /// The best known size.
    pub fn bytes(&self) -> u64 {
        self.used_bytes.unwrap_or(self.file_bytes)
    }
}

/// Why the leader of a partition cannot split it now.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum SplitObstacle {
    #[error("it is still removing the rows that its last split gave away")]
    Unpruned,
    #[error("it is still counting the usage of its old rows")]
    UnseededUsage,
    #[error("its restore is not confirmed. Run `keepstone recover --finish`")]
    UnconfirmedRestore,
    #[error("it was recovered, and has not got its key range yet")]
    AwaitsRange,
    #[error("it cannot be divided: it is empty, or nearly all of it belongs to one key")]
    Indivisible,
    #[error("{0}")]
    Other(String),
}

/// Why a partition should split.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum SplitCause {
    #[error("it is large")]
    Size,
    #[error("there are fewer partitions than nodes that hold metadata")]
    Spread,
    #[error("an operator has requested it")]
    Requested,
    /// From level 9 on.
    #[error("it has had more than its share of requests for minutes")]
    Load,
}

/// Why a partition that should split does not begin to.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum SplitWait {
    /// Only the root leader of an earlier release says so.
    #[error("the root group's leader runs a release that does not split. Upgrade all nodes")]
    SwitchedOff,
    #[error("the cluster is below level 8. Upgrade all nodes")]
    Level,
    #[error("the cluster has {partitions} partitions, and its partition table has room for no more")]
    Limit { partitions: u32 },
    #[error("a group was recovered. Confirm that with `keepstone recover --finish`")]
    Recovery,
    #[error("its voters are changing, or too many drives are away. Bring them back, or replace them")]
    Repair,
    #[error("its leader has not reported yet")]
    Leader,
    #[error("{0}")]
    Local(SplitObstacle),
    #[error("its last split was abandoned. The next begins in {seconds} s")]
    BackOff { seconds: u64 },
    #[error("other partitions split first: a drive receives one new partition at a time")]
    DrivesBusy,
    #[error("too few drives have {} MiB free, twice its size. Make room, or add drives", .bytes.div_ceil(1 << 20))]
    Room { bytes: u64 },
}

impl SplitWait {
    /// Whether it is of no use to wait. A request for the split is then dropped.
    pub fn is_final(&self) -> bool {
        matches!(self, SplitWait::SwitchedOff | SplitWait::Level | SplitWait::Limit { .. } | SplitWait::Local(SplitObstacle::Indivisible))
    }

    /// A fixed name, for programs.
    pub fn name(&self) -> &'static str {
        match self {
            SplitWait::SwitchedOff => "switched_off",
            SplitWait::Level => "level",
            SplitWait::Limit { .. } => "limit",
            SplitWait::Recovery | SplitWait::Local(SplitObstacle::UnconfirmedRestore | SplitObstacle::AwaitsRange) => "recovery",
            SplitWait::Repair => "repair",
            SplitWait::Leader | SplitWait::Local(SplitObstacle::Other(_)) => "leader",
            SplitWait::Local(SplitObstacle::Unpruned) => "pruning",
            SplitWait::Local(SplitObstacle::UnseededUsage) => "usage",
            SplitWait::Local(SplitObstacle::Indivisible) => "indivisible",
            SplitWait::BackOff { .. } => "back_off",
            SplitWait::DrivesBusy => "drives_busy",
            SplitWait::Room { .. } => "room",
        }
    }
}

/// A partition, as the root leader sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub partition: GroupId,
    pub lineage: GroupId,
    /// The node that has reported it lately. Without one, `bytes` is `None` too.
    pub leader: Option<NodeId>,
    /// The pages that hold rows if `is_measured`, or else the whole state file.
    pub bytes: Option<u64>,
    pub is_measured: bool,
    pub cause: Option<SplitCause>,
    /// The child of its open split.
    pub split: Option<(GroupId, ChildState)>,
    /// Set only if there is a cause, and no split is open.
    pub waits_for: Option<SplitWait>,
    /// For how long `waits_for` has been set, under this root leader.
    pub waited: Duration,
    /// Its splits that were abandoned since the last that succeeded.
    pub abandoned: u32,
}

impl PartitionStatus {
    /// A partition of which nothing else is known yet.
    pub fn new(partition: GroupId, lineage: GroupId) -> PartitionStatus {
        PartitionStatus {
            partition,
            lineage,
            leader: None,
            bytes: None,
            is_measured: false,
            cause: None,
            split: None,
            waits_for: None,
            waited: Duration::ZERO,
            abandoned: 0,
        }
    }
}
