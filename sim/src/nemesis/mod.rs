//! The nemesis: carries the faults of a plan out on simulated machines, links, clocks and drives, and heals them.
//!
//! Invariant: faults that overlap compose. What several hold (a dead machine, a full drive, a slow link) stays as long as
//! one of them does: each effect is counted, or kept with the number of its fault, in [`ActiveFaults`].
//!
//! A strike that finds nothing to strike (no leader, no shard, a waypoint that is not reached) does nothing and says so.

mod aim;
mod caretaker;
mod changes;
mod clock;
mod cloned;
mod commits;
pub mod demands;
mod drive;
mod filling;
pub mod guard;
mod hold;
mod lost;
mod network;
mod numbered_cut;
mod procedures;
mod process;
mod recover;
pub mod replaced;
mod rot;
mod seal;
mod second;
mod spared;
mod standing;
mod stops;
mod stray;
pub mod transient;
mod trial;

pub use numbered_cut::NumberedCut;
pub(crate) use trial::{Claim, Trial};

use crate::chores::Shelf;
use crate::cluster::Cluster;
use crate::companions::Stage as RunStage;
use crate::fault_log::FaultLog;
use crate::judge::{Judge, StatusAudit};
use crate::plan::budget::{Cost, cost};
use crate::plan::{DriveAddress, Moment, Plan, PlannedFault, Shape};
use crate::shaped_reads::ShapedObjects;
use crate::strike::{SECOND_STRIKE, early_end, passages};
use crate::violation::Violation;
use aim::FaultTarget;
use jepsen_like::scenario::{Fault, Strikes};
use jepsen_like::timeline::{FaultEvent, Stage};
use protocol::{DriveId, NodeId};
use runtime::side::{self, Machine, ReachedWaypoint, SimDrive, Starvation};
use runtime::sync::{Notify, Semaphore};
use runtime::task;
use runtime::time::{self, Instant};
use sim_base::steps::ArmedStep;
use standing::ActiveFaults;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Where tasks starve, one wake-up of so many is late.
const STARVED_ONE_IN: u32 = 200;

/// What a fault works on.
struct World {
    cluster: Arc<Cluster>,
    /// Looks at the drives in the moment of an answer, and knows of buckets and blobs what the logs hold.
    judge: Arc<Judge>,
    clients: Machine,
    shape: Shape,
    start: Instant,
    /// No planned fault lasts beyond this.
    faults_end: Instant,
    /// In a branch, no fault strikes after this.
    early_end: Option<Instant>,
    /// The plan has other faults than old copies.
    may_silence_peers: bool,
    /// An operator looks after the drives.
    is_attended: bool,
    impaired: Mutex<demands::Impairments>,
    /// Its changes are also of nodes or drives.
    changes_hardware: bool,
    /// Its permit is held during a change of the map.
    changing: Semaphore,
    standing: Mutex<ActiveFaults>,
    /// Some fault is over.
    over: Notify,
    /// Requests of many shapes follow each damage.
    reads_after_damage: bool,
    /// Some fault has damaged a drive.
    damage: Notify,
    done: Mutex<FaultLog>,
}

/// Let the plan's faults strike, each healed after its time, counted from `start`; returns when all are healed, all changes are
/// made, and what is not running was started again, as an operator would.
#[runtime::boxed]
pub async fn carry_out(cluster: &Arc<Cluster>, judge: &Arc<Judge>, clients: &Machine, plan: &Plan, start: Instant) -> FaultLog {
    carry_out_with(RunStage { cluster, judge, machine: clients, clients: &[] }, plan, Arc::default(), start).await
}

