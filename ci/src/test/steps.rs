//! The steps of `cargo ci test`, in the order in which it is cheapest to fail.
//!
//! Always holds: without `--full` or `--wall`, no step takes its seeds or its number of runs from the clock or the commit.

use std::process::Command;

use super::binaries;
use super::log::Log;
use crate::chaos;
use crate::workspace::{self, Flavour};

/// Wall time of the sweep under new seeds.
const FRESH_SWEEP_SECONDS: u32 = 120;
/// The seed is fixed and the calm phase is left out, so that the step is red for a change, not for a new plan or a busy machine.
const CHAOS: [&str; 4] = ["--seed", "1", "--no-calm", "--or-skip"];
/// Short, and it has a wiped drive, edited files, nodes that must be refused and a command.
const OPERATOR: [&str; 3] = ["operator", "nodes-added", "--or-skip"];

/// Writes to the log, and returns whether it succeeded.
pub type Action = Box<dyn FnOnce(&Log) -> Result<bool, String>>;

#[derive(Default)]
pub struct Step {
    pub name: &'static str,
    pub what: String,
    /// It runs only with `--full`, or if it is named.
    pub full_only: bool,
    /// It runs only with `--lints` or `--full`, or if it is named.
    pub is_lint: bool,
    /// All must succeed for the step to be possible on this machine; each with what is missing if it does not. Nothing is installed.
    pub needs: Vec<(Command, &'static str)>,
    /// Builds what the actions need.
    pub build: Option<Command>,
    /// The build starts with the step before, and takes the processor time which that leaves.
    pub builds_early: bool,
    /// Run one after the other while they succeed.
    pub actions: Vec<Action>,
}

impl Step {
    pub fn new(name: &'static str, what: &str, commands: impl IntoIterator<Item = Command>) -> Step {
        let actions = commands.into_iter().map(|command| Box::new(|log: &Log| log.run(command)) as Action).collect();
        Step { name, what: what.to_owned(), actions, ..Step::default() }
    }
}

/// All steps. `wall` adds a sweep of so many seconds under new seeds.
pub fn all(full: bool, wall: Option<u32>) -> Result<Vec<Step>, String> {
    let this = std::env::current_exe().map_err(|error| format!("where this program lies: {error}"))?;
    let ci = |arguments: &[&str]| with(Command::new(&this), arguments);
    let cargo = |arguments: &[&str]| with(workspace::cargo(Flavour::Production), arguments);
    let has_deny = || (cargo(&["deny", "--version"]), "cargo-deny is not installed (`cargo install --locked cargo-deny`)");
    let has_npm = || (with(Command::new("npm"), &["--version"]), "npm is not installed");
    let simulated = |argument| with(workspace::tests(Flavour::Simulation, "test"), &[argument]);
    let mut run_simulated = simulated("--no-fail-fast");
    run_simulated.envs(full.then_some((binaries::FRESH_SEEDS, "1")));
    let binary = workspace::target(Flavour::Production).join("debug/keepstone");
    let lints = [
        Step::new("fmt", "formatting", [cargo(&["fmt", "--all", "--check"])]),
        Step::new("edges", "dependencies between crates, what sources may name, anchors of planted bugs", [ci(&["edges"])]),
        Step { needs: vec![has_npm()], ..Step::new("scripts", "lints and types of the console's scripts", [ci(&["console", "--lint"])]) },
        Step {
            needs: vec![has_deny()],
            ..Step::new("licences", "licences of the dependencies, against deny.toml", [cargo(&["deny", "check", "licenses"])])
        },
        Step {
            full_only: true,
            needs: vec![has_deny(), (cargo(&["deny", "fetch", "db"]), "the list of advisories cannot be fetched")],
            ..Step::new("advisories", "known faults of the dependencies, against deny.toml", [cargo(&["deny", "check", "advisories"])])
        },
        Step::new("clippy", "clippy, production", [clippy(Flavour::Production, &["--all-features"])]),
        // Production clippy sees none of the code under `cfg(madsim)`.
        Step::new("clippy-sim", "clippy, simulation", [clippy(Flavour::Simulation, &[])]),
    ];
    let tests = [
        tests(full),
        Step {
            full_only: true,
            build: Some(simulated("--no-run")),
            builds_early: true,
            ..Step::new("tests-sim", "tests inside the simulator", [run_simulated])
        },
        sweep(full, wall.or(full.then_some(FRESH_SWEEP_SECONDS)).filter(|seconds| *seconds > 0)),
        processes(full),
        Step {
            full_only: true,
            needs: vec![has_npm(), (with(Command::new("chromium"), &["--version"]), "chromium is not installed")],
            build: Some(chaos::build(true)),
            ..Step::new("console", "the console in headless Chromium", [ci(&["console", "--binary", &binary.to_string_lossy()])])
        },
        Step {
            full_only: true,
            build: Some(ci(&["planted", "build", "--bin", "sim", "--bin", "drills", "--test", "processes"])),
            ..Step::new("bugs", "the planted bugs of docs/invariants.md are found", [ci(&["invariant-bugs"])])
        },
    ];
    Ok(lints.into_iter().map(|step| Step { is_lint: true, ..step }).chain(tests).collect())
}

fn clippy(flavour: Flavour, features: &[&str]) -> Command {
    let arguments = [&["clippy"], workspace::selection(flavour), features, &["--all-targets", "--", "--deny", "warnings"]];
    with(workspace::cargo(flavour), &arguments.concat())
}

fn tests(full: bool) -> Step {
    let cargo = |argument| with(workspace::tests(Flavour::Production, "test"), &[argument]);
    let mut step =
        Step::new("tests", if full { "tests, production" } else { "tests, production, without the slow ones" }, [cargo("--doc")]);
    step.actions.insert(0, Box::new(move |log| binaries::run(log, full)));
    Step { build: Some(cargo("--no-run")), ..step }
}

fn sweep(full: bool, wall: Option<u32>) -> Step {
    let sweep = |arguments: &[&str], json| with(Command::new(workspace::simulator()), &[&["sweep"], arguments, &["--json", json]].concat());
    let (suite, scenarios) = if full { ("full", "every scenario") } else { ("quick", "the listed scenarios") };
    let mut what = format!("simulation: past failures, canaries, {scenarios}, fixed seeds of the swarm, each drill");
    let mut commands = vec![sweep(&["--suite", suite], "target/ci/sweep.json")];
    if let Some(wall) = wall {
        what += &format!("; new seeds for {wall} s");
        commands.push(sweep(&["all", "--commit", "--fresh", "--wall", &wall.to_string()], "target/ci/sweep-fresh.json"));
    }
    if let Some(wall) = wall.filter(|_| full) {
        what += "; the swarm for as long";
        commands.push(sweep(&["swarm", "--fresh", "--wall", &wall.to_string()], "target/ci/sweep-swarm.json"));
    }
    commands.extend(full.then(|| with(workspace::tests(Flavour::Production, "test"), &["--test", binaries::SWEEP])));
    Step { build: Some(workspace::build_simulator_and_drills()), builds_early: true, ..Step::new("sweep", &what, commands) }
}

fn processes(full: bool) -> Step {
    let scenarios = |arguments: &[&str]| with(chaos::program(), &[arguments, &CHAOS].concat());
    let mut what = "real processes: the scenario smoke".to_owned();
    let mut commands = vec![scenarios(&["smoke"])];
    if full {
        what += ", one sequence of the operator, the canary, and scenarios for five minutes";
        commands.extend([with(chaos::program(), &OPERATOR), scenarios(&["--minutes", "5", "--canary"])]);
    }
    Step { build: Some(chaos::build(true)), ..Step::new("chaos", &what, commands) }
}

/// `command` with more arguments, at the root.
fn with(mut command: Command, arguments: &[&str]) -> Command {
    command.current_dir(workspace::root()).args(arguments);
    command
}
