//! [`Outage`]: nodes, drives or a link that fail after a plan's faults are over, in a way that the seed draws.
//!
//! Few failures are clean. A node may stand still with its connections open, or hear nothing while it still sends. So each promise about
//! a loss is tried under all these ways.
//!
//! Always holds: an outage destroys nothing that was synced. Clients and operators still reach a node that is only cut off from its peers.

use crate::cluster::Cluster;
use crate::judge::FailureDomains;
use crate::plan::DriveAddress;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Firewall, Machine, SimDrive};
use runtime::time::{now, sleep};
use std::time::Duration;

/// An orderly stop that takes longer is ended.
const STOP_MAX: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(50);

/// What fails, and how. Machines are counted from 0.
#[derive(Clone, Debug)]
pub(crate) enum Outage {
    Nodes(Vec<usize>, NodeFailure),
    Drives(Vec<DriveAddress>, DriveFailure),
    /// Two nodes that both reach all others.
    Link {
        from: usize,
        to: usize,
        is_one_way: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NodeFailure {
    Stopped,
    Killed,
    KilledSilently,
    PowerCut,
    Paused,
    /// Nothing passes between them and the other nodes.
    Partitioned,
    ReceiveNothing,
    SendNothing,
    /// They can dial the other nodes, which cannot dial them.
    PortClosed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DriveFailure {
    Pulled,
    /// Syncs do not return, and soon nothing does.
    Hung,
}

impl Outage {
    /// Any zone, rack, node, drive or link, whether the store survives its loss or not.
    pub(crate) fn draw(cluster: &Cluster, domains: &FailureDomains, random: &mut ChaCha12Rng) -> Outage {
        let mut pair = cluster.members().sample(random, 2);
        pair.shuffle(random);
        let kind = domains.values().filter(|all| all.len() > 1).choose(random);
        match (random.random_range(0..4), kind.and_then(|all| all.choose(random)), &pair[..]) {
            (0 | 1, Some(nodes), _) => Outage::of_nodes(nodes.clone(), random),
            (2, _, [from, to]) => Outage::Link { from: *from, to: *to, is_one_way: random.random() },
            _ => Outage::of_drives(drives_in_use(cluster).into_iter().sample(random, 1), random),
        }
    }

    pub(crate) fn of_nodes(nodes: Vec<usize>, random: &mut ChaCha12Rng) -> Outage {
        use NodeFailure::{Killed, KilledSilently, Partitioned, Paused, PortClosed, PowerCut, ReceiveNothing, SendNothing, Stopped};
        let all = [Stopped, Killed, KilledSilently, PowerCut, Paused, Partitioned, ReceiveNothing, SendNothing, PortClosed];
        Outage::Nodes(nodes, all[random.random_range(0..all.len())])
    }

    pub(crate) fn of_drives(places: Vec<DriveAddress>, random: &mut ChaCha12Rng) -> Outage {
        Outage::Drives(places, if random.random_ratio(1, 3) { DriveFailure::Hung } else { DriveFailure::Pulled })
    }

    /// Returns when all has failed. A node that is dead already stays so.
    pub(crate) async fn begin(&self, cluster: &Cluster, random: &mut ChaCha12Rng) {
        tracing::info!(outage = ?self, "an outage begins");
        self.set_conditions(cluster, true);
        let Outage::Nodes(nodes, failure) = self else { return };
        let running = || nodes.iter().copied().filter(|node| !cluster.machines[*node].is_dead());
        for node in running() {
            let machine = &cluster.machines[node];
            match failure {
                NodeFailure::Stopped => cluster.stop(node),
                NodeFailure::Killed => machine.kill(),
                NodeFailure::KilledSilently => machine.kill_silently(),
                NodeFailure::PowerCut => cluster.cut_power(node, random),
                NodeFailure::Paused => machine.pause(),
                _ => {}
            }
        }
        if *failure == NodeFailure::Stopped {
            let deadline = now() + STOP_MAX;
            while running().next().is_some() && now() < deadline {
                sleep(LOOK).await;
            }
            running().for_each(|node| cluster.machines[node].kill());
        }
    }

    /// Brings all back, and does not wait for it to serve.
    pub(crate) fn end(&self, cluster: &Cluster) {
        tracing::info!(outage = ?self, "an outage ends");
        self.set_conditions(cluster, false);
        match self {
            Outage::Nodes(nodes, NodeFailure::Paused) => nodes.iter().for_each(|node| cluster.machines[*node].resume()),
            // A node opens a closed drive only when it starts.
            Outage::Drives(places, DriveFailure::Pulled) => places.iter().for_each(|place| cluster.machines[place.node].restart()),
            _ => {}
        }
        cluster.members().map(|node| &cluster.machines[node]).filter(|machine| machine.is_dead()).for_each(Machine::restart);
    }

    /// The gateways that a load balancer would take out of service.
    pub(crate) fn gateways(&self) -> Vec<usize> {
        match self {
            Outage::Nodes(nodes, _) => nodes.clone(),
            Outage::Drives(..) => Vec::new(),
            Outage::Link { from, to, .. } => vec![*from, *to],
        }
    }

    /// Sets or lifts what lasts on links and drives.
    fn set_conditions(&self, cluster: &Cluster, is_on: bool) {
        let machines = &cluster.machines;
        let block = if is_on { side::block } else { side::unblock };
        match self {
            Outage::Nodes(nodes, failure) => {
                let others = || (0..machines.len()).filter(|other| !nodes.contains(other));
                for (own, other) in nodes.iter().flat_map(|own| others().map(move |other| (&machines[*own], &machines[other]))) {
                    if matches!(failure, NodeFailure::Partitioned | NodeFailure::ReceiveNothing) {
                        block(other, own);
                    }
                    if matches!(failure, NodeFailure::Partitioned | NodeFailure::SendNothing) {
                        block(own, other);
                    }
                    if *failure == NodeFailure::PortClosed {
                        side::set_firewall(other, own, Firewall::Drops, is_on);
                        side::reset_connections(other, own);
                    }
                }
            }
            Outage::Drives(places, failure) => {
                for drive in places.iter().map(|place| drive_at(cluster, *place)) {
                    match failure {
                        DriveFailure::Pulled => drive.set_gone(is_on.then_some("it was pulled")),
                        DriveFailure::Hung => drive.set_stuck(is_on),
                    }
                }
            }
            Outage::Link { from, to, is_one_way } => {
                block(&machines[*from], &machines[*to]);
                if !is_one_way {
                    block(&machines[*to], &machines[*from]);
                }
            }
        }
    }
}

/// The places of the formatted drives that are there.
pub(crate) fn drives_in_use(cluster: &Cluster) -> Vec<DriveAddress> {
    let of_node = |node: usize| (0..cluster.machines[node].drives().len()).map(move |drive| DriveAddress { node, drive });
    let is_in_use = |one: &SimDrive| one.gone().is_none() && matches!(drive::inspect(&one.inspect()), Ok(drive::Inspection::Formatted(_)));
    cluster.members().flat_map(of_node).filter(|place| is_in_use(drive_at(cluster, *place))).collect()
}

pub(crate) fn drive_at(cluster: &Cluster, place: DriveAddress) -> &SimDrive {
    &cluster.machines[place.node].drives()[place.drive]
}
