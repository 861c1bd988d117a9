//! Fills one slot of a sealed volume on a target drive, from the other slots.
//!
//! Always holds (I7): a rebuilt shard is written only if it matches its writer's checksum. The slot counts only after all of it was read
//! back. It holds every referenced blob, with two exceptions (see `check_gaps`): the sources are lost for good, or they have too few
//! shards while stray slots hold last copies. A rebuild in place keeps what its file had of such a blob, and a move
//! [takes that along](super::remains). Garbage that
//! the layout has deleted [does not return](super::left_behind).

use super::SlotRepairer;
use super::fill_error::{FillError, refused, stuck};
use super::left_behind::Urgency;
use super::pipeline::{MissingBlobs, Pipeline, next_chunk};
use super::shard::shard_bytes;
use crate::loss_survey::request_searches;
use crate::sources::{ListedBlob, Sources};
use control::{FillFailure, Plan, Work};
use metadata::losses::LossCommand;
use protocol::layout::SlotAddress;
use protocol::{BlobId, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::time::{now, sleep};
use std::collections::BTreeSet;
use std::time::Duration;
use storage::Filling;

/// The longest wait for the root group or a partition.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Blobs per query for references.
const NAMED_AT_ONCE: usize = 10_000;
/// Blobs that are unreadable for the moment are retried at the end: the most blobs, the tries, and the pause between tries.
const LATER_MAX: usize = 10_000;
const LATER_TRIES: usize = 5;
const LATER_PAUSE: Duration = Duration::from_secs(3);

impl SlotRepairer {
    /// Fill the slot of `work` on its new drive. When this returns it is whole and durable there, and no reader knows of it yet.
    pub(crate) async fn fill(&self, work: &Work) -> Result<(), FillError> {
        let Plan::Move { slot, to, .. } = work.plan;
        let _writing = self.loads.add(vec![to.drive]);
        let volume = self.control.refresh_volume(work.volume, now() + ANSWER_WAIT).await.map_err(stuck)?;
        if volume.state != VolumeState::Sealed || volume.epoch != work.epoch {
            return Err(FillError::Over);
        }
        let copies = self.control.last_copies(work.volume, now() + ANSWER_WAIT).await.map_err(stuck)?;
        // This holds for any slot of the volume, not only for those with last copies.
        let saves = !copies.is_empty();
        let mut sources =
            Sources::open_to_fill(self.storage.clone(), &volume, slot, copies.into_iter().chain([(slot, to)]).collect()).await;
        let (answered, needed, seen) = (sources.answered(), volume.scheme.data(), sources.epoch_seen());
        let is_written_off = answered < needed && self.control.is_written_off(&volume, now() + ANSWER_WAIT).await;
        if (answered < needed && !is_written_off) || seen > volume.epoch {
            let why = format!("{answered} slots answer, {needed} are needed: {}", sources.failures());
            return Err(FillError::Stuck(FillFailure { why, target: false, seen }));
        }
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot };
        let mut filling = self.begin_file(&volume, at, to, &sources).await?;
        let reading = sources.prefer_idle(&self.loads, slot, needed);
        sources.expect_reuse(filling.written_bytes());
        runtime::probe::waypoint("repair-filling-begun").await;
        let (mut missing, mut later) = (MissingBlobs::default(), Vec::new());
        let mut left_behind: Vec<ListedBlob> = Vec::new();
        let mut pipeline = Pipeline::new(self, &volume, slot, to.drive);
        loop {
            let chunk = next_chunk(&mut sources, &volume).await;
            if chunk.is_empty() {
                break;
            }
            if sources.answered() < needed.min(answered) {
                // The rest would be gaps. The next attempt continues in this file.
                return Err(stuck(format!("too few slots still answer: {}", sources.failures())));
            }
            // A blob that only stray slots list may have been deleted while their drives were away.
            let (alone, chunk): (Vec<ListedBlob>, Vec<ListedBlob>) =
                chunk.into_iter().partition(|found| found.holders.iter().all(|holder| holder.is_former));
            left_behind.extend(alone);
            later.extend(pipeline.push(chunk, &mut filling, &mut missing).await?);
            if later.len() > runtime::shrinkable("later-blobs", LATER_MAX, 80) {
                return Err(stuck(format!("{} blobs of it cannot be read now", later.len())));
            }
        }
        drop(reading);
        pipeline.flush(&mut filling).await?;
        let urgency = match sources.are_complete() {
            true if !saves && sources.has_whole_list(slot) => Urgency::Move,
            true => Urgency::Rebuild,
            false => Urgency::Rescue,
        };
        let kept = self.still_needed(volume.id, left_behind.iter().map(|found| found.blob).collect(), urgency).await?;
        let (living, dead): (Vec<ListedBlob>, Vec<ListedBlob>) = left_behind.into_iter().partition(|found| kept.contains(&found.blob));
        missing.dead.extend(dead.into_iter().map(|found| found.blob));
        later.extend(pipeline.write_all(living, &mut filling, &mut missing).await?);
        let may_lack = saves && self.are_gone(&volume, slot, to, &sources, &missing).await?;
        let lacks_lists = !sources.are_complete() && !may_lack && !is_written_off;
        // A file that was never made has answered, but has no list either. So a volume with enough answers may be written off too.
        if lacks_lists && !self.control.is_written_off(&volume, now() + ANSWER_WAIT).await {
            self.check_lists(&volume, slot, to, &sources).await?;
        }
        for _ in 0..LATER_TRIES {
            if later.is_empty() {
                break;
            }
            runtime::probe!("repair: blobs were read again later");
            sleep(LATER_PAUSE).await;
            later = pipeline.write_all(later, &mut filling, &mut missing).await?;
        }
        if !later.is_empty() {
            return Err(stuck(format!("{} blobs of it cannot be read now", later.len())));
        }
        let is_in_place = volume.slots[usize::from(slot.0)].drive == to.drive;
        let mut unlisted = BTreeSet::new();
        if is_in_place && !sources.has_whole_list(slot) {
            unlisted = filling.unlisted().await.map_err(refused)?;
            missing.gaps.extend(unlisted.difference(&missing.dead));
        }
        // A move for last copies must also gain something, which `may_lack` covers.
        let loses_nothing = is_in_place || (!saves && !missing.is_gap_listed && sources.has_whole_list(slot));
        let is_away = sources.silent_drives().contains(&volume.slots[usize::from(slot.0)].drive);
        let takes_remains = !loses_nothing && !saves && !is_away;
        let left_out = self.check_gaps(&volume, slot, &missing.gaps, &sources, may_lack, loses_nothing || takes_remains).await?;
        if takes_remains {
            self.move_remains(&volume, at, to, &left_out, &mut filling).await?;
        }
        if is_in_place && !left_out.is_empty() {
            // The loss is made known first: afterwards the slot asks for no rebuild that would do so.
            self.request_search(!unlisted.is_empty() || self.has_lost_records(to, at)).await?;
        }
        let is_improved = missing.has_mended || saves;
        if is_in_place && !left_out.is_empty() && !self.leave_lost(&mut filling, to, at, &left_out, is_improved).await? {
            return Ok(());
        }
        let awaited = if may_lack { left_out.clone() } else { BTreeSet::new() };
        // An old file on the target may have such a blob, and only have failed to read it. Then that file must not be replaced.
        let given_up = missing.gaps.union(&missing.dead).filter(|blob| !awaited.contains(blob)).copied().collect();
        filling.finish(given_up, || self.server.fill_turn(to.drive)).await.map_err(refused)?;
        let is_poorer = !awaited.is_empty() || !sources.are_complete();
        if is_poorer && !self.are_gone(&volume, slot, to, &sources, &missing).await? {
            // The switch would drop a returned drive that has the missing blobs. The file here stays a stray slot.
            return Err(stuck("a drive is back that has what this slot lacks"));
        }
        if lacks_lists || !(is_in_place || left_out.is_empty()) { self.request_search(lacks_lists || !loses_nothing).await } else { Ok(()) }
    }

    /// Leave the blobs that a rebuild in place cannot mend as they are. False if the slot's current file stays, because it is no worse.
    async fn leave_lost(
        &self,
        filling: &mut Filling,
        to: SlotPlace,
        at: SlotAddress,
        lost: &BTreeSet<BlobId>,
        is_improved: bool,
    ) -> Result<bool, FillError> {
        // The damage is made known first, because afterwards the slot asks for no rebuild.
        for (id, drive) in self.server.open_drives() {
            if id == to.drive && drive.slot(at).is_ok_and(|slot| !slot.digest().intact) {
                self.server.full_scrubs().note_damaged(id, &drive, &[at]);
            }
        }
        if !is_improved && filling.settle_for_former(lost).await.map_err(refused)? {
            return Ok(false);
        }
        filling.keep_remains(lost, || self.server.fill_turn(to.drive)).await.map(|()| true).map_err(refused)
    }

    /// Begin or resume the slot's new file. The target must keep room for clients, unless it replaces the slot's drive.
    async fn begin_file(&self, volume: &Volume, at: SlotAddress, to: SlotPlace, sources: &Sources) -> Result<Filling, FillError> {
        let new_drives = self.control.new_drives(now() + ANSWER_WAIT).await.map_err(stuck)?;
        let from = volume.slots[usize::from(at.slot.0)].drive;
        let filling = self.server.resume_filling(to.drive, at, volume.epoch, volume.scheme).await.map_err(refused)?;
        if control::NewDrive::successor(&new_drives, from) == Some(to) {
            return Ok(filling.inherited());
        }
        let bytes = sources.slot_bytes(|header| shard_bytes(volume, header)).await;
        let filling = filling.expecting(bytes).await.map_err(refused)?;
        if !filling.is_in_place() {
            runtime::probe::tell("repair-fills-a-drive", &[to.drive.0]);
        }
        Ok(filling)
    }

    /// Decide whether the slot may do with lists that can lack blobs. It may if no better list can come: its drive and all silent ones were
    /// declared lost. Waiting would leave the listed blobs without redundancy for good. Only the records show what else there was.
    async fn check_lists(&self, volume: &Volume, slot: SlotIndex, to: SlotPlace, sources: &Sources) -> Result<(), FillError> {
        let (drive, lost) = (volume.slots[usize::from(slot.0)].drive, self.control.lost_drives(now() + ANSWER_WAIT).await.map_err(stuck)?);
        if drive == to.drive || !lost.contains(&drive) || !sources.all_answered_but(slot, &lost) {
            return Err(stuck(format!("too few slots gave a complete list of their blobs: {}", sources.failures())));
        }
        runtime::probe!("repair: a slot was rebuilt from incomplete lists");
        Ok(())
    }

    /// Whether damage has taken records from this node's file of the slot. A file that is merely old or missing has lost none.
    fn has_lost_records(&self, here: SlotPlace, at: SlotAddress) -> bool {
        self.server.open_drives().into_iter().filter(|(id, _)| *id == here.drive).any(|(_, drive)| match drive.slot(at) {
            Ok(slot) => slot.damage().count > 0,
            Err(refusal) => !storage::Error::from(refusal).is_missing_file(),
        })
    }

    /// The search for lost objects is durably owed before the slot counts.
    ///
    /// `is_explained`: rot or a failed drive took the shards. The new slot is intact without them, so it would pass for an old snapshot.
    async fn request_search(&self, is_explained: bool) -> Result<(), FillError> {
        let command = if is_explained { LossCommand::Explain { requests_search: true } } else { LossCommand::RequestSearch };
        request_searches(&self.partitions(), command, &mut BTreeSet::new(), now() + ANSWER_WAIT).await.map_err(stuck)
    }

    /// Decide whether the slot may lack the `gaps`: blobs with too few shards to rebuild.
    ///
    /// Broken and hedged writes leave unreferenced gaps in every volume; those are ignored. A referenced gap waits for silent slots. It is
    /// lost only if none is left to wait for, and the switch from the slot's current file `loses_nothing` or its drive was declared lost.
    ///
    /// A slot that leaves a silent drive does not wait for queued garbage. The collector may have deleted some of its shards, and may be
    /// unable to go on before this rebuild has ended. The former drive keeps its shard for as long as the entry is queued.
    ///
    /// With `may_lack` stray slots hold last copies, and the slot goes without the gaps. Any shards of them stay on the former drive,
    /// which reports them when it is there. Returns the referenced gaps.
    async fn check_gaps(
        &self,
        volume: &Volume,
        slot: SlotIndex,
        gaps: &BTreeSet<BlobId>,
        sources: &Sources,
        may_lack: bool,
        loses_nothing: bool,
    ) -> Result<BTreeSet<BlobId>, FillError> {
        let drive = volume.slots[usize::from(slot.0)].drive;
        let is_away = sources.silent_drives().contains(&drive);
        let mut named = self.named(gaps.iter().copied()).await?;
        if !named.is_empty() && is_away && !loses_nothing && !may_lack {
            let garbage = self.certain_garbage(volume.id).await;
            if !named.is_disjoint(&garbage) {
                runtime::probe::tell("repair-leaves-garbage-out", &[volume.id.0, u64::from(volume.generation.0), u64::from(slot.0)]);
            }
            named.retain(|blob| !garbage.contains(blob));
        }
        if named.is_empty() {
            return Ok(named);
        }
        if may_lack {
            runtime::probe!("repair: a slot came back without all that its volume had");
            report_gaps(volume.id, &named, "until the offline drives are back");
            return Ok(named);
        }
        let lost = self.control.lost_drives(now() + ANSWER_WAIT).await.map_err(stuck)?;
        if !sources.all_answered_but(slot, &lost) || (loses_nothing && is_away) {
            return Err(stuck(format!("{} blobs of it can be read from too few slots now: {}", named.len(), sources.failures())));
        }
        if !loses_nothing && !lost.contains(&drive) {
            let why = match is_away {
                true => format!("elsewhere, and may be whole on the drive that is away: bring drive {drive} back, or declare it lost"),
                false => format!("in too many slots to leave drive {drive}: see `keepstone lost-objects list`"),
            };
            return Err(stuck(format!("{} blobs of it are damaged {why}", named.len())));
        }
        runtime::probe!("repair: a rebuilt slot lacks what is lost");
        report_gaps(volume.id, &named, "because too few of their shards are left");
        Ok(named)
    }

    /// Whether the root leader counts as gone all drives that the move waits for: the silent ones, and the slot's current drive. That one
    /// may stay if the move only adds shards to the slot. Waiting for a healthy drive to go would block such a move for good.
    async fn are_gone(
        &self,
        volume: &Volume,
        slot: SlotIndex,
        to: SlotPlace,
        sources: &Sources,
        missing: &MissingBlobs,
    ) -> Result<bool, FillError> {
        let drive = volume.slots[usize::from(slot.0)].drive;
        if drive == to.drive {
            return Ok(false);
        }
        let is_awaited = missing.is_gap_listed || !missing.has_gained;
        for drive in sources.silent_drives().into_iter().chain(is_awaited.then_some(drive)) {
            if self.control.left_on(drive, now() + ANSWER_WAIT).await.map_err(stuck)?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Which of these blobs are referenced, or are garbage that is still queued. Such garbage stays while a drive of its volume is away.
    pub(crate) async fn named(&self, blobs: impl Iterator<Item = BlobId>) -> Result<BTreeSet<BlobId>, FillError> {
        let (all, mut named) = (blobs.collect::<Vec<_>>(), BTreeSet::new());
        if all.is_empty() {
            return Ok(named);
        }
        self.check_partitions().await.map_err(stuck)?;
        for asked in all.chunks(runtime::shrinkable("gap-batch", NAMED_AT_ONCE, 2)) {
            named.extend(self.partitions().references(asked, ANSWER_WAIT).await.map_err(stuck)?);
        }
        Ok(named)
    }
}

/// Log the gaps that partitions name. They may be half-collected garbage, or belong to foreign rows whose owner has deleted them. So only
/// the search for lost objects, which the fill requests, reports a loss.
fn report_gaps(volume: VolumeId, named: &BTreeSet<BlobId>, reason: &str) {
    let blobs = named.len();
    let first = named.first();
    tracing::warn!(%volume, blobs, ?first, "some blobs cannot be rebuilt {reason}; `keepstone lost-objects list` shows whether objects need them");
}
