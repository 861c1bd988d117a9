//! Fetches the same blocks of a blob from k slots, and decodes them.
//!
//! Any k shards make the blob. Asking all slots would waste reads, but with exactly k the slowest sets the pace. So a fetch asks the best
//! k, and one more for each that fails, stalls or lags. A slot *stalls* if its drive or link shows no progress. It *lags* if it takes much
//! longer than the others. The extra read is then a *hedge*, which a budget limits, so that hedges do not multiply an overload.
//!
//! A short range lies in fewer than k data shards, its *holders*. Only they are asked, until one of them needs a replacement.
//!
//! Always holds:
//! - A whole blob is returned only if it matches the checksum in its record, and a range only if its blocks match theirs (I4).
//! - Slots that make progress, are loading or are busy are waited for until the deadline, and are not suspected for it.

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
const LAG_MIN: Duration = Duration::from_millis(5);
/// Extra nanoseconds per byte for a slot whose link may be slow. That is 1 MB/s.
const LINK_BYTE_NS: u64 = 1_000;
/// The estimated cost of decoding one shard: a fixed part, and nanoseconds per byte.
const DECODING_COST: Duration = Duration::from_millis(1);
const DECODING_BYTE_NS: u64 = 2;
/// The pause before a slot that is not ready is asked again.
const UNREADY_RETRY_PAUSE: Duration = Duration::from_millis(100);

impl ReadPath {
    /// Fetch `range`, in bytes within the blob, as consecutive pieces. All its stripes come from the same slots.
    ///
    /// # Errors
    /// - [`Error::TooFew`]: fewer than k slots return intact blocks.
    /// - [`Error::Damaged`]: k slots do, but their blocks do not make this blob.
    /// - [`Error::Busy`]: slots were still working at the deadline of `flight`.
    pub(super) async fn gather_at_once(
        &self,
        home: Home,
        layout: &Volume,
        blob: &BlobRef,
        range: Range<usize>,
        flight: &mut Flight<'_>,
    ) -> Result<Vec<Bytes>, Error> {
        let is_whole = range.start == 0 && range.end == blob.bytes as usize;
        let stripes = erasure::stripes_of(code_of(layout.scheme), blob.bytes as usize, range.clone());
        let deadline = flight.deadline;
        let shard_bytes = (range.len() / layout.scheme.data()) as u64;
        let extents = Extents::of(code_of(layout.scheme), blob.bytes as usize, range.clone());
        let mut holders = extents.as_ref().map_or_else(Vec::new, Extents::holders);
        // A mere queue at a holder is no reason to go around it: that would take k reads for one.
        let is_avoided = |place: SlotPlace| self.suspects.suspected(place) || self.loads.of(place.drive).is_outrun(now());
        if holders.iter().any(|slot| is_avoided(layout.slots[*slot])) {
            holders.clear();
        }
        // Decoding yields whole stripes, so the range is counted from the first of them.
        let start = range.start - stripes.first as usize * layout.scheme.data() * SHARD_BLOCK_BYTES;
        let new_fetch = |skips_blocks: bool, first: &[usize]| BlobFetch {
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
            pending: Vec::new(),
            unready: Vec::new(),
            busy: Vec::new(),
            blocks: vec![None; layout.slots.len()],
            shard_checksums: vec![Vec::new(); layout.slots.len()],
            failed: Vec::new(),
            lost: Vec::new(),
            met_rot: false,
            calls: FuturesUnordered::new(),
        };
        // One checksum is enough for intact bytes. Only after a mismatch do the drives look for the damaged block.
        let mut fetch = new_fetch(is_whole, &holders);
        let mut decoded = fetch.run(is_whole, flight).await;
        if is_whole && matches!(decoded, Err(Error::Damaged)) {
            let used_slots: Vec<usize> = (0..fetch.blocks.len()).filter(|slot| fetch.blocks[*slot].is_some()).collect();
            tracing::warn!(volume = %layout.id, blob = ?blob.blob, slots = ?used_slots, "a blob fails its checksum; it is read again block by block");
            // The same slots come first, so that the drive with the damage notices it.
            fetch = new_fetch(false, &used_slots);
            decoded = Box::pin(fetch.run(is_whole, flight)).await;
        }
        drop(fetch);
        let pieces = decoded?;
        if pieces.iter().map(Bytes::len).sum::<usize>() < range.len() { Err(Error::Damaged) } else { Ok(pieces) }
    }

