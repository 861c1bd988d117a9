//! Leads one slot on a spare drive through several lives of its process: writes, indexes, reclaimed space, crashes, rot, rebuilds, and at
//! last its removal.

use super::bench::unpaced;
use super::shards::{AT, SCHEME, ShardModel, UNKNOWN, blocks, kind, send};
use crate::{Verdict, demand, done, same};
use drive::inspect::{RecordView, SlotView};
use drive::{Drive, Operation, Slot, file_name};
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{BlobId, Epoch, Scheme, VolumeId};
use rand::RngExt;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Open};
use runtime::side::{FaultMark, Machine, SimDrive};
use runtime::time::timeout;
use sim_base::outsider::Outsider;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const LIVES: usize = 5;
const STEPS: usize = 9;
/// A pass over the slot ends in this time.
const PASS: Duration = Duration::from_millis(300);
/// After so many deletions a pass reclaims runs of deleted shards that are this long.
const DELETED_MIN: usize = 8;
const RUN_BYTES_MIN: u64 = 8192;
/// Where the two copies of a slot's header lie.
const HEADERS: [u64; 2] = [0, 4096];
/// So many bytes at the beginning of an index are checked when it is opened.
const INDEX_FIELDS_BYTES: u64 = 48;

struct SlotDrill {
    platter: SimDrive,
    random: ChaCha12Rng,
    model: ShardModel,
    /// Writes that were under way when power failed.
    in_doubt: Vec<Operation>,
    /// A copy of the slot's header rotted.
    header_rotted: bool,
    /// The record of this shard rotted where the next start reads it.
    record_rotted: Option<BlobId>,
    /// What the slot went through, for people.
    story: Vec<&'static str>,
}

pub(crate) async fn run(random: ChaCha12Rng) -> Verdict {
    let platter = SimDrive::new("the spare drive", 64 << 30);
    let machine = Machine::start("drill", Outsider::Drill.address(), vec![platter.clone()], std::future::pending::<()>);
    let mut model = ShardModel::default();
    model.epoch = 2;
    let mut drill =
        SlotDrill { platter, random, model, in_doubt: Vec::new(), header_rotted: false, record_rotted: None, story: Vec::new() };
    for life in 0..=LIVES {
        let verdict;
        (verdict, drill) = machine.spawn(async move { (drill.live(life).await, drill) }).await;
        if drill.in_doubt.is_empty() && drill.random.random() {
            machine.kill();
        } else {
            machine.cut_power(&mut drill.random);
        }
        verdict.map_err(|text| format!("{text} (after: {})", drill.story.join(", ")))?;
        machine.restart();
    }
    Ok(())
}

impl SlotDrill {
    async fn mount(&self) -> Result<Arc<Drive>, String> {
        let disk = self.platter.mount();
        let opening = disk.clone();
        disk::run(&disk, move || Drive::open(opening)).await.map(Arc::new).map_err(|error| error.to_string())
    }

    async fn live(&mut self, life: usize) -> Verdict {
        self.story.push("a start");
        let drive = self.mount().await?;
        if life == LIVES {
            return self.stays_removed(&drive).await;
        } else if life == 0 {
            done("the creation", drive.create_slot(AT, Epoch(self.model.epoch), SCHEME).await)?;
        }
        self.recover(&drive).await?;
        for _ in 0..STEPS {
            let slot = done("the slot", drive.slot(AT))?;
            match self.random.random_range(0..16) {
                0..3 => self.reclaim(&drive, &slot).await?,
                3 | 4 => self.rot_index(),
                5 => self.rot_shard(&drive, &slot).await?,
                6 => self.ask_drive(&drive, &slot).await?,
                _ => self.write(&slot).await?,
            }
            let slot = done("the slot", drive.slot(AT))?;
            // Not always: a question would find a rotten index before a write does.
            if self.random.random_bool(0.4) {
                self.model.compare(&slot, 3, &mut self.random).await?;
            }
        }
        let slot = done("the slot", drive.slot(AT))?;
        self.model.compare(&slot, usize::from(u8::MAX), &mut self.random).await?;
        if life == LIVES - 1 { self.remove(&drive, slot).await } else { self.end(&drive, &slot).await }
    }

