//! Cases of a fill that meets a blob with too few whole shards.

use super::bench::{Bench, HOME, secs};
use super::fills::Ending::{Abandoned, Filled, FilledWithLoss};
use super::fills::Queue;
use super::script::Call;
use crate::{Verdict, done, same};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, GroupId};
use rand::RngExt;
use runtime::time::sleep;

impl Bench {
    /// A referenced blob of which the other slots have one shard too few.
    async fn store_gap(&mut self) -> BlobId {
        let files = [&self.others[..self.k - 1], &[self.own()]].concat();
        self.store(&files).await
    }

    /// The table for a referenced blob with too few shards.
    pub(super) async fn meets_a_gap(&mut self) -> Verdict {
        let is_in_place = self.maybe("in place", 6);
        if is_in_place {
            self.place_slot(HOME);
        }
        self.stock_with(2, &self.layout()).await;
        let gap = self.store_gap().await;
        self.state().rotten_blocks.insert((HOME, gap, 0));
        let silent = self.maybe("another slot is silent", 2).then(|| self.others[self.k].0);
        let (mut are_lost, mut are_gone) = (true, true);
        for drive in [self.own().0].into_iter().chain(silent) {
            if drive != HOME {
                self.silence(drive);
            }
            let (is_lost, is_gone) = self.pick(&[(true, true), (true, true), (false, true), (false, false)]);
            self.state().lost.extend(is_lost.then_some(drive));
            self.state().gone.extend(is_gone.then_some(drive));
            (are_lost, are_gone) = (are_lost && is_lost, are_gone && is_gone);
        }
        let has_last_copies = self.maybe("last copies", 2);
        if has_last_copies {
            self.report_stray(0).await;
        }
        if silent.is_none() && self.maybe("another slot has no file", 3) {
            self.hide_file(self.others[self.k].0);
        }
        self.fill().await;
        if is_in_place {
            let is_awaited = silent.is_some_and(|drive| !self.state().lost.contains(&drive));
            same("whether the slot counts as filled", self.outcome().await?.is_ok(), !is_awaited)?;
            return done("a read of the shard that failed", self.file(self.own()).await.read(gap, 0, 1).await).map(drop);
        } else if !(are_lost || has_last_copies && are_gone) {
            return self.ends(Abandoned).await;
        } else if !are_lost && self.maybe("a drive returns", 2) {
            self.hold(Call::Named).await?;
            let drive = silent.filter(|_| self.random.random()).unwrap_or(self.own().0);
            self.state().gone.remove(&drive);
            self.release();
            return self.ends(Abandoned).await;
        }
        self.ends(FilledWithLoss(gap)).await?;
        if has_last_copies { Ok(()) } else { self.seeks_the_loss(gap, silent).await }
    }

    /// The collector has left too few shards of a blob, and waits for the slot's drive. The rebuild goes on if that is certainly garbage.
    pub(super) async fn meets_half_collected_garbage(&mut self, queue: Queue) -> Verdict {
        self.stock_with(2, &self.layout()).await;
        let (files, partition) = ([&self.others[..self.k - 1], &[self.own()]].concat(), self.some_partition());
        let deleted = [self.put(&files).await];
        self.queue_blob(partition, 0, deleted[0]);
        self.lose_own(false);
        if queue == Queue::Recovered {
            self.recover(partition);
        }
        self.fill().await;
        self.ends(if queue == Queue::Recovered { Abandoned } else { Filled(&deleted) }).await
    }

    /// Lost blobs hold up no repair in place, even more of them than a slot keeps suspects. Their remains stay, and bring no further
    /// rebuild until they can be repaired.
    pub(super) async fn mends_beside_lost_blobs(&mut self) -> Verdict {
        self.place_slot(HOME);
        let (layout, own, count) = (self.layout(), self.own(), self.pick(&[1, 20]));
        let (former, name, mut blobs) = (self.file(own).await, drive::file_name(self.address(self.slot)), Vec::new());
        let has_other_rot = self.maybe("other rot", 2);
        for nth in 0..count + usize::from(has_other_rot) {
            let first_byte = former.used_bytes() + drive::SECTOR_BYTES as u64;
            let blob = self.put_sized(if nth == 0 { SHARD_BLOCK_BYTES + 700 } else { 512 }, &layout).await;
            self.reference(blob);
            done("rot", self.platter(HOME).clone().rot(&name, first_byte, 1, &mut self.random))?;
            same("whether the rotten block is served", former.read(blob, 0, 1).await.is_ok(), false)?;
            blobs.push(blob);
        }
        for blob in &blobs[..count] {
            self.state().rotten_blocks.extend(self.others[..self.m].iter().map(|(drive, _)| (*drive, *blob, 0)));
        }
        self.fill().await;
        self.outcome().await?.map_err(|failure| format!("the fill is abandoned: {}", failure.why))?;
        let slot = self.file(own).await;
        same("whether the file was replaced", !std::sync::Arc::ptr_eq(&slot, &former), has_other_rot)?;
        for (nth, blob) in blobs.iter().enumerate() {
            same("whether a block that was rotten is served", slot.read(*blob, 0, 1).await.is_ok(), nth == count)?;
        }
        done("a read of the intact block of a lost blob", slot.read(blobs[0], 1, 1).await)?;
        same(
            "whether it is intact, and lost objects are sought",
            (slot.digest().intact, self.state().is_search_requested()),
            (false, true),
        )?;
        sleep(secs(3)).await;
        self.throughout(65, "it asks for no rebuild", |bench| bench.keeper.damaged().is_empty()).await?;
        self.state().rotten_blocks.clear();
        self.within(70, "it asks for a rebuild", |bench| !bench.keeper.damaged().is_empty()).await
    }

