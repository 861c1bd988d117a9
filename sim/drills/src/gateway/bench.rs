//! [`Bench`]: the gateway of one trial on its machine, with a bucket of the trial's name.

use crate::cluster::{PATIENCE, served};
use crate::{Verdict, demand, same};
use bytes::Bytes;
use control::settings::{Behaviour, LiveSettings};
use futures::FutureExt;
use gateway::{Gateway, Settings};
use jepsen_like::s3::{Client, Content, Credentials, Element, Payload, REPLY_BYTES_MAX, Request};
use keys::secret_keys::SecretKeys;
use metadata::{BucketRef, Extra};
use node_operator::operator::Operator;
use prometheus_client::registry::Registry;
use protocol::{Record, Version};
use rand_chacha::ChaCha12Rng;
use runtime::rpc::{Leg, Method, Rpc};
use runtime::side::{self, Fate, Interception, Machine, SimDrive};
use runtime::task::Task;
use runtime::time::{self, Instant};
use sim::cluster::{Cluster, DOMAIN, Outsider};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// A call that is held for so many milliseconds outlasts its request.
pub(super) const FOR_EVER: u64 = 600_000;
pub(super) const ACCESS_KEY: &str = "DRILLED";
pub(super) const SECRET_KEY: &str = "drilled-secret";
const REGION: &str = "us-east-1";

pub(super) struct Bench {
    pub bucket: String,
    pub random: ChaCha12Rng,
    pub settings: Settings,
    pub gateway: Gateway,
    /// What the gateway reaches the store by.
    pub clients: gateway::Cluster,
    /// Its drives are for spool files.
    pub machine: Machine,
    pub operator: Operator,
    node: Client,
    _watch: Task<()>,
}

/// A whole reply.
#[derive(Default)]
pub(super) struct Answer {
    /// The status and any error code, such as `404 NoSuchKey`, or why there is no reply.
    pub outcome: String,
    pub body: Bytes,
    pub took: Duration,
    headers: BTreeMap<String, String>,
}

/// Of the drill's servers and gateways, in the form of the simulator's stand-in. It has the words that mark PEM.
pub(super) fn certificate() -> String {
    format!("7 0 {} {} -----BEGIN CERTIFICATE-----", u64::MAX, Outsider::GatewayDrill.address())
}

/// The usual ones, for the machine with this number.
pub(super) fn settings(number: u8) -> Settings {
    let listen = SocketAddr::from(([10, 16, 0, number + 1], 9000));
    Settings { live: live(Behaviour::default()), ..Settings::new(listen, REGION, ACCESS_KEY, SECRET_KEY) }
}

/// Settings that never change: `behaviour` with the usual domain.
pub(super) fn live(behaviour: Behaviour) -> LiveSettings {
    LiveSettings::fixed(Behaviour { domains: vec![DOMAIN.to_owned()], ..behaviour })
}

/// Clients of all services, as a new writer.
pub(super) async fn connect((rpc, groups): (Rpc, consensus::Client), secret_keys: SecretKeys) -> Result<gateway::Cluster, String> {
    let control = control::Client::new(rpc.clone(), groups.clone());
    let writer = control.open_writer(soon()).await.map_err(text)?;
    let partitions = control.founding(soon()).await.map_err(text)?.partitions;
    let (metadata, storage) = (metadata::Client::new(groups, writer), storage::Client::new(rpc));
    Ok(gateway::Cluster { control, metadata, storage, writer, partitions, secret_keys })
}

