//! Creates, rotates, disables and removes identities under faults, using the production commands on a separate machine. After the
//! documented delay, every gateway must refuse revoked keys and accept valid ones.

use crate::violation::Violation;
use control::IDENTITY_AGE_MAX;
use jepsen_like::s3::{Client, Credentials, Request};
use node_operator::operator::{IssuedKeys, Operator};
use runtime::side;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// How long the cluster has to obey, and a little more: the clocks of gateways may be somewhat slow.
const BOUND: Duration = IDENTITY_AGE_MAX.saturating_add(Duration::from_secs(1));
/// Between two commands of the operator.
const PAUSE: Duration = Duration::from_millis(1200);
/// The longest that one of them may take.
const COMMAND: Duration = Duration::from_secs(8);
/// Between two questions to one gateway.
const ASK_PAUSE: Duration = Duration::from_millis(300);
const ASK: Duration = Duration::from_secs(8);
/// How long the operator works where nothing strikes: each command has its turn.
const CALM: Duration = Duration::from_secs(10);
/// Identities that stand at a time.
const STANDING_MAX: usize = 8;
/// Of those that were ended, so many are asked for in the end.
const ENDED_ASKED: usize = 16;
/// After the last fault all gateways obey within this.
const OBEY_WITHIN: Duration = Duration::from_secs(60);

/// How a secret key stands, since which simulated nanosecond.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SecretState {
    Good(u64),
    Ended(u64),
    /// A command is under way, or its outcome is not known.
    Unknown,
}

/// Every secret key that was issued, and how often gateways said what.
#[derive(Default)]
pub(crate) struct Book {
    keys: Mutex<Vec<(Credentials, SecretState)>>,
    said: Mutex<BTreeMap<&'static str, usize>>,
}

impl Book {
    /// Note a new secret key. Whether its identity is enabled follows from what was asked for, not from the reply.
    fn issue(&self, issued: &IssuedKeys, enabled: bool) -> usize {
        let credentials = Credentials::new(&*issued.identity.access_key, &*issued.secret_key);
        let mut keys = self.keys();
        keys.push((credentials, if enabled { good() } else { ended() }));
        keys.len() - 1
    }

    fn set(&self, index: usize, standing: SecretState) {
        self.keys()[index].1 = standing;
    }

    /// The next identity to try. Alternates between one revoked for longer than the bound, and any.
    fn choose(&self, turn: usize) -> Option<(usize, Credentials)> {
        let keys = self.keys();
        let long_ended =
            |standing: &SecretState| matches!(standing, SecretState::Ended(since) if side::elapsed_ns() >= since + nanos(BOUND));
        let ended: Vec<usize> = (0..keys.len()).filter(|index| turn.is_multiple_of(2) && long_ended(&keys[*index].1)).collect();
        // The youngest first: the others were asked for already.
        let index = match ended.len() {
            0 if keys.is_empty() => return None,
            0 => turn / 2 % keys.len(),
            count => ended[count - 1 - turn / 2 % count],
        };
        Some((index, keys[index].0.clone()))
    }

    /// Whether `said` at some time since `began` breaks the promise.
    fn judge(&self, index: usize, gateway: usize, said: AuthVerdict, began: u64) -> Option<Violation> {
        let keys = self.keys();
        let (credentials, standing) = &keys[index];
        let long = |since: u64| began >= since + nanos(BOUND);
        let text = |what: &str, since: u64| {
            let ago = Duration::from_nanos(side::elapsed_ns() - since);
            format!(
                "the gateway of node {} {what} {} although that is settled since {} s",
                gateway + 1,
                credentials.access_key,
                ago.as_secs()
            )
        };
        match (said, *standing) {
            (AuthVerdict::Taken, SecretState::Ended(since)) if long(since) => {
                Some(Violation::new("ended-identity-refused", text("takes the former secret key of", since)))
            }
            (AuthVerdict::Refused, SecretState::Good(since)) if long(since) => {
                Some(Violation::new("good-identity-served", text("refuses", since)))
            }
            _ => None,
        }
    }

    /// Valid and recently revoked identities, with the expected verdicts.
    fn settled(&self) -> Vec<(Credentials, AuthVerdict)> {
        let keys = self.keys();
        let row = |index: usize, said| (keys[index].0.clone(), said);
        let good =
            (0..keys.len()).filter(|index| matches!(keys[*index].1, SecretState::Good(_))).map(|index| row(index, AuthVerdict::Taken));
        let ended = (0..keys.len()).rev().filter(|index| matches!(keys[*index].1, SecretState::Ended(_)));
        good.chain(ended.take(ENDED_ASKED).map(|index| row(index, AuthVerdict::Refused))).collect()
    }

    fn keys(&self) -> MutexGuard<'_, Vec<(Credentials, SecretState)>> {
        self.keys.lock().expect("nothing panics under this lock")
    }

    fn count(&self, said: AuthVerdict) {
        let what = match said {
            AuthVerdict::Taken => "requests of identities taken",
            AuthVerdict::Refused => "requests of identities refused",
            AuthVerdict::Nothing => return,
        };
        *self.said.lock().expect("nothing panics under this lock").entry(what).or_default() += 1;
    }

    /// How often gateways said what.
    pub(crate) fn tally(&self) -> BTreeMap<String, usize> {
        let said = self.said.lock().expect("nothing panics under this lock");
        said.iter().map(|(what, count)| (what.to_string(), *count)).collect()
    }
}

fn good() -> SecretState {
    SecretState::Good(side::elapsed_ns())
}

