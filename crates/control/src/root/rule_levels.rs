//! The [cluster level](crate::level) at which each rule of the state machine began. Replicas replay old entries from different
//! checkpoints, so every entry must have the effect that it had at its level.
//!
//! Always holds: a constant keeps its value, and its tests in the state machine stay.

use crate::commands::{LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10};

/// Users that outlive their keys, and ids that tell a user or role from an earlier one of the same name.
pub(super) const USER_IDS: u32 = LEVEL_3;
/// Website configurations, and the redirects of objects.
pub(super) const WEBSITES: u32 = LEVEL_4;
/// A cluster map that can be edited: adding and removing nodes and drives.
pub(super) const LIVE_MAP: u32 = LEVEL_5;
/// Bucket replication, as source or as destination.
pub(super) const REPLICATION: u32 = LEVEL_6;
/// Higher limits for the cluster map, which clients fetch in pages or as changes.
pub(super) const LARGE_MAPS: u32 = LEVEL_7;
/// Splits of partitions, and the partition table that records them.
pub(super) const PARTITION_SPLITS: u32 = LEVEL_8;
/// Raft groups whose number of voters rises and falls with the drives.
pub(super) const VOTER_RESIZING: u32 = LEVEL_8;
/// The root group doubts a jump of the clocks until the operator accepts it.
pub(super) const CLOCK_ACCEPTANCE: u32 = LEVEL_9;
/// A higher limit on the number of access keys.
pub(super) const MANY_ACCESS_KEYS: u32 = LEVEL_9;
/// A higher limit on the number of buckets.
pub(super) const MANY_BUCKETS: u32 = LEVEL_9;
/// A bucket whose import from another store is finished still takes an export.
pub(super) const EXPORTS_INTO_FINISHED_IMPORTS: u32 = LEVEL_10;
/// The time that ends locks rises only in steps, and a jump of running clocks stops it.
pub(super) const CLOCK_JUMPS: u32 = LEVEL_10;
