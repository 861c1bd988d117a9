//! Cases of checking records. An object is reported as lost exactly if that is proved, and until it is deleted or readable.

use super::bench::{Bench, NEVER, PARTITIONS, SPARE, place, secs};
use super::blobs::RecordKey;
use super::groups::bucket_name;
use super::script::Call;
use crate::{Verdict, demand, done, same};
use futures::FutureExt;
use metadata::{StoredEntry, StoredPosition};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, DriveId, GroupId, VolumeId};
use rand::RngExt;
use repair::{CheckAccess, LostObject};
use sim_base::log;
use std::collections::BTreeSet;

/// In seconds. An eighth of it lies before the first walk, between two checks, and before an incomplete walk is repeated.
const ROUND: u64 = 64;
const EIGHTH: u64 = ROUND / 8;
/// In seconds. A leader asks a partition without losses for its rows every 10 s, so its report may lag by that much.
const REPORT_LAG: u64 = 12;
/// Names that are kept for a partition.
const NAMES_MAX: usize = 64;

fn names_max() -> usize {
    runtime::shrinkable("named-losses", NAMES_MAX, 1)
}

impl Bench {
    fn prove(&mut self, round: u64, led: &[GroupId]) {
        let led = led.to_vec();
        self.tasks.push(self.keeper.prove_records(secs(round), move || led.clone()));
    }

    /// Whether the node counts exactly the objects of these records, and names as many of them as it may.
    fn reports(&self, lost: &[RecordKey], drive: Option<DriveId>) -> bool {
        let (told, state) = (self.keeper.losses().told(), self.state());
        let partitions: BTreeSet<GroupId> = lost.iter().map(|(partition, _)| *partition).collect();
        told.iter().map(|losses| losses.partition).eq(partitions)
            && told.iter().all(|losses| {
                let records = lost.iter().filter(|(partition, _)| *partition == losses.partition).map(|key| &state.records[key]);
                let objects: BTreeSet<(String, &String)> = records.map(|record| (bucket_name(record.bucket), &record.key)).collect();
                let named: BTreeSet<(String, &String)> = losses.some.iter().map(|object| (object.bucket.clone(), &object.key)).collect();
                let blames = |object: &LostObject| object.drives.iter().copied().eq(drive);
                losses.objects == objects.len() as u64
                    && named.len() == objects.len().min(names_max())
                    && named.is_subset(&objects)
                    && losses.some.iter().all(blames)
            })
    }

    async fn comes_to_report(&self, seconds: u64, lost: &[RecordKey], drive: Option<DriveId>) -> Verdict {
        let what = format!("the objects of {} records are reported", lost.len());
        let reported = self.within(seconds + REPORT_LAG, &what, |bench| bench.reports(lost, drive)).await;
        reported.map_err(|text| format!("{text}: {:?}", self.keeper.losses().told()))
    }

    async fn reports_nothing(&self, seconds: u64) -> Verdict {
        let knows_none =
            |bench: &Bench| bench.keeper.losses().told().is_empty() && bench.state().losses.values().all(|rows| rows.lost.is_empty());
        self.throughout(seconds, "no loss is reported or recorded", knows_none).await
    }

    /// After a fill without `blob`, the leader of its object's partition finds that long before its next walk. The first try may fail.
    pub(super) async fn seeks_the_loss(&mut self, blob: BlobId, lost: Option<DriveId>) -> Verdict {
        let record = self.state().records.iter().find(|(_, record)| record.blobs[0].blob == blob).map(|(key, _)| key.clone());
        let record = record.expect("it is referenced");
        self.prove(NEVER, &[record.0]);
        if self.maybe("its partition is silent at first", 2) {
            self.state().refused.insert((Call::Stored, Some(record.0.0)));
            self.reports_nothing(2).await?;
            self.state().refused.clear();
        }
        // A search pauses for 10 s before it judges. A comparison of the new slot may request a second one.
        self.comes_to_report(15, &[record], lost).await?;
        self.within(45, "the search ends", |bench| !bench.keeper.losses().is_seeking()).await
    }

