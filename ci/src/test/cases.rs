//! [`Case`]: one test of a program that takes the arguments of Rust's test harness, and which of them a [`Tier`] runs.
//!
//! Always holds: each tier has all tests of the tier below, and the full one has all but the measurements marked `#[ignore]`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::workspace::{self, Flavour};

/// The tests of the real binary.
const OF_PROCESSES: &str = "keepstone::integration";
/// Their modules in [`Tier::Quick`].
const QUICK: [&str; 6] = ["s3", "versions", "workloads", "kill", "zones", "released"];
/// Names the sweep's tests in [`Tier::Default`].
const SWEEP_LIST: &str = "chaos-scenarios/each-change.txt";
/// In the name of a test that only [`Tier::Full`] runs.
const SLOW: &str = "slow::";
/// These end a hang. They are far above what a test takes on a busy machine.
pub const TIME_MAX: Duration = Duration::from_mins(15);
pub const SLOW_TIME_MAX: Duration = Duration::from_mins(30);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Tier {
    Quick,
    #[default]
    Default,
    Full,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Binary {
    /// `PACKAGE`, `PACKAGE::TEST` or `PACKAGE::bin/NAME`.
    pub id: String,
    pub path: PathBuf,
    /// They come before those of the harness.
    pub arguments: &'static [&'static str],
    /// Of its package. Tests run there.
    pub folder: PathBuf,
}

#[derive(Debug)]
pub struct Case {
    pub binary: Binary,
    pub name: String,
    pub time_max: Duration,
}

impl Tier {
    /// What follows `cargo ci test`.
    pub fn flag(self) -> &'static str {
        match self {
            Tier::Quick => " --quick",
            Tier::Default => "",
            Tier::Full => " --full",
        }
    }
}

impl Binary {
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.folder).args(self.arguments);
        command
    }

    /// The test binary that a JSON message of cargo announces, if any.
    fn parse(message: &str) -> Option<Binary> {
        let message = serde_json::from_str::<Value>(message).ok().filter(|message| message["profile"]["test"] == true)?;
        let folder = Path::new(message["manifest_path"].as_str()?).parent()?.to_owned();
        // `URL#NAME@VERSION`, without the name if it is that of the folder.
        let named = message["package_id"].as_str()?.rsplit_once('#')?.1.split_once('@');
        let package = named.map(|(name, _)| name).or(folder.file_name()?.to_str())?;
        let id = match (message["target"]["kind"][0].as_str()?, message["target"]["name"].as_str()?) {
            ("lib", _) => package.to_owned(),
            ("test", name) => format!("{package}::{name}"),
            (kind, name) => format!("{package}::{kind}/{name}"),
        };
        Some(Binary { id, path: message["executable"].as_str()?.into(), arguments: &[], folder })
    }
}

impl Case {
    pub fn title(&self) -> String {
        format!("{} {}", self.binary.id, self.name)
    }
}

/// Builds the test binaries of `tier`.
pub fn build(flavour: Flavour, tier: Tier) -> Command {
    let mut command = workspace::tests(flavour, "test");
    command.arg("--no-run").args((tier == Tier::Quick).then_some("--test=integration"));
    command
}

/// The tests of the crates. Those of the real binary take longest, so they come first.
pub fn of_crates(flavour: Flavour, tier: Tier) -> Result<Vec<Case>, String> {
    let messages = workspace::output(build(flavour, tier).arg("--message-format=json"))?;
    let mut binaries: Vec<Binary> = messages.lines().filter_map(Binary::parse).collect();
    binaries.sort_by_key(|binary| (binary.id != OF_PROCESSES, binary.id.clone()));
    let mut cases = Vec::new();
    for binary in binaries {
        let ignored = list(binary.command().arg("--ignored"))?;
        let is_wanted = |name: &String| !ignored.contains(name) && (tier == Tier::Full || !name.contains(SLOW));
        cases.extend(list(&mut binary.command())?.into_iter().filter(is_wanted).map(|name| {
            let time_max = if name.contains(SLOW) { SLOW_TIME_MAX } else { TIME_MAX };
            Case { binary: binary.clone(), name, time_max }
        }));
    }
    if tier == Tier::Quick { below(cases, &QUICK).map_err(|reason| format!("{}: {reason}", file!())) } else { Ok(cases) }
}

