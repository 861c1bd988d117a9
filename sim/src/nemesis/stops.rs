//! Switches the whole store off or suspends it, for hours or days, amid the other faults.
//!
//! Only the calendar moves: no timer fires and no task runs. So a stop costs the same processor time however long it is, and the other
//! faults go on afterwards where they were.

use super::World;
use super::spared::SparedFaults;
use jepsen_like::scenario::{Chores, Fault, LongStop};
use runtime::side::{self, stream_for};
use runtime::time::{sleep, sleep_until};
use std::time::Duration;

/// A frozen clock and the clock of a clone would make the stop a jump, which rightly needs an acceptance. The fault budget lets no
/// further outage follow the other two at once.
const SPOIL_A_STOP: &[Fault] = &[Fault::ClockFreeze, Fault::NodeCloned, Fault::LastBatchRot, Fault::DriveMountedTwice];
/// Time for the last packets of the machines to arrive.
const POWER_FADES: Duration = Duration::from_secs(1);

/// Returns when the stops of `chores` are over.
pub(super) async fn make(world: &World, chores: Chores, seed: u64) {
    if chores.time_service {
        world.cluster.machines.iter().for_each(|machine| machine.set_clock_synchronised(true));
    }
    let stops = [(chores.power_off, false), (chores.suspension, true)];
    let mut stops = Vec::from_iter(stops.into_iter().filter_map(|(stop, is_suspension)| Some((stop?, is_suspension))));
    stops.sort_by_key(|(stop, _)| stop.at);
    for (LongStop { at, lasts }, is_suspension) in stops {
        sleep_until(world.start + at).await;
        let _spared = SparedFaults::once_healed(world, SPOIL_A_STOP).await;
        tracing::info!(?lasts, is_suspension, "the store stops");
        if is_suspension {
            side::suspend(&world.cluster.machines, lasts);
            world.count("suspensions");
        } else {
            switch_off(world, lasts, seed).await;
            world.count("long stops");
        }
    }
}

async fn switch_off(world: &World, lasts: Duration, seed: u64) {
    let mut random = stream_for(seed, "long stop", 0, 0);
    (0..world.shape.nodes()).for_each(|node| world.cut_power(node, &mut random));
    sleep(POWER_FADES).await;
    side::step_calendar(lasts);
    (0..world.shape.nodes()).for_each(|node| world.bring_up(node));
}
