//! [`Replication`]: a client writes to a bucket whose rule sends everything to a second cluster, the peer. Beside the faults of the run, the
//! peer loses power and the network to it fails.
//!
//! Once `replication wait` has returned, both clusters must list the same versions and serve the same bytes, and have every acknowledged write.

use super::{PAUSE, WAIT, repeated};
use crate::cluster::{Cluster, Outsider, Site};
use crate::companions::Stage;
use crate::first_buckets::create_buckets;
use crate::plan::{Knobs, Shape};
use crate::violation::Violation;
use access::AccountId;
use bytes::Bytes;
use jepsen_like::protection::Findings;
use jepsen_like::s3::{Checksum, Client, Content, Element, Request};
use node_operator::operator::{Error, RemoteOptionsChange, RemoteOwner, RemoteSettings};
use protocol::Scheme;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use remote::Credentials;
use runtime::side::{self, Clock, Machine, stream_for};
use runtime::time::{Instant, now, sleep};
use std::sync::Arc;
use std::time::Duration;

const BUCKET: &str = "replicated";
const REMOTE: &str = "peer";
const KEYS: u32 = 8;
/// The smallest store: it costs little time, and has no second copy of what it forgets to sync.
const PEER: Shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 1, scheme: Scheme::Replicas { n: 1 } };
/// The peer's code is told from that of the run by this offset of its clock.
const PEER_AHEAD_MS: i64 = 137;
/// By then a request of unknown outcome has had its effect, if it has any.
const SETTLED_AFTER: Duration = Duration::from_secs(15);
/// Longer than a link's longest pause.
const CAUGHT_UP_WITHIN: Duration = Duration::from_mins(7);

pub(super) struct Replication {
    source: Arc<Cluster>,
    peer: Arc<Cluster>,
    clients: Vec<Client>,
    seed: u64,
    /// The key, version id and content of each write that was acknowledged.
    acknowledged: Vec<(String, String, Content)>,
}

#[derive(PartialEq)]
struct ServedVersion {
    key: String,
    id: String,
    /// `None` for a delete marker.
    bytes: Option<Bytes>,
}

impl Replication {
    /// Starts the peer, and sets the rule.
    pub(super) async fn begin(stage: Stage<'_>, seed: u64) -> Result<Replication, String> {
        let peer = Arc::new(Cluster::start_at(Site::Peer, seed, &PEER, &Knobs { partitions: 1, ..Knobs::usual(&PEER) }));
        let office = Machine::start("peer-operator", Outsider::PeerOperator.address(), Vec::new(), std::future::pending::<()>);
        peer.machines.iter().chain([&office]).for_each(|machine| machine.set_id_scope(peer.bootstrap.map.cluster.0));
        peer.machines[0].set_clock(Clock { offset_ms: PEER_AHEAD_MS, ..Clock::default() });
        stage.judge.ignore(&peer.machines[0]);
        let (receiver, deadline) = (peer.clone(), now() + WAIT);
        let accepting = office.spawn(async move {
            create_versioned(&receiver.client(0), deadline).await?;
            let operator = receiver.operator();
            repeated(deadline, || operator.accept_replicas(BUCKET, Site::Peer.keys().0, deadline)).await
        });
        accepting.await?;
        let replication =
            Replication { source: stage.cluster.clone(), peer, clients: stage.clients.to_vec(), seed, acknowledged: Vec::new() };
        stage.machine.spawn(async move { replication.set_rule(deadline).await.map(|()| replication) }).await
    }

    async fn set_rule(&self, deadline: Instant) -> Result<(), String> {
        create_versioned(&self.clients[0], deadline).await?;
        let (access_key, secret_key) = Site::Peer.keys();
        let settings = RemoteSettings {
            url: Some(format!("http://{}/{BUCKET}", self.peer.client(0).endpoint())),
            credentials: Some(Credentials { access_key: access_key.to_owned(), secret_key: secret_key.to_owned(), session_token: None }),
            ..RemoteSettings::default()
        };
        let operator = self.source.operator();
        let options = RemoteOptionsChange::default();
        repeated(deadline, || operator.add_remote(RemoteOwner::Account(AccountId::FIRST), REMOTE, &settings, &options, deadline)).await?;
        let rule = format!(
            "<ReplicationConfiguration><Role>none</Role><Rule><Status>Enabled</Status><Priority>1</Priority><Filter><Prefix></Prefix>\
             </Filter><DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication><Destination>\
             <Bucket>arn:aws:s3:::{REMOTE}</Bucket></Destination></Rule></ReplicationConfiguration>"
        );
        set(&self.clients[0], "replication", rule, deadline).await
    }

    pub(super) async fn work(mut self, until: Instant) -> Replication {
        let mut random = stream_for(self.seed, "replicated writes", 0, 0);
        let writing = async {
            for number in (1..).take_while(|_| now() < until) {
                let (client, key) = (self.clients.choose(&mut random).expect("there are some"), random.random_range(0..KEYS).to_string());
                let content = Content::new(number, *[100, 9_000, 100_000].choose(&mut random).expect("there are some"));
                if random.random_ratio(1, 5) {
                    let _ = client.delete(BUCKET, &key).await;
                } else if let Ok(reply) = client.put(BUCKET, &key, content).await {
                    self.acknowledged.push((key, reply.version_id.unwrap_or_default(), content));
                }
                sleep(PAUSE.mul_f64(random.random_range(0.0..4.0))).await;
            }
        };
        futures::join!(writing, disturb(&self.source, &self.peer, stream_for(self.seed, "faults of the peer", 0, 0), until));
        self
    }

