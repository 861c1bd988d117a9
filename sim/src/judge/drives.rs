//! [`Drives`]: the simulated drives by their ids, with the machine and the zone that each stands in, and what faults did
//! to them.

use super::unwalked::UnwalkedSchemes;
use crate::cluster::Cluster;
use crate::plan::DriveAddress;
use crate::violation::Violation;
use control::{LiveMap, Membership};
use protocol::{DriveId, NodeId};
use runtime::disk::Disk;
use runtime::side::{FaultMark, SimDrive};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// Where a drive stands.
#[derive(Clone)]
pub(super) struct DriveLocation {
    pub drive: SimDrive,
    /// What would be left of it if power failed, at each look.
    durable: Arc<dyn Disk>,
    /// Index of its machine.
    pub machine: usize,
    pub node: NodeId,
    /// As the map has them.
    pub zone: String,
    pub rack: String,
    /// It takes shards, and the root leader has checked all volumes against a map that says so.
    is_promising: bool,
    /// It was emptied and removed. Only old log entries name it.
    is_removed: bool,
    /// The place in which it stood, if it was replaced. An old copy may bring it back there.
    former_place: Option<SimDrive>,
}

impl DriveLocation {
    fn new(drive: &SimDrive, machine: usize, node: NodeId, zone: &str, rack: &str) -> DriveLocation {
        let (zone, rack) = (zone.to_owned(), rack.to_owned());
        DriveLocation {
            drive: drive.clone(),
            durable: drive.durable(),
            machine,
            node,
            zone,
            rack,
            is_promising: true,
            is_removed: false,
            former_place: None,
        }
    }

    /// The same place, with all that it held gone for good.
    fn emptied(&self, reason: &str) -> DriveLocation {
        let drive = SimDrive::new(self.drive.label(), 0);
        drive.fail_for_good(reason);
        DriveLocation { durable: drive.durable(), drive, ..self.clone() }
    }
}

/// All drives of a cluster.
pub(super) struct Drives(BTreeMap<DriveId, DriveLocation>, UnwalkedSchemes);

impl Drives {
    /// The drives as the cluster was founded: position, not content.
    pub(super) fn of(cluster: &Cluster) -> Drives {
        let mut places = BTreeMap::new();
        for node in &cluster.bootstrap.map.nodes {
            let machine = cluster.machine_of(node.id).expect("each founder has a machine");
            for (drive, listed) in cluster.machines[machine].drives().iter().zip(&node.drives) {
                places.insert(listed.id, DriveLocation::new(drive, machine, node.id, &node.zone, &node.rack));
            }
        }
        Drives(places, UnwalkedSchemes::default())
    }

    /// With the drives that took the place of lost ones, each behind the one that it replaces. `None` if all are known. The shards of a
    /// drive that was replaced are gone for good.
    pub(super) fn with(&self, new: &[(DriveId, DriveId)]) -> Option<Drives> {
        let mut places = self.0.clone();
        for (former, id) in new.iter().filter(|(_, id)| !self.0.contains_key(id)) {
            let Some(place) = places.get(former).cloned() else { continue };
            places.insert(*former, DriveLocation { former_place: Some(place.drive.clone()), ..place.emptied("replaced") });
            places.insert(*id, place);
        }
        (places.len() > self.0.len()).then(|| Drives(places, self.1.clone()))
    }

    /// With the additions, removals and zones of `map`. An added drive is found by its label.
    pub(super) fn following(&self, map: &LiveMap, cluster: &Cluster) -> Drives {
        let (mut places, is_walked) = (self.0.clone(), map.head.walked >= map.head.reshaped);
        let has_moved = places.values().any(|place| map.nodes[&place.node].zone != place.zone);
        for row in map.drives.values() {
            let node = &map.nodes[&row.node];
            if !places.contains_key(&row.id) {
                // A drive that was removed as lost stays in its place until another is added there.
                let has_left = |id: &DriveId| map.drives.get(id).is_some_and(|former| former.state == Membership::Removed);
                for (_, former) in places.iter_mut().filter(|(id, former)| has_left(id) && former.drive.label() == row.label) {
                    *former = former.emptied("wiped");
                }
            }
            let place = places.entry(row.id).or_insert_with(|| {
                let machine = cluster.machine_of(node.id).expect("only a node that has started adds drives");
                let drive = cluster.machines[machine].drives().iter().find(|drive| drive.label() == row.label);
                let drive = drive.expect("a node adds its own folders");
                DriveLocation { is_promising: false, ..DriveLocation::new(drive, machine, node.id, &node.zone, &node.rack) }
            });
            place.zone.clone_from(&node.zone);
            place.is_promising = row.takes_shards() && (is_walked || (place.is_promising && !has_moved));
            if row.state == Membership::Removed && !row.lost && !place.is_removed {
                *place = DriveLocation { is_removed: true, ..place.emptied("removed") };
            }
        }
        Drives(places, self.1.following(&map.head, cluster.bootstrap.scheme))
    }

