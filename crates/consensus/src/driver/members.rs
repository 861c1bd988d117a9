//! Creating and removing replicas on a running drive.
//!
//! Creation: a durable record in the log, then the state and the manifest, then the replica runs. After a crash in between, the log has a
//! replica that never voted, which may be created again.
//!
//! Removal: the replica stops, the log durably records that it left, and only then its files are deleted. After a crash in between, the
//! next start deletes them.

use super::stopped::Remedy;
use super::upkeep::StopCause;
use super::{Driver, FinishedJob, StoppedReplica};
use crate::children::ChildPhase;
use crate::log::{FOLDER, Hard, Key, Record, Start};
use crate::manifest::{self, Manifest, state_name};
use crate::members::TERMS_PER_S;
use crate::members::{Change, Members};
use crate::place::ReplicaPlace;
use crate::refetch::DamagedLog;
use crate::replica::{Replica, ReplicaParts, Waiter};
use crate::restore::ReplicaRemains;
use crate::settings::Settings;
use crate::state::{Error, Meta, State, catching};
use crate::wire::{Answer, Note};
use bytes::Bytes;
use protocol::{NodeId, ReplicaId};
use runtime::disk;
use runtime::probe::waypoint;
use runtime::sync::oneshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Why a replica behind a fence does not run.
pub(super) const SUPERSEDED: &str = "it is from before a restore of its group, and lacks all writes since. Its files are kept. If the \
                                     group has no quorum, bring back the newer folders raft/, or run `keepstone metadata-group restore`";

/// The replicas that are coming to the drive, are leaving it, or have left.
pub(super) struct Turnover {
    /// Replicas that lived on this drive and left their groups.
    pub(super) gone: BTreeSet<Key>,
    /// First voters of children whose states are being converted.
    pub(super) converting: BTreeSet<Key>,
    pub(super) coming: BTreeMap<Key, ComingReplica>,
    leaving: Vec<LeavingReplica>,
    aside: Vec<SetAsideReplica>,
}

impl Turnover {
    pub(super) fn new(gone: BTreeSet<Key>) -> Turnover {
        Turnover { gone, converting: BTreeSet::new(), coming: BTreeMap::new(), leaving: Vec::new(), aside: Vec::new() }
    }
}

/// A replica that left, until the log says so durably.
struct LeavingReplica {
    key: Key,
    /// The batch that says so.
    batch: u64,
    state: Option<Arc<State>>,
    waiter: Option<Waiter>,
}

/// A replica that is set aside, until the log says so durably.
struct SetAsideReplica {
    key: Key,
    batch: u64,
    waiter: Waiter,
}

/// A replica that is being made.
pub(super) struct ComingReplica {
    /// The batch with its first record.
    batch: u64,
    waiter: Waiter,
    begun: bool,
    /// Where its log begins: after entry 0, unless a restore or a conversion has staged its state.
    start: Start,
    /// The state that a conversion has left open.
    pub(super) converted: Option<State>,
}

/// What a configuration proves to a replica that is not in it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    Unproved,
    /// It left, and the group has all that it has.
    Left,
    /// The group was recovered from another replica.
    GroupRecovered,
}

fn first_hard(start: Start) -> Hard {
    Hard { term: start.term, vote: 0, commit: start.index }
}

pub(super) fn done(waiter: Waiter) {
    let _ = waiter.send((Answer::Reply, Bytes::new()));
}

pub(super) fn failed(waiter: Waiter, why: &str) {
    let _ = waiter.send((Answer::Failed, Bytes::copy_from_slice(why.as_bytes())));
}

impl Driver {
    pub(super) fn propose_change(&mut self, key: Key, change: Change, waiter: Waiter) {
        let closing = self.closing.is_some();
        match self.replicas.get_mut(&key) {
            Some(_) if closing => {
                let _ = waiter.send((Answer::NotLeader { leader: None }, Bytes::new()));
            }
            Some(replica) => {
                replica.propose_change(change, waiter);
                self.dirty.insert(key);
            }
            None => {
                let _ = waiter.send((Answer::NoReplica, Bytes::new()));
            }
        }
    }

