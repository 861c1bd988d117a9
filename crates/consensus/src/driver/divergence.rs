//! Setting aside a replica that is on another [branch](crate::history) than its group. It may hold the only record of acknowledged writes.
//!
//! It stops. Then a mark beside its files is made durable. Only then is it reported, and so replaced. After a crash before the mark it runs
//! again, and is found again.
//!
//! Always holds: a marked replica never runs, serves no entry, and is deleted only by [`crate::Host::remove_diverged`].

use super::members::{done, failed};
use super::upkeep::StopCause;
use super::{Driver, FinishedJob, Remedy, StoppedReplica};
use crate::history::{Comparison, UNSIGNED};
use crate::log::Key;
use crate::manifest;
use crate::replica::{HeldStep, Waiter};
use protocol::{NodeId, ReplicaId};
use runtime::disk;
use runtime::probe::waypoint;

/// Why such a replica does not run.
pub(crate) const DIVERGED: &str = "it has diverged from its group, as after a restore of snapshots: it is set aside with its files";

impl Driver {
    /// `peer` on `node` has compared its log, whose last signature was `id`, with that of the replica.
    pub(super) fn compared(&mut self, key: Key, (peer, node): (ReplicaId, NodeId), id: u64, comparison: Comparison) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        let Some(step) = replica.screening.release(peer, id) else { return };
        match (comparison, step) {
            (Comparison::Lacks, _) => {}
            (Comparison::Contains, HeldStep::Leave) => self.remove(key, None),
            (Comparison::Contains, HeldStep::Vote(message)) => self.message(key, node, *message),
            (Comparison::Contains, HeldStep::Follow(message)) => {
                replica.screening.passed_id = id;
                self.message(key, node, *message);
            }
            (Comparison::Diverged, HeldStep::Vote(_)) => {
                if !std::mem::replace(&mut replica.screening.has_warned, true) {
                    tracing::warn!(replica = %key, %peer, %node, "two replicas have diverged, and do not vote for each other");
                }
            }
            // While its own branch has a leader, the peer may be the one that is left behind.
            (Comparison::Diverged, _) if replica.has_leader_besides(peer) => {}
            (Comparison::Diverged, HeldStep::Follow(message)) if message.term < replica.raw.raft.term => {}
            (Comparison::Diverged, HeldStep::Follow(_) | HeldStep::Leave) => self.stop_diverged(key, DIVERGED),
        }
    }

    /// `peer` on `node`, which applies commands at `version`, proves that the replica has left. It may have been replaced before any
    /// leader could show that it has diverged.
    pub(super) fn leave_unless_diverged(&mut self, key: Key, (peer, node): (ReplicaId, NodeId), version: u32) {
        let running = self.replicas.get_mut(&key).filter(|replica| replica.machine.keeps_history(version));
        match running.map(|replica| replica.hold(peer, UNSIGNED, HeldStep::Leave)) {
            Some(question) => self.send_note(node, question),
            None => self.remove(key, None),
        }
    }

    pub(super) fn stop_diverged(&mut self, key: Key, reason: &str) {
        runtime::probe!("consensus-diverged-replica-stopped");
        // Group and replica.
        runtime::probe::tell("consensus-replica-diverged", &[key.group.0, key.replica.0]);
        self.stop(key, reason, StopCause::Diverged);
    }

    pub(super) fn is_diverged(&self, key: Key) -> bool {
        self.stopped.get(&key).is_some_and(StoppedReplica::is_diverged)
    }

    pub(super) fn mark_diverged(&mut self, key: Key) {
        let Some(stopped) = self.stopped.get_mut(&key) else { return };
        stopped.hold();
        stopped.retry.later();
        let disk = self.disk.clone();
        self.jobs.push(Box::pin(async move {
            waypoint("consensus-diverged-before-mark").await;
            let result = disk::run(&disk.clone(), move || manifest::mark_diverged(disk.as_ref(), key)).await;
            waypoint("consensus-diverged-marked").await;
            FinishedJob::Marked { key, result }
        }));
    }

    pub(super) fn marked(&mut self, key: Key, result: Result<(), disk::Error>) {
        self.job_ended(key);
        let Some(stopped) = self.stopped.get_mut(&key) else { return };
        stopped.healing.progress = result.as_ref().err().map(|error| format!("that cannot be recorded yet: {error}"));
        if result.is_ok() {
            (stopped.damaged, stopped.remedy) = (true, Remedy::Confirmation);
            // For those that read only the log: offline commands, and older releases.
            self.batch.record_of(key).damaged = true;
            self.batch.urgent = true;
            stopped.machine.iter().for_each(|machine| machine.note_divergence());
            stopped.last_members.iter().for_each(|members| self.shared.directory.doubt(members));
            self.shared.diverged().insert(key);
        }
        self.publish_stopped(key);
    }

    /// An operator has given up what the replica holds.
    pub(super) fn remove_diverged(&mut self, key: Key, waiter: Waiter) {
        match self.stopped.get_mut(&key).filter(|stopped| matches!(stopped.remedy, Remedy::Confirmation)) {
            Some(stopped) => {
                stopped.remedy = Remedy::Replacement;
                self.remove(key, Some(waiter));
            }
            None if self.turnover.gone.contains(&key) => done(waiter),
            None => failed(waiter, "it is not set aside"),
        }
    }
}
