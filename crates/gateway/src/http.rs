//! The HTTP server of the S3 and website ports. It accepts connections, and takes each request to its operation and back.
//!
//! A peer costs memory and a file descriptor before it has shown any credentials, and it may send or read as slowly as it likes. A
//! plain limit on connections would let idle peers lock all others out. So every wait for a peer has a timeout ([`Limits`]), and at
//! the limit a new client *evicts* a connection: an unauthenticated one, else an idle one, else one of the busiest tenant.
//!
//! An S3 request passes three steps:
//! 1. `admit`: the [`Gate`] finds the operation from the request's *head* (its request line and headers), and refuses what is not
//!    supported. The body is wrapped in a guard that checks its framing and progress.
//! 2. `call`: the library s3s verifies the signature, parses the input and runs the operation.
//! 3. `finish_response` adds what responses share: request id, date and S3's error format.
//!
//! `respond` leads a request through these steps. It sends health checks, calls of STS, IAM and MinIO's admin API, and CORS
//! preflights their own ways.
//!
//! Refusing an upload takes care, as its body may be on the way. TCP resets a connection that is closed with unread bytes, and the
//! client would see that reset instead of the error. So the socket *lingers*: it discards input for a while before it closes.
//!
//! Always holds:
//! - Connections, headers, buffers and waits are bounded.
//! - A request that is refused early is never asked for its body.
//! - A client that is still sending sees the response before the connection ends.

pub(crate) mod admin_port;
mod answer;
mod chunk;
pub(crate) mod console;
pub(crate) mod console_sign_on;
pub(crate) mod control;
pub(crate) mod dispatch;
mod document;
mod finishing;
mod long_copy;
mod minio;
mod minio_admin;
pub(crate) mod minio_call;
mod private;
pub(crate) mod reply;
mod rules;
mod spelling;
mod website;

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ::control::settings::LiveSettings;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::{HeaderValue, Request, StatusCode, header, request};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use runtime::http::{Io, Timer};
use runtime::io::Duplex;
use runtime::net::{TcpListener, TcpStream};
use runtime::task::{self, Task};
use runtime::time;
use runtime::tls::Acceptor;
use s3s::{Body, HttpResponse, S3, S3ErrorCode};
use tracing::Instrument;

use crate::access_log::logged_request::{LoggedRequest, Recorder};
use crate::body::{BodyWatch, GuardedBody};
use crate::connection::half_close::HalfClose;
use crate::connection::handshake;
use crate::connection::socket::Socket;
use crate::connection::table::{ConnectionHandle, ConnectionTable, Eviction};
use crate::connection::verbatim::{Verbatim, VerbatimAnswer};
use crate::cors::CrossOrigin;
use crate::form::{Form, Success};
use crate::gate::canonical::SignedHead;
use crate::gate::framing::Framing;
use crate::gate::refusal::Refusal;
use crate::gate::signing::{MISMATCH, Mechanism};
use crate::gate::target::Hosts;
use crate::gate::{AdmittedRequest, Gate};
use crate::health::{self, Health, Question};
use crate::iam::{self, Iam};
use crate::leading_slash::request::SlashedRequest;
use crate::leading_slash::rule::SlashRule;
use crate::log_limit::{Kind, Reports, quoted};
use crate::memory::budget::{Claimant, RequestBudgets};
use crate::metrics::Figures;
use crate::outcomes::RequestOutcomes;
use crate::request::facts::RequestFacts;
use crate::request::proxies::{self, Source};
use crate::stopping::{OrderlyStop, StopPhase};
use crate::sts::{self, CallNotes, Circumstances, Sts};
use crate::tenants::Tenants;
use crate::website::port::WebsitePort;
use answer::Answer;
use dispatch::Dispatch;
use finishing::{OriginalRequest, RouteOutcome, is_forbidden_as};
use rules::RequestRules;

