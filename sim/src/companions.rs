//! The work that goes on beside a plan's clients, if knobs or the seed ask for it: lifecycles, protected buckets, an operator of
//! identities, and tenants that call IAM. Each has a model of its own, and its requests are not in the history.

use crate::cluster::{Cluster, Outsider};
use crate::identities::{self, Book};
use crate::judge::Judge;
use crate::lifecycle::Lifecycles;
use crate::plan::{Phase, Plan};
use crate::protection;
use crate::tenants;
use crate::violation::Violation;
use jepsen_like::protection::{Findings, Workload};
use jepsen_like::s3::Client;
use jepsen_like::scenario::{Protection, Scenario};
use jepsen_like::tenants::Tenants;
use runtime::side::Machine;
use runtime::task::Task;
use runtime::time::{self, Instant};
use std::sync::Arc;
use std::time::Duration;

/// Simulated time in which a cluster without faults must set up the buckets of a companion.
const SETUP_MAX: Duration = Duration::from_secs(60);

/// A cluster, and what asks and judges it.
#[derive(Clone, Copy)]
pub(crate) struct Stage<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub judge: &'a Arc<Judge>,
    /// The machine of the clients.
    pub machine: &'a Machine,
    pub clients: &'a [Client],
}

/// Companions whose buckets are set up.
pub(crate) struct Companions<'a> {
    stage: Stage<'a>,
    lifecycles: Option<Lifecycles>,
    protected: Vec<Workload>,
    has_identities: bool,
    tenants: Option<Tenants>,
}

/// Companions at work.
pub(crate) struct RunningCompanions<'a> {
    stage: Stage<'a>,
    lifecycles: Option<Task<Lifecycles>>,
    protected: Vec<Task<Workload>>,
    identities: Option<IdentityWork>,
    tenants: Option<Task<Tenants>>,
}

struct IdentityWork {
    book: Arc<Book>,
    operating: Task<()>,
    watching: Task<Vec<Violation>>,
}

impl<'a> Companions<'a> {
    /// Set up buckets and identities, before any fault. What the cluster refuses is a violation.
    pub(crate) async fn begin(stage: Stage<'a>, plan: &Plan, scenario: &Scenario, violations: &mut Vec<Violation>) -> Companions<'a> {
        if !plan.knobs.runs(Phase::Companions) {
            return Companions { stage, lifecycles: None, protected: Vec::new(), has_identities: false, tenants: None };
        }
        let day = plan.knobs.day_ms.map(Duration::from_millis);
        // The days of tiers are shorter than a step of cluster time, which the models of lifecycles cannot follow.
        let lifecycle_day = day.filter(|_| scenario.knobs.protection != Some(Protection::Tiers));
        let lifecycles = lifecycle_day.map(|day| Lifecycles::draw(plan.seed, day, plan.knobs.partitions));
        if let Some(lifecycles) = lifecycles.clone() {
            let clients = stage.clients.to_vec();
            let begun = stage.machine.spawn(async move { lifecycles.begin(&clients, time::now() + SETUP_MAX).await }).await;
            let text = |error| format!("the lifecycle of a bucket cannot be set in a cluster without faults: {error}");
            violations.extend(begun.err().map(|error| Violation::new("serves-at-start", text(error))));
        }
        let mut protected = Vec::new();
        if scenario.protections().next().is_some() {
            let (cluster, judge, clients) = (stage.cluster.clone(), stage.judge.clone(), stage.clients.to_vec());
            let (scenario, seed, deadline) = (scenario.clone(), plan.seed, time::now() + SETUP_MAX);
            let beginning = async move { protection::begin(&scenario, cluster.operator(), judge, &clients, seed, day, deadline).await };
            match stage.machine.spawn(beginning).await {
                Ok(workloads) => protected = workloads,
                Err(error) => violations.push(Violation::new("serves-at-start", format!("a protection cannot be set up: {error}"))),
            }
        }
        let mut tenants = None;
        if plan.knobs.identities {
            let (cluster, clients, seed, deadline) = (stage.cluster.clone(), stage.clients.to_vec(), plan.seed, time::now() + SETUP_MAX);
            match stage.machine.spawn(async move { tenants::begin(cluster.operator(), &clients, seed, deadline).await }).await {
                Ok(workload) => tenants = Some(workload),
                Err(error) => violations.push(Violation::new("serves-at-start", format!("tenants cannot be set up: {error}"))),
            }
        }
        Companions { stage, lifecycles, protected, has_identities: plan.knobs.identities, tenants }
    }

    /// Let them work while faults strike.
    pub(crate) fn work(self, until: Instant) -> RunningCompanions<'a> {
        let stage = self.stage;
        let lifecycles = self.lifecycles.map(|mut lifecycles| {
            let clients = stage.clients.to_vec();
            stage.machine.spawn(async move {
                lifecycles.work(&clients, until).await;
                lifecycles
            })
        });
        let protected = self.protected.into_iter().map(|mut workload| {
            stage.machine.spawn(async move {
                workload.work(until).await;
                workload
            })
        });
        let protected = protected.collect();
        let identities = self.has_identities.then(|| {
            let office = Machine::start("operator", Outsider::Operator.address(), Vec::new(), std::future::pending::<()>);
            let book = Arc::<Book>::default();
            let (cluster, clients, asked, kept) = (stage.cluster.clone(), stage.clients.to_vec(), book.clone(), book.clone());
            let watching = stage.machine.spawn(async move { identities::watch(&clients, &asked, until).await });
            let operating = office.spawn(async move { identities::work(cluster.operator(), kept, until).await });
            IdentityWork { book, operating, watching }
        });
        let tenants = self.tenants.map(|mut workload| {
            stage.machine.spawn(async move {
                workload.work(until).await;
                workload
            })
        });
        RunningCompanions { stage, lifecycles, protected, identities, tenants }
    }
}

impl RunningCompanions<'_> {
    /// All faults are healed: wait for each, and let it demand its last answers.
    pub(crate) async fn end(self) -> Findings {
        let mut all = Findings::default();
        let Stage { cluster, judge, machine, clients } = self.stage;
        if let Some(working) = self.lifecycles {
            let (clients, mut lifecycles) = (clients.to_vec(), working.await);
            lifecycles.forget(judge);
            all.tally.extend(lifecycles.tally());
            all.violations.extend(machine.spawn(async move { lifecycles.end(&clients).await }).await);
        }
        for working in self.protected {
            let findings = machine.spawn(working.await.end()).await;
            all.violations.extend(findings.violations.into_iter().chain(protection::find_plain_text(cluster)));
            all.tally.extend(findings.tally);
        }
        if let Some(IdentityWork { book, operating, watching }) = self.identities {
            operating.await;
            all.violations.extend(watching.await);
            all.tally.extend(book.tally());
            let clients = clients.to_vec();
            all.violations.extend(machine.spawn(async move { identities::ends(&clients, &book).await }).await);
        }
        if let Some(working) = self.tenants {
            let findings = machine.spawn(working.await.end()).await;
            all.violations.extend(findings.violations);
            all.tally.extend(findings.tally);
        }
        all
    }
}
