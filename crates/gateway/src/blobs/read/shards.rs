//! Fetches the same blocks of a blob from k slots, and decodes them. Another slot is asked for each that fails, stalls or lags.
//! A short range begins with only the slots that hold it, and goes on with k as soon as one of those needs a replacement.
//!
//! Always holds: slots that work, load or are busy are waited for until the deadline, and get no blame for it.

use super::extents::{Extents, cut};
use super::loads::{PendingRead, QUICK_BYTE_NS};
use super::{Error, Flight, ReadPath};
use crate::blobs::distance::{Distance, Surroundings};
use crate::blobs::outage::{OutageClock, await_retry};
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
use runtime::rpc::flow::{LONE_READ_LAG, TICK, lag_after};
use runtime::time::{Instant, now, since, sleep, timeout_at};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// No read lags before this, plus what a quick drive may take for its bytes.
const LAG_LEAST: Duration = Duration::from_millis(5);
/// A slot whose link may be slow gets so much more time for each byte: 1 MB/s.
const LINK_BYTE_NS: u64 = 1_000;
/// What decoding one shard costs at most, and for each of its bytes.
const DECODING: Duration = Duration::from_millis(1);
const DECODING_BYTE_NS: u64 = 2;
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
        flight: &mut Flight<'_>,
    ) -> Result<Vec<Bytes>, Error> {
        let whole = range.start == 0 && range.end == blob.bytes as usize;
        let stripes = erasure::stripes_of(code_of(layout.scheme), blob.bytes as usize, range.clone());
        let (deadline, shard_bytes) = (flight.deadline, (range.len() / layout.scheme.data()) as u64);
        let extents = Extents::of(code_of(layout.scheme), blob.bytes as usize, range.clone());
        let mut holders = extents.as_ref().map_or_else(Vec::new, Extents::holders);
        // A mere queue at a holder is no reason to go around it: that would take k reads for one.
        let is_avoided = |place: SlotPlace| self.suspects.suspected(place) || self.loads.of(place.drive).is_outrun(now());
        if holders.iter().any(|slot| is_avoided(layout.slots[*slot])) {
            holders.clear();
        }
        let start = range.start - stripes.first as usize * layout.scheme.data() * SHARD_BLOCK_BYTES;
        let gathering = |skips_blocks: bool, first: &[usize]| BlobFetch {
            path: self,
            skips_blocks,
            home,
            layout,
            blob,
            stripes,
            wanted: start..start + range.len(),
            extents: extents.as_ref(),
            spared: if holders.is_empty() { 0 } else { layout.scheme.data() - holders.len() },
            deadline,
            shard_bytes,
            clock: OutageClock::start(),
            slowest: None,
            order: self.order(layout, shard_bytes, first).into(),
            silent: Vec::new(),
            unready: Vec::new(),
            busy: Vec::new(),
            blocks: vec![None; layout.slots.len()],
            signed: vec![Vec::new(); layout.slots.len()],
            failed: Vec::new(),
            lost: Vec::new(),
            met_rot: false,
            events: FuturesUnordered::new(),
        };
        // One checksum is enough for intact bytes. Only after a mismatch do the drives look for the damaged block.
        let mut fetch = gathering(whole, &holders);
        let mut decoded = fetch.run(whole, flight).await;
        if whole && matches!(decoded, Err(Error::Damaged)) {
            let doubted: Vec<usize> = (0..fetch.blocks.len()).filter(|slot| fetch.blocks[*slot].is_some()).collect();
            tracing::warn!(volume = %layout.id, blob = ?blob.blob, slots = ?doubted, "a blob fails its checksum; it is read again block by block");
            fetch = gathering(false, &doubted);
            decoded = Box::pin(fetch.run(whole, flight)).await;
        }
        drop(fetch);
        let pieces = decoded?;
        if pieces.iter().map(Bytes::len).sum::<usize>() < range.len() { Err(Error::Damaged) } else { Ok(pieces) }
    }

    fn order(&self, layout: &Volume, shard_bytes: u64, first: &[usize]) -> Vec<usize> {
        let (around, now) = (Surroundings::of(&self.cluster), now());
        order(layout, shard_bytes, first, |place| {
            let (load, distance) = (self.loads.of(place.drive), around.distance(place));
            SlotRank {
                is_suspected: self.suspects.suspected(place),
                is_outrun: load.is_outrun(now),
                wait: load.wait(distance, now),
                distance,
            }
        })
    }
}

