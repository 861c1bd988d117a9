//! The order that durability rests on, kept in this file alone: **persist, send, apply, acknowledge**.
//!
//! A vote or a confirmation of an entry is a promise. A replica that sends one and forgets it in a crash can cause two leaders in a term,
//! or the loss of a committed entry. The Raft library does no I/O: it hands out a *ready*, with state to persist, messages to send and
//! committed entries to apply. The driver gathers the readies of all replicas on its drive into a *batch* that one sync serves, and holds
//! their messages back until then. I/O runs in *jobs*, so the driver itself never waits for the drive.
//!
//! Always holds:
//! - A vote or a confirmation leaves only after the state that it promises is durable.
//! - A proposer gets a command's result only after its entry was committed and applied.
//! - A snapshot's state is durable before the log that it replaces is reset.

use super::{Driver, FinishedJob, offering};
use crate::log::{Hard, Key, Start};
use crate::manifest::{Manifest, state_name};
use crate::members::Change;
use crate::replica::{Backlog, Ending, PendingReady, SnapshotSwitch};
use crate::state::{AppliedEntries, Error, catching};
use crate::wire::SnapshotOffer;
use protocol::wire;
use runtime::disk::{self, Lane};
use runtime::probe::waypoint;
use runtime::time;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Bytes of entries given to one apply job.
const APPLY_JOB_BYTES: usize = 2 << 20;
/// Most jobs at once that occupy a thread of the drive for long: checkpoints and freezes. The drive has few threads (`runtime::disk`), and
/// reads of shards need them too.
pub(super) const LONG_JOBS_MAX: usize = 2;
/// Most freezes among them. A freeze reads the whole state, and checkpoints must bound the log meanwhile.
pub(super) const FREEZES_MAX: usize = 1;

impl Driver {
    /// Take the readies of one replica: add their state to the batch, queue their committed entries, and send the messages that need no
    /// sync.
    pub(super) fn ready(&mut self, key: Key) {
        let mut messages = Vec::new();
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        // While a snapshot is switched to, Raft waits: what follows must not reach the log before the log is reset.
        while replica.incoming.switching.is_none() && replica.poll_ready() {
            let mut ready = replica.raw.ready();
            if ready.ss().is_some_and(|soft| soft.raft_state != raft::StateRole::Leader) {
                replica.proposals.forget();
                replica.offers.offered.clear();
            }
            let must_sync = ready.must_sync();
            let number = ready.number();
            let hard = ready.hs().map(|hard| Hard { term: hard.term, vote: hard.vote, commit: hard.commit });
            // A leader need not wait for its own drive before the others hear of an entry; all else does.
            messages.extend(ready.take_messages());
            let messages_after_sync = ready.take_persisted_messages();
            for state in ready.take_read_states() {
                replica.reads.confirm(&state.request_ctx, state.index);
            }
            for entry in ready.take_committed_entries() {
                replica.backlog.push(entry);
            }
            let entries = ready.take_entries();
            let store = replica.raw.mut_store();
            if let Some(hard) = hard {
                if (hard.term, hard.vote) != (store.hard.term, store.hard.vote) {
                    self.batch.votes = true;
                    replica.log_wait.voted_in = number;
                }
                store.hard = hard;
            }
            // The entries that follow a snapshot stay out of the batch until `start_switch` has made the snapshot durable.
            if !ready.snapshot().is_empty() {
                let metadata = ready.snapshot().get_metadata();
                let start = Start { index: metadata.index, term: metadata.term };
                store.reset(start);
                store.append(&entries);
                let fetched = replica.incoming.fetched.take().expect("Raft sees an offer only after its rows were fetched");
                store.continue_history(fetched.state.history().clone());
                let offer: SnapshotOffer = wire::decode(&ready.snapshot().data).expect("it was decoded when it was fetched");
                replica.members = offer.members;
                replica.raw.advance_append_async(ready);
                replica.backlog = Backlog::default();
                replica.incoming.switching =
                    Some(SnapshotSwitch { number, start, hard, entries, messages: messages_after_sync, fetched: Some(fetched) });
                break;
            }
            store.append(&entries);
            replica.raw.advance_append_async(ready);
            if hard.is_some() || !entries.is_empty() {
                let record = self.batch.record_of(key);
                record.hard = hard.or(record.hard);
                self.batch.append(key, entries);
            }
            // A new commit index alone can be learned again after a crash, so it waits for a batch that is written anyway.
            self.batch.urgent |= must_sync;
            if !must_sync && replica.waiting.is_empty() {
                // Nothing new to persist, and nothing before it under way: it may go at once.
                replica.raw.on_persist_ready(number);
                messages.extend(messages_after_sync);
            } else {
                // Reporting a ready as persisted covers all earlier ones. So even one that needs no sync waits for its predecessor.
                let previous_batch = replica.waiting.back().map_or(0, |waiting| waiting.batch);
                let batch = if must_sync { self.batch.number } else { previous_batch };
                replica.waiting.push_back(PendingReady { number, batch, messages: messages_after_sync, snapshot: None });
            }
        }
        if replica.incoming.switching.is_none() {
            replica.raw.mut_store().nothing_comes();
        }
        // A sole voter leads before its term is durable. After a crash it could write other entries in the same term.
        if replica.may_repeat_its_term() {
            messages.clear();
        }
        replica.limit_fanout(&mut messages);
        self.send(key, messages);
    }

