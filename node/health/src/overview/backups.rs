//! What an overview says about backups. A cluster without any is well; a schedule that does not deliver is not.

use super::drive_checks::is_full;
use super::judging::Finding;
use super::{Overview, Root};

impl Overview {
    pub(super) fn failing_backups(&self, root: &Root) -> Vec<Finding> {
        Finding::of_cluster(root.backups.troubles(false))
    }

    pub(super) fn crowding_backups(&self, root: &Root) -> Vec<Finding> {
        Finding::of_cluster(root.backups.crowding().filter(|_| self.open_drives().any(is_full)))
    }

    pub(super) fn ending_hold(&self, root: &Root) -> Vec<Finding> {
        let condition = root.backup_obstacle().map(|obstacle| format!(" later; {obstacle}")).unwrap_or_default();
        Finding::of_cluster(root.backups.warning().map(|warning| warning + &condition))
    }
}

impl Root {
    /// What to do first, if a backup or a metadata copy would be refused now.
    pub(super) fn backup_obstacle(&self) -> Option<&'static str> {
        let has_gone_back = self.doubts.iter().any(|doubt| doubt.observer().is_some());
        let is_refused = has_gone_back || !self.recovered.is_empty() || self.diverged.iter().any(|row| !row.is_confirmed);
        is_refused.then_some("backups and copies wait until the loss is confirmed, so run `keepstone recover` first")
    }
}