    /// Count, names and drives are right in each round. Slots that lack a readable blob count as damaged, and no others.
    pub(super) async fn reports_losses(&mut self) -> Verdict {
        let (k, layout, led) = (self.k, self.layout(), &PARTITIONS[..2]);
        self.stock().await;
        let lost_drive = self.maybe("a drive is declared lost", 2).then(|| self.own().0);
        if let Some(drive) = lost_drive {
            self.silence(drive);
            self.state().lost.push(drive);
        }
        let unusable = self.pick(&[None, Some(true), Some(false)]);
        let error = |is_absent| if is_absent { storage::Error::NotFound } else { storage::Error::Corrupt { detail: String::new() } };
        self.state().failing.extend(unusable.map(|is_absent| (layout[k].0, error(is_absent))));
        let (bruised, foreign) = (self.put(&layout[..k]).await, self.new_blob());
        self.record(led[1], &[bruised]);
        let foreign = self.record(PARTITIONS[2], &[foreign]);

        let mut lost = Vec::new();
        let is_vast = names_max() > 1 && self.maybe("more than can be named", 5);
        for _ in 0..if is_vast { NAMES_MAX + 2 } else { self.random.random_range(1..=4) } {
            let holders = if is_vast { 0 } else { k - 1 };
            let mut blobs = vec![self.put(&layout[..holders]).await];
            if !is_vast && self.random.random() {
                let whole = self.put(&layout).await;
                blobs.insert(self.random.random_range(0..2), whole);
            }
            let partition = led[usize::from(!is_vast && self.random.random_ratio(1, 4))];
            lost.push(self.record(partition, &blobs));
        }
        if !is_vast && names_max() > 1 {
            // A second part of an object is no second loss.
            let (partition, at) = (lost[0].0, StoredPosition { part: 2, ..lost[0].1.clone() });
            let part = StoredEntry { at: at.clone(), ..self.state().records[&lost[0]].clone() };
            self.state().records.insert((partition, at.clone()), part);
            lost.push((partition, at));
        }
        self.prove(ROUND, led);
        self.comes_to_report(if is_vast { 10 } else { 7 } * EIGHTH, &lost, lost_drive).await?;
        if is_vast {
            return Ok(());
        }
        self.throughout(ROUND + 4 * EIGHTH, "the report stays the same", |bench| bench.reports(&lost, lost_drive)).await?;
        for (nth, file) in layout.iter().enumerate() {
            let is_spared = nth < k || self.state().failing.contains_key(&file.0);
            same(&format!("whether slot {} is intact", file.1), self.file(*file).await.digest().intact, is_spared)?;
        }

        // The name of a deleted object makes room for another one.
        let named = self.keeper.losses().told().remove(0).some.remove(0).key;
        self.state().records.retain(|key, record| record.key != named && *key != foreign);
        lost.retain(|key| self.state().records.contains_key(key));
        self.comes_to_report(8 * EIGHTH, &lost, lost_drive).await?;
        self.state().records.clear();
        self.comes_to_report(4 * EIGHTH, &[], None).await
    }

    /// Nothing is reported without the whole proof. What was in doubt is checked again after an eighth of a round.
    pub(super) async fn doubts_a_loss(&mut self) -> Verdict {
        #[derive(Clone, Copy, Debug)]
        enum Doubt {
            SilentSlot,
            Work,
            LastCopies,
            Refused(Call),
            Deleted,
            Replaced,
            Rebuilt,
            Moved,
        }
        use Doubt::*;
        let calls = [Call::LastCopiesOf, Call::LostDrives, Call::Stored, Call::Volume, Call::VolumeAndWork].map(Refused);
        let doubt = self.pick(&[&calls[..], &[SilentSlot, Work, LastCopies, Deleted, Replaced, Rebuilt, Moved]].concat());
        let (layout, own, moved) = (self.layout(), self.own(), (SPARE, self.slot));
        self.stock_with(0, &layout).await;
        let (blob, whole) = (self.put(&[&layout[..self.k - 1], &[moved]].concat()).await, self.put(&layout).await);
        let record = self.reference(blob);
        self.reference(whole);
        self.prove(ROUND, &[record.0]);
        match doubt {
            SilentSlot => self.silence(own.0),
            Work => self.begin_work(SPARE),
            LastCopies => self.state().copies.push((self.slot, place(SPARE))),
            Refused(call) => self.refuse(call),
            Deleted | Replaced | Rebuilt | Moved => {
                // The second check begins.
                self.hold(Call::VolumeAndWork).await?;
                let whole = self.blob_ref(whole);
                match doubt {
                    Deleted => _ = self.state().records.remove(&record),
                    Replaced => self.state().records.get_mut(&record).expect("it was stored").blobs = vec![whole],
                    Rebuilt => self.write(blob, &self.blobs[&blob], &[own]).await,
                    _ => {
                        self.hold(Call::Held).await?;
                        self.move_slot(SPARE);
                    }
                }
                self.release();
                return self.reports_nothing(EIGHTH).await;
            }
        }
        // A request to the leader fails only after 30 s. In the first check, the walk would then rest for four times as long.
        let is_slow = matches!(doubt, Refused(Call::LastCopiesOf));
        if is_slow {
            self.lift_obstacles();
            self.hold(Call::VolumeAndWork).await?;
            self.refuse(Call::LastCopiesOf);
            self.release();
        }
        self.reports_nothing(if is_slow { 32 } else { 3 * EIGHTH + 2 }).await?;
        self.lift_obstacles();
        self.comes_to_report(4 * EIGHTH, &[record], None).await
    }

