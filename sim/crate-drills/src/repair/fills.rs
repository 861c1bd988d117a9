//! Cases of filling a slot. A fill ends with a whole slot or is abandoned, as the steps and the table in `docs/internals/repair.md` say.

use super::bench::{Bench, DRIVE_BYTES, EPOCH, File, HOME, NEVER, SPARE, place, secs};
use super::script::Call;
use crate::drive::shards::blocks;
use crate::{Verdict, demand, done, same};
use control::{FillFailure, NO_ROOM};
use protocol::{BlobId, DriveId, Epoch, VolumeState};
use rand::RngExt;
use runtime::time::{now, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

/// How a fill must end.
#[derive(Clone, Copy)]
pub(super) enum Ending<'a> {
    /// With all blobs but these, which are no loss.
    Filled(&'a [BlobId]),
    /// Without this referenced blob, so that the partitions owe a search for its object.
    FilledWithLoss(BlobId),
    /// With all listed blobs. The partitions owe a search for the objects of others.
    FilledInDoubt,
    /// With no blame on the target.
    Abandoned,
}

/// The state of a garbage queue while a slot moves back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Queue {
    Readable,
    EmptiedMeanwhile,
    Unreadable,
    UnreadableInARebuild,
    Recovered,
}

use Ending::{Abandoned, Filled, FilledInDoubt, FilledWithLoss};

impl Bench {
    pub(super) async fn fill(&mut self) {
        self.begin_work(HOME);
        self.keep(NEVER, NEVER).await;
    }

    /// Waits for the report. No unfinished file may stay.
    pub(super) async fn outcome(&self) -> Result<Result<(), FillFailure>, String> {
        self.within(60, "the fill ends", |bench| bench.state().outcome.is_some()).await?;
        self.leaves_no_unfinished_file().await?;
        Ok(self.state().outcome.clone().expect("it has come"))
    }

    async fn leaves_no_unfinished_file(&self) -> Verdict {
        let is_tidy = |bench: &Bench| bench.platter(HOME).files().iter().all(|file| !file.name.ends_with(".target"));
        // One with records is kept for the next attempt, for about half a minute.
        self.within(45, "the unfinished file is removed", is_tidy).await
    }

    pub(super) async fn ends(&self, ending: Ending<'_>) -> Verdict {
        let without = match (self.outcome().await?, &ending) {
            (Err(failure), Abandoned) => {
                return demand(!failure.target && failure.seen <= EPOCH && !failure.why.is_empty(), || format!("it reports {failure:?}"));
            }
            (Ok(()), Abandoned) => return Err("the slot counts as filled".to_owned()),
            (Err(failure), _) => return Err(format!("the fill is abandoned: {}", failure.why)),
            (Ok(()), Filled(without)) => *without,
            (Ok(()), FilledInDoubt) => &[],
            (Ok(()), FilledWithLoss(blob)) => std::slice::from_ref(blob),
        };
        let slot = done("the filled slot", self.drive(HOME).await.slot(self.address(self.slot)))?;
        same("its epoch and fence", slot.fence_state(), (EPOCH, true))?;
        let (mut shards, mut bytes) = (0, 0);
        for (blob, encoded) in &self.blobs {
            if !without.contains(blob) {
                let shard = &encoded.shards[usize::from(self.slot.0)];
                let read = done(&format!("a read of blob {blob}"), slot.read(*blob, 0, blocks(shard)).await)?;
                demand(read.header == encoded.header && read.bytes == *shard, || format!("blob {blob} has other content"))?;
                (shards, bytes) = (shards + 1, bytes + shard.len() as u64);
            }
        }
        same("its shards, and the bytes that count as filled", (slot.usage().0, self.keeper.filled_bytes()), (shards, bytes))?;
        same("whether lost objects are sought", self.state().is_search_requested(), matches!(ending, FilledWithLoss(_) | FilledInDoubt))
    }

    /// The second of two fills prefers the drives that the first does not read.
    pub(super) async fn spreads_its_reads(&mut self) -> Verdict {
        for _ in 0..2 {
            self.next_volume(1);
            self.stock_with(1, &self.layout()).await;
            self.begin_work(HOME);
        }
        self.lose_own(true);
        self.keep(NEVER, NEVER).await;
        self.hold(Call::Headers).await?;
        sleep(secs(1)).await;
        self.release();
        self.within(30, "both fills end", |bench| bench.state().works.is_empty()).await?;
        let read = self.others.iter().filter(|(drive, _)| self.state().count_at(Call::Batch, drive.0) > 0).count();
        demand(read > self.k, || format!("two fills read the same {read} drives"))
    }

