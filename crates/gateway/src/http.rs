//! HTTP connections, and what all requests and responses share: limits, request id, date and S3's error format.
//!
//! Always holds:
//! - Connections, headers, buffers and waits are bounded.
//! - A request that is refused early is never asked for its body.
//! - A client that is still sending sees the response before the connection ends.

pub(crate) mod admin_port;
mod answer;
pub(crate) mod body_notes;
mod chunk;
pub(crate) mod console;
pub(crate) mod console_sign_on;
pub(crate) mod control;
pub(crate) mod dispatch;
pub(crate) mod facts;
mod minio;
pub(crate) mod proxies;
pub(crate) mod reply;
pub(crate) mod stopping;
mod website;

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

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

use crate::access_log::visit::{LoggedRequest, Recorder};
use crate::auth::iam::{self, Iam};
use crate::auth::sts::{self, CallNotes, Circumstances, Sts};
use crate::body::{BodyWatch, ChunkRoom, GuardedBody};
use crate::connection::half_close::HalfClose;
use crate::connection::handshake;
use crate::connection::seats::{ConnectionHandle, ConnectionTable, Eviction};
use crate::connection::socket::Socket;
use crate::cors::CrossOrigin;
use crate::form::{Form, Success};
use crate::gate;
use crate::gate::canonical::SignedHead;
use crate::gate::framing::Framing;
use crate::gate::operation::Operation;
use crate::gate::refusal::Refusal;
use crate::gate::signing::{MISMATCH, Mechanism};
use crate::gate::{AdmittedRequest, Gate};
use crate::health::{self, Health, Question};
use crate::log_limit::{Kind, Reports, claimed_key, quoted};
use crate::metrics::Figures;
use crate::tenants::Tenants;
use crate::website::port::{SiteDomains, WebsitePort};
use answer::{Answer, finish};
use dispatch::Dispatch;
use facts::RequestFacts;
use proxies::Source;
use stopping::{OrderlyStop, StopPhase};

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
/// Most bytes buffered for each direction of a connection: strangers can fill the one, slow clients the other.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// Most headers of a request. S3 limits the bytes of metadata, not its number, and so does the gate.
const HEADERS_MAX: usize = 2048;
/// How often a newcomer looks for a place while all are taken.
const SEAT_PAUSE: Duration = Duration::from_millis(50);
/// How long a gateway that stops still waits for a TLS handshake.
const LAST_HANDSHAKE_WAIT: Duration = Duration::from_secs(1);
/// Pause after a failed `accept`, which usually means that descriptors ran out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An accepted connection, its peer, and the domains if it came to the website port.
type Newcomer = (TcpStream, SocketAddr, Option<Arc<SiteDomains>>);

/// Everything before the operations.
pub struct Edge {
    gate: Gate,
    dispatch: Dispatch,
    sts: Sts,
    iam: Iam,
    room: ChunkRoom,
    limits: Limits,
    reports: Reports,
    health: Option<Arc<Health>>,
    stop: OrderlyStop,
    /// Where the CORS rules and websites of buckets come from.
    cors: Option<placement::Client>,
    options: crate::Options,
    recorder: Option<Arc<Recorder>>,
    tls: Option<Acceptor>,
    trusted_proxies: Vec<access::Network>,
    figures: Figures,
    websites: Arc<WebsitePort>,
    /// Identifies this run of the gateway in responses.
    host_id: String,
    /// The address that it listens on.
    address: OnceLock<Option<IpAddr>>,
}

