//! Cases of a stray slot on the keeper's drive: when it is removed, and when it is reported as holding last copies.

use super::bench::{Bench, EPOCH, HOME, NEVER, SPARE, place};
use super::script::Call;
use crate::{Verdict, demand};
use control::LastCopy;
use control::root::volumes::FIRST;
use protocol::{Epoch, VolumeId, VolumeState};
use sim_base::log;

/// In seconds.
const STAY: u64 = 10;
/// A check comes every minute. A slot is reported once it has been needed for 8 s, and reports are 2 s apart.
const FIRST_REPORTED: u64 = 60 + 8 + 6;
/// A slot with last copies is checked every 10 s.
const REPORTED_AGAIN: u64 = 10 + 6;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Obstacle {
    None,
    /// No slot of the volume has a blob, and one slot was never created. This does not keep the stray slot from being removed.
    NeverBuilt,
    /// It is in the layout at first.
    MovesLater,
    SilentSlot,
    DamagedSlot,
    AbsentFile,
    SlotLacksBlob,
    LayoutLacksBlob,
    SilentPartition,
    AtRisk,
    Work,
    WorkBeginsMeanwhile,
    EpochRisesMeanwhile,
    /// A slot of an earlier volume may still be created on the drive.
    EarlierBuild,
    RecoveredPartition,
    UnknownVolume,
}

impl Bench {
    pub(super) fn has_stray(&self) -> bool {
        let name = drive::file_name(self.address(self.slot));
        self.platter(HOME).files().iter().any(|file| file.name == name)
    }

    /// It stays for its time, and then for as long as one of the conditions for its removal fails.
    pub(super) async fn removes_a_stray(&mut self) -> Verdict {
        use Obstacle::*;
        let of_slots = [None, NeverBuilt, MovesLater, SilentSlot, DamagedSlot, AbsentFile, SlotLacksBlob, LayoutLacksBlob];
        let of_groups =
            [SilentPartition, AtRisk, Work, WorkBeginsMeanwhile, EpochRisesMeanwhile, EarlierBuild, RecoveredPartition, UnknownVolume];
        let obstacle = self.pick(&[of_slots, of_groups].concat());
        let (layout, stray) = (self.layout(), (HOME, self.slot));
        let all = [&layout[..], &[stray]].concat();
        let count = if obstacle == NeverBuilt { 0 } else { self.pick(&[0, 1, 15]) };
        let is_stale = obstacle != MovesLater && self.maybe("it missed all writes", 3);
        self.file(stray).await;
        self.stock_with(count, if is_stale { &layout } else { &all }).await;
        let (some, rest) = (layout[0], &layout[1..]);
        let mut lacked = Option::None;
        match obstacle {
            // Blobs that nothing references are no obstacle.
            None => _ = (self.put(&[stray]).await, self.put(rest).await),
            NeverBuilt => self.hide_file(some.0),
            MovesLater => self.place_slot(HOME),
            SilentSlot => self.silence(some.0),
            DamagedSlot => _ = self.state().damaged.insert(some.0),
            AbsentFile => {
                self.store(&layout).await;
                self.hide_file(some.0);
            }
            SlotLacksBlob => lacked = Some((self.store(rest).await, vec![some])),
            LayoutLacksBlob => lacked = Some((self.store(&[stray]).await, layout.clone())),
            SilentPartition => {
                self.put(&[stray]).await;
                self.refuse(Call::Named);
            }
            AtRisk => self.change_volume(|volume| volume.at_risk = true),
            Work => self.begin_work(SPARE),
            WorkBeginsMeanwhile | EpochRisesMeanwhile => _ = self.store(&all).await,
            EarlierBuild => {
                let mut state = self.state();
                let earlier = state.volumes.get_mut(&VolumeId(self.volume.0 - 1)).expect("there is one");
                (earlier.state, earlier.epoch, earlier.slots[0]) = (VolumeState::Building, FIRST, place(HOME));
            }
            RecoveredPartition => {
                self.put(&[stray]).await;
                self.recover_partition();
            }
            UnknownVolume => _ = self.state().volumes.remove(&self.volume),
        }
        let warnings = log::warnings().count;
        self.keep(NEVER, STAY).await;
        if obstacle == MovesLater {
            self.throughout(STAY + 5, "its file stays", Bench::has_stray).await?;
            self.move_slot(layout[layout.len() - 1].0);
        }
        self.throughout(STAY - 1, "its file stays", Bench::has_stray).await?;
        let has_room = self.state().room.iter().any(|drive| !drive.slots.is_empty());
        demand(!has_room || matches!(obstacle, MovesLater | Work | UnknownVolume), || "its room is offered to writers".to_owned())?;
        match obstacle {
            None | NeverBuilt => return self.within(STAY + 5, "it is removed", |bench| !bench.has_stray()).await,
            MovesLater => {}
            WorkBeginsMeanwhile | EpochRisesMeanwhile => {
                self.hold(Call::Ids).await?;
                if obstacle == WorkBeginsMeanwhile {
                    self.begin_work(SPARE)
                } else {
                    self.change_volume(|volume| volume.epoch.0 += 1)
                }
                self.release();
                self.throughout(5, "its file stays", Bench::has_stray).await?;
            }
            _ => self.throughout(STAY + 5, "its file stays", Bench::has_stray).await?,
        }
        let is_logged = log::warnings().count > warnings;
        demand(is_logged || !matches!(obstacle, SlotLacksBlob | UnknownVolume), || "the log does not say that it stays".to_owned())?;
        if matches!(obstacle, UnknownVolume | EarlierBuild) {
            return Ok(());
        } else if let Some((blob, files)) = lacked {
            self.write(blob, &self.blobs[&blob], &files).await;
        }
        self.lift_obstacles();
        self.change_volume(|volume| volume.at_risk = false);
        self.within(3 * STAY + 10, "it is removed", |bench| !bench.has_stray()).await
    }