/// Limits and timeouts for client connections.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Most connections at once. A further client evicts an unauthenticated or idle connection.
    pub connections: usize,
    /// The longest that a TLS handshake may take. Until its first signed request, the connection is unauthenticated.
    pub handshake_wait: Duration,
    /// The longest that a request's head may take to arrive, and that a connection may lie idle.
    pub head_wait: Duration,
    /// How long a request's body may make almost no progress.
    pub body_idle: Duration,
    /// How long a response may make almost no progress.
    pub write_idle: Duration,
    /// The longest that a refused request is still read, so that its client gets to see the refusal: a connection that
    /// is closed with unread bytes is reset, and a reset discards what the client has not read yet.
    pub linger: Duration,
    /// How long a request continues after its client closed the sending side. The client may be waiting, or gone.
    pub closed_wait: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections: CONNECTIONS_MAX,
            handshake_wait: Duration::from_secs(10),
            head_wait: Duration::from_secs(30),
            body_idle: Duration::from_secs(30),
            write_idle: Duration::from_secs(60),
            linger: Duration::from_secs(2),
            closed_wait: Duration::from_secs(5),
        }
    }
}

/// Most connections at once, unless the settings say otherwise.
pub const CONNECTIONS_MAX: usize = 4096;
/// Most bytes buffered for each direction of a connection. Any peer can fill the read buffer, and a slow reader the write buffer.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// Most headers of a request. S3 limits the bytes of metadata, not its number, and so does the gate.
const HEADERS_MAX: usize = 2048;
/// How often eviction is tried again while a client waits at the connection limit.
const EVICTION_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long a gateway that stops still waits for a TLS handshake.
const LAST_HANDSHAKE_WAIT: Duration = Duration::from_secs(1);
/// Pause after a failed `accept`, which usually means that descriptors ran out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An accepted connection, its peer, and whether it came to the website port.
type AcceptedConnection = (TcpStream, SocketAddr, bool);

/// The HTTP server: all that lies between a client's socket and the S3 operations.
pub struct Edge {
    /// Only for its identities and its region. A request is admitted by the gate of its [`RequestRules`].
    gate: Gate,
    /// `None`: the rules never change.
    live: Option<LiveSettings>,
    latest_rules: Mutex<Arc<RequestRules>>,
    dispatch: Dispatch,
    sts: Sts,
    iam: Iam,
    /// Set once the node has registered it.
    minio_admin: OnceLock<minio_call::MinioResponder>,
    budgets: RequestBudgets,
    limits: Limits,
    reports: Reports,
    health: Option<Arc<Health>>,
    stop: OrderlyStop,
    /// Where the CORS rules and websites of buckets come from.
    control: Option<::control::Client>,
    slash_rule: Option<Arc<SlashRule>>,
    recorder: Option<Arc<Recorder>>,
    tls: Option<Acceptor>,
    figures: Figures,
    websites: Arc<WebsitePort>,
    /// Identifies this run of the gateway in responses.
    host_id: String,
    /// The address that it listens on.
    address: OnceLock<Option<IpAddr>>,
}

impl Edge {
    /// A server of plain HTTP that passes what `gate` admits to `operations`.
    pub fn new(gate: Gate, operations: impl S3 + Clone, limits: Limits) -> Edge {
        let host_id = BASE64.encode([runtime::entropy::u64(), runtime::entropy::u64()].map(u64::to_be_bytes).concat());
        let reports = Reports::default();
        let figures = Figures::default();
        let budgets = RequestBudgets::default();
        let dispatch = Dispatch::new(operations, &gate, Tenants::new(limits.connections, figures.accounts.clone()), &budgets);
        Edge {
            sts: Sts::new(gate.identities.clone()),
            iam: Iam::new(gate.identities.clone(), gate.region.clone()),
            minio_admin: OnceLock::new(),
            live: None,
            latest_rules: Mutex::new(RequestRules::new(Arc::default(), gate.clone(), &dispatch)),
            gate,
            dispatch,
            budgets,
            limits,
            reports,
            health: None,
            stop: OrderlyStop::default(),
            control: None,
            slash_rule: None,
            recorder: None,
            tls: None,
            figures,
            websites: Arc::default(),
            host_id,
            address: OnceLock::new(),
        }
    }

    /// Also answer health checks.
    pub fn with_health(self, health: Arc<Health>) -> Edge {
        Edge { stop: health.stop.clone(), health: Some(health), ..self }
    }

    /// Also answer preflights, and follow the CORS rules of buckets. Websites need this too.
    pub fn with_control(self, control: ::control::Client) -> Edge {
        Edge { control: Some(control), ..self }
    }