    /// Persist: write the gathered batch with one write and one sync. Meanwhile the next batch is gathered. If a replica has records that
    /// wait for room (`room`), its later records wait too.
    pub(super) fn write_batch(&mut self) {
        let retries_held = self.held.is_due();
        if !(self.batch.urgent || retries_held) {
            return;
        }
        // A running write owns the log, so batches become durable one at a time and in order.
        let Some(mut log) = self.log.take() else { return };
        let mut records = if retries_held { self.held.take() } else { Vec::new() };
        let waits = |key: &Key| !retries_held && self.held.has(*key);
        records.extend(self.batch.forward.extract_if(.., |record| !waits(&record.key)));
        records.extend(self.batch.records.extract_if(.., |key, _| !waits(key)).map(|(_, record)| record));
        self.batch.bytes = 0;
        self.batch.urgent = false;
        let votes = std::mem::take(&mut self.batch.votes);
        let batch = self.batch.number;
        self.batch.number += 1;
        let disk = self.disk.clone();
        self.jobs.push(Box::pin(async move {
            if votes {
                waypoint("consensus-before-vote").await;
            }
            let done = disk::run_in(&disk, Lane::Log, move || {
                let room_check = if retries_held { log.look_for_room() } else { Ok(()) };
                let result = room_check.and_then(|()| log.write_what_fits(records));
                FinishedJob::Logged { log, batch, result }
            })
            .await;
            waypoint(if votes { "consensus-vote-durable" } else { "consensus-batch-durable" }).await;
            done
        }));
    }

    /// Send: a batch is durable, so Raft may count on it, and what waited for it may leave.
    pub(super) fn batch_durable(&mut self) {
        self.members_durable();
        let waiting = self.replicas.iter().filter(|(_, replica)| !replica.waiting.is_empty());
        let keys: Vec<Key> = waiting.map(|(key, _)| *key).collect();
        for key in keys {
            // This differs between replicas: on a full drive, some records of a batch may be held back.
            let durable = self.durable_of(key);
            let Some(replica) = self.replicas.get_mut(&key) else { continue };
            let mut messages = Vec::new();
            while let Some(waiting) = replica.waiting.front()
                && waiting.batch <= durable
            {
                let waiting = replica.waiting.pop_front().expect("it is the front");
                replica.raw.on_persist_ready(waiting.number);
                if let Some(index) = waiting.snapshot {
                    replica.raw.advance_apply_to(index);
                }
                messages.extend(waiting.messages);
                self.dirty.insert(key);
            }
            self.send(key, messages);
        }
        self.wake_durable();
    }

    /// Apply: start the next job on the state of a replica, if none is under way; and answer queries.
    pub(super) fn start_jobs(&mut self, key: Key) {
        if self.replicas.get(&key).is_some_and(|replica| replica.compaction.is_running) {
            return;
        }
        let idle = self.replicas.get_mut(&key).filter(|replica| !replica.is_state_busy() && replica.incoming.switching.is_none());
        match idle.and_then(|replica| replica.ending.take()) {
            Some(Ending::Conversion(conversion)) => return self.start_conversion(key, conversion),
            Some(Ending::Abandonment) => return self.start_examination(key),
            None => {}
        }
        // These two only read the state, so they run beside any other job.
        self.start_queries(key);
        self.start_freeze(key);
        let Some(replica) = self.replicas.get(&key).filter(|replica| !replica.job) else { return };
        if replica.incoming.switching.is_some() {
            if !replica.is_state_busy() {
                self.start_switch(key);
            }
        } else if replica.should_checkpoint() && !replica.is_state_busy() && self.running.long < LONG_JOBS_MAX {
            self.start_checkpoint(key);
        } else if let Some(memory) = self.may_compact(replica) {
            self.start_compaction(key, memory);
        } else if (replica.should_apply() || (self.closing.is_some() && !replica.backlog.is_empty())) && !self.waits_for_flush(replica) {
            self.start_apply(key);
        }
    }