    /// The schemes under which the volumes on these drives may have got their marks.
    pub(super) fn unwalked_schemes(&self) -> &UnwalkedSchemes {
        &self.1
    }

    /// The drives over which a volume must be spread, unless it is marked as at risk.
    pub(super) fn promising(&self) -> impl Iterator<Item = (DriveId, &DriveLocation)> {
        self.iter().filter(|(_, place)| place.is_promising)
    }

    /// How many of `others` are in the zone, in the rack and on the machine of a drive.
    pub(super) fn neighbours(&self, id: DriveId, others: &[DriveId]) -> [usize; 3] {
        let own = &self.0[&id];
        let near = others.iter().map(|other| &self.0[other]).filter(|other| other.zone == own.zone);
        [
            near.clone().count(),
            near.clone().filter(|other| other.rack == own.rack).count(),
            near.filter(|other| other.node == own.node).count(),
        ]
    }

    /// Whether one of `members` can move without making zones, racks or machines less even.
    pub(super) fn keeps_spread(&self, members: &[DriveId], from: DriveId, to: DriveId) -> bool {
        let others: Vec<DriveId> = members.iter().copied().filter(|member| *member != from).collect();
        !members.contains(&to) && self.neighbours(to, &others).into_iter().zip(self.neighbours(from, &others)).all(|(to, from)| to <= from)
    }

    /// What would be there if power failed now.
    pub(super) fn durable(&self, id: DriveId) -> Arc<dyn Disk> {
        self.0[&id].durable.clone()
    }

    /// The same for a replaced drive, while an old copy of it stands in the place of its successor. Its replicas then run again.
    pub(super) fn returned(&self, id: DriveId) -> Option<Arc<dyn Disk>> {
        self.0.get(&id)?.former_place.as_ref().filter(|place| holds(place, id)).map(SimDrive::durable)
    }

    pub(super) fn get(&self, id: DriveId) -> Option<&DriveLocation> {
        self.0.get(&id)
    }

    /// Whether the superblock in a drive's place names that drive.
    pub(super) fn is_in_place(&self, id: DriveId) -> bool {
        self.0.get(&id).is_some_and(|place| holds(&place.drive, id))
    }

    /// All drives that ever stood in a place, the oldest first.
    pub(super) fn at(&self, address: DriveAddress) -> impl Iterator<Item = DriveId> {
        self.0.iter().filter(move |(_, place)| place.drive.label() == address.to_string()).map(|(id, _)| *id)
    }

    pub(super) fn label(&self, id: DriveId) -> String {
        self.0.get(&id).map_or_else(|| format!("drive {id}"), |place| place.drive.label().to_string())
    }

    /// All but those that were emptied and removed.
    pub(super) fn iter(&self) -> impl Iterator<Item = (DriveId, &DriveLocation)> {
        self.0.iter().filter(|(_, place)| !place.is_removed).map(|(id, place)| (*id, place))
    }
}

fn holds(place: &SimDrive, id: DriveId) -> bool {
    matches!(::drive::inspect(&place.inspect()), Ok(::drive::Inspection::Formatted(identity)) if identity.drive == id)
}

/// What people call a drive that is known by its id alone: as its label has it, since ids tell where a drive stood at the founding.
pub(super) fn name(id: DriveId) -> String {
    format!("node {} drive {}", id.0 >> 16, (id.0 & 0xffff) + 1)
}

