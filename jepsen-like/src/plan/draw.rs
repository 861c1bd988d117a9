//! Drawing the faults of a plan.
//!
//! Swarm: one seed in sixteen has no fault, one in sixteen exactly one; in all others each nemesis of the scenario is left
//! out by one seed in four, so that faults meet in every combination and also stand alone. Nemeses that the scenario wants
//! `always` are never left out. In half of the seeds some deaths of nodes are followed by another one while the nodes come back, see
//! `again.rs`, and in half of them outages need not wait for each other, see `budget.rs`.

use super::again;
use super::budget::Budget;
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

/// The faults that `seed` draws, in the order of their times.
pub(crate) fn faults(scenario: &Scenario, shape: &Shape, seed: u64) -> Result<Vec<PlannedFault>, Error> {
    let mut drawn = Vec::new();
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
        }
    }
    drawn.sort_by_key(|fault| (fault.from(), fault.number));
    let in_haste = stream_for(seed, "plan haste", 0, 0).random();
    let mut budget = Budget::of(scenario, in_haste);
    let mut admitted = BTreeSet::new();
    let mut faults: Vec<PlannedFault> = Vec::new();
    for fault in drawn {
        if fault.follows().is_none_or(|first| admitted.contains(&first))
            && let Some(fault) = budget.admit(fault)
        {
            admitted.insert(fault.number);
            faults.push(fault);
        }
    }
    let numbered = || scenario.nemeses.iter().zip(&scenario.nemesis_numbers);
    let always = |fault: &PlannedFault| numbered().any(|(nemesis, own)| nemesis.always && *own == fault.number / NUMBERS);
    let mut swarm = stream_for(seed, "plan swarm", 0, 0);
    match swarm.random_range(0..16) {
        0 => faults.retain(always),
        1 if !faults.is_empty() => {
            // One that follows another would strike nothing without it.
            let first: Vec<u64> = faults.iter().filter(|fault| fault.follows().is_none()).map(|fault| fault.number).collect();
            let kept = first[swarm.random_range(0..first.len())];
            faults.retain(|fault| fault.number == kept || always(fault));
        }
        _ => {}
    }
    // What follows nothing would strike nothing.
    let left: BTreeSet<u64> = faults.iter().map(|fault| fault.number).collect();
    faults.retain(|fault| fault.follows().is_none_or(|first| left.contains(&first)));
    Ok(faults)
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
