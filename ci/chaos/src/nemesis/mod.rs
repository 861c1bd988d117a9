//! Carries out the faults of a plan on a real cluster, each on a thread of its own, and heals them.
//!
//! As in simulation, faults that overlap compose, and one that finds nothing to strike says so.

mod aim;
mod changes;
mod drive;
mod holds;
mod network;
mod process;

use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::wait;
use crate::watch::Watch;
use aim::Target;
use holds::Holds;
use jepsen_like::plan::budget::{self, Cost};
use jepsen_like::plan::{DriveAddress, Moment, PlannedFault};
use jepsen_like::scenario::{Fault, Scenario, Strikes};
use jepsen_like::timeline::{FaultEvent, Stage};
use jepsen_like::violation::Violation;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// All that the nemesis did.
#[derive(Default)]
pub(crate) struct FaultLog {
    pub deeds: Vec<FaultEvent>,
    /// Drives whose bytes were lost, changed or taken away. A node may refuse them.
    pub damaged: BTreeSet<DriveAddress>,
    /// Each drive once for every fault that has struck it.
    pub struck: Vec<DriveAddress>,
    /// Each drive once for every time that the operator has replaced it or declared it lost.
    pub given_up: Vec<DriveAddress>,
    /// Commands of the operator that did not work.
    pub violations: Vec<Violation>,
}

impl FaultLog {
    /// One of the faults that aimed at `place` has had no effect.
    pub(crate) fn missed(&mut self, place: DriveAddress) {
        if let Some(index) = self.struck.iter().position(|struck| *struck == place) {
            self.struck.remove(index);
        }
    }
}

/// Whether `fault` sets wall clocks wrong.
pub(crate) fn strikes_clocks(fault: Fault) -> bool {
    matches!(fault, Fault::ClockSkew | Fault::ClockJump | Fault::ClockDrift | Fault::ClockFreeze)
}

struct Nemesis<'a> {
    cluster: &'a Cluster,
    watch: &'a Watch<'a>,
    start: Instant,
    holds: Holds<'a>,
    /// What each fault has struck, once it is over.
    over: BTreeMap<u64, OnceLock<Option<Target>>>,
    /// One drive is replaced at a time, so that its node knows which one is meant.
    replacing: Mutex<()>,
    log: Mutex<FaultLog>,
}

/// A fault that strikes now.
struct Strike<'a> {
    nemesis: &'a Nemesis<'a>,
    cluster: &'a Cluster,
    planned: &'a PlannedFault,
    target: &'a Target,
}

/// Let `faults` strike beside the scenario's changes, with times counted from `start`. Returns when all faults are healed, all changes are
/// made, and all nodes were started again.
pub(crate) fn carry_out(
    cluster: &Cluster,
    watch: &Watch,
    scenario: &Scenario,
    faults: &[PlannedFault],
    start: Instant,
) -> Result<FaultLog> {
    let over = faults.iter().map(|planned| (planned.number, OnceLock::new())).collect();
    let nemesis = Nemesis { cluster, watch, start, holds: Holds::new(cluster), over, replacing: Mutex::default(), log: Mutex::default() };
    let one = |planned: &PlannedFault| -> Result<()> {
        let struck = nemesis.strike(planned);
        nemesis.over[&planned.number].get_or_init(|| struck.as_ref().ok().cloned().flatten());
        struck.map(drop).map_err(|error| format!("{planned}: {error}").into())
    };
    thread::scope(|scope| {
        let threads: Vec<_> = faults.iter().map(|planned| scope.spawn(|| one(planned))).collect();
        changes::make(&nemesis, scenario);
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a fault's thread panicked")?)
    })?;
    cluster.nodes().try_for_each(|node| cluster.start(node))?;
    Ok(std::mem::take(&mut *nemesis.log()))
}

impl Nemesis<'_> {
    /// One fault, from its time to its healing. Returns what it struck.
    fn strike(&self, planned: &PlannedFault) -> Result<Option<Target>> {
        let mut random = planned.stream();
        let mut copies = BTreeMap::new();
        if let Some(us) = planned.copied_us {
            wait::for_moment(self.start + Duration::from_micros(us));
            copies.extend(self.cluster.setup.shape.drives().into_iter().map(|place| (place, self.cluster.drive(place).copy())));
        }
        let mut first = None;
        match &planned.when {
            Moment::At { .. } => wait::for_moment(self.start + planned.from()),
            Moment::After { number, gap_us, .. } => {
                first = self.over.get(number).and_then(|over| over.wait().as_ref());
                if first.is_none() {
                    self.note(planned, Stage::Idle, format!("nothing was struck by no. {number}"));
                    return Ok(None);
                }
                thread::sleep(Duration::from_micros(*gap_us));
            }
            Moment::Reached { .. } => return Err("real processes do not stop at waypoints".into()),
        }
        let name = planned.fault.name();
        let Some(target) = aim::resolve(planned, first, &self.cluster.setup.shape, self.watch, &mut random)? else {
            self.note(planned, Stage::Idle, format!("{name}: no leader is known"));
            return Ok(None);
        };
        self.note(planned, Stage::Struck, format!("{name} {target}"));
        if matches!(budget::cost(planned.fault), Cost::Damage | Cost::State) {
            self.log().damaged.extend(&target.drives);
        }
        let strike = Strike { nemesis: self, cluster: self.cluster, planned, target: &target };
        match (planned.fault, planned.fault.strikes()) {
            (fault, _) if strikes_clocks(fault) => strike.set_clocks(&mut random)?,
            (Fault::SwizzleClog | Fault::SlowAccept, _) | (_, Strikes::Links | Strikes::Arrangement) => {
                network::carry_out(&strike, &mut random)?
            }
            (_, Strikes::Drives) => drive::carry_out(&strike, copies, &mut random)?,
            _ => process::carry_out(&strike, &mut random)?,
        }
        if planned.fault.ends() {
            self.note(planned, Stage::Healed, format!("{name} healed"));
        }
        Ok(Some(target))
    }

    fn log(&self) -> MutexGuard<'_, FaultLog> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, planned: &PlannedFault, stage: Stage, what: String) {
        let at = self.start.elapsed();
        self.cluster.mark_logs(&format!("at {:.3} s: {what}", at.as_secs_f64()));
        self.log().deeds.push(FaultEvent { number: planned.number, at, stage, what });
    }
}

impl Strike<'_> {
    /// The first of the numbers under which the network and the clocks hold this fault; each node can have one. 0 is left free.
    fn number(&self) -> u64 {
        (self.planned.number + 1) * crate::network::NODES_MAX as u64
    }

    fn last(&self) {
        thread::sleep(self.planned.lasts());
    }

    fn tell(&self, what: String) {
        self.nemesis.note(self.planned, Stage::Told, what);
    }

    fn refuse(&self) -> Result<()> {
        Err(format!("real processes cannot receive {}", self.planned.fault.name()).into())
    }

    fn set_clocks(&self, random: &mut ChaCha12Rng) -> Result<()> {
        for node in &self.target.nodes {
            let clock = match self.planned.fault {
                Fault::ClockDrift => Clock::drift(random),
                Fault::ClockFreeze => Clock::FROZEN,
                _ => Clock::skew(random),
            };
            self.cluster.clocks.set(self.number(), *node, clock)?;
            self.tell(format!("node {}: {clock:?}", node + 1));
        }
        // A jump is not undone.
        if self.planned.fault.ends() {
            self.last();
            self.cluster.clocks.heal(self.number())?;
        }
        Ok(())
    }
}
