//! [`Stage`]: a root group with its service, and the played nodes. All run on one machine, each with a port of its own.
//!
//! The root group's voters are mostly no nodes of the map. So its leader stays, with all its soft state, whatever the nodes report.

use super::nodes::{self, Reports};
use crate::placement::spread;
use crate::{Verdict, demand, played_rpc, same};
use consensus::{GroupSpec, Host, HostDrive, HostMemory, ReplicaPlace, Rows, RowsMut, StateMachine};
use control::commands::{Answer, Command, Query, Reply};
use control::{Bootstrap, Changes, Client, Error, FillFailure, RoomySlot, Root, Work, place_replicas};
use placement::{RebuildDelays, Service, ServiceOptions};
use protocol::layout::SlotAddress;
use protocol::{ClusterMap, DriveId, Epoch, GroupId, NodeId, ROOT, ReplicaId, Scheme, SlotIndex, SlotPlace};
use protocol::{Volume, VolumeId, VolumeState, wire};
use rand_chacha::ChaCha12Rng;
use runtime::rpc::Rpc;
use runtime::side::SimDrive;
use runtime::task::{self, Task};
use runtime::time::{self, Instant};
use sim_base::outsider::Outsider;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A report and a pass of the leader, in seconds.
pub(super) const NOTICED_S: f64 = 5.0;
pub(super) const SCHEME: Scheme = Scheme::ReedSolomon { k: 4, m: 2 };
/// What keepers give as the reason of a failure.
pub(super) const FAILURE: &str = "the drill says so";
/// The id under which the operator calls. It never reports room, as a gateway of an older build.
pub(super) const OPERATOR: NodeId = NodeId(99);
const FIRST_VOTER: u64 = 100;
/// The command that [`RiggedRoot`] takes for a group recovery.
const RECOVER: &[u8] = b"\xffrecover";

#[derive(Clone, Copy)]
pub(super) struct Setup {
    /// Zones, racks of a zone, nodes of a rack, and drives of a node.
    pub shape: (u64, u64, u64, u16),
    /// Seconds until a drive that is away counts as gone. A large outage gets twice as many.
    pub rebuild_after_s: u64,
    /// 0: the root group runs on the nodes of the map, as in a real cluster.
    pub root_voters: u64,
    /// Partitions that really run, on the drives of the nodes.
    pub partitions: u64,
}

impl Setup {
    pub(super) const USUAL: Setup = Setup { shape: (3, 1, 2, 4), rebuild_after_s: 600, root_voters: 1, partitions: 0 };
}

pub(super) struct Stage {
    pub map: ClusterMap,
    pub random: ChaCha12Rng,
    /// The operator's.
    pub control: Client,
    /// That of a gateway which only watches.
    pub watcher: Client,
    pub hosts: BTreeMap<NodeId, Arc<Host>>,
    pub services: Vec<Service>,
    /// Those of the services.
    pub changes: Vec<Changes>,
    rig: Arc<Mutex<Option<Rig>>>,
    lines: BTreeMap<NodeId, (Rpc, consensus::Client)>,
    reports: Arc<Mutex<Reports>>,
    playing: BTreeMap<NodeId, Task<()>>,
    _tasks: Vec<Task<()>>,
}

/// The root group's machine. It hides the rows of groups that do not run where the rows say, and knows [`RECOVER`].
struct RiggedRoot {
    groups: RangeInclusive<u64>,
    rig: Arc<Mutex<Option<Rig>>>,
}

/// What becomes of some commands or queries. Only for a root group of one voter.
struct Rig {
    /// How their `Debug` text begins.
    kind: &'static str,
    /// Takes the place of the answer.
    error: Option<Error>,
    is_applied: bool,
    count: usize,
}

impl RiggedRoot {
    fn rigged(&self, request: impl FnOnce() -> Option<String>, answer: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
        let mut rig = self.rig.lock().expect("nothing panics under this lock");
        let Some(rig) = rig.as_mut().filter(|rig| request().is_some_and(|text| text.starts_with(rig.kind))) else { return answer() };
        rig.count += 1;
        let answer = rig.is_applied.then(answer);
        rig.error.clone().map(|error| wire::encode(&Answer { revision: 0, result: Err(error) })).or(answer).unwrap_or_default()
    }
}

