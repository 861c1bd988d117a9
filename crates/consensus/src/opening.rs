//! Opening a drive: which of its replicas run, which are left out, and why.
//!
//! Always holds: a replica never runs if it lost its vote, has less than it acknowledged, or is on two drives. A replica that left its
//! group is removed. A missing replica is created only at the first start of its drive, and only for a founding group.

use crate::children::ChildGroup;
use crate::driver::{DIVERGED, Driver, Remedy, StoppedReplica};
use crate::error::Error;
use crate::floors::LogEnd;
use crate::input::Input;
use crate::log::{FOLDER, Hard, Key, Log, Record, ReplayedReplica, Start, kind_of};
use crate::manifest::{self, Manifest, state_name};
use crate::members::{Change, Members};
use crate::place::{Bootstrap, GroupSpec};
use crate::reason::{log_damaged, state_behind_log};
use crate::refetch::DamagedLog;
use crate::replica::{Replica, ReplicaParts};
use crate::reserved::{Reserve, ReservedDisk};
use crate::settings::Settings;
use crate::state::{self, Meta, State};
use crate::switchboard::Switchboard;
use protocol::{DriveId, GroupId};
use runtime::disk::Disk;
use runtime::probe::blocking_waypoint;
use runtime::sync::Receiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

/// What is needed to open a drive; runs where blocking is allowed.
pub(crate) struct DriveOpener {
    pub disk: Arc<dyn Disk>,
    pub drive: DriveId,
    pub bootstrap: Bootstrap,
    pub settings: Settings,
    /// The page cache of all its replicas, if they are more than at the bootstrap.
    pub cache_bytes: usize,
    pub founding: BTreeMap<GroupId, GroupSpec>,
    /// The replicas that the bootstrap put on this drive.
    pub founders: BTreeSet<Key>,
    pub children: Vec<ChildGroup>,
    /// Up to which version this program knows the commands of each group, founding or child.
    pub known: BTreeMap<GroupId, u32>,
}

/// An opened drive.
pub(crate) struct OpenedDrive {
    log: Log,
    reserve: Arc<Reserve>,
    /// Records that must be written first, and found no room.
    held: Vec<Record>,
    replicas: Vec<SoundReplica>,
    /// Each with whether its group is known.
    stopped: Vec<(Key, bool, LeftOutReplica)>,
    /// Replicas that left their groups.
    gone: BTreeSet<Key>,
    /// Those of `stopped` that are marked as diverged.
    diverged: Vec<Key>,
}

struct SoundReplica {
    key: Key,
    state: State,
    file: u64,
    log: DamagedLog,
}

/// What a start compares of a sound replica's log with those of others.
pub(crate) struct FoundLog {
    pub key: Key,
    pub end: LogEnd,
    /// The configuration after the entries that it knows to be committed.
    pub committed: Members,
    /// The configuration after all its entries.
    pub last: Members,
}

/// What became of one replica when its drive was opened.
enum ReplicaOutcome {
    Runs(Box<SoundReplica>),
    /// The drive goes on without it. It may be healed later.
    LeftOut(Box<LeftOutReplica>),
    /// The whole drive is left out.
    DriveFails(Error),
}

