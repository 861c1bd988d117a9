//! Released functions that only forward to their successors. They keep their paths and signatures; product code does not call them.

use crate::{Auditor, Expiries, carry_out_lifecycles_and_tiers};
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
    placement: placement::Client,
    walks: Walks,
    every: Duration,
    led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
) -> Task<()> {
    carry_out_and_report_lifecycles(placement, walks, every, led).0
}

/// Like [`carry_out_lifecycles`], and reports what expired.
pub fn carry_out_and_report_lifecycles(
    placement: placement::Client,
    walks: Walks,
    every: Duration,
    led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
) -> (Task<()>, Expiries) {
    carry_out_lifecycles_and_tiers(placement, walks, every, protocol::lifecycle::DAY_MS, led)
}