impl StateMachine for RiggedRoot {
    fn version(&self) -> u32 {
        Root.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        if command == RECOVER {
            Root.after_recovery(rows);
        }
        self.rigged(|| Some(format!("{:?}", wire::decode::<Command>(command).ok()?)), || Root.apply(rows, command))
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Root.after_recovery(rows);
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        let answer = self.rigged(|| Some(format!("{:?}", wire::decode::<Query>(query).ok()?)), || Root.query(rows, query));
        let Ok(Query::Groups { .. }) = wire::decode(query) else { return answer };
        let Ok(Answer { revision, result: Ok(Reply::Groups(mut groups)) }) = wire::decode(&answer) else { return answer };
        groups.retain(|row| self.groups.contains(&row.group.0));
        wire::encode(&Answer { revision, result: Ok(Reply::Groups(groups)) })
    }
}

impl Stage {
    /// Returns when the root group knows all commands. The cluster stays at level 1, because no node says which level it knows.
    pub(super) async fn start(setup: Setup, mut drives: Vec<SimDrive>, random: ChaCha12Rng) -> Result<Stage, String> {
        let Setup { shape, rebuild_after_s, root_voters, partitions } = setup;
        let address = |node: NodeId| SocketAddr::new(Outsider::LeaderDrill.address(), 7000 + node.0 as u16);
        let mut map = spread::map(shape.0, shape.1, shape.2, shape.3);
        map.nodes.iter_mut().for_each(|node| node.address = address(node.id));
        let groups: Vec<GroupId> = (0..=partitions.max(1)).map(GroupId).collect();
        let (region, mut specs) = ("us-east-1".to_owned(), place_replicas(&map, &groups));
        let bootstrap = Bootstrap { map: map.clone(), partitions: groups[1..].to_vec().into(), scheme: SCHEME, best_effort: true, region };
        let voter = |nth| ReplicaPlace { replica: ReplicaId(nth + 1), node: NodeId(FIRST_VOTER + nth), drive: DriveId(nth + 1) };
        if root_voters > 0 {
            specs[0] = GroupSpec { group: ROOT, voters: (0..root_voters).map(voter).collect() };
        }
        specs.truncate(partitions as usize + 1);

        let mut hosted: BTreeMap<NodeId, Vec<DriveId>> = specs[0].voters.iter().map(|voter| (voter.node, vec![voter.drive])).collect();
        for node in map.nodes.iter().filter(|_| partitions > 0) {
            hosted.insert(node.id, node.drives.iter().map(|drive| drive.id).collect());
        }
        let peers: BTreeMap<_, _> = hosted.keys().map(|node| (*node, address(*node))).collect();
        let (mut lines, mut hosts, mut services, mut tasks) = (BTreeMap::new(), BTreeMap::new(), Vec::new(), Vec::new());
        let (mut all_changes, rig) = (Vec::new(), Arc::new(Mutex::new(None)));
        for node in map.nodes.iter().map(|node| node.id).chain((OPERATOR.0..FIRST_VOTER + root_voters).map(NodeId)).collect::<Vec<_>>() {
            let rpc = played_rpc(node, map.cluster, address(node), peers.clone());
            lines.insert(node, (rpc.clone(), consensus::Client::new(rpc.clone(), specs.clone())));
            let Some(own) = hosted.get(&node) else { continue };
            let own: Vec<_> = own.iter().zip(drives.drain(..own.len())).collect();
            let mount = |(drive, platter): (&DriveId, SimDrive)| HostDrive {
                drive: *drive,
                disk: platter.mount(),
                bootstrap: consensus::Bootstrap::First,
            };
            let (own, changes) = (own.into_iter().map(mount).collect(), Changes::default());
            let machine = changes.fed_by(Arc::new(RiggedRoot { groups: root_voters.min(1)..=partitions, rig: rig.clone() }));
            let host = Arc::new(
                Host::open(consensus::Settings::default(), rpc.clone(), own, specs.clone(), HostMemory::default(), move |_| {
                    machine.clone()
                })
                .await
                .0,
            );
            tasks.push(rpc.listen().await.map_err(|error| error.to_string())?);
            if node > OPERATOR || root_voters == 0 {
                all_changes.push(changes.clone());
                let drive = Duration::from_secs(rebuild_after_s);
                services.push(Service::start(
                    rpc,
                    host.clone(),
                    bootstrap.clone(),
                    changes,
                    ServiceOptions::new(RebuildDelays { drive, zone: drive * 2 }),
                ));
            }
            hosts.insert(node, host);
        }

        let [control, watcher] = [(); 2].map(|()| Client::new(lines[&OPERATOR].0.clone(), lines[&OPERATOR].1.clone()));
        tasks.push(watcher.watch());
        let drives = map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| SlotPlace { node: node.id, drive: drive.id }));
        let reports = Arc::new(Mutex::new(Reports { drives: drives.collect(), ..Reports::default() }));
        let (changes, playing) = (all_changes, BTreeMap::new());
        let mut stage = Stage { map, random, control, watcher, hosts, services, changes, rig, lines, reports, playing, _tasks: tasks };
        same("the stored cluster", done(stage.control.founding(time::now() + Duration::from_secs(30)).await)?, bootstrap)?;
        stage.wake_all();
        let deadline = soon();
        while !stage.groups().members(ROOT, soon()).await.is_ok_and(|view| view.members.machine == Root.version()) {
            demand(time::now() < deadline, || "the root group's version does not rise".to_owned())?;
            wait(0.5).await;
        }
        Ok(stage)
    }

    pub(super) fn reports(&self) -> MutexGuard<'_, Reports> {
        nodes::lock(&self.reports)
    }

    /// Counts the commands or queries of a kind, and answers them with `error`, if there is one.
    pub(super) fn rig(&self, kind: &'static str, error: Option<Error>, is_applied: bool) {
        *self.rig.lock().expect("nothing panics under this lock") = Some(Rig { kind, error, is_applied, count: 0 });
    }

    pub(super) fn refuse(&self, kind: &'static str, error: Error) {
        self.rig(kind, Some(error), false);
    }

    /// Returns how many there were.
    pub(super) fn unrig(&self) -> usize {
        self.rig.lock().expect("nothing panics under this lock").take().map_or(0, |rig| rig.count)
    }

    pub(super) fn silence(&mut self, node: NodeId) {
        self.playing.remove(&node);
    }

    pub(super) fn wake_all(&mut self) {
        for node in self.map.nodes.iter().map(|node| node.id) {
            let playing = nodes::play(node, self.new_client(node), self.reports.clone());
            self.playing.entry(node).or_insert_with(|| task::spawn(playing));
        }
    }

    /// Waits until the leader has all reports, and knows the volumes that were made behind its back.
    pub(super) async fn settle(&self) -> Verdict {
        wait(2.5).await;
        done(self.control.health(soon()).await).map(drop)
    }

    /// A client at `node`, with empty caches.
    pub(super) fn new_client(&self, node: NodeId) -> Client {
        Client::new(self.lines[&node].0.clone(), self.lines[&node].1.clone())
    }

    pub(super) fn groups(&self) -> &consensus::Client {
        self.groups_at(OPERATOR)
    }

    pub(super) fn groups_at(&self, node: NodeId) -> &consensus::Client {
        &self.lines[&node].1
    }

    pub(super) async fn propose(&self, command: Command) -> Result<Reply, String> {
        let answer = self.groups().propose(ROOT, None, wire::encode(&command).into(), soon()).await.map_err(|error| error.to_string())?;
        done(wire::decode::<Answer>(&answer).map_err(|error| error.to_string())?.result)
    }

    /// Takes the root group to the base level.
    pub(super) async fn enter_base(&self) -> Verdict {
        let command = control::root_messages::RootCommand::EnterTenthLevel.encode();
        self.groups().propose(ROOT, None, command.into(), soon()).await.map_err(|error| error.to_string())?;
        same("the level", done(self.control.standing(soon()).await)?.level, control::level::BASE_LEVEL)
    }

    /// Changes the rows as a group recovery does.
    pub(super) async fn recover(&self) -> Verdict {
        self.groups().propose(ROOT, None, RECOVER.into(), soon()).await.map(drop).map_err(|error| error.to_string())
    }

    pub(super) fn place(&self, node: usize, ordinal: usize) -> SlotPlace {
        SlotPlace { node: self.map.nodes[node].id, drive: self.map.nodes[node].drives[ordinal].id }
    }

    /// One slot on each of six nodes, on the drives of these ordinals.
    pub(super) fn layout(&self, ordinals: [usize; 6]) -> Vec<SlotPlace> {
        ordinals.into_iter().enumerate().map(|(node, ordinal)| self.place(node, ordinal)).collect()
    }

    pub(super) async fn sealed(&self, ordinals: [usize; 6]) -> Result<Volume, String> {
        self.create(SCHEME, self.layout(ordinals), false, VolumeState::Sealed).await
    }

    pub(super) async fn create(&self, scheme: Scheme, slots: Vec<SlotPlace>, at_risk: bool, state: VolumeState) -> Result<Volume, String> {
        let Reply::Volume(new) = self.propose(Command::CreateVolume { scheme, slots, at_risk }).await? else {
            return Err("no volume is created".to_owned());
        };
        match state {
            VolumeState::Building => return Ok(new),
            VolumeState::Open => self.propose(Command::VolumeBuilt { volume: new.id }).await?,
            VolumeState::Sealed => self.propose(Command::SealVolume { volume: new.id, epoch: new.epoch }).await?,
        };
        self.volume(new.id).await
    }

    pub(super) async fn volume(&self, id: VolumeId) -> Result<Volume, String> {
        let volume = done(self.control.volume_and_work(id, soon()).await)?.0;
        self.is_pushed(&volume).await.map(|()| volume)
    }

    /// The watcher comes to see this state of a volume, or a later one. It keeps a volume for good, unless it is told of a change.
    async fn is_pushed(&self, volume: &Volume) -> Verdict {
        let deadline = soon();
        while *done(self.watcher.volume(volume.id, soon()).await)? != *volume && !self.watcher.is_outdated(volume) {
            demand(time::now() < deadline, || format!("a watching gateway does not hear of {volume:?}"))?;
            wait(0.02).await;
        }
        Ok(())
    }

    pub(super) async fn volumes(&self) -> Result<Vec<Volume>, String> {
        let mut all: Vec<Volume> = Vec::new();
        loop {
            let page = done(self.control.volumes(all.last().map_or(VolumeId(0), |last| last.id), soon()).await)?;
            if page.is_empty() {
                return Ok(all);
            }
            demand(all.last().is_none_or(|last| last.id < page[0].id), || "a page of volumes repeats one".to_owned())?;
            for volume in page {
                self.is_pushed(&volume).await?;
                all.push(volume);
            }
        }
    }

    pub(super) async fn work(&self, id: VolumeId) -> Result<Option<Work>, String> {
        Ok(done(self.control.volume_and_work(id, soon()).await)?.1)
    }

    /// Demands that work on a volume begins within `seconds`.
    pub(super) async fn work_begins(&self, when: &str, id: VolumeId, seconds: f64) -> Result<Work, String> {
        let deadline = time::now() + Duration::from_secs_f64(seconds);
        loop {
            if let Some(work) = self.work(id).await? {
                return Ok(work);
            }
            demand(time::now() < deadline, || format!("{when}, volume {id} has no work within {seconds} s"))?;
            wait(0.25).await;
        }
    }

    /// Reports a failure, for which the target is to blame or not.
    pub(super) async fn fail(&self, work: &Work, target: bool) -> Verdict {
        done(self.control.not_filled(work, FillFailure { why: FAILURE.to_owned(), target, seen: Epoch(0) }, soon()).await)
    }

    /// All slots of a volume have room. The fullest has `used_bytes`.
    pub(super) fn give_room(&self, volume: &Volume, used_bytes: u64) {
        let used = |slot| if slot == 3 { used_bytes } else { 1 };
        let roomy = |slot| RoomySlot { at: address(volume, slot), scheme: volume.scheme, used_bytes: used(slot) };
        self.reports().roomy.extend(volume.slots.iter().zip(0..).map(|(place, slot)| (place.drive, roomy(slot))));
    }

    /// The volume that the leader offers to a writer at `node`.
    pub(super) async fn offer(&self, node: NodeId, avoid: &[DriveId]) -> Result<Volume, String> {
        Ok(Volume::clone(&*done(self.new_client(node).volume_for_writing(avoid, soon()).await)?))
    }

    /// Builds or reopens a volume, as its writer would.
    pub(super) async fn open(&self, volume: &Volume) -> Verdict {
        let open = match (volume.state, volume.epoch) {
            (VolumeState::Open, _) => return Ok(()),
            (_, Epoch(1)) => self.control.volume_built(volume.id, soon()).await,
            (_, epoch) => self.control.volume_reopened(volume.id, epoch, soon()).await,
        };
        same("an opened volume", &*done(open)?, &Volume { state: VolumeState::Open, ..volume.clone() })
    }
}

pub(super) fn address(volume: &Volume, slot: u8) -> SlotAddress {
    SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) }
}

pub(super) fn soon() -> Instant {
    time::now() + Duration::from_secs(10)
}

pub(super) async fn wait(seconds: f64) {
    time::sleep(Duration::from_secs_f64(seconds)).await;
}

/// Demands that a call succeeds.
#[track_caller]
pub(super) fn done<T>(outcome: Result<T, Error>) -> Result<T, String> {
    let at = std::panic::Location::caller();
    outcome.map_err(|error| format!("the call at {at} fails: {error}"))
}
