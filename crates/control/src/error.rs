//! The error of this crate. It is part of replicated replies, so variants are only appended.

use protocol::Scheme;
use serde::{Deserialize, Serialize};

/// Why the root group did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Error {
    #[error("bucket exists")]
    BucketExists { owner: String },
    #[error("no such bucket")]
    NoSuchBucket,
    /// The root group holds as many buckets as it may; delete one first.
    #[error("{limit} buckets exist, which is the limit")]
    TooManyBuckets { limit: u64 },
    /// Another attempt at this bucket began since (I11).
    #[error("stale attempt")]
    StaleAttempt,
    /// No volume can be placed. `missing` tells the operator which drives to bring back.
    #[error("cannot place a volume of {scheme}: {missing}")]
    CannotPlace { scheme: Scheme, missing: String },
    #[error("no such volume")]
    NoSuchVolume,
    /// The request contradicts the state: it will be refused again until something else changes.
    #[error("refused: {0}")]
    Refused(String),
    /// A newer or broken peer sent it.
    #[error("malformed: {0}")]
    Malformed(String),
    /// Certainly not done; the root group had no leader or no quorum in time.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// May have been done, or may yet be.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// Certainly not done: shed for load.
    #[error("busy")]
    Busy,
    #[error("no such access key")]
    NoSuchIdentity,
    /// The root group holds as many identities as it may; remove one first.
    #[error("{limit} access keys exist, which is the limit")]
    TooManyIdentities { limit: u64 },
}

/// Why a command is refused after an automatic failover.
pub const WRITES_PAUSED: &str = "the store serves only reads while one of its two drives is away: see `keepstone status`. If this \
                                 change cannot wait, run `keepstone drive failover` first";
