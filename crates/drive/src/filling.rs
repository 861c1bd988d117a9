//! A slot that is being filled with shards rebuilt from the other slots of its volume.
//!
//! Invariants:
//! - The file has a temporary name until every shard was read back from the drive and matches its writer's checksum. Remains must
//!   match the former file instead.
//! - The file is sealed from its first byte.
//! - An abandoned or interrupted file was never served. It is removed, or [kept](crate::partial) for the next attempt.

use crate::Refusal;
use crate::drive::{Drive, FILLING_SUFFIX};
use crate::partial::{self, FileClaim};
use crate::record::{self, Shard};
use crate::slot::Slot;
use crate::slot_file::{EarlierShards, SlotFile, Sweep, Syncing};
use crate::slot_header::RECORDS_START;
use bytes::Bytes;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::limits::{SHARD_BLOCK_BYTES, left_by_rebuilding};
use protocol::{BlobId, Epoch, Scheme};
use runtime::counter::Holding;
use runtime::disk;
use runtime::time::timeout;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for a job of the drive. The filling holds memory that other work waits for.
const JOB_WAIT: Duration = Duration::from_secs(60);

/// Shards for a slot, each with its writer's header.
pub type Shards = Vec<(BlobId, ShardHeader, Bytes)>;

/// A slot that is being filled and is not served yet. Dropping it abandons the file.
pub struct Filling {
    drive: Arc<Drive>,
    file: Option<SlotFile>,
    /// Shared with the running job.
    claim: Arc<FileClaim>,
    earlier: EarlierShards,
    /// The drive has this slot already.
    in_place: bool,
    /// The drive that this one replaces had the slot.
    is_inherited: bool,
    /// Drive space that it still needs.
    promised: Holding,
}

impl Drive {
    /// Begin to fill a new file for the slot at this address, whether or not the slot exists.
    pub async fn begin_filling(self: &Arc<Drive>, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<Filling, Refusal> {
        Filling::new(self, self.partial_files.claim_new(at, FILLING_SUFFIX)).begin(epoch, scheme).await
    }

    /// As [`begin_filling`](Self::begin_filling), but the file outlasts a drop or a restart for a while, and the next call for this slot
    /// continues in it: see [`Filling::reuse`]. Awaits `turn` before each step of scanning that file, and holds its result during the step.
    pub async fn resume_filling<F: Future>(
        self: &Arc<Drive>,
        at: SlotAddress,
        epoch: Epoch,
        scheme: Scheme,
        turn: impl Fn() -> F,
    ) -> Result<Filling, Refusal> {
        if let Some(claim) = self.partial_files.claim_kept(at) {
            match Filling::new(self, claim).resume(epoch, scheme, turn).await {
                Ok(filling) => return Ok(filling),
                Err(refusal @ (Refusal::Busy | Refusal::Closed { .. })) => return Err(refusal),
                Err(refusal) => tracing::warn!(slot = %at, %refusal, "cannot resume an interrupted fill; starting it again"),
            }
        }
        Filling::new(self, self.partial_files.claim_new(at, partial::SUFFIX)).begin(epoch, scheme).await
    }

    /// Remove the files of interrupted fills that are not resumed in time, until the drive is closed.
    pub async fn expire_partial_files(self: Arc<Drive>) {
        self.partial_files.expire().await;
    }
}

impl Filling {
    fn new(drive: &Arc<Drive>, claim: FileClaim) -> Filling {
        let in_place = !matches!(drive.slot(claim.at), Err(Refusal::NotFound));
        let (promised, earlier) = (drive.promised.hold(0), EarlierShards::default());
        Filling { drive: drive.clone(), file: None, claim: Arc::new(claim), earlier, in_place, is_inherited: false, promised }
    }

    async fn begin(mut self, epoch: Epoch, scheme: Scheme) -> Result<Filling, Refusal> {
        let (disk, claim) = (self.drive.disk().clone(), self.claim.clone());
        let begin = move || SlotFile::begin(&disk, claim.at, epoch, scheme, true, &claim.suffix);
        self.file = Some(disk::run(self.drive.disk(), begin).await?);
        Ok(self)
    }

    async fn resume<F: Future>(mut self, epoch: Epoch, scheme: Scheme, turn: impl Fn() -> F) -> Result<Filling, Refusal> {
        let (disk, claim) = (self.drive.disk().clone(), self.claim.clone());
        let open = move || SlotFile::resume(&disk, claim.at, epoch, scheme, &claim.suffix).inspect_err(|_| claim.note_useful(0));
        let (file, mut earlier) = disk::run(self.drive.disk(), open).await?;
        self.file = Some(file);
        let mut has_ended = false;
        while !has_ended {
            let _turn = turn().await;
            (has_ended, earlier) = self.run(move |file| Ok((file.scan_earlier(&mut earlier)?, earlier))).await?;
        }
        self.earlier = earlier;
        runtime::probe!("drive: an interrupted fill was resumed");
        tracing::info!(drive = self.drive.disk().label(), slot = %self.claim.at, bytes = self.written_bytes(), "resuming an interrupted fill");
        Ok(self)
    }

