//! [`Incident`]: a failure or a restart, from its beginning until the cluster has had its hardware back for a while.

use crate::cluster::Cluster;
use crate::driver::study::text;
use crate::margin::SimulatedWorld;
use crate::nemesis::replaced;
use crate::plan::{DRIVE_BYTES, Shape};
use clap::ValueEnum;
use jepsen_like::margin::World;
use node_local::drives::replacement::REFUSED;
use rand::RngExt;
use runtime::side::{Machine, SimDrive, stream_for};
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// After so long, every node and the load balancer know of a failure or a return.
const SETTLES: Duration = Duration::from_secs(20);
/// The load balancer drops an unready gateway within 4 s.
const STOP_DELAY: Duration = Duration::from_secs(5);
/// A node that is restarted stays off for so long.
const RESTART: Duration = Duration::from_secs(5);
/// The operator's polling interval and timeout.
const LOOK: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, Serialize, Deserialize)]
pub(super) enum Incident {
    /// Each node is stopped as soon as `ok-to-stop` agrees, with a `--stop-delay` of 5 s, and started again
    RollingRestart,
    /// A drive fails, and is replaced by an empty one
    DeadDrive,
    /// A node loses power, and returns
    DeadNode,
    /// A zone loses power, and returns
    LostZone,
}

impl Incident {
    /// Strikes, and heals after `away`. Returns the time in between in which the cluster had settled; a rolling restart has none.
    pub(super) async fn happen(self, cluster: &Arc<Cluster>, shape: &Shape, seed: u64, away: Duration) -> Result<Range<Instant>, String> {
        let (turn, mut random) = (seed as usize, stream_for(seed, "incident", 0, 0));
        let zone = shape.zone(turn % shape.zones);
        let node = zone[turn / shape.zones % zone.len()];
        // Not in step with health checks and heartbeats.
        time::sleep(Duration::from_millis(random.random_range(0..2000))).await;
        let mut settled = time::now() + SETTLES..time::now() + away;
        match self {
            Incident::RollingRestart => {
                settled.end = settled.start;
                for index in 0..shape.nodes() {
                    restart(cluster, (node + index) % shape.nodes()).await?;
                }
            }
            Incident::DeadDrive => {
                let machine = &cluster.machines[node];
                let drive = &machine.drives()[turn % shape.drives_per_node];
                drive.set_gone(Some("it failed"));
                time::sleep(away).await;
                replace(machine, drive).await?;
            }
            Incident::DeadNode | Incident::LostZone => {
                let nodes = if self == Incident::LostZone { zone } else { vec![node] };
                nodes.iter().for_each(|node| cluster.machines[*node].cut_power(&mut random));
                time::sleep(away).await;
                nodes.iter().for_each(|node| cluster.machines[*node].restart());
            }
        }
        time::sleep(SETTLES).await;
        Ok(settled)
    }
}

async fn restart(cluster: &Arc<Cluster>, node: usize) -> Result<(), String> {
    let (world, machine, begun) = (SimulatedWorld(cluster.clone()), &cluster.machines[node], time::now());
    while let Err(reason) = world.may_stop(&[node]).await {
        wait(begun, machine, &format!("may not stop: {reason}")).await?;
    }
    cluster.stop_after(node, STOP_DELAY);
    while !machine.is_dead() {
        wait(begun, machine, "still runs").await?;
    }
    time::sleep(RESTART).await;
    machine.restart();
    while cluster.node(node).is_none() {
        wait(begun, machine, "has not started").await?;
    }
    Ok(())
}

async fn replace(machine: &Machine, drive: &SimDrive) -> Result<(), String> {
    let (former, begun) = (replaced::id_of(drive), time::now());
    drive.bring_back(&SimDrive::new(drive.label(), DRIVE_BYTES));
    drive.set_gone(None);
    replaced::say(machine, drive, former).map_err(text)?;
    while let Some(answer) = replaced::answer(drive) {
        if answer.starts_with(REFUSED) {
            replaced::say(machine, drive, former).map_err(text)?;
        }
        wait(begun, machine, &format!("has not taken its new drive: {answer}")).await?;
    }
    Ok(())
}

/// Pauses before the next look, or fails with `complaint` if the operator has waited for too long.
async fn wait(begun: Instant, machine: &Machine, complaint: &str) -> Result<(), String> {
    if time::since(begun) > PATIENCE {
        return Err(format!("after {PATIENCE:?}, {} {complaint}", machine.name()));
    }
    time::sleep(LOOK).await;
    Ok(())
}
