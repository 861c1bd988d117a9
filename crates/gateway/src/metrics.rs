//! Metrics of the S3 front end. Labels come from fixed sets, or name accounts and buckets that exist: no request can invent one.

pub(crate) mod buckets;
pub(crate) mod drops;
pub(crate) mod trace;
pub(crate) mod traffic;

use crate::gate::operation::Operation;
use buckets::BucketFigures;
use drops::{DropCounter, RecentDrops};
use http::StatusCode;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use trace::Trace;
use traffic::Traffic;

/// Histogram buckets in seconds, from an inline object to the longest wait for the cluster.
const SECONDS: [f64; 13] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// The operation label of a request that was refused before its operation was known.
const NONE: &str = "none";

/// Called for each successful request with whether it changed something and how long it took.
type Listener = Box<dyn Fn(bool, Duration) + Send + Sync>;

/// What a gateway did since its start.
#[derive(Clone)]
pub struct Figures {
    listener: Arc<OnceLock<Listener>>,
    requests: Family<ResponseLabels, Counter>,
    seconds: Family<OperationLabels, Histogram>,
    received_bytes: Counter,
    sent_bytes: Counter,
    connections: Gauge,
    errors: Counter,
    latencies: Arc<[AtomicU64; traffic::BUCKETS]>,
    trace: Arc<Trace>,
    buckets: Option<Arc<BucketFigures>>,
    pub(crate) events: EventFigures,
    pub(crate) logs: LogFigures,
    pub(crate) accounts: AccountFigures,
    cache: CacheFigures,
}

/// Of the cache of blobs. [`Figures::register`] describes each.
#[derive(Clone, Default)]
pub(crate) struct CacheFigures {
    pub hits: Counter,
    pub served_bytes: Counter,
    pub mismatches: Counter,
    pub held_bytes: Gauge,
}

/// Of event notifications. [`Figures::register`] describes each.
#[derive(Clone, Default)]
pub(crate) struct EventFigures {
    pub waiting: Gauge,
    pub dropped: Gauge,
    pub drops: DropCounter,
    pub delivered: Counter,
    pub failed: Counter,
    pub discarded: Counter,
}

/// By the number of the caller's account. Anonymous requests count for the bucket's owner.
#[derive(Clone, Default)]
pub(crate) struct AccountFigures {
    requests: AccountFamily,
    read_bytes: AccountFamily,
    written_bytes: AccountFamily,
    refusals: AccountFamily,
}

