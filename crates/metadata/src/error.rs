//! Why a partition refused a command or query, or could not be reached.
//!
//! Replies are replicated state. So the order of the variants, and the texts that commands pass to `malformed`, must not change.

use protocol::{Marker, RankedId};
use runtime::probe;
use serde::{Deserialize, Serialize};

/// The text of the [`Error::Malformed`] by which a restored partition stops the deletion of a bucket.
pub const RESTORE_UNCONFIRMED: &str = "a restore is not confirmed";

/// Why a partition did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Error {
    /// This incarnation is not open here: refresh the bucket's record.
    #[error("bucket not open in this partition")]
    NotOpen,
    /// A DeleteBucket is under way: 409 OperationAborted.
    #[error("bucket is being deleted")]
    Closed,
    /// A bucket command under an old attempt number (I11).
    #[error("stale attempt")]
    StaleAttempt,
    #[error("precondition failed")]
    Precondition,
    /// If-Match on a key that has no version: 404 NoSuchKey.
    #[error("no such key")]
    NoSuchKey,
    /// The version that a command names is not there: 404 NoSuchVersion.
    #[error("no such version")]
    NoSuchVersion,
    /// The version that a command would change is a delete marker: 405 MethodNotAllowed if it was named, else 404 NoSuchKey.
    #[error("a delete marker")]
    Marked(Marker),
    #[error("no such upload")]
    NoSuchUpload,
    /// A part that Complete names is missing or has another ETag or checksum.
    #[error("part {number} is missing or differs")]
    InvalidPart { number: u16 },
    #[error("parts out of order")]
    InvalidPartOrder,
    #[error("part {number} is smaller than 5 MiB")]
    EntityTooSmall { number: u16 },
    /// The commit names a new blob that was settled as an orphan while the commit was under way: certainly not
    /// applied, and never will be. 503; the client's retry writes new blobs.
    #[error("a blob of this write was settled: write it again")]
    Settled,
    #[error("malformed command or query: {0}")]
    Malformed(String),
    /// Certainly not applied.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// May have been applied: never clean up after it.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    #[error("busy")]
    Busy,
    /// The version is not as the command's [`crate::Guard`], [`crate::Rebind`] or [`crate::SelfCopy`] says: read it and decide again.
    #[error("the version changed after the permission was decided")]
    Changed,
    /// A retention or a legal hold forbids this.
    #[error("the version is locked")]
    Locked,
    #[error("object lock is not enabled for the bucket")]
    LockNotEnabled,
    #[error("a bucket with object lock must have versioning enabled")]
    LockNeedsVersioning,
    /// Send the command again with [`crate::Terms::time`].
    #[error("the command needs the time")]
    NeedsTime,
    /// A default retention cannot begin: there is no cluster time yet, or the sender's clock is more than a day from it.
    #[error("cluster time and the gateway's clock disagree")]
    TimeInDoubt,
    #[error("the bucket takes only encrypted bodies")]
    MustEncrypt,
    /// Not applied: the partition does not run the command version that this needs.
    #[error("a replica of the partition runs an older release")]
    OlderRelease,
    /// Send the command again with [`crate::Terms::origin`].
    #[error("the command needs its origin")]
    NeedsOrigin,
    #[error("only a version of an archive class can be restored")]
    NotArchived,
    /// [`Error::Marked`] for a marker with a rank.
    #[error("a delete marker")]
    RankedMarked(Marker, RankedId),
    /// An alias in a bucket that is not ranked.
    #[error("invalid version id")]
    InvalidVersionId,
    #[error("the bucket accepts no replicas, or its versioning does not allow this one")]
    NotAccepting,
    #[error("another version has the replica's id or place")]
    ReplicaConflict,
}

