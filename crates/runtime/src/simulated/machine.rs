//! A simulated machine: a process that can be killed, paused, cut from power and started again, with its drives and clock.

use rand_chacha::ChaCha12Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::net::SimNet;
use super::{Clock, SimDrive};
use crate::uptime::Uptime;

/// The executor drops the tasks of a killed process in its next turns, which take 100 ns each.
const DROPPED_WITHIN: Duration = Duration::from_millis(1);

thread_local! {
    /// The last kill of each machine. A simulation is one thread.
    static KILLED_AT: RefCell<BTreeMap<u64, Instant>> = const { RefCell::new(BTreeMap::new()) };
    /// That of each machine's present process.
    static UPTIMES: RefCell<BTreeMap<u64, Uptime>> = const { RefCell::new(BTreeMap::new()) };
}

/// For how long the present task's process has run. As in production, it is counted from that process's first call.
pub(crate) fn uptime() -> Duration {
    let now = super::clock::now();
    let since_boot = super::clock::since_boot();
    let machine = super::machine_or_simulator();
    UPTIMES.with_borrow_mut(|uptimes| uptimes.entry(machine).or_insert(Uptime::new(now, since_boot)).read(now, since_boot))
}

/// Whether the present task's machine was killed so recently that its tasks may still be being dropped.
pub(super) fn was_just_killed() -> bool {
    let killed_at = KILLED_AT.with_borrow(|kills| kills.get(&super::machine_or_simulator()).copied());
    killed_at.zip(super::clock::true_now()).is_some_and(|(killed_at, now)| now < killed_at + DROPPED_WITHIN)
}

/// Suspend `machines` together for `span`, and resume them. It is a [calendar step](super::step_calendar) that their boot clocks show too.
/// Their monotonic clocks stay, so they go on exactly where they were. Any other machine that runs sees its wall clock jump.
pub fn suspend(machines: &[Machine], span: Duration) {
    for machine in machines {
        super::note("machine suspension", machine.name.as_bytes());
        super::clock::add_suspension(machine.number(), span);
    }
    super::step_calendar(span);
}

/// A simulated machine; cheap to clone.
#[derive(Clone)]
pub struct Machine {
    id: madsim::task::NodeId,
    name: Arc<str>,
    drives: Arc<[SimDrive]>,
}

impl Machine {
    /// A machine at `address` that runs `start` now, and again after each [`Machine::restart`]. When the future ends the
    /// machine is dead.
    pub fn start<S, F>(name: &str, address: IpAddr, drives: Vec<SimDrive>, start: S) -> Machine
    where
        S: Fn() -> F + Send + Sync + 'static,
        F: Future<Output = ()> + 'static,
    {
        let id = madsim::runtime::Handle::current().create_node().name(name).init(start).build().id();
        super::counters::begin_process(id, name);
        SimNet::current().add(super::number_of(id), address);
        super::clock::boot(super::number_of(id));
        super::note("machine start", name.as_bytes());
        Machine { id, name: name.into(), drives: drives.into() }
    }

    /// The machine of the present task, as one end of links. The handle has a fixed name and no drives.
    pub fn of_caller() -> Machine {
        Machine { id: madsim::plugin::node(), name: "caller".into(), drives: Vec::new().into() }
    }