    /// Send writes at once, so that they share syncs.
    async fn write(&mut self, slot: &Arc<Slot>) -> Verdict {
        self.story.push("writes");
        let (mut operations, mut expected) = (Vec::new(), Vec::new());
        for _ in 0..self.random.random_range(1..=12) {
            let operation = self.model.draw(operations.last(), &mut self.random);
            expected.push(self.model.take(&operation));
            operations.push(operation);
        }
        let outcomes = join_all(operations.into_iter().map(|operation| send(slot, operation))).await;
        same("the outcomes of writes", outcomes.iter().map(kind).collect(), expected)
    }

    async fn one(&mut self, slot: &Arc<Slot>, operation: Operation) -> Verdict {
        let expected = self.model.take(&operation);
        same("the outcome of a write", kind(&send(slot, operation).await), expected)
    }

    async fn fence(&mut self, slot: &Arc<Slot>) -> Verdict {
        self.one(slot, Operation::Fence { epoch: Epoch(self.model.epoch + 1) }).await
    }

    /// The intact records from the start of the file.
    fn records(&self) -> Vec<RecordView> {
        let Ok(file) = self.platter.inspect().open(&file_name(AT), Open::Existing) else { return Vec::new() };
        let Ok(Ok(view)) = SlotView::open(&*file) else { return Vec::new() };
        let at = |offset| view.record(&*file, offset).ok().flatten();
        std::iter::successors(at(SlotView::RECORDS_START), |record| at(record.offset + record.bytes)).collect()
    }

    /// Let the drive write an index and reclaim space, sometimes after many deletions.
    async fn reclaim(&mut self, drive: &Arc<Drive>, slot: &Arc<Slot>) -> Verdict {
        self.story.push("a pass");
        if self.model.living.len() > DELETED_MIN + 2 && self.random.random() {
            let operation = self.model.bury(DELETED_MIN.max(self.model.living.len() / 2), &mut self.random);
            self.one(slot, operation).await?;
        }
        self.fence(slot).await?;
        let _ = timeout(PASS, drive.clone().keep_indexes()).await;
        // A larger catalog may wait for more changes.
        if std::mem::take(&mut self.model.deleted) < DELETED_MIN || self.model.living.len() + self.model.dead.len() > 16 * DELETED_MIN {
            return Ok(());
        }
        demand(self.files().iter().any(|name| name.ends_with(".index")), || "no index is written".to_owned())?;
        // A small step ends within a run, and leaves its last shards as they are.
        if runtime::shrinkable("hole-bytes", false, true) {
            return Ok(());
        }
        let is_dead = |record: &RecordView| record.shard.as_ref().is_some_and(|shard| self.model.dead.contains(&shard.address.blob));
        let records = self.records();
        let left = records.windows(2).find(|pair| pair.iter().all(is_dead) && pair[0].bytes + pair[1].bytes >= RUN_BYTES_MIN);
        left.map_or(Ok(()), |pair| Err(format!("the run of deleted shards at byte {} is not reclaimed", pair[0].offset)))
    }

    fn files(&self) -> Vec<String> {
        self.platter.files().into_iter().map(|file| file.name).filter(|name| name.starts_with("slots/")).collect()
    }

    /// An index is only a cache: no answer may change.
    fn rot_index(&mut self) {
        for file in self.platter.files().into_iter().filter(|file| file.name.ends_with(".index") && file.bytes > 0) {
            self.story.push("rot in the index");
            let within = if self.random.random_ratio(1, 3) { INDEX_FIELDS_BYTES } else { file.bytes };
            // It stood there a moment ago.
            let _ = self.platter.rot(&file.name, self.random.random_range(0..within), 1, &mut self.random);
        }
    }

