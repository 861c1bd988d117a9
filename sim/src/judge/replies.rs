//! Decodes what partitions answer to commands.

use metadata::commands::Reply;
use metadata::split::Ownership;
use protocol::wire;
use serde::de::DeserializeOwned;

/// The first byte of a reply in an envelope.
const ENVELOPE: u8 = 3;

/// The reply of a partition with this `ownership`, without its envelope. `None`: its range or phase refused the command.
/// Fails if the envelope is unknown, or names another ownership.
pub(super) fn opened<'a>(reply: &'a [u8], ownership: &Ownership) -> Result<Option<&'a [u8]>, String> {
    match reply {
        [ENVELOPE, 0, 0, content @ ..] => Ok(Some(content)),
        [ENVELOPE, 0, 1, rest @ ..] if let Some(content) = rest.strip_prefix(&wire::encode(ownership)[1..]) => Ok(Some(content)),
        // Moved, frozen, inactive and unpruned.
        [ENVELOPE, 1..=4, ..] => Ok(None),
        [ENVELOPE, ..] => Err(format!("the reply {} is not that of the owner of {ownership:?}", reply.escape_ascii())),
        bare => Ok(Some(bare)),
    }
}

/// What a partition answered to a command that it accepted. The reply is [`opened`].
pub(super) fn accepted<T: DeserializeOwned>(reply: &[u8]) -> Option<T> {
    wire::decode::<Reply<T>>(reply).ok()?.result.ok()
}
