//! Decides whether the rebuild of a replaced drive is complete, once nothing is left of it.
//!
//! Always holds: a rebuild is complete only if no partition records a lost object or owes a search, and no node knows of one.
//!
//! Below level 9, only the node that met a lost object knows of it, and may crash before it has made a [note](crate::notes::loss_note). So
//! there all nodes must answer. If one has started since the drive failed, a check of all records must agree.

use crate::report::{NodeReport, ReportAnswer};
use control::{LiveMap, feature};
use futures::FutureExt;
use futures::future::Shared;
use protocol::NodeId;
use repair::{LossFinding, LossSurvey, SlotRepairer};
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The prefix of a drive's progress note if the rebuild has ended, and objects are lost or that could not be ruled out.
pub const LOST: &str = "lost: ";
/// A rebuild may end because the lost objects were deleted. The nodes report them until their next check, for which they get this long.
/// A silent node gets as long to answer, and a check of all records that has failed as long to pass.
const RECHECK_WAIT: Duration = Duration::from_secs(60);
/// The pause after a check of all records that did not pass.
const RECHECK_PAUSE: Duration = Duration::from_secs(10);
/// The longest wait for the partitions.
const SURVEY_WAIT: Duration = Duration::from_secs(4);
const SEARCHING: &str = "it is being found out which objects are lost\n";
const UNREADABLE: &str = "objects that cannot be read, see `keepstone status`\n";

/// A rebuild of which nothing is left.
pub(super) struct RebuildEnd {
    failed_at: Option<Instant>,
    at: Instant,
    /// When all nodes last reported, or `at`.
    all_heard_at: Instant,
    /// Runs [`check_records`].
    check: Option<Shared<Task<Option<String>>>>,
    /// Runs [`check_rows`].
    row_check: Option<Task<()>>,
}

impl RebuildEnd {
    /// `failed_at`: when the former drive last worked. `None` if that was before this node started.
    pub(super) fn new(failed_at: Option<Instant>) -> RebuildEnd {
        RebuildEnd { failed_at, at: now(), all_heard_at: now(), check: None, row_check: None }
    }

    /// The text of the drive's progress note, given what the nodes have just answered. `None` if the rebuild is complete.
    pub(super) async fn note(
        &mut self,
        map: &LiveMap,
        heard: &BTreeMap<NodeId, ReportAnswer>,
        repairer: &Arc<SlotRepairer>,
    ) -> Option<String> {
        let (reports, repair::Inventory { control, walks, partitions, .. }) = (reports_in(heard), repairer.inventory());
        if control.level() >= feature::LOSS_ROWS {
            let are_checked = self.row_check.as_ref().is_some_and(Task::is_finished);
            let survey = LossSurvey::fetch(&control, &walks, &partitions, now() + SURVEY_WAIT).await;
            if !survey.lost.is_empty() && !are_checked {
                self.row_check.get_or_insert_with(|| spawn(check_rows(repairer.inventory(), survey)));
                return Some(SEARCHING.to_owned());
            }
            return recorded_losses(&survey).or_else(|| losses_after_rebuild(&reports, since(self.at), None));
        }
        // No answer is expected of a node whose drives were all given up.
        let mut in_use = map.members().map(|node| node.id).filter(|node| map.drives_of(*node).any(|drive| !drive.lost));
        let unheard = in_use.find(|node| !matches!(heard.get(node), Some(ReportAnswer::Said(..))));
        if unheard.is_none() {
            self.all_heard_at = now();
        }
        let known = losses_after_rebuild(&reports, since(self.at), unheard.map(|node| (node, since(self.all_heard_at))));
        if known.is_some() || (self.check.is_none() && all_remember(&reports, self.failed_at.map(since))) {
            return known;
        }
        let check = self.check.get_or_insert_with(|| spawn(check_records(repairer.clone())).shared());
        let waiting = || Some("nothing, but a node has started meanwhile, so all objects are being checked\n".to_owned());
        check.clone().now_or_never().unwrap_or_else(waiting)
    }
}