/// The same, where a restore finds its backups on `shelf`.
pub(crate) async fn carry_out_with(stage: RunStage<'_>, plan: &Plan, shelf: Arc<Shelf>, start: Instant) -> FaultLog {
    let RunStage { cluster, judge, machine: clients, .. } = stage;
    let (second, first): (Vec<_>, Vec<_>) = plan.faults.iter().cloned().partition(|planned| planned.number == SECOND_STRIKE);
    let scenario = plan.scenario().expect("checked when the plan was drawn or read");
    let world = Arc::new(World {
        cluster: cluster.clone(),
        judge: judge.clone(),
        clients: clients.clone(),
        shape: plan.shape,
        start,
        faults_end: start + first.iter().map(PlannedFault::until).max().unwrap_or_default(),
        early_end: early_end(plan).map(|end| start + end),
        may_silence_peers: first.iter().any(|planned| planned.fault != Fault::OldDriveCopy),
        is_attended: scenario.chores.attended,
        impaired: Mutex::default(),
        changes_hardware: scenario.changes.iter().any(|change| change.kind.hardware().is_some()),
        changing: Semaphore::new(1),
        standing: Mutex::new(ActiveFaults::new(plan)),
        over: Notify::new(),
        reads_after_damage: scenario.chores.reads_after_damage,
        damage: Notify::new(),
        done: Mutex::default(),
    });
    (0..cluster.machines.len()).for_each(|node| world.set_clock(node));
    for (node, machine) in (0..).zip(&cluster.machines).filter(|_| plan.knobs.starved_ms > 0) {
        let (longest, random) = (Duration::from_millis(plan.knobs.starved_ms), side::stream_for(plan.seed, "starvation", node, 0));
        side::starve(machine, Some(Starvation { one_in: STARVED_ONE_IN, longest, random }));
    }
    let strikes: Vec<_> = first.into_iter().map(|planned| task::spawn(strike(world.clone(), planned))).collect();
    passages::begin(scenario.until());
    let attendance = world.is_attended.then(|| {
        let watching = [task::spawn(watch_status(world.clone())), task::spawn(demands::demand(world.clone(), scenario.clone(), plan.seed))];
        let filling = task::spawn(filling::fill(world.clone(), scenario.chores.fill_at, plan.seed));
        (watching, filling, caretaker::Caretaker::start(world.clone(), plan, scenario.chores.drive_deaths))
    });
    let shaped = ShapedObjects::new(plan.knobs.blob_bytes);
    let _reading =
        world.reads_after_damage.then(|| task::spawn(demands::read_after_damage(world.clone(), scenario.clone(), shaped, plan.seed)));
    let procedures = procedures::make(world.clone(), plan.knobs.chores(&scenario), shelf, plan.seed, start + scenario.until());
    let others = async {
        let stopping = stops::make(&world, plan.knobs.chores(&scenario), plan.seed);
        let (procedures, failed_change, ()) = futures::join!(procedures, changes::make(world.clone(), scenario, plan.seed), stopping);
        for fault in strikes {
            fault.await;
        }
        procedures.err().or(failed_change)
    };
    let failed_change = second::beside(&world, second.first(), others).await;
    passages::end();
    for node in 0..cluster.machines.len() {
        side::starve(world.machine(node), None);
        world.revive(node);
    }
    if let Some((_watching, filling, caretaker)) = attendance.filter(|_| failed_change.is_none()) {
        filling.await;
        caretaker.finish().await;
    }
    FaultLog { failed_change, ..world.done.lock().expect("nothing panics under this lock").clone() }
}

/// Never returns.
async fn watch_status(world: Arc<World>) {
    let mut audit = StatusAudit::new(&world.judge, &world.clients);
    loop {
        let problems = audit.ask().await;
        tracing::debug!(?problems, "status");
        if problems.is_empty() {
            world.count("verdicts of well between faults");
        }
        world.standing().problems = problems;
    }
}

/// One fault, from its time to its healing. Those that follow it hear of its end.
async fn strike(world: Arc<World>, planned: PlannedFault) {
    let struck = carry_out_one(&world, &planned).await;
    world.standing().striking.remove(&planned.number);
    world.impaired().heal(planned.number);
    world.standing().over.insert(planned.number, struck);
    world.over.notify_waiters();
}

