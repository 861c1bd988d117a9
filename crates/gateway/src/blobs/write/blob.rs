//! Makes one blob safe: sends its shards to the slots of a volume, and to another volume if a slot refuses, stalls or lags.
//!
//! Always holds:
//! - Each attempt on another volume has a new blob id, and earlier ones go on.
//! - Slots that work are waited for until the deadline, and get no blame for it.

use super::{Error, WritePath};
use crate::blobs::distance::Surroundings;
use crate::blobs::orphans::WrittenBlobs;
use crate::blobs::outage::{OutageClock, await_retry};
use crate::blobs::suspects::SUSPICION;
use crate::blobs::throttle::Ticket;
use crate::blobs::volumes::{self, Destination, FailedTargets, code_of, drive_names, slot_index};
use crate::body::buffer::BlobBytes;
use bytes::Bytes;
use erasure::{BlockChecksums, Code};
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

/// No append lags before this.
const LAG_LEAST: Duration = Duration::from_millis(200);
/// Volumes tried for one blob, not counting sealed ones. A lost drive seals many at once, and each says so without delay.
const ATTEMPTS_MAX: usize = 8;
/// So many attempts leave a slot that is loading, as another volume may be ready. Later ones wait for it.
const IMPATIENT_ATTEMPTS: usize = 3;
/// Pause before a volume is asked for again.
const PAUSE: Duration = Duration::from_millis(250);

impl WritePath {
    /// Make one blob safe on all slots of one volume, and enter it in `written`.
    pub async fn place(
        &self,
        home: Home,
        to: Destination<'_>,
        blob: BlobBytes,
        deadline: Instant,
        written: Arc<WrittenBlobs>,
    ) -> Result<BlobRef, Error> {
        let bytes = u32::try_from(blob.bytes).expect("a blob has at most 32 MiB");
        // A new body is refused while nothing of it was sent, and not begun with too little time left.
        let launch_by = if written.is_empty() { deadline.min(now() + BACKLOG_MAX) } else { deadline };
        let flight = self.throttle.launch(blob.bytes, launch_by).await.ok_or(Error::Busy)?;
        let shards = Shards::new(blob);
        let checksum = shards.of_blocks.blob();
        self.hedges.earn();
        let mut placing = BlobWrite {
            path: self,
            to,
            home,
            bytes,
            checksum,
            shards,
            deadline,
            flight: Some(flight),
            clock: OutageClock::start(),
            lags_at: None,
            attempts: Vec::new(),
            safe: None,
            failed: FailedTargets::default(),
            full: Vec::new(),
            likely_full: Vec::new(),
            may_come_back: false,
            picking: false,
            problem: None,
            events: FuturesUnordered::new(),
        };
        let _under_way = to.volumes.enter_blob(bytes as usize);
        let (volume, blob) = placing.run().await?;
        written.add(volume, blob);
        Ok(BlobRef { volume, blob, bytes, checksum })
    }

    /// Drives as people know them.
    async fn names(&self, places: &[SlotPlace]) -> String {
        let soon = now() + Duration::from_millis(50);
        let map = timeout_at(soon, self.cluster.placement.map(soon)).await.ok().and_then(Result::ok);
        drive_names(map.as_deref(), places)
    }
}

/// A blob, or what became of it: after the first encoding only its shards are kept.
struct Shards {
    whole: Option<Vec<Bytes>>,
    bytes: usize,
    of_blocks: BlockChecksums,
    code: Option<Code>,
    shards: Vec<Bytes>,
    checksums: Vec<u64>,
}

impl Shards {
    fn new(blob: BlobBytes) -> Shards {
        Shards {
            bytes: blob.bytes,
            whole: Some(blob.pieces),
            of_blocks: blob.checksums,
            code: None,
            shards: Vec::new(),
            checksums: Vec::new(),
        }
    }

    fn encode(&mut self, code: Code) {
        if self.code == Some(code) {
            return;
        }
        let whole = match (self.whole.take(), self.code) {
            (Some(whole), _) => whole,
            (None, Some(old)) => {
                let shards: Vec<Option<Bytes>> = self.shards.iter().cloned().map(Some).collect();
                vec![erasure::decode(old, self.bytes, &shards).expect("all shards are at hand")]
            }
            (None, None) => unreachable!("a blob is whole or encoded"),
        };
        self.shards = erasure::encode(code, &whole);
        self.checksums = self.of_blocks.shards(code, &self.shards);
        self.code = Some(code);
    }
}

