//! The checks of the nodes' background jobs.

use super::judging::Finding;
use super::{Overview, Root};
use crate::mirror;
use control::level::Obstacle;
use node_local::units::lasting;
use protocol::NodeId;
use runtime::jobs::JobStatus;
use std::collections::BTreeSet;
use std::time::Duration;

impl Overview {
    /// What the nodes of a mirror that has stopped advise.
    pub(super) fn mirror_troubles(&self) -> Vec<Finding> {
        let failing = self.jobs().filter(|(_, job)| job.name == mirror::JOB && job.failing_s.is_some());
        Finding::of_cluster(failing.map(|(_, job)| last_error(job)).collect::<BTreeSet<_>>())
    }

    pub(super) fn paused_writes(&self) -> Vec<Finding> {
        let is_paused = self.facts().any(|(_, facts)| facts.are_writes_paused == Some(true));
        Finding::of_cluster((is_paused && self.mirror_troubles().is_empty()).then_some(mirror::READS_ONLY))
    }

    pub(super) fn panicked_jobs(&self) -> Vec<Finding> {
        let panics = self.jobs().filter_map(|(node, job)| {
            let (name, message) = (&job.name, job.recent_panic.as_ref()?);
            let text = format!(
                "the job {name} of node {node} panicked ({message}) and was started again, so its work may be delayed: \
                 report this bug with the node's log. This line goes after a day without another panic, or when the node restarts"
            );
            Some(Finding::failed(node, text))
        });
        panics.collect()
    }

    pub(super) fn failing_jobs(&self, root: &Root) -> Vec<Finding> {
        let should_work = self.should_jobs_work(root);
        let failing = self.jobs().filter(|(_, job)| should_work && job.name != mirror::JOB).filter_map(|(node, job)| {
            let (name, lasted, error) = (&job.name, lasting(Duration::from_secs(job.failing_s?)), last_error(job));
            let effect = "so its work is not done: fix the other problems first, then see the node's log with `--log debug`";
            Some(Finding::failed(node, format!("the job {name} of node {node} has been failing for {lasted} ({error}), {effect}")))
        });
        failing.collect()
    }

    /// A job that keeps failing has its line already. Nodes of 0.4.0 and older report no stalls.
    pub(super) fn stalled_jobs(&self, root: &Root) -> Vec<Finding> {
        let should_work = self.should_jobs_work(root);
        let stalled = self.jobs().filter(|(_, job)| should_work && job.failing_s.is_none()).filter_map(|(node, job)| {
            let lasted = lasting(Duration::from_secs(job.stalled_s?));
            let reason = job.stall_reason.as_deref().unwrap_or("no reason was reported");
            let advice = "fix the other problems first, and leave the node running. If this stays, see its log with `--log debug`";
            Some(Finding::failed(
                node,
                format!("the job {} of node {node} has been behind with its work for {lasted} ({reason}): {advice}", job.name),
            ))
        });
        stalled.collect()
    }

    /// Jobs are expected to fail or wait in an upgrade, which waits for the status, and while writes are paused.
    fn should_jobs_work(&self, root: &Root) -> bool {
        !matches!(root.obstacle, Some(Obstacle::Older(_))) && self.paused_writes().is_empty()
    }

    fn jobs(&self) -> impl Iterator<Item = (NodeId, &JobStatus)> {
        self.reports().flat_map(|(node, report, _)| report.jobs.iter().map(move |job| (node, job)))
    }
}

fn last_error(job: &JobStatus) -> &str {
    job.last_error.as_deref().unwrap_or("no reason was reported")
}