impl DriveOpener {
    pub(crate) fn open(mut self) -> Result<OpenedDrive, Error> {
        self.disk.create_folder(FOLDER)?;
        // A killed process may have left renames that are not durable. That matters most for a manifest: on its evidence the log is reset
        // and the previous state is removed.
        self.disk.sync_dir(FOLDER)?;
        let mut keys = self.founders.clone();
        keys.extend(manifest::list(self.disk.as_ref())?);
        let mut keys: Vec<Key> = keys.into_iter().collect();
        crate::lost_log::check_not_abandoned(self.disk.as_ref())?;
        let create = self.bootstrap == Bootstrap::First;
        let reserve = Reserve::found(self.disk, self.settings.segment_bytes)?;
        let log_disk = ReservedDisk::for_log(reserve.clone());
        let (mut log, mut recovered) = Log::open(log_disk, self.drive, self.settings.segment_bytes, create, &keys)?;
        // After the log, whose spare comes first where there is room for only one of them.
        reserve.keep()?;
        self.disk = ReservedDisk::for_states(reserve.clone());
        self.undo_conversions(&mut log, &mut recovered)?;
        keys.extend(manifest::settle_prepared(self.disk.as_ref(), |key| stands(&recovered, key))?);
        let mut replicas = Vec::new();
        let mut stopped = Vec::new();
        let mut resets = Vec::new();
        let mut gone = BTreeSet::new();
        for (key, one) in &recovered {
            if one.removed {
                manifest::remove_files(self.disk.as_ref(), *key)?;
                gone.insert(*key);
            }
        }
        if !gone.is_empty() {
            self.disk.sync_dir(FOLDER)?;
        }
        let diverged = manifest::list_diverged(self.disk.as_ref())?;
        for (key, one) in recovered.iter_mut().filter(|(key, one)| diverged.contains(key) && !one.damaged) {
            one.damaged = true;
            resets.push(Record { key: *key, damaged: true, ..Record::default() });
        }
        let count = keys.iter().filter(|key| !gone.contains(key)).count();
        if count > self.founders.len() {
            self.settings = self.settings.with_caches_in(self.cache_bytes, count);
        }
        let files = manifest::list_files(self.disk.as_ref())?;
        for key in keys.into_iter().filter(|key| !gone.contains(key)) {
            let one = recovered.remove(&key).unwrap_or_default();
            match self.open_replica(key, one, &files, &mut resets) {
                ReplicaOutcome::Runs(replica) => replicas.push(*replica),
                ReplicaOutcome::LeftOut(left) => stopped.push((key, self.known.contains_key(&key.group), *left)),
                ReplicaOutcome::DriveFails(error) => return Err(error),
            }
        }
        // A replica whose creation was never acknowledged may be created again. And a start with other bootstrap settings may have put keys
        // in the log that never were replicas here.
        let is_none = |one: &ReplayedReplica| one.is_blank() || one.is_only_named();
        for (key, one) in recovered.into_iter().filter(|(key, one)| !gone.contains(key) && !is_none(one)) {
            let voted = one.hard.is_some();
            let left =
                LeftOutReplica::new(damaged_log_of(one), voted, "it is missing from a drive that had it: it has to be replaced".to_owned());
            stopped.push((key, self.known.contains_key(&key.group), LeftOutReplica { to_be_replaced: true, ..left }));
        }
        let held = log.write_what_fits(resets)?;
        blocking_waypoint("consensus-drive-opened");
        Ok(OpenedDrive { log, reserve, held, replicas, stopped, gone, diverged })
    }

    /// Remove the learner of an interrupted conversion, and then its mark: the state of a child's first voter that the log does not know.
    fn undo_conversions(&self, log: &mut Log, recovered: &mut BTreeMap<Key, ReplayedReplica>) -> Result<(), Error> {
        let mut unknown = Vec::new();
        for child in &self.children {
            let here = child.spec.voters.iter().filter(|voter| voter.drive == self.drive).map(|voter| child.keys(voter));
            unknown.extend(here.filter(|[_, voter]| !recovered.contains_key(voter)));
        }
        if unknown.is_empty() {
            return Ok(());
        }
        let files = manifest::list_files(self.disk.as_ref())?;
        for [learner, voter] in unknown.into_iter().filter(|[_, voter]| files.contains(&state_name(*voter, 1))) {
            runtime::probe!("consensus-conversion-undone");
            let start = Some(recovered.get(&learner).map_or_else(Start::default, |one| one.start));
            match log.write(&[Record { key: learner, start, reset: true, removed: true, ..Record::default() }]) {
                // The learner then counts as damaged until its group removes it.
                Err(error) if error.is_full() => continue,
                written => written?,
            }
            recovered.entry(learner).or_default().removed = true;
            manifest::remove_files(self.disk.as_ref(), voter)?;
        }
        Ok(())
    }

