//! Bounding the memory and drive space of the log, and stopping replicas and the driver.

use super::room::WaitingRecords;
use super::{Driver, FinishedJob, Remedy, StoppedReplica};
use crate::log::{Key, Log, Record};
use crate::refetch::DamagedLog;
use crate::replica::Replica;
use crate::settings::Settings;
use crate::state::{Error, catching};
use futures::StreamExt;
use runtime::disk;
use runtime::time::{self, Instant};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Bytes of entries that one batch writes forward, about. What one replica has goes whole, however much that is, with nothing beside it.
const FORWARD_BYTES: usize = 8 << 20;

/// Room in the next batch for logs that are written forward. A log goes in whole, or waits for another batch.
pub(super) struct ForwardRoom {
    taken: usize,
    /// What the log has.
    log: usize,
}

impl ForwardRoom {
    /// What is left beside `records`, in a log that has room for so many bytes.
    pub(super) fn beside(records: &[Record], log: usize) -> ForwardRoom {
        ForwardRoom { taken: bytes_of(records), log }
    }

    /// Take room for so many bytes of entries, if there is any.
    pub(super) fn take(&mut self, bytes: usize) -> bool {
        let fits = self.taken + bytes <= self.log && (self.taken == 0 || self.taken + bytes <= FORWARD_BYTES);
        if fits {
            self.taken += bytes;
        } else {
            runtime::probe!("consensus-log-tail-waits-for-another-batch");
        }
        fits
    }
}

/// Bytes of entries in `records`, about.
pub(super) fn bytes_of(records: &[Record]) -> usize {
    records.iter().map(Record::bytes).sum()
}

/// Why a replica stops.
pub(super) enum StopCause {
    /// It must not run again.
    Damaged,
    /// A restore has replaced its group. Another restore may still copy it.
    Superseded,
    /// It must not run again, and its files must stay.
    Diverged,
    /// Its state is lost.
    State,
    /// There was no room for its state.
    Full,
    /// The log of the drive is gone.
    Log,
    /// Its group is at a version of its commands that this program does not know.
    Newer,
}

/// Choose the largest replicas that together free `bytes`, or all that free anything. Each item is (bytes held, bytes that stay, key).
fn chosen(mut replicas: Vec<(usize, usize, Key)>, mut bytes: usize) -> BTreeSet<Key> {
    replicas.sort_unstable_by(|one, other| other.cmp(one));
    let mut chosen = BTreeSet::new();
    for (has, stays, key) in replicas.into_iter().filter(|(has, stays, _)| has > stays) {
        if bytes == 0 {
            break;
        }
        bytes = bytes.saturating_sub(has - stays);
        chosen.insert(key);
    }
    chosen
}

impl Driver {
    /// Bound what grows: memory and drive space of the log, and the time until a state is durable.
    pub(super) fn relieve(&mut self, now: Instant) {
        self.relief_missed = self.log.is_none();
        self.fit_caches();
        let settings = &self.shared.settings;
        let pinning = self.crowded_log().map(Log::pinned_by).unwrap_or_default();
        let candidates = self.checkpoint_candidates(now);
        let tail = self.tail_bytes();
        let mut room = ForwardRoom::beside(&self.batch.forward, self.log_room);
        for replica in self.replicas.values_mut() {
            let old = replica.checkpoint.is_late(now, settings.checkpoint_after);
            let full = replica.checkpoint.applied_bytes >= settings.checkpoint_bytes;
            let heavy = candidates.contains(&replica.key);
            let pins = pinning.binary_search(&replica.key).is_ok();
            // A checkpoint does not free entries that are kept for a snapshot.
            let kept = replica.kept_from(now);
            let ahead = replica.applied > replica.durable && kept.is_none();
            if old || full || heavy || (pins && ahead) {
                // One that is being flushed may bring the relief. If not, the next look asks again.
                replica.checkpoint.wanted |= replica.checkpoint.flushes == 0;
                self.dirty.insert(replica.key);
                // Each checkpoint leaves a tail. A group with a trickle of commands is ahead at every relief, and its tail would pin the
                // segment for minutes.
                if pins
                    && ahead
                    && replica.incoming.switching.is_none()
                    && let Some(start) = replica.raw.mut_store().cut(replica.durable, 0)
                {
                    self.batch.record_of(replica.key).start = Some(start);
                    self.batch.urgent = true;
                }
            } else if pins
                && replica.incoming.switching.is_none()
                // A checkpoint will cut what is about to be applied.
                && (replica.backlog.is_empty() || kept.is_some())
                && !self.held.has(replica.key)
                && room.take(replica.raw.store().bytes())
            {
                runtime::probe!("consensus-log-tail-written-forward");
                let upto = kept.map_or(replica.durable, |from| from.min(replica.durable));
                let store = replica.raw.mut_store();
                let start = store.cut(upto, 0);
                let record = self.batch.record_of(replica.key);
                record.start = start.or(record.start);
                record.entries = store.iter().cloned().collect();
                self.batch.bytes += store.bytes();
                self.batch.urgent = true;
            } else if !ahead
                && replica.incoming.switching.is_none()
                && replica.kept_from(now).is_none()
                && replica.raw.store().applied_bytes() > tail
            {
                // The tail has shrunk since the last checkpoint, and cutting needs no new one.
                if let Some(start) = replica.raw.mut_store().cut(replica.durable, tail) {
                    self.batch.record_of(replica.key).start = Some(start);
                    self.batch.urgent = true;
                }
            }
        }
        for key in pinning {
            if let Some(stopped) = self.stopped.get(&key).filter(|stopped| !stopped.is_waking() && !self.held.has(key)) {
                let records = stopped.records(key);
                if room.take(bytes_of(&records)) {
                    self.batch.forward.extend(records);
                    self.batch.urgent = true;
                }
            }
        }
    }

