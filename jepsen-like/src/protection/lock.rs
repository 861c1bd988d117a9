//! Clients lock versions, and then try to delete them and to weaken their locks, in a bucket whose lifecycle expires everything. A version
//! must stay until cluster time reaches its date, and must be free afterwards.

use super::trial::{Answer, Trial, header, with_body};
use crate::s3::{Client, Element, Error, Request, iso_date};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::ops::Range;
use std::time::Duration;

const BUCKET: &str = "locked";
const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
const WORKERS: usize = 4;
const PAUSE: Duration = Duration::from_millis(400);
/// A step of cluster time is known to the trial within this.
const TIME_KNOWN_WITHIN: Duration = Duration::from_secs(5);
/// After the last fault, all retentions have passed within this.
const FREE_WITHIN: Duration = Duration::from_mins(5);

/// Those of each worker. So the requests about one version never overlap, unless an answer is lost.
pub(super) struct Versions([Vec<Version>; WORKERS]);

/// A version with the weakest lock that it can have.
#[derive(Debug)]
struct Version {
    key: String,
    id: String,
    mode: &'static str,
    until_ms: u64,
    /// Each date that it was given, with the time of that request. The first made the version.
    dates: Vec<(Range<Instant>, u64)>,
    held: bool,
    /// A bypass of its Governance retention was sent, and may take effect at any time.
    bypassed: bool,
}

impl Versions {
    pub(super) async fn begin(trial: &Trial) -> Result<Versions, Error> {
        trial.insist(&Request::bucket("PUT", BUCKET).header("x-amz-bucket-object-lock-enabled", "true")).await?;
        trial.insist(&with_body(Request::bucket("PUT", BUCKET).query("lifecycle", ""), RULES.to_owned())).await?;
        Ok(Versions(Default::default()))
    }

    pub(super) async fn work(&mut self, trial: &Trial, until: Instant) {
        let working = self.0.iter_mut().enumerate().map(|(worker, versions)| async move {
            let mut random = trial.random("locks", worker);
            while time::now() < until {
                let client = &trial.clients[random.random_range(0..trial.clients.len())];
                versions.retain_mut(|version| version.outlasts_restore(trial));
                if versions.is_empty() || random.random_bool(0.12) {
                    versions.extend(Version::put(trial, client, &mut random).await);
                } else {
                    let index = random.random_range(0..versions.len());
                    if versions[index].strike(trial, client, &mut random).await {
                        versions.swap_remove(index);
                    }
                }
                time::sleep(PAUSE).await;
            }
        });
        futures::future::join_all(working).await;
    }

    pub(super) async fn end(&mut self, trial: &Trial) -> Result<(), Error> {
        self.0.iter_mut().for_each(|versions| versions.retain_mut(|version| version.outlasts_restore(trial)));
        let versions: Vec<&Version> = self.0.iter().flatten().collect();
        for version in &versions {
            match trial.insist(&version.request("GET")).await {
                Err(error) if error.status() == Some(404) => version.gave_way(trial, version.held, "is gone").await,
                Err(error) => return Err(error),
                Ok(_) if version.held => {
                    let off = "<LegalHold><Status>OFF</Status></LegalHold>".to_owned();
                    trial.insist(&with_body(version.request("PUT").query("legal-hold", ""), off)).await?;
                }
                Ok(_) => {}
            }
        }
        let deadline = time::now() + FREE_WITHIN;
        for version in versions {
            while let Err(error) = trial.insist(&version.request("DELETE")).await {
                if time::now() >= deadline {
                    trial.violated("lock-ends", format!("{version:?} at cluster time {}: {error}", (trial.cluster_time_ms)()));
                    return Ok(());
                }
                time::sleep(Duration::from_secs(2)).await;
            }
            version.gave_way(trial, false, "was deleted").await;
        }
        Ok(())
    }
}

impl Version {
    async fn put(trial: &Trial, client: &Client, random: &mut ChaCha12Rng) -> Option<Version> {
        let (key, until_ms) = (format!("locked-{}", random.random_range(0..4)), draw_date(trial, random));
        let (mode, held) = (if random.random() { "COMPLIANCE" } else { "GOVERNANCE" }, random.random_bool(0.2));
        let request = Request::object("PUT", BUCKET, &key)
            .header("x-amz-object-lock-mode", mode)
            .header("x-amz-object-lock-retain-until-date", iso_date(until_ms))
            .header("x-amz-object-lock-legal-hold", if held { "ON" } else { "OFF" });
        let begun = time::now();
        let answer = client.call_whole(&with_body(request, "content".to_owned())).await;
        let (headers, _) = answer.inspect_err(|error| failed(trial, error)).ok()?;
        trial.count("versions locked");
        let dates = vec![(begun..time::now(), until_ms)];
        Some(Version { key, id: header(&headers, "x-amz-version-id").to_owned(), mode, until_ms, dates, held, bypassed: false })
    }

