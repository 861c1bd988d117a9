//! One run: start a cluster, let clients work while faults strike, heal, cut all power, read everything back, judge.
//!
//! Clients are tasks on the executor's threads. The run itself stays on the calling thread, so it may block.

mod calm;
mod findings;
mod history;
pub(crate) mod nodes;
pub(crate) mod service;

use crate::cluster::{Cluster, Setup};
use crate::drives::{Condition, CutEffect};
use crate::error::Result;
use crate::knobs::Plan;
use crate::nemesis::{self, FaultLog};
use crate::network::{Cut, Link};
use crate::watch::{self, Watch};
use findings::Findings;
use jepsen_like::deadline::EXTENSION_MAX;
use jepsen_like::history::{History, Recorder};
use jepsen_like::margin::MarginCheck;
use jepsen_like::scenario::Scenario;
use jepsen_like::timeline::{Stage, Timeline, TimelineViolation};
use jepsen_like::violation::Violation;
use jepsen_like::workload::{self, Step, Work};
use runtime::process::block_on;
use runtime::{task, time};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// Added to every time in which something must work. It tells a stuck store from an overloaded machine, and no slow store from a fast one.
pub(crate) const GRACE: Duration = Duration::from_secs(180);
/// The program ends if a run outlasts its workloads by so much, and by the time that a slow repair or drain may add.
const OVERTIME_MAX: Duration = Duration::from_mins(30);
/// The same without the calm phase.
const OVERTIME_WITHOUT_CALM_MAX: Duration = Duration::from_mins(11);

/// What a run found.
#[derive(Default)]
pub(crate) struct Outcome {
    pub findings: Findings,
    pub history: History,
    pub timeline: Timeline,
}

/// Carry out `plan` on a new cluster. An error says nothing about the store.
pub(crate) fn run(plan: &Plan, setup: Setup) -> Result<Outcome> {
    let scenario = plan.scenario()?;
    let overtime = if plan.knobs.calm { OVERTIME_MAX } else { OVERTIME_WITHOUT_CALM_MAX };
    let _watchdog = watchdog(scenario.until() + overtime + EXTENSION_MAX, setup.logs.display().to_string());
    let cluster = Arc::new(Cluster::bootstrap(setup)?);
    if plan.faults.iter().any(|planned| nemesis::strikes_clocks(planned.fault)) {
        cluster.require_clock_shim()?;
    }
    if let Some((least, most)) = plan.knobs.latency {
        let all = cluster.network.everybody();
        cluster.network.shape(0, &Cut::both(&all, &all), &Link { latency: least..most, ..Link::default() })?;
    }
    cluster.nodes().try_for_each(|node| cluster.start(node))?;
    let (mut outcome, mut faults) = (Outcome::default(), FaultLog::default());
    let findings = &mut outcome.findings;
    findings.violations = block_on(service::at_start(&cluster, &workload::buckets(&scenario), GRACE));
    if findings.violations.is_empty() {
        if plan.knobs.syncs_lie {
            begin_to_lie(&cluster)?;
            findings.violations = block_on(service::at_start(&cluster, &[], GRACE));
        }
        let margin = scenario.expect.margin_as_said.then(|| block_on(MarginCheck::prepare(&*cluster, plan.shape, plan.seed, GRACE)));
        let margin = margin.and_then(|prepared| prepared.map_err(|found| findings.violations.push(found)).ok());
        let run = Run { plan, scenario: &scenario, cluster: &cluster, recorder: Arc::new(Recorder::new()), start: Instant::now() };
        let (ended, timeline) = watch::during(&cluster, run.start, |watch| block_on(run.phases(watch, margin, findings)));
        (faults, outcome.timeline, outcome.history) = (ended?, timeline, run.recorder.history());
    }
    findings.violations.append(&mut faults.violations);
    for place in plan.shape.drives() {
        for (damage, prefix) in cluster.drive(place).armed() {
            findings.notes.push(format!("a fault found nothing to strike, until the end: {place}: {damage:?} of {prefix}*"));
            faults.missed(place);
        }
    }
    findings.violations.extend(nodes::crashes(&cluster, &faults.struck)?);
    let idle = faults.deeds.iter().filter(|deed| deed.stage == Stage::Idle);
    findings.notes.extend(idle.map(|deed| format!("a fault found nothing to strike, at {:.3} s: {}", deed.at.as_secs_f64(), deed.what)));
    let shown = |found: &Violation| TimelineViolation { at_us: None, check: found.check.clone(), text: found.text.clone() };
    outcome.timeline.violations = findings.violations.iter().map(shown).collect();
    outcome.timeline.finish(plan, &scenario.claim, &faults.deeds, &outcome.history);
    Ok(outcome)
}