/// A slot that is being rebuilt comes to this drive: writers need what is left of it.
pub(super) fn filled_up(id: DriveId, drives: &Drives) -> Option<Violation> {
    let space = drives.get(id)?.drive.inspect().space().ok()?;
    let text = || format!("a slot is rebuilt on {}, of which {} bytes of {} are free", drives.label(id), space.free, space.total);
    (space.free < space.total / 20).then(|| Violation::new("rebuilding-leaves-room", text()))
}

/// Places of slots that running nodes counted as damaged, the most of each drive.
#[derive(Default)]
pub(super) struct CountedDamage(BTreeMap<DriveId, u64>);

impl CountedDamage {
    /// Take in what they count now.
    pub(super) fn note(&mut self, cluster: &Cluster) {
        let nodes = (0..cluster.machines.len()).filter_map(|index| cluster.node(index));
        for status in nodes.flat_map(|node| node.storage().status()).filter(|status| status.damage > 0) {
            let most = self.0.entry(status.drive).or_default();
            *most = status.damage.max(*most);
        }
    }

    /// What was counted on drives that no fault has `touched`.
    pub(super) fn unexplained(&self, touched: &BTreeSet<DriveId>, drives: &Drives) -> Vec<Violation> {
        let text = |(drive, damage): (&DriveId, &u64)| {
            format!("{} counted {damage} places of its slots as damaged, which no fault explains", drives.label(*drive))
        };
        let unexplained = self.0.iter().filter(|(drive, _)| !touched.contains(drive));
        unexplained.map(|counted| Violation::new("damage-explained", text(counted))).collect()
    }
}

/// Why the shards and replicas of a drive are out of reach.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum OutageCause {
    /// It is gone, has failed, or its node has closed it.
    Drive,
    /// Its machine does not run.
    Machine,
    /// No machine of its zone runs.
    Zone,
}

/// What faults did to the drives, as of one moment.
#[derive(Default)]
pub(super) struct Harm {
    out: BTreeMap<DriveId, OutageCause>,
    marks: BTreeMap<(DriveId, String), Vec<FaultMark>>,
}

impl Harm {
    /// Look at all drives now.
    pub(super) fn now(drives: &Drives, cluster: &Cluster) -> Harm {
        let dead: Vec<bool> = cluster.machines.iter().map(|machine| machine.is_dead()).collect();
        let living: BTreeSet<&str> =
            drives.iter().filter(|(_, place)| !dead[place.machine]).map(|(_, place)| place.zone.as_str()).collect();
        let closed: BTreeSet<DriveId> = (0..cluster.machines.len())
            .filter_map(|index| cluster.node(index))
            .flat_map(|node| node.storage().status())
            .filter(|status| status.closed.is_some())
            .map(|status| status.drive)
            .collect();
        let mut harm = Harm::default();
        for (id, place) in drives.iter() {
            let out = if !living.contains(place.zone.as_str()) {
                Some(OutageCause::Zone)
            } else if dead[place.machine] {
                Some(OutageCause::Machine)
            } else if place.drive.gone().is_some() || place.drive.has_failed() || closed.contains(&id) {
                Some(OutageCause::Drive)
            } else {
                None
            };
            harm.out.extend(out.map(|out| (id, out)));
            // An index is only a cache: its damage excuses nothing.
            for mark in place.drive.fault_marks().into_iter().filter(|mark| !mark.file.ends_with(".index")) {
                harm.marks.entry((id, mark.file.clone())).or_default().push(mark);
            }
        }
        harm
    }

    /// Why a drive is out of reach, if it is.
    pub(super) fn out(&self, id: DriveId) -> Option<OutageCause> {
        self.out.get(&id).copied()
    }

    /// What is wrong with these bytes as the drive shows them.
    pub(super) fn mark(&self, id: DriveId, file: &str, bytes: &Range<u64>) -> Option<&FaultMark> {
        let marks = self.marks.get(&(id, file.to_string()))?;
        marks.iter().find(|mark| mark.bytes.start < bytes.end && bytes.start < mark.bytes.end)
    }

    /// Files with wrong bytes.
    pub(super) fn marked(&self) -> impl Iterator<Item = &(DriveId, String)> {
        self.marks.keys()
    }

    /// Drives that are out of reach.
    pub(super) fn outs(&self) -> impl Iterator<Item = DriveId> {
        self.out.keys().copied()
    }
}