    /// Rot a byte of a living shard, or of its record's header.
    fn rot(&mut self, in_header: bool) -> Option<BlobId> {
        let shards = self.records().into_iter().filter_map(|record| record.shard);
        let shard = shards.filter(|shard| self.model.living.contains_key(&shard.address.blob)).choose(&mut self.random)?;
        let offset = self.random.random_range(if in_header { shard.fields } else { shard.bytes });
        self.platter.rot(&file_name(AT), offset, 1, &mut self.random).ok()?;
        Some(shard.address.blob)
    }

    /// A scrub or a read must find rot, and a rebuild must end it.
    async fn rot_shard(&mut self, drive: &Arc<Drive>, slot: &Arc<Slot>) -> Verdict {
        self.fence(slot).await?;
        // A rotten index is found first: the scan that replaces it would drop a rotten record.
        self.model.compare(slot, 0, &mut self.random).await?;
        let (digest, in_header) = (slot.digest(), self.random.random_bool(0.3));
        let Some(blob) = self.rot(in_header) else { return Ok(()) };
        self.story.push("rot in a shard");
        if self.random.random_bool(0.7) {
            let mut after = None;
            for _ in 0..=self.model.living.len() {
                after = done("a scrub", slot.scrub(after).await)?.next;
                if after.is_none() {
                    break;
                }
            }
            same("the damaged slots after a scrub", drive.damaged_slots(8).await, vec![AT])?;
        }
        same("the read of a rotten shard", kind(&slot.read(blob, 0, blocks(&self.model.living[&blob].1)).await).as_str(), "corrupt")?;
        self.is_damaged(drive, slot, true).await?;
        self.rebuild(drive).await?;
        same("the digest after a rebuild", done("the slot", drive.slot(AT))?.digest(), digest)
    }

    async fn is_damaged(&self, drive: &Drive, slot: &Slot, expected: bool) -> Verdict {
        same("whether the digest is intact", slot.digest().intact, !expected)?;
        if expected {
            same("the slots with room", drive.roomy_slots(8), Some(Vec::new()))?;
        }
        same("whether the slot is reported as damaged", drive.damaged_slots(8).await == [AT], expected)
    }

    /// Fill the slot anew. A file that lacks a shard must not replace it.
    async fn rebuild(&mut self, drive: &Arc<Drive>) -> Verdict {
        self.story.push("a rebuild");
        let epoch = Epoch(self.model.epoch);
        let shards: Vec<_> = self.model.living.iter().map(|(blob, (header, bytes))| (*blob, header.clone(), bytes.clone())).collect();
        let known = shards.iter().map(|(blob, ..)| *blob).filter(|blob| Some(*blob) != self.record_rotted);
        if let Some(left_out) = known.choose(&mut self.random).filter(|_| self.record_rotted.is_none()) {
            let mut filling = done("a filling", drive.begin_filling(AT, epoch, SCHEME).await)?;
            done("a filling", filling.add(shards.iter().filter(|(blob, ..)| *blob != left_out).cloned().collect()).await)?;
            same("a filling that lacks a shard", kind(&filling.finish(BTreeSet::new(), unpaced).await).as_str(), "invalid")?;
        }
        let mut filling = done("a filling", drive.begin_filling(AT, epoch, SCHEME).await)?;
        for chunk in shards.chunks(9) {
            done("a filling", filling.add(chunk.to_vec()).await)?;
        }
        done("the end of a filling", filling.finish(BTreeSet::new(), unpaced).await)?;
        (self.model.deleted, self.record_rotted) = (0, None);
        demand(self.files().iter().filter(|name| name.ends_with(".target")).count() == 0, || "a filling left its file".to_owned())?;
        let slot = done("the slot", drive.slot(AT))?;
        self.is_damaged(drive, &slot, false).await
    }

