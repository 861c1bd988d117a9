//! What the root leader does outside the state machine: it tracks heartbeats, chooses drives, seals volumes and schedules repair. This file
//! holds the shared state and the periodic tick; `service/` has one part per job.
//!
//! Always holds: all state here is soft, and may be wrong or lost at any time. A decision takes effect only as a command, which the state
//! machine checks again. So two nodes that both believe they lead do no harm.

mod blob_movers;
mod class_drives;
mod dialling;
mod following;
mod healing;
mod idle_stand_ins;
mod inheriting;
mod last_copies;
mod margin;
mod offering;
mod preparing;
mod pushing;
mod raising;
mod recoveries;
mod regrouping;
mod reopening;
mod replacing;
mod requests;
mod resizing;
mod retiring;
mod scanning;
mod slot_count;
mod slot_moves;
mod slot_sizes;
mod splitting;
#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
mod timekeeping;
mod vacuum;

pub use healing::COMING_TO_NODE_MAX;
pub use healing::reads::StartCopy;

use crate::soft_state::clock_watch::{ClockWatch, Uptime};
use crate::soft_state::liveness::{CLOSED_MAX, Liveness, SpentReplicas, TICK_MAX};
use crate::soft_state::open_volumes::OpenVolumes;
use crate::soft_state::rebuild_delays::RebuildDelays;
use bytes::Bytes;
use consensus::Host;
use control::changes::Changes;
use control::commands::{Command, Query, Reply, decoded};
use control::level::LevelGate;
use control::messages::leader::{FULL, LeaderClient, Refusal, SERVICE, WATCH, error_of};
use control::partitions::SplitDesk;
use control::policy::replicas::locations;
use control::policy::scheme_choice::Exclusion;
use control::root_messages::{RootCommand, RootReply};
use control::settings::{Behaviour, LiveSettings};
use control::{Bootstrap, Error, Membership};
use following::StoredCluster;
use healing::{RebuildState, heal};
use last_copies::LastCopies;
use protocol::{ClusterMap, DriveId, DriveState, Epoch, GroupId, NodeId, ROOT, SlotIndex, VolumeId, VolumeState, wire};
use reopening::ReopenState;
use replacing::replace_lost;
use requests::{encoded, refuse};
use runtime::rpc::Rpc;
use runtime::sync::Notify;
use runtime::task::Task;
use runtime::time::{Instant, now, poll_pause};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use timekeeping::Timekeeping;

/// Interval at which the leader counts silence and looks for work.
const TICK: Duration = Duration::from_millis(500);
/// The same in the first second of a node without peers, until it has read its cluster: it is elected at once, and S3 waits for that.
const FIRST_TICK: Duration = Duration::from_millis(20);
/// Age at which the list of unsealed volumes is refreshed without a request. It can be long, because changes pass through the leader.
const REFRESH_IDLE: Duration = Duration::from_secs(30);
/// The longest that the leader waits for its own group in its own work.
const WORK: Duration = Duration::from_secs(2);
/// The delay before a rebuild while the node has not loaded the settings. Its own file may have a shorter one than the cluster.
const UNTIL_LOADED: Duration = Duration::from_hours(24 * 365);
/// Seals proposed at a time.
const SEALS_AT_ONCE: usize = 16;

/// Runs on every node; acts only while a replica of the root group on it leads.
pub struct Service {
    root_leader: Arc<RootLeader>,
    _work: Vec<Task<()>>,
}

/// A node's choices for its [`Service`].
pub struct ServiceOptions {
    /// The delays before a rebuild, and the stand-in schemes that this node allows while it leads.
    pub live: LiveSettings,
    /// The gate from which the node's host takes its [version limit](consensus::HostMemory::version_limit).
    pub level_gate: LevelGate,
}

impl ServiceOptions {
    /// With fixed settings, and a gate that holds no level.
    pub fn new(RebuildDelays { drive, zone }: RebuildDelays) -> ServiceOptions {
        let behaviour = Behaviour { rebuild_after: drive, rebuild_zone_after: Some(zone), ..Behaviour::default() };
        ServiceOptions { live: LiveSettings::fixed(behaviour), level_gate: LevelGate::default() }
    }
}

