//! An overview as metrics, served by the node that leads the root group.

use super::{Overview, spares::Spares};
use crate::check::CheckResult;

/// The labels of one sample.
pub type Labels = Vec<(&'static str, String)>;

/// A name, what it means, and its values.
pub(super) type Gauge = (&'static str, &'static str, Vec<(Labels, f64)>);

impl Overview {
    /// The cluster's gauges, each with its name, its meaning and its samples.
    pub fn gauges(&self) -> Vec<Gauge> {
        let one = |value: f64| vec![(Vec::new(), value)];
        let checks = self.judged(|_| true).map(|judged| {
            let value = match judged.result() {
                CheckResult::Passed => 1.0,
                CheckResult::Failed => 0.0,
                CheckResult::Unknown => -1.0,
            };
            (vec![("code", judged.check.code.to_owned()), ("severity", judged.check.severity.to_string())], value)
        });
        let mut gauges = vec![
            ("cluster_well", "1 if `keepstone status` says that all is well", one(f64::from(self.is_well()))),
            ("cluster_check", "The result of each health check: 1 passed, 0 failed, -1 unknown", checks.collect()),
            ("cluster_nodes_away", "Nodes that do not answer", one(self.away().len() as f64)),
            ("cluster_objects_lost", "Objects that cannot be read any more, as far as is known", one(self.lost().0 as f64)),
        ];
        let Ok(root) = &self.root else { return gauges };
        let by_spare = |spares: &Spares| {
            // Emit every value up to the highest, so that a series falls to 0 instead of vanishing.
            let most = spares.by_spare.keys().copied().max().unwrap_or(0);
            let number = |spare| spares.by_spare.get(&spare).copied().unwrap_or(0);
            (-1..=most).map(|spare| (vec![("spare", spare.to_string())], number(spare) as f64)).collect::<Vec<_>>()
        };
        // A count that failed must not pass for one that found no unreadable volume.
        let mut volumes = by_spare(&root.volumes);
        volumes.retain(|(_, number)| !root.uncounted || *number > 0.0);
        gauges.extend([
            ("cluster_drives_closed", "Drives that are away and not declared lost", one(root.health.closed_drives.len() as f64)),
            (
                "cluster_writable",
                "1 if a scheme fits the drives that are online and have space",
                one(f64::from(root.write_scheme().is_ok())),
            ),
            ("cluster_available_bytes", "The most object bytes that still fit", one(self.available_bytes().unwrap_or(0) as f64)),
            ("cluster_volumes", "Volumes by the drives that they can lose yet; -1: they cannot be read", volumes),
            ("cluster_groups", "Metadata groups by the replicas that they can lose yet; -1: they have no majority", by_spare(&root.groups)),
            ("cluster_volumes_at_risk", "Volumes that may not survive the loss of a zone or node", one(root.health.volumes_at_risk as f64)),
            ("cluster_slots_to_be_rebuilt", "Slots that are not whole elsewhere yet", one(root.slots_left() as f64)),
            ("cluster_clocks_disagree", "1 if nothing expires, as the clocks disagree", one(f64::from(root.health.cluster_time_held))),
        ]);
        gauges.extend(root.backups.gauges().map(|(name, help, value)| (name, help, value.map_or(Vec::new(), |value| one(value as f64)))));
        let left = root.classes.reencoding.clone().unwrap_or_default();
        gauges.extend([
            ("cluster_reencoding_bytes", "Object bytes that are to move to volumes of their class", one(left.pending_bytes as f64)),
            ("cluster_reencoding_urgent_bytes", "Those of them that are less safe than their class", one(left.urgent_bytes as f64)),
            (
                "cluster_reencoding_seconds",
                "The estimated time for that; 0 while nothing moves",
                one(left.seconds_left.unwrap_or(0) as f64),
            ),
            ("cluster_volumes_retired", "Volumes of a former or stand-in scheme that are to be removed", one(left.retired_volumes as f64)),
        ]);
        gauges.extend(root.splits.gauges());
        gauges.extend(self.link_gauges());
        gauges
    }
}
