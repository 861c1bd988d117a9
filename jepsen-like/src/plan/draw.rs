//! Drawing the faults of a plan.
//!
//! Swarm: one seed in sixteen has no fault, one in sixteen exactly one; in all others each nemesis of the scenario is left
//! out by one seed in four, so that faults meet in every combination and also stand alone. Nemeses that the scenario wants
//! `always` are never left out. In half of the seeds some deaths of nodes are followed by another one while the nodes come back, see
//! `again.rs`, and in half of them outages need not wait for each other, see `budget.rs`.
//!
//! Always holds: each strike that a seed draws is either planned, or left out with a reason.

use super::again;
use super::budget::{Budget, Refusal};
use super::{Aim, DriveAddress, Error, Moment, PlannedFault, Shape, micros, pick};
use crate::scenario::{self, Fault, Hardware, Nemesis, Scenario, Side, Strikes, Target, Unit, When};
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use runtime::probe::WAYPOINTS;
use runtime::seeded::stream_for;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

/// How long faults last where the scenario does not say.
const LASTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3);
/// Numbers of one nemesis's strikes; more than it can have.
const NUMBERS: u64 = 1_000_000;
/// The fixed faults of a file are tried with the targets and durations of so many seeds.
const FIXED_SEEDS: u64 = 32;

/// A fault that a seed has drawn, but that its plan does not have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeftOutFault {
    pub fault: PlannedFault,
    pub reason: Reason,
}

/// Why a fault is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Reason {
    #[error(transparent)]
    Budget(Refusal),
    #[error("one seed in four omits a nemesis that lacks `always`")]
    NemesisOmitted,
    #[error("one seed in eight keeps at most one fault that lacks `always`")]
    QuietSeed,
    #[error("the fault that it follows is left out")]
    FollowsNothing,
}

impl std::fmt::Display for LeftOutFault {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "left out: {} ({})", self.fault, self.reason)
    }
}

/// All that a seed draws, each list in the order of times.
pub(super) struct DrawnFaults {
    pub planned: Vec<PlannedFault>,
    pub left_out: Vec<LeftOutFault>,
}

impl DrawnFaults {
    pub(super) fn of(scenario: &Scenario, shape: &Shape, seed: u64) -> Result<DrawnFaults, Error> {
        let mut drawn = strikes(scenario, shape, seed)?;
        let mut budget = Budget::of(scenario, stream_for(seed, "plan haste", 0, 0).random());
        drawn.sift(|fault| budget.admit(fault).map_err(Reason::Budget));
        let always = |fault: &PlannedFault| nemesis_of(scenario, fault.number).is_some_and(|index| scenario.nemeses[index].always);
        let mut swarm = stream_for(seed, "plan swarm", 0, 0);
        let kept = match swarm.random_range(0..16) {
            0 => Some(None),
            1 if !drawn.planned.is_empty() => {
                // One that follows another would strike nothing without it.
                let first: Vec<u64> = drawn.planned.iter().filter(|fault| fault.follows().is_none()).map(|fault| fault.number).collect();
                Some(Some(first[swarm.random_range(0..first.len())]))
            }
            _ => None,
        };
        if let Some(kept) = kept {
            drawn.sift(|fault| if always(&fault) || kept == Some(fault.number) { Ok(fault) } else { Err(Reason::QuietSeed) });
        }
        drawn.left_out.sort_by_key(|left_out| (left_out.fault.from(), left_out.fault.number));
        Ok(drawn)
    }

    /// Leaves out the faults that `admit` refuses, and those that follow one that is left out.
    fn sift(&mut self, mut admit: impl FnMut(PlannedFault) -> Result<PlannedFault, Reason>) {
        let mut admitted = BTreeSet::new();
        for fault in std::mem::take(&mut self.planned) {
            let has_its_first = fault.follows().is_none_or(|first| admitted.contains(&first));
            match if has_its_first { admit(fault.clone()) } else { Err(Reason::FollowsNothing) } {
                Ok(fault) => {
                    admitted.insert(fault.number);
                    self.planned.push(fault);
                }
                Err(reason) => self.left_out.push(LeftOutFault { fault, reason }),
            }
        }
    }
}

/// The faults that `seed` plans, in the order of their times.
pub fn faults(scenario: &Scenario, shape: &Shape, seed: u64) -> Result<Vec<PlannedFault>, Error> {
    Ok(DrawnFaults::of(scenario, shape, seed)?.planned)
}

/// The place in the file, from 0, of the nemesis that has drawn the fault `number`.
pub fn nemesis_of(scenario: &Scenario, number: u64) -> Option<usize> {
    scenario.nemesis_numbers.iter().position(|own| *own == number / NUMBERS)
}