/// What the tasks of the service share. It exists on every node, and acts only while the node leads the root group.
pub(crate) struct RootLeader {
    rpc: Rpc,
    host: Arc<Host>,
    pub groups: consensus::Client,
    /// As this node was configured; the stored one, once read, is the truth.
    configured: Bootstrap,
    /// Recent changes, for watchers.
    pub changes: Changes,
    state: Mutex<State>,
    /// Held while a volume is created, so that concurrent writers do not create one each.
    entering: runtime::sync::Mutex<()>,
    /// Held while the cluster and its unsealed volumes are read, so that concurrent requests do not read them each.
    preparing: runtime::sync::Mutex<()>,
    /// Held while the map is read.
    following: runtime::sync::Mutex<()>,
    table: runtime::sync::Mutex<scanning::TermTable>,
    /// Held while splits are planned or begun.
    splitting: runtime::sync::Mutex<()>,
    desk: SplitDesk,
    /// There is something to seal.
    wake: Notify,
    /// A fill has ended, and a due volume can take its place.
    place_freed: Notify,
    /// The base level was entered, so the map can be seeded.
    base_entered: Notify,
    live: LiveSettings,
    level_gate: LevelGate,
}

#[derive(Default)]
pub(crate) struct State {
    /// The term of our leadership to which the soft state belongs.
    term: Option<u64>,
    founded: Option<Arc<StoredCluster>>,
    /// The term in which the map was last read.
    followed_in: Option<u64>,
    /// When each node's last heartbeat came. A follower keeps this too, and has no map to check the nodes against.
    heard: BTreeMap<NodeId, Instant>,
    slot_moves: slot_moves::SlotMoveState,
    pub liveness: Liveness,
    pub volumes: OpenVolumes,
    choices: BTreeMap<protocol::ClassName, offering::StandingChoice>,
    refreshed: preparing::Freshness,
    /// The difference between configuration and state was logged in this term.
    complained: bool,
    /// At the last mark no majority of the clocks agreed.
    time_held: bool,
    /// Outlives terms.
    clock_watch: ClockWatch,
    /// The root group withholds a step of the clocks from the time that ends locks.
    withholds_steps: bool,
    /// Drives that were declared lost, as they were last read.
    pub lost: BTreeSet<DriveId>,
    pub healing: RebuildState,
    pub reopening: ReopenState,
    pub last_copies: LastCopies,
    vacuum: vacuum::VacuumState,
    blob_movers: blob_movers::BlobMoverState,
    retiring: retiring::RetireState,
    splits: splitting::SplitState,
    link_rates: crate::soft_state::link_rates::LinkRates,
    idle_stand_ins: idle_stand_ins::IdleStandIns,
}

impl State {
    /// Drives that get no new slots, and why.
    pub(crate) fn unusable(&self, map: &ClusterMap) -> BTreeMap<DriveId, Exclusion> {
        let mut unusable = self.liveness.unusable(map);
        let lost = self.lost.iter().map(|drive| (*drive, Exclusion::Drive("it was declared lost: put a new one in its place".into())));
        unusable.extend(lost);
        let out = locations(map).filter(|(_, state)| *state == DriveState::Out);
        for drive in out.filter_map(|(at, _)| self.founded.as_ref()?.live.drives.get(&at.drive)) {
            let why =
                if drive.state == Membership::In { format!("it holds only {}", drive.holds) } else { format!("it is {}", drive.state) };
            unusable.entry(drive.id).or_insert(Exclusion::Drive(why));
        }
        unusable
    }

    /// The drives of a node, as they are stored.
    pub(crate) fn drives_of(&self, node: NodeId) -> Result<BTreeSet<DriveId>, Error> {
        let founded = self.founded.as_ref().ok_or_else(|| Error::Unavailable("the cluster is not founded yet".into()))?;
        Ok(founded.bootstrap.map.node(node).iter().flat_map(|node| &node.drives).map(|drive| drive.id).collect())
    }

    /// Drives whose slots must move: those declared lost, and those away for `after`.
    fn gone(&self, cluster: &StoredCluster, after: RebuildDelays) -> BTreeSet<DriveId> {
        self.liveness.out(&cluster.in_service, &self.lost, after).into_iter().chain(self.lost.iter().copied()).collect()
    }