/// What the text of an [`Error`] means, where a caller acts on it. Older releases could not decode further variants of that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// The partition is frozen for a split.
    Frozen,
    /// It has not removed the rows that a split has moved.
    Unpruned,
    /// It has not got its range of keys yet.
    AwaitsRange,
    /// The key is outside its range.
    NotOwned,
    /// It runs a release or a command version that lacks the command.
    UnknownCommand,
    /// The same for a query.
    UnknownQuery,
    /// See [`RESTORE_UNCONFIRMED`].
    RestoreUnconfirmed,
    /// The replica has answered, but a row is missing, damaged, or of a newer format.
    UnreadableRow,
}

impl Error {
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Error::Unavailable(why) if why.ends_with(FROZEN) => Some(Reason::Frozen),
            Error::Unavailable(why) if why.ends_with(UNPRUNED) => Some(Reason::Unpruned),
            Error::Unavailable(why) if why.ends_with(AWAITS_RANGE) => Some(Reason::AwaitsRange),
            Error::Unavailable(why) if why.ends_with(NOT_OWNED) => Some(Reason::NotOwned),
            Error::Unavailable(why) if why.contains(UNREADABLE) => Some(Reason::UnreadableRow),
            Error::Malformed(why) if why == UNKNOWN_COMMAND => Some(Reason::UnknownCommand),
            Error::Malformed(why) if why == UNKNOWN_QUERY => Some(Reason::UnknownQuery),
            Error::Malformed(why) if why == RESTORE_UNCONFIRMED => Some(Reason::RestoreUnconfirmed),
            _ => None,
        }
    }

    /// Whether the partition only waits for a split to go on: it is frozen, or has not removed its foreign rows yet. That passes by itself.
    pub fn awaits_split(&self) -> bool {
        matches!(self.reason(), Some(Reason::Frozen | Reason::Unpruned))
    }

    /// Whether the partition has answered, but did not serve the request because a split or a recovery is changing its range of keys.
    pub fn is_range_changing(&self) -> bool {
        matches!(self.reason(), Some(Reason::Frozen | Reason::Unpruned | Reason::AwaitsRange | Reason::NotOwned))
    }
}

/// How the texts of the four states of a split end.
pub(crate) const FROZEN: &str = "is being split";
pub(crate) const UNPRUNED: &str = "still removes the rows that a split has moved";
pub(crate) const AWAITS_RANGE: &str = "waits for its range of keys";
pub(crate) const NOT_OWNED: &str = "does not own the key";
/// Stands between the family of a row and what is wrong with it.
pub(crate) const UNREADABLE: &str = "cannot be read on this replica";
/// The reply of every release to a command that it does not know.
pub(crate) const UNKNOWN_COMMAND: &str = "the command does not decode";
/// The same for a query.
pub(crate) const UNKNOWN_QUERY: &str = "the query does not decode";

pub(crate) fn malformed(why: &str) -> Error {
    Error::Malformed(why.to_string())
}

/// Refused: a later attempt was obeyed.
pub(crate) fn stale<T>() -> Result<T, Error> {
    probe!("bucket-command-of-a-stale-attempt");
    Err(Error::StaleAttempt)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_texts_keep_their_reasons() {
        let unavailable = |end: &str| Error::Unavailable(format!("partition 3 {end}"));
        for (error, reason) in [
            (unavailable("is being split"), Reason::Frozen),
            (unavailable("still removes the rows that a split has moved"), Reason::Unpruned),
            (unavailable("waits for its range of keys"), Reason::AwaitsRange),
            (unavailable("does not own the key"), Reason::NotOwned),
            (crate::format::rows::unreadable(b"}", "it is missing"), Reason::UnreadableRow),
            (malformed("the command does not decode"), Reason::UnknownCommand),
            (malformed("the query does not decode"), Reason::UnknownQuery),
            (malformed("a restore is not confirmed"), Reason::RestoreUnconfirmed),
        ] {
            assert_eq!(error.reason(), Some(reason));
        }
        assert_eq!(Error::Unknown(FROZEN.into()).reason(), None);
    }
}
