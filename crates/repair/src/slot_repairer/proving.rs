//! Walks from records to shards, to check that every stored object is readable. Comparing slots finds what some of them lack. A blob that
//! too few slots hold looks like an orphan, and only its record shows the loss.
//!
//! Always holds: an object counts as lost only if all of this is true:
//!
//! - All slots answered, except those on drives declared lost, and their shards do not suffice for a blob.
//! - The root leader answered that it knows of no stray slot that helps.
//! - The layout was the same before and after.
//! - The record, read after the slots answered, still references the blob.
//!
//! So a blob that is moving, just deleted, or on silent drives of its layout never counts as lost. One that only stray slots on missing
//! drives can complete does, because nothing knows of those slots. Telling a slot that it lacks a blob needs the same proof.

mod decoding;
mod failed_reads;
mod first_look;
pub(super) mod listing;
pub(super) mod long_check;
mod recording;
mod short;
mod vanished;

use super::SlotRepairer;
use crate::inventory::slots;
use crate::loss_survey::BucketNames;
use crate::losses::{Losses, LostObject};
use futures::StreamExt;
use futures::future::{join_all, join3};
use futures::stream::iter;
use metadata::losses::LossCommand;
use metadata::{Partitions, StoredEntry, StoredPosition, Walks};
use protocol::layout::SlotAddress;
use protocol::{BlobId, BlobRef, DriveId, GroupId, SlotPlace, Volume, VolumeId};
use runtime::jobs::Job;
use runtime::probe;
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::SOUGHT_MAX;

/// How long one request to a metadata group or a slot may wait for its reply. A slot may have to be read first.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// Approximate blobs per page, and volumes that are asked concurrently.
const BLOBS: u32 = 1000;
const VOLUMES_AT_ONCE: usize = 4;
/// After each page a walk rests so many times as long as it took.
const REST: u32 = 4;
/// The longest interval between the two checks that prove a loss, and between later checks of a lost object.
const APART_MAX: Duration = Duration::from_secs(180);
/// The same while a volume is beyond repair.
const APART_HURRIED: Duration = Duration::from_secs(10);
/// The longest delay before a partition's new leader walks over it. Leaders may change often.
const FIRST_MAX: Duration = Duration::from_mins(10);
/// A round divided by this is the pause before a first walk, between two checks, and before repeating an incomplete walk.
const SHARES: u32 = 8;

/// Walks over the partitions that this node leads.
#[derive(Clone)]
struct Prover {
    control: control::Client,
    storage: storage::Client,
    walks: Walks,
    /// All partitions of the cluster.
    all: Partitions,
    /// Each partition is walked over once in this time.
    round: Duration,
    losses: Arc<Losses>,
}

impl SlotRepairer {
    /// Walk over each partition that `led` says this node leads once in `round`, until the task is dropped.
    pub fn prove_records(&self, round: Duration, led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static) -> Task<()> {
        let SlotRepairer { control, storage, walks, losses, .. } = self;
        let (control, storage, walks) = (control.clone(), storage.clone(), walks.clone());
        let prover = Prover { control, storage, walks, all: self.partitions(), round, losses: losses.clone() };
        spawn(async move {
            let job = prover.control.job("check-records");
            let keeping = job.clone().keep(|| prover.keep_rows(&job, &led));
            join3(job.clone().keep(|| prover.walk_on(&job, &led)), job.clone().keep(|| prover.look_again()), keeping).await;
        })
    }
}

/// How closely slots are looked at.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CheckDepth {
    /// Use the cached layout.
    Quick,
    /// Use the root group's layout, which must not change meanwhile.
    Exact,
    /// Also read the shards of a blob that some slot lacks. A rebuild may have left it out for rot that a restart has since forgotten.
    ReadingIncomplete,
    /// Also read all shards.
    Reading,
}