/// What to expect of a slot. The least is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SlotRank {
    is_suspected: bool,
    is_outrun: bool,
    wait: Duration,
    distance: Distance,
}

/// The order in which slots are asked: by their prospects, with the cost of decoding for parity. Some come `first` all the same: the
/// holders of a short range, or the slots that have made a wrong blob, as the drive of one must find that out.
fn order(layout: &Volume, shard_bytes: u64, first: &[usize], prospect: impl Fn(SlotPlace) -> SlotRank) -> Vec<usize> {
    let data = layout.scheme.data();
    let mut order: Vec<usize> = (0..layout.slots.len()).collect();
    order.sort_by_cached_key(|slot| {
        let mut prospect = prospect(layout.slots[*slot]);
        if *slot >= data && data > 1 {
            prospect.wait += DECODING + Duration::from_nanos(DECODING_BYTE_NS * shard_bytes);
        }
        (!first.contains(slot), prospect)
    });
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
    /// The range within the bytes of those stripes.
    wanted: Range<usize>,
    /// Of a range that fewer than k slots hold.
    extents: Option<&'a Extents>,
    /// By how many slots those that were asked fall short of k. Zero unless only the holders were asked.
    spared: usize,
    deadline: Instant,
    /// About what each slot returns.
    shard_bytes: u64,
    clock: OutageClock,
    /// The longest that a slot took to return its blocks.
    slowest: Option<Duration>,
    /// Slots that were not asked yet.
    order: VecDeque<usize>,
    /// Slots that were asked and have not answered.
    silent: Vec<SilentSlot<'a>>,
    /// Slots that were not read yet since their node started: they are asked again when no other is left.
    unready: Vec<usize>,
    /// The same for slots that answered Busy.
    busy: Vec<usize>,
    blocks: Vec<Option<Bytes>>,
    /// For each slot, what its header says about all shards.
    signed: Vec<Vec<u64>>,
    failed: Vec<usize>,
    /// Of the failed ones, those that answered that they do not have it intact.
    lost: Vec<usize>,
    met_rot: bool,
    events: FuturesUnordered<BoxFuture<'a, SlotAnswer>>,
}

struct SilentSlot<'a> {
    slot: usize,
    read: PendingRead<'a>,
    /// When it was asked, by the [`OutageClock`].
    asked_at_age: Duration,
    /// Another slot was asked besides.
    is_hedged: bool,
}

struct SlotAnswer {
    slot: usize,
    /// With the time blocked on I/O, if that was reported.
    result: Result<(storage::client::Blocks, Option<Duration>), storage::Error>,
}

