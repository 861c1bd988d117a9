//! Follows one request until its answer is sent or its client leaves, and then queues its audit records and its lines, traces it and counts
//! it for its bucket.
//!
//! Always holds: for a bucket that is not logged, the root group is not asked, and no line is built.

use std::net::IpAddr;
use std::sync::Arc;

use access::CanonicalId;
use bytes::Bytes;
use http::{HeaderValue, Method, Uri, Version, header, request};
use runtime::time::{self, Instant};
use s3s::HttpResponse;
use s3s::path::S3Path;

use super::line::Line;
use super::queue::Queue;
use crate::audit::{AuditMode, AuditRecord, AuditStream, PendingRecord, RequestEffect, VerifiedKey};
use crate::buckets::logging::{Log, wall_time};
use crate::gate::framing::Framing;
use crate::gate::operation::{Operation, TABLE};
use crate::gate::signing::Mechanism;
use crate::gate::target::{Hosts, read_target};
use crate::metrics::buckets::BucketFigures;
use crate::metrics::trace::Trace;
use crate::request::body_notes::NotedDeletion;
use crate::request::facts::RequestFacts;
use crate::request::log_notes::OtherKey;
use crate::sts::CallNotes;
use crate::website::page::PageError;

/// What the logged requests of one gateway share.
pub(crate) struct Recorder {
    pub queue: Arc<Queue>,
    pub trace: Arc<Trace>,
    pub audit: Option<Arc<AuditStream>>,
    pub buckets: Arc<BucketFigures>,
    pub control: control::Client,
    pub cluster: [u8; 16],
}

/// One request. It shares the bytes of the head, and copies none.
pub(crate) struct LoggedRequest {
    recorder: Arc<Recorder>,
    begun: Instant,
    source: IpAddr,
    request_line: (Method, Uri, Version),
    /// Referer, user agent and host.
    headers: [Option<HeaderValue>; 3],
    path: Option<Arc<S3Path>>,
    facts: Option<RequestFacts>,
    call: Option<Arc<CallNotes>>,
    reply: Option<Reply>,
    /// Only of a request to the website port: its error code, or empty.
    website_error: Option<String>,
    /// The node has made the request itself, so only the audit stream learns of it.
    is_of_command: bool,
    pub sent_bytes: u64,
    _pending: Option<PendingRecord>,
}

struct Reply {
    at: Instant,
    status: u16,
    document: Option<Bytes>,
    /// Request id, host id, range and length.
    headers: [Option<HeaderValue>; 4],
    version: Option<HeaderValue>,
}

impl LoggedRequest {
    pub(crate) fn begin(recorder: Arc<Recorder>, head: &request::Parts, source: IpAddr, begun: Instant) -> LoggedRequest {
        let request_line = (head.method.clone(), head.uri.clone(), head.version);
        let headers = [header::REFERER, header::USER_AGENT, header::HOST].map(|name| head.headers.get(name).cloned());
        let audit = recorder.audit.as_deref().filter(|audit| !head.method.is_safe() || audit.mode() == AuditMode::All);
        let pending = audit.map(AuditStream::announce);
        LoggedRequest {
            recorder,
            begun,
            source,
            request_line,
            headers,
            path: None,
            facts: None,
            call: None,
            reply: None,
            website_error: None,
            is_of_command: false,
            sent_bytes: 0,
            _pending: pending,
        }
    }

    /// A request that the node makes for an operator's command, and that has passed the gate.
    pub(crate) fn of_command(recorder: Arc<Recorder>, head: &request::Parts, facts: &RequestFacts) -> LoggedRequest {
        let mut logged = LoggedRequest::begin(recorder, head, facts.source, time::now());
        logged.is_of_command = true;
        logged.admitted(facts);
        logged
    }

    /// The request is answered without an operation.
    pub(crate) fn stopped(&mut self, head: &request::Parts, hosts: &Hosts) {
        self.path = read_target(hosts, &head.uri, &head.headers).ok().map(|target| Arc::new(target.path));
    }

    /// The request is a call of STS or IAM, which fills in the result.
    pub(crate) fn called(&mut self) -> Arc<CallNotes> {
        self.call.get_or_insert_default().clone()
    }

