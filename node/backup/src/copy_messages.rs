//! The requests that a node's keeper of copies serves (RPC service 14). The order of variants and fields is a wire format.

use crate::REPLY_TIMEOUT;
use bytes::Bytes;
use protocol::{DriveId, NodeId, wire};
use runtime::rpc::{Class, Method, Rpc};
use runtime::time::{now, sleep};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const SERVICE: u8 = 14;
/// The meta is a [`CopyRequest`], and the reply's body a `Result<T, String>`.
const ASK: Method = Method(0x0e01);
/// Most bytes of a file in one reply.
pub(crate) const PIECE_BYTES: usize = 1 << 20;
/// The tries for one request, and the pause between them.
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_millis(500);

/// Each can be repeated.
#[derive(Serialize, Deserialize)]
pub(crate) enum CopyRequest {
    /// To [`Manifests`].
    List,
    /// To the next bytes of the file, and whether they are its last.
    Read { drive: DriveId, name: String, offset: u64 },
    /// To whether the order is done. The keeper begins it as soon as it has no other.
    Obey(Order),
}

/// Follows the manifests of a drive whose copy is marked as ahead. Older releases skip it, because no file of a copy has this name.
pub(crate) const LISTED_MARK: &str = "copy-ahead";
/// Stands for the manifests of an open drive whose folder cannot be listed. Older releases skip it too.
pub(crate) const LISTING_FAILED: &str = "listing-failed";

/// The names of the manifests on each drive that has any, and perhaps [`LISTED_MARK`].
pub(crate) type Manifests = BTreeMap<DriveId, Vec<String>>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    /// Random. It tells a repeated request from a new order.
    pub ticket: u64,
    pub drive: DriveId,
    pub work: Work,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Work {
    /// With the median of the nodes' clocks, from before the order.
    Renew {
        clock_ms: u64,
    },
    Delete,
}

/// Has `node` do `work`, and waits for as long as it answers.
pub(crate) async fn order(rpc: &Rpc, node: NodeId, drive: DriveId, work: Work) -> Result<(), String> {
    let request = CopyRequest::Obey(Order { ticket: runtime::entropy::u64(), drive, work });
    while !call::<bool>(rpc, node, &request).await? {}
    Ok(())
}

/// A file of the copy on `drive`, cut at about `bytes_max`.
pub(crate) async fn fetch_file(rpc: &Rpc, node: NodeId, drive: DriveId, name: &str, bytes_max: usize) -> Result<Bytes, String> {
    let mut content = Vec::new();
    loop {
        let request = CopyRequest::Read { drive, name: name.to_owned(), offset: content.len() as u64 };
        let (piece, is_last): (Vec<u8>, bool) = call(rpc, node, &request).await?;
        content.extend(piece);
        if is_last || content.len() >= bytes_max {
            return Ok(content.into());
        }
    }
}

pub(crate) async fn call<T: DeserializeOwned>(rpc: &Rpc, node: NodeId, request: &CopyRequest) -> Result<T, String> {
    let mut tries = TRIES;
    loop {
        tries -= 1;
        match rpc.call(node, Class::Bulk, ASK, 0, wire::encode(request).into(), Vec::new(), now() + REPLY_TIMEOUT).await {
            Ok(reply) => return wire::decode::<Result<T, String>>(&reply.body).map_err(|_| format!("node {node} is stopping"))?,
            Err(error) if tries == 0 => return Err(error.to_string()),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_is_not_taken_for_a_manifest() {
        assert!(crate::name::FileName::parse(LISTED_MARK).is_none());
        assert!(crate::name::FileName::parse(LISTING_FAILED).is_none());
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        let obey = |work| wire::encode(&CopyRequest::Obey(Order { ticket: 7, drive: DriveId(8), work }));
        assert_eq!([obey(Work::Renew { clock_ms: 9 }), obey(Work::Delete)], [vec![1, 2, 7, 8, 0, 9], vec![1, 2, 7, 8, 1]]);
        assert_eq!(wire::encode(&CopyRequest::Read { drive: DriveId(8), name: "n".into(), offset: 9 }), [1, 1, 8, 1, b'n', 9]);
        assert_eq!(wire::encode(&crate::copies::CopySetting { is_off: true }), [1, 1]);
    }
}
