//! [`CarryOver`]: lets the results of other commits count for the one that is checked out, where a part has the same inputs on both.
//!
//! Always holds: failures are carried over like passes. Nothing is carried from or to a changed tree, or from a commit that git lacks.

use std::collections::{BTreeMap, BTreeSet};

use super::changes::{self, Change};
use super::inputs::Inputs;
use super::parts::{Kind, Part};
use super::record::Entry;
use crate::workspace;

pub struct CarryOver<'a> {
    commit: &'a str,
    inputs: Inputs,
    /// By other commit. `None` if git cannot compare it.
    changes: BTreeMap<String, Option<Vec<Change>>>,
}

impl<'a> CarryOver<'a> {
    /// `commit` is the one that is checked out.
    pub fn to(commit: &'a str) -> Result<CarryOver<'a>, String> {
        Ok(CarryOver { commit, inputs: Inputs::read()?, changes: BTreeMap::new() })
    }

    /// Gives this commit's name to the entries of `part` that hold for it. Returns the commits that they had.
    pub fn apply(&mut self, part: &Part, entries: &mut [Entry]) -> Vec<String> {
        let mut origins = BTreeSet::new();
        // The packages name their commit, even if no file differs.
        for entry in entries.iter_mut().filter(|entry| entry.part == part.name && entry.commit != self.commit && part.kind != Kind::Package)
        {
            let compare = |other: &String| changes::between(workspace::root(), other, self.commit).ok();
            let changes = self.changes.entry(entry.commit.clone()).or_insert_with_key(compare);
            if changes.as_ref().is_some_and(|changes| !changes.iter().any(|change| self.inputs.affects(change, part.kind))) {
                origins.insert(std::mem::replace(&mut entry.commit, self.commit.to_owned()));
            }
        }
        origins.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::parts;
    use super::*;

    #[test]
    fn a_result_is_carried_over_only_if_no_change_affects_its_part() {
        let changes = |paths: &[&str]| Some(paths.iter().map(|path| Change { path: (*path).into(), is_in_test_module: false }).collect());
        let mut carry = CarryOver::to("now").unwrap();
        carry.changes.insert("judge".into(), changes(&["sim/src/lib.rs"]));
        carry.changes.insert("both".into(), changes(&["sim/src/lib.rs", "crates/drive/src/lib.rs"]));
        carry.changes.insert("same".into(), changes(&[]));
        let lines = ["judge soak", "same swarm", "judge swarm", "both soak", "judge+changes soak", "same package"];
        let mut entries = lines.map(|line| Entry::parse(&format!("1 {line} - passed 1")).unwrap());
        let origins: Vec<String> = parts::all().unwrap().iter().flat_map(|part| carry.apply(part, &mut entries)).collect();
        assert_eq!(origins, ["same", "judge"]);
        assert_eq!(entries.map(|entry| entry.commit), ["now", "now", "judge", "both", "judge+changes", "same"]);
    }
}
