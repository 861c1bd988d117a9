//! Counts the time in which too few slots work for a blob. It counts ticks, so a pause of this process adds little.

use protocol::SlotPlace;
use runtime::rpc::flow::{Budget, STALL_MAX, STALLED_AFTER, TICK, Target};
use runtime::rpc::{Class, Rpc};
use runtime::time::{Instant, now, sleep};
use std::time::Duration;

/// The longest pause before a busy slot is asked again. Blobs that fill the window earn no budget while they wait.
const RETRY_TICKS_MAX: usize = 8;

/// The clock of one blob.
pub(super) struct OutageClock {
    next_tick: Instant,
    age: Duration,
    /// A tick with an outage adds to it, and one without takes from it.
    outage: Duration,
    was_out: bool,
}

impl OutageClock {
    pub(super) fn start() -> OutageClock {
        OutageClock { next_tick: now() + TICK, age: Duration::ZERO, outage: Duration::ZERO, was_out: false }
    }

    pub(super) fn next_tick(&self) -> Instant {
        self.next_tick
    }

    /// The time of all ticks so far.
    pub(super) fn age(&self) -> Duration {
        self.age
    }

    /// Count a tick, if one is due.
    pub(super) fn tick(&mut self) -> bool {
        let now = now();
        let is_due = now >= self.next_tick;
        if is_due {
            (self.next_tick, self.age) = (now + TICK, self.age + TICK);
            if !std::mem::take(&mut self.was_out) {
                self.outage = self.outage.saturating_sub(TICK);
            }
        }
        is_due
    }

    /// Whether a call for a shard at `place` is stalled. It began at the [`age`](Self::age) `begun`.
    pub(super) fn is_stalled(&self, rpc: &Rpc, place: SlotPlace, begun: Duration) -> bool {
        rpc.is_call_stalled(Target::drive(place.node, Class::Bulk, place.drive), self.age - begun)
    }

    /// Too few slots worked at this tick. A stall began before it was noticed.
    pub(super) fn count_outage(&mut self, is_stall: bool) {
        self.was_out = true;
        self.outage = (self.outage + TICK).max(if is_stall { STALLED_AFTER.min(self.age) } else { Duration::ZERO });
    }

    /// Whether the blob waits for a fault to end, and should leave its place in the window to others.
    pub(super) fn is_stuck(&self) -> bool {
        self.outage >= STALLED_AFTER
    }

    /// Whether to give up, so that the client has its answer within [`STALL_MAX`]. A stall is noticed up to two ticks late.
    pub(super) fn has_run_out(&self) -> bool {
        self.outage + 3 * TICK >= STALL_MAX
    }
}

/// Wait until `budget` pays for asking a busy slot again. That is no outage.
pub(super) async fn await_retry(budget: &Budget) {
    for _ in 0..RETRY_TICKS_MAX {
        sleep(TICK).await;
        if budget.spend() {
            return;
        }
    }
}
