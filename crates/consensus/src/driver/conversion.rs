//! Converting a parent's learner into a first voter of its child. The state's file is renamed, not copied.
//!
//! 1. The learner stops. Its file gets the child's name, durably.
//! 2. One transaction converts the state. Meanwhile the child's manifest is prepared.
//! 3. One batch of the log starts the child's voter and removes the learner. Then the caller is answered.
//!
//! Always holds: the drive has the intact learner, or the whole voter, or neither. A file with the child's name that the log does not
//! know marks an interrupted conversion: the next start removes it and the learner (`opening`). So does a conversion that fails. The learner
//! was in no quorum, and the split is abandoned.

use super::members::{done, failed};
use super::{Driver, FinishedJob};
use crate::StateMachine;
use crate::children::{ChildGroup, ChildPhase};
use crate::log::{FOLDER, Key, Start};
use crate::manifest::{Manifest, state_name};
use crate::members::Members;
use crate::replica::{Conversion, Ending, Waiter};
use crate::state::{CHILD_START, State, catching};
use crate::wire::{Answer, LearnerProgress, LearnerReply, LearnerRequest};
use bytes::Bytes;
use protocol::ReplicaId;
use runtime::disk::{self, Disk};
use runtime::probe::waypoint;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

/// How a conversion waits for the last readers of the learner's state.
const READER_TRIES: usize = 500;
const READER_PAUSE: Duration = Duration::from_millis(2);

/// The outcome of steps 1 and 2.
pub(super) struct ConvertedState {
    learner: Key,
    /// Where the learner's log began.
    start: Start,
    voter: Key,
    waiter: Waiter,
    result: Result<State, String>,
}

impl Driver {
    /// Tell the parent's leader how a learner is, and begin a checkpoint if it asks for one.
    pub(super) fn report_learner(&mut self, asked: &LearnerRequest, waiter: Waiter) {
        let [learner, voter] = [asked.parent, asked.child].map(|group| Key { group, replica: asked.replica });
        // The other answers prove that there was no handover. A voter may have left a child that is active.
        let has_or_had_voter = self.shared.drive_of(voter).is_some() || self.is_converting(voter) || self.turnover.gone.contains(&voter);
        let progress = match self.replicas.get_mut(&learner) {
            _ if has_or_had_voter => LearnerProgress::Converted,
            Some(replica) if replica.agreement.disputed => LearnerProgress::Stopped("its state differs from another replica's".to_owned()),
            Some(replica) => {
                if asked.checkpoint && replica.applied > replica.durable {
                    replica.checkpoint.wanted = true;
                    self.dirty.insert(learner);
                }
                // A learner never stands for election, so only a leader's message resets this count.
                let ticks = u32::try_from(replica.raw.raft.election_elapsed).unwrap_or(u32::MAX);
                let silence_ms = u64::try_from(self.shared.settings.tick.saturating_mul(ticks).as_millis()).unwrap_or(u64::MAX);
                LearnerProgress::Running { applied: replica.applied, durable: replica.durable, silence_ms }
            }
            None => match self.stopped.get(&learner) {
                Some(stopped) => LearnerProgress::Stopped(stopped.reason.clone()),
                None if self.turnover.gone.contains(&learner) => LearnerProgress::Removed,
                None => LearnerProgress::Missing,
            },
        };
        let reply = LearnerReply { progress, admitted: self.shared.children.admitted(asked.child, self.drive) };
        let _ = waiter.send((Answer::Reply, protocol::wire::encode(&reply).into()));
    }

    fn is_converting(&self, voter: Key) -> bool {
        self.turnover.converting.contains(&voter) || self.turnover.coming.contains_key(&voter)
    }

    /// Convert the learner `replica` as soon as no job works on its state. It has applied all that its group had committed.
    pub(super) fn convert(&mut self, child: &ChildGroup, replica: ReplicaId, hash: u64, waiter: Waiter) {
        let here = child.spec.voters.iter().find(|voter| voter.replica == replica && voter.drive == self.drive);
        let Some(place) = here.filter(|voter| voter.node == self.shared.node) else {
            return failed(waiter, "the child has no such first voter on this drive");
        };
        let [learner, voter] = child.keys(place);
        if child.phase == ChildPhase::Abandoned {
            return failed(waiter, "the split was abandoned");
        }
        if self.replicas.contains_key(&voter) {
            return done(waiter);
        }
        if self.is_converting(voter) || self.closing.is_some() {
            let _ = waiter.send((Answer::Busy, Bytes::new()));
            return;
        }
        // A first voter that exists or existed may have voted.
        if child.phase == ChildPhase::Active || self.stopped.contains_key(&voter) || self.turnover.gone.contains(&voter) {
            return failed(waiter, "its learner was converted before");
        }
        if self.shared.children.admitted(voter.group, self.drive) != Some(ChildPhase::Forking) {
            let _ = waiter.send((Answer::Behind, Bytes::new()));
            return;
        }
        let Some(running) = self.replicas.get_mut(&learner).filter(|running| running.members.is_learner(replica)) else {
            return failed(waiter, "its learner does not run");
        };
        if let Err(other) = self.shared.claim(voter, self.drive) {
            return failed(waiter, &format!("it is, or was, on drive {other} of this node"));
        }
        running.ending = Some(Ending::Conversion(Conversion { members: Members::founding(&child.spec), hash, waiter }));
        self.dirty.insert(learner);
    }

