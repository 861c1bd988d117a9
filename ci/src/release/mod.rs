//! `cargo ci release`: runs the [`parts`] that have not passed on this commit, and adds each result to the [`record`].
//!
//! It only checks, under fixed seeds. The search for bugs is `cargo ci fuzz`, whose [findings](crate::findings) this command reads.
//!
//! Always holds: the exit code is 0 only if no finding is open, and all chosen parts have passed on the commit that is checked out,
//! without changes. The last line names each part that was left out. Commands that run side by side with one record repeat no run.

mod parts;
mod record;
mod standing;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant, SystemTime};

use crate::checkout::{self, CHANGED};
use crate::test::failures;
use crate::test::log::Log;
use crate::{children, findings, package, workspace};
use parts::{Kind, Part};
use record::{Entry, Outcome, Record};
use standing::Standing;

/// Ends a hang. A step with all its builds takes half as long on one processor.
const RUN_TIME_MAX: Duration = Duration::from_hours(4);

struct Options {
    names: Vec<String>,
    /// Names of parts that neither run nor count.
    without: Vec<String>,
    list: bool,
    /// No run begins after it.
    time_max: Duration,
    record: PathBuf,
}

impl Options {
    fn leaves_out(&self, part: &Part) -> bool {
        self.without.iter().any(|name| part.is_named(name))
    }
}

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let options = parse(arguments)?;
    let all = parts::all()?;
    if let Some(unknown) = options.names.iter().chain(&options.without).find(|name| !all.iter().any(|part| part.is_named(name))) {
        return Err(format!("no part \"{unknown}\"; docs/testing/release.md names them, and `cargo ci release --list` those of the gate"));
    }
    let chosen = choose(&all, &options.names);
    if chosen.iter().all(|part| options.leaves_out(part)) {
        return Err("--without leaves no part to judge".to_owned());
    }
    let commit = checkout::commit(workspace::root())?;
    if !options.list {
        if commit.ends_with(CHANGED) && options.names.is_empty() {
            return Err("the working tree has changes, so no result would count: commit them, or name the parts to try".to_owned());
        }
        if !findings::open(workspace::root())?.is_empty() {
            println!("{} has findings, so this command will fail even if all parts pass", findings::FOLDER);
        }
        run_parts(&chosen, &commit, &options)?;
    }
    let record = read_record(&options.record)?;
    for part in &chosen {
        let mark = if options.leaves_out(part) { "LEFT OUT; in the record: " } else { "" };
        println!("{:<27}{mark}{}", part.name, Standing::of(&part.name, &record.entries, &commit).describe());
    }
    // Read again: a search may have run beside the parts.
    let open = findings::open(workspace::root())?;
    open.iter().for_each(|name| println!("OPEN FINDING {name}"));
    let (code, line) = verdict(&chosen, &record.entries, &commit, &open, &options);
    println!("{line}; the record is {}", options.record.display());
    Ok(code)
}

/// The exit code, and the line that explains it. `open` has the names of the findings.
fn verdict(chosen: &[&Part], entries: &[Entry], commit: &str, open: &BTreeSet<String>, options: &Options) -> (ExitCode, String) {
    let (left_out, judged): (Vec<&Part>, Vec<&Part>) = chosen.iter().partition(|part| options.leaves_out(part));
    let passed = judged.iter().filter(|part| Standing::of(&part.name, entries, commit).has_passed()).count();
    let scope = if options.names.is_empty() { "parts" } else { "named parts" };
    let mut line = format!("{passed} of {} {scope} have passed on {commit}", chosen.len());
    let has_failed = |part: &Part| Standing::of(&part.name, entries, commit).outcome() == Some(Outcome::Failed);
    // A failed installation looks like any other failure, so there the reader must judge. Elsewhere the machine did run the part.
    let hides_a_failure = left_out.iter().any(|part| has_failed(part) && !matches!(part.kind, Kind::Client(_) | Kind::Platform(_)));
    if !left_out.is_empty() {
        let name = |part: &&Part| match has_failed(part) {
            true => format!("{} (which has FAILED)", part.name),
            false => part.name.clone(),
        };
        line += &format!("; LEFT OUT: {}", left_out.iter().map(name).collect::<Vec<_>>().join(", "));
    }
    if !open.is_empty() {
        line += &format!("; OPEN FINDINGS in {}: {}", findings::FOLDER, open.len());
    }
    (if passed == judged.len() && !hides_a_failure && open.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }, line)
}

