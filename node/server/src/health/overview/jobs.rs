//! The problems of the nodes' background jobs.

use super::Overview;
use super::text::lasting;
use crate::health::mirror;
use placement::level::Obstacle;
use std::collections::BTreeSet;
use std::time::Duration;

impl Overview {
    /// What the nodes of a mirror that has stopped advise.
    pub(super) fn mirror_troubles(&self) -> BTreeSet<String> {
        let failing =
            self.addenda.values().flat_map(|addendum| &addendum.jobs).filter(|job| job.name == mirror::JOB && job.failing_s.is_some());
        failing.filter_map(|job| job.last_error.clone()).collect()
    }

    /// Panics first. Failures are left out where they are expected: without the root group, and in an upgrade.
    pub(super) fn job_troubles(&self) -> Vec<String> {
        let jobs = || self.addenda.iter().flat_map(|(node, addendum)| addendum.jobs.iter().map(move |job| (node, &job.name, job)));
        let panics = jobs().filter_map(|(node, name, job)| {
            let message = job.recent_panic.as_ref()?;
            Some(format!(
                "the job {name} of node {node} panicked ({message}) and was started again, so its work may be delayed: report this bug with the node's log. \
                 This line goes after a day without another panic, or when the node restarts"
            ))
        });
        let should_work = self.root.as_ref().is_ok_and(|root| !matches!(root.obstacle, Some(Obstacle::Older(_))));
        let failing = jobs().filter(|(_, name, _)| should_work && *name != mirror::JOB).filter_map(|(node, name, job)| {
            let (lasted, error) = (lasting(Duration::from_secs(job.failing_s?)), job.last_error.as_ref()?);
            Some(format!(
                "the job {name} of node {node} has been failing for {lasted} ({error}), so its work is not done: fix the other problems first, then see the node's log with `--log debug`"
            ))
        });
        panics.chain(failing).collect()
    }
}
