//! The replicas of one node: for each drive a shared log and the replicas that live on it.

mod old_copies;
mod rejoining;
mod restoring;
pub(crate) mod set_back;
mod splitting;

use crate::budget::EntryMemory;
use crate::children::ChildGroup;
use crate::digest::RowsDigest;
use crate::driver::Driver;
use crate::error::Error;
use crate::input::Input;
use crate::log::Key;
use crate::opening::{DriveOpener, FoundLog, OpenedDrive};
use crate::place::{Bootstrap, GroupSpec, HostDrive, ReplicaPlace};
use crate::settings::Settings;
use crate::state::FreePageBytes;
use crate::status::ReplicaStatus;
use crate::switchboard::{Switchboard, VersionLimit};
use crate::{Client, StateMachine, lost_log, methods};
use futures::FutureExt;
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::disk::{self, Disk};
use runtime::rpc::Rpc;
use runtime::sync::{Receiver, Sender, oneshot};
use runtime::task::{self, Task};
use set_back::{AwaitedSource, NewerSources, Progress, WaitingGroup};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The longest that a shutdown waits for one drive.
const SHUT_DOWN_WAIT: Duration = Duration::from_secs(10);

/// All replicas of this node, running. Dropping it ends them at once, as a crash would.
pub struct Host {
    /// One drive's share of the page cache.
    drive_cache_bytes: usize,
    shared: Arc<Switchboard>,
    drivers: Mutex<Vec<RunningDriver>>,
    /// Held while a drive gets a new log.
    renewing: futures::lock::Mutex<()>,
    /// Holds the election floors, for the first seconds.
    floors: Mutex<Option<Task<()>>>,
    /// The groups whose logs fell short of [`HostMemory::progress`] at the start.
    set_back: BTreeMap<GroupId, WaitingGroup>,
    /// That progress, and the logs as they were opened: a drive that [rejoins](Host::rejoin_drive) may complete a quorum.
    progress: Progress,
    found_logs: Mutex<Vec<FoundLog>>,
}

/// What a node has noted of its groups outside their logs. The default knows nothing.
#[derive(Default)]
pub struct HostMemory {
    /// See [`Host::learn_children`]. Their replicas run, but none is created.
    pub children: Vec<ChildGroup>,
    /// See [`Host::raise_fences`].
    pub fences: BTreeMap<GroupId, u64>,
    /// Gives the highest [command version](StateMachine::version) to which this node may raise a group, as its leader or in a restore.
    /// It is called at each tick, and must not block. Without it, a group takes the newest version that its members know.
    pub version_limit: Option<VersionLimit>,
    /// Gives the lowest command version at which a group may take commands. A leader raises its group to it without asking the members,
    /// so the caller must keep out the programs that lack it. It must exceed neither the limit nor the state machine's own version.
    pub version_floor: Option<fn(GroupId) -> u32>,
    /// For each group, a recovery number and an index that was committed under it. If the node has a quorum of the group, and none of
    /// its logs reaches that far, the group [is set back](Host::is_set_back).
    pub progress: Progress,
    /// If they are given, such a group runs anyway unless one of them could help. The caller must then report the loss.
    pub sources: Option<NewerSources>,
}

/// The driver of a drive as it runs, and where its input goes.
type RunningDriver = (DriveId, Task<()>, Sender<Input>);

/// Run `driver`. When it ends, mark its replicas as not running.
async fn drive_replicas(driver: Driver, shared: Arc<Switchboard>, drive: DriveId) {
    let ended = AssertUnwindSafe(driver.run()).catch_unwind().await;
    shared.driver_ended(drive, ended.is_err());
    if let Err(panic) = ended {
        resume_unwind(panic);
    }
}

