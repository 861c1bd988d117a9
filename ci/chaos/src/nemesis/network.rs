//! Faults of the network, in the shapes that they have in simulation.

use super::Strike;
use crate::error::Result;
use crate::network::{Cut, End, Link};
use jepsen_like::scenario::{Fault, Side};
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Strike and heal.
pub(super) fn carry_out(strike: &Strike, random: &mut ChaCha12Rng) -> Result<()> {
    let (network, target, number) = (&strike.cluster.network, strike.target, strike.number());
    let struck = if target.clients { vec![End::Clients] } else { End::nodes(&target.nodes) };
    let others: Vec<End> = network.nodes().into_iter().filter(|end| !struck.contains(end)).collect();
    let all_links = Cut::both(&struck, &network.everybody());
    match strike.planned.fault {
        Fault::Partition => network.block(number, &Cut::both(&struck, &others))?,
        Fault::AsymmetricPartition if strike.planned.side == Some(Side::Out) => network.block(number, &Cut::one_way(&struck, &others))?,
        Fault::AsymmetricPartition => network.block(number, &Cut::one_way(&others, &struck))?,
        Fault::Ring => network.block(number, &Cut::ring(&target.groups))?,
        Fault::Bridge => network.block(number, &Cut::bridge(&target.groups))?,
        Fault::ClientLinksCut if target.clients => network.block(number, &all_links)?,
        Fault::ClientLinksCut => network.block(number, &Cut::both(&struck, &[End::Clients]))?,
        Fault::BadNetwork => network.shape(number, &all_links, &Link::bad_network(random))?,
        Fault::SlowLink => network.shape(number, &all_links, &Link::slow_link(random))?,
        Fault::SlowAccept => network.slow_accept(number, &target.nodes, Duration::from_millis(random.random_range(50..1500)))?,
        Fault::ResetConnections => return Ok(network.reset_connections(&all_links)?),
        Fault::Flapping => return flap(strike, &Cut::both(&struck, &others), random),
        Fault::SwizzleClog => return swizzle(strike, random),
        _ => return strike.refuse(),
    }
    strike.last();
    Ok(network.heal(number)?)
}

fn flap(strike: &Strike, cut: &Cut, random: &mut ChaCha12Rng) -> Result<()> {
    let begun = Instant::now();
    while begun.elapsed() < strike.planned.lasts() {
        strike.cluster.network.block(strike.number(), cut)?;
        sleep(Duration::from_millis(random.random_range(100..1500)));
        strike.cluster.network.heal(strike.number())?;
        sleep(Duration::from_millis(random.random_range(50..1000)));
    }
    Ok(())
}

/// Nodes are cut off one after another in the first half of the time. They return in another order in the second.
fn swizzle(strike: &Strike, random: &mut ChaCha12Rng) -> Result<()> {
    let (network, mut nodes) = (&strike.cluster.network, strike.target.nodes.clone());
    let step = strike.planned.lasts() / (2 * nodes.len().max(1) as u32);
    nodes.shuffle(random);
    for node in &nodes {
        network.block(strike.number() + *node as u64, &Cut::both(&[End::Node(*node)], &network.nodes()))?;
        sleep(step);
    }
    nodes.shuffle(random);
    for node in &nodes {
        network.heal(strike.number() + *node as u64)?;
        sleep(step);
    }
    Ok(())
}
