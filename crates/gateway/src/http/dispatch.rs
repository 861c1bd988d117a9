//! Runs s3s between the gate and the operations. s3s verifies signatures, parses the request, calls the operation and writes the reply.
//!
//! Two kinds of request pass s3s twice, because they must change *after* verification and *before* parsing:
//! - Requests with an XML body. s3s can neither decode it from aws-chunked nor verify its digests.
//! - Requests that s3s would read differently from S3 (`gate/restated.rs`), or does not know (`control.rs`).
//!
//! The first pass ends in [`RewriteRoute`], which runs only for screened requests. It puts the changed request into the response's
//! extensions, without its signature but with a [`VerifiedMark`].
//!
//! Always holds: an operation is called only if s3s verified the signature, if there is one, and resolved the same operation and path as
//! the gate. The request has then passed the [`Screen`] before its body was read, and a signed one again after its document.
//!
//! s3s logs `Authorization` at debug level, so the node's log filter must contain `s3s=off`.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use protocol::limits::XML_BYTES_MAX;
use runtime::rpc::flow::ADMISSION_MAX;
use runtime::time::now;
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::dto::{
    CompleteMultipartUploadInput, CopyObjectInput, CreateMultipartUploadInput, DeleteObjectInput, GetObjectInput, HeadObjectInput,
    Metadata, PutObjectInput, StreamingBlob, UploadPartCopyInput, UploadPartInput,
};
use s3s::route::S3Route;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, HttpRequest, HttpResponse, S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, TrailingHeaders};

use crate::auth::identity::Identities;
use crate::body::{DecodedBody, unsigned};
use crate::documents::diagnosis;
use crate::documents::normal_form;
use crate::documents::supplement::Supplement;
use crate::documents::xml_text;
use crate::error;
use crate::error::details;
use crate::gate::Gate;
use crate::gate::framing::Framing;
use crate::gate::operation::{Content, Operation};
use crate::gate::refusal::Refusal;
use crate::gate::signing::MISMATCH;
use crate::http::control;
use crate::http::document::{read_document, verify_document};
use crate::http::reply::RequestEcho;
use crate::memory::budget::{BudgetClaim, FairBudget, RequestBudgets, UNCOUNTED_BYTES_MAX};
use crate::operations::{ListedMetadata, Order, drop_unreached_parts, interleave};
use crate::permission::Screen;
use crate::request::body_notes::BodyNotes;
use crate::request::facts::{FormMetadata, RequestFacts};
use crate::tenants::Tenants;
use crate::values::text;

/// What a listing claims before its page is known: enough for 1000 keys of the usual length. It also bounds the listings that one caller
/// has under way.
const PAGE_BYTES: usize = 512 << 10;

/// Makes and runs s3s services, with the hooks that screen and rewrite their requests.
pub(crate) struct Dispatch {
    /// Begins a service that calls the operations.
    builder: Box<dyn Fn() -> S3ServiceBuilder + Send + Sync>,
    listings: FairBudget,
    documents: FairBudget,
    /// Identifies callers and gives their requests permits.
    pub screen: Arc<Screen>,
}

/// Marks the second pass of a request. Only [`RewriteRoute`] makes one; clients cannot send extensions.
#[derive(Clone)]
struct VerifiedMark;

/// The request of the second pass.
#[derive(Clone)]
struct SecondPass(Arc<Mutex<Option<HttpRequest>>>);

/// A body in HTTP chunks. s3s demands a length, so it verifies the signature over an empty body, and [`rewrite_request`] verifies this
/// one's hash.
#[derive(Clone)]
struct UnsizedBody(Arc<Mutex<Body>>);

/// The `x-amz-*` headers that the gate took from a presigned query. s3s would refuse them as unsigned, so they wait here until it has
/// verified the signature, which covers the query.
#[derive(Clone)]
struct QueryHeaders(HeaderMap);