    /// Open one replica. Records that must be written before it runs are added to `resets`.
    fn open_replica(&self, key: Key, recovered: ReplayedReplica, files: &BTreeSet<String>, resets: &mut Vec<Record>) -> ReplicaOutcome {
        let (voted, damaged) = (recovered.hard.is_some(), recovered.damaged);
        // A first start may have ended between the manifest and the first vote.
        let spec = self.founding.get(&key.group);
        let fresh = self.bootstrap == Bootstrap::First && spec.is_some() && recovered.start.index == 0 && recovered.last() == 0;
        let mut log = damaged_log_of(recovered);
        let out = |log: DamagedLog, to_be_replaced: bool, members: Option<Members>, reason: String| {
            let left = LeftOutReplica { to_be_replaced, damaged, members, ..LeftOutReplica::new(log, voted || fresh, reason) };
            ReplicaOutcome::LeftOut(Box::new(left))
        };
        if !self.known.contains_key(&key.group) {
            let reason = "no group names this replica. If the note `partitions` was lost, restart the node once the root group answers";
            return out(log, true, None, reason.to_owned());
        }
        let manifest = match Manifest::read(self.disk.as_ref(), self.drive, key) {
            Ok(manifest) => manifest,
            Err(Error::Disk(error)) => return ReplicaOutcome::DriveFails(error.into()),
            // Which file holds the state is not known, so there is none.
            Err(error) => return out(log, !voted, None, error.to_string()),
        };
        let opened = match &manifest {
            Some(manifest) if !voted && !fresh => {
                let reason = "its term and vote are lost, it might vote a second time: it has to be replaced";
                return out(log, true, self.members_of(manifest), reason.to_owned());
            }
            Some(manifest) if damaged => {
                let reason = "its log records that it must never run again";
                return out(log, true, self.members_of(manifest), reason.to_owned());
            }
            Some(manifest) => {
                if let Err(error) = manifest.remove_strays(&self.disk, files) {
                    return ReplicaOutcome::DriveFails(error.into());
                }
                self.open_state(manifest)
            }
            None if fresh => match self.create_founder(key, spec.expect("only a founding group's replica is fresh")) {
                Ok(state) => Ok(state),
                Err(error) => return ReplicaOutcome::DriveFails(error),
            },
            None => return out(log, true, None, "it is missing from a drive that had it: it has to be replaced".to_owned()),
        };
        if !voted {
            resets.push(Record { key, hard: Some(Hard::default()), ..Record::default() });
        }
        let file = manifest.map_or(1, |manifest| manifest.file);
        let state = match opened {
            Ok(state) if state.meta().applied < log.start.index => {
                let reason = state_behind_log(state.meta().applied, log.start.index);
                let left = LeftOutReplica { file, members: Some(state.meta().members), ..LeftOutReplica::new(log, true, reason) };
                return ReplicaOutcome::LeftOut(Box::new(left));
            }
            Ok(state) => state,
            Err(error) => {
                let left = LeftOutReplica {
                    file,
                    newer: error.is_newer(),
                    full: error.is_full(),
                    ..LeftOutReplica::new(log, true, error.to_string())
                };
                return ReplicaOutcome::LeftOut(Box::new(left));
            }
        };
        let meta = state.meta();
        align_log(key, &mut log, &meta, resets);
        let last = log.last();
        if log.hard.commit > last {
            // The loss left no trace in the log, so votes may be lost as well.
            let reason = format!("entries up to {} were committed, its log ends at {last}", log.hard.commit);
            return out(log, true, Some(meta.members), reason);
        }
        match log.damage().map(|lost| log_damaged(&lost)) {
            Some(reason) => {
                ReplicaOutcome::LeftOut(Box::new(LeftOutReplica { file, state: Some(state), ..LeftOutReplica::new(log, true, reason) }))
            }
            None => ReplicaOutcome::Runs(Box::new(SoundReplica { key, state, file, log })),
        }
    }

    /// Create the state and the manifest of one of a group's first voters.
    fn create_founder(&self, key: Key, spec: &GroupSpec) -> Result<State, Error> {
        let Settings { cache_bytes, mark_interval, .. } = self.settings;
        let meta = Meta { key, applied: 0, term: 0, members: Members::founding(spec), state_hash: 0, marks: Vec::new() };
        let name = state_name(key, 1);
        // On failure the drive still counts as new, so the next start tries again.
        let state = State::create(&self.disk, &name, cache_bytes, mark_interval, meta).map_err(|error| Error::Create {
            drive: self.disk.label().to_owned(),
            what: name,
            detail: error.to_string(),
        })?;
        blocking_waypoint("consensus-founder-without-manifest");
        Manifest { drive: self.drive, key, file: 1 }.write(self.disk.as_ref())?;
        Ok(state)
    }

