//! [`Guarded`]: requests drawn from the seed about buckets with object lock, encryption, events and access logs, all at once. A model
//! predicts each answer, each event and each line of a log.
//!
//! Always holds: one request is under way at a time, but for settings of different kinds. A key whose change has an unknown outcome is
//! never used again, and a setting whose change has one is never set to anything else. So the model stays exact under faults.

mod ask;
mod events;
mod forms;
mod locks;
mod logs;
mod reads;
mod refusals;
mod rules;
mod settings;
mod writes;

pub use events::{DEAF_TARGET, Post};
pub use forms::RING_KEY;
pub use rules::TARGETS;

use super::trial::{Callers, Findings};
use crate::s3::{Client, Request};
use crate::violation::Violation;
use crate::workload::Draws;
use bytes::Bytes;
use forms::{DefaultForm, Form};
use locks::{DefaultRetention, Lock};
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::time::Duration;

/// The account of the buckets.
const ACCOUNT: &str = "000000000001";
const REGION: &str = "us-east-1";
/// Keys that begin so are the member's, which may not bypass a retention.
const MEMBERS: &str = "member/";
/// The bucket in which ACLs stay off.
const WITHOUT_ACLS: usize = 1;
const KEY_STARTS: [&str; 5] = ["in/", "a b+/", "", "x/in/", MEMBERS];
const KEY_ENDS: [&str; 4] = [".jpg", " é&~*.txt", "", ".jpg.old"];
/// Between two requests while faults strike.
const PAUSE: Duration = Duration::from_millis(250);
/// What is broken for one request often is for many.
const VIOLATIONS_MAX: usize = 30;

/// A question about one gateway, counted as the clients are.
type OfGateway<T> = Box<dyn Fn(usize) -> T + Send + Sync>;

/// The cluster, with what no client of it can see or do.
pub struct Stage {
    /// The owner's client of each gateway.
    pub clients: Vec<Client>,
    pub callers: Callers,
    /// The address that requests come from.
    pub source: String,
    /// What a gateway's clock shows.
    pub clock_ms: OfGateway<u64>,
    /// The latest that any node's clock has shown. Cluster time is not beyond it.
    pub latest_ms: Box<dyn Fn() -> u64 + Send + Sync>,
    /// It may be a moment late.
    pub cluster_time_ms: Box<dyn Fn() -> u64 + Send + Sync>,
    /// No fault strikes a clock in this run.
    pub has_steady_clocks: bool,
    /// How often a gateway's node has started. `None` while it is dead.
    pub life: OfGateway<Option<u64>>,
    /// Ends a gateway's node at once.
    pub kill: OfGateway<()>,
    pub start: OfGateway<()>,
    /// Called when a change was answered.
    pub changed: Box<dyn Fn() + Send + Sync>,
    /// What the targets have accepted since the last call, in order.
    pub take_posts: Box<dyn Fn() -> Vec<Post> + Send + Sync>,
}

/// What the cluster may be excused for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Weather {
    /// Nothing.
    Calm,
    /// A node was down a moment ago: a request may fail.
    Shaken,
    /// Faults strike: a request may fail, and take effect at any later time.
    Faults,
}

/// The buckets, and what must be in them.
pub struct Guarded {
    stage: Stage,
    draws: Draws,
    weather: Weather,
    buckets: Vec<Bucket>,
    uploads: Vec<writes::OpenUpload>,
    events: events::Events,
    logs: logs::Logs,
    /// Keys that were made up.
    keys: u64,
    findings: Findings,
}

