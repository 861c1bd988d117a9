//! Compares the slots of a volume, and removes stray slots. A drive may silently lose a shard or a slot file, or return as an old copy of
//! itself. No checksum shows that, but the other slots do. A slot that lacks shards is rebuilt like a damaged one.
//!
//! Always holds:
//!
//! - A blob counts as missing only if enough other slots have it, a record references it, and the slot still lacks it after the record was
//!   read.
//! - A stray slot is removed only if the volume is not at risk and all slots of the layout answer and are intact. They must all hold every
//!   referenced blob that any of them or the stray slot holds. Only a drain that meets [lost objects](super::remains) asks for less.
//!
//! Both rules also hold for open volumes, because a blob is referenced only after all slots have it.
//!
//! Deletions are deferred until a drive's first pass has ended. It may show that garbage is all that is left of some keys.

use super::SlotRepairer;
use super::holders::Holders;
use super::schedule::{ComparisonSchedule, DriveSchedule, POLL_INTERVAL, SlotFinding, why_kept};
use super::suspects::SuspectBlobs;
use control::root::volumes::FIRST;
use control::settings::LiveSettings;
use control::trust::Distrust;
use control::{DeletionDeferral, Error};
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::probe;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, Instant, now, poll_pause, since, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Digest, Drive, IDS_PAGE_MAX, Slot};

/// How often to check for new drives.
const DRIVES_LOOK: Duration = Duration::from_millis(500);
/// The pauses between turns. They begin anew whenever a pass begins or gets on.
const TURN_PAUSES: Backoff = Backoff::new(Duration::from_millis(20), POLL_INTERVAL);
/// How long one request to a metadata group or a slot may wait for its reply. A slot may have to be read first.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// While so many absent slots are undecided, no more are looked for.
const ABSENT_MAX: usize = 4096;
/// How long to remember that all slots of a volume are empty.
const NEVER_MADE: Duration = Duration::from_hours(1);
/// The longest look at one slot.
const LOOK_MAX: Duration = Duration::from_mins(10);

impl SlotRepairer {
    /// Compare the slots of this node's drives with the others of their volumes, each drive by itself, as long as it is polled.
    /// `at_start` is held until the drives that are open now have deferrals of their own.
    pub(crate) async fn compare_slots(self: Arc<SlotRepairer>, round: Duration, live: LiveSettings, at_start: DeletionDeferral) {
        let mut at_start = Some(at_start);
        let mut under_way: BTreeMap<DriveId, (Weak<Drive>, Task<()>)> = BTreeMap::new();
        loop {
            let open = self.server.open_drives();
            under_way.retain(|id, _| open.iter().any(|(open, _)| open == id));
            for (id, drive) in open {
                let is_known = under_way.get(&id).is_some_and(|(known, _)| known.ptr_eq(&Arc::downgrade(&drive)));
                if !is_known {
                    let here = SlotPlace { node: self.node, drive: id };
                    let (known, repairer) = (Arc::downgrade(&drive), self.clone());
                    let live = live.clone();
                    let start = move || repairer.clone().compare_drive(drive.clone(), here, round, live.clone());
                    under_way.insert(id, (known, spawn(self.control.job("compare-slots").keep(start))));
                }
            }
            poll_pause(DRIVES_LOOK).await;
            drop(at_start.take());
        }
    }

