//! Sends a request through any gateway, and judges its status.

use super::{Guarded, MEMBERS, Weather};
use crate::s3::{Checksum, Client, Element, REPLY_BYTES_MAX, Request};
use bytes::Bytes;
use runtime::time;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The longest wait for one answer, and that while faults strike.
const ANSWER_WAIT: Duration = Duration::from_secs(15);
const ANSWER_WAIT_SHORT: Duration = Duration::from_secs(4);
/// How long an answer may be withheld: longer than any fault lasts that strikes beside this workload.
const INSIST_FOR: Duration = Duration::from_secs(240);
const INSIST_PAUSE: Duration = Duration::from_millis(400);

/// A status and the code of its refusal.
pub(super) type Verdict = (u16, &'static str);

pub(super) const OK: Verdict = (200, "");
pub(super) const NO_CONTENT: Verdict = (204, "");
pub(super) const DENIED: Verdict = (403, "AccessDenied");
pub(super) const INVALID_REQUEST: Verdict = (400, "InvalidRequest");
pub(super) const INVALID_ARGUMENT: Verdict = (400, "InvalidArgument");
pub(super) const MALFORMED: Verdict = (400, "MalformedXML");
pub(super) const NOT_IMPLEMENTED: Verdict = (501, "NotImplemented");

/// Whose key signs a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Caller {
    Owner,
    Member,
}

/// What came back.
pub(super) struct Answer {
    /// 0: no whole reply.
    pub status: u16,
    /// The code of a refusal, or why there is no whole reply.
    pub code: String,
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
    pub gateway: usize,
    pub caller: Caller,
    /// That of the gateway when the request began.
    pub life: Option<u64>,
    /// What the gateway's clock showed meanwhile.
    pub clock_ms: RangeInclusive<u64>,
    /// The request, for people.
    pub asked: String,
}

impl Answer {
    /// Empty if it is missing.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// The headers whose names begin so.
    pub(super) fn headers_of(&self, start: &str) -> BTreeMap<String, String> {
        self.headers.iter().filter(|(name, _)| name.starts_with(start)).map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// An empty element if the body is no XML.
    pub(super) fn xml(&self) -> Element {
        Element::parse(&self.body).unwrap_or_default()
    }

    /// The cluster could not decide it. Copy and Complete may say so after a 200.
    pub(super) fn is_trouble(&self) -> bool {
        matches!(self.status, 0 | 503 | 507)
            || matches!(&*self.code, "RequestTimeout" | "ServiceUnavailable" | "SlowDown" | "OperationAborted" | "InsufficientStorage")
    }
}

impl Guarded {
    pub(super) fn any_gateway(&mut self) -> usize {
        self.draws.one_of(self.stage.clients.len())
    }

    /// Asks any gateway, and judges nothing.
    pub(super) async fn ask(&mut self, request: &Request) -> Answer {
        let gateway = self.any_gateway();
        self.ask_of(gateway, request).await
    }

    pub(super) async fn ask_of(&mut self, gateway: usize, request: &Request) -> Answer {
        let caller = if request.path.contains(MEMBERS) { Caller::Member } else { Caller::Owner };
        self.ask_as(caller, gateway, request).await
    }

    pub(super) async fn ask_as(&mut self, caller: Caller, gateway: usize, request: &Request) -> Answer {
        let answer = self.exchange(caller, gateway, request).await;
        self.note_visit(request, &answer);
        answer
    }

    /// Asks until a gateway decides it. Only for requests that may take effect twice, and late.
    pub(super) async fn insist(&mut self, request: &Request) -> Answer {
        let gateway = self.any_gateway();
        self.insist_from(gateway, 1, request).await
    }

    /// The same of `gateway`, and after each failure of the one `step` further.
    pub(super) async fn insist_from(&mut self, mut gateway: usize, step: usize, request: &Request) -> Answer {
        let deadline = time::now() + INSIST_FOR;
        loop {
            let answer = self.ask_of(gateway, request).await;
            if !answer.is_trouble() || self.weather == Weather::Calm {
                return answer;
            }
            if time::now() >= deadline {
                self.violated("serves-after-faults", format!("{} keeps failing: {} {}", answer.asked, answer.status, answer.code));
                return answer;
            }
            gateway = (gateway + step) % self.stage.clients.len();
            time::sleep(INSIST_PAUSE).await;
        }
    }

    /// Insists on a request, which must get `verdict`.
    pub(super) async fn demand(&mut self, request: Request, verdict: Verdict) -> Answer {
        let answer = self.insist(&request).await;
        self.is(&answer, verdict);
        answer
    }