struct Bucket {
    name: &'static str,
    versioning: Versioning,
    /// `None` until object lock is enabled.
    lock: Option<Option<DefaultRetention>>,
    encryption: Option<DefaultForm>,
    /// Former defaults, each with the time until which a gateway may still go by it.
    cached: Vec<(Instant, Option<DefaultForm>)>,
    rules: &'static [rules::Rule],
    /// Settings of which a request may still be on its way.
    frozen: Vec<&'static str>,
    /// The oldest version first.
    keys: BTreeMap<String, Vec<Version>>,
    /// Keys whose last change has an unknown outcome.
    doubts: BTreeMap<String, Doubt>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Versioning {
    Never,
    Enabled,
    Suspended,
}

#[derive(Clone)]
struct Version {
    /// `null` where versioning is not enabled.
    id: String,
    /// `None` for a delete marker.
    object: Option<Object>,
}

#[derive(Clone)]
struct Object {
    body: Bytes,
    /// Without quotes.
    etag: String,
    /// The lengths of its parts, if it was uploaded in parts.
    parts: Vec<usize>,
    form: Form,
    lock: Lock,
}

struct Doubt {
    /// The versions before the change.
    before: Vec<Version>,
    /// A rule names the change's event, and no rule has changed since.
    is_told: bool,
}

/// A key of one of the buckets.
#[derive(Clone)]
struct Place {
    bucket: usize,
    key: String,
}

impl Guarded {
    /// Makes the buckets, while nothing strikes. The targets and the key of the ring must exist.
    pub async fn begin(stage: Stage, seed: u64) -> Guarded {
        let mut draws = Draws::new(seed, "guarded");
        let third = if draws.once_in(2) { Versioning::Never } else { Versioning::Suspended };
        let bucket = |name, versioning, lock| Bucket {
            name,
            versioning,
            lock,
            encryption: None,
            cached: Vec::new(),
            rules: &[],
            frozen: Vec::new(),
            keys: BTreeMap::new(),
            doubts: BTreeMap::new(),
        };
        let buckets = vec![
            bucket("guarded-locked", Versioning::Enabled, Some(None)),
            bucket("guarded-versioned", Versioning::Enabled, None),
            bucket("guarded-replaced", third, None),
        ];
        let (events, logs, findings) = Default::default();
        let mut guarded = Guarded { stage, draws, weather: Weather::Shaken, buckets, uploads: Vec::new(), events, logs, keys: 0, findings };
        guarded.make_buckets().await;
        guarded.begin_logs().await;
        guarded
    }

    /// From now on it is so, and requests go through these clients. `keeps_spools`: no drive loses what was synced to it.
    pub fn go_on(&mut self, weather: Weather, clients: Vec<Client>, keeps_spools: bool) {
        (self.weather, self.stage.clients, self.logs.keeps_spools) = (weather, clients, keeps_spools);
        if weather == Weather::Calm {
            let known_by = time::now() + settings::CACHED_FOR;
            self.buckets.iter_mut().flat_map(|bucket| &mut bucket.cached).for_each(|(until, _)| *until = known_by.min(*until));
        }
    }

    /// Draws requests, with pauses, until `until`.
    pub async fn work_until(&mut self, until: Instant) {
        while time::now() < until {
            self.step().await;
            time::sleep(PAUSE).await;
        }
    }

    /// Draws so many requests, each with the reads that show its effect.
    pub async fn work(&mut self, steps: usize) {
        for _ in 0..steps {
            self.step().await;
        }
    }

    async fn step(&mut self) {
        match self.draws.below(40) {
            0..13 => self.write().await,
            13..15 => self.complete_any().await,
            15..20 => self.read_any().await,
            20..25 => self.delete_any().await,
            25..27 => self.delete_several().await,
            27..33 => self.change_lock().await,
            33..36 => self.amend().await,
            36..38 => self.change_setting().await,
            _ => self.ask_refused().await,
        }
    }

    /// All that was acknowledged stands, and locks bind as long as they must. For a cluster that may have been struck a moment ago.
    pub async fn ask_again(&mut self) {
        for bucket in 0..self.buckets.len() {
            self.shows_settings(bucket).await;
            self.shows_versions(bucket).await;
        }
        for _ in 0..12 {
            self.read_any().await;
        }
        self.delete_the_freed().await;
        for _ in 0..4 {
            self.delete_any().await;
        }
    }

