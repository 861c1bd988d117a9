//! Lets a write that a full store has refused wait for space that is on its way back.
//!
//! Deleted objects keep their space for a minute or more, and clients do not retry 507. So a refused write asks the node for a
//! [`SpaceOutlook`]. If enough space may be returning, the write is repeated for up to [`WAIT_MAX`], and then gets `SlowDown`, which
//! clients do retry.
//! It keeps its durable blobs meanwhile: their deletion would end the shortage, and the metadata copy would hold the garbage again.
//!
//! Always holds:
//! - While no write is refused, a write only reads one flag here.
//! - At most [`WAITERS_MAX`] bodies wait, with a bounded part of the memory that reads need too.
//! - Only an outlook that was fetched after a write's refusal can make that refusal final.
//! - The gateway's own failed writes are no part of an outlook. Otherwise an upload that is too large for the store would never get 507.

use super::space_forecast::{Shortfall, SpaceForecast};
use futures::future::BoxFuture;
use protocol::{ClassName, GroupId, NodeId};
use runtime::counter::{Registered, locked};
use runtime::time::{Instant, now, sleep, sleep_until, timeout_at};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

/// The longest wait of one write. Three attempts of a client cover the minute for which deleted blobs stay, and a round of the collector.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Once writes have waited this long while nothing was freed, the returning space counts as held.
const STALL_MAX: Duration = Duration::from_secs(180);
/// Smaller changes of the returning space mean nothing. One client that overwrites a small file causes them for ever.
const PROGRESS_BYTES_MIN: u64 = 1 << 20;
/// After a time without refused writes, the collector gets at least this long again. It may have had no reason to hurry meanwhile.
const SECOND_CHANCE: Duration = Duration::from_secs(20);
/// Most bodies that wait at once.
const WAITERS_MAX: usize = 8;
/// The pause between two attempts of a write, and the shortest between two outlooks.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Space that was just freed is in no outlook, and the root leader learns of it only by the next heartbeat. This covers that gap.
const SETTLE: Duration = Duration::from_secs(2);
/// ZFS and btrfs show freed space only after their next commit. No refusal is final for this long after a fall of the count.
const FREEING: Duration = Duration::from_secs(10);
/// An outlook asks every node and partition. So the next one waits this many times as long as the last took, up to a limit.
const REST_FACTOR: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(10);
const NOT_FREED: &str = "The store has yet to free deleted data";
const TOO_LARGE: &str = "This upload is larger than all data on the drives together, so deleting other objects is unlikely to make it fit";

/// Whether a full store will have more room without anybody's help.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SpaceOutlook {
    /// Some space is on its way back, or could not be counted yet.
    pub is_returning: bool,
    /// How much of it was counted. A fall shows progress.
    pub returning_bytes: u64,
    /// Changes when garbage is collected. That shows progress in queues that are too long to be counted.
    pub queue_position: u64,
    /// Those that did not answer. The two figures above lack their parts.
    pub silent_partitions: Vec<GroupId>,
    pub silent_nodes: Vec<NodeId>,
    /// `None` unless all returning space was counted.
    pub forecast: Option<SpaceForecast>,
    /// What keeps space that no object uses, and what to do about it. `None` if only deleting objects or adding drives would help.
    pub obstacle: Option<String>,
    /// The bytes of all blobs on the drives, without parity, which is the most that deleting could free. `None` if inline objects may
    /// take more than that.
    pub blob_bytes: Option<u64>,
}

/// Fetches an outlook, within a few seconds.
pub(crate) type OutlookSource = Box<dyn Fn() -> BoxFuture<'static, SpaceOutlook> + Send + Sync>;

/// The answer to a write that gives up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SpaceVerdict {
    /// The client should try again.
    Returning,
    /// Trying again is useless until somebody acts.
    Full { obstacle: Option<String> },
}

