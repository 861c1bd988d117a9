//! [`SweepReader`]: finds the failures in what `sim sweep` reports. Pure.
//!
//! A sweep prints each failure as it meets it, and writes a summary of all runs when it ends. The printed lines are read first, so that
//! an interruption loses no finding. The summary then adds the failures that were not printed, or not understood.
//!
//! Always holds: only a summary that was understood, and has all canaries found, lets a run count as judged.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::findings::Finding;

/// Two runs of one seed ended with different event hashes.
const NOT_DETERMINISTIC: &str = "not-deterministic";
/// A check did not find the defect that every sweep plants for it.
const CANARY_MISSED: &str = "canary-missed";

pub struct SweepReader {
    /// The command of the whole sweep, for a failure that has none of its own.
    command: String,
    /// Ends each command that this reader makes up: the planted bug, if there is one.
    flags: String,
    /// Those of the failure that is being printed, which ends with its command.
    pending: Vec<Finding>,
    /// (scenario, check) of all that were returned.
    told: BTreeSet<(String, String)>,
}

/// What the summary adds to the printed lines.
#[derive(PartialEq, Eq, Debug)]
pub struct SweepEnding {
    pub findings: Vec<Finding>,
    /// Without canaries and second runs of a seed.
    pub runs: usize,
}

impl SweepReader {
    pub fn new(command: String, flags: String) -> SweepReader {
        SweepReader { command, flags, pending: Vec::new(), told: BTreeSet::new() }
    }

    /// Takes the next line of the output. Returns the findings of the failure that it completes.
    pub fn read(&mut self, line: &str) -> Vec<Finding> {
        let finding =
            |scenario: &str, check: &str| Finding { scenario: scenario_of(scenario), check: check.to_owned(), ..Finding::default() };
        if let Some((run, checks)) = line.strip_prefix("FAILED ").and_then(|rest| rest.split_once(": ")) {
            let checks = checks.split_once(" (").map_or(checks, |(checks, _)| checks);
            self.pending = checks.split("; ").map(|check| finding(run, check)).collect();
        } else if let Some(run) = line.strip_prefix("NOT DETERMINISTIC ") {
            self.pending = vec![finding(run, NOT_DETERMINISTIC)];
        } else if let Some(text) = line.strip_prefix("THE CANARY PASSED: ") {
            self.pending = vec![Finding { violation: Some(text.to_owned()), ..finding("canary", CANARY_MISSED) }];
        } else if let Some((label, text)) = line.strip_prefix("    ").and_then(|rest| rest.split_once(": ")) {
            if matches!(label, "again" | "see") {
                // The comment after it names the commit, which the simulator cannot know in a snapshot.
                return self.complete(text.split_once("  # ").map_or(text, |(command, _)| command).trim());
            }
            for finding in self.pending.iter_mut().filter(|finding| finding.check == label) {
                finding.violation.get_or_insert_with(|| text.to_owned());
            }
        }
        Vec::new()
    }

    fn complete(&mut self, command: &str) -> Vec<Finding> {
        let plan = match command.split(' ').collect::<Vec<_>>()[..] {
            ["cargo", "sim", "run", scenario, "--seed", seed, ..] => {
                Some(format!("target/simulation/failures/{scenario}-{seed}.json").into())
            }
            _ => command.split_once(" --plan ").and_then(|(_, rest)| rest.split(" --").next()).map(Into::into),
        };
        let mut findings = std::mem::take(&mut self.pending);
        for finding in &mut findings {
            let flags = if finding.check == NOT_DETERMINISTIC { &self.flags } else { "" };
            finding.command = format!("{command}{flags}");
            finding.plan = plan.clone();
            self.told.insert((finding.scenario.clone(), finding.check.clone()));
        }
        findings
    }

