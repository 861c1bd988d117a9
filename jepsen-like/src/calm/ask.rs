//! [`Calm`] sends requests, checks the replies, and remembers those that must not change.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use md5::{Digest, Md5};
use runtime::time::{self, Instant};

use super::{Borders, Site};
use crate::s3::{Client, Element, Error, REPLY_BYTES_MAX, Request};
use crate::workload::Draws;

/// The header that names a call, whose tries have one name.
const CALL: &str = "amz-sdk-invocation-id";
/// Longest wait for one reply.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Pause before a request is asked again of a cluster that was struck.
const PAUSE: Duration = Duration::from_millis(200);
/// Findings that are kept: what is broken for one request often is for many.
const FINDINGS_MAX: usize = 50;
/// Characters of a value that are shown.
const SHOWN_CHARACTERS: usize = 400;
/// Bodies up to this length are kept whole, to be shown where they differ; of longer ones the sum.
const KEPT_BYTES: usize = 4096;
/// Headers that are others in each answer, tell of other requests, or depend on a gateway's cache.
const FLEETING: [&str; 9] = [
    "connection",
    "date",
    "keep-alive",
    "server",
    "transfer-encoding",
    "x-amz-expiration",
    "x-amz-id-2",
    "x-amz-request-id",
    "x-keepstone-revision",
];

/// Asks requests whose answers are known.
pub struct Calm {
    clients: Vec<Client>,
    /// The gateway that is asked next.
    turn: usize,
    pub(super) borders: Borders,
    /// What the caller knows of the cluster's settings.
    pub site: Site,
    pub(super) draws: Draws,
    /// Numbers of contents that were made.
    contents: u64,
    found: Vec<Finding>,
    lasting: Vec<Request>,
    remembered: Vec<(Request, StableReply)>,
    /// Called when a change was answered.
    changed: Box<dyn Fn() + Send + Sync>,
    /// Calls that were named.
    calls: AtomicU64,
}

/// An answer that is not the right one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// Name of the check, in kebab-case.
    pub check: &'static str,
    /// Request, gateway, and what is wrong.
    pub text: String,
}

/// What came back.
#[derive(Clone, Debug, Default)]
pub(super) struct Answer {
    /// 0: no whole reply.
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
    /// The code of a refusal; why there is no whole reply.
    pub code: String,
    message: String,
    /// The request and its gateway, for people.
    asked: String,
}

/// What of an answer must stay.
#[derive(Clone, PartialEq, Eq, Debug)]
struct StableReply {
    status: u16,
    code: String,
    headers: BTreeMap<String, String>,
    body: String,
}

impl Answer {
    /// A header's value; empty if it is missing.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// The body as XML; an empty element if it is none.
    pub(super) fn xml(&self) -> Element {
        Element::parse(&self.body).unwrap_or_default()
    }

    pub(super) fn is_good(&self) -> bool {
        (200..300).contains(&self.status) && self.code.is_empty()
    }

    fn told(&self) -> StableReply {
        let headers = self.headers.iter().filter(|(name, _)| !FLEETING.contains(&name.as_str()));
        let body = match std::str::from_utf8(&self.body) {
            // Refusals name the request.
            _ if !self.is_good() => String::new(),
            Ok(text) if text.len() <= KEPT_BYTES => text.to_owned(),
            _ => format!("{} bytes with the MD5 {}", self.body.len(), hex::encode(Md5::digest(&self.body))),
        };
        StableReply {
            status: self.status,
            code: self.code.clone(),
            headers: headers.map(|(name, value)| (name.clone(), value.clone())).collect(),
            body,
        }
    }
}

impl Calm {
    /// Asks `clients`, one for each gateway, in turn. What is drawn follows from `seed`.
    pub fn new(clients: &[Client], borders: Borders, seed: u64) -> Calm {
        assert!(!clients.is_empty(), "at least one gateway is needed");
        Calm {
            clients: clients.iter().map(|client| client.with_timeout(TIMEOUT)).collect(),
            turn: 0,
            borders,
            site: Site::default(),
            draws: Draws::new(seed, "calm"),
            contents: 0,
            found: Vec::new(),
            lasting: Vec::new(),
            remembered: Vec::new(),
            changed: Box::new(|| ()),
            calls: AtomicU64::new(0),
        }
    }

    /// Call `changed` whenever a request that may have changed something was answered.
    pub fn on_change(self, changed: impl Fn() + Send + Sync + 'static) -> Calm {
        Calm { changed: Box::new(changed), ..self }
    }

    /// How many gateways there are.
    pub(super) fn gateways(&self) -> usize {
        self.clients.len()
    }

    /// The client of the next gateway.
    pub(super) fn client(&mut self) -> Client {
        self.turn = (self.turn + 1) % self.clients.len();
        self.clients[self.turn].clone()
    }