    /// The slot's drive is silent. Returns it.
    pub(super) fn lose_own(&mut self, is_declared_lost: bool) -> DriveId {
        let (drive, _) = self.own();
        self.silence(drive);
        self.state().lost.extend(is_declared_lost.then_some(drive));
        drive
    }

    /// Creates the file of this other slot on the spare drive, and reports it as holding last copies.
    pub(super) async fn report_stray(&self, other: usize) -> File {
        let stray = (SPARE, self.others[other].1);
        self.file(stray).await;
        self.state().copies.push((stray.1, place(SPARE)));
        stray
    }

    /// Any k good sources are enough. A blob that waits for its commit is rebuilt, and broken writes and deleted blobs are not.
    pub(super) async fn fills_despite_troubles(&mut self) -> Verdict {
        #[derive(Clone, Copy, Debug)]
        enum Trouble {
            None,
            Silent,
            NoFile,
            Rotten,
            Garbled,
            ListBreaksOff,
            OtherContent,
        }
        use Trouble::*;
        let is_in_place = self.maybe("in place", 3);
        if is_in_place {
            self.place_slot(HOME);
        }
        self.stock().await;
        let (layout, others) = (self.layout(), self.others.clone());
        self.put(&layout).await;
        let (broken, deleted) = (self.put(&others[..self.k - 1]).await, self.store(&layout).await);
        for file in &layout {
            done("a deletion", self.file(*file).await.delete(vec![deleted]).await)?;
        }
        let last = self.store(&others[..self.k]).await;
        if !is_in_place && !self.maybe("its drive answers", 3) {
            self.lose_own(false);
        }
        for &(drive, index) in &others[self.k..] {
            let all: Vec<_> = self.blobs.keys().map(|blob| (drive, *blob, 0)).collect();
            match self.pick(&[None, Silent, NoFile, Rotten, Garbled, ListBreaksOff, OtherContent]) {
                Silent => self.silence(drive),
                NoFile => self.hide_file(drive),
                Rotten => self.state().rotten_blocks.extend(all),
                Garbled => _ = self.state().garbled.insert(drive),
                ListBreaksOff => _ = self.state().refused.insert((Call::LaterPage, Some(drive.0))),
                OtherContent if self.k > 1 => {
                    let other = self.encode(100);
                    self.write(last, &other, &[(drive, index)]).await;
                }
                None | OtherContent => {}
            }
        }
        self.fill().await;
        self.ends(Filled(&[broken, deleted])).await?;
        for file in layout {
            let is_fenced = self.file(file).await.fence_state() == (EPOCH, true);
            demand(is_fenced || self.state().failing.contains_key(&file.0), || format!("slot {} is not fenced", file.1))?;
        }
        Ok(())
    }

    /// At least k slots must answer. A missing file is an answer, and a stray slot beside its slot is no second one.
    pub(super) async fn needs_k_answers(&mut self) -> Verdict {
        let layout = self.layout();
        self.stock_with(0, &layout).await;
        if self.maybe("never built", 6) {
            layout.iter().for_each(|(drive, _)| self.hide_file(*drive));
            self.fill().await;
            return self.ends(Filled(&[])).await;
        }
        let (blob, answers) = (self.put(&layout).await, self.pick(&[self.k - 1, self.k]));
        let files = self.random.random_range(1..=answers);
        layout[files..answers].iter().for_each(|(drive, _)| self.hide_file(*drive));
        layout[answers..].iter().for_each(|(drive, _)| self.silence(*drive));
        if self.maybe("a stray slot", 2) {
            self.report_stray(0).await;
        }
        self.fill().await;
        let without = Vec::from_iter((files < self.k).then_some(blob));
        self.ends(if answers < self.k { Abandoned } else { Filled(&without) }).await
    }