    fn open_state(&self, manifest: &Manifest) -> Result<State, state::Error> {
        let Settings { cache_bytes, mark_interval, .. } = self.settings;
        let known = self.known.get(&manifest.key.group).copied().unwrap_or(0);
        State::open(&self.disk, &state_name(manifest.key, manifest.file), cache_bytes, mark_interval, manifest.key, known)
    }

    /// The configuration of a replica that must not run, if it is readable. It shows whether the group was recovered without the replica,
    /// in which case the files must be kept.
    fn members_of(&self, manifest: &Manifest) -> Option<Members> {
        self.open_state(manifest).ok().map(|state| state.meta().members)
    }
}

/// Let the log begin after the state if it does not match the state, or has lost entries that the state covers.
fn align_log(key: Key, log: &mut DamagedLog, meta: &Meta, resets: &mut Vec<Record>) {
    let applied = Start { index: meta.applied, term: meta.term };
    let own = log.entries.get(&meta.applied).map(|entry| entry.term);
    let known = if meta.applied == log.start.index { Some(log.start.term) } else { own };
    log.applied = Some(applied);
    if known != Some(meta.term) {
        // A snapshot was switched to, and the log not yet reset: the state stands, the log goes.
        runtime::probe!("consensus-log-reset-at-start");
        log.cover(applied);
        resets.extend(log.records(Record { key, ..Record::default() }));
    } else if log.lean_on_state() {
        resets.extend(log.records(Record { key, ..Record::default() }));
    }
}

/// Whether the log knows the replica, which has no manifest yet, and has not let go of it.
pub(crate) fn stands(recovered: &BTreeMap<Key, ReplayedReplica>, key: Key) -> bool {
    recovered.get(&key).is_some_and(|one| !one.removed)
}

pub(crate) fn damaged_log_of(recovered: ReplayedReplica) -> DamagedLog {
    let ReplayedReplica { hard, start, entries, lost, .. } = recovered;
    DamagedLog { hard: hard.unwrap_or_default(), start, entries, lost, applied: None }
}

/// A replica that is left out at a start.
struct LeftOutReplica {
    log: DamagedLog,
    voted: bool,
    damaged: bool,
    /// Nothing can be done for it but to replace it.
    to_be_replaced: bool,
    /// It is good, and this program is too old for it.
    newer: bool,
    /// It is good, and there was no room to open it.
    full: bool,
    reason: String,
    state: Option<State>,
    /// Its configuration, if its state was readable but is not kept open.
    members: Option<Members>,
    /// Number of its state file; 0 if that is not known.
    file: u64,
}

impl LeftOutReplica {
    fn new(log: DamagedLog, voted: bool, reason: String) -> LeftOutReplica {
        LeftOutReplica {
            log,
            voted,
            damaged: false,
            to_be_replaced: false,
            newer: false,
            full: false,
            reason,
            state: None,
            members: None,
            file: 0,
        }
    }
}

impl OpenedDrive {
    /// The replicas that get a route to this drive. Stopped ones are included: they serve their intact entries.
    pub(crate) fn keys(&self) -> Vec<Key> {
        let stopped = self.stopped.iter().filter(|(_, named, _)| *named).map(|(key, ..)| *key);
        self.replicas.iter().map(|replica| replica.key).chain(stopped).collect()
    }

    /// All that the drive has or had.
    pub(crate) fn known(&self) -> Vec<Key> {
        let here = self.replicas.iter().map(|replica| replica.key).chain(self.stopped.iter().map(|(key, ..)| *key));
        here.chain(self.gone.iter().copied()).collect()
    }

    /// The logs of the replicas that would run.
    pub(crate) fn logs(&self) -> impl Iterator<Item = FoundLog> {
        self.replicas.iter().map(|SoundReplica { key, state, log, .. }| {
            let members_at = |index: u64| {
                let Meta { mut members, applied, .. } = state.meta();
                let changes = log.entries.values().filter(|entry| entry.index > applied && entry.index <= index && kind_of(entry) != 0);
                // A refused change has no effect when it is applied either.
                changes.filter_map(|entry| Change::decode(&entry.data)).for_each(|change| _ = members.take(change));
                members
            };
            let Start { term, index } =
                log.entries.values().next_back().map_or(log.start, |last| Start { index: last.index, term: last.term });
            let end = LogEnd { term, index, replica: key.replica };
            FoundLog { key: *key, end, committed: members_at(log.hard.commit), last: members_at(index) }
        })
    }