    /// Create an empty replica. It starts with the bootstrap configuration of its group, and learns the rest from the log or a snapshot.
    pub(super) fn create(&mut self, key: Key, waiter: Waiter) {
        if self.replicas.contains_key(&key) {
            return done(waiter);
        }
        if self.turnover.gone.contains(&key) {
            return failed(waiter, "it left its group");
        }
        if self.stopped.contains_key(&key) {
            return failed(waiter, "it is there, and does not run");
        }
        let Some(spec) = self.shared.spec(key.group) else { return failed(waiter, "there is no such group") };
        if key.replica <= Members::founding(&spec).last {
            // It may have voted, here or elsewhere, and what was lost of that must not be forgotten. A child's would also lack its rows.
            return failed(waiter, "it is one of its group's first voters, and is never created again");
        }
        match self.shared.children.phase(key.group) {
            Some(ChildPhase::Abandoned) => return failed(waiter, "its group was abandoned"),
            Some(_) if self.shared.children.admitted(key.group, self.drive).is_none() => {
                let _ = waiter.send((Answer::Behind, Bytes::new()));
                return;
            }
            _ => {}
        }
        if let Some(members) = self.shared.directory.members(key.group) {
            let here = |place: &ReplicaPlace| place.node == self.shared.node && place.drive == self.drive;
            if members.is_gone(key.replica) {
                return failed(waiter, "it left its group");
            }
            if members.place(key.replica).is_some_and(|place| !here(place)) {
                return failed(waiter, "its group has it somewhere else");
            }
        }
        self.begin(key, Start::default(), waiter);
    }

    /// Write the first record of a new replica.
    pub(super) fn begin(&mut self, key: Key, start: Start, waiter: Waiter) {
        if self.closing.is_some() || self.turnover.coming.contains_key(&key) {
            let _ = waiter.send((Answer::Busy, Bytes::new()));
            return;
        }
        if self.shared.spec(key.group).is_none() {
            return failed(waiter, "there is no such group");
        }
        if let Err(other) = self.shared.claim(key, self.drive) {
            return failed(waiter, &format!("it is, or was, on drive {other} of this node"));
        }
        let record = self.batch.record_of(key);
        (record.hard, record.start) = (Some(first_hard(start)), Some(start));
        self.batch.urgent = true;
        self.turnover.coming.insert(key, ComingReplica { batch: self.batch.number, waiter, begun: false, start, converted: None });
    }

    /// What a restore can copy of the replica; `None` if it must never run again.
    pub(super) fn remains(&self, key: Key) -> Option<ReplicaRemains> {
        let Some(replica) = self.replicas.get(&key) else {
            let stopped = self.stopped.get(&key).filter(|stopped| !stopped.damaged && !stopped.is_diverged())?;
            return Some(ReplicaRemains { state: None, log: stopped.log.clone(), is_intact: stopped.is_superseded });
        };
        let store = replica.raw.store();
        let entries = store.iter().map(|entry| (entry.index, entry.clone())).collect();
        let log = DamagedLog { hard: store.hard, start: store.start, entries, ..DamagedLog::default() };
        Some(ReplicaRemains { state: Some(replica.state.clone()), log, is_intact: true })
    }

    /// The replica's first record is durable: create its state and manifest.
    fn make(&mut self, key: Key) {
        let (disk, drive) = (self.disk.clone(), self.drive);
        if let Some(state) = self.turnover.coming.get_mut(&key).and_then(|coming| coming.converted.take()) {
            return self.make_converted(key, state);
        }
        let members = Members::founding(&self.shared.spec(key.group).expect("it was known when the replica was begun"));
        let Settings { cache_bytes, mark_interval, .. } = self.shared.state_settings();
        let is_staged = self.turnover.coming[&key].start.index > 0;
        self.jobs.push(Box::pin(async move {
            let run = disk.clone();
            let make = move || {
                if is_staged {
                    manifest::promote(disk.as_ref(), key)?;
                    // This program has staged it, so it knows the version.
                    return State::open(&disk, &state_name(key, 1), cache_bytes, mark_interval, key, u32::MAX);
                }
                let meta = Meta { key, applied: 0, term: 0, members, state_hash: 0, marks: Vec::new() };
                let state = State::create(&disk, &state_name(key, 1), cache_bytes, mark_interval, meta)?;
                Manifest { drive, key, file: 1 }.write(disk.as_ref())?;
                Ok(state)
            };
            waypoint("consensus-replica-standing").await;
            let result = disk::run(&run, move || catching(make)).await;
            waypoint("consensus-replica-made").await;
            FinishedJob::Created { key, result }
        }));
    }

