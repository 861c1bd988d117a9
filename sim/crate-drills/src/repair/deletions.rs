//! Cases of garbage collection and of the audit. The scripted slots judge each tombstone, and the partitions each entry that leaves.

use super::bench::{Bench, NODE, PARTITIONS, SPARE, place, secs};
use super::script::Call;
use crate::{Verdict, demand, same};
use control::settings::{Behaviour, LiveSettings};
use metadata::{Garbage, GarbageId};
use protocol::layout::SlotAddress;
use protocol::{BlobId, BlobRef, BucketId, GroupId, Home, Revision, Volume, VolumeId, VolumeState};
use rand::RngExt;
use rand::seq::IndexedRandom;
use repair::{Auditor, Collector};
use runtime::time::{Instant, now, sleep, sleep_until};
use sim_base::log;
use std::collections::BTreeSet;

/// In seconds: the shortest grace period, and the time in which a due entry of two steps is collected.
const GRACE: u64 = 8;
const COLLECTED: u64 = 10;
/// In seconds: a round of the audit, and the time between finding an orphan and each try to delete it.
const ROUND: u64 = 32;
const AFTER: u64 = 4;

impl Bench {
    /// A second volume with its files. It differs in the case's slot, which lies on the spare drive.
    async fn add_volume(&self, state: VolumeState) -> VolumeId {
        let id = VolumeId(self.volume.0 + 1);
        let mut volume = Volume { id, state, ..self.state().volumes[&self.volume].clone() };
        volume.slots[usize::from(self.slot.0)] = place(SPARE);
        for (drive, slot) in [&self.others[..], &[(SPARE, self.slot)]].concat() {
            self.file_at(drive, SlotAddress { volume: id, ..self.address(slot) }).await;
        }
        self.state().volumes.insert(id, volume);
        id
    }

    /// Queues an entry of one or two steps, with blobs in these volumes. They may be deleted `from` then on.
    pub(super) fn queue(&mut self, partition: GroupId, volumes: &[VolumeId], from: Option<Instant>) {
        let steps = self.random.random_range(1..=2);
        self.queue_steps(steps, partition, volumes, from);
    }

    fn queue_steps(&mut self, steps: u16, partition: GroupId, volumes: &[VolumeId], from: Option<Instant>) {
        self.state().revision += 1;
        let id = GarbageId { revision: Revision(self.state().revision), ordinal: 0 };
        for through in 1..=steps {
            let blobs: Vec<BlobRef> =
                volumes.iter().map(|&volume| BlobRef { volume, blob: self.new_blob(), bytes: 1, checksum: 0 }).collect();
            let (mut state, home) = (self.state(), Home { bucket: BucketId(1), key_hash: 1 });
            state.deletable.extend(blobs.iter().filter_map(|named| Some((named.blob, from?))));
            state.queue.push((partition, Garbage { id, home, blobs, through, more: through < steps }));
        }
    }

    pub(super) fn collector(&self) -> Collector {
        Collector {
            control: self.control.clone(),
            storage: self.storage.clone(),
            walks: self.walks.clone(),
            live: LiveSettings::fixed(Behaviour { collect_after: secs(GRACE), ..Behaviour::default() }),
            check: Default::default(),
        }
    }

    /// Starts the auditor. Both times are in seconds.
    pub(super) fn audit(&mut self, round: u64, after: u64) {
        let (control, storage, walks) = (self.control.clone(), self.storage.clone(), self.walks.clone());
        let (partitions, round, after) = (PARTITIONS.into(), secs(round), secs(after));
        self.tasks.push(Auditor { node: NODE, control, storage, walks, partitions, round, after }.run(Default::default()));
    }