    /// A slot refused for lack of space. If its drive is full, the volume is withheld from writers until there is space. Sealing it would
    /// cost a new volume each time a drive fills up.
    fn lacks_space(&mut self, volume: VolumeId, epoch: Option<Epoch>, slot: SlotIndex) {
        let Some((place, state)) = self.volumes.slot(volume, slot) else { return };
        self.reopening.forget(volume);
        if state == VolumeState::Building {
            // No shard was sent to it since it was made or reopened, so it is not the slot that is full. The next heartbeat may say so,
            // too.
            self.liveness.full(place.node, place.drive);
        }
        if self.liveness.is_full(place.node, place.drive) {
            runtime::probe!("placement: a volume waits for space");
        } else {
            // A drive may have filled up since it was heard of: the next heartbeats tell.
            self.volumes.doubt(volume, epoch, place, format!("slot {slot}: {FULL}"));
        }
    }
}

impl Service {
    /// Register RPC service 3 and start the leader's tasks. Proposes `bootstrap` if the root group is empty, and logs an error if the
    /// stored cluster differs. The root replicas on this node must feed `changes`.
    pub fn start(rpc: Rpc, host: Arc<Host>, bootstrap: Bootstrap, changes: Changes, options: ServiceOptions) -> Service {
        let ServiceOptions { live, level_gate } = options;
        let root_leader = Arc::new(RootLeader {
            rpc: rpc.clone(),
            groups: host.client(),
            host,
            configured: bootstrap,
            changes: changes.clone(),
            state: Mutex::default(),
            entering: runtime::sync::Mutex::new(()),
            following: runtime::sync::Mutex::new(()),
            preparing: runtime::sync::Mutex::new(()),
            table: runtime::sync::Mutex::default(),
            splitting: runtime::sync::Mutex::new(()),
            desk: SplitDesk::default(),
            wake: Notify::new(),
            place_freed: Notify::new(),
            base_entered: Notify::new(),
            live,
            level_gate,
        });
        // Weak: the registry outlives this service, and must not keep it and its host alive.
        let weak: Weak<RootLeader> = Arc::downgrade(&root_leader);
        rpc.register(
            SERVICE,
            Arc::new(move |request| {
                let (weak, changes) = (weak.clone(), changes.clone());
                Box::pin(async move {
                    if request.method == WATCH {
                        return encoded(&pushing::serve(&weak, &changes, &request).await);
                    }
                    match weak.upgrade() {
                        Some(root_leader) => root_leader.serve(request).await,
                        None => refuse(Refusal::NotLeader { hint: None }),
                    }
                })
            }),
        );
        // A panic under the leader's lock spoils its state for all of them, and for its requests. The tick then ends the process.
        let job = |name| rpc.jobs().job(name);
        let (leader, desk) = (LeaderClient::new(rpc.clone(), root_leader.groups.clone()), root_leader.desk.clone());
        let work = vec![
            job("lead-root").spawn_vital(work(root_leader.clone())),
            job("replace-replicas").spawn_vital(replace_lost(root_leader.clone())),
            runtime::task::spawn(heal(root_leader.clone(), job("plan-rebuilds"))),
            runtime::task::spawn(scanning::follow_volumes(root_leader.clone(), job("follow-volumes"))),
            runtime::task::spawn(slot_count::count(root_leader.clone(), job(slot_count::JOB))),
            runtime::task::spawn(regrouping::regroup(root_leader.clone(), job("move-voters"))),
            runtime::task::spawn(following::watch_silent_nodes(root_leader.clone(), job("watch-silent-nodes"))),
            runtime::task::spawn(dialling::check_doubted_nodes(root_leader.clone(), job("check-connections"))),
            runtime::task::spawn(splitting::plan_splits(root_leader.clone(), job("plan-splits"))),
            runtime::task::spawn(splitting::report_partitions(leader, desk, job("report-partitions"))),
            job("raise-level").spawn_vital(raising::raise_level(root_leader.clone(), rpc.clone())),
        ];
        Service { root_leader, _work: work }
    }

    /// Where this node reports the partitions that it leads, and learns which of them are to split.
    pub fn split_desk(&self) -> SplitDesk {
        self.root_leader.desk.clone()
    }
}