    /// Bytes of the records in its file, with those of an interrupted fill.
    pub fn written_bytes(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.end() - RECORDS_START)
    }

    /// Take over the shard of `blob` that an interrupted fill wrote with this header. False if there is none: then it must be added.
    /// The finished slot has no other shard of that fill. Does no I/O.
    pub fn reuse(&mut self, blob: BlobId, header: &ShardHeader) -> bool {
        self.file.as_ref().is_some_and(|file| file.reuse(&mut self.earlier, blob, header))
    }

    /// Whether the drive had a file of this slot before.
    pub fn is_in_place(&self) -> bool {
        self.in_place
    }

    /// Reserve room for a file of about `bytes`. [`Refusal::Full`] if all reservations together would leave too little free. A slot
    /// that is rebuilt in place needs no reservation: in the end it takes no more space than before.
    pub async fn expecting(mut self, bytes: u64) -> Result<Filling, Refusal> {
        if self.in_place {
            return Ok(self);
        }
        self.promised = self.drive.promised.hold(bytes.saturating_sub(self.written_bytes()) as usize);
        let drive = self.drive.clone();
        let has_room = disk::run(self.drive.disk(), move || {
            let needed = |total| left_by_rebuilding(total).saturating_add(drive.promised.get() as u64);
            let fits = || drive.disk().space().map(|space| space.free >= needed(space.total));
            if fits()? {
                return Ok(true);
            }
            drive.partial_files.clear();
            fits()
        });
        if !has_room.await? {
            self.claim.note_useful(0);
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
        self.write(shards, Syncing::Now).await
    }

    /// As [`add`](Self::add), but the file is synced only every 16 MiB, and before it is read back. After an interruption, the next fill
    /// must add again what no later record shows to be synced.
    pub async fn add_unsynced(&mut self, shards: Shards) -> Result<(), Refusal> {
        self.write(shards, Syncing::Deferred).await
    }

    async fn write(&mut self, shards: Shards, syncing: Syncing) -> Result<(), Refusal> {
        let (replaces, bytes) = (self.in_place || self.is_inherited, shards.iter().map(|(_, _, bytes)| bytes.len()).sum());
        self.run(move |file| file.fill(shards, replaces, syncing)).await?;
        self.promised.release(bytes);
        Ok(())
    }

    /// The blobs of the slot's present file that were not added, and that its list leaves out because their headers are damaged.
    /// Unless they are given up, that file cannot be replaced.
    pub async fn unlisted(&mut self) -> Result<BTreeSet<BlobId>, Refusal> {
        let Some(former) = self.former().await? else { return Ok(BTreeSet::new()) };
        let (mut unlisted, mut page) = (BTreeSet::new(), former.ids(None).await?);
        while let Some(last) = page.last().copied() {
            for blob in self.run(move |file| file.without(page)).await? {
                if !former.has_header(blob).await? {
                    unlisted.insert(blob);
                }
            }
            page = former.ids(Some(last)).await?;
        }
        Ok(unlisted)
    }

    /// Take over what the slot's present file has of `lost`: blobs that cannot be rebuilt, and were not added. Their damaged blocks stay
    /// refused, and need no further rebuild. Call it last: a fill that reuses such a record fails its verification, and begins anew.
    /// Awaits `turn` before each blob, and holds its result meanwhile.
    pub async fn keep_remains<F: Future>(&mut self, lost: &BTreeSet<BlobId>, turn: impl Fn() -> F) -> Result<(), Refusal> {
        if let Some(former) = self.former().await? {
            for blob in lost {
                let _turn = turn().await;
                if let Some((shard, bytes)) = former.read_damaged(*blob).await? {
                    runtime::probe!("drive: the remains of a lost blob were kept");
                    self.run(move |file| file.add_remains(shard, bytes)).await?;
                }
            }
        }
        let lost = lost.clone();
        self.run(move |file| file.note_beyond_repair(&lost)).await
    }

    /// As [`keep_remains`](Self::keep_remains), for one blob of a slot that comes from another drive. `blocks` has each block of its shard
    /// that could be read there. The others stay refused. [`Refusal::Invalid`] if they do not fit `header`.
    pub async fn add_moved_remains(&mut self, blob: BlobId, header: ShardHeader, blocks: Vec<Option<Bytes>>) -> Result<(), Refusal> {
        let address = ShardAddress { at: self.claim.at, blob };
        let mut bytes = vec![0; record::shard_bytes(&header)];
        let mut block_checksums = Vec::new();
        for (target, index) in bytes.chunks_mut(SHARD_BLOCK_BYTES).zip(0_u32..) {
            block_checksums.push(match blocks.get(index as usize) {
                Some(Some(block)) if block.len() == target.len() => {
                    target.copy_from_slice(block);
                    record::block_checksum(&address, index, target)
                }
                // Zeros under a checksum that cannot match them.
                Some(None) => !record::block_checksum(&address, index, target),
                _ => return Err(Refusal::Invalid { detail: format!("block {index} of {blob:?} does not fit its header") }),
            });
        }
        self.run(move |file| {
            file.add_remains(Shard { address, epoch: file.fence_state().0, header, block_checksums }, bytes.into())?;
            file.note_beyond_repair(&BTreeSet::from([blob]))
        })
        .await
    }

    /// For a fill that has only copied the slot's present file, and cannot rebuild `lost`. True if a new file would gain nothing.
    /// The present one then needs no rebuild any more, and the filling is to be dropped: a sector that fails now may be readable later.
    pub async fn settle_for_former(&self, lost: &BTreeSet<BlobId>) -> Result<bool, Refusal> {
        let Some(former) = self.former().await? else { return Ok(false) };
        former.note_beyond_repair(lost.clone()).await?;
        let is_settled = !former.is_damaged().await && !former.space().needs_vacuum();
        if is_settled {
            self.claim.note_useful(0);
        }
        Ok(is_settled)
    }

    /// The slot's present file on this drive, if there is a usable one.
    async fn former(&self) -> Result<Option<Arc<Slot>>, Refusal> {
        match self.drive.recovered_slot(self.claim.at).await {
            Ok(slot) => Ok(Some(slot)),
            Err(Refusal::NotFound | Refusal::Corrupt { .. }) => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }

    /// Verify all shards from the drive, then install the file as the slot, durably. The new file must have every shard of the file that it
    /// replaces, except those in `given_up`. An unusable old file is set aside.
    ///
    /// `turn` paces the work. It is awaited before each step, and yields a guard that is held during the step, and about how many bytes
    /// the step may read.
    pub async fn finish<T, F>(mut self, given_up: BTreeSet<BlobId>, turn: impl Fn() -> F) -> Result<(), Refusal>
    where
        F: Future<Output = (T, usize)>,
    {
        while !self.earlier.is_empty() {
            let (_turn, unwanted) = (turn().await, self.earlier.take_some());
            self.run(move |file| file.void(&unwanted)).await?;
        }
        let (mut is_proven, mut sweep) = (false, Sweep::default());
        while !is_proven {
            let (_turn, bytes) = turn().await;
            (is_proven, sweep) = self.run(move |file| Ok((file.prove(&mut sweep, bytes)?, sweep))).await?;
        }
        self.run(SlotFile::settle).await?;
        runtime::probe::waypoint("drive-fill-verified").await;
        let former = self.former().await?;
        let file = self.file.take().expect("it is whole between two jobs");
        let (drive, claim) = (self.drive.clone(), self.claim.clone());
        // Either the temporary name goes now, or the file is refused.
        claim.note_useful(0);
        // Rename the file and update the map in one job, because the caller may be cancelled.
        disk::run(self.drive.disk(), move || drive.replace_slot(claim.at, file, &claim.suffix, former.as_deref(), &given_up)).await
    }

    /// Run a job on the file. If it is cancelled or times out, the filling is abandoned. If it fails, the file is not kept.
    async fn run<T: Send + 'static>(&mut self, job: impl FnOnce(&SlotFile) -> Result<T, Refusal> + Send + 'static) -> Result<T, Refusal> {
        let disk = self.drive.disk().clone();
        if let Some(reason) = disk.closed() {
            return Err(Refusal::Closed { detail: format!("{}: {reason}", disk.label()) });
        }
        let Some(file) = self.file.take() else { return Err(Refusal::Invalid { detail: "an earlier job was cut off".into() }) };
        let claim = self.claim.clone();
        let job = move || {
            let outcome = job(&file);
            claim.note_useful(if outcome.is_ok() { file.end() } else { 0 });
            (file, outcome)
        };
        let done = async {
            let _streaming = self.drive.admission.stream().await;
            disk::run(&disk, job).await
        };
        let Ok((file, outcome)) = timeout(JOB_WAIT, done).await else { return Err(Refusal::Busy) };
        self.file = Some(file);
        outcome
    }
}
