//! Which checks were armed in this run. A check that a run excuses cannot fail, so a sweep reports how often each one looked.

use std::collections::BTreeSet;
use std::sync::Mutex;

/// The checks that only some runs arm. A sweep lists them even if no run did.
pub const CONDITIONAL: &[&str] = &[
    "redundancy-returns",
    "space-returns",
    "served-within-promise",
    "safe-as-said",
    "survives-as-said",
    "well-in-the-end",
    "stays-right",
    "counters-balance",
];

static ARMED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

/// `check` looks now, and fails if its promise is broken.
pub fn note(check: &'static str) {
    ARMED.lock().expect("nothing panics under this lock").insert(check);
}

/// All that were noted in this process.
pub fn all() -> BTreeSet<String> {
    ARMED.lock().expect("nothing panics under this lock").iter().map(|check| (*check).to_owned()).collect()
}