    /// Also queue lines for the buckets that are logged.
    pub(crate) fn with_access_logs(self, recorder: Recorder) -> Edge {
        Edge { recorder: Some(Arc::new(recorder)), ..self }
    }

    /// Follow these settings, also in place of the gate's own domains and its rule for signature version 2.
    pub fn with_settings(self, live: LiveSettings) -> Edge {
        Edge { live: Some(live), ..self }
    }

    pub(crate) fn with_slash_rule(self, slash_rule: Arc<SlashRule>) -> Edge {
        Edge { slash_rule: Some(slash_rule), ..self }
    }

    /// Also count the requests that fail before they reach their operation.
    pub(crate) fn with_outcomes(self, outcomes: Arc<RequestOutcomes>) -> Edge {
        self.dispatch.screen.outcomes.get_or_init(|| outcomes);
        self
    }

    /// With an acceptor, serve HTTPS only.
    pub fn with_tls(self, tls: Option<Acceptor>) -> Edge {
        Edge { tls, ..self }
    }

    /// The snapshot for a request that begins now.
    fn rules(&self) -> Arc<RequestRules> {
        let mut latest = self.latest_rules.lock().expect("nothing panics under this lock");
        if let Some(behaviour) = self.live.as_ref().map(LiveSettings::behaviour)
            && !Arc::ptr_eq(&behaviour, &latest.behaviour)
        {
            let gate = Gate { hosts: Hosts::new(&behaviour.domains), presigned_v2: behaviour.presigned_v2, ..self.gate.clone() };
            *latest = RequestRules::new(behaviour, gate, &self.dispatch);
        }
        latest.clone()
    }

    /// The metrics of this gateway.
    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// The second port that [`Edge::serve`] serves, once it is open.
    pub fn websites(&self) -> &Arc<WebsitePort> {
        &self.websites
    }

    /// The memory budgets that all requests share.
    pub(crate) fn budgets(&self) -> &RequestBudgets {
        &self.budgets
    }

