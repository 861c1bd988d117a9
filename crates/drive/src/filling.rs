//! A slot that is being filled from the others of its volume.
//!
//! Invariants: its file has a name of its own until all its shards were read back from the drive and are what their writer signed, so
//! nothing takes it for the slot before; it is sealed from its first byte. What is given up, or cut off by a crash, was never part of anything,
//! and goes.

use crate::Refusal;
use crate::drive::{Drive, FILLING_SUFFIX};
use crate::slot_file::{SlotFile, file_name};
use bytes::Bytes;
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::limits::left_by_rebuilding;
use protocol::{BlobId, Epoch, Scheme};
use runtime::disk::{self, Lane};
use runtime::time::timeout;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Shards that one job reads back: others wait for the drive meanwhile.
const PROVEN_AT_ONCE: usize = 4;
/// The longest wait for a job of the drive: others wait for memory that is held meanwhile.
const JOB_WAIT: Duration = Duration::from_secs(60);

/// Shards for a slot: each with what its writer signed.
pub type Shards = Vec<(BlobId, ShardHeader, Bytes)>;

/// A slot that does not count yet. Dropped, it is given up.
pub struct Filling {
    drive: Arc<Drive>,
    file: Option<SlotFile>,
    suffix: String,
    at: SlotAddress,
    /// The drive has this slot already.
    in_place: bool,
    promised: SpaceReservation,
}

/// Room that a slot needs yet.
struct SpaceReservation {
    drive: Arc<Drive>,
    bytes: u64,
}

impl SpaceReservation {
    fn new(drive: Arc<Drive>, bytes: u64) -> SpaceReservation {
        drive.promised.fetch_add(bytes, Ordering::Relaxed);
        SpaceReservation { drive, bytes }
    }

    /// So much of it is written.
    fn keep(&mut self, bytes: u64) {
        let kept = bytes.min(self.bytes);
        self.bytes -= kept;
        self.drive.promised.fetch_sub(kept, Ordering::Relaxed);
    }
}

impl Drop for SpaceReservation {
    fn drop(&mut self) {
        self.keep(self.bytes);
    }
}

impl Drive {
    /// Begin to fill the slot at this address anew, whatever is there.
    pub async fn begin_filling(self: &Arc<Drive>, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<Filling, Refusal> {
        // What is left over of it when it is cut off is removed later, and must not be an other one's.
        let (drive, suffix) = (self.clone(), format!("{:016x}{FILLING_SUFFIX}", runtime::entropy::u64()));
        let in_place = !matches!(self.slot(at), Err(Refusal::NotFound));
        disk::run(self.disk(), move || {
            let file = Some(SlotFile::begin(drive.disk(), at, epoch, scheme, true, &suffix)?);
            let promised = SpaceReservation::new(drive.clone(), 0);
            Ok(Filling { drive, file, suffix, at, in_place, promised })
        })
        .await
    }
}

impl Filling {
    /// Whether the drive had a file of this slot before.
    pub fn is_in_place(&self) -> bool {
        self.in_place
    }

    /// About so many bytes are to come. [`Refusal::Full`] if the drive would not have enough left with them, and with what else is being filled there. A slot that is
    /// made anew in its place takes no more than it had.
    pub async fn expecting(mut self, bytes: u64) -> Result<Filling, Refusal> {
        if self.in_place || runtime::planted("rebuilding-fills-drives") {
            return Ok(self);
        }
        self.promised = SpaceReservation::new(self.drive.clone(), bytes);
        let disk = self.drive.disk().clone();
        let space = disk::run(self.drive.disk(), move || disk.space()).await?;
        let promised = self.drive.promised.load(Ordering::Relaxed);
        if space.free < left_by_rebuilding(space.total).saturating_add(promised) {
            runtime::probe!("drive: no room for a slot that is to be filled");
            return Err(Refusal::Full);
        }
        Ok(self)
    }

    /// Add shards; all are durable when this returns.
    pub async fn add(&mut self, shards: Shards) -> Result<(), Refusal> {
        let (in_place, bytes) = (self.in_place, shards.iter().map(|(_, _, bytes)| bytes.len() as u64).sum());
        self.run(move |file| file.fill(shards, in_place)).await?;
        self.promised.keep(bytes);
        Ok(())
    }

    /// Read all back, and let it be the slot: durable when this returns. A file that was there before is replaced, and must have nothing that is
    /// missing here but what is `given_up`. One that cannot be read is set aside.
    pub async fn finish(self, given_up: BTreeSet<BlobId>) -> Result<(), Refusal> {
        self.finish_in_turns(given_up, || std::future::ready(())).await
    }

    /// [`Filling::finish`] beside others: each time that some shards are read back, `turn` is waited for, and what it gives is held meanwhile.
    pub async fn finish_in_turns<T, F>(mut self, given_up: BTreeSet<BlobId>, turn: impl Fn() -> F) -> Result<(), Refusal>
    where
        F: Future<Output = T>,
    {
        self.run(SlotFile::forget_cached).await?;
        let mut after = None;
        loop {
            let _turn = turn().await;
            after = self.run(move |file| file.prove(after, PROVEN_AT_ONCE)).await?;
            if after.is_none() {
                break;
            }
        }
        self.run(SlotFile::settle).await?;
        let former = match self.drive.recovered_slot(self.at).await {
            Ok(slot) => Some(slot),
            Err(Refusal::NotFound | Refusal::Corrupt { .. }) => None,
            Err(refusal) => return Err(refusal),
        };
        let file = self.file.take().expect("it is whole between two jobs");
        let (drive, at, suffix) = (self.drive.clone(), self.at, self.suffix.clone());
        // Name and entry in one job: the caller may be gone.
        disk::run(self.drive.disk(), move || drive.replace_slot(at, file, &suffix, former.as_deref(), &given_up)).await
    }

    /// Do a job with the file. Cut off in the midst of one, or without an end to it, the slot is given up.
    async fn run<T: Send + 'static>(&mut self, job: impl FnOnce(&SlotFile) -> Result<T, Refusal> + Send + 'static) -> Result<T, Refusal> {
        let disk = self.drive.disk().clone();
        if let Some(reason) = disk.closed() {
            return Err(Refusal::Closed { detail: format!("{}: {reason}", disk.label()) });
        }
        let Some(file) = self.file.take() else { return Err(Refusal::Invalid { detail: "an earlier job was cut off".into() }) };
        let done = disk::run(&disk, move || {
            let outcome = job(&file);
            (file, outcome)
        });
        let Ok((file, outcome)) = timeout(JOB_WAIT, done).await else { return Err(Refusal::Busy) };
        self.file = Some(file);
        outcome
    }
}

impl Drop for Filling {
    fn drop(&mut self) {
        let (disk, name) = (self.drive.disk().clone(), format!("{}.{}", file_name(self.at), self.suffix));
        // Once it has its name there is no such file any more.
        self.drive.disk().submit(Lane::Work, Box::new(move || _ = disk.remove(&name)));
    }
}
