//! Decodes what partitions answer to commands.

use metadata::commands::Reply;
use protocol::wire;
use serde::de::DeserializeOwned;

/// What a partition answered to a command that it accepted.
pub fn accepted<T: DeserializeOwned>(reply: &[u8]) -> Option<T> {
    wire::decode::<Reply<T>>(reply).ok()?.result.ok()
}
