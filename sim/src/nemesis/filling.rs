//! Lets all drives fill up. A client writes until it is refused, and the full store must still read, list and delete. Then writes must
//! resume without a restart.
//!
//! Small drives are filled by that client's large objects alone, so their space must come back from its deletions. That would take too
//! long on drives of the usual size. There other files leave a few MiB for shards, and the operator removes those files in the end.

use super::World;
use super::demands::{Call, INSIST_FOR, LARGE_OBJECTS};
use crate::plan::DRIVE_BYTES;
use futures::future::{Either, select};
use protocol::limits::{is_short, takes_small_shard};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{Instant, now, sleep, sleep_until};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Its number among the faults.
const NUMBER: u64 = u64::MAX;
const ROOM_BYTES: Range<u64> = 256 << 10..2 << 20;
/// The numbers of the objects that fill that room.
const OBJECTS: Range<u64> = 100..220;
const FILLS_FOR: Duration = Duration::from_secs(40);
const FILLS_SMALL_DRIVES_FOR: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(200);
const RESTART_PAUSE: Duration = Duration::from_secs(10);
/// The large objects that are read back. The checks of the raw drives see the others.
const LARGE_READS: usize = 3;
/// Deleted objects keep their space for up to two minutes, and a write waits for up to three. Before that, the operator may have to
/// replace a dead drive.
const SPACE_RETURNS_WITHIN: Duration = Duration::from_mins(6);

/// Does nothing without a time.
pub(super) async fn fill(world: Arc<World>, at: Option<Duration>, seed: u64) {
    let Some(at) = at else { return };
    let is_small = world.cluster.drive_bytes() < DRIVE_BYTES;
    if is_small {
        // As on ext4 and XFS. Otherwise the store takes its own holes for waste.
        world.shape.drives().into_iter().for_each(|place| world.drive(place).tell_allocation());
    }
    sleep_until(world.start + at).await;
    let mut random = stream_for(seed, "filling", 0, 0);
    let served = if is_small { fill_by_objects(&world, &mut random).await } else { fill_beside_other_files(&world, &mut random).await };
    if let Err(why) = served {
        world.violated("full-store-serves", &why);
    }
}

async fn fill_by_objects(world: &World, random: &mut ChaCha12Rng) -> Result<(), String> {
    let (stored, next) = write_until_refused(world, LARGE_OBJECTS, FILLS_SMALL_DRIVES_FOR, random).await?;
    tracing::info!(objects = stored.len(), "the filling client stops");
    stay_full(world, random).await?;
    for number in stored.into_iter().take(LARGE_READS) {
        world.insist(Call::Get(number), INSIST_FOR).await?;
    }
    // A write that has failed may have taken effect.
    for number in LARGE_OBJECTS.start..next {
        world.insist(Call::Delete(number), INSIST_FOR).await?;
    }
    // The store keeps deleted data while a node is absent, and the caretaker starts nodes that have ended only after this client is done.
    let writing = Box::pin(world.insist(Call::Put(next), SPACE_RETURNS_WITHIN));
    let (Either::Left((resumed, _)) | Either::Right((resumed, _))) = select(writing, Box::pin(keep_starting_nodes(world))).await;
    resumed.map_err(|why| format!("the objects that filled the store are deleted, but {why}"))?;
    world.insist(Call::Delete(next), INSIST_FOR).await
}

/// Starts each node that has ended by itself, as a service manager would. Never returns.
async fn keep_starting_nodes(world: &World) -> Result<(), String> {
    loop {
        sleep(RESTART_PAUSE).await;
        (0..world.shape.nodes()).for_each(|node| world.revive(node));
    }
}

async fn fill_beside_other_files(world: &World, random: &mut ChaCha12Rng) -> Result<(), String> {
    // The client's objects are small, so they go into the margin of drives that are full for large ones.
    let reserve = (0..).step_by(64 << 10).find(|free| takes_small_shard(*free, DRIVE_BYTES, 0)).expect("an empty drive takes shards");
    world.impaired().fill(NUMBER);
    for place in world.shape.drives() {
        world.standing().drives.entry(place).or_default().full.insert(NUMBER, reserve + random.random_range(ROOM_BYTES));
        world.set_conditions(place);
    }
    let served = use_up(world, random).await;
    for place in world.shape.drives() {
        world.standing().drives.entry(place).or_default().full.remove(&NUMBER);
        world.set_conditions(place);
    }
    let resumed = world.insist(Call::Put(OBJECTS.end), INSIST_FOR).await;
    world.impaired().heal(NUMBER);
    served.and(resumed)
}

async fn use_up(world: &World, random: &mut ChaCha12Rng) -> Result<(), String> {
    let (stored, _) = write_until_refused(world, OBJECTS, FILLS_FOR, random).await?;
    stay_full(world, random).await?;
    for number in stored {
        world.insist(Call::Get(number), INSIST_FOR).await?;
        world.insist(Call::Delete(number), INSIST_FOR).await?;
    }
    Ok(())
}

/// Returns the objects that were acknowledged, and the first number that was not tried. Fails if a store with room refuses one.
async fn write_until_refused(
    world: &World,
    mut numbers: Range<u64>,
    lasts: Duration,
    random: &mut ChaCha12Rng,
) -> Result<(Vec<u64>, u64), String> {
    let until = now() + lasts;
    let mut stored = Vec::new();
    while now() < until
        && let Some(number) = numbers.next()
    {
        let begun = now();
        match world.attempt(random.random_range(0..world.shape.nodes()), Call::Put(number)).await {
            Ok(()) => stored.push(number),
            Err(why) if why.contains("InsufficientStorage") => {
                crate::armed::note("full-store-serves");
                if LARGE_OBJECTS.contains(&number) && has_had_room(world, begun) {
                    return Err(format!("no drive is impaired or short of space, and a write is refused: {why}"));
                }
                break;
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
    Ok((stored, numbers.start))
}

fn has_had_room(world: &World, since: Instant) -> bool {
    let total = world.cluster.drive_bytes();
    let is_roomy = |place| !is_short(total.saturating_sub(world.drive(place).used_bytes()), total);
    world.is_unimpaired_since(since) && world.shape.drives().into_iter().all(is_roomy)
}

/// The other clients and the background work meet the full drives too.
async fn stay_full(world: &World, random: &mut ChaCha12Rng) -> Result<(), String> {
    sleep(FILLS_FOR.mul_f64(random.random())).await;
    world.insist(Call::List, INSIST_FOR).await
}
