//! Lets all drives fill up. Other files leave each a few MiB for shards, and a client writes until it is refused. The full store must
//! still read, list and delete. Then the operator frees the space, and writes must resume without a restart.

use super::World;
use super::demands::Call;
use crate::plan::DRIVE_BYTES;
use protocol::limits::takes_small_shard;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{now, sleep, sleep_until};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Its number among the faults.
const NUMBER: u64 = u64::MAX;
const ROOM_BYTES: Range<u64> = 256 << 10..2 << 20;
/// The numbers of its objects.
const OBJECTS: Range<u64> = 100..220;
const FILLS_FOR: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(200);

/// Does nothing without a time.
pub(super) async fn fill(world: Arc<World>, at: Option<Duration>, seed: u64) {
    let Some(at) = at else { return };
    sleep_until(world.start + at).await;
    let mut random = stream_for(seed, "filling", 0, 0);
    // The client's objects are small, so they go into the margin of drives that are full for large ones.
    let reserve = (0..).step_by(64 << 10).find(|free| takes_small_shard(*free, DRIVE_BYTES, 0)).expect("an empty drive takes shards");
    world.impaired().fill(NUMBER);
    for place in world.shape.drives() {
        world.standing().drives.entry(place).or_default().full.insert(NUMBER, reserve + random.random_range(ROOM_BYTES));
        world.set_conditions(place);
    }
    let served = use_up(&world, &mut random).await;
    for place in world.shape.drives() {
        world.standing().drives.entry(place).or_default().full.remove(&NUMBER);
        world.set_conditions(place);
    }
    let resumed = world.insist(Call::Put(OBJECTS.end)).await;
    world.impaired().heal(NUMBER);
    if let Err(why) = served.and(resumed) {
        world.violated("full-store-serves", &why);
    }
}

async fn use_up(world: &World, random: &mut ChaCha12Rng) -> Result<(), String> {
    let (until, mut stored) = (now() + FILLS_FOR, Vec::new());
    for number in OBJECTS.take_while(|_| now() < until) {
        match world.attempt(random.random_range(0..world.shape.nodes()), Call::Put(number)).await {
            Ok(()) => stored.push(number),
            Err(why) if why.contains("InsufficientStorage") => {
                crate::armed::note("full-store-serves");
                break;
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
    // The other clients and the background work meet the full drives too.
    sleep(FILLS_FOR.mul_f64(random.random())).await;
    world.insist(Call::List).await?;
    for number in stored {
        world.insist(Call::Get(number)).await?;
        world.insist(Call::Delete(number)).await?;
    }
    Ok(())
}