    /// The request passed the gate.
    pub(crate) fn admitted(&mut self, facts: &RequestFacts) {
        (self.path, self.facts) = (Some(facts.path.clone()), Some(facts.clone()));
    }

    /// The head of the answer is ready.
    pub(crate) fn answered(&mut self, response: &HttpResponse) {
        let headers =
            ["x-amz-request-id", "x-amz-id-2", "content-range", "content-length"].map(|name| response.headers().get(name).cloned());
        let status = response.status().as_u16();
        let document = if status >= 400 { response.body().bytes() } else { None };
        let version = response.headers().get("x-amz-version-id").cloned();
        self.reply = Some(Reply { at: time::now(), status, document, headers, version });
    }

    /// The same for a request to the website port.
    pub(crate) fn answered_as_website(&mut self, path: S3Path, response: &HttpResponse) {
        self.path = Some(Arc::new(path));
        self.website_error = Some(response.extensions().get::<PageError>().map(|error| error.code.clone()).unwrap_or_default());
        self.answered(response);
    }

    fn log(&self) -> Option<Log> {
        match self.facts.as_ref().and_then(|facts| facts.notes.log.get()) {
            Some(noted) => noted.clone(),
            None => Log::of(&self.recorder.control.cached_bucket_view(self.path.as_ref()?.get_bucket_name()?)?),
        }
    }

    fn count_for_bucket(&self, figures: &BucketFigures) {
        let Some(bucket) = self.path.as_ref().and_then(|path| path.get_bucket_name()) else { return };
        let exists = || self.recorder.control.cached_bucket_view(bucket).is_some();
        let status = self.reply.as_ref().map(|reply| reply.status);
        // Not the announced length, which any client can make up.
        let received_bytes = self.facts.as_ref().map_or(0, |facts| facts.body.received_bytes());
        figures.count(bucket, exists, status, received_bytes, self.sent_bytes);
    }

    /// Queues the request's record, or one for each key of a DeleteObjects.
    fn audit(&self, audit: &AuditStream) {
        let notes = self.facts.as_ref().map(|facts| &*facts.notes);
        let is_verified = self.signer().is_some();
        let ring = |effect: RequestEffect, may_have_happened: bool| effect.ring(audit.mode(), is_verified, may_have_happened);
        // An answer of 5xx does not prove that nothing has changed, nor does the lack of an answer.
        let is_refusal = |status: Option<u16>| matches!(status, Some(400..=499 | 501));
        if let Some(batch) = notes.and_then(|notes| notes.batch.get()) {
            let shared = self.record();
            for NotedDeletion { key, version, marker, status, error } in batch.deletions() {
                if let Some(ring) = ring(RequestEffect::Deletion, !is_refusal(status)) {
                    let version = version.or(marker).unwrap_or_default();
                    audit.record(ring, AuditRecord { key, version, status, error, ..shared.clone() });
                }
            }
            return;
        }
        let status = self.reply.as_ref().map(|reply| reply.status);
        let chosen = match (&self.facts, &self.call) {
            (Some(facts), _) => {
                // A DeleteObjects that has not begun with its keys has deleted none.
                let has_begun = facts.notes.permitted.get().is_some() && facts.operation != Operation::DeleteObjects;
                ring(effect_of(facts.operation, facts.path.get_object_key().is_some()), has_begun && !is_refusal(status))
            }
            // A provider's token gets a session without a signature.
            (None, Some(_)) => ring(RequestEffect::Change, status == Some(200)),
            (None, None) => ring(RequestEffect::Minor, false),
        };
        if let Some(ring) = chosen {
            let (change, outcome) = self.call.as_ref().and_then(|call| call.change.get().cloned()).unwrap_or_default();
            audit.record(ring, AuditRecord { change, outcome, ..self.record() });
        }
    }

    fn signer(&self) -> Option<&VerifiedKey> {
        self.facts.as_ref().and_then(|facts| facts.notes.signer.get()).or_else(|| self.call.as_ref()?.signer.get())
    }

