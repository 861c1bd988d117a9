//! Makes the calls of a machine unreliable, one by one.

use futures::FutureExt;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::rpc::Leg;
use runtime::side::{self, Fate, Interception, Machine};
use runtime::time;
use std::collections::BTreeMap;
use std::time::Duration;

/// Longer than most callers wait or retry.
const OUTAGE_MAX: Duration = Duration::from_secs(8);
/// Without heartbeats a node counts as away, and its drives are rebuilt.
const HEARTBEAT: u16 = 0x0301;

/// Some calls of `machine` fail, hang or lose their replies. At times all calls of one method fail for a while, so that retries do not
/// hide it. That goes on until the result is dropped.
pub fn flaky(machine: &Machine, random: &mut ChaCha12Rng) -> Interception {
    let mut random = ChaCha12Rng::from_seed(random.random());
    let one_in = *[8, 30, 100].choose(&mut random).expect("there are some");
    let mut outages = BTreeMap::new();
    side::intercept(machine, move |method, leg| {
        if outages.get(&method).is_some_and(|until| time::now() < *until) {
            return if leg == Leg::Request { Fate::Lost } else { Fate::Passes };
        }
        if method.0 == HEARTBEAT || !random.random_ratio(1, one_in) {
            return Fate::Passes;
        }
        match random.random_range(0..8) {
            0..3 => Fate::Lost,
            3 => Fate::Busy,
            4..7 => Fate::Held(time::sleep(OUTAGE_MAX.mul_f64(random.random::<f64>().powi(3))).boxed()),
            _ => {
                outages.insert(method, time::now() + OUTAGE_MAX.mul_f64(random.random()));
                Fate::Lost
            }
        }
    })
}
