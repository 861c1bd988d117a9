//! [`TransientFaults`]: faults that begin inside an operator's command, or while a store comes back from a disaster.
//!
//! Most commands take milliseconds, so a fault at a drawn time almost never begins inside one. Here a fault begins at a drawn *step* of the
//! command, which is a wake-up of its future: an answer has arrived, and the command has not acted on it yet. A long command first spends
//! many steps on waiting and looking, so half of the draws count from one of its [progress] lines. Further faults may begin while the first
//! one lasts. None of them destroys anything that was durable, so a drill need not know of them to judge what is kept.
//!
//! Always holds:
//! - When a method returns, its faults are healed and the store has had time to notice. Dropping the future heals them at once, except
//!   that a late drive stays late for its drawn time.
//! - Faults excuse a failure, but never a wrong answer. An attempt that no fault has met counts as it is.
//! - It draws from streams of its own, so a seed gives a drill the same case with and without these faults.

mod effect;

pub use effect::TransientFault;

use crate::cluster::Cluster;
use effect::Targets;
use futures::future::{BoxFuture, join, poll_fn};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, SimDrive};
use runtime::time::sleep;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

/// A fault lasts between half and all of one of these. They lie on both sides of an election, a call's deadline, the lease of a restore
/// and the minute after which a mirror fails over.
const SPANS_S: [u64; 12] = [1, 1, 3, 3, 3, 8, 8, 8, 20, 20, 30, 80];
/// The spans that leave a scenario's commands the time that its checks allow them.
const SHORT_SPANS_S: [u64; 3] = [1, 3, 6];
/// Enough for a node to start, for an election, and for nodes to dial each other again.
const SETTLE: Duration = Duration::from_secs(12);
/// The attempts of one command that faults strike. The next one runs without any.
const DISTURBED_ATTEMPTS_MAX: u32 = 3;
const FAULTS_IN_AN_ATTEMPT_MAX: u32 = 3;
/// Commands take from two steps to several hundred, so each power of two up to this one is as likely to be the scale.
const STEP_BITS_MAX: u32 = 8;
/// The same for the steps after a line of progress.
const LINE_STEP_BITS_MAX: u32 = 3;
/// A failover reports about 4 lines, a restore 13, and `recover` some more.
const LINES_MAX: [u64; 3] = [4, 12, 20];
/// The longest time from one fault after a disaster to the next.
const GAP_MAX: Duration = Duration::from_secs(16);

/// The numbers of faults that have begun in this simulation, and of those from which the store has had time to recover.
static BEGUN: AtomicU64 = AtomicU64::new(0);
static SETTLED: AtomicU64 = AtomicU64::new(0);
/// The number of lines that commands have reported.
static LINES: AtomicU64 = AtomicU64::new(0);

/// Give this to a command that reports its progress. It logs the line, and lets faults strike in the phase that follows.
pub fn progress(line: &str) {
    tracing::info!(line, "a command reports");
    LINES.fetch_add(1, Ordering::Relaxed);
}

/// The faults of one command or one disaster. Use it on the operator's machine.
pub struct TransientFaults {
    targets: Targets,
    kinds: Vec<TransientFault>,
    spans_s: &'static [u64],
    settle: Duration,
    random: Mutex<ChaCha12Rng>,
    disturbed_attempts: AtomicU32,
}

impl TransientFaults {
    /// The kinds that the cluster's seed has drawn. One seed in three has none, so that a drill's own timing is tried too.
    pub fn drawn(cluster: &Cluster) -> TransientFaults {
        // The fixed sweep gives all drills the same seed, so their shapes must make the difference.
        let nodes = cluster.machines.len();
        let drives = cluster.machines[0].drives().len();
        let mut of_seed = side::stream_for(cluster.seed(), "kinds of transient faults", nodes as u64, drives as u64);
        let is_calm = of_seed.random_ratio(1, 3);
        let kinds = TransientFault::ALL.into_iter().filter(|_| !is_calm && of_seed.random()).collect();
        TransientFaults::new(cluster, kinds, &SPANS_S, SETTLE)
    }

    /// For a run with a plan, which has spent the fault budget of the nodes: only the operator's process and its links are struck.
    pub fn of_the_operator(cluster: &Cluster) -> TransientFaults {
        use TransientFault::*;
        let kinds = vec![Interruption, Interruption, Interruption, CommandPause, OperatorCut, OperatorCut];
        TransientFaults::new(cluster, kinds, &SHORT_SPANS_S, Duration::ZERO)
    }

    fn new(cluster: &Cluster, kinds: Vec<TransientFault>, spans_s: &'static [u64], settle: Duration) -> TransientFaults {
        let random = Mutex::new(cluster.next_stream("transient faults"));
        TransientFaults { targets: Targets::of(cluster), kinds, spans_s, settle, random, disturbed_attempts: AtomicU32::new(0) }
    }

