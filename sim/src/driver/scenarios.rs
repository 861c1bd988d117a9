//! The scenario files of `chaos-scenarios`, and what lies beside them: past failures, the quick suite and the plan of the canaries.

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use jepsen_like::plan::check_fixed_faults;
use jepsen_like::scenario::{RunsOn, Scenario, Sweep, folder};
use jepsen_like::swarm;

use crate::canary::Canary;
use crate::driver::defects::Defects;
use crate::driver::drill::Drill;
use crate::driver::narrowed;
use crate::driver::processes::{Run, Source};
use crate::driver::reproduce;
use crate::plan::Plan;

/// Stands for every scenario that the simulator can run, but for those that are only run by name.
pub(super) const ALL: &str = "all";

/// The scenarios' folder.
pub(super) fn folder() -> PathBuf {
    reproduce::root().join(folder::FOLDER)
}

/// Whether `name` is the path of a file, rather than the name of one in the scenarios' folder.
pub(super) fn is_path(name: &str) -> bool {
    name.ends_with(".toml")
}

/// Whether the seed draws the scenario `name`, which then has no file.
pub(super) fn is_swarm(name: &str) -> bool {
    name == swarm::NAME || narrowed::find(name).is_some()
}

/// The text of the scenario `name`.
pub(super) fn text(name: &str) -> Result<String, String> {
    if is_path(name) {
        return std::fs::read_to_string(name).map_err(|error| format!("{name}: {error}"));
    }
    let path = folder::file(&folder(), name)?.ok_or_else(|| format!("there is no scenario `{name}`; `cargo sim list` names them"))?;
    std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))
}

/// The scenario `name`.
pub(super) fn load(name: &str) -> Result<Scenario, String> {
    Scenario::parse(name, &text(name)?).map_err(|error| error.to_string())
}

/// The plan that `seed` draws for the scenario `name`. For the swarm it draws the scenario too. Refuses a file whose fixed faults
/// exceed the budget.
pub(super) fn draw(name: &str, seed: u64) -> Result<Plan, String> {
    if let Some(narrowed) = narrowed::find(name) {
        return narrowed.draw(seed);
    }
    let text = if name == swarm::NAME { swarm::scenario(seed) } else { text(name)? };
    let plan = crate::plan::draw(&title(name), &text, seed).map_err(|error| format!("{name}: {error}"))?;
    if name != swarm::NAME {
        plan.scenario().and_then(|scenario| check_fixed_faults(&scenario)).map_err(|error| format!("{name}: {error}"))?;
    }
    Ok(plan)
}

/// What plans and outcomes call the scenario `name`. It is no path, because files of results are named after it.
pub(super) fn title(name: &str) -> String {
    Path::new(name).file_stem().filter(|_| is_path(name)).map_or_else(|| name.to_owned(), |stem| stem.to_string_lossy().into_owned())
}

/// The names of all scenarios, in order.
pub(super) fn names() -> Result<Vec<String>, String> {
    Ok(folder::files(&folder())?.into_keys().collect())
}

/// The scenarios that `asked` names, each known and able to run here; `all` stands for every one that is.
pub(super) fn chosen(asked: &[String]) -> Result<Vec<String>, String> {
    if asked.iter().any(|name| name == ALL) {
        let mut chosen = Vec::new();
        for name in names()? {
            let scenario = load(&name)?;
            if scenario.runs_on.contains(&RunsOn::Sim) && scenario.sweep == Sweep::Always {
                chosen.push(name);
            }
        }
        return Ok(chosen);
    }
    for name in asked.iter().filter(|name| !is_swarm(name)) {
        if !load(name)?.runs_on.contains(&RunsOn::Sim) {
            return Err(format!("the scenario `{name}` does not run in the simulator"));
        }
    }
    Ok(asked.to_vec())
}