/// The refused writes of one gateway, and what they have learned.
pub(crate) struct SpaceWait {
    source: OnceLock<OutlookSource>,
    /// Locked while an outlook is fetched, so that all writes share it.
    latest: runtime::sync::Mutex<Option<Observation>>,
    waiters: Registered<Mutex<Vec<WaitingBody>>>,
    /// Whether `waiters` has any, so that an ordinary write takes no lock.
    has_waiters: AtomicBool,
    memory_bytes_max: usize,
}

/// The body of a refused write.
#[derive(Clone, Copy)]
pub(crate) struct RefusedBody {
    /// Tells it from all other bodies that are being written.
    pub id: usize,
    pub class: ClassName,
    pub bytes: u64,
    pub shortfall: Shortfall,
    /// The most memory that it holds.
    pub memory_bytes: usize,
}

/// A body of which some blobs wait.
struct WaitingBody {
    body: RefusedBody,
    blobs: usize,
}

/// An outlook, and what the outlooks before it add.
#[derive(Clone)]
struct Observation {
    outlook: SpaceOutlook,
    begun: Instant,
    ended: Instant,
    /// For how long writes have waited without progress.
    stalled: Duration,
    /// The returning bytes when that time began.
    stalled_bytes: u64,
    /// The last progress was seen then, within [`FREEING`].
    freed: Option<Instant>,
    /// Since when each verdict has been `Full`.
    full_since: Option<Instant>,
}

/// One refused write: a blob, or an inline body.
pub(crate) struct RefusedWrite<'a> {
    wait: &'a SpaceWait,
    body: RefusedBody,
    /// Its body is among the waiters.
    pub may_wait: bool,
    refused: Instant,
    /// Its verdict, should its next attempt be refused too.
    pending: Option<SpaceVerdict>,
}

impl SpaceWait {
    /// The waiting bodies may hold `memory_bytes_max` together. One body may always wait.
    pub(crate) fn new(memory_bytes_max: usize) -> SpaceWait {
        SpaceWait {
            source: OnceLock::new(),
            latest: Default::default(),
            waiters: Registered::new("bodies that wait for space", Mutex::new(Vec::new()), |waiters| locked(waiters).len()),
            has_waiters: AtomicBool::new(false),
            memory_bytes_max,
        }
    }

    /// Sets the source of outlooks, once.
    pub(crate) fn follow(&self, source: OutlookSource) {
        self.source.get_or_init(|| source);
    }

    /// Notes the first refusal of a write. `None` if the gateway has no source of outlooks: the refusal is final then.
    pub(crate) fn note_refusal(&self, body: RefusedBody) -> Option<RefusedWrite<'_>> {
        self.source.get()?;
        let mut waiters = self.waiters();
        let has_room = self.has_room(&waiters, body.memory_bytes);
        let mut may_wait = true;
        match waiters.iter_mut().find(|waiter| waiter.body.id == body.id) {
            Some(waiter) => waiter.blobs += 1,
            None if has_room => waiters.push(WaitingBody { body, blobs: 1 }),
            None => may_wait = false,
        }
        self.has_waiters.store(true, Ordering::Relaxed);
        Some(RefusedWrite { wait: self, body, may_wait, refused: now(), pending: None })
    }

    /// Whether `class` refuses writes, and a further body that holds `memory_bytes` could not wait.
    pub(crate) fn is_crowded(&self, class: ClassName, memory_bytes: impl FnOnce() -> usize) -> bool {
        if !self.has_waiters.load(Ordering::Relaxed) {
            return false;
        }
        let memory_bytes = memory_bytes();
        let waiters = self.waiters();
        waiters.iter().any(|waiter| waiter.body.class == class) && !self.has_room(&waiters, memory_bytes)
    }

    fn has_room(&self, waiters: &[WaitingBody], memory_bytes: usize) -> bool {
        let held_bytes: usize = waiters.iter().map(|waiter| waiter.body.memory_bytes).sum();
        waiters.is_empty() || (waiters.len() < WAITERS_MAX && held_bytes + memory_bytes <= self.memory_bytes_max)
    }

    /// A recent observation. If it says `Full` for `body`, it was begun after `refused`: the client may have deleted objects just before.
    async fn observe(&self, body: RefusedBody, refused: Instant) -> Observation {
        let mut latest = self.latest.lock().await;
        if let Some(last) = &*latest {
            let rests_until = last.ended + (last.ended.saturating_duration_since(last.begun) * REST_FACTOR).clamp(RETRY_PAUSE, REST_MAX);
            if now() < rests_until && (last.begun >= refused || last.verdict(body) == SpaceVerdict::Returning) {
                return last.clone();
            }
            sleep_until(rests_until).await;
        }
        let begun = now();
        let outlook = self.source.get().expect("a write waits only if there is a source")().await;
        let next = Observation::after(latest.as_ref(), outlook, begun, now());
        latest.insert(next).clone()
    }

    fn waiters(&self) -> MutexGuard<'_, Vec<WaitingBody>> {
        self.waiters.lock().expect("nothing panics under this lock")
    }
}

