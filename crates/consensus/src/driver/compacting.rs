//! Returns the free pages of states to the file system. `replica/compaction` decides when.
//!
//! Always holds: a compaction is its replica's only job, and ends as a checkpoint does. Queries and snapshots wait for it, because redb
//! compacts only without readers. The replica still votes and appends to its log.

use super::{Driver, FinishedJob};
use crate::log::Key;
use crate::replica::Replica;
use crate::replica::compaction::{ENTRY_LOAD, SizeHistory, StateSize};
use crate::state::free_pages::{SMALL_BYTES_MAX, free_bytes_min, is_worth_compacting};
use crate::state::{Error, Meta, State, catching};
use protocol::limits::takes_slots;
use runtime::disk::{self, Disk};
use runtime::sync::OwnedSemaphorePermit;
use runtime::time::{self, Instant};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often a replica's state is checked for whether it needs compaction.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// A state rests this many times as long as a look took.
const PAUSE_FACTOR: u32 = 50;
/// The leader of a large state gives its followers this long to compact theirs. Then it hands over to one of them.
const FOLLOWERS_FIRST: Duration = Duration::from_secs(120);
/// How a compaction waits for running queries.
const READER_TRIES: usize = 20;
const READER_PAUSE: Duration = Duration::from_millis(10);

/// The outcome of a job of this file.
pub(super) enum CompactionStep {
    /// `used` is the bytes in use, if a compaction is due.
    Measured { history: SizeHistory, used: Option<u64>, is_short: bool, begun: Instant },
    /// With the bytes that the file takes now. `None` if a reader prevented it.
    Compacted(Option<(Meta, u64)>),
}

/// A state that a snapshot of the file system pins is left alone: a compaction would write the pages that it moves anew, and free none.
/// Its `history` stays as it is, so that the compaction follows once the snapshot is gone.
fn measure(
    state: &State,
    disk: &dyn Disk,
    mut history: SizeHistory,
    load: u64,
    begun: Instant,
    has_rested: bool,
) -> Result<CompactionStep, Error> {
    let (allocated, mut used, mut is_short) = (state.allocated_bytes()?, None, false);
    if allocated <= free_bytes_min() {
        state.note_no_free_pages(allocated);
    } else if !state.is_pinned() {
        // By half the free space, so that it comes back before writes are refused.
        is_short = disk.space().is_ok_and(|space| !takes_slots(space.free / 2, space.total));
        if history.note(
            StateSize { rows: state.row_count()?, allocated_bytes: allocated, applied: state.meta().applied, load },
            is_short,
            has_rested,
        ) {
            used = Some(state.measure_pages(allocated)?).filter(|used| is_worth_compacting(allocated, *used, is_short));
        }
    }
    Ok(CompactionStep::Measured { history, used, is_short, begun })
}

async fn compact(state: Arc<State>, disk: Arc<dyn Disk>, _memory: OwnedSemaphorePermit) -> Result<CompactionStep, Error> {
    for _ in 0..READER_TRIES {
        let state = state.clone();
        if let (Some(meta), allocated) = disk::run(&disk, move || catching(|| Ok((state.compact()?, state.allocated_bytes()?)))).await? {
            runtime::probe!("consensus-state-compacted");
            return Ok(CompactionStep::Compacted(Some((meta, allocated))));
        }
        time::sleep(READER_PAUSE).await;
    }
    Ok(CompactionStep::Compacted(None))
}

