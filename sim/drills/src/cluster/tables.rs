//! The drills `s3` and `rights`. A small healthy store with drawn knobs gets all fixed tables of requests. Then it loses power, and must
//! give the same answers. The judge of a run watches its logs and rows, as these requests make commands that no workload does.
//! The store of `rights` begins at level 8, and is upgraded first.

use super::PATIENCE;
use crate::{methods, rights};
use control::level::{LEVEL, LEVEL_8};
use jepsen_like::history::History;
use jepsen_like::s3::Client;
use jepsen_like::violation::Violation;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Machine};
use runtime::{task, time};
use sim::calm;
use sim::cluster::{Cluster, Outsider};
use sim::judge::Judge;
use sim::plan::Plan;
use sim::rights::Rights;
use sim::rights::asker::Asker;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const SCENARIO: &str = r#"# Claim: a healthy store gives each request its one right answer.
invariants = []
runs_on = ["sim"]
cluster = { zones = 3, nodes_per_zone = 1, drives_per_node = 2, scheme = "rs(4,2)" }
"#;
/// The drill itself upgrades the nodes, whatever `at` says.
const OLDER_RELEASE: &str = r#"chores = { upgrade = { at = "10s", from_level = 8 } }"#;
const GATEWAYS: [usize; 3] = [0, 1, 2];
const SHORT_DAY_MS: u64 = 10_000;
/// Short, because logs are cut fast while all topics of `rights` write at once.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);
const AFTER_THE_CUT: &str = "After all power was lost";

#[derive(Clone, Copy)]
pub(crate) enum Tables {
    /// Those of [`jepsen_like::calm`].
    S3,
    /// [`rights::TABLES`].
    Rights,
}

struct Bench {
    plan: Plan,
    cluster: Arc<Cluster>,
    judge: Arc<Judge>,
    random: ChaCha12Rng,
}

pub(crate) async fn run(tables: Tables, seed: u64, mut random: ChaCha12Rng) -> Vec<Violation> {
    let scenario = [SCENARIO, if matches!(tables, Tables::Rights) { OLDER_RELEASE } else { "" }].concat();
    let mut plan = Plan::draw("tables", &scenario, seed).expect("the scenario is sound");
    plan.knobs.day_ms = random.random_ratio(1, 8).then_some(SHORT_DAY_MS);
    side::set_default_link(plan.knobs.link());
    side::shrink_limits(plan.knobs.small_limits.clone());
    let cluster = Arc::new(Cluster::start(&plan));
    let judge = Arc::new(Judge::new(&plan.scenario().expect("the plan was drawn from it"), cluster.clone()));
    let watching = task::spawn(watch(judge.clone()));
    // Gateways trust this address as a proxy.
    let machine = Machine::start("clients", Outsider::Clients.address(), Vec::new(), std::future::pending::<()>);
    let mut found = machine
        .spawn(Bench { plan, cluster, judge: judge.clone(), random }.ask(tables))
        .await
        .unwrap_or_else(|why| vec![Violation::new("serves-at-start", why)]);
    drop(watching);
    found.extend(judge.end(&History::default(), &BTreeMap::new(), &[]).await);
    found
}

async fn watch(judge: Arc<Judge>) {
    loop {
        judge.watch();
        time::sleep(WATCH_INTERVAL).await;
    }
}

impl Bench {
    async fn ask(mut self, tables: Tables) -> Result<Vec<Violation>, String> {
        match tables {
            Tables::S3 => {
                self.await_level(LEVEL).await?;
                let mut requests = calm::requests(&self.judge, &self.plan, &self.clients());
                requests.ask_all_tables().await;
                self.cut_power().await;
                requests.ask_again(AFTER_THE_CUT, &GATEWAYS, time::now() + calm::SERVES_WITHIN).await;
                Ok(calm::violations(&requests))
            }
            Tables::Rights => {
                let (early, mut levels) = self.upgrade().await?;
                let mut rights = Rights::ask(rights::TABLES, self.cluster.operator(), self.clients(), self.plan.seed).await;
                self.cut_power().await;
                rights.ask_again(AFTER_THE_CUT, &GATEWAYS).await;
                levels.ask_again(AFTER_THE_CUT, &GATEWAYS).await;
                rights::expire_sessions(&mut rights, &self.cluster).await;
                Ok(early.into_iter().chain(levels.into_findings()).chain(rights.end()).collect())
            }
        }
    }

    /// Asks for [`rights::levels`] around an upgrade to 0.5.0, in which each node loses power in turn. Returns the findings before it,
    /// and the asker after it.
    async fn upgrade(&mut self) -> Result<(Vec<Violation>, Asker), String> {
        self.await_level(LEVEL_8).await?;
        self.cluster.machines.iter().for_each(|machine| machine.set_unknown_methods(&[methods::LEVEL]));
        let mut asker = self.asker();
        let users = rights::levels::before(&mut asker).await;
        for (index, machine) in self.cluster.machines.iter().enumerate() {
            machine.cut_power(&mut self.random);
            self.cluster.play_release(index, LEVEL);
            machine.set_unknown_methods(&[]);
            machine.restart();
            self.await_service().await;
        }
        self.await_level(LEVEL).await?;
        self.cluster.members().for_each(|index| self.cluster.install_this_release(index));
        // The connections of the first are broken.
        let mut later = self.asker();
        if let Some(users) = users {
            rights::levels::after(&mut later, users).await;
        }
        Ok((asker.into_findings(), later))
    }

    fn asker(&self) -> Asker {
        Asker::new("levels", Arc::new(self.cluster.operator()), &self.clients(), self.plan.seed)
    }

    async fn await_level(&self, level: u32) -> Result<(), String> {
        let reached = self.cluster.operator().control().require_level_of(level, time::now() + PATIENCE).await;
        reached.map_err(|error| format!("the cluster does not reach level {level}: {error}"))?;
        self.await_service().await;
        Ok(())
    }

    async fn cut_power(&mut self) {
        self.cluster.machines.iter().for_each(|machine| machine.cut_power(&mut self.random));
        self.cluster.machines.iter().for_each(Machine::restart);
        self.await_service().await;
    }

    async fn await_service(&self) {
        self.judge.serves_again(&self.clients(), time::now()).await;
    }

    fn clients(&self) -> Vec<Client> {
        GATEWAYS.map(|index| self.cluster.client(index)).into()
    }
}
