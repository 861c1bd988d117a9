//! The drill `root`: the rules of the root group that need no cluster, under drawn inputs. It shares [`sim_base::root::RootModel`] with the judge.

mod drawn;
mod heartbeats;
mod members;
mod spread;

use jepsen_like::violation::Violation;
use runtime::side::stream_for;

pub(crate) fn run(seed: u64) -> Vec<Violation> {
    let stream = |name: &str| stream_for(seed, name, 0, 0);
    let found = [
        ("root-as-modelled", drawn::judge(&mut stream("drawn commands"))),
        ("members-by-rules", members::judge(&mut stream("drawn changes"))),
        ("replicas-spread", spread::judge(&mut stream("drawn maps"))),
        ("silence-counted", heartbeats::judge(&mut stream("drawn heartbeats"))),
    ];
    found.into_iter().filter_map(|(check, outcome)| Some(Violation::new(check, outcome.err()?))).collect()
}
