//! Decides which works share a target drive, and in which order a node begins them. *Lesser* moves are drains, spreads and balance.
//!
//! A fill waits for its busiest source much of the time, so a drive takes a second one. That rebuilds a whole drive sooner, but each slot
//! later. So a volume never joins one that has fewer spare slots. Equally urgent volumes do share, because their total time is what counts.

use super::work_list::target;
use super::{COMING_TO_NODE_MAX, PASS_INTERVAL, RebuildState};
use crate::policy::move_choice::{NextMove, Targets};
use crate::service::State;
use control::messages::leader::COMING_TO_DRIVE_MAX;
use control::policy::move_map::MoveMap;
use control::rows::{Plan, Work};
use protocol::{ClusterMap, DriveId, Node, NodeId, Volume, VolumeId};
use runtime::time::{now, since};
use std::collections::{BTreeMap, BTreeSet};

/// Lesser moves get one in this many places: of a drive, of a node and of the cluster.
const LESSER_SHARE: usize = 2;

/// Whether a drive with so many works takes a repair.
pub(super) fn takes_repair(to_drive: usize) -> bool {
    to_drive < COMING_TO_DRIVE_MAX
}

fn takes_lesser(to_drive: usize, to_node: usize) -> bool {
    to_drive < COMING_TO_DRIVE_MAX / LESSER_SHARE && to_node < COMING_TO_NODE_MAX / LESSER_SHARE
}

impl State {
    /// As [`targets`](Self::targets), with half the places of each drive and node kept for repair.
    pub(crate) fn lesser_targets(&self, map: &ClusterMap, gone: &BTreeSet<DriveId>) -> Targets {
        let mut targets = self.targets(map, gone);
        map.nodes.iter().for_each(|node| targets.mark_busy(node, takes_lesser));
        targets
    }
}

impl Targets {
    /// Count a repair that is about to begin.
    pub(crate) fn add_repair(&mut self, map: &MoveMap, plan: Plan) {
        self.add(map, plan, |to_drive, _| takes_repair(to_drive));
    }

    /// Count a lesser move that is about to begin.
    pub(crate) fn add_lesser(&mut self, map: &MoveMap, plan: Plan) {
        self.add(map, plan, takes_lesser);
    }

    fn add(&mut self, map: &MoveMap, Plan::Move { to, .. }: Plan, takes: fn(usize, usize) -> bool) {
        *self.coming.entry(to.drive).or_default() += 1;
        map.node_of(to.drive).into_iter().for_each(|(_, node)| self.mark_busy(node, takes));
    }

    fn mark_busy(&mut self, node: &Node, takes: fn(usize, usize) -> bool) {
        let to_node = self.coming_to(node);
        let is_busy = |drive: &DriveId| !takes(self.coming.get(drive).copied().unwrap_or(0), to_node);
        self.busy.extend(node.drives.iter().map(|drive| drive.id).filter(is_busy));
    }
}

impl RebuildState {
    /// The drives that are being filled for a volume with fewer than `spare` spare slots.
    pub(super) fn reserved_drives(&self, spare: usize) -> impl Iterator<Item = DriveId> {
        let is_more_urgent = move |work: &&Work| self.spare_slots(work.volume).is_some_and(|its| its < spare);
        self.works.all().filter(is_more_urgent).map(|work| target(work).drive)
    }

    /// The works onto `node`. A node with little memory begins only the first ones, so the order is: volumes with last copies, then by
    /// spare slots, and among equals one work for each drive before any second one.
    pub(super) fn works_in_order(&self, node: NodeId, with_last_copies: impl FnOnce() -> BTreeSet<VolumeId>) -> Vec<Work> {
        let mut works = self.works.onto(node).to_vec();
        if works.len() < 2 {
            return works;
        }
        let with_last_copies = with_last_copies();
        let urgency = |work: &Work| (!with_last_copies.contains(&work.volume), self.spare_slots(work.volume).unwrap_or(usize::MAX));
        works.sort_by_cached_key(|work| (urgency(work), work.attempt));
        let mut to_drives: BTreeMap<DriveId, usize> = BTreeMap::new();
        let mut ranked = Vec::with_capacity(works.len());
        for work in works {
            let to_drive = to_drives.entry(target(&work).drive).or_default();
            ranked.push(((urgency(&work), *to_drive), work));
            *to_drive += 1;
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, work)| work).collect()
    }

    /// How many more lesser moves may begin, if the root group takes `works_max` works.
    pub(crate) fn lesser_places(&self, works_max: usize) -> usize {
        (works_max / LESSER_SHARE).saturating_sub(self.works.all().len())
    }

    pub(crate) fn note_choice(&mut self, next: NextMove) {
        if next != NextMove::Nothing {
            self.progressed = Some(now());
        }
    }

    /// Whether due volumes are being given targets, or wait for busy ones. Those that have no target hold up nothing.
    pub(crate) fn is_waiting_for_targets(&self) -> bool {
        self.progressed.is_some_and(|at| since(at) < 3 * PASS_INTERVAL)
    }

    /// The drives on which a slot of the volume's layout was reported damaged.
    pub(crate) fn damaged_drives(&self, volume: &Volume) -> impl Iterator<Item = DriveId> {
        let reports = self.damaged.values().flatten().filter(|(_, damaged, _)| *damaged == volume.id);
        reports.filter_map(|(drive, _, slot)| Some(volume.slots.get(usize::from(slot.0))?.drive).filter(|placed| placed == drive))
    }

    /// Why the last work on the volume failed, while its backoff lasts.
    pub(crate) fn last_failure(&self, volume: VolumeId) -> Option<&str> {
        let backs_off = self.pauses.get(&volume).is_some_and(|backoff| now() < backoff.until);
        backs_off.then(|| self.waits.get(&volume).map_or("see the root leader's log", String::as_str))
    }

    /// Queue the volume if it is at risk or has a slot on a drive that is gone.
    pub(crate) fn queue(&mut self, volume: &Volume) {
        self.survey.take(volume);
    }

    /// The map has changed: a volume that had no target may have one now.
    pub(crate) fn survey_soon(&mut self) {
        self.survey.begins = None;
    }

    /// The work on the volume was abandoned without having failed.
    pub(crate) fn note_abandoned(&mut self, volume: &Volume) {
        self.works.remove(volume.id);
        self.queue(volume);
    }
}