fn ended() -> SecretState {
    SecretState::Ended(side::elapsed_ns())
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("less than centuries")
}

/// One that stands, by the number of its present secret key.
struct LiveIdentity {
    access_key: String,
    key: usize,
    enabled: bool,
}

/// The operator's work until `until`. A command of unknown outcome ends what is known of its identity.
pub(crate) async fn work(operator: Operator, book: Arc<Book>, until: Instant) {
    let mut owned: Vec<LiveIdentity> = Vec::new();
    for step in 0_usize.. {
        if time::now() >= until {
            return;
        }
        let deadline = time::now() + COMMAND;
        // The one that is changed, the oldest ones first in turns; `None`: another is made.
        // Another order each time: a disabled one is rotated, too.
        let what = (step + step / 6) % 6;
        let chosen = match what {
            0 | 2 if owned.len() < STANDING_MAX => None,
            _ if owned.len() < 2 => None,
            _ => Some(owned.remove(0)),
        };
        match chosen {
            None => {
                if let Ok(issued) = operator.create_identity("simulated", deadline).await {
                    owned.push(LiveIdentity {
                        access_key: issued.identity.access_key.clone(),
                        key: book.issue(&issued, true),
                        enabled: true,
                    });
                }
            }
            Some(one) => {
                let (key, before) = (one.key, book.keys()[one.key].1);
                book.set(key, SecretState::Unknown);
                match what {
                    1 => {
                        if let Ok(issued) = operator.rotate_identity(&one.access_key, deadline).await {
                            book.set(key, ended());
                            owned.push(LiveIdentity { key: book.issue(&issued, one.enabled), ..one });
                        }
                    }
                    3 | 4 => {
                        let enabled = !one.enabled;
                        if operator.set_identity_enabled(&one.access_key, enabled, deadline).await.is_ok() {
                            book.set(key, if enabled { good() } else { ended() });
                            owned.push(LiveIdentity { enabled, ..one });
                        }
                    }
                    5 => {
                        if operator.remove_identity(&one.access_key, deadline).await.is_ok() {
                            // One that was ended before stays so.
                            book.set(key, if matches!(before, SecretState::Ended(_)) { before } else { ended() });
                        }
                    }
                    _ => {
                        book.set(key, before);
                        owned.push(one);
                    }
                }
            }
        }
        time::sleep(PAUSE).await;
    }
}

/// A gateway's verdict on a request's credentials.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AuthVerdict {
    Taken,
    Refused,
    /// It cannot be reached, or cannot say.
    Nothing,
}

/// Ask with a request that is refused for itself as soon as its sender is known, by a gateway alone.
async fn ask(client: &Client, credentials: &Credentials) -> AuthVerdict {
    let request = Request::bucket("PUT", "not-a-bucket-s3alias").timeout(ASK);
    match client.with_credentials(credentials.clone()).call_whole(&request).await.map_err(|error| error.code().map(str::to_owned)) {
        Err(Some(code)) if code == "InvalidBucketName" => AuthVerdict::Taken,
        Err(Some(code)) if code == "InvalidAccessKeyId" || code == "SignatureDoesNotMatch" => AuthVerdict::Refused,
        _ => AuthVerdict::Nothing,
    }
}

/// Ask all gateways until `until`.
pub(crate) async fn watch(clients: &[Client], book: &Book, until: Instant) -> Vec<Violation> {
    let watching = clients.iter().enumerate().map(async |(gateway, client)| {
        let mut found = Vec::new();
        for turn in 0.. {
            if time::now() >= until {
                break;
            }
            if turn % 5 == 4 {
                // Each is another one: nothing that is remembered of one helps with the next.
                let stranger = Credentials::new(format!("KSSTRANGER{turn:08}"), "secret of a stranger");
                if ask(client, &stranger).await == AuthVerdict::Taken {
                    let text = format!("the gateway of node {} takes {}", gateway + 1, stranger.access_key);
                    found.push(Violation::new("stranger-refused", text));
                }
            } else if let Some((index, credentials)) = book.choose(turn) {
                let began = side::elapsed_ns();
                let said = ask(client, &credentials).await;
                book.count(said);
                found.extend(book.judge(index, gateway, said, began));
            }
            crate::fail_fast::offer(&found);
            time::sleep(ASK_PAUSE).await;
        }
        found
    });
    futures::future::join_all(watching).await.into_iter().flatten().collect()
}

/// Nothing strikes: some are made and ended, and every gateway obeys.
pub(crate) async fn in_the_calm(operator: Operator, clients: &[Client]) -> Vec<Violation> {
    let book = Arc::<Book>::default();
    work(operator, book.clone(), time::now() + CALM).await;
    ends(clients, &book).await
}

/// All is healed: every gateway takes exactly the valid identities.
pub(crate) async fn ends(clients: &[Client], book: &Book) -> Vec<Violation> {
    let deadline = time::now() + OBEY_WITHIN;
    loop {
        let mut found = Vec::new();
        for (gateway, client) in clients.iter().enumerate() {
            for (credentials, expected) in book.settled() {
                let said = ask(client, &credentials).await;
                if said != expected {
                    let check = if expected == AuthVerdict::Taken { "good-identity-served" } else { "ended-identity-refused" };
                    let text =
                        format!("the gateway of node {} in the end: {said:?}, not {expected:?}: {}", gateway + 1, credentials.access_key);
                    found.push(Violation::new(check, text));
                }
            }
        }
        if found.is_empty() || time::now() >= deadline {
            return found;
        }
        time::sleep(ASK_PAUSE).await;
    }
}
