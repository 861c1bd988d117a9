//! How a gateway steers around slow and failing drives: when it hedges, how often, what it suspects, and what it reports.

use super::bench::{Bench, FOR_EVER, connect, pause, soon, text};
use crate::cluster::Store;
use crate::{Verdict, demand, same};
use gateway::inspect::{Budget, FailedTargets, Latency, Suspects, VolumeError, Volumes};
use protocol::{ClassName, Epoch, SlotPlace, Volume, VolumeState};
use rand::Rng;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::rpc::Leg;
use runtime::side::{self, Fate};
use runtime::time;
use std::sync::Arc;
use std::time::Duration;
use storage::messages::{APPEND, CREATE_SLOT, REOPEN};

/// The delay is 4 x p99 of the recent answers, within its bounds. One request in twenty is hedged, and few can be saved up.
pub fn are_timed(random: &mut ChaCha12Rng) -> Verdict {
    let (ms, budget) = (Duration::from_millis, Budget::default());
    let latency = Latency::new(ms(10));
    same("the delay before any answer", latency.delay(4, ms(5), ms(50)), ms(40))?;
    for _ in 0..6 {
        let (usual, slow) = (random.random_range(1..8), random.random_range(8..16));
        let (one_in, p99) = if random.random() { (40, slow) } else { (300, usual) };
        (0..random.random_range(400..700)).for_each(|nth| latency.note(ms(if nth % one_in == 0 { slow } else { usual })));
        let what = format!("the delay if answers take {usual} ms, and one in {one_in} {slow} ms");
        same(&what, latency.delay(4, ms(5), ms(50)), ms((4 * p99).clamp(5, 50)))?;
    }
    let hedges_after = |requests: usize| {
        (0..requests).for_each(|_| budget.earn());
        (0..1_000).take_while(|_| budget.spend()).count()
    };
    let hedges = [0, 19, 1, 100, 10_000].map(hedges_after);
    demand(matches!(hedges, [1..=32, 0, 1, 5, 5..=32]), || format!("0, 19, 1, 100 and 10,000 requests earn {hedges:?} hedges"))
}

/// Failed and slow drives are avoided for 10 s, if there are others. A failed slot gets its volume sealed, and a slow one never does.
pub async fn slots_are_blamed(mut bench: Bench, store: &Store) -> Verdict {
    use storage::Error::*;
    let clients = connect(store.cluster.root_clients()(), bench.operator.secret_keys().clone()).await?;
    let suspects = Arc::<Suspects>::default();
    let volumes = Volumes::of_each_class(&clients, &suspects)[&ClassName::Standard].clone();
    let pick = async |drives: &[SlotPlace]| {
        let failed = FailedTargets { drives: drives.iter().map(|place| place.drive).collect(), volumes: Vec::new() };
        volumes.pick(&failed, soon()).await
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
    for (error, is_avoided, is_sealed) in cases.choose_multiple(&mut bench.random, 4).cloned().collect::<Vec<_>>() {
        let volume = pick(&[]).await.map_err(text)?;
        let slot = bench.random.random_range(0..volume.slots.len());
        let (place, is_same) = (volume.slots[slot], |other: &Volume| (other.id, other.epoch) == (volume.id, volume.epoch));
        let blamed = time::now();
        volumes.blame(&volume, slot, place, &error);
        // A shorter suspicion does not cut a longer one short.
        suspects.suspect_drive(place.drive, Duration::from_millis(1));
        pause(3_000).await;
        let present = clients.placement.refresh_volume(volume.id, soon()).await.map_err(text)?;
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
        let volume = bench.operator.placement().volume_for_writing(&[], soon()).await.map_err(text)?;
        if volume.state != VolumeState::Open {
            break;
        }
        let node = store.cluster.node(0).ok_or("the node is down")?;
        store.cluster.machines[0].spawn(async move { node.seal_volume(volume.id, soon()).await }).await.map_err(text)?;
    }
    let is_opening = |method, leg| leg == Leg::Request && [CREATE_SLOT, REOPEN].contains(&method);
    let _busy = side::intercept(&bench.machine, move |method, leg| if is_opening(method, leg) { Fate::Busy } else { Fate::Passes });
    let clients = bench.clients.clone();
    let picking = async move {
        Volumes::of_each_class(&clients, &Arc::default())[&ClassName::Standard].pick(&FailedTargets::default(), soon()).await
    };
    // If the root group has an open volume after all, nothing is built and nothing is tested.
    let picked = bench.machine.spawn(picking).await;
    demand(matches!(picked, Ok(_) | Err(VolumeError::CannotPlace { .. })), || format!("builds on busy drives end with {picked:?}"))
}

/// A write passes over a slow slot early only while its ration lasts, and otherwise after 1.5 s.
pub async fn writes_are_rationed(bench: Bench) -> Verdict {
    let mut took = Vec::new();
    for _ in 0..28 {
        let _slow = bench.hold(APPEND, 0..1, 3_000);
        took.push(bench.expect(bench.put("key", 9_000), "200").await?.took.as_millis());
    }
    let early = took[20..].iter().filter(|ms| **ms < 1_500).count();
    let is_right = (200..1_400).contains(&took[0]) && early <= 1 && took.iter().all(|ms| *ms < 2_900);
    demand(is_right, || format!("writes beside a slow slot took {took:?} ms"))?;
    queues_are_waited_for(&bench).await
}

/// While all slots answer late, one with a longer queue gets no hedge. A silent one is still passed over in time.
async fn queues_are_waited_for(bench: &Bench) -> Verdict {
    let put = async |held, ms| {
        let _held = bench.hold(APPEND, held, ms);
        bench.ask(bench.put("key", 9_000)).await
    };
    for _ in 0..40 {
        put(0..usize::MAX, 400).await.is("a write under load", "200")?;
    }
    put(0..1, 1_900).await.came_within("a write behind a long queue", "200", 1_900..2_600)?;
    put(0..1, FOR_EVER).await.came_within("a write under load while one slot is silent", "200", 2_000..3_400).map(drop)
}
