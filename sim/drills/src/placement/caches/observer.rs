//! A client of the root group that looks things up through drawn phases of trouble.

use super::lookup::Lookup;
use control::{Client, Error};
use futures::FutureExt;
use futures::future::join_all;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::rpc::{Leg, Rpc};
use runtime::side::{self, Fate, Interception, Machine};
use runtime::sync::watch;
use runtime::task;
use runtime::time::{self, Instant};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

const PHASES: usize = 14;
/// Lookups that go on side by side.
const ASKERS: usize = 2;
/// Most replies are held for up to so long, so that pushed changes overtake them.
const HOLD_MAX: Duration = Duration::from_millis(250);
/// The root has read its answer by then.
const READ: Duration = Duration::from_millis(20);
/// After a little longer, a client stops waiting for the root and serves what it has.
const SLOW: Duration = Duration::from_millis(450);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Watching,
    Unwatched,
    /// A new client, with empty caches.
    Restarted,
    CutOff,
    /// For longer than permissions are trusted.
    LongCutOff,
}

/// Each phase, and how often it is drawn.
const WEIGHTS: [(Phase, u32); 5] =
    [(Phase::Watching, 20), (Phase::Unwatched, 14), (Phase::Restarted, 4), (Phase::CutOff, 2), (Phase::LongCutOff, 1)];

pub(super) struct Sighting {
    pub lookup: Lookup,
    pub during: Range<Instant>,
    pub answer: Result<String, Error>,
}

#[derive(Default)]
pub(super) struct Observations {
    pub sightings: Vec<Sighting>,
    /// When the root could not be reached.
    cuts: Vec<Range<Instant>>,
}

impl Observations {
    /// When the root did not answer for the cache of `lookup`, or not in time.
    pub(super) fn troubles(&self, lookup: Lookup) -> Vec<Range<Instant>> {
        let slow = self.sightings.iter().filter(|one| one.lookup.shares_cache(lookup) && one.during.end - one.during.start >= SLOW);
        slow.map(|one| &one.during).chain(&self.cuts).cloned().collect()
    }
}

/// Names a lookup that waits for the root, so that its row can be changed just then.
pub(super) type Waiting = Arc<watch::Sender<Option<Lookup>>>;

/// Runs on `machine`.
pub(super) async fn run(
    machine: Machine,
    waiting: Waiting,
    connect: impl FnOnce() -> (Rpc, consensus::Client),
    mut random: ChaCha12Rng,
) -> Observations {
    let (rpc, groups) = connect();
    let (mut control, mut watch) = (Client::new(rpc.clone(), groups.clone()), None);
    let mut seen = Observations::default();
    for _ in 0..PHASES {
        let (phase, _) = *WEIGHTS.choose_weighted(&mut random, |(_, weight)| *weight).expect("there are some");
        tracing::info!("the drill of caches: {phase:?}");
        let is_cut_off = matches!(phase, Phase::CutOff | Phase::LongCutOff);
        let _calls = disturb(&machine, is_cut_off, ChaCha12Rng::from_seed(random.random()));
        match phase {
            Phase::Watching => _ = watch.get_or_insert_with(|| control.watch()),
            Phase::Unwatched => watch = None,
            Phase::Restarted => {
                control = Client::new(rpc.clone(), groups.clone());
                watch = Some(control.watch());
            }
            Phase::CutOff | Phase::LongCutOff => {}
        }
        let begun = time::now();
        let end = begun + Duration::from_millis(random.random_range(if phase == Phase::LongCutOff { 30_000..45_000 } else { 500..9_000 }));
        let askers =
            (0..ASKERS).map(|_| task::spawn(keep_asking(control.clone(), waiting.clone(), end, ChaCha12Rng::from_seed(random.random()))));
        seen.sightings.extend(join_all(askers.collect::<Vec<_>>()).await.into_iter().flatten());
        seen.cuts.extend(is_cut_off.then(|| begun..time::now()));
    }
    seen
}

fn disturb(machine: &Machine, is_cut_off: bool, mut random: ChaCha12Rng) -> Interception {
    side::intercept(machine, move |_, leg| match leg {
        _ if is_cut_off => Fate::Lost,
        Leg::Reply => Fate::Held(time::sleep(HOLD_MAX.mul_f64(random.random::<f64>().powi(3))).boxed()),
        Leg::Request => Fate::Passes,
    })
}

async fn keep_asking(control: Client, waiting: Waiting, end: Instant, mut random: ChaCha12Rng) -> Vec<Sighting> {
    let (lookups, mut sightings) = (Lookup::all(), Vec::new());
    while time::now() < end {
        let (lookup, begun) = (*lookups.choose(&mut random).expect("there are some"), time::now());
        let mut asking = pin!(lookup.ask(&control));
        let answer = match time::timeout(READ, &mut asking).await {
            Ok(answer) => answer,
            Err(_) => {
                waiting.send_replace(Some(lookup));
                asking.await
            }
        };
        sightings.push(Sighting { lookup, during: begun..time::now(), answer });
        time::sleep(Duration::from_millis(random.random_range(0..100))).await;
    }
    sightings
}
