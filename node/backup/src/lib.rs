#![doc = include_str!("../README.md")]

mod copies;
mod copy_folder;
mod copy_messages;
mod envelope;
mod name;
mod ranges;
mod reader;
mod schedule;
mod status;
mod store;
mod summary;
mod taking;
#[cfg(test)]
mod tests;
mod upkeep;
mod writer;

pub use copies::CopySetting;
pub use copies::comparison::read_copied_progress;
pub use copies::gives_way;
pub use copies::keeper::CopyKeeper;
pub use copies::newer::{NewerCopy, RecoverySource, SourceRows};
pub use copy_folder::{COPY_AHEAD, COPY_FOLDER};
pub use name::BackupId;
pub use ranges::BackupRanges;
pub use reader::{Backup, RowReader};
pub use store::{FILE_BYTES_MAX, Store};
pub use summary::{BackupList, BackupSummary, ListedBackup};
pub use taking::{BackupRequest, TakenBackup};

use consensus::export::ExportHead;
use keys::secret_keys::SecretKeys;
use protocol::encryption::Fingerprint;
use protocol::{ClusterId, GroupId};
use runtime::rpc::Rpc;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The longest wait for a Raft group.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

/// What a backup consists of. It is a disk format, like the types of its fields.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub id: BackupId,
    pub cluster: ClusterId,
    pub level: u32,
    /// By the median of the nodes' clocks, in milliseconds since 1970. It has every write that was acknowledged before its start.
    pub started_ms: u64,
    pub completed_ms: u64,
    /// The end of its hold in cluster time, unless that was released earlier. 0 in a [copy](Self::is_copy).
    pub hold_until_ms: u64,
    pub bootstrap: control::Bootstrap,
    pub map: control::LiveMap,
    /// The partitions, and then the root group. A child that was born during the backup may be in [its parent's file](BackupRanges).
    pub groups: Vec<GroupFile>,
}

/// The rows of one group, which are cut into segments of about 8 MiB.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupFile {
    pub group: GroupId,
    pub head: ExportHead,
    /// The number of rows and their CRC-64/NVME, as for a snapshot.
    pub rows: u64,
    pub rows_hash: u64,
    /// Stored bytes of all segments.
    pub bytes: u64,
    /// Part of the segments' names, so that a late write of a failed attempt replaces none.
    pub attempt: u32,
    pub segments: u32,
}

/// Why a backup was not taken, or cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The root group refused, or did not answer.
    #[error(transparent)]
    Root(#[from] control::Error),
    #[error("metadata group {group} is not available: {reason}. See `keepstone status`")]
    Group { group: GroupId, reason: String },
    /// The folder or the remote failed.
    #[error("cannot {action} {place}: {reason}")]
    Store { action: &'static str, place: String, reason: String },
    #[error("the backup's file {file} {fault}")]
    Damaged { file: String, fault: &'static str },
    #[error("the backup needs the store secret with the fingerprint {needed}, but this one has {given}: give that of its cluster")]
    WrongSecret { needed: Fingerprint, given: Fingerprint },
    /// The request cannot be carried out as it is.
    #[error("{0}")]
    Refused(String),
}

/// The clients with which an operator's command or the root leader works on backups.
#[derive(Clone)]
pub struct BackupClient {
    pub rpc: Rpc,
    pub control: control::Client,
    pub groups: consensus::Client,
    pub keys: SecretKeys,
}

impl Manifest {
    /// Whether it is a metadata copy from a data drive, which never had a hold.
    pub fn is_copy(&self) -> bool {
        self.hold_until_ms == 0
    }

    /// Stored bytes of all segments.
    pub fn bytes(&self) -> u64 {
        self.groups.iter().map(|file| file.bytes).sum()
    }
}

impl Error {
    fn of_group(group: GroupId, reason: impl ToString) -> Error {
        Error::Group { group, reason: reason.to_string() }
    }
}
