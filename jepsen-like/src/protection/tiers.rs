//! Clients read some versions of INTELLIGENT_TIERING and leave others alone. Each must keep its class and bytes, and lie in the volumes
//! of the tier that its reads and its lock call for. STANDARD_IA and GLACIER_IR have volumes of their own, and GLACIER_IR promises less.

use super::trial::{TierView, Trial, header, with_body};
use crate::s3::{Client, Error, Request};
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use protocol::ClassName::{self, GlacierIr, Standard, StandardIa};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::collections::BTreeSet;
use std::time::Duration;

const BUCKET: &str = "tiered";
const CLASS: &str = "x-amz-storage-class";
const TIERED: &str = "INTELLIGENT_TIERING";
const QUERY: &str = "<SelectObjectContentRequest><Expression>SELECT * FROM S3Object LIMIT 1</Expression><ExpressionType>SQL</ExpressionType>\
    <InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization></SelectObjectContentRequest>";
const BYTES_MIN: usize = 128 << 10;
const PAUSE: Duration = Duration::from_secs(2);
/// A walk may use a cluster time that is two steps old.
const TIME_LAG_MS: u64 = 20_000;
/// A version that is read more often than this stays warm, even if a few notes are lost.
const READ_GAP_MS_MAX: u64 = 45_000;
/// Without faults, a version moves within this time after its days are over, or after its read.
const MOVED_WITHIN: Duration = Duration::from_secs(180);