    /// Give a converted replica its manifest. Its parent takes no writes meanwhile, so it does not wait for the sync.
    fn make_converted(&mut self, key: Key, state: State) {
        let (disk, (renamed, is_renamed)) = (self.disk.clone(), oneshot::channel::<()>());
        self.jobs.push(Box::pin(async move {
            waypoint("consensus-replica-standing").await;
            let promoted = disk::run(&disk.clone(), move || manifest::promote_unsynced(disk.as_ref(), key)).await;
            let _ = renamed.send(());
            waypoint("consensus-replica-made").await;
            FinishedJob::Created { key, result: promoted.map(|()| state).map_err(Error::from) }
        }));
        let disk = self.disk.clone();
        self.jobs.push(Box::pin(async move {
            let _ = is_renamed.await;
            // A failed sync closes the drive.
            let _ = disk::run(&disk.clone(), move || disk.sync_dir(FOLDER)).await;
            FinishedJob::Removed
        }));
    }

    pub(super) fn created(&mut self, key: Key, result: Result<State, Error>) {
        let Some(ComingReplica { waiter, start, .. }) = self.turnover.coming.remove(&key) else { return };
        let made = result.map_err(|error| error.to_string()).and_then(|state| {
            let machine = (self.shared.machine)(key.group);
            let (hard, entries) = (first_hard(start), Vec::new());
            let opened = ReplicaParts { key, machine, state, file: 1, hard, start, entries };
            Replica::new(opened, &self.shared.settings, &self.shared.budget).map_err(|error| error.to_string())
        });
        match made {
            Ok(replica) => {
                tracing::info!(replica = %key, drive = self.disk.label(), "a replica was created");
                self.shared.connect(key, self.drive);
                self.replicas.insert(key, replica);
                self.dirty.insert(key);
                self.publish(key);
                done(waiter);
            }
            Err(reason) => failed(waiter, &reason),
        }
    }

    /// A caller presents `members` as proof that the replica left its group.
    pub(super) fn remove_proved(&mut self, key: Key, members: &Members, waiter: Waiter) {
        match self.believes_gone(key, members) {
            Departure::Unproved => failed(waiter, "nothing proves that it left its group"),
            Departure::Left => self.remove_if_screened(key, members, waiter),
            Departure::GroupRecovered => self.set_aside(key, waiter),
        }
    }

    /// A failover has carried over all that the replica had.
    pub(super) fn remove_former(&mut self, key: Key, waiter: Waiter) {
        // No fence stops an empty learner, because it looks like a new one.
        if self.replicas.contains_key(&key) && !self.is_blank(key) {
            return failed(waiter, "it runs");
        }
        self.remove(key, Some(waiter));
    }

    /// What `members` proves to the replica, by all that it knows itself.
    fn believes_gone(&self, key: Key, members: &Members) -> Departure {
        let running = self.replicas.get(&key).map(|replica| replica.members.clone());
        let stopped = || self.stopped.get(&key).and_then(StoppedReplica::members);
        let founded = || self.shared.spec(key.group).as_ref().map(Members::founding);
        // If its configuration is unreadable, assume the bootstrap one: the replica may hold the last copy of data from before a recovery.
        match running.or_else(stopped).or_else(founded) {
            Some(own) if !members.proves_gone(key.replica, &own) => Departure::Unproved,
            // One that never had anything has nothing to keep.
            Some(own) if members.recovery_number() > own.recovery_number() && !self.is_blank(key) => Departure::GroupRecovered,
            Some(_) => Departure::Left,
            None => Departure::Unproved,
        }
    }

    /// Stop the replicas that are behind the [fence](crate::Host::raise_fences) of their group.
    pub(super) fn stop_superseded(&mut self) {
        let fences = self.shared.fences.lock().expect("no holder panics");
        if fences.is_empty() {
            return;
        }
        let is_superseded = |replica: &&Replica| {
            let fence = fences.get(&replica.key.group).copied().unwrap_or(0);
            // A new learner has the founding configuration until its first snapshot: it is empty, or has the restored group's term.
            replica.members.recovery_number() < fence
                && replica.raw.raft.term / TERMS_PER_S < fence
                && (replica.applied > 0 || replica.raw.store().iter().next().is_some())
        };
        let superseded: Vec<Key> = self.replicas.values().filter(is_superseded).map(|replica| replica.key).collect();
        drop(fences);
        superseded.into_iter().for_each(|key| self.stop(key, SUPERSEDED, StopCause::Superseded));
    }

