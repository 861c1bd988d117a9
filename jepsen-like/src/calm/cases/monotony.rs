//! One client does the same thing over and over, and waits for each answer. Whatever a request leaves behind piles up.

use super::super::ask::Calm;
use super::case::{KEY, Place, good};

/// More than any window or table of 1024 entries holds.
const WRITES: usize = 1100;

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "monotony").await;
    let gateway = calm.draws.one_of(calm.gateways());
    for _ in 0..WRITES {
        if !calm.good_of(gateway, place.put(KEY, "")).await.is_good() {
            return;
        }
    }
    calm.case(good(place.get(KEY)).body("")).await;
}
