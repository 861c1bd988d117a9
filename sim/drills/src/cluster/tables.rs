//! The drills `s3` and `rights`. A small healthy store with drawn knobs gets all fixed tables of requests. Then it loses power, and must
//! give the same answers. The judge of a run watches its logs and rows, as these requests make commands that no workload does.

use super::PATIENCE;
use crate::rights;
use control::level::LEVEL;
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
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const SCENARIO: &str = r#"# Claim: a healthy store gives each request its one right answer.
invariants = []
runs_on = ["sim"]
cluster = { zones = 3, nodes_per_zone = 1, drives_per_node = 2, scheme = "rs(4,2)" }
"#;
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
    let mut plan = Plan::draw("tables", SCENARIO, seed).expect("the scenario is sound");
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
        self.await_level().await?;
        match tables {
            Tables::S3 => {
                let mut requests = calm::requests(&self.judge, &self.plan, &self.clients());
                requests.ask_all_tables().await;
                self.cut_power().await;
                requests.ask_again(AFTER_THE_CUT, &GATEWAYS, time::now() + calm::SERVES_WITHIN).await;
                Ok(calm::violations(&requests))
            }
            Tables::Rights => {
                let mut rights = Rights::ask(rights::TABLES, self.cluster.operator(), self.clients(), self.plan.seed).await;
                self.cut_power().await;
                rights.ask_again(AFTER_THE_CUT, &GATEWAYS).await;
                rights::expire_sessions(&mut rights, &self.cluster).await;
                Ok(rights.end())
            }
        }
    }

    async fn await_level(&self) -> Result<(), String> {
        let reached = self.cluster.operator().control().require_level_of(LEVEL, time::now() + PATIENCE).await;
        reached.map_err(|error| format!("the cluster does not reach level {LEVEL}: {error}"))?;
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
