//! Drills: single parts of the product get drawn requests directly, and a model predicts each answer. A cluster sends a stale, repeated or
//! damaged request to these parts only in rare races. A drill does so in every run, on drives and rows of its own.

mod garbage;
mod shards;
mod slot;
mod spread;
mod volumes;

use crate::violation::Violation;
use runtime::side::stream_for;
use std::fmt::Debug;

/// The first wrong answer of a drill.
type Verdict = Result<(), String>;

/// Carry out all drills that `seed` draws.
pub async fn run(seed: u64) -> Vec<Violation> {
    let stream = |name: &str| stream_for(seed, &format!("drill of {name}"), 0, 0);
    let found = [
        garbage::run(&mut stream("garbage")).map_err(|text| Violation::new("garbage-as-modelled", text)),
        volumes::run(&mut stream("volumes")).map_err(|text| Violation::new("volumes-as-modelled", text)),
        spread::run(&mut stream("spread")).map_err(|text| Violation::new("spread-evenly", text)),
        slot::run(stream("a slot")).await.map_err(|text| Violation::new("slot-as-modelled", text)),
    ];
    found.into_iter().filter_map(Result::err).collect()
}

fn same<T: PartialEq + Debug>(what: &str, got: T, expected: T) -> Verdict {
    demand(got == expected, || format!("{what}: {got:?}, and {expected:?} is right"))
}

fn demand(holds: bool, text: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(text()) }
}
