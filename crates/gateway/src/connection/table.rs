//! The table of open connections, with a handle for each. At the connection limit, it decides which one is evicted.
//!
//! Always holds: an authenticated connection is not evicted while it has an active request. Unauthenticated connections are evicted first,
//! oldest first. Then come idle ones, longest idle first. Last, a connection of the busiest tenant ends after its request.

use crate::body::BodyWatch;
use crate::tenants::tenant::{QUIET_REQUESTS_MAX, Tenant, TenantRequest};
use runtime::sync::Notify;
use runtime::time::{self, Instant};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// An unauthenticated connection is not evicted before this age.
const STRANGER_GRACE: Duration = Duration::from_secs(1);
/// A connection between two requests is idle after this: the next one is often on its way.
const IDLE_GRACE: Duration = Duration::from_millis(200);

/// How soon we notice that a client left in the middle of a request.
pub(crate) const CLOSED_GLANCE: Duration = Duration::from_millis(100);

/// What one connection is doing, and the means to evict it.
#[derive(Debug)]
pub(crate) struct ConnectionHandle {
    opened: Instant,
    proved: AtomicBool,
    /// Bytes of a response wait for the client.
    writing: AtomicBool,
    /// The piece of the response that was yielded last belongs into one write with the next.
    is_corked: AtomicBool,
    /// See [`ConnectionHandle::end_request_at_eof`].
    ends_at_eof: AtomicBool,
    stage: Mutex<Stage>,
    request: Mutex<Option<TenantRequest>>,
    leave: Mutex<Option<Eviction>>,
    asked: Notify,
}

/// What a connection is doing.
#[derive(Debug)]
enum Stage {
    /// Nothing, since then.
    Idle(Instant),
    /// The head of a request has begun to come.
    Heard,
    /// A request is under way, with this body.
    Working(Arc<BodyWatch>),
    /// The response is being sent.
    Answering,
}

/// When a connection is evicted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Eviction {
    /// Immediately, for this reason.
    AtOnce(&'static str),
    /// After answering any request that has just arrived.
    BetweenRequests,
}

impl ConnectionHandle {
    fn new() -> Arc<ConnectionHandle> {
        let now = time::now();
        Arc::new(ConnectionHandle {
            opened: now,
            proved: AtomicBool::new(false),
            writing: AtomicBool::new(false),
            is_corked: AtomicBool::new(false),
            ends_at_eof: AtomicBool::new(false),
            stage: Mutex::new(Stage::Idle(now)),
            request: Mutex::default(),
            leave: Mutex::default(),
            asked: Notify::new(),
        })
    }

    /// A request of this connection was verified.
    pub(crate) fn keep(&self) {
        self.proved.store(true, Ordering::Relaxed);
    }

    /// Count the request under way for a tenant, until its response has ended.
    pub(crate) fn set_request(&self, request: Option<TenantRequest>) {
        *self.request.lock().expect("nothing panics under this lock") = request;
    }

    /// The tenant of the request under way, once it is known.
    pub(crate) fn tenant(&self) -> Option<Arc<Tenant>> {
        self.request.lock().expect("nothing panics under this lock").as_ref().map(|request| request.tenant().clone())
    }

    /// Bytes have come.
    pub(crate) fn heard(&self) {
        let mut stage = self.stage();
        if matches!(*stage, Stage::Idle(_)) {
            *stage = Stage::Heard;
        }
    }

    /// The head of a request has come; it is under way until its answer was taken over for sending.
    pub(crate) fn begin(self: &Arc<Self>, body: Arc<BodyWatch>) -> ActiveRequest {
        *self.stage() = Stage::Working(body);
        ActiveRequest(self.clone())
    }