impl Bench {
    pub(super) async fn start(cluster: &Cluster, bucket: String, settings: Settings, random: ChaCha12Rng) -> Result<Bench, String> {
        let (node, operator, name) = (cluster.client(0), cluster.operator(), format!("gateway-drill-{bucket}"));
        served("a bucket", || node.create_bucket(&bucket)).await?;
        let drives = [0, 1].map(|number| SimDrive::new(&format!("{name}-{number}"), 64 << 30)).to_vec();
        let machine = Machine::start(&name, settings.listen.ip(), drives, std::future::pending::<()>);
        let (line, secret_keys, chosen) = (cluster.root_clients(), operator.secret_keys().clone(), settings.clone());
        let starting = machine.spawn(async move {
            let clients = connect(line(), secret_keys).await?;
            let watch = clients.control.watch();
            Ok::<_, String>((Gateway::start(chosen, clients.clone()).await.map_err(text)?, clients, watch))
        });
        let (gateway, clients, _watch) = starting.await.inspect_err(|_| machine.kill())?;
        // Its watch is under way by then.
        pause(100).await;
        // Without the connection that made the bucket.
        Ok(Bench { bucket, random, settings, gateway, clients, machine, operator, node: cluster.client(0), _watch })
    }

    /// A client of this gateway, with connections of its own.
    pub(super) fn client(&self) -> Client {
        Client::new(self.settings.listen, Credentials::new(ACCESS_KEY, SECRET_KEY), &self.settings.region)
    }

    /// The same for a gateway that serves TLS.
    pub(super) fn secure_client(&self) -> Client {
        self.client().with_tls(Outsider::GatewayDrill.address().to_string(), certificate())
    }

    pub(super) fn object(&self, method: &str, key: &str) -> Request {
        Request::object(method, &self.bucket, key)
    }

    /// A PUT of [`content`].
    pub(super) fn put(&self, key: &str, bytes: usize) -> Request {
        self.object("PUT", key).source(content(bytes)).payload(Payload::Unsigned)
    }

    pub(super) fn copy(&self, source: &str, key: &str) -> Request {
        self.object("PUT", key).header("x-amz-copy-source", format!("{}/{source}", self.bucket))
    }

    pub(super) async fn ask(&self, request: Request) -> Answer {
        ask(self.client(), request).await
    }

    pub(super) async fn expect(&self, request: Request, outcome: &str) -> Result<Answer, String> {
        let what = format!("{} {} {:?}", request.method, request.path, request.query);
        self.ask(request).await.is(&what, outcome)
    }

    /// Demands success from the node's own gateway, which no trial disturbs.
    pub(super) async fn elsewhere(&self, request: Request) -> Result<Answer, String> {
        let what = format!("{} {} at the node", request.method, request.path);
        let answer = ask(self.node.clone(), request).await;
        demand(answer.outcome.starts_with("20"), || format!("{what}: {}", answer.outcome)).map(|()| answer)
    }

    /// Demands that `key` reads back as [`Bench::put`] wrote it.
    pub(super) async fn holds(&self, key: &str, bytes: usize) -> Verdict {
        let answer = self.expect(self.object("GET", key), "200").await?;
        demand(answer.body == content(bytes).bytes(), || format!("{key} has wrong bytes"))
    }

    /// The current version of `key`, as its partition has it.
    pub(super) async fn record(&self, key: &str) -> Result<(Record, Extra), String> {
        let (clients, name, key) = (self.clients.clone(), self.bucket.clone(), key.to_owned());
        let reading = self.machine.spawn(async move {
            let bucket = clients.control.bucket(&name, soon()).await.map_err(text)?;
            let bucket = BucketRef { id: bucket.id, partitions: bucket.partitions.clone() };
            let (found, _) = clients.metadata.get_seen(&bucket, &key, None, soon()).await.map_err(text)?;
            let Some(Version::Object(record)) = found.version else { return Err(format!("{key} has no record")) };
            Ok((record, found.extra))
        });
        reading.await
    }

    /// Holds the gateway's requests of `method` until `ms` from now, if their numbers, from 0, are `among` these.
    pub(super) fn hold(&self, method: Method, among: Range<usize>, ms: u64) -> Interception {
        let (until, mut numbers) = (time::now() + Duration::from_millis(ms), 0..);
        side::intercept(&self.machine, move |called, leg| {
            match (called, leg) == (method, Leg::Request) && numbers.next().is_some_and(|number| among.contains(&number)) {
                true => Fate::Held(time::sleep_until(until).boxed()),
                false => Fate::Passes,
            }
        })
    }

