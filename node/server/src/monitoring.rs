//! The monitoring port: Prometheus metrics at `/metrics`, and health checks.
//!
//! Always holds: connections, header sizes and waits are bounded, and no request is stored. The node runs even if it cannot listen. It
//! retries a busy address only if the operator configured that address.

mod buckets;
mod page;

use crate::endpoint::Readiness;
use bytes::Bytes;
use gateway::BucketFigures;
use gateway::health::Question;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use node_health::overview::{ClusterView, Overview};
use node_health::usage::{UsageReport, UsageScope};
use node_local::config::{METRICS, MetricsAddress};
use node_local::report::Reporter;
use node_local::split_figures::SplitFigures;
use protocol::ROOT;
use runtime::http::{Io, Timer};
use runtime::net::{TcpListener, TcpStream};
use runtime::sync::watch;
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep, timeout};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// Connections at a time.
const CONNECTIONS_MAX: usize = 16;
/// Time limits for the request headers and for the whole connection.
const HEAD_WAIT: Duration = Duration::from_secs(5);
const CONNECTION_WAIT: Duration = Duration::from_secs(15);
/// Larger request headers are refused.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// Pause after a failed `accept`, and before a taken address is tried again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const LISTEN_PAUSE: Duration = Duration::from_secs(5);
/// How often the root group's leader builds an overview, and the time limit for one. After a slow overview it pauses `LOOK_REST` times as
/// long as that took. The pause is capped, because failures also make an overview slow, and then fresh figures matter most.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
const LOOK_WAIT: Duration = Duration::from_secs(10);
const LOOK_REST: u32 = 20;
const LOOK_REST_MAX: Duration = Duration::from_secs(30);
/// The longest that a scrape waits for the usage of accounts and buckets.
const USAGE_WAIT: Duration = Duration::from_secs(1);

/// Where the metrics come from.
pub(crate) struct Source {
    reporter: Arc<Reporter>,
    view: ClusterView,
    ready: Readiness,
    splits: Arc<SplitFigures>,
    // Weak: a connection must not keep the node alive.
    host: Weak<consensus::Host>,
    storage: Weak<storage::Server>,
    /// The cluster as it was last seen, and when, while this node leads the root group.
    overview: Mutex<Option<(Instant, Overview)>>,
    usage: runtime::sync::Mutex<Option<FetchedUsage>>,
}

/// What accounts and buckets held at the last query.
struct FetchedUsage {
    asked: Instant,
    /// `None`: the root group did not answer.
    report: Option<Arc<UsageReport>>,
}

/// Whether the monitoring port is open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ListenerState {
    /// The default address is bound after the S3 address, which may be the same.
    NotYet,
    At(SocketAddr),
    /// Not at present.
    Not,
}

/// Listen, and answer until the task is dropped.
pub(crate) async fn start(at: MetricsAddress, source: Source) -> (watch::Receiver<ListenerState>, Task<()>) {
    let (told, listening) = watch::channel(ListenerState::NotYet);
    let source = Arc::new(source);
    let task = match at {
        MetricsAddress::Nowhere => {
            told.send_replace(ListenerState::Not);
            spawn(std::future::ready(()))
        }
        MetricsAddress::Usual => spawn(listen_as_usual(told, source)),
        MetricsAddress::Address(address) => {
            let first = bind(address, &told).await;
            if let Err(error) = &first {
                tracing::error!(%address, %error, "cannot listen on the metrics address; retrying");
            }
            spawn(listen_at(address, first, told, source))
        }
    };
    (listening, task)
}

/// Tries the default address once, after S3 has started. A retry could take the port from another program while that program restarts.
async fn listen_as_usual(told: watch::Sender<ListenerState>, source: Arc<Source>) {
    let mut ready = source.ready.clone();
    if ready.wait_for(|served| served.iter().any(Result::is_ok)).await.is_err() {
        return;
    }
    match bind(METRICS, &told).await {
        Ok(listener) => accept(listener, source).await,
        Err(error) => {
            tracing::info!(address = %METRICS, %error, "no metrics: cannot listen on the default address; configure another")
        }
    }
}

/// Listens on the configured address as soon as it is free.
async fn listen_at(address: SocketAddr, first: io::Result<TcpListener>, told: watch::Sender<ListenerState>, source: Arc<Source>) {
    let mut bound = first;
    let listener = loop {
        match bound {
            Ok(listener) => break listener,
            Err(_) => sleep(LISTEN_PAUSE).await,
        }
        bound = bind(address, &told).await;
    };
    accept(listener, source).await;
}

async fn bind(address: SocketAddr, told: &watch::Sender<ListenerState>) -> io::Result<TcpListener> {
    let bound = TcpListener::bind(address).await;
    let listens_at = bound.as_ref().ok().and_then(|listener| listener.local_addr().ok());
    told.send_replace(listens_at.map_or(ListenerState::Not, ListenerState::At));
    bound
}

async fn accept(listener: TcpListener, source: Arc<Source>) {
    let looking = source.clone();
    let _looking = spawn(source.view.control.job("cluster-metrics").keep(move || looking.clone().look()));
    let mut connections: VecDeque<Task<()>> = VecDeque::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= CONNECTIONS_MAX {
            // Close the oldest connection. Answers are quick, so it must be idle.
            connections.pop_front();
        }
        connections.push_back(spawn(answer(stream, source.clone())));
    }
}

