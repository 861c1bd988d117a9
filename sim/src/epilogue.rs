//! [`Epilogue`]: what some attended runs do after their verdict. Either one more fault strikes, and all must become right again. Or a
//! [`Trial`] acts on a claim of the store.

use crate::companions::Stage;
use crate::judge::Judge;
use crate::nemesis::{Claim, Trial};
use crate::outage::{NodeFailure, Outage};
use crate::plan::Plan;
use crate::read_back::ReadBack;
use crate::violation::Violation;
use jepsen_like::s3::Content;
use jepsen_like::scenario::Fault;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Clock, stream_for};
use runtime::time;
use std::collections::BTreeSet;
use std::time::Duration;

/// Of the attended runs that restore no snapshots, so many have an epilogue. All of them would cost too much.
const SHARE: f64 = 0.7;

/// The name of what was tried, for the run's tally, and what was found.
pub(crate) type EpilogueReport = (Option<&'static str>, Vec<Violation>);

pub(crate) struct Epilogue {
    /// `None` stands for one more fault.
    claim: Option<Claim>,
    /// It takes the place of the run's ending, whose restart and repairs leave every store in much the same state.
    is_early: bool,
    random: ChaCha12Rng,
}

impl Epilogue {
    /// Call it when the ending would begin.
    pub(crate) fn draw(plan: &Plan, judge: &Judge) -> Option<Epilogue> {
        let mut random = stream_for(plan.seed, "trial", 0, 0);
        if !random.random_bool(SHARE) {
            return None;
        }
        // The operator runs this release, which cannot restore the rows of the next one.
        let can_restore = plan.faults.iter().all(|planned| planned.fault != Fault::RollingUpgrade);
        let claim = match random.random_range(0..10) {
            0..3 => None,
            3..5 if can_restore => Some(Claim::CopyIsCurrent),
            _ => Some(Claim::LossIsSurvived),
        };
        // The store claims nothing about damage that it has not found yet.
        let is_early = claim == Some(Claim::LossIsSurvived) && random.random_ratio(2, 3) && judge.is_undamaged();
        Some(Epilogue { claim, is_early, random })
    }

    pub(crate) fn replaces_ending(&self) -> bool {
        self.is_early
    }

    /// Whether the judge can follow it. A trial may destroy what the judge relies on.
    pub(crate) fn is_judged(&self) -> bool {
        self.claim.is_none()
    }

    pub(crate) async fn run(mut self, stage: Stage<'_>, plan: &Plan, read_back: ReadBack) -> EpilogueReport {
        let Stage { cluster, judge, machine, .. } = stage;
        if !self.is_early {
            follow_clocks(stage);
        }
        let read_back = machine.spawn(read_back.renewed()).await;
        judge.errors().expect_fault();
        let Some(claim) = self.claim else {
            return (Some("trials of one more fault"), self.one_more_fault(stage, read_back).await);
        };
        let content = Content::repeating(plan.seed, plan.knobs.blob_bytes as u64 + 20_000);
        let trial = Trial::new(cluster.clone(), judge, content, self.random);
        match machine.spawn(trial.run(claim, read_back)).await {
            Ok(tried) => (tried, Vec::new()),
            Err(text) => (None, vec![Violation::new("survives-as-said", text)]),
        }
    }

    /// All that the ending has reached must last through an outage, or return after it.
    async fn one_more_fault(&mut self, stage: Stage<'_>, read_back: ReadBack) -> Vec<Violation> {
        let Stage { cluster, judge, machine, .. } = stage;
        let outage = match self.random.random_ratio(1, 3) {
            true => Outage::Nodes(cluster.members().collect(), NodeFailure::PowerCut),
            false => Outage::draw(cluster, &judge.failure_domains(), &mut self.random),
        };
        // Shorter than any delay, beyond the rebuild delays of the ending, or beyond the minute after which voters are replaced.
        let lasts = Duration::from_secs([0, 1, 5, 20, 20, 80][self.random.random_range(0..6_usize)]);
        outage.begin(cluster, &mut self.random).await;
        time::sleep(lasts).await;
        cluster.members().filter(|node| cluster.machines[*node].is_dead()).for_each(|node| judge.before_start(node));
        outage.end(cluster);
        // No time passes before this look, or repair would hide a shard that the outage has taken. A drive is still closed, though.
        let mut found = if matches!(outage, Outage::Drives(..)) { Vec::new() } else { judge.is_whole_by(time::now()).await };
        found.extend(judge.ends_well_again(machine, self.random.random()).await);
        if found.is_empty() {
            follow_clocks(stage);
            let strangers = BTreeSet::from_iter((0..cluster.machines.len()).filter(|index| cluster.id(*index).is_none()));
            let compared = machine.spawn(async move { read_back.is_unchanged(&strangers).await }).await;
            found.extend(compared.err().map(|text| Violation::new("stays-right", text)));
            // The first write after a long rest meets leases and offers that have expired.
            let (judge, clients) = (judge.clone(), Vec::from_iter((0..cluster.machines.len()).map(|index| cluster.client(index))));
            machine.spawn(async move { judge.serves_again(&clients, time::now()).await }).await;
        }
        found.extend(judge.take_found());
        found.iter_mut().for_each(|violation| violation.text.insert_str(0, &format!("after {outage:?} for {lasts:?}: ")));
        found
    }
}

/// The ending may have set the clocks of all nodes ahead. A restore refuses a copy from the operator's future, so the slowest one counts.
fn follow_clocks(stage: Stage<'_>) {
    let offset_ms = stage.cluster.slowest_wall_ms().saturating_sub(time::wall_ms()) as i64;
    stage.machine.set_clock(Clock { offset_ms, ..Clock::default() });
}
