//! The one task that drives all replicas of one drive.
//!
//! Each turn takes what came in (messages, proposals, reads, ticks, finished jobs), lets Raft look at it, and passes on
//! what Raft wants done. The order that everything rests on stands in `order` alone:
//!
//! 1. **persist**: entries, votes and terms of all replicas go into one batch ([`Driver::write_batch`]), one write and
//!    one sync, while the loop goes on taking input for the next batch;
//! 2. **send**: what Raft wants sent after persisting leaves in [`Driver::batch_durable`]; only answers to heartbeats may go before;
//! 3. **apply**: entries that are committed and durable here are applied by a job ([`Driver::start_jobs`]);
//! 4. **acknowledge**: proposers and readers are answered in [`Driver::entries_applied`], after the transaction.
//!
//! Installing a snapshot (`install`): new state file synced, then the manifest, then the log is reset, then Raft may
//! answer ([`Driver::switched`]). Cutting the log (`checkpointing`, `upkeep`): checkpoint durable, then the new start in the log, then
//! segments go ([`Driver::checkpointed`]).

mod batch;
mod checkpointing;
mod compacting;
mod conversion;
mod divergence;
mod healing;
mod install;
mod intake;
mod invariants;
mod leftovers;
mod members;
mod offering;
mod order;
mod outbox;
mod queries;
mod room;
mod stopped;
mod upkeep;

pub(crate) use divergence::DIVERGED;
pub(crate) use stopped::{Remedy, StoppedReplica};

use crate::input::Input;
use crate::log::{Key, Log, Record};
use crate::replica::Replica;
use crate::reserved::{InUse, Reserve, ReservedDisk};
use crate::state::{AppliedEntries, Error, State};
use crate::switchboard::Switchboard;
use batch::NextBatch;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use healing::HealingStep;
use members::Turnover;
use offering::OfferedSnapshot;
use outbox::Outbox;
use protocol::DriveId;
use raft::eraftpb::Message;
use room::{ReserveUpkeep, WaitingRecords};
use runtime::disk::Disk;
use runtime::sync::{Receiver, Semaphore, oneshot};
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Bytes taken in one turn, and bytes of a batch that waits, beyond which no more input is taken.
const TURN_BYTES_MAX: usize = 4 << 20;

/// A finished job.
enum FinishedJob {
    Logged { log: Box<Log>, batch: u64, result: Result<Vec<Record>, crate::Error> },
    Applied { key: Key, origin: Weak<State>, result: Result<AppliedEntries, Error>, read_wait: Duration },
    Checkpoint { key: Key, origin: Weak<State>, result: Result<checkpointing::CheckpointStep, Error> },
    Compaction { key: Key, origin: Weak<State>, result: Result<compacting::CompactionStep, Error> },
    Frozen { key: Key, result: Result<OfferedSnapshot, Error> },
    Proved { key: Key, frozen: OfferedSnapshot, result: Result<(u64, u64), Error> },
    Fetched { key: Key, message: Box<Message>, file: u64, in_use: InUse, result: Result<State, Error> },
    Switched { key: Key, result: Result<(), runtime::disk::Error> },
    Marked { key: Key, result: Result<(), runtime::disk::Error> },
    Queried { key: Key, result: Result<(), Error> },
    Healing { key: Key, step: HealingStep },
    Created { key: Key, result: Result<State, Error> },
    Converted(Box<conversion::ConvertedState>),
    Examined(leftovers::ExaminedReplica),
    ReserveKept(Result<(), runtime::disk::Error>),
    Removed,
}

/// The jobs under way that occupy a thread of the drive for long.
#[derive(Default)]
struct JobCounts {
    /// Checkpoints, freezes, compactions and their measurements.
    long: usize,
    /// Snapshots that are being frozen and hashed.
    freezes: usize,
    /// Snapshots that are being fetched.
    fetches: usize,
}

