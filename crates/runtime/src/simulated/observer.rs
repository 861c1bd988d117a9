//! Lets the simulator look at a run that has no task for that. Another task or timer would change the order of all others, and so the run.

use std::sync::OnceLock;

static OBSERVER: OnceLock<fn()> = OnceLock::new();

/// Calls `observer` after each poll of a task, and of the simulation's own future. It runs on that task's machine, and must neither add
/// events, nor draw, nor wait.
pub fn observe_polls(observer: fn()) {
    assert!(OBSERVER.set(observer).is_ok(), "a process makes one run");
}

/// Returns the result of a poll, after the observer has looked.
pub(super) fn observed<T>(polled: T) -> T {
    if let Some(observer) = OBSERVER.get() {
        observer();
    }
    polled
}