/// All are written before the first fault.
pub(super) struct TieredVersions(Vec<TieredVersion>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Habit {
    /// It gets only requests that are no access, until it is cold. Then it is read once.
    Idle,
    /// The same, but it is the source of a copy.
    Copied,
    /// The same, but it gets a legal hold.
    LockedLate,
    Locked,
    /// One byte too small.
    Small,
    Busy,
    /// It is read when it has begun to move.
    Waking,
}

struct TieredVersion {
    key: String,
    habit: Habit,
    body: Bytes,
    /// Cluster time before its write, and before its last read that succeeded.
    written_ms: u64,
    read_ms: u64,
}

impl TieredVersions {
    pub(super) async fn begin(trial: &Trial) -> Result<TieredVersions, Error> {
        use Habit::{Busy, Copied, Idle, Locked, LockedLate, Small, Waking};
        trial.insist(&Request::bucket("PUT", BUCKET).header("x-amz-bucket-object-lock-enabled", "true")).await?;
        // Ages need a beginning.
        let deadline = time::now() + MOVED_WITHIN;
        while (trial.cluster_time_ms)() == 0 && time::now() < deadline {
            time::sleep(PAUSE).await;
        }
        let mut versions = Vec::new();
        for (index, habit) in [Idle, Idle, Copied, LockedLate, Locked, Small, Busy, Waking, Waking, Waking].into_iter().enumerate() {
            versions
                .push(TieredVersion::write(trial, format!("tiered-{habit:?}-{index}"), habit, &mut trial.random("tiers", index)).await?);
        }
        Ok(TieredVersions(versions))
    }

    pub(super) async fn work(&mut self, trial: &Trial, until: Instant) {
        let working = self.0.iter_mut().enumerate().map(|(index, version)| async move {
            let mut random = trial.random("visits of tiers", index);
            while time::now() < until {
                let client = &trial.clients[random.random_range(0..trial.clients.len())];
                if let Err(error) = version.visit(trial, client, &mut random).await {
                    trial.failed("a request about a tiered version", &error);
                }
                time::sleep(PAUSE).await;
            }
        });
        join_all(working).await;
    }

    pub(super) async fn end(&mut self, trial: &Trial) -> Result<(), Error> {
        let ending: Vec<_> = self.0.iter().map(|version| version.end(trial)).collect();
        try_join_all(ending).await.map(drop)
    }
}

impl TieredVersion {
    async fn write(trial: &Trial, key: String, habit: Habit, random: &mut ChaCha12Rng) -> Result<TieredVersion, Error> {
        let bytes = if habit == Habit::Small { BYTES_MIN - 1 } else { BYTES_MIN + random.random_range(0..3_usize) * 20_000 };
        let body: Bytes = (0..bytes).map(|at| if at % 64 == 63 { b'\n' } else { random.random_range(b'a'..=b'z') }).collect();
        let (client, written_ms, is_encrypted) = (&trial.clients[0], (trial.cluster_time_ms)(), random.random_bool(0.3));
        let version = TieredVersion { key, habit, body, written_ms, read_ms: written_ms };
        let first = |method| {
            let request = version.request(method).header(CLASS, TIERED);
            if is_encrypted { request.header("x-amz-server-side-encryption", "AES256") } else { request }
        };
        if random.random_bool(0.4) {
            let upload = client.create_upload_with(first("POST")).await?;
            let part = version.request("PUT").query("uploadId", &*upload).query("partNumber", "1").source(version.body.clone());
            let part = client.put_with(part).await?;
            client.complete_upload_with(version.request("POST"), &upload, &[(1, part.etag)]).await?;
        } else {
            trial.insist(&first("PUT").source(version.body.clone())).await?;
        }
        if habit == Habit::Locked {
            trial.insist(&version.hold()).await?;
        }
        Ok(version)
    }

    async fn visit(&mut self, trial: &Trial, client: &Client, random: &mut ChaCha12Rng) -> Result<(), Error> {
        let now_ms = (trial.cluster_time_ms)();
        if self.habit == Habit::Busy && now_ms > self.read_ms + READ_GAP_MS_MAX {
            self.habit = Habit::Waking;
        }
        let is_cold = self.places(trial).iter().any(|class| *class != Standard);
        if self.habit == Habit::Busy || (self.habit == Habit::Waking && is_cold && random.random_bool(0.3)) {
            let (headers, body) = client.call_whole(&self.request("GET").uncached()).await?;
            self.judge(trial, &headers, Some(&body));
            trial.count(if is_cold { "reads of cold versions" } else { "reads of warm versions" });
            self.read_ms = now_ms;
        } else {
            self.judge(trial, &client.call_whole(&self.request("HEAD")).await?.0, None);
        }
        Ok(())
    }

    async fn end(&self, trial: &Trial) -> Result<(), Error> {
        let coldest = match self.habit {
            Habit::Busy => return self.read(trial, &self.key).await,
            Habit::Small => Standard,
            Habit::Locked => StandardIa,
            _ => GlacierIr,
        };
        let deadline = time::now() + view(trial).day * 91 + MOVED_WITHIN;
        while self.places(trial) != BTreeSet::from([coldest]) {
            if !(view(trial).fits)(coldest) {
                return self.read(trial, &self.key).await;
            }
            if time::now() >= deadline {
                trial.violated("tier-as-read", format!("{} is in {:?}, not in {coldest}", self.key, self.places(trial)));
                return Ok(());
            }
            // Neither is an access.
            self.judge(trial, &trial.insist(&self.request("HEAD")).await?.0, None);
            trial.insist(&self.request("POST").query("select", "").query("select-type", "2").source(QUERY)).await?;
            time::sleep(5 * PAUSE).await;
        }
        trial.count("versions in their last tier");
        let copy = format!("copy-of-{}", self.key);
        match self.habit {
            Habit::LockedLate => _ = trial.insist(&self.hold()).await?,
            Habit::Copied => {
                let request = Request::object("PUT", BUCKET, &copy).header("x-amz-copy-source", format!("/{BUCKET}/{}", self.key));
                trial.insist(&request.header(CLASS, TIERED)).await?;
                self.read(trial, &copy).await?;
            }
            _ => self.read(trial, &self.key).await?,
        }
        let warmest = if self.habit == Habit::LockedLate { StandardIa } else { Standard };
        let deadline = time::now() + MOVED_WITHIN;
        while self.places(trial).iter().any(|class| *class > warmest) && (view(trial).fits)(warmest) {
            if time::now() >= deadline {
                trial.violated("tier-as-read", format!("{} stays in {:?} after its read or lock", self.key, self.places(trial)));
                return Ok(());
            }
            time::sleep(PAUSE / 2).await;
        }
        self.read(trial, &self.key).await
    }

    async fn read(&self, trial: &Trial, key: &str) -> Result<(), Error> {
        let (headers, body) = trial.insist(&Request::object("GET", BUCKET, key).uncached()).await?;
        self.judge(trial, &headers, Some(&body));
        Ok(())
    }

    fn judge(&self, trial: &Trial, headers: &http::HeaderMap, body: Option<&Bytes>) {
        if header(headers, CLASS) != TIERED {
            trial.violated("tier-as-read", format!("{} shows the class `{}`", self.key, header(headers, CLASS)));
        }
        if body.is_some_and(|body| *body != self.body) {
            trial.violated("tier-as-read", format!("{} has other bytes", self.key));
        }
    }

    /// Where it lies. That must not be colder than its age and habit allow.
    fn places(&self, trial: &Trial) -> BTreeSet<ClassName> {
        let places = (view(trial).places)(&self.key);
        let age = Duration::from_millis(((trial.cluster_time_ms)() + TIME_LAG_MS).saturating_sub(self.written_ms));
        let coldest = match self.habit {
            Habit::Small | Habit::Busy => Standard,
            _ if age < view(trial).day * 30 => Standard,
            Habit::Locked => StandardIa,
            _ if age < view(trial).day * 90 => StandardIa,
            _ => GlacierIr,
        };
        if places.iter().any(|class| *class > coldest) {
            trial.violated("tier-as-read", format!("{} is in {places:?} at an age of at most {age:?}", self.key));
        }
        places
    }

    fn hold(&self) -> Request {
        with_body(self.request("PUT").query("legal-hold", ""), "<LegalHold><Status>ON</Status></LegalHold>".to_owned())
    }

    fn request(&self, method: &str) -> Request {
        Request::object(method, BUCKET, &self.key)
    }
}

fn view(trial: &Trial) -> &TierView {
    trial.tiers.as_ref().expect("the workload of tiers runs only in a simulation, which gives it a view")
}