    /// Ends when the drive closes, to release all references to it.
    async fn compare_drive(self: Arc<SlotRepairer>, drive: Arc<Drive>, here: SlotPlace, round: Duration, live: LiveSettings) {
        let mut looked = DriveSchedule::default();
        let (mut absent, mut never_made) = (BTreeSet::new(), BTreeMap::new());
        let (mut walked, mut pass, mut pauses) = (None::<VolumeId>, None, TURN_PAUSES);
        let mut suspects = SuspectBlobs::default();
        let mut deferral = Some(self.control.defer_deletions());
        while drive.disk().closed().is_none() {
            let (number, is_pending) = self.passes.present(here.drive, &drive);
            if pass.replace(number) != Some(number) {
                walked = Some(VolumeId(0));
                looked.begin_pass();
            }
            let (mut got_on, mut obstacle) = (false, None);
            if let Some(after) = walked.filter(|_| absent.len() < ABSENT_MAX) {
                match self.note_absent_slots(&drive, here, after, &mut absent).await {
                    Ok(next) => (walked, got_on) = (next, true),
                    Err(error) => obstacle = Some(error.to_string()),
                }
            }
            let undecided = self.look_for_absent(&drive, here, &mut absent, &mut never_made, &mut looked).await;
            let is_shedding = self.followed().shedding.contains(&here.drive);
            let schedule = ComparisonSchedule { round, strays_stay: live.behaviour().rebuild_after };
            let schedule = if is_shedding { looked.hasten(schedule) } else { schedule };
            for (at, slot) in looked.due(&drive) {
                if drive.disk().closed().is_some() {
                    return;
                }
                let (begun, stays) = (now(), looked.stray_for(at) < schedule.strays_stay);
                let (was_passed, mut is_placed) = (looked.is_passed(at), true);
                let seen = match looked.is_to_be_compared(at) {
                    false if self.is_placed(at, here).await => Ok(SlotFinding::Placed),
                    // A drive may hang for ever.
                    _ => timeout(LOOK_MAX, self.look_at(&drive, here, at, slot, stays, &mut is_placed, &mut suspects))
                        .await
                        .unwrap_or_else(|_| Err("the check timed out".into())),
                };
                match &seen {
                    Err(error) if !stays && !looked.has_failed(at) => {
                        tracing::warn!(slot = %at, error, "a stray slot cannot be removed yet")
                    }
                    Err(error) => tracing::debug!(slot = %at, error, "a slot is compared another time"),
                    Ok(SlotFinding::Needed(epoch)) => self.note_needed(here.drive, at, Some(*epoch)),
                    Ok(SlotFinding::Stray) => {}
                    Ok(_) => self.note_needed(here.drive, at, None),
                }
                self.followed().kept.extend(why_kept(&seen).filter(|_| is_shedding).map(|why| (here.drive, (at, why.to_owned()))));
                if matches!(seen, Ok(SlotFinding::Damaged)) {
                    self.note_damaged(here.drive, &drive, at);
                }
                self.note_unknown(here.drive, at, &seen);
                looked.note(at, &seen, is_placed, schedule);
                got_on |= !was_passed && looked.is_passed(at);
                obstacle = obstacle.or(seen.err().filter(|_| !looked.is_passed(at)));
                self.rest(since(begun)).await;
            }
            // The pass lasts until the records have their rows, so that nothing relies on the drive meanwhile.
            let is_searching = self.check_suspects(&mut suspects).await;
            let undecided_search = u64::from(is_searching != Ok(false) || self.losses.is_taking_first_look());
            let obstacle = obstacle.or(is_searching.err());
            if is_pending {
                // In this order, a slot that opens meanwhile is counted.
                let unread = drive.usage().unread;
                let left = unread + undecided + looked.left(&drive) + u64::from(walked.is_some()) + undecided_search;
                if left == 0 {
                    drop(deferral.take());
                }
                let obstacle =
                    obstacle.or_else(|| (unread + undecided > 0).then(|| "some slots are not open, or are being moved".to_owned()));
                self.passes.note_turn(here.drive, number, left, got_on, obstacle);
                if got_on {
                    pauses.reset();
                }
            }
            self.passes.pause(here.drive, number, pauses.next_pause()).await;
        }
    }

    /// Makes sure that reports show the damage before a pass ends.
    fn note_damaged(&self, id: DriveId, drive: &Drive, at: SlotAddress) {
        self.server.full_scrubs().note_damaged(id, drive, &[at]);
    }

    /// A comparison has found that the slot lacks shards, or its file.
    fn note_lacking(&self, id: DriveId, drive: &Drive, at: SlotAddress) {
        self.note_damaged(id, drive, at);
        self.passes.note_lacking(id, at);
    }

