//! The run of a plan: build the cluster, let clients work while the plan's faults strike, heal, read everything back, judge.

use crate::callers::Callers;
use crate::calm;
use crate::canary::Canary;
use crate::chores::RunningChores;
use crate::clocks;
use crate::cluster::{Cluster, Outsider};
use crate::companions::{Companions, Stage};
use crate::confirmation::Confirmation;
use crate::epilogue::Epilogue;
use crate::exposure::Exposure;
use crate::fail_fast;
use crate::fault_log::FaultLog;
use crate::first_buckets::create_buckets;
use crate::guarded::Guard;
use crate::judge::{Judge, judge_latency, take_panics};
use crate::loads;
use crate::margin::SimulatedWorld;
use crate::nemesis;
use crate::plan::{DriveAddress, LOAD_LIMIT, Phase, Plan, SPLIT_LIMIT};
use crate::ranking::rank_buckets;
use crate::read_back::ReadBack;
use crate::shaped_reads::ShapedObjects;
use crate::snapshots;
use crate::timeline::Watch;
use crate::violation::Violation;
use jepsen_like::history::{History, Recorder};
use jepsen_like::margin::MarginCheck;
use jepsen_like::s3::Client;
use jepsen_like::scenario::{Fault, Protection, SlowHardware, SplitSchedule};
use jepsen_like::workload::{self, Work};
use rand::RngExt;
use runtime::side::{self, Machine, stream_for};
use runtime::task;
use runtime::time;
use sim_base::passages::BEGAN_NS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Simulated time in which a new cluster must serve.
pub const START_MAX: Duration = Duration::from_secs(60);
/// Waypoints at which nodes end while the cluster is founded: those of nodes, then of groups.
pub const FOUNDING: [&str; 3] = ["founding-drive-noted", "founding-drive-noted", "consensus-founder-without-manifest"];
/// Most ends of nodes while the cluster is founded.
const FOUNDING_CUTS_MAX: usize = 30;
/// Simulated time after the last fault in which everything must be readable.
const SETTLE_MAX: Duration = Duration::from_secs(60);
/// The calm begins no sooner after the last fault. A connection that a fault cut is given up after 5 s, and for 5 s more the next call
/// to that peer fails at once.
const CALM_AFTER: Duration = Duration::from_secs(11);
/// Loads begin so long after the first bucket. By then a new cluster has reached its level, and spread its leaders.
const LOADS_AFTER: Duration = Duration::from_secs(30);
/// Time for a split that follows an abandoned one.
const ANOTHER_TRY_WITHIN: Duration = Duration::from_secs(60);
/// How often the judge looks at the drives when nothing is acknowledged.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// What a run found.
#[derive(Debug, Default)]
pub struct Report {
    /// Operations by what became of them.
    pub tally: BTreeMap<String, usize>,
    pub violations: Vec<Violation>,
    /// What the nemesis did.
    pub deeds: FaultLog,
    pub exposure: Exposure,
    /// Simulated time from start to end.
    pub took: Duration,
}