/// In the order of `names`, and each once. No name stands for the gate. A group stands for its parts in the gate, if it has any.
fn choose<'a>(all: &'a [Part], names: &[String]) -> Vec<&'a Part> {
    let has_gate_part = |name: &str| all.iter().any(|part| part.is_in_gate && part.is_named(name));
    let place = |part: &&Part| names.iter().position(|name| part.is_named(name) && (part.is_in_gate || !has_gate_part(name)));
    let mut chosen: Vec<&Part> = all.iter().filter(|part| (names.is_empty() && part.is_in_gate) || place(part).is_some()).collect();
    chosen.sort_by_key(place);
    chosen
}

fn parse(arguments: &[String]) -> Result<Options, String> {
    let mut options = Options {
        names: Vec::new(),
        without: Vec::new(),
        list: false,
        time_max: Duration::MAX,
        record: parts::folder().join("record.txt"),
    };
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        match argument.as_str() {
            "--list" => options.list = true,
            "--without" => options.without.push(rest.next().ok_or("--without needs the name of a part")?.clone()),
            "--record" => options.record = rest.next().ok_or("--record needs a file")?.into(),
            "--minutes" => {
                let minutes: u32 = rest.next().and_then(|minutes| minutes.parse().ok()).ok_or("--minutes needs a whole number")?;
                options.time_max = Duration::from_secs(60) * minutes;
            }
            name if !name.starts_with('-') => options.names.push(name.to_owned()),
            other => return Err(format!("release has no option \"{other}\"; `cargo ci help` lists them")),
        }
    }
    Ok(options)
}

/// The record, in which a pass of `package` is unfinished unless its files are here.
fn read_record(path: &Path) -> Result<Record, String> {
    let mut record = Record::read(path)?;
    let sums = package::checked_sums().ok();
    for entry in record.entries.iter_mut().filter(|entry| entry.part == "package" && entry.outcome == Outcome::Passed) {
        if Some(&entry.note) != sums.as_ref() {
            (entry.outcome, entry.note) = (Outcome::Begun, "target/package lacks the files that it made".to_owned());
        }
    }
    Ok(record)
}

/// A part that fails does not stop the others.
fn run_parts(parts: &[&Part], commit: &str, options: &Options) -> Result<(), String> {
    let begun = Instant::now();
    // Now: a later build may replace the file, and the system then names it as deleted.
    let ci = std::env::current_exe().map_err(|error| format!("where this program lies: {error}"))?;
    let earlier = Record::read(&options.record)?.entries.len();
    for part in parts.iter().filter(|part| !options.leaves_out(part)) {
        let _lock = workspace::lock(&parts::folder(), part.lock_name())?;
        let mut record = read_record(&options.record)?;
        // Another command may have run the part since this one began.
        let has_just_run = record
            .entries
            .iter()
            .skip(earlier)
            .any(|entry| entry.part == part.name && entry.commit == commit && entry.outcome != Outcome::Begun);
        if !Standing::of(&part.name, &record.entries, commit).is_due(!options.names.is_empty() && !has_just_run) {
            continue;
        }
        if begun.elapsed() >= options.time_max {
            println!("the time is over; the same command goes on from here");
            return Ok(());
        }
        println!("{}", part.name);
        let (started, used) = (Instant::now(), children::processor_seconds());
        run_once(part, part.prepare(&ci)?, commit, &mut record)?;
        let used = children::processor_seconds().saturating_sub(used);
        println!("      with its builds: {} s, and {used} s of processor time", started.elapsed().as_secs());
    }
    Ok(())
}

fn run_once(part: &Part, command: Command, commit: &str, record: &mut Record) -> Result<(), String> {
    let is_same = || Ok::<_, String>(checkout::commit(workspace::root())? == commit);
    let changed = || Err(format!("the checkout has changed during {}, so that run does not count: run the command again", part.name));
    if !is_same()? {
        return changed();
    }
    let time_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let mut entry =
        Entry { time_s, commit: commit.to_owned(), part: part.name.clone(), outcome: Outcome::Begun, seconds: 0, note: String::new() };
    record.append(entry.clone())?;

    let path = parts::folder().join(format!("{}-{time_s}.log", part.name.replace('/', "-")));
    let (log, begun) = (Log::create(&path, false)?, Instant::now());
    log.append(&format!("{command:?}"));
    let succeeded = log.with_progress(|| log.run_within(command, RUN_TIME_MAX))?;
    entry.seconds = begun.elapsed().as_secs();
    let output = log.into_text();
    (entry.outcome, entry.note) = judge(succeeded, &output);
    match (entry.outcome, part.kind) {
        (Outcome::Passed, Kind::Package) => entry.note = package::checked_sums_of(commit.trim_end_matches(CHANGED))?,
        (Outcome::Failed, _) => {
            println!("{}", failures::excerpt(&output));
            entry.note += &format!("see {}", path.trim_prefix(workspace::root()).display());
        }
        _ => {}
    }
    let is_same = is_same()?;
    if !is_same && !commit.ends_with(CHANGED) {
        entry.commit += CHANGED;
    }
    println!("      {entry}");
    record.append(entry)?;
    if is_same { Ok(()) } else { changed() }
}

