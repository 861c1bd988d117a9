//! The table of which run finds which planted bug: the keys `check`, `found_by` and `cost` in `sim/bugs/*.toml`. A hunt records it, and
//! the suites take runs from it.
//!
//! The files are edited line by line, which keeps their comments. `cargo ci edges` checks that they are well-formed.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::driver::processes::Source;
use crate::driver::{reproduce, scenarios};

const BUG_HEADER: &str = "[[bug]]\n";
const EDIT_HEADER: &str = "[[bug.edit]]\n";
/// A run joins the suites if it costs at most so many events for each bug that it finds.
const COST_PER_BUG_MAX: u64 = 200_000;

/// How a run finds a bug.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Detection {
    /// Of the run without bugs, in events.
    pub cost: u64,
    pub check: String,
    /// The start of the violation's text, where a drill names its case.
    pub text: String,
}

/// The `check` of each bug that names one.
pub(super) fn checks() -> Result<BTreeMap<String, String>, String> {
    let pair = |bug: &str| Some((value(bug, "name")?.to_owned(), value(bug, "check")?.to_owned()));
    Ok(files()?.iter().flat_map(|(_, text)| text.split(BUG_HEADER)).filter_map(pair).collect())
}

/// The recorded runs that find enough bugs for their cost. Fails if one is malformed.
pub(super) fn worthwhile_runs() -> Result<Vec<Source>, String> {
    let mut costs = BTreeMap::<String, Vec<u64>>::new();
    for bug in files()?.iter().flat_map(|(_, text)| text.split(BUG_HEADER)) {
        if let (Some(run), Some(Ok(cost))) = (value(bug, "found_by"), value(bug, "cost").map(str::parse::<u64>)) {
            costs.entry(run.to_owned()).or_default().push(cost);
        }
    }
    costs.iter().filter(|(_, costs)| costs[0] <= COST_PER_BUG_MAX * costs.len() as u64).map(|(run, _)| Source::parse(run)).collect()
}

/// Records that `source` finds the bug `name`. Fails if a file cannot be read or written.
pub(super) fn record(name: &str, source: &Source, detection: &Detection) -> Result<(), String> {
    let edit = |bug: &str| if value(bug, "name") == Some(name) { with_run(bug, source, detection) } else { bug.to_owned() };
    for (path, text) in files()? {
        let edited: String = text.split_inclusive(BUG_HEADER).map(edit).collect();
        if edited != text {
            std::fs::write(&path, edited).map_err(|error| format!("{}: {error}", path.display()))?;
        }
    }
    Ok(())
}

fn with_run(bug: &str, source: &Source, detection: &Detection) -> String {
    let run = source.arguments().join(" ");
    // The recorded run may be the only proof that the bug's own check can fail.
    let proves_less = value(bug, "found_by").is_some_and(|old| old != run) && value(bug, "check").is_some_and(|own| own != detection.check);
    let Some((head, edits)) = bug.split_once(EDIT_HEADER).filter(|_| !proves_less) else { return bug.to_owned() };
    let head: String = head.split_inclusive('\n').filter(|line| !line.starts_with("found_by ") && !line.starts_with("cost ")).collect();
    format!("{head}found_by = \"{run}\"\ncost = {}\n{EDIT_HEADER}{edits}", detection.cost)
}

fn value<'a>(bug: &'a str, key: &str) -> Option<&'a str> {
    let rest = bug.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "))?;
    Some(rest.split('#').next()?.trim_matches([' ', '"', '\'']))
}

fn files() -> Result<Vec<(PathBuf, String)>, String> {
    let folder = reproduce::root().join("sim/bugs");
    let paths = scenarios::files(&folder, ".toml")?.into_iter().map(|name| folder.join(format!("{name}.toml")));
    paths
        .map(|path| std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display())).map(|text| (path, text)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_bugs_own_check_replaces_a_recorded_run() {
        let bug = "name = \"a\"\ncheck = \"own\"\nfound_by = \"drill slot --seed 1\"\ncost = 9\n[[bug.edit]]\nfile = \"f\"\n";
        let source = Source::parse("drill slot --seed 2").unwrap();
        let after = |check: &str| with_run(bug, &source, &Detection { cost: 7, check: check.to_owned(), text: String::new() });
        assert_eq!(after("own"), bug.replace('1', "2").replace('9', "7"));
        assert_eq!(after("other"), bug);
    }
}
