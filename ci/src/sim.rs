//! `cargo sim ...`: build the simulator in its own flavour and pass everything on. A command that needs planted bugs gets the
//! simulator of the copy that has them.

use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use crate::planted::{PlantedTree, copy};
use crate::{children, parallel, workspace};

/// Says where the code of each drill is.
const DRILLS: &str = "sim/lists/drills.md";
/// A build says what it is at, this often.
const PROGRESS_EVERY: Duration = Duration::from_secs(15);

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let (bugs, _) = take_values(arguments, "--bug", |_| true);
    if !workspace::wants_help(arguments) {
        if arguments.first().is_some_and(|command| command == "bugs") {
            return hunt(arguments);
        }
        if !bugs.is_empty() {
            return with_bugs(&PlantedTree::read()?, &bugs, arguments);
        }
    }
    let list = workspace::root().join(DRILLS);
    let list = std::fs::read_to_string(&list).map_err(|error| format!("{}: {error}", list.display()))?;
    let (mut build, program) = if is_crate_drill(arguments, &list) {
        (workspace::build_crate_drills(), workspace::simulator().with_file_name("crate-drills"))
    } else if needs_drills(arguments) {
        (workspace::build_simulator_and_drills(), workspace::simulator())
    } else {
        (workspace::build_simulator(), workspace::simulator())
    };
    let started = Instant::now();
    let show = || {
        let progress = children::building().unwrap_or_else(|| "waiting for cargo: a download, a build script or another build".to_owned());
        eprintln!("cargo sim: {:>4} s  {progress}", started.elapsed().as_secs());
    };
    let built = parallel::meanwhile(PROGRESS_EVERY, show, || workspace::run(build.arg("--quiet")))?;
    if !built.success() {
        return Ok(workspace::exit_code(built));
    }
    // In the caller's folder: arguments may name files.
    Ok(workspace::exit_code(workspace::run(Command::new(program).args(arguments))?))
}

/// Whether the command runs one drill whose code the `list` of drills places in `crate-drills`. That program needs no build of the node.
fn is_crate_drill(arguments: &[String], list: &str) -> bool {
    matches!(arguments, [command, name, ..] if command == "drill" && list.contains(&format!("\n| `{name}` | `crate-drills/")))
}

/// Whether the command can run a drill. A needless yes costs a build; a wrong no would run the drills of an older build.
fn needs_drills(arguments: &[String]) -> bool {
    let names_drills = |argument: &String| matches!(argument.split('=').next(), Some("drill" | "--drill" | "all" | "--suite" | "test"));
    !workspace::wants_help(arguments) && arguments.iter().any(names_drills)
}

/// `cargo sim bugs`. A stale bug counts as not found, and does not keep the others from being hunted.
fn hunt(arguments: &[String]) -> Result<ExitCode, String> {
    let planted = PlantedTree::read()?;
    if arguments.iter().any(|argument| argument == "--list") {
        planted.places().iter().for_each(|(name, place)| println!("{name:40} {place}"));
        planted.stale().values().for_each(|line| eprintln!("{line}"));
        return Ok(ExitCode::SUCCESS);
    }
    let (mut stale, arguments) = take_values(arguments, "--only", |name| planted.stale().contains_key(name));
    let (only, _) = take_values(&arguments, "--only", |_| true);
    let wants_all = only.is_empty() && stale.is_empty();
    if wants_all {
        stale.extend(planted.stale().keys().cloned());
    }
    let hunted = if wants_all || !only.is_empty() { with_bugs(&planted, &only, &arguments)? } else { ExitCode::FAILURE };
    stale.iter().for_each(|name| println!("{}", planted.stale()[name]));
    Ok(if stale.is_empty() { hunted } else { ExitCode::FAILURE })
}

/// Runs the simulator of the copy. A wrong name among `bugs` is refused before the build.
fn with_bugs(planted: &PlantedTree, bugs: &[String], arguments: &[String]) -> Result<ExitCode, String> {
    bugs.iter().try_for_each(|name| planted.require(name))?;
    planted.build_simulator()?;
    Ok(workspace::exit_code(workspace::run(copy::simulator().args(arguments))?))
}

/// The values of `flag` that are `wanted`, and the arguments without them.
fn take_values(arguments: &[String], flag: &str, wanted: impl Fn(&str) -> bool) -> (Vec<String>, Vec<String>) {
    let (mut values, mut rest) = (Vec::new(), Vec::new());
    let mut arguments = arguments.iter().map(String::as_str).peekable();
    while let Some(argument) = arguments.next() {
        let value = match argument.strip_prefix(flag) {
            Some("") => arguments.next_if(|value| wanted(value)),
            Some(joined) => joined.strip_prefix('=').filter(|value| wanted(value)),
            None => None,
        };
        match value {
            Some(value) => values.push(value.to_owned()),
            None => rest.push(argument.to_owned()),
        }
    }
    (values, rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_can_run_a_drill_build_the_drills() {
        let needs = |line: &str| needs_drills(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(
            ["drill slot --seed 1", "diff --drill=slot --seed 1", "sweep smoke all", "sweep --suite quick", "test"].map(needs),
            [true; 5]
        );
        assert_eq!(["run smoke --seed 1", "swarm --wall 9", "sweep all-power-lost", "drill --help"].map(needs), [false; 4]);
    }

    #[test]
    fn only_one_drill_of_a_single_crate_does_without_the_simulator() {
        let list = std::fs::read_to_string(workspace::root().join(DRILLS)).unwrap();
        let is_short = |line: &str| is_crate_drill(&line.split(' ').map(str::to_owned).collect::<Vec<_>>(), &list);
        assert_eq!(["drill rows --seed 1", "drill slot --seed 1 --log info"].map(is_short), [true; 2]);
        assert_eq!(["drill store --seed 1", "drill row --seed 1", "drill", "run rows --seed 1"].map(is_short), [false; 4]);
    }

    #[test]
    fn values_are_taken_in_both_spellings() {
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let taken = take_values(&words("run --bug a --bugs x --bug=b --bug kept --bug"), "--bug", |name| name != "kept");
        assert_eq!(taken, (words("a b"), words("run --bugs x --bug kept --bug")));
    }
}
