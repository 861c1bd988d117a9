//! RPC methods as a simulator needs them: how often each is called, and which ones a machine does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

static CALLS: Mutex<BTreeMap<u16, Calls>> = Mutex::new(BTreeMap::new());
/// By the number of the machine.
static UNKNOWN: Mutex<BTreeMap<u64, BTreeSet<u16>>> = Mutex::new(BTreeMap::new());

/// The use of one method by all machines, each machine's calls to itself included.
#[derive(Clone, Copy, Default, Debug)]
pub struct Calls {
    /// Calls and one-way messages, whether they arrived or not.
    pub count: u64,
    /// Bytes of the bodies of their replies.
    pub reply_bytes: u64,
}

/// The calls of this process so far, by the number of their method.
pub fn calls() -> BTreeMap<u16, Calls> {
    CALLS.lock().expect("nothing panics under this lock").clone()
}

pub(crate) fn count_call(method: u16) {
    CALLS.lock().expect("nothing panics under this lock").entry(method).or_default().count += 1;
}

pub(crate) fn count_reply(method: u16, bytes: usize) {
    CALLS.lock().expect("nothing panics under this lock").entry(method).or_default().reply_bytes += bytes as u64;
}

pub(super) fn set_unknown(machine: u64, methods: BTreeSet<u16>) {
    UNKNOWN.lock().expect("nothing panics under this lock").insert(machine, methods);
}

/// The number under which this machine's service sees a call of `method`. No service has a method 0xff, so the service itself
/// answers as it does to any method of a later release.
pub(crate) fn served_as(method: u16) -> u16 {
    let unknown = UNKNOWN.lock().expect("nothing panics under this lock");
    let is_unknown = !unknown.is_empty() && unknown.get(&super::machine_or_simulator()).is_some_and(|methods| methods.contains(&method));
    if is_unknown { method | 0xff } else { method }
}