/// One request; then the connection is closed.
async fn answer(stream: TcpStream, source: Arc<Source>) {
    let service = service_fn(move |request: Request<Incoming>| {
        let source = source.clone();
        async move { Ok::<_, Infallible>(source.respond(request.method(), request.uri().path()).await) }
    });
    let mut builder = http1::Builder::new();
    builder.timer(Timer).header_read_timeout(HEAD_WAIT).max_buf_size(HEAD_BYTES_MAX).keep_alive(false);
    // Errors here are the client's.
    let _ = timeout(CONNECTION_WAIT, builder.serve_connection(Io::new(stream), service)).await;
}

fn status(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    *response.status_mut() = status;
    response
}

impl Source {
    pub(crate) fn new(
        reporter: Arc<Reporter>,
        view: ClusterView,
        ready: Readiness,
        splits: Arc<SplitFigures>,
        host: &Arc<consensus::Host>,
        storage: &Arc<storage::Server>,
    ) -> Source {
        Source {
            reporter,
            view,
            ready,
            splits,
            host: Arc::downgrade(host),
            storage: Arc::downgrade(storage),
            overview: Mutex::default(),
            usage: Default::default(),
        }
    }

    async fn respond(&self, method: &Method, path: &str) -> Response<Full<Bytes>> {
        if method != Method::GET && method != Method::HEAD {
            let mut response = status(StatusCode::METHOD_NOT_ALLOWED);
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match (path, Question::at(path)) {
            ("/metrics", _) => {
                let usage = self.fetch_usage().await;
                let mut response = Response::new(Full::from(self.page(usage.as_deref())));
                let form = HeaderValue::from_static(prometheus_client::encoding::prometheus_text::CONTENT_TYPE);
                response.headers_mut().insert(header::CONTENT_TYPE, form);
                response
            }
            (_, Some(question)) => {
                let mut response = status(self.health(question).await);
                let control = &self.view.control;
                if !response.status().is_success() && control.is_below_base() {
                    *response.body_mut() = Full::from(control::level::why_base_is_awaited(control.level()) + "\n");
                }
                response
            }
            _ => status(StatusCode::NOT_FOUND),
        }
    }

    /// Chooses the buckets to name, and returns the usage if this node exports it. Only a scrape asks the partitions.
    async fn fetch_usage(&self) -> Option<Arc<UsageReport>> {
        let leads = self.leads();
        let figures = self.bucket_figures();
        if !leads && figures.is_none() {
            return None;
        }
        // The other nodes need the usage only to rank buckets. Together they ask about as often as the leader.
        let askers = if leads { 1 } else { self.view.rpc.known_peers().len().max(1) };
        let interval = POLL_INTERVAL.saturating_mul(u32::try_from(askers).unwrap_or(u32::MAX));
        let mut last = self.usage.lock().await;
        if last.as_ref().is_none_or(|last| since(last.asked) >= interval) {
            let asked = now();
            let walks = metadata::Walks::new(self.view.groups.clone());
            let report = UsageReport::fetch(&self.view.control, &walks, &UsageScope::All, asked + USAGE_WAIT).await.ok();
            if let Some((figures, report)) = figures.zip(report.as_ref()) {
                let named = figures.read().named;
                let sizes = report.buckets.iter().map(|bucket| (bucket.name.as_str(), bucket.usage.as_ref().map(|usage| usage.bytes)));
                figures.name_first(buckets::rank(sizes.collect(), |name| named.contains_key(name)));
            }
            *last = Some(FetchedUsage { asked, report: report.map(Arc::new) });
        }
        last.as_ref().filter(|_| leads)?.report.clone()
    }

    /// `None` if metrics by bucket are off, or S3 has not started.
    fn bucket_figures(&self) -> Option<Arc<BucketFigures>> {
        self.ready.borrow().iter().flatten().find_map(|served| served.figures.buckets().cloned())
    }

    /// Answers like the S3 port, but also before S3 has started.
    async fn health(&self, question: Question) -> StatusCode {
        let health = self.ready.borrow().iter().flatten().next().map(|served| served.health.clone());
        match health {
            Some(health) => health.answer(question).await,
            None if question == Question::Live => StatusCode::OK,
            None => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Look at the cluster while this node leads the root group.
    async fn look(self: Arc<Source>) {
        loop {
            let begun = now();
            let seen = if self.leads() { Some(self.view.brief_overview(&[], begun + LOOK_WAIT).await) } else { None };
            *self.seen() = seen.map(|seen| (begun, seen));
            sleep((since(begun) * LOOK_REST).clamp(POLL_INTERVAL, LOOK_REST_MAX)).await;
        }
    }

    fn leads(&self) -> bool {
        self.host.upgrade().is_some_and(|host| host.leads(ROOT).is_some())
    }

    fn seen(&self) -> MutexGuard<'_, Option<(Instant, Overview)>> {
        self.overview.lock().expect("nothing panics under this lock")
    }
}
