//! The owner keeps changing the policies of some buckets, while three other callers ask every gateway. Each verdict must be that of a
//! policy which held lately.

use super::policy::{ASKS, Ask, CALLERS, Caller, Policy, Succession};
use super::trial::{Answer, Trial, insist, locked, with_body};
use crate::s3::{Auth, Client, Error, Request};
use futures::future::join_all;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::sync::Mutex;
use std::time::Duration;

const BUCKETS: usize = 4;
/// How long a gateway that is cut off may obey a former policy, and a second for slow clocks.
const STALE_MAX: Duration = Duration::from_secs(31);
/// The same where nothing is wrong.
const CALM_STALE_MAX: Duration = Duration::from_millis(5100);
const ASK_PAUSE: Duration = Duration::from_millis(600);

pub(super) struct Buckets(Vec<Bucket>);

struct Bucket {
    name: String,
    made: Instant,
    policies: Mutex<Succession>,
}

impl Buckets {
    pub(super) async fn begin(trial: &Trial) -> Result<Buckets, Error> {
        let mut buckets = Vec::new();
        for number in 0..BUCKETS {
            let bucket = Bucket { name: format!("permitted-{number}"), made: time::now(), policies: Mutex::default() };
            trial.insist(&Request::bucket("PUT", &bucket.name)).await?;
            for key in ["a/key", "b/key"] {
                trial.insist(&Request::object("PUT", &bucket.name, key).source("content")).await?;
            }
            buckets.push(bucket);
        }
        Ok(Buckets(buckets))
    }

    pub(super) async fn work(&self, trial: &Trial, until: Instant) {
        let working = self.0.iter().enumerate().map(|(number, bucket)| async move {
            let changing = async {
                let mut random = trial.random("policies", number);
                while time::now() < until {
                    bucket.change(trial, &mut random).await;
                    time::sleep_until(until.min(time::now() + Duration::from_secs(random.random_range(2..45)))).await;
                }
            };
            let asking = (0..trial.clients.len()).map(|gateway| async move {
                let mut random = trial.random(&bucket.name, gateway);
                while time::now() < until {
                    let (caller, ask) = (CALLERS[random.random_range(0..CALLERS.len())], ASKS[random.random_range(0..ASKS.len())]);
                    let (client, request) = bucket.request(trial, gateway, caller, ask);
                    let since = time::since(bucket.made).saturating_sub(STALE_MAX);
                    if let Err(error) = bucket.judge(trial, gateway, (caller, ask), since, client.call_whole(&request).await) {
                        trial.failed(&format!("{ask:?} of {caller:?}"), &error);
                    }
                    time::sleep(ASK_PAUSE).await;
                }
            });
            futures::join!(changing, join_all(asking));
        });
        join_all(working).await;
    }

    /// One more change, which every gateway must obey within the shorter bound.
    pub(super) async fn end(&self, trial: &Trial) -> Result<(), Error> {
        let mut random = trial.random("last policies", 0);
        for bucket in &self.0 {
            bucket.change(trial, &mut random).await;
        }
        time::sleep(CALM_STALE_MAX).await;
        for gateway in 0..trial.clients.len() {
            let bucket = &self.0[gateway % BUCKETS];
            for caller in CALLERS {
                for ask in ASKS {
                    let (client, request) = bucket.request(trial, gateway, caller, ask);
                    let answer = insist(&[client], &request).await;
                    bucket.judge(trial, gateway, (caller, ask), time::since(bucket.made), answer)?;
                }
            }
        }
        Ok(())
    }
}

impl Bucket {
    async fn change(&self, trial: &Trial, random: &mut ChaCha12Rng) {
        let policy = Policy::draw(random);
        let request = match policy.document(&self.name, &trial.callers.neighbour_account) {
            Some(document) => with_body(Request::bucket("PUT", &self.name), document),
            None => Request::bucket("DELETE", &self.name),
        };
        let first = random.random_range(0..trial.clients.len());
        for client in trial.clients[first..].iter().chain(&trial.clients[..first]) {
            // A change of unknown outcome explains its verdicts for ever. So it goes to a gateway that reaches the root group.
            if client.list_buckets().await.is_ok() {
                locked(&self.policies).sent(policy);
                return match client.call_whole(&request.query("policy", "")).await {
                    Ok(_) => locked(&self.policies).acknowledged(time::since(self.made)),
                    Err(error) => trial.failed("a change of policy", &error),
                };
            }
        }
    }

    fn request(&self, trial: &Trial, gateway: usize, caller: Caller, ask: Ask) -> (Client, Request) {
        let request = match ask {
            Ask::Locate => Request::bucket("GET", &self.name).query("location", ""),
            Ask::List => Request::bucket("GET", &self.name),
            Ask::ReadA => Request::object("GET", &self.name, "a/key"),
            Ask::ReadB => Request::object("GET", &self.name, "b/key"),
            Ask::WriteB => Request::object("PUT", &self.name, "b/key").source("content"),
            Ask::Miss => Request::object("GET", &self.name, "a/missing"),
        };
        let client = &trial.clients[gateway];
        match caller {
            Caller::Anonymous => (client.clone(), request.auth(Auth::Anonymous)),
            Caller::Member => (client.with_credentials(trial.callers.member.clone()), request),
            Caller::Neighbour => (client.with_credentials(trial.callers.neighbour.clone()), request),
        }
    }

    /// Returns the error of an answer that is no verdict.
    fn judge(&self, trial: &Trial, gateway: usize, (caller, ask): (Caller, Ask), since: Duration, answer: Answer) -> Result<(), Error> {
        let allowed = match answer {
            Ok(_) => true,
            Err(error) if ask == Ask::Miss && error.code() == Some("NoSuchKey") => true,
            Err(error) if error.code() == Some("AccessDenied") => false,
            Err(error) => return Err(error),
        };
        let (check, verdict) = if allowed { ("forbidden-is-refused", "allowed") } else { ("permitted-is-served", "denied") };
        trial.count(&format!("requests {verdict}"));
        if !locked(&self.policies).explains(since, caller, ask, allowed) {
            let (node, ago) = (gateway + 1, (time::since(self.made) - since).as_secs());
            trial.violated(
                check,
                format!("node {node} {verdict} {ask:?} of {caller:?} in {}, as no policy of the last {ago} s does", self.name),
            );
        }
        Ok(())
    }
}
