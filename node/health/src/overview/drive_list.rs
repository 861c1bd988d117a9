//! The drives of an overview, each with its state and figures.

use super::Overview;
use super::drive_checks::is_full;
use control::Membership;
use node_local::drives::ClosedReason;
use node_local::report::{DriveReport, ReportAnswer};
use protocol::{DriveId, Node, NodeId};
use serde::Serialize;
use storage::ScrubStatus;

/// The worst that is known of a drive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DriveCondition {
    /// Declared lost, and not replaced yet.
    Lost,
    /// Its node does not answer, or sends no figures.
    Unknown,
    /// It counts as away until its calls return.
    Hung,
    /// Its node has stopped using it.
    Closed,
    /// A call has waited for seconds, a write failed, or slots cannot be opened.
    Failing,
    /// It has damaged shards or metadata, or is being scrubbed because it had some.
    Damaged,
    /// Its slots are still being opened.
    Starting,
    /// It takes no new volumes.
    Full,
    Ok,
    /// It is sound, and what it holds moves away.
    Draining,
    /// It is sound, and unused because using it would make the cluster less safe.
    Waiting,
}

/// One row of `keepstone drive list`, and its JSON. A figure is `None` if the node does not report it.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ListedDrive {
    pub drive: DriveId,
    pub node: NodeId,
    pub zone: String,
    /// As its node knows it.
    pub folder: Option<String>,
    pub state: DriveCondition,
    /// Size and free space of its file system.
    pub total_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    /// Shards, without headers.
    pub stored_bytes: Option<u64>,
    /// This and the following are as in [`DriveReport`].
    pub metadata_bytes: Option<u64>,
    pub read_us: Option<u64>,
    pub sync_us: Option<u64>,
    pub errors: Option<u64>,
    pub scrub: Option<ScrubStatus>,
}

impl Overview {
    /// All drives that were not replaced, by node.
    pub fn drives(&self) -> Vec<ListedDrive> {
        let of_node = |node: &Node| -> Vec<ListedDrive> {
            let ids: Vec<DriveId> = match self.nodes.get(&node.id) {
                // Without the root group, the map may lack the last changes.
                Some(ReportAnswer::Said(report, _)) if self.root.is_err() => report.drives.iter().map(|one| DriveId(one.drive)).collect(),
                _ => node.drives.iter().map(|drive| drive.id).collect(),
            };
            ids.into_iter().map(|id| self.listed(node, id)).collect()
        };
        self.map.nodes.iter().flat_map(of_node).collect()
    }

    /// What its node says of a drive.
    pub(super) fn reported(&self, drive: DriveId) -> Option<(NodeId, &DriveReport)> {
        self.reports().find_map(|(node, report, _)| Some((node, report.drives.iter().find(|one| one.drive == drive.0)?)))
    }

    fn listed(&self, node: &Node, drive: DriveId) -> ListedDrive {
        let report = match self.nodes.get(&node.id) {
            Some(ReportAnswer::Said(report, _)) => report.drives.iter().find(|one| one.drive == drive.0),
            _ => None,
        };
        let sized = report.filter(|report| report.total_bytes > 0);
        // Until its node has named the folder, the map has a position instead.
        let mapped = node.drives.iter().find(|known| known.id == drive).map(|known| &known.label).filter(|label| label.contains('/'));
        ListedDrive {
            drive,
            node: node.id,
            zone: node.zone.clone(),
            folder: report.map(|report| &report.label).filter(|label| !label.is_empty()).or(mapped).cloned(),
            state: self.condition(drive, report),
            total_bytes: sized.map(|report| report.total_bytes),
            free_bytes: sized.map(|report| report.free_bytes),
            stored_bytes: sized.map(|report| report.shard_bytes),
            metadata_bytes: sized.and_then(|report| report.metadata_bytes),
            read_us: report.and_then(|report| report.read_us),
            sync_us: report.and_then(|report| report.sync_us),
            errors: report.and_then(|report| report.errors),
            scrub: report.and_then(|report| report.scrub.clone()),
        }
    }

    fn condition(&self, id: DriveId, report: Option<&DriveReport>) -> DriveCondition {
        let root = self.root.as_ref().ok();
        if root.is_some_and(|root| root.declared_lost.contains(&id)) {
            return DriveCondition::Lost;
        }
        let Some(drive) = report else { return DriveCondition::Unknown };
        let has_damaged_slots = root.is_some_and(|root| root.damaged.contains_key(&id));
        match drive.closed.as_deref() {
            Some(why) if ClosedReason::decode(why) == Some(ClosedReason::Hangs) => DriveCondition::Hung,
            Some(_) => DriveCondition::Closed,
            None if drive.is_failing() || drive.unopenable_because.is_some() => DriveCondition::Failing,
            None if drive.may_hide_damage() || drive.without_replicas || has_damaged_slots => DriveCondition::Damaged,
            None if drive.unread > 0 => DriveCondition::Starting,
            None if is_full(drive) => DriveCondition::Full,
            None => match root.and_then(|root| root.growth.without_shards.get(&id)) {
                Some(Membership::Draining) => DriveCondition::Draining,
                Some(Membership::Waiting) => DriveCondition::Waiting,
                _ => DriveCondition::Ok,
            },
        }
    }
}
