//! The kinds of [`TransientFault`], and what each does to machines, links and disks.
//!
//! Always holds: a machine that is off stays off, and no fault touches what a drill sets by itself: drives that are gone, stuck or full.

use crate::cluster::Cluster;
use crate::nemesis::hold::let_others_finish;
use futures::FutureExt;
use futures::future::BoxFuture;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Link, Machine, ReachedWaypoint, SimDrive};
use runtime::time::{sleep, timeout};
use sim_base::steps::{ANY_DISK_CHANGE, ANY_JOB_CALL, ArmedStep};
use std::time::Duration;

/// A fault that ends by itself, and destroys nothing that was durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransientFault {
    /// A node's process stands still.
    Pause,
    /// A node is cut off from the others in one direction or both. The operator is on either side.
    Partition,
    /// The links of a node are slow and lose packets.
    SlowLink,
    /// A drive or a state folder is up to 500 times slower.
    SlowDrive,
    /// A drive or a state folder answers nothing for a while.
    LateDrive,
    /// A node is killed or loses power. Half of the time, one of its disks is late when it starts again.
    Crash,
    /// All nodes lose power, and each starts again at its own time.
    Blackout,
    /// The operator is cut off from some nodes, in one direction or both.
    OperatorCut,
    /// The command stands still, and then goes on with what it had learned.
    CommandPause,
    /// The command is ended.
    Interruption,
    /// The command stands still, and the operator runs it a second time. Then the first one goes on too.
    Rival,
    /// A node loses power at a drawn [step](sim_base::steps): a disk operation, or a call of a background job.
    CutAtStep,
    /// A background job stands still at a drawn call, until the others have finished.
    JobHold,
}

impl TransientFault {
    pub const ALL: [TransientFault; 13] = [
        Self::Pause,
        Self::Partition,
        Self::SlowLink,
        Self::SlowDrive,
        Self::LateDrive,
        Self::Crash,
        Self::Blackout,
        Self::OperatorCut,
        Self::CommandPause,
        Self::Interruption,
        Self::Rival,
        Self::CutAtStep,
        Self::JobHold,
    ];
    /// Those that restart a node.
    pub const RESTARTS: [TransientFault; 3] = [Self::Crash, Self::Blackout, Self::CutAtStep];

    pub(super) fn strikes_the_command(self) -> bool {
        matches!(self, Self::CommandPause | Self::Interruption | Self::Rival)
    }

    /// The name under which a run's outcome counts it.
    pub(super) fn probe(self) -> &'static str {
        match self {
            Self::Pause => "transient-pause",
            Self::Partition => "transient-partition",
            Self::SlowLink => "transient-slow-link",
            Self::SlowDrive => "transient-slow-drive",
            Self::LateDrive => "transient-late-drive",
            Self::Crash => "transient-crash",
            Self::Blackout => "transient-blackout",
            Self::OperatorCut => "transient-operator-cut",
            Self::CommandPause => "transient-command-pause",
            Self::Interruption => "transient-interruption",
            Self::Rival => "transient-rival",
            Self::CutAtStep => "transient-cut-at-step",
            Self::JobHold => "transient-job-hold",
        }
    }
}

/// The machines that faults can strike.
pub(super) struct Targets {
    nodes: Vec<Target>,
    /// The label of the disk that most faults strike.
    aim: Option<String>,
    /// The only machine that is drawn as a victim.
    only: Option<usize>,
}

#[derive(Clone)]
struct Target {
    machine: Machine,
    state_folder: Option<SimDrive>,
}

/// Directions between machines.
type Ways = Vec<(Machine, Machine)>;

impl Targets {
    pub(super) fn of(cluster: &Cluster) -> Targets {
        let target = |(index, machine): (usize, &Machine)| Target { machine: machine.clone(), state_folder: cluster.state_folder(index) };
        Targets { nodes: cluster.machines.iter().enumerate().map(target).collect(), aim: None, only: None }
    }

    pub(super) fn aim_at(&mut self, disk: Option<&SimDrive>) {
        self.aim = disk.map(|disk| disk.label().to_owned());
    }

