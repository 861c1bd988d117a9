//! Keeps the tables of invariants and checks true to the code.
//!
//! Every invariant that is cited by number has a row. Every file, check and planted bug in the tables exists, and so does each
//! check that `sim/bugs/` names. Each check has a row, which names the files that keep its promise. Whether a check finds its bug is
//! not decided here: `cargo ci invariant-bugs` does that.

use std::collections::BTreeSet;

use crate::markdown;
use crate::planted::catalogue;
use crate::tree::Tree;

const INVARIANTS: &str = "docs/invariants.md";
const CHECKS: &str = "sim/lists/checks.md";
const DRILLS: &str = "sim/lists/drills.md";

/// What stands before the name of a check where it is reported.
const REPORT: &str = "Violation::new(\"";

/// (file, number, why): citations that need no row.
const UNDEFINED: [(&str, &str, &str); 1] = [("jepsen-like/tests/jepsen_like/scenario.rs", "I99", "tests that a scenario cannot claim it")];

/// Whether a name stands for something in the tree.
type Lookup = fn(&Tree, &str) -> bool;

/// (page, heading of a column, how to look up each code span in it).
const COLUMNS: [(&str, &str, Lookup); 7] = [
    (INVARIANTS, "kept in", Tree::contains),
    (INVARIANTS, "check", is_check),
    (INVARIANTS, "planted bug", is_planted),
    (CHECKS, "check", is_check),
    (CHECKS, "kept in", Tree::contains),
    (DRILLS, "check", is_check),
    (DRILLS, "kept in", Tree::contains),
];

/// Where the simulator's checks are reported.
const JUDGES: [&str; 9] = [
    "sim/src/",
    "sim/base/src/",
    "sim/crate-drills/src/",
    "sim/drills/src/",
    "jepsen-like/src/check/",
    "jepsen-like/src/calm/",
    "jepsen-like/src/margin.rs",
    "jepsen-like/src/protection/",
    "jepsen-like/src/tenants/",
];

pub fn check(tree: &Tree) -> Vec<String> {
    let mut wrong = citations_without_row(tree);
    for (page, heading, exists) in COLUMNS {
        let cells = markdown::column(tree.text(page).unwrap_or_default(), heading);
        if cells.is_empty() {
            wrong.push(format!("{page}: no table has the column \"{heading}\""));
        }
        for (line, cell) in cells {
            let missing = markdown::code_spans(cell).filter(|name| !exists(tree, name));
            wrong.extend(missing.map(|name| format!("{page}:{line}: {heading}: {name} does not exist")));
        }
    }
    wrong.extend(checks_without_files(tree));
    for bug in catalogue::read(tree).unwrap_or_default() {
        let unknown = bug.check.filter(|check| !is_check(tree, check));
        wrong.extend(unknown.map(|check| format!("{}: {}: check: {check} does not exist", bug.path, bug.name)));
    }
    wrong
}

/// The names of the planted bugs in the table of invariants.
pub fn bugs(tree: &Tree) -> BTreeSet<&str> {
    let cells = markdown::column(tree.text(INVARIANTS).unwrap_or_default(), "planted bug");
    cells.into_iter().flat_map(|(_, cell)| markdown::code_spans(cell)).collect()
}

fn citations_without_row(tree: &Tree) -> Vec<String> {
    let rows = markdown::column(tree.text(INVARIANTS).unwrap_or_default(), "number");
    let mut wrong = Vec::new();
    for (path, text) in tree.files().filter(|(path, _)| *path != file!()) {
        for (line, text) in (1..).zip(text.lines()) {
            for number in text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| is_number(word)) {
                let excused = UNDEFINED.iter().any(|(file, undefined, _)| (*file, *undefined) == (path, number));
                if !excused && !rows.iter().any(|(_, row)| *row == number) {
                    wrong.push(format!("{path}:{line}: {number} has no row in {INVARIANTS}"));
                }
            }
        }
    }
    wrong
}

/// The rows of checks that name no file, and the checks that have no row. Only a name that stands in a call of `Violation::new` is seen.
fn checks_without_files(tree: &Tree) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut listed = BTreeSet::new();
    for page in [CHECKS, DRILLS] {
        let text = tree.text(page).unwrap_or_default();
        let files = markdown::column(text, "kept in");
        for (line, cell) in markdown::column(text, "check") {
            let has_files = files.iter().any(|(row, files)| *row == line && markdown::code_spans(files).next().is_some());
            if let Some(check) = markdown::code_spans(cell).next().filter(|_| !has_files) {
                wrong.push(format!("{page}:{line}: kept in: name the files that keep the promise of {check}"));
            }
            listed.extend(markdown::code_spans(cell));
        }
    }
    for (path, line) in judge_lines(tree, REPORT) {
        let reported = line.split(REPORT).skip(1).filter_map(|rest| rest.split('"').next());
        wrong.extend(reported.filter(|check| !listed.contains(check)).map(|check| format!("{path}: {check} has no row in {CHECKS}")));
    }
    wrong
}

