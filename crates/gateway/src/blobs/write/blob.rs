//! Makes one blob durable: erasure-codes it, and appends one shard to each slot of a volume.
//!
//! A blob is durable only when *all* slots of one volume have synced their shards, so that it starts with its full redundancy. One
//! bad drive could therefore hold up every write to its volumes. The way out is another *attempt*: the whole blob is sent to another
//! volume, and the first attempt to complete wins. An attempt that races one which may still succeed is a *hedge*.
//!
//! A hedge doubles the blob's traffic. That helps against one slow drive, and makes an overload worse. So the slot's state decides:
//!
//! | the slot | meaning | reaction |
//! |---|---|---|
//! | *refuses* | its append failed | a new attempt at once |
//! | is *stalled* | its drive or connection makes no progress at all | a hedge, unless another attempt still works |
//! | *lags* | it takes several times as long as the other slots | at most one hedge, usually paid from a budget |
//! | *works* | none of these, however slow it is | wait |
//!
//! Two limits end the wait. At the deadline, a write whose slots work fails as overload. The [`OutageClock`] ends it much sooner if
//! no attempt works. `docs/internals/flow.md` has the times.
//!
//! Always holds:
//! - Each attempt has a new blob id, and earlier attempts go on.
//! - Slots that work are waited for until the deadline, and get no blame for it.

use super::shards::Shards;
use super::{Error, WritePath};
use crate::blobs::distance::Surroundings;
use crate::blobs::orphans::WrittenBlobs;
use crate::blobs::outage::{OutageClock, await_retry};
use crate::blobs::suspects::SUSPICION;
use crate::blobs::throttle::Ticket;
use crate::blobs::volumes::{self, Destination, FailedTargets, code_of, drive_names, slot_index};
use crate::body::buffer::BlobBytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::{BlobId, BlobRef, DriveId, Home, SlotPlace, Volume};
use runtime::rpc::Class;
use runtime::rpc::flow::{BACKLOG_MAX, TICK, Target, lag_after};
use runtime::time::{Instant, now, since, sleep, timeout_at};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// An append that is younger than this never counts as lagging, however fast the other slots were.
const LAG_MIN: Duration = Duration::from_millis(200);
/// Volumes tried for one blob, as [`BlobWrite::counted_attempts`] counts them.
const ATTEMPTS_MAX: usize = 8;
/// This many attempts fail on a slot that is still loading after a restart, as another volume may be ready. Later ones wait for it.
const FAIL_FAST_ATTEMPTS: usize = 3;
/// The pause after no volume could be picked, before the next try.
const PICK_RETRY_DELAY: Duration = Duration::from_millis(250);

impl WritePath {
    /// Make `blob` durable on all slots of one volume, and add it to `written`. Fails with [`Error::Busy`] under overload, with
    /// [`Error::Volumes`] if no volume can be placed, and with [`Error::Late`] or [`Error::Unready`] if the slots keep failing or stalling.
    pub async fn place(
        &self,
        home: Home,
        to: Destination<'_>,
        blob: BlobBytes,
        deadline: Instant,
        written: Arc<WrittenBlobs>,
    ) -> Result<BlobRef, Error> {
        self.place_shards(home, to, &mut Shards::new(blob), deadline, &written).await
    }

    /// The same for a caller that keeps the blob, to try again after a failure.
    pub(super) async fn place_shards(
        &self,
        home: Home,
        to: Destination<'_>,
        shards: &mut Shards,
        deadline: Instant,
        written: &WrittenBlobs,
    ) -> Result<BlobRef, Error> {
        let bytes = u32::try_from(shards.bytes).expect("a blob has at most 32 MiB");
        // The throttle limits the bytes in flight. A body with no durable blob yet waits less: refusing it wastes little, and a late
        // start would leave its slots too little time.
        let launch_by = if written.is_empty() { deadline.min(now() + BACKLOG_MAX) } else { deadline };
        let ticket = self.throttle.launch(shards.bytes, launch_by).await.ok_or(Error::Busy)?;
        let checksum = shards.block_checksums.blob();
        // Each blob earns a fraction of a hedge, which keeps hedges to a small share of the traffic.
        self.hedges.earn();
        let mut write = BlobWrite {
            path: self,
            to,
            home,
            bytes,
            checksum,
            shards,
            deadline,
            ticket: Some(ticket),
            clock: OutageClock::start(),
            lags_at: None,
            attempts: Vec::new(),
            winner: None,
            failed: FailedTargets::default(),
            full: Vec::new(),
            likely_full: Vec::new(),
            unready: Vec::new(),
            has_transient_failure: false,
            picking: false,
            pick_error: None,
            events: FuturesUnordered::new(),
        };
        // Small blobs that are in flight together share one volume and its syncs. Large ones get more volumes opened.
        let _under_way = to.volumes.enter_blob(bytes as usize);
        let (volume, blob) = write.run().await?;
        written.add(volume, blob);
        Ok(BlobRef { volume, blob, bytes, checksum })
    }

