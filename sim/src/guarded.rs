//! [`Guard`] runs the workload of locks, encryption, events and access logs in a share of all runs, and plays its operator: it adds,
//! replaces and removes targets, rotates keys, and restarts a node. Some runs begin it before their faults, the others in the calm.

use crate::cluster::{Cluster, Outsider};
use crate::judge::Judge;
use crate::plan::{DRIVE_BYTES, Phase, Plan};
use crate::protection;
use crate::receiver::Receiver;
use crate::violation::Violation;
use access::AccountId;
use jepsen_like::protection::guarded::{DEAF_TARGET, Guarded, RING_KEY, Stage, TARGETS, Weather};
use jepsen_like::protection::{Callers, Findings};
use jepsen_like::s3::{Auth, Client, Request};
use jepsen_like::scenario::{Fault, Protection, Scenario};
use keys::event_target::Target;
use node_operator::operator::Operator;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{self, Instant};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// Of the runs that can have the workload: those that begin it before their faults, and of the rest those that begin it in the calm.
const EARLY_SHARE: f64 = 0.12;
const LATE_SHARE: f64 = 0.25;
/// Longer scenarios do not begin early by chance: while a target exists, every partition is polled.
const EARLY_UNTIL_MAX: Duration = Duration::from_secs(70);
/// Requests that are drawn in the calm before the keys are rotated, and half as many after it.
const STEPS: usize = 50;
/// The longest wait for an operator's command, and for what must happen where nothing strikes.
const WAIT: Duration = Duration::from_secs(60);
/// Pauses between the tries of an event grow to five minutes.
const EVENTS_WITHIN: Duration = Duration::from_secs(400);
/// As `good-identity-served` demands.
const KEYS_KNOWN_WITHIN: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_secs(1);
const OF_CLOCKS: [Fault; 4] = [Fault::ClockSkew, Fault::ClockDrift, Fault::ClockJump, Fault::ClockFreeze];
/// Faults under which a node that lives on spools its lines within seconds, and keeps them.
const SPARE_SPOOLS: [Fault; 12] = [
    Fault::Kill,
    Fault::KillSilently,
    Fault::PowerCut,
    Fault::RollingRestart,
    Fault::Partition,
    Fault::AsymmetricPartition,
    Fault::Ring,
    Fault::Bridge,
    Fault::Flapping,
    Fault::BadNetwork,
    Fault::SlowLink,
    Fault::ResetConnections,
];

type Failure = Box<dyn Error + Send + Sync>;

/// When a run begins the workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Beginning {
    Never,
    BeforeFaults,
    InTheCalm,
}

/// The workload of one run, between its phases. Each phase runs on the clients' machine.
pub(crate) struct Guard {
    cluster: Arc<Cluster>,
    judge: Arc<Judge>,
    seed: u64,
    random: ChaCha12Rng,
    beginning: Beginning,
    faults: Vec<Fault>,
    /// How long clients work.
    until: Duration,
    has_short_days: bool,
    begun: Option<(Guarded, Receiver)>,
    found: Vec<Violation>,
}