    /// Ask for a checkpoint of each replica whose page cache does not match its share.
    fn fit_caches(&mut self) {
        let share_bytes = self.shared.state_settings().cache_bytes;
        // On a full drive, a needless checkpoint could stop a replica that still serves reads.
        let has_room = !self.reserve.is_short();
        for replica in self.replicas.values_mut() {
            let is_due = has_room && replica.state.should_resize_cache(share_bytes);
            replica.checkpoint.cache_bytes = is_due.then_some(share_bytes);
            if is_due {
                self.dirty.insert(replica.key);
            }
        }
    }

    /// The log, if it should let go of its oldest segment. `None` also while a batch is being written.
    pub(super) fn crowded_log(&self) -> Option<&Log> {
        self.log.as_deref().filter(|log| log.segments() > self.shared.settings.segments_max || log.is_short())
    }

    /// Replicas, those with most entries first, whose checkpoints bring the entries of this drive back to the memory that they may take.
    fn checkpoint_candidates(&self, now: Instant) -> BTreeSet<Key> {
        let max = self.shared.settings.log_memory_bytes;
        // No checkpoint gives back what is not applied yet.
        let applied = |replica: &Replica| replica.raw.store().applied_bytes();
        let total: usize = self.replicas.values().map(applied).sum();
        if total <= max {
            return BTreeSet::new();
        }
        // Only entries that are applied and not durable in the state yet can be cut by a checkpoint.
        let ahead = self.replicas.values().filter(|replica| replica.applied > replica.durable);
        let (tail, kept) = (self.tail_bytes(), self.kept_bytes(now));
        chosen(ahead.map(|replica| (applied(replica), replica.stays(tail, kept, now), replica.key)).collect(), total - max)
    }

    /// Bytes of entries that each replica keeps behind its checkpoint: all together they take a part of the memory for entries.
    pub(super) fn tail_bytes(&self) -> usize {
        let Settings { tail_bytes, log_memory_bytes, .. } = self.shared.settings;
        tail_bytes.min(log_memory_bytes / 2 / self.replicas.len().max(1))
    }

    /// The state is durable as of the entry `durable`: the log may begin behind it.
    pub(super) fn checkpointed(&mut self, key: Key, durable: u64) {
        let now = time::now();
        let (tail, kept) = (self.tail_bytes(), self.kept_bytes(now));
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        replica.durable = durable;
        self.dirty.insert(key);
        let kept_from = replica.kept_from(now);
        let store = replica.raw.mut_store();
        let start = store.cut(kept_from.map_or(durable, |from| from.min(durable)), tail);
        if let Some(start) = store.cut(durable, kept.max(tail)).or(start) {
            self.batch.record_of(key).start = Some(start);
            self.batch.urgent = true;
        }
    }

    /// The state of a replica cannot be read or written.
    pub(super) fn stop_of(&mut self, key: Key, error: &Error) {
        let why = match error {
            error if error.is_full() => StopCause::Full,
            error if error.is_newer() => StopCause::Newer,
            _ => StopCause::State,
        };
        self.stop(key, &error.to_string(), why);
    }

    /// A replica cannot go on as it is. Whether and how it can be healed is seen to from the next tick on.
    pub(super) fn stop(&mut self, key: Key, reason: &str, why: StopCause) {
        let Some(mut replica) = self.replicas.remove(&key) else { return };
        tracing::error!(replica = %key, drive = self.disk.label(), reason, "replica stopped; its group continues without it");
        self.shared.offers.forget(key);
        self.shared.applied_at_stop().insert(key, replica.applied);
        let store = replica.raw.mut_store();
        let entries = store.iter().map(|entry| (entry.index, entry.clone())).collect();
        let log = DamagedLog { hard: store.hard, start: store.start, entries, ..DamagedLog::default() };
        let remedy = match why {
            StopCause::Damaged | StopCause::Superseded => Remedy::Replacement,
            StopCause::State => Remedy::Fetch,
            StopCause::Diverged => Remedy::Mark,
            StopCause::Newer => Remedy::NewerProgram,
            StopCause::Full | StopCause::Log => Remedy::Reopen(Arc::downgrade(&replica.state)),
        };
        let full = matches!(why, StopCause::Full);
        let damaged = matches!(why, StopCause::Damaged);
        let share = self.shared.budget.share();
        let mut stopped = StoppedReplica::new(log, true, damaged, Some(replica.machine.clone()), remedy, reason.to_owned(), share);
        (stopped.file, stopped.next_file, stopped.full) = (replica.file, replica.next_file, full);
        stopped.last_members = Some(replica.members.clone());
        stopped.is_superseded = matches!(why, StopCause::Superseded) && replica.incoming.switching.is_none();
        if let Some((at, backoff)) = replica.healed_at {
            stopped.retry.relapsed(at, backoff);
        }
        if let Some(switching) = &mut replica.incoming.switching
            && switching.fetched.is_none()
        {
            // A manifest is being written, for a state or a log that are not switched to: another one is fetched after it.
            stopped.hold();
            if !stopped.is_diverged() {
                stopped.remedy = Remedy::Fetch;
            }
        }
        if damaged {
            self.batch.record_of(key).damaged = true;
            self.batch.urgent = true;
        }
        self.stopped.insert(key, stopped);
        self.publish_stopped(key);
        let (state, disk) = (replica.state.clone(), self.disk.clone());
        replica.abandon();
        // Closing it may wait for the drive.
        self.jobs.push(Box::pin(async move {
            disk::run(&disk, move || drop(state)).await;
            FinishedJob::Removed
        }));
    }

