//! The runs of one command, one after another: which plans, for how long, and what is printed and kept of each.

use crate::cluster::Setup;
use crate::error::{Result, at};
use crate::knobs::{PACE_MAX, Plan};
use crate::run::{self, Outcome};
use crate::{gaps, isolation, scenarios};
use jepsen_like::history::Operation;
use jepsen_like::workload::PlannedAction;
use jepsen_like::{report, violation};
use rand::RngExt;
use runtime::seeded::stream_for;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The check that must see the canary's loss.
const CANARY_CHECK: &str = "read-back";
/// A canary without an acknowledged write shows nothing. It fails after so many such runs.
const CANARY_TRIES: u32 = 3;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// `swarm` draws one from the seed. Default: all files that run on processes, in an order that the seed draws
    #[arg(value_name = "SCENARIO")]
    scenarios: Vec<String>,
    /// Draws the plans. Each further round over the scenarios takes the next number. Default: random
    #[arg(long)]
    seed: Option<u64>,
    /// Begin runs for so long, and at least one. Default: one round
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: Option<u64>,
    /// Run a saved plan instead
    #[arg(long, value_name = "FILE", conflicts_with_all = ["scenarios", "seed"])]
    plan: Option<PathBuf>,
    /// The keepstone to test. Default: the test build of this checkout
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Clients work so many times slower than in simulation. Default: 4, or what the saved plan says
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=PACE_MAX))]
    pace: Option<u64>,
    /// Leave out the calm phase, which needs a machine that is not overloaded
    #[arg(long)]
    no_calm: bool,
    /// Begin with a run on drives that lie about syncs. It must find a loss
    #[arg(long)]
    canary: bool,
    /// What nodes log: a level, or `crate=level` pairs
    #[arg(long, value_name = "FILTER", default_value = "info")]
    log: String,
    /// Where each run gets a folder for its plan, history, logs and report. Default: target/chaos
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Keep the folders of runs that pass, too
    #[arg(long)]
    keep: bool,
    /// Exit with 0 if this machine cannot make runs, and say what it lacks
    #[arg(long)]
    or_skip: bool,
}

