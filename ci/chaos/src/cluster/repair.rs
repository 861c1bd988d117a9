//! The progress of a repair, as `keepstone status` shows it to an operator.

use super::{Cluster, ProcessOutput, process};
use crate::error::Result;
use jepsen_like::deadline::{EXTENSION_MAX, ProgressDeadline};
use runtime::time::now;
use serde_json::Value;
use std::time::Duration;

/// The time for a command that waits for a repair, unless that still makes progress.
const ENDS_WITHIN: Duration = Duration::from_mins(5);
/// Between two looks at the status. Most commands end before the first.
const LOOK: Duration = Duration::from_secs(30);

/// Tells `deadline` how many slots and groups `status` still misses. A status without these counts, such as an error, is no progress.
pub(crate) fn note_progress(deadline: &mut ProgressDeadline, status: &Value) {
    if let (Some(slots), Some(groups)) = (status["slots_to_be_rebuilt"].as_u64(), status["groups_short_of_voters"].as_u64()) {
        deadline.note((slots + groups) as usize, now());
    }
}

impl Cluster {
    /// As [`Self::run`], for a command that waits for a repair and takes `--wait`. It is killed once the repair makes no more progress.
    pub fn run_until_repaired(&self, node: usize, arguments: &[&str]) -> Result<ProcessOutput> {
        let wait_s = (ENDS_WITHIN + EXTENSION_MAX).as_secs().to_string();
        let mut deadline = ProgressDeadline::new(now() + ENDS_WITHIN);
        let mut next_look = now() + LOOK;
        process::run_while(self.command(node, &self.setup.binary).args(arguments).args(["--wait", &wait_s]), || {
            if now() >= next_look {
                note_progress(&mut deadline, &self.status(node).unwrap_or_default());
                next_look = now() + LOOK;
            }
            !deadline.has_passed(now())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_status_that_misses_less_is_progress() {
        let missing = |slots: u64, groups: u64| json!({ "slots_to_be_rebuilt": slots, "groups_short_of_voters": groups });
        let is_progress = |later: Value| {
            let mut deadline = ProgressDeadline::new(now());
            note_progress(&mut deadline, &missing(4, 1));
            note_progress(&mut deadline, &later);
            !deadline.has_passed(now())
        };
        assert_eq!([missing(3, 1), missing(4, 0), missing(4, 1), json!("no node answers")].map(is_progress), [true, true, false, false]);
    }
}
