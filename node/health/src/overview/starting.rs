//! Whether an overview is worth taking again, because a node has just started.
//!
//! A node answers before it has checked its drives, notes and secrets. Those checks are unknown for a second or two, and a script that
//! asks then would take a healthy store for degraded. A new store on two drives also needs some seconds to give each group its second voter.
//!
//! Always holds: waiting assumes no result. The verdict is that of the last look.

use super::Overview;
use crate::check::{CheckResult, Severity};
use node_local::report::NoReport;
use std::time::Duration;

/// The longest wait, and the pause between two looks.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(8);
pub(super) const PAUSE: Duration = Duration::from_millis(250);
/// A check that is still unknown when its node has run for this long is not about to end.
const JUST_STARTED_S: u64 = 15;
/// The checks that fail, and are not just unknown, until a new store has all its voters.
const OF_NEW_VOTERS: [&str; 2] = ["voter-count-settled", "voters-enough"];

impl Overview {
    pub(super) fn awaits_first_checks(&self) -> bool {
        // The drives of such a node count as away, which fails several checks.
        if self.unreported.values().any(|why| *why == NoReport::Starting) {
            return true;
        }
        if self.reports().all(|(_, report, _)| report.running_s >= JUST_STARTED_S) {
            return false;
        }
        let open = Vec::from_iter(self.judged(Severity::is_required).filter(|judged| judged.result() != CheckResult::Passed));
        if open.is_empty() {
            // A mirror can fail over by itself only once its watch has seen both drives, up to a second after the last voter was added.
            return self.facts().any(|(_, facts)| facts.awaits_mirror_sighting == Some(true));
        }
        open.iter().all(|judged| judged.result() == CheckResult::Unknown || OF_NEW_VOTERS.contains(&judged.check.code))
    }
}