    /// The names of the drives at `places`, for an error message.
    async fn names(&self, places: &[SlotPlace]) -> String {
        // The write has failed already. Better names are not worth a long wait for the cluster map.
        let deadline = now() + Duration::from_millis(50);
        let map = timeout_at(deadline, self.cluster.control.live_map(deadline)).await.ok().and_then(Result::ok);
        drive_names(map.as_deref(), places)
    }
}

/// The state of one blob's write. Picks and appends run as futures in `events`. Only the loop of [`Self::run`] changes the state.
struct BlobWrite<'a> {
    path: &'a WritePath,
    to: Destination<'a>,
    home: Home,
    bytes: u32,
    checksum: u64,
    shards: &'a mut Shards,
    deadline: Instant,
    /// The blob's share of the throttle's window. It is released early if the write is stuck.
    ticket: Option<Ticket<'a>>,
    clock: OutageClock,
    /// When the last attempt begins to lag, if that is still to come.
    lags_at: Option<Instant>,
    attempts: Vec<Attempt>,
    /// The index of the attempt that became durable.
    winner: Option<usize>,
    /// The volumes and drives that further attempts avoid.
    failed: FailedTargets,
    /// Drives that answered `Full`, which may mean the slot or the drive.
    full: Vec<DriveId>,
    /// Drives that answered `Full` twice. Even that is no proof: open volumes take blobs in turn, so their slots fill together. These
    /// drives are avoided only while there are others.
    likely_full: Vec<DriveId>,
    /// Drives on which a slot has answered `NotReady`.
    unready: Vec<DriveId>,
    /// A slot was slow, or failed in a way that may end by itself. A failed pick is then worth repeating.
    has_transient_failure: bool,
    /// `events` holds a pick.
    picking: bool,
    /// The error of the last pick that failed.
    pick_error: Option<volumes::Error>,
    events: FuturesUnordered<BoxFuture<'a, Event>>,
}

/// The write of the blob's shards to one volume.
struct Attempt {
    volume: Arc<Volume>,
    blob: BlobId,
    /// For each slot, whether it has acknowledged its shard as synced.
    done: Vec<bool>,
    /// A slot refused its shard, so this attempt can never become durable.
    failed: bool,
    /// A slot said that the volume is sealed.
    sealed: bool,
    /// A slot said that it, or its drive, is full.
    full: bool,
    sent: Instant,
    /// `sent` on the [`OutageClock`], which hardly advances while this process is paused.
    sent_at_age: Duration,
    /// The age at which its pending slots lag. It is set once no more slots are pending than the scheme has parity shards.
    lag: Option<Duration>,
    /// The slots whose lag or stall called for a hedge.
    hedged: Vec<SlotPlace>,
}

enum Event {
    Picked(Result<Arc<Volume>, volumes::Error>),
    Appended { attempt: usize, slot: usize, result: Result<(), storage::Error> },
    Paused,
}

impl Attempt {
    /// The slots that have not acknowledged their shards.
    fn pending(&self) -> Vec<SlotPlace> {
        self.volume.slots.iter().zip(&self.done).filter(|(_, done)| !**done).map(|(place, _)| *place).collect()
    }

    /// The slots that called for a hedge, and are still pending.
    fn stragglers(&self) -> impl Iterator<Item = SlotPlace> {
        self.pending().into_iter().filter(|place| self.hedged.contains(place))
    }

    fn is_durable(&self) -> bool {
        self.done.iter().all(|done| *done)
    }
}

impl Drop for BlobWrite<'_> {
    /// Queues the blobs of all attempts but the winner for deletion, also if the write is cancelled. Their shards may still be in flight,
    /// but a slot refuses a shard that arrives after its deletion.
    fn drop(&mut self) {
        let others = self.attempts.iter().enumerate().filter(|(attempt, _)| Some(*attempt) != self.winner);
        others.for_each(|(_, other)| self.path.orphans.add(other.volume.id, other.blob));
    }
}

