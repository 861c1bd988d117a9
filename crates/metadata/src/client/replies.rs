//! Decodes a group's replies, and maps errors of `consensus` to what the caller may conclude: not applied, or perhaps applied.

use protocol::wire;
use runtime::probe;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::format::commands::Reply;

/// Why a command has no reply.
pub(crate) fn command_error(error: consensus::client::Error) -> Error {
    match error {
        consensus::client::Error::Unavailable { .. } => Error::Unavailable(error.to_string()),
        consensus::client::Error::Busy { .. } => Error::Busy,
        // Refused as too old: an earlier try of this very command may have been applied before.
        consensus::client::Error::Unknown { .. } | consensus::client::Error::TooOld { .. } => {
            probe!("metadata-command-outcome-unknown");
            Error::Unknown(error.to_string())
        }
    }
}

/// Why a query has no reply. A read changes nothing: whatever went wrong, it was not applied.
pub(crate) fn query_error(error: consensus::client::Error) -> Error {
    match error {
        consensus::client::Error::Busy { .. } => Error::Busy,
        error => Error::Unavailable(error.to_string()),
    }
}

/// What a group answered to a command.
pub(crate) fn answer_of<T: DeserializeOwned>(reply: &[u8]) -> Result<Reply<T>, Error> {
    // The command was applied, but without the reply its result is unknown.
    wire::decode(reply).map_err(|error| Error::Unknown(format!("the reply does not decode: {error}")))
}

/// What a group answered to a query, as `decode` reads it.
pub(crate) fn reply_of<T>(reply: &[u8], decode: impl FnOnce(&[u8]) -> Result<Reply<T>, wire::Error>) -> Result<Reply<T>, Error> {
    decode(reply).map_err(|error| Error::Unavailable(format!("the reply does not decode: {error}")))
}
