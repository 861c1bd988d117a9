//! [`Trial`]: acts on a claim of the store, and lets the clients judge. A model of the claim would share its author's blind spots.
//!
//! It follows the verdict of an attended run, on the cluster that the faults have left. So it may destroy what the judge relies on.
//! Claims are hardest to get right while something is away or catches up. So the seed draws what precedes the claim: the last writes, and
//! an [`Outage`] that may end between two questions. It also draws how the allowed loss comes about, and how good the network is.
//!
//! Always holds:
//! - It takes away only what the store has just said it can do without. Every key and version must then read as before.
//! - It sends no request before the claim that the seed has not drawn, apart from asking for the status.

mod last_writes;

use super::demands::Call;
use super::procedures::{restore, wipe};
use crate::chores::repeated;
use crate::cluster::Cluster;
use crate::judge::{ErrorWatch, FailureDomains, Judge};
use crate::outage::{DriveFailure, Outage, drive_at, drives_in_use};
use crate::read_back::ReadBack;
use control::policy::durability::Domain;
use jepsen_like::s3::{Client, Content};
use last_writes::LastWrite;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Link};
use runtime::time::{now, sleep};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The time for a step that is repeated until it succeeds.
const PATIENCE: Duration = Duration::from_secs(180);
/// The time for one answer, and for a node to miss a pulled drive.
const WAIT: Duration = Duration::from_secs(10);
/// The time for the store to notice any outage. An idle drive that hangs takes longest, with 25 s.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);
/// A store that has allowed no loss after so many questions is left alone.
const QUESTIONS: u32 = 12;

/// The name of the claim that was acted on, if the store made one. The error says which step failed.
type Tried = Result<Option<&'static str>, String>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    /// `backup copy` has succeeded, so nothing needs the metadata replicas.
    CopyIsCurrent,
    /// `status` or `ok-to-stop` allows the loss of some hardware.
    LossIsSurvived,
}

/// Use it on the clients' machine.
pub(crate) struct Trial {
    cluster: Arc<Cluster>,
    errors: Arc<ErrorWatch>,
    domains: FailureDomains,
    /// An object of several blobs.
    content: Content,
    random: ChaCha12Rng,
    /// Those that have begun and not ended, the oldest first.
    outages: Vec<Outage>,
    acknowledged: Vec<LastWrite>,
    /// All that the trial did and was told, for the message of a violation.
    story: Vec<String>,
}

impl Trial {
    pub(crate) fn new(cluster: Arc<Cluster>, judge: &Judge, content: Content, random: ChaCha12Rng) -> Trial {
        let (errors, domains) = (judge.errors().clone(), judge.failure_domains());
        Trial { cluster, errors, domains, content, random, outages: Vec::new(), acknowledged: Vec::new(), story: Vec::new() }
    }

    pub(crate) async fn run(mut self, claim: Claim, read_back: ReadBack) -> Tried {
        let tried = self.try_out(claim, &read_back).await;
        tried.map_err(|why| format!("{why}. Before that, with machines counted from 0: {}", self.story.join("; ")))
    }

    async fn try_out(&mut self, claim: Claim, read_back: &ReadBack) -> Tried {
        // The next copy then differs from this one only by the last writes.
        if claim == Claim::CopyIsCurrent && self.random.random() {
            self.renew_copy(PATIENCE).await?;
        }
        self.precede_claim().await;
        let tried = match claim {
            Claim::CopyIsCurrent => self.restore_the_copy().await?,
            Claim::LossIsSurvived => self.lose_what_is_allowed().await?,
        };
        if tried.is_none() {
            return Ok(None);
        }
        crate::armed::note("survives-as-said");
        let read_oldest = |client: Client| async move { Call::Get(0).send(&client).await };
        repeated(now() + PATIENCE, || read_oldest(self.client())).await.map_err(|why| format!("the oldest object is not read: {why}"))?;
        for write in self.acknowledged.clone() {
            let shown = repeated(now() + PATIENCE, || write.is_kept(self.client())).await;
            if !shown.map_err(|why| format!("{write:?} cannot be read: {why}"))? {
                return Err(format!("{write:?} was acknowledged, and is undone"));
            }
        }
        read_back.is_unchanged(&self.avoided_gateways()).await?;
        Ok(tried)
    }

    async fn precede_claim(&mut self) {
        if self.random.random_ratio(1, 4) {
            self.worsen_links();
        }
        let writes_max = [0, 1, 1, 2, 5][self.random.random_range(0..5_usize)];
        let mut writes = LastWrite::before_claim(self.content).into_iter().sample(&mut self.random, writes_max);
        let during_outage = writes.split_off(self.random.random_range(0..=writes.len()));
        self.try_writes(writes).await;
        let survival = self.fetch_status().await["survival"].take();
        // Any other store has nothing to claim while something is away, and a mirror may fail over by itself.
        let is_redundant = survival["drives"].as_u64() > Some(0) && survival["needs_failover"] == false;
        if is_redundant && self.random.random_ratio(2, 3) {
            let outage = Outage::draw(&self.cluster, &self.domains, &mut self.random);
            self.begin(outage).await;
            sleep(NOTICED_WITHIN).await;
        }
        self.try_writes(during_outage).await;
    }