/// Carry `plan` out, inside the simulation.
#[runtime::boxed(?Send)]
pub async fn run(plan: Plan, watch: Watch) -> Report {
    let began = time::now();
    let mut report = Report::default();
    let scenario = plan.scenario().expect("checked when the plan was drawn or read");
    side::set_default_link(plan.knobs.link());
    let cluster = Arc::new(Cluster::start(&plan));
    let timing = crate::plan::timing(&plan);
    let (is_slow, has_loads) = (timing.hardware != SlowHardware::default(), !timing.loads.is_empty());
    if is_slow {
        cluster.set_hardware(timing.hardware);
    }
    let first_clock_days = plan.knobs.first_clock_days;
    if first_clock_days != 0 {
        clocks::set_all(&cluster, first_clock_days);
    }
    if plan.knobs.founding_cut {
        cut_founding(&cluster, plan.seed).await;
    }
    let clients_machine = Machine::start("clients", Outsider::Clients.address(), Vec::new(), std::future::pending::<()>);
    side::exempt_from_bandwidth(&clients_machine);
    let clients: Vec<Client> = (0..cluster.machines.len()).map(|index| cluster.client(index)).collect();
    let founders: Vec<Client> = cluster.members().map(|index| clients[index].clone()).collect();

    let judge = Arc::new(Judge::new(&scenario, cluster.clone()));
    judge.errors().begin(&plan);
    let is_judged = Arc::new(AtomicBool::new(false));
    let (hearing, is_over) = (judge.clone(), is_judged.clone());
    side::listen(Box::new(move |kind, numbers| {
        if !is_over.load(Ordering::Relaxed) {
            hearing.told(kind, numbers);
        }
    }));
    let judging = task::spawn(keep_watch(judge.clone()));
    let mut serves_by = began + START_MAX;
    if first_clock_days != 0 {
        clocks::correct_first(&cluster, &judge).await;
        serves_by = time::now() + START_MAX;
    }
    let buckets = workload::buckets(&scenario).into_iter().chain(has_loads.then(|| loads::BUCKET.to_owned())).collect();
    let creating = create_buckets(founders[0].clone(), buckets, serves_by);
    if let Err(reason) = clients_machine.spawn(creating).await {
        let text = format!("a cluster without faults does not serve within {} s: {reason}", START_MAX.as_secs());
        report.violations.push(Violation::new("serves-at-start", text));
        drop(judging);
        report.violations.extend(judge.end(&History::default(), &BTreeMap::new(), &[]).await);
        report.took = time::now().duration_since(began);
        return report;
    }

    if has_loads {
        time::sleep(LOADS_AFTER).await;
    }

    let stage = Stage { cluster: &cluster, judge: &judge, machine: &clients_machine, clients: &founders };
    let companions = Companions::begin(stage, &plan, &scenario, &mut report.violations).await;
    let guard = clients_machine.spawn(Guard::new(&cluster, &judge, &plan, &scenario).before_faults()).await;
    let confirmation = match plan.faults.iter().any(|planned| planned.fault == Fault::GroupsRecovered) {
        true => Some(clients_machine.spawn(Confirmation::prepare(cluster.clone())).await),
        false => None,
    };
    let margin = MarginCheck::prepare(SimulatedWorld(cluster.clone()), plan.shape, plan.seed, Duration::ZERO);
    let margin = if scenario.expect.margin_as_said { Some(clients_machine.spawn(margin).await) } else { None };

    if scenario.chores.attended {
        let shaped = scenario.chores.reads_after_damage.then(|| ShapedObjects::new(plan.knobs.blob_bytes));
        let prepared = clients_machine.spawn(nemesis::demands::prepare(founders[0].clone(), shaped, time::now() + START_MAX)).await;
        report.violations.extend(prepared.err().map(|why| Violation::new("serves-at-start", why)));
    }
    let chores = RunningChores::begin(stage, plan.knobs.chores(&scenario), plan.seed, scenario.until(), &mut report.violations).await;

    let recorder = Arc::new(Recorder::new());
    let _watching = watch.start(&cluster);
    let told = judge.clone();
    BEGAN_NS.store(side::elapsed_ns(), Ordering::Relaxed);
    recorder.on_end(move |operation| {
        told.acknowledged(operation);
        told.follow_life(Some(operation));
    });
    let early_end = crate::strike::early_end(&plan);
    let work = Work::new(&clients, recorder.clone());
    if Canary::LossyListing.is_on() {
        work.lose_listed_keys();
    }
    let working = {
        let (work, steps) = (work.clone(), plan.steps.clone());
        let untils: Vec<Duration> =
            scenario.workloads.iter().map(|workload| workload.until.min(early_end.unwrap_or(Duration::MAX))).collect();
        clients_machine.spawn(async move { work.run(steps, &untils).await })
    };
    let companions = companions.work(time::now() + scenario.until());
    let guarding = clients_machine.spawn(guard.under_faults());
    let ranking = scenario.knobs.ranked.then(|| clients_machine.spawn(rank_buckets(cluster.clone())));
    let mut callers = if plan.knobs.runs(Phase::Callers) { Callers::start(&cluster, &judge, &plan) } else { Callers::default() };
    let splits = plan.knobs.chores(&scenario).splits;
    let _steadying = task::spawn(steady_leaders(plan.knobs.small_limits.clone(), splits, plan.seed, scenario.until()));
    // An acceptance would end the invitation of a change.
    let accepting = (first_clock_days > 0 && scenario.changes.is_empty()).then(|| {
        let after = stream_for(plan.seed, "acceptance", 0, 0).random_range(Duration::ZERO..=scenario.until());
        clients_machine.spawn(clocks::accept(cluster.clone(), time::now() + after))
    });
    let loading =
        has_loads.then(|| task::spawn(loads::run(cluster.clone(), judge.clone(), clients_machine.clone(), timing.loads, plan.seed)));
    judge.errors().expect_faults_of(&plan);
    let deeds = nemesis::carry_out_with(stage, &plan, chores.shelf.clone(), time::now()).await;
    if let Some(loading) = loading {
        let (violations, tally) = loading.await;
        report.violations.extend(violations);
        report.tally.extend(tally);
    }
    report.tally.extend(deeds.procedures.clone());
    report.violations.extend(deeds.found.clone());
    report.exposure = Exposure::of(&scenario, &plan.faults, &deeds.deeds);
    if let Some(failed) = deeds.failed_change.clone() {
        // The later phases need every machine to be a node.
        report.violations.extend(take_panics().into_iter().chain([failed]));
        return Report { deeds, took: time::now().duration_since(began), ..report };
    }
    fail_fast::offer(&report.violations);
    if let Some(margin) = margin {
        watch.phase("margin");
        clocks::synchronize(&cluster, &judge, &plan).await;
        report.violations.extend(clients_machine.spawn(async move { margin?.run().await }).await.err());
    }
    watch.phase("recovery");
    let healed = time::now();
    {
        let (judge, clients) = (judge.clone(), clients.clone());
        clients_machine.spawn(async move { judge.serves_again(&clients, healed).await }).await;
    }
    cluster.divert_from_ended_nodes(&clients_machine).await;
    if let Some(confirmation) = confirmation {
        report.violations.extend(clients_machine.spawn(confirmation.confirm(judge.clone())).await);
    }
    let confirming = task::spawn(judge.clone().confirms_rollbacks(clients_machine.clone()));
    callers.healed();
    working.await;
    judge.offer_found(!deeds.exchanged.is_empty() || !deeds.taken_out.is_empty());
    if let Some(ranking) = ranking {
        report.violations.extend(ranking.await);
    }
    drop(accepting);
    if first_clock_days > 0 {
        report.violations.extend(clients_machine.spawn(clocks::accept(cluster.clone(), time::now())).await);
    }
    if plan.knobs.day_ms.is_some() || scenario.has_protection(Protection::Lock) {
        clocks::synchronize(&cluster, &judge, &plan).await;
    }
    if !plan.knobs.chores(&scenario).stopped_for().is_zero() {
        let were_set = plan.faults.iter().any(|planned| matches!(planned.fault, Fault::ClockSkew | Fault::ClockJump));
        report.violations.extend(clients_machine.spawn(clocks::catches_up(cluster.clone(), scenario.chores.time_service, were_set)).await);
    }
    for findings in [companions.end().await, chores.end(&clients_machine).await] {
        report.violations.extend(findings.violations);
        report.tally.extend(findings.tally);
    }

    fail_fast::offer(&report.violations);
    allow_another_try(&judge, &plan).await;
    let unsettled = judge.splits_settle(&plan).await;
    let has_settled = unsettled.is_empty();
    report.violations.extend(unsettled);
    if plan.knobs.runs(Phase::Repair) {
        watch.phase("repair");
        judge.is_whole_again(healed, &plan).await;
        judge.losses_are_told(healed).await;
        report.violations.extend(judge.spreads_and_evens_out(healed).await);
    }
    // The restart of the ending would hide what is stuck, so it comes last. But the read-back must know what is lost for good.
    let has_ending = scenario.chores.attended && plan.knobs.runs(Phase::Space);
    let has_losses = has_ending && scenario.beyond_budget();
    if has_losses {
        watch.phase("losses");
        cluster.set_hardware(SlowHardware::default());
        report.violations.extend(judge.bears_losses(&clients_machine, &mut stream_for(plan.seed, "losses", 0, 0)).await);
    }
    watch.phase("read-back");
    let living = judge.living_sizes();
    let reader = work.clone();
    let read_back = clients_machine.spawn(async move { reader.read_all(SETTLE_MAX).await }).await;
    report.violations.extend(judge.knows_the_living(&living, &recorder.history(), &read_back));
    let guard = guarding.await;
    report.violations.extend(callers.end().await);
    fail_fast::offer(&report.violations);
    if is_slow {
        // The later phases move much data, and their deadlines are those of fast hardware.
        cluster.set_hardware(SlowHardware::default());
    }
    if plan.knobs.runs(Phase::Tidiness) {
        watch.phase("tidiness");
        report.violations.extend(judge.is_tidy(&plan, &deeds).await);
    }
    watch.phase("calm");
    time::sleep_until(healed + CALM_AFTER).await;
    let guard = clients_machine.spawn(guard.in_the_calm(deeds.damaged.is_empty() && deeds.exchanged.is_empty())).await;
    if plan.knobs.runs(Phase::Calm) {
        report.violations.extend(calm::work(&cluster, &judge, &plan, &clients_machine, &clients, &deeds).await);
    }
    let findings = clients_machine.spawn(guard.end()).await;
    report.violations.extend(findings.violations);
    report.tally.extend(findings.tally);
    fail_fast::offer(&report.violations);
    let restores_snapshots = plan.knobs.runs(Phase::Repair) && jepsen_like::swarm::restores_snapshots(&scenario, plan.seed);
    let mut epilogue = None;
    if plan.knobs.runs(Phase::Space) && !has_losses {
        watch.phase("space");
        judge.space_returns(&clients_machine, &plan).await;
        epilogue = (has_ending && !restores_snapshots && early_end.is_none()).then(|| Epilogue::draw(&plan, &judge)).flatten();
        if has_ending && !epilogue.as_ref().is_some_and(Epilogue::replaces_ending) {
            watch.phase("ending");
            report.violations.extend(judge.ends_well(&clients_machine).await);
        }
    }
    if has_settled {
        report.violations.extend(judge.splits_settle(&plan).await);
    }
    watch.phase("final checks");
    drop(judging);
    let history = recorder.history();
    report.violations.extend(judge.has_split_unnoticed(&plan, &history));
    report.tally.extend(judge.split_tally());
    report.violations.extend(timing.latency_max.and_then(|most| judge_latency(&history, most)));
    judge.follow_life(None);
    watch.finish(&plan, &scenario.claim, &deeds.deeds, &history);
    let ids = |places: &BTreeSet<DriveAddress>| judge.drives_at(places);
    let damaged = &(&ids(&deeds.damaged) | &deeds.damaged_drives) | &judge.all_drives_at(&deeds.misread);
    judge.explain(&damaged, &ids(&deeds.rotten_states), &(&ids(&deeds.exchanged) | &deeds.taken_out));
    report.violations.extend(judge.end(&history, &read_back, &deeds.sealed).await);
    if plan.knobs.runs(Phase::Tidiness) {
        report.violations.extend(judge.members_are_recorded(&plan).await);
    }
    report.violations.extend(callers.judge(&judge));
    report.violations.extend(refused_without_reason(&cluster, &deeds));
    report.deeds = deeds;
    report.tally.extend(history.tally());
    report.tally.extend(judge.standing().into_iter().map(|(name, count)| (name.to_owned(), count)));
    if report.violations.is_empty() && has_losses {
        let _judging = task::spawn(keep_watch(judge.clone()));
        report.violations.extend(judge.gives_up_the_lost(&clients_machine).await);
        report.violations.extend(take_panics());
    }
    drop(confirming);
    watch.phase("epilogue");
    let goes_on = report.violations.is_empty() && early_end.is_none();
    if goes_on && restores_snapshots {
        is_judged.store(true, Ordering::Relaxed);
        judge.errors().expect_rollback();
        let (cluster, random) = (cluster.clone(), stream_for(plan.seed, "snapshots", 0, 0));
        match clients_machine.spawn(async move { snapshots::restore_together(&cluster, Default::default(), random).await }).await {
            Ok(given_up) => report.tally.extend(given_up.map(|(replicas, _)| ("diverged replicas".to_owned(), replicas))),
            Err(text) => report.violations.push(Violation::new("diverged-set-aside", text)),
        }
    } else if let Some(epilogue) = epilogue.filter(|_| goes_on) {
        is_judged.store(!epilogue.is_judged(), Ordering::Relaxed);
        let _judging = epilogue.is_judged().then(|| task::spawn(keep_watch(judge.clone())));
        let (tried, found) = epilogue.run(stage, &plan, ReadBack::new(work, recorder, &read_back, living, &judge)).await;
        report.tally.extend(tried.map(|name| (name.to_owned(), 1)));
        report.violations.extend(found);
    }
    report.violations.extend(judge.errors().end());
    if report.violations.is_empty() {
        report.violations.extend(crate::counters::judge().await);
    }
    report.violations.extend(take_panics());
    report.took = time::now().duration_since(began);
    report
}

