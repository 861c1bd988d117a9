//! Cases of comparing a slot of the layout with the others. It counts as damaged exactly if it lacks what it must have.

use super::bench::{Bench, EPOCH, HOME, NEVER, NODE, READING_MS, SPARE, place, secs};
use super::script::Call;
use crate::{Verdict, demand, done, same};
use control::root::volumes::FIRST;
use control::{DriveRoom, RoomySlot};
use protocol::VolumeState;
use protocol::layout::ShardAddress;
use repair::ComparisonProgress;
use runtime::disk::{self, Open};
use runtime::time::{now, sleep};

/// In seconds: a round, and the pause between two looks at the layout.
const ROUND: u64 = 20;
const STAY: u64 = 4;
/// The node looks, lists its damage and reports it every 2 s each.
const REPORTED: u64 = 8;

impl Bench {
    async fn stays_sound(&self, seconds: u64) -> Verdict {
        let is_sound = |bench: &Bench| bench.state().report.as_ref().is_none_or(|report| report.damaged.is_empty());
        self.throughout(seconds, "no damage is reported", is_sound).await?;
        self.has_reported()
    }

    async fn is_reported(&self, seconds: u64) -> Verdict {
        let expected = [(HOME, self.volume, self.slot)];
        let is_reported =
            |bench: &Bench| bench.state().report.as_ref().is_some_and(|report| report.node == NODE && report.damaged == expected);
        self.within(seconds + REPORTED, "the slot is reported as damaged", is_reported).await
    }

    /// A blob is missing if k others have it, it is referenced, and it is neither present nor deleted here.
    pub(super) async fn compares_each_round(&mut self) -> Verdict {
        self.place_slot(HOME);
        self.stock().await;
        let (others, own) = (self.others.clone(), self.file(self.own()).await);
        if self.maybe("the slots differ", 2) {
            self.put(&others).await;
            self.store(&others[..self.k - 1]).await;
            let (deleted, late) = (self.store(&others).await, self.store(&others).await);
            done("a deletion", own.delete(vec![deleted]).await)?;
            self.keep(ROUND, STAY).await;
            self.hold(Call::Named).await?;
            self.write(late, &self.blobs[&late], &[self.own()]).await;
            self.release();
            self.stays_sound(10).await?;
        } else {
            // An earlier rebuild has set a file aside.
            let name = format!("{}.damaged", drive::file_name(own.address()));
            let (disk, file) = (self.drive(HOME).await.disk().clone(), name.clone());
            let creating = disk.clone();
            let created = disk::run(&disk, move || creating.open(&file, Open::New).and_then(|_| creating.sync_dir("slots"))).await;
            created.map_err(|error| error.to_string())?;
            self.keep(ROUND, STAY).await;
            self.stays_sound(ROUND - 2).await?;
            demand(self.platter(HOME).files().iter().all(|file| file.name != name), || format!("{name} stays"))?;
            let state = self.state();
            same("digests and lists in a round", (state.count(Call::Digest), state.count(Call::Ids)), (others.len(), 0))?;
            let slots = vec![RoomySlot { at: own.address(), scheme: self.scheme, used_bytes: own.used_bytes() }];
            same("the reported room", &state.room, &vec![DriveRoom { drive: HOME, slots }])?;
        }
        if self.maybe("a slot is silent", 2) {
            self.silence(others[self.k].0);
        }
        self.store(&others[..self.k]).await;
        self.is_reported(ROUND + STAY).await
    }

    /// A read that misses a shard, and a scrub, each find the gap long before the next round.
    pub(super) async fn compares_when_asked(&mut self) -> Verdict {
        self.place_slot(HOME);
        self.stock().await;
        self.keep(NEVER, NEVER).await;
        demand(self.progress().is_doubted, || "a drive is trusted before it is compared".to_owned())?;
        self.within(REPORTED, "the drive is compared", |bench| bench.progress() == ComparisonProgress::default()).await?;
        // While the node deferred deletions, it named no age.
        let names_age = |bench: &Bench| bench.state().report.as_ref().is_some_and(|report| report.reading_ms == READING_MS);
        self.within(REPORTED, "the node reports the age of its oldest read", names_age).await?;
        let others = self.others.clone();
        let blob = self.store(&others).await;
        self.stays_sound(REPORTED).await?;
        if self.maybe("a read misses the shard", 2) {
            let shard = ShardAddress { at: self.address(self.slot), blob };
            self.no_wrong_call()?;
            drop(self.storage.read(place(HOME), shard, 0, 1, now() + secs(5)).await);
            // The script takes every read for the keeper's.
            self.state().wrong.clear();
        } else {
            self.keeper.compare_again(HOME);
        }
        self.is_reported(2).await?;
        same("the slots that lack shards", self.progress().lacking_slots, 1)
    }

