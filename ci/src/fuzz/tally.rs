//! [`Tally`]: what a search has done and found so far, and the exit code that follows. Pure.
//!
//! Always holds: the exit code is 0 only if the search ran to its end, each part judged a run, and there was no finding and no error.

use std::collections::{BTreeMap, BTreeSet};

use super::part::Part;
use crate::findings;

/// What a shell reports after Ctrl-C.
const INTERRUPTED: u8 = 130;

#[derive(Default)]
pub struct Tally {
    /// Runs that have passed or failed.
    pub runs: BTreeMap<Part, usize>,
    /// Runs on real processes in which no write was acknowledged.
    pub idle_runs: usize,
    /// The names of the findings that were met, also of those that were open before.
    pub findings: BTreeSet<String>,
    /// Why a part could not go on.
    pub errors: BTreeMap<Part, String>,
    /// For the lines of progress.
    pub activity: String,
}

impl Tally {
    pub fn count(&mut self, part: Part, runs: usize) {
        *self.runs.entry(part).or_default() += runs;
    }

    /// The exit code, and the lines that explain it.
    pub fn conclude(&self, parts: &[Part], is_interrupted: bool) -> (u8, Vec<String>) {
        let runs = |part: &Part| self.runs.get(part).copied().unwrap_or(0);
        let mut lines: Vec<String> = self.findings.iter().map(|name| format!("FINDING {}/{name}.txt", findings::FOLDER)).collect();
        let mut errors: usize = 0;
        for part in parts {
            let judged_nothing = (runs(part) == 0 && !is_interrupted).then_some("it judged no run; its logs say why");
            if let Some(error) = self.errors.get(part).map(String::as_str).or(judged_nothing) {
                lines.push(format!("ERROR in {}: {error}", part.name()));
                errors += 1;
            }
        }
        let mut counts: Vec<String> = parts.iter().map(|part| format!("{} {}", part.name(), runs(part))).collect();
        counts.extend((self.idle_runs > 0).then(|| format!("and {} more that acknowledged no write", self.idle_runs)));
        let (code, word) = match (self.findings.len(), errors, is_interrupted) {
            (1.., _, _) => (1, "FAILED"),
            (0, 1.., _) => (2, "INCOMPLETE"),
            (0, 0, true) => (INTERRUPTED, "was interrupted"),
            (0, 0, false) => (0, "found nothing"),
        };
        lines.push(format!("fuzz {word}. Findings: {}. Errors: {errors}. Runs judged: {}", self.findings.len(), counts.join(", ")));
        (code, lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_search_without_findings_and_errors_succeeds() {
        let mut tally = Tally::default();
        let codes = |tally: &Tally| [false, true].map(|is_interrupted| tally.conclude(&[Part::Swarm, Part::Chaos], is_interrupted).0);
        tally.count(Part::Swarm, 9);
        tally.idle_runs = 1;
        assert_eq!(codes(&tally), [2, INTERRUPTED]);
        tally.count(Part::Chaos, 1);
        assert_eq!(codes(&tally), [0, INTERRUPTED]);
        tally.errors.insert(Part::Swarm, "it crashed".into());
        assert_eq!(codes(&tally), [2, 2]);
        tally.findings.insert("swarm.listing".into());
        assert_eq!(codes(&tally), [1, 1]);
    }
}
