//! Selects a run: a scenario or a drill with a seed, or a saved plan.

use std::path::PathBuf;

use clap::Args;

use crate::driver::drill::Drill;
use crate::driver::processes::Source;
use crate::driver::scenarios;
use crate::plan::Plan;

/// A run, as the command line names it.
#[derive(Args)]
pub(super) struct RunSelector {
    /// A scenario, with --seed
    #[arg(group = "seeded")]
    scenario: Option<String>,
    /// Or a drill, with --seed (for replay, diff and report)
    #[arg(long, value_name = "NAME", group = "seeded", hide_possible_values = true)]
    drill: Option<Drill>,
    #[arg(long, requires = "seeded")]
    seed: Option<u64>,
    /// Or a saved plan
    #[arg(long, value_name = "FILE", conflicts_with = "seeded")]
    plan: Vec<PathBuf>,
}

impl RunSelector {
    /// The one run that is named; it exists.
    pub(super) fn one(&self) -> Result<Source, String> {
        match &self.all()?[..] {
            [source] => Ok(source.clone()),
            _ => Err("name one run: SCENARIO --seed N, or --plan FILE".to_owned()),
        }
    }

    /// All that are named: none, one, or several plans. A scenario among them exists.
    pub(super) fn all(&self) -> Result<Vec<Source>, String> {
        match (&self.scenario, self.drill, self.seed) {
            (Some(scenario), _, Some(seed)) => {
                scenarios::draw(scenario, seed)?;
                Ok(vec![Source::Seed { scenario: scenario.clone(), seed }])
            }
            (None, Some(drill), Some(seed)) => Ok(vec![Source::Drill { drill, seed }]),
            (None, None, None) => Ok(self.plan.iter().cloned().map(Source::Plan).collect()),
            _ => Err("a scenario or a drill needs --seed N".to_owned()),
        }
    }
}

/// The plan of a run. Fails for a drill, an unknown scenario and an unreadable file.
pub(super) fn plan(source: &Source) -> Result<Plan, String> {
    match source {
        Source::Seed { scenario, seed } => scenarios::draw(scenario, *seed),
        Source::Plan(path) => Plan::load(path).map_err(|error| format!("{}: {error}", path.display())),
        Source::Drill { .. } => Err("a drill has no plan to shrink, strike or explain; run it with --log or --events".to_owned()),
    }
}
