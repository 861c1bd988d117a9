//! Makes one blob safe: sends its shards to the slots of a volume, and to another volume if a slot refuses or is slow.
//!
//! Always holds: each attempt on another volume has a new blob id.

use super::{Error, WritePath};
use crate::blobs::orphans::WrittenBlobs;
use crate::blobs::suspects::SUSPICION;
use crate::blobs::volumes::{self, Destination, FailedTargets, code_of, drive_names, slot_index};
use bytes::Bytes;
use erasure::{BlockChecksums, Code};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::{BlobId, BlobRef, DriveId, Home, SlotPlace, Volume};
use runtime::time::Instant;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A slot silent for longer than 4 x p99, within these bounds, is slow.
const SLOW_LEAST: Duration = Duration::from_millis(200);
const SLOW_MOST: Duration = Duration::from_secs(1);
/// This long after the upper bound, the blob goes to another volume whatever the hedges cost.
const FORCED_AFTER: Duration = Duration::from_millis(500);
/// Under load all drives have queues, and hedges would lengthen them. So both bounds rise to this many times the median latency,
/// but to at most half of the blob's remaining time.
const QUEUEING_FACTOR: u32 = 8;
/// Volumes tried for one blob, not counting sealed ones. A lost drive seals many at once, and each says so without delay.
const ATTEMPTS_MAX: usize = 8;
/// Pause before a volume is asked for again.
const PAUSE: Duration = Duration::from_millis(250);

impl WritePath {
    /// Make one blob safe on all slots of one volume, and enter it in `written`.
    pub async fn place(
        &self,
        home: Home,
        to: Destination<'_>,
        blob: Bytes,
        deadline: Instant,
        written: Arc<WrittenBlobs>,
    ) -> Result<BlobRef, Error> {
        let bytes = u32::try_from(blob.len()).expect("a blob has at most 32 MiB");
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
        let soon = runtime::time::now() + Duration::from_millis(50);
        let map = runtime::time::timeout_at(soon, self.cluster.placement.map(soon)).await.ok().and_then(Result::ok);
        drive_names(map.as_deref(), places)
    }
}

/// A blob, or what became of it: after the first encoding only its shards are kept.
struct Shards {
    whole: Option<Bytes>,
    bytes: usize,
    of_blocks: BlockChecksums,
    code: Option<Code>,
    shards: Vec<Bytes>,
    checksums: Vec<u64>,
}

impl Shards {
    fn new(whole: Bytes) -> Shards {
        let of_blocks = BlockChecksums::of(&whole);
        Shards { bytes: whole.len(), whole: Some(whole), of_blocks, code: None, shards: Vec::new(), checksums: Vec::new() }
    }

    fn encode(&mut self, code: Code) {
        if self.code == Some(code) {
            return;
        }
        let whole = match (self.whole.take(), self.code) {
            (Some(whole), _) => whole,
            (None, Some(old)) => {
                let shards: Vec<Option<Bytes>> = self.shards.iter().cloned().map(Some).collect();
                erasure::decode(old, self.bytes, &shards).expect("all shards are at hand")
            }
            (None, None) => unreachable!("a blob is whole or encoded"),
        };
        self.shards = erasure::encode(code, std::slice::from_ref(&whole));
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
}

enum Event {
    Picked(Result<Arc<Volume>, volumes::Error>),
    Appended { attempt: usize, slot: usize, took: Duration, result: Result<(), storage::Error> },
    Slow { attempt: usize, forced: bool },
    Paused,
}

impl Attempt {
    fn silent(&self) -> Vec<SlotPlace> {
        self.volume.slots.iter().zip(&self.done).filter(|(_, done)| !**done).map(|(place, _)| *place).collect()
    }

    fn safe(&self) -> bool {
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
        let end = runtime::time::sleep(self.deadline.saturating_duration_since(runtime::time::now()));
        let mut end = pin!(end);
        loop {
            let event = runtime::select! {
                event = self.events.next() => event,
                () = &mut end => return Err(self.late().await),
            };
            // Nothing under way: a failed attempt could not be followed by another.
            let Some(event) = event else { return Err(self.late().await) };
            match event {
                // Its calls would fail unsent, and healthy nodes would get the blame.
                Event::Picked(Ok(_)) if runtime::time::now() >= self.deadline => return Err(self.late().await),
                Event::Picked(Ok(volume)) => {
                    assert!(self.picking, "one volume is picked at a time");
                    self.picking = false;
                    self.send(volume);
                }
                Event::Picked(Err(error)) => {
                    self.picking = false;
                    self.not_picked(error)?;
                }
                Event::Appended { attempt, slot, took, result: Ok(()) } => {
                    self.path.appends.note(took);
                    self.attempts[attempt].done[slot] = true;
                    if self.attempts[attempt].safe() {
                        if attempt > 0 {
                            runtime::probe!("second-volume-won");
                        }
                        self.safe = Some(attempt);
                        return Ok((self.attempts[attempt].volume.id, self.attempts[attempt].blob));
                    }
                }
                Event::Appended { attempt, slot, result: Err(error), .. } => self.refused(attempt, slot, &error),
                Event::Slow { attempt, forced } => self.slow(attempt, forced),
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
            runtime::time::sleep(PAUSE).await;
            Event::Paused
        }));
    }