impl BlobWrite<'_> {
    /// Handle events until one attempt is durable. Returns its volume and blob id.
    async fn run(&mut self) -> Result<(protocol::VolumeId, BlobId), Error> {
        self.pick(self.failed.clone());
        loop {
            // A slot that hangs causes no event, so a timer must wake the loop too.
            let wake_at = self.clock.next_tick().min(self.lags_at.unwrap_or(self.deadline)).min(self.deadline);
            let event = timeout_at(wake_at, self.events.next()).await;
            // A lasting outage would have ended the write before its deadline. So this counts as overload: the throttle lowers its rate,
            // and no drive is blamed.
            if now() >= self.deadline {
                self.ticket.take().into_iter().for_each(Ticket::expire);
                return Err(self.deadline_error().await);
            }
            let Ok(event) = event else {
                self.check_progress();
                if self.clock.has_run_out() {
                    return Err(self.timeout_error().await);
                }
                continue;
            };
            // No future is left: all attempts have failed, and no further one was started.
            let Some(event) = event else { return Err(self.timeout_error().await) };
            match event {
                Event::Picked(Ok(volume)) => {
                    assert!(self.picking, "one volume is picked at a time");
                    self.picking = false;
                    self.send(volume);
                }
                Event::Picked(Err(error)) => {
                    self.picking = false;
                    self.not_picked(error)?;
                }
                Event::Appended { attempt, slot, result: Ok(()) } => {
                    self.appended(attempt, slot);
                    if self.attempts[attempt].is_durable() {
                        self.finish(attempt);
                        return Ok((self.attempts[attempt].volume.id, self.attempts[attempt].blob));
                    }
                }
                Event::Appended { attempt, slot, result: Err(error) } => self.refused(attempt, slot, &error),
                Event::Paused => {
                    // The failed drives may be back, and without them there was no volume. The pick still prefers drives that are not
                    // suspected.
                    if self.has_transient_failure {
                        self.failed = FailedTargets::default();
                    }
                    self.pick(self.failed.clone());
                }
            }
        }
    }

    /// Record that `slot` has synced its shard of the attempt `number`.
    fn appended(&mut self, number: usize, slot: usize) {
        let now = now();
        let attempt = &mut self.attempts[number];
        let took = now.saturating_duration_since(attempt.sent);
        attempt.done[slot] = true;
        self.path.laggards.answered(attempt.volume.slots[slot].drive, attempt.lag.is_none_or(|lag| took < lag), now);
        // The slots that have answered show how long an append should take, but only once few are left. If many are pending, the likely
        // cause is load and not one drive, and a hedge would add to it.
        if attempt.done.iter().filter(|done| !**done).count() <= attempt.volume.scheme.parity() {
            self.lags_at = Some(attempt.sent + *attempt.lag.insert(lag_after(took, LAG_MIN)));
        }
    }

    /// Keep the attempt `winner`. If there was a race, its result guides this gateway's later writes.
    fn finish(&mut self, winner: usize) {
        self.winner = Some(winner);
        self.ticket.take().into_iter().for_each(Ticket::finish);
        if winner > 0 {
            runtime::probe!("second-volume-won");
        }
        // These drives lost although they had a head start. Later blobs avoid them, and so need no hedge of their own.
        for place in self.attempts[..winner].iter().flat_map(Attempt::stragglers) {
            self.path.suspects.suspect_drive(place.drive, SUSPICION);
        }
        // The opposite case: the hedge had time to win, and did not. Other drives are no faster, so for a while a lag of these causes no
        // hedge.
        if self.attempts.get(winner + 1).is_some_and(|hedge| !hedge.failed && since(hedge.sent) >= LAG_MIN) {
            self.attempts[winner].hedged.iter().for_each(|place| self.path.laggards.excuse(place.drive, now()));
        }
    }

    /// Whether some attempt can still become durable.
    fn has_live_attempt(&self) -> bool {
        self.attempts.iter().any(|attempt| !attempt.failed)
    }

    /// The attempts so far, without the refusals that a working store gives in a row.
    fn counted_attempts(&self) -> usize {
        // A lost drive seals many volumes at once, and each says so without delay.
        let unsealed = || self.attempts.iter().filter(|attempt| !attempt.sealed);
        // Open volumes take blobs in turn, so all may fill together. Any further ones count: the drives themselves may be full.
        let full = || unsealed().filter(|attempt| attempt.full);
        let open_max = full().next().map_or(0, |attempt| self.to.volumes.open_max(attempt.volume.scheme));
        unsealed().count() - full().count().min(open_max)
    }

    /// Start to look for a volume that avoids `failed`. Does nothing while a pick runs, or after [`ATTEMPTS_MAX`] attempts.
    fn pick(&mut self, mut failed: FailedTargets) {
        if self.picking || self.counted_attempts() >= ATTEMPTS_MAX {
            return;
        }
        failed.drives.extend(&self.likely_full);
        self.picking = true;
        let to = self.to;
        let deadline = self.deadline;
        let bytes = self.bytes;
        if !self.shards.is_of_small_object {
            return self.events.push(Box::pin(async move { Event::Picked(to.pick(bytes as usize, failed, deadline).await) }));
        }
        let refused =
            Vec::from_iter(self.attempts.iter().filter(|attempt| attempt.full).map(|attempt| (attempt.volume.id, attempt.volume.epoch)));
        self.events.push(Box::pin(async move { Event::Picked(to.pick_for_small_object(bytes, &failed, &refused, deadline).await) }));
    }

    fn pause(&self) {
        self.events.push(Box::pin(async {
            sleep(PICK_RETRY_DELAY).await;
            Event::Paused
        }));
    }

    /// No volume was found. Fails the write if waiting cannot help.
    fn not_picked(&mut self, error: volumes::Error) -> Result<(), Error> {
        // Creating a volume may have met an unresponsive node before this blob sent any shard. Within seconds that node answers again, or
        // the root leader allows a stand-in scheme without it. A client's write waits for that. The mover, which alone has `limits`,
        // tries again in a later round.
        let may_wait = self.failed.drives.is_empty() && self.to.limits.is_none();
        let awaits_a_stand_in = |missing: &str| may_wait && control::policy::scheme_choice::names_an_avoided_drive(missing);
        let is_permanent =
            matches!(&error, volumes::Error::CannotPlace { missing, .. } if !awaits_a_stand_in(missing)) && !self.has_transient_failure;
        if self.has_live_attempt() {
            // Only a hedge is missing, and the running attempt may still complete. While it is stalled, each tick picks again.
            self.pick_error = Some(error);
            return Ok(());
        }
        if matches!(error, volumes::Error::CannotPlace { .. }) && !self.likely_full.is_empty() {
            // Perhaps only their slots were full. Trying is harmless: a drive that really is full refuses the slot of a new volume.
            runtime::probe!("drives-with-full-slots-tried-again");
            self.likely_full.clear();
            self.pick_error = Some(error);
            self.pick(self.failed.clone());
            return Ok(());
        }
        if is_permanent {
            return Err(Error::Volumes(error));
        }
        self.pick_error = Some(error);
        self.pause();
        Ok(())
    }

    /// Start an attempt: send all shards to `volume`, in parallel.
    fn send(&mut self, volume: Arc<Volume>) {
        let path = self.path;
        let storage = self.to.volumes.storage();
        let loads = &self.to.volumes.loads;
        // Before the encoding, during which other blobs would take these drives for idle.
        let mut pending: Vec<_> = volume.slots.iter().rev().filter_map(|place| loads.enter(place.drive, self.bytes as usize)).collect();
        let code = code_of(volume.scheme);
        path.codes().insert(self.to.volumes.class(), code);
        self.shards.encode(code);
        // A new id for each attempt: a loser's shards are deleted only if no record references their blob id.
        let nth = path.counter.fetch_add(1, Ordering::Relaxed) + 1;
        let blob = BlobId { writer: path.cluster.writer, counter: path.cluster.metadata.counter_base() + nth };
        runtime::probe::never_twice("blob", &[blob.writer.0, blob.counter]);
        let header = ShardHeader {
            home: self.home,
            scheme: volume.scheme,
            blob_bytes: self.bytes,
            blob_checksum: self.checksum,
            shard_checksums: self.shards.checksums.clone(),
        };
        let attempt = self.attempts.len();
        // The appends time out after the write does. Otherwise their timeouts would arrive as refusals, and working drives would be
        // blamed.
        let deadline = self.deadline + TICK;
        for (slot, (place, bytes)) in volume.slots.iter().zip(&self.shards.shards).enumerate() {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: slot_index(slot) };
            let place = *place;
            let bytes = bytes.clone();
            let epoch = volume.epoch;
            let header = header.clone();
            let pending = pending.pop();
            self.events.push(Box::pin(async move {
                let _pending = pending;
                loop {
                    match storage.append(place, ShardAddress { at, blob }, epoch, header.clone(), bytes.clone(), deadline).await {
                        // Backpressure is no fault. Repeating one shard costs less than sending all of them elsewhere.
                        Err(storage::Error::Busy) => await_retry(&path.hedges).await,
                        Err(storage::Error::NotReady { .. }) if attempt >= FAIL_FAST_ATTEMPTS => await_retry(&path.hedges).await,
                        result => return Event::Appended { attempt, slot, result },
                    }
                }
            }));
        }
        let done = vec![false; volume.slots.len()];
        let sent = now();
        let sent_at_age = self.clock.age();
        self.attempts.push(Attempt {
            volume,
            blob,
            done,
            failed: false,
            sealed: false,
            full: false,
            sent,
            sent_at_age,
            lag: None,
            hedged: Vec::new(),
        });
    }

    /// A slot refused its shard: the blob goes whole to another volume.
    fn refused(&mut self, attempt: usize, slot: usize, error: &storage::Error) {
        use storage::Error::*;
        let volume = self.attempts[attempt].volume.clone();
        let place = volume.slots[slot];
        tracing::info!(volume = %volume.id, slot, node = %place.node, drive = %place.drive, %error, "a slot refused a shard");
        self.to.volumes.blame(&volume, slot, place, error);
        // Only this epoch is avoided. Under a newer layout the same volume may take the blob.
        let layout = (volume.id, volume.epoch);
        if !self.failed.volumes.contains(&layout) {
            self.failed.volumes.push(layout);
        }
        let drive_failed = match error {
            // Even a closed drive is a transient obstacle: once a heartbeat has reported it, the root leader offers a stand-in scheme.
            Unreachable { .. } | Unknown { .. } | Drive { .. } => {
                self.has_transient_failure = true;
                true
            }
            NotReady { .. } | Busy => {
                self.has_transient_failure = true;
                self.unready.extend(matches!(error, NotReady { .. }).then_some(place.drive));
                false
            }
            Corrupt { .. } => true,
            Full => {
                let drives = if self.full.contains(&place.drive) { &mut self.likely_full } else { &mut self.full };
                drives.push(place.drive);
                false
            }
            // These concern the slot or the request. The drive's other slots may be fine.
            StaleEpoch { .. } | Sealed { .. } | NotFound | Invalid { .. } => false,
        };
        if drive_failed && !self.failed.drives.contains(&place.drive) {
            self.failed.drives.push(place.drive);
        }
        let is_first_refusal = !self.attempts[attempt].failed;
        self.attempts[attempt].failed = true;
        self.attempts[attempt].sealed |= matches!(error, Sealed { .. });
        self.attempts[attempt].full |= matches!(error, Full);
        // Several slots of one attempt may refuse, as those of a sealed volume do. One new attempt is enough.
        if is_first_refusal {
            runtime::probe!("blob-sent-to-another-volume");
            self.pick(self.failed.clone());
        }
    }

    /// Hedge if the pending slots stall or lag. Called at each tick, and when a lag begins.
    fn check_progress(&mut self) {
        self.lags_at.take_if(|at| *at <= now());
        if self.clock.tick() {
            let live = (0..self.attempts.len()).filter(|attempt| !self.attempts[*attempt].failed);
            let stalls: Vec<_> = live.map(|attempt| (attempt, self.stalled(attempt))).collect();
            // An attempt needs all its slots, so one stalled slot blocks it. The condition also holds if no attempt is live.
            if stalls.iter().all(|(_, stalled)| !stalled.is_empty()) {
                return self.no_attempt_works(stalls);
            }
        }
        // The hedge costs no budget if all lagging drives are already suspected: this lag is not the only evidence against them.
        if let Some(lagging) = self.lagging()
            && (lagging.iter().all(|place| self.path.suspects.suspected(*place)) || self.path.hedges.spend())
        {
            self.attempts.last_mut().expect("it lags").hedged = lagging;
            self.hedge();
        }
    }

    /// The pending slots of `attempt` whose drive or connection makes no progress.
    fn stalled(&self, attempt: usize) -> Vec<SlotPlace> {
        let attempt = &self.attempts[attempt];
        let rpc = self.path.cluster.storage.rpc();
        attempt.pending().into_iter().filter(|place| self.clock.is_stalled(rpc, *place, attempt.sent_at_age)).collect()
    }

    /// Count a tick of outage, and hedge without charging the budget. `stalls` has each live attempt with its stalled slots.
    fn no_attempt_works(&mut self, stalls: Vec<(usize, Vec<SlotPlace>)>) {
        // Waiting for a new volume is no outage while its slots are being opened and none of them stalls.
        if !(self.picking && self.to.volumes.is_building()) {
            self.clock.count_outage(!stalls.is_empty());
        }
        // A stuck blob moves no bytes. In the throttle's window it would only block blobs that go to healthy drives.
        self.ticket.take_if(|_| self.clock.is_stuck());
        for (attempt, stalled) in stalls {
            // If many slots stall at once, it is more likely this node that is cut off. Then no drive is suspected.
            if stalled.len() <= self.attempts[attempt].volume.scheme.parity() {
                stalled.iter().for_each(|place| self.path.suspects.suspect_drive(place.drive, SUSPICION));
            }
            self.attempts[attempt].hedged = stalled;
        }
        if self.has_live_attempt() {
            self.hedge();
        }
    }

    /// The pending slots of the last attempt, if they lag and other drives would probably be faster. `None` once the blob was hedged.
    fn lagging(&self) -> Option<Vec<SlotPlace>> {
        let last = self.attempts.last().filter(|last| !last.failed && !self.picking)?;
        let lag = last.lag.filter(|lag| since(last.sent) >= *lag && self.attempts.iter().all(|attempt| attempt.hedged.is_empty()))?;
        let surroundings = Surroundings::of(&self.path.cluster);
        let pending = last.pending();
        let answered: Vec<SlotPlace> = last.volume.slots.iter().copied().filter(|place| !pending.contains(place)).collect();
        // Without a spare drive in the zone, the hedge may need a stand-in scheme, whose blobs must be re-encoded later. The drive must
        // then lag for longer before it is left.
        let has_spares = surroundings.has_spares(&pending, &last.volume.slots);
        // A hedge gets around a slow drive. Behind a slow link it would only add traffic to that link.
        let is_slow_drive = |place: &SlotPlace| {
            !surroundings.may_be_link(*place, &pending, &answered) && self.path.laggards.limps(place.drive, lag, has_spares, now())
        };
        // A new connection to a frozen node would need another second to show what the control connection knows.
        let rpc = self.path.cluster.storage.rpc();
        let is_unreachable = |place: &SlotPlace| !rpc.is_reachable(place.node) || rpc.is_stalled(Target::node(place.node, Class::Control));
        pending.iter().any(|place| is_unreachable(place) || is_slow_drive(place)).then_some(pending)
    }

    /// Look for another volume, without the stragglers' drives. The running attempts go on.
    fn hedge(&mut self) {
        runtime::probe!("blob-hedged-to-another-volume");
        self.has_transient_failure = true;
        // A copy: the stragglers have not failed, so a pick after a refusal may still use their drives.
        let mut failed = self.failed.clone();
        failed.drives.extend(self.attempts.iter().flat_map(Attempt::stragglers).map(|place| place.drive));
        self.pick(failed);
    }

    /// The error of a write that has reached its deadline. Slots that are only slow prove no fault: under enough load, no blob at all is
    /// finished in time.
    async fn deadline_error(&mut self) -> Error {
        let mut pending = self.attempts.last().map(Attempt::pending).unwrap_or_default();
        pending.retain(|place| self.unready.contains(&place.drive));
        if pending.is_empty() { Error::Busy } else { Error::Unready { waiting: self.path.names(&pending).await } }
    }

    /// The error of a write that gives up because no attempt works.
    async fn timeout_error(&mut self) -> Error {
        // What the cluster lacks for a volume tells the operator more than which drives were pending.
        if let Some(error @ volumes::Error::CannotPlace { .. }) = self.pick_error.take() {
            return Error::Volumes(error);
        }
        let pending = self.attempts.last().map(Attempt::pending).unwrap_or_default();
        Error::Late { waiting: self.path.names(&pending).await }
    }
}