impl Guard {
    /// Draws whether and when this run has the workload.
    pub(crate) fn new(cluster: &Arc<Cluster>, judge: &Arc<Judge>, plan: &Plan, scenario: &Scenario) -> Guard {
        let (mut random, expect) = (stream_for(plan.seed, "guarded", 0, 0), &scenario.expect);
        let mut faults: Vec<Fault> = plan.faults.iter().map(|planned| planned.fault).collect();
        faults.extend((scenario.chores.drive_deaths > 0).then_some(Fault::DriveReplaced));
        faults.extend(scenario.chores.fill_at.map(|_| Fault::DriveFull));
        let may_lose = plan.faults.iter().any(|planned| planned.beyond) || crate::plan::restarts_groups(plan);
        let counts_what_is_kept = expect.nothing_grows || expect.none_sealed || expect.slots_max.is_some();
        let has_short_days = plan.knobs.day_ms.is_some();
        let is_its_scenario = scenario.chores.guarded
            || has_short_days
            || matches!(scenario.knobs.protection, Some(Protection::Lock | Protection::Encryption));
        let is_timed = expect.outages_max.is_some() || expect.unreadable_max.is_some() || expect.mended_within.is_some();
        let (is_early, is_late) = (random.random_bool(EARLY_SHARE), random.random_bool(LATE_SHARE));
        let is_unfit = !plan.knobs.runs(Phase::Guarded) || scenario.knobs.protection == Some(Protection::Tiers);
        let beginning = if is_unfit || may_lose || counts_what_is_kept || plan.knobs.drive_bytes < DRIVE_BYTES {
            Beginning::Never
        } else if scenario.changes.iter().any(|change| change.kind.hardware().is_some()) {
            // It needs every gateway, and counts on their spools.
            if is_its_scenario || is_early || is_late { Beginning::InTheCalm } else { Beginning::Never }
        } else if is_its_scenario || (is_early && !is_timed && scenario.until() <= EARLY_UNTIL_MAX) {
            Beginning::BeforeFaults
        } else if is_early || is_late {
            Beginning::InTheCalm
        } else {
            Beginning::Never
        };
        let (cluster, judge, seed, until) = (cluster.clone(), judge.clone(), plan.seed, scenario.until());
        Guard { cluster, judge, seed, random, beginning, faults, until, has_short_days, begun: None, found: Vec::new() }
    }

    pub(crate) async fn before_faults(mut self) -> Guard {
        if self.beginning == Beginning::BeforeFaults {
            self.begin().await;
        }
        if let (true, Some((guarded, _))) = (self.has_short_days, &mut self.begun) {
            guarded.begin_expiry().await;
        }
        self
    }

    pub(crate) async fn under_faults(mut self) -> Guard {
        let (clients, keeps_spools) = (clients(&self.cluster), self.faults.iter().all(|fault| SPARE_SPOOLS.contains(fault)));
        // Wrong clocks make gateways refuse signatures and dates.
        if let (true, Some((guarded, receiver))) = (self.has_steady_clocks(), &mut self.begun) {
            receiver.set_may_hang(true);
            guarded.go_on(Weather::Faults, clients, keeps_spools);
            guarded.work_until(time::now() + self.until.min(EARLY_UNTIL_MAX)).await;
            receiver.set_may_hang(false);
        }
        self
    }

    /// All faults are healed. `is_unharmed`: none has damaged or exchanged a drive.
    pub(crate) async fn in_the_calm(mut self, is_unharmed: bool) -> Guard {
        // It asks every gateway, and restarts nodes.
        if self.cluster.has_node_without_drives() {
            self.found.extend(self.begun.take().into_iter().flat_map(|(guarded, _)| guarded.into_findings().violations));
            return self;
        }
        if self.beginning == Beginning::InTheCalm {
            self.begin().await;
        }
        let Some((mut guarded, receiver)) = self.begun.take() else { return self };
        let keeps_spools = is_unharmed && !self.faults.iter().any(|fault| matches!(fault, Fault::DriveDeclaredLost | Fault::DriveReplaced));
        if let Err(error) = self.work(&mut guarded, &receiver, keeps_spools).await {
            guarded.violated("serves-after-faults", format!("a command about targets or keys fails: {error}"));
        }
        Guard { begun: Some((guarded, receiver)), ..self }
    }

    /// The last fault of the calm is over: what must have lasted.
    pub(crate) async fn end(self) -> Findings {
        let Some((mut guarded, receiver)) = self.begun else { return Findings { violations: self.found, ..Findings::default() } };
        guarded.judge_events();
        if let Some(text) = receiver.wrong() {
            guarded.violated("event-as-changed", text);
        }
        guarded.go_on(Weather::Shaken, clients(&self.cluster), false);
        guarded.ask_again().await;
        guarded.read_logs().await;
        guarded.into_findings()
    }

    fn has_steady_clocks(&self) -> bool {
        !self.faults.iter().any(|fault| OF_CLOCKS.contains(fault))
    }

    async fn begin(&mut self) {
        let operator = self.cluster.operator();
        let receiver = Receiver::start(self.seed);
        match self.stage(&operator, &receiver).await {
            Ok(stage) => self.begun = Some((Guarded::begin(stage, self.seed).await, receiver)),
            Err(error) => self.found.push(Violation::new("serves-after-faults", format!("targets and keys cannot be made: {error}"))),
        }
    }

