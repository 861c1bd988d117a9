//! `cargo ci test`: runs the [`steps`] that must pass before a change lands. The first that fails ends the run.

mod cases;
mod early_build;
pub mod failures;
mod journal;
pub mod log;
mod runner;
pub mod steps;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use crate::workspace;
pub use cases::Tier;
use early_build::EarlyBuild;
use journal::Journal;
use log::Log;
use runner::{SKIPPED_TEST, SLOWEST};
use steps::Step;

#[derive(Default)]
struct Options {
    tier: Tier,
    lints: bool,
    only: Vec<String>,
    also: Vec<String>,
    from: Option<String>,
    wall: Option<u32>,
    verbose: bool,
    list: bool,
}

/// What the tests of a step said.
#[derive(Default, Clone, Copy, PartialEq, Eq, Debug)]
struct Counts {
    passed: u64,
    failed: u64,
}

/// How a step ended.
enum Outcome {
    /// With what this machine lacks.
    Skipped(String),
    Ran {
        succeeded: bool,
        output: String,
        times: String,
    },
}

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let options = parse(arguments)?;
    let all = steps::all(options.tier, options.wall)?;
    if options.list {
        for step in &all {
            let flags = [
                (step.is_lint, " (with --lints)"),
                (step.tier == Tier::Full, " (with --full)"),
                (step.tier > options.tier, " (not with --quick)"),
            ];
            println!("{:<14}{}{}", step.name, step.what, flags.iter().find(|(applies, _)| *applies).map_or("", |(_, flag)| flag));
        }
        return Ok(ExitCode::SUCCESS);
    }
    run_steps(choose(all, &options)?, &options)
}

fn parse(arguments: &[String]) -> Result<Options, String> {
    let mut options = Options::default();
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let mut value = || rest.next().cloned().ok_or_else(|| format!("{argument} needs a value"));
        match argument.as_str() {
            "--only" => options.only.push(value()?),
            "--also" => options.also.push(value()?),
            "--quick" if options.tier != Tier::Full => options.tier = Tier::Quick,
            "--full" if options.tier != Tier::Quick => options.tier = Tier::Full,
            "--quick" | "--full" => return Err("give either --quick or --full".to_owned()),
            "--lints" => options.lints = true,
            "--from" => options.from = Some(value()?),
            "--wall" => options.wall = Some(value()?.parse().map_err(|_| "--wall takes a number of seconds".to_owned())?),
            "--verbose" => options.verbose = true,
            "--list" => options.list = true,
            other => return Err(format!("test has no option \"{other}\"; `cargo ci help` lists them")),
        }
    }
    Ok(options)
}

fn choose(all: Vec<Step>, options: &Options) -> Result<Vec<Step>, String> {
    let names: Vec<&str> = all.iter().map(|step| step.name).collect();
    let named: Vec<&str> = options.only.iter().chain(&options.also).chain(&options.from).map(String::as_str).collect();
    if let Some(unknown) = named.iter().find(|name| !names.contains(name)) {
        return Err(format!("no step \"{unknown}\"; there are: {}", names.join(", ")));
    }
    let is_wanted = |step: &Step| match options.only.as_slice() {
        [] if step.name == "sweep" && options.wall.is_some_and(|wall| wall > 0) => true,
        [] => step.tier <= options.tier || (options.lints && step.is_lint) || named.contains(&step.name),
        only => only.iter().chain(&options.also).any(|name| name == step.name),
    };
    Ok(all.into_iter().skip_while(|step| options.from.as_ref().is_some_and(|from| from != step.name)).filter(is_wanted).collect())
}