/// What it struck, if anything.
async fn carry_out_one(world: &Arc<World>, planned: &PlannedFault) -> Option<FaultTarget> {
    let idle = |what: String| {
        world.note(planned, Stage::Idle, what);
        None
    };
    let mut random = planned.stream();
    let mut copies = Vec::new();
    if let Some(us) = planned.copied_us {
        time::sleep_until(world.start + Duration::from_micros(us)).await;
        // The copy of a group's only voter comes back as a majority of its own, unless a peer answers at its start.
        if !planned.beyond && world.may_silence_peers && world.judge.voters_min() < 3 {
            return idle("no copy is taken while a group has too few voters".to_string());
        }
        copies = drive::copies(world, planned, &mut random);
    }
    let mut first = None;
    let reached = match &planned.when {
        Moment::At { .. } => {
            time::sleep_until(world.start + planned.from()).await;
            None
        }
        Moment::After { number, gap_us, .. } => {
            first = world.struck_by(*number).await;
            if first.is_none() {
                return idle(format!("nothing was struck by no. {number}"));
            }
            if *gap_us > 0 {
                time::sleep(Duration::from_micros(*gap_us)).await;
            }
            None
        }
        Moment::Reached { waypoint, nth, .. } if planned.number == SECOND_STRIKE => {
            Some(side::arm_waypoint(waypoint, *nth).reached().await)
        }
        Moment::Reached { waypoint, nth, until_us, .. } => {
            time::sleep_until(world.start + planned.from()).await;
            let mut armed = ArmedStep::new(waypoint, *nth, planned.draw);
            match time::timeout_at(world.start + Duration::from_micros(*until_us), armed.reached()).await {
                Ok(reached) => Some(reached),
                Err(_) => return idle(format!("{waypoint} was not reached {nth} times")),
            }
        }
    };
    if world.early_end.is_some_and(|end| time::now() > end) {
        return idle("left out after the second strike".to_string());
    }
    if world.standing().spared.get(&planned.fault).is_some_and(|reasons| *reasons > 0) {
        return idle("left out during an operator's procedure".to_string());
    }
    world.standing().striking.insert(planned.number, planned.fault);
    let Some(mut struck) = world.resolve(planned, reached.as_ref(), first.as_ref(), &mut random) else {
        return idle("nothing to strike".to_string());
    };
    if !copies.is_empty() {
        struck.drives = copies.iter().map(|(place, _)| *place).collect();
    }
    // Drains and moves go on meanwhile, but the operator gives no command.
    let turn = (world.changes_hardware && planned.fault.needs_the_founders()).then(|| world.changing.try_acquire());
    if turn.as_ref().is_some_and(|turn| turn.is_err() || !world.is_in_use(planned.fault, &struck, &copies)) {
        return idle("a change is bringing in or removing hardware".to_string());
    }
    world.note(planned, Stage::Struck, format!("{} {struck}", planned.fault.name()));
    world.impaired().strike(planned, &struck);
    let blow = FaultStrike { world, planned, struck, held: Mutex::new(reached) };
    match planned.fault.strikes() {
        _ if rot::strikes(planned.fault) => rot::carry_out(&blow, &mut random).await,
        _ if planned.fault == Fault::GroupsRecovered => recover::carry_out(&blow, &mut random).await,
        _ if planned.fault == Fault::NodeCloned => cloned::carry_out(&blow, &mut random).await,
        Strikes::Drives if planned.fault == Fault::DriveDeclaredLost => lost::carry_out(&blow, &mut random).await,
        Strikes::Drives if planned.fault == Fault::DriveReplaced => replaced::carry_out(&blow, &mut random).await,
        Strikes::Drives => drive::carry_out(&blow, copies, &mut random).await,
        Strikes::Volumes => seal::carry_out(&blow, &mut random).await,
        Strikes::Partitions => stray::carry_out(&blow, &mut random).await,
        _ => {
            if !clock::carry_out(&blow, &mut random).await && !process::carry_out(&blow, &mut random).await {
                network::carry_out(&blow, &mut random).await;
            }
        }
    }
    if matches!(cost(planned.fault), Cost::Damage | Cost::State) || rot::strikes(planned.fault) {
        world.damage.notify_one();
    }
    if planned.fault.ends() {
        world.note(planned, Stage::Healed, format!("{} healed", planned.fault.name()));
    }
    Some(blow.struck)
}

