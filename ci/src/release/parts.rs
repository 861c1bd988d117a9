//! What a release must pass, as `docs/testing/release.md` lists it, and the command of each part.
//!
//! Always holds: a draw fixes which runs a command makes. No clock ends a command with new seeds early, so a replay reaches the failure.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::record::{Entry, NO_DRAW};
use crate::last_release::released;
use crate::test::{Tier, steps};
use crate::tree::Tree;
use crate::workspace::{self, Flavour};
use crate::{chaos, clients, platforms, server};

/// An interruption loses a whole sweep, so that of all scenarios is divided.
const SCENARIO_SLICES: u8 = 4;
/// Seeds of one slice of the swarm: about half of its processor hour on a slow machine.
const SWARM_SEEDS: &str = "60";
const SWARM_SUMMARY: &str = "swarm.json";
/// It sends the largest object that one PUT takes. The other clients stop just above what a server may keep in memory.
const LARGEST_CLIENT: &str = "boto3";
const OTHER_CLIENTS_SIZE_MAX: &str = "512MiB";
/// The operator's named sequences.
const SEQUENCES: [&str; 7] =
    ["nodes-added", "drives-edited", "node-only-listed", "machines-renewed", "unedited", "replacements", "upgrade"];

pub struct Part {
    pub name: String,
    pub need: Need,
    pub kind: Kind,
}

