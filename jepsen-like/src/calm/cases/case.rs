//! [`Case`]: a request and what its answer must say. [`Place`]: the bucket that a topic's requests go to.

use std::time::Duration;

use futures::future::join_all;

use super::super::ask::{Answer, Calm};
use super::super::envelope;
use crate::s3::{Element, Request, Rewording, Tamper};

/// The key that each [`Place`] begins with, its bytes, and their ETag.
pub(super) const KEY: &str = "k";
pub(super) const DIGITS: &str = "0123456789";
pub(super) const ETAG: &str = "\"781e5e245d69b566979b86e28d23f2c7\"";
/// An ETag that nothing has.
pub(super) const OTHER_ETAG: &str = "\"00000000000000000000000000000000\"";
/// Stands for every error code.
pub(super) const ANY_CODE: &str = "*";
/// A pause before the end of a body, in which all requests that were sent with it arrive.
pub(super) const STALL: Duration = Duration::from_secs(4);
/// Characters of a text that a finding shows.
const SHOWN_CHARACTERS: usize = 200;

pub(super) struct Case {
    request: Request,
    status: u16,
    code: &'static str,
    headers: Vec<(String, String)>,
    texts: Vec<(String, String)>,
    body: Option<Vec<u8>>,
}

pub(super) fn refused(request: Request, status: u16, code: &'static str) -> Case {
    Case { request, status, code, headers: Vec::new(), texts: Vec::new(), body: None }
}

pub(super) fn answered(request: Request, status: u16) -> Case {
    refused(request, status, "")
}

pub(super) fn good(request: Request) -> Case {
    answered(request, 200)
}

pub(super) fn bad_argument(request: Request) -> Case {
    refused(request, 400, "InvalidArgument")
}

pub(super) fn bad_request(request: Request) -> Case {
    refused(request, 400, "InvalidRequest")
}

pub(super) fn bad_document(request: Request) -> Case {
    refused(request, 400, "MalformedXML")
}

pub(super) fn unsupported(request: Request) -> Case {
    refused(request, 501, "NotImplemented")
}

impl Case {
    /// The answer has this header. An empty value means that it is missing.
    pub(super) fn header(mut self, name: &str, value: impl ToString) -> Case {
        self.headers.push((name.to_owned(), value.to_string()));
        self
    }

    /// The document has these [`texts`] at `path`.
    pub(super) fn text(mut self, path: &str, value: impl ToString) -> Case {
        self.texts.push((path.to_owned(), value.to_string()));
        self
    }

    /// The error names this argument and its value.
    pub(super) fn argument(self, name: &str, value: &str) -> Case {
        self.text("ArgumentName", name).text("ArgumentValue", value)
    }

    pub(super) fn body(self, bytes: impl AsRef<[u8]>) -> Case {
        Case { body: Some(bytes.as_ref().to_vec()), ..self }
    }

    /// How `answer` differs, for people.
    fn faults(&self, answer: &Answer) -> Vec<String> {
        let is_coded = self.request.method != "HEAD" && self.code != ANY_CODE;
        if answer.status != self.status || (is_coded && answer.code != self.code) {
            let message = short(answer.xml().text_of("Message"));
            return vec![format!("it is {} {} ({message}), not {} {}", answer.status, answer.code, self.status, self.code)];
        }
        let root = answer.xml();
        let headers = self.headers.iter().map(|(name, right)| (name, answer.header(name).to_owned(), right));
        let elements = self.texts.iter().map(|(path, right)| (path, texts(&root, path), right));
        let differing = headers.chain(elements).filter(|(_, got, right)| got != *right);
        let mut faults: Vec<String> =
            differing.map(|(name, got, right)| format!("{name} is {:?}, not {:?}", short(&got), short(right))).collect();
        if self.body.as_ref().is_some_and(|body| *body != answer.body) {
            faults.push(format!("it has other bytes: {:?}", short(&String::from_utf8_lossy(&answer.body))));
        }
        faults.extend(envelope::faults(&self.request, answer));
        faults
    }
}