struct Run<'a> {
    plan: &'a Plan,
    scenario: &'a Scenario,
    cluster: &'a Arc<Cluster>,
    recorder: Arc<Recorder>,
    /// When the clients began.
    start: Instant,
}

impl Run<'_> {
    async fn phases(&self, watch: &Watch<'_>, margin: Option<MarginCheck<&Cluster>>, findings: &mut Findings) -> Result<FaultLog> {
        let Run { plan, scenario, cluster, .. } = *self;
        self.mark("the clients begin");
        let work = Work::new(&cluster.clients(), self.recorder.clone());
        let untils: Vec<Duration> = scenario.workloads.iter().map(|workload| workload.until).collect();
        let (steps, clients) = (paced(plan, scenario.until()), work.clone());
        let working = task::spawn(async move { clients.run(steps, &untils).await });
        let faults = nemesis::carry_out(cluster, watch, scenario, &plan.faults, self.start)?;
        // The checks below need every machine as a node.
        if cluster.members().len() < cluster.nodes().len() {
            return Ok(faults);
        }
        if let Some(margin) = margin {
            findings.violations.extend(margin.run().await.err());
        }
        working.await;

        self.mark("all faults are healed, and the clients are done");
        let within = scenario.expect.service_within.unwrap_or_default() + GRACE;
        findings.violations.extend(service::after("the last fault", cluster, &faults.damaged, within).await);
        nodes::whole_again(cluster, plan, scenario, GRACE, findings)?;
        nodes::settled(cluster, scenario, GRACE, findings)?;
        let calm = calm::ask(cluster, plan, &faults.damaged, findings).await?;

        self.mark("all nodes lose power");
        cluster.cut_power(&Vec::from_iter(cluster.nodes()), CutEffect::Dropped)?;
        cluster.nodes().try_for_each(|node| cluster.start(node))?;
        findings.violations.extend(service::after("all power was lost", cluster, &faults.damaged, within).await);
        if let Some(calm) = calm {
            calm::ask_again(calm, cluster, time::now() + GRACE, findings).await;
        }
        self.mark("everything is read back");
        // Keys are read one by one, so the delay of the knob `latency` ends here.
        cluster.network.heal_all()?;
        let contents = work.read_all(GRACE).await;
        history::judge(scenario, &self.recorder.history(), &contents, findings);
        findings.violations.extend(nodes::refused_drives(cluster, watch, &faults.damaged, GRACE));
        Ok(faults)
    }

    fn mark(&self, phase: &str) {
        self.cluster.mark_logs(&format!("at {:.3} s: {phase}", self.start.elapsed().as_secs_f64()));
    }
}

/// The steps that begin before `until` at the plan's pace.
fn paced(plan: &Plan, until: Duration) -> Vec<Step> {
    let slower = plan.steps.iter().map(|step| Step { at_us: step.at_us.saturating_mul(plan.knobs.pace), ..step.clone() });
    slower.filter(|step| Duration::from_micros(step.at_us) < until).collect()
}

/// With all nodes down, so that the last power cut leads back to one sound state. The cluster then serves, and only the checkers can object.
fn begin_to_lie(cluster: &Cluster) -> Result<()> {
    cluster.cut_power(&Vec::from_iter(cluster.nodes()), CutEffect::Kept)?;
    cluster.nodes().flat_map(|node| cluster.drives_of(node)).for_each(|drive| drive.begin(Condition::SyncsLie));
    cluster.nodes().try_for_each(|node| cluster.start(node))
}

/// Ends the program, and so all that it started, unless the result is dropped within `limit`.
fn watchdog(limit: Duration, logs: String) -> mpsc::SyncSender<()> {
    let (alive, dropped) = mpsc::sync_channel(0);
    std::thread::spawn(move || {
        if dropped.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
            eprintln!("chaos: the run has not ended after {} s; its plan and logs are in {logs}", limit.as_secs());
            std::process::exit(2);
        }
    });
    alive
}
