//! Admission: one limit for all bytes of object bodies that this gateway holds. Memory is admitted before a byte is read.
//!
//! Always holds:
//! - Admitted memory never exceeds the limit.
//! - Waiting cannot deadlock. A request that holds memory waits only for a share listed later in [`Share`]. For more of the same share it
//!   only *tries* (see `write`).
//! - Small requests never queue behind blobs.
//! - Reads take at most half of the large share, so slow readers cannot starve writers. Copies also take at most half, blob by blob.
//! - While requests wait, the slowest transfers must release memory.
//! - A busy tenant has one place in the queue of each share, however many of its requests wait. Beside other tenants it also leaves a
//!   quarter of each share free, so that they need not wait at all.

use super::share::Share;
use super::transfers::Transfers;
use crate::stopping::{OrderlyStop, StopPhase};
use crate::tenants::tenant::Tenant;
use runtime::counter::{self, Tally};
use runtime::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use runtime::time::{Instant, timeout_at};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Unit of the semaphores in bytes: permits are counted in u32.
const UNIT: usize = 1024;
/// Requests up to this size use [`Share::Small`].
const SMALL_BYTES: usize = 512 << 10;
/// [`Share::Small`] and [`Share::Beginnings`] each get the limit divided by this.
const SMALL_SHARE: usize = 8;
/// Fewer beginnings than this at once are not worth a share: then blobs are admitted whole.
const BEGINNINGS_MIN: usize = 16;
/// How often a waiting request looks for transfers that could release memory.
const RELIEF_PAUSE: Duration = Duration::from_millis(50);
/// A busy tenant leaves each share divided by this to others.
const HEADROOM_SHARE: usize = 4;
/// After this long at the head of its line it queues like any other: quiet tenants or slow clients may hold the rest.
const HEADROOM_WAIT: Duration = Duration::from_millis(250);
/// A gateway that stops refuses requests that have waited so long. Shorter waits are usual under load.
const STOPPING_WAIT: Duration = Duration::from_secs(1);

impl Share {
    /// Whether memory released from `other` helps a request that waits for this share.
    pub fn gains_from(self, other: Share) -> bool {
        self == other || (self, other) == (Share::Large, Share::Reads)
    }
}

/// The memory limit, as one tenant or the store itself meets it.
pub struct Admission {
    pools: Arc<Pools>,
    tenant: Option<Arc<Tenant>>,
}

impl std::ops::Deref for Admission {
    type Target = Pools;

    fn deref(&self) -> &Pools {
        &self.pools
    }
}

/// What all tenants share.
pub struct Pools {
    beginnings: Option<Pool>,
    small: Pool,
    large: Pool,
    /// Narrows what reads may take of `large`; always acquired before it.
    reads: Pool,
    /// The same for copies.
    copies: Pool,
    /// Narrows what large chunks and lent shards may take of `reads`. They cannot be taken back from a connection.
    large_chunks: Pool,
    transfers: Transfers,
    stop: OnceLock<OrderlyStop>,
}

struct Pool {
    share: Share,
    semaphore: Arc<Semaphore>,
    units: u32,
    /// Units that are waited for.
    wanted: Tally,
    /// Units in leases. The semaphore cannot tell: it also counts as taken what it has set aside for the first in line.
    leased: Arc<LeasedUnits>,
}

#[derive(Debug, Default)]
struct LeasedUnits {
    count: AtomicUsize,
    released: Notify,
}

/// Units of one pool, given back on drop.
#[derive(Debug)]
struct Lease {
    permit: OwnedSemaphorePermit,
    leased: Arc<LeasedUnits>,
}

impl Lease {
    /// Split off `units`, if it has so many.
    fn split(&mut self, units: usize) -> Option<Lease> {
        Some(Lease { permit: self.permit.split(units)?, leased: self.leased.clone() })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.leased.count.fetch_sub(self.permit.num_permits(), Ordering::Relaxed);
        self.leased.released.notify_one();
    }
}

/// Admitted bytes, released on drop.
#[derive(Debug)]
pub struct AdmittedMemory {
    leases: Vec<Lease>,
    units: u32,
}

/// No memory became free before the caller's deadline: 503 SlowDown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the gateway is at its memory limit: slow down and try again")]
pub struct MemoryExhaustion;