/// The leader's tick: count silence, bootstrap the cluster, refresh and seal volumes, and advance cluster time.
async fn work(root_leader: Arc<RootLeader>) {
    let mut last = now();
    let mut kept = Timekeeping::default();
    let mut has_time = false;
    let hurries_until = last + 2 * TICK;
    loop {
        let hurries = last < hurries_until && root_leader.rpc.known_peers().is_empty() && root_leader.state().founded.is_none();
        let pause = if hurries { FIRST_TICK } else { TICK };
        runtime::select! {
            _ = root_leader.wake.notified() => {}
            _ = poll_pause(pause) => {}
        }
        let elapsed = now().saturating_duration_since(last);
        last = now();
        if let Ok(members) = root_leader.groups.known(ROOT) {
            root_leader.state().watch_clocks(&members.voters, Uptime::now());
        }
        let former = root_leader.state().term;
        let Some(term) = root_leader.lead() else { continue };
        if former == Some(term) {
            // Only time led in this term counts, and of a pause no more than a tick.
            root_leader.state().liveness.tick(elapsed);
            kept.led += elapsed.min(TICK_MAX);
        } else {
            kept = Timekeeping::default();
        }
        if let Err(error) = root_leader.prepare_within(REFRESH_IDLE, now() + WORK).await {
            tracing::debug!(%error, "the root's leader cannot read its group yet");
            continue;
        }
        root_leader.seal_what_failed().await;
        has_time = has_time || root_leader.start_time().await;
        root_leader.keep_time(&mut kept).await;
    }
}

impl RootLeader {
    /// Refuse with a leader hint, unless this node leads.
    pub(crate) fn refuse_unless_leading(&self) -> Result<(), Refusal> {
        if self.lead().is_some() { Ok(()) } else { Err(Refusal::NotLeader { hint: self.hint() }) }
    }

    /// Refresh the list of unsealed volumes before the next decision.
    pub(crate) fn look_again(&self) {
        self.state().refreshed.expire();
    }

    /// Seal volumes with a failed slot or a closed drive. Those that fail to be sealed are tried again with the next tick.
    async fn seal_what_failed(&self) {
        let seals = {
            let mut state = self.state();
            let closed = state.liveness.closed();
            state.volumes.close_drives(&closed, true);
            if let Some(founded) = state.founded.clone() {
                let gone = state.gone(&founded, self.rebuild_delays());
                let gone: Vec<_> = gone.into_iter().map(|drive| (drive, "it is lost or has been away for too long".to_owned())).collect();
                state.volumes.close_drives(&gone, false);
                state.volumes.vacate(&founded.shedding);
            }
            state.volumes.seals(SEALS_AT_ONCE)
        };
        let more = seals.len() == SEALS_AT_ONCE;
        let deadline = now() + WORK;
        let done = futures::future::join_all(seals.into_iter().map(async |(volume, epoch, why)| {
            match self.propose(Command::SealVolume { volume, epoch }, deadline).await {
                Ok((revision, Reply::Volume(sealed))) => {
                    runtime::probe!("placement: a volume was sealed");
                    tracing::warn!(%volume, epoch = %sealed.epoch, %why, "sealed a volume");
                    // A scan passes over it while it is open.
                    self.state().healing.queue(&sealed);
                    self.state().volumes.update(revision, sealed);
                    true
                }
                Ok((_, other)) => {
                    tracing::error!(%volume, ?other, "unexpected reply to a seal");
                    false
                }
                Err(error) => {
                    tracing::warn!(%volume, %error, "could not seal a volume; trying again");
                    false
                }
            }
        }))
        .await;
        if more && done.into_iter().all(|done| done) {
            self.wake.notify_one();
        }
    }

    /// The term in which this node leads the root group. A new term resets the soft state.
    fn lead(&self) -> Option<u64> {
        let term = self.host.leads(ROOT);
        let mut state = self.state();
        if term != state.term {
            state.term = term;
            // Watchers must move to the new leader.
            self.changes.wake();
            if let Some(term) = term {
                tracing::info!(term, "this node leads the root group");
                let founded = state.founded.clone();
                let map = founded.as_ref().map_or(&self.configured.map, |founded| &founded.bootstrap.map);
                state.liveness.begin_term(map);
                for (node, at) in state.heard.clone() {
                    state.liveness.heard_before_term(node, now().saturating_duration_since(at));
                }
                state.volumes = OpenVolumes::default();
                state.slot_moves = slot_moves::SlotMoveState::default();
                state.healing = RebuildState::default();
                state.reopening = ReopenState::default();
                state.last_copies = LastCopies::default();
                (state.vacuum, state.idle_stand_ins, state.blob_movers, state.retiring, state.splits) = Default::default();
                state.choices.clear();
                state.refreshed.expire();
                (state.complained, state.time_held) = (false, false);
            }
        }
        if state.volumes.follow_rules(self.live.behaviour().stand_in_rules()) {
            state.choices.clear();
        }
        term
    }

