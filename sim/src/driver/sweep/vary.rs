//! The plan of a run, varied: other knobs, other clients, faults moved next to each other, and those of another scenario added
//! or put in their place.
//!
//! Invariant: it keeps what its scenario promises. All faults go through the budget again, and another scenario lends its faults
//! only if it stands them itself and promises as much. A scenario with settings or expectations of its own has no such faults.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jepsen_like::scenario::{Expect, Fault, Knobs as Fixed, Scenario};
use rand::RngExt;
use rand::seq::{IndexedMutRandom, IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::order::Turn;
use crate::driver::processes::Source;
use crate::driver::{scenarios, which};
use crate::plan::budget::Budget;
use crate::plan::{Knobs, Moment, Plan, PlannedFault, Shape};

/// A fault that is moved strikes so soon after another one.
const TOGETHER_US: u64 = 1_000_000;
/// What its scenario arranges as a whole, or the judge asks the scenario for: it neither lends faults nor has others.
const ARRANGED: [Fault; 2] = [Fault::GroupsRecovered, Fault::RollingUpgrade];
/// Knobs that belong together: the slow deliveries of a link are slow by its pace.
const PACE: [&str; 2] = ["latency_us", "tail"];
/// Where a scenario says nothing of service, the judge waits this long.
const SERVICE_SECONDS: u64 = 60;

/// What runs at `turn`. A varied plan is saved in `folder`; its faults may come from `lenders`.
pub(crate) fn source(turn: &Turn, lenders: &[String], folder: &Path) -> Source {
    match turn {
        Turn::Seed { scenario, seed, .. } => Source::Seed { scenario: scenario.clone(), seed: *seed },
        Turn::Drill { drill, seed } => Source::Drill { drill: *drill, seed: *seed },
        Turn::Branch { trunk, branch, .. } => match which::plan(trunk).and_then(|plan| save(&branch.plan(plan), folder)) {
            Ok(path) => Source::Plan(path),
            Err(reason) => {
                eprintln!("sim: no second strike at {}: {reason}", branch.waypoint);
                trunk.clone()
            }
        },
        Turn::Varied { like, scenario, seed } => match which::plan(like).and_then(|plan| save(&varied(plan, lenders, *seed)?, folder)) {
            Ok(path) => Source::Plan(path),
            Err(reason) => {
                // Costs variety, not the sweep.
                eprintln!("sim: a plan of {scenario} was not varied: {reason}");
                Source::Seed { scenario: scenario.clone(), seed: *seed }
            }
        },
    }
}

/// Save `plan` under a name that follows from all of it, so that no other plan ever has it.
pub(crate) fn save(plan: &Plan, folder: &Path) -> Result<PathBuf, String> {
    let digest = Sha256::digest(plan.to_json());
    let digits: String = digest.iter().take(6).map(|byte| format!("{byte:02x}")).collect();
    let path = folder.join(format!("{}-{digits}.json", plan.scenario));
    std::fs::create_dir_all(folder).and_then(|()| plan.save(&path)).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(path)
}

/// `plan`, varied under `seed`.
fn varied(plan: Plan, lenders: &[String], seed: u64) -> Result<Plan, String> {
    let stream = |purpose: &str| stream_for(seed, &format!("varied {purpose}"), 0, 0);
    let scenario = plan.scenario().map_err(|error| error.to_string())?;
    let other = crate::plan::draw(&plan.scenario, &plan.text, seed).map_err(|error| error.to_string())?;
    let timing = crate::plan::timing(&plan);
    // Its bounds hold only for its own faults.
    if !timing.loads.is_empty() || timing.latency_max.is_some() {
        return Ok(other);
    }
    let mut plan = Plan { seed, ..plan };
    if stream("knobs").random_range(0..2) == 0 {
        plan.knobs = mixed(&plan.knobs, &other.knobs, seed);
    }
    if stream("clients").random_range(0..4) == 0 {
        plan.steps = other.steps;
    }
    let mut faults = stream("faults");
    if faults.random_range(0..6) > 0 {
        let lent = lent(&scenario, lenders, seed, &mut faults)?;
        if !lent.is_empty() && faults.random_range(0..3) == 0 {
            plan.faults.clear();
        }
        // Numbers that no other fault has.
        let first = plan.faults.iter().map(|fault| fault.number + 1).max().unwrap_or(0);
        plan.faults.extend(lent.into_iter().map(|fault| renumbered(fault, first)));
    }
    if stream("times").random_range(0..3) == 0 {
        strike_together(&mut plan.faults, &mut stream("together"));
    }
    plan.faults.sort_by_key(|fault| (fault.from(), fault.number));
    let mut budget = Budget::of(&scenario, stream("haste").random());
    let mut admitted = BTreeSet::new();
    for fault in std::mem::take(&mut plan.faults) {
        // What follows a fault that is not there would wait for it for ever.
        if fault.follows().is_none_or(|first| admitted.contains(&first))
            && let Ok(fault) = budget.admit(fault)
        {
            admitted.insert(fault.number);
            plan.faults.push(fault);
        }
    }
    Ok(plan)
}

/// `own` with about half of the knobs of `other`. Goes through their JSON, so that none that is new can be forgotten.
fn mixed(own: &Knobs, other: &Knobs, seed: u64) -> Knobs {
    let fields = |knobs: &Knobs| serde_json::to_value(knobs).expect("knobs are plain data");
    let (mut mixed, other) = (fields(own), fields(other));
    for (name, knob) in other.as_object().into_iter().flatten() {
        let drawn_by = if PACE.contains(&name.as_str()) { PACE[0] } else { name };
        if stream_for(seed, &format!("varied knob {drawn_by}"), 0, 0).random() {
            mixed[name] = Value::clone(knob);
        }
    }
    serde_json::from_value(mixed).expect("each is a knob of a plan")
}

/// About half of the faults that one of `lenders` draws, if any of them lends some to `scenario`.
fn lent(scenario: &Scenario, lenders: &[String], seed: u64, random: &mut ChaCha12Rng) -> Result<Vec<PlannedFault>, String> {
    let until = u64::try_from(scenario.until().as_micros()).expect("a scenario is shorter than a life");
    let mut lenders: Vec<String> = lenders.iter().filter(|name| !scenarios::is_swarm(name)).cloned().collect();
    lenders.shuffle(random);
    for lender in lenders {
        if lends(&scenarios::load(&lender)?, scenario) {
            let faults = scenarios::draw(&lender, seed)?.faults.into_iter();
            let lent: Vec<PlannedFault> = faults.filter(|_| random.random()).filter_map(|fault| before_end(until, fault)).collect();
            // A seed may leave all faults of a scenario out.
            if !lent.is_empty() {
                return Ok(lent);
            }
        }
    }
    Ok(Vec::new())
}

/// The fault under a number of its own, and so the one that it follows.
fn renumbered(mut fault: PlannedFault, first: u64) -> PlannedFault {
    fault.number += first;
    if let Moment::After { number, .. } = &mut fault.when {
        *number += first;
    }
    fault
}

/// The fault, if it strikes while clients work.
fn before_end(end_us: u64, mut fault: PlannedFault) -> Option<PlannedFault> {
    if let Moment::Reached { until_us, .. } = &mut fault.when {
        *until_us = end_us.min(*until_us);
    }
    (fault.from().as_micros() < u128::from(end_us)).then_some(fault)
}

/// Whether what `lender` stands is nothing that `scenario` could not promise to stand too.
fn lends(lender: &Scenario, scenario: &Scenario) -> bool {
    // What holds under whatever is within the budget, and what is compared below.
    let others = |expect: &Expect| Expect {
        linearizable: false,
        listings_complete: false,
        acknowledged: None,
        memory_bounded: false,
        service_within: None,
        ..expect.clone()
    };
    let service = |expect: &Expect| expect.service_within.map_or(SERVICE_SECONDS, |within| within.as_secs());
    let (theirs, ours) = (&lender.expect, &scenario.expect);
    Shape::of(lender) == Shape::of(scenario)
        && is_plain(lender)
        && is_plain(scenario)
        && (others(ours) == Expect::default() || others(ours) == others(theirs))
        && service(theirs) <= service(ours)
}

/// Whether nothing but its workloads and faults makes a scenario what it is.
fn is_plain(scenario: &Scenario) -> bool {
    let but_sizes = Fixed {
        partitions: None,
        blob_bytes: None,
        inline_bytes_max: None,
        gateway_bytes_max: None,
        drive_bytes: None,
        log_segment_bytes: None,
        log_tail_bytes: None,
        checkpoint_bytes: None,
        cache_bytes: None,
        latency: None,
        ..scenario.knobs.clone()
    };
    but_sizes == Fixed::default()
        && scenario.changes.is_empty()
        && !scenario.beyond_budget()
        && !scenario.nemeses.iter().any(|nemesis| ARRANGED.contains(&nemesis.fault))
}

/// Let one of the faults strike just after another one.
fn strike_together(faults: &mut [PlannedFault], random: &mut ChaCha12Rng) {
    // What others follow stays: their times are counted from its own.
    let followed: BTreeSet<u64> = faults.iter().filter_map(PlannedFault::follows).collect();
    let times = |fault: &PlannedFault| match fault.when {
        Moment::At { us } if !followed.contains(&fault.number) => Some(us),
        _ => None,
    };
    let all: Vec<u64> = faults.iter().filter_map(times).collect();
    let (Some(time), Some(last)) = (all.choose(random), all.iter().max()) else { return };
    let time = last.min(&(time + random.random_range(0..TOGETHER_US))).to_owned();
    let mut movable: Vec<&mut PlannedFault> = faults.iter_mut().filter(|fault| times(fault).is_some()).collect();
    if let Some(fault) = movable.choose_mut(random) {
        fault.when = Moment::At { us: time };
        fault.copied_us = fault.copied_us.map(|copied| copied.min(time));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> Vec<String> {
        scenarios::chosen(&[scenarios::ALL.to_owned()]).unwrap()
    }

    fn vary(scenario: &str, seed: u64) -> (Plan, Plan) {
        let plan = scenarios::draw(scenario, 3).unwrap();
        (plan.clone(), varied(plan, &all(), seed).unwrap())
    }

    #[test]
    fn a_varied_plan_is_sound_and_follows_from_its_seed() {
        for seed in 0..40 {
            let (like, plan) = vary("workload-multipart", seed);
            assert_eq!(Plan::from_json(&plan.to_json()).unwrap(), plan);
            assert_eq!(vary("workload-multipart", seed).1, plan);
            assert_eq!((&plan.text, plan.shape), (&like.text, like.shape));
            let numbers: std::collections::BTreeSet<u64> = plan.faults.iter().map(|fault| fault.number).collect();
            assert_eq!(numbers.len(), plan.faults.len(), "seed {seed}");
            assert!(plan.faults.is_sorted_by_key(PlannedFault::from));
        }
    }

    #[test]
    fn faults_of_other_scenarios_come_in_and_knobs_and_clients_change() {
        let plans: Vec<(Plan, Plan)> = (0..40).map(|seed| vary("workload-multipart", seed)).collect();
        let count = |changed: fn(&Plan, &Plan) -> bool| plans.iter().filter(|(like, plan)| changed(like, plan)).count();
        assert!(count(|like, plan| plan.faults.iter().any(|fault| like.faults.iter().all(|own| own.fault != fault.fault))) > 15);
        assert!(count(|like, plan| plan.knobs != like.knobs) > 10);
        assert!(count(|like, plan| plan.steps != like.steps) > 3);
        assert!(count(|like, plan| plan.steps == like.steps) > 3);
    }

    #[test]
    fn a_scenario_that_is_special_keeps_its_own_faults() {
        for scenario in ["beyond-budget-drives", "founding-cut-off", "identities-behind-a-cut", "groups-recovered"] {
            for seed in 0..10 {
                let (like, plan) = vary(scenario, seed);
                for fault in plan.faults {
                    assert!(like.faults.iter().any(|own| own.draw == fault.draw), "{scenario} {seed}: {fault}");
                }
            }
        }
    }

    #[test]
    fn who_promises_less_lends_nothing() {
        let load = |name: &str| scenarios::load(name).unwrap();
        assert!(lends(&load("torn-log"), &load("workload-list")));
        assert!(!lends(&load("crash-silently"), &load("torn-log")), "its service is back later");
        assert!(!lends(&load("everything-at-once"), &load("torn-log")), "its cluster is another one");
        assert!(!lends(&load("torn-log"), &load("voters-on-closed-drives")), "it does not promise all voters");
        assert!(!lends(&load("torn-log"), &load("drives-nearly-full")), "it does not promise few slots");
        assert!(!lends(&load("founding-cut-off"), &load("torn-log")), "it has a knob of its own");
    }

    #[test]
    fn faults_are_moved_next_to_each_other() {
        let mut plan = (1..).map(|seed| scenarios::draw("chaos-two-minutes", seed).unwrap()).find(|plan| plan.faults.len() > 5).unwrap();
        let before = plan.faults.clone();
        (0..20).for_each(|seed| strike_together(&mut plan.faults, &mut stream_for(seed, "test", 0, 0)));
        assert_ne!(plan.faults, before);
        strike_together(&mut [], &mut stream_for(0, "test", 0, 0));
    }
}
