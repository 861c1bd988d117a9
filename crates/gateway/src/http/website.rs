//! Answers the requests of the website port.
//!
//! Always holds: each object is read by an anonymous GetObject or HeadObject that passes the gate and the permit like any other. That
//! request is built here. Of the visitor's, it has only the key, [`OF_THE_VISITOR`] and [`OF_THE_PAGE`]: no credentials and no query.
//! Where a key would be public, a missing object and one that is not public get the same 404.

use std::net::SocketAddr;
use std::sync::Arc;

use http::{HeaderValue, Method, Request, StatusCode, header, request};
use http_body::Body as _;
use hyper::body::Incoming;
use percent_encoding::percent_decode_str;
use protocol::limits::KEY_BYTES_MAX;
use runtime::time;
use s3s::path::S3Path;
use s3s::{Body, HttpResponse, s3_error};

use super::Edge;
use super::answer::finish;
use super::rules::RequestRules;
use crate::access_log::logged_request::LoggedRequest;
use crate::connection::table::ConnectionHandle;
use crate::cors::CrossOrigin;
use crate::error;
use crate::gate::refusal::Refusal;
use crate::health::{self, Question};
use crate::log_limit::Kind;
use crate::request::facts::RequestFacts;
use crate::request::proxies::{self, Source};
use crate::website::configuration::{Site, Website};
use crate::website::object_redirect;
use crate::website::page::{Address, PageError, host_name, path_of, redirect};
use crate::website::port::SiteDomains;

/// Headers that policies may ask about.
const OF_THE_VISITOR: &[&str] = &["referer", "user-agent"];
/// Headers that apply to the requested object, but not to an error document or to the index of a folder that is only looked for.
const OF_THE_PAGE: &[&str] = &["range", "if-range", "if-match", "if-none-match", "if-modified-since", "if-unmodified-since"];
/// The `operation` of these requests in metrics.
const OPERATION: &str = "Website";

struct PageRequest<'a> {
    edge: &'a Edge,
    rules: &'a RequestRules,
    head: &'a request::Parts,
    id: &'a str,
    peer: SocketAddr,
    tls_version: Option<&'static str>,
    source: Source,
    connection: Arc<ConnectionHandle>,
}

impl Edge {
    /// As [`Edge::respond`], on the website port.
    pub(super) async fn respond_as_website(
        &self,
        rules: &RequestRules,
        request: Request<Incoming>,
        peer: SocketAddr,
        tls_version: Option<&'static str>,
        connection: Arc<ConnectionHandle>,
    ) -> (HttpResponse, bool, Option<LoggedRequest>) {
        let (begun, read_whole) = (time::now(), request.body().is_end_stream());
        let (head, _unread) = request.into_parts();
        let id = format!("{:016X}", runtime::entropy::u64());
        let source = proxies::source(&rules.behaviour.trusted_proxies, peer.ip(), self.tls.is_some(), &head.headers);
        let asked = read_address(&head, &rules.sites, source);
        let mut response = match (&asked, self.health.as_ref().zip(Question::at(head.uri.path()))) {
            (Ok(asked), _) => {
                PageRequest { edge: self, rules, head: &head, id: &id, peer, tls_version, source, connection }.answer(asked).await
            }
            (Err(_), Some((health, question))) => return (health::response(health.answer(question).await), read_whole, None),
            (Err(error), None) => error.clone().into_page(),
        };
        finish(&mut response, &head.method, &[]);
        response.headers_mut().insert("x-amz-request-id", HeaderValue::from_str(&id).expect("hex digits"));
        if !read_whole {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        let status = response.status();
        self.figures.count(OPERATION, status, time::since(begun));
        tracing::debug!(%peer, request_id = id, operation = OPERATION, status = status.as_u16(), "request");
        if status.is_server_error() {
            self.reports.note(Kind::Failed, format!("a website request from {peer} was answered {}, request id {id}", status.as_u16()));
        }
        let logged = self.recorder.clone().zip(asked.ok()).map(|(recorder, asked)| {
            let mut logged = LoggedRequest::begin(recorder, &head, source.address, begun);
            logged.answered_as_website(S3Path::object(&asked.bucket, &asked.key), &response);
            logged
        });
        (response, read_whole, logged)
    }
}

fn read_address(head: &request::Parts, domains: &SiteDomains, source: Source) -> Result<Address, PageError> {
    let mut hosts = head.headers.get_all(header::HOST).iter();
    let host = hosts.next().filter(|_| hosts.next().is_none()).and_then(|host| host_name(host.to_str().ok()?)).unwrap_or_default();
    let Some(bucket) = domains.bucket(&host).map(str::to_owned) else {
        return Err(s3_error!(NoSuchBucket, "The host names no bucket. Ask for BUCKET.DOMAIN, such as BUCKET.localhost.").into());
    };
    let key = head.uri.path().strip_prefix('/').and_then(|path| percent_decode_str(path).decode_utf8().ok());
    let Some(key) = key.filter(|key| key.len() <= KEY_BYTES_MAX) else {
        return Err(s3_error!(InvalidURI, "The path must be UTF-8 of at most {KEY_BYTES_MAX} bytes.").into());
    };
    let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Ok(Address { protocol: if source.is_secure { "https" } else { "http" }, host, bucket, key: key.into_owned(), query })
}

impl PageRequest<'_> {
    async fn answer(&self, asked: &Address) -> HttpResponse {
        let Some(control) = &self.edge.control else { return PageError::from(error::no_such_bucket()).into_page() };
        let cross_origin = CrossOrigin::at(self.head, S3Path::object(&asked.bucket, &asked.key), control, &self.edge.dispatch.screen);
        let answered = match self.fetch_website(control, &asked.bucket).await {
            Err(error) => return error.into_page(),
            Ok(_) if cross_origin.is_preflight() => return cross_origin.preflight(&self.rules.behaviour.cors_origins).await,
            Ok(_) if !matches!(self.head.method, Method::GET | Method::HEAD) => {
                Err(s3_error!(MethodNotAllowed, "A website can only be read. Send S3 requests to the S3 port.").into())
            }
            Ok(Website::Moved(to)) => Ok(redirect(to.apply(asked, &asked.key))),
            Ok(Website::Hosted(site)) => self.page(asked, &site).await,
        };
        let mut response = answered.unwrap_or_else(PageError::into_page);
        cross_origin.complete(&mut response, &self.rules.behaviour.cors_origins).await;
        response
    }

