//! A slot whose file was listed and not read yet: whose turn it is to read it, and when one that could not be read is tried again.
//! Invariant: at most one job reads the file, and it holds the turn to its end, whoever still waits for it.

use crate::Refusal;
use crate::read_error::ReadErrorPolicy;
use runtime::disk;
use runtime::sync::{OwnedSemaphorePermit, Semaphore};
use runtime::time::{Instant, now};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Tries that end at a place that cannot be read, before such places are taken for lost.
const PASSING_TRIES: u32 = 3;
/// Between the first two tries; twice as long after each.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

pub(crate) struct UnreadSlot {
    turn: Arc<Semaphore>,
    failed: Mutex<Option<FailedTries>>,
}

struct FailedTries {
    tries: u32,
    again: Instant,
    why: String,
}

impl UnreadSlot {
    pub(crate) fn new() -> Arc<UnreadSlot> {
        Arc::new(UnreadSlot { turn: Arc::new(Semaphore::new(1)), failed: Mutex::default() })
    }

    /// Wait for the turn to read it.
    pub(crate) async fn turn(&self) -> OwnedSemaphorePermit {
        self.turn.clone().acquire_owned().await.expect("never closed")
    }

    /// That it was not tried in vain just now.
    pub(crate) fn is_due(&self) -> Result<(), Refusal> {
        match &*self.failed() {
            Some(failed) if failed.again > now() => Err(Refusal::NotReady { detail: failed.why.clone() }),
            _ => Ok(()),
        }
    }

    /// What a place means that cannot be read in this try.
    pub(crate) fn unreadable(&self) -> ReadErrorPolicy {
        if self.tries() < PASSING_TRIES { ReadErrorPolicy::Passing } else { ReadErrorPolicy::Lost }
    }

    /// How often it was tried in vain.
    pub(crate) fn tries(&self) -> u32 {
        self.failed().as_ref().map_or(0, |failed| failed.tries)
    }

    /// A try that began at `begun` ended with an error that may pass.
    pub(crate) fn fail(&self, begun: Instant, error: &disk::Error) -> Refusal {
        let tries = self.tries() + 1;
        let again = begun + PAUSE.saturating_mul(1 << (tries - 1).min(16)).min(PAUSE_MAX);
        let why = error.to_string();
        *self.failed() = Some(FailedTries { tries, again, why: why.clone() });
        Refusal::NotReady { detail: why }
    }

    fn failed(&self) -> MutexGuard<'_, Option<FailedTries>> {
        self.failed.lock().expect("nothing panics under this lock")
    }
}