/// Make the runs. One that fails a check does not stop the others; an error does.
pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode> {
    if isolation::is_skipped(arguments.or_skip)? {
        return Ok(ExitCode::SUCCESS);
    }
    let isolation = isolation::enter()?;
    runtime::process::raise_open_files()?;
    let binary = arguments.binary.clone().unwrap_or(std::env::current_exe()?.with_file_name("keepstone"));
    let campaign = Campaign { arguments, binary: binary.canonicalize().map_err(at(&binary))?, scratch: isolation.scratch() };
    let (begun, seed) = (Instant::now(), arguments.seed.unwrap_or_else(|| runtime::entropy::u64() >> 40));
    let has_time = || arguments.minutes.is_none_or(|minutes| begun.elapsed() < Duration::from_secs(60 * minutes));
    let mut verdicts = Vec::new();
    if arguments.canary {
        verdicts.push(campaign.canary(&canary(seed)?)?);
    }
    let rounds = if arguments.minutes.is_some() { u64::MAX } else { 1 };
    let mut not_reached = Vec::new();
    for round in (0..rounds).take_while(|round| *round == 0 || has_time()) {
        for (index, plan) in plans(arguments, seed.wrapping_add(round))?.into_iter().enumerate() {
            if index == 0 || has_time() {
                verdicts.push(campaign.one(plan, Role::Scenario)?);
            } else if round == 0 {
                not_reached.push(plan.scenario);
            }
        }
    }
    if !not_reached.is_empty() {
        println!("not reached in time: {}", not_reached.join(", "));
    }
    let failed = verdicts.iter().filter(|verdict| **verdict != Verdict::Passed).count();
    println!("test result: {}. {} passed; {failed} failed", if failed == 0 { "ok" } else { "FAILED" }, verdicts.len() - failed);
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The plans of one round.
fn plans(arguments: &Arguments, seed: u64) -> Result<Vec<Plan>> {
    if let Some(path) = &arguments.plan {
        return Ok(vec![scenarios::load(path)?]);
    }
    let mut names = arguments.scenarios.clone();
    if names.is_empty() {
        names = scenarios::usual()?;
        // By a number of its own, so that a new scenario leaves the order of the others as it is.
        names.sort_by_cached_key(|name| stream_for(seed, name, 0, 0).random::<u64>());
    }
    names.iter().map(|name| scenarios::draw(name, seed)).collect()
}

/// No fault but the power cut with which every run ends. Clients only put, so that any acknowledgement is a loss.
fn canary(seed: u64) -> Result<Plan> {
    let mut plan = scenarios::draw("smoke", seed)?;
    plan.faults.clear();
    plan.steps.retain(|step| matches!(step.action, PlannedAction::Put { .. }));
    (plan.scenario, plan.knobs.syncs_lie, plan.knobs.calm) = ("canary".to_owned(), true, false);
    Ok(plan)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Scenario,
    Canary { is_last_try: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    Failed,
    Repeat,
}

impl Role {
    /// `losses` of the `violations` are those of [`CANARY_CHECK`].
    fn verdict(self, has_writes: bool, violations: usize, losses: usize) -> Verdict {
        match self {
            Role::Scenario if violations == 0 => Verdict::Passed,
            Role::Canary { .. } if has_writes && losses > 0 => Verdict::Passed,
            Role::Canary { is_last_try: false } if !has_writes && violations == 0 => Verdict::Repeat,
            _ => Verdict::Failed,
        }
    }
}

struct Campaign<'a> {
    arguments: &'a Arguments,
    binary: PathBuf,
    scratch: &'a Path,
}

impl Campaign<'_> {
    fn canary(&self, plan: &Plan) -> Result<Verdict> {
        let mut verdicts = (1..=CANARY_TRIES).map(|number| self.one(plan.clone(), Role::Canary { is_last_try: number == CANARY_TRIES }));
        verdicts.find(|verdict| !matches!(verdict, Ok(Verdict::Repeat))).unwrap_or(Ok(Verdict::Failed))
    }

    fn one(&self, mut plan: Plan, role: Role) -> Result<Verdict> {
        plan.knobs.pace = self.arguments.pace.unwrap_or(plan.knobs.pace);
        plan.knobs.calm &= !self.arguments.no_calm;
        let scenario = plan.scenario()?;
        println!("scenario {} seed {}: {}", plan.scenario, plan.seed, scenario.claim);
        plan.faults.iter().for_each(|fault| println!("  {fault}"));
        plan.left_out().iter().for_each(|fault| println!("  {fault}"));
        let setup = self.setup(&plan)?;
        let (folder, begun) = (setup.logs.clone(), Instant::now());
        let saved = folder.join("plan.json");
        plan.save(&saved).map_err(at(&saved))?;
        let outcome = run::run(&plan, setup).map_err(|error| format!("{error}\nplan and logs: {}", folder.display()))?;

        let tally: Vec<String> = outcome.history.tally().iter().map(|(name, count)| format!("{count} {name}")).collect();
        println!("{:.1} s; {}", begun.elapsed().as_secs_f64(), tally.join(", "));
        let timing = jepsen_like::scenario::Timing::parse(&plan.scenario, &plan.text)?;
        gaps::of(&scenario, &timing).iter().chain(&outcome.findings.notes).for_each(|note| println!("{note}"));
        let violations = &outcome.findings.violations;
        let losses = violations.iter().filter(|violation| violation.check == CANARY_CHECK).count();
        let has_writes = outcome.history.operations.iter().any(Operation::is_acknowledged);
        let verdict = role.verdict(has_writes, violations.len(), losses);
        if !has_writes {
            println!("not judged: durability (no write of the workloads was acknowledged)");
        } else if role != Role::Scenario {
            println!("the drives lied about syncs, and {CANARY_CHECK} found {losses} lost keys; it must find some");
        }
        if verdict == Verdict::Failed {
            violation::abridged(violations.clone()).iter().for_each(|violation| println!("VIOLATION: {violation}"));
        }
        if verdict != Verdict::Failed && !self.arguments.keep {
            std::fs::remove_dir_all(&folder).map_err(at(&folder))?;
        } else {
            self.keep(&outcome, &folder, &saved)?;
        }
        let word = match verdict {
            Verdict::Passed => "ok",
            Verdict::Failed => "FAILED",
            Verdict::Repeat => "repeating",
        };
        println!("{word} {} seed {}\n", plan.scenario, plan.seed);
        Ok(verdict)
    }

    /// With new folders, so that runs of one plan can go side by side.
    fn setup(&self, plan: &Plan) -> Result<Setup> {
        let name = format!("{}-{}-{:08x}", plan.scenario.replace('/', "-"), plan.seed, runtime::entropy::u64() >> 32);
        let logs = self.arguments.out.clone().unwrap_or_else(|| scenarios::root().join("target/chaos")).join(&name);
        std::fs::create_dir_all(&logs).map_err(at(&logs))?;
        let (binary, scratch, log_filter) = (self.binary.clone(), self.scratch.join(name), self.arguments.log.clone());
        let founders = crate::cluster::Founder::all_of(&plan.scenario()?);
        Ok(Setup { binary, scratch, logs, log_filter, shape: plan.shape, founders, knobs: plan.knobs.clone(), seed: plan.seed })
    }

    fn keep(&self, outcome: &Outcome, folder: &Path, plan: &Path) -> Result<()> {
        let binary = self.arguments.binary.as_ref().map(|binary| format!(" --binary {}", binary.display())).unwrap_or_default();
        let again = format!("cargo ci chaos --plan {}{binary}", plan.display());
        let (history, page) = (folder.join("history.jsonl"), folder.join("report.html"));
        std::fs::write(&history, outcome.history.to_lines()).map_err(at(&history))?;
        std::fs::write(&page, report::page(&outcome.timeline, &again)).map_err(at(&page))?;
        println!("report: {}\nagain: {again}", page.display());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_canary_passes_only_with_a_loss() {
        let [early, last] = [false, true].map(|is_last_try| Role::Canary { is_last_try });
        assert_eq!(early.verdict(true, 2, 1), Verdict::Passed);
        assert_eq!(early.verdict(false, 0, 0), Verdict::Repeat);
        assert_eq!([early.verdict(true, 0, 0), early.verdict(false, 1, 0), last.verdict(false, 0, 0)], [Verdict::Failed; 3]);
    }
}
