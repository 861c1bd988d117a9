//! A slot that is being filled with shards rebuilt from the other slots of its volume.
//!
//! Invariants:
//! - The file has a temporary name until every shard was read back from the drive and matches its writer's checksum.
//! - The file is sealed from its first byte.
//! - An abandoned or interrupted file was never served, and is removed.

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
/// The longest wait for a job of the drive. The filling holds memory that other work waits for.
const JOB_WAIT: Duration = Duration::from_secs(60);

/// Shards for a slot, each with its writer's header.
pub type Shards = Vec<(BlobId, ShardHeader, Bytes)>;

/// A slot that is being filled and is not served yet. Dropping it abandons the file.
pub struct Filling {
    drive: Arc<Drive>,
    file: Option<SlotFile>,
    suffix: String,
    at: SlotAddress,
    /// The drive has this slot already.
    in_place: bool,
    /// The drive that this one replaces had the slot.
    is_inherited: bool,
    promised: SpaceReservation,
}

/// Drive space that a filling still needs.
struct SpaceReservation {
    drive: Arc<Drive>,
    bytes: u64,
}

impl SpaceReservation {
    fn new(drive: Arc<Drive>, bytes: u64) -> SpaceReservation {
        drive.promised.fetch_add(bytes, Ordering::Relaxed);
        SpaceReservation { drive, bytes }
    }

    /// Release the part of the reservation that is now written.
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
    /// Begin to fill a new file for the slot at this address, whether or not the slot exists.
    pub async fn begin_filling(self: &Arc<Drive>, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<Filling, Refusal> {
        // The name is random, so the late cleanup of an abandoned filling cannot remove the file of another.
        let (drive, suffix) = (self.clone(), format!("{:016x}{FILLING_SUFFIX}", runtime::entropy::u64()));
        let in_place = !matches!(self.slot(at), Err(Refusal::NotFound));
        disk::run(self.disk(), move || {
            let promised = SpaceReservation::new(drive.clone(), 0);
            // It comes first, so that dropping it removes a file that got no headers.
            let mut filling = Filling { drive, file: None, suffix, at, in_place, is_inherited: false, promised };
            filling.file = Some(SlotFile::begin(filling.drive.disk(), at, epoch, scheme, true, &filling.suffix)?);
            Ok(filling)
        })
        .await
    }
}

impl Filling {
    /// Whether the drive had a file of this slot before.
    pub fn is_in_place(&self) -> bool {
        self.in_place
    }

    /// Reserve about `bytes` for the shards to come. [`Refusal::Full`] if all reservations together would leave too little free. A slot
    /// that is rebuilt in place needs no reservation: in the end it takes no more space than before.
    pub async fn expecting(mut self, bytes: u64) -> Result<Filling, Refusal> {
        if self.in_place {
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

    /// In place of [`expecting`](Self::expecting), for a slot of the drive that this one replaces. It may make the drive as full as
    /// clients could make the other.
    pub fn inherited(mut self) -> Filling {
        self.is_inherited = true;
        self
    }

    /// Add shards; all are durable when this returns.
    pub async fn add(&mut self, shards: Shards) -> Result<(), Refusal> {
        let (replaces, bytes) = (self.in_place || self.is_inherited, shards.iter().map(|(_, _, bytes)| bytes.len() as u64).sum());
        self.run(move |file| file.fill(shards, replaces)).await?;
        self.promised.keep(bytes);
        Ok(())
    }

    /// Verify all shards from the drive, then install the file as the slot, durably. The new file must have every shard of the file that it
    /// replaces, except those in `given_up`. An unusable old file is set aside.
    pub async fn finish(self, given_up: BTreeSet<BlobId>) -> Result<(), Refusal> {
        self.finish_in_turns(given_up, || std::future::ready(())).await
    }

    /// [`Filling::finish`] with pacing: awaits `turn` before each step of verification, and holds its result during the step.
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
        // Rename the file and update the map in one job, because the caller may be cancelled.
        disk::run(self.drive.disk(), move || drive.replace_slot(at, file, &suffix, former.as_deref(), &given_up)).await
    }

    /// Run a job on the file. If it is cancelled or times out, the filling is abandoned.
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
        // After `finish` the temporary name is gone, and this does nothing.
        self.drive.disk().submit(Lane::Work, Box::new(move || _ = disk.remove(&name)));
    }
}
