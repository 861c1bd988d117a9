//! The messages between [`Client`](crate::Client) and [`Server`](crate::Server): service 1. The caller's epoch is in the frame header.
//! Shard bytes are the frame's body, never part of a message.
//!
//! A request's meta is `wire::encode(message)`. A reply's meta is `wire::encode(Result<message, Error>)`.

use crate::Error;
use bytes::Bytes;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::{BlobId, DriveId, Scheme, wire};
use runtime::rpc::{Method, Reply};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The high byte of all methods here.
pub const SERVICE: u8 = 1;

/// [`CreateSlot`] -> `()`.
pub const CREATE_SLOT: Method = Method(0x0101);
/// [`Append`] with the shard as body -> `()`.
pub const APPEND: Method = Method(0x0102);
/// [`Read`] -> [`ReadReply`] with the blocks as body.
pub const READ: Method = Method(0x0103);
/// A flag in the one byte that a [`READ`] may have as its body: the caller verifies the whole blob, so the node need not verify the blocks.
pub(crate) const CALLER_VERIFIES: u8 = 1;
/// Another flag: reply with `(ReadReply, u32)`, which adds the microseconds for which the read was blocked on I/O. An older build then
/// ignores the whole byte.
pub(crate) const WANTS_TIME: u8 = 2;
/// [`Fence`] -> [`Page`].
pub const FENCE: Method = Method(0x0104);
/// [`Reopen`] -> `()`.
pub const REOPEN: Method = Method(0x0105);
/// `()` -> `Vec<DriveStatus>`.
pub const STATUS: Method = Method(0x0106);

/// [`Delete`] -> `()`.
pub const DELETE: Method = Method(0x0107);
/// [`SlotQuery`] -> [`Digest`].
pub const DIGEST: Method = Method(0x0108);
/// [`SlotQuery`] -> `Vec<BlobId>`, at most [`drive::IDS_PAGE_MAX`] behind `after`, in order.
pub const IDS: Method = Method(0x0109);
/// As [`READ`], for rebuilds. The serving node paces it.
pub const READ_TO_REPAIR: Method = Method(0x010A);
/// [`PresenceQuery`] -> [`PresenceReply`].
pub const HELD: Method = Method(0x010B);
/// `(DriveId, Option<SlotAddress>)` -> `Vec<SlotSummary>`, at most [`SUMMARIES_MAX`] behind that address, in order.
pub const SLOTS: Method = Method(0x010F);
/// As [`APPEND`] and [`READ`], for work that its sender paces. They do not count as requests of clients. From level 5 on.
pub const BACKGROUND_APPEND: Method = Method(0x0120);
pub const BACKGROUND_READ: Method = Method(0x0121);
/// [`SlotQuery`] -> `u64`: about the bytes that a copy of the slot takes.
pub const SIZE: Method = Method(0x0122);
/// As [`FENCE`], but -> [`Positions`].
pub const POSITIONS: Method = Method(0x0123);
/// [`HeaderQuery`] -> [`Page`]. The slot must be fenced at the frame's epoch. The serving node paces it.
pub const HEADERS: Method = Method(0x0124);
/// [`BatchQuery`] -> `Vec<(BlobId, u32)>`: the lengths of the unverified shards that make up the body. Paced. From level 10 on.
pub const READ_BATCH: Method = Method(0x0125);
/// [`CREATE_SLOT`] for small objects, which may use the margin of a full drive. Releases up to 0.4.0 answer [`Error::Invalid`].
pub(crate) const CREATE_SLOT_IN_MARGIN: Method = Method(0x0126);

/// An answer to [`READ_BATCH`] ends with the shard that brings it to so many bytes.
pub const BATCH_BYTES_MAX: usize = 4 << 20;

/// Most slots in one answer to [`SLOTS`].
pub const SUMMARIES_MAX: usize = 500;

/// What a readable slot file says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlotSummary {
    pub at: SlotAddress,
    pub scheme: Scheme,
    pub epoch: protocol::Epoch,
    pub shards: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateSlot {
    pub drive: DriveId,
    pub at: SlotAddress,
    pub scheme: Scheme,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Append {
    pub drive: DriveId,
    pub shard: ShardAddress,
    pub header: ShardHeader,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Read {
    pub drive: DriveId,
    pub shard: ShardAddress,
    pub first: u32,
    pub count: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadReply {
    pub header: ShardHeader,
    /// Of the blocks in the body; each covers the shard's address.
    pub checksums: Vec<u32>,
}

/// Fence the slot under the frame's epoch (again, for further pages), and list what it holds after `after`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fence {
    pub drive: DriveId,
    pub at: SlotAddress,
    pub after: Option<BlobId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Page {
    pub shards: Vec<ListedShard>,
    /// Nothing is known to be missing from the list.
    pub intact: bool,
    /// Where the next page goes on, if there may be one.
    pub next: Option<BlobId>,
}

/// A [`Page`] with the bytes of the slot's file that each record takes, in place of its header.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Positions {
    pub records: Vec<(BlobId, std::ops::Range<u64>)>,
    pub intact: bool,
    pub next: Option<BlobId>,
}

/// Asks for the lines of a slot's list for at most [`SOUGHT_MAX`] blobs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HeaderQuery {
    pub drive: DriveId,
    pub at: SlotAddress,
    pub blobs: Vec<BlobId>,
    /// The caller will read these shards next.
    pub prefetch: bool,
}

/// Asks for the whole shards of at most [`SOUGHT_MAX`] blobs, under any epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BatchQuery {
    pub drive: DriveId,
    pub at: SlotAddress,
    pub blobs: Vec<BlobId>,
}

