//! The drill of a gateway's caches. Keys, permissions, buckets and volumes change all the time. A client of the root group looks them up,
//! while its answers are overtaken, its watch has gaps, and it is cut off. What it says must have been true lately.
//!
//! There is no model: a client with empty caches reads the truth after each change.
//!
//! An answer may lag by 7 s. While the root is hard to reach, one that grants rights may lag by 30 s, and others without limit.

mod changes;
mod observer;

use crate::cluster::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine};
use crate::{Verdict, demand};
use changes::Changer;
use control::IDENTITY_AGE_MAX;
use crate_drills::placement::lookup::{self, Lookup, Truth};
use observer::Sighting;
use protocol::Scheme;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;
use runtime::sync::watch;
use runtime::time::{self, Instant};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// While the root answers: the 5 s after which an entry is fetched again, and the way of a pushed change.
const LAG_MAX: Duration = Duration::from_secs(7);

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 6, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
    let knobs = Knobs { partitions: 1, ..Knobs::usual(&shape) };
    on_own_machine("cache-drill", Outsider::CacheDrill, async move {
        let observing = ChaCha12Rng::from_seed(random.random());
        let mut store = Store { cluster: Cluster::start_at(Site::CacheDrill, seed, &shape, &knobs), random };
        let machine = Machine::start("cache-drill-observer", Outsider::CacheObserver.address(), Vec::new(), std::future::pending::<()>);
        let verdict = observe(&mut store, &machine, observing).await;
        machine.kill();
        store.end("caches", verdict).await
    })
    .await
}

async fn observe(store: &mut Store, machine: &Machine, random: ChaCha12Rng) -> Verdict {
    create_buckets(store.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
    store.await_level().await?;
    let connect = store.cluster.root_clients();
    let mut changer = Changer::new(store).await?;
    let (waiting, mut waits) = watch::channel(None);
    let observing = machine.spawn(observer::run(machine.clone(), Arc::new(waiting), connect, random));
    while !observing.is_finished() {
        waits.mark_unchanged();
        let is_waiting = time::timeout(changer.draw_pause(), waits.changed()).await.is_ok();
        let overtaken = waits.borrow().filter(|_| is_waiting);
        changer.change(overtaken).await?;
    }
    let observations = observing.await;
    for lookup in Lookup::all() {
        let troubles = observations.troubles(lookup);
        observations.sightings.iter().filter(|one| one.lookup == lookup).try_for_each(|one| judge(one, &troubles, changer.truth()))?;
    }
    Ok(())
}

fn judge(sighting: &Sighting, troubles: &[Range<Instant>], truth: &Truth) -> Verdict {
    let Sighting { lookup, during, answer } = sighting;
    // An entry that served in place of the root's answer counts as new.
    let is_troubled = troubles.iter().any(|trouble| trouble.start <= during.end && during.start <= trouble.end + LAG_MAX);
    let value = match answer {
        Ok(value) => value,
        Err(error) => return demand(is_troubled, || format!("{lookup:?} fails while the root answers: {error}")),
    };
    let Some(lag) = truth.lag(*lookup, value, during) else {
        // The cluster changes volumes by itself, so some of their states are never read.
        let is_its = matches!(lookup, Lookup::Volume(id) if value.contains(&format!("id: {id:?},")));
        return demand(is_its, || format!("{lookup:?} was never {value}"));
    };
    let is_right = if is_troubled { !lookup.grants_rights() || lag <= IDENTITY_AGE_MAX } else { lag <= LAG_MAX };
    demand(is_right, || format!("{lookup:?} is answered as it was {lag:?} before (the root was hard to reach: {is_troubled}): {value}"))
}
