//! The network of a run: a namespace for each node, joined by a bridge that can be told to fail.
//!
//! The bridge has a namespace of its own, the switch. Packets are dropped there, so a sender sees silence and no error. Clients live in
//! the run's namespace. No namespace has a default route. Only a direction with a [`Link`] passes through user space.
//!
//! Each fault is held under a number of the caller's choice, until [`Network::heal`]. As in simulation, cuts add up, and of several
//! links for one direction the highest number shows. Every call blocks for some milliseconds, while `ip`, `nft` or `ss` runs.

mod cut;
mod faults;
mod link;
mod queue;
mod relay;
#[cfg(test)]
mod tests;

pub(crate) use crate::isolation::Error;
pub(crate) use cut::{Cut, End, NODES_MAX};
pub(crate) use link::Link;

use crate::isolation::Namespace;
use faults::Faults;
use relay::Relay;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Jumbo frames, as is usual between storage nodes. They also spare the relay work.
const MTU_BYTES: usize = 9000;

/// Nodes and clients on one subnet, at [`End::address`]. All ports are free. Threads may share it. A run has one at a time.
///
/// A method that is given a node beyond the last panics. A fault that returns an error has changed nothing.
pub struct Network {
    ends: BTreeMap<End, Namespace>,
    switch: Namespace,
    relay: Relay,
    faults: Mutex<Faults>,
}

impl Network {
    /// Connects the clients and `nodes` nodes, at most [`NODES_MAX`]. `seed` draws delays and losses.
    ///
    /// Refused before [`crate::isolation::enter`], so that the machine's own network never changes.
    pub fn new(nodes: usize, seed: u64) -> Result<Network, Error> {
        if nodes > NODES_MAX {
            return Err(Error::Refused(format!("the subnet has room for {NODES_MAX} nodes, not {nodes}: make the cluster smaller")));
        }
        let mut ends = BTreeMap::from([(End::Clients, Namespace::of_run()?)]);
        for node in 0..nodes {
            ends.insert(End::Node(node), Namespace::new()?);
        }
        let switch = Namespace::new()?;
        let relay = Relay::start(&switch, seed)?;
        // The relay repeats frames of other ports. If the bridge learned from them, it would send the replies to the relay.
        let mut script = format!(
            "link add switch up type bridge\nlink set {tap} mtu {MTU_BYTES} master switch txqueuelen 4096 up\n\
             link set {tap} type bridge_slave learning off flood off\n",
            tap = faults::RELAY_PORT
        );
        for (end, namespace) in &ends {
            let (port, path) = (end.port(), namespace.path());
            script += &format!("link add {port} mtu {MTU_BYTES} type veth peer name chaos0 mtu {MTU_BYTES} netns {path}\n");
            script += &format!("link set {port} master switch up\n");
        }
        switch.ip(&script)?;
        let network = Network { ends, switch, relay, faults: Mutex::default() };
        for (end, namespace) in &network.ends {
            let mut script = format!("address add {}/24 dev chaos0\nlink set chaos0 address {} up\n", end.address(), end.mac());
            // All namespaces of a machine share one small ARP cache. Permanent entries do not count against it.
            for peer in network.ends.keys().filter(|peer| *peer != end) {
                script += &format!("neighbour add {} lladdr {} dev chaos0 nud permanent\n", peer.address(), peer.mac());
            }
            namespace.ip(&script)?;
        }
        network.switch.run("nft", &["--file", "-"], &faults::chains(&network.everybody()))?;
        // The kernel passes a new carrier on within a second, or at once when asked about the link.
        network.switch.ip(&network.ends.keys().map(|end| format!("link show {}\n", end.port())).collect::<String>())?;
        Ok(network)
    }

    /// Makes `command` start in the namespace of `node`. The child is the program itself, so signals reach it.
    pub fn place(&self, node: usize, command: &mut Command) {
        self.namespace(End::Node(node)).place(command);
    }

    /// All nodes, without the clients.
    pub fn nodes(&self) -> Vec<End> {
        self.ends.keys().copied().filter(|end| *end != End::Clients).collect()
    }

    /// All nodes, and the clients.
    pub fn everybody(&self) -> Vec<End> {
        self.ends.keys().copied().collect()
    }

    /// Drops all packets in the directions of `cut`. That includes TCP's acknowledgements, so the open direction soon stalls too.
    pub fn block(&self, number: u64, cut: &Cut) -> Result<(), Error> {
        self.check(cut);
        self.change(|faults| faults.block(number, cut))
    }

    /// Makes each direction of `cut` behave like `link`, also for open connections. Refuses a link that is out of bounds.
    pub fn shape(&self, number: u64, cut: &Cut, link: &Link) -> Result<(), Error> {
        self.check(cut);
        link.check().map_err(|rule| Error::Refused(format!("{rule}: {link:?}")))?;
        self.change(|faults| faults.shape(number, cut, link))
    }

    /// Delays each new connection to `nodes` by `pause`, by holding its SYN back. Of several pauses the longest shows.
    pub fn slow_accept(&self, number: u64, nodes: &[usize], pause: Duration) -> Result<(), Error> {
        let cut = Cut::one_way(&self.everybody(), &End::nodes(nodes));
        self.check(&cut);
        self.change(|faults| faults.slow_accept(number, &cut, pause))
    }

    /// Ends all that is held under `number`, if anything. Delayed packets still arrive.
    pub fn heal(&self, number: u64) -> Result<(), Error> {
        self.change(|faults| faults.heal(number))
    }

    /// Ends all faults.
    pub fn heal_all(&self) -> Result<(), Error> {
        self.change(|faults| *faults = Faults::default())
    }

    /// Breaks the TCP connections between the ends of each direction of `cut`. Both sides notice, even across a partition.
    pub fn reset_connections(&self, cut: &Cut) -> Result<(), Error> {
        self.check(cut);
        let mut peers: BTreeMap<End, BTreeSet<End>> = BTreeMap::new();
        for (one, other) in cut.directions() {
            peers.entry(one).or_default().insert(other);
            peers.entry(other).or_default().insert(one);
        }
        for (end, peers) in peers {
            let filter: Vec<String> = peers.iter().map(|peer| format!("dst {}", peer.address())).collect();
            self.namespace(end).run("ss", &["--kill", "--tcp", "--numeric", &filter.join(" or ")], "")?;
        }
        Ok(())
    }

    fn namespace(&self, end: End) -> &Namespace {
        self.ends.get(&end).expect("a plan names only nodes of its cluster")
    }

    fn check(&self, cut: &Cut) {
        let known = cut.directions().all(|(from, to)| self.ends.contains_key(&from) && self.ends.contains_key(&to));
        assert!(known, "a plan names only nodes of its cluster: {cut:?}");
    }

    fn change(&self, edit: impl FnOnce(&mut Faults)) -> Result<(), Error> {
        self.relay.check()?;
        let mut faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = faults.clone();
        edit(&mut next);
        let rules = next.rules();
        if rules != faults.rules() {
            self.switch.run("nft", &["--file", "-"], &rules)?;
        }
        self.relay.set(next.shapes());
        *faults = next;
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // The kernel clears namespaces away later, but the next network needs the clients' address now. It reports a failure here.
        let _ = self.switch.ip(&format!("link delete {}\n", End::Clients.port()));
    }
}