impl Dispatch {
    /// Its services call `operations`.
    pub(crate) fn new(operations: impl S3 + Clone, gate: &Gate, tenants: Tenants, budgets: &RequestBudgets) -> Dispatch {
        Dispatch {
            builder: Box::new(move || S3ServiceBuilder::new(operations.clone())),
            listings: budgets.listings.clone(),
            documents: budgets.documents.clone(),
            screen: Arc::new(Screen::new(gate, tenants)),
        }
    }

    /// A service that takes keys and host names from `gate`, so that both read a request alike.
    pub(crate) fn service(&self, gate: &Gate) -> S3Service {
        let mut builder = (self.builder)();
        builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config(gate)))));
        builder.set_auth(SecretKeyHook(gate.identities.clone()));
        builder.set_host(gate.hosts.clone());
        builder.set_access(AccessHook { screen: self.screen.clone(), listings: self.listings.clone() });
        builder.set_route(RewriteRoute { screen: self.screen.clone(), documents: self.documents.clone() });
        builder.build()
    }

    /// Serve an admitted request, which must carry its [`RequestFacts`]. Every failure becomes an S3 error response.
    pub(crate) async fn call(service: &S3Service, mut request: HttpRequest) -> HttpResponse {
        if request.extensions().get::<RequestFacts>().is_some_and(RequestFacts::is_unsized) {
            let body = std::mem::take(request.body_mut());
            request.extensions_mut().insert(UnsizedBody(Arc::new(Mutex::new(body))));
        }
        let echo = request.extensions().get::<RequestFacts>().map(|facts| RequestEcho::of(&request, facts));
        let RequestFacts { operation, body: watch, restated, .. } = facts(request.extensions());
        let (operation, watch, restated) = (*operation, watch.clone(), restated.clone());
        if let Some(headers) = restated.take_query_headers(request.headers_mut()) {
            request.extensions_mut().insert(QueryHeaders(headers));
        }
        let mut response = Dispatch::run_s3s(service, request).await;
        if let Some(second) = response.extensions_mut().remove::<SecondPass>() {
            let request = second.0.lock().expect("no holder panics").take().expect("the first pass left it here, once");
            let document = request.body().bytes();
            response = Dispatch::run_s3s(service, request).await;
            if let Some(document) = document.filter(|_| response.status().is_client_error()) {
                diagnosis::explain(&mut response, &document);
            }
        }
        // What the output types of s3s cannot express, an operation leaves in the extensions. It is added to the response here.
        // s3s drops the status that an operation sets.
        if let Some(status) = response.extensions_mut().remove::<StatusCode>() {
            *response.status_mut() = status;
        }
        if let Some(order) = response.extensions_mut().remove::<Order>()
            && let Some(document) = response.body().bytes()
        {
            *response.body_mut() = Body::from(interleave(&document, &order));
        }
        if let Some(echo) = echo {
            echo.complete(&mut response);
        }
        if let Some(listed) = response.extensions_mut().remove::<ListedMetadata>()
            && let Some(document) = response.body().bytes()
        {
            *response.body_mut() = Body::from(listed.added_to(&document));
        }
        match watch.replace_claim(None) {
            Some(claim) => with_claim(response, claim, operation),
            None => response,
        }
    }

    async fn run_s3s(service: &S3Service, request: HttpRequest) -> HttpResponse {
        let is_head = request.method() == Method::HEAD;
        match service.call(request).await {
            Ok(response) if is_head => with_error_document(response),
            Ok(mut response) => {
                details::take_summary(response.headers_mut());
                response
            }
            Err(error) => {
                tracing::error!(?error, "s3s cannot write a response");
                Refusal::new(S3ErrorCode::InternalError, "The response cannot be written.").into_response()
            }
        }
    }
}