    /// Whether the present task runs on this machine.
    pub fn runs_caller(&self) -> bool {
        super::machine_or_simulator() == self.number()
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its drives.
    pub fn drives(&self) -> &[SimDrive] {
        &self.drives
    }

    /// Its number in the simulation, from 1.
    pub(super) fn number(&self) -> u64 {
        super::number_of(self.id)
    }

    /// `kill -9`: its tasks end at once; what it wrote to its drives, synced or not, stays. Its kernel lives: it sends what was
    /// written, closes or resets the connections and refuses new ones.
    pub fn kill(&self) {
        super::note("machine kill", self.name.as_bytes());
        SimNet::current().process_died(self.number());
        self.end_process();
    }

    /// As [`Machine::kill`], but peers are not notified. They hear nothing until [`Machine::restart`]. Then their segments get a reset.
    pub fn kill_silently(&self) {
        super::note("machine silent kill", self.name.as_bytes());
        SimNet::current().host_died(self.number());
        super::clock::boot(self.number());
        self.end_process();
    }

    fn end_process(&self) {
        for drive in self.drives.iter() {
            drive.process_ended_on(self.number());
        }
        self.kill_tasks();
    }

    fn kill_tasks(&self) {
        KILLED_AT.with_borrow_mut(|kills| kills.extend(super::clock::true_now().map(|now| (self.number(), now))));
        madsim::runtime::Handle::current().kill(self.id);
    }

    /// Loss of power: as [`Machine::kill_silently`], and its drives keep of what was not synced what `random` decides.
    pub fn cut_power(&self, random: &mut ChaCha12Rng) {
        super::note("machine power cut", self.name.as_bytes());
        SimNet::current().host_died(self.number());
        super::clock::boot(self.number());
        for drive in self.drives.iter() {
            drive.process_ended_on(self.number());
            drive.cut_power(random);
        }
        self.kill_tasks();
    }

    /// Start it again after [`Machine::kill`], [`Machine::kill_silently`], [`Machine::cut_power`] or its own end.
    pub fn restart(&self) {
        let simulation = madsim::runtime::Handle::current();
        if !simulation.is_exit(self.id) {
            self.kill();
        }
        super::note("machine restart", self.name.as_bytes());
        let network = SimNet::current();
        // It may have ended by itself a moment ago, and its sockets are not dropped yet.
        network.process_died(self.number());
        network.power_on(self.number());
        UPTIMES.with_borrow_mut(|uptimes| uptimes.remove(&self.number()));
        super::counters::begin_process(self.id, &self.name);
        simulation.restart(self.id);
    }

    /// Stop its tasks where they are (SIGSTOP). Its kernel still takes connections and bytes, as far as there is room.
    pub fn pause(&self) {
        super::note("machine pause", self.name.as_bytes());
        madsim::runtime::Handle::current().pause(self.id);
    }

    /// Let it go on.
    pub fn resume(&self) {
        super::note("machine resume", self.name.as_bytes());
        madsim::runtime::Handle::current().resume(self.id);
    }

    /// Whether it was killed or has ended.
    pub fn is_dead(&self) -> bool {
        madsim::runtime::Handle::current().is_exit(self.id)
    }

    /// The [counters](crate::counter) that its present process has registered.
    pub fn counters(&self) -> Vec<super::Counter> {
        super::counters::counters_of(self.number())
    }

    /// Run `future` on this machine, in its present life.
    pub fn spawn<F>(&self, future: F) -> crate::task::Task<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        // A handle from an earlier life would spawn into that: ask for the present one.
        let node = madsim::runtime::Handle::current().get_node(self.id).expect("machines are never removed");
        crate::task::held(node.spawn(super::scheduled(future)))
    }

    /// From now on its services answer calls of `methods` as a build would that does not have them.
    pub fn set_unknown_methods(&self, methods: &[crate::rpc::Method]) {
        super::methods::set_unknown(self.number(), methods.iter().map(|method| method.0).collect());
    }

    /// From now on the ids that it issues must differ only from those of machines with the same `scope`, such as a cluster's id.
    pub fn set_id_scope(&self, scope: u128) {
        super::ids::set_scope(self.number(), scope);
    }

    /// Set its clocks from now on: see [`Clock`].
    pub fn set_clock(&self, clock: Clock) {
        super::note("machine clock", format!("{} {clock:?}", self.name).as_bytes());
        super::clock::set(self.number(), clock);
    }

    /// Set what its kernel reports from now on, also after a restart: see [`crate::time::is_wall_clock_synchronised`]. At first it is false.
    pub fn set_clock_synchronised(&self, is_synchronised: bool) {
        super::note("machine clock synchronised", format!("{} {is_synchronised}", self.name).as_bytes());
        super::clock::set_synchronised(self.number(), is_synchronised);
    }

    /// What its wall clock shows, and the latest that it ever showed, in milliseconds since 1970.
    pub fn wall_ms(&self) -> (u64, u64) {
        super::clock::wall_of(self.number())
    }

    /// Its clock as it was set last.
    pub fn clock(&self) -> Clock {
        super::clock::of(self.number())
    }
}
