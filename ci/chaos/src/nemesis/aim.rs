//! What a fault strikes, decided in its moment.

use crate::error::Result;
use crate::watch::Watch;
use jepsen_like::plan::{Aim, DriveAddress, PlannedFault, Shape, node_names, sides};
use jepsen_like::scenario::Strikes;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha12Rng;
use std::collections::BTreeSet;

/// Folders of a drive.
pub(super) const SHARDS: &str = "slots";
const LOGS: &str = "raft";

#[derive(Clone, Default)]
pub(super) struct Target {
    /// The struck nodes, or those of the struck drives.
    pub nodes: Vec<usize>,
    /// Nodes in an arrangement.
    pub groups: Vec<Vec<usize>>,
    pub drives: Vec<DriveAddress>,
    /// Where on the drives; "" is anywhere.
    pub folder: &'static str,
    pub clients: bool,
}

impl Target {
    fn nodes(nodes: Vec<usize>) -> Target {
        Target { nodes, ..Target::default() }
    }

    fn drives(drives: impl IntoIterator<Item = DriveAddress>, folder: &'static str) -> Target {
        let drives = Vec::from_iter(drives);
        let nodes: BTreeSet<usize> = drives.iter().map(|place| place.node).collect();
        Target { drives, folder, ..Target::nodes(nodes.into_iter().collect()) }
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&match (self.drives.as_slice(), self.groups.as_slice()) {
            _ if self.clients => "the clients".to_owned(),
            ([], []) => node_names(&self.nodes),
            ([], groups) => sides(groups),
            (drives, _) => drives.iter().map(DriveAddress::to_string).collect::<Vec<_>>().join(", "),
        })
    }
}

/// `first` is what the fault struck that this one follows. `None` if it aims at a leader and none is known.
pub(super) fn resolve(
    planned: &PlannedFault,
    first: Option<&Target>,
    shape: &Shape,
    watch: &Watch,
    random: &mut ChaCha12Rng,
) -> Result<Option<Target>> {
    let of_drives = planned.fault.strikes() == Strikes::Drives;
    Ok(Some(match (&planned.aim, first) {
        (Aim::Nodes(nodes), _) => Target::nodes(nodes.clone()),
        (Aim::Groups(groups), _) => Target { groups: groups.clone(), ..Target::default() },
        (Aim::Clients, _) => Target { clients: true, ..Target::default() },
        (Aim::Drives(places), _) => Target::drives(places.clone(), ""),
        (Aim::Shards { among }, _) => Target::drives(among.choose(random).copied(), SHARDS),
        (Aim::Logs { among }, _) => Target::drives(among.choose(random).copied(), LOGS),
        (Aim::TheSame, Some(first)) if of_drives => {
            let struck = first.drives.choose(random).copied();
            Target::drives(struck.or_else(|| first.nodes.iter().flat_map(|node| shape.drives_of(*node)).choose(random)), "")
        }
        (Aim::TheSame, Some(first)) => Target::nodes(first.nodes.clone()),
        (Aim::RootLeader | Aim::PartitionLeader, _) if !of_drives => {
            let groups = watch.leaders().into_iter().filter(|(group, _)| (*group == protocol::ROOT.0) == (planned.aim == Aim::RootLeader));
            return Ok(groups.filter_map(|(_, leader)| leader).choose(random).map(|(_, node)| Target::nodes(vec![node])));
        }
        _ => return Err("its target cannot be seen from outside real processes".into()),
    }))
}