    /// Note the slots that one page of volumes places on this drive, and that it has no file of. An old copy of a drive lacks all slots
    /// that were created since, and the other nodes would ask for them only in their next round. Returns where to go on, if anywhere.
    async fn note_absent_slots(
        &self,
        drive: &Arc<Drive>,
        here: SlotPlace,
        after: VolumeId,
        absent: &mut BTreeSet<SlotAddress>,
    ) -> Result<Option<VolumeId>, Error> {
        let page = self.control.volumes_covering(here.drive, after, now() + REPLY_TIMEOUT).await?;
        for volume in &page {
            let slots = indices(volume).map(|slot| SlotAddress { volume: volume.id, generation: volume.generation, slot });
            for at in slots.filter(|at| is_at(volume, *at, here)) {
                if !has_slot(drive, at) {
                    absent.insert(at);
                }
            }
        }
        Ok(page.last().map(|last| last.id))
    }

    /// Check the slots that were noted as absent. Those that should be here count as damaged. `never_made` remembers slots that
    /// were never created, because checking one makes the other nodes check theirs. Of a slot that is here, a read has missed a
    /// shard. Returns the number of slots that could not be checked.
    async fn look_for_absent(
        &self,
        drive: &Arc<Drive>,
        here: SlotPlace,
        absent: &mut BTreeSet<SlotAddress>,
        never_made: &mut BTreeMap<SlotAddress, Instant>,
        looked: &mut DriveSchedule,
    ) -> u64 {
        let mut undecided = 0;
        never_made.retain(|_, until| now() < *until);
        let asked = drive.take_absent().into_iter().take(ABSENT_MAX.saturating_sub(absent.len()));
        for at in std::mem::take(absent).into_iter().chain(asked).collect::<BTreeSet<_>>() {
            if has_slot(drive, at) {
                looked.note_missed(at);
                continue;
            }
            if never_made.contains_key(&at) {
                continue;
            }
            match self.control.volume_and_work(at.volume, now() + REPLY_TIMEOUT).await {
                Ok((volume, None)) if !is_in_first_build(&volume) && is_at(&volume, at, here) => {
                    // Where a volume was given up before it was built some of its slots were never made.
                    let others: Vec<SlotIndex> = indices(&volume).filter(|index| *index != at.slot).collect();
                    let digests = self.digests(&volume, &others).await;
                    if digests.iter().flatten().all(|digest| digest.shards == 0) {
                        match digests.iter().all(is_answer) {
                            true => _ = never_made.insert(at, now() + NEVER_MADE),
                            false => {
                                undecided += u64::from(!are_enough(&volume, at.slot, &digests));
                                absent.insert(at);
                            }
                        }
                        continue;
                    }
                    // The volume may have been built, and written to, while the layout and the digests were on their way.
                    if has_slot(drive, at) {
                        continue;
                    }
                    probe!("repair: the file of a slot was missed");
                    tracing::error!(drive = drive.disk().label(), slot = %at, "a slot file is missing: rebuilding it from the other slots");
                    drive.miss_slot(at);
                    self.note_lacking(here.drive, drive, at);
                }
                Ok((_, None)) | Err(Error::NoSuchVolume) => {}
                outcome => {
                    undecided += u64::from(!outcome.is_ok_and(|(volume, _)| !is_at(&volume, at, here)));
                    absent.insert(at);
                }
            }
        }
        undecided
    }

    /// Whether the cached layout has the slot here. Assumes so if the layout is unavailable.
    async fn is_placed(&self, at: SlotAddress, here: SlotPlace) -> bool {
        match self.control.volume(at.volume, now() + REPLY_TIMEOUT).await {
            Ok(volume) => is_at(&volume, at, here),
            Err(error) => error != Error::NoSuchVolume,
        }
    }

    /// Whether the root group says that the slot is no longer here. False if the root group does not answer.
    async fn has_moved(&self, at: SlotAddress, here: SlotPlace) -> bool {
        let layout = self.control.volume_and_work(at.volume, now() + REPLY_TIMEOUT).await;
        layout.is_ok_and(|(volume, _)| !is_at(&volume, at, here))
    }