    /// Repeated creations, reports of room, and a shard that only other slots have.
    async fn ask_drive(&mut self, drive: &Arc<Drive>, slot: &Arc<Slot>) -> Verdict {
        self.story.push("questions");
        let (epoch, sealed) = (self.model.epoch, self.model.sealed);
        let or_sealed = |open: &str| if sealed { format!("sealed at {epoch}") } else { open.to_owned() };
        for (asked, scheme, expected) in [
            (epoch, SCHEME, or_sealed("done")),
            (epoch + 1, SCHEME, or_sealed("invalid")),
            (epoch - 1, SCHEME, format!("stale at {epoch}")),
            (epoch, Scheme::Replicas { n: 3 }, "invalid".to_owned()),
        ] {
            same("a repeated creation", kind(&drive.create_slot(AT, Epoch(asked), scheme).await), expected)?;
        }
        slot.note_stray(true);
        same("the slots with room, but for strays", drive.roomy_slots(8), Some(Vec::new()))?;
        slot.note_stray(false);
        // Half of the smallest slot.
        if slot.used_bytes() < 2 << 20 {
            same("the slots with room", drive.roomy_slots(8), Some(vec![(AT, SCHEME, slot.used_bytes())]))?;
        }
        let missed = BlobId { counter: self.random.random_range(1..u64::MAX), ..UNKNOWN };
        slot.note_lacking(&[missed]);
        self.is_damaged(drive, slot, true).await?;
        same("the read of a shard that is missed", kind(&slot.read(missed, 0, 1).await).as_str(), "corrupt")?;
        self.one(slot, Operation::Bury { blobs: vec![missed] }).await?;
        same("the damaged slots once the missed blob is deleted", drive.damaged_slots(8).await, Vec::new())
    }

    /// Prepare what the next start meets.
    async fn end(&mut self, drive: &Arc<Drive>, slot: &Arc<Slot>) -> Verdict {
        match self.random.random_range(0..8) {
            0 => self.rot_index(),
            1 => {
                self.story.push("rot in the slot's header");
                let offset = HEADERS[self.random.random_range(0..HEADERS.len())] + self.random.random_range(24..48);
                self.header_rotted = self.platter.rot(&file_name(AT), offset, 1, &mut self.random).is_ok();
            }
            2 => {
                self.story.push("rot in a record, and the loss of the index");
                self.fence(slot).await?;
                self.record_rotted = self.rot(true);
                let disk = drive.disk().clone();
                // There may be none.
                let remove = move || disk.remove(&format!("{}.index", file_name(AT))).and_then(|()| disk.sync_dir("slots"));
                let _ = disk::run(drive.disk(), remove).await;
            }
            3..7 => self.lose_power(drive, slot).await?,
            _ => {}
        }
        Ok(())
    }

    /// Power fails during appends and a deletion, or during the pass that follows them.
    async fn lose_power(&mut self, drive: &Arc<Drive>, slot: &Arc<Slot>) -> Verdict {
        self.story.push("a loss of power");
        self.one(slot, Operation::Reopen { epoch: Epoch(self.model.epoch + 1) }).await?;
        let mut operations: Vec<Operation> = (0..6).map(|_| self.model.append(&mut self.random)).collect();
        operations.insert(self.random.random_range(0..6), self.model.bury(DELETED_MIN, &mut self.random));
        let is_in_pass: bool = self.random.random();
        if is_in_pass {
            for operation in std::mem::take(&mut operations) {
                self.one(slot, operation).await?;
            }
            self.fence(slot).await?;
            // Nothing is in doubt, but the process must end by the loss of power.
            operations.push(Operation::Bury { blobs: Vec::new() });
        }
        self.platter.cut_power_after(self.random.random_range(1..if is_in_pass { 24 } else { 10 }), &mut self.random);
        let outcomes = join_all(operations.iter().map(|operation| timeout(PASS, send(slot, operation.clone())))).await;
        if is_in_pass {
            let _ = timeout(PASS, drive.clone().keep_indexes()).await;
        }
        for (operation, _) in operations.iter().zip(outcomes).filter(|(_, outcome)| matches!(outcome, Ok(Ok(())))) {
            self.model.take(operation);
        }
        self.in_doubt = operations;
        Ok(())
    }

