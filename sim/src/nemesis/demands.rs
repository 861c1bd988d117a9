//! Demands service while faults strike: a request with an SDK's retries succeeds if all that was impaired meanwhile lies within the
//! store's promise. It goes to gateways that are not impaired, as behind a load balancer.

use super::World;
use super::aim::FaultTarget;
use super::hold;
use crate::first_buckets::create_buckets;
use crate::judge::OwedRequests;
use crate::plan::{DRIVE_BYTES, DriveAddress, PlannedFault};
use crate::shaped_reads::{RequestFailure, RequestShape, ShapedObjects};
use control::policy::stand_in::StandIns;
use jepsen_like::s3::{Client, Content};
use jepsen_like::scenario::{Fault, Scenario, WorkloadKind};
use protocol::limits::SMALL_OBJECT_BYTES_MAX;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{Instant, now, sleep, sleep_until, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// Names in a run's tally: the seconds in which a fault impaired something, and those of them in which the drawn request was owed.
pub const SECONDS_IMPAIRED: &str = "seconds impaired";
pub const SECONDS_OWED: &str = "seconds impaired with service owed";
const SHAPES_SERVED: &str = "shaped requests served after damage";
pub(super) const BUCKET: &str = "demanded";
/// Each always has the same content, so no lost or late write changes an answer. The first is written only once.
const OBJECTS: u64 = 5;
/// The numbers of the objects that a full drive refuses first.
pub(super) const LARGE_OBJECTS: Range<u64> = 1000..1200;
/// The pauses before the three attempts of a request, and the time for each, as in the study of availability.
const BACKOFF_S: [u64; 3] = [0, 1, 2];
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
/// What has come back still counts as impaired for so long: its peers connect again, and it catches up.
const CATCH_UP: Duration = Duration::from_secs(15);
/// A hanging call makes its drive offline after this time.
const OFFLINE_AFTER: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_secs(1);
/// The time for a request that is repeated until it succeeds, from the last fault.
pub(super) const INSIST_FOR: Duration = Duration::from_secs(120);
/// Shaped requests after each damage, and the most damages of a run that get them.
const SHAPES: usize = 12;
const DAMAGES_MAX: usize = 8;

/// What a fault takes away, or makes worse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Part {
    Node(usize),
    Drive(DriveAddress),
    /// It answers, but late.
    Slow(DriveAddress),
    /// Clients have filled drives, so writes may fail.
    Writes,
    /// A drive answers, but is slow, full or failing. No narrower scheme takes its place.
    StandIns,
    /// A drive has begun to hang. Only a stand-in with full parity takes its place yet.
    WeakStandIns,
    Everything,
}

#[derive(Default)]
pub(super) struct Impairments {
    /// By the number of the fault that strikes them now.
    struck: BTreeMap<u64, Vec<Part>>,
    /// Until they are replaced and known to be rebuilt.
    pub damaged: BTreeSet<DriveAddress>,
    /// When the last drive that began to hang counts as offline.
    hung_by: Option<Instant>,
    /// When each was last seen impaired.
    last: BTreeMap<Part, Instant>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Call {
    Put(u64),
    Get(u64),
    Delete(u64),
    List,
    Shaped(ShapedObjects, RequestShape),
}

impl Impairments {
    pub(super) fn strike(&mut self, planned: &PlannedFault, target: &FaultTarget) {
        let drives = target.drives.iter().map(|place| Part::Drive(*place));
        let parts = match planned.fault {
            Fault::ClockSkew | Fault::ClockDrift | Fault::ClockJump | Fault::ClockFreeze | Fault::LeaderTransfer => Vec::new(),
            _ if target.clients || !target.groups.is_empty() => vec![Part::Everything],
            // A job that stands still in a node that answers is no fault that the store promises to serve through.
            Fault::Pause if hold::is_at_step(planned) => vec![Part::Everything],
            Fault::DriveFull => drives.chain([Part::StandIns]).collect(),
            Fault::DriveSlow => target.drives.iter().map(|place| Part::Slow(*place)).chain([Part::StandIns]).collect(),
            Fault::DriveUnreadable => drives.chain([Part::StandIns]).collect(),
            Fault::DriveStuck => {
                self.hung_by = Some(now() + OFFLINE_AFTER);
                drives.collect()
            }
            _ if !target.drives.is_empty() => drives.collect(),
            _ => target.nodes.iter().map(|node| Part::Node(*node)).collect(),
        };
        self.struck.insert(planned.number, parts);
    }