impl RefusedWrite<'_> {
    /// Returns when the write should be tried again, or with the verdict if it must give up.
    pub(crate) async fn await_next_attempt(&mut self) -> Result<(), SpaceVerdict> {
        if let Some(verdict) = self.pending.take() {
            return Err(verdict);
        }
        let deadline = self.refused + if self.may_wait { WAIT_MAX } else { SETTLE };
        let seen = timeout_at(deadline, self.wait.observe(self.body, self.refused)).await.map_err(|_| SpaceVerdict::Returning)?;
        let verdict = seen.verdict(self.body);
        if !self.may_wait {
            // This write cannot stay for a last attempt. So its refusal counts only if nothing had been freed just before.
            let is_settled = seen.full_since.is_some_and(|since| since + SETTLE <= self.refused) || seen.stalled >= 2 * SETTLE;
            return Err(if is_settled { verdict } else { SpaceVerdict::Returning });
        }
        let pause = if verdict == SpaceVerdict::Returning { RETRY_PAUSE } else { SETTLE };
        if verdict != SpaceVerdict::Returning || now() + pause >= deadline {
            self.pending = Some(verdict);
        }
        sleep(pause).await;
        Ok(())
    }
}

impl Drop for RefusedWrite<'_> {
    fn drop(&mut self) {
        let mut waiters = self.wait.waiters();
        waiters.iter_mut().filter(|waiter| self.may_wait && waiter.body.id == self.body.id).for_each(|waiter| waiter.blobs -= 1);
        waiters.retain(|waiter| waiter.blobs > 0);
        self.wait.has_waiters.store(!waiters.is_empty(), Ordering::Relaxed);
    }
}

impl Observation {
    fn after(last: Option<&Observation>, outlook: SpaceOutlook, begun: Instant, ended: Instant) -> Observation {
        let mut stalled = Duration::ZERO;
        let mut stalled_bytes = outlook.returning_bytes;
        let mut freed = None;
        let mut full_since = None;
        if let Some(last) = last {
            let gap = ended.saturating_duration_since(last.ended);
            let has_progress = outlook.shows_progress_since(&last.outlook);
            freed = if has_progress && gap <= WAIT_MAX { Some(ended) } else { last.freed.filter(|at| ended < *at + FREEING) };
            // A prune deserves the whole time, however long writes have waited for the little garbage that was there before.
            let has_doubled = outlook.returning_bytes / 2 >= last.stalled_bytes.max(PROGRESS_BYTES_MIN / 2);
            if last.outlook.is_returning && outlook.is_returning && !has_doubled && !has_progress {
                // While no write is refused, space may not be short, and the metadata copy may rightly hold all garbage.
                stalled = if gap <= WAIT_MAX { last.stalled + gap } else { last.stalled.min(STALL_MAX - SECOND_CHANCE) };
                stalled_bytes = last.stalled_bytes;
            }
            full_since = last.full_since.filter(|_| gap <= WAIT_MAX);
        }
        let is_full = freed.is_none() && (!outlook.is_returning || stalled >= STALL_MAX);
        Observation { outlook, begun, ended, stalled, stalled_bytes, freed, full_since: is_full.then(|| full_since.unwrap_or(ended)) }
    }

