//! The connections of the admin port. They are bounded as those of S3 are, but have a limit of their own and need no running gateway.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, StatusCode, Uri};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use runtime::http::{Io, Timer};
use runtime::io::Duplex;
use runtime::net::{TcpListener, TcpStream};
use runtime::task::{self, Task};
use runtime::time;
use runtime::tls::Acceptor;
use s3s::HttpResponse;

use super::minio::HealthCheck;
use super::{ACCEPT_PAUSE, BUFFER_BYTES_MAX, EVICTION_RETRY_INTERVAL, Limits};
use crate::body::BodyWatch;
use crate::connection::handshake;
use crate::connection::socket::Socket;
use crate::connection::table::{ConnectionHandle, ConnectionTable, Eviction};
use crate::health::{self, Health, Question};
use crate::metrics::Figures;

/// Most connections at once. They take at most a sixteenth of the files that may be open.
const CONNECTIONS_MAX: usize = 256;

/// Answers one request.
pub type Responder = Arc<dyn Fn(Request<Incoming>, AdminClient) -> BoxFuture<'static, HttpResponse> + Send + Sync>;

/// The connection of a request to the admin port.
#[derive(Clone)]
pub struct AdminClient {
    pub peer: SocketAddr,
    local_ip: Option<IpAddr>,
    pub(super) tls_version: Option<&'static str>,
    pub(super) connection: Arc<ConnectionHandle>,
    pub(super) body: Arc<BodyWatch>,
}

impl AdminClient {
    /// The request is authenticated, so its connection no longer gives way to strangers.
    pub fn keep(&self) {
        self.connection.keep();
    }

    /// The address of this machine to which the connection was made, never in IPv4-mapped form. `None` if the system does not say.
    pub fn local_ip(&self) -> Option<IpAddr> {
        self.local_ip
    }
}

/// The answer of the admin port to a GET or HEAD of `uri`, if that is one of MinIO's health checks. `health` is `None` until the node
/// serves S3: it is live then, but not ready.
pub async fn answer_minio_health_check(uri: &Uri, health: Option<&Health>) -> Option<HttpResponse> {
    // With `?maintenance=true` the caller asks whether the node may be stopped, which these checks do not find out.
    let check = HealthCheck::at(uri.path()).filter(|_| uri.query().is_none())?;
    Some(match (check, health) {
        (check, Some(health)) => Box::pin(check.answer(health)).await,
        (HealthCheck::Node(Question::Live), None) => health::response(StatusCode::OK),
        (_, None) => health::response(StatusCode::SERVICE_UNAVAILABLE),
    })
}

/// Serves connections until dropped; that ends all of them. With `tls` it serves HTTPS only.
pub async fn serve(listener: TcpListener, tls: Option<Acceptor>, responder: Responder) {
    let limit = runtime::process::open_files_max().map_or(CONNECTIONS_MAX, |files| (files / 16).clamp(1, CONNECTIONS_MAX));
    let (mut connections, mut table) = (Vec::<Task<()>>::new(), ConnectionTable::new(limit));
    table.is_of_s3 = false;
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        loop {
            connections.retain(|connection| !connection.is_finished());
            if connections.len() < limit {
                break;
            }
            table.make_room();
            time::sleep(EVICTION_RETRY_INTERVAL).await;
        }
        let served = serve_connection(stream, peer, table.add(connections.len()), tls.clone(), responder.clone());
        connections.push(task::spawn(async move {
            if AssertUnwindSafe(served).catch_unwind().await.is_err() {
                tracing::error!(%peer, "a request to the admin port panicked; its connection is closed");
            }
        }));
    }
}

async fn serve_connection(stream: TcpStream, peer: SocketAddr, handle: Arc<ConnectionHandle>, tls: Option<Acceptor>, responder: Responder) {
    let local_ip = stream.local_addr().ok().map(|address| address.ip());
    let limits = Limits::default();
    let socket = Socket::new(stream, Arc::default(), limits.write_idle, limits.linger, handle.clone(), Figures::default());
    let (stream, tls_version): (Box<dyn Duplex>, _) = match &tls {
        None => (Box::new(socket), None),
        Some(acceptor) => runtime::select! {
            ended = time::timeout(limits.handshake_wait, handshake::accept(acceptor, socket)) => match ended {
                Ok(Ok(Some((stream, version)))) => (stream, Some(version)),
                _ => return,
            },
            _ = handle.asked() => return,
        },
    };
    let own_handle = handle.clone();
    let service = service_fn(move |request| {
        let client = AdminClient { peer, local_ip, tls_version, connection: handle.clone(), body: Arc::default() };
        let under_way = handle.begin(client.body.clone());
        responder(request, client).map(move |response| {
            under_way.answering();
            // The request is under way for as long as its answer lives.
            let holding = move |error: s3s::StdError| {
                let _held = &under_way;
                std::io::Error::other(error)
            };
            Ok::<_, Infallible>(response.map(|body| body.map_err(holding).boxed_unsync()))
        })
    });
    let mut builder = http1::Builder::new();
    builder.timer(Timer).header_read_timeout(limits.head_wait).max_buf_size(BUFFER_BYTES_MAX).auto_date_header(false);
    let mut connection = pin!(builder.serve_connection(Io::new(stream), service));
    loop {
        runtime::select! {
            // Errors here are the client's.
            _ = connection.as_mut() => return,
            leave = own_handle.asked() => match leave {
                Eviction::AtOnce(_) => return,
                Eviction::BetweenRequests => connection.as_mut().graceful_shutdown(),
            },
        }
    }
}