    pub(super) fn heal(&mut self, number: u64) {
        self.last.extend(self.struck.remove(&number).into_iter().flatten().map(|part| (part, now())));
    }

    /// Whether a fault impairs something now.
    fn is_any(&self) -> bool {
        !self.damaged.is_empty() || self.struck.values().any(|parts| !parts.is_empty())
    }

    /// The node was down until now.
    pub(super) fn note_node(&mut self, node: usize) {
        self.last.insert(Part::Node(node), now());
    }

    /// The store is full until `number` is healed.
    pub(super) fn fill(&mut self, number: u64) {
        self.struck.insert(number, vec![Part::Writes]);
    }
}

impl Call {
    pub(super) async fn send(self, client: &Client) -> Result<(), RequestFailure> {
        let content = |number: u64| match number {
            ..OBJECTS => Content::new(number, [20_000, 300][number as usize % 2]),
            // Simulated drives hold repeating contents in little memory.
            _ if number >= LARGE_OBJECTS.start => Content::repeating(number, SMALL_OBJECT_BYTES_MAX + (1 << 20)),
            _ => Content::new(number, 200 << 10),
        };
        let key = |number| format!("demanded-{number}");
        match self {
            Call::Put(number) => drop(client.put(BUCKET, &key(number), content(number)).await?),
            Call::Get(number) => client.get_stream(BUCKET, &key(number)).await?.verify(content(number)).await?,
            Call::Delete(number) => client.delete(BUCKET, &key(number)).await?,
            Call::List => drop(client.list_all(BUCKET, "", usize::MAX).await?),
            Call::Shaped(objects, shape) => objects.ask(client, BUCKET, shape).await?,
        }
        Ok(())
    }

