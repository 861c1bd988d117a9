//! The ends of the network, and sets of directions between them in the shapes of partitions.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Most nodes of a network.
pub(crate) const NODES_MAX: usize = 200;

/// A place that sends and receives packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// A node, counted from 0.
    Node(usize),
    /// The run itself, with all its clients.
    Clients,
}

/// From the first end to the second.
pub(super) type Direction = (End, End);

impl End {
    /// The ends of these nodes.
    pub fn nodes(nodes: &[usize]) -> Vec<End> {
        nodes.iter().copied().map(End::Node).collect()
    }

    /// Node 0 has 10.77.0.1, and so on. The clients have 10.77.0.254. Panics from [`NODES_MAX`] on.
    pub fn address(self) -> Ipv4Addr {
        let host = match self {
            End::Node(node) if node < NODES_MAX => node as u8 + 1,
            End::Node(node) => panic!("no network has a node {node}"),
            End::Clients => 254,
        };
        Ipv4Addr::new(10, 77, 0, host)
    }

    /// Its Ethernet address.
    pub(super) fn mac(self) -> String {
        format!("02:00:00:00:00:{:02x}", self.address().octets()[3])
    }

    /// The name of its port on the bridge.
    pub(super) fn port(self) -> String {
        match self {
            End::Node(node) => format!("node{node}"),
            End::Clients => "clients".to_owned(),
        }
    }
}

/// A set of directions. None leads from an end to itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cut(BTreeSet<Direction>);

impl Cut {
    /// From each of `from` to each of `to`.
    pub fn one_way(from: &[End], to: &[End]) -> Cut {
        from.iter().flat_map(|from| to.iter().map(|to| (*from, *to))).collect()
    }

    /// There and back.
    pub fn both(one: &[End], other: &[End]) -> Cut {
        Cut::one_way(one, other).directions().flat_map(|(from, to)| [(from, to), (to, from)]).collect()
    }

    /// Leaves each group of nodes only its two neighbours.
    pub fn ring(groups: &[Vec<usize>]) -> Cut {
        Cut::between(groups, |one, other| (2..groups.len() - 1).contains(&one.abs_diff(other)))
    }

    /// Parts two halves, which both still reach the first group.
    pub fn bridge(groups: &[Vec<usize>]) -> Cut {
        let half = groups.len().div_ceil(2);
        Cut::between(groups, |one, other| one > 0 && other > 0 && (one < half) != (other < half))
    }

    fn between(groups: &[Vec<usize>], apart: impl Fn(usize, usize) -> bool) -> Cut {
        let pairs = (0..groups.len()).flat_map(|one| (0..groups.len()).map(move |other| (one, other)));
        let parted = pairs.filter(|(one, other)| apart(*one, *other));
        parted.flat_map(|(one, other)| Cut::one_way(&End::nodes(&groups[one]), &End::nodes(&groups[other])).0).collect()
    }

    /// Each direction once.
    pub fn directions(&self) -> impl Iterator<Item = Direction> {
        self.0.iter().copied()
    }
}

impl FromIterator<Direction> for Cut {
    fn from_iter<I: IntoIterator<Item = Direction>>(directions: I) -> Cut {
        Cut(directions.into_iter().filter(|(from, to)| from != to).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reached(cut: &Cut) -> Vec<Vec<usize>> {
        (0..5).map(|from| (0..5).filter(|to| *to != from && !cut.0.contains(&(End::Node(from), End::Node(*to)))).collect()).collect()
    }

    #[test]
    fn a_ring_leaves_two_neighbours() {
        assert_eq!(reached(&Cut::ring(&[vec![3], vec![0], vec![4], vec![1], vec![2]])), [[3, 4], [2, 4], [1, 3], [0, 2], [0, 1]]);
    }

    #[test]
    fn the_halves_of_a_bridge_meet_in_the_first_group() {
        let cut = Cut::bridge(&[vec![2], vec![0, 1], vec![3], vec![4]]);
        assert_eq!(reached(&cut), [vec![1, 2], vec![0, 2], vec![0, 1, 3, 4], vec![2, 4], vec![2, 3]]);
    }

    #[test]
    fn no_end_is_cut_from_itself() {
        let ends = End::nodes(&[0, 1, 2]);
        assert_eq!(Cut::both(&ends[..1], &ends).directions().count(), 4);
    }
}