    pub(super) fn confine_to(&mut self, index: usize) {
        self.only = Some(index);
    }

    /// The fault takes effect at the first poll of the result, which must come before any other task runs.
    pub(super) fn strike(&self, kind: TransientFault, lasts: Duration, random: &mut ChaCha12Rng) -> BoxFuture<'static, ()> {
        let mut random = ChaCha12Rng::from_seed(random.random());
        let (node, disk) = self.draw_victim(&mut random);
        let operator = Machine::of_caller();
        let mut others = Vec::from_iter(self.nodes.iter().map(|one| one.machine.clone()).filter(|one| one.name() != node.machine.name()));
        if !kind.strikes_the_command() && !matches!(kind, TransientFault::CutAtStep | TransientFault::JobHold) {
            tracing::info!(machine = node.machine.name(), disk = disk.label(), "the victim of a transient fault");
        }
        match kind {
            TransientFault::Pause => pause(node.machine, lasts).boxed(),
            TransientFault::Partition => {
                if others.is_empty() || random.random() {
                    others.push(operator);
                }
                cut(ways(&node.machine, &others, random.random_range(0..4)), lasts, random.random()).boxed()
            }
            TransientFault::OperatorCut => {
                others.retain(|_| random.random_ratio(1, 3));
                others.push(node.machine);
                cut(ways(&operator, &others, random.random_range(0..4)), lasts, random.random()).boxed()
            }
            TransientFault::SlowLink => {
                others.push(operator);
                let latency = Duration::from_millis(1 << random.random_range(4..11));
                let link = Link { loss: random.random_range(0.0..0.15), ..Link::calm(latency..latency * 2) };
                slow_down_links(ways(&node.machine, &others, BOTH_WAYS), link, lasts).boxed()
            }
            TransientFault::SlowDrive => slow_down_disk(disk, random.random_range(20..=500), lasts).boxed(),
            TransientFault::LateDrive => delay(disk, lasts).boxed(),
            TransientFault::Crash => {
                let late = random.random::<bool>().then_some(disk);
                crash(node, random.random(), lasts, late, random).boxed()
            }
            TransientFault::Blackout => {
                let crash_one = |node: &Target| {
                    let off_for = lasts.mul_f64(random.random());
                    crash(node.clone(), true, off_for, None, ChaCha12Rng::from_seed(random.random()))
                };
                let crashes = Vec::from_iter(self.nodes.iter().map(crash_one));
                futures::future::join_all(crashes).map(drop).boxed()
            }
            TransientFault::CutAtStep => cut_at_step(self.victims().to_vec(), lasts, random).boxed(),
            TransientFault::JobHold => hold_job(self.victims().to_vec(), lasts, random).boxed(),
            // The caller does these to the command's future.
            TransientFault::CommandPause | TransientFault::Interruption | TransientFault::Rival => std::future::ready(()).boxed(),
        }
    }

    fn victims(&self) -> &[Target] {
        self.only.map_or(&self.nodes[..], |index| &self.nodes[index..=index])
    }

    /// A machine and one of its disks. If there is a choice, the machine runs and the disk is there.
    fn draw_victim(&self, random: &mut ChaCha12Rng) -> (Target, SimDrive) {
        let all = Vec::from_iter(self.victims().iter().flat_map(|node| node.disks().map(move |disk| (node, disk))));
        let aimed = all.iter().find(|(_, disk)| Some(disk.label()) == self.aim.as_deref()).filter(|_| random.random_ratio(3, 4));
        let working = all.iter().filter(|(node, disk)| !node.machine.is_dead() && disk.gone().is_none()).choose(random);
        let (node, disk) = *aimed.or(working).or(all.choose(random)).expect("a cluster has a drive");
        (node.clone(), disk.clone())
    }
}

impl Target {
    fn disks(&self) -> impl Iterator<Item = &SimDrive> {
        self.machine.drives().iter().chain(&self.state_folder)
    }
}

/// Heals a fault when it is dropped, so that a future which is dropped leaves none behind.
struct Healing<F: FnMut()>(F);