impl Host {
    /// Open (first start: create) the replicas of `groups` that live on `drives`, recover them, register the
    /// consensus methods (service 2) with `rpc`, and run. A drive that cannot be opened is left out with its
    /// replicas and reported in the second result; the host runs with the others. A single replica that is damaged
    /// or missing is left out, too, and says so in its status.
    ///
    /// `memory` is obeyed before any replica runs.
    pub async fn open(
        settings: Settings,
        rpc: Rpc,
        drives: Vec<HostDrive>,
        groups: Vec<GroupSpec>,
        memory: HostMemory,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send + Sync + 'static,
    ) -> (Host, Vec<(DriveId, Error)>) {
        let HostMemory { children, fences, version_limit, version_floor, progress, mut sources } = memory;
        let (node, peers) = (rpc.node(), rpc.known_peers());
        let founding: BTreeMap<GroupId, GroupSpec> = groups.into_iter().map(|spec| (spec.group, spec)).collect();
        let founded_here = founding.values().flat_map(|spec| &spec.voters).filter(|voter| voter.node == node).count();
        // A node that joined has no founding replica. On three nodes it gets up to two of each group's five.
        let replicas = if founded_here == 0 { 2 * founding.len() } else { founded_here };
        let cache_bytes = settings.cache_bytes;
        let (settings, drive_count) = (settings.shared_by(replicas, drives.len()), drives.len());
        let mut shared = Switchboard::new(rpc, founding, settings, cache_bytes, Box::new(machine));
        shared.version_limit = version_limit;
        shared.version_floor = version_floor;
        let shared = Arc::new(shared);
        let mut host = Host {
            shared,
            drivers: Mutex::default(),
            renewing: Default::default(),
            floors: Mutex::default(),
            set_back: BTreeMap::new(),
            progress: progress.clone(),
            found_logs: Mutex::default(),
            drive_cache_bytes: cache_bytes / drive_count.max(1),
        };
        host.raise_fences(fences);
        host.learn_children(children);
        let (mut opened, mut failed, mut twice) = (Vec::new(), Vec::new(), BTreeSet::new());
        // A first start waits for some sixty syncs of each drive. A later one holds a drive's whole log in memory, so those take turns.
        let is_first = drives.iter().all(|given| given.bootstrap == Bootstrap::First);
        let (mut ids, mut openings, mut outcomes) = (Vec::new(), Vec::new(), Vec::new());
        for given in drives {
            let founders = host.founders_on(given.drive);
            ids.push(given.drive);
            if is_first {
                openings.push(host.open_drive(given, founders));
            } else {
                outcomes.push(host.open_drive(given, founders).await);
            }
        }
        outcomes.extend(futures::future::join_all(openings).await);
        for (drive, outcome) in ids.into_iter().zip(outcomes) {
            match outcome {
                Ok(found) => {
                    for key in found.keys() {
                        host.shared.connect(key, drive);
                    }
                    for key in found.known() {
                        if host.shared.note_home(key, drive).is_some() {
                            twice.insert(key);
                        }
                    }
                    opened.push((drive, found, host.shared.attach(drive, drive_count)));
                }
                Err(error) => {
                    tracing::error!(%drive, %error, "cannot open the metadata on a drive; its replicas are offline. Check the drive");
                    failed.push((drive, error));
                }
            }
        }
        for (_, found, _) in &mut opened {
            found.stop_those(&twice, "it is on two drives of this node, and might vote twice: it has to be replaced");
        }
        let mut logs: Vec<FoundLog> = opened.iter().flat_map(|(_, found, _)| found.logs()).collect();
        let outdated = old_copies::find(&host.client(), node, &peers, &logs).await;
        logs.retain(|log| !outdated.contains(&log.key));
        if let Some(sources) = &mut sources {
            sources.has_absent_drive |= !failed.is_empty();
        }
        // Before any election: new entries would soon carry an old log past the noted index.
        host.set_back = set_back::find_waiting(&host.shared.rpc, &logs, &progress, &host.fences(), sources.as_ref()).await;
        let set_back: BTreeSet<Key> = logs.extract_if(.., |log| host.is_set_back(log.key.group)).map(|log| log.key).collect();
        if !logs.is_empty() {
            host.hold_floors(&logs);
        }
        methods::register(&host.shared);
        for (drive, mut found, inbox) in opened {
            found.stop_those(&outdated, "it is an old copy, and would serve old metadata: it has to be replaced");
            found.stop_those(&set_back, "it is older than its node remembers, as a snapshot would be: see `keepstone recover`");
            host.start_driver(drive, found, inbox);
        }
        host.found_logs = Mutex::new(logs);
        (host, failed)
    }

    /// Whether this node's replicas of `group` are stopped because all of them lack [committed entries](HostMemory::progress). That is
    /// not stored: it ends with a start on newer logs, or once a restore has fenced these.
    pub fn is_set_back(&self, group: GroupId) -> bool {
        self.set_back.get(&group).is_some_and(|waiting| self.fences().get(&group).is_none_or(|fence| *fence <= waiting.recovery_number))
    }

