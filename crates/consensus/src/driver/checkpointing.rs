//! Makes a state durable while its replica goes on applying.
//!
//! 1. redb commits into the state's write queue (`state/write_queue`). Only this step is the replica's job, and holds up applies.
//! 2. A *flush* writes and syncs what was queued. Then the log is cut.
//! 3. Further flushes write what applies have queued meanwhile, until the queue is empty.
//!
//! Always holds: `durable` advances only after step 2. Until step 3 ends, nothing but applies changes the state, and the checkpoint counts
//! as one long job.

use super::{Driver, FinishedJob};
use crate::log::Key;
use crate::replica::Replica;
use crate::state::{Error, State, catching};
use runtime::disk;
use runtime::probe::waypoint;
use std::sync::{Arc, Weak};

/// Later flushes hold up applies, or a busy replica might never empty its queue. Little is left for them.
const FLUSHES_BESIDE_APPLIES: u32 = 2;

/// The outcome of a job of this file.
pub(super) enum CheckpointStep {
    /// The queue holds the state as of the entry `applied`.
    Queued { applied: u64 },
    /// After the first flush, `durable` is that entry.
    Flushed { durable: Option<u64>, is_empty: bool },
}

impl Driver {
    /// Step 1.
    pub(super) fn start_checkpoint(&mut self, key: Key) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        replica.job = true;
        self.running.long += 1;
        replica.checkpoint.wanted = false;
        let cache_bytes = replica.checkpoint.cache_bytes.take().filter(|bytes| replica.state.should_resize_cache(*bytes));
        // On a full drive the checkpoint may well fail, and all that was applied behind it would have to be applied again.
        let is_queued = !self.reserve.is_short();
        let budget = is_queued.then(|| self.shared.budget.clone());
        let disk = self.disk.clone();
        let state = replica.state.clone();
        let origin = Arc::downgrade(&state);
        let commit = move || -> Result<CheckpointStep, Error> {
            let meta = catching(|| state.begin_checkpoint(budget))?;
            if let Some(bytes) = cache_bytes {
                state.resize_cache(bytes)?;
            }
            Ok(CheckpointStep::Queued { applied: meta.applied })
        };
        self.jobs.push(Box::pin(async move {
            waypoint("consensus-before-checkpoint").await;
            // Applies wait for it, so it must not wait behind shards. But the threads for metadata take no syncs.
            let result = if is_queued { disk::run_metadata(&disk, commit).await } else { disk::run(&disk, commit).await };
            FinishedJob::Checkpoint { key, origin, result }
        }));
    }

    /// Step 2, which makes the entry `durable` so, or step 3.
    fn start_flush(&mut self, key: Key, durable: Option<u64>) {
        let replica = self.replicas.get_mut(&key).expect("its last step has just ended");
        replica.checkpoint.flushes += 1;
        let disk = self.disk.clone();
        // The job holds the state, so a replica that stops meanwhile does not open the file again before the job has ended.
        let state = replica.state.clone();
        let origin = Arc::downgrade(&state);
        self.jobs.push(Box::pin(async move {
            if durable.is_some() {
                waypoint("consensus-checkpoint-queued").await;
            }
            let flushed = disk::run(&disk, move || catching(|| state.flush_queue())).await;
            if durable.is_some() {
                waypoint("consensus-checkpoint-before-log-cut").await;
            }
            FinishedJob::Checkpoint { key, origin, result: flushed.map(|is_empty| CheckpointStep::Flushed { durable, is_empty }) }
        }));
    }

    pub(super) fn checkpoint_step(&mut self, key: Key, origin: &Weak<State>, result: Result<CheckpointStep, Error>) {
        let is_current = self.runs_on(key, origin);
        // The queue of a replica that has stopped is dropped, as in a crash. Its log is not cut.
        let Some(replica) = self.replicas.get_mut(&key).filter(|_| is_current) else { return self.long_job_ended() };
        self.dirty.insert(key);
        match result {
            Ok(CheckpointStep::Queued { applied }) => {
                replica.job = false;
                replica.checkpoint.note_taken();
                self.start_flush(key, Some(applied));
            }
            Ok(CheckpointStep::Flushed { durable, is_empty }) => {
                if is_empty {
                    replica.checkpoint.flushes = 0;
                } else {
                    self.start_flush(key, None);
                }
                if let Some(durable) = durable {
                    self.checkpointed(key, durable);
                }
                if is_empty {
                    self.long_job_ended();
                }
            }
            Err(error) => {
                self.stop_of(key, &error);
                self.long_job_ended();
            }
        }
    }

    /// Whether applies must wait for the replica's flush. Its end wakes the replica, so the queues of other drives cannot starve it.
    pub(super) fn waits_for_flush(&self, replica: &Replica) -> bool {
        let flushes = replica.checkpoint.flushes;
        flushes > FLUSHES_BESIDE_APPLIES || (flushes > 0 && self.shared.budget.are_write_queues_full())
    }
}
