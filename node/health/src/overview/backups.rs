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
        Finding::of_cluster(root.backups.warning())
    }
}
