//! [`Trial`]: acts on a claim of the store, and lets the clients judge. A model of the claim would share its author's blind spots.
//!
//! It follows the verdict of an attended run, on the cluster that the faults have left. So it may destroy what the judge relies on.
//!
//! Always holds: it takes away only what the store has just said it can do without. Every key and version must then read as before.

use super::procedures::{restore, wipe};
use super::replaced::id_of;
use crate::chores::repeated;
use crate::cluster::Cluster;
use crate::first_buckets::create_buckets;
use jepsen_like::history::{Outcome, Recorder};
use jepsen_like::s3::{Client, Content};
use jepsen_like::workload::Work;
use rand::Rng;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive};
use runtime::time::{now, sleep};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const BUCKET: &str = "trial";
/// The time for a step that is repeated until it succeeds.
const PATIENCE: Duration = Duration::from_secs(180);
/// The time for one answer, and for the store to miss a node or drive.
const WAIT: Duration = Duration::from_secs(10);
/// A store that has allowed no loss after so many questions is left alone.
const QUESTIONS: u32 = 12;

/// The claim that was acted on, if the store made one. The error says which step failed.
type Tried = Result<Option<&'static str>, String>;

/// Use it on the clients' machine, when `status` is well.
pub struct Trial {
    pub cluster: Arc<Cluster>,
    pub work: Arc<Work>,
    pub recorder: Arc<Recorder>,
    /// An object of several blobs.
    pub content: Content,
    pub random: ChaCha12Rng,
}

impl Trial {
    /// Tries the metadata copy if it `restores`, and else a loss that the store allows.
    pub async fn run(mut self, restores: bool) -> Tried {
        create_buckets(self.client(), vec![BUCKET.to_owned()], now() + PATIENCE).await?;
        self.put("before").await?;
        let before = self.read_all().await;
        let tried = if restores { self.restore_the_copy().await? } else { self.lose_what_is_allowed().await? };
        let Some(claim) = tried else { return Ok(None) };
        crate::armed::note("survives-as-said");
        let content = self.content;
        let get = |client: Client| async move { client.get_stream(BUCKET, "before").await?.verify(content).await };
        repeated(now() + PATIENCE, || get(self.client())).await.map_err(|why| format!("{claim}: the last object is not read: {why}"))?;
        let after = self.read_all().await;
        let changed = Vec::from_iter(before.symmetric_difference(&after).take(4));
        if changed.is_empty() { Ok(tried) } else { Err(format!("{claim}: clients read these only before or only after: {changed:?}")) }
    }

    /// `backup copy` calls the copy current, so nothing may need the replicas.
    async fn restore_the_copy(&mut self) -> Tried {
        let cluster = &*self.cluster;
        let renew = || async move { cluster.following_operator().copy_metadata(|_| ()).await };
        repeated(now() + PATIENCE, renew).await.map_err(|why| format!("`backup copy` fails: {why}"))?;
        cluster.members().for_each(|node| cluster.cut_power(node, &mut self.random));
        self.drives().iter().try_for_each(|(_, drive)| wipe(drive, &[String::new()])).map_err(|why| format!("wiping fails: {why}"))?;
        cluster.members().for_each(|node| cluster.machines[node].restart());
        sleep(WAIT).await;
        let attempt = || async move {
            let operator = cluster.following_operator();
            let copy = operator.metadata_copy(|line| tracing::info!(line, "copy")).await.ok_or("there is none")?;
            restore(operator, std::future::ready(Ok(copy))).await
        };
        repeated(now() + PATIENCE, attempt).await.map_err(|why| format!("the copy is not restored: {why}"))?;
        Ok(Some("trials of the copy"))
    }

    /// Claims are hardest to get right while something is away or catches up. So mostly a node or drive fails first, and returns
    /// between two questions.
    async fn lose_what_is_allowed(&mut self) -> Tried {
        let survival = self.fetch_status().await["survival"].take();
        let is_redundant = survival["drives"].as_u64() > Some(0) && survival["needs_failover"] == false;
        let first = self.drives().into_iter().choose(&mut self.random).filter(|_| is_redundant && self.random.random_ratio(2, 3));
        if let Some((node, drive)) = &first {
            let is_whole_node = survival["nodes"].as_u64() > Some(0) && self.random.random();
            tracing::info!(drive = drive.label(), is_whole_node, "a trial begins with a failure");
            if is_whole_node {
                self.cluster.machines[*node].kill()
            } else {
                drive.set_gone(Some("it was pulled"))
            }
            sleep(WAIT).await;
        }
        let returns_at = self.random.random_range(0..4);
        for question in 0..QUESTIONS {
            if let Some((node, drive)) = first.as_ref().filter(|_| question == returns_at) {
                drive.set_gone(None);
                self.cluster.machines[*node].restart();
            }
            sleep(Duration::from_millis(self.random.random_range(0..3_000))).await;
            let tried = if self.random.random() { self.stop_nodes().await? } else { self.take_hardware().await? };
            if tried.is_some() {
                return Ok(tried);
            }
        }
        Ok(None)
    }