    /// Whether a client that closed its sending side `closed` ago still gets its answer. The client may be waiting, or gone. Sending would
    /// reveal that it is gone, but a request with nothing to send yet must be ended after `patience`.
    pub(crate) fn is_owed_an_answer(&self, closed: Duration, patience: Duration) -> bool {
        match &*self.stage() {
            Stage::Idle(_) | Stage::Heard => self.writing.load(Ordering::Relaxed),
            _ if self.ends_at_eof.load(Ordering::Relaxed) => false,
            Stage::Working(body) => closed < if body.is_awaited() { CLOSED_GLANCE } else { patience },
            Stage::Answering => true,
        }
    }

    /// For the rest of the request under way, a client that closes its sending side counts as gone.
    pub(crate) fn end_request_at_eof(&self) {
        self.ends_at_eof.store(true, Ordering::Relaxed);
    }

    /// Whether the client lets bytes wait that were to be sent.
    pub(crate) fn set_writing(&self, writing: bool) {
        self.writing.store(writing, Ordering::Relaxed);
    }

    /// The response's next piece is at hand, and is to be written together with the one that is being yielded.
    pub(crate) fn cork(&self) {
        self.is_corked.store(true, Ordering::Relaxed);
    }

    /// End the connection, whatever is under way.
    pub(crate) fn end(&self, reason: &'static str) {
        self.ask(Eviction::AtOnce(reason));
    }

    /// Ready when the connection is to give way.
    pub(crate) async fn asked(&self) -> Eviction {
        loop {
            self.asked.notified().await;
            if let Some(leave) = self.leave.lock().expect("nothing panics under this lock").take() {
                return leave;
            }
        }
    }

    fn ask(&self, leave: Eviction) {
        *self.leave.lock().expect("nothing panics under this lock") = Some(leave);
        self.asked.notify_one();
    }

    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.stage.lock().expect("nothing panics under this lock")
    }

    /// How much longer the next request may well be on its way; zero unless the connection is between requests.
    pub(crate) fn grace_left(&self) -> Duration {
        let Stage::Idle(since) = *self.stage() else { return Duration::ZERO };
        IDLE_GRACE.saturating_sub(time::since(since))
    }

    fn is_strange(&self) -> bool {
        !self.proved.load(Ordering::Relaxed) && time::since(self.opened) >= STRANGER_GRACE
    }

    /// Since when the connection is idle, once the grace period is over.
    fn idle_since(&self) -> Option<Instant> {
        let Stage::Idle(since) = *self.stage() else { return None };
        let is_idle = self.proved.load(Ordering::Relaxed) && !self.writing.load(Ordering::Relaxed) && time::since(since) >= IDLE_GRACE;
        is_idle.then_some(since)
    }
}

/// A request of a connection.
#[derive(Debug)]
pub(crate) struct ActiveRequest(Arc<ConnectionHandle>);

impl ActiveRequest {
    /// The answer is on its way. From now on the client is there as long as it takes something.
    pub(crate) fn answering(&self) {
        *self.0.stage() = Stage::Answering;
    }

    /// Whether [`ConnectionHandle::cork`] was called since the last call of this.
    pub(crate) fn uncork(&self) -> bool {
        self.0.is_corked.swap(false, Ordering::Relaxed)
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.set_request(None);
        self.0.ends_at_eof.store(false, Ordering::Relaxed);
        *self.0.stage() = Stage::Idle(time::now());
    }
}

/// All connections that share one limit.
pub(crate) struct ConnectionTable {
    limit: usize,
    /// Oldest first. Those of connections that have ended cannot be upgraded.
    handles: VecDeque<Weak<ConnectionHandle>>,
    is_shortage_told: bool,
    /// Whether a shortage is logged with advice for the S3 port.
    pub is_of_s3: bool,
}

impl ConnectionTable {
    pub(crate) fn new(limit: usize) -> ConnectionTable {
        ConnectionTable { limit, handles: VecDeque::new(), is_shortage_told: false, is_of_s3: true }
    }

    /// Add a connection. `connections` others are open.
    pub(crate) fn add(&mut self, connections: usize) -> Arc<ConnectionHandle> {
        if self.handles.len() >= 2 * self.limit {
            self.handles.retain(|handle| handle.strong_count() > 0);
        }
        if connections < self.limit / 2 {
            self.is_shortage_told = false;
        }
        let handle = ConnectionHandle::new();
        self.handles.push_back(Arc::downgrade(&handle));
        handle
    }

