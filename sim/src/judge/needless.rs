//! Checks that no slot is rebuilt or moved without a reason. Needless work loses nothing, so no other check sees it.

use super::drives::{Drives, name};
use super::logs::Logs;
use crate::violation::Violation;
use consensus::StateMachine;
use node::inspect;
use placement::commands::{Answer, Query, Reply};
use placement::{LiveMap, Plan, Root, Work};
use protocol::{DriveId, SlotIndex, VolumeId, wire};
use runtime::side;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The root leader knows of a pause after this time.
const PAUSED_AFTER_NS: u64 = 5_000_000_000;

/// The works that were seen so far.
#[derive(Default)]
pub struct SeenWorks {
    /// Volumes of which a slot was to move. A moved slot may lack shards through no fault of its drive.
    moved: BTreeSet<VolumeId>,
    /// Slots with the drives that they were to leave. A slot moves back to its stray file if too few others could be reached.
    left: BTreeSet<(VolumeId, SlotIndex, DriveId)>,
    /// Drives on which a slot of another volume was rebuilt.
    in_place: BTreeMap<DriveId, VolumeId>,
    /// Slots that were reported for a vacuum, which rewrites them without any damage.
    pub wasteful: BTreeSet<(DriveId, VolumeId)>,
    /// The first move that only a long absence of its drive explains, and its time since the start of the run.
    first_move: Option<(VolumeId, DriveId, Duration)>,
    /// Drives that were draining at some time.
    drained: BTreeSet<DriveId>,
    /// Since when balance is paused.
    paused_ns: Option<u64>,
    /// The attempts of moves that a change of the map explained when they were first seen.
    wanted: BTreeSet<u64>,
}

/// All works in the root group's rows.
pub fn works(logs: &Logs) -> Vec<Work> {
    match wire::decode(&Root.query(&logs.root().rows().rows(), &wire::encode(&Query::Works))) {
        Ok(Answer { result: Ok(Reply::Works(works)), .. }) => works,
        _ => Vec::new(),
    }
}

impl SeenWorks {
    /// Take in the works that are under way. `map` is there if the scenario changes it.
    pub fn note(&mut self, logs: &Logs, map: Option<&LiveMap>, drives: &Drives) {
        // A recovered group may have lost layouts and references.
        if !logs.founded_anew().is_empty() {
            return;
        }
        let root = logs.root().rows();
        self.drained.extend(map.into_iter().flat_map(LiveMap::shedding_shards));
        self.paused_ns = map.filter(|map| map.head.balance_paused).map(|_| self.paused_ns.unwrap_or_else(side::elapsed_ns));
        for Work { volume, attempt, plan: Plan::Move { slot, to, .. }, .. } in works(logs) {
            let Some(volume) = inspect::volume(root, volume) else { continue };
            let Some(from) = volume.slots.get(usize::from(slot.0)).map(|place| place.drive) else { continue };
            if from != to.drive {
                self.moved.insert(volume.id);
                self.left.insert((volume.id, slot, from));
                let goes_back = self.left.contains(&(volume.id, slot, to.drive));
                let members: Vec<DriveId> = volume.slots.iter().map(|place| place.drive).collect();
                if map.is_some_and(|map| map.head.reshaped > 0) && self.follows_a_change(&members, from, to.drive, drives) {
                    self.wanted.insert(attempt);
                }
                if !volume.at_risk && !goes_back && !self.wanted.contains(&attempt) && inspect::lost_drives(root).is_empty() {
                    self.first_move.get_or_insert((volume.id, from, Duration::from_nanos(side::elapsed_ns())));
                }
            } else if !self.moved.contains(&volume.id) && !self.wasteful.contains(&(from, volume.id)) {
                self.in_place.insert(from, volume.id);
            }
        }
    }

    /// Whether a move drains a drive, spreads its volume better, or can be one for balance.
    fn follows_a_change(&self, members: &[DriveId], from: DriveId, to: DriveId, drives: &Drives) -> bool {
        let others: Vec<DriveId> = members.iter().copied().filter(|member| *member != from).collect();
        let may_balance = self.paused_ns.is_none_or(|since| side::elapsed_ns() < since + PAUSED_AFTER_NS);
        let spreads = drives.neighbours(to, &others) < drives.neighbours(from, &others);
        self.drained.contains(&from) || spreads || (may_balance && drives.keeps_spread(members, from, to))
    }

    /// A slot that moved before any drive can have been away for `rebuild_after`. Half of it allows for fast clocks.
    pub fn too_early(&self, rebuild_after: Duration) -> Option<Violation> {
        let (volume, drive, at) = self.first_move.filter(|(.., at)| *at < rebuild_after / 2)?;
        let (drive, at, after) = (name(drive), at.as_secs(), rebuild_after.as_secs());
        let text = format!("a slot of volume {volume} was to leave {drive} after {at} s, and a drive may be away for {after} s");
        Some(Violation::new("moved-for-nothing", text))
    }

    /// Slots that were rebuilt on drives that no fault has `touched`.
    pub fn unexplained(&self, touched: &BTreeSet<DriveId>) -> Vec<Violation> {
        let text =
            |(drive, volume): (&DriveId, &VolumeId)| format!("a slot of volume {volume} was rebuilt on the undamaged {}", name(*drive));
        self.in_place
            .iter()
            .filter(|(drive, _)| !touched.contains(drive))
            .map(|one| Violation::new("rebuilt-for-nothing", text(one)))
            .collect()
    }
}
