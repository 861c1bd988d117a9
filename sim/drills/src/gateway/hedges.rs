//! How a gateway steers around slow and failing drives: when it hedges, how often, what it suspects, and what it reports.

use super::bench::{Bench, connect, pause, soon, text};
use crate::cluster::Store;
use crate::{Verdict, demand, same};
use futures::future::join;
use gateway::inspect::{FailedTargets, Suspects, VolumeError, Volumes};
use protocol::{ClassName, Epoch, SlotPlace, Volume, VolumeState};
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::rpc::Leg;
use runtime::side::{self, Fate};
use runtime::time;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use storage::messages::{APPEND, CREATE_SLOT, READ, REOPEN};

/// Failed and slow drives are avoided for 10 s, if there are others. A failed slot gets its volume sealed, and a slow one never does.
pub(super) async fn slots_are_blamed(mut bench: Bench, store: &Store) -> Verdict {
    use storage::Error::*;
    let clients = connect(store.cluster.root_clients()(), bench.operator.secret_keys().clone()).await?;
    let suspects = Arc::<Suspects>::default();
    let volumes = Volumes::of_each_class(&clients, &suspects)[&ClassName::Standard].clone();
    let pick = async |drives: &[SlotPlace]| {
        let failed = FailedTargets { drives: drives.iter().map(|place| place.drive).collect(), volumes: Vec::new() };
        volumes.pick(0, &failed, soon()).await
    };
    let (detail, ahead) = (String::new, Epoch(u64::MAX));
    // Whether the drive is avoided, and whether the volume is sealed.
    let cases = [
        (Unknown { detail: detail() }, true, false),
        (Unreachable { detail: detail() }, true, false),
        (Drive { detail: detail() }, true, true),
        (Busy, false, false),
        (NotReady { detail: detail() }, false, false),
        (StaleEpoch { slot: Epoch(0) }, false, false),
        (StaleEpoch { slot: ahead }, false, true),
        (Sealed { slot: ahead }, false, true),
        (Full, false, true),
        (NotFound, false, true),
        (Corrupt { detail: detail() }, false, true),
    ];
    for (error, is_avoided, is_sealed) in cases.sample(&mut bench.random, 4).cloned().collect::<Vec<_>>() {
        let volume = pick(&[]).await.map_err(text)?;
        let slot = bench.random.random_range(0..volume.slots.len());
        let (place, is_same) = (volume.slots[slot], |other: &Volume| (other.id, other.epoch) == (volume.id, volume.epoch));
        let blamed = time::now();
        volumes.blame(&volume, slot, place, &error);
        // A shorter suspicion does not cut a longer one short.
        suspects.suspect_drive(place.drive, Duration::from_millis(1));
        pause(3_000).await;
        let present = clients.control.refresh_volume(volume.id, soon()).await.map_err(text)?;
        let seen = (suspects.suspected(place), !is_same(&present));
        same(&format!("whether {error:?} gets its drive avoided and its volume sealed"), seen, (is_avoided, is_sealed))?;
        for _ in 0..3 {
            let next = pick(&[]).await.map_err(|failure| format!("after {error:?}, {failure}"))?;
            // The store has no other node.
            let is_shunned = is_avoided && !matches!(error, Unreachable { .. }) && next.slots.contains(&place);
            demand(!(is_shunned || is_sealed && is_same(&next)), || format!("after {error:?} at {place:?}, {next:?} is picked"))?;
        }
        for (ms, is_suspected) in [(9_900, true), (10_100, false)].into_iter().filter(|_| is_avoided) {
            time::sleep_until(blamed + Duration::from_millis(ms)).await;
            same(
                &format!("the suspicion {ms} ms after {error:?}"),
                [suspects.suspected(place), suspects.present() != (vec![], vec![])],
                [is_suspected; 2],
            )?;
        }
    }
    let slots = pick(&[]).await.map_err(text)?.slots.clone();
    let other = pick(&slots[..2]).await.map_err(text)?;
    demand(!slots[..2].iter().any(|place| other.slots.contains(place)), || format!("{other:?} has one of {:?}", &slots[..2]))?;
    let none = pick(&slots[..3]).await;
    demand(matches!(none, Err(VolumeError::CannotPlace { .. })), || format!("five drives give {none:?}"))?;
    failed_drives_are_passed_over(&bench, store).await
}