    /// A lost command has undone a deletion that had reached some slots. The blob is recorded as short, unless it is lost.
    pub(super) async fn records_what_lacks_shards(&mut self) -> Verdict {
        let layout = self.layout();
        let partition = self.some_partition();
        self.stock().await;
        let short = self.put(&layout).await;
        let lost = self.put(&layout).await;
        for (blob, tombstones) in [(short, self.pick(&[1, self.m])), (lost, self.m + 1)] {
            for file in &layout[..tombstones] {
                done("a deletion", self.file(*file).await.delete(vec![blob]).await)?;
            }
        }
        self.record(partition, &[short]);
        let record = self.record(partition, &[lost]);
        self.prove(ROUND, &[partition]);
        self.comes_to_report(4 * EIGHTH, &[record], None).await?;
        let is_recorded = |bench: &Bench| bench.state().losses[&partition].short.iter().eq([&short]);
        self.within(2 * EIGHTH, "the short blob alone is recorded as short", is_recorded).await
    }

    /// A loss that is found below the base level could raise no doubt. So the first look and all searches wait for the rise.
    pub(super) async fn checks_only_at_the_base(&mut self) -> Verdict {
        self.state().is_below_base = true;
        let are_writes_refused = || std::future::ready(false).boxed();
        let node = CheckAccess { led: Box::new(Vec::new), disks: Box::new(Vec::new), are_writes_refused: Box::new(are_writes_refused) };
        self.tasks.push(self.keeper.take_first_look(node));
        self.keeper.losses().resume_seeking();
        self.prove(NEVER, &[]);
        let asks_nothing = |bench: &Bench| [Call::Stored, Call::Losses].into_iter().all(|call| bench.state().count(call) == 0);
        self.throughout(10, "no partition is checked or asked for a search", asks_nothing).await?;
        self.state().is_below_base = false;
        self.within(10, "the first look begins", |bench| bench.state().count(Call::Stored) > 0).await?;
        self.within(10, "all partitions owe a search", |bench| bench.state().is_search_requested()).await
    }

    /// The shards are whole, but of another blob that got the same id. They are read because their slots count as damaged.
    pub(super) async fn reports_a_reused_id(&mut self) -> Verdict {
        let layout = self.layout();
        let blob = self.put(&layout).await;
        let record = self.reference(blob);
        self.state().records.get_mut(&record).expect("it was stored").blobs[0].checksum ^= 1;
        self.state().damaged.extend(layout.iter().map(|(drive, _)| *drive));
        self.prove(ROUND, &[record.0]);
        self.comes_to_report(4 * EIGHTH, &[record], None).await
    }

    /// Damaged slots are counted block by block. A lost object stays lost until its shards were read.
    pub(super) async fn counts_blocks(&mut self) -> Verdict {
        let (layout, shard_bytes) = (self.layout(), self.pick(&[700, SHARD_BLOCK_BYTES + 700]));
        let blob = self.put_sized(shard_bytes, &layout).await;
        let record = self.reference(blob);
        // An object in a volume that does not answer hides no other, and is no loss.
        let distant = self.new_blob();
        let distant = self.record(record.0, &[distant]);
        let volume = self.pick(&[VolumeId(1), VolumeId(99)]);
        self.state().records.get_mut(&distant).expect("it was stored").blobs[0].volume = volume;
        let worst = if shard_bytes > SHARD_BLOCK_BYTES { self.pick(&[0, 1]) } else { 0 };
        let is_readable = self.maybe("each stripe has k blocks", 2);
        let damaged = &layout[..=self.m];
        self.state().damaged.extend(damaged.iter().map(|(drive, _)| *drive));
        self.state().rotten_blocks.extend(damaged[1..].iter().map(|(drive, _)| (*drive, blob, worst)));
        self.state().rotten_blocks.insert((damaged[0].0, blob, if is_readable { 1 - worst } else { worst }));
        self.prove(ROUND, &[record.0]);
        if is_readable {
            if self.maybe("reads fail", 2) {
                self.state().refused.insert((Call::Read, Some(layout[self.m + 1].0.0)));
            }
            return self.reports_nothing(4 * EIGHTH).await;
        }
        let (lost, warnings) = ([record], log::warnings().count);
        self.comes_to_report(4 * EIGHTH, &lost, None).await?;
        demand(log::warnings().count > warnings, || "the log does not show the loss".to_owned())?;
        // A node forgets its rot when it restarts.
        self.state().damaged.clear();
        if let Some(call) = self.pick(&[None, Some(Call::Held), Some(Call::Stored)]) {
            self.refuse(call);
        }
        self.throughout(EIGHTH + 2, "the report stands", |bench| bench.reports(&lost, None)).await?;
        self.lift_obstacles();
        self.state().rotten_blocks.clear();
        self.comes_to_report(EIGHTH + 2, &[], None).await
    }
}