    fn needs(self) -> OwedRequests {
        match self {
            Call::Put(_) | Call::Delete(_) => OwedRequests::ReadsAndWrites,
            Call::Shaped(_, shape) if shape.writes() => OwedRequests::ReadsAndWrites,
            Call::Get(_) | Call::List | Call::Shaped(..) => OwedRequests::Reads,
        }
    }
}

/// Stores the objects, and the `shaped` ones. Call it on the clients' machine, before any fault or backup.
pub async fn prepare(client: Client, shaped: Option<ShapedObjects>, deadline: Instant) -> Result<(), String> {
    create_buckets(client.clone(), vec![BUCKET.to_owned()], deadline).await?;
    for number in 0..OBJECTS {
        while let Err(error) = Call::Put(number).send(&client).await {
            if now() >= deadline {
                return Err(error.to_string());
            }
            sleep(PAUSE).await;
        }
    }
    let Some(shaped) = shaped else { return Ok(()) };
    while let Err(error) = shaped.store(&client, BUCKET).await {
        if now() >= deadline {
            return Err(error.to_string());
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Sends one request after another, and returns after the first that fails within the promise.
pub(super) async fn demand(world: Arc<World>, scenario: Scenario, seed: u64) {
    let mut random = stream_for(seed, "service", 0, 0);
    sleep_until(world.start + overload_end(&scenario)).await;
    loop {
        sleep(PAUSE).await;
        let call = match random.random_range(0..5) {
            0 | 1 => Call::Put(random.random_range(1..OBJECTS)),
            2 | 3 => Call::Get(random.random_range(0..OBJECTS)),
            _ => Call::List,
        };
        let needs = call.needs();
        let (begun, before) = (now(), world.impaired_since(now()));
        let is_under_faults = world.impaired().is_any();
        let is_sent = world.owed(&before) >= needs;
        let failures = if is_sent { retried(&world, call, begun, &mut random).await.err() } else { None };
        let impaired = world.impaired_since(begun);
        let is_owed = is_sent && world.owed(&impaired) >= needs;
        let seconds = (PAUSE + now().saturating_duration_since(begun)).as_secs_f64().round() as usize;
        world.add(SECONDS_IMPAIRED, if is_under_faults { seconds } else { 0 });
        if is_under_faults && is_owed {
            crate::armed::note("served-within-promise");
            world.add(SECONDS_OWED, seconds);
        }
        if let Some(failures) = failures.filter(|_| is_owed) {
            return world.was_unserved(call, begun, &impaired, &failures);
        }
    }
}

/// Sends requests of drawn shapes right after each damage. Their answers must be right even where no service is owed.
pub(super) async fn read_after_damage(world: Arc<World>, scenario: Scenario, objects: ShapedObjects, seed: u64) {
    let mut random = stream_for(seed, "reads after damage", 0, 0);
    for _ in 0..DAMAGES_MAX {
        world.damage.notified().await;
        for _ in 0..SHAPES {
            let call = Call::Shaped(objects, objects.draw(&mut random));
            let begun = now();
            let is_owed = || begun >= world.start + overload_end(&scenario) && world.owed(&world.impaired_since(begun)) >= call.needs();
            if !is_owed() {
                let outcome = world.attempt(random.random_range(0..world.shape.nodes()), call).await;
                world.add(SHAPES_SERVED, usize::from(outcome.is_ok()));
                continue;
            }
            match retried(&world, call, begun, &mut random).await {
                Ok(()) => world.count(SHAPES_SERVED),
                Err(failures) if is_owed() => return world.was_unserved(call, begun, &world.impaired_since(begun), &failures),
                Err(_) => {}
            }
        }
    }
}

/// Until then the store may ask its clients to slow down.
fn overload_end(scenario: &Scenario) -> Duration {
    let overloads = scenario.workloads.iter().filter(|workload| workload.kind == WorkloadKind::Overload);
    overloads.map(|workload| workload.until + CATCH_UP).max().unwrap_or_default()
}

/// Fails with the outcome of each attempt.
async fn retried(world: &World, call: Call, begun: Instant, random: &mut ChaCha12Rng) -> Result<(), Vec<String>> {
    let mut failures = Vec::new();
    for backoff in BACKOFF_S {
        sleep(Duration::from_secs(backoff)).await;
        let Some(gateway) = world.gateways(&world.impaired_since(begun)).choose(random).copied() else { break };
        let Err(why) = world.attempt(gateway, call).await else { return Ok(()) };
        failures.push(format!("node {} after {:.1?}: {why}", gateway + 1, now().saturating_duration_since(begun)));
    }
    Err(failures)
}

impl World {
    pub(super) fn impaired(&self) -> MutexGuard<'_, Impairments> {
        self.impaired.lock().expect("nothing panics under this lock")
    }

    /// One attempt, on a new connection. No fault excuses a wrong answer.
    pub(super) async fn attempt(&self, gateway: usize, call: Call) -> Result<(), String> {
        let client = self.cluster.client(gateway);
        let sending = self.clients.spawn(async move { call.send(&client).await });
        let Err(error) = timeout(ATTEMPT_MAX, sending).await.map_err(|_| "no answer")? else { return Ok(()) };
        if matches!(error, RequestFailure::Wrong(_)) {
            self.violated("wrong-bytes", &format!("{call:?} of {BUCKET} through node {}: {error}", gateway + 1));
        }
        Err(error.to_string())
    }

    /// `call` has failed, although it was owed.
    fn was_unserved(&self, call: Call, begun: Instant, impaired: &BTreeSet<Part>, failures: &[String]) {
        let (at, striking) = (begun.saturating_duration_since(self.start), self.standing().striking.clone());
        let text = format!("{call:?} at {at:.1?} fails with only {impaired:?} impaired (from 0), under {striking:?}: {failures:?}");
        self.violated("served-within-promise", &text);
    }

    /// Repeats `call` through one gateway after another, until it succeeds or the faults have been over for the time `within`.
    pub(super) async fn insist(&self, call: Call, within: Duration) -> Result<(), String> {
        let (deadline, mut turn) = (now().max(self.faults_end) + within, 0);
        while let Err(why) = self.attempt(turn % self.shape.nodes(), call).await {
            if now() >= deadline {
                return Err(format!("{call:?} keeps failing: {why}"));
            }
            turn += 1;
            sleep(PAUSE).await;
        }
        Ok(())
    }

    pub(super) fn is_unimpaired_since(&self, since: Instant) -> bool {
        self.impaired_since(since).is_empty()
    }

    /// All that was impaired at some time from `since` on. Rot may never be met, so a damaged drive stays so.
    fn impaired_since(&self, since: Instant) -> BTreeSet<Part> {
        let is_down =
            |node: &usize| self.machine(*node).is_dead() || self.cluster.node(*node).is_none() || self.standing().processes[*node].down > 0;
        let mut present: Vec<Part> = (0..self.shape.nodes()).filter(is_down).map(Part::Node).collect();
        present.extend(self.judge.has_lost_a_group().then_some(Part::Everything));
        // Small drives excuse no write while they have room.
        let has_small_drives = self.cluster.drive_bytes() < DRIVE_BYTES;
        let is_full = |place: DriveAddress| self.cluster.is_filled(self.drive(place));
        present.extend((has_small_drives && self.shape.drives().into_iter().any(is_full)).then_some(Part::Writes));
        let (done, mut impaired) = (self.done.lock().expect("nothing panics under this lock"), self.impaired());
        present.extend(impaired.damaged.union(&done.rotten_states).map(|place| Part::Drive(*place)));
        present.extend(impaired.hung_by.filter(|by| now() < *by).map(|_| Part::WeakStandIns));
        present.extend(impaired.struck.values().flatten());
        impaired.last.extend(present.into_iter().map(|part| (part, now())));
        impaired.last.iter().filter(|(_, last)| **last + CATCH_UP >= since).map(|(part, _)| *part).collect()
    }

    fn gateways(&self, impaired: &BTreeSet<Part>) -> Vec<usize> {
        self.cluster.members().filter(|node| !impaired.contains(&Part::Node(*node))).collect()
    }

    fn owed(&self, impaired: &BTreeSet<Part>) -> OwedRequests {
        if impaired.contains(&Part::Everything) || self.gateways(impaired).is_empty() {
            return OwedRequests::Nothing;
        }
        let is_away = |place: &DriveAddress| {
            [Part::Drive(*place), Part::Slow(*place), Part::Node(place.node)].iter().any(|part| impaired.contains(part))
        };
        let away: BTreeSet<DriveAddress> = self.shape.drives().into_iter().filter(is_away).collect();
        let stand_ins = if impaired.contains(&Part::WeakStandIns) { StandIns::FullParity } else { StandIns::Any };
        let mut owed = self.judge.owed_without(&away, (!impaired.contains(&Part::StandIns)).then_some(stand_ins));
        // Slow is not dead: even a store that cannot do without that drive reads on.
        if away.len() == 1 && impaired.iter().all(|part| matches!(part, Part::Slow(_) | Part::StandIns | Part::WeakStandIns)) {
            owed = owed.max(OwedRequests::Reads);
        }
        if impaired.contains(&Part::Writes) { owed.min(OwedRequests::Reads) } else { owed }
    }
}