    /// No list shows a blob whose header is rotten wherever it lies, be it lost or left by a broken write. It holds up no repair in place.
    pub(super) async fn mends_beside_an_unlisted_blob(&mut self, is_lost: bool) -> Verdict {
        self.place_slot(HOME);
        let (layout, own) = (self.layout(), self.own());
        let (former, mended) = (self.file(own).await, self.put_sized(512, &layout).await);
        self.reference(mended);
        let (holders, end) = (if is_lost { layout } else { vec![own] }, former.used_bytes());
        let unlisted = self.put_sized(512, &holders).await;
        if is_lost {
            self.reference(unlisted);
        }
        for ((drive, slot), blob, at) in holders.into_iter().map(|file| (file, unlisted, end)).chain([(own, mended, end - 512)]) {
            done("rot", self.platter(drive).clone().rot(&drive::file_name(self.address(slot)), at, 1, &mut self.random))?;
            same("whether a rotten shard is served", self.file((drive, slot)).await.read(blob, 0, 1).await.is_ok(), false)?;
        }
        self.fill().await;
        self.outcome().await?.map_err(|failure| format!("the fill is abandoned: {}", failure.why))?;
        done("a read of the other shard", self.file(own).await.read(mended, 0, 1).await)?;
        same("whether lost objects are sought", self.state().is_search_requested(), is_lost)
    }

    /// A slot leaves a drive that answers without a lost blob. It takes along the blocks of that blob that its file still serves.
    pub(super) async fn moves_without_a_lost_blob(&mut self) -> Verdict {
        self.stock_with(2, &self.layout()).await;
        let (has_remains, own, others) = (self.maybe("remains", 2), self.own(), self.others.clone());
        let holders = Vec::from_iter(others[..self.k - 1].iter().copied().chain(has_remains.then_some(own)));
        let gap = self.put_sized(SHARD_BLOCK_BYTES + 700, &holders).await;
        self.reference(gap);
        self.state().rotten_blocks.insert((own.0, gap, 0));
        self.fill().await;
        if !has_remains {
            return self.ends(FilledWithLoss(gap)).await;
        }
        self.outcome().await?.map_err(|failure| format!("the fill is abandoned: {}", failure.why))?;
        let slot = self.file((HOME, self.slot)).await;
        let served = [slot.read(gap, 0, 1).await.is_ok(), slot.read(gap, 1, 1).await.is_ok()];
        same("whether the rotten and the intact block are served", served, [false, true])?;
        same("whether lost objects are sought", self.state().is_search_requested(), true)
    }

    /// A slot moves back for its last copies while its drive answers. A gap alone does not hold it up. Deleted blobs leave such gaps,
    /// because stray slots get no tombstones.
    pub(super) async fn moves_past_a_gap(&mut self) -> Verdict {
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Obstacle {
            None,
            DriveIsNotGone,
            NothingIsGained,
            CurrentFileHasARottenShard,
            TargetHasAnUnreadShard,
        }
        use Obstacle::*;
        let obstacle = self.pick(&[None, None, DriveIsNotGone, NothingIsGained, CurrentFileHasARottenShard, TargetHasAnUnreadShard]);
        self.stock_with(2, &self.layout()).await;
        let (stray, own, target, other) = (self.report_stray(0).await, self.own(), (HOME, self.slot), self.others[self.k].0);
        let gap = match obstacle {
            CurrentFileHasARottenShard => self.store(&[stray, own]).await,
            TargetHasAnUnreadShard => self.store(&[stray, target]).await,
            _ => self.store(&[stray]).await,
        };
        self.state().rotten_blocks.extend([(own.0, gap, 0), (HOME, gap, 0)]);
        if obstacle != NothingIsGained {
            self.store(&[target]).await;
        }
        if obstacle != DriveIsNotGone && self.maybe("another drive has lost its file", 2) {
            self.hide_file(other);
        } else {
            self.silence(other);
            self.state().gone.extend((obstacle != DriveIsNotGone).then_some(other));
        }
        self.fill().await;
        if obstacle != TargetHasAnUnreadShard {
            return self.ends(if obstacle == None { FilledWithLoss(gap) } else { Abandoned }).await;
        }
        same("whether the slot counts as filled", self.outcome().await?.is_ok(), false)?;
        done("a read of the target's shard", self.file(target).await.read(gap, 0, 1).await).map(drop)
    }

