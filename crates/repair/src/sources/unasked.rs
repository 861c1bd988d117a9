//! Fetches the headers that a fill has left out, once it needs them.
//!
//! A shard is computed from k slots, but more than k usually answer. A hard disk needs about as long for the headers of small shards as for
//! all their bytes, and the slots that are not read are those on the busiest drives. So these stay *unasked* where all catalogs have every
//! blob of a [batch](super::file_order), and the other slots agree on its headers.
//!
//! Always holds: a slot leaves a blob's [`unasked`](ListedBlob::unasked) only by answering for it. Until all have, nothing follows from
//! the blob's holders being too few.

use super::{Holder, ListedBlob, PAGE_WAIT};
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, SlotIndex, SlotPlace, Volume};
use runtime::time::now;
use std::collections::BTreeMap;

/// Ask the unasked slots about `blobs`, which must be at most [`storage::SOUGHT_MAX`], and add them to the holders.
/// A slot that does not answer stays unasked.
pub(crate) async fn complete_holders(storage: &storage::Client, volume: &Volume, blobs: &mut [&mut ListedBlob]) {
    let mut wanted: BTreeMap<(SlotIndex, DriveId), (SlotPlace, Vec<BlobId>)> = BTreeMap::new();
    for found in blobs.iter() {
        for (slot, place) in &found.unasked {
            wanted.entry((*slot, place.drive)).or_insert((*place, Vec::new())).1.push(found.blob);
        }
    }
    let mut calls = Vec::new();
    for ((slot, _), (place, asked)) in wanted {
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot };
        let storage = storage.patient();
        calls.push(async move { (slot, place, storage.headers(place, at, volume.epoch, asked, false, now() + PAGE_WAIT).await) });
    }
    for (slot, place, page) in join_all(calls).await {
        let Ok(page) = page else { continue };
        let mut headers: BTreeMap<BlobId, _> = page.shards.into_iter().map(|listed| (listed.blob, listed.header)).collect();
        for found in blobs.iter_mut() {
            let Some(nth) = found.unasked.iter().position(|unasked| *unasked == (slot, place)) else { continue };
            found.unasked.remove(nth);
            // Its catalog had the blob. If an intact slot lacks it now, it still counts as a holder, so that a read finds the shard
            // deleted. Otherwise a deletion would seem to have reached fewer slots than it has.
            let agreed = || found.holders.first().filter(|_| page.intact).map(|holder| holder.header.clone());
            let header = headers.remove(&found.blob).or_else(agreed);
            found.holders.extend(header.map(|header| Holder { slot, place, header, is_former: false }));
        }
    }
}
