//! Takes the store at its word: as soon as `status` is well, or `ok-to-stop` says yes, that zone, node or drive fails. Reads and writes
//! must go on. Each round begins while the store still recovers from the one before. In the last rounds as many drives fail as any
//! command claims, and reads must go on.

use crate::plan::{DriveAddress, Shape};
use crate::s3::{Client, Content, Error};
use crate::violation::Violation;
use futures::future::try_join_all;
use protocol::limits::INLINE_BYTES_MAX;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::seeded::stream_for;
use runtime::time::{self, Instant};
use std::time::Duration;

const BUCKET: &str = "margin";
const ROUNDS: usize = 3;
/// Further rounds that strike the drives which commands claim.
const CLAIM_ROUNDS: usize = 2;
/// Objects that each round adds: enough to reach every partition and several volumes.
const OBJECTS: u64 = 16;
/// The time in which the store must allow a loss again.
const ALLOWED_WITHIN: Duration = Duration::from_mins(10);
/// The time in which all requests of a round must succeed. It includes elections and the detection of a silent node.
const SERVED_WITHIN: Duration = Duration::from_secs(60);
/// The pause between two questions or attempts, at most.
const PAUSE_MS: u64 = 1000;

/// What fails.
#[derive(Debug)]
pub enum Loss {
    /// Counted from 0.
    Nodes(Vec<usize>),
    Drive(DriveAddress),
}

/// A cluster in simulation or on processes.
pub trait World {
    /// A client with new connections for each node.
    fn clients(&self) -> Vec<Client>;
    /// The verdict of `keepstone status`; if it is not well, its output.
    fn is_well(&self) -> impl Future<Output = Result<(), String>>;
    /// The verdict of `keepstone node ok-to-stop`; if it is no, its reasons.
    fn may_stop(&self, nodes: &[usize]) -> impl Future<Output = Result<(), String>>;
    /// The `survival` objects in the JSON of `keepstone status` and of `keepstone class list`.
    fn claims(&self) -> impl Future<Output = Result<Vec<serde_json::Value>, String>> {
        async { Ok(Vec::new()) }
    }
    fn strike(&self, loss: &Loss) -> Result<(), String>;
    /// Brings it back, with its data. Does not wait for it to serve.
    fn heal(&self, loss: &Loss) -> Result<(), String>;
}

/// The check, and the objects that it has stored.
pub struct MarginCheck<W> {
    world: W,
    shape: Shape,
    random: ChaCha12Rng,
    /// Added to each time limit.
    grace: Duration,
    stored: u64,
}

impl<W: World> MarginCheck<W> {
    /// Stores the first objects. Call it before the scenario's faults.
    pub async fn prepare(world: W, shape: Shape, seed: u64, grace: Duration) -> Result<Self, Violation> {
        let mut check = MarginCheck { world, shape, random: stream_for(seed, "margin", 0, 0), grace, stored: 0 };
        check.serves_without(&[]).await.map_err(|text| Violation::new("serves-at-start", text))?;
        Ok(check)
    }

    /// Call it as soon as the faults are healed.
    pub async fn run(mut self) -> Result<(), Violation> {
        // Fewer drives serve through no loss.
        for _ in 0..if self.shape.drives().len() >= 3 { ROUNDS } else { 0 } {
            self.round().await.map_err(|text| Violation::new("survives-as-said", text))?;
        }
        for _ in 0..CLAIM_ROUNDS {
            self.claim_round().await.map_err(|text| Violation::new("survives-as-said", text))?;
        }
        Ok(())
    }

    async fn claim_round(&mut self) -> Result<(), String> {
        let deadline = time::now() + ALLOWED_WITHIN + self.grace;
        let claims = loop {
            match self.claims_once_well().await {
                Ok(claims) => break claims,
                Err(why) if time::now() >= deadline => return Err(format!("all faults are healed, and the store claims nothing: {why}")),
                Err(_) => time::sleep(Duration::from_millis(self.random.random_range(0..PAUSE_MS))).await,
            }
        };
        let drives: Vec<DriveAddress> = self.shape.drives().sample(&mut self.random, most_drives(&claims)).copied().collect();
        let nodes: Vec<usize> =
            (0..self.shape.nodes()).filter(|node| self.shape.drives_of(*node).all(|own| drives.contains(&own))).collect();
        drives.iter().try_for_each(|drive| self.world.strike(&Loss::Drive(*drive)))?;
        let read = self.serves(&nodes, 0).await;
        drives.iter().try_for_each(|drive| self.world.heal(&Loss::Drive(*drive)))?;
        read.map_err(|why| format!("the commands claim {claims:?}, but without {drives:?} (counted from 0) {why}"))
    }

