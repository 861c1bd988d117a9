//! Background jobs of a node: the work that no client waits for, and whose end no client would notice.
//!
//! Many machines run for only minutes a day, and a job that sleeps for an hour would never run on them. So pauses between rounds start
//! short and grow with the uptime: see [`pause_by_uptime`]. A resume from a suspension counts as a start.
//!
//! Always holds: no panic of a job goes unseen. It is recorded in the job's [`JobStatus`], and then either the job starts again or
//! [`Jobs::fatal_panic`] tells the node's owner to end the process.

mod progress;

pub use progress::OverdueWork;

use crate::sync::{Notify, watch};
use crate::task::{self, Task};
use crate::time::{Backoff, Instant, now, poll_length, since, sleep};
use futures::FutureExt;
use progress::JobProgress;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A short uptime cuts no pause below this.
const UPTIME_PAUSE_MIN: Duration = Duration::from_secs(60);
/// The pauses before a job starts again after a panic. They begin anew after a run that lasted longer than the longest.
const RESTART_PAUSE_MAX: Duration = Duration::from_mins(5);
const RESTART_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), RESTART_PAUSE_MAX);
/// A job keeps failing once it has failed this often in a row, and for [`PATIENCE`]. Elections and restarts take less.
const FAILURES_MIN: u64 = 3;
const PATIENCE: Duration = Duration::from_mins(10);
/// A panic counts as a problem for this long, so that one of a daily job is not hidden between its rounds.
const PANIC_SHOWN: Duration = Duration::from_hours(24);
/// Longer texts of errors and panics are cut.
const TEXT_CHARS_MAX: usize = 200;

/// Why a round of a job failed.
pub type RoundFailure = Box<dyn std::error::Error + Send + Sync>;

/// All jobs of one node; cheap to clone. A node's are at [`Rpc::jobs`](crate::rpc::Rpc::jobs), which all its parts share.
#[derive(Clone, Default)]
pub struct Jobs {
    records: Arc<Mutex<BTreeMap<&'static str, JobRecord>>>,
    fatal: watch::Sender<Option<String>>,
}

/// One named job; cheap to clone. All tasks of that name share one [`JobStatus`].
#[derive(Clone)]
pub struct Job {
    name: &'static str,
    jobs: Jobs,
}

/// When the rounds of a job run.
#[derive(Clone, Copy, Debug)]
pub struct JobPace {
    pause: Duration,
    rest: u32,
    begins_at_once: bool,
    patience: Duration,
}

/// How a job fares. Ages are in seconds.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobStatus {
    pub name: String,
    /// The usual pause between two rounds, for a job that has a fixed pace. Pauses are [shorter](pause_by_uptime) after a start.
    pub pause_ms: Option<u64>,
    /// Since the last round that succeeded, or found nothing to do. `None` before the first, and for a job without rounds.
    pub success_age_s: Option<u64>,
    /// Why the last failed round failed, even if later ones succeeded.
    pub last_error: Option<String>,
    /// For how long all rounds have failed. `None` until that is at least three rounds and 10 minutes.
    pub failing_s: Option<u64>,
    /// Since the node started.
    pub panics: u64,
    /// The message of the last panic, if that was within a day.
    pub recent_panic: Option<String>,
    /// For how long its round has hung, its rounds have skipped work, or its work has been far overdue. `None` until that is 15 minutes
    /// of running time.
    pub stalled_s: Option<u64>,
    /// Why it is stalled.
    pub stall_reason: Option<String>,
}

#[derive(Default)]
struct JobRecord {
    pace: Option<JobPace>,
    succeeded: Option<Instant>,
    last_error: Option<String>,
    /// When the first of the failures in a row was, and how many they are.
    failures: Option<(Instant, u64)>,
    panics: u64,
    last_panic: Option<(Instant, String)>,
    progress: JobProgress,
}

/// A pause between two rounds that has begun. Its length [follows the uptime](pause_by_uptime), and it ends a minute after a resume.
#[derive(Clone, Copy, Debug)]
pub struct JobPause {
    began: Instant,
    length: Duration,
    rest: Duration,
}

/// The pause to take between two rounds of periodic work: `wanted`, but no longer than this process has been running, or than a minute if
/// it has run for less. An hourly job thus runs 1, 2, 4, 8, 16, 32 and 64 minutes after a start, and hourly from then on. One of the early
/// rounds comes after whatever the job must wait for at a start, so the job need not know what that is.
///
/// Never use it for a delay that protects running reads or slow writers. Those may be on other nodes, which have run for longer.
pub fn pause_by_uptime(wanted: Duration) -> Duration {
    capped_pause(wanted, crate::side::uptime())
}