    /// No job works on the learner's state: stop it, and take steps 1 and 2.
    pub(super) fn start_conversion(&mut self, learner: Key, conversion: Conversion) {
        let Some(replica) = self.replicas.remove(&learner) else { return };
        let Conversion { members, hash, waiter } = conversion;
        let voter = Key { group: members.group, replica: learner.replica };
        let (start, state, file) = (replica.raw.store().start, replica.state.clone(), state_name(learner, replica.file));
        replica.abandon();
        self.shared.disconnect(learner);
        self.turnover.gone.insert(learner);
        self.turnover.converting.insert(voter);
        let (disk, machine) = (self.disk.clone(), (self.shared.machine)(voter.group));
        let manifest = Manifest { drive: self.drive, key: voter, file: 1 };
        self.jobs.push(Box::pin(async move {
            let result = match take_from_readers(state).await {
                Some(state) => convert_file(disk, state, file, manifest, machine, members, hash).await,
                None => Err("its state is being read".to_owned()),
            };
            FinishedJob::Converted(Box::new(ConvertedState { learner, start, voter, waiter, result }))
        }));
    }

    /// Step 3.
    pub(super) fn converted(&mut self, converted: ConvertedState) {
        let ConvertedState { learner, start, voter, waiter, result } = converted;
        self.turnover.converting.remove(&voter);
        self.record_departure(learner, start, None, None);
        match result {
            Ok(state) => {
                runtime::probe!("consensus-learner-converted");
                self.begin(voter, CHILD_START, waiter);
                if let Some(coming) = self.turnover.coming.get_mut(&voter) {
                    coming.converted = Some(state);
                }
            }
            Err(reason) => {
                tracing::warn!(replica = %learner, reason, "cannot convert a learner; it is removed, and its split will be abandoned");
                self.discard_after_batch(voter);
                failed(waiter, &reason);
            }
        }
    }

    /// All first voters of a child run, so one need not wait for silence before it stands for election.
    pub(super) fn campaign(&mut self, key: Key, waiter: Waiter) {
        let Some(replica) = self.replicas.get_mut(&key) else { return failed(waiter, "it does not run") };
        if replica.raw.raft.term == CHILD_START.term && replica.leader().is_none() && !replica.takes_snapshot() {
            let _ = replica.raw.campaign();
            self.dirty.insert(key);
        }
        done(waiter);
    }
}

/// The state, once no query of the parent holds it. Weak references die, so the child's rows never pass for the parent's.
async fn take_from_readers(mut state: Arc<State>) -> Option<State> {
    for _ in 0..READER_TRIES {
        match Arc::try_unwrap(state) {
            Ok(state) => return Some(state),
            Err(shared) => state = shared,
        }
        time::sleep(READER_PAUSE).await;
    }
    None
}

/// Steps 1 and 2 for the state in `file`: three syncs in a row.
async fn convert_file(
    disk: Arc<dyn Disk>,
    state: State,
    file: String,
    manifest: Manifest,
    machine: Arc<dyn StateMachine>,
    members: Members,
    hash: u64,
) -> Result<State, String> {
    let own = disk.clone();
    let rename = move || own.rename(&file, &state_name(manifest.key, manifest.file)).and_then(|()| own.sync_dir(FOLDER));
    disk::run(&disk, rename).await.map_err(|error| error.to_string())?;
    waypoint("split-state-renamed").await;
    let own = disk.clone();
    let convert = move || catching(|| Ok(state.convert(machine.as_ref(), manifest.key, members, hash)?.then_some(state)));
    let prepare = move || manifest.prepare(own.as_ref());
    let (converted, prepared) = futures::future::join(disk::run(&disk, convert), disk::run(&disk, prepare)).await;
    let state = converted.map_err(|error| error.to_string())?.ok_or("its rows are not frozen for this child with this hash")?;
    prepared.map_err(|error| error.to_string())?;
    waypoint("split-state-converted").await;
    Ok(state)
}