/// What s3s is to check. The gate and the operations have their own limits, and answer with S3's errors.
fn config(gate: &Gate) -> S3Config {
    let mut config = S3Config::default();
    config.xml_max_body_size = XML_BYTES_MAX;
    config.put_object_max_size = None;
    // Whole objects pass through `RewriteRoute`.
    config.custom_route_max_body_size = None;
    config.normalize_content_length = false;
    // s3s would buffer a form before it authenticates the sender. The gateway reads forms itself, so s3s gets no room for one.
    config.post_object_max_file_size = 0;
    config.form_max_field_size = 0;
    config.form_max_fields_size = 0;
    config.form_max_parts = 0;
    // The gate has judged the date, by our own clock.
    config.presigned_url_max_skew_time_secs = u32::MAX;
    // The gate lets version 2 pass only in a query.
    config.enable_sig_v2 = gate.presigned_v2;
    // S3 ignores `x-id`, and after a first pass it may name an operation that the request no longer is.
    config.operation_id_routing = false;
    // The user agent has no effect. The gate refuses the other two if a client sends them unsigned, but may add them itself afterwards.
    config.unsigned_amz_header_allowlist = ["x-amz-user-agent", "x-amz-date", "x-amz-trailer"].map(str::to_owned).into();
    config
}

/// An error of one of our hooks, as s3s is to get it.
fn hook_error(error: S3Error) -> S3Error {
    details::with_summary(xml_text::fit_error(error))
}

/// s3s writes no document for a HEAD that fails before its operation. The client gets none either, but logs and websites read its code.
fn with_error_document(mut response: HttpResponse) -> HttpResponse {
    let summary = details::take_summary(response.headers_mut());
    if response.status() < StatusCode::BAD_REQUEST || response.body().bytes().is_none_or(|document| !document.is_empty()) {
        return response;
    }
    let refusal = match summary {
        Some((code, message)) => Refusal::new(S3ErrorCode::Custom(code.into()), message),
        // The other errors are those of s3s itself, and the gate has made all of its other checks that end in a 403.
        None if response.status() == StatusCode::FORBIDDEN => Refusal::new(S3ErrorCode::SignatureDoesNotMatch, MISMATCH),
        None => Refusal::new(S3ErrorCode::InvalidRequest, "A header or parameter cannot be read."),
    };
    *response.body_mut() = refusal.into_response().into_body();
    response
}

/// Let the response's document keep its request's claim. A client that does not read holds it in memory, and it can have megabytes.
fn with_claim(mut response: HttpResponse, mut claim: BudgetClaim, operation: Operation) -> HttpResponse {
    let Some(document) = response.body().bytes().filter(|document| document.len() > UNCOUNTED_BYTES_MAX) else { return response };
    // The outcome of a change must be told. Such a response is only a few times as large as its request, whose claim it keeps.
    if claim.try_stretch(document.len()).is_err() && operation.only_reads() {
        return Refusal::from(error::slow_down()).into_response();
    }
    *response.body_mut() = Body::from(claim.attach_to(document));
    response
}

/// Fill in the headers that are stored with an object and were hidden from s3s.
macro_rules! restore_stored_headers {
    ($request:ident) => {{
        let restated = facts(&$request.extensions).restated.clone();
        let kept = |name: HeaderName| restated.kept().get(name).map(text::kept);
        let input = &mut $request.input;
        input.cache_control = kept(header::CACHE_CONTROL).or(input.cache_control.take());
        input.content_disposition = kept(header::CONTENT_DISPOSITION).or(input.content_disposition.take());
        input.content_encoding = kept(header::CONTENT_ENCODING).or(input.content_encoding.take());
        input.content_language = kept(header::CONTENT_LANGUAGE).or(input.content_language.take());
        input.content_type = kept(header::CONTENT_TYPE).or(input.content_type.take());
        for (name, value) in restated.kept() {
            if let Some(name) = name.as_str().strip_prefix("x-amz-meta-") {
                let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
                input.metadata.get_or_insert_with(Metadata::default).insert(name.to_owned(), value);
            }
        }
        strip_aws_chunked(&mut $request.headers, &mut input.content_encoding);
    }};
}