fn run_steps(mut steps: Vec<Step>, options: &Options) -> Result<ExitCode, String> {
    let logs = logs();
    std::fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
    let mut journal = if options.tier == Tier::Full { Journal::open(&journal_path(options)?)? } else { Journal::default() };
    if let Some(path) = journal.path().filter(|_| journal.is_resumed()) {
        println!("going on with an unfinished run on the same sources; to begin anew, delete {}", path.display());
    }
    let (count, begun) = (steps.len(), Instant::now());
    let (mut builds, mut total, mut skipped) = (Vec::new(), Counts::default(), Vec::new());
    for number in 1..=count {
        let step = steps.remove(0);
        println!("[{number}/{count}] {}", step.what);
        if let Some(passed) = journal.of(step.name).finished() {
            println!("      ok, {passed} passed in the unfinished run");
            total.passed += passed;
            continue;
        }
        builds.extend(steps::take_early_build(&step, &mut steps).and_then(|next| EarlyBuild::start(next.build.as_ref()?)));
        let (name, log) = (step.name, logs.join(format!("{}.log", step.name)));
        let (succeeded, output, times) = match run_step(step, &log, &mut journal, options)? {
            Outcome::Ran { succeeded, output, times } => (succeeded, output, times),
            Outcome::Skipped(reason) => {
                println!("      SKIPPED {name}: {reason}");
                skipped.push(name.to_owned());
                continue;
            }
        };
        let mut counts = counts(&output);
        if counts == Counts::default() {
            // No tests: the step itself is one.
            counts.passed = u64::from(succeeded);
        }
        for (test, reason) in skipped_tests(&output) {
            println!("      SKIPPED {test}: {reason}");
            skipped.push(test.to_owned());
            counts.passed = counts.passed.saturating_sub(1);
        }
        total.passed += counts.passed;
        if succeeded && !output.contains("SKIPPED") {
            journal.of(name).finish(counts.passed);
        }
        output
            .lines()
            .filter(|line| line.starts_with("sweep ") || line.starts_with(SLOWEST))
            .for_each(|summary| println!("      {summary}"));
        println!("      {}, {} passed, {times}", if succeeded { "ok" } else { "FAILED" }, counts.passed);
        if !succeeded {
            if !options.verbose {
                println!("{}", failures::excerpt(&output));
            }
            println!("\nwhole output: {}", log.display());
            println!("run just this step: cargo ci test{} --only {name}", options.tier.flag());
            println!("step {number} of {count} failed after {}", seconds(begun.elapsed()));
            println!("{} passed, {} failed", total.passed, counts.failed.max(1));
            return Ok(ExitCode::FAILURE);
        }
    }
    journal.discard()?;
    println!("{count} {} in {}", if count == 1 { "step" } else { "steps" }, seconds(begun.elapsed()));
    if skipped.is_empty() {
        println!("{} passed, 0 failed", total.passed);
    } else {
        println!("skipped here: {}", skipped.join(", "));
        println!("{} passed, 0 failed, {} skipped", total.passed, skipped.len());
    }
    Ok(ExitCode::SUCCESS)
}

fn logs() -> PathBuf {
    workspace::root().join("target/ci")
}

fn journal_path(options: &Options) -> Result<PathBuf, String> {
    Ok(logs().join(journal::name(workspace::root(), (&options.only, &options.also, &options.from, options.wall))?))
}

/// What passes after an edit says nothing about the sources that the journal is named after.
fn discard_if_edited(journal: &mut Journal, options: &Options) -> Result<(), String> {
    if let Some(path) = journal.path()
        && path != journal_path(options)?
    {
        println!("      the sources have changed during this run, so it cannot be resumed");
        journal.discard()?;
    }
    Ok(())
}

fn run_step(mut step: Step, log: &Path, journal: &mut Journal, options: &Options) -> Result<Outcome, String> {
    if let Some(reason) = missing(&mut step.needs) {
        return Ok(Outcome::Skipped(reason.to_owned()));
    }
    let log = Log::create(log, options.verbose)?;
    let (mut succeeded, mut times) = (true, String::new());
    if let Some(build) = step.build {
        let started = Instant::now();
        succeeded = log.with_progress(|| log.run(build))?;
        times = format!("build {}, run ", seconds(started.elapsed()));
    }
    let started = Instant::now();
    for action in step.actions {
        discard_if_edited(journal, options)?;
        succeeded = succeeded && log.with_progress(|| action(&log, &journal.of(step.name)))?;
    }
    let output = log.into_text();
    Ok(match skipped_itself(&output).filter(|_| succeeded) {
        Some(reason) => Outcome::Skipped(reason.to_owned()),
        None => Outcome::Ran { succeeded, output, times: times + &seconds(started.elapsed()) },
    })
}