/// Fails if the budget cannot admit the *fixed* faults of a file together: those that have `always` and strike once.
/// The answer depends on no run's seed, so a file is refused in all runs or in none. The swarm is not checked, since it draws more than
/// the budget admits on purpose.
pub fn check_fixed_faults(scenario: &Scenario) -> Result<(), Error> {
    let mut fixed = BTreeSet::new();
    let mut is_fixed = false;
    for (nemesis, own) in scenario.nemeses.iter().zip(&scenario.nemesis_numbers) {
        is_fixed = match nemesis.when {
            When::At(_) | When::On { .. } => nemesis.always,
            When::After(_) => nemesis.always && is_fixed,
            When::During { .. } => false,
        };
        fixed.extend(is_fixed.then_some(own * NUMBERS));
    }
    for seed in 0..FIXED_SEEDS {
        let mut planned = strikes(scenario, &Shape::of(scenario), seed)?.planned;
        planned.retain(|fault| fixed.contains(&fault.number));
        let mut budget = Budget::of(scenario, false);
        for fault in planned {
            let nemesis = nemesis_of(scenario, fault.number).expect("a nemesis has drawn it") + 1;
            budget.admit(fault.clone()).map_err(|refusal| Error::FixedFault { nemesis, fault: fault.to_string(), refusal })?;
        }
    }
    Ok(())
}

/// The strikes of all nemeses, before the budget is asked.
fn strikes(scenario: &Scenario, shape: &Shape, seed: u64) -> Result<DrawnFaults, Error> {
    let mut drawn = Vec::new();
    let mut left_out = Vec::new();
    let mut before: Vec<PlannedFault> = Vec::new();
    let some_again: bool = stream_for(seed, "plan again", 0, 0).random();
    for (index, nemesis) in scenario.nemeses.iter().enumerate() {
        let own = scenario.nemesis_numbers[index];
        let stream = |purpose: String| stream_for(seed, &format!("plan nemesis {own} {purpose}"), 0, 0);
        let mut of_this = Vec::new();
        for (number, when) in moments(nemesis, &before, scenario, &stream)?.into_iter().enumerate() {
            let mut random = stream(format!("strike {number}"));
            let mut planned = strike(nemesis, shape, own * NUMBERS + number as u64, when, &mut random)?;
            if planned.aim == Aim::TheSame {
                planned.aim = again::same(planned.fault, &before[number], shape, &mut random);
            }
            of_this.push(planned);
        }
        before.clone_from(&of_this);
        let is_followed = scenario.nemeses.get(index + 1).is_some_and(|next| matches!(next.when, When::After(_)));
        if some_again && !is_followed {
            let again = |first: &PlannedFault| again::strike(first, shape, NUMBERS / 2, &mut stream(format!("again {}", first.number)));
            let more: Vec<PlannedFault> = of_this.iter().filter_map(again).collect();
            of_this.extend(more);
        }
        let may_be_left_out = scenario.nemeses.len() > 1 && !nemesis.always;
        if !may_be_left_out || stream("swarm".to_string()).random_range(0..4) > 0 {
            drawn.extend(of_this);
        } else {
            left_out.extend(of_this.into_iter().map(|fault| LeftOutFault { fault, reason: Reason::NemesisOmitted }));
        }
    }
    drawn.sort_by_key(|fault| (fault.from(), fault.number));
    Ok(DrawnFaults { planned: drawn, left_out })
}

/// When a nemesis strikes; `before` are the strikes of the one before it.
fn moments(
    nemesis: &Nemesis,
    before: &[PlannedFault],
    scenario: &Scenario,
    stream: &impl Fn(String) -> ChaCha12Rng,
) -> Result<Vec<Moment>, Error> {
    Ok(match &nemesis.when {
        When::At(at) => vec![Moment::At { us: micros(*at) }],
        When::During { from, until, rate } => {
            let span = until.saturating_sub(*from);
            let expected = rate.expected_in(span);
            // Whole part, and the rest by chance.
            let count = expected as u64 + u64::from(stream("count".to_string()).random_bool(expected.fract()));
            let time = |number| *from + span.mul_f64(stream(format!("time {number}")).random());
            (0..count).map(|number| Moment::At { us: micros(time(number)) }).collect()
        }
        When::After(gap) => {
            let after = |(number, first): (usize, &PlannedFault)| again::after(first, gap, &mut stream(format!("gap {number}")));
            before.iter().enumerate().map(after).collect()
        }
        When::On { waypoint, nth, during } => {
            if !WAYPOINTS.iter().chain(&[scenario::ANY_JOB_CALL, scenario::ANY_DISK_CHANGE]).any(|known| known == waypoint) {
                return Err(Error::Waypoint(waypoint.clone()));
            }
            let nth = stream("nth".to_string()).random_range(nth.clone());
            let during = during.clone().unwrap_or(Duration::ZERO..=scenario.until());
            vec![Moment::Reached {
                waypoint: waypoint.clone(),
                nth: u64::from(nth),
                from_us: micros(*during.start()),
                until_us: micros(*during.end()),
            }]
        }
    })
}

