//! What one tenant has under way on this gateway, and its rate limits.

use super::Payer;
use super::token_bucket::TokenBucket;
use super::turns::{Lane, Scheduler, Turn};
use crate::metrics::AccountCounters;
use control::directory::tenants::RateLimit;
use runtime::counter::{Holding, Tally};
use runtime::time;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// With more requests under way, a tenant is busy.
pub(crate) const QUIET_REQUESTS_MAX: usize = 8;
/// A request is refused if it would wait longer for its token.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(1);
/// A transfer is refused if the bytes before it take longer. One that has begun is never refused.
const TRANSFER_WAIT_MAX: Duration = Duration::from_secs(30);

/// Where the bytes of an object go.
#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Read,
    Write,
}

/// A rate limit would delay the request for too long.
#[derive(Debug)]
pub(crate) struct RateExceeded;

pub(crate) struct Tenant {
    payer: Payer,
    scheduler: Arc<Scheduler>,
    requests: Tally,
    allowance: Mutex<Allowance>,
    lane: Arc<Lane>,
    /// Listings take their turns apart, so that the tenant's other requests do not wait behind them.
    listing_lane: Arc<Lane>,
    /// See [`Tenant::let_others_run`].
    yielding: runtime::sync::Mutex<()>,
    /// For each share of memory, the line in which its requests wait while it is busy.
    pub memory_lines: [runtime::sync::Mutex<()>; 5],
    pub counters: AccountCounters,
}

#[derive(Default)]
struct Allowance {
    requests: TokenBucket,
    /// By [`Direction`].
    bytes: [TokenBucket; 2],
}

/// A request that is under way.
pub(crate) struct TenantRequest {
    tenant: Arc<Tenant>,
    /// Among those of its tenant, and of all tenants.
    _counted: [Holding; 2],
}

impl Tenant {
    pub(super) fn new(payer: Payer, scheduler: Arc<Scheduler>, counters: AccountCounters) -> Tenant {
        let requests = Tally::new("requests of a tenant");
        let (allowance, lane, listing_lane, yielding, memory_lines) = Default::default();
        Tenant { payer, scheduler, requests, allowance, lane, listing_lane, yielding, memory_lines, counters }
    }

    pub(super) fn begin(self: Arc<Tenant>, limit: RateLimit) -> TenantRequest {
        let mut allowance = self.allowance();
        allowance.requests.set_rate(limit.requests_per_s);
        allowance.bytes[Direction::Read as usize].set_rate(limit.read_bytes_per_s);
        allowance.bytes[Direction::Write as usize].set_rate(limit.write_bytes_per_s);
        drop(allowance);
        self.counters.requests.inc();
        let own = self.requests.hold(1);
        let among_all = self.scheduler.begin_request(self.payer, self.is_busy());
        TenantRequest { tenant: self, _counted: [own, among_all] }
    }

    /// Requests under way, until the last byte of their responses.
    pub(crate) fn requests(&self) -> usize {
        self.requests.get()
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.requests() > QUIET_REQUESTS_MAX
    }

    /// Whether several tenants were active lately.
    pub(crate) fn has_company(&self) -> bool {
        self.scheduler.is_contended()
    }

    /// What `tenant` must hold while the cluster does the work `name` on `bytes` for it. The holder waits for no client, no memory and no
    /// second turn.
    pub(crate) async fn turn(tenant: Option<&Tenant>, name: &'static str, bytes: usize) -> Option<Turn> {
        let tenant = tenant?;
        if !tenant.is_busy() {
            // A long transfer begins no request for hours.
            if bytes > 0 {
                tenant.scheduler.note_quiet(tenant.payer);
            }
            return None;
        }
        let lane = if name.starts_with("list_") { &tenant.listing_lane } else { &tenant.lane };
        // Boxed, to keep the future of every request small.
        Some(Box::pin(tenant.scheduler.turn(tenant.payer, lane, name, bytes)).await)
    }

    /// Before each piece of a body is read and hashed. One caller passes in each round of the executor, so on busy processors all uploads
    /// of the tenant together weigh as much as one. No turn can cover this work, because clients set its pace.
    pub(crate) async fn let_others_run(&self) {
        let _first = self.yielding.lock().await;
        runtime::task::yield_now().await;
    }

    /// Bytes that its limit allows in a quarter of a second.
    pub(crate) fn step_bytes(&self, direction: Direction) -> usize {
        self.allowance().bytes[direction as usize].rate().and_then(|rate| usize::try_from(rate / 4).ok()).unwrap_or(usize::MAX)
    }

    /// Wait until `bytes` may pass. The caller holds no memory for them yet, and starts its deadlines afterwards.
    pub(crate) async fn pace(&self, direction: Direction, bytes: usize, is_first: bool) -> Result<(), RateExceeded> {
        let wait_max = if is_first { TRANSFER_WAIT_MAX } else { Duration::MAX };
        let wait = self.allowance().bytes[direction as usize].take(u32::try_from(bytes).unwrap_or(u32::MAX), wait_max, time::now());
        self.wait(wait).await
    }

    pub(super) async fn pace_request(&self) -> Result<(), RateExceeded> {
        let wait = self.allowance().requests.take(1, REQUEST_WAIT_MAX, time::now());
        self.wait(wait).await
    }

    async fn wait(&self, wait: Option<Duration>) -> Result<(), RateExceeded> {
        let Some(wait) = wait else {
            self.counters.over_rate.inc();
            return Err(RateExceeded);
        };
        if !wait.is_zero() {
            time::sleep(wait).await;
        }
        Ok(())
    }

    fn allowance(&self) -> MutexGuard<'_, Allowance> {
        self.allowance.lock().expect("nothing panics under this lock")
    }
}

impl TenantRequest {
    pub(crate) fn tenant(&self) -> &Arc<Tenant> {
        &self.tenant
    }
}

impl fmt::Debug for TenantRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tenant.payer.fmt(f)
    }
}
