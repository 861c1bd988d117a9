//! What a release must pass, as `docs/testing/release.md` lists it, and the command of each part.
//!
//! The *gate* is the parts that run unless others are named. The long runs under seeds belong to `cargo ci fuzz`, and run here only by name.
//!
//! Always holds: no part takes a seed or its number of runs from the clock, the commit or the caller's environment.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::last_release::released;
use crate::test::{Tier, steps};
use crate::workspace::{self, Flavour};
use crate::{chaos, clients, platforms, server};

/// Of every run that takes one.
const SEED: &str = "1";
/// An interruption loses a whole sweep, so that of all scenarios is divided.
const SCENARIO_SLICES: u8 = 4;
/// About half a processor hour on a slow machine.
const SWARM_SEEDS: &str = "60";
/// It sends the largest object that one PUT takes. The other clients stop just above what a server may keep in memory.
const LARGEST_CLIENT: &str = "boto3";
const OTHER_CLIENTS_SIZE_MAX: &str = "512MiB";
/// The operator's named sequences.
const SEQUENCES: [&str; 7] =
    ["nodes-added", "drives-edited", "node-only-listed", "machines-renewed", "unedited", "replacements", "upgrade"];

pub struct Part {
    pub name: String,
    pub kind: Kind,
    pub is_in_gate: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Step(&'static str),
    /// The tests of this program.
    OwnTests,
    /// The full suite of the simulator.
    Suite,
    /// One slice, from 1.
    Scenarios(u8),
    Swarm,
    Package,
    Chaos,
    Soak,
    /// A named sequence, or the one that the seed draws.
    Operator(Option<&'static str>),
    Accidents,
    Client(&'static str),
    Platform(&'static str),
}

/// In the order in which they run unless they are named.
pub fn all() -> Result<Vec<Part>, String> {
    let gate = |name: &str, kind| Part { name: name.to_owned(), kind, is_in_gate: true };
    let by_name = |name: &str, kind| Part { is_in_gate: false, ..gate(name, kind) };
    // The planted bugs test the checks, not the product, and need a build of their own.
    let step = |name| Part { is_in_gate: name != "bugs", ..gate(&format!("test/{name}"), Kind::Step(name)) };
    let mut all: Vec<Part> = steps::all(Tier::Full, None)?.iter().map(|each| step(each.name)).collect();
    all.push(gate("package", Kind::Package));
    all.extend(SEQUENCES.map(|name| gate(&format!("operator/{name}"), Kind::Operator(Some(name)))));
    all.extend(clients::CLIENTS.map(|name| gate(&format!("clients/{name}"), Kind::Client(name))));
    all.extend(platforms::PLATFORMS.map(|name| gate(&format!("platforms/{name}"), Kind::Platform(name))));
    all.extend([by_name("test/ci", Kind::OwnTests), by_name("suite", Kind::Suite)]);
    all.extend((1..=SCENARIO_SLICES).map(|slice| by_name(&format!("scenarios/slice-{slice}"), Kind::Scenarios(slice))));
    all.extend([by_name("swarm", Kind::Swarm), by_name("chaos", Kind::Chaos), by_name("soak", Kind::Soak)]);
    all.extend([by_name("operator/drawn", Kind::Operator(None)), by_name("operator/accidents", Kind::Accidents)]);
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
            Kind::Suite => "sweep",
            _ => self.name.rsplit('/').next().unwrap_or(&self.name),
        }
    }

    /// Builds what the part needs, and returns its command. `ci` is this program.
    pub fn prepare(&self, ci: &Path) -> Result<Command, String> {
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
                &[&["sweep", "--from", SEED, "--limit", "1800", "--unguided", "--no-past"], arguments].concat(),
            ))
        };
        let mut command = match self.kind {
            // With `--full`, these two steps would also make the long runs that `suite` and `chaos` have.
            Kind::Step("chaos") => chaos(&["smoke", "--seed", SEED, "--no-calm", "--canary", "--or-skip"])?,
            Kind::Step("sweep") => command(ci, &["test", "--only", "sweep"]),
            // `--wall 0` leaves out the sweeps under new seeds.
            Kind::Step(name) => command(ci, &["test", "--full", "--wall", "0", "--only", name]),
            Kind::Suite => command(ci, &["test", "--full", "--wall", "0", "--only", "sweep"]),
            Kind::OwnTests => {
                let mut cargo = workspace::cargo(Flavour::Production);
                cargo.args(["test", "--package", "ci"]);
                cargo
            }
            Kind::Scenarios(slice) => sweep(&["all", "--seeds", "1", "--slice", &format!("{slice}/{SCENARIO_SLICES}")])?,
            Kind::Swarm => sweep(&["swarm", "--seeds", SWARM_SEEDS])?,
            Kind::Package => on_dist(command(ci, &["package"]))?,
            Kind::Chaos => chaos(&["--seed", SEED, "--or-skip"])?,
            Kind::Soak => chaos(&["soak", "--seed", SEED, "--or-skip"])?,
            Kind::Operator(Some("upgrade")) => chaos(&["operator", "upgrade", "--or-skip", "--released", &released()?.to_string_lossy()])?,
            Kind::Operator(Some(name)) => chaos(&["operator", name, "--or-skip"])?,
            Kind::Accidents => {
                chaos(&["accidents", "--seed", SEED, "--draws", "60", "--or-skip", "--released", &released()?.to_string_lossy()])?
            }
            Kind::Operator(None) => chaos(&["operator", "--seed", SEED, "--or-skip"])?,
            Kind::Client(LARGEST_CLIENT) => on_dist(command(ci, &["clients", "--only", LARGEST_CLIENT]))?,
            Kind::Client(name) => on_dist(command(ci, &["clients", "--only", name, "--max-size", OTHER_CLIENTS_SIZE_MAX]))?,
            Kind::Platform(name) => on_dist(command(ci, &["platforms", "--only", name]))?,
        };
        if self.kind == Kind::Step("tests") {
            command.env("KEEPSTONE_RELEASED", released()?);
        }
        // Property tests would draw their seeds under `--full`, and some tests and clients would take the caller's.
        command.env("KEEPSTONE_SEED", SEED).env_remove("KEEPSTONE_SEEDS");
        Ok(command)
    }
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
    fn the_steps_of_the_gate_get_a_fixed_seed_and_no_time_for_new_ones() {
        let prepare = |name: &str| all().unwrap().iter().find(|part| part.name == name).unwrap().prepare(Path::new("ci")).unwrap();
        assert!(prepare("test/sweep").get_args().eq(["test", "--only", "sweep"]));
        let tests = prepare("test/tests-sim");
        assert!(tests.get_args().eq(["test", "--full", "--wall", "0", "--only", "tests-sim"]));
        assert!(tests.get_envs().any(|variable| variable == ("KEEPSTONE_SEED".as_ref(), Some(SEED.as_ref()))));
    }
}
