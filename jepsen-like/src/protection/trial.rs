//! [`Trial`]: the cluster as these workloads see it, and what they have found so far.

use crate::s3::{Checksum, Client, Credentials, Error, Request};
use crate::violation::Violation;
use bytes::Bytes;
use protocol::ClassName;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// The longest wait for one answer.
const ANSWER_WAIT: Duration = Duration::from_secs(4);
/// The same for a request that is repeated until it is decided.
const INSIST_WAIT: Duration = Duration::from_secs(12);
/// How long a cluster without faults may withhold an answer.
const INSIST_FOR: Duration = Duration::from_secs(60);

pub(super) type Answer = Result<(http::HeaderMap, Bytes), Error>;

/// Identities beside the owner of the buckets. Their own policies allow everything.
#[derive(Clone)]
pub struct Callers {
    /// A user of the owner's account.
    pub member: Credentials,
    /// A user of another account.
    pub neighbour: Credentials,
    /// That account's 12 digits.
    pub neighbour_account: String,
}

/// The result of a workload.
#[derive(Default)]
pub struct Findings {
    pub violations: Vec<Violation>,
    /// How many answers of each kind were judged.
    pub tally: BTreeMap<String, usize>,
}

/// What only a simulation knows of a cluster.
pub struct TierView {
    /// The length of a day.
    pub day: Duration,
    /// The classes of the volumes that hold the blobs of a key.
    pub places: Box<PlacesOfKey>,
    /// Whether the drives that are not lost are enough for the slots of a class. If not, nothing moves into it.
    pub fits: Box<dyn Fn(ClassName) -> bool + Send + Sync>,
}

type IsUndone = dyn Fn(&Range<Instant>) -> bool + Send + Sync;
type PlacesOfKey = dyn Fn(&str) -> BTreeSet<ClassName> + Send + Sync;

/// What a workload runs against.
pub struct Trial {
    pub(super) clients: Vec<Client>,
    pub(super) callers: Callers,
    pub(super) cluster_time_ms: Box<dyn Fn() -> u64 + Send + Sync>,
    pub(super) tiers: Option<TierView>,
    pub(super) is_undone: Box<IsUndone>,
    seed: u64,
    findings: Mutex<Findings>,
}

impl Trial {
    /// `clients` has the owner's client of each gateway. `cluster_time_ms` must not come from a gateway, and may be a moment late.
    pub fn new(clients: &[Client], callers: Callers, seed: u64, cluster_time_ms: impl Fn() -> u64 + Send + Sync + 'static) -> Trial {
        let clients = clients.iter().map(|client| client.with_timeout(ANSWER_WAIT)).collect();
        Trial {
            clients,
            callers,
            cluster_time_ms: Box::new(cluster_time_ms),
            tiers: None,
            is_undone: Box::new(|_| false),
            seed,
            findings: Mutex::default(),
        }
    }

    /// The workload of tiers needs this.
    pub fn with_tiers(self, view: TierView) -> Trial {
        Trial { tiers: Some(view), ..self }
    }

    /// `is_undone` says whether a metadata restore may have taken back a request that ran at that time. Only the workload of locks asks.
    pub fn with_restores(self, is_undone: impl Fn(&Range<Instant>) -> bool + Send + Sync + 'static) -> Trial {
        Trial { is_undone: Box::new(is_undone), ..self }
    }

    pub(super) fn random(&self, purpose: &str, worker: usize) -> ChaCha12Rng {
        runtime::seeded::stream_for(self.seed, purpose, worker as u64, 0)
    }

    /// Sends `request` through one gateway after another, until one decides it.
    pub(super) async fn insist(&self, request: &Request) -> Answer {
        insist(&self.clients, request).await
    }

    pub(super) fn violated(&self, check: &str, text: String) {
        locked(&self.findings).violations.push(Violation::new(check, text));
    }

    /// A valid request failed. Only trouble of the cluster excuses that.
    pub(super) fn failed(&self, what: &str, error: &Error) {
        match error.status() {
            Some(500) => self.violated("no-failure-in-itself", format!("{what}: {error}")),
            Some(..500 | 501) if error.code() != Some("RequestTimeout") => {
                self.violated("sound-request-refused", format!("{what}: {error}"))
            }
            _ => {}
        }
    }

    pub(super) fn count(&self, what: &str) {
        *locked(&self.findings).tally.entry(what.to_owned()).or_default() += 1;
    }

    pub(super) fn into_findings(self) -> Findings {
        std::mem::take(&mut locked(&self.findings))
    }
}

/// As [`Trial::insist`], through these clients.
pub(super) async fn insist(clients: &[Client], request: &Request) -> Answer {
    let (deadline, mut turn) = (time::now() + INSIST_FOR, 0);
    loop {
        match clients[turn % clients.len()].with_timeout(INSIST_WAIT).call_whole(request).await {
            Err(error) if error.status().is_none_or(|status| status > 500) && time::now() < deadline => turn += 1,
            answer => return answer,
        }
        time::sleep(Duration::from_millis(500)).await;
    }
}

/// `request` with this body and its checksum, which S3 demands of documents and of locked objects.
pub(super) fn with_body(request: Request, body: String) -> Request {
    request.header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes())).source(body)
}

/// Empty if it is missing.
pub(super) fn header<'a>(headers: &'a http::HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}
