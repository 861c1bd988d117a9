//! What nodes tell the root leader about their files, and what it tells operators about drains and balance. None of it is stored.

use protocol::{DriveId, GroupId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The root leader's last count of what lies where. It is seconds old while slots move, and about a minute otherwise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Movement {
    /// False until the leader has counted under the present map. `drives` is empty until then.
    pub counted: bool,
    /// All drives that are not removed, by id.
    pub drives: Vec<DriveLoad>,
    /// Slots that are being moved or rebuilt.
    pub moves: u64,
    /// Shard bytes that changed drives since this leader was elected.
    pub moved_bytes: u64,
    pub balance: BalanceState,
}

/// What one drive holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DriveLoad {
    pub drive: DriveId,
    /// Volumes whose layout names it.
    pub slots: u64,
    /// The living shards of those slots. Stray slots do not count.
    pub shard_bytes: u64,
    /// Of its file system, by its last heartbeat; both 0 before the first.
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// Groups with a voter or an entering replica on it.
    pub voters: u64,
    /// Why slots, voters or files that should leave it stay; at most 8 reasons.
    pub blocked: Vec<String>,
    /// What its node found on it under the present map; `None` if the node or the drive did not answer.
    pub files: Option<DriveFiles>,
}

/// The files on a drive, whether or not the cluster still uses them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DriveFiles {
    pub slots: u64,
    pub replicas: u64,
}

/// What the balance of shards is doing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BalanceState {
    /// No move would make the drives more even.
    Even,
    Moving,
    /// An operator has paused it.
    Paused,
    /// Something else goes first; the text says what.
    Waiting(String),
}

impl fmt::Display for BalanceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BalanceState::Even => f.write_str("even"),
            BalanceState::Moving => f.write_str("moving slots"),
            BalanceState::Paused => f.write_str("paused"),
            BalanceState::Waiting(why) => write!(f, "waiting: {why}"),
        }
    }
}

/// A node's list of its files.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// Its open drives that answered.
    pub drives: Vec<DriveInventory>,
    /// The node removes no stray slots, because a partition may have lost references. Each move would then only use more space.
    pub keeps_strays: bool,
}

/// The files of one drive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DriveInventory {
    pub drive: DriveId,
    /// All slot files, also stray, damaged and unread ones.
    pub slot_files: u64,
    /// Some slots have not been read since the mount, so `shard_bytes` is incomplete.
    pub is_loading: bool,
    /// The bytes of living shards in each readable slot that is not known to be stray.
    pub shard_bytes: Vec<(VolumeId, u64)>,
    /// The replicas that have files on it.
    pub replicas: Vec<(GroupId, ReplicaId)>,
    /// Why the last slot file that was checked for removal has to stay.
    pub kept: Option<String>,
}