impl BlobFetch<'_> {
    async fn run(&mut self, whole: bool, flight: &mut Flight<'_>) -> Result<Vec<Bytes>, Error> {
        assert!(whole || !self.skips_blocks, "only the checksums of its blocks cover a range");
        let need = self.layout.scheme.data();
        for _ in self.spared..need {
            self.ask_next();
        }
        let mut lags_at = self.earliest_lag();
        loop {
            if let Some(slices) = self.extents.and_then(|extents| extents.slices(&self.blocks)) {
                return Ok(slices);
            }
            if self.blocks.iter().flatten().count() >= need {
                match self.decode(whole) {
                    Some(decoded) => {
                        self.silent.iter().filter(|silent| silent.is_hedged).for_each(|silent| silent.read.outrun());
                        return Ok(cut(decoded, self.wanted.clone()));
                    }
                    None if self.blocks.iter().flatten().count() >= need => return Err(Error::Damaged),
                    // A rotten shard was found out and dropped.
                    None => self.ask(),
                }
            }
            self.check_slots();
            if self.events.is_empty() {
                return Err(self.too_few().await);
            }
            let alarm = self.clock.next_tick().min(lags_at.unwrap_or(self.deadline)).min(self.deadline);
            let answer = timeout_at(alarm, self.events.next()).await;
            if now() >= self.deadline {
                // A slot whose file cannot be opened never gets ready, and the operator must learn which it is.
                let is_unready = self.silent.iter().all(|silent| self.unready.contains(&silent.slot));
                return Err(if is_unready { self.too_few().await } else { Error::Busy });
            }
            if let Ok(Some(answer)) = answer {
                self.answered(answer);
                lags_at = self.earliest_lag();
                continue;
            }
            self.leave_stalled();
            flight.ticket.take_if(|_| self.clock.is_stuck());
            if self.clock.has_run_out() {
                return Err(self.too_few().await);
            }
            lags_at = self.hedge_lagging();
        }
    }

    fn check_slots(&self) {
        let hopeful = self.silent.len() + self.blocks.iter().flatten().count();
        assert_eq!(self.order.len() + hopeful + self.failed.len(), self.layout.slots.len(), "each slot is in exactly one state");
        assert_eq!(self.silent.len(), self.events.len(), "each silent slot has one call under way");
        let has_enough = hopeful + self.spared >= self.layout.scheme.data();
        assert!(has_enough || self.order.is_empty(), "a slot that fails is replaced while any is left");
    }

    /// Ask a slot in the place of another. Its blocks are of use only for decoding, so no slot is spared any more.
    fn ask(&mut self) {
        for _ in 0..=std::mem::take(&mut self.spared) {
            self.ask_next();
        }
    }

    fn ask_next(&mut self) {
        let Some(slot) = self.order.pop_front() else { return };
        let at = SlotAddress { volume: self.layout.id, generation: self.layout.generation, slot: slot_index(slot) };
        let shard = ShardAddress { at, blob: self.blob.blob };
        // The call outlasts the fetch, so that running out of time is never taken for its failure.
        let (path, place, stripes, deadline) = (self.path, self.layout.slots[slot], self.stripes, self.deadline + TICK);
        let read = path.loads.begin(place.drive);
        let is_timed = read.is_timed;
        self.silent.push(SilentSlot { slot, read, asked_at_age: self.clock.age(), is_hedged: false });
        let storage = if self.skips_blocks { &path.unverified } else { &path.cluster.storage };
        let (was_unready, was_busy) = (self.unready.contains(&slot), self.busy.contains(&slot));
        self.events.push(Box::pin(async move {
            if was_busy {
                await_retry(&path.hedges).await;
            } else if was_unready {
                sleep(ASK_AGAIN).await;
            }
            let result = if is_timed {
                storage.read_timed(place, shard, stripes.first, stripes.count, deadline).await
            } else {
                storage.read(place, shard, stripes.first, stripes.count, deadline).await.map(|blocks| (blocks, None))
            };
            SlotAnswer { slot, result }
        }));
    }

    fn answered(&mut self, answer: SlotAnswer) {
        let slot = answer.slot;
        let index = self.silent.iter().position(|silent| silent.slot == slot).expect("only a silent slot answers");
        let mut read = self.silent.remove(index).read;
        let result = match answer.result {
            // A header that names another blob is as good as rot: ids, home, scheme and checksum must all agree.
            Ok((blocks, _)) if !self.fits(&blocks) => {
                Err(storage::Error::Corrupt { detail: "the shard's header names another blob".into() })
            }
            result => result,
        };
        match result {
            Ok((blocks, blocked)) => {
                read.blocked = blocked;
                // The pause before a repeated call is not the drive's.
                read.bytes = Some(blocks.bytes.len()).filter(|_| !self.unready.contains(&slot) && !self.busy.contains(&slot));
                self.slowest = self.slowest.max(Some(since(read.since)));
                self.signed[slot] = blocks.header.shard_checksums;
                self.blocks[slot] = Some(blocks.bytes);
            }
            Err(error @ (storage::Error::NotReady { .. } | storage::Error::Busy)) => {
                let put_off = if error == storage::Error::Busy { &mut self.busy } else { &mut self.unready };
                if !put_off.contains(&slot) {
                    put_off.push(slot);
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

    /// Ask other slots until enough of them work, free of charge. Counts an outage if too few are left.
    fn leave_stalled(&mut self) {
        let (is_tick, rpc) = (self.clock.tick(), self.path.cluster.storage.rpc());
        let mut stalled = Vec::new();
        for silent in &mut self.silent {
            let place = self.layout.slots[silent.slot];
            if self.clock.is_stalled(rpc, place, silent.asked_at_age) {
                silent.is_hedged = true;
                stalled.push(place.drive);
            }
        }
        // Otherwise it is more likely this node that is cut off.
        if stalled.len() <= self.layout.scheme.parity() {
            stalled.iter().for_each(|drive| self.path.suspects.suspect_drive(*drive, SUSPICION));
        }
        let lacking = (self.lacking() + stalled.len()).saturating_sub(self.silent.len() + self.spared);
        if is_tick && lacking + self.spared > self.order.len() {
            self.clock.count_outage(!stalled.is_empty());
        }
        (0..lacking).for_each(|_| self.ask());
    }

    /// Shards that are still needed.
    fn lacking(&self) -> usize {
        self.layout.scheme.data().saturating_sub(self.blocks.iter().flatten().count())
    }

    /// The age at which a silent slot lags. `None` while all of k are silent, or while the slots that are left could not replace them.
    fn lag(&self) -> Option<Duration> {
        let lone = (self.layout.scheme.data() == 1 || self.spared > 0).then_some(LONE_READ_LAG);
        let hedged = self.silent.iter().filter(|silent| silent.is_hedged).count();
        let is_covered = !self.order.is_empty() && self.lacking() <= self.order.len() + hedged;
        let least = LAG_LEAST + Duration::from_nanos(QUICK_BYTE_NS * self.shard_bytes);
        self.slowest.map(|slowest| lag_after(slowest, least)).or(lone).filter(|_| is_covered)
    }

    /// No slot lags before this.
    fn earliest_lag(&self) -> Option<Instant> {
        Some(self.silent.iter().find(|silent| !silent.is_hedged)?.read.since + self.lag()?)
    }

    /// Ask one more slot for each that lags, as far as the budget goes. Returns when the next one lags.
    fn hedge_lagging(&mut self) -> Option<Instant> {
        let (lag, around, slots) = (self.lag()?, Surroundings::of(&self.path.cluster), &self.layout.slots);
        let silent: Vec<SlotPlace> = self.silent.iter().map(|silent| slots[silent.slot]).collect();
        let answered: Vec<SlotPlace> =
            slots.iter().zip(&self.blocks).filter_map(|(place, block)| block.as_ref().and(Some(*place))).collect();
        let link_lag = lag.max(LONE_READ_LAG + Duration::from_nanos(LINK_BYTE_NS * self.shard_bytes));
        let mut next: Option<Instant> = None;
        for (index, place) in silent.iter().enumerate() {
            // A drive that answers other reads has a queue, and does not limp.
            let asked = self.silent[index].read.since;
            let quiet_since = self.path.loads.of(place.drive).answered.map_or(asked, |answered| answered.max(asked));
            let lags_at = quiet_since + if around.may_be_link(*place, &silent, &answered) { link_lag } else { lag };
            if now() < lags_at {
                next = Some(next.map_or(lags_at, |next| next.min(lags_at)));
            } else if !self.silent[index].is_hedged && !self.order.is_empty() && self.path.hedges.spend() {
                runtime::probe!("read-hedged");
                self.silent[index].is_hedged = true;
                self.ask();
            }
        }
        next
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
        let missing: Vec<SlotPlace> =
            self.failed.iter().chain(self.silent.iter().map(|silent| &silent.slot)).map(|slot| self.layout.slots[*slot]).collect();
        let soon = now() + Duration::from_millis(50);
        let map = timeout_at(soon, self.path.cluster.placement.map(soon)).await.ok().and_then(Result::ok);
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

    const IDLE: SlotRank = SlotRank { is_suspected: false, is_outrun: false, wait: Duration::ZERO, distance: Distance::OtherZone };

    fn with_suspects(doubted: &[usize], suspects: Range<u64>) -> Vec<usize> {
        order(&layout(6), 1, doubted, |place| SlotRank { is_suspected: suspects.contains(&place.drive.0), ..IDLE })
    }

    #[test]
    fn the_slots_that_made_a_wrong_blob_are_asked_again() {
        assert_eq!(with_suspects(&[0, 1, 2, 4], 1..2), [0, 2, 4, 1, 3, 5]);
    }

    #[test]
    fn suspected_slots_are_asked_last() {
        assert_eq!(with_suspects(&[], 0..0), [0, 1, 2, 3, 4, 5]);
        assert_eq!(with_suspects(&[], 0..2), [2, 3, 4, 5, 0, 1]);
        assert_eq!(with_suspects(&[], 0..6), [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn the_nearest_parity_is_read_only_if_that_saves_more_than_decoding_costs() {
        let prospect = |place: SlotPlace| match place.drive.0 {
            0 => SlotRank { wait: Duration::from_millis(3), ..IDLE },
            5 => SlotRank { distance: Distance::OwnZone, ..IDLE },
            _ => IDLE,
        };
        assert_eq!(order(&layout(6), 16 << 10, &[], prospect), [1, 2, 3, 5, 4, 0]);
        assert_eq!(order(&layout(6), 2 << 20, &[], prospect), [1, 2, 3, 0, 5, 4]);
        assert_eq!(order(&Volume { scheme: Scheme::Replicas { n: 6 }, ..layout(6) }, 2 << 20, &[], prospect)[0], 5);
    }
}
