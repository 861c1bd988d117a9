//! [`Search`]: gives the parts their turns, starts their runs under new seeds, and saves each finding as soon as it is met.
//!
//! A failed run stops nothing. A part whose runs cannot be started or read is given up with an error, and the others share its time.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::interrupt;
use super::options::Options;
use super::part::Part;
use super::process_run::{ProcessRun, Verdict};
use super::snapshot::{self, Snapshot};
use super::sweep_reader::SweepReader;
use super::tally::Tally;
use crate::findings::{self, Finding, Origin};
use crate::test::log::Log;
use crate::{children, parallel, workspace};

const PROGRESS_EVERY: Duration = Duration::from_secs(30);
/// After this the simulator kills a run, and reports `killed-for-time`. It leaves room for a search at low priority.
const SIMULATED_RUN_TIME_MAX: Duration = Duration::from_mins(30);
/// So many runs in a row without a verdict show that a part cannot run at all.
const MISSING_VERDICTS_MAX: usize = 3;
/// One in so many runs of chaos is a mix of the swarm.
const SWARM_EVERY: usize = 4;
/// What `chaos` and its operator save in the folder of a run.
const PLANS: [&str; 2] = ["plan.json", "sequence.jsonl"];

pub struct Search<'a> {
    options: &'a Options,
    snapshot: &'a Snapshot,
    /// The checkout that gets the findings.
    root: &'a Path,
    tally: Mutex<Tally>,
}