    /// What was wrong so far.
    pub fn findings(&self) -> &[Finding] {
        &self.found
    }

    /// A number that no other content has.
    pub(super) fn content_number(&mut self) -> u64 {
        self.contents += 1;
        // Apart from those of workloads, which are below 2^50.
        (1 << 60) + self.contents
    }

    /// One time in `times` nothing is asked for a while.
    pub(super) async fn pause(&mut self, times: u64) {
        if self.draws.once_in(times) {
            time::sleep(Duration::from_millis(self.draws.between(1, 4_000))).await;
        }
    }

    /// Ask the next gateway.
    async fn ask(&mut self, request: &Request) -> Answer {
        self.turn = (self.turn + 1) % self.clients.len();
        self.ask_of(self.turn, request).await
    }

    /// Ask one gateway, and judge nothing. Each call has a name of its own, as SDKs give it, unless `request` has one.
    pub(super) async fn ask_of(&self, gateway: usize, request: &Request) -> Answer {
        let client = &self.clients[gateway % self.clients.len()];
        let mut request = request.clone();
        if request.headers.iter().all(|(name, _)| name != CALL) {
            request = request.header(CALL, format!("calm-{}", self.calls.fetch_add(1, Ordering::Relaxed)));
        }
        let request = &request;
        let mut answer = Answer { asked: format!("{} of gateway {gateway}", shown(request)), ..Answer::default() };
        let reply = match client.send(request).await {
            Ok(reply) => reply,
            Err(error) => return answer.failed(&error),
        };
        let status = reply.status;
        answer.headers = reply
            .headers
            .iter()
            .map(|(name, value)| (name.as_str().to_owned(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
            .collect();
        match reply.bytes(REPLY_BYTES_MAX).await {
            Ok(body) => (answer.status, answer.body) = (status, body),
            Err(error) => return answer.failed(&error),
        }
        if !matches!(request.method.as_str(), "GET" | "HEAD") {
            (self.changed)();
        }
        // Complete and Copy may answer 200 first and then fail.
        let root = if status >= 400 || answer.header("content-type").ends_with("/xml") { answer.xml() } else { Element::default() };
        if root.name == "Error" {
            (answer.code, answer.message) = (root.text_of("Code").to_owned(), root.text_of("Message").to_owned());
        }
        answer
    }

    /// Ask what must succeed.
    pub(super) async fn good(&mut self, request: Request) -> Answer {
        self.turn = (self.turn + 1) % self.clients.len();
        self.good_of(self.turn, request).await
    }

    /// The same of one gateway, counted from any.
    pub(super) async fn good_of(&mut self, gateway: usize, request: Request) -> Answer {
        let answer = self.ask_of(gateway, &request).await;
        if !answer.is_good() {
            self.find("right-answer", format!("{} is answered {}", answer.asked, answer.end()));
        }
        answer
    }

    /// Ask what must be refused with this status and code. Replies to HEAD have no code.
    pub(super) async fn refused(&mut self, request: Request, status: u16, code: &str) -> Answer {
        let answer = self.ask(&request).await;
        let code = if request.method == "HEAD" { "" } else { code };
        if (answer.status, answer.code.as_str()) != (status, code) {
            self.find("right-answer", format!("{} is answered {}, not {status} {code}", answer.asked, answer.end()));
        }
        answer
    }

    /// Ask all gateways at the same moment: each must answer with this status and code, whatever it knows from before.
    pub(super) async fn everywhere(&mut self, request: &Request, status: u16, code: &str) -> Vec<Answer> {
        let answers = join_all((0..self.clients.len()).map(|gateway| self.ask_of(gateway, request))).await;
        let code = if request.method == "HEAD" { "" } else { code };
        for answer in &answers {
            if (answer.status, answer.code.as_str()) != (status, code) {
                self.find("right-answer", format!("{} is answered {}, not {status} {code}", answer.asked, answer.end()));
            }
        }
        answers
    }

    /// `got` stands in `answer` where `expected` must. One that was not good was told already.
    pub(super) fn same<T: PartialEq + Debug>(&mut self, answer: &Answer, what: &str, got: T, expected: T) {
        if got != expected && answer.status > 0 && answer.status < 500 {
            let short = |value: &T| format!("{value:?}").chars().take(SHOWN_CHARACTERS).collect::<String>();
            self.find("right-answer", format!("{}: {what} is {}, not {}", answer.asked, short(&got), short(&expected)));
        }
    }

    /// Something is wrong with `answer`.
    pub(super) fn wrong(&mut self, answer: &Answer, what: &str) {
        self.find("right-answer", format!("{}: {what}", answer.asked));
    }

    pub(super) fn find(&mut self, check: &'static str, text: String) {
        if self.found.len() < FINDINGS_MAX {
            self.found.push(Finding { check, text });
        }
    }

    /// `request` changes nothing, and what it asks for stays as it is from now on.
    pub(super) fn lasts(&mut self, request: Request) {
        self.lasting.push(request);
    }

    /// Keep the answers to all that lasts.
    pub(super) async fn remember(&mut self) {
        for request in std::mem::take(&mut self.lasting) {
            let answer = self.ask(&request).await;
            if answer.status == 0 || answer.status >= 500 {
                self.find("right-answer", format!("{} is answered {}", answer.asked, answer.end()));
            } else {
                self.remembered.push((request, answer.told()));
            }
        }
    }

    /// Ask once more for all that lasts, after something happened to the cluster, as `when` says: each answer must be what it was. Those
    /// that do not come, or fail, are asked for until `deadline`. Gateways that `serves` does not name are left out.
    pub async fn ask_again(&mut self, when: &str, serves: &[usize], deadline: Instant) {
        assert!(!serves.is_empty(), "at least one gateway is needed");
        for (number, (request, told)) in std::mem::take(&mut self.remembered).into_iter().enumerate() {
            let mut turn = number;
            let answer = loop {
                let answer = self.ask_of(serves[turn % serves.len()], &request).await;
                // Trouble passes; a server that failed in itself will not be right later.
                if (answer.status > 0 && answer.status <= 500) || time::now() >= deadline {
                    break answer;
                }
                turn += 1;
                time::sleep(PAUSE).await;
            };
            let now = answer.told();
            if now != told {
                self.find("lasting-answer", format!("{when}, {} has another answer: {}", answer.asked, now.difference(&told, &answer)));
            }
            self.remembered.push((request, told));
        }
    }
}

impl Answer {
    fn failed(mut self, error: &Error) -> Answer {
        (self.status, self.code) = (0, error.to_string());
        self
    }

    /// That the right answer did not come within `patience`, for people.
    pub(super) fn late(&self, patience: Duration) -> String {
        format!("{} is answered {} after {} s yet", self.asked, self.end(), patience.as_secs())
    }

    /// How it ended, for people.
    fn end(&self) -> String {
        match self.status {
            0 => self.code.clone(),
            status => format!("{status} {} {}", self.code, self.message).trim_end().to_owned(),
        }
    }
}

impl StableReply {
    /// What differs from `before`, for people.
    fn difference(&self, before: &StableReply, answer: &Answer) -> String {
        if (self.status, &self.code) != (before.status, &before.code) {
            return format!("{}, before {} {}", answer.end(), before.status, before.code);
        }
        let names = self.headers.keys().chain(before.headers.keys());
        let differs = |name: &&String| self.headers.get(*name) != before.headers.get(*name);
        match names.into_iter().find(differs) {
            Some(name) => format!("{name} is {:?}, before {:?}", self.headers.get(name), before.headers.get(name)),
            None => format!("the body is {:?}, before {:?}", self.body, before.body),
        }
    }
}

/// A request for people: what it asks, with the headers that shape its answer.
fn shown(request: &Request) -> String {
    let query: Vec<String> =
        request.query.iter().map(|(name, value)| if value.is_empty() { name.clone() } else { format!("{name}={value}") }).collect();
    let mark = if query.is_empty() { "" } else { "?" };
    let mut text = format!("{} {}{mark}{}", request.method, request.path, query.join("&"));
    let shapes =
        |name: &str| name == "range" || name.starts_with("if-") || name.starts_with("x-amz-copy-source") || name.ends_with("directive");
    for (name, value) in request.headers.iter().filter(|(name, _)| shapes(name)) {
        text.push_str(&format!(" [{name}: {value}]"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, headers: &[(&str, &str)], body: &str) -> Answer {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Answer { status, headers, body: Bytes::copy_from_slice(body.as_bytes()), ..Answer::default() }
    }

    #[test]
    fn an_answer_is_the_same_if_only_what_is_fleeting_differs() {
        let before = answer(200, &[("etag", "a"), ("date", "1")], "x").told();
        assert_eq!(answer(200, &[("etag", "a"), ("date", "2")], "x").told(), before);
        for other in [
            answer(200, &[("etag", "b")], "x"),
            answer(200, &[("etag", "a")], "y"),
            answer(206, &[("etag", "a")], "x"),
            answer(200, &[], "x"),
        ] {
            assert_ne!(other.told(), before);
            assert!(!other.told().difference(&before, &other).is_empty());
        }
    }

    #[test]
    fn a_request_is_shown_with_what_shapes_its_answer() {
        let request = Request::object("GET", "b", "k").query("versionId", "1").query("tagging", "").header("range", "bytes=0-1");
        assert_eq!(shown(&request), "GET /b/k?versionId=1&tagging [range: bytes=0-1]");
    }
}
