//! The checks of clocks.

use super::judging::Finding;
use super::{Overview, Root};
use crate::check::Subject;
use control::clock::ClockDoubt;
use node_local::units::lasting;
use std::time::Duration;

/// A clock further than this from the median is reported. At 15 minutes, its gateway refuses all clients.
const CLOCK_MS_MAX: u64 = 60_000;
/// Cluster time that catches up from further behind is reported.
const LAG_MS_MAX: u64 = 3_600_000;

impl Overview {
    pub(super) fn held_time(&self, root: &Root) -> Vec<Finding> {
        let text = "the clocks of the nodes disagree, so expiry is paused: synchronize them";
        Finding::of_cluster(root.health.cluster_time_held.then_some(text))
    }

    pub(super) fn doubted_time(&self, root: &Root) -> Vec<Finding> {
        let status = root.clock;
        let Some(clocks_ms) = status.clocks_ms else {
            return vec![Finding::unknown(
                Subject::Cluster,
                "cluster time cannot be checked, as the root leader hears too few clocks that agree",
            )];
        };
        let own_ms = if status.doubt == Some(ClockDoubt::Ahead) { status.cluster_ms } else { status.reached_ms };
        let gap = lasting(Duration::from_millis(own_ms.abs_diff(clocks_ms)));
        let shown = remote::format_time(clocks_ms);
        let effect = "so expiry waits and default retentions may get 503";
        let advice = "set the clocks or, if they are right, run `keepstone clock accept`";
        Finding::of_cluster(status.doubt.map(|doubt| match doubt {
            ClockDoubt::Ahead => format!("cluster time is {gap} ahead of the clocks ({shown}), {effect}: {advice}"),
            ClockDoubt::Behind => format!("cluster time has stopped {gap} behind the clocks ({shown}), {effect}: {advice}"),
            ClockDoubt::Jumped => format!(
                "the clocks ({shown}) have jumped, and are {gap} ahead of cluster time, so expiry and the ends of locks wait: {advice}"
            ),
            _ => format!("cluster time has stopped as the clocks show {shown}, {effect}: set the clocks"),
        }))
    }

    pub(super) fn hurried_time(&self, root: &Root) -> Vec<Finding> {
        let advancing = Some(root.clock).filter(|status| status.doubt.is_none() && status.reached_ms > 0);
        Finding::of_cluster(advancing.and_then(|status| {
            let clocks_ms = status.clocks_ms?;
            let lag_ms = clocks_ms.checked_sub(status.reached_ms).filter(|lag_ms| *lag_ms > LAG_MS_MAX)?;
            let lag = lasting(Duration::from_millis(lag_ms));
            let shown = remote::format_time(clocks_ms);
            if status.cluster_ms.saturating_sub(status.reached_ms) > LAG_MS_MAX {
                return Some(format!(
                    "the time that ends locks is {lag} behind the clocks, which were set while the store ran. Expiry and the ends of locks \
                     are late for up to a day of running. If {shown} is not the true time, set the clocks now: locks would then end early"
                ));
            }
            Some(format!(
                "cluster time is {lag} behind the clocks, as after a stop, and catches up at 30 times real speed or faster. Expiry and the \
                 ends of locks are late until then. If {shown} is not the true time, set the clocks now: locks would end early"
            ))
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
