//! The steps of `cargo ci test`, in the order in which it is cheapest to fail.
//!
//! Always holds: without `--full` or `--wall`, no step takes its seeds or its number of runs from the clock or the commit.

use std::process::Command;
use std::time::Duration;

use super::cases::{self, Tier};
use super::journal::StepJournal;
use super::log::Log;
use super::runner::Runner;
use crate::workspace::{self, Flavour};
use crate::{chaos, parallel};

/// The packages with code under `cfg(madsim)`, which production clippy does not see, and their folders.
const WITH_SIMULATED_CODE: [(&str, &str); 6] = [
    ("runtime", "crates/runtime/"),
    ("consensus", "crates/consensus/"),
    ("sim", "sim/"),
    ("sim-base", "sim/base/"),
    ("crate-drills", "sim/crate-drills/"),
    ("drills", "sim/drills/"),
];
/// Production tests that run at once, beyond one for each processor: many of them wait for timers.
const EXTRA_JOBS: usize = 3;
/// With this variable, `ci/properties` draws a new seed for each property.
const FRESH_SEEDS: &str = "KEEPSTONE_FRESH_SEEDS";
/// Wall time of the sweep under new seeds.
const FRESH_SWEEP_SECONDS: u32 = 120;
/// The seed is fixed and the calm phase is left out, so that the step is red for a change, not for a new plan or a busy machine.
const CHAOS: [&str; 4] = ["--seed", "1", "--no-calm", "--or-skip"];
/// Short, and it has a wiped drive, edited files, nodes that must be refused and a command.
const OPERATOR: [&str; 3] = ["operator", "nodes-added", "--or-skip"];

/// Writes to the log, and returns whether it succeeded.
pub type Action = Box<dyn FnOnce(&Log, &StepJournal) -> Result<bool, String>>;

#[derive(Default)]
pub struct Step {
    pub name: &'static str,
    pub what: String,
    /// The lowest tier that runs it without its being named.
    pub tier: Tier,
    /// It runs with `--lints` in every tier.
    pub is_lint: bool,
    /// All must succeed for the step to be possible on this machine; each with what is missing if it does not. Nothing is installed.
    pub needs: Vec<(Command, &'static str)>,
    /// Builds what the actions need.
    pub build: Option<Command>,
    /// The build may start beside earlier steps, and takes the processor time which they leave. See [`take_early_build`].
    pub builds_early: bool,
    /// It works in the simulation's folder.
    pub is_simulated: bool,
    /// Run one after the other while they succeed.
    pub actions: Vec<Action>,
}

impl Step {
    /// For commands that compile, or that limit the time of each run themselves.
    pub fn new(name: &'static str, what: &str, commands: impl IntoIterator<Item = Command>) -> Step {
        Step::within(Duration::MAX, name, what, commands)
    }

    /// Each of the commands is killed after `limit`.
    fn within(limit: Duration, name: &'static str, what: &str, commands: impl IntoIterator<Item = Command>) -> Step {
        let action = |command| -> Action { Box::new(move |log, _| log.run_within(command, limit)) };
        Step { name, what: what.to_owned(), actions: commands.into_iter().map(action).collect(), ..Step::default() }
    }
}

/// The one of the `later` steps whose build starts beside `current`. No step is returned twice.
///
/// The crates form a chain, so one cargo alone leaves processors idle. A second in the same folder would only wait for its lock.
pub fn take_early_build<'a>(current: &Step, later: &'a mut [Step]) -> Option<&'a Step> {
    let next = later.iter_mut().find(|step| step.is_simulated != current.is_simulated && step.build.is_some())?;
    std::mem::take(&mut next.builds_early).then_some(&*next)
}