    async fn fetch_website(&self, control: &control::Client, bucket: &str) -> Result<Website, PageError> {
        let view = self.edge.dispatch.screen.fetch(control, bucket, true).await?;
        if view.outdated {
            return Err(s3_error!(ServiceUnavailable).into());
        }
        let stored = view.access.website.as_ref().ok_or_else(error::no_such_website)?;
        Ok(Website::decode(stored)?)
    }

    async fn page(&self, asked: &Address, site: &Site) -> Result<HttpResponse, PageError> {
        if let Some(to) = site.route(asked, None) {
            return Ok(redirect(to));
        }
        let Address { bucket, key, query, .. } = asked;
        let is_folder = key.is_empty() || key.ends_with('/');
        let index = if is_folder { site.index.as_str() } else { "" };
        let page_key = format!("{key}{index}");
        let mut read = self.read(&self.head.method, bucket, &page_key, OF_THE_PAGE).await;
        if read.status().is_client_error() && PageError::of(&read).is_refusal() && self.would_be_public(bucket, &page_key).await? {
            read = Refusal::from(error::no_such_key()).into_response();
        }
        if let Some(moved) = redirect_of_object(&read) {
            return Ok(moved);
        }
        if read.status() < StatusCode::BAD_REQUEST {
            return Ok(read);
        }
        if is_missing(&read) && !is_folder {
            let index = self.read(&Method::HEAD, bucket, &format!("{key}/{}", site.index), &[]).await;
            if index.status().is_success() {
                return Ok(redirect((StatusCode::FOUND, format!("/{}/{query}", path_of(key)))));
            }
            // A cache would keep a 404 that is not true.
            if index.status().is_server_error() {
                read = index;
            }
        }
        let error = PageError::of(&read);
        if let Some(to) = site.route(asked, Some(error.status)) {
            return Ok(redirect(to));
        }
        if let Some(error_key) = site.error_key.as_ref().filter(|_| is_missing(&read)) {
            let document = self.read(&self.head.method, bucket, error_key, &[]).await;
            if let Some(moved) = redirect_of_object(&document) {
                return Ok(moved);
            }
            return if document.status().is_success() { Ok(error.with_document(document)) } else { Err(error) };
        }
        let mut page = error.into_page();
        page.headers_mut().extend(read.headers_mut().remove(header::CONTENT_RANGE).map(|length| (header::CONTENT_RANGE, length)));
        Ok(page)
    }

    /// What the S3 port would answer the visitor, without credentials, for the current version of `key`.
    async fn read(&self, method: &Method, bucket: &str, key: &str, headers: &[&'static str]) -> HttpResponse {
        match self.admit(method, bucket, key, headers) {
            Ok((head, facts)) => Box::pin(Edge::call(self.rules, head, Body::empty(), facts, None)).await,
            Err(refusal) => refusal.into_response(),
        }
    }

    /// Whether the visitor could read an ordinary object at `key`. It does not depend on what is there.
    async fn would_be_public(&self, bucket: &str, key: &str) -> Result<bool, PageError> {
        let Ok((mut head, facts)) = self.admit(&Method::GET, bucket, key, OF_THE_PAGE) else { return Ok(false) };
        head.extensions.insert(facts);
        Ok(self.edge.dispatch.screen.would_be_public(&head.uri, head.headers, head.extensions).await?)
    }

    fn admit(&self, method: &Method, bucket: &str, key: &str, headers: &[&'static str]) -> Result<(request::Parts, RequestFacts), Refusal> {
        // An IP address is never a virtual host.
        let request = Request::builder().method(method).uri(format!("/{bucket}/{}", path_of(key))).header(header::HOST, "0.0.0.0");
        let (mut head, ()) = request.body(()).expect("a bucket's name, and an escaped key of bounded length").into_parts();
        for name in OF_THE_VISITOR.iter().chain(headers) {
            for value in self.head.headers.get_all(*name) {
                head.headers.append(*name, value.clone());
            }
        }
        let admitted = self.rules.gate.admit(&mut head, time::wall_ms())?;
        let facts = self.edge.facts(
            self.id,
            self.peer,
            self.tls_version,
            self.source,
            (self.rules, admitted),
            self.connection.clone(),
            Arc::default(),
        );
        Ok((head, facts))
    }
}

/// Where the object that was read sends its visitors, if anywhere.
fn redirect_of_object(read: &HttpResponse) -> Option<HttpResponse> {
    let location = read.headers().get(object_redirect::HEADER)?;
    Some(redirect((StatusCode::MOVED_PERMANENTLY, String::from_utf8_lossy(location.as_bytes()).into_owned())))
}

/// Outside what is public, a missing key gets 403.
fn is_missing(read: &HttpResponse) -> bool {
    matches!(read.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND)
}