    /// A silent slot keeps blobs in the garbage queue that the others have deleted. They alone are no reason for a report.
    async fn ignores_queued_garbage(&mut self) -> Verdict {
        let (layout, own, stray, partition) = (self.layout(), self.own(), (HOME, self.slot), self.some_partition());
        self.stock_with(2, &[&layout[..], &[stray]].concat()).await;
        for ordinal in 0..self.pick(&[1, 15]) {
            let blob = self.put(&[layout[0], stray]).await;
            self.queue_blob(partition, ordinal, blob);
        }
        self.silence(layout[0].0);
        self.keep(NEVER, STAY).await;
        let is_quiet = |bench: &Bench| bench.has_stray() && bench.state().last_copies.is_empty();
        self.throughout(STAY + 20, "it stays, and nothing is reported", is_quiet).await?;
        match self.pick(&["a last copy", "a group recovery", "an unreadable queue", "too few slots"]) {
            "a last copy" => _ = self.store(&[stray]).await,
            "a group recovery" => self.recover(partition),
            "an unreadable queue" => _ = self.state().refused.insert((Call::Garbage, Some(partition.0))),
            _ => {
                self.state().records.clear();
                self.state().damaged.extend(layout[self.k - 1..].iter().chain([&own]).map(|(drive, _)| *drive));
            }
        }
        self.within(2 * FIRST_REPORTED, "it is reported", |bench| !bench.state().last_copies.is_empty()).await
    }

    /// It is reported exactly while it has a shard that the layout lacks, of a referenced blob with fewer than k shards there.
    pub(super) async fn reports_last_copies(&mut self) -> Verdict {
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Shortage {
            SilentSlots,
            DamagedSlots,
            SomeSlotsLackIt,
            /// No digest shows that, so it is found before the removal.
            AllSlotsLackIt,
        }
        use Shortage::*;
        if self.maybe("queued garbage", 4) {
            return self.ignores_queued_garbage().await;
        }
        let shortage = self.pick(&[SilentSlots, DamagedSlots, SomeSlotsLackIt, AllSlotsLackIt]);
        let (k, layout, own, stray) = (self.k, self.layout(), self.own(), (HOME, self.slot));
        let count = self.pick(&[1, 15]);
        self.stock_with(count, &[&layout[..], &[stray]].concat()).await;
        let mut lacked = None;
        if shortage == AllSlotsLackIt {
            lacked = Some(self.store(&[stray]).await);
            self.keep(NEVER, STAY).await;
        } else {
            if self.maybe("other blobs lack shards", 2) {
                self.store(&[&layout[..k], &[stray]].concat()).await;
                self.put(&[&layout[..k - 1], &[stray]].concat()).await;
                self.store(&[&layout[..k - 2], &[own, stray]].concat()).await;
                self.store(&layout[..k - 1]).await;
            }
            self.keep(NEVER, NEVER).await;
            self.throughout(14, "nothing is reported", |bench| bench.state().last_copies.is_empty()).await?;
            match shortage {
                SilentSlots => layout[k - 1..].iter().for_each(|(drive, _)| self.silence(*drive)),
                DamagedSlots => {
                    self.state().damaged.extend(layout[k - 1..].iter().map(|(drive, _)| *drive));
                    // A damaged slot that serves all the same blocks would gain nothing by moving back.
                    self.state().rotten_blocks.extend(self.blobs.keys().map(|blob| (own.0, *blob, 0)));
                }
                _ => lacked = Some(self.store(&[&layout[..k - 1], &[stray]].concat()).await),
            }
        }
        let at = self.address(self.slot);
        let reports = move |epoch| move |bench: &Bench| bench.state().last_copies == [LastCopy { at, drive: HOME, epoch }];
        self.within(FIRST_REPORTED, "it is reported", reports(EPOCH)).await?;
        if self.maybe("a check fails", 2) {
            self.refuse(Call::Named);
            self.throughout(REPORTED_AGAIN, "the report stands", reports(EPOCH)).await?;
            // A new leader knows nothing.
            self.state().last_copies.clear();
            self.within(3, "the report is repeated", reports(EPOCH)).await?;
            self.platter(HOME).set_gone(Some("pulled"));
        } else {
            self.change_volume(|volume| volume.epoch.0 += 1);
            self.within(REPORTED_AGAIN, "it is reported under the new epoch", reports(Epoch(EPOCH.0 + 1))).await?;
            demand(self.has_stray(), || "its file is removed".to_owned())?;
            self.lift_obstacles();
            if let Some(blob) = lacked {
                self.write(blob, &self.blobs[&blob], &[own]).await;
            }
        }
        if self.maybe("the leader is away", 3) {
            self.refuse(Call::LastCopies);
            self.throughout(REPORTED_AGAIN + 5, "the leader hears nothing", |bench| !bench.state().last_copies.is_empty()).await?;
            self.lift_obstacles();
        }
        self.within(REPORTED_AGAIN, "the report is taken back", |bench| bench.state().last_copies.is_empty()).await
    }
}