impl From<drive::Page> for Page {
    fn from(drive::Page { shards, intact, next }: drive::Page) -> Page {
        Page { shards: shards.into_iter().map(|(blob, header)| ListedShard { blob, header }).collect(), intact, next }
    }
}

/// One line of a slot's list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ListedShard {
    pub blob: BlobId,
    pub header: ShardHeader,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reopen {
    pub drive: DriveId,
    pub at: SlotAddress,
}

/// Delete the shards of these blobs for good, [`DELETED_MAX`] at most.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Delete {
    pub drive: DriveId,
    pub at: SlotAddress,
    pub blobs: Vec<BlobId>,
}

/// Asks for a slot's digest or blob ids, under any epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SlotQuery {
    pub drive: DriveId,
    pub at: SlotAddress,
    pub after: Option<BlobId>,
}

/// A summary of a slot's content. Equal for two slots that hold shards of the same blobs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Digest {
    pub shards: u64,
    pub hash: u64,
    /// Nothing is known to be missing.
    pub intact: bool,
}

impl From<drive::Digest> for Digest {
    fn from(drive::Digest { shards, hash, intact }: drive::Digest) -> Digest {
        Digest { shards, hash, intact }
    }
}

/// Asks which of at most [`SOUGHT_MAX`] blobs a slot has, under any epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PresenceQuery {
    pub drive: DriveId,
    pub at: SlotAddress,
    pub blobs: Vec<BlobId>,
    /// The blobs are referenced, and other slots have them. One with neither shard nor tombstone here is lost: the slot needs a rebuild.
    pub must_be: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PresenceReply {
    /// The blobs that have no shard in the slot.
    pub absent: Vec<BlobId>,
    /// Nothing of the slot is known to be missing or damaged. Else shards that are here may be rotten.
    pub intact: bool,
}

/// Most blobs in one [`PresenceQuery`].
pub const SOUGHT_MAX: usize = 1000;

/// Most blobs that one message deletes from a slot.
pub const DELETED_MAX: usize = 1000;

pub(crate) fn encode<T: Serialize>(message: &T) -> Bytes {
    Bytes::from(wire::encode(message))
}

/// A request's message.
pub(crate) fn decode_request<T: DeserializeOwned>(meta: &[u8]) -> Result<T, Error> {
    wire::decode(meta).map_err(|error| Error::Invalid { detail: error.to_string() })
}

/// Decode a reply's message or refusal. If it does not decode, the outcome of the request is unknown.
pub(crate) fn decode_reply<T: DeserializeOwned>(meta: &[u8]) -> Result<T, Error> {
    wire::decode::<Result<T, Error>>(meta)
        .unwrap_or_else(|error| Err(Error::Unknown { detail: format!("a reply that cannot be decoded: {error}") }))
}

/// The reply to a [`READ`], and the time that [`WANTS_TIME`] asks for if the node has sent it.
pub(crate) fn decode_read_reply(meta: &[u8], wants_time: bool) -> Result<(ReadReply, Option<Duration>), Error> {
    if wants_time && let Ok((reply, blocked_us)) = decode_reply::<(ReadReply, u32)>(meta) {
        return Ok((reply, Some(Duration::from_micros(u64::from(blocked_us)))));
    }
    Ok((decode_reply(meta)?, None))
}

/// The reply to [`READ_BATCH`]. Each shard is a part of its body, so that none is copied.
pub(crate) fn encode_batch(shards: Vec<(BlobId, Bytes)>) -> Reply {
    let length = |shard: &Bytes| u32::try_from(shard.len()).expect("a shard's header has its length in 32 bits");
    let lengths: Vec<(BlobId, u32)> = shards.iter().map(|(blob, shard)| (*blob, length(shard))).collect();
    Reply { meta: encode(&Ok::<_, Error>(lengths)), body: shards.into_iter().map(|(_, shard)| shard).collect() }
}