    /// The groups that [are set back](Self::is_set_back), each with what it waits for.
    pub fn waiting_groups(&self) -> Vec<(GroupId, AwaitedSource)> {
        self.set_back.iter().filter(|(group, _)| self.is_set_back(**group)).map(|(group, waiting)| (*group, waiting.source)).collect()
    }

    /// Call it before any of the replicas with these `logs` runs.
    fn hold_floors(&self, logs: &[FoundLog]) {
        let Switchboard { floors, rpc, settings, .. } = self.shared.as_ref();
        floors.raise(logs.iter().filter(|log| log.committed.has_vote(log.key.replica)).map(|log| (log.key.group, log.end)));
        let task = task::spawn(floors.clone().hold(rpc.clone(), settings.tick, settings.election_ticks));
        *self.floors.lock().expect("no holder panics") = Some(task);
    }

    /// Open a drive that is new to the cluster, so that replicas can be created on it. It starts without any.
    #[runtime::boxed]
    pub async fn add_drive(&self, drive: DriveId, disk: Arc<dyn Disk>) -> Result<(), Error> {
        let found = self.open_drive(HostDrive { drive, disk, bootstrap: Bootstrap::First }, BTreeSet::new()).await?;
        self.start_driver(drive, found, self.shared.attach(drive, 1));
        Ok(())
    }

    /// Whether the log of `drive` was opened, at the start or since.
    pub fn has_log(&self, drive: DriveId) -> bool {
        self.shared.has(drive)
    }

    /// Give a new log to a drive that [`Host::open`] reported as [`Error::Damaged`]. Its former replicas are then
    /// [to be replaced](Host::to_be_replaced), and it takes new ones. Their state files are deleted, but only if `may_delete_states` agrees.
    ///
    /// The error says what to wait for: above all, every group needs a quorum without this drive. The call is safe to repeat. The host
    /// must know all [children](Host::learn_children) that may have a replica on the drive.
    pub async fn renew_log(
        &self,
        drive: DriveId,
        disk: Arc<dyn Disk>,
        may_delete_states: impl Future<Output = bool>,
    ) -> Result<(), String> {
        if self.has_log(drive) {
            return Ok(());
        }
        let members = lost_log::fetch_members(&self.client(), self.live_groups(), drive).await?;
        let (own, founders, segment_bytes) = (disk.clone(), self.founders_on(drive), self.shared.settings.segment_bytes);
        let may_delete_states = may_delete_states.await;
        let _renewing = self.renewing.lock().await;
        if self.has_log(drive) {
            // The groups answer because they were restored meanwhile, perhaps onto this drive.
            return Ok(());
        }
        let reset = move || {
            if !may_delete_states && lost_log::has_states(own.as_ref())? {
                return Ok(false);
            }
            lost_log::reset(&own, drive, segment_bytes, &members, &founders).map(|()| true)
        };
        if !disk::run(&disk, reset).await.map_err(|error| error.to_string())? {
            return Err("its state files may hold what a recovered group has lost".to_owned());
        }
        self.open_renewed(drive, disk).await
    }

    async fn open_renewed(&self, drive: DriveId, disk: Arc<dyn Disk>) -> Result<(), String> {
        let opened = self.open_drive(HostDrive { drive, disk, bootstrap: Bootstrap::Again }, self.founders_on(drive)).await;
        let found = opened.map_err(|error| error.to_string())?;
        found.keys().into_iter().for_each(|key| self.shared.connect(key, drive));
        found.known().into_iter().for_each(|key| _ = self.shared.note_home(key, drive));
        self.start_driver(drive, found, self.shared.attach(drive, 1));
        Ok(())
    }

    /// End the driver of a drive that has left the cluster or is closed, and so close its files.
    pub fn release_drive(&self, drive: DriveId) {
        self.drivers.lock().expect("no holder panics").retain(|(id, ..)| *id != drive);
        self.shared.driver_ended(drive, false);
        self.shared.states.forget(drive);
    }

    /// The replicas that the bootstrap of the cluster put on `drive`.
    fn founders_on(&self, drive: DriveId) -> BTreeSet<Key> {
        let founders = self.shared.founding.values().flat_map(|spec| {
            let here = spec.voters.iter().filter(|voter| voter.node == self.shared.node && voter.drive == drive);
            here.map(|voter| Key { group: spec.group, replica: voter.replica })
        });
        founders.collect()
    }

