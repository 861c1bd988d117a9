//! The load of a soak. Each client has keys of its own, so it knows the bytes of each, and needs no history.

use crate::run::GRACE;
use jepsen_like::s3::{Checksum, Client, Content, Error, Request};
use jepsen_like::violation::Violation;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::seeded::stream_for;
use runtime::time::{self, Instant};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const OVERWRITTEN: &str = "overwritten";
const VERSIONED: &str = "versioned";
const EXPIRING: &str = "expiring";
pub(super) const BUCKETS: [&str; 3] = [OVERWRITTEN, VERSIONED, EXPIRING];

/// Of each client: its overwritten keys, its living versions, and the objects that it writes at first and keeps.
const OBJECTS: usize = 30;
const VERSIONED_KEYS: usize = 5;
/// A round has six requests.
const ROUND_EVERY: Duration = Duration::from_millis(500);
/// Half of the objects are small enough to lie in the metadata.
const BYTES_MAX: [u64; 4] = [1 << 10, 2 << 10, 64 << 10, 256 << 10];
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How long requests took, with their retries.
#[derive(Clone, Default)]
pub(super) struct Latencies(Arc<Mutex<Vec<Duration>>>);

impl Latencies {
    /// Those since the last call.
    pub(super) fn take(&self) -> Vec<Duration> {
        std::mem::take(&mut self.0.lock().expect("nothing panics under this lock"))
    }
}

/// An acknowledged write.
struct Stored {
    bucket: &'static str,
    key: String,
    version: Option<String>,
    content: Content,
}

impl Stored {
    fn request(&self, method: &str) -> Request {
        self.version.iter().fold(Request::object(method, self.bucket, &self.key), |request, id| request.query("versionId", id))
    }
}

pub(super) struct SoakClient {
    number: usize,
    round: usize,
    random: ChaCha12Rng,
    gateways: Vec<Client>,
    latencies: Latencies,
    /// The oldest come first.
    overwritten: VecDeque<Stored>,
    versions: VecDeque<Stored>,
    /// They lie beside the expiring objects, and outlast all garbage collection.
    kept: Vec<Stored>,
}

impl SoakClient {
    pub(super) fn new(number: usize, seed: u64, gateways: Vec<Client>, latencies: Latencies) -> SoakClient {
        let random = stream_for(seed, "soak client", number as u64, 0);
        SoakClient {
            number,
            round: 0,
            random,
            gateways,
            latencies,
            overwritten: VecDeque::new(),
            versions: VecDeque::new(),
            kept: Vec::new(),
        }
    }

    /// Works until `end`, or until the first wrong answer. Each object is read just before it is replaced or deleted.
    pub(super) async fn work(mut self, end: Instant) -> Result<SoakClient, Violation> {
        while time::now() < end {
            let (next, number, round) = (time::now() + ROUND_EVERY, self.number, self.round);
            if round < OBJECTS {
                let kept = self.put(EXPIRING, format!("stays/{number}/{round}")).await?;
                self.kept.push(kept);
            } else if let (Some(object), Some(version)) = (self.overwritten.pop_front(), self.versions.pop_front()) {
                self.read(&object).await?;
                self.read(&version).await?;
                self.timed(&version.request("DELETE"), None).await?;
            }
            let object = self.put(OVERWRITTEN, format!("{number}/{}", round % OBJECTS)).await?;
            let version = self.put(VERSIONED, format!("{number}/{}", round % VERSIONED_KEYS)).await?;
            self.put(EXPIRING, format!("goes/{number}/{round}")).await?;
            self.overwritten.push_back(object);
            self.versions.push_back(version);
            self.round += 1;
            time::sleep_until(next).await;
        }
        Ok(self)
    }

    /// Reads all that must still exist.
    pub(super) async fn read_back(&self) -> Result<(), Violation> {
        for stored in self.overwritten.iter().chain(&self.versions).chain(&self.kept) {
            self.read(stored).await?;
        }
        Ok(())
    }

    async fn read(&self, stored: &Stored) -> Result<(), Violation> {
        self.timed(&stored.request("GET"), Some(stored.content)).await.map(drop)
    }

    async fn put(&mut self, bucket: &'static str, key: String) -> Result<Stored, Violation> {
        let bytes_max = BYTES_MAX[self.random.random_range(0..BYTES_MAX.len())];
        let content = Content::new(self.random.random(), self.random.random_range(1..=bytes_max));
        let version = self.timed(&Request::object("PUT", bucket, &key).source(content), None).await?;
        Ok(Stored { bucket, key, version: (bucket == VERSIONED).then_some(version), content })
    }

    async fn timed(&self, request: &Request, expected: Option<Content>) -> Result<String, Violation> {
        // An object is read through another gateway than it was written through.
        let (begun, gateway) = (time::now(), (self.number + self.round / OBJECTS) % self.gateways.len());
        let version = call(&self.gateways[gateway], request, expected).await?;
        self.latencies.0.lock().expect("nothing panics under this lock").push(time::since(begun));
        Ok(version)
    }
}

/// Sends `request` until it is answered with something other than 503, and compares the body. Returns the version id.
async fn call(gateway: &Client, request: &Request, expected: Option<Content>) -> Result<String, Violation> {
    let (deadline, check) = (time::now() + GRACE, if expected.is_some() { "read-back" } else { "writable" });
    let violation = |what: String| Violation::new(check, format!("{} {}: {what}", request.method, request.path));
    let may_pass = |error: &Error| error.status().is_none_or(|status| status == 503);
    loop {
        match gateway.call_whole(request).await {
            Ok((_, body)) if expected.is_some_and(|content| content.bytes() != body) => return Err(violation("wrong bytes".to_owned())),
            Ok((headers, _)) => return Ok(headers.get("x-amz-version-id").and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned()),
            Err(error) if may_pass(&error) && time::now() < deadline => {
                println!("repeating {} {}: {error}", request.method, request.path);
                time::sleep(RETRY_AFTER).await;
            }
            Err(error) => return Err(violation(error.to_string())),
        }
    }
}

/// Enables versioning, and sets a rule whose date is past: each walk of the lifecycles expires all that it selects.
pub(super) async fn configure(gateway: &Client) -> Result<(), Violation> {
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let lifecycle = "<LifecycleConfiguration><Rule><ID>soak</ID><Status>Enabled</Status><Filter><Prefix>goes/</Prefix></Filter>\
                     <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
    for (bucket, setting, body) in [(VERSIONED, "versioning", versioning), (EXPIRING, "lifecycle", lifecycle)] {
        let request =
            Request::bucket("PUT", bucket).query(setting, "").header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes()));
        call(gateway, &request.source(body), None).await?;
    }
    Ok(())
}

/// Waits until the rule has expired all that it selects.
pub(super) async fn await_expiry(gateway: &Client) -> Result<(), Violation> {
    let deadline = time::now() + GRACE;
    loop {
        match gateway.list_all(EXPIRING, "goes/", 100_000).await.map(|left| left.len()) {
            Ok(0) => return Ok(()),
            _ if time::now() < deadline => time::sleep(5 * RETRY_AFTER).await,
            left => return Err(Violation::new("expires-in-the-end", format!("objects left after {} s: {left:?}", GRACE.as_secs()))),
        }
    }
}