    /// Repeats the hedge after a pause, if the last attempt waits for few slots while another node has answered.
    fn hedge_again(&self) {
        let attempt = self.attempts.len() - 1;
        let (volume, silent) = (&self.attempts[attempt].volume, self.attempts[attempt].silent());
        let has_answered = |place: &SlotPlace| silent.iter().all(|other| other.node != place.node);
        if silent.len() <= volume.scheme.parity() && volume.slots.iter().any(has_answered) {
            self.events.push(Box::pin(async move {
                runtime::time::sleep(PAUSE).await;
                Event::Slow { attempt, forced: true }
            }));
        }
    }

    fn not_picked(&mut self, error: volumes::Error) -> Result<(), Error> {
        // A build may have met a silent node before any shard was sent. The mover can wait for another turn instead.
        let may_wait = self.failed.drives.is_empty() && self.to.limits.is_none();
        let awaits_a_stand_in = |missing: &str| may_wait && placement::scheme_choice::names_an_avoided_drive(missing);
        let definite = matches!(&error, volumes::Error::CannotPlace { missing, .. } if !awaits_a_stand_in(missing)) && !self.may_come_back;
        if self.live() {
            // The attempt under way is all there is, until the root leader has confirmed that a node is silent, and allows a stand-in.
            if matches!(error, volumes::Error::CannotPlace { .. }) {
                self.hedge_again();
            }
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
        let blob = BlobId { writer: path.cluster.writer, counter: path.counter.fetch_add(1, Ordering::Relaxed) + 1 };
        runtime::probe::never_twice("blob", &[blob.writer.0, blob.counter]);
        let header = ShardHeader {
            home: self.home,
            scheme: volume.scheme,
            blob_bytes: self.bytes,
            blob_checksum: self.checksum,
            shard_checksums: self.shards.checksums.clone(),
        };
        let attempt = self.attempts.len();
        let deadline = self.deadline;
        for (slot, (place, bytes)) in volume.slots.iter().zip(&self.shards.shards).enumerate() {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: slot_index(slot) };
            let (place, bytes, epoch, header) = (*place, bytes.clone(), volume.epoch, header.clone());
            self.events.push(Box::pin(async move {
                let since = runtime::time::now();
                let result = storage.append(place, ShardAddress { at, blob }, epoch, header, bytes, deadline).await;
                Event::Appended { attempt, slot, took: runtime::time::since(since), result }
            }));
        }
        let remaining = deadline.saturating_duration_since(runtime::time::now());
        let queueing = path.appends.median().saturating_mul(QUEUEING_FACTOR).min(remaining / 2);
        let (least, most) = (SLOW_LEAST.max(queueing), SLOW_MOST.max(queueing));
        for (wait, forced) in [(path.appends.delay(4, least, most), false), (most + FORCED_AFTER, true)] {
            self.events.push(Box::pin(async move {
                runtime::time::sleep(wait).await;
                Event::Slow { attempt, forced }
            }));
        }
        let done = vec![false; volume.slots.len()];
        self.attempts.push(Attempt { volume, blob, done, failed: false, sealed: false });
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
            Unreachable { .. } | Unknown { .. } | Busy | Drive { .. } => {
                self.may_come_back = true;
                true
            }
            NotReady { .. } => {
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

    /// Some slots are silent: try another volume besides.
    fn slow(&mut self, attempt: usize, forced: bool) {
        let slow = &self.attempts[attempt];
        let latest = attempt + 1 == self.attempts.len();
        if slow.failed || !latest {
            return;
        }
        let silent = slow.silent();
        // When most slots are silent it is not a drive that is slow, and a second copy makes it worse.
        let few = silent.len() <= slow.volume.scheme.parity();
        let affordable = forced || (few && self.path.hedges.spend());
        if !affordable {
            return;
        }
        runtime::probe!("blob-hedged-to-another-volume");
        if few {
            for place in &silent {
                self.path.suspects.suspect_drive(place.drive, SUSPICION);
            }
        }
        self.may_come_back = true;
        let mut failed = self.failed.clone();
        failed.volumes.extend(self.attempts.iter().map(|attempt| (attempt.volume.id, attempt.volume.epoch)));
        if few {
            failed.drives.extend(silent.iter().map(|place| place.drive));
        }
        self.pick(failed);
    }

    async fn late(&mut self) -> Error {
        if let Some(error @ volumes::Error::CannotPlace { .. }) = self.problem.take() {
            return Error::Volumes(error);
        }
        let silent = self.attempts.last().map(Attempt::silent).unwrap_or_default();
        Error::Late { waiting: self.path.names(&silent).await }
    }
}
