//! [`Gateways`]: asks the S3 ports by which settings they answer, and judges each answer.
//!
//! A *question* asks [whether a gateway has a domain](sim::domain_question), and is signed with a root key. A 403 tells that the key is
//! not in force.

use super::history::History;
use crate::cluster::PATIENCE;
use crate::cluster::backup::soon;
use crate::{Verdict, demand};
use jepsen_like::s3::{Client, Credentials, Error};
use rand::RngExt;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use runtime::time::{now, sleep};
use runtime::tls::Pem;
use sim::cluster::Cluster;
use sim::domain_question::{has_domain, store_objects};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

const CERTIFIED_NAME: &str = "s3.test";
const ANSWER_WAIT: Duration = Duration::from_secs(3);
/// So short that a question is among the first requests at a port that has just opened.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause between two drawn questions to one gateway.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// What an S3 port must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Port {
    Plain,
    Tls,
    Closed,
}

/// What the operator has done so far, and what the gateways have confirmed.
pub(super) struct Ledger {
    pub domains: History,
    pub keys: History,
    /// By machine.
    pub ports: Vec<Port>,
    /// The domains are numbered from 0.
    pub domain_count: usize,
    /// The pairs by their numbers. That of a rotation is missing until the command has answered.
    pub pairs: BTreeMap<usize, Credentials>,
}

pub(super) struct Gateways {
    /// By machine: a plain client and one with TLS. They keep their connections, which must not keep old settings.
    clients: Vec<[Client; 2]>,
    ledger: Mutex<Ledger>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Answer {
    ByHost,
    ByPath,
    KeyRefused,
}

/// In the form of the simulator's stand-in for TLS.
pub(super) fn pem() -> Pem {
    Pem { chain: format!("7 0 {} {CERTIFIED_NAME}", u64::MAX), key: "7".to_owned() }
}

impl Gateways {
    pub(super) fn new(cluster: &Cluster, ledger: Ledger) -> Gateways {
        let clients_of = |index| {
            let plain = cluster.client(index).with_timeout(ANSWER_WAIT);
            let secure = plain.with_tls(CERTIFIED_NAME, pem().chain);
            [plain, secure]
        };
        Gateways { clients: (0..cluster.machines.len()).map(clients_of).collect(), ledger: Mutex::new(ledger) }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("nothing panics under this lock")
    }

    /// Stores the two objects that questions read, through the first machine.
    pub(super) async fn store_objects(&self) -> Verdict {
        let (_, key) = self.newest(0);
        let client = self.client(&self.ledger(), 0, key);
        store_objects(&client, soon()).await
    }

    /// Runs `work` while all machines get drawn questions.
    pub(super) async fn watch(&self, cluster: &Cluster, work: impl Future<Output = Verdict>) -> Verdict {
        let mut askers = Vec::new();
        for index in 0..self.clients.len() {
            askers.push(self.keep_asking(index, cluster.next_stream("questions")));
        }
        runtime::select! {
            verdict = work => verdict,
            wrong = futures::future::try_join_all(askers) => wrong.map(drop),
        }
    }

    /// Ends only with a wrong answer.
    async fn keep_asking(&self, index: usize, mut random: ChaCha12Rng) -> Verdict {
        loop {
            let (mut domain, mut key) = self.newest(index);
            {
                let ledger = self.ledger();
                match random.random_range(0..4) {
                    0 => domain = random.random_range(0..ledger.domain_count),
                    1 => key = *ledger.pairs.keys().choose(&mut random).expect("the founders have a pair"),
                    2 => domain = ledger.domains.confirmation(index).value,
                    _ => {}
                }
            }
            self.ask(index, domain, key).await?;
            sleep(PAUSE_MAX.mul_f64(random.random())).await;
        }
    }

    /// Waits until the machine `index` answers by the newest values.
    pub(super) async fn await_newest(&self, index: usize) -> Verdict {
        let (domain, key) = self.newest(index);
        self.ask_until(index, domain, key, |answer| answer == Answer::ByHost).await
    }

    /// Gets an answer of the machine `index` for each domain and each pair that the drill has ever used.
    pub(super) async fn ask_all(&self, index: usize) -> Verdict {
        let (newest_domain, newest_key) = self.newest(index);
        let domain_count = self.ledger().domain_count;
        let keys = Vec::from_iter(self.ledger().pairs.keys().copied());
        for domain in 0..domain_count {
            self.ask_until(index, domain, newest_key, |_| true).await?;
        }
        for key in keys {
            self.ask_until(index, newest_domain, key, |_| true).await?;
        }
        Ok(())
    }

    async fn ask_until(&self, index: usize, domain: usize, key: usize, is_wanted: fn(Answer) -> bool) -> Verdict {
        let deadline = soon();
        loop {
            let answer = self.ask(index, domain, key).await?;
            if answer.is_some_and(is_wanted) {
                return Ok(());
            }
            demand(now() < deadline, || {
                format!("after {PATIENCE:?}, node {} still answers domain {domain} and root key {key} with {answer:?}", index + 1)
            })?;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// One question. `None` if the outcome shows nothing about the settings.
    async fn ask(&self, index: usize, domain: usize, key: usize) -> Result<Option<Answer>, String> {
        let (client, port, domain_before, key_before) = {
            let ledger = self.ledger();
            (self.client(&ledger, index, key), ledger.ports[index], ledger.domains.confirmation(index), ledger.keys.confirmation(index))
        };
        let outcome = has_domain(&client, domain).await;
        let ledger = self.ledger();
        let node = index + 1;
        let answer = match outcome {
            // The operator has restarted the node with other files meanwhile.
            _ if ledger.ports[index] != port => return Ok(None),
            Err(Error::Unsent(_) | Error::Unknown(_)) => return Ok(None),
            other if port == Port::Closed => {
                return Err(format!("node {node} must not begin to serve plain HTTP beside a certificate, but it answers {other:?}"));
            }
            Err(Error::Refused { status: 500.., .. }) => return Ok(None),
            Err(error) if matches!(error.code(), Some("SignatureDoesNotMatch" | "InvalidAccessKeyId")) => Answer::KeyRefused,
            Ok(true) => Answer::ByHost,
            Ok(false) => Answer::ByPath,
            other => return Err(format!("node {node} answers domain {domain} and root key {key} with {other:?}, not with an object")),
        };
        let seen = format!("node {node} answers domain {domain} and root key {key} with {answer:?}");
        let by_key = ledger.keys.judge(key_before, key, answer != Answer::KeyRefused);
        by_key.map_err(|allowed| format!("{seen}, but its root key must be one of {allowed:?}"))?;
        if answer != Answer::KeyRefused {
            let by_domain = ledger.domains.judge(domain_before, domain, answer == Answer::ByHost);
            by_domain.map_err(|allowed| format!("{seen}, but its domain must be one of {allowed:?}"))?;
        }
        Ok(Some(answer))
    }

    /// The newest domain of the machine `index`, and its newest root key whose pair is known.
    fn newest(&self, index: usize) -> (usize, usize) {
        let ledger = self.ledger();
        let key = Some(ledger.keys.newest(index)).filter(|key| ledger.pairs.contains_key(key));
        (ledger.domains.newest(index), key.unwrap_or(ledger.keys.confirmation(index).value))
    }

    fn client(&self, ledger: &Ledger, index: usize, key: usize) -> Client {
        self.clients[index][usize::from(ledger.ports[index] == Port::Tls)].with_credentials(ledger.pairs[&key].clone())
    }
}
