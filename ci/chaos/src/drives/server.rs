//! The model behind a lock, and the requests that wait for a slow or stuck drive. They block no thread of the file system.

use super::faults::Condition;
use super::image::Outcome;
use super::model::Model;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// What takes time on a drive. Reads and writes have their length in bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Read(u64),
    Write(u64),
    Sync,
}

impl Operation {
    /// On a healthy simulated drive.
    fn time(self) -> Duration {
        Duration::from_nanos(match self {
            Self::Read(bytes) => 80_000 + bytes,
            Self::Write(bytes) => 10_000 + bytes,
            Self::Sync => 400_000,
        })
    }
}

type Answer = Box<dyn FnOnce(Outcome<&mut Model>) + Send>;

struct Waiting {
    request: u64,
    operation: Operation,
    due: Instant,
    answer: Answer,
}

struct State {
    model: Model,
    /// In the order in which they are due. Each blocks a thread of a node, which bounds them.
    waiting: Vec<Waiting>,
    is_stopped: bool,
}

impl State {
    fn hangs(&self, operation: Operation) -> bool {
        operation == Operation::Sync && self.model.is(Condition::Stuck) && !self.model.is(Condition::Gone)
    }
}

/// Shared by a drive's owner, its file system and its timer.
pub(super) struct Server {
    state: Mutex<State>,
    changed: Condvar,
}

impl Server {
    /// A thread must call [`Server::answer_when_due`].
    pub(super) fn new(model: Model) -> Self {
        Self { state: Mutex::new(State { model, waiting: Vec::new(), is_stopped: false }), changed: Condvar::new() }
    }

    /// A drive must still be unmounted after a panic.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Use the model at once.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Model) -> T) -> T {
        let mut state = self.lock();
        if !state.waiting.is_empty() {
            self.changed.notify_one();
        }
        change(&mut state.model)
    }

    /// Call `answer` when the drive has had its time, which it gives to one operation after another. A healthy drive needs none.
    pub(super) fn after(&self, request: u64, operation: Operation, answer: impl FnOnce(Outcome<&mut Model>) + Send + 'static) {
        let mut state = self.lock();
        let factor = state.model.slowness().unwrap_or(0);
        if state.is_stopped || (factor == 0 && !state.hangs(operation)) {
            return answer(Ok(&mut state.model));
        }
        let now = Instant::now();
        let due = state.waiting.last().map_or(now, |last| last.due.max(now)) + operation.time() * factor;
        state.waiting.push(Waiting { request, operation, due, answer: Box::new(answer) });
        self.changed.notify_one();
    }

    /// Fail a waiting sync with `EINTR`: a killed process ends only when it has its answer. One that lives on tries again.
    pub(super) fn interrupt(&self, request: u64) {
        let mut state = self.lock();
        if let Some(index) = state.waiting.iter().position(|one| one.request == request && one.operation == Operation::Sync) {
            (state.waiting.remove(index).answer)(Err(libc::EINTR));
        }
    }

    /// Whether a sync is waiting.
    pub(super) fn holds_a_sync(&self) -> bool {
        self.lock().waiting.iter().any(|one| one.operation == Operation::Sync)
    }

    /// The timer. It returns after [`Server::stop`].
    pub(super) fn answer_when_due(&self) {
        let mut state = self.lock();
        while !state.is_stopped {
            let Some(index) = state.waiting.iter().position(|one| !state.hangs(one.operation)) else {
                state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            match state.waiting[index].due.checked_duration_since(Instant::now()) {
                Some(left) => state = self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0,
                None => (state.waiting.remove(index).answer)(Ok(&mut state.model)),
            }
        }
    }

    /// Fail all that waits, and let nothing wait again.
    pub(super) fn stop(&self) {
        let mut state = self.lock();
        state.is_stopped = true;
        state.waiting.drain(..).for_each(|one| (one.answer)(Err(libc::EIO)));
        self.changed.notify_one();
    }
}