    async fn claims_once_well(&mut self) -> Result<Vec<serde_json::Value>, String> {
        self.world.is_well().await?;
        self.world.claims().await
    }

    async fn round(&mut self) -> Result<(), String> {
        let (loss, said) = self.allowed_loss().await?;
        self.world.strike(&loss)?;
        let served = self.serves_without(if let Loss::Nodes(nodes) = &loss { nodes } else { &[] }).await;
        self.world.heal(&loss)?;
        served.map_err(|why| format!("{said}, but without {loss:?} (counted from 0) {why}"))
    }

    /// Waits until the store allows a drawn loss. The promise is taken from the shape, not from what the store claims.
    async fn allowed_loss(&mut self) -> Result<(Loss, &'static str), String> {
        let has_zones = self.shape.zones >= 3;
        let asks_to_stop = has_zones && self.random.random();
        let deadline = time::now() + ALLOWED_WITHIN + self.grace;
        loop {
            let mut nodes = self.shape.zone(self.random.random_range(0..self.shape.zones));
            let answer = if asks_to_stop {
                // Often one node too many, which it must refuse.
                let other = self.random.random_range(0..self.shape.nodes());
                nodes.extend(Some(other).filter(|other| !nodes.contains(other) && self.random.random()));
                self.world.may_stop(&nodes).await.map(|()| (Loss::Nodes(nodes), "ok-to-stop said yes"))
            } else {
                let drive = *self.shape.drives().choose(&mut self.random).expect("a cluster has drives");
                let loss = if has_zones { Loss::Nodes(nodes) } else { Loss::Drive(drive) };
                self.world.is_well().await.map(|()| (loss, "status said that all is well"))
            };
            if answer.is_ok() || time::now() >= deadline {
                return answer.map_err(|why| format!("all faults are healed, and the store allows no loss: {why}"));
            }
            time::sleep(Duration::from_millis(self.random.random_range(0..PAUSE_MS))).await;
        }
    }

    /// Writes new objects and reads all, through the nodes that are not `away`.
    async fn serves_without(&mut self, away: &[usize]) -> Result<(), String> {
        self.serves(away, OBJECTS).await
    }

    async fn serves(&mut self, away: &[usize], new_objects: u64) -> Result<(), String> {
        let all = self.world.clients().into_iter().enumerate();
        let clients: Vec<Client> = all.filter(|(node, _)| !away.contains(node)).map(|(_, client)| client).collect();
        if clients.is_empty() {
            return Err("no node is left".to_owned());
        }
        let (deadline, old) = (time::now() + SERVED_WITHIN + self.grace, self.stored);
        self.stored += new_objects;
        if old == 0 {
            retried("the bucket is not created", deadline, || create_bucket(&clients[0])).await?;
        }
        let mut requests = Vec::new();
        for (number, client) in (0..self.stored).zip(clients.iter().cycle()) {
            requests.push(serves(client, number, number >= old, deadline));
        }
        try_join_all(requests).await.map(drop)
    }
}

/// The most drives that one of `claims` allows to fail. A mirror claims its data, but no service.
fn most_drives(claims: &[serde_json::Value]) -> usize {
    let served = claims.iter().filter(|claim| claim["needs_failover"] != true).filter_map(|claim| claim["drives"].as_u64());
    usize::try_from(served.max().unwrap_or(0)).expect("a few drives")
}

async fn create_bucket(client: &Client) -> Result<(), Error> {
    client.create_bucket(BUCKET).await.or_else(|error| if error.code() == Some("BucketAlreadyOwnedByYou") { Ok(()) } else { Err(error) })
}

async fn serves(client: &Client, number: u64, is_new: bool, deadline: Instant) -> Result<(), String> {
    let bytes = if number.is_multiple_of(4) { 100 } else { 3 * INLINE_BYTES_MAX as u64 };
    let (key, content) = (format!("object-{number}"), Content::new(number, bytes));
    if is_new {
        retried(&format!("{key} is not written"), deadline, || client.put(BUCKET, &key, content)).await?;
    }
    let reply = retried(&format!("{key} is not read"), deadline, || client.get_stream(BUCKET, &key)).await?;
    reply.verify(content).await.map_err(|error| format!("{key} does not read back: {error}"))
}

/// Repeats what an SDK would repeat.
async fn retried<T, F>(what: &str, deadline: Instant, request: impl Fn() -> F) -> Result<T, String>
where
    F: Future<Output = Result<T, Error>>,
{
    loop {
        match request().await {
            Err(error) if error.status().is_none_or(|status| status >= 500) && time::now() < deadline => {}
            outcome => return outcome.map_err(|error| format!("{what}: {error}")),
        }
        time::sleep(Duration::from_millis(PAUSE_MS)).await;
    }
}