    /// Every change pays for this, so it does not go through [`LoggedRequest::line`].
    fn record(&self) -> AuditRecord {
        let (facts, call, reply) = (self.facts.as_ref(), self.call.as_deref(), self.reply.as_ref());
        let operation = facts.map(|facts| facts.operation.name()).or(self.website_error.as_ref().map(|_| "Website"));
        let operation = operation.or_else(|| call?.action.get().copied());
        let requester = facts.and_then(|facts| facts.requester.get()).or_else(|| call?.requester.get());
        let error = self.website_error.as_deref().or_else(|| error_code(reply?.document.as_deref()?));
        let VerifiedKey { access_key, parent_key } = self.signer().cloned().unwrap_or_default();
        // A form announces only the most that its file may have.
        let announcing = facts.filter(|facts| !matches!(facts.framing, Framing::Form { .. }));
        let record = AuditRecord {
            time_ms: time::wall_ms(),
            request_id: facts.map_or_else(|| text(reply.and_then(|reply| reply.headers[0].as_ref())), |facts| facts.request_id.clone()),
            source: self.source.to_string(),
            requester: requester.cloned().unwrap_or_default(),
            operation: operation.map_or_else(|| format!("{:.16}", self.request_line.0.as_str()), str::to_owned),
            bucket: self.path.as_ref().and_then(|path| path.get_bucket_name()).unwrap_or_default().to_owned(),
            key: self.path.as_ref().and_then(|path| path.get_object_key()).unwrap_or_default().to_owned(),
            status: reply.map(|reply| reply.status),
            error: error.unwrap_or_default().to_owned(),
            request_bytes: announcing.map_or(0, |facts| facts.framing.length()),
            sent_bytes: self.sent_bytes,
            duration_us: time::since(self.begun).as_micros().try_into().unwrap_or(u64::MAX),
            access_key,
            parent_key,
            version: self.named_version().map_or_else(|| text(reply.and_then(|reply| reply.version.as_ref())), str::to_owned),
            user_agent: text(self.headers[1].as_ref()),
            ..AuditRecord::default()
        };
        record.bounded()
    }

    fn named_version(&self) -> Option<&str> {
        self.request_line.1.query()?.split('&').find_map(|pair| pair.strip_prefix("versionId="))
    }

    fn line(&self) -> Line {
        let (method, uri, protocol) = &self.request_line;
        let [referer, user_agent, host] = texts(&self.headers);
        let key = self.path.as_ref().and_then(|path| path.get_object_key());
        let operation = self.facts.as_ref().map(|facts| facts.operation);
        let mut line = Line {
            source: self.source.to_string(),
            operation: operation_name(method, operation, key.is_some()),
            key: key.unwrap_or_default().to_owned(),
            method: method.to_string(),
            uri: uri.to_string(),
            protocol: format!("{protocol:?}"),
            sent_bytes: self.sent_bytes,
            total_ms: time::since(self.begun).as_millis(),
            version: self.named_version().unwrap_or_default().to_owned(),
            referer,
            user_agent,
            host,
            ..Line::default()
        };
        if let Some(facts) = &self.facts {
            add_facts(&mut line, facts);
        }
        if let Some(reply) = &self.reply {
            let [request_id, host_id, range, length] = texts(&reply.headers);
            (line.request_id, line.host_id, line.status) = (request_id, host_id, Some(reply.status));
            line.turnaround_ms = Some(reply.at.saturating_duration_since(self.begun).as_millis());
            line.error = reply.document.as_deref().and_then(error_code).unwrap_or_default().to_owned();
            if reply.status < 300
                && (self.website_error.is_some() || matches!(operation, Some(Operation::GetObject | Operation::HeadObject)))
            {
                line.object_bytes = range.rsplit_once('/').map_or(length.as_str(), |(_, whole)| whole).parse().ok();
            }
        }
        if let Some(error) = &self.website_error {
            (line.operation, line.error, line.version) = (line.operation.replacen("REST", "WEBSITE", 1), error.clone(), String::new());
        }
        line
    }
}