/// Finds the secret with which s3s verifies a signature.
struct SecretKeyHook(Identities);

#[async_trait]
impl S3Auth for SecretKeyHook {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        self.0.get_secret_key(access_key).await.map_err(hook_error)
    }
}

/// The last look at a request before its operation is called.
struct AccessHook {
    screen: Arc<Screen>,
    listings: FairBudget,
}

#[async_trait]
impl S3Access for AccessHook {
    async fn check(&self, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
        let admitted =
            cx.extensions_mut().get::<RequestFacts>().map(|facts| (control::served_as(facts.operation).name(), facts.path.clone()));
        let found = cx.s3_op().name();
        // Permissions are checked for the gate's operation and path. If s3s ran another, it would run unchecked.
        if !admitted.as_ref().is_some_and(|(name, path)| *name == found && **path == *cx.s3_path()) {
            tracing::error!(?admitted, found, "gate and s3s disagree about a request");
            return Err(hook_error(S3Error::with_message(S3ErrorCode::NotImplemented, "The request is ambiguous.")));
        }
        // A first pass has screened its request and removed the signature.
        if cx.extensions_mut().get::<VerifiedMark>().is_none() {
            let signer = cx.credentials().map(|credentials| credentials.access_key.clone());
            let uri = cx.uri().clone();
            let headers = cx.headers().clone();
            self.screen.pass(signer.as_deref(), &uri, headers, cx.extensions_mut()).await.map_err(hook_error)?;
        }
        let facts = facts(cx.extensions_mut());
        if facts.operation.is_listing() {
            let claim = self.listings.claim(facts.body.claimant(), PAGE_BYTES, now() + ADMISSION_MAX).await;
            facts.body.replace_claim(Some(claim.map_err(|_| error::slow_down())?));
        }
        Ok(())
    }

    async fn put_object(&self, request: &mut S3Request<PutObjectInput>) -> S3Result<()> {
        restore(request);
        restore_stored_headers!(request);
        if let Some(FormMetadata(metadata)) = request.extensions.remove() {
            request.input.metadata.get_or_insert_with(Metadata::default).extend(metadata);
        }
        request.trailing_headers = trailers(request);
        let body = request.input.body.take();
        (request.input.body, request.input.content_length) = guard_content(&request.extensions, body);
        Ok(())
    }

    async fn upload_part(&self, request: &mut S3Request<UploadPartInput>) -> S3Result<()> {
        strip_aws_chunked(&mut request.headers, &mut None);
        request.trailing_headers = trailers(request);
        let body = request.input.body.take();
        (request.input.body, request.input.content_length) = guard_content(&request.extensions, body);
        Ok(())
    }

    async fn create_multipart_upload(&self, request: &mut S3Request<CreateMultipartUploadInput>) -> S3Result<()> {
        restore(request);
        restore_stored_headers!(request);
        Ok(())
    }

    async fn copy_object(&self, request: &mut S3Request<CopyObjectInput>) -> S3Result<()> {
        restore(request);
        restore_stored_headers!(request);
        Ok(())
    }

    async fn upload_part_copy(&self, request: &mut S3Request<UploadPartCopyInput>) -> S3Result<()> {
        restore(request);
        Ok(())
    }

    async fn complete_multipart_upload(&self, request: &mut S3Request<CompleteMultipartUploadInput>) -> S3Result<()> {
        restore(request);
        drop_unreached_parts(request.input.multipart_upload.as_mut());
        Ok(())
    }

    async fn delete_object(&self, request: &mut S3Request<DeleteObjectInput>) -> S3Result<()> {
        restore(request);
        Ok(())
    }

    async fn get_object(&self, request: &mut S3Request<GetObjectInput>) -> S3Result<()> {
        restore(request);
        Ok(())
    }