    /// No blob is given up because a question about it got no answer, or because a shard does not match its writer's checksum.
    pub(super) async fn doubts_a_gap(&mut self) -> Verdict {
        #[derive(Clone, Copy, Debug)]
        enum Doubt {
            Refused(Call),
            UnknownPartition,
            WrongChecksum,
        }
        use Doubt::*;
        self.stock_with(2, &self.layout()).await;
        let calls = [Call::Named, Call::Bootstrap, Call::LostDrives, Call::LeftOn, Call::LastCopiesOf].map(Refused);
        let doubt = self.pick(&[&calls[..], &[UnknownPartition, WrongChecksum]].concat());
        match doubt {
            Refused(call) => {
                self.store_gap().await;
                self.report_stray(0).await;
                self.state().refused.insert((call, None));
            }
            UnknownPartition => {
                let files = self.others[..self.k - 1].to_vec();
                let blob = self.put(&files).await;
                self.record(GroupId(4), &[blob]);
                self.state().partitions.push(GroupId(4));
            }
            WrongChecksum => {
                let (blob, mut encoded) = (self.new_blob(), self.encode(100));
                encoded.header.shard_checksums[usize::from(self.slot.0)] ^= 1;
                self.write(blob, &encoded, &self.others).await;
                self.reference(blob);
            }
        }
        self.lose_own(matches!(doubt, Refused(Call::LastCopiesOf)));
        self.fill().await;
        self.ends(Abandoned).await
    }

    /// A listed blob counts as deleted if it has gone from all slots that listed it, or from more than there is parity, and their files
    /// are still there.
    pub(super) async fn meets_a_deletion(&mut self) -> Verdict {
        let (k, m, others) = (self.k, self.m, self.others.clone());
        let (listed, gone) = self.pick(&[(k + m - 1, m), (k + m - 1, m + 1), (k + m - 1, k + m - 1), (1, 1), (k, k), (k, 1)]);
        self.stock_with(2, &self.layout()).await;
        let (blob, files_go) = (self.store(&others[..listed]).await, self.maybe("with their files", 4));
        self.lose_own(true);
        self.fill().await;
        self.hold(Call::Batch).await?;
        for file in &others[..gone] {
            match files_go {
                true => self.hide_file(file.0),
                false => done("a deletion", self.file(*file).await.delete(vec![blob]).await)?,
            }
        }
        self.release();
        let deleted = [blob];
        self.ends(if !files_go && (gone == listed || gone > m) { Filled(&deleted) } else { Abandoned }).await
    }

    /// If rot leaves fewer than k whole shards, k blocks in each stripe are enough.
    pub(super) async fn goes_stripe_by_stripe(&mut self) -> Verdict {
        let is_in_place = self.maybe("in place", 3);
        if is_in_place {
            self.place_slot(HOME);
        }
        let (layout, shard_bytes) = (self.layout(), self.pick(&[SHARD_BLOCK_BYTES + 700, 2 * SHARD_BLOCK_BYTES]));
        let blob = self.put_sized(shard_bytes, &layout).await;
        self.reference(blob);
        let (worst, is_lost) = (self.pick(&[0, 1]), !is_in_place && self.maybe("a stripe has too few", 4));
        // In place, the slot's own block is the only way to the worst stripe.
        let in_worst = if is_in_place || is_lost { self.m } else { self.m - 1 };
        let rotten = layout[..in_worst].iter().map(|(drive, _)| (*drive, blob, worst));
        self.state().rotten_blocks.extend(rotten.chain([(layout[in_worst].0, blob, 1 - worst), (HOME, blob, 1 - worst)]));
        if !is_in_place {
            self.lose_own(true);
        }
        self.fill().await;
        if !is_lost && self.maybe("reads fail for a while", 2) {
            self.hold(Call::LaterBlock).await?;
            self.state().unreadable = Some(blob);
            self.release();
            sleep(secs(1)).await;
            self.state().unreadable = None;
        }
        self.ends(if is_lost { FilledWithLoss(blob) } else { Filled(&[]) }).await
    }
}