/// The texts of all elements at `path`, such as `Contents/Key`, with `|` between them.
pub(super) fn texts(root: &Element, path: &str) -> String {
    let mut found = vec![root];
    for name in path.split('/') {
        found = found.into_iter().flat_map(|element| &element.children).filter(|child| child.name == name).collect();
    }
    found.iter().map(|element| element.text.as_str()).collect::<Vec<_>>().join("|")
}

fn short(text: &str) -> String {
    text.chars().take(SHOWN_CHARACTERS).collect()
}

pub(super) fn tampered(mut request: Request, change: impl FnOnce(&mut Tamper)) -> Request {
    change(&mut request.tamper);
    request
}

/// `request`, changed after it was signed.
pub(super) fn reworded(request: Request, reword: Rewording) -> Request {
    tampered(request, |tamper| tamper.reword = Some(reword))
}

/// A topic's bucket. It begins with [`DIGITS`] under [`KEY`].
pub(super) struct Place {
    pub name: String,
}

impl Place {
    pub(super) async fn new(calm: &mut Calm, topic: &str) -> Place {
        let place = Place { name: calm.bucket(&format!("cases-{topic}")).await };
        calm.case(good(place.put(KEY, DIGITS)).header("etag", ETAG)).await;
        place
    }

    pub(super) fn object(&self, method: &str, key: &str) -> Request {
        Request::object(method, &self.name, key)
    }

    pub(super) fn get(&self, key: &str) -> Request {
        self.object("GET", key)
    }

    pub(super) fn put(&self, key: &str, body: &str) -> Request {
        self.object("PUT", key).source(body.to_owned())
    }

    /// A copy of [`KEY`].
    pub(super) fn copy_to(&self, key: &str) -> Request {
        self.object("PUT", key).header("x-amz-copy-source", format!("/{}/{KEY}", self.name))
    }

    pub(super) fn bucket(&self, method: &str) -> Request {
        Request::bucket(method, &self.name)
    }

    pub(super) fn setting(&self, method: &str, subresource: &str) -> Request {
        self.bucket(method).query(subresource, "")
    }

    /// DeleteObjects with these children of its document.
    pub(super) fn delete(&self, entries: &str) -> Request {
        self.setting("POST", "delete").source(format!("<Delete>{entries}</Delete>"))
    }

    /// No refused request has changed [`KEY`].
    pub(super) fn untouched(&self) -> Case {
        good(self.get(KEY)).body(DIGITS).header("etag", ETAG).header("x-amz-tagging-count", "")
    }

    /// Begin an upload of `key`, and return its id.
    pub(super) async fn begin(&self, calm: &mut Calm, key: &str) -> String {
        calm.case(good(self.object("POST", key).query("uploads", ""))).await.xml().text_of("UploadId").to_owned()
    }
}

impl Calm {
    /// Ask any gateway, and compare.
    pub(super) async fn case(&mut self, case: Case) -> Answer {
        let gateway = self.draws.one_of(self.gateways());
        self.case_of(gateway, case).await
    }

    pub(super) async fn case_of(&mut self, gateway: usize, case: Case) -> Answer {
        let answer = self.ask_of(gateway, &case.request).await;
        let faults = case.faults(&answer);
        if !faults.is_empty() {
            let sent = short(&format!("{:?} {:?}", case.request.headers, case.request.source));
            self.wrong(&answer, &format!("{}; it was sent with {sent}", faults.join("; ")));
        }
        answer
    }

    /// Send `request`, which stalls and then breaks off, so many times at once that some find no room. They must wait for the room that
    /// the others give back, so none may be told to slow down.
    pub(super) async fn crowd(&mut self, gateway: usize, request: &Request, count: usize) {
        let answers = join_all((0..count).map(|_| self.ask_of(gateway, request))).await;
        let refused = answers.iter().filter(|answer| answer.code == "SlowDown").count();
        if refused > 0 {
            self.wrong(&answers[0], &format!("of {count} such requests at once, {refused} are told to slow down"));
        }
    }

    /// One after another.
    pub(super) async fn cases(&mut self, cases: Vec<Case>) {
        for case in cases {
            self.case(case).await;
        }
    }
}
