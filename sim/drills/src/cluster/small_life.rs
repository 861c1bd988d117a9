//! The drill of a small store's ordinary life: one machine that is mostly off, with small drives that fill up and are pruned.
//!
//! Other runs shorten every delay and never switch a machine off for long, so they miss what only the real delays cause. Here the node has
//! production settings and no shrunk limits. A life is a list of *runs*, with hours or weeks between them that the simulator skips. The
//! first seeds are [fixed stories](stories), and the others [draw a life](drawn).
//!
//! Always holds: the judge sees only what the owner sees, which is S3 answers, `keepstone status` and the free space of the disks. The
//! owner runs only commands that the status prints. The life ends at its first violation.

mod chores;
mod concurrent;
mod drawn;
mod due;
mod ledger;
mod life;
mod review;
mod stories;
mod troubles;

use super::Store;
use due::{Due, FullRun};
use jepsen_like::s3::{Client, Error};
use jepsen_like::violation::Violation;
use ledger::Ledger;
use life::{DAY, Ending, HOUR, Life, MINUTE, Run};
use node_operator::operator::Operator;
use protocol::BlobId;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Machine, SimDrive};
use runtime::time::{Instant, now, since, sleep, timeout, wall_ms};
use sim::cluster::{Cluster, Outsider, Site};
use sim::plan::{Knobs, Shape};
use std::collections::BTreeSet;
use std::time::Duration;

/// Acknowledged objects read back, and neither a lock nor an object ends early.
const KEPT: &str = "kept-as-acknowledged";
/// A write is refused for lack of space only if live data leaves no room. Deleting and pruning work even then.
const ROOM: &str = "refused-only-when-full";
/// What is due is done within two full runs.
const DUE: &str = "due-work-is-done";
/// With a right clock and sound drives, the store serves and is well without a command.
const WELL: &str = "well-without-commands";
/// The status is not well while one kind of request keeps failing.
const HONEST: &str = "not-well-while-failing";

