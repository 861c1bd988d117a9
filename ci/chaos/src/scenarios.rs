//! The files of `chaos-scenarios` that run on processes.

use crate::error::{Result, at};
use crate::gaps;
use crate::knobs::Plan;
use jepsen_like::plan::check_fixed_faults;
use jepsen_like::scenario::{RunsOn, Scenario, Sweep, Timing, folder};
use jepsen_like::swarm;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The checkout that holds the scenarios: `KEEPSTONE_CHECKOUT`, or else the workspace of this build. `cargo ci fuzz` sets the variable,
/// because it runs from a copy.
pub(crate) fn root() -> PathBuf {
    let built_in = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate lies two folders below the root");
    std::env::var_os("KEEPSTONE_CHECKOUT").map_or_else(|| built_in.to_owned(), PathBuf::from)
}

/// The plan that `seed` draws for the scenario `name`. For the swarm it draws the scenario too. Refuses one that does not run on processes.
pub(crate) fn draw(name: &str, seed: u64) -> Result<Plan> {
    if name == swarm::NAME {
        return fit(Plan::draw(name, &swarm::scenario_on(RunsOn::Processes, seed), seed)?);
    }
    let plan = Plan::draw(name, &text(name)?, seed)?;
    check_fixed_faults(&plan.scenario()?).map_err(|error| format!("scenario {name}: {error}"))?;
    fit(plan)
}

fn text(name: &str) -> Result<String> {
    let path = folder::file(&root().join(folder::FOLDER), name)?;
    let path = path.ok_or_else(|| format!("there is no scenario `{name}`; `cargo ci chaos list` names them"))?;
    std::fs::read_to_string(&path).map_err(at(&path))
}

/// A saved plan, which may have been edited.
pub(crate) fn load(path: &Path) -> Result<Plan> {
    fit(Plan::load(path).map_err(|error| format!("{error}. Only plans of `cargo ci chaos` run on processes"))?)
}

fn fit(plan: Plan) -> Result<Plan> {
    let name = &plan.scenario;
    if let Some(planned) = plan.faults.iter().find(|planned| !planned.fault.strikes_processes()) {
        return Err(format!("scenario {name}: real processes cannot receive {}", planned.fault.name()).into());
    }
    if !plan.scenario()?.runs_on.contains(&RunsOn::Processes) {
        return Err(format!("scenario {name}: its `runs_on` lacks \"processes\"").into());
    }
    Ok(plan)
}

/// The scenarios that are run when none is named.
pub(crate) fn usual() -> Result<Vec<String>> {
    Ok(all()?.into_iter().filter(|(_, scenario)| scenario.sweep == Sweep::Always).map(|(name, _)| name).collect())
}

/// Print each scenario with its gaps.
pub(crate) fn list() -> Result<()> {
    for (name, scenario) in all()? {
        println!("{name}");
        gaps::of(&scenario, &Timing::parse(&name, &text(&name)?)?).iter().for_each(|gap| println!("  {gap}"));
    }
    Ok(())
}

fn all() -> Result<BTreeMap<String, Scenario>> {
    let mut all = BTreeMap::new();
    for (name, path) in folder::files(&root().join(folder::FOLDER))? {
        let scenario = Scenario::parse(&name, &std::fs::read_to_string(&path).map_err(at(&path))?)?;
        all.insert(name, scenario);
    }
    all.retain(|_, scenario| scenario.runs_on.contains(&RunsOn::Processes));
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jepsen_like::scenario::Fault;
    use std::collections::BTreeSet;

    #[test]
    fn every_fault_that_processes_receive_is_in_a_scenario() {
        let used: BTreeSet<Fault> = all().unwrap().values().flat_map(|scenario| &scenario.nemeses).map(|nemesis| nemesis.fault).collect();
        assert_eq!(used, Fault::ALL.iter().copied().filter(|fault| fault.strikes_processes()).collect());
    }

    #[test]
    fn a_saved_plan_is_the_same_and_its_edits_are_checked() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let again = |plan: &Plan| plan.save(file.path()).map(|()| load(file.path())).unwrap().map_err(|error| error.to_string());
        let mut plan = draw("smoke", 1).unwrap();
        assert_eq!(again(&plan).unwrap(), plan);
        plan.faults[0].fault = Fault::VolumeSealed;
        assert!(again(&plan).unwrap_err().contains("cannot receive volume-sealed"));
        plan.knobs.pace = 0;
        assert!(again(&plan).unwrap_err().contains("pace"));
    }

    #[test]
    fn each_seed_of_the_swarm_draws_a_plan_of_its_own() {
        let texts: BTreeSet<String> = (0..20).map(|seed| draw(swarm::NAME, seed).unwrap().text).collect();
        assert_eq!(texts.len(), 20);
    }

    #[test]
    fn a_scenario_of_the_simulator_is_refused() {
        assert!(draw("idle", 1).unwrap_err().to_string().contains("runs_on"));
    }
}
