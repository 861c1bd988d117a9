//! The requests of a partition from command version 7 on. Unlike [`Command`](crate::format::commands::Command), these enums can grow.
//!
//! Always holds:
//! - Variants are only appended: their order, and that of their fields, is a format.
//! - A request is in format version 4: the byte 4, then postcard. No older release decodes that, so it replies that the request is unknown.
//!   Below the command's version, this release gives the same reply.
//! - Each request is about whatever its partition owns, and each command is safe to repeat.

use protocol::{BucketId, Revision};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::StoredPosition;
use crate::format::command_versions::{VERSION_7, VERSION_8};
use crate::machine::losses::{LossCommand, LossPage};
use crate::machine::queued::QueuedPage;
use crate::machine::short::{ShortCommand, ShortPage};

const FORMAT_VERSION: u8 = 4;

/// What changes a partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartitionCommand {
    /// [`PartitionReply::Changed`]
    Loss(LossCommand),
    /// A step of following an acceptance of the clocks, from the bucket behind `after` on. [`PartitionReply::LastBucket`]
    ForgetTimes { acceptance: u64, kept_ms_max: u64, after: Option<BucketId> },
    /// [`PartitionReply::Done`]
    Short(ShortCommand),
}

/// What can be asked.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartitionQuery {
    /// At most `max` lost objects, from the cursor `from` on. [`PartitionReply::Losses`]
    Losses { from: Vec<u8>, max: u32 },
    /// [`PartitionReply::Acceptance`]
    Acceptance,
    /// Short rows, from the cursor `from` on. [`PartitionReply::Short`]
    Short { from: Vec<u8> },
    /// [`PartitionReply::Unexplained`]
    Unexplained { at: StoredPosition, cause: u64 },
    /// [`PartitionReply::Queued`]
    Queued { from: StoredPosition },
    /// [`PartitionReply::RecoveredAt`]
    RecoveredAt,
    /// [`PartitionReply::HasSkipped`]
    HasSkipped(Revision),
}

/// The result in the [`Reply`](crate::format::commands::Reply) to either.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartitionReply {
    Done,
    /// Whether the command had the effect that it names.
    Changed(bool),
    Losses(LossPage),
    /// Behind which the next step begins, if one is needed.
    LastBucket(Option<BucketId>),
    /// The number of the last acceptance of the clocks that the partition has followed, or 0.
    Acceptance(u64),
    Short(ShortPage),
    /// Whether nothing would explain a loss that is found now.
    Unexplained(bool),
    Queued(QueuedPage),
    /// The revision at which the last recovery continued, if there was one from command version 8 on.
    RecoveredAt(Option<Revision>),
    /// Whether the jump of the last election has passed over that revision.
    HasSkipped(bool),
}

impl PartitionCommand {
    /// The first command version that knows it.
    pub(crate) fn version(&self) -> u32 {
        match self {
            PartitionCommand::Short(_) | PartitionCommand::Loss(LossCommand::Explain { .. }) => VERSION_8,
            PartitionCommand::Loss(_) | PartitionCommand::ForgetTimes { .. } => VERSION_7,
        }
    }
}

pub(crate) fn encode(request: &impl Serialize) -> Vec<u8> {
    protocol::wire::encode_as(FORMAT_VERSION, request)
}

/// `None` if `encoded` is in another format, or unknown to this release.
pub(crate) fn decode<T: DeserializeOwned>(encoded: &[u8]) -> Option<T> {
    let (request, rest) = postcard::take_from_bytes(encoded.strip_prefix(&[FORMAT_VERSION])?).ok()?;
    rest.is_empty().then_some(request)
}