/// As `keepstone server` founds a store.
const PARTITIONS: u16 = 4;
/// A run of this length is *full*: the store must get on with its periodic work in it.
const FULL_RUN: Duration = Duration::from_mins(10);
/// A request is repeated for this long. A write may wait three minutes for space that is on its way back.
const PATIENCE: Duration = Duration::from_mins(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A longer stop needs `keepstone clock accept`.
const STOP_MAX: Duration = DAY.saturating_mul(30);

type Judged<T = ()> = Result<T, Violation>;

/// A life in progress.
struct LifeTrial {
    store: Store,
    /// The machine of the owner's programs. It shares the node's clock and sleep, as if they were one.
    clients: Machine,
    /// Both are made anew at each start: their connections would lead to a process that has ended.
    client: Client,
    operator: Operator,
    ledger: Ledger,
    buckets: BTreeSet<&'static str>,
    has_time_server: bool,
    connections: usize,
    clock_offset_ms: i64,
    /// By how much the present clock may end locks and objects early, as the manual admits.
    early_ms: u64,
    /// The latest date that a clock has shown which was fast by under 30 days.
    fast_reading_ms: u64,
    /// The clock was wrong or a stop was too long, and cluster time has not had to catch up yet.
    is_time_upset: bool,
    /// Since the upset, the status has shown no doubt about the right clock. The owner accepts nothing from then on.
    catching_up: Option<Due>,
    /// A drive fails now.
    is_drive_failing: bool,
    /// The drives work again, and the status has not been well since.
    healing: Option<Due>,
    /// The blobs of the object that no client reads.
    archive: Vec<BlobId>,
    /// One of them has rot that the status has not reported yet.
    hidden_rot: Option<Due>,
    next_look: Instant,
    run_begun: Instant,
    unwell_since: Option<Instant>,
    /// A disk was seen full since the last look at the status. A refused upload fills it only for moments, and the status lags a little.
    was_full: bool,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Vec<Violation> {
    let life = stories::of_seed(seed).unwrap_or_else(|| drawn::life(&mut random));
    let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: life.drives, scheme: life.scheme() };
    let consensus = consensus::Settings::default();
    let knobs = Knobs {
        partitions: PARTITIONS,
        drive_bytes: life.drive_bytes,
        segment_bytes: consensus.segment_bytes,
        cache_bytes: consensus.cache_bytes,
        mark_interval: consensus.mark_interval,
        ..Knobs::usual(&shape)
    };
    let cluster = Cluster::start_at(Site::Drill, seed, &shape, &knobs);
    cluster.give_state_folder(0);
    // As on ext4 and XFS. Otherwise the store takes its own holes for waste.
    cluster.machines[0].drives().iter().for_each(SimDrive::tell_allocation);
    let clients = Machine::start("small-life-drill", Outsider::StoreDrill.address(), Vec::new(), std::future::pending::<()>);
    let machines = [cluster.machines[0].clone(), clients.clone()];
    let own = clients.clone();
    let judged = clients.spawn(async move { LifeTrial::new(Store { cluster, random }, own, &life).live(&life).await }).await;
    super::end_machines(&machines, judged).await.err().into_iter().collect()
}

impl LifeTrial {
    fn new(store: Store, clients: Machine, life: &Life) -> LifeTrial {
        LifeTrial {
            client: store.cluster.client(0).with_timeout(REQUEST_TIMEOUT),
            operator: store.cluster.operator(),
            ledger: Ledger::new(life.drive_bytes, life.scheme()),
            store,
            clients,
            buckets: BTreeSet::new(),
            has_time_server: life.has_time_server,
            connections: life.connections,
            clock_offset_ms: 0,
            early_ms: 0,
            fast_reading_ms: 0,
            is_time_upset: false,
            catching_up: None,
            is_drive_failing: false,
            healing: None,
            archive: Vec::new(),
            hidden_rot: None,
            next_look: now(),
            run_begun: now(),
            unwell_since: None,
            was_full: false,
        }
    }

    async fn live(mut self, life: &Life) -> Judged {
        tracing::info!(%life, "a life begins");
        let founded_ms = self.true_ms();
        let mut stop = Duration::ZERO;
        for (number, run) in life.runs.iter().enumerate() {
            let day = (self.true_ms() - founded_ms) / DAY.as_millis() as u64;
            tracing::info!(number, day, free_mib = self.least_free_bytes() >> 20, ?run, "a run begins");
            let in_context = |found: Violation| Violation { text: format!("{life}, run {number} on day {day}: {}", found.text), ..found };
            self.go_through(run, stop).await.map_err(in_context)?;
            stop = run.then_off;
        }
        self.start_if_off();
        self.read_everything().await.map_err(|found| Violation { text: format!("{life}, in the end: {}", found.text), ..found })
    }

    /// One run, from its start after a `stop` to the end of the next stop.
    async fn go_through(&mut self, run: &Run, stop: Duration) -> Judged {
        if stop > STOP_MAX {
            self.upset_time();
        }
        self.set_clock_for(run);
        self.start_if_off();
        let begun = now();
        let began_ms = self.true_ms();
        self.unwell_since = None;
        self.next_look = begun;
        self.run_begun = begun;

        self.create_bucket(chores::BACKUPS).await?;
        self.review().await?;
        if let Some(trouble) = run.trouble {
            self.suffer(trouble).await?;
        }
        for chore in &run.chores {
            self.carry_out(*chore).await?;
        }
        self.idle(run.lasts.saturating_sub(since(begun))).await?;

        self.look_at_status().await?;
        if !self.is_drive_failing {
            // Cluster time follows a former run's clock only from an hour later on. So a quick restart adds nothing to the run before it.
            if run.lasts >= FULL_RUN && stop >= HOUR && self.clock_offset_ms == 0 {
                let follows_fast_clock = began_ms < self.fast_reading_ms;
                self.note_full_run(&FullRun { began_ms, ended_ms: self.true_ms(), follows_fast_clock });
            }
            self.review().await?;
            self.demand_due_work()?;
        }
        self.end(run).await
    }

    /// Ends the run, perhaps amid an upload, and skips the time until the next.
    async fn end(&mut self, run: &Run) -> Judged {
        let upload = match run.amid_upload {
            Some(upload) => Some(self.begin_upload(upload).await),
            None => None,
        };
        if (1..=STOP_MAX.as_millis() as i64).contains(&self.clock_offset_ms) {
            self.fast_reading_ms = wall_ms();
        }
        match run.ending {
            Ending::Stop => {
                self.store.cluster.stop(0);
                let deadline = now() + MINUTE;
                while !self.machine().is_dead() {
                    require(now() < deadline, WELL, || "the node does not stop within a minute".to_owned())?;
                    sleep(RETRY_PAUSE / 10).await;
                }
            }
            Ending::Pause => {}
            Ending::Kill => self.machine().kill(),
            Ending::PowerCut => self.store.cluster.cut_power(0, &mut self.store.random),
            Ending::Suspension => side::suspend(&[self.machine().clone(), self.clients.clone()], run.then_off),
        }
        if let Some((key, content, answer)) = upload {
            // After a suspension the upload goes on. Otherwise only an answer that was already sent can still come.
            let wait = if run.ending == Ending::Suspension { REQUEST_TIMEOUT } else { RETRY_PAUSE };
            match timeout(wait, answer).await {
                Ok(Ok(_)) => self.ledger.add(chores::BACKUPS, key, content, None),
                _ => self.ledger.add_cut_upload(chores::BACKUPS, key, content, self.true_ms()),
            }
        }
        if run.ending != Ending::Suspension {
            side::step_calendar(run.then_off);
            self.mend_drives();
        }
        Ok(())
    }

    fn start_if_off(&mut self) {
        if self.machine().is_dead() {
            self.machine().restart();
            self.client = self.store.cluster.client(0).with_timeout(REQUEST_TIMEOUT);
            self.operator = self.store.cluster.operator();
        }
    }

    /// Sends no request for so long, and watches the status.
    async fn idle(&mut self, span: Duration) -> Judged {
        let end = now() + span;
        while now() < end {
            runtime::time::sleep_until(end.min(self.next_look)).await;
            self.look_at_status_if_due().await?;
        }
        Ok(())
    }

    /// Repeats a request as SDKs do, until it has a final answer or [`PATIENCE`] is over. They do not repeat a 507.
    async fn insist<T, F>(&mut self, request: impl Fn(Client) -> F) -> Judged<Result<T, Error>>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let deadline = now() + PATIENCE;
        loop {
            let outcome = request(self.client.clone()).await;
            self.was_full |= self.is_full();
            match outcome {
                Err(error) if is_passing(&error) && now() < deadline => tracing::debug!(%error, "a request is repeated"),
                outcome => return Ok(outcome),
            }
            sleep(RETRY_PAUSE).await;
            self.look_at_status_if_due().await?;
        }
    }

    /// [`LifeTrial::insist`] for a request that must succeed.
    async fn served<T, F>(&mut self, what: &str, request: impl Fn(Client) -> F) -> Judged<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.insist(request).await?.map_err(|error| unserved(what, &error))
    }

    fn true_ms(&self) -> u64 {
        wall_ms().saturating_add_signed(-self.clock_offset_ms)
    }

    fn machine(&self) -> &Machine {
        &self.store.cluster.machines[0]
    }

    fn is_full(&self) -> bool {
        self.least_free_bytes() < self.ledger.kept_free_bytes()
    }

    /// What `df` shows for the fullest disk that works.
    fn least_free_bytes(&self) -> u64 {
        let free_bytes = |drive: &SimDrive| drive.inspect().space().ok().map(|space| space.free);
        self.machine().drives().iter().filter_map(free_bytes).min().unwrap_or(0)
    }
}

fn is_passing(error: &Error) -> bool {
    match error {
        Error::Refused { status, .. } => *status >= 500 && *status != 507,
        Error::Unsent(_) | Error::Unknown(_) => true,
        Error::BadReply(_) | Error::WrongBytes(_) => false,
    }
}

/// The violation for a request that should have succeeded, under the check that its `error` concerns.
fn unserved(what: &str, error: &Error) -> Violation {
    let check = match error {
        Error::WrongBytes(_) | Error::Refused { status: 404, .. } => KEPT,
        Error::Refused { status, code, .. } if *status == 507 || code == "SlowDown" => ROOM,
        _ => WELL,
    };
    Violation::new(check, format!("{what} fails: {error}"))
}

fn require(holds: bool, check: &str, text: impl FnOnce() -> String) -> Judged {
    holds.ok_or_else(|| Violation::new(check, text()))
}
