//! Faults of processes: signals, and the loss of power.

use super::Strike;
use crate::drives::{Condition, CutEffect, Drive};
use crate::error::Result;
use crate::network::{Cut, End};
use crate::wait;
use jepsen_like::scenario::Fault;
use jepsen_like::timeline::Stage;
use jepsen_like::violation::Violation;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::time::{Duration, Instant};

/// A node must have ended so long after SIGTERM.
const STOP_MAX: Duration = Duration::from_secs(120);
/// What power cuts draw from.
const CUTS: [CutEffect; 6] = [CutEffect::Torn, CutEffect::Torn, CutEffect::Torn, CutEffect::Dropped, CutEffect::Dropped, CutEffect::Kept];

/// Strike and heal.
pub(super) fn carry_out(strike: &Strike, random: &mut ChaCha12Rng) -> Result<()> {
    let (cluster, holds, nodes) = (strike.cluster, &strike.nemesis.holds, &strike.target.nodes);
    let unsynced = CUTS[random.random_range(0..CUTS.len())];
    let cut_power =
        || cluster.cut_power(nodes, unsynced).map(|count| strike.tell(format!("{count} unsynced files and names: {unsynced:?}")));
    match strike.planned.fault {
        Fault::Kill => holds.down(nodes, || cluster.kill(nodes).map(|()| strike.last())),
        Fault::KillSilently => silently(strike, || cluster.kill(nodes)),
        Fault::PowerCut => silently(strike, cut_power),
        Fault::PowerCutMidWrite => {
            let drives = || nodes.iter().flat_map(|node| cluster.drives_of(*node));
            drives().for_each(|drive| drive.begin(Condition::Stuck));
            if !wait::until(strike.planned.lasts(), Duration::from_millis(5), || drives().any(Drive::holds_a_sync)) {
                let what = "power-cut-mid-write: no sync was under way; the power is cut all the same";
                strike.nemesis.note(strike.planned, Stage::Idle, what.to_owned());
            }
            silently(strike, || cut_power().map(|()| drives().for_each(|drive| drive.end(Condition::Stuck))))
        }
        Fault::Pause => {
            holds.set_paused(strike.number(), nodes, true);
            strike.last();
            holds.set_paused(strike.number(), nodes, false);
            Ok(())
        }
        Fault::RollingRestart => nodes.iter().try_for_each(|node| restart(strike, *node)),
        _ => strike.refuse(),
    }
}

/// The kernel closes the connections of a dead process. A dead machine does not, so its links are cut first.
fn silently(strike: &Strike, end: impl FnOnce() -> Result<()>) -> Result<()> {
    let (network, nodes) = (&strike.cluster.network, &strike.target.nodes);
    strike.nemesis.holds.down(nodes, || {
        // Stopped at once: while the rules are loaded, a node would finish its writes.
        nodes.iter().for_each(|node| strike.cluster.set_paused(*node, true));
        network.block(strike.number(), &Cut::both(&End::nodes(nodes), &network.everybody()))?;
        end()?;
        strike.last();
        Ok(network.heal(strike.number())?)
    })
}

/// One turn of a rolling restart.
fn restart(strike: &Strike, node: usize) -> Result<()> {
    let next = Instant::now() + strike.planned.lasts() / strike.target.nodes.len() as u32;
    strike.nemesis.holds.down(&[node], || {
        if !strike.cluster.stop(node, STOP_MAX)? {
            let text = format!("node {} still runs {} s after SIGTERM", node + 1, STOP_MAX.as_secs());
            strike.nemesis.log().violations.push(Violation::new("stops-when-asked", text));
        }
        Ok(())
    })?;
    wait::for_moment(next);
    Ok(())
}
