//! The faults that hold now, and what they ask of nftables and of the relay. Pure.

use super::cut::{Cut, Direction, End};
use super::link::Link;
use super::queue::Shapes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The relay's port on the bridge.
pub(super) const RELAY_PORT: &str = "relay";

/// Faults by number and direction.
#[derive(Clone, Default)]
pub(super) struct Faults {
    blocks: BTreeSet<(u64, Direction)>,
    links: BTreeMap<(u64, Direction), Link>,
    accept_pauses: BTreeMap<(u64, Direction), Duration>,
}

impl Faults {
    pub(super) fn block(&mut self, number: u64, cut: &Cut) {
        self.blocks.extend(cut.directions().map(|direction| (number, direction)));
    }

    pub(super) fn shape(&mut self, number: u64, cut: &Cut, link: &Link) {
        self.links.extend(cut.directions().map(|direction| ((number, direction), link.clone())));
    }

    pub(super) fn slow_accept(&mut self, number: u64, cut: &Cut, pause: Duration) {
        self.accept_pauses.extend(cut.directions().map(|direction| ((number, direction), pause)));
    }

    pub(super) fn heal(&mut self, number: u64) {
        self.blocks.retain(|(held, _)| *held != number);
        self.links.retain(|(held, _), _| *held != number);
        self.accept_pauses.retain(|(held, _), _| *held != number);
    }

    /// A script that replaces all rules of the switch in one transaction.
    ///
    /// Frames go to the relay before the bridge sees them, so a cut also stops those that were delayed.
    pub(super) fn rules(&self) -> String {
        let mut script = "flush table bridge chaos\nflush table netdev chaos\n".to_owned();
        for (from, to) in by_sender(&self.blocks) {
            script += &format!("add rule bridge chaos cuts ip saddr {} ip daddr {{ {to} }} drop\n", from.address());
        }
        let relayed = [(by_sender(self.links.keys()), ""), (by_sender(self.accept_pauses.keys()), " tcp flags & (syn | ack) == syn")];
        for (senders, only) in relayed {
            for (from, to) in senders {
                let port = from.port();
                script += &format!("add rule netdev chaos {port} ip daddr {{ {to} }}{only} fwd to {RELAY_PORT}\n");
            }
        }
        script
    }

    /// What the relay does in each direction.
    pub(super) fn shapes(&self) -> Shapes {
        let mut shapes = Shapes::new();
        for ((_, (from, to)), link) in &self.links {
            shapes.entry((from.address(), to.address())).or_default().link = link.clone();
        }
        for ((_, (from, to)), pause) in &self.accept_pauses {
            let shape = shapes.entry((from.address(), to.address())).or_default();
            shape.accept_pause = shape.accept_pause.max(*pause);
        }
        shapes
    }
}

/// A script that creates the empty chains which [`Faults::rules`] fills.
pub(super) fn chains(ends: &[End]) -> String {
    let mut script = "add table bridge chaos\nadd table netdev chaos\n".to_owned();
    script += "add chain bridge chaos cuts { type filter hook forward priority 0; }\n";
    for port in ends.iter().map(|end| end.port()) {
        script += &format!("add chain netdev chaos {port} {{ type filter hook ingress device {port} priority 0; }}\n");
    }
    script
}

/// Each sender with the list of its receivers' addresses.
fn by_sender<'a>(held: impl IntoIterator<Item = &'a (u64, Direction)>) -> Vec<(End, String)> {
    let mut senders: BTreeMap<End, BTreeSet<String>> = BTreeMap::new();
    for (_, (from, to)) in held {
        senders.entry(*from).or_default().insert(to.address().to_string());
    }
    senders.into_iter().map(|(from, to)| (from, Vec::from_iter(to).join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_clients(nodes: &[usize]) -> Cut {
        Cut::one_way(&[End::Clients], &End::nodes(nodes))
    }

    fn added(faults: &Faults) -> Vec<String> {
        faults.rules().lines().filter_map(|line| line.strip_prefix("add rule ")).map(str::to_owned).collect()
    }

    #[test]
    fn a_direction_is_blocked_until_its_last_fault_is_healed() {
        let mut faults = Faults::default();
        faults.block(1, &from_clients(&[0, 1]));
        faults.block(2, &from_clients(&[1]));
        assert_eq!(added(&faults), ["bridge chaos cuts ip saddr 10.77.0.254 ip daddr { 10.77.0.1, 10.77.0.2 } drop"]);
        faults.heal(1);
        assert_eq!(added(&faults), ["bridge chaos cuts ip saddr 10.77.0.254 ip daddr { 10.77.0.2 } drop"]);
    }

    #[test]
    fn the_highest_link_and_the_longest_pause_show_and_healing_frees_the_relay() {
        let mut faults = Faults::default();
        for (number, loss, pause) in [(2, 0.2, 1), (3, 0.3, 2), (1, 0.1, 5)] {
            faults.shape(number, &from_clients(&[0]), &Link { loss, ..Link::default() });
            faults.slow_accept(number, &from_clients(&[0]), Duration::from_secs(pause));
        }
        for (loss, pause, healed) in [(0.3, 5, 3), (0.2, 5, 1), (0.2, 1, 2)] {
            let shape = faults.shapes().into_values().next().unwrap();
            assert_eq!((shape.link.loss, shape.accept_pause.as_secs(), added(&faults).len()), (loss, pause, 2));
            faults.heal(healed);
        }
        assert!(added(&faults).is_empty() && faults.shapes().is_empty());
    }
}