/// What slots said of blobs.
#[derive(Default)]
struct BlobFindings {
    /// Unreadable blobs, each with the drives declared lost that may hold the missing shards.
    lost: BTreeMap<BlobId, BTreeSet<DriveId>>,
    /// Blobs that cannot be read now, each with the silent drives or those with stray slots that may complete it.
    away: BTreeMap<BlobId, BTreeSet<DriveId>>,
    /// Blobs that every slot holds, without known damage.
    whole: BTreeSet<BlobId>,
    /// Slots that lack readable blobs.
    lacking: BTreeMap<SlotAddress, (SlotPlace, Vec<BlobId>)>,
    /// Readable blobs that a damaged slot lacks. Its rebuild may or may not bring them back.
    unsettled: BTreeSet<BlobId>,
    /// Lost blobs that are absent from more slots than there is parity. True if that holds without the damaged slots.
    vanished: BTreeMap<BlobId, bool>,
    /// Slots did not answer, or layouts changed.
    is_partial: bool,
}

impl BlobFindings {
    fn take(&mut self, other: BlobFindings) {
        self.lost.extend(other.lost);
        self.away.extend(other.away);
        self.whole.extend(other.whole);
        self.lacking.extend(other.lacking);
        self.unsettled.extend(other.unsettled);
        self.vanished.extend(other.vanished);
        self.is_partial |= other.is_partial;
    }

    fn concerns(&self, stored: &StoredEntry) -> bool {
        let lacks = |blob: &BlobId| self.unsettled.contains(blob) || self.lacking.values().any(|(_, blobs)| blobs.contains(blob));
        stored.blobs.iter().any(|named| self.lost.contains_key(&named.blob) || lacks(&named.blob))
    }
}

impl Prover {
    fn share(&self) -> Duration {
        self.round / SHARES
    }

    /// Wait between two checks.
    async fn pause(&self) {
        let until = now() + self.share().min(APART_MAX);
        loop {
            runtime::time::sleep_until(until.min(now() + APART_HURRIED)).await;
            if now() >= until || self.losses.is_hurried() {
                return;
            }
        }
    }

    async fn walk_on(&self, job: &Job, led: &(dyn Fn() -> Vec<GroupId> + Sync)) {
        let mut due: BTreeMap<GroupId, Instant> = BTreeMap::new();
        loop {
            let leads = led();
            due.retain(|partition, _| leads.contains(partition));
            if leads.is_empty() {
                job.note_success();
            }
            for partition in leads {
                let first = now() + self.share().min(FIRST_MAX);
                if now() < *due.entry(partition).or_insert(first) {
                    continue;
                }
                let walked = self.walk(partition, || led().contains(&partition)).await;
                job.note(walked.as_ref().map(drop).map_err(|error| format!("partition {partition}: {error}")));
                let pause = match walked {
                    Ok(true) => self.round,
                    Ok(false) => self.share(),
                    Err(_) => self.share().min(FIRST_MAX),
                };
                due.insert(partition, now() + pause);
            }
            sleep(self.share().min(Duration::from_secs(10))).await;
        }
    }

