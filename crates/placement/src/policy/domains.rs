//! The failure domains of each drive, indexed so that a walk over all volumes can afford to ask about every slot. Pure.

use control::policy::durability::{Domain, Shape};
use control::policy::replicas::locations;
use control::policy::scheme_choice::promise;
use protocol::{ClusterMap, DriveId, Scheme, SlotPlace};
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of domain that hold several drives, in the order of all arrays here.
const LEVELS: [Domain; 3] = [Domain::Zone, Domain::Rack, Domain::Node];

/// The zone, rack and node of each drive, each named by its first drive.
pub(crate) struct Domains(BTreeMap<DriveId, [DriveId; 3]>);

impl Domains {
    pub(crate) fn of(map: &ClusterMap) -> Domains {
        let mut names = BTreeMap::new();
        let named = locations(map).map(|(at, _)| {
            let keys = [(at.zone, None, None), (at.zone, Some(at.rack), None), (at.zone, Some(at.rack), Some(at.node))];
            (at.drive, keys.map(|key| *names.entry(key).or_insert(at.drive)))
        });
        Domains(named.collect())
    }

    /// How many of `others` share the zone, the rack and the node of `drive`. An unknown drive shares nothing.
    pub(crate) fn crowding(&self, drive: DriveId, others: impl IntoIterator<Item = DriveId>) -> [usize; 3] {
        let Some(own) = self.0.get(&drive) else { return [0; 3] };
        let others = others.into_iter().filter_map(|other| self.0.get(&other));
        others.fold([0; 3], |counts, other| std::array::from_fn(|level| counts[level] + usize::from(own[level] == other[level])))
    }

    /// Whether one of `members` can go from `from` to `to` without making zones, racks or nodes less even.
    pub(crate) fn keeps_spread(&self, members: impl Iterator<Item = DriveId> + Clone, from: DriveId, to: DriveId) -> bool {
        let others = members.clone().filter(|member| *member != from);
        let is_no_worse =
            || self.crowding(to, others.clone()).into_iter().zip(self.crowding(from, others.clone())).all(|(to, from)| to <= from);
        members.clone().all(|member| member != to) && is_no_worse()
    }

    /// The most of `members` in one zone, in one rack and on one node.
    pub(crate) fn most(&self, members: impl Iterator<Item = DriveId> + Clone) -> [usize; 3] {
        let known: Vec<[DriveId; 3]> = members.filter_map(|member| self.0.get(&member).copied()).collect();
        [0, 1, 2].map(|level| known.iter().map(|own| known.iter().filter(|other| own[level] == other[level]).count()).max().unwrap_or(0))
    }
}

/// The drives of a layout.
pub(crate) fn drives(slots: &[SlotPlace]) -> impl Iterator<Item = DriveId> + Clone {
    slots.iter().map(|slot| slot.drive)
}

/// How well a layout is spread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Spread {
    /// No worse than a new volume may be.
    Even,
    /// It survives what its scheme promises, with less to spare than a new volume.
    Uneven,
    AtRisk,
}

/// The most slots of a scheme that one domain of each kind may hold.
pub(crate) struct SpreadLimits {
    /// The widest domain whose loss the scheme can survive.
    pub promised: Option<Domain>,
    safe: [usize; 3],
    even: [usize; 3],
}

impl SpreadLimits {
    pub(crate) fn new(map: &ClusterMap, scheme: Scheme) -> SpreadLimits {
        let (promised, worst) = (promise(map, scheme), Shape::of(map, &BTreeSet::new()).worst(scheme.total()));
        SpreadLimits {
            promised,
            safe: LEVELS.map(|level| if Some(level) == promised { scheme.parity() } else { usize::MAX }),
            even: LEVELS.map(|level| worst.as_ref().map_or(usize::MAX, |worst| worst.most(level))),
        }
    }

    pub(crate) fn judge(&self, domains: &Domains, slots: &[SlotPlace]) -> Spread {
        let most = domains.most(drives(slots));
        let exceeds = |limits: [usize; 3]| most.into_iter().zip(limits).any(|(count, limit)| count > limit);
        match (exceeds(self.safe), exceeds(self.even)) {
            (true, _) => Spread::AtRisk,
            (false, true) => Spread::Uneven,
            (false, false) => Spread::Even,
        }
    }
}