pub(crate) struct Driver {
    shared: Arc<Switchboard>,
    drive: DriveId,
    disk: Arc<dyn Disk>,
    reserve: Arc<Reserve>,
    reserve_upkeep: ReserveUpkeep,
    inbox: Receiver<Input>,
    replicas: BTreeMap<Key, Replica>,
    stopped: BTreeMap<Key, StoppedReplica>,
    turnover: Turnover,
    /// `None` while a batch is being written.
    log: Option<Box<Log>>,
    batch: NextBatch,
    /// The last batch that was written, but for what is held of it: see [`Driver::durable_of`].
    durable_batch: u64,
    held: WaitingRecords,
    /// Bytes of entries for which the log surely has room, about.
    log_room: usize,
    /// The last relief could not look at the log, because a batch was being written. Under load that is nearly always so.
    relief_missed: bool,
    running: JobCounts,
    /// A job that answers listings holds one permit while it has a thread of the drive.
    listing_threads: Arc<Semaphore>,
    dirty: BTreeSet<Key>,
    outbox: Outbox,
    jobs: FuturesUnordered<BoxFuture<'static, FinishedJob>>,
    next_tick: Instant,
    /// When that tick runs: see [`Driver::schedule_tick`].
    wakes_at: Instant,
    ticks: u64,
    closing: Option<(Instant, oneshot::Sender<()>)>,
    /// Why the log is no longer written, if it is not.
    failed: Option<String>,
}

impl Driver {
    pub(crate) fn new(
        shared: Arc<Switchboard>,
        drive: DriveId,
        reserve: Arc<Reserve>,
        inbox: Receiver<Input>,
        log: Log,
        replicas: Vec<Replica>,
        stopped: BTreeMap<Key, StoppedReplica>,
        gone: BTreeSet<Key>,
    ) -> Driver {
        let replicas: BTreeMap<Key, Replica> = replicas.into_iter().map(|replica| (replica.key, replica)).collect();
        let next_tick = time::now() + shared.settings.tick;
        Driver {
            drive,
            disk: ReservedDisk::for_states(reserve.clone()),
            reserve,
            reserve_upkeep: ReserveUpkeep::default(),
            inbox,
            dirty: replicas.keys().copied().collect(),
            replicas,
            stopped,
            turnover: Turnover::new(gone),
            log_room: log.room(),
            log: Some(Box::new(log)),
            batch: NextBatch::first(),
            durable_batch: 0,
            held: WaitingRecords::default(),
            relief_missed: false,
            running: JobCounts::default(),
            listing_threads: Arc::new(Semaphore::new(queries::LISTING_THREADS)),
            outbox: Outbox { frames: BTreeMap::new(), bytes_max: shared.outbox_bytes() },
            jobs: FuturesUnordered::new(),
            next_tick,
            wakes_at: next_tick,
            ticks: 0,
            closing: None,
            failed: None,
            shared,
        }
    }

    /// Drive until told to shut down.
    pub(crate) async fn run(mut self) {
        // A group with one voter need not wait for silence before it elects itself. Nor does a group of a node without peers: no leader
        // has outlived the start, and no later answer can raise the floor.
        let (shared, has_peers) = (&self.shared, !self.shared.rpc.known_peers().is_empty());
        let is_local = |replica: &Replica| !has_peers && replica.members.all().all(|place| place.node == shared.node);
        let stands = |replica: &Replica| replica.votes_alone() || (is_local(replica) && shared.floors.is_set_by(replica.key));
        for replica in self.replicas.values_mut().filter(|replica| stands(replica)) {
            let _ = replica.raw.campaign();
        }
        self.turn();
        loop {
            // Taking more input while the next batch is full would only grow memory.
            let room = self.batch.bytes < TURN_BYTES_MAX;
            runtime::select! {
                () = time::sleep_until(self.wakes_at) => self.tick(),
                Some(done) = self.jobs.next(), if !self.jobs.is_empty() => self.finished(done),
                input = self.inbox.recv(), if room => match input {
                    Some(input) => self.drain_inputs(input),
                    None => return,
                },
            }
            self.turn();
            if self.closing.is_some() && self.may_close() {
                return self.close().await;
            }
        }
    }

