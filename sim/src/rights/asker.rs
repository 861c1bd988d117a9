//! [`Asker`] sends the requests of one topic under any signature, and judges the answers.
//!
//! Always holds: after a wrong answer, or a change of unknown outcome, the topic's model is in doubt, and nothing more is sent.

use crate::violation::Violation;
use jepsen_like::s3::{Auth, Client, Credentials, Element, REPLY_BYTES_MAX, Request};
use jepsen_like::workload::Draws;
use node_operator::operator::Operator;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// Every gateway obeys a change within 5 s.
const OBEYED: Duration = Duration::from_millis(5500);
/// How long a request is repeated that gets 503 or no answer.
const PATIENCE: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);

/// A status and an error code.
pub type Outcome = (u16, &'static str);
pub const OK: Outcome = (200, "");
pub const DONE: Outcome = (204, "");
pub const DENIED: Outcome = (403, "AccessDenied");
pub const UNKNOWN_KEY: Outcome = (403, "InvalidAccessKeyId");
pub const INVALID: Outcome = (400, "InvalidArgument");
pub const MALFORMED_XML: Outcome = (400, "MalformedXML");
pub const UNSUPPORTED: Outcome = (501, "NotImplemented");

/// What a request is signed with.
#[derive(Clone, Debug)]
pub enum Signer {
    Anonymous,
    /// The identity in the nodes' own files.
    Node,
    Key(Credentials),
    /// With the session token.
    Session(Credentials, String),
}

/// What came back. Status 0: nothing.
#[derive(Clone, Default)]
pub struct Answer {
    pub status: u16,
    pub code: String,
    pub body: String,
    pub xml: Element,
    headers: BTreeMap<String, String>,
    asked: String,
}

impl Answer {
    /// Empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// The text at this path below the document's root; empty if there is none.
    pub fn text(&self, path: &[&str]) -> &str {
        path.iter().try_fold(&self.xml, |element, name| element.child(name)).map_or("", |element| &element.text)
    }

    /// Replies to HEAD have no code.
    pub fn is(&self, (status, code): Outcome) -> bool {
        self.status == status && (self.code == code || self.asked.starts_with("HEAD"))
    }

    fn stable(&self) -> (u16, &str, &str) {
        (self.status, &self.code, if self.status == 200 { &self.body } else { "" })
    }
}

pub struct Asker {
    pub topic: &'static str,
    pub operator: Arc<Operator>,
    pub draws: Draws,
    /// The only gateway that is asked, which knows its own changes at once. `None`: any.
    pub pinned: Option<usize>,
    /// What a finding says beside the request.
    pub note: String,
    clients: Vec<Client>,
    is_in_doubt: bool,
    found: Vec<Violation>,
    lasting: Vec<(Signer, Request, Answer)>,
}

impl Asker {
    pub fn new(topic: &'static str, operator: Arc<Operator>, clients: &[Client], seed: u64) -> Asker {
        Asker {
            topic,
            operator,
            draws: Draws::new(seed, &format!("rights {topic}")),
            pinned: None,
            note: String::new(),
            clients: clients.iter().map(|client| client.with_timeout(TIMEOUT)).collect(),
            is_in_doubt: false,
            found: Vec::new(),
            lasting: Vec::new(),
        }
    }

    pub fn one<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.draws.one_of(choices.len())].clone()
    }

    /// Up to `count` of `all`, in a drawn order.
    pub fn some<T>(&mut self, count: usize, all: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut left: Vec<T> = all.into_iter().collect();
        (0..count.min(left.len())).map(|_| left.swap_remove(self.draws.one_of(left.len()))).collect()
    }

    pub fn pin(&mut self) -> usize {
        *self.pinned.insert(self.draws.one_of(self.clients.len()))
    }

    /// Wait until every gateway obeys all changes so far, and ask any of them from then on.
    pub async fn settle(&mut self) {
        self.pinned = None;
        if !self.is_in_doubt {
            time::sleep(OBEYED).await;
        }
    }

    /// A client of any gateway.
    pub fn client(&mut self) -> Client {
        self.clients[self.draws.one_of(self.clients.len())].clone()
    }

    pub fn client_of(&self, gateway: usize) -> Client {
        self.clients[gateway].clone()
    }

    /// Judges only that an answer comes.
    pub async fn ask(&mut self, signer: &Signer, request: &Request) -> Answer {
        let deadline = time::now() + PATIENCE;
        while !self.is_in_doubt {
            let gateway = self.pinned.unwrap_or_else(|| self.draws.one_of(self.clients.len()));
            let answer = send(&self.clients[gateway], signer, request).await;
            if !matches!(answer.status, 0 | 503) {
                return answer;
            }
            if time::now() >= deadline {
                self.find("right-verdict", &answer, "no answer but trouble");
            }
            // A call of STS changes nothing.
            if !matches!(request.method.as_str(), "GET" | "HEAD" | "OPTIONS") && request.path != "/" {
                self.give_up();
            }
            time::sleep(PAUSE).await;
        }
        Answer::default()
    }

    pub async fn expect(&mut self, signer: &Signer, request: Request, outcome: Outcome) -> Answer {
        self.expect_any(signer, request, &[outcome]).await
    }

    pub async fn expect_any(&mut self, signer: &Signer, request: Request, outcomes: &[Outcome]) -> Answer {
        let answer = self.ask(signer, &request).await;
        if !outcomes.iter().any(|outcome| answer.is(*outcome)) {
            self.wrong(&answer, &format!("expected {outcomes:?}"));
        }
        answer
    }

    /// One after another. A finding names the row, as rows may differ only in their bodies.
    pub async fn expect_all(&mut self, signer: &Signer, cases: Vec<(Request, Outcome)>) {
        for (row, (request, outcome)) in cases.into_iter().enumerate() {
            let answer = self.ask(signer, &request).await;
            if !answer.is(outcome) {
                self.wrong(&answer, &format!("expected {outcome:?} in row {row} of its table"));
            }
        }
    }

    /// As [`Asker::expect`], and the answer must be the same after the last fault.
    pub async fn expect_for_good(&mut self, signer: &Signer, request: Request, outcome: Outcome) -> Answer {
        let answer = self.expect(signer, request.clone(), outcome).await;
        self.lasts(signer, request, &answer);
        answer
    }

    pub fn lasts(&mut self, signer: &Signer, request: Request, answer: &Answer) {
        self.lasting.push((signer.clone(), request, answer.clone()));
    }

    pub fn same<T: PartialEq + Debug>(&mut self, answer: &Answer, what: &str, got: T, expected: T) {
        if got != expected {
            self.wrong(answer, &format!("{what} is {got:?}, not {expected:?}"));
        }
    }

    pub fn wrong(&mut self, answer: &Answer, what: &str) {
        self.find("right-verdict", answer, what);
    }

    /// The result of an operator's command that must succeed.
    pub fn done<T>(&mut self, what: &str, result: Result<T, control::Error>) -> Option<T> {
        match &result {
            Err(error) if is_trouble(error) => self.give_up(),
            Err(error) => self.violated("operator-obeyed", format!("{what} fails: {error}")),
            Ok(_) => {}
        }
        result.ok().filter(|_| !self.is_in_doubt)
    }

    /// The result of an operator's command that breaks a rule.
    pub fn refused<T>(&mut self, what: &str, result: Result<T, control::Error>) {
        match result {
            Err(error) if is_trouble(&error) => self.give_up(),
            Err(_) => {}
            Ok(_) => self.violated("operator-obeyed", format!("{what} is not refused")),
        }
    }

    /// A change has an unknown outcome.
    pub fn give_up(&mut self) {
        self.is_in_doubt = true;
    }

    pub async fn ask_again(&mut self, when: &str, serves: &[usize]) {
        self.note = when.to_owned();
        for (signer, request, before) in std::mem::take(&mut self.lasting) {
            self.pinned = Some(self.one(serves));
            let answer = self.ask(&signer, &request).await;
            if answer.stable() != before.stable() {
                self.find("lasting-verdict", &answer, &format!("before it was {:?}", before.stable()));
            }
        }
        self.pinned = None;
    }

    pub(super) fn into_findings(self) -> Vec<Violation> {
        self.found
    }

    fn find(&mut self, check: &str, answer: &Answer, what: &str) {
        let (asked, status, body) = (&answer.asked, answer.status, answer.body.chars().take(400).collect::<String>());
        self.violated(check, format!("{asked} is answered {status} {body}: {what}. {}", self.note));
    }

    fn violated(&mut self, check: &str, text: String) {
        if !std::mem::replace(&mut self.is_in_doubt, true) {
            self.found.push(Violation::new(check, format!("{}: {text}", self.topic)));
        }
    }
}