    async fn stage(&self, operator: &Operator, receiver: &Receiver) -> Result<Stage, Failure> {
        operator.control().require_level_of(control::level::BASE_LEVEL, soon()).await?;
        let callers = protection::callers(operator, "guarded", soon()).await?;
        await_keys(&self.cluster, &callers).await;
        operator.create_key(RING_KEY, soon()).await?;
        for target in TARGETS.into_iter().chain([DEAF_TARGET]) {
            put_target(operator, target, 0).await?;
        }
        TARGETS.into_iter().for_each(|target| receiver.open(target, Some(0)));
        let [clocks, slowest, latest, lives, dying, starting] = std::array::from_fn(|_| self.cluster.clone());
        let (timing, watching, receiver) = (self.judge.clone(), self.judge.clone(), receiver.clone());
        Ok(Stage {
            clients: clients(&self.cluster),
            callers,
            source: Outsider::Clients.address().to_string(),
            clock_ms: Box::new(move |gateway| clocks.machines[gateway].wall_ms().0),
            latest_ms: Box::new(move || latest.machines.iter().map(|machine| machine.wall_ms().1).max().unwrap_or_default()),
            // A lock has ended only once the gateway's clock agrees. This workload rests while faults may set that back.
            cluster_time_ms: Box::new(move || timing.cluster_time_ms().min(slowest.slowest_wall_ms())),
            has_steady_clocks: self.has_steady_clocks(),
            life: Box::new(move |gateway| (!lives.machines[gateway].is_dead()).then(|| lives.starts(gateway))),
            kill: Box::new(move |gateway| dying.machines[gateway].kill()),
            start: Box::new(move |gateway| starting.machines[gateway].restart()),
            // Logs are cut behind what is applied: entries are read as they come.
            changed: Box::new(move || watching.watch()),
            take_posts: Box::new(move || receiver.take_posts()),
        })
    }

    async fn work(&mut self, guarded: &mut Guarded, receiver: &Receiver, keeps_spools: bool) -> Result<(), Failure> {
        let operator = self.cluster.operator();
        guarded.go_on(Weather::Calm, clients(&self.cluster), keeps_spools);
        guarded.look_at_doubts().await;
        guarded.log_to_the_neighbour().await;
        guarded.work(if self.beginning == Beginning::InTheCalm { STEPS } else { STEPS / 2 }).await;
        rotate_keys(guarded, &operator).await?;
        guarded.set_at_once(false).await;
        if self.random.random() {
            guarded.end_a_log().await;
        }
        guarded.work(STEPS / 2).await;

        // Events wait for a target that refuses them, while a node restarts. Its address may change meanwhile.
        let door = self.random.random_range(0..2);
        guarded.go_on(Weather::Shaken, clients(&self.cluster), keeps_spools);
        guarded.set_at_once(true).await;
        receiver.open(TARGETS[0], None);
        guarded.make_events(0, true).await;
        self.restart_a_node(guarded).await;
        guarded.go_on(Weather::Shaken, clients(&self.cluster), false);
        receiver.open(TARGETS[0], Some(door));
        if door > 0 {
            put_target(&operator, TARGETS[0], door).await?;
        }
        guarded.await_logs(soon()).await;
        guarded.await_events(time::now() + EVENTS_WITHIN).await;

        // The events of a target that is removed are discarded.
        receiver.open(TARGETS[1], None);
        let doomed = guarded.make_events(1, false).await;
        remove_target(&operator, TARGETS[1]).await?;
        self.await_empty_queues(guarded, doomed).await;
        remove_target(&operator, TARGETS[0]).await?;
        remove_target(&operator, DEAF_TARGET).await
    }

    /// Stops a node in order or cuts its power, and starts it again. It stores its spooled lines then.
    async fn restart_a_node(&mut self, guarded: &mut Guarded) {
        let index = self.random.random_range(0..self.cluster.machines.len());
        let machine = &self.cluster.machines[index];
        if self.random.random() && self.cluster.node(index).is_some() {
            // The last answer has left the gateway by then.
            time::sleep(Duration::from_millis(50)).await;
            guarded.note_spooled(Some(index));
            self.cluster.stop(index);
            let deadline = soon();
            while !machine.is_dead() && time::now() < deadline {
                time::sleep(Duration::from_millis(50)).await;
            }
        } else {
            guarded.note_spooled(None);
            machine.cut_power(&mut self.random);
        }
        machine.restart();
        self.judge.serves_again(&clients(&self.cluster), time::now()).await;
    }