    /// All faults are healed: the peer must catch up.
    pub(super) async fn end(self) -> Findings {
        let mut findings = Findings::default();
        findings.violations.extend(self.compare().await.err());
        findings.tally.extend([("replicated writes".to_owned(), self.acknowledged.len())]);
        findings
    }

    async fn compare(&self) -> Result<(), Violation> {
        sleep(SETTLED_AFTER).await;
        let (operator, deadline) = (self.source.operator(), now() + CAUGHT_UP_WITHIN);
        let waiting = repeated(deadline, || async {
            let link = operator.replication_links(Some(BUCKET), deadline).await?.pop();
            operator.wait_for_link(&link.ok_or_else(|| Error::NotFound("the bucket has no link".to_owned()))?, Some(deadline), |_| {}).await
        });
        let unserved = |why: String| Violation::new("replication-serves", format!("after the last fault: {why}"));
        waiting.await.map_err(|why| unserved(format!("`replication wait` fails: {why}")))?;
        let received = fetch_versions(&[self.peer.client(0)]).await.map_err(unserved)?;
        for (key, id, content) in &self.acknowledged {
            if !received.contains(&ServedVersion { key: key.clone(), id: id.clone(), bytes: Some(content.bytes()) }) {
                let text = format!("`wait` has returned, and the remote lacks version {id} of {key}, or has other bytes");
                return Err(Violation::new("replica-arrives", text));
            }
        }
        let sent = fetch_versions(&self.clients).await.map_err(unserved)?;
        let Some(row) = (0..sent.len().max(received.len())).find(|row| sent.get(*row) != received.get(*row)) else { return Ok(()) };
        let [sent, received] = [sent, received].map(|side| side.get(row).map(|version| format!("{} of {}", version.id, version.key)));
        Err(Violation::new("sides-agree", format!("where the source serves version {sent:?}, the remote serves {received:?}")))
    }
}

/// One fault after another strikes the peer, or the network to it.
async fn disturb(source: &Cluster, peer: &Cluster, mut random: ChaCha12Rng, until: Instant) {
    let (near, far) = (&source.machines[..], &peer.machines[..]);
    while now() < until {
        let lasts = Duration::from_millis(random.random_range(200..15_000));
        match random.random_range(0..4) {
            0 => far[0].cut_power(&mut random),
            1 => side::partition(near, far),
            2 => side::partition_one_way(near, far),
            _ => side::partition_one_way(far, near),
        }
        sleep(lasts).await;
        // This loses the answers to requests that took effect.
        if random.random() {
            near.iter().for_each(|machine| side::reset_connections(machine, &far[0]));
        }
        side::heal(near, far);
        if far[0].is_dead() {
            far[0].restart();
        }
        sleep(Duration::from_millis(random.random_range(2_000..20_000))).await;
    }
}

async fn create_versioned(client: &Client, deadline: Instant) -> Result<(), String> {
    create_buckets(client.clone(), vec![BUCKET.to_owned()], deadline).await?;
    set(client, "versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_owned(), deadline).await
}

async fn set(client: &Client, setting: &str, document: String, deadline: Instant) -> Result<(), String> {
    let body = Bytes::from(document);
    let request =
        Request::bucket("PUT", BUCKET).query(setting, "").header(Checksum::Crc32.header(), Checksum::Crc32.of(&body)).source(body);
    repeated(deadline, || client.call_whole(&request)).await.map(drop)
}

/// In the order of the listing.
async fn fetch_versions(gateways: &[Client]) -> Result<Vec<ServedVersion>, String> {
    let first = Request::bucket("GET", BUCKET).query("versions", "");
    let (mut versions, mut request) = (Vec::new(), first.clone());
    loop {
        let page = Element::parse(&fetch(gateways, &request).await?)?;
        for row in page.children.iter().filter(|row| matches!(row.name.as_str(), "Version" | "DeleteMarker")) {
            let [key, id] = ["Key", "VersionId"].map(|name| row.text_of(name).to_owned());
            let get = Request::object("GET", BUCKET, &key).uncached().query("versionId", &id);
            let bytes = if row.name == "Version" { Some(fetch(gateways, &get).await?) } else { None };
            versions.push(ServedVersion { key, id, bytes });
        }
        if page.text_of("IsTruncated") != "true" {
            return Ok(versions);
        }
        let (key, id) = (page.text_of("NextKeyMarker"), page.text_of("NextVersionIdMarker"));
        request = first.clone().query("key-marker", key).query("version-id-marker", id);
    }
}

/// A gateway may be gone for good, so they are tried in turn.
async fn fetch(gateways: &[Client], request: &Request) -> Result<Bytes, String> {
    let mut attempt = 0;
    let fetching = repeated(now() + WAIT, || {
        attempt += 1;
        gateways[attempt % gateways.len()].call_whole(request)
    });
    Ok(fetching.await?.1)
}
