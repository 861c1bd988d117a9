#![doc = include_str!("../README.md")]

pub mod client;
mod drive_pace;
mod full_scrub;
mod latency_histogram;
pub mod messages;
mod pace;
mod rounds;
mod scrub;
mod scrub_note;
mod scrub_schedule;
pub mod server;

pub use client::{Blocks, Client, List};
pub use drive_pace::DriveTurn;
pub use full_scrub::{FullScrubs, ScrubStatus};
pub use messages::{Digest, ListedShard, Page, PresenceReply, SOUGHT_MAX};
pub use pace::{Kind, Pace, Turn};
pub use rounds::Rounds;
pub use scrub::scrub;
pub use server::{DriveStatus, Server};

pub use drive::{Drive, Filling, IDS_PAGE_MAX, Refusal, Slot};

/// Why a slot did not do what was asked. Travels in replies.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum Error {
    /// The caller's epoch is not the slot's; nothing was changed (I11).
    #[error("stale epoch: the slot is at {slot}")]
    StaleEpoch { slot: protocol::Epoch },
    /// The slot was fenced: it takes no more shards under any epoch up to this.
    #[error("sealed at epoch {slot}")]
    Sealed { slot: protocol::Epoch },
    #[error("no such slot or shard")]
    NotFound,
    /// The bytes there fail their checksum; they were not returned (I4).
    #[error("corrupt: {detail}")]
    Corrupt { detail: String },
    /// The drive is closed or gone. Names the drive.
    #[error("drive unavailable: {detail}")]
    Drive { detail: String },
    #[error("no space left")]
    Full,
    #[error("busy")]
    Busy,
    /// The request itself is not sound.
    #[error("bad request: {detail}")]
    Invalid { detail: String },
    /// No reply, certainly not done.
    #[error("unreachable: {detail}")]
    Unreachable { detail: String },
    /// No reply, may have been done.
    #[error("no reply: {detail}")]
    Unknown { detail: String },
    /// The slot exists but was not read since its node started, or cannot be read now. Certainly not done; retry soon. Older builds decode
    /// this as [`Unknown`](Error::Unknown) and try another slot.
    #[error("not ready: {detail}")]
    NotReady { detail: String },
}

impl Error {
    /// If a drive has refused to create a slot because it takes the volume for an old one: the highest id that it refuses.
    pub fn removal_horizon(&self) -> Option<protocol::VolumeId> {
        let Error::Invalid { detail } = self else { return None };
        drive::horizon_in(detail)
    }
}

impl Error {
    /// For a request about a whole slot: whether its drive answers and has no file of it, as opposed to a damaged one.
    pub fn is_missing_file(&self) -> bool {
        *self == Error::NotFound || matches!(self, Error::Corrupt { detail } if detail.contains(drive::FILE_IS_GONE))
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        match refusal {
            Refusal::StaleEpoch { slot } => Error::StaleEpoch { slot },
            Refusal::Sealed { slot } => Error::Sealed { slot },
            Refusal::NotFound => Error::NotFound,
            Refusal::Corrupt { detail } => Error::Corrupt { detail },
            Refusal::Closed { detail } => Error::Drive { detail },
            Refusal::Full => Error::Full,
            Refusal::NotReady { detail } => Error::NotReady { detail },
            Refusal::Busy => Error::Busy,
            Refusal::Invalid { detail } => Error::Invalid { detail },
        }
    }
}

impl From<runtime::rpc::Error> for Error {
    fn from(error: runtime::rpc::Error) -> Error {
        match error {
            runtime::rpc::Error::Unreachable { .. } => Error::Unreachable { detail: error.to_string() },
            runtime::rpc::Error::Unknown { .. } => Error::Unknown { detail: error.to_string() },
            runtime::rpc::Error::Busy { .. } => Error::Busy,
        }
    }
}
