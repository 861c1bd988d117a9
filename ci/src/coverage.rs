//! `cargo ci coverage`: the lines of the product that no run of a sweep reaches. A bug there cannot be found, whatever the checks demand.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::workspace::{self, Flavour};

/// Enough to run each scenario once on two processors.
const SWEEP: [&str; 3] = ["all", "--wall", "900"];

/// What a sweep reached of one source file.
#[derive(Debug, Default, PartialEq, Eq)]
struct Lines {
    counted: usize,
    /// Numbers from 1.
    unreached: Vec<usize>,
}

/// `arguments` are those of `cargo sim sweep`.
pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let (tools, target) = (llvm_tools()?, workspace::target(Flavour::Production).join("coverage"));
    let mut build = workspace::cargo(Flavour::Simulation);
    build.env("CARGO_TARGET_DIR", &target).env("RUSTC_WORKSPACE_WRAPPER", workspace::root().join("ci/instrument.sh"));
    build.args(["build", "--profile", "sim", "--package", "sim", "--package", "drills", "--bins"]);
    workspace::must("building the simulator with counters", &mut build)?;

    let (simulator, counts, merged) = (target.join("sim/sim"), target.join("counts"), target.join("counts.profdata"));
    if counts.exists() {
        std::fs::remove_dir_all(&counts).map_err(|error| format!("{}: {error}", counts.display()))?;
    }
    let mut sweep = Command::new(&simulator);
    sweep.env("LLVM_PROFILE_FILE", counts.join("%4m.profraw")).arg("sweep");
    let swept = workspace::run(if arguments.is_empty() { sweep.args(SWEEP) } else { sweep.args(arguments) })?;
    if swept.code() == Some(2) {
        return Ok(workspace::exit_code(swept));
    }
    workspace::must(
        "merging the counts",
        Command::new(tools.join("llvm-profdata")).args(["merge", "-sparse", "-o"]).arg(&merged).arg(&counts),
    )?;
    let mut export = Command::new(tools.join("llvm-cov"));
    export.args(["export", "-format=lcov", "-skip-functions", "-instr-profile"]).arg(&merged).arg(&simulator);
    let traced = output(export.arg("-object").arg(simulator.with_file_name("drills")))?;
    report(&parse(&traced, workspace::root()), &target.join("unreached.txt"))?;
    Ok(workspace::exit_code(swept))
}

/// Prints a line for each crate, and writes the unreached lines to `list`.
fn report(files: &BTreeMap<String, Lines>, list: &Path) -> Result<(), String> {
    let (mut crates, mut listed) = (BTreeMap::<&str, (usize, usize)>::new(), String::new());
    for (path, lines) in files {
        let source = std::fs::read_to_string(workspace::root().join(path)).map_err(|error| format!("{path}: {error}"))?;
        let source: Vec<&str> = source.lines().collect();
        let texts = lines.unreached.iter().filter_map(|number| Some((number, source.get(number.checked_sub(1)?)?.trim())));
        let (unreached, counted) = crates.entry(path.split("/src/").next().unwrap_or(path)).or_default();
        *counted += lines.counted;
        // A closing brace counts as a line of its own.
        for (number, text) in texts.filter(|(_, text)| text.contains(char::is_alphanumeric)) {
            *unreached += 1;
            listed.push_str(&format!("{path}:{number}: {text}\n"));
        }
    }
    std::fs::write(list, listed).map_err(|error| format!("{}: {error}", list.display()))?;
    for (name, (unreached, counted)) in crates {
        println!("{name:20} {unreached:5} of {counted:5} lines not reached, {:4.1} %", 100.0 * unreached as f64 / counted.max(1) as f64);
    }
    println!("They are listed in {}", list.display());
    Ok(())
}

/// The product's files in a trace of the lcov format, by their paths below `root`.
fn parse(trace: &str, root: &Path) -> BTreeMap<String, Lines> {
    let file = |record: &str| {
        let path = Path::new(record.lines().find_map(|line| line.strip_prefix("SF:"))?);
        let path = path.trim_prefix(root);
        let mut lines = Lines::default();
        for (number, count) in record.lines().filter_map(|line| line.strip_prefix("DA:")?.split_once(',')) {
            lines.counted += 1;
            lines.unreached.extend(number.parse::<usize>().ok().filter(|_| count == "0"));
        }
        (path.starts_with("crates") || path.starts_with("node")).then(|| (path.display().to_string(), lines))
    };
    trace.split("end_of_record").filter_map(file).collect()
}

/// The folder of the tools that belong to this compiler.
fn llvm_tools() -> Result<PathBuf, String> {
    let libraries = output(Command::new("rustc").current_dir(workspace::root()).args(["--print", "target-libdir"]))?;
    let tools = Path::new(libraries.trim()).with_file_name("bin");
    if tools.join("llvm-cov").exists() { Ok(tools) } else { Err("llvm-cov is missing: run `rustup component add llvm-tools`".to_owned()) }
}

fn output(command: &mut Command) -> Result<String, String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("cannot start {program}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{program} failed: {}", String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_gives_the_unreached_lines_of_the_product_alone() {
        let trace = "SF:/tree/crates/drive/src/slot.rs\nDA:3,10\nDA:4,0\nDA:9,0\nLF:3\nend_of_record\n\
                     SF:/tree/sim/src/run.rs\nDA:1,0\nend_of_record\nSF:/elsewhere/crates/a.rs\nDA:1,0\nend_of_record\n";
        let expected = [("crates/drive/src/slot.rs".to_owned(), Lines { counted: 3, unreached: vec![4, 9] })];
        assert_eq!(parse(trace, Path::new("/tree")), expected.into());
    }
}
