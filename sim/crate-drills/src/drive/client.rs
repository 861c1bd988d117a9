//! The client gets replies that no sound server gives. It returns no unverified bytes, and follows no pages that do not go on.

use super::bench::{BLOCK, Bench, EPOCH, address, rpc};
use super::shards::{AT, UNKNOWN};
use crate::{Verdict, demand, same};
use bytes::Bytes;
use futures::FutureExt;
use protocol::layout::ShardAddress;
use protocol::{BlobId, DriveId, NodeId, SlotPlace, wire};
use runtime::rpc::Reply;
use runtime::time::{Instant, now};
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use storage::messages::{ReadReply, SERVICE};
use storage::{Client, Error, Page, Refusal};

const PLACE: SlotPlace = SlotPlace { node: NodeId(3), drive: DriveId(1) };

pub(super) fn soon() -> Instant {
    now() + Duration::from_secs(3)
}

/// `expected` is "done", or the name of an error.
pub(super) fn answers<T>(what: &str, outcome: Result<T, Error>, expected: &str) -> Verdict {
    let error = outcome.err();
    let name = match error {
        None => "done",
        Some(Error::StaleEpoch { .. }) => "StaleEpoch",
        Some(Error::Sealed { .. }) => "Sealed",
        Some(Error::NotFound) => "NotFound",
        Some(Error::Corrupt { .. }) => "Corrupt",
        Some(Error::Drive { .. }) => "Drive",
        Some(Error::Full) => "Full",
        Some(Error::Busy) => "Busy",
        Some(Error::Invalid { .. }) => "Invalid",
        Some(Error::Unreachable { .. }) => "Unreachable",
        Some(Error::Unknown { .. }) => "Unknown",
        Some(Error::NotReady { .. }) => "NotReady",
    };
    demand(name == expected, || format!("{what}: the error is {error:?}, and {expected} is right"))
}

fn reply(message: impl Serialize, body: &[u8]) -> Reply {
    Reply { meta: wire::encode(&Ok::<_, Error>(message)).into(), body: vec![Bytes::copy_from_slice(body)] }
}

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    bench.clear("a server that answers wrongly", 0);
    let (server, replies) = (rpc(3), Arc::new(Mutex::new(VecDeque::<Reply>::new())));
    let next = replies.clone();
    let serve = move |_| std::future::ready(next.lock().expect("nothing panics under this lock").pop_front().unwrap_or_default()).boxed();
    server.register(SERVICE, Arc::new(serve));
    let _listening = server.listen().await.map_err(|error| error.to_string())?;
    let (client, give) = (Client::new(rpc(2)), |reply| replies.lock().expect("nothing panics under this lock").push_back(reply));

    // Blocks 1 and 2 are asked for.
    let (blob, header, bytes) = bench.shard(BLOCK + 9);
    let (shard, mut flipped) = (ShardAddress { at: AT, blob }, bytes.to_vec());
    flipped[bench.any(&[0, BLOCK + 8])] ^= 1;
    let sums = |shard, first| bytes.chunks(BLOCK).zip(first..).map(|(block, index)| drive::block_checksum(&shard, index, block)).collect();
    let right: Vec<u32> = sums(shard, 1);
    for (what, checksums, body, expected) in [
        ("the right blocks", right.clone(), &bytes[..], "done"),
        ("a flipped bit", right.clone(), &flipped, "Corrupt"),
        ("other blocks", sums(shard, 0), &bytes, "Corrupt"),
        ("blocks of another blob", sums(ShardAddress { blob: UNKNOWN, ..shard }, 1), &bytes, "Corrupt"),
        ("blocks of another slot", sums(ShardAddress { at: address(8), ..shard }, 1), &bytes, "Corrupt"),
        ("too few blocks", right[..1].to_vec(), &bytes[..BLOCK], "Corrupt"),
        ("too few bytes", right.clone(), &bytes[..BLOCK], "Corrupt"),
    ] {
        give(reply(ReadReply { header: header.clone(), checksums }, body));
        answers(what, client.read(PLACE, shard, 1, 2, soon()).await, expected)?;
    }

    let id = |counter| BlobId { counter, ..UNKNOWN };
    for (page, expected) in
        [(vec![], "done"), (vec![6, 7], "done"), (vec![5, 6], "Invalid"), (vec![7, 6], "Invalid"), (vec![6, 6], "Invalid")]
    {
        give(reply(page.iter().copied().map(id).collect::<Vec<_>>(), &[]));
        answers(&format!("the ids {page:?} after 5"), client.ids(PLACE, AT, Some(id(5)), soon()).await, expected)?;
    }
    let page = |intact, next: Option<u64>| reply(Page { shards: Vec::new(), intact, next: next.map(id) }, &[]);
    [page(true, Some(1)), page(false, Some(2)), page(true, None), page(true, Some(1)), page(true, Some(1))].into_iter().for_each(give);
    same("whether a list with a damaged page is intact", client.fence(PLACE, AT, EPOCH, soon()).await.map(|list| list.intact), Ok(false))?;
    answers("a list that does not go on", client.fence(PLACE, AT, EPOCH, soon()).await, "Invalid")?;
    answers("a reply that cannot be decoded", client.reopen(PLACE, AT, EPOCH, soon()).await, "Unknown")?;
    // Both mean that nothing was done, so the caller may try elsewhere.
    same("a busy drive and node", [Refusal::Busy.into(), runtime::rpc::Error::Busy { to: PLACE.node }.into()], [Error::Busy, Error::Busy])?;
    answers("a closed drive", Err::<(), _>(Refusal::Closed { detail: String::new() }.into()), "Drive")?;
    answers("a call to no node", client.status(NodeId(9), soon()).await, "Unreachable")
}
