//! The replication status that clients see. The order of variants is a wire format.

use serde::{Deserialize, Serialize};

/// A version on all its links. The greatest value counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ReplicationStatus {
    Completed,
    Pending,
    Failed,
    Replica,
}

impl ReplicationStatus {
    /// The value of `x-amz-replication-status`.
    pub fn as_str(self) -> &'static str {
        match self {
            ReplicationStatus::Completed => "COMPLETED",
            ReplicationStatus::Pending => "PENDING",
            ReplicationStatus::Failed => "FAILED",
            ReplicationStatus::Replica => "REPLICA",
        }
    }
}
