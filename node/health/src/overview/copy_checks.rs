//! What an overview says about the metadata copy on the data drives. A store without one is well.

use super::judging::Finding;
use super::{Overview, Root};
use control::level::LEVEL_9;
use node_local::facts::DriveCopy;
use node_local::plural::count;
use node_local::units::{lasting, size};
use protocol::{DriveId, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A copy may be late by its interval and this much. Nodes that have just started get as long.
const LATE_S_MAX: u64 = 600;

impl Overview {
    /// The usable metadata copies on the nodes that answered, the newest first. It needs no metadata group.
    pub fn metadata_copies(&self) -> Vec<&DriveCopy> {
        let folders = self.facts().flat_map(|(_, facts)| facts.metadata_copies.iter().flatten());
        let mut copies = Vec::from_iter(folders.filter_map(|(_, copy)| copy.as_ref()));
        copies.sort_by_key(|copy| Reverse(copy.current_ms));
        copies
    }

    pub(super) fn copies_ahead(&self, root: &Root) -> Vec<Finding> {
        let finding = |(drive, node): (DriveId, NodeId)| {
            let text = format!(
                "the metadata copy on drive {drive} of node {node} has changes that the store has lost in a rollback or a recovery. The copy \
                 is kept: run `keepstone recover` to export it, restore from it, or accept the loss"
            );
            Finding::failed(drive, text)
        };
        root.drives_ahead().into_iter().map(finding).collect()
    }

    pub(super) fn uncompared_copies(&self, root: &Root) -> Vec<Finding> {
        let ahead = root.drives_ahead();
        let uncleared = self.facts().flat_map(|(_, facts)| facts.uncleared_copies.iter().flatten());
        let text = |drive| format!("the metadata copy on drive {drive} is not yet compared with the store, and may be newer: ask again");
        // No comparison ends while a partition is silent, which another check reports.
        let waiting = uncleared.filter(|drive| !ahead.contains_key(drive) && self.silent.is_empty());
        waiting.map(|drive| Finding::unknown(*drive, text(*drive))).collect()
    }

    pub(super) fn overdue_copy(&self, root: &Root) -> Vec<Finding> {
        let is_due = root.wants_copy() && self.reports().any(|(_, report, _)| report.running_s > LATE_S_MAX);
        let is_met = self.metadata_copies().iter().any(|copy| copy.age_s <= 2 * copy.every_s + LATE_S_MAX);
        let advice = root.backup_obstacle().unwrap_or("run `keepstone backup copy`, or take a backup");
        if root.wants_copy() && self.has_lost_copies() {
            return Finding::of_cluster(Some(format!("the data drives no longer have a copy of the metadata: {advice}")));
        }
        let text = format!("the data drives have no recent copy of the metadata: {advice}");
        Finding::of_cluster((is_due && !is_met).then_some(text))
    }

    /// Whether the store had a copy, and has none. A drive that is away may have one, and so may a node that has only just started.
    fn has_lost_copies(&self) -> bool {
        let had_copy = self.facts().any(|(_, facts)| facts.had_copy == Some(true));
        let is_listing = self.facts().any(|(_, facts)| facts.is_listing_copies == Some(true));
        let has_closed_drive = self.reports().flat_map(|(_, report, _)| &report.drives).any(|drive| drive.closed.is_some());
        had_copy && !is_listing && !has_closed_drive && self.away().is_empty() && self.metadata_copies().is_empty()
    }

    pub(super) fn copy_state(&self) -> Option<String> {
        let (copies, root) = (self.metadata_copies(), self.root.as_ref().ok());
        let mut parts = Vec::from_iter(root.filter(|root| root.is_copy_off).map(|_| "turned off".to_owned()));
        if let Some(newest) = copies.first() {
            let (age, drives) = (lasting(Duration::from_secs(newest.age_s)), count(copies.len() as u64, "drive"));
            parts.push(format!("{age} old, {}, on {drives}", size(newest.bytes)));
        } else if root.is_some_and(Root::wants_copy) {
            parts.push(if self.has_lost_copies() { "none left" } else { "none yet" }.to_owned());
        }
        let failure = self.facts().find_map(|(_, facts)| facts.copy_failures.as_ref()?.first());
        parts.extend(failure.map(|why| format!("the last attempt failed: {why}")));
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

impl Root {
    /// The drives whose copies are ahead and wait for a confirmation, with their nodes.
    fn drives_ahead(&self) -> BTreeMap<DriveId, NodeId> {
        self.diverged.iter().filter(|row| row.is_copy() && !row.is_confirmed).map(|row| (row.place.drive, row.place.node)).collect()
    }

    /// The status also describes a store that has not risen yet, and below level 9 none had a copy.
    fn wants_copy(&self) -> bool {
        !self.is_copy_off && self.standing.level >= LEVEL_9
    }
}