    /// Entries that must stay hold up no others, even if they fill all pages of a round. Their volume is tried again after 5 s, and the
    /// pause doubles until a try succeeds.
    pub(super) async fn collects_a_long_queue(&mut self) -> Verdict {
        self.stock_with(0, &self.layout()).await;
        let (troubled, calm, silent, partition) = (self.volume, self.add_volume(VolumeState::Open).await, self.own().0, PARTITIONS[0]);
        let is_long = runtime::shrinkable("garbage-page", false, true) && self.maybe("beyond a round", 2);
        self.silence(silent);
        (0..if is_long { 64 * 16 + 5 } else { 1 }).for_each(|_| self.queue(partition, &[troubled], Some(now())));
        // A large object does not wait for another round after each step.
        self.queue_steps(if is_long { 2 } else { 20 }, partition, &[calm], Some(now()));
        self.tasks.push(self.collector().run(move || vec![partition], BTreeSet::new));
        let is_calm_collected = |bench: &Bench| bench.state().queue.last().is_some_and(|(_, step)| step.blobs[0].volume == troubled);
        self.within(GRACE + 2 * COLLECTED, "the last entry is collected", is_calm_collected).await?;
        if is_long {
            return Ok(());
        }
        // The first tries are 5, 10, 20 and 40 s apart, or a round more.
        sleep(secs(50)).await;
        same("the tries in a minute", self.state().count_at(Call::Bury, silent.0), 4)?;
        self.lift_obstacles();
        self.within(40 + COLLECTED, "all is collected", |bench| bench.state().queue.is_empty()).await?;
        self.silence(silent);
        self.queue(partition, &[troubled], Some(now()));
        let tries = self.state().count_at(Call::Bury, silent.0);
        self.within(GRACE + COLLECTED + 5, "a new failure is tried again", |bench| bench.state().count_at(Call::Bury, silent.0) > tries + 1)
            .await
    }

    /// Candidates are bounded over all volumes, and wait for longer than a round. The log tells the count and size of what is deleted.
    pub(super) async fn audits_many_orphans(&mut self) -> Verdict {
        // No other case has these volumes, so the log tells them apart.
        let (former, step, each) =
            (self.volume, self.random.random_range(1 << 20..1 << 40), runtime::shrinkable("audit-candidates", 9, 60));
        let (layout, mut volumes) = (self.layout(), Vec::new());
        for _ in 0..2 {
            let (volume, mut blobs, mut bytes) = (self.next_volume(step), Vec::new(), 0);
            self.stock_with(1, &layout).await;
            for nth in 0..each {
                let holders = &layout[..if nth < layout.len() { nth + 1 } else { 1 }];
                blobs.push(self.put_sized(1000, holders).await);
                bytes += 1000 * holders.len() as u64;
            }
            self.state().deletable.extend(blobs.iter().map(|blob| (*blob, now() + secs(40))));
            volumes.push((volume, blobs, bytes));
        }
        self.state().volumes.remove(&former);
        self.audit(20, 40);
        let deleted = |bench: &Bench| -> usize {
            volumes.iter().map(|(volume, blobs, _)| blobs.iter().filter(|blob| bench.state().is_buried(*volume, **blob)).count()).sum()
        };
        sleep(secs(85)).await;
        same("the orphans that one round has found", deleted(self), (2 * each).min(100))?;
        sleep(secs(if 2 * each > 100 { 60 } else { 0 })).await;
        same("the orphans that are deleted in the end", deleted(self), 2 * each)?;
        volumes.iter().try_for_each(|(volume, _, bytes)| {
            let told = ["blobs", "bytes"].map(|field| log::sum_of_repair(*volume, field));
            demand(told[0] == each as u64 && told[1].abs_diff(*bytes) < bytes / 100, || {
                format!("the log tells {told:?} of {each} blobs and {bytes} bytes")
            })
        })
    }