    /// Clears `is_placed` if the layout does not have the slot here.
    async fn look_at(
        &self,
        drive: &Arc<Drive>,
        here: SlotPlace,
        at: SlotAddress,
        slot: Option<Arc<Slot>>,
        stays: bool,
        is_placed: &mut bool,
        suspects: &mut SuspectBlobs,
    ) -> Result<SlotFinding, String> {
        // A cached layout is enough for comparing, which asks the root group before it calls a slot damaged.
        let known = self.control.volume(at.volume, now() + REPLY_TIMEOUT).await.ok().filter(|volume| is_at(volume, at, here));
        let (volume, work) = match known {
            Some(volume) => ((*volume).clone(), None),
            None => match self.control.volume_and_work(at.volume, now() + REPLY_TIMEOUT).await {
                Err(Error::NoSuchVolume) => return self.look_at_unknown(drive, at, slot.as_deref()).await,
                known => known.map_err(|error| error.to_string())?,
            },
        };
        *is_placed = is_at(&volume, at, here);
        // A build that was given up stays so for long. Its slots can be compared all the same.
        if work.is_some() || (volume.state == VolumeState::Building && !*is_placed) || volume.generation != at.generation {
            return Err("its volume is being changed".to_owned());
        }
        slot.iter().for_each(|slot| slot.note_stray(!is_at(&volume, at, here)));
        match slot {
            Some(slot) if is_at(&volume, at, here) => self.compare(&volume, here.drive, drive, &slot, suspects).await,
            None if is_at(&volume, at, here) => Ok(SlotFinding::Damaged),
            slot => {
                let seen = match stays {
                    true => Ok(SlotFinding::Stray),
                    false => self.remove_stray(&volume, drive, here, at, slot.clone()).await,
                };
                let Some(slot) = slot.filter(|_| !matches!(seen, Ok(SlotFinding::Gone))) else { return seen };
                // If the check fails, the previous result stands.
                let needed = self.has_last_copies(&volume, &slot, seen.is_err()).await;
                if needed == Ok(false) {
                    self.note_needed(here.drive, at, None);
                }
                if needed == Ok(true) {
                    probe!("repair: objects cannot be read without a slot that came elsewhere");
                    let label = drive.disk().label();
                    tracing::warn!(drive = label, slot = %at, "objects cannot be read without this stray slot; do not wipe or remove its drive");
                    return Ok(SlotFinding::Needed(volume.epoch));
                }
                seen
            }
        }
    }