impl Pool {
    fn of(share: Share, bytes: usize) -> Pool {
        let units = u32::try_from((bytes / UNIT).max(1)).unwrap_or(u32::MAX);
        let leased = Arc::<LeasedUnits>::default();
        counter::register("KiB of bodies that are leased", &leased, |leased| leased.count.load(Ordering::Relaxed));
        let wanted = Tally::new("KiB for bodies that requests wait for");
        Pool { share, semaphore: Arc::new(Semaphore::new(units as usize)), units, wanted, leased }
    }

    /// Units of `bytes`, never more than there are: a request larger than the bound has all of it to itself.
    fn units_of(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT).max(1)).unwrap_or(u32::MAX).min(self.units)
    }

    fn try_take(&self, bytes: usize) -> Option<(Lease, u32)> {
        let units = self.units_of(bytes);
        let permit = self.semaphore.clone().try_acquire_many_owned(units).ok()?;
        Some((self.lease(permit), units))
    }

    fn lease(&self, permit: OwnedSemaphorePermit) -> Lease {
        self.leased.count.fetch_add(permit.num_permits(), Ordering::Relaxed);
        Lease { permit, leased: self.leased.clone() }
    }

    /// Bytes that must be released before all waiting requests fit.
    fn shortage(&self) -> usize {
        let claimed = self.leased.count.load(Ordering::Relaxed) + self.wanted.get();
        claimed.saturating_sub(self.units as usize).saturating_mul(UNIT)
    }

    /// Whether a busy tenant that takes `bytes` leaves enough to others.
    fn has_headroom(&self, busy: &Tenant, bytes: usize) -> bool {
        let (leased, all) = (self.leased.count.load(Ordering::Relaxed), self.units as usize);
        leased == 0 || leased + self.units_of(bytes) as usize <= all - all / HEADROOM_SHARE || !busy.has_company()
    }

    fn try_take_for(&self, busy: Option<&Tenant>, bytes: usize) -> Option<(Lease, u32)> {
        let has_waiters = |busy: &Tenant| self.wanted.get() > 0 && busy.memory_lines[self.share as usize].try_lock().is_err();
        if busy.is_some_and(|busy| has_waiters(busy) || !self.has_headroom(busy, bytes)) { None } else { self.try_take(bytes) }
    }

    async fn take_for(
        &self,
        busy: Option<&Tenant>,
        bytes: usize,
        deadline: Instant,
        transfers: &Transfers,
    ) -> Result<(Lease, u32), MemoryExhaustion> {
        let Some(busy) = busy else { return self.take(bytes, deadline, transfers).await };
        if let Some(taken) = self.try_take_for(Some(busy), bytes) {
            return Ok(taken);
        }
        let waiting = self.wanted.hold(self.units_of(bytes) as usize);
        let _first = timeout_at(deadline, busy.memory_lines[self.share as usize].lock()).await.map_err(|_| MemoryExhaustion)?;
        let until = deadline.min(runtime::time::now() + HEADROOM_WAIT);
        while !self.has_headroom(busy, bytes) && runtime::time::now() < until {
            transfers.relieve(self.share, self.shortage());
            _ = timeout_at(until, self.leased.released.notified()).await;
        }
        drop(waiting);
        self.take(bytes, deadline, transfers).await
    }

    async fn take(&self, bytes: usize, deadline: Instant, transfers: &Transfers) -> Result<(Lease, u32), MemoryExhaustion> {
        // This overtakes no request: released memory goes to the first one in line.
        if let Some(taken) = self.try_take(bytes) {
            return Ok(taken);
        }
        let units = self.units_of(bytes);
        let _waiting = self.wanted.hold(units as usize);
        let mut permit = pin!(self.semaphore.clone().acquire_many_owned(units));
        loop {
            transfers.relieve(self.share, self.shortage());
            let left = deadline.saturating_duration_since(runtime::time::now());
            runtime::select! {
                permit = &mut permit => return Ok((self.lease(permit.expect("the semaphore is never closed")), units)),
                () = runtime::time::sleep(left.min(RELIEF_PAUSE)) => {}
            }
            if left.is_zero() {
                runtime::probe!("admission-timed-out");
                return Err(MemoryExhaustion);
            }
        }
    }
}

