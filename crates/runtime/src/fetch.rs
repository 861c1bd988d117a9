//! Outgoing HTTP/1.1, plain or over TLS, for addresses that the operator has named.
//!
//! [`Client`] bounds a request in time and its answer in bytes. [`Pool`] streams bodies of any length.
//!
//! Always holds: no redirect is followed and no proxy is used. No error and no `Debug` shows the path or the query of an address, because
//! webhooks keep their secrets there.

mod addresses;
mod pool;

pub use pool::{AnswerWait, Pool, RequestBody, ResponseBody, SendError, TrustAnchors};

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::time::Duration;
use std::{fmt, io};

use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{HOST, USER_AGENT};
use hyper::{Method, Request, Response, Uri};

use crate::io::Duplex;
use crate::net::TcpStream;
use crate::task::{self, Task};
use crate::{side, time, tls};

const URL_BYTES_MAX: usize = 2048;
const TOKEN_BYTES_MAX: u64 = 32 << 10;
const HEAD_BYTES_MAX: usize = 64 << 10;
/// A longer answer to a POST is not read; its connection is closed.
const DISCARDED_BYTES_MAX: usize = 64 << 10;

/// An `http` or `https` address. It is displayed as scheme, host and port only.
#[derive(Clone, PartialEq, Eq)]
pub struct Url {
    is_tls: bool,
    authority: String,
    host: String,
    port: u16,
    path_and_query: String,
}

impl Url {
    /// Fails for another scheme, a user name, a fragment, or more than 2,048 bytes.
    pub fn parse(text: &str) -> io::Result<Url> {
        let invalid = |reason: &str| io::Error::new(io::ErrorKind::InvalidInput, format!("the URL {reason}"));
        if text.len() > URL_BYTES_MAX {
            return Err(invalid("is longer than 2,048 bytes"));
        }
        let form = || invalid("must look like http://HOST[:PORT]/PATH or https://HOST[:PORT]/PATH");
        let uri: Uri = text.parse().map_err(|_| form())?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else { return Err(form()) };
        if authority.as_str().contains('@') || text.contains('#') {
            return Err(invalid("must have no user name, password or fragment"));
        }
        let is_tls = scheme == "https";
        let has_port = authority.as_str() != authority.host();
        let port = if has_port { authority.port_u16() } else { Some(if is_tls { 443 } else { 80 }) };
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let port = port.filter(|port| *port != 0 && !host.is_empty()).ok_or_else(form)?;
        let path_and_query = uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
        Ok(Url { is_tls, authority: authority.to_string(), host, port, path_and_query })
    }

    /// Whether the scheme is `https`.
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Whether the host is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    /// Whether both have the same scheme, host and port.
    pub fn has_origin_of(&self, other: &Url) -> bool {
        self.is_tls == other.is_tls && self.host.eq_ignore_ascii_case(&other.host) && self.port == other.port
    }

    /// Host and port as the `Host` header has them.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    async fn open(&self, anchors: &TrustAnchors) -> io::Result<Box<dyn Duplex>> {
        let plain: Box<dyn Duplex> = Box::new(self.connect().await?);
        match anchors {
            _ if !self.is_tls => Ok(plain),
            TrustAnchors::System => tls::connect(plain, &self.host, &side::hosts::trusted().await?).await,
            TrustAnchors::Only(trusted) => tls::connect(plain, &self.host, trusted).await,
            TrustAnchors::Pinned(pinned) => side::tls::connect(plain, &self.host, pinned, true).await,
        }
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let addresses = match self.host.parse() {
            Ok(address) => vec![SocketAddr::new(address, self.port)],
            Err(_) => side::hosts::resolve(&self.host, self.port).await?,
        };
        addresses::connect_to_any(addresses, TcpStream::connect).await
    }
}

impl fmt::Display for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}://{}", if self.is_tls { "https" } else { "http" }, self.authority)
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// Why a request got no answer, where the advice to the operator depends on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// The server's certificate is not trusted.
    Certificate,
    /// Nothing listens at the address.
    Refused,
}

impl Reason {
    /// That of a message which quotes the error of the system or of the TLS library.
    pub fn decode(message: &str) -> Option<Reason> {
        let known = [("certificate", Reason::Certificate), ("refused", Reason::Refused)];
        known.into_iter().find_map(|(word, reason)| message.contains(word).then_some(reason))
    }
}

/// Sends requests to one address, one at a time, and keeps the connection between them. A request may arrive twice: it is repeated once if
/// the kept connection turns out to be closed.
pub struct Client {
    url: Url,
    anchors: TrustAnchors,
    kept: Option<Connection>,
}