    fn progress(&self) -> ComparisonProgress {
        self.keeper.comparisons().into_iter().find(|(drive, _)| *drive == HOME).map(|(_, progress)| progress).unwrap_or_default()
    }

    /// A comparison without all answers is retried, and the pause doubles: from 0.25 s to 10 s until one has sufficed, then from 10 s.
    pub(super) async fn compares_again(&mut self) -> Verdict {
        #[derive(Clone, Copy, Debug)]
        enum Silence {
            AllSlots,
            OneHolder,
            Calls(Call),
        }
        use Silence::*;
        self.place_slot(HOME);
        self.stock().await;
        let others = self.others.clone();
        self.store(&others[..self.k]).await;
        let silence = self.pick(&[AllSlots, OneHolder, Calls(Call::Ids), Calls(Call::Named), Calls(Call::Bootstrap)]);
        match silence {
            AllSlots => others.iter().for_each(|(drive, _)| self.silence(*drive)),
            OneHolder => self.silence(others[0].0),
            Calls(call) => self.refuse(call),
        }
        self.keep(NEVER, NEVER).await;
        let (lasts, tries, pause) = self.pick(&[(5, 6, 10), (25, 9, 20), (65, 13, 40)]);
        self.stays_sound(lasts).await?;
        demand(self.state().count(Call::Digest) <= tries * others.len(), || format!("it is tried more than {tries} times in {lasts} s"))?;
        // With whole copies, no slot that answers shows the blob of a silent holder.
        let is_visible = self.k > 1 || !matches!(silence, OneHolder);
        demand(self.progress().is_doubted || !is_visible, || format!("the drive is trusted in spite of {silence:?}"))?;
        self.lift_obstacles();
        self.is_reported(pause).await
    }

    /// A slot without its file is damaged if the layout places it here, unless it was never created.
    pub(super) async fn misses_a_file(&mut self) -> Verdict {
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Absence {
            Plain,
            OthersAreEmptyButOne,
            PlacedLater,
            DuringWork,
            OthersAreSilent,
            Refused(Call),
            BeingBuilt,
            NeverBuilt,
        }
        use Absence::*;
        let absences = [Plain, OthersAreEmptyButOne, PlacedLater, DuringWork, OthersAreSilent, BeingBuilt, NeverBuilt];
        let absence = self.pick(&[&absences[..], &[Refused(Call::Volumes), Refused(Call::VolumeAndWork)]].concat());
        let others = self.others.clone();
        self.stock_with(usize::from(!matches!(absence, NeverBuilt | OthersAreEmptyButOne)), &others).await;
        self.place_slot(if absence == PlacedLater { SPARE } else { HOME });
        match absence {
            Plain | PlacedLater => {}
            OthersAreEmptyButOne => _ = self.store(&others[..1]).await,
            DuringWork => self.begin_work(SPARE),
            OthersAreSilent => others.iter().for_each(|(drive, _)| self.silence(*drive)),
            Refused(call) => self.refuse(call),
            BeingBuilt => self.change_volume(|volume| (volume.state, volume.epoch) = (VolumeState::Building, FIRST)),
            NeverBuilt => self.hide_file(others[0].0),
        }
        self.keep(NEVER, STAY).await;
        if absence == OthersAreEmptyButOne {
            return self.is_reported(6).await;
        } else if absence == Plain {
            self.is_reported(6).await?;
            // Once it is rebuilt elsewhere, it is a stray slot like any other.
            for (blob, encoded) in &self.blobs {
                self.write(*blob, encoded, &[(SPARE, self.slot)]).await;
            }
            self.move_slot(SPARE);
            let is_sound = |bench: &Bench| bench.state().report.as_ref().is_some_and(|report| report.damaged.is_empty());
            return self.within(40 + REPORTED, "the damage is forgotten", is_sound).await;
        } else if absence == PlacedLater {
            self.ask_for_digest().await;
        }
        self.stays_sound(6 + REPORTED).await?;
        self.lift_obstacles();
        if absence == PlacedLater {
            self.move_slot(HOME);
            sleep(secs(1)).await;
            self.ask_for_digest().await;
        }
        if matches!(absence, BeingBuilt | NeverBuilt) { Ok(()) } else { self.is_reported(6).await }
    }

    /// A volume that is Building at a later epoch is being reopened. It holds blobs, so the first pass of a drive must miss its file.
    pub(super) async fn misses_a_file_while_reopening(&mut self) -> Verdict {
        let others = self.others.clone();
        self.stock_with(1, &others).await;
        self.place_slot(HOME);
        self.change_volume(|volume| (volume.state, volume.epoch) = (VolumeState::Building, EPOCH));
        self.keep(NEVER, STAY).await;
        self.is_reported(6).await
    }

    /// As another node does when it compares its slot.
    async fn ask_for_digest(&self) {
        drop(self.storage.digest(place(HOME), self.address(self.slot), now() + secs(5)).await);
    }
}
