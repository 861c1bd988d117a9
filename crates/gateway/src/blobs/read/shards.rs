//! Fetches the same blocks of a blob from k slots, with hedges for slow ones, and decodes them.

use super::{Error, ReadPath};
use crate::blobs::suspects::SUSPICION;
use crate::blobs::volumes::{code_of, drive_names, slot_index};
use bytes::Bytes;
use erasure::Stripes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use protocol::layout::{ShardAddress, SlotAddress};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobRef, Home, SlotPlace, Volume};
use runtime::time::Instant;
use std::collections::VecDeque;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

/// A slot silent for longer than 4 x p99, within these bounds, is hedged.
const HEDGE_LEAST: Duration = Duration::from_millis(5);
const HEDGE_MOST: Duration = Duration::from_millis(50);
/// A slot silent for this long is given up whatever the hedges cost.
const GIVE_UP: Duration = Duration::from_millis(500);
/// Before a slot that is not ready is asked once more.
const ASK_AGAIN: Duration = Duration::from_millis(100);

impl ReadPath {
    /// Read all blocks of `range` from the same k slots, and decode them.
    pub(super) async fn gather_at_once(
        &self,
        home: Home,
        layout: &Volume,
        blob: &BlobRef,
        range: Range<usize>,
        deadline: Instant,
    ) -> Result<Vec<Bytes>, Error> {
        let whole = range.start == 0 && range.end == blob.bytes as usize;
        let stripes = erasure::stripes_of(code_of(layout.scheme), blob.bytes as usize, range.clone());
        let gathering = |skips_blocks: bool, doubted: &[usize]| BlobFetch {
            path: self,
            skips_blocks,
            home,
            layout,
            blob,
            stripes,
            deadline,
            order: order(layout, doubted, |place| self.suspects.suspected(place)).into(),
            silent: Vec::new(),
            unready: Vec::new(),
            blocks: vec![None; layout.slots.len()],
            signed: vec![Vec::new(); layout.slots.len()],
            failed: Vec::new(),
            lost: Vec::new(),
            met_rot: false,
            events: FuturesUnordered::new(),
        };
        // One checksum is enough for intact bytes. Only after a mismatch do the drives look for the damaged block.
        let mut fetch = gathering(whole, &[]);
        let mut decoded = fetch.run(whole).await;
        // A call without time would get healthy nodes reported as unreachable.
        if whole && matches!(decoded, Err(Error::Damaged)) && runtime::time::now() < deadline {
            let doubted: Vec<usize> = (0..fetch.blocks.len()).filter(|slot| fetch.blocks[*slot].is_some()).collect();
            tracing::warn!(volume = %layout.id, blob = ?blob.blob, slots = ?doubted, "a blob fails its checksum; it is read again block by block");
            fetch = gathering(false, &doubted);
            decoded = Box::pin(fetch.run(whole)).await;
        }
        drop(fetch);
        let start = range.start - stripes.first as usize * layout.scheme.data() * SHARD_BLOCK_BYTES;
        let cut = cut(decoded?, start..start + range.len());
        if cut.iter().map(Bytes::len).sum::<usize>() < range.len() { Err(Error::Damaged) } else { Ok(cut) }
    }
}

/// What lies in `range` of pieces that follow one another.
fn cut(pieces: Vec<Bytes>, range: Range<usize>) -> Vec<Bytes> {
    let mut at = 0;
    let within = pieces.into_iter().filter_map(|piece| {
        let start = at;
        at += piece.len();
        let (first, last) = (range.start.clamp(start, at), range.end.clamp(start, at));
        (first < last).then(|| piece.slice(first - start..last - start))
    });
    within.collect()
}

/// The order in which slots are asked: data before parity, suspected slots last. The `doubted` ones come first all the same: one of them has
/// returned wrong bytes, and its drive must find that out.
fn order(layout: &Volume, doubted: &[usize], suspected: impl Fn(SlotPlace) -> bool) -> Vec<usize> {
    let mut order: Vec<usize> = (0..layout.slots.len()).collect();
    order.sort_by_key(|slot| (!doubted.contains(slot), suspected(layout.slots[*slot])));
    order
}

/// Blocks of one blob on their way here.
struct BlobFetch<'a> {
    path: &'a ReadPath,
    /// Blocks are not verified one by one. Only for a whole blob.
    skips_blocks: bool,
    home: Home,
    layout: &'a Volume,
    blob: &'a BlobRef,
    stripes: Stripes,
    deadline: Instant,
    /// Slots that were not asked yet.
    order: VecDeque<usize>,
    /// Slots that were asked and have not answered.
    silent: Vec<usize>,
    /// Slots that were not read yet since their node started: they are asked again when no other is left.
    unready: Vec<usize>,
    blocks: Vec<Option<Bytes>>,
    /// For each slot, what its header says about all shards.
    signed: Vec<Vec<u64>>,
    failed: Vec<usize>,
    /// Of the failed ones, those that answered that they do not have it intact.
    lost: Vec<usize>,
    met_rot: bool,
    events: FuturesUnordered<BoxFuture<'a, SlotAnswer>>,
}