fn strike(nemesis: &Nemesis, shape: &Shape, number: u64, when: Moment, random: &mut ChaCha12Rng) -> Result<PlannedFault, Error> {
    // Always drawn in this order, so that an aim that draws more shifts nothing.
    let draw = random.random();
    let (share, age): (f64, f64) = (random.random(), random.random());
    let side = if random.random() { Side::In } else { Side::Out };
    let fault = nemesis.fault;
    let lasts = match &nemesis.lasts {
        Some(lasts) => lasts.clone(),
        None => LASTS,
    };
    let lasts = *lasts.start() + lasts.end().saturating_sub(*lasts.start()).mul_f64(share);
    let aim = aim(fault, nemesis.target, shape, random)?;
    let beyond = nemesis.budget == scenario::Budget::Beyond;
    if !beyond && matches!(fault, Fault::LostWrite | Fault::MisdirectedWrite) && matches!(aim, Aim::Logs { .. }) {
        return Err(Error::ForgetfulLog(fault.name()));
    }
    let lasts = match (&aim, fault) {
        // One after another, each for this time.
        (Aim::Nodes(nodes), Fault::RollingRestart | Fault::RollingUpgrade | Fault::ConfigurationEdited) => lasts * nodes.len() as u32,
        _ if fault.ends() => lasts,
        _ => Duration::ZERO,
    };
    let mut planned = PlannedFault {
        number,
        when,
        lasts_us: micros(lasts),
        fault,
        aim,
        side: fault.has_side().then_some(nemesis.side.unwrap_or(side)),
        copied_us: None,
        beyond,
        draw,
    };
    if fault == Fault::OldDriveCopy {
        planned.copied_us = Some(micros(planned.from().mul_f64(age)));
    }
    Ok(planned)
}

fn aim(fault: Fault, target: Target, shape: &Shape, random: &mut ChaCha12Rng) -> Result<Aim, Error> {
    let nodes: Vec<usize> = (0..shape.nodes()).collect();
    let zones: Vec<usize> = (0..shape.zones).collect();
    let whole = |nodes: Vec<usize>| match fault.strikes() {
        Strikes::Drives => Aim::Drives(nodes.into_iter().flat_map(|node| shape.drives_of(node)).collect()),
        _ => Aim::Nodes(nodes),
    };
    Ok(match (fault.strikes(), target) {
        (Strikes::Drives, Target::Some(count, Unit::Drive)) => Aim::Drives(drives(fault, count as usize, shape, random)),
        (Strikes::Drives, Target::All(Unit::Drive)) => Aim::Drives(shape.drives()),
        (Strikes::Drives, Target::DrivesThatHoldShards) => Aim::Shards { among: shape.drives() },
        (Strikes::Drives, Target::DrivesThatHoldLogs) => Aim::Logs { among: shape.drives() },
        (Strikes::Arrangement, Target::All(unit)) => {
            let mut groups: Vec<Vec<usize>> = match unit {
                Unit::Zone => zones.iter().map(|zone| shape.zone(*zone)).collect(),
                _ => nodes.iter().map(|node| vec![*node]).collect(),
            };
            groups.shuffle(random);
            Aim::Groups(groups)
        }
        (_, Target::Named(Hardware::Drive { node, drive })) => Aim::Drives(vec![DriveAddress { node, drive }]),
        (_, Target::Named(Hardware::Node(node))) => whole(vec![node]),
        (_, Target::Named(Hardware::Zone(zone))) => whole(shape.zone(zone)),
        (_, Target::RootLeader) => Aim::RootLeader,
        (_, Target::PartitionLeader) => Aim::PartitionLeader,
        (_, Target::NodeThere) => Aim::NodeThere,
        (_, Target::TheSame) => Aim::TheSame,
        (_, Target::Clients) => Aim::Clients,
        (Strikes::Volumes, Target::Volume) => Aim::Volume,
        (Strikes::Partitions, Target::All(Unit::Partition)) => Aim::Partitions,
        (Strikes::Nodes | Strikes::Links, Target::Some(count, Unit::Node)) => Aim::Nodes(pick(count as usize, &nodes, random)),
        (Strikes::Nodes | Strikes::Links, Target::Some(count, Unit::Zone)) => {
            Aim::Nodes(pick(count as usize, &zones, random).into_iter().flat_map(|zone| shape.zone(zone)).collect())
        }
        (Strikes::Nodes | Strikes::Links, Target::All(Unit::Node | Unit::Zone)) => Aim::Nodes(nodes),
        (Strikes::Nodes | Strikes::Links, Target::MajorityOfNodes) => Aim::Nodes(pick(nodes.len() / 2 + 1, &nodes, random)),
        _ => return Err(Error::Target { fault: fault.name(), target }),
    })
}

/// Drives that a fault strikes together. A drive that is mounted twice comes with the place where it shows again, one of
/// another node. So do two that are swapped: a node finds its own drives in any order, as where its configuration was edited.
fn drives(fault: Fault, count: usize, shape: &Shape, random: &mut ChaCha12Rng) -> Vec<DriveAddress> {
    let mut chosen = pick(count, &shape.drives(), random);
    if matches!(fault, Fault::DriveMountedTwice | Fault::DrivesSwapped) {
        chosen.truncate(1);
        let elsewhere: Vec<DriveAddress> = shape.drives().into_iter().filter(|place| place.node != chosen[0].node).collect();
        chosen.extend(pick(1, &elsewhere, random));
    }
    chosen
}

#[cfg(test)]
mod tests;