    fn verdict(&self, body: RefusedBody) -> SpaceVerdict {
        let outlook = &self.outlook;
        let could_fit = outlook.forecast.as_ref().is_none_or(|forecast| forecast.could_hold(body.class, body.shortfall));
        if self.freed.is_some() || (could_fit && self.full_since.is_none()) {
            return SpaceVerdict::Returning;
        }
        let is_not_freed = could_fit && outlook.returning_bytes >= PROGRESS_BYTES_MIN;
        let is_too_large = outlook.blob_bytes.is_some_and(|stored| body.bytes > stored);
        let cause = is_not_freed.then_some(NOT_FREED).or(is_too_large.then_some(TOO_LARGE));
        SpaceVerdict::Full { obstacle: outlook.obstacle.clone().or_else(|| cause.map(str::to_owned)) }
    }
}

impl SpaceOutlook {
    fn shows_progress_since(&self, last: &SpaceOutlook) -> bool {
        // The figures also change when a partition or a node falls silent or answers again, as on drives without any room.
        let is_comparable = self.silent_partitions == last.silent_partitions && self.silent_nodes == last.silent_nodes;
        let freed_bytes = last.returning_bytes.saturating_sub(self.returning_bytes);
        is_comparable && (freed_bytes >= PROGRESS_BYTES_MIN || self.queue_position != last.queue_position)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::blobs::space_forecast::tests::forecast;
    use futures::FutureExt;
    use std::sync::Arc;

    const MIB: u64 = 1 << 20;

    fn returning(mib: u64, queue_position: u64) -> SpaceOutlook {
        SpaceOutlook { is_returning: true, returning_bytes: mib * MIB, queue_position, ..SpaceOutlook::default() }
    }

    fn large(bytes: u64) -> RefusedBody {
        RefusedBody { id: 0, class: ClassName::Standard, bytes, shortfall: Shortfall::Large(bytes), memory_bytes: 1 }
    }

    /// The first of these seconds at which the verdict is `Full`.
    fn first_full_s(seconds: impl Iterator<Item = u64>, outlook_at: impl Fn(u64) -> SpaceOutlook) -> Option<u64> {
        let start = now();
        let mut last = None;
        seconds.into_iter().find(|second| {
            let at = start + Duration::from_secs(*second);
            let next = Observation::after(last.as_ref(), outlook_at(*second), at, at);
            last.insert(next).verdict(large(1)) != SpaceVerdict::Returning
        })
    }

    #[test]
    fn the_store_is_full_if_nothing_returns_or_nothing_was_freed_for_three_minutes() {
        assert_eq!(first_full_s(0..999, |_| SpaceOutlook::default()), Some(0));
        assert_eq!(first_full_s(0..999, |_| returning(9, 1)), Some(180));
        assert_eq!(first_full_s(0..999, |second| returning(900 + second, 1)), Some(180), "more deletions are no progress");
        assert_eq!(first_full_s(0..999, |second| returning(if second < 100 { 9 } else { 8 }, 1)), Some(280));
        assert_eq!(first_full_s(0..999, |second| returning(9, second / 100)), None);
        let collected = |second| if second < 50 { returning(9, 0) } else { SpaceOutlook::default() };
        assert_eq!(first_full_s(0..999, collected), Some(60), "the file system may show the space late");
    }

    #[test]
    fn neither_a_trickle_nor_a_partition_that_comes_and_goes_is_progress() {
        let trickle = |second: u64| SpaceOutlook { returning_bytes: 20_000 * (1 + second % 3), ..returning(0, 0) };
        assert_eq!(first_full_s(0..999, trickle), Some(180));
        assert_eq!(first_full_s(0..999, |second| if second < 170 { trickle(second) } else { returning(50, 0) }), Some(350), "a prune");
        let silent = SpaceOutlook { silent_partitions: vec![GroupId(1)], ..returning(2, 0) };
        assert_eq!(first_full_s(0..999, |second| if second % 20 < 10 { returning(9, 1) } else { silent.clone() }), Some(180));
    }

    #[test]
    fn a_write_that_the_returning_space_cannot_hold_does_not_wait_for_it() {
        let outlook = SpaceOutlook { forecast: Some(forecast(&[315], 50 * MIB)), ..returning(50, 0) };
        let seen = Observation::after(None, outlook, now(), now());
        assert_eq!(seen.verdict(large(50 * MIB)), SpaceVerdict::Returning);
        assert_eq!(seen.verdict(large(500 * MIB)), SpaceVerdict::Full { obstacle: None });
    }

    #[test]
    fn an_upload_that_is_larger_than_the_store_is_its_own_obstacle() {
        let seen = Observation::after(None, SpaceOutlook { blob_bytes: Some(100), ..SpaceOutlook::default() }, now(), now());
        assert_eq!(seen.verdict(large(100)), SpaceVerdict::Full { obstacle: None });
        assert_eq!(seen.verdict(large(101)), SpaceVerdict::Full { obstacle: Some(TOO_LARGE.to_owned()) });
    }

    #[test]
    fn time_in_which_no_write_waits_is_no_stall() {
        assert_eq!(first_full_s((0..=30).chain(3000..9999), |_| returning(9, 1)), Some(3150));
        assert_eq!(first_full_s((0..=179).chain(3000..9999), |_| returning(9, 1)), Some(3020));
    }

    #[test]
    fn eight_bodies_wait_within_their_memory_and_the_blobs_of_one_share_a_place() {
        let wait = SpaceWait::new(100);
        let body = |id, memory_bytes| RefusedBody { id, memory_bytes, ..large(1) };
        assert!(wait.note_refusal(body(0, 1)).is_none(), "without a source nothing waits");
        wait.follow(Box::new(|| std::future::pending().boxed()));
        let refuse = |id, memory_bytes| wait.note_refusal(body(id, memory_bytes)).unwrap();
        let mut writes = Vec::from_iter((0..8).map(|id| refuse(id, 1)));
        assert!(writes.iter().all(|write| write.may_wait));
        assert_eq!([refuse(8, 1).may_wait, refuse(7, 1).may_wait, refuse(8, 1).may_wait], [false, true, false]);
        assert_eq!(ClassName::ALL.into_iter().filter(|class| wait.is_crowded(*class, || 1)).collect::<Vec<_>>(), [ClassName::Standard]);
        writes.pop();
        assert!(!wait.is_crowded(ClassName::Standard, || 1));
        assert_eq!([refuse(8, 94).may_wait, refuse(8, 93).may_wait], [false, true]);
        writes.clear();
        assert!(refuse(9, 1000).may_wait);
    }

    #[test]
    fn a_deletion_between_two_refusals_is_seen_by_the_second() {
        let wait = SpaceWait::new(100);
        let has_garbage = Arc::new(AtomicBool::new(false));
        let seen = has_garbage.clone();
        wait.follow(Box::new(move || {
            std::future::ready(SpaceOutlook { is_returning: seen.load(Ordering::Relaxed), ..SpaceOutlook::default() }).boxed()
        }));
        runtime::process::block_on(async {
            assert_eq!(wait.observe(large(1), now()).await.verdict(large(1)), SpaceVerdict::Full { obstacle: None });
            has_garbage.store(true, Ordering::Relaxed);
            sleep(Duration::from_millis(1)).await;
            assert_eq!(wait.observe(large(1), now()).await.verdict(large(1)), SpaceVerdict::Returning);
        });
    }
}