impl Driver {
    /// Look at the state that has waited longest, if its time has come. Called once a tick.
    pub(super) fn look_for_free_pages(&mut self, now: Instant) {
        if self.running.long > 0 || self.closing.is_some() {
            return;
        }
        for replica in self.replicas.values_mut().filter(|replica| replica.compaction.due.is_some()) {
            let load = load_of(replica);
            replica.compaction.note_load(load, now);
            self.dirty.insert(replica.key);
        }
        // A conversion would have to wait for it, while the parent takes no writes.
        let (children, drive) = (&self.shared.children, self.drive);
        let is_awaited = |replica: &Replica| replica.members.is_learner(replica.key.replica) && children.awaits(replica.key, drive);
        let others = self.replicas.values_mut().filter(|replica| !is_awaited(replica));
        let Some(replica) = others.min_by_key(|replica| replica.compaction.look_at) else { return };
        if *replica.compaction.look_at.get_or_insert(now + POLL_INTERVAL) > now {
            return;
        }
        replica.compaction.look_at = Some(now + POLL_INTERVAL);
        let followers_first = runtime::shrinkable("large-state", FOLLOWERS_FIRST, POLL_INTERVAL);
        if replica.leads() && replica.compaction.due.is_some_and(|(_, since)| now >= since + followers_first) && is_free(replica) {
            replica.hand_over();
        }
        let (key, state, history, disk) = (replica.key, replica.state.clone(), replica.compaction.history, self.disk.clone());
        let (origin, load, has_rested) = (Arc::downgrade(&state), load_of(replica), replica.compaction.rested_at <= Some(now));
        self.running.long += 1;
        self.jobs.push(Box::pin(async move {
            let result = disk::run(&disk.clone(), move || catching(|| measure(&state, &*disk, history, load, now, has_rested))).await;
            FinishedJob::Compaction { key, origin, result }
        }));
    }

    /// The memory for a compaction, if a replica without a job is to be compacted now.
    pub(super) fn may_compact(&self, replica: &Replica) -> Option<OwnedSemaphorePermit> {
        let used = replica.compaction.ready(replica.applied < replica.raw.store().last())?;
        let stalls_group = used > runtime::shrinkable("large-state", SMALL_BYTES_MAX, 0) && replica.leads() && !replica.votes_alone();
        let is_idle = is_free(replica) && !self.shared.exports.holds(&replica.state) && self.running.long == 0;
        (!stalls_group && is_idle && self.closing.is_none()).then(|| self.shared.budget.compaction(used))?
    }

    pub(super) fn start_compaction(&mut self, key: Key, memory: OwnedSemaphorePermit) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        (replica.job, replica.compaction.is_running, replica.compaction.due) = (true, true, None);
        self.running.long += 1;
        let (origin, compacting) = (Arc::downgrade(&replica.state), compact(replica.state.clone(), self.disk.clone(), memory));
        let readers = replica.reads.readers.clone();
        self.jobs.push(Box::pin(async move {
            // Queries wait for this lock. At the database they would block the threads for metadata until the compaction ends.
            let _alone = readers.write().await;
            FinishedJob::Compaction { key, origin, result: compacting.await }
        }));
    }

    pub(super) fn compaction_step(&mut self, key: Key, origin: &Weak<State>, result: Result<CompactionStep, Error>) {
        self.long_job_ended();
        let is_current = self.runs_on(key, origin);
        let Some(replica) = self.replicas.get_mut(&key).filter(|_| is_current) else { return };
        self.dirty.insert(key);
        let (load, next) = (load_of(replica), &mut replica.compaction);
        match result {
            Ok(CompactionStep::Measured { history, used, is_short, begun }) => {
                next.look_at = Some(time::now() + POLL_INTERVAL);
                // A look during the rest must not prolong it: on a slow drive it would never end.
                if next.rested_at <= Some(begun) {
                    next.rested_at = Some(time::now() + time::since(begun) * PAUSE_FACTOR);
                }
                next.history = history;
                if let Some(used) = used {
                    next.note_due(used, is_short, load, time::now());
                }
            }
            Ok(CompactionStep::Compacted(Some((meta, allocated)))) => {
                next.is_running = false;
                next.history.note_compacted(allocated);
                replica.job = false;
                replica.checkpoint.note_taken();
                self.checkpointed(key, meta.applied);
            }
            Ok(CompactionStep::Compacted(None)) => (replica.job, next.is_running, next.history) = (false, false, SizeHistory::default()),
            Err(error) => self.stop_of(key, &error),
        }
    }
}

/// A count that rises with the replica's writes and reads.
fn load_of(replica: &Replica) -> u64 {
    replica.raw.store().last().saturating_mul(ENTRY_LOAD).saturating_add(replica.reads.requests())
}

/// Whether no snapshot holds the replica's rows.
fn is_free(replica: &Replica) -> bool {
    !replica.offers.freezing && replica.raw.store().offer.is_none()
}
