//! Failure domains: zones, the racks of a zone, and the nodes of a rack. A node without a named rack is a rack of its own.
//!
//! The store spreads slots and voters evenly over zones, then over the racks of each zone, then over nodes. It *promises* a kind of domain
//! if even the fullest one of that spread can be lost. This file computes that by itself, without the allocator's code.

use super::Judge;
use super::drives::{DriveLocation, Drives};
use super::mover::class_of;
use consensus::rows::MemoryRows;
use control::policy::durability::Domain;
use node_server::inspect;
use protocol::{DriveId, Scheme, Volume};
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of domain that consist of machines.
pub(super) const WIDEST_FIRST: [Domain; 3] = [Domain::Zone, Domain::Rack, Domain::Node];

/// The zone, rack and machine of a drive, or the beginning of that as the name of a wider domain.
type DomainPath<'a> = (&'a str, Option<&'a str>, Option<usize>);

/// By kind: the machines of each domain.
pub type FailureDomains = BTreeMap<Domain, Vec<Vec<usize>>>;

impl Judge {
    /// As the map has them now.
    pub fn failure_domains(&self) -> FailureDomains {
        let drives = self.drives();
        let of_kind = |kind: Domain| {
            let mut domains = BTreeMap::<DomainPath, BTreeSet<usize>>::new();
            for (_, place) in drives.iter().filter(|(_, place)| self.cluster.id(place.machine).is_some()) {
                domains.entry(domain(path(place), kind)).or_default().insert(place.machine);
            }
            (kind, domains.into_values().map(Vec::from_iter).collect())
        };
        WIDEST_FIRST.into_iter().map(of_kind).collect()
    }
}

/// Whether two drives lie in the same domain of this `kind`.
pub(super) fn is_same_domain(one: &DriveLocation, other: &DriveLocation, kind: Domain) -> bool {
    domain(path(one), kind) == domain(path(other), kind)
}

/// The most of `members` that lie in one domain of this `kind`.
pub(super) fn most_in_one(members: impl Iterator<Item = DriveId>, drives: &Drives, kind: Domain) -> usize {
    let paths = members.filter_map(|member| drives.get(member)).map(path);
    by_domain(paths, kind).iter().map(Vec::len).max().unwrap_or(0)
}

/// Whether an even spread of so many `seats` puts no more than `spare` into any domain of this `kind`.
pub(super) fn is_promised(seats: usize, spare: usize, drives: &Drives, kind: Domain) -> bool {
    // One more drive can make the fullest rack fuller, by giving its zone a larger share. So while drives come or go, the promise must
    // hold both with them and without.
    let usable: Vec<DomainPath> = drives.promising().filter(|(_, place)| !place.drive.has_failed()).map(|(_, place)| path(place)).collect();
    let all: Vec<DomainPath> = drives.iter().map(|(_, place)| path(place)).collect();
    [usable, all].into_iter().all(|paths| paths.len() >= seats && fullest(seats, paths, &WIDEST_FIRST, kind) <= spare)
}

/// The widest kind of domain whose loss an even spread of `scheme` survives.
pub(super) fn promise(scheme: Scheme, drives: &Drives) -> Option<Domain> {
    WIDEST_FIRST.into_iter().find(|kind| is_promised(scheme.total(), scheme.parity(), drives, *kind))
}

/// Says so if `volume` is not marked as at risk, and would be lost with a rack or node that its scheme and its class promise to survive.
pub(super) fn unmarked_risk_within_zones(volume: &Volume, drives: &Drives, root: &MemoryRows) -> Option<String> {
    if volume.at_risk {
        return None;
    }
    [Domain::Node, Domain::Rack].into_iter().find_map(|kind| {
        let most = most_in_one(volume.slots.iter().map(|slot| slot.drive), drives, kind);
        let promises = |scheme: Scheme| is_promised(scheme.total(), scheme.parity(), drives, kind);
        // After a change of the map, marks may be wrong until the root leader has walked the volumes.
        let class_promises = || {
            inspect::live_map(root)
                .is_none_or(|map| map.head.walked >= map.head.reshaped && promises(map.class(class_of(root, volume.id)).scheme))
        };
        (most > volume.scheme.parity() && promises(volume.scheme) && class_promises())
            .then(|| format!("volume {} of {} has {most} slots in one {kind}, and is not marked as at risk", volume.id, volume.scheme))
    })
}

fn path(place: &DriveLocation) -> DomainPath<'_> {
    (place.zone.as_str(), Some(place.rack.as_str()), Some(place.machine))
}

fn domain((zone, rack, machine): DomainPath<'_>, kind: Domain) -> DomainPath<'_> {
    (zone, rack.filter(|_| kind <= Domain::Rack), machine.filter(|_| kind <= Domain::Node))
}

fn by_domain<'a>(paths: impl IntoIterator<Item = DomainPath<'a>>, kind: Domain) -> Vec<Vec<DomainPath<'a>>> {
    let mut domains = BTreeMap::<DomainPath, Vec<DomainPath>>::new();
    paths.into_iter().for_each(|path| domains.entry(domain(path, kind)).or_default().push(path));
    domains.into_values().collect()
}

/// The most that a domain of this `kind` can get, if `seats` are spread over the drives at `paths` by each of `levels` in turn.
/// A domain with too few drives for its share leaves the rest to its neighbours.
fn fullest(seats: usize, paths: Vec<DomainPath<'_>>, levels: &[Domain], kind: Domain) -> usize {
    let Some((level, narrower)) = levels.split_first().filter(|(level, _)| **level >= kind) else { return seats };
    let domains = by_domain(paths, *level);
    let room = |share: usize| domains.iter().map(|drives| drives.len().min(share)).sum::<usize>();
    let share = (0..seats).find(|share| room(*share) >= seats).unwrap_or(seats);
    domains.into_iter().map(|drives| fullest(drives.len().min(share), drives, narrower, kind)).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each kind, the widest first. Each machine is given by its zone, its rack and the number of its drives.
    fn shares(seats: usize, machines: &[(&'static str, &'static str, usize)]) -> [usize; 3] {
        let mut paths = Vec::new();
        for (machine, (zone, rack, drives)) in machines.iter().enumerate() {
            paths.extend(std::iter::repeat_n((*zone, Some(*rack), Some(machine)), *drives));
        }
        WIDEST_FIRST.map(|kind| fullest(seats, paths.clone(), &WIDEST_FIRST, kind))
    }

    #[test]
    fn a_machine_that_is_alone_in_its_rack_gets_the_share_of_a_rack() {
        assert_eq!(shares(3, &[("a", "1", 2), ("a", "2", 2), ("a", "3", 2)]), [3, 1, 1]);
        assert_eq!(shares(3, &[("a", "1", 2), ("a", "1", 2), ("a", "1", 2)]), [3, 3, 1]);
        assert_eq!(shares(3, &[("a", "1", 2), ("a", "1", 2), ("a", "2", 2)]), [3, 2, 2]);
    }

    #[test]
    fn a_small_zone_leaves_its_share_to_the_racks_of_the_others() {
        assert_eq!(shares(6, &[("a", "1", 2), ("b", "1", 4), ("c", "1", 2), ("c", "2", 2)]), [2, 2, 2]);
        assert_eq!(shares(6, &[("a", "1", 1), ("b", "1", 4), ("c", "1", 2), ("c", "2", 2)]), [3, 3, 3]);
    }
}
