//! Decodes a group's replies, and maps errors of `consensus` to what the caller may conclude: not applied, or perhaps applied.

use bytes::Bytes;
use protocol::{Revision, wire};
use runtime::probe;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::commands::Reply;
use crate::coverage::Extent;

/// What a group answered to a command.
pub(crate) fn answer_of<T: DeserializeOwned>(proposed: Result<Bytes, consensus::client::Error>) -> Result<Reply<T>, Error> {
    let reply = proposed.map_err(|error| match error {
        consensus::client::Error::Unavailable { .. } => Error::Unavailable(error.to_string()),
        consensus::client::Error::Busy { .. } => Error::Busy,
        // Refused as too old: an earlier try of this very command may have been applied before.
        consensus::client::Error::Unknown { .. } | consensus::client::Error::TooOld { .. } => {
            probe!("metadata-command-outcome-unknown");
            Error::Unknown(error.to_string())
        }
    })?;
    // The command was applied, but without the reply its result is unknown.
    wire::decode(&reply).map_err(|error| Error::Unknown(format!("the reply does not decode: {error}")))
}

/// What a group answered to a query, and the revision that it saw.
pub(crate) fn reading_of<T: DeserializeOwned>(read: Result<Bytes, consensus::client::Error>) -> Result<(T, Revision), Error> {
    reading_by(read, wire::decode)
}

/// [`reading_of`], where `decode` reads the reply.
pub(crate) fn reading_by<T>(
    read: Result<Bytes, consensus::client::Error>,
    decode: impl FnOnce(&[u8]) -> Result<Reply<T>, wire::Error>,
) -> Result<(T, Revision), Error> {
    let reply = reply_of(read, decode)?;
    Ok((reply.result?, reply.revision))
}

/// The reply to a query, which may be a refusal.
pub(crate) fn reply_of<T>(
    read: Result<Bytes, consensus::client::Error>,
    decode: impl FnOnce(&[u8]) -> Result<Reply<T>, wire::Error>,
) -> Result<Reply<T>, Error> {
    let reply = read.map_err(|error| match error {
        consensus::client::Error::Busy { .. } => Error::Busy,
        error => Error::Unavailable(error.to_string()),
    })?;
    decode(&reply).map_err(|error| Error::Unavailable(format!("the reply does not decode: {error}")))
}

/// A reply with what it speaks for. No partition splits, so that is its whole lineage.
pub(crate) fn with_extent<T>(reply: Reply<T>) -> (Reply<T>, Extent) {
    (reply, Extent::WHOLE)
}