    /// Whether a replica that does not run is behind the fence of its group.
    pub(super) fn is_fenced(&self, key: Key) -> bool {
        let fence = self.shared.fences.lock().expect("no holder panics").get(&key.group).copied().unwrap_or(0);
        self.stopped.get(&key).is_some_and(|stopped| {
            stopped.members().is_none_or(|members| members.recovery_number() < fence)
                && stopped.log.hard.term / TERMS_PER_S < fence
                && stopped.log.last() > 0
        })
    }

    /// Whether the replica runs and has nothing yet.
    pub(super) fn is_blank(&self, key: Key) -> bool {
        let blank = |replica: &Replica| replica.applied == 0 && replica.raw.raft.raft_log.last_index() == 0;
        self.replicas.get(&key).is_some_and(blank)
    }

    /// The group was recovered without this replica, which may hold writes that the group lost. Stop it for good and keep its files.
    fn set_aside(&mut self, key: Key, waiter: Waiter) {
        const REASON: &str = "its group was recovered without it: its files are kept, and it never runs again";
        let switching = self.replicas.get(&key).is_some_and(|replica| replica.incoming.switching.is_some());
        if switching || self.turnover.coming.contains_key(&key) {
            let _ = waiter.send((Answer::Busy, Bytes::new()));
            return;
        }
        if self.replicas.contains_key(&key) {
            runtime::probe!("consensus-replica-set-aside");
            self.stop(key, REASON, StopCause::Damaged);
        } else if let Some(stopped) = self.stopped.get_mut(&key) {
            if matches!(stopped.remedy, Remedy::Confirmation) {
                return done(waiter);
            }
            if !stopped.is_idle() || stopped.is_diverged() {
                let _ = waiter.send((Answer::Busy, Bytes::new()));
                return;
            }
            (stopped.damaged, stopped.remedy) = (true, Remedy::Replacement);
            REASON.clone_into(&mut stopped.reason);
            self.batch.record_of(key).damaged = true;
            self.batch.urgent = true;
            self.publish_stopped(key);
        } else {
            return done(waiter);
        }
        self.turnover.aside.push(SetAsideReplica { key, batch: self.batch.number, waiter });
    }

    /// The replica left its group: it stops at once, and goes when the log says so durably. One that has diverged stays.
    pub(super) fn remove(&mut self, key: Key, waiter: Option<Waiter>) {
        if self.is_diverged(key) {
            return waiter.into_iter().for_each(done);
        }
        let mut state = None;
        let start = match (self.replicas.remove(&key), self.stopped.remove(&key)) {
            (Some(replica), _) => {
                let start = replica.raw.store().start;
                state = Some(replica.state.clone());
                replica.abandon();
                start
            }
            (None, Some(stopped)) => stopped.log.start,
            (None, None) => {
                waiter.into_iter().for_each(done);
                return;
            }
        };
        runtime::probe!("consensus-replica-removed");
        tracing::info!(replica = %key, drive = self.disk.label(), "a replica left its group and is removed");
        self.record_departure(key, start, state, waiter);
    }

    /// Let the next batch say that a replica has left. It does not run any more, and its log began at `start`.
    pub(super) fn record_departure(&mut self, key: Key, start: Start, state: Option<Arc<State>>, waiter: Option<Waiter>) {
        self.batch.forward.retain(|record| record.key != key);
        self.held.forget(key);
        self.shared.offers.forget(key);
        let hard = self.batch.withdraw(key).hard;
        let record = Record { key, hard, start: Some(start), reset: true, removed: true, ..Record::default() };
        self.batch.records.insert(key, record);
        self.batch.urgent = true;
        self.turnover.gone.insert(key);
        self.dirty.remove(&key);
        self.shared.disconnect(key);
        self.turnover.leaving.push(LeavingReplica { key, batch: self.batch.number, state, waiter });
    }

    /// Delete the files of a replica that never entered the log, once the next batch is durable.
    pub(super) fn discard_after_batch(&mut self, key: Key) {
        self.turnover.leaving.push(LeavingReplica { key, batch: self.batch.number, state: None, waiter: None });
    }