    /// Takes the text of the summary. Fails if it is not understood, or if nothing explains why the sweep has not `succeeded`.
    pub fn end(mut self, summary: &str, succeeded: bool) -> Result<SweepEnding, String> {
        let summary: Value = serde_json::from_str(summary).map_err(|error| format!("its summary is no JSON: {error}"))?;
        let mut ending = SweepEnding { findings: Vec::new(), runs: 0 };
        for run in summary["runs"].as_array().ok_or("its summary has no list of runs")?.iter().filter(|run| run["purpose"] != "canary") {
            let findings =
                self.findings_of(run).ok_or_else(|| format!("its summary has a run that is not understood: {:.200}", run.to_string()))?;
            ending
                .findings
                .extend(findings.into_iter().filter(|finding| self.told.insert((finding.scenario.clone(), finding.check.clone()))));
            ending.runs += usize::from(run["purpose"] != "again");
        }
        if summary["canary_found"] != true {
            // The findings stand, but a pass means nothing if the checks miss a known defect.
            ending.runs = 0;
        }
        // A sweep also fails if its canaries have used up its time.
        let had_no_time = summary["scenarios_run"] == 0 && summary["canary_found"] == true;
        if !succeeded && self.told.is_empty() && !had_no_time {
            return Err("it failed, but names no failed run".to_owned());
        }
        Ok(ending)
    }

    /// `None` if `run`, an entry of the summary, lacks a field.
    fn findings_of(&self, run: &Value) -> Option<Vec<Finding>> {
        let scenario = scenario_of(run["scenario"].as_str()?);
        let seed = run["seed"].as_u64()?;
        let command = match (run["purpose"].as_str()?, scenario.starts_with("drill ")) {
            ("varied" | "branch", _) => self.command.clone(),
            (_, true) => format!("cargo sim {scenario} --seed {seed}{}", self.flags),
            (_, false) => format!("cargo sim run {scenario} --seed {seed}{}", self.flags),
        };
        let mut violations = Vec::new();
        for violation in run["violations"].as_array()? {
            violations.push((violation["check"].as_str()?, violation["text"].as_str()?));
        }
        if violations.is_empty() && !run["hash"].is_string() {
            violations.push(("no-event-hash", "the run did not come to its end"));
        }
        if run["differs"].as_bool()? {
            violations.push((NOT_DETERMINISTIC, "two processes end with different event hashes"));
        }
        let finding = |(check, text): (&str, &str)| Finding {
            scenario: scenario.clone(),
            check: check.to_owned(),
            command: command.clone(),
            plan: None,
            violation: Some(text.to_owned()),
        };
        Some(violations.into_iter().map(finding).collect())
    }
}

