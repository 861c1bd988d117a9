//! The checks of clocks.

use super::judging::Finding;
use super::{Overview, Root};
use crate::check::Subject;
use node_local::units::lasting;
use placement::clock::ClockDoubt;
use std::time::Duration;

/// A clock further than this from the median is reported. At 15 minutes, its gateway refuses all clients.
const CLOCK_MS_MAX: u64 = 60_000;

impl Overview {
    pub(super) fn held_time(&self, root: &Root) -> Vec<Finding> {
        let text = "the clocks of the nodes disagree, so expiry is paused: synchronize them";
        Finding::of_cluster(root.health.cluster_time_held.then_some(text))
    }

    pub(super) fn doubted_time(&self, root: &Root) -> Vec<Finding> {
        let Some(status) = root.clock else { return Vec::new() };
        let Some(clocks_ms) = status.clocks_ms else {
            return vec![Finding::unknown(
                Subject::Cluster,
                "cluster time cannot be checked, as the root leader hears too few clocks that agree",
            )];
        };
        let (gap, shown) = (lasting(Duration::from_millis(status.cluster_ms.abs_diff(clocks_ms))), remote::format_time(clocks_ms));
        let effect = "so expiry waits and default retentions may get 503";
        let advice = "set the clocks or, if they are right, run `keepstone clock accept`";
        Finding::of_cluster(status.doubt.map(|doubt| match doubt {
            ClockDoubt::Ahead => format!("cluster time is {gap} ahead of the clocks ({shown}), {effect}: {advice}"),
            ClockDoubt::Behind => format!("cluster time has stopped {gap} behind the clocks ({shown}), {effect}: {advice}"),
            _ => format!("cluster time has stopped as the clocks show {shown}, {effect}: set the clocks"),
        }))
    }

    pub(super) fn wild_clocks(&self) -> Vec<Finding> {
        let wild = self.clocks().into_iter().filter(|(_, ahead)| ahead.unsigned_abs() > CLOCK_MS_MAX).map(|(node, ahead)| {
            let (off, way) = (lasting(Duration::from_millis(ahead.unsigned_abs())), if ahead > 0 { "ahead" } else { "behind" });
            let advice = "synchronize it; at 15 minutes the node rejects signed requests";
            Finding::failed(node, format!("the clock of {} is {off} {way}: {advice}", self.node_name(node)))
        });
        wild.collect()
    }
}