/// Never returns.
async fn keep_watch(judge: Arc<Judge>) {
    loop {
        judge.watch();
        judge.offer_found(true);
        judge.follow_life(None);
        time::sleep(WATCH_INTERVAL).await;
    }
}

/// Nodes end while the cluster is founded, most of them between the notes of two drives, and are started again.
async fn cut_founding(cluster: &Cluster, seed: u64) {
    let mut random = stream_for(seed, "founding cut", 0, 0);
    for _ in 0..random.random_range(1..=FOUNDING_CUTS_MAX) {
        let mut noted = side::arm_waypoint(FOUNDING[random.random_range(0..FOUNDING.len())], random.random_range(1..=12));
        let wait = Duration::from_micros(random.random_range(0..200_000));
        let reached = time::timeout(wait, noted.reached()).await.ok();
        let there = reached.as_ref().and_then(|reached| cluster.machines.iter().find(|machine| reached.is_on(machine)));
        let machine = there.unwrap_or(&cluster.machines[random.random_range(0..cluster.machines.len())]);
        if random.random() {
            machine.cut_power(&mut random);
        } else {
            machine.kill();
        }
        drop(reached);
        time::sleep(Duration::from_micros(random.random_range(0..20_000))).await;
        machine.restart();
    }
}

/// A drive that no fault has touched is one that its node takes at every start.
fn refused_without_reason(cluster: &Cluster, deeds: &FaultLog) -> Vec<Violation> {
    let refused = cluster.refused().into_iter().filter(|(place, _)| !deeds.damaged.contains(place));
    let text = |(place, reason): (DriveAddress, String)| format!("{place} is good, and its node refused it: {reason}");
    refused.map(|refused| Violation::new("good-drive-refused", text(refused))).collect()
}