/// Plans of past failures, in order, with their scenarios' names.
pub(super) fn past_failures() -> Result<Vec<(String, PathBuf)>, String> {
    let folder = folder().join("regression");
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let mut plans = Vec::new();
    for name in files(&folder, ".json")? {
        let path = folder.join(format!("{name}.json"));
        let plan = Plan::load(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        plans.push((plan.scenario, path));
    }
    Ok(plans)
}

/// The seeds under which drills once failed. Fails at a line that is not `DRILL SEED`.
pub(super) fn past_drill_failures() -> Result<Vec<Source>, String> {
    let path = folder().join("regression/drills.txt");
    let parse = |line: &str| {
        let (drill, seed) = line.split_once(' ')?;
        Some(Source::Drill { drill: Drill::from_str(drill, false).ok()?, seed: seed.trim().parse().ok()? })
    };
    lines(&path)?.iter().map(|line| parse(line).ok_or_else(|| format!("{}: `{line}` is not a drill and a seed", path.display()))).collect()
}

/// The scenarios of the quick suite. Fails if the simulator cannot run one of them.
pub(super) fn quick() -> Result<Vec<String>, String> {
    listed("quick.txt")
}

/// The scenarios that the full suite runs besides those of `all`. Fails as [`quick`] does.
pub(super) fn large() -> Result<Vec<String>, String> {
    listed("large.txt")
}

/// The seeds of the swarm that both suites run. Fails if there are none, or at a line that is no number.
pub(super) fn swarm_seeds() -> Result<Vec<u64>, String> {
    let path = folder().join("swarm.txt");
    let seeds = lines(&path)?;
    if seeds.is_empty() {
        return Err(format!("{} has no seed", path.display()));
    }
    seeds.iter().map(|line| line.parse().map_err(|_| format!("{}: `{line}` is not a seed", path.display()))).collect()
}

fn listed(file: &str) -> Result<Vec<String>, String> {
    let path = folder().join(file);
    chosen(&lines(&path)?).map_err(|reason| format!("{}: {reason}", path.display()))
}

/// A run that must fail: `canary` in a short plan that passes without it.
pub(super) fn canary_run(canary: Canary) -> Run {
    Run { source: Source::Plan(folder().join("canary.json")), defects: Defects { bugs: Vec::new(), canary: Some(canary) } }
}

/// The lines of a list, without comments and blank lines.
pub(super) fn lines(path: &Path) -> Result<Vec<String>, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(text.lines().filter_map(|line| line.split('#').next()).map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

/// The sorted names of the files in `folder` that have this ending, without it.
pub(super) fn files(folder: &Path, ending: &str) -> Result<Vec<String>, String> {
    let entries = std::fs::read_dir(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let mut names: Vec<String> =
        entries.filter_map(|entry| Some(entry.ok()?.path().file_name()?.to_string_lossy().strip_suffix(ending)?.to_string())).collect();
    names.sort();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Moment;
    use jepsen_like::scenario::Fault;
    use std::collections::BTreeSet;

    #[test]
    fn the_scenarios_together_have_every_fault_and_stop_at_every_waypoint() {
        let (mut faults, mut waypoints) = (BTreeSet::new(), BTreeSet::new());
        for (name, path) in [folder().join("drills"), folder()].iter().flat_map(|root| folder::files(root).unwrap()) {
            let text = std::fs::read_to_string(path).unwrap();
            // Also refuses what cannot be drawn: a waypoint that no code has, a target that a fault does not take.
            let plans: Vec<Plan> = (0..4).map(|seed| Plan::draw(&name, &text, seed).unwrap()).collect();
            if plans.iter().any(|plan| plan.knobs.founding_cut) {
                waypoints.extend(crate::run::FOUNDING.map(str::to_owned));
            }
            for fault in plans.into_iter().flat_map(|plan| plan.faults) {
                faults.insert(fault.fault);
                if let Moment::Reached { waypoint, .. } = fault.when {
                    waypoints.insert(waypoint);
                }
            }
        }
        waypoints.extend(crate::snapshots::STEPS.map(str::to_owned));
        // Of a narrowed swarm, only the faults that every seed has.
        faults.extend(narrowed::ALL.iter().flat_map(|narrowed| narrowed.faults));
        let missed: Vec<&str> = Fault::ALL.iter().filter(|fault| !faults.contains(fault)).map(|fault| fault.name()).collect();
        assert!(missed.is_empty(), "{missed:?}");
        let missed: Vec<&&str> = runtime::probe::WAYPOINTS.iter().filter(|name| !waypoints.contains(**name)).collect();
        assert!(missed.is_empty(), "{missed:?}");
    }
}
