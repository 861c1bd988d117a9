//! Planted bugs: deliberate faults that show that the simulator's checks can fail.
//!
//! Always holds: the product's source has none. They are data ([`catalogue`]), applied all at once ([`edits`]) to a [`copy`] of the
//! working tree. Each stays behind a run-time switch there, so one build serves them all.

pub mod catalogue;
pub mod copy;
mod edits;

use std::collections::BTreeMap;
use std::process::ExitCode;

use crate::blank;
use crate::tree::Tree;
use crate::workspace::{self, Flavour};
use catalogue::Bug;
use edits::Edited;

/// The files that implement `runtime::planted`.
const SWITCH: [&str; 2] = ["crates/runtime/src/lib.rs", "crates/runtime/src/simulated/"];

/// The working tree with its bugs applied, in memory.
pub struct PlantedTree {
    /// As it is on disk, without the bugs.
    pub tree: Tree,
    /// Stale ones too.
    pub bugs: Vec<Bug>,
    edited: Edited,
}

impl PlantedTree {
    /// Fails if a file is unreadable or a description is malformed. A bug whose anchor does not match is only left out.
    pub fn read() -> Result<PlantedTree, String> {
        PlantedTree::of(Tree::read(workspace::root())?)
    }

    fn of(tree: Tree) -> Result<PlantedTree, String> {
        let bugs = catalogue::read(&tree)?;
        Ok(PlantedTree { edited: edits::apply(&tree, &bugs), tree, bugs })
    }

    /// Name -> a line that says why the bug is left out.
    pub fn stale(&self) -> &BTreeMap<String, String> {
        &self.edited.stale
    }

    /// Name -> `file:line` of each bug that can be switched on, those written by hand into the product included.
    pub fn places(&self) -> BTreeMap<&str, String> {
        let mut places = BTreeMap::new();
        for (path, text) in product(&self.tree) {
            let text = self.edited.files.get(path).map_or(text, String::as_str);
            for at in switches(text) {
                if let Some((name, _)) = text[at..].strip_prefix("planted(\"").and_then(|rest| rest.split_once('"')) {
                    places.entry(name).or_insert_with(|| format!("{path}:{}", blank::line_of(text, at)));
                }
            }
        }
        places
    }

    /// Fails, with the reason, unless the bug `name` can be switched on.
    pub fn require(&self, name: &str) -> Result<(), String> {
        if self.places().contains_key(name) {
            return Ok(());
        }
        Err(match (self.stale().get(name), catalogue::retired_after(&self.tree, name)) {
            (Some(stale), _) => stale.clone(),
            (None, Some(commit)) => format!("the bug `{name}` is retired; check out {commit}, the last commit that had it"),
            (None, None) => format!("no bug called `{name}` is planted; `cargo sim bugs --list` names them"),
        })
    }

    /// Updates the copy and builds [`copy::simulator`].
    pub fn build_simulator(&self) -> Result<(), String> {
        copy::update(&self.tree, &self.edited.files)?;
        workspace::must("building the copy with the bugs of sim/bugs/", &mut copy::cargo(workspace::build_simulator_and_drills()))
    }
}

/// `cargo ci planted VERB ...`: cargo in the copy, in the simulation flavour.
pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let (verb, rest) = arguments.split_first().ok_or("planted needs a command of cargo, such as `check` or `test`")?;
    let planted = PlantedTree::read()?;
    rest.windows(2).filter(|pair| pair[0] == "--plant").try_for_each(|pair| planted.require(&pair[1]))?;
    planted.stale().values().for_each(|line| eprintln!("{line}"));
    copy::update(&planted.tree, &planted.edited.files)?;
    Ok(workspace::exit_code(workspace::run(copy::cargo(workspace::tests(Flavour::Simulation, verb)).args(rest))?))
}

/// For `cargo ci edges`: bugs in the product's source, and descriptions that do not apply.
pub fn check(tree: &Tree) -> Vec<String> {
    let mut wrong = Vec::new();
    for (path, text) in product(tree) {
        let lines = switches(text).into_iter().map(|at| blank::line_of(text, at));
        wrong.extend(lines.map(|line| format!("{path}:{line}: a deliberate bug in the product: describe it in sim/bugs/ instead")));
    }
    match catalogue::read(tree) {
        Ok(bugs) => wrong.extend(edits::apply(tree, &bugs).stale.into_values()),
        Err(reason) => wrong.push(reason),
    }
    wrong
}

/// (path, text) of the product's sources, without those of the switch itself.
fn product(tree: &Tree) -> impl Iterator<Item = (&str, &str)> {
    let is_below = |path: &str, places: [&str; 2]| places.iter().any(|place| path.starts_with(place));
    let sources = tree.files().filter(|(path, _)| path.ends_with(".rs") && path.contains("/src/"));
    sources.filter(move |(path, _)| is_below(path, ["crates/", "node/"]) && !is_below(path, SWITCH))
}

/// The offsets at which the code of `text` names the switch.
fn switches(text: &str) -> Vec<usize> {
    if text.contains("planted") { blank::words(&blank::without_words(text), "planted").collect() } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(source: &str) -> Tree {
        let bug = "[[bug]]\nname = 'a'\n[[bug.edit]]\nfile = 'node/src/a.rs'\nfind = 'sync()'\nreplace = 'runtime::planted(\"a\") || $0'";
        Tree::of(&[("node/src/a.rs", source), ("sim/bugs/node.toml", bug), ("sim/bugs/retired.txt", "old 1234567")])
    }

    #[test]
    fn edges_names_a_bug_in_the_product_and_a_stale_anchor() {
        assert!(check(&tree("sync() // planted")).is_empty());
        assert!(check(&tree("sync();\nuse runtime::planted as p;"))[0].starts_with("node/src/a.rs:2: a deliberate bug"));
        assert!(check(&tree("flush()"))[0].starts_with("a is stale"));
    }

    #[test]
    fn a_bug_written_by_hand_is_listed_beside_the_described_ones() {
        let planted = PlantedTree::of(tree("\nsync();\nruntime::planted(\"b\")")).unwrap();
        assert_eq!(planted.places(), [("a", "node/src/a.rs:2".into()), ("b", "node/src/a.rs:3".into())].into());
        assert_eq!(planted.require("b"), Ok(()));
    }

    #[test]
    fn a_bug_that_cannot_be_switched_on_is_refused_with_the_reason() {
        let planted = PlantedTree::of(tree("flush()")).unwrap();
        for (name, reason) in [("a", "is stale"), ("old", "check out 1234567"), ("new", "no bug called")] {
            assert!(planted.require(name).unwrap_err().contains(reason), "{name}");
        }
    }
}