/// The scenario in the name of a run, such as `smoke seed 7` or `smoke varied`.
///
/// A varied plan that crashed is named by its file, `FOLDER/SCENARIO-DIGEST.json`.
fn scenario_of(run: &str) -> String {
    if let Some((path, _)) = run.rsplit_once(".json") {
        let file = path.rsplit('/').next().unwrap_or(path);
        return file.rsplit_once('-').map_or(file, |(scenario, _)| scenario).to_owned();
    }
    run.split_once(" seed ").map_or(run.trim_end_matches(" varied"), |(scenario, _)| scenario).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const OUTPUT: &str = "\
FAILED smoke seed 1: listing; readable-at-the-end
    listing: a/1: missing
    listing: a/2: missing
    plan:  target/simulation/failures/smoke-1.json
    why:   cargo sim explain smoke --seed 1 --key a/1
    again: cargo sim run smoke --seed 1 --bug b  # commit unknown, Cargo.lock 96c45c4f1de3, rustc 1.95.0
sweep  10 %, 9 min left, 7 runs, 1 failed
FAILED /x/varied/9/az-loss-0a1b2c.json varied: run-ends
    again: cargo sim replay --plan target/simulation/failures/az-loss-0a1b2c.json --bug b  # commit unknown
NOT DETERMINISTIC drill rows seed 7: two processes end with different event hashes
    see:   cargo sim diff --drill rows --seed 7  # commit unknown
THE CANARY PASSED: the check `listing` does not find `lossy-listing`: this sweep proves nothing
    again: cargo sim replay --plan /a b/canary.json --canary lossy-listing  # commit unknown";

    fn reader() -> SweepReader {
        SweepReader::new("the sweep".into(), " --bug b".into())
    }

    fn summary(runs: &[(&str, &str, &[&str])]) -> Value {
        let run = |(purpose, scenario, checks): &(&str, &str, &[&str])| {
            let violations: Vec<Value> = checks.iter().map(|check| json!({"check": check, "text": "why"})).collect();
            json!({"purpose": purpose, "differs": false, "scenario": scenario, "seed": 1, "hash": "f", "violations": violations})
        };
        json!({"canary_found": true, "scenarios_run": 1, "runs": runs.iter().map(run).collect::<Vec<_>>()})
    }

    fn told(findings: &[Finding]) -> Vec<String> {
        let plan = |finding: &Finding| finding.plan.clone().unwrap_or_default().display().to_string();
        findings.iter().map(|finding| [&*finding.scenario, &finding.check, &finding.command, &plan(finding)].join("|")).collect()
    }

    #[test]
    fn each_printed_failure_gives_a_finding_for_each_check() {
        let mut reader = reader();
        let findings: Vec<Finding> = OUTPUT.lines().flat_map(|line| reader.read(line)).collect();
        let expected = [
            "smoke|listing|cargo sim run smoke --seed 1 --bug b|target/simulation/failures/smoke-1.json",
            "smoke|readable-at-the-end|cargo sim run smoke --seed 1 --bug b|target/simulation/failures/smoke-1.json",
            "az-loss|run-ends|cargo sim replay --plan target/simulation/failures/az-loss-0a1b2c.json --bug b|\
                target/simulation/failures/az-loss-0a1b2c.json",
            "drill rows|not-deterministic|cargo sim diff --drill rows --seed 7 --bug b|",
            "canary|canary-missed|cargo sim replay --plan /a b/canary.json --canary lossy-listing|/a b/canary.json",
        ];
        assert_eq!(told(&findings), expected);
        assert_eq!([&findings[0].violation, &findings[1].violation], [&Some("a/1: missing".to_owned()), &None]);
    }

    #[test]
    fn the_summary_adds_the_failures_that_were_not_printed() {
        let mut reader = reader();
        OUTPUT.lines().for_each(|line| drop(reader.read(line)));
        let mut summary = summary(&[
            ("seed", "idle", &[]),
            ("canary", "smoke", &["acknowledged-shard"]),
            ("seed", "smoke", &["listing"]),
            ("again", "drill rows", &["killed-for-time"]),
            ("branch", "swarm", &["listing"]),
        ]);
        summary["runs"][0]["hash"] = Value::Null;
        let ending = reader.end(&summary.to_string(), false).unwrap();
        let expected = [
            "idle|no-event-hash|cargo sim run idle --seed 1 --bug b|",
            "drill rows|killed-for-time|cargo sim drill rows --seed 1 --bug b|",
            "swarm|listing|the sweep|",
        ];
        assert_eq!((told(&ending.findings), ending.runs), (expected.map(String::from).into(), 3));
    }

    #[test]
    fn a_sweep_that_is_not_understood_has_not_passed() {
        let good = summary(&[("seed", "smoke", &[])]).to_string();
        assert_eq!(reader().end(&good, true), Ok(SweepEnding { findings: Vec::new(), runs: 1 }));
        assert!(reader().end(&good, false).is_err());
        for wrong in [&good[..good.len() - 1], "{}", &good.replace("violations", "renamed"), &good.replace("differs", "renamed")] {
            assert!(reader().end(wrong, true).is_err(), "{wrong}");
        }
        assert_eq!(reader().end(&good.replace("canary_found", "renamed"), true).unwrap().runs, 0);
    }
}
