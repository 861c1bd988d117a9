//! [`Hardware`]: a zone, machine or drive of a scenario, by its position.

use std::fmt;
use std::ops::Range;

use super::cluster::Cluster;

/// Positions count from 0 here, and from 1 in files. They are not ids: a machine gets a new node id at each join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hardware {
    Zone(usize),
    Node(usize),
    Drive { node: usize, drive: usize },
}

impl Hardware {
    /// `zone 2`, `node 4` or `node 4 drive 1`.
    pub(super) fn from_words(words: &[&str]) -> Option<Hardware> {
        match words {
            ["zone", zone] => position(zone).map(Hardware::Zone),
            ["node", node] => position(node).map(Hardware::Node),
            ["node", node, "drive", drive] => Some(Hardware::Drive { node: position(node)?, drive: position(drive)? }),
            _ => None,
        }
    }

    /// Its machines; for a drive, the machine that has it.
    pub fn nodes(self, cluster: &Cluster) -> Range<usize> {
        match self {
            Hardware::Zone(zone) => zone * cluster.nodes_per_zone..(zone + 1) * cluster.nodes_per_zone,
            Hardware::Node(node) | Hardware::Drive { node, .. } => node..node + 1,
        }
    }

    /// Its drives as (machine, drive), whether or not they are in use.
    pub fn drives(self, cluster: &Cluster) -> Vec<(usize, usize)> {
        match self {
            Hardware::Drive { node, drive } => vec![(node, drive)],
            _ => self.nodes(cluster).flat_map(|node| (0..cluster.drives_per_node).map(move |drive| (node, drive))).collect(),
        }
    }

    pub(super) fn check(self, cluster: &Cluster) -> Result<(), String> {
        let exists = self.drives(cluster).iter().all(|(node, drive)| *node < cluster.nodes() && *drive < cluster.drives_per_node);
        exists.ok_or_else(|| format!("[cluster] has no {self}"))
    }
}

/// A number of a file, as an index.
pub(super) fn position(word: &str) -> Option<usize> {
    word.parse::<u16>().ok()?.checked_sub(1).map(usize::from)
}

impl fmt::Display for Hardware {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hardware::Zone(zone) => write!(f, "zone {}", zone + 1),
            Hardware::Node(node) => write!(f, "node {}", node + 1),
            Hardware::Drive { node, drive } => write!(f, "node {} drive {}", node + 1, drive + 1),
        }
    }
}