    async fn open_drive(&self, given: HostDrive, founders: BTreeSet<Key>) -> Result<OpenedDrive, Error> {
        let HostDrive { drive, disk, bootstrap } = given;
        let (settings, founding) = (self.shared.settings.clone(), self.shared.founding.clone());
        let (children, cache_bytes) = (self.children(), self.drive_cache_bytes);
        let groups = founding.keys().copied().chain(children.iter().map(|child| child.spec.group));
        let known = groups.map(|group| (group, (self.shared.machine)(group).version())).collect();
        let opening = DriveOpener { disk: disk.clone(), drive, bootstrap, settings, founding, founders, children, known, cache_bytes };
        disk::run(&disk, move || opening.open()).await
    }

    fn start_driver(&self, drive: DriveId, found: OpenedDrive, (sender, receiver): (Sender<Input>, Receiver<Input>)) {
        let driver = found.into_driver(self.shared.clone(), drive, receiver);
        let task = task::spawn(drive_replicas(driver, self.shared.clone(), drive));
        self.drivers.lock().expect("no holder panics").push((drive, task, sender));
    }

    /// A client for all groups known to this node. It shares the configurations that the local replicas learn.
    pub fn client(&self) -> Client {
        Client::with_directory(self.shared.rpc.clone(), self.shared.directory.clone())
    }

    /// Whether a replica of this node leads `group`, and the term in which it does.
    pub fn leads(&self, group: GroupId) -> Option<u64> {
        let status = self.shared.statuses();
        status.range(Key::all_of(group)).find_map(|(_, (status, leads))| (*leads && status.trouble.is_none()).then_some(status.term))
    }

    /// Hand leadership of `group` to the voter with most of the log, if a replica of this node leads it. Says whether it
    /// was begun; Raft gives up silently if the successor does not answer.
    pub fn transfer_leadership(&self, group: GroupId) -> bool {
        self.transfer(group, None)
    }

    /// As [`transfer_leadership`](Self::transfer_leadership), to the voter `to`. Nothing happens if that voter lags.
    pub fn transfer_leadership_to(&self, group: GroupId, to: ReplicaId) -> bool {
        self.transfer(group, Some(to))
    }

    fn transfer(&self, group: GroupId, to: Option<ReplicaId>) -> bool {
        let leading = {
            let status = self.shared.statuses();
            status.iter().find(|(key, (status, leads))| *leads && key.group == group && status.trouble.is_none()).map(|(key, _)| *key)
        };
        leading.is_some_and(|key| self.shared.offer(key, Input::Transfer { key, to }).is_ok())
    }

    /// Replicas of this node that cannot be healed and must be replaced, except those known to have left their groups. If there are more
    /// than `max`, each call returns a random selection.
    pub fn to_be_replaced(&self, max: usize) -> Vec<(GroupId, ReplicaId)> {
        let spent: Vec<_> = {
            let status = self.shared.statuses();
            let spent =
                status.iter().filter(|(key, (status, _))| status.to_be_replaced && !self.is_of_unfinished_split(**key, status.drive));
            spent.map(|(key, _)| (key.group, key.replica)).collect()
        };
        let gone = |group, replica| self.shared.directory.members(group).is_some_and(|members| members.is_gone(replica));
        let spent: Vec<_> = spent.into_iter().filter(|(group, replica)| !gone(*group, *replica)).collect();
        if spent.len() <= max {
            return spent;
        }
        from_anywhere(&spent, max, runtime::entropy::u64())
    }

    /// For each group that a replica of this node leads: its term, and the voters that do not follow it. Those have not answered for some
    /// seconds, or lack entries that were committed that long ago.
    pub fn lagging_voters(&self) -> Vec<(GroupId, u64, Vec<ReplicaId>)> {
        let (lagging, statuses) = (self.shared.lagging(), self.shared.statuses());
        let term = |key: Key| statuses.get(&key).filter(|(_, leads)| *leads).map(|(status, _)| status.term);
        lagging.into_iter().filter_map(|(key, voters)| Some((key.group, term(key)?, voters))).collect()
    }

