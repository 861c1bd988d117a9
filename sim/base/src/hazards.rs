//! Checks that no step on a drive comes before the sync which it relies on.

use crate::violation::Violation;
use runtime::side::{self, Hazard};

/// Ends of the names of files that a start may remove at any time: they are unfinished, or only a cache.
const DISPENSABLE: [&str; 3] = [".new", ".target", ".index"];
/// Ends of the names of files that are only kept for an operator to look at.
const SET_ASIDE: [&str; 1] = [".damaged"];
/// The end of the name that a split gives to a learner's state. That name marks the file as unfinished: a start removes it unless the log
/// knows the child's voter, and the log learns of that only after the file was converted and synced.
const CONVERTING: &str = "-1.redb";

/// Those since the last call.
pub fn take_hazards() -> Vec<Violation> {
    let is_among = |name: &str, ends: &[&str]| ends.iter().any(|end| name.ends_with(end));
    let text = |hazard| match hazard {
        Hazard::RenamedUnsynced { to } => {
            (!is_among(&to, &SET_ASIDE) && !to.ends_with(CONVERTING)).then(|| format!("{to} got its name before its bytes were synced"))
        }
        Hazard::RemovedAfterUnsyncedRename { removed, renamed } => (!is_among(&removed, &DISPENSABLE))
            .then(|| format!("{removed} was removed before the name {renamed}, which an earlier process gave, was synced")),
    };
    side::take_hazards().into_iter().filter_map(text).map(|text| Violation::new("synced-first", text)).collect()
}