    /// False if a restore may have lost it. Otherwise it goes back to the weakest date that the backup may have.
    fn outlasts_restore(&mut self, trial: &Trial) -> bool {
        while let Some((_, undone_ms)) = self.dates.pop_if(|(when, _)| (trial.is_undone)(when)) {
            let Some((_, earlier_ms)) = self.dates.last() else { return false };
            self.until_ms = self.until_ms.min(undone_ms).min(*earlier_ms);
        }
        true
    }

    /// One request about it. Returns whether it is gone.
    async fn strike(&mut self, trial: &Trial, client: &Client, random: &mut ChaCha12Rng) -> bool {
        let bypass = random.random_bool(0.1);
        self.bypassed |= bypass && self.mode == "GOVERNANCE";
        let changing = if bypass { client.with_header("x-amz-bypass-governance-retention", "true") } else { client.clone() };
        let deleted = match random.random_range(0..5) {
            0 => client.call_whole(&self.request("GET")).await.map(|_| false),
            1 => changing.call_whole(&self.request("DELETE")).await.map(|_| true),
            2 => {
                let document = format!("<Delete><Object><Key>{}</Key><VersionId>{}</VersionId></Object></Delete>", self.key, self.id);
                let answer = changing.call_whole(&with_body(Request::bucket("POST", BUCKET).query("delete", ""), document)).await;
                answer.map(|(_, body)| Element::parse(&body).is_ok_and(|root| root.child("Deleted").is_some()))
            }
            turn => {
                // Mostly shorter, so that retentions pass while faults strike.
                let until_ms = if turn == 3 && random.random_bool(0.3) { draw_date(trial, random) } else { self.until_ms - 1000 };
                self.retain(trial, &changing, until_ms).await.map(|_| false)
            }
        };
        match &deleted {
            Ok(false) => {}
            Ok(true) => self.gave_way(trial, self.held, "was deleted").await,
            Err(error) if error.status() == Some(404) => self.gave_way(trial, self.held, "is gone").await,
            Err(error) if error.code() == Some("AccessDenied") => trial.count("refusals by locks"),
            Err(error) => failed(trial, error),
        }
        deleted.unwrap_or_else(|error| error.status() == Some(404))
    }

    async fn retain(&mut self, trial: &Trial, client: &Client, until_ms: u64) -> Answer {
        let document =
            format!("<Retention><Mode>{}</Mode><RetainUntilDate>{}</RetainUntilDate></Retention>", self.mode, iso_date(until_ms));
        let begun = time::now();
        let answer = client.call_whole(&with_body(self.request("PUT").query("retention", ""), document)).await?;
        self.dates.push((begun..time::now(), until_ms));
        if until_ms < self.until_ms {
            self.gave_way(trial, false, "got an earlier date").await;
        }
        self.until_ms = until_ms;
        Ok(answer)
    }

    /// Something happened to it that a retention forbids. `held`: a legal hold forbids it too.
    async fn gave_way(&self, trial: &Trial, held: bool, what: &str) {
        let is_retained = || !self.bypassed && (trial.cluster_time_ms)() < self.until_ms;
        if is_retained() {
            time::sleep(TIME_KNOWN_WITHIN).await;
        }
        if held || is_retained() {
            trial.violated("locked-version-stays", format!("{self:?} {what} by cluster time {}", (trial.cluster_time_ms)()));
        }
    }

    fn request(&self, method: &str) -> Request {
        Request::object(method, BUCKET, &self.key).query("versionId", &*self.id)
    }
}

/// A whole second in the near future.
fn draw_date(trial: &Trial, random: &mut ChaCha12Rng) -> u64 {
    ((trial.cluster_time_ms)() / 1000 + random.random_range(20..90)) * 1000
}

fn failed(trial: &Trial, error: &Error) {
    // To a gateway whose clock is ahead, a date may lie in the past.
    if error.code() != Some("InvalidArgument") {
        trial.failed("a request about a lock", error);
    }
}