    /// By the nodes' metrics no event waits any more, none was dropped, and `doomed` were discarded.
    async fn await_empty_queues(&self, guarded: &mut Guarded, doomed: usize) {
        let watchers: Vec<Client> = (0..self.cluster.machines.len()).map(|index| self.cluster.watcher(index)).collect();
        let (request, deadline) = (Request::new("GET", "/metrics").auth(Auth::Anonymous), time::now() + EVENTS_WITHIN);
        loop {
            time::sleep(LOOK_EVERY).await;
            let mut pages = String::new();
            for watcher in &watchers {
                pages.push_str(
                    &watcher.call_whole(&request).await.map(|(_, page)| String::from_utf8_lossy(&page).into_owned()).unwrap_or_default(),
                );
            }
            let sum =
                |name: &str| -> usize { pages.lines().filter_map(|line| line.strip_prefix(name)?.trim().parse::<usize>().ok()).sum() };
            let (waiting, dropped) = (sum("keepstone_events_waiting"), sum("keepstone_events_dropped"));
            let discarded = sum("keepstone_events_discarded_total");
            if waiting + dropped == 0 && discarded >= doomed {
                return;
            }
            if time::now() >= deadline {
                let text = format!("{waiting} events wait, {dropped} were dropped, and {discarded} of {doomed} were discarded");
                return guarded.violated("event-queues-empty", text);
            }
        }
    }
}

/// Until its watch notices a dead root leader, a gateway refuses a new key. That takes some seconds.
async fn await_keys(cluster: &Cluster, callers: &Callers) {
    let deadline = time::now() + KEYS_KNOWN_WITHIN;
    for client in clients(cluster) {
        for keys in [&callers.member, &callers.neighbour] {
            let client = client.with_credentials(keys.clone());
            while client.list_buckets().await.is_err_and(|error| error.code() == Some("InvalidAccessKeyId")) && time::now() < deadline {
                time::sleep(LOOK_EVERY).await;
            }
        }
    }
}

/// Rotates the workload's key and that of SSE-S3, and retires their former generations. A walk finds exactly what is under them.
async fn rotate_keys(guarded: &mut Guarded, operator: &Operator) -> Result<(), Failure> {
    if operator.create_key(RING_KEY, soon()).await? {
        guarded.violated("generations-retire", format!("the key {RING_KEY} was created twice"));
    }
    operator.create_key("s3", soon()).await?;
    for (key, count) in [(RING_KEY, guarded.under_ring_key()), ("s3", None)] {
        operator.rotate_key(key, soon()).await?;
        for expected in [count, count.map(|_| 0)] {
            let walk = operator.retire_generations(key).await?;
            if walk.obstacle.is_some() || expected.is_some_and(|count| (walk.found, walk.rewrapped) != (count, count)) {
                guarded.violated("generations-retire", format!("{expected:?} were under former generations of the key {key}: {walk:?}"));
            }
        }
    }
    Ok(())
}

/// Adds or replaces a target, as `keepstone webhook add` does.
async fn put_target(operator: &Operator, name: &str, door: u32) -> Result<(), Failure> {
    let (row, target) = (Target::row_name(AccountId::FIRST, name), Target::new(&Receiver::webhook(name, door), operator.secret_keys())?);
    let put = operator.control().edit(soon(), |_, edit| {
        edit.put(&row, &target);
        Ok(())
    });
    Ok(put.await?)
}

async fn remove_target(operator: &Operator, name: &str) -> Result<(), Failure> {
    let row = Target::row_name(AccountId::FIRST, name);
    let remove = operator.control().edit(soon(), |_, edit| {
        edit.remove::<Target>(&row);
        Ok(())
    });
    Ok(remove.await?)
}

/// With connections of their own: kept ones may lead to a life of a node that lost power.
fn clients(cluster: &Cluster) -> Vec<Client> {
    (0..cluster.machines.len()).map(|index| cluster.client(index)).collect()
}

fn soon() -> Instant {
    time::now() + WAIT
}
