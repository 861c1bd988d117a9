//! [`ProcessRun`]: one run of `chaos` on real processes, and the verdict in its output. Pure.
//!
//! Always holds: a run has passed only if it exited with 0 and said so. One that names no failed check either is a finding of its own.

use std::time::Duration;

use super::part::Part;
use crate::findings::Finding;

/// The run crashed, hung, or could not be made.
const NO_VERDICT: &str = "no-verdict";
/// Ends a hang. `chaos` gives up on a scenario by itself, within an hour.
const TIME_MAX: Duration = Duration::from_mins(75);
/// The last lines of a run without a verdict, which its finding quotes.
const LINES_QUOTED: usize = 3;

pub struct ProcessRun {
    pub part: Part,
    /// As a finding names it.
    pub scenario: String,
    /// For `chaos`, without those that name files.
    pub arguments: Vec<String>,
    pub uses_last_release: bool,
    pub time_max: Duration,
}

#[derive(PartialEq, Eq, Debug)]
pub enum Verdict {
    Passed,
    /// No check failed, but no write was acknowledged either, so none could be lost.
    Idle,
    /// One for each check, without command and plan.
    Failed(Vec<Finding>),
    Missing(Finding),
}

impl ProcessRun {
    /// Only chaos has a `scenario`, and only the soak fills its whole `turn` with one run.
    pub fn new(part: Part, scenario: &str, seed: u64, turn: Duration) -> ProcessRun {
        let first = if part == Part::Chaos { scenario } else { part.name() };
        let mut run = ProcessRun {
            part,
            scenario: if part == Part::Chaos { format!("chaos {scenario}") } else { first.to_owned() },
            arguments: vec![first.to_owned(), "--seed".to_owned(), seed.to_string()],
            // Given the last release, the operator always begins with an upgrade. Accidents draw whether they use it.
            uses_last_release: part == Part::Accidents || (part == Part::Operator && seed.is_multiple_of(2)),
            time_max: TIME_MAX,
        };
        if part == Part::Soak {
            run.arguments.extend(["--minutes".to_owned(), turn.as_secs().div_ceil(60).to_string()]);
            run.time_max += turn;
        }
        run
    }

    /// `succeeded` is whether it exited with 0.
    pub fn verdict(&self, output: &str, succeeded: bool) -> Verdict {
        let finding = |check: &str, text: &str| Finding {
            scenario: self.scenario.clone(),
            check: check.to_owned(),
            violation: Some(text.to_owned()),
            ..Finding::default()
        };
        let mut findings: Vec<Finding> = Vec::new();
        for (check, text) in output.lines().filter_map(violation) {
            if findings.iter().all(|earlier| earlier.check != check) {
                findings.push(finding(check, text));
            }
        }
        let pass = if self.part == Part::Accidents { ": passed in " } else { "test result: ok. 1 passed" };
        if !findings.is_empty() {
            Verdict::Failed(findings)
        } else if !succeeded || !output.contains(pass) {
            let lines: Vec<&str> = output.lines().collect();
            Verdict::Missing(finding(NO_VERDICT, &lines[lines.len().saturating_sub(LINES_QUOTED)..].join(" | ")))
        } else if output.contains("not judged: durability") {
            Verdict::Idle
        } else {
            Verdict::Passed
        }
    }
}

/// The check and the text of a line like `VIOLATION: CHECK: TEXT`, or the operator's `RUN: FAILED CHECK: TEXT`.
fn violation(line: &str) -> Option<(&str, &str)> {
    let rest = line.strip_prefix("VIOLATION: ").or_else(|| Some(line.split_once(": FAILED ")?.1))?;
    rest.split_once(": ").filter(|(check, _)| !check.contains(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(part: Part, output: &str, succeeded: bool) -> String {
        match ProcessRun::new(part, "smoke", 7, Duration::ZERO).verdict(output, succeeded) {
            Verdict::Failed(findings) => findings.iter().map(|finding| format!("{}|{};", finding.scenario, finding.check)).collect(),
            Verdict::Missing(finding) => finding.check,
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn each_failed_check_gives_one_finding() {
        let output =
            "VIOLATION: read-back: a: lost\nVIOLATION: read-back: b: lost\nVIOLATION: listing: c\ntest result: FAILED. 0 passed; 1 failed";
        assert_eq!(verdict(Part::Chaos, output, false), "chaos smoke|read-back;chaos smoke|listing;");
        assert_eq!(verdict(Part::Operator, "seed-7: FAILED member-runs: node 2: refused", false), "operator|member-runs;");
        assert_eq!(verdict(Part::Accidents, "seed 7: Folders(2): PowerCut: FAILED few-rounds: 6", false), "accidents|few-rounds;");
    }

    #[test]
    fn a_run_has_passed_only_if_it_says_so_and_has_written_something() {
        let pass = "test result: ok. 1 passed; 0 failed";
        assert_eq!(verdict(Part::Soak, pass, true), "Passed");
        assert_eq!(verdict(Part::Accidents, "seed 7: PowerCut: passed in 9 s; rounds: [1]", true), "Passed");
        assert_eq!(verdict(Part::Chaos, &format!("not judged: durability (no write)\n{pass}"), true), "Idle");
        for (output, succeeded) in [(pass, false), ("", true), ("SKIPPED: no root", true), ("killed at its time limit of 9 s", false)] {
            assert_eq!(verdict(Part::Chaos, output, succeeded), NO_VERDICT, "{output}");
        }
    }
}
