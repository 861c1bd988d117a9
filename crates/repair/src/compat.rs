//! Released functions that only forward to their successors. They keep their paths and signatures; product code does not call them.

use crate::{Auditor, Expiries, walk_for_expiry};
use metadata::Walks;
use protocol::GroupId;
use runtime::task::Task;
use std::sync::Arc;
use std::time::Duration;

impl Auditor {
    /// [`Auditor::run_and_report`] without the report.
    pub fn run(self) -> Task<()> {
        self.run_and_report(Arc::default())
    }
}

/// [`carry_out_lifecycles_and_tiers`] with days of 24 hours, and without the report of what expired.
pub fn carry_out_lifecycles(
    control: control::Client,
    walks: Walks,
    every: Duration,
    led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
) -> Task<()> {
    carry_out_and_report_lifecycles(control, walks, every, led).0
}

/// Like [`carry_out_lifecycles`], and reports what expired.
pub fn carry_out_and_report_lifecycles(
    control: control::Client,
    walks: Walks,
    every: Duration,
    led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
) -> (Task<()>, Expiries) {
    carry_out_lifecycles_and_tiers(control, walks, every, protocol::lifecycle::DAY_MS, led)
}

/// [`walk_for_expiry`] without drives for its note. Age marks that wait for cluster time are then lost at a restart.
pub fn carry_out_lifecycles_and_tiers(
    control: control::Client,
    walks: Walks,
    every: Duration,
    day_ms: u64,
    led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
) -> (Task<()>, Expiries) {
    walk_for_expiry(control, walks, every, day_ms, led, Vec::new)
}