    /// Delays and loses packets between all nodes, for the rest of the run. That takes nothing away, so it excuses nothing.
    fn worsen_links(&mut self) {
        let latency = Duration::from_micros(self.random.random_range(500..10_000));
        let link = Link { loss: self.random.random_range(0.0..0.02), ..Link::calm(latency..latency * 4) };
        self.story.push(format!("links take {latency:?} or more, and lose {:.1} %", link.loss * 100.0));
        let machines = &self.cluster.machines;
        for (from, to) in self.cluster.members().flat_map(|from| self.cluster.members().map(move |to| (from, to))) {
            if from != to {
                side::set_link(&machines[from], &machines[to], link.clone());
            }
        }
    }

    /// The outage may be more than the store survives. A write that fails may or may not take effect, so it is not judged.
    async fn try_writes(&mut self, writes: Vec<LastWrite>) {
        for write in writes {
            _ = self.write(write, WAIT).await;
        }
    }

    async fn write(&mut self, write: LastWrite, patience: Duration) -> Result<(), String> {
        repeated(now() + patience, || write.make(self.client())).await.map_err(|why| format!("{write:?} fails: {why}"))?;
        self.story.push(format!("{write:?} is acknowledged"));
        self.acknowledged.push(write);
        Ok(())
    }

    async fn renew_copy(&mut self, patience: Duration) -> Result<(), String> {
        let cluster = &*self.cluster;
        let renew = || async move { cluster.following_operator().copy_metadata(|_| ()).await };
        repeated(now() + patience, renew).await.map_err(|why| format!("`backup copy` fails: {why}"))?;
        self.story.push("`backup copy` succeeds".to_owned());
        Ok(())
    }

    async fn restore_the_copy(&mut self) -> Tried {
        // During an outage the command may refuse. If it succeeds, the drives that were away return with an older copy.
        let is_renewed = !self.outages.is_empty() && self.random.random() && self.renew_copy(WAIT).await.is_ok();
        self.end_outages();
        if !is_renewed {
            self.renew_copy(PATIENCE).await?;
        }
        self.errors.expect_rollback();
        let cluster = &*self.cluster;
        cluster.members().for_each(|node| cluster.cut_power(node, &mut self.random));
        for place in drives_in_use(cluster) {
            wipe(drive_at(cluster, place), &[String::new()]).map_err(|why| format!("wiping fails: {why}"))?;
        }
        cluster.members().for_each(|node| cluster.machines[node].restart());
        self.story.push("all replicas are wiped".to_owned());
        sleep(WAIT).await;
        let attempt = || async move {
            let operator = cluster.following_operator();
            let copy = operator.metadata_copy(|line| tracing::info!(line, "copy")).await.ok_or("there is none")?;
            restore(operator, std::future::ready(Ok(copy))).await
        };
        repeated(now() + PATIENCE, attempt).await.map_err(|why| format!("the copy is not restored: {why}"))?;
        Ok(Some("trials of the copy"))
    }

    async fn lose_what_is_allowed(&mut self) -> Tried {
        let ends_at = self.random.random_range(0..5);
        for question in 0..QUESTIONS {
            if question == ends_at {
                self.end_outages();
            }
            sleep(Duration::from_millis(self.random.random_range(0..3_000))).await;
            let tried = if self.random.random() { self.stop_nodes().await? } else { self.take_hardware().await? };
            if tried.is_some() {
                return Ok(tried);
            }
        }
        Ok(None)
    }

    /// Asks about one or two nodes, or a whole rack or zone. `ok-to-stop` also promises writes.
    async fn stop_nodes(&mut self) -> Tried {
        let nodes = match self.random.random_range(0..4_usize) {
            0 => self.draw_domain(Domain::Zone),
            1 => self.draw_domain(Domain::Rack),
            more => self.cluster.members().sample(&mut self.random, more - 1),
        };
        let ids = Vec::from_iter(nodes.iter().filter_map(|node| self.cluster.id(*node)));
        let overview = self.cluster.following_operator().brief_overview(&ids, now() + WAIT).await;
        if overview.ok_to_stop(&ids).is_err() {
            return Ok(None);
        }
        self.story.push(format!("ok-to-stop agrees to {nodes:?}"));
        // Nodes find a broken link only when they use it. The store cannot answer for one that was idle.
        if passes(&parse(&overview.json()), "nodes-connected") {
            self.mend_link();
        }
        let loss = Outage::of_nodes(nodes, &mut self.random);
        self.begin(loss).await;
        self.write(LastWrite::AfterLoss(self.content), PATIENCE).await?;
        Ok(Some("trials of ok-to-stop"))
    }

