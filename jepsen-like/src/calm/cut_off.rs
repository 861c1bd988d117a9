//! Kills a gateway during a change, possibly while another gateway changes the same thing. Afterwards all gateways must show the latest
//! request's state. A half-done change is finished or superseded.

use std::time::Duration;

use futures::future::join3;
use runtime::time;

use super::ask::{Answer, Calm};
use super::tags;
use crate::s3::{Checksum, Request};

/// Things that are changed so.
const ROUNDS: usize = 4;
/// Simulated time in which a cluster that lost a node for a moment must answer.
const PATIENCE: Duration = Duration::from_secs(90);
/// Between two tries.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a node is down, in milliseconds.
const DOWN_MS: (u64, u64) = (50, 3_000);
/// After so long nothing that the dead one sent is on its way any more.
const SILENT: Duration = Duration::from_millis(1_500);
/// An object that each bucket has.
const KEY: &str = "changed";
/// So many keys come to most partitions of a bucket.
const KEYS: usize = 8;

/// What can be done to the nodes of gateways, which are counted as the clients are.
pub struct Nodes {
    /// End one at once, with all that it is doing.
    pub kill: Box<dyn Fn(usize) + Send + Sync>,
    pub start: Box<dyn Fn(usize) + Send + Sync>,
    /// What other nodes send to this one arrives late, or as usual again.
    pub set_far: Box<dyn Fn(usize, bool) + Send + Sync>,
}

/// What a change replaces as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BucketSetting {
    Lifecycle,
    Versioning,
    BucketTags,
    Object,
    ObjectTags,
}

/// Those that take several steps are drawn more often.
const DRAWN: [BucketSetting; 8] = [
    BucketSetting::Lifecycle,
    BucketSetting::Lifecycle,
    BucketSetting::Lifecycle,
    BucketSetting::Versioning,
    BucketSetting::Versioning,
    BucketSetting::BucketTags,
    BucketSetting::Object,
    BucketSetting::ObjectTags,
];

impl BucketSetting {
    /// States that can be told apart; of two, every other number is the same.
    fn state(self, number: u64) -> u64 {
        if self == BucketSetting::Versioning { number % 2 } else { number }
    }

    /// The request that brings state `number` about.
    fn change(self, bucket: &str, number: u64) -> Request {
        let set = |request: Request, what: &str, body: String| {
            request.query(what, "").header("x-amz-checksum-crc32", Checksum::Crc32.of(body.as_bytes())).source(body)
        };
        let (of_bucket, of_object) = (Request::bucket("PUT", bucket), Request::object("PUT", bucket, KEY));
        let tags = || tags::document(&[("number", &number.to_string())]);
        match self {
            BucketSetting::Lifecycle => {
                let rule = format!("<ID>{number}</ID><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>");
                let expiration = "<Expiration><Days>3650</Days></Expiration>";
                let body = format!("<LifecycleConfiguration><Rule>{rule}{expiration}</Rule></LifecycleConfiguration>");
                set(of_bucket, "lifecycle", body)
            }
            BucketSetting::Versioning => {
                let status = ["Enabled", "Suspended"][usize::from(number % 2 == 1)];
                set(of_bucket, "versioning", format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"))
            }
            BucketSetting::BucketTags => set(of_bucket, "tagging", tags()),
            BucketSetting::Object => of_object.source(number.to_string()),
            BucketSetting::ObjectTags => set(of_object, "tagging", tags()),
        }
    }

    /// The request that shows the state.
    fn question(self, bucket: &str) -> Request {
        let of_bucket = Request::bucket("GET", bucket);
        match self {
            BucketSetting::Lifecycle => of_bucket.query("lifecycle", ""),
            BucketSetting::Versioning => of_bucket.query("versioning", ""),
            BucketSetting::BucketTags => of_bucket.query("tagging", ""),
            BucketSetting::Object => Request::object("GET", bucket, KEY),
            BucketSetting::ObjectTags => Request::object("GET", bucket, KEY).query("tagging", ""),
        }
    }

    /// The state that an answer to the question shows, if it is one of those that were asked for.
    fn shown(self, answer: &Answer) -> Option<u64> {
        let root = answer.xml();
        match self {
            BucketSetting::Lifecycle => root.child("Rule")?.text_of("ID").parse().ok(),
            BucketSetting::Versioning => {
                ["Enabled", "Suspended"].iter().position(|status| root.text_of("Status") == *status).map(|at| at as u64)
            }
            BucketSetting::BucketTags | BucketSetting::ObjectTags => tags::shown(&root).first()?.1.parse().ok(),
            BucketSetting::Object => std::str::from_utf8(&answer.body).ok()?.parse().ok(),
        }
    }
}

impl Calm {
    /// Ask for changes, and let nodes die in the midst of them.
    pub async fn ask_cut_off(&mut self, nodes: &Nodes) {
        for round in 0..ROUNDS {
            let what = DRAWN[self.draws.one_of(DRAWN.len())];
            let bucket = self.bucket(&format!("cut-off-{round}")).await;
            self.good(Request::object("PUT", &bucket, KEY).source("keeps the bucket")).await;
            if let Err(text) = self.cut_off(nodes, what, &bucket).await {
                self.find("change-cut-off", text);
            }
        }
        self.remember().await;
    }