impl Edge {
    pub fn new(gate: Gate, operations: impl S3, limits: Limits) -> Edge {
        let host_id = BASE64.encode([runtime::entropy::u64(), runtime::entropy::u64()].map(u64::to_be_bytes).concat());
        let (reports, figures) = (Reports::default(), Figures::default());
        let dispatch = Dispatch::new(operations, &gate, Tenants::new(limits.connections, figures.accounts.clone()));
        Edge {
            sts: Sts::new(gate.identities.clone()),
            iam: Iam::new(gate.identities.clone()),
            gate,
            dispatch,
            room: ChunkRoom::default(),
            limits,
            reports,
            health: None,
            stop: OrderlyStop::default(),
            cors: None,
            options: crate::Options::default(),
            recorder: None,
            tls: None,
            trusted_proxies: Vec::new(),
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
    pub fn with_cors(self, placement: placement::Client) -> Edge {
        Edge { cors: Some(placement), ..self }
    }

    /// Also queue lines for the buckets that are logged.
    pub(crate) fn with_access_logs(self, recorder: Recorder) -> Edge {
        Edge { recorder: Some(Arc::new(recorder)), ..self }
    }

    pub(crate) fn with_options(self, options: crate::Options) -> Edge {
        Edge { options, ..self }
    }

    /// With an acceptor, serve HTTPS only.
    pub fn with_tls(self, tls: Option<Acceptor>) -> Edge {
        Edge { tls, ..self }
    }

    /// Believe `X-Forwarded-For` and `X-Forwarded-Proto` from peers in these networks.
    pub fn with_trusted_proxies(self, trusted_proxies: Vec<access::Network>) -> Edge {
        Edge { trusted_proxies, ..self }
    }

    /// The metrics of this gateway.
    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// The second port that [`Edge::serve`] serves, once it is open.
    pub fn websites(&self) -> &Arc<WebsitePort> {
        &self.websites
    }

    /// The room for large chunks, of all requests together.
    pub fn room(&self) -> &ChunkRoom {
        &self.room
    }

    /// Serve connections until the gateway has [stopped](OrderlyStop), or until dropped; that ends all of them.
    pub async fn serve(self: Arc<Edge>, listener: TcpListener) {
        self.address.get_or_init(|| listener.local_addr().ok().map(|address| address.ip()));
        if let Some(health) = &self.health {
            runtime::select! {
                () = health.opened() => {}
                () = self.stop.reached(StopPhase::Closing) => return self.stop.advance(StopPhase::Closed),
            }
        }
        let mut connections: FuturesUnordered<Task<()>> = FuturesUnordered::new();
        let mut seats = ConnectionTable::new(self.limits.connections);
        let mut reporting = pin!(self.reports.tell_late());
        // Accept one connection beyond the limit: others are evicted only for a client that is really waiting.
        let mut newcomer: Option<Newcomer> = None;
        loop {
            if connections.len() < self.limits.connections
                && let Some(client) = newcomer.take()
            {
                let seat = seats.take(connections.len());
                connections.push(task::spawn(self.clone().serve_connection(client, seat)));
            }
            if newcomer.is_some() {
                seats.make_room();
            }
            self.figures.set_connections(connections.len());
            runtime::select! {
                _ = connections.next(), if !connections.is_empty() => {}
                () = time::sleep(SEAT_PAUSE), if newcomer.is_some() => {}
                () = &mut reporting => {}
                accepted = self.accept(&listener), if newcomer.is_none() => match accepted {
                    Ok(accepted) => newcomer = Some(accepted),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                // Last, so that connections which the system has accepted are served.
                () = self.stop.reached(StopPhase::Closing) => break,
            }
        }
        drop((listener, newcomer));
        while connections.next().await.is_some() {}
        self.stop.advance(StopPhase::Closed);
    }

    /// The next connection of either port. S3 clients go first.
    async fn accept(&self, listener: &TcpListener) -> std::io::Result<Newcomer> {
        runtime::select! {
            client = listener.accept() => client.map(|(stream, peer)| (stream, peer, None)),
            visitor = self.websites.accept() => visitor.map(|(stream, peer, domains)| (stream, peer, Some(domains))),
        }
    }

    async fn serve_connection(self: Arc<Edge>, (stream, peer, sites): Newcomer, seat: Arc<ConnectionHandle>) {
        let is_clean = Arc::new(AtomicBool::new(true));
        let limits = self.limits;
        let socket = Socket::new(stream, is_clean.clone(), limits.write_idle, limits.linger, seat.clone(), self.figures.clone());
        let Some((stream, tls_version)) = self.open(socket, peer, &seat).await else { return };
        let connection = Io::new(HalfClose::new(stream, seat.clone(), limits.closed_wait));
        let (own_seat, stop) = (seat.clone(), self.stop.clone());
        let service = service_fn(move |request| {
            let (edge, is_clean, seat, body) = (self.clone(), is_clean.clone(), seat.clone(), Arc::<BodyWatch>::default());
            // At once: hyper looks for the end of the connection before it polls what follows.
            let under_way = seat.begin(body.clone());
            let sites = sites.clone();
            async move {
                let stop = edge.stop.clone();
                let (mut response, read_whole, visit) = match sites {
                    Some(domains) => Box::pin(edge.respond_as_website(request, &domains, peer, tls_version, seat)).await,
                    None => edge.respond(request, peer, tls_version, seat, body).await,
                };
                if stop.has_reached(StopPhase::Unready) {
                    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
                under_way.answering();
                is_clean.store(read_whole, Ordering::Relaxed);
                Ok::<_, Infallible>(response.map(|body| Answer { body, visit, under_way }))
            }
        });
        let mut builder = http1::Builder::new();
        builder.timer(Timer).header_read_timeout(limits.head_wait).max_buf_size(BUFFER_BYTES_MAX).auto_date_header(false);
        builder.max_headers(HEADERS_MAX);
        let mut connection = pin!(builder.serve_connection(connection, service));
        let mut closing = pin!(stop.reached(StopPhase::Closing).then(|()| time::sleep(own_seat.grace_left())).fuse());
        let served = loop {
            runtime::select! {
                // A panic is our bug; it ends this connection, not those of others.
                served = AssertUnwindSafe(connection.as_mut()).catch_unwind() => break served,
                leave = own_seat.asked() => match leave {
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
    async fn open(&self, socket: Socket, peer: SocketAddr, seat: &ConnectionHandle) -> Option<(Box<dyn Duplex>, Option<&'static str>)> {
        let Some(acceptor) = &self.tls else { return Some((Box::new(socket), None)) };
        let handshake = AssertUnwindSafe(handshake::accept(acceptor, socket)).catch_unwind();
        let reason = runtime::select! {
            ended = time::timeout(self.limits.handshake_wait, handshake) => match ended {
                Ok(Ok(Ok(stream))) => return stream.map(|(stream, version)| (stream, Some(version))),
                Ok(Ok(Err(error))) => error.to_string(),
                Ok(Err(_)) => "it panicked".to_owned(),
                Err(_) => "timed out".to_owned(),
            },
            _ = seat.asked() => "closed at the connection limit".to_owned(),
            () = self.stop.reached(StopPhase::Closing).then(|()| time::sleep(LAST_HANDSHAKE_WAIT)) => return None,
        };
        self.reports.note(Kind::Handshake, format!("from {peer}: {}", quoted(&reason)));
        None
    }

    /// The response, whether the client has sent all of its request, and what follows it for the access log.
    async fn respond(
        &self,
        request: Request<Incoming>,
        peer: SocketAddr,
        tls_version: Option<&'static str>,
        seat: Arc<ConnectionHandle>,
        watch: Arc<BodyWatch>,
    ) -> (HttpResponse, bool, Option<LoggedRequest>) {
        let begun = time::now();
        let (mut head, incoming) = request.into_parts();
        if let (Some(health), Some(question)) = (&self.health, Question::of(&head, &self.gate.hosts)) {
            return (health::response(health.answer(question).await), incoming.is_end_stream(), None);
        }
        let minio_check = self.health.as_ref().zip(minio::question(&head, &self.gate.hosts));
        if let Some((health, question)) = minio_check
            && !Box::pin(minio::has_bucket(self.cors.as_ref(), &self.dispatch.screen)).await
        {
            return (health::response(health.answer(question).await), incoming.is_end_stream(), None);
        }
        if let Some(refusal) = minio::refuse_admin(&head) {
            return (refusal, incoming.is_end_stream(), None);
        }
        let request_id = format!("{:016X}", runtime::entropy::u64());
        let (method, resource) = (head.method.clone(), head.uri.path().to_owned());
        let (authorization, uri) = (head.headers.get(header::AUTHORIZATION).cloned(), head.uri.clone());

        let (is_of_sts, is_of_control) = (sts::is_call(&head, &self.gate.hosts), gate::control::is_call(&head));
        let source = proxies::source(&self.trusted_proxies, peer.ip(), tls_version.is_some(), &head.headers);
        let mut visit = self.recorder.clone().map(|recorder| LoggedRequest::begin(recorder, &head, source.address, begun));
        let (is_empty, mut call) = (incoming.is_end_stream(), None::<Arc<CallNotes>>);
        let cross_origin =
            self.cors.as_ref().and_then(|placement| CrossOrigin::of(&head, &self.gate.hosts, placement, &self.dispatch.screen));
        let admitted = match &cross_origin {
            _ if is_of_sts => {
                let notes = call.insert(visit.as_mut().map(LoggedRequest::called).unwrap_or_default());
                // Its reader bounds the length.
                let body = self.guarded(incoming, &Framing::Plain { length: 0 }, &watch);
                let circumstances = Circumstances { source, tls_version, region: &self.gate.region };
                if iam::is_signed_for(&head) {
                    Err(Box::pin(self.iam.answer(&head, body, circumstances, (&self.dispatch.screen, &seat), notes, &request_id)).await)
                } else {
                    Err(Box::pin(self.sts.answer(&head, body, circumstances, &seat, notes, &request_id)).await)
                }
            }
            Some(cross_origin) if cross_origin.is_preflight() => Err(cross_origin.preflight(&self.options.cors_origins).await),
            _ => self.admit(&mut head, incoming, &watch).await.map_err(Refusal::into_response),
        };
        let (mut response, operation, read_whole) = match admitted {
            Err(answered) => {
                if let Some(visit) = &mut visit {
                    visit.stopped(&head, &self.gate.hosts);
                }
                (answered, None, is_empty || (is_of_sts && watch.is_read_whole()))
            }
            Ok((admitted, body, success)) => {
                let facts = self.facts(&request_id, peer, tls_version, source, admitted, seat, watch.clone());
                let operation = facts.operation;
                if let Some(visit) = &mut visit {
                    visit.admitted(&facts);
                }
                (self.call(head, body, facts, success).await, Some(operation), watch.is_read_whole())
            }
        };
        if let Some((health, question)) = minio_check.filter(|_| matches!(response.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND))
        {
            response = health::response(health.answer(question).await);
        }
        if let Some(cross_origin) = cross_origin {
            cross_origin.complete(&mut response, &self.options.cors_origins).await;
        }

        let mut about = vec![("Resource", resource.as_str()), ("RequestId", request_id.as_str()), ("HostId", self.host_id.as_str())];
        if is_forbidden_as(&response, &["SignatureDoesNotMatch", "InvalidAccessKeyId", "InvalidClientTokenId"]) {
            let authorization = authorization.as_ref().and_then(|value| value.to_str().ok()).unwrap_or_default();
            let key = claimed_key(authorization, uri.query().unwrap_or_default());
            self.reports.note(Kind::Refused, format!("from {peer}, with access key {}", quoted(key)));
            about.insert(0, ("AWSAccessKeyId", key));
        }
        finish(&mut response, &method, &about);
        if is_of_control {
            control::complete(&mut response, operation, &request_id);
        }
        for (name, id) in [("x-amz-request-id", &request_id), ("x-amz-id-2", &self.host_id)] {
            response.headers_mut().insert(name, HeaderValue::from_str(id).expect("letters, digits and signs"));
        }
        if !read_whole {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        let action = call.and_then(|notes| notes.action.get().copied());
        match action {
            Some(action) => self.figures.count(action, response.status(), time::since(begun)),
            None => self.figures.answered(operation, response.status(), time::since(begun)),
        }
        let (status, operation) = (response.status().as_u16(), operation.map(Operation::name).or(action));
        tracing::debug!(%peer, request_id, operation, status, "request");
        if status >= 500 && status != 501 {
            let operation = operation.unwrap_or("a request");
            self.reports.note(Kind::Failed, format!("{operation} from {peer} was answered {status}, request id {request_id}"));
        }
        if let Some(visit) = &mut visit {
            visit.answered(&response);
        }
        (response, read_whole, visit)
    }

    /// The response to an admitted request.
    async fn call(&self, mut head: request::Parts, body: Body, facts: RequestFacts, success: Option<Success>) -> HttpResponse {
        let (signed, mechanism, watch) = (SignedHead::of(&head), facts.mechanism, facts.body.clone());
        // Log lines below here carry the id that the client gets. A task that works for this request alone takes the span along.
        // `spawn` does not pass it on by itself: a task that many requests share would log under the first one's id.
        let span = tracing::info_span!("request", request_id = facts.request_id.as_str());
        head.extensions.insert(facts);
        let mut response = self.dispatch.call(Request::from_parts(head, body)).instrument(span).await;
        if let Some(success) = success {
            success.complete(&mut response);
        }
        let failed = response.status().is_client_error() || response.status().is_server_error();
        match watch.failure() {
            Some(refusal) if failed => refusal.into_response(),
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
        head: &mut request::Parts,
        incoming: Incoming,
        watch: &Arc<BodyWatch>,
    ) -> Result<(AdmittedRequest, Body, Option<Success>), Refusal> {
        if let Some(form) = Form::of(head, &self.gate.hosts)? {
            let body = self.guarded(incoming, &form.framing(), watch);
            let upload = form.open(&self.gate, self.options.any_region, head, body, watch.clone(), self.tls.is_some()).await?;
            return Ok((upload.admitted, upload.file, Some(upload.success)));
        }
        let admitted = self.gate.admit_with(head, time::wall_ms(), self.options.any_region)?;
        head.headers.extend(self.gate.verified_headers(&admitted).await?);
        let mut body = self.guarded(incoming, &admitted.framing, watch);
        if admitted.mechanism == Mechanism::Anonymous {
            body = crate::body::unsigned::verified(&mut head.headers, &admitted.framing, body, watch.clone())?;
        }
        Ok((admitted, body, None))
    }

    fn guarded(&self, incoming: Incoming, framing: &Framing, watch: &Arc<BodyWatch>) -> Body {
        Body::http_body_unsync(GuardedBody::new(incoming, framing, watch.clone(), self.room.clone(), self.limits.body_idle))
    }

    fn facts(
        &self,
        request_id: &str,
        peer: SocketAddr,
        tls_version: Option<&'static str>,
        source: Source,
        admitted: AdmittedRequest,
        seat: Arc<ConnectionHandle>,
        body: Arc<BodyWatch>,
    ) -> RequestFacts {
        let AdmittedRequest { operation, framing, mechanism, path, restated, .. } = admitted;
        let content = operation.row().content;
        let (request_id, is_tls) = (request_id.to_owned(), tls_version.is_some());
        RequestFacts {
            request_id,
            operation,
            peer,
            is_tls,
            tls_version,
            source: source.address,
            is_secure: source.is_secure,
            is_local: peer.ip().to_canonical().is_loopback() || self.address.get() == Some(&Some(peer.ip())),
            requester: Arc::default(),
            notes: Arc::default(),
            body,
            content,
            framing,
            mechanism,
            path,
            restated,
            seat,
        }
    }
}

/// Whether the response is a 403 with one of these codes.
fn is_forbidden_as(response: &HttpResponse, codes: &[&str]) -> bool {
    let says = |document: &[u8]| codes.iter().any(|code| String::from_utf8_lossy(document).contains(&format!("<Code>{code}<")));
    response.status() == StatusCode::FORBIDDEN && response.body().bytes().is_some_and(|document| says(&document))
}
