//! Removing what splits leave behind: the replicas of abandoned children, and learners that have missed their removal.
//!
//! No configuration can prove that a whole group is gone, so the host takes its caller's word for that.
//!
//! Always holds: a replica that was activated, or may have been, keeps its files. It may hold acknowledged writes that no other group has.

use super::upkeep::StopCause;
use super::{Driver, FinishedJob, StoppedReplica};
use crate::children::ChildPhase;
use crate::log::{Key, is_command};
use crate::replica::{Ending, Replica};
use crate::state::{CHILD_START, Error, State, catching};
use runtime::disk;
use runtime::sync::oneshot;
use std::sync::{Arc, Weak};

/// Index and term of the last entry.
type LogEnd = (u64, u64);

/// Whether a replica of an abandoned child was inactive, with its log up to `end`.
pub(super) struct ExaminedReplica {
    key: Key,
    origin: Weak<State>,
    end: LogEnd,
    is_inactive: Result<bool, Error>,
}

fn log_end(replica: &Replica) -> LogEnd {
    let log = &replica.raw.raft.raft_log;
    (log.last_index(), log.last_term())
}

/// Whether it has no state file, or its whole log is there and holds no command.
fn has_nothing_to_keep(stopped: &StoppedReplica) -> bool {
    let log = &stopped.log;
    let is_whole = stopped.voted && !stopped.damaged && log.lost.is_empty() && log.start == CHILD_START;
    // A drive that cannot be listed also shows no state file.
    let has_no_state = stopped.next_file == 1 && !stopped.voted && stopped.members().is_none();
    has_no_state || (is_whole && !log.entries.values().any(is_command))
}

impl Driver {
    /// Begin to end the replicas of abandoned children. Called once a tick.
    pub(super) fn end_abandoned(&mut self) {
        let is_abandoned = |key: &Key| self.shared.children.phase(key.group) == Some(ChildPhase::Abandoned);
        let abandoned: Vec<Key> = self.replicas.keys().chain(self.stopped.keys()).copied().filter(is_abandoned).collect();
        for key in abandoned {
            if self.is_blank(key) || self.stopped.get(&key).is_some_and(|stopped| stopped.is_idle() && has_nothing_to_keep(stopped)) {
                self.remove(key, None);
            } else if let Some(replica) = self.replicas.get_mut(&key) {
                replica.ending = Some(Ending::Abandonment);
                self.dirty.insert(key);
            }
        }
    }

    /// No job works on the replica's state: find out whether it was activated.
    pub(super) fn start_examination(&mut self, key: Key) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        replica.job = true;
        // It may not know that they are committed: the commit index is written lazily.
        let entries: Vec<_> = replica.raw.store().iter().filter(|entry| entry.index > replica.applied).cloned().collect();
        let (state, machine, disk) = (replica.state.clone(), replica.machine.clone(), self.disk.clone());
        let (origin, end) = (Arc::downgrade(&state), log_end(replica));
        self.jobs.push(Box::pin(async move {
            let is_inactive = disk::run(&disk, move || catching(|| state.stays_inactive(machine.as_ref(), &entries))).await;
            FinishedJob::Examined(ExaminedReplica { key, origin, end, is_inactive })
        }));
    }

    pub(super) fn examined(&mut self, examined: ExaminedReplica) {
        const REASON: &str = "its split was abandoned after it was activated: its files are kept, and it never runs again";
        let ExaminedReplica { key, origin, end, is_inactive } = examined;
        let is_current = self.runs_on(key, &origin);
        let Some(replica) = self.replicas.get_mut(&key).filter(|_| is_current) else { return };
        replica.job = false;
        self.dirty.insert(key);
        match is_inactive {
            // The next tick looks again.
            Ok(true) if replica.takes_snapshot() || log_end(replica) != end => {}
            Ok(true) => {
                runtime::probe!("consensus-abandoned-replica-removed");
                self.remove(key, None);
            }
            Ok(false) => self.stop(key, REASON, StopCause::Damaged),
            Err(error) => self.stop_of(key, &error),
        }
    }

    /// Remove the learners of ended splits, if this node knows a configuration that they have left. One that is stopped, or knows none of
    /// the present members, would never hear of it.
    pub(super) fn remove_former_learners(&mut self) {
        let voteless = self.replicas.values().filter(|replica| !replica.members.has_vote(replica.key.replica)).map(|replica| replica.key);
        let has_ended = |key: &Key| self.shared.children.phase_of_learner(*key, self.drive) >= Some(ChildPhase::Active);
        let former: Vec<Key> = voteless.chain(self.stopped.keys().copied()).filter(has_ended).collect();
        for key in former {
            let Some(members) = self.shared.directory.members(key.group) else { continue };
            // One from before a recovery is set aside, once.
            let is_aside = members.recovery_number() > 0 && self.stopped.get(&key).is_some_and(|stopped| stopped.damaged);
            if !is_aside {
                self.remove_proved(key, &members, oneshot::channel().0);
            }
        }
    }
}