    /// How many versions and uploads are under [`RING_KEY`], if that is known.
    pub fn under_ring_key(&self) -> Option<u64> {
        let objects = self.buckets.iter().flat_map(|bucket| bucket.keys.values().flatten()).filter_map(|version| version.object.as_ref());
        let forms = objects.map(|object| object.form).chain(self.uploads.iter().map(|upload| upload.form));
        let count = forms.filter(|form| matches!(form, Form::Kms { key: RING_KEY, .. })).count();
        self.buckets.iter().all(|bucket| bucket.doubts.is_empty()).then_some(count as u64)
    }

    /// Notes a violation.
    pub fn violated(&mut self, check: &str, text: String) {
        if self.findings.violations.len() < VIOLATIONS_MAX {
            self.findings.violations.push(Violation::new(check, text));
        }
    }

    /// What it has found.
    pub fn into_findings(self) -> Findings {
        self.findings
    }

    fn count(&mut self, what: &str) {
        *self.findings.tally.entry(what.to_owned()).or_default() += 1;
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.draws.one_of(choices.len())]
    }

    /// A key that was never used.
    fn new_place(&mut self, bucket: usize) -> Place {
        self.keys += 1;
        let (start, end) = (self.pick(&KEY_STARTS), self.pick(&KEY_ENDS));
        Place { bucket, key: format!("{start}guarded-{}{end}", self.keys) }
    }

    /// One of the versions that `fits`, and whether it is its key's current one.
    fn any_version(&mut self, fits: impl Fn(usize, &Version) -> bool) -> Option<(Place, Version, bool)> {
        let mut all = Vec::new();
        for (bucket, known) in self.buckets.iter().enumerate() {
            for (key, versions) in &known.keys {
                let fitting = versions.iter().enumerate().filter(|(_, version)| fits(bucket, version));
                all.extend(fitting.map(|(at, version)| (bucket, key, version, at + 1 == versions.len())));
            }
        }
        let (bucket, key, version, is_current) = *all.get(self.draws.one_of(all.len().max(1)))?;
        Some((Place { bucket, key: key.clone() }, version.clone(), is_current))
    }

    fn request(&self, method: &str, place: &Place) -> Request {
        Request::object(method, self.buckets[place.bucket].name, &place.key)
    }

    /// Names the version by its id, unless it is current: then only at times.
    fn request_of(&mut self, method: &str, place: &Place, version: &Version, is_current: bool) -> Request {
        let is_named = !is_current || (self.buckets[place.bucket].versioning != Versioning::Never && self.draws.once_in(2));
        let request = self.request(method, place);
        if is_named { request.query("versionId", &*version.id) } else { request }
    }

    fn versions(&mut self, place: &Place) -> &mut Vec<Version> {
        self.buckets[place.bucket].keys.entry(place.key.clone()).or_default()
    }

    fn object_mut(&mut self, place: &Place, id: &str) -> Option<&mut Object> {
        self.versions(place).iter_mut().find(|version| version.id == id)?.object.as_mut()
    }

    /// A write or a deletion made a version. Returns its id.
    fn add(&mut self, place: &Place, told_id: &str, object: Option<Object>) -> String {
        let keeps_former = self.buckets[place.bucket].versioning == Versioning::Enabled;
        let id = if keeps_former { told_id } else { "null" }.to_owned();
        self.versions(place).retain(|_| keeps_former);
        self.versions(place).push(Version { id: id.clone(), object });
        id
    }

    /// Gives a key up. `event` is that of the change that may have happened; empty if it has none.
    fn doubt(&mut self, place: &Place, event: &str) {
        let bucket = &mut self.buckets[place.bucket];
        let is_told = bucket.rules.iter().any(|rule| rule.matches(event, &place.key));
        let before = bucket.keys.remove(&place.key).unwrap_or_default();
        bucket.doubts.insert(place.key.clone(), Doubt { before, is_told });
        self.uploads.retain(|upload| (upload.place.bucket, &upload.place.key) != (place.bucket, &place.key));
        self.count("guarded keys in doubt");
    }
}