    /// Freeze the rows for a snapshot, if a peer needs one and the drive has a thread to spare.
    fn start_freeze(&mut self, key: Key) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        if replica.offers.freezing {
            // The one that is coming will do.
            replica.raw.store().take_wanted();
        } else if self.running.freezes < FREEZES_MAX
            && self.running.long < LONG_JOBS_MAX
            && self.shared.offers.has_room()
            && replica.raw.store().take_wanted()
        {
            replica.offers.freezing = true;
            self.running.freezes += 1;
            self.running.long += 1;
            let freezing = offering::freeze(key, replica.state.clone(), self.shared.clone(), self.disk.clone());
            self.jobs.push(Box::pin(freezing));
        }
    }

    /// Point the manifest to the snapshot that Raft accepted. [`Driver::switched`] resets the log afterwards.
    fn start_switch(&mut self, key: Key) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        let disk = self.disk.clone();
        let Some(switching) = &mut replica.incoming.switching else { return };
        let Some(fetched) = switching.fetched.take() else { return };
        replica.job = true;
        let manifest = Manifest { drive: self.drive, key, file: fetched.file };
        let old = std::mem::replace(&mut replica.state, Arc::new(fetched.state));
        let old_name = state_name(key, std::mem::replace(&mut replica.file, fetched.file));
        self.jobs.push(Box::pin(async move {
            let run = disk.clone();
            waypoint("consensus-snapshot-before-manifest").await;
            let result = disk::run(&run, move || {
                manifest.write(disk.as_ref())?;
                fetched.in_use.store(true, Ordering::Relaxed);
                // Readers may still hold it; its name can go, now or when the replica is opened next.
                drop(old);
                let _ = disk.remove(&old_name);
                Ok(())
            })
            .await;
            waypoint("consensus-snapshot-before-log-reset").await;
            FinishedJob::Switched { key, result }
        }));
    }

    /// Apply the next committed entries in one transaction.
    fn start_apply(&mut self, key: Key) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        let disk = self.disk.clone();
        replica.job = true;
        let entries = replica.backlog.take(runtime::shrinkable("apply-job", APPLY_JOB_BYTES, 1 << 10));
        let state = replica.state.clone();
        let machine = replica.machine.clone();
        let origin = Arc::downgrade(&state);
        let is_leader = replica.leads();
        self.jobs.push(Box::pin(async move {
            let apply = move || state.read_timer().during(|| catching(|| state.apply(machine.as_ref(), &entries)));
            let (result, read_wait) = disk::run_metadata(&disk, apply).await;
            if is_leader {
                waypoint("consensus-leader-before-answer").await;
            }
            for (change, _) in result.iter().flat_map(|applied| &applied.changes).filter(|_| is_leader) {
                match change {
                    Change::Exchange { .. } | Change::Enter(_) | Change::Dismiss { .. } => waypoint("consensus-leader-entered-joint").await,
                    Change::Leave => waypoint("consensus-leader-left-joint").await,
                    Change::AddLearner(_) | Change::Release | Change::RemoveLearner(_) | Change::Raise(_) => {}
                }
            }
            FinishedJob::Applied { key, origin, result, read_wait }
        }));
    }

    /// Acknowledge: the transaction is committed, proposers and readers may know.
    pub(super) fn entries_applied(&mut self, key: Key, result: Result<AppliedEntries, Error>) {
        let applied = match result {
            Ok(applied) => applied,
            Err(error) => return self.stop_of(key, &error),
        };
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        replica.job = false;
        // Raft follows a change before it hears that its entry was applied; behind a snapshot it is further already.
        let is_removed = replica.incoming.switching.is_none() && replica.follow(applied.changes);
        replica.applied = applied.meta.applied;
        replica.raw.mut_store().applied_to(replica.applied);
        replica.checkpoint.applied_bytes += applied.bytes;
        replica.checkpoint.has_changes |= !applied.are_routine;
        replica.checkpoint.dirty_since.get_or_insert_with(time::now);
        if replica.checkpoint.applied_bytes >= self.shared.settings.checkpoint_bytes {
            replica.checkpoint.wanted = true;
        }
        replica.raw.advance_apply_to(applied.meta.applied);
        replica.proposals.answer_applied(applied.answers, applied.meta.applied);
        if replica.leads() {
            self.shared.applied_signals.raise(key.group);
        }
        self.dirty.insert(key);
        if is_removed {
            return self.remove(key, None);
        }
        let Some(&(index, hash)) = applied.meta.marks.last() else { return };
        if index > replica.agreement.last_mark_sent {
            replica.agreement.last_mark_sent = index;
            for (node, note) in replica.hash_for_others(index, hash) {
                self.send_note(node, note);
            }
            self.compare(key);
        }
    }
}