struct SlotAnswer {
    slot: usize,
    took: Duration,
    result: Result<storage::client::Blocks, storage::Error>,
}

impl BlobFetch<'_> {
    async fn run(&mut self, whole: bool) -> Result<Vec<Bytes>, Error> {
        assert!(whole || !self.skips_blocks, "only the checksums of its blocks cover a range");
        let need = self.layout.scheme.data();
        for _ in 0..need {
            self.ask();
        }
        let since = runtime::time::now();
        let hedge = self.path.reads.delay(4, HEDGE_LEAST, HEDGE_MOST);
        let mut alarms = [(since + hedge, false), (since + GIVE_UP, true)].into_iter().peekable();
        loop {
            if self.blocks.iter().flatten().count() >= need {
                match self.decode(whole) {
                    Some(decoded) => return Ok(decoded),
                    None if self.blocks.iter().flatten().count() >= need => return Err(Error::Damaged),
                    // A rotten shard was found out and dropped.
                    None => self.ask(),
                }
            }
            self.check_slots();
            if self.events.is_empty() {
                return Err(self.too_few().await);
            }
            let next = alarms.peek().map_or(self.deadline, |(at, _)| *at).min(self.deadline);
            let mut alarm = pin!(runtime::time::sleep(next.saturating_duration_since(runtime::time::now())));
            let answer = runtime::select! {
                answer = self.events.next() => answer,
                () = &mut alarm => None,
            };
            match answer {
                Some(answer) => self.answered(answer),
                None if runtime::time::now() >= self.deadline => return Err(self.too_few().await),
                None => {
                    if let Some((_, forced)) = alarms.next() {
                        self.hedge(forced);
                    }
                }
            }
        }
    }

    fn check_slots(&self) {
        let hopeful = self.silent.len() + self.blocks.iter().flatten().count();
        assert_eq!(self.order.len() + hopeful + self.failed.len(), self.layout.slots.len(), "each slot is in exactly one state");
        assert_eq!(self.silent.len(), self.events.len(), "each silent slot has one call under way");
        assert!(hopeful >= self.layout.scheme.data() || self.order.is_empty(), "a slot that fails is replaced while any is left");
    }

    /// Ask the next slot.
    fn ask(&mut self) {
        let Some(slot) = self.order.pop_front() else { return };
        self.silent.push(slot);
        let at = SlotAddress { volume: self.layout.id, generation: self.layout.generation, slot: slot_index(slot) };
        let shard = ShardAddress { at, blob: self.blob.blob };
        let (path, place, stripes, deadline) = (self.path, self.layout.slots[slot], self.stripes, self.deadline);
        let storage = if self.skips_blocks { &path.unverified } else { &path.cluster.storage };
        let again = self.unready.contains(&slot);
        self.events.push(Box::pin(async move {
            if again {
                runtime::time::sleep(ASK_AGAIN).await;
            }
            let since = runtime::time::now();
            let result = storage.read(place, shard, stripes.first, stripes.count, deadline).await;
            SlotAnswer { slot, took: runtime::time::since(since), result }
        }));
    }

    fn answered(&mut self, answer: SlotAnswer) {
        let slot = answer.slot;
        self.silent.retain(|silent| *silent != slot);
        let result = match answer.result {
            // A header that names another blob is as good as rot: ids, home, scheme and checksum must all agree.
            Ok(blocks) if !self.fits(&blocks) => Err(storage::Error::Corrupt { detail: "the shard's header names another blob".into() }),
            result => result,
        };
        match result {
            Ok(blocks) => {
                self.path.reads.note(answer.took);
                self.signed[slot] = blocks.header.shard_checksums;
                self.blocks[slot] = Some(blocks.bytes);
            }
            Err(storage::Error::NotReady { .. }) => {
                if !self.unready.contains(&slot) {
                    self.unready.push(slot);
                }
                self.order.push_back(slot);
                self.ask();
            }
            Err(error) => {
                self.report(slot, &error);
                self.failed.push(slot);
                self.ask();
            }
        }
    }

    fn fits(&self, blocks: &storage::client::Blocks) -> bool {
        let header = &blocks.header;
        header.home == self.home
            && header.scheme == self.layout.scheme
            && header.blob_bytes == self.blob.bytes
            && header.blob_checksum == self.blob.checksum
    }

    /// Handle a slot that did not return its shard.
    fn report(&mut self, slot: usize, error: &storage::Error) {
        use storage::Error::*;
        let place = self.layout.slots[slot];
        let placement = &self.path.cluster.placement;
        tracing::warn!(volume = %self.layout.id, slot, node = %place.node, drive = %place.drive, blob = ?self.blob.blob, %error, "cannot read a shard");
        match error {
            NotFound => {
                runtime::probe!("shard-missing-on-read");
                self.lost.push(slot);
            }
            Corrupt { .. } => {
                runtime::probe!("shard-corrupt-on-read");
                // One rotten shard says nothing about the next append: a volume that is sealed for it is closed for good.
                self.lost.push(slot);
                self.met_rot = true;
            }
            Drive { .. } => {
                self.path.suspects.suspect_drive(place.drive, SUSPICION);
                placement.report_slot(self.layout.id, slot_index(slot), placement::service::DRIVE_AWAY);
            }
            Unreachable { .. } => {
                self.path.suspects.suspect_node(place.node, SUSPICION);
                placement.report_unreachable(place.node);
            }
            Unknown { .. } => self.path.suspects.suspect_drive(place.drive, SUSPICION),
            Busy | NotReady { .. } | StaleEpoch { .. } | Sealed { .. } | Full | Invalid { .. } => {}
        }
    }

    /// Ask one more slot for each silent one.
    fn hedge(&mut self, forced: bool) {
        if forced {
            for slot in self.silent.iter().filter(|slot| !self.unready.contains(slot)) {
                self.path.suspects.suspect_drive(self.layout.slots[*slot].drive, SUSPICION);
            }
        }
        for _ in 0..self.silent.len() {
            if self.order.is_empty() || (!forced && !self.path.hedges.spend()) {
                return;
            }
            runtime::probe!("read-hedged");
            self.ask();
        }
    }

    /// The bytes of the stripes, if the shards at hand make them. If not, and a shard is not what its writer signed, that one is
    /// dropped.
    fn decode(&mut self, whole: bool) -> Option<Vec<Bytes>> {
        let code = code_of(self.layout.scheme);
        if self.blocks[..code.data].iter().any(Option::is_none) {
            runtime::probe!("read-reconstructed");
        }
        let decoded = erasure::decode_pieces(code, self.blob.bytes as usize, self.stripes, &self.blocks);
        match decoded {
            Ok(decoded) if !whole || erasure::checksum_of_pieces(&decoded) == self.blob.checksum => return Some(decoded),
            _ if self.skips_blocks => {
                runtime::probe!("blob-read-again-block-by-block");
                return None;
            }
            Ok(_) => {
                runtime::probe!("blob-checksum-wrong-after-decoding");
                tracing::error!(volume = %self.layout.id, blob = ?self.blob.blob, "a decoded blob fails its checksum");
            }
            Err(error) => tracing::error!(volume = %self.layout.id, blob = ?self.blob.blob, %error, "shards do not decode"),
        }
        let mut dropped = false;
        for slot in 0..self.blocks.len() {
            let Some(block) = &self.blocks[slot] else { continue };
            let rotten = whole && self.signed[slot].get(slot).is_some_and(|signed| *signed != erasure::checksum(block));
            if rotten {
                self.blocks[slot] = None;
                self.report(slot, &storage::Error::Corrupt { detail: "the shard is not what its writer signed".into() });
                self.failed.push(slot);
                // `run` asks one more; each further one is asked here.
                if dropped {
                    self.ask();
                }
                dropped = true;
            }
        }
        None
    }

    async fn too_few(&mut self) -> Error {
        let have = self.blocks.iter().flatten().count();
        let missing: Vec<SlotPlace> = self.failed.iter().chain(&self.silent).map(|slot| self.layout.slots[*slot]).collect();
        let soon = runtime::time::now() + Duration::from_millis(50);
        let map = runtime::time::timeout_at(soon, self.path.cluster.placement.map(soon)).await.ok().and_then(Result::ok);
        let need = self.layout.scheme.data();
        // The blob is not lost if the unreachable shards would be enough. A drive that was replaced is not expected back.
        let is_replaced = |slot: &usize| {
            let known = map.as_ref().and_then(|map| map.drive(self.layout.slots[*slot].drive));
            known.is_some_and(|(_, drive)| drive.state == protocol::DriveState::Out)
        };
        let gone = self.failed.iter().filter(|slot| self.lost.contains(slot) || is_replaced(slot)).count();
        let lost = self.layout.slots.len() - gone < need;
        Error::TooFew { have, need, missing: drive_names(map.as_deref(), &missing), lost, met_rot: self.met_rot }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{DriveId, Epoch, Generation, NodeId, Scheme, VolumeId, VolumeState};

    fn layout(n: u64) -> Volume {
        Volume {
            id: VolumeId(1),
            scheme: Scheme::ReedSolomon { k: 4, m: 2 },
            epoch: Epoch(1),
            generation: Generation(1),
            state: VolumeState::Open,
            slots: (0..n).map(|i| SlotPlace { node: NodeId(i / 2), drive: DriveId(i) }).collect(),
            at_risk: false,
        }
    }

    #[test]
    fn the_slots_that_made_a_wrong_blob_are_asked_again() {
        assert_eq!(order(&layout(6), &[0, 1, 2, 4], |place| place.drive.0 == 1), [0, 2, 4, 1, 3, 5]);
    }

    #[test]
    fn suspected_slots_are_asked_last() {
        assert_eq!(order(&layout(6), &[], |_| false), [0, 1, 2, 3, 4, 5]);
        assert_eq!(order(&layout(6), &[], |place| place.drive.0 < 2), [2, 3, 4, 5, 0, 1]);
        assert_eq!(order(&layout(6), &[], |_| true), [0, 1, 2, 3, 4, 5]);
    }
}