/// One blob on its way to be safe.
struct BlobWrite<'a> {
    path: &'a WritePath,
    to: Destination<'a>,
    home: Home,
    bytes: u32,
    checksum: u64,
    shards: Shards,
    deadline: Instant,
    /// Its place in the window, until it is stuck.
    flight: Option<Ticket<'a>>,
    clock: OutageClock,
    /// When the last attempt begins to lag, if that is still to come.
    lags_at: Option<Instant>,
    attempts: Vec<Attempt>,
    /// The attempt that counts.
    safe: Option<usize>,
    failed: FailedTargets,
    /// Drives that answered `Full`, which may mean the slot or the drive.
    full: Vec<DriveId>,
    /// Those that answered so again. They are avoided only while there are others: open volumes take blobs in turn, and fill together.
    likely_full: Vec<DriveId>,
    /// Some failure may pass by itself: it is worth asking again.
    may_come_back: bool,
    picking: bool,
    problem: Option<volumes::Error>,
    events: FuturesUnordered<BoxFuture<'a, Event>>,
}

/// The blob on its way to one volume.
struct Attempt {
    volume: Arc<Volume>,
    blob: BlobId,
    done: Vec<bool>,
    /// A slot refused: it can no longer become safe there.
    failed: bool,
    /// A slot said that the volume is sealed.
    sealed: bool,
    sent: Instant,
    /// The same by the [`OutageClock`].
    sent_at_age: Duration,
    /// The age at which its silent slots lag. Known once parity would cover them.
    lag: Option<Duration>,
    /// Slots for which another attempt was sought.
    hedged: Vec<SlotPlace>,
}

enum Event {
    Picked(Result<Arc<Volume>, volumes::Error>),
    Appended { attempt: usize, slot: usize, result: Result<(), storage::Error> },
    Paused,
}

impl Attempt {
    fn silent(&self) -> Vec<SlotPlace> {
        self.volume.slots.iter().zip(&self.done).filter(|(_, done)| !**done).map(|(place, _)| *place).collect()
    }

    /// The hedged slots that are still silent.
    fn stragglers(&self) -> impl Iterator<Item = SlotPlace> {
        self.silent().into_iter().filter(|place| self.hedged.contains(place))
    }

    fn is_durable(&self) -> bool {
        self.done.iter().all(|done| *done)
    }
}

impl Drop for BlobWrite<'_> {
    /// The blobs of the other attempts are orphans. Their shards may still be in flight, but a slot refuses a shard that arrives after its
    /// deletion.
    fn drop(&mut self) {
        let others = self.attempts.iter().enumerate().filter(|(attempt, _)| Some(*attempt) != self.safe);
        others.for_each(|(_, other)| self.path.orphans.add(other.volume.id, other.blob));
    }
}