/// All steps, as `tier` runs them. `wall` adds a sweep of so many seconds under new seeds.
pub fn all(tier: Tier, wall: Option<u32>) -> Result<Vec<Step>, String> {
    let full = tier == Tier::Full;
    let this = std::env::current_exe().map_err(|error| format!("where this program lies: {error}"))?;
    let ci = |arguments: &[&str]| {
        let mut command = with(Command::new(&this), arguments);
        // The caller's may be relative to another folder.
        command.env("CARGO_TARGET_DIR", workspace::target(Flavour::Production));
        command
    };
    let cargo = |arguments: &[&str]| with(workspace::cargo(Flavour::Production), arguments);
    let has_deny = || (cargo(&["deny", "--version"]), "cargo-deny is not installed (`cargo install --locked cargo-deny`)");
    let has_npm = || (with(Command::new("npm"), &["--version"]), "npm is not installed");
    let binary = workspace::target(Flavour::Production).join("debug/keepstone");
    let lints = [
        Step::new("fmt", "formatting", [cargo(&["fmt", "--all", "--check"])]),
        Step::new("edges", "dependencies between crates, what sources may name, anchors of planted bugs", [ci(&["edges"])]),
        Step { needs: vec![has_npm()], ..Step::new("scripts", "lints and types of the console's scripts", [ci(&["console", "--lint"])]) },
        Step {
            needs: vec![(with(Command::new("python3"), &["-m", "ensurepip", "--version"]), "python3 with venv is not installed")],
            ..Step::new("python", "lints and types of the typed Python scripts", [ci(&["python"])])
        },
        Step {
            needs: vec![has_deny()],
            ..Step::new("licences", "licences of the dependencies, against deny.toml", [cargo(&["deny", "check", "licenses"])])
        },
        Step::new("clippy", "clippy, production", [clippy(Flavour::Production)]),
        Step {
            build: Some(clippy(Flavour::Simulation)),
            builds_early: true,
            is_simulated: true,
            ..Step::new("clippy-sim", "clippy, the crates with code for the simulation", [clippy(Flavour::Simulation)])
        },
    ];
    let tests = [
        Step {
            tier: Tier::Full,
            needs: vec![has_deny(), (cargo(&["deny", "fetch", "db"]), "the list of advisories cannot be fetched")],
            ..Step::new("advisories", "known faults of the dependencies, against deny.toml", [cargo(&["deny", "check", "advisories"])])
        },
        Step { tier: Tier::Quick, ..tests("tests", Flavour::Production, tier) },
        Step { tier: Tier::Full, ..tests("tests-sim", Flavour::Simulation, tier.max(Tier::Default)) },
        sweep(tier, wall.or(full.then_some(FRESH_SWEEP_SECONDS)).filter(|seconds| *seconds > 0)),
        processes(full),
        Step {
            tier: Tier::Full,
            needs: vec![has_npm(), (with(Command::new("chromium"), &["--version"]), "chromium is not installed")],
            build: Some(chaos::build(true)),
            ..Step::within(
                cases::SLOW_TIME_MAX,
                "console",
                "the console in headless Chromium",
                [ci(&["console", "--binary", &binary.to_string_lossy()])],
            )
        },
        Step {
            tier: Tier::Full,
            build: Some(ci(&["planted", "build", "--bin", "sim", "--bin", "drills", "--test", "processes"])),
            ..Step::new("bugs", "the planted bugs of docs/invariants.md are found", [ci(&["invariant-bugs"])])
        },
    ];
    Ok(lints.into_iter().map(|step| Step { is_lint: true, tier: Tier::Full, ..step }).chain(tests).collect())
}

fn clippy(flavour: Flavour) -> Command {
    let mut command = with(workspace::cargo(flavour), &["clippy", "--all-targets"]);
    match flavour {
        Flavour::Production => command.args(["--workspace", "--all-features"]),
        Flavour::Simulation => {
            command.args(["--profile=sim", "--no-deps"]).args(WITH_SIMULATED_CODE.map(|(name, _)| format!("--package={name}")))
        }
    };
    with(command, &["--", "--deny", "warnings"])
}