/// The deadline of an operator's command.
pub fn soon() -> Instant {
    time::now() + TIMEOUT
}

fn is_trouble(error: &control::Error) -> bool {
    matches!(error, control::Error::Unavailable(_) | control::Error::Unknown(_) | control::Error::Busy)
}

/// One try.
pub async fn send(client: &Client, signer: &Signer, request: &Request) -> Answer {
    let asked = format!("{} {} {:?} {:?} at {}", request.method, request.path, request.query, request.headers, client.endpoint());
    let (client, request) = match (signer, request.clone()) {
        (Signer::Anonymous, request) => (client.clone(), request.auth(Auth::Anonymous)),
        (Signer::Node, request) => (client.clone(), request),
        (Signer::Key(keys), request) => (client.with_credentials(keys.clone()), request),
        (Signer::Session(keys, token), request) if !matches!(request.auth, Auth::Query { .. }) => {
            (client.with_credentials(keys.clone()), request.header("x-amz-security-token", token))
        }
        (Signer::Session(keys, token), request) => (client.with_credentials(keys.clone()), request.query("X-Amz-Security-Token", token)),
    };
    let failed = |error: jepsen_like::s3::Error| Answer { body: error.to_string(), asked: asked.clone(), ..Answer::default() };
    let reply = match client.send(&request).await {
        Ok(reply) => reply,
        Err(error) => return failed(error),
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (status, headers) = (reply.status, reply.headers.iter().map(|(name, value)| (name.to_string(), text(value.as_bytes()))).collect());
    let body = match reply.bytes(REPLY_BYTES_MAX).await {
        Ok(body) => body,
        Err(error) => return failed(error),
    };
    let xml = Element::parse(&body).unwrap_or_default();
    // STS wraps its errors.
    let error = if xml.name == "ErrorResponse" { xml.child("Error") } else { Some(&xml).filter(|xml| xml.name == "Error") };
    let code = error.map_or("", |error| error.text_of("Code")).to_owned();
    // Complete and Copy may answer 200 first and then fail.
    let status = if matches!(code.as_str(), "ServiceUnavailable" | "SlowDown") { 503 } else { status };
    Answer { status, code, body: text(&body), xml, headers, asked }
}
