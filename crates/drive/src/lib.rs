#![doc = include_str!("../README.md")]

mod catalog;
mod claims;
mod creation_test;
mod drive;
mod entry;
mod filling;
mod horizon;
mod index;
mod indexing;
pub mod inspect;
pub mod metrics;
mod partial;
mod pinning;
mod prefetch_credit;
mod read_error;
mod record;
mod recovery;
mod slot;
mod slot_file;
mod slot_header;
mod superblock;
mod unread;
mod waste;

pub use crate::drive::{Drive, DriveUsage, SLOTS_OF_DRIVE_MAX};
pub use filling::{Filling, Shards};
pub use horizon::horizon_in;
pub use read_error::ReadErrorPolicy;
pub use record::{block_checksum, block_count, verify_blocks};
pub use recovery::{Damage, DamagedRange};
pub use slot::{IDS_PAGE_MAX, LIST_PAGE_MAX, Slot};
pub use slot_file::{
    Blocks, Digest, Operation, Page, Positions, STEP_BYTES_MAX, ScrubStep, SlotFile, Sweep, Verifier, WriteResult, file_name,
};
pub use slot_header::is_newer_format;
pub use superblock::{Identity, Inspection, NOTES, REQUEST, format, inspect, mount};
pub use waste::SlotSpace;

/// Part of the detail of [`Refusal::Corrupt`] for a slot whose file is missing. Other nodes rely on this text.
pub const FILE_IS_GONE: &str = "its file is gone";

use protocol::Epoch;

/// Unit of writing: a drive writes a sector wholly or not at all. Part of the formats.
pub const SECTOR_BYTES: usize = 512;
/// These words are in the text of an error that lasts until the node restarts. Nodes send such errors to each other as text, and the
/// reader searches for these words, so they must not change.
pub const START_AGAIN: &str = "start again";
/// A hard disk passes over so many bytes in the time of a seek.
const SEEK_BYTES: u64 = 1 << 20;

/// Why a drive is refused.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Disk(#[from] runtime::disk::Error),
    /// The drive is reachable, but is not what should be there. Says what to do.
    #[error("{drive}: {detail}")]
    Refused { drive: String, detail: String },
    /// A newer build wrote this slot file. It is not damaged, and must be neither rebuilt nor removed.
    #[error("{drive}: {detail}")]
    NewerFormat { drive: String, detail: String },
}

/// Why a slot did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The caller's epoch is not the slot's; nothing was changed (I11).
    #[error("stale epoch: the slot is at {slot}")]
    StaleEpoch { slot: Epoch },
    /// The slot was fenced: it takes no more shards under any epoch up to this.
    #[error("sealed at epoch {slot}")]
    Sealed { slot: Epoch },
    #[error("no such slot or shard")]
    NotFound,
    /// The bytes there fail their checksum, or the drive cannot read them; they were not returned (I4).
    #[error("corrupt: {detail}")]
    Corrupt { detail: String },
    /// The drive is closed or gone. Names the drive.
    #[error("drive unavailable: {detail}")]
    Closed { detail: String },
    /// The slot has reached its size, or the drive has no space.
    #[error("no space left")]
    Full,
    /// The slot file was not read yet, or the drive had a temporary error. Nothing was changed, and the data may be intact.
    #[error("not ready: {detail}")]
    NotReady { detail: String },
    /// Too many bytes wait for this drive; nothing was changed.
    #[error("busy")]
    Busy,
    /// The request itself is not sound.
    #[error("bad request: {detail}")]
    Invalid { detail: String },
}

impl From<runtime::disk::Error> for Refusal {
    fn from(error: runtime::disk::Error) -> Refusal {
        match error {
            runtime::disk::Error::Closed { .. } => Refusal::of_closing(error),
            runtime::disk::Error::Full { .. } => Refusal::Full,
            // Too many open files, say: the drive is open, and the next try may succeed.
            error => Refusal::NotReady { detail: error.to_string() },
        }
    }
}

impl Refusal {
    /// The refusal for a failed write. Every such error closes the drive, except lack of space.
    fn of_closing(error: runtime::disk::Error) -> Refusal {
        match error {
            runtime::disk::Error::Full { .. } => Refusal::Full,
            error => Refusal::Closed { detail: error.to_string() },
        }
    }
}

/// CRC-32C (Castagnoli).
fn crc32c(bytes: &[u8]) -> u32 {
    u32::try_from(crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes)).expect("a CRC-32 has 32 bits")
}

/// Put the CRC-32C of all but the last four bytes into the last four.
fn seal_with_crc(block: &mut [u8]) {
    let body = block.len() - 4;
    let crc = crc32c(&block[..body]);
    block[body..].copy_from_slice(&crc.to_le_bytes());
}

/// Whether the last four bytes are the CRC-32C of all before.
fn crc_holds(block: &[u8]) -> bool {
    let body = block.len() - 4;
    crc32c(&block[..body]).to_le_bytes() == block[body..]
}
