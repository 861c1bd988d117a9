//! [`Clients`]: a light load on the cluster, and the check that everything acknowledged is still there.
//!
//! Most objects are written once, so no later write can hide their loss. A few keys are overwritten and deleted all the time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use jepsen_like::check;
use jepsen_like::history::{History, Operation, Outcome, Recorder};
use jepsen_like::s3::Client;
use jepsen_like::workload::{Draws, KeyAddress, PlannedAction, PlannedList, Step, Work, bucket_name, key_name};
use runtime::time;

use super::failure::{Failure, violation};
use super::sequence::MEMBERS;
use crate::undecided;

/// How long one request is retried during a check.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);
/// Between two tries, and between two requests of the background client.
pub(super) const PAUSE: Duration = Duration::from_millis(300);
/// Keys below this number belong to the background client.
const BUSY_KEYS: u32 = 8;
/// The background client in the history. Each other client has the number of its node.
const BACKGROUND: u32 = 0;
/// One size is stored with the metadata, the other in shards.
const OBJECT_BYTES: [u64; 2] = [1_000, 200_000];

/// All S3 traffic of a run. Nodes are counted from 1.
pub(super) struct Clients {
    gateways: Vec<Client>,
    work: Arc<Work>,
    recorder: Arc<Recorder>,
    /// The latest outcome of each client.
    outcomes: Arc<Mutex<BTreeMap<u32, Outcome>>>,
    next_step: AtomicU32,
    /// How many buckets exist. New objects go to the last.
    buckets: AtomicU32,
    /// Every key that may have been written.
    keys: Mutex<Vec<KeyAddress>>,
}

impl Clients {
    /// `gateways` has a client for each machine.
    pub(super) fn new(gateways: Vec<Client>) -> Arc<Clients> {
        let (recorder, outcomes) = (Arc::new(Recorder::new()), Arc::new(Mutex::new(BTreeMap::new())));
        let noted = outcomes.clone();
        recorder.on_end(move |ended| drop(noted.lock().expect("nothing panics under it").insert(ended.client, ended.outcome.clone())));
        let work = Work::new(&gateways, recorder.clone());
        let keys = Mutex::new((0..BUSY_KEYS).map(|key| KeyAddress(0, key)).collect());
        Arc::new(Clients { gateways, work, recorder, outcomes, next_step: AtomicU32::new(1), buckets: AtomicU32::new(0), keys })
    }

    /// For requests that stay out of the history.
    pub(super) fn gateway(&self, node: usize) -> &Client {
        &self.gateways[node - 1]
    }

    /// All requests so far.
    pub(super) fn history(&self) -> History {
        self.recorder.history()
    }

    /// Creates the next bucket through `node`. Writes need one.
    pub(super) async fn create_bucket(&self, node: usize) -> Result<(), Failure> {
        let name = bucket_name(0, self.buckets.fetch_add(1, Ordering::Relaxed));
        let deadline = time::now() + PATIENCE;
        loop {
            match self.gateway(node).create_bucket(&name).await {
                Ok(()) => return Ok(()),
                Err(error) if error.code() == Some("BucketAlreadyOwnedByYou") => return Ok(()),
                Err(error) if time::now() >= deadline => {
                    return violation("writable", format!("CreateBucket through node {node}: {error}"));
                }
                Err(_) => time::sleep(PAUSE).await,
            }
        }
    }

    /// Writes, reads and deletes through all members, until it is dropped.
    pub(super) async fn keep_busy(self: Arc<Clients>) {
        let mut draws = Draws::new(0, "operator's background client");
        for key in (0..BUSY_KEYS).cycle() {
            let at = KeyAddress(0, key);
            let action = match draws.below(5) {
                0 => PlannedAction::Delete(at),
                1..=2 => PlannedAction::Get(at),
                _ => PlannedAction::Put { at, bytes: OBJECT_BYTES[draws.one_of(2)] },
            };
            self.send(BACKGROUND, MEMBERS[draws.one_of(MEMBERS.len())], action).await;
            time::sleep(PAUSE).await;
        }
    }

    /// Tries to store eight new objects through each of `nodes`.
    pub(super) async fn write(&self, nodes: &[usize]) {
        join_all(nodes.iter().map(async |&node| {
            for bytes in OBJECT_BYTES.repeat(4) {
                self.send(client_of(node), node, self.new_object(bytes)).await;
            }
        }))
        .await;
    }

    /// Each of `nodes` must read its share of all keys, list them and take writes. Then the whole history must be linearizable.
    pub(super) async fn check(&self, nodes: &[usize]) -> Result<(), Failure> {
        let acknowledged = self.history().operations.into_iter().filter(Operation::is_acknowledged);
        let acknowledged: BTreeSet<String> = acknowledged.map(|operation| operation.key).collect();
        let mut keys = self.keys.lock().expect("nothing panics under it").clone();
        // A node stops at its first failure, which should be the one that matters.
        keys.sort_by_key(|at| !acknowledged.contains(&key_name(at.1)));
        let served = join_all(nodes.iter().zip(0..).map(async |(&node, first)| {
            for &at in keys.iter().skip(first).step_by(nodes.len()) {
                let request = format!("GET {}/{}", bucket_name(0, at.0), key_name(at.1));
                self.insist(node, "readable", &request, PlannedAction::Get(at)).await?;
            }
            for bucket in 0..self.buckets.load(Ordering::Relaxed) {
                let all = PlannedList {
                    bucket,
                    first_version: false,
                    prefix: String::new(),
                    delimiter: String::new(),
                    after: None,
                    keys_max: 1000,
                };
                self.insist(node, "listable", "LIST", PlannedAction::List(all)).await?;
            }
            for bytes in OBJECT_BYTES {
                self.insist(node, "writable", "PUT", self.new_object(bytes)).await?;
            }
            Ok(())
        }))
        .await;
        let history = self.history();
        let mut found = [check::linearizable(&history), check::listings(&history)].concat();
        for key in found.iter().filter_map(undecided::subject) {
            println!("not judged: the order of {key} (too many unknown outcomes)");
        }
        found.retain(|one| undecided::subject(one).is_none());
        match found.first() {
            Some(first) => violation(first.check(), format!("{first}\n{} violations in all", found.len())),
            None => served.into_iter().collect(),
        }
    }

    fn new_object(&self, bytes: u64) -> PlannedAction {
        let mut keys = self.keys.lock().expect("nothing panics under it");
        let at = KeyAddress(self.buckets.load(Ordering::Relaxed) - 1, u32::try_from(keys.len()).expect("a sequence has few steps"));
        keys.push(at);
        PlannedAction::Put { at, bytes }
    }

    /// Repeats `action` until it has an answer for the checkers.
    async fn insist(&self, node: usize, check: &'static str, request: &str, action: PlannedAction) -> Result<(), Failure> {
        let deadline = time::now() + PATIENCE;
        while let Outcome::NotDone(reason) | Outcome::Unknown(reason) = self.send(client_of(node), node, action.clone()).await {
            if time::now() >= deadline {
                return violation(check, format!("{request} through node {node} still fails after {PATIENCE:?}: {reason}"));
            }
            time::sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn send(&self, client: u32, node: usize, action: PlannedAction) -> Outcome {
        let number = self.next_step.fetch_add(1, Ordering::Relaxed);
        self.work.run(vec![Step { workload: 0, client, number, at_us: 0, endpoint: client_of(node) - 1, tries: 1, action }], &[]).await;
        self.outcomes.lock().expect("nothing panics under it").remove(&client).expect("each of these steps sends a request")
    }
}

fn client_of(node: usize) -> u32 {
    u32::try_from(node).expect("there are few machines")
}