impl Drop for LoggedRequest {
    fn drop(&mut self) {
        if let Some(audit) = &self.recorder.audit {
            self.audit(audit);
        }
        if self.is_of_command {
            return;
        }
        self.recorder.trace.record(|| self.record());
        if self.recorder.buckets.is_on() {
            self.count_for_bucket(&self.recorder.buckets);
        }
        let (log, others) = (self.log(), self.facts.as_ref().map(|facts| facts.notes.take_others()).unwrap_or_default());
        if log.is_none() && others.is_empty() {
            return;
        }
        let (line, at) = (self.line(), wall_time() - time::since(self.begun));
        let push = |log: &Log, line: &Line| {
            let owner = CanonicalId::of(&self.recorder.cluster, log.owner).to_string();
            self.recorder.queue.push(log, at, &line.text(&owner, &log.bucket, at));
        };
        if let Some(log) = &log {
            push(log, &line);
        }
        // Without the client's texts: a copy's source may be another account's, and a thousand keys must not multiply them.
        let Line { source, requester, request_id, .. } = line;
        let shared = Line { source, requester, request_id, ..Line::default() };
        for OtherKey { log, operation, key, version, status, error } in others {
            push(&log, &Line { operation: operation.to_owned(), key, version, status: Some(status), error, ..shared.clone() });
        }
    }
}

fn effect_of(operation: Operation, has_key: bool) -> RequestEffect {
    match operation {
        Operation::CreateMultipartUpload | Operation::UploadPart | Operation::UploadPartCopy => RequestEffect::Minor,
        _ if operation.only_reads() => RequestEffect::Minor,
        _ if operation == Operation::DeleteObject || !has_key => RequestEffect::Deletion,
        _ => RequestEffect::Change,
    }
}

fn add_facts(line: &mut Line, facts: &RequestFacts) {
    line.request_id.clone_from(&facts.request_id);
    line.requester = facts.requester.get().cloned().unwrap_or_default();
    line.tls_version = facts.tls_version.map(|version| format!("TLSv{version}")).unwrap_or_default();
    (line.signature, line.authentication) = match facts.mechanism {
        Mechanism::Anonymous => ("", ""),
        Mechanism::FormV4 => ("SigV4", "HtmlForm"),
        Mechanism::FormV2 => ("SigV2", "HtmlForm"),
        Mechanism::HeaderV4 => ("SigV4", "AuthHeader"),
        Mechanism::QueryV4 => ("SigV4", "QueryString"),
        Mechanism::QueryV2 => ("SigV2", "QueryString"),
    };
    // The length of a form's file is not declared.
    if line.method == "PUT" && matches!(facts.operation, Operation::PutObject | Operation::UploadPart) {
        line.object_bytes = Some(facts.framing.length());
    }
}

/// Such as `REST.PUT.OBJECT` or `REST.GET.ACL`.
fn operation_name(method: &Method, operation: Option<Operation>, has_key: bool) -> String {
    let row = TABLE.iter().find(|row| Some(row.operation) == operation);
    let verb = if row.is_some_and(|row| row.copies) { "COPY" } else { method.as_str() };
    let resource = match row.and_then(|row| row.selectors.first().copied()) {
        _ if *method == Method::OPTIONS => "PREFLIGHT",
        _ if matches!(operation, Some(Operation::UploadPart | Operation::UploadPartCopy)) => "PART",
        _ if operation.is_some_and(Operation::is_of_control) => "TAGGING",
        None if has_key => "OBJECT",
        None | Some("list-type") => "BUCKET",
        Some("uploadId") => "UPLOAD",
        Some("delete") => "MULTI_OBJECT_DELETE",
        Some("logging") => "LOGGING_STATUS",
        Some("policy") => "BUCKETPOLICY",
        Some("versions") => "BUCKETVERSIONS",
        Some("tagging") if has_key => "OBJECT_TAGGING",
        Some(other) => other,
    };
    format!("REST.{verb}.{}", resource.to_ascii_uppercase().replace('-', "_"))
}

fn error_code(document: &[u8]) -> Option<&str> {
    Some(std::str::from_utf8(document).ok()?.split_once("<Code>")?.1.split_once('<')?.0)
}

fn texts<const N: usize>(values: &[Option<HeaderValue>; N]) -> [String; N] {
    values.each_ref().map(|value| text(value.as_ref()))
}

fn text(value: Option<&HeaderValue>) -> String {
    value.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).unwrap_or_default()
}