fn is_number(word: &str) -> bool {
    word.strip_prefix('I').is_some_and(|digits| digits.parse::<u32>().is_ok())
}

/// Checks have no registry: a check's name is a string literal in the code that reports it.
fn is_check(tree: &Tree, name: &str) -> bool {
    let literal = format!("\"{name}\"");
    judge_lines(tree, &literal).next().is_some()
}

fn is_planted(tree: &Tree, name: &str) -> bool {
    catalogue::read(tree).is_ok_and(|bugs| bugs.iter().any(|bug| bug.name == name))
}

/// The lines of the [`JUDGES`] that have `code`, each with its file. Comment lines and tests do not count.
fn judge_lines<'a>(tree: &'a Tree, code: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let is_source = |path: &str| path.ends_with(".rs") && !path.contains("tests") && JUDGES.iter().any(|folder| path.starts_with(folder));
    tree.files()
        .filter(move |(path, text)| is_source(path) && text.contains(code))
        .flat_map(|(path, text)| text.lines().take_while(|line| *line != "mod tests {").map(move |line| (path, line)))
        .filter(move |(_, line)| line.contains(code) && !line.trim_start().starts_with("//"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "| number | kept in | check | planted bug |\n|---|---|---|---|\n| I1 | `crates/a.rs` | `synced` | `no-sync` |";
    const BUG: &str = "[[bug]]\nname = 'no-sync'\ncheck = 'synced'\nedit = [{ file = 'a', find = 'b', replace = 'planted(\"no-sync\")' }]";

    /// What is wrong with a sound tree after the file `path` got `text`.
    fn wrong(path: &str, text: &str) -> Vec<String> {
        let (product, judge) = (("crates/a.rs", ""), ("sim/src/a.rs", "Violation::new(\"synced\", text)"));
        check(&Tree::of(&[(INVARIANTS, TABLE), (CHECKS, TABLE), (DRILLS, TABLE), ("sim/bugs/a.toml", BUG), product, judge, (path, text)]))
    }

    #[test]
    fn a_cited_invariant_needs_a_row() {
        assert!(wrong("a.rs", "// I1, I/O, API2, I2C, I64_MAX").is_empty());
        assert_eq!(wrong("a.toml", "\ninvariants = [\"I1\", \"I11\"]"), ["a.toml:2: I11 has no row in docs/invariants.md"]);
    }

    #[test]
    fn files_checks_and_planted_bugs_in_the_tables_must_exist() {
        assert_eq!(wrong(INVARIANTS, &TABLE.replace("a.rs", "b.rs")), ["docs/invariants.md:3: kept in: crates/b.rs does not exist"]);
        for page in [INVARIANTS, CHECKS] {
            assert_eq!(wrong(page, &TABLE.replace("synced", "sync")), [format!("{page}:3: check: sync does not exist")]);
        }
        assert_eq!(wrong(INVARIANTS, &TABLE.replace("no-sync", "synced")), ["docs/invariants.md:3: planted bug: synced does not exist"]);
        assert_eq!(wrong("sim/bugs/a.toml", &BUG.replace("synced", "sync")), ["sim/bugs/a.toml: no-sync: check: sync does not exist"]);
    }

    #[test]
    fn every_check_has_a_row_with_files_that_exist() {
        for page in [CHECKS, DRILLS] {
            assert_eq!(wrong(page, &TABLE.replace("a.rs", "b.rs")), [format!("{page}:3: kept in: crates/b.rs does not exist")]);
            let without_files = TABLE.replace("`crates/a.rs`", "somewhere");
            assert_eq!(wrong(page, &without_files), [format!("{page}:3: kept in: name the files that keep the promise of synced")]);
        }
        assert_eq!(wrong("sim/src/b.rs", "Violation::new(\"new\", text)"), ["sim/src/b.rs: new has no row in sim/lists/checks.md"]);
    }

    #[test]
    fn a_name_in_a_comment_or_a_test_does_not_count() {
        assert_eq!(wrong("sim/src/a.rs", "// \"synced\"").len(), 4);
        assert_eq!(wrong("sim/src/a.rs", "mod tests {\n\"synced\"\n}").len(), 4);
    }

    #[test]
    fn a_renamed_column_does_not_turn_the_check_off() {
        assert_eq!(wrong(CHECKS, &TABLE.replace("check", "test")), ["sim/lists/checks.md: no table has the column \"check\""]);
    }
}