fn capped_pause(wanted: Duration, uptime: Duration) -> Duration {
    wanted.min(uptime.max(UPTIME_PAUSE_MIN))
}

impl JobPause {
    /// Begins a pause of `wanted`, or [less](pause_by_uptime).
    pub fn begin(wanted: Duration) -> JobPause {
        let length = pause_by_uptime(wanted);
        JobPause { began: now(), length, rest: Duration::ZERO }
    }

    /// It lasts at least `rest`, whatever the uptime. That bounds the share of time that the work takes.
    pub fn at_least(self, rest: Duration) -> JobPause {
        JobPause { rest, ..self }
    }

    pub fn is_over(&self) -> bool {
        self.left().is_zero()
    }

    pub async fn wait(self) {
        loop {
            // A resume wakes no timer, so a long pause looks for one now and then.
            sleep(self.left().min(UPTIME_PAUSE_MIN)).await;
            if self.is_over() {
                return;
            }
        }
    }

    /// As [`wait`](Self::wait). Once `wake` is notified, the pause lasts only for `shortest`, or for its rest if that is longer.
    async fn wait_or_wake(self, wake: &Notify, shortest: Duration) {
        let earliest = self.began + self.rest.max(shortest);
        let woken = async {
            wake.notified().await;
            sleep(earliest.saturating_duration_since(now())).await;
        };
        crate::select! {
            () = self.wait() => {}
            () = woken => {}
        }
    }

    fn left(&self) -> Duration {
        let lasted = since(self.began);
        let uptime = crate::side::uptime();
        let mut left = self.length.saturating_sub(lasted);
        // Only a resume makes the uptime shorter than the pause has lasted. The next round then comes as it does after a start.
        if uptime < lasted {
            left = left.min(UPTIME_PAUSE_MIN.saturating_sub(uptime));
        }
        left.max(self.rest.saturating_sub(lasted))
    }
}

impl JobPace {
    /// A pause of `pause` before each round, or [less](pause_by_uptime) while the process has not run for that long. Like a
    /// [`poll_pause`](crate::time::poll_pause), it varies a little so that jobs wake together.
    pub const fn every(pause: Duration) -> JobPace {
        JobPace { pause, rest: 0, begins_at_once: false, patience: PATIENCE }
    }

    /// No pause before the first round.
    pub const fn at_once(self) -> JobPace {
        JobPace { begins_at_once: true, ..self }
    }

    /// A pause is also at least `rest` times as long as the round before it.
    pub const fn resting(self, rest: u32) -> JobPace {
        JobPace { rest, ..self }
    }

    /// Rounds may fail for this long, in place of 10 minutes, before the job counts as failing.
    pub const fn tolerating(self, patience: Duration) -> JobPace {
        JobPace { patience, ..self }
    }
}

impl Jobs {
    /// The job of this name. It is listed from now on.
    pub fn job(&self, name: &'static str) -> Job {
        self.records().entry(name).or_default();
        Job { name, jobs: self.clone() }
    }

    /// In the order of their names.
    pub fn statuses(&self) -> Vec<JobStatus> {
        self.records().iter().map(|(name, record)| record.status(name)).collect()
    }

    /// Waits until a [vital](Job::spawn_vital) job has panicked, and says which. The caller must then end the process.
    pub async fn fatal_panic(&self) -> String {
        let mut fatal = self.fatal.subscribe();
        let said = fatal.wait_for(Option::is_some).await.expect("the sender is held here");
        said.clone().expect("waited for")
    }

