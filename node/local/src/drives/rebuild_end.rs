//! Decides whether the rebuild of a replaced drive is complete, once nothing is left of it.
//!
//! Always holds: a rebuild is complete only if no partition records a lost object or owes a search, and no node knows of one.

use crate::report::{NodeReport, ReportAnswer};
use protocol::NodeId;
use repair::{LossSurvey, SlotRepairer};
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep};
use std::collections::BTreeMap;
use std::time::Duration;

/// The prefix of a drive's progress note if the rebuild has ended, and objects are lost.
pub const LOST: &str = "lost: ";
/// A rebuild may end because the lost objects were deleted. The nodes report them until their next check, for which they get this long.
const RECHECK_WAIT: Duration = Duration::from_secs(60);
/// The pause after a check of the recorded losses that failed.
const RECHECK_PAUSE: Duration = Duration::from_secs(10);
/// The longest wait for the partitions.
const SURVEY_WAIT: Duration = Duration::from_secs(4);
const SEARCHING: &str = "it is being found out which objects are lost\n";
const UNREADABLE: &str = "objects that cannot be read, see `keepstone status`\n";

/// A rebuild of which nothing is left.
pub(super) struct RebuildEnd {
    at: Instant,
    /// Runs [`check_rows`].
    row_check: Option<Task<()>>,
}

impl RebuildEnd {
    pub(super) fn new() -> RebuildEnd {
        RebuildEnd { at: now(), row_check: None }
    }

    /// The text of the drive's progress note, given what the nodes have just answered. `None` if the rebuild is complete.
    pub(super) async fn note(&mut self, heard: &BTreeMap<NodeId, ReportAnswer>, repairer: &SlotRepairer) -> Option<String> {
        let repair::Inventory { control, walks, partitions, .. } = repairer.inventory();
        // The partitions of an old store record no losses yet, which would look as if there were none.
        if control.is_below_base() {
            return Some(SEARCHING.to_owned());
        }
        let are_checked = self.row_check.as_ref().is_some_and(Task::is_finished);
        let survey = LossSurvey::fetch(&control, &walks, &partitions, now() + SURVEY_WAIT).await;
        if !survey.lost.is_empty() && !are_checked {
            self.row_check.get_or_insert_with(|| spawn(check_rows(repairer.inventory(), survey)));
            return Some(SEARCHING.to_owned());
        }
        let reports = Vec::from_iter(heard.values().filter_map(ReportAnswer::report));
        recorded_losses(&survey).or_else(|| losses_after_rebuild(&reports, since(self.at)))
    }
}

/// The text of the progress note, unless the partitions rule out a loss.
fn recorded_losses(survey: &LossSurvey) -> Option<String> {
    match survey.unanswered.first() {
        Some((group, _)) => Some(format!("nothing, but metadata group {group} has not yet said whether objects are lost\n")),
        None if !survey.owing.is_empty() => Some(SEARCHING.to_owned()),
        None => (!survey.lost.is_empty()).then(|| format!("{LOST}{UNREADABLE}")),
    }
}

/// The rebuild may have saved objects that are still recorded as lost.
async fn check_rows(inventory: repair::Inventory, survey: LossSurvey) {
    for losses in survey.lost {
        while let Err(error) = inventory.check_recorded_losses(losses.partition).await {
            tracing::debug!(error, "whether objects are still lost is not known");
            sleep(RECHECK_PAUSE).await;
        }
    }
}

fn losses_after_rebuild(reports: &[&NodeReport], ended_for: Duration) -> Option<String> {
    let has_lost = reports.iter().any(|report| !report.lost.is_empty());
    if reports.iter().any(|report| report.seeks_lost) || (has_lost && ended_for < RECHECK_WAIT) {
        return Some(SEARCHING.to_owned());
    }
    has_lost.then(|| format!("{LOST}{UNREADABLE}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report;

    #[test]
    fn a_rebuild_ends_with_lost_objects_only_after_the_nodes_have_had_time_to_check_them_again() {
        let lost = vec![report::LostObjects { partition: 1, objects: 2, some: Vec::new() }];
        let reporting = NodeReport { lost, ..NodeReport::default() };
        let is_final = |ended_for| losses_after_rebuild(&[&reporting], ended_for).unwrap().starts_with(LOST);
        assert_eq!([Duration::ZERO, RECHECK_WAIT].map(is_final), [false, true]);
        assert_eq!(losses_after_rebuild(&[&NodeReport::default()], Duration::ZERO), None);
    }
}