    /// Walk over a partition while `goes_on` holds. True if everything could be checked.
    async fn walk(&self, partition: GroupId, goes_on: impl Fn() -> bool) -> Result<bool, String> {
        let (mut at, mut is_whole) = (StoredPosition::default(), true);
        self.losses.begin_walk(partition);
        while goes_on() {
            let begun = now();
            let blobs_max = runtime::shrinkable("record-page", BLOBS, 16);
            let page = self.walks.stored(partition, at, blobs_max, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
            let seen = self.look(&page.entries, CheckDepth::Quick).await?;
            sleep(since(begun) * REST).await;
            is_whole &= !seen.is_partial;
            let suspects: Vec<StoredEntry> = page.entries.into_iter().filter(|stored| seen.concerns(stored)).collect();
            if !suspects.is_empty() {
                if !self.losses.is_hurried() {
                    self.pause().await;
                    if self.losses.is_resuming() {
                        // The nodes that started with this one have had time to report their stray slots.
                        self.losses.hurry();
                    }
                }
                is_whole &= self.judge(&self.walks, partition, suspects, CheckDepth::Exact).await?;
            }
            let Some(next) = page.next else {
                self.losses.end_walk(partition);
                return Ok(is_whole);
            };
            at = next;
        }
        Err("it has another leader".to_owned())
    }

    /// Check the suspects again, and report confirmed losses. True if all could be checked.
    async fn judge(&self, walks: &Walks, partition: GroupId, suspects: Vec<StoredEntry>, care: CheckDepth) -> Result<bool, String> {
        let seen = self.look(&suspects, care).await?;
        let mut living = Vec::new();
        let mut buckets = BucketNames::default();
        let mut has_raised_doubt = false;
        for stored in suspects {
            // What was deleted before the slots answered is not missed.
            if !seen.concerns(&stored) {
                continue;
            }
            let stored = Self::still_referenced(walks, partition, stored).await?;
            // Before the loss is recorded: an operator who sees it may count on the former contents.
            has_raised_doubt = has_raised_doubt || self.raise_doubt(partition, &stored, &seen).await.map_err(|error| error.to_string())?;
            if let Some(first) = stored.blobs.iter().find(|named| seen.lost.contains_key(&named.blob)) {
                let drives = stored.blobs.iter().filter_map(|named| seen.lost.get(&named.blob)).flatten().copied().collect();
                probe::tell("repair-tells-a-loss", &[first.blob.writer.0, first.blob.counter]);
                let bucket = buckets.fetch(&self.control, stored.bucket, now() + REPLY_TIMEOUT).await;
                self.tell(partition, &stored.at, *first, LostObject { bucket, key: stored.key.clone(), drives }).await?;
            }
            living.push(stored);
        }
        if has_raised_doubt {
            // Otherwise the same losses would raise the doubt again after its confirmation.
            let explain = LossCommand::Explain { requests_search: false };
            self.walks.change_losses(partition, explain, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        }
        Ok(self.settle_lacking(partition, &living, &seen).await? && !seen.is_partial)
    }

    /// Fails if the partition does not record the loss. This node then remembers it.
    async fn tell(&self, partition: GroupId, at: &StoredPosition, blob: BlobRef, object: LostObject) -> Result<(), String> {
        let LostObject { bucket, key, drives } = object.clone();
        let record = LossCommand::Record { at: at.clone(), blob, drives };
        let recorded = self.walks.change_losses(partition, record, now() + REPLY_TIMEOUT).await;
        let is_news = if let Ok(is_news) = recorded {
            self.losses.forget(partition, at);
            is_news
        } else {
            self.losses.enter(partition, at.clone(), object)
        };
        if is_news {
            probe!("repair: an object is lost");
            tracing::error!(bucket, key, %partition, first = ?blob, "an object cannot be read: too few of its shards are on the drives in use; do not wipe any offline drive");
        }
        recorded.map(drop).map_err(|error| format!("a lost object could not be recorded: {error}"))
    }

    /// Look again and again at the losses that only this node knows of, and record them.
    async fn look_again(&self) {
        loop {
            self.pause().await;
            for (partition, at) in self.losses.kept() {
                let begun = now();
                match self.is_lost(partition, &at).await {
                    Ok(true) => {}
                    Ok(false) => self.losses.forget(partition, &at),
                    Err(error) => tracing::debug!(%partition, error, "whether an object is still lost is not known"),
                }
                sleep(since(begun) * REST).await;
            }
        }
    }

    async fn is_lost(&self, partition: GroupId, at: &StoredPosition) -> Result<bool, String> {
        let Some(stored) = Self::still(&self.walks, partition, at).await? else {
            if self.has_moved(partition, at).await? {
                self.losses.seek();
            }
            return Ok(false);
        };
        let is_lost = self.is_unreadable(&stored).await?;
        if is_lost {
            self.judge(&self.walks, partition, vec![stored], CheckDepth::Reading).await?;
        }
        Ok(is_lost)
    }

    /// A node forgets known rot when it restarts, so this reads the shards before it calls an object readable again.
    async fn is_unreadable(&self, stored: &StoredEntry) -> Result<bool, String> {
        for care in [CheckDepth::Exact, CheckDepth::Reading] {
            let seen = self.look(std::slice::from_ref(stored), care).await?;
            if !seen.lost.is_empty() {
                return Ok(true);
            }
            if seen.is_partial {
                return Err("some slots do not answer".to_owned());
            }
        }
        Ok(false)
    }

    /// Whether a split has given the row at `at` to another partition.
    async fn has_moved(&self, partition: GroupId, at: &StoredPosition) -> Result<bool, String> {
        let state = self.walks.narrowed_state(partition, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        let position = metadata::keys::bucket_in(&at.row).zip(metadata::keys::split(&at.row));
        Ok(state.zip(position).is_some_and(|(state, (bucket, (key, _)))| !state.ownership.range.contains(bucket, &key)))
    }

    /// The entry at this position now. In a visit, `walks` must be the visit's: a split may have moved the entry to a child.
    async fn still(walks: &Walks, partition: GroupId, at: &StoredPosition) -> Result<Option<StoredEntry>, String> {
        let page = walks.stored(partition, at.clone(), 1, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        Ok(page.entries.into_iter().next().filter(|stored| stored.at == *at))
    }

    /// `stored` without the blobs that its row has given up since. A Rebind replaces some, and leaves the unreadable ones.
    async fn still_referenced(walks: &Walks, partition: GroupId, mut stored: StoredEntry) -> Result<StoredEntry, String> {
        let present = walks.stored_now(partition, stored.at.clone(), now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        let Some(present) = present else { return Ok(StoredEntry { blobs: Vec::new(), ..stored }) };
        stored.at = present.at;
        stored.blobs.retain(|blob| present.blobs.contains(blob));
        Ok(stored)
    }

    /// Ask the slots of all volumes concerned.
    async fn look(&self, stored: &[StoredEntry], care: CheckDepth) -> Result<BlobFindings, String> {
        let mut volumes: BTreeMap<VolumeId, Vec<BlobRef>> = BTreeMap::new();
        for named in stored.iter().flat_map(|stored| &stored.blobs) {
            volumes.entry(named.volume).or_default().push(*named);
        }
        let mut all = BlobFindings::default();
        if volumes.is_empty() {
            return Ok(all);
        }
        let gone = self.control.lost_drives(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        let looks = iter(volumes).map(async |(id, blobs)| (id, self.look_at(id, &blobs, &gone, care).await));
        let seen: Vec<_> = looks.buffer_unordered(VOLUMES_AT_ONCE).collect().await;
        for (volume, seen) in seen {
            all.take(seen.unwrap_or_else(|error| {
                tracing::debug!(%volume, error, "whether all blobs of a volume can be read is not known");
                BlobFindings { is_partial: true, ..BlobFindings::default() }
            }));
        }
        Ok(all)
    }

    async fn look_at(&self, id: VolumeId, blobs: &[BlobRef], gone: &[DriveId], care: CheckDepth) -> Result<BlobFindings, String> {
        if self.was_removed(id).await {
            return Ok(BlobFindings { lost: blobs.iter().map(|named| (named.blob, BTreeSet::new())).collect(), ..BlobFindings::default() });
        }
        let volume = match care {
            CheckDepth::Quick => (*self.control.volume(id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?).clone(),
            CheckDepth::Exact | CheckDepth::ReadingIncomplete | CheckDepth::Reading => self.at_rest(id).await?,
        };
        let mut seen = BlobFindings::default();
        for blobs in blobs.chunks(runtime::shrinkable("lookup-batch", SOUGHT_MAX, 5)) {
            self.ask(&volume, blobs, gone, care, &mut seen).await?;
        }
        if care != CheckDepth::Quick && self.at_rest(id).await?.epoch != volume.epoch {
            return Err("its layout has changed".to_owned());
        }
        Ok(seen)
    }

    /// Ask all slots of a volume for these blobs.
    async fn ask(
        &self,
        volume: &Volume,
        blobs: &[BlobRef],
        gone: &[DriveId],
        care: CheckDepth,
        seen: &mut BlobFindings,
    ) -> Result<(), String> {
        let asked: Vec<BlobId> = blobs.iter().map(|named| named.blob).collect();
        let slots: Vec<(SlotAddress, SlotPlace)> = slots(volume).collect();
        let answers =
            join_all(slots.iter().map(|(at, place)| self.storage.held(*place, *at, asked.clone(), false, now() + REPLY_TIMEOUT))).await;
        let (mut silent, mut away, mut answered) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        let missing_files = answers.iter().filter(|answer| answer.as_ref().is_err_and(storage::Error::is_missing_file)).count();
        for ((at, place), answer) in slots.into_iter().zip(answers) {
            match answer {
                Ok(held) => answered.push((at, place, held.intact, held.absent.into_iter().collect::<BTreeSet<BlobId>>())),
                // Its file is gone, or cannot be read any more.
                Err(storage::Error::NotFound | storage::Error::Corrupt { .. }) => {}
                Err(_) if gone.contains(&place.drive) => _ = away.insert(place.drive),
                Err(_) => _ = silent.insert(place.drive),
            }
        }
        for named in blobs {
            let has = |slot: &&(_, _, _, BTreeSet<BlobId>)| !slot.3.contains(&named.blob);
            let holders: Vec<(SlotAddress, SlotPlace)> = answered.iter().filter(has).map(|(at, place, ..)| (*at, *place)).collect();
            let mut sound = answered.iter().filter(has).filter(|(_, _, intact, _)| *intact && care != CheckDepth::Reading).count();
            let needed = volume.scheme.data();
            let is_doubted = care == CheckDepth::ReadingIncomplete && holders.len() < answered.len() && sound >= needed;
            if is_doubted && !self.can_be_read(volume, named, &holders).await? {
                sound = 0;
            }
            seen.whole.extend((sound == volume.slots.len()).then_some(named.blob));
            let without: Vec<_> = answered.iter().filter(|slot| !has(slot)).collect();
            if sound >= needed || (silent.is_empty() && holders.len() >= needed && self.can_be_read(volume, named, &holders).await?) {
                for (at, place, intact, _) in without {
                    if *intact {
                        seen.lacking.entry(*at).or_insert((*place, Vec::new())).1.push(named.blob);
                    } else {
                        seen.unsettled.insert(named.blob);
                    }
                }
            } else if !silent.is_empty() {
                if care != CheckDepth::Reading || !self.can_be_read(volume, named, &holders).await? {
                    seen.away.insert(named.blob, silent.clone());
                    seen.is_partial = true;
                }
            } else {
                // Stray slots may hold it, and will then move back.
                match self.control.last_copies(volume.id, now() + REPLY_TIMEOUT).await {
                    Ok(copies) if copies.is_empty() => {
                        seen.lost.insert(named.blob, away.clone());
                        if missing_files + without.len() > volume.scheme.parity() {
                            let intact = without.iter().filter(|(_, _, intact, _)| *intact).count();
                            seen.vanished.insert(named.blob, missing_files + intact > volume.scheme.parity());
                        }
                    }
                    Ok(copies) => {
                        seen.away.insert(named.blob, copies.iter().map(|(_, place)| place.drive).collect());
                        seen.is_partial = true;
                    }
                    Err(error) => return Err(error.to_string()),
                }
            }
        }
        Ok(())
    }

    /// Whether the volume is gone for good: it was removed, or a confirmed recovery of the root group has found no file of it. Only a
    /// partition that has lost commands still references such a volume.
    async fn was_removed(&self, id: VolumeId) -> bool {
        if !self.is_unknown(id).await {
            return false;
        }
        let of_root = self.walks.recoveries(&[]);
        // A confirmation adopts volumes first, so the volume is looked up again behind it.
        self.control.removed_volumes(now() + REPLY_TIMEOUT).await.is_ok_and(|removed| removed.contains(id))
            || (!of_root.is_empty()
                && self.control.are_confirmed(of_root, now() + REPLY_TIMEOUT).await == Ok(true)
                && self.is_unknown(id).await)
    }

    async fn is_unknown(&self, id: VolumeId) -> bool {
        self.control.volume(id, now() + REPLY_TIMEOUT).await == Err(control::Error::NoSuchVolume)
    }

    /// The volume, if there is no work on it.
    async fn at_rest(&self, id: VolumeId) -> Result<Volume, String> {
        match self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await {
            Ok((volume, None)) => Ok(volume),
            Ok((_, Some(_))) => Err("its layout changes".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}
