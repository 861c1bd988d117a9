//! A cloned VM: a copy of a node's drives runs on a machine with another address, and a load balancer sends it the node's clients.
//!
//! The judge knows only the original's drives. So it finds every write that the copy acknowledges with a shard or a vote of its own.

use super::FaultStrike;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side;
use runtime::time;
use std::time::Duration;

/// How often is looked whether the copy has ended. Its supervisor then starts it again.
const LOOK: Duration = Duration::from_millis(250);
/// Looks from the copy's end to its next start.
const LOOKS_TO_RESTART: u32 = 8;

/// Strike and heal.
pub(super) async fn carry_out(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    blow.let_go();
    let off_for = |random: &mut ChaCha12Rng| random.random_bool(0.5).then(|| blow.planned.lasts().mul_f64(random.random_range(0.3..0.9)));
    let copies: Vec<_> = blow.struck.nodes.iter().map(|node| run_copy(blow, *node, off_for(random))).collect();
    futures::future::join_all(copies).await;
}

async fn run_copy(blow: &FaultStrike<'_>, node: usize, original_off_for: Option<Duration>) {
    let (world, begun) = (blow.world, time::now());
    let mut returns = original_off_for.inspect(|_| world.kill(node));
    let (original, copy) = (world.machine(node), world.cluster.start_copy(node));
    let mut dead_looks = 0;
    side::divert(&world.clients, original, Some(&copy));
    side::reset_connections(&world.clients, original);
    while time::since(begun) < blow.planned.lasts() {
        time::sleep(LOOK.min(blow.planned.lasts().saturating_sub(time::since(begun)))).await;
        if returns.take_if(|after| time::since(begun) >= *after).is_some() {
            world.bring_up(node);
        }
        dead_looks = if copy.is_dead() { dead_looks + 1 } else { 0 };
        if dead_looks == 1 {
            side::divert(&world.clients, original, None);
        } else if dead_looks == LOOKS_TO_RESTART {
            dead_looks = 0;
            copy.restart();
            side::divert(&world.clients, original, Some(&copy));
        }
    }
    side::divert(&world.clients, original, None);
    world.cluster.end_copy(node, &copy);
    if returns.is_some() {
        world.bring_up(node);
    }
}
