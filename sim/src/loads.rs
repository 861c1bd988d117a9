//! Runs the `[[load]]` tables of a scenario, and measures what each is served. `judge/slowness.rs` has the verdict.
//!
//! Unlike a workload, a load has no planned steps: each client asks again as soon as it is answered, so the hardware sets the rate.
//! Each key is written once, in a bucket apart from the workloads. So reads are verified without a history.

use crate::cluster::Cluster;
use crate::judge::{Judge, LoadOutcome};
use crate::violation::Violation;
use jepsen_like::s3::{Client, Content, Error};
use jepsen_like::scenario::{ColdStart, Load};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive, stream_for};
use runtime::task;
use runtime::time::{self, Instant};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub(crate) const BUCKET: &str = "loads";
/// As long as boto3 waits.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The longest pause after SlowDown; it is drawn.
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The longest stop or start of all nodes, and the pause between two looks.
const RESTART_MAX: Duration = Duration::from_secs(30);
const LOOK: Duration = Duration::from_millis(50);
/// Between the starts of two clients. At once, they would overflow a listener's backlog, and wait for TCP's retries.
const STAGGER: Duration = Duration::from_millis(1);
const LISTED_KEYS_MAX: usize = 1_000_000;

/// Runs `loads` from the clients' `machine`. Returns the violations, and each load's figures.
pub(crate) async fn run(
    cluster: Arc<Cluster>,
    judge: Arc<Judge>,
    machine: Machine,
    loads: Vec<Load>,
    seed: u64,
) -> (Vec<Violation>, Vec<(String, usize)>) {
    let (mut violations, mut tally, mut stored, mut previous) = (Vec::new(), Vec::new(), Vec::new(), None);
    for (number, load) in (1..).zip(loads) {
        let mut random = stream_for(seed, &format!("load {number}"), 0, 0);
        if let Some(how) = load.after
            && restart(&cluster, &judge, how, &mut random).await.is_none()
        {
            violations.push(Violation::new("answered-in-time", format!("before load {number}, not all nodes stop in time")));
            break;
        }
        let before = judge.reactions();
        let state = Mutex::new(State { random, written: Vec::new(), service: LoadOutcome::default() });
        let running = Arc::new(RunningLoad { load, stored: stored.clone(), begun: time::now(), state });
        machine.spawn(running.clone().run(cluster.clone())).await;
        stored.append(&mut running.state().written);
        let service = LoadOutcome { took: time::since(running.begun), ..std::mem::take(&mut running.state().service) };
        violations.extend(service.judge(number, &running.load, previous.as_ref(), &judge.reactions().since(&before)));
        tally.extend(service.figures().map(|(name, figure)| (format!("load {number} {name}"), figure)));
        previous = Some(service);
    }
    (violations, tally)
}

/// Restarts all machines with empty page caches. `None` if a node does not stop in time.
async fn restart(cluster: &Cluster, judge: &Judge, how: ColdStart, random: &mut ChaCha12Rng) -> Option<()> {
    for index in cluster.members() {
        if how == ColdStart::PowerCut { cluster.cut_power(index, random) } else { cluster.stop(index) }
    }
    let stopping = async {
        while !cluster.members().all(|index| cluster.machines[index].is_dead()) {
            time::sleep(LOOK).await;
        }
    };
    time::timeout(RESTART_MAX, stopping).await.ok()?;
    time::sleep(LOOK).await;
    for index in cluster.members() {
        cluster.machines[index].drives().iter().for_each(SimDrive::empty_cache);
        judge.before_start(index);
        cluster.machines[index].restart();
    }
    Some(())
}

struct RunningLoad {
    load: Load,
    /// The objects of earlier loads.
    stored: Vec<Content>,
    begun: Instant,
    state: Mutex<State>,
}

struct State {
    random: ChaCha12Rng,
    written: Vec<Content>,
    service: LoadOutcome,
}

#[derive(Clone, Copy)]
enum Request {
    Put(Content),
    Get(Content),
    List,
}

/// Draws the next request of one kind of client; `None` if there is nothing to ask for.
type Draw = fn(&RunningLoad, &mut ChaCha12Rng) -> Option<Request>;

impl RunningLoad {
    async fn run(self: Arc<Self>, cluster: Arc<Cluster>) {
        let kinds: [(usize, Draw); 3] = [
            (self.load.writers, |this, random| Some(Request::Put(Content::repeating(random.random(), this.load.object_bytes?)))),
            (self.load.readers, |this, random| this.stored.choose(random).copied().map(Request::Get)),
            (self.load.listers, |_, _| Some(Request::List)),
        ];
        let (gateways, mut clients) = (self.load.gateways.unwrap_or(cluster.machines.len()), Vec::new());
        for (count, draw) in kinds {
            for _ in 0..count {
                let client = cluster.client(clients.len() % gateways).with_timeout(TIMEOUT);
                clients.push(task::spawn(self.clone().work(client, draw)));
                time::sleep(STAGGER).await;
            }
        }
        for client in clients {
            client.await;
        }
    }

    /// One client. It ends at its first failure.
    async fn work(self: Arc<Self>, client: Client, draw: Draw) {
        for _ in 0..self.load.requests.unwrap_or(usize::MAX) {
            let is_in_time = self.load.lasts.is_none_or(|lasts| time::since(self.begun) < lasts);
            let Some(request) = draw(&self, &mut self.state().random).filter(|_| is_in_time) else { return };
            if let Err(error) = self.insist(&client, request).await {
                let verb = match request {
                    Request::Put(_) => "PUT",
                    Request::Get(_) => "GET",
                    Request::List => "LIST",
                };
                return self.state().service.failures.push(format!("a {verb}, {:.1?} into the load: {error}", time::since(self.begun)));
            }
            time::sleep(self.load.pause.unwrap_or_default()).await;
        }
    }

    /// Sends `request` and its retries. SlowDown is counted, and is no error.
    async fn insist(&self, client: &Client, request: Request) -> Result<(), Error> {
        for _ in 0..=self.load.retries {
            let sent = time::now();
            let mut outcome = self.send(client, request).await;
            // The wait for a starting node's port is part of the request's time.
            while matches!(outcome, Err(Error::Unsent(_))) && self.load.after.is_some() && time::since(self.begun) < RESTART_MAX {
                time::sleep(LOOK).await;
                outcome = self.send(client, request).await;
            }
            let backoff = {
                let State { random, service, .. } = &mut *self.state();
                service.longest = service.longest.max(time::since(sent));
                if !outcome.as_ref().is_err_and(|error| error.code() == Some("SlowDown")) {
                    return outcome.map(|()| service.served += 1);
                }
                service.slow_downs += 1;
                random.random_range(Duration::ZERO..BACKOFF_MAX)
            };
            time::sleep(backoff).await;
        }
        self.state().service.given_up += 1;
        Ok(())
    }

    async fn send(&self, client: &Client, request: Request) -> Result<(), Error> {
        match request {
            Request::Put(content) => client.put(BUCKET, &key(&content), content).await.map(|_| self.state().written.push(content)),
            Request::Get(content) => client.get_stream(BUCKET, &key(&content)).await?.verify(content).await,
            Request::List => {
                let listed: BTreeSet<String> = client.list_all(BUCKET, "", LISTED_KEYS_MAX).await?.into_iter().map(|row| row.key).collect();
                let missing = self.stored.iter().map(key).find(|key| !listed.contains(key));
                missing.map_or(Ok(()), |key| Err(Error::BadReply(format!("the listing lacks {key}"))))
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

fn key(content: &Content) -> String {
    format!("{:016x}", content.seed)
}