    async fn head_object(&self, request: &mut S3Request<HeadObjectInput>) -> S3Result<()> {
        restore(request);
        Ok(())
    }
}

fn facts(extensions: &Extensions) -> &RequestFacts {
    extensions.get::<RequestFacts>().expect("the edge gives them to every request")
}

/// Give the operation the headers that s3s was not to see.
fn restore<T>(request: &mut S3Request<T>) {
    facts(&request.extensions).restated.restore(&mut request.headers);
}

/// The trailers from the pass that decoded the body.
fn trailers<T>(request: &S3Request<T>) -> Option<TrailingHeaders> {
    request.trailing_headers.clone().or_else(|| request.extensions.get::<TrailingHeaders>().cloned())
}

/// The body as the operation reads it, and its length after decoding.
fn guard_content(extensions: &Extensions, body: Option<StreamingBlob>) -> (Option<StreamingBlob>, Option<i64>) {
    let facts = facts(extensions);
    let length = facts.framing.length();
    let body = body.unwrap_or_else(|| StreamingBlob::from(Body::empty()));
    let body = match facts.framing {
        // The reader of the form judges its length.
        Framing::Form { .. } => body,
        _ => StreamingBlob::new(DecodedBody::new(body, length, facts.body.clone())),
    };
    (Some(body), Some(i64::try_from(length).expect("at most 5 GiB")))
}

/// `aws-chunked` says how the request is framed; operations are not to see it.
fn strip_aws_chunked(headers: &mut HeaderMap, field: &mut Option<String>) {
    *field = field.take().and_then(text::without_aws_chunked);
    let Some(encodings) = headers.get(header::CONTENT_ENCODING).and_then(|value| value.to_str().ok()) else { return };
    match text::without_aws_chunked(encodings.to_owned()).and_then(|kept| HeaderValue::try_from(kept).ok()) {
        Some(kept) => headers.insert(header::CONTENT_ENCODING, kept),
        None => headers.remove(header::CONTENT_ENCODING),
    };
}

/// Changes verified requests between their passes.
struct RewriteRoute {
    screen: Arc<Screen>,
    documents: FairBudget,
}

#[async_trait]
impl S3Route for RewriteRoute {
    fn is_match(&self, _method: &Method, _uri: &Uri, _headers: &HeaderMap, extensions: &mut Extensions) -> bool {
        let is_first = extensions.get::<VerifiedMark>().is_none();
        let must_change = |facts: &RequestFacts| {
            facts.content == Content::Xml || facts.restated.is_any() || facts.has_rewritten_key() || facts.operation.is_of_control()
        };
        is_first && extensions.get::<RequestFacts>().is_some_and(must_change)
    }

    async fn check_access(&self, request: &mut S3Request<Body>) -> S3Result<()> {
        if let Some(QueryHeaders(headers)) = request.extensions.remove() {
            request.headers.extend(headers);
        }
        let signer = request.credentials.as_ref().map(|credentials| credentials.access_key.as_str());
        self.screen.pass(signer, &request.uri, request.headers.clone(), &mut request.extensions).await.map_err(hook_error)
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let second = rewrite_request(&self.screen, &self.documents, request).await.map_err(hook_error)?;
        let mut response = S3Response::new(Body::empty());
        response.extensions.insert(SecondPass(Arc::new(Mutex::new(Some(second)))));
        Ok(response)
    }
}