    /// The replicas that are durably set aside, because they may hold acknowledged commands that their groups lack. They are
    /// [to be replaced](Self::to_be_replaced), and keep their files until they are [removed](Self::remove_diverged).
    pub fn diverged_replicas(&self) -> Vec<(GroupId, ReplicaPlace)> {
        let (keys, node) = (self.shared.diverged().clone(), self.shared.node);
        let place = |key: Key| Some((key.group, ReplicaPlace { replica: key.replica, node, drive: self.shared.drive_of(key)? }));
        keys.into_iter().filter_map(place).collect()
    }

    /// The recovered groups that have a running replica here, each with its [`crate::Members::recovery_number`]; at most `max`.
    pub fn recovered_groups(&self, max: usize) -> Vec<(GroupId, u64)> {
        let status = self.shared.statuses();
        let eras = status.iter().filter_map(|(key, (status, _))| Some((key.group, status.members.as_ref()?.recovery_number())));
        eras.filter(|(_, era)| *era > 0).take(max).collect()
    }

    /// Drives whose drivers panicked. They run no replicas and accept none until the node restarts.
    pub fn failed_drives(&self) -> BTreeSet<DriveId> {
        self.shared.failed_drives()
    }

    pub fn log_meter(&self) -> Arc<crate::LogMeter> {
        self.shared.log_meter.clone()
    }

    /// For each drive, the share of a recent minute in which applies waited for slow reads, from 0 to 100. A drive that has had no such
    /// read for two minutes has no entry.
    pub fn read_wait_percents(&self) -> BTreeMap<DriveId, u64> {
        self.shared.read_waits.percents(runtime::time::now())
    }

    /// For each drive, the space that deleted rows have left in its replicas' files. It is an estimate, which measurements keep current
    /// only while the drive is nearly full.
    pub fn free_page_bytes(&self) -> BTreeMap<DriveId, FreePageBytes> {
        self.shared.states.free_page_bytes()
    }

    /// About how much of the free space of `drive` the next checkpoints will take, for rows that are applied already. That includes the
    /// replicas on other drives of the same [`device`](Disk::device).
    pub fn unwritten_bytes(&self, drive: DriveId, device: Option<u64>) -> u64 {
        self.shared.states.unwritten_bytes(drive, device)
    }

    /// What the entries of all replicas of this node take of its memory at present.
    pub fn entries_held(&self) -> EntryMemory {
        self.shared.budget.held()
    }

    /// All replicas of this node.
    pub fn status(&self) -> Vec<ReplicaStatus> {
        let status = self.shared.statuses();
        status.values().map(|(status, _)| status.clone()).collect()
    }

    /// This node's replicas of `group`.
    pub fn status_of(&self, group: GroupId) -> Vec<ReplicaStatus> {
        self.shared.statuses().range(Key::all_of(group)).map(|(_, (status, _))| status.clone()).collect()
    }

    /// Read and hash all rows of every running replica. This is expensive: call it when the node is idle.
    #[runtime::boxed]
    pub async fn digests(&self) -> Vec<RowsDigest> {
        self.shared.states.digests().await
    }

    /// Hand leadership away where possible, checkpoint every replica, and stop.
    #[runtime::boxed]
    pub async fn shut_down(&self) {
        let drivers: Vec<(DriveId, Sender<Input>)> =
            self.drivers.lock().expect("no holder panics").iter().map(|(drive, _, sender)| (*drive, sender.clone())).collect();
        let mut waits = Vec::new();
        for (drive, sender) in drivers {
            let (done, wait) = oneshot::channel();
            if sender.send(Input::ShutDown { done }).await.is_ok() {
                waits.push((drive, wait));
            }
        }
        for (drive, wait) in waits {
            if runtime::time::timeout(SHUT_DOWN_WAIT, wait).await.is_err() {
                tracing::warn!(%drive, "replicas did not stop in time; all acknowledged writes are in their log");
            }
        }
    }
}

/// `count` consecutive items of `all`, wrapping around, from the position that `drawn` selects.
fn from_anywhere<T: Copy>(all: &[T], count: usize, drawn: u64) -> Vec<T> {
    let from = (drawn % all.len() as u64) as usize;
    all.iter().cycle().skip(from).take(count).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_is_told_of_at_some_time() {
        let told = |drawn| from_anywhere(&[1, 2, 3, 4, 5], 2, drawn);
        assert_eq!([0, 2, 4, 5].map(told), [[1, 2], [3, 4], [5, 1], [1, 2]]);
    }
}