/// The next build of a volume avoids the drives that failed this one, although nothing was reported. Six of eight leave too few.
async fn failed_drives_are_passed_over(bench: &Bench, store: &Store) -> Verdict {
    loop {
        let volume = bench.operator.control().volume_for_writing(&[], soon()).await.map_err(text)?;
        if volume.state != VolumeState::Open {
            break;
        }
        let node = store.cluster.node(0).ok_or("the node is down")?;
        store.cluster.machines[0].spawn(async move { node.seal_volume(volume.id, soon()).await }).await.map_err(text)?;
    }
    let is_opened = |method, leg| leg == Leg::Reply && [CREATE_SLOT, REOPEN].contains(&method);
    let _lost = side::intercept(&bench.machine, move |method, leg| if is_opened(method, leg) { Fate::Lost } else { Fate::Passes });
    let clients = bench.clients.clone();
    let picking = async move {
        Volumes::of_each_class(&clients, &Arc::default())[&ClassName::Standard].pick(0, &FailedTargets::default(), soon()).await
    };
    // If the root group has an open volume after all, nothing is built and nothing is tested.
    let picked = bench.machine.spawn(picking).await;
    demand(matches!(picked, Ok(_) | Err(VolumeError::CannotPlace { .. })), || format!("builds without replies end with {picked:?}"))
}

/// A write passes over a lagging slot, but waits for one that is not much slower than the others. A busy one gets its shard again.
pub(super) async fn writes_leave_laggards(bench: Bench, store: &Store) -> Verdict {
    let put = async || bench.ask(bench.put("key", 9_000)).await;
    put().await.is("the first write", "200")?;
    for (is_busy, due_ms, due_appends) in [(false, 1_900..2_900, 6), (true, 250..1_500, 12)] {
        let appends = Arc::new(AtomicUsize::new(0));
        let counted = appends.clone();
        let _loaded = side::intercept(&bench.machine, move |method, leg| {
            match ((method, leg) == (APPEND, Leg::Request)).then(|| counted.fetch_add(1, Ordering::Relaxed)) {
                Some(0..6) if is_busy => Fate::Busy,
                Some(number @ 0..6) => Fate::Held(Box::pin(pause(if number == 0 { 1_900 } else { 600 }))),
                _ => Fate::Passes,
            }
        });
        put().await.came_within("a write under load", "200", due_ms)?;
        same("the appends of a write under load", appends.load(Ordering::Relaxed), due_appends)?;
    }
    let lagging = bench.hold(APPEND, 0..1, 3_000);
    put().await.came_within("a write beside a lagging slot", "200", 200..1_400)?;
    drop(lagging);
    frozen_slots_are_named(&bench, store).await
}

/// The node freezes just before the shards are asked for. The answer comes in time, and names the drives.
async fn frozen_slots_are_named(bench: &Bench, store: &Store) -> Verdict {
    let (machine, drives) = (&store.cluster.machines[0], &store.cluster.bootstrap.map.nodes[0].drives);
    for (method, request, most_ms) in [(READ, bench.object("GET", "key"), 9_000), (APPEND, bench.put("never", 9_000), 5_300)] {
        bench.expect(bench.put("key", 9_000), "200").await?;
        let control = bench.clients.control.clone();
        bench.machine.spawn(async move { control.map(soon()).await }).await.map_err(text)?;
        let _held = bench.hold(method, 0..usize::MAX, 300);
        let freezing = async {
            pause(250).await;
            machine.pause();
            // A failed GET asks for its record again.
            pause(5_000).await;
            machine.resume();
        };
        let (answer, ()) = join(bench.ask(request), freezing).await;
        let message = answer.came_within("a request to a frozen node", "503 ServiceUnavailable", 4_000..most_ms)?.text();
        same(&format!("the drives that {message} names"), drives.iter().filter(|drive| message.contains(&drive.label)).count(), 6)?;
        pause(11_000).await;
    }
    Ok(())
}