    /// It takes one intact list of the layout to its end, or more than there is parity. Last copies need neither, once the silent drives
    /// are gone. Nor does a slot whose drive was declared lost, with all other silent ones.
    pub(super) async fn needs_complete_lists(&mut self) -> Verdict {
        let (layout, has_old_file) = (self.layout(), self.maybe("an old file on the target", 2));
        let files: Vec<File> = layout.iter().copied().chain(has_old_file.then_some((HOME, self.slot))).collect();
        self.stock_with(8, &files).await;
        let (lists, intact) = (self.pick(&[self.m, self.m + 1]).max(self.k), self.pick(&[0, 0, 1]));
        layout[lists..].iter().for_each(|(drive, _)| self.silence(*drive));
        self.state().damaged.extend(layout[intact..].iter().map(|(drive, _)| *drive));
        let (break_off, at) = (self.maybe("they break off", 4), runtime::shrinkable("shard-page", Call::Headers, Call::LaterPage));
        self.state().refused.extend(layout.iter().filter(|_| break_off).map(|(drive, _)| (at, Some(drive.0))));
        let has_last_copies = self.maybe("last copies", 3);
        if has_last_copies {
            self.report_stray(0).await;
            self.store(&[(HOME, self.slot)]).await;
            self.state().gone.extend(layout[lists..].iter().map(|(drive, _)| *drive));
        }
        // The slot's own drive is the last.
        let first_lost = self.pick(&[lists, lists, lists + 1, layout.len()]);
        for (drive, _) in layout.iter().skip(first_lost) {
            self.state().lost.push(*drive);
            self.state().gone.insert(*drive);
        }
        self.fill().await;
        self.ends(match intact > 0 || lists > self.m || has_last_copies {
            true if !break_off => Filled(&[]),
            false if !break_off && first_lost == lists => FilledInDoubt,
            _ => Abandoned,
        })
        .await
    }

    /// Stray slots supply what the layout lacks, but bring no deleted blob back.
    pub(super) async fn reads_stray_slots(&mut self) -> Verdict {
        let (k, layout) = (self.k, self.layout());
        if self.maybe("only stray slots answer", 3) {
            let mut strays = Vec::new();
            for other in 0..k {
                strays.push(self.report_stray(other).await);
            }
            // More than a chunk, at times.
            let count = self.pick(&[10, 70]);
            self.stock_with(count, &strays).await;
            layout.iter().for_each(|(drive, _)| self.silence(*drive));
            let is_one_awaited = self.maybe("one drive is not gone yet", 2);
            let awaited = is_one_awaited.then(|| layout[self.random.random_range(0..layout.len())].0);
            self.state().gone.extend(layout.iter().map(|(drive, _)| *drive).filter(|drive| Some(*drive) != awaited));
            self.fill().await;
            return self.ends(if is_one_awaited { Abandoned } else { Filled(&[]) }).await;
        }
        self.stock().await;
        let (twin, needed, old) = (self.report_stray(0).await, self.report_stray(k - 1).await, (HOME, self.slot));
        let files = [&layout[..k - 1], &[twin, needed]].concat();
        self.store(&files).await;
        self.store(&[old]).await;
        let deleted = self.put(&[old]).await;
        self.lose_own(true);
        self.fill().await;
        self.ends(Filled(&[deleted])).await
    }

    /// The target's old file has a blob that the layout has deleted, and whose entry has not left the queue yet.
    pub(super) async fn moves_back_to_garbage(&mut self, queue: Queue) -> Verdict {
        let (old, partition) = ((HOME, self.slot), self.some_partition());
        self.stock().await;
        self.store(&[old]).await;
        // A read may still need garbage that the layout has.
        let (deleted, waiting) = ([self.put(&[old]).await], self.put(&self.layout()).await);
        self.queue_blob(partition, 0, waiting);
        self.queue_blob(partition, 1, deleted[0]);
        if queue == Queue::UnreadableInARebuild || (queue != Queue::Unreadable && self.maybe("a rebuild", 2)) {
            self.lose_own(true);
        }
        match queue {
            Queue::Unreadable | Queue::UnreadableInARebuild => _ = self.state().refused.insert((Call::Garbage, Some(partition.0))),
            Queue::Recovered => self.recover(partition),
            Queue::Readable | Queue::EmptiedMeanwhile => {}
        }
        self.fill().await;
        if queue == Queue::EmptiedMeanwhile {
            self.hold(Call::Garbage).await?;
            self.state().queue.pop();
            self.release();
        }
        let ending = match queue {
            Queue::Readable | Queue::EmptiedMeanwhile => Filled(&deleted),
            Queue::Unreadable => Abandoned,
            Queue::UnreadableInARebuild | Queue::Recovered => Filled(&[]),
        };
        self.ends(ending).await
    }

