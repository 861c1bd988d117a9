//! Checks that no step on a drive comes before the sync which it relies on.

use crate::violation::Violation;
use runtime::side::{self, Hazard};

/// Ends of the names of files that a start may remove at any time: they are unfinished, or only a cache.
const DISPENSABLE: [&str; 3] = [".new", ".target", ".index"];
/// The end of the name that a split gives to a learner's state. That name marks the file as unfinished: a start removes it unless the log
/// knows the child's voter, and the log learns of that only after the file was converted and synced.
const CONVERTING: &str = "-1.redb";

/// Those since the last call.
pub fn take_hazards() -> Vec<Violation> {
    side::take_hazards().into_iter().filter_map(complaint).map(|text| Violation::new("synced-first", text)).collect()
}

/// `None` if nothing relies on the missing sync.
fn complaint(hazard: Hazard) -> Option<String> {
    match hazard {
        Hazard::RenamedUnsynced { to } => {
            (!is_set_aside(&to) && !to.ends_with(CONVERTING)).then(|| format!("{to} got its name before its bytes were synced"))
        }
        Hazard::RemovedAfterUnsyncedRename { removed, renamed } => (!DISPENSABLE.iter().any(|end| removed.ends_with(end)))
            .then(|| format!("{removed} was removed before the name {renamed}, which an earlier process gave, was synced")),
    }
}

/// Whether the file is only kept for an operator to look at: a damaged file, or a segment of a log that a restore has given up.
fn is_set_aside(path: &str) -> bool {
    path.ends_with(".damaged") || path.rsplit('/').next().is_some_and(|name| name.starts_with("damaged-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_nothing_reads_may_be_renamed_before_its_sync() {
        let is_refused = |to: &str| complaint(Hazard::RenamedUnsynced { to: to.to_owned() }).is_some();
        assert!(!is_refused("slots/1.damaged") && !is_refused("raft/damaged-7.seg-1700000000000"));
        assert!(is_refused("raft/7.seg") && is_refused("damaged-drive/7.seg"));
    }
}