    /// How long a drive may be away before its slots are rebuilt elsewhere.
    fn rebuild_delays(&self) -> RebuildDelays {
        let settings = self.live.in_force();
        if !settings.is_loaded {
            return UNTIL_LOADED.into();
        }
        RebuildDelays { drive: settings.behaviour.rebuild_after, zone: settings.behaviour.zone_delay() }
    }

    /// The leader, according to the local replica.
    fn hint(&self) -> Option<NodeId> {
        let root = self.host.status_of(ROOT).into_iter().next()?;
        Some(self.groups.known(ROOT).ok()?.place(root.leader?)?.node)
    }

    /// Call `choose` with the soft state, the current map, and the drives whose slots must move.
    pub(crate) fn with_gone<T>(&self, choose: impl FnOnce(&mut State, &ClusterMap, &BTreeSet<DriveId>) -> T) -> Result<T, Error> {
        let mut state = self.state();
        let founded = state.founded.clone().ok_or_else(|| Error::Unavailable("the cluster is not founded yet".into()))?;
        let gone = state.gone(&founded, self.rebuild_delays());
        Ok(choose(&mut state, &founded.bootstrap.map, &gone))
    }

    /// Replicas that their nodes report as beyond repair.
    pub(crate) fn spent(&self) -> SpentReplicas {
        self.state().liveness.spent()
    }

    /// Drives whose replicas must move, because they have long been closed or silent.
    pub(crate) fn out_of_reach(&self) -> BTreeSet<DriveId> {
        let state = self.state();
        let Some(founded) = &state.founded else { return BTreeSet::new() };
        let delays = self.rebuild_delays();
        let after = if delays.drive < CLOSED_MAX { CLOSED_MAX.into() } else { delays };
        state.liveness.out(&founded.in_service, &state.lost, after)
    }

    /// Recovered groups: the highest recovery number, and the node that reported it.
    pub(crate) fn refounded(&self) -> BTreeMap<GroupId, (u64, NodeId)> {
        self.state().liveness.refounded()
    }

    /// Whether the node is suspected.
    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.state().liveness.suspected().contains_key(&node)
    }

    /// The version of the root group's commands, as its replica here has it.
    pub(crate) fn version(&self) -> Option<u32> {
        self.host.status_of(ROOT).into_iter().filter_map(|one| Some(one.members?.machine)).max()
    }

    /// The term in which this node leads the root group, as its replica has it.
    pub(crate) fn term(&self) -> Option<u64> {
        self.host.leads(ROOT)
    }

    /// Call `choose` with the current map and the drives that get no new replicas.
    pub(crate) fn with_unusable<T>(&self, choose: impl FnOnce(&ClusterMap, &BTreeSet<DriveId>) -> T) -> Result<T, Error> {
        let state = self.state();
        let founded = state.founded.as_ref().ok_or_else(|| Error::Unavailable("the cluster is not founded yet".into()))?;
        let map = &founded.for_replicas;
        let unusable = state.unusable_for_heirs(map).into_keys().chain(state.liveness.spent().drives()).collect();
        Ok(choose(map, &unusable))
    }

    /// Whether the drive gets no new replicas.
    pub(crate) fn is_barred(&self, drive: DriveId) -> bool {
        self.with_unusable(|_, unusable| unusable.contains(&drive)).unwrap_or(false)
    }

    /// Log once a term.
    fn complain(&self, log: impl FnOnce()) {
        if !std::mem::replace(&mut self.state().complained, true) {
            log();
        }
    }

    pub(crate) async fn propose(&self, command: Command, deadline: Instant) -> Result<(u64, Reply), Error> {
        // Without a session: a command of the leader that is applied late changes nothing or enters a spare volume.
        let answer = self.groups.propose(ROOT, None, Bytes::from(wire::encode(&command)), deadline).await;
        decoded(&answer.map_err(error_of)?)
    }

    pub(crate) async fn propose_root(&self, command: RootCommand, deadline: Instant) -> Result<(u64, RootReply), Error> {
        decoded(&self.groups.propose(ROOT, None, command.encode().into(), deadline).await.map_err(error_of)?)
    }

    pub(crate) async fn read(&self, query: Query, deadline: Instant) -> Result<(u64, Reply), Error> {
        decoded(&self.groups.read(ROOT, Bytes::from(wire::encode(&query)), deadline).await.map_err(error_of)?)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}
