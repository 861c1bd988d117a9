//! Randomness of a simulation: a stream for each (seed, purpose, machine), so that drawing more from one never shifts
//! what the others give.

use crate::seeded::stream_for;
use rand::Rng;
use rand_chacha::ChaCha12Rng;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// What `entropy::fill` draws from, for each machine.
static BYTES: Mutex<BTreeMap<u64, ChaCha12Rng>> = Mutex::new(BTreeMap::new());
/// How often a stream was opened: a machine that restarts must not draw the same numbers again.
static OPENED: Mutex<BTreeMap<(String, u64), u64>> = Mutex::new(BTreeMap::new());

pub(crate) fn fill_entropy(target: &mut [u8]) {
    let machine = super::machine_number();
    let mut streams = BYTES.lock().expect("nothing panics under this lock");
    streams.entry(machine).or_insert_with(|| stream_for(seed(), "bytes", machine, 0)).fill_bytes(target);
}

pub(crate) fn stream(purpose: &str) -> ChaCha12Rng {
    let machine = super::machine_number();
    let mut opened = OPENED.lock().expect("nothing panics under this lock");
    let times = opened.entry((purpose.to_string(), machine)).or_default();
    *times += 1;
    stream_for(seed(), purpose, machine, *times)
}

fn seed() -> u64 {
    madsim::runtime::Handle::current().seed()
}