    fn records(&self) -> MutexGuard<'_, BTreeMap<&'static str, JobRecord>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Job {
    /// Runs rounds for ever. `Memory` is what a round leaves to the next; a panic resets it.
    ///
    /// A round that may last for minutes [reports its pages](Self::note_page), or the job counts as stalled.
    ///
    /// Pass an `async move` closure that owns what it uses: the compiler cannot prove that one which borrows is `Send`.
    pub async fn repeat<Memory: Default>(self, pace: JobPace, round: impl AsyncFnMut(&mut Memory) -> Result<(), RoundFailure>) {
        self.repeat_with_wake(pace, None, round).await;
    }

    /// As [`repeat`](Self::repeat), but a notification of `wake` ends a pause early. The pause still lasts as long as the round before it,
    /// so that a job which is woken all the time works for at most half of it.
    pub async fn repeat_with_wake<Memory: Default>(
        self,
        pace: JobPace,
        wake: Option<&Notify>,
        mut round: impl AsyncFnMut(&mut Memory) -> Result<(), RoundFailure>,
    ) {
        self.edit(|record| record.pace = Some(pace));
        let (mut memory, mut restarts) = (Memory::default(), RESTART_PAUSES);
        if !pace.begins_at_once {
            JobPause::begin(pace.pause).wait().await;
        }
        loop {
            let begun = now();
            let running = self.edit(|record| record.progress.begin_round(begun));
            let outcome = self.guard(round(&mut memory)).await;
            drop(running);
            let mut rest = since(begun) * pace.rest;
            match outcome {
                Ok(outcome) => {
                    restarts.reset();
                    self.note(outcome);
                }
                Err(_) => (memory, rest) = (Memory::default(), rest.max(restarts.next_pause())),
            }
            // The uptime caps it first, as a configured pause may be too long to add to the clock.
            let pause = JobPause::begin(poll_length(pause_by_uptime(pace.pause))).at_least(rest);
            match wake {
                None => pause.wait().await,
                Some(wake) => pause.wait_or_wake(wake, since(begun)).await,
            }
        }
    }

    /// Runs what `start` returns to its end, and starts it again after a panic. For work with a pace of its own, which reports its
    /// rounds by [`note`](Self::note).
    pub async fn keep<F: Future<Output = ()>>(self, mut start: impl FnMut() -> F) {
        let mut restarts = RESTART_PAUSES;
        loop {
            let begun = now();
            if self.guard(start()).await.is_ok() {
                return;
            }
            if since(begun) > RESTART_PAUSE_MAX {
                restarts.reset();
            }
            sleep(restarts.next_pause()).await;
        }
    }

    /// Starts a part of the job whose holder starts it again once it [has ended](Task::is_finished). After a panic it ends a second later.
    pub fn spawn_part(&self, part: impl Future<Output = ()> + Send + 'static) -> Task<()> {
        let job = self.clone();
        task::spawn(async move {
            if job.guard(part).await.is_err() {
                sleep(RESTART_PAUSES.nth_pause(0)).await;
            }
        })
    }

    /// Starts work that the node cannot do without, and that cannot start again by itself. A panic is [fatal](Jobs::fatal_panic).
    /// `work` may be a task that runs already.
    pub fn spawn_vital(self, work: impl Future<Output = ()> + Send + 'static) -> Task<()> {
        task::spawn(async move {
            if let Err(message) = self.guard(work).await {
                let name = self.name;
                self.jobs.fatal.send_replace(Some(format!(
                    "the job {name} panicked ({message}), so this node stops. Acknowledged writes are durable. Start the node again, and report this bug with its log"
                )));
            }
        })
    }

    /// Records how a round ended.
    pub fn note<E: std::fmt::Display>(&self, outcome: Result<(), E>) {
        let has_succeeded = self.edit(|record| record.progress.end_round(outcome.is_ok(), now()));
        let Err(error) = outcome.map_err(|error| shortened(&error.to_string())) else {
            return self.edit(|record| {
                record.succeeded = has_succeeded.then(now).or(record.succeeded);
                record.failures = None;
            });
        };
        tracing::debug!(job = self.name, error, "a round of a background job failed; it will be retried");
        self.edit(|record| {
            record.failures.get_or_insert((now(), 0)).1 += 1;
            record.last_error = Some(error);
        });
    }

    /// Records a round that succeeded, or found nothing to do.
    pub fn note_success(&self) {
        self.note(Ok::<(), RoundFailure>(()));
    }

    /// Records that a long round has finished one more page of its work.
    pub fn note_page(&self) {
        self.edit(|record| record.progress.note_page(now()));
    }

    /// Records that the running round leaves work undone, and why. It then counts neither as a success nor as a failure.
    ///
    /// Do not call it for a wait that clients can prolong, such as for a running read.
    pub fn note_skipped(&self, reason: impl std::fmt::Display) {
        let reason = shortened(&reason.to_string());
        self.edit(|record| record.progress.note_skipped(reason));
    }

    /// Records that work is far overdue by a stored date, until the result is dropped. Successful rounds do not change that.
    pub fn note_overdue(&self, reason: &str) -> OverdueWork {
        self.edit(|record| record.progress.note_overdue(shortened(reason), now()))
    }

    /// The output of `work`, or the message of its panic.
    async fn guard<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        crate::side::on_behalf(self.name, AssertUnwindSafe(work).catch_unwind()).await.map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            let message = shortened(text.unwrap_or("no message"));
            tracing::error!(job = self.name, panic = message, "a background job panicked: report this bug");
            self.edit(|record| (record.panics, record.last_panic) = (record.panics + 1, Some((now(), message.clone()))));
            message
        })
    }

    fn edit<T>(&self, edit: impl FnOnce(&mut JobRecord) -> T) -> T {
        edit(self.jobs.records().entry(self.name).or_default())
    }
}

