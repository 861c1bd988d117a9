//! Starts full scrubs of drives, and follows them. Each includes a comparison with the other drives, which finds missing shards.

use super::{Error, Operator};
use node_health::overview::DriveCondition;
use node_local::report::{self, DriveComparison, ReportAnswer};
use protocol::{DriveId, NodeId};
use runtime::time::Instant;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use storage::ScrubStatus;

/// The scrub of one drive, as it was last heard of.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct DriveScrub {
    pub drive: DriveId,
    pub node: NodeId,
    #[serde(flatten)]
    pub status: ScrubStatus,
    /// Why it did not start, makes no progress, or could not be asked.
    pub error: Option<String>,
}

impl Operator {
    /// Starts a full scrub of `drive`, or of all drives that were not declared lost. One that runs already goes on.
    /// [`Error::NotFound`] if the cluster has no such drive. It starts without a quorum, and may overrun `deadline` by a few seconds.
    #[runtime::boxed]
    pub async fn start_scrubs(&self, drive: Option<DriveId>, deadline: Instant) -> Result<Vec<DriveScrub>, Error> {
        let all = self.brief_overview(&[], deadline).await.drives().into_iter();
        let chosen = all.filter(|one| drive.map_or(one.state != DriveCondition::Lost, |drive| one.drive == drive));
        let mut scrubs: Vec<DriveScrub> =
            chosen.map(|one| DriveScrub { drive: one.drive, node: one.node, status: ScrubStatus::default(), error: None }).collect();
        if let Some(drive) = drive.filter(|_| scrubs.is_empty()) {
            return Err(Error::NotFound(format!("there is no drive {drive}: `keepstone drive list` shows the numbers")));
        }
        let heard = report::start_scrubs(&self.view.rpc, &nodes(&scrubs), drive).await;
        scrubs.iter_mut().for_each(|scrub| scrub.update(&heard));
        Ok(scrubs)
    }

    /// Brings those of `scrubs` up to date that were running.
    #[runtime::boxed]
    pub async fn follow_scrubs(&self, scrubs: &mut [DriveScrub], deadline: Instant) {
        let heard = report::ask(&self.view.rpc, &nodes(scrubs), deadline).await;
        scrubs.iter_mut().filter(|scrub| scrub.status.running).for_each(|scrub| scrub.update(&heard));
    }
}

fn nodes(scrubs: &[DriveScrub]) -> Vec<NodeId> {
    scrubs.iter().map(|scrub| scrub.node).collect::<BTreeSet<_>>().into_iter().collect()
}

/// A scrub that has read all runs on until the comparison has ended, or is stuck.
fn with_comparison(mut status: ScrubStatus, comparison: Option<&DriveComparison>) -> ScrubStatus {
    let Some(comparison) = comparison else {
        let obstacle = (!status.running).then(|| "all was read, but its node reports no search for missing shards".to_owned());
        return ScrubStatus { obstacle: status.obstacle.or(obstacle), ..status };
    };
    status.damaged_slots = status.damaged_slots.max(comparison.lacking_slots);
    if comparison.slots_left > 0 && !status.running {
        status.obstacle = comparison.obstacle.as_ref().map(|why| format!("all was read, but missing shards cannot be ruled out: {why}"));
        (status.running, status.ended_ms) = (status.obstacle.is_none(), None);
    }
    status
}

impl DriveScrub {
    fn update(&mut self, heard: &BTreeMap<NodeId, ReportAnswer>) {
        let answer = &heard[&self.node];
        let comparison = answer.report().and_then(|report| report.comparisons.iter().find(|comparison| comparison.drive == self.drive.0));
        match self.status_in(answer).map(|status| with_comparison(status, comparison)) {
            Ok(status) => (self.error, self.status) = (status.obstacle.clone(), status),
            Err(why) => self.error = Some(why),
        }
    }

    fn status_in(&self, heard: &ReportAnswer) -> Result<ScrubStatus, String> {
        let report = match heard {
            ReportAnswer::Said(report, _) => report,
            ReportAnswer::Silent(_) => return Err("its node does not answer".to_owned()),
        };
        let drive = report.drives.iter().find(|drive| drive.drive == self.drive.0).ok_or("its node does not have it open")?;
        let status =
            drive.closed.clone().map_or_else(|| drive.scrub.clone().ok_or_else(|| "its node reports no scrub of it".to_owned()), Err)?;
        if self.status.running && !status.running && status.ended_ms <= self.status.ended_ms {
            return Err("its node restarted, and has not taken the scrub up again".to_owned());
        }
        // The node counts anew after a restart, and in a second pass.
        Ok(ScrubStatus { damaged_slots: status.damaged_slots.max(self.status.damaged_slots), ..status })
    }
}