fn reports_in(heard: &BTreeMap<NodeId, ReportAnswer>) -> Vec<&NodeReport> {
    let reports = heard.values().filter_map(|heard| match heard {
        ReportAnswer::Said(report, _) => Some(&**report),
        ReportAnswer::Older | ReportAnswer::Silent(_) => None,
    });
    reports.collect()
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

/// Whether all nodes have run since before the drive failed, so long ago.
fn all_remember(reports: &[&NodeReport], failed_ago: Option<Duration>) -> bool {
    failed_ago.is_some_and(|ago| reports.iter().all(|report| report.running_s > ago.as_secs()))
}

/// The final text of the progress note, unless all objects prove readable.
async fn check_records(repairer: Arc<SlotRepairer>) -> Option<String> {
    let (inventory, mut first_failure) = (repairer.inventory(), None);
    loop {
        let (mut last, mut has_lost) = (None, false);
        let found = |finding| {
            has_lost |= matches!(&finding, LossFinding::Object(object) if object.lost_bytes > 0);
            last = Some(finding);
        };
        inventory.list_losses(found).await;
        let finding = last?;
        tracing::warn!(?finding, "after a rebuild, not all objects prove readable: see `keepstone lost-objects list`");
        if has_lost {
            // So that the status shows them again.
            repairer.losses().seek_now();
        }
        if since(*first_failure.get_or_insert_with(now)) >= RECHECK_WAIT {
            let what = if has_lost { "cannot be read" } else { "could not be checked" };
            return Some(format!("{LOST}objects that {what}, see `keepstone lost-objects list`\n"));
        }
        sleep(RECHECK_PAUSE).await;
    }
}

/// `unheard`: a node without a report, and for how long some report has been missing.
fn losses_after_rebuild(reports: &[&NodeReport], ended_for: Duration, unheard: Option<(NodeId, Duration)>) -> Option<String> {
    let has_lost = reports.iter().any(|report| !report.lost.is_empty());
    if reports.iter().any(|report| report.seeks_lost) || (has_lost && ended_for < RECHECK_WAIT) {
        return Some(SEARCHING.to_owned());
    }
    if has_lost {
        return Some(format!("{LOST}{UNREADABLE}"));
    }
    let (node, unheard_for) = unheard?;
    Some(match unheard_for < RECHECK_WAIT {
        true => format!("nothing, but node {node} has not yet said whether it found lost objects\n"),
        false => format!(
            "{LOST}nodes that did not say whether they found lost objects, such as node {node}. Start or upgrade them, \
             then run `keepstone lost-objects list`\n"
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report;

    #[test]
    fn a_rebuild_ends_with_lost_objects_only_after_the_nodes_have_had_time_to_check_them_again() {
        let lost = vec![report::LostObjects { partition: 1, objects: 2, some: Vec::new() }];
        let reporting = NodeReport { lost, ..NodeReport::default() };
        let is_final = |ended_for| losses_after_rebuild(&[&reporting], ended_for, None).unwrap().starts_with(LOST);
        assert_eq!([Duration::ZERO, RECHECK_WAIT].map(is_final), [false, true]);
        assert_eq!(losses_after_rebuild(&[&NodeReport::default()], Duration::ZERO, None), None);
    }

    #[test]
    fn a_rebuild_is_not_called_complete_while_a_node_is_silent() {
        let note = |unheard_for| losses_after_rebuild(&[&NodeReport::default()], RECHECK_WAIT, Some((NodeId(3), unheard_for))).unwrap();
        let notes = [Duration::ZERO, RECHECK_WAIT].map(note);
        assert_eq!(notes.map(|note| (note.starts_with(LOST), note.contains("node 3"))), [(false, true), (true, true)]);
    }

    #[test]
    fn a_node_that_is_younger_than_the_failure_may_have_forgotten_a_loss() {
        let [old, young] = [900, 30].map(|running_s| NodeReport { running_s, ..NodeReport::default() });
        let remember = |ago: Option<u64>| all_remember(&[&old, &young], ago.map(Duration::from_secs));
        assert_eq!([Some(29), Some(30), None].map(remember), [true, false, false]);
    }
}