impl Admission {
    /// At most `bytes_max` bytes. `beginning` is what the first bytes of an upload take.
    pub fn new(bytes_max: usize, beginning: usize) -> Admission {
        let small = bytes_max / SMALL_SHARE;
        let beginnings = (small >= BEGINNINGS_MIN * beginning).then(|| Pool::of(Share::Beginnings, small));
        let large = bytes_max - small - beginnings.as_ref().map_or(0, |_| small);
        let pools = Pools {
            beginnings,
            small: Pool::of(Share::Small, small),
            large: Pool::of(Share::Large, large),
            reads: Pool::of(Share::Reads, large / 2),
            copies: Pool::of(Share::Copies, large / 2),
            large_chunks: Pool::of(Share::Reads, large / 8),
            transfers: Transfers::default(),
            stop: OnceLock::new(),
        };
        Admission { pools: Arc::new(pools), tenant: None }
    }

    /// The same memory, for the requests of `tenant`.
    pub(crate) fn for_tenant(&self, tenant: Option<Arc<Tenant>>) -> Admission {
        Admission { pools: self.pools.clone(), tenant }
    }

    fn busy(&self) -> Option<&Tenant> {
        self.tenant.as_deref().filter(|tenant| tenant.is_busy())
    }

    /// Whether the tenant has few requests, and others are active. It then passes their lines.
    pub(crate) fn is_favoured(&self) -> bool {
        self.tenant.as_deref().is_some_and(|tenant| !tenant.is_busy() && tenant.has_company())
    }

    /// Name the stop that [`Self::unless_stopping`] heeds.
    pub(crate) fn follow(&self, stop: OrderlyStop) {
        self.stop.set(stop).expect("a gateway has one stop");
    }

    /// Await `admission`. If the request `is_new`, a stop of the gateway ends the wait: it would only cut the request later.
    pub(crate) async fn unless_stopping<T>(&self, is_new: bool, admission: impl Future<Output = Option<T>>) -> Option<T> {
        let stopping = async {
            let Some(stop) = self.stop.get().filter(|_| is_new) else { return std::future::pending().await };
            runtime::time::sleep(STOPPING_WAIT).await;
            stop.reached(StopPhase::Closing).await;
        };
        runtime::select! {
            admitted = admission => admitted,
            () = stopping => None,
        }
    }