    /// Draws these `kinds` too, under every seed.
    pub fn with(mut self, kinds: &[TransientFault]) -> TransientFaults {
        self.kinds.extend(kinds);
        self
    }

    /// Never draws these `kinds`.
    pub fn without(mut self, kinds: &[TransientFault]) -> TransientFaults {
        self.kinds.retain(|kind| !kinds.contains(kind));
        self
    }

    /// Most faults then strike `disk` or its machine.
    pub fn aimed_at(mut self, disk: Option<&SimDrive>) -> TransientFaults {
        self.targets.aim_at(disk);
        self
    }

    /// Of all nodes, only the machine `index` is struck.
    pub fn confined_to(mut self, index: usize) -> TransientFaults {
        self.targets.confine_to(index);
        self.without(&[TransientFault::Blackout])
    }

    /// Runs a command that is safe to repeat. Returns its first success, or the result of the first attempt that no fault has met. So a
    /// command that must refuse is judged too: it may not succeed under faults, and it gives its reason without them.
    pub async fn command<T, E, F: Future<Output = Result<T, E>>>(&self, run: impl Fn() -> F) -> Result<T, E> {
        loop {
            let watch = FaultWatch::begin();
            match self.attempt(Box::pin(run()), Some(Box::pin(run()))).await {
                Some(outcome) if outcome.is_ok() || !watch.has_met_faults() => return outcome,
                // Another caller's faults can make each attempt fail at once.
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Runs `command` once. `rival` is the same command, for [`TransientFault::Rival`]. `None` if the command was interrupted.
    pub async fn attempt<T, E, F>(&self, mut command: F, mut rival: Option<F>) -> Option<Result<T, E>>
    where
        F: Future<Output = Result<T, E>> + Unpin,
    {
        let mut random = self.branch();
        let may_strike = !self.kinds.is_empty() && self.disturbed_attempts.load(Ordering::Relaxed) < DISTURBED_ATTEMPTS_MAX;
        if !may_strike || random.random_ratio(1, 5) {
            return Some(command.await);
        }
        let lines_max = *LINES_MAX.choose(&mut random).expect("there are some");
        let lines = if random.random() { random.random_range(1..=lines_max) } else { 0 };
        let due = LINES.load(Ordering::Relaxed) + lines;
        if let Some(outcome) = advance_until(&mut command, || LINES.load(Ordering::Relaxed) >= due).await {
            return Some(outcome);
        }
        let scale = 1_u32 << random.random_range(0..=if lines > 0 { LINE_STEP_BITS_MAX } else { STEP_BITS_MAX });
        let mut storm = Storm::default();
        let mut left = random.random_range(1..=FAULTS_IN_AN_ATTEMPT_MAX);
        let outcome = loop {
            if left == 0 {
                break Some(storm.beside(&mut command).await);
            }
            left -= 1;
            // Before its first step, a command has not begun.
            let steps = random.random_range(u32::from(lines == 0)..=scale);
            if let Some(outcome) = storm.beside(advance(&mut command, steps)).await {
                break Some(outcome);
            }
            let kind = *self.kinds.choose(&mut random).expect("checked above");
            let lasts = self.draw_span(&mut random);
            tracing::info!(?kind, lines, steps, ?lasts, "a transient fault strikes inside a command");
            side::probe("transient-fault-in-a-command");
            if lines > 0 {
                side::probe("transient-fault-after-progress");
            }
            storm.begin(kind, self.targets.strike(kind, lasts, &mut random));
            if kind == TransientFault::Interruption {
                break None;
            }
            // The command stands still because nothing polls it. Its connections stay open, as under SIGSTOP.
            if let Some(rival) = rival.take_if(|_| kind == TransientFault::Rival) {
                let resumed = async {
                    sleep(lasts).await;
                    (&mut command).await
                };
                let (first, second) = storm.beside(join(resumed, rival)).await;
                break Some(second.or(first));
            }
            if kind.strikes_the_command() {
                storm.beside(sleep(lasts)).await;
            }
        };
        drop(command);
        self.disturbed_attempts.fetch_add(u32::from(storm.count > 0), Ordering::Relaxed);
        storm.end(self.settle).await;
        outcome
    }

    /// Runs `work`, such as the wait for a store that boots after a disaster, while faults strike at drawn times. The first often
    /// strikes at once, so that it meets a node that is starting. `work` may start machines, but must not stop any.
    /// It must end in a time of its own, because a [`FaultWatch`] excuses every failure until then.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut random = self.branch();
        let kinds = Vec::from_iter(self.kinds.iter().copied().filter(|kind| !kind.strikes_the_command()));
        let mut work = Box::pin(work);
        let mut storm = Storm::default();
        let mut gap = if random.random() { Duration::ZERO } else { GAP_MAX.mul_f64(random.random::<f64>().powi(3)) };
        let mut left = if kinds.is_empty() { 0 } else { random.random_range(1..=FAULTS_IN_AN_ATTEMPT_MAX + 1) };
        let output = loop {
            if left == 0 {
                break storm.beside(&mut work).await;
            }
            left -= 1;
            if !gap.is_zero()
                && let Ok(output) = storm.beside(runtime::time::timeout(gap, &mut work)).await
            {
                break output;
            }
            let kind = *kinds.choose(&mut random).expect("checked above");
            let lasts = self.draw_span(&mut random);
            tracing::info!(?kind, ?lasts, "a transient fault strikes after a disaster");
            side::probe("transient-fault-after-a-disaster");
            storm.begin(kind, self.targets.strike(kind, lasts, &mut random));
            gap = GAP_MAX.mul_f64(random.random::<f64>().powi(2));
        };
        storm.end(self.settle).await;
        output
    }

    fn draw_span(&self, random: &mut ChaCha12Rng) -> Duration {
        Duration::from_secs(*self.spans_s.choose(random).expect("there are some")).mul_f64(random.random_range(0.5..1.0))
    }

    fn branch(&self) -> ChaCha12Rng {
        ChaCha12Rng::from_seed(self.random.lock().expect("nothing panics under this lock").random())
    }
}

/// Tells whether transient faults can explain a failure. Begin it before the request.
#[derive(Clone, Copy)]
pub struct FaultWatch {
    settled: u64,
}

impl FaultWatch {
    pub fn begin() -> FaultWatch {
        FaultWatch { settled: SETTLED.load(Ordering::Relaxed) }
    }

    /// Whether a fault has lasted at any time since the beginning, or the store was still recovering from one.
    pub fn has_met_faults(self) -> bool {
        BEGUN.load(Ordering::Relaxed) > self.settled
    }
}

/// The faults that have begun in one attempt or one disaster. They are futures and not tasks, because a task that is dropped would heal
/// its fault only later, perhaps after the drill has switched the machine off.
#[derive(Default)]
struct Storm {
    lasting: FuturesUnordered<BoxFuture<'static, ()>>,
    count: u64,
}

impl Storm {
    /// The fault takes effect in the next call of [`Storm::beside`], before the work is polled.
    fn begin(&mut self, kind: TransientFault, effect: BoxFuture<'static, ()>) {
        runtime::probe::note_event("transient fault", kind.probe().as_bytes());
        side::probe(kind.probe());
        if !self.lasting.is_empty() {
            side::probe("transient-fault-during-another");
        }
        BEGUN.fetch_add(1, Ordering::Relaxed);
        self.count += 1;
        self.lasting.push(effect);
    }

    /// Runs `work`, and heals each fault when its time is over.
    async fn beside<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        poll_fn(|context| {
            while let Poll::Ready(Some(())) = self.lasting.poll_next_unpin(context) {}
            work.as_mut().poll(context)
        })
        .await
    }

    /// The faults last for their drawn time even if the command has ended, so that the store acts on its outcome under them.
    async fn end(mut self, settle: Duration) {
        while self.lasting.next().await.is_some() {}
        if self.count > 0 {
            sleep(settle).await;
        }
    }
}

impl Drop for Storm {
    fn drop(&mut self) {
        SETTLED.fetch_add(self.count, Ordering::Relaxed);
    }
}

/// Lets `command` take so many steps, and returns `None` when it is woken for the next one.
async fn advance<F: Future + Unpin>(command: &mut F, steps: u32) -> Option<F::Output> {
    let mut left = 0..steps;
    advance_until(command, move || left.next().is_none()).await
}

/// Asks `is_due` before each step of `command`, and returns `None` in place of that step.
async fn advance_until<F: Future + Unpin>(command: &mut F, mut is_due: impl FnMut() -> bool) -> Option<F::Output> {
    let counted = poll_fn(|context| if is_due() { Poll::Ready(None) } else { command.poll_unpin(context).map(Some) });
    // A set polls a member only if that member was woken. So other futures of the same task add no steps.
    let mut alone = FuturesUnordered::new();
    alone.push(counted);
    alone.next().await.flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::channel::mpsc;

    #[test]
    fn a_command_stops_between_an_answer_and_its_act_however_often_its_task_is_polled() {
        let (mut sender, answers) = mpsc::channel::<()>(8);
        let acts = AtomicU32::new(0);
        let mut command = Box::pin(answers.for_each(|()| {
            acts.fetch_add(1, Ordering::Relaxed);
            std::future::ready(())
        }));
        let mut advancing = Box::pin(advance(&mut command, 2));
        for _ in 0..2 {
            (0..5).for_each(|_| assert_eq!(advancing.as_mut().now_or_never(), None));
            sender.try_send(()).unwrap();
        }
        assert_eq!(advancing.now_or_never(), Some(None));
        assert_eq!(acts.load(Ordering::Relaxed), 1);
        drop(sender);
        assert_eq!(advance(&mut command, 1).now_or_never(), Some(Some(())));
        assert_eq!(acts.load(Ordering::Relaxed), 2);
    }
}