struct Connection {
    sender: SendRequest<String>,
    _driver: Task<hyper::Result<()>>,
}

impl Client {
    /// `trusted` is PEM text with the only certificates to trust. Without it, those in `SSL_CERT_FILE` or the system's are trusted.
    pub fn new(url: Url, trusted: Option<String>) -> Client {
        Client { url, anchors: trusted.map_or(TrustAnchors::System, TrustAnchors::Only), kept: None }
    }

    /// The body of the answer to a GET. Fails unless the status is 2xx and all of at most `bytes_max` bytes arrive within `limit`.
    #[crate::boxed]
    pub async fn get(&mut self, bytes_max: usize, limit: Duration) -> io::Result<Vec<u8>> {
        self.get_with(&[], bytes_max, limit).await
    }

    /// Like [`Client::get`], with further request headers. No error shows their values.
    #[crate::boxed]
    pub async fn get_with(&mut self, headers: &[(&str, &str)], bytes_max: usize, limit: Duration) -> io::Result<Vec<u8>> {
        let exchange = async {
            let (connection, answer) = self.send(Method::GET, headers, "").await?;
            let body = read(answer, bytes_max).await?;
            self.kept = Some(connection);
            Ok(body)
        };
        time::timeout(limit, exchange).await.map_err(|_| timed_out(limit))?
    }

    /// POST `body`. Fails unless a status of 2xx arrives within `limit`. The body of the answer does not count.
    #[crate::boxed]
    pub async fn post(&mut self, headers: &[(&str, &str)], body: &str, limit: Duration) -> io::Result<()> {
        let deadline = time::now() + limit;
        let (connection, answer) = time::timeout(limit, self.send(Method::POST, headers, body)).await.map_err(|_| timed_out(limit))??;
        if let Ok(Ok(_)) = time::timeout_at(deadline, read(answer, DISCARDED_BYTES_MAX)).await {
            self.kept = Some(connection);
        }
        Ok(())
    }

    async fn send(&mut self, method: Method, headers: &[(&str, &str)], body: &str) -> io::Result<(Connection, Incoming)> {
        let mut request = Request::builder().method(method).uri(self.url.path_and_query.as_str());
        request = request.header(HOST, self.url.authority.as_str()).header(USER_AGENT, "Keepstone");
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let request = request.body(body.to_owned()).map_err(io::Error::other)?;
        if let Some(mut kept) = self.kept.take()
            && let Ok(answer) = kept.send(request.clone()).await
        {
            return Ok((kept, successful(answer)?));
        }
        let mut connection = Connection::open(&self.url, &self.anchors).await?;
        let answer = connection.send(request).await.map_err(io::Error::other)?;
        Ok((connection, successful(answer)?))
    }
}

impl Connection {
    async fn open(url: &Url, anchors: &TrustAnchors) -> io::Result<Connection> {
        let stream = url.open(anchors).await?;
        let handshake = Builder::new().max_buf_size(HEAD_BYTES_MAX).handshake(crate::http::Io::new(stream));
        let (sender, driver) = handshake.await.map_err(io::Error::other)?;
        Ok(Connection { sender, _driver: task::spawn(driver) })
    }

    async fn send(&mut self, request: Request<String>) -> hyper::Result<Response<Incoming>> {
        self.sender.ready().await?;
        self.sender.send_request(request).await
    }
}

/// The bearer token in the file at `path`, without blanks around it. Fails unless that is a regular file of at most 32 KiB with one word of
/// ASCII. No error shows its content.
#[crate::boxed]
pub async fn read_token(path: &str) -> io::Result<String> {
    let text = side::hosts::read_short(path, TOKEN_BYTES_MAX).await?;
    let token = Some(text.trim()).filter(|token| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()));
    token.map(str::to_owned).ok_or_else(|| io::Error::other("it must hold one token and nothing else"))
}

fn successful(answer: Response<Incoming>) -> io::Result<Incoming> {
    if !answer.status().is_success() {
        return Err(io::Error::other(format!("the answer has status {}", answer.status().as_u16())));
    }
    Ok(answer.into_body())
}

async fn read(mut body: Incoming, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        let Ok(bytes) = frame.map_err(io::Error::other)?.into_data() else { continue };
        if bytes.len() > bytes_max - all.len() {
            return Err(io::Error::other(format!("the answer is longer than {bytes_max} bytes")));
        }
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}

fn timed_out(limit: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {limit:?}"))
}