    /// Whether the gateway has closed its port, and waits for the running requests to end.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.get().is_some_and(OrderlyStop::is_closing)
    }

    /// The size of [`Share::Large`], from which both reads and writes take their blobs.
    pub(crate) fn large_bytes(&self) -> usize {
        self.large.units as usize * UNIT
    }

    /// Whether reads lack memory because of the `fetching_bytes` that wait for drives, and not because of clients or uploads.
    pub(crate) fn do_reads_wait_for_drives(&self, fetching_bytes: usize) -> bool {
        let (reads, large) = (self.reads.leased.count.load(Ordering::Relaxed), self.large.leased.count.load(Ordering::Relaxed));
        let (unsent, of_uploads) = (reads.saturating_sub(fetching_bytes / UNIT), large.saturating_sub(reads));
        unsent <= self.reads.units as usize / 2 && of_uploads <= self.large.units as usize / 2
    }

    /// Bytes that are admitted at present.
    pub fn held_bytes(&self) -> usize {
        let held = |pool: &Pool| pool.units as usize - pool.semaphore.available_permits();
        (held(&self.small) + held(&self.large) + self.beginnings.as_ref().map_or(0, held)) * UNIT
    }

    /// The transfers that hold memory while a client sets the pace.
    pub(crate) fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// The share that writes of `bytes` use.
    pub fn share(&self, bytes: usize) -> Share {
        if bytes <= SMALL_BYTES && bytes <= self.small.units as usize * UNIT { Share::Small } else { Share::Large }
    }

    fn pool(&self, bytes: usize) -> &Pool {
        if self.share(bytes) == Share::Small { &self.small } else { &self.large }
    }

    /// Whether uploads begin with a share of [`Admission::begin`].
    pub fn has_beginnings(&self) -> bool {
        self.beginnings.is_some()
    }

    /// Take `bytes` for the beginning of an upload; waits in line. The holder may then wait for the rest of a blob.
    pub async fn begin(&self, bytes: usize, deadline: Instant) -> Result<AdmittedMemory, MemoryExhaustion> {
        let Some(pool) = &self.beginnings else { return self.write(bytes, deadline).await };
        let (lease, units) = pool.take_for(self.busy(), bytes, deadline, &self.transfers).await?;
        Ok(AdmittedMemory { leases: vec![lease], units })
    }

    /// Take `bytes` for a write if they are free now. `spare` bytes must remain free besides.
    pub fn try_write(&self, bytes: usize, spare: usize) -> Option<AdmittedMemory> {
        let pool = self.pool(bytes);
        if pool.semaphore.available_permits().saturating_mul(UNIT) < bytes.saturating_add(spare) {
            return None;
        }
        let (lease, units) = pool.try_take_for(self.busy(), bytes)?;
        Some(AdmittedMemory { leases: vec![lease], units })
    }

    /// Take `bytes` for a write; waits in line. The caller holds nothing admitted but a beginning.
    pub async fn write(&self, bytes: usize, deadline: Instant) -> Result<AdmittedMemory, MemoryExhaustion> {
        let (lease, units) = self.pool(bytes).take_for(self.busy(), bytes, deadline, &self.transfers).await?;
        Ok(AdmittedMemory { leases: vec![lease], units })
    }

    /// Take `bytes` for one blob of a copy; waits in line. The caller holds nothing admitted.
    pub async fn copy(&self, bytes: usize, deadline: Instant) -> Result<AdmittedMemory, MemoryExhaustion> {
        match self.share(bytes) {
            Share::Small => self.write(bytes, deadline).await,
            _ => self.take_narrowed(&self.copies, bytes, deadline).await,
        }
    }

    /// Take `bytes` of the large share, as far as `narrow` has room.
    async fn take_narrowed(&self, narrow: &Pool, bytes: usize, deadline: Instant) -> Result<AdmittedMemory, MemoryExhaustion> {
        // Both counts are cut to the smaller pool, so that they can be given back together.
        let bytes = bytes.min(narrow.units as usize * UNIT);
        let (narrowed, units) = narrow.take_for(self.busy(), bytes, deadline, &self.transfers).await?;
        let (lease, _) = self.large.take_for(self.busy(), bytes, deadline, &self.transfers).await?;
        Ok(AdmittedMemory { leases: vec![narrowed, lease], units })
    }

    /// The share that belongs to a response of `bytes`.
    pub fn share_of_read(&self, bytes: u64) -> Share {
        match usize::try_from(bytes.saturating_mul(2)).map(|bytes| self.share(bytes)) {
            Ok(Share::Small) => Share::Small,
            _ => Share::Reads,
        }
    }

    /// Take `bytes` of `share` for a read if they are free now.
    pub fn try_read(&self, share: Share, bytes: usize) -> Option<AdmittedMemory> {
        if share == Share::Small {
            let (lease, units) = self.small.try_take_for(self.busy(), bytes)?;
            return Some(AdmittedMemory { leases: vec![lease], units });
        }
        let bytes = bytes.min(self.reads.units as usize * UNIT);
        let (narrow, units) = self.reads.try_take_for(self.busy(), bytes)?;
        let (lease, _) = self.large.try_take_for(self.busy(), bytes)?;
        Some(AdmittedMemory { leases: vec![narrow, lease], units })
    }

    /// Take `bytes` of the share of reads if they are free now, and [may be lent](Self::try_lend).
    pub(crate) fn try_large_chunk(&self, bytes: usize) -> Option<AdmittedMemory> {
        let loan = self.try_lend(bytes)?;
        let mut admitted = self.try_read(Share::Reads, bytes)?;
        admitted.leases.extend(loan.leases);
        Some(admitted)
    }

    /// Leave to give a connection `bytes` beyond its small chunks, if all such loans then have at most a quarter of the share of reads.
    /// The memory itself is admitted apart from this.
    pub(crate) fn try_lend(&self, bytes: usize) -> Option<AdmittedMemory> {
        let (lease, units) = self.large_chunks.try_take(bytes).filter(|(_, units)| *units as usize * UNIT >= bytes)?;
        Some(AdmittedMemory { leases: vec![lease], units })
    }

    /// Take `bytes` of `share` for a read; waits in line.
    pub async fn read(&self, share: Share, bytes: usize, deadline: Instant) -> Result<AdmittedMemory, MemoryExhaustion> {
        if share == Share::Small {
            let (lease, units) = self.small.take_for(self.busy(), bytes, deadline, &self.transfers).await?;
            return Ok(AdmittedMemory { leases: vec![lease], units });
        }
        self.take_narrowed(&self.reads, bytes, deadline).await
    }
}

impl AdmittedMemory {
    pub(crate) fn bytes(&self) -> usize {
        self.units as usize * UNIT
    }