impl<'a> Search<'a> {
    pub fn new(options: &'a Options, snapshot: &'a Snapshot, root: &'a Path) -> Search<'a> {
        Search { options, snapshot, root, tally: Mutex::default() }
    }

    /// Searches until the time is over or an interruption comes.
    pub fn run(self) -> Tally {
        let begun = Instant::now();
        let show = || {
            let tally = self.tally();
            let minutes = begun.elapsed().as_secs_f64() / 60.0;
            say(&format!(
                "{minutes:>6.1} of {} minutes, findings: {}; {}",
                self.options.time.as_secs() / 60,
                tally.findings.len(),
                tally.activity
            ));
        };
        parallel::meanwhile(PROGRESS_EVERY, show, || {
            let mut is_first = true;
            while self.round(begun + self.options.time, is_first) {
                is_first = false;
            }
        });
        self.tally.into_inner().expect("nothing panics under it")
    }

    /// Returns whether any part had a turn.
    fn round(&self, deadline: Instant, is_first: bool) -> bool {
        let parts: Vec<Part> = self.options.parts.iter().copied().filter(|part| !self.tally().errors.contains_key(part)).collect();
        let mut has_run = false;
        for (index, &part) in parts.iter().enumerate().take_while(|_| !interrupt::has_come()) {
            let Some(turn) = part.turn(deadline.saturating_duration_since(Instant::now()), parts.len() - index, is_first) else { continue };
            say(&format!("{}, for {:.1} minutes", part.name(), turn.as_secs_f64() / 60.0));
            has_run = true;
            if let Err(error) = if part.is_simulated() { self.sweep(part, turn) } else { self.run_on_processes(part, turn) } {
                say(&format!("ERROR in {}, which gets no more turns: {error}", part.name()));
                self.tally().errors.insert(part, error);
            }
        }
        has_run
    }

    /// One sweep of the simulator. The past failures are left to the suites, which have fixed seeds.
    fn sweep(&self, part: Part, turn: Duration) -> Result<(), String> {
        let seed = fresh_seed()?;
        let log = self.snapshot.folder.join(format!("{}-{seed}.log", part.name()));
        let summary = log.with_extension("json");
        let flags = self.options.bug.as_ref().map(|bug| format!(" --bug {bug}")).unwrap_or_default();
        let arguments = format!(
            "sweep {} --from {seed} --no-past --wall {} --jobs {} --limit {}{flags}",
            if part == Part::Swarm { "swarm" } else { "all" },
            turn.as_secs(),
            self.options.jobs,
            SIMULATED_RUN_TIME_MAX.as_secs()
        );
        let mut command = self.snapshot.command(snapshot::SIMULATOR);
        command.args(arguments.split(' ')).arg("--json").arg(&summary);
        self.tally().activity = format!("{}: its first runs", part.name());

        let mut reader = SweepReader::new(format!("cargo sim {arguments}"), flags);
        let mut saved = Ok(());
        // After its time, a sweep still ends the runs that it has begun, and repeats one of them.
        let (status, output) = follow(command, turn + 3 * SIMULATED_RUN_TIME_MAX, &log, |line| {
            if line.starts_with("sweep ") {
                self.tally().activity = format!("{}: {line}", part.name());
            }
            // Ctrl-C reaches the runs too, and the sweep may report their death before its own.
            let is_real = |finding: &Finding| !(interrupt::has_come() && finding.check == "run-ends");
            if let Err(error) = self.save(reader.read(line).into_iter().filter(is_real), &log) {
                saved = Err(error);
            }
        })?;
        saved?;
        if interrupt::has_come() {
            return Ok(());
        }
        let fail = |reason: String| format!("the sweep ended ({status}), and {reason}; see {}", log.display());
        let last_line = output.lines().last().unwrap_or_default();
        let text = fs::read_to_string(&summary).map_err(|_| fail(format!("wrote no summary. It last said: {last_line}")))?;
        let ending = reader.end(&text, status.success()).map_err(fail)?;
        self.save(ending.findings, &log)?;
        self.tally().count(part, ending.runs);
        say(&format!("  {last_line}"));
        fs::remove_file(&summary).map_err(|error| format!("{}: {error}", summary.display()))
    }

    /// Begins runs until `turn` is over. Only accidents run side by side, as they mostly wait.
    fn run_on_processes(&self, part: Part, turn: Duration) -> Result<(), String> {
        let deadline = Instant::now() + turn;
        let mut scenarios = if part == Part::Chaos { self.scenarios_on_processes()? } else { Vec::new() }.into_iter().cycle();
        let jobs = if part == Part::Accidents { self.options.jobs } else { 1 };
        let mut missing_verdicts = 0;
        loop {
            let scenario = scenarios.next().unwrap_or_default();
            let runs = (0..jobs).map(|_| Ok(ProcessRun::new(part, &scenario, fresh_seed()?, turn))).collect::<Result<_, String>>()?;
            for has_verdict in parallel::map(runs, jobs, |run| self.run_once(&run)) {
                missing_verdicts = if has_verdict? { 0 } else { missing_verdicts + 1 };
            }
            if interrupt::has_come() {
                return Ok(());
            }
            if missing_verdicts >= MISSING_VERDICTS_MAX {
                return Err(format!("{missing_verdicts} runs in a row ended without a verdict"));
            }
            // A soak that passes has filled its turn. One that fails early must not begin another of full length.
            if Instant::now() >= deadline || (part == Part::Soak && missing_verdicts == 0) {
                return Ok(());
            }
        }
    }

    /// In the order of their runs. It begins at a drawn place, so that short searches try different ones.
    fn scenarios_on_processes(&self) -> Result<Vec<String>, String> {
        let list = workspace::output(self.snapshot.command(snapshot::CHAOS).arg("list"))?;
        let mut names: Vec<&str> = list.lines().filter(|line| !line.starts_with(' ')).collect();
        let first = (fresh_seed()? as usize).checked_rem(names.len()).ok_or("`chaos list` names no scenario")?;
        names.rotate_left(first);
        Ok(names.chunks(SWARM_EVERY - 1).flat_map(|files| [files, &["swarm"]].concat()).map(str::to_owned).collect())
    }

    /// Returns whether the run gave a verdict.
    fn run_once(&self, run: &ProcessRun) -> Result<bool, String> {
        let title = run.arguments.join(" ");
        let folder = self.snapshot.folder.join(run.arguments.join("-").replace("--", "").replace('/', "-"));
        let log = folder.with_extension("log");
        let mut command = self.snapshot.command(snapshot::CHAOS);
        command.args(&run.arguments).arg("--binary").arg(self.snapshot.program(snapshot::TESTED));
        if run.uses_last_release {
            command.arg("--released").arg(self.snapshot.program(snapshot::RELEASED));
        }
        // The soak has no such option, and writes below the snapshot by itself.
        if run.part != Part::Soak {
            command.arg("--out").arg(&folder);
        }
        self.tally().activity = title.clone();
        let (status, output) = follow(command, run.time_max, &log, |_| {})?;

        let (word, findings, has_verdict) = match run.verdict(&output, status.success()) {
            Verdict::Missing(_) if interrupt::has_come() => return Ok(false),
            Verdict::Missing(finding) => ("NO VERDICT", vec![finding], false),
            Verdict::Failed(findings) => {
                self.tally().count(run.part, 1);
                ("FAILED", findings, true)
            }
            Verdict::Idle => {
                self.tally().idle_runs += 1;
                ("not judged, as no write was acknowledged", Vec::new(), true)
            }
            Verdict::Passed => {
                self.tally().count(run.part, 1);
                ("passed", Vec::new(), true)
            }
        };
        say(&format!("  {title}: {word}"));
        if findings.is_empty() {
            // The nodes' logs of thousands of good runs would fill the disk.
            let _ = fs::remove_dir_all(&folder);
        }
        let command = self.command_for_people(run);
        let plan = plan_below(&folder);
        self.save(findings.into_iter().map(|finding| Finding { command: command.clone(), plan: plan.clone(), ..finding }), &log)?;
        Ok(has_verdict)
    }

    /// Names the binaries from which the snapshot was copied, since the copies go when the search ends.
    fn command_for_people(&self, run: &ProcessRun) -> String {
        let mut command = format!("cargo ci chaos {}", run.arguments.join(" "));
        let released = self.options.released.as_ref().filter(|_| run.uses_last_release);
        for (flag, path) in [("--binary", self.options.binary.as_ref()), ("--released", released)] {
            let quoted = |path: &PathBuf| path.trim_prefix(self.root).to_string_lossy().replace('\'', r"'\''");
            command.extend(path.map(|path| format!(" {flag} '{}'", quoted(path))));
        }
        command
    }

    fn save(&self, findings: impl IntoIterator<Item = Finding>, log: &Path) -> Result<(), String> {
        let origin = Origin { commit: &self.snapshot.commit, bug: self.options.bug.as_deref(), folder: &self.snapshot.folder, log };
        for finding in findings {
            let name = finding.name(&origin);
            // Counted first, so that the search fails even if the file cannot be written.
            let is_first_meeting = self.tally().findings.insert(name.clone());
            let is_new = finding.save(self.root, &origin).map_err(|error| format!("{error}; its command is `{}`", finding.command))?;
            if is_new || is_first_meeting {
                let news = if is_new { "new" } else { "already open" };
                say(&format!("  FINDING, {news}: {}/{name}.txt", findings::FOLDER));
            }
        }
        Ok(())
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().expect("nothing panics under it")
    }
}

/// Prints a line. Unlike `println!` it does not panic once the reader has gone, as `tee` has after Ctrl-C.
pub fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Runs `command` until it ends, `limit` is reached or an interruption comes. Its output goes to `each` and to the file `log`,
/// and is returned.
fn follow(command: Command, limit: Duration, log: &Path, mut each: impl FnMut(&str)) -> Result<(ExitStatus, String), String> {
    let log = Log::create(log, false)?;
    log.append(&format!("{command:?}"));
    let status = children::follow_until(command, limit, interrupt::has_come, |line| {
        log.append(line);
        each(line);
    })?;
    let text = log.into_text();
    Ok((status, text.split_once('\n').map_or("", |(_, output)| output).to_owned()))
}

/// The plan in the one folder that a run has made below `out`.
fn plan_below(out: &Path) -> Option<PathBuf> {
    let folder = fs::read_dir(out).ok()?.next()?.ok()?.path();
    PLANS.iter().map(|name| folder.join(name)).find(|path| path.exists())
}

/// Short enough to be typed.
fn fresh_seed() -> Result<u64, String> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes[..5])).map_err(|error| format!("/dev/urandom: {error}"))?;
    Ok(u64::from_le_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_that_crash_give_findings_and_errors_and_stop_no_other_part() {
        let root = std::env::temp_dir().join(format!("keepstone-search-{}", std::process::id()));
        let snapshot = Snapshot { commit: "abc".into(), folder: root.join("snapshot") };
        fs::create_dir_all(snapshot.program("")).unwrap();
        let simulator = r"printf 'FAILED drill rows seed 3: order\n    again: cargo sim drill rows --seed 3\n'; kill -KILL $$";
        for (name, script) in [(snapshot::SIMULATOR, simulator), (snapshot::CHAOS, "echo 'chaos: no FUSE'; exit 2")] {
            // Written by another process: one that a parallel test forks would keep our file open, and so from being run.
            let write = r#"printf '#!/bin/sh\n%s\n' "$1" >"$2"; chmod +x "$2""#;
            workspace::output(Command::new("sh").args(["-ec", write, "sh", script]).arg(snapshot.program(name))).unwrap();
        }
        let options = Options::parse(&["--minutes", "60", "swarm", "operator"].map(String::from)).unwrap();

        let tally = Search::new(&options, &snapshot, &root).run();
        assert!(findings::open(&root).unwrap().iter().eq(["drill-rows.order", "operator.no-verdict"]));
        assert!(tally.errors[&Part::Swarm].contains("wrote no summary") && tally.errors[&Part::Operator].contains("without a verdict"));
        assert_eq!((tally.runs.len(), tally.conclude(&options.parts, false).0), (0, 1));
        fs::remove_dir_all(root).unwrap();
    }
}