    /// The slot was never created: its drive has the file of a forgotten volume with the same id.
    pub(super) async fn leaves_a_file_of_another_scheme(&mut self) -> Verdict {
        self.stock_with(0, &self.others.clone()).await;
        let (present, n) = ((self.scheme, self.k, self.m), self.scheme.total());
        (self.scheme, self.k, self.m) = (protocol::Scheme::Replicas { n: n as u8 }, 1, n - 1);
        let forgotten = self.put(&[self.own()]).await;
        (self.scheme, self.k, self.m) = present;
        self.fill().await;
        self.ends(Filled(&[forgotten])).await
    }

    /// What cannot be done now is retried without a new start, and work that is over ends.
    pub(super) async fn is_delayed(&mut self) -> Verdict {
        #[derive(Clone, Copy, Debug)]
        enum Delay {
            /// Five retries come 3 s apart.
            UnreadableForMs(u64),
            Unreadable,
            Refused(Call),
            Withdrawn,
            LaterEpoch,
            Reopened,
            SlotsAreAhead,
        }
        use Delay::*;
        let delays = [UnreadableForMs(1_000), UnreadableForMs(13_500), Unreadable, Refused(Call::Works), Refused(Call::Outcome)];
        let delay = self.pick(&[&delays[..], &[Withdrawn, LaterEpoch, Reopened, SlotsAreAhead]].concat());
        self.stock().await;
        let blob = self.store(&self.layout()).await;
        self.lose_own(true);
        match delay {
            LaterEpoch => self.change_volume(|volume| volume.epoch.0 += 1),
            Reopened => self.change_volume(|volume| volume.state = VolumeState::Open),
            SlotsAreAhead => {
                for ahead in 1..self.m {
                    done("a fence", self.file(self.others[ahead]).await.fence(Epoch(EPOCH.0 + ahead as u64)).await)?;
                }
                self.fill().await;
                let failure = self.outcome().await?.err().map(|failure| (failure.target, failure.seen.0));
                return same("the blame and the epoch to adopt", failure, Some((false, EPOCH.0 + self.m as u64 - 1)));
            }
            _ => {}
        }
        self.fill().await;
        if matches!(delay, LaterEpoch | Reopened) {
            self.throughout(5, "nothing is fenced", |bench| bench.state().count(Call::Fence) == 0).await?;
            return self.has_reported();
        }
        self.hold(Call::Batch).await?;
        let mut lasts = secs(8);
        match delay {
            Withdrawn => {
                self.state().works.clear();
                self.leaves_no_unfinished_file().await?;
                self.release();
                return self.throughout(3, "the target has no file", |bench| bench.platter(HOME).files().is_empty()).await;
            }
            UnreadableForMs(ms) => (self.state().unreadable, lasts) = (Some(blob), Duration::from_millis(ms)),
            Unreadable => (self.state().unreadable, lasts) = (Some(blob), secs(30)),
            Refused(call) => {
                self.refuse(call);
                self.state().unreadable = (call == Call::Works).then_some(blob);
            }
            LaterEpoch | Reopened | SlotsAreAhead => unreachable!("they have ended above"),
        }
        self.release();
        sleep(lasts).await;
        self.state().unreadable = None;
        self.state().refused.clear();
        self.ends(if matches!(delay, Unreadable) { Abandoned } else { Filled(&[]) }).await?;
        same("how often the fill began", self.state().count_at(Call::Fence, self.others[0].0.0), 1)
    }

    /// A target that refuses, fails or would keep less than 5% free is named as the cause.
    pub(super) async fn blames_its_target(&mut self) -> Verdict {
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Target {
            RefusesAtOnce,
            RefusesLater,
            FailsReadingBack,
            HasTooLittleRoom,
            HasJustRoom,
        }
        use Target::*;
        const SHARDS: u64 = 16;
        const SHARD_BYTES: u64 = 16_000;
        let target = self.pick(&[RefusesAtOnce, RefusesLater, FailsReadingBack, HasTooLittleRoom, HasJustRoom]);
        let layout = self.layout();
        for _ in 0..if matches!(target, HasTooLittleRoom | HasJustRoom) { SHARDS } else { 1 } {
            self.put_sized(SHARD_BYTES as usize, &layout).await;
        }
        let platter = self.platter(HOME).clone();
        self.drive(HOME).await;
        match target {
            RefusesAtOnce => platter.set_refuses_writes(&[".target"]),
            HasTooLittleRoom => platter.set_free(Some(DRIVE_BYTES / 20 + SHARDS * SHARD_BYTES * 3 / 4)),
            HasJustRoom => platter.set_free(Some(DRIVE_BYTES / 20 + SHARDS * SHARD_BYTES * 3 / 2)),
            RefusesLater | FailsReadingBack => {}
        }
        self.fill().await;
        if matches!(target, RefusesLater | FailsReadingBack) {
            self.hold(Call::Batch).await?;
            if target == RefusesLater {
                platter.set_refuses_writes(&[".target"])
            } else {
                platter.lose_next_write("slots")
            }
            self.release();
        } else if target == HasJustRoom {
            return self.ends(Filled(&[])).await;
        }
        // A drive that refuses writes keeps the unfinished file.
        self.within(60, "the fill ends", |bench| bench.state().outcome.is_some()).await?;
        let failure = self.state().outcome.clone().and_then(Result::err).map(|failure| (failure.target, failure.why == NO_ROOM));
        same("the blame, and whether room is the cause", failure, Some((true, target == HasTooLittleRoom)))
    }