    /// Compare a slot with the others of its volume.
    async fn compare(
        &self,
        volume: &Volume,
        id: DriveId,
        drive: &Arc<Drive>,
        slot: &Slot,
        suspects: &mut SuspectBlobs,
    ) -> Result<SlotFinding, String> {
        let at = slot.address();
        let others: Vec<SlotIndex> = indices(volume).filter(|index| *index != at.slot).collect();
        // Before the others are asked: a new volume takes shards only once all its files exist.
        let had_shards = slot.digest().shards > 0;
        let digests = self.digests(volume, &others).await;
        let own = Digest::from(slot.digest());
        if own.intact && digests.iter().all(|digest| *digest == Ok(own)) {
            // The file that a rebuild set aside is no longer needed.
            drive.remove_set_aside(at).await.map_err(|error| error.to_string())?;
            return Ok(SlotFinding::Whole);
        }
        let missing_files = digests.iter().filter(|digest| digest.as_ref().is_err_and(storage::Error::is_missing_file)).count();
        if had_shards && missing_files > volume.scheme.parity() {
            // Drives without a file have nothing to compare, so they would never notice.
            suspects.add(self.named_now(slot.ids(None).await.map_err(|error| error.to_string())?).await?);
        }
        if digests.iter().flatten().all(|digest| *digest == own) {
            // Nothing would come of their lists.
            return partly_compared(volume, at.slot, &digests);
        }
        let sources: Vec<SlotIndex> = others.iter().zip(&digests).filter(|(_, digest)| digest.is_ok()).map(|(index, _)| *index).collect();
        let (mut after, mut is_in_doubt) = (None, false);
        let mut is_damaged = false;
        let silent = digests.iter().filter(|digest| !is_answer(digest)).count();
        loop {
            let (held, next) = self.held(volume, &sources, None, after).await?;
            // A blob on fewer than k slots cannot be rebuilt.
            let is_restorable = |blob: &BlobId, more: usize| held[blob].slots() + more >= volume.scheme.data();
            let restorable = held.keys().copied().filter(|blob| is_restorable(blob, silent)).collect();
            let lacking = slot.lacks(restorable).await.map_err(|error| error.to_string())?;
            let rest = held.keys().copied().filter(|blob| lacking.binary_search(blob).is_err()).collect();
            suspects.add(self.referenced_without_shard(slot, rest).await?);
            let named = self.named_now(lacking).await?;
            let mut lost = slot.lacks(named).await.map_err(|error| error.to_string())?;
            is_in_doubt |= lost.extract_if(.., |blob| !is_restorable(blob, 0)).count() > 0;
            if !lost.is_empty() {
                // `volume` may come from the cache. A slot that has moved away lacks every blob that was written since, and that is no damage.
                if !is_damaged && self.has_moved(at, place(volume, at.slot)).await {
                    return Err("its volume is being changed".to_owned());
                }
                probe!("repair: a shard was missed");
                let (label, blobs) = (drive.disk().label(), lost.len());
                tracing::error!(drive = label, slot = %at, blobs, "a slot lacks referenced blobs: rebuilding it from the other slots");
                slot.note_lacking(&lost);
                self.note_lacking(id, drive, at);
                is_damaged = true;
            }
            // Damage does not end the loop: the rebuild covers the other pages, but not their suspects.
            if next.is_none() {
                break;
            }
            after = next;
        }
        if is_damaged {
            return Ok(SlotFinding::Damaged);
        }
        if is_in_doubt {
            return Err(format!("a slot of volume {} lacks shards, and too few of their holders answer", volume.id));
        }
        if digests.iter().all(Result::is_ok) { Ok(SlotFinding::Whole) } else { partly_compared(volume, at.slot, &digests) }
    }