    /// What Raft wants done, for every replica that something happened to; then the next batch, and the frames.
    fn turn(&mut self) {
        if let Some(reason) = self.disk.closed()
            && !self.replicas.is_empty()
        {
            self.failed = Some(reason.clone());
            self.stop_all(&reason);
        }
        self.stop_superseded();
        if self.closing.is_some() {
            self.hand_all_over();
        }
        for key in std::mem::take(&mut self.dirty) {
            self.ready(key);
            self.start_jobs(key);
            self.publish(key);
        }
        self.write_batch();
        for node in self.outbox.frames.keys().copied().collect::<Vec<_>>() {
            self.flush(node);
        }
        self.assert_jobs_are_counted();
    }

    /// A long job may start again: wake as many replicas as can begin their checkpoints. Waking all would be quadratic.
    fn long_job_ended(&mut self) {
        assert!(self.running.long > self.running.freezes, "the job was counted when it began, and every freeze is a long job");
        self.running.long -= 1;
        let waiting = self.replicas.values().filter(|replica| replica.should_checkpoint());
        let free = waiting.filter(|replica| !replica.is_state_busy() && replica.ending.is_none() && replica.incoming.switching.is_none());
        for replica in free.take(order::LONG_JOBS_MAX) {
            runtime::probe!("consensus-woken-for-checkpoint");
            self.dirty.insert(replica.key);
        }
    }

    /// Whether the replica still runs on the state that a job worked on. A replica can stop and be healed while the job is stalled.
    /// The job's indexes are then wrong for it: they could move `applied`, or cut the log beyond the new state.
    ///
    /// A snapshot is not switched to during an apply or a checkpoint, so a replica that kept running always gets its result.
    fn runs_on(&self, key: Key, origin: &Weak<State>) -> bool {
        self.replicas.get(&key).is_some_and(|replica| std::ptr::eq(Arc::as_ptr(&replica.state), origin.as_ptr()))
    }

    fn finished(&mut self, done: FinishedJob) {
        match done {
            FinishedJob::Logged { mut log, batch, result } => {
                assert!(self.log.is_none(), "the job that writes a batch holds the only log");
                assert_eq!(batch + 1, self.batch.number, "one batch is written at a time");
                assert!(batch > self.durable_batch, "batches become durable in order");
                let written_bytes = log.take_written_bytes();
                if self.replicas.values().any(Replica::votes_alone) {
                    self.shared.log_meter.add(written_bytes);
                }
                self.log_room = log.room();
                self.log = Some(log);
                match result {
                    Ok(held) => {
                        self.logged(batch, held);
                        self.batch_durable();
                        if self.relief_missed && self.crowded_log().is_some() {
                            self.relieve(time::now());
                        }
                    }
                    Err(error) => {
                        self.failed = Some(error.to_string());
                        self.stop_all(&error.to_string());
                    }
                }
            }
            FinishedJob::Applied { key, origin, result, read_wait } => {
                if !read_wait.is_zero() {
                    self.shared.read_waits.note(self.drive, read_wait, time::now());
                }
                if self.runs_on(key, &origin) {
                    self.entries_applied(key, result);
                    while let Some(command) = self.replicas.get_mut(&key).and_then(|replica| replica.proposals.release()) {
                        self.propose(key, command);
                    }
                }
            }
            FinishedJob::Checkpoint { key, origin, result } => self.checkpoint_step(key, &origin, result),
            FinishedJob::Compaction { key, origin, result } => self.compaction_step(key, &origin, result),
            FinishedJob::Frozen { key, result } => self.frozen(key, result),
            FinishedJob::Proved { key, frozen, result } => self.proved(key, &frozen, result),
            FinishedJob::Fetched { key, message, file, in_use, result } => self.fetched(key, *message, file, in_use, result),
            FinishedJob::Switched { key, result } => self.switched(key, result),
            FinishedJob::Queried { key, result } => {
                if let Err(error) = result {
                    self.stop_of(key, &error);
                }
            }
            FinishedJob::Marked { key, result } => self.marked(key, result),
            FinishedJob::Healing { key, step } => self.healing(key, step),
            FinishedJob::Created { key, result } => self.created(key, result),
            FinishedJob::Converted(converted) => self.converted(*converted),
            FinishedJob::Examined(examined) => self.examined(examined),
            FinishedJob::ReserveKept(result) => self.reserve_kept(result),
            FinishedJob::Removed => {}
        }
    }
}