    /// The write and the verification each wait for a turn of the target. Nothing waits for one of its node.
    pub(super) async fn fills_in_turns(&mut self) -> Verdict {
        self.stock_with(0, &self.layout()).await;
        self.put_sized(100, &self.others.clone()).await;
        self.fill().await;
        self.hold(Call::Batch).await?;
        // Other work holds the only turn, and lets one piece pass at a time.
        let (pace, mut passed) = (self.pace(), 0);
        let _node_turn = pace.turn().await;
        while passed < 10 {
            let _turn = self.take_turn().await;
            pace.note(storage::Kind::Read, now());
            self.release();
            sleep(Duration::from_millis(200)).await;
            if self.state().outcome.is_some() {
                break;
            }
            passed += 1;
        }
        demand((2..6).contains(&passed), || format!("the fill takes {passed} turns for 2 pieces"))?;
        self.ends(Filled(&[])).await
    }

    /// A source gets one call for many shards. Only what that does not bring intact is read alone.
    pub(super) async fn fills_in_batches(&mut self) -> Verdict {
        let layout = self.layout();
        for _ in 0..5 {
            self.put_sized(100, &layout).await;
        }
        let (own, _) = self.own();
        let trouble = self.pick(&["none", "its drive is lost", "garbled", "refused"]);
        match trouble {
            "its drive is lost" => _ = self.lose_own(true),
            "garbled" => _ = self.state().garbled.insert(own),
            "refused" => self.refuse(Call::Batch),
            _ => {}
        }
        self.fill().await;
        self.ends(Filled(&[])).await?;
        let state = self.state();
        same("the batches", state.count(Call::Batch), if trouble == "its drive is lost" { self.k } else { 1 })?;
        same("whether shards are read alone", state.count(Call::Read) > 0, matches!(trouble, "garbled" | "refused"))
    }

    /// Sealing raises the epoch once, and needs k fences.
    pub(super) async fn seals(&mut self) -> Verdict {
        let layout = self.layout();
        self.stock_with(2, &layout).await;
        let (was_open, fenced) = (self.maybe("open", 2), self.pick(&[self.k - 1, self.k, layout.len()]));
        self.change_volume(|volume| volume.state = if was_open { VolumeState::Open } else { VolumeState::Sealed });
        layout[fenced..].iter().for_each(|(drive, _)| self.silence(*drive));
        self.state().damaged.insert(layout[0].0);
        let is_refused = was_open && self.maybe("the root refuses", 4);
        self.state().refused.extend(is_refused.then_some((Call::Seal, None)));
        match repair::seal(&self.control, &self.storage, self.volume, now() + secs(10)).await {
            Err(repair::Error::Placement { .. }) if is_refused => return same("the fences", self.state().count(Call::Fence), 0),
            Err(repair::Error::TooFew { fenced: got, needed, .. }) if fenced < self.k => {
                same("the counts", (got, needed), (fenced, self.k))?
            }
            Ok(sealed) if fenced >= self.k && !is_refused => {
                let intact: BTreeSet<_> = sealed.intact().map(|(place, list)| (place.drive, list.shards.len())).collect();
                same("the intact lists", intact, layout[1..fenced].iter().map(|(drive, _)| (*drive, 2)).collect())?;
            }
            other => return Err(format!("it ends in {other:?}")),
        }
        for file in &layout[..fenced] {
            same("a fence", self.file(*file).await.fence_state(), (Epoch(EPOCH.0 + u64::from(was_open)), true))?;
        }
        Ok(())
    }
}