/// A fault that strikes now.
struct FaultStrike<'a> {
    world: &'a Arc<World>,
    planned: &'a PlannedFault,
    struck: FaultTarget,
    /// A task that stands at the waypoint, until the fault has struck.
    held: Mutex<Option<ReachedWaypoint>>,
}

impl FaultStrike<'_> {
    /// The fault has struck: the task at the waypoint goes on.
    fn let_go(&self) {
        self.held.lock().expect("nothing panics under this lock").take();
    }

    /// As long as the fault lasts.
    async fn last(&self) {
        self.let_go();
        time::sleep(self.planned.lasts()).await;
    }
}

impl World {
    fn standing(&self) -> MutexGuard<'_, ActiveFaults> {
        self.standing.lock().expect("nothing panics under this lock")
    }

    /// Wait until the fault `number` is over: what it struck.
    async fn struck_by(&self, number: u64) -> Option<FaultTarget> {
        loop {
            let news = self.over.notified();
            if let Some(struck) = self.standing().over.get(&number) {
                return struck.clone();
            }
            news.await;
        }
    }

    fn machine(&self, node: usize) -> &Machine {
        &self.cluster.machines[node]
    }

    fn drive(&self, place: DriveAddress) -> &SimDrive {
        &self.machine(place.node).drives()[place.drive]
    }

    fn id(&self, place: DriveAddress) -> DriveId {
        let founded = node_local::drives::ids(NodeId(place.node as u64 + 1)).nth(place.drive).expect("a node has few drives");
        if self.is_attended {
            return self.judge.last_drive_at(place).unwrap_or(founded);
        }
        if self.cluster.has_changes { replaced::id_of(self.drive(place)).unwrap_or(founded) } else { founded }
    }

    /// Whether all that `fault` would copy or move belongs to the cluster now, and did when the `copies` were taken.
    fn is_in_use(&self, fault: Fault, struck: &FaultTarget, copies: &[(DriveAddress, SimDrive)]) -> bool {
        let holds =
            |place: DriveAddress, drive: &SimDrive| self.judge.member_at(place).is_some_and(|(id, _)| replaced::id_of(drive) == Some(id));
        struck.drives.iter().all(|place| holds(*place, self.drive(*place)))
            && copies.iter().all(|(place, copy)| holds(*place, copy))
            && (fault != Fault::NodeCloned || struck.nodes.iter().all(|node| self.cluster.id(*node).is_some()))
    }

    fn note(&self, planned: &PlannedFault, stage: Stage, what: String) {
        runtime::probe::note_event("nemesis", what.as_bytes());
        let deed = FaultEvent { number: planned.number, at: time::now().saturating_duration_since(self.start), stage, what };
        self.done.lock().expect("nothing panics under this lock").deeds.push(deed);
    }

    fn count(&self, procedure: &str) {
        self.add(procedure, 1);
    }

    fn add(&self, name: &str, amount: usize) {
        *self.done.lock().expect("nothing panics under this lock").procedures.entry(name.to_owned()).or_default() += amount;
    }

    fn damaged(&self, places: &[DriveAddress]) {
        let drives: Vec<DriveId> = places.iter().filter(|_| self.is_attended).map(|place| self.id(*place)).collect();
        self.impaired().damaged.extend(places);
        places.iter().for_each(|place| self.drive(*place).note_damage(""));
        let mut done = self.done.lock().expect("nothing panics under this lock");
        done.damaged.extend(places);
        done.damaged_drives.extend(drives);
    }

    /// `check` has failed. The message gets what `status` said last.
    fn violated(&self, check: &str, text: &str) {
        let violation = Violation::new(check, format!("{text}; status: {:?}", self.standing().problems));
        self.done.lock().expect("nothing panics under this lock").found.push(crate::fail_fast::offered(violation));
    }
}
