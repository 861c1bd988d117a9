//! The state behind planted bugs, probes and reports to the judge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, OnceLock};

/// Receives the reports of `probe::tell`: kind and numbers.
pub(super) type Listener = Box<dyn Fn(&'static str, &[u64]) + Send + Sync>;

static PLANTED: OnceLock<BTreeSet<String>> = OnceLock::new();
/// Places of planted bugs that code came to, whether they are switched on or not.
static PLACES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
static SHRUNK: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
static LISTENER: OnceLock<Listener> = OnceLock::new();
static PROBES: Mutex<BTreeMap<&'static str, u64>> = Mutex::new(BTreeMap::new());

/// Switch the planted bugs `names` on, for the whole life of this process. Panics if it was done before.
pub fn plant(names: impl IntoIterator<Item = String>) {
    PLANTED.set(names.into_iter().collect()).expect("bugs are planted once, before the simulation starts");
}

/// Whether the planted bug `name` is switched on. Only the edits in `sim/bugs/` call it, in their copy of the product.
pub fn planted(name: &'static str) -> bool {
    PLACES.lock().expect("nothing panics under this lock").insert(name);
    PLANTED.get().is_some_and(|planted| planted.contains(name))
}

/// Names of the planted bugs whose places were reached in this process. If one was not, the run with it would be the same.
pub fn places_of_bugs() -> BTreeSet<&'static str> {
    PLACES.lock().expect("nothing panics under this lock").clone()
}

/// Give the [`shrinkable`](crate::shrinkable) limits `names` their small values, and all others their usual ones. Call it while no node
/// runs: replicas of one group must agree on some limits.
pub fn shrink_limits(names: BTreeSet<String>) {
    *SHRUNK.lock().expect("nothing panics under this lock") = names;
}

pub(crate) fn is_shrunk(name: &'static str) -> bool {
    SHRUNK.lock().expect("nothing panics under this lock").contains(name)
}

pub(crate) fn tell(kind: &'static str, numbers: &[u64]) {
    if let Some(listener) = LISTENER.get() {
        listener(kind, numbers);
    }
}

/// Send all reports of `probe::tell` in this process to `listener`. It runs inside the reporting code, so it must not wait or change
/// anything that this code sees. Panics if called twice.
pub fn listen(listener: Listener) {
    assert!(LISTENER.set(listener).is_ok(), "one judge listens, from before the first run");
}

/// Note that `name` was reached.
pub fn probe(name: &'static str) {
    *PROBES.lock().expect("nothing panics under this lock").entry(name).or_default() += 1;
}

/// How often each probe was reached in this process.
pub fn probes() -> BTreeMap<&'static str, u64> {
    PROBES.lock().expect("nothing panics under this lock").clone()
}
