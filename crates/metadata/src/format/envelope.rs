//! Format version 3 of requests and replies: the byte 3, a head, then the request or reply exactly as without it.
//!
//! Always holds:
//! - **A bare reply speaks for a whole lineage.** A partition that never split gets and gives no envelope, so it costs nothing there.
//! - A narrowed partition answers a bare request only with [`ReplyHead::Moved`]. A client of an older release cannot decode that, so it
//!   takes the partition for unavailable, never for complete.
//! - A partition without row `B` refuses an envelope. Its client knows of a split that these rows do not.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::format::range::Position;
use crate::machine::ownership::Ownership;

const FORMAT_VERSION: u8 = 3;

/// The head of a request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RequestHead {
    /// Only its owner may serve the request. `None`: the request is for this partition, whatever it owns.
    pub position: Option<Position>,
}

/// The head of a reply. All but the first are refusals: nothing was applied, and nothing follows them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ReplyHead {
    /// With what the reply speaks for, unless the request was routed to its single key.
    Served(Option<Ownership>),
    /// The request is for another partition, or lacks its envelope.
    Moved(Ownership),
    /// A split holds commands back for a moment.
    Frozen,
    /// The partition is not activated yet, or awaits its range.
    Inactive,
    /// The request has to wait until foreign rows are gone.
    Unpruned,
}

/// Put `content` behind `head`.
pub(crate) fn wrap(head: &impl Serialize, content: &[u8]) -> Vec<u8> {
    let mut wrapped = protocol::wire::encode_as(FORMAT_VERSION, head);
    wrapped.extend_from_slice(content);
    wrapped
}

/// The head, unless `encoded` is bare, and the content. `None` if the head does not decode.
pub(crate) fn open<H: DeserializeOwned>(encoded: &[u8]) -> Option<(Option<H>, &[u8])> {
    match encoded.split_first() {
        Some((&FORMAT_VERSION, rest)) => postcard::take_from_bytes(rest).ok().map(|(head, content)| (Some(head), content)),
        _ => Some((None, encoded)),
    }
}