/// How much of a part must pass.
#[derive(Clone, Copy)]
pub enum Need {
    Runs(usize),
    Seconds(u64),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Step(&'static str),
    /// The tests of this program.
    OwnTests,
    /// One slice, from 1.
    Scenarios(u8),
    Swarm,
    Package,
    Chaos,
    Soak,
    /// A named sequence, or a drawn one.
    Operator(Option<&'static str>),
    Accidents,
    Client(&'static str),
    Platform(&'static str),
}

/// In the order in which they run unless they are named.
pub fn all() -> Result<Vec<Part>, String> {
    let part = |name: &str, need, kind| Part { name: name.to_owned(), need, kind };
    let once = |name: &str, kind| part(name, Need::Runs(1), kind);
    let mut all: Vec<Part> =
        steps::all(Tier::Full, None, true)?.iter().map(|step| once(&format!("test/{}", step.name), Kind::Step(step.name))).collect();
    all.push(once("test/ci", Kind::OwnTests));
    all.extend((1..=SCENARIO_SLICES).map(|slice| once(&format!("scenarios/slice-{slice}"), Kind::Scenarios(slice))));
    all.push(part("swarm", Need::Seconds(3600), Kind::Swarm));
    all.extend([once("package", Kind::Package), part("chaos", Need::Seconds(30 * 60), Kind::Chaos), once("soak", Kind::Soak)]);
    all.extend(SEQUENCES.map(|name| once(&format!("operator/{name}"), Kind::Operator(Some(name)))));
    all.push(part("operator/drawn", Need::Runs(3), Kind::Operator(None)));
    all.push(once("operator/accidents", Kind::Accidents));
    all.extend(clients::CLIENTS.map(|name| once(&format!("clients/{name}"), Kind::Client(name))));
    all.extend(platforms::PLATFORMS.map(|name| once(&format!("platforms/{name}"), Kind::Platform(name))));
    Ok(all)
}

/// Holds the logs and the record.
pub fn folder() -> PathBuf {
    workspace::root().join("target/ci/release")
}

impl Part {
    /// `test` names all of `test/...`. The tests of the `upgrade` are among `test/tests`.
    pub fn is_named(&self, name: &str) -> bool {
        let name = if name == "upgrade" { "test/tests" } else { name };
        self.name.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Parts with the same lock share files, and cannot run side by side.
    pub fn lock_name(&self) -> &str {
        match self.kind {
            Kind::Client(_) => "clients",
            Kind::Platform(_) => "platforms",
            Kind::Step("scripts") => "console",
            _ => self.name.rsplit('/').next().unwrap_or(&self.name),
        }
    }

    /// The draw of a new run. Chaos takes one of the scenarios that `entries` have least often.
    pub fn draw(&self, seed: u64, entries: &[Entry]) -> Result<String, String> {
        Ok(match self.kind {
            Kind::Step("tests" | "tests-sim") | Kind::Scenarios(_) | Kind::Swarm | Kind::Operator(None) => seed.to_string(),
            Kind::Chaos => {
                let mut names = scenarios_on_processes(&Tree::read(workspace::root())?);
                let first = seed as usize % names.len();
                names.rotate_left(first);
                let runs = |name: &&String| entries.iter().filter(|entry| entry.draw.split(':').next() == Some(name.as_str())).count();
                format!("{}:{seed}", names.iter().min_by_key(runs).expect("the swarm is among them"))
            }
            _ => NO_DRAW.to_owned(),
        })
    }

    /// Builds what the part needs, and returns the command that runs `draw`. `ci` is this program.
    pub fn prepare(&self, draw: &str, ci: &Path) -> Result<Command, String> {
        let command = |program: &Path, arguments: &[&str]| {
            let mut command = Command::new(program);
            command.current_dir(workspace::root()).args(arguments);
            command
        };
        // All that takes a binary gets the one that is shipped.
        let on_dist = |mut command: Command| {
            command.arg("--binary").arg(server::build("dist", "keepstone")?);
            Ok::<_, String>(command)
        };
        let chaos = |arguments: &[&str]| {
            workspace::must("building chaos", &mut chaos::build(false))?;
            on_dist(command(Path::new(chaos::program().get_program()), arguments))
        };
        let sweep = |arguments: &[&str]| {
            workspace::must("building the simulator", &mut workspace::build_simulator_and_drills())?;
            Ok::<_, String>(command(
                &workspace::simulator(),
                &[&["sweep", "--from", draw, "--limit", "1800", "--unguided", "--no-past"], arguments].concat(),
            ))
        };
        let mut command = match self.kind {
            // The parts `chaos` and `operator` have the rest of this step.
            Kind::Step("chaos") => chaos(&["smoke", "--seed", "1", "--no-calm", "--canary", "--or-skip"])?,
            Kind::Soak => chaos(&["soak", "--or-skip"])?,
            // `scenarios` and `swarm` take the place of the sweeps that the clock ends.
            Kind::Step(name) => command(ci, &["test", "--full", "--wall", "0", "--only", name]),
            Kind::OwnTests => {
                let mut cargo = workspace::cargo(Flavour::Production);
                cargo.args(["test", "--package", "ci"]);
                cargo
            }
            Kind::Scenarios(slice) => sweep(&["all", "--seeds", "1", "--slice", &format!("{slice}/{SCENARIO_SLICES}")])?,
            Kind::Swarm => sweep(&["swarm", "--seeds", SWARM_SEEDS, "--json", &folder().join(SWARM_SUMMARY).to_string_lossy()])?,
            Kind::Package => on_dist(command(ci, &["package"]))?,
            Kind::Chaos => {
                let (scenario, seed) = draw.split_once(':').ok_or_else(|| format!("the record's draw {draw} is not SCENARIO:SEED"))?;
                chaos(&[scenario, "--seed", seed, "--or-skip"])?
            }
            Kind::Operator(Some("upgrade")) => chaos(&["operator", "upgrade", "--or-skip", "--released", &released()?.to_string_lossy()])?,
            Kind::Operator(Some(name)) => chaos(&["operator", name, "--or-skip"])?,
            Kind::Accidents => chaos(&["accidents", "--draws", "60", "--or-skip", "--released", &released()?.to_string_lossy()])?,
            Kind::Operator(None) => chaos(&["operator", "--seed", draw, "--or-skip"])?,
            Kind::Client(LARGEST_CLIENT) => on_dist(command(ci, &["clients", "--only", LARGEST_CLIENT]))?,
            Kind::Client(name) => on_dist(command(ci, &["clients", "--only", name, "--max-size", OTHER_CLIENTS_SIZE_MAX]))?,
            Kind::Platform(name) => on_dist(command(ci, &["platforms", "--only", name]))?,
        };
        if self.kind == Kind::Step("tests") {
            command.env("KEEPSTONE_RELEASED", released()?);
        }
        if matches!(self.kind, Kind::Step(_)) && draw != NO_DRAW {
            command.env("KEEPSTONE_SEED", draw);
        }
        Ok(command)
    }
}

/// The processor time of the seeds in the last slice of the swarm, without canaries, past failures and second runs.
pub fn swarm_seconds() -> Result<u64, String> {
    let path = folder().join(SWARM_SUMMARY);
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let summary: serde_json::Value = serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))?;
    let seeds = summary["runs"].as_array().into_iter().flatten().filter(|run| run["purpose"] == "seed");
    let seconds = seeds.filter_map(|run| run["processor_seconds"].as_f64()).sum::<f64>() as u64;
    if seconds == 0 { Err(format!("{} has no processor time of seeds", path.display())) } else { Ok(seconds) }
}

/// `swarm`, and the files that run on processes.
fn scenarios_on_processes(tree: &Tree) -> Vec<String> {
    let name = |(path, text): (&str, &str)| {
        let name = path.strip_prefix("chaos-scenarios/")?.strip_suffix(".toml")?;
        let scenario: toml::Table = text.parse().ok()?;
        scenario.get("runs_on")?.as_array()?.contains(&"processes".into()).then(|| name.to_owned())
    };
    tree.files().filter_map(name).chain(["swarm".to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_named_sequence_of_the_operator_is_a_part() {
        let lines = include_str!("../../chaos/src/operator/named.rs").lines().skip_while(|line| !line.starts_with("const NAMED"));
        assert!(lines.take_while(|line| *line != "];").filter_map(|line| line.split('"').nth(1)).eq(SEQUENCES));
    }

    #[test]
    fn chaos_draws_no_scenario_twice_before_it_has_drawn_all() {
        let (part, mut entries) = (Part { name: "chaos".into(), need: Need::Runs(1), kind: Kind::Chaos }, Vec::new());
        let names = scenarios_on_processes(&Tree::read(workspace::root()).unwrap());
        assert!(names.contains(&"smoke".into()) && !names.contains(&"lifecycle-rules".into()));
        entries
            .extend(names.iter().filter(|name| *name != "smoke").filter_map(|name| Entry::parse(&format!("1 a chaos {name}:1 passed 9"))));
        assert_eq!(part.draw(7, &entries).unwrap(), "smoke:7");
    }
}