    /// `ok-to-stop` also promises writes.
    async fn stop_nodes(&mut self) -> Tried {
        let count = self.random.random_range(1..=2);
        let nodes = self.cluster.members().choose_multiple(&mut self.random, count);
        let ids = Vec::from_iter(nodes.iter().filter_map(|node| self.cluster.id(*node)));
        if self.cluster.following_operator().brief_overview(&ids, now() + WAIT).await.ok_to_stop(&ids).is_err() {
            return Ok(None);
        }
        self.kill(&nodes);
        self.put("after").await.map_err(|why| format!("ok-to-stop agreed to {ids:?}, but {why}"))?;
        Ok(Some("trials of ok-to-stop"))
    }

    /// Takes one of the widest domains that `status` claims to survive, or as many drives as it names.
    async fn take_hardware(&mut self) -> Tried {
        let Ok(map) = self.cluster.following_operator().placement().seeded_map(now() + WAIT).await else { return Ok(None) };
        let status = self.fetch_status().await;
        let survival = &status["survival"];
        let cluster = &*self.cluster;
        let count = |kind: &str| survival[kind].as_u64().unwrap_or(0) as usize;
        let is_mirror = survival["needs_failover"] == true;
        let widest = ["zones", "racks", "nodes"].into_iter().position(|kind| count(kind) > 0);
        if let Some(level) = widest.filter(|_| !is_mirror && self.random.random()) {
            let domain = |index: usize| {
                let node = map.nodes.get(&cluster.id(index)?)?;
                Some([node.zone.clone(), node.rack.clone(), index.to_string()][..=level].to_vec())
            };
            let lost = cluster.members().choose(&mut self.random).and_then(domain);
            self.kill(&Vec::from_iter(cluster.members().filter(|index| domain(*index) == lost)));
            return Ok(Some("trials of a lost domain"));
        }
        for (_, drive) in self.drives().into_iter().choose_multiple(&mut self.random, count("drives")) {
            tracing::info!(drive = drive.label(), %survival, "a trial takes a drive");
            drive.set_gone(Some("it was pulled"));
        }
        if is_mirror {
            // The operator adds the flag only if the status has said, before the loss, that a failover will need it.
            let mut warnings = status["summary"]["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let is_unchecked = warnings.any(|warning| warning.contains("--unchecked"));
            sleep(WAIT).await;
            let fail_over = || async move { cluster.following_operator().fail_over(is_unchecked, |_| ()).await };
            repeated(now() + PATIENCE, fail_over).await.map_err(|why| format!("`drive failover` fails: {why}"))?;
        }
        Ok((count("drives") > 0).then_some("trials of lost drives"))
    }

    /// Its `survival` is null if the store does not say.
    async fn fetch_status(&self) -> Value {
        let status = self.cluster.following_operator().brief_overview(&[], now() + WAIT).await.json();
        serde_json::from_str(&status).expect("`status --json` prints JSON")
    }

    /// A line for each listing, key, version and set of tags of the workloads.
    async fn read_all(&self) -> BTreeSet<String> {
        let earlier = self.recorder.history().operations.len();
        let mut lines = BTreeSet::new();
        for (bucket, contents) in self.work.read_all(PATIENCE).await {
            lines.insert(format!("{bucket}: {:?}", contents.listed));
            lines.extend(contents.finals.iter().map(|(key, read)| format!("{bucket}/{key}: {read:?}")));
        }
        let reads = self.recorder.history().operations.into_iter().skip(earlier);
        let versions = reads.filter(|read| matches!(read.outcome, Outcome::Found { .. } | Outcome::Tags { .. }));
        lines.extend(versions.map(|read| format!("{}/{} {:?}: {:?}", read.bucket, read.key, read.action, read.outcome)));
        lines
    }

    async fn put(&mut self, key: &str) -> Result<(), String> {
        let content = self.content;
        let put = |client: Client| async move { client.put(BUCKET, key, content).await.map(drop) };
        repeated(now() + PATIENCE, || put(self.client())).await.map_err(|why| format!("a PUT fails: {why}"))
    }

    fn kill(&self, nodes: &[usize]) {
        tracing::info!(?nodes, "a trial stops nodes, counted from 0");
        nodes.iter().map(|node| &self.cluster.machines[*node]).filter(|machine| !machine.is_dead()).for_each(Machine::kill);
    }

    fn client(&mut self) -> Client {
        self.cluster.client(self.cluster.members().choose(&mut self.random).expect("a cluster has a node"))
    }

    /// The formatted drives that are there, each with its machine.
    fn drives(&self) -> Vec<(usize, SimDrive)> {
        let all =
            self.cluster.members().flat_map(|node| self.cluster.machines[node].drives().iter().map(move |drive| (node, drive.clone())));
        all.filter(|(_, drive)| drive.gone().is_none() && !drive.has_failed() && id_of(drive).is_some()).collect()
    }
}