    /// The caller notes the visit.
    pub(super) async fn exchange(&self, caller: Caller, gateway: usize, request: &Request) -> Answer {
        let wait = if self.weather == Weather::Faults { ANSWER_WAIT_SHORT } else { ANSWER_WAIT };
        let mut client = self.stage.clients[gateway].with_timeout(wait);
        if caller == Caller::Member {
            client = client.with_credentials(self.stage.callers.member.clone());
        }
        let (life, begun_ms) = ((self.stage.life)(gateway), (self.stage.clock_ms)(gateway));
        let (status, code, headers, body) = match whole_reply(&client, request).await {
            Ok(reply) => reply,
            Err(error) => (0, error.to_string(), BTreeMap::new(), Bytes::new()),
        };
        if !matches!(&*request.method, "GET" | "HEAD") {
            (self.stage.changed)();
        }
        let (clock_ms, asked) = (begun_ms..=(self.stage.clock_ms)(gateway), format!("{} of gateway {gateway}", shown(request)));
        Answer { status, code, headers, body, gateway, caller, life, clock_ms, asked }
    }

    /// Whether `answer` is `verdict`. If not, that is a violation, unless the weather excuses it.
    pub(super) fn is(&mut self, answer: &Answer, (status, code): Verdict) -> bool {
        let code = if answer.asked.starts_with("HEAD") { "" } else { code };
        let is_right = (answer.status, &*answer.code) == (status, code);
        if is_right {
            self.count("guarded answers");
        } else if !answer.is_trouble() || self.weather == Weather::Calm {
            let text = format!("{} is answered {} {}, not {status} {code}", answer.asked, answer.status, answer.code);
            self.violated("guarded-answer", text);
        }
        is_right
    }

    /// `got` stands in `answer` where `expected` must.
    pub(super) fn same<T: PartialEq + Debug>(&mut self, answer: &Answer, what: &str, got: T, expected: T) {
        if got != expected {
            self.violated("guarded-answer", format!("{}: {what} is {got:?}, not {expected:?}", answer.asked));
        }
    }
}

async fn whole_reply(client: &Client, request: &Request) -> Result<(u16, String, BTreeMap<String, String>, Bytes), crate::s3::Error> {
    let reply = client.send(request).await?;
    let text = |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let (status, headers) = (reply.status, reply.headers.iter().map(|(name, value)| (name.as_str().to_owned(), text(value))).collect());
    let body = reply.bytes(REPLY_BYTES_MAX).await?;
    let may_refuse = status >= 400 || request.method != "GET";
    let refusal = may_refuse.then(|| Element::parse(&body).ok()).flatten().filter(|root| root.name == "Error");
    Ok((status, refusal.map(|root| root.text_of("Code").to_owned()).unwrap_or_default(), headers, body))
}

/// A request for people, with the headers that shape its answer.
fn shown(request: &Request) -> String {
    let query: Vec<String> = request.query.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let shapes = |name: &str| name == "range" || (name.starts_with("x-amz-") && !name.ends_with("-md5") && !name.contains("checksum"));
    let headers: Vec<String> =
        request.headers.iter().filter(|(name, _)| shapes(name)).map(|(name, value)| format!("{name}: {value}")).collect();
    format!("{} {}?{} {headers:?}", request.method, request.path, query.join("&"))
}

/// `request` with this body and its checksum.
pub(super) fn with_bytes(request: Request, body: Bytes) -> Request {
    request.header(Checksum::Crc32.header(), Checksum::Crc32.of(&body)).source(body)
}

/// `request` about the subresource `what`, with a document.
pub(super) fn with_document(request: Request, what: &str, document: impl Into<String>) -> Request {
    with_bytes(request.query(what, ""), Bytes::from(document.into()))
}

/// The texts of a document, each with the names of the elements above it, sorted.
pub(super) fn leaves(element: &Element) -> Vec<String> {
    let of_child = |child: &Element| leaves(child).into_iter().map(|leaf| format!("{}/{leaf}", element.name)).collect::<Vec<_>>();
    let mut all: Vec<String> = element.children.iter().flat_map(of_child).collect();
    if all.is_empty() {
        all.push(format!("{}={}", element.name, element.text));
    }
    all.sort();
    all
}

/// [`leaves`] of a document of our own.
pub(super) fn leaves_of(document: &str) -> Vec<String> {
    leaves(&Element::parse(document.as_bytes()).expect("our documents are well-formed"))
}

/// Milliseconds since 1970 of a date in RFC 3339.
pub(super) fn date_ms(text: &str) -> Option<u64> {
    let at = ::time::OffsetDateTime::parse(text, &::time::format_description::well_known::Rfc3339).ok()?;
    u64::try_from(at.unix_timestamp_nanos() / 1_000_000).ok()
}

/// The inverse of [`date_ms`].
pub(super) fn date_text(ms: u64) -> String {
    format!("{}.{:03}Z", crate::s3::iso_date(ms / 1000 * 1000).trim_end_matches('Z'), ms % 1000)
}
