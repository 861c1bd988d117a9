//! Slow is not dead: wait while the other side works, and repeat work only where that can help. See `docs/internals/flow.md`.
//!
//! Invariants:
//! - A stall is counted in ticks, never as a difference of two times. So a paused process blames nobody.
//! - A stall says nothing about a call's outcome: a call that was sent may still take effect.

use protocol::{DriveId, NodeId};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{Class, Rpc};
use crate::disk::Disk;
use crate::ticks::await_stall;
pub use crate::ticks::{STALL_MAX, STALLED_AFTER, TICK};
use crate::time::{Instant, now, poll_pause};

/// The longest that a client's request waits for admission.
pub const ADMISSION_MAX: Duration = Duration::from_secs(15);
/// The longest that a client's request waits for working targets, from its last byte.
pub const WORK_MAX: Duration = Duration::from_secs(25);
/// The last part of [`WORK_MAX`], in which no commit begins.
pub const COMMIT_RESERVE: Duration = Duration::from_secs(5);
/// A leader takes no new command while its oldest proposal is older than this.
pub const BACKLOG_MAX: Duration = Duration::from_secs(10);
/// The age at which a read of a mirror lags. It has no siblings to compare with.
pub const LONE_READ_LAG: Duration = Duration::from_millis(50);
/// The age at which a query lags.
pub const LONE_QUERY_LAG: Duration = Duration::from_secs(1);

const LAG_FACTOR: u32 = 4;
/// So many requests earn one hedge.
const REQUESTS_PER_HEDGE: u64 = 20;
/// The most that a [`Budget`] saves: 16 hedges.
const SAVED_REQUESTS_MAX: u64 = 16 * REQUESTS_PER_HEDGE;

/// What a call depends on: a connection, and perhaps a drive behind it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Target {
    node: NodeId,
    class: Class,
    drive: Option<DriveId>,
}

impl Target {
    /// The connection alone. That to the own node never stalls.
    pub fn node(node: NodeId, class: Class) -> Target {
        Target { node, class, drive: None }
    }

    /// The connection and a drive of its node.
    pub fn drive(node: NodeId, class: Class, drive: DriveId) -> Target {
        Target { node, class, drive: Some(drive) }
    }
}

impl Rpc {
    /// Whether `target` is known to have stood still for [`STALLED_AFTER`]. Does no I/O. False without a connection: see
    /// [`Rpc::is_reachable`] for that.
    pub fn is_stalled(&self, target: Target) -> bool {
        self.is_call_stalled(target, Duration::ZERO)
    }

    /// As [`Rpc::is_stalled`], for a call that has `waited`, counted in ticks. All that time is a stall while the connection is being
    /// dialled, or if the peer's release reports no progress.
    pub fn is_call_stalled(&self, target: Target, waited: Duration) -> bool {
        self.stall(target, waited) >= STALLED_AFTER
    }

    /// For how long `drive` has stood still by the last word of its own `node`. A slow or silent connection adds nothing. Does no I/O,
    /// and is zero without a connection.
    pub fn reported_stall(&self, node: NodeId, drive: DriveId) -> Duration {
        if node == self.node() {
            return self.inner.services.drives.stall(drive);
        }
        let Some(peer) = self.peer(node) else { return Duration::ZERO };
        peer.links().filter_map(|link| link.reported_stall(drive)).max().unwrap_or_default()
    }

    /// [`Rpc::stalled_for`] with [`STALLED_AFTER`].
    pub async fn stalled(&self, target: Target) {
        self.stalled_for(target, STALLED_AFTER).await;
    }

    /// Ends once `target` has stood still for `limit`, but not within the first [`TICK`]. Start it together with a call to `target`: a
    /// peer of a release that reports no progress stands still from then on.
    pub async fn stalled_for(&self, target: Target, limit: Duration) {
        await_stall(limit, |waited| self.stall(target, waited)).await;
    }

    /// The output of `call`, or `None` once `target` has stood still for `limit`. The call's outcome is then unknown.
    pub async fn unless_stalled<F: Future>(&self, target: Target, limit: Duration, call: F) -> Option<F::Output> {
        crate::select! {
            output = call => Some(output),
            () = self.stalled_for(target, limit) => None,
        }
    }

    /// Counts the stalls of a drive of this node, and reports them to callers, until it is dropped. It never returns. A drive without
    /// a [timer](Disk::timer) never stalls.
    #[crate::boxed]
    pub async fn watch_drive(&self, drive: DriveId, disk: Arc<dyn Disk>) {
        let _entry = self.inner.services.drives.enter(drive, disk.clone());
        loop {
            poll_pause(TICK).await;
            disk.timer().inspect(|timer| timer.tick_stall());
        }
    }

    /// For how long `target` has stood still, for a call that is `waited` old.
    fn stall(&self, Target { node, class, drive }: Target, waited: Duration) -> Duration {
        if node == self.node() {
            drive.map_or(Duration::ZERO, |drive| self.inner.services.drives.stall(drive))
        } else {
            self.peer(node).map_or(Duration::ZERO, |peer| peer.stall(class, drive, waited))
        }
    }
}

/// The age at which a call lags, given how long its slowest answered sibling took. At least `least`.
pub fn lag_after(slowest_sibling: Duration, least: Duration) -> Duration {
    slowest_sibling.saturating_mul(LAG_FACTOR).max(least)
}

/// Pays for hedges, and for retries after a refusal as busy: one for 20 requests, and one a second. It starts with 16, and saves no more.
#[derive(Debug)]
pub struct Budget {
    saved_requests: AtomicU64,
    /// Up to when the seconds were paid. `None` before the first hedge.
    paid_until: Mutex<Option<Instant>>,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { saved_requests: AtomicU64::new(SAVED_REQUESTS_MAX), paid_until: Mutex::default() }
    }
}

impl Budget {
    /// A request was made.
    pub fn earn(&self) {
        self.save(1);
    }

    /// Takes one hedge or retry, if there is one.
    pub fn spend(&self) -> bool {
        self.spend_at(now())
    }

    fn spend_at(&self, at: Instant) -> bool {
        let mut paid_until = self.paid_until.lock().expect("nothing panics under this lock");
        let paid_until = paid_until.get_or_insert(at);
        let seconds = at.saturating_duration_since(*paid_until).as_secs();
        *paid_until += Duration::from_secs(seconds);
        self.save(seconds * REQUESTS_PER_HEDGE);
        self.saved_requests.try_update(Ordering::Relaxed, Ordering::Relaxed, |saved| saved.checked_sub(REQUESTS_PER_HEDGE)).is_ok()
    }

    fn save(&self, requests: u64) {
        let add = |saved| (saved < SAVED_REQUESTS_MAX).then(|| SAVED_REQUESTS_MAX.min(saved + requests));
        let _ = self.saved_requests.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_budget_grows_with_requests_and_seconds_up_to_its_burst() {
        let (budget, start) = (Budget::default(), now());
        let spend_all = |ms| (0..100).take_while(|_| budget.spend_at(start + Duration::from_millis(ms))).count();
        assert_eq!(spend_all(0), 16);
        (0..119).for_each(|_| budget.earn());
        assert_eq!([0, 999, 1500, 3000, 1_000_000].map(spend_all), [5, 0, 1, 2, 16]);
    }
}