/// Turn a verified and screened request into that of the second pass: its document is read and checked, and its signature removed.
async fn rewrite_request(screen: &Screen, budget: &FairBudget, request: S3Request<Body>) -> S3Result<HttpRequest> {
    let S3Request { input: mut body, method, uri, mut headers, mut extensions, trailing_headers, credentials, .. } = request;
    let facts = facts(&extensions).clone();
    let mut supplement = Supplement::of_head(facts.operation, &uri, &headers);
    if let Some(UnsizedBody(unsized_body)) = extensions.remove() {
        let unsized_body = std::mem::take(&mut *unsized_body.lock().expect("no holder panics"));
        let verified = unsigned::verified(&mut headers, &facts.framing, unsized_body, facts.body.clone());
        body = verified.map_err(|refusal| S3Error::with_message(refusal.code, refusal.message))?;
    }
    // The operation takes no body. It is still read to its end, where its hash is verified.
    if facts.restated.drops_body {
        read_document(&mut body, &facts, budget).await?;
        headers.remove(header::CONTENT_LENGTH);
        body = Body::empty();
    }
    if facts.content == Content::Xml {
        let document = read_document(&mut body, &facts, budget).await?;
        if let Some(notes) = extensions.get::<BodyNotes>() {
            notes.note_document(&document);
        }
        let trailers = trailing_headers.as_ref().and_then(TrailingHeaders::take).unwrap_or_default();
        facts.restated.restate(&mut headers);
        // The digests cover the client's bytes, so verify them before the document is normalised. A policy is JSON, and stays as it is.
        verify_document(&document, facts.operation, &facts.framing, &headers, &trailers)?;
        let mut document =
            if facts.operation == Operation::PutBucketPolicy { document } else { normal_form::restate(&document, facts.operation)? };
        supplement.take_from(facts.operation, &mut document)?;
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(document.len()));
        body = Body::from(document);
    }
    // The client decides how long its body takes, and its key or rights may have been revoked meanwhile.
    if let Some(credentials) = credentials.filter(|_| facts.content == Content::Xml || facts.restated.drops_body) {
        screen.pass_again(&credentials, &uri, headers.clone(), &mut extensions).await?;
    }
    facts.restated.restate(&mut headers);
    // The signature no longer matches the changed request. `VerifiedMark` takes its place.
    headers.remove(header::AUTHORIZATION);
    if facts.content == Content::Bytes {
        // The body is decoded; what was announced of it is still to be compared.
        if let Some(trailers) = trailing_headers {
            extensions.insert(trailers);
        }
    } else {
        strip_aws_chunked(&mut headers, &mut None);
        for name in ["x-amz-content-sha256", "x-amz-decoded-content-length", "x-amz-trailer", "transfer-encoding"] {
            headers.remove(name);
        }
    }
    extensions.insert(supplement);
    extensions.insert(VerifiedMark);

    let mut request = HttpRequest::new(body);
    *request.method_mut() = method;
    *request.uri_mut() = without_signature(uri, &facts)?;
    *request.headers_mut() = headers;
    *request.extensions_mut() = extensions;
    if facts.operation.is_of_control() {
        control::translate(&mut request, &facts);
    }
    Ok(request)
}

fn without_signature(uri: Uri, facts: &RequestFacts) -> S3Result<Uri> {
    let query = facts.restated.query(uri.query().unwrap_or_default(), |name| facts.mechanism.is_parameter(name));
    let path = facts.rewritten_path().unwrap_or(uri.path());
    let path_and_query = if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") };
    let invalid = |_| S3Error::new(S3ErrorCode::InvalidURI);
    path_and_query.parse::<Uri>().map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use s3s::s3_error;

    #[test]
    fn a_head_that_fails_before_its_operation_keeps_its_code_for_the_logs() {
        for (error, expected) in [
            (hook_error(s3_error!(AccessDenied, "a\u{1}=<")), "<Code>AccessDenied</Code><Message>a\u{fffd}=&lt;</Message>"),
            (s3_error!(SignatureDoesNotMatch), "<Code>SignatureDoesNotMatch</Code>"),
        ] {
            let mut response = error.to_http_response().unwrap();
            *response.body_mut() = Body::empty();
            let response = with_error_document(response);
            let document = response.body().bytes().unwrap();
            assert!(String::from_utf8_lossy(&document).contains(expected), "{document:?}");
            assert_eq!((response.status(), response.headers().len()), (StatusCode::FORBIDDEN, 1), "only the type is left");
        }
    }
}
