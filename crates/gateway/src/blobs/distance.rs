//! Where slots lie, as seen from this gateway. That tells a slow drive from a slow link, which a hedge would only load further.

use crate::Cluster;
use control::LiveMap;
use protocol::{NodeId, SlotPlace};
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Distance {
    OwnNode,
    OwnZone,
    OtherZone,
}

/// The last map that this gateway saw. Without one, all nodes are in one zone.
pub(super) struct Surroundings {
    own: NodeId,
    map: Option<Arc<LiveMap>>,
}

impl Surroundings {
    pub(super) fn of(cluster: &Cluster) -> Surroundings {
        Surroundings { own: cluster.storage.rpc().node(), map: cluster.control.known_map() }
    }

    pub(super) fn distance(&self, place: SlotPlace) -> Distance {
        match place.node {
            node if node == self.own => Distance::OwnNode,
            node if self.zone(node) == self.zone(self.own) => Distance::OwnZone,
            _ => Distance::OtherZone,
        }
    }

    /// Whether a link may be why `place`, one of the `silent` slots, is late: all that have answered are nearer, or several in its node or
    /// zone are silent and none there has answered.
    pub(super) fn may_be_link(&self, place: SlotPlace, silent: &[SlotPlace], answered: &[SlotPlace]) -> bool {
        let are_all_silent = |is_beside: &dyn Fn(NodeId) -> bool| {
            silent.iter().filter(|other| is_beside(other.node)).count() > 1 && !answered.iter().any(|other| is_beside(other.node))
        };
        place.node != self.own
            && (answered.iter().all(|other| self.distance(*other) < self.distance(place))
                || are_all_silent(&|node| node == place.node)
                || are_all_silent(&|node| self.zone(node) == self.zone(place.node)))
    }

    /// Whether the zone of each `silent` one of a volume's `slots` has another drive for it. If not, a stand-in scheme may be needed.
    pub(super) fn has_spares(&self, silent: &[SlotPlace], slots: &[SlotPlace]) -> bool {
        let Some(map) = &self.map else { return true };
        silent.iter().all(|place| {
            let is_beside = |node: NodeId| self.zone(node) == self.zone(place.node);
            let usable = map.drives.values().filter(|drive| drive.takes_shards() && is_beside(drive.node));
            let mut spares = usable.filter(|drive| slots.iter().all(|slot| slot.drive != drive.id));
            spares.nth(silent.iter().filter(|other| is_beside(other.node)).count() - 1).is_some()
        })
    }

    fn zone(&self, node: NodeId) -> Option<&str> {
        Some(&self.map.as_ref()?.nodes.get(&node)?.zone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::DriveId;

    #[test]
    fn a_drive_is_compared_only_with_those_that_are_as_far_away() {
        let around = Surroundings { own: NodeId(0), map: None };
        let on = |nodes: &[u64]| nodes.iter().map(|node| SlotPlace { node: NodeId(*node), drive: DriveId(0) }).collect::<Vec<_>>();
        let may_be_link = |silent: &[u64], answered: &[u64]| around.may_be_link(on(silent)[0], &on(silent), &on(answered));
        assert!(may_be_link(&[1], &[]) && may_be_link(&[1, 2], &[0]) && may_be_link(&[2, 2], &[0, 0, 1, 1]));
        assert!(!may_be_link(&[0], &[]) && !may_be_link(&[2], &[0, 1]) && !may_be_link(&[1, 1], &[0, 1]));
    }
}