    /// Entries wait for the grace period and the oldest read. Those of a volume in trouble stay, and hold up no others.
    pub(super) async fn collects(&mut self) -> Verdict {
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Trouble {
            None,
            ReadsAreUnknown,
            SilentSlot,
            Work,
            WorkBeginsMeanwhile,
            SlotMovesMeanwhile,
            SilentPartition,
        }
        use Trouble::*;
        let trouble = self.pick(&[None, ReadsAreUnknown, SilentSlot, Work, WorkBeginsMeanwhile, SlotMovesMeanwhile, SilentPartition]);
        let (reading, is_recovered) = (self.pick(&[0, 12]), self.maybe("a partition was recovered", 2));
        self.stock_with(0, &[self.layout(), vec![(SPARE, self.slot)]].concat()).await;
        let (troubled, calm) = (self.volume, self.add_volume(VolumeState::Open).await);
        let [first, second, spared] = PARTITIONS;
        self.state().reading_ms = reading * 1000;
        match trouble {
            ReadsAreUnknown => self.refuse(Call::Reading),
            SilentSlot => self.silence(self.own().0),
            Work => self.begin_work(SPARE),
            SilentPartition => _ = self.state().refused.insert((Call::Lifecycles, Some(first.0))),
            None | WorkBeginsMeanwhile | SlotMovesMeanwhile => {}
        }
        let led = move || if is_recovered { vec![first, spared, second] } else { vec![first, second] };
        self.tasks.push(self.collector().run(led, move || BTreeSet::from_iter(is_recovered.then_some(spared))));
        // It may have notes that are old enough, and must not apply them to later entries.
        sleep(secs(self.pick(&[0, GRACE + reading + 3]))).await;
        self.queue(spared, &[calm], Option::None);
        for wave in 0..3 {
            let from = (trouble != ReadsAreUnknown).then(|| now() + secs(GRACE + reading));
            // The first page of the queue may be full of entries that must stay.
            for _ in 0..if wave == 0 { self.pick(&[1, 17]) } else { 0 } {
                self.queue(first, &[troubled], from);
            }
            self.queue(first, &[calm], from);
            self.queue(second, &[calm, troubled], from);
            self.queue(second, &[calm], from);
            sleep(secs(if wave < 2 { 3 } else { 0 })).await;
        }
        if matches!(trouble, WorkBeginsMeanwhile | SlotMovesMeanwhile) {
            self.hold(Call::Bury).await?;
            if trouble == WorkBeginsMeanwhile {
                self.begin_work(SPARE)
            } else {
                self.move_slot(SPARE)
            }
            self.release();
        }
        let may_stay = |(partition, step): &(GroupId, Garbage)| match trouble {
            _ if *partition == spared => true,
            None | ReadsAreUnknown => false,
            SilentPartition => *partition == first,
            _ => step.blobs.iter().any(|named| named.volume == troubled),
        };
        if trouble == ReadsAreUnknown {
            sleep(secs(GRACE + COLLECTED)).await;
            let mut state = self.state();
            let blobs: Vec<BlobRef> = state.queue.iter().filter(|(of, _)| *of != spared).flat_map(|(_, step)| step.blobs.clone()).collect();
            state.deletable.extend(blobs.iter().map(|named| (named.blob, now())));
            state.refused.clear();
        }
        self.within(GRACE + reading + COLLECTED, "all is collected that can be", |bench| bench.state().queue.iter().all(may_stay)).await?;
        self.lift_obstacles();
        self.within(30 + COLLECTED, "the rest is collected", |bench| bench.state().queue.iter().all(|(of, _)| *of == spared)).await
    }