    fn order(&self, layout: &Volume, shard_bytes: u64, first: &[usize]) -> Vec<usize> {
        let surroundings = Surroundings::of(&self.cluster);
        let now = now();
        order(layout, shard_bytes, first, |place| {
            let load = self.loads.of(place.drive);
            let distance = surroundings.distance(place);
            SlotRank {
                is_suspected: self.suspects.suspected(place),
                is_outrun: load.is_outrun(now),
                wait: load.wait(distance, now),
                distance,
            }
        })
    }
}

/// What to expect of a slot. The lowest rank is the best. Fields are compared from the top, so their order matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SlotRank {
    is_suspected: bool,
    /// Its drive has lately lost against a hedge.
    is_outrun: bool,
    wait: Duration,
    distance: Distance,
}

/// The order in which slots are asked: those in `first`, then the others, each by rank.
fn order(layout: &Volume, shard_bytes: u64, first: &[usize], rank_of: impl Fn(SlotPlace) -> SlotRank) -> Vec<usize> {
    let data = layout.scheme.data();
    let mut order: Vec<usize> = (0..layout.slots.len()).collect();
    order.sort_by_cached_key(|slot| {
        let mut rank = rank_of(layout.slots[*slot]);
        // Parity must be decoded, unless k is 1 and it is a plain copy.
        if *slot >= data && data > 1 {
            rank.wait += DECODING_COST + Duration::from_nanos(DECODING_BYTE_NS * shard_bytes);
        }
        (!first.contains(slot), rank)
    });
    order
}

/// One attempt to fetch blocks of a blob. Each slot is in exactly one of `order`, `pending`, `blocks` and `failed`.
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
    /// Where the range lies in its holders. `None` unless they are fewer than k.
    extents: Option<&'a Extents>,
    /// How many reads are saved by asking only the holders: k minus their number. Zero once decoding is needed.
    spared: usize,
    deadline: Instant,
    /// About what each slot returns.
    shard_bytes: u64,
    clock: OutageClock,
    /// The longest that a slot took to return its blocks.
    slowest: Option<Duration>,
    /// Slots that can still be asked, best first.
    order: VecDeque<usize>,
    /// Slots that were asked and have not answered.
    pending: Vec<PendingSlot<'a>>,
    /// Slots that were not read yet since their node started: they are asked again when no other is left.
    unready: Vec<usize>,
    /// The same for slots that answered Busy.
    busy: Vec<usize>,
    /// For each slot, the blocks that it has returned.
    blocks: Vec<Option<Bytes>>,
    /// For each slot, the checksums of all shards, as the writer stored them in its header.
    shard_checksums: Vec<Vec<u64>>,
    failed: Vec<usize>,
    /// Of the failed ones, those that answered that they do not have it intact.
    lost: Vec<usize>,
    /// Some slot has a corrupt shard. Its other stripes may still be readable.
    met_rot: bool,
    calls: FuturesUnordered<BoxFuture<'a, SlotAnswer>>,
}