impl JobRecord {
    fn status(&self, name: &str) -> JobStatus {
        let patience = self.pace.map_or(PATIENCE, |pace| pace.patience);
        let failing = self.failures.filter(|(first, failures)| *failures >= FAILURES_MIN && since(*first) >= patience);
        let (stalled_for, stall_reason) = self.progress.stall(now()).unzip();
        JobStatus {
            stalled_s: stalled_for.map(|lasted| lasted.as_secs()),
            stall_reason,
            name: name.to_owned(),
            pause_ms: self.pace.map(|pace| u64::try_from(pace.pause.as_millis()).unwrap_or(u64::MAX)),
            success_age_s: self.succeeded.map(|at| since(at).as_secs()),
            last_error: self.last_error.clone(),
            failing_s: failing.map(|(first, _)| since(first).as_secs()),
            panics: self.panics,
            recent_panic: self.last_panic.as_ref().filter(|(at, _)| since(*at) < PANIC_SHOWN).map(|(_, message)| message.clone()),
        }
    }
}

/// One line, without control characters: an error may quote a user's key.
fn shortened(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use crate::process::block_on;
    use crate::sync::channel;

    const QUICK: JobPace = JobPace::every(Duration::from_millis(1));

    #[test]
    fn an_hourly_job_runs_six_times_in_its_first_hour_and_a_quick_one_keeps_its_pace() {
        let rounds_s = |wanted_s| {
            let next = |uptime: &Duration| Some(*uptime + capped_pause(Duration::from_secs(wanted_s), *uptime));
            Vec::from_iter(std::iter::successors(Some(Duration::ZERO), next).skip(1).take(9).map(|uptime| uptime.as_secs()))
        };
        assert_eq!(rounds_s(3600), [1, 2, 4, 8, 16, 32, 64, 124, 184].map(|minutes| minutes * 60));
        assert_eq!(rounds_s(15), [15, 30, 45, 60, 75, 90, 105, 120, 135]);
    }

    #[test]
    fn a_job_starts_again_after_a_panic_without_its_memory() {
        block_on(async {
            let (jobs, (rounds, mut seen)) = (Jobs::default(), channel(1));
            let _job = task::spawn(jobs.job("count").repeat(QUICK, async move |count: &mut u32| {
                *count += 1;
                rounds.send(*count).await?;
                assert!(*count < 2, "too\nmany");
                Ok(())
            }));
            for expected in [1, 2, 1] {
                assert_eq!(seen.recv().await, Some(expected));
            }
            assert_eq!(jobs.statuses()[0].recent_panic.as_deref(), Some("too many"));

            let mut starts = 0;
            let start = || {
                starts += 1;
                async move { assert!(starts > 1) }
            };
            jobs.job("once").keep(start).await;
            jobs.job("once").spawn_part(async { panic!("a part") }).await;
            assert_eq!((starts, jobs.statuses()[1].panics), (2, 2));
            assert_eq!(jobs.fatal_panic().now_or_never(), None);
        });
    }

    #[test]
    fn a_job_is_failing_after_three_rounds_and_its_patience_until_one_succeeds() {
        block_on(async {
            let jobs = Jobs::default();
            let (hasty, patient) = (jobs.job("hasty"), jobs.job("patient"));
            hasty.edit(|record| record.pace = Some(QUICK.tolerating(Duration::ZERO)));
            let failing = || jobs.statuses().iter().map(|job| job.failing_s.is_some()).collect::<Vec<_>>();
            for is_failing in [false, false, true] {
                hasty.note(Err("no quorum"));
                patient.note(Err("no quorum"));
                assert_eq!(failing(), [is_failing, false]);
            }
            hasty.note_success();
            assert_eq!((failing(), jobs.statuses()[0].last_error.as_deref()), (vec![false, false], Some("no quorum")));
        });
    }

    #[test]
    fn a_round_that_skips_its_work_is_neither_a_success_nor_a_failure() {
        let jobs = Jobs::default();
        let job = jobs.job("waiting");
        job.note_skipped("deletions wait");
        job.note_success();
        assert_eq!(jobs.statuses(), [JobStatus { name: "waiting".to_owned(), ..JobStatus::default() }]);
        job.note_success();
        assert!(jobs.statuses()[0].success_age_s.is_some());
    }

    #[test]
    fn the_panic_of_a_vital_task_is_fatal() {
        block_on(async {
            let jobs = Jobs::default();
            let _job = jobs.job("heart").spawn_vital(task::spawn(async { panic!("skipped a beat") }));
            let said = jobs.fatal_panic().await;
            assert!(said.contains("the job heart panicked") && said.contains("skipped a beat"), "{said}");
        });
    }
}