/// The tests of `cargo test -p sim`. That command lists them; the simulator runs them without cargo.
pub fn of_sweep(tier: Tier) -> Result<Vec<Case>, String> {
    let (path, folder) = (workspace::simulator(), workspace::root().to_owned());
    let binary = Binary { id: "sim::sweep".to_owned(), path, arguments: &["test", "--include-ignored"], folder };
    let mut cargo = workspace::cargo(Flavour::Production);
    cargo.args(["test", "--package=sim", "--test=sweep", "--"]).args((tier == Tier::Full).then_some("--include-ignored"));
    let time_max = if tier == Tier::Full { SLOW_TIME_MAX } else { TIME_MAX };
    let cases = list(with_fixed_seeds(&mut cargo))?.into_iter().map(|name| Case { binary: binary.clone(), name, time_max }).collect();
    if tier == Tier::Full {
        return Ok(cases);
    }
    let text = std::fs::read_to_string(workspace::root().join(SWEEP_LIST)).map_err(|error| format!("{SWEEP_LIST}: {error}"))?;
    let paths: Vec<&str> = text.lines().filter_map(|line| line.split('#').next()).flat_map(str::split_whitespace).collect();
    below(cases, &paths).map_err(|reason| format!("{SWEEP_LIST}: {reason}"))
}

/// Keeps the caller's variables from replacing the seeds of the suites.
pub fn with_fixed_seeds(sweep: &mut Command) -> &mut Command {
    sweep.env_remove("KEEPSTONE_SEED").env_remove("KEEPSTONE_SEEDS")
}

fn list(harness: &mut Command) -> Result<Vec<String>, String> {
    let listed = workspace::output(harness.args(["--list", "--format=terse"]).stdin(Stdio::null()))?;
    let name = |line: &str| line.strip_suffix(": test").map(str::to_owned).ok_or_else(|| format!("{harness:?} lists `{line}`, not a test"));
    listed.lines().map(name).collect()
}

/// The cases that `paths` name, or whose modules they name. Fails for a path without a case, so that a rename drops no test.
fn below(mut cases: Vec<Case>, paths: &[&str]) -> Result<Vec<Case>, String> {
    let has = |path: &str, case: &Case| case.name.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"));
    if let Some(path) = paths.iter().find(|path| !cases.iter().any(|case| has(path, case))) {
        return Err(format!("`{path}` names no test; correct or remove it"));
    }
    cases.retain(|case| paths.iter().any(|path| has(path, case)));
    Ok(cases)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: &str = r#"{"package_id":"path+file:///a#1.0.0","manifest_path":"/a/Cargo.toml","target":{"name":"b","kind":["test"]},
        "profile":{"test":true},"executable":"/t/b-1"}"#;

    #[test]
    fn only_test_binaries_are_taken_from_the_messages_of_cargo() {
        assert_eq!(Binary::parse(MESSAGE), Some(Binary { id: "a::b".into(), path: "/t/b-1".into(), arguments: &[], folder: "/a".into() }));
        assert_eq!(Binary::parse(&MESSAGE.replace("#1", "#c@1").replace("[\"test", "[\"bin")).unwrap().id, "c::bin/b");
        assert_eq!(Binary::parse(&MESSAGE.replace("true", "false")), None);
    }

    #[test]
    fn a_list_names_whole_modules_and_none_that_is_gone() {
        let case = |name: &str| Case { binary: Binary::parse(MESSAGE).unwrap(), name: name.to_owned(), time_max: TIME_MAX };
        let chosen = |paths: &[&str]| below(["a::x", "ab::x", "c::seed_1", "c::seed_12"].map(case).into(), paths);
        assert!(chosen(&["a", "c::seed_1"]).unwrap().iter().map(|case| &case.name).eq(["a::x", "c::seed_1"]));
        assert!(chosen(&["a", "b"]).unwrap_err().starts_with("`b` names no test"));
    }
}
