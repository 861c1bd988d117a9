//! The repairer of a node's drives: carries out the work whose target is on this node. `slot_repairer/` has one part per job.
//!
//! It polls the root leader for work, and cancels work that the leader no longer lists. No other node fills or removes slots here. If the
//! repairer dies, its drives go silent with it, which the leader notices anyway.

mod batch;
mod beyond_repair;
mod chunk_budget;
mod comparing;
mod fill;
mod fill_error;
mod following;
mod holders;
mod last_copies;
mod left_behind;
mod needless;
mod passes;
mod pipeline;
mod progress;
mod proving;
mod remains;
mod removed_slots;
mod schedule;
mod shard;
mod suspects;
mod unknown_slots;
mod vacuum;

use crate::drive_loads::DriveLoads;
use crate::losses::Losses;
use crate::record_check::RecordCheck;
use chunk_budget::ChunkBudget;
use control::messages::garbage_holds::ReadReport;
use control::settings::LiveSettings;
use control::{DriveRoom, Error, RoomySlot, Work};
use fill_error::FillError;
use futures::future::join;
use last_copies::NeededStrays;
use metadata::{Partitions, Walks};
use protocol::layout::SlotAddress;
use protocol::{DriveId, Lineages, NodeId, SlotIndex, VolumeId};
use runtime::jobs::JobPace;
use runtime::sync::Notify;
use runtime::task::{Task, spawn};
use runtime::time::{now, sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub use passes::ComparisonProgress;
pub use proving::listing::{LossFinding, UnreadableObject};
pub use proving::long_check::CheckAccess;
pub use vacuum::Waste;

/// How often the root's leader is asked for work.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// After a fill it is asked this soon, and then after pauses that double.
const ASK_SOON: Duration = Duration::from_millis(50);
/// How often slots with room are reported.
const TELL_EVERY: Duration = Duration::from_secs(1);
/// The longest wait for its answer.
const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// Most damaged slots per drive in one report. The others follow once these are rebuilt.
const DAMAGED_MAX: usize = 8;
/// Most slots with room in one report, per drive and scheme. The emptiest are chosen.
const ROOMY_MAX: usize = 32;
/// The pause before an outcome is reported again.
const PAUSE: Duration = Duration::from_secs(1);

/// Fills slots on the drives of a node.
pub struct SlotRepairer {
    node: NodeId,
    control: control::Client,
    storage: storage::Client,
    server: Arc<storage::Server>,
    walks: Walks,
    /// The founding partitions of the cluster.
    partitions: Lineages,
    /// The root group has confirmed `partitions`. Its list never changes, and comes with the whole first map.
    knows_partitions: AtomicBool,
    /// The object reads in progress at this node's gateway.
    reading: Box<dyn Fn() -> ReadReport + Send + Sync>,
    chunks: ChunkBudget,
    /// The root leader has accepted a filled slot.
    slot_accepted: Notify,
    /// Ends the pause between two requests for work.
    ask_early: Notify,
    loads: DriveLoads,
    /// What a batch asks of each source at present.
    batch_bytes: AtomicUsize,
    filled_bytes: AtomicU64,
    progress: Mutex<progress::FillProgress>,
    /// Some of this node's damaged slots.
    damaged: Mutex<Vec<(DriveId, VolumeId, SlotIndex)>>,
    /// Objects that cannot be read, as this node knows them.
    losses: Arc<Losses>,
    record_check: Arc<RecordCheck>,
    /// Stray slots that hold last copies.
    needed: Mutex<NeededStrays>,
    /// Slots whose volumes are unknown, and cannot be adopted.
    unknown: Mutex<BTreeSet<(DriveId, SlotAddress)>>,
    followed: Mutex<following::FollowedMap>,
    passes: passes::Passes,
}

impl SlotRepairer {
    pub fn new(
        node: NodeId,
        control: control::Client,
        storage: storage::Client,
        server: Arc<storage::Server>,
        walks: Walks,
        partitions: Lineages,
        reading: impl Fn() -> ReadReport + Send + Sync + 'static,
    ) -> Arc<SlotRepairer> {
        Arc::new(SlotRepairer {
            node,
            control,
            storage,
            server,
            walks,
            partitions,
            knows_partitions: AtomicBool::new(false),
            reading: Box::new(reading),
            chunks: ChunkBudget::of_process(),
            slot_accepted: Notify::new(),
            ask_early: Notify::new(),
            loads: DriveLoads::default(),
            batch_bytes: AtomicUsize::new(batch::BATCH_BYTES_MIN),
            filled_bytes: AtomicU64::new(0),
            progress: Mutex::default(),
            damaged: Mutex::default(),
            losses: Arc::default(),
            record_check: Arc::default(),
            needed: Mutex::default(),
            unknown: Mutex::default(),
            followed: Mutex::default(),
            passes: passes::Passes::default(),
        })
    }

    /// The age of the oldest object read in progress at this node's gateway. Deleted blobs stay until older reads have ended.
    pub fn oldest_read(&self) -> Duration {
        (self.reading)().reads.oldest()
    }

    /// Carry out work, and compare each slot once in a `round`, until the task is dropped. A stray slot stays for the delay of a rebuild.
    pub fn run(self: &Arc<SlotRepairer>, round: Duration, live: LiveSettings) -> Task<()> {
        // Before the first request for work, which tells the other nodes whether they may delete.
        let deferral = self.control.defer_deletions();
        let repairer = self.clone();
        spawn(async move {
            // Separate from polling, because a failing drive may be slow to answer.
            let _looking = spawn(repairer.clone().look_for_damage());
            let rechecker = repairer.clone();
            let _rechecking = spawn(repairer.control.job("find-damage").keep(move || rechecker.clone().recheck_beyond_repair()));
            let _comparing = repairer.control.job("compare-slots").spawn_vital(repairer.clone().compare_slots(round, live, deferral));
            let _telling = spawn(repairer.clone().tell_room());
            let _waste = spawn(repairer.clone().tell_waste());
            let _removed = spawn(repairer.clone().delete_removed_slots());
            let _needed = spawn(repairer.clone().tell_last_copies());
            let _hurrying = spawn(repairer.clone().ask_early_after_fills());
            repairer.ask_for_work().await;
        })
    }

    async fn ask_for_work(self: Arc<SlotRepairer>) {
        let job = self.control.job("rebuild-slots");
        let parts = job.clone();
        let waker = self.clone();
        let round = async move |under_way: &mut BTreeMap<u64, Task<()>>| {
            // A copy of the node would fill a slot on its own drives, and the layout would then name the original's.
            let damaged = if self.control.stands_aside() { Vec::new() } else { self.damaged() };
            let report = (self.reading)();
            let asking = self.control.works(self.node, &damaged, report.reads.oldest(), now() + ANSWER_WAIT);
            let (works, ()) = join(asking, self.tell_reads(report)).await;
            let mut works = works?;
            works.retain(|_| !self.control.stands_aside());
            // Only a root leader of an earlier release orders work below the base.
            works.retain(|_| !self.control.is_below_base());
            under_way.retain(|attempt, task| !task.is_finished() && works.iter().any(|work| work.attempt == *attempt));
            self.progress().note_works(&Vec::from_iter(works.iter().map(|work| work.volume)), self.filled_bytes(), now());
            // The leader lists the most urgent works first. Those that the memory does not admit wait here and not in a queue of
            // their own, so that an urgent work which comes later takes the next free place.
            for work in works {
                if under_way.len() >= self.chunks.fills_max() {
                    break;
                }
                under_way.entry(work.attempt).or_insert_with(|| parts.spawn_part(self.clone().carry_out(work)));
            }
            Ok(())
        };
        job.repeat_with_wake(JobPace::every(ASK_EVERY).at_once(), Some(&waker.ask_early), round).await;
    }

    /// A failure only delays collection: without a recent report, the oldest read holds all garbage.
    async fn tell_reads(&self, report: ReadReport) {
        if report.is_worth_sending()
            && let Err(error) = self.control.tell_reads(report, now() + ANSWER_WAIT).await
        {
            tracing::debug!(%error, "the keys of the long reads could not be reported");
        }
    }

    /// The leader gives a drive its next work a moment after a fill. A small slot takes only seconds, so a drive that waited for the
    /// next regular request would be idle for much of its rebuild.
    async fn ask_early_after_fills(self: Arc<SlotRepairer>) {
        loop {
            self.slot_accepted.notified().await;
            let mut pause = ASK_SOON;
            while pause < ASK_EVERY {
                let has_another_ended = timeout(pause, self.slot_accepted.notified()).await.is_ok();
                pause = if has_another_ended { ASK_SOON } else { pause * 2 };
                self.ask_early.notify_one();
            }
        }
    }

    /// Keep the list of damaged slots current.
    async fn look_for_damage(self: Arc<SlotRepairer>) {
        let job = self.control.job("find-damage");
        let round = async move |(): &mut ()| {
            let damaged = self.server.damaged_slots(DAMAGED_MAX).await;
            let damaged = damaged.into_iter().map(|(drive, at)| (drive, at.volume, at.slot)).collect();
            *self.damaged.lock().expect("nothing panics under this lock") = damaged;
            Ok(())
        };
        job.repeat(JobPace::every(ASK_EVERY).at_once(), round).await;
    }

    /// Report slots with room. Open volumes are included, so that the leader already knows when they get sealed.
    async fn tell_room(self: Arc<SlotRepairer>) {
        let job = self.control.job("report-room");
        let round = async move |(): &mut ()| {
            let mut told = Vec::new();
            for (id, drive) in self.server.open_drives() {
                // While a drive is still loading, its previous report stands.
                let Some(slots) = drive.roomy_slots(ROOMY_MAX) else { continue };
                let slots = slots.into_iter().map(|(at, scheme, used_bytes)| RoomySlot { at, scheme, used_bytes }).collect();
                told.push(DriveRoom { drive: id, slots });
            }
            Ok(self.control.tell_room(told, now() + ANSWER_WAIT).await?)
        };
        job.repeat(JobPace::every(TELL_EVERY).at_once(), round).await;
    }

    /// This node's damaged slots, at most 8 per drive.
    pub fn damaged(&self) -> Vec<(DriveId, VolumeId, SlotIndex)> {
        self.damaged.lock().expect("nothing panics under this lock").clone()
    }

    /// Objects that cannot be read, as this node knows them.
    pub fn losses(&self) -> &Arc<Losses> {
        &self.losses
    }

    /// How far the check of the records after the start has come.
    pub fn record_check(&self) -> &Arc<RecordCheck> {
        &self.record_check
    }

    /// An inventory with this repairer's clients.
    pub fn inventory(&self) -> crate::inventory::Inventory {
        let (control, storage, walks) = (self.control.clone(), self.storage.clone(), self.walks.clone());
        crate::inventory::Inventory { control, storage, walks, partitions: self.partitions.clone() }
    }

    /// Bytes of shards that were filled in since the start.
    pub fn filled_bytes(&self) -> u64 {
        self.filled_bytes.load(Ordering::Relaxed)
    }

    /// For each slot that is being filled here: its volume, and the bytes in its file so far.
    pub fn fills(&self) -> Vec<(VolumeId, u64)> {
        self.progress().written.clone().into_iter().collect()
    }

    /// The mean growth of [`filled_bytes`](Self::filled_bytes) since this node last had no work, over an hour at most.
    pub fn filled_bytes_per_s(&self) -> u64 {
        self.progress().bytes_per_s(self.filled_bytes(), now())
    }

    fn progress(&self) -> MutexGuard<'_, progress::FillProgress> {
        self.progress.lock().expect("nothing panics under this lock")
    }

    /// All partitions of the cluster. Any of them may reference a blob.
    fn partitions(&self) -> Partitions {
        Partitions::new(&self.walks, &self.partitions)
    }

    /// Fails unless the root group has confirmed `partitions`, now or before.
    async fn check_partitions(&self) -> Result<(), String> {
        if !self.knows_partitions.load(Ordering::Relaxed) {
            crate::references::check_founding(&self.control, &self.partitions, now() + ANSWER_WAIT).await?;
            self.knows_partitions.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    fn note_filled(&self, volume: VolumeId, filling: &storage::Filling, bytes: usize) {
        self.progress().written.insert(volume, filling.written_bytes());
        self.filled_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Leave the drives to clients after work that took so long.
    async fn rest(&self, took: Duration) {
        self.server.pace().rest(took).await;
    }

    async fn carry_out(self: Arc<SlotRepairer>, work: Work) {
        let outcome = self.fill(&work).await;
        tracing::debug!(volume = %work.volume, ?outcome, "a fill ended");
        if outcome.is_ok() {
            // An outdated report would have the slot rebuilt again. The next look finds what is still damaged.
            let control::Plan::Move { slot, to, .. } = work.plan;
            self.damaged.lock().expect("nothing panics under this lock").retain(|damaged| *damaged != (to.drive, work.volume, slot));
        }
        runtime::probe::waypoint("repair-slot-filled").await;
        loop {
            let until = now() + ANSWER_WAIT;
            let told = match &outcome {
                Ok(()) if self.control.stands_aside() => return,
                Ok(()) => self.control.filled(&work, until).await,
                Err(FillError::Over) => return,
                Err(FillError::Stuck(refusal)) => self.control.not_filled(&work, refusal.clone(), until).await,
            };
            match told {
                Ok(()) if outcome.is_ok() => return self.slot_accepted.notify_one(),
                Ok(()) => return,
                Err(error @ (Error::StaleAttempt | Error::Refused(_) | Error::NoSuchVolume)) => {
                    return tracing::debug!(volume = %work.volume, %error, "the outcome of a fill was refused");
                }
                Err(error) => tracing::debug!(%error, "the outcome of a fill could not be reported yet"),
            }
            sleep(PAUSE).await;
        }
    }
}