/// What this machine lacks for a step, if anything.
fn missing(needs: &mut [(Command, &'static str)]) -> Option<&'static str> {
    let succeeds = |command: &mut Command| {
        let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        quiet.status().is_ok_and(|status| status.success())
    };
    needs.iter_mut().find_map(|(command, missing)| (!succeeds(command)).then_some(*missing))
}

/// The reason of a step that knows only after its build what the machine lacks. It says so in its last line.
fn skipped_itself(output: &str) -> Option<&str> {
    output.lines().last()?.strip_prefix("SKIPPED: ")
}

/// (name, reason) of each test that could not run. Its binary counts it as passed.
fn skipped_tests(output: &str) -> impl Iterator<Item = (&str, &str)> {
    output.lines().filter_map(|line| line.split_once(SKIPPED_TEST)?.1.split_once(": "))
}

fn seconds(elapsed: Duration) -> String {
    format!("{:.1} s", elapsed.as_secs_f64())
}

/// Sum of all `test result:` lines.
fn counts(output: &str) -> Counts {
    let mut total = Counts::default();
    for line in output.lines() {
        let Some(results) = line.strip_prefix("test result: ") else { continue };
        for part in results.split([';', '.']) {
            let mut words = part.split_whitespace();
            let (Some(Ok(number)), Some(kind)) = (words.next().map(str::parse::<u64>), words.next()) else { continue };
            match kind {
                "passed" => total.passed += number,
                "failed" => total.failed += number,
                _ => {}
            }
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_many_test_binaries_add_up() {
        let output = "x\ntest result: ok. 20 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.36s\n\
            test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1.00s\n";
        assert_eq!(counts(output), Counts { passed: 23, failed: 2 });
    }

    #[test]
    fn a_failing_step_ends_the_run() {
        let step = |name, command: &str| {
            let mut shell = Command::new("sh");
            shell.args(["-c", command]);
            Step::new(name, name, [shell])
        };
        let marker = std::env::temp_dir().join(format!("keepstone-ci-{}", std::process::id()));
        let touch = format!("touch {}", marker.display());
        let unbuilt = Step { build: Some(Command::new("false")), ..step("test-unbuilt", &touch) };
        for failing in [step("test-bad", "exit 3"), unbuilt] {
            let steps = vec![step("test-good", "echo fine"), failing, step("test-never", &touch)];
            assert_eq!(run_steps(steps, &Options::default()), Ok(ExitCode::FAILURE));
        }
        assert!(!marker.exists(), "steps after a failed one do not run");
    }

    #[test]
    fn a_step_that_is_not_possible_here_is_skipped_by_its_first_need() {
        let need = |command: &str, missing| (Command::new(command), missing);
        assert_eq!(missing(&mut [need("true", "a")]), None);
        assert_eq!(missing(&mut [need("true", "a"), need("false", "b"), need("no-such-program", "c")]), Some("b"));
        assert_eq!(missing(&mut [need("no-such-program", "c")]), Some("c"));
    }

    #[test]
    fn only_its_last_line_skips_a_step() {
        assert_eq!(skipped_itself("Finished\nSKIPPED: no root\n"), Some("no root"));
        assert_eq!(skipped_itself("SKIPPED: one test\ntest result: ok.\n"), None);
    }

    #[test]
    fn a_skipped_test_is_named_even_inside_the_line_of_another() {
        assert!(skipped_tests("test a ... SKIPPED TEST b::c: no root\nok\n").eq([("b::c", "no root")]));
    }

    #[test]
    fn the_long_steps_run_with_full_or_by_name() {
        let chosen = |line: &str| {
            let options = parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).unwrap();
            let steps = choose(steps::all(options.tier, options.wall).unwrap(), &options).unwrap();
            steps.iter().map(|step| step.name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(chosen("--quick"), "tests");
        assert_eq!(chosen("--quick --wall 9"), "tests sweep");
        assert_eq!(chosen(""), "tests sweep chaos");
        assert_eq!(chosen("--lints"), "fmt edges scripts python licences clippy clippy-sim tests sweep chaos");
        assert_eq!(
            chosen("--full"),
            "fmt edges scripts python licences clippy clippy-sim advisories tests tests-sim sweep chaos console bugs"
        );
        assert_eq!(chosen("--only tests-sim --only fmt"), "fmt tests-sim");
        assert_eq!(chosen("--from clippy-sim --also bugs"), "clippy-sim tests sweep chaos bugs");
    }

    #[test]
    fn unknown_options_and_steps_are_refused() {
        assert!(run(&["--quick".to_owned(), "--full".to_owned()]).is_err());
        assert!(run(&["--fast".to_owned()]).is_err());
        assert!(run(&["--only".to_owned(), "nothing".to_owned()]).is_err());
        assert!(run(&["--only".to_owned()]).is_err());
    }
}