    /// Release all but `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let keep = u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX);
        if keep >= self.units {
            return;
        }
        let surplus = (self.units - keep) as usize;
        for lease in &mut self.leases {
            drop(lease.split(surplus));
        }
        self.units = keep;
    }

    /// Split off the memory for `bytes`, or all that is left if that is less.
    pub fn split(&mut self, bytes: usize) -> AdmittedMemory {
        let units = u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX).min(self.units);
        let leases = self.leases.iter_mut().filter_map(|lease| lease.split(units as usize)).collect();
        self.units -= units;
        AdmittedMemory { leases, units }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn what_is_admitted_comes_back_when_dropped() {
        let admission = Admission::new(16 << 20, 1 << 20);
        let first = admission.try_write(10 << 20, 0).expect("14 MiB are free");
        assert!(admission.try_write(10 << 20, 0).is_none());
        drop(first);
        assert!(admission.try_write(10 << 20, 4 << 20).is_some());
    }

    #[test]
    #[cfg(not(madsim))]
    fn transfers_are_asked_only_for_what_free_memory_does_not_cover() {
        use crate::memory::transfers::{PERIOD, Transfer, Upload};
        runtime::process::block_on(async {
            let admission = Admission::new(16 << 20, 1 << 20);
            let mut held = admission.try_write(13 << 20, 0).expect("14 MiB are free");
            held.shrink_to(12 << 20);
            let stalled = [0; 4].map(|_| (held.split(3 << 20), Arc::new(Upload::new(Share::Large, 3 << 20, Arc::default()))));
            for (_, upload) in &stalled {
                admission.transfers().enter(Arc::downgrade(&(upload.clone() as Arc<dyn Transfer>)));
            }
            runtime::time::sleep(PERIOD).await;
            let mut waiting = pin!(admission.write(5 << 20, runtime::time::now() + Duration::from_secs(60)));
            assert!(futures::poll!(&mut waiting).is_pending());
            let (ended, kept): (Vec<_>, Vec<_>) = stalled.into_iter().partition(|(_, upload)| upload.owed() > 0);
            assert_eq!((ended.len(), kept.len()), (1, 3), "2 MiB are free, and one upload holds 3");
            drop(ended);
            assert!(waiting.await.is_ok());
        });
    }

    #[test]
    fn small_requests_do_not_queue_behind_blobs() {
        let admission = Admission::new(16 << 20, 1 << 20);
        let _all = admission.try_write(14 << 20, 0).expect("free");
        assert!(admission.try_write(1 << 20, 0).is_none());
        assert!(admission.try_write(64 << 10, 0).is_some());
    }

    #[test]
    fn reads_leave_half_of_the_large_share_to_writers() {
        let admission = Admission::new(16 << 20, 1 << 20);
        let deadline = runtime::time::now();
        let _read = admission.read(Share::Reads, 100 << 20, deadline).now_or_never().expect("cut to the share").expect("free");
        assert!(admission.try_write(7 << 20, 0).is_some());
    }

    #[test]
    fn reads_wait_for_drives_unless_clients_or_uploads_hold_the_memory() {
        let admission = Admission::new(16 << 20, 1 << 20);
        let _read = admission.try_read(Share::Reads, 6 << 20).expect("free");
        assert!(admission.do_reads_wait_for_drives(4 << 20) && !admission.do_reads_wait_for_drives(2 << 20));
        let _uploads = admission.try_write(8 << 20, 0).expect("free");
        assert!(!admission.do_reads_wait_for_drives(6 << 20));
    }

    #[test]
    fn copies_leave_half_of_the_large_share_to_others() {
        let admission = Admission::new(16 << 20, 1 << 20);
        let deadline = runtime::time::now();
        let _copy = admission.copy(100 << 20, deadline).now_or_never().expect("cut to the share").expect("free");
        assert!(admission.copies.try_take(1 << 20).is_none());
        assert!(admission.try_write(7 << 20, 0).is_some());
        assert!(admission.try_read(Share::Reads, 7 << 20).is_some());
    }

    #[test]
    fn shrinking_gives_back_the_surplus_of_both_pools() {
        let admission = Admission::new(16 << 20, 1 << 20);
        let deadline = runtime::time::now();
        let mut read = admission.read(Share::Reads, 6 << 20, deadline).now_or_never().expect("free").expect("free");
        assert!(admission.reads.try_take(4 << 20).is_none());
        read.shrink_to(2 << 20);
        assert!(admission.read(Share::Reads, 4 << 20, deadline).now_or_never().expect("free again").is_ok());
    }
}
