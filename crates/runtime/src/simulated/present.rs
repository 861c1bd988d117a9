//! A thread-local handle to the current simulation's time. Asking madsim clones a large handle each time, and the time is needed a thousand
//! times per simulated second.

use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};

use madsim::time::TimeHandle;

thread_local! {
    static TIME: RefCell<Option<TimeHandle>> = const { RefCell::new(None) };
}

/// Simulations that run in this process now: one, except in tests.
pub(super) static RUNNING: AtomicUsize = AtomicUsize::new(0);

pub(super) fn running() -> usize {
    RUNNING.load(Ordering::Relaxed)
}

/// Until it is dropped, the present thread runs a simulation.
pub(super) struct SimulationGuard(());

/// The simulation of the present thread begins.
pub(super) fn enter() -> SimulationGuard {
    TIME.set(Some(TimeHandle::current()));
    SimulationGuard(())
}

impl Drop for SimulationGuard {
    fn drop(&mut self) {
        TIME.set(None);
    }
}

/// Look at the simulation's time; `None` outside of one.
pub(super) fn time<T>(look: impl FnOnce(&TimeHandle) -> T) -> Option<T> {
    // At the end of a thread there is none any more.
    TIME.try_with(|time| time.borrow().as_ref().map(look)).ok().flatten()
}

/// Whether this is inside a simulation.
pub(super) fn is_simulated() -> bool {
    time(|_| ()).is_some()
}
