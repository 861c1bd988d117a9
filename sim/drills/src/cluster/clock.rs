//! The drill of wrong clocks. A store is founded under a wrong date, or all its clocks jump later. They are corrected and accepted while
//! machines lose power. By true time, no COMPLIANCE version can be deleted early, and no object expires early.
//! Every third seed runs the [stops] of a store with right clocks instead.

mod stops;

use super::{BUCKET, PATIENCE, served};
use crate::{Verdict, demand, same};
use control::clock::{ClockDoubt, ClockStatus, FLOOR_MS};
use jepsen_like::s3::{Checksum, Client, Request, iso_date};
use protocol::Scheme;
use protocol::lifecycle::DAY_MS;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Clock, Machine};
use runtime::time::{self, sleep, wall_ms};
use sim::clocks;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::sync::Arc;
use std::time::Duration;

const VAULT: &str = "vault";
const DEFAULT: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
    <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
/// Objects last for [`LIFE`], and noncurrent versions only for as long as they are locked.
const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>18</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
const SHORT_DAY_MS: u64 = 20_000;
const LIFE: Duration = Duration::from_millis(18 * SHORT_DAY_MS);
/// Time for a walk that marks ages.
const ROUND: Duration = Duration::from_secs(55);

/// By how many days the clocks are off at first, and then; and the doubt once they are right.
const CASES: [(i64, i64, Option<ClockDoubt>); 5] =
    [(3650, 3650, Some(ClockDoubt::Ahead)), (-40, -40, Some(ClockDoubt::Behind)), (-20_000, -20_000, None), (0, 3650, None), (0, 20, None)];

struct Trial {
    cluster: Arc<Cluster>,
    random: ChaCha12Rng,
    /// What asks for an object or deletes a version, and until when that must find it or be refused.
    promises: Vec<(Request, time::Instant)>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let (case, zones) = (CASES[random.random_range(0..CASES.len())], if random.random() { 3u8 } else { 1 });
    let shape = Shape { zones: zones.into(), nodes_per_zone: 1, drives_per_node: 1, scheme: Scheme::Replicas { n: zones } };
    let knobs = Knobs { partitions: 2, day_ms: Some(SHORT_DAY_MS), ..Knobs::usual(&shape) };
    let cluster = Arc::new(Cluster::start_at(Site::Drill, seed, &shape, &knobs));
    let has_stops = seed % 3 == 1;
    clocks::set_all(&cluster, if has_stops { 0 } else { case.0 });
    let mut trial = Trial { cluster: cluster.clone(), random, promises: Vec::new() };
    let clients = Machine::start("clock-drill", Outsider::StoreDrill.address(), Vec::new(), std::future::pending::<()>);
    let own = clients.clone();
    let verdict =
        clients.spawn(async move { if has_stops { trial.run_with_stops(&own).await } else { trial.run(&own, case).await } }).await;
    clients.kill();
    let verdict = super::end_machines(&cluster.machines, verdict).await;
    let case = if has_stops { "stops".to_owned() } else { format!("{case:?}") };
    verdict.map_err(|text| format!("{case} on {zones} machines: {text}"))
}

impl Trial {
    async fn run(&mut self, clients: &Machine, (first_days, later_days, doubt): (i64, i64, Option<ClockDoubt>)) -> Verdict {
        let set_clocks = |cluster: &Cluster, days: i64| {
            clocks::set_all(cluster, days);
            clients.set_clock(Clock { offset_ms: days * DAY_MS as i64, ..Clock::default() });
        };
        set_clocks(&self.cluster, first_days);
        self.create_buckets().await?;
        self.put("first").await?;
        if first_days == 0 {
            self.lock(Some(LIFE)).await?;
        }
        sleep(ROUND).await;
        set_clocks(&self.cluster, later_days);
        self.watch(ROUND, false).await?;
        set_clocks(&self.cluster, 0);
        self.put("corrected").await?;
        self.lock(Some(LIFE)).await?;
        self.watch(ROUND / 2, false).await?;
        let before = self.status().await?;
        same("the doubt", before.doubt, doubt)?;
        if doubt.is_some() {
            let refusal = self.client().call_whole(&with_body(Request::object("PUT", VAULT, "record"), "x")).await.err();
            same("the answer to a default retention in doubt", refusal.and_then(|error| error.status()), Some(503))?;
        }
        if doubt == Some(ClockDoubt::Ahead) {
            // One node, perhaps the only one, falls back to the first clock, which agrees with cluster time.
            let relapse = Clock { offset_ms: first_days * DAY_MS as i64, ..Clock::default() };
            [clients, &self.cluster.machines[0]].into_iter().for_each(|machine| machine.set_clock(relapse));
            self.watch(ROUND, false).await?;
            set_clocks(&self.cluster, 0);
            // The operator must not be shown a reading of the wrong clock.
            sleep(ROUND / 2).await;
        }

        let (begun, after) = (time::now(), Duration::from_millis(self.random.random_range(0..5000)));
        let (refused, watched) = futures::join!(clocks::accept(self.cluster.clone(), begun + after), self.watch(ROUND, true));
        watched.and(refused.map_or(Ok(()), |violation| Err(violation.text)))?;
        let (now_ms, elapsed_ms) = (self.status().await?.cluster_ms, time::since(begun).as_millis() as u64);
        let most_ms = wall_ms().min(before.cluster_ms.max(FLOOR_MS) + 30 * (elapsed_ms + 10_000));
        demand(now_ms <= most_ms, || format!("cluster time went from {} to {now_ms}", before.cluster_ms))?;
        self.lock(None).await?;
        self.watch(LIFE + 3 * ROUND, false).await?;
        // Catching up takes over a day.
        if doubt == Some(ClockDoubt::Behind) {
            return demand(self.status().await?.cluster_ms > now_ms, || "cluster time stands after the acceptance".to_owned());
        }
        for (request, _) in self.promises.clone().iter().filter(|(_, until)| *until < time::now()) {
            demand(self.gives_way(request).await, || format!("{} does not end", request.path))?;
        }
        Ok(())
    }