    /// Takes a zone, rack or node that `status` claims to survive, or as many drives as it names.
    async fn take_hardware(&mut self) -> Tried {
        let status = self.fetch_status().await;
        let survival = &status["survival"];
        let count = |kind: Domain| survival[format!("{kind}s")].as_u64().unwrap_or(0) as usize;
        let kinds = Vec::from_iter([Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive].into_iter().filter(|kind| count(*kind) > 0));
        // The widest kind is the boldest claim.
        let kind = if self.random.random() { kinds.first() } else { kinds.choose(&mut self.random) };
        let Some(kind) = kind.copied() else { return Ok(None) };
        self.story.push(format!("`status` claims {survival}, and for writes {}", status["writes_survive"]));
        // This claim counts hardware. A broken link has a check of its own in the status.
        self.mend_link();
        if survival["needs_failover"] == true {
            return self.fail_over(&status).await;
        }
        let (loss, tried) = if kind == Domain::Drive {
            let drives = drives_in_use(&self.cluster).into_iter().sample(&mut self.random, count(kind));
            (Outage::of_drives(drives, &mut self.random), "trials of lost drives")
        } else {
            (Outage::of_nodes(self.draw_domain(kind), &mut self.random), "trials of a lost domain")
        };
        self.begin(loss).await;
        // The claim for writes is about one domain of the kind that it names, or of a narrower one.
        let is_named = |wider: Domain| wider >= kind && status["writes_survive"] == wider.to_string();
        if count(kind) == 1 && [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive].into_iter().any(is_named) {
            self.write(LastWrite::AfterLoss(self.content), PATIENCE).await?;
        }
        Ok(Some(tried))
    }

    /// A mirror claims its data, but serves it only after a failover.
    async fn fail_over(&mut self, status: &Value) -> Tried {
        // The operator adds the flag only if the status has said, before the loss, that a failover will need it.
        let mut warnings = status["summary"]["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let is_unchecked = warnings.any(|warning| warning.contains("--unchecked"));
        self.errors.expect_rollback();
        let drive = drives_in_use(&self.cluster).into_iter().sample(&mut self.random, 1);
        self.begin(Outage::Drives(drive, DriveFailure::Pulled)).await;
        sleep(WAIT).await;
        let cluster = &*self.cluster;
        let fail_over = || async move { cluster.following_operator().fail_over(is_unchecked, |_| ()).await };
        repeated(now() + PATIENCE, fail_over).await.map_err(|why| format!("`drive failover` fails: {why}"))?;
        Ok(Some("trials of lost drives"))
    }

    async fn begin(&mut self, outage: Outage) {
        outage.begin(&self.cluster, &mut self.random).await;
        self.story.push(format!("{outage:?} begins"));
        self.outages.push(outage);
    }

    fn end_outages(&mut self) {
        for outage in std::mem::take(&mut self.outages) {
            outage.end(&self.cluster);
            self.story.push(format!("{outage:?} ends"));
        }
    }

    fn mend_link(&mut self) {
        if matches!(self.outages[..], [Outage::Link { .. }]) {
            self.end_outages();
        }
    }

    fn draw_domain(&mut self, kind: Domain) -> Vec<usize> {
        self.domains[&kind].choose(&mut self.random).expect("a cluster has a node").clone()
    }

    /// Its `survival` is null if the store does not say.
    async fn fetch_status(&self) -> Value {
        parse(&self.cluster.following_operator().brief_overview(&[], now() + WAIT).await.json())
    }

    /// The machines that are no nodes, and those that the outages impair. The newest outage goes first, and one gateway always stays.
    fn avoided_gateways(&self) -> BTreeSet<usize> {
        let all = self.cluster.machines.len();
        let mut avoided = BTreeSet::from_iter((0..all).filter(|index| self.cluster.id(*index).is_none()));
        for gateway in self.outages.iter().rev().flat_map(Outage::gateways) {
            if avoided.len() + 1 < all {
                avoided.insert(gateway);
            }
        }
        avoided
    }

    fn client(&mut self) -> Client {
        let avoided = self.avoided_gateways();
        let gateway = self.cluster.members().filter(|node| !avoided.contains(node)).choose(&mut self.random);
        self.cluster.client(gateway.expect("one gateway always stays")).with_timeout(WAIT)
    }
}

fn parse(status: &str) -> Value {
    serde_json::from_str(status).expect("`status --json` prints JSON")
}

fn passes(status: &Value, code: &str) -> bool {
    status["checks"].as_array().into_iter().flatten().any(|check| check["code"] == code && check["result"] == "passed")
}