    /// One change that is cut off, perhaps one beside it, and perhaps one after them.
    async fn cut_off(&mut self, nodes: &Nodes, what: BucketSetting, bucket: &str) -> Result<(), String> {
        let begun = time::now();
        self.insist(what, bucket, 0, 0).await?;
        let took = time::since(begun);
        let dying = self.draws.one_of(self.gateways());
        let other = dying + 1 + self.draws.one_of(self.gateways().max(2) - 1);
        let beside = self.draws.once_in(2);
        let after = !beside || self.draws.once_in(2);
        let (death, down) = (took.mul_f64(self.draws.below(1000) as f64 / 1000.0), self.draws.between(DOWN_MS.0, DOWN_MS.1));
        let dies = async {
            time::sleep(death).await;
            (nodes.kill)(dying);
            time::sleep(Duration::from_millis(down)).await;
            (nodes.start)(dying);
        };
        let (change, rival) = (what.change(bucket, 1), what.change(bucket, 2));
        let rival = async { if beside { Some(self.ask_of(other, &rival).await) } else { None } };
        let (cut, rival, ()) = join3(self.ask_of(dying, &change), rival, dies).await;
        time::sleep(SILENT).await;
        // A change of another kind meets what is half done, and must not make the cluster forget it.
        if self.draws.once_in(2) && self.ask_of(other, &Request::bucket("DELETE", bucket)).await.is_good() {
            return Err(format!("{bucket} was deleted although it holds an object"));
        }

        let mut possible = vec![1];
        possible.extend(beside.then_some(2));
        if !cut.is_good() && !rival.as_ref().is_some_and(|rival| rival.is_good()) {
            possible.push(0);
        }
        if after {
            let last = if beside { 3 } else { 2 };
            self.insist(what, bucket, last, other).await?;
            possible = vec![last];
        }
        let states: Vec<u64> = possible.iter().map(|number| what.state(*number)).collect();
        let story = format!(
            "{what:?} of {bucket}: state 1 was asked for of gateway {dying}, which died {death:?} later{}{}",
            if beside { format!(", and state 2 at the same time of gateway {}", other % self.gateways()) } else { String::new() },
            if after { format!("; then state {} was acknowledged", possible[0]) } else { String::new() },
        );
        let first = self.state_of(what, bucket, other).await?;
        if !first.is_some_and(|state| states.contains(&state)) {
            return Err(format!("{story}. Gateway {} shows state {first:?}, possible are {states:?}", other % self.gateways()));
        }
        for gateway in 0..self.gateways() {
            let state = self.state_of(what, bucket, gateway).await?;
            if state != first {
                return Err(format!(
                    "{story}. Gateway {} shows state {first:?}, and then gateway {gateway} {state:?}",
                    other % self.gateways()
                ));
            }
        }
        self.lasts(what.question(bucket));
        if what == BucketSetting::Versioning {
            self.writes_obey_versioning(bucket, first == Some(0)).await.map_err(|text| format!("{story}. {text}"))?;
        }
        Ok(())
    }

    /// Keys of all partitions get version ids exactly if versioning is shown as enabled.
    async fn writes_obey_versioning(&self, bucket: &str, is_enabled: bool) -> Result<(), String> {
        for key in 0..KEYS {
            let answer = self.ask_of(key, &Request::object("PUT", bucket, &key.to_string()).source("x")).await;
            let id = answer.header("x-amz-version-id");
            if answer.is_good() && is_enabled == matches!(id, "" | "null") {
                let shown = if is_enabled { "enabled" } else { "suspended" };
                return Err(format!("Versioning is shown as {shown}, and key {key} gets the version id {id:?}"));
            }
        }
        Ok(())
    }

    /// Bring state `number` about, through one gateway after another, from `first` on.
    async fn insist(&self, what: BucketSetting, bucket: &str, number: u64, first: usize) -> Result<(), String> {
        let (request, deadline, mut gateway) = (what.change(bucket, number), time::now() + PATIENCE, first);
        loop {
            let answer = self.ask_of(gateway, &request).await;
            if answer.is_good() {
                return Ok(());
            }
            if time::now() >= deadline {
                return Err(answer.late(PATIENCE));
            }
            gateway += 1;
            time::sleep(PAUSE).await;
        }
    }

    /// The state that a gateway shows.
    async fn state_of(&self, what: BucketSetting, bucket: &str, gateway: usize) -> Result<Option<u64>, String> {
        let (request, deadline) = (what.question(bucket), time::now() + PATIENCE);
        loop {
            let answer = self.ask_of(gateway, &request).await;
            if answer.status > 0 && answer.status < 500 {
                return Ok(what.shown(&answer));
            }
            if time::now() >= deadline {
                return Err(answer.late(PATIENCE));
            }
            time::sleep(PAUSE).await;
        }
    }
}