/// The outcome of a command, and a note on it.
fn judge(succeeded: bool, output: &str) -> (Outcome, String) {
    let skipped = output.lines().filter_map(|line| line.split_once("SKIPPED")?.1.strip_prefix([' ', ':']));
    let skipped: Vec<&str> = skipped.map(|reason| reason.trim_start_matches("TEST ").trim()).collect();
    if !succeeded {
        (Outcome::Failed, String::new())
    } else if !skipped.is_empty() {
        (Outcome::Skipped, skipped.join("; "))
    } else {
        (Outcome::Passed, String::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_run_once_and_in_the_order_in_which_they_are_named() {
        let all = parts::all().unwrap();
        let chosen = choose(&all, &["soak", "test/edges", "test"].map(String::from));
        assert!(chosen.iter().take(4).map(|part| &part.name).eq(["soak", "test/edges", "test/fmt", "test/scripts"]));
    }

    #[test]
    fn the_parts_outside_the_gate_run_only_when_they_are_named() {
        let all = parts::all().unwrap();
        let has = |names: &[&str], wanted: &str| {
            choose(&all, &names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).iter().any(|part| part.name == wanted)
        };
        for name in ["test/bugs", "suite", "scenarios/slice-1", "swarm", "chaos", "soak", "operator/drawn", "operator/accidents"] {
            assert!(has(&[name], name) && !has(&[], name) && !has(&["test", "operator"], name), "{name}");
        }
        assert!(has(&["scenarios"], "scenarios/slice-4") && has(&[], "test/console") && has(&["operator"], "operator/upgrade"));
    }

    #[test]
    fn an_open_finding_fails_the_gate_although_all_parts_have_passed() {
        let all = parts::all().unwrap();
        let entries: Vec<Entry> = all.iter().map(|part| Entry::parse(&format!("1 a {} passed 1", part.name)).unwrap()).collect();
        let judged = |open| verdict(&choose(&all, &[]), &entries, "a", &open, &parse(&[]).unwrap());
        assert_eq!(judged(BTreeSet::new()).0, ExitCode::SUCCESS);
        let (code, line) = judged(["swarm.listing".to_owned()].into());
        assert!(code == ExitCode::FAILURE && line.ends_with("OPEN FINDINGS in chaos-scenarios/open: 1"), "{line}");
    }

    #[test]
    fn a_part_that_is_left_out_is_named_and_excuses_no_other() {
        let all = parts::all().unwrap();
        let words = |line: &str| line.split(' ').map(String::from).collect::<Vec<_>>();
        let entries =
            ["soak passed", "test/advisories skipped", "swarm failed"].map(|line| Entry::parse(&format!("1 a {line} 1")).unwrap());
        let judged = |line: &str| {
            let options = parse(&words(line)).unwrap();
            verdict(&choose(&all, &options.names), &entries, "a", &BTreeSet::new(), &options)
        };
        let line = "1 of 2 named parts have passed on a; LEFT OUT: test/advisories";
        assert_eq!(judged("soak test/advisories --without test/advisories"), (ExitCode::SUCCESS, line.into()));
        assert_eq!(judged("soak test/advisories").0, ExitCode::FAILURE);
        assert_eq!(judged("--without test/advisories").0, ExitCode::FAILURE);
        assert!(judged("soak swarm --without swarm").1.ends_with("LEFT OUT: swarm (which has FAILED)"));
        assert_eq!(judged("soak swarm --without swarm").0, ExitCode::FAILURE);
        for line in ["--list --without", "--list --without nothing", "--list soak --without soak"] {
            assert!(run(&words(line)).is_err(), "{line}");
        }
    }

    #[test]
    fn a_command_that_succeeds_has_not_passed_if_it_left_something_out() {
        let output = "      SKIPPED licences: no tool\ntest a ... SKIPPED TEST b: no root\nSKIPPED: no fuse\n";
        assert_eq!(judge(true, output), (Outcome::Skipped, "licences: no tool; b: no root; no fuse".into()));
        assert_eq!(judge(false, output).0, Outcome::Failed);
    }
}