    /// Read the slot, and learn what became of the writes in doubt.
    async fn recover(&mut self, drive: &Arc<Drive>) -> Verdict {
        let slot = done("the recovery", drive.recovered_slot(AT).await)?;
        for operation in std::mem::take(&mut self.in_doubt) {
            match &operation {
                Operation::Append { blob, .. } if done("a question", slot.without(vec![*blob]).await)?.is_empty() => {
                    self.model.take(&operation);
                }
                Operation::Bury { blobs } => {
                    let blobs = done("a question", slot.without(blobs.clone()).await)?;
                    self.model.take(&Operation::Bury { blobs });
                }
                _ => {}
            }
        }
        self.model.deleted = 0;
        // An index that a start has refused could pass for a good one later, when the slot has grown.
        let is_refused = |mark: &FaultMark| mark.file.ends_with(".index") && mark.bytes.start < INDEX_FIELDS_BYTES;
        demand(!self.platter.fault_marks().iter().any(is_refused), || "an index with a rotten header is kept".to_owned())?;
        if std::mem::take(&mut self.header_rotted) {
            // The copy that is left may be the older one.
            same("whether a slot that lost a copy of its header is sealed", slot.fence_state().1, true)?;
            self.fence(&slot).await?;
        }
        if let Some(blob) = self.record_rotted {
            let _ = timeout(PASS, drive.clone().keep_indexes()).await;
            demand(self.files().iter().all(|name| !name.ends_with(".index")), || "a damaged slot got an index".to_owned())?;
            same("the read of a lost record", kind(&slot.read(blob, 0, 1).await).as_str(), "corrupt")?;
            same("whether the list is intact", done("the list", slot.list(Epoch(self.model.epoch), None).await)?.intact, false)?;
            self.is_damaged(drive, &slot, true).await?;
            self.rebuild(drive).await?;
        }
        let slot = done("the slot", drive.slot(AT))?;
        self.model.compare(&slot, 8, &mut self.random).await
    }

    async fn remove(&mut self, drive: &Arc<Drive>, slot: Arc<Slot>) -> Verdict {
        self.story.push("its removal");
        let early = drive.remove_slot(crate::deletion_token(), AT, Some(slot.clone()), VolumeId(AT.volume.0 - 1)).await;
        same("a removal beyond the horizon", kind(&early).as_str(), "invalid")?;
        same(
            "the removal of another file than was judged",
            kind(&drive.remove_slot(crate::deletion_token(), AT, None, AT.volume).await).as_str(),
            "invalid",
        )?;
        done("the removal", drive.remove_slot(crate::deletion_token(), AT, Some(slot), AT.volume).await)?;
        same(
            "the files of a removed slot",
            self.files().into_iter().filter(|name| !name.ends_with(".new")).collect(),
            Vec::<String>::new(),
        )?;
        same("the creation of a removed slot", kind(&drive.create_slot(AT, Epoch(1), SCHEME).await).as_str(), "invalid")
    }

    async fn stays_removed(&self, drive: &Arc<Drive>) -> Verdict {
        same("the files of a removed slot", self.files(), Vec::new())?;
        same("the creation of a removed slot", kind(&drive.create_slot(AT, Epoch(1), SCHEME).await).as_str(), "invalid")?;
        let next = SlotAddress { volume: VolumeId(AT.volume.0 + 1), ..AT };
        done("the creation of a slot of the next volume", drive.create_slot(next, Epoch(1), SCHEME).await)
    }
}
