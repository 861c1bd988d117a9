//! The works under way, by volume and by target node. Pure.

use control::rows::{Plan, Work};
use protocol::{NodeId, SlotPlace, VolumeId};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct WorkList {
    by_volume: BTreeMap<VolumeId, Work>,
    by_node: BTreeMap<NodeId, Vec<Work>>,
}

pub(crate) fn target(work: &Work) -> SlotPlace {
    let Plan::Move { to, .. } = work.plan;
    to
}

impl WorkList {
    pub(crate) fn new(works: &[Work]) -> WorkList {
        let mut list = WorkList::default();
        works.iter().for_each(|work| list.insert(*work));
        list
    }

    pub(crate) fn insert(&mut self, work: Work) {
        self.remove(work.volume);
        self.by_volume.insert(work.volume, work);
        self.by_node.entry(target(&work).node).or_default().push(work);
    }

    pub(crate) fn remove(&mut self, volume: VolumeId) -> Option<Work> {
        let work = self.by_volume.remove(&volume)?;
        self.by_node.entry(target(&work).node).or_default().retain(|other| other.volume != volume);
        Some(work)
    }

    /// Remove the volume's work, unless it is another attempt.
    pub(crate) fn remove_attempt(&mut self, volume: VolumeId, attempt: u64) -> Option<Work> {
        self.of(volume).filter(|work| work.attempt == attempt)?;
        self.remove(volume)
    }

    pub(crate) fn of(&self, volume: VolumeId) -> Option<&Work> {
        self.by_volume.get(&volume)
    }

    pub(crate) fn onto(&self, node: NodeId) -> &[Work] {
        self.by_node.get(&node).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = &Work> {
        self.by_volume.values()
    }
}