    /// Orphans of sealed volumes are deleted by one node, after the delay and the floors, and only while everything answers.
    pub(super) async fn audits(&mut self) -> Verdict {
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Trouble {
            None,
            LateCommit,
            FirstSlotIsElsewhere,
            SilentSlot,
            Refused(Call),
            Work,
            WorkBeginsMeanwhile,
            Reopened,
            UnknownPartition,
            RecoveredPartition,
            PartitionsGoBack,
        }
        use Trouble::*;
        let troubles = [
            None,
            LateCommit,
            FirstSlotIsElsewhere,
            SilentSlot,
            Work,
            WorkBeginsMeanwhile,
            Reopened,
            UnknownPartition,
            RecoveredPartition,
            PartitionsGoBack,
        ];
        let trouble = self.pick(&[&troubles[..], &[Call::Named, Call::Settle, Call::Bury].map(Refused)].concat());
        let layout = self.layout();
        self.stock().await;
        self.state().revision = 5;
        let mut orphans = Vec::new();
        for _ in 0..self.random.random_range(2..7) {
            let holders = self.random.random_range(2..=layout.len());
            orphans.push(self.put(&layout[..holders]).await);
        }
        let open = SlotAddress { volume: self.add_volume(VolumeState::Open).await, ..self.address(self.slot) };
        if trouble == FirstSlotIsElsewhere {
            let neighbour = self.start_neighbour().await;
            self.change_volume(|volume| volume.slots[0].node = neighbour);
        }
        self.audit(ROUND, AFTER);
        if trouble == FirstSlotIsElsewhere {
            self.throughout(ROUND + 5, "the other node audits", |bench| bench.state().count(Call::Named) == 0).await?;
            let first = self.state().volumes[&self.volume].slots[0].drive;
            self.silence(first);
        }
        self.hold(Call::Named).await?;
        self.release();
        let found = now();
        // The audit rests after a page for four times as long as it was held.
        sleep(secs(2)).await;
        match trouble {
            None | FirstSlotIsElsewhere => {}
            SilentSlot => self.silence(layout[0].0),
            Refused(call) => self.refuse(call),
            Work => self.begin_work(SPARE),
            Reopened => self.change_volume(|volume| volume.state = VolumeState::Open),
            UnknownPartition => self.state().partitions.push(GroupId(4)),
            RecoveredPartition => self.recover_partition(),
            PartitionsGoBack => self.state().revision -= 1,
            LateCommit | WorkBeginsMeanwhile => self.hold(Call::Settle).await?,
        }
        let candidates = orphans.clone();
        if trouble == LateCommit {
            let committed = *orphans.choose(&mut self.random).expect("there are some");
            self.reference(committed);
            orphans.retain(|blob| *blob != committed);
        } else if trouble == WorkBeginsMeanwhile {
            self.begin_work(SPARE);
        }
        let mut deleted_within = 2 * AFTER;
        if !matches!(trouble, None | LateCommit) {
            self.release();
            // The fifth try comes after the first of these times. After the second it takes another round, which may be another node's.
            let lasts = self.pick(&[5 * AFTER - 1, if trouble == FirstSlotIsElsewhere { AFTER } else { ROUND - 1 }]);
            deleted_within += if lasts < 5 * AFTER { 0 } else { ROUND };
            sleep_until(found + secs(lasts)).await;
            if trouble == PartitionsGoBack {
                return Ok(());
            }
            self.lift_obstacles();
            self.change_volume(|volume| volume.state = VolumeState::Sealed);
        }
        self.state().deletable.extend(orphans.iter().map(|blob| (*blob, found + secs(AFTER))));
        let deadline = now() + secs(deleted_within);
        self.hold(Call::Bury).await?;
        demand(now() < deadline, || format!("the orphans stay for over {deleted_within} s"))?;
        self.has_floors(&orphans, &candidates)?;
        self.release();
        self.within(2, "all slots have tombstones", |bench| orphans.iter().all(|blob| bench.state().is_buried(bench.volume, *blob)))
            .await?;
        demand(!self.file_at(SPARE, open).await.fence_state().1, || "a slot of an open volume is fenced".to_owned())
    }

    /// Every partition refuses the orphans, and no blob that is newer than all candidates of its writer.
    fn has_floors(&self, orphans: &[BlobId], candidates: &[BlobId]) -> Verdict {
        let state = self.state();
        for (partition, blob) in PARTITIONS.into_iter().flat_map(|partition| orphans.iter().map(move |blob| (partition, blob))) {
            let floor = state.floors.get(&(partition, blob.writer)).copied().unwrap_or(0);
            let is_covered = candidates.iter().any(|other| other.writer == blob.writer && other.counter >= floor);
            demand(floor >= blob.counter && is_covered, || {
                format!("blob {blob} is deleted at a floor of {floor} in partition {partition}")
            })?;
        }
        Ok(())
    }
}
