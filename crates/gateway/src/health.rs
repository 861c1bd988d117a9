//! Health checks for load balancers and process supervisors: `GET /health/live` and `GET /health/ready`. They need no signature, and answer
//! only 200 or 503.
//!
//! A bucket may be called `health`. So only a request without signature, query and virtual host is a health check. If that bucket is
//! public, the checks hide its keys `live` and `ready` from such requests.

mod cluster;

pub(crate) use cluster::{Ability, ClusterProbe};

use futures::future::join;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header, request};
use protocol::{GroupId, Lineages};
use runtime::sync::watch;
use runtime::task::spawn;
use runtime::time::{Instant, now, since};
use s3s::{Body, HttpResponse};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::gate::target::Hosts;
use crate::stopping::{OrderlyStop, StopPhase};

/// An answer is cached for this long, so more checks do not mean more load on the cluster.
const FRESH: Duration = Duration::from_secs(1);
/// The longest wait for a reply from a partition or the root group. An election fits into it, and load balancers wait as long.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Partitions that are asked at a time.
const ASKED_MAX: usize = 8;

/// The kind of health check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Question {
    /// The process answers.
    Live,
    /// Objects can be read here.
    Ready,
}

/// Knows whether objects can be read.
pub struct Health {
    metadata: metadata::Client,
    partitions: Vec<GroupId>,
    control: Option<control::Client>,
    latest: CachedAnswer,
    probe: Option<Arc<ClusterProbe>>,
    latest_of_reads: CachedAnswer,
    latest_of_writes: CachedAnswer,
    pub(crate) stop: OrderlyStop,
    pub(crate) is_closed: watch::Sender<bool>,
    is_private: AtomicBool,
}

/// One answer for all checks that arrive at about the same time.
#[derive(Default)]
struct CachedAnswer(watch::Sender<AnswerState>);

#[derive(Clone, Copy, Default)]
struct AnswerState {
    last: Option<(Instant, bool)>,
    is_asked: bool,
}

impl Question {
    /// The health check at this path, if any.
    pub fn at(path: &str) -> Option<Question> {
        match path {
            "/health/live" => Some(Question::Live),
            "/health/ready" => Some(Question::Ready),
            _ => None,
        }
    }

    /// The health check that a request on the S3 port asks for. `None`: it is an S3 request.
    pub(crate) fn of(head: &request::Parts, hosts: &Hosts) -> Option<Question> {
        Question::at(head.uri.path()).filter(|_| may_be_check(head, hosts))
    }
}

/// Whether the request has the form of a health check, whatever its path.
pub(crate) fn may_be_check(head: &request::Parts, hosts: &Hosts) -> bool {
    matches!(head.method, Method::GET | Method::HEAD) && is_unsigned(&head.uri, &head.headers) && !is_of_bucket(&head.headers, hosts)
}

fn is_unsigned(uri: &Uri, headers: &HeaderMap) -> bool {
    uri.query().is_none() && !headers.contains_key(header::AUTHORIZATION)
}

pub(crate) fn is_of_bucket(headers: &HeaderMap, hosts: &Hosts) -> bool {
    headers.get(header::HOST).and_then(|host| host.to_str().ok()).is_some_and(|host| hosts.bucket(host).is_some())
}

impl Health {
    /// Of a gateway whose objects are recorded in `partitions`.
    pub fn new(metadata: metadata::Client, partitions: &Lineages) -> Health {
        // An evenly spaced sample.
        let apart = partitions.len().div_ceil(ASKED_MAX).max(1);
        let partitions = partitions.without_children().iter().step_by(apart).copied().collect();
        Health {
            metadata,
            partitions,
            control: None,
            latest: CachedAnswer::default(),
            probe: None,
            latest_of_reads: CachedAnswer::default(),
            latest_of_writes: CachedAnswer::default(),
            stop: OrderlyStop::default(),
            is_closed: Default::default(),
            is_private: AtomicBool::new(false),
        }
    }

    /// Ready only while the root group answers too. Without it, a gateway serves only what it has cached.
    pub fn with_root(self, control: control::Client) -> Health {
        Health { control: Some(control), ..self }
    }

    pub(crate) fn with_probe(self, probe: ClusterProbe) -> Health {
        Health { probe: Some(Arc::new(probe)), ..self }
    }

    /// Lets clients in, if the gateway [started closed](crate::Settings::starts_closed).
    pub fn open(&self) {
        self.is_closed.send_replace(false);
    }

    /// Lets in only an operator's commands, such as an import, for as long as the gateway runs. All other requests get 503.
    pub fn open_privately(&self) {
        self.is_private.store(true, Ordering::SeqCst);
        self.open();
    }

    pub(crate) fn is_private(&self) -> bool {
        self.is_private.load(Ordering::SeqCst)
    }

    /// Waits until clients are let in.
    pub(crate) async fn opened(&self) {
        let _ = self.is_closed.subscribe().wait_for(|is_closed| !is_closed).await;
    }