    /// Serve connections until the gateway has [stopped](OrderlyStop), or until dropped; that ends all of them.
    pub async fn serve(self: Arc<Edge>, listener: TcpListener) {
        self.address.get_or_init(|| listener.local_addr().ok().map(|address| address.ip()));
        // The port is bound already. Until the gateway opens, clients wait in the listen backlog instead of being refused.
        if let Some(health) = &self.health {
            runtime::select! {
                () = health.opened() => {}
                () = self.stop.reached(StopPhase::Closing) => return self.stop.advance(StopPhase::Closed),
            }
        }
        // Dropping a task cancels it, so no connection outlives this future.
        let mut connections: FuturesUnordered<Task<()>> = FuturesUnordered::new();
        let mut table = ConnectionTable::new(self.limits.connections);
        let mut flush_reports = pin!(self.reports.tell_late());
        // Accept one connection beyond the limit: others are evicted only for a client that is really waiting.
        let mut waiting: Option<AcceptedConnection> = None;
        loop {
            if connections.len() < self.limits.connections
                && let Some(client) = waiting.take()
            {
                let handle = table.add(connections.len());
                connections.push(task::spawn(self.clone().serve_connection(client, handle)));
            }
            if waiting.is_some() {
                table.make_room();
            }
            self.figures.set_connections(connections.len());
            runtime::select! {
                _ = connections.next(), if !connections.is_empty() => {}
                // A connection becomes evictable by age, and nothing signals that.
                () = time::sleep(EVICTION_RETRY_INTERVAL), if waiting.is_some() => {}
                () = &mut flush_reports => {}
                accepted = self.accept(&listener), if waiting.is_none() => match accepted {
                    Ok(accepted) => waiting = Some(accepted),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                // `select!` is biased. This comes last, so that connections which the kernel has established are served and not reset.
                () = self.stop.reached(StopPhase::Closing) => break,
            }
        }
        // Close the S3 port before draining, so that new clients fail at once and can try another node.
        drop(listener);
        drop(waiting);
        runtime::select! {
            () = async { while connections.next().await.is_some() {} } => {}
            () = self.stop.reached(StopPhase::Cutting) => {}
        }
        drop(connections);
        self.stop.advance(StopPhase::Closed);
    }

    /// The next connection of either port. S3 clients go first.
    async fn accept(&self, listener: &TcpListener) -> std::io::Result<AcceptedConnection> {
        runtime::select! {
            client = listener.accept() => client.map(|(stream, peer)| (stream, peer, false)),
            visitor = self.websites.accept() => visitor.map(|(stream, peer)| (stream, peer, true)),
        }
    }

    /// Serve the requests of one connection until it ends, is evicted, or the gateway stops.
    async fn serve_connection(self: Arc<Edge>, (stream, peer, is_website): AcceptedConnection, handle: Arc<ConnectionHandle>) {
        // Whether the last request was read to its end. If not, the socket lingers before it closes.
        let is_clean = Arc::new(AtomicBool::new(true));
        let limits = self.limits;
        let socket = Socket::new(stream, is_clean.clone(), limits.write_idle, limits.linger, handle.clone(), self.figures.clone());
        let Some((stream, tls_version)) = self.open(socket, peer, &handle).await else { return };
        // A client may close its sending side and still wait for the response. hyper would take that EOF for the end of the connection.
        let stream = HalfClose::new(stream, handle.clone(), limits.closed_wait);
        let verbatim = Arc::<OnceLock<VerbatimAnswer>>::default();
        let connection = Io::new(Verbatim::new(stream, verbatim.clone()));
        let own_handle = handle.clone();
        let stop = self.stop.clone();
        let service = service_fn(move |request| {
            let edge = self.clone();
            let is_clean = is_clean.clone();
            let verbatim = verbatim.clone();
            let handle = handle.clone();
            let body = Arc::<BodyWatch>::default();
            // Outside the future: hyper checks for EOF before it first polls that, and `HalfClose` must know of the request by then.
            let under_way = handle.begin(body.clone());
            async move {
                let stop = edge.stop.clone();
                let rules = edge.rules();
                let (mut response, read_whole, logged) = if is_website {
                    Box::pin(edge.respond_as_website(&rules, request, peer, tls_version, handle)).await
                } else if long_copy::may_be_copy(&request) {
                    Box::pin(edge.respond_to_copy(rules, request, peer, tls_version, handle, body)).await
                } else {
                    edge.respond(&rules, request, peer, tls_version, handle, body).await
                };
                // A load balancer routes only new connections elsewhere, so a gateway that stops makes its clients reconnect.
                if stop.has_reached(StopPhase::Unready) {
                    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
                if let Some(answer) = response.extensions_mut().remove::<VerbatimAnswer>() {
                    verbatim.get_or_init(|| answer);
                }
                spelling::spell_as_s3(&mut response);
                under_way.answering();
                is_clean.store(read_whole, Ordering::Relaxed);
                // The body owns both guards. So the connection counts as busy, and the access log waits, until the body has ended.
                Ok::<_, Infallible>(response.map(|body| Answer { body, logged, under_way }))
            }
        });

        let mut builder = http1::Builder::new();
        // Timers and the `Date` header use the runtime's clock and not hyper's, so that the simulator controls them.
        builder.timer(Timer).header_read_timeout(limits.head_wait).max_buf_size(BUFFER_BYTES_MAX).auto_date_header(false);
        builder.max_headers(HEADERS_MAX);
        let mut connection = pin!(builder.serve_connection(connection, service));
        // Just after a response, the client's next request may be on its way. The grace period lets it arrive before the shutdown.
        let mut closing = pin!(stop.reached(StopPhase::Closing).then(|()| time::sleep(own_handle.grace_left())).fuse());
        let served = loop {
            runtime::select! {
                // A panic is our bug; it ends this connection, not those of others.
                served = AssertUnwindSafe(connection.as_mut()).catch_unwind() => break served,
                eviction = own_handle.asked() => match eviction {
                    Eviction::AtOnce(reason) => return tracing::debug!(%peer, reason, "a connection gave way"),
                    Eviction::BetweenRequests => connection.as_mut().graceful_shutdown(),
                },
                () = &mut closing => connection.as_mut().graceful_shutdown(),
            }
        };
        match served {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%peer, %error, "connection ended"),
            Err(_) => tracing::error!(%peer, "a request panicked; its connection is closed"),
        }
    }

    /// The stream that carries HTTP, and its version of TLS. `None`: the connection ended during its TLS handshake.
    async fn open(&self, socket: Socket, peer: SocketAddr, handle: &ConnectionHandle) -> Option<(Box<dyn Duplex>, Option<&'static str>)> {
        let Some(acceptor) = &self.tls else { return Some((Box::new(socket), None)) };
        let handshake = AssertUnwindSafe(handshake::accept(acceptor, socket)).catch_unwind();
        let reason = runtime::select! {
            ended = time::timeout(self.limits.handshake_wait, handshake) => match ended {
                Ok(Ok(Ok(stream))) => return stream.map(|(stream, version)| (stream, Some(version))),
                Ok(Ok(Err(error))) => error.to_string(),
                Ok(Err(_)) => "it panicked".to_owned(),
                Err(_) => "timed out".to_owned(),
            },
            _ = handle.asked() => "closed at the connection limit".to_owned(),
            () = self.stop.reached(StopPhase::Closing).then(|()| time::sleep(LAST_HANDSHAKE_WAIT)) => return None,
        };
        // Any peer can cause this at will, so the log line is rate-limited.
        self.reports.note(Kind::Handshake, format!("from {peer}: {}", quoted(&reason)));
        None
    }

    /// Route one request of the S3 port. Also returns whether its body was read to the end, and its entry for the access log.
    async fn respond(
        &self,
        rules: &RequestRules,
        request: Request<Incoming>,
        peer: SocketAddr,
        tls_version: Option<&'static str>,
        handle: Arc<ConnectionHandle>,
        watch: Arc<BodyWatch>,
    ) -> (HttpResponse, bool, Option<LoggedRequest>) {
        let begun = time::now();
        let (mut head, incoming) = request.into_parts();
        if self.health.as_ref().is_some_and(|health| health.is_private()) && !Box::pin(private::admits(&self.gate, &head.headers)).await {
            return (health::response(StatusCode::SERVICE_UNAVAILABLE), incoming.is_end_stream(), None);
        }
        // Health checks bypass the gate, and appear in neither request metrics nor access logs.
        if let Some(health) = &self.health
            && let Some(question) = Question::of(&head, &rules.gate.hosts)
        {
            return (health::response(health.answer(question).await), incoming.is_end_stream(), None);
        }
        // MinIO's health paths are also valid keys in a bucket named `minio`. If that bucket exists, the request is first tried as S3.
        let minio_check = self.health.as_ref().zip(minio::question(&head, &rules.gate.hosts));
        if let Some((health, question)) = minio_check
            && !Box::pin(minio::has_bucket(self.control.as_ref(), &self.dispatch.screen)).await
        {
            return (Box::pin(question.answer(health)).await, incoming.is_end_stream(), None);
        }
        let original = OriginalRequest::of(&head, peer, begun);
        let request_id = original.request_id.as_str();

        let is_sts_or_iam = sts::is_call(&head, &rules.gate.hosts);
        let source = proxies::source(&rules.behaviour.trusted_proxies, peer.ip(), tls_version.is_some(), &head.headers);
        let mut logged = self.recorder.clone().map(|recorder| LoggedRequest::begin(recorder, &head, source.address, begun));
        let is_empty = incoming.is_end_stream();
        if minio_admin::is_call(&head, &rules.gate.hosts) {
            // The length is a placeholder, as for STS.
            let body = self.guarded_unverified(incoming, &Framing::Plain { length: 0 }, &watch, source);
            let mut response = Box::pin(self.answer_minio_admin(rules.behaviour.like_minio, &head, body, source.address, &handle)).await;
            let read_whole = is_empty || watch.is_read_whole();
            self.finish_response(&mut response, &original, RouteOutcome { operation: None, action: Some("MinioAdmin"), read_whole });
            if let Some(logged) = &mut logged {
                logged.answered(&response);
            }
            return (response, read_whole, logged);
        }
        let mut call_notes: Option<Arc<CallNotes>> = None;
        let cross_origin =
            self.control.as_ref().and_then(|control| CrossOrigin::of(&head, &rules.gate.hosts, control, &self.dispatch.screen));
        // `Err` is any response that needs no S3 operation, even a success of STS, IAM or a CORS preflight. Rare paths are boxed, as
        // their state would otherwise enlarge the future of every request.
        let admitted = match &cross_origin {
            _ if is_sts_or_iam => {
                let notes = call_notes.insert(logged.as_mut().map(LoggedRequest::called).unwrap_or_default());
                // The length is a placeholder: STS and IAM limit what they read themselves.
                let body = self.guarded_unverified(incoming, &Framing::Plain { length: 0 }, &watch, source);
                let circumstances = Circumstances { source, tls_version, region: &self.gate.region };
                if iam::is_signed_for(&head) {
                    Err(Box::pin(self.iam.answer(&head, body, circumstances, (&self.dispatch.screen, &handle), notes, request_id)).await)
                } else {
                    Err(Box::pin(self.sts.answer(&head, body, circumstances, &handle, notes, request_id)).await)
                }
            }
            Some(cross_origin) if cross_origin.is_preflight() => Err(cross_origin.preflight(&rules.behaviour.cors_origins).await),
            _ => self.admit(rules, &mut head, incoming, &watch, source).await.map_err(Refusal::into_response),
        };
        let (mut response, operation, read_whole) = match admitted {
            Err(answered) => {
                if let Some(logged) = &mut logged {
                    logged.stopped(&head, &rules.gate.hosts);
                }
                (answered, None, is_empty || (is_sts_or_iam && watch.is_read_whole()))
            }
            Ok((mut admitted, body, success)) => {
                let rule = self.slash_rule.as_ref();
                let is_dropping = rules.behaviour.drop_leading_slash;
                let slashes = rule.filter(|_| is_dropping).and_then(|rule| SlashedRequest::of(rule, &head, &mut admitted));
                let literal_write = rule.filter(|_| !is_dropping).and_then(|rule| rule.begin_literal_write(&admitted));
                let facts = self.facts(request_id, peer, tls_version, source, (rules, admitted), handle, watch.clone());
                let facts = RequestFacts { slashes, literal_write, ..facts };
                let operation = facts.operation;
                if let Some(logged) = &mut logged {
                    logged.admitted(&facts);
                }
                (Edge::call(rules, head, body, facts, success).await, Some(operation), watch.is_read_whole())
            }
        };
        // If the bucket `minio` has no such object for this caller, the request was a health check after all.
        if let Some((health, question)) = minio_check.filter(|_| matches!(response.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND))
        {
            response = Box::pin(question.answer(health)).await;
        }
        if let Some(cross_origin) = cross_origin {
            cross_origin.complete(&mut response, &rules.behaviour.cors_origins).await;
        }

        let action = call_notes.and_then(|notes| notes.action.get().copied());
        self.finish_response(&mut response, &original, RouteOutcome { operation, action, read_whole });
        if let Some(logged) = &mut logged {
            logged.answered(&response);
        }
        (response, read_whole, logged)
    }

    /// Run the operation of an admitted request. Websites and the console enter here too. `success` is how a POST form wants its answer.
    async fn call(
        rules: &RequestRules,
        mut head: request::Parts,
        body: Body,
        facts: RequestFacts,
        success: Option<Success>,
    ) -> HttpResponse {
        if facts.literal_write.as_ref().is_some_and(|write| write.is_too_late) {
            return Refusal::new(S3ErrorCode::ServiceUnavailable, "The store has just begun to drop leading slashes. Please try again.")
                .into_response();
        }
        // s3s consumes the head, which is needed afterwards to explain a wrong signature.
        let signed = SignedHead::of(&head);
        let mechanism = facts.mechanism;
        let watch = facts.body.clone();
        // Log lines below here carry the id that the client gets. A task that works for this request alone takes the span along.
        // `spawn` does not pass it on by itself: a task that many requests share would log under the first one's id.
        let span = tracing::info_span!("request", request_id = facts.request_id.as_str());
        head.extensions.insert(facts);
        let mut response = Dispatch::call(&rules.service, Request::from_parts(head, body)).instrument(span).await;
        if let Some(success) = success {
            success.complete(&mut response);
        }
        let failed = response.status().is_client_error() || response.status().is_server_error();
        match watch.failure() {
            // The operation saw only a body that broke off. The guard knows why, so its error takes precedence.
            Some(refusal) if failed => refusal.into_response(),
            // As S3 does, show the text that the signature should cover. The client's author can compare it with what was signed.
            _ if is_forbidden_as(&response, &["SignatureDoesNotMatch"]) => {
                let details = signed.mismatch(mechanism).into_iter().flatten().collect();
                Refusal { details, ..Refusal::new(S3ErrorCode::SignatureDoesNotMatch, MISMATCH) }.into_response()
            }
            _ => response,
        }
    }

    /// Pass the gate, and guard the body. A form becomes a PutObject here, and tells how its success is answered.
    async fn admit(
        &self,
        rules: &RequestRules,
        head: &mut request::Parts,
        incoming: Incoming,
        watch: &Arc<BodyWatch>,
        source: Source,
    ) -> Result<(AdmittedRequest, Body, Option<Success>), Refusal> {
        // A form has its key and signature in the body, so the gate cannot decide by the head alone.
        if let Some(form) = Form::of(head, &rules.gate.hosts)? {
            let body = self.guarded_unverified(incoming, &form.framing(), watch, source);
            let upload = form.open(&rules.gate, &rules.behaviour, head, body, watch.clone(), self.tls.is_some()).await?;
            // The fields are verified, and the file is admitted like the bytes of any object.
            watch.claim_received_bytes(None);
            return Ok((upload.admitted, upload.file, Some(upload.success)));
        }
        let admitted = rules.gate.admit_with(head, time::wall_ms(), rules.behaviour.any_region)?;
        if admitted.may_need_resigning {
            Box::pin(rules.gate.resign(head, &admitted)).await?;
        }
        // A signature may cover headers that the request lacks. s3s verifies it again, and needs them for that.
        head.headers.extend(rules.gate.verified_headers(&admitted).await?);
        let mut body = self.guarded(incoming, &admitted.framing, watch);
        // s3s decodes aws-chunked and checks `x-amz-content-sha256` only for signed requests.
        if admitted.mechanism == Mechanism::Anonymous {
            body = crate::body::unsigned::verified(&mut head.headers, &admitted.framing, body, watch.clone())?;
        }
        Ok((admitted, body, None))
    }

    /// `incoming` with checks of its framing and progress. `watch` learns how it ended.
    fn guarded(&self, incoming: Incoming, framing: &Framing, watch: &Arc<BodyWatch>) -> Body {
        Body::http_body_unsync(GuardedBody::new(incoming, framing, watch.clone(), self.budgets.chunks.clone(), self.limits.body_idle))
    }

    /// The same for a body that is kept in memory before its signature can be verified. It counts against the share of its address.
    fn guarded_unverified(&self, incoming: Incoming, framing: &Framing, watch: &Arc<BodyWatch>, source: Source) -> Body {
        let stranger = Claimant::of(&access::Principal::Anonymous, source.address);
        watch.claim_received_bytes(Some(self.budgets.documents.empty_claim(stranger)));
        self.guarded(incoming, framing, watch)
    }

    /// What permission checks and operations need to know of a request. It travels through s3s as an extension.
    fn facts(
        &self,
        request_id: &str,
        peer: SocketAddr,
        tls_version: Option<&'static str>,
        source: Source,
        (rules, admitted): (&RequestRules, AdmittedRequest),
        handle: Arc<ConnectionHandle>,
        body: Arc<BodyWatch>,
    ) -> RequestFacts {
        let AdmittedRequest { operation, framing, mechanism, path, restated, .. } = admitted;
        let content = operation.row().content;
        let request_id = request_id.to_owned();
        let is_tls = tls_version.is_some();
        RequestFacts {
            request_id,
            operation,
            peer,
            is_tls,
            tls_version,
            source: source.address,
            is_secure: source.is_secure,
            is_local: peer.ip().to_canonical().is_loopback() || self.address.get() == Some(&Some(peer.ip())),
            behaviour: rules.behaviour.clone(),
            requester: Arc::default(),
            notes: Arc::default(),
            body,
            content,
            framing,
            mechanism,
            path,
            restated,
            connection: handle,
            slashes: None,
            literal_write: None,
        }
    }
}
