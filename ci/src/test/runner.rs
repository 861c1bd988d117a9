//! Runs [`Case`]s side by side, each in a process of its own and within its time limit, and logs them as Rust's test harness would.
//!
//! Always holds: a case has passed only if its process said that it ran one test, and that this passed.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Mutex;
use std::time::Instant;

use super::cases::Case;
use super::journal::StepJournal;
use super::log::Log;
use crate::{children, parallel};

/// A test that cannot run on this machine writes this to stderr, followed by its name and the reason.
pub const SKIPPED_TEST: &str = "SKIPPED TEST ";
/// Begins the lines of the slowest tests.
pub const SLOWEST: &str = "slowest: ";
const SLOWEST_SHOWN: usize = 8;
/// These tests run alone, after the others: their clients must keep a pace in real time.
const ALONE: &str = "slow_clients::";

pub struct Runner {
    /// Tests that run at once.
    pub jobs: usize,
    /// Sets the variables of the tests.
    pub environment: fn(&mut Command) -> &mut Command,
}

/// How the process of one case ended.
#[derive(PartialEq, Debug)]
struct Ending {
    title: String,
    succeeded: bool,
    seconds: f64,
    output: Vec<String>,
}

impl Runner {
    /// Runs the cases that `journal` lacks, and returns whether all have passed.
    pub fn run(&self, cases: &[Case], log: &Log, journal: &StepJournal) -> Result<bool, String> {
        if cases.is_empty() {
            return Err("no test was found".to_owned());
        }
        let open: Vec<&Case> = cases.iter().filter(|case| !journal.has(&case.title())).collect();
        let results = Mutex::new(BTreeMap::new());
        let ended = |ending: Ending| {
            let mut results = results.lock().expect("nothing panics under it");
            results.insert(ending.title.clone(), (ending.has_passed(), ending.seconds));
            log.append(&ending.describe(&format!("{} of {}", results.len(), open.len())));
            if ending.has_passed() && !ending.output.iter().any(|line| line.contains(SKIPPED_TEST)) {
                journal.add(&ending.title);
            }
        };
        let (alone, together): (Vec<&Case>, Vec<&Case>) = open.iter().partition(|case| case.name.contains(ALONE));
        for (cases, jobs) in [(together, self.jobs), (alone, 1)] {
            parallel::map(cases, jobs, |case| self.run_one(case).map(ended)).into_iter().collect::<Result<(), _>>()?;
        }
        let results = results.into_inner().expect("nothing panics under it");
        let mut slowest: Vec<(f64, &String)> = results.iter().map(|(title, (_, seconds))| (*seconds, title)).collect();
        slowest.sort_by(|one, other| other.0.total_cmp(&one.0));
        slowest.iter().take(SLOWEST_SHOWN).for_each(|(seconds, title)| log.append(&format!("{SLOWEST}{seconds:>5.1} s  {title}")));
        let failed = open.iter().filter(|case| !matches!(results.get(&case.title()), Some((true, _)))).count();
        log.append(&format!("test result: {} passed; {failed} failed", cases.len() - failed));
        Ok(failed == 0)
    }

    fn run_one(&self, case: &Case) -> Result<Ending, String> {
        let (mut command, mut output, started) = (case.binary.command(), Vec::new(), Instant::now());
        (self.environment)(&mut command).args(["--exact", &case.name, "--nocapture"]);
        let status = children::follow(command, case.time_max, |line| output.push(line.to_owned()))?;
        output.push(status.to_string());
        Ok(Ending { title: case.title(), succeeded: status.success(), seconds: started.elapsed().as_secs_f64(), output })
    }
}

impl Ending {
    fn has_passed(&self) -> bool {
        self.succeeded && self.output.iter().any(|line| line.contains("test result: ok. 1 passed;"))
    }

    /// For the log. Only a test that failed shows its output.
    fn describe(&self, place: &str) -> String {
        let (title, output) = (&self.title, self.output.iter().map(|line| format!("    {line}\n")));
        if self.has_passed() {
            let skipped: String = output.filter(|line| line.contains(SKIPPED_TEST)).collect();
            return format!("{skipped}{place}, {:.1} s: {title} ... ok", self.seconds);
        }
        let output: String = output.filter(|line| !line.trim().is_empty()).collect();
        format!("---- {title} stdout ----\n{output}failures:\ntest {title} ... FAILED")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::test::cases::{Binary, TIME_MAX};
    use crate::test::failures;
    use crate::test::journal::Journal;

    /// Does what the name of its test says.
    const HARNESS: &str =
        "case $1 in skips) echo 'SKIPPED TEST skips: no root';; dies) exit 3;; is_missing) exit 0;; hangs) exec sleep 300;; esac
        echo 'test result: ok. 1 passed; 0 failed'";

    fn run(names: &[&str], journal: &Journal) -> (bool, String) {
        let binary = Binary { id: "b".into(), path: "sh".into(), arguments: &["-c", HARNESS], folder: "/".into() };
        let time_max = |name| if name == "hangs" { Duration::ZERO } else { TIME_MAX };
        let cases: Vec<Case> =
            names.iter().map(|&name| Case { binary: binary.clone(), name: name.into(), time_max: time_max(name) }).collect();
        let log = Log::create("/dev/null".as_ref(), false).unwrap();
        let passed = Runner { jobs: 1, environment: |command| command }.run(&cases, &log, &journal.of("step")).unwrap();
        (passed, log.into_text())
    }

    #[test]
    fn a_test_that_dies_hangs_or_does_not_run_has_failed_and_is_named() {
        let (passed, log) = run(&["dies", "hangs", "is_missing", "passes"], &Journal::default());
        let shown = failures::excerpt(&log);
        assert!(!passed && log.ends_with("test result: 1 passed; 3 failed\n") && shown.contains("killed at its time limit"), "{log}");
        assert!(shown.ends_with("test b dies ... FAILED\ntest b hangs ... FAILED\ntest b is_missing ... FAILED"), "{shown}");
    }

    #[test]
    fn a_resumed_run_leaves_out_only_what_has_passed() {
        let path = std::env::temp_dir().join(format!("keepstone-resumed-{}", std::process::id()));
        let logs = [(); 2].map(|()| run(&["passes", "skips", "dies"], &Journal::open(&path).unwrap()).1);
        std::fs::remove_file(path).unwrap();
        assert_eq!(logs.each_ref().map(|log| log.contains("b passes")), [true, false]);
        assert!(logs.iter().all(|log| log.contains("SKIPPED TEST skips") && log.ends_with("2 passed; 1 failed\n")), "{logs:?}");
    }

    #[test]
    fn tests_that_keep_a_pace_run_after_all_others() {
        let (passed, log) = run(&["slow_clients::first", "second"], &Journal::default());
        assert!(passed && log.lines().nth(1).is_some_and(|line| line.ends_with("b slow_clients::first ... ok")), "{log}");
    }
}