    /// A batch is durable: continue the creations and removals that waited for it.
    pub(super) fn members_durable(&mut self) {
        let coming = self.turnover.coming.iter().filter(|(key, coming)| coming.batch <= self.durable_of(**key) && !coming.begun);
        for key in coming.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.turnover.coming.get_mut(&key).expect("it was there").begun = true;
            self.make(key);
        }
        let (told, wait) = std::mem::take(&mut self.turnover.aside)
            .into_iter()
            .partition(|aside: &SetAsideReplica| aside.batch <= self.durable_of(aside.key));
        self.turnover.aside = wait;
        let told: Vec<SetAsideReplica> = told;
        told.into_iter().for_each(|aside| done(aside.waiter));
        let (goes, stay) = std::mem::take(&mut self.turnover.leaving)
            .into_iter()
            .partition(|leaving: &LeavingReplica| leaving.batch <= self.durable_of(leaving.key));
        self.turnover.leaving = stay;
        let goes: Vec<LeavingReplica> = goes;
        for LeavingReplica { key, state, waiter, .. } in goes {
            waiter.into_iter().for_each(done);
            self.remove_files(key, state);
        }
    }

    /// A job has ended that may have written files of the replica after they were removed. If so, remove them again.
    pub(super) fn remove_late_files(&mut self, key: Key) {
        let is_durable = !self.turnover.leaving.iter().any(|leaving| leaving.key == key);
        if self.turnover.gone.contains(&key) && is_durable {
            self.remove_files(key, None);
        }
    }

    /// Remove all files of a replica. The log must say durably that it has left.
    fn remove_files(&mut self, key: Key, state: Option<Arc<State>>) {
        let disk = self.disk.clone();
        self.jobs.push(Box::pin(async move {
            let run = disk.clone();
            let remove = move || {
                drop(state);
                manifest::remove_files(disk.as_ref(), key)?;
                Ok(disk.sync_dir(FOLDER)?)
            };
            waypoint("consensus-replica-left").await;
            if let Err(error) = disk::run(&run, move || catching(remove)).await {
                tracing::warn!(replica = %key, %error, "cannot delete the files of a removed replica; retrying at the next start");
            }
            FinishedJob::Removed
        }));
    }

    /// Replicas that receive no entries ask whether they have left their groups. No peer would tell them unasked.
    pub(super) fn ask_whether_gone(&mut self) {
        let to_ask = |replica: &Replica| {
            let mut others = if replica.may_have_left() { replica.others() } else { Vec::new() };
            if replica.leader().is_none() {
                // All peers of a replica from an old copy may have left too. Then only the present members can tell it.
                let present = self.shared.directory.members(replica.key.group);
                let present = present.filter(|present| present.proves_gone(replica.key.replica, &replica.members));
                others.extend(present.iter().flat_map(Members::all).filter(|place| replica.members.place(place.replica).is_none()));
            }
            (replica.key, others)
        };
        let asking: Vec<_> = self.replicas.values().map(to_ask).collect();
        for (key, others) in asking {
            for other in others {
                self.send_note(other.node, Note::AmIGone { group: key.group, to: other.replica, from: key.replica });
            }
        }
    }

    /// A peer reports that the replica left its group, with `members` as proof.
    pub(super) fn told_gone(&mut self, key: Key, by: ReplicaId, node: NodeId, members: &Members) {
        // Only the root group's leader sets a replica aside, because it waits until that is durable.
        if self.may_speak(key, by, node) && self.believes_gone(key, members) == Departure::Left {
            self.leave_unless_diverged(key, (by, node), members.machine);
        }
    }

    /// The newest configuration that this node knows for a stopped replica.
    pub(super) fn members_of_stopped(&self, key: Key) -> Option<Members> {
        let own = self.stopped.get(&key).and_then(StoppedReplica::members);
        own.into_iter().chain(self.shared.directory.members(key.group)).max_by_key(|members| members.version)
    }

    /// Whether the replica accepts messages of `from` on `node`. A sender that has left the group is told so.
    pub(super) fn may_speak(&mut self, key: Key, from: ReplicaId, node: NodeId) -> bool {
        let Some(replica) = self.replicas.get_mut(&key) else {
            // A stopped replica never tells a peer that it left.
            let Some(members) = self.members_of_stopped(key).filter(|_| self.stopped.contains_key(&key)) else { return false };
            return !members.is_gone(from) && members.place(from).is_none_or(|place| place.node == node);
        };
        if !replica.members.is_gone(from) {
            return replica.meet(from, node);
        }
        runtime::probe!("consensus-message-of-one-who-left");
        if !replica.is_outside() {
            let members = Box::new(replica.members.clone());
            self.send_note(node, Note::Gone { group: key.group, to: from, from: key.replica, members });
        }
        false
    }
}
