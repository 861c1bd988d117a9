//! [`Roster`]: which of a scenario's hardware founds the cluster. A machine or drive comes later if its first change brings it in.
//!
//! Always holds: after the last change every machine is a node in its true zone, and nothing drains. The final checks rely on that.

use std::collections::BTreeSet;

use super::change::{Change, ChangeKind};
use super::cluster::Cluster;
use super::hardware::Hardware;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    /// The machines of the cluster file. A founder's node id is its position plus one.
    pub founders: Vec<usize>,
    /// By machine: how many of its drives it founds or joins with.
    pub first_drives: Vec<usize>,
    /// The number of drives in use after the last change.
    pub last_drives: usize,
}

/// The hardware in use between two changes.
#[derive(Default)]
struct Lineup {
    nodes: BTreeSet<usize>,
    drives: BTreeSet<(usize, usize)>,
    draining: BTreeSet<(usize, usize)>,
    in_wrong_zone: BTreeSet<usize>,
}

impl Roster {
    /// `changes` come with their offsets in the file. The error has that of the first one which cannot be made.
    pub(super) fn of(cluster: &Cluster, changes: &[(usize, Change)]) -> Result<Roster, (usize, String)> {
        let first_change = |place: (usize, usize), joins: bool| {
            let mut kinds = changes.iter().map(|(_, change)| change.kind).filter(|kind| joins || !matches!(kind, ChangeKind::Join { .. }));
            kinds.find(|kind| kind.hardware().is_some_and(|hardware| hardware.drives(cluster).contains(&place)))
        };
        let is_founder = |node: &usize| !matches!(first_change((*node, 0), true), Some(ChangeKind::Join { .. }));
        let is_added = |node, drive| matches!(first_change((node, drive), false), Some(ChangeKind::AddDrive { .. }));
        let first_drives = |node| (0..cluster.drives_per_node).take_while(|drive| !is_added(node, *drive)).count();
        let all = 0..cluster.nodes();
        let roster =
            Roster { founders: all.clone().filter(is_founder).collect(), first_drives: all.map(first_drives).collect(), last_drives: 0 };

        let last = changes.last().map_or(0, |(offset, _)| *offset);
        if roster.founding_drives() < cluster.scheme.total() || roster.founders.iter().any(|node| roster.first_drives[*node] == 0) {
            return Err((last, format!("the founders need a drive each, and {} in all", cluster.scheme.total())));
        }
        let mut lineup = Lineup::default();
        roster.founders.iter().for_each(|node| lineup.enter(*node, roster.first_drives[*node]));
        for (offset, change) in changes {
            lineup.apply(change.kind, cluster, &roster).map_err(|why| (*offset, format!("{}: {why}", change.text)))?;
        }
        if lineup.nodes.len() < cluster.nodes() || !lineup.draining.is_empty() || !lineup.in_wrong_zone.is_empty() {
            return Err((
                last,
                "in the end no drive may drain, and each machine must be a node of its zone, at least a gateway".to_owned(),
            ));
        }
        Ok(Roster { last_drives: lineup.drives.len(), ..roster })
    }

    /// The number of drives in the cluster file.
    pub fn founding_drives(&self) -> usize {
        self.founders.iter().map(|node| self.first_drives[*node]).sum()
    }
}

impl Lineup {
    fn enter(&mut self, node: usize, drives: usize) {
        self.nodes.insert(node);
        self.drives.extend((0..drives).map(|drive| (node, drive)));
    }

    fn apply(&mut self, kind: ChangeKind, cluster: &Cluster, roster: &Roster) -> Result<(), String> {
        let Some(hardware) = kind.hardware() else { return Ok(()) };
        hardware.check(cluster)?;
        let (nodes, joins) = (hardware.nodes(cluster), matches!(kind, ChangeKind::Join { .. }));
        if let Some(node) = nodes.clone().find(|node| self.nodes.contains(node) == joins) {
            return Err(format!("node {} is {} in the cluster", node + 1, if joins { "already" } else { "not" }));
        }
        let used: BTreeSet<_> = hardware.drives(cluster).into_iter().filter(|place| self.drives.contains(place)).collect();
        let is_drive = matches!(hardware, Hardware::Drive { .. });
        match kind {
            ChangeKind::Join { as_gateway, .. } => {
                nodes.for_each(|node| self.enter(node, if as_gateway { 0 } else { roster.first_drives[node] }))
            }
            ChangeKind::AddDrive { node, drive } if used.is_empty() => _ = self.drives.insert((node, drive)),
            ChangeKind::AddDrive { .. } => return Err("it is in use".to_owned()),
            _ if is_drive && used.is_empty() => return Err("it is not in use".to_owned()),
            ChangeKind::Drain { cancel: false, .. } => self.draining.extend(used),
            ChangeKind::Drain { .. } | ChangeKind::Remove(_) if !used.is_subset(&self.draining) => return Err("drain it first".to_owned()),
            ChangeKind::Drain { .. } => self.draining = &self.draining - &used,
            ChangeKind::Remove(_) => {
                (self.drives, self.draining) = (&self.drives - &used, &self.draining - &used);
                self.nodes.retain(|node| is_drive || !nodes.contains(node));
                self.in_wrong_zone = &self.in_wrong_zone & &self.nodes;
            }
            ChangeKind::SetZone { node, zone } if zone == node / cluster.nodes_per_zone => _ = self.in_wrong_zone.remove(&node),
            ChangeKind::SetZone { node, .. } => _ = self.in_wrong_zone.insert(node),
            ChangeKind::SetAddress { .. } | ChangeKind::SetClass { .. } | ChangeKind::PauseBalance(_) => {}
        }
        Ok(())
    }
}