    /// Loses one leg of the gateway's calls of `method`, except of the first `spared`.
    pub(super) fn lose(&self, method: Method, leg: Leg, spared: usize) -> Interception {
        let mut numbers = 0..;
        side::intercept(&self.machine, move |called, at| {
            if (called, at) == (method, leg) && numbers.next() >= Some(spared) { Fate::Lost } else { Fate::Passes }
        })
    }

    /// Counts the gateway's requests of `method`.
    pub(super) fn count(&self, method: Method) -> (Arc<AtomicUsize>, Interception) {
        let count = Arc::new(AtomicUsize::new(0));
        let counted = count.clone();
        let counting = side::intercept(&self.machine, move |called, leg| {
            counted.fetch_add(usize::from((called, leg) == (method, Leg::Request)), Ordering::Relaxed);
            Fate::Passes
        });
        (count, counting)
    }

    /// The value of one of the gateway's metrics, with its labels.
    pub(super) fn figure(&self, name: &str) -> usize {
        let (mut registry, mut page) = (Registry::default(), String::new());
        self.gateway.figures().register(&mut registry);
        prometheus_client::encoding::text::encode(&mut page, &registry).expect("a string takes any text");
        figure(&page, name)
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.gateway.memory().held_bytes()
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        self.machine.kill();
    }
}

impl Answer {
    /// Empty if it is missing.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(super) fn xml(&self) -> Element {
        Element::parse(&self.body).unwrap_or_default()
    }

    pub(super) fn is(self, what: &str, outcome: &str) -> Result<Answer, String> {
        same(what, self.outcome.as_str(), outcome).map_err(|text| format!("{text} {}", self.xml().text_of("Message"))).map(|()| self)
    }

    /// As [`Answer::is`], and it took so many milliseconds.
    pub(super) fn came_within(self, what: &str, outcome: &str, ms: Range<u64>) -> Result<Answer, String> {
        let answer = self.is(what, outcome)?;
        within(what, answer.took, ms).map(|()| answer)
    }
}

/// One try.
pub(super) async fn ask(client: Client, request: Request) -> Answer {
    let begun = time::now();
    let read = async {
        let reply = client.send(&request).await?;
        let headers = reply.headers.keys().map(|name| (name.to_string(), reply.header(name.as_str()).to_owned())).collect();
        let (status, body) = (reply.status, reply.bytes(REPLY_BYTES_MAX).await?);
        Ok(Answer { outcome: outcome(&status.to_string(), &body), body, headers, took: time::since(begun) })
    };
    read.await.unwrap_or_else(|error: jepsen_like::s3::Error| Answer { outcome: error.to_string(), ..Answer::default() })
}

/// See [`Answer::outcome`].
pub(super) fn outcome(status: &str, body: &[u8]) -> String {
    let document = String::from_utf8_lossy(if status < "400" { &[] } else { body });
    let code = document.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));
    code.map_or(status.to_owned(), |(code, _)| format!("{status} {code}"))
}

/// The value of a metric on a page of them; 0 if it is missing.
pub(super) fn figure(page: &str, name: &str) -> usize {
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).unwrap_or(0)
}

/// Objects of different lengths have different bytes.
pub(super) fn content(bytes: usize) -> Content {
    Content::repeating(bytes as u64, bytes as u64)
}

pub(super) fn within(what: &str, took: Duration, ms: Range<u64>) -> Verdict {
    demand(ms.contains(&(took.as_millis() as u64)), || format!("{what} took {took:?}, and {ms:?} ms are right"))
}

pub(super) async fn pause(ms: u64) {
    time::sleep(Duration::from_millis(ms)).await;
}

/// The deadline of a call that must succeed.
pub(super) fn soon() -> Instant {
    time::now() + PATIENCE
}

pub(super) fn text(error: impl ToString) -> String {
    error.to_string()
}
