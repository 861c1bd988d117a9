//! Holds the public ports while MinIO's drives are read, which can take hours. A supervisor that got no answer would kill the process
//! again and again.
//!
//! Always holds: a liveness check gets 200, and every other request 503. No answer tells anything about the store.

use crate::cli::Failure;
use crate::cli::commands::getting_started::up::Store;
use crate::cli::startup::minio_drives::CONVERTING_HEADER;
use gateway::admin::{Body, HttpResponse, Responder};
use http::{HeaderValue, Method, StatusCode, header};
use node_local::config::{ADMIN, METRICS, MetricsAddress};
use protocol::lifecycle::DAY_MS;
use runtime::net::TcpListener;
use runtime::sync::watch;
use runtime::task::{Task, spawn};
use runtime::tls::{Acceptor, Certificate, Pem};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// How often systemd is asked for more time, and for how much. The last request also covers the start that follows.
const EXTEND_EVERY: Duration = Duration::from_secs(10);
const EXTEND_BY: Duration = Duration::from_mins(5);
const UNAVAILABLE: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>ServiceUnavailable</Code>\
    <Message>Keepstone is reading MinIO's drives, and serves them afterwards. Its log shows the progress.</Message></Error>";

/// Answers until it is closed or dropped.
pub(crate) struct Probes {
    is_closing: watch::Sender<bool>,
    task: Task<()>,
}

impl Probes {
    /// Opens the S3, console and metrics ports of `store`. Fails if the first is taken, as by a MinIO that still runs.
    pub(crate) async fn open(store: &Store) -> Result<Probes, Failure> {
        let tls = match &store.certificate {
            Some(certificate) => Some(certificate.acceptor()),
            None => store.flags.tls.is_on().then(temporary_certificate).transpose()?,
        };
        let s3 = TcpListener::bind(store.listen).await.map_err(|error| {
            format!("cannot listen on {}: {error}. If MinIO still runs, stop it; {} takes another address", store.listen, store.listen_flag)
        })?;
        let console = address_of(store.admin.listen, ADMIN);
        let notice = console.zip(store.admin_notice_ip).map(|(console, ip)| SocketAddr::new(ip, console.port()));
        let console_tls = tls.clone().filter(|_| store.admin.needs_tls());
        let metrics = address_of(store.flags.metrics.unwrap_or_default(), METRICS);
        let mut ports = vec![(s3, tls)];
        // The notice goes first, because its address often includes that of the console.
        for (address, tls) in [(notice, None), (console, console_tls), (metrics, None)] {
            // The start that follows judges an address that is taken.
            if let Some(address) = address
                && let Ok(listener) = TcpListener::bind(address).await
            {
                ports.push((listener, tls));
            }
        }
        let responder: Responder = Arc::new(|request, _| Box::pin(std::future::ready(answer(request.method(), request.uri().path()))));
        let servers = Vec::from_iter(ports.into_iter().map(|(listener, tls)| gateway::admin::serve(listener, tls, responder.clone())));
        let (is_closing, mut closing) = watch::channel(false);
        let task = spawn(async move {
            runtime::select! {
                _ = closing.changed() => {}
                _ = futures::future::join_all(servers) => {}
                () = extend_start() => {}
            }
        });
        Ok(Probes { is_closing, task })
    }

    /// Returns once the ports are free.
    pub(crate) async fn close(self) {
        self.is_closing.send_replace(true);
        self.task.await;
    }
}

fn address_of(configured: MetricsAddress, usual: SocketAddr) -> Option<SocketAddr> {
    match configured {
        MetricsAddress::Usual => Some(usual),
        MetricsAddress::Address(address) => Some(address),
        MetricsAddress::Nowhere => None,
    }
}

/// The certificate of `--tls` is kept in the store's folders, and nothing may be written yet. No client can have been given it either.
fn temporary_certificate() -> std::io::Result<Acceptor> {
    let from_ms = runtime::time::wall_ms().saturating_sub(DAY_MS);
    let pem = Pem::self_signed(&["localhost".to_owned()], from_ms..from_ms + 365 * DAY_MS)?;
    Ok(Acceptor::new(Certificate::parse(&pem)?))
}

fn answer(method: &Method, path: &str) -> HttpResponse {
    // A PUT to the bucket `health` must not seem to succeed.
    let is_live = matches!(*method, Method::GET | Method::HEAD) && matches!(path, "/health/live" | "/minio/health/live");
    let mut response = HttpResponse::new(if is_live { Body::empty() } else { Body::from(UNAVAILABLE.to_owned()) });
    *response.status_mut() = if is_live { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let headers = response.headers_mut();
    headers.insert(CONVERTING_HEADER, HeaderValue::from_static("true"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

async fn extend_start() {
    loop {
        // A socket that takes no message is reported when the store is ready.
        let _ = runtime::task::compute(|| runtime::process::extend_start(EXTEND_BY)).await;
        runtime::time::sleep(EXTEND_EVERY).await;
    }
}