    /// The limit is reached and a client waits: evict the most dispensable connection, if any.
    pub(crate) fn make_room(&mut self) {
        if self.is_of_s3 && !std::mem::replace(&mut self.is_shortage_told, true) {
            tracing::warn!(
                limit = self.limit,
                "the S3 connection limit is reached: idle connections are closed, and new clients wait if none is idle. \
                 Raise `connections_max` under `[s3]`, or `--connections-max` of `keepstone up`"
            );
        }
        let mut busiest: Option<(usize, usize)> = None;
        let mut longest: Option<(Instant, usize)> = None;
        for (index, handle) in self.handles.iter().enumerate() {
            let Some(handle) = handle.upgrade() else { continue };
            if handle.is_strange() {
                runtime::probe!("stranger-gave-way");
                self.handles.remove(index);
                return handle.ask(Eviction::AtOnce("it was not authenticated, and the connection limit was reached"));
            }
            busiest = busiest
                .max(handle.tenant().map(|tenant| (tenant.requests(), index)).filter(|(requests, _)| *requests > QUIET_REQUESTS_MAX));
            if let Some(since) = handle.idle_since()
                && longest.is_none_or(|(longest, _)| since < longest)
            {
                longest = Some((since, index));
            }
        }
        if let Some(handle) = longest.and_then(|(_, index)| self.handles.remove(index)).and_then(|handle| handle.upgrade()) {
            runtime::probe!("idle-connection-gave-way");
            handle.ask(Eviction::BetweenRequests);
        } else if let Some(handle) = busiest.and_then(|(_, index)| self.handles.remove(index)?.upgrade()) {
            handle.ask(Eviction::BetweenRequests);
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::FutureExt;
    use runtime::process::block_on;

    #[test]
    fn a_busy_account_gives_up_one_connection_after_its_request() {
        use crate::tenants::{Payer, Tenants};
        let (mut table, tenants) = (ConnectionTable::new(10), Tenants::new(100, Default::default()));
        let requests = [1, 1, 1, 1, 1, 1, 1, 1, 1, 2].map(|account| {
            let (handle, payer) = (table.add(10), Payer::Signer(access::AccountId(account)));
            handle.keep();
            handle.set_request(tenants.admit(payer, Default::default(), || true).now_or_never().unwrap().ok());
            (account, handle.begin(Arc::default()))
        });
        table.make_room();
        let asked = requests.iter().filter_map(|(account, request)| Some((*account, request.0.asked().now_or_never()?)));
        assert_eq!(Vec::from_iter(asked), [(1, Eviction::BetweenRequests)]);
    }

    #[test]
    fn strangers_go_first_then_the_longest_idle_and_never_who_works() {
        block_on(async {
            let mut table = ConnectionTable::new(4);
            let [working, sending, asking, idle, longest] = [0; 5].map(|_| table.add(4));
            let stranger = table.add(4);
            let known = [&working, &sending, &asking, &idle, &longest];
            known.iter().for_each(|handle| handle.keep());
            let _request = working.begin(Arc::default());
            sending.set_writing(true);
            // Half of the next head has come.
            asking.heard();
            time::sleep(Duration::from_millis(20)).await;
            drop(idle.begin(Arc::default()));
            table.make_room();
            assert!(known.iter().all(|handle| handle.asked().now_or_never().is_none()), "too early");
            time::sleep(STRANGER_GRACE).await;
            table.make_room();
            assert!(matches!(stranger.asked().now_or_never(), Some(Eviction::AtOnce(_))));
            for expected in [Some(&longest), Some(&idle), None] {
                table.make_room();
                let asked = known.into_iter().find(|handle| handle.asked().now_or_never() == Some(Eviction::BetweenRequests));
                assert_eq!(asked.map(Arc::as_ptr), expected.map(Arc::as_ptr));
            }
        });
    }
}