type AccountFamily = Family<Vec<(&'static str, String)>, Counter>;

/// The lines of one account in [`AccountFigures`].
pub(crate) struct AccountCounters {
    pub requests: Counter,
    pub read_bytes: Counter,
    pub written_bytes: Counter,
    pub over_quota: Counter,
    pub over_rate: Counter,
    pub over_share: Counter,
}

impl AccountFigures {
    pub(crate) fn of(&self, account: access::AccountId) -> AccountCounters {
        let label = ("account", account.to_string());
        let line = |family: &AccountFamily| family.get_or_create(&vec![label.clone()]).clone();
        let [requests, read_bytes, written_bytes] = [&self.requests, &self.read_bytes, &self.written_bytes].map(line);
        let refusals = |reason: &str| self.refusals.get_or_create(&vec![label.clone(), ("reason", reason.to_owned())]).clone();
        let [over_quota, over_rate, over_share] = ["quota", "rate", "share"].map(refusals);
        AccountCounters { requests, read_bytes, written_bytes, over_quota, over_rate, over_share }
    }
}

/// Of access logs.
#[derive(Clone, Default)]
pub(crate) struct LogFigures {
    pub stored: Counter,
    pub dropped: DropCounter,
    pub damaged_files: Counter,
    pub spooled_bytes: Gauge,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ResponseLabels {
    operation: &'static str,
    status: u16,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct OperationLabels {
    operation: &'static str,
}

impl Default for Figures {
    fn default() -> Figures {
        Figures {
            listener: Arc::default(),
            requests: Family::default(),
            seconds: Family::new_with_constructor(|| Histogram::new(SECONDS)),
            received_bytes: Counter::default(),
            sent_bytes: Counter::default(),
            connections: Gauge::default(),
            errors: Counter::default(),
            latencies: Arc::new([const { AtomicU64::new(0) }; _]),
            trace: Arc::default(),
            buckets: None,
            events: EventFigures::default(),
            logs: LogFigures::default(),
            accounts: AccountFigures::default(),
            cache: CacheFigures::default(),
        }
    }
}

impl Figures {
    /// The same figures, with counts by bucket.
    pub(crate) fn with_buckets(&self, buckets: Arc<BucketFigures>) -> Figures {
        Figures { buckets: Some(buckets), ..self.clone() }
    }

    /// The same figures, with those of the gateway's cache.
    pub(crate) fn with_cache(self, cache: CacheFigures) -> Figures {
        Figures { cache, ..self }
    }

    /// A request is answered `took` after its head came.
    pub(crate) fn answered(&self, operation: Option<Operation>, status: StatusCode, took: Duration) {
        let operation = operation.map_or(NONE, Operation::name);
        self.count(operation, status, took);
        if let Some(listener) = self.listener.get().filter(|_| status.is_success()) {
            let only_reads = ["Get", "Head", "List"].iter().any(|verb| operation.starts_with(verb));
            listener(!only_reads, took);
        }
    }

    /// The same for an operation that touches no object, so that the listener is not told.
    pub(crate) fn count(&self, operation: &'static str, status: StatusCode, took: Duration) {
        self.requests.get_or_create(&ResponseLabels { operation, status: status.as_u16() }).inc();
        self.seconds.get_or_create(&OperationLabels { operation }).observe(took.as_secs_f64());
        self.latencies[traffic::bucket_of(took)].fetch_add(1, Ordering::Relaxed);
        if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED {
            self.errors.inc();
        }
    }

    /// All traffic since the start.
    pub fn traffic(&self) -> Traffic {
        let latencies = (0..).zip(self.latencies.iter().map(|count| count.load(Ordering::Relaxed))).filter(|(_, count)| *count > 0);
        let (received_bytes, sent_bytes) = (self.received_bytes.get(), self.sent_bytes.get());
        Traffic { errors: self.errors.get(), received_bytes, sent_bytes, latencies: latencies.collect() }
    }

    /// Requests by bucket, unless the setting `metrics.buckets` is 0.
    pub fn buckets(&self) -> Option<&Arc<BucketFigures>> {
        self.buckets.as_ref().filter(|buckets| buckets.is_on())
    }

    /// The latest requests.
    pub fn trace(&self) -> &Arc<Trace> {
        &self.trace
    }

    /// The events that were lately dropped in partitions that this node led.
    pub fn dropped_events(&self) -> RecentDrops {
        self.events.drops.recent()
    }

    /// The lines of access logs that this gateway has lately dropped.
    pub fn dropped_log_lines(&self) -> RecentDrops {
        self.logs.dropped.recent()
    }

    /// Call `listener` for each successful request with whether it changed something and how long it took. Only the first listener is kept.
    pub fn listen(&self, listener: impl Fn(bool, Duration) + Send + Sync + 'static) {
        _ = self.listener.set(Box::new(listener));
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.sent_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn set_connections(&self, connections: usize) {
        self.connections.set(i64::try_from(connections).unwrap_or(i64::MAX));
    }

    /// Show them in `registry`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register("s3_requests", "Requests that were answered, by operation and status", self.requests.clone());
        registry.register("s3_request_seconds", "From the head of a request to that of its answer", self.seconds.clone());
        registry.register("s3_received_bytes", "From clients, with heads", self.received_bytes.clone());
        registry.register("s3_sent_bytes", "To clients, with heads", self.sent_bytes.clone());
        registry.register("s3_connections", "Connections of clients", self.connections.clone());
        registry.register("s3_cache_hits", "Blobs, or ranges of one, that were served from the cache", self.cache.hits.clone());
        registry.register("s3_cache_served_bytes", "Bytes that were served from the cache", self.cache.served_bytes.clone());
        registry.register("s3_cache_mismatches", "Checks that found a cached blob changed in memory", self.cache.mismatches.clone());
        registry.register(
            "s3_cache_bytes",
            "Memory of cached blobs, with those that connections still have",
            self.cache.held_bytes.clone(),
        );
        registry.register("account_requests", "Requests, by account", self.accounts.requests.clone());
        registry.register("account_read_bytes", "Of objects that were read, by account", self.accounts.read_bytes.clone());
        registry.register(
            "account_written_bytes",
            "Of objects and parts that were uploaded or copied",
            self.accounts.written_bytes.clone(),
        );
        registry.register("account_refusals", "Requests above a quota, a rate limit or a fair share", self.accounts.refusals.clone());
        registry.register("events_waiting", "Events that wait in the partitions that this node leads", self.events.waiting.clone());
        registry.register(
            "events_dropped",
            "Events that ever found their queue full, in the partitions that this node leads",
            self.events.dropped.clone(),
        );
        registry.register("event_drops", "Events that were dropped while this node led their partition", self.events.drops.total.clone());
        registry.register("events_delivered", "Events that a target accepted", self.events.delivered.clone());
        registry.register("event_posts_failed", "Posts of events that failed and are tried again", self.events.failed.clone());
        registry.register("events_discarded", "Events whose target was removed", self.events.discarded.clone());
        registry.register("access_log_lines_stored", "Lines that reached their target bucket", self.logs.stored.clone());
        registry.register(
            "access_log_lines_dropped",
            "Lines that found no room, or whose target bucket was deleted",
            self.logs.dropped.total.clone(),
        );
        registry.register("access_log_damaged_files", "Spool files that could not be read to their end", self.logs.damaged_files.clone());
        registry.register("access_log_spooled_bytes", "Lines that wait on this node's drives", self.logs.spooled_bytes.clone());
    }
}