    /// Leave out those of `keys` that are here, as replicas that have to be replaced.
    pub(crate) fn stop_those(&mut self, keys: &BTreeSet<Key>, reason: &str) {
        for (_, _, left) in self.stopped.iter_mut().filter(|(key, ..)| keys.contains(key)) {
            (left.to_be_replaced, left.reason) = (true, format!("{reason} ({})", left.reason));
        }
        let (stop, run) = std::mem::take(&mut self.replicas).into_iter().partition(|found| keys.contains(&found.key));
        self.replicas = run;
        let stop: Vec<SoundReplica> = stop;
        for SoundReplica { key, state, file, log } in stop {
            let left =
                LeftOutReplica { to_be_replaced: true, file, state: Some(state), ..LeftOutReplica::new(log, true, reason.to_owned()) };
            self.stopped.push((key, true, left));
        }
    }

    pub(crate) fn into_driver(self, shared: Arc<Switchboard>, drive: DriveId, receiver: Receiver<Input>) -> Driver {
        let mut replicas = Vec::new();
        let mut stopped = BTreeMap::new();
        for (key, named, left) in self.stopped {
            let LeftOutReplica { log, voted, damaged, to_be_replaced, newer, full, reason, state, members, file } = left;
            let is_diverged = self.diverged.contains(&key);
            let reason = if is_diverged { DIVERGED.to_owned() } else { reason };
            shared.diverged().extend(is_diverged.then_some(key));
            tracing::error!(replica = %key, %drive, reason, "cannot open a replica; its group continues without it");
            let remedy = match (to_be_replaced, newer) {
                _ if is_diverged => Remedy::Confirmation,
                (true, _) => Remedy::Replacement,
                (false, true) => Remedy::NewerProgram,
                (false, false) if full => Remedy::Reopen(Weak::new()),
                (false, false) => Remedy::Fetch,
            };
            let machine = named.then(|| (shared.machine)(key.group));
            let mut one = StoppedReplica::new(log, voted, damaged, machine, remedy, reason, shared.budget.share());
            // Above whatever another life left behind.
            let next_file = next_state_file(self.reserve.disk(), key).max(file + 1);
            (one.state, one.last_members, one.file, one.next_file, one.full) = (state, members, file, next_file, full);
            shared.publish(key, one.status(key, drive));
            stopped.insert(key, one);
        }
        for found in self.replicas {
            let SoundReplica { key, state, file, log } = found;
            let (hard, start, entries) = (log.hard, log.start, log.entries.values().cloned().collect());
            let opened = ReplicaParts { key, machine: (shared.machine)(key.group), state, file, hard, start, entries };
            match Replica::new(opened, &shared.settings, &shared.budget) {
                Ok(replica) => {
                    // The driver's first turn may come late, and a replica without a status passes for missing.
                    shared.statuses().insert(key, (replica.status(drive), false));
                    replicas.push(replica);
                }
                Err(error) => {
                    // What it has stays in the log, and must not pin it.
                    tracing::error!(replica = %key, %drive, %error, "cannot start a replica; its group continues without it");
                    let mut one =
                        StoppedReplica::new(log, true, false, None, Remedy::Replacement, error.to_string(), shared.budget.share());
                    (one.file, one.next_file) = (file, file + 1);
                    shared.publish(key, one.status(key, drive));
                    stopped.insert(key, one);
                }
            }
        }
        let mut driver = Driver::new(shared, drive, self.reserve, receiver, self.log, replicas, stopped, self.gone);
        // Before the first batch that replicas wait for.
        driver.logged(0, self.held);
        driver
    }
}

/// A number that no state file of the replica has.
fn next_state_file(disk: &dyn Disk, key: Key) -> u64 {
    let prefix = format!("g{}-r{}-", key.group, key.replica);
    let number = |name: &str| name.strip_circumfix(&prefix, ".redb")?.parse::<u64>().ok();
    let files = disk.list(crate::log::FOLDER).unwrap_or_default();
    files.iter().filter_map(|entry| number(&entry.name)).max().unwrap_or(0) + 1
}