fn tests(name: &'static str, flavour: Flavour, tier: Tier) -> Step {
    let what = match (flavour, tier) {
        (Flavour::Simulation, _) => "tests inside the simulator",
        (_, Tier::Quick) => "the real binary: S3 requests, kills, three zones and released data",
        (_, Tier::Default) => "tests, production, without the slow ones",
        (_, Tier::Full) => "tests, production",
    };
    // Rustdoc reads every crate once more, for a handful of examples.
    let examples = (tier == Tier::Full).then(|| with(workspace::tests(flavour, "test"), &["--doc"]));
    let mut step = Step::within(cases::TIME_MAX, name, what, examples);
    let run: Action = Box::new(move |log, journal| {
        let runner = Runner {
            jobs: parallel::processors() + if flavour == Flavour::Production { EXTRA_JOBS } else { 0 },
            environment: if tier == Tier::Full { |command| command.env(FRESH_SEEDS, "1") } else { |command| command },
        };
        runner.run(&cases::of_crates(flavour, tier)?, log, journal)
    });
    step.actions.insert(0, run);
    Step { build: Some(cases::build(flavour, tier)), builds_early: true, is_simulated: flavour == Flavour::Simulation, ..step }
}

fn sweep(tier: Tier, wall: Option<u32>) -> Step {
    let sweep = |arguments: &[&str], json| with(Command::new(workspace::simulator()), &[&["sweep"], arguments, &["--json", json]].concat());
    let full = tier == Tier::Full;
    let mut what = format!("simulation: {}", if full { "the full suite" } else { "the canaries, a replay, and the runs of each change" });
    let mut commands = Vec::new();
    if let Some(wall) = wall {
        what += &format!("; new seeds for {wall} s");
        commands.push(sweep(&["all", "--commit", "--fresh", "--wall", &wall.to_string()], "target/ci/sweep-fresh.json"));
    }
    if let Some(wall) = wall.filter(|_| full) {
        what += "; the swarm for as long";
        commands.push(sweep(&["swarm", "--fresh", "--wall", &wall.to_string()], "target/ci/sweep-swarm.json"));
    }
    let mut step = Step::new("sweep", &what, commands);
    let runner = Runner { jobs: parallel::processors(), environment: cases::with_fixed_seeds };
    step.actions.insert(0, Box::new(move |log, journal| runner.run(&cases::of_sweep(tier)?, log, journal)));
    Step { build: Some(workspace::build_simulator_and_drills()), builds_early: true, is_simulated: true, ..step }
}

fn processes(full: bool) -> Step {
    let scenarios = |arguments: &[&str]| with(chaos::program(), &[arguments, &CHAOS].concat());
    let mut what = "real processes: the scenario smoke".to_owned();
    let mut commands = vec![scenarios(&["smoke"])];
    if full {
        what += ", one sequence of the operator, the canary, and scenarios for five minutes";
        commands.extend([with(chaos::program(), &OPERATOR), scenarios(&["--minutes", "5", "--canary"])]);
    }
    let limit = if full { cases::SLOW_TIME_MAX } else { cases::TIME_MAX };
    Step { build: Some(chaos::build(true)), builds_early: true, ..Step::within(limit, "chaos", &what, commands) }
}

/// `command` with more arguments, at the root.
fn with(mut command: Command, arguments: &[&str]) -> Command {
    command.current_dir(workspace::root()).args(arguments);
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::Tree;

    #[test]
    fn each_build_starts_once_beside_a_step_of_the_other_folder() {
        let mut steps = all(Tier::Default, None).unwrap();
        steps.retain(|step| step.is_lint || step.tier <= Tier::Default);
        let mut pairs = Vec::new();
        while !steps.is_empty() {
            let current = steps.remove(0);
            pairs.extend(take_early_build(&current, &mut steps).map(|early| (current.name, early.name)));
        }
        assert_eq!(pairs, [("fmt", "clippy-sim"), ("clippy-sim", "tests"), ("tests", "sweep"), ("sweep", "chaos")]);
    }

    #[test]
    fn all_code_that_only_the_simulation_has_is_linted() {
        let is_simulated = |line: &str| line.contains("cfg") && line.replace("not(madsim)", "").contains("madsim");
        for (path, text) in Tree::read(workspace::root()).unwrap().files() {
            if path.ends_with(".rs") && !path.starts_with("ci/") && text.lines().any(is_simulated) {
                assert!(WITH_SIMULATED_CODE.iter().any(|(_, folder)| path.starts_with(folder)), "{path}");
            }
        }
    }
}