/// Lifts the limit `large-state` when the faults end. Under it leaders hand over for a compaction every few seconds, and each begins anew
/// the minute for which it waits for a closed drive. From then on no split begins either.
async fn steady_leaders(mut small_limits: BTreeSet<String>, splits: Option<SplitSchedule>, seed: u64, after: Duration) {
    match splits {
        Some(splits) => {
            let from = splits.size_counts_from(after);
            if !from.is_zero() {
                time::sleep(from).await;
                small_limits.insert(SPLIT_LIMIT.to_owned());
                side::shrink_limits(small_limits.clone());
            }
            _ = time::timeout(after - from, provoke_splits(&small_limits, splits.every, seed)).await;
        }
        None => time::sleep(after).await,
    }
    side::shrink_limits(steady(&small_limits));
}

/// The limits that stay small after the faults. The scarce queues of a Raft leader do not: they overload it on purpose, and the phases
/// that follow demand an answer to every request.
fn steady(small_limits: &BTreeSet<String>) -> BTreeSet<String> {
    let lifted = ["large-state", SPLIT_LIMIT, LOAD_LIMIT, "scarce-proposals", "scarce-reads"];
    small_limits.iter().filter(|name| !lifted.contains(&name.as_str())).cloned().collect()
}

/// If faults have left a run without the split that it must make, splits may begin again until one is made.
async fn allow_another_try(judge: &Judge, plan: &Plan) {
    let (limits, deadline) = (steady(&plan.knobs.small_limits), time::now() + ANOTHER_TRY_WITHIN);
    while judge.owes_a_split(plan) && time::now() < deadline {
        side::shrink_limits(limits.iter().cloned().chain([SPLIT_LIMIT.to_owned()]).collect());
        time::sleep(Duration::from_millis(200)).await;
        side::shrink_limits(limits.clone());
    }
}

/// After each pause, of `every` on average, every partition is large enough until a split begins. Never returns.
async fn provoke_splits(small_limits: &BTreeSet<String>, every: Duration, seed: u64) {
    let mut random = stream_for(seed, "provoked splits", 0, 0);
    loop {
        time::sleep(random.random_range(Duration::ZERO..=every * 2)).await;
        let mut begun = side::arm_waypoint("split-begun", 1);
        side::shrink_limits(small_limits.iter().cloned().chain([format!("{SPLIT_LIMIT}-zero")]).collect());
        begun.reached().await;
        side::shrink_limits(small_limits.clone());
    }
}