    /// Remove a stray slot, if nothing in it is needed.
    async fn remove_stray(
        &self,
        volume: &Volume,
        drive: &Arc<Drive>,
        here: SlotPlace,
        at: SlotAddress,
        slot: Option<Arc<Slot>>,
    ) -> Result<SlotFinding, String> {
        let has = |at| has_slot(drive, at);
        let horizon = self.control.built_up_to(here.drive, has, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        if horizon < at.volume {
            return Err(format!("volume {} is being built, and may still need a slot on this drive", horizon.0 + 1));
        }
        let purpose = self.check_needless(volume, here.drive, slot.as_deref()).await?;
        let trust = match crate::references::trust(&self.control, purpose, &self.partitions(), self.losses.held_orphans()).await {
            Err(Distrust::Deferred) => return Ok(SlotFinding::Stray),
            trust => trust.map_err(|why| why.to_string())?,
        };
        // Ask the root group last: work that began meanwhile may use this file as a source.
        let (then, work) = self.control.volume_and_work(volume.id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        if then.epoch != volume.epoch || work.is_some() {
            return Err("its volume is being changed".to_owned());
        }
        probe::tell("repair-removes-a-stray", &[at.volume.0, u64::from(at.slot.0), here.drive.0]);
        probe::waypoint("repair-before-removing-a-stray").await;
        drive.remove_slot(trust.token(), at, slot, horizon).await.map_err(|error| error.to_string())?;
        probe!("repair: a stray slot was removed");
        tracing::info!(drive = drive.disk().label(), slot = %at, "removed a stray slot");
        Ok(SlotFinding::Gone)
    }

    pub(crate) async fn digests(&self, volume: &Volume, slots: &[SlotIndex]) -> Vec<Result<Digest, storage::Error>> {
        join_all(slots.iter().map(|index| self.storage.digest(place(volume, *index), address(volume, *index), now() + REPLY_TIMEOUT))).await
    }

    /// The next page of blobs in `slots` or `stray`, each with its holders, and the cursor if there may be more.
    pub(crate) async fn held(
        &self,
        volume: &Volume,
        slots: &[SlotIndex],
        stray: Option<&Slot>,
        after: Option<BlobId>,
    ) -> Result<(BTreeMap<BlobId, Holders>, Option<BlobId>), String> {
        let pages =
            slots.iter().map(|index| self.storage.ids(place(volume, *index), address(volume, *index), after, now() + REPLY_TIMEOUT));
        let mut pages = join_all(pages).await.into_iter().collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
        if let Some(stray) = stray {
            pages.push(stray.ids(after).await.map_err(|error| error.to_string())?);
        }
        // Behind the end of a full page a slot may have more.
        let full = runtime::shrinkable("id-page", IDS_PAGE_MAX, 7);
        let through = pages.iter().filter(|page| page.len() == full).filter_map(|page| page.last()).min().copied();
        let mut held: BTreeMap<BlobId, Holders> = BTreeMap::new();
        for (page, holder) in pages.iter().zip(slots.iter().map(|slot| Holders::of(*slot)).chain([Holders::STRAY])) {
            for blob in page.iter().take_while(|blob| through.is_none_or(|through| **blob <= through)) {
                held.entry(*blob).or_default().0 |= holder.0;
            }
        }
        Ok((held, through))
    }

    /// Which of these blobs are referenced.
    pub(crate) async fn named_now(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, String> {
        let named = self.named(blobs.into_iter()).await.map_err(|trouble| format!("{trouble:?}"))?;
        Ok(named.into_iter().collect())
    }
}

/// Whether enough other slots have answered to show every blob that could be rebuilt. Those of the `own` slot's node do not
/// suffice while another node has one: they may be of the same old copy.
fn are_enough(volume: &Volume, own: SlotIndex, others: &[Result<Digest, storage::Error>]) -> bool {
    let asked = indices(volume).filter(|index| *index != own).zip(others);
    let elsewhere: Vec<_> = asked.filter(|(index, _)| place(volume, *index).node != place(volume, own).node).collect();
    let has_second_node = elsewhere.is_empty() || elsewhere.iter().any(|(_, digest)| is_answer(digest));
    has_second_node && others.iter().filter(|digest| is_answer(digest)).count() >= volume.scheme.data().min(others.len())
}

/// A missing file is an answer too.
fn is_answer(digest: &Result<Digest, storage::Error>) -> bool {
    matches!(digest, Ok(_) | Err(storage::Error::NotFound))
}

/// The finding for a slot that lacks nothing of what the `others` that answered have.
fn partly_compared(volume: &Volume, own: SlotIndex, others: &[Result<Digest, storage::Error>]) -> Result<SlotFinding, String> {
    match are_enough(volume, own, others) {
        true => Ok(SlotFinding::Sufficient),
        false => Err(format!("too few other slots of volume {} answer", volume.id)),
    }
}

/// Only such a volume may lack a slot's file. One that is being reopened is Building too, but it holds blobs.
fn is_in_first_build(volume: &Volume) -> bool {
    volume.state == VolumeState::Building && volume.epoch == FIRST
}

/// Whether the drive knows the slot, even as one that is damaged or not read yet.
fn has_slot(drive: &Drive, at: SlotAddress) -> bool {
    !matches!(drive.slot(at), Err(storage::Refusal::NotFound))
}

fn is_at(volume: &Volume, at: SlotAddress, here: SlotPlace) -> bool {
    volume.generation == at.generation && volume.slots.get(usize::from(at.slot.0)) == Some(&here)
}

pub(crate) fn indices(volume: &Volume) -> impl Iterator<Item = SlotIndex> + use<> {
    (0..u8::try_from(volume.slots.len()).expect("a volume has at most 32 slots")).map(SlotIndex)
}

fn place(volume: &Volume, slot: SlotIndex) -> SlotPlace {
    volume.slots[usize::from(slot.0)]
}

fn address(volume: &Volume, slot: SlotIndex) -> SlotAddress {
    SlotAddress { volume: volume.id, generation: volume.generation, slot }
}
