//! The checks of what drives are stored on. They qualify what the store survives, and leave it well.

use super::Overview;
use super::judging::Finding;
use crate::survival::{named, unknown_disks};
use node_local::facts::DriveBacking;
use node_local::report::NodeReport;
use protocol::NodeId;
use std::collections::BTreeSet;

impl Overview {
    pub(super) fn untraced_drives(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        // A single drive promises nothing.
        self.open_drives().nth(1)?;
        let disks = |backing: &DriveBacking| backing.is_complete.then(|| backing.disks.clone());
        let folders = Self::folders(node, report).into_iter().map(|(name, backing)| (name, backing.and_then(disks)));
        Some(Finding::unknown(node, unknown_disks(&Vec::from_iter(folders))?))
    }

    pub(super) fn unsupported_file_systems(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let folders = Self::folders(node, report);
        let (names, risks): (Vec<String>, BTreeSet<&str>) =
            folders.into_iter().filter_map(|(name, backing)| Some((name, backing?.risk.as_deref()?))).unzip();
        let risks = Vec::from_iter(risks).join("; ");
        Some(Finding::failed(node, format!("unsupported file system below {}: {risks}. Use ext4, XFS, btrfs or ZFS", named(&names)?)))
    }

    /// The names of the node's open drives that are real folders. An older release tells no backing.
    fn folders(node: NodeId, report: &NodeReport) -> Vec<(String, Option<&DriveBacking>)> {
        let real = report.drives.iter().filter(|drive| drive.closed.is_none() && drive.device.is_some());
        real.map(|drive| (format!("{} on node {node}", drive.label), report.facts.backing(drive.drive))).collect()
    }
}
