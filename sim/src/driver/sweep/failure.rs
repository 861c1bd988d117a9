//! What a sweep says of a run that failed. Each text ends with the command that shows the failure again.

use std::path::{Path, PathBuf};

use super::schedule::Purpose;
use crate::canary::Canary;
use crate::driver::outcome::Outcome;
use crate::driver::processes::{self, Run, Source};
use crate::driver::{reproduce, scenarios};

/// Violations of a run that are shown.
const VIOLATIONS_SHOWN: usize = 6;
/// Where plans of failed runs are kept, below the root.
const FAILURES: &str = "target/simulation/failures";

/// Saves the plan of a failed run, if it has one. Returns a line that names the run and its failed checks, and then lines with the details.
pub(crate) fn save_and_describe(purpose: Purpose, run: &Run, outcome: &Outcome) -> Vec<String> {
    let mut run = run.clone();
    let saved = match &run.source {
        Source::Plan(path) if matches!(purpose, Purpose::Varied | Purpose::Branch) => Some(keep_plan(path)),
        Source::Plan(path) => Some(Ok(path.clone())),
        Source::Seed { scenario, seed } => Some(save_plan(scenario, *seed)),
        Source::Drill { .. } => None,
    };
    let name = match (purpose, &saved) {
        (Purpose::Varied, Some(Ok(path))) => {
            run.source = Source::Plan(path.clone());
            format!("{} varied", outcome.scenario)
        }
        (Purpose::Branch, Some(Ok(path))) => {
            run.source = Source::Plan(path.clone());
            format!("{} seed {} struck twice", outcome.scenario, outcome.seed)
        }
        _ => format!("{} seed {}", outcome.scenario, outcome.seed),
    };
    let checks: Vec<String> = outcome.checks().into_iter().collect();
    let mut lines = vec![format!("FAILED {name}: {}", checks.join("; "))];
    lines.extend(outcome.violation_lines().take(VIOLATIONS_SHOWN).map(|violation| format!("    {violation}")));
    if outcome.violations.len() > VIOLATIONS_SHOWN {
        lines.push(format!("    and {} more", outcome.violations.len() - VIOLATIONS_SHOWN));
    }
    match saved {
        Some(Ok(path)) => lines.push(format!("    plan:  {}", path.display())),
        Some(Err(reason)) => lines[0] += &format!(" (its plan could not be saved: {reason})"),
        None => {}
    }
    lines.extend(run.hints(outcome, None).iter().map(|line| format!("    {line}")));
    lines
}

/// For a seed of a scenario or a drill whose two runs differ.
pub(super) fn not_deterministic(source: &Source, Outcome { scenario, seed, .. }: &Outcome) -> String {
    let selector = if let Source::Drill { drill, .. } = source { &format!("--drill {}", processes::word(drill)) } else { scenario };
    let diff = reproduce::line(&format!("cargo sim diff {selector} --seed {seed}"));
    format!("NOT DETERMINISTIC {scenario} seed {seed}: two processes end with different event hashes\n    see:   {diff}")
}

/// `None` if the canary's own check found it. Any other failure, such as a crash, does not count.
pub(super) fn missed_canary(canary: Canary, outcome: &Outcome) -> Option<String> {
    let (name, check) = (processes::word(&canary), canary.check());
    (!outcome.checks().contains(check)).then(|| {
        let again = reproduce::line(&scenarios::canary_run(canary).command());
        format!("THE CANARY PASSED: the check `{check}` does not find `{name}`: this sweep proves nothing\n    again: {again}")
    })
}

/// Save the plan of a seed that failed, for `replay`, `shrink` and, once the bug is fixed, `chaos-scenarios/regression`.
fn save_plan(scenario: &str, seed: u64) -> Result<PathBuf, String> {
    let plan = scenarios::draw(scenario, seed)?;
    let path = failure(&format!("{}-{seed}.json", plan.scenario))?;
    plan.save(&reproduce::root().join(&path)).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(path)
}

/// The same for a varied plan or a branch, which nothing but its file tells.
fn keep_plan(plan: &Path) -> Result<PathBuf, String> {
    let path = failure(&plan.file_name().unwrap_or_default().to_string_lossy())?;
    std::fs::copy(plan, reproduce::root().join(&path)).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(path)
}

/// The file `name` for the plan of a failed run.
fn failure(name: &str) -> Result<PathBuf, String> {
    let folder = reproduce::root().join(FAILURES);
    std::fs::create_dir_all(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    Ok(PathBuf::from(FAILURES).join(name))
}
