//! [`Source`] and [`Run`]: what is run, and the command line that runs it.

use std::path::PathBuf;

use clap::ValueEnum;

use crate::driver::defects::Defects;
use crate::driver::drill::Drill;
use crate::driver::outcome::Outcome;
use crate::driver::reproduce;

/// What is run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    Seed { scenario: String, seed: u64 },
    Plan(PathBuf),
    Drill { drill: Drill, seed: u64 },
}

/// One run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Run {
    pub source: Source,
    pub defects: Defects,
}

impl Source {
    /// Reads a line of [`Source::arguments`].
    pub fn parse(line: &str) -> Result<Source, String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match (&words[..], words.last().and_then(|seed| seed.parse::<u64>().ok())) {
            (["run", scenario, "--seed", _], Some(seed)) => Ok(Source::Seed { scenario: (*scenario).to_owned(), seed }),
            (["drill", drill, "--seed", _], Some(seed)) => Ok(Source::Drill { drill: Drill::from_str(drill, false)?, seed }),
            (["replay", "--plan", path], _) => Ok(Source::Plan(PathBuf::from(*path))),
            _ => Err(format!("`{line}` is no run; write `run SCENARIO --seed N`, `drill NAME --seed N` or `replay --plan FILE`")),
        }
    }

    /// The command line that runs it, as words.
    pub fn arguments(&self) -> Vec<String> {
        match self {
            Source::Seed { scenario, seed } => ["run", scenario, "--seed", &seed.to_string()].map(str::to_owned).to_vec(),
            Source::Plan(path) => vec!["replay".to_owned(), "--plan".to_owned(), path.display().to_string()],
            Source::Drill { drill, seed } => vec!["drill".to_owned(), word(drill), "--seed".to_owned(), seed.to_string()],
        }
    }
}

impl Run {
    /// The command line that runs it, as words.
    pub fn arguments(&self) -> Vec<String> {
        let bugs = self.defects.bugs.iter().flat_map(|bug| ["--bug".to_owned(), bug.clone()]);
        let canary = self.defects.canary.iter().flat_map(|canary| ["--canary".to_owned(), word(canary)]);
        self.source.arguments().into_iter().chain(bugs).chain(canary).collect()
    }

    /// The same for people.
    pub fn command(&self) -> String {
        format!("cargo sim {}", self.arguments().join(" "))
    }

    /// The lines under a failure, each with a command: one that explains it if it is about a key, a blob or a group, one that draws it,
    /// and last the one that repeats it. `fail_fast` is the check whose first violation has ended the run.
    pub fn hints(&self, outcome: &Outcome, fail_fast: Option<&str>) -> Vec<String> {
        let is_drill = matches!(self.source, Source::Drill { .. });
        let selector = format!("{}{}", if is_drill { "--drill " } else { "" }, self.arguments()[1..].join(" "));
        let ending = fail_fast.map(|check| format!(" --fail-fast={check}")).unwrap_or_default();
        let subject = outcome.subject.as_ref().filter(|_| !is_drill);
        let why = subject.map(|subject| format!("why:   cargo sim explain {selector}{ending} {}", subject.option()));
        let look = outcome.has_timeline.then(|| format!("look:  cargo sim report {selector}"));
        let again = format!("again: {}", reproduce::line(&format!("{}{ending}", self.command())));
        why.into_iter().chain(look).chain([again]).collect()
    }
}

/// A drill or a canary as the command line spells it.
pub fn word(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is skipped").get_name().to_owned()
}

/// What stands for a drill where other runs have the name of their scenario.
pub fn drill_title(drill: Drill) -> String {
    format!("drill {}", word(&drill))
}