impl<F: FnMut()> Drop for Healing<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

const BOTH_WAYS: u32 = 2;

/// With `direction` 0 the ways from `one`, with 1 those to it, and otherwise both.
fn ways(one: &Machine, others: &[Machine], direction: u32) -> Ways {
    let out = others.iter().filter(|_| direction != 1).map(|other| (one.clone(), other.clone()));
    let back = others.iter().filter(|_| direction != 0).map(|other| (other.clone(), one.clone()));
    out.chain(back).collect()
}

async fn pause(machine: Machine, lasts: Duration) {
    if !machine.is_dead() {
        machine.pause();
        let _healing = Healing(|| machine.resume());
        sleep(lasts).await;
    }
}

/// What waited behind the cut arrives late. If it `resets` the connections, that is lost instead, and with it the answers to requests that
/// took effect.
async fn cut(ways: Ways, lasts: Duration, resets: bool) {
    ways.iter().for_each(|(from, to)| side::block(from, to));
    let _healing = Healing(|| {
        ways.iter().filter(|_| resets).for_each(|(from, to)| side::reset_connections(from, to));
        ways.iter().for_each(|(from, to)| side::unblock(from, to));
    });
    sleep(lasts).await;
}

async fn slow_down_links(ways: Ways, link: Link, lasts: Duration) {
    ways.iter().for_each(|(from, to)| side::set_link(from, to, link.clone()));
    let _healing = Healing(|| ways.iter().for_each(|(from, to)| side::clear_link(from, to)));
    sleep(lasts).await;
}

async fn slow_down_disk(disk: SimDrive, factor: u32, lasts: Duration) {
    disk.set_slow(factor);
    let _healing = Healing(|| disk.set_slow(1));
    sleep(lasts).await;
}

async fn delay(disk: SimDrive, lasts: Duration) {
    disk.delay(lasts);
    sleep(lasts).await;
}

/// Waits for a drawn step in the first half of `lasts`. `None` if none comes, or on a machine that is not among `nodes`.
async fn await_step(any: &str, nodes: Vec<Target>, lasts: Duration, random: &mut ChaCha12Rng) -> Option<(Target, ReachedWaypoint)> {
    let mut armed = ArmedStep::new(any, random.random_range(1..=4), random.random());
    let reached = timeout(lasts / 2, armed.reached()).await.ok()?;
    let node = nodes.into_iter().find(|node| reached.is_on(&node.machine))?;
    tracing::info!(machine = node.machine.name(), "the victim of a transient fault");
    Some((node, reached))
}

async fn cut_at_step(nodes: Vec<Target>, lasts: Duration, mut random: ChaCha12Rng) {
    let any = if random.random_ratio(2, 3) { ANY_DISK_CHANGE } else { ANY_JOB_CALL };
    if let Some((node, _held)) = await_step(any, nodes, lasts, &mut random).await {
        crash(node, true, lasts / 2, None, random).await;
    }
}

async fn hold_job(nodes: Vec<Target>, lasts: Duration, mut random: ChaCha12Rng) {
    if let Some(_held) = await_step(ANY_JOB_CALL, nodes, lasts, &mut random).await {
        let_others_finish(lasts / 2).await;
    }
}

/// With a `late` disk, the machine starts again at once, and it is that disk which stays away.
async fn crash(node: Target, loses_power: bool, lasts: Duration, late: Option<SimDrive>, mut random: ChaCha12Rng) {
    let Target { machine, state_folder } = node;
    if machine.is_dead() {
        return;
    }
    // The executor must have the tasks of a paused process back before it can drop them.
    machine.resume();
    if loses_power {
        state_folder.iter().for_each(|folder| folder.cut_power(&mut random));
        machine.cut_power(&mut random);
    } else {
        machine.kill();
    }
    let healing = Healing(|| {
        if machine.is_dead() {
            machine.restart();
        }
    });
    sleep(if late.is_some() { Duration::from_millis(200) } else { lasts }).await;
    drop(healing);
    if let Some(disk) = late {
        delay(disk, lasts).await;
    }
}