impl BlobWrite<'_> {
    async fn run(&mut self) -> Result<(protocol::VolumeId, BlobId), Error> {
        self.pick(self.failed.clone());
        loop {
            let alarm = self.clock.next_tick().min(self.lags_at.unwrap_or(self.deadline)).min(self.deadline);
            let event = timeout_at(alarm, self.events.next()).await;
            if now() >= self.deadline {
                self.flight.take().into_iter().for_each(Ticket::expire);
                return Err(Error::Busy);
            }
            let Ok(event) = event else {
                self.watch();
                if self.clock.has_run_out() {
                    return Err(self.timeout_error().await);
                }
                continue;
            };
            // Nothing under way: a failed attempt could not be followed by another.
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
                    // What could not be reached may be back; suspicion still steers away from it.
                    if self.may_come_back {
                        self.failed = FailedTargets::default();
                    }
                    self.pick(self.failed.clone());
                }
            }
        }
    }

    fn appended(&mut self, number: usize, slot: usize) {
        let (now, attempt) = (now(), &mut self.attempts[number]);
        let took = now.saturating_duration_since(attempt.sent);
        attempt.done[slot] = true;
        self.path.laggards.answered(attempt.volume.slots[slot].drive, attempt.lag.is_none_or(|lag| took < lag), now);
        // When most slots are silent it is not a drive that is slow, and a second copy makes it worse.
        if attempt.done.iter().filter(|done| !**done).count() <= attempt.volume.scheme.parity() {
            self.lags_at = Some(attempt.sent + *attempt.lag.insert(lag_after(took, LAG_LEAST)));
        }
    }

    /// Take the attempt `winner`, and learn from the race if there was one.
    fn finish(&mut self, winner: usize) {
        self.safe = Some(winner);
        self.flight.take().into_iter().for_each(Ticket::finish);
        if winner > 0 {
            runtime::probe!("second-volume-won");
        }
        for place in self.attempts[..winner].iter().flat_map(Attempt::stragglers) {
            self.path.suspects.suspect_drive(place.drive, SUSPICION);
        }
        if self.attempts.get(winner + 1).is_some_and(|hedge| !hedge.failed && since(hedge.sent) >= LAG_LEAST) {
            self.attempts[winner].hedged.iter().for_each(|place| self.path.laggards.excuse(place.drive, now()));
        }
    }

    fn live(&self) -> bool {
        self.attempts.iter().any(|attempt| !attempt.failed)
    }

    fn pick(&mut self, mut failed: FailedTargets) {
        if self.picking || self.attempts.iter().filter(|attempt| !attempt.sealed).count() >= ATTEMPTS_MAX {
            return;
        }
        failed.drives.extend(&self.likely_full);
        self.picking = true;
        let (to, deadline) = (self.to, self.deadline);
        self.events.push(Box::pin(async move { Event::Picked(to.pick(failed, deadline).await) }));
    }

    fn pause(&self) {
        self.events.push(Box::pin(async {
            sleep(PAUSE).await;
            Event::Paused
        }));
    }

    fn not_picked(&mut self, error: volumes::Error) -> Result<(), Error> {
        // A build may have met a silent node before any shard was sent. The mover can wait for another turn instead.
        let may_wait = self.failed.drives.is_empty() && self.to.limits.is_none();
        let awaits_a_stand_in = |missing: &str| may_wait && placement::scheme_choice::names_an_avoided_drive(missing);
        let definite = matches!(&error, volumes::Error::CannotPlace { missing, .. } if !awaits_a_stand_in(missing)) && !self.may_come_back;
        if self.live() {
            // The attempt under way is all there is, until the root leader has confirmed that a node is silent, and allows a stand-in.
            self.problem = Some(error);
            return Ok(());
        }
        if matches!(error, volumes::Error::CannotPlace { .. }) && !self.likely_full.is_empty() {
            // A drive that is full indeed refuses the slot of a new volume.
            runtime::probe!("drives-with-full-slots-tried-again");
            self.likely_full.clear();
            self.problem = Some(error);
            self.pick(self.failed.clone());
            return Ok(());
        }
        if definite {
            return Err(Error::Volumes(error));
        }
        self.problem = Some(error);
        self.pause();
        Ok(())
    }

    /// Send all shards to the volume, in parallel.
    fn send(&mut self, volume: Arc<Volume>) {
        let (path, storage) = (self.path, self.to.volumes.storage());
        let code = code_of(volume.scheme);
        path.codes().insert(self.to.volumes.class(), code);
        self.shards.encode(code);
        let nth = path.counter.fetch_add(1, Ordering::Relaxed) + 1;
        let blob = BlobId { writer: path.cluster.writer, counter: path.cluster.metadata.counter_base() + nth };
        runtime::probe::never_twice("blob", &[blob.writer.0, nth]);
        let header = ShardHeader {
            home: self.home,
            scheme: volume.scheme,
            blob_bytes: self.bytes,
            blob_checksum: self.checksum,
            shard_checksums: self.shards.checksums.clone(),
        };
        let attempt = self.attempts.len();
        // The calls outlast the blob, so that running out of time is never taken for their failure.
        let deadline = self.deadline + TICK;
        for (slot, (place, bytes)) in volume.slots.iter().zip(&self.shards.shards).enumerate() {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: slot_index(slot) };
            let (place, bytes, epoch, header) = (*place, bytes.clone(), volume.epoch, header.clone());
            self.events.push(Box::pin(async move {
                loop {
                    match storage.append(place, ShardAddress { at, blob }, epoch, header.clone(), bytes.clone(), deadline).await {
                        Err(storage::Error::Busy) => await_retry(&path.hedges).await,
                        Err(storage::Error::NotReady { .. }) if attempt >= IMPATIENT_ATTEMPTS => await_retry(&path.hedges).await,
                        result => return Event::Appended { attempt, slot, result },
                    }
                }
            }));
        }
        let (done, sent, sent_at_age) = (vec![false; volume.slots.len()], now(), self.clock.age());
        self.attempts.push(Attempt { volume, blob, done, failed: false, sealed: false, sent, sent_at_age, lag: None, hedged: Vec::new() });
    }

    /// A slot refused its shard: the blob goes whole to another volume.
    fn refused(&mut self, attempt: usize, slot: usize, error: &storage::Error) {
        use storage::Error::*;
        let volume = self.attempts[attempt].volume.clone();
        let place = volume.slots[slot];
        tracing::info!(volume = %volume.id, slot, node = %place.node, drive = %place.drive, %error, "a slot refused a shard");
        self.to.volumes.blame(&volume, slot, place, error);
        let layout = (volume.id, volume.epoch);
        if !self.failed.volumes.contains(&layout) {
            self.failed.volumes.push(layout);
        }
        let drive_failed = match error {
            // The root leader offers a stand-in scheme once the next heartbeat has told it of a closed drive.
            Unreachable { .. } | Unknown { .. } | Drive { .. } => {
                self.may_come_back = true;
                true
            }
            NotReady { .. } | Busy => {
                self.may_come_back = true;
                false
            }
            Corrupt { .. } => true,
            Full => {
                let drives = if self.full.contains(&place.drive) { &mut self.likely_full } else { &mut self.full };
                drives.push(place.drive);
                false
            }
            StaleEpoch { .. } | Sealed { .. } | NotFound | Invalid { .. } => false,
        };
        if drive_failed && !self.failed.drives.contains(&place.drive) {
            self.failed.drives.push(place.drive);
        }
        let first = !self.attempts[attempt].failed;
        self.attempts[attempt].failed = true;
        self.attempts[attempt].sealed |= matches!(error, Sealed { .. });
        if first {
            runtime::probe!("blob-sent-to-another-volume");
            self.pick(self.failed.clone());
        }
    }

    /// Look at the silent slots, at each tick and when they begin to lag.
    fn watch(&mut self) {
        self.lags_at.take_if(|at| *at <= now());
        if self.clock.tick() {
            let live = (0..self.attempts.len()).filter(|attempt| !self.attempts[*attempt].failed);
            let stalls: Vec<_> = live.map(|attempt| (attempt, self.stalled(attempt))).collect();
            if stalls.iter().all(|(_, stalled)| !stalled.is_empty()) {
                return self.no_attempt_works(stalls);
            }
        }
        if let Some(lagging) = self.lagging()
            && (lagging.iter().all(|place| self.path.suspects.suspected(*place)) || self.path.hedges.spend())
        {
            self.attempts.last_mut().expect("it lags").hedged = lagging;
            self.hedge();
        }
    }

    fn stalled(&self, attempt: usize) -> Vec<SlotPlace> {
        let (attempt, rpc) = (&self.attempts[attempt], self.path.cluster.storage.rpc());
        attempt.silent().into_iter().filter(|place| self.clock.is_stalled(rpc, *place, attempt.sent_at_age)).collect()
    }

    /// `stalls` has each attempt that has not failed, with its stalled slots.
    fn no_attempt_works(&mut self, stalls: Vec<(usize, Vec<SlotPlace>)>) {
        if !(self.picking && self.to.volumes.is_building()) {
            self.clock.count_outage(!stalls.is_empty());
        }
        self.flight.take_if(|_| self.clock.is_stuck());
        for (attempt, stalled) in stalls {
            // Otherwise it is more likely this node that is cut off.
            if stalled.len() <= self.attempts[attempt].volume.scheme.parity() {
                stalled.iter().for_each(|place| self.path.suspects.suspect_drive(place.drive, SUSPICION));
            }
            self.attempts[attempt].hedged = stalled;
        }
        if self.live() {
            self.hedge();
        }
    }

    /// The silent slots of the last attempt, if other drives would probably be quicker. A blob is hedged for that only once.
    fn lagging(&self) -> Option<Vec<SlotPlace>> {
        let last = self.attempts.last().filter(|last| !last.failed && !self.picking)?;
        let lag = last.lag.filter(|lag| since(last.sent) >= *lag && self.attempts.iter().all(|attempt| attempt.hedged.is_empty()))?;
        let (around, silent) = (Surroundings::of(&self.path.cluster), last.silent());
        let answered: Vec<SlotPlace> = last.volume.slots.iter().copied().filter(|place| !silent.contains(place)).collect();
        let has_spares = around.has_spares(&silent, &last.volume.slots);
        let limps = |place: &SlotPlace| {
            !around.may_be_link(*place, &silent, &answered) && self.path.laggards.limps(place.drive, lag, has_spares, now())
        };
        // A new connection to a frozen node would need another second to show what the control connection knows.
        let rpc = self.path.cluster.storage.rpc();
        let is_away = |place: &SlotPlace| !rpc.is_reachable(place.node) || rpc.is_stalled(Target::node(place.node, Class::Control));
        silent.iter().any(|place| is_away(place) || limps(place)).then_some(silent)
    }

    /// Try a volume without the hedged slots besides.
    fn hedge(&mut self) {
        runtime::probe!("blob-hedged-to-another-volume");
        self.may_come_back = true;
        let mut failed = self.failed.clone();
        failed.drives.extend(self.attempts.iter().flat_map(Attempt::stragglers).map(|place| place.drive));
        self.pick(failed);
    }

    async fn timeout_error(&mut self) -> Error {
        if let Some(error @ volumes::Error::CannotPlace { .. }) = self.problem.take() {
            return Error::Volumes(error);
        }
        let silent = self.attempts.last().map(Attempt::silent).unwrap_or_default();
        Error::Late { waiting: self.path.names(&silent).await }
    }
}