struct PendingSlot<'a> {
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
    /// Ask slots until the wanted bytes are at hand. `is_whole`: they are the whole blob, and are compared with its checksum.
    async fn run(&mut self, is_whole: bool, flight: &mut Flight<'_>) -> Result<Vec<Bytes>, Error> {
        assert!(is_whole || !self.skips_blocks, "only the checksums of its blocks cover a range");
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
                match self.decode(is_whole) {
                    Some(decoded) => {
                        // These lost against their hedges, so later reads avoid their drives for a while.
                        self.pending.iter().filter(|pending| pending.is_hedged).for_each(|pending| pending.read.outrun());
                        return Ok(cut(decoded, self.wanted.clone()));
                    }
                    // No shard was singled out, so there is none to replace.
                    None if self.blocks.iter().flatten().count() >= need => return Err(Error::Damaged),
                    // `decode` has dropped a corrupt shard.
                    None => self.ask_replacement(),
                }
            }
            self.check_slots();
            if self.calls.is_empty() {
                return Err(self.too_few().await);
            }
            let wake_at = self.clock.next_tick().min(lags_at.unwrap_or(self.deadline)).min(self.deadline);
            let answer = timeout_at(wake_at, self.calls.next()).await;
            if now() >= self.deadline {
                // A slot whose file cannot be opened never gets ready, and the operator must learn which it is.
                let is_unready = self.pending.iter().all(|pending| self.unready.contains(&pending.slot));
                return Err(if is_unready { self.too_few().await } else { Error::Busy });
            }
            if let Ok(Some(answer)) = answer {
                self.answered(answer);
                lags_at = self.earliest_lag();
                continue;
            }
            self.replace_stalled();
            // A fetch that waits for a fault to end must not keep others out of the throttle's window.
            flight.ticket.take_if(|_| self.clock.is_stuck());
            if self.clock.has_run_out() {
                return Err(self.too_few().await);
            }
            lags_at = self.hedge_lagging();
        }
    }

    fn check_slots(&self) {
        let usable = self.pending.len() + self.blocks.iter().flatten().count();
        assert_eq!(self.order.len() + usable + self.failed.len(), self.layout.slots.len(), "each slot is in exactly one state");
        assert_eq!(self.pending.len(), self.calls.len(), "each pending slot has one call under way");
        let has_enough = usable + self.spared >= self.layout.scheme.data();
        assert!(has_enough || self.order.is_empty(), "a slot that fails is replaced while any is left");
    }

    /// Ask a slot in the place of another. Its blocks are of use only for decoding, so no slot is spared any more.
    fn ask_replacement(&mut self) {
        for _ in 0..=std::mem::take(&mut self.spared) {
            self.ask_next();
        }
    }

    /// Queue a call to the best slot that is left, if any.
    fn ask_next(&mut self) {
        let Some(slot) = self.order.pop_front() else { return };
        let at = SlotAddress { volume: self.layout.id, generation: self.layout.generation, slot: slot_index(slot) };
        let shard = ShardAddress { at, blob: self.blob.blob };
        let path = self.path;
        let place = self.layout.slots[slot];
        let stripes = self.stripes;
        // The call outlasts the fetch, so that running out of time is never taken for its failure.
        let deadline = self.deadline + TICK;
        let read = path.loads.begin(place.drive);
        let is_timed = read.is_timed;
        self.pending.push(PendingSlot { slot, read, asked_at_age: self.clock.age(), is_hedged: false });
        let storage = if self.skips_blocks { &path.unverified } else { &path.cluster.storage };
        let was_unready = self.unready.contains(&slot);
        let was_busy = self.busy.contains(&slot);
        self.calls.push(Box::pin(async move {
            if was_busy {
                await_retry(&path.hedges).await;
            } else if was_unready {
                sleep(UNREADY_RETRY_PAUSE).await;
            }
            let result = if is_timed {
                storage.read_timed(place, shard, stripes.first, stripes.count, deadline).await
            } else {
                storage.read(place, shard, stripes.first, stripes.count, deadline).await.map(|blocks| (blocks, None))
            };
            SlotAnswer { slot, result }
        }));
    }

    /// Keep the blocks of an answer, or ask another slot in its place.
    fn answered(&mut self, answer: SlotAnswer) {
        let slot = answer.slot;
        let index = self.pending.iter().position(|pending| pending.slot == slot).expect("only a pending slot answers");
        let mut read = self.pending.remove(index).read;
        let result = match answer.result {
            // A shard of another blob can pass its own checksums, so its header must agree with the record.
            Ok((blocks, _)) if !self.is_of_this_blob(&blocks) => {
                Err(storage::Error::Corrupt { detail: "the shard's header names another blob".into() })
            }
            result => result,
        };
        match result {
            Ok((blocks, blocked)) => {
                read.blocked = blocked;
                // The pause before a repeated call is not the drive's.
                read.bytes = (!self.unready.contains(&slot) && !self.busy.contains(&slot)).then_some(blocks.bytes.len());
                self.slowest = self.slowest.max(Some(since(read.since)));
                self.shard_checksums[slot] = blocks.header.shard_checksums;
                self.blocks[slot] = Some(blocks.bytes);
            }
            Err(error @ (storage::Error::NotReady { .. } | storage::Error::Busy)) => {
                let deferred = if error == storage::Error::Busy { &mut self.busy } else { &mut self.unready };
                if !deferred.contains(&slot) {
                    deferred.push(slot);
                }
                // This is no failure. The slot is asked again, but only after all others.
                self.order.push_back(slot);
                self.ask_replacement();
            }
            Err(error) => {
                self.report(slot, &error);
                self.failed.push(slot);
                self.ask_replacement();
            }
        }
    }

    fn is_of_this_blob(&self, blocks: &storage::client::Blocks) -> bool {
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
        let control = &self.path.cluster.control;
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
                control.report_slot(self.layout.id, slot_index(slot), control::messages::leader::DRIVE_AWAY);
            }
            Unreachable { .. } => {
                self.path.suspects.suspect_node(place.node, SUSPICION);
                control.report_unreachable(place.node);
            }
            Unknown { .. } => self.path.suspects.suspect_drive(place.drive, SUSPICION),
            Busy | NotReady { .. } | StaleEpoch { .. } | Sealed { .. } | Full | Invalid { .. } => {}
        }
    }

    /// Ask other slots until enough of them make progress, without spending the budget of hedges. Counts an outage if too few are left.
    fn replace_stalled(&mut self) {
        let is_tick = self.clock.tick();
        let rpc = self.path.cluster.storage.rpc();
        let mut stalled = Vec::new();
        for pending in &mut self.pending {
            let place = self.layout.slots[pending.slot];
            if self.clock.is_stalled(rpc, place, pending.asked_at_age) {
                pending.is_hedged = true;
                stalled.push(place.drive);
            }
        }
        // If more slots stall than parity covers, it is more likely this node that is cut off.
        if stalled.len() <= self.layout.scheme.parity() {
            stalled.iter().for_each(|drive| self.path.suspects.suspect_drive(*drive, SUSPICION));
        }
        let lacking = (self.lacking() + stalled.len()).saturating_sub(self.pending.len() + self.spared);
        if is_tick && lacking + self.spared > self.order.len() {
            self.clock.count_outage(!stalled.is_empty());
        }
        (0..lacking).for_each(|_| self.ask_replacement());
    }

    /// Shards that are still needed.
    fn lacking(&self) -> usize {
        self.layout.scheme.data().saturating_sub(self.blocks.iter().flatten().count())
    }

    /// The age at which a pending slot lags. `None` while none of k has answered, or while the slots that are left could not replace them.
    fn lag(&self) -> Option<Duration> {
        // A replica or a holder may have no other answer to be compared with, so it gets a fixed time.
        let lone_lag = (self.layout.scheme.data() == 1 || self.spared > 0).then_some(LONE_READ_LAG);
        let hedged = self.pending.iter().filter(|pending| pending.is_hedged).count();
        let is_covered = !self.order.is_empty() && self.lacking() <= self.order.len() + hedged;
        let lag_min = LAG_MIN + Duration::from_nanos(QUICK_BYTE_NS * self.shard_bytes);
        self.slowest.map(|slowest| lag_after(slowest, lag_min)).or(lone_lag).filter(|_| is_covered)
    }

    /// No slot lags before this.
    fn earliest_lag(&self) -> Option<Instant> {
        Some(self.pending.iter().find(|pending| !pending.is_hedged)?.read.since + self.lag()?)
    }

    /// Ask one more slot for each that lags, as far as the budget goes. Returns when the next one lags.
    fn hedge_lagging(&mut self) -> Option<Instant> {
        let lag = self.lag()?;
        let surroundings = Surroundings::of(&self.path.cluster);
        let slots = &self.layout.slots;
        let pending: Vec<SlotPlace> = self.pending.iter().map(|pending| slots[pending.slot]).collect();
        let answered: Vec<SlotPlace> =
            slots.iter().zip(&self.blocks).filter_map(|(place, block)| block.as_ref().and(Some(*place))).collect();
        let link_lag = lag.max(LONE_READ_LAG + Duration::from_nanos(LINK_BYTE_NS * self.shard_bytes));
        let mut next: Option<Instant> = None;
        for (index, place) in pending.iter().enumerate() {
            // A drive that answers other reads only has a queue, so its lag counts from its last answer.
            let asked = self.pending[index].read.since;
            let quiet_since = self.path.loads.of(place.drive).answered.map_or(asked, |answered| answered.max(asked));
            let lags_at = quiet_since + if surroundings.may_be_link(*place, &pending, &answered) { link_lag } else { lag };
            if now() < lags_at {
                next = Some(next.map_or(lags_at, |next| next.min(lags_at)));
            } else if !self.pending[index].is_hedged && !self.order.is_empty() && self.path.hedges.spend() {
                runtime::probe!("read-hedged");
                self.pending[index].is_hedged = true;
                self.ask_replacement();
            }
        }
        next
    }

    /// The bytes of the stripes, or `None` if the shards at hand do not make them. In the second read of a whole blob, shards that fail
    /// their writer's checksum are then dropped.
    fn decode(&mut self, is_whole: bool) -> Option<Vec<Bytes>> {
        let code = code_of(self.layout.scheme);
        if self.blocks[..code.data].iter().any(Option::is_none) {
            runtime::probe!("read-reconstructed");
        }
        let decoded = erasure::decode_pieces(code, self.blob.bytes as usize, self.stripes, &self.blocks);
        match decoded {
            Ok(decoded) if !is_whole || erasure::checksum_of_pieces(&decoded) == self.blob.checksum => return Some(decoded),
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
        let mut has_dropped = false;
        for slot in 0..self.blocks.len() {
            let Some(block) = &self.blocks[slot] else { continue };
            let is_corrupt = is_whole && self.shard_checksums[slot].get(slot).is_some_and(|expected| *expected != erasure::checksum(block));
            if is_corrupt {
                self.blocks[slot] = None;
                self.report(slot, &storage::Error::Corrupt { detail: "the shard is not what its writer signed".into() });
                self.failed.push(slot);
                // `run` asks one more; each further one is asked here.
                if has_dropped {
                    self.ask_replacement();
                }
                has_dropped = true;
            }
        }
        None
    }

    /// The error for a fetch that gives up. It names the missing drives, and says whether the blob is lost.
    async fn too_few(&mut self) -> Error {
        let have = self.blocks.iter().flatten().count();
        let missing: Vec<SlotPlace> =
            self.failed.iter().chain(self.pending.iter().map(|pending| &pending.slot)).map(|slot| self.layout.slots[*slot]).collect();
        // The map only adds detail to the error, so it is not worth a long wait.
        let map_deadline = now() + Duration::from_millis(50);
        let map = timeout_at(map_deadline, self.path.cluster.control.live_map(map_deadline)).await.ok().and_then(Result::ok);
        let need = self.layout.scheme.data();
        // The blob is not lost if the unreachable shards would be enough. A lost drive that was replaced or removed is not expected back.
        // A draining drive still has its shards, and those of an emptied one are in a newer layout.
        let is_given_up = |slot: &usize| {
            let known = map.as_ref().and_then(|map| map.drives.get(&self.layout.slots[*slot].drive));
            known.is_some_and(|drive| drive.lost && drive.state == control::Membership::Removed)
        };
        let gone = self.failed.iter().filter(|slot| self.lost.contains(slot) || is_given_up(slot)).count();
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

    fn with_suspects(used_slots: &[usize], suspects: Range<u64>) -> Vec<usize> {
        order(&layout(6), 1, used_slots, |place| SlotRank { is_suspected: suspects.contains(&place.drive.0), ..IDLE })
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
        let rank = |place: SlotPlace| match place.drive.0 {
            0 => SlotRank { wait: Duration::from_millis(3), ..IDLE },
            5 => SlotRank { distance: Distance::OwnZone, ..IDLE },
            _ => IDLE,
        };
        assert_eq!(order(&layout(6), 16 << 10, &[], rank), [1, 2, 3, 5, 4, 0]);
        assert_eq!(order(&layout(6), 2 << 20, &[], rank), [1, 2, 3, 0, 5, 4]);
        assert_eq!(order(&Volume { scheme: Scheme::Replicas { n: 6 }, ..layout(6) }, 2 << 20, &[], rank)[0], 5);
    }
}
