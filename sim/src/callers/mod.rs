//! Callers inside the cluster's network that are no gateways, each on a machine of its own. They use the layers below S3 directly, whose
//! promises a gateway's retries would hide. They work beside the clients, and break their own links.

mod observer;
mod proposer;

use crate::cluster::{Cluster, Outsider};
use crate::judge::Judge;
use crate::plan::{Plan, may_stay_full, restarts_groups};
use crate::violation::Violation;
use proposer::Proposal;
use rand::RngExt;
use runtime::side::{Machine, stream_for};
use runtime::task::{Task, spawn};
use runtime::time::{self, Instant};
use std::sync::{Arc, OnceLock};

/// The callers that a seed has drawn, at work.
#[derive(Default)]
pub(crate) struct Callers {
    /// When the cluster served again after the last fault.
    healed: Arc<OnceLock<Instant>>,
    proposing: Option<Task<Vec<Proposal>>>,
    judging: Vec<Task<Vec<Violation>>>,
    proposals: Vec<Proposal>,
}

fn machine(name: &str, which: Outsider) -> Machine {
    Machine::start(name, which.address(), Vec::new(), std::future::pending::<()>)
}

impl Callers {
    /// Begin, just before the faults do.
    pub(crate) fn start(cluster: &Arc<Cluster>, judge: &Arc<Judge>, plan: &Plan) -> Callers {
        let stream = |name: &str| stream_for(plan.seed, name, 0, 0);
        let (mut callers, mut random) = (Callers::default(), stream("callers"));
        // Saved plans hold only the seed. Without this draw they would get other callers.
        let _ = random.random_ratio(1, 4);
        // There the root group may lose commands, or refuse them for good.
        if plan.faults.iter().any(|planned| planned.beyond) || restarts_groups(plan) || may_stay_full(plan) {
            return callers;
        }
        callers.judging.push(spawn(judge.clone().away_voters_are_replaced(plan.clone())));
        callers.judging.push(spawn(judge.clone().followers_keep_up(plan.clone())));
        if random.random() {
            let own = machine("proposer", Outsider::Proposer);
            let work = proposer::work(cluster.clone(), own.clone(), plan.knobs.latency_us.1, callers.healed.clone(), stream("proposals"));
            callers.proposing = Some(own.spawn(work));
        }
        if random.random_ratio(2, 5) {
            let (own, healed) = (machine("observer", Outsider::Observer), callers.healed.clone());
            let work = observer::work(cluster.clone(), judge.clone(), own, healed, stream("observer"));
            callers.judging.push(machine("changer", Outsider::Changer).spawn(work));
        }
        callers
    }

    /// The cluster serves again: finish what was begun.
    pub(crate) fn healed(&self) {
        self.healed.get_or_init(time::now);
    }

    /// Wait until all have ended.
    pub(crate) async fn end(&mut self) -> Vec<Violation> {
        if let Some(proposing) = self.proposing.take() {
            self.proposals = proposing.await;
        }
        futures::future::join_all(std::mem::take(&mut self.judging)).await.into_iter().flatten().collect()
    }

    /// The run is over, and no command is on its way any more.
    pub(crate) fn judge(&self, judge: &Judge) -> Vec<Violation> {
        proposer::judge(&self.proposals, judge)
    }
}