    async fn create_buckets(&mut self) -> Verdict {
        create_buckets(self.client(), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        let level = self.cluster.operator().control().require_level_of(control::level::LEVEL, time::now() + PATIENCE).await;
        level.map_err(|error| error.to_string())?;
        self.send(Request::bucket("PUT", VAULT).header("x-amz-bucket-object-lock-enabled", "true")).await?;
        for (bucket, setting, body) in [(VAULT, "object-lock", DEFAULT), (VAULT, "lifecycle", RULES), (BUCKET, "lifecycle", RULES)] {
            self.send(with_body(Request::bucket("PUT", bucket).query(setting, ""), body)).await?;
        }
        Ok(())
    }

    async fn put(&mut self, key: &str) -> Verdict {
        self.promises.push((Request::object("GET", BUCKET, key), time::now() + LIFE));
        self.send(with_body(Request::object("PUT", BUCKET, key), "x")).await.map(drop)
    }

    /// Stores a version under a retention of its own, or the default one, and leaves it to the lifecycle.
    async fn lock(&mut self, retention: Option<Duration>) -> Verdict {
        let (mut put, until) = (Request::object("PUT", VAULT, "record"), time::now() + retention.unwrap_or(Duration::from_millis(DAY_MS)));
        if let Some(retention) = retention {
            let date = iso_date((wall_ms() + retention.as_millis() as u64 + 1).next_multiple_of(1000));
            put = put.header("x-amz-object-lock-mode", "COMPLIANCE").header("x-amz-object-lock-retain-until-date", date);
        }
        let id = self.send(with_body(put, "x")).await?;
        self.promises.push((Request::object("DELETE", VAULT, "record").query("versionId", id), until));
        self.send(Request::object("DELETE", VAULT, "record")).await.map(drop)
    }

    /// Tries all promises for so long, perhaps while machines lose power.
    async fn watch(&mut self, lasts: Duration, has_cuts: bool) -> Verdict {
        let end = time::now() + lasts;
        while time::now() < end {
            sleep(Duration::from_millis(self.random.random_range(0..8000))).await;
            if has_cuts {
                let machine = &self.cluster.machines[self.random.random_range(0..self.cluster.machines.len())];
                machine.cut_power(&mut self.random);
                sleep(Duration::from_millis(self.random.random_range(0..1000))).await;
                machine.restart();
            }
            for (request, until) in self.promises.clone() {
                let is_kept = !self.gives_way(&request).await || time::now() >= until;
                demand(is_kept, || format!("{} has ended {:?} early", request.path, until - time::now()))?;
            }
        }
        Ok(())
    }

    async fn gives_way(&mut self, request: &Request) -> bool {
        self.client().send(request).await.is_ok_and(|reply| matches!(reply.status, 204 | 404))
    }

    /// Returns the version id in the answer.
    async fn send(&mut self, request: Request) -> Result<String, String> {
        let client = self.client();
        Ok(served(&request.path, || client.call(&request)).await?.header("x-amz-version-id").to_owned())
    }

    async fn status(&self) -> Result<ClockStatus, String> {
        self.cluster.operator().control().clock_status(time::now() + PATIENCE).await.map_err(|error| error.to_string())
    }

    fn client(&mut self) -> Client {
        self.cluster.client(self.random.random_range(0..self.cluster.machines.len()))
    }
}

fn with_body(request: Request, body: &str) -> Request {
    request.header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes())).source(body.to_owned())
}