/// Decode the reply to [`READ_BATCH`]. Its body is in one part if it came from a peer, and otherwise as [`encode_batch`] left it.
pub(crate) fn decode_batch(reply: Reply) -> Result<Vec<(BlobId, Bytes)>, Error> {
    let lengths: Vec<(BlobId, u32)> = decode_reply(&reply.meta)?;
    let announced: u64 = lengths.iter().map(|(_, bytes)| u64::from(*bytes)).sum();
    let came: u64 = reply.body.iter().map(|part| part.len() as u64).sum();
    if announced != came {
        return Err(Error::Corrupt { detail: format!("{came} bytes of shards came, {announced} were announced") });
    }
    let mut parts = reply.body.into_iter().filter(|part| !part.is_empty());
    let mut part = Bytes::new();
    let mut shards = Vec::with_capacity(lengths.len());
    for (blob, bytes) in lengths {
        if part.is_empty() {
            part = parts.next().unwrap_or_default();
        }
        if part.len() < bytes as usize {
            return Err(Error::Corrupt { detail: format!("the shard of {blob:?} is split between two parts of the reply") });
        }
        shards.push((blob, part.split_to(bytes as usize)));
    }
    Ok(shards)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{Epoch, Generation, SlotIndex, VolumeId, WriterId};

    #[test]
    fn a_batch_has_these_bytes_and_its_lengths_must_match_its_body() {
        let [first, second] = [6, 7].map(|counter| BlobId { writer: WriterId(5), counter });
        let at = SlotAddress { volume: VolumeId(2), generation: Generation(3), slot: SlotIndex(4) };
        assert_eq!(wire::encode(&BatchQuery { drive: DriveId(9), at, blobs: vec![first, second] }), [1, 9, 2, 3, 4, 2, 5, 6, 5, 7]);
        let shards = vec![(first, Bytes::from("a")), (second, Bytes::from("bc"))];
        let Reply { meta, body } = encode_batch(shards.clone());
        assert_eq!((&meta[..], &body.concat()[..]), (&[1, 0, 2, 5, 6, 1, 5, 7, 2][..], &b"abc"[..]));
        let decode =
            |parts: &[&'static str]| decode_batch(Reply { meta: meta.clone(), body: parts.iter().copied().map(Bytes::from).collect() });
        assert_eq!([decode(&["abc"]), decode(&["a", "bc"])], [Ok(shards.clone()), Ok(shards)]);
        assert!(decode(&["ab"]).is_err() && decode(&["abcd"]).is_err() && decode(&["ab", "c"]).is_err());
    }

    /// As it was before there was a code for slots that are not ready. Never changes.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum FormerError {
        StaleEpoch { slot: Epoch },
        Sealed { slot: Epoch },
        NotFound,
        Corrupt { detail: String },
        Drive { detail: String },
        Full,
        Busy,
        Invalid { detail: String },
        Unreachable { detail: String },
        Unknown { detail: String },
    }

    #[test]
    fn the_time_of_a_read_follows_the_reply_of_former_builds() {
        let home = protocol::Home { bucket: protocol::BucketId(1), key_hash: 2 };
        let header = ShardHeader { home, scheme: Scheme::Replicas { n: 1 }, blob_bytes: 3, blob_checksum: 4, shard_checksums: vec![4] };
        let mut meta = wire::encode(&Ok::<_, Error>(ReadReply { header, checksums: vec![5] }));
        assert_eq!(decode_read_reply(&meta, true).unwrap().1, None);
        meta.extend([0xc0_u8, 0x3e]);
        assert_eq!(decode_read_reply(&meta, true).unwrap().1, Some(Duration::from_millis(8)));
        assert_eq!([CALLER_VERIFIES, WANTS_TIME], [1, 2]);
    }

    #[test]
    fn former_builds_understand_all_codes_but_the_last_and_take_that_for_no_answer() {
        let detail = || "why".to_string();
        let same: Vec<(Error, FormerError)> = vec![
            (Error::StaleEpoch { slot: Epoch(7) }, FormerError::StaleEpoch { slot: Epoch(7) }),
            (Error::Sealed { slot: Epoch(7) }, FormerError::Sealed { slot: Epoch(7) }),
            (Error::NotFound, FormerError::NotFound),
            (Error::Corrupt { detail: detail() }, FormerError::Corrupt { detail: detail() }),
            (Error::Drive { detail: detail() }, FormerError::Drive { detail: detail() }),
            (Error::Full, FormerError::Full),
            (Error::Busy, FormerError::Busy),
            (Error::Invalid { detail: detail() }, FormerError::Invalid { detail: detail() }),
            (Error::Unreachable { detail: detail() }, FormerError::Unreachable { detail: detail() }),
            (Error::Unknown { detail: detail() }, FormerError::Unknown { detail: detail() }),
        ];
        for (error, former) in same {
            assert_eq!(wire::encode(&Err::<(), _>(&error)), wire::encode(&Err::<(), _>(&former)));
        }
        let reply = wire::encode(&Err::<(), _>(Error::NotReady { detail: detail() }));
        assert!(wire::decode::<Result<(), FormerError>>(&reply).is_err(), "which its client turns into `Unknown`");
        assert_eq!(decode_reply::<()>(&reply), Err(Error::NotReady { detail: detail() }));
    }
}
