//! Waiting in real time, on a thread.

use std::time::{Duration, Instant};

/// Ask `holds` at once and after each `pause`, until it is true or `limit` has passed. Returns its last answer.
pub(crate) fn until(limit: Duration, pause: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let begun = Instant::now();
    while !holds() {
        if begun.elapsed() >= limit {
            return false;
        }
        std::thread::sleep(pause);
    }
    true
}

/// Sleep until `moment`, if that is still to come.
pub(crate) fn for_moment(moment: Instant) {
    std::thread::sleep(moment.saturating_duration_since(Instant::now()));
}