    /// Yes or no.
    pub async fn answer(&self, question: Question) -> StatusCode {
        let takes_clients = !*self.is_closed.borrow() && !self.stop.has_reached(StopPhase::Unready);
        match question {
            Question::Live => StatusCode::OK,
            Question::Ready if takes_clients && self.is_ready().await => StatusCode::OK,
            Question::Ready => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Yes if this gateway is ready, and the whole cluster has the `ability`.
    pub(crate) async fn answer_for_cluster(&self, ability: Ability) -> StatusCode {
        let readiness = self.answer(Question::Ready).await;
        let Some(probe) = self.probe.clone().filter(|_| readiness.is_success()) else { return readiness };
        let latest = match ability {
            Ability::Reads => &self.latest_of_reads,
            Ability::Writes => &self.latest_of_writes,
        };
        let ask = move || async move { probe.has(ability).await.unwrap_or(false) };
        if latest.or_ask(ask).await { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
    }

    /// Whether the root group and any partition answer a linearizable read, so this gateway reaches their majorities. One partition
    /// without quorum does not make the gateway useless for the others.
    async fn is_ready(&self) -> bool {
        let (metadata, partitions) = (&self.metadata, &self.partitions);
        let ask =
            || join(answers(metadata.clone(), partitions.clone()), root_answers(self.control.clone())).map(|both| both == (true, true));
        self.latest.or_ask(ask).await
    }
}

async fn root_answers(control: Option<control::Client>) -> bool {
    let Some(control) = control else { return true };
    control.standing(now() + REPLY_TIMEOUT).await.is_ok()
}

async fn answers(metadata: metadata::Client, partitions: Vec<GroupId>) -> bool {
    let until = now() + REPLY_TIMEOUT;
    let asked = partitions.iter().map(|partition| metadata.garbage(*partition, None, 0, until));
    let mut answers = asked.collect::<FuturesUnordered<_>>();
    while let Some(answer) = answers.next().await {
        if answer.is_ok() {
            return true;
        }
    }
    false
}

impl CachedAnswer {
    /// The last answer while it is fresh, else that of `ask`, which must end by itself.
    async fn or_ask<F: Future<Output = bool> + Send + 'static>(&self, ask: impl FnOnce() -> F) -> bool {
        let begins = self.0.send_if_modified(|known| {
            let is_fresh = known.last.is_some_and(|(at, _)| since(at) < FRESH);
            let begins = !is_fresh && !known.is_asked;
            known.is_asked |= begins;
            begins
        });
        if begins {
            let (asked, latest) = (ask(), self.0.clone());
            // In its own task. If a caller that hangs up cancelled it, each such caller would cause a new query.
            spawn(async move {
                let is_ready = asked.await;
                let last = Some((now(), is_ready));
                latest.send_replace(AnswerState { last, is_asked: false });
            })
            .detach();
        }
        let mut answers = self.0.subscribe();
        let known = answers.wait_for(|known| !known.is_asked).await;
        known.is_ok_and(|known| known.last.is_some_and(|(_, is_ready)| is_ready))
    }
}

/// The status is all that is said.
pub(crate) fn response(status: StatusCode) -> HttpResponse {
    let mut response = HttpResponse::new(Body::empty());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    fn asked(method: &str, uri: &str, headers: &[(&str, &str)]) -> Option<Question> {
        let mut request = Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Question::of(&request.body(()).unwrap().into_parts().0, &Hosts::new(&["s3.test".into()]))
    }

    #[cfg(not(madsim))] // On the real executor.
    #[test]
    fn callers_that_do_not_wait_for_the_answer_leave_it_to_the_next() {
        use runtime::time::{sleep, timeout};
        use std::sync::atomic::{AtomicUsize, Ordering};

        runtime::process::block_on(async {
            let (latest, asked) = (CachedAnswer::default(), Arc::new(AtomicUsize::new(0)));
            let ask = || {
                let asked = asked.clone();
                async move {
                    asked.fetch_add(1, Ordering::Relaxed);
                    sleep(Duration::from_millis(100)).await;
                    true
                }
            };
            for _ in 0..5 {
                assert!(timeout(Duration::from_millis(5), latest.or_ask(ask)).await.is_err());
            }
            assert!(latest.or_ask(ask).await && latest.or_ask(ask).await);
            assert_eq!(asked.load(Ordering::Relaxed), 1);
        });
    }

    #[test]
    fn a_bucket_called_health_stays_in_reach() {
        assert_eq!(asked("GET", "/health/live", &[("host", "s3.test")]), Some(Question::Live));
        assert_eq!(asked("HEAD", "/health/ready", &[]), Some(Question::Ready));
        for (method, uri, headers) in [
            ("GET", "/health/live", [("authorization", "AWS4-HMAC-SHA256 ...")]),
            ("GET", "/health/live", [("host", "photos.s3.test")]),
            ("GET", "/health/live?X-Amz-Signature=0", [("host", "s3.test")]),
            ("PUT", "/health/live", [("host", "s3.test")]),
            ("GET", "/health/live/", [("host", "s3.test")]),
            ("GET", "/health", [("host", "s3.test")]),
        ] {
            assert_eq!(asked(method, uri, &headers), None, "{method} {uri}");
        }
    }
}