    /// The drive is gone.
    pub(super) fn stop_all(&mut self, reason: &str) {
        for key in self.replicas.keys().copied().collect::<Vec<_>>() {
            self.stop(key, reason, StopCause::Log);
        }
        self.held = WaitingRecords::default();
        self.batch.clear();
    }

    /// Let each leader hand over. A driver that closes calls this at every turn: Raft clears its marks of active voters in each election
    /// timeout, so a leader may know no successor, or only a poor one, until its next heartbeats are answered.
    pub(super) fn hand_all_over(&mut self) {
        for replica in self.replicas.values_mut().filter(|replica| replica.leads()) {
            // The next tick may never come.
            replica.flush_fanout();
            if replica.hand_over_to_another_node() || replica.raw.has_ready() {
                self.dirty.insert(replica.key);
            }
        }
    }

    pub(super) fn may_close(&self) -> bool {
        let waits = self.replicas.values().any(Replica::may_hand_over_to_another_node);
        let late = self.closing.as_ref().is_none_or(|(deadline, _)| time::now() >= *deadline);
        let busy = self.log.is_none() || self.replicas.values().any(Replica::is_state_busy);
        late || (!waits && !busy)
    }

    /// Checkpoint every replica and end.
    pub(super) async fn close(mut self) {
        // What is under way ends by itself or fails with the drive; only work on the state must not be met.
        while self.log.is_none() || self.replicas.values().any(Replica::is_state_busy) {
            let Some(done) = self.jobs.next().await else { break };
            self.finished(done);
        }
        let Some((_, done)) = self.closing.take() else { return };
        for (key, replica) in std::mem::take(&mut self.replicas) {
            let state = replica.state.clone();
            replica.abandon();
            if let Err(error) = disk::run(&self.disk, move || catching(|| state.checkpoint().map(drop))).await {
                tracing::warn!(replica = %key, %error, "checkpoint at shutdown failed; the next start replays the log");
            }
        }
        let _ = done.send(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{GroupId, ReplicaId};

    #[test]
    fn one_batch_writes_forward_what_fits_and_one_replica_whole() {
        let mut room = ForwardRoom::beside(&[], usize::MAX);
        let taken = [0, 3, 4, 2, 1, 9].map(|mebibytes| room.take(mebibytes << 20));
        assert_eq!(taken, [true, true, true, false, true, false]);
        // The largest one has its turn when those before it pin nothing any more.
        let mut room = ForwardRoom::beside(&[], usize::MAX);
        assert_eq!([40, 0, 1].map(|mebibytes| room.take(mebibytes << 20)), [true, false, false]);
        let entry = raft::eraftpb::Entry { data: vec![0; FORWARD_BYTES].into(), ..Default::default() };
        let waking = Record { entries: vec![entry], ..Record::default() };
        assert!(!ForwardRoom::beside(&[waking], usize::MAX).take(1));
        // On a full drive none is begun that would not come to its end.
        let mut room = ForwardRoom::beside(&[], 5 << 20);
        assert_eq!([40, 3, 4, 2].map(|mebibytes| room.take(mebibytes << 20)), [false, true, false, true]);
    }

    #[test]
    fn the_largest_give_back_as_much_as_is_needed() {
        let key = |group| Key { group: GroupId(group), replica: ReplicaId(1) };
        let replicas = |tail| vec![(100, tail, key(1)), (900, tail, key(2)), (500, tail, key(3)), (90, tail, key(4)), (1000, 1000, key(5))];
        let told = |bytes, tail| chosen(replicas(tail), bytes).into_iter().map(|key| key.group.0).collect::<Vec<_>>();
        assert_eq!(told(0, 100), [0; 0]);
        assert_eq!(told(1, 100), [2]);
        assert_eq!(told(800, 100), [2]);
        assert_eq!(told(801, 100), [2, 3]);
        assert_eq!(told(10_000, 95), [1, 2, 3], "the tails of small ones stay");
    }
}
